//! Members are users who are admitted to a folder or a file in somebody else's drive (docs/files/sharing.md). This
//! module resolves user names and ids, and keeps the notes by which members find their folders. `drive::actor` decides
//! what a member can access, and the cluster's `apply` what they can change.
//!
//! Invariant: every member has a note by which they find the folder, because the note is written first.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::try_join_all;
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::account::{self, UserRecord, team};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::{FirstShare, MemberRecord, MemberRole};
use onggi_formats::reason::Reason;
use onggi_types::format::Level;

use super::ShareService;
use super::teams::{ShareNote, first_share};
use crate::accounts::address::{self, Candidates};
use crate::drive::actor::{Actor, Member};
use crate::drive::departure::postponed;
use crate::drive::entries::Entry;
use crate::drive::links::Membership;
use crate::drive::name::folded;
use crate::drive::shares::{Result, ShareError};
use crate::{Error, Principal};

/// A note of a share is written shortly before the user becomes a member, at most one request's duration earlier. If
/// the note is older than this and the user is not a member, it is deleted.
const NOTE_GRACE: Duration = Duration::from_secs(24 * 60 * 60);
/// The number of owners whose records are read concurrently.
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
    /// The name of the user, or of the team.
    pub name: String,
    pub is_team: bool,
    pub member: MemberRecord,
}

pub struct SharedWithMe {
    pub root: SharedRoot,
    pub name: String,
    pub owner: String,
    pub member: MemberRecord,
    /// The user as an actor in the shared folder.
    pub actor: Actor,
    /// The shared folder or file.
    pub top: Entry,
    /// Set if the user had the share before its folder was given to the present owner.
    pub first: Option<FirstShare>,
}

impl SharedWithMe {
    /// Returns the share as the user first had it, which no transfer changes.
    pub fn first_root(&self) -> SharedRoot {
        self.first.as_ref().map_or(self.root, |first| SharedRoot { owner: first.owner, folder: first.folder })
    }
}

impl ShareService {
    /// Adds a member, or changes the role of an existing one.
    pub async fn set_member(&self, actor: &Actor, at: At, user: &str, role: MemberRole) -> Result<FolderMember> {
        let entry = self.drive.entry(actor, at).await?.record;
        let member = self.person(actor, entry.id, user).await?;
        let owner = actor.principal.user;
        let folder = entry.id;
        if !entry.is_folder() {
            self.metadata.require_level(Level(2)).await?;
        }
        // A manager may change their own role, but a share with themselves could outlast it.
        if member.id == owner || (member.id == actor.user() && folder != EntryId::ROOT) {
            return Err(ShareError::Invalid(Reason::ShareWithSelf.message("you cannot share with yourself")));
        }
        self.check_shareable(actor, folder, role).await?;
        let check = &actor.principal.credential_check;
        postponed::finish_for_user(&self.metadata, check, member.id, BTreeSet::from([owner])).await?;
        self.metadata
            .commit(check, member.id.owner_key(), OwnerChange::NoteShared { by: owner, folder, first: None })
            .await?;
        self.set_member_and_notify(actor, folder, member.id, role).await?;
        audit(actor, "add a member", &member.name, folder, Some(role));
        let members = self.drive.members(actor, folder).await?;
        let stored = members.into_iter().find(|(user, _)| *user == member.id);
        let (_, record) = stored.ok_or(Error::Refused(Refusal::NotAMember))?;
        Ok(FolderMember { id: member.id, name: member.name, is_team: false, member: record })
    }

    /// Returns the users and teams that are members, except deleted ones.
    pub async fn members(&self, actor: &Actor, at: At) -> Result<Vec<FolderMember>> {
        let folder = self.entry_id(actor, at).await?;
        let members = self.drive.members(actor, folder).await?;
        let named = self.metadata.read_system(move |view| {
            let mut named = Vec::with_capacity(members.len());
            for &(id, member) in &members {
                let found = match account::query::user(view, id)? {
                    Some(name) => Some((name.name, false)),
                    None => team::team(view, id)?.map(|team| (team.name, true)),
                };
                named.extend(found.map(|(name, is_team)| FolderMember { id, name, is_team, member }));
            }
            Ok(named)
        });
        Ok(named.await?)
    }

