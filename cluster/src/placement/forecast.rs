//! Predicts what a cluster of given disks, hosts and zones would store and survive, for `onggi admin plan`. The code
//! is pure.
//!
//! Invariant: it has no rules of its own. It runs the planners on an empty cluster until they are content, and reads
//! the result as the status does.

use std::collections::BTreeMap;

use crate::client::disk_roles::roles;
use crate::client::placement::Placement;
use crate::data::{Condition, DiskSpace, Incoming};
use crate::id::{HostId, NodeId, OwnerKey, VolumeId};
use crate::metadata::membership::disk_kind::{DiskKind, DiskKindRecord};
use crate::metadata::membership::partition_map::PartitionMap;
use crate::metadata::membership::{GroupRecord, HOSTS_MIN, NodeRecord, NodeState, RangeRecord};
use crate::metadata::volume::{Holds, VolumeRecord};
use crate::placement::planner::{self, GroupView, NodeView};
use crate::placement::safety::active_nodes;
use crate::placement::safety::failures::HealthyNodes;
use crate::placement::tolerance::{
    MIRROR_HOSTS, domain_tolerance, failures_to_keep, has_disks_for_mirror, volume_hosts,
};
use crate::placement::volumes::{self, DiskView, VolumeGoal, VolumeStep};
use crate::placement::{Safety, SafetyOptions};
use crate::shared::SharedMap;

