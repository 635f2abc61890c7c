//! Computes the records of the system group for a cluster in which nothing is left to move. The real planners choose the
//! places, and the real commands write the records. Only the moves take no time, because nothing is stored yet.

use bytes::Bytes;
use onggi_types::format::Level;
use onggi_types::layout::Tolerance;

use super::progress::Progress;
use crate::client::placement::Placement;
use crate::id::{GroupId, NodeId, RequestId, TokenId, VolumeId};
use crate::metadata::apply::{Applier, Write};
use crate::metadata::command::{Change, Command};
use crate::metadata::membership::groups::VoterSets;
use crate::metadata::membership::partition_map::PartitionMap;
use crate::metadata::membership::{AuthorityRecord, GroupRecord};
use crate::metadata::outcome::Outcome;
use crate::metadata::system_change::SystemChange;
use crate::metadata::view::MemoryView;
use crate::metadata::volume::{self, VolumeRecord};
use crate::placement::planner::{self, GroupView, NodeView};
use crate::placement::tolerance::domain_tolerance;
use crate::placement::volumes::{self, DiskView, VolumeGoal, VolumeStep};
use crate::simulation::Scenario;
use crate::simulation::clock::BEGIN_MS;
use crate::simulation::world::World;
use crate::testing::{initialization, new_node, unique_bytes};

/// The planners must have nothing left to do after this many rounds.
const ROUNDS_MAX: usize = 32;

pub struct SystemRecords {
    pub view: MemoryView,
    applier: Applier,
    commands: u128,
}

pub fn plan(world: &World) -> SystemRecords {
    let scenario = world.scenario();
    let progress = Progress::begin(world, "the planning");
    let view = MemoryView::default();
    let applier = Applier::open(&view, GroupId::SYSTEM).expect("opens");
    let mut records = SystemRecords { view, applier, commands: 0 };
    records.found(scenario);
    for _ in 0..ROUNDS_MAX {
        let before = records.commands;
        records.plan_round(scenario);
        progress.print(&format!("a round had {} commands", records.commands - before));
        if records.commands == before {
            return records;
        }
    }
    panic!("the planners still find work after {ROUNDS_MAX} rounds");
}

impl SystemRecords {
    pub fn placement(&self) -> Placement {
        Placement::read(&self.view).expect("reads").expect("has a partition map")
    }

    /// Records all disks, and all groups on the founder.
    fn found(&mut self, scenario: &Scenario) {
        self.apply(SystemChange::SetPartitionMap { map: PartitionMap::even(scenario.groups) });
        self.apply(initialization());
        self.apply(SystemChange::RegisterFounder { founder: new_node(NodeId::FOUNDER) });
        let authority =
            AuthorityRecord { certificate: Bytes::from_static(b"nobody"), sealed_key: Bytes::from_static(b"looks") };
        self.apply(SystemChange::SetAuthority { authority });
        self.apply(SystemChange::ReportLevel { node: NodeId::FOUNDER, newest: Level::NEWEST });
        for node in (2..=scenario.nodes).map(NodeId) {
            let first = scenario.process_of(node)[0];
            if node == first {
                let token = TokenId(unique_bytes(node));
                self.apply(SystemChange::CreateJoinToken { token, expires_ms: u64::MAX, zone: None });
                self.apply(SystemChange::AdmitNode { token, node: new_node(node) });
            } else {
                self.apply(SystemChange::AdmitDisk { beside: first, node: new_node(node) });
            }
            self.apply(SystemChange::ReportLevel { node, newest: Level::NEWEST });
        }
        for group in self.placement().groups.keys().copied() {
            let record = GroupRecord::settled(group, vec![NodeId::FOUNDER]);
            self.apply(SystemChange::SetGroup { record, expected_step: 0 });
        }
    }

    /// Carries out the first kind of change that the rebalancer would make, if there is one.
    fn plan_round(&mut self, scenario: &Scenario) {
        let placement = self.placement();
        let nodes: Vec<NodeView> =
            placement.nodes.values().map(|record| NodeView::in_placement(&placement, record, true)).collect();
        let targets = placement.groups.values().map(|record| record.target.as_slice());
        let home = volumes::home_host(&nodes, targets).expect("has groups");
        let tolerance = domain_tolerance(Tolerance::Auto, placement.tolerance(), scenario.code, &nodes, home);
        if placement.domain_tolerance != Some(tolerance) {
            return self.apply(SystemChange::SetDomainTolerance { tolerance });
        }
        let before = self.commands;
        self.move_groups(&placement, &nodes);
        if self.commands > before {
            return;
        }
        if placement.volumes.is_empty() {
            // This comes before the other volumes, because each of these commands reads all volumes.
            for group in placement.groups.keys().copied() {
                if let Some(owners) = placement.map.range_of(group) {
                    self.apply(SystemChange::DetachBytes { group, owners, parts: 1 });
                }
            }
        } else {
            let goal = VolumeGoal { home, code: scenario.code, tolerance, has_domain_layouts: true };
            self.change_volumes(&placement, nodes, goal);
        }
    }

    fn move_groups(&mut self, placement: &Placement, nodes: &[NodeView]) {
        let groups = placement.groups.values().map(GroupView::from_record).collect();
        for (group, target) in planner::targets(nodes.to_vec(), groups, placement) {
            let current = &placement.groups[&group];
            if current.voters != target {
                let record = GroupRecord::settled(group, target);
                self.apply(SystemChange::SetGroup { record, expected_step: current.step });
            }
        }
    }

    fn change_volumes(&mut self, placement: &Placement, nodes: Vec<NodeView>, goal: VolumeGoal) {
        let disks: Vec<DiskView> =
            nodes.into_iter().map(|node| DiskView { node, is_away: false, space: None }).collect();
        let records: Vec<VolumeRecord> = placement.volumes.values().cloned().collect();
        for step in volumes::steps(&disks, goal, &records) {
            match step {
                VolumeStep::Create { data_shards, holders } => {
                    let last = records.last().map_or(VolumeId(0), |last| last.volume);
                    self.apply(SystemChange::CreateVolumes { last, data_shards, holders });
                }
                VolumeStep::SetTarget { volume, target, expected_step } => {
                    self.apply(SystemChange::SetVolumeTarget { volume, target, expected_step });
                    self.complete_move(volume);
                }
            }
        }
    }

    fn complete_move(&mut self, volume: VolumeId) {
        loop {
            let record = volume::volume(&self.view, volume).expect("reads").expect("exists");
            let Some(node) = record.newcomers().next() else { return };
            self.apply(SystemChange::JoinPlacement { volume, node, expected_step: record.step });
        }
    }

    fn apply(&mut self, change: SystemChange) {
        self.commands += 1;
        let command = Command::new(RequestId(self.commands.to_be_bytes()), BEGIN_MS, Change::System(change));
        let voters = VoterSets::new([vec![NodeId::FOUNDER]]);
        let applied = self.applier.apply(&self.view, &voters, Level::NEWEST, &command).expect("applies");
        assert!(!matches!(applied.outcome, Outcome::Refused(_)), "{:?}: {:?}", command.change, applied.outcome);
        for write in applied.writes {
            match write {
                Write::Put { key, value } => self.view.put(key, value),
                Write::Delete { key } => self.view.delete(&key),
                other => panic!("the system group has no blobs, and is not split: {other:?}"),
            }
        }
    }
}
