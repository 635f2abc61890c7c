//! Tests that the digests always match the entries of the index, and that only the first pass reads them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use onggi_types::error::{Error, Result};
use onggi_types::id::{BlobId, ChunkId, OwnerKey, VolumeId, mix64};

use super::{DiskDigests, VolumeDigests, digest_range, hash};
use crate::chunk_store::index::watched_store::WatchedStore;
use crate::chunk_store::index::{ChunkLocation, DurableFrame, Index, Origin};
use crate::chunk_store::index_store::MemoryIndexStore;
use crate::chunk_store::layout::{EXTENT_HEADER_BYTES, ExtentId};
use crate::chunk_store::store::lock;
use crate::env::simulated_disk::Fuse;

const VOLUMES: [VolumeId; 2] = [VolumeId(1), VolumeId(2)];
const EXTENT: ExtentId = ExtentId(1);

fn open() -> (Index, Arc<WatchedStore>) {
    let store = WatchedStore::new(MemoryIndexStore::new(Fuse::never()));
    (Index::open(store.clone()).expect("opens"), store)
}

/// Returns copies and shards of a few owners, in both volumes and in a few ranges.
fn blob(number: u64) -> BlobId {
    let blob = BlobId::in_volume(OwnerKey(number % 3), number * 300, VOLUMES[(number % 2) as usize], number);
    if number.is_multiple_of(5) { blob } else { blob.shard((number % 4) as u8) }
}

fn location(payload_bytes: u32) -> ChunkLocation {
    ChunkLocation { extent: EXTENT, offset: EXTENT_HEADER_BYTES, payload_bytes }
}

fn commit(index: &Index, chunk: ChunkId, sizes: &[u32], origin: Origin) {
    let frame = |bytes: &u32| DurableFrame { chunk, location: location(*bytes), origin };
    let frames: Vec<DurableFrame> = sizes.iter().map(frame).collect();
    if matches!(origin, Origin::Appended) {
        frames.iter().for_each(|frame| index.add_pending(chunk, frame.location));
    }
    index.commit(EXTENT, &frames, EXTENT_HEADER_BYTES).expect("commits");
}

/// Frees a blob, or indexes one of its chunks in one of the possible ways.
fn change_at_random(index: &Index, random: u64) {
    let chunk = blob(random % 20).chunk(((random >> 8) % 3) as u32);
    let bytes = 100 + ((random >> 16) % 2) as u32;
    match (random >> 24) % 6 {
        0 => _ = index.free(chunk.blob()).expect("frees"),
        1 => commit(index, chunk, &[bytes], Origin::Recovered),
        2 => commit(index, chunk, &[bytes], Origin::Moved { from: location(bytes) }),
        3 => commit(index, chunk, &[bytes, bytes + 1], Origin::Appended),
        _ => commit(index, chunk, &[bytes], Origin::Appended),
    }
}

fn digests(index: &Index) -> Option<DiskDigests> {
    while !index.compute_digests(7).expect("reads") {}
    index.digests(&VOLUMES)
}

/// Computes the digests from what a list of all blobs would show.
fn listed_digests(index: &Index) -> DiskDigests {
    let mut volumes: BTreeMap<VolumeId, VolumeDigests> = VOLUMES.map(|volume| (volume, BTreeMap::new())).into();
    for (blob, _) in index.blobs(None, usize::MAX).expect("lists") {
        let sums = volumes.entry(blob.volume().expect("is in a volume")).or_default();
        let sum = sums.entry((blob.shard_number(), digest_range(blob))).or_default();
        for (number, bytes) in index.chunks_of(blob).expect("lists") {
            *sum = sum.wrapping_add(hash(blob.chunk(number), bytes));
        }
    }
    DiskDigests { volumes, has_blobs_without_volume: false }
}