/// The default number of groups. All groups follow the same rules, so the number does not change the result.
const GROUPS: u32 = 16;
/// The planners settle within a few rounds, except that some volumes are created one at a time.
const ROUNDS_MAX: usize = 256;
/// Volumes are planned for disks of which 1/N is used, because empty disks get only their first few volumes.
const USED_DIVISOR: u64 = 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedHost {
    pub host: HostId,
    pub zone: String,
    pub disks: Vec<PlannedDisk>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedDisk {
    pub bytes: u64,
    pub kind: DiskKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Forecast {
    /// The status of the cluster while it is empty and healthy.
    pub safety: Safety,
    /// The voters of the smallest group.
    pub voters: u64,
    /// The rebuild of the largest disk, if a disk may fail.
    pub disk_rebuild: Option<Rebuild>,
    /// The rebuild of the largest host, if a host may fail.
    pub host_rebuild: Option<Rebuild>,
}

/// The rebuild of disks that were as full as they can get, at the rate of repairs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rebuild {
    pub seconds: u64,
    /// The remaining disks have no place for the data, so the time counts from the arrival of new disks.
    pub needs_replacement: bool,
}

impl Forecast {
    /// The time that planning takes grows with the square of the disks.
    pub const DISKS_MAX: usize = 512;
    /// With this limit, no sum of sizes overflows.
    pub const DISK_BYTES_MAX: u64 = 1 << 50;

    /// Plans a cluster. `spans_hosts` says that it already has its data on several hosts. The error is a sentence for
    /// the operator.
    pub fn compute(hosts: &[PlannedHost], options: SafetyOptions, spans_hosts: bool) -> Result<Self, String> {
        let disks = || hosts.iter().flat_map(|host| &host.disks);
        if disks().count() > Self::DISKS_MAX {
            return Err(format!("a plan can have at most {} disks", Self::DISKS_MAX));
        }
        if disks().any(|disk| disk.bytes > Self::DISK_BYTES_MAX) {
            return Err("a disk can have at most 1 PiB".into());
        }
        let Some(home) = hosts.iter().find(|host| host.disks.iter().any(|disk| disk.kind != DiskKind::Metadata)) else {
            return Err("a cluster needs at least one disk that stores objects".into());
        };
        let mut model = Model::new(hosts, home.host, options, spans_hosts);
        if !(model.settle_volumes() && model.settle_groups()) {
            return Err("the planner finds no stable placement for these disks: please report this as a bug".into());
        }
        let healthy = |_| Some(Condition { is_complete: true, ..Condition::default() });
        let safety = Safety::compute(&model.placement, options, healthy, |node| model.spaces.get(&node).copied());
        let rebuild = |may_fail: u64, lost: Vec<NodeId>| {
            (may_fail > 0).then(|| model.rebuild(&lost, safety.layout.data, options.repair_bytes_per_second))
        };
        let stored = model.stored_bytes();
        let largest_disk = stored.iter().max_by_key(|(_, bytes)| **bytes).map(|(node, _)| *node);
        let bytes_of = |nodes: &Vec<NodeId>| nodes.iter().filter_map(|node| stored.get(node)).sum::<u64>();
        let largest_host = hosts.iter().map(|host| model.nodes_of(host.host)).max_by_key(bytes_of);
        Ok(Self {
            safety,
            voters: model.placement.groups.values().map(|group| group.voters.len() as u64).min().unwrap_or(0),
            disk_rebuild: rebuild(safety.disks_may_fail, largest_disk.into_iter().collect()),
            host_rebuild: rebuild(safety.hosts_may_fail, largest_host.unwrap_or_default()),
        })
    }
}

/// A cluster in which every move completes at once.
struct Model {
    placement: Placement,
    spaces: BTreeMap<NodeId, DiskSpace>,
    goal: VolumeGoal,
}

impl Model {
    fn new(hosts: &[PlannedHost], home: HostId, options: SafetyOptions, spans_hosts: bool) -> Self {
        let mut nodes = BTreeMap::new();
        let mut disk_kinds = BTreeMap::new();
        let mut spaces = BTreeMap::new();
        let disks = hosts.iter().flat_map(|host| host.disks.iter().map(move |disk| (host, disk)));
        for (node, (host, disk)) in (1..).map(NodeId).zip(disks) {
            nodes.insert(node, node_record(node, host));
            disk_kinds.insert(node, DiskKindRecord { node, kind: disk.kind, free_bytes_needed: None });
            let space = DiskSpace {
                free_bytes: disk.bytes,
                used_bytes: 0,
                total_bytes: disk.bytes,
                takes_objects: disk.bytes > 0,
                incoming: Incoming::default(),
            };
            spaces.insert(node, space);
        }
        let founder = nodes.values().find(|record| record.host == home).map_or(NodeId::FOUNDER, |record| record.node);
        let mut placement = Placement::single_node(PartitionMap::even(GROUPS), founder);
        placement.roles = roles(&nodes, &disk_kinds).into();
        placement.nodes = nodes.into();
        placement.disk_kinds = disk_kinds.into();
        let views = node_views(&placement, &[]);
        let mut kept = placement.tolerance();
        if planner::member_hosts(&views) < HOSTS_MIN {
            kept.disks = failures_to_keep(kept.disks.into(), &views, placement.fast_nodes().count()) as u16;
        }
        let mut tolerance = domain_tolerance(options.tolerance, kept, options.code, &views, home);
        let has_two_hosts = tolerance.hosts == 0 && volume_hosts(&views).len() == MIRROR_HOSTS;
        if has_two_hosts && (spans_hosts || has_disks_for_mirror(tolerance, &views)) {
            // The forecast is for the time after `cluster.mirror_after`.
            tolerance.hosts = 1;
            tolerance = domain_tolerance(options.tolerance, tolerance, options.code, &views, home);
        }
        placement.failures_to_tolerate = tolerance.failures().into();
        placement.domain_tolerance = Some(tolerance);
        Self { placement, spaces, goal: VolumeGoal { home, code: options.code, tolerance, has_domain_layouts: true } }
    }

    fn nodes_of(&self, host: HostId) -> Vec<NodeId> {
        self.placement.nodes.values().filter(|record| record.host == host).map(|record| record.node).collect()
    }

    fn disk_views(&self, lost: &[NodeId]) -> Vec<DiskView> {
        let disk = |node: NodeView| DiskView { is_away: !node.up, space: self.spaces.get(&node.node).copied(), node };
        node_views(&self.placement, lost).into_iter().map(disk).collect()
    }

    fn volume_steps(&self, volumes: &SharedMap<VolumeId, VolumeRecord>, lost: &[NodeId]) -> Vec<VolumeStep> {
        let records: Vec<VolumeRecord> = volumes.values().cloned().collect();
        let mut disks = self.disk_views(lost);
        for space in disks.iter_mut().filter_map(|disk| disk.space.as_mut()) {
            space.used_bytes = space.total_bytes / USED_DIVISOR;
            space.free_bytes = space.total_bytes - space.used_bytes;
        }
        volumes::steps(&disks, self.goal, &records)
    }

    fn next_volume(&self) -> VolumeId {
        VolumeId(self.placement.volumes.last_key().map_or(1, |last| last.0 + 1))
    }

    /// Carries out the steps of the volume planner. Returns whether they came to an end.
    fn settle_volumes(&mut self) -> bool {
        for _ in 0..ROUNDS_MAX {
            let steps = self.volume_steps(&self.placement.volumes, &[]);
            if steps.is_empty() {
                return true;
            }
            for step in steps {
                match step {
                    VolumeStep::Create { data_shards, holders } => {
                        for holders in holders {
                            let volume = self.next_volume();
                            self.placement.volumes.insert(volume, VolumeRecord::settled(volume, holders, data_shards));
                        }
                    }
                    VolumeStep::SetTarget { volume, target, .. } => {
                        move_to(&mut self.placement.volumes, volume, target);
                    }
                }
            }
        }
        false
    }

    /// Moves the groups to their targets. Returns whether the targets came to rest.
    fn settle_groups(&mut self) -> bool {
        // As in a new cluster, a volume takes over the blobs of release 0.1.0, so that groups are free to move.
        let replicated =
            self.placement.volumes.values().find(|volume| volume.data_shards == 0 && volume.tier.is_none());
        let Some(holders) = replicated.map(|volume| volume.holders.clone()) else { return false };
        let volume = self.next_volume();
        let owners = RangeRecord { first: OwnerKey(0), last: OwnerKey(u64::MAX) };
        let holds = Holds::Old { owners, part: 0, parts: 1 };
        self.placement.volumes.insert(volume, VolumeRecord { holds, ..VolumeRecord::settled(volume, holders, 0) });

        for _ in 0..ROUNDS_MAX {
            let groups = self.placement.groups.values().map(GroupView::from_record).collect();
            let targets = planner::targets(node_views(&self.placement, &[]), groups, &self.placement);
            if targets.iter().all(|(group, target)| self.placement.voters(*group) == target.as_slice()) {
                return true;
            }
            for (group, target) in targets {
                self.placement.groups.insert(group, GroupRecord::settled(group, target));
            }
        }
        false
    }

    /// Returns the bytes on each disk that stores objects, when the cluster is full.
    fn stored_bytes(&self) -> BTreeMap<NodeId, u64> {
        let unusable = volumes::capacity(&self.disk_views(&[]), self.goal).unusable_bytes;
        let has_volumes = |node: &NodeId| self.placement.volumes.values().any(|volume| volume.holders.contains(node));
        let stored = |(node, space): (&NodeId, &DiskSpace)| {
            (*node, space.total_bytes.saturating_sub(unusable.get(node).copied().unwrap_or(0)))
        };
        self.spaces.iter().filter(|(node, _)| has_volumes(node)).map(stored).collect()
    }

    /// Returns the volumes after the planner has rebuilt what it can of the `lost` disks, which may take several rounds.
    fn rebuilt_volumes(&self, lost: &[NodeId]) -> SharedMap<VolumeId, VolumeRecord> {
        let mut volumes = self.placement.volumes.clone();
        for _ in 0..ROUNDS_MAX {
            let mut has_moved = false;
            for step in self.volume_steps(&volumes, lost) {
                if let VolumeStep::SetTarget { volume, target, .. } = step {
                    move_to(&mut volumes, volume, target);
                    has_moved = true;
                }
            }
            if !has_moved {
                break;
            }
        }
        volumes
    }

    /// Asks the planner where the large objects of the `lost` disks go. They are in the volumes with `data_shards`, of
    /// which copies have 1. The rebuild takes as long as the disk that gets most.
    fn rebuild(&self, lost: &[NodeId], data_shards: u64, bytes_per_second: u64) -> Rebuild {
        let rebuilt = self.rebuilt_volumes(lost);
        let stored = self.stored_bytes();
        let lost_bytes = || lost.iter().filter_map(|node| stored.get(node)).copied();
        let mut lost_shards: u64 = 0;
        let mut incoming: BTreeMap<NodeId, u64> = BTreeMap::new();
        let mut needs_replacement = false;
        for volume in self.placement.volumes.values() {
            let shards = volume.holders.iter().filter(|node| lost.contains(node)).count() as u64;
            if shards == 0 || u64::from(volume.data_shards.max(1)) != data_shards {
                continue;
            }
            lost_shards += shards;
            let target = rebuilt.get(&volume.volume).unwrap_or(volume).target.clone();
            needs_replacement |= target.iter().any(|node| lost.contains(node));
            let moving = VolumeRecord { target, ..volume.clone() };
            moving.newcomers().for_each(|node| *incoming.entry(node).or_default() += 1);
        }
        let bytes = match incoming.into_values().max() {
            Some(shards) if !needs_replacement => lost_bytes().sum::<u64>() / lost_shards.max(1) * shards,
            _ => lost_bytes().max().unwrap_or(0),
        };
        Rebuild { seconds: bytes.div_ceil(bytes_per_second.max(1)), needs_replacement }
    }
}

fn move_to(volumes: &mut SharedMap<VolumeId, VolumeRecord>, volume: VolumeId, target: Vec<NodeId>) {
    if let Some(record) = volumes.get_mut(&volume) {
        record.holders.clone_from(&target);
        record.target = target;
    }
}

fn node_views(placement: &Placement, lost: &[NodeId]) -> Vec<NodeView> {
    let view = |record: &NodeRecord| NodeView::in_placement(placement, record, !lost.contains(&record.node));
    placement.nodes.values().map(view).collect()
}

fn node_record(node: NodeId, host: &PlannedHost) -> NodeRecord {
    NodeRecord {
        node,
        host: host.host,
        disk: [0; 16],
        peer_address: String::new(),
        web_address: String::new(),
        s3_address: String::new(),
        zone: host.zone.clone(),
        weight: 100,
        state: NodeState::Active,
        joined_ms: 0,
        release: String::new(),
    }
}

/// The disks and settings of a running cluster, from which the forecast of a change starts.
#[derive(Clone, Debug)]
pub struct Inventory {
    pub disks: Vec<InventoryDisk>,
    /// The bytes of users, if all data is stored like new large bodies.
    pub stored_bytes: u64,
    pub options: SafetyOptions,
    /// The data is on several hosts, so any two that remain are a mirror.
    pub spans_hosts: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InventoryDisk {
    pub node: NodeId,
    pub host: HostId,
    pub zone: String,
    pub kind: DiskKind,
    /// The space for objects, used or free. `None` if the disk is down.
    pub bytes: Option<u64>,
}

impl Inventory {
    pub fn collect(
        placement: &Placement,
        options: SafetyOptions,
        condition: impl Fn(NodeId) -> Option<Condition>,
        space: impl Fn(NodeId) -> Option<DiskSpace>,
    ) -> Self {
        let layout = Safety::compute(placement, options, &condition, &space).layout;
        let spaces = HealthyNodes::new(placement, condition).spaces(space);
        let disk = |record: &NodeRecord| InventoryDisk {
            node: record.node,
            host: record.host,
            zone: record.zone.clone(),
            kind: placement.disk_kinds.get(&record.node).map_or(DiskKind::Unknown, |record| record.kind),
            bytes: spaces.get(&record.node).map(|space| space.free_bytes + space.used_bytes),
        };
        let used_bytes: u64 = spaces.values().map(|space| space.used_bytes).sum();
        let stored_bytes = used_bytes / layout.width.max(1) * layout.data;
        let spans_hosts = placement.tolerance().hosts > 0;
        Self { disks: active_nodes(placement).map(disk).collect(), stored_bytes, options, spans_hosts }
    }
}
