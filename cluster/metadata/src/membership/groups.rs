//! Decides changes of the nodes that hold a group, and splits of groups. Each change of a group's nodes names the step
//! that it follows.
//! Cost: BeginSplit is linear in earlier splits, and in the nodes during another split. The split itself copies the
//! request ring, and may count the keys of one user.
//! Invariants: every node that may have a vote is on record. Below format level 4, the nodes of a group's target are
//! either all on different hosts or all on one.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bytes::Bytes;
use onggi_types::format::{Level, Record};

use crate::apply::request_ring::DecisionsRecord;
use crate::apply::{Decision, Draft, Write};
use crate::bucket::quota;
use crate::command::Split;
use crate::error::Result;
use crate::id::{GroupId, HostId, NodeId, OwnerKey};
use crate::key::{self, GroupKey, GroupSpace, Key, SystemSpace};
use crate::membership::partition_map::PartitionMap;
use crate::membership::{GroupRecord, NodeRecord, NodeState, RangeRecord, SplitRecord, limit_factor, query};
use crate::outcome::{Outcome, Refusal};
use crate::system_change::SystemChange;
use crate::view::MetadataView;

/// The most splits in which one host takes part at a time. Another value needs a new format level.
const HOST_SPLITS_MAX: usize = 2;

pub(crate) fn set_group(draft: &mut Draft<'_>, record: &GroupRecord, expected_step: u64) -> Decision<Outcome> {
    let key = SystemSpace.group_nodes(record.group);
    let current: Option<GroupRecord> = draft.get(&key)?;
    if current.as_ref().map_or(0, |current| current.step) != expected_step {
        return Err(Refusal::StaleGroup.into());
    }
    check_nodes(draft, &record.voters)?;
    let mut hosts = check_nodes(draft, &record.target)?;
    hosts.sort_unstable();
    // While there are fewer than three hosts, the replicas may be on several disks of one.
    let is_on_one_host = hosts.first() == hosts.last();
    // From this level on, the planner limits the voters on a host by the tolerance (docs/internals/codes.md).
    let may_share_hosts = draft.level >= SystemChange::DOMAINS_LEVEL;
    if !may_share_hosts && !is_on_one_host && hosts.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(Refusal::InvalidGroup.into());
    }
    let former_targets = current.map_or_else(Vec::new, |current| former_targets(&current, record));
    draft.put(key, &GroupRecord { step: expected_step + 1, former_targets, ..record.clone() });
    Ok(Outcome::Done)
}

/// Returns the nodes that may have become voters during a move to a target that this change, or an earlier one,
/// abandons. The list is empty if the change comes from the group's leader, which reports the actual voters.
fn former_targets(current: &GroupRecord, record: &GroupRecord) -> Vec<NodeId> {
    let is_from_leader = record.voters != current.voters || record.target == current.target;
    if is_from_leader {
        return Vec::new();
    }
    let is_named = |node: &NodeId| record.voters.contains(node) || record.target.contains(node);
    current.nodes().into_iter().filter(|node| !is_named(node)).collect()
}

/// Checks that the nodes are members, and returns their hosts.
fn check_nodes(draft: &Draft<'_>, nodes: &[NodeId]) -> Decision<Vec<HostId>> {
    if nodes.is_empty() || !nodes.is_sorted_by(|one, next| one < next) {
        return Err(Refusal::InvalidGroup.into());
    }
    let host_of = |node: &NodeId| -> Decision<HostId> {
        let record: Option<NodeRecord> = draft.get(&SystemSpace.node(*node))?;
        let member = record.filter(|record| record.state != NodeState::Removed);
        Ok(member.ok_or(Refusal::InvalidGroup)?.host)
    };
    nodes.iter().map(host_of).collect()
}

