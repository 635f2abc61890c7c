//! The IAM index finds the identities and limited keys of an account that refer to something, without reading the
//! others. This module defines the search terms of each record. Every write of an identity goes through it, so that the
//! index stays current.
//! Cost: linear in the names that are returned. An account from before format level 3, or from a backup, gets its index
//! with its first change, `INDEXED_MAX` records in each command. Until then, each search reads the whole account.
//! Invariant: while an account has a complete `IamIndexRecord`, its rows in `iam_term` are exactly the terms of its
//! records. While the index is being built, keys may be added and deleted, but no identity changes.

use std::ops::ControlFlow;

use bytes::Bytes;
use onggi_types::format::Level;

use super::{IamKind, IamUserRecord, LimitedKeyRecord, limited_key, limited_key_names};
use crate::apply::Draft;
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::UserId;
use crate::key::{self, Key, SystemKey, SystemSpace};
use crate::replication::query::rows;
use crate::view::{MetadataView, first_keys, record};

/// The most identities and keys that one command adds to a new index. An identity may have 100 KB of tags and policies.
const INDEXED_MAX: usize = 250;

#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("IAM index record")]
pub struct IamIndexRecord {
    /// Users, groups, roles and managed policies.
    pub identities: u64,
    /// Limited keys.
    pub keys: u64,
    /// The stored key of the next record to index. `None` if the index is complete.
    pub unindexed_from: Option<Bytes>,
}

