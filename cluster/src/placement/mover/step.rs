//! Decides the next step for a group that is moving. The order is: add a learner, wait for the log and the bytes, make
//! it a voter, transfer leadership, record the result. The code is pure.
//!
//! Invariant: a node becomes a voter only after it has the log and the bytes. The record follows the group, never the
//! other way round.
//!
//! The voters change by joint consensus, which needs a majority of the old voters and one of the new voters. So a group
//! that moves survives every loss that both of its placements survive. That also holds for the union of two placements
//! without a common voter, because such a loss takes at most the minority of each.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::NodeId;
use crate::metadata::membership::GroupRecord;
use crate::metadata::membership::groups::majority;
use crate::raft::ENTRIES_BEHIND_MAX;

/// The state of a group as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedMembers {
    pub leader: NodeId,
    pub voters: BTreeSet<NodeId>,
    pub learners: BTreeSet<NodeId>,
    /// The voters that do not answer.
    pub down: BTreeSet<NodeId>,
    /// The voters that lack too many entries to take over, or accept none.
    pub lagging: BTreeSet<NodeId>,
    /// No change of members is in progress.
    pub is_settled: bool,
    /// The voters after a change, if only its joint membership was committed because the node that requested it is
    /// gone.
    pub pending_joint_voters: Option<BTreeSet<NodeId>>,
    /// The progress of the learners.
    pub progress: BTreeMap<NodeId, LearnerProgress>,
    /// Nodes that should be learners although they are not in the target. Only the system group has any.
    pub permanent_learners: BTreeSet<NodeId>,
    /// A split of the group is not published yet.
    pub is_splitting: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LearnerProgress {
    /// `None`: the node is not following the log, because it needs a snapshot, is far behind, or has a full disk.
    pub entries_behind: Option<u64>,
    /// The node has every byte that the group's records reference.
    pub has_bytes: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    Nothing,
    AddLearner(NodeId),
    RemoveLearner(NodeId),
    /// Wait for a learner that has not caught up, or for a voter that the target needs as its leader or for its majority.
    Wait(NodeId),
    ChangeVoters(BTreeSet<NodeId>),
    /// This node will lose its vote, so a node that keeps its vote takes over.
    TransferLeader(NodeId),
    /// The group has reached its target, which has to be recorded.
    Record(GroupRecord),
}

pub fn next_step(record: &GroupRecord, observed: &ObservedMembers) -> Step {
    if let Some(voters) = &observed.pending_joint_voters {
        return Step::ChangeVoters(voters.clone());
    }
    if !observed.is_settled {
        return Step::Nothing;
    }
    let target: BTreeSet<NodeId> = record.target.iter().copied().collect();
    if was_taken_over(record, &target, observed) {
        let voters: Vec<NodeId> = observed.voters.iter().copied().collect();
        return Step::Record(GroupRecord { target: voters.clone(), voters, ..record.clone() });
    }
    let wanted: BTreeSet<NodeId> = target.union(&observed.permanent_learners).copied().collect();
    if let Some(node) = wanted.iter().find(|node| !observed.voters.contains(node) && !observed.learners.contains(node))
    {
        return Step::AddLearner(*node);
    }
    if observed.voters != target {
        if let Some(node) = target.difference(&observed.voters).find(|node| !has_caught_up(observed, **node)) {
            return Step::Wait(*node);
        }
        // A change to voters without a live majority could neither be completed nor undone.
        if let Some(node) = target.intersection(&observed.down).next()
            && target.difference(&observed.down).count() < majority(target.len())
        {
            return Step::Wait(*node);
        }
        if !target.contains(&observed.leader) {
            return step_of_leaving_leader(&target, observed);
        }
        return Step::ChangeVoters(target);
    }
    // The learner of a former target follows the group until the move ends. If it missed a split, its disk could not open
    // the new group.
    if let Some(node) = observed.learners.iter().find(|node| !wanted.contains(node)) {
        return Step::RemoveLearner(*node);
    }
    // The new group of a split has no record yet, so only this one keeps its voters from being removed from the cluster.
    if !record.is_settled() && !observed.is_splitting {
        return Step::Record(GroupRecord { voters: record.target.clone(), ..record.clone() });
    }
    Step::Nothing
}

