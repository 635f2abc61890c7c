//! User removal: deletes a user, alone or with all files and buckets (docs/reference/accounts.md, "Deleting a user").
//! After a crash at any step, repeating the removal continues from there.
//!
//! Invariant: the user is disabled first, and no bucket is dropped while another one has to stay.

use std::time::Duration;

use crate::client::bucket_steps::in_own_task;
use crate::client::ranges::reconciliation::reconciling_error;
use crate::client::user_keys::ListBuckets;
use crate::client::{MetadataClient, Route};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{OwnerKey, UserId};
use crate::metadata::account::{self, UserRecord};
use crate::metadata::bucket::{self, BucketRecord, Counters};
use crate::metadata::bucket_range;
use crate::metadata::command::Change;
use crate::metadata::field::Field;
use crate::metadata::key::BucketSpace;
use crate::metadata::names::DRIVE_SUFFIX;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::system_change::SystemChange;
use crate::metadata::tree::query::shared_folder;
use crate::metadata::view::MetadataView;

/// Maximum number of passes over the user's buckets. Each pass finds the buckets that requests in flight created in the
/// meantime.
const ROUNDS_MAX: usize = 10;

/// Nodes cache credentials, so for this long after a user was disabled, they may still propose the user's changes.
pub const REVOCATION_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq)]
pub enum UserRemovalOutcome {
    Done,
    /// The user was not removed. `bucket` names the bucket that cannot be deleted, if that is the reason.
    Refused {
        bucket: Option<String>,
        refusal: Refusal,
    },
}

impl MetadataClient {
    /// Deletes a user. `with_files` also deletes all buckets with their contents; otherwise only an empty drive is
    /// deleted. Continues if the caller is dropped.
    pub async fn remove_user(&self, user: UserId, with_files: bool) -> Result<UserRemovalOutcome> {
        let client = self.clone();
        in_own_task(async move { client.remove_user_steps(user, with_files).await }).await
    }

    async fn remove_user_steps(&self, user: UserId, with_files: bool) -> Result<UserRemovalOutcome> {
        let Some(record) = self.read(Route::System, move |view| account::query::user(view, user)).await? else {
            return Ok(refused(Refusal::NoSuchUser));
        };
        if user == UserId::ROOT {
            return Ok(refused(Refusal::RootUser));
        }
        if self.bucket_names_of(user).await?.is_empty() {
            return self.finish_removal(user).await;
        }
        self.check_level().await?;
        // The drive could be dropped then, but no other bucket.
        if with_files && self.is_reconciling(user).await? {
            return Err(reconciling_error());
        }
        if let Some(refused) = self.first_refusal(user, with_files).await? {
            return Ok(refused);
        }
        self.set_enabled(&record, false).await?;
        if !with_files {
            // The drive is dropped whatever it holds by then, so a write must not be acknowledged after the next check.
            tokio::time::sleep(REVOCATION_TIME).await;
        }
        // Check again: now that the user is disabled, only requests in flight can create or lock anything.
        if let Some(refused) = self.first_refusal(user, with_files).await? {
            self.set_enabled(&record, record.enabled).await?;
            return Ok(refused);
        }
        for _ in 0..ROUNDS_MAX {
            for name in self.bucket_names_of(user).await? {
                match self.drop_bucket_steps(user, name.clone()).await? {
                    Outcome::Refused(Refusal::NoSuchBucket) | Outcome::Done => {}
                    Outcome::Refused(refusal) => {
                        return Ok(UserRemovalOutcome::Refused { bucket: Some(name), refusal });
                    }
                    outcome => return Err(unexpected(&outcome)),
                }
            }
            match self.finish_removal(user).await? {
                UserRemovalOutcome::Refused { refusal: Refusal::UserOwnsBuckets, .. } => {}
                removed => return Ok(removed),
            }
        }
        Err(Error::new(
            ErrorKind::Unavailable,
            "buckets are still being created for the user, who is disabled; try again",
        ))
    }

