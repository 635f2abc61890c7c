//! The object service manages objects and their versions, with one method per operation. Every write authorizes, checks
//! what can be checked early, receives the data, and commits. Every read resolves a version and then streams its data.
//! The cluster's `apply` decides how a write changes the versions of a key, and each API evaluates the conditions on
//! reads.

mod already_deleted;
pub mod body;
pub(crate) mod bucket_view;
mod classes;
pub(crate) mod content_reader;
mod copy;
pub mod encryption;
pub(crate) mod found;
mod from_source;
mod left_out;
pub mod listing;
pub mod lock;
pub mod multipart;
mod rename;
pub mod sealed;
pub mod staging;

pub use copy::CopyOptions;
pub use rename::RenameOptions;

use std::ops::Range;
use std::sync::Arc;

use onggi_admission::ticket;
use onggi_cluster::DataClient;
use onggi_cluster::id::OwnerKey;
use onggi_cluster::metadata::acl::Acl;
use onggi_cluster::metadata::bucket::{BucketRecord, Versioning};
use onggi_cluster::metadata::field::Field;
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::lifecycle::{self, LifecycleRecord, ObjectTraits};
use onggi_cluster::metadata::notification::EventKind;
use onggi_cluster::metadata::object::alias::VersionAlias;
use onggi_cluster::metadata::object::command::{DeleteObject, PutObject, VersionSelector, WriteCondition};
use onggi_cluster::metadata::object::import::Origin;
use onggi_cluster::metadata::object::lock::ObjectLock;
use onggi_cluster::metadata::object::opaque::{self, ETagMode};
use onggi_cluster::metadata::object::{
    self, Content, ETag, ObjectHeaders, Pairs, StorageClass, VersionKind, VersionOptions,
};
use onggi_cluster::metadata::outcome::{ObjectDeleted, ObjectWritten, Outcome, Refusal};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::upload::{self, PartRecord};
use onggi_cluster::metadata::view::MetadataView;

use super::error::{Error, Result};
use super::fresh;
use super::metadata_access::{InBucket, MetadataAccess};
use super::name::{BucketName, ObjectKey, ObjectTarget};
use crate::access::principal::Principal;
use crate::buckets::lifecycle::{Expiry, expiry_after_write};
use crate::buckets::live_events::LiveEvents;
use crate::drive::drive_bucket::DriveBucket;
use crate::external::ExternalService;
use crate::metadata_access::early_checks::{self, EarlyQuotaCheck};
use crate::objects::body::{Body, BodyClaims, ChecksumClaim};
use crate::objects::content_reader::{ContentReader, ObjectBytes};
use crate::objects::encryption::{CustomerKey, Encryption, EncryptionService, TargetBucket};
use crate::objects::found::FoundObject;
use crate::objects::from_source::AskSource;
use crate::remotes::RouteProbe;
use crate::sources::{SourceService, SourcedBucket};

#[derive(Clone)]
pub struct ObjectService {
    metadata: MetadataAccess,
    data: DataClient,
    content: ContentReader,
    encryption: EncryptionService,
    external: ExternalService,
    sources: SourceService,
    live_events: Arc<LiveEvents>,
    /// The mode of buckets that have none of their own.
    default_etag_mode: ETagMode,
}

#[derive(Clone, Debug, Default)]
pub struct PutOptions {
    pub headers: ObjectHeaders,
    pub tags: Pairs,
    pub lock: ObjectLock,
    pub condition: WriteCondition,
    /// `None` means that the object is private and belongs to the bucket's owner.
    pub acl: Option<Acl>,
    /// Kind of the event for notifications.
    pub event: EventKind,
    pub encryption: Encryption,
    /// `None` stands for the default of the bucket.
    pub storage_class: Option<StorageClass>,
    /// Set if the object is imported. It then has no lock.
    pub origin: Option<Origin>,
    /// Set if the client compares the ETag with an MD5 that it has not sent, and fails on an opaque ETag.
    pub needs_md5: bool,
}

/// A new version that was committed.
pub struct Written {
    pub object: ObjectWritten,
    pub expiry: Option<Expiry>,
    pub encryption: Encryption,
    /// The alias of an imported version. Clients see it instead of the id in `object`.
    pub alias: Option<VersionAlias>,
}

