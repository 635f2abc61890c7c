//! Revisions of a file: list, restore, keep, delete and check.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::State;
use onggi_cluster::losses::ContentState;
use onggi_services::drive::intact::KnownRevision;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::annotations::Authors;
use crate::entry_json::{EntryJson, RevisionJson};
use crate::error::{DriveError, Result};
use crate::file_metadata;
use crate::request::{self, Document, EntryReference, ManagedDrive, OwnOrSharedDrive, Root, SpaceRoot};
use crate::router::DriveApi;

const PAGE_REVISIONS: usize = 20;
const PAGE_REVISIONS_MAX: usize = 100;
const CHECKED_REVISIONS_MAX: usize = 250;

#[derive(Deserialize, ToSchema)]
pub struct ListRevisions {
    #[serde(flatten)]
    entry: EntryReference,
    #[schema(default = json!(PAGE_REVISIONS))]
    limit: Option<usize>,
    /// For the next page: the last revision of the previous one.
    before_rev: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct RevisionPage {
    entries: Vec<RevisionJson>,
    has_more: bool,
    /// Whether the file is in the trash.
    is_deleted: bool,
}

/// List the revisions of a file, newest first
///
/// For a path from which a file was deleted, these are the revisions of that file.
#[utoipa::path(
    post, path = "/files/list_revisions", tag = "revisions", params(Root), request_body = ListRevisions,
    responses((status = 200, description = "A page of revisions.", body = RevisionPage)),
)]
pub async fn list_revisions(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<ListRevisions>,
) -> Result<Json<RevisionPage>> {
    let before_rev = arguments.before_rev.as_deref().map(request::revision).transpose()?;
    let limit = arguments.limit.unwrap_or(PAGE_REVISIONS).clamp(1, PAGE_REVISIONS_MAX);
    let found = api.drive().revisions(&actor, arguments.entry.at()?, before_rev, limit).await?;
    let mut entries: Vec<RevisionJson> =
        found.revisions.iter().map(|revision| RevisionJson::new(&actor, revision, found.file.head.rev)).collect();
    let users: BTreeSet<_> = found.revisions.iter().map(|revision| revision.author.user).collect();
    let authors = Authors::read(&api, &actor, users).await?;
    for (entry, revision) in entries.iter_mut().zip(&found.revisions) {
        match authors.name(revision.author.user) {
            Some(name) => name.clone_into(&mut entry.author),
            None => entry.author_deleted = Some(true),
        }
    }
    Ok(Json(RevisionPage { entries, has_more: found.has_more, is_deleted: found.file.trashed.is_some() }))
}

#[derive(Deserialize, ToSchema)]
pub struct Restore {
    #[serde(flatten)]
    entry: EntryReference,
    rev: String,
}

/// Restore an earlier revision
///
/// Its contents become a new revision. A deleted file is restored first.
#[utoipa::path(
    post, path = "/files/restore", tag = "revisions", params(Root), request_body = Restore,
    responses((status = 200, description = "The file.", body = EntryJson)),
)]
pub async fn restore(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<Restore>,
) -> Result<Json<EntryJson>> {
    let entry = api.drive().restore(&actor, arguments.entry.at()?, request::revision(&arguments.rev)?).await?;
    Ok(Json(EntryJson::new(&actor, &entry)))
}

#[derive(Deserialize, ToSchema)]
pub struct UpdateRevision {
    #[serde(flatten)]
    entry: EntryReference,
    rev: String,
    keep_forever: Option<bool>,
    #[schema(max_length = 200)]
    label: Option<String>,
}

/// Keep a revision forever, or label it
#[utoipa::path(
    post, path = "/files/update_revision", tag = "revisions", params(SpaceRoot), request_body = UpdateRevision,
    responses((status = 200, description = "The revision.", body = RevisionJson)),
)]
pub async fn update_revision(
    State(api): State<DriveApi>,
    ManagedDrive(actor): ManagedDrive,
    Document(arguments): Document<UpdateRevision>,
) -> Result<Json<RevisionJson>> {
    let at = arguments.entry.at()?;
    let rev = request::revision(&arguments.rev)?;
    let revision = api.drive().mark_revision(&actor, at.clone(), rev, arguments.keep_forever, arguments.label).await?;
    let head = api.drive().entry(&actor, at).await?.record.file().map_or(0, |file| file.head.rev);
    Ok(Json(RevisionJson::new(&actor, &revision, head)))
}

#[derive(Deserialize, ToSchema)]
pub struct DeleteRevision {
    #[serde(flatten)]
    entry: EntryReference,
    rev: String,
}

/// Delete an earlier revision permanently
///
/// Its bytes then do not count against the quota. The current revision can only be deleted with its file.
#[utoipa::path(
    post, path = "/files/delete_revision", tag = "revisions", params(SpaceRoot), request_body = DeleteRevision,
    responses((status = 200, description = "The file.", body = EntryJson)),
)]
pub async fn delete_revision(
    State(api): State<DriveApi>,
    ManagedDrive(actor): ManagedDrive,
    Document(arguments): Document<DeleteRevision>,
) -> Result<Json<EntryJson>> {
    let rev = request::revision(&arguments.rev)?;
    let found = api.drive().entry(&actor, arguments.entry.at()?).await?.record;
    if found.file().is_some_and(|file| file.head.rev == rev) {
        return Err(DriveError::conflict(
            "is_current",
            "the current revision cannot be deleted: delete the file instead",
        ));
    }
    let entry = api.drive().remove_revision(&actor, found.id, rev).await?;
    Ok(Json(EntryJson::new(&actor, &entry)))
}

#[derive(Deserialize, ToSchema)]
pub struct CheckRevisions {
    #[schema(max_items = 250)]
    revisions: Vec<RevisionReference>,
}

#[derive(Deserialize, ToSchema)]
pub struct RevisionReference {
    id: String,
    rev: String,
    /// If given, a revision with another hash counts as `not_found`.
    content_hash: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct RevisionStates {
    /// In the order of the request.
    states: Vec<RevisionState>,
}

/// `unreachable` means that disks do not answer, so that the bytes may be lost.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RevisionState {
    Intact,
    Unreachable,
    Lost,
    NotFound,
}

/// Check that the server still has the bytes of revisions, without reading them
///
/// The files may be in the trash. A sync client asks this before it deletes or replaces its own copies. Bytes on a remote
/// tier count as intact.
#[utoipa::path(
    post, path = "/files/check_revisions", tag = "revisions", params(Root), request_body = CheckRevisions,
    responses((status = 200, description = "The state of each revision.", body = RevisionStates)),
)]
pub async fn check_revisions(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<CheckRevisions>,
) -> Result<Json<RevisionStates>> {
    if arguments.revisions.len() > CHECKED_REVISIONS_MAX {
        return Err(DriveError::invalid(format!("`revisions` can have at most {CHECKED_REVISIONS_MAX} items")));
    }
    let mut revisions = Vec::new();
    for RevisionReference { id, rev, content_hash } in &arguments.revisions {
        let content_hash = content_hash.as_deref().map(file_metadata::content_hash).transpose()?;
        revisions.push(KnownRevision { entry: request::entry_id(id)?, rev: request::revision(rev)?, content_hash });
    }
    let states = api.drive().revision_states(&actor, revisions).await?.into_iter().map(|state| match state {
        Some(ContentState::Intact) => RevisionState::Intact,
        Some(ContentState::Unreachable) => RevisionState::Unreachable,
        Some(ContentState::Lost) => RevisionState::Lost,
        None => RevisionState::NotFound,
    });
    Ok(Json(RevisionStates { states: states.collect() }))
}
