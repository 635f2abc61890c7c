//! Computes how many disks and hosts may fail at this moment, what is being copied, and how much more users can store.
//! The code is pure: the caller says which replicas work, and how much free space each disk has.
//!
//! Invariant: whenever this says N, any N can fail (docs/internals/safety.md).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use onggi_types::layout::{Code, Tolerance};

use crate::client::placement::Placement;
use crate::data::{Condition, DiskSpace, Incoming, ReplicaSet};
use crate::id::{GroupId, HostId, NodeId};
use crate::metadata::membership::groups::majority;
use crate::metadata::membership::{GroupRecord, HOSTS_MIN, NodeState};
use crate::metadata::volume::{VolumeRecord, domains_missing};
use crate::placement::planner::NodeView;
use crate::placement::{takes_new_blobs, tolerance, volumes};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Safety {
    /// How many disks may fail at once, whichever they are, so that everything can still be read and changed.
    pub disks_may_fail: u64,
    /// How many hosts may fail at once, whichever they are.
    pub hosts_may_fail: u64,
    /// How many failures the cluster is meant to tolerate: of hosts if there are at least three, and otherwise of
    /// disks.
    pub failures_to_tolerate: u64,
    /// The operator's setting asks for more than `failures_to_tolerate`.
    pub is_tolerance_unmet: bool,
    /// There are two hosts, of which one stores nothing.
    pub has_idle_host: bool,
    /// How many more fast disks it takes to hold a majority of each user group. 0 if there is no fast disk at all.
    pub fast_disks_missing: u64,
    /// How many more hard disks it takes to tolerate two failed disks. 0 unless the only obstacle is that SSDs do not
    /// count.
    pub hard_disks_missing: u64,
    /// Volumes that are being copied to other disks, and about how many bytes are left.
    pub volumes_moving: u64,
    pub bytes_moving: u64,
    /// About how long the disk with the most to fetch needs, at the rate of repairs.
    pub seconds_left: u64,
    /// How many more disks or hosts must be up, so that shards can leave those that are lost or being emptied.
    pub domains_missing: u64,
    /// The number of volumes with too few disks up to read their data.
    pub volumes_unavailable: u64,
    /// The bytes that users can still store in large bodies.
    pub available_bytes: u64,
    /// How large bodies are stored at the moment.
    pub layout: Layout,
    /// The data shards of the operator's code, if bodies are not stored with that code at the moment.
    pub unused_data_shards: Option<u8>,
}

/// How a body is stored: `data` of `width` holders have the bytes themselves, and the others have copies or parity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Layout {
    pub data: u64,
    pub width: u64,
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.data, self.width) {
            (0 | 1, 1) => f.write_str("1 copy"),
            (0 | 1, copies) => write!(f, "{copies} copies"),
            (data, width) => write!(f, "{data}+{} shards", width - data),
        }
    }
}

/// The settings of this node that the estimates depend on.
#[derive(Clone, Copy, Debug)]
pub struct SafetyOptions {
    pub code: Code,
    pub tolerance: Tolerance,
    pub repair_bytes_per_second: u64,
}

