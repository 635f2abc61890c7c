//! Tests that lists of volumes always match the entries, whatever an earlier release or a crash has left, and that they
//! read only the rows of their volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use onggi_types::error::Result;
use onggi_types::format::Record;
use onggi_types::id::{BlobId, OwnerKey, VolumeId, mix64};

use super::{STAMP, volume_key};
use crate::chunk_store::index::listing::LISTED_BLOB_COST;
use crate::chunk_store::index::watched_store::WatchedStore;
use crate::chunk_store::index::{
    ChunkLocation, DurableFrame, ExtentRecord, Index, Origin, TABLE_BY_VOLUME, TABLE_PROGRESS, extent_key,
};
use crate::chunk_store::index_store::{IndexStore, IndexWrite, MemoryIndexStore, Visit};
use crate::chunk_store::layout::{EXTENT_HEADER_BYTES, ExtentId};
use crate::chunk_store::store::lock;
use crate::env::simulated_disk::Fuse;

type Blobs = BTreeMap<BlobId, Vec<(u32, u32)>>;
type Volumes = BTreeSet<Option<VolumeId>>;

const SMALL_PAGE: usize = 5 * LISTED_BLOB_COST;

/// The store as a release without the volume index writes it.
struct EarlierRelease(Arc<WatchedStore>);

impl IndexStore for EarlierRelease {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.0.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<()> {
        self.0.scan(from, to, visit)
    }

    fn write(&self, mut batch: Vec<IndexWrite>) -> Result<()> {
        batch.retain(|write| {
            let (IndexWrite::Put { key, .. } | IndexWrite::Delete { key }) = write;
            ![TABLE_BY_VOLUME, TABLE_PROGRESS].contains(&key[0]) && *key != extent_key(STAMP)
        });
        self.0.write(batch)
    }

    fn flush(&self) -> Result<()> {
        self.0.flush()
    }

    fn unflushed_bytes(&self) -> u64 {
        self.0.unflushed_bytes()
    }
}

fn new_store() -> Arc<WatchedStore> {
    WatchedStore::new(MemoryIndexStore::new(Fuse::never()))
}

fn open(store: &Arc<WatchedStore>) -> Index {
    Index::open(store.clone()).expect("opens")
}

/// Opens the index like an earlier release that is still recovering extents.
fn recover_in_earlier_release(store: &Arc<WatchedStore>) -> Index {
    Index::open(Arc::new(EarlierRelease(store.clone()))).expect("opens")
}

/// Opens the index like an earlier release, which forgets each extent that has no file and no live chunks.
fn open_in_earlier_release(store: &Arc<WatchedStore>) -> Index {
    if let Some(stamp) = store.get(&extent_key(STAMP)).expect("reads") {
        assert_eq!(ExtentRecord::from_bytes(&stamp).expect("is an extent record").live_chunks, 0);
        store.write(vec![IndexWrite::Delete { key: extent_key(STAMP) }]).expect("writes");
    }
    recover_in_earlier_release(store)
}

/// Returns copies and shards of a few owners, in four volumes and in none.
fn blob(number: u64) -> BlobId {
    let owner = OwnerKey(number % 3);
    match number % 5 {
        0 => BlobId::new(owner, number, number),
        volume if number.is_multiple_of(2) => BlobId::in_volume(owner, number, VolumeId(volume as u32), number),
        volume => BlobId::in_volume(owner, number, VolumeId(volume as u32), number).shard((number % 60) as u8),
    }
}

fn all_volumes() -> Volumes {
    (0..5).map(|number| blob(number).volume()).collect()
}

fn append(index: &Index, blob: BlobId, number: u32, extent: u64, payload_bytes: u32) {
    let location = ChunkLocation { extent: ExtentId(extent), offset: EXTENT_HEADER_BYTES, payload_bytes };
    let frame = DurableFrame { chunk: blob.chunk(number), location, origin: Origin::Appended };
    index.add_pending(frame.chunk, location);
    index.commit(location.extent, &[frame], location.end()).expect("commits");
}

