//! Departures: notes that a person has left a team while their shares inside one of its spaces could not be ended
//! (docs/internals/authorization.md). They need format level 4.
//! Does not own: ending the shares (services).
//! Cost: the commands are linear in their lists, and the queries in what they return.

use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::UserId;
use crate::key::SystemSpace;
use crate::replication::query::rows;
use crate::view::{KeyRange, MetadataView};

/// A note that a user leaves a team. It is written before the user leaves, so it means nothing while the user is still
/// in the team.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("departure record")]
pub struct DepartureRecord {
    pub user: UserId,
    pub space: UserId,
    pub team: UserId,
    pub noted_ms: u64,
}

pub fn all(view: &dyn MetadataView) -> Result<Vec<DepartureRecord>> {
    in_range(view, &SystemSpace.departures())
}

pub fn in_space(view: &dyn MetadataView, space: UserId) -> Result<Vec<DepartureRecord>> {
    in_range(view, &SystemSpace.departures_in_space(space))
}

pub fn by_user(view: &dyn MetadataView, space: UserId, user: UserId) -> Result<Vec<DepartureRecord>> {
    in_range(view, &SystemSpace.departures_of_user(space, user))
}

fn in_range(view: &dyn MetadataView, range: &KeyRange) -> Result<Vec<DepartureRecord>> {
    rows(view, range, usize::MAX, |_, value| Ok(DepartureRecord::from_bytes(value)?))
}

pub(super) fn note(draft: &mut Draft<'_>, space: UserId, team: UserId, users: &[UserId]) {
    let noted_ms = draft.time_ms;
    for &user in users {
        draft.put(SystemSpace.departure(space, user, team), &DepartureRecord { user, space, team, noted_ms });
    }
}

pub(super) fn forget(draft: &mut Draft<'_>, departures: &[DepartureRecord]) -> Decision<()> {
    for departure in departures {
        let key = SystemSpace.departure(departure.space, departure.user, departure.team);
        if draft.get::<DepartureRecord>(&key)? == Some(*departure) {
            draft.delete(key);
        }
    }
    Ok(())
}
