//! Computes the digests of a file whose bytes arrive in pieces, in several requests and on several nodes. Every file
//! gets MD5, CRC32C and Dropbox's content hash (the SHA-256 over the SHA-256 of each 4 MiB). This module also defines
//! the format in which an unfinished hash passes from one node to the next.
//!
//! Invariant: every byte is hashed once, when it arrives. No upload reads stored data again.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use crc_fast::CrcAlgorithm;
use futures::TryStreamExt;
use futures::future::{BoxFuture, FutureExt, Shared};
use md5::Md5;
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::object::ETag;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::{EntryKind, RevisionRecord};
use onggi_formats::content_hash::hash_blocks;
use onggi_tasks::spawn;
use onggi_types::format::{Decoder, Encoder, Record};
use parking_lot::Mutex;
use sha2::digest::common::hazmat::{SerializableState, SerializedState};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use crate::drive::DriveService;
use crate::drive::actor::Actor;
use crate::drive::entries::Entry;
use crate::error::{Error, Result};
use crate::objects::body::{BodyHash, RunningHash};

pub use onggi_formats::content_hash::BLOCK_BYTES;

/// Digests of a whole file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContentDigests {
    pub bytes: u64,
    /// `None` if the pieces were uploaded concurrently, because MD5s cannot be combined.
    pub md5: Option<[u8; 16]>,
    pub crc32c: u32,
    pub content_hash: [u8; 32],
}

/// The running hash of a file, from its first byte up to the bytes received so far.
#[derive(Clone)]
pub struct ContentHash {
    bytes: u64,
    md5: Md5,
    crc: RunningCrc,
    block: Sha256,
    whole: Sha256,
}

impl Record for ContentHash {
    const NAME: &'static str = "running content hash";
    const VERSION: u8 = 1;

    fn encode_fields(&self, encoder: &mut Encoder) {
        encoder.u64(self.bytes).u32(self.crc.value());
        encoder.raw(&SerializableState::serialize(&self.md5));
        encoder.raw(&SerializableState::serialize(&self.block));
        encoder.raw(&SerializableState::serialize(&self.whole));
    }

    fn decode_fields(_: u8, decoder: &mut Decoder<'_>) -> onggi_types::error::Result<Self> {
        Ok(Self {
            bytes: decoder.u64()?,
            crc: RunningCrc::resume(decoder.u32()?),
            md5: decode_hasher(decoder)?,
            block: decode_hasher(decoder)?,
            whole: decode_hasher(decoder)?,
        })
    }
}

impl Default for ContentHash {
    fn default() -> Self {
        Self { bytes: 0, md5: Md5::new(), crc: RunningCrc::resume(0), block: Sha256::new(), whole: Sha256::new() }
    }
}

impl RunningHash for ContentHash {
    fn update(&mut self, piece: &[u8]) {
        self.md5.update(piece);
        self.crc.update(piece);
        let whole = &mut self.whole;
        hash_blocks(&mut self.block, self.bytes, piece, |digest| whole.update(digest));
        self.bytes += piece.len() as u64;
    }
}

impl ContentHash {
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub fn finish(mut self) -> ContentDigests {
        if !self.bytes.is_multiple_of(BLOCK_BYTES) {
            self.whole.update(self.block.finalize());
        }
        ContentDigests {
            bytes: self.bytes,
            md5: Some(self.md5.finalize().into()),
            crc32c: self.crc.value(),
            content_hash: self.whole.finalize().into(),
        }
    }
}

fn decode_hasher<H: SerializableState>(decoder: &mut Decoder<'_>) -> onggi_types::error::Result<H> {
    let mut state = SerializedState::<H>::default();
    let bytes = state.len();
    state.copy_from_slice(decoder.raw(bytes)?);
    H::deserialize(&state).map_err(|_| onggi_types::error::Error::corrupt("decode: not the state of a hash"))
}

/// A resumable CRC32C: the final value for earlier bytes, and a running digest of later ones. Only final values can be
/// combined independently of the library that computes them.
#[derive(Clone)]
struct RunningCrc {
    before: u32,
    since: crc_fast::Digest,
}

impl RunningCrc {
    fn resume(before: u32) -> Self {
        Self { before, since: crc_fast::Digest::new(CrcAlgorithm::Crc32Iscsi) }
    }

    fn update(&mut self, piece: &[u8]) {
        self.since.update(piece);
    }

