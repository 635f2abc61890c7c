//! Writes a new file. This module defines its destination and the client's claims about its bytes, and checks the
//! claims, so that nothing is committed that does not match them.

use futures::StreamExt;
use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::object::command::WriteCondition;
use onggi_cluster::metadata::object::{Checksum, ChecksumAlgorithm, ChecksumType, ETag, ObjectHeaders};
use onggi_cluster::metadata::outcome::{EntryChanged, Refusal};
use onggi_cluster::metadata::tree::command::{At, AutoRename, NewFile, PutFile, TreeChange, WriteMode};
use onggi_cluster::metadata::tree::{MemberRole, RevisionRecord, TreePath};

use crate::drive::actor::{Actor, RenameReason};
use crate::drive::attributes::Attributes;
use crate::drive::content_hash::{ContentDigests, ContentHash};
use crate::drive::name::MEDIA_TYPE;
use crate::drive::session::Pieces;
use crate::drive::{DriveService, expect_entry_changed};
use crate::error::{Digest, Error, Result};
use crate::metadata_access::early_checks::EarlyQuotaCheck;
use crate::objects::body::BodyHash;

/// Destination of a file, and how it is written.
#[derive(Clone, Debug, PartialEq)]
pub struct FileTarget {
    pub path: TreePath,
    /// The file to revise, even if it is moved during the upload. `path` is where the client saw it.
    pub revises: Option<EntryId>,
    pub mode: WriteMode,
    /// Whether to use another name if this one is taken.
    pub autorename: bool,
    pub client_modified_ms: Option<u64>,
    pub media_type: Option<String>,
    pub attributes: Attributes,
}

/// The client's claims about the bytes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FileClaims {
    pub bytes: Option<u64>,
    pub content_hash: Option<[u8; 32]>,
    pub md5: Option<[u8; 16]>,
}

impl FileTarget {
    pub(super) fn check_texts(&self) -> Result<()> {
        check_media_type(self.media_type.as_deref())
    }

    pub(super) fn rename(&self, actor: &Actor) -> Option<AutoRename> {
        let reason = match self.mode {
            WriteMode::Update { .. } => RenameReason::Conflict,
            _ => RenameReason::Numbered,
        };
        self.autorename.then(|| actor.auto_rename(&self.path, reason, false)).flatten()
    }

    /// Returns the record of the new file. `etag` is used if the MD5 is unknown.
    fn file(&self, digests: &ContentDigests, etag: ETag) -> NewFile {
        let checksum = Checksum {
            algorithm: ChecksumAlgorithm::Crc32c,
            kind: ChecksumType::FullObject,
            value: digests.crc32c.to_be_bytes().to_vec(),
        };
        NewFile {
            etag: digests.md5.map_or(etag, |md5| ETag { md5, parts: None }),
            checksum: Some(checksum),
            content_hash: Some(digests.content_hash),
            headers: ObjectHeaders {
                content_type: self.media_type.clone(),
                user_metadata: self.attributes.user_metadata(),
                ..ObjectHeaders::default()
            },
            tags: Vec::new(),
            client_modified_ms: self.client_modified_ms,
        }
    }
}

impl DriveService {
    /// Commits a file with these digests to its target. `etag` is used if the MD5 is unknown.
    pub(super) async fn write_file(
        &self,
        actor: &Actor,
        mut target: FileTarget,
        digests: &ContentDigests,
        etag: ETag,
        change: impl Fn(TreePath, WriteMode, Option<AutoRename>, NewFile) -> TreeChange,
    ) -> Result<EntryChanged> {
        let head = self.head_at(actor, &target).await?;
        target.inherit_private_flag(head.as_ref());
        let file = target.file(digests, etag);
        if let Some(head) = head
            && let Some(forced) = self.forced_revision(actor, &target, &head, &file).await
        {
            // The condition is the ETag, so besides `head` it can only replace a revision with the same contents.
            let mode = WriteMode::Replace(WriteCondition::MustMatch(vec![head.etag]));
            let replace = |path, mode, rename| change(path, mode, rename, forced.clone());
            match self.commit_file(actor, &FileTarget { mode, ..target.clone() }, replace).await {
                // The file has just changed, so the client's own mode decides.
                Err(Error::Refused(Refusal::PreconditionFailed | Refusal::NoSuchKey | Refusal::NotAFile)) => {}
                done => return done,
            }
        }
        self.commit_file(actor, &target, |path, mode, rename| change(path, mode, rename, file.clone())).await
    }

    /// Returns the current revision of the file that is at the target.
    async fn head_at(&self, actor: &Actor, target: &FileTarget) -> Result<Option<RevisionRecord>> {
        let at = target.revises.map_or(At::Path(target.path.clone()), At::Entry);
        match self.read_within(actor, move |view, scope| scope.find(view, &at)).await {
            // The commit gives the refusal.
            Err(Error::Refused(_)) => Ok(None),
            found => Ok(found?.and_then(|entry| Some(entry.record.file()?.head.clone()))),
        }
    }

