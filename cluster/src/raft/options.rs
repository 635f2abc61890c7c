//! Options of Raft groups, and the configuration of openraft that follows from them.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::impls::EmptyNode;
use openraft::{Config, SnapshotPolicy};

use crate::error::{Error, ErrorKind, Result};
use crate::metadata::outcome::Outcome;

#[derive(Clone, Debug)]
pub struct RaftOptions {
    /// Interval of heartbeats. With 250 ms, a node sends 4 messages per second to each other node, for all groups
    /// together (`heartbeats`).
    pub heartbeat: Duration,
    /// A follower starts an election after a random time between these two without a message from its leader. With 750
    /// to 1500 ms, at least 3 heartbeats must be lost (3 × 250 ms), and the spread of 750 ms is many round trips, so
    /// that two candidates seldom compete.
    pub election_min: Duration,
    pub election_max: Duration,
    /// Time limit for the answer to an append, after which it is sent again. Allows for many syncs of a busy disk.
    pub append_limit: Duration,
    /// How long a read waits for a majority to confirm the leader, and how often a waiting proposal checks that a
    /// majority is up. Two heartbeats, so that a lost one does not matter.
    pub majority_limit: Duration,
    /// How long a proposal waits for its commit while a majority is up.
    pub commit_limit: Duration,
    /// Entries kept in the log before the position of a snapshot, so that a follower that was briefly away catches up
    /// from the log. Fewer are kept if they are large (`log_size`).
    pub log_entries_kept: u64,
    /// Maximum number of entries kept for a member that is up but lacks them, for example because it is being sent a
    /// snapshot. A million entries of about 1 KB are what a group with 3,000 changes per second writes in five minutes.
    /// A large snapshot raises this limit (`log`).
    pub log_entries_max: u64,
    /// Minimum number of entries to purge at a time. Each purge deletes a range and takes a turn in the queue of the
    /// log, which is not worth it for a few entries.
    pub purge_entries_min: u64,
    /// How often each group checks whether more of its state was flushed, so that its log can be purged.
    pub purge_interval: Duration,
    /// How long a group that is open may take until it is readable. Replaying the log of one full memtable takes seconds.
    pub start_timeout: Duration,
    /// A snapshot of up to this size is installed within seconds, so a start waits for it.
    pub quick_install_bytes_max: u64,
}

impl Default for RaftOptions {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(250),
            election_min: Duration::from_millis(750),
            election_max: Duration::from_millis(1500),
            append_limit: Duration::from_secs(2),
            majority_limit: Duration::from_millis(500),
            commit_limit: Duration::from_secs(30),
            log_entries_kept: 1000,
            log_entries_max: 1_000_000,
            purge_entries_min: 256,
            purge_interval: Duration::from_secs(10),
            start_timeout: Duration::from_secs(120),
            quick_install_bytes_max: 256 << 20,
        }
    }
}

impl RaftOptions {
    pub(super) fn to_config(&self, cluster_name: &str) -> Result<Arc<Config>> {
        let config = Config {
            cluster_name: cluster_name.to_owned(),
            heartbeat_interval: self.heartbeat.as_millis() as u64,
            // `HeartbeatTimer` times heartbeats and elections, for all groups together.
            enable_tick: false,
            enable_elect: false,
            // Without its timers, these have only two effects: a follower refuses votes for the longer time after an append,
            // and a candidate waits for votes for the shorter one. Neither exceeds the shortest election timeout of
            // followers, so that the first candidate is not refused.
            election_timeout_min: self.election_min.as_millis() as u64 * 2 / 3,
            election_timeout_max: self.election_min.as_millis() as u64,
            enable_pre_vote: Some(true),
            // Pause between attempts to reach a follower that is down. Each leader makes its own attempts, and a node
            // may lead hundreds of groups.
            backoff: Some("200ms ...1s".to_owned()),
            // A former leader would campaign at its start, before `HeartbeatTimer` has checked that it may.
            enable_leader_restore: Some(false),
            // `GroupSet` requests snapshots when more of the state was flushed (`snapshot`).
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: self.log_entries_kept,
            purge_batch_size: self.purge_entries_min,
            // Bytes are limited, too: by the rounds of the log store, and by `Log` for messages to followers.
            max_append_entries: Some(512),
            max_payload_entries: 512,
            // The metadata client limits the proposals in flight. These limits are only a second safeguard.
            api_channel_size: Some(8192),
            notification_channel_size: Some(8192),
            // No delay, because the log store itself batches the appends of all groups.
            api_batch_linger_ms: Some(0),
            ..Config::default()
        };
        let config = config
            .validate()
            .map_err(|source| Error::caused_by(ErrorKind::Internal, "check the options of the Raft groups", source))?;
        Ok(Arc::new(config))
    }
}

openraft::declare_raft_types!(
    pub TypeConfig:
        D = EncodedCommand,
        R = Applied,
        NodeId = u64,
        // Addresses of nodes are only in the system group, so that they can change without a change of the members.
        Node = EmptyNode,
);

// Type config: the types that openraft is instantiated with, and short names for them.

pub type LeaderId = openraft::type_config::alias::LeaderIdOf<TypeConfig>;

pub type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;

pub type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;

pub type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;

pub type Payload = openraft::EntryPayload<EncodedCommand, Membership>;

pub type Membership = openraft::Membership<u64, EmptyNode>;

pub type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;

pub type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;

/// An encoded command. The proposer encodes it once, and `apply` decodes it once.
#[derive(Clone, PartialEq, Eq)]
pub struct EncodedCommand(pub Bytes);

impl fmt::Debug for EncodedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {} bytes", self.0.len())
    }
}

impl fmt::Display for EncodedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The result of applying an entry. `None` for entries that are not commands (blank, membership).
#[derive(Clone, Debug, PartialEq)]
pub struct Applied(pub Option<Outcome>);

#[cfg(test)]
mod tests {

    use crate::raft::options::RaftOptions;

    #[test]
    fn defaults_are_valid() {
        RaftOptions::default().to_config("test").expect("openraft accepts them");
    }
}