pub(crate) fn begin_split(draft: &mut Draft<'_>, parent: GroupId, boundary: OwnerKey, epoch: u64) -> Decision<Outcome> {
    let splits = query::splits(draft.view())?;
    let under_way: Vec<&SplitRecord> = splits.iter().filter(|split| split.is_under_way()).collect();
    if let Some(current) = under_way.iter().find(|split| split.parent == parent) {
        let child = current.child;
        return if current.boundary == boundary {
            Ok(Outcome::SplitBegun { child })
        } else {
            Err(Refusal::SplitUnderWay { child }.into())
        };
    }
    if let Some(oldest) = under_way.first()
        && !allows_further_split(draft, parent, &under_way)?
    {
        return Err(Refusal::SplitUnderWay { child: oldest.child }.into());
    }
    let map: PartitionMap = draft.get(&SystemSpace.partition_map())?.ok_or(Refusal::StalePartitionMap)?;
    if map.epoch() != epoch {
        return Err(Refusal::StalePartitionMap.into());
    }
    let range = map.range_of(parent).ok_or(Refusal::NoSuchGroup)?;
    let child = unused_group(&map, &splits);
    if map.split(parent, boundary, child).is_none() {
        return Err(Refusal::InvalidBoundary.into());
    }
    let record = SplitRecord { child, parent, range, boundary, begun_ms: draft.time_ms, floor: None };
    draft.put(SystemSpace.split(child), &record);
    Ok(Outcome::SplitBegun { child })
}

/// Returns whether `parent` may be split while these splits of other groups are in progress (docs/internals/nodes.md).
fn allows_further_split(draft: &Draft<'_>, parent: GroupId, under_way: &[&SplitRecord]) -> Result<bool> {
    // Earlier releases refuse a second split, and carry out only one.
    if draft.level < Level(4) {
        return Ok(false);
    }
    let nodes = query::nodes(draft.view())?;
    if under_way.len() >= limit_factor(&nodes) {
        return Ok(false);
    }
    let hosts_of = |group: GroupId| -> Result<BTreeSet<HostId>> {
        let replicas = query::group(draft.view(), group)?.map(|record| record.nodes()).unwrap_or_default();
        Ok(nodes.iter().filter(|record| replicas.contains(&record.node)).map(|record| record.host).collect())
    };
    let others = under_way.iter().map(|split| hosts_of(split.parent)).collect::<Result<Vec<_>>>()?;
    let splits_on = |host: HostId| others.iter().filter(|hosts| hosts.contains(&host)).count();
    Ok(hosts_of(parent)?.into_iter().all(|host| splits_on(host) < HOST_SPLITS_MAX))
}

pub(crate) fn finish_split(draft: &mut Draft<'_>, child: GroupId, voters: &[NodeId], floor: u64) -> Decision<Outcome> {
    let record: SplitRecord = draft.get(&SystemSpace.split(child))?.ok_or(Refusal::StaleSplit)?;
    if !record.is_under_way() {
        return Ok(Outcome::Done);
    }
    if voters.is_empty() || !voters.is_sorted_by(|one, next| one < next) {
        return Err(Refusal::InvalidGroup.into());
    }
    let map: PartitionMap = draft.get(&SystemSpace.partition_map())?.ok_or(Refusal::StalePartitionMap)?;
    let map = map.split(record.parent, record.boundary, child).ok_or(Refusal::StalePartitionMap)?;
    let placed = GroupRecord { step: 1, ..GroupRecord::settled(child, voters.to_vec()) };
    draft.put(SystemSpace.partition_map(), &map);
    draft.put(SystemSpace.group_nodes(child), &placed);
    draft.put(SystemSpace.split(child), &SplitRecord { floor: Some(floor), ..record });
    Ok(Outcome::Done)
}

// Steps of a split in the system group: it begins the split, and updates the map once the parent's log has it
// (docs/internals/consensus.md).

/// Returns a group number that was never used. Groups stay on the map and splits stay on record for ever, so the number
/// after the last one is new.
fn unused_group(map: &PartitionMap, splits: &[SplitRecord]) -> GroupId {
    let in_map = map.partitions().iter().map(|partition| partition.group);
    let last = in_map.chain(splits.iter().map(|split| split.child)).max();
    GroupId(last.unwrap_or(GroupId::SYSTEM).0 + 1)
}

pub(crate) fn set_partition_map(draft: &mut Draft<'_>, map: &PartitionMap) -> Decision<Outcome> {
    let current: Option<PartitionMap> = draft.get(&SystemSpace.partition_map())?;
    if current.is_some_and(|current| current.epoch() + 1 != map.epoch()) {
        return Err(Refusal::StalePartitionMap.into());
    }
    draft.put(SystemSpace.partition_map(), map);
    Ok(Outcome::Done)
}

