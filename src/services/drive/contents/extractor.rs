//! Extracts the text of a stored file. This module reads the file, runs the child process for all formats that need a
//! parser, and caches its results. Plain text is only decoded, without a sandbox: decoding takes linear time, and
//! starting a process would take far longer.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{ExitCode, ExitStatus};
use std::sync::{Arc, Once};
use std::time::Duration;

use futures::StreamExt;
use onggi_cluster::id::{EntryId, OwnerKey};
use onggi_cluster::metadata::key::TreeSpace;
use onggi_cluster::metadata::view::MetadataView;
use onggi_search::index::Document;
use onggi_search::read::plain::Decoder;
use onggi_search::read::{Format, Text, mail};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use rustix::process::Signal;
use tokio::time::timeout;

use crate::BoxError;
use crate::drive::contents::run_blocking;
use crate::drive::entries::Entry;
use crate::drive::revisions::{StoredFile, stored_content};
use crate::drive::{DriveService, sandbox};

/// The first argument of the process. The format follows, and for a PDF the path of the program.
const COMMAND: &str = "extract-text";
/// The formats that the process reads itself, by their arguments.
const PARSED: [(&str, Format); 3] = [("office", Format::Office), ("html", Format::Html), ("mail", Format::Mail)];
/// The arguments for the text of a PDF in the order of drawing, and of reading.
const PDF_AS_DRAWN: &str = "pdf-as-drawn";
const PDF_AS_READ: &str = "pdf";
/// The argument for the bytes of a PDF that is attached to a mail. Its number follows.
const ATTACHED_PDF: &str = "attached-pdf";
/// The limits for the attached PDFs of one file. The time leaves enough of the file's own limit for the mail itself.
const ATTACHED_PDFS_MAX: usize = 10;
const ATTACHED_PDFS_TIME_MAX: Duration = Duration::from_secs(20);
/// The exit code of a process that has left out text.
const CUT: u8 = 78;
/// Limit for the files that a process reads, which are held in memory whole.
const SOURCE_BYTES_MAX: u64 = 64 << 20;
/// The first read of a file takes this much, which is all of most texts.
const FIRST_READ_BYTES: u64 = 64 << 10;
/// Larger pictures, videos and sounds are not opened at all, which saves a seek for each. SVG is text.
const MEDIA_BYTES_MAX: u64 = 1 << 20;
/// The cache's overhead for an item, besides its text.
const ITEM_BYTES: u64 = 256;
/// The bit that is set in a document's stamp if its file could not be read, so that a sweep tries it again.
pub(super) const UNREAD: u64 = 1;

/// A revision of a file that may have text.
pub(super) struct TextSource {
    pub file: StoredFile,
    claimed: Format,
}

/// The beginning of a file that has text.
pub(super) struct Head {
    pub format: Format,
    bytes: Vec<u8>,
}

impl TextSource {
    pub(super) fn new(file: StoredFile) -> Self {
        let media_type = file.revision.headers.content_type.as_deref().unwrap_or_default();
        Self { claimed: Format::claimed(name_of(&file.entry), media_type), file }
    }

    /// Returns the newest revision of a file, unless it cannot have text.
    pub(super) fn from_entry(
        view: &dyn MetadataView,
        tree: TreeSpace,
        entry: Entry,
    ) -> onggi_cluster::Result<Option<Self>> {
        let Some(file) = entry.record.file() else { return Ok(None) };
        let media_type = file.head.headers.content_type.as_deref().unwrap_or_default();
        let is_media = ["image/", "video/", "audio/"].iter().any(|kind| media_type.starts_with(kind));
        if is_media && !media_type.starts_with("image/svg") && file.head.bytes > MEDIA_BYTES_MAX {
            return Ok(None);
        }
        let revision = file.head.clone();
        let content = stored_content(view, tree.0.owner, &file.head)?;
        Ok(Some(Self::new(StoredFile { entry, revision, tree, content })))
    }

    /// Returns the file's document for the index. Its stamp changes with the revision and the format that the name
    /// claims, but not with a move.
    pub(super) fn document(&self) -> Document {
        let revision = &self.file.revision;
        let stamp = (revision.rev << 4) | ((self.claimed as u64) << 1);
        Document { entry: self.file.entry.record.id.0, stamp, modified_ms: revision.modified_ms }
    }

    /// Reads the beginning of the file. Returns `None` if the file has no text.
    pub(super) async fn head(&self, drive: &DriveService) -> Result<Option<Head>, BoxError> {
        let mut bytes = Vec::<u8>::new();
        let sink = |piece: &[u8]| bytes.write_all(piece);
        copy(drive, &self.file, self.file.revision.bytes.min(FIRST_READ_BYTES), sink).await?;
        Ok(Format::detect(&bytes, self.claimed).map(|format| Head { format, bytes }))
    }

