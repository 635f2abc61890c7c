//! Link access: the rights of a visitor who uses a share link.

use std::sync::Arc;

use onggi_cluster::id::{LinkId, UploadId, UserId};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::transfer;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::{Author, LinkRecord, LinkRole, SessionKind, TreePath};
use onggi_formats::reason::Reason;
use subtle::ConstantTimeEq;

use crate::drive::actor::Actor;
use crate::drive::attributes::Attributes;
use crate::drive::entries::Entry;
use crate::drive::feed::{Page, Position, Stage};
use crate::drive::links::LinkWithEntry;
use crate::drive::name;
use crate::drive::new_file::{FileClaims, FileTarget};
use crate::drive::revisions::StoredFile;
use crate::drive::session::{NewSession, Pieces, Session};
use crate::drive::session_details::{LinkDestination, SessionDetails, SessionMode};
use crate::drive::shares::{Result, ShareError, ShareService};
use crate::drive::whole_folder::WholeFolder;
use crate::{CredentialCheck, Error, Principal};

/// Name of the device in the history.
const DEVICE: &str = "share link";

/// Returns whether a visitor of a link has made a change. Its author is then the owner of the link.
pub fn is_visitor(author: &Author) -> bool {
    author.device == DEVICE
}

/// An authentic and valid link, whose password was not checked yet.
pub(super) struct OpenedLink {
    pub actor: Actor,
    pub stored: LinkWithEntry,
}

/// The access of a visitor who was admitted.
#[derive(Clone, Debug)]
pub struct LinkAccess {
    pub link: LinkRecord,
    /// The shared entry, with its present path.
    pub shared_entry: Entry,
    /// The owner, in whose name everything is done.
    pub(super) actor: Actor,
}

impl ShareService {
    /// Admits a visitor by a link's token. `unlock_proof` is the proof that `unlock` returned.
    pub async fn access(&self, token: &str, unlock_proof: Option<&str>) -> Result<LinkAccess> {
        let OpenedLink { mut actor, stored } = self.open(token).await?;
        let link = stored.link;
        if let Some(phc) = &link.password {
            let is_unlocked = |proof| self.key.is_unlocked(link.link, phc, proof, self.metadata.latest_time());
            if !unlock_proof.is_some_and(is_unlocked) {
                return Err(ShareError::PasswordRequired);
            }
        }
        let shared_entry = stored.entry.ok_or_else(no_such_link)?;
        if link.role != LinkRole::View {
            self.recheck_before_commit(&mut actor.principal, token, &link);
        }
        Ok(LinkAccess { link, shared_entry, actor })
    }

    /// Adds a check to `principal`, so that it can commit only while the link is valid and has the same owner, role and
    /// password.
    fn recheck_before_commit(&self, principal: &mut Principal, token: &str, link: &LinkRecord) {
        let owner = principal.user;
        let admitted = Arc::new((self.clone(), token.to_owned(), link.role, link.password.clone()));
        principal.credential_check.recheck_before_commit(move || {
            let admitted = admitted.clone();
            async move {
                let (shares, token, role, password) = &*admitted;
                match shares.open(token).await.map(|opened| (opened.actor.principal.user, opened.stored.link)) {
                    Ok((holder, link)) if holder == owner && link.role == *role && link.password == *password => Ok(()),
                    Err(ShareError::Service(error)) => Err(error),
                    _ => Err(Error::AccessDenied),
                }
            }
        });
    }

    pub(super) async fn open(&self, token: &str) -> Result<OpenedLink> {
        let token = self.key.parse(token).ok_or_else(no_such_link)?;
        let link = token.link;
        let OpenedLink { actor, stored } = match self.link_in_drive_of(token.user, link).await? {
            Some(opened) => opened,
            // The token names the first owner of the link, who may have given its folder away.
            None => {
                let holder = self.metadata.read_system(move |view| transfer::link_holder(view, link)).await?;
                self.link_in_drive_of(holder.ok_or_else(no_such_link)?, link).await?.ok_or_else(no_such_link)?
            }
        };
        let is_secret_valid: bool = stored.link.secret_hash.ct_eq(&token.hash()).into();
        if !is_secret_valid {
            return Err(no_such_link());
        }
        if stored.link.expires_ms.is_some_and(|expires_ms| self.metadata.latest_time().has_reached(expires_ms)) {
            return Err(Error::Refused(Refusal::LinkExpired).into());
        }
        Ok(OpenedLink { actor, stored })
    }

    async fn link_in_drive_of(&self, user: UserId, link: LinkId) -> Result<Option<OpenedLink>> {
        // `access` adds the check of the link.
        let Some(principal) = self.accounts.principal(user, CredentialCheck::none()).await? else { return Ok(None) };
        let actor = Actor::new(principal, DEVICE.to_owned());
        let stored = self.drive.link(&actor, link).await?;
        Ok(stored.map(|stored| OpenedLink { actor, stored }))
    }

    /// Returns the entry at a path below the shared one. The empty path is the shared entry itself.
    pub async fn entry(&self, access: &LinkAccess, path: TreePath) -> Result<Entry> {
        access.require_read_access()?;
        Ok(self.drive.entry_below(&access.actor, access.shared_entry.record.id, path).await?)
    }

