//! A simulated cluster: a list of nodes and groups without data.
//! Owns: figures that do not depend on the planner: each node's share by weight, and a lower bound of the copies.

use onggi_cluster::id::{GroupId, HostId, NodeId};
use onggi_cluster::placement::planner::{GroupView, NodeState, NodeView, Plan};

#[derive(Clone)]
pub struct SimulatedPlacement {
    pub nodes: Vec<NodeView>,
    pub groups: Vec<GroupView>,
    zones: u64,
    even_weights: bool,
}

impl SimulatedPlacement {
    /// All groups start on the first node.
    pub fn new(nodes: u64, zones: u64, groups: u32, even_weights: bool) -> Self {
        let first = vec![NodeId(1)];
        let group = |number| GroupView {
            group: GroupId(number),
            voters: first.clone(),
            target: first.clone(),
            leader: Some(NodeId(1)),
            bytes: 0,
            is_new: false,
        };
        let mut cluster = Self { nodes: Vec::new(), groups: (1..=groups).map(group).collect(), zones, even_weights };
        cluster.join(nodes);
        cluster
    }

    pub fn join(&mut self, count: u64) {
        for _ in 0..count {
            let id = self.nodes.len() as u64 + 1;
            // The weight changes more slowly than the zone, so that all zones have about the same weight.
            let weight = if self.even_weights { 100 } else { [100, 50, 200][(id / self.zones % 3) as usize] };
            let zone = format!("zone-{}", id % self.zones);
            let node = NodeId(id);
            let host = HostId(id);
            self.nodes.push(NodeView {
                node,
                host,
                zone,
                weight,
                state: NodeState::Active,
                up: true,
                role: Default::default(),
                lacks_space: false,
            });
        }
    }

    pub fn apply_plan(&mut self, plan: &Plan) {
        for group in &mut self.groups {
            if let Some(target) = plan.targets.get(&group.group) {
                (group.voters, group.target) = (target.clone(), target.clone());
            }
            group.leader = plan.leaders.get(&group.group).copied();
        }
    }

    pub fn max_deviation(&self, replication: usize) -> f64 {
        let distance = |(node, share): (&NodeView, f64)| (self.held_by(node.node) as f64 - share).abs();
        self.shares(replication).map(distance).fold(0.0, f64::max)
    }

    /// Returns a lower bound of the replicas that a balanced plan copies. Nodes below their share need the missing
    /// ones; nodes above it keep at most their share, and the rest must be copied elsewhere. Exact if no zone and no
    /// node is at its limit.
    pub fn fewest_copies(&self, replication: usize) -> u64 {
        let mut missing = 0;
        let mut kept = 0;
        for (node, share) in self.shares(replication) {
            let held = self.held_by(node.node) as u64;
            missing += (share.floor() as u64).saturating_sub(held);
            kept += held.min(share.ceil() as u64);
        }
        missing.max((self.groups.len() * replication) as u64 - kept)
    }

    /// Returns each node that accepts replicas with its share of all replicas by weight.
    fn shares(&self, replication: usize) -> impl Iterator<Item = (&NodeView, f64)> {
        let accepts_replicas = |node: &&NodeView| node.up && node.state == NodeState::Active;
        let weight: f64 = self.nodes.iter().filter(accepts_replicas).map(|node| f64::from(node.weight)).sum();
        let replicas = (self.groups.len() * replication) as f64;
        self.nodes.iter().filter(accepts_replicas).map(move |node| (node, replicas * f64::from(node.weight) / weight))
    }

    fn held_by(&self, node: NodeId) -> usize {
        self.groups.iter().filter(|group| group.voters.contains(&node)).count()
    }
}
