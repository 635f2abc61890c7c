//! A model of a cluster at format level 4. It plans in rounds like the rebalancer, completes moves one disk at a time,
//! and checks the invariants of docs/internals/codes.md after every step.

use std::collections::{BTreeMap, BTreeSet};

use onggi_types::layout::{Code, Tolerance};

use super::Machines;
use crate::client::placement::Placement;
use crate::data::DiskSpace;
use crate::id::{HostId, NodeId, VolumeId};
use crate::metadata::membership::groups::majority;
use crate::metadata::volume::VolumeRecord;
use crate::metadata::volume::tolerance::{FailureTolerance, Location};
use crate::placement::planner::{NodeState, NodeView};
use crate::placement::tolerance::{MIRROR_HOSTS, domain_tolerance, volume_hosts};
use crate::placement::volumes::codes::{Shards, code_of};
use crate::placement::volumes::{
    DiskView, Sizes, VolumeStep, advance_recodings, begin_recodings, steps, takes_new_blobs,
};

const DISK_BYTES: u64 = 1 << 40;
const ROUNDS_MAX: usize = 500;
/// The rounds after which the remaining host of a mirror must have a volume for new blobs.
const MIRROR_ROUNDS_MAX: usize = 2;

pub(super) struct Cluster {
    pub machines: Machines,
    pub setting: Tolerance,
    /// The bytes of the objects in each volume, which are all large.
    pub bytes: BTreeMap<VolumeId, u64>,
}

impl Cluster {
    /// Creates a cluster without volumes. Each item of `hosts` gives the number of disks of one host.
    pub fn new(hosts: &[u64], setting: Tolerance, code: Code) -> Self {
        let machines = Machines { code, ..Machines::new(hosts) };
        let mut cluster = Self { machines, setting, bytes: BTreeMap::new() };
        cluster.set_free_percent(&cluster.hosts(), 100);
        cluster
    }

    /// Creates a cluster with the default settings, and its volumes.
    pub fn settled(hosts: &[u64]) -> Self {
        let mut cluster = Self::new(hosts, Tolerance::Auto, Code::Auto);
        cluster.settle();
        cluster
    }

    /// Returns the active hosts.
    pub fn hosts(&self) -> Vec<HostId> {
        let hosts: BTreeSet<HostId> = self.active().map(|node| node.host).collect();
        hosts.into_iter().collect()
    }

    fn active(&self) -> impl Iterator<Item = &NodeView> {
        self.machines.disks.iter().map(|disk| &disk.node).filter(|node| node.state == NodeState::Active)
    }

    pub fn change(&mut self, hosts: &[HostId], change: impl Fn(&mut DiskView)) {
        self.machines.disks.iter_mut().filter(|disk| hosts.contains(&disk.node.host)).for_each(change);
    }

    pub fn set_free_percent(&mut self, hosts: &[HostId], percent: u64) {
        let free_bytes = DISK_BYTES * percent / 100;
        let space = DiskSpace {
            free_bytes,
            used_bytes: DISK_BYTES - free_bytes,
            total_bytes: DISK_BYTES,
            takes_objects: percent > 0,
            incoming: Default::default(),
        };
        self.change(hosts, |disk| disk.space = Some(space));
    }

    /// Puts the hosts into three zones in turn.
    pub fn set_zones(&mut self) {
        for (number, host) in self.hosts().into_iter().enumerate() {
            self.change(&[host], |disk| disk.node.zone = format!("zone-{}", number % 3));
        }
    }

    /// Adds a host disk by disk, and plans after each.
    pub fn add_host(&mut self, disks: u64, zone: &str) {
        let host = self.machines.disks.len() as u64 + 1;
        for _ in 0..disks {
            self.machines.add_disk(host);
            self.change(&[HostId(host)], |disk| disk.node.zone = zone.to_owned());
            self.set_free_percent(&[HostId(host)], 100);
            self.settle();
        }
    }

