//! Proposer: brings a command to the leader of its group, wherever that is. It retries under the same request id, and
//! tracks whether a failed attempt may have been applied.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use onggi_types::format::{Level, Record};
use tokio::time::Instant;

use crate::client::placement::Placement;
use crate::client::proposal_checks::ProposalAdmission;
use crate::client::routing::Routing;
use crate::client::wire::{ProposeAnswer, ProposeRequest};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId, OwnerKey};
use crate::metadata::command::{Change, Command};
use crate::metadata::outcome::{Outcome, Refusal};
use crate::peer::Method;

/// The timeout of one attempt, which is longer than a commit takes on a busy disk. A leader that cannot reach a
/// majority never answers. Another attempt under the same id, on another node, then finds out the outcome.
pub(super) const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(crate) struct Proposer {
    routing: Routing,
    admission: ProposalAdmission,
}

impl Proposer {
    pub fn new(routing: Routing, admission: ProposalAdmission) -> Self {
        Self { routing, admission }
    }

    pub fn level(&self) -> Level {
        self.routing.level.current()
    }

    pub async fn has_reached_level(&self, level: Level) -> bool {
        self.routing.level.has_reached(level).await
    }

    #[cfg(test)]
    pub fn set_level_for_test(&self, level: Level) {
        self.routing.level.observe(level).expect("this release knows it");
    }

    pub fn leads(&self, owner: OwnerKey) -> bool {
        self.routing.local_group(self.routing.placement.group_of(owner)).is_ok_and(|group| group.leads_majority())
    }

    pub fn placement(&self) -> Arc<Placement> {
        self.routing.placement.current()
    }

    /// Returns whether a majority of the owner's group is reachable. If not, the group can commit nothing at present.
    pub fn reaches_owner(&self, owner: OwnerKey) -> bool {
        self.routing.reaches_majority(self.routing.placement.group_of(owner))
    }

    pub fn reaches_majority(&self, group: GroupId) -> bool {
        self.routing.reaches_majority(group)
    }

    pub fn reaches_any_voter(&self, group: GroupId) -> bool {
        self.routing.reaches_any_voter(group)
    }

    pub fn led_groups(&self) -> BTreeMap<GroupId, Option<u64>> {
        self.routing
            .groups
            .all()
            .iter()
            .filter(|group| group.leads_majority())
            .map(|group| (group.id(), group.status().applied_index))
            .collect()
    }

    pub fn leads_group(&self, group: GroupId) -> bool {
        self.routing.local_group(group).is_ok_and(|group| group.is_leader())
    }

    /// Proposes a command, with retries, and returns its outcome. After the error `OutcomeUnknown`, the change may have
    /// been made. After any other error, it was not.
    ///
    /// With `shared_start`, the time for attempts counts from then, because the command is one of several for a write.
    pub async fn propose(&self, command: &mut Command, shared_start: Option<Instant>) -> Result<Outcome> {
        let mut attempts = shared_start.map_or_else(Attempts::new, Attempts::since);
        if attempts.is_time_up() {
            return Err(Error::new(ErrorKind::Unavailable, "the write took too long to reach the group of its name"));
        }
        let mut encoded = command.encode_at(self.level());
        let was_retry = command.retry;
        let mut may_be_applied = false;
        loop {
            self.routing.check_running().map_err(|stopping| with_unknown_outcome(stopping, may_be_applied))?;
            // Looked up for each attempt: the owner may have moved to another group. The request id stays the same.
            let group = self.routing.group_of(&command.change);
            let leader = self.routing.leader(group, attempts.number());
            let relay = leader.and_then(|leader| self.routing.relay_to(group, leader, attempts.number()));
            // A relay that was paused may pass the command on long after a later attempt. The group applies it only
            // once even then, because it refuses a retry that it may have forgotten.
            let is_retry = was_retry || may_be_applied || relay.is_some();
            if is_retry != command.retry {
                command.retry = is_retry;
                encoded = command.encode_at(self.level());
            }
            let attempt = match relay {
                Some(relay) => self.send(relay, Method::RELAY_PROPOSAL, group, encoded.clone()).await,
                None => self.propose_on(leader, group, &command.change, encoded.clone()).await,
            };
            let error = match attempt {
                Ok(Outcome::Refused(Refusal::OwnerElsewhere)) => owner_elsewhere_error(group),
                // Only the relay has made it a retry. There may be a new leader that this node reaches itself.
                Ok(Outcome::Refused(Refusal::RequestTooOld)) if !was_retry && !may_be_applied => {
                    self.routing.set_leader_hint(group, None);
                    Error::new(
                        ErrorKind::Unavailable,
                        format!("the write is too old to be relayed to group {}", group.0),
                    )
                }
                Ok(outcome) => return Ok(outcome),
                Err(error) => error,
            };
            match error.kind() {
                ErrorKind::NotLeader | ErrorKind::Unavailable => {}
                ErrorKind::OutcomeUnknown => may_be_applied = true,
                _ => return Err(with_unknown_outcome(error, may_be_applied)),
            }
            if !attempts.next(self.routing.reaches_majority(group)).await {
                return Err(with_unknown_outcome(error, may_be_applied));
            }
        }
    }

    async fn propose_on(
        &self,
        leader: Option<NodeId>,
        group: GroupId,
        change: &Change,
        command: Bytes,
    ) -> Result<Outcome> {
        let Some(leader) = leader else {
            return Err(Error::new(ErrorKind::Unavailable, format!("no disk is known to hold group {}", group.0)));
        };
        if leader == self.routing.node {
            self.propose_locally(group, change, command).await
        } else {
            self.send(leader, Method::PROPOSE, group, command).await
        }
    }

