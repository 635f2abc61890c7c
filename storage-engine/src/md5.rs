//! MD5 of several bodies at once. One MD5 can use only part of a core, because each block depends on the one before.
//! AVX2 computes eight hashes in the time of one and a half, so bodies that arrive together are hashed together. This
//! module decides which thread hashes, and when. Without AVX2 (`lanes`), and for a body that arrives alone, `md5-simd`
//! does the hashing.
//!
//! Invariant: only one thread at a time hashes a body, and a body holds at most `BATCHES_MAX` batches plus one that is
//! being filled.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use md5_simd::hazmat::compress_blocks;
use onggi_types::error::{Error, ErrorKind, Result};
use parking_lot::{Condvar, Mutex};
use tokio::sync::Semaphore;

const BLOCK_BYTES: usize = 64;

/// Bodies that are hashed at once: an AVX2 register has eight numbers of 32 bits.
const LANES: usize = 8;

/// Bodies up to this size are hashed by the caller, which takes less time than waking another thread and being woken by
/// it.
const IN_PLACE_BYTES_MAX: usize = 128 << 10;

/// All batches have the same size, so that the batches of several bodies end together.
const BATCH_BYTES: usize = 512 << 10;

/// Hashing begins when one body has this many batches, which gives the other bodies time to fill their lanes.
const BATCHES_DUE: usize = 3;

/// The most queued batches of a body. One more than `BATCHES_DUE`, so that the body keeps arriving while they are
/// hashed.
const BATCHES_MAX: u32 = BATCHES_DUE as u32 + 1;

fn compress(state: &mut [u32; 4], blocks: &[[u8; BLOCK_BYTES]]) {
    compress_blocks(state, blocks.as_flattened());
}

/// MD5 of the bytes so far.
#[derive(Clone, Copy)]
struct Md5State {
    state: [u32; 4],
    /// The first `bytes % 64` bytes are waiting for the rest of their block.
    partial: [u8; BLOCK_BYTES],
    bytes: u64,
}

impl Default for Md5State {
    fn default() -> Self {
        let state = [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476];
        Self { state, partial: [0; BLOCK_BYTES], bytes: 0 }
    }
}

impl Md5State {
    fn update(&mut self, input: &[u8]) {
        let (blocks, rest) = self.complete_partial(input).as_chunks();
        compress(&mut self.state, blocks);
        self.bytes += (blocks.len() * BLOCK_BYTES) as u64;
        self.append_partial(rest);
    }

    fn finish(mut self) -> [u8; 16] {
        let bits = self.bytes.wrapping_mul(8);
        let used = self.partial_bytes();
        let zeros = if used < 56 { 55 - used } else { 119 - used };
        let mut padding = [0; 2 * BLOCK_BYTES];
        padding[0] = 0x80;
        padding[1 + zeros..9 + zeros].copy_from_slice(&bits.to_le_bytes());
        self.update(&padding[..9 + zeros]);
        let mut digest = [0; 16];
        digest.as_chunks_mut().0.iter_mut().zip(self.state).for_each(|(to, word)| *to = word.to_le_bytes());
        digest
    }

    fn partial_bytes(&self) -> usize {
        (self.bytes % BLOCK_BYTES as u64) as usize
    }

    /// Fills the partial block from `input`, hashes it if it is complete, and returns the remaining bytes.
    fn complete_partial<'a>(&mut self, input: &'a [u8]) -> &'a [u8] {
        let used = self.partial_bytes();
        if used == 0 {
            return input;
        }
        let (head, rest) = input.split_at(input.len().min(BLOCK_BYTES - used));
        self.append_partial(head);
        if self.partial_bytes() == 0 {
            compress(&mut self.state, &[self.partial]);
        }
        rest
    }

    /// Appends `input` to the partial block, into which it must fit.
    fn append_partial(&mut self, input: &[u8]) {
        let used = self.partial_bytes();
        self.partial[used..used + input.len()].copy_from_slice(input);
        self.bytes += input.len() as u64;
    }
}

/// The MD5 of a body that is arriving. Other threads compute it, and none of them waits for a slow client.
pub struct Md5Stream {
    hashers: Arc<Hashers>,
    body: Arc<Body>,
    batch: Vec<Bytes>,
    batch_bytes: usize,
    bytes: u64,
}

struct Body {
    state: Mutex<BodyHashState>,
    /// Permits for batches that wait or are being hashed. Closed if a thread panicked.
    permits: Semaphore,
}

