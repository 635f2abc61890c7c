//! Teams: `GET` and `POST /teams`, `DELETE /teams/{name}`, `GET` and `POST /teams/{name}/members`,
//! `DELETE /teams/{name}/members/{user}`

use axum::Json;
use axum::extract::{Path, State};
use bytes::Bytes;
use http::StatusCode;
use onggi_cluster::metadata::account::team::TeamRecord;
use onggi_cluster::metadata::names::check_team_name;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{AddTeamMember, CreateTeam, Team, TeamMember, TeamMembers, Teams};
use crate::operations::wire;

pub async fn create(State(api): State<AdminApi>, body: Bytes) -> Result<Json<Team>> {
    let CreateTeam { name } = wire::parse(&body)?;
    let name = name.trim();
    check_team_name(name).map_err(AdminError::invalid)?;
    api.services.teams.create(name).await?;
    let team = api.services.teams.by_name(name).await?;
    tracing::info!(target: "onggi::audit", team = team.name.as_str(), "a team was created");
    Ok(Json(to_message(team)))
}

pub async fn list(State(api): State<AdminApi>) -> Result<Json<Teams>> {
    Ok(Json(Teams { teams: api.services.teams.list().await?.into_iter().map(to_message).collect() }))
}

pub async fn delete(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<StatusCode> {
    let team = api.services.teams.by_name(&name).await?.id;
    api.services.teams.delete(team).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub async fn members(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<Json<TeamMembers>> {
    let team = api.services.teams.by_name(&name).await?.id;
    let members = api.services.teams.members(team).await?.into_iter().map(|member| TeamMember {
        user: member.user.name,
        enabled: member.user.enabled,
        from_group: member.is_from_group,
    });
    Ok(Json(TeamMembers { members: members.collect() }))
}

pub async fn add(State(api): State<AdminApi>, Path(name): Path<String>, body: Bytes) -> Result<Json<TeamMember>> {
    let AddTeamMember { user } = wire::parse(&body)?;
    let team = api.services.teams.by_name(&name).await?;
    let user = api.services.identity.user_by_name(&user).await?;
    api.services.teams.add(team.id, user.id).await?;
    // The request's own audit line has only its path, which does not name the user.
    tracing::info!(target: "onggi::audit", team = team.name.as_str(), other = user.name.as_str(), "a user was added to a team");
    Ok(Json(TeamMember { user: user.name, enabled: user.enabled, from_group: false }))
}

pub async fn remove(State(api): State<AdminApi>, Path((name, user)): Path<(String, String)>) -> Result<StatusCode> {
    let team = api.services.teams.by_name(&name).await?.id;
    let user = api.services.identity.user_by_name(&user).await?.id;
    api.services.teams.remove(team, user).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn to_message(TeamRecord { id, name, created_ms, is_from_group, members, .. }: TeamRecord) -> Team {
    Team { id: id.0, name, from_group: is_from_group, member_count: members, created_ms }
}