    async fn propose_locally(&self, group: GroupId, change: &Change, command: Bytes) -> Result<Outcome> {
        let replica = self.routing.local_group(group)?;
        self.admission.admit(&replica, change)?;
        if self.routing.is_sole_voter(group) {
            return replica.propose(command).await;
        }
        match tokio::time::timeout(ATTEMPT_TIME_MAX, replica.propose(command)).await {
            Ok(proposed) => proposed,
            Err(_elapsed) => Err(Error::new(
                ErrorKind::OutcomeUnknown,
                format!("propose in group {}: no majority answered within {ATTEMPT_TIME_MAX:?}", group.0),
            )),
        }
    }

    async fn send(&self, node: NodeId, method: Method, group: GroupId, command: Bytes) -> Result<Outcome> {
        let request = vec![ProposeRequest { group }.to_bytes(), command];
        let answer = match self.routing.peers.call(node, method, request, ATTEMPT_TIME_MAX).await {
            Ok(answer) => ProposeAnswer::from_bytes(&answer)?,
            Err(error) => {
                self.routing.set_leader_hint(group, None);
                // The node does not have the group.
                let kind = if error.kind() == ErrorKind::NotFound { ErrorKind::NotLeader } else { error.kind() };
                return Err(Error::caused_by(kind, format!("propose in group {} on disk {}", group.0, node.0), error));
            }
        };
        match answer {
            ProposeAnswer::Decided { outcome } => {
                if method == Method::PROPOSE {
                    self.routing.set_leader_hint(group, Some(node));
                }
                Ok(outcome)
            }
            ProposeAnswer::NotLeader { leader: other } => {
                self.routing.set_leader_hint(group, other);
                Err(Error::new(ErrorKind::NotLeader, format!("disk {} does not lead group {}", node.0, group.0)))
            }
        }
    }
}

/// Returns the error for a group that does not hold the owner. Either this node's map is older than the group's log, or
/// the new map is not published yet.
fn owner_elsewhere_error(group: GroupId) -> Error {
    Error::new(ErrorKind::Unavailable, format!("group {} does not decide for this owner", group.0))
}

/// Turns an error into `OutcomeUnknown` if an earlier attempt may have been applied. A later attempt that changed
/// nothing says nothing about that.
fn with_unknown_outcome(error: Error, may_be_applied: bool) -> Error {
    if may_be_applied && error.kind() != ErrorKind::OutcomeUnknown {
        return Error::caused_by(ErrorKind::OutcomeUnknown, "commit: an earlier attempt may have been applied", error);
    }
    error
}

// Attempts: how often and for how long a call to a group is repeated.
// Invariant: ends within `TIME_MAX`, and within `MINORITY_TIME_MAX` while no majority of the group can be reached.

/// How long a call is retried. That is enough for several elections (at most 1.5 s each, with its messages), so that a
/// client sees a failover as a slow request.
const TIME_MAX: Duration = Duration::from_secs(8);

/// How long a call is retried without a reachable majority. A node that is cut off fails early, so that a load balancer
/// or a client turns to another one.
const MINORITY_TIME_MAX: Duration = Duration::from_millis(700);

/// Pauses of 10, 20, 40, 80, then 160 ms. The first ones are short, because a leader that moved is found at once.
const PAUSE_MIN: Duration = Duration::from_millis(10);

const PAUSE_MAX: Duration = Duration::from_millis(160);

pub(crate) struct Attempts {
    started_at: Instant,
    pause: Duration,
    minority_since: Option<Instant>,
    number: u32,
}

impl Attempts {
    pub fn new() -> Self {
        Self::since(Instant::now())
    }

    fn since(started_at: Instant) -> Self {
        Self { started_at, pause: PAUSE_MIN, minority_since: None, number: 0 }
    }

    fn is_time_up(&self) -> bool {
        self.started_at.elapsed() >= TIME_MAX
    }

    /// The number of the current attempt, from 0 on.
    pub fn number(&self) -> u32 {
        self.number
    }

    /// Waits before the next attempt. Returns `false` if the caller should give up.
    pub async fn next(&mut self, reaches_majority: bool) -> bool {
        let now = Instant::now();
        if reaches_majority {
            self.minority_since = None;
        } else if now - *self.minority_since.get_or_insert(now) >= MINORITY_TIME_MAX {
            return false;
        }
        if self.is_time_up() {
            return false;
        }
        tokio::time::sleep(self.pause).await;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        self.number += 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use crate::client::proposer::{Attempts, MINORITY_TIME_MAX, PAUSE_MAX, PAUSE_MIN, TIME_MAX};

    async fn time_until_given_up(reaches_majority: bool) -> Duration {
        let mut attempts = Attempts::new();
        let begun = Instant::now();
        while attempts.next(reaches_majority).await {}
        begun.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_minority_gives_up_early() {
        assert!((TIME_MAX..TIME_MAX + PAUSE_MAX).contains(&time_until_given_up(true).await));
        let minority = MINORITY_TIME_MAX..MINORITY_TIME_MAX + PAUSE_MAX;
        assert!(minority.contains(&time_until_given_up(false).await));
    }

    #[tokio::test(start_paused = true)]
    async fn the_proposals_of_one_write_share_their_time() {
        let shared_start = Instant::now();
        tokio::time::sleep(TIME_MAX - PAUSE_MIN).await;
        let mut attempts = Attempts::since(shared_start);
        assert!(attempts.next(true).await);
        assert!(!attempts.next(true).await);
        assert!(Attempts::since(shared_start).is_time_up());
    }

    #[tokio::test(start_paused = true)]
    async fn a_majority_that_comes_back_resets_the_clock() {
        let mut attempts = Attempts::new();
        for number in 0..20 {
            assert_eq!(attempts.number(), number);
            assert!(attempts.next(number % 3 == 0).await);
        }
    }
}
