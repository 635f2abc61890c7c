//! `/drive/v3/changes`: the files that changed after a token.

use axum::Json;
use axum::extract::State;
use http::Uri;
use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::tree::command::At;
use serde::{Deserialize, Serialize};

use crate::compat::google::argument;
use crate::compat::google::google_error::Result;
use crate::compat::google::google_metadata::GoogleFile;
use crate::operations::listing;
use crate::request::OwnDrive;
use crate::router::DriveApi;
use crate::text_form;
use onggi_services::drive::feed::EntryState;

const PAGE_CHANGES: usize = 100;
const PAGE_CHANGES_MAX: usize = 1000;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StartPageToken {
    kind: &'static str,
    start_page_token: String,
}

/// Returns the token for all changes that happen after now.
pub async fn start_page_token(
    State(api): State<DriveApi>,
    OwnDrive(actor): OwnDrive,
    uri: Uri,
) -> Result<Json<StartPageToken>> {
    argument::check_query("changes.getStartPageToken", &uri)?;
    let position = api.drive().latest_position(&actor, At::Entry(EntryId::ROOT), true).await?;
    let start_page_token = api.cursors().seal(actor.principal.user, &position);
    Ok(Json(StartPageToken { kind: "drive#startPageToken", start_page_token }))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListQuery {
    page_token: String,
    page_size: Option<usize>,
    include_removed: Option<bool>,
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
    /// Whether the file was deleted permanently, or together with the folder that it was in.
    removed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<GoogleFile>,
}

impl Change {
    fn new(existing: EntryState) -> Self {
        let (entry, file) = match existing {
            EntryState::Live { entry, parent } => (entry.record.id, Some(GoogleFile::new(&entry, Some(parent)))),
            EntryState::Trashed(item) => (item.entry.id, Some(GoogleFile::in_trash(&item))),
            EntryState::Gone(entry) => (entry, None),
        };
        let file_id = text_form::entry_id(entry);
        Self { kind: "drive#change", change_type: "file", file_id, removed: file.is_none(), file }
    }
}

pub async fn list(State(api): State<DriveApi>, OwnDrive(actor): OwnDrive, uri: Uri) -> Result<Json<ChangeList>> {
    let parameters: ListQuery = argument::query("changes.list", &uri)?;
    let limit = parameters.page_size.unwrap_or(PAGE_CHANGES).clamp(1, PAGE_CHANGES_MAX);
    let position = listing::open_cursor(&api, &actor, &parameters.page_token)?;
    let page = api.drive().next_entry_changes(&actor, position, limit).await?;
    let next = api.cursors().seal(actor.principal.user, &page.next);
    let (next_page_token, new_start_page_token) = if page.has_more { (Some(next), None) } else { (None, Some(next)) };
    let with_removed = parameters.include_removed.unwrap_or(true);
    let changes = page.states.into_iter().map(Change::new).filter(|change| with_removed || !change.removed);
    Ok(Json(ChangeList { kind: "drive#changeList", changes: changes.collect(), next_page_token, new_start_page_token }))
}
