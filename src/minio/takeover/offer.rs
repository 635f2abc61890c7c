//! Remote access to MinIO's directories: how a host of a list serves them, and how the first host reads them.
//!
//! Invariant: nothing outside of those directories is read, and none of Onggi's files inside them.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, mpsc};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use onggi_base::outside::JsonClient;
use onggi_minio_data::{DiskPath, Entry, FileKind, Remote, holds_data};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;

use crate::hosts::Link;
use crate::hosts::channel::{Answer, Question};
use crate::start::OWN_FOLDER;

/// The most bytes in one response. After base64, encryption and hex, the response stays below the 1 MiB that the client
/// accepts.
const ANSWER_BYTES_MAX: usize = 256 << 10;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Wish {
    Kind,
    Read { offset: u64, bytes: usize },
    List { skipped: usize },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Offered {
    Kind(FileKind),
    /// The bytes that were read, in base64.
    Bytes(String),
    /// Entries of a folder, and whether more follow.
    Entries(Vec<Entry>, bool),
    Absent,
    Failed(String),
}

/// Serves a request for a file or folder in `directories`. This function blocks.
pub fn answer(directories: &[PathBuf], path: &Path, wish: Wish) -> Offered {
    let is_plain = path.components().all(|part| matches!(part, Component::RootDir | Component::Normal(_)));
    let Some(directory) = directories.iter().find(|directory| is_plain && path.starts_with(directory)) else {
        return Offered::Failed("it is not in a directory of MinIO's".to_owned());
    };
    match resolve(directories, directory, path).and_then(|path| look(&path, wish)) {
        Ok(offered) => offered,
        // A disk that is no longer mounted must report a failure, because "absent" would count as evidence that a
        // version was never written.
        Err(_) if !holds_data(directory) => Offered::Failed("the directory has no data of MinIO's".to_owned()),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Offered::Absent,
        Err(error) => Offered::Failed(error.to_string()),
    }
}

fn resolve(directories: &[PathBuf], directory: &Path, path: &Path) -> io::Result<PathBuf> {
    let real = path.canonicalize()?;
    let is_own = |directory: &PathBuf| directory.join(OWN_FOLDER).canonicalize().is_ok_and(|own| real.starts_with(own));
    match real.starts_with(directory.canonicalize()?) && !directories.iter().any(is_own) {
        true => Ok(real),
        false => Err(io::Error::other("it leads out of MinIO's files")),
    }
}

fn look(path: &Path, wish: Wish) -> io::Result<Offered> {
    let kind = DiskPath::local(path).kind()?;
    match wish {
        Wish::Kind => Ok(Offered::Kind(kind)),
        // Opening a pipe would block forever.
        Wish::Read { .. } if kind != FileKind::File => Err(io::Error::other("it is no regular file")),
        Wish::Read { offset, bytes } => {
            let (mut file, mut read) = (File::open(path)?, Vec::new());
            file.seek(SeekFrom::Start(offset))?;
            file.take(bytes.min(ANSWER_BYTES_MAX) as u64).read_to_end(&mut read)?;
            Ok(Offered::Bytes(STANDARD.encode(read)))
        }
        Wish::List { skipped } => {
            let (mut entries, mut bytes) = (Vec::new(), 0);
            for entry in DiskPath::local(path).entries()?.skip(skipped) {
                if bytes >= ANSWER_BYTES_MAX {
                    return Ok(Offered::Entries(entries, true));
                }
                let entry = entry?;
                bytes += serde_json::to_vec(&entry)?.len();
                entries.push(entry);
            }
            Ok(Offered::Entries(entries, false))
        }
    }
}

/// Another host of the list, whose disks are read remotely.
#[derive(Clone)]
pub struct Other {
    pub link: Arc<Link>,
    pub client: JsonClient,
    pub origin: String,
    pub runtime: Handle,
}

impl Other {
    fn ask(&self, path: &Path, wish: Wish) -> io::Result<Offered> {
        let (sender, receiver) = mpsc::sync_channel(1);
        let (other, question) = (self.clone(), Question::File { path: path.to_owned(), wish });
        // If the runtime shuts down, it drops the task, which ends the wait.
        self.runtime.spawn(async move {
            let answer = other.link.insist(&other.client, &other.origin, question).await;
            let _ = sender.send(answer);
        });
        match receiver.recv().map_err(io::Error::other)? {
            Answer::File(Offered::Absent) => Err(ErrorKind::NotFound.into()),
            Answer::File(Offered::Failed(why)) => Err(io::Error::other(why)),
            Answer::File(offered) => Ok(offered),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }
}

impl Remote for Other {
    fn name(&self) -> &str {
        &self.origin
    }

    fn kind(&self, path: &Path) -> io::Result<FileKind> {
        let Offered::Kind(kind) = self.ask(path, Wish::Kind)? else { return Err(ErrorKind::InvalidData.into()) };
        Ok(kind)
    }

    fn read(&self, path: &Path, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        match self.ask(path, Wish::Read { offset, bytes })? {
            Offered::Bytes(text) => STANDARD.decode(text).map_err(io::Error::other),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }

    fn list(&self, path: &Path, skipped: usize) -> io::Result<(Vec<Entry>, bool)> {
        match self.ask(path, Wish::List { skipped })? {
            Offered::Entries(entries, has_more) => Ok((entries, has_more)),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{Offered, Wish, answer};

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
        let read = |name: &str| answer(&disks, &disks[0].join(name), Wish::Read { offset: 1, bytes: usize::MAX });
        assert!(matches!(read(".minio.sys/format.json"), Offered::Bytes(text) if text == "YXI="));
        for name in [".onggi/master-key", "../outside", "out", "own/master-key"] {
            assert!(matches!(read(name), Offered::Failed(_)), "{name}");
        }
        assert!(matches!(read("jars/k/xl.meta"), Offered::Absent));
        fs::remove_dir_all(disks[0].join(".minio.sys")).unwrap();
        assert!(matches!(read("jars/k/xl.meta"), Offered::Failed(_)));
    }
}
