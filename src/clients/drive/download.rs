//! `onggi drive get`: downloads a file, or a folder with all of its contents.
//!
//! An interrupted download resumes with the same revision. A file appears under its name only when it is complete, and
//! has its original date. Existing files are only replaced with `--overwrite`.

use std::fs::FileTimes;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use clap::Args;
use futures::{StreamExt, TryStreamExt};
use http::header::RANGE;
use http::{HeaderMap, Method};
use http_body_util::{BodyExt, Limited};
use onggi_cli_support::language::pick;
use onggi_cli_support::output;
use onggi_cli_support::progress::Transfers;
use onggi_formats::percent::segment;
use onggi_tasks::spawn_blocking;
use rustix::fs::{CWD, RenameFlags, renameat_with, statvfs};
use rustix::io::Errno;
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::attributes::{make_private, set_executable};
use super::client::{DriveClient, Entry, File, Revision, Revisions, TransferError};
use super::entries;
use super::hashed_file::HashedFile;
use super::report::Report;
use super::session::FILES_MAX;
use crate::client::with_retries;

/// Size of one request. Pieces are kept in memory and written in order, so that a partial file always is the
/// beginning of the file.
const PIECE_BYTES: u64 = 4 << 20;
/// Maximum number of concurrent requests for one file.
const PIECES_MAX: usize = 4;

#[derive(Debug, Args)]
pub struct GetArguments {
    /// File or folder in the drive
    path: String,
    /// Local folder to download to
    #[arg(long, default_value = ".")]
    to: PathBuf,
    /// Download this revision of the file instead of the current one
    #[arg(long)]
    rev: Option<String>,
    /// Replace existing files; without this option, an existing file with different contents is an error
    #[arg(long)]
    overwrite: bool,
}

pub async fn get(client: &DriveClient, arguments: GetArguments, json: bool) -> Result<()> {
    let GetArguments { path, to, rev, overwrite } = arguments;
    let entry: Entry = client.call("/files/metadata", &json!({ "path": path })).await?;
    let parent = entry.path().rsplit_once('/').map_or("", |(parent, _)| parent).to_owned();
    let mut report = Report::new(pick("downloaded", "다운로드"), json);
    let files: Vec<File> = match entry {
        Entry::File(file) => match rev {
            Some(rev) => vec![revision(client, file, rev).await?],
            None => vec![file],
        },
        Entry::Folder(_) if rev.is_some() => bail!(say!(
            "{path} is a folder, and only files have revisions",
            "{path} 항목은 폴더입니다. 버전은 파일에만 있습니다"
        )),
        Entry::Folder(folder) => {
            std::fs::create_dir_all(local_path(&to, &parent, &folder.path))?;
            let mut files = Vec::new();
            for entry in entries::list_all(client, &folder.path, true).await? {
                match entry {
                    Entry::File(file) => files.push(file),
                    // Empty folders are created, too.
                    Entry::Folder(folder) => {
                        if let Err(error) = std::fs::create_dir_all(local_path(&to, &parent, &folder.path)) {
                            report.add(folder.path, Err(error.into()));
                        }
                    }
                    Entry::Removed { .. } => {}
                }
            }
            files
        }
        Entry::Removed { path } => bail!(say!("{path} no longer exists", "{path} 항목이 더 이상 없습니다")),
    };
    let transfers = Transfers::new(files.iter().map(|file| file.size).sum());
    let fetched = futures::stream::iter(&files).map(|file| async {
        let local = local_path(&to, &parent, &file.path);
        let fetched = fetch(client, file, &local, overwrite, &mut transfers.file(&file.path)).await;
        (file.path.clone(), fetched.map(|()| file.size))
    });
    {
        let mut fetched = std::pin::pin!(fetched.buffer_unordered(FILES_MAX));
        while let Some((path, fetched)) = fetched.next().await {
            if !report.add(path, fetched) {
                break;
            }
        }
    }
    transfers.end();
    report.finish()
}

/// Returns the metadata of an earlier revision of a file.
async fn revision(client: &DriveClient, file: File, rev: String) -> Result<File> {
    let argument = json!({ "path": file.path, "limit": 100 });
    let revisions: Revisions = client.call("/files/list_revisions", &argument).await?;
    let Some(found) = revisions.entries.into_iter().find(|revision| revision.rev == rev) else {
        bail!(say!(
            "{rev} is not one of the last 100 revisions of {}",
            "{}의 최근 버전 100개 중에 {rev} 버전이 없습니다",
            file.path
        ));
    };
    let Revision {
        rev,
        size,
        modified,
        client_modified,
        executable,
        private,
        content_hash,
        author,
        author_deleted,
        by_visitor,
        ..
    } = found;
    Ok(File {
        rev,
        size,
        modified,
        client_modified,
        executable,
        private,
        content_hash,
        author,
        author_deleted,
        by_visitor,
        ..file
    })
}