    /// Returns a range of a plain file's text, and the name of its encoding.
    pub(super) async fn decode(
        &self,
        drive: &DriveService,
        head: Head,
        wanted: Range<usize>,
    ) -> Result<(Text, &'static str), BoxError> {
        let mut decoder = Decoder::new(&head.bytes, wanted);
        let rest = head.bytes.len() as u64..self.file.revision.bytes.min(decoder.source_bytes_max());
        let is_cut = rest.end < self.file.revision.bytes;
        decoder.push(&head.bytes);
        if !rest.is_empty() {
            let mut pieces = drive.read_file(&self.file, rest).await?.into_pieces();
            while !decoder.is_full() {
                let Some(piece) = pieces.next().await else { break };
                let piece = piece?;
                let push = move || {
                    decoder.push(&piece[..]);
                    decoder
                };
                decoder = run_blocking(push).await?;
            }
        }
        let (mut text, encoding) = run_blocking(move || decoder.finish()).await?;
        text.is_cut |= is_cut;
        Ok((text, encoding))
    }

    fn key(&self) -> Key {
        (self.file.tree.0.owner, self.file.entry.record.id, self.document().stamp, self.file.revision.etag.md5)
    }
}

pub(super) fn name_of(entry: &Entry) -> &str {
    entry.path.rsplit('/').next().unwrap_or_default()
}

/// The cache key: drive, entry, stamp and MD5. The MD5 is needed because a tree that is deleted and created again
/// reuses its numbers.
type Key = (OwnerKey, EntryId, u64, [u8; 16]);

#[derive(Clone)]
struct ByLength;

impl Weighter<Key, (Format, Arc<Text>)> for ByLength {
    fn weight(&self, _: &Key, (_, text): &(Format, Arc<Text>)) -> u64 {
        ITEM_BYTES + text.text.capacity() as u64
    }
}

pub(super) struct Extractor {
    job_bytes: u64,
    /// No more of a file's text is searched.
    pub text_bytes_max: usize,
    extracted: Cache<Key, (Format, Arc<Text>), ByLength>,
    pdf_warning: Once,
}

impl Extractor {
    pub(super) fn new(job_bytes: u64, cache_bytes: u64, text_bytes_max: usize) -> Self {
        // With so few items the cache has one shard, in which a long text fits.
        let extracted = Cache::with_weighter(32, cache_bytes, ByLength);
        Self { job_bytes, text_bytes_max, extracted, pdf_warning: Once::new() }
    }

    /// Warns that PDFs cannot be searched. It logs only once, because the cause is the same for all PDFs.
    fn warn_of_pdfs(&self, cause: &str) {
        self.pdf_warning.call_once(|| {
            tracing::warn!("the text of PDFs is not searched: {cause}, then delete the index folder search/");
        });
    }

    pub(super) fn cached(&self, source: &TextSource) -> Option<(Format, Arc<Text>)> {
        self.extracted.get(&source.key())
    }

    /// Returns the text of a file that is not plain. For a damaged or huge file, it returns what can be read, which may
    /// be nothing. An error may be temporary. The caller must hold a slot.
    pub(super) async fn extract(
        &self,
        drive: &DriveService,
        source: &TextSource,
        format: Format,
    ) -> Result<Arc<Text>, BoxError> {
        let bytes = source.file.revision.bytes;
        if bytes > SOURCE_BYTES_MAX.min(self.job_bytes / 3) {
            return Ok(Arc::new(unread()));
        }
        let input = sandbox::file_in_memory()?;
        let mut offset = 0_u64;
        let sink = |piece: &[u8]| input.write_all_at(piece, offset).map(|()| offset += piece.len() as u64);
        copy(drive, &source.file, bytes, sink).await?;
        let mut text = match PARSED.iter().find(|(_, parsed)| *parsed == format) {
            Some((name, _)) => self.read_text(&[OsString::from(name)], &input, bytes).await?,
            None => self.read_pdf(&input, bytes).await?,
        };
        if format == Format::Mail && mail::has_attachments(&text) {
            let appended = timeout(ATTACHED_PDFS_TIME_MAX, self.append_attached_pdfs(&input, bytes, &mut text)).await;
            let is_complete = appended.unwrap_or(Ok(false))?;
            text.is_cut |= !is_complete;
        }
        text.truncate(self.text_bytes_max);
        text.text.shrink_to_fit();
        let text = Arc::new(text);
        self.extracted.insert(source.key(), (format, text.clone()));
        Ok(text)
    }

