//! A bucket draft collects the changes that one command makes to one bucket. When it is closed, it updates the exact
//! counters of the bucket and of its owner, and checks the quotas once for the whole command.

use crate::apply::{Decision, Draft};
use crate::bucket::{BucketRecord, Counters, OwnerRecord, Versioning, quota};
use crate::bucket_range::name_index::IndexedRange;
use crate::bucket_range::{Phase, scope};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BucketId, OwnerKey};
use crate::key::{BucketSpace, OwnerSpace, TreeSpace};
use crate::notification::NotificationRecord;
use crate::outcome::Refusal;
use crate::replication::ReplicationRecord;
use crate::tier::TierId;
use crate::tree::TreeRecord;
use crate::usage;

pub(crate) struct BucketDraft<'d, 'a> {
    pub(crate) draft: &'d mut Draft<'a>,
    pub(crate) space: BucketSpace,
    pub(crate) record: BucketRecord,
    /// The replication rules, read only for changes of objects in a bucket with versioning or a mirror.
    pub(crate) rules: Option<ReplicationRecord>,
    /// The notification rules, read only for changes of objects; empty if there are none.
    pub(crate) notifications: NotificationRecord,
    /// Whether the deletion comes from a lifecycle rule rather than from a client.
    pub(crate) is_expiry: bool,
    pub(crate) change: CountersChange,
    /// The differences in the versions and the bytes that lie in tiers.
    pub(crate) tier_changes: Vec<(TierId, i64, i64)>,
}

/// The differences that a command adds to the counters.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CountersChange {
    pub(crate) objects: i64,
    pub(crate) versions: i64,
    pub(crate) delete_markers: i64,
    pub(crate) uploads: i64,
    pub(crate) bytes: i64,
}

impl<'d, 'a> BucketDraft<'d, 'a> {
    pub(crate) fn open(draft: &'d mut Draft<'a>, owner: OwnerKey, bucket: BucketId) -> Decision<Self> {
        let space = BucketSpace::new(owner, bucket);
        let Some(record) = draft.get::<BucketRecord>(&space.bucket())? else {
            return Err(scope::missing_bucket(draft, space)?.into());
        };
        scope::check(draft, space, &record)?;
        let moving = record.range.as_ref().and_then(|range| range.moving.as_ref());
        if moving.is_some_and(|moving| !matches!(moving.phase, Phase::Clearing { .. })) {
            draft.index_written_rows(IndexedRange { space, bucket_name: record.name.clone() });
        }
        let notifications = NotificationRecord::default();
        let change = CountersChange::default();
        Ok(Self {
            draft,
            space,
            record,
            rules: None,
            notifications,
            is_expiry: false,
            change,
            tier_changes: Vec::new(),
        })
    }

    /// Opens the bucket for changes of objects. Refused for a drive's bucket, which only tree changes may write.
    pub(crate) fn open_objects(draft: &'d mut Draft<'a>, owner: OwnerKey, bucket: BucketId) -> Decision<Self> {
        let mut bucket = Self::open(draft, owner, bucket)?;
        if bucket.record.versioning == Versioning::Revisions {
            return Err(Refusal::WrongBucketKind.into());
        }
        if bucket.record.versioning == Versioning::Enabled || bucket.record.has_mirror {
            bucket.rules = bucket.draft.get(&bucket.space.replication())?;
        }
        if bucket.record.has_notifications {
            bucket.notifications = bucket.draft.get(&bucket.space.notifications())?.unwrap_or_default();
        }
        Ok(bucket)
    }

    /// Returns the tree record of a drive's bucket.
    pub(crate) fn tree(&self) -> Result<TreeRecord> {
        let missing = || Error::new(ErrorKind::Corrupt, format!("bucket {} has no tree", self.space.bucket.0));
        self.draft.get(&TreeSpace(self.space).tree())?.ok_or_else(missing)
    }

    /// Writes the counters. Refused if the command adds bytes, and afterwards the bucket exceeds its quota or its user
    /// exceeds `quota_bytes` in this group.
    pub(crate) fn close(self, quota_bytes: Option<u64>) -> Decision<()> {
        self.close_and_continue(quota_bytes).map(drop)
    }

    /// Like `close`, and returns the draft.
    pub(crate) fn close_and_continue(mut self, quota_bytes: Option<u64>) -> Decision<&'d mut Draft<'a>> {
        self.store_tier_counts()?;
        let change = self.change;
        let owner_key = OwnerSpace(self.space.owner).owner();
        let mut owner: OwnerRecord = self.draft.get(&owner_key)?.unwrap_or_default();
        owner.totals = change.added_to(owner.totals)?;
        let counters: Counters = self.draft.get(&self.space.counters())?.unwrap_or_default();
        let counters = change.added_to(counters)?;
        let is_over = |bytes: u64, quota_bytes: Option<u64>| quota_bytes.is_some_and(|quota_bytes| bytes > quota_bytes);
        if change.bytes > 0 && is_over(owner.totals.bytes, quota_bytes) {
            return Err(Refusal::QuotaExceeded.into());
        }
        let freed_bytes = self.draft.freed_elsewhere_bytes;
        if change.bytes > signed(freed_bytes) && self.record.quota_bytes.is_some() {
            let bucket_bytes = counters.bytes.saturating_add(self.other_ranges_bytes()?).saturating_sub(freed_bytes);
            if is_over(bucket_bytes, self.record.quota_bytes) {
                return Err(Refusal::QuotaExceeded.into());
            }
        }
        if change.bytes != 0 {
            quota::count(self.draft, self.space, change.bytes, quota_bytes)?;
            usage::before_change(self.draft, self.space.owner, &mut owner)?;
        }
        self.draft.put(self.space.counters(), &counters);
        self.draft.put(owner_key, &owner);
        Ok(self.draft)
    }

    /// Returns the bytes in the other key ranges of the bucket. Refused if the command does not state them, so that its
    /// proposer looks them up.
    fn other_ranges_bytes(&self) -> Result<u64, Refusal> {
        match self.record.range.as_ref().filter(|range| !range.is_whole()) {
            Some(range) => self.draft.other_ranges_bytes.ok_or(Refusal::OtherRange { home: range.home }),
            None => Ok(0),
        }
    }
}

impl CountersChange {
    fn added_to(&self, counters: Counters) -> Result<Counters> {
        let add = |count: u64, change: i64, counter_name: &str| {
            count
                .checked_add_signed(change)
                .ok_or_else(|| Error::new(ErrorKind::Corrupt, format!("counter of {counter_name}: {count} {change:+}")))
        };
        Ok(Counters {
            objects: add(counters.objects, self.objects, "objects")?,
            versions: add(counters.versions, self.versions, "versions")?,
            delete_markers: add(counters.delete_markers, self.delete_markers, "delete markers")?,
            uploads: add(counters.uploads, self.uploads, "uploads")?,
            bytes: add(counters.bytes, self.bytes, "bytes")?,
        })
    }
}

/// Converts a size into a difference of a counter. Sizes are far below 2^63: an object has at most 50 TB.
pub(crate) fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
