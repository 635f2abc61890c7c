//! Stages a streamed snapshot (`snapshot_stream`): writes its tables to files of their own, so that the install only has to
//! link them. The staging file gets the header, the records about the group itself, a block for each table, and the end.
//! All functions block.
//!
//! Invariant: the end is written only after all tables are durable, and a staging file without its end is never
//! installed. After the end, no file changes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::IoSlice;
use std::sync::Arc;

use onggi_storage_engine::env::{DiskFile, OpenMode};
use onggi_types::error::{Context, Error, ErrorKind, Result};

use super::snapshot_file::{BlockKind, MAGIC, SnapshotFiles, StagedTable, push_block, split_block};
use crate::id::GroupId;

/// The most tables that may be incomplete at a time. Each has an open file.
const OPEN_TABLES_MAX: usize = 16;

pub struct TableStaging {
    files: SnapshotFiles,
    group: GroupId,
    /// Tells the tables of this transfer from those of a transfer that it has replaced, which may still be writing.
    id: u64,
    file: Arc<dyn DiskFile>,
    file_bytes: u64,
    received_bytes: u64,
    /// The incomplete tables, by their numbers.
    open_tables: BTreeMap<u64, OpenTable>,
    table_bytes: u64,
    state: State,
}

struct OpenTable {
    file: Arc<dyn DiskFile>,
    bytes: u64,
}

enum State {
    Receiving,
    Complete,
    Failed(Error),
}

impl TableStaging {
    /// `file` is the empty staging file of the group.
    pub fn new(files: SnapshotFiles, group: GroupId, file: Arc<dyn DiskFile>) -> Self {
        Self {
            files,
            group,
            id: rand::random(),
            file,
            file_bytes: 0,
            received_bytes: 0,
            open_tables: BTreeMap::new(),
            table_bytes: 0,
            state: State::Receiving,
        }
    }

    /// Stages a piece of `SnapshotStream`, unless it was staged before. An error removes the tables, and
    /// `staged_bytes` returns it from then on.
    pub fn push(&mut self, offset: u64, piece: &[u8]) {
        if offset < self.received_bytes || !matches!(self.state, State::Receiving) {
            return;
        }
        match self.stage_piece(offset, piece) {
            Ok(()) => self.received_bytes += piece.len() as u64,
            Err(error) => self.fail(error),
        }
    }

    /// Removes the tables of a transfer that will not be installed. Later pieces are ignored.
    pub fn discard(&mut self) {
        if !matches!(self.state, State::Failed(_)) {
            self.fail(Error::new(ErrorKind::NotFound, "receive snapshot: the transfer was discarded"));
        }
    }

    fn fail(&mut self, error: Error) {
        self.state = State::Failed(error);
        self.open_tables.clear();
        // The first error is reported.
        let _ = self.files.remove_tables(self.group, Some(self.id));
    }

    /// Returns the bytes that the snapshot has on the disk so far, or why it has failed. Does not block.
    pub fn staged_bytes(&self) -> Result<u64> {
        if let State::Failed(error) = &self.state {
            return Err(error.clone());
        }
        Ok(self.file_bytes + self.table_bytes)
    }

    fn stage_piece(&mut self, offset: u64, mut piece: &[u8]) -> Result<()> {
        if offset != self.received_bytes {
            return Err(Error::corrupt(format!("receive snapshot: the piece before {offset} is missing")));
        }
        // The install needs the staged bytes once more. If the estimate was too low, this fails before the disk is full.
        self.files.health.check_space(self.staged_bytes()? + piece.len() as u64)?;
        if self.received_bytes == 0 {
            piece = piece.strip_prefix(MAGIC).ok_or_else(|| Error::corrupt("receive snapshot: it is no snapshot"))?;
            self.append(MAGIC)?;
        }
        while !piece.is_empty() {
            let (kind, payload) = split_block(&mut piece)?;
            self.stage_block(kind, payload)?;
        }
        // A group that leaves this disk removes its files. Nobody would remove the tables that are written after that.
        let path = self.files.staging_path(self.group);
        self.files.fs.open(&path, OpenMode::Read).map(drop).context("look for the snapshot that is being received")
    }

    fn stage_block(&mut self, kind: BlockKind, payload: &[u8]) -> Result<()> {
        match kind {
            BlockKind::Header | BlockKind::Records | BlockKind::PrefixCompressedRecords | BlockKind::Payloads => {
                self.append_block(kind, payload)
            }
            BlockKind::TableBytes => self.write_table(payload),
            BlockKind::Table => self.finish_table(StagedTable::decode(payload)?),
            BlockKind::End if !self.open_tables.is_empty() => {
                Err(Error::corrupt("receive snapshot: it ends within a table"))
            }
            BlockKind::End => {
                self.files.fs.sync_directory(&self.files.directory).context("sync snapshot directory")?;
                self.state = State::Complete;
                self.append_block(kind, payload)
            }
        }
    }

    fn write_table(&mut self, payload: &[u8]) -> Result<()> {
        let (number, bytes) =
            payload.split_first_chunk().ok_or_else(|| Error::corrupt("receive snapshot: a table has no number"))?;
        let number = u64::from_be_bytes(*number);
        let has_room = self.open_tables.len() < OPEN_TABLES_MAX;
        let table = match self.open_tables.entry(number) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) if has_room => {
                let path = self.files.table_path(self.group, self.id, number);
                let file = self.files.fs.open(&path, OpenMode::CreateNew).context("create a table of a snapshot")?;
                file.cache_writes();
                new.insert(OpenTable { file, bytes: 0 })
            }
            Entry::Vacant(_) => return Err(Error::corrupt("receive snapshot: too many tables are incomplete")),
        };
        let written = table.bytes..table.bytes + bytes.len() as u64;
        table.file.write_at(&[IoSlice::new(bytes)], written.start).context("write a table of a snapshot")?;
        table.bytes = written.end;
        self.table_bytes += bytes.len() as u64;
        // One large sync at the end of the table would delay the small ones of the Raft log.
        table.file.write_back(written).context("write a table of a snapshot")
    }

    fn finish_table(&mut self, table: StagedTable) -> Result<()> {
        let open = self.open_tables.remove(&table.number).filter(|open| open.bytes == table.bytes);
        let open =
            open.ok_or_else(|| Error::corrupt(format!("receive snapshot: table {} is incomplete", table.number)))?;
        open.file.sync_data().context("sync a table of a snapshot")?;
        self.append_block(BlockKind::Table, &StagedTable { transfer: self.id, ..table }.encode())
    }

    fn append_block(&mut self, kind: BlockKind, payload: &[u8]) -> Result<()> {
        let mut block = Vec::new();
        push_block(&mut block, kind, payload);
        self.append(&block)
    }

    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.file.write_at(&[IoSlice::new(bytes)], self.file_bytes).context("write snapshot")?;
        self.file_bytes += bytes.len() as u64;
        Ok(())
    }
}
