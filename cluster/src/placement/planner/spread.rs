//! How the replicas of a group are spread over zones, hosts and disks, and the share of each disk that follows from
//! that.
//!
//! A placement is best if it is spread as evenly as possible over zones, then as evenly as possible over hosts, and then
//! has the fastest disks. These costs are convex and the domains are nested, so taking the cheapest disk again and again
//! finds one best placement, and exchanges at no cost show how far the others differ from it.
//!
//! Invariant: a placement is one of the best if, and only if, each zone, host and disk is within its `Bounds`.

use std::collections::BTreeMap;

use crate::client::disk_roles::Tier;
use crate::placement::planner::topology::Topology;

/// Smaller differences between shares are rounding errors.
const ROUNDING: f64 = 1e-6;

/// The steps of a bisection. They leave an error far below `ROUNDING`, even with the largest weights.
const BISECTION_STEPS: usize = 80;

/// The fewest and the most replicas of one group in a zone, on a host or on a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bounds {
    pub min: usize,
    pub max: usize,
}

/// The bounds for groups of one size, by the indexes of the topology.
pub struct Spread<'a> {
    topology: &'a Topology,
    pub replicas: usize,
    pub disks: Vec<Bounds>,
    pub hosts: Vec<Bounds>,
    pub zones: Vec<Bounds>,
    /// For each host, the part of its minimum that may be on any of its disks.
    open_on_host: Vec<usize>,
    /// For each zone, the part of its minimum that may be on any of its hosts.
    open_in_zone: Vec<usize>,
    /// The replicas that may be in any zone.
    open_anywhere: usize,
}

/// How many replicas a disk should have. The ideal is a fraction, and the disk gets the whole number below or above it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Share {
    pub ideal: f64,
    pub floor: usize,
    pub ceil: usize,
}

impl<'a> Spread<'a> {
    /// Computes the bounds. The topology must have space for `replicas` with at most `per_host_max` on each host.
    pub fn new(topology: &'a Topology, replicas: usize, per_host_max: usize) -> Self {
        let best = best_placement(topology, replicas, per_host_max);
        let mut disks = vec![Bounds::default(); topology.len()];
        let mut hosts = vec![Bounds::default(); topology.hosts().len()];
        let mut zones = vec![Bounds::default(); topology.zone_count()];
        for holder in &best {
            let disk = topology.get(*holder);
            disks[*holder] = Bounds::exactly(1);
            hosts[disk.host] = Bounds::exactly(topology.on_same_host(&best, *holder));
            zones[disk.zone] = Bounds::exactly(topology.in_same_zone(&best, *holder));
        }
        for from in best.iter().copied() {
            let others: Vec<usize> = best.iter().copied().filter(|holder| *holder != from).collect();
            let saved = cost(topology, &others, from);
            let is_as_good = |to: &usize| !best.contains(to) && cost(topology, &others, *to) == saved;
            for to in (0..topology.len()).filter(is_as_good) {
                let source = topology.get(from);
                let destination = topology.get(to);
                disks[from].min = 0;
                disks[to].max = 1;
                if source.host != destination.host {
                    hosts[source.host].min = saved.on_host;
                    hosts[destination.host].max = saved.on_host + 1;
                }
                if source.zone != destination.zone {
                    zones[source.zone].min = saved.in_zone;
                    zones[destination.zone].max = saved.in_zone + 1;
                }
            }
        }
        let open_in = |domain: Bounds, members: &[usize], bounds: &[Bounds]| {
            domain.min.saturating_sub(members.iter().map(|member| bounds[*member].min).sum::<usize>())
        };
        let open_on_host = (0..hosts.len()).map(|host| open_in(hosts[host], topology.disks_of(host), &disks)).collect();
        let open_in_zone = (0..zones.len()).map(|zone| open_in(zones[zone], topology.hosts_of(zone), &hosts)).collect();
        let open_anywhere = replicas.saturating_sub(zones.iter().map(|zone| zone.min).sum::<usize>());
        Self { topology, replicas, disks, hosts, zones, open_on_host, open_in_zone, open_anywhere }
    }

