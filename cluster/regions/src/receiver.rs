//! Receives versions that were written in another region. It decides which buckets they may go to, and stores their
//! bytes. Calls about users and settings go to `mirror`, and calls about drives to `drive`. `apply` orders the versions
//! and detects those that already exist.
//! Invariant: an answer is sent when the version is durable on a majority, as after any PUT.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use md5::{Digest, Md5};
use onggi_cluster::client::{MetadataClient, Route};
use onggi_cluster::data::{BlobWriter, ContentStream, DataClient, DataKey};
use onggi_cluster::key_ring::{KeyChoice, KeyRing};
use onggi_cluster::metadata::field::Field;
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::account;
use onggi_metadata::bucket::{BucketRecord, Versioning};
use onggi_metadata::command::Change;
use onggi_metadata::id::{BucketId, OwnerKey, UploadId, UserId, VersionId};
use onggi_metadata::key::BucketSpace;
use onggi_metadata::named_key::SealedKey;
use onggi_metadata::object::command::VersionSelector;
use onggi_metadata::object::lock::ObjectLock;
use onggi_metadata::object::{self, Content, ObjectHeaders, VersionOptions};
use onggi_metadata::outcome::{Outcome, Refusal};
use onggi_metadata::owner_change::OwnerChange;
use onggi_metadata::replication::{PutReplica, Replica, ReplicaContent, SetReplicaTags};
use onggi_metadata::secret_box::SecretBox;
use onggi_metadata::upload::{self, NewPart, UploadRecord};
use onggi_metadata::view::MetadataView;
use onggi_types::format::{Level, Record};

use crate::arrival;
use crate::comparison::{NamedVersion, destination_versions};
use crate::drive::{DriveReceiver, NameRules};
use crate::link::{RegionCall, RegionCallHandler, RegionLink, RegionMethod};
use crate::lost_versions::RepairableVersion;
use crate::marks::MarkReceiver;
use crate::message::{
    CompareUsers, CompareVersions, ComparedVersions, FindVersions, FinishVersion, MatchBucket, OfferVersion,
    PieceStored, PutPiece, PutUsers, PutVersions, SentVersion, Target, VersionOffered, VersionsFound, VersionsPut,
};
use crate::mirror::{MirrorReceiver, TranslatePolicy};
use crate::ranges::{check_versions, deleted_bucket, is_divided};

/// Small versions of one call that are written concurrently. They share syncs of the log.
const WRITTEN_AT_ONCE_MAX: usize = 64;
/// Maximum number of parts in one upload.
const PIECES_MAX: usize = 10_000;

/// Serves all calls from other regions. Cheap to clone.
#[derive(Clone)]
pub struct RegionReceiver {
    versions: VersionReceiver,
    marks: MarkReceiver,
    mirror: MirrorReceiver,
    drives: DriveReceiver,
}

/// Answers the calls about versions. It also serves as a `RegionLink`, to receive versions from a bucket of this
/// cluster that has another owner key.
#[derive(Clone)]
pub(crate) struct VersionReceiver {
    pub metadata: MetadataClient,
    pub data: DataClient,
    pub keys: KeyRing,
    pub encryption: ReplicaEncryption,
}

/// How the bytes of new versions are encrypted.
#[derive(Clone, PartialEq)]
pub(crate) enum ReplicaEncryption {
    /// Under the named key of the destination, or else under the cluster's key.
    BucketDefault,
    Plain,
    Cluster,
    Named(KeyChoice),
}

/// A bucket here that accepts versions of the other region, or one of its key ranges.
#[derive(Clone)]
struct ReplicaTargetBucket {
    user: UserId,
    /// The named key for new versions.
    key: Option<KeyChoice>,
    owner: OwnerKey,
    bucket: BucketId,
    is_divided: bool,
    quota_bytes: Option<u64>,
    /// The content that the arriving version has here, if its bytes are lost.
    lost: Option<Content>,
}

impl ReplicaTargetBucket {
    /// Returns the target for `replica`, which repairs `lost` if it has the same bytes.
    fn repairing(self, lost: Option<RepairableVersion>, replica: &Replica) -> Self {
        match (lost, &replica.object) {
            (Some(lost), Some(sent)) if sent.has_bytes_of(&lost.object) => {
                Self { key: lost.key(), lost: Some(lost.object.content), ..self }
            }
            _ => self,
        }
    }

    fn space(&self) -> BucketSpace {
        BucketSpace::new(self.owner, self.bucket)
    }
}

