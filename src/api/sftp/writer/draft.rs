//! The next version of a file. The store takes whole files from front to back, so a draft sorts the writes within a
//! window, and fills the gaps between them with the file's old contents or with zeros.

use std::time::SystemTime;

use bytes::Bytes;
use onggi_admission::SessionCharge;
use onggi_formats::http::timestamp::unix_seconds;

use crate::client::Client;
use crate::failure::{Failure, Result};
use crate::path::Path;
use crate::reader::FileReader;
use crate::store::{Expected, FileInfo, NewFile};
use crate::wire::PACKET_BYTES_MAX;
use crate::writer::held::HeldWrites;
use crate::writer::upload::{self, Upload};
use crate::writer::{WINDOW_BYTES, set_modified, stat};

/// A file up to this size stays in memory until it is closed, so it can be written in any order.
const SMALL_BYTES: usize = 256 << 10;
/// The most bytes of a file that the client may leave unwritten. They are stored as zeros.
const GAP_BYTES_MAX: u64 = 64 << 20;
const FILL_BYTES: u64 = 256 << 10;
/// What a client may remove from a text beside its carriage returns: a byte order mark, and Ctrl-Z at the end.
const TEXT_MARK_BYTES: u64 = 4;

pub struct Draft {
    expected: Expected,
    /// The previous version, if its contents are kept.
    old: Option<FileReader>,
    /// How many bytes of `old` are kept.
    old_bytes: u64,
    held: HeldWrites,
    upload: Option<Upload>,
    /// The bytes before this offset have gone to the upload, and cannot be changed any more.
    sent_bytes: u64,
    written_bytes: u64,
    pub bytes: u64,
    /// The size that the client named when it opened the file.
    pub announced_bytes: u64,
    /// The line feeds that were written, if a size was announced.
    lines: u64,
    /// Whether a zero byte was written, if a size was announced. Such a file is not taken for a text.
    is_binary: bool,
    pub modified_seconds: Option<u64>,
    /// The time that the upload was started with.
    sent_seconds: Option<u64>,
    _memory: SessionCharge,
}

impl Draft {
    pub async fn new(client: &Client, expected: Expected, old: Option<FileReader>) -> Result<Box<Self>> {
        let memory = client.memory.take(SMALL_BYTES + PACKET_BYTES_MAX).await?;
        let old_bytes = old.as_ref().map_or(0, |old| old.info.bytes);
        Ok(Box::new(Self {
            expected,
            old,
            old_bytes,
            held: HeldWrites::default(),
            upload: None,
            sent_bytes: 0,
            written_bytes: 0,
            bytes: old_bytes,
            announced_bytes: 0,
            lines: 0,
            is_binary: false,
            modified_seconds: None,
            sent_seconds: None,
            _memory: memory,
        }))
    }

    pub fn info(&self) -> FileInfo {
        let modified_seconds = self.modified_seconds.unwrap_or_else(|| unix_seconds(SystemTime::now()));
        FileInfo { bytes: self.bytes, modified_seconds, ..FileInfo::default() }
    }

    /// Returns whether the client has written less than it announced. In text mode, WinSCP announces the size that the
    /// file has before its line ends are converted, so each line of a text may be one byte short.
    pub fn is_incomplete(&self) -> bool {
        let removed_bytes = if self.is_binary { 0 } else { self.lines + TEXT_MARK_BYTES };
        self.written_bytes + removed_bytes < self.announced_bytes
    }

    pub fn write(&mut self, offset: u64, data: Bytes) -> Result<()> {
        if data.is_empty() {
            return Ok(());
        }
        self.written_bytes += data.len() as u64;
        if self.written_bytes <= self.announced_bytes && !self.is_binary {
            self.is_binary = data.contains(&0);
            self.lines += data.iter().filter(|byte| **byte == b'\n').count() as u64;
        }
        let end = offset.saturating_add(data.len() as u64);
        self.check_not_sent(offset)?;
        self.check_gaps(end)?;
        self.bytes = self.bytes.max(end);
        self.held.write(offset, data);
        Ok(())
    }

