//! Teams are named sets of users with whom folders and buckets are shared (docs/internals/authorization.md). This
//! module enforces their limits, decides which memberships a directory may change, and keeps the share notes through
//! which members find shared folders. The member records of trees and bucket policies decide what a team may access.
//! Cost: creating a team is linear in all teams, changing a user's teams is linear in that user's teams, and
//! `NoteShare` is linear in the user's notes for the team. `DeleteTeam` handles one batch of members and of notes
//! (`Draft::batch_size`). Lists are linear.
//! Invariant: no user ever has the number of a team. `team_member`, `user_team` and the count of members agree.

use std::collections::BTreeMap;

use super::ClusterRecord;
use super::departure::{self, DepartureRecord};
use crate::apply::{Decision, Draft};
use crate::backup;
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::{EntryId, UserId};
use crate::key::{self, Key, SystemKey, SystemSpace};
use crate::outcome::{Outcome, Refusal};
use crate::replication::query::rows;
use crate::tree::query::shared_folder::Shared;
use crate::tree::{FirstShare, SharedRecord};
use crate::view::{MetadataView, first_keys, record};

const TEAMS_MAX: usize = 10_000;
const MEMBERS_MAX: u64 = 10_000;
/// The most teams of one user. A request for a shared folder reads all teams of its user.
const TEAMS_PER_USER_MAX: usize = 200;
/// The most entries that one user may share with one team, so that nobody can flood the team's list.
const SHARES_PER_USER_MAX: usize = 1_000;
/// The most unused teams that the first command of a restore deletes.
const UNUSED_MAX: u64 = 1_000;

/// A team's name with its folded form, `key`, which the proposer computes. Names with equal keys count as the same
/// name.
#[derive(Clone, Debug, PartialEq, Eq, Field)]
pub struct TeamName {
    pub name: String,
    pub key: String,
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("team record")]
pub struct TeamRecord {
    pub id: UserId,
    pub name: String,
    pub key: String,
    pub created_ms: u64,
    /// Whether the team was created for the group of a directory or identity provider that has exactly this name.
    pub is_from_group: bool,
    pub members: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("team member record")]
pub struct TeamMemberRecord {
    /// Whether the membership comes from a group, and so ends when the user leaves the group. Otherwise an admin added
    /// the user.
    pub is_from_group: bool,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum TeamChange {
    #[tag(0, level = 3)]
    CreateTeam { name: TeamName },
    /// Deletes the team. Member records in trees and pinned ids in policies remain, but no longer give anybody access.
    #[tag(1, level = 3)]
    DeleteTeam { team: UserId },
    /// Adds the user to the team. A membership that came from a group no longer depends on the group.
    #[tag(2, level = 3)]
    AddToTeam { team: UserId, user: UserId },
    #[tag(3, level = 3)]
    RemoveFromTeam { team: UserId, user: UserId },
    /// Synchronizes the user's teams with `groups`, the complete list of the user's groups (see `plan`).
    #[tag(4, level = 3)]
    FollowGroups { user: UserId, groups: Vec<TeamName> },
    /// Like `OwnerChange::NoteShared`, for a team.
    #[tag(5, level = 3, omits(first))]
    #[tag(196, level = 4, unwraps(first))]
    NoteShare { team: UserId, by: UserId, folder: EntryId, first: Option<FirstShare> },
    /// Removes the share note, unless it was renewed since `noted_ms`.
    #[tag(6, level = 3)]
    ForgetShare { team: UserId, by: UserId, folder: EntryId, noted_ms: u64 },
    /// Creates the `missing` teams of these groups, without members.
    #[tag(7, level = 3)]
    CreateForGroups { groups: Vec<TeamName> },
    /// These users are about to leave the team, and may still have shares inside the space.
    #[tag(8, level = 4 as DEPARTURES_LEVEL)]
    NoteDepartures { space: UserId, team: UserId, users: Vec<UserId> },
    /// Removes the notes, except those that were renewed.
    #[tag(9, level = 4)]
    ForgetDepartures { departures: Vec<DepartureRecord> },
}

/// The changes that make a user's teams match the user's groups.
#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    pub leave: Vec<UserId>,
    pub join: Vec<UserId>,
    pub create: Vec<TeamName>,
}

