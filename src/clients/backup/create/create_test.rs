//! Tests what the commands report about a backup that lacks a user or a key range, against a mock of the admin API.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};

use onggi_admin_wire::PATH_PREFIX;
use onggi_admin_wire::message::backup::PACK_HEAD_BYTES;
use onggi_cli_support::https::AdminClient;
use onggi_formats::key_pair::KeyPair;
use onggi_metadata::account::UserRecord;
use onggi_metadata::backup::{Pack, PackPayloads, StoredRow};
use onggi_metadata::id::UserId;
use onggi_metadata::key::SystemSpace;
use onggi_types::format::Record;
use serde_json::json;

use super::Options;
use crate::location::BackupLocation;
use crate::repository::{FORMAT, FORMAT_WITH_MISSING_USERS, Repository};
use crate::{Job, Report, check, restore};

pub(super) const KEEP_ONE: Options = Options { keep: Some(1), full: false, take_over: false };

/// The state of a mocked cluster with the users `ana` and `bob`.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Mock {
    Healthy,
    AnaIsUnreadable,
    AnaIsPartlyReadable,
    RangeIsMissing,
}

impl Mock {
    /// Returns the status and the body of the response. `earlier` has the paths of the earlier requests.
    pub(super) fn respond(self, method: &str, path: &str, earlier: &[String]) -> (u16, Vec<u8>) {
        // A reconciliation lasts for two requests.
        let since_reconciliation = earlier.iter().rev().position(|path| path.ends_with("/reconciliation"));
        let is_reconciling = since_reconciliation.is_some_and(|requests| requests < 2);
        let is_reconciled = since_reconciliation.is_some() && !is_reconciling;
        match (method, path) {
            ("GET", "/backup") => {
                let gap = json!([{ "bucket": "shelf", "from": "m", "to": "t" }]);
                let missing = if self == Self::RangeIsMissing { gap } else { json!([]) };
                let source = json!({
                    "cluster": "mock", "founded_ms": 1, "release": "1", "level": 4, "master_key_check": "key",
                    "missing_ranges": missing, "is_reconciling": is_reconciling,
                });
                (200, source.to_string().into_bytes())
            }
            // A status of 503 has the same result, but only after the pauses between the retries.
            ("POST", "/backup/packs?user=1") if matches!(self, Self::AnaIsUnreadable | Self::AnaIsPartlyReadable) => {
                (500, Vec::new())
            }
            ("POST", "/backup/partial-packs?user=1") if self == Self::AnaIsUnreadable => (409, Vec::new()),
            ("POST", "/backup/partial-packs?user=1") => {
                let missing = json!([
                    { "bucket": "ana--drive", "from": "" },
                    { "bucket": "attic", "from": "" },
                    { "bucket": "shelf", "from": "", "to": "t" },
                ]);
                (200, pack_of_accounts(&missing.to_string()))
            }
            ("POST", _) if path.starts_with("/backup/packs") => (200, pack_of_accounts("")),
            ("POST", _) if path.ends_with("/buckets?user=1") && self == Self::AnaIsPartlyReadable && !is_reconciled => {
                (409, Vec::new())
            }
            ("POST", _) if path.ends_with("/buckets?user=2") && since_reconciliation.is_some() => (409, Vec::new()),
            ("POST", _) if path.contains("/buckets") => (200, b"[]".to_vec()),
            ("PUT", _) => (200, br#"{"has_accounts": false}"#.to_vec()),
            _ => (200, Vec::new()),
        }
    }

    fn job<'a>(self, folder: &Path, report: &'a Report) -> Job<'a> {
        mocked_job(folder, report, move |method, path, earlier| self.respond(method, path, earlier))
    }
}

/// Returns a job whose cluster answers as `respond` says. That gets the method, the path and the paths of earlier requests,
/// and returns the status and the body.
pub(super) fn mocked_job<'a>(
    folder: &Path,
    report: &'a Report,
    respond: impl Fn(&str, &str, &[String]) -> (u16, Vec<u8>) + Send + 'static,
) -> Job<'a> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let admin = AdminClient::on_loopback(listener.local_addr().unwrap(), KeyPair::generate()).unwrap();
    std::thread::spawn(move || {
        let mut earlier = Vec::new();
        for connection in listener.incoming() {
            let mut connection = connection.unwrap();
            let Some((method, path)) = read_request(&connection) else { continue };
            let (status, body) = respond(&method, &path, &earlier);
            earlier.push(path);
            let head = format!("HTTP/1.1 {status} Mock\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", body.len());
            // A renewal of the lease may have been cancelled.
            let _ = connection.write_all(&[head.into_bytes(), body].concat());
        }
    });
    Job { admin, repository: Repository::new(BackupLocation::Folder(folder.to_owned())), report }
}

/// Returns the method and the path of a request.
fn read_request(connection: &TcpStream) -> Option<(String, String)> {
    let mut reader = BufReader::new(connection);
    let head: Vec<String> = (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |text| text.parse::<usize>().unwrap())];
    reader.read_exact(&mut body).ok()?;
    let mut words = head.first()?.split(' ');
    Some((words.next()?.to_owned(), words.next()?.strip_prefix(PATH_PREFIX)?.to_owned()))
}

/// Returns the frame of a pack whose name consists of this byte.
pub(super) fn pack_frame(name: u8, rows: Vec<StoredRow>) -> Vec<u8> {
    let records = Pack { rows }.to_bytes();
    let payloads = PackPayloads::default().to_bytes();
    let sizes = [&records, &payloads].map(|file| (file.len() as u32).to_be_bytes());
    [&[name; 32], sizes.as_flattened(), &records, &payloads].concat()
}

