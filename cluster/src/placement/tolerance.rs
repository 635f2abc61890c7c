//! Decides how many disks, hosts and zones the cluster is built to lose at once (docs/internals/codes.md). Pure.

use std::collections::{BTreeMap, BTreeSet};

use onggi_types::layout::{Code, Tolerance};

use crate::client::disk_roles::Tier;
use crate::id::{HostId, NodeId};
use crate::metadata::membership::HOSTS_MIN;
pub use crate::metadata::membership::MIRROR_HOSTS;
use crate::metadata::volume::PARITY_SHARDS_MAX;
use crate::metadata::volume::recoding::DATA_SHARDS_MIN;
use crate::metadata::volume::tolerance::{DomainLimits, FAILURES_MAX, FailureTolerance};
use crate::placement::fast_disks::reserved_ssds;
use crate::placement::planner::{NodeState, NodeView, member_hosts};

/// From this many failure domains on, the cluster tolerates two failures unless the operator says otherwise.
const DOMAINS_FOR_TWO: usize = 6;
/// The fewest hosts that can tolerate two failures: three of five voters are a majority.
pub const HOSTS_FOR_TWO_MIN: usize = 5;
/// The fewest disks of one host that can tolerate two failures: of four voters, any two have every committed entry, and
/// the process lets them take over.
pub const DISKS_FOR_TWO_MIN: usize = 4;
/// The fewest hosts, or disks of one host, that can tolerate three failures: four of seven voters are a majority.
const DOMAINS_FOR_THREE_MIN: usize = 7;
/// The fewest copies in a cluster. With one tolerated failure, that is one more than a reply waits for, so that a slow
/// host delays nobody.
pub const COPIES_ON_HOSTS_MIN: usize = 3;

/// Returns whether the cluster is a mirror (docs/internals/two-machines.md): it is recorded that a host may fail, and
/// exactly two members have data disks. A host that is down or being drained is still a member. `recorded` is the
/// tolerance of format level 4.
pub fn is_mirror(recorded: Option<FailureTolerance>, nodes: &[NodeView]) -> bool {
    recorded.is_some_and(|recorded| recorded.hosts >= 1) && data_hosts(nodes) == MIRROR_HOSTS
}

/// Returns whether replicas are spread over hosts, instead of over the disks of one host.
pub fn spans_hosts(recorded: Option<FailureTolerance>, nodes: &[NodeView]) -> bool {
    member_hosts(nodes) >= HOSTS_MIN || is_mirror(recorded, nodes)
}

/// Returns how many members have disks that are not only for metadata.
fn data_hosts(nodes: &[NodeView]) -> usize {
    let data_disks = nodes.iter().filter(|node| node.state != NodeState::Removed && !node.role.is_metadata_only);
    data_disks.map(|node| node.host).collect::<BTreeSet<_>>().len()
}

