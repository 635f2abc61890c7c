//! Tests of who may continue alone, and of the fences of two machines in every order of events.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    FenceInputs, FenceStep, Survival, SurvivorRefusal, after_recovery, check_two_machines, next_fence_step,
    retired_disks, was_missed,
};
use crate::client::placement::Placement;
use crate::id::{GroupId, HostId, NodeId};
use crate::metadata::membership::{GroupRecord, NodeRecord, NodeState};
use crate::metadata::volume::tolerance::FailureTolerance;
use crate::peer::FenceState;
use crate::raft::LogPosition;
use crate::recovery::{DiskReport, ReplicaReport, plan};
use crate::testing::node_record;

/// Returns the report of a disk with one group, whose log ends in `term`.
fn report(node: u64, voters: &[&[u64]], term: u64) -> DiskReport {
    let voters = voters.iter().map(|set| set.iter().copied().collect()).collect();
    let end = LogPosition { term, leader: 1, index: 10 * term };
    let replicas = vec![ReplicaReport { group: 0, voters, term, end, is_behind: false }];
    DiskReport { cluster: "c".into(), node, replicas, placed: Vec::new(), volumes: Vec::new(), level: 0 }
}

/// Returns the number of voters after the takeover, or 0 without one. The disks from 5 on are fenced.
fn voters_after(disks: &[u64], voters: &[&[u64]]) -> Result<usize, SurvivorRefusal> {
    let reports: Vec<DiskReport> = disks.iter().map(|node| report(*node, voters, 1)).collect();
    let survival = Survival::new(&reports, &BTreeSet::from([5, 6, 7]), &FenceState::default())?;
    Ok(survival.plan.takeovers.first().map_or(0, |takeover| takeover.others.len() + 1))
}

#[test]
fn a_machine_continues_only_with_half_of_every_set_of_voters() {
    let refused = Err(SurvivorRefusal::TooFewVoters(0));
    assert_eq!(voters_after(&[1], &[&[1, 5]]), Ok(1));
    assert_eq!(voters_after(&[1, 2, 3], &[&[1, 2, 5, 6]]), Ok(2));
    assert_eq!(voters_after(&[1], &[&[1], &[1, 5]]), Ok(1), "the other machine was being promoted");
    assert_eq!(voters_after(&[1, 2], &[&[1, 2, 5]]), Ok(0), "it has a majority");
    assert_eq!(voters_after(&[1], &[&[1, 2]]), Ok(0), "only a disk of its own is missing");
    assert_eq!(voters_after(&[1, 3], &[&[1, 2, 5, 6]]), refused, "one of its voters is missing");
    assert_eq!(voters_after(&[1], &[&[5]]), refused, "it is a learner");
    assert_eq!(voters_after(&[1], &[&[5], &[1, 5]]), refused, "it was being promoted");
    assert_eq!(voters_after(&[1], &[&[1, 5], &[5]]), refused, "it was being drained");
    assert_eq!(voters_after(&[1], &[&[1, 5, 7]]), refused, "the tiebreaker is away too");
}

#[test]
fn a_drained_machine_without_votes_is_neither_counted_nor_fenced() {
    use NodeState::{Active, Draining};
    // Each machine has one disk.
    let check = |states: &[NodeState], voters: &[u64]| {
        let mut placement = Placement::unknown();
        placement.domain_tolerance = Some(FailureTolerance::from_failures(1, true));
        for (node, state) in (1..).map(NodeId).zip(states) {
            placement.nodes.insert(node, NodeRecord { state: *state, ..node_record(node) });
        }
        let voters = voters.iter().copied().map(NodeId).collect();
        placement.groups.insert(GroupId::SYSTEM, GroupRecord::settled(GroupId::SYSTEM, voters));
        check_two_machines(&placement).map(|()| retired_disks(&placement))
    };
    assert_eq!(check(&[Active, Active, Draining], &[1, 2]), Ok(BTreeSet::from([NodeId(3)])));
    assert_eq!(check(&[Active, Draining], &[1, 2]), Ok(BTreeSet::new()));
    assert_eq!(check(&[Active, Active, Draining], &[1, 2, 3]), Err(SurvivorRefusal::NotTwoMachines(3)));
    assert_eq!(check(&[Active, Active, Active], &[1, 2]), Err(SurvivorRefusal::NotTwoMachines(3)));
}

/// A machine with one disk and one group.
#[derive(Clone)]
struct Machine {
    node: u64,
    state: FenceState,
    voters: Vec<u64>,
    /// The takeovers in its log.
    history: Vec<u64>,
}

impl Machine {
    fn new(node: u64) -> Self {
        Self { node, state: FenceState::default(), voters: vec![1, 2], history: Vec::new() }
    }

    fn continue_alone(&mut self, id: u64) {
        let reports = [report(self.node, &[self.voters.as_slice()], 1 + self.history.len() as u64)];
        let Ok(survival) = Survival::new(&reports, &BTreeSet::from([3 - self.node]), &self.state) else { return };
        if !survival.plan.takeovers.is_empty() {
            self.state = survival.raise_fence(&self.state, id);
            self.voters = vec![self.node];
            self.history.push(id);
        }
    }

