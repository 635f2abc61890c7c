//! Renaming an IAM identity: its keys and members follow the new name.
//! Cost: linear in the keys and members, up to a step of each (`Draft::batch_size`) and `MEMBER_BYTES_MAX`.
//! Invariant: between two steps the identity exists under both names, so every key and member keeps its rights.
//! Repeating an interrupted rename finishes it.

use super::index::{self, Term, find};
use super::{IamUserRecord, KeyRights, LimitedKeyRecord, iam_user, limited_key};
use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::field::Record;
use crate::id::UserId;
use crate::key::SystemSpace;
use crate::limits::IAM_USERS;
use crate::outcome::{Outcome, Refusal};

/// The most bytes of member records that one command writes. Each may have 100 KB of tags and policies.
const MEMBER_BYTES_MAX: usize = 4 << 20;

pub(super) fn rename(draft: &mut Draft<'_>, account: UserId, user: IamUserRecord, name: &str) -> Decision<Outcome> {
    match iam_user(draft.view(), account, name)? {
        Some(other) if other.id != user.id || other.created_ms != user.created_ms => {
            return Err(Refusal::IamUserExists.into());
        }
        // An interrupted rename leaves a second identity, which only one rename may add to a full account.
        None if index::count_identities(draft.view(), account)? > IAM_USERS as u64 => {
            return Err(Refusal::IamLimit { max: IAM_USERS as u64 }.into());
        }
        Some(_) | None => {}
    }
    let old_name = user.name.clone();
    index::store(draft, account, name, Some(&IamUserRecord { name: name.to_owned(), ..user }))?;
    if !move_keys(draft, account, &old_name, name)? || !move_members(draft, account, &old_name, name)? {
        return Ok(Outcome::Unfinished);
    }
    index::store(draft, account, &old_name, None)?;
    Ok(Outcome::Done)
}

/// Moves one batch of access keys to the new name. Returns true if none is left.
fn move_keys(draft: &mut Draft<'_>, account: UserId, old_name: &str, name: &str) -> Result<bool> {
    let mut moved = 0;
    for access_key in find(draft.view(), account, Term::KeyOf(Some(old_name)), "", draft.batch_size())? {
        let Some(key) = limited_key(draft.view(), &access_key)? else { continue };
        index::remove_key(draft, &key)?;
        let rights = match key.rights {
            KeyRights::IamUserWithin { policy, .. } => KeyRights::IamUserWithin { name: name.to_owned(), policy },
            KeyRights::IamUser(_) | KeyRights::Policy(_) => KeyRights::IamUser(name.to_owned()),
        };
        let key = LimitedKeyRecord { rights, ..key };
        index::add_key(draft, &key)?;
        draft.put(SystemSpace.limited_key(&access_key), &key);
        moved += 1;
    }
    Ok(moved < draft.batch_size())
}

/// Points one batch of members to the new name. Returns true if none is left.
fn move_members(draft: &mut Draft<'_>, account: UserId, old_name: &str, name: &str) -> Result<bool> {
    let mut moved = 0;
    let mut bytes = 0;
    for linked in find(draft.view(), account, Term::LinkedTo(old_name), "", draft.batch_size())? {
        if bytes >= MEMBER_BYTES_MAX {
            return Ok(false);
        }
        let Some(mut member) = iam_user(draft.view(), account, &linked)? else { continue };
        member.links.iter_mut().filter(|link| link.as_str() == old_name).for_each(|link| name.clone_into(link));
        index::store(draft, account, &linked, Some(&member))?;
        (moved, bytes) = (moved + 1, bytes + member.to_bytes_at(draft.level).len());
    }
    Ok(moved < draft.batch_size())
}