/// Returns the losses that the cluster should be built to survive from format level 4 on. `recorded` is the current
/// tolerance, and `home` is the host that has the groups while there are fewer than three. Two hosts become a mirror only
/// if `recorded` says that a host may fail.
pub fn domain_tolerance(
    setting: Tolerance,
    recorded: FailureTolerance,
    code: Code,
    nodes: &[NodeView],
    home: HostId,
) -> FailureTolerance {
    let has_two_hosts = volume_hosts(nodes).len() == MIRROR_HOSTS && disks_of_idle_hosts(nodes).is_empty();
    if has_two_hosts && (recorded.hosts > 0 || member_hosts(nodes) >= HOSTS_MIN) {
        // The operator's code may have raised the tolerance of the first host, which a second host must not lower.
        let has_three_parity_shards = matches!(code, Code::Shards { parity: 3.., .. } | Code::Parity(3..));
        let keeps_three = setting == Tolerance::Auto && recorded.disks > 2 && has_three_parity_shards;
        return mirror_tolerance(if keeps_three { Tolerance::Three } else { setting }, recorded, nodes);
    }
    let failures = tolerated_failures_after(setting, recorded.failures().into(), code, nodes, home) as u16;
    if member_hosts(nodes) < HOSTS_MIN {
        return FailureTolerance::from_failures(failures, false);
    }
    // A lost host keeps the tolerance from falling, but does not raise it. Otherwise a replacement that joins before the
    // lost host is drained would have all volumes recoded twice.
    let without_lost = tolerated_failures_after(setting, recorded.failures().into(), code, &draining_lost(nodes), home);
    let failures = failures.min(recorded.hosts.max(without_lost as u16));
    let for_hosts = FailureTolerance::from_failures(failures, true);
    let candidates = (failures..=disk_failures_wanted(setting, recorded, nodes)).rev();
    let for_disks = candidates
        .map(|disks| FailureTolerance { disks, ..for_hosts })
        .find(|tolerance| can_be_met(*tolerance, nodes))
        .unwrap_or(for_hosts);
    // While the operator names the zones one host at a time, the hosts without a name would look like one large zone.
    let are_zones_known =
        recorded.zones > 0 || nodes.iter().filter(|node| is_active(node)).all(|node| !node.zone.is_empty());
    let for_zones = FailureTolerance { zones: 1, ..for_disks };
    if are_zones_known && can_be_met(for_zones, nodes) {
        for_zones
    } else if setting == Tolerance::Auto && recorded.zones > 0 {
        keeping_zones(for_zones, recorded, nodes).unwrap_or(for_disks)
    } else {
        for_disks
    }
}

/// Returns the number of disks that take volumes, for each host that has such disks.
pub fn volume_hosts(nodes: &[NodeView]) -> BTreeMap<HostId, usize> {
    let mut hosts = BTreeMap::new();
    nodes.iter().filter(|node| takes_volumes(node)).for_each(|node| *hosts.entry(node.host).or_default() += 1);
    hosts
}

/// Returns the disks of the hosts that stay in the cluster, but have only disks of weight 0. Such a host keeps two
/// others from being a mirror. A tiebreaker is one of them until it has reported its kind.
pub fn disks_of_idle_hosts(nodes: &[NodeView]) -> BTreeSet<NodeId> {
    let weighted: BTreeSet<HostId> = nodes.iter().filter(|node| is_active(node)).map(|node| node.host).collect();
    let idle = nodes.iter().filter(|node| node.state == NodeState::Active && !weighted.contains(&node.host));
    idle.map(|node| node.node).collect()
}

/// Returns whether two hosts have enough disks for a mirror that tolerates as many failed disks as `recorded`.
pub fn has_disks_for_mirror(recorded: FailureTolerance, nodes: &[NodeView]) -> bool {
    mirror_tolerance(Tolerance::Three, recorded, nodes).disks >= recorded.disks
}

/// Returns how many data disks each of two hosts needs, if the lack of them keeps the hosts from becoming a mirror.
pub fn disks_needed_for_mirror(recorded: FailureTolerance, nodes: &[NodeView]) -> Option<u16> {
    let is_candidate = recorded.hosts == 0 && volume_hosts(nodes).len() == MIRROR_HOSTS;
    (is_candidate && !has_disks_for_mirror(recorded, nodes)).then_some(recorded.disks + 1)
}

/// Returns the tolerance of two hosts that take volumes. Each host needs one disk more than may fail.
fn mirror_tolerance(setting: Tolerance, recorded: FailureTolerance, nodes: &[NodeView]) -> FailureTolerance {
    let wanted = match setting {
        Tolerance::One => 1,
        Tolerance::Auto | Tolerance::Two => 2,
        Tolerance::Three => 3,
    };
    // An SSD beside hard disks neither raises nor lowers the number.
    let ssds = if setting == Tolerance::Auto && recorded.disks == 1 { reserved_ssds(nodes) } else { BTreeSet::new() };
    let counted: Vec<NodeView> = nodes.iter().filter(|node| !ssds.contains(&node.node)).cloned().collect();
    let fewest = volume_hosts(&counted).into_values().min().unwrap_or(0);
    FailureTolerance { disks: fewest.saturating_sub(1).clamp(1, wanted) as u16, hosts: 1, zones: 0 }
}

