//! The lifecycle service stores the rules by which versions and uploads of a bucket expire (docs/s3/lifecycle.md), and
//! makes sure that the rules of every bucket are processed. The S3 API parses the rules, and the cluster's `lifecycle`
//! applies them.

use std::collections::BTreeSet;
use std::time::Duration;

use onggi_cluster::metadata::field::Field;
use onggi_cluster::metadata::lifecycle::{
    self, LifecycleOptions, LifecycleRecord, LifecycleRule, ObjectTraits, SetLifecycle, SmallObjects,
};
use onggi_cluster::metadata::object::Pairs;
use onggi_cluster::metadata::outcome::ObjectWritten;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::system_change::SystemChange;

use crate::access::principal::Principal;
use crate::error::Result;
use crate::metadata_access::MetadataAccess;
use crate::name::BucketName;

#[derive(Clone)]
pub struct LifecycleService {
    metadata: MetadataAccess,
    short_day: Option<Duration>,
}

impl LifecycleService {
    pub(crate) fn new(metadata: MetadataAccess, short_day: Option<Duration>) -> Self {
        Self { metadata, short_day }
    }

    /// Returns the length of a day, if it is shortened for tests.
    pub fn short_day(&self) -> Option<Duration> {
        self.short_day
    }

    /// Returns the bucket's lifecycle rules, or `None` if it has none.
    pub async fn rules(&self, principal: &Principal, bucket: &BucketName) -> Result<Option<LifecycleRecord>> {
        let in_bucket = self
            .metadata
            .read_bucket(principal, bucket, |view, owner, bucket| lifecycle::query::lifecycle(view, owner, bucket.id))
            .await?;
        Ok(in_bucket.found)
    }

    /// Replaces all rules of the bucket.
    pub async fn set_rules(
        &self,
        principal: &Principal,
        name: &BucketName,
        rules: Vec<LifecycleRule>,
        small_objects: SmallObjects,
    ) -> Result<()> {
        let options = match self.short_day {
            None => LifecycleOptions::Usual { small_objects },
            Some(day) => LifecycleOptions::ShortDays { small_objects, day_ms: day.as_millis() as u64 },
        };
        let classes: BTreeSet<_> = rules.iter().flat_map(|rule| &rule.transitions).map(|to| to.class).collect();
        for class in classes {
            self.metadata.require_class(class).await?;
        }
        let lifecycle = LifecycleRecord { rules, options };
        // Check the level before the bucket is marked.
        self.metadata.require_level(lifecycle.needed_level()).await?;
        let in_bucket = self.metadata.read_bucket(principal, name, |_, _, _| Ok(())).await?;
        let user = principal.user;
        let bucket = in_bucket.bucket.id;
        let mark = |has_changed| SystemChange::MarkLifecycle { user, bucket, has_changed };
        // The first mark ensures that the rules are never ignored, and the second that they are applied at once.
        self.metadata.commit_system(mark(false)).await?;
        self.metadata
            .commit(
                &principal.credential_check,
                in_bucket.owner,
                OwnerChange::SetLifecycle(SetLifecycle { bucket, lifecycle }),
            )
            .await?;
        self.metadata.commit_system(mark(true)).await.map(drop)
    }

    /// Removes all rules of the bucket, if there are any. The mark of the bucket is kept.
    pub async fn remove_rules(&self, principal: &Principal, name: &BucketName) -> Result<()> {
        let in_bucket = self
            .metadata
            .read_bucket(principal, name, |view, owner, bucket| lifecycle::query::lifecycle(view, owner, bucket.id))
            .await?;
        if in_bucket.found.is_none() {
            return self.metadata.share_settings(in_bucket.space()).await;
        }
        let set = SetLifecycle { bucket: in_bucket.bucket.id, lifecycle: LifecycleRecord::default() };
        self.metadata
            .commit(&principal.credential_check, in_bucket.owner, OwnerChange::SetLifecycle(set))
            .await
            .map(drop)
    }
}

// Expiry: when a lifecycle rule of the bucket deletes something, as reported to clients that write or read it
// (docs/s3/lifecycle.md).

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// The Unix time in milliseconds, always at midnight UTC.
    pub at_ms: u64,
    /// The rule's id.
    pub rule: String,
}

/// Returns a function that determines the expiry of an object after it was written to a bucket with these rules.
pub(crate) fn expiry_after_write(
    rules: Option<LifecycleRecord>,
    key: &str,
    tags: &Pairs,
) -> impl FnOnce(&ObjectWritten) -> Option<Expiry> + Send + use<> {
    let inputs = rules.map(|rules| (rules, key.to_owned(), tags.clone()));
    move |written| {
        let (rules, key, tags) = inputs?;
        let traits = ObjectTraits { bytes: written.bytes, tags: &tags };
        rules.object_expiry(&key, traits, written.modified_ms).map(Expiry::from)
    }
}

impl From<lifecycle::Expiry<'_>> for Expiry {
    fn from(expiry: lifecycle::Expiry<'_>) -> Self {
        Self { at_ms: expiry.at_ms, rule: expiry.rule.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use onggi_cluster::client::bucket_steps::NewBucket;
    use onggi_cluster::id::UserId;
    use onggi_cluster::metadata::command::Change;
    use onggi_cluster::metadata::lifecycle::LifecycleFilter;
    use onggi_cluster::testing::until;

    use super::*;
    use crate::{CredentialCheck, ObjectKey, testing};

    #[tokio::test]
    async fn a_repeated_removal_of_the_rules_reaches_every_key_range() {
        let (cluster, services) = testing::start().await;
        let root = services.accounts.principal(UserId::ROOT, CredentialCheck::none()).await.unwrap().unwrap();
        let name = BucketName::parse("logs").unwrap();
        services.buckets.create(&root, &name, NewBucket::default()).await.unwrap();
        let rule = LifecycleRule {
            id: "uploads".to_owned(),
            enabled: true,
            filter: LifecycleFilter::default(),
            expiration: None,
            noncurrent: None,
            upload_days: Some(1),
            transitions: Vec::new(),
        };
        services.lifecycle.set_rules(&root, &name, vec![rule], SmallObjects::default()).await.unwrap();
        let boundary = ObjectKey::parse("m").unwrap();
        services.key_ranges.split(&root.credential_check, &name, Some(&boundary)).await.unwrap();
        let layout = async || services.key_ranges.layout(&name).await.unwrap();
        until("the split is finished", async || layout().await.moves.is_empty()).await;
        let home = layout().await.home;
        let client = cluster.metadata();

        // The first request is cancelled once it has proposed its change to the home.
        let set = SetLifecycle { bucket: home.bucket, lifecycle: LifecycleRecord::default() };
        let first = client.commit(Change::Owner { owner: home.owner, change: OwnerChange::SetLifecycle(set) });
        assert!(first.now_or_never().is_none());
        until("the home has no rules", async || services.lifecycle.rules(&root, &name).await.unwrap().is_none()).await;

        services.lifecycle.remove_rules(&root, &name).await.unwrap();
        let read = client.read_ranges(home, |view, owner, range| lifecycle::query::lifecycle(view, owner, range.id));
        let rules: Vec<_> = read.await.unwrap().unwrap().ranges.into_iter().map(|range| range.found).collect();
        assert_eq!(rules, [None, None]);
    }
}