#[derive(Clone, Debug)]
pub struct Deletion {
    pub key: ObjectKey,
    pub version: VersionSelector,
    pub condition: WriteCondition,
}

impl ObjectService {
    pub(super) fn new(
        metadata: MetadataAccess,
        data: DataClient,
        encryption: EncryptionService,
        external: ExternalService,
        sources: SourceService,
        live_events: Arc<LiveEvents>,
        default_etag_mode: ETagMode,
    ) -> Self {
        let content = ContentReader::new(metadata.clone(), data.clone());
        Self { metadata, data, content, encryption, external, sources, live_events, default_etag_mode }
    }

    /// Returns the mode for a new body. Drives show the MD5s of their files, and an import verifies its copy by them.
    fn etag_mode(&self, bucket: &BucketRecord, origin: Option<Origin>) -> ETagMode {
        let is_opaque = bucket.etag_mode.unwrap_or(self.default_etag_mode) == ETagMode::Opaque
            && origin.is_none()
            && !bucket_view::is_drive(bucket)
            && self.metadata.level() >= opaque::LEVEL;
        if is_opaque { ETagMode::Opaque } else { ETagMode::Md5 }
    }

    /// Returns whether every new object is encrypted.
    pub fn encrypts_all(&self) -> bool {
        self.data.encrypts_all()
    }

    /// Stores an object. It does not poll `body` before it has found the bucket, authorized the principal and checked
    /// the condition.
    pub async fn put(
        &self,
        principal: &Principal,
        target: ObjectTarget,
        options: PutOptions,
        body: Body,
    ) -> Result<Written> {
        let admitted = self.admit(principal, &target, &options.condition, body.bytes).await?;
        if options.origin.is_none() {
            check_lock(&admitted.bucket, options.lock, body.claims != BodyClaims::default())?;
        }
        // Boxed, because this future is large and would be copied with the future of each caller.
        Box::pin(self.store(principal, admitted, target.key, options, body)).await
    }

    async fn store(
        &self,
        principal: &Principal,
        admitted: InBucket<Option<LifecycleRecord>>,
        key: ObjectKey,
        options: PutOptions,
        body: Body,
    ) -> Result<Written> {
        let InBucket { owner, bucket, found: rules } = admitted;
        if self.metadata.dialect().is_minio() && bucket_view::is_drive(&bucket) {
            bucket_view::check_drive_headers(&options.headers)?;
        }
        let mut encryption = options.encryption.or_bucket_default(&bucket);
        let acl = options.acl;
        let origin = options.origin;
        let storage_class = self.class_of_new_object(options.storage_class, &bucket, origin.is_some()).await?;
        let mut version_options = VersionOptions { acl, storage_class, origin, ..VersionOptions::default() };
        let target_bucket = TargetBucket { user: principal.user, bucket: &bucket };
        let own_key = self.encryption.key_for_new_object(&encryption, target_bucket, &mut version_options).await?;
        let version_options = self.metadata.storable_options(version_options).await?;
        let expiry = expiry_after_write(rules, key.as_str(), &options.tags);
        ticket::expect_upload(body.bytes);
        let writer = self.metadata.blob_writer(&self.data, owner, encryption == Encryption::Cluster, own_key).await?;
        let writer = writer.in_class(storage_class);
        // MinIO reports a checksum only if the client has sent one.
        let keeps_checksum = body.claims.checksum != ChecksumClaim::None
            || !self.metadata.dialect().is_minio()
            || bucket_view::is_drive(&bucket);
        let etag_mode = if options.needs_md5 { ETagMode::Md5 } else { self.etag_mode(&bucket, origin) };
        let mut received = Box::pin(body::receive(body, writer, None, etag_mode)).await?;
        if matches!(encryption, Encryption::None | Encryption::Cluster) {
            encryption = Encryption::from_stored(received.content.content.is_encrypted(), None, None);
        }
        if matches!(encryption, Encryption::Customer(_)) {
            // Replace the MD5 by random bytes. It would let anybody who may list the bucket confirm a guess of the
            // body.
            fresh::fill(&mut received.md5);
        }
        let put = PutObject {
            bucket: bucket.id,
            key: key.into_string(),
            condition: options.condition,
            content: received.content,
            etag: ETag::from_digest(received.md5),
            checksum: if keeps_checksum { received.checksum } else { None },
            headers: options.headers,
            tags: options.tags,
            lock: options.lock,
            random: fresh::random(),
            quota_bytes: principal.quota_bytes,
        };
        let watched = if origin.is_none() { self.live_events.key_if_watched(&bucket, &put.key) } else { None };
        let watched = watched.map(|watched| watched.with_headers(&put.headers));
        let written = if bucket_view::is_drive(&bucket) && version_options == VersionOptions::default() {
            Box::pin(self.drive_bucket(principal, owner, &bucket).put(put)).await?
        } else {
            let change = OwnerChange::PutObject { options: version_options, event: options.event, put };
            self.write(principal, (owner, &bucket), change).await?
        };
        self.live_events.record_write(options.event, (principal, &bucket), watched, &written);
        Ok(Written { expiry: expiry(&written), object: written, encryption, alias: origin.and_then(Origin::alias) })
    }