    /// Returns whether it raises the alarm.
    fn hear(&mut self, other: &Self) -> bool {
        let inputs = FenceInputs {
            others: BTreeMap::from([(NodeId(other.node), other.state.clone())]),
            following: BTreeSet::from([NodeId(self.node)]),
            members: Some(BTreeMap::from([(NodeId(1), HostId(1)), (NodeId(2), HostId(2))])),
        };
        match next_fence_step(&self.state, &inputs) {
            FenceStep::Acknowledge(state) | FenceStep::Advance(state) | FenceStep::Lift(state) => self.state = state,
            FenceStep::Nothing => {}
            FenceStep::TwoHistories => return true,
        }
        false
    }

    fn is_connected(&self, other: &Self) -> bool {
        self.state.own.is_none() && other.state.own.is_none()
    }

    fn has_diverged(&self, other: &Self) -> bool {
        !self.history.starts_with(&other.history) && !other.history.starts_with(&self.history)
    }

    /// Copies the other machine's log, and becomes a voter at the next call.
    fn catch_up(&mut self, other: &mut Self) {
        if self.history == other.history {
            other.voters = vec![1, 2];
        }
        self.history.clone_from(&other.history);
        self.voters.clone_from(&other.voters);
    }
}

#[test]
fn in_every_order_two_histories_stay_apart_and_one_history_comes_together() {
    let mut reached = vec![(Machine::new(1), Machine::new(2))];
    let mut seen = BTreeSet::new();
    let mut alarms = 0;
    for id in 1..=9 {
        let mut next = Vec::new();
        for (one, other) in reached.iter().flat_map(|(one, other)| [(one, other), (other, one)]) {
            for event in 0..3 {
                let mut one = one.clone();
                let mut other = other.clone();
                match event {
                    0 => one.continue_alone(id),
                    1 => assert!(!one.hear(&other) || one.has_diverged(&other), "a false alarm"),
                    _ if one.is_connected(&other) && other.voters == [other.node] => one.catch_up(&mut other),
                    _ => {}
                }
                assert!(!(one.is_connected(&other) && one.has_diverged(&other)));
                let describe = |it: &Machine| format!("{} {:?} {:?} {:?}", it.node, it.state, it.voters, it.history);
                if seen.insert((describe(&one), describe(&other))) {
                    next.push((one, other));
                }
            }
        }
        for (mut one, mut other) in next.iter().cloned() {
            let mut both_alarm = false;
            for _ in 0..3 {
                both_alarm = [one.hear(&other), other.hear(&one)] == [true, true];
            }
            assert_eq!(both_alarm, one.has_diverged(&other));
            assert_eq!(one.is_connected(&other), !both_alarm);
            alarms += usize::from(both_alarm);
        }
        reached = next;
    }
    assert!(alarms > 0);
}

#[test]
fn a_fence_waits_for_the_disks_of_its_machine_and_ends_with_the_removal_of_the_other() {
    let mut survivor = Machine::new(1);
    survivor.continue_alone(7);
    let mut other = Machine::new(2);
    other.hear(&survivor);
    let mut inputs = FenceInputs {
        others: BTreeMap::from([(NodeId(2), other.state)]),
        following: BTreeSet::new(),
        members: Some(BTreeMap::from([(NodeId(1), HostId(1)), (NodeId(2), HostId(2))])),
    };
    assert_eq!(next_fence_step(&survivor.state, &inputs), FenceStep::Nothing);
    inputs.others.clear();
    inputs.members = Some(BTreeMap::from([(NodeId(1), HostId(1))]));
    assert!(matches!(next_fence_step(&survivor.state, &inputs), FenceStep::Lift(_)));
}

#[test]
fn a_group_that_is_split_off_after_the_takeover_is_taken_over_too() {
    let mut survivor = Machine::new(1);
    survivor.continue_alone(7);
    let fence = survivor.state.own.clone().unwrap();
    assert!(was_missed(&fence, GroupId(4), &[NodeId(2)]));
    assert!(!was_missed(&fence, GroupId(4), &[NodeId(3)]), "it waits for a disk of this machine");

    let mut disk = report(1, &[&[1]], 2);
    let end = LogPosition { term: 0, leader: 0, index: 1 };
    disk.replicas.push(ReplicaReport { group: 4, voters: vec![[1, 2].into()], term: 0, end, is_behind: false });
    let again = Survival::new(&[disk], &BTreeSet::from([2]), &survivor.state).unwrap();
    assert_eq!(again.plan.takeovers.iter().map(|takeover| takeover.group).collect::<Vec<_>>(), [4]);
    let fence = again.raise_fence(&survivor.state, 8).own.unwrap();
    assert!(!was_missed(&fence, GroupId(4), &[NodeId(2)]), "the process restarts only once");
}

#[test]
fn a_recovery_forgets_the_takeover_that_it_discards() {
    let mut survivor = Machine::new(1);
    survivor.history = vec![5, 6];
    survivor.continue_alone(7);
    let mut other = Machine::new(2);
    other.hear(&survivor);
    let ends_after = |term: u64| {
        let recovery = plan(&[report(2, &[&[1, 2]], term)], &BTreeSet::from([1])).unwrap();
        after_recovery(&other.state, &recovery).acknowledged.unwrap().ends.len()
    };
    assert_eq!(ends_after(1), 0);
    assert_eq!(ends_after(4), 1, "the recovered log includes the takeover");
}
