//! Streams a folder as a ZIP archive, which is created while it is sent. Files and folders are stored uncompressed,
//! with their own times, below the folder's name. `services::drive::whole_folder` lists the folder, and `rawzip` writes
//! the format.
//!
//! Invariant: the length is known before the first byte is sent. An archive that breaks off is shorter, so nobody
//! mistakes it for complete.

use std::io::{self, Write};
use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use crc_fast::CrcAlgorithm;
use futures::{StreamExt, TryStreamExt, future, stream};
use onggi_services::BoxError;
use onggi_services::drive::DriveService;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::session::Pieces;
use onggi_services::drive::whole_folder::{Member, WholeFolder};
use parking_lot::Mutex;
use rawzip::extra_fields::ExtraFieldId;
use rawzip::time::UtcDateTime;
use rawzip::{CompressionMethod, DataDescriptorOutput, Header, ZipArchiveWriter, ZipEntryWriter};
use tokio::sync::mpsc;

type Result<T, E = BoxError> = std::result::Result<T, E>;

/// Small files are sent together, and large ones are cut into pieces of this size. A client that does not read leaves a
/// few of them in memory.
const PIECE_BYTES: usize = 64 << 10;
const PIECES_AHEAD_MAX: usize = 2;
/// Files to open in advance, so that many small files do not wait for one look-up after the other.
const FILES_AHEAD_MAX: usize = 8;
/// The largest file that is opened in advance. A larger file is opened when it is its turn.
const AHEAD_BYTES_MAX: u64 = 32 << 10;
/// The usual modes of new files and folders. Without them, some programs take the names for those of DOS.
const FILE_MODE: u32 = 0o100_644;
const FOLDER_MODE: u32 = 0o040_755;

/// The length of the archive that `body` sends. It takes the same steps, with zeros as the contents of files.
pub fn length(name: &str, folder: &WholeFolder) -> Result<u64> {
    static ZEROS: [u8; 1 << 20] = [0; 1 << 20];
    let mut archive = Archive::new(name, ByteCounter(0));
    archive.add_folder("", folder.entry.record.created_ms)?;
    for member in &folder.members {
        let Some(file) = member.file else {
            archive.add_folder(&member.path, member.modified_ms)?;
            continue;
        };
        let mut entry = archive.begin_file(member, file.bytes)?;
        let mut missing = file.bytes;
        while missing > 0 {
            let take = missing.min(ZEROS.len() as u64);
            entry.write(&ZEROS[..take as usize])?;
            missing -= take;
        }
        entry.finish(0)?;
    }
    Ok(archive.writer.finish()?.0)
}

/// The archive as a body. Nothing is read before the client reads, or after it has disconnected.
pub fn body(name: String, folder: WholeFolder, drive: DriveService, actor: Actor) -> Body {
    let (sender, pieces) = mpsc::channel(PIECES_AHEAD_MAX);
    let sent = stream::unfold(pieces, |mut pieces| async { Some((pieces.recv().await?, pieces)) }).map(Ok);
    let failed = stream::once(write(name, folder, drive, actor, sender)).filter_map(|written| {
        let failure = written.err();
        if let Some(error) = &failure {
            tracing::warn!(%error, "the download of a folder failed");
        }
        future::ready(failure.map(Err))
    });
    Body::from_stream(stream::select(sent, failed))
}

async fn write(
    name: String,
    folder: WholeFolder,
    drive: DriveService,
    actor: Actor,
    sender: mpsc::Sender<Bytes>,
) -> Result<()> {
    let send_buffer = SendBuffer::default();
    let mut archive = Archive::new(&name, send_buffer.clone());
    archive.add_folder("", folder.entry.record.created_ms)?;
    let WholeFolder { members, permit: _place, .. } = folder;
    let open = |member| open_ahead(drive.clone(), actor.clone(), member);
    let mut opened = stream::iter(members).map(open).buffered(FILES_AHEAD_MAX);
    while let Some((member, prefetched)) = opened.try_next().await? {
        let Some(file) = member.file else {
            archive.add_folder(&member.path, member.modified_ms)?;
            send_buffer.send(&sender, PIECE_BYTES).await?;
            continue;
        };
        let mut pieces = match prefetched {
            Some(pieces) => pieces,
            None => drive.read_pinned_file(&actor, file).await?,
        };
        let mut checksum = crc_fast::Digest::new(CrcAlgorithm::Crc32IsoHdlc);
        let mut entry = archive.begin_file(&member, file.bytes)?;
        while let Some(piece) = pieces.try_next().await? {
            for piece in piece.chunks(PIECE_BYTES) {
                checksum.update(piece);
                entry.write(piece)?;
                send_buffer.send(&sender, PIECE_BYTES).await?;
            }
        }
        entry.finish(checksum.finalize() as u32)?;
    }
    archive.writer.finish()?;
    send_buffer.send(&sender, 1).await
}

/// Returns the member, with its contents already opened if it is a small file.
async fn open_ahead(drive: DriveService, actor: Actor, member: Member) -> Result<(Member, Option<Pieces>)> {
    let pieces = match member.file.filter(|file| file.bytes <= AHEAD_BYTES_MAX) {
        Some(file) => Some(drive.read_pinned_file(&actor, file).await?),
        None => None,
    };
    Ok((member, pieces))
}

