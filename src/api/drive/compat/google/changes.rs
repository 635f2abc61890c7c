//! `/drive/v3/changes`: the files that changed after a token.

use axum::Json;
use axum::extract::State;
use http::Uri;
use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::tree::command::At;
use serde::{Deserialize, Serialize};

use crate::compat::google::argument;
use crate::compat::google::drives::{drive_id, enter_by_drive};
use crate::compat::google::google_error::Result;
use crate::compat::google::google_metadata::GoogleFile;
use crate::compat::spaces::FileId;
use crate::operations::listing;
use crate::request::OwnDrive;
use crate::router::DriveApi;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::feed::EntryState;

const PAGE_CHANGES: usize = 100;
const PAGE_CHANGES_MAX: usize = 1000;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StartPageToken {
    kind: &'static str,
    start_page_token: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StartQuery {
    drive_id: Option<String>,
}

/// Returns the token for all changes that happen after now.
pub async fn start_page_token(
    State(api): State<DriveApi>,
    OwnDrive(own): OwnDrive,
    uri: Uri,
) -> Result<Json<StartPageToken>> {
    let parameters: StartQuery = argument::query("changes.getStartPageToken", &uri)?;
    let actor = enter_by_drive(&api, own, parameters.drive_id.as_deref()).await?;
    let position = api.drive().latest_position(&actor, At::Entry(EntryId::ROOT), true).await?;
    let start_page_token = api.cursors_of(&actor).seal(actor.principal.user, &position);
    Ok(Json(StartPageToken { kind: "drive#startPageToken", start_page_token }))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListQuery {
    page_token: String,
    page_size: Option<usize>,
    include_removed: Option<bool>,
    drive_id: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ChangeList {
    kind: &'static str,
    changes: Vec<Change>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_page_token: Option<String>,
    /// On the last page: the token for later changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    new_start_page_token: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Change {
    kind: &'static str,
    change_type: &'static str,
    file_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    drive_id: Option<String>,
    /// Whether the file was deleted permanently, or with its folder, or is in a trash that the caller does not see.
    removed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<GoogleFile>,
}

impl Change {
    fn new(actor: &Actor, existing: EntryState) -> Self {
        let (entry, file) = match existing {
            EntryState::Live { entry, parent } => (entry.record.id, Some(GoogleFile::new(actor, &entry, Some(parent)))),
            EntryState::Trashed(item) => (item.entry.id, Some(GoogleFile::in_trash(actor, &item))),
            EntryState::Gone(entry) => (entry, None),
        };
        let id = FileId::new(actor, entry);
        let drive_id = id.space.map(drive_id);
        Self { kind: "drive#change", change_type: "file", file_id: id.text(), drive_id, removed: file.is_none(), file }
    }
}

pub async fn list(State(api): State<DriveApi>, OwnDrive(own): OwnDrive, uri: Uri) -> Result<Json<ChangeList>> {
    let parameters: ListQuery = argument::query("changes.list", &uri)?;
    let actor = enter_by_drive(&api, own, parameters.drive_id.as_deref()).await?;
    let limit = parameters.page_size.unwrap_or(PAGE_CHANGES).clamp(1, PAGE_CHANGES_MAX);
    let position = listing::open_cursor(&api, &actor, &parameters.page_token)?;
    let page = api.drive().next_entry_changes(&actor, position, limit).await?;
    let next = api.cursors_of(&actor).seal(actor.principal.user, &page.next);
    let (next_page_token, new_start_page_token) = if page.has_more { (Some(next), None) } else { (None, Some(next)) };
    let with_removed = parameters.include_removed.unwrap_or(true);
    let changes = page
        .states
        .into_iter()
        .map(|state| Change::new(&actor, state))
        .filter(|change| with_removed || !change.removed);
    Ok(Json(ChangeList { kind: "drive#changeList", changes: changes.collect(), next_page_token, new_start_page_token }))
}
