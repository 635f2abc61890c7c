//! Bucket names and their owners, decided by the system group (docs/internals/data-layout.md, "Rules between records").
//! Cost: a reservation counts the owner's buckets, `BUCKETS_PER_USER` at most.

use onggi_types::format::Level;

use crate::account;
use crate::apply::{Decision, Draft};
use crate::backup;
use crate::bucket::{BucketNameRecord, InitialSettings};
use crate::id::{RequestId, UserId};
use crate::key::SystemSpace;
use crate::limits::BUCKETS_PER_USER;
use crate::names::DRIVE_SUFFIX;
use crate::outcome::{Outcome, Refusal};
use crate::spread;

/// Reserves a bucket name. If the owner already has a pending reservation, it is returned again, so that an interrupted
/// creation can continue. That is refused if Object Lock differs, because the bucket would not have the protection that
/// was asked for. With other settings, the name counts as taken, so that two requests never mix theirs.
pub(crate) fn reserve(
    draft: &mut Draft<'_>,
    name: &str,
    owner: UserId,
    location: &str,
    object_lock: bool,
    is_spread: bool,
    settings: Option<Box<InitialSettings>>,
) -> Decision<Outcome> {
    backup::check_not_restoring(draft)?;
    if !draft.exists(&SystemSpace.user(owner))? {
        return Err(Refusal::NoSuchUser.into());
    }
    match draft.get::<BucketNameRecord>(&SystemSpace.bucket_name(name))? {
        Some(existing) if existing.owner != owner => return Err(Refusal::BucketNameTaken.into()),
        Some(existing) if existing.pending && existing.object_lock != object_lock => {
            return Err(Refusal::StaleReservation.into());
        }
        Some(existing) if existing.pending && existing.settings == settings => {
            return Ok(Outcome::BucketReserved { reservation: existing.reservation });
        }
        Some(_) => return Err(Refusal::BucketOwnedByYou.into()),
        None => {}
    }
    // Drives do not count, so that a user at the limit can still have one.
    let is_limited = draft.level >= Level(2) && !name.ends_with(DRIVE_SUFFIX);
    if is_limited && account::query::bucket_names_of(draft.view(), owner, BUCKETS_PER_USER)?.len() == BUCKETS_PER_USER {
        return Err(Refusal::TooManyBuckets { max: BUCKETS_PER_USER as u64 }.into());
    }
    let spread = if is_spread && !name.ends_with(DRIVE_SUFFIX) { spread::assign(draft, owner)? } else { None };
    let record = BucketNameRecord {
        owner,
        reservation: draft.request,
        pending: true,
        reserved_ms: draft.time_ms,
        location: location.to_owned(),
        object_lock,
        spread,
        settings,
    };
    draft.put(SystemSpace.bucket_name(name), &record);
    draft.put_mark(SystemSpace.user_bucket(owner, name));
    Ok(Outcome::BucketReserved { reservation: record.reservation })
}

pub(crate) fn confirm(draft: &mut Draft<'_>, name: &str, reservation: RequestId) -> Decision<Outcome> {
    let existing = reserved_name(draft, name, reservation)?;
    draft.put(SystemSpace.bucket_name(name), &BucketNameRecord { pending: false, settings: None, ..existing });
    Ok(Outcome::Done)
}

pub(crate) fn release(draft: &mut Draft<'_>, name: &str, reservation: RequestId) -> Decision<Outcome> {
    let existing = reserved_name(draft, name, reservation)?;
    draft.delete(SystemSpace.bucket_name(name));
    draft.delete(SystemSpace.user_bucket(existing.owner, name));
    draft.delete(SystemSpace.bucket_rate(name));
    Ok(Outcome::Done)
}

/// Returns the record of the name. Refused unless it has this reservation.
fn reserved_name(draft: &Draft<'_>, name: &str, reservation: RequestId) -> Decision<BucketNameRecord> {
    match draft.get::<BucketNameRecord>(&SystemSpace.bucket_name(name))? {
        Some(existing) if existing.reservation == reservation => Ok(existing),
        _ => Err(Refusal::StaleReservation.into()),
    }
}
