//! The multipart service handles uploads in parts, and makes the checks before a part's data is accepted. The cluster's
//! `apply` decides when an upload is complete, and creates the object.

use std::collections::BTreeSet;
use std::ops::Range;

use onggi_admission::ticket;
use onggi_cluster::DataClient;
use onggi_cluster::id::{OwnerKey, UploadId, UserId};
use onggi_cluster::metadata::acl::Acl;
use onggi_cluster::metadata::bucket::BucketRecord;
use onggi_cluster::metadata::field::Field;
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::lifecycle::{self, LifecycleRecord};
use onggi_cluster::metadata::notification::EventKind;
use onggi_cluster::metadata::object::command::{VersionSelector, WriteCondition};
use onggi_cluster::metadata::object::import::Origin;
use onggi_cluster::metadata::object::lock::ObjectLock;
use onggi_cluster::metadata::object::{
    Checksum, ChecksumAlgorithm, ChecksumType, ObjectHeaders, Pairs, StorageClass, VersionOptions,
};
use onggi_cluster::metadata::outcome::{ObjectWritten, Outcome, Refusal};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::upload::{self, CompleteUpload, NewPart, PartRecord, PartReference, UploadRecord};

use super::body::Body;
use super::bucket_view::{self, DriveKey};
use super::encryption::{CustomerKey, Encryption, EncryptionService, TargetBucket};
use crate::access::principal::Principal;
use crate::buckets::lifecycle::{Expiry, expiry_after_write};
use crate::drive::drive_bucket::DriveBucket;
use crate::error::{Error, Result};
use crate::fresh;
use crate::lost_parts::LostParts;
use crate::metadata_access::early_checks::{EarlyQuotaCheck, Headroom};
use crate::metadata_access::{InBucket, MetadataAccess};
use crate::name::ObjectTarget;
use crate::objects::body;
use crate::objects::found::FoundObject;
use crate::objects::{ObjectService, Written};
use crate::sources::SourcedBucket;

#[derive(Clone)]
pub struct MultipartService {
    metadata: MetadataAccess,
    data: DataClient,
    objects: ObjectService,
    encryption: EncryptionService,
    lost_parts: LostParts,
}

#[derive(Clone, Debug)]
pub struct UploadTarget {
    pub target: ObjectTarget,
    pub upload: UploadId,
}

#[derive(Clone, Debug, Default)]
pub struct CreateOptions {
    pub headers: ObjectHeaders,
    pub tags: Pairs,
    pub checksum: Option<(ChecksumAlgorithm, ChecksumType)>,
    pub lock: ObjectLock,
    /// The user who began the upload, if it is not the principal.
    pub initiator: Option<UserId>,
    /// The object's ACL. `None` means that it is private and belongs to the bucket's owner.
    pub acl: Option<Acl>,
    /// The encryption. A customer key must also be sent with each part.
    pub encryption: Encryption,
    /// `None` stands for the default of the bucket.
    pub storage_class: Option<StorageClass>,
    /// Set if the object is imported. It then has no lock.
    pub origin: Option<Origin>,
}

/// An upload that was begun.
pub struct CreatedUpload {
    pub upload: UploadId,
    pub expiry: Option<Expiry>,
    pub encryption: Encryption,
}

pub struct StoredPart {
    pub md5: [u8; 16],
    /// The part's checksum, or `None` if the client did not request one. Unless ETags are opaque, the part is still
    /// stored with S3's default checksum, from which the object's checksum is computed.
    pub checksum: Option<Checksum>,
    pub modified_ms: u64,
    pub encryption: Encryption,
}

#[derive(Clone, Debug)]
pub struct CompleteOptions {
    /// The customer key is optional here, but if the client sends one, it must be the key of the parts.
    pub customer_key: Option<CustomerKey>,
    pub parts: Vec<PartReference>,
    pub checksum: Option<Checksum>,
    pub checksum_type: Option<ChecksumType>,
    pub expected_bytes: Option<u64>,
    pub condition: WriteCondition,
}