impl Safety {
    pub fn compute(
        placement: &Placement,
        options: SafetyOptions,
        condition: impl Fn(NodeId) -> Option<Condition>,
        space: impl Fn(NodeId) -> Option<DiskSpace>,
    ) -> Self {
        let conditions = placement.nodes.keys().filter_map(|node| Some((*node, condition(*node)?)));
        let healthy =
            HealthyNodes { placement, nodes: conditions.filter(|(_, condition)| !condition.has_failed).collect() };
        let is_up = |node: NodeId| healthy.nodes.contains_key(&node);
        let up = |nodes: &[NodeId]| nodes.iter().copied().filter(|node| is_up(*node)).collect::<Vec<NodeId>>();
        let spaces =
            healthy.nodes.keys().filter_map(|node| Some((*node, healthy.share_of_free_space(*node, space(*node)?))));
        let spaces: BTreeMap<NodeId, DiskSpace> = spaces.collect();
        let members = || placement.nodes.values().filter(|record| record.state != NodeState::Removed);
        let to_fetch = bytes_to_fetch(placement, &spaces);
        let (layout, available_bytes) = capacity_for_users(placement, options.code, is_up, &spaces);
        let is_unavailable =
            |volume: &&VolumeRecord| up(&volume.holders).len() < usize::from(volume.data_shards).max(1);
        let volumes_unavailable = placement.volumes.values().filter(is_unavailable).count() as u64;
        Self {
            disks_may_fail: healthy.may_fail(&|node| healthy.disk_of(*node)),
            hosts_may_fail: healthy.may_fail(&|node| Domain::Host(healthy.host_of(*node))),
            failures_to_tolerate: if members().count() > 1 { placement.failures_to_tolerate as u64 } else { 0 },
            is_tolerance_unmet: options.tolerance == Tolerance::Two && placement.failures_to_tolerate < 2,
            has_idle_host: members().map(|record| record.host).collect::<BTreeSet<_>>().len() == HOSTS_MIN - 1,
            fast_disks_missing: fast_disks_missing(placement, is_up),
            hard_disks_missing: hard_disks_missing(placement, options.tolerance),
            volumes_moving: placement.volumes.values().filter(|volume| !volume.is_settled()).count() as u64,
            bytes_moving: to_fetch.iter().sum(),
            seconds_left: to_fetch
                .iter()
                .max()
                .map_or(0, |bytes| bytes.div_ceil(options.repair_bytes_per_second.max(1))),
            domains_missing: domains_missing(placement.nodes.values(), placement.volumes.values(), is_up),
            volumes_unavailable,
            available_bytes,
            layout,
            unused_data_shards: match options.code {
                Code::Shards(data) if layout.data != u64::from(data) => Some(data),
                _ => None,
            },
        }
    }
}

fn hard_disks_missing(placement: &Placement, setting: Tolerance) -> u64 {
    if setting != Tolerance::Auto || placement.failures_to_tolerate > 1 || placement.roles.is_empty() {
        return 0;
    }
    let nodes: Vec<NodeView> =
        placement.nodes.values().map(|record| NodeView::in_placement(placement, record, true)).collect();
    let home = volumes::home_host(&nodes, placement.groups.values().map(|record| record.target.as_slice()));
    home.map_or(0, |home| tolerance::hard_disks_missing(&nodes, home) as u64)
}

fn fast_disks_missing(placement: &Placement, is_up: impl Fn(NodeId) -> bool) -> u64 {
    if placement.roles.is_empty() {
        return 0;
    }
    let members = placement.nodes.values().filter(|record| record.state != NodeState::Removed);
    let by_host = members.map(|record| record.host).collect::<BTreeSet<HostId>>().len() >= HOSTS_MIN;
    let fast = placement.fast_nodes().filter(|node| is_up(*node)).filter_map(|node| placement.nodes.get(&node));
    let domains: BTreeSet<u64> = fast.map(|record| if by_host { record.host.0 } else { record.node.0 }).collect();
    let owner_groups = placement.groups.values().filter(|record| record.group != GroupId::SYSTEM);
    let voters = owner_groups.map(|record| record.target.len()).max().unwrap_or(1);
    majority(voters).saturating_sub(domains.len()) as u64
}

/// A failure domain: something that fails as a whole.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Domain {
    Host(HostId),
    Device(HostId, u64),
    Directory(NodeId),
}

type DomainOf<'a> = &'a dyn Fn(&NodeId) -> Domain;

/// The nodes that are up and whose disks work.
struct HealthyNodes<'a> {
    placement: &'a Placement,
    nodes: BTreeMap<NodeId, Condition>,
}

