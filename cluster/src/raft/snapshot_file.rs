//! Snapshot file: the state of one group, as a file in `snapshots/` on the disk. All functions block, except
//! `SnapshotFiles::write`.
//! Owns: the file format, and verifying a whole file before it replaces anything.
//!
//! ```text
//! file   = magic "ONGGISNP" ‖ block (header) ‖ block ‖ … ‖ block (end)
//! block  = kind u8 ‖ payload bytes u32 ‖ payload ‖ crc32 u32 of all before in this block
//! header = version u8 ‖ group u32 ‖ applied record          records, payloads = (key, value) pairs, in key order
//! short records (level 3) = (bytes shared with the block's previous key, rest of the key, value), in key order
//! table bytes (level 4, only in a stream) = number of the table u64 ‖ its next bytes
//! table (level 4) = is payloads u8 ‖ transfer u64 ‖ number u64 ‖ bytes u64 ‖ pairs u64: a file beside this one
//! end    = number of pairs u64, with those in tables: without it the file is torn
//! ```

use std::collections::{BTreeSet, VecDeque};
use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use onggi_storage_engine::StorageEngine;
use onggi_storage_engine::disk::Health;
use onggi_storage_engine::env::{DiskFile, FileSystem, OpenMode};
use onggi_storage_engine::rocks::{ColumnFamily, KeyRange};
use onggi_tasks::spawn_blocking;
use onggi_types::error::{Context, Error, ErrorKind, Result};
use onggi_types::format::{Decoder, Encoder, Level, Record};

use super::format::AppliedRecord;
use super::group_keys::StateKeys;
use super::snapshot::GroupState;
use crate::error;
use crate::id::GroupId;
use crate::metadata::apply::request_ring::DecisionsRecord;
use crate::metadata::key::GroupSpace;
use crate::metadata::membership::RangeRecord;

const HEADER_VERSION: u8 = 1;
pub const MAGIC: &[u8; 8] = b"ONGGISNP";
const BLOCK_HEAD_BYTES: usize = 5;
/// A block is closed once its keys and values have this many bytes.
const BLOCK_BYTES: usize = 1024 * 1024;
/// Maximum length of a block. Its last pair may exceed `BLOCK_BYTES`, but no record or payload is nearly this large.
const BLOCK_BYTES_MAX: usize = 64 * 1024 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockKind {
    Header = 1,
    Records = 2,
    Payloads = 3,
    End = 4,
    PrefixCompressedRecords = 5,
    Table = 6,
    TableBytes = 7,
}

/// A table file that holds pairs of a snapshot in place of its staging file (`snapshot_tables`).
pub struct StagedTable {
    pub family: ColumnFamily,
    /// Chosen by the receiver, and 0 in a stream.
    pub transfer: u64,
    pub number: u64,
    pub bytes: u64,
    pub pairs: u64,
}

impl StagedTable {
    pub fn encode(&self) -> Vec<u8> {
        let mut encoder = Encoder::new();
        encoder.u8(u8::from(self.family == ColumnFamily::InlinePayload));
        encoder.u64(self.transfer).u64(self.number).u64(self.bytes).u64(self.pairs);
        encoder.into_vec()
    }

    pub fn decode(payload: &[u8]) -> Result<Self> {
        let mut decoder = Decoder::new(payload);
        let table = Self {
            family: if decoder.u8()? == 0 { ColumnFamily::Metadata } else { ColumnFamily::InlinePayload },
            transfer: decoder.u64()?,
            number: decoder.u64()?,
            bytes: decoder.u64()?,
            pairs: decoder.u64()?,
        };
        decoder.finish()?;
        Ok(table)
    }
}

/// The directory of the snapshot files.
#[derive(Clone)]
pub struct SnapshotFiles {
    pub fs: Arc<dyn FileSystem>,
    pub directory: PathBuf,
    /// The health of the disk, which is checked before each write. A snapshot may be larger than the free space, and a
    /// disk that is written full fails.
    pub health: Arc<Health>,
}

/// A complete snapshot file, whose checksums were all verified.
pub struct SnapshotFile {
    path: PathBuf,
    group: GroupId,
    applied: AppliedRecord,
    range: Option<RangeRecord>,
    tables: Vec<(ColumnFamily, PathBuf)>,
}

impl SnapshotFiles {
    pub fn from_engine(engine: &StorageEngine) -> Self {
        Self {
            fs: engine.environment().fs.clone(),
            directory: engine.snapshots_directory().to_owned(),
            health: engine.disk().health().clone(),
        }
    }

