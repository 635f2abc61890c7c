//! Deletes the rows that outlive key ranges, for a user who can have no range any more (docs/internals/key-ranges.md).
//!
//! Invariant: links are deleted only if no message was sent or waiting for longer than a delivery can take. A receiver
//! without its link would apply a late delivery a second time. The user's mark goes last, so the work can be repeated.

use crate::client::ranges::unexpected;
use crate::client::{MetadataClient, Route};
use crate::error::Result;
use crate::id::{BucketId, UserId};
use crate::metadata::bucket_range::map::MapChange;
use crate::metadata::bucket_range::{RangeChange, query};
use crate::metadata::key::BucketSpace;
use crate::metadata::outcome::Outcome;
use crate::metadata::view::MetadataView;
use crate::metadata::{account, backup, bucket};

impl MetadataClient {
    /// Returns the removed users who have had key ranges, and whose buckets are cleared away.
    pub(crate) async fn removed_ranged_users(&self) -> Result<Vec<UserId>> {
        self.read(Route::System, removed_ranged_users).await
    }

    /// Returns how many messages the user's keys have sent, or `None` if one of them is still stored or a key has a bucket.
    /// If two calls return the same number, no message was on its way between them.
    pub(crate) async fn messages_at_rest(&self, user: UserId) -> Result<Option<u64>> {
        Ok(self.read_keys(user, query::messages_at_rest).await?.into_iter().sum())
    }

    /// Deletes the links and the mark of a user. The caller has waited as the invariant says.
    pub(crate) async fn forget_ranges(&self, user: UserId) -> Result<()> {
        for owner in self.read_keys(user, |_, owner| Ok(owner)).await? {
            loop {
                match self.commit_range(owner, RangeChange::ForgetLinks).await? {
                    Outcome::Purged { .. } => {}
                    Outcome::Done => break,
                    other => return Err(unexpected(&other)),
                }
            }
        }
        match self.change_map(BucketSpace::for_user(user, BucketId(0)), MapChange::ForgetUser).await? {
            Outcome::Done => Ok(()),
            other => Err(unexpected(&other)),
        }
    }
}

fn removed_ranged_users(view: &dyn MetadataView) -> Result<Vec<UserId>> {
    let mut removed = Vec::new();
    // A restore writes the records of a user before the account.
    if backup::restore(view)?.is_some() {
        return Ok(removed);
    }
    let maps = query::maps(view)?;
    let dropped = bucket::query::dropped_buckets(view)?;
    for user in query::ranged_users(view)? {
        // Clearing a dropped range returns its loans in messages.
        let has_rows = maps.iter().any(|(owner, ..)| *owner == user) || dropped.iter().any(|(owner, _)| *owner == user);
        if !has_rows && account::query::user(view, user)?.is_none() {
            removed.push(user);
        }
    }
    Ok(removed)
}