pub struct PartPage {
    pub upload: UploadRecord,
    pub parts: Vec<PartRecord>,
    pub is_truncated: bool,
    /// Expiry of the upload.
    pub expiry: Option<Expiry>,
}

struct OpenUpload {
    owner: OwnerKey,
    bucket: BucketRecord,
    upload: UploadRecord,
}

impl MultipartService {
    pub(crate) fn new(
        metadata: MetadataAccess,
        data: DataClient,
        objects: ObjectService,
        encryption: EncryptionService,
        lost_parts: LostParts,
    ) -> Self {
        Self { metadata, data, objects, encryption, lost_parts }
    }

    pub async fn create(
        &self,
        principal: &Principal,
        target: ObjectTarget,
        mut options: CreateOptions,
    ) -> Result<CreatedUpload> {
        let in_bucket = self
            .metadata
            .read_object(principal, &target, |view, owner, bucket| lifecycle::query::lifecycle_of(view, owner, bucket))
            .await?;
        if bucket_view::is_drive(&in_bucket.bucket) {
            // Refuse an invalid key before the data is sent.
            let key = DriveKey::parse(target.key.as_str())?;
            if options.origin.is_some() {
                return Err(Error::Refused(Refusal::WrongBucketKind));
            }
            bucket_view::check_drive_headers(&options.headers)?;
            if let DriveKey::File(path) = key {
                let drive = DriveBucket {
                    metadata: &self.metadata,
                    principal,
                    owner: in_bucket.owner,
                    bucket: &in_bucket.bucket,
                };
                options.headers = drive.inherit_private_flag(path, options.headers).await?;
            }
        }
        self.data.check_space()?;
        let rules = in_bucket.found.unwrap_or_default();
        let expiry = rules.upload_expiry(target.key.as_str(), fresh::unix_ms()).map(Expiry::from);
        let bucket = in_bucket.bucket.id;
        let upload = fresh::upload_id();
        let key = target.key.into_string();
        let CreateOptions { headers, tags, checksum, lock, initiator, acl, encryption, storage_class, origin } =
            options;
        let encryption = match encryption.or_bucket_default(&in_bucket.bucket) {
            Encryption::None if self.data.encrypts_all() => Encryption::Cluster,
            encryption => encryption,
        };
        let storage_class =
            self.objects.class_of_new_object(storage_class, &in_bucket.bucket, origin.is_some()).await?;
        let mut version_options = VersionOptions { acl, storage_class, origin, ..VersionOptions::default() };
        let target_bucket = TargetBucket { user: principal.user, bucket: &in_bucket.bucket };
        self.encryption.key_for_new_object(&encryption, target_bucket, &mut version_options).await?;
        let is_encrypted = encryption == Encryption::Cluster;
        if is_encrypted {
            self.metadata.require_encryption(&self.data).await?;
        }
        // Nodes with format level 1 do not know initiators. The policy alone then decides who may abort the upload.
        let initiator = if self.metadata.level() >= OwnerChange::UPLOAD_INITIATOR_LEVEL { initiator } else { None };
        let options = self.metadata.storable_options(version_options).await?;
        let change = OwnerChange::CreateUpload {
            options,
            is_encrypted,
            initiator,
            bucket,
            upload,
            key,
            headers,
            tags,
            checksum,
            lock,
        };
        match self.metadata.commit(&principal.credential_check, in_bucket.owner, change).await? {
            Outcome::UploadCreated { upload } => Ok(CreatedUpload { upload, expiry, encryption }),
            outcome => Err(Error::unexpected(outcome)),
        }
    }

