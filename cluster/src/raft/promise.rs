//! Promise: a replica that has left a group and deleted its log must not vote for a candidate whose log has less than
//! its own had. Otherwise, it could help to elect a replica that never got the entries that it had confirmed. Such a
//! candidate lags so far behind that it still counts this node among the voters.
//!
//! Invariant: a replica that returns votes as if it still had the log that it left with. It becomes a voter again only
//! once it has caught up, and then its own log requires more than the promise. A replica whose database was replaced
//! stays a voter, and so must not vote for itself either until it has caught up.

use bytes::Bytes;
use onggi_storage_engine::log_store::{LogState, LogStore};
use onggi_types::format::Record;

use super::format::LogIdRecord;
use super::group::Group;
use super::log::end_of_log;
use crate::error::Result;
use crate::id::GroupId;
use crate::raft::options::LogId;

/// The last log entry that the replica had when it left the group, or the greatest of these if it left several times.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct VoteRestriction(Option<LogId>);

impl VoteRestriction {
    pub fn from_log_state(state: &LogState) -> Result<Self> {
        Ok(Self(decoded(state.promised.as_ref())?))
    }

    /// Returns the promise to store when the log is deleted: the greater of its last entry and the earlier promise,
    /// because this log may never have caught up.
    pub async fn on_leaving(store: &LogStore, group: GroupId) -> Result<Option<Bytes>> {
        let state = store.state(group.0)?;
        let last = end_of_log(store, group).await?;
        let Self(earlier) = Self::from_log_state(&state)?;
        Ok(earlier.max(last).map(|log_id| LogIdRecord(log_id).to_bytes()))
    }

    /// Whether this replica must not vote for a candidate whose log ends at `last`.
    pub fn forbids(&self, last: Option<&LogId>) -> bool {
        last < self.0.as_ref()
    }

    pub fn log_id(&self) -> Option<LogId> {
        self.0
    }
}

impl Group {
    /// Returns whether the log ends before the promised entry. Such a replica must not start an election.
    pub async fn is_behind_promise(&self) -> bool {
        if self.promise.log_id().is_none() {
            return false;
        }
        end_of_log(&self.log_store, self.id).await.ok().is_none_or(|end| self.promise.forbids(end.as_ref()))
    }
}

fn decoded(bytes: Option<&Bytes>) -> Result<Option<LogId>> {
    let record = bytes.map(|bytes| LogIdRecord::from_bytes(bytes)).transpose()?;
    Ok(record.map(|record| record.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::options::LeaderId;

    #[test]
    fn a_shorter_log_gets_no_vote() {
        let log_id = |term, index| LogId { leader_id: LeaderId { term, node_id: 1 }, index };
        let promise = VoteRestriction(Some(log_id(3, 20)));
        for less in [None, Some(log_id(3, 19)), Some(log_id(2, 90))] {
            assert!(promise.forbids(less.as_ref()), "{less:?}");
        }
        for enough in [log_id(3, 20), log_id(3, 21), log_id(4, 7)] {
            assert!(!promise.forbids(Some(&enough)), "{enough:?}");
        }
        assert!(!VoteRestriction::default().forbids(None), "a replica that never left has no promise");
    }
}
