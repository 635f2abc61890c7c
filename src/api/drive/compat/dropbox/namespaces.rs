//! Namespaces: a user's own drive and each of their team spaces. `sharing/list_folders` lists the spaces, and the header
//! `Dropbox-API-Path-Root` chooses the drive of a request. The ID of a namespace is that of the drive's owner.

use axum::Json;
use axum::extract::{FromRequestParts, State};
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::tree::MemberRole;
use onggi_services::drive::actor::Actor;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::compat::dropbox::argument::{Argument, OwnDrive};
use crate::compat::dropbox::route_error::{Result, RouteError, tag, tagged};
use crate::compat::spaces::{self, Space};
use crate::error::DriveError;
use crate::request::Origin;
use crate::router::DriveApi;
use crate::text_form;

const PATH_ROOT: &str = "dropbox-api-path-root";

/// The most spaces on a page, as in Dropbox.
const PAGE_SPACES_MAX: usize = 1000;

/// The caller, in their own drive or as a member in the space that `Dropbox-API-Path-Root` names.
pub struct Namespace(pub Actor);

impl FromRequestParts<DriveApi> for Namespace {
    type Rejection = RouteError;

    async fn from_request_parts(parts: &mut Parts, api: &DriveApi) -> Result<Self> {
        let OwnDrive(own) = OwnDrive::from_request_parts(parts, api).await?;
        let Some(header) = parts.headers.get(PATH_ROOT) else { return Ok(Self(own)) };
        let space = parse_path_root(header, own.principal.user)?;
        match spaces::enter(api, own, space).await {
            Ok(actor) => Ok(Self(actor)),
            Err(error) if error.status == StatusCode::NOT_FOUND => Err(no_permission()),
            Err(error) => Err(error.into()),
        }
    }
}

/// Returns the space that the header names, or `None` for the drive of `user`.
fn parse_path_root(header: &HeaderValue, user: UserId) -> Result<Option<UserId>> {
    let root: Value = serde_json::from_slice(header.as_bytes())
        .map_err(|_| DriveError::invalid("Dropbox-API-Path-Root must be JSON, like `{\".tag\": \"home\"}`"))?;
    let kind = root.get(".tag").unwrap_or(&root).as_str().unwrap_or_default();
    let named = root.get(kind).and_then(Value::as_str).and_then(parse_namespace);
    match (kind, named) {
        ("home", _) => Ok(None),
        ("root" | "namespace_id", Some(owner)) if owner == user => Ok(None),
        ("root", _) => Err(RouteError::PathRoot(tagged("invalid_root", root_info(user)))),
        ("namespace_id", Some(space)) => Ok(Some(space)),
        _ => Err(no_permission()),
    }
}

fn parse_namespace(text: &str) -> Option<UserId> {
    text.parse().ok().map(UserId)
}

fn no_permission() -> RouteError {
    RouteError::PathRoot(tag("no_permission"))
}

/// Returns the `RootInfo` of a user, whose root is their own drive.
pub fn root_info(user: UserId) -> Value {
    let namespace = user.0.to_string();
    json!({ ".tag": "user", "root_namespace_id": namespace, "home_namespace_id": namespace })
}

#[derive(Deserialize)]
pub struct ListFolders {
    limit: Option<usize>,
}

pub async fn list_folders(
    State(api): State<DriveApi>,
    OwnDrive(own): OwnDrive,
    Origin(origin): Origin,
    Argument(arguments): Argument<ListFolders>,
) -> Result<Json<Value>> {
    let limit = arguments.limit.unwrap_or(PAGE_SPACES_MAX).clamp(1, PAGE_SPACES_MAX);
    page(&api, &own, None, limit, &origin).await
}

#[derive(Deserialize)]
pub struct ListFoldersContinue {
    /// The last namespace of the previous page.
    cursor: String,
}

pub async fn list_folders_continue(
    State(api): State<DriveApi>,
    OwnDrive(own): OwnDrive,
    Origin(origin): Origin,
    Argument(arguments): Argument<ListFoldersContinue>,
) -> Result<Json<Value>> {
    let after = parse_namespace(&arguments.cursor).ok_or_else(|| RouteError::Tagged(tag("invalid_cursor")))?;
    page(&api, &own, Some(after), PAGE_SPACES_MAX, &origin).await
}

async fn page(api: &DriveApi, own: &Actor, after: Option<UserId>, limit: usize, origin: &str) -> Result<Json<Value>> {
    let (listed, next) = spaces::page(api, own, after, limit).await?;
    let entries: Vec<Value> = listed.iter().map(|space| shared_folder_metadata(space, origin)).collect();
    let mut page = json!({ "entries": entries });
    if let Some(last) = next {
        page["cursor"] = json!(last.0.to_string());
    }
    Ok(Json(page))
}

/// Describes a space as a team folder. It has no path, because it is not mounted in the user's own drive.
fn shared_folder_metadata(space: &Space, origin: &str) -> Value {
    let access = match space.member.role {
        MemberRole::Viewer => "viewer",
        MemberRole::Editor => "editor",
        MemberRole::Manager => "owner",
    };
    json!({
        "shared_folder_id": space.id.0.to_string(),
        "name": space.title,
        "access_type": tag(access),
        "is_team_folder": true,
        "is_inside_team_folder": false,
        "policy": { "acl_update_policy": tag("owner"), "shared_link_policy": tag("anyone") },
        "preview_url": format!("{origin}/"),
        "time_invited": text_form::time_in_seconds(space.member.since_ms),
    })
}
