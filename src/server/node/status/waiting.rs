//! Describes what a node waits for: the groups, the nodes, and the cause.

use std::collections::BTreeMap;

use onggi_cluster::id::NodeId;
use onggi_cluster::{Cluster, GroupWithoutQuorum};

/// Describes what prevents the node from taking part in its cluster. Returns `None` if a majority of every local group
/// answers.
pub fn describe_missing_quorum(cluster: &Cluster) -> Option<String> {
    sentence(&cluster.groups_without_quorum(), |node| describe(cluster, node))
}

/// Describes what a node is doing while it is not ready although all other nodes seem to answer.
pub fn describe_progress(cluster: &Cluster) -> String {
    match cluster.peer_addresses() {
        others if others.is_empty() => "it opens its groups".to_owned(),
        others => format!("it asks {} for the state of the cluster", list(others.iter().map(name_and_address))),
    }
}

fn sentence(without_quorum: &[GroupWithoutQuorum], describe: impl Fn(NodeId) -> String) -> Option<String> {
    // Usually, the same nodes are missing in all groups.
    let mut by_silent: BTreeMap<&[NodeId], Vec<u32>> = BTreeMap::new();
    for group in without_quorum {
        by_silent.entry(&group.unreachable_voters).or_default().push(group.group.0);
    }
    let part = |(silent, groups): (&[NodeId], Vec<u32>)| {
        let verb = if silent.len() == 1 { "does" } else { "do" };
        let silent = list(silent.iter().map(|node| describe(*node)));
        format!("no majority of {} answers: {silent} {verb} not", ranges(groups))
    };
    let parts: Vec<String> = by_silent.into_iter().map(part).collect();
    (!parts.is_empty()).then(|| parts.join("; "))
}

/// Returns the name of a node with the reason why it does not answer. The reason usually contains its address.
fn describe(cluster: &Cluster, node: NodeId) -> String {
    let address = cluster.peer_addresses().into_iter().find(|(other, _)| *other == node).map(|(_, address)| address);
    match (address, cluster.last_peer_error(node).map(|peer_error| peer_error.reason)) {
        (Some(address), Some(reason)) if !reason.contains(&address) => format!("disk {} ({address}: {reason})", node.0),
        (_, Some(reason)) => format!("disk {} ({reason})", node.0),
        (Some(address), None) => format!("disk {} ({address})", node.0),
        (None, None) => format!("disk {}", node.0),
    }
}

fn name_and_address((node, address): &(NodeId, String)) -> String {
    format!("disk {} ({address})", node.0)
}

/// Formats a list like `a, b and c`.
fn list(names: impl Iterator<Item = String>) -> String {
    let mut names: Vec<String> = names.collect();
    match names.pop() {
        Some(last) if !names.is_empty() => format!("{} and {last}", names.join(", ")),
        last => last.unwrap_or_default(),
    }
}

/// Formats group numbers like `group 3` or `groups 0 to 4, 7`.
fn ranges(mut groups: Vec<u32>) -> String {
    groups.sort_unstable();
    let runs = groups.chunk_by(|one, next| one + 1 == *next);
    let run = |run: &[u32]| match run {
        [first, .., last] if run.len() > 2 => format!("{first} to {last}"),
        few => few.iter().map(u32::to_string).collect::<Vec<_>>().join(", "),
    };
    let noun = if groups.len() == 1 { "group" } else { "groups" };
    format!("{noun} {}", runs.map(run).collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use onggi_cluster::id::GroupId;

    use super::*;

    fn said(without_quorum: &[(u32, &[u64])]) -> Option<String> {
        let lack = |(group, silent): &(u32, &[u64])| GroupWithoutQuorum {
            group: GroupId(*group),
            unreachable_voters: silent.iter().copied().map(NodeId).collect(),
        };
        let without_quorum: Vec<GroupWithoutQuorum> = without_quorum.iter().map(lack).collect();
        sentence(&without_quorum, |node| format!("disk {} (n{}:9002)", node.0, node.0))
    }

    #[test]
    fn groups_and_nodes_are_named() {
        assert_eq!(said(&[]), None);
        assert_eq!(said(&[(0, &[2])]).unwrap(), "no majority of group 0 answers: disk 2 (n2:9002) does not");
        let everywhere: [(u32, &[u64]); 5] = [(0, &[2, 3]), (1, &[2, 3]), (2, &[2, 3]), (7, &[2, 3]), (5, &[2, 4, 5])];
        assert_eq!(
            said(&everywhere).unwrap(),
            "no majority of groups 0 to 2, 7 answers: disk 2 (n2:9002) and disk 3 (n3:9002) do not; \
             no majority of group 5 answers: disk 2 (n2:9002), disk 4 (n4:9002) and disk 5 (n5:9002) do not"
        );
    }
}
