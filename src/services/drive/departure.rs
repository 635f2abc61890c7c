//! Ends people's shares inside a space when they lose the space through a team (docs/files/teams.md). This module
//! decides who loses which shares. Its callers change the team or the space's members, and `postponed` finishes the
//! work for a space that was unavailable.
//!
//! Invariant: whoever is still a member of the space, in person or through another team, keeps their shares.

pub(crate) mod postponed;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use onggi_cluster::id::{BucketId, EntryId, UserId};
use onggi_cluster::metadata::account::team::TeamChange;
use onggi_cluster::metadata::account::{query, team};
use onggi_cluster::metadata::bucket;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::tree::command::{PathOrigin, TreeChange};
use onggi_cluster::metadata::tree::{self, Author};
use tokio::time::{Instant, timeout_at};

use super::{bucket_names, space};
use crate::error::{Error, Result};
use crate::metadata_access::MetadataAccess;
use crate::{CredentialCheck, Principal};

/// How long a change of a team waits for the shares in its spaces to end. The limit applies once before the change and
/// once after it.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The most spaces whose shares are ended concurrently.
const CONCURRENT_SPACES: usize = 32;

/// People who are about to leave some teams.
pub(crate) struct Departure {
    leavers: Leavers,
    /// The teams that the people join with the same change.
    joined: Vec<UserId>,
    spaces: Vec<NotedSpace>,
}

/// A space of which some of the teams may be members. It was found through the teams' notes of their shares, and a note
/// can remain after its share has ended.
struct NotedSpace {
    owner: Principal,
    teams: Vec<UserId>,
}

/// People who lose what some teams give them.
struct Leavers {
    metadata: MetadataAccess,
    teams: Vec<UserId>,
    /// The ids whose shares may end: the people, and the team itself if it leaves a space.
    grantees: BTreeSet<UserId>,
}

/// The member records of a space.
#[derive(Default)]
struct Members {
    space_members: BTreeSet<UserId>,
    folder_shares: Vec<(BucketId, EntryId, UserId)>,
}

impl Departure {
    /// Prepares the departure of `users` from `teams`.
    pub async fn from_teams(
        metadata: &MetadataAccess,
        check: CredentialCheck,
        teams: Vec<UserId>,
        users: Vec<UserId>,
    ) -> Result<Self> {
        let team_ids = teams.clone();
        let read = metadata.read_system(move |view| {
            let mut teams_by_owner = BTreeMap::<UserId, Vec<UserId>>::new();
            for id in &team_ids {
                for note in team::shares(view, *id)?.into_iter().filter(|note| note.folder == EntryId::ROOT) {
                    teams_by_owner.entry(note.by).or_default().push(*id);
                }
            }
            let mut spaces = Vec::new();
            for (owner, teams) in teams_by_owner {
                let owner = query::user(view, owner)?.map(|space| Principal::new(space, check.clone()));
                spaces.extend(owner.map(|owner| NotedSpace { owner, teams }));
            }
            Ok(spaces)
        });
        let spaces = read.await?;
        let leavers = Leavers { metadata: metadata.clone(), teams, grantees: users.into_iter().collect() };
        Ok(Self { leavers, joined: Vec::new(), spaces })
    }

    /// Sets the teams that the people join in the same change, so that those who move between two teams of a space keep
    /// their shares.
    pub fn with_joined_teams(self, joined: Vec<UserId>) -> Self {
        Self { joined, ..self }
    }

    /// Runs `change`, and ends the shares both before and after it. Ending them before lets an interrupted departure be
    /// repeated. Ending them after is needed because each of two concurrent departures may have seen the other's team
    /// as a reason to keep them.
    pub async fn run_with(&self, change: impl Future<Output = Result<()>>) -> Result<()> {
        let finished = Box::pin(self.end_or_postpone(self.spaces.iter().collect(), &self.joined)).await?;
        change.await?;
        Box::pin(self.end_or_postpone(finished, &[])).await.map(drop)
    }

