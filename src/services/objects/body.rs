//! The body of an upload, as an API passes it to the services, and the client's claims about it. Each API decodes its
//! own framing on the wire.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use onggi_cluster::BlobWriter;
use onggi_cluster::metadata::object::checksum::ChecksumHasher;
use onggi_cluster::metadata::object::command::NewContent;
use onggi_cluster::metadata::object::opaque::{self, ETagMode};
use onggi_cluster::metadata::object::{Checksum, ChecksumAlgorithm, ChecksumType};
use onggi_storage_engine::md5::Md5Stream;
use onggi_tasks::{Task, spawn_blocking};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::error::{BoxError, Digest, Error, Result};
use crate::fresh;

pub struct Body {
    pub pieces: BoxStream<'static, Result<BodyPiece, BoxError>>,
    /// The announced length. A body of another length is incomplete.
    pub bytes: Option<u64>,
    pub claims: BodyClaims,
}

pub enum BodyPiece {
    Data(Bytes),
    /// The checksum that follows the data, if `ChecksumClaim::Trailer` announced one.
    Trailer(Checksum),
}

/// Claims of the client. Each is verified before anything is committed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BodyClaims {
    pub md5: Option<[u8; 16]>,
    pub checksum: ChecksumClaim,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub enum ChecksumClaim {
    #[default]
    None,
    Value(Checksum),
    /// The checksum follows the data, in a trailer.
    Trailer(ChecksumAlgorithm),
    /// Only the algorithm is known, as in a copy. The checksum is computed but not verified.
    Algorithm(ChecksumAlgorithm),
}

impl ChecksumClaim {
    pub fn algorithm(&self) -> Option<ChecksumAlgorithm> {
        match self {
            Self::None => None,
            Self::Value(checksum) => Some(checksum.algorithm),
            Self::Trailer(algorithm) | Self::Algorithm(algorithm) => Some(*algorithm),
        }
    }
}

// Hashes a body while it streams in. A small body is hashed in place, and a large one in batches on a blocking thread,
// so that hashing overlaps with receiving and with writing to disk. No thread waits for a slow client. Invariant: at
// most one batch is being hashed, one waits and one is being filled, so memory is bounded.

/// The size of a batch. SHA-256 needs about 0.3 ms for it, which is several times the cost of handing it to another
/// thread.
const BATCH_BYTES: usize = 512 * 1024;

/// One batch waits while another is hashed, so that the hashing thread can continue with it. If batches were handed
/// over one by one, each would wake two threads (0.4 ms on a virtual machine, a fifth of the throughput of a stream).
const BATCHES_MAX: usize = 2;

/// Up to this size, hashing is faster than handing the data to another thread.
const IN_PLACE_BYTES_MAX: usize = 64 * 1024;

#[derive(Clone, Debug, PartialEq)]
pub struct Digests {
    pub md5: Option<[u8; 16]>,
    pub checksum: Option<Checksum>,
}

/// A hash that is computed piece by piece.
pub trait RunningHash: Send + 'static {
    fn update(&mut self, piece: &[u8]);

    fn update_all(&mut self, pieces: &[Bytes]) {
        pieces.iter().for_each(|piece| self.update(piece));
    }
}

impl RunningHash for ChecksumHasher {
    fn update(&mut self, piece: &[u8]) {
        Self::update(self, piece);
    }
}

pub struct BodyHash<H> {
    shared: Arc<Shared<H>>,
    /// The last thread that was started for this body.
    job: Option<Task<()>>,
    batch: Vec<Bytes>,
    batch_bytes: usize,
}

struct Shared<H> {
    work: Mutex<Work<H>>,
    /// Permits for batches that wait or are being hashed.
    batch_permits: Semaphore,
}

struct Work<H> {
    /// The hash state. It is `None` while a thread is hashing.
    hash: Option<Box<H>>,
    waiting: VecDeque<Vec<Bytes>>,
}

impl<H: RunningHash> BodyHash<H> {
    pub fn new(hash: H) -> Self {
        let work = Work { hash: Some(Box::new(hash)), waiting: VecDeque::new() };
        let shared = Shared { work: Mutex::new(work), batch_permits: Semaphore::new(BATCHES_MAX) };
        Self { shared: Arc::new(shared), job: None, batch: Vec::new(), batch_bytes: 0 }
    }

    /// Adds a piece. It waits only if a whole batch is ready and two others are not hashed yet.
    pub async fn update(&mut self, piece: Bytes) -> Result<()> {
        self.batch_bytes += piece.len();
        self.batch.push(piece);
        if self.batch_bytes < BATCH_BYTES {
            return Ok(());
        }
        match self.shared.batch_permits.acquire().await {
            // The thread returns the permit when it has hashed the batch.
            Ok(permit) => permit.forget(),
            Err(_closed) => return Err(Error::Hashing),
        }
        let batch = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        if let Some(hash) = self.shared.enqueue(batch) {
            let shared = self.shared.clone();
            self.job = Some(spawn_blocking(move || shared.hash_all(hash)));
        }
        Ok(())
    }