/// Returns whether a third host has joined a mirror that tolerates two disks. Its first disk must not lower that number.
fn has_outgrown_mirror(recorded: FailureTolerance, nodes: &[NodeView]) -> bool {
    let large_hosts = volume_hosts(nodes).into_values().filter(|disks| *disks > 2).count();
    let is_shrinking = nodes.iter().any(|node| node.state != NodeState::Removed && !is_active(node));
    recorded.hosts > 0 && recorded.disks > 1 && large_hosts >= MIRROR_HOSTS && !is_shrinking
}

/// Returns the nodes as if those that are lost were being drained.
fn draining_lost(nodes: &[NodeView]) -> Vec<NodeView> {
    let mut nodes = nodes.to_vec();
    for node in nodes.iter_mut().filter(|node| !node.up && node.state == NodeState::Active) {
        node.state = NodeState::Draining;
    }
    nodes
}

/// Returns the highest tolerance between `recorded` and `wanted` that can be met. An added host or disk must not raise
/// one figure at the cost of the one for zones.
fn keeping_zones(wanted: FailureTolerance, recorded: FailureTolerance, nodes: &[NodeView]) -> Option<FailureTolerance> {
    let descending = |recorded: u16, wanted: u16| (recorded.min(wanted)..=wanted).rev();
    descending(recorded.hosts, wanted.hosts).find_map(|hosts| {
        descending(recorded.disks.max(hosts), wanted.disks)
            .map(|disks| FailureTolerance { disks, hosts, ..wanted })
            .find(|tolerance| can_be_met(*tolerance, nodes))
    })
}

/// Returns how many disks of a cluster should be able to fail, if they allow it.
fn disk_failures_wanted(setting: Tolerance, recorded: FailureTolerance, nodes: &[NodeView]) -> u16 {
    match setting {
        Tolerance::One => 1,
        Tolerance::Two => 2,
        Tolerance::Three => 3,
        Tolerance::Auto if has_outgrown_mirror(recorded, nodes) => 2,
        Tolerance::Auto => {
            // An SSD beside hard disks neither raises nor lowers the number.
            let ssds = if recorded.disks > 1 { BTreeSet::new() } else { reserved_ssds(nodes) };
            let counted = nodes.iter().filter(|node| takes_volumes(node) && !ssds.contains(&node.node));
            let two_on_each_host = DomainLimits { per_disk: 1, per_host: 2, per_zone: usize::MAX };
            if holders_max(counted, two_on_each_host) >= DOMAINS_FOR_TWO { 2 } else { 1 }
        }
    }
}

/// Returns whether voters, copies and the shards of some code can all be placed for this tolerance in a cluster.
fn can_be_met(tolerance: FailureTolerance, nodes: &[NodeView]) -> bool {
    let disks = usize::from(tolerance.disks);
    let voters = holders_max(nodes.iter().filter(|node| is_active(node)), tolerance.limits(disks));
    let holders = |spare| holders_max(nodes.iter().filter(|node| takes_volumes(node)), tolerance.limits(spare));
    let copies = full_copies(true, tolerance);
    let has_code = (disks..=PARITY_SHARDS_MAX).any(|parity| holders(parity) >= usize::from(DATA_SHARDS_MIN) + parity);
    voters > 2 * disks && holders(copies - 1) >= copies && has_code
}

/// Returns the number of copies of a replicated volume.
pub fn full_copies(by_host: bool, tolerance: FailureTolerance) -> usize {
    let copies = usize::from(tolerance.disks) + 1;
    if by_host { copies.max(COPIES_ON_HOSTS_MIN) } else { copies }
}