    /// Returns how many of `holders` have to go, so that the rest is part of a best placement.
    pub fn surplus(&self, holders: &[usize]) -> usize {
        // Each holder counts towards the minimum of the smallest domain that still needs one.
        let mut kept = 0;
        let mut by_host: BTreeMap<usize, usize> = BTreeMap::new();
        for holder in holders {
            let bounds = self.disks[*holder];
            kept += bounds.min;
            *by_host.entry(self.topology.get(*holder).host).or_default() += bounds.margin();
        }
        let mut by_zone: BTreeMap<usize, usize> = BTreeMap::new();
        for (host, count) in by_host {
            let needed = count.min(self.open_on_host[host]);
            let zone = self.topology.hosts()[host].zone;
            kept += needed;
            *by_zone.entry(zone).or_default() += (count - needed).min(self.hosts[host].margin());
        }
        let mut anywhere = 0;
        for (zone, count) in by_zone {
            let needed = count.min(self.open_in_zone[zone]);
            kept += needed;
            anywhere += (count - needed).min(self.zones[zone].margin());
        }
        holders.len() - kept - self.open_anywhere.min(anywhere)
    }

    /// Returns the shares of all disks for this many groups.
    ///
    /// Shares are proportional to the weights, unless a disk, host or zone would be outside its bounds. The difference
    /// goes to the others, again by weight (water-filling). Whole numbers next to these shares can always be reached:
    /// giving each group the share/groups-th part of each disk breaks no rule, and a flow with integer bounds has an
    /// integer solution.
    pub fn shares(&self, groups: usize) -> Vec<Share> {
        let topology = self.topology;
        // A level is the part of one group that each unit of weight gets.
        let on_disk = |disk: usize, level: f64| self.disks[disk].limit(level * topology.get(disk).weight);
        let on_host =
            |host: usize, level: f64| topology.disks_of(host).iter().map(|disk| on_disk(*disk, level)).sum::<f64>();
        let in_zone = |zone: usize, level: f64| {
            topology.hosts_of(zone).iter().map(|host| self.hosts[*host].limit(on_host(*host, level))).sum::<f64>()
        };
        let zones = || self.zones.iter().enumerate();
        let in_cluster = |level: f64| zones().map(|(zone, bounds)| bounds.limit(in_zone(zone, level))).sum::<f64>();

        let common = level_for(self.replicas as f64, in_cluster);
        let zone_levels: Vec<f64> =
            zones().map(|(zone, bounds)| bounds.nearest_level(common, |level| in_zone(zone, level))).collect();
        let host_level = |host: usize| {
            self.hosts[host].nearest_level(zone_levels[topology.hosts()[host].zone], |level| on_host(host, level))
        };
        let host_levels: Vec<f64> = (0..self.hosts.len()).map(host_level).collect();
        let share = |disk: usize| Share::new(groups as f64 * on_disk(disk, host_levels[topology.get(disk).host]));
        (0..topology.len()).map(share).collect()
    }
}

/// What one more replica on a disk costs a group. An earlier field outweighs all later ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    in_zone: usize,
    on_host: usize,
    tier: Tier,
}

fn cost(topology: &Topology, holders: &[usize], disk: usize) -> Cost {
    let in_zone = topology.in_same_zone(holders, disk);
    let on_host = topology.on_same_host(holders, disk);
    Cost { in_zone, on_host, tier: topology.get(disk).tier }
}

fn best_placement(topology: &Topology, replicas: usize, per_host_max: usize) -> Vec<usize> {
    let mut holders: Vec<usize> = Vec::with_capacity(replicas);
    for _ in 0..replicas {
        let is_allowed =
            |disk: &usize| !holders.contains(disk) && topology.on_same_host(&holders, *disk) < per_host_max;
        let cheapest = (0..topology.len()).filter(is_allowed).min_by_key(|disk| cost(topology, &holders, *disk));
        holders.extend(cheapest);
    }
    holders
}

