//! Copies the settings of a divided bucket from its home to its other ranges.
//!
//! Invariant: when it returns, every range has the settings, and every later range gets them from its source.

use std::collections::BTreeSet;

use crate::client::{MetadataClient, Route};
use crate::error::{Error, ErrorKind, Result};
use crate::metadata::bucket;
use crate::metadata::bucket_range::{RangeChange, SettingsCopy};
use crate::metadata::key::BucketSpace;
use crate::metadata::view::MetadataView;

impl MetadataClient {
    /// Completes a change of the settings that the home has committed.
    pub(super) async fn share_changed_settings(&self, home: BucketSpace) -> Result<()> {
        // The bucket may be divided even if this node has not learned of format level 4 yet.
        let context = "the change is made, but has not reached every key range of the bucket yet";
        self.share_settings(home).await.map_err(|error| Error::caused_by(ErrorKind::OutcomeUnknown, context, error))
    }

    /// Gives all ranges the current settings of the home, unless they are known to have them.
    pub async fn share_settings(&self, home: BucketSpace) -> Result<()> {
        let read = move |view: &dyn MetadataView| {
            let range = bucket::query::bucket_by_id(view, home.owner, home.bucket)?.and_then(|record| record.range);
            let Some(range) = range.filter(|range| range.confirmed_version < range.shared.version) else {
                return Ok(None);
            };
            Ok(SettingsCopy::read(view, home)?.map(|settings| (range.shared.version, settings)))
        };
        let Some((version, settings)) = self.read(Route::Owner(home.owner), read).await? else { return Ok(()) };
        let mut reached = BTreeSet::from([home.bucket]);
        // A split that begins meanwhile may pass on the old settings of its source.
        loop {
            let mut ids = self.range_map(home).await?.map(|map| map.ids()).unwrap_or_default();
            ids.retain(|id| reached.insert(*id));
            if ids.is_empty() {
                break;
            }
            self.send_settings(ids.into_iter().map(|id| home.sibling(id)).collect(), &settings).await?;
        }
        self.commit_range(home.owner, RangeChange::ConfirmSettings { home: home.bucket, version }).await.map(drop)
    }

    /// A range that fails does not keep the settings from the others, where they may close a public bucket.
    async fn send_settings(&self, ranges: Vec<BucketSpace>, settings: &SettingsCopy) -> Result<()> {
        self.change_each_range(ranges, |range| {
            let adopt = RangeChange::AdoptSettings { bucket: range.bucket, settings: settings.clone() };
            self.commit_range(range.owner, adopt)
        })
        .await
    }
}
