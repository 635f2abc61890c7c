//! Computes the exact minimum of copies for a balanced placement as a minimum-cost flow, for comparison with the
//! planner.

use std::collections::VecDeque;

use crate::placement::planner::spread::{Bounds, Spread};
use crate::placement::planner::topology::Topology;
use crate::placement::planner::{GroupView, NodeView};

/// Returns the number of copies that are needed so that every group has `replicas` replicas, and every disk has its
/// share, rounded up or down.
pub fn minimum_moves(nodes: &[NodeView], groups: &[GroupView], replicas: usize) -> u64 {
    minimum_moves_within(nodes, groups, replicas, 1)
}

/// Like `minimum_moves`, if a host may have `per_host_max` replicas of a group.
pub fn minimum_moves_within(nodes: &[NodeView], groups: &[GroupView], replicas: usize, per_host_max: usize) -> u64 {
    let topology = Topology::new(nodes);
    let spread = Spread::new(&topology, replicas, per_host_max);
    let zones = topology.zone_count();
    let hosts = topology.hosts().len();
    // Nodes of the flow: source, sink, groups, each group's zones and hosts, disks.
    let source = 0;
    let sink = 1;
    let group_at = |group: usize| 2 + group * (1 + zones + hosts);
    let disk_at = |disk: usize| group_at(groups.len()) + disk;
    let mut flow = Flow::new(disk_at(topology.len()));
    for (number, group) in groups.iter().enumerate() {
        flow.edge(source, group_at(number), replicas as i64, 0);
        for (zone, bounds) in spread.zones.iter().enumerate() {
            flow.bounded_edge(group_at(number), group_at(number) + 1 + zone, *bounds, 0);
        }
        let host_at = |host: usize| group_at(number) + 1 + zones + host;
        for (at, host) in topology.hosts().iter().enumerate() {
            flow.bounded_edge(group_at(number) + 1 + host.zone, host_at(at), spread.hosts[at], 0);
        }
        for (disk, bounds) in spread.disks.iter().enumerate() {
            let held = group.target.contains(&topology.get(disk).node);
            flow.bounded_edge(host_at(topology.get(disk).host), disk_at(disk), *bounds, i64::from(!held));
        }
    }
    for (disk, share) in spread.shares(groups.len()).into_iter().enumerate() {
        flow.bounded_edge(disk_at(disk), sink, Bounds { min: share.floor, max: share.ceil }, 0);
    }
    let (sent, cost) = flow.send_all(source, sink);
    assert_eq!(sent, (groups.len() * replicas) as i64, "the shares can always be reached");
    cost.rem_euclid(FLOOR_REWARD) as u64
}

/// More than the number of all replicas in a test.
const FLOOR_REWARD: i64 = 1_000_000;

struct Flow {
    edges: Vec<Edge>,
    from: Vec<Vec<usize>>,
}

/// An edge of the flow network. The index of its reverse edge is its own index `^ 1`.
struct Edge {
    to: usize,
    room: i64,
    cost: i64,
}

impl Flow {
    fn new(nodes: usize) -> Self {
        Self { edges: Vec::new(), from: vec![Vec::new(); nodes] }
    }

    fn edge(&mut self, from: usize, to: usize, room: i64, cost: i64) {
        self.from[from].push(self.edges.len());
        self.edges.push(Edge { to, room, cost });
        self.from[to].push(self.edges.len());
        self.edges.push(Edge { to: from, room: 0, cost: -cost });
    }

    /// Adds an edge with a lower bound, which a reward that exceeds all costs enforces.
    fn bounded_edge(&mut self, from: usize, to: usize, bounds: Bounds, cost: i64) {
        for (room, cost) in [(bounds.min, cost - FLOOR_REWARD), (bounds.max - bounds.min, cost)] {
            if room > 0 {
                self.edge(from, to, room as i64, cost);
            }
        }
    }

    /// Repeatedly sends flow along the cheapest path. It uses Bellman-Ford with a queue, because costs may be negative.
    fn send_all(&mut self, source: usize, sink: usize) -> (i64, i64) {
        let mut sent = 0;
        let mut total = 0;
        loop {
            let mut cost = vec![i64::MAX; self.from.len()];
            let mut by = vec![usize::MAX; self.from.len()];
            let mut waiting = vec![false; self.from.len()];
            cost[source] = 0;
            let mut queue = VecDeque::from([source]);
            while let Some(here) = queue.pop_front() {
                waiting[here] = false;
                for number in &self.from[here] {
                    let edge = &self.edges[*number];
                    if edge.room > 0 && cost[here] + edge.cost < cost[edge.to] {
                        cost[edge.to] = cost[here] + edge.cost;
                        by[edge.to] = *number;
                        if !std::mem::replace(&mut waiting[edge.to], true) {
                            queue.push_back(edge.to);
                        }
                    }
                }
            }
            if cost[sink] == i64::MAX {
                return (sent, total);
            }
            let mut at = sink;
            while at != source {
                self.edges[by[at]].room -= 1;
                self.edges[by[at] ^ 1].room += 1;
                at = self.edges[by[at] ^ 1].to;
            }
            sent += 1;
            total += cost[sink];
        }
    }
}