#[derive(Default)]
struct BodyHashState {
    md5: Md5State,
    /// Batches that are not hashed yet. A thread may be hashing the first. Unless this is empty, the body is either
    /// held by a thread or in the queue.
    batches: VecDeque<Vec<Bytes>>,
    has_ended: bool,
}

impl BodyHashState {
    fn is_due(&self) -> bool {
        self.batches.len() >= if self.has_ended { 1 } else { BATCHES_DUE }
    }
}

impl Default for Md5Stream {
    fn default() -> Self {
        static HASHERS: LazyLock<Arc<Hashers>> = LazyLock::new(|| {
            let cores = std::thread::available_parallelism().map_or(1, usize::from);
            // Lanes only fill if bodies wait for a thread. The other cores serve connections and disks.
            Hashers::start(if lanes::are_available() { cores.div_ceil(2) } else { cores })
        });
        Self::with_hashers(HASHERS.clone())
    }
}

impl Md5Stream {
    fn with_hashers(hashers: Arc<Hashers>) -> Self {
        let body = Arc::new(Body { state: Mutex::default(), permits: Semaphore::new(BATCHES_MAX as usize) });
        Self { hashers, body, batch: Vec::new(), batch_bytes: 0, bytes: 0 }
    }

    /// Adds bytes. Waits only while a batch is full and the ones before it are not hashed yet.
    pub async fn update(&mut self, mut piece: Bytes) -> Result<()> {
        self.bytes += piece.len() as u64;
        while !piece.is_empty() {
            let part = piece.split_to(piece.len().min(BATCH_BYTES - self.batch_bytes));
            self.batch_bytes += part.len();
            self.batch.push(part);
            if self.batch_bytes == BATCH_BYTES {
                self.submit_batch().await?;
            }
        }
        Ok(())
    }

    pub async fn finish(mut self) -> Result<[u8; 16]> {
        if self.bytes > IN_PLACE_BYTES_MAX as u64 && self.batch_bytes > 0 {
            self.submit_batch().await?;
        }
        self.end();
        let _all_hashed = self.body.permits.acquire_many(BATCHES_MAX).await.map_err(|_closed| failed())?;
        let mut md5 = self.body.state.lock().md5;
        self.batch.iter().for_each(|piece| md5.update(piece));
        Ok(md5.finish())
    }

    async fn submit_batch(&mut self) -> Result<()> {
        // The thread returns the permit when it has hashed the batch.
        self.body.permits.acquire().await.map_err(|_closed| failed())?.forget();
        self.batch_bytes = 0;
        let (is_first, is_due) = {
            let mut state = self.body.state.lock();
            state.batches.push_back(std::mem::take(&mut self.batch));
            (state.batches.len() == 1, state.is_due())
        };
        if is_first {
            self.hashers.add(self.body.clone())?;
        }
        if is_due {
            self.hashers.wake();
        }
        Ok(())
    }

    fn end(&self) {
        let mut state = self.body.state.lock();
        state.has_ended = true;
        let is_due = state.is_due();
        drop(state);
        if is_due {
            self.hashers.wake();
        }
    }
}

/// Marks an aborted body as ended, so that its batches do not wait for more.
impl Drop for Md5Stream {
    fn drop(&mut self) {
        self.end();
    }
}

fn failed() -> Error {
    Error::new(ErrorKind::Internal, "no thread computes the MD5 of the body")
}

/// The threads that hash. They live as long as the process.
#[derive(Default)]
struct Hashers {
    queue: Mutex<Queue>,
    has_work: Condvar,
}

#[derive(Default)]
struct Queue {
    /// Bodies with a batch that no thread has taken. Each body that is arriving is here once at most.
    ready: VecDeque<Arc<Body>>,
    threads: usize,
    idle: usize,
}

impl Queue {
    fn is_due(&self) -> bool {
        self.ready.len() >= LANES || self.ready.iter().any(|body| body.state.lock().is_due())
    }
}

impl Hashers {
    fn start(threads: usize) -> Arc<Self> {
        let hashers = Arc::new(Self::default());
        let spawn = |_: &usize| {
            let hashers = hashers.clone();
            std::thread::Builder::new().name("md5".into()).spawn(move || hashers.run()).is_ok()
        };
        let started = (0..threads).filter(spawn).count();
        hashers.queue.lock().threads = started;
        hashers
    }

    fn add(&self, body: Arc<Body>) -> Result<()> {
        let mut queue = self.queue.lock();
        if queue.threads == 0 {
            return Err(failed());
        }
        queue.ready.push_back(body);
        if queue.ready.len() >= LANES {
            self.has_work.notify_one();
        }
        Ok(())
    }