    pub fn go_away(&mut self, hosts: &[HostId]) {
        self.change(hosts, |disk| disk.is_away = true);
        self.settle();
    }

    /// Lets the hosts stay away until they count as gone.
    pub fn lose(&mut self, hosts: &[HostId]) {
        self.go_away(hosts);
        self.change(hosts, |disk| disk.node.up = false);
        self.settle();
    }

    pub fn bring_back(&mut self, hosts: &[HostId]) {
        self.change(hosts, |disk| {
            disk.node.up = true;
            disk.is_away = false;
        });
        self.settle();
    }

    /// Drains a host, checks that it is empty, and removes it.
    pub fn remove(&mut self, host: HostId) {
        self.change(&[host], |disk| disk.node.state = NodeState::Draining);
        self.settle();
        self.assert_safe();
        self.change(&[host], |disk| disk.node.state = NodeState::Removed);
        self.settle();
    }

    /// Writes large objects to the open volumes of this code.
    pub fn write_to(&mut self, code: Shards) {
        for volume in self.machines.volumes.iter().filter(|volume| volume.is_open() && code_of(volume) == code) {
            *self.bytes.entry(volume.volume).or_default() += 1 << 20;
        }
    }

    /// Writes large objects with the widest code that is possible.
    pub fn write(&mut self) {
        let widest = self.writable_codes().pop().expect("a volume takes blobs");
        self.write_to(widest);
    }