impl RegionCallHandler for RegionReceiver {
    fn answer(
        &self,
        region: &str,
        method: RegionMethod,
        head: Bytes,
        body: ContentStream,
    ) -> BoxFuture<'static, Result<Bytes>> {
        let receiver = self.clone();
        let region = region.to_owned();
        Box::pin(async move { receiver.answer(&region, method, head, body).await })
    }
}

impl RegionReceiver {
    /// Creates the receiver. `secrets` uses the master key of this cluster.
    pub fn new(
        metadata: MetadataClient,
        data: DataClient,
        keys: KeyRing,
        secrets: Arc<SecretBox>,
        names: NameRules,
        translate_policy: TranslatePolicy,
    ) -> Self {
        let mirror = MirrorReceiver::new(metadata.clone(), secrets, translate_policy);
        let drives = DriveReceiver::new(metadata.clone(), data.clone(), names);
        let marks = MarkReceiver { metadata: metadata.clone() };
        let versions = VersionReceiver { metadata, data, keys, encryption: ReplicaEncryption::BucketDefault };
        Self { versions, marks, mirror, drives }
    }

    /// Dispatches a call. The errors `NotFound` and `Conflict` mean that the target accepts nothing until somebody
    /// changes that here.
    pub async fn answer(&self, region: &str, method: RegionMethod, head: Bytes, body: ContentStream) -> Result<Bytes> {
        Ok(match method {
            RegionMethod::PutVersions
            | RegionMethod::OfferVersion
            | RegionMethod::PutPiece
            | RegionMethod::FinishVersion
            | RegionMethod::CompareVersions
            | RegionMethod::FindVersions => self.versions.answer(method, head, body).await?,
            RegionMethod::CompareUsers => {
                self.mirror.compare_users(region, CompareUsers::from_bytes(&head)?).await?.to_bytes()
            }
            RegionMethod::PutUsers => self.mirror.put_users(region, PutUsers::from_bytes(&head)?).await?.to_bytes(),
            RegionMethod::MatchBucket => {
                self.mirror.match_bucket(region, MatchBucket::from_bytes(&head)?).await?;
                Bytes::new()
            }
            RegionMethod::IdentifyHome => {
                self.mirror.identify_home(region, Record::from_bytes(&head)?).await?;
                Bytes::new()
            }
            RegionMethod::CheckPolicy => {
                self.mirror.check_policy(region, Record::from_bytes(&head)?).await?;
                Bytes::new()
            }
            RegionMethod::ReadMarks => self.marks.read(region, Record::from_bytes(&head)?).await?.to_bytes(),
            RegionMethod::LeaveMark => self.marks.leave(region, Record::from_bytes(&head)?).await?.to_bytes(),
            RegionMethod::ListDrives => self.drives.list(region, Record::from_bytes(&head)?).await?.to_bytes(),
            RegionMethod::LookAtDrive => self.drives.query(region, Record::from_bytes(&head)?).await?.to_bytes(),
            RegionMethod::MarkDrive => self.drives.mark(region, Record::from_bytes(&head)?).await?.to_bytes(),
            RegionMethod::ChangeDrive => self.drives.change(region, Record::from_bytes(&head)?).await?.to_bytes(),
            RegionMethod::OpenDriveUpload => {
                self.drives.open_upload(region, Record::from_bytes(&head)?).await?.to_bytes()
            }
            RegionMethod::PutDrivePiece => {
                self.drives.put_piece(region, Record::from_bytes(&head)?, body).await?.to_bytes()
            }
            RegionMethod::ReadDrive => self.drives.read(region, Record::from_bytes(&head)?).await?,
        })
    }
}

impl RegionLink for VersionReceiver {
    fn call(&self, _region: &str, call: RegionCall) -> BoxFuture<'static, Result<Bytes>> {
        let receiver = self.clone();
        let RegionCall { method, head, body } = call;
        let body: ContentStream = match body {
            Some(body) => body.pieces,
            None => Box::pin(stream::empty()),
        };
        Box::pin(async move { receiver.answer(method, head, body).await })
    }
}

