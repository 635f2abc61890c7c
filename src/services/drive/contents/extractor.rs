//! Extracts the text of a stored file. This module decides which files have text, runs the child process for PDFs and
//! office files, and caches its results. Plain text is only decoded, without a sandbox: decoding takes linear time, and
//! starting a process would take far longer.

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::ExitCode;
use std::sync::{Arc, Once};

use futures::StreamExt;
use onggi_cluster::id::{EntryId, OwnerKey};
use onggi_cluster::metadata::key::TreeSpace;
use onggi_cluster::metadata::view::MetadataView;
use onggi_search::index::Document;
use onggi_search::{TEXT_BYTES_MAX, office, plain};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use rustix::process::Signal;

use crate::BoxError;
use crate::drive::contents::run_blocking;
use crate::drive::entries::Entry;
use crate::drive::revisions::{StoredFile, stored_content};
use crate::drive::{DriveService, sandbox};

/// The first argument of the process. For a PDF, the path of the program follows.
const COMMAND: &str = "extract-text";
/// Limit for PDFs and office files, which are held in memory whole.
const SOURCE_BYTES_MAX: u64 = 64 << 20;
/// The cache's overhead for an item, besides its text.
const ITEM_BYTES: u64 = 256;
/// The bit that is set in a document's stamp if its file could not be read, so that a sweep tries it again.
pub(super) const UNREAD: u64 = 1;

const OFFICE: &str = "docx docm dotx xlsx xlsm xltx pptx pptm ppsx potx odt ods odp odg ott ots otp hwpx";
const PLAIN: &str = "txt text md markdown rst adoc org tex csv tsv log json xml html htm yaml yml toml ini conf srt vtt \
                     sql sh py js ts css rs go java kt c h cpp cs rb php swift";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Plain = 0,
    Office = 1,
    Pdf = 2,
}

impl Format {
    /// Detects a file's format. The extension takes precedence, because many clients send no media type, or the same
    /// one for all files.
    fn detect(name: &str, media_type: &str) -> Option<Self> {
        let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
        let is_in = |list: &str| list.split(' ').any(|known| known.eq_ignore_ascii_case(extension));
        if is_in(OFFICE) {
            Some(Self::Office)
        } else if is_in("pdf") || media_type == "application/pdf" {
            Some(Self::Pdf)
        } else {
            (is_in(PLAIN) || media_type.starts_with("text/")).then_some(Self::Plain)
        }
    }
}

/// The newest revision of a file that may have text.
pub(super) struct TextSource {
    pub file: StoredFile,
    pub format: Format,
}

impl TextSource {
    pub(super) fn from_entry(
        view: &dyn MetadataView,
        tree: TreeSpace,
        entry: Entry,
    ) -> onggi_cluster::Result<Option<Self>> {
        let Some(file) = entry.record.file() else { return Ok(None) };
        let media_type = file.head.headers.content_type.as_deref().unwrap_or_default();
        let Some(format) = Format::detect(name_of(&entry), media_type) else { return Ok(None) };
        let revision = file.head.clone();
        let content = stored_content(view, tree.0.owner, &file.head)?;
        Ok(Some(Self { file: StoredFile { entry, revision, tree, content }, format }))
    }

    /// Returns the file's document for the index. Its stamp changes with the revision and the format, but not with a
    /// move.
    pub(super) fn document(&self) -> Document {
        let revision = &self.file.revision;
        let stamp = (revision.rev << 3) | ((self.format as u64) << 1);
        Document { entry: self.file.entry.record.id.0, stamp, modified_ms: revision.modified_ms }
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

impl Weighter<Key, Arc<str>> for ByLength {
    fn weight(&self, _: &Key, text: &Arc<str>) -> u64 {
        ITEM_BYTES + text.len() as u64
    }
}

pub(super) struct Extractor {
    job_bytes: u64,
    extracted: Cache<Key, Arc<str>, ByLength>,
    pdf_warning: Once,
}

impl Extractor {
    pub(super) fn new(job_bytes: u64, cache_bytes: u64) -> Self {
        // With so few items the cache has one shard, in which the longest text fits.
        Self { job_bytes, extracted: Cache::with_weighter(32, cache_bytes, ByLength), pdf_warning: Once::new() }
    }

    /// Warns that PDFs cannot be searched. It logs only once, because the cause is the same for all PDFs.
    fn warn_of_pdfs(&self, cause: &str) {
        self.pdf_warning.call_once(|| {
            tracing::warn!("the text of PDFs is not searched: {cause}, then delete the index folder search/");
        });
    }

    pub(super) fn cached(&self, source: &TextSource) -> Option<Arc<str>> {
        self.extracted.get(&source.key())
    }

    /// Returns the text of a file. For a damaged or huge file, it returns what can be read, which may be nothing. An
    /// error may be temporary. Unless the file is plain text, the caller must hold a slot.
    pub(super) async fn text(&self, drive: &DriveService, source: &TextSource) -> Result<Arc<str>, BoxError> {
        let bytes = source.file.revision.bytes;
        if source.format == Format::Plain {
            let mut read = Vec::<u8>::new();
            let sink = |piece: &[u8]| read.write_all(piece);
            copy(drive, &source.file, bytes.min(TEXT_BYTES_MAX as u64), sink).await?;
            return Ok(run_blocking(move || Arc::<str>::from(plain::text(&read))).await?);
        }
        let mut arguments = vec![OsString::from(COMMAND)];
        if source.format == Format::Pdf {
            let Some(program) = sandbox::find_program("pdftotext") else {
                self.warn_of_pdfs("pdftotext is not in PATH; install poppler-utils and poppler-data");
                return Ok(Arc::from(""));
            };
            arguments.push(program.into());
        }
        if bytes > SOURCE_BYTES_MAX.min(self.job_bytes / 3) {
            return Ok(Arc::from(""));
        }
        let input = sandbox::file_in_memory()?;
        let mut offset = 0_u64;
        let sink = |piece: &[u8]| input.write_all_at(piece, offset).map(|()| offset += piece.len() as u64);
        copy(drive, &source.file, bytes, sink).await?;
        let (status, output) = sandbox::run(arguments, input, self.job_bytes - bytes).await?;
        // The machine is short of memory or the server is stopping, which says nothing about the file.
        if [Signal::KILL, Signal::TERM, Signal::INT].iter().any(|signal| status.signal() == Some(signal.as_raw())) {
            return Err("the process that extracts text was stopped".into());
        }
        if status.code() == Some(sandbox::NOT_CONFINED.into()) {
            self.warn_of_pdfs("pdftotext runs only with Landlock; enable it in the kernel (Linux 5.13)");
        }
        let mut written = vec![0; output.metadata()?.len().min(TEXT_BYTES_MAX as u64) as usize];
        output.read_exact_at(&mut written, 0)?;
        let text = Arc::<str>::from(String::from_utf8_lossy(&written));
        self.extracted.insert(source.key(), text.clone());
        Ok(text)
    }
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
    (arguments.next()? == COMMAND).then(|| run(arguments.next()).unwrap_or(ExitCode::FAILURE))
}

fn run(program: Option<OsString>) -> anyhow::Result<ExitCode> {
    if let Some(program) = program {
        return sandbox::exec_confined(Path::new(&program), "-q -enc UTF-8 - -");
    }
    let text = office::text(&sandbox::confined_input()?);
    io::stdout().write_all(text.as_bytes())?;
    io::stdout().flush()?;
    Ok(ExitCode::SUCCESS)
}
