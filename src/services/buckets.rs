//! The bucket service manages buckets and their settings, and decides who may see and change which bucket. The
//! cluster's metadata client creates and deletes a bucket together with its name.

pub mod access_logs;
pub mod key_ranges;
pub mod lifecycle;
pub mod live_events;
pub mod notifications;
pub mod read_events;

use bytes::Bytes;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use onggi_cluster::client::bucket_steps::NewBucket;
use onggi_cluster::client::user_keys::ListBuckets;
use onggi_cluster::id::{OwnerKey, UserId};
use onggi_cluster::metadata::bucket::{self, BucketRecord, BucketSetting, Counters, Ownership, PublicAccessBlock};
use onggi_cluster::metadata::field::Field;
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::object::Pairs;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::usage::{self, History};
use onggi_observability::recent;
use tokio::time::{Instant, sleep};

use super::drive;
use super::error::{Error, Result};
use super::metadata_access::MetadataAccess;
use super::name::BucketName;
use crate::access::authorization::{self, PolicyService};
use crate::access::credential_check::CredentialCheck;
use crate::access::principal::Principal;
use crate::sources::{SourceService, SourcedBucket};

#[derive(Clone)]
pub struct BucketService {
    metadata: MetadataAccess,
    policies: PolicyService,
    sources: SourceService,
    ignores_public_acls: bool,
}

/// A page of ListBuckets, in order of names.
pub struct BucketPage {
    pub buckets: Vec<BucketRecord>,
    pub is_truncated: bool,
}

/// A bucket with its counters, and whether it is public.
pub struct BucketSummary {
    pub bucket: BucketRecord,
    pub counters: Counters,
    /// Whether everybody, or everybody with an account, may do something in it.
    pub is_public: bool,
}

/// Buckets per read of `names` and `summaries`.
const BUCKETS_PAGE: usize = 1000;

impl BucketService {
    pub(super) fn new(
        metadata: MetadataAccess,
        policies: PolicyService,
        sources: SourceService,
        ignores_public_acls: bool,
    ) -> Self {
        Self { metadata, policies, sources, ignores_public_acls }
    }

    pub async fn create(&self, principal: &Principal, name: &BucketName, settings: NewBucket) -> Result<()> {
        name.check_reserved(self.metadata.dialect())?;
        // A drive is created at its first use, and this request counts as one.
        if name.is_drive() && !drive::bucket_names(principal).contains(&name.to_string()) {
            return Err(Error::InvalidBucketName("the suffix --drive is reserved for the buckets of drives"));
        }
        if name.is_drive() && (settings.object_lock || settings.ownership != Ownership::Unset || settings.acl.is_some())
        {
            return Err(Error::Refused(Refusal::WrongBucketKind));
        }
        // These settings are committed after the bucket, which must not be left without them.
        if settings.acl.is_some() {
            self.metadata.require_level(BucketSetting::Acl(None).needed_level()).await?;
        }
        self.metadata.require_level(BucketSetting::OwnershipControls(settings.ownership).needed_level()).await?;
        self.metadata.create_bucket(principal, name, settings).await?;
        if self.ignores_public_acls && !name.is_drive() {
            let block = PublicAccessBlock { ignore_public_acls: true, ..PublicAccessBlock::default() };
            self.set_bucket_setting(principal, name, BucketSetting::PublicAccessBlock(Some(block))).await?;
        }
        Ok(())
    }

    /// Returns the bucket if it has all settings of `settings`, so that creating it again would change nothing. The ACL
    /// is compared only if `is_acl_requested`, because a private bucket and a request without an ACL both have `None`.
    pub async fn find_with_settings(
        &self,
        principal: &Principal,
        name: &BucketName,
        settings: &NewBucket,
        is_acl_requested: bool,
    ) -> Result<Option<BucketRecord>> {
        let in_bucket = self
            .metadata
            .read_bucket(principal, name, |view, owner, bucket| bucket::query::bucket_policy(view, owner, bucket.id))
            .await?;
        let bucket = in_bucket.bucket;
        let access = in_bucket.found.unwrap_or_default();
        let has_all = (bucket.object_lock.is_some() || !settings.object_lock)
            && (access.ownership == settings.ownership || settings.ownership == Ownership::Unset)
            && (access.acl == settings.acl || !is_acl_requested)
            && (bucket.tags == settings.tags || settings.tags.is_empty());
        Ok(has_all.then_some(bucket))
    }

    /// Deletes a bucket that has no version, no delete marker and no upload. The objects of its source count, too.
    pub async fn delete(&self, principal: &Principal, name: &BucketName) -> Result<()> {
        let (owner, record) = self.get_with_owner(principal, name).await?;
        let Some(bucket) = SourcedBucket::new(owner, &record) else {
            return self.delete_after_mirrors(principal.user, name).await;
        };
        if !Box::pin(self.sources.is_exhausted(&bucket)).await? {
            return Err(Error::Refused(Refusal::BucketNotEmpty));
        }
        self.delete_after_mirrors(principal.user, name).await?;
        Box::pin(self.sources.release(&bucket)).await;
        Ok(())
    }

