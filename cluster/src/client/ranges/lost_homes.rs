//! Saves the other ranges of a bucket whose home is lost, because a recovery has discarded its creation, or a partial
//! backup lacks its group (docs/internals/key-ranges.md).
//!
//! Invariant: while a reconciliation may still create a home again, its ranges are not dropped, its name stays, and no
//! new bucket gets its id.

use std::collections::BTreeMap;

use onggi_types::format::Record;

use crate::client::{MetadataClient, Route};
use crate::error::Result;
use crate::id::{BucketId, OwnerKey, UserId};
use crate::metadata::bucket::BucketRecord;
use crate::metadata::bucket_range::message::{Message, MessageRecord};
use crate::metadata::bucket_range::recovery::{Repair, Stage};
use crate::metadata::bucket_range::{SettingsCopy, SharedState, query};
use crate::metadata::key::BucketSpace;
use crate::metadata::view::MetadataView;
use crate::metadata::{backup, bucket};

/// The newest settings that are left of a bucket.
struct Remains {
    bucket_name: String,
    shared: SharedState,
    settings: SettingsCopy,
}

/// The remains of a user's divided buckets, by their homes.
#[derive(Default)]
struct RemainsByHome(BTreeMap<BucketId, Remains>);

impl RemainsByHome {
    fn add(&mut self, settings: SettingsCopy) -> Result<()> {
        let BucketRecord { name, range, .. } = settings.bucket()?;
        if let Some(range) = range
            && self.0.get(&range.home).is_none_or(|known| known.shared.version < range.shared.version)
        {
            self.0.insert(range.home, Remains { bucket_name: name, shared: range.shared, settings });
        }
        Ok(())
    }
}

impl MetadataClient {
    /// Returns whether a home under this key is missing, and the reconciliation may still create it again.
    pub(crate) async fn may_have_lost_home(&self, owner: OwnerKey) -> Result<bool> {
        if !self.has_unrepaired_loss(owner).await? {
            return Ok(false);
        }
        for (user, home, _) in self.read(Route::System, query::maps).await? {
            let home = BucketSpace::for_user(user, home);
            if home.owner == owner && self.bucket_record(home).await?.is_none() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn has_unrepaired_loss(&self, owner: OwnerKey) -> Result<bool> {
        let state = self.recovery_state(self.group_of(owner)).await?;
        Ok(state.stage == Stage::Bounds && state.lost_since.is_some())
    }

    /// Creates the user's lost homes from the settings of their other ranges. This must precede the delivery of the user's
    /// messages, because a parcel for a missing home is discarded.
    pub(super) async fn create_lost_homes(&self, round: u64, user: UserId) -> Result<()> {
        let mut remains = RemainsByHome::default();
        for owner in self.remaining_keys(user).await? {
            for settings in self.read(Route::Owner(owner), move |view| settings_of_ranges(view, owner)).await? {
                remains.add(settings)?;
            }
            self.add_undelivered_settings(owner, &mut remains).await?;
        }
        for (home, Remains { bucket_name, shared, settings }) in remains.0 {
            let home = BucketSpace::for_user(user, home);
            if !shared.is_closed
                && !self.is_given_up(home.owner)
                && self.bucket_record(home).await?.is_none()
                && self.is_home_expected(home, bucket_name.clone()).await?
            {
                self.repair(round, home.owner, Repair::CreateHome { home: home.bucket, settings }).await?;
                // The repair does nothing if another bucket has the name.
                if self.bucket_record(home).await?.is_some() {
                    tracing::warn!(bucket = bucket_name, "the lost home of a divided bucket was created again");
                }
            }
        }
        Ok(())
    }

    /// Adds the settings that precede the parcels which their receivers lack. After a merge, they may be all that is left.
    async fn add_undelivered_settings(&self, from: OwnerKey, remains: &mut RemainsByHome) -> Result<()> {
        for (to, link) in self.remaining_links(from).await? {
            let Some(kept) = link.kept else { continue };
            let mut next = self.last_received(from, to).await? + 1;
            while next <= kept.last {
                let read =
                    move |view: &dyn MetadataView| query::first_message_of_move(view, from, to, next..=kept.last);
                let Some((number, message)) = self.read(Route::Owner(from), read).await? else { break };
                if let Message::Settings { settings, .. } = MessageRecord::from_bytes(&message)?.message {
                    remains.add(settings)?;
                }
                next = number + 1;
            }
        }
        Ok(())
    }

    /// Returns whether a missing home was lost, and not deleted. A restore gives the buckets their names only later.
    async fn is_home_expected(&self, home: BucketSpace, bucket_name: String) -> Result<bool> {
        if self.read(Route::System, backup::restore).await?.is_some() {
            return Ok(true);
        }
        let name = self.read(Route::System, move |view| bucket::query::bucket_name(view, &bucket_name)).await?;
        Ok(name.is_some_and(|name| name.key() == home.owner) && self.has_unrepaired_loss(home.owner).await?)
    }
}

/// Returns the settings of the ranges under a key that hold names.
fn settings_of_ranges(view: &dyn MetadataView, owner: OwnerKey) -> Result<Vec<SettingsCopy>> {
    let mut settings = Vec::new();
    for record in bucket::query::buckets(view, owner, "", None, usize::MAX)? {
        if record.range.is_some_and(|range| range.names.is_some()) {
            settings.extend(SettingsCopy::read(view, BucketSpace::new(owner, record.id))?);
        }
    }
    Ok(settings)
}
