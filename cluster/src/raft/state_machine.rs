//! State machine: applies the committed entries of a group to the metadata store. Each batch has the records of many
//! entries and the applied position, and is followed by the replies. `metadata::apply` decides what a command means.
//! The data path deletes the chunks of freed blobs (`data::garbage`), and fetches those of referenced ones
//! (`data::repair`).
//!
//! Invariant: the applied position never changes without the records of its entry. Replies are sent after the write.

use std::io;
use std::sync::Arc;

use futures::{Stream, TryStreamExt};
use onggi_storage_engine::metadata_store::{MetadataBatch, MetadataStore};
use onggi_tasks::spawn_blocking;
use onggi_types::format::Record;
use openraft::OptionalSend;
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use tokio::sync::OwnedSemaphorePermit;

use crate::data::{BlobChanges, BlobLayout};
use crate::error::{Error, ErrorKind, Result};
use crate::format_level::FormatLevel;
use crate::id::{BlobId, GroupId};
use crate::metadata::apply::request_ring::DecisionsRecord;
use crate::metadata::apply::{Applier, Write};
use crate::metadata::command::Command;
use crate::metadata::key::{self, GroupSpace};
use crate::metadata::membership::RangeRecord;
use crate::metadata::outcome::Outcome;
use crate::metadata::view::{MetadataView, Overlay, record};
use crate::raft::floor;
use crate::raft::format::AppliedRecord;
use crate::raft::group_keys::GroupKeys;
use crate::raft::group_members::voter_sets;
use crate::raft::linearizable::ReadGate;
use crate::raft::log::Log;
use crate::raft::options::{Applied, Entry, LogId, Payload, SnapshotMeta, StoredMembership, TypeConfig};
use crate::raft::placement_changes::PlacementChanges;
use crate::raft::read_ahead::{Reread, lacks_command};
use crate::raft::snapshot::{Snapshot, SnapshotBuilder, SnapshotData, Snapshots};
use crate::store_view::StoreView;

/// A batch is written at this many entries or command bytes, whichever comes first. Large enough to spread the cost of
/// a write, and small enough that the first proposer in a long queue does not wait for the last.
const BATCH_ENTRIES_MAX: usize = 256;

const BATCH_BYTES_MAX: usize = 2 * 1024 * 1024;

pub struct StateMachine {
    store: MetadataStore,
    keys: Arc<GroupKeys>,
    applied: AppliedRecord,
    /// `None` at the start, while a batch is being applied, and after a snapshot was installed.
    applier: Option<Applier>,
    gate: Arc<ReadGate>,
    level: FormatLevel,
    blob_changes: BlobChanges,
    pub(super) placement_changes: Arc<PlacementChanges>,
    snapshots: Snapshots,
    /// The log from which openraft reads the entries. `None` if the caller of `apply` has complete entries.
    log: Option<Log>,
    /// Released when openraft drops the state machine, which is some time after it reports that it has stopped.
    _in_use: Option<OwnedSemaphorePermit>,
}

impl StateMachine {
    /// Opens the state that is on disk. After a crash, this is the flushed state, and the log entries after it are
    /// applied again.
    pub async fn open(
        store: MetadataStore,
        keys: Arc<GroupKeys>,
        gate: Arc<ReadGate>,
        level: FormatLevel,
        blob_changes: BlobChanges,
        snapshots: Snapshots,
    ) -> Result<Self> {
        let stored = store.get(&keys.applied()).await?;
        let applied = stored.map(|bytes| AppliedRecord::from_bytes(&bytes)).transpose()?.unwrap_or_default();
        gate.set_owners(recorded_range(&store, &keys).await?);
        let placement_changes = Arc::default();
        Ok(Self {
            store,
            keys,
            applied,
            applier: None,
            gate,
            level,
            blob_changes,
            placement_changes,
            snapshots,
            log: None,
            _in_use: None,
        })
    }

