//! A chunk store on a simulated disk, with a model of what it must contain. Shared by the tests of crashes, damage and
//! full disks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use onggi_types::error::{ErrorKind, Result};
use onggi_types::id::{BlobId, ChunkId, OwnerKey, VolumeId};

use super::garbage_collector::{GarbageCollector, GarbageStep};
use super::index_store::{IndexStore, IndexWrite, MemoryIndexStore};
use super::lane::Appended;
use super::layout::{ExtentId, frame_bytes};
use super::recovery::Recovery;
use super::scrubber::{ScrubStep, Scrubber};
use super::store::Store;
use crate::chunk_store::ChunkStoreOptions;
use crate::chunk_store::index::{ExtentRecord, extent_key};
use crate::disk::Poison;
use crate::env::simulated_disk::{Crash, Fuse, SimulatedDisk};
use crate::env::{Clock, Environment, SystemRandom};

pub const DISK: [u8; 16] = *b"drive under test";

/// What the store guarantees about a chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Promise {
    /// Appended but not synced. The chunk is present until a crash, and may be present after it.
    Written,
    /// Acknowledged. The chunk must be present.
    Durable,
    /// Freed. The chunk is absent until a crash, and may reappear after it.
    Freed,
    /// There was a crash, or a call has failed. The chunk may be present or absent, but never has wrong bytes.
    Open,
}

pub struct TestBed {
    pub fs: SimulatedDisk,
    pub index: Arc<MemoryIndexStore>,
    pub store: Arc<Store>,
    pub recovery: Recovery,
    pub unsynced: Vec<Appended>,
    pub model: BTreeMap<ChunkId, (u32, Promise)>,
    /// Whether a sync has failed. The page cache may then have frames that are not on disk, and a restart cannot detect
    /// that. These frames were never acknowledged, so after a power loss they may be damaged instead of absent.
    pub sync_failed: bool,
    next_blob: u64,
    dice: u64,
}

struct StillClock;

impl Clock for StillClock {
    fn unix_ms(&self) -> u64 {
        1_790_000_000_000
    }

    fn now(&self) -> std::time::Instant {
        std::time::Instant::now()
    }
}

pub fn options() -> ChunkStoreOptions {
    let mut options = ChunkStoreOptions::new(PathBuf::from("/drive/extents"), DISK);
    options.lanes = 2;
    options.extent_bytes_max = 400_000;
    options.preallocation_bytes = 100_000;
    options.early_sync_bytes = 100_000;
    options.run_bytes = 50_000;
    options.reserve_bytes = 0;
    options.open_files_max = 3;
    options
}

pub fn open(fs: &SimulatedDisk, index: &Arc<MemoryIndexStore>) -> Result<(Arc<Store>, Recovery)> {
    open_with(options(), fs, index)
}

pub fn open_with(
    options: ChunkStoreOptions,
    fs: &SimulatedDisk,
    index: &Arc<MemoryIndexStore>,
) -> Result<(Arc<Store>, Recovery)> {
    let environment =
        Environment { clock: Arc::new(StillClock), random: Arc::new(SystemRandom), fs: Arc::new(fs.clone()) };
    let (store, recovery) = Store::open(options, environment, Poison::default(), index.clone())?;
    Ok((Arc::new(store), recovery))
}

/// Returns bytes that differ between chunks and between blocks.
pub fn payload(chunk: ChunkId, bytes: u32) -> Bytes {
    let seed = chunk.as_bytes().iter().fold(1_u32, |seed, byte| seed.wrapping_mul(31).wrapping_add(u32::from(*byte)));
    (0..bytes).map(|at| (seed.wrapping_add(at).wrapping_mul(2_654_435_761) >> 13) as u8).collect::<Vec<u8>>().into()
}

impl TestBed {
    pub fn new(seed: u64) -> Self {
        Self::with_capacity(seed, 1 << 40)
    }

    pub fn with_capacity(seed: u64, capacity_bytes: u64) -> Self {
        Self::with_options(seed, capacity_bytes, options())
    }

    pub fn with_options(seed: u64, capacity_bytes: u64, options: ChunkStoreOptions) -> Self {
        let fuse = Fuse::never();
        let fs = SimulatedDisk::new(capacity_bytes, fuse.clone());
        let index = Arc::new(MemoryIndexStore::new(fuse));
        let (store, recovery) = open_with(options, &fs, &index).expect("an empty store opens");
        let model = BTreeMap::new();
        Self { fs, index, store, recovery, unsynced: Vec::new(), model, sync_failed: false, next_blob: 1, dice: seed }
    }

