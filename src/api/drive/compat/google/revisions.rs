//! `/drive/v3/files/{id}/revisions`: revisions of a file.

use axum::Json;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, Uri};
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::{MemberRole, RevisionRecord};
use serde::{Deserialize, Serialize};

use crate::compat::google::argument::{self, Revision};
use crate::compat::google::drives::enter_by_file;
use crate::compat::google::google_error::Result;
use crate::operations::download;
use crate::request::{self, OwnDrive};
use crate::router::DriveApi;
use crate::{entry_json, text_form};

const PAGE_REVISIONS: usize = 200;
const PAGE_REVISIONS_MAX: usize = 1000;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct GoogleRevision {
    kind: &'static str,
    id: String,
    size: String,
    modified_time: String,
    keep_forever: bool,
    md5_checksum: Option<String>,
    mime_type: Option<String>,
}

impl GoogleRevision {
    fn new(revision: &RevisionRecord) -> Self {
        Self {
            kind: "drive#revision",
            id: text_form::revision(revision.rev),
            size: revision.bytes.to_string(),
            modified_time: text_form::time(revision.modified_ms),
            keep_forever: revision.keep,
            md5_checksum: entry_json::md5(&revision.etag).map(hex::encode),
            mime_type: revision.headers.content_type.clone(),
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RevisionList {
    kind: &'static str,
    revisions: Vec<GoogleRevision>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_page_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListQuery {
    page_size: Option<usize>,
    page_token: Option<String>,
}

pub async fn list(
    State(api): State<DriveApi>,
    OwnDrive(own): OwnDrive,
    Path(id): Path<String>,
    uri: Uri,
) -> Result<Json<RevisionList>> {
    let parameters: ListQuery = argument::query("revisions.list", &uri)?;
    let before = parameters.page_token.as_deref().map(request::revision).transpose()?;
    let limit = parameters.page_size.unwrap_or(PAGE_REVISIONS).clamp(1, PAGE_REVISIONS_MAX);
    let (actor, id) = enter_by_file(&api, own, &id).await?;
    let found = api.drive().revisions(&actor, At::Entry(id), before, limit).await?;
    let last = found.revisions.last().map(|revision| text_form::revision(revision.rev));
    Ok(Json(RevisionList {
        kind: "drive#revisionList",
        revisions: found.revisions.iter().map(GoogleRevision::new).collect(),
        next_page_token: if found.has_more { last } else { None },
    }))
}

pub async fn get(
    State(api): State<DriveApi>,
    OwnDrive(own): OwnDrive,
    Path((id, rev)): Path<(String, String)>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response> {
    let wants_content = argument::asks_for_bytes("revisions.get", &uri)?;
    let (actor, id) = enter_by_file(&api, own, &id).await?;
    let file = api.drive().file(&actor, At::Entry(id), Some(request::revision(&rev)?)).await?;
    if wants_content {
        return Ok(download::file_response(api.drive(), &file, &headers).await?);
    }
    Ok(Json(GoogleRevision::new(&file.revision)).into_response())
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UpdateRevision {
    keep_forever: Option<bool>,
}

pub async fn update(
    State(api): State<DriveApi>,
    OwnDrive(own): OwnDrive,
    Path((id, rev)): Path<(String, String)>,
    uri: Uri,
    Revision(parameters): Revision<UpdateRevision>,
) -> Result<Json<GoogleRevision>> {
    argument::check_query("revisions.update", &uri)?;
    let rev = request::revision(&rev)?;
    let (actor, id) = enter_by_file(&api, own, &id).await?;
    let actor = api.drive().as_owner(actor, MemberRole::Manager).await?;
    let revision = api.drive().mark_revision(&actor, At::Entry(id), rev, parameters.keep_forever, None).await?;
    Ok(Json(GoogleRevision::new(&revision)))
}
