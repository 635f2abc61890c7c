//! Whenever the status says that N disks, machines or zones may fail, any N can. This is checked against the shards and
//! copies that the disks really have of each acknowledged blob, and against the voters that each leader really has.
//!
//! Whenever the status says that a mirror is complete, every acknowledged blob and every committed entry is still there
//! without any one machine, even if the others are no majority.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::referenced_bytes::{carried_in, part_of, referenced_in};
use crate::client::placement::Placement;
use crate::cluster::replica_map;
use crate::data::BlobLayout;
use crate::id::{BlobId, GroupId, NodeId};
use crate::metadata::membership::groups::majority;
use crate::metadata::upload;
use crate::raft::GroupStatus;
use crate::simulation::domains::Domain;
use crate::simulation::node::{Process, Up};
use crate::simulation::world::World;

/// How long the status may be too optimistic. It is up to two seconds old, and a call that the network has lost takes
/// longer to fail.
const OUTDATED_MAX: Duration = Duration::from_secs(6);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Blob(BlobId),
    Group(GroupId),
}

/// The disks that are up and really hold a blob or a vote, and how many of them are needed.
#[derive(Debug)]
struct Holding {
    disks: Vec<NodeId>,
    needed: usize,
}

#[derive(Default)]
pub struct Survivable {
    up: Vec<NodeId>,
    /// Since when the status has promised too much, without a break and with the same nodes up.
    since: BTreeMap<Subject, Instant>,
}

impl Survivable {
    pub async fn check(&mut self, world: &World) {
        let up: Vec<NodeId> = world.up().into_iter().map(|(node, _)| node).collect();
        let broken = broken_promises(world).await.unwrap_or_default();
        self.since.retain(|subject, _| up == self.up && broken.contains_key(subject));
        self.up = up;
        for (subject, problem) in broken {
            let since = *self.since.entry(subject).or_insert_with(Instant::now);
            assert!(since.elapsed() < OUTDATED_MAX, "{subject:?}: {problem}");
        }
    }
}

/// Returns what would not survive a loss that the status of every node allows. Returns `None` if that cannot be told at
/// the moment.
async fn broken_promises(world: &World) -> Option<BTreeMap<Subject, String>> {
    // A node that starts or stops answers the others, but its disk cannot be examined.
    if world.nodes().values().any(|node| matches!(node.process, Process::Starting(_) | Process::Stopping(_))) {
        return None;
    }
    let up: BTreeMap<NodeId, Up> = world.up().into_iter().collect();
    let reports: Vec<_> = up.values().map(|up| up.cluster.safety()).collect();
    let promised = |domain: Domain| reports.iter().map(|safety| domain.may_fail(safety)).min().unwrap_or(0);
    let promises: Vec<(Domain, u64)> =
        Domain::ALL.into_iter().map(|domain| (domain, promised(domain))).filter(|(_, count)| *count > 0).collect();
    let is_mirrored = reports.iter().all(|safety| safety.mirror.is_some_and(|mirror| mirror.is_complete));
    if promises.is_empty() && !is_mirrored {
        return None;
    }
    let leaders = leaders(world);
    let placement = leaders.get(&GroupId::SYSTEM)?.0.cluster.placement();
    let mut holdings = BTreeMap::new();
    let mut referenced = Vec::new();
    let mut broken = BTreeMap::new();
    for (group, (leader, status)) in &leaders {
        // While one set of voters replaces another, the status of the group lists both.
        if leader.cluster.groups().find(*group)?.members_are_settled() && !status.voters.is_empty() {
            holdings.insert(Subject::Group(*group), votes(&status.voters, &up, &placement));
            if is_mirrored && let Some(problem) = unmirrored_log(status, &up, &placement) {
                broken.insert(Subject::Group(*group), problem);
            }
        }
        if *group != GroupId::SYSTEM {
            referenced.extend(referenced_in(leader, *group).unwrap_or_default().into_values());
            // A message that was delivered stays until it is acknowledged or longer, and its blobs may be freed before that.
            let carried = carried_in(leader, *group).unwrap_or_default().into_values();
            referenced.extend(carried.filter(|layout| has_reference(layout.blob, &leaders, &placement)));
        }
    }
    holdings.extend(stored_parts(&referenced, &up, &placement).await?);

    for (subject, holding) in holdings {
        let needs_both_machines = || Domain::Host.left_after_loss(1, &holding.disks, &placement) < holding.needed;
        if is_mirrored && matches!(subject, Subject::Blob(_)) && needs_both_machines() {
            broken.insert(subject, format!("the status says that the mirror is complete, but {holding:?}"));
        }
        for &(domain, count) in &promises {
            if domain.left_after_loss(count, &holding.disks, &placement) < holding.needed {
                broken.insert(subject, format!("the status says that {count} of {domain:?} may fail, but {holding:?}"));
            }
        }
    }
    Some(broken)
}