impl VersionReceiver {
    async fn answer(&self, method: RegionMethod, head: Bytes, body: ContentStream) -> Result<Bytes> {
        Ok(match method {
            RegionMethod::PutVersions => self.put_versions(PutVersions::from_bytes(&head)?).await?.to_bytes(),
            RegionMethod::OfferVersion => self.offer_version(OfferVersion::from_bytes(&head)?).await?.to_bytes(),
            RegionMethod::PutPiece => self.put_piece(PutPiece::from_bytes(&head)?, body).await?.to_bytes(),
            RegionMethod::FinishVersion => {
                self.finish_version(FinishVersion::from_bytes(&head)?).await?;
                Bytes::new()
            }
            RegionMethod::CompareVersions => self.compare(CompareVersions::from_bytes(&head)?).await?.to_bytes(),
            RegionMethod::FindVersions => self.find(FindVersions::from_bytes(&head)?).await?.to_bytes(),
            other => {
                return Err(Error::new(ErrorKind::Internal, format!("{} is no call about versions", other.name())));
            }
        })
    }

    /// Finds the target by the name of the source's owner, as the other region states it. The bucket must have
    /// versioning, so the region can add versions and replace lost bytes, but not remove anything.
    async fn resolve_target(&self, target: &Target) -> Result<ReplicaTargetBucket> {
        let name = target.owner.clone();
        let user = self.metadata.read(Route::System, move |view| account::query::user_by_name(view, &name)).await?;
        let missing = |problem: String| Error::new(ErrorKind::NotFound, problem);
        let user = user.filter(|user| user.enabled);
        let user = user.ok_or_else(|| missing(format!("there is no user {} here, or it is disabled", target.owner)))?;
        let bucket = self.metadata.find_bucket(user.id, &target.bucket).await?;
        let (owner, bucket) =
            bucket.ok_or_else(|| missing(format!("user {} has no bucket {} here", target.owner, target.bucket)))?;
        if bucket.versioning != Versioning::Enabled {
            return Err(Error::new(ErrorKind::Conflict, format!("bucket {} has no versioning here", target.bucket)));
        }
        let key = match &self.encryption {
            ReplicaEncryption::BucketDefault => bucket.encryption.named_key().map(KeyChoice::new),
            ReplicaEncryption::Named(choice) => Some(choice.clone()),
            ReplicaEncryption::Plain | ReplicaEncryption::Cluster => None,
        };
        Ok(ReplicaTargetBucket {
            user: user.id,
            key,
            owner,
            bucket: bucket.id,
            is_divided: is_divided(&bucket),
            quota_bytes: user.quota_bytes,
            lost: None,
        })
    }

    /// Returns the key range that holds the name, so that new bytes belong to its key. If the name moves on, a commit
    /// follows it.
    async fn range_of(&self, target_bucket: &ReplicaTargetBucket, key: &str) -> Result<ReplicaTargetBucket> {
        if !target_bucket.is_divided {
            return Ok(target_bucket.clone());
        }
        let range = self.metadata.read_name(target_bucket.space().into(), key.to_owned(), |_, _, _| Ok(())).await?;
        let range = range.ok_or_else(deleted_bucket)?;
        Ok(ReplicaTargetBucket { owner: range.owner, bucket: range.bucket.id, ..target_bucket.clone() })
    }

    /// Returns the target of a version that is sent in pieces.
    async fn resolve_large(&self, target: &Target, replica: &Replica) -> Result<ReplicaTargetBucket> {
        let target_bucket = self.range_of(&self.resolve_target(target).await?, &replica.key).await?;
        let mut lost = self.lost_versions(target_bucket.space(), vec![(replica.key.clone(), replica.version)]).await?;
        Ok(target_bucket.repairing(lost.pop().flatten(), replica))
    }

    async fn put_versions(&self, put: PutVersions) -> Result<VersionsPut> {
        let target_bucket = &self.resolve_target(&put.target).await?;
        let replicas = put.versions.iter().filter_map(SentVersion::replica);
        let names = replicas.map(|replica| (replica.key.clone(), replica.version)).collect();
        let mut lost = self.lost_versions(target_bucket.space(), names).await?.into_iter();
        let written = stream::iter(put.versions).map(|version| {
            let target_bucket = match version.replica() {
                Some(replica) => target_bucket.clone().repairing(lost.next().flatten(), replica),
                None => target_bucket.clone(),
            };
            async move { self.put_version(&target_bucket, version).await }
        });
        Ok(VersionsPut { failures: written.buffered(WRITTEN_AT_ONCE_MAX).try_collect().await? })
    }

    async fn compare(&self, compare: CompareVersions) -> Result<ComparedVersions> {
        let bucket = self.resolve_target(&compare.target).await?.space();
        destination_versions(&self.metadata, bucket, compare.after).await
    }

