//! Team spaces are users that nobody can sign in as, and whose whole drive has members (docs/files/teams.md). This
//! module creates, renames and finds them, decides which roles an entry can give, and keeps a manager in each. Their
//! quota and deletion work as for any user (`identity`).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Instant;

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::account::space::SpaceTitleRecord;
use onggi_cluster::metadata::account::{UserRecord, query, space, team};
use onggi_cluster::metadata::bucket::{self, BucketRecord};
use onggi_cluster::metadata::key::SystemSpace;
use onggi_cluster::metadata::limits::USER_NAME_CHARACTERS;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::tree::MemberRole;
use onggi_cluster::metadata::tree::command::TreeChange;
use onggi_cluster::metadata::view::{KeyRange, MetadataView};
use onggi_formats::reason::Reason;
use onggi_formats::text;

use super::{Result, ShareError, ShareService};
use crate::accounts::user_name;
use crate::drive::actor::Actor;
use crate::drive::{bucket_names, name};
use crate::{CredentialCheck, Error, Principal, RESOLVE_ATTEMPTS_MAX};

/// The most managers who get mail about one upload. Each mail costs a command.
const NOTIFIED_MANAGERS_MAX: usize = 20;

impl ShareService {
    /// Creates a team space, and returns its name as it is stored. The drive is created at its first use.
    pub async fn create_space(&self, typed: &str, quota_bytes: Option<u64>) -> Result<String> {
        let name = space_name(typed)?;
        if is_reserved_in_webdav(&name::folded(&name)) {
            return Err(ShareError::Invalid(
                Reason::SpaceNameNotFolderName.message("WebDAV uses this name for another folder: choose another one"),
            ));
        }
        let wanted = name.clone();
        let is_taken = self.metadata.read_system(move |view| user_name::is_taken_otherwise(view, &wanted));
        if is_taken.await? {
            return Err(Error::Refused(Refusal::UserExists).into());
        }
        self.metadata.commit_system(SystemChange::CreateSpace { name: name.clone(), quota_bytes }).await?;
        self.has_spaces.clear();
        Ok(name)
    }

    /// Sets the title of the space that the actor acts for, and returns it as it is stored.
    pub async fn rename_space(&self, actor: &Actor, typed: &str) -> Result<String> {
        let space = actor.principal.user;
        if actor.member.is_some() || !self.is_space(space).await? {
            return Err(Error::Refused(Refusal::RoleForbids).into());
        }
        let text = space_name(typed)?;
        let key = user_name::key(&text);
        let wanted = key.clone();
        let is_taken = self.metadata.read_system(move |view| {
            Ok(query::users(view)?.iter().any(|user| user.id != space && user_name::key(&user.name) == wanted))
        });
        if is_taken.await? {
            return Err(Error::Refused(Refusal::UserExists).into());
        }
        actor.principal.credential_check.repeat_if_stale().await?;
        let title = SpaceTitleRecord { text: text.clone(), key };
        self.metadata.commit_system(SystemChange::RenameSpace { space, title }).await?;
        let user = actor.admin.as_deref().unwrap_or(actor.user_name());
        tracing::info!(target: "onggi::audit", %user, space = actor.principal.name, title = text, "a space was renamed");
        Ok(text)
    }

    /// Returns the titles of those owners that are renamed spaces.
    pub async fn titles(&self, owners: BTreeSet<UserId>) -> crate::Result<BTreeMap<UserId, String>> {
        if owners.is_empty() {
            return Ok(BTreeMap::new());
        }
        let read = self.metadata.read_system(move |view| {
            let mut titles = BTreeMap::new();
            for owner in &owners {
                titles.extend(space::title(view, *owner)?.map(|title| (*owner, title.text)));
            }
            Ok(titles)
        });
        read.await
    }

    /// Returns what people call the owner of a drive: the title of a renamed space, and otherwise the name.
    pub async fn title_of(&self, owner: &Principal) -> crate::Result<String> {
        let title = self.titles(BTreeSet::from([owner.user])).await?.remove(&owner.user);
        Ok(title.unwrap_or_else(|| owner.name.clone()))
    }

    /// Returns all spaces, in the order of their names.
    pub async fn spaces(&self) -> crate::Result<Vec<UserRecord>> {
        let mut spaces = self.metadata.read_system(space::spaces).await?;
        spaces.sort_by_cached_key(|space| name::folded(&space.name));
        Ok(spaces)
    }