// ---- queries ----

pub fn team(view: &dyn MetadataView, team: UserId) -> Result<Option<TeamRecord>> {
    record(view, &SystemSpace.team(team))
}

pub fn team_by_key(view: &dyn MetadataView, key: &str) -> Result<Option<TeamRecord>> {
    match record::<UserId>(view, &SystemSpace.team_name(key))? {
        Some(found) => team(view, found),
        None => Ok(None),
    }
}

/// Returns all teams, ordered by number.
pub fn teams(view: &dyn MetadataView) -> Result<Vec<TeamRecord>> {
    rows(view, &SystemSpace.teams(), usize::MAX, |_, value| Ok(TeamRecord::from_bytes(value)?))
}

/// Returns the first `limit` members of a team, ordered by number.
pub fn members(view: &dyn MetadataView, team: UserId, limit: usize) -> Result<Vec<UserId>> {
    rows(view, &SystemSpace.team_members(team), limit, |key, _| match key {
        Key::System(SystemKey::TeamMember { user, .. }) => Ok(user),
        other => Err(key::out_of_place(&other)),
    })
}

pub fn membership(view: &dyn MetadataView, team: UserId, user: UserId) -> Result<Option<TeamMemberRecord>> {
    record(view, &SystemSpace.user_team(user, team))
}

/// Returns the teams of a user, ordered by number.
pub fn teams_of(view: &dyn MetadataView, user: UserId) -> Result<Vec<(UserId, TeamMemberRecord)>> {
    rows(view, &SystemSpace.user_teams(user), usize::MAX, |key, value| match key {
        Key::System(SystemKey::UserTeam { team, .. }) => Ok((team, TeamMemberRecord::from_bytes(value)?)),
        other => Err(key::out_of_place(&other)),
    })
}

/// Returns the folders and files that have a share note for the team.
pub fn shares(view: &dyn MetadataView, team: UserId) -> Result<Vec<Shared>> {
    rows(view, &SystemSpace.team_shares(team), usize::MAX, |key, value| match key {
        Key::System(SystemKey::TeamShare { by, folder, .. }) => {
            let SharedRecord { noted_ms, first } = SharedRecord::from_bytes(value)?;
            Ok(Shared { by, folder, noted_ms, first })
        }
        other => Err(key::out_of_place(&other)),
    })
}

/// Computes which teams the user must leave, join or create to match `groups`. A group is skipped if its name belongs
/// to another team or a limit is reached, so that the sign-in does not fail.
pub fn plan(view: &dyn MetadataView, user: UserId, groups: &[TeamName]) -> Result<Plan> {
    let mut found = BTreeMap::new();
    let mut missing = BTreeMap::new();
    for group in groups {
        match team_by_key(view, &group.key)? {
            // To a provider, another spelling may be another group.
            Some(team) if team.is_from_group && team.name == group.name => {
                found.insert(team.id, team.members);
            }
            Some(_) => {}
            None => {
                missing.entry(group.key.as_str()).or_insert(group);
            }
        }
    }
    let mut plan = Plan::default();
    let mut free = TEAMS_PER_USER_MAX;
    for (team, member) in teams_of(view, user)? {
        if found.remove(&team).is_none() && member.is_from_group {
            plan.leave.push(team)
        } else {
            free = free.saturating_sub(1);
        }
    }
    plan.join.extend(found.into_iter().filter(|(_, members)| *members < MEMBERS_MAX).map(|(team, _)| team).take(free));
    if !missing.is_empty() {
        let free = (free - plan.join.len()).min(teams_left(view)?);
        plan.create.extend(missing.into_values().take(free).cloned());
    }
    Ok(plan)
}

