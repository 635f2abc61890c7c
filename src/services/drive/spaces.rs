//! Roles in team spaces, and members who act in the name of a space (docs/internals/authorization.md). `shares::spaces`
//! manages the spaces and their members, and `access` decides what a role allows in S3.
//!
//! Invariant: a member changes something in the name of a space only while they have the role for it, which
//! `as_owner` adds to the `CredentialCheck`.

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::bucket;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::{self, MemberRole};

use super::actor::Actor;
use super::links::role_rank;
use super::{DriveService, bucket_names, space};
use crate::Principal;
use crate::accounts::teams::TeamService;
use crate::error::{Error, Result};
use crate::metadata_access::MetadataAccess;

/// Returns the highest role that a user or their teams have on the whole drive whose bucket has one of these names. A
/// person's drive has no such members.
pub(crate) async fn role_in(
    metadata: &MetadataAccess,
    (owner, names): (UserId, Vec<String>),
    user: UserId,
) -> Result<Option<MemberRole>> {
    let teams = TeamService::new(metadata.clone());
    let owner = owner.owner_key();
    let mut grantees = teams.cached_teams_of_user(user).await?;
    grantees.push(user);
    let read = metadata.read_owner(owner, move |view| {
        let mut roles: Vec<MemberRole> = Vec::new();
        for name in &names {
            let Some(found) = bucket::query::bucket(view, owner, name)? else { continue };
            for grantee in &grantees {
                let member = tree::query::member(view, space(owner, found.id), EntryId::ROOT, *grantee)?;
                roles.extend(member.map(|member| member.role));
            }
        }
        Ok(roles.into_iter().max_by_key(|role| role_rank(*role)))
    });
    read.await
}

impl DriveService {
    /// Lets a member of a space act as its owner, if they have at least the role `min_role`. An actor who is the owner is
    /// returned unchanged.
    pub async fn as_owner(&self, actor: Actor, min_role: MemberRole) -> Result<Actor> {
        let Actor { mut principal, device, member, acting_as_owner, admin } = actor;
        let Some(member) = member else { return Ok(Actor { principal, device, member: None, acting_as_owner, admin }) };
        let user = member.user;
        self.check_role(&principal, user, min_role).await?;
        let drive = self.clone();
        let owner = principal.clone();
        principal.credential_check.recheck_before_commit(move || {
            let drive = drive.clone();
            let owner = owner.clone();
            async move { drive.check_role(&owner, user, min_role).await }
        });
        Ok(Actor { principal, device, member: None, acting_as_owner: Some(Box::new(member)), admin })
    }

    /// Like `as_owner` for a member of a whole space. Any other actor is returned unchanged.
    pub async fn as_owner_of_space(&self, actor: &Actor, min_role: MemberRole) -> Result<Actor> {
        if actor.has_whole_tree() { self.as_owner(actor.clone(), min_role).await } else { Ok(actor.clone()) }
    }

    pub(super) async fn check_role(&self, owner: &Principal, user: UserId, min_role: MemberRole) -> Result<()> {
        match Box::pin(role_in(&self.metadata, (owner.user, bucket_names(owner)), user)).await? {
            Some(role) if role_rank(role) >= role_rank(min_role) => Ok(()),
            Some(_) => Err(Error::Refused(Refusal::RoleForbids)),
            None => Err(Error::Refused(Refusal::NotAMember)),
        }
    }
}