    /// Appends chunks of a new blob.
    pub fn append(&mut self, sizes: &[u32]) -> Result<()> {
        let volume = VolumeId(1 + self.next_blob as u32 / 4);
        let blob = BlobId::in_volume(OwnerKey::for_user(1), 1_790_000_000_000, volume, self.next_blob);
        self.next_blob += 1;
        for (number, bytes) in (0..).zip(sizes) {
            let chunk = blob.chunk(number);
            self.model.insert(chunk, (*bytes, Promise::Open));
            let pieces = payload(chunk, *bytes).chunks(30_000).map(Bytes::copy_from_slice).collect();
            self.unsynced.push(self.store.append(chunk, pieces)?);
            self.model.insert(chunk, (*bytes, Promise::Written));
        }
        Ok(())
    }

    pub fn sync(&mut self) -> Result<()> {
        let unsynced = std::mem::take(&mut self.unsynced);
        self.store.sync(&unsynced)?;
        for appended in unsynced {
            let (_, promise) = self.model.get_mut(&appended.chunk()).expect("appended by the model");
            if *promise == Promise::Written {
                *promise = Promise::Durable;
            }
        }
        Ok(())
    }

    /// Frees the blob of the chunk at position `at` in the model, modulo its length.
    pub fn free(&mut self, at: usize) -> Result<()> {
        let Some(blob) = self.model.keys().nth(at % self.model.len().max(1)).map(ChunkId::blob) else { return Ok(()) };
        self.promise_of_blob(blob, Promise::Open);
        self.store.free(blob)?;
        self.promise_of_blob(blob, Promise::Freed);
        Ok(())
    }

    fn promise_of_blob(&mut self, blob: BlobId, to: Promise) {
        let chunks = self.model.range_mut(blob.chunk(0)..=blob.chunk(u32::MAX));
        chunks.for_each(|(_, (_, promise))| *promise = to);
    }

    /// Runs the garbage collector until it is idle, or for `steps_max` steps. Returns the number of steps that did
    /// something.
    pub fn collect_garbage(&self, steps_max: usize) -> Result<usize> {
        let mut collector = GarbageCollector::new(self.store.clone());
        for done in 0..steps_max {
            if collector.step()? == GarbageStep::Idle {
                return Ok(done);
            }
        }
        Ok(steps_max)
    }

    /// Scrubs everything, and returns the number of errors.
    pub fn scrub(&self) -> Result<u64> {
        let mut scrubber = Scrubber::open(self.store.clone())?;
        scrubber.begin()?;
        while scrubber.step()? != ScrubStep::Finished {}
        Ok(self.store.status().scrub.errors)
    }

    /// Returns a copy of the store as it may be after a crash at this moment. The original is not changed.
    pub fn after_crash(&mut self, crash: Crash) -> Self {
        let fuse = Fuse::never();
        let batches = self.index.unflushed_batches() as u64;
        let kept = (self.roll() % (batches + 1)) as usize;
        let index = Arc::new(self.index.after_crash(kept, fuse.clone()));
        let mut dice = self.roll();
        let fs = self.fs.after_crash(crash, &mut || next(&mut dice), fuse);
        let (store, recovery) =
            open_with(self.options_again(), &fs, &index).expect("a crash never keeps a store from opening");
        let mut model = self.model.clone();
        model.values_mut().filter(|(_, promise)| *promise != Promise::Durable).for_each(|(_, promise)| {
            *promise = Promise::Open;
        });
        let dice = self.roll();
        let sync_failed = self.sync_failed;
        let next_blob = self.next_blob;
        Self { fs, index, store, recovery, unsynced: Vec::new(), model, sync_failed, next_blob, dice }
    }

    /// Closes the store cleanly and opens it again.
    pub fn reopen(&mut self) -> Result<()> {
        self.store.close()?;
        for (_, promise) in self.model.values_mut() {
            if *promise == Promise::Written {
                *promise = Promise::Durable;
            }
        }
        self.unsynced.clear();
        (self.store, self.recovery) = open_with(self.options_again(), &self.fs, &self.index)?;
        Ok(())
    }