#[test]
fn digests_follow_every_change_before_during_and_after_the_pass() {
    for seed in 0..20_u64 {
        let (index, _) = open();
        let mut is_computed = false;
        for step in 0..400_u64 {
            change_at_random(&index, mix64(seed * 1000 + step));
            if step > 100 && step.is_multiple_of(4) {
                is_computed = index.compute_digests(2).expect("reads");
            }
            let expected = is_computed.then(|| listed_digests(&index));
            assert_eq!(index.digests(&VOLUMES), expected, "seed {seed}, step {step}");
        }
        assert!(is_computed, "seed {seed}");
    }
}

#[test]
fn the_index_can_change_while_the_pass_reads_a_page() {
    for seed in 0..20_u64 {
        let (index, store) = open();
        let index = Arc::new(index);
        (0..100).for_each(|step| change_at_random(&index, mix64(seed * 1000 + step)));
        for step in 10..100_u64 {
            let shared = index.clone();
            let meanwhile = move || -> Result<()> {
                assert!(shared.change_lock.try_lock().is_ok(), "changes have to wait for the read");
                (0..10).for_each(|number| change_at_random(&shared, mix64(seed * 1000 + step * 10 + number)));
                // The thread of a call that was dropped may still be running.
                if step.is_multiple_of(4) {
                    shared.compute_digests(3)?;
                }
                Ok(())
            };
            *lock(&store.after_scan) = Some(Box::new(meanwhile));
            if index.compute_digests(4).expect("reads") {
                break;
            }
        }
        assert_eq!(index.digests(&VOLUMES), Some(listed_digests(&index)), "seed {seed}");
    }
}

#[test]
fn only_the_first_pass_reads_the_index() {
    let (index, store) = open();
    let rows_for_digests = || {
        store.rows_read.store(0, Ordering::Relaxed);
        assert!(digests(&index).is_some());
        store.rows_read.load(Ordering::Relaxed)
    };
    (0..100).for_each(|number| commit(&index, blob(number).chunk(0), &[100], Origin::Appended));
    assert_eq!(rows_for_digests(), 100);
    commit(&index, blob(100).chunk(0), &[100], Origin::Appended);
    index.free(blob(0)).expect("frees");
    assert_eq!(rows_for_digests(), 0);
}

#[test]
fn there_are_no_digests_while_an_extent_is_missing() {
    let (index, _) = open();
    commit(&index, blob(1).chunk(0), &[100], Origin::Appended);
    assert!(digests(&index).is_some());
    index.mark_lost(EXTENT);
    assert_eq!(digests(&index), None);
    index.free(blob(1)).expect("frees");
    index.forget(EXTENT).expect("forgets");
    assert_eq!(digests(&index), Some(listed_digests(&index)));
}

#[test]
fn there_are_no_digests_after_a_failed_write() {
    let (index, store) = open();
    commit(&index, blob(1).chunk(0), &[100], Origin::Appended);
    assert!(digests(&index).is_some());
    store.writes_fail.store(true, Ordering::Relaxed);
    assert!(index.free(blob(1)).is_err());
    assert_eq!(digests(&index), None);
}

#[test]
fn there_are_no_digests_after_a_failed_read() {
    let (index, store) = open();
    commit(&index, blob(1).chunk(0), &[100], Origin::Appended);
    let fail = || -> Result<()> { Err(Error::corrupt("read")) };
    *lock(&store.after_scan) = Some(Box::new(fail));
    assert!(index.compute_digests(7).is_err());
    assert_eq!(digests(&index), None);
}

/// Different releases in one cluster must compute the same digests.
#[test]
fn hash_and_range_never_change() {
    let blob = BlobId::in_volume(OwnerKey(1), 5000, VolumeId(7), 3);
    for part in [blob, blob.shard(0), blob.shard(59)] {
        assert_eq!((hash(part.chunk(4), 1000), digest_range(part)), (0x45F8_2C9D_4625_58D3_845B_BBFE_69B5_9641, 4));
    }
}