    /// Whether no entry was ever applied here.
    pub fn is_empty(&self) -> bool {
        self.applied.last_applied.is_none()
    }

    fn is_shared(&self) -> bool {
        self.applied.membership.membership().nodes().count() > 1
    }

    pub fn reading_from(self, log: Log) -> Self {
        Self { log: Some(log), ..self }
    }

    pub fn held_by(self, in_use: Option<OwnedSemaphorePermit>) -> Self {
        Self { _in_use: in_use, ..self }
    }

    async fn apply_batch(&mut self, batch: Vec<(Entry, Option<ApplyResponder<TypeConfig>>)>) -> io::Result<()> {
        let (entries, responders): (Vec<Entry>, Vec<_>) = batch.into_iter().unzip();
        let work = ApplyBatch {
            store: self.store.clone(),
            keys: self.keys.clone(),
            applied: self.applied.clone(),
            applier: self.applier.take(),
            level: self.level.clone(),
            placement_changes: self.placement_changes.clone(),
        };
        // `apply` reads the store, which may wait for the disk.
        let result = spawn_blocking(move || work.run(entries)).await.map_err(io::Error::other)?;
        let result = result.map_err(io::Error::other)?;
        self.applied = result.applied;
        self.gate.set_owners(result.applier.range());
        self.applier = Some(result.applier);
        self.gate.applied(self.applied.last_applied.as_ref(), &self.applied.membership);
        if let Some((log, last)) = self.log.as_ref().zip(self.applied.last_applied) {
            log.read_ahead.record_applied(last.index);
        }
        self.blob_changes.freed(result.blobs.freed);
        // If this is the only member, it has written all bytes itself, and need not check for missing ones.
        if self.is_shared() {
            self.blob_changes.referenced(result.blobs.referenced);
        }
        for (responder, outcome) in responders.into_iter().zip(result.outcomes) {
            if let Some(responder) = responder {
                responder.send(Applied(outcome));
            }
        }
        Ok(())
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied.last_applied, self.applied.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut batch = Vec::new();
        let mut batch_bytes = 0;
        let mut reread = Reread::default();
        while let Some((mut entry, responder)) = entries.try_next().await? {
            if let Some(log) = &self.log
                && lacks_command(&entry)
            {
                entry = log.reread(entry.log_id, &mut reread).await?;
            }
            batch_bytes += command_bytes(&entry);
            batch.push((entry, responder));
            if batch.len() >= BATCH_ENTRIES_MAX || batch_bytes >= BATCH_BYTES_MAX || reread.is_used_up() {
                self.apply_batch(std::mem::take(&mut batch)).await?;
                batch_bytes = 0;
                if reread.is_used_up() {
                    reread = Reread::default();
                }
            }
        }
        if !batch.is_empty() {
            self.apply_batch(batch).await?;
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        if !force {
            return self.snapshots.builder_at_flushed_position().await;
        }
        // At a start, openraft needs a snapshot that covers the purged entries. On a disk that cannot flush, the
        // flushed position serves as that snapshot.
        let flushed = if self.store.is_degraded() { self.snapshots.builder_at_flushed_position().await } else { None };
        Some(flushed.unwrap_or_else(|| self.snapshots.builder_for_current_state(&self.applied)))
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.snapshots.builder_for_current_state(&self.applied)
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> io::Result<()> {
        self.placement_changes.note_install(self.applied.last_applied.map_or(0, |log_id| log_id.index));
        // If the install fails, the state is incomplete, and cannot be read until the next start has repeated the
        // install.
        self.gate.begin_install();
        let installed = self.snapshots.install(meta, snapshot).await;
        // Handle the error here, because openraft passes on only its text. The engine records errors of the database
        // and the log itself.
        self.applied = installed.inspect_err(|error| self.store.note_fatal(error)).map_err(io::Error::other)?;
        self.gate.set_owners(recorded_range(&self.store, &self.keys).await.map_err(io::Error::other)?);
        self.applier = None;
        self.gate.end_install();
        self.blob_changes.records_replaced(self.keys.group());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshots.current(&self.applied))
    }
}

async fn recorded_range(store: &MetadataStore, keys: &GroupKeys) -> Result<Option<RangeRecord>> {
    let stored = store.get(&GroupSpace(keys.group()).range()).await?;
    Ok(stored.map(|bytes| RangeRecord::from_bytes(&bytes)).transpose()?)
}

fn command_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        Payload::Normal(command) => command.0.len(),
        Payload::Blank | Payload::Membership(_) => 0,
    }
}