    /// Stores a part. It does not poll `body` before it has found the upload and authorized the principal.
    pub async fn put_part(
        &self,
        principal: &Principal,
        target: &UploadTarget,
        number: u16,
        customer_key: Option<&CustomerKey>,
        body: Body,
    ) -> Result<StoredPart> {
        let incoming = EarlyQuotaCheck::new(principal, body.bytes);
        let open = self.open(principal, target, Some((number, incoming))).await?;
        CustomerKey::check(customer_key, &open.upload.options.customer_key)?;
        let upload_algorithm = open.upload.checksum.map(|(algorithm, _)| algorithm);
        let claimed = body.claims.checksum.algorithm();
        if upload_algorithm.is_some() && claimed.is_some() && upload_algorithm != claimed {
            return Err(Error::Refused(Refusal::ChecksumAlgorithmMismatch));
        }
        let sealed_key = open.upload.options.sealed_key;
        let own_key = self.encryption.key_for_stored(sealed_key.as_ref(), customer_key).await?;
        ticket::expect_upload(body.bytes);
        let writer = self.metadata.blob_writer(&self.data, open.owner, open.upload.is_encrypted, own_key).await?;
        let writer = writer.in_class(open.upload.options.storage_class);
        let etag_mode = self.objects.etag_mode(&open.bucket, open.upload.options.origin);
        let mut received = body::receive(body, writer, upload_algorithm, etag_mode).await?;
        let encryption =
            Encryption::from_stored(received.content.content.is_encrypted(), sealed_key.as_ref(), customer_key);
        if customer_key.is_some() {
            fresh::fill(&mut received.md5);
        }
        let returned_checksum = claimed.or(upload_algorithm).and_then(|_| received.checksum.clone());
        // MinIO reports a checksum only if the client has asked for one.
        let keeps_checksum =
            returned_checksum.is_some() || !self.metadata.dialect().is_minio() || bucket_view::is_drive(&open.bucket);
        let stored =
            StoredPart { md5: received.md5, checksum: returned_checksum, modified_ms: fresh::unix_ms(), encryption };
        let checksum = if keeps_checksum { received.checksum } else { None };
        let part = NewPart { number, content: received.content, md5: received.md5, checksum };
        let key = open.upload.key;
        let upload = open.upload.upload;
        let quota_bytes = principal.quota_bytes;
        let change = OwnerChange::PutPart { sealed_key, bucket: open.bucket.id, key, upload, part, quota_bytes };
        self.metadata.commit(&principal.credential_check, open.owner, change).await?;
        Ok(stored)
    }

    /// Creates a part from a range of an object. The data is copied, because a part is a blob of its own.
    pub async fn copy_part(
        &self,
        principal: &Principal,
        source: &FoundObject,
        range: Range<u64>,
        target: &UploadTarget,
        number: u16,
        customer_key: Option<&CustomerKey>,
    ) -> Result<StoredPart> {
        let bytes = range.end - range.start;
        let body = self.objects.read(source, range).await?.into_body(bytes);
        self.put_part(principal, target, number, customer_key, body).await.map_err(Error::into_source_error)
    }

