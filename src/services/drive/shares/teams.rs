//! Shares with teams. A team is a member like a user, under its own id (docs/files/teams.md). This module also reads
//! the notes by which people find what is shared with them or their teams.
//!
//! Invariant: every team that is a member has a note, because the note is written first.

use std::collections::{BTreeMap, BTreeSet};

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::account::team::{self, TeamChange};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::query::shared_folder::{self, Shared};
use onggi_cluster::metadata::tree::{FirstShare, MemberRole};

use super::members::audit;
use super::{FolderMember, Result, ShareService, SharedRoot};
use crate::accounts::teams::TeamService;
use crate::drive::actor::Actor;
use crate::drive::departure;
use crate::{Error, Principal};

const SUGGESTIONS_MAX: usize = 10;

type Names = BTreeMap<UserId, String>;

/// A hint that a folder may be shared with a user. It gives no access.
pub(super) struct ShareNote {
    /// The team that the note belongs to. `None` if it is the user's own note.
    pub(super) team: Option<UserId>,
    pub(super) noted_ms: u64,
    first: Option<FirstShare>,
}

/// Returns where a share was before its folder was given away, if one of its notes says so.
pub(super) fn first_share(notes: &[ShareNote]) -> Option<&FirstShare> {
    notes.iter().find_map(|note| note.first.as_ref())
}

impl ShareService {
    /// Shares an entry with a team and notifies its members, or changes the team's role.
    pub async fn set_team(&self, actor: &Actor, at: At, name: &str, role: MemberRole) -> Result<FolderMember> {
        let folder = self.drive.entry(actor, at).await?.record.id;
        let team = self.teams().by_name(name).await?;
        self.check_shareable(actor, folder, role).await?;
        let note = TeamChange::NoteShare { team: team.id, by: actor.principal.user, folder, first: None };
        self.metadata.commit_system(SystemChange::ChangeTeam(note)).await?;
        let should_notify = self.mail.has_server()
            && self.drive.members(actor, folder).await?.iter().all(|(grantee, _)| *grantee != team.id);
        self.change_role(actor, folder, team.id, Some(role)).await?;
        audit(actor, "add a team", &team.name, folder, Some(role));
        if should_notify {
            self.notify_team(actor, folder, team.id).await;
        }
        let stored = self.drive.members(actor, folder).await?.into_iter().find(|(grantee, _)| *grantee == team.id);
        let (id, member) = stored.ok_or(Error::Refused(Refusal::NotAMember))?;
        Ok(FolderMember { id, name: team.name, is_team: true, member })
    }

    /// Removes a team from an entry's members. A team that is removed from a whole space also loses its shares inside
    /// the space, and so do its members.
    pub async fn remove_team(&self, actor: &Actor, at: At, name: &str) -> Result<()> {
        let folder = self.drive.entry(actor, at).await?.record.id;
        let team = self.teams().by_name(name).await?;
        let removal = self.change_role(actor, folder, team.id, None);
        if folder == EntryId::ROOT {
            // Fails unless the actor may change the members, and the space keeps a manager.
            self.successor(actor, team.id).await?;
            departure::around_removal(&self.metadata, &actor.principal, team.id, removal).await?;
        } else {
            removal.await?;
        }
        audit(actor, "remove a team", &team.name, folder, None);
        Ok(())
    }

    /// Returns some teams whose names begin with the text, whatever its case.
    pub async fn suggest_teams(&self, prefix: &str) -> Result<Vec<String>> {
        let prefix = prefix.to_lowercase();
        let names = self.teams().list().await?.into_iter().map(|team| team.name);
        Ok(names.filter(|name| name.to_lowercase().starts_with(&prefix)).take(SUGGESTIONS_MAX).collect())
    }

    /// Returns the names for those ids that belong to a team.
    pub async fn team_names(&self, ids: BTreeSet<UserId>) -> Result<Names> {
        if ids.is_empty() {
            return Ok(BTreeMap::new());
        }
        let names = self.metadata.read_system(move |view| {
            let mut names = BTreeMap::new();
            for id in &ids {
                names.extend(team::team(view, *id)?.map(|team| (team.id, team.name)));
            }
            Ok(names)
        });
        Ok(names.await?)
    }

    /// Returns the names of the users among the ids, and the names of the teams. Deleted users and teams are in neither
    /// map.
    pub async fn users_and_teams(&self, ids: BTreeSet<UserId>) -> Result<(Names, Names)> {
        if ids.is_empty() {
            return Ok((Names::new(), Names::new()));
        }
        futures::try_join!(self.names(ids.clone()), self.team_names(ids))
    }

    pub(super) fn teams(&self) -> TeamService {
        TeamService::new(self.metadata.clone())
    }

    /// Returns the notes of the user and of their teams, by owner and folder. The user's own folders are left out.
    pub(super) async fn share_notes(&self, user: UserId) -> crate::Result<BTreeMap<(UserId, EntryId), Vec<ShareNote>>> {
        let owner_key = user.owner_key();
        let own = self.metadata.read_owner(owner_key, move |view| shared_folder::shared(view, owner_key));
        let team_notes = self.metadata.read_system(move |view| {
            let mut rows: Vec<(Option<UserId>, Shared)> = Vec::new();
            for (id, _) in team::teams_of(view, user)? {
                rows.extend(team::shares(view, id)?.into_iter().map(|row| (Some(id), row)));
            }
            Ok(rows)
        });
        let (own, team_notes) = futures::try_join!(own, team_notes)?;
        let mut notes = BTreeMap::<(UserId, EntryId), Vec<ShareNote>>::new();
        for (team, row) in own.into_iter().map(|row| (None, row)).chain(team_notes) {
            if row.by != user {
                // The giver may be in the team, but never had the folder as a share.
                let first = row.first.filter(|first| first.owner != user);
                notes.entry((row.by, row.folder)).or_default().push(ShareNote { team, noted_ms: row.noted_ms, first });
            }
        }
        Ok(notes)
    }

    /// Deletes a note of the user, unless it was renewed.
    pub(super) async fn delete_note(&self, principal: &Principal, root: SharedRoot, note: &ShareNote) -> Result<()> {
        let by = root.owner;
        let folder = root.folder;
        let noted_ms = note.noted_ms;
        let forgotten = match note.team {
            None => {
                let forget = OwnerChange::ForgetShared { by, folder, noted_ms };
                self.metadata.commit(&principal.credential_check, principal.user.owner_key(), forget)
            }
            Some(team) => {
                let forget = TeamChange::ForgetShare { team, by, folder, noted_ms };
                self.metadata.commit_system(SystemChange::ChangeTeam(forget))
            }
        };
        forgotten.await?;
        Ok(())
    }
}