/// Returns the lowest level at which `replicas_at`, which never falls, reaches `replicas`. Weights are at least 1, so
/// every disk is at its maximum at level 1.
fn level_for(replicas: f64, replicas_at: impl Fn(f64) -> f64) -> f64 {
    let mut low = 0.0;
    let mut high = 1.0;
    for _ in 0..BISECTION_STEPS {
        let middle = f64::midpoint(low, high);
        if replicas_at(middle) < replicas {
            low = middle;
        } else {
            high = middle;
        }
    }
    high
}

impl Bounds {
    fn exactly(replicas: usize) -> Self {
        Self { min: replicas, max: replicas }
    }

    fn margin(self) -> usize {
        self.max - self.min
    }

    fn limit(self, replicas: f64) -> f64 {
        replicas.clamp(self.min as f64, self.max as f64)
    }

    /// Returns `level` if the domain is within these bounds there, and otherwise the level at the nearer bound.
    fn nearest_level(self, level: f64, replicas_at: impl Fn(f64) -> f64) -> f64 {
        let replicas = replicas_at(level);
        let is_within = (self.min as f64..=self.max as f64).contains(&replicas);
        if is_within { level } else { level_for(self.limit(replicas), replicas_at) }
    }
}

impl Share {
    pub fn new(ideal: f64) -> Self {
        let near = ideal.round();
        if (ideal - near).abs() < ROUNDING {
            return Self { ideal: near, floor: near as usize, ceil: near as usize };
        }
        Self { ideal, floor: ideal.floor() as usize, ceil: ideal.ceil() as usize }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{HostId, NodeId};
    use crate::placement::planner::{NodeState, NodeView};

    /// Builds a topology from the host, zone and weight of each disk.
    fn topology(disks: &[(u64, &str, u32)]) -> Topology {
        let view = |(node, (host, zone, weight)): (u64, &(u64, &str, u32))| NodeView {
            node: NodeId(node),
            host: HostId(*host),
            zone: (*zone).to_owned(),
            weight: *weight,
            state: NodeState::Active,
            up: true,
            role: Default::default(),
            lacks_space: false,
        };
        Topology::new(&(1..).zip(disks).map(view).collect::<Vec<_>>())
    }

    fn ideals(disks: &[(u64, &str, u32)], replicas: usize, per_host_max: usize, groups: usize) -> Vec<f64> {
        let topology = topology(disks);
        let shares = Spread::new(&topology, replicas, per_host_max).shares(groups);
        shares.into_iter().map(|share| share.ideal).collect()
    }

    #[test]
    fn shares_follow_weights_until_a_host_or_zone_is_full() {
        assert_eq!(
            ideals(&[(1, "", 100), (2, "", 100), (3, "", 100), (4, "", 300)], 3, 1, 15),
            [10.0, 10.0, 10.0, 15.0]
        );
        assert_eq!(ideals(&[(1, "a", 100), (2, "b", 100), (3, "c", 100), (4, "d", 100)], 3, 1, 16), [12.0; 4]);
        // Zone c must have one replica of each group, so its only disk has all of them.
        assert_eq!(
            ideals(&[(1, "a", 100), (2, "a", 300), (3, "b", 100), (4, "b", 100), (5, "c", 1)], 3, 1, 16),
            [4.0, 12.0, 8.0, 8.0, 16.0]
        );
    }

    #[test]
    fn a_small_host_has_a_voter_of_every_group_before_a_large_one_has_two() {
        let disks = [(1, "", 100), (1, "", 100), (2, "", 100), (2, "", 100), (3, "", 100), (3, "", 100), (4, "", 1)];
        assert_eq!(ideals(&disks, 5, 2, 12), [8.0, 8.0, 8.0, 8.0, 8.0, 8.0, 12.0]);
        let topology = topology(&disks);
        let spread = Spread::new(&topology, 5, 2);
        assert_eq!([spread.surplus(&[0, 1, 2, 3, 4]), spread.surplus(&[0, 1, 2, 4, 6])], [1, 0]);
    }
}