/// Returns the most holders of one placement that fit on these disks within the limits.
pub fn holders_max<'a>(disks: impl Iterator<Item = &'a NodeView>, limits: DomainLimits) -> usize {
    let mut zones: BTreeMap<&str, BTreeMap<HostId, usize>> = BTreeMap::new();
    for disk in disks {
        *zones.entry(disk.zone.as_str()).or_default().entry(disk.host).or_default() += limits.per_disk;
    }
    let in_zone = |hosts: &BTreeMap<HostId, usize>| -> usize {
        hosts.values().map(|holders| limits.per_host.min(*holders)).sum()
    };
    zones.values().map(|hosts| limits.per_zone.min(in_zone(hosts))).sum()
}

fn is_active(node: &NodeView) -> bool {
    node.state == NodeState::Active && node.weight > 0
}

/// Returns whether a disk is meant to hold volumes, whether or not it is up.
pub fn takes_volumes(node: &NodeView) -> bool {
    is_active(node) && !node.role.is_metadata_only
}

/// Returns how many hosts may fail, or how many disks of `home` while there are fewer than three hosts.
pub fn tolerated_failures(tolerance: Tolerance, code: Code, nodes: &[NodeView], home: HostId) -> usize {
    let domains = failure_domains(nodes, home);
    let by_host = member_hosts(nodes) >= HOSTS_MIN;
    let fits = |data: u16, parity: u8| domains >= usize::from(data) + usize::from(parity);
    let wanted = match (tolerance, code) {
        (Tolerance::One, _) => 1,
        (Tolerance::Two, _) => 2,
        (Tolerance::Three, _) => 3,
        (Tolerance::Auto, Code::Shards { data, parity }) if fits(data.into(), parity) => {
            if by_host {
                2
            } else {
                usize::from(parity)
            }
        }
        (Tolerance::Auto, Code::Parity(parity)) if !by_host && fits(DATA_SHARDS_MIN, parity) => usize::from(parity),
        (Tolerance::Auto, _) if domains_without_ssds(nodes, home) >= DOMAINS_FOR_TWO => 2,
        (Tolerance::Auto, _) => 1,
    };
    let domains_for_two = if by_host { HOSTS_FOR_TWO_MIN } else { DISKS_FOR_TWO_MIN };
    let possible = if domains >= DOMAINS_FOR_THREE_MIN {
        FAILURES_MAX
    } else if domains >= domains_for_two {
        2
    } else {
        1
    };
    possible.min(wanted)
}

/// Like `tolerated_failures`, but the role of a disk never lowers the number on record.
pub fn tolerated_failures_after(
    tolerance: Tolerance,
    recorded: usize,
    code: Code,
    nodes: &[NodeView],
    home: HostId,
) -> usize {
    let without_roles: Vec<NodeView> =
        nodes.iter().map(|node| NodeView { role: Default::default(), ..node.clone() }).collect();
    tolerated_failures(tolerance, code, nodes, home)
        .max(tolerated_failures(tolerance, code, &without_roles, home).min(recorded))
}

/// Returns the number that the roles of disks must not lower, for `tolerated_failures_after`. A lone SSD is no majority of a group,
/// so tolerating fewer failures would gain no speed, and it counts like any disk. New disks are added one by one, so
/// `fast_disks_given` says whether a second one will follow.
pub fn failures_to_keep(recorded: usize, nodes: &[NodeView], fast_disks_given: usize) -> usize {
    let fast_disks = nodes.iter().filter(|node| node.role.tier != Tier::Usual).count();
    let has_lone_ssd = fast_disks == 1 && fast_disks_given <= 1 && !reserved_ssds(nodes).is_empty();
    if has_lone_ssd { recorded.max(2) } else { recorded }
}

/// Returns how many more hard disks would let two fail, if there are enough disks only with the SSDs.
pub fn hard_disks_missing(nodes: &[NodeView], home: HostId) -> usize {
    if failure_domains(nodes, home) >= DOMAINS_FOR_TWO {
        DOMAINS_FOR_TWO.saturating_sub(domains_without_ssds(nodes, home))
    } else {
        0
    }
}