// In a group split, one log entry gives the owners from a boundary on to a new group (docs/internals/consensus.md). It
// writes the records that both groups keep about themselves. Of the records of owners, only cached totals change.
// Invariant: the new group remembers every request that this one had decided, and continues its clock.

/// The writes of a split, and the range that this group keeps.
pub(crate) struct Divided {
    pub writes: Vec<Write>,
    pub range: RangeRecord,
}

/// Decides a split of this group. `range` is the group's range, or `None` if it was never split.
pub(crate) fn divide(
    view: &dyn MetadataView,
    space: GroupSpace,
    range: Option<RangeRecord>,
    decisions: &DecisionsRecord,
    split: &Split,
) -> Result<std::result::Result<Divided, Refusal>> {
    let Split { child, range: expected, boundary } = split;
    let is_expected_range = range.is_none_or(|range| range == *expected);
    if !is_expected_range || space.0 == GroupId::SYSTEM || *child <= space.0 {
        return Ok(Err(Refusal::StaleSplit));
    }
    // `boundary.0 - 1` is the last owner that stays, so there must be one.
    if *boundary <= expected.first || *boundary > expected.last {
        return Ok(Err(Refusal::InvalidBoundary));
    }
    let parent_range = RangeRecord { first: expected.first, last: OwnerKey(boundary.0 - 1) };
    let child_range = RangeRecord { first: *boundary, last: expected.last };
    let child_space = GroupSpace(*child);
    let level = decisions.level;
    let mut writes = vec![
        put(space.range(), parent_range.to_bytes_at(level)),
        put(child_space.range(), child_range.to_bytes_at(level)),
        put(child_space.decisions(), decisions.to_bytes_at(level)),
    ];
    writes.extend(requests_for(view, space, child_space)?);
    if level >= Level(3) {
        let totals = quota::divide(view, *expected, *boundary)?;
        writes.extend(totals.into_iter().map(|(total_key, total)| put(total_key, total.to_bytes_at(level))));
    }
    writes.push(Write::CreateGroup { group: *child });
    Ok(Ok(Divided { writes, range: parent_range }))
}

/// Copies this group's remembered requests, slot by slot.
fn requests_for(view: &dyn MetadataView, from: GroupSpace, to: GroupSpace) -> Result<Vec<Write>> {
    let mut rows = Vec::new();
    view.scan(from.requests().bounds(), &mut |key, value| {
        rows.push((key::parse(key), Bytes::copy_from_slice(value)));
        ControlFlow::Continue(())
    })?;
    let copy = |(key, value): (Result<Key>, Bytes)| match key? {
        Key::Group(_, GroupKey::Request { slot }) => Ok(put(to.request(slot), value)),
        other => Err(key::out_of_place(&other)),
    };
    rows.into_iter().map(copy).collect()
}

fn put(key: Vec<u8>, value: Bytes) -> Write {
    Write::Put { key, value }
}

// Voter sets are the nodes whose majority decides in a group, and must store the bytes that the group's records refer
// to.

/// One set of voters, or two while one replaces the other (joint consensus). Then a majority of each is needed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterSets(Vec<Vec<NodeId>>);

impl VoterSets {
    pub fn new(sets: impl IntoIterator<Item = Vec<NodeId>>) -> Self {
        Self(sets.into_iter().collect())
    }

    pub fn have_majority(&self, is_counted: impl Fn(NodeId) -> bool) -> bool {
        self.0.iter().all(|voters| voters.iter().filter(|voter| is_counted(**voter)).count() >= majority(voters.len()))
    }
}

/// Returns how many of `voters` nodes are a majority.
pub fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

#[cfg(test)]
mod tests {
    use crate::id::NodeId;
    use crate::membership::groups::VoterSets;

    #[test]
    fn a_majority_of_every_set_is_needed() {
        let nodes = |numbers: &[u64]| numbers.iter().copied().map(NodeId).collect::<Vec<_>>();
        let joint = VoterSets::new([nodes(&[1, 2, 3]), nodes(&[3, 4, 5])]);
        for (some, expected) in
            [(&[1, 2, 3, 4, 5][..], true), (&[2, 3, 4], true), (&[1, 2, 3], false), (&[3, 4, 5], false), (&[3], false)]
        {
            assert_eq!(joint.have_majority(|node| some.contains(&node.0)), expected, "{some:?}");
        }
    }
}