    pub fn truncate(&mut self, bytes: u64) -> Result<()> {
        self.check_not_sent(bytes)?;
        // Some programs give an empty file its final size before they fill it. `commit` checks that they have.
        if bytes > self.bytes && self.old_bytes + self.written_bytes > 0 {
            self.check_gaps(bytes)?;
        }
        self.announced_bytes = self.announced_bytes.min(bytes);
        self.held.truncate(bytes);
        self.old_bytes = self.old_bytes.min(bytes);
        self.bytes = bytes;
        Ok(())
    }

    fn check_not_sent(&self, start: u64) -> Result<()> {
        if start < self.sent_bytes {
            return Err(Failure::unsupported("a large file must be written from front to back: nothing was stored"));
        }
        Ok(())
    }

    fn check_gaps(&self, end: u64) -> Result<()> {
        if end > self.old_bytes + self.written_bytes + GAP_BYTES_MAX {
            let message = format!("a file cannot have over {} MiB of gaps: nothing was stored", GAP_BYTES_MAX >> 20);
            return Err(Failure::unsupported(message));
        }
        Ok(())
    }

    /// Passes writes on to the upload until the rest fits into memory. A gap is filled only when the window is full,
    /// because the write for it may still come.
    pub async fn make_room(&mut self, client: &Client, path: &Path) -> Result<()> {
        while self.held.memory_bytes() > SMALL_BYTES {
            let has_gap = self.held.first_offset() != Some(self.sent_bytes);
            if has_gap && self.held.memory_bytes() <= WINDOW_BYTES {
                return self.upload(client, path).await?.reserve_window().await;
            }
            let piece = self.next_piece(client, path).await?;
            self.upload(client, path).await?.send(piece).await?;
        }
        Ok(())
    }

    async fn upload(&mut self, client: &Client, path: &Path) -> Result<&mut Upload> {
        let upload = match self.upload.take() {
            Some(upload) => upload,
            None => {
                self.sent_seconds = self.modified_seconds;
                let file =
                    NewFile { expected: self.expected.clone(), bytes: None, modified_seconds: self.sent_seconds };
                Upload::start(client.clone(), path.clone(), file).await?
            }
        };
        Ok(self.upload.insert(upload))
    }

    /// Returns the bytes that follow those that were sent, and counts them as sent.
    async fn next_piece(&mut self, client: &Client, path: &Path) -> Result<Bytes> {
        let start = self.sent_bytes;
        let gap_end = self.held.first_offset().unwrap_or(self.bytes).min(start + FILL_BYTES);
        let piece = match (self.held.take(start), &mut self.old) {
            (Some(written), _) => written,
            (None, Some(old)) if start < self.old_bytes => {
                let bytes = (gap_end.min(self.old_bytes) - start) as usize;
                old.read(client, path, start, bytes).await?.concat().into()
            }
            (None, _) => vec![0; (gap_end - start) as usize].into(),
        };
        self.sent_bytes += piece.len() as u64;
        if self.sent_bytes >= self.old_bytes {
            self.old = None;
        }
        Ok(piece)
    }

    /// Stores the draft, and returns the version that it has become.
    pub async fn commit(mut self, client: &Client, path: &Path) -> Result<FileInfo> {
        self.check_gaps(self.bytes)?;
        let info = self.info();
        if self.upload.is_none() && self.bytes <= SMALL_BYTES as u64 {
            let mut contents = Vec::with_capacity(self.bytes as usize);
            while self.sent_bytes < self.bytes {
                let piece = self.next_piece(client, path).await?;
                contents.extend_from_slice(&piece);
            }
            let file =
                NewFile { expected: self.expected, bytes: Some(self.bytes), modified_seconds: self.modified_seconds };
            let etag = upload::put_whole(client, path, file, contents.into()).await?;
            return Ok(FileInfo { etag, ..info });
        }
        while self.sent_bytes < self.bytes {
            let piece = self.next_piece(client, path).await?;
            self.upload(client, path).await?.send(piece).await?;
        }
        let upload = self.upload.take().ok_or_else(Failure::unavailable)?;
        let stored = FileInfo { etag: upload.finish().await?, ..info };
        match self.modified_seconds {
            Some(seconds) if self.sent_seconds != Some(seconds) => {
                set_modified(client, path, seconds).await?;
                // The new time may have changed the ETag.
                Ok(stat(client, path).await.ok().filter(|dated| dated.bytes == stored.bytes).unwrap_or(stored))
            }
            _ => Ok(stored),
        }
    }
}
