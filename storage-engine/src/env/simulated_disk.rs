//! Simulated disk: a disk in memory for tests, which fails like a real one. Writes that were not synced are lost,
//! reordered or torn at sector boundaries, failed syncs forget data, space runs out in the middle of a write, bits
//! flip, and everything stops at a chosen operation.
#![allow(clippy::expect_used)] // Only tests and simulations use this module.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, IoSlice, IoSliceMut};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use super::{DiskFile, FileSystem, OpenMode};

const SECTOR_BYTES: u64 = 512;
const PAGE_BYTES: u64 = 4096;

/// Makes a simulated disk crash after a number of mutating operations. Once the count reaches 0, every operation fails,
/// as after a kill.
#[derive(Clone)]
pub struct Fuse(Arc<AtomicI64>);

impl Fuse {
    pub fn never() -> Self {
        Self(Arc::new(AtomicI64::new(i64::MAX)))
    }

    pub fn set(&self, operations: i64) {
        self.0.store(operations, Ordering::SeqCst);
    }

    pub fn has_blown(&self) -> bool {
        self.0.load(Ordering::SeqCst) <= 0
    }

    /// Counts one mutating operation, and fails if the count has run out.
    pub fn burn(&self) -> io::Result<()> {
        if self.0.fetch_sub(1, Ordering::SeqCst) <= 0 { Err(crashed()) } else { Ok(()) }
    }

    fn check(&self) -> io::Result<()> {
        if self.has_blown() { Err(crashed()) } else { Ok(()) }
    }
}

fn crashed() -> io::Error {
    io::Error::other("crashed")
}

/// A callback that gets the name of each step before the step changes what a crash would leave. It may inspect the
/// disk, and capture the state that a crash at this moment would leave.
#[derive(Clone, Default)]
pub struct StepListener(Arc<OnceLock<Box<Listen>>>);

