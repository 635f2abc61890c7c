//! Finds the parts of a changed file that its last revision already contains.
//! Files are split into chunks by their contents (FastCDC, Xia et al., USENIX ATC 2016), so that an insertion does
//! not change the chunks after it.

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufReader, Read, Seek};

use anyhow::{Context, Result};
use fastcdc::v2020::StreamCDC;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::session::Run;

/// Smaller files are always sent completely.
pub const FILE_BYTES_MIN: u64 = 4 << 20;
/// Minimum, average and maximum size of a chunk. These must not change, because otherwise no chunk of earlier
/// revisions would be found again.
const CHUNK_BYTES: (usize, usize, usize) = (256 << 10, 1 << 20, 4 << 20);
/// Maximum number of runs, because each becomes a part of the upload and the server limits their number.
const RUNS_MAX: usize = 10_000;

/// The chunks of a file that was synced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunks {
    /// Content hash of the whole file.
    pub hash: String,
    pub chunks: Vec<Chunk>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Chunk {
    /// SHA-256 in hex.
    pub hash: String,
    pub bytes: u64,
}

pub fn split_into_chunks(file: &mut File, hash: &str) -> Result<Chunks> {
    file.rewind()?;
    let (min, average, max) = CHUNK_BYTES;
    let chunker = StreamCDC::new(BufReader::new(file.by_ref()), min, average, max);
    let chunks = chunker
        .map(|chunk| {
            let chunk = chunk.context("cannot split the file into chunks")?;
            Ok(Chunk { hash: hex::encode(Sha256::digest(&chunk.data)), bytes: chunk.data.len() as u64 })
        })
        .collect::<Result<Vec<_>>>()?;
    Ok(Chunks { hash: hash.to_owned(), chunks })
}

/// Divides the new file into runs that are already stored and runs that must be sent.
pub fn runs(old: Option<&Chunks>, new: &Chunks) -> Vec<Run> {
    let mut stored: HashMap<&Chunk, u64> = HashMap::new();
    let mut offset = 0;
    for chunk in old.map_or(&[][..], |old| &old.chunks) {
        stored.entry(chunk).or_insert(offset);
        offset += chunk.bytes;
    }
    let mut runs = Vec::<Run>::new();
    let mut offset = 0;
    for chunk in &new.chunks {
        let next = Run { offset, bytes: chunk.bytes, stored_offset: stored.get(chunk).copied() };
        match runs.last_mut() {
            Some(last) if last.stored_offset.map(|first| first + last.bytes) == next.stored_offset => {
                last.bytes += next.bytes
            }
            _ => runs.push(next),
        }
        offset += chunk.bytes;
    }
    if runs.len() > RUNS_MAX {
        return vec![Run { offset: 0, bytes: offset, stored_offset: None }];
    }
    runs
}

#[cfg(test)]
mod delta_test;