impl HealthyNodes<'_> {
    fn host_of(&self, node: NodeId) -> HostId {
        self.placement.nodes.get(&node).map_or(HostId::from_first_node(node), |record| record.host)
    }

    fn disk_of(&self, node: NodeId) -> Domain {
        let device = self.nodes.get(&node).and_then(|condition| condition.device);
        device.map_or(Domain::Directory(node), |device| Domain::Device(self.host_of(node), device.disk))
    }

    /// Divides the free space of a file system among its directories.
    fn share_of_free_space(&self, node: NodeId, space: DiskSpace) -> DiskSpace {
        let file_system = |node: NodeId| Some((self.host_of(node), self.nodes.get(&node)?.device?.file_system));
        let Some(own) = file_system(node) else { return space };
        let sharing = self.nodes.keys().filter(|other| file_system(**other) == Some(own)).count();
        DiskSpace { free_bytes: space.free_bytes / sharing as u64, ..space }
    }

    fn filter_nodes(&self, nodes: &[NodeId], predicate: impl Fn(&Condition) -> bool) -> Vec<NodeId> {
        nodes.iter().copied().filter(|node| self.nodes.get(node).is_some_and(&predicate)).collect()
    }

    /// Returns how many failure domains may fail, which is the minimum over all volumes and groups.
    fn may_fail(&self, domain_of: DomainOf<'_>) -> u64 {
        let volumes = self.placement.volumes.values().map(|volume| self.volume_tolerance(volume, domain_of));
        let groups = self.placement.groups.values().map(|group| self.group_tolerance(group, domain_of));
        volumes.chain(groups).min().unwrap_or(0)
    }

    fn volume_tolerance(&self, volume: &VolumeRecord, domain_of: DomainOf<'_>) -> u64 {
        let to_read = usize::from(volume.data_shards).max(1);
        let intact =
            self.filter_nodes(&volume.holders, |condition| !condition.damaged_volumes.contains(&volume.volume));
        let complete = self.filter_nodes(&intact, |condition| condition.is_complete);
        // At most this many holders can have missed any one write, because every body was acknowledged by a write
        // quorum.
        let left_out = volume.holders.len().saturating_sub(ReplicaSet::from(volume).write_quorum());
        tolerated_failures(&complete, to_read, domain_of).max(tolerated_failures(
            &intact,
            to_read + left_out,
            domain_of,
        ))
    }

    /// Returns how many failure domains a group can lose. A group that is moving may have its new voters already, or
    /// need a majority of both sets.
    fn group_tolerance(&self, group: &GroupRecord, domain_of: DomainOf<'_>) -> u64 {
        let tolerance_of = |voters: &[NodeId]| {
            // With an even number of voters, which only the disks of one process have, half of them can take over.
            let needed = if voters.len().is_multiple_of(2) { voters.len() / 2 } else { majority(voters.len()) };
            tolerated_failures(
                &self.filter_nodes(voters, |condition| !condition.failed_groups.contains(&group.group)),
                needed,
                domain_of,
            )
        };
        tolerance_of(&group.voters).min(tolerance_of(&group.target))
    }
}

/// Returns how many disks or hosts (`domain_of`) may fail, whichever they are, so that `needed` of these replicas or
/// shards are left.
/// A disk may have two shards.
fn tolerated_failures<FailureDomain: Ord>(
    up: &[NodeId],
    needed: usize,
    domain_of: impl Fn(&NodeId) -> FailureDomain,
) -> u64 {
    let mut by_domain: BTreeMap<FailureDomain, usize> = BTreeMap::new();
    up.iter().for_each(|node| *by_domain.entry(domain_of(node)).or_default() += 1);
    let mut largest_first: Vec<usize> = by_domain.into_values().collect();
    largest_first.sort_unstable_by(|a, b| b.cmp(a));
    let mut left = up.len();
    let may_fail = |shards: &usize| {
        left = left.saturating_sub(*shards);
        left >= needed
    };
    largest_first.into_iter().take_while(may_fail).count() as u64
}

