//! `onggi drive put`: uploads files and folders.
//!
//! A file is stored as a consistent snapshot or not at all. Running the same command again resumes an interrupted
//! upload. Large files are not sent if the drive already has them or would refuse them.

use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use futures::StreamExt;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};
use onggi_cli_support::language::pick;
use onggi_cli_support::progress::Transfers;
use onggi_formats::percent::segment;
use onggi_tasks::spawn_blocking;
use rustix::io::Errno;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;

use super::attributes::{is_executable, is_private, modified};
use super::client::{DriveClient, Entry, File, Refused, is_missing, is_refused};
use super::hashed_file::{FileKeepsChanging, HashedFile};
use super::parallel_upload::{self, PIECES_OF_ALL_MAX};
use super::report::Report;
use super::session::{FILES_MAX, PIECE_BYTES, SessionKind, UploadSession};
use crate::client::{is_retryable, with_retries};

/// Maximum number of attempts for a file that other programs are writing to, and the delay between two attempts.
const TRIES_MAX: u32 = 3;
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub struct PutArguments {
    /// Local files and folders
    #[arg(required = true)]
    from: Vec<PathBuf>,
    /// Folder in the drive, which is created if it does not exist
    #[arg(long, default_value = "/")]
    to: String,
    /// Store a new revision of existing files; without this option, an existing file with different contents is an
    /// error
    #[arg(long)]
    overwrite: bool,
}

struct Upload {
    local: PathBuf,
    path: String,
    mode: &'static str,
    /// Size of the file when it was found.
    bytes: u64,
}

pub async fn put(client: &DriveClient, home: &Path, arguments: PutArguments, json: bool) -> Result<()> {
    let PutArguments { mut from, to, overwrite } = arguments;
    let to = to.trim_end_matches('/');
    // In `put FILE /`, the slash is the root of the drive. Any other last argument may be a local folder.
    if to.is_empty() && from.len() > 1 {
        from.pop_if(|last| last.as_os_str() == "/");
    }
    // This request is not retried, so that an unreachable drive is reported at once. Later requests are retried.
    if let Some(Entry::File(_)) = existing(client, to).await? {
        bail!(say!("{to} is a file in the drive, not a folder", "드라이브의 {to} 항목은 폴더가 아니라 파일입니다"));
    }
    let mode = if overwrite { "overwrite" } else { "add" };
    let mut search =
        Search { client, mode, files: Vec::new(), report: Report::new(pick("uploaded", "업로드"), json) };
    for from in &from {
        if !search.walk(from, to).await {
            return search.report.finish();
        }
    }
    let Search { files, mut report, .. } = search;
    let transfers = Transfers::new(files.iter().map(|file| file.bytes).sum());
    let permits = Semaphore::new(PIECES_OF_ALL_MAX);
    let sent = futures::stream::iter(&files).map(|file| async {
        let name = file.local.display().to_string();
        let sent = send(client, home, file, &permits, &mut transfers.file(&name)).await;
        (name, sent)
    });
    {
        let mut sent = std::pin::pin!(sent.buffer_unordered(FILES_MAX));
        while let Some((name, sent)) = sent.next().await {
            if !report.add(name, sent) {
                break;
            }
        }
    }
    transfers.end();
    report.finish()
}

/// Searches for files to upload, and creates their folders in the drive, including empty ones.
struct Search<'a> {
    client: &'a DriveClient,
    mode: &'static str,
    files: Vec<Upload>,
    report: Report,
}

struct Place {
    local: PathBuf,
    path: String,
    /// Device and inode of all parent folders.
    ancestors: Vec<(u64, u64)>,
}