/// Returns a response with one pack. It stands for the records of each user too.
fn pack_of_accounts(missing_ranges: &str) -> Vec<u8> {
    let mut rows = Vec::new();
    for (id, name) in [(UserId(1), "ana"), (UserId(2), "bob")] {
        let user =
            UserRecord { id, name: name.to_owned(), created_ms: 1, enabled: true, admin: false, quota_bytes: None };
        rows.push(StoredRow { key: SystemSpace.user(id).into(), value: user.to_bytes() });
    }
    let mut response = pack_frame(1, rows);
    let mut last_head = [0; PACK_HEAD_BYTES];
    last_head[32..36].copy_from_slice(&(missing_ranges.len() as u32).to_be_bytes());
    response.extend_from_slice(&last_head);
    response.extend_from_slice(missing_ranges.as_bytes());
    response
}

/// Returns a path for a folder that the first backup creates.
pub(super) fn new_folder() -> PathBuf {
    std::env::temp_dir().join(format!("onggi-backup-test-{:016x}", rand::random::<u64>()))
}

/// Checks that one problem was reported since the last call, and that it begins with `start`.
#[track_caller]
fn assert_problem(report: &Report, start: &str) {
    let problems = std::mem::take(&mut report.counts.lock().problems);
    assert!(problems.len() == 1 && problems[0].starts_with(start), "{problems:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_user_does_not_stop_the_backup_of_the_others() {
    let folder = new_folder();
    let report = Report::default();
    let complete = Mock::Healthy.job(&folder, &report).create(KEEP_ONE).await.unwrap();
    let job = Mock::AnaIsUnreadable.job(&folder, &report);
    let incomplete = job.create(KEEP_ONE).await.unwrap();
    let problem = "ana: the backup lacks all buckets and files";
    assert_problem(&report, problem);
    assert_eq!(job.repository.names().await.unwrap(), [complete.as_str(), incomplete.as_str()]);
    assert_eq!(job.repository.snapshot(&complete).await.unwrap().format, FORMAT);

    let snapshot = job.repository.snapshot(&incomplete).await.unwrap();
    assert_eq!(snapshot.format, FORMAT_WITH_MISSING_USERS);
    let packs: Vec<(&str, usize)> = snapshot.users.iter().map(|user| (user.name.as_str(), user.packs.len())).collect();
    assert_eq!(packs, [("ana", 0), ("bob", 1)]);
    check(&job.repository, &snapshot, &report).await.unwrap();
    assert_problem(&report, problem);
    let mut options = restore::Options::default();
    let refusal = job.restore(&snapshot, options).await.unwrap_err().to_string();
    assert!(refusal.starts_with("this backup lacks the buckets and files of ana"), "{refusal}");
    options.allow_missing_users = true;
    job.restore(&snapshot, options).await.unwrap();
    assert_problem(&report, problem);
    std::fs::remove_dir_all(&folder).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partial_backup_names_what_it_lacks_and_is_restored_only_on_request() {
    let folder = new_folder();
    let report = Report::default();
    let job = Mock::AnaIsPartlyReadable.job(&folder, &report);
    let name = job.create(KEEP_ONE).await.unwrap();
    let problems = std::mem::take(&mut report.counts.lock().problems);
    assert!(problems[0].starts_with("ana: the backup has only the groups that were available"), "{problems:?}");
    let lacking =
        ["the drive", "some or all objects of the bucket attic", "some or all objects of the bucket shelf before `t`"];
    assert_eq!(problems[1..], lacking.map(|what| format!("ana: the backup lacks {what}")));

    let snapshot = job.repository.snapshot(&name).await.unwrap();
    assert_eq!(snapshot.format, FORMAT_WITH_MISSING_USERS);
    assert!(snapshot.users[0].is_partial() && !snapshot.users[0].is_complete());
    let mut options = restore::Options::default();
    job.restore(&snapshot, options).await.unwrap_err();
    options.allow_missing_users = true;
    job.restore(&snapshot, options).await.unwrap();
    assert_eq!(report.counts.lock().problems, problems);
    std::fs::remove_dir_all(&folder).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn incomplete_backups_do_not_push_out_a_complete_one() {
    let folder = new_folder();
    let report = Report::default();
    let mut names = Vec::new();
    for mock in [Mock::Healthy, Mock::Healthy, Mock::AnaIsUnreadable, Mock::Healthy] {
        names.push(mock.job(&folder, &report).create(Options { keep: Some(2), ..KEEP_ONE }).await.unwrap());
    }
    let job = Mock::Healthy.job(&folder, &report);
    assert_eq!(job.repository.names().await.unwrap(), names[1..]);
    std::fs::remove_dir_all(&folder).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_names_the_key_range_that_the_backup_lacks() {
    let folder = new_folder();
    let report = Report::default();
    let name = Mock::Healthy.job(&folder, &report).create(KEEP_ONE).await.unwrap();
    let job = Mock::RangeIsMissing.job(&folder, &report);
    let snapshot = job.repository.snapshot(&name).await.unwrap();
    job.restore(&snapshot, restore::Options::default()).await.unwrap();
    assert_problem(&report, "the backup lacks the objects of the bucket shelf from `m` to before `t`");
    std::fs::remove_dir_all(&folder).unwrap();
}
