//! Finds the people whom a comment mentions with `@`, and notifies them by mail. `ShareService::enter` decides who can
//! see a file, and `mail` whether a person wants mail.
//!
//! Invariants: nobody is notified who cannot see the file, and no link contains a path.

use std::collections::HashSet;

use futures::future::try_join_all;
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::account::{self, UserRecord, team};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::comments::{CommentChange, CommentRecord, MENTIONS_MAX};

use super::mention_text::{self, Mention};
use super::{CommentService, File};
use crate::accounts::user_name;
use crate::drive::actor::Actor;
use crate::drive::name::folded;
use crate::drive::shares::{Result, ShareError, SharedRoot};
use crate::mail::Notice;
use crate::{Error, Principal};

const SUGGESTIONS_MAX: usize = 20;

impl CommentService {
    /// Returns some other users who see the file, and whose names begin with the text, whatever its case.
    pub async fn suggest(&self, actor: &Actor, at: At, prefix: &str) -> Result<Vec<String>> {
        let file = self.file(actor, at).await?;
        let requester = actor.user();
        let owner = actor.principal.user;
        let prefix = folded(prefix);
        let members = file.members.clone();
        let read = self.drive.metadata.read_system(move |view| {
            let mut users = Vec::new();
            for user in account::space::people(view)? {
                if user.id == requester || !user.enabled || !folded(&user.name).starts_with(&prefix) {
                    continue;
                }
                if user.id == owner
                    || members.contains(&user.id)
                    || team::teams_of(view, user.id)?.iter().any(|(team, _)| members.contains(team))
                {
                    users.push(user);
                }
            }
            users.sort_by_cached_key(|user| (user.id != owner, folded(&user.name)));
            Ok(users)
        });
        // Almost all of these see the file, so the first batch usually fills the list.
        let candidates: Vec<UserRecord> = read.await?;
        let mut names = Vec::new();
        for users in candidates.chunks(SUGGESTIONS_MAX) {
            let mut checks = Vec::with_capacity(users.len());
            for user in users {
                checks.push(self.link_for(user, actor, &file));
            }
            let links = try_join_all(checks).await?;
            names.extend(users.iter().zip(links).filter(|(_, link)| link.is_some()).map(|(user, _)| user.name.clone()));
            if names.len() >= SUGGESTIONS_MAX {
                break;
            }
        }
        names.truncate(SUGGESTIONS_MAX);
        Ok(names)
    }

    /// Notifies the mentioned people who were not yet notified of this comment. Returns the names that could not be
    /// notified.
    pub(super) async fn notify(&self, actor: &Actor, file: &File, comment: &CommentRecord) -> Result<Vec<String>> {
        let mut notified = Vec::<UserId>::new();
        let mut not_notified = Vec::new();
        for (name, user) in self.mentioned(&comment.text).await? {
            let Some(user) = user else {
                not_notified.push(name);
                continue;
            };
            if user.id == comment.author || comment.notified.contains(&user.id) || notified.contains(&user.id) {
                continue;
            }
            if comment.notified.len() + notified.len() >= MENTIONS_MAX {
                not_notified.push(name);
                continue;
            }
            match self.notify_one(actor, file, comment, &user).await {
                Ok(true) => notified.push(user.id),
                Ok(false) => not_notified.push(name),
                // The comment is stored, so the request succeeds.
                Err(error) => {
                    tracing::warn!(%error, "cannot notify a user of a mention");
                    not_notified.push(name);
                }
            }
        }
        // The notification is recorded after the mail is queued, so that a crash in between repeats a mail instead of
        // losing it.
        if !notified.is_empty() {
            let note = CommentChange::NoteNotified { number: comment.number, users: notified };
            if let Err(error) = self.change(actor, file.id, note).await {
                tracing::warn!(%error, "cannot note who was notified of a comment");
            }
        }
        Ok(not_notified)
    }

    /// Notifies one user of a mention. Returns false if the user cannot see the file.
    async fn notify_one(&self, actor: &Actor, file: &File, comment: &CommentRecord, to: &UserRecord) -> Result<bool> {
        let Some(link) = self.link_for(to, actor, file).await? else { return Ok(false) };
        let by = actor.name_of(comment.author).unwrap_or_default().to_owned();
        let notice = Notice::Mention { by, file: file.name.clone(), text: comment.text.clone(), link };
        self.mail.notify(to.id, notice).await?;
        Ok(true)
    }

    /// Returns each mentioned name, with its user if there is one.
    async fn mentioned(&self, text: &str) -> Result<Vec<(String, Option<UserRecord>)>> {
        if mention_text::mentions(text, |_| false).is_empty() {
            return Ok(Vec::new());
        }
        let text = text.to_owned();
        let read = self.drive.metadata.read_system(move |view| {
            let users = account::space::people(view)?;
            let keys: HashSet<String> = users.iter().map(|user| user_name::key(&user.name)).collect();
            let mentions = mention_text::mentions(&text, |name| keys.contains(&user_name::key(name)));
            let with_user = |Mention { word, name }| (word, name.and_then(|name| find_user(&users, &name)));
            Ok(mentions.into_iter().map(with_user).collect::<Vec<(String, Option<UserRecord>)>>())
        });
        Ok(read.await?)
    }

    /// Returns where the web page shows the file to the user, or `None` if the user does not see it.
    async fn link_for(&self, user: &UserRecord, actor: &Actor, file: &File) -> Result<Option<String>> {
        let owner = actor.principal.user;
        let id = file.id;
        if !user.enabled {
            return Ok(None);
        }
        if user.id == owner {
            return Ok(Some(page_address(None, id)));
        }
        let principal = Principal::new(user.clone(), actor.principal.credential_check.clone());
        for folder in &file.roots {
            let root = SharedRoot { owner, folder: *folder };
            let member = match self.shares.enter(&principal, "", root).await {
                Ok(member) => member,
                Err(ShareError::Service(Error::Refused(Refusal::NotAMember))) => continue,
                Err(error) => return Err(error),
            };
            // The file may have moved meanwhile.
            if self.drive.read_within(&member, move |view, scope| scope.contains(view, id)).await? {
                return Ok(Some(page_address(Some(root), id)));
            }
        }
        Ok(None)
    }
}

/// Returns the address of a file's preview with its comments (`api/place.ts` of the web page). It uses ids, so that it
/// survives moves.
fn page_address(root: Option<SharedRoot>, file: EntryId) -> String {
    let (page, home) = match root {
        Some(root) => ("with-me", format!("/:{}-{:016x}", root.owner.0, root.folder.0)),
        None => ("drive", String::new()),
    };
    format!("/{page}?comments&preview={home}id:{:016x}", file.0)
}

fn find_user(users: &[UserRecord], name: &str) -> Option<UserRecord> {
    user_name::find_by_name(users.iter().collect::<Vec<&UserRecord>>(), name, |user| user.name.as_str()).cloned()
}

#[cfg(test)]
mod tests {
    use super::{EntryId, SharedRoot, UserId, page_address};

    /// tests/console/browser/comments.test.mjs opens such addresses.
    #[test]
    fn a_link_has_only_ids() {
        let root = SharedRoot { owner: UserId(7), folder: EntryId(255) };
        assert_eq!(page_address(None, EntryId(10)), "/drive?comments&preview=id:000000000000000a");
        assert_eq!(
            page_address(Some(root), EntryId(10)),
            "/with-me?comments&preview=/:7-00000000000000ffid:000000000000000a"
        );
    }
}
