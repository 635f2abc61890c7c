//! Delivers versions of one bucket to one destination. It decides which versions are sent together, and how many calls
//! are made at once. `rows` decides what happens to their outbox rows.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, TryStreamExt};
use md5::{Digest, Md5};
use onggi_cluster::data::ContentStream;
use onggi_cluster::key_ring::{KeyChoice, KeyFault};
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::bucket::DefaultKey;
use onggi_metadata::command::Change;
use onggi_metadata::field::Field;
use onggi_metadata::id::{BucketId, OwnerKey};
use onggi_metadata::object::{Content, ETag};
use onggi_metadata::outcome::{Outcome, Refusal};
use onggi_metadata::owner_change::OwnerChange;
use onggi_metadata::replication::source::{Source, SourceVersion};
use onggi_metadata::replication::{Destination, PutReplica, Replica, ReplicaContent, SetReplicaTags};
use onggi_types::format::{Encoder, Record};

use crate::link::{RegionCall, RegionMethod};
use crate::message::{PutVersions, SentVersion, Target, VersionsPut};
use crate::ranges::is_divided;
use crate::receiver::{ReplicaEncryption, VersionReceiver};
use crate::sender::content::Section;
use crate::sender::large_transfer::LargeTransfer;
use crate::sender::opaque::verified_md5;
use crate::sender::tasks::run_concurrently;
use crate::sender::tiers::{ObjectTiers, TIER_IS_DOWN};
use crate::sender::{Bucket, RegionSender};

/// Larger versions are sent separately, in pieces that are not sent again after an interruption.
pub const SMALL_BYTES_MAX: u64 = 1 << 20;

/// Maximum size of one call. Together with other calls it is enough for a link with a long round trip, and little
/// enough to be sent again.
const BATCH_BYTES_MAX: u64 = 2 << 20;

const BATCH_VERSIONS_MAX: usize = 128;

/// The most bytes of keys, headers and tags in one call. In MinIO's dialect, a full batch of them would not fit into a
/// message, and the destination would never get it.
const BATCH_RECORD_BYTES_MAX: usize = 1 << 20;

/// Calls for one page that are started at once. `permits` limits how many of them run.
const CALLS_AT_ONCE_MAX: usize = 8;

/// Concurrent copies within the cluster. They share syncs of the log.
const COPIES_AT_ONCE_MAX: usize = 64;

pub struct Delivery<'a> {
    pub sender: &'a RegionSender,
    pub owner: OwnerKey,
    pub owner_name: &'a str,
    pub source: BucketId,
    /// Whether `source` is one of several key ranges.
    pub is_divided: bool,
    pub destination: &'a Destination,
}

/// The result for a version.
#[derive(Debug, PartialEq)]
pub enum DeliveryResult {
    Delivered,
    /// The delivery failed because of the version itself. Other versions may still arrive.
    Failed(String),
    /// The destination accepts nothing at the moment.
    Refused(String),
    /// The transfer failed after the destination had stored further pieces.
    Interrupted(String),
    /// The bytes of the version cannot be read at the moment. Other versions may still arrive.
    Waiting(String),
    /// The transfer continues in a later turn.
    Unfinished,
}

pub type DeliveryResults = Vec<(u64, DeliveryResult)>;

fn is_refused(results: &[(u64, DeliveryResult)]) -> bool {
    results.iter().any(|(_, result)| matches!(result, DeliveryResult::Refused(_) | DeliveryResult::Interrupted(_)))
}

fn is_temporary(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::OutcomeUnknown | ErrorKind::Overloaded | ErrorKind::Full)
}