    async fn finish_removal(&self, user: UserId) -> Result<UserRemovalOutcome> {
        // A range that is dropped later would leave its usage history behind.
        for (owner, home, _) in self.read(Route::System, bucket_range::query::maps).await? {
            let home = BucketSpace::for_user(owner, home);
            if owner == user && self.bucket_record(home).await?.is_none() {
                self.remove_ranges(home).await?;
            }
        }
        // Without the user, nothing would find the keys of spread buckets.
        if self.level() >= OwnerChange::ForgetUsage.needed_level() || self.keys_of(user).await?.last != user.owner_key()
        {
            for owner in self.read_keys(user, |_, owner| Ok(owner)).await? {
                self.commit(Change::Owner { owner, change: OwnerChange::ForgetUsage }).await?;
            }
        }
        match self.commit(Change::System(SystemChange::DeleteUser { user })).await? {
            Outcome::Done => {}
            Outcome::Refused(refusal) => return Ok(refused(refusal)),
            outcome => return Err(unexpected(&outcome)),
        }
        // Grants and notes of shared folders mean nothing without the user, but nothing else would delete them.
        let owner = user.owner_key();
        for grant in self.read(Route::Owner(owner), move |view| account::query::grants(view, owner)).await? {
            let change = OwnerChange::RevokeGrant { grant: grant.grant };
            self.commit(Change::Owner { owner, change }).await?;
        }
        for note in self.read(Route::Owner(owner), move |view| shared_folder::shared(view, owner)).await? {
            let change = OwnerChange::ForgetShared { by: note.by, folder: note.folder, noted_ms: note.noted_ms };
            self.commit(Change::Owner { owner, change }).await?;
        }
        Ok(UserRemovalOutcome::Done)
    }

    async fn set_enabled(&self, user: &UserRecord, enabled: bool) -> Result<()> {
        let change = SystemChange::UpdateUser { user: user.id, enabled: Some(enabled), quota_bytes: None };
        self.commit(Change::System(change)).await.map(drop)
    }

    async fn bucket_names_of(&self, user: UserId) -> Result<Vec<String>> {
        self.read(Route::System, move |view| account::query::bucket_names_of(view, user, usize::MAX)).await
    }

    /// Returns the refusal for the first bucket that cannot be deleted.
    async fn first_refusal(&self, user: UserId, with_files: bool) -> Result<Option<UserRemovalOutcome>> {
        let now_ms = self.now_ms();
        let level = self.level();
        let deletion_refusal = move |view: &dyn MetadataView, owner: OwnerKey, bucket: &BucketRecord| {
            let is_empty_drive = bucket.name.ends_with(DRIVE_SUFFIX)
                && bucket::query::counters(view, owner, bucket.id)? == Counters::default();
            if with_files || is_empty_drive {
                bucket::query::drop_refusal(view, owner, bucket, now_ms, level)
            } else {
                Ok(Some(Refusal::UserOwnsBuckets))
            }
        };
        let all = ListBuckets { prefix: String::new(), after: None, limit: usize::MAX };
        for (bucket, mut refusal) in self.read_buckets(user, all, deletion_refusal).await? {
            if refusal.is_none() && bucket.range.is_some() && bucket.object_lock.is_some() {
                refusal = self.refusal_in_ranges(BucketSpace::for_user(user, bucket.id)).await?;
            }
            match refusal {
                None => {}
                Some(Refusal::UserOwnsBuckets) => return Ok(Some(refused(Refusal::UserOwnsBuckets))),
                Some(refusal) => return Ok(Some(UserRemovalOutcome::Refused { bucket: Some(bucket.name), refusal })),
            }
        }
        Ok(None)
    }

    /// Returns why a divided bucket cannot be dropped. Fails if a locked version may have been missed as it moved.
    async fn refusal_in_ranges(&self, home: BucketSpace) -> Result<Option<Refusal>> {
        let now_ms = self.now_ms();
        let level = self.level();
        let check = move |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord| {
            bucket::query::drop_refusal(view, owner, range, now_ms, level)
        };
        let Some(all) = self.read_ranges(home, check).await? else { return Ok(None) };
        match all.ranges.into_iter().find_map(|range| range.found) {
            None if !all.is_whole => Err(Error::new(
                ErrorKind::Unavailable,
                "a bucket with Object Lock is being split or merged; try again when that has finished",
            )),
            refusal => Ok(refusal),
        }
    }
}

fn refused(refusal: Refusal) -> UserRemovalOutcome {
    UserRemovalOutcome::Refused { bucket: None, refusal }
}

fn unexpected(outcome: &Outcome) -> Error {
    Error::new(ErrorKind::Internal, format!("unexpected outcome: {outcome:?}"))
}

#[cfg(test)]
mod user_removal_test;