/// Returns the groups whose names no team has, as far as teams can still be created.
pub fn missing(view: &dyn MetadataView, groups: &[TeamName]) -> Result<Vec<TeamName>> {
    let mut by_key = BTreeMap::new();
    for group in groups {
        if team_by_key(view, &group.key)?.is_none() {
            by_key.entry(group.key.as_str()).or_insert(group);
        }
    }
    let free = if by_key.is_empty() { 0 } else { teams_left(view)? };
    Ok(by_key.into_values().take(free).cloned().collect())
}

/// Returns how many teams can still be created.
fn teams_left(view: &dyn MetadataView) -> Result<usize> {
    Ok(TEAMS_MAX - first_keys(view, &SystemSpace.teams(), TEAMS_MAX)?.len())
}

// ---- decisions ----

pub(crate) fn change(draft: &mut Draft<'_>, change: &TeamChange) -> Decision<Outcome> {
    match change {
        TeamChange::CreateTeam { name } => {
            if draft.exists(&SystemSpace.team_name(&name.key))? {
                return Err(Refusal::TeamExists.into());
            }
            if teams_left(draft.view())? == 0 {
                return Err(Refusal::TooManyTeams { max: TEAMS_MAX as u64 }.into());
            }
            create(draft, name, false)?;
        }
        TeamChange::DeleteTeam { team } => return delete(draft, *team),
        TeamChange::AddToTeam { team, user } => {
            check_user(draft, *user)?;
            let current = teams_of(draft.view(), *user)?;
            if current.len() >= TEAMS_PER_USER_MAX && current.iter().all(|(other, _)| other != team) {
                return Err(Refusal::InTooManyTeams { max: TEAMS_PER_USER_MAX as u64 }.into());
            }
            join(draft, *team, *user, false)?;
        }
        TeamChange::RemoveFromTeam { team, user } => leave(draft, *team, *user)?,
        TeamChange::FollowGroups { user, groups } => sync_with_groups(draft, *user, groups)?,
        TeamChange::NoteShare { team, by, folder, first } => note_share(draft, *team, *by, *folder, first.as_ref())?,
        TeamChange::ForgetShare { team, by, folder, noted_ms } => {
            let key = SystemSpace.team_share(*team, *by, *folder);
            if draft.get::<SharedRecord>(&key)?.is_some_and(|note| note.noted_ms == *noted_ms) {
                draft.delete(key);
            }
        }
        TeamChange::CreateForGroups { groups } => {
            let names = missing(draft.view(), groups)?;
            for name in &names {
                create(draft, name, true)?;
            }
        }
        TeamChange::NoteDepartures { space, team, users } => departure::note(draft, *space, *team, users),
        TeamChange::ForgetDepartures { departures } => departure::forget(draft, departures)?,
    }
    Ok(Outcome::Done)
}

/// Frees the `taken` numbers after root's for a restore. Refused unless all are those of unused teams of groups, which a
/// new cluster with a directory creates by itself.
pub(crate) fn free_numbers(draft: &mut Draft<'_>, taken: u64) -> Decision<()> {
    let all = if taken <= UNUSED_MAX { teams(draft.view())? } else { Vec::new() };
    if all.len() as u64 != taken {
        return Err(Refusal::ClusterInUse.into());
    }
    for team in &all {
        if !team.is_from_group || team.members > 0 || !shares(draft.view(), team.id)?.is_empty() {
            return Err(Refusal::ClusterInUse.into());
        }
    }
    for team in &all {
        draft.delete(SystemSpace.team_name(&team.key));
        draft.delete(SystemSpace.team(team.id));
    }
    Ok(())
}

/// Removes a user who is being deleted from all teams.
pub(super) fn leave_all(draft: &mut Draft<'_>, user: UserId) -> Decision<()> {
    for (team, _) in teams_of(draft.view(), user)? {
        leave(draft, team, user)?;
    }
    Ok(())
}

fn check_user(draft: &Draft<'_>, user: UserId) -> Decision<()> {
    if super::space::is_person(draft.view(), user)? { Ok(()) } else { Err(Refusal::NoSuchUser.into()) }
}

