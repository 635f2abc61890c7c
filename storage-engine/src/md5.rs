//! MD5 of several bodies at once. One MD5 cannot use more than a part of a core, because each block depends on the one
//! before. AVX2 computes eight of them in the time of one and a half, so bodies that arrive together are hashed together.
//! Owns: which thread hashes, and the code for AVX2. Without it, and for a body that arrives alone, `md5-simd` does it.
//! Invariant: a thread hashes others' pieces only while it has pieces of its own, so it never works for others for good.

use std::sync::LazyLock;
use std::sync::mpsc::{Sender, channel};

use bytes::Bytes;
use md5_simd::hazmat::compress_blocks;
use parking_lot::Mutex;

const BLOCK_BYTES: usize = 64;

/// Bodies that are hashed at once: an AVX2 register has eight numbers of 32 bits.
const LANES: usize = 8;

/// With less, waking another thread takes longer than hashing.
const SHARED_BYTES_MIN: usize = 128 << 10;

fn compress(state: &mut [u32; 4], blocks: &[[u8; BLOCK_BYTES]]) {
    compress_blocks(state, blocks.as_flattened());
}

/// MD5 of the bytes so far.
#[derive(Clone, Copy)]
pub struct Md5State {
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
    pub fn update(&mut self, input: &[u8]) {
        let (blocks, rest) = self.complete_partial(input).as_chunks();
        compress(&mut self.state, blocks);
        self.bytes += (blocks.len() * BLOCK_BYTES) as u64;
        self.keep(rest);
    }

    pub fn finish(mut self) -> [u8; 16] {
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

    /// Takes the bytes that complete the block that was begun, and returns the others.
    fn complete_partial<'a>(&mut self, input: &'a [u8]) -> &'a [u8] {
        let used = self.partial_bytes();
        if used == 0 {
            return input;
        }
        let (head, rest) = input.split_at(input.len().min(BLOCK_BYTES - used));
        self.keep(head);
        if self.partial_bytes() == 0 {
            compress(&mut self.state, &[self.partial]);
        }
        rest
    }

    /// `input` must fit into the block that was begun.
    fn keep(&mut self, input: &[u8]) {
        let used = self.partial_bytes();
        self.partial[used..used + input.len()].copy_from_slice(input);
        self.bytes += input.len() as u64;
    }
}

/// Adds `pieces` to an MD5. Blocks, and may hash the pieces of other callers together with these.
pub fn update(md5: &mut Md5State, pieces: &[Bytes]) {
    let bytes: usize = pieces.iter().map(Bytes::len).sum();
    if bytes < SHARED_BYTES_MIN || !lanes::are_available() {
        return pieces.iter().for_each(|piece| md5.update(piece));
    }
    *md5 = HASHERS.update(Job::new(*md5, pieces.to_vec()));
}

static HASHERS: LazyLock<Hashers> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    // The other cores serve connections and disks.
    Hashers { threads_max: (cores / 2).max(1), queue: Mutex::default() }
});

struct Hashers {
    threads_max: usize,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    /// Threads that are hashing.
    threads: usize,
    /// Each has a caller that waits. There is one for each body at most.
    waiting: Vec<(Job, Sender<Turn>)>,
}

/// The answer that a caller waits for.
enum Turn {
    Hashed(Md5State),
    /// The thread that was hashing has ended. The caller takes its place.
    Yours(Job),
}

impl Hashers {
    fn update(&self, job: Job) -> Md5State {
        let job = {
            let mut queue = self.queue.lock();
            if queue.threads < self.threads_max {
                queue.threads += 1;
                job
            } else {
                let (sender, turn) = channel();
                queue.waiting.push((job, sender));
                drop(queue);
                match turn.recv() {
                    Ok(Turn::Hashed(md5)) => return md5,
                    Ok(Turn::Yours(job)) => job,
                    Err(_gone) => panic!("the thread that hashed this body panicked"),
                }
            }
        };
        self.hash_with_others(job)
    }

    fn hash_with_others(&self, job: Job) -> Md5State {
        let _place = Place(self);
        let others: Vec<_> = {
            let waiting = &mut self.queue.lock().waiting;
            let count = waiting.len().min(LANES - 1);
            waiting.drain(..count).collect()
        };
        let (other_jobs, callers): (Vec<_>, Vec<_>) = others.into_iter().unzip();
        let mut jobs = vec![job];
        jobs.extend(other_jobs);
        hash(&mut jobs);
        for (job, caller) in jobs[1..].iter().zip(callers) {
            // The caller only goes away with its thread.
            let _ = caller.send(Turn::Hashed(job.md5));
        }
        jobs[0].md5
    }
}

