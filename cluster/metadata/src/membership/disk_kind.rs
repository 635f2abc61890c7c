//! The kind of each node's disk, as the node reports it. Format level 3 (docs/internals/nodes.md).
//! Cost: the list is linear in the nodes.

use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::NodeId;
use crate::key::SystemSpace;
use crate::membership::{NodeRecord, NodeState, query};
use crate::outcome::{Outcome, Refusal};
use crate::view::MetadataView;

const DEFAULT_WEIGHT: u32 = 100;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub enum DiskKind {
    #[default]
    #[tag(0)]
    Unknown,
    #[tag(1)]
    Hdd,
    #[tag(2)]
    Ssd,
    /// A fast disk that the operator has set aside for groups and small objects.
    #[tag(3)]
    Metadata,
}

impl DiskKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Hdd => "hdd",
            Self::Ssd => "ssd",
            Self::Metadata => "metadata",
        }
    }
}

/// The kind of a node's disk. A node without this record has a disk of unknown kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("disk kind record")]
pub struct DiskKindRecord {
    pub node: NodeId,
    pub kind: DiskKind,
    /// Set when the disk has filled up, or cannot fit a group. Groups avoid a fast disk until this many bytes are free, and
    /// any other until it withdraws the figure.
    pub free_bytes_needed: Option<u64>,
}

pub fn disk_kinds(view: &dyn MetadataView) -> Result<Vec<DiskKindRecord>> {
    query::records(view, &SystemSpace.disk_kinds())
}

/// Stores the kind of a node's disk. A metadata disk is admitted with weight 0, so that it gets no volumes before its
/// kind is known. Its first report gives it the usual weight.
pub(crate) fn report(draft: &mut Draft<'_>, record: &DiskKindRecord) -> Decision<Outcome> {
    let member = query::node(draft.view(), record.node)?.ok_or(Refusal::NoSuchNode)?;
    if member.state == NodeState::Removed {
        return Err(Refusal::NodeRemoved.into());
    }
    let key = SystemSpace.disk_kind(record.node);
    if record.kind == DiskKind::Metadata && member.weight == 0 && !draft.exists(&key)? {
        draft.put(SystemSpace.node(record.node), &NodeRecord { weight: DEFAULT_WEIGHT, ..member });
    }
    draft.put(key, record);
    Ok(Outcome::Done)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::VolumeId;
    use crate::membership::{NewNode, NodeAddresses, NodeUpdate};
    use crate::system_change::SystemChange;
    use crate::test_group::TestGroup;

    const METADATA: DiskKindRecord =
        DiskKindRecord { node: NodeId(2), kind: DiskKind::Metadata, free_bytes_needed: None };

    /// Returns a machine on which node 1 has a volume and node 2 is a metadata disk.
    fn machine() -> TestGroup {
        let new = |disk: u8, weight| NewNode {
            disk: [disk; 16],
            addresses: NodeAddresses { peer: "a:2".to_owned(), web: "a:1".to_owned(), s3: "a:3".to_owned() },
            zone: String::new(),
            weight,
            release: "0.3.0".to_owned(),
        };
        let mut group = TestGroup::new();
        group.commit_system(SystemChange::RegisterFounder { founder: new(1, 100) });
        group.commit_system(SystemChange::AdmitDisk { beside: NodeId(1), node: new(2, 0) });
        let holders = vec![vec![NodeId(1)]];
        group.commit_system(SystemChange::CreateVolumes { last: VolumeId(0), data_shards: 0, holders });
        assert_eq!(group.commit_system(SystemChange::ReportDiskKind(METADATA)), Outcome::Done);
        group
    }

    #[test]
    fn only_the_first_report_gives_a_metadata_disk_its_weight() {
        let weight = |group: &TestGroup| query::node(&group.records, NodeId(2)).unwrap().unwrap().weight;
        let mut group = machine();
        assert_eq!((weight(&group), disk_kinds(&group.records).unwrap()), (100, vec![METADATA]));
        let update = NodeUpdate { weight: Some(0), ..NodeUpdate::default() };
        group.commit_system(SystemChange::UpdateNode { node: NodeId(2), update });
        group.commit_system(SystemChange::ReportDiskKind(METADATA));
        assert_eq!(weight(&group), 0);
    }

    #[test]
    fn volumes_cannot_be_drained_to_a_metadata_disk() {
        let drain = |node| {
            let update = NodeUpdate { state: Some(NodeState::Draining), ..NodeUpdate::default() };
            machine().commit_system(SystemChange::UpdateNode { node: NodeId(node), update })
        };
        assert_eq!([drain(1), drain(2)], [Outcome::Refused(Refusal::TooFewNodes { needed: 1 }), Outcome::Done]);
    }
}
