//! File attributes from a client's disk for which the revision record has no field. They are stored in the revision's
//! user metadata, where S3 clients see them. This module also decides when a change of attributes alone makes a new
//! revision.

use onggi_cluster::metadata::object::Pairs;
use onggi_cluster::metadata::object::command::WriteCondition;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::{At, WriteMode};
use onggi_cluster::metadata::tree::{EntryKind, RevisionRecord};

use super::DriveService;
use super::actor::Actor;
use super::new_file::FileTarget;
use crate::error::{Error, Result};

const EXECUTABLE: &str = "executable";
pub(super) const PRIVATE: &str = "private";
/// The metadata key of the modification time, in seconds since 1970, as rclone reads and writes it.
const MODIFIED: &str = "mtime";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attributes {
    /// `None` if the client did not say.
    pub executable: Option<bool>,
    /// Whether only the owner could read the file on the client's disk. In a request, `None` keeps the file's current
    /// value.
    pub private: Option<bool>,
    /// How long before 1970 the file was modified. Its `client_modified_ms` is then 0.
    pub before_1970_seconds: Option<u64>,
}

impl Attributes {
    pub fn from_revision(revision: &RevisionRecord) -> Self {
        let value = |name| revision.headers.user_metadata.iter().find(|(key, _)| key == name).map(|(_, value)| value);
        let modified = if revision.client_modified_ms == Some(0) { value(MODIFIED) } else { None };
        Self {
            executable: value(EXECUTABLE).and_then(|value| value.parse().ok()),
            private: value(PRIVATE).is_some_and(|value| value == "true").then_some(true),
            before_1970_seconds: modified.and_then(|value| value.strip_prefix('-')?.parse().ok()),
        }
    }

    pub(super) fn user_metadata(self) -> Pairs {
        let executable = self.executable.map(|executable| (EXECUTABLE.to_owned(), executable.to_string()));
        let modified = self.before_1970_seconds.map(|seconds| (MODIFIED.to_owned(), format!("-{seconds}")));
        let private = (self.private == Some(true)).then(|| (PRIVATE.to_owned(), true.to_string()));
        executable.into_iter().chain(modified).chain(private).collect()
    }
}

impl DriveService {
    /// Takes the `private` attribute from the existing file if the request does not set it. Otherwise a program that
    /// knows nothing of permissions would make a private file readable for all on the next machine.
    pub(super) async fn inherit_private_flag(&self, actor: &Actor, mut target: FileTarget) -> Result<FileTarget> {
        let is_private = match target.attributes.private {
            Some(is_private) => is_private,
            None if target.mode == WriteMode::Add => false,
            None => match self.entry(actor, target.revises.map_or(At::Path(target.path.clone()), At::Entry)).await {
                Err(Error::Refused(_)) => false,
                found => {
                    found?.record.file().is_some_and(|file| Attributes::from_revision(&file.head).private.is_some())
                }
            },
        };
        target.attributes.private = is_private.then_some(true);
        Ok(target)
    }

    /// Returns the write mode to use. An update with unchanged contents normally changes nothing. But a client that
    /// sends `executable` synchronizes attributes, so its update becomes a replace if the time or an attribute differs.
    /// That replace matches by ETag, so besides the named revision it can only replace one with the same contents.
    pub(super) async fn effective_write_mode(&self, actor: &Actor, target: &FileTarget) -> Result<WriteMode> {
        let (WriteMode::Update { rev }, Some(_), false) =
            (&target.mode, target.attributes.executable, target.autorename)
        else {
            return Ok(target.mode.clone());
        };
        let kind = match self.entry(actor, At::Path(target.path.clone())).await {
            Err(Error::Refused(Refusal::NoSuchEntry)) => None,
            found => Some(found?.record.kind),
        };
        let differs = |head: &RevisionRecord| {
            (head.client_modified_ms, Attributes::from_revision(head)) != (target.client_modified_ms, target.attributes)
        };
        Ok(match kind {
            Some(EntryKind::File(file)) if file.head.rev == *rev && differs(&file.head) => {
                WriteMode::Replace(WriteCondition::MustMatch(vec![file.head.etag]))
            }
            _ => target.mode.clone(),
        })
    }
}