    /// Returns the key range to write to, and the lifecycle rules. Fails early if the condition does not hold or the body
    /// exceeds the quota. The final decision is made by `apply`.
    pub(crate) fn admit(
        &self,
        principal: &Principal,
        target: &ObjectTarget,
        condition: &WriteCondition,
        bytes: Option<u64>,
    ) -> impl Future<Output = Result<InBucket<Option<LifecycleRecord>>>> {
        self.admit_once(principal, target, condition, bytes, AskSource::IfNeeded)
    }

    async fn admit_once(
        &self,
        principal: &Principal,
        target: &ObjectTarget,
        condition: &WriteCondition,
        bytes: Option<u64>,
        ask: AskSource,
    ) -> Result<InBucket<Option<LifecycleRecord>>> {
        self.metadata.require_level(condition.needed_level()).await?;
        let incoming = EarlyQuotaCheck::new(principal, bytes);
        let key = target.key.as_str().to_owned();
        let checked = condition.clone();
        let admitted = self
            .metadata
            .read_object(principal, target, move |view, owner, bucket| {
                let condition_result = early_checks::check_condition(view, owner, bucket, &key, &checked)?;
                let quota_result =
                    incoming.check(view, owner, Some(bucket), || replaced_bytes(view, owner, bucket, &key))?;
                Ok(match condition_result.and(quota_result) {
                    Ok(headroom) => Ok((lifecycle::query::lifecycle_of(view, owner, bucket)?, headroom)),
                    Err(refusal) => Err(refusal),
                })
            })
            .await?;
        let InBucket { owner, bucket, found } = admitted;
        if ask == AskSource::IfNeeded
            && *condition != WriteCondition::None
            && let Some(bucket) = SourcedBucket::new(owner, &bucket)
        {
            return self.admit_through_source(bucket, principal, target, condition, bytes).await;
        }
        let (rules, headroom) =
            found.map_err(|refusal| self.metadata.full_owners.note_refusal(principal.user, refusal))?;
        self.metadata.check_headroom(principal, headroom).await?;
        Ok(InBucket { owner, bucket, found: rules })
    }

    /// Returns the requested version of a key, if it is an object, and if its ACL gives what the principal needs.
    pub fn find(
        &self,
        principal: &Principal,
        target: &ObjectTarget,
        selector: VersionSelector,
    ) -> impl Future<Output = Result<FoundObject>> {
        self.find_once(principal, target, selector, AskSource::IfNeeded)
    }

