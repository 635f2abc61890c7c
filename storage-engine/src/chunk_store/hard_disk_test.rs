//! Tests of what saves seeks on a hard disk.

use super::ChunkStoreOptions;
use super::test_bed::{TestBed, options};

fn hard_disk() -> ChunkStoreOptions {
    ChunkStoreOptions { rotates: true, lanes: 4, extent_bytes_max: 1 << 30, preallocation_bytes: 8 << 20, ..options() }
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
