//! Remote access to MinIO's directories: how a host of a list serves them, and how the other hosts read them.
//!
//! Invariant: nothing outside of those directories is read, and none of Onggi's files inside them.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::future::join_all;
use onggi_minio_data::{DiskPath, Entry, FileKind, MinioData, NO_ANSWER, Position, ReadError, Remote, Scans, Secrets};
use onggi_outbound::JsonClient;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use crate::hosts::Link;
use crate::hosts::channel::{Answer, Question};
use crate::start::OWN_FOLDER;
use crate::takeover::{SYSTEM, SYSTEM_REMOVED};

/// The most bytes in one response in JSON. After base64, encryption and hex, the response stays below the 1 MiB that
/// earlier releases accept.
const ANSWER_BYTES_MAX: usize = 256 << 10;
const BINARY_BYTES_MAX: usize = 4 << 20;
/// How long reads do without a host that has not answered, before one of them tries it again.
const SILENCE_TIME: Duration = Duration::from_secs(1);
/// The most time that such an attempt keeps other reads from trying too.
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(6);
/// How often disks that were missing are looked for.
const REOPEN_INTERVAL: Duration = Duration::from_secs(5);

/// A question about one of MinIO's files or folders. Earlier releases know only `path` and `request`, and ignore the
/// other fields.
#[derive(Clone, Serialize, Deserialize)]
pub struct FileQuestion {
    path: PathBuf,
    #[serde(rename = "wish")]
    request: FileRequest,
    #[serde(default)]
    accepts_binary: bool,
    /// Asks for a page of the keys below the folder, instead of `request`.
    #[serde(default)]
    scan: Option<ScanRequest>,
}

#[derive(Clone, Serialize, Deserialize)]
struct ScanRequest {
    after: Option<Position>,
}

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
    /// The bytes that were read, or the page of a scan. The channel sends them as they are.
    #[serde(skip)]
    Binary(Vec<u8>),
}

/// Serves a request for a file or folder in `directories`. This function blocks.
pub fn answer(directories: &[PathBuf], scans: &Scans, question: FileQuestion) -> FileResponse {
    let FileQuestion { path, request, accepts_binary, scan } = question;
    let is_plain = path.components().all(|part| matches!(part, Component::RootDir | Component::Normal(_)));
    let Some(directory) = directories.iter().find(|directory| is_plain && path.starts_with(directory)) else {
        return FileResponse::Failed("it is not in a directory of MinIO's".to_owned());
    };
    let served = resolve(directories, directory, &path).and_then(|real| match scan {
        None => serve(&real, request, accepts_binary),
        Some(_) if real == directory.canonicalize()? => Err(io::Error::other("it is not in a bucket")),
        Some(ScanRequest { after }) => {
            let page = scans.page(&real, after)?;
            // A disk that has gone meanwhile has given an empty page.
            if has_format(directory) { Ok(FileResponse::Binary(page)) } else { Err(ErrorKind::NotFound.into()) }
        }
    });
    match served {
        Ok(response) => response,
        // A disk that is no longer mounted must report a failure, because "absent" would count as evidence that a
        // version was never written.
        Err(_) if !has_format(directory) => FileResponse::Failed("the directory has no data of MinIO's".to_owned()),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => FileResponse::Absent,
        Err(error) => FileResponse::Failed(error.to_string()),
    }
}

