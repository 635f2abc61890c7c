//! Team spaces and their members.

use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use bytes::Bytes;
use http::StatusCode;
use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::account::UserRecord;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::MemberRole;
use onggi_cluster::metadata::tree::command::At;
use onggi_formats::reason::Reason;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::shares::{FolderMember, ShareError};
use onggi_services::{CredentialCheck, Error, Principal};
use onggi_web_middleware::routes;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::space::{
    CreateSpace, RenameSpace, SetSpaceMember, Space, SpaceMember, SpaceMembers, SpaceRole, Spaces, UpdateSpace,
};
use crate::operations::{Subject, wire};

const SPACE_ROOT: At = At::Entry(EntryId::ROOT);

pub fn subject() -> Subject {
    Subject {
        name: "Team spaces",
        description: "A team space is a drive that belongs to no single user.",
        routes: vec![
            routes!(list, create),
            routes!(delete, update),
            routes!(rename),
            routes!(members, add),
            routes!(remove),
            routes!(remove_team),
        ],
    }
}

/// Create a space
#[utoipa::path(
    post, path = "/spaces", operation_id = "create_space", request_body = CreateSpace,
    responses((status = 200, body = Space)),
)]
pub async fn create(State(api): State<AdminApi>, body: Bytes) -> Result<Json<Space>> {
    let CreateSpace { name, quota_bytes } = wire::parse(&body)?;
    let name = api.services.shares.create_space(&name, quota_bytes).await.map_err(share_error)?;
    tracing::info!(target: "onggi::audit", space = name, "a space was created");
    Ok(Json(to_message(&api, find(&api, &name).await?).await?))
}

/// Rename a space
///
/// This sets the title that people see. The space's name, its bucket and its WebDAV folder stay as they are. Other
/// routes find the space by its name or by its title.
#[utoipa::path(
    put, path = "/spaces/{name}/title", operation_id = "rename_space", request_body = RenameSpace,
    params(("name" = String, Path, description = "The name of the space.")), responses((status = 200, body = Space)),
)]
pub async fn rename(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<Space>> {
    let RenameSpace { title } = wire::parse(&body)?;
    let owner = owner(&api, &admin, &name).await?;
    api.services.shares.rename_space(&owner, &title).await.map_err(share_error)?;
    Ok(Json(to_message(&api, find(&api, &owner.principal.name).await?).await?))
}

/// List spaces
#[utoipa::path(get, path = "/spaces", operation_id = "list_spaces", responses((status = 200, body = Spaces)))]
pub async fn list(State(api): State<AdminApi>) -> Result<Json<Spaces>> {
    let mut spaces = Vec::new();
    for space in api.services.shares.spaces().await? {
        spaces.push(to_message(&api, space).await?);
    }
    Ok(Json(Spaces { spaces }))
}

/// Set the quota of a space
#[utoipa::path(
    patch, path = "/spaces/{name}", operation_id = "update_space", request_body = UpdateSpace,
    params(("name" = String, Path, description = "The name of the space.")), responses((status = 200, body = Space)),
)]
pub async fn update(State(api): State<AdminApi>, Path(name): Path<String>, body: Bytes) -> Result<Json<Space>> {
    let UpdateSpace { quota_bytes } = wire::parse(&body)?;
    let space = find(&api, &name).await?;
    api.services.identity.set_quota(space.id, quota_bytes).await?;
    tracing::info!(target: "onggi::audit", space = space.name, quota_bytes, "the quota of a space was set");
    Ok(Json(to_message(&api, UserRecord { quota_bytes, ..space }).await?))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct Deletion {
    /// Whether to delete the files of the space too.
    #[serde(default)]
    with_files: bool,
}

/// Delete a space
///
/// If the space has files, the request is refused unless `with_files` is set.
#[utoipa::path(
    delete, path = "/spaces/{name}", operation_id = "delete_space",
    params(("name" = String, Path, description = "The name of the space."), Deletion), responses((status = 204)),
)]
pub async fn delete(
    State(api): State<AdminApi>,
    Path(name): Path<String>,
    Query(Deletion { with_files }): Query<Deletion>,
) -> Result<StatusCode> {
    let space = find(&api, &name).await?;
    let deleted = api.services.identity.delete_user(space.id, with_files).await;
    if matches!(deleted, Err(Error::Refused(Refusal::UserOwnsBuckets))) {
        return Err(AdminError::conflict("the space has files: add `--with-files` to delete them with it")
            .because(Reason::SpaceNotEmpty));
    }
    deleted?;
    Ok(StatusCode::NO_CONTENT)
}