/// Returns the local path of an entry, which is always inside `to`.
fn local_path(to: &Path, parent: &str, path: &str) -> PathBuf {
    let relative = path.strip_prefix(parent).unwrap_or(path);
    relative
        .split('/')
        .filter(|name| !name.is_empty() && *name != "." && *name != "..")
        .fold(to.to_owned(), |to, name| to.join(name))
}

async fn fetch(
    client: &DriveClient,
    file: &File,
    local: &Path,
    overwrite: bool,
    on_progress: &mut (impl FnMut(u64) + Send),
) -> Result<()> {
    if let Some(folder) = local.parent() {
        std::fs::create_dir_all(folder)?;
    }
    let existing = match local.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        existing => Some(existing?),
    };
    if let Some(existing) = &existing {
        if existing.is_dir() {
            bail!(say!("{} is a folder", "{} 항목은 폴더입니다", local.display()));
        }
        if file.content_hash.is_some() && has_contents(local, file.size, file.content_hash.as_ref()).await {
            on_progress(file.size);
            return Ok(());
        }
        // The server does not know the hash of files that were uploaded in parts through S3.
        if !overwrite && (file.content_hash.is_some() || existing.len() != file.size) {
            return Err(already_exists_error(local));
        }
    }
    // The name contains the revision, so that a download never continues another one's partial file. It does not
    // contain the name of the file, which may already have the maximum length.
    let part = local.with_file_name(format!(".{}-{}.onggi-part", file.id.trim_start_matches("id:"), file.rev));
    let hash = fetch_part(client, &file.into(), &part, on_progress).await?;
    if existing.is_some() && !overwrite && has_contents(local, file.size, Some(&hash)).await {
        return Ok(std::fs::remove_file(&part)?);
    }
    let opened = std::fs::File::options().append(true).open(&part)?;
    if let Some(date) = file.date() {
        opened.set_times(FileTimes::new().set_modified(date))?;
    }
    if let Some(existing) = existing.filter(|existing| overwrite && existing.is_file()) {
        std::fs::set_permissions(&part, existing.permissions())?;
    }
    if file.private {
        make_private(&opened)?;
    }
    set_executable(&opened, file.executable)?;
    move_into_place(&part, local, overwrite)
}

/// Returns whether the local file already has these contents.
async fn has_contents(local: &Path, bytes: u64, hash: Option<&String>) -> bool {
    let path = local.to_owned();
    let hashed = spawn_blocking(move || {
        let has_same_size = path.metadata().is_ok_and(|found| found.is_file() && found.len() == bytes);
        has_same_size.then(|| HashedFile::open(&path).ok()).flatten()
    });
    hashed.await.is_ok_and(|hashed| hashed.is_some_and(|hashed| Some(&hashed.hash) == hash))
}

fn move_into_place(part: &Path, local: &Path, overwrite: bool) -> Result<()> {
    let flags = if overwrite { RenameFlags::empty() } else { RenameFlags::NOREPLACE };
    let placed = match renameat_with(CWD, part, CWD, local, flags) {
        Err(Errno::EXIST) => return Err(already_exists_error(local)),
        // Some file systems do not support `RENAME_NOREPLACE`.
        Err(Errno::INVAL | Errno::NOSYS) if local.symlink_metadata().is_ok() => {
            return Err(already_exists_error(local));
        }
        Err(Errno::INVAL | Errno::NOSYS) => std::fs::rename(part, local),
        placed => placed.map_err(std::io::Error::from),
    };
    placed.with_context(|| {
        say!("cannot move the downloaded file to {}", "다운로드한 파일을 {} 위치로 옮길 수 없습니다", local.display())
    })
}

fn already_exists_error(local: &Path) -> anyhow::Error {
    anyhow!(say!(
        "{} already exists with different contents: use --overwrite to replace it",
        "내용이 다른 {} 파일이 이미 있습니다. 덮어쓰려면 --overwrite를 쓰세요",
        local.display()
    ))
}