    /// Returns for each entry how many members [`Self::members`] would list. A missing entry has none.
    pub async fn count_members(&self, actor: &Actor, entries: Vec<At>) -> Result<Vec<usize>> {
        let members_per_entry = self.drive.members_of_each(actor, entries).await?;
        let (mut existing, teams) = self.users_and_teams(members_per_entry.iter().flatten().copied().collect()).await?;
        existing.extend(teams);
        Ok(members_per_entry
            .iter()
            .map(|users| users.iter().filter(|user| existing.contains_key(*user)).count())
            .collect())
    }

    /// Removes a member. A user who is removed from a whole team space also loses what is shared with them inside it.
    pub async fn remove_member(&self, actor: &Actor, at: At, user: &str) -> Result<()> {
        let folder = self.entry_id(actor, at).await?;
        let member = self.person(actor, folder, user).await?;
        if folder == EntryId::ROOT {
            // The shares inside are ended first, so that an interrupted removal can be repeated.
            Box::pin(self.remove_inside(actor, member.id)).await?;
        }
        self.change_role(actor, folder, member.id, None).await?;
        audit(actor, "remove a member", &member.name, folder, None);
        Ok(())
    }

    /// Ends the user's own shares below the root, if they are a member of the root who may be removed.
    async fn remove_inside(&self, actor: &Actor, user: UserId) -> Result<()> {
        if self.drive.members(actor, EntryId::ROOT).await?.iter().all(|(member, _)| *member != user) {
            return Ok(());
        }
        self.successor(actor, user).await?;
        for ((owner, folder), notes) in self.share_notes(user).await? {
            let is_own = notes.iter().any(|note| note.team.is_none());
            if is_own && owner == actor.principal.user && folder != EntryId::ROOT {
                match self.drive.remove_member(actor, folder, user).await {
                    // The note of a share may outlast the share.
                    Err(Error::Refused(Refusal::NotAMember)) => {}
                    removed => removed?,
                }
            }
        }
        Ok(())
    }

    /// Returns `caller` as an actor in the folder, if they or one of their teams are a member.
    pub async fn enter(&self, caller: &Principal, device: &str, root: SharedRoot) -> Result<Actor> {
        let departures = self.finish_departures(caller, vec![root]);
        let (actor, ()) = futures::try_join!(self.actor_without_check(caller, device, root), departures)?;
        let actor = actor.ok_or(Error::Refused(Refusal::NotAMember))?;
        // An owner does not become a guest by being in the team.
        let teams =
            if caller.user == root.owner { Vec::new() } else { self.teams().teams_of_user(caller.user).await? };
        match self.drive.best_membership(&actor, teams).await? {
            Membership::Active { team, member, .. } => Ok(with_membership(actor, team, member.role)),
            Membership::Trashed | Membership::NotAMember => Err(Error::Refused(Refusal::NotAMember).into()),
        }
    }

    /// Ends those of these shares that the user lost by leaving a team while the share's space was unavailable.
    async fn finish_departures(&self, caller: &Principal, roots: Vec<SharedRoot>) -> Result<()> {
        let owners = roots.into_iter().filter(|root| root.folder != EntryId::ROOT).map(|root| root.owner).collect();
        Ok(postponed::finish_for_user(&self.metadata, &caller.credential_check, caller.user, owners).await?)
    }