    /// Returns the hash of all data.
    pub async fn finish(mut self) -> Result<H> {
        if let Some(job) = self.job.take() {
            job.await.map_err(|_panic| Error::Hashing)?;
        }
        let mut hash = self.shared.work.lock().hash.take().ok_or(Error::Hashing)?;
        if self.batch_bytes <= IN_PLACE_BYTES_MAX {
            hash.update_all(&self.batch);
            return Ok(*hash);
        }
        let job = spawn_blocking(move || {
            hash.update_all(&self.batch);
            *hash
        });
        job.await.map_err(|_panic| Error::Hashing)
    }
}

impl<H: RunningHash> Shared<H> {
    /// Queues a batch. If no thread is hashing this body, returns the hash state, and the caller must start a thread
    /// with it.
    fn enqueue(&self, batch: Vec<Bytes>) -> Option<Box<H>> {
        let mut work = self.work.lock();
        work.waiting.push_back(batch);
        work.hash.take()
    }

    /// Hashes the waiting batches, and then puts the hash state back for the next thread. This function blocks.
    fn hash_all(&self, mut hash: Box<H>) {
        // A panic must not leave `update` waiting for a permit.
        let _guard = CloseOnPanic(&self.batch_permits);
        loop {
            let batch = {
                let mut work = self.work.lock();
                match work.waiting.pop_front() {
                    Some(batch) => batch,
                    None => {
                        work.hash = Some(hash);
                        return;
                    }
                }
            };
            hash.update_all(&batch);
            self.batch_permits.add_permits(1);
        }
    }
}

struct CloseOnPanic<'a>(&'a Semaphore);

impl Drop for CloseOnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.close();
        }
    }
}

/// Hashes of an object: MD5 and one of Amazon's checksums. Either may be left out.
struct ObjectHash {
    md5: Option<Md5Stream>,
    checksum: RunningChecksum,
}

enum RunningChecksum {
    None,
    /// The checksum is the MD5 itself.
    Md5,
    /// A checksum that is fast enough to run in the connection's task, where the bytes are still in the processor's
    /// cache.
    InPlace(Box<ChecksumHasher>),
    OnThread(BodyHash<ChecksumHasher>),
}

impl RunningChecksum {
    fn new(algorithm: ChecksumAlgorithm) -> Self {
        use ChecksumAlgorithm::{Crc32, Crc32c, Crc64Nvme, Md5, Sha1, Sha256, Sha512, XxHash3, XxHash64, XxHash128};
        match algorithm {
            Md5 => Self::Md5,
            Crc32 | Crc32c | Crc64Nvme | XxHash64 | XxHash3 | XxHash128 => {
                Self::InPlace(Box::new(ChecksumHasher::new(algorithm)))
            }
            Sha1 | Sha256 | Sha512 => Self::OnThread(BodyHash::new(ChecksumHasher::new(algorithm))),
        }
    }
}

impl ObjectHash {
    fn new(algorithm: Option<ChecksumAlgorithm>, needs_md5: bool) -> Self {
        let has_md5 = needs_md5 || algorithm == Some(ChecksumAlgorithm::Md5);
        let checksum = algorithm.map_or(RunningChecksum::None, RunningChecksum::new);
        Self { md5: has_md5.then(Md5Stream::default), checksum }
    }

    async fn update(&mut self, piece: &Bytes) -> Result<()> {
        match &mut self.checksum {
            RunningChecksum::None | RunningChecksum::Md5 => {}
            RunningChecksum::InPlace(checksum) => checksum.update(piece),
            RunningChecksum::OnThread(checksum) => checksum.update(piece.clone()).await?,
        }
        if let Some(md5) = &mut self.md5 {
            md5.update(piece.clone()).await.map_err(|_| Error::Hashing)?;
        }
        Ok(())
    }

    async fn finish(self) -> Result<Digests> {
        let md5 = match self.md5 {
            Some(md5) => Some(md5.finish().await.map_err(|_| Error::Hashing)?),
            None => None,
        };
        let checksum = match self.checksum {
            RunningChecksum::None => None,
            RunningChecksum::Md5 => {
                let algorithm = ChecksumAlgorithm::Md5;
                let kind = ChecksumType::FullObject;
                md5.map(|md5| Checksum { algorithm, kind, value: md5.to_vec() })
            }
            RunningChecksum::InPlace(checksum) => Some(checksum.finish()),
            RunningChecksum::OnThread(checksum) => Some(checksum.finish().await?.finish()),
        };
        Ok(Digests { md5, checksum })
    }
}

// Receives a request body: hashes each piece, passes it to the writer, and finally verifies the claims of the client.
// Invariant: a body that is too short, too long or not what was claimed is an error, so it is never committed.

