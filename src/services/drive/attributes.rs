//! File attributes from a client's disk for which the revision record has no field. They are stored in the revision's
//! user metadata, where S3 clients see them. This module also decides when a change of attributes alone makes a new
//! revision.

use onggi_cluster::metadata::object::Pairs;
use onggi_cluster::metadata::tree::RevisionRecord;
use onggi_cluster::metadata::tree::command::WriteMode;

use super::new_file::FileTarget;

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

impl FileTarget {
    /// Takes the `private` attribute from the existing file if the request does not set it. Otherwise a program that
    /// knows nothing of permissions would make a private file readable for all on the next machine.
    pub(super) fn inherit_private_flag(&mut self, head: Option<&RevisionRecord>) {
        let replaced = if self.mode == WriteMode::Add { None } else { head };
        let was_private = replaced.is_some_and(|head| Attributes::from_revision(head).private.is_some());
        self.attributes.private = self.attributes.private.unwrap_or(was_private).then_some(true);
    }

    /// Returns whether the write must add a revision even if the contents are unchanged. A client that sends `executable`
    /// synchronizes attributes, so its update does if the time or an attribute differs.
    pub(super) fn changes_attributes_of(&self, head: &RevisionRecord) -> bool {
        let synchronizes = self.attributes.executable.is_some() && !self.autorename && self.revises.is_none();
        synchronizes
            && self.mode == (WriteMode::Update { rev: head.rev })
            && (head.client_modified_ms, Attributes::from_revision(head)) != (self.client_modified_ms, self.attributes)
    }
}
