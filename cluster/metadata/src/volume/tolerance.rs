//! How many disks, hosts and zones a cluster is built to lose, and what such a loss costs a placement
//! (docs/internals/codes.md).

use std::collections::BTreeMap;

use crate::field::Field;
use crate::id::{HostId, NodeId};

/// The most failure domains of one kind that a cluster can be built to lose at once.
pub const FAILURES_MAX: usize = 3;

/// The losses that a cluster is built to survive. They are alternatives: any `disks` disks, or any `hosts` hosts, or any
/// `zones` zones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct FailureTolerance {
    /// At least 1, and at least `hosts`.
    pub disks: u16,
    /// 0 while there are fewer than three hosts, unless they are a mirror.
    pub hosts: u16,
    /// 0 or 1.
    pub zones: u16,
}

/// The failure domains of one disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Location<'a> {
    pub node: NodeId,
    pub host: HostId,
    pub zone: &'a str,
}

impl FailureTolerance {
    /// Returns the meaning of the single number that format level 3 records. It counts hosts if `by_host`, and
    /// otherwise disks.
    pub fn from_failures(failures: u16, by_host: bool) -> Self {
        Self { disks: failures, hosts: if by_host { failures } else { 0 }, zones: 0 }
    }

    /// Returns the single number of format level 3, which the status calls `failures_to_tolerate`.
    pub fn failures(self) -> u16 {
        if self.hosts > 0 { self.hosts } else { self.disks }
    }

    /// Returns the most replicas, shards or voters that a tolerated loss takes from a placement. `holders` has one
    /// entry for each of them.
    pub fn worst_loss(self, holders: &[Location<'_>]) -> usize {
        let of_disks = largest_sum(holders.iter().map(|holder| holder.node), self.disks);
        let of_hosts = largest_sum(holders.iter().map(|holder| holder.host), self.hosts);
        let of_zones = largest_sum(holders.iter().map(|holder| holder.zone), self.zones);
        of_disks.max(of_hosts).max(of_zones)
    }

    /// Returns the limits within which no tolerated loss takes more than `spare` holders from a placement. A limit
    /// of 0 means that no placement with so few spare holders is safe.
    pub fn limits(self, spare: usize) -> DomainLimits {
        let limit = |failures: u16| spare.checked_div(failures.into()).unwrap_or(usize::MAX);
        DomainLimits { per_disk: limit(self.disks).min(1), per_host: limit(self.hosts), per_zone: limit(self.zones) }
    }
}

/// The most holders of one placement in each kind of failure domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DomainLimits {
    pub per_disk: usize,
    pub per_host: usize,
    pub per_zone: usize,
}

/// Returns how many of the items belong to the `count` most frequent domains.
fn largest_sum<Domain: Ord>(domains: impl Iterator<Item = Domain>, count: u16) -> usize {
    let mut holders_by_domain: BTreeMap<Domain, usize> = BTreeMap::new();
    for domain in domains {
        *holders_by_domain.entry(domain).or_default() += 1;
    }
    let mut holders: Vec<usize> = holders_by_domain.into_values().collect();
    holders.sort_unstable_by(|a, b| b.cmp(a));
    holders.into_iter().take(count.into()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds locations from `(node, host, zone)`.
    fn locations(of: &[(u64, u64, &'static str)]) -> Vec<Location<'static>> {
        of.iter().map(|&(node, host, zone)| Location { node: NodeId(node), host: HostId(host), zone }).collect()
    }

    #[test]
    fn the_worst_loss_is_that_of_the_kind_of_domain_which_takes_most() {
        let holders = locations(&[(1, 1, "a"), (2, 1, "a"), (3, 2, "a"), (4, 3, "a"), (5, 4, "b"), (6, 5, "c")]);
        let loss = |disks, hosts, zones| FailureTolerance { disks, hosts, zones }.worst_loss(&holders);
        assert_eq!([loss(1, 0, 0), loss(1, 1, 0), loss(3, 1, 0), loss(2, 2, 0), loss(2, 1, 1)], [1, 2, 3, 3, 4]);
    }

    #[test]
    fn limits_divide_the_spare_holders_among_the_domains_that_may_fail() {
        let tolerance = FailureTolerance { disks: 2, hosts: 2, zones: 1 };
        assert_eq!(tolerance.limits(4), DomainLimits { per_disk: 1, per_host: 2, per_zone: 4 });
        assert_eq!(tolerance.limits(1), DomainLimits { per_disk: 0, per_host: 0, per_zone: 1 });
        assert_eq!(FailureTolerance::from_failures(1, false).limits(1).per_host, usize::MAX);
    }
}