    /// An upload of the contents that a file has normally changes nothing. Returns the revision that it adds anyway, to
    /// synchronize attributes or to replace lost bytes.
    async fn forced_revision(
        &self,
        actor: &Actor,
        target: &FileTarget,
        head: &RevisionRecord,
        file: &NewFile,
    ) -> Option<NewFile> {
        if target.changes_attributes_of(head) {
            return Some(file.clone());
        }
        let would_be_skipped = head.content_hash == file.content_hash && !matches!(target.mode, WriteMode::Replace(_));
        if !would_be_skipped || self.is_readable(actor, head).await {
            return None;
        }
        // Only the bytes are replaced, because the sender may have no right to change the file, as with an upload link.
        Some(NewFile {
            headers: head.headers.clone(),
            tags: head.tags.clone(),
            client_modified_ms: Some(head.client_modified_ms.unwrap_or(head.modified_ms)),
            ..file.clone()
        })
    }

    /// With `autorename`, updating a deleted file creates it again, so that an edit is not lost if somebody else deletes
    /// the file.
    async fn commit_file(
        &self,
        actor: &Actor,
        target: &FileTarget,
        change: impl Fn(TreePath, WriteMode, Option<AutoRename>) -> TreeChange,
    ) -> Result<EntryChanged> {
        if let Some(revised) = target.revises {
            return self.revise_file(actor, revised, target, change).await;
        }
        let recreates_deleted = target.autorename && matches!(target.mode, WriteMode::Update { .. });
        let write = |mode| self.change_entry(actor, change(target.path.clone(), mode, target.rename(actor)));
        match write(target.mode.clone()).await {
            Err(Error::Refused(Refusal::NoSuchEntry)) if recreates_deleted => write(WriteMode::Add).await,
            done => done,
        }
    }

    /// Writes a new revision of the file `revised`. If that file was deleted in the meantime, creates it at the path
    /// where the client saw it; a file from that path in the trash is restored with its history. An entry that has
    /// taken the name is not changed.
    async fn revise_file(
        &self,
        actor: &Actor,
        revised: EntryId,
        target: &FileTarget,
        change: impl Fn(TreePath, WriteMode, Option<AutoRename>) -> TreeChange,
    ) -> Result<EntryChanged> {
        let in_place = change(TreePath::new(), target.mode.clone(), None);
        // Only an owner can address an entry wherever it is in the tree.
        let owner = self.as_owner_of_space(actor, MemberRole::Editor).await?;
        match self.change_from(&owner, Some(revised), in_place).await {
            Err(Error::Refused(Refusal::NoSuchEntry)) => {
                let rename = actor.auto_rename(&target.path, RenameReason::Numbered, false);
                self.change_entry(actor, change(target.path.clone(), WriteMode::Add, rename)).await
            }
            done => expect_entry_changed(done?),
        }
    }
}

pub(super) fn check_media_type(media_type: Option<&str>) -> Result<()> {
    Ok(media_type.map_or(Ok(()), |media_type| MEDIA_TYPE.check(media_type))?)
}

impl FileClaims {
    pub(super) fn check(&self, digests: &ContentDigests) -> Result<()> {
        if let Some(expected) = self.bytes.filter(|&expected| expected != digests.bytes) {
            return Err(Error::BodyIncomplete { expected, received: digests.bytes });
        }
        if self.content_hash.is_some_and(|claimed| claimed != digests.content_hash) {
            return Err(Error::DigestMismatch(Digest::ContentHash));
        }
        if self.md5.is_some() && digests.md5.is_some() && self.md5 != digests.md5 {
            return Err(Error::DigestMismatch(Digest::ContentMd5));
        }
        Ok(())
    }
}

impl DriveService {
    /// Checks the quota before the file is sent. `bytes` is `None` if the size is unknown.
    pub async fn check_space(&self, actor: &Actor, bytes: Option<u64>) -> Result<()> {
        let owner = actor.principal.owner_key();
        let incoming = EarlyQuotaCheck::new(&actor.principal, bytes);
        let fits = self.read_within(actor, move |view, scope| {
            if scope.can_edit() { incoming.check(view, owner, None, || Ok(0)) } else { Ok(Err(Refusal::RoleForbids)) }
        });
        let headroom =
            fits.await?.map_err(|refusal| self.metadata.full_owners.note_refusal(actor.principal.user, refusal))?;
        self.metadata.check_headroom(&actor.principal, headroom).await
    }

    /// Stores a file from a stream. It does not poll `pieces` before it has found the tree and checked the quota.
    pub async fn put_file(
        &self,
        actor: &Actor,
        target: FileTarget,
        claims: FileClaims,
        mut pieces: Pieces,
    ) -> Result<EntryChanged> {
        target.check_texts()?;
        self.check_space(actor, claims.bytes).await?;
        let mut writer = self.metadata.blob_writer(&self.data, actor.principal.owner_key(), false, None).await?;
        let mut running = BodyHash::new(ContentHash::default());
        while let Some(piece) = pieces.next().await {
            let piece = piece.map_err(Error::Body)?;
            running.update(piece.clone()).await?;
            writer.push(piece).await?;
        }
        let (hashed, content) = futures::join!(running.finish(), writer.finish());
        let digests = hashed?.finish();
        claims.check(&digests)?;
        let content = content?;
        let put = |path, mode, rename, file| {
            TreeChange::PutFile(PutFile { path, mode, rename, content: content.clone(), file })
        };
        self.write_file(actor, target, &digests, ETag { md5: [0; 16], parts: None }, put).await
    }
}
