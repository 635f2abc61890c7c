//! Computes how many disks, hosts and zones may fail at this moment, what is being copied, and how much more users can
//! store. The code is pure: the caller says which replicas work, and how much free space each disk has.
//!
//! Invariant: whenever this says N, any N can fail (docs/internals/safety.md).

pub(super) mod failures;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use onggi_types::layout::{Code, Tolerance};

use crate::client::placement::Placement;
use crate::data::{Condition, DiskSpace, Incoming, ReplicaMap, ReplicaSet, choose_volume};
use crate::id::{GroupId, HostId, NodeId, VolumeId};
use crate::metadata::membership::groups::majority;
use crate::metadata::membership::{HOSTS_MIN, NodeRecord, NodeState};
use crate::metadata::volume::tolerance::FailureTolerance;
use crate::metadata::volume::{VolumeRecord, domains_missing};
use crate::placement::planner::{Mirror, NodeView, keeps_three_hosts};
use crate::placement::safety::failures::{DomainKind, HealthyNodes, holders_to_read};
use crate::placement::volumes::{Capacity, DiskView, VolumeGoal};
use crate::placement::{takes_new_blobs, tolerance, volumes};

/// Unusable space is worth a warning from 1/N of all space on.
const UNUSABLE_SPACE_DIVISOR: u64 = 10;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Safety {
    /// How many disks may fail at once, whichever they are, so that everything can still be read and changed.
    pub disks_may_fail: u64,
    /// How many hosts may fail at once, whichever they are.
    pub hosts_may_fail: u64,
    /// How many zones may fail at once, whichever they are. The hosts without a zone count as one zone.
    pub zones_may_fail: u64,
    /// The aims for the three figures above.
    pub disks_to_tolerate: u64,
    pub hosts_to_tolerate: u64,
    pub zones_to_tolerate: u64,
    /// How many failures the cluster is meant to tolerate: of hosts if at least three vote, and otherwise of disks.
    pub failures_to_tolerate: u64,
    /// Fewer disks may fail than the aim says, but only because directories share a device, or because a single disk
    /// stores objects. No repair changes that.
    pub has_too_few_devices: bool,
    /// The failures that the operator's setting asks for, if the cluster is too small for them.
    pub unmet_tolerance: Option<u64>,
    /// Why the cluster does not aim to survive the loss of a zone, although it has several.
    pub zone_obstacle: Option<ZoneObstacle>,
    /// There are two hosts, of which one stores nothing, because they are not a mirror.
    pub has_idle_host: bool,
    /// How many data disks each of two hosts needs, if the lack of them keeps the hosts from becoming a mirror.
    pub disks_needed_for_mirror: Option<u64>,
    /// The state of the mirror, if the cluster is one (docs/internals/two-machines.md).
    pub mirror: Option<MirrorSafety>,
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
    /// The free space that is left over when no more large bodies fit.
    pub unusable_bytes: u64,
    /// The host with the most unusable space, if so much is unusable that the operator should add disks.
    pub oversized_host: Option<HostId>,
    /// How large bodies are stored at the moment.
    pub layout: Layout,
    /// The operator's code, if bodies are not stored with that code at the moment.
    pub unused_code: Option<Code>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorSafety {
    /// A third host votes, so that either data host may fail without the operator.
    pub has_tiebreaker: bool,
    /// Either data host alone has every acknowledged write, both its metadata and its data. With a tiebreaker,
    /// the newest metadata may be on the tiebreaker instead.
    pub is_complete: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ZoneObstacle {
    /// Some hosts have a zone, and this one has none.
    HostWithoutZone(HostId),
    /// One of two zones has at least half of the voters of every group.
    TwoZones,
    /// The smaller zones have too few hosts or disks. This host is in the zone with the fewest.
    SmallZone(HostId),
    /// The format level is too low to record a tolerance for zones.
    FormatLevel,
}

/// How a body is stored: `data` of `width` holders have the bytes themselves, and the others have copies or parity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Layout {
    pub data: u64,
    pub width: u64,
}

impl Layout {
    /// Returns whether this is the layout that the operator's code asks for.
    fn meets(self, code: Code) -> bool {
        let has_parity = |parity: u8| self.width >= self.data + u64::from(parity);
        match code {
            Code::Auto | Code::Copies => true,
            Code::Shards { data, parity } => self.data == u64::from(data) && has_parity(parity),
            Code::Parity(parity) => self.data > 1 && has_parity(parity),
        }
    }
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
        let healthy = HealthyNodes::new(placement, condition);
        let is_up = |node: NodeId| healthy.contains(node);
        let spaces = healthy.spaces(space);
        let members = || placement.nodes.values().filter(|record| record.state != NodeState::Removed);
        let takes_blobs = takes_new_blobs(placement);
        let open: Vec<&VolumeRecord> = placement.volumes.values().filter(|volume| takes_blobs(volume)).collect();
        let to_fetch = bytes_to_fetch(placement, &spaces);
        let layout = layout_in_use(placement, &open, options.code, &healthy, &spaces);
        let capacity = capacity_for_users(placement, options.code, &spaces);
        let is_unavailable = |volume: &&VolumeRecord| {
            volume.holders.iter().filter(|node| is_up(**node)).count() < holders_to_read(volume)
        };
        let volumes_unavailable = placement.volumes.values().filter(is_unavailable).count() as u64;
        let (nodes, _) = nodes_and_home(placement);
        let mirror = Mirror::find(placement, &nodes);
        let aim = reachable_aim(placement, &nodes, mirror);
        let may_fail = |kind: DomainKind| healthy.may_fail(kind, &open, mirror);
        let zones_may_fail = may_fail(DomainKind::Zone);
        let could_aim_for_zones = mirror.is_none() || aim.hosts > 0 && zones_may_fail == 0;
        let member_hosts = members().map(|record| record.host).collect::<BTreeSet<_>>().len();
        let has_several_disks = members().count() > 1;
        let disks_may_fail = may_fail(DomainKind::Disk);
        let disks_to_tolerate = if has_several_disks { u64::from(aim.disks) } else { 0 };
        let is_met_by_directories = || {
            healthy.share_a_device(placement.nodes.keys().copied())
                && may_fail(DomainKind::Directory) >= disks_to_tolerate
        };
        Self {
            disks_may_fail,
            hosts_may_fail: may_fail(DomainKind::Host),
            zones_may_fail,
            disks_to_tolerate,
            hosts_to_tolerate: aim.hosts.into(),
            zones_to_tolerate: aim.zones.into(),
            failures_to_tolerate: if has_several_disks { aim.failures().into() } else { 0 },
            has_too_few_devices: disks_may_fail < disks_to_tolerate
                && (mirror.is_none() && has_one_domain(placement) || is_met_by_directories()),
            unmet_tolerance: unmet_tolerance(aim, options),
            zone_obstacle: if could_aim_for_zones { zone_obstacle(placement) } else { None },
            has_idle_host: member_hosts == HOSTS_MIN - 1 && mirror.is_none(),
            disks_needed_for_mirror: tolerance::disks_needed_for_mirror(placement.tolerance(), &nodes).map(u64::from),
            mirror: mirror.map(|mirror| MirrorSafety {
                has_tiebreaker: mirror.has_tiebreaker,
                is_complete: healthy.is_complete(mirror),
            }),
            fast_disks_missing: fast_disks_missing(placement, mirror, is_up),
            hard_disks_missing: if mirror.is_some() { 0 } else { hard_disks_missing(placement, options.tolerance) },
            volumes_moving: placement.volumes.values().filter(|volume| !volume.is_settled()).count() as u64,
            bytes_moving: to_fetch.iter().sum(),
            seconds_left: to_fetch
                .iter()
                .max()
                .map_or(0, |bytes| bytes.div_ceil(options.repair_bytes_per_second.max(1))),
            domains_missing: domains_missing(placement.nodes.values(), placement.volumes.values(), is_up),
            volumes_unavailable,
            available_bytes: capacity.usable_bytes,
            unusable_bytes: capacity.unusable_bytes.values().sum(),
            oversized_host: oversized_host(placement, &capacity, &spaces),
            layout,
            unused_code: if layout.meets(options.code) { None } else { Some(options.code) },
        }
    }
}

