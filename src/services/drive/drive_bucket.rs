//! Converts S3 writes to the bucket of a drive into changes of its tree, and converts the outcome back into an S3
//! result. `bucket_view` handles reads, and the cluster's `apply` makes the change.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use hmac::{Hmac, KeyInit, Mac};
use onggi_cluster::id::{OwnerKey, UserId, VersionId};
use onggi_cluster::metadata::bucket::BucketRecord;
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_cluster::metadata::object::ObjectHeaders;
use onggi_cluster::metadata::object::command::{PutObject, VersionSelector, WriteCondition};
use onggi_cluster::metadata::outcome::{EntryChanged, ObjectDeleted, ObjectWritten, Outcome, Refusal};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::tree::command::{At, CompleteFile, NewFile, PathOrigin, PutFile, TreeChange, WriteMode};
use onggi_cluster::metadata::tree::{self, Author, EntryRecord, FolderRecord, TreePath, query};
use onggi_cluster::metadata::upload::CompleteUpload;
use sha2::Sha256;

use crate::access::principal::{Principal, Secret};
use crate::drive::attributes::{Attributes, PRIVATE};
use crate::drive::rewind::BRAKE;
use crate::error::{Error, Result};
use crate::fresh::KeyPair;
use crate::metadata_access::MetadataAccess;
use crate::objects::Deletion;
use crate::objects::bucket_view::{self, DriveKey};
use crate::objects::found::RESOLVE_ATTEMPTS_MAX;

/// The bucket of the principal's drive, for writing.
pub(crate) struct DriveBucket<'a> {
    pub(crate) metadata: &'a MetadataAccess,
    pub(crate) principal: &'a Principal,
    pub(crate) owner: OwnerKey,
    pub(crate) bucket: &'a BucketRecord,
}

