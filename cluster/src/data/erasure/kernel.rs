//! Arithmetic of the erasure code: sums of shards with factors in GF(2⁸), with the polynomial 0x11D. Addition is XOR.
//! The vector instructions are chosen at run time. They multiply by looking up each half of a byte in a table of 16
//! products (Plank, Greenan and Miller, "Screaming Fast Galois Field Arithmetic Using Intel SIMD Instructions").
//! Invariant: all instruction sets compute the same bytes.

pub const INPUTS_MAX: usize = 12;
pub const OUTPUTS_MAX: usize = 4;

/// The factor of each input in one output. Factors beyond the last input are ignored.
pub type Factors = [u8; INPUTS_MAX];

/// The factors of the data shards in each parity shard. **This is a format on disk.**
///
/// With y = 2ⁱ for data shard i, the rows are 1 and y, as in RAID 6, and then y · (1 + c) / (y + c) for c = 2⁻¹ and
/// c = 2⁻². Dividing each column by its y gives the rows 1 / (y + 0), 1, and multiples of 1 / (y + c), which is an extended
/// Cauchy matrix. So every square submatrix is invertible, and any `k` shards determine the others.
pub const PARITY_FACTORS: [Factors; OUTPUTS_MAX] = [
    [0x01, 0x01, 0x01, 0x01, 0x01, 0x01, 0x01, 0x01, 0x01, 0x01, 0x01, 0x01],
    [0x01, 0x02, 0x04, 0x08, 0x10, 0x20, 0x40, 0x80, 0x1D, 0x3A, 0x74, 0xE8],
    [0x01, 0xF5, 0xD2, 0xC4, 0x9A, 0x71, 0xF1, 0x7F, 0xFC, 0x87, 0xC1, 0xC6],
    [0x01, 0xBB, 0xA6, 0xD7, 0xC7, 0x07, 0xCE, 0x82, 0x4A, 0x2F, 0xA5, 0x9B],
];

/// The low byte of the polynomial.
const POLYNOMIAL: u8 = 0x1D;
/// The width of one step, which is a cache line. The sums of a step stay in registers until all inputs are added.
const STEP_BYTES: usize = 64;

/// Overwrites each output with the sum of the inputs, multiplied by its row of `factors`. It makes one pass, so that each
/// byte comes from memory once.
///
/// # Panics
/// If the lengths differ, if there are too many inputs or outputs, or if there is not one row for each output.
pub fn combine(factors: &[Factors], inputs: &[&[u8]], outputs: &mut [&mut [u8]]) {
    let best = Instructions::ALL.iter().copied().find(|instructions| instructions.are_available());
    best.unwrap_or(Instructions::Portable).combine(factors, inputs, outputs);
}

pub fn multiply(a: u8, b: u8) -> u8 {
    PRODUCTS[usize::from(a)].multiply(b)
}

/// Returns value²⁵⁴, because value²⁵⁵ is 1.
pub fn inverse(value: u8) -> u8 {
    let power_127 = (0..6).fold(value, |power, _| multiply(multiply(power, power), value));
    multiply(power_127, power_127)
}

/// The products of one factor with all values of the low half and of the high half of a byte.
#[derive(Clone, Copy)]
struct Products {
    low: [u8; 16],
    high: [u8; 16],
}

static PRODUCTS: [Products; 256] = {
    let mut all = [Products { low: [0; 16], high: [0; 16] }; 256];
    let mut at = 0;
    while at < 256 * 16 {
        let factor = at / 16;
        let half = at % 16;
        all[factor].low[half] = multiply_by_bits(factor as u8, half as u8);
        all[factor].high[half] = multiply_by_bits(factor as u8, (half as u8) << 4);
        at += 1;
    }
    all
};

impl Products {
    #[inline]
    fn multiply(&self, value: u8) -> u8 {
        self.low[usize::from(value & 0x0F)] ^ self.high[usize::from(value >> 4)]
    }
}