    /// Writes `state` to a file, and reads it back to verify it. Fails with `Full` if the disk has no space for it. No
    /// file is left after an error.
    pub async fn write(&self, state: Arc<GroupState>, path: &Path) -> error::Result<Arc<SnapshotFile>> {
        let files = self.clone();
        let path = path.to_owned();
        let written = spawn_blocking(move || {
            let written = write(&files, &path, state).and_then(|()| files.open(&path));
            if written.is_err() {
                // Frees the space of the incomplete file, which may not exist.
                let _ = files.fs.remove(&path);
            }
            written
        });
        let file = written
            .await
            .map_err(|panic| error::Error::caused_by(error::ErrorKind::Internal, "write snapshot", panic))??;
        Ok(Arc::new(file))
    }

    /// Returns the path of the snapshot to install. A group has only one, and a new snapshot replaces the old one.
    pub fn staging_path(&self, group: GroupId) -> PathBuf {
        self.directory.join(format!("group-{}.snapshot", group.0))
    }

    /// Removes all files of a group, which were left by interrupted transfers. An interrupted install must be completed
    /// before.
    pub fn remove_all(&self, group: GroupId) -> Result<()> {
        self.remove_with_prefix(&format!("group-{}.", group.0))
    }

    /// Returns the groups that have any file.
    pub fn groups(&self) -> Result<BTreeSet<GroupId>> {
        let group_of = |path: &PathBuf| {
            let (number, _) = path.file_name()?.to_str()?.strip_prefix("group-")?.split_once('.')?;
            number.parse().ok().map(GroupId)
        };
        Ok(self.list_with_prefix("group-")?.iter().filter_map(group_of).collect())
    }

    pub(super) fn table_path(&self, group: GroupId, transfer: u64, number: u64) -> PathBuf {
        self.directory.join(format!("{}{number}.sst", table_prefix(group, Some(transfer))))
    }

    /// Removes the staged tables of a group: those of one transfer, or all.
    pub fn remove_tables(&self, group: GroupId, transfer: Option<u64>) -> Result<()> {
        self.remove_with_prefix(&table_prefix(group, transfer))
    }

    /// Returns the size of the staging file of a group and its tables. A file that cannot be opened counts as empty.
    pub fn staged_bytes(&self, group: GroupId) -> Result<u64> {
        let paths = self.list_with_prefix(&table_prefix(group, None))?.into_iter().chain([self.staging_path(group)]);
        Ok(paths.filter_map(|path| self.fs.open(&path, OpenMode::Read).and_then(|file| file.bytes()).ok()).sum())
    }

    /// Returns the position of the staged snapshot of a group. It reads only the header.
    pub fn staged_position(&self, group: GroupId) -> Result<AppliedRecord> {
        let (_, applied) = Blocks::open(&*self.fs, &self.staging_path(group))?.header()?;
        Ok(applied)
    }

    fn remove_with_prefix(&self, prefix: &str) -> Result<()> {
        for path in self.list_with_prefix(prefix)? {
            match self.fs.remove(&path) {
                // A transfer that fails removes its own tables.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                removed => removed.context("remove snapshot")?,
            }
        }
        Ok(())
    }

    fn list_with_prefix(&self, prefix: &str) -> Result<Vec<PathBuf>> {
        let mut paths = self.fs.list(&self.directory).context("list snapshots")?;
        paths.retain(|path| {
            path.file_name().and_then(|name| name.to_str()).is_some_and(|name| name.starts_with(prefix))
        });
        Ok(paths)
    }

