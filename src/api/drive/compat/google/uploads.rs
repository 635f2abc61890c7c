//! `POST /upload/drive/v3/files` and `PATCH …/{id}`: Google's uploads, based on the native handlers.

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use onggi_cluster::metadata::tree::SessionKind;
use onggi_cluster::metadata::tree::command::At;
use serde::Deserialize;

use crate::compat::google::argument;
use crate::compat::google::drives::{enter_by_file, enter_by_parent};
use crate::compat::google::files::{UpdateQuery, live_entry, move_to_path};
use crate::compat::google::google_error::Result;
use crate::compat::google::google_metadata::{GoogleFile, GoogleMetadata};
use crate::compat::spaces::FileId;
use crate::operations::resume_upload::{self, Progress};
use crate::operations::upload::{self, Sessions, UploadedFile};
use crate::request::{self, OwnDrive, OwnOrSharedDrive};
use crate::router::DriveApi;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::session_details::Revised;

/// The path of Google's upload sessions. They are separate from native sessions, because the response to the last piece
/// is in Google's format.
pub const SESSIONS: &str = "/upload/drive/v3/sessions";
const BEGUN: Sessions<'_> = Sessions { base_path: SESSIONS, kind: SessionKind::Sequential, revises: None };

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UploadQuery {
    #[serde(default)]
    upload_type: Option<String>,
}

pub async fn create(State(api): State<DriveApi>, OwnDrive(own): OwnDrive, request: Request) -> Result<Response> {
    let (head, body) = request.into_parts();
    argument::check_query("files.create", &head.uri)?;
    let (metadata, uploaded) = receive(&head, body).await?;
    let actor = enter_by_parent(&api, own, metadata.parents.first()).await?;
    let file = metadata.for_new_file(metadata.path(&api, &actor, None).await?);
    match uploaded {
        None => Ok(upload::begin(&api, &actor, &head, &file, BEGUN).await?),
        Some(uploaded) => Ok(file_response(&actor, &upload::store(&api, &actor, &file, None, uploaded).await?)),
    }
}

/// Uploads new contents of an existing file. Once they are stored, the file is also renamed or moved if requested.
pub async fn update(
    State(api): State<DriveApi>,
    OwnDrive(own): OwnDrive,
    Path(id): Path<String>,
    request: Request,
) -> Result<Response> {
    let (head, body) = request.into_parts();
    let parameters: UpdateQuery = argument::query("files.update", &head.uri)?;
    let (actor, id) = enter_by_file(&api, own, &id).await?;
    let (existing, parent) = live_entry(&api, &actor, id).await?;
    let (mut metadata, uploaded) = receive(&head, body).await?;
    metadata.relocate(&parameters, FileId::new(&actor, parent))?;
    // Do this before the contents arrive, to refuse an impossible request at once.
    let path = metadata.path(&api, &actor, Some(&existing)).await?;
    match uploaded {
        None => {
            let moves_to = Some(path).filter(|path| *path != existing.path);
            let revises = Some(Revised { entry: existing.record.id, path: existing.path });
            let sessions = Sessions { revises, ..BEGUN };
            Ok(upload::begin(&api, &actor, &head, &metadata.for_revision(moves_to), sessions).await?)
        }
        Some(uploaded) => {
            let file = metadata.for_revision(Some(existing.path));
            let stored = upload::store(&api, &actor, &file, Some(existing.record.id), uploaded).await?;
            // The file may have been moved meanwhile. It stays in that folder unless the request names one.
            let path = metadata.path(&api, &actor, Some(&stored)).await?;
            Ok(file_response(&actor, &move_to_path(&api, &actor, stored, &path).await?))
        }
    }
}

/// Receives the next piece of an upload. The address of a session in a space has the parameter `root`.
pub async fn resume(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Path(session): Path<String>,
    request: Request,
) -> Result<Response> {
    let session = resume_upload::open(&api, &actor, &session).await?;
    let moves_to = session.details.revises.as_ref().and(session.details.path.clone());
    Ok(match resume_upload::resume(&api, &actor, session, request).await? {
        Progress::Finished(entry) => match moves_to {
            Some(path) => file_response(&actor, &move_once(&api, &actor, *entry, &path).await?),
            None => file_response(&actor, &entry),
        },
        Progress::Incomplete { received } => resume_upload::incomplete(received),
    })
}

/// Moves the finished file to `path`, unless it has been moved since. A client that repeats its request, because the
/// response was lost, must not undo a later move.
async fn move_once(api: &DriveApi, actor: &Actor, finished: Entry, path: &str) -> Result<Entry> {
    let existing = api.drive().entry(actor, At::Entry(finished.record.id)).await?;
    if existing.path == finished.path { move_to_path(api, actor, existing, path).await } else { Ok(existing) }
}

/// The metadata of a file, and the file itself if it is in the same request.
async fn receive(head: &Parts, body: Body) -> Result<(GoogleMetadata, Option<UploadedFile>)> {
    let UploadQuery { upload_type } = request::query(&head.uri)?;
    let (metadata, uploaded) = match upload_type.as_deref() {
        None | Some("media") => (GoogleMetadata::default(), Some(upload::media(head, body))),
        Some("multipart") => {
            let (document, uploaded) = upload::related(head, body).await?;
            (argument::file(&document)?, Some(uploaded))
        }
        Some("resumable") => (argument::file(&request::document(body).await?)?, None),
        Some(other) => return Err(upload::unknown_type(other).into()),
    };
    metadata.check_not_trashed()?;
    Ok((metadata, uploaded))
}

fn file_response(actor: &Actor, entry: &Entry) -> Response {
    Json(GoogleFile::new(actor, entry, None)).into_response()
}