    async fn find(&self, find: FindVersions) -> Result<VersionsFound> {
        let bucket = self.resolve_target(&find.target).await?.space();
        let names = find.versions.iter().map(|(name, _)| name.clone()).collect();
        let lost = self.lost_versions(bucket, names).await?;
        let exist = check_versions(&self.metadata, bucket, find.versions, exists).await?;
        Ok(VersionsFound {
            stand: exist.into_iter().zip(lost).map(|(exists, lost)| exists && lost.is_none()).collect(),
        })
    }

    /// Stores one version. Returns the reason if this version is refused while others may still be accepted.
    async fn put_version(&self, target_bucket: &ReplicaTargetBucket, version: SentVersion) -> Result<Option<String>> {
        let key = match &version {
            SentVersion::Whole { replica, .. } | SentVersion::Opaque { replica, .. } => &replica.key,
            SentVersion::Tags { key, .. } | SentVersion::Alias { key, .. } | SentVersion::Class { key, .. } => key,
        };
        let target_bucket = &self.range_of(target_bucket, key).await?;
        let (replica, payload, sent_md5) = match version {
            SentVersion::Whole { replica, payload } => (replica, payload, None),
            SentVersion::Opaque { replica, payload, md5 } => (replica, payload, Some(md5)),
            SentVersion::Tags { key, version, tags } => {
                let set = SetReplicaTags { bucket: target_bucket.bucket, key, version, tags };
                return self.commit_change(target_bucket, OwnerChange::SetReplicaTags(set)).await.map(|_| None);
            }
            SentVersion::Class { key, version, class } => {
                let set = OwnerChange::SetReplicaClass { bucket: target_bucket.bucket, key, version, class };
                // Before that level, replicas have no class.
                if self.metadata.has_reached_level(set.needed_level()).await {
                    self.commit_change(target_bucket, set).await?;
                }
                return Ok(None);
            }
            SentVersion::Alias { key, version, alias } => {
                let set = OwnerChange::SetReplicaAlias { bucket: target_bucket.bucket, key, version, alias };
                if !self.metadata.has_reached_level(set.needed_level()).await {
                    return Ok(Some("an imported version's id requires the new release on all machines".to_owned()));
                }
                return self.commit_change(target_bucket, set).await.map(|_| None);
            }
        };
        let content = match &replica.object {
            None => ReplicaContent::None,
            Some(object) if Md5::digest(&payload).as_slice() != sent_md5.unwrap_or(object.etag.md5) => {
                return Ok(Some("the content does not match the ETag".to_owned()));
            }
            Some(_) => self.store(target_bucket, payload).await?,
        };
        let sealed_key = match &content {
            ReplicaContent::Sealed { sealed_key, .. } => Some(sealed_key.clone()),
            _ => None,
        };
        self.keys.commit_under(sealed_key.as_ref(), Box::pin(self.commit(target_bucket, replica, content))).await
    }

    async fn store(&self, target_bucket: &ReplicaTargetBucket, payload: Bytes) -> Result<ReplicaContent> {
        let (key, sealed_key) = self.new_key(target_bucket).await?.unzip();
        let mut writer = self.writer(target_bucket, key)?;
        writer.push(payload).await?;
        let content = writer.finish().await?;
        Ok(match sealed_key {
            Some(sealed_key) => ReplicaContent::Sealed { content, sealed_key },
            None => ReplicaContent::New(content),
        })
    }

    /// Returns the key for a new version, if the bucket wants it under a named key.
    async fn new_key(&self, target_bucket: &ReplicaTargetBucket) -> Result<Option<(DataKey, SealedKey)>> {
        let Some(choice) = target_bucket.key.clone() else { return Ok(None) };
        self.keys
            .generate(target_bucket.user, choice)
            .await
            .map(Some)
            .map_err(|fault| fault.into_error(ErrorKind::Conflict))
    }

    fn writer(&self, target_bucket: &ReplicaTargetBucket, key: Option<DataKey>) -> Result<BlobWriter> {
        match key {
            Some(key) => Ok(self.data.blob_writer_with(target_bucket.owner, key)),
            None if self.encryption == ReplicaEncryption::Plain => {
                Ok(self.data.blob_writer(target_bucket.owner, false))
            }
            None => self.data.replica_writer(target_bucket.owner),
        }
    }

