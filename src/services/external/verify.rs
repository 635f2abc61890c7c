//! Verifies the bytes of an object that is at the source of its bucket, by its ETag and by the source's checksum.
//! Invariant: an object passes if one digest matches, or if none can be computed. A source that does not answer never
//! makes a digest unknown.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use futures::{FutureExt, TryStreamExt};
use onggi_cluster::data::ExternalFault;
use onggi_cluster::metadata::object::checksum::ChecksumHasher;
use onggi_cluster::metadata::object::external::ExternalBody;
use onggi_cluster::metadata::object::{Checksum, ChecksumAlgorithm, ChecksumType, ETag};
use onggi_cluster::remote::{ReadOptions, RemoteError, RemoteErrorKind, RemoteHead, RemoteId, RemoteResult, Remotes};
use onggi_cluster::{ContentStream, Error, ErrorKind, Result};
use tokio::sync::OnceCell;

use crate::external::ExternalService;
use crate::objects::body::BodyHash;
use crate::sources::with_retries;

/// The ranges of this many parts are asked for at once.
const BATCH_PARTS: u16 = 16;
const PARTS_MAX: u16 = 10_000;

/// The object to which a body at a source belongs.
#[derive(Clone, Copy)]
pub(crate) struct WholeObject {
    pub etag: ETag,
    pub bytes: u64,
    pub ignores_etag: bool,
}

/// What the source says about one object. It is asked when a verifier first needs it, and verifiers share the answers.
pub(super) struct Description {
    remotes: Remotes,
    remote: RemoteId,
    body: ExternalBody,
    object: WholeObject,
    digests: OnceCell<Vec<Checksum>>,
    /// The number of parts in the ETag, or 0.
    parts: u16,
    batches: Vec<OnceCell<Vec<Option<Range<u64>>>>>,
}

impl ExternalService {
    /// Returns a verifier at the start of the object, or `None` if the body is not at the source of a bucket.
    pub(crate) async fn verifier(&self, body: &ExternalBody, object: WholeObject) -> Result<Option<Verifier>> {
        let Some(remote) = body.remote else { return Ok(None) };
        let description = self.description(remote, body, object);
        let digests = description.digests.get_or_try_init(|| description.find_digests()).await?;
        let running = digests.iter().cloned().map(Running::new).collect();
        Ok(Some(Verifier { description, running, position: 0, finished_parts: 0, part_end: None }))
    }

    fn description(&self, remote: RemoteId, body: &ExternalBody, object: WholeObject) -> Arc<Description> {
        let mut known = self.descriptions.lock();
        if let Some(description) = known.get(&body.id.version).and_then(std::sync::Weak::upgrade) {
            return description;
        }
        let parts = object.etag.parts.and_then(|parts| u16::try_from(parts).ok());
        let parts = parts.filter(|parts| *parts <= PARTS_MAX).unwrap_or(0);
        let description = Arc::new(Description {
            remotes: self.remotes.clone(),
            remote,
            body: body.clone(),
            object,
            digests: OnceCell::new(),
            parts,
            batches: (0..parts.div_ceil(BATCH_PARTS)).map(|_| OnceCell::new()).collect(),
        });
        known.retain(|_, other| other.strong_count() > 0);
        known.insert(body.id.version, Arc::downgrade(&description));
        description
    }
}

impl Description {
    async fn find_digests(&self) -> Result<Vec<Checksum>> {
        let WholeObject { etag, ignores_etag, .. } = self.object;
        let kind = if etag.parts.is_some() { ChecksumType::Composite } else { ChecksumType::FullObject };
        let from_etag = Checksum { algorithm: ChecksumAlgorithm::Md5, kind, value: etag.md5.to_vec() };
        if self.body.is_etag_md5 {
            return Ok(vec![from_etag]);
        }
        let head = self.head().await?;
        let mut digests: Vec<Checksum> = head.checksum.into_iter().collect();
        if !(ignores_etag || head.has_own_key || etag.is_opaque()) {
            digests.push(from_etag);
        }
        Ok(digests)
    }

    fn etag_at_source(&self) -> String {
        String::from_utf8_lossy(&self.body.locator).into_owned()
    }

    async fn head(&self) -> Result<RemoteHead> {
        let options = ReadOptions { if_match: Some(self.etag_at_source()), wants_checksum: true, ..Default::default() };
        let head = match self.remotes.open(self.remote).await {
            Ok(store) => with_retries(|| store.head(&self.body.id.key, &options)).await,
            Err(error) => Err(error),
        };
        match head {
            Ok(head) => Ok(head),
            Err(error) => Err(self.fault(error).await),
        }
    }

    /// Returns the range of a part, if the source tells it. `index` counts from 0.
    async fn part(&self, index: u16) -> Result<Option<Range<u64>>> {
        let Some(batch) = self.batches.get(usize::from(index / BATCH_PARTS)) else { return Ok(None) };
        let ranges = batch.get_or_try_init(|| self.find_batch(index - index % BATCH_PARTS)).await?;
        Ok(ranges.get(usize::from(index % BATCH_PARTS)).cloned().flatten())
    }

