//! Chooses the machines that a machine asks itself. The code is pure.
//!
//! The machines form a ring in the order of their numbers. The distances to the neighbours grow geometrically, so a
//! report reaches every machine in a few steps, and every machine is asked by as many others as it asks.

use std::collections::{BTreeMap, BTreeSet};

use crate::client::placement::Placement;
use crate::id::{HostId, NodeId};
use crate::metadata::membership::NodeState;

/// The most neighbours of a machine. In a cluster of up to nine machines, all are neighbours.
pub(crate) const NEIGHBOURS_MAX: usize = 8;

/// The disks of the cluster, grouped by machine, as one machine sees them.
#[derive(Debug, Default)]
pub(crate) struct Neighbourhood {
    pub own: Vec<NodeId>,
    pub neighbours: Vec<Vec<NodeId>>,
    /// The machines that this one only hears of.
    pub distant: Vec<Vec<NodeId>>,
    distant_disks: BTreeSet<NodeId>,
}

impl Neighbourhood {
    /// Returns the neighbourhood of the machine that has the disk `node`.
    pub fn new(placement: &Placement, node: NodeId) -> Self {
        let Some(own_host) = placement.nodes.get(&node).map(|record| record.host) else { return Self::default() };
        let mut machines: BTreeMap<HostId, Vec<NodeId>> = BTreeMap::new();
        for record in placement.nodes.values().filter(|record| record.state != NodeState::Removed) {
            machines.entry(record.host).or_default().push(record.node);
        }
        let mut later = machines.split_off(&own_host);
        let mut neighbourhood = Self { own: later.remove(&own_host).unwrap_or_default(), ..Self::default() };
        let distances = distances(later.len() + machines.len() + 1);
        for (distance, disks) in (1..).zip(later.into_values().chain(machines.into_values())) {
            if distances.contains(&distance) {
                neighbourhood.neighbours.push(disks);
            } else {
                neighbourhood.distant_disks.extend(&disks);
                neighbourhood.distant.push(disks);
            }
        }
        neighbourhood
    }

    pub fn is_distant(&self, node: NodeId) -> bool {
        self.distant_disks.contains(&node)
    }

    pub fn distant_disks(&self) -> impl Iterator<Item = NodeId> {
        self.distant_disks.iter().copied()
    }
}

/// Returns the distances from a machine to its neighbours, in a ring of `machines`.
fn distances(machines: usize) -> Vec<usize> {
    let mut distances: Vec<usize> = Vec::new();
    for step in 0..NEIGHBOURS_MAX {
        let geometric = (machines as f64).powf(step as f64 / NEIGHBOURS_MAX as f64).round() as usize;
        distances.push(geometric.max(distances.last().map_or(1, |last| last + 1)));
    }
    distances.retain(|distance| *distance < machines);
    distances
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns after how many steps a report has reached all machines.
    fn steps_to_all(machines: usize) -> usize {
        let distances = distances(machines);
        let mut reached = BTreeSet::from([0]);
        let mut steps = 0;
        while reached.len() < machines {
            let next =
                reached.iter().flat_map(|from| distances.iter().map(move |distance| (from + distance) % machines));
            reached.extend(next.collect::<Vec<usize>>());
            steps += 1;
        }
        steps
    }

    #[test]
    fn up_to_nine_machines_are_all_neighbours() {
        for machines in 1..=NEIGHBOURS_MAX + 1 {
            assert_eq!(distances(machines), (1..machines).collect::<Vec<_>>());
        }
    }

    #[test]
    fn a_report_reaches_a_hundred_machines_in_five_steps() {
        assert_eq!(distances(100), [1, 2, 3, 6, 10, 18, 32, 56]);
        for machines in 10..=100 {
            assert_eq!(distances(machines).len(), NEIGHBOURS_MAX);
            assert!(steps_to_all(machines) <= 5, "{machines} machines take {} steps", steps_to_all(machines));
        }
    }
}