/// Returns what each disk that is getting replicas has left to fetch. A replica that it has not counted yet, or that it
/// recodes, is taken to be of average size.
fn bytes_to_fetch(placement: &Placement, spaces: &BTreeMap<NodeId, DiskSpace>) -> Vec<u64> {
    let volumes = || placement.volumes.values();
    let replicas = volumes().flat_map(|volume| &volume.holders).filter(|node| spaces.contains_key(node)).count() as u64;
    let average = spaces.values().map(|space| space.used_bytes).sum::<u64>() / replicas.max(1);
    let mut new_replicas: BTreeMap<NodeId, u64> = BTreeMap::new();
    let recoders = volumes()
        .filter_map(VolumeRecord::next_code)
        .flat_map(|next| next.target.iter().copied().filter(|node| !next.finished.contains(node)));
    volumes()
        .flat_map(VolumeRecord::newcomers)
        .chain(recoders)
        .for_each(|node| *new_replicas.entry(node).or_default() += 1);
    let left = |(node, replicas): (NodeId, u64)| {
        let counted: Incoming = spaces.get(&node).map(|space| space.incoming).unwrap_or_default();
        counted.bytes + replicas.saturating_sub(counted.replicas) * average
    };
    new_replicas.into_iter().map(left).collect()
}

/// Returns how a large body is stored at the moment (`volume_choice`), and how many bytes of such bodies fit.
fn capacity_for_users(
    placement: &Placement,
    code: Code,
    is_up: impl Fn(NodeId) -> bool,
    spaces: &BTreeMap<NodeId, DiskSpace>,
) -> (Layout, u64) {
    let takes_blobs = takes_new_blobs(placement);
    let open = || placement.volumes.values().filter(|volume| takes_blobs(volume));
    let layout = |volume: &VolumeRecord| {
        let up = volume.holders.iter().filter(|node| is_up(**node)).count();
        let needed =
            if volume.data_shards > 0 { usize::from(volume.data_shards) + 1 } else { majority(volume.holders.len()) };
        let is_chosen = up >= needed && volume.data_shards <= code.data_shards_max().into();
        is_chosen.then_some(Layout { data: volume.data_shards.max(1).into(), width: up as u64 })
    };
    // Before there are volumes, the bytes are stored with the groups.
    let voters = placement.groups.values().map(|group| group.voters.len() as u64).min().unwrap_or(1);
    let layout = open().filter_map(layout).max().unwrap_or(Layout { data: 1, width: voters });
    let holders: BTreeSet<NodeId> = open().flat_map(|volume| volume.target.iter().copied()).collect();
    let members = || placement.nodes.values().filter(|record| record.state != NodeState::Removed);
    let by_host = members().map(|record| record.host).collect::<BTreeSet<HostId>>().len() >= HOSTS_MIN;
    // An SSD gets volumes when the hard disks beside it fill up.
    let hosts: BTreeSet<HostId> =
        members().filter(|record| holders.contains(&record.node)).map(|record| record.host).collect();
    let is_ssd = |node: NodeId| placement.roles.get(&node).is_some_and(|role| !role.is_metadata_only);
    let mut free: BTreeMap<u64, u64> = BTreeMap::new();
    for record in members().filter(|record| record.state == NodeState::Active) {
        let is_reserved_ssd = is_ssd(record.node) && hosts.contains(&record.host);
        let is_used = holders.is_empty() || holders.contains(&record.node) || is_reserved_ssd;
        let space = spaces.get(&record.node).filter(|space| space.takes_objects && is_used);
        *free.entry(if by_host { record.host.0 } else { record.node.0 }).or_default() +=
            space.map_or(0, |space| space.free_bytes);
    }
    (layout, layout.data * capacity_of_each_holder(free.into_values().collect(), layout.width))
}

/// Returns how many bytes each of `width` holders can store. Each byte needs space on `width` disks or hosts, so what
/// one of them has beyond the others cannot all be used.
fn capacity_of_each_holder(mut free: Vec<u64>, width: u64) -> u64 {
    free.sort_unstable_by(|a, b| b.cmp(a));
    let without = |largest: u64| free.iter().skip(largest as usize).sum::<u64>() / (width - largest);
    (0..width).map(without).min().unwrap_or(0)
}

#[cfg(test)]
mod safety_test;
