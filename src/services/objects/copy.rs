//! Copies objects. This module decides when a copy shares the bytes of its source, and how the copy is encrypted.

use futures::StreamExt;
use onggi_cluster::id::OwnerKey;
use onggi_cluster::metadata::acl::Acl;
use onggi_cluster::metadata::bucket::BucketRecord;
use onggi_cluster::metadata::lifecycle::LifecycleRecord;
use onggi_cluster::metadata::notification::EventKind;
use onggi_cluster::metadata::object::checksum::ChecksumHasher;
use onggi_cluster::metadata::object::command::{CopyObject, VersionSelector, WriteCondition};
use onggi_cluster::metadata::object::lock::ObjectLock;
use onggi_cluster::metadata::object::{
    Checksum, ChecksumAlgorithm, ChecksumType, CustomerKeyRecord, ObjectHeaders, Pairs, StorageClass, VersionOptions,
};
use onggi_cluster::metadata::outcome::{ObjectWritten, Refusal};
use onggi_cluster::metadata::owner_change::OwnerChange;

use super::{ObjectService, PutOptions, Written, check_lock};
use crate::buckets::lifecycle;
use crate::error::{Error, Result};
use crate::external::BucketSpace;
use crate::metadata_access::InBucket;
use crate::objects::body::ChecksumClaim;
use crate::objects::bucket_view;
use crate::objects::encryption::{Encryption, TargetBucket};
use crate::sources::SourcedBucket;
use crate::{FoundObject, ObjectKey, ObjectTarget, Principal, fresh};

/// Options that are `None` keep the value of the source.
#[derive(Clone, Debug, Default)]
pub struct CopyOptions {
    pub headers: Option<ObjectHeaders>,
    /// The website redirect, which is never copied from the source.
    pub redirect: Option<String>,
    pub tags: Option<Pairs>,
    pub condition: WriteCondition,
    /// The checksum algorithm. The checksum is computed from the bytes if the source does not have it.
    pub checksum: Option<ChecksumAlgorithm>,
    /// The lock. Like the ACL, it is never copied from the source.
    pub lock: ObjectLock,
    pub acl: Option<Acl>,
    /// The requested encryption. The copy of an encrypted source is encrypted in any case.
    pub encryption: Encryption,
    /// The storage class. `None` stands for the default of the bucket, and not for the class of the source.
    pub storage_class: Option<StorageClass>,
}

impl ObjectService {
    /// Copies an object. If the homes of both buckets have the same owner key and the encryption stays the same, no data
    /// is copied, because both versions refer to the same blobs. Returns `Vanished` if the source was replaced or moved
    /// since it was found.
    pub async fn copy(
        &self,
        principal: &Principal,
        source: &FoundObject,
        target: ObjectTarget,
        mut options: CopyOptions,
    ) -> Result<Written> {
        let existing = &source.object.headers;
        if options.headers.is_none() && existing.website_redirect_location != options.redirect {
            options.headers =
                Some(ObjectHeaders { website_redirect_location: options.redirect.take(), ..existing.clone() });
        }
        let admitted = self.admit(principal, &target, &options.condition, Some(source.object.bytes)).await?;
        let is_drive = bucket_view::is_drive(&admitted.bucket) || bucket_view::is_drive(&source.bucket);
        let keeps_key = source.is_owned_by(principal) && !is_drive;
        let may_share = admitted.home().owner == source.home().owner && !is_drive;
        let requested = std::mem::take(&mut options.encryption).or_bucket_default(&admitted.bucket);
        // Without the client's key, as when the web page restores a version, the bytes can only be shared as they are.
        let customer_key =
            if source.customer_key.is_none() { source.customer_key_check.clone() } else { CustomerKeyRecord::None };
        let (encryption, shares_data) = if customer_key.is_needed() {
            (Encryption::Cluster, may_share)
        } else {
            let (encryption, is_compatible) = self.encryption_of_copy(source, requested, keeps_key);
            (encryption, may_share && is_compatible)
        };
        // Copying an object onto itself re-encrypts it, which is how it moves off a master key that was replaced.
        let needs_reencryption = encryption == Encryption::Cluster
            && !customer_key.is_needed()
            && (admitted.home(), &target.key) == (source.home(), &source.key)
            && self.data.has_earlier_keys();
        if !shares_data || needs_reencryption {
            let options = CopyOptions { encryption, ..options };
            return self.copy_bytes(principal, source, admitted, target.key, options).await;
        }
        let checksum = match options.checksum {
            Some(algorithm) => Some(self.checksum(source, algorithm).await?),
            None => None,
        };
        let InBucket { owner, bucket, found: rules } = admitted;
        let acl = options.acl;
        let storage_class = self.class_of_new_object(options.storage_class, &bucket, false).await?;
        let mut version_options = VersionOptions { acl, storage_class, customer_key, ..VersionOptions::default() };
        let target_bucket = TargetBucket { user: principal.user, bucket: &bucket };
        self.encryption
            .key_for_shared_copy(&encryption, source.sealed_key.as_ref(), target_bucket, &mut version_options)
            .await?;
        let tags = options.tags.as_ref().unwrap_or(&source.object.tags);
        let expiry = lifecycle::expiry_after_write(rules, target.key.as_str(), tags);
        let copy = CopyObject {
            source_bucket: source.bucket.id,
            source_key: source.key.as_str().to_owned(),
            source_version: source.version,
            bucket: bucket.id,
            key: target.key.into_string(),
            condition: options.condition,
            headers: options.headers,
            tags: options.tags,
            checksum,
            lock: options.lock,
            random: fresh::random(),
            quota_bytes: principal.quota_bytes,
        };
        let watched = self.live_events.key_if_watched(&bucket, &copy.key);
        let headers = copy.headers.as_ref().unwrap_or(&source.object.headers);
        let watched = watched.map(|watched| watched.with_headers(headers));
        let change = OwnerChange::CopyObject { options: self.metadata.storable_options(version_options).await?, copy };
        let written = self.write_sharing(principal, (owner, &bucket), change).await?;
        self.live_events.record_write(EventKind::Copy, (principal, &bucket), watched, &written);
        Ok(Written { expiry: expiry(&written), object: written, encryption, alias: None })
    }

