//! The clusters of machines, disks and zones that `outages` and `mirrors` test, each with what
//! docs/internals/codes.md or docs/internals/two-machines.md promises for it.

use onggi_types::layout::{Code, Tolerance};

use super::world::Position;
use crate::id::NodeId;
use crate::metadata::volume::tolerance::FailureTolerance;

#[derive(Clone, Copy, Debug)]
pub struct Topology {
    /// The number of disks of each machine. Disks are numbered machine by machine.
    pub machines: &'static [u64],
    /// The machines are put into this many zones in turn.
    pub zones: usize,
    pub code: Code,
    pub tolerance: Tolerance,
    /// What the status must say about large objects.
    pub layout: &'static str,
    /// What the operator does to the cluster, and the layout afterwards.
    pub change: Option<(TopologyChange, &'static str)>,
    /// The losses that the cluster must survive in the end.
    pub survives: FailureTolerance,
    /// Set if only the first two machines have data disks, at least after `change`.
    pub mirror: Option<Mirror>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mirror {
    /// The last machine has only a metadata disk.
    WithTiebreaker,
    WithoutTiebreaker,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopologyChange {
    /// A machine with one disk joins.
    Join,
    /// The last machine is drained and removed.
    Drain,
    /// The machines begin with format level 3, and are upgraded one at a time.
    Upgrade,
}

/// The number of topologies, from the start of `TOPOLOGIES`, that `make test` runs.
pub const IN_SHORT_RUN: u64 = 8;

pub const TOPOLOGIES: [Topology; 19] = [
    Topology::new(&[2, 2, 2], "4+2 shards", [2, 1, 0]),
    Topology::new(&[2, 2, 2, 2], "3 copies", [2, 1, 0]).then(TopologyChange::Upgrade, "6+2 shards"),
    Topology::new(&[2, 2, 2, 2], "6+2 shards", [2, 1, 0]).then(TopologyChange::Drain, "4+2 shards"),
    Topology::new(&[2, 2, 2, 2, 2], "8+2 shards", [2, 1, 0]),
    Topology::new(&[3, 2, 2], "4+2 shards", [2, 1, 0]),
    Topology::new(&[1, 1, 1, 1], "2+1 shards", [1, 1, 0]).then(TopologyChange::Join, "3+1 shards"),
    Topology { zones: 3, ..Topology::new(&[1; 6], "4+2 shards", [2, 2, 1]) },
    Topology { code: Code::Shards { data: 6, parity: 3 }, ..Topology::new(&[3, 3, 3], "6+3 shards", [2, 1, 0]) },
    Topology::new(&[1, 1, 1], "2+1 shards", [1, 1, 0]),
    Topology::new(&[5, 5, 2], "4+2 shards", [2, 1, 0]),
    Topology { zones: 3, ..Topology::new(&[1; 9], "4+2 shards", [2, 2, 1]) },
    Topology { zones: 3, ..Topology::new(&[2, 2, 2], "4+2 shards", [2, 1, 1]) },
    Topology { code: Code::Shards { data: 8, parity: 4 }, ..Topology::new(&[3; 4], "8+4 shards", [2, 1, 0]) },
    Topology {
        code: Code::Shards { data: 4, parity: 3 },
        tolerance: Tolerance::Three,
        ..Topology::new(&[1; 7], "4+3 shards", [3, 3, 0])
    },
    Topology::new(&[1, 1, 1], "2 copies", [1, 1, 0]).mirrored(Mirror::WithTiebreaker),
    Topology::new(&[2, 2], "2+2 shards", [1, 0, 0]).mirrored(Mirror::WithoutTiebreaker),
    Topology::new(&[2, 2, 1], "2+2 shards", [1, 1, 0]).mirrored(Mirror::WithTiebreaker),
    Topology::new(&[1, 1], "2 copies", [0, 0, 0]).mirrored(Mirror::WithoutTiebreaker),
    Topology::new(&[2, 2, 2], "4+2 shards", [1, 0, 0])
        .then(TopologyChange::Drain, "2+2 shards")
        .mirrored(Mirror::WithoutTiebreaker),
];

impl Topology {
    /// Returns a topology with default settings, which survives so many disks, machines and zones.
    const fn new(machines: &'static [u64], layout: &'static str, [disks, hosts, zones]: [u16; 3]) -> Self {
        let survives = FailureTolerance { disks, hosts, zones };
        Self {
            machines,
            zones: 0,
            code: Code::Auto,
            tolerance: Tolerance::Auto,
            layout,
            change: None,
            survives,
            mirror: None,
        }
    }

    const fn then(self, change: TopologyChange, layout: &'static str) -> Self {
        Self { change: Some((change, layout)), ..self }
    }

    const fn mirrored(self, mirror: Mirror) -> Self {
        Self { mirror: Some(mirror), ..self }
    }

    pub fn is_tiebreaker(&self, node: NodeId) -> bool {
        self.mirror == Some(Mirror::WithTiebreaker) && node.0 == self.disks()
    }

    pub fn disks(&self) -> u64 {
        self.machines.iter().sum()
    }

    pub fn final_layout(&self) -> &'static str {
        self.change.map_or(self.layout, |(_, layout)| layout)
    }

    pub fn begins_at_level_3(&self) -> bool {
        matches!(self.change, Some((TopologyChange::Upgrade, _)))
    }

    /// Returns the zone of a machine, which are counted from 0.
    pub fn zone(&self, machine: usize) -> String {
        machine.checked_rem(self.zones).map(|zone| format!("rack-{zone}")).unwrap_or_default()
    }

    /// Returns where one of the first disks is.
    pub fn position(&self, node: NodeId) -> Position {
        let mut first = 1;
        for (machine, disks) in self.machines.iter().enumerate() {
            if node.0 == first {
                return Position::NewHost { zone: self.zone(machine) };
            }
            if node.0 < first + disks {
                return Position::Beside(NodeId(first));
            }
            first += disks;
        }
        panic!("{self:?} has no disk {}", node.0)
    }
}
