//! Erasure code: `k` data shards and one or two parity shards, of which any `k` restore the others. Pure.
//! The first parity shard is the sum of the data shards, the second one the sum of gⁱ · shard i, in GF(2⁸) with the
//! polynomial 0x11D and g = 2, as in RAID 6 (H. Peter Anvin, "The mathematics of RAID-6"). Addition is XOR.
//! Invariant: this is a format on disk. It works column by column, so any range of the shards can be restored by itself.

use bytes::Bytes;
use onggi_storage_engine::env::{BUFFER_BYTES, Buffer};

/// The low byte of the polynomial.
const POLYNOMIAL: u8 = 0x1D;
/// The width of one step. This much of both parity shards fits the vector registers of any processor.
const REGISTERS_BYTES: usize = 64;

/// Returns the size of each shard of a chunk.
pub fn shard_bytes(chunk_bytes: u32, data_shards: u8) -> u32 {
    chunk_bytes.div_ceil(u32::from(data_shards.max(1)))
}

/// Divides a chunk into `data_shards` shards, and adds the parity. The last data shards end with zeros if necessary.
/// Data is not copied.
pub fn encode(payload: &[Bytes], data_shards: u8, parity: usize) -> Vec<Vec<Bytes>> {
    let bytes: usize = payload.iter().map(Bytes::len).sum();
    let size = shard_bytes(bytes as u32, data_shards) as usize;
    let mut shards = Vec::with_capacity(usize::from(data_shards) + parity);
    let mut pieces = payload.iter().cloned();
    let mut rest = pieces.next().unwrap_or_default();
    for _ in 0..data_shards {
        let mut shard = Vec::new();
        let mut missing = size;
        while missing > 0 {
            if rest.is_empty() {
                match pieces.next() {
                    Some(next) => rest = next,
                    None => {
                        shard.push(vec![0; missing].into());
                        break;
                    }
                }
                continue;
            }
            let piece = rest.split_to(missing.min(rest.len()));
            missing -= piece.len();
            shard.push(piece);
        }
        shards.push(shard);
    }
    let computed = compute_parity(&shards, size, parity > 1);
    shards.extend(computed.into_iter().take(parity));
    shards
}

/// Computes the parity shards in one pass, so that each byte comes from memory once.
fn compute_parity(shards: &[Vec<Bytes>], size: usize, has_second: bool) -> [Vec<Bytes>; 2] {
    let mut parity = [Vec::new(), Vec::new()];
    let mut unread: Vec<Unread<'_>> = shards.iter().rev().map(|shard| (&[][..], shard.iter())).collect();
    // Equally sized pieces all fit the pooled buffers, and leave no small remainder.
    let piece_bytes = size.div_ceil(size.div_ceil(BUFFER_BYTES).max(1)).max(1);
    for start in (0..size).step_by(piece_bytes) {
        let bytes = piece_bytes.min(size - start);
        let mut sum = Buffer::new(bytes);
        let mut weighted = Buffer::new(if has_second { bytes } else { 0 });
        let mut at = 0;
        while at < bytes {
            let columns = next_columns(&mut unread, bytes - at);
            let range = at..at + columns.first().map_or(bytes - at, |column| column.len());
            at = range.end;
            match weighted.get_mut(range.clone()) {
                Some(weighted) => sums::<true>(&columns, &mut sum[range], weighted),
                None => sums::<false>(&columns, &mut sum[range], &mut []),
            }
        }
        parity[0].push(Bytes::from_owner(sum));
        parity[1].push(Bytes::from_owner(weighted));
    }
    parity
}

/// The unread part of a shard: the rest of its current piece, and the later pieces. No piece is empty.
type Unread<'a> = (&'a [u8], std::slice::Iter<'a, Bytes>);

/// Takes the same number of bytes from each shard: as many as are contiguous in all of them.
fn next_columns<'a>(shards: &mut [Unread<'a>], bytes_max: usize) -> Vec<&'a [u8]> {
    for (piece, later) in shards.iter_mut().filter(|(piece, _)| piece.is_empty()) {
        *piece = later.next().map_or(&[][..], |next| next);
    }
    let bytes = shards.iter().map(|(piece, _)| piece.len()).fold(bytes_max, usize::min);
    assert!(bytes > 0, "all shards have the same size");
    shards.iter_mut().filter_map(|(piece, _)| piece.split_off(..bytes)).collect()
}

/// Computes the plain sum, and optionally the weighted sum, of `shards`, which must be in reverse order.
fn sums<const HAS_WEIGHTED: bool>(shards: &[&[u8]], sum: &mut [u8], weighted: &mut [u8]) {
    let end = sum.len() - sum.len() % REGISTERS_BYTES;
    for at in (0..end).step_by(REGISTERS_BYTES) {
        sums_at::<REGISTERS_BYTES, HAS_WEIGHTED>(shards, at, sum, weighted);
    }
    for at in end..sum.len() {
        sums_at::<1, HAS_WEIGHTED>(shards, at, sum, weighted);
    }
}

