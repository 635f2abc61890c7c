//! Members: users who are admitted to a folder or a file of somebody else's drive (docs/files/sharing.md).
//! Owns: names and numbers of users, and where members find their folders.
//! Does not own: what a member can access (`drive::actor`) and change (cluster's `apply`).
//! Invariant: every member has a row by which they find the folder, because it is written first.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::try_join_all;
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::account::{self, UserRecord};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::query::shared_folder::{self, Shared};
use onggi_cluster::metadata::tree::{MemberRecord, MemberRole};
use onggi_storage_engine::format::Level;

use super::ShareService;
use crate::drive::actor::{Actor, Member};
use crate::drive::entries::Entry;
use crate::drive::links::Membership;
use crate::drive::shares::{Result, ShareError};
use crate::{Error, Principal};

/// A row is written shortly before the user becomes a member, at most the duration of a request. If it is older than
/// this and the user is not a member, it is deleted.
const ROW_LIFE: Duration = Duration::from_secs(24 * 60 * 60);
/// Owners whose records are read concurrently.
const LOOKUPS_MAX: usize = 32;
const SUGGESTIONS_MAX: usize = 10;

/// A folder of somebody's drive, as other users refer to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharedRoot {
    pub owner: UserId,
    pub folder: EntryId,
}

pub struct FolderMember {
    pub id: UserId,
    pub user: String,
    pub member: MemberRecord,
}

pub struct SharedWithMe {
    pub root: SharedRoot,
    pub name: String,
    pub owner: String,
    pub member: MemberRecord,
    /// The user as a member of it.
    pub actor: Actor,
    /// The shared folder or file.
    pub top: Entry,
}

impl ShareService {
    /// Adds a member, or changes the role of an existing one.
    pub async fn set_member(&self, actor: &Actor, at: At, user: &str, role: MemberRole) -> Result<FolderMember> {
        let (entry, member) = (self.drive.entry(actor, at).await?.record, self.user(user).await?);
        let (owner, folder) = (actor.principal.user, entry.id);
        if !entry.is_folder() {
            self.metadata.require_level(Level(2)).await?;
        }
        if member.id == owner {
            return Err(ShareError::Invalid("you cannot share with yourself"));
        }
        if folder == EntryId::ROOT {
            return Err(ShareError::Invalid("share a folder, not the whole drive"));
        }
        self.metadata.commit(member.id.owner_key(), OwnerChange::NoteShared { by: owner, folder }).await?;
        self.drive.set_member(actor, folder, member.id, role).await?;
        audit(actor, "add a member", &member.name, folder);
        let members = self.drive.members(actor, folder).await?;
        let stored = members.into_iter().find(|(user, _)| *user == member.id);
        let (_, record) = stored.ok_or(Error::Refused(Refusal::NotAMember))?;
        Ok(FolderMember { id: member.id, user: member.name, member: record })
    }

    /// Returns the members, except those whose account was deleted.
    pub async fn members(&self, actor: &Actor, at: At) -> Result<Vec<FolderMember>> {
        let folder = self.entry_id(actor, at).await?;
        let members = self.drive.members(actor, folder).await?;
        let named = self.metadata.read_system(move |view| {
            let mut named = Vec::with_capacity(members.len());
            for (user, member) in &members {
                let user = account::query::user(view, *user)?;
                named.extend(user.map(|user| FolderMember { id: user.id, user: user.name, member: *member }));
            }
            Ok(named)
        });
        Ok(named.await?)
    }

    /// Returns for each entry how many members [`Self::members`] would list. A missing entry has none.
    pub async fn count_members(&self, actor: &Actor, entries: Vec<At>) -> Result<Vec<usize>> {
        let each = self.drive.members_of_each(actor, entries).await?;
        let existing = self.names(each.iter().flatten().copied().collect()).await?;
        Ok(each.iter().map(|users| users.iter().filter(|user| existing.contains_key(*user)).count()).collect())
    }

    pub async fn remove_member(&self, actor: &Actor, at: At, user: &str) -> Result<()> {
        let (folder, member) = futures::try_join!(self.entry_id(actor, at), self.user(user))?;
        self.drive.remove_member(actor, folder, member.id).await?;
        audit(actor, "remove a member", &member.name, folder);
        Ok(())
    }

    /// Returns `who` as an actor in the folder, if they are a member.
    pub async fn enter(&self, who: &Principal, device: &str, root: SharedRoot) -> Result<Actor> {
        let actor = self.actor_without_check(who, device, root).await?.ok_or(Error::Refused(Refusal::NotAMember))?;
        match self.drive.membership(&actor).await? {
            Membership::Stands { .. } => Ok(actor),
            Membership::Away | Membership::Gone => Err(Error::Refused(Refusal::NotAMember).into()),
        }
    }