/// List the members of a space
#[utoipa::path(
    get, path = "/spaces/{name}/members", operation_id = "list_space_members",
    params(("name" = String, Path, description = "The name of the space.")),
    responses((status = 200, body = SpaceMembers)),
)]
pub async fn members(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(name): Path<String>,
) -> Result<Json<SpaceMembers>> {
    let owner = owner(&api, &admin, &name).await?;
    let members = api.services.shares.members(&owner, SPACE_ROOT).await.map_err(share_error)?;
    Ok(Json(SpaceMembers { members: members.into_iter().map(member_message).collect() }))
}

/// Add a member to a space, or change a member's role
#[utoipa::path(
    post, path = "/spaces/{name}/members", operation_id = "set_space_member", request_body = SetSpaceMember,
    params(("name" = String, Path, description = "The name of the space.")),
    responses((status = 200, body = SpaceMember)),
)]
pub async fn add(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<SpaceMember>> {
    let requested: SetSpaceMember = wire::parse(&body)?;
    let owner = owner(&api, &admin, &name).await?;
    let role = match requested.role {
        SpaceRole::Viewer => MemberRole::Viewer,
        SpaceRole::Editor => MemberRole::Editor,
        SpaceRole::Manager => MemberRole::Manager,
    };
    let added = if requested.team {
        api.services.shares.set_team(&owner, SPACE_ROOT, &requested.name, role).await
    } else {
        api.services.shares.set_member(&owner, SPACE_ROOT, &requested.name, role).await
    };
    let member = member_message(added.map_err(share_error)?);
    let space = owner.principal.name;
    tracing::info!(target: "onggi::audit", user = admin.name, space, other = member.name, ?role, "an admin has set a member");
    Ok(Json(member))
}

/// Remove a user from a space
#[utoipa::path(
    delete, path = "/spaces/{name}/members/{user}", operation_id = "remove_space_member",
    params(
        ("name" = String, Path, description = "The name of the space."),
        ("user" = String, Path, description = "The name of the user."),
    ),
    responses((status = 204)),
)]
pub async fn remove(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path((name, user)): Path<(String, String)>,
) -> Result<StatusCode> {
    let owner = owner(&api, &admin, &name).await?;
    api.services.shares.remove_member(&owner, SPACE_ROOT, &user).await.map_err(share_error)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Remove a team from a space
#[utoipa::path(
    delete, path = "/spaces/{name}/teams/{team}", operation_id = "remove_space_team",
    params(
        ("name" = String, Path, description = "The name of the space."),
        ("team" = String, Path, description = "The name of the team."),
    ),
    responses((status = 204)),
)]
pub async fn remove_team(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path((name, team)): Path<(String, String)>,
) -> Result<StatusCode> {
    let owner = owner(&api, &admin, &name).await?;
    api.services.shares.remove_team(&owner, SPACE_ROOT, &team).await.map_err(share_error)?;
    Ok(StatusCode::NO_CONTENT)
}

async fn find(api: &AdminApi, name: &str) -> Result<UserRecord> {
    api.services
        .shares
        .space_by_name(name)
        .await?
        .ok_or_else(|| AdminError::not_found("such space").because(Reason::NoSuchSpace))
}

/// Returns an actor for the space. The services only accept requests from owners, so an admin sets members in the name
/// of the space.
async fn owner(api: &AdminApi, admin: &Principal, name: &str) -> Result<Actor> {
    let space = Principal::new(find(api, name).await?, admin.credential_check.clone());
    Ok(Actor { admin: Some(admin.name.clone()), ..Actor::new(space, "admin".to_owned()) })
}

async fn to_message(api: &AdminApi, space: UserRecord) -> Result<Space> {
    let owner = Principal::new(space.clone(), CredentialCheck::none());
    let buckets = api.services.buckets.summaries(&owner).await?;
    let used_bytes: u64 = buckets.iter().map(|bucket| bucket.counters.bytes).sum();
    let UserRecord { id, name, enabled, quota_bytes, created_ms, .. } = space;
    let title = api.services.shares.title_of(&owner).await?;
    Ok(Space { id: id.0, name, title, enabled, quota_bytes, used_bytes, created_ms })
}

fn member_message(FolderMember { name, is_team, member, .. }: FolderMember) -> SpaceMember {
    let role = match member.role {
        MemberRole::Viewer => SpaceRole::Viewer,
        MemberRole::Editor => SpaceRole::Editor,
        MemberRole::Manager => SpaceRole::Manager,
    };
    SpaceMember { name, team: is_team, role }
}

fn share_error(error: ShareError) -> AdminError {
    match error {
        ShareError::Service(Error::Refused(Refusal::NotAMember)) => {
            AdminError::not_found("such member of the space").because(Reason::NoSuchSpaceMember)
        }
        ShareError::Service(Error::Refused(Refusal::UserExists)) => {
            AdminError::already_exists("there is already a user or space with this name")
                .because(Reason::UserOrSpaceExists)
        }
        ShareError::Service(error) => error.into(),
        ShareError::Account(error) => error.into(),
        error => error.message().into(),
    }
}