#[inline(always)]
fn sums_at<const BYTES: usize, const HAS_WEIGHTED: bool>(
    shards: &[&[u8]],
    at: usize,
    sum: &mut [u8],
    weighted: &mut [u8],
) {
    let mut first = [0; BYTES];
    let mut second = [0; BYTES];
    for shard in shards {
        let columns = &shard[at..at + BYTES];
        add(&mut first, columns);
        if HAS_WEIGHTED {
            double(&mut second);
            add(&mut second, columns);
        }
    }
    sum[at..at + BYTES].copy_from_slice(&first);
    if HAS_WEIGHTED {
        weighted[at..at + BYTES].copy_from_slice(&second);
    }
}

/// Reconstructs a range of the shard `wanted` from the same range of other shards, each given with its number. Returns
/// `None` if there are too few.
pub fn restore(shards: &[(u8, Bytes)], data_shards: u8, wanted: u8) -> Option<Bytes> {
    let shards = shards.get(..usize::from(data_shards))?;
    let numbers: Vec<u8> = shards.iter().map(|(number, _)| *number).collect();
    let factors = factors(&numbers, data_shards, wanted)?;
    let mut restored = Buffer::new(shards.first()?.1.len());
    if shards.iter().any(|(_, shard)| shard.len() != restored.len()) {
        return None;
    }
    // Horner's rule over the bits of the factors needs only sums and doubling, which are vector instructions.
    let bits = factors.iter().map(|factor| u8::BITS - factor.leading_zeros()).max()?;
    let with_bit = |bit: u32| {
        let shards = shards.iter().zip(&factors).filter(|(_, factor)| *factor >> bit & 1 == 1);
        shards.map(|((_, shard), _)| &shard[..]).collect()
    };
    let terms: Vec<Vec<&[u8]>> = (0..bits).rev().map(with_bit).collect();
    let (blocks, rest) = restored.as_chunks_mut::<REGISTERS_BYTES>();
    let whole = blocks.len() * REGISTERS_BYTES;
    (0..).step_by(REGISTERS_BYTES).zip(blocks).for_each(|(at, block)| *block = horner(&terms, at));
    (whole..).zip(rest).for_each(|(at, byte)| [*byte] = horner(&terms, at));
    Some(Bytes::from_owner(restored))
}

/// Adds up the columns at `at` of the shards in `terms`, and doubles the sum before each term but the first.
#[inline]
fn horner<const BYTES: usize>(terms: &[Vec<&[u8]>], at: usize) -> [u8; BYTES] {
    let mut sum = [0; BYTES];
    for (number, shards) in terms.iter().enumerate() {
        if number > 0 {
            double(&mut sum);
        }
        shards.iter().for_each(|shard| add(&mut sum, &shard[at..at + BYTES]));
    }
    sum
}

/// Returns the factor for each of these shards with which their sum is the shard `wanted`.
fn factors(shards: &[u8], data_shards: u8, wanted: u8) -> Option<Vec<u8>> {
    // Solve Σ xᵢ · row(shards[i]) = row(wanted), a system with one column for each shard and a last one for the result.
    let size = usize::from(data_shards);
    let mut system: Vec<Vec<u8>> = (0..data_shards)
        .map(|column| shards.iter().chain([&wanted]).map(|shard| weight(*shard, column, data_shards)).collect())
        .collect();
    for at in 0..size {
        let pivot = (at..size).find(|row| system[*row][at] != 0)?;
        system.swap(at, pivot);
        let inverse = inverse(system[at][at]);
        system[at].iter_mut().for_each(|value| *value = multiply(*value, inverse));
        let pivot = system[at].clone();
        for row in (0..size).filter(|row| *row != at) {
            let factor = system[row][at];
            system[row]
                .iter_mut()
                .zip(&pivot)
                .for_each(|(value, pivot_value)| *value ^= multiply(*pivot_value, factor));
        }
    }
    system.iter().map(|row| row.last().copied()).collect()
}

/// Returns the factor of a data shard in a shard.
fn weight(shard: u8, column: u8, data_shards: u8) -> u8 {
    match shard {
        _ if shard < data_shards => u8::from(shard == column),
        _ if shard == data_shards => 1,
        _ => (0..column).fold(1, |power, _| multiply(power, 2)),
    }
}

fn add(sum: &mut [u8], other: &[u8]) {
    sum.iter_mut().zip(other).for_each(|(sum, other)| *sum ^= other);
}