/// Leadership goes to a voter that stays, and can take over at once. A handover to any other would fail again and again, and
/// each election would stop the group and restart that voter's snapshot. If there is no such voter, the first change makes
/// the new nodes voters.
fn step_of_leaving_leader(target: &BTreeSet<NodeId>, observed: &ObservedMembers) -> Step {
    let mut staying = target.intersection(&observed.voters).filter(|node| !observed.down.contains(node));
    if let Some(successor) = staying.clone().find(|node| !observed.lagging.contains(node)) {
        return Step::TransferLeader(*successor);
    }
    // With a common voter, the union is safe only if two of three voters are replaced.
    let is_union_safe =
        observed.voters.len() == 3 && target.len() == 3 && target.difference(&observed.voters).count() == 2;
    match staying.next() {
        Some(lagging) if !is_union_safe => Step::Wait(*lagging),
        _ => Step::ChangeVoters(observed.voters.union(target).copied().collect()),
    }
}

/// Returns whether some of the voters have taken over the group. On the way to a target, the voters never get fewer. If
/// they did, some were lost, and an operator declared them lost (docs/internals/consensus.md).
///
/// A takeover during a move may leave voters that are not yet on record: a single one, or one host's half of the target.
fn was_taken_over(record: &GroupRecord, target: &BTreeSet<NodeId>, observed: &ObservedMembers) -> bool {
    let voters: BTreeSet<NodeId> = record.voters.iter().copied().collect();
    let are_fewer = observed.voters.len() < voters.len() && observed.voters.is_subset(&voters);
    let are_half_of_target = 2 * observed.voters.len() == target.len() && observed.voters.is_subset(target);
    let are_new = (observed.voters.len() == 1 || are_half_of_target) && observed.voters != voters;
    (are_fewer || are_new) && observed.voters != *target
}