/// The place of a thread that hashes. It goes to a caller that waits, also after a panic.
struct Place<'a>(&'a Hashers);

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut queue = self.0.queue.lock();
        while !queue.waiting.is_empty() {
            let (job, caller) = queue.waiting.remove(0);
            if caller.send(Turn::Yours(job)).is_ok() {
                return;
            }
        }
        queue.threads -= 1;
    }
}

/// Bytes that are to be added to an MD5.
struct Job {
    md5: Md5State,
    pieces: Vec<Bytes>,
    /// The first piece that is not completely hashed, and how much of it is.
    piece: usize,
    done: usize,
}

impl Job {
    fn new(md5: Md5State, pieces: Vec<Bytes>) -> Self {
        Self { md5, pieces, piece: 0, done: 0 }
    }

    /// Hashes what does not fill a block, and returns the number of whole blocks that follow each other then.
    fn blocks(&mut self) -> usize {
        while let Some(piece) = self.pieces.get(self.piece) {
            let rest = self.md5.complete_partial(&piece[self.done..]);
            if rest.len() >= BLOCK_BYTES {
                self.done = piece.len() - rest.len();
                return rest.len() / BLOCK_BYTES;
            }
            self.md5.keep(rest);
            (self.piece, self.done) = (self.piece + 1, 0);
        }
        0
    }

    fn next(&self, blocks: usize) -> &[[u8; BLOCK_BYTES]] {
        match self.pieces.get(self.piece) {
            Some(piece) => &piece[self.done..].as_chunks().0[..blocks],
            None => &[],
        }
    }

    fn hashed(&mut self, blocks: usize, state: [u32; 4]) {
        self.md5.state = state;
        self.md5.bytes += (blocks * BLOCK_BYTES) as u64;
        self.done += blocks * BLOCK_BYTES;
    }
}

/// Hashes all jobs to their ends. There are at most `LANES`.
fn hash(jobs: &mut [Job]) {
    loop {
        let mut active: Vec<(&mut Job, usize)> = Vec::with_capacity(LANES);
        active.extend(
            jobs.iter_mut().map(|job| (job.blocks(), job)).filter(|(blocks, _)| *blocks > 0).map(|(b, j)| (j, b)),
        );
        let Some(blocks) = active.iter().map(|(_, blocks)| *blocks).min() else { return };
        if let [(job, blocks)] = active.as_mut_slice() {
            let mut state = job.md5.state;
            compress(&mut state, job.next(*blocks));
            job.hashed(*blocks, state);
            continue;
        }
        // A lane without a job repeats the first one, and its result is dropped.
        let job_of = |lane: usize| &*active[if lane < active.len() { lane } else { 0 }].0;
        let mut states: [[u32; 4]; LANES] = std::array::from_fn(|lane| job_of(lane).md5.state);
        lanes::compress(&mut states, std::array::from_fn(|lane| job_of(lane).next(blocks)));
        for ((job, _), state) in active.iter_mut().zip(states) {
            job.hashed(blocks, state);
        }
    }
}

#[cfg(target_arch = "x86_64")]
#[expect(unsafe_code, reason = "only unsafe code may call functions for processors that not everybody has")]
mod lanes {
    use std::arch::x86_64::{
        __m256i, _mm_cvtsi32_si128, _mm256_add_epi32, _mm256_and_si256, _mm256_andnot_si256, _mm256_extract_epi32,
        _mm256_loadu_si256, _mm256_or_si256, _mm256_permute2x128_si256, _mm256_set_epi32, _mm256_set1_epi32,
        _mm256_sll_epi32, _mm256_srl_epi32, _mm256_unpackhi_epi32, _mm256_unpackhi_epi64, _mm256_unpacklo_epi32,
        _mm256_unpacklo_epi64, _mm256_xor_si256,
    };

    use super::{BLOCK_BYTES, LANES};

    pub fn are_available() -> bool {
        is_x86_feature_detected!("avx2")
    }

    /// Adds as many blocks to each state as the shortest list has.
    pub fn compress(states: &mut [[u32; 4]; LANES], blocks: [&[[u8; BLOCK_BYTES]]; LANES]) {
        assert!(are_available(), "nobody hashes in lanes without AVX2");
        // SAFETY: the processor has AVX2, which is the only requirement of the function.
        unsafe { compress_avx2(states, blocks) }
    }

    /// Bits by which the four steps of each of the four rounds rotate (RFC 1321, 3.4).
    const ROTATIONS: [[i32; 4]; 4] = [[7, 12, 17, 22], [5, 9, 14, 20], [4, 11, 16, 23], [6, 10, 15, 21]];