    /// Clients delete a bucket right after its last object, when its mirrors have not sent that delete yet.
    async fn delete_after_mirrors(&self, owner: UserId, name: &BucketName) -> Result<()> {
        // Clients give up after a minute.
        const WAIT_MAX: Duration = Duration::from_secs(50);
        const PAUSE: Duration = Duration::from_millis(500);
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            match self.metadata.delete_bucket(owner, name).await {
                Err(Error::Refused(Refusal::MirrorBehind)) if Instant::now() < deadline => {}
                result => return result,
            }
            sleep(PAUSE).await;
        }
    }

    /// Deletes a bucket of the caller with all its content.
    pub async fn force_delete_own(&self, principal: &Principal, name: &BucketName) -> Result<()> {
        self.metadata.drop_bucket(principal.user, name).await
    }

    /// Deletes a bucket of any user with all its content. For operators.
    pub async fn force_delete(&self, name: &BucketName) -> Result<()> {
        self.metadata.drop_bucket(self.owner(name).await?, name).await
    }

    /// Limits the size of a bucket of any user; `None` removes the limit. For operators.
    pub async fn set_quota(&self, check: &CredentialCheck, name: &BucketName, quota_bytes: Option<u64>) -> Result<()> {
        self.set_as_operator(check, name, BucketSetting::Quota(quota_bytes)).await
    }

    /// Changes a setting of a bucket of any user.
    pub async fn set_as_operator(
        &self,
        check: &CredentialCheck,
        name: &BucketName,
        setting: BucketSetting,
    ) -> Result<()> {
        if let BucketSetting::DefaultClass(class) = setting {
            self.metadata.require_class(class).await?;
        }
        let in_bucket = self.metadata.read_bucket_of(self.owner(name).await?, name, |_, _, _| Ok(())).await?;
        let owner = in_bucket.owner;
        let bucket = in_bucket.bucket.id;
        self.metadata.commit(check, owner, OwnerChange::SetBucketSetting { bucket, setting }).await.map(drop)
    }

    pub async fn owner(&self, name: &BucketName) -> Result<UserId> {
        let existing = self.metadata.bucket_name(name).await?.ok_or(Error::Refused(Refusal::NoSuchBucket))?;
        Ok(existing.owner)
    }

    /// Returns the key of the home of any user's bucket, or `None` if the bucket is not spread. For operators.
    pub async fn spread_key(&self, name: &BucketName) -> Result<Option<OwnerKey>> {
        let named = self.metadata.bucket_name(name).await?.ok_or(Error::Refused(Refusal::NoSuchBucket))?;
        Ok(named.spread.is_some().then(|| named.key()))
    }

    /// Returns the names of all spread buckets by the keys of their homes, as far as this node knows them. For operators.
    pub async fn spread_buckets(&self) -> Result<BTreeMap<OwnerKey, String>> {
        let read = self.metadata.read_system_local_copy(|view| bucket::query::bucket_names(view, None, usize::MAX));
        let names = read.await?.into_iter().filter(|(_, named)| named.spread.is_some());
        Ok(names.map(|(name, named)| (named.key(), name)).collect())
    }

    pub async fn get(&self, principal: &Principal, name: &BucketName) -> Result<BucketRecord> {
        Ok(self.get_with_owner(principal, name).await?.1)
    }

    /// Fails unless the principal has this bucket. `key` is the object that the request is about, if any.
    pub async fn require_own(&self, principal: &Principal, name: &BucketName, key: Option<&str>) -> Result<()> {
        self.metadata.read_range(principal, name, key, |_, _, _| Ok(())).await.map(drop)
    }

    /// Returns the CORS settings for a preflight request, which has no principal. They are read in the range of `key`.
    pub async fn cors_for_preflight(&self, name: &BucketName, key: Option<&str>) -> Result<Bytes> {
        Ok(self.metadata.any_bucket(name, key).await?.cors)
    }

    /// Returns the settings of a website for requests without a principal. They are read in the range of `key`.
    pub async fn website(&self, name: &BucketName, key: &str) -> Result<Bytes> {
        Ok(self.metadata.any_bucket(name, Some(key)).await?.website)
    }

    /// Returns the caller's own buckets whose name begins with `prefix` and is greater than `after`.
    pub async fn list(
        &self,
        principal: &Principal,
        prefix: &str,
        after: Option<String>,
        limit: usize,
    ) -> Result<BucketPage> {
        let list = ListBuckets { prefix: prefix.to_owned(), after, limit: limit + 1 };
        let found = self.metadata.read_buckets(principal.user, list, |_, _, _| Ok(())).await?;
        let mut buckets: Vec<BucketRecord> = found.into_iter().map(|(bucket, ())| bucket).collect();
        let is_truncated = buckets.len() > limit;
        buckets.truncate(limit);
        Ok(BucketPage { buckets, is_truncated })
    }

    /// Returns the names of all buckets of the caller. Unlike `summaries`, it needs only the home of a divided bucket.
    pub async fn names(&self, principal: &Principal) -> Result<Vec<String>> {
        let mut names: Vec<String> = Vec::new();
        loop {
            let page = self.list(principal, "", names.last().cloned(), BUCKETS_PAGE).await?;
            names.extend(page.buckets.into_iter().map(|bucket| bucket.name));
            if !page.is_truncated {
                return Ok(names);
            }
        }
    }

    /// Returns all buckets of the caller, with their counters.
    pub async fn summaries(&self, principal: &Principal) -> Result<Vec<BucketSummary>> {
        authorization::authorize(principal, principal.user)?;
        let mut summaries: Vec<BucketSummary> = Vec::new();
        loop {
            let after = summaries.last().map(|last| last.bucket.name.clone());
            let list = ListBuckets { prefix: String::new(), after, limit: BUCKETS_PAGE };
            let page = self.metadata.read_buckets(principal.user, list, |view, owner, bucket| {
                let counters = bucket::query::counters(view, owner, bucket.id)?;
                Ok((counters, bucket::query::bucket_policy(view, owner, bucket.id)?.unwrap_or_default()))
            });
            let page = page.await?;
            let is_last = page.len() < BUCKETS_PAGE;
            for (bucket, (at_home, access)) in page {
                let counters = self.metadata.bucket_counters(principal.user, &bucket, at_home).await?;
                let is_public = authorization::is_public(principal.user, &bucket, access);
                summaries.push(BucketSummary { bucket, counters, is_public });
            }
            if is_last {
                return Ok(summaries);
            }
        }
    }

    /// Returns the bytes of the caller's buckets on each of the last `days`.
    pub async fn usage(&self, principal: &Principal, days: u64) -> Result<History> {
        authorization::authorize(principal, principal.user)?;
        let now_ms = recent::unix_ms(SystemTime::now());
        let read =
            self.metadata.read_keys(principal.user, move |view, owner| usage::history(view, owner, now_ms, days));
        Ok(History::sum(read.await?))
    }

    /// Returns the sum of the counters of all key ranges.
    pub async fn counters(&self, principal: &Principal, name: &BucketName) -> Result<Counters> {
        let in_bucket = self
            .metadata
            .read_bucket(principal, name, |view, owner, bucket| bucket::query::counters(view, owner, bucket.id))
            .await?;
        self.metadata.bucket_counters(principal.user, &in_bucket.bucket, in_bucket.found).await
    }

    /// Returns when every key range has the settings of `home`. A change that has failed may have reached only the home.
    pub async fn share_settings(&self, principal: &Principal, home: &BucketRecord) -> Result<()> {
        self.metadata.share_settings(BucketSpace::for_user(principal.user, home.id)).await
    }

    /// Changes one setting. Only a policy is checked here; the API checks the others.
    pub async fn set_bucket_setting(
        &self,
        principal: &Principal,
        name: &BucketName,
        mut setting: BucketSetting,
    ) -> Result<()> {
        if let BucketSetting::Policy(document) = setting {
            setting = BucketSetting::Policy(self.policies.validate_new_policy(principal, name, document).await?);
        }
        if let BucketSetting::DefaultClass(class) = setting {
            self.metadata.require_class(class).await?;
        }
        let (owner, bucket) = self.get_with_owner(principal, name).await?;
        let change = OwnerChange::SetBucketSetting { bucket: bucket.id, setting };
        self.metadata.commit(&principal.credential_check, owner, change).await.map(drop)
    }

    /// Adds or replaces the tags in `set`, and removes those named in `remove`.
    pub async fn change_tags(
        &self,
        principal: &Principal,
        name: &BucketName,
        set: Pairs,
        remove: Vec<String>,
    ) -> Result<()> {
        let (owner, bucket) = self.get_with_owner(principal, name).await?;
        let change = OwnerChange::ChangeBucketTags { bucket: bucket.id, set, remove };
        self.metadata.commit(&principal.credential_check, owner, change).await.map(drop)
    }

    async fn get_with_owner(&self, principal: &Principal, name: &BucketName) -> Result<(OwnerKey, BucketRecord)> {
        let in_bucket = self.metadata.read_bucket(principal, name, |_, _, _| Ok(())).await?;
        Ok((in_bucket.owner, in_bucket.bucket))
    }
}
