use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use onggi_types::error::{Error, ErrorKind, Result};

use super::{Disk, Health, JournalSpace, Reserve, WritePurpose};
use crate::env::{DiskFile, Environment, FileSystem, OpenMode, RealDisk};

const RESERVE: Reserve = Reserve { store_bytes: 1000, change_bytes: 100, vote_bytes: 10 };

fn open(directory: &Path, cluster: Option<[u8; 16]>) -> Result<Disk> {
    Disk::open(directory, &Environment::real(), cluster, RESERVE)
}

#[test]
fn an_identity_is_made_once() {
    let directory = tempfile::tempdir().expect("directory");
    let first = *open(directory.path(), None).expect("opens").identity();
    let again = *open(directory.path(), Some(first.cluster)).expect("opens").identity();
    assert_eq!(first, again);
    let text = std::fs::read_to_string(directory.path().join("drive.json")).expect("reads");
    assert_eq!(text, first.to_string());
    let other = open(directory.path(), Some([7; 16])).err().expect("refused");
    assert!(other.to_string().contains("belongs to cluster"), "{other}");
}

#[test]
fn a_half_made_disk_is_made_again_but_never_one_with_data() {
    let directory = tempfile::tempdir().expect("directory");
    let path = directory.path().join("drive.json");
    std::fs::write(&path, "{\n  \"format\": 1,").expect("writes");
    open(directory.path(), None).expect("was never finished");
    std::fs::create_dir(directory.path().join("rocks")).expect("creates");
    std::fs::write(&path, "{\n  \"format\": 1,").expect("writes");
    assert_eq!(open(directory.path(), None).err().map(|error| error.kind), Some(ErrorKind::Corrupt));
    std::fs::remove_file(&path).expect("removes");
    assert_eq!(open(directory.path(), None).err().map(|error| error.kind), Some(ErrorKind::Corrupt));
}

#[test]
fn a_newer_format_is_refused() {
    let directory = tempfile::tempdir().expect("directory");
    let text = format!("{:?}", open(directory.path(), None).expect("opens").identity());
    assert!(text.starts_with("disk "));
    let path = directory.path().join("drive.json");
    let newer = std::fs::read_to_string(&path).expect("reads").replace("\"format\": 1", "\"format\": 2");
    std::fs::write(&path, newer).expect("writes");
    let error = open(directory.path(), None).err().expect("refused");
    assert!(error.to_string().contains("format 2 is newer than this release (1)"), "{error}");
}

#[test]
fn two_processes_never_share_a_disk() {
    let directory = tempfile::tempdir().expect("directory");
    let first = open(directory.path(), None).expect("opens");
    let second = open(directory.path(), None).err().expect("refused");
    assert!(second.to_string().contains("another process uses this data directory"), "{second}");
    drop(first);
    open(directory.path(), None).expect("opens");
}

#[test]
fn a_full_disk_still_takes_deletes_and_recovers_by_itself() {
    let fs = Arc::new(DiskWithFree(AtomicU64::new(5000)));
    let health = Health::new(fs.clone(), PathBuf::new(), RESERVE).expect("opens");
    let admitted = |free: u64| {
        fs.0.store(free, Ordering::Relaxed);
        health.refresh().expect("asks");
        (health.admit(WritePurpose::StoreData).is_ok(), health.admit(WritePurpose::ChangeMetadata).is_ok())
    };
    assert_eq!(admitted(1000), (true, true));
    assert_eq!(admitted(999), (false, true));
    assert_eq!(health.admit(WritePurpose::StoreData).expect_err("full").kind, ErrorKind::Full);
    admitted(550);
    assert!(health.admit(WritePurpose::AddReference).is_ok());
    assert_eq!(admitted(549), (false, true), "deletes still have space when new references have filled the disk");
    assert_eq!(health.admit(WritePurpose::AddReference).expect_err("full").kind, ErrorKind::Full);
    assert_eq!(admitted(99), (false, false));
    assert_eq!(admitted(5000), (true, true));

    // Refused writes take no space, so free space alone would not show that the disk is full.
    admitted(1200);
    assert!(health.status().accepts_objects);
    health.record_refused_write(300);
    assert!(!health.status().accepts_objects && health.status().accepts_changes);
    assert_eq!(admitted(1299), (true, true), "what is small still fits");
    assert!(!health.status().accepts_objects);
    admitted(1300);
    assert!(health.status().accepts_objects);
    admitted(1200);
    assert!(health.status().accepts_objects, "nothing was refused since");
    assert_eq!(admitted(5000), (true, true));
    health.poison().set(Error::new(ErrorKind::DiskFailed, "sync extent"));
    assert_eq!(admitted(5000), (false, false));
    assert_eq!(health.status().failure.as_deref(), Some("sync extent"));
    assert_eq!(health.admit(WritePurpose::ChangeMetadata).expect_err("failed").kind, ErrorKind::DiskFailed);
}