    /// `floor(2^32 * |sin(i + 1)|)`, the constants of the 64 steps.
    #[rustfmt::skip]
    const SINES: [u32; 64] = [
        0xd76a_a478, 0xe8c7_b756, 0x2420_70db, 0xc1bd_ceee, 0xf57c_0faf, 0x4787_c62a, 0xa830_4613, 0xfd46_9501,
        0x6980_98d8, 0x8b44_f7af, 0xffff_5bb1, 0x895c_d7be, 0x6b90_1122, 0xfd98_7193, 0xa679_438e, 0x49b4_0821,
        0xf61e_2562, 0xc040_b340, 0x265e_5a51, 0xe9b6_c7aa, 0xd62f_105d, 0x0244_1453, 0xd8a1_e681, 0xe7d3_fbc8,
        0x21e1_cde6, 0xc337_07d6, 0xf4d5_0d87, 0x455a_14ed, 0xa9e3_e905, 0xfcef_a3f8, 0x676f_02d9, 0x8d2a_4c8a,
        0xfffa_3942, 0x8771_f681, 0x6d9d_6122, 0xfde5_380c, 0xa4be_ea44, 0x4bde_cfa9, 0xf6bb_4b60, 0xbebf_bc70,
        0x289b_7ec6, 0xeaa1_27fa, 0xd4ef_3085, 0x0488_1d05, 0xd9d4_d039, 0xe6db_99e5, 0x1fa2_7cf8, 0xc4ac_5665,
        0xf429_2244, 0x432a_ff97, 0xab94_23a7, 0xfc93_a039, 0x655b_59c3, 0x8f0c_cc92, 0xffef_f47d, 0x8584_5dd1,
        0x6fa8_7e4f, 0xfe2c_e6e0, 0xa301_4314, 0x4e08_11a1, 0xf753_7e82, 0xbd3a_f235, 0x2ad7_d2bb, 0xeb86_d391,
    ];

    #[target_feature(enable = "avx2")]
    fn compress_avx2(states: &mut [[u32; 4]; LANES], blocks: [&[[u8; BLOCK_BYTES]]; LANES]) {
        let of_word = |word: usize| {
            let of = |lane: usize| states[lane][word].cast_signed();
            _mm256_set_epi32(of(7), of(6), of(5), of(4), of(3), of(2), of(1), of(0))
        };
        let (mut a, mut b, mut c, mut d) = (of_word(0), of_word(1), of_word(2), of_word(3));
        let count = blocks.iter().map(|blocks| blocks.len()).min().unwrap_or(0);
        #[expect(clippy::needless_range_loop, reason = "each turn takes the same block of all lanes")]
        for number in 0..count {
            let block: [&[u8; BLOCK_BYTES]; LANES] = std::array::from_fn(|lane| &blocks[lane][number]);
            let block = Block { low: words(block, 0), high: words(block, 32) };
            let before = (a, b, c, d);
            let mut state = [a, b, c, d];
            state = block.round::<0>(state);
            state = block.round::<1>(state);
            state = block.round::<2>(state);
            [a, b, c, d] = block.round::<3>(state);
            a = _mm256_add_epi32(a, before.0);
            b = _mm256_add_epi32(b, before.1);
            c = _mm256_add_epi32(c, before.2);
            d = _mm256_add_epi32(d, before.3);
        }
        for (word, of_lanes) in [a, b, c, d].into_iter().enumerate() {
            states.iter_mut().zip(numbers(of_lanes)).for_each(|(state, number)| state[word] = number);
        }
    }

    /// The 16 words of a block of each lane.
    struct Block {
        low: [__m256i; 8],
        high: [__m256i; 8],
    }

    impl Block {
        #[target_feature(enable = "avx2")]
        #[inline]
        fn round<const ROUND: usize>(&self, state: [__m256i; 4]) -> [__m256i; 4] {
            let state = self.steps::<ROUND, 0>(state);
            let state = self.steps::<ROUND, 4>(state);
            let state = self.steps::<ROUND, 8>(state);
            self.steps::<ROUND, 12>(state)
        }

        #[target_feature(enable = "avx2")]
        #[inline]
        fn steps<const ROUND: usize, const FIRST: usize>(&self, [a, b, c, d]: [__m256i; 4]) -> [__m256i; 4] {
            let a = self.step::<ROUND, 0>(FIRST, a, b, c, d);
            let d = self.step::<ROUND, 1>(FIRST, d, a, b, c);
            let c = self.step::<ROUND, 2>(FIRST, c, d, a, b);
            let b = self.step::<ROUND, 3>(FIRST, b, c, d, a);
            [a, b, c, d]
        }

