//! The share service manages links for people without an account, and users who are members of other users' folders
//! (docs/files/sharing.md). It creates, changes and ends both, and decides who is admitted. `drive` manages the tree,
//! `apply` makes the final decisions, and the APIs define the wire formats.
//!
//! Invariant: a visitor can access only what is below the link's entry at that moment.

mod link_access;
mod link_token;
mod links;
mod members;
mod notice_retries;
mod notices;
mod overview;
mod spaces;
mod team_mail;
mod teams;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use onggi_cluster::metadata::account::PasswordHash;
use onggi_formats::reason::Message;

use crate::Secret;
use crate::accounts::{AccountError, AccountService};
use crate::drive::DriveService;
use crate::drive::shares::link_access::OpenedLink;
use crate::drive::shares::team_mail::MailTasks;
use crate::mail::MailService;
use crate::metadata_access::MetadataAccess;
use crate::short_cache::ShortCache;

pub use link_access::LinkAccess;
pub use link_access::LinkUpload;
pub use link_access::is_visitor;
pub(crate) use link_token::ShareKey;
pub use links::{LinkTerms, OwnedLink, OwnedLinkPage};
pub use members::{FolderMember, SharedRoot, SharedWithMe};
pub use overview::{FoundMention, MentionPosition, PlacedEntry, StarPosition};

/// The service for share links and members. It is cheap to clone.
#[derive(Clone)]
pub struct ShareService {
    drive: DriveService,
    accounts: AccountService,
    metadata: MetadataAccess,
    key: ShareKey,
    mail: MailService,
    mail_tasks: MailTasks,
    /// Caches whether the cluster has any team space.
    has_spaces: Arc<ShortCache<(), bool>>,
}

impl ShareService {
    pub(crate) fn new(
        drive: DriveService,
        accounts: AccountService,
        metadata: MetadataAccess,
        key: ShareKey,
        mail: MailService,
    ) -> Self {
        Self { drive, accounts, metadata, key, mail, mail_tasks: MailTasks::default(), has_spaces: Arc::default() }
    }
}

// Reasons why a link does not admit somebody, or is not created.

pub type Result<T, E = ShareError> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum ShareError {
    #[error("the link has a password: enter it first")]
    PasswordRequired,
    #[error("the password is wrong")]
    WrongPassword,
    /// The role does not allow the request.
    #[error("{0}")]
    Denied(Message),
    #[error("{0}")]
    Invalid(Message),
    #[error(transparent)]
    Account(#[from] AccountError),
    #[error(transparent)]
    Service(#[from] crate::Error),
}

// Unlocking: a visitor enters the password of a link. Invariant: wrong passwords are rate-limited like those of users
// (`accounts`), for each link separately.

/// After this time, the visitor must enter the password again.
pub const UNLOCKED_FOR: Duration = Duration::from_secs(24 * 60 * 60);

impl ShareService {
    /// Checks a link's password. Returns a proof that it was entered, or `None` if the link has no password.
    pub async fn unlock(&self, token: &str, password: Secret, address: IpAddr) -> Result<Option<String>> {
        let OpenedLink { stored, .. } = self.open(token).await?;
        let Some(phc) = stored.link.password else { return Ok(None) };
        let resource = format!("share link {}", hex::encode(stored.link.link.0));
        let hash = PasswordHash { phc: phc.clone() };
        if !self.accounts.check_resource_password(&resource, address, password, hash).await? {
            return Err(ShareError::WrongPassword);
        }
        let expires_ms = self.metadata.latest_time().after(UNLOCKED_FOR);
        Ok(Some(self.key.unlock_proof(stored.link.link, &phc, expires_ms)))
    }
}
