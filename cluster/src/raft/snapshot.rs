//! Snapshot: the state of a group at one applied position. Snapshots allow the log to be purged, and bring other nodes
//! up to date. This module chooses the positions that openraft may treat as snapshots, and replaces the state of a
//! group by a received one. See `snapshot_file` for the format, and `snapshot_send` and `snapshot_receive` for the
//! transfer.
//!
//! Invariant: the position of a snapshot that openraft keeps is never ahead of the flushed state, because openraft
//! purges the log up to it.
//!
//! The state is always on disk, so when openraft builds a snapshot, it mostly needs to know how far the log may be
//! purged. The answer is a marker at the flushed position, which costs one read. Only a peer that lacks purged entries
//! needs the state itself, which is then read from a consistent view.

use std::io;
use std::sync::Arc;

use onggi_storage_engine::metadata_store::{MetadataSnapshot, MetadataStore};
use onggi_types::format::Record;
use openraft::RaftSnapshotBuilder;

use crate::error::{Error, ErrorKind, Result};
use crate::raft::format::AppliedRecord;
use crate::raft::group_keys::GroupKeys;
use crate::raft::options::{LogId, SnapshotMeta, TypeConfig};
use crate::raft::snapshot_file::{SnapshotFile, SnapshotFiles};
use crate::raft::snapshot_install;

pub type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotData>;

#[derive(Clone)]
pub enum SnapshotData {
    /// Only the flushed position, without the state. Never leaves the node.
    Marker,
    /// The state itself, in a consistent view.
    State(Arc<GroupState>),
    /// The state that a leader has sent, in the staging file.
    Received(Arc<SnapshotFile>),
}

/// A consistent view of the state of one group.
pub struct GroupState {
    pub keys: Arc<GroupKeys>,
    pub view: MetadataSnapshot,
    pub applied: AppliedRecord,
}

/// The snapshots of one group.
pub struct Snapshots {
    store: MetadataStore,
    keys: Arc<GroupKeys>,
    files: SnapshotFiles,
    /// The position of the last snapshot that openraft knows of.
    last_snapshot: Option<LogId>,
}

impl Snapshots {
    pub fn new(store: MetadataStore, keys: Arc<GroupKeys>, files: SnapshotFiles) -> Self {
        Self { store, keys, files, last_snapshot: None }
    }

    /// Returns a marker at the flushed position, or `None` if that has not moved.
    pub async fn builder_at_flushed_position(&mut self) -> Option<SnapshotBuilder> {
        let flushed = match read_flushed(&self.store, &self.keys).await {
            Ok(flushed) => flushed,
            Err(error) => {
                tracing::warn!(%error, "could not read the flushed position; the log is not purged");
                return None;
            }
        };
        if flushed.last_applied.is_none() || flushed.last_applied <= self.last_snapshot {
            return None;
        }
        self.last_snapshot = flushed.last_applied;
        Some(SnapshotBuilder { store: self.store.clone(), source: Source::Flushed(flushed) })
    }

    /// Returns a snapshot of the current state. Building it flushes the store first.
    pub fn builder_for_current_state(&mut self, applied: &AppliedRecord) -> SnapshotBuilder {
        self.last_snapshot = applied.last_applied;
        SnapshotBuilder { store: self.store.clone(), source: Source::State(self.state(applied)) }
    }

    /// Returns the current state for a peer. It is as fresh as possible, and never older than a snapshot up to which
    /// the log was purged.
    pub fn current(&self, applied: &AppliedRecord) -> Option<Snapshot> {
        self.last_snapshot.as_ref()?;
        // `last_snapshot` does not change: openraft purges nothing up to this snapshot, and must still be able to get a
        // marker at its position. So nothing needs to be flushed here, although openraft asks again and again while the
        // peer is down.
        let meta = SnapshotMeta { last_log_id: applied.last_applied, last_membership: applied.membership.clone() };
        Some(Snapshot { meta, snapshot: SnapshotData::State(self.state(applied)) })
    }

    /// Replaces the state of the group by that of `snapshot`, and returns the new applied position.
    pub async fn install(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> Result<AppliedRecord> {
        let file = match snapshot {
            SnapshotData::Marker => {
                return Err(Error::new(ErrorKind::Internal, "install snapshot: a marker has no state"));
            }
            SnapshotData::State(state) => {
                let path = self.files.staging_path(self.keys.group());
                self.files.write(state, &path).await?
            }
            SnapshotData::Received(file) => file,
        };
        let applied = file.applied().clone();
        if applied.last_applied != meta.last_log_id || applied.membership != meta.last_membership {
            return Err(Error::new(
                ErrorKind::Corrupt,
                "install snapshot: its header differs from what the leader announced",
            ));
        }
        snapshot_install::install(&self.store, &self.keys, &self.files, file).await?;
        self.last_snapshot = applied.last_applied;
        Ok(applied)
    }

    fn state(&self, applied: &AppliedRecord) -> Arc<GroupState> {
        let keys = self.keys.clone();
        let applied = applied.clone();
        Arc::new(GroupState { keys, view: self.store.snapshot(), applied })
    }
}

/// Returns the applied position of the flushed state of a group.
pub async fn read_flushed(store: &MetadataStore, keys: &GroupKeys) -> Result<AppliedRecord> {
    let flushed = store.get_persisted(&keys.applied()).await?;
    Ok(flushed.map(|bytes| AppliedRecord::from_bytes(&bytes)).transpose()?.unwrap_or_default())
}

pub struct SnapshotBuilder {
    store: MetadataStore,
    source: Source,
}

enum Source {
    Flushed(AppliedRecord),
    State(Arc<GroupState>),
}

impl SnapshotBuilder {
    async fn build(&self) -> Result<Snapshot> {
        let (applied, snapshot) = match &self.source {
            Source::Flushed(applied) => (applied, SnapshotData::Marker),
            Source::State(state) => {
                self.store.flush().await?;
                (&state.applied, SnapshotData::State(state.clone()))
            }
        };
        let meta = SnapshotMeta { last_log_id: applied.last_applied, last_membership: applied.membership.clone() };
        Ok(Snapshot { meta, snapshot })
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        self.build().await.map_err(io::Error::other)
    }
}
