//! Tests that the space of freed chunks is reclaimed however full the disk is: by punching holes, or by compaction if
//! the file system cannot.

use onggi_types::error::ErrorKind;

use super::garbage_collector::{GarbageCollector, GarbageStep};
use super::test_bed::{Promise, TestBed, options};
use super::{ChunkStoreOptions, holes};
use crate::env::simulated_disk::Crash;

const RESERVE_BYTES: u64 = 1_000_000;

/// Returns a store in which one extent can fill the whole disk, so that its live chunks do not fit into the reserve.
fn bed(available_bytes: u64, has_holes: bool) -> TestBed {
    let options = ChunkStoreOptions { lanes: 1, extent_bytes_max: 1 << 30, reserve_bytes: RESERVE_BYTES, ..options() };
    let bed = TestBed::with_options(1, RESERVE_BYTES + available_bytes, options);
    if !has_holes {
        bed.fs.refuse_holes();
    }
    bed
}

/// Appends chunks until the disk is full, and returns their number.
fn fill(bed: &mut TestBed, bytes: u32) -> usize {
    for chunks in 0.. {
        if let Err(error) = bed.append(&[bytes]) {
            assert_eq!(error.kind, ErrorKind::Full, "{error}");
            bed.sync().expect("sync");
            return chunks;
        }
    }
    unreachable!()
}

/// Runs the collector until it is idle, and returns the peak of the bytes in use after any step.
fn collect(bed: &TestBed, collector: &mut GarbageCollector) -> u64 {
    let mut most = 0;
    for _ in 0..2000 {
        if collector.step().expect("a step") == GarbageStep::Idle {
            return most;
        }
        most = most.max(bed.fs.used_bytes());
    }
    panic!("the collector does not come to rest");
}

#[test]
fn a_full_disk_reuses_scattered_freed_space() {
    for (bytes, every, has_holes) in [(200_000, 3, true), (200_000, 3, false), (9_000, 3, true), (9_000, 20, true)] {
        let mut bed = bed(6_000_000, has_holes);
        let chunks = fill(&mut bed, bytes);
        (0..chunks).step_by(every).for_each(|at| bed.free(at).expect("free"));
        let most = collect(&bed, &mut GarbageCollector::new(bed.store.clone()));
        assert!(most <= 6_000_000 + RESERVE_BYTES / 4, "copies took {most} bytes");
        if has_holes && bytes > 100_000 {
            assert_eq!(bed.store.status().garbage_moved_bytes, 0, "holes need no copies");
        }
        let freed = chunks.div_ceil(every);
        let again = fill(&mut bed, bytes);
        assert!(again * 10 >= freed * 8, "{bytes} bytes, holes {has_holes}: {again} of {freed}");
        bed.verify();
        assert_eq!(bed.scrub().expect("scrub"), 0);
    }
}

#[test]
fn steady_overwriting_takes_little_more_than_the_live_bytes() {
    for (bytes, has_holes) in [(100_000, true), (100_000, false), (20_000, true)] {
        let options = ChunkStoreOptions { extent_bytes_max: 1_500_000, ..options() };
        let mut bed = TestBed::with_options(1, 1 << 40, options);
        if !has_holes {
            bed.fs.refuse_holes();
        }
        let mut collector = GarbageCollector::new(bed.store.clone());
        let count = 5_000_000 / bytes as usize;
        for round in 0..4 * count {
            bed.append(&[bytes]).expect("append");
            bed.sync().expect("sync");
            if round >= count {
                bed.model.retain(|_, (_, promise)| *promise != Promise::Freed);
                let at = bed.roll() as usize;
                bed.free(at).expect("free");
                collect(&bed, &mut collector);
                let used = bed.fs.used_bytes();
                assert!(used <= 5_750_000, "{bytes} bytes, holes {has_holes}: {used} in round {round}");
            }
        }
        bed.verify();
    }
}

#[test]
fn a_crash_at_any_step_of_reclaiming_loses_nothing_and_the_space_still_comes_back() {
    for has_holes in [true, false] {
        for operations in 1.. {
            let mut bed = bed(600_000, has_holes);
            let chunks = fill(&mut bed, 45_000);
            (0..chunks).step_by(3).for_each(|at| bed.free(at).expect("free"));
            bed.fs.fuse.set(operations);
            let has_ended = bed.collect_garbage(100).is_ok() && !bed.fs.fuse.has_blown();
            for crash in Crash::ALL {
                let mut after = bed.after_crash(crash);
                after.verify();
                assert_eq!(after.scrub().expect("scrub"), 0, "{crash:?} after {operations}");
                after.sweep();
                after.collect_garbage(100).expect("collect");
                after.verify();
                let used = after.fs.used_bytes();
                let live = after.store.status().live_bytes;
                assert!(used < live + 80_000, "{used} bytes for {live}: {crash:?} after {operations}");
            }
            if has_ended {
                assert!(operations > 5, "there was little to do");
                break;
            }
        }
    }
}

#[test]
fn a_hole_record_that_outlived_its_extent_punches_no_hole_in_the_next_one() {
    let mut bed = bed(6_000_000, true);
    bed.append(&[100_000]).expect("append");
    bed.sync().expect("sync");
    bed.free(0).expect("free");
    bed.reopen().expect("reopen");
    assert_eq!(bed.collect_garbage(1).expect("collect"), 1);
    bed.reopen().expect("reopen");
    bed.append(&[100_000]).expect("append");
    bed.sync().expect("sync");
    let place = bed.store.index.find(*bed.model.keys().last().expect("a chunk")).expect("find").expect("stored");
    assert!(holes::hole_bytes(place) > 0 && bed.store.index.dead_frames(9).expect("notes") == [place]);
    bed.collect_garbage(5).expect("collect");
    bed.verify();
    assert_eq!(bed.store.index.dead_frames(9).expect("notes"), []);
}
