//! Notifies people by mail of new shares, and of uploads to their drop links.
//!
//! Invariant: a share or an upload that has succeeded does not fail because of its mail.

use std::time::Duration;

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::{LinkRole, MemberRole};
use onggi_formats::percent::segment;

use crate::Result;
use crate::drive::actor::Actor;
use crate::drive::entries::Entry;
use crate::drive::shares::notice_retries::{store_for_each, with_retries};
use crate::drive::shares::{LinkAccess, ShareService};
use crate::mail::Notice;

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
        self.drive.set_member(actor, folder, user, role).await?;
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
            Notice::Space { by, space: actor.principal.name.clone() }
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
            (format!("/:{}-{:016x}", owner.0, EntryId::ROOT.0), managers.into_iter().collect())
        } else {
            (String::new(), vec![owner])
        };
        let names: Vec<String> = access.shared_entry.path.split('/').map(|name| segment(name).to_string()).collect();
        let link = format!("/drive{home}{}", names.join("/"));
        let notice = Notice::Upload { folder: name_of(&access.shared_entry), file: name_of(stored), link };
        store_for_each(&users, &[], |user| self.mail.notify(user, notice.clone())).await;
        Ok(())
    }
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
