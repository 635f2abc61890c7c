//! Decides which groups a reconciliation leaves out, because the operator has given up all their disks.

use std::collections::BTreeSet;

use crate::client::MetadataClient;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId, OwnerKey, UserId};
use crate::metadata::membership::{NodeState, RangeRecord};
use crate::metadata::spread;

const ALL_KEYS: RangeRecord = RangeRecord { first: OwnerKey(0), last: OwnerKey(u64::MAX) };

impl MetadataClient {
    /// Returns whether all voters of a key's group are down, and the operator has drained or removed them. A lost
    /// majority is not enough, because one voter can recover the group, with the blobs that it has borrowed.
    pub(super) fn is_given_up(&self, key: OwnerKey) -> bool {
        let placement = self.inner.proposer.placement();
        let group = placement.group_of(key);
        !self.inner.proposer.reaches_any_voter(group)
            && placement.voters(group).iter().all(|voter| self.is_leaving(*voter))
    }

    fn is_leaving(&self, node: NodeId) -> bool {
        self.inner.proposer.placement().nodes.get(&node).is_some_and(|record| record.state != NodeState::Active)
    }

    /// Fails if a group that counts as given up may have a voter after all. The record of a move names the new voters
    /// only after the move, and a recovery of the system group can lose that step.
    pub(super) async fn confirm_given_up(&self) -> Result<()> {
        let placement = self.inner.proposer.placement();
        for part in self.parts(ALL_KEYS).into_iter().filter(|part| self.is_given_up(part.first)) {
            let group = placement.group_of(part.first);
            for node in placement.replicas(group) {
                let is_gone = self.is_leaving(node) && !self.inner.reader.is_up(node);
                // A disk that does not answer may have a vote.
                if !is_gone && self.inner.reader.has_vote(node, group).await.unwrap_or(true) {
                    let context = format!(
                        "group {} may have moved to disk {}: start that disk, and recover the group if it has no majority",
                        group.0, node.0
                    );
                    return Err(Error::new(ErrorKind::Unavailable, context));
                }
            }
        }
        Ok(())
    }

    pub(super) fn remaining_parts(&self) -> Vec<RangeRecord> {
        self.parts(ALL_KEYS).into_iter().filter(|part| !self.is_given_up(part.first)).collect()
    }

    /// Returns the keys of a user that have any record, except those of groups that are given up.
    pub(super) async fn remaining_keys(&self, user: UserId) -> Result<Vec<OwnerKey>> {
        let mut keys = Vec::new();
        for part in self.parts(self.keys_of(user).await?) {
            if !self.is_given_up(part.first) {
                keys.extend(self.read_parts(part, spread::keys_in).await?);
            }
        }
        Ok(keys)
    }

    pub(super) fn remaining_groups(&self) -> Vec<GroupId> {
        let groups: BTreeSet<GroupId> = self.remaining_parts().iter().map(|part| self.group_of(part.first)).collect();
        groups.into_iter().collect()
    }
}
