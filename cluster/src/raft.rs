//! Consensus: one Raft group per partition, stored by the storage engine. Only this module may use `openraft`.
//!
//! The version of openraft is pinned exactly, because even its patch releases change the API. docs/internals/consensus.md
//! lists the behaviours of openraft that this module works around.

mod feed;
mod floor;
mod format;
mod group;
mod group_keys;
mod group_members;
mod group_set;
mod group_split;
mod heartbeats;
mod linearizable;
mod local_quorum;
mod log;
mod log_size;
mod message;
mod network;
mod options;
mod peer_service;
mod placement_changes;
mod promise;
mod read_ahead;
mod slow_disk;
mod snapshot;
mod snapshot_file;
mod snapshot_history;
mod snapshot_install;
mod snapshot_receive;
mod snapshot_send;
mod snapshot_stream;
mod snapshot_tables;
mod state_machine;
mod stored_replica;
pub(crate) mod work;
pub(crate) mod write_sample;

/// Log levels for openraft. It logs every step at `info`, and `openraft::raft` logs each refused call as an error,
/// although the caller gets that error anyway. The only error of its heartbeat workers is that their group has stopped.
pub const LOG_DIRECTIVES: &str = "openraft=error,openraft::raft=off,openraft::core::heartbeat::worker=off";

pub use feed::{FEED_WAIT, FeedAnswer, FeedOutcome, FeedRequest, system_index};
#[cfg(test)]
pub use floor::encode_first_position;
pub use group::{Group, GroupStatus};
pub use group_keys::{GroupKeys, OwnersRange};
pub use group_members::ENTRIES_BEHIND_MAX;
pub use group_set::{GroupSet, GroupSetOptions, Opening};
pub use options::RaftOptions;
pub use peer_service::serve_groups;
pub use placement_changes::PlacementPart;
pub use snapshot_file::SnapshotFiles;
pub use stored_replica::{LogPosition, StoredReplica, TakeOver, lost_log};

#[cfg(test)]
mod failed_disk_test;
#[cfg(test)]
mod group_test;
#[cfg(test)]
mod idle_test;
#[cfg(test)]
mod install_test;
#[cfg(test)]
mod local_quorum_test;
#[cfg(test)]
mod lost_log_test;
#[cfg(test)]
mod nodes_test;
#[cfg(test)]
mod offer_test;
#[cfg(test)]
mod placement_test;
#[cfg(test)]
mod slow_disk_test;
#[cfg(test)]
mod stream_test;
#[cfg(test)]
mod suite_test;
#[cfg(test)]
mod take_over_test;
#[cfg(test)]
mod test_nodes;