// Applies a run of committed log entries in one write, with their records, inline payloads and the applied position.
// This blocks. Invariant: an entry sees the changes of all entries before it, including those of the same batch. An
// entry that this release does not know stops the group on this node, and nothing of its batch is written.

pub struct ApplyBatch {
    pub store: MetadataStore,
    pub keys: Arc<GroupKeys>,
    pub applied: AppliedRecord,
    /// If `None`, the remembered requests of the group are read from the store.
    pub applier: Option<Applier>,
    pub level: FormatLevel,
    pub placement_changes: Arc<PlacementChanges>,
}

pub struct AppliedBatch {
    pub applier: Applier,
    pub applied: AppliedRecord,
    /// One for each entry; `None` for entries that are not commands.
    pub outcomes: Vec<Option<Outcome>>,
    pub blobs: ChangedBlobs,
}

/// Blobs that the data path must follow up: it checks that the bytes of referenced ones are here, and deletes those of
/// freed ones.
#[derive(Default)]
pub struct ChangedBlobs {
    pub referenced: Vec<BlobLayout>,
    pub freed: Vec<BlobId>,
}

impl ApplyBatch {
    pub fn run(self, entries: Vec<Entry>) -> Result<AppliedBatch> {
        let base = StoreView::new(self.store.snapshot());
        let applier = match self.applier {
            Some(applier) => applier,
            None => open_applier(&base, self.keys.group(), &self.level)?,
        };
        let mut overlay = Overlay::new(&base);
        let mut batch = self.store.batch();
        let outcomes = Vec::with_capacity(entries.len());
        let mut result = AppliedBatch { applier, applied: self.applied, outcomes, blobs: ChangedBlobs::default() };
        let mut voters = voter_sets(result.applied.membership.membership());
        // The inline payloads of this batch. They enter the overlay only for the rare command that reads them.
        let mut payloads = Vec::new();
        for entry in entries {
            let log_id = entry.log_id;
            if result.applied.last_applied.is_some_and(|applied| log_id.index <= applied.index) {
                return Err(Error::new(
                    ErrorKind::Internal,
                    format!("apply entry {}: it was already applied", log_id.index),
                ));
            }
            let outcome = match entry.payload {
                Payload::Blank => None,
                Payload::Membership(membership) => {
                    result.applied.membership = StoredMembership::new(Some(log_id), membership);
                    voters = voter_sets(result.applied.membership.membership());
                    None
                }
                Payload::Normal(command) => {
                    let level = Command::level(&command.0)?;
                    self.level.observe(level)?;
                    let command = Command::decode(&command.0)?;
                    if command.change.reads_payloads() {
                        payloads.drain(..).for_each(|(blob, payload)| overlay.put(key::inline_payload(blob), payload));
                    }
                    let applied = result.applier.apply(&overlay, &voters, level, &command)?;
                    for write in applied.writes {
                        if let Write::PutInline { blob, payload } = &write {
                            payloads.push((*blob, payload.clone()));
                        }
                        apply_write(write, &result.applied, &mut overlay, &mut batch, &mut result.blobs);
                    }
                    Some(applied.outcome)
                }
            };
            result.outcomes.push(outcome);
            result.applied.last_applied = Some(log_id);
        }
        let last_index = result.applied.last_applied.map_or(0, |log_id| log_id.index);
        for (key, value) in overlay.into_changes().filter(|(key, _)| key::payload_of(key).is_none()) {
            if self.keys.group() == GroupId::SYSTEM {
                self.placement_changes.note(last_index, &key);
            }
            match value {
                Some(value) => batch.put(&key, &value),
                None => batch.delete(&key),
            }
        }
        batch.put(&self.keys.applied(), &result.applied.to_bytes());
        // The simulated database copies all its records for a write while a snapshot is open.
        drop(base);
        self.store.apply(batch)?;
        Ok(result)
    }
}

