//! The bytes of an uploaded archive: decompressed piece by piece, and compared with the client's checksums at the end.

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use md5::{Digest, Md5};
use onggi_cluster::metadata::object::checksum::ChecksumHasher;
use onggi_services::{Body, BodyPiece, BoxError, ChecksumClaim};

use crate::checksum::request::verify_content_md5;
use crate::dialect::snowball::compression::{Decoder, MAGIC_BYTES};
use crate::dialect::snowball::malformed;
use crate::error::{ErrorCode, Result, S3Error};

/// The most bytes to which an archive may expand.
const EXPANDED_BYTES_MAX: u64 = 64 << 30;

pub(super) struct Archive {
    body: Body,
    has_body_ended: bool,
    md5: Md5,
    checksum: Option<ChecksumHasher>,
    /// `None` until the first bytes have shown the compression.
    decoder: Option<Decoder>,
    /// Received, but not decompressed yet.
    input: BytesMut,
    /// Decompressed, but not read yet.
    output: Bytes,
    expanded_bytes: u64,
}

impl Archive {
    pub(super) fn new(body: Body) -> Self {
        Self {
            checksum: body.claims.checksum.algorithm().map(ChecksumHasher::new),
            body,
            has_body_ended: false,
            md5: Md5::new(),
            decoder: None,
            input: BytesMut::new(),
            output: Bytes::new(),
            expanded_bytes: 0,
        }
    }

    /// Returns whether all bytes have been read.
    pub(super) async fn is_at_end(&mut self) -> Result<bool> {
        while self.output.is_empty() {
            if self.decoder.is_none() && (self.input.len() >= MAGIC_BYTES || self.has_body_ended) {
                self.decoder = Some(Decoder::detect(&self.input)?);
            }
            let decoded = match &mut self.decoder {
                Some(decoder) => decoder.decode(&mut self.input, self.has_body_ended)?,
                None => None,
            };
            match decoded {
                Some(output) => self.output = output,
                None if self.has_body_ended => return Ok(true),
                None => self.receive().await?,
            }
            self.expanded_bytes += self.output.len() as u64;
            if self.expanded_bytes > EXPANDED_BYTES_MAX {
                return Err(ErrorCode::EntityTooLarge.into());
            }
            // A little input can expand to much work.
            tokio::task::yield_now().await;
        }
        Ok(false)
    }

    /// Returns the next bytes: at least one, and at most `bytes_max`.
    pub(super) async fn read(&mut self, bytes_max: u64) -> Result<Bytes> {
        if self.is_at_end().await? {
            return Err(malformed("it ends within an entry"));
        }
        let bytes = bytes_max.min(self.output.len() as u64) as usize;
        Ok(self.output.split_to(bytes))
    }

    pub(super) async fn read_exact(&mut self, bytes: u64) -> Result<Vec<u8>> {
        let mut data = Vec::new();
        while (data.len() as u64) < bytes {
            let piece = self.read(bytes - data.len() as u64).await?;
            data.extend_from_slice(&piece);
        }
        Ok(data)
    }

    /// Reads the rest, and verifies the client's claims. Returns the MD5 of the upload.
    pub(super) async fn finish(mut self) -> Result<[u8; 16]> {
        while !self.is_at_end().await? {
            self.output.clear();
        }
        let md5: [u8; 16] = self.md5.finalize().into();
        if let Some(expected) = &self.body.claims.md5 {
            verify_content_md5(expected, &md5)?;
        }
        if let (ChecksumClaim::Value(expected), Some(hasher)) = (&self.body.claims.checksum, self.checksum)
            && hasher.finish().value != expected.value
        {
            return Err(ErrorCode::XAmzContentChecksumMismatch.into());
        }
        Ok(md5)
    }

    async fn receive(&mut self) -> Result<()> {
        match self.body.pieces.next().await.transpose().map_err(body_error)? {
            Some(BodyPiece::Data(data)) => {
                self.md5.update(&data);
                if let Some(hasher) = &mut self.checksum {
                    hasher.update(&data);
                }
                self.input.extend_from_slice(&data);
            }
            Some(BodyPiece::Trailer(checksum)) => self.body.claims.checksum = ChecksumClaim::Value(checksum),
            None => self.has_body_ended = true,
        }
        Ok(())
    }
}

fn body_error(error: BoxError) -> S3Error {
    error.downcast::<S3Error>().map_or_else(|_| ErrorCode::IncompleteBody.into(), |error| *error)
}
