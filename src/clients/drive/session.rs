//! Client side of upload sessions, which transfer a file in pieces and do not send stored pieces again. An interrupted
//! upload leaves a state file, and is resumed from the position that the server reports.

use std::path::Path;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http::header::{CONTENT_RANGE, CONTENT_TYPE, LOCATION, RANGE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode};
use hyper::body::Incoming;
use onggi_cli_support::language::pick;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::client::{DriveClient, File, Refused, decode, is_refused, read_whole_body};
use crate::client::{is_retryable, with_retries};

/// Maximum size of one request. Larger files are sent in pieces of this size.
pub const PIECE_BYTES: u64 = 16 << 20;
/// Number of files that are transferred concurrently. Small files wait for the server's disk, large ones for the
/// network.
pub const FILES_MAX: usize = 6;
/// Maximum size of one request to copy stored data (docs/files/api.md).
const COPY_BYTES_MAX: u64 = 256 << 20;

pub struct UploadSession<'a> {
    client: &'a DriveClient,
    url: String,
    /// URL for the pieces. It contains the current mode, which may differ from the one that the upload was started
    /// with.
    pieces_url: String,
    bytes: u64,
}

/// The order in which the pieces of a session are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionKind {
    Sequential,
    Parallel,
}

/// The state of an upload on the server.
pub enum Progress {
    /// Number of contiguous bytes received from the start of the file. Always 0 for parallel sessions.
    Received(u64),
    /// The upload is complete and the file was created.
    Finished(Box<File>),
}

/// A range of the new file that is either sent or copied from a stored revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    pub offset: u64,
    pub bytes: u64,
    /// Position in the stored revision. `None` if the range has to be sent.
    pub stored_offset: Option<u64>,
}

/// The stored revision that ranges are copied from.
#[derive(Clone, Debug)]
pub struct Base {
    pub id: String,
    pub rev: String,
}

/// The state file, with which a later command continues the upload.
#[derive(Serialize, Deserialize)]
struct Unfinished {
    session: String,
    /// Content hash of the complete file.
    #[serde(default)]
    content_hash: Option<String>,
}