struct Archive<W> {
    /// The name of the folder that has everything in it.
    root_name: String,
    writer: ZipArchiveWriter<W>,
}

impl<W: Write> Archive<W> {
    fn new(name: &str, output: W) -> Self {
        Self { root_name: name.to_owned(), writer: ZipArchiveWriter::new(output) }
    }

    /// Returns a member's path in the archive. A colon becomes the full-width colon, as with rclone, because Windows
    /// cannot unpack a name with a colon and `rawzip` would drop everything before it.
    fn path(&self, below: &str) -> String {
        format!("{}/{below}", self.root_name).replace(':', "\u{ff1a}")
    }

    /// Adds a folder. `path` is empty for the top folder.
    fn add_folder(&mut self, path: &str, modified_ms: u64) -> Result<(), rawzip::Error> {
        let slash = if path.is_empty() { "" } else { "/" };
        let path = self.path(path) + slash;
        let time = Time::new(modified_ms);
        self.writer
            .new_dir(&path)
            .unix_permissions(FOLDER_MODE)
            .last_modified(time.date())
            .extra_field(ExtraFieldId::EXTENDED_TIMESTAMP, &time.field(), Header::LOCAL)?
            .create()?;
        Ok(())
    }

    fn begin_file(&mut self, member: &Member, bytes: u64) -> Result<Blocks<'_, W>> {
        let path = self.path(&member.path);
        let time = Time::new(member.modified_ms);
        let file = self.writer.new_file(&path).unix_permissions(FILE_MODE).last_modified(time.date());
        let file = file.compression_method(CompressionMethod::DEFLATE);
        let entry = file.extra_field(ExtraFieldId::EXTENDED_TIMESTAMP, &time.field(), Header::LOCAL)?.start()?.0;
        let mut blocks = Blocks { entry, bytes, bytes_after_block: bytes, block_bytes_left: 0 };
        blocks.begin()?;
        Ok(blocks)
    }
}

/// The contents of a file as uncompressed blocks of Deflate (RFC 1951 §3.2.4). The checksum is known only after the
/// contents, and programs that read an archive from its start, like Java's, accept that only if the contents show where
/// they end.
struct Blocks<'a, W> {
    entry: ZipEntryWriter<'a, W>,
    bytes: u64,
    /// Bytes of the file after the current block.
    bytes_after_block: u64,
    /// Bytes that the current block still takes.
    block_bytes_left: usize,
}

impl<W: Write> Blocks<'_, W> {
    fn begin(&mut self) -> io::Result<()> {
        let bytes = u16::try_from(self.bytes_after_block).unwrap_or(u16::MAX);
        self.bytes_after_block -= u64::from(bytes);
        self.block_bytes_left = bytes.into();
        let [low, high] = bytes.to_le_bytes();
        let is_last = self.bytes_after_block == 0;
        self.entry.write_all(&[is_last.into(), low, high, !low, !high])
    }

    fn write(&mut self, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            match (self.block_bytes_left, self.bytes_after_block) {
                (0, 0) => return Err("a file is longer than its record says".into()),
                (0, _) => self.begin()?,
                _ => {}
            }
            let (head, rest) = bytes.split_at(bytes.len().min(self.block_bytes_left));
            self.entry.write_all(head)?;
            self.block_bytes_left -= head.len();
            bytes = rest;
        }
        Ok(())
    }

    fn finish(self, crc32: u32) -> Result<()> {
        self.entry.finish(DataDescriptorOutput::new(crc32, self.bytes))?;
        Ok(())
    }
}

/// A modification time in seconds since 1970. ZIP's own times have no time zone, so every member also gets this
/// extended timestamp. `rawzip` adds it only to the directory at the end, but unzip reads it at the beginning of the
/// member.
struct Time(u32);

impl Time {
    fn new(ms: u64) -> Self {
        Self(u32::try_from(ms / 1000).unwrap_or(u32::MAX))
    }

    fn date(&self) -> UtcDateTime {
        UtcDateTime::from_unix(self.0.into())
    }

    fn field(&self) -> [u8; 5] {
        const MODIFIED: u8 = 1;
        let [a, b, c, d] = self.0.to_le_bytes();
        [MODIFIED, a, b, c, d]
    }
}

/// Bytes that are written but not sent. Shared, because an entry that is being written borrows the archive.
#[derive(Clone, Default)]
struct SendBuffer(Arc<Mutex<Vec<u8>>>);

impl SendBuffer {
    /// Sends the bytes, if there are at least `bytes_min`.
    async fn send(&self, sender: &mpsc::Sender<Bytes>, bytes_min: usize) -> Result<()> {
        let piece = {
            let mut written = self.0.lock();
            if written.len() < bytes_min {
                return Ok(());
            }
            std::mem::take(&mut *written)
        };
        Ok(sender.send(piece.into()).await?)
    }
}

impl Write for SendBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Only counts the bytes that are written.
struct ByteCounter(u64);

impl Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