    pub async fn leave(&self, caller: &Actor, root: SharedRoot) -> Result<()> {
        let actor = self.actor_without_check(&caller.principal, &caller.device, root).await?;
        let actor = actor.ok_or(Error::Refused(Refusal::NotAMember))?;
        let user = caller.principal.user;
        let removed = if root.folder == EntryId::ROOT {
            // Leaving ends the shares inside, as a removal does. Otherwise a member could keep them by leaving first.
            let space = Actor { member: None, ..actor.clone() };
            Box::pin(self.remove_inside(&space, user)).await?;
            self.change_role(&space, root.folder, user, None).await
        } else {
            self.drive.remove_member(&actor, root.folder, user).await
        };
        match removed {
            Err(Error::Refused(Refusal::NotAMember))
                if self.enter(&caller.principal, &caller.device, root).await.is_ok() =>
            {
                return Err(ShareError::Denied(
                    Reason::SharedWithTeam.message("this is shared with a team of yours: only its owner can end that"),
                ));
            }
            result => result?,
        }
        audit(caller, "leave a shared folder", &actor.principal.name, root.folder, None);
        Ok(())
    }

    /// Returns the names of the users from whom the actor may have a share, which may have been given away since. It does
    /// not read their trees.
    pub async fn first_owners(&self, actor: &Actor) -> Result<BTreeMap<UserId, String>> {
        let mut names = BTreeMap::new();
        let mut users = BTreeSet::new();
        for ((owner, _), notes) in self.share_notes(actor.principal.user).await? {
            if let Some(first) = first_share(&notes) {
                names.insert(first.owner, first.owner_name.clone());
            } else {
                users.insert(owner);
            }
        }
        for users in Vec::from_iter(users).chunks(LOOKUPS_MAX) {
            let lookups =
                users.iter().map(|user| self.accounts.principal(*user, actor.principal.credential_check.clone()));
            let principals = try_join_all(lookups).await?;
            names.extend(principals.into_iter().flatten().map(|owner| (owner.user, owner.name)));
        }
        Ok(names)
    }

    /// Returns the folders and files that the actor or their teams are members of, from the owner `owner_filter` or from all
    /// owners. Each appears once, with the highest role.
    pub async fn shared_with(&self, actor: &Actor, owner_filter: Option<UserId>) -> Result<Vec<SharedWithMe>> {
        let mut notes = self.share_notes(actor.principal.user).await?;
        notes.retain(|(owner, _), _| owner_filter.is_none_or(|wanted| wanted == *owner));
        self.resolve_shares(actor, notes).await
    }

    /// Returns the shares that the actor first had from this user, whoever owns them now.
    pub async fn first_shared_by(&self, actor: &Actor, user: UserId) -> Result<Vec<SharedWithMe>> {
        let mut notes = self.share_notes(actor.principal.user).await?;
        notes.retain(|(owner, _), notes| first_share(notes).map_or(*owner, |first| first.owner) == user);
        self.resolve_shares(actor, notes).await
    }

    async fn resolve_shares(
        &self,
        actor: &Actor,
        notes: BTreeMap<(UserId, EntryId), Vec<ShareNote>>,
    ) -> Result<Vec<SharedWithMe>> {
        let mut rows = Vec::new();
        for ((owner, folder), notes) in notes {
            rows.push((SharedRoot { owner, folder }, notes));
        }
        self.finish_departures(&actor.principal, rows.iter().map(|row| row.0).collect()).await?;
        let mut found = Vec::new();
        for rows in rows.chunks(LOOKUPS_MAX) {
            let resolved = try_join_all(rows.iter().map(|row| self.resolve_share(actor, row.0, &row.1))).await?;
            found.extend(resolved.into_iter().flatten());
        }
        Ok(found)
    }

