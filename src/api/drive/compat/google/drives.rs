//! `/drive/v3/drives`: the user's team spaces, as shared drives. The ID of a shared drive is that of its root folder.
//! A request reaches a space through the ID of a file, of a parent, or of the drive.

use axum::Json;
use axum::extract::{Path, State};
use http::Uri;
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::tree::MemberRole;
use onggi_services::drive::actor::Actor;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::compat::google::argument;
use crate::compat::google::google_error::Result;
use crate::compat::google::google_metadata::file_id;
use crate::compat::spaces::{self, FileId, Space};
use crate::error::DriveError;
use crate::request::OwnDrive;
use crate::router::DriveApi;

const PAGE_DRIVES: usize = 10;
const PAGE_DRIVES_MAX: usize = 100;

/// Returns the caller in the drive that has the file with this ID, and the file's entry there.
pub async fn enter_by_file(api: &DriveApi, own: Actor, id: &str) -> Result<(Actor, EntryId)> {
    let FileId { space, entry } = file_id(id)?;
    Ok((spaces::enter(api, own, space).await?, entry))
}

/// Returns the caller in the drive that has the folder `parent`. Without a parent, that is their own drive.
pub async fn enter_by_parent(api: &DriveApi, own: Actor, parent: Option<&String>) -> Result<Actor> {
    let space = parent.map(|parent| file_id(parent)).transpose()?.and_then(|parent| parent.space);
    Ok(spaces::enter(api, own, space).await?)
}

/// Returns the caller in the shared drive that the parameter `driveId` names, or in their own drive without it.
pub async fn enter_by_drive(api: &DriveApi, own: Actor, drive_id: Option<&str>) -> Result<Actor> {
    let space = drive_id.map(|id| parse_drive_id(id).ok_or_else(no_such_drive)).transpose()?;
    Ok(spaces::enter(api, own, space).await?)
}

pub fn drive_id(space: UserId) -> String {
    FileId { space: Some(space), entry: EntryId::ROOT }.text()
}

fn parse_drive_id(text: &str) -> Option<UserId> {
    FileId::parse(text).filter(|id| id.entry == EntryId::ROOT)?.space
}

fn no_such_drive() -> DriveError {
    DriveError::not_found("there is no shared drive with this id")
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListQuery {
    page_size: Option<usize>,
    /// The last drive of the previous page.
    page_token: Option<String>,
}

pub async fn list(State(api): State<DriveApi>, OwnDrive(own): OwnDrive, uri: Uri) -> Result<Json<Value>> {
    let parameters: ListQuery = argument::query("drives.list", &uri)?;
    let invalid_token = || DriveError::invalid("the page token is not valid");
    let after = parameters.page_token.map(|token| parse_drive_id(&token).ok_or_else(invalid_token)).transpose()?;
    let limit = parameters.page_size.unwrap_or(PAGE_DRIVES).clamp(1, PAGE_DRIVES_MAX);
    let (listed, next) = spaces::page(&api, &own, after, limit).await?;
    let drives: Vec<Value> = listed.iter().map(drive_resource).collect();
    let mut page = json!({ "kind": "drive#driveList", "drives": drives });
    if let Some(last) = next {
        page["nextPageToken"] = json!(drive_id(last));
    }
    Ok(Json(page))
}

pub async fn get(
    State(api): State<DriveApi>,
    OwnDrive(own): OwnDrive,
    Path(id): Path<String>,
    uri: Uri,
) -> Result<Json<Value>> {
    argument::check_query("drives.get", &uri)?;
    let wanted = parse_drive_id(&id).ok_or_else(no_such_drive)?;
    let listed = spaces::list(&api, &own).await?;
    let space = listed.iter().find(|space| space.id == wanted).ok_or_else(no_such_drive)?;
    Ok(Json(drive_resource(space)))
}

fn drive_resource(space: &Space) -> Value {
    let can_edit = space.member.role != MemberRole::Viewer;
    json!({
        "kind": "drive#drive",
        "id": drive_id(space.id),
        "name": space.title,
        "capabilities": {
            "canListChildren": true,
            "canDownload": true,
            "canAddChildren": can_edit,
            "canEdit": can_edit,
            "canRename": can_edit,
            "canReadRevisions": can_edit,
            "canTrashChildren": can_edit,
        },
    })
}