    /// Ends the shares in each space, and records a postponed departure for each space that fails or is too slow.
    /// Returns the spaces in which the shares have ended. Before format level 4, nothing can be postponed.
    async fn end_or_postpone<'a>(
        &self,
        spaces: Vec<&'a NotedSpace>,
        joining: &[UserId],
    ) -> Result<Vec<&'a NotedSpace>> {
        let Leavers { metadata, grantees, .. } = &self.leavers;
        if metadata.level() < TeamChange::DEPARTURES_LEVEL {
            for space in &spaces {
                self.leavers.end_shares_if_member(&space.owner, joining).await?;
            }
            return Ok(spaces);
        }
        let deadline = Instant::now() + WAIT_MAX;
        let mut finished = Vec::new();
        for batch in spaces.chunks(CONCURRENT_SPACES) {
            let mut attempts = Vec::new();
            for space in batch {
                attempts.push(timeout_at(deadline, self.leavers.end_shares_if_member(&space.owner, joining)));
            }
            for (space, attempt) in batch.iter().zip(join_all(attempts).await) {
                if matches!(attempt, Ok(Ok(()))) {
                    finished.push(*space);
                } else {
                    postponed::note(metadata, &space.owner, &space.teams, grantees).await?;
                }
            }
        }
        Ok(finished)
    }
}

/// Runs the `removal` of a team from a space, and ends the shares around it as `Departure::run_with` does. Nothing is
/// postponed, because the removal needs the same group as the shares.
pub(crate) async fn around_removal(
    metadata: &MetadataAccess,
    space: &Principal,
    team: UserId,
    removal: impl Future<Output = Result<()>>,
) -> Result<()> {
    if !members(metadata, space).await?.space_members.contains(&team) {
        return removal.await;
    }
    // Finish the postponed departures first. After the removal, nothing shows that those who left the team earlier were
    // members of the space.
    Box::pin(postponed::finish_in_space(metadata, space)).await?;
    let people = metadata.read_system(move |view| team::members(view, team, usize::MAX)).await?;
    let grantees = people.into_iter().chain([team]).collect();
    let leavers = Leavers { metadata: metadata.clone(), teams: vec![team], grantees };
    Box::pin(leavers.end_shares(space, members(metadata, space).await?, &[])).await?;
    removal.await?;
    Box::pin(leavers.end_shares(space, members(metadata, space).await?, &[])).await
}

impl Leavers {
    /// Ends the shares if one of the teams is a member of the space. The member record of a deleted team counts too.
    async fn end_shares_if_member(&self, space: &Principal, joining: &[UserId]) -> Result<()> {
        let members = members(&self.metadata, space).await?;
        if self.teams.iter().any(|team| members.space_members.contains(team)) {
            self.end_shares(space, members, joining).await?;
        }
        Ok(())
    }

    async fn end_shares(&self, space: &Principal, mut members: Members, joining: &[UserId]) -> Result<()> {
        members.space_members.retain(|member| !self.teams.contains(member));
        for (bucket, folder, user) in members.folder_shares {
            if !self.grantees.contains(&user) || members.space_members.contains(&user) {
                continue;
            }
            let teams = self.metadata.read_system(move |view| team::teams_of(view, user)).await?;
            if !teams.iter().map(|(team, _)| team).chain(joining).any(|team| members.space_members.contains(team)) {
                self.end_share(space, bucket, folder, user).await?;
            }
        }
        Ok(())
    }

    async fn end_share(&self, space: &Principal, bucket: BucketId, folder: EntryId, user: UserId) -> Result<()> {
        let author = Author { user: space.user, device: String::new() };
        let change = TreeChange::RemoveMember { folder, user };
        let change =
            OwnerChange::Tree { origin: PathOrigin::Root, bucket, author, quota_bytes: space.quota_bytes, change };
        match self.metadata.commit(&space.credential_check, space.owner_key(), change).await {
            Err(Error::Refused(Refusal::NotAMember)) => return Ok(()),
            ended => ended?,
        };
        tracing::info!(target: "onggi::audit", space = %space.name, member = user.0, folder = folder.0, "a share has ended with a team");
        Ok(())
    }
}

async fn members(metadata: &MetadataAccess, principal: &Principal) -> Result<Members> {
    let owner = principal.owner_key();
    let names = bucket_names(principal);
    let read = metadata.read_owner(owner, move |view| {
        let mut members = Members::default();
        for name in &names {
            let Some(found) = bucket::query::bucket(view, owner, name)? else { continue };
            for (folder, grantee) in tree::query::all_members(view, space(owner, found.id))? {
                if folder == EntryId::ROOT {
                    members.space_members.insert(grantee);
                } else {
                    members.folder_shares.push((found.id, folder, grantee));
                }
            }
        }
        Ok(members)
    });
    read.await
}
