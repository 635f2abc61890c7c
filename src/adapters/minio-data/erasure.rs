//! Reads the stored bytes of a part from its shards on the disks of an erasure set.
//!
//! Each block is cut into data shards, and parity shards are added. A file has one shard of each block, each preceded
//! by its checksum. Before 2019, a file had a single checksum, which is in the metadata.
//!
//! Invariant: no shard is used before its checksum is verified.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader};
use std::ops::Range;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use blake2::{Blake2b512, Digest};
use highway::{HighwayHash, HighwayHasher, Key};
use ring::digest::{Context, SHA256};

use crate::error::{ReadError, is_no_answer};
use crate::files::DiskPath;
use crate::stream::{Stream, blocks};
use crate::xl_meta::MetaFile;

/// The largest block size that is accepted. MinIO's blocks have 1 MiB, and used to have 10 MiB.
const BLOCK_BYTES_MAX: u64 = 16 << 20;
const CHECKSUM_BYTES: usize = 32;
/// The HighwayHash key, which is the same for every MinIO.
const CHECKSUM_KEY: Key =
    Key([0xcd8a_238e_fa34_e74b, 0x5285_96bb_e683_3e26, 0x1444_9fa3_5d93_0f04, 0xa036_de22_139d_e097]);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Code {
    pub data: u8,
    pub parity: u8,
    pub block_bytes: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub enum ShardLocation {
    /// The shard is at this offset of an `xl.meta`.
    Inline(Arc<MetaFile>, u64),
    /// The shard is in `file` under one of `names`, or else in `folder`. The first read finds out.
    ///
    /// Unless the version is marked as inline, a part in `folder` comes first, because releases of 2021 kept the inline
    /// shard of a null version that they replaced.
    PerhapsInline { file: Arc<MetaFile>, names: [String; 2], folder: DiskPath, is_marked: bool },
    /// The shards are in a folder with a file for each part.
    Parts(DiskPath),
    /// Like `Parts`, with the checksums of those parts that have a single checksum for the whole file.
    Legacy(DiskPath, Arc<BTreeMap<u64, (Algorithm, Vec<u8>)>>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Algorithm {
    Blake2b,
    Highway,
    Sha256,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Shards {
    code: Code,
    /// The shards' locations, sorted by shard number, so that data shards are tried first.
    locations: Vec<(u8, ShardLocation)>,
    /// Why there may be more shards: a machine did not answer when they were looked up.
    silence: Option<String>,
}

impl Code {
    /// Returns the code, and the number of a disk's shard. MinIO's `index` counts from 1.
    pub fn with_shard([data, parity, block_bytes, index]: [u64; 4]) -> Result<(Self, u8)> {
        let data = u8::try_from(data)?;
        let parity = u8::try_from(parity)?;
        let index = u8::try_from(index)?;
        let is_valid = data > 0 && data.checked_add(parity).is_some_and(|all| (1..=all).contains(&index));
        ensure!(is_valid && (1..=BLOCK_BYTES_MAX).contains(&block_bytes), "its erasure code is impossible");
        Ok((Self { data, parity, block_bytes }, index - 1))
    }
}

impl Shards {
    pub fn new(code: Code, mut locations: Vec<(u8, ShardLocation)>, silence: Option<String>) -> Self {
        locations.sort_by_key(|(number, _)| *number);
        Self { code, locations, silence }
    }

    /// Returns a stream of a range of the stored bytes of a part, which has `stored_bytes` in all. Parity is read only
    /// in place of a data shard that is missing or damaged.
    pub fn read(&self, part: u64, stored_bytes: u64, range: Range<u64>) -> Stream {
        let Code { data, block_bytes, .. } = self.code;
        let mut position = range.start;
        let end = range.end.min(stored_bytes);
        let mut silence = self.silence.clone();
        let mut locations: Vec<_> =
            self.locations.iter().map(|(number, location)| (*number, location.clone(), None::<bool>)).collect();
        blocks(move || {
            if position >= end {
                return Ok(None);
            }
            let block = position / block_bytes;
            let within = position % block_bytes;
            let block_start = position - within;
            let bytes = block_bytes.min(stored_bytes - block_start);
            let step = block_bytes.div_ceil(data.into());
            let length = bytes.div_ceil(data.into()) as usize;
            let mut shards: Vec<(u8, Vec<u8>)> = Vec::new();
            for (number, location, is_intact) in &mut locations {
                if shards.len() < usize::from(data) && shards.last().is_none_or(|(last, _)| *last != *number) {
                    match read_shard(location, part, (block, step), length, is_intact) {
                        Ok(shard) => shards.push((*number, shard)),
                        Err(error) if is_no_answer(&error) => silence = Some(format!("{error:#}")),
                        Err(_) => {}
                    }
                }
            }
            let intact = shards.len();
            if intact < usize::from(data) {
                if let Some(reason) = &silence {
                    return Err(ReadError::NoAnswer(reason.clone()).into());
                }
                bail!("part {part} is damaged at byte {position}: {intact} of {data} needed shards are intact");
            }
            let mut joined = join(&shards);
            joined.truncate(bytes.min(end - block_start) as usize);
            joined.drain(..within as usize);
            position += joined.len() as u64;
            Ok(Some(joined))
        })
    }
}

/// Reads and verifies one shard. The file is opened for each block, so that many readers need few descriptors.
///
/// `step` is the size of a full block's shard. `is_intact` caches whether a file with a single checksum has been
/// verified.
fn read_shard(
    location: &mut ShardLocation,
    part: u64,
    (block, step): (u64, u64),
    bytes: usize,
    is_intact: &mut Option<bool>,
) -> Result<Vec<u8>> {
    let name = format!("part.{part}");
    if let ShardLocation::PerhapsInline { file, names, folder, is_marked } = &*location {
        let has_part = !*is_marked && folder.join(&name).has_file()?;
        let inline = if has_part { Ok(None) } else { file.find_inline(names) };
        let found = match inline {
            Ok(Some(offset)) => ShardLocation::Inline(file.clone(), offset),
            Err(error) if is_no_answer(&error) => return Err(error),
            // Damage in the inline data does not concern a version whose shards are in files.
            Ok(None) | Err(_) => ShardLocation::Parts(folder.clone()),
        };
        *location = found;
    }
    let offset = |step: u64| block.checked_mul(step).context("its size is impossible");
    if let ShardLocation::Legacy(folder, checksums) = &*location
        && let Some((algorithm, expected)) = checksums.get(&part)
    {
        let path = folder.join(&name);
        if is_intact.is_none() {
            *is_intact = Some(file_checksum(&path, *algorithm)? == *expected);
        }
        ensure!(*is_intact == Some(true), "its checksum is wrong");
        let mut buffer = vec![0; bytes];
        path.read_exact_at(&mut buffer, offset(step)?)?;
        return Ok(buffer);
    }
    let offset = offset(step + CHECKSUM_BYTES as u64)?;
    let mut buffer = vec![0; CHECKSUM_BYTES + bytes];
    match &*location {
        ShardLocation::Inline(file, start) => file.read_exact_at(&mut buffer, start.saturating_add(offset))?,
        ShardLocation::Parts(folder)
        | ShardLocation::Legacy(folder, _)
        | ShardLocation::PerhapsInline { folder, .. } => {
            folder.join(&name).read_exact_at(&mut buffer, offset)?;
        }
    }
    let checksum = HighwayHasher::new(CHECKSUM_KEY).hash256(&buffer[CHECKSUM_BYTES..]).map(u64::to_le_bytes);
    let is_intact = buffer.drain(..CHECKSUM_BYTES).as_slice() == checksum.as_flattened();
    ensure!(is_intact, "its checksum is wrong");
    Ok(buffer)
}

fn file_checksum(path: &DiskPath, algorithm: Algorithm) -> io::Result<Vec<u8>> {
    let mut file = BufReader::with_capacity(256 << 10, path.open()?);
    let mut blake = Blake2b512::new();
    let mut highway = HighwayHasher::new(CHECKSUM_KEY);
    let mut sha = Context::new(&SHA256);
    loop {
        let bytes = file.fill_buf()?;
        match algorithm {
            _ if bytes.is_empty() => break,
            Algorithm::Blake2b => blake.update(bytes),
            Algorithm::Highway => highway.append(bytes),
            Algorithm::Sha256 => sha.update(bytes),
        }
        let length = bytes.len();
        file.consume(length);
    }
    Ok(match algorithm {
        Algorithm::Blake2b => blake.finalize().to_vec(),
        Algorithm::Highway => highway.finalize256().map(u64::to_le_bytes).concat(),
        Algorithm::Sha256 => sha.finish().as_ref().to_vec(),
    })
}

/// Returns the concatenated data shards, reconstructed from the same number of distinct data or parity shards.
///
/// Byte for byte, shard `n` is the value at `n` of one polynomial over GF(2⁸): that is what a systematic Vandermonde
/// matrix computes. So Lagrange interpolation gives a missing shard.
fn join(shards: &[(u8, Vec<u8>)]) -> Vec<u8> {
    let bytes = shards.first().map_or(0, |(_, shard)| shard.len());
    let mut joined = vec![0; bytes * shards.len()];
    for (wanted, into) in (0..=u8::MAX).zip(joined.chunks_mut(bytes.max(1))) {
        if let Some((_, shard)) = shards.iter().find(|(number, _)| *number == wanted) {
            into.copy_from_slice(shard);
            continue;
        }
        for (number, shard) in shards {
            let others = shards.iter().map(|(other, _)| other).filter(|other| *other != number);
            let weight = others
                .fold(1, |weight, other| gf_multiply(weight, gf_multiply(wanted ^ other, gf_inverse(number ^ other))));
            let products: [u8; 256] = std::array::from_fn(|byte| gf_multiply(weight, byte as u8));
            into.iter_mut().zip(shard).for_each(|(sum, byte)| *sum ^= products[usize::from(*byte)]);
        }
    }
    joined
}

/// Multiplies in GF(2⁸), modulo x⁸ + x⁴ + x³ + x² + 1.
fn gf_multiply(a: u8, b: u8) -> u8 {
    (0..8).rev().fold(0, |sum: u8, bit| (sum << 1) ^ ((sum >> 7) * 0x1d) ^ (((b >> bit) & 1) * a))
}

/// Returns the inverse in GF(2⁸), which is `a` to the power of 254.
fn gf_inverse(a: u8) -> u8 {
    let to_127 = (0..6).fold(a, |power, _| gf_multiply(gf_multiply(power, power), a));
    gf_multiply(to_127, to_127)
}