/// A body that is stored (or is part of the command), and can be committed.
pub(crate) struct ReceivedBody {
    pub content: NewContent,
    /// The MD5, or an opaque digest if the MD5 was left out.
    pub md5: [u8; 16],
    /// `None` only with `ETagMode::Opaque`.
    pub checksum: Option<Checksum>,
}

/// The checksum that S3 stores if the client sends none.
const CHECKSUM_DEFAULT: ChecksumAlgorithm = ChecksumAlgorithm::Crc64Nvme;

/// Receives a body into `writer`, and verifies the client's claims. The checksum uses the algorithm that the client
/// claims, or else `upload_algorithm`, or else the default. With `ETagMode::Opaque`, only the hashes that the client
/// has asked for are computed.
pub(crate) async fn receive(
    mut body: Body,
    mut writer: BlobWriter,
    upload_algorithm: Option<ChecksumAlgorithm>,
    etag_mode: ETagMode,
) -> Result<ReceivedBody> {
    let requested = body.claims.checksum.algorithm().or(upload_algorithm);
    let mut hash = match etag_mode {
        ETagMode::Md5 => ObjectHash::new(requested.or(Some(CHECKSUM_DEFAULT)), true),
        // The MD5 of an empty body costs nothing, and some programs recognize the markers of folders by it.
        ETagMode::Opaque => ObjectHash::new(requested, body.claims.md5.is_some() || body.bytes == Some(0)),
    };
    let mut received = 0;
    let mut trailer = None;
    while let Some(piece) = body.pieces.next().await {
        match piece.map_err(Error::Body)? {
            BodyPiece::Data(bytes) => {
                received += bytes.len() as u64;
                hash.update(&bytes).await?;
                writer.push(bytes).await?;
            }
            BodyPiece::Trailer(checksum) => trailer = Some(checksum),
        }
    }
    if let Some(expected) = body.bytes.filter(|&expected| expected != received) {
        return Err(Error::BodyIncomplete { expected, received });
    }
    // The last batch is hashed while the disk syncs.
    let (digests, content) = futures::join!(hash.finish(), writer.finish());
    let digests = digests?;
    verify(&body.claims, trailer.as_ref(), &digests)?;
    let md5 = digests.md5.unwrap_or_else(random_digest);
    Ok(ReceivedBody { content: content?, md5, checksum: digests.checksum })
}

fn random_digest() -> [u8; 16] {
    let mut random = [0; 16];
    fresh::fill(&mut random);
    opaque::digest(random)
}

fn verify(claims: &BodyClaims, trailer: Option<&Checksum>, digests: &Digests) -> Result<()> {
    if claims.md5.is_some() && claims.md5 != digests.md5 {
        return Err(Error::DigestMismatch(Digest::ContentMd5));
    }
    let claimed = match &claims.checksum {
        ChecksumClaim::None | ChecksumClaim::Algorithm(_) => return Ok(()),
        ChecksumClaim::Value(checksum) => Some(checksum),
        ChecksumClaim::Trailer(_) => trailer,
    };
    let is_equal =
        claimed.zip(digests.checksum.as_ref()).is_some_and(|(claimed, computed)| claimed.value == computed.value);
    match claims.checksum.algorithm() {
        Some(algorithm) if !is_equal => Err(Error::DigestMismatch(Digest::Checksum(algorithm))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use md5::Digest;
    use md5::Md5;
    use onggi_cluster::metadata::object::ChecksumAlgorithm;
    use onggi_cluster::metadata::object::checksum::ChecksumHasher;

    use crate::objects::body::{BATCH_BYTES, IN_PLACE_BYTES_MAX, ObjectHash};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn batches_hash_like_one_piece() {
        let whole: Vec<u8> = (0..7 * BATCH_BYTES + 17).map(|at| (at * 7 + at / 255) as u8).collect();
        let expected = hex::encode(Md5::digest(&whole));
        let of_whole = |algorithm| {
            let mut hasher = ChecksumHasher::new(algorithm);
            hasher.update(&whole);
            hasher.finish()
        };
        let algorithms = [ChecksumAlgorithm::Sha256, ChecksumAlgorithm::Md5, ChecksumAlgorithm::Crc64Nvme];
        for (piece_bytes, algorithm) in
            [1000, IN_PLACE_BYTES_MAX, BATCH_BYTES, whole.len()].into_iter().zip(algorithms.into_iter().cycle())
        {
            let mut hash = ObjectHash::new(Some(algorithm), true);
            for piece in whole.chunks(piece_bytes) {
                hash.update(&Bytes::copy_from_slice(piece)).await.unwrap();
            }
            let digests = hash.finish().await.unwrap();
            assert_eq!(hex::encode(digests.md5.unwrap()), expected);
            assert_eq!(digests.checksum, Some(of_whole(algorithm)));
        }
    }
}