/// What can be searched for.
#[derive(Clone, Copy, Debug)]
pub enum Term<'a> {
    /// The members of the group with this stored name, or the identities to which this managed policy is attached.
    LinkedTo(&'a str),
    Id(&'a str),
    /// The roles whose trust policy may name an IAM user without its id, as older releases stored it.
    Unpinned,
    /// The access keys of an IAM user. `None`: those with a policy of their own.
    KeyOf(Option<&'a str>),
}

impl Term<'_> {
    /// Returns the term as it is written in stored keys.
    fn text(self) -> String {
        match self {
            Self::LinkedTo(name) => format!("link:{name}"),
            Self::Id(id) => format!("id:{id}"),
            Self::Unpinned => "unpinned".to_owned(),
            Self::KeyOf(Some(name)) => format!("key:{name}"),
            Self::KeyOf(None) => "key".to_owned(),
        }
    }
}

fn terms(identity: &IamUserRecord) -> Vec<String> {
    let is_unpinned = matches!(&identity.kind, IamKind::Role { trust } if may_be_unpinned(trust));
    let links = identity.links.iter().map(|link| Term::LinkedTo(link));
    links.chain([Term::Id(&identity.id)]).chain(is_unpinned.then_some(Term::Unpinned)).map(Term::text).collect()
}

/// Returns whether a trust policy may name an IAM user without pinning its id. The pins follow the document after a
/// NUL, one for each ARN. An escape in the document could hide an ARN.
fn may_be_unpinned(trust: &str) -> bool {
    let (document, pins) = trust.split_once('\0').unwrap_or((trust, ""));
    document.contains('\\') || document.matches(":user/").count() > pins.matches(":user/").count()
}

fn term_of_key(key: &LimitedKeyRecord) -> String {
    Term::KeyOf(key.rights.iam_user()).text()
}

// ---- queries ----

/// Returns the first stored names, or access keys, after `after` that have the term.
pub fn find(
    view: &dyn MetadataView,
    account: UserId,
    term: Term<'_>,
    after: &str,
    limit: usize,
) -> Result<Vec<String>> {
    let wanted = term.text();
    if complete_index(view, account)?.is_some() {
        let range = SystemSpace.iam_names_under(account, &wanted).after(SystemSpace.iam_term(account, &wanted, after));
        return rows(view, &range, limit, |key, _| match key {
            Key::System(SystemKey::IamTerm { name, .. }) => Ok(name),
            other => Err(key::out_of_place(&other)),
        });
    }
    let all = if matches!(term, Term::KeyOf(_)) { terms_of_keys } else { terms_of_identities };
    let found = all(view, account)?.into_iter().filter(|(term, name)| *term == wanted && name.as_str() > after);
    Ok(found.map(|(_, name)| name).take(limit).collect())
}

/// Returns how many identities have each of these managed policies.
pub fn attachments(view: &dyn MetadataView, account: UserId, policies: &[String]) -> Result<Vec<usize>> {
    let wanted = policies.iter().map(|policy| Term::LinkedTo(policy).text());
    if policies.is_empty() || complete_index(view, account)?.is_some() {
        let count =
            |term: String| Ok(first_keys(view, &SystemSpace.iam_names_under(account, &term), usize::MAX)?.len());
        return wanted.map(count).collect();
    }
    let mut all: Vec<String> = terms_of_identities(view, account)?.into_iter().map(|(term, _)| term).collect();
    all.sort_unstable();
    Ok(wanted
        .map(|term| all.partition_point(|other| *other <= term) - all.partition_point(|other| *other < term))
        .collect())
}

pub(super) fn count_identities(view: &dyn MetadataView, account: UserId) -> Result<u64> {
    match complete_index(view, account)? {
        Some(index) => Ok(index.identities),
        None => Ok(first_keys(view, &SystemSpace.iam_users(account), usize::MAX)?.len() as u64),
    }
}

/// Returns the number of limited keys, or zero for an account without an index.
pub(super) fn count_keys(view: &dyn MetadataView, account: UserId) -> Result<u64> {
    Ok(complete_index(view, account)?.map_or(0, |index| index.keys))
}

/// Returns the account's index record, or `None` until the index is complete.
fn complete_index(view: &dyn MetadataView, account: UserId) -> Result<Option<IamIndexRecord>> {
    let index: Option<IamIndexRecord> = record(view, &SystemSpace.iam_index(account))?;
    Ok(index.filter(|index| index.unindexed_from.is_none()))
}

/// Returns all pairs of a term and a stored name, in the order of the names.
fn terms_of_identities(view: &dyn MetadataView, account: UserId) -> Result<Vec<(String, String)>> {
    let mut all = Vec::new();
    let mut read = Ok(());
    view.scan(SystemSpace.iam_users(account).bounds(), &mut |_, value| {
        read = IamUserRecord::from_bytes(value)
            .map(|identity| all.extend(terms(&identity).into_iter().map(|term| (term, identity.name.clone()))));
        if read.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    read?;
    Ok(all)
}

fn terms_of_keys(view: &dyn MetadataView, account: UserId) -> Result<Vec<(String, String)>> {
    let mut all = Vec::new();
    for name in limited_key_names(view, account, usize::MAX)? {
        all.extend(limited_key(view, &name)?.map(|key| (term_of_key(&key), name)));
    }
    Ok(all)
}

// ---- changes ----

/// Builds the account's index, if it has none and the format level allows it. Returns false if another command must
/// continue the build.
pub(super) fn ensure(draft: &mut Draft<'_>, account: UserId) -> Result<bool> {
    if draft.level < Level(3) {
        return Ok(true);
    }
    let existing: Option<IamIndexRecord> = draft.get(&SystemSpace.iam_index(account))?;
    let mut index = match existing {
        Some(index) if index.unindexed_from.is_none() => return Ok(true),
        Some(index) => index,
        // A restore leaves the rows of the outdated index behind, so they are deleted first.
        None if delete(draft, account)? => IamIndexRecord::default(),
        None => return Ok(false),
    };
    let rows = unindexed(draft.view(), account, index.unindexed_from.as_deref().unwrap_or_default())?;
    for row in rows.iter().take(INDEXED_MAX) {
        if let Key::System(SystemKey::UserLimitedKey { access_key, .. }) = key::parse(row)? {
            let Some(limited) = limited_key(draft.view(), &access_key)? else { continue };
            index.keys += u64::from(mark_key(draft, &limited)?);
        } else if let Some(identity) = draft.get::<IamUserRecord>(row)? {
            for term in terms(&identity) {
                draft.put_mark(SystemSpace.iam_term(account, &term, &identity.name));
            }
            index.identities += 1;
        }
    }
    index.unindexed_from = rows.get(INDEXED_MAX).cloned().map(Bytes::from);
    draft.put(SystemSpace.iam_index(account), &index);
    Ok(index.unindexed_from.is_none())
}

/// Returns the stored keys of the limited keys and identities from `from` on: as many as one command indexes, plus one.
fn unindexed(view: &dyn MetadataView, account: UserId, from: &[u8]) -> Result<Vec<Vec<u8>>> {
    let mut rows = Vec::new();
    for range in [SystemSpace.user_limited_keys(account), SystemSpace.iam_users(account)] {
        let wanted = INDEXED_MAX + 1 - rows.len();
        if wanted > 0 && from < range.to.as_slice() {
            rows.extend(first_keys(view, &range.starting_at(from.to_vec()), wanted)?);
        }
    }
    Ok(rows)
}

/// Deletes the index record and one batch of its rows. Returns true if no row is left.
pub(super) fn delete(draft: &mut Draft<'_>, account: UserId) -> Result<bool> {
    draft.delete_if_present(SystemSpace.iam_index(account))?;
    draft.delete_batch(&SystemSpace.iam_terms(account))
}

/// Writes the identity with this stored name, or deletes it.
pub(super) fn store(draft: &mut Draft<'_>, account: UserId, name: &str, next: Option<&IamUserRecord>) -> Result<()> {
    let record_key = SystemSpace.iam_user(account, name);
    if let Some(index) = complete_index(draft.view(), account)? {
        let before: Option<IamUserRecord> = draft.get(&record_key)?;
        let old = before.as_ref().map(terms).unwrap_or_default();
        let new = next.map(terms).unwrap_or_default();
        for term in old.iter().filter(|term| !new.contains(term)) {
            draft.delete(SystemSpace.iam_term(account, term, name));
        }
        for term in new.iter().filter(|term| !old.contains(term)) {
            draft.put_mark(SystemSpace.iam_term(account, term, name));
        }
        if before.is_some() != next.is_some() {
            let identities = if next.is_some() { index.identities + 1 } else { index.identities.saturating_sub(1) };
            draft.put(SystemSpace.iam_index(account), &IamIndexRecord { identities, ..index });
        }
    }
    match next {
        Some(identity) => draft.put(record_key, identity),
        None => draft.delete(record_key),
    }
    Ok(())
}

pub(super) fn add_key(draft: &mut Draft<'_>, limited: &LimitedKeyRecord) -> Result<()> {
    let record_key = SystemSpace.iam_index(limited.key.user);
    if let Some(index) = draft.get::<IamIndexRecord>(&record_key)?
        && mark_key(draft, limited)?
    {
        draft.put(record_key, &IamIndexRecord { keys: index.keys + 1, ..index });
    }
    Ok(())
}

/// Adds the key to the index. Returns true if it was not there yet.
fn mark_key(draft: &mut Draft<'_>, limited: &LimitedKeyRecord) -> Result<bool> {
    let row = row_of_key(limited);
    let is_new = !draft.exists(&row)?;
    draft.put_mark(row);
    Ok(is_new)
}

pub(super) fn remove_key(draft: &mut Draft<'_>, limited: &LimitedKeyRecord) -> Result<()> {
    let row = row_of_key(limited);
    let record_key = SystemSpace.iam_index(limited.key.user);
    if !draft.exists(&row)? {
        return Ok(());
    }
    draft.delete(row);
    if let Some(index) = draft.get::<IamIndexRecord>(&record_key)? {
        draft.put(record_key, &IamIndexRecord { keys: index.keys.saturating_sub(1), ..index });
    }
    Ok(())
}

fn row_of_key(limited: &LimitedKeyRecord) -> Vec<u8> {
    SystemSpace.iam_term(limited.key.user, &term_of_key(limited), &limited.key.access_key)
}