    pub async fn leave(&self, who: &Actor, root: SharedRoot) -> Result<()> {
        let actor = self.actor_without_check(&who.principal, &who.device, root).await?;
        let actor = actor.ok_or(Error::Refused(Refusal::NotAMember))?;
        self.drive.remove_member(&actor, root.folder, who.principal.user).await?;
        audit(who, "leave a shared folder", &actor.principal.name, root.folder);
        Ok(())
    }

    /// Returns the users who may share something with the actor, in the order of their ids. It does not read their trees.
    pub async fn sharers(&self, actor: &Actor) -> Result<Vec<Principal>> {
        let users: BTreeSet<UserId> = self.rows(actor).await?.into_iter().map(|row| row.by).collect();
        let mut found = Vec::new();
        for users in Vec::from_iter(users).chunks(LOOKUPS_MAX) {
            let principals = try_join_all(users.iter().map(|user| self.accounts.principal(*user))).await?;
            found.extend(principals.into_iter().flatten());
        }
        Ok(found)
    }

    async fn rows(&self, actor: &Actor) -> Result<Vec<Shared>> {
        let me = actor.principal.owner_key();
        Ok(self.metadata.read_owner(me, move |view| shared_folder::shared(view, me)).await?)
    }

    /// Returns the folders and files that the actor is a member of: those of one owner, or of all.
    pub async fn shared_with(&self, actor: &Actor, by: Option<UserId>) -> Result<Vec<SharedWithMe>> {
        let mut rows = self.rows(actor).await?;
        rows.retain(|row| by.is_none_or(|by| by == row.by));
        let mut found = Vec::new();
        for rows in rows.chunks(LOOKUPS_MAX) {
            found.extend(try_join_all(rows.iter().map(|row| self.look(actor, *row))).await?.into_iter().flatten());
        }
        Ok(found)
    }

    async fn look(&self, actor: &Actor, row: Shared) -> Result<Option<SharedWithMe>> {
        let root = SharedRoot { owner: row.by, folder: row.folder };
        let Some(as_member) = self.actor_without_check(&actor.principal, &actor.device, root).await? else {
            return Ok(None);
        };
        match self.drive.membership(&as_member).await? {
            Membership::Stands { name, member, top } => {
                let owner = as_member.principal.name.clone();
                Ok(Some(SharedWithMe { root, name, owner, member, actor: as_member, top: *top }))
            }
            Membership::Away => Ok(None),
            Membership::Gone => {
                if row.noted_ms + ROW_LIFE.as_millis() as u64 <= self.metadata.now_ms() {
                    let forget = OwnerChange::ForgetShared { by: row.by, folder: row.folder, noted_ms: row.noted_ms };
                    self.metadata.commit(actor.principal.owner_key(), forget).await?;
                }
                Ok(None)
            }
        }
    }

    /// Does not check the membership. Returns `None` if the owner was deleted or disabled.
    async fn actor_without_check(&self, who: &Principal, device: &str, root: SharedRoot) -> Result<Option<Actor>> {
        let owner = self.accounts.principal(root.owner).await?;
        let member = Member { user: who.user, name: who.name.clone(), folder: root.folder };
        Ok(owner.map(|owner| Actor::of_member(owner, member, device)))
    }

    /// Returns some users with whom the actor can share and whose names begin with the text, whatever its case.
    pub async fn suggest(&self, actor: &Actor, beginning: &str) -> Result<Vec<String>> {
        let (me, beginning) = (actor.principal.user, beginning.to_lowercase());
        let users = self.metadata.read_system(account::query::users).await?;
        let others = users.into_iter().filter(|user| user.enabled && user.id != me).map(|user| user.name);
        let names: BTreeSet<String> = others.filter(|name| name.to_lowercase().starts_with(&beginning)).collect();
        Ok(names.into_iter().take(SUGGESTIONS_MAX).collect())
    }

    /// Returns the names of the users that still exist.
    pub async fn names(&self, users: BTreeSet<UserId>) -> Result<BTreeMap<UserId, String>> {
        let names = self.metadata.read_system(move |view| {
            let mut names = BTreeMap::new();
            for user in &users {
                names.extend(account::query::user(view, *user)?.map(|user| (user.id, user.name)));
            }
            Ok(names)
        });
        Ok(names.await?)
    }

    async fn entry_id(&self, actor: &Actor, at: At) -> Result<EntryId> {
        Ok(self.drive.entry(actor, at).await?.record.id)
    }

    async fn user(&self, name: &str) -> Result<UserRecord> {
        let name = name.to_owned();
        let user = self.metadata.read_system(move |view| crate::accounts::user_name::find(view, &name)).await?;
        Ok(user.ok_or(Error::Refused(Refusal::NoSuchUser))?)
    }
}

fn audit(actor: &Actor, action: &'static str, other: &str, folder: EntryId) {
    tracing::info!(target: "onggi::audit", user = %actor.principal.name, action, other, folder = folder.0, "shared folder");
}