    /// Like `reopen`, but an earlier release deletes the stamp in between, so the volume index has to be built again.
    pub fn reopen_after_earlier_release(&mut self) -> Result<()> {
        self.reopen()?;
        self.index.write(vec![IndexWrite::Delete { key: extent_key(ExtentId(0)) }])?;
        self.reopen()
    }

    fn options_again(&self) -> ChunkStoreOptions {
        ChunkStoreOptions { is_rotational: self.store.options.is_rotational, ..options() }
    }

    /// Reads everything back, and checks every promise and every extent record.
    pub fn verify(&self) {
        for (chunk, (bytes, promise)) in &self.model {
            match (self.store.read(*chunk, 0..*bytes), promise) {
                (Ok(read), Promise::Written | Promise::Durable | Promise::Open) => {
                    assert!(read == payload(*chunk, *bytes), "wrong bytes of {chunk:?} ({promise:?})");
                }
                (Err(error), Promise::Open | Promise::Freed) if error.kind == ErrorKind::NotFound => {}
                (Err(error), Promise::Open) if error.kind == ErrorKind::Corrupt && self.sync_failed => {}
                (result, _) => panic!("{chunk:?} is {promise:?}, but {:?}", result.map(|read| read.len())),
            }
            if *promise == Promise::Durable {
                let from = bytes / 3;
                let to = bytes - bytes / 4;
                let part = self.store.read(*chunk, from..to).expect("part of a durable chunk");
                assert_eq!(part, payload(*chunk, *bytes).slice(from as usize..to as usize));
            }
        }
        self.verify_accounts();
        self.verify_volume_lists();
    }

    /// Checks that a list of all volumes shows exactly the entries.
    fn verify_volume_lists(&self) {
        let index = &self.store.index;
        let blobs = index.blobs(None, usize::MAX).expect("blobs");
        let volumes = self.model.keys().map(ChunkId::blob).chain(blobs.iter().map(|(blob, _)| *blob));
        let volumes = volumes.map(|blob| blob.volume()).collect();
        let listed = index.list_volumes(&volumes, None, usize::MAX, &|_| true).expect("list of volumes");
        let entries = blobs.into_iter().map(|(blob, _)| (blob, index.chunks_of(blob).expect("chunks")));
        assert_eq!(listed.blobs, entries.collect::<BTreeMap<_, _>>());
    }

    /// Checks that the extent records match the entries.
    fn verify_accounts(&self) {
        for (extent, record) in self.store.index.records() {
            let entries = self.store.index.chunks_within(extent, 0..u64::MAX).expect("scan of the index");
            let live_bytes: u64 = entries.iter().map(|(_, place)| frame_bytes(place.payload_bytes)).sum();
            let counted = ExtentRecord { live_chunks: entries.len() as u64, live_bytes, ..record };
            assert_eq!(record, counted, "{extent:?}");
            assert!(entries.iter().all(|(_, place)| place.end() <= record.indexed_through), "{extent:?}");
        }
    }

    /// Frees unreferenced blobs, like the caller's sweep. Nothing of them may be present afterwards.
    pub fn sweep(&mut self) {
        let mut after = None;
        loop {
            let blobs = self.store.index.blobs(after, 3).expect("blobs");
            let Some((last, _)) = blobs.last() else { break };
            after = Some(*last);
            for (blob, _) in blobs {
                let chunks = self.model.range(blob.chunk(0)..=blob.chunk(u32::MAX));
                if chunks.into_iter().all(|(_, (_, promise))| *promise == Promise::Open) {
                    self.store.free(blob).expect("free");
                    self.promise_of_blob(blob, Promise::Freed);
                }
            }
        }
    }

    pub fn extent_paths(&self) -> Vec<PathBuf> {
        let fs: &dyn crate::env::FileSystem = &self.fs;
        fs.list(Path::new("/drive/extents")).expect("list")
    }

    pub fn roll(&mut self) -> u64 {
        next(&mut self.dice)
    }
}

/// Returns the next number of SplitMix64, so that a run can be repeated from its seed.
fn next(state: &mut u64) -> u64 {
    let value = OwnerKey::for_user(*state).0;
    *state = state.wrapping_add(0x9E37_79B9_7F4A_7C15);
    value
}
