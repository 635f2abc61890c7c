//! Changes the master key in two steps: all nodes learn the new one, and then it replaces the old one
//! (docs/internals/master-key.md).

use crate::client::Route;
use crate::client::placement::Placement;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, HostId};
use crate::membership::Membership;
use crate::metadata::master_keys::{self, EARLIER_KEYS_MAX, MasterKeysRecord};
use crate::metadata::secret_box::MasterKey;
use crate::metadata::system_change::SystemChange;
use crate::placement::planner::{Mirror, NodeView};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyState {
    /// How many keys there were before the newest.
    pub earlier: usize,
    pub is_changing: bool,
}

impl Membership {
    pub async fn master_key_state(&self) -> Result<KeyState> {
        let is_changing = self.master_keys_on_record().await?.is_some_and(|record| record.handover.is_some());
        Ok(KeyState { earlier: self.inner.master_keys.all().len() - 1, is_changing })
    }

    /// Begins changing the master key to `new`. The call can be repeated with the same key.
    pub async fn begin_key_change(&self, new: &MasterKey) -> Result<()> {
        let KeyState { earlier, is_changing } = self.master_key_state().await?;
        let keys = &self.inner.master_keys;
        // Check that this node has the cluster's current key, because the other nodes learn the new key through it.
        self.authority().await?;
        let reason = match (is_changing, keys.newest() == *new) {
            (true, true) => return Ok(()),
            (true, false) => "a change to another key is under way: finish that first",
            _ if keys.all().contains(&new.0) => "the cluster has this key, or had it before",
            _ if earlier >= EARLIER_KEYS_MAX => "the master key cannot be changed more than 100 times",
            _ => return self.set_master_keys(keys.changed_to(new)?).await,
        };
        Err(Error::new(ErrorKind::Conflict, reason))
    }

    /// Completes a change of the master key. Does nothing if none is in progress.
    pub async fn finish_key_change(&self) -> Result<()> {
        match self.master_keys_on_record().await?.filter(|record| record.handover.is_some()) {
            Some(record) => {
                let placement = self.inner.metadata.read(Route::System, Placement::read).await?;
                if placement.as_ref().is_some_and(is_half_of_mirror_absent) {
                    let reason = "the other machine of the mirror may not have the new key, and would stop this \
                                  machine when it returns: start it and wait until the mirror is complete, or drain \
                                  and remove its disks";
                    return Err(Error::new(ErrorKind::Conflict, reason));
                }
                self.set_master_keys(MasterKeysRecord { step: record.step + 1, handover: None, ..record }).await
            }
            None => Ok(()),
        }
    }

    async fn set_master_keys(&self, record: MasterKeysRecord) -> Result<()> {
        self.commit(SystemChange::SetMasterKeys(record.clone())).await?;
        self.inner.master_keys.learn(&record);
        Ok(())
    }

    async fn master_keys_on_record(&self) -> Result<Option<MasterKeysRecord>> {
        let record = self.inner.metadata.read(Route::System, master_keys::stored_record).await?;
        if record.as_ref().is_none_or(|record| self.inner.master_keys.learn(record)) {
            Ok(record)
        } else {
            Err(Error::new(ErrorKind::Conflict, "this machine does not have the master key of the cluster"))
        }
    }
}

/// Returns whether the system group of a mirror without a tiebreaker commits without one of the machines. That machine
/// would get its votes back before it notices that its key was replaced, and every group would then lose its majority.
fn is_half_of_mirror_absent(placement: &Placement) -> bool {
    let nodes: Vec<NodeView> =
        placement.nodes.values().map(|record| NodeView::in_placement(placement, record, true)).collect();
    let voters = placement.voters(GroupId::SYSTEM);
    let has_vote = |host: HostId| nodes.iter().any(|view| view.host == host && voters.contains(&view.node));
    Mirror::find(placement, &nodes)
        .is_some_and(|mirror| !mirror.has_tiebreaker && !mirror.hosts.into_iter().all(has_vote))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::NodeId;
    use crate::metadata::membership::GroupRecord;
    use crate::metadata::volume::tolerance::FailureTolerance;
    use crate::testing::node_record;

    #[test]
    fn only_a_mirror_waits_for_a_machine_without_votes() {
        let waits = |machines: u64, spans_hosts: bool, voters: &[u64]| {
            let mut placement = Placement::unknown();
            placement.domain_tolerance = Some(FailureTolerance::from_failures(1, spans_hosts));
            placement.nodes = (1..=machines).map(NodeId).map(|node| (node, node_record(node))).collect();
            let voters = voters.iter().copied().map(NodeId).collect();
            placement.groups.insert(GroupId::SYSTEM, GroupRecord::settled(GroupId::SYSTEM, voters));
            is_half_of_mirror_absent(&placement)
        };
        assert!(waits(2, true, &[1]));
        assert!(!waits(2, true, &[1, 2]));
        assert!(!waits(2, false, &[1]), "the second machine is idle");
        assert!(!waits(3, true, &[1, 2]));
    }
}