/// The revision of a file to download.
pub struct DownloadTarget {
    pub id: String,
    pub rev: String,
    pub bytes: u64,
    /// Content hash. Unknown for files that were uploaded in parts through S3.
    pub hash: Option<String>,
    /// Whether other users must not be able to read the file, even during the download.
    pub private: bool,
}

impl From<&File> for DownloadTarget {
    fn from(file: &File) -> Self {
        Self {
            id: file.id.clone(),
            rev: file.rev.clone(),
            bytes: file.size,
            hash: file.content_hash.clone(),
            private: file.private,
        }
    }
}

/// Downloads a file to `part`, and continues after the data that is already there. When this returns the content
/// hash, the file is complete and synced to disk.
pub async fn fetch_part(
    client: &DriveClient,
    download: &DownloadTarget,
    part: &Path,
    on_progress: &mut (impl FnMut(u64) + Send),
) -> Result<String> {
    check_free_space(download.bytes, part)?;
    let received = with_retries(async || receive(client, download, part, on_progress).await).await;
    let is_full = |error: &std::io::Error| matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
    if received.as_ref().is_err_and(|error| error.downcast_ref().is_some_and(is_full)) {
        // The partial file is removed, to leave the remaining space to other programs.
        std::fs::remove_file(part).ok();
    }
    received
}

/// Returns an error if the disk has not enough free space for the rest of the file.
fn check_free_space(bytes: u64, part: &Path) -> Result<()> {
    let folder = part.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let found = statvfs(folder).with_context(|| folder.display().to_string())?;
    let missing = bytes.saturating_sub(part.metadata().map_or(0, |part| part.len()));
    let free = found.f_bavail.saturating_mul(found.f_frsize);
    // Some file systems do not report their size.
    if found.f_blocks > 0 && free < missing {
        bail!(say!(
            "not enough disk space on this machine: {} needed, {} free",
            "이 기기의 디스크 공간이 부족합니다: {} 필요, {} 남음",
            output::bytes(missing),
            output::bytes(free)
        ));
    }
    Ok(())
}

async fn receive(
    client: &DriveClient,
    download: &DownloadTarget,
    part: &Path,
    on_progress: &mut (impl FnMut(u64) + Send),
) -> Result<String> {
    // An earlier attempt may have given the partial file the permissions of the read-only file that it was to replace.
    if part.metadata().is_ok_and(|found| found.permissions().readonly()) {
        tokio::fs::remove_file(part).await?;
    }
    let mode = if download.private { 0o600 } else { 0o666 };
    let options = tokio::fs::OpenOptions::new().mode(mode).create(true).append(true).open(part).await;
    let mut out = options.with_context(|| say!("cannot open {}", "{} 파일을 열 수 없습니다", part.display()))?;
    let mut received = out.metadata().await?.len();
    let starts = (received..download.bytes).step_by(usize::try_from(PIECE_BYTES)?);
    let pieces = starts.map(|first| receive_piece(client, download, first..download.bytes.min(first + PIECE_BYTES)));
    let mut pieces = futures::stream::iter(pieces).buffered(PIECES_MAX);
    while let Some(piece) = pieces.try_next().await? {
        out.write_all(&piece).await?;
        received += piece.len() as u64;
        on_progress(received);
    }
    out.flush().await?;
    out.sync_all().await?;
    let path = part.to_owned();
    let hash = spawn_blocking(move || HashedFile::open(&path)).await??.hash;
    if received != download.bytes || download.hash.as_ref().is_some_and(|expected| *expected != hash) {
        // The partial file may have been damaged by an interruption, so the next attempt starts from the beginning.
        tokio::fs::remove_file(part).await?;
        return Err(TransferError::Damaged.into());
    }
    Ok(hash)
}

async fn receive_piece(client: &DriveClient, download: &DownloadTarget, range: Range<u64>) -> Result<Bytes> {
    let headers = HeaderMap::from_iter([(RANGE, format!("bytes={}-{}", range.start, range.end - 1).parse()?)]);
    let target = format!("/files/download?id={}&rev={}", segment(&download.id), download.rev);
    let body = client.send(Method::GET, &target, headers, Bytes::new()).await?.into_body();
    let body = Limited::new(body, usize::try_from(PIECE_BYTES)?).collect().await;
    let piece = body.map_err(|error| anyhow!(error).context(TransferError::Interrupted))?.to_bytes();
    if piece.len() as u64 == range.end - range.start { Ok(piece) } else { Err(TransferError::Interrupted.into()) }
}