fn existing(draft: &Draft<'_>, id: UserId) -> Decision<TeamRecord> {
    Ok(team(draft.view(), id)?.ok_or(Refusal::NoSuchTeam)?)
}

fn create(draft: &mut Draft<'_>, name: &TeamName, is_from_group: bool) -> Decision<UserId> {
    backup::check_not_restoring(draft)?;
    let mut cluster: ClusterRecord = draft.get(&SystemSpace.cluster())?.ok_or(Refusal::NoSuchUser)?;
    cluster.last_user += 1;
    draft.put(SystemSpace.cluster(), &cluster);
    let id = UserId(cluster.last_user);
    let created_ms = draft.time_ms;
    let TeamName { name, key } = name.clone();
    draft.put(SystemSpace.team_name(&key), &id);
    draft.put(SystemSpace.team(id), &TeamRecord { id, name, key, created_ms, is_from_group, members: 0 });
    Ok(id)
}

/// Deletes a team in batches. The members are removed first, so that access ends before the share notes are deleted.
fn delete(draft: &mut Draft<'_>, id: UserId) -> Decision<Outcome> {
    let key = existing(draft, id)?.key;
    let batch = members(draft.view(), id, draft.batch_size())?;
    for user in &batch {
        leave(draft, id, *user)?;
    }
    if batch.len() == draft.batch_size() || !draft.delete_batch(&SystemSpace.team_shares(id))? {
        return Ok(Outcome::Unfinished);
    }
    draft.delete(SystemSpace.team_name(&key));
    draft.delete(SystemSpace.team(id));
    Ok(Outcome::Done)
}

fn join(draft: &mut Draft<'_>, id: UserId, user: UserId, is_from_group: bool) -> Decision<()> {
    let team = existing(draft, id)?;
    if membership(draft.view(), id, user)?.is_none() {
        if team.members >= MEMBERS_MAX {
            return Err(Refusal::TeamFull { max: MEMBERS_MAX }.into());
        }
        draft.put(SystemSpace.team(id), &TeamRecord { members: team.members + 1, ..team });
        draft.put_mark(SystemSpace.team_member(id, user));
    }
    draft.put(SystemSpace.user_team(user, id), &TeamMemberRecord { is_from_group });
    Ok(())
}

fn leave(draft: &mut Draft<'_>, id: UserId, user: UserId) -> Decision<()> {
    let team = existing(draft, id)?;
    if membership(draft.view(), id, user)?.is_none() {
        return Err(Refusal::NotInTeam.into());
    }
    draft.put(SystemSpace.team(id), &TeamRecord { members: team.members.saturating_sub(1), ..team });
    draft.delete(SystemSpace.team_member(id, user));
    draft.delete(SystemSpace.user_team(user, id));
    Ok(())
}

fn sync_with_groups(draft: &mut Draft<'_>, user: UserId, groups: &[TeamName]) -> Decision<()> {
    check_user(draft, user)?;
    let plan = plan(draft.view(), user, groups)?;
    for team in plan.leave {
        leave(draft, team, user)?;
    }
    for team in plan.join {
        join(draft, team, user, true)?;
    }
    for name in plan.create {
        let team = create(draft, &name, true)?;
        join(draft, team, user, true)?;
    }
    Ok(())
}

fn note_share(
    draft: &mut Draft<'_>,
    team: UserId,
    by: UserId,
    folder: EntryId,
    first: Option<&FirstShare>,
) -> Decision<()> {
    existing(draft, team)?;
    let key = SystemSpace.team_share(team, by, folder);
    let others = SystemSpace.team_shares_by(team, by);
    if !draft.exists(&key)? && first_keys(draft.view(), &others, SHARES_PER_USER_MAX)?.len() == SHARES_PER_USER_MAX {
        return Err(Refusal::TooManyEntries { limit: SHARES_PER_USER_MAX as u64 }.into());
    }
    let note = SharedRecord::renewed(draft.get(&key)?, draft.time_ms, first);
    draft.put(key, &note);
    Ok(())
}

#[cfg(test)]
mod team_test;