const fn multiply_by_bits(mut a: u8, mut b: u8) -> u8 {
    let mut product = 0;
    while b != 0 {
        product ^= a * (b & 1);
        a = double(a);
        b >>= 1;
    }
    product
}

/// Multiplies by 2. It has no branches, so that the compiler can use vector instructions.
#[inline]
const fn double(value: u8) -> u8 {
    (value << 1) ^ ((value.cast_signed() >> 7).cast_unsigned() & POLYNOMIAL)
}

/// An input, and the products of its factor in each output.
#[derive(Clone, Copy)]
struct Term<'a> {
    bytes: &'a [u8],
    products: [&'static Products; OUTPUTS_MAX],
}

#[derive(Clone, Copy, Debug)]
enum Instructions {
    #[cfg(target_arch = "x86_64")]
    Avx2,
    #[cfg(target_arch = "x86_64")]
    Ssse3,
    #[cfg(target_arch = "aarch64")]
    Neon,
    Portable,
}

impl Instructions {
    /// The fastest first.
    const ALL: &[Self] = &[
        #[cfg(target_arch = "x86_64")]
        Self::Avx2,
        #[cfg(target_arch = "x86_64")]
        Self::Ssse3,
        #[cfg(target_arch = "aarch64")]
        Self::Neon,
        Self::Portable,
    ];

    fn are_available(self) -> bool {
        match self {
            #[cfg(target_arch = "x86_64")]
            Self::Avx2 => is_x86_feature_detected!("avx2"),
            #[cfg(target_arch = "x86_64")]
            Self::Ssse3 => is_x86_feature_detected!("ssse3"),
            #[cfg(target_arch = "aarch64")]
            Self::Neon => std::arch::is_aarch64_feature_detected!("neon"),
            Self::Portable => true,
        }
    }

    fn combine(self, factors: &[Factors], inputs: &[&[u8]], outputs: &mut [&mut [u8]]) {
        assert!(inputs.len() <= INPUTS_MAX && outputs.len() <= OUTPUTS_MAX, "the code is within the limits");
        assert_eq!(factors.len(), outputs.len(), "each output has a row of factors");
        let Some(bytes) = outputs.first().map(|output| output.len()) else { return };
        let mut lengths = inputs.iter().map(|input| input.len()).chain(outputs.iter().map(|output| output.len()));
        assert!(lengths.all(|length| length == bytes), "all shards have the same size");

        let mut terms = [Term { bytes: &[], products: [&PRODUCTS[0]; OUTPUTS_MAX] }; INPUTS_MAX];
        let terms = &mut terms[..inputs.len()];
        // Horner's rule begins with the last input.
        for (column, term) in terms.iter_mut().rev().enumerate() {
            term.bytes = inputs[column];
            for (products, row) in term.products.iter_mut().zip(factors) {
                *products = &PRODUCTS[usize::from(row[column])];
            }
        }
        if bytes < STEP_BYTES {
            return combine_bytes(terms, outputs);
        }
        let columns = inputs.len();
        let is_parity = factors.iter().zip(&PARITY_FACTORS).all(|(row, parity)| row[..columns] == parity[..columns]);
        match (outputs.len(), is_parity) {
            (1, true) => self.combine_steps::<1, true>(terms, outputs),
            (2, true) => self.combine_steps::<2, true>(terms, outputs),
            (3, true) => self.combine_steps::<3, true>(terms, outputs),
            (_, true) => self.combine_steps::<4, true>(terms, outputs),
            (1, false) => self.combine_steps::<1, false>(terms, outputs),
            (2, false) => self.combine_steps::<2, false>(terms, outputs),
            (3, false) => self.combine_steps::<3, false>(terms, outputs),
            (_, false) => self.combine_steps::<4, false>(terms, outputs),
        }
    }

