//! Reads objects that MinIO encrypted with a key of the client, and whose bodies are stored as MinIO sealed them
//! (docs/internals/external-bodies.md). It also converts MinIO's checksums, which a seal holds in encrypted form.
//! Invariant: a read returns exactly the bytes of its range, each of them authenticated, or ends with an error.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use onggi_cluster::metadata::object::{Checksum, ChecksumAlgorithm, ChecksumType};
use onggi_cluster::metadata::upload::PartRecord;
use onggi_cluster::{ContentStream, ErrorKind as ClusterErrorKind};
use onggi_minio_data::{self as minio, Decoder, Unsealed};

use crate::error::{Error, Result};
use crate::objects::content_reader::{ContentReader, ObjectBytes, StoredContent};

/// A part of which some bytes are wanted.
struct WantedPart {
    /// The ciphertext that the decoder needs, counted from the start of the object.
    stored: Range<u64>,
    decoder: Decoder,
}

/// A read in progress.
struct Decoding {
    parts: VecDeque<WantedPart>,
    ciphertext: ContentStream,
    /// The ciphertext that has arrived and is not used yet.
    piece: Bytes,
    /// The offset of `piece` in the object's ciphertext.
    offset: u64,
}

/// Like `ContentReader::read`, for an object with a seal.
pub(crate) async fn read(
    reader: &ContentReader,
    mut content: StoredContent,
    unsealed: &Unsealed,
    range: Range<u64>,
) -> Result<ObjectBytes> {
    let mut stored_sizes: Vec<u64> = unsealed.parts().iter().map(|part| part.stored_bytes).collect();
    if let Some(manifest) = &mut content.manifest {
        if !manifest.parts.iter().map(|part| part.1).eq(unsealed.parts().iter().map(|part| part.bytes)) {
            return Err(Error::Cluster(damaged("its seal has other parts than its manifest")));
        }
        for ((_, bytes), stored_bytes) in manifest.parts.iter_mut().zip(&mut stored_sizes) {
            // An empty part has no body, whatever MinIO has stored for it.
            if *bytes == 0 {
                *stored_bytes = 0;
            }
            *bytes = *stored_bytes;
        }
    }
    let bytes = range.end - range.start;
    let parts = wanted_parts(unsealed, &stored_sizes, range).map_err(Error::Cluster)?;
    let (Some(first), Some(last)) = (parts.front(), parts.back()) else { return Ok(ObjectBytes::default()) };
    let stored = first.stored.start..last.stored.end;
    let offset = stored.start;
    let ObjectBytes { first: piece, rest } = reader.for_ciphertext().read(&content, stored).await?;
    let ciphertext: ContentStream = Box::pin(stream::iter(rest).flatten());
    let decoding = Decoding { parts, ciphertext, piece, offset };
    let mut pieces: ContentStream = Box::pin(stream::try_unfold(decoding, Decoding::next_piece));
    let first = pieces.try_next().await.map_err(Error::from_read)?.unwrap_or_default();
    let is_whole = first.len() as u64 == bytes;
    Ok(ObjectBytes { first, rest: (!is_whole).then_some(pieces) })
}

fn wanted_parts(
    unsealed: &Unsealed,
    stored_sizes: &[u64],
    range: Range<u64>,
) -> onggi_cluster::Result<VecDeque<WantedPart>> {
    let mut wanted = VecDeque::new();
    let mut start = 0;
    let mut stored_start = 0;
    for (position, (part, stored_bytes)) in unsealed.parts().iter().zip(stored_sizes).enumerate() {
        let from = range.start.max(start);
        let to = range.end.min(start + part.bytes);
        if from < to {
            let decoder = unsealed.decoder(position, from - start..to - start).map_err(damaged)?;
            let stored = decoder.stored_range();
            wanted.push_back(WantedPart { stored: stored_start + stored.start..stored_start + stored.end, decoder });
        }
        start += part.bytes;
        stored_start += *stored_bytes;
    }
    if range.end <= start { Ok(wanted) } else { Err(damaged("its seal has another size than its record")) }
}

impl Decoding {
    async fn next_piece(mut self) -> onggi_cluster::Result<Option<(Bytes, Self)>> {
        loop {
            let Some(part) = self.parts.front_mut() else { return Ok(None) };
            if part.decoder.is_done() {
                self.parts.pop_front();
                continue;
            }
            let decoded = part.decoder.pull().map_err(damaged)?;
            match decoded {
                // Without an index, all blocks before the range are decoded and dropped, which can take long.
                Some(bytes) if bytes.is_empty() => tokio::task::yield_now().await,
                Some(bytes) => return Ok(Some((Bytes::from(bytes), self))),
                None => self.feed().await?,
            }
        }
    }

    /// Gives the current part more ciphertext, or skips what the part before it has not needed.
    async fn feed(&mut self) -> onggi_cluster::Result<()> {
        let ends_early = || damaged("its data ends too early");
        let offset = self.offset;
        let part = self.parts.front_mut().filter(|part| offset < part.stored.end).ok_or_else(ends_early)?;
        if self.piece.is_empty() {
            self.piece = self.ciphertext.try_next().await?.ok_or_else(ends_early)?;
        }
        let is_needed = offset >= part.stored.start;
        let end = if is_needed { part.stored.end } else { part.stored.start };
        let length = (end - offset).min(self.piece.len() as u64);
        let taken = self.piece.split_to(length as usize);
        self.offset += length;
        if is_needed {
            part.decoder.push(&taken);
        }
        Ok(())
    }
}

fn damaged(reason: impl std::fmt::Display) -> onggi_cluster::Error {
    onggi_cluster::Error::new(
        ClusterErrorKind::Corrupt,
        format!("an object that MinIO has sealed is damaged: {reason}"),
    )
}

/// Gives the parts of an object the checksums that its seal has for them, if it has a seal.
pub(crate) fn with_part_checksums(mut parts: Vec<PartRecord>, unsealed: Option<&Unsealed>) -> Vec<PartRecord> {
    let Some(unsealed) = unsealed else { return parts };
    let Some(stored) = unsealed.checksum() else { return parts };
    for part in &mut parts {
        let position = unsealed.parts().binary_search_by_key(&u64::from(part.number), |sealed| sealed.number);
        part.checksum = position.ok().and_then(|position| part_checksum(&stored, position));
    }
    parts
}

/// Converts the checksum that MinIO has stored for a whole object.
pub fn whole_checksum(stored: &minio::Checksum) -> Checksum {
    let kind = if stored.is_composite { ChecksumType::Composite } else { ChecksumType::FullObject };
    Checksum { algorithm: algorithm(stored), kind, value: stored.value.clone() }
}

/// Converts the checksum that MinIO has stored for the part at this position, if it has kept one.
pub fn part_checksum(stored: &minio::Checksum, position: usize) -> Option<Checksum> {
    let value = stored.parts.get(position)?.clone();
    Some(Checksum { algorithm: algorithm(stored), kind: ChecksumType::FullObject, value })
}

fn algorithm(stored: &minio::Checksum) -> ChecksumAlgorithm {
    match stored.algorithm {
        minio::ChecksumAlgorithm::Crc32 => ChecksumAlgorithm::Crc32,
        minio::ChecksumAlgorithm::Crc32c => ChecksumAlgorithm::Crc32c,
        minio::ChecksumAlgorithm::Crc64Nvme => ChecksumAlgorithm::Crc64Nvme,
        minio::ChecksumAlgorithm::Sha1 => ChecksumAlgorithm::Sha1,
        minio::ChecksumAlgorithm::Sha256 => ChecksumAlgorithm::Sha256,
    }
}