/// Frees a blob, or adds or replaces one of its chunks.
fn change_at_random(index: &Index, seed: u64) {
    let random = mix64(seed);
    let blob = blob(random % 40);
    if (random >> 8).is_multiple_of(4) {
        index.free(blob).expect("frees");
    } else {
        let number = [0, 1, u32::MAX][(random >> 16) as usize % 3];
        append(index, blob, number, 1 + (random >> 24) % 3, 100 + (random >> 32) as u32 % 100);
    }
}

fn list(index: &Index, volumes: &Volumes, budget: usize, is_wanted: &dyn Fn(&BlobId) -> bool) -> Blobs {
    let mut blobs = Blobs::new();
    let mut after = None;
    loop {
        let page = index.list_volumes(volumes, after, budget, is_wanted).expect("lists");
        let is_on_page = |blob: &BlobId| after < Some(*blob) && page.next.is_none_or(|next| *blob <= next);
        assert!(page.blobs.keys().all(is_on_page), "{page:?} after {after:?}");
        blobs.extend(page.blobs);
        after = page.next;
        if after.is_none() {
            return blobs;
        }
    }
}

fn entries(index: &Index) -> Blobs {
    let blobs = index.blobs(None, usize::MAX).expect("lists");
    blobs.into_iter().map(|(blob, _)| (blob, index.chunks_of(blob).expect("lists"))).collect()
}

#[track_caller]
fn check(index: &Index) {
    let mut expected = entries(index);
    assert_eq!(list(index, &all_volumes(), SMALL_PAGE, &|_| true), expected);
    let some = Volumes::from([None, Some(VolumeId(2)), Some(VolumeId(3))]);
    let is_wanted = |blob: &BlobId| blob.owner() != OwnerKey(1);
    expected.retain(|blob, _| some.contains(&blob.volume()) && is_wanted(blob));
    for budget in [1, SMALL_PAGE, usize::MAX] {
        assert_eq!(list(index, &some, budget, &is_wanted), expected, "budget {budget}");
    }
}

/// Completes the volume index, and returns the number of steps.
fn build(index: &Index) -> usize {
    let mut steps = 0;
    while !index.has_volume_index() {
        index.build_volume_index(4).expect("builds");
        steps += 1;
    }
    steps
}

/// Returns a store whose volume index was outdated by an earlier release.
fn outdated_store(seed: u64) -> Arc<WatchedStore> {
    let store = new_store();
    let index = open(&store);
    (0..60).for_each(|step| change_at_random(&index, seed * 1000 + step));
    let earlier = open_in_earlier_release(&store);
    (60..120).for_each(|step| change_at_random(&earlier, seed * 1000 + step));
    store.flush().expect("flushes");
    store
}

#[test]
fn lists_follow_every_change_and_a_restart_builds_nothing() {
    let store = new_store();
    for seed in 0..5 {
        let index = open(&store);
        assert!(index.has_volume_index());
        for step in 0..100 {
            change_at_random(&index, seed * 1000 + step);
            check(&index);
        }
        index.mark_lost(ExtentId(2));
        check(&index);
        index.seal(ExtentId(10 + seed)).expect("seals");
        index.forget(ExtentId(9 + seed)).expect("forgets");
    }
}

#[test]
fn a_list_reads_only_the_rows_of_its_volumes() {
    const VOLUMES: u64 = 64;
    const BLOBS: usize = 200;
    let store = new_store();
    let index = open(&store);
    for number in 0..VOLUMES * BLOBS as u64 {
        let blob = BlobId::in_volume(OwnerKey(number % 3), number, VolumeId(1 + (number % VOLUMES) as u32), number);
        append(&index, blob, 0, 1, 100);
    }
    let rows_read = |index: &Index, count: u32, budget: usize| {
        let volumes = (1..=count).map(|volume| Some(VolumeId(volume))).collect();
        store.rows_read.store(0, Ordering::Relaxed);
        assert_eq!(list(index, &volumes, budget, &|_| true).len(), count as usize * BLOBS);
        store.rows_read.load(Ordering::Relaxed)
    };
    assert_eq!(rows_read(&index, 1, usize::MAX), BLOBS);
    // Pages and runs read some rows twice.
    for count in [1, 2, 16, 64] {
        let rows = rows_read(&index, count, 256 * LISTED_BLOB_COST);
        assert!(rows <= 3 * count as usize * BLOBS, "{rows} rows for {count} volumes");
    }
    open_in_earlier_release(&store);
    assert_eq!(rows_read(&open(&store), 1, usize::MAX), VOLUMES as usize * BLOBS, "without the volume index");
}