impl Delivery<'_> {
    /// Delivers the versions, and returns their results by the clocks of their rows. Versions without a result were not
    /// tried, or their result is unknown, and they stay in the outbox.
    pub async fn deliver(&self, sources: Vec<(u64, Source)>) -> DeliveryResults {
        let aliases: HashMap<u64, SentVersion> =
            sources.iter().filter_map(|(clock, source)| Some((*clock, alias_of(source)?))).collect();
        let classes = match self.classes_to_send(&sources).await {
            Ok(classes) => classes,
            Err(error) => {
                let refusal = sources.first().map(|(clock, _)| (*clock, DeliveryResult::Refused(error.to_string())));
                return refusal.into_iter().collect();
            }
        };
        let is_local = self.destination.region.is_empty();
        let (found, sources) = if is_local { (Vec::new(), sources) } else { self.find(sources).await };
        let (held, sources) = if is_local { (Vec::new(), sources) } else { self.hold_back_opaque(sources).await };
        let (calls, at_once) = if is_local {
            (self.copies(sources).await, COPIES_AT_ONCE_MAX)
        } else {
            (self.calls(sources), CALLS_AT_ONCE_MAX)
        };
        let outcomes: Vec<DeliveryResults> = run_concurrently(calls, at_once, |results| is_refused(results)).await;
        let found = found.into_iter().map(|clock| (clock, DeliveryResult::Delivered));
        let mut results: DeliveryResults = outcomes.into_iter().flatten().chain(found).chain(held).collect();
        for batch in results.chunks_mut(BATCH_VERSIONS_MAX) {
            self.send_details(batch, &aliases, "imported id").await;
            self.send_details(batch, &classes, "storage class").await;
        }
        results
    }

    /// Sends the aliases or the classes of delivered versions. A version counts as delivered only when its copy has
    /// them, too.
    async fn send_details(
        &self,
        results: &mut [(u64, DeliveryResult)],
        details: &HashMap<u64, SentVersion>,
        what: &str,
    ) {
        let mut waiting = Vec::new();
        let mut versions = Vec::new();
        for (clock, result) in results {
            if let Some(detail) = details.get(&*clock)
                && *result == DeliveryResult::Delivered
            {
                versions.push(detail.clone());
                waiting.push(result);
            }
        }
        if versions.is_empty() {
            return;
        }
        let put = PutVersions { target: self.target(), versions };
        let failures = match self.call::<VersionsPut>(RegionMethod::PutVersions, put.to_bytes()).await {
            Ok(answer) => answer.failures,
            // Ten failures would make dead letters of versions that only wait for their destination.
            Err(error) if is_temporary(&error) => {
                waiting.into_iter().for_each(|result| *result = DeliveryResult::Refused(error.to_string()));
                return;
            }
            Err(error) => vec![Some(error.to_string()); waiting.len()],
        };
        for (result, failure) in waiting.into_iter().zip(failures) {
            if let Some(reason) = failure {
                *result = DeliveryResult::Failed(format!("it has arrived, but not its {what}: {reason}"));
            }
        }
    }

    /// Returns the copy operations for a destination in this cluster. A copy under the same owner key refers to the
    /// same bytes. If they are plain and the destination encrypts, they are written again, as in another region.
    async fn copies(&self, sources: Vec<(u64, Source)>) -> Vec<BoxFuture<'_, DeliveryResults>> {
        let read = self.sender.metadata.find_bucket(self.source.user(self.owner), &self.destination.bucket).await;
        let refusal = match read {
            Ok(Some((owner, bucket))) => {
                let copy = |(clock, source)| async move { vec![(clock, self.copy(bucket.id, source).await)] }.boxed();
                let encrypts = bucket.encryption.default_key != DefaultKey::None;
                let (plain, shared): (Vec<_>, Vec<_>) =
                    sources.into_iter().partition(|(_, source)| encrypts && is_plain(source));
                // The names of a divided bucket may change their key at any time.
                if owner != self.owner || self.is_divided || is_divided(&bucket) {
                    return self.calls(plain).into_iter().chain(self.rewrites(shared)).collect();
                }
                // An external body is never shared.
                let (external, shared): (Vec<_>, Vec<_>) =
                    shared.into_iter().partition(|(_, source)| is_external(source));
                let written = self.calls(plain).into_iter().chain(self.rewrites(external));
                return written.chain(shared.into_iter().map(copy)).collect();
            }
            Ok(None) => format!("there is no bucket {}", self.destination.bucket),
            Err(error) => error.to_string(),
        };
        let first = sources.into_iter().take(1);
        first
            .map(|(clock, _)| futures::future::ready(vec![(clock, DeliveryResult::Refused(refusal.clone()))]).boxed())
            .collect()
    }

    /// Returns the operations that copy versions to another owner key. References never cross owner keys, so the bytes
    /// are written again, and encrypted like their source.
    fn rewrites(&self, sources: Vec<(u64, Source)>) -> Vec<BoxFuture<'_, DeliveryResults>> {
        let mut by_encryption: Vec<(ReplicaEncryption, Vec<(u64, Source)>)> = Vec::new();
        for (clock, source) in sources {
            let encryption = encryption_of(&source);
            match by_encryption.iter_mut().find(|(known, _)| *known == encryption) {
                Some((_, sources)) => sources.push((clock, source)),
                None => by_encryption.push((encryption, vec![(clock, source)])),
            }
        }
        by_encryption.into_iter().map(|(encryption, sources)| self.rewrite(encryption, sources).boxed()).collect()
    }

    async fn rewrite(&self, encryption: ReplicaEncryption, sources: Vec<(u64, Source)>) -> DeliveryResults {
        let RegionSender { metadata, data, keys, .. } = self.sender.clone();
        let link = Arc::new(VersionReceiver { metadata, data, keys, encryption });
        let sender = RegionSender { link, ..self.sender.clone() };
        let delivery = Delivery { sender: &sender, ..*self };
        let outcomes =
            run_concurrently(delivery.calls(sources), CALLS_AT_ONCE_MAX, |results| is_refused(results)).await;
        outcomes.into_iter().flatten().collect()
    }

    async fn copy(&self, bucket: BucketId, source: Source) -> DeliveryResult {
        let sealed_key = match &source {
            Source::Version(version) => version.sealed_key.clone(),
            Source::Tags { .. } => None,
        };
        let change = match source {
            Source::Tags { key, version, tags } => {
                OwnerChange::SetReplicaTags(SetReplicaTags { bucket, key, version, tags })
            }
            Source::Version(SourceVersion { replica, content, .. }) => {
                let content = match content {
                    Content::Empty => ReplicaContent::None,
                    _ => ReplicaContent::SameAs { bucket: self.source },
                };
                OwnerChange::PutReplica(PutReplica { bucket, replica, content, quota_bytes: None })
            }
        };
        let change = Change::Owner { owner: self.owner, change };
        let commit = Box::pin(async { self.sender.metadata.commit(change).await.map_err(KeyFault::Failed) });
        match self.sender.keys.commit_under(sealed_key.as_ref(), commit).await {
            Ok(Outcome::ReplicaStands) => DeliveryResult::Delivered,
            // The next attempt for this row finds that the version is gone.
            Ok(Outcome::Refused(Refusal::CopySourceGone)) => {
                DeliveryResult::Failed("the version was deleted".to_owned())
            }
            Ok(Outcome::Refused(Refusal::NotVersioned)) => {
                DeliveryResult::Refused(format!("bucket {} has no versioning", self.destination.bucket))
            }
            Ok(outcome) => DeliveryResult::Failed(format!("{outcome:?}")),
            Err(fault @ KeyFault::Missing(_)) => DeliveryResult::Failed(fault.to_string()),
            Err(error) => DeliveryResult::Refused(error.to_string()),
        }
    }

    fn calls(&self, sources: Vec<(u64, Source)>) -> Vec<BoxFuture<'_, DeliveryResults>> {
        let (mut calls, mut batch, mut batch_bytes): (Vec<BoxFuture<'_, DeliveryResults>>, Vec<_>, u64) =
            Default::default();
        let mut batch_record_bytes = 0;
        for (clock, source) in sources {
            let record_bytes = record_bytes(&source);
            let bytes = match source {
                // Reading it as a whole fails at once, with the reason.
                Source::Version(ref version) if version.content.left_out().is_some() => 0,
                Source::Version(version) if version.bytes() > SMALL_BYTES_MAX || !version.parts.is_empty() => {
                    calls.push(self.send_large(clock, version).boxed());
                    continue;
                }
                Source::Version(ref version) => version.bytes(),
                Source::Tags { .. } => 0,
            };
            if batch_bytes + bytes > BATCH_BYTES_MAX
                || batch_record_bytes + record_bytes > BATCH_RECORD_BYTES_MAX
                || batch.len() == BATCH_VERSIONS_MAX
            {
                batch_record_bytes = 0;
                calls.push(self.send_batch(std::mem::take(&mut batch)).boxed());
                batch_bytes = 0;
            }
            batch_bytes += bytes;
            batch_record_bytes += record_bytes;
            batch.push((clock, source));
        }
        if !batch.is_empty() {
            calls.push(self.send_batch(batch).boxed());
        }
        calls
    }

    pub(crate) fn bucket(&self) -> Bucket {
        (self.source.user(self.owner), self.source)
    }

    pub(crate) fn target(&self) -> Target {
        Target { owner: self.owner_name.to_owned(), bucket: self.destination.bucket.clone() }
    }

    pub(crate) async fn call<R: Record>(&self, method: RegionMethod, head: Bytes) -> Result<R> {
        let call = RegionCall { method, head, body: None };
        Ok(R::from_bytes(&self.sender.link.call(&self.destination.region, call).await?)?)
    }

    async fn send_large(&self, clock: u64, source: SourceVersion) -> DeliveryResults {
        vec![(clock, LargeTransfer::new(self, source).send().await)]
    }

    async fn send_batch(&self, batch: Vec<(u64, Source)>) -> DeliveryResults {
        let permits = self.sender.permits.for_region(&self.destination.region);
        // The semaphore is never closed.
        let _permit = permits.batches.acquire().await;
        let mut outcomes = Vec::new();
        let mut clocks = Vec::new();
        let mut versions = Vec::new();
        for (clock, source) in batch {
            let tiers = match &source {
                Source::Version(version) => ObjectTiers::from_version(version),
                Source::Tags { .. } => ObjectTiers::default(),
            };
            let Some(read) = self.sender.unless_tier_is_down(self.bucket(), &tiers, self.read_whole(source)).await
            else {
                outcomes.push((clock, DeliveryResult::Waiting(TIER_IS_DOWN.to_owned())));
                continue;
            };
            match read {
                Ok(version) => {
                    clocks.push(clock);
                    versions.push(version);
                }
                Err(error) if error.kind().is_loss() => {
                    outcomes.push((clock, DeliveryResult::Failed(error.to_string())))
                }
                Err(error) => outcomes.push((clock, DeliveryResult::Waiting(error.to_string()))),
            }
        }
        if versions.is_empty() {
            return outcomes;
        }
        let put = PutVersions { target: self.target(), versions };
        match self.call::<VersionsPut>(RegionMethod::PutVersions, put.to_bytes()).await {
            Ok(VersionsPut { failures }) => {
                let results = failures
                    .into_iter()
                    .map(|failure| failure.map_or(DeliveryResult::Delivered, DeliveryResult::Failed));
                outcomes.extend(clocks.into_iter().zip(results));
            }
            Err(error) => {
                outcomes.extend(clocks.first().map(|clock| (*clock, DeliveryResult::Refused(error.to_string()))))
            }
        }
        outcomes
    }

    async fn read_whole(&self, source: Source) -> Result<SentVersion> {
        let source = match source {
            Source::Tags { key, version, tags } => return Ok(SentVersion::Tags { key, version, tags }),
            Source::Version(source) => source,
        };
        let bytes = source.bytes();
        let pieces: Vec<Bytes> = self.read(&source, &source.content, bytes, 0..bytes).await.try_collect().await?;
        let payload = match <[Bytes; 1]>::try_from(pieces) {
            Ok([only]) => only,
            Err(pieces) => pieces.concat().into(),
        };
        if let Some(object) = &source.replica.object
            && object.etag.is_opaque()
        {
            let body: ContentStream = Box::pin(futures::stream::iter([Ok(payload.clone())]));
            let md5 = verified_md5(body, object.checksum.as_ref()).await?;
            return Ok(SentVersion::Opaque { replica: source.replica.clone(), payload, md5 });
        }
        let replica = replica_with_etag(&source, |etag| ETag { md5: Md5::digest(&payload).into(), ..etag });
        Ok(SentVersion::Whole { replica, payload })
    }

    /// Reads a range of the version's content, or of a part of it. If its named key cannot be opened, the content
    /// counts as lost.
    pub(crate) async fn read(
        &self,
        source: &SourceVersion,
        content: &Content,
        bytes: u64,
        range: Range<u64>,
    ) -> ContentStream {
        let section = Section::new(content, &source.fallbacks, bytes, range);
        let Some(sealed_key) = &source.sealed_key else { return section.read(&self.sender.data, None) };
        match self.sender.keys.open(sealed_key).await {
            Ok(key) => section.read(&self.sender.data, Some(&key)),
            Err(fault) => Box::pin(futures::stream::iter([Err(fault.into_error(ErrorKind::NotFound))])),
        }
    }
}