/// Returns the recorded tolerance, without the losses that the groups cannot survive on two hosts. No repair would
/// reach such an aim.
fn reachable_aim(placement: &Placement, nodes: &[NodeView], mirror: Option<Mirror>) -> FailureTolerance {
    let recorded = placement.tolerance();
    if placement.domain_tolerance.is_none() || keeps_three_hosts(nodes) {
        return recorded;
    }
    let disks_max = mirror.map_or(usize::MAX, |mirror| mirror.disk_failures_max(nodes));
    FailureTolerance { disks: disks_max.min(recorded.disks.into()) as u16, hosts: 0, zones: 0 }
}

fn unmet_tolerance(aim: FailureTolerance, options: SafetyOptions) -> Option<u64> {
    let wanted: u16 = match options.tolerance {
        Tolerance::Auto | Tolerance::One => return None,
        Tolerance::Two => 2,
        Tolerance::Three => 3,
    };
    // A code like MinIO's `EC:3` counts disks, however many hosts there are.
    let tolerated = if matches!(options.code, Code::Parity(_)) { aim.disks } else { aim.failures() };
    (tolerated < wanted).then_some(wanted.into())
}

/// Returns the nodes that are meant to hold data, up or not.
pub(super) fn active_nodes(placement: &Placement) -> impl Iterator<Item = &NodeRecord> {
    placement.nodes.values().filter(|record| record.state == NodeState::Active && record.weight > 0)
}