/// Returns how many hosts, or disks of `home`, are meant to hold data. Those that are down count, because a loss must not
/// lower what the cluster aims for. Metadata disks do not count, because they take no volumes.
pub fn failure_domains(nodes: &[NodeView], home: HostId) -> usize {
    let active = nodes.iter().filter(|node| takes_volumes(node));
    if member_hosts(nodes) >= HOSTS_MIN {
        active.map(|node| node.host).collect::<BTreeSet<_>>().len()
    } else {
        active.filter(|node| node.host == home).count()
    }
}

/// Like `failure_domains`, without the SSDs that are reserved for groups. If they counted, four hard disks and two SSDs
/// would have five voters and five shards: each small write would wait for a hard disk, and each large one fill an SSD.
pub fn domains_without_ssds(nodes: &[NodeView], home: HostId) -> usize {
    let ssds = reserved_ssds(nodes);
    let others: Vec<NodeView> = nodes.iter().filter(|node| !ssds.contains(&node.node)).cloned().collect();
    failure_domains(&others, home)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(count: u64, is_one_host: bool) -> Vec<NodeView> {
        let view = |node| NodeView {
            host: HostId(if is_one_host { 1 } else { node }),
            ..NodeView::from_record(&crate::testing::node_record(NodeId(node)), true)
        };
        (1..=count).map(view).collect()
    }

    #[test]
    fn two_failures_are_tolerated_from_six_domains_on_or_where_the_operator_asks_and_it_is_possible() {
        let from = |tolerance: Tolerance, code| {
            let has_two =
                |count, is_one_host| tolerated_failures(tolerance, code, &nodes(count, is_one_host), HostId(1)) == 2;
            [true, false].map(|is_one_host| (1..=12).find(|count| has_two(*count, is_one_host)))
        };
        assert_eq!(from(Tolerance::Auto, Code::Auto), [Some(6); 2]);
        assert_eq!(from(Tolerance::Auto, Code::Shards { data: 8, parity: 2 }), [Some(6); 2]);
        assert_eq!(from(Tolerance::Auto, Code::Shards { data: 2, parity: 2 }), [Some(4), Some(5)]);
        assert_eq!(from(Tolerance::Two, Code::Copies), [Some(4), Some(5)]);
        assert_eq!(from(Tolerance::One, Code::Shards { data: 2, parity: 2 }), [None; 2]);
    }

    #[test]
    fn ssds_beside_hard_disks_neither_raise_nor_lower_the_failures_to_tolerate() {
        let after = |tolerance: Tolerance, recorded: usize, hard: u64, ssds: u64| {
            let mut disks = nodes(hard + ssds, true);
            disks[hard as usize..].iter_mut().for_each(|disk| disk.role.tier = Tier::Fast);
            tolerated_failures_after(tolerance, recorded, Code::Auto, &disks, HostId(1))
        };
        assert_eq!([after(Tolerance::Auto, 1, 4, 2), after(Tolerance::Auto, 2, 4, 2)], [1, 2]);
        assert_eq!(after(Tolerance::Auto, 1, 6, 2), 2);
        assert_eq!(after(Tolerance::Auto, 1, 2, 4), 2, "most disks are SSDs, so they take volumes");
        assert_eq!(after(Tolerance::Two, 1, 2, 2), 2);
    }

    #[test]
    fn a_lone_ssd_counts_unless_a_second_one_is_being_added() {
        let of_new = |hard: u64, ssds: u64, given: usize| {
            let mut disks = nodes(hard + ssds, true);
            disks[hard as usize..].iter_mut().for_each(|disk| disk.role.tier = Tier::Fast);
            let failures = tolerated_failures_after(
                Tolerance::Auto,
                failures_to_keep(1, &disks, given),
                Code::Auto,
                &disks,
                HostId(1),
            );
            (failures, hard_disks_missing(&disks, HostId(1)))
        };
        assert_eq!([of_new(5, 1, 1).0, of_new(5, 1, 2).0], [2, 1]);
        assert_eq!(
            [of_new(4, 1, 1), of_new(4, 2, 2), of_new(5, 2, 2), of_new(6, 2, 2)],
            [(1, 0), (1, 2), (1, 1), (2, 0)]
        );
    }

    #[test]
    fn ssds_count_for_the_code_of_the_operator_only_if_it_fits() {
        let mut disks = nodes(6, true);
        disks[4..].iter_mut().for_each(|disk| disk.role.tier = Tier::Fast);
        assert_eq!(
            [4, 5].map(|data| tolerated_failures(Tolerance::Auto, Code::Shards { data, parity: 2 }, &disks, HostId(1))),
            [2, 1]
        );
    }

    /// Returns the disks, hosts and zones that may fail. Each host is given by its zone and its number of disks.
    fn figures(setting: Tolerance, code: Code, hosts: &[(&str, u64)]) -> [u16; 3] {
        figures_of(setting, 1, code, &disks_of(hosts))
    }

    fn figures_of(setting: Tolerance, recorded: u16, code: Code, disks: &[NodeView]) -> [u16; 3] {
        let recorded = FailureTolerance { disks: recorded, hosts: 1, zones: 0 };
        let tolerance = domain_tolerance(setting, recorded, code, disks, HostId(1));
        [tolerance.disks, tolerance.hosts, tolerance.zones]
    }

    fn disks_of(hosts: &[(&str, u64)]) -> Vec<NodeView> {
        let mut disks = nodes(hosts.iter().map(|(_, disks)| disks).sum(), true);
        let mut unassigned = disks.iter_mut();
        for (host, (zone, count)) in (1..).zip(hosts) {
            for disk in unassigned.by_ref().take(*count as usize) {
                disk.host = HostId(host);
                disk.zone = (*zone).to_owned();
            }
        }
        disks
    }

    #[test]
    fn a_cluster_tolerates_two_disks_from_six_on_and_a_zone_where_the_voters_fit() {
        let auto = |hosts: &[(&str, u64)]| figures(Tolerance::Auto, Code::Auto, hosts);
        let unmirrored = FailureTolerance::from_failures(1, false);
        assert_eq!(
            domain_tolerance(Tolerance::Auto, unmirrored, Code::Auto, &disks_of(&[("", 6), ("", 6)]), HostId(1)),
            FailureTolerance::from_failures(2, false)
        );
        assert_eq!(auto(&[("", 1); 5]), [1, 1, 0]);
        assert_eq!(auto(&[("", 7), ("", 7), ("", 1)]), [1, 1, 0]);
        assert_eq!(auto(&[("", 2); 3]), [2, 1, 0]);
        assert_eq!(auto(&[("", 1); 6]), [2, 2, 0]);
        assert_eq!(auto(&[("a", 2), ("b", 2), ("b", 2)]), [2, 1, 0]);
        assert_eq!(auto(&[("a", 2), ("b", 2), ("c", 2)]), [2, 1, 1]);
        assert_eq!(auto(&[("a", 2), ("b", 2), ("", 2)]), [2, 1, 0], "one host has no zone yet");
        assert_eq!(auto(&[("a", 1), ("b", 1), ("c", 1)].repeat(3)), [2, 2, 1]);
        assert_eq!(auto(&[("a", 1), ("a", 1), ("a", 1), ("a", 1), ("b", 1), ("c", 1)]), [2, 2, 0]);
    }

    #[test]
    fn a_mirror_tolerates_one_disk_fewer_than_its_smaller_host_has() {
        let disks = |setting| {
            [(1, 4), (6, 2), (3, 3), (4, 4)].map(|(one, other)| figures(setting, Code::Auto, &[("", one), ("", other)]))
        };
        assert_eq!(disks(Tolerance::Auto), [[1, 1, 0], [1, 1, 0], [2, 1, 0], [2, 1, 0]]);
        assert_eq!(disks(Tolerance::One), [[1, 1, 0]; 4]);
        assert_eq!(disks(Tolerance::Three), [[1, 1, 0], [1, 1, 0], [2, 1, 0], [3, 1, 0]]);
        let third_host = disks_of(&[("", 3), ("", 3), ("", 1)]);
        assert_eq!([1, 2].map(|recorded| figures_of(Tolerance::Auto, recorded, Code::Auto, &third_host)[0]), [1, 2]);
    }

    #[test]
    fn a_tiebreaker_makes_a_mirror_at_once_and_a_drain_ends_it() {
        let mut disks = disks_of(&[("", 1); 3]);
        disks[2].role.is_metadata_only = true;
        let single = FailureTolerance::from_failures(1, false);
        let mirror = domain_tolerance(Tolerance::Auto, single, Code::Auto, &disks, HostId(1));
        assert!(is_mirror(Some(mirror), &disks) && !is_mirror(None, &disks));
        disks[2].state = NodeState::Removed;
        assert!(spans_hosts(Some(mirror), &disks) && !spans_hosts(Some(single), &disks));
        disks[1].state = NodeState::Draining;
        assert_eq!(domain_tolerance(Tolerance::Auto, mirror, Code::Auto, &disks, HostId(1)), single);
    }

    #[test]
    fn an_added_host_or_disk_does_not_cost_the_tolerance_for_a_zone() {
        let after = |setting, disks, hosts: &[(&str, u64)]| {
            let recorded = FailureTolerance { disks, hosts: 1, zones: 1 };
            let tolerance = domain_tolerance(setting, recorded, Code::Auto, &disks_of(hosts), HostId(1));
            [tolerance.disks, tolerance.hosts, tolerance.zones]
        };
        let six = |disks: u64| ["a", "a", "a", "a", "b", "c"].map(|zone| (zone, disks));
        assert_eq!(after(Tolerance::Auto, 1, &six(1)), [1, 1, 1]);
        assert_eq!(after(Tolerance::Auto, 2, &six(2)), [2, 1, 1]);
        assert_eq!(after(Tolerance::Auto, 1, &[("a", 2), ("a", 2), ("b", 1), ("c", 1)]), [1, 1, 1]);
        assert_eq!(after(Tolerance::Auto, 1, &[("a", 1), ("a", 1), ("a", 1), ("b", 1), ("b", 1), ("c", 1)]), [2, 2, 1]);
        assert_eq!(after(Tolerance::Two, 1, &six(1)), [2, 2, 0], "the setting comes first");
        assert_eq!(after(Tolerance::Auto, 1, &[("a", 1), ("a", 1), ("b", 1)]), [1, 1, 0], "a zone was drained");
    }

    #[test]
    fn the_setting_applies_to_each_kind_of_domain_that_allows_it() {
        let three = |hosts: &[(&str, u64)]| figures(Tolerance::Three, Code::Auto, hosts);
        assert_eq!([three(&[("", 6)]), three(&[("", 7)])], [[2, 0, 0], [3, 0, 0]]);
        assert_eq!([three(&[("", 2); 3]), three(&[("", 3); 3])], [[2, 1, 0], [3, 1, 0]]);
        assert_eq!([three(&[("", 4); 6]), three(&[("", 1); 7])], [[2, 2, 0], [3, 3, 0]]);
        assert_eq!(figures(Tolerance::One, Code::Auto, &[("", 4); 6]), [1, 1, 0]);
    }

    #[test]
    fn the_parity_of_the_operator_raises_the_tolerance_of_one_host() {
        let auto = |code, hosts: &[(&str, u64)]| figures(Tolerance::Auto, code, hosts);
        let wide = Code::Shards { data: 8, parity: 4 };
        assert_eq!([auto(wide, &[("", 11)]), auto(wide, &[("", 12)])], [[2, 0, 0], [3, 0, 0]]);
        assert_eq!([auto(Code::Parity(2), &[("", 4)]), auto(Code::Parity(3), &[("", 7)])], [[2, 0, 0], [3, 0, 0]]);
        assert_eq!([auto(wide, &[("", 4); 4]), auto(Code::Parity(2), &[("", 4); 5])], [[2, 1, 0]; 2]);
    }

    #[test]
    fn fast_disks_do_not_raise_the_tolerance_of_a_cluster() {
        let mut disks = disks_of(&[("", 2); 3]);
        disks.iter_mut().step_by(2).for_each(|disk| disk.role.tier = Tier::Fast);
        assert_eq!([1, 2].map(|recorded| figures_of(Tolerance::Auto, recorded, Code::Auto, &disks)[0]), [1, 2]);
        disks.iter_mut().step_by(2).for_each(|disk| disk.role.is_metadata_only = true);
        assert_eq!(figures_of(Tolerance::Two, 2, Code::Auto, &disks), [1, 1, 0], "three disks hold no 2+2");
    }

    #[test]
    fn the_replacement_of_a_lost_host_does_not_raise_the_tolerance() {
        let mut six = nodes(6, false);
        six[2].up = false;
        let hosts_after = |recorded| {
            let recorded = FailureTolerance::from_failures(recorded, true);
            domain_tolerance(Tolerance::Auto, recorded, Code::Auto, &six, HostId(1)).hosts
        };
        assert_eq!([hosts_after(1), hosts_after(2)], [1, 2]);
    }

    #[test]
    fn a_lost_disk_still_counts_and_a_drained_one_does_not() {
        let mut six = nodes(6, true);
        six[2].up = false;
        assert_eq!(tolerated_failures(Tolerance::Auto, Code::Auto, &six, HostId(1)), 2);
        six[2].state = NodeState::Draining;
        assert_eq!(tolerated_failures(Tolerance::Auto, Code::Auto, &six, HostId(1)), 1);
    }

    #[test]
    fn a_small_second_host_does_not_lower_the_tolerance_for_disks() {
        let allows = |recorded: u16, second: u64| {
            has_disks_for_mirror(FailureTolerance::from_failures(recorded, false), &disks_of(&[("", 8), ("", second)]))
        };
        assert_eq!([1, 2, 3].map(|second| allows(2, second)), [false, false, true]);
        assert_eq!([allows(1, 1), allows(3, 3), allows(3, 4)], [true, false, true]);
    }

    #[test]
    fn a_second_host_keeps_the_third_failure_that_the_code_has_given() {
        let disks = disks_of(&[("", 8), ("", 4)]);
        let after = |setting, recorded, code| figures_of(setting, recorded, code, &disks)[0];
        for code in [Code::Shards { data: 5, parity: 3 }, Code::Parity(4)] {
            assert_eq!([after(Tolerance::Auto, 3, code), after(Tolerance::Auto, 2, code)], [3, 2]);
            assert_eq!(after(Tolerance::Two, 3, code), 2, "the setting comes first");
        }
        assert_eq!(after(Tolerance::Auto, 3, Code::Auto), 2, "the operator has given up the code");
    }

    #[test]
    fn a_third_host_with_one_disk_keeps_two_disks_after_a_mirror_or_with_the_setting() {
        let disks = disks_of(&[("", 6), ("", 6), ("", 1)]);
        let after = |setting, hosts| {
            let recorded = FailureTolerance { disks: 2, hosts, zones: 0 };
            domain_tolerance(setting, recorded, Code::Auto, &disks, HostId(1)).disks
        };
        assert_eq!([after(Tolerance::Auto, 1), after(Tolerance::Auto, 0), after(Tolerance::Two, 0)], [2, 1, 2]);
    }

    #[test]
    fn a_third_host_of_weight_0_makes_no_mirror() {
        let mut disks = disks_of(&[("", 3); 3]);
        disks[6..].iter_mut().for_each(|disk| disk.weight = 0);
        let recorded = FailureTolerance { disks: 2, hosts: 1, zones: 0 };
        let tolerance = domain_tolerance(Tolerance::Auto, recorded, Code::Auto, &disks, HostId(1));
        assert_eq!(tolerance, FailureTolerance::from_failures(1, true));
    }
}