#[test]
fn a_refused_snapshot_is_reported_once() {
    let health = Health::new(Arc::new(DiskWithFree(AtomicU64::new(5000))), PathBuf::new(), RESERVE).expect("opens");
    assert!(health.check_space(4000).is_ok() && health.check_space(4001).is_err());
    assert_eq!([health.take_refused_snapshot_bytes(), health.take_refused_snapshot_bytes()], [4001, 0]);
}

#[test]
fn a_large_entry_does_not_take_the_space_for_votes_in_the_journal() {
    let health = Health::new(Arc::new(DiskWithFree(AtomicU64::new(0))), PathBuf::new(), RESERVE).expect("opens");
    assert!(health.check_journal_space(2 << 20).is_ok(), "no journal is in use");
    health.set_journal(JournalSpace::InUse(Arc::new(AtomicU64::new(1 << 20))));
    assert!(health.admit(WritePurpose::ChangeMetadata).is_ok() && health.check_journal_space(500 << 10).is_ok());
    assert_eq!(health.check_journal_space(600 << 10).expect_err("too large").kind, ErrorKind::Full);
}

#[test]
fn a_directory_that_vanishes_fails_the_disk() {
    let directory = tempfile::tempdir().expect("directory");
    let disk = open(&directory.path().join("data"), None).expect("opens");
    disk.health().check_mounted();
    assert!(disk.admit(WritePurpose::StoreData).is_ok());
    std::fs::rename(directory.path().join("data"), directory.path().join("elsewhere")).expect("renames");
    disk.health().check_mounted();
    assert!(disk.health().status().failure.is_some_and(|why| why.contains("drive.json is gone")));
    std::fs::rename(directory.path().join("elsewhere"), directory.path().join("data")).expect("renames");
    disk.health().check_mounted();
    assert!(disk.admit(WritePurpose::ChangeMetadata).is_err(), "until a restart");
}

#[test]
fn a_disk_that_became_read_only_has_failed_and_is_not_full() {
    let health = Health::new(Arc::new(ReadOnlyDisk), PathBuf::from("/drive"), RESERVE).expect("opens");
    health.check_mounted();
    let status = health.status();
    assert!(status.failure.is_some_and(|why| why.contains("/drive is read-only")));
    assert_eq!(health.admit(WritePurpose::StoreData).expect_err("failed").kind, ErrorKind::DiskFailed);
}

struct ReadOnlyDisk;

impl FileSystem for ReadOnlyDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.open(path, mode)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        RealDisk.list(directory)
    }

    fn remove(&self, _path: &Path) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn create_directory(&self, _path: &Path) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_directory(&self, _path: &Path) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn free_bytes(&self, _path: &Path) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    fn total_bytes(&self, _path: &Path) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    fn is_read_only(&self, _path: &Path) -> io::Result<bool> {
        Ok(true)
    }
}

struct DiskWithFree(AtomicU64);

impl FileSystem for DiskWithFree {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.open(path, mode)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        RealDisk.list(directory)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_directory(path)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        RealDisk.sync_directory(path)
    }

    fn free_bytes(&self, _path: &Path) -> io::Result<u64> {
        Ok(self.0.load(Ordering::Relaxed))
    }

    fn total_bytes(&self, _path: &Path) -> io::Result<u64> {
        Ok(5000)
    }
}