fn zone_obstacle(placement: &Placement) -> Option<ZoneObstacle> {
    let mut zones: BTreeMap<&str, Vec<HostId>> = BTreeMap::new();
    for record in active_nodes(placement) {
        zones.entry(record.zone.as_str()).or_default().push(record.host);
    }
    let aim = placement.tolerance();
    if zones.len() < 2 || aim.hosts == 0 || aim.zones > 0 {
        return None;
    }
    if let Some(host) = zones.get("").and_then(|hosts| hosts.first()) {
        return Some(ZoneObstacle::HostWithoutZone(*host));
    }
    if zones.len() == 2 {
        return Some(ZoneObstacle::TwoZones);
    }
    if placement.domain_tolerance.is_none() {
        return Some(ZoneObstacle::FormatLevel);
    }
    let smallest = zones.values().min_by_key(|disks| (disks.iter().collect::<BTreeSet<_>>().len(), disks.len()))?;
    smallest.first().copied().map(ZoneObstacle::SmallZone)
}

/// Returns all nodes as if they were up, and the host that has the groups while there are fewer than three.
fn nodes_and_home(placement: &Placement) -> (Vec<NodeView>, Option<HostId>) {
    let nodes: Vec<NodeView> =
        placement.nodes.values().map(|record| NodeView::in_placement(placement, record, true)).collect();
    let home = volumes::home_host(&nodes, placement.groups.values().map(|record| record.target.as_slice()));
    (nodes, home)
}

fn has_one_domain(placement: &Placement) -> bool {
    let (nodes, home) = nodes_and_home(placement);
    home.is_some_and(|home| tolerance::failure_domains(&nodes, home) == 1)
}

fn hard_disks_missing(placement: &Placement, setting: Tolerance) -> u64 {
    if setting != Tolerance::Auto || placement.tolerance().disks > 1 || placement.roles.is_empty() {
        return 0;
    }
    let (nodes, home) = nodes_and_home(placement);
    home.map_or(0, |home| tolerance::hard_disks_missing(&nodes, home) as u64)
}