impl Search<'_> {
    /// Searches a file or folder. Symbolic links are followed, except in cycles. Returns whether the search should
    /// continue.
    async fn walk(&mut self, from: &Path, to: &str) -> bool {
        let name = from.canonicalize().map(|path| path.file_name().map(OsString::from).unwrap_or_default());
        let place = |name| Place { local: from.to_owned(), path: format!("{to}/{name}"), ancestors: Vec::new() };
        let mut pending = match name.map_err(anyhow::Error::from).and_then(text) {
            Ok(name) => vec![place(name)],
            Err(error) => return self.report.add(from.display().to_string(), Err(error)),
        };
        while let Some(place) = pending.pop() {
            let name = place.local.display().to_string();
            match self.visit(place).await {
                Ok(children) => pending.extend(children),
                Err(error) => {
                    if !self.report.add(name, Err(error)) {
                        return false;
                    }
                }
            }
        }
        true
    }

    /// Adds a file, or returns the contents of a folder.
    async fn visit(&mut self, place: Place) -> Result<Vec<Place>> {
        let Place { local, path, mut ancestors } = place;
        let found = match std::fs::metadata(&local) {
            Err(error) if !ancestors.is_empty() && is_dangling(&error) => {
                self.report.add_skipped(&local, pick("a link whose target does not exist", "대상이 없는 링크입니다"));
                return Ok(Vec::new());
            }
            found => found?,
        };
        if found.is_file() {
            self.files.push(Upload { local, path, mode: self.mode, bytes: found.len() });
            return Ok(Vec::new());
        }
        if !found.is_dir() {
            if ancestors.is_empty() {
                bail!(pick("it is neither a file nor a folder", "파일도 폴더도 아닙니다"));
            }
            self.report.add_skipped(&local, pick("neither a file nor a folder", "파일도 폴더도 아닙니다"));
            return Ok(Vec::new());
        }
        let folder = (found.dev(), found.ino());
        if ancestors.contains(&folder) {
            self.report
                .add_skipped(&local, pick("a link to one of its parent folders", "상위 폴더를 가리키는 링크입니다"));
            return Ok(Vec::new());
        }
        ancestors.push(folder);
        let entries = std::fs::read_dir(&local)?.collect::<std::io::Result<Vec<_>>>()?;
        create_folder(self.client, &path).await?;
        let mut children = Vec::new();
        for entry in entries {
            match text(entry.file_name()) {
                Ok(name) => children.push(Place {
                    local: entry.path(),
                    path: format!("{path}/{name}"),
                    ancestors: ancestors.clone(),
                }),
                Err(error) => drop(self.report.add(entry.path().display().to_string(), Err(error))),
            }
        }
        Ok(children)
    }
}

fn text(name: OsString) -> Result<String> {
    name.into_string().map_err(|_| anyhow!(pick("its name is not valid UTF-8", "이름이 올바른 UTF-8이 아닙니다")))
}

fn is_dangling(error: &std::io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::LOOP))
}

async fn create_folder(client: &DriveClient, path: &str) -> Result<()> {
    let folder_exists = |refused: &Refused| refused.code == "exists" && refused.fields["what"] != "file";
    match client.call::<Entry>("/files/create_folder", &json!({ "path": path })).await {
        Err(error) if error.downcast_ref().is_some_and(folder_exists) => Ok(()),
        made => made.map(drop).with_context(|| {
            say!("cannot create the folder {path} in the drive", "드라이브에 {path} 폴더를 만들 수 없습니다")
        }),
    }
}

/// Uploads a file and returns its size in bytes.
async fn send(
    client: &DriveClient,
    home: &Path,
    file: &Upload,
    permits: &Semaphore,
    on_progress: &mut (impl FnMut(u64) + Send),
) -> Result<u64> {
    for _ in 1..TRIES_MAX {
        match send_once(client, home, file, permits, on_progress).await {
            Err(error) if error.is::<FileKeepsChanging>() => tokio::time::sleep(PAUSE).await,
            sent => return sent,
        }
    }
    send_once(client, home, file, permits, on_progress).await
}