/// Returns the newest leader of each group that has one.
fn leaders(world: &World) -> BTreeMap<GroupId, (Up, GroupStatus)> {
    let mut leading = world.groups();
    leading.retain(|(node, _, status)| status.leader == Some(*node));
    leading.sort_by_key(|(_, _, status)| status.term);
    let mut leaders = BTreeMap::new();
    for (_, up, status) in leading {
        leaders.insert(status.group, (up, status));
    }
    leaders
}

/// Returns whether the key in the blob's id is known to have a reference to it.
fn has_reference(blob: BlobId, leaders: &BTreeMap<GroupId, (Up, GroupStatus)>, placement: &Placement) -> bool {
    let group = placement.group_of(blob.owner());
    let view = leaders.get(&group).and_then(|(leader, _)| leader.cluster.groups().find(group)?.local_view().ok());
    view.is_some_and(|view| upload::query::blob_is_referenced(&view, blob).unwrap_or(false))
}

fn votes(voters: &[NodeId], up: &BTreeMap<NodeId, Up>, placement: &Placement) -> Holding {
    // Half of the disks of one process can take over.
    let is_on_one_host = Domain::Host.left_after_loss(1, voters, placement) == 0;
    let needed = if is_on_one_host { voters.len().div_ceil(2) } else { majority(voters.len()) };
    Holding { disks: voters.iter().copied().filter(|voter| up.contains_key(voter)).collect(), needed }
}

/// Returns why the loss of a machine could lose an entry of the group, whose status on its leader is given: the other
/// machines have fewer than half of the voters, or none of them has the last committed entry.
fn unmirrored_log(leader: &GroupStatus, up: &BTreeMap<NodeId, Up>, placement: &Placement) -> Option<String> {
    let has_committed = |voter: &NodeId| {
        let replica = up.get(voter).and_then(|up| up.cluster.groups().find(leader.group));
        let status = replica.map(|replica| replica.status());
        status.is_some_and(|status| status.last_log_index.max(status.applied_index) >= leader.applied_index)
    };
    let current: Vec<NodeId> = leader.voters.iter().copied().filter(has_committed).collect();
    let is_mirrored = 2 * Domain::Host.left_after_loss(1, &leader.voters, placement) >= leader.voters.len()
        && Domain::Host.left_after_loss(1, &current, placement) > 0;
    (!is_mirrored)
        .then(|| format!("the status says that the mirror is complete, but only {current:?} are current: {leader:?}"))
}

/// Returns the holders that have their whole part of each blob in a volume. Returns `None` if a disk cannot be read.
async fn stored_parts(
    blobs: &[BlobLayout],
    up: &BTreeMap<NodeId, Up>,
    placement: &Placement,
) -> Option<BTreeMap<Subject, Holding>> {
    let map = replica_map(placement);
    let mut holdings = BTreeMap::new();
    let mut expected: BTreeMap<NodeId, Vec<(Subject, BlobLayout)>> = BTreeMap::new();
    for layout in blobs.iter().filter(|layout| map.volume_of(layout.blob).is_some()) {
        let subject = Subject::Blob(layout.blob);
        let set = map.set_for_blob(layout.blob).ok()?;
        let holding = Holding { disks: Vec::new(), needed: usize::from(set.data_shards).max(1) };
        // During a split, two groups may list the same blob.
        if holdings.insert(subject, holding).is_some() {
            continue;
        }
        // The newcomers come last. Nobody reads from them yet.
        for member in set.members().take(set.holders.len()) {
            expected
                .entry(member.node)
                .or_default()
                .push((subject, part_of(&set, *layout, member.part_of(layout.blob))));
        }
    }
    for (node, parts) in expected {
        let Some(up) = up.get(&node) else { continue };
        let ids = parts.iter().map(|(_, part)| part.blob).collect();
        let stored = up.cluster.engine().chunk_store().chunks_of(ids).await.ok()?;
        for ((subject, part), chunks) in parts.iter().zip(stored) {
            if part.missing(&chunks).is_empty() {
                holdings.get_mut(subject)?.disks.push(node);
            }
        }
    }
    Some(holdings)
}
