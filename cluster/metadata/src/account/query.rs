//! Queries for users, access keys, passwords and grants.
//! Cost: `users`, `access_keys` and `grants` are linear in what they return, and `confirmed_bucket_names` in the number
//! of the user's buckets.

use std::ops::ControlFlow;

use onggi_types::format::Record;

use crate::account::{AccessKeyRecord, ClusterRecord, GrantRecord, KeyMakerRecord, PasswordRecord, UserRecord, iam};
use crate::bucket::{self, BucketNameRecord};
use crate::error::Result;
use crate::id::{GrantId, OwnerKey, UserId};
use crate::key::{self, Key, OwnerSpace, SystemKey, SystemSpace};
use crate::view::{MetadataView, first_keys, record};

// Users and access keys, read from the system group.

/// Returns the cluster record, or `None` if the cluster was never initialized.
pub fn cluster(view: &dyn MetadataView) -> Result<Option<ClusterRecord>> {
    record(view, &SystemSpace.cluster())
}

pub fn user(view: &dyn MetadataView, user: UserId) -> Result<Option<UserRecord>> {
    record(view, &SystemSpace.user(user))
}

pub fn user_by_name(view: &dyn MetadataView, name: &str) -> Result<Option<UserRecord>> {
    match record::<UserId>(view, &SystemSpace.user_name(name))? {
        Some(found) => user(view, found),
        None => Ok(None),
    }
}

/// Returns all users, ordered by number.
pub fn users(view: &dyn MetadataView) -> Result<Vec<UserRecord>> {
    let mut users = Vec::new();
    view.scan(SystemSpace.users().bounds(), &mut |_, value| {
        users.push(UserRecord::from_bytes(value));
        ControlFlow::Continue(())
    })?;
    Ok(users.into_iter().collect::<Result<_, _>>()?)
}

/// Returns the name of the admin who made the key, if its user did not.
pub fn key_maker(view: &dyn MetadataView, access_key: &str) -> Result<Option<String>> {
    Ok(record::<KeyMakerRecord>(view, &SystemSpace.key_maker(access_key))?.map(|maker| maker.admin))
}

pub fn access_key(view: &dyn MetadataView, access_key: &str) -> Result<Option<AccessKeyRecord>> {
    record(view, &SystemSpace.access_key(access_key))
}

/// Returns whether an unrestricted or a limited access key has this ID.
pub(crate) fn is_key_taken(view: &dyn MetadataView, key_id: &str) -> Result<bool> {
    Ok(access_key(view, key_id)?.is_some() || iam::limited_key(view, key_id)?.is_some())
}

/// Returns the unrestricted access keys of a user, ordered by ID.
pub fn access_keys(view: &dyn MetadataView, user: UserId) -> Result<Vec<AccessKeyRecord>> {
    first_access_keys(view, user, usize::MAX)
}

pub(super) fn first_access_keys(view: &dyn MetadataView, user: UserId, limit: usize) -> Result<Vec<AccessKeyRecord>> {
    let mut keys = Vec::new();
    for row in first_keys(view, &SystemSpace.user_keys(user), limit)? {
        match key::parse(&row)? {
            Key::System(SystemKey::UserKey { access_key: name, .. }) => keys.extend(access_key(view, &name)?),
            other => return Err(key::out_of_place(&other)),
        }
    }
    Ok(keys)
}

/// Returns the first `limit` bucket names that a user owns, including the drive's name and reserved names.
pub fn bucket_names_of(view: &dyn MetadataView, user: UserId, limit: usize) -> Result<Vec<String>> {
    crate::replication::query::rows(view, &SystemSpace.user_buckets(user), limit, |key, _| match key {
        Key::System(SystemKey::UserBucket { name, .. }) => Ok(name),
        other => Err(key::out_of_place(&other)),
    })
}

/// Returns the user's bucket names that are wanted and not pending, with their records.
pub fn confirmed_bucket_names(
    view: &dyn MetadataView,
    user: UserId,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Vec<(String, BucketNameRecord)>> {
    let mut confirmed = Vec::new();
    for name in bucket_names_of(view, user, usize::MAX)?.into_iter().filter(|name| is_wanted(name)) {
        let record = bucket::query::bucket_name(view, &name)?.filter(|record| !record.pending);
        confirmed.extend(record.map(|record| (name, record)));
    }
    Ok(confirmed)
}

pub(crate) fn owns_bucket_name(view: &dyn MetadataView, user: UserId) -> Result<bool> {
    Ok(!bucket_names_of(view, user, 1)?.is_empty())
}

// Passwords, read from the system group, and grants, read from their owner's group.

/// Returns the password record. `None` means that no password was set, so the user cannot sign in.
pub fn password(view: &dyn MetadataView, user: UserId) -> Result<Option<PasswordRecord>> {
    record(view, &SystemSpace.password(user))
}

pub fn grant(view: &dyn MetadataView, owner: OwnerKey, grant: GrantId) -> Result<Option<GrantRecord>> {
    record(view, &OwnerSpace(owner).grant(grant))
}

/// Returns all grants of the owner, including expired ones. There are a few hundred at most.
pub fn grants(view: &dyn MetadataView, owner: OwnerKey) -> Result<Vec<GrantRecord>> {
    let mut grants = Vec::new();
    view.scan(OwnerSpace(owner).grants().bounds(), &mut |_, value| {
        grants.push(GrantRecord::from_bytes(value));
        ControlFlow::Continue(())
    })?;
    Ok(grants.into_iter().collect::<Result<_, _>>()?)
}
