//! Decides which drive is indexed next.
//!
//! Invariant: a drive waits in at most one lane, and has one turn at a time. The lanes alternate, so neither a long
//! backlog nor one user's searches starve the others.

use std::collections::{HashMap, HashSet, VecDeque};

use onggi_cluster::id::UserId;
use tokio::time::Instant;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    Background = 0,
    /// Somebody has searched the drive while its index was behind.
    Searched = 1,
}

#[derive(Default)]
pub(super) struct Schedule {
    lanes: [VecDeque<UserId>; 2],
    waiting: HashMap<UserId, Lane>,
    running: HashSet<UserId>,
    was_searched_last: bool,
    /// The drives that need a turn at a given time, even if they do not change.
    pub delayed: HashMap<UserId, Instant>,
    /// For each drive, the earliest time at which its next sweep may begin.
    pub sweep_pauses: HashMap<UserId, Instant>,
}

impl Schedule {
    pub(super) fn enqueue(&mut self, owner: UserId, lane: Lane) {
        match (self.waiting.get(&owner), lane) {
            (None, _) => {}
            (Some(Lane::Background), Lane::Searched) => {
                self.lanes[Lane::Background as usize].retain(|other| *other != owner);
            }
            (Some(_), _) => return,
        }
        self.waiting.insert(owner, lane);
        self.lanes[lane as usize].push_back(owner);
    }

    pub(super) fn begin_turn(&mut self) -> Option<(UserId, Lane)> {
        let mut lanes = [Lane::Searched, Lane::Background];
        lanes.rotate_left(usize::from(self.was_searched_last));
        for lane in lanes {
            let queue = &mut self.lanes[lane as usize];
            let first = queue.iter().position(|owner| !self.running.contains(owner));
            if let Some(owner) = first.and_then(|at| queue.remove(at)) {
                self.waiting.remove(&owner);
                self.delayed.remove(&owner);
                self.running.insert(owner);
                self.was_searched_last = lane == Lane::Searched;
                return Some((owner, lane));
            }
        }
        None
    }

    pub(super) fn end_turn(&mut self, owner: UserId) {
        self.running.remove(&owner);
    }

    /// Removes and returns the drives whose turn is due.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<UserId> {
        self.sweep_pauses.retain(|_, until| *until > now);
        self.delayed.extract_if(|_, at| *at <= now).map(|(owner, _)| owner).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drives_take_turns_and_searched_ones_get_half() {
        let mut schedule = Schedule::default();
        for owner in [1, 2, 3, 4, 1] {
            schedule.enqueue(UserId(owner), Lane::Background);
        }
        schedule.enqueue(UserId(4), Lane::Searched);
        let mut turns = Vec::new();
        for _ in 0..8 {
            let (owner, lane) = schedule.begin_turn().unwrap();
            schedule.end_turn(owner);
            schedule.enqueue(owner, lane);
            turns.push(owner.0);
        }
        assert_eq!(turns, [4, 1, 4, 2, 4, 3, 4, 1]);
    }

    #[test]
    fn a_change_during_a_turn_gets_the_next_one() {
        let mut schedule = Schedule::default();
        let owner = UserId(1);
        schedule.enqueue(owner, Lane::Background);
        assert!(schedule.begin_turn().is_some());
        schedule.enqueue(owner, Lane::Searched);
        assert_eq!(schedule.begin_turn(), None);
        schedule.end_turn(owner);
        assert_eq!(schedule.begin_turn(), Some((owner, Lane::Searched)));
    }
}
