//! Stages a streamed snapshot: turns its blocks into table files of the database while they arrive, so that the install
//! only has to link them. The staging file gets the header, the records about the group itself, a block for each table,
//! and the end. All functions block.
//!
//! Invariant: the end is written only after all tables are durable, and a staging file without its end is never
//! installed. After the end, no file changes.

use std::io::IoSlice;
use std::sync::Arc;

use onggi_storage_engine::env::{DiskFile, OpenMode};
use onggi_storage_engine::rocks::{ColumnFamily, TableWriter};
use onggi_types::error::{Context, Error, ErrorKind, Result};

use super::snapshot_file::{BlockKind, MAGIC, SnapshotFiles, StagedTable, for_each_pair, push_block, split_block};
use crate::id::{BlobId, GroupId};
use crate::metadata::key::GroupSpace;

/// A table is finished once it has this size, which is that of the tables that RocksDB writes itself.
const TABLE_BYTES: u64 = 64 << 20;

pub struct TableStaging {
    files: SnapshotFiles,
    group: GroupId,
    /// Tells the tables of this transfer from those of a transfer that it has replaced, which may still be writing.
    id: u64,
    file: Arc<dyn DiskFile>,
    file_bytes: u64,
    received_bytes: u64,
    open_table: Option<(StagedTable, TableWriter)>,
    finished_tables: u64,
    finished_bytes: u64,
    state: State,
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
            open_table: None,
            finished_tables: 0,
            finished_bytes: 0,
            state: State::Receiving,
        }
    }

    /// Stages a piece of `SnapshotEncoder`, unless it was staged before. An error removes the tables, and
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
        self.open_table = None;
        // The first error is reported.
        let _ = self.files.remove_tables(self.group, Some(self.id));
    }

    /// Returns the bytes that the snapshot has on the disk so far, or why it has failed. Does not block.
    pub fn staged_bytes(&self) -> Result<u64> {
        if let State::Failed(error) = &self.state {
            return Err(error.clone());
        }
        let open_bytes = self.open_table.as_ref().map_or(0, |(_, writer)| writer.bytes());
        Ok(self.file_bytes + self.finished_bytes + open_bytes)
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
            BlockKind::Header => self.append_block(kind, payload),
            BlockKind::Records | BlockKind::PrefixCompressedRecords | BlockKind::Payloads => {
                self.stage_pairs(kind, payload)
            }
            BlockKind::Table => Err(Error::corrupt("receive snapshot: it names a table of its sender")),
            BlockKind::End => {
                self.finish_table()?;
                self.files.fs.sync_directory(&self.files.directory).context("sync snapshot directory")?;
                self.state = State::Complete;
                self.append_block(kind, payload)
            }
        }
    }

    /// Adds the pairs of a block to the open table. The few records about the group itself stay in the staging file,
    /// because their keys are far from the others, and the install needs the range before it ingests anything. A block
    /// has only such records or none of them.
    fn stage_pairs(&mut self, kind: BlockKind, payload: &[u8]) -> Result<()> {
        let family = if kind == BlockKind::Payloads { ColumnFamily::InlinePayload } else { ColumnFamily::Metadata };
        let own = GroupSpace(self.group).all();
        let is_own =
            |key: &[u8]| family == ColumnFamily::Metadata && key >= own.from.as_slice() && key < own.to.as_slice();
        let mut is_own_block: Option<bool> = None;
        let mut staged: Result<()> = Ok(());
        for_each_pair(kind, payload, &mut |key, value| {
            if staged.is_ok() && !*is_own_block.get_or_insert_with(|| is_own(key)) {
                staged = self.put(family, key, value);
            }
        })?;
        staged?;
        if is_own_block == Some(true) {
            return self.append_block(kind, payload);
        }
        if self.open_table.as_ref().is_some_and(|(_, writer)| writer.bytes() >= TABLE_BYTES) {
            self.finish_table()?;
        }
        Ok(())
    }

    fn put(&mut self, family: ColumnFamily, key: &[u8], value: &[u8]) -> Result<()> {
        if family == ColumnFamily::InlinePayload && key.len() != BlobId::BYTES {
            return Err(Error::corrupt("receive snapshot: a payload has no valid blob id"));
        }
        if let Some((table, writer)) = &mut self.open_table
            && table.family == family
        {
            table.pairs += 1;
            return writer.put(key, value);
        }
        self.finish_table()?;
        let table = StagedTable { family, transfer: self.id, number: self.finished_tables, bytes: 0, pairs: 1 };
        let mut writer = TableWriter::create(family, &self.files.table_path(self.group, &table))?;
        writer.put(key, value)?;
        self.open_table = Some((table, writer));
        Ok(())
    }

    fn finish_table(&mut self) -> Result<()> {
        let Some((mut table, writer)) = self.open_table.take() else { return Ok(()) };
        table.bytes = writer.finish()?;
        self.finished_tables += 1;
        self.finished_bytes += table.bytes;
        self.append_block(BlockKind::Table, &table.encode())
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