    /// Finds a space by its name as people type it, for example in a different case.
    pub async fn space_by_name(&self, name: &str) -> crate::Result<Option<UserRecord>> {
        let typed = name.to_owned();
        self.metadata.read_system(move |view| user_name::find_space(view, &typed)).await
    }

    /// Returns the buckets of the spaces that the user is a member of.
    pub async fn buckets_of_spaces(&self, principal: &Principal) -> crate::Result<Vec<BucketRecord>> {
        if !self.has_spaces().await? {
            return Ok(Vec::new());
        }
        let notes = self.share_notes(principal.user).await?;
        let mut buckets = Vec::new();
        for (id, folder) in notes.into_keys() {
            if folder != EntryId::ROOT {
                continue;
            }
            let found = self.metadata.read_system(move |view| query::user(view, id)).await?;
            let Some(found) = found.filter(|found| found.enabled) else { continue };
            let owner = Principal::new(found, CredentialCheck::none());
            match self.drive.check_role(&owner, principal.user, MemberRole::Viewer).await {
                Err(Error::Refused(Refusal::NotAMember)) => continue,
                checked => checked?,
            }
            let key = id.owner_key();
            let names = bucket_names(&owner);
            let read = self.metadata.read_owner(key, move |view| {
                let mut found: Vec<BucketRecord> = Vec::new();
                for name in &names {
                    found.extend(bucket::query::bucket(view, key, name)?);
                }
                Ok(found)
            });
            buckets.extend(read.await?);
        }
        Ok(buckets)
    }

    /// Returns whether the cluster has any team space. The answer is cached, so that listing buckets costs nothing
    /// extra in a cluster without spaces. Other nodes therefore list the bucket of the very first space up to half a
    /// second late.
    async fn has_spaces(&self) -> crate::Result<bool> {
        let now = Instant::now();
        if let Some(cached) = self.has_spaces.get(&(), now) {
            return Ok(cached);
        }
        let read = self.metadata.read_system(|view| {
            let from = SystemSpace.team_space(UserId(0));
            let to = SystemSpace.team_space(UserId(u64::MAX));
            let marks = KeyRange { from, to };
            let mut is_found = false;
            view.scan(marks.bounds(), &mut |_, _| {
                is_found = true;
                ControlFlow::Break(())
            })?;
            Ok(is_found)
        });
        let has_spaces: bool = read.await?;
        self.has_spaces.put(now, (), has_spaces);
        Ok(has_spaces)
    }

    /// Checks that the entry can be shared with this role. Only a space can share its whole drive, and only such a
    /// share can have managers.
    pub(super) async fn check_shareable(&self, actor: &Actor, entry: EntryId, role: MemberRole) -> Result<()> {
        match (entry == EntryId::ROOT, role) {
            (true, _) if self.is_space(actor.principal.user).await? => Ok(()),
            (true, _) => {
                Err(ShareError::Invalid(Reason::ShareWholeDrive.message("share a folder, not the whole drive")))
            }
            (false, MemberRole::Manager) => {
                Err(ShareError::Invalid(Reason::ManagerOfFolder.message("only a whole team space has managers")))
            }
            (false, MemberRole::Viewer | MemberRole::Editor) => Ok(()),
        }
    }

    pub(super) async fn is_space(&self, user: UserId) -> crate::Result<bool> {
        self.metadata.read_system(move |view| space::is_space(view, user)).await
    }

    /// Returns up to `NOTIFIED_MANAGERS_MAX` enabled people who manage the actor's space, directly or through a team.
    pub(super) async fn managers(&self, actor: &Actor) -> crate::Result<BTreeSet<UserId>> {
        let mut members = self.drive.members(actor, EntryId::ROOT).await?;
        members.retain(|(_, member)| member.role == MemberRole::Manager);
        let read = self.metadata.read_system(move |view| {
            let mut people: BTreeSet<UserId> = BTreeSet::new();
            for (grantee, _) in &members {
                for user in team::members(view, *grantee, NOTIFIED_MANAGERS_MAX)?.into_iter().chain([*grantee]) {
                    if people.len() == NOTIFIED_MANAGERS_MAX {
                        return Ok(people);
                    }
                    people.extend(query::user(view, user)?.filter(|user| user.enabled).map(|user| user.id));
                }
            }
            Ok(people)
        });
        read.await
    }

