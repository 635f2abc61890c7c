//! Refuses a write that cannot succeed before its data is sent: by a quota, or by its condition. `apply` makes the final
//! decision by the same rules when the write is committed.

use onggi_cluster::id::OwnerKey;
use onggi_cluster::metadata::bucket::{self, BucketRecord};
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::object::command::{VersionSelector, WriteCondition};
use onggi_cluster::metadata::object::{self, VersionKind};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::view::MetadataView;

use crate::access::principal::Principal;
use crate::error::{Error, Result};
use crate::metadata_access::MetadataAccess;
use crate::objects::bucket_view;

/// Receiving a body up to this size costs less than reading how much is stored under other owner keys.
const SMALL_BODY_BYTES: u64 = 64 << 10;

/// A body that is about to arrive.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EarlyQuotaCheck {
    /// `None` for a chunked body without a declared length, which only `apply` can check.
    bytes: Option<u64>,
    /// The user's quota. The bucket's own quota applies as well.
    quota_bytes: Option<u64>,
}

/// What the quotas leave for other owner keys, once a body is stored. `None` stands for a limit that is not checked.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Headroom {
    added_bytes: u64,
    /// The body's owner key, and the most bytes that the user may have under other keys.
    other_keys: Option<(OwnerKey, u64)>,
    /// The body's key range, and the most bytes that the bucket may have in other ranges.
    other_ranges: Option<(BucketSpace, u64)>,
}

impl EarlyQuotaCheck {
    pub fn new(principal: &Principal, bytes: Option<u64>) -> Self {
        Self { bytes, quota_bytes: principal.quota_bytes }
    }

    /// Refuses a body that would exceed a quota with what `owner` stores. `MetadataAccess::check_headroom` then checks the
    /// other keys. `bucket` is `None` for a drive, which has no quota of its own. `replaced_bytes` is the size of the
    /// version or part that the body replaces, which will no longer be counted.
    pub fn check(
        self,
        view: &dyn MetadataView,
        owner: OwnerKey,
        bucket: Option<&BucketRecord>,
        replaced_bytes: impl FnOnce() -> onggi_cluster::Result<u64>,
    ) -> onggi_cluster::Result<Result<Headroom, Refusal>> {
        let Some(bytes) = self.bytes else { return Ok(Ok(Headroom::default())) };
        // The bytes that each quota leaves, before the body.
        let mut user_left = None;
        let mut bucket_left = None;
        let mut range = None;
        if let Some(quota_bytes) = self.quota_bytes {
            user_left = Some(quota_bytes.saturating_sub(bucket::query::owner_totals(view, owner)?.bytes));
        }
        if let Some(record) = bucket
            && let Some(quota_bytes) = record.quota_bytes
        {
            bucket_left = Some(quota_bytes.saturating_sub(bucket::query::counters(view, owner, record.id)?.bytes));
            range = record.range.is_some().then(|| BucketSpace::new(owner, record.id));
        }
        let exceeds = |bytes: u64| user_left.into_iter().chain(bucket_left).any(|left| bytes > left);
        let checks_other_keys = bytes > SMALL_BODY_BYTES && (user_left.is_some() || range.is_some());
        if !checks_other_keys && !exceeds(bytes) {
            return Ok(Ok(Headroom::default()));
        }
        let added_bytes = bytes.saturating_sub(replaced_bytes()?);
        if exceeds(added_bytes) {
            return Ok(Err(Refusal::QuotaExceeded));
        }
        if !checks_other_keys || added_bytes == 0 {
            return Ok(Ok(Headroom::default()));
        }
        Ok(Ok(Headroom {
            added_bytes,
            other_keys: user_left.map(|left| (owner, left - added_bytes)),
            other_ranges: range.zip(bucket_left.map(|left| left - added_bytes)),
        }))
    }
}

impl MetadataAccess {
    /// Refuses a body if other owner keys have more bytes than the quotas leave for them. A read that fails is ignored,
    /// because the early check only saves work.
    pub async fn check_headroom(&self, principal: &Principal, headroom: Headroom) -> Result<()> {
        if !self.is_headroom_exceeded(principal, headroom).await {
            return Ok(());
        }
        // A cached reading may count bytes that were deleted or moved since, so only a new one can refuse the body.
        self.client.expire_quota_readings(principal.user.owner_key(), headroom.other_ranges.map(|(range, _)| range));
        if self.is_headroom_exceeded(principal, headroom).await {
            return Err(Error::Refused(Refusal::QuotaExceeded));
        }
        Ok(())
    }

    async fn is_headroom_exceeded(&self, principal: &Principal, headroom: Headroom) -> bool {
        if let Some((owner, bytes_max)) = headroom.other_keys
            && self.bytes_under_other_keys(principal, owner).await.is_ok_and(|bytes| bytes > bytes_max)
        {
            return true;
        }
        let Some((range, bytes_max)) = headroom.other_ranges else { return false };
        let bytes = self.client.other_ranges_bytes(range, Some(headroom.added_bytes)).await;
        bytes.is_ok_and(|bytes| bytes.is_some_and(|bytes| bytes > bytes_max))
    }
}

pub(crate) fn check_condition(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: &BucketRecord,
    key: &str,
    write_condition: &WriteCondition,
) -> onggi_cluster::Result<Result<(), Refusal>> {
    if *write_condition == WriteCondition::None {
        return Ok(Ok(()));
    }
    let latest = bucket_view::version(view, owner, bucket, key, VersionSelector::Latest)?;
    let current = latest.as_ref().and_then(|(version, _)| match &version.kind {
        VersionKind::Object(object) => Some(&object.etag),
        VersionKind::DeleteMarker => None,
    });
    Ok(object::apply::check_condition(write_condition, current))
}
