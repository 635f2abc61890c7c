//! Teams and their members.

use axum::extract::{Path, State};
use axum::{Extension, Json};
use bytes::Bytes;
use http::StatusCode;
use onggi_cluster::metadata::account::team::TeamRecord;
use onggi_cluster::metadata::names::check_team_name;
use onggi_services::Principal;
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::Result;
use crate::message::{AddTeamMember, CreateTeam, Team, TeamMember, TeamMembers, Teams};
use crate::operations::{Subject, wire};

pub fn subject() -> Subject {
    Subject {
        name: "Teams",
        description: "A team is a set of users with which folders and spaces can be shared.",
        routes: vec![routes!(list, create), routes!(delete), routes!(members, add), routes!(remove)],
    }
}

/// Create a team
#[utoipa::path(
    post, path = "/teams", operation_id = "create_team", request_body = CreateTeam,
    responses((status = 200, body = Team)),
)]
pub async fn create(State(api): State<AdminApi>, body: Bytes) -> Result<Json<Team>> {
    let CreateTeam { name } = wire::parse(&body)?;
    let name = name.trim();
    check_team_name(name)?;
    api.services.teams.create(name).await?;
    let team = api.services.teams.by_name(name).await?;
    tracing::info!(target: "onggi::audit", team = team.name.as_str(), "a team was created");
    Ok(Json(to_message(team)))
}

/// List teams
#[utoipa::path(get, path = "/teams", operation_id = "list_teams", responses((status = 200, body = Teams)))]
pub async fn list(State(api): State<AdminApi>) -> Result<Json<Teams>> {
    Ok(Json(Teams { teams: api.services.teams.list().await?.into_iter().map(to_message).collect() }))
}

/// Delete a team
#[utoipa::path(
    delete, path = "/teams/{name}", operation_id = "delete_team",
    params(("name" = String, Path, description = "The name of the team.")), responses((status = 204)),
)]
pub async fn delete(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(name): Path<String>,
) -> Result<StatusCode> {
    let team = api.services.teams.by_name(&name).await?.id;
    api.services.teams.delete(&admin.credential_check, team).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// List the members of a team
#[utoipa::path(
    get, path = "/teams/{name}/members", operation_id = "list_team_members",
    params(("name" = String, Path, description = "The name of the team.")),
    responses((status = 200, body = TeamMembers)),
)]
pub async fn members(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<Json<TeamMembers>> {
    let team = api.services.teams.by_name(&name).await?.id;
    let members = api.services.teams.members(team).await?.into_iter().map(|member| TeamMember {
        user: member.user.name,
        enabled: member.user.enabled,
        from_group: member.is_from_group,
    });
    Ok(Json(TeamMembers { members: members.collect() }))
}

/// Add a user to a team
#[utoipa::path(
    post, path = "/teams/{name}/members", operation_id = "add_team_member", request_body = AddTeamMember,
    params(("name" = String, Path, description = "The name of the team.")),
    responses((status = 200, body = TeamMember)),
)]
pub async fn add(State(api): State<AdminApi>, Path(name): Path<String>, body: Bytes) -> Result<Json<TeamMember>> {
    let AddTeamMember { user } = wire::parse(&body)?;
    let team = api.services.teams.by_name(&name).await?;
    let user = api.services.identity.user_by_name(&user).await?;
    api.services.teams.add(team.id, user.id).await?;
    // The request's own audit line has only its path, which does not name the user.
    tracing::info!(target: "onggi::audit", team = team.name.as_str(), other = user.name.as_str(), "a user was added to a team");
    Ok(Json(TeamMember { user: user.name, enabled: user.enabled, from_group: false }))
}

/// Remove a user from a team
#[utoipa::path(
    delete, path = "/teams/{name}/members/{user}", operation_id = "remove_team_member",
    params(
        ("name" = String, Path, description = "The name of the team."),
        ("user" = String, Path, description = "The name of the user."),
    ),
    responses((status = 204)),
)]
pub async fn remove(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path((name, user)): Path<(String, String)>,
) -> Result<StatusCode> {
    let team = api.services.teams.by_name(&name).await?.id;
    let user = api.services.identity.user_by_name(&user).await?.id;
    api.services.teams.remove(&admin.credential_check, team, user).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn to_message(TeamRecord { id, name, created_ms, is_from_group, members, .. }: TeamRecord) -> Team {
    Team { id: id.0, name, from_group: is_from_group, member_count: members, created_ms }
}