impl DriveBucket<'_> {
    /// Writes a revision or, if the key ends with a slash, creates a folder.
    pub(crate) async fn put(&self, put: PutObject) -> Result<ObjectWritten> {
        let path = match DriveKey::parse(&put.key)? {
            DriveKey::File(path) => path,
            DriveKey::Folder(path) if put.content.bytes == 0 => return self.create_folder(path).await,
            DriveKey::Folder(_) => return Err(Error::Refused(Refusal::NotAFile)),
        };
        let headers = self.inherit_private_flag(path.clone(), put.headers).await?;
        let file = NewFile {
            etag: put.etag,
            checksum: put.checksum,
            content_hash: None,
            headers,
            tags: put.tags,
            client_modified_ms: None,
        };
        let mode = WriteMode::Replace(put.condition);
        let put = PutFile { path, mode, rename: None, content: put.content, file };
        to_object_written(self.change_entry(TreeChange::PutFile(put)).await?)
    }

    /// Adds the `private` attribute to the headers if the existing file has it, unless the client's own metadata sets
    /// it.
    pub(crate) async fn inherit_private_flag(
        &self,
        path: TreePath,
        mut headers: ObjectHeaders,
    ) -> Result<ObjectHeaders> {
        if headers.user_metadata.iter().any(|(name, _)| name == PRIVATE) {
            return Ok(headers);
        }
        let tree = bucket_view::tree_of(self.owner, self.bucket);
        let at = At::Path(path);
        let found = self.metadata.read_owner(self.owner, move |view| tree::query::find(view, tree, &at)).await?;
        let file = found.as_ref().and_then(|found| found.record.file());
        if file.is_some_and(|file| Attributes::from_revision(&file.head).private.is_some()) {
            headers.user_metadata.push((PRIVATE.to_owned(), true.to_string()));
        }
        Ok(headers)
    }

    /// Creates a folder. Succeeds if it exists already.
    async fn create_folder(&self, path: TreePath) -> Result<ObjectWritten> {
        let created_ms = match self.change_entry(TreeChange::CreateFolder { path, rename: None }).await {
            Ok(changed) => changed.entry.created_ms,
            Err(Error::Refused(Refusal::EntryExists { is_folder: true, .. })) => crate::fresh::unix_ms(),
            Err(error) => return Err(error),
        };
        Ok(ObjectWritten {
            version: VersionId::new(0, 0),
            is_null: true,
            versioned: false,
            etag: bucket_view::EMPTY_ETAG,
            modified_ms: created_ms,
            checksum: None,
            bytes: 0,
        })
    }

    pub(crate) async fn complete(&self, complete: CompleteUpload) -> Result<ObjectWritten> {
        let DriveKey::File(path) = DriveKey::parse(&complete.key)? else {
            return Err(Error::Refused(Refusal::NotAFile));
        };
        let complete = CompleteFile {
            path,
            key: complete.key,
            upload: complete.upload,
            mode: WriteMode::Replace(complete.condition),
            rename: None,
            parts: complete.parts,
            checksum: complete.checksum,
            checksum_type: complete.checksum_type,
            expected_bytes: complete.expected_bytes,
            client_modified_ms: None,
        };
        match self.change(TreeChange::CompleteUpload(complete)).await? {
            Outcome::ObjectWritten(written) => Ok(written),
            outcome => Err(Error::unexpected(outcome)),
        }
    }

    /// Deletes the keys one after the other. If one is refused, the others are still deleted.
    pub(crate) async fn delete_many(&self, deletions: Vec<Deletion>) -> Result<Vec<Result<ObjectDeleted, Refusal>>> {
        let mut results = Vec::with_capacity(deletions.len());
        for deletion in deletions {
            results.push(match self.delete(deletion).await {
                Ok(deleted) => Ok(deleted),
                Err(Error::Refused(refusal)) => Err(refusal),
                Err(error) => return Err(error),
            });
        }
        Ok(results)
    }

    /// Without a version, moves the file to the trash. With a version, deletes the revision permanently. Deleting the
    /// delete marker restores the file from the trash.
    async fn delete(&self, deletion: Deletion) -> Result<ObjectDeleted> {
        let path = match DriveKey::parse(deletion.key.as_str()) {
            Ok(DriveKey::File(path)) => path,
            Ok(DriveKey::Folder(path)) => return self.delete_folder(path).await,
            Err(_) => return Ok(NOTHING_DELETED),
        };
        if deletion.condition != WriteCondition::None {
            return Err(Error::Refused(Refusal::WrongBucketKind));
        }
        match deletion.version {
            VersionSelector::Latest => self.trash(path).await,
            VersionSelector::Null | VersionSelector::Alias(_) => Ok(NOTHING_DELETED),
            VersionSelector::Id(version) => self.delete_version(path, version).await,
        }
    }

    /// Moves a file to the trash. A folder's key ends with a slash, so a key without the slash must not delete a folder
    /// and its content.
    async fn trash(&self, path: TreePath) -> Result<ObjectDeleted> {
        let trashed = self.delete_entry(path, |entry| entry.file().map(|file| file.head.rev)).await?;
        Ok(trashed.map_or(NOTHING_DELETED, |changed| ObjectDeleted {
            version: changed.trashed.map(|seq| VersionId::from_revision(seq, changed.entry.id)),
            is_null: false,
            delete_marker: changed.trashed.is_some(),
        }))
    }

    async fn delete_version(&self, path: TreePath, version: VersionId) -> Result<ObjectDeleted> {
        let (rev, entry) = version.revision();
        let tree = bucket_view::tree_of(self.owner, self.bucket);
        let at = self.metadata.read_owner(self.owner, move |view| query::as_bucket::file_at(view, tree, &path)).await?;
        let Some(at) = at.filter(|at| at.entry.id == entry) else {
            return Ok(NOTHING_DELETED);
        };
        let is_marker = at.trashed.is_some_and(|item| item.seq == rev);
        let change = if is_marker {
            TreeChange::Untrash { trashed: rev, to: None, rename: None }
        } else {
            TreeChange::RemoveRevision { entry, rev }
        };
        match self.change_entry(change).await {
            Ok(_) => Ok(ObjectDeleted { version: Some(version), is_null: false, delete_marker: is_marker }),
            Err(Error::Refused(Refusal::NoSuchRevision)) => Ok(NOTHING_DELETED),
            Err(error) => Err(error),
        }
    }

    /// Deletes the empty object that represents a folder, if the folder is empty. The content of a folder has its own
    /// keys.
    async fn delete_folder(&self, path: TreePath) -> Result<ObjectDeleted> {
        let is_empty = |folder: &&FolderRecord| folder.totals.files + folder.totals.folders == 0;
        self.delete_entry(path, |entry| entry.folder().filter(is_empty).map(|folder| folder.subtree_seq)).await?;
        Ok(NOTHING_DELETED)
    }

    /// Deletes the entry at `path` if `rev_to_delete` selects it, and only if it has not changed since: a file may have
    /// become a folder, and an empty folder may have been filled.
    async fn delete_entry(
        &self,
        path: TreePath,
        rev_to_delete: impl Fn(&EntryRecord) -> Option<u64>,
    ) -> Result<Option<EntryChanged>> {
        let tree = bucket_view::tree_of(self.owner, self.bucket);
        let at = At::Path(path);
        for _ in 0..RESOLVE_ATTEMPTS_MAX {
            let sought = at.clone();
            let found =
                self.metadata.read_owner(self.owner, move |view| tree::query::find(view, tree, &sought)).await?;
            let Some(rev) = found.and_then(|found| rev_to_delete(&found.record)) else { return Ok(None) };
            let delete = TreeChange::Delete { at: at.clone(), expected_rev: Some(rev), brake: BRAKE };
            match self.change_entry(delete).await {
                Ok(changed) => return Ok(Some(changed)),
                Err(Error::Refused(Refusal::NoSuchEntry)) => return Ok(None),
                Err(Error::Refused(Refusal::StaleRevision { .. })) => {}
                Err(error) => return Err(error),
            }
        }
        Err(Error::Vanished)
    }

    async fn change_entry(&self, change: TreeChange) -> Result<EntryChanged> {
        match self.change(change).await? {
            Outcome::EntryChanged(changed) => Ok(changed),
            outcome => Err(Error::unexpected(outcome)),
        }
    }

    async fn change(&self, change: TreeChange) -> Result<Outcome> {
        let author = match &self.principal.author {
            Some(member) => Author::clone(member),
            None => Author { user: self.principal.user, device: "S3".to_owned() },
        };
        let change = OwnerChange::Tree {
            origin: PathOrigin::Root,
            bucket: self.bucket.id,
            author,
            quota_bytes: self.principal.quota_bytes,
            change,
        };
        self.metadata.commit(&self.principal.credential_check, self.owner, change).await
    }
}

