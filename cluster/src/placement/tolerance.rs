//! Decides how many disks or hosts the cluster is built to lose at once (docs/internals/safety.md). Pure.

use std::collections::BTreeSet;

use onggi_types::layout::{Code, Tolerance};

use crate::client::disk_roles::Tier;
use crate::id::HostId;
use crate::metadata::membership::HOSTS_MIN;
use crate::metadata::volume::PARITY_SHARDS_MAX;
use crate::placement::fast_disks::reserved_ssds;
use crate::placement::planner::{NodeState, NodeView, member_hosts};

/// From this many failure domains on, the cluster tolerates two failures unless the operator says otherwise.
const DOMAINS_FOR_TWO: usize = 6;
/// The fewest hosts that can tolerate two failures: three of five voters are a majority.
pub const HOSTS_FOR_TWO_MIN: usize = 5;
/// The fewest disks of one host that can tolerate two failures: of four voters, any two have every committed entry, and
/// the process lets them take over.
pub const DISKS_FOR_TWO_MIN: usize = 4;

/// Returns the failures to tolerate. `home` is the host that has the groups while there are fewer than three.
pub fn tolerated_failures(tolerance: Tolerance, code: Code, nodes: &[NodeView], home: HostId) -> usize {
    let domains = failure_domains(nodes, home);
    let min_domains = if member_hosts(nodes) >= HOSTS_MIN { HOSTS_FOR_TWO_MIN } else { DISKS_FOR_TWO_MIN };
    let has_enough = domains_without_ssds(nodes, home) >= DOMAINS_FOR_TWO;
    let wants_two = match (tolerance, code) {
        (Tolerance::One, _) => false,
        (Tolerance::Two, _) => true,
        (Tolerance::Auto, Code::Shards(data)) => has_enough || domains >= usize::from(data) + PARITY_SHARDS_MAX,
        (Tolerance::Auto, Code::Auto | Code::Copies) => has_enough,
    };
    if wants_two && domains >= min_domains { 2 } else { 1 }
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
    if has_lone_ssd { 2 } else { recorded }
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
    let active = nodes.iter().filter(|node| node.state == NodeState::Active && node.weight > 0);
    let active = active.filter(|node| !node.role.is_metadata_only);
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
    use crate::id::NodeId;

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
        assert_eq!(from(Tolerance::Auto, Code::Shards(8)), [Some(6); 2]);
        assert_eq!(from(Tolerance::Auto, Code::Shards(2)), [Some(4), Some(5)]);
        assert_eq!(from(Tolerance::Two, Code::Copies), [Some(4), Some(5)]);
        assert_eq!(from(Tolerance::One, Code::Shards(2)), [None; 2]);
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
            [4, 5].map(|data| tolerated_failures(Tolerance::Auto, Code::Shards(data), &disks, HostId(1))),
            [2, 1]
        );
    }

    #[test]
    fn a_lost_disk_still_counts_and_a_drained_one_does_not() {
        let mut six = nodes(6, true);
        six[2].up = false;
        assert_eq!(tolerated_failures(Tolerance::Auto, Code::Auto, &six, HostId(1)), 2);
        six[2].state = NodeState::Draining;
        assert_eq!(tolerated_failures(Tolerance::Auto, Code::Auto, &six, HostId(1)), 1);
    }
}