#[test]
fn a_disk_of_an_earlier_release_gets_the_index_while_it_is_listed_and_changed() {
    for seed in 0..20_u64 {
        let store = if seed.is_multiple_of(2) { new_store() } else { outdated_store(seed) };
        let earlier = open_in_earlier_release(&store);
        (200..260).for_each(|step| change_at_random(&earlier, seed * 1000 + step));
        let index = Arc::new(open(&store));
        assert!(!index.has_volume_index());
        let mut step = 0_u64;
        while !index.has_volume_index() {
            check(&index);
            step += 10;
            let shared = index.clone();
            let meanwhile = move || -> Result<()> {
                assert!(shared.change_lock.try_lock().is_ok(), "changes have to wait for the scan");
                (0..10).for_each(|number| change_at_random(&shared, seed * 1000 + 300 + step + number));
                if step.is_multiple_of(40) {
                    shared.build_volume_index(3)?;
                }
                Ok(())
            };
            *lock(&store.after_scan) = Some(Box::new(meanwhile));
            index.build_volume_index(8).expect("builds");
        }
        check(&index);
    }
}

#[test]
fn the_build_continues_after_a_crash_at_any_batch() {
    let store = outdated_store(1);
    let steps = build(&open(&store));
    assert!(steps > 10 && store.inner.unflushed_batches() == steps, "{steps} steps");
    for kept in 0..=steps {
        let index = open(&WatchedStore::new(store.inner.after_crash(kept, Fuse::never())));
        check(&index);
        assert_eq!(build(&index), steps - kept);
        check(&index);
    }
}

#[test]
fn a_write_before_the_build_does_not_make_outdated_rows_trusted() {
    let store = outdated_store(2);
    append(&open(&store), blob(1), 0, 1, 100);
    let index = open(&store);
    assert!(!index.has_volume_index());
    build(&index);
    check(&index);
}

#[test]
fn an_earlier_release_is_noticed_even_if_it_leaves_the_same_extent_records() {
    let store = new_store();
    let index = open(&store);
    append(&index, blob(1), 0, 1, 100);
    let earlier = open_in_earlier_release(&store);
    earlier.free(blob(1)).expect("frees");
    append(&earlier, blob(2), 0, 1, 100);
    assert_eq!(earlier.records(), index.records());
    check(&open(&store));
}

#[test]
fn an_earlier_release_is_noticed_even_if_it_dies_during_its_recovery() {
    let store = new_store();
    append(&open(&store), blob(1), 0, 1, 100);
    append(&recover_in_earlier_release(&store), blob(2), 0, 1, 100);
    check(&open(&store));
}

#[test]
fn a_list_continues_after_the_index_is_completed() {
    let index = open(&outdated_store(3));
    let first = index.list_volumes(&all_volumes(), None, SMALL_PAGE, &|_| true).expect("lists");
    assert!(first.next.is_some());
    build(&index);
    let rest = index.list_volumes(&all_volumes(), first.next, usize::MAX, &|_| true).expect("lists");
    assert!(first.blobs.into_iter().chain(rest.blobs).eq(entries(&index)));
}

/// Rows that were stored must be found again.
#[test]
fn keys_never_change() {
    let chunk = BlobId::in_volume(OwnerKey(1), 2, VolumeId(0x0307), 4).shard(59).chunk(5);
    assert_eq!(volume_key(chunk), [[0x13, 0, 0, 3, 7].as_slice(), chunk.as_bytes()].concat());
    assert_eq!(volume_key(BlobId::new(OwnerKey(1), 2, 3).chunk(0))[..5], [0x13, 0xFF, 0xFF, 0xFF, 0xFF]);
}