    fn value(&self) -> u32 {
        combine_crcs(self.before, self.since.finalize() as u32, self.since.get_amount())
    }
}

fn combine_crcs(first: u32, second: u32, second_bytes: u64) -> u32 {
    crc_fast::checksum_combine(CrcAlgorithm::Crc32Iscsi, first.into(), second.into(), second_bytes) as u32
}

/// Digests of one piece of a file that is uploaded concurrently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PieceDigests {
    pub bytes: u64,
    pub md5: [u8; 16],
    pub crc32c: u32,
    /// SHA-256 of each block, including an incomplete last one.
    pub blocks: Vec<[u8; 32]>,
}

impl Record for PieceDigests {
    const NAME: &'static str = "digests of a piece";
    const VERSION: u8 = 1;

    fn encode_fields(&self, encoder: &mut Encoder) {
        encoder.u64(self.bytes).u32(self.crc32c).raw(&self.md5);
        encoder.list(&self.blocks, |encoder, digest| {
            encoder.raw(digest);
        });
    }

    fn decode_fields(_: u8, decoder: &mut Decoder<'_>) -> onggi_types::error::Result<Self> {
        Ok(Self {
            bytes: decoder.u64()?,
            crc32c: decoder.u32()?,
            md5: decoder.array()?,
            blocks: decoder.list(Decoder::array)?,
        })
    }
}

/// The running hash of one piece of a concurrent upload.
#[derive(Default)]
pub struct PieceHash {
    bytes: u64,
    md5: Md5,
    crc: RunningCrc,
    block: Sha256,
    blocks: Vec<[u8; 32]>,
}

impl Default for RunningCrc {
    fn default() -> Self {
        Self::resume(0)
    }
}

impl RunningHash for PieceHash {
    fn update(&mut self, piece: &[u8]) {
        self.md5.update(piece);
        self.crc.update(piece);
        let blocks = &mut self.blocks;
        hash_blocks(&mut self.block, self.bytes, piece, |digest| blocks.push(digest));
        self.bytes += piece.len() as u64;
    }
}

impl PieceHash {
    pub fn finish(mut self) -> PieceDigests {
        if !self.bytes.is_multiple_of(BLOCK_BYTES) {
            self.blocks.push(self.block.finalize().into());
        }
        let md5 = self.md5.finalize().into();
        let crc32c = self.crc.value();
        PieceDigests { bytes: self.bytes, md5, crc32c, blocks: self.blocks }
    }
}

impl PieceDigests {
    /// Returns the digests of the file that consists of these pieces, in this order. Only the last one may end within a
    /// block.
    pub fn combine<'a>(pieces: impl IntoIterator<Item = &'a Self>) -> ContentDigests {
        let mut bytes = 0;
        let mut crc32c = 0;
        let mut whole = Sha256::new();
        for piece in pieces {
            bytes += piece.bytes;
            crc32c = combine_crcs(crc32c, piece.crc32c, piece.bytes);
            piece.blocks.iter().for_each(|digest| whole.update(digest));
        }
        ContentDigests { bytes, md5: None, crc32c, content_hash: whole.finalize().into() }
    }

    /// Returns an ETag like that of a multipart upload in S3: the MD5 of the MD5s, and the number of pieces.
    pub fn etag(pieces: &[Self]) -> ETag {
        let mut md5 = Md5::new();
        pieces.iter().for_each(|piece| md5.update(piece.md5));
        ETag { md5: md5.finalize().into(), parts: u32::try_from(pieces.len()).ok() }
    }
}

// Late hashes: the content hash of files that were stored without one, computed from the stored data. Such files came
// through S3, in parts of any size; files from the drive API have the hash in their records (`content_hash`). The code
// below caches the hashes that this node has computed, and limits the concurrent computations and how long a request
// waits. Invariant: a computation continues even if nobody waits for it, so that a repeated request makes progress.
// Only hashes are kept.

/// The longest wait for a hash. Clients time out after 100 s, and should be told to retry before that.
const WAIT_MAX: Duration = Duration::from_secs(20);

/// The most concurrent computations. Each reads as fast as it can and takes half a core.
const CONCURRENT_COMPUTATIONS_MAX: usize = 2;

/// Maximum number of computed and pending hashes, about 300 bytes each. It is more than a page of any listing has. When
/// it is reached, computed ones are dropped, and computed again when they are needed.
const CACHED_MAX: usize = 20_000;