    /// Wakes a hashing thread. Takes the lock first, so that no thread is between checking the bodies and going to
    /// sleep.
    fn wake(&self) {
        let _queue = self.queue.lock();
        self.has_work.notify_one();
    }

    fn run(&self) {
        let mut bodies = Vec::new();
        loop {
            bodies = self.exchange(bodies);
            let mut jobs: Vec<Job> = bodies.iter().map(|body| body.begin_batch()).collect();
            if catch_unwind(AssertUnwindSafe(|| hash(&mut jobs))).is_err() {
                bodies.drain(..).for_each(|body| body.permits.close());
            }
            let mut jobs = jobs.into_iter();
            bodies.retain(|body| jobs.next().is_some_and(|job| body.end_batch(job)));
        }
    }

    /// Puts unfinished bodies at the end of the queue, and waits for the next bodies to hash. Leaves a share for idle
    /// threads, because a body is hashed faster alone.
    fn exchange(&self, unfinished: Vec<Arc<Body>>) -> Vec<Arc<Body>> {
        let mut queue = self.queue.lock();
        queue.ready.extend(unfinished);
        while !queue.is_due() {
            queue.idle += 1;
            self.has_work.wait(&mut queue);
            queue.idle -= 1;
        }
        let share = queue.ready.len().div_ceil(1 + queue.idle).min(LANES);
        if share < queue.ready.len() {
            self.has_work.notify_one();
        }
        queue.ready.drain(..share).collect()
    }
}

impl Body {
    fn begin_batch(&self) -> Job {
        let mut state = self.state.lock();
        Job::new(state.md5, state.batches.front_mut().map(std::mem::take).unwrap_or_default())
    }

    /// Stores the result of a hashed batch. Returns whether another batch is queued.
    fn end_batch(&self, job: Job) -> bool {
        let mut state = self.state.lock();
        state.md5 = job.md5;
        state.batches.pop_front();
        let has_more = !state.batches.is_empty();
        drop(state);
        self.permits.add_permits(1);
        has_more
    }
}

/// Bytes that are to be added to an MD5.
struct Job {
    md5: Md5State,
    pieces: Vec<Bytes>,
    /// The first piece that is not completely hashed, and how much of it is.
    piece: usize,
    offset: usize,
}

impl Job {
    fn new(md5: Md5State, pieces: Vec<Bytes>) -> Self {
        Self { md5, pieces, piece: 0, offset: 0 }
    }

    /// Consumes bytes that do not fill a whole block, and returns the number of contiguous whole blocks that follow.
    fn advance_to_whole_blocks(&mut self) -> usize {
        while let Some(piece) = self.pieces.get(self.piece) {
            let rest = self.md5.complete_partial(&piece[self.offset..]);
            if rest.len() >= BLOCK_BYTES {
                self.offset = piece.len() - rest.len();
                return rest.len() / BLOCK_BYTES;
            }
            self.md5.append_partial(rest);
            (self.piece, self.offset) = (self.piece + 1, 0);
        }
        0
    }

    fn peek_blocks(&self, blocks: usize) -> &[[u8; BLOCK_BYTES]] {
        match self.pieces.get(self.piece) {
            Some(piece) => &piece[self.offset..].as_chunks().0[..blocks],
            None => &[],
        }
    }

    fn record_hashed(&mut self, blocks: usize, state: [u32; 4]) {
        self.md5.state = state;
        self.md5.bytes += (blocks * BLOCK_BYTES) as u64;
        self.offset += blocks * BLOCK_BYTES;
    }
}

/// Hashes all jobs to their ends. There are at most `LANES`.
fn hash(jobs: &mut [Job]) {
    loop {
        let mut active: Vec<(&mut Job, usize)> = Vec::with_capacity(LANES);
        active.extend(
            jobs.iter_mut()
                .map(|job| (job.advance_to_whole_blocks(), job))
                .filter(|(blocks, _)| *blocks > 0)
                .map(|(b, j)| (j, b)),
        );
        let Some(blocks) = active.iter().map(|(_, blocks)| *blocks).min() else { return };
        if active.len() == 1 || !lanes::are_available() {
            let (job, blocks) = &mut active[0];
            let mut state = job.md5.state;
            compress(&mut state, job.peek_blocks(*blocks));
            job.record_hashed(*blocks, state);
            continue;
        }
        // A lane without a job repeats the first one, and its result is dropped.
        let job_of = |lane: usize| &*active[if lane < active.len() { lane } else { 0 }].0;
        let mut states: [[u32; 4]; LANES] = std::array::from_fn(|lane| job_of(lane).md5.state);
        lanes::compress(&mut states, std::array::from_fn(|lane| job_of(lane).peek_blocks(blocks)));
        for ((job, _), state) in active.iter_mut().zip(states) {
            job.record_hashed(blocks, state);
        }
    }
}

