//! Erasure code: `k` data shards and up to four parity shards, of which any `k` restore the others. Pure.
//! Each parity shard is a sum of the data shards with the factors in `kernel::PARITY_FACTORS`. The first two are those of
//! RAID 6 (H. Peter Anvin, "The mathematics of RAID-6"), and no parity shard depends on how many others there are.
//! Invariant: this is a format on disk. It works column by column, so any range of the shards can be restored by itself.

#[expect(unsafe_code, reason = "only unsafe code may call functions for processors that not everybody has")]
mod kernel;

use bytes::Bytes;
use kernel::{Factors, INPUTS_MAX, OUTPUTS_MAX, PARITY_FACTORS, inverse, multiply};
use onggi_storage_engine::env::{BUFFER_BYTES, Buffer};
use onggi_types::layout::Code;

use crate::metadata::volume::PARITY_SHARDS_MAX;

const _: () = assert!(*Code::DATA_SHARDS.end() as usize <= INPUTS_MAX && PARITY_SHARDS_MAX <= OUTPUTS_MAX);

/// Returns the size of each shard of a chunk.
pub fn shard_bytes(chunk_bytes: u32, data_shards: u8) -> u32 {
    chunk_bytes.div_ceil(u32::from(data_shards.max(1)))
}

/// Divides a chunk into `data_shards` shards, and adds the parity. The last data shards end with zeros if necessary.
/// Data is not copied.
///
/// # Panics
/// If the code has more than twelve data shards or four parity shards.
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
    let computed = compute_parity(&shards, size, parity);
    shards.extend(computed);
    shards
}