    /// Returns the codes of the volumes that take new blobs on all their disks.
    pub fn writable_codes(&self) -> Vec<Shards> {
        let placement = self.machines.placement();
        let takes_blobs = takes_new_blobs(&placement);
        let can_write = |node: &NodeId| self.is_present(*node) && self.disk(*node).space.unwrap().takes_objects;
        let volumes = self.machines.volumes.iter();
        let writable = volumes.filter(|volume| takes_blobs(volume) && volume.holders.iter().all(can_write));
        writable.map(code_of).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Returns the codes of the volumes that have objects.
    pub fn stored_codes(&self) -> Vec<Shards> {
        let stored = self.machines.volumes.iter().filter(|volume| self.bytes.contains_key(&volume.volume));
        stored.map(code_of).collect::<BTreeSet<_>>().into_iter().collect()
    }

    pub fn erasure_coded(&self) -> impl Iterator<Item = &VolumeRecord> {
        self.machines.volumes.iter().filter(|volume| volume.data_shards > 0)
    }

    pub fn tolerance(&self) -> FailureTolerance {
        self.machines.goal().tolerance
    }

    fn disk(&self, node: NodeId) -> &DiskView {
        &self.machines.disks[node.0 as usize - 1]
    }

    pub fn is_present(&self, node: NodeId) -> bool {
        !self.disk(node).is_away
    }

    /// Runs rounds until one changes nothing.
    pub fn settle(&mut self) {
        let nodes: Vec<NodeView> = self.machines.disks.iter().map(|disk| disk.node.clone()).collect();
        let goal = self.machines.goal();
        self.machines.recorded = Some(domain_tolerance(self.setting, goal.tolerance, goal.code, &nodes, goal.home));
        let has_mirror_layout = volume_hosts(&nodes).len() == MIRROR_HOSTS
            || self.machines.replicated_volumes().any(|volume| volume.target.len() == MIRROR_HOSTS);
        let has_outage = self.machines.disks.iter().any(|disk| disk.is_away);
        let first_checked = if has_mirror_layout && has_outage { MIRROR_ROUNDS_MAX } else { 0 };
        for round in 0..ROUNDS_MAX {
            if round >= first_checked {
                self.assert_writes_are_safe_and_possible();
            }
            let before = self.machines.volumes.clone();
            self.round(round);
            if self.machines.volumes == before {
                self.assert_writes_are_safe_and_possible();
                return;
            }
        }
        panic!("planning does not end");
    }

    fn round(&mut self, round: usize) {
        let goal = self.machines.goal();
        let steps = steps(&self.machines.disks, goal, &self.machines.volumes);
        let is_idle = steps.is_empty();
        self.checked(|machines| steps.into_iter().for_each(|step| apply_step(&mut machines.volumes, step)));
        self.checked(|Machines { disks, volumes, .. }| {
            volumes.iter_mut().for_each(|volume| finish_one_copy(volume, disks, round));
        });

        let Machines { disks, volumes, .. } = &self.machines;
        let mut changes = advance_recodings(disks, goal, volumes);
        if is_idle {
            let bytes = |volume: &VolumeRecord| self.bytes.get(&volume.volume).copied().unwrap_or(0);
            let all: BTreeMap<VolumeId, u64> = volumes
                .iter()
                .map(|volume| (volume.volume, bytes(volume) / u64::from(volume.data_shards.max(1))))
                .collect();
            changes.extend(begin_recodings(disks, goal, volumes, &Sizes { all: &all, large: &all }));
        }
        self.checked(|machines| changes.iter().for_each(|change| machines.apply(change)));
    }

    /// Makes a change, and checks that it takes no volume below the tolerance, or below what the volume had.
    fn checked(&mut self, change: impl FnOnce(&mut Machines)) {
        let volumes_before = self.machines.volumes.clone();
        change(&mut self.machines);
        let tolerance = self.tolerance();
        let changed = volumes_before.iter().zip(&self.machines.volumes).filter(|(old, new)| old.holders != new.holders);
        for (old, new) in changed {
            let [before, after] =
                [old, new].map(|volume| self.may_fail(volume, tolerance, |node| self.is_present(node)));
            assert!(after.iter().zip(before).all(|(after, before)| *after >= before), "{tolerance:?}: {old:?} {new:?}");
        }
    }

    /// Returns how many of the tolerated disks, hosts and zones a volume can lose from the holders that count.
    fn may_fail(
        &self,
        volume: &VolumeRecord,
        tolerance: FailureTolerance,
        counts: impl Fn(NodeId) -> bool,
    ) -> [u16; 3] {
        let disks = volume.holders.iter().filter(|node| counts(**node)).map(|node| &self.disk(*node).node);
        let holders: Vec<Location<'_>> =
            disks.map(|view| Location { node: view.node, host: view.host, zone: &view.zone }).collect();
        let survives = |disks, hosts, zones| {
            let lost = FailureTolerance { disks, hosts, zones }.worst_loss(&holders);
            holders.len() - lost >= usize::from(volume.data_shards.max(1))
        };
        [
            (1..=tolerance.disks).filter(|disks| survives(*disks, 0, 0)).count() as u16,
            (1..=tolerance.hosts).filter(|hosts| survives(0, *hosts, 0)).count() as u16,
            (1..=tolerance.zones).filter(|zones| survives(0, 0, *zones)).count() as u16,
        ]
    }

    fn assert_meets(&self, volume: &VolumeRecord, tolerance: FailureTolerance) {
        let FailureTolerance { disks, hosts, zones } = tolerance;
        assert_eq!(self.may_fail(volume, tolerance, |_| true), [disks, hosts, zones], "{volume:?}");
    }

    fn assert_writes_are_safe_and_possible(&self) {
        let placement = self.machines.placement();
        let takes_blobs = takes_new_blobs(&placement);
        for volume in self.erasure_coded().filter(|volume| takes_blobs(volume)) {
            self.assert_meets(volume, placement.tolerance());
        }
        if self.machines.replicated_volumes().next().is_some() {
            let away = self.machines.disks.iter().filter(|disk| disk.is_away).map(|disk| disk.node.node);
            assert!(has_majority(&writable_copies(&placement), &away.collect::<Vec<_>>()), "no volume takes blobs");
        }
    }

    /// Checks a cluster at rest: all volumes are on active disks and meet the tolerance.
    pub fn assert_volumes_are_in_place(&self) {
        let tolerance = self.tolerance();
        for volume in &self.machines.volumes {
            let is_active = volume.nodes().all(|node| self.disk(node).node.state == NodeState::Active);
            assert!(volume.is_settled() && is_active, "{volume:?}");
            self.assert_meets(volume, tolerance);
        }
    }

    /// Like `assert_volumes_are_in_place`. Every tolerated loss must also leave a replicated volume for new blobs.
    pub fn assert_safe(&self) {
        self.assert_volumes_are_in_place();
        let tolerance = self.tolerance();
        let copies = writable_copies(&self.machines.placement());
        let kinds = [
            (self.domains(|view| view.node), tolerance.disks),
            (self.domains(|view| view.host), tolerance.hosts),
            (self.domains(|view| view.zone.clone()), tolerance.zones),
        ];
        for (domains, failures) in kinds {
            for lost in losses(&domains, failures) {
                assert!(has_majority(&copies, &lost), "no volume takes blobs without {lost:?}");
            }
        }
    }

    /// Returns the active disks of each failure domain.
    fn domains<Key: Ord>(&self, key: impl Fn(&NodeView) -> Key) -> Vec<Vec<NodeId>> {
        let mut domains: BTreeMap<Key, Vec<NodeId>> = BTreeMap::new();
        self.active().for_each(|view| domains.entry(key(view)).or_default().push(view.node));
        domains.into_values().collect()
    }
}

/// Returns the disks of every choice of `count` domains.
fn losses(domains: &[Vec<NodeId>], count: u16) -> Vec<Vec<NodeId>> {
    if count == 0 {
        return vec![Vec::new()];
    }
    let mut all = Vec::new();
    for (position, first) in domains.iter().enumerate() {
        for mut lost in losses(&domains[position + 1..], count - 1) {
            lost.extend(first);
            all.push(lost);
        }
    }
    all
}

fn writable_copies(placement: &Placement) -> Vec<Vec<NodeId>> {
    let takes_blobs = takes_new_blobs(placement);
    let writable = placement.volumes.values().filter(|volume| volume.data_shards == 0 && takes_blobs(volume));
    writable.map(|volume| volume.holders.clone()).collect()
}

fn has_majority(placements: &[Vec<NodeId>], lost: &[NodeId]) -> bool {
    placements.iter().any(|copies| copies.iter().filter(|node| !lost.contains(node)).count() >= majority(copies.len()))
}

/// Applies a step like the system group.
fn apply_step(volumes: &mut Vec<VolumeRecord>, step: VolumeStep) {
    match step {
        VolumeStep::Create { data_shards, holders: created } => {
            for holders in created {
                volumes.push(VolumeRecord::settled(VolumeId(volumes.len() as u32 + 1), holders, data_shards));
            }
        }
        VolumeStep::SetTarget { volume, target, .. } => {
            let record = &mut volumes[volume.0 as usize - 1];
            let on_one_disk = target.iter().map(|node| target.iter().filter(|other| *other == node).count()).max();
            assert!(on_one_disk.is_some_and(|holders| holders <= record.shards_per_disk_max()), "{target:?}");
            record.target = target;
            if record.newcomers().next().is_none() {
                record.holders.clone_from(&record.target);
            }
        }
    }
}

/// Lets one of the newcomers of a volume that are present join its placement.
fn finish_one_copy(volume: &mut VolumeRecord, disks: &[DiskView], round: usize) {
    let newcomers: Vec<NodeId> = volume.newcomers().filter(|node| !disks[node.0 as usize - 1].is_away).collect();
    if newcomers.is_empty() {
        return;
    }
    let node = newcomers[(round + volume.volume.0 as usize) % newcomers.len()];
    if volume.data_shards == 0 {
        volume.holders.push(node);
    } else {
        let positions = volume.holders.iter_mut().zip(&volume.target);
        positions.filter(|(_, newcomer)| **newcomer == node).for_each(|(holder, _)| *holder = node);
    }
    if volume.newcomers().next().is_none() {
        volume.holders.clone_from(&volume.target);
    }
}