/// Opens the applier for a state. Checks its format level first, because a newer release may have written it, on this
/// node or in a snapshot.
fn open_applier(state: &dyn MetadataView, group: GroupId, level: &FormatLevel) -> Result<Applier> {
    let decisions: Option<DecisionsRecord> = record(state, &GroupSpace(group).decisions())?;
    level.observe(decisions.unwrap_or_default().level)?;
    Applier::open(state, group)
}

fn apply_write(
    write: Write,
    applied: &AppliedRecord,
    overlay: &mut Overlay<'_>,
    batch: &mut MetadataBatch,
    blobs: &mut ChangedBlobs,
) {
    match write {
        Write::Put { key, value } => overlay.put(key, value),
        Write::Delete { key } => overlay.delete(key),
        Write::PutInline { blob, payload } => batch.put_inline(blob, &payload),
        Write::DeleteInline { blob } => batch.delete_inline(blob),
        Write::ReferenceBlob { blob, bytes, chunk_bytes } => {
            blobs.referenced.push(BlobLayout::for_body(blob, bytes, chunk_bytes))
        }
        Write::FreeBlob { blob } => {
            batch.note_freed(blob);
            blobs.freed.push(blob);
        }
        Write::CreateGroup { group } => {
            let first = floor::first_position(&applied.membership);
            overlay.put(GroupSpace(group).applied(), first.to_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use onggi_types::format::Level;

    use crate::format_level::{self, FormatLevel};
    use crate::id::{RequestId, TokenId};

    use crate::metadata::command::{Change, Command};
    use crate::metadata::system_change::SystemChange;

    use crate::raft::format::AppliedRecord;
    use crate::raft::group_keys::GroupKeys;
    use crate::raft::options::{EncodedCommand, Entry, LeaderId, LogId, Payload};
    use crate::raft::state_machine::ApplyBatch;
    use crate::testing::TestEngine;

    #[tokio::test(flavor = "multi_thread")]
    async fn an_older_release_applies_nothing_to_a_state_in_newer_formats() {
        let directory = TestEngine::new();
        let engine = directory.open().await;
        let run = |newest, applied: AppliedRecord, proposed| {
            let index = applied.last_applied.map_or(1, |log_id| log_id.index + 1);
            let change = SystemChange::RevokeJoinToken { token: TokenId([1; 16]) };
            let request = RequestId([index as u8; 16]);
            let command = Command::new(request, 1, Change::System(change));
            let log_id = LogId { leader_id: LeaderId { term: 1, node_id: 1 }, index };
            let entry = Entry { log_id, payload: Payload::Normal(EncodedCommand(command.encode_at(proposed))) };
            let store = engine.metadata_store().clone();
            let keys = Arc::new(GroupKeys::system());
            let level = FormatLevel::new(newest);
            ApplyBatch { store, keys, applied, applier: None, level, placement_changes: Arc::default() }
                .run(vec![entry])
        };
        let old = run(Level(1), AppliedRecord::default(), Level(1)).unwrap();
        let newer = run(Level(2), old.applied, Level(2)).unwrap();
        // The command was proposed by a node that does not know the new level yet.
        let refused = run(Level(1), newer.applied.clone(), Level(1)).err().expect("stops the group");
        assert_eq!(refused.to_string(), format_level::check(Level(1), Level(2)).unwrap_err().to_string());
        run(Level(2), newer.applied, Level(1)).unwrap();
    }
}