    /// Completes the upload once. A repeated request gets the same response. If the request is refused, the upload does
    /// not change.
    pub async fn complete(
        &self,
        principal: &Principal,
        UploadTarget { target, upload: id }: UploadTarget,
        options: CompleteOptions,
    ) -> Result<Written> {
        let key = target.key.as_str().to_owned();
        let in_bucket = self
            .metadata
            .read_object(principal, &target, move |view, owner, bucket| {
                let upload = upload::query::upload(view, owner, bucket.id, &key, id)?;
                Ok((lifecycle::query::lifecycle_of(view, owner, bucket)?, upload))
            })
            .await?;
        let InBucket { owner, bucket, found: (rules, upload) } = in_bucket;
        self.metadata.require_level(options.condition.needed_level()).await?;
        if options.condition != WriteCondition::None
            && let Some(bucket) = SourcedBucket::new(owner, &bucket)
        {
            self.objects.resolve_latest(&bucket, target.key.as_str()).await?;
        }
        if let (Some(sent), Some(upload)) = (&options.customer_key, &upload) {
            CustomerKey::check(Some(sent), &upload.options.customer_key)?;
        }
        let encryption = upload.as_ref().map(Encryption::from_upload).unwrap_or_default();
        if let Some(name) = encryption.named_key() {
            self.encryption.require_key(principal.user, name).await?;
        }
        if upload.as_ref().is_some_and(|upload| self.lost_parts.should_check(upload.initiated_ms)) {
            let range = BucketSpace::new(owner, bucket.id);
            Box::pin(self.check_parts(range, target.key.as_str(), id, &options.parts)).await?;
        }
        let complete = CompleteUpload {
            bucket: bucket.id,
            key: target.key.as_str().to_owned(),
            upload: id,
            condition: options.condition,
            parts: options.parts,
            checksum: options.checksum,
            checksum_type: options.checksum_type,
            expected_bytes: options.expected_bytes,
            random: fresh::random(),
        };
        let object = if bucket_view::is_drive(&bucket) {
            DriveBucket { metadata: &self.metadata, principal, owner, bucket: &bucket }.complete(complete).await?
        } else {
            let sealed_key = upload.as_ref().and_then(|upload| upload.options.sealed_key.as_ref());
            let commit =
                self.metadata.commit_in_bucket(principal, (owner, &bucket), OwnerChange::CompleteUpload(complete));
            match self.encryption.keys.commit_under(sealed_key, commit).await? {
                Outcome::ObjectWritten(written) => written,
                outcome => return Err(Error::unexpected(outcome)),
            }
        };
        // A repeated request finds no upload.
        let Some(upload) = upload else {
            let range = BucketSpace::new(owner, bucket.id);
            return Box::pin(self.repeated_completion(principal, &target, range, rules, object)).await;
        };
        if upload.options.origin.is_none() {
            let live_events = &self.objects.live_events;
            let watched = live_events.key_if_watched(&bucket, target.key.as_str());
            let watched = watched.map(|watched| watched.with_headers(&upload.headers));
            live_events.record_write(EventKind::CompleteMultipartUpload, (principal, &bucket), watched, &object);
        }
        let expiry = expiry_after_write(rules, target.key.as_str(), &upload.tags)(&object);
        Ok(Written { object, expiry, encryption, alias: upload.options.alias() })
    }

    /// Refuses a listed part whose bytes are lost. The client can upload it again.
    async fn check_parts(
        &self,
        range: BucketSpace,
        key: &str,
        upload: UploadId,
        listed: &[PartReference],
    ) -> Result<()> {
        // The upload may have moved to another key range since it was found.
        let read = self.metadata.read_name(range.into(), key, move |view, owner, bucket| {
            upload::query::parts(view, owner, bucket.id, upload, 0, usize::MAX)
        });
        let listed: BTreeSet<u16> = listed.iter().map(|part| part.number).collect();
        let mut parts = read.await?.ok_or(Error::Refused(Refusal::NoSuchBucket))?.found;
        parts.retain(|part| listed.contains(&part.number));
        match self.lost_parts.find(&parts).await? {
            Some(number) => Err(Error::Refused(Refusal::InvalidPart { number })),
            None => Ok(()),
        }
    }

    /// Builds the response to a repeated completion. The first response took its fields from the upload record; this
    /// one takes them from the version, unless that is gone too.
    async fn repeated_completion(
        &self,
        principal: &Principal,
        target: &ObjectTarget,
        range: BucketSpace,
        rules: Option<LifecycleRecord>,
        object: ObjectWritten,
    ) -> Result<Written> {
        let key = target.key.as_str().to_owned();
        let version = object.version;
        let read_alias = self.metadata.read_name(range.into(), target.key.as_str(), move |view, owner, bucket| {
            bucket_view::alias_of(view, owner, bucket.id, &key, version)
        });
        let alias = read_alias.await?.and_then(|in_range| in_range.found);
        // An imported version is found only by its alias.
        let selector = alias.map_or(VersionSelector::Id(version), VersionSelector::Alias);
        let found = match self.objects.find(principal, target, selector).await {
            Ok(found) => found,
            Err(Error::Refused(_)) => {
                return Ok(Written { object, expiry: None, encryption: Encryption::None, alias: None });
            }
            Err(error) => return Err(error),
        };
        // The first request may have failed between its commit and its second claim of the key.
        if let Some(sealed_key) = &found.sealed_key {
            self.encryption.keys.claim(sealed_key).await?;
        }
        // The response to a completion does not report a customer key.
        let encryption = if found.customer_key_check.is_needed() { Encryption::None } else { found.encryption() };
        let expiry = expiry_after_write(rules, target.key.as_str(), &found.object.tags)(&object);
        Ok(Written { object, expiry, encryption, alias: found.alias })
    }

