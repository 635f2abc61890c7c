//! The bytes of an uploaded archive, decompressed piece by piece.

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::BoxStream;

use crate::dialect::snowball::compression::{Decoder, MAGIC_BYTES};
use crate::dialect::snowball::malformed;
use crate::error::{ErrorCode, Result};

/// The most bytes to which an archive may expand.
const EXPANDED_BYTES_MAX: u64 = 64 << 30;

pub(super) struct Archive {
    body: BoxStream<'static, Result<Bytes>>,
    has_body_ended: bool,
    /// `None` until the first bytes have shown the compression.
    decoder: Option<Decoder>,
    /// Received, but not decompressed yet.
    input: BytesMut,
    /// Decompressed, but not read yet.
    output: Bytes,
    expanded_bytes: u64,
}

impl Archive {
    pub(super) fn new(body: BoxStream<'static, Result<Bytes>>) -> Self {
        Self {
            body,
            has_body_ended: false,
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

    /// Reads the rest, which has the checksum of gzip.
    pub(super) async fn finish(mut self) -> Result<()> {
        while !self.is_at_end().await? {
            self.output.clear();
        }
        Ok(())
    }

    async fn receive(&mut self) -> Result<()> {
        match self.body.next().await.transpose()? {
            Some(data) => self.input.extend_from_slice(&data),
            None => self.has_body_ended = true,
        }
        Ok(())
    }
}
