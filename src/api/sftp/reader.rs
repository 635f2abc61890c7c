//! A file that is open for reading. Clients ask for many small ranges, nearly in order, so one download serves them all,
//! and the store reads ahead for it.
//!
//! Invariant: all bytes come from the version that was opened. If the file has changed, a read fails.

use std::collections::VecDeque;

use axum::body::BodyDataStream;
use bytes::Bytes;
use futures::StreamExt;
use http::{Method, StatusCode};
use onggi_admission::SessionCharge;
use onggi_s3::request_body::Incoming;

use crate::call::UploadBody;
use crate::client::{Client, Operation};
use crate::failure::{Failure, Result};
use crate::path::Path;
use crate::store::{FileInfo, Store};

/// How far before or after its position a download serves a read. A read that is further away starts a new download.
const REACH_BYTES: u64 = 1 << 20;
/// The most memory of a download: what it keeps within reach, the current read, and the pieces at both ends.
const DOWNLOAD_BYTES: u64 = REACH_BYTES + (512 << 10);

pub struct FileReader {
    pub info: FileInfo,
    download: Option<Download>,
}

struct Download {
    body: BodyDataStream,
    /// The pieces that were received last, with their offsets.
    recent: VecDeque<(u64, Bytes)>,
    /// The offset of the next piece.
    position: u64,
    _memory: SessionCharge,
}

impl FileReader {
    pub fn new(info: FileInfo) -> Self {
        Self { info, download: None }
    }

    pub fn is_downloading(&self) -> bool {
        self.download.is_some()
    }

    /// Ends the download, which frees its memory. The next read starts another one.
    pub fn pause(&mut self) {
        self.download = None;
    }

    /// Returns the bytes at `offset`. They are fewer only at the end of the file.
    pub async fn read(&mut self, client: &Client, path: &Path, offset: u64, bytes: usize) -> Result<Vec<Bytes>> {
        let end = offset.saturating_add(bytes as u64).min(self.info.bytes);
        if offset >= end {
            return Ok(Vec::new());
        }
        let mut download = match self.download.take().filter(|download| download.reaches(offset)) {
            Some(download) => download,
            None => Download::start(client, path, offset, &self.info).await?,
        };
        let pieces = download.read(offset, end).await?;
        self.download = Some(download);
        Ok(pieces)
    }
}

impl Download {
    async fn start(client: &Client, path: &Path, offset: u64, info: &FileInfo) -> Result<Self> {
        let memory = client.memory.take(DOWNLOAD_BYTES.min(info.bytes - offset) as usize).await?;
        let etag = info.etag.clone();
        let own_path = path.clone();
        let work = move |store: Box<dyn Store>, _: Incoming| async move {
            match store.read(&own_path, offset, &etag).await {
                Ok(response) => Ok(((), response)),
                Err(failure) if failure.status == StatusCode::PRECONDITION_FAILED => Err(Failure::changed()),
                Err(failure) => Err(failure),
            }
        };
        let ((), body) = client.transfer(Operation("Read", Method::GET), path, UploadBody::Ended, work).await?;
        Ok(Self { body: body.into_data_stream(), recent: VecDeque::new(), position: offset, _memory: memory })
    }

    fn reaches(&self, offset: u64) -> bool {
        let start = self.recent.front().map_or(self.position, |(start, _)| *start);
        (start..=self.position + REACH_BYTES).contains(&offset)
    }

    async fn read(&mut self, offset: u64, end: u64) -> Result<Vec<Bytes>> {
        while self.position < end {
            let Some(Ok(piece)) = self.body.next().await else { return Err(Failure::unavailable()) };
            let start = self.position;
            self.position += piece.len() as u64;
            self.recent.push_back((start, piece));
        }
        while self.recent.get(1).is_some_and(|(start, _)| start + REACH_BYTES <= offset) {
            self.recent.pop_front();
        }
        let wanted = self.recent.iter().filter(|(start, piece)| *start < end && start + piece.len() as u64 > offset);
        let cut = |(start, piece): &(u64, Bytes)| {
            piece.slice(offset.saturating_sub(*start) as usize..piece.len().min((end - start) as usize))
        };
        Ok(wanted.map(cut).collect())
    }
}
