//! Changes a setting of a divided bucket, and checks that every key range has it once it is acknowledged.
//!
//! The changes of a bucket are numbered, and one client makes them one after the other. The number is stored in the
//! quota of every second bucket, which is never reached, and in the tags of the others.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

use super::{Client, Failed, commit, while_up};
use crate::error::Result;
use crate::id::OwnerKey;
use crate::metadata::bucket::{BucketRecord, BucketSetting};
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::view::MetadataView;
use crate::simulation::key_ranges::SETTING_SHARED;
use crate::simulation::node::Up;
use crate::simulation::world::Owner;

const QUOTA_BYTES_MIN: u64 = 1 << 40;

/// The changes of each bucket, by the number of its owner.
#[derive(Default)]
pub(super) struct Settings(Mutex<BTreeMap<usize, Changes>>);

#[derive(Default)]
struct Changes {
    acknowledged: u64,
    /// These may take effect at any time, also after later ones.
    unknown: BTreeSet<u64>,
}

impl Settings {
    /// Returns the number of the last change that was acknowledged, or 0.
    pub(super) fn acknowledged(&self, owner: Owner) -> u64 {
        self.0.lock().get(&owner.number).map_or(0, |changes| changes.acknowledged)
    }

    /// Checks the record of a range that was read after the change `acknowledged`.
    pub(super) fn check(&self, owner: Owner, acknowledged: u64, range: &BucketRecord) {
        let seen = number_in(range);
        let is_late = self.0.lock().get(&owner.number).is_some_and(|changes| changes.unknown.contains(&seen));
        assert!(seen >= acknowledged || is_late, "setting {acknowledged} is acknowledged, but not in {range:?}");
    }

    fn update(&self, owner: Owner, update: impl FnOnce(&mut Changes)) {
        update(self.0.lock().entry(owner.number).or_default());
    }
}

fn setting(owner: Owner, number: u64) -> BucketSetting {
    if owner.number.is_multiple_of(2) {
        BucketSetting::Tags(vec![("change".to_owned(), number.to_string())])
    } else {
        BucketSetting::Quota(Some(QUOTA_BYTES_MIN + number))
    }
}

fn number_in(range: &BucketRecord) -> u64 {
    match range.quota_bytes {
        Some(quota_bytes) => quota_bytes - QUOTA_BYTES_MIN,
        None => range.tags.first().map_or(0, |(_, number)| number.parse().expect("is a number")),
    }
}

impl Client {
    pub(super) async fn change_setting(&self, up: &Up, owner: Owner) {
        let settings = &self.records.settings;
        let number = self.records.moment() + 1;
        let change = OwnerChange::SetBucketSetting { bucket: owner.bucket, setting: setting(owner, number) };
        self.world.note(|| format!("client {}: bucket {} gets setting {number}", self.number, owner.number));
        match commit(up, owner.home(), change).await {
            Ok(outcome) => assert_eq!(outcome, Outcome::Done),
            Err(Failed::MaybeApplied) => {
                settings.update(owner, |changes| changes.unknown.extend([number]));
                return;
            }
            Err(Failed::NotApplied) => return,
        }
        settings.update(owner, |changes| changes.acknowledged = number);

        let metadata = up.cluster.metadata();
        let Ok(all) = while_up(up, metadata.read_ranges(owner.home(), read_nothing)).await else { return };
        let ranges = all.expect("the bucket exists").ranges;
        ranges.iter().for_each(|range| settings.check(owner, number, &range.bucket));
        if ranges.len() > 1 {
            self.world.note(|| SETTING_SHARED.to_owned());
        }
    }
}

fn read_nothing(_view: &dyn MetadataView, _owner: OwnerKey, _range: &BucketRecord) -> Result<()> {
    Ok(())
}
