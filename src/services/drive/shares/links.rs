//! Links: created, listed, changed and revoked by their owner.

use std::time::Duration;

use onggi_cluster::id::LinkId;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::{At, LinkUpdate};
use onggi_cluster::metadata::tree::{Author, LinkRecord, LinkRole};
use onggi_formats::reason::Reason;

use super::ShareService;
use crate::drive::actor::Actor;
use crate::drive::entries::Entry;
use crate::drive::links::LinkWithEntry;
use crate::drive::name::LINK_PASSWORD;
use crate::drive::shares::{Result, ShareError};
use crate::{Error, Secret, fresh};

/// Maximum number of links in a page.
const PAGE_MAX: usize = 1000;
/// A new expiry time in the past is probably a mistake and is refused, but clocks may differ by this much.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(60);

/// Limits of a link. `Some(None)` removes a limit.
#[derive(Clone, Debug, Default)]
pub struct LinkTerms {
    pub expires_ms: Option<Option<u64>>,
    pub password: Option<Option<Secret>>,
    pub downloads_max: Option<Option<u64>>,
}

/// A link as its owner sees it.
pub struct OwnedLink {
    pub link: LinkRecord,
    /// `None` if the entry was deleted or is in the trash.
    pub entry: Option<Entry>,
    /// `None` if the link was created with another key of the cluster.
    pub token: Option<Secret>,
}

pub struct OwnedLinkPage {
    pub links: Vec<OwnedLink>,
    pub next: Option<LinkId>,
}

impl ShareService {
    pub async fn create(&self, actor: &Actor, at: At, role: LinkRole, terms: LinkTerms) -> Result<OwnedLink> {
        let entry = self.drive.entry(actor, at).await?;
        if role == LinkRole::Drop && !entry.record.is_folder() {
            return Err(ShareError::Invalid(
                Reason::UploadLinkToFile.message("files can only be uploaded to a folder"),
            ));
        }
        let LinkUpdate { expires_ms, password, downloads_max } = self.validate_terms(terms).await?;
        let mut id = LinkId([0; 16]);
        fresh::fill(&mut id.0);
        let token = self.key.token(actor.principal.user, id);
        let link = LinkRecord {
            link: id,
            secret_hash: token.hash(),
            entry: entry.record.id,
            role,
            created_ms: fresh::unix_ms(),
            created_by: Author { user: actor.principal.user, device: actor.device.clone() },
            expires_ms: expires_ms.flatten(),
            password: password.flatten(),
            downloads_max: downloads_max.flatten(),
            downloads: 0,
        };
        // The record must name the owner whose id is in the token, also after a transfer. If a manager creates the
        // link, the device field names them.
        let owner = Actor { acting_as_owner: None, ..actor.clone() };
        self.drive.create_link(&owner, link.clone()).await?;
        audit(actor, "create share link", id);
        Ok(OwnedLink { link, entry: Some(entry), token: Some(token.into_text()) })
    }

    /// Returns a page of the actor's links. If `entry_filter` is set, lists only the links to that entry.
    pub async fn list(
        &self,
        actor: &Actor,
        entry_filter: Option<At>,
        after: Option<LinkId>,
        limit: usize,
    ) -> Result<OwnedLinkPage> {
        let entry = match entry_filter {
            Some(at) => Some(self.drive.entry(actor, at).await?.record.id),
            None => None,
        };
        let limit = limit.clamp(1, PAGE_MAX);
        let page = self.drive.links(actor, entry, after, limit).await?;
        let links = page.links.into_iter().map(|stored| self.with_token(actor, stored)).collect();
        Ok(OwnedLinkPage { links, next: page.next })
    }

    pub async fn update(&self, actor: &Actor, link: LinkId, terms: LinkTerms) -> Result<OwnedLink> {
        let update = self.validate_terms(terms).await?;
        self.drive.update_link(actor, link, update).await?;
        audit(actor, "change share link", link);
        let stored = self.drive.link(actor, link).await?.ok_or(Error::Refused(Refusal::NoSuchLink))?;
        Ok(self.with_token(actor, stored))
    }

    /// Returns the link that the token in a URL belongs to. Does not check whose it is, or whether it is valid.
    pub fn link_of(&self, token: &str) -> Option<LinkId> {
        self.key.parse(token).map(|token| token.link)
    }

    pub async fn revoke(&self, actor: &Actor, link: LinkId) -> Result<()> {
        self.drive.remove_link(actor, link).await?;
        audit(actor, "revoke share link", link);
        Ok(())
    }

    fn with_token(&self, actor: &Actor, stored: LinkWithEntry) -> OwnedLink {
        // A link that came with a folder keeps the token of its first owner.
        let owners = [actor.principal.user, stored.link.created_by.user];
        let link = stored.link.link;
        let mut tokens = owners.into_iter().flat_map(|owner| self.key.tokens(owner, link));
        let token = tokens.find(|token| token.hash() == stored.link.secret_hash);
        OwnedLink { token: token.map(|token| token.into_text()), entry: stored.entry, link: stored.link }
    }

    async fn validate_terms(&self, terms: LinkTerms) -> Result<LinkUpdate> {
        let earliest_ms = fresh::unix_ms().saturating_sub(CLOCK_TOLERANCE.as_millis() as u64);
        if terms.expires_ms.flatten().is_some_and(|expires_ms| expires_ms < earliest_ms) {
            return Err(ShareError::Invalid(Reason::LinkAlreadyExpired.message("the link would already have expired")));
        }
        if terms.downloads_max.flatten() == Some(0) {
            return Err(ShareError::Invalid(
                Reason::LinkWithoutDownloads.message("a link must allow at least one download"),
            ));
        }
        let password = match terms.password {
            None => None,
            Some(None) => Some(None),
            Some(Some(password)) => Some(Some(self.hash(password).await?)),
        };
        Ok(LinkUpdate { expires_ms: terms.expires_ms, password, downloads_max: terms.downloads_max })
    }

    async fn hash(&self, password: Secret) -> Result<String> {
        LINK_PASSWORD.check(password.expose()).map_err(Error::from)?;
        if password.expose().is_empty() {
            return Err(ShareError::Invalid(Reason::LinkPasswordEmpty.message("the password must not be empty")));
        }
        Ok(self.accounts.hash_password(password).await?.phc)
    }
}

fn audit(actor: &Actor, action: &'static str, link: LinkId) {
    let user = actor.user_name();
    let link = hex::encode(&link.0[..4]);
    tracing::info!(target: "onggi::audit", %user, action, link, "share link");
}