    /// `held_bytes` is the part of the job's memory that its files take.
    async fn read_pdf(&self, pdf: &File, held_bytes: u64) -> Result<Text, BoxError> {
        let Some(program) = sandbox::find_program("pdftotext") else {
            self.warn_of_pdfs("pdftotext is not in PATH; install poppler-utils and poppler-data");
            return Ok(unread());
        };
        let as_drawn = self.read_text(&[PDF_AS_DRAWN.into(), program.clone().into()], pdf, held_bytes).await?;
        if as_drawn.text.trim().is_empty() || 2 * as_drawn.text.len() >= self.text_bytes_max {
            return Ok(as_drawn);
        }
        let as_read = self.read_text(&[PDF_AS_READ.into(), program.into()], pdf, held_bytes).await?;
        Ok(run_blocking(move || Text::from_pdf(&as_drawn, &as_read)).await?)
    }

    /// Appends the texts of a mail's PDFs, and returns whether these were all.
    async fn append_attached_pdfs(&self, mail: &File, mail_bytes: u64, text: &mut Text) -> Result<bool, BoxError> {
        for number in 0..=ATTACHED_PDFS_MAX {
            let arguments = [ATTACHED_PDF.into(), number.to_string().into()];
            let (status, pdf) = self.run_process(&arguments, mail, mail_bytes).await?;
            let pdf_bytes = pdf.metadata()?.len();
            if !status.success() || pdf_bytes == 0 {
                return Ok(status.success());
            }
            if number < ATTACHED_PDFS_MAX {
                text.append(&self.read_pdf(&pdf, mail_bytes + pdf_bytes).await?);
            }
        }
        Ok(false)
    }

    async fn run_process(
        &self,
        arguments: &[OsString],
        input: &File,
        held_bytes: u64,
    ) -> Result<(ExitStatus, File), BoxError> {
        let mut input = input.try_clone()?;
        input.rewind()?;
        let arguments = [&[OsString::from(COMMAND)], arguments].concat();
        let (status, output) = sandbox::run(arguments, input, self.job_bytes.saturating_sub(held_bytes)).await?;
        // The machine is short of memory or the server is stopping, which says nothing about the file.
        if [Signal::KILL, Signal::TERM, Signal::INT].iter().any(|signal| status.signal() == Some(signal.as_raw())) {
            return Err("the process that extracts text was stopped".into());
        }
        Ok((status, output))
    }

    async fn read_text(&self, arguments: &[OsString], input: &File, held_bytes: u64) -> Result<Text, BoxError> {
        let (status, output) = self.run_process(arguments, input, held_bytes).await?;
        let is_unconfined = status.code() == Some(sandbox::NOT_CONFINED.into());
        if is_unconfined {
            self.warn_of_pdfs("pdftotext runs only with Landlock; enable it in the kernel (Linux 5.13)");
        }
        let output_bytes = output.metadata()?.len() as usize;
        let mut written = vec![0; output_bytes.min(self.text_bytes_max)];
        output.read_exact_at(&mut written, 0)?;
        // The process also fails at a limit of the sandbox, and if a PDF is damaged or has a password.
        let is_cut = !status.success() || output_bytes > written.len();
        let text = String::from_utf8(written).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into());
        Ok(Text { text, is_cut })
    }
}

fn unread() -> Text {
    Text { text: String::new(), is_cut: true }
}

async fn copy(
    drive: &DriveService,
    file: &StoredFile,
    bytes: u64,
    mut sink: impl FnMut(&[u8]) -> io::Result<()>,
) -> Result<(), BoxError> {
    if bytes > 0 {
        let mut pieces = drive.read_file(file, 0..bytes).await?.into_pieces();
        while let Some(piece) = pieces.next().await {
            sink(&piece?[..])?;
        }
    }
    Ok(())
}

/// Runs the text extraction if this process was started for it, and otherwise returns `None`. Call it before any thread
/// is started.
pub fn run_if_requested() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    (arguments.next()? == COMMAND).then(|| run(arguments.next(), arguments.next()).unwrap_or(ExitCode::FAILURE))
}

fn run(format: Option<OsString>, argument: Option<OsString>) -> anyhow::Result<ExitCode> {
    let name = format.unwrap_or_default();
    if name == ATTACHED_PDF {
        let number = argument.unwrap_or_default().to_string_lossy().parse()?;
        io::stdout().write_all(&mail::attached_pdf(&sandbox::confined_input()?, number).unwrap_or_default())?;
        io::stdout().flush()?;
        return Ok(ExitCode::SUCCESS);
    }
    if let Some(program) = argument {
        let arguments = if name == PDF_AS_DRAWN { "-q -enc UTF-8 -raw - -" } else { "-q -enc UTF-8 - -" };
        return sandbox::exec_confined(Path::new(&program), arguments);
    }
    let Some((_, format)) = PARSED.iter().find(|(known, _)| name == *known) else { return Ok(ExitCode::FAILURE) };
    let text = Text::extract(&sandbox::confined_input()?, *format);
    io::stdout().write_all(text.text.as_bytes())?;
    io::stdout().flush()?;
    Ok(if text.is_cut { ExitCode::from(CUT) } else { ExitCode::SUCCESS })
}
