//! Tests a full disk: appends are refused, nothing is lost, reads and deletes continue, and freed space is reused.

use onggi_types::error::ErrorKind;

use super::test_bed::{Promise, TestBed};

/// Appends until there is no space. Returns the number of blobs that fit.
fn fill(bed: &mut TestBed) -> usize {
    for blobs in 0..1_000 {
        if let Err(error) = bed.append(&[50_000]) {
            assert_eq!(error.kind, ErrorKind::Full, "{error}");
            return blobs;
        }
        bed.sync().expect("sync");
    }
    panic!("the disk does not fill up");
}

fn durable(bed: &TestBed) -> usize {
    bed.model.values().filter(|(_, promise)| *promise == Promise::Durable).count()
}

#[test]
fn a_full_disk_refuses_appends_and_recovers_when_space_is_freed() {
    let mut bed = TestBed::with_capacity(1, 2_000_000);
    let blobs = fill(&mut bed);
    assert!(blobs >= 30, "{blobs} blobs of 50 kB fit on 2 MB");
    assert!(bed.fs.used_bytes() <= 2_000_000);
    bed.verify();
    assert_eq!(durable(&bed), blobs);

    for at in 0..blobs {
        bed.free(at).expect("free on a full disk");
    }
    bed.collect_garbage(100).expect("collect");
    bed.verify();
    assert!(bed.fs.used_bytes() < 500_000, "{} bytes are still used", bed.fs.used_bytes());
    assert!(fill(&mut bed) >= 25, "the space came back");
    bed.verify();
}

#[test]
fn a_write_that_runs_out_of_space_leaves_a_valid_extent() {
    let mut bed = TestBed::new(1);
    bed.fs.hide_free_space();
    bed.append(&[50_000]).expect("append");
    bed.sync().expect("sync");
    // The store assumes that there is space, so the write itself fails in the middle of a frame.
    for available in [10, 70, 5_000, 49_000] {
        bed.fs.set_capacity(1 << 40);
        bed.append(&[1_000]).expect("append");
        bed.fs.set_capacity(bed.fs.used_bytes() + available);
        let error = (0..20).find_map(|_| bed.append(&[50_000]).err()).expect("no space");
        assert_eq!(error.kind, ErrorKind::Full, "{error}");
        bed.sync().expect("what was appended before can be synced");
        bed.verify();
    }
    bed.fs.set_capacity(1 << 40);
    bed.append(&[50_000]).expect("works again");
    bed.sync().expect("sync");
    bed.reopen().expect("reopen");
    bed.verify();
}

#[test]
fn the_reserve_is_left_for_others() {
    let mut options = super::test_bed::options();
    options.reserve_bytes = 500_000;
    let mut bed = TestBed::with_options(1, 2_000_000, options);
    fill(&mut bed);
    assert!(bed.fs.used_bytes() <= 1_500_000, "{} bytes are used", bed.fs.used_bytes());
    bed.verify();
}

#[test]
fn the_index_is_not_flushed_without_the_space_that_it_may_take() {
    let mut bed = TestBed::new(1);
    bed.append(&[50_000]).expect("append");
    bed.sync().expect("sync");
    bed.free(0).expect("free");
    bed.store.seal_lanes(|_| true).expect("seal");
    let used = bed.fs.used_bytes();
    let unflushed = bed.store.index.unflushed_bytes();
    bed.fs.set_capacity(used + unflushed - 1);
    assert_eq!(bed.collect_garbage(5).expect_err("no space").kind, ErrorKind::Full);
    assert_eq!(bed.store.index.unflushed_bytes(), unflushed, "nothing was written");
    bed.fs.set_capacity(used + unflushed);
    bed.collect_garbage(5).expect("collect");
    assert!(bed.extent_paths().is_empty());
}
