//! The map of a bucket's ranges in the system group. It admits moves, and tells requests where to ask first.
//! Cost: linear in the ranges of the bucket.
//! Invariant: a range takes part in one move at a time, and a range without a move holds exactly its names in the map.

use crate::apply::{Decision, Draft};
use crate::bucket_range::{Edge, Goal, NameRange, RangeMove};
use crate::field::{Field, Record};
use crate::id::{BucketId, UserId};
use crate::key::SystemSpace;
use crate::outcome::{Outcome, Refusal};
use crate::{backup, spread};

/// The most ranges of one bucket. The map is read as a whole, and a change of the settings writes to each range.
pub const RANGES_MAX: usize = 1024;
/// The most moves of one bucket at a time.
pub const MOVES_MAX: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("range map record")]
pub struct RangeMapRecord {
    /// Rises with every change.
    pub epoch: u64,
    /// In the order of their names. The first begins with the empty name. The target of a split is missing until the
    /// split is finished.
    pub ranges: Vec<MappedRange>,
    pub moves: Vec<RangeMove>,
}

#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct MappedRange {
    pub from: String,
    pub id: BucketId,
    /// The epoch of the last move that has brought names here.
    pub epoch: u64,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum MapChange {
    /// Begins to move names to a new range or, with `Goal::All`, to the neighbour at that edge.
    #[tag(1)]
    BeginMove { source: BucketId, edge: Edge, goal: Goal },
    /// Records the names that the source has kept. Does nothing if the move is finished already.
    #[tag(2)]
    FinishMove { epoch: u64, kept: Option<NameRange> },
    /// Removes the map of a bucket that is gone. Does nothing if the map has changed since `epoch`.
    #[tag(3)]
    RemoveMap { epoch: u64 },
    /// Notes that the user has had key ranges, and at least `count` keys besides the user's own. The bucket is ignored.
    /// This and the next change are refused unless the group is being reconciled in this round.
    #[tag(4)]
    KeepKeys { round: u64, count: u64 },
    /// Replaces the map by one without moves.
    #[tag(5)]
    ReplaceMap { round: u64, epoch: u64, ranges: Vec<MappedRange> },
    /// Removes the mark of a user whose links are deleted. Refused unless the user is removed, or a restore is under way.
    /// The bucket is ignored.
    #[tag(6)]
    ForgetUser,
}

impl RangeMapRecord {
    /// Returns the map of a bucket that was never divided.
    pub fn whole(home: BucketId) -> Self {
        Self { epoch: 0, ranges: vec![MappedRange { from: String::new(), id: home, epoch: 0 }], moves: Vec::new() }
    }

    /// Returns all ranges, including the targets of splits.
    pub fn ids(&self) -> Vec<BucketId> {
        let new_targets = self.moves.iter().filter(|each| each.goal != Goal::All).map(|each| each.target);
        self.ranges.iter().map(|range| range.id).chain(new_targets).collect()
    }

    /// Returns the ranges that may hold a name, in the order in which the name passes through them.
    pub fn candidates(&self, name: &str) -> impl Iterator<Item = BucketId> + use<> {
        let after = self.ranges.partition_point(|range| range.from.as_str() <= name);
        let mapped = self.ranges[..after].last().map(|range| range.id);
        let target = self.moves.iter().find(|each| Some(each.source) == mapped).map(|each| each.target);
        mapped.into_iter().chain(target)
    }

    pub fn position(&self, id: BucketId) -> Option<usize> {
        self.ranges.iter().position(|range| range.id == id)
    }

    /// Returns the names of the range at this position.
    pub fn names(&self, position: usize) -> NameRange {
        let to = self.ranges.get(position + 1).map(|next| next.from.clone());
        NameRange { from: self.ranges[position].from.clone(), to }
    }

    pub fn neighbour(&self, position: usize, edge: Edge) -> Option<BucketId> {
        let position = match edge {
            Edge::Lower => position.checked_sub(1)?,
            Edge::Upper => position + 1,
        };
        self.ranges.get(position).map(|range| range.id)
    }

    pub fn is_moving(&self, id: BucketId) -> bool {
        self.moves.iter().any(|each| each.source == id || each.target == id)
    }

    fn finish(&mut self, finished: &RangeMove, kept: Option<&NameRange>) {
        let Some(position) = self.position(finished.source) else { return };
        let before = self.names(position);
        let target = |from: &str| MappedRange { from: from.to_owned(), id: finished.target, epoch: finished.epoch };
        let received = match (kept, finished.edge) {
            (Some(kept), _) if *kept == before => return,
            (Some(kept), Edge::Lower) => {
                self.ranges[position].from.clone_from(&kept.from);
                target(&before.from)
            }
            (Some(NameRange { to: Some(boundary), .. }), Edge::Upper) => target(boundary),
            (Some(_), Edge::Upper) => return,
            (None, _) => {
                self.ranges.remove(position);
                target(&before.from)
            }
        };
        match self.position(finished.target) {
            Some(position) => {
                let existing = &mut self.ranges[position];
                *existing = MappedRange { from: existing.from.clone().min(received.from), ..received };
            }
            None => {
                self.ranges.insert(position + usize::from(kept.is_some() && finished.edge == Edge::Upper), received)
            }
        }
    }
}