fn fast_disks_missing(placement: &Placement, mirror: Option<Mirror>, is_up: impl Fn(NodeId) -> bool) -> u64 {
    // The disk of a tiebreaker is a metadata disk for another reason than speed.
    let is_on_tiebreaker = |node: &NodeId| {
        mirror.zip(placement.nodes.get(node)).is_some_and(|(mirror, record)| mirror.is_tiebreaker(record.host))
    };
    if placement.roles.keys().all(is_on_tiebreaker) {
        return 0;
    }
    let owner_groups = placement.groups.values().filter(|record| record.group != GroupId::SYSTEM);
    let voters = owner_groups.map(|record| record.target.len()).max().unwrap_or(1);
    let voters_per_host = if mirror.is_some_and(|mirror| !mirror.has_tiebreaker) {
        voters.div_ceil(2)
    } else {
        placement.tolerance().limits(voters.saturating_sub(majority(voters))).per_host.max(1)
    };
    let mut by_host: BTreeMap<HostId, usize> = BTreeMap::new();
    for record in placement.fast_nodes().filter(|node| is_up(*node)).filter_map(|node| placement.nodes.get(&node)) {
        *by_host.entry(record.host).or_default() += 1;
    }
    let fast_voters: usize = by_host.into_values().map(|disks| disks.min(voters_per_host)).sum();
    majority(voters).saturating_sub(fast_voters) as u64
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

/// Returns how a large body is stored at the moment, by choosing a volume as a writer does. In a full cluster, it is the
/// layout that would be used if there were space.
fn layout_in_use(
    placement: &Placement,
    open: &[&VolumeRecord],
    code: Code,
    healthy: &HealthyNodes<'_>,
    spaces: &BTreeMap<NodeId, DiskSpace>,
) -> Layout {
    let nodes: Vec<NodeId> = placement.nodes.keys().copied().collect();
    let open: BTreeSet<VolumeId> = open.iter().map(|volume| volume.volume).collect();
    let map = ReplicaMap::new(placement.map.clone(), placement.groups.values().map(ReplicaSet::from), nodes)
        .with_failure_domains(healthy.domains.clone())
        .with_volumes(placement.volumes.values())
        .with_new_blobs_in(|volume| open.contains(&volume));
    let choose = |spaces: &BTreeMap<NodeId, DiskSpace>| {
        let disk_status = |node: NodeId| (healthy.contains(node), spaces.get(&node).copied());
        choose_volume(&map, code, code.data_shards_max().into(), &disk_status, || 0).ok()
    };
    match choose(spaces).or_else(|| choose(&BTreeMap::new())) {
        Some(set) => {
            let up = set.holders.iter().filter(|node| healthy.contains(**node)).count();
            Layout { data: set.read_quorum() as u64, width: up as u64 }
        }
        None => {
            // Before there are volumes, the bytes are stored with the groups.
            let voters = placement.groups.values().map(|group| group.voters.len() as u64).min();
            Layout { data: 1, width: voters.unwrap_or(1) }
        }
    }
}

/// Returns what the planner can make of the free space of the disks that work.
fn capacity_for_users(placement: &Placement, code: Code, spaces: &BTreeMap<NodeId, DiskSpace>) -> Capacity {
    let (nodes, Some(home)) = nodes_and_home(placement) else { return Capacity::default() };
    let disk = |node: NodeView| {
        let space = spaces.get(&node.node).copied();
        DiskView { node, is_away: space.is_none(), space }
    };
    let disks: Vec<DiskView> = nodes.into_iter().map(disk).collect();
    let has_domain_layouts = placement.domain_tolerance.is_some();
    volumes::capacity(&disks, VolumeGoal { home, code, tolerance: placement.tolerance(), has_domain_layouts })
}

/// Returns the host with the most unusable space, if much is unusable. Space that is unusable only because a disk is
/// down is no reason to add disks.
fn oversized_host(placement: &Placement, capacity: &Capacity, spaces: &BTreeMap<NodeId, DiskSpace>) -> Option<HostId> {
    let mut all_bytes = 0;
    let mut unusable: BTreeMap<HostId, u64> = BTreeMap::new();
    for record in active_nodes(placement) {
        let space = spaces.get(&record.node)?;
        all_bytes += space.free_bytes + space.used_bytes;
        *unusable.entry(record.host).or_default() += capacity.unusable_bytes.get(&record.node).copied().unwrap_or(0);
    }
    if unusable.values().sum::<u64>() <= all_bytes / UNUSABLE_SPACE_DIVISOR {
        return None;
    }
    unusable.into_iter().max_by_key(|(_, bytes)| *bytes).map(|(host, _)| host)
}

#[cfg(test)]
mod safety_test;