    /// Gives a user or a team a role on an entry, or removes them if `role` is `None`. Only an admin can take the last
    /// manager from a space.
    pub(super) async fn change_role(
        &self,
        actor: &Actor,
        folder: EntryId,
        user: UserId,
        role: Option<MemberRole>,
    ) -> crate::Result<()> {
        if folder == EntryId::ROOT && role != Some(MemberRole::Manager) && actor.admin.is_none() {
            if self.metadata.level() >= TreeChange::STEP_DOWN_LEVEL {
                return Box::pin(self.step_down(actor, user, role)).await;
            }
            self.successor(actor, user).await?;
        }
        match role {
            Some(role) => self.drive.set_member(actor, folder, user, role).await,
            None => self.drive.remove_member(actor, folder, user).await,
        }
    }

    async fn step_down(&self, actor: &Actor, user: UserId, role: Option<MemberRole>) -> crate::Result<()> {
        for _ in 0..RESOLVE_ATTEMPTS_MAX {
            let successor = self.successor(actor, user).await?;
            match self.drive.change(actor, TreeChange::StepDown { user, role, successor }).await {
                // The successor has just left, but there may be another one.
                Err(Error::Refused(Refusal::LastManager)) => {}
                changed => return changed.map(drop),
            }
        }
        Err(Error::Refused(Refusal::LastManager))
    }

    /// Returns a manager of the actor's space who would remain without `leaver`, or `None` if the leaver is no manager
    /// or the actor is an admin. Fails with `LastManager` if no enabled person would manage the space.
    pub(super) async fn successor(&self, actor: &Actor, leaver: UserId) -> crate::Result<Option<UserId>> {
        let mut managers = self.drive.members(actor, EntryId::ROOT).await?;
        managers.retain(|(_, member)| member.role == MemberRole::Manager);
        if actor.admin.is_some() || managers.iter().all(|(manager, _)| *manager != leaver) {
            return Ok(None);
        }
        let read = self.metadata.read_system(move |view| {
            for (manager, _) in &managers {
                if *manager != leaver && has_enabled_person(view, *manager)? {
                    return Ok(Some(*manager));
                }
            }
            Ok(None)
        });
        read.await?.map(Some).ok_or(Error::Refused(Refusal::LastManager))
    }
}

/// Returns whether a member is an enabled user, or a team that has one.
fn has_enabled_person(view: &dyn MetadataView, member: UserId) -> onggi_cluster::Result<bool> {
    for user in team::members(view, member, usize::MAX)?.into_iter().chain([member]) {
        if query::user(view, user)?.is_some_and(|user| user.enabled) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether WebDAV may give this name to the folder of another owner's shares.
fn is_reserved_in_webdav(folded: &str) -> bool {
    folded.ends_with(" (shared)") || folded.strip_prefix("user ").is_some_and(|number| number.parse::<u64>().is_ok())
}

/// Validates the name or the title of a space, and returns it in Unicode NFC and with single, ordinary spaces.
fn space_name(typed: &str) -> Result<String> {
    let spaced = text::plain(typed).split_whitespace().collect::<Vec<&str>>().join(" ");
    let name = name::normalize_part(&spaced).name;
    let reorders_text = |c: char| matches!(c, '\u{61c}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    if !(1..=USER_NAME_CHARACTERS).contains(&name.chars().count()) || name.contains(reorders_text) {
        let rule = format!(
            "the name of a space must have 1 to {USER_NAME_CHARACTERS} characters, and none that change the direction \
             of text"
        );
        return Err(ShareError::Invalid(Reason::InvalidSpaceName { max: USER_NAME_CHARACTERS }.message(rule)));
    }
    if name::entry_name(&name).is_err() {
        return Err(ShareError::Invalid(
            Reason::SpaceNameNotFolderName.message("the name of a space must also be valid for a folder"),
        ));
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::space_name;

    #[test]
    fn the_name_of_a_space_is_one_visible_line() {
        for (typed, stored) in [(" Sales\u{a0} Team\n", "Sales Team"), ("R&D", "R&D"), ("\u{1100}\u{1161}", "가")] {
            assert_eq!(space_name(typed).unwrap(), stored);
        }
        for bad in ["", "\u{200b}", "a/b", "..", "a\u{1b}", "\u{202e}a", &"a".repeat(65)] {
            assert!(space_name(bad).is_err(), "{bad:?}");
        }
    }
}