/// There was nothing to delete, which counts as success.
const NOTHING_DELETED: ObjectDeleted = ObjectDeleted { version: None, is_null: false, delete_marker: false };

fn to_object_written(changed: EntryChanged) -> Result<ObjectWritten> {
    let head = &changed.entry.file().ok_or(Error::Refused(Refusal::NotAFile))?.head;
    Ok(ObjectWritten {
        version: VersionId::from_revision(head.rev, changed.entry.id),
        is_null: false,
        versioned: true,
        etag: head.etag,
        modified_ms: head.modified_ms,
        checksum: head.checksum.clone(),
        bytes: head.bytes,
    })
}

// Drive key: the access key with which the drive presigns S3 URLs for its users. It is not stored. Each node derives it
// from the cluster's master key, also to check signatures in S3.
// Invariant: the secret never leaves the process. Only signatures do, each for one request and some hours.

/// The prefix of a drive key. It contains a character that no other access key has.
const PREFIX: &str = "OGD-";

/// Derives each user's drive key from the master key. It is cheap to clone.
#[derive(Clone)]
pub(crate) struct DriveKeys(MasterKeys);

impl DriveKeys {
    pub(crate) fn derive(master_keys: impl Into<MasterKeys>) -> Self {
        Self(master_keys.into().derived("onggi drive access key v1"))
    }

    pub(crate) fn key_of(&self, user: UserId) -> KeyPair {
        let secret = mac(&self.0.current(), b"secret", &user.0.to_be_bytes());
        KeyPair { access_key: format!("{PREFIX}{:016x}", user.0), secret: Secret::new(STANDARD_NO_PAD.encode(secret)) }
    }

    /// Returns the user of a drive key, or `None` if the access key is not one.
    pub(crate) fn user_of(access_key: &str) -> Option<UserId> {
        let digits = access_key.strip_prefix(PREFIX)?;
        let well_formed = digits.len() == 16 && digits.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        well_formed.then(|| u64::from_str_radix(digits, 16).ok()).flatten().map(UserId)
    }
}

pub(crate) fn mac(key: &[u8; 32], purpose: &[u8], message: &[u8]) -> [u8; 32] {
    let mut tag = [0; 32];
    if let Ok(mut mac) = Hmac::<Sha256>::new_from_slice(key) {
        mac.update(purpose);
        mac.update(message);
        tag.copy_from_slice(&mac.finalize().into_bytes());
    }
    tag
}

#[cfg(test)]
mod tests {

    use onggi_cluster::id::UserId;

    use crate::drive::drive_bucket::DriveKeys;

    #[test]
    fn a_key_names_its_user_and_differs_for_each_user_and_cluster() {
        let keys = DriveKeys::derive(&[1; 32]);
        let key = keys.key_of(UserId(7));
        assert_eq!(key.access_key, "OGD-0000000000000007");
        assert_eq!(DriveKeys::user_of(&key.access_key), Some(UserId(7)));
        assert_ne!(key.secret, keys.key_of(UserId(8)).secret);
        assert_ne!(key.secret, DriveKeys::derive(&[2; 32]).key_of(UserId(7)).secret);
        for other in ["", "OGD-", "OGD-7", "OGD-000000000000000G", "OGD-+000000000000007", "OGDAAAAAAAAAAAAAAAAA"] {
            assert_eq!(DriveKeys::user_of(other), None, "{other}");
        }
    }
}