    async fn find_once(
        &self,
        principal: &Principal,
        target: &ObjectTarget,
        selector: VersionSelector,
        ask: AskSource,
    ) -> Result<FoundObject> {
        let key = target.key.as_str().to_owned();
        let in_bucket = self
            .metadata
            .read_range_for_acl(principal, &target.bucket, Some(target.key.as_str()), move |view, owner, bucket| {
                let Some((version, is_latest)) = bucket_view::version(view, owner, bucket, &key, selector)? else {
                    return Ok(None);
                };
                let mut is_encrypted = false;
                let manifest = match &version.kind {
                    VersionKind::Object(object) => match object.content {
                        Content::Parts { bucket, upload } => {
                            let manifest = upload::query::manifest(view, owner, bucket, upload)?;
                            if let Some((number, _)) = manifest.as_ref().and_then(|manifest| manifest.parts.first()) {
                                let part = upload::query::part(view, owner, bucket, upload, *number)?;
                                is_encrypted = part.is_some_and(|part| part.content.is_encrypted());
                            }
                            manifest
                        }
                        ref content => {
                            is_encrypted = content.is_encrypted();
                            None
                        }
                    },
                    VersionKind::DeleteMarker => None,
                };
                let expiry = match (&version.kind, selector) {
                    (VersionKind::Object(object), VersionSelector::Latest) => {
                        let traits = ObjectTraits { bytes: object.bytes, tags: &object.tags };
                        let rules = lifecycle::query::lifecycle_of(view, owner, bucket)?;
                        rules.and_then(|rules| rules.object_expiry(&key, traits, version.modified_ms).map(Expiry::from))
                    }
                    _ => None,
                };
                Ok(Some((version, is_latest, manifest, expiry, is_encrypted)))
            })
            .await?;
        if in_bucket.found.is_none()
            && principal.required_grant.is_none()
            && let Some(probe) = RouteProbe::from_key(target.key.as_str())
        {
            let home = BucketSpace::new(in_bucket.owner, in_bucket.bucket.id).sibling(in_bucket.bucket.home_id());
            return Err(self.sources.places.answer(probe, home, in_bucket.bucket.source).await);
        }
        if in_bucket.found.is_none()
            && ask == AskSource::IfNeeded
            && let Some(bucket) = SourcedBucket::new(in_bucket.owner, &in_bucket.bucket)
        {
            return self.find_through_source(bucket, principal, target, selector).await;
        }
        let missing = match selector {
            VersionSelector::Latest => Refusal::NoSuchKey,
            VersionSelector::Null | VersionSelector::Id(_) | VersionSelector::Alias(_) => Refusal::NoSuchVersion,
        };
        let (mut version, is_latest, manifest, expiry, is_encrypted) =
            in_bucket.found.ok_or(Error::Refused(missing))?;
        let is_explicit_version = selector != VersionSelector::Latest;
        let is_refused = match (&version.kind, principal.required_grant) {
            (_, None) => false,
            (VersionKind::Object(_), Some(needed)) => !needed.is_granted_by(version.options.acl.as_ref()),
            // Delete markers have no ACL. For the latest version, the error is that of a missing key.
            (VersionKind::DeleteMarker, Some(_)) => is_explicit_version,
        };
        if is_refused {
            return Err(Error::AccessDenied);
        }
        if principal.required_grant.is_some() && matches!(version.kind, VersionKind::Object(_)) {
            ticket::object_allows()?;
        }
        if let (Some(seen), VersionKind::Object(object)) = (&principal.tags_seen, &version.kind)
            && **seen != object.tags
        {
            return Err(Error::Vanished);
        }
        let restore = version.restore_status();
        let fallback = version.fallback().cloned().map(Box::new);
        let VersionKind::Object(object) = version.kind else {
            return Err(Error::DeleteMarker { marker: Box::new(version), is_explicit_version });
        };
        let found = FoundObject {
            owner: in_bucket.owner,
            bucket: in_bucket.bucket,
            key: target.key.clone(),
            version: version.version,
            is_null: version.is_null,
            alias: version.options.alias(),
            is_latest,
            modified_ms: version.modified_ms,
            replication: version.replication.state,
            lock: version.lock,
            acl: version.options.acl.take(),
            expiry,
            is_encrypted,
            sealed_key: version.options.sealed_key,
            customer_key_check: version.options.customer_key,
            customer_key: None,
            unsealed: None,
            storage_class: version.options.storage_class,
            restore,
            object,
            manifest,
            fallback,
        };
        self.sources.keep(&found);
        Ok(found)
    }