fn has_caught_up(observed: &ObservedMembers, node: NodeId) -> bool {
    let progress = observed.progress.get(&node).copied().unwrap_or_default();
    progress.has_bytes && progress.entries_behind.is_some_and(|behind| behind <= ENTRIES_BEHIND_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::GroupId;

    fn nodes(numbers: &[u64]) -> BTreeSet<NodeId> {
        numbers.iter().copied().map(NodeId).collect()
    }

    fn record(voters: &[u64], target: &[u64]) -> GroupRecord {
        let list = |numbers: &[u64]| numbers.iter().copied().map(NodeId).collect();
        GroupRecord { target: list(target), step: 4, ..GroupRecord::settled(GroupId(3), list(voters)) }
    }

    /// Returns a group in which all voters work, and which has no learners.
    fn settled(leader: u64, voters: &[u64]) -> ObservedMembers {
        ObservedMembers {
            leader: NodeId(leader),
            voters: nodes(voters),
            learners: BTreeSet::new(),
            down: BTreeSet::new(),
            lagging: BTreeSet::new(),
            is_settled: true,
            pending_joint_voters: None,
            progress: BTreeMap::new(),
            permanent_learners: BTreeSet::new(),
            is_splitting: false,
        }
    }

    /// Moves the group until nothing is left to do, as openraft would. Returns the steps as text.
    fn carry(record: GroupRecord, leader: u64, audience: &[u64]) -> (Vec<String>, GroupRecord, ObservedMembers) {
        let mut record = record;
        let voters = record.voters.iter().copied().collect();
        let mut observed = ObservedMembers { voters, permanent_learners: nodes(audience), ..settled(leader, &[]) };
        let mut steps = Vec::new();
        for _ in 0..50 {
            let step = next_step(&record, &observed);
            steps.push(format!("{step:?}"));
            match step {
                Step::Nothing => break,
                Step::AddLearner(node) => {
                    assert!(observed.learners.insert(node));
                }
                Step::RemoveLearner(node) => {
                    assert!(observed.learners.remove(&node));
                }
                Step::Wait(node) => {
                    // The log arrives first, then the bytes.
                    let progress = observed.progress.entry(node).or_default();
                    progress.has_bytes = progress.entries_behind.is_some();
                    progress.entries_behind = Some(0);
                }
                Step::ChangeVoters(voters) => {
                    for node in voters.difference(&observed.voters) {
                        assert!(has_caught_up(&observed, *node), "{node:?} gets a vote too early");
                        assert!(observed.learners.remove(node));
                    }
                    assert!(voters.contains(&observed.leader));
                    observed.voters = voters;
                }
                Step::TransferLeader(node) => {
                    assert!(observed.voters.contains(&node));
                    observed.leader = node;
                }
                Step::Record(new) => record = GroupRecord { step: new.step + 1, ..new },
            }
        }
        (steps, record, observed)
    }

    #[test]
    fn every_way_ends_where_it_should() {
        let sets: [&[u64]; 7] = [&[1], &[1, 2, 3], &[2, 3, 4], &[4, 5, 6], &[1, 2], &[6], &[1, 2, 3, 4, 5]];
        for from in sets {
            for to in sets {
                for leader in from {
                    let (steps, record, observed) = carry(record(from, to), *leader, &[]);
                    assert_eq!(steps.last().map(String::as_str), Some("Nothing"), "{from:?} → {to:?}: {steps:#?}");
                    assert_eq!(observed.voters, nodes(to), "{steps:#?}");
                    assert_eq!(observed.learners, nodes(&[]), "{steps:#?}");
                    assert_eq!(record.voters, record.target);
                }
            }
        }
    }

    #[test]
    fn the_record_of_a_group_that_was_taken_over_follows_it() {
        let observed = |voters: &[u64]| settled(2, voters);
        for target in [&[1, 2, 3][..], &[1, 3, 4], &[4, 5, 6]] {
            let taken = Step::Record(GroupRecord {
                voters: vec![NodeId(2)],
                target: vec![NodeId(2)],
                ..record(&[1, 2, 3], target)
            });
            assert_eq!(next_step(&record(&[1, 2, 3], target), &observed(&[2])), taken, "{target:?}");
        }
        // The move had reached its target, but that was not recorded yet.
        for voters in [&[1][..], &[1, 3, 4]] {
            assert_eq!(next_step(&record(voters, &[1, 2, 3, 4]), &observed(&[2])), Step::Record(record(&[2], &[2])));
        }
        // The same happened in a mirror whose second host has the nodes 5 and 6.
        for voters in [&[1, 3][..], &[1, 3, 5, 6]] {
            let step = next_step(&record(voters, &[1, 2, 5, 6]), &observed(&[1, 2]));
            assert_eq!(step, Step::Record(record(&[1, 2], &[1, 2])));
        }
        let returning = next_step(&record(&[1, 2], &[1, 2, 5, 6]), &observed(&[1, 2]));
        assert_eq!(returning, Step::AddLearner(NodeId(5)));
        // A group that is meant to shrink is not affected.
        let steps = next_step(&record(&[1, 2, 3], &[2]), &observed(&[2]));
        assert_eq!(steps, Step::Record(record(&[2], &[2])));
    }

    #[test]
    fn voters_that_are_down_neither_get_the_leadership_nor_become_a_majority() {
        let step = |target: &[u64], down: &[u64]| {
            let observed = ObservedMembers { down: nodes(down), ..settled(5, &[1, 2, 3, 4, 5]) };
            next_step(&record(&[1, 2, 3, 4, 5], target), &observed)
        };
        assert_eq!(step(&[1, 3, 4], &[1, 2]), Step::TransferLeader(NodeId(3)));
        assert_eq!(step(&[1, 3, 5], &[1, 2]), Step::ChangeVoters(nodes(&[1, 3, 5])));
        assert_eq!(step(&[1, 3, 5], &[1, 3]), Step::Wait(NodeId(1)));
    }

    #[test]
    fn a_voter_that_lags_does_not_get_the_leadership() {
        let step = |target: &[u64], lagging: &[u64]| {
            let learners = &nodes(target) - &nodes(&[1, 2, 3]);
            let caught_up = LearnerProgress { entries_behind: Some(0), has_bytes: true };
            let progress = learners.iter().map(|node| (*node, caught_up)).collect();
            let observed = ObservedMembers { learners, progress, lagging: nodes(lagging), ..settled(1, &[1, 2, 3]) };
            next_step(&record(&[1, 2, 3], target), &observed)
        };
        assert_eq!(step(&[2, 3, 4], &[2]), Step::TransferLeader(NodeId(3)));
        assert_eq!(step(&[2, 3, 4], &[2, 3]), Step::Wait(NodeId(2)));
        assert_eq!(step(&[3, 4, 5], &[3]), Step::ChangeVoters(nodes(&[1, 2, 3, 4, 5])));
    }

    /// Host 1 has the nodes 10 to 19, and so on.
    #[test]
    fn no_step_between_safe_placements_makes_one_host_indispensable() {
        let sets: [&[u64]; 7] = [
            &[10, 20, 30],
            &[11, 21, 31],
            &[11, 21, 30],
            &[10, 11, 20, 21, 30],
            &[12, 13, 22, 32, 33],
            &[10, 21, 30, 31, 40],
            &[12, 13, 21, 22, 30],
        ];
        for from in sets {
            for to in sets {
                let mut observed = carry(record(from, from), from[0], &[]).2;
                observed.learners = &nodes(to) - &nodes(from);
                observed.lagging = nodes(&from[1..]);
                let caught_up = LearnerProgress { entries_behind: Some(0), has_bytes: true };
                observed.progress = nodes(to).into_iter().map(|node| (node, caught_up)).collect();
                let Step::ChangeVoters(voters) = next_step(&record(from, to), &observed) else { continue };
                for host in 1..=4 {
                    let left = voters.iter().filter(|node| node.0 / 10 != host).count();
                    assert!(left >= majority(voters.len()), "{from:?} → {to:?} by way of {voters:?}");
                }
            }
        }
    }

    /// Host 1 has the nodes 10 to 19, and host 2 those from 20 on.
    #[test]
    fn no_step_between_mirrored_placements_lets_one_host_commit_alone() {
        let sets: [&[u64]; 5] = [&[10, 20], &[11, 21], &[10, 11, 20, 21], &[12, 13, 22, 23], &[10, 12, 13, 21, 22, 23]];
        for from in sets {
            for to in sets {
                let mut observed = carry(record(from, from), from[0], &[]).2;
                observed.learners = &nodes(to) - &nodes(from);
                observed.lagging = nodes(&from[1..]);
                let caught_up = LearnerProgress { entries_behind: Some(0), has_bytes: true };
                observed.progress = nodes(to).into_iter().map(|node| (node, caught_up)).collect();
                let Step::ChangeVoters(voters) = next_step(&record(from, to), &observed) else { continue };
                let on_first_host = voters.iter().filter(|node| node.0 < 20).count();
                assert_eq!(2 * on_first_host, voters.len(), "{from:?} → {to:?} by way of {voters:?}");
            }
        }
    }

    #[test]
    fn one_node_becomes_three() {
        let (steps, ..) = carry(record(&[1], &[1, 2, 3]), 1, &[]);
        let expected = [
            "AddLearner(NodeId(2))",
            "AddLearner(NodeId(3))",
            "Wait(NodeId(2))",
            "Wait(NodeId(2))",
            "Wait(NodeId(3))",
            "Wait(NodeId(3))",
            "ChangeVoters({NodeId(1), NodeId(2), NodeId(3)})",
        ];
        assert_eq!(steps[..7], expected);
    }

    #[test]
    fn the_audience_listens_and_does_not_vote() {
        let (_, _, observed) = carry(record(&[1], &[1, 2, 3]), 1, &[1, 2, 3, 4, 5]);
        assert_eq!((observed.voters, observed.learners), (nodes(&[1, 2, 3]), nodes(&[4, 5])));
    }

    #[test]
    fn former_voters_stay_on_record_until_a_split_is_published() {
        let moving = record(&[1, 2, 3], &[2, 3, 4]);
        let (_, settled, observed) = carry(moving.clone(), 2, &[]);
        assert_eq!(next_step(&moving, &ObservedMembers { is_splitting: true, ..observed.clone() }), Step::Nothing);
        assert!(matches!(next_step(&moving, &observed), Step::Record(new) if new.voters == settled.voters));
    }

    #[test]
    fn nothing_is_done_while_a_change_is_under_way() {
        let record = record(&[1], &[1, 2, 3]);
        let observed = ObservedMembers { is_settled: false, ..settled(1, &[1]) };
        assert_eq!(next_step(&record, &observed), Step::Nothing);
        // The node that began the change is gone, and nobody else would finish it.
        let observed = ObservedMembers { pending_joint_voters: Some(nodes(&[2, 3])), ..observed };
        assert_eq!(next_step(&record, &observed), Step::ChangeVoters(nodes(&[2, 3])));
    }
}
