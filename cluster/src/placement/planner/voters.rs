//! Decides how many voters the groups have, and how many of them may share a host (docs/internals/codes.md).

use std::collections::{BTreeMap, BTreeSet};

use crate::client::placement::Placement;
use crate::id::HostId;
use crate::metadata::membership::HOSTS_MIN;
use crate::metadata::volume::tolerance::FailureTolerance;
use crate::placement::planner::{NodeState, NodeView, member_hosts};

const VOTERS_MIN: usize = 3;

/// The fewest voters of the system group, if there are as many hosts. The group is small, and everything depends on it.
const SYSTEM_VOTERS: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replication {
    /// The number of voters that groups should have.
    pub voters: usize,
    /// The losses that limit the voters on a host. Without them, a host has at most one voter of a group.
    tolerance: Option<FailureTolerance>,
}

impl Replication {
    pub fn one_per_host(voters: usize) -> Self {
        Self { voters, tolerance: None }
    }

    /// Returns the replication of format level 3, which counts only hosts.
    pub fn by_hosts(placement: &Placement) -> Self {
        Self::one_per_host(2 * placement.failures_to_tolerate + 1)
    }

    /// Returns the replication for the recorded tolerance, with as many of its voters as the active disks can hold.
    /// Disks that are down count, so that a failure never takes voters away, while a drain does.
    pub fn for_tolerance(placement: &Placement, nodes: &[NodeView]) -> Self {
        let recorded = match placement.domain_tolerance {
            Some(recorded) if member_hosts(nodes) >= HOSTS_MIN => recorded,
            _ => return Self::by_hosts(placement),
        };
        // The record lags behind when the third host has just joined.
        let tolerance = Some(FailureTolerance { hosts: recorded.hosts.max(1), ..recorded });
        let wanted = Self { voters: 2 * usize::from(recorded.disks) + 1, tolerance };
        let active = || nodes.iter().filter(|view| view.state == NodeState::Active && view.weight > 0);
        let voters = wanted.most_voters(|per_host_max| capacity(active(), per_host_max, usize::MAX));
        Self { voters: voters.max(VOTERS_MIN), tolerance }
    }

    /// Returns the replication of the system group, if `self` is that of other groups. It has five voters where five
    /// hosts take replicas, unless only fewer voters survive the loss of a zone.
    pub fn for_system_group(self, nodes: &[NodeView]) -> Self {
        let usable = || nodes.iter().filter(|view| view.takes_replicas());
        let hosts: BTreeSet<HostId> = usable().map(|view| view.host).collect();
        let per_zone_max = self.tolerance.map_or(usize::MAX, |tolerance| tolerance.limits(SYSTEM_VOTERS / 2).per_zone);
        let has_space = hosts.len() >= SYSTEM_VOTERS
            && capacity(usable(), self.per_host_max(SYSTEM_VOTERS), per_zone_max) >= SYSTEM_VOTERS;
        if has_space { Self { voters: self.voters.max(SYSTEM_VOTERS), ..self } } else { self }
    }

    /// Returns the most voters on one host, for a group that has `voters` in all.
    pub fn per_host_max(self, voters: usize) -> usize {
        self.tolerance.map_or(1, |tolerance| tolerance.limits(voters / 2).per_host.max(1))
    }

    /// Returns the largest odd number of voters that is wanted and fits, and at least 1. `capacity` returns how many
    /// voters fit with a given limit for each host.
    ///
    /// One more voter needs a larger majority and survives no more failures. With two voters, the loss of *either* node
    /// would stop the group, so on two nodes a group has only one.
    pub fn most_voters(self, capacity: impl Fn(usize) -> usize) -> usize {
        let fits = |voters: &usize| !voters.is_multiple_of(2) && capacity(self.per_host_max(*voters)) >= *voters;
        (1..=self.voters).rev().find(fits).unwrap_or(1)
    }

    /// Returns how many voters a group keeps that has `current`: never fewer, up to the wanted number. An even number is
    /// rounded up.
    pub fn voters_to_keep(self, current: usize) -> usize {
        current.min(self.voters.saturating_sub(1)) | 1
    }
}

/// Returns how many voters of one group fit on these disks.
pub fn capacity<'a>(disks: impl Iterator<Item = &'a NodeView>, per_host_max: usize, per_zone_max: usize) -> usize {
    let mut hosts: BTreeMap<HostId, (&str, usize)> = BTreeMap::new();
    for view in disks {
        hosts.entry(view.host).or_insert((view.zone.as_str(), 0)).1 += 1;
    }
    let mut zones: BTreeMap<&str, usize> = BTreeMap::new();
    for (zone, count) in hosts.into_values() {
        *zones.entry(zone).or_default() += count.min(per_host_max);
    }
    zones.into_values().map(|count| count.min(per_zone_max)).sum()
}