    /// Reads the data of a version. Returns `Vanished` if the version was replaced or moved since it was found.
    pub async fn read(&self, found: &FoundObject, range: Range<u64>) -> Result<ObjectBytes> {
        if let Some(reason) = found.object.content.left_out() {
            return Err(Error::LeftOut(reason.to_owned()));
        }
        if let Some(unsealed) = &found.unsealed {
            return Box::pin(sealed::read(&self.content, found.stored(), unsealed, range)).await;
        }
        CustomerKey::check(found.customer_key.as_ref(), &found.customer_key_check)?;
        if let Some(flight) = self.sources.keep(found) {
            return self.read_with_flight(flight, found, range).await;
        }
        let own_key = self.encryption.key_for_stored(found.sealed_key.as_ref(), found.customer_key.as_ref()).await?;
        self.content.read_with(own_key, &found.stored(), range).await
    }

    /// Returns the parts of a completed multipart upload with numbers greater than `after`. Returns `Vanished` if
    /// the version was replaced or moved since it was found.
    pub async fn parts(&self, found: &FoundObject, after: u16, limit: usize) -> Result<Vec<PartRecord>> {
        let Content::Parts { bucket, upload } = found.object.content else {
            return Ok(Vec::new());
        };
        let owner = found.owner;
        let read = self.metadata.read_owner(owner, move |view| {
            let parts = upload::query::parts(view, owner, bucket, upload, after, limit)?;
            let exists = !parts.is_empty() || upload::query::manifest(view, owner, bucket, upload)?.is_some();
            Ok(exists.then_some(parts))
        });
        let parts = read.await?.ok_or(Error::Vanished)?;
        Ok(sealed::with_part_checksums(parts, found.unsealed.as_deref()))
    }

    pub async fn delete(
        &self,
        principal: &Principal,
        bucket: &BucketName,
        deletion: Deletion,
        bypass_governance: bool,
    ) -> Result<ObjectDeleted> {
        let mut results = self.delete_many(principal, bucket, vec![deletion], bypass_governance).await?;
        results.pop().unwrap_or(Err(Refusal::NoSuchKey)).map_err(Error::Refused)
    }

    pub async fn import_marker(&self, principal: &Principal, target: ObjectTarget, origin: Origin) -> Result<()> {
        let in_bucket = self.metadata.read_object(principal, &target, |_, _, _| Ok(())).await?;
        let change = OwnerChange::ImportMarker { bucket: in_bucket.bucket.id, key: target.key.into_string(), origin };
        self.metadata.commit(&principal.credential_check, in_bucket.owner, change).await.map(drop)
    }

    /// Deletes the keys with one log entry in each of their key ranges. Each key has its own result, in order.
    /// `bypass_governance` ignores retention in governance mode.
    pub async fn delete_many(
        &self,
        principal: &Principal,
        bucket: &BucketName,
        deletions: Vec<Deletion>,
        bypass_governance: bool,
    ) -> Result<Vec<Result<ObjectDeleted, Refusal>>> {
        let in_bucket = already_deleted::find(&self.metadata, principal, bucket, &deletions).await?;
        if bucket_view::is_drive(&in_bucket.bucket) {
            return Box::pin(self.drive_bucket(principal, in_bucket.owner, &in_bucket.bucket).delete_many(deletions))
                .await;
        }
        if deletions.is_empty() {
            return Ok(Vec::new());
        }
        if let Some(bucket) = SourcedBucket::new(in_bucket.owner, &in_bucket.bucket) {
            self.resolve_deletions(bucket, in_bucket.bucket.object_lock.is_some(), &deletions).await?;
        }
        let mut deletes: Vec<DeleteObject> = deletions
            .into_iter()
            .map(|Deletion { key, version, condition }| DeleteObject {
                key: key.into_string(),
                version,
                condition,
                random: fresh::random(),
            })
            .collect();
        in_bucket.found.iter().for_each(|(position, _)| deletes[*position].version = already_deleted::NO_VERSION);
        let owner = in_bucket.owner;
        let bucket = in_bucket.bucket.id;
        let mut results = Vec::with_capacity(deletes.len());
        // A command that is full, because its objects have many parts, leaves the rest to the next one.
        while !deletes.is_empty() {
            let change = OwnerChange::DeleteObjects { bucket, deletes: deletes.clone(), bypass_governance };
            match self.metadata.commit_in_bucket(principal, (owner, &in_bucket.bucket), change).await? {
                Outcome::ObjectsDeleted(batch_results) => {
                    for (delete, result) in deletes.drain(..batch_results.len()).zip(&batch_results) {
                        let Ok(deleted) = result else { continue };
                        let watched = self.live_events.key_if_watched(&in_bucket.bucket, &delete.key);
                        let watched = watched.filter(|_| delete.version != already_deleted::NO_VERSION);
                        self.live_events.record_delete(
                            (principal, &in_bucket.bucket),
                            watched,
                            deleted,
                            delete.version,
                        );
                    }
                    results.extend(batch_results);
                }
                outcome => return Err(Error::unexpected(outcome)),
            }
        }
        for (position, deleted) in in_bucket.found {
            if let Some(Ok(result)) = results.get_mut(position) {
                *result = deleted;
            }
        }
        Ok(results)
    }