    async fn find_batch(&self, first: u16) -> Result<Vec<Option<Range<u64>>>> {
        let indexes = first..self.parts.min(first + BATCH_PARTS);
        let calls: Vec<_> = indexes.map(|index| self.find_part(index + 1).boxed()).collect();
        let ranges = match try_join_all(calls).await {
            Ok(ranges) => ranges,
            Err(error) => return Err(self.fault(error).await),
        };
        if ranges.contains(&None) {
            // The reason may be that the object has changed.
            self.head().await?;
        }
        Ok(ranges)
    }

    async fn find_part(&self, number: u16) -> RemoteResult<Option<Range<u64>>> {
        let store = self.remotes.open(self.remote).await?;
        let etag = self.etag_at_source();
        with_retries(|| store.part_range(&self.body.id.key, &etag, number)).await
    }

    async fn fault(&self, error: RemoteError) -> Error {
        match error.kind {
            RemoteErrorKind::NotFound | RemoteErrorKind::PreconditionFailed => ExternalFault::Changed.into(),
            _ => ExternalFault::from_remote(&self.remotes, self.remote, error).await.into(),
        }
    }
}

/// One digest that is being computed.
struct Running {
    expected: Checksum,
    /// The hash of the current part, or of the whole object.
    hash: BodyHash<ChecksumHasher>,
    /// The hash of the hashes of the finished parts.
    of_parts: ChecksumHasher,
}

impl Running {
    fn new(expected: Checksum) -> Self {
        let algorithm = expected.algorithm;
        Self { expected, hash: BodyHash::new(ChecksumHasher::new(algorithm)), of_parts: ChecksumHasher::new(algorithm) }
    }

    fn is_composite(&self) -> bool {
        self.expected.kind == ChecksumType::Composite
    }

    async fn finish_part(&mut self) -> Result<()> {
        let next = BodyHash::new(ChecksumHasher::new(self.expected.algorithm));
        let finished = std::mem::replace(&mut self.hash, next).finish().await.map_err(hashing_failed)?;
        self.of_parts.update(&finished.finish().value);
        Ok(())
    }

    async fn matches(self) -> Result<bool> {
        let hasher =
            if self.is_composite() { self.of_parts } else { self.hash.finish().await.map_err(hashing_failed)? };
        Ok(hasher.finish().value == self.expected.value)
    }
}

fn hashing_failed(error: crate::Error) -> Error {
    Error::new(ErrorKind::Internal, error.to_string())
}

/// Takes all bytes of an object in order.
pub(crate) struct Verifier {
    description: Arc<Description>,
    running: Vec<Running>,
    position: u64,
    finished_parts: u16,
    /// Where the current part ends, once that is known.
    part_end: Option<u64>,
}

impl Verifier {
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Returns whether there is a digest to compare.
    pub(super) fn can_fail(&self) -> bool {
        !self.running.is_empty()
    }

    /// Adds the next piece. The last piece fails with `ExternalFault::Damaged` unless the object passes.
    pub(crate) async fn update(&mut self, mut piece: Bytes) -> Result<()> {
        while !piece.is_empty() {
            if self.part_end.is_none() && self.running.iter().any(Running::is_composite) {
                self.begin_part().await?;
            }
            let left_in_part = self.part_end.map_or(u64::MAX, |end| end - self.position);
            let slice = piece.split_to(left_in_part.min(piece.len() as u64) as usize);
            self.position += slice.len() as u64;
            let ends_part = self.part_end == Some(self.position);
            for running in &mut self.running {
                running.hash.update(slice.clone()).await.map_err(hashing_failed)?;
                if ends_part && running.is_composite() {
                    running.finish_part().await?;
                }
            }
            if ends_part {
                self.finished_parts += 1;
                self.part_end = None;
            }
        }
        if self.position < self.description.object.bytes || !self.can_fail() {
            return Ok(());
        }
        for running in std::mem::take(&mut self.running) {
            if running.matches().await? {
                return Ok(());
            }
        }
        Err(ExternalFault::Damaged.into())
    }

    /// Adds a stored piece of the object. It is not read if there is nothing to compare.
    pub(super) async fn read(&mut self, mut pieces: ContentStream) -> Result<()> {
        while self.can_fail()
            && let Some(piece) = pieces.try_next().await?
        {
            self.update(piece).await?;
        }
        Ok(())
    }

    /// Gives up the digests of parts unless the parts cover the object. MinIO's do not if their numbers have gaps.
    async fn begin_part(&mut self) -> Result<()> {
        let range = self.description.part(self.finished_parts).await?;
        let bytes = self.description.object.bytes;
        let is_last = self.finished_parts + 1 == self.description.parts;
        match range {
            Some(Range { start, end }) if start == self.position && start < end && (end == bytes) == is_last => {
                self.part_end = Some(end);
            }
            _ => self.running.retain(|running| !running.is_composite()),
        }
        Ok(())
    }
}