    async fn offer_version(&self, offer: OfferVersion) -> Result<VersionOffered> {
        let target_bucket = &self.resolve_large(&offer.target, &offer.replica).await?;
        // This command has no content: if the version exists, its tags may be updated, and if it does not, nothing
        // happens.
        let put = PutReplica {
            bucket: target_bucket.bucket,
            replica: offer.replica.clone(),
            content: ReplicaContent::None,
            quota_bytes: target_bucket.quota_bytes,
        };
        match self.commit_change(target_bucket, OwnerChange::PutReplica(put)).await? {
            Outcome::ReplicaStands if target_bucket.lost.is_none() => Ok(VersionOffered::Exists),
            Outcome::ReplicaStands | Outcome::ReplicaWanted => self.pieces(target_bucket, offer.replica).await,
            outcome => Err(unexpected(&outcome)),
        }
    }

    /// Returns the id of the upload for a version that is sent in pieces. Releases below format level 4 use the version's id.
    async fn upload_id(&self, target_bucket: &ReplicaTargetBucket, key: &str, version: VersionId) -> Result<UploadId> {
        if self.metadata.level() < Level(4) {
            return Ok(UploadId(version.0));
        }
        let read = move |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord| {
            arrival::upload_id(view, BucketSpace::new(owner, range.id), range.home_id(), version)
        };
        let range = self.metadata.read_name(target_bucket.space().into(), key.to_owned(), read).await?;
        Ok(range.ok_or_else(deleted_bucket)?.found)
    }

    /// Returns the pieces of a version that have arrived. They are the parts of its upload.
    async fn pieces(&self, target_bucket: &ReplicaTargetBucket, replica: Replica) -> Result<VersionOffered> {
        let bucket = target_bucket.bucket;
        let upload = self.upload_id(target_bucket, &replica.key, replica.version).await?;
        let key = replica.key;
        let earlier_id = UploadId(replica.version.0);
        if upload != earlier_id {
            self.abort_arrival(target_bucket, &key, earlier_id).await?;
        }
        let headers = ObjectHeaders::default();
        let tags = UploadRecord::arrival_tags();
        let lock = ObjectLock::NONE;
        let sealed_key = self.new_key(target_bucket).await?.map(|(_, sealed_key)| sealed_key);
        let options = VersionOptions { sealed_key, ..VersionOptions::default() };
        let create = OwnerChange::CreateUpload {
            options,
            is_encrypted: false,
            initiator: None,
            bucket,
            upload,
            key: key.clone(),
            headers,
            tags,
            checksum: None,
            lock,
        };
        self.commit_change(target_bucket, create).await?;
        let read = move |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord| {
            upload::query::parts(view, owner, range.id, upload, 0, PIECES_MAX)
        };
        let range = self.metadata.read_name(target_bucket.space().into(), key, read).await?;
        let parts = self.intact_pieces(range.ok_or_else(deleted_bucket)?.found).await?;
        let pieces = parts.iter().map(|part| (part.number, (part.bytes, part.md5))).collect();
        Ok(VersionOffered::Wanted { pieces })
    }

    /// Aborts the upload with which a version began to arrive before the format level rose. Its pieces would count
    /// against the quota beside those of the new upload.
    async fn abort_arrival(&self, target_bucket: &ReplicaTargetBucket, key: &str, upload: UploadId) -> Result<()> {
        let record = self.find_upload(target_bucket, key.to_owned(), upload).await?;
        if record.is_some_and(|record| record.is_arrival()) {
            let change = OwnerChange::AbortUpload { bucket: target_bucket.bucket, key: key.to_owned(), upload };
            // It is refused if the upload has just ended.
            self.metadata.commit(Change::Owner { owner: target_bucket.owner, change }).await?;
        }
        Ok(())
    }