    /// Replaces the ACL of a version. `None` makes it private and owned by the bucket's owner.
    pub async fn set_acl(
        &self,
        principal: &Principal,
        target: &ObjectTarget,
        version: VersionSelector,
        acl: Option<Acl>,
    ) -> Result<()> {
        let found = self.find(principal, target, version).await?;
        let key = found.key.into_string();
        let version = found.version;
        let change = OwnerChange::SetObjectAcl { bucket: found.bucket.id, key, version, acl };
        self.metadata.commit(&principal.credential_check, found.owner, change).await.map(drop)
    }

    /// Replaces the tags of a version, and returns this version. Empty `tags` remove them.
    pub async fn set_tags(
        &self,
        principal: &Principal,
        target: &ObjectTarget,
        version: VersionSelector,
        tags: Pairs,
    ) -> Result<FoundObject> {
        let found = self.find(principal, target, version).await?;
        let change = OwnerChange::SetObjectTags {
            bucket: found.bucket.id,
            key: found.key.as_str().to_owned(),
            version: VersionSelector::Id(found.version),
            tags,
        };
        self.metadata.commit(&principal.credential_check, found.owner, change).await?;
        Ok(found)
    }

    fn drive_bucket<'a>(
        &'a self,
        principal: &'a Principal,
        owner: OwnerKey,
        bucket: &'a BucketRecord,
    ) -> DriveBucket<'a> {
        DriveBucket { metadata: &self.metadata, principal, owner, bucket }
    }

    async fn write(
        &self,
        principal: &Principal,
        target_bucket: (OwnerKey, &BucketRecord),
        change: OwnerChange,
    ) -> Result<ObjectWritten> {
        let sealed_key = match &change {
            OwnerChange::PutObject { options, .. } | OwnerChange::CopyObject { options, .. } => {
                options.sealed_key.clone()
            }
            _ => None,
        };
        let commit = self.metadata.commit_in_bucket(principal, target_bucket, change);
        match self.encryption.keys.commit_under(sealed_key.as_ref(), commit).await? {
            Outcome::ObjectWritten(written) => Ok(written),
            outcome => Err(Error::unexpected(outcome)),
        }
    }
}

/// Fails if the object will be locked and its body has no checksum (`has_checksum`), because a locked version cannot be
/// deleted for years. `apply` makes the final decision on the lock.
fn check_lock(bucket: &BucketRecord, requested: ObjectLock, has_checksum: bool) -> Result<()> {
    let lock = object::lock::for_new_version(bucket, requested, fresh::unix_ms()).map_err(Error::Refused)?;
    if lock != ObjectLock::NONE && !has_checksum { Err(Error::LockedWithoutChecksum) } else { Ok(()) }
}

/// Returns the size of the version that a write of `key` replaces. This is the null version, unless every write creates
/// a new version.
fn replaced_bytes(
    view: &dyn MetadataView,
    owner: OwnerKey,
    bucket: &BucketRecord,
    key: &str,
) -> onggi_cluster::Result<u64> {
    if matches!(bucket.versioning, Versioning::Enabled | Versioning::Revisions) && !bucket.excludes(key) {
        return Ok(0);
    }
    let replaced = object::query::version(view, owner, bucket.id, key, VersionSelector::Null)?;
    Ok(replaced.map_or(0, |(version, _)| match version.kind {
        VersionKind::Object(object) => object.bytes,
        VersionKind::DeleteMarker => 0,
    }))
}