/// Multiplies each value by 2 in GF(2⁸). It has no branches, so that the compiler uses vector instructions.
fn double(values: &mut [u8]) {
    for value in values {
        let overflow = ((*value as i8) >> 7) as u8;
        *value = (*value << 1) ^ (overflow & POLYNOMIAL);
    }
}

fn multiply(mut a: u8, mut b: u8) -> u8 {
    let mut product = 0;
    while b != 0 {
        product ^= a * (b & 1);
        a = (a << 1) ^ (POLYNOMIAL * (a >> 7));
        b >>= 1;
    }
    product
}

/// Returns value²⁵⁴, because value²⁵⁵ is 1.
fn inverse(value: u8) -> u8 {
    (0..253).fold(value, |power, _| multiply(power, value))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn joined(shard: &[Bytes]) -> Bytes {
        shard.concat().into()
    }

    /// Every later release must be able to decode the shards that an earlier release wrote.
    #[test]
    fn the_shards_of_a_chunk_stay_as_they_are() {
        let payload = [Bytes::from_static(&[0x01, 0x80, 0xFF, 0x10]), Bytes::from_static(&[0x20, 0x53, 0xCA])];
        let shards: Vec<Vec<u8>> = encode(&payload, 3, 2).iter().map(|shard| joined(shard).to_vec()).collect();
        assert_eq!(shards[..3], [vec![0x01, 0x80, 0xFF], vec![0x10, 0x20, 0x53], vec![0xCA, 0, 0]]);
        assert_eq!(shards[3..], [vec![0xDB, 0xA0, 0xAC], vec![0x2E, 0xC0, 0x59]]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

        #[test]
        fn any_of_them_restore_every_range_of_the_others(
            payload in prop::collection::vec(any::<u8>(), 1..400), data in 2_u8..=8, cut in any::<prop::sample::Index>(),
            lost in prop::sample::subsequence((0_u8..10).collect::<Vec<_>>(), 2), from in any::<prop::sample::Index>(),
        ) {
            let cut = cut.index(payload.len());
            let pieces = [Bytes::copy_from_slice(&payload[..cut]), Bytes::copy_from_slice(&payload[cut..])];
            let shards: Vec<Bytes> = encode(&pieces, data, 2).iter().map(|shard| joined(shard)).collect();
            prop_assert_eq!(&shards[..usize::from(data)].concat()[..payload.len()], &payload[..]);
            let from = from.index(shards[0].len());
            let left: Vec<(u8, Bytes)> = (0..data + 2).filter(|number| !lost.contains(number))
                .map(|number| (number, shards[usize::from(number)].slice(from..))).collect();
            for wanted in 0..data + 2 {
                let restored = restore(&left, data, wanted).expect("there are enough");
                prop_assert_eq!(&restored[..], &shards[usize::from(wanted)][from..], "shard {}", wanted);
            }
        }
    }

    #[test]
    fn shards_of_several_pieces_are_restored() {
        let payload: Bytes = (0..3 * BUFFER_BYTES + 250 * REGISTERS_BYTES).map(|at| (at * at / 7) as u8).collect();
        let shards: Vec<(u8, Bytes)> = (0..).zip(encode(&[payload], 3, 2).iter().map(|shard| joined(shard))).collect();
        for (wanted, shard) in &shards[..2] {
            assert_eq!(restore(&shards[2..], 3, *wanted).as_deref(), Some(&shard[..]));
        }
    }

    #[test]
    fn parity_is_the_same_wherever_a_piece_ends() {
        const SIZE: usize = 5 * REGISTERS_BYTES + 7;
        let payload: Bytes = (0..2 * SIZE).map(|at| (at * at / 7) as u8).collect();
        let (first, last) = payload.split_at(SIZE);
        let weigh = |factor| first.iter().zip(last).map(|(first, last)| first ^ multiply(factor, *last)).collect();
        let expected: [Vec<u8>; 2] = [1, 2].map(weigh);
        for cut in 1..SIZE {
            let shards = encode(&[payload.slice(..cut), payload.slice(cut..)], 2, 2);
            assert_eq!([shards[2].concat(), shards[3].concat()], expected, "with a piece of {cut} bytes");
        }
    }

    #[test]
    fn a_single_parity_shard_is_the_first_of_two() {
        let payload: [Bytes; 1] = [(0..150 * REGISTERS_BYTES + 1).map(|at| (at * at / 7) as u8).collect()];
        assert!(encode(&payload, 2, 1) == encode(&payload, 2, 2)[..3]);
    }

    #[test]
    fn too_few_restore_nothing() {
        assert_eq!(restore(&[(0, Bytes::from_static(b"a"))], 2, 1), None);
    }
}