pub(crate) fn change(draft: &mut Draft<'_>, user: UserId, home: BucketId, change: &MapChange) -> Decision<Outcome> {
    let map_key = SystemSpace.range_map(user, home);
    let mut map = draft.get(&map_key)?.unwrap_or_else(|| RangeMapRecord::whole(home));
    let outcome = match change {
        MapChange::BeginMove { source, edge, goal } => {
            draft.recovery.check_done()?;
            let target = admit(draft, (user, home), &map, *source, *edge, goal)?;
            let range_move =
                RangeMove { epoch: map.epoch + 1, source: *source, target, edge: *edge, goal: goal.clone() };
            map.moves.push(range_move.clone());
            draft.put_mark(SystemSpace.ranged_user(user));
            Outcome::MoveBegun(range_move)
        }
        MapChange::FinishMove { epoch, kept } => {
            draft.recovery.check_done()?;
            let Some(position) = map.moves.iter().position(|each| each.epoch == *epoch) else {
                return Ok(Outcome::Done);
            };
            let finished = map.moves.remove(position);
            map.finish(&finished, kept.as_ref());
            Outcome::Done
        }
        MapChange::RemoveMap { epoch } => {
            if map.epoch == *epoch {
                draft.delete(map_key);
            }
            return Ok(Outcome::Done);
        }
        MapChange::KeepKeys { round, count } => {
            draft.recovery.check_round(*round)?;
            draft.put_mark(SystemSpace.ranged_user(user));
            spread::keep_assigned(draft, user, *count)?;
            return Ok(Outcome::Done);
        }
        MapChange::ReplaceMap { round, epoch, ranges } => {
            draft.recovery.check_round(*round)?;
            draft.put(map_key, &RangeMapRecord { epoch: *epoch, ranges: ranges.clone(), moves: Vec::new() });
            return Ok(Outcome::Done);
        }
        MapChange::ForgetUser => return forget_user(draft, user),
    };
    map.epoch += 1;
    draft.put(map_key, &map);
    Ok(outcome)
}

fn forget_user(draft: &mut Draft<'_>, user: UserId) -> Decision<Outcome> {
    draft.recovery.check_done()?;
    if draft.exists(&SystemSpace.user(user))? {
        backup::restore(draft.view())?.ok_or(Refusal::NoRestore)?;
    } else if !draft.exists(&SystemSpace.notified_user(user))? {
        // Pending event notifications are found through the user's keys too.
        draft.delete_if_present(SystemSpace.spread_keys(user))?;
    }
    draft.delete_if_present(SystemSpace.ranged_user(user))?;
    Ok(Outcome::Done)
}

/// Checks that a move may begin, and returns its target.
fn admit(
    draft: &mut Draft<'_>,
    (user, home): (UserId, BucketId),
    map: &RangeMapRecord,
    source: BucketId,
    edge: Edge,
    goal: &Goal,
) -> Decision<BucketId> {
    backup::check_not_restoring(draft)?;
    if !draft.exists(&SystemSpace.user(user))? {
        return Err(Refusal::NoSuchUser.into());
    }
    let position = map.position(source).ok_or(Refusal::InvalidMove)?;
    if map.is_moving(source) || map.moves.len() >= MOVES_MAX {
        return Err(Refusal::RangeBusy.into());
    }
    match goal {
        Goal::All if source == home => return Err(Refusal::InvalidMove.into()),
        Goal::All => {
            let neighbour = map.neighbour(position, edge).ok_or(Refusal::InvalidMove)?;
            return if map.is_moving(neighbour) { Err(Refusal::RangeBusy.into()) } else { Ok(neighbour) };
        }
        Goal::Boundary(boundary) => {
            let (Some(_), Some(_)) = map.names(position).split_at(boundary) else {
                return Err(Refusal::InvalidMove.into());
            };
        }
        Goal::Entries(0) => return Err(Refusal::InvalidMove.into()),
        Goal::Entries(_) => {}
    }
    let too_many = Refusal::TooManyRanges { max: RANGES_MAX as u64 };
    if map.ids().len() >= RANGES_MAX {
        return Err(too_many.into());
    }
    Ok(spread::assign(draft, user)?.ok_or(too_many)?)
}
