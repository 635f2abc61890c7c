//! Remote access to MinIO's directories: how a host of a list serves them, and how the first host reads them.
//!
//! Invariant: nothing outside of those directories is read, and none of Onggi's files inside them.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, mpsc};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use onggi_minio_data::{DiskPath, Entry, FileKind, Remote, holds_data};
use onggi_outbound::JsonClient;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;

use crate::hosts::Link;
use crate::hosts::channel::{Answer, Question};
use crate::start::OWN_FOLDER;

/// The most bytes in one response. After base64, encryption and hex, the response stays below the 1 MiB that the client
/// accepts.
const ANSWER_BYTES_MAX: usize = 256 << 10;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum FileRequest {
    Kind,
    Read { offset: u64, bytes: usize },
    List { skipped: usize },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum FileResponse {
    Kind(FileKind),
    /// The bytes that were read, in base64.
    Bytes(String),
    /// Entries of a folder, and whether more follow.
    Entries(Vec<Entry>, bool),
    Absent,
    Failed(String),
}

/// Serves a request for a file or folder in `directories`. This function blocks.
pub fn answer(directories: &[PathBuf], path: &Path, request: FileRequest) -> FileResponse {
    let is_plain = path.components().all(|part| matches!(part, Component::RootDir | Component::Normal(_)));
    let Some(directory) = directories.iter().find(|directory| is_plain && path.starts_with(directory)) else {
        return FileResponse::Failed("it is not in a directory of MinIO's".to_owned());
    };
    match resolve(directories, directory, path).and_then(|path| serve(&path, request)) {
        Ok(response) => response,
        // A disk that is no longer mounted must report a failure, because "absent" would count as evidence that a
        // version was never written.
        Err(_) if !holds_data(directory) => FileResponse::Failed("the directory has no data of MinIO's".to_owned()),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => FileResponse::Absent,
        Err(error) => FileResponse::Failed(error.to_string()),
    }
}

fn resolve(directories: &[PathBuf], directory: &Path, path: &Path) -> io::Result<PathBuf> {
    let real = path.canonicalize()?;
    let is_own = |directory: &PathBuf| directory.join(OWN_FOLDER).canonicalize().is_ok_and(|own| real.starts_with(own));
    if real.starts_with(directory.canonicalize()?) && !directories.iter().any(is_own) {
        Ok(real)
    } else {
        Err(io::Error::other("it leads out of MinIO's files"))
    }
}

fn serve(path: &Path, request: FileRequest) -> io::Result<FileResponse> {
    let kind = DiskPath::local(path).kind()?;
    match request {
        FileRequest::Kind => Ok(FileResponse::Kind(kind)),
        // Opening a pipe would block forever.
        FileRequest::Read { .. } if kind != FileKind::File => Err(io::Error::other("it is no regular file")),
        FileRequest::Read { offset, bytes } => {
            let mut file = File::open(path)?;
            let mut read = Vec::new();
            file.seek(SeekFrom::Start(offset))?;
            file.take(bytes.min(ANSWER_BYTES_MAX) as u64).read_to_end(&mut read)?;
            Ok(FileResponse::Bytes(STANDARD.encode(read)))
        }
        FileRequest::List { skipped } => {
            let mut entries = Vec::new();
            let mut bytes = 0;
            for entry in DiskPath::local(path).entries()?.skip(skipped) {
                if bytes >= ANSWER_BYTES_MAX {
                    return Ok(FileResponse::Entries(entries, true));
                }
                let entry = entry?;
                bytes += serde_json::to_vec(&entry)?.len();
                entries.push(entry);
            }
            Ok(FileResponse::Entries(entries, false))
        }
    }
}

/// Another host of the list, whose disks are read remotely.
#[derive(Clone)]
pub struct RemoteHost {
    pub link: Arc<Link>,
    pub client: JsonClient,
    pub origin: String,
    pub runtime: Handle,
}

impl RemoteHost {
    fn ask(&self, path: &Path, request: FileRequest) -> io::Result<FileResponse> {
        let (sender, receiver) = mpsc::sync_channel(1);
        let other = self.clone();
        let question = Question::File { path: path.to_owned(), request };
        // If the runtime shuts down, it drops the task, which ends the wait.
        self.runtime.spawn(async move {
            let answer = other.link.ask_until_answered(&other.client, &other.origin, question).await;
            let _ = sender.send(answer);
        });
        match receiver.recv().map_err(io::Error::other)? {
            Answer::File(FileResponse::Absent) => Err(ErrorKind::NotFound.into()),
            Answer::File(FileResponse::Failed(reason)) => Err(io::Error::other(reason)),
            Answer::File(response) => Ok(response),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }
}

impl Remote for RemoteHost {
    fn name(&self) -> &str {
        &self.origin
    }

    fn kind(&self, path: &Path) -> io::Result<FileKind> {
        let FileResponse::Kind(kind) = self.ask(path, FileRequest::Kind)? else {
            return Err(ErrorKind::InvalidData.into());
        };
        Ok(kind)
    }

    fn read(&self, path: &Path, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        match self.ask(path, FileRequest::Read { offset, bytes })? {
            FileResponse::Bytes(text) => STANDARD.decode(text).map_err(io::Error::other),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }

    fn list(&self, path: &Path, skipped: usize) -> io::Result<(Vec<Entry>, bool)> {
        match self.ask(path, FileRequest::List { skipped })? {
            FileResponse::Entries(entries, has_more) => Ok((entries, has_more)),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{FileRequest, FileResponse, answer};

    #[test]
    fn only_minios_files_are_offered_and_a_disk_that_is_gone_has_failed() {
        let folder = tempfile::tempdir().unwrap();
        let disks = [folder.path().join("disk")];
        for file in ["disk/.minio.sys/format.json", "disk/.onggi/master-key", "outside"] {
            fs::create_dir_all(folder.path().join(file).parent().unwrap()).unwrap();
            fs::write(folder.path().join(file), "jar").unwrap();
        }
        std::os::unix::fs::symlink("../outside", disks[0].join("out")).unwrap();
        std::os::unix::fs::symlink(".onggi", disks[0].join("own")).unwrap();
        let read =
            |name: &str| answer(&disks, &disks[0].join(name), FileRequest::Read { offset: 1, bytes: usize::MAX });
        assert!(matches!(read(".minio.sys/format.json"), FileResponse::Bytes(text) if text == "YXI="));
        for name in [".onggi/master-key", "../outside", "out", "own/master-key"] {
            assert!(matches!(read(name), FileResponse::Failed(_)), "{name}");
        }
        assert!(matches!(read("jars/k/xl.meta"), FileResponse::Absent));
        fs::remove_dir_all(disks[0].join(".minio.sys")).unwrap();
        assert!(matches!(read("jars/k/xl.meta"), FileResponse::Failed(_)));
    }
}