    /// Reads and verifies the whole file. Of its tables, this checks only the sizes. Like all tables, they have checksums
    /// that the database verifies at each read.
    pub fn open(&self, path: &Path) -> Result<SnapshotFile> {
        let mut blocks = Blocks::open(&*self.fs, path)?;
        let (group, applied) = blocks.header()?;
        let mut pairs = 0_u64;
        let mut range = None;
        let mut tables = Vec::new();
        let range_key = GroupSpace(group).range();
        loop {
            let (kind, payload) = blocks.next_block()?;
            match kind {
                BlockKind::Header | BlockKind::TableBytes => {
                    return Err(Error::corrupt(format!("read snapshot: a block of kind {kind:?} is out of place")));
                }
                BlockKind::Records | BlockKind::PrefixCompressedRecords | BlockKind::Payloads => {
                    for_each_pair(kind, &payload, &mut |key, value| {
                        pairs += 1;
                        if key == range_key {
                            range = Some(RangeRecord::from_bytes(value));
                        }
                    })?
                }
                BlockKind::Table => {
                    let table = StagedTable::decode(&payload)?;
                    let table_path = self.table_path(group, table.transfer, table.number);
                    let file = self.fs.open(&table_path, OpenMode::Read).context("open a table of a snapshot")?;
                    if file.bytes().context("open a table of a snapshot")? != table.bytes {
                        return Err(Error::corrupt(format!(
                            "read snapshot: table {} has the wrong size",
                            table.number
                        )));
                    }
                    pairs = pairs.saturating_add(table.pairs);
                    tables.push((table.number, table.family, table_path));
                }
                BlockKind::End if Decoder::new(&payload).u64()? == pairs => break,
                BlockKind::End => return Err(Error::corrupt(format!("read snapshot: wrong end after {pairs} pairs"))),
            }
        }
        // Tables that are ingested in the order of their keys can move to lower levels without being rewritten.
        tables.sort_by_key(|(number, family, _)| (*family as usize, *number));
        let tables = tables.into_iter().map(|(_, family, path)| (family, path)).collect();
        Ok(SnapshotFile { path: path.to_owned(), group, applied, range: range.transpose()?, tables })
    }
}

fn table_prefix(group: GroupId, transfer: Option<u64>) -> String {
    match transfer {
        Some(transfer) => format!("group-{}.table-{transfer:016x}-", group.0),
        None => format!("group-{}.table-", group.0),
    }
}

impl SnapshotFile {
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn group(&self) -> GroupId {
        self.group
    }

    pub fn applied(&self) -> &AppliedRecord {
        &self.applied
    }

    /// Returns the range that is recorded in the state of this file.
    pub fn range(&self) -> Option<RangeRecord> {
        self.range
    }

    /// Returns the tables with the pairs that are not in the file itself. Only a streamed snapshot has any.
    pub fn tables(&self) -> &[(ColumnFamily, PathBuf)] {
        &self.tables
    }

    /// Calls `visit` with each block of pairs, in order. Fails with `Corrupt` if the file cannot be read.
    pub fn for_each_block(
        &self,
        fs: &dyn FileSystem,
        mut visit: impl FnMut(BlockKind, Bytes) -> Result<()>,
    ) -> Result<()> {
        let mut blocks = Blocks::open(fs, &self.path).map_err(unreadable_as_corrupt)?;
        loop {
            match blocks.next_block().map_err(unreadable_as_corrupt)? {
                (BlockKind::Header | BlockKind::Table, _) => {}
                (BlockKind::End, _) => return Ok(()),
                (kind, payload) => visit(kind, payload)?,
            }
        }
    }
}

/// Makes a sector that cannot be read count as damage, as it does in the database.
pub fn unreadable_as_corrupt(mut error: Error) -> Error {
    if error.kind == ErrorKind::DiskFailed {
        error.kind = ErrorKind::Corrupt;
    }
    error
}

/// Calls `visit` with each key and value of a block.
pub fn for_each_pair(kind: BlockKind, payload: &[u8], visit: &mut dyn FnMut(&[u8], &[u8])) -> Result<()> {
    let mut decoder = Decoder::new(payload);
    let mut key = Vec::<u8>::new();
    while decoder.remaining() > 0 {
        let shared = if kind == BlockKind::PrefixCompressedRecords { decoder.varint()? } else { 0 };
        if shared > key.len() as u64 {
            return Err(Error::corrupt("read snapshot: a key shares more bytes than the previous one has"));
        }
        key.truncate(shared as usize);
        key.extend_from_slice(decoder.bytes()?);
        visit(&key, decoder.bytes()?);
    }
    Ok(())
}

fn write(files: &SnapshotFiles, path: &Path, state: Arc<GroupState>) -> Result<()> {
    match files.fs.remove(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(Error::io("replace snapshot", error)),
        _ => {}
    }
    let file = files.fs.open(path, OpenMode::CreateNew).context("create snapshot")?;
    let mut encoder = SnapshotEncoder::new(state)?;
    let mut offset = 0;
    while let Some(piece) = encoder.next_piece()? {
        files.health.check_space(piece.len() as u64)?;
        file.write_at(&[IoSlice::new(&piece)], offset).context("write snapshot")?;
        offset += piece.len() as u64;
    }
    file.sync_data().context("sync snapshot")
}

fn encode_header(state: &GroupState) -> Vec<u8> {
    let mut encoder = Encoder::new();
    encoder.u8(HEADER_VERSION).u32(state.keys.group().0);
    state.applied.encode(&mut encoder);
    encoder.into_vec()
}