#[cfg(target_arch = "x86_64")]
#[expect(unsafe_code, reason = "only unsafe code may call functions for processors that not everybody has")]
mod lanes;

#[cfg(not(target_arch = "x86_64"))]
mod lanes {
    use super::{BLOCK_BYTES, LANES};

    pub fn are_available() -> bool {
        false
    }

    pub fn compress(states: &mut [[u32; 4]; LANES], blocks: [&[[u8; BLOCK_BYTES]]; LANES]) {
        let count = blocks.iter().map(|blocks| blocks.len()).min().unwrap_or(0);
        states.iter_mut().zip(blocks).for_each(|(state, blocks)| super::compress(state, &blocks[..count]));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use md5::{Digest, Md5};
    use proptest::prelude::*;

    use super::{BATCH_BYTES, BATCHES_MAX, Hashers, IN_PLACE_BYTES_MAX, Job, LANES, Md5State, Md5Stream, hash};

    fn bytes(count: usize, seed: u64) -> Bytes {
        let mut number = seed;
        let next = |_| {
            number = number.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (number >> 56) as u8
        };
        (0..count).map(next).collect()
    }

    fn expected(pieces: &[Bytes]) -> [u8; 16] {
        pieces.iter().fold(Md5::new(), |md5, piece| md5.chain_update(piece)).finalize().into()
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 300, ..Default::default() })]
        #[test]
        fn bodies_of_any_pieces_hash_together_as_alone(
            bodies in prop::collection::vec(prop::collection::vec(0_usize..400, 0..12), 1..=LANES),
            seed: u64,
        ) {
            let piece = |(at, count): (usize, &usize)| bytes(*count, seed ^ at as u64);
            let bodies: Vec<Vec<Bytes>> =
                bodies.iter().map(|counts| counts.iter().enumerate().map(piece).collect()).collect();
            // Feed each body in two halves, so that a body also continues in the middle of a block.
            let halves = |half: usize| bodies.iter().map(move |body| {
                let (first, second) = body.split_at(body.len() / 2);
                [first, second][half].to_vec()
            });
            let mut jobs: Vec<Job> = halves(0).map(|pieces| Job::new(Md5State::default(), pieces)).collect();
            hash(&mut jobs);
            let mut jobs: Vec<Job> = jobs.iter().zip(halves(1)).map(|(job, pieces)| Job::new(job.md5, pieces)).collect();
            hash(&mut jobs);
            for (job, body) in jobs.iter().zip(&bodies) {
                prop_assert_eq!(job.md5.finish(), expected(body));
            }
        }
    }

    #[test]
    fn every_length_ends_correctly() {
        let whole = bytes(300, 1);
        for end in 0..whole.len() {
            let mut md5 = Md5State::default();
            md5.update(&whole[..end]);
            assert_eq!(md5.finish(), expected(&[whole.slice(..end)]), "{end} bytes");
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn more_bodies_than_lanes_all_get_their_own_result() {
        let hashers = Hashers::start(2);
        let sizes = [0, 1, IN_PLACE_BYTES_MAX, IN_PLACE_BYTES_MAX + 1, BATCH_BYTES, 4 * BATCH_BYTES + 17];
        let mut bodies = tokio::task::JoinSet::new();
        for (number, size) in sizes.into_iter().cycle().take(48).enumerate() {
            let mut md5 = Md5Stream::with_hashers(hashers.clone());
            let body = bytes(size, number as u64);
            bodies.spawn(async move {
                for piece in body.chunks(1000 + number * 30_011) {
                    md5.update(body.slice_ref(piece)).await.expect("hashes");
                }
                // Some clients disconnect in the middle of their body.
                if number % 7 != 5 {
                    assert_eq!(md5.finish().await.expect("hashes"), expected(&[body]), "body {number}");
                }
            });
        }
        bodies.join_all().await;
    }

    #[tokio::test]
    async fn an_aborted_body_is_released_without_waiting_for_another_one() {
        let mut md5 = Md5Stream::with_hashers(Hashers::start(1));
        md5.update(bytes(BATCH_BYTES, 1)).await.expect("hashes");
        let body = md5.body.clone();
        drop(md5);
        let all_hashed = tokio::time::timeout(Duration::from_secs(60), body.permits.acquire_many(BATCHES_MAX));
        assert!(all_hashed.await.is_ok());
    }
}