    async fn resolve_share(
        &self,
        actor: &Actor,
        root: SharedRoot,
        notes: &[ShareNote],
    ) -> Result<Option<SharedWithMe>> {
        let is_gone = match self.actor_without_check(&actor.principal, &actor.device, root).await? {
            // A disabled owner may come back.
            None => self.names(BTreeSet::from([root.owner])).await?.is_empty(),
            Some(as_member) => {
                let teams: Vec<UserId> = notes.iter().filter_map(|note| note.team).collect();
                match self.drive.best_membership(&as_member, teams).await? {
                    Membership::Active { name, member, team, top } => {
                        let owner = as_member.principal.name.clone();
                        let actor = with_membership(as_member, team, member.role);
                        let name = if root.folder == EntryId::ROOT { owner.clone() } else { name };
                        let first = first_share(notes).cloned();
                        return Ok(Some(SharedWithMe { root, name, owner, member, actor, top: *top, first }));
                    }
                    Membership::Trashed => false,
                    Membership::NotAMember => true,
                }
            }
        };
        for note in notes {
            if is_gone && note.noted_ms + NOTE_GRACE.as_millis() as u64 <= self.metadata.earliest_ms() {
                self.delete_note(&actor.principal, root, note).await?;
            }
        }
        Ok(None)
    }

    /// Returns `caller` as an actor in the folder, without checking the membership. Returns `None` if the owner was
    /// deleted or disabled.
    async fn actor_without_check(&self, caller: &Principal, device: &str, root: SharedRoot) -> Result<Option<Actor>> {
        let owner = self.accounts.principal(root.owner, caller.credential_check.clone()).await?;
        let member =
            Member { user: caller.user, name: caller.name.clone(), folder: root.folder, team: None, is_manager: false };
        Ok(owner.map(|owner| Actor::for_member(owner, member, device)))
    }

    /// Returns some users with whom the actor can share and whose names begin with the text, whatever its case. An
    /// address finds its users only if it is complete, so that nobody can find out addresses letter by letter.
    pub async fn suggest(&self, actor: &Actor, prefix: &str) -> Result<Vec<String>> {
        let requester = actor.principal.user;
        let typed = prefix.to_owned();
        let read = self.metadata.read_system(move |view| {
            let prefix = folded(&typed);
            let mut users = account::space::people(view)?;
            users.retain(|user| folded(&user.name).starts_with(&prefix));
            users.extend(address::holders(view, &typed)?);
            Ok(users)
        });
        let users: Vec<UserRecord> = read.await?;
        let others = users.into_iter().filter(|user| user.enabled && user.id != requester);
        let names: BTreeSet<String> = others.map(|user| user.name).collect();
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

    /// Finds a person by name or by mail address. The name of a member of the entry always stands for that member, so
    /// that whoever is listed can get another role or be removed.
    async fn person(&self, actor: &Actor, entry: EntryId, typed: &str) -> Result<UserRecord> {
        let typed = typed.to_owned();
        let candidates = self.metadata.read_system(move |view| Candidates::read(view, &typed)).await?;
        if let Some(named) = &candidates.named
            && !candidates.holders.is_empty()
            && self.drive.members(actor, entry).await?.iter().any(|(member, _)| *member == named.id)
        {
            return Ok(named.clone());
        }
        let person = candidates.only().map_err(ShareError::Invalid)?;
        Ok(person.ok_or(Error::Refused(Refusal::NoSuchUser))?)
    }
}

/// Returns the actor with the membership that admits them: that of `team`, or their own if it is `None`.
fn with_membership(actor: Actor, team: Option<UserId>, role: MemberRole) -> Actor {
    let is_manager = role == MemberRole::Manager;
    Actor { member: actor.member.map(|member| Member { team, is_manager, ..member }), ..actor }
}

pub(super) fn audit(actor: &Actor, action: &'static str, other: &str, folder: EntryId, role: Option<MemberRole>) {
    let user = actor.admin.as_deref().unwrap_or(actor.user_name());
    let acts_as_space = actor.admin.is_some() || actor.acting_as_owner.is_some();
    let space = acts_as_space.then_some(actor.principal.name.as_str());
    let role = role.map(tracing::field::debug);
    tracing::info!(target: "onggi::audit", %user, space, action, other, folder = folder.0, role, "shared folder");
}