fn decode_header(header: &[u8]) -> Result<(GroupId, AppliedRecord)> {
    let mut decoder = Decoder::new(header);
    let version = decoder.u8()?;
    if version != HEADER_VERSION {
        return Err(Error::corrupt(format!("read snapshot: version {version} is not known to this release")));
    }
    let group = GroupId(decoder.u32()?);
    let applied = AppliedRecord::decode(&mut decoder)?;
    decoder.finish()?;
    Ok((group, applied))
}

/// Produces the bytes of a snapshot file, piece by piece. The same state always gives the same bytes.
pub struct SnapshotEncoder {
    state: Arc<GroupState>,
    /// The magic and the header, until the first piece is taken.
    start: Vec<u8>,
    /// What is left to read. Empty after the last piece.
    ranges: VecDeque<(BlockKind, KeyRange)>,
    pairs: u64,
    has_end: bool,
}

/// Returns the format level at which the state is written.
pub fn format_level(state: &GroupState) -> Result<Level> {
    let decisions = state.view.get(&GroupSpace(state.keys.group()).decisions())?;
    Ok(decisions.map(|bytes| DecisionsRecord::from_bytes(&bytes)).transpose()?.unwrap_or_default().level)
}

impl SnapshotEncoder {
    pub fn new(state: Arc<GroupState>) -> Result<Self> {
        let keys = state.keys.state_keys(&state.view)?;
        Self::with_keys(state, keys)
    }

    /// Produces only the header and the records about the group itself.
    pub fn stream_head(state: Arc<GroupState>) -> Result<Self> {
        let keys = StateKeys { records: vec![GroupSpace(state.keys.group()).all()], payloads: Vec::new() };
        Ok(Self { has_end: false, ..Self::with_keys(state, keys)? })
    }

    fn with_keys(state: Arc<GroupState>, keys: StateKeys) -> Result<Self> {
        let records_kind =
            if format_level(&state)? >= Level(3) { BlockKind::PrefixCompressedRecords } else { BlockKind::Records };
        let records = keys.records.into_iter().map(|range| (records_kind, range));
        let payloads = keys.payloads.into_iter().map(|range| (BlockKind::Payloads, range));
        let ranges = records.chain(payloads).map(|(kind, range)| (kind, KeyRange::new(range.from, range.to))).collect();
        let mut start = MAGIC.to_vec();
        push_block(&mut start, BlockKind::Header, &encode_header(&state));
        Ok(Self { state, start, ranges, pairs: 0, has_end: true })
    }

    /// Returns the number of pairs in the pieces so far.
    pub fn pairs(&self) -> u64 {
        self.pairs
    }

    /// Returns the next bytes, which are whole blocks, or `None` at the end.
    pub fn next_piece(&mut self) -> Result<Option<Vec<u8>>> {
        if self.ranges.is_empty() {
            return Ok(None);
        }
        let mut piece = std::mem::take(&mut self.start);
        let mut free_bytes = BLOCK_BYTES;
        while free_bytes > 0
            && let Some((kind, range)) = self.ranges.pop_front()
        {
            let view = &self.state.view;
            let mut scan =
                if kind == BlockKind::Payloads { view.scan_inline(&range) } else { view.scan_past_cache(&range) };
            let mut block = Encoder::new();
            let mut last = Vec::<u8>::new();
            while free_bytes > 0
                && let Some((key, value)) = scan.next_entry()?
            {
                let mut shared = 0;
                if kind == BlockKind::PrefixCompressedRecords {
                    shared = last.iter().zip(key).take_while(|(a, b)| a == b).count();
                    block.varint(shared as u64);
                }
                block.bytes(&key[shared..]).bytes(value);
                last.truncate(shared);
                last.extend_from_slice(&key[shared..]);
                free_bytes = free_bytes.saturating_sub(key.len() + value.len());
                self.pairs += 1;
            }
            if !block.is_empty() {
                push_block(&mut piece, kind, &block.into_vec());
            }
            if free_bytes == 0 {
                // This is the smallest key after the last one.
                last.push(0);
                self.ranges.push_front((kind, KeyRange { from: last, to: range.to }));
            }
        }
        if self.ranges.is_empty() && self.has_end {
            piece.extend(end_block(self.pairs));
        }
        Ok(Some(piece).filter(|piece| !piece.is_empty()))
    }
}