fn encryption_of(source: &Source) -> ReplicaEncryption {
    let Source::Version(version) = source else { return ReplicaEncryption::Plain };
    let is_encrypted = version.content.is_encrypted() || version.parts.iter().any(|part| part.content.is_encrypted());
    match &version.sealed_key {
        Some(sealed_key) => ReplicaEncryption::Named(KeyChoice::from_sealed_key(sealed_key)),
        None if is_encrypted => ReplicaEncryption::Cluster,
        None => ReplicaEncryption::Plain,
    }
}

/// Returns the size of a version in a message, without its payload.
fn record_bytes(source: &Source) -> usize {
    let mut encoder = Encoder::new();
    match source {
        Source::Version(version) => version.replica.write(&mut encoder),
        Source::Tags { tags, .. } => tags.write(&mut encoder),
    }
    encoder.len()
}

fn alias_of(source: &Source) -> Option<SentVersion> {
    let Source::Version(SourceVersion { replica, alias: Some(alias), .. }) = source else { return None };
    Some(SentVersion::Alias { key: replica.key.clone(), version: replica.version, alias: *alias })
}

/// Returns whether some bytes of the version are stored without encryption.
fn is_plain(source: &Source) -> bool {
    let Source::Version(version) = source else { return false };
    contents_of(version)
        .any(|content| !matches!(content, Content::Empty | Content::Parts { .. }) && !content.is_encrypted())
}

fn is_external(source: &Source) -> bool {
    let Source::Version(version) = source else { return false };
    contents_of(version).any(|content| content.external().is_some())
}

fn contents_of(version: &SourceVersion) -> impl Iterator<Item = &Content> {
    version.parts.iter().map(|part| &part.content).chain([&version.content])
}

/// Returns the replica to send. The destination refuses an ETag that does not follow from the bytes, and a version that
/// was imported may have such an ETag. Its replica gets the one that `recompute` returns.
pub fn replica_with_etag(source: &SourceVersion, recompute: impl FnOnce(ETag) -> ETag) -> Replica {
    let mut replica = source.replica.clone();
    let Some(object) = &mut replica.object else { return replica };
    let is_unverified = contents_of(source).filter_map(Content::external).any(|body| body.is_etag_md5);
    let is_imported = source.has_origin || source.content.external().is_some();
    // Parts are verified by their own MD5s, and an empty body has nothing to verify.
    let needs_no_etag = object.etag.parts.is_some() || object.bytes == 0;
    if (is_imported || needs_no_etag) && !is_unverified && !object.etag.is_opaque() {
        object.etag = recompute(object.etag);
    }
    replica
}
