//! Keeps a user's file tree the same in this region and in another one (docs/internals/regions.md). It decides what is
//! compared, and how, where and in which order differences are resolved. `metadata::apply` changes the trees and keeps
//! the records about both sides. "Here" or "home" is this cluster, and "there" is the other region.
//!
//! A run reads a page of both feeds, looks at these entries on both sides, plans (a pure function) and makes ordinary
//! tree changes, each only if its entry is unchanged. Nothing is planned without an answer from both sides. One command
//! then records twins and feed positions and names the previous step, so an overtaken leader records nothing. Folders
//! go into the trash last, when neither feed has new changes.

mod local;
mod observed_state;
mod plan;
mod progress;
mod reconciliation;
mod remote;
mod round;
mod status;
mod sync_job;
mod transfer;

use std::ops::Range;

use futures::future::BoxFuture;
use onggi_cluster::Result;
use onggi_cluster::data::ContentStream;
use onggi_metadata::id::{EntryId, UploadId};
use onggi_metadata::tree::EntryName;
use onggi_metadata::tree::command::AutoRename;
use onggi_metadata::tree::twins::MarkRecord;

use crate::message::{DriveChange, DriveChanged, DriveQuery, DriveSnapshot, DriveUpload, UploadSource};

pub use remote::DriveReceiver;
pub use status::{DriveInRegion, drive_in_regions, mirrored_regions_and_users};
pub use sync_job::{DriveSyncJob, remote_sequences};

pub trait DriveAccess: Send + Sync {
    fn query(&self, query: DriveQuery) -> BoxFuture<'_, Result<DriveSnapshot>>;

    /// Sets the mark that follows `mark`, if `mark` is the last one, and returns the mark that was there. If that is a
    /// different mark, one of the two drives was restored from a backup. `home_created_ms` is when the drive in the
    /// home region was created.
    fn leave_mark(&self, home_created_ms: u64, mark: u64) -> BoxFuture<'_, Result<MarkRecord>>;

    /// Makes each change independently of the others. Returns one result for each, in order.
    fn change(&self, changes: Vec<DriveChange>) -> BoxFuture<'_, Result<Vec<DriveChanged>>>;

    /// Starts an upload or resumes an interrupted one. Fails with `Conflict` if the file cannot be uploaded.
    fn open_upload(&self, source: UploadSource) -> BoxFuture<'_, Result<DriveUpload>>;

    /// Appends `bytes` bytes to those already received. Fails with `Unavailable` if the state of the upload differs, in
    /// which case the caller opens it again.
    fn put_piece(&self, upload: DriveUpload, bytes: u64, pieces: ContentStream) -> BoxFuture<'_, Result<DriveUpload>>;

    /// Reads one revision of a file. Fails with `NotFound` if the revision was removed, and with `Corrupt` if its bytes
    /// are lost.
    fn read(&self, entry: EntryId, rev: u64, range: Range<u64>) -> BoxFuture<'_, Result<ContentStream>>;
}

impl DriveUpload {
    pub fn new(upload: UploadId, received: u64) -> Self {
        Self { upload, received }
    }
}

// Naming rules for entries of a drive. They are functions because this crate does not know the rules.

#[derive(Clone, Copy)]
pub struct NameRules {
    /// Returns the name as it is stored, and its folded form. `None`: the name is not allowed.
    pub parse: fn(&str) -> Option<EntryName>,
    /// Returns how to rename an entry whose name is taken. `region` is set if both entries are new, and becomes part of
    /// the name.
    pub rename: fn(name: &EntryName, is_folder: bool, region: Option<&str>) -> AutoRename,
}

#[cfg(test)]
mod drive_test;