pub fn end_block(pairs: u64) -> Vec<u8> {
    let mut block = Vec::new();
    push_block(&mut block, BlockKind::End, &pairs.to_be_bytes());
    block
}

pub fn push_block(file: &mut Vec<u8>, kind: BlockKind, payload: &[u8]) {
    assert!(payload.len() <= BLOCK_BYTES_MAX, "a block of {} bytes", payload.len());
    let mut head = [0; BLOCK_HEAD_BYTES];
    head[0] = kind as u8;
    head[1..].copy_from_slice(&(payload.len() as u32).to_be_bytes());
    let checksum = checksum(&head, payload).to_be_bytes();
    file.reserve(head.len() + payload.len() + checksum.len());
    file.extend_from_slice(&head);
    file.extend_from_slice(payload);
    file.extend_from_slice(&checksum);
}

/// Removes the first block from `bytes`, and returns its kind and its verified payload.
pub fn split_block<'a>(bytes: &mut &'a [u8]) -> Result<(BlockKind, &'a [u8])> {
    let torn = || Error::corrupt("read snapshot: a block is incomplete");
    let whole = *bytes;
    let (head, rest) = whole.split_first_chunk::<BLOCK_HEAD_BYTES>().ok_or_else(torn)?;
    let [kind, length @ ..] = *head;
    let (payload, rest) = rest.split_at_checked(u32::from_be_bytes(length) as usize).ok_or_else(torn)?;
    let (stored, rest) = rest.split_first_chunk::<4>().ok_or_else(torn)?;
    if payload.len() > BLOCK_BYTES_MAX || checksum(head, payload) != u32::from_be_bytes(*stored) {
        return Err(Error::corrupt("read snapshot: a block is damaged"));
    }
    *bytes = rest;
    Ok((block_kind(kind)?, payload))
}

fn block_kind(number: u8) -> Result<BlockKind> {
    match number {
        1 => Ok(BlockKind::Header),
        2 => Ok(BlockKind::Records),
        3 => Ok(BlockKind::Payloads),
        4 => Ok(BlockKind::End),
        5 => Ok(BlockKind::PrefixCompressedRecords),
        6 => Ok(BlockKind::Table),
        7 => Ok(BlockKind::TableBytes),
        other => Err(Error::corrupt(format!("read snapshot: block kind {other} is not known"))),
    }
}

/// Reads verified blocks from front to back.
struct Blocks {
    file: Arc<dyn DiskFile>,
    offset: u64,
}

impl Blocks {
    fn open(fs: &dyn FileSystem, path: &Path) -> Result<Self> {
        let file = fs.open(path, OpenMode::Read).context("open snapshot")?;
        let mut magic = [0; MAGIC.len()];
        file.read_at(&mut magic, 0).context("read snapshot")?;
        if magic != *MAGIC {
            return Err(Error::corrupt("read snapshot: not a snapshot file"));
        }
        Ok(Self { file, offset: MAGIC.len() as u64 })
    }

    /// Reads the first block.
    fn header(&mut self) -> Result<(GroupId, AppliedRecord)> {
        match self.next_block()? {
            (BlockKind::Header, header) => decode_header(&header),
            _ => Err(Error::corrupt("read snapshot: no header")),
        }
    }

    fn next_block(&mut self) -> Result<(BlockKind, Bytes)> {
        let mut head = [0; BLOCK_HEAD_BYTES];
        self.file.read_at(&mut head, self.offset).context("read snapshot")?;
        let [kind, length @ ..] = head;
        let payload_bytes = u32::from_be_bytes(length) as usize;
        if payload_bytes > BLOCK_BYTES_MAX {
            return Err(Error::corrupt(format!("read snapshot: a block of {payload_bytes} bytes is too long")));
        }
        let mut payload = vec![0; payload_bytes];
        let mut stored = [0; 4];
        let payload_offset = self.offset + BLOCK_HEAD_BYTES as u64;
        self.file.read_at(&mut payload, payload_offset).context("read snapshot")?;
        self.file.read_at(&mut stored, payload_offset + payload_bytes as u64).context("read snapshot")?;
        if checksum(&head, &payload) != u32::from_be_bytes(stored) {
            return Err(Error::corrupt(format!("read snapshot: the block at {} is damaged", self.offset)));
        }
        self.offset = payload_offset + payload_bytes as u64 + stored.len() as u64;
        Ok((block_kind(kind)?, payload.into()))
    }
}

fn checksum(head: &[u8], payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(head);
    hasher.update(payload);
    hasher.finalize()
}
