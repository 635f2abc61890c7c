//! The work that goes on between the requests of the model: moves, deliveries, the senders of events and of replicas,
//! and slow machines that propose any of these steps late or once more.

use bytes::Bytes;

use super::client::versions_of;
use super::model::{Case, Run, TARGET, settle_events, settle_row};
use super::requests::{NAMES, PREFIXES};
use super::rows::{Name, Unsent, plain_event};
use crate::bucket_range::{Edge, Goal, Moving, ParcelLimit, Phase, RangeChange, RangeMove, query};
use crate::id::OwnerKey;
use crate::key::BucketSpace;
use crate::notification;
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::replication::{self, RefillOutbox, Settlement};

/// From this many ranges on, a new move is a merge.
const RANGES_MAX: usize = 6;

impl Run {
    pub(super) fn work_a_little(&mut self) {
        for _ in 0..self.dice.below(5) {
            match self.dice.below(20) {
                0..3 => self.begin_move(),
                3..9 => self.continue_move(),
                9..12 => self.deliver_some(),
                12..16 => self.propose_late(),
                16 => self.send_events(),
                _ => self.replicate(),
            }
            self.check_settings_versions();
        }
    }

    /// Commits a command that no client waits for, and passes on the answers that it has brought.
    pub(super) fn commit_in_background(&mut self, key: OwnerKey, change: OwnerChange) -> Outcome {
        let mut sender = None;
        if let OwnerChange::ChangeRange(RangeChange::Deliver { from, first, .. }) = change {
            let received = query::link(self.divided.view(key), key, from).unwrap().received;
            self.note(Case::RepeatedDelivery, first <= received);
            sender = Some(from);
        }
        let outcome = self.divided.commit(key, change);
        if let Some(from) = sender {
            let Outcome::Delivered { through } = outcome else { panic!("{outcome:?}") };
            self.late.push((from, OwnerChange::ChangeRange(RangeChange::Acknowledge { to: key, through })));
            self.collect_answers();
        }
        outcome
    }

    pub(super) fn commit_repeatable(&mut self, key: OwnerKey, change: RangeChange) -> Outcome {
        let change = OwnerChange::ChangeRange(change);
        self.late.push((key, change.clone()));
        self.commit_in_background(key, change)
    }

    fn propose_late(&mut self) {
        let skipped = if self.dice.one_in(3) { 0 } else { self.late.len().saturating_sub(8) };
        if let Some((key, change)) = self.dice.pick_any(&self.late[skipped..]) {
            self.commit_in_background(key, change);
        }
    }

    /// Delivers the first messages of some link. Its courier may stall before each of its two commands.
    fn deliver_some(&mut self) {
        let Some((from, to)) = self.dice.pick_any(&self.divided.waiting_links()) else { return };
        let delivery = self.divided.delivery(from, to, 1 + self.dice.below(4));
        if from.0.is_multiple_of(2) {
            self.divided.delete_kept(from);
        }
        if self.dice.one_in(5) {
            self.late.push((to, OwnerChange::ChangeRange(delivery)));
        } else if let Outcome::Delivered { through } = self.commit_repeatable(to, delivery)
            && !self.dice.one_in(4)
        {
            self.divided.commit_range(from, RangeChange::Acknowledge { to, through });
        }
    }