fn compute_parity(shards: &[Vec<Bytes>], size: usize, count: usize) -> Vec<Vec<Bytes>> {
    let mut parity = vec![Vec::new(); count];
    let mut unread: Vec<Unread<'_>> = shards.iter().map(|shard| (&[][..], shard.iter())).collect();
    // Equally sized pieces all fit the pooled buffers, and leave no small remainder.
    let piece_bytes = size.div_ceil(size.div_ceil(BUFFER_BYTES).max(1)).max(1);
    for start in (0..size).step_by(piece_bytes) {
        let bytes = piece_bytes.min(size - start);
        let mut buffers: Vec<Buffer> = (0..count).map(|_| Buffer::new(bytes)).collect();
        let mut at = 0;
        while at < bytes {
            let columns = next_columns(&mut unread, bytes - at);
            let end = at + columns.first().map_or(bytes - at, |column| column.len());
            let mut outputs: Vec<&mut [u8]> = buffers.iter_mut().map(|buffer| &mut buffer[at..end]).collect();
            kernel::combine(&PARITY_FACTORS[..count], &columns, &mut outputs);
            at = end;
        }
        parity.iter_mut().zip(buffers).for_each(|(shard, buffer)| shard.push(Bytes::from_owner(buffer)));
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

/// Reconstructs a range of the shard `wanted` from the same range of other shards, each given with its number. Returns
/// `None` if there are too few, or if their numbers or lengths do not fit together.
pub fn restore(shards: &[(u8, Bytes)], data_shards: u8, wanted: u8) -> Option<Bytes> {
    restore_many(shards, data_shards, &[wanted])?.pop()
}

/// Like `restore`, for several shards in one pass. Returns them in the order of `wanted`.
pub fn restore_many(shards: &[(u8, Bytes)], data_shards: u8, wanted: &[u8]) -> Option<Vec<Bytes>> {
    let shards = shards.get(..usize::from(data_shards))?;
    let bytes = shards.first()?.1.len();
    if shards.len() > INPUTS_MAX || shards.iter().any(|(_, shard)| shard.len() != bytes) {
        return None;
    }
    let (numbers, inputs): (Vec<u8>, Vec<&[u8]>) = shards.iter().map(|(number, shard)| (*number, &shard[..])).unzip();
    let factors = solve(&numbers, wanted)?;
    let mut restored: Vec<Buffer> = wanted.iter().map(|_| Buffer::new(bytes)).collect();
    let mut outputs: Vec<&mut [u8]> = restored.iter_mut().map(|buffer| &mut buffer[..]).collect();
    for (factors, outputs) in factors.chunks(OUTPUTS_MAX).zip(outputs.chunks_mut(OUTPUTS_MAX)) {
        kernel::combine(factors, &inputs, outputs);
    }
    Some(restored.into_iter().map(Bytes::from_owner).collect())
}

/// Returns, for each wanted shard, the factors with which it is the sum of the `known` shards. These must be as many as
/// the code has data shards.
fn solve(known: &[u8], wanted: &[u8]) -> Option<Vec<Factors>> {
    // Gauss-Jordan elimination, with an equation for each data shard. It has a column for each known shard, and then one
    // for each result.
    let size = known.len();
    let equation = |data_shard| known.iter().chain(wanted).map(|shard| factor(*shard, data_shard, size)).collect();
    let mut system: Vec<Vec<u8>> = (0..size).map(equation).collect::<Option<_>>()?;
    for at in 0..size {
        let found = (at..size).find(|row| system[*row][at] != 0)?;
        system.swap(at, found);
        let mut pivot = std::mem::take(&mut system[at]);
        let scale = inverse(pivot[at]);
        pivot.iter_mut().for_each(|value| *value = multiply(scale, *value));
        for row in &mut system {
            if let Some(scale) = row.get(at).copied().filter(|scale| *scale != 0) {
                row.iter_mut().zip(&pivot).for_each(|(value, pivot_value)| *value ^= multiply(scale, *pivot_value));
            }
        }
        system[at] = pivot;
    }
    let result = |column: usize| std::array::from_fn(|row| system.get(row).map_or(0, |row| row[column]));
    Some((size..size + wanted.len()).map(result).collect())
}

/// Returns the factor of a data shard in `shard`, or `None` if no code has such a shard.
fn factor(shard: u8, data_shard: usize, data_shards: usize) -> Option<u8> {
    match usize::from(shard).checked_sub(data_shards) {
        None => Some(u8::from(usize::from(shard) == data_shard)),
        Some(parity) => PARITY_FACTORS.get(parity).map(|row| row[data_shard]),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn joined(shard: &[Bytes]) -> Bytes {
        shard.concat().into()
    }

    fn noise(bytes: usize) -> Bytes {
        (0..bytes as u32).map(|at| at.wrapping_mul(at).wrapping_mul(0x9E37_79B9).to_be_bytes()[0]).collect()
    }

    fn numbered_shards(payload: &[Bytes], data: u8, parity: u8) -> Vec<(u8, Bytes)> {
        (0..).zip(encode(payload, data, parity.into()).iter().map(|shard| joined(shard))).collect()
    }

    /// Every later release must be able to decode the shards that an earlier release wrote.
    #[test]
    fn the_shards_of_a_chunk_stay_as_they_are() {
        let payload = [Bytes::from_static(&[0x01, 0x80, 0xFF, 0x10]), Bytes::from_static(&[0x20, 0x53, 0xCA])];
        let shards: Vec<Vec<u8>> = encode(&payload, 3, 2).iter().map(|shard| joined(shard).to_vec()).collect();
        assert_eq!(shards[..3], [vec![0x01, 0x80, 0xFF], vec![0x10, 0x20, 0x53], vec![0xCA, 0, 0]]);
        assert_eq!(shards[3..], [vec![0xDB, 0xA0, 0xAC], vec![0x2E, 0xC0, 0x59]]);
    }

    #[test]
    fn the_shards_of_the_widest_code_stay_as_they_are() {
        let payload: Bytes = (0..24_u32).map(|at| (37 * at + 11) as u8).collect();
        let parity: Vec<Vec<u8>> = encode(&[payload], 12, 4)[12..].iter().map(|shard| shard.concat()).collect();
        assert_eq!(parity, [[0x98, 0xA0], [0x26, 0xD8], [0x11, 0x3C], [0xC3, 0xB1]]);
    }

    #[test]
    fn every_code_survives_every_pattern_of_losses() {
        for (data, parity) in Code::DATA_SHARDS.flat_map(|data| (1..=4).map(move |parity| (data, parity))) {
            let shards = numbered_shards(&[noise(usize::from(data) * 67 - 1)], data, parity);
            // With fewer losses, a reader uses the same shards as with one of these patterns.
            for pattern in (0..1_u32 << shards.len()).filter(|pattern| pattern.count_ones() == u32::from(parity)) {
                let (lost, mut left): (Vec<_>, Vec<_>) =
                    shards.iter().cloned().partition(|(number, _)| (pattern >> number) & 1 == 1);
                // Shards arrive in any order.
                left.rotate_left(pattern as usize % usize::from(data));
                let (wanted, expected): (Vec<u8>, Vec<Bytes>) = lost.into_iter().unzip();
                assert_eq!(restore_many(&left, data, &wanted), Some(expected), "{data}+{parity} without {wanted:?}");
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

        #[test]
        fn any_of_them_restore_every_range_of_the_others(
            payload in prop::collection::vec(any::<u8>(), 1..2000), data in Code::DATA_SHARDS, parity in 1_u8..=4,
            cut in any::<prop::sample::Index>(), from in any::<prop::sample::Index>(),
            order in Just((0_u8..16).collect::<Vec<_>>()).prop_shuffle(),
        ) {
            let cut = cut.index(payload.len());
            let pieces = [Bytes::copy_from_slice(&payload[..cut]), Bytes::copy_from_slice(&payload[cut..])];
            let shards: Vec<Bytes> = encode(&pieces, data, parity.into()).iter().map(|shard| joined(shard)).collect();
            prop_assert_eq!(&shards[..usize::from(data)].concat()[..payload.len()], &payload[..]);
            let from = from.index(shards[0].len());
            let ranges: Vec<Bytes> = shards.iter().map(|shard| shard.slice(from..)).collect();
            let left: Vec<(u8, Bytes)> = order.into_iter()
                .filter_map(|number| Some((number, ranges.get(usize::from(number))?.clone())))
                .take(data.into()).collect();
            let all: Vec<u8> = (0..data + parity).collect();
            for (wanted, range) in all.iter().zip(&ranges) {
                prop_assert_eq!(restore(&left, data, *wanted), Some(range.clone()), "shard {}", wanted);
            }
            prop_assert_eq!(restore_many(&left, data, &all), Some(ranges));
        }
    }

    #[test]
    fn shards_of_several_pieces_are_restored() {
        let shards = numbered_shards(&[noise(3 * BUFFER_BYTES + 16_001)], 3, 4);
        for (wanted, shard) in &shards[..4] {
            assert!(restore(&shards[4..], 3, *wanted).as_ref() == Some(shard), "shard {wanted}");
        }
    }

    #[test]
    fn parity_is_the_same_wherever_a_piece_ends() {
        const SIZE: usize = 327;
        let payload = noise(2 * SIZE);
        let (first, last) = payload.split_at(SIZE);
        let weigh = |factor| first.iter().zip(last).map(|(first, last)| first ^ multiply(factor, *last)).collect();
        let expected: [Vec<u8>; 4] = [1, 2, 0xF5, 0xBB].map(weigh);
        for cut in 0..=2 * SIZE {
            let shards = encode(&[payload.slice(..cut), payload.slice(cut..)], 2, 4);
            let parity: Vec<Vec<u8>> = shards[2..].iter().map(|shard| shard.concat()).collect();
            assert_eq!(parity, expected, "with a piece of {cut} bytes");
        }
    }

    #[test]
    fn fewer_parity_shards_are_the_first_of_four() {
        let payload = [noise(9601)];
        for parity in 0..4 {
            assert!(encode(&payload, 5, parity) == encode(&payload, 5, 4)[..5 + parity], "{parity} parity shards");
        }
    }

    #[test]
    fn shards_that_do_not_fit_together_restore_nothing() {
        let shard = |number: u8, bytes| (number, noise(bytes));
        assert_eq!(restore(&[shard(0, 1), shard(5, 2)], 2, 1), None, "different lengths");
        assert_eq!(restore(&[shard(3, 1), shard(3, 1)], 2, 1), None, "the same shard twice");
        assert_eq!(restore(&[shard(0, 1), shard(6, 1)], 2, 1), None, "from a fifth parity shard");
        assert_eq!(restore(&[shard(0, 1), shard(1, 1)], 2, 6), None, "to a fifth parity shard");
        let too_wide: Vec<(u8, Bytes)> = (1..=13).map(|number| shard(number, 1)).collect();
        assert_eq!(restore(&too_wide, 13, 0), None, "thirteen data shards");
    }

    #[test]
    fn too_few_restore_nothing() {
        assert_eq!(restore(&[(0, Bytes::from_static(b"a"))], 2, 1), None);
    }
}