impl<'a> UploadSession<'a> {
    /// Continues the session that `state_file` names, if the server still has it. Otherwise starts a new session and
    /// stores it there.
    pub async fn open(
        client: &'a DriveClient,
        state_file: &Path,
        kind: SessionKind,
        argument: &Value,
        bytes: u64,
    ) -> Result<Self> {
        let new = |url: String| {
            let mode = argument["mode"].as_str().filter(|mode| ["add", "overwrite"].contains(mode));
            let separator = if url.contains('?') { '&' } else { '?' };
            let query = mode.map_or_else(String::new, |mode| format!("{separator}mode={mode}"));
            Self { client, pieces_url: format!("{url}{query}"), url, bytes }
        };
        let content_hash = argument["content_hash"].as_str().map(str::to_owned);
        if let Some(unfinished) = unfinished(state_file) {
            let session = new(unfinished.session);
            let is_same_file = unfinished.content_hash.is_none() || unfinished.content_hash == content_hash;
            match session.can_resume(is_same_file).await {
                Ok(true) => return Ok(session),
                // The stored data is still valid, so the session is kept.
                Err(error) if is_retryable(&error) || is_refused(&error, "exists") => return Err(error),
                _ => {}
            }
        }
        let headers = HeaderMap::from_iter([
            (CONTENT_TYPE, HeaderValue::from_static("application/json")),
            (HeaderName::from_static("x-upload-content-length"), HeaderValue::from(bytes)),
        ]);
        let body = Bytes::from(serde_json::to_vec(argument)?);
        let target = match kind {
            SessionKind::Sequential => "/files/upload?uploadType=resumable",
            SessionKind::Parallel => "/files/upload?uploadType=parallel",
        };
        let response = client.send(Method::POST, target, headers, body).await?;
        let url = response.headers().get(LOCATION).and_then(|location| location.to_str().ok()).map(str::to_owned);
        let url = url.context(pick(
            "the server's response contains no URL of an upload session",
            "서버의 응답에 업로드 세션의 URL이 없습니다",
        ))?;
        std::fs::write(state_file, serde_json::to_vec(&Unfinished { session: url.clone(), content_hash })?)
            .with_context(|| say!("cannot write {}", "{}에 쓸 수 없습니다", state_file.display()))?;
        Ok(new(url))
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns whether the session can be resumed. `is_same_file` says whether the file is unchanged since the session
    /// was started.
    async fn can_resume(&self, is_same_file: bool) -> Result<bool> {
        let get = || self.client.json(Method::GET, &self.url, HeaderMap::new(), Bytes::new());
        let SessionStatus { finished } = with_retries(get).await?;
        match (finished, is_same_file) {
            // The file that the session created may have been deleted since.
            (true, _) => Ok(false),
            (false, false) => {
                self.abort().await;
                Ok(false)
            }
            (false, true) => with_retries(|| self.progress()).await.map(|_| true),
        }
    }

    /// Cancels the session and frees its data on the server. If this fails, the server deletes the session after some
    /// days.
    pub async fn abort(&self) {
        let _ = self.client.send(Method::DELETE, &self.url, HeaderMap::new(), Bytes::new()).await;
    }

    pub async fn progress(&self) -> Result<Progress> {
        self.put(format!("bytes */{}", self.bytes), Bytes::new()).await
    }

    /// Sends the piece that starts at position `first` of the file.
    pub async fn put_piece(&self, first: u64, piece: Bytes) -> Result<Progress> {
        let range = format!("bytes {first}-{}/{}", first + piece.len() as u64 - 1, self.bytes);
        self.put(range, piece).await
    }

    /// Sends a whole file. `read` takes a position and a number of bytes. Stored ranges of `runs` are copied from
    /// `base`. A range that the server does not copy is sent, because the server may have lost the bytes of `base`.
    pub async fn send(
        &self,
        read: impl AsyncFn(u64, usize) -> Result<Bytes>,
        runs: &[Run],
        base: Option<&Base>,
        on_progress: &mut (impl FnMut(u64) + Send),
    ) -> Result<File> {
        with_retries(async || self.send_remaining(&read, runs, base, on_progress).await).await
    }

    async fn send_remaining(
        &self,
        read: &impl AsyncFn(u64, usize) -> Result<Bytes>,
        runs: &[Run],
        base: Option<&Base>,
        on_progress: &mut (impl FnMut(u64) + Send),
    ) -> Result<File> {
        let mut progress = self.progress().await?;
        // The end of the last range that the server has failed to copy.
        let mut send_until = 0;
        loop {
            let offset = match progress {
                Progress::Finished(created) => {
                    on_progress(self.bytes);
                    return Ok(*created);
                }
                Progress::Received(offset) => offset,
            };
            on_progress(offset);
            let Some(run) = runs.iter().find(|run| (run.offset..run.offset + run.bytes).contains(&offset)) else {
                bail!(pick(
                    "the server has received all data, but did not create the file",
                    "서버가 데이터를 모두 받았지만 파일을 만들지 않았습니다"
                ))
            };
            let left = run.offset + run.bytes - offset;
            progress = match (run.stored_offset, base) {
                (Some(first), Some(base)) if offset >= send_until => {
                    let first = first + (offset - run.offset);
                    let bytes = left.min(COPY_BYTES_MAX);
                    match self.copy(base, first, bytes, offset).await {
                        Err(error) if error.is::<Refused>() => {
                            send_until = offset + bytes;
                            self.progress().await?
                        }
                        copied => copied?,
                    }
                }
                _ => {
                    let piece = read(offset, usize::try_from(left.min(PIECE_BYTES))?).await?;
                    self.put_piece(offset, piece).await?
                }
            };
        }
    }

    async fn put(&self, range: String, piece: Bytes) -> Result<Progress> {
        let headers = HeaderMap::from_iter([(CONTENT_RANGE, range.parse()?)]);
        parse_progress(self.client.send(Method::PUT, &self.pieces_url, headers, piece).await?).await
    }

    async fn copy(&self, base: &Base, first: u64, bytes: u64, offset: u64) -> Result<Progress> {
        let argument = json!({ "id": base.id, "rev": base.rev, "first": first, "bytes": bytes, "at": offset });
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        let body = Bytes::from(serde_json::to_vec(&argument)?);
        let url = match self.url.split_once('?') {
            Some((session, root)) => format!("{session}/copy?{root}"),
            None => format!("{}/copy", self.url),
        };
        parse_progress(self.client.send(Method::POST, &url, headers, body).await?).await
    }
}

async fn parse_progress(response: Response<Incoming>) -> Result<Progress> {
    if response.status() == StatusCode::PERMANENT_REDIRECT {
        return Ok(Progress::Received(stored_bytes(response.headers())));
    }
    Ok(Progress::Finished(Box::new(decode(&read_whole_body(response).await?)?)))
}

#[derive(Deserialize)]
struct SessionStatus {
    finished: bool,
}

fn unfinished(state_file: &Path) -> Option<Unfinished> {
    serde_json::from_slice(&std::fs::read(state_file).ok()?).ok()
}

/// Parses the number of stored bytes from `Range: bytes=0-262143`. Without this header, nothing is stored yet.
fn stored_bytes(headers: &HeaderMap) -> u64 {
    let range = headers.get(RANGE).and_then(|range| range.to_str().ok());
    let last = range.and_then(|range| range.rsplit('-').next()).and_then(|last| last.parse::<u64>().ok());
    last.map_or(0, |last| last + 1)
}