    pub(super) fn deliver_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        while !is_done(self) {
            if self.divided.waiting_links().is_empty() {
                let (range_move, _) =
                    self.dice.pick_any(&self.divided.partial_moves()).expect("a request would wait for ever");
                let stepped = self.divided.step(&range_move);
                assert!(matches!(stepped, Outcome::MoveStepped { .. }), "{stepped:?}");
            }
            self.deliver_some();
        }
    }

    pub(super) fn deliver_link(&mut self, from: OwnerKey, to: OwnerKey) {
        while query::link(self.divided.view(from), from, to).unwrap().has_waiting() {
            let delivered = self.commit_repeatable(to, self.divided.delivery(from, to, usize::MAX));
            let Outcome::Delivered { through } = delivered else { panic!("{delivered:?}") };
            self.divided.commit_range(from, RangeChange::Acknowledge { to, through });
        }
    }

    fn begin_move(&mut self) {
        let ranges = self.divided.ranges();
        let Some((source, _)) = self.dice.pick_any(&ranges) else { return };
        let edge = self.dice.pick(&[Edge::Lower, Edge::Upper]);
        let goal = match self.dice.below(6) {
            _ if ranges.len() >= RANGES_MAX => Goal::All,
            0 | 1 => Goal::All,
            2 => Goal::Boundary(self.dice.pick(&NAMES).to_owned()),
            3 => Goal::Boundary(self.dice.pick(&PREFIXES).to_owned()),
            _ => Goal::Entries(1 + self.dice.below(12) as u64),
        };
        if let Err(refusal) = self.divided.begin_move(source.bucket, edge, goal) {
            assert!(matches!(refusal, Refusal::InvalidMove | Refusal::RangeBusy), "{refusal:?}");
        }
    }

    fn continue_move(&mut self) {
        let Some(range_move) = self.dice.pick_any(&self.divided.map().moves) else { return };
        let home = self.divided.home;
        let source = home.sibling(range_move.source);
        let target = home.sibling(range_move.target);
        if self.dice.one_in(15) {
            self.note(Case::StopOfPartialName, self.has_partial_name(source));
            let stop = RangeChange::StopMove { home: home.bucket, source: source.bucket, epoch: range_move.epoch };
            self.commit_repeatable(source.owner, stop);
            return;
        }
        if !self.dice.one_in(4) {
            self.deliver_link(source.owner, target.owner);
        }
        let mut limit = ParcelLimit::FIRST;
        if !self.dice.one_in(3) {
            self.shrink_next_parcel(&range_move);
            limit.rows = self.dice.pick(&[1, 2, 4, limit.rows]);
        }
        let before = self.divided.range(source);
        let (key, step) = self.divided.step_of(&range_move, limit);
        let stepped = self.commit_repeatable(key, step);
        if let Some((before, after)) = before.zip(self.divided.range(source))
            && before.names != after.names
        {
            self.note_parcel(&range_move, before.moving.is_some_and(|moving| moving.last_message > 0));
        }
        match stepped {
            Outcome::MoveStepped { more: true } | Outcome::Refused(Refusal::RangeBusy) => {}
            Outcome::MoveStepped { more: false } if self.dice.one_in(2) => {}
            Outcome::Refused(Refusal::NoSuchBucket) if self.divided.bucket(home).is_none() => {}
            // The source of a merge is gone if a late command has retired it.
            Outcome::MoveStepped { more: false } | Outcome::Refused(Refusal::NoSuchBucket) => {
                self.deliver_link(source.owner, target.owner);
                self.divided.finish_move(&range_move);
                let (key, retire) = self.divided.retirement(&range_move);
                self.late.push((key, OwnerChange::ChangeRange(retire)));
            }
            other => panic!("{other:?}"),
        }
    }

    fn note_parcel(&mut self, range_move: &RangeMove, is_further: bool) {
        self.reached.insert(match range_move.goal {
            Goal::Entries(_) => Case::SplitByEntries,
            Goal::Boundary(_) => Case::SplitAtBoundary,
            Goal::All => Case::Merge,
        });
        self.reached.insert(if range_move.edge == Edge::Lower { Case::MoveAtLowerEdge } else { Case::MoveAtUpperEdge });
        self.note(Case::SeveralParcels, is_further);
        let source = self.divided.home.sibling(range_move.source);
        let resync = |id| replication::query::resync(self.divided.view(source.owner), source, id).unwrap();
        let has_resync = self.destinations().into_iter().find_map(resync).is_some();
        self.note(Case::ResyncDuringMove, has_resync);
    }

    pub(super) fn has_partial_name(&self, space: BucketSpace) -> bool {
        self.divided.range(space).is_some_and(|range| range.partial.is_some())
    }

    /// Lets the next parcel have only one or two names, as if the names before them had been large.
    fn shrink_next_parcel(&mut self, range_move: &RangeMove) {
        let source = self.divided.home.sibling(range_move.source);
        let Some(mut range) = self.divided.range(source) else { return };
        if range.move_epoch < range_move.epoch {
            let phase = Phase::Indexing { from: Bytes::new() };
            range.move_epoch = range_move.epoch;
            range.moving =
                Some(Moving { phase, moved_entries: 0, bytes_per_name: 0, last_message: 0, remainder: None });
        }
        if let Some(moving) = &mut range.moving {
            moving.bytes_per_name = ParcelLimit::FIRST.bytes / self.dice.pick(&[1, 1, 3]);
        }
        self.divided.overwrite_range(source, range);
    }

    /// Delivers the oldest events of some key. Each must be the oldest that its name still owes.
    fn send_events(&mut self) {
        let key = self.dice.pick(&self.divided.keys());
        let events = notification::query::events(self.divided.view(key), key, TARGET, 1 + self.dice.below(8)).unwrap();
        if events.is_empty() {
            return;
        }
        let settle = settle_events(&events);
        for (_, event) in events {
            let owed = self.owed_events.get_mut(&Name::from_event(&event)).and_then(|owed| owed.pop_front());
            assert_eq!(Some(plain_event(event)), owed);
        }
        self.late.push((key, settle.clone()));
        self.divided.commit(key, settle);
    }

    /// Takes one step of the sender of some range.
    fn replicate(&mut self) {
        let destinations = self.destinations();
        let Some(destination) = self.dice.pick_any(&destinations) else { return };
        let Some((space, _)) = self.dice.pick_any(&self.divided.ranges()) else { return };
        let refill = |refill| OwnerChange::RefillOutbox { bucket: space.bucket, refill };
        let has_resync =
            replication::query::resync(self.divided.view(space.owner), space, destination).unwrap().is_some();
        self.note(Case::ResyncOfPartialName, has_resync && self.has_partial_name(space));
        let change = match self.dice.below(6) {
            0 => refill(RefillOutbox::Replay { destination, rows: 2 }),
            1..4 => refill(RefillOutbox::Step { destination, versions: 1 + self.dice.below(4) as u32 }),
            _ => {
                let rows = replication::query::outbox(self.divided.view(space.owner), space, destination, None, 4);
                let Some((clock, row)) = self.dice.pick_any(&rows.unwrap()) else { return };
                self.note(Case::SettledPartialName, query::is_partial(&self.divided.bucket(space).unwrap(), &row.key));
                let versions = versions_of(self.divided.view(space.owner), space, &row.key);
                if versions.iter().all(|listed| listed.record.version != row.version) {
                    settle_row(space, destination, clock, Settlement::Dropped)
                } else if self.dice.one_in(2) {
                    settle_row(space, destination, clock, Settlement::GivenUp { reason: "refused".to_owned() })
                } else {
                    self.owed_rows.remove(&Unsent::new(destination, row));
                    settle_row(space, destination, clock, Settlement::Delivered)
                }
            }
        };
        self.late.push((space.owner, change.clone()));
        self.divided.commit(space.owner, change);
    }
}