    async fn put_piece(&self, put: PutPiece, mut body: ContentStream) -> Result<PieceStored> {
        let target_bucket = &self.range_of(&self.resolve_target(&put.target).await?, &put.key).await?;
        let upload = self.upload_id(target_bucket, &put.key, put.version).await?;
        let sealed_key = self.sealed_key_of(target_bucket, put.key.clone(), upload).await?;
        let key = match &sealed_key {
            Some(sealed) => Some(self.keys.open(sealed).await.map_err(|fault| fault.into_error(ErrorKind::Conflict))?),
            None => None,
        };
        let mut writer = self.writer(target_bucket, key)?;
        let mut hash = Md5::new();
        while let Some(bytes) = body.try_next().await? {
            hash.update(&bytes);
            writer.push(bytes).await?;
        }
        let md5: [u8; 16] = hash.finalize().into();
        if put.md5.is_some_and(|expected| expected != md5) {
            // The piece was damaged on the way or at the source, and is sent again.
            return Err(Error::new(ErrorKind::Unavailable, "a piece does not match the source"));
        }
        let part = NewPart { number: put.number, content: writer.finish().await?, md5, checksum: put.checksum };
        let quota_bytes = target_bucket.quota_bytes;
        let change =
            OwnerChange::PutPart { sealed_key, bucket: target_bucket.bucket, key: put.key, upload, part, quota_bytes };
        self.commit_change(target_bucket, change).await?;
        Ok(PieceStored { md5 })
    }

    async fn sealed_key_of(
        &self,
        target_bucket: &ReplicaTargetBucket,
        key: String,
        upload: UploadId,
    ) -> Result<Option<SealedKey>> {
        Ok(self.find_upload(target_bucket, key, upload).await?.and_then(|record| record.options.sealed_key))
    }

    async fn find_upload(
        &self,
        target_bucket: &ReplicaTargetBucket,
        key: String,
        upload: UploadId,
    ) -> Result<Option<UploadRecord>> {
        let name = key.clone();
        let read = move |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord| {
            upload::query::upload(view, owner, range.id, &key, upload)
        };
        let range = self.metadata.read_name(target_bucket.space().into(), name, read).await?;
        Ok(range.ok_or_else(deleted_bucket)?.found)
    }

    async fn finish_version(&self, finish: FinishVersion) -> Result<()> {
        let target_bucket = &self.resolve_large(&finish.target, &finish.replica).await?;
        let upload = self.upload_id(target_bucket, &finish.replica.key, finish.replica.version).await?;
        let content = ReplicaContent::Upload { upload, parts: finish.pieces };
        let sealed_key = self.sealed_key_of(target_bucket, finish.replica.key.clone(), upload).await?;
        let commit = Box::pin(self.commit(target_bucket, finish.replica, content));
        match self.keys.commit_under(sealed_key.as_ref(), commit).await? {
            None => Ok(()),
            Some(reason) => Err(Error::new(ErrorKind::Unavailable, reason)),
        }
    }

    async fn commit(
        &self,
        target_bucket: &ReplicaTargetBucket,
        replica: Replica,
        content: ReplicaContent,
    ) -> Result<Option<String>> {
        let put = PutReplica { bucket: target_bucket.bucket, replica, content, quota_bytes: target_bucket.quota_bytes };
        let change = match target_bucket.lost.clone() {
            Some(lost) => OwnerChange::RepairReplica { lost, put },
            None => OwnerChange::PutReplica(put),
        };
        match self.commit_change(target_bucket, change).await? {
            Outcome::ReplicaStands => Ok(None),
            Outcome::ReplicaWanted => Ok(Some("the version was sent without its content".to_owned())),
            outcome => Err(unexpected(&outcome)),
        }
    }

    async fn commit_change(&self, target_bucket: &ReplicaTargetBucket, change: OwnerChange) -> Result<Outcome> {
        let change = Change::Owner { owner: target_bucket.owner, change };
        match self.metadata.commit(change).await? {
            Outcome::Refused(refusal) => Err(refused(&refusal)),
            outcome => Ok(outcome),
        }
    }
}

/// Returns whether the version exists with tags that are not older.
fn exists(view: &dyn MetadataView, space: BucketSpace, (key, version): &NamedVersion, tags_clock: u64) -> Result<bool> {
    let found = object::query::version(view, space.owner, space.bucket, key, VersionSelector::Id(*version))?;
    Ok(found.is_some_and(|(version, _)| version.replication.tags_clock >= tags_clock))
}

fn refused(refusal: &Refusal) -> Error {
    let kind = match refusal {
        Refusal::NoSuchBucket => ErrorKind::NotFound,
        // The upload was aborted by the owner, lost copies, or was overtaken by another sender. The version is offered
        // again.
        Refusal::NoSuchUpload | Refusal::InvalidPart { .. } | Refusal::TooFewCopies => ErrorKind::Unavailable,
        _ => ErrorKind::Conflict,
    };
    Error::new(kind, refusal.to_string())
}

fn unexpected(outcome: &Outcome) -> Error {
    Error::new(ErrorKind::Internal, format!("unexpected outcome: {outcome:?}"))
}