/// User, entry, revision and the digest of its ETag. The content of a revision never changes, but a drive that is deleted
/// and created again uses the same numbers.
type Key = (UserId, EntryId, u64, [u8; 16]);

/// A hash that is being computed. The result is `None` if the file could not be read.
type PendingHash = Shared<BoxFuture<'static, Option<[u8; 32]>>>;

/// The cache of computed and pending hashes. It is cheap to clone.
#[derive(Clone)]
pub(crate) struct LateHashes {
    cache: Arc<Mutex<HashMap<Key, PendingHash>>>,
    permits: Arc<Semaphore>,
}

impl Default for LateHashes {
    fn default() -> Self {
        Self { cache: Arc::default(), permits: Arc::new(Semaphore::new(CONCURRENT_COMPUTATIONS_MAX)) }
    }
}

impl DriveService {
    /// Sets the content hash of every file in `entries`. Returns `HashPending` if some are not computed yet.
    pub async fn fill_content_hashes(
        &self,
        actor: &Actor,
        entries: impl IntoIterator<Item = &mut Entry>,
    ) -> Result<()> {
        let deadline = Instant::now() + WAIT_MAX;
        let mut missing = Vec::new();
        for entry in entries {
            let id = entry.record.id;
            if let EntryKind::File(file) = &mut entry.record.kind
                && file.head.content_hash.is_none()
            {
                missing
                    .push((self.late_hash(actor, id, file.head.rev, file.head.etag.md5)?, &mut file.head.content_hash));
            }
        }
        for (hash, slot) in missing {
            *slot = Some(self.wait_for(hash, deadline).await?);
        }
        Ok(())
    }

    /// Sets the content hash of one revision, which need not be the head.
    pub async fn fill_content_hash(&self, actor: &Actor, entry: &Entry, revision: &mut RevisionRecord) -> Result<()> {
        if revision.content_hash.is_none() {
            let hash = self.late_hash(actor, entry.record.id, revision.rev, revision.etag.md5)?;
            revision.content_hash = Some(self.wait_for(hash, Instant::now() + WAIT_MAX).await?);
        }
        Ok(())
    }

    async fn wait_for(&self, hash: PendingHash, deadline: Instant) -> Result<[u8; 32]> {
        match timeout_at(deadline, hash).await {
            Ok(hash) => hash.ok_or(Error::Vanished),
            Err(_elapsed) => Err(Error::HashPending),
        }
    }

    /// Returns the cached computation of a hash, or starts it. Fails with `HashPending` if too many hashes are pending.
    fn late_hash(&self, actor: &Actor, entry: EntryId, rev: u64, digest: [u8; 16]) -> Result<PendingHash> {
        let key = (actor.principal.user, entry, rev, digest);
        let mut cache = self.late_hashes.cache.lock();
        match cache.get(&key) {
            // A failed computation is repeated.
            Some(pending) if pending.peek() != Some(&None) => return Ok(pending.clone()),
            _ => {}
        }
        if cache.len() >= CACHED_MAX {
            cache.retain(|_, pending| pending.peek().is_none());
        }
        if cache.len() >= CACHED_MAX {
            return Err(Error::HashPending);
        }
        let service = self.clone();
        let actor = actor.clone();
        let computed = spawn(async move {
            let _permit = service.late_hashes.permits.acquire().await.ok()?;
            let hash = service.hash_stored(&actor, entry, rev).await;
            hash.inspect_err(|error| tracing::warn!(%error, entry = entry.0, rev, "content hash not computed")).ok()
        });
        let pending = computed.map(|done| done.ok().flatten()).boxed().shared();
        // `peek` only shows a result after the shared future was polled.
        spawn(pending.clone());
        cache.insert(key, pending.clone());
        Ok(pending)
    }

    async fn hash_stored(&self, actor: &Actor, entry: EntryId, rev: u64) -> Result<[u8; 32]> {
        let file = self.file(actor, At::Entry(entry), Some(rev)).await?;
        let mut pieces = self.read_file(&file, 0..file.revision.bytes).await?.into_pieces();
        let mut hash = BodyHash::new(ContentHash::default());
        while let Some(piece) = pieces.try_next().await.map_err(Error::Body)? {
            hash.update(piece).await?;
        }
        Ok(hash.finish().await?.finish().content_hash)
    }
}

#[cfg(test)]
mod content_hash_test;