async fn send_once(
    client: &DriveClient,
    home: &Path,
    file: &Upload,
    permits: &Semaphore,
    on_progress: &mut (impl FnMut(u64) + Send),
) -> Result<u64> {
    let state_file = home.join(format!("parallel-upload-{}.json", fingerprint(client, file)));
    let existing = if file.bytes > PIECE_BYTES { existing(client, &file.path).await? } else { None };
    let existing = match existing {
        Some(Entry::Folder(_)) => {
            bail!(say!("{} is a folder in the drive", "드라이브의 {} 항목은 폴더입니다", file.path))
        }
        Some(Entry::File(existing)) => Some(existing),
        _ => None,
    };
    let is_refused_anyway = |remote_file: &File| file.mode == "add" && remote_file.size != file.bytes;
    if existing.as_ref().is_some_and(is_refused_anyway) {
        return Err(already_exists_error(file));
    }
    let local = file.local.clone();
    let hashed = Arc::new(spawn_blocking(move || HashedFile::open(&local)).await??);
    let bytes = hashed.bytes;
    if bytes <= PIECE_BYTES {
        send_whole(client, file, &hashed).await?;
        on_progress(bytes);
        return Ok(bytes);
    }
    if let Some(remote_file) = existing {
        let is_same = remote_file.content_hash.as_ref() == Some(&hashed.hash);
        if is_same && is_intact(client, &remote_file).await? {
            on_progress(bytes);
            std::fs::remove_file(&state_file).ok();
            return Ok(bytes);
        }
        if !is_same && file.mode == "add" {
            return Err(already_exists_error(file));
        }
    }
    let argument = json!({
        "path": file.path,
        "mode": file.mode,
        "client_modified": modified(&hashed.metadata)?,
        "content_hash": hashed.hash,
        "executable": is_executable(&hashed.metadata),
        "private": is_private(&hashed.metadata),
    });
    let session = UploadSession::open(client, &state_file, SessionKind::Parallel, &argument, bytes).await?;
    let sent = parallel_upload::send(client, &session, hashed, permits, on_progress).await;
    match &sent {
        // The uploaded data is kept, so that the same command can continue, or replace the existing file with
        // `--overwrite`.
        Err(error) if is_retryable(error) || is_refused(error, "exists") => {}
        Err(_) => {
            session.abort().await;
            std::fs::remove_file(&state_file).ok();
        }
        Ok(_) => drop(std::fs::remove_file(&state_file)),
    }
    sent.map(|_| bytes)
}

async fn send_whole(client: &DriveClient, file: &Upload, hashed: &HashedFile) -> Result<()> {
    let body = hashed.read(0..hashed.bytes)?;
    let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"))]);
    let target = format!(
        "/files/upload?uploadType=media&path={}&mode={}&client_modified={}&content_hash={}&executable={}&private={}",
        segment(&file.path),
        file.mode,
        segment(&modified(&hashed.metadata)?),
        hashed.hash,
        is_executable(&hashed.metadata),
        is_private(&hashed.metadata)
    );
    let _: File = with_retries(|| client.json(Method::POST, &target, headers.clone(), body.clone())).await?;
    Ok(())
}

/// Returns whether the server still has the bytes of a file. A release that cannot check this would not store them again.
async fn is_intact(client: &DriveClient, file: &File) -> Result<bool> {
    let argument = json!({ "id": file.id });
    match with_retries(|| client.call::<Value>("/files/check", &argument)).await {
        Err(error) if error.downcast_ref::<Refused>().is_some_and(|refused| is_missing(refused.status)) => Ok(true),
        checked => Ok(checked?["intact"] == true),
    }
}

/// Returns the entry that exists at this path in the drive, if there is one.
pub async fn existing(client: &DriveClient, path: &str) -> Result<Option<Entry>> {
    match client.call("/files/metadata", &json!({ "path": path })).await {
        Err(error) if is_refused(&error, "not_found") => Ok(None),
        existing => existing.map(Some),
    }
}

fn already_exists_error(file: &Upload) -> anyhow::Error {
    anyhow!(say!(
        "{} already exists with different contents: use --overwrite to store a new revision",
        "내용이 다른 {} 파일이 이미 있습니다. 새 버전으로 저장하려면 --overwrite를 쓰세요",
        file.path
    ))
}

/// Identifies the upload of a local file to a path in a drive. The mode is not included, so that an upload that
/// failed because the name was taken can be continued with `--overwrite`.
fn fingerprint(client: &DriveClient, file: &Upload) -> String {
    let local = file.local.display().to_string();
    let parts = [client.endpoint(), client.user(), client.root().unwrap_or_default(), &file.path, &local];
    hex::encode(&Sha256::digest(parts.join("\n"))[..16])
}