    /// Aborts an upload. If `initiated_s` is set, the upload must have been begun at that time.
    pub async fn abort(&self, principal: &Principal, target: UploadTarget, initiated_s: Option<u64>) -> Result<()> {
        let open = self.open(principal, &target, None).await?;
        if initiated_s.is_some_and(|initiated_s| initiated_s != open.upload.initiated_ms / 1000) {
            return Err(Error::Refused(Refusal::PreconditionFailed));
        }
        let change =
            OwnerChange::AbortUpload { bucket: open.bucket.id, key: open.upload.key, upload: open.upload.upload };
        self.metadata.commit(&principal.credential_check, open.owner, change).await.map(drop)
    }

    /// Returns an upload that is in progress.
    pub async fn find(&self, principal: &Principal, target: &UploadTarget) -> Result<Option<UploadRecord>> {
        let key = target.target.key.as_str().to_owned();
        let upload = target.upload;
        let in_bucket = self
            .metadata
            .read_object(principal, &target.target, move |view, owner, bucket| {
                upload::query::upload(view, owner, bucket.id, &key, upload)
            })
            .await?;
        Ok(in_bucket.found)
    }

    /// Returns the stored parts with numbers greater than `after`. Clients use them to continue an interrupted upload.
    pub async fn parts(
        &self,
        principal: &Principal,
        target: &UploadTarget,
        after: u16,
        limit: usize,
    ) -> Result<PartPage> {
        let key = target.target.key.as_str().to_owned();
        let upload = target.upload;
        let in_bucket = self
            .metadata
            .read_object(principal, &target.target, move |view, owner, bucket| {
                let Some(record) = upload::query::upload(view, owner, bucket.id, &key, upload)? else {
                    return Ok(None);
                };
                let parts = upload::query::parts(view, owner, bucket.id, upload, after, limit + 1)?;
                let rules = lifecycle::query::lifecycle_of(view, owner, bucket)?.unwrap_or_default();
                let expiry = rules.upload_expiry(&record.key, record.initiated_ms).map(Expiry::from);
                Ok(Some((record, parts, expiry)))
            })
            .await?;
        let (upload, mut parts, expiry) = in_bucket.found.ok_or(Error::Refused(Refusal::NoSuchUpload))?;
        let is_truncated = parts.len() > limit;
        parts.truncate(limit);
        Ok(PartPage { upload, parts, is_truncated, expiry })
    }

    /// Finds an upload in progress. `new_part` is the number and the size of a new part, which is refused early if it
    /// exceeds the quota.
    async fn open(
        &self,
        principal: &Principal,
        target: &UploadTarget,
        new_part: Option<(u16, EarlyQuotaCheck)>,
    ) -> Result<OpenUpload> {
        let key = target.target.key.as_str().to_owned();
        let upload = target.upload;
        let in_bucket = self
            .metadata
            .read_object(principal, &target.target, move |view, owner, bucket| {
                let Some(record) = upload::query::upload(view, owner, bucket.id, &key, upload)? else {
                    return Ok(Err(Refusal::NoSuchUpload));
                };
                let Some((number, incoming)) = new_part else {
                    return Ok(Ok((record, Headroom::default())));
                };
                let replaced = || {
                    let part = upload::query::part(view, owner, bucket.id, upload, number)?;
                    Ok(part.map_or(0, |part| part.bytes))
                };
                Ok(incoming.check(view, owner, Some(bucket), replaced)?.map(|headroom| (record, headroom)))
            })
            .await?;
        let (upload, headroom) =
            in_bucket.found.map_err(|refusal| self.metadata.full_owners.note_refusal(principal.user, refusal))?;
        self.metadata.check_headroom(principal, headroom).await?;
        Ok(OpenUpload { owner: in_bucket.owner, bucket: in_bucket.bucket, upload })
    }
}