    /// Returns a page of a folder. `after` is where the previous one ended.
    pub async fn list_folder(
        &self,
        access: &LinkAccess,
        folder: &Entry,
        after: Option<Position>,
        limit: usize,
    ) -> Result<Page> {
        access.require_read_access()?;
        let Some(position) = after else {
            return Ok(self.drive.list(&access.actor, At::Entry(folder.record.id), false, limit).await?);
        };
        // The position must belong to a listing of this folder, not to changes or to another folder.
        let is_same_folder = position.folder == folder.record.id && !position.recursive;
        if !is_same_folder || !matches!(position.stage, Stage::Listing { .. }) {
            return Err(Error::CursorReset.into());
        }
        Ok(self.drive.next_page(&access.actor, position, limit).await?)
    }

    /// Returns a file to read. `counts_as_download` says whether this counts as a download; resuming a download does not.
    pub async fn file(&self, access: &LinkAccess, path: TreePath, counts_as_download: bool) -> Result<StoredFile> {
        let entry = self.entry(access, path).await?;
        let file = self.drive.file(&access.actor, At::Entry(entry.record.id), None).await?;
        if counts_as_download {
            self.drive.count_download(&access.actor, access.link.link).await?;
        }
        Ok(file)
    }

    /// Returns a folder with everything below it, or only the entries in `only`, as one download.
    pub async fn whole_folder(
        &self,
        access: &LinkAccess,
        path: TreePath,
        only: Vec<TreePath>,
        counts_as_download: bool,
    ) -> Result<WholeFolder> {
        let entry = self.entry(access, path).await?;
        let folder = self.drive.whole_folder(&access.actor, At::Entry(entry.record.id), only).await?;
        if counts_as_download {
            self.drive.count_download(&access.actor, access.link.link).await?;
        }
        Ok(folder)
    }
}

impl LinkAccess {
    pub fn owner(&self) -> &Actor {
        &self.actor
    }

    fn require_read_access(&self) -> Result<()> {
        match self.link.role {
            LinkRole::View | LinkRole::Edit => Ok(()),
            LinkRole::Drop => Err(ShareError::Denied("the link only allows uploads, and does not show files".into())),
        }
    }
}

fn no_such_link() -> ShareError {
    Error::Refused(Refusal::NoSuchLink).into()
}

// Uploads: files that visitors send, at once or in pieces.
// Invariant: every piece is authorized like the first one: by the same link, which must be valid and accept files.

/// A file that a visitor sends.
pub struct LinkUpload {
    /// Path below the shared entry.
    pub path: TreePath,
    /// `None` if the visitor does not announce it.
    pub bytes: Option<u64>,
    pub media_type: Option<String>,
}

impl ShareService {
    pub async fn put_file(&self, access: &LinkAccess, upload: LinkUpload, pieces: Pieces) -> Result<Entry> {
        let UploadRule { mode, autorename } = UploadRule::for_link(access)?;
        let target = FileTarget {
            path: self.drive.path_below(&access.actor, access.shared_entry.record.id, upload.path).await?,
            revises: None,
            mode: mode.into(),
            autorename,
            client_modified_ms: None,
            media_type: upload.media_type,
            attributes: Attributes::default(),
        };
        let claims = FileClaims { bytes: upload.bytes, ..FileClaims::default() };
        Ok(self.drive.put_file(&access.actor, target, claims, pieces).await?.into())
    }

    /// Begins the upload of a file in pieces. Does not reserve quota: a visitor who announces much and sends nothing
    /// would use up the owner's space for a week.
    pub async fn begin_upload(&self, access: &LinkAccess, upload: LinkUpload) -> Result<UploadId> {
        let UploadRule { mode, autorename } = UploadRule::for_link(access)?;
        self.drive.check_space(&access.actor, upload.bytes).await?;
        let details = SessionDetails {
            mode,
            autorename,
            media_type: upload.media_type,
            visitor: Some(LinkDestination { link: access.link.link, path: name::path_text(&upload.path) }),
            ..SessionDetails::default()
        };
        let session = NewSession { details, kind: SessionKind::Sequential, bytes: None };
        Ok(self.drive.create_session(&access.actor, session).await?)
    }

    /// Returns an upload that was begun with this link, with the present path of its file.
    pub async fn upload(&self, access: &LinkAccess, session: UploadId) -> Result<Session> {
        UploadRule::for_link(access)?;
        let mut session = self.drive.session(&access.actor, session).await?;
        let destination = session.details.visitor.as_ref().filter(|destination| destination.link == access.link.link);
        let destination = destination.ok_or(Error::Refused(Refusal::NoSuchSession))?;
        let path = name::tree_path(&destination.path).map_err(Error::from)?;
        let path = self.drive.path_below(&access.actor, access.shared_entry.record.id, path).await?;
        session.details.path = Some(name::path_text(&path));
        Ok(session)
    }
}

/// What happens to a visitor's upload whose name is taken. It depends on the link's role.
struct UploadRule {
    mode: SessionMode,
    autorename: bool,
}

impl UploadRule {
    fn for_link(access: &LinkAccess) -> Result<Self> {
        match access.link.role {
            LinkRole::View => {
                Err(ShareError::Denied(Reason::LinkForbidsUploads.message("the link does not allow uploads")))
            }
            LinkRole::Edit => Ok(Self { mode: SessionMode::Overwrite, autorename: false }),
            LinkRole::Drop => Ok(Self { mode: SessionMode::Add, autorename: true }),
        }
    }
}
