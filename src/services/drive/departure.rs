//! Ends people's shares inside a space when they lose the space through a team (docs/files/teams.md).
//! Owns: who loses which shares. Does not own: the change of the team or of the space's members.
//! Invariant: whoever is still a member of the space, in person or through another team, keeps their shares.

use std::collections::BTreeSet;

use onggi_cluster::id::{BucketId, EntryId, UserId};
use onggi_cluster::metadata::account::{query, team};
use onggi_cluster::metadata::bucket;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::tree::command::TreeChange;
use onggi_cluster::metadata::tree::{self, Author};

use super::{bucket_names, space};
use crate::Principal;
use crate::error::{Error, Result};
use crate::metadata_access::MetadataAccess;

/// People who are about to lose what some teams give them.
pub(crate) struct Departure {
    metadata: MetadataAccess,
    teams: Vec<UserId>,
    /// The teams that the people join with the same change.
    joined: Vec<UserId>,
    /// The people, and a team that leaves a space itself.
    holders: BTreeSet<UserId>,
    /// The spaces of which one of the teams is a member.
    spaces: Vec<Principal>,
}

/// The member records of a space.
#[derive(Default)]
struct Members {
    of_space: BTreeSet<UserId>,
    inside: Vec<(BucketId, EntryId, UserId)>,
}

impl Departure {
    /// The users leave these teams.
    pub async fn from_teams(metadata: &MetadataAccess, teams: Vec<UserId>, users: Vec<UserId>) -> Result<Self> {
        let asked = teams.clone();
        let read = metadata.read_system(move |view| {
            let mut owners = BTreeSet::new();
            for id in &asked {
                let notes = team::shares(view, *id)?.into_iter();
                owners.extend(notes.filter(|note| note.folder == EntryId::ROOT).map(|note| note.by));
            }
            let mut spaces = Vec::new();
            for owner in owners {
                spaces.extend(query::user(view, owner)?.map(|space| Principal::new(space, String::new())));
            }
            Ok(spaces)
        });
        let noted = read.await?;
        Self::new(metadata, teams, users, noted).await
    }

    /// The team is removed from this space.
    pub async fn from_space(metadata: &MetadataAccess, space: &Principal, team: UserId) -> Result<Self> {
        let mut holders = metadata.read_system(move |view| team::members(view, team, usize::MAX)).await?;
        holders.push(team);
        Self::new(metadata, vec![team], holders, vec![space.clone()]).await
    }

    async fn new(
        metadata: &MetadataAccess,
        teams: Vec<UserId>,
        holders: Vec<UserId>,
        noted: Vec<Principal>,
    ) -> Result<Self> {
        let mut spaces = Vec::new();
        // A note outlasts its share.
        for space in noted {
            let members = members(metadata, &space).await?;
            if teams.iter().any(|team| members.of_space.contains(team)) {
                spaces.push(space);
            }
        }
        Ok(Self {
            metadata: metadata.clone(),
            teams,
            joined: Vec::new(),
            holders: holders.into_iter().collect(),
            spaces,
        })
    }

    /// Lets those who move between two teams of a space keep their shares.
    pub fn joining(self, joined: Vec<UserId>) -> Self {
        Self { joined, ..self }
    }

    /// Ends the shares before the change, so that an interrupted departure can be repeated. Ends them again after it,
    /// because each of two departures at once may have seen the other's team as a reason to keep them.
    pub async fn around(&self, change: impl Future<Output = Result<()>>) -> Result<()> {
        Box::pin(self.end_shares(&self.joined)).await?;
        change.await?;
        Box::pin(self.end_shares(&[])).await
    }

    async fn end_shares(&self, joining: &[UserId]) -> Result<()> {
        for space in &self.spaces {
            let mut members = members(&self.metadata, space).await?;
            members.of_space.retain(|member| !self.teams.contains(member));
            for (bucket, folder, user) in members.inside {
                if !self.holders.contains(&user) || members.of_space.contains(&user) {
                    continue;
                }
                let teams = self.metadata.read_system(move |view| team::teams_of(view, user)).await?;
                if !teams.iter().map(|(team, _)| team).chain(joining).any(|team| members.of_space.contains(team)) {
                    self.end_share(space, bucket, folder, user).await?;
                }
            }
        }
        Ok(())
    }

    async fn end_share(&self, space: &Principal, bucket: BucketId, folder: EntryId, user: UserId) -> Result<()> {
        let author = Author { user: space.user, device: String::new() };
        let change = TreeChange::RemoveMember { folder, user };
        let change = OwnerChange::Tree { bucket, author, quota_bytes: space.quota_bytes, change };
        match self.metadata.commit(space.owner_key(), change).await {
            Err(Error::Refused(Refusal::NotAMember)) => return Ok(()),
            ended => ended?,
        };
        tracing::info!(target: "onggi::audit", space = %space.name, member = user.0, folder = folder.0, "a share has ended with a team");
        Ok(())
    }
}

async fn members(metadata: &MetadataAccess, of: &Principal) -> Result<Members> {
    let owner = of.owner_key();
    let names = bucket_names(of);
    let read = metadata.read_owner(owner, move |view| {
        let mut members = Members::default();
        for name in &names {
            let Some(found) = bucket::query::bucket(view, owner, name)? else { continue };
            for (folder, holder) in tree::query::all_members(view, space(owner, found.id))? {
                if folder == EntryId::ROOT {
                    members.of_space.insert(holder);
                } else {
                    members.inside.push((found.id, folder, holder));
                }
            }
        }
        Ok(members)
    });
    read.await
}