        #[target_feature(enable = "avx2")]
        #[inline]
        fn step<const ROUND: usize, const AT: usize>(
            &self,
            first: usize,
            a: __m256i,
            b: __m256i,
            c: __m256i,
            d: __m256i,
        ) -> __m256i {
            let step = first + AT;
            let ones = _mm256_set1_epi32(-1);
            let word = [step, 5 * step + 1, 3 * step + 5, 7 * step][ROUND] % 16;
            let word = if word < 8 { self.low[word] } else { self.high[word - 8] };
            let constant = _mm256_add_epi32(word, _mm256_set1_epi32(SINES[16 * ROUND + step].cast_signed()));
            let sum = _mm256_add_epi32(a, constant);
            let sum = match ROUND {
                0 => _mm256_add_epi32(sum, _mm256_xor_si256(d, _mm256_and_si256(b, _mm256_xor_si256(c, d)))),
                1 => _mm256_add_epi32(_mm256_add_epi32(sum, _mm256_andnot_si256(d, c)), _mm256_and_si256(d, b)),
                2 => _mm256_add_epi32(sum, _mm256_xor_si256(_mm256_xor_si256(c, d), b)),
                _ => _mm256_add_epi32(sum, _mm256_xor_si256(c, _mm256_or_si256(b, _mm256_xor_si256(d, ones)))),
            };
            let bits = ROTATIONS[ROUND][AT];
            let left = _mm256_sll_epi32(sum, _mm_cvtsi32_si128(bits));
            let right = _mm256_srl_epi32(sum, _mm_cvtsi32_si128(32 - bits));
            _mm256_add_epi32(b, _mm256_or_si256(left, right))
        }
    }

    /// Returns eight words of each block from byte `at` on: the first ones of all blocks, the second ones, and so on.
    #[target_feature(enable = "avx2")]
    fn words(block: [&[u8; BLOCK_BYTES]; LANES], at: usize) -> [__m256i; 8] {
        let row = |lane: usize| {
            let bytes = &block[lane][at..at + 32];
            // SAFETY: the 32 bytes that this reads are those of the slice, at any alignment.
            unsafe { _mm256_loadu_si256(bytes.as_ptr().cast()) }
        };
        let rows: [__m256i; 8] = std::array::from_fn(row);
        // Transposes eight rows of eight words in three steps: pairs of words, pairs of pairs, halves.
        let pairs: [__m256i; 8] = std::array::from_fn(|n| match (rows[n & 6], rows[n | 1]) {
            (even, odd) if n % 2 == 0 => _mm256_unpacklo_epi32(even, odd),
            (even, odd) => _mm256_unpackhi_epi32(even, odd),
        });
        let quads: [__m256i; 8] = std::array::from_fn(|n| {
            let first = n & 4 | n >> 1 & 1;
            match (pairs[first], pairs[first + 2]) {
                (upper, lower) if n % 2 == 0 => _mm256_unpacklo_epi64(upper, lower),
                (upper, lower) => _mm256_unpackhi_epi64(upper, lower),
            }
        });
        std::array::from_fn(|n| match n {
            0..4 => _mm256_permute2x128_si256::<0x20>(quads[n], quads[n + 4]),
            _ => _mm256_permute2x128_si256::<0x31>(quads[n - 4], quads[n]),
        })
    }

    #[target_feature(enable = "avx2")]
    fn numbers(of_lanes: __m256i) -> [u32; LANES] {
        [
            _mm256_extract_epi32::<0>(of_lanes),
            _mm256_extract_epi32::<1>(of_lanes),
            _mm256_extract_epi32::<2>(of_lanes),
            _mm256_extract_epi32::<3>(of_lanes),
            _mm256_extract_epi32::<4>(of_lanes),
            _mm256_extract_epi32::<5>(of_lanes),
            _mm256_extract_epi32::<6>(of_lanes),
            _mm256_extract_epi32::<7>(of_lanes),
        ]
        .map(i32::cast_unsigned)
    }
}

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
    use bytes::Bytes;
    use md5::{Digest, Md5};
    use parking_lot::Mutex;
    use proptest::prelude::*;

    use super::{Hashers, Job, LANES, Md5State, SHARED_BYTES_MIN, hash};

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
            // In two turns, so that a body also continues in the middle of a block.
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

    #[test]
    fn more_callers_than_threads_all_get_their_own_result() {
        let hashers = Hashers { threads_max: 2, queue: Mutex::default() };
        std::thread::scope(|scope| {
            for caller in 0..24 {
                let hashers = &hashers;
                scope.spawn(move || {
                    let pieces: Vec<Bytes> =
                        (0..4).map(|at| bytes(SHARED_BYTES_MIN + caller as usize, caller * 10 + at)).collect();
                    let add = |md5, piece: &Bytes| hashers.update(Job::new(md5, vec![piece.clone()]));
                    assert_eq!(pieces.iter().fold(Md5State::default(), add).finish(), expected(&pieces));
                });
            }
        });
        let queue = hashers.queue.lock();
        assert!(queue.threads == 0 && queue.waiting.is_empty());
    }
}