type Listen = dyn Fn(&'static str) + Send + Sync;

impl StepListener {
    /// Sets the callback. There can be only one.
    pub fn set_callback(&self, callback: impl Fn(&'static str) + Send + Sync + 'static) {
        assert!(self.0.set(Box::new(callback)).is_ok(), "somebody listens already");
    }

    pub(crate) fn notify(&self, step: &'static str) {
        if let Some(callback) = self.0.get() {
            callback(step);
        }
    }
}

/// Which of the unsynced writes a crash leaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Crash {
    /// The process has died, but not the kernel. Everything written is still there, and still not durable.
    Kill,
    LoseAll,
    KeepAll,
    /// Each write survives or not, in any order.
    SomeWrites,
    /// Each sector of each write survives or not.
    SomeSectors,
}

impl Crash {
    pub const ALL: [Self; 5] = [Self::Kill, Self::LoseAll, Self::KeepAll, Self::SomeWrites, Self::SomeSectors];
}

#[derive(Clone)]
pub struct SimulatedDisk {
    state: Arc<Mutex<State>>,
    pub fuse: Fuse,
    pub listener: StepListener,
    /// While this is set, syncs of files do not return.
    pub hold_syncs: Arc<AtomicBool>,
}

#[derive(Clone)]
struct State {
    inodes: BTreeMap<u64, Inode>,
    names: BTreeMap<PathBuf, u64>,
    durable_names: BTreeMap<PathBuf, u64>,
    capacity_bytes: u64,
    /// The disk reports free space until a write finds none, and cannot preallocate.
    hides_free_space: bool,
    has_holes: bool,
    syncs_to_fail: u64,
}

#[derive(Clone, Default)]
struct Inode {
    current: Vec<u8>,
    durable: Vec<u8>,
    unsynced: Vec<Change>,
    /// Reads from this offset on fail.
    unreadable_from: Option<u64>,
    /// Offsets of the pages of `current` that take no space.
    holes: BTreeSet<u64>,
}

#[derive(Clone)]
enum Change {
    Write { offset: u64, bytes: Vec<u8> },
    SetLength(u64),
}

impl SimulatedDisk {
    pub fn new(capacity_bytes: u64, fuse: Fuse) -> Self {
        let state = State {
            inodes: BTreeMap::new(),
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            capacity_bytes,
            hides_free_space: false,
            has_holes: true,
            syncs_to_fail: 0,
        };
        Self { state: Arc::new(Mutex::new(state)), fuse, listener: StepListener::default(), hold_syncs: Arc::default() }
    }

    /// Returns a copy of the disk as the next process would find it after `crash`. `self` is not changed.
    pub fn after_crash(&self, crash: Crash, random: &mut dyn FnMut() -> u64, fuse: Fuse) -> Self {
        let mut state = self.state().clone();
        state.syncs_to_fail = 0;
        if crash != Crash::Kill {
            state.lose_power(crash, random);
        }
        Self { state: Arc::new(Mutex::new(state)), fuse, listener: StepListener::default(), hold_syncs: Arc::default() }
    }

    /// Returns a hash of the names and current contents of all files.
    pub fn fingerprint(&self) -> u64 {
        let state = self.state();
        let mut hasher = DefaultHasher::new();
        state.names.iter().for_each(|(path, inode)| (path, &state.inodes[inode].current).hash(&mut hasher));
        hasher.finish()
    }

    pub fn used_bytes(&self) -> u64 {
        self.state().used_bytes()
    }

    pub fn set_capacity(&self, bytes: u64) {
        self.state().capacity_bytes = bytes;
    }

    pub fn hide_free_space(&self) {
        self.state().hides_free_space = true;
    }

    /// Makes this a file system that cannot punch holes.
    pub fn refuse_holes(&self) {
        self.state().has_holes = false;
    }

    pub fn fail_syncs(&self, count: u64) {
        self.state().syncs_to_fail = count;
    }

    /// Whether any file would still have these bytes after a power loss.
    pub fn holds_durably(&self, bytes: &[u8]) -> bool {
        let state = self.state();
        let files = state.durable_names.values().filter_map(|inode| state.inodes.get(inode));
        files.into_iter().any(|inode| contains_bytes(&inode.durable, bytes))
    }

    pub fn content(&self, path: &Path) -> Vec<u8> {
        let state = self.state();
        state.inodes[&state.names[path]].current.clone()
    }

    /// Silently corrupts a byte for good, as a faulty disk does.
    pub fn flip_bits(&self, path: &Path, offset: u64, mask: u8) {
        let mut state = self.state();
        let inode = state.names[path];
        let inode = state.inodes.get_mut(&inode).expect("a name has an inode");
        inode.current[offset as usize] ^= mask;
        if let Some(byte) = inode.durable.get_mut(offset as usize) {
            *byte ^= mask;
        }
    }

    fn wait_while_held(&self) {
        while self.hold_syncs.load(Ordering::SeqCst) {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Begins a mutating operation: notifies the listener and counts down the fuse.
    fn begin(&self, step: &'static str) -> io::Result<()> {
        self.listener.notify(step);
        self.fuse.burn()
    }

    /// Makes reads of a file fail from `offset` on, or succeed again with `None`.
    pub fn fail_reads_from(&self, path: &Path, offset: Option<u64>) {
        let mut state = self.state();
        let inode = state.names[path];
        state.inodes.get_mut(&inode).expect("a name has an inode").unreadable_from = offset;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no test panics inside the disk")
    }
}

impl FileSystem for SimulatedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        match mode {
            OpenMode::CreateNew => self.begin("make a file")?,
            OpenMode::ReadWrite | OpenMode::Read => self.fuse.check()?,
        }
        let mut state = self.state();
        let inode = match (state.names.get(path).copied(), mode) {
            (Some(_), OpenMode::CreateNew) => return Err(io::ErrorKind::AlreadyExists.into()),
            (Some(inode), _) => inode,
            (None, OpenMode::CreateNew) => {
                let inode = state.inodes.last_key_value().map_or(1, |(last, _)| last + 1);
                state.inodes.insert(inode, Inode::default());
                state.names.insert(path.to_owned(), inode);
                inode
            }
            (None, _) => return Err(io::ErrorKind::NotFound.into()),
        };
        Ok(Arc::new(SimulatedFile { fs: self.clone(), inode }))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        self.fuse.check()?;
        Ok(self.state().names.keys().filter(|path| path.parent() == Some(directory)).cloned().collect())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.begin("remove a file")?;
        self.state().names.remove(path).map(|_| ()).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn create_directory(&self, _path: &Path) -> io::Result<()> {
        self.fuse.check()
    }

    fn sync_directory(&self, _path: &Path) -> io::Result<()> {
        self.begin("sync a directory")?;
        let mut state = self.state();
        state.begin_sync()?;
        state.durable_names = state.names.clone();
        Ok(())
    }

    fn free_bytes(&self, _path: &Path) -> io::Result<u64> {
        self.fuse.check()?;
        let state = self.state();
        let free_bytes = state.capacity_bytes.saturating_sub(state.used_bytes());
        Ok(if state.hides_free_space { u64::MAX } else { free_bytes })
    }

    fn total_bytes(&self, _path: &Path) -> io::Result<u64> {
        self.fuse.check()?;
        Ok(self.state().capacity_bytes)
    }
}

/// Returns whether `content` contains `bytes`. Simulations check whole disks after every write. Most blocks do not even
/// contain the first byte, and skipping those takes a tenth of the time of comparing at each position.
fn contains_bytes(content: &[u8], bytes: &[u8]) -> bool {
    const BLOCK_BYTES: usize = 256;
    (0..content.len()).step_by(BLOCK_BYTES).any(|begin| {
        let block = begin..content.len().min(begin + BLOCK_BYTES);
        content[block.clone()].contains(&bytes[0]) && block.into_iter().any(|at| content[at..].starts_with(bytes))
    })
}

struct SimulatedFile {
    fs: SimulatedDisk,
    inode: u64,
}

impl SimulatedFile {
    fn with<T>(&self, work: impl FnOnce(&mut State, u64) -> io::Result<T>) -> io::Result<T> {
        work(&mut self.fs.state(), self.inode)
    }
}

impl DiskFile for SimulatedFile {
    fn bytes(&self) -> io::Result<u64> {
        self.fs.fuse.check()?;
        self.with(|state, inode| Ok(state.inodes[&inode].current.len() as u64))
    }

    fn write_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let mut bytes: Vec<u8> = slices.iter().flat_map(|slice| slice.iter().copied()).collect();
        let fuse_result = self.fs.begin("write to a file");
        self.with(|state, inode| {
            let available = state.space_at(inode, offset);
            let fits = bytes.len() as u64 <= available;
            bytes.truncate(available as usize);
            if fuse_result.is_err() {
                bytes.truncate(bytes.len() / 2);
            }
            state.change(inode, Change::Write { offset, bytes });
            fuse_result?;
            if fits { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
        })
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.read_vectored_at(&mut [IoSliceMut::new(buffer)], offset)
    }

    fn read_vectored_at(&self, buffers: &mut [IoSliceMut<'_>], offset: u64) -> io::Result<()> {
        self.fs.fuse.check()?;
        let end = offset + buffers.iter().map(|buffer| buffer.len() as u64).sum::<u64>();
        self.with(|state, inode| {
            if state.inodes[&inode].unreadable_from.is_some_and(|from| end > from) {
                return Err(io::Error::other("injected read failure"));
            }
            let mut rest = state.inodes[&inode].current.get(offset as usize..).unwrap_or_default();
            for buffer in buffers {
                let (filled, after) = rest.split_at_checked(buffer.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
                buffer.copy_from_slice(filled);
                rest = after;
            }
            Ok(())
        })
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        self.fs.begin("reserve space for a file")?;
        self.with(|state, inode| {
            let present = state.inodes[&inode].current.len() as u64;
            if state.hides_free_space {
                return Err(io::ErrorKind::Unsupported.into());
            }
            if bytes <= present {
                return Ok(());
            }
            if state.space_at(inode, present) < bytes - present {
                return Err(io::ErrorKind::StorageFull.into());
            }
            state.change(inode, Change::SetLength(bytes));
            Ok(())
        })
    }

    fn truncate(&self, bytes: u64) -> io::Result<()> {
        self.fs.begin("cut a file")?;
        self.with(|state, inode| {
            state.change(inode, Change::SetLength(bytes));
            Ok(())
        })
    }

    fn punch_hole(&self, pages: Range<u64>) -> io::Result<()> {
        if !self.fs.state().has_holes {
            return Err(io::ErrorKind::Unsupported.into());
        }
        self.fs.begin("punch a hole")?;
        self.with(|state, inode| {
            let end = pages.end.min(state.inodes[&inode].current.len() as u64 / PAGE_BYTES * PAGE_BYTES);
            if pages.start < end {
                let bytes = vec![0; (end - pages.start) as usize];
                state.change(inode, Change::Write { offset: pages.start, bytes });
                let inode = state.inodes.get_mut(&inode).ok_or(io::ErrorKind::NotFound)?;
                inode.holes.extend((pages.start..end).step_by(PAGE_BYTES as usize));
            }
            Ok(())
        })
    }

    /// Blocks and fails under the same conditions as a sync, but makes nothing durable.
    fn write_back(&self, _bytes: Range<u64>) -> io::Result<()> {
        self.fs.wait_while_held();
        self.fs.begin("write back a file")?;
        self.with(|state, inode| {
            let written = state.begin_sync();
            if written.is_err() {
                state.inodes.get_mut(&inode).ok_or(io::ErrorKind::NotFound)?.unsynced.clear();
            }
            written
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        self.fs.wait_while_held();
        self.fs.begin("sync a file")?;
        self.with(|state, inode| {
            let synced = state.begin_sync();
            let inode = state.inodes.get_mut(&inode).ok_or(io::ErrorKind::NotFound)?;
            let changes = std::mem::take(&mut inode.unsynced);
            // Like Linux, a failed sync marks the pages clean, so the next one reports success without them.
            synced?;
            changes.iter().for_each(|change| change.apply(&mut inode.durable));
            Ok(())
        })
    }
}

impl State {
    fn change(&mut self, inode: u64, change: Change) {
        let inode = self.inodes.get_mut(&inode).expect("an open file has an inode");
        change.apply(&mut inode.current);
        if let Change::SetLength(length) = change {
            inode.holes.retain(|page| page + PAGE_BYTES <= length);
        }
        inode.unsynced.push(change);
    }

    fn begin_sync(&mut self) -> io::Result<()> {
        if self.syncs_to_fail == 0 {
            return Ok(());
        }
        self.syncs_to_fail -= 1;
        Err(io::Error::other("injected sync failure"))
    }

    fn used_bytes(&self) -> u64 {
        let used = |inode: &Inode| inode.current.len() as u64 - inode.holes.len() as u64 * PAGE_BYTES;
        self.names.values().map(|inode| used(&self.inodes[inode])).sum()
    }

    /// Maximum length of a write at `offset` before the disk is full.
    fn space_at(&self, inode: u64, offset: u64) -> u64 {
        let present = (self.inodes[&inode].current.len() as u64).saturating_sub(offset);
        present + self.capacity_bytes.saturating_sub(self.used_bytes())
    }

    fn lose_power(&mut self, crash: Crash, random: &mut dyn FnMut() -> u64) {
        for inode in self.inodes.values_mut() {
            let mut surviving = std::mem::take(&mut inode.durable);
            for change in std::mem::take(&mut inode.unsynced) {
                change.survive(crash, &mut surviving, random);
            }
            let page = |at: &u64| surviving.get(*at as usize..(at + PAGE_BYTES) as usize);
            inode.holes.retain(|at| page(at).is_some_and(|page| page == [0; PAGE_BYTES as usize]));
            inode.durable = surviving.clone();
            inode.current = surviving;
        }
        let mut names = std::mem::take(&mut self.durable_names);
        let seen = std::mem::take(&mut self.names);
        let uncertain: Vec<PathBuf> = names.keys().chain(seen.keys()).cloned().collect();
        for path in uncertain {
            let change_survives = match crash {
                Crash::LoseAll => false,
                Crash::KeepAll | Crash::Kill => true,
                Crash::SomeWrites | Crash::SomeSectors => random().is_multiple_of(2),
            };
            match seen.get(&path) {
                Some(inode) if change_survives => {
                    names.insert(path, *inode);
                }
                None if change_survives => {
                    names.remove(&path);
                }
                _ => {}
            }
        }
        self.names = names.clone();
        self.durable_names = names;
    }
}

impl Change {
    fn apply(&self, content: &mut Vec<u8>) {
        match self {
            Self::Write { offset, bytes } => {
                let start = *offset as usize;
                let end = *offset as usize + bytes.len();
                content.resize(content.len().max(end), 0);
                content[start..end].copy_from_slice(bytes);
            }
            Self::SetLength(length) => content.resize(*length as usize, 0),
        }
    }

    fn survive(&self, crash: Crash, content: &mut Vec<u8>, random: &mut dyn FnMut() -> u64) {
        match (crash, self) {
            (Crash::LoseAll, _) => {}
            (Crash::Kill | Crash::KeepAll, _) => self.apply(content),
            (Crash::SomeSectors, Self::Write { offset, bytes }) => {
                let mut at = 0;
                while at < bytes.len() {
                    let position = offset + at as u64;
                    let sector_left = (SECTOR_BYTES - position % SECTOR_BYTES) as usize;
                    let end = bytes.len().min(at + sector_left);
                    if !random().is_multiple_of(4) {
                        Self::Write { offset: position, bytes: bytes[at..end].to_vec() }.apply(content);
                    }
                    at = end;
                }
            }
            (Crash::SomeWrites | Crash::SomeSectors, _) => {
                if random().is_multiple_of(2) {
                    self.apply(content);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_found_wherever_they_begin() {
        let mut content = vec![b'a'; 1000];
        content[254..259].copy_from_slice(b"found");
        content[995..].copy_from_slice(b"last!");
        assert!(
            contains_bytes(&content, b"found")
                && contains_bytes(&content, b"last!")
                && contains_bytes(&content, b"aaaa")
        );
        assert!(
            !contains_bytes(&content, b"fount") && !contains_bytes(&content, b"last!a") && !contains_bytes(&[], b"a")
        );
    }
}
