//! Tests the optimizations that save seeks on a hard disk.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use onggi_types::error::ErrorKind;
use onggi_types::id::{BlobId, OwnerKey};

use super::ChunkStoreOptions;
use super::scrubber::Scrubber;
use super::test_bed::{TestBed, options, payload};

fn hard_disk() -> ChunkStoreOptions {
    ChunkStoreOptions {
        is_rotational: true,
        lanes: 4,
        extent_bytes_max: 1 << 30,
        preallocation_bytes: 8 << 20,
        ..options()
    }
}

#[test]
fn short_bodies_share_one_sync_and_long_ones_stay_apart() {
    let mut bed = TestBed::with_options(1, 1 << 40, hard_disk());
    (0..8).for_each(|_| bed.append(&[5_000]).expect("appends"));
    let shared = bed.unsynced[0].extent();
    bed.sync().expect("syncs");
    assert_eq!(bed.store.status().syncs, 1);

    bed.append(&[(1 << 20) + 1, 5_000]).expect("appends");
    assert!(bed.unsynced[0].extent() != shared && bed.unsynced[1].extent() == bed.unsynced[0].extent());
}

#[test]
fn long_bodies_that_arrive_together_share_no_extent_whatever_their_ids() {
    let bed = TestBed::with_options(1, 1 << 40, hard_disk());
    let blobs = [12, 24, 36].map(|number| BlobId::new(OwnerKey(1), 2, number));
    let append = |number, bytes| {
        blobs.map(|blob| {
            let chunk = blob.chunk(number);
            bed.store.append(chunk, vec![payload(chunk, bytes)]).expect("appends").extent()
        })
    };
    let [first, second, third] = append(0, (1 << 20) + 1);
    assert!(first != second && second != third && first != third);
    assert_eq!(append(1, 5_000), [first, second, third]);
}

#[test]
fn zeros_are_written_once_for_many_short_syncs_and_not_for_long_ones() {
    for (is_rotational, bytes, expected) in [(true, 5_000, 1), (true, 1_100_000, 0), (false, 5_000, 0)] {
        let mut bed = TestBed::with_options(1, 1 << 40, ChunkStoreOptions { is_rotational, lanes: 1, ..hard_disk() });
        let writes = Arc::new(AtomicU64::new(0));
        let counter = writes.clone();
        bed.fs.listener.set_callback(move |step| {
            counter.fetch_add(u64::from(step == "write to a file"), Ordering::Relaxed);
        });
        for _ in 0..3 {
            bed.append(&[bytes]).and_then(|()| bed.sync()).expect("stores");
        }
        // The other four writes are the header and three frames.
        assert_eq!(writes.load(Ordering::Relaxed) - 4, expected, "{is_rotational}, {bytes}");
    }
}

#[test]
fn a_long_body_is_written_in_runs_and_synced_once() {
    let mut bed = TestBed::with_options(1, 1 << 40, ChunkStoreOptions { lanes: 1, ..hard_disk() });
    bed.append(&[120_000]).expect("appends");
    let steps = Arc::new(Mutex::new(Vec::new()));
    let seen = steps.clone();
    bed.fs.listener.set_callback(move |step| seen.lock().expect("steps").push(step));
    let first = bed.unsynced[0].clone();
    first.extent.write_back(first.end, &bed.store.poison).expect("writes");
    assert_eq!((first.extent.written_back_through(), first.extent.synced()), (100_000, 0));

    bed.append(&[40_000]).and_then(|()| bed.sync()).expect("stores");
    let run = "write back a file";
    let frame = "write to a file";
    let sync = "sync a file";
    assert_eq!(*steps.lock().expect("steps"), [run, run, frame, run, sync]);
}

#[test]
fn nothing_is_acknowledged_after_a_run_has_failed() {
    let mut bed = TestBed::with_options(1, 1 << 40, hard_disk());
    bed.append(&[60_000]).expect("appends");
    bed.fs.fail_syncs(1);
    let first = bed.unsynced[0].clone();
    assert!(first.extent.write_back(first.end, &bed.store.poison).is_err());
    assert_eq!(bed.sync().expect_err("the disk would call this sync a success").kind, ErrorKind::DiskFailed);
}

#[test]
fn only_a_new_hard_disk_puts_off_its_first_scrub() {
    for (is_rotational, is_new, expected) in [(true, true, true), (true, false, false), (false, true, false)] {
        let mut bed = TestBed::with_options(1, 1 << 40, ChunkStoreOptions { is_rotational, ..options() });
        if is_new {
            Scrubber::open(bed.store.clone()).expect("opens");
        }
        bed.append(&[5_000]).and_then(|()| bed.reopen()).expect("stores");
        let position = Scrubber::open(bed.store.clone()).expect("opens").position();
        assert_eq!(position.idle_since_ms() > 0, expected, "{is_rotational}, {is_new}");
        assert_eq!(bed.store.scrub_status().started_ms, 0);
    }
}
