//! The MD5 of eight bodies at once, each in one lane of AVX2. `md5` handles padding and incomplete blocks.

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

/// Hashes as many blocks into each state as the shortest list has.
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
    let gather_word = |word: usize| {
        let lane_word = |lane: usize| states[lane][word].cast_signed();
        _mm256_set_epi32(
            lane_word(7),
            lane_word(6),
            lane_word(5),
            lane_word(4),
            lane_word(3),
            lane_word(2),
            lane_word(1),
            lane_word(0),
        )
    };
    let mut a = gather_word(0);
    let mut b = gather_word(1);
    let mut c = gather_word(2);
    let mut d = gather_word(3);
    let count = blocks.iter().map(|blocks| blocks.len()).min().unwrap_or(0);
    #[expect(clippy::needless_range_loop, reason = "each turn takes the same block of all lanes")]
    for number in 0..count {
        let block: [&[u8; BLOCK_BYTES]; LANES] = std::array::from_fn(|lane| &blocks[lane][number]);
        let block = Block { low: load_transposed(block, 0), high: load_transposed(block, 32) };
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
    for (word, vector) in [a, b, c, d].into_iter().enumerate() {
        states.iter_mut().zip(extract_lanes(vector)).for_each(|(state, number)| state[word] = number);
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

/// Returns eight words of each block from byte `at` on, transposed: the first word of all blocks, then the second, and
/// so on.
#[target_feature(enable = "avx2")]
fn load_transposed(block: [&[u8; BLOCK_BYTES]; LANES], at: usize) -> [__m256i; 8] {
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
fn extract_lanes(vector: __m256i) -> [u32; LANES] {
    [
        _mm256_extract_epi32::<0>(vector),
        _mm256_extract_epi32::<1>(vector),
        _mm256_extract_epi32::<2>(vector),
        _mm256_extract_epi32::<3>(vector),
        _mm256_extract_epi32::<4>(vector),
        _mm256_extract_epi32::<5>(vector),
        _mm256_extract_epi32::<6>(vector),
        _mm256_extract_epi32::<7>(vector),
    ]
    .map(i32::cast_unsigned)
}