    fn combine_steps<const ROWS: usize, const IS_PARITY: bool>(self, terms: &[Term<'_>], outputs: &mut [&mut [u8]]) {
        assert!(self.are_available(), "the processor has {self:?}");
        // SAFETY: the processor has the instructions, which is the only requirement of each function.
        match self {
            #[cfg(target_arch = "x86_64")]
            Self::Avx2 => unsafe { avx2::combine_steps::<ROWS, IS_PARITY>(terms, outputs) },
            #[cfg(target_arch = "x86_64")]
            Self::Ssse3 => unsafe { ssse3::combine_steps::<ROWS, IS_PARITY>(terms, outputs) },
            #[cfg(target_arch = "aarch64")]
            Self::Neon => unsafe { neon::combine_steps::<ROWS, IS_PARITY>(terms, outputs) },
            Self::Portable => portable::combine_steps::<ROWS, IS_PARITY>(terms, outputs),
        }
    }
}

/// Combines shards that are shorter than a step.
fn combine_bytes(terms: &[Term<'_>], outputs: &mut [&mut [u8]]) {
    for (row, output) in outputs.iter_mut().enumerate() {
        output.fill(0);
        for term in terms {
            output.iter_mut().zip(term.bytes).for_each(|(sum, value)| *sum ^= term.products[row].multiply(*value));
        }
    }
}

/// Defines the loop for a module that has a `Vector`, and `load`, `store`, `add`, `double` and `multiply` for it. It is a
/// macro because the methods of a trait could use the instructions only in unsafe code.
macro_rules! define_combine_steps {
    ($(#[$instructions:meta])?) => {
        const VECTOR_BYTES: usize = size_of::<Vector>();

        /// Combines shards of at least one step into `ROWS` outputs. With `IS_PARITY`, the factors are `PARITY_FACTORS`,
        /// whose first two rows need no tables.
        $(#[$instructions])?
        pub(super) fn combine_steps<const ROWS: usize, const IS_PARITY: bool>(
            terms: &[super::Term<'_>],
            outputs: &mut [&mut [u8]],
        ) {
            use super::STEP_BYTES;

            let bytes = outputs[0].len();
            for step in 0..bytes.div_ceil(STEP_BYTES) {
                // The last step overlaps the one before it, and writes the same bytes there again.
                let at = (step * STEP_BYTES).min(bytes - STEP_BYTES);
                let mut sums = [[load([0; VECTOR_BYTES]); STEP_BYTES / VECTOR_BYTES]; ROWS];
                for term in terms {
                    let (vectors, _) = term.bytes[at..at + STEP_BYTES].as_chunks();
                    for (row, sums) in sums.iter_mut().enumerate() {
                        for (sum, vector) in sums.iter_mut().zip(vectors) {
                            let vector = load(*vector);
                            *sum = match row {
                                0 if IS_PARITY => add(*sum, vector),
                                1 if IS_PARITY => add(double(*sum), vector),
                                _ => add(*sum, multiply(vector, term.products[row])),
                            };
                        }
                    }
                }
                for (row, sums) in sums.iter().enumerate() {
                    let (vectors, _) = outputs[row][at..at + STEP_BYTES].as_chunks_mut();
                    for (vector, sum) in vectors.iter_mut().zip(sums) {
                        *vector = store(*sum);
                    }
                }
            }
        }
    };
}

/// Defines `load` and `store` for a `Vector` that is a register.
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
macro_rules! define_load_and_store {
    () => {
        #[inline]
        pub(super) fn load(bytes: [u8; VECTOR_BYTES]) -> Vector {
            // SAFETY: both types have the same size, and all bit patterns are valid for them.
            unsafe { std::mem::transmute::<[u8; VECTOR_BYTES], Vector>(bytes) }
        }

        #[inline]
        fn store(vector: Vector) -> [u8; VECTOR_BYTES] {
            // SAFETY: as in `load`.
            unsafe { std::mem::transmute::<Vector, [u8; VECTOR_BYTES]>(vector) }
        }
    };
}

#[cfg(target_arch = "x86_64")]
mod avx2 {
    use std::arch::x86_64::{
        __m256i as Vector, _mm256_add_epi8, _mm256_and_si256, _mm256_broadcastsi128_si256, _mm256_cmpgt_epi8,
        _mm256_set1_epi8, _mm256_setzero_si256, _mm256_shuffle_epi8, _mm256_srli_epi16, _mm256_xor_si256 as add,
    };

    use super::{POLYNOMIAL, Products, ssse3};

    define_combine_steps!(#[target_feature(enable = "avx2")]);
    define_load_and_store!();

    #[target_feature(enable = "avx2")]
    #[inline]
    fn double(vector: Vector) -> Vector {
        let overflows = _mm256_cmpgt_epi8(_mm256_setzero_si256(), vector);
        add(_mm256_add_epi8(vector, vector), _mm256_and_si256(overflows, _mm256_set1_epi8(POLYNOMIAL.cast_signed())))
    }

    #[target_feature(enable = "avx2")]
    #[inline]
    fn multiply(vector: Vector, products: &Products) -> Vector {
        let low = _mm256_and_si256(vector, _mm256_set1_epi8(0x0F));
        let high = _mm256_and_si256(_mm256_srli_epi16::<4>(vector), _mm256_set1_epi8(0x0F));
        add(
            _mm256_shuffle_epi8(_mm256_broadcastsi128_si256(ssse3::load(products.low)), low),
            _mm256_shuffle_epi8(_mm256_broadcastsi128_si256(ssse3::load(products.high)), high),
        )
    }
}

#[cfg(target_arch = "x86_64")]
mod ssse3 {
    use std::arch::x86_64::{
        __m128i as Vector, _mm_add_epi8, _mm_and_si128, _mm_cmpgt_epi8, _mm_set1_epi8, _mm_setzero_si128,
        _mm_shuffle_epi8, _mm_srli_epi16, _mm_xor_si128 as add,
    };

    use super::{POLYNOMIAL, Products};

    define_combine_steps!(#[target_feature(enable = "ssse3")]);
    define_load_and_store!();

    #[target_feature(enable = "ssse3")]
    #[inline]
    fn double(vector: Vector) -> Vector {
        let overflows = _mm_cmpgt_epi8(_mm_setzero_si128(), vector);
        add(_mm_add_epi8(vector, vector), _mm_and_si128(overflows, _mm_set1_epi8(POLYNOMIAL.cast_signed())))
    }

    #[target_feature(enable = "ssse3")]
    #[inline]
    fn multiply(vector: Vector, products: &Products) -> Vector {
        let low = _mm_and_si128(vector, _mm_set1_epi8(0x0F));
        let high = _mm_and_si128(_mm_srli_epi16::<4>(vector), _mm_set1_epi8(0x0F));
        add(_mm_shuffle_epi8(load(products.low), low), _mm_shuffle_epi8(load(products.high), high))
    }
}

#[cfg(target_arch = "aarch64")]
mod neon {
    use std::arch::aarch64::{
        uint8x16_t as Vector, vaddq_u8, vandq_u8, vcltzq_s8, vdupq_n_u8, veorq_u8 as add, vqtbl1q_u8,
        vreinterpretq_s8_u8, vshrq_n_u8,
    };

    use super::{POLYNOMIAL, Products};

    define_combine_steps!(#[target_feature(enable = "neon")]);
    define_load_and_store!();

    #[target_feature(enable = "neon")]
    #[inline]
    fn double(vector: Vector) -> Vector {
        let overflows = vcltzq_s8(vreinterpretq_s8_u8(vector));
        add(vaddq_u8(vector, vector), vandq_u8(overflows, vdupq_n_u8(POLYNOMIAL)))
    }

    #[target_feature(enable = "neon")]
    #[inline]
    fn multiply(vector: Vector, products: &Products) -> Vector {
        let low = vandq_u8(vector, vdupq_n_u8(0x0F));
        let high = vshrq_n_u8::<4>(vector);
        add(vqtbl1q_u8(load(products.low), low), vqtbl1q_u8(load(products.high), high))
    }
}

/// For other processors, such as the default models of virtual machines. It needs only sums and doubling, for which the
/// compiler uses the vector instructions that every processor has.
mod portable {
    use std::convert::{identity as load, identity as store};

    use super::{Products, STEP_BYTES};

    type Vector = [u8; STEP_BYTES];

    define_combine_steps!();

    // With `zip` and `for_each` instead of these loops, the second parity shard takes twice as long.
    #[inline(always)]
    fn add(mut sum: Vector, other: Vector) -> Vector {
        for at in 0..VECTOR_BYTES {
            sum[at] ^= other[at];
        }
        sum
    }

    #[inline(always)]
    fn double(mut vector: Vector) -> Vector {
        for value in &mut vector {
            *value = super::double(*value);
        }
        vector
    }

    #[inline(always)]
    fn multiply(mut vector: Vector, products: &Products) -> Vector {
        let mut product = [0; STEP_BYTES];
        let mut factor = products.multiply(1);
        while factor != 0 {
            if factor & 1 == 1 {
                product = add(product, vector);
            }
            vector = double(vector);
            factor >>= 1;
        }
        product
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares each instruction set of this processor with the definition.
    fn check(factors: &[Factors], inputs: &[&[u8]]) {
        let bytes = inputs[0].len();
        let sum = |row: &Factors, at: usize| {
            inputs.iter().zip(row).fold(0, |sum, (input, factor)| sum ^ multiply_by_bits(*factor, input[at]))
        };
        let expected: Vec<Vec<u8>> = factors.iter().map(|row| (0..bytes).map(|at| sum(row, at)).collect()).collect();
        for instructions in Instructions::ALL.iter().filter(|instructions| instructions.are_available()) {
            // Pooled buffers contain the bytes of an earlier use.
            let mut outputs = vec![vec![0xA5; bytes]; factors.len()];
            instructions.combine(factors, inputs, &mut outputs.iter_mut().map(Vec::as_mut_slice).collect::<Vec<_>>());
            assert_eq!(outputs, expected, "{instructions:?}, {} inputs of {bytes} bytes, {factors:?}", inputs.len());
        }
    }

    #[test]
    fn every_product_is_right() {
        let values: Vec<u8> = (0..=255).collect();
        for factor in 0..=255 {
            check(&[[factor; INPUTS_MAX]], &[&values]);
            assert!(values.iter().all(|value| multiply(factor, *value) == multiply_by_bits(factor, *value)));
            assert!(factor == 0 || multiply(factor, inverse(factor)) == 1, "the inverse of {factor}");
        }
    }

    #[test]
    fn all_instructions_agree_for_every_shape_length_and_alignment() {
        let noise: Vec<u8> = (0..4096_u32).map(|at| (at * at).wrapping_mul(0x9E37_79B9).to_be_bytes()[0]).collect();
        let (other_factors, _) = noise.as_chunks::<INPUTS_MAX>();
        for columns in 1..=INPUTS_MAX {
            for bytes in [0, 1, 15, 33, 63, 64, 65, 127, 128, 129, 300] {
                let inputs: Vec<&[u8]> = (0..columns).map(|column| &noise[301 * column..][..bytes]).collect();
                for rows in 0..=OUTPUTS_MAX {
                    check(&PARITY_FACTORS[..rows], &inputs);
                    check(&other_factors[bytes..][..rows], &inputs);
                }
            }
        }
    }

    #[test]
    fn the_parity_factors_stay_as_they_are() {
        let power = |exponent: usize| (0..exponent).fold(1, |power, _| double(power));
        let cauchy = |c: u8| std::array::from_fn(|i| multiply(multiply(power(i), 1 ^ c), inverse(power(i) ^ c)));
        assert_eq!(PARITY_FACTORS, [[1; INPUTS_MAX], std::array::from_fn(power), cauchy(0x8E), cauchy(0x47)]);
    }
}