    /// Commits a copy or a rename. If the source has external bodies, they are copied in first.
    pub(super) async fn write_sharing(
        &self,
        principal: &Principal,
        target_bucket: (OwnerKey, &BucketRecord),
        change: OwnerChange,
    ) -> Result<ObjectWritten> {
        match self.write(principal, target_bucket, change.clone()).await {
            Err(Error::Refused(Refusal::ExternalBody)) => {}
            result => return result,
        }
        let (bucket, key, selector) = match &change {
            OwnerChange::CopyObject { copy, .. } => {
                (copy.source_bucket, &copy.source_key, VersionSelector::Id(copy.source_version))
            }
            OwnerChange::RenameObject { bucket, source, .. } => (*bucket, source, VersionSelector::Latest),
            _ => return Err(Error::Refused(Refusal::ExternalBody)),
        };
        let source = BucketSpace::new(target_bucket.0, target_bucket.1.id).sibling(bucket);
        let range = self.metadata.read_name(source.into(), key, |_, _, _| Ok(())).await?;
        if let Some(bucket) = range.and_then(|range| SourcedBucket::new(range.owner, &range.bucket)) {
            Box::pin(self.sources.await_fetch(&bucket, key)).await?;
        }
        Box::pin(self.external.copy_version(source, key, selector)).await?;
        self.write(principal, target_bucket, change).await
    }

    /// Returns the encryption of a copy, and whether the source's bytes can be shared under it. `keeps_key` says
    /// whether the source's named key may be kept.
    fn encryption_of_copy(&self, source: &FoundObject, requested: Encryption, keeps_key: bool) -> (Encryption, bool) {
        let old = source.encryption();
        let new = match (requested, &old) {
            (Encryption::None, Encryption::None) if !self.encrypts_all() => Encryption::None,
            (Encryption::None, Encryption::Named(_)) if keeps_key => old.clone(),
            (Encryption::None, _) => Encryption::Cluster,
            (requested, _) => requested,
        };
        let is_compatible = old == new || (old.named_key().is_some() && new.named_key().is_some());
        // A copy gets no seal, so it cannot share sealed bodies even under the same key.
        (new, is_compatible && source.unsealed.is_none())
    }

    /// Copies the data of an object. This is required if source and target have no records in common (two owner keys, a
    /// drive and a bucket of objects, or two drives), or if they are encrypted in different ways.
    async fn copy_bytes(
        &self,
        principal: &Principal,
        source: &FoundObject,
        admitted: InBucket<Option<LifecycleRecord>>,
        key: ObjectKey,
        options: CopyOptions,
    ) -> Result<Written> {
        // The copy is accepted without a checksum, because stored data is verified when it is read.
        check_lock(&admitted.bucket, options.lock, true)?;
        let bytes = source.object.bytes;
        // As on AWS, a copy in one part keeps the algorithm of a composite checksum.
        let source_algorithm = source.object.checksum.as_ref().map(|checksum| checksum.algorithm);
        let checksum =
            options.checksum.or(source_algorithm).map(|algorithm| match stored_checksum(source, algorithm) {
                Some(stored) => ChecksumClaim::Value(stored),
                None => ChecksumClaim::Algorithm(algorithm),
            });
        let put = PutOptions {
            headers: options.headers.unwrap_or_else(|| source.object.headers.clone()),
            tags: options.tags.unwrap_or_else(|| source.object.tags.clone()),
            lock: options.lock,
            condition: options.condition,
            acl: options.acl,
            event: EventKind::Copy,
            encryption: options.encryption,
            storage_class: options.storage_class,
            origin: None,
            needs_md5: false,
        };
        let mut body = self.read(source, 0..bytes).await?.into_body(bytes);
        body.claims.checksum = checksum.unwrap_or_default();
        // Boxed, because the future of a copy would otherwise contain that of a PUT.
        Box::pin(self.store(principal, admitted, key, put, body)).await.map_err(Error::into_source_error)
    }

    /// Returns the stored checksum of the whole object, or computes it by reading all data.
    async fn checksum(&self, found: &FoundObject, algorithm: ChecksumAlgorithm) -> Result<Checksum> {
        if let Some(checksum) = stored_checksum(found, algorithm) {
            return Ok(checksum);
        }
        let bytes = self.read(found, 0..found.object.bytes).await?;
        let mut hasher = ChecksumHasher::new(algorithm);
        hasher.update(&bytes.first);
        let mut rest = futures::stream::iter(bytes.rest).flatten();
        while let Some(piece) = rest.next().await {
            hasher.update(&piece.map_err(Error::from_read)?);
        }
        Ok(hasher.finish())
    }
}

fn stored_checksum(found: &FoundObject, algorithm: ChecksumAlgorithm) -> Option<Checksum> {
    let stored = found.object.checksum.clone();
    stored.filter(|checksum| checksum.algorithm == algorithm && checksum.kind == ChecksumType::FullObject)
}
