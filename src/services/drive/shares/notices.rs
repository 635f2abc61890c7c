//! Notifies people by mail of new shares, of uploads to their drop links, and of spaces that are full.
//!
//! Invariant: a share or an upload that has succeeded does not fail because of its mail.

use std::time::Duration;

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::account::{self, space};
use onggi_cluster::metadata::mail::{self, Fullness};
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::{LinkRole, MemberRole};
use onggi_formats::percent::segment;
use tokio_util::sync::CancellationToken;

use crate::drive::actor::Actor;
use crate::drive::entries::Entry;
use crate::drive::shares::notice_retries::{store_for_each, with_retries};
use crate::drive::shares::{LinkAccess, ShareService};
use crate::mail::Notice;
use crate::{CredentialCheck, Principal, Result};

/// The pause after full spaces were looked into, so that a stream of refused uploads causes few reads.
const FULL_SPACES_PAUSE: Duration = Duration::from_secs(1);

impl ShareService {
    /// Sets a member, and notifies them unless only their role changes.
    pub(super) async fn set_member_and_notify(
        &self,
        actor: &Actor,
        folder: EntryId,
        user: UserId,
        role: MemberRole,
    ) -> Result<()> {
        let should_notify = self.mail.has_server()
            && self.drive.members(actor, folder).await?.iter().all(|(member, _)| *member != user);
        self.change_role(actor, folder, user, Some(role)).await?;
        if should_notify {
            self.send_share_notices(actor, folder, &[user], &[]).await;
        }
        Ok(())
    }

    /// Notifies these users, except the actor, that the actor has shared the entry with them. `pauses` are the delays
    /// between the retries of one step.
    pub(super) async fn send_share_notices(
        &self,
        actor: &Actor,
        entry: EntryId,
        users: &[UserId],
        pauses: &[Duration],
    ) {
        if self.mail.has_server() {
            warn_on_error(Box::pin(self.notify_all(actor, entry, users, pauses)).await);
        }
    }

    async fn notify_all(&self, actor: &Actor, entry: EntryId, users: &[UserId], pauses: &[Duration]) -> Result<()> {
        let by = actor.user_name().to_owned();
        let notice = if entry == EntryId::ROOT {
            Notice::Space { by, space: with_retries(pauses, || self.title_of(&actor.principal)).await? }
        } else {
            let shared = with_retries(pauses, || self.drive.entry(actor, At::Entry(entry))).await?;
            Notice::Share { by, file: name_of(&shared) }
        };
        let others: Vec<UserId> = users.iter().copied().filter(|user| *user != actor.user()).collect();
        store_for_each(&others, pauses, |user| self.mail.notify(user, notice.clone())).await;
        Ok(())
    }

    /// Notifies the owner of a drop link, or the managers of its space, of an upload.
    pub async fn send_upload_notice(&self, access: &LinkAccess, stored: &Entry) {
        if access.link.role == LinkRole::Drop && self.mail.has_server() {
            warn_on_error(Box::pin(self.notify_of_upload(access, stored)).await);
        }
    }

    async fn notify_of_upload(&self, access: &LinkAccess, stored: &Entry) -> Result<()> {
        let owner = access.owner().principal.user;
        let (home, users): (String, Vec<UserId>) = if self.is_space(owner).await? {
            let managers = self.managers(access.owner()).await?;
            (home_of_space(owner), managers.into_iter().collect())
        } else {
            (String::new(), vec![owner])
        };
        let names: Vec<String> = access.shared_entry.path.split('/').map(|name| segment(name).to_string()).collect();
        let link = format!("/drive{home}{}", names.join("/"));
        let notice = Notice::Upload { folder: name_of(&access.shared_entry), file: name_of(stored), link };
        store_for_each(&users, &[], |user| self.mail.notify(user, notice.clone())).await;
        Ok(())
    }

    /// Tells the managers of each space that has refused an upload on this node. Returns at once without a mail server.
    pub async fn announce_full_spaces(self, stop: CancellationToken) {
        if !self.mail.has_server() {
            return;
        }
        let announce = async {
            loop {
                for owner in self.metadata.full_owners.take().await {
                    warn_on_error(self.announce_if_full_space(owner).await);
                }
                tokio::time::sleep(FULL_SPACES_PAUSE).await;
            }
        };
        let _: Option<()> = stop.run_until_cancelled(announce).await;
    }

    async fn announce_if_full_space(&self, owner: UserId) -> Result<()> {
        if self.metadata.level() < SystemChange::FULL_SPACE_LEVEL {
            return Ok(());
        }
        let read = self.metadata.read_system(move |view| {
            if space::is_space(view, owner)? { account::query::user(view, owner) } else { Ok(None) }
        });
        let Some(record) = read.await? else { return Ok(()) };
        let Some(quota_bytes) = record.quota_bytes else { return Ok(()) };
        let actor = Actor::new(Principal::new(record, CredentialCheck::none()), String::new());
        let used_bytes = self.drive.usage(&actor).await?.total;
        let fullness = Fullness { quota_bytes, is_nearly_full: used_bytes >= quota_bytes - quota_bytes / 10 };
        let now_ms = self.metadata.earliest_ms();
        if !self
            .metadata
            .read_system(move |view| mail::query::is_full_space_news(view, owner, fullness, now_ms))
            .await?
        {
            return Ok(());
        }
        let managers: Vec<UserId> = self.managers(&actor).await?.into_iter().collect();
        if managers.is_empty() {
            return Ok(());
        }
        let notice = Notice::FullSpace {
            space: self.title_of(&actor.principal).await?,
            percent: used_bytes.saturating_mul(100).checked_div(quota_bytes).unwrap_or(100),
            link: format!("/drive{}", home_of_space(owner)),
        };
        self.mail.notify_of_full_space(owner, fullness, managers, notice).await
    }
}

/// Returns the part of a path of the web page that selects a space.
fn home_of_space(space: UserId) -> String {
    format!("/:{}-{:016x}", space.0, EntryId::ROOT.0)
}

/// Returns only the entry's name, because the recipient must not learn of the folders above it.
fn name_of(entry: &Entry) -> String {
    entry.path.rsplit('/').next().filter(|name| !name.is_empty()).unwrap_or("/").to_owned()
}

fn warn_on_error(stored: Result<()>) {
    if let Err(error) = stored {
        tracing::warn!(%error, "cannot store a mail");
    }
}