fn has_format(directory: &Path) -> bool {
    [SYSTEM, SYSTEM_REMOVED].iter().any(|folder| directory.join(folder).join("format.json").exists())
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

fn serve(path: &Path, request: FileRequest, accepts_binary: bool) -> io::Result<FileResponse> {
    let kind = DiskPath::local(path).kind()?;
    match request {
        FileRequest::Kind => Ok(FileResponse::Kind(kind)),
        // Opening a pipe would block forever.
        FileRequest::Read { .. } if kind != FileKind::File => Err(io::Error::other("it is no regular file")),
        FileRequest::Read { offset, bytes } => {
            let mut file = File::open(path)?;
            let bytes_max = if accepts_binary { BINARY_BYTES_MAX } else { ANSWER_BYTES_MAX };
            let bytes = file.metadata()?.len().saturating_sub(offset).min(bytes.min(bytes_max) as u64);
            let mut read = vec![0; bytes as usize];
            file.seek(SeekFrom::Start(offset))?;
            file.read_exact(&mut read)?;
            Ok(if accepts_binary { FileResponse::Binary(read) } else { FileResponse::Bytes(STANDARD.encode(read)) })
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

/// The disks of all hosts of the list, as any host reads them for its clients.
pub struct HostDisks {
    link: Arc<Link>,
    directories: Vec<PathBuf>,
    secrets: Secrets,
    client: OnceLock<JsonClient>,
    /// The data, and when it was last tried to open it.
    opened: Mutex<Option<(MinioData, Instant)>>,
}

impl HostDisks {
    pub fn new(link: Arc<Link>, directories: Vec<PathBuf>, secrets: Secrets) -> Self {
        Self { link, directories, secrets, client: OnceLock::new(), opened: Mutex::new(None) }
    }

    /// Returns the data for `MinioData::key`. Neither this call nor a read waits for a host that is absent.
    pub async fn data(&self) -> Result<MinioData, ReadError> {
        let known = match &mut *self.opened.lock() {
            Some((data, tried)) if !data.lacks_disks() || tried.elapsed() < REOPEN_INTERVAL => return Ok(data.clone()),
            Some((data, tried)) => {
                // Only this call looks for the missing disks.
                *tried = Instant::now();
                Some(data.clone())
            }
            None => None,
        };
        let data = self.open().await.or_else(|error| known.ok_or(error))?;
        *self.opened.lock() = Some((data.clone(), Instant::now()));
        Ok(data)
    }

    async fn open(&self) -> Result<MinioData, ReadError> {
        let client = match self.client.get() {
            Some(client) => client,
            None => {
                let client = self.link.client()?;
                self.client.get_or_init(|| client)
            }
        };
        let origins = self.link.others();
        let requests = origins.iter().map(|origin| self.link.channel.ask(client, origin, Question::Takeover));
        let answers = join_all(requests.collect::<Vec<_>>()).await;
        let mut disks: Vec<DiskPath> = self.directories.iter().map(DiskPath::local).collect();
        let mut has_silent_hosts = false;
        for (origin, answer) in origins.into_iter().zip(answers) {
            if let Ok(Answer::Takeover(status)) = answer {
                let host = RemoteHost::new(self.link.clone(), client.clone(), origin, WhenAbsent::Fail);
                disks.extend(host.disks(status.directories));
            } else {
                has_silent_hosts = true;
            }
        }
        let secrets = self.secrets.clone();
        let opened = spawn_blocking(move || MinioData::open_for_reads(&disks, secrets, has_silent_hosts)).await;
        opened.map_err(|error| ReadError::NoAnswer(error.to_string()))?
    }
}

/// What a call does while its host does not answer.
#[derive(Clone, Copy)]
pub enum WhenAbsent {
    /// The import of names waits, because it decides for good which versions exist.
    Wait,
    Fail,
}

/// Another host of the list, whose disks are read remotely.
#[derive(Clone)]
pub struct RemoteHost {
    link: Arc<Link>,
    client: JsonClient,
    origin: String,
    runtime: Handle,
    when_absent: WhenAbsent,
    /// Why the host has not answered, and until when it is not asked.
    silence: Arc<Mutex<Option<(String, Instant)>>>,
}

impl RemoteHost {
    /// Call it within the runtime that is to send the requests.
    pub fn new(link: Arc<Link>, client: JsonClient, origin: String, when_absent: WhenAbsent) -> Self {
        Self { link, client, origin, runtime: Handle::current(), when_absent, silence: Arc::default() }
    }

    pub fn disks(self, directories: Vec<PathBuf>) -> Vec<DiskPath> {
        let remote: Arc<dyn Remote> = Arc::new(self);
        directories.into_iter().map(|path| DiskPath::remote(remote.clone(), path)).collect()
    }

    /// Asks once, unless the host has just failed to answer: a host that hangs would delay every read.
    async fn ask_once(&self, question: Question) -> Result<Answer, String> {
        if let Some((why, until)) = &mut *self.silence.lock() {
            if Instant::now() < *until {
                return Err(why.clone());
            }
            *until = Instant::now() + ATTEMPT_TIME_MAX;
        }
        let answer = match self.link.channel.ask(&self.client, &self.origin, question).await {
            Ok(Answer::New { .. }) => Err(format!("{} has not joined", self.origin)),
            answer => answer,
        };
        *self.silence.lock() = answer.as_ref().err().map(|why| (why.clone(), Instant::now() + SILENCE_TIME));
        answer
    }

    fn ask(&self, path: &Path, request: FileRequest, scan: Option<ScanRequest>) -> io::Result<FileResponse> {
        let (sender, receiver) = mpsc::sync_channel(1);
        let other = self.clone();
        let question = Question::File(FileQuestion { path: path.to_owned(), request, accepts_binary: true, scan });
        // If the runtime shuts down, it drops the task, which ends the wait.
        self.runtime.spawn(async move {
            let answer = match other.when_absent {
                WhenAbsent::Wait => Ok(other.link.ask_until_answered(&other.client, &other.origin, question).await),
                WhenAbsent::Fail => other.ask_once(question).await,
            };
            let _ = sender.send(answer);
        });
        let answer = receiver.recv().unwrap_or_else(|_| Err("this machine is stopping".to_owned()));
        match answer.map_err(|why| io::Error::new(NO_ANSWER, why))? {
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
        let FileResponse::Kind(kind) = self.ask(path, FileRequest::Kind, None)? else {
            return Err(ErrorKind::InvalidData.into());
        };
        Ok(kind)
    }

    fn read(&self, path: &Path, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        match self.ask(path, FileRequest::Read { offset, bytes }, None)? {
            FileResponse::Binary(bytes) => Ok(bytes),
            FileResponse::Bytes(text) => STANDARD.decode(text).map_err(io::Error::other),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }

    fn list(&self, path: &Path, skipped: usize) -> io::Result<(Vec<Entry>, bool)> {
        match self.ask(path, FileRequest::List { skipped }, None)? {
            FileResponse::Entries(entries, has_more) => Ok((entries, has_more)),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }

    fn scan(&self, path: &Path, after: Option<&Position>) -> io::Result<Option<Vec<u8>>> {
        match self.ask(path, FileRequest::Kind, Some(ScanRequest { after: after.cloned() })) {
            Ok(FileResponse::Binary(page)) => Ok(Some(page)),
            // An earlier release has answered with the kind. A scan from here also deals with an absent folder.
            Ok(_) => Ok(None),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{FileQuestion, FileRequest, FileResponse, ScanRequest, Scans, answer};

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
        let ask = |name: &str, accepts_binary, scan| {
            let request = FileRequest::Read { offset: 1, bytes: usize::MAX };
            answer(&disks, &Scans::default(), FileQuestion { path: disks[0].join(name), request, accepts_binary, scan })
        };
        let read = |name: &str| ask(name, false, None);
        let scan = |name: &str| ask(name, true, Some(ScanRequest { after: None }));
        assert!(matches!(ask(".minio.sys/format.json", true, None), FileResponse::Binary(bytes) if bytes == b"ar"));
        assert!(matches!(scan(".minio.sys"), FileResponse::Binary(_)));
        assert!(["", ".onggi", "own", ".."].into_iter().all(|name| matches!(scan(name), FileResponse::Failed(_))));
        assert!(matches!(read(".minio.sys/format.json"), FileResponse::Bytes(text) if text == "YXI="));
        for name in [".onggi/master-key", "../outside", "out", "own/master-key"] {
            assert!(matches!(read(name), FileResponse::Failed(_)), "{name}");
        }
        assert!(matches!(read("jars/k/xl.meta"), FileResponse::Absent));
        fs::rename(disks[0].join(".minio.sys"), disks[0].join(".minio.sys.removed")).unwrap();
        assert!(matches!(read("jars/k/xl.meta"), FileResponse::Absent));
        fs::remove_dir_all(disks[0].join(".minio.sys.removed")).unwrap();
        assert!(matches!(read("jars/k/xl.meta"), FileResponse::Failed(_)));
    }
}
