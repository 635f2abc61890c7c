//! WOPI: the calls with which Collabora Online and OnlyOffice read and save a file (docs/files/office.md). This module
//! defines their formats, and how a revision is identified to editors. `drive::edits` decides where a save goes.
//!
//! Invariant: every call checks the token, the sign-in behind it, and the user's access to the file.

pub mod editor;
mod page;
mod token;

use axum::body::Body;
use axum::extract::{FromRequestParts, Path, State};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use http::request::Parts;
use http::{HeaderMap, HeaderName, StatusCode};
use onggi_admission::ticket::{self, Sender};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::RevisionRecord;
use onggi_cluster::metadata::tree::command::At;
use onggi_observability::access;
use onggi_services::accounts::AccountError;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::new_file::FileClaims;
use onggi_services::drive::revisions::StoredFile;
use onggi_services::drive::shares::SharedRoot;
use onggi_services::{Error, Principal};
use onggi_web_middleware::auth::AuthError;
use onggi_web_middleware::headers::private;
use onggi_web_middleware::routes::{get, post};
use serde::Deserialize;
use serde_json::json;

use crate::compat::wopi::token::Token;
use crate::error::{DriveError, Result};
use crate::operations::download::{self, insert};
use crate::router::DriveApi;
use crate::{request, text_form};

const FILES: &str = "/files/wopi/files";
/// The device name in a file's history and in the names of conflicted copies.
const DEVICE: &str = "office";
const ITEM_VERSION: HeaderName = HeaderName::from_static("x-wopi-itemversion");
/// The headers with the time of the revision that the editor has seen. OnlyOffice and older releases of Collabora send
/// the second one.
const TIMESTAMPS: [&str; 2] = ["x-cool-wopi-timestamp", "x-lool-wopi-timestamp"];
/// With this code, Collabora tells its users that the file was changed elsewhere.
const DOCUMENT_CHANGED: u32 = 1010;

pub fn router() -> Router<DriveApi> {
    Router::new()
        .route("/files/office", get(page::open))
        .route("/files/office/types", get(page::types))
        .route(&format!("{FILES}/{{id}}"), get(check_file_info).merge(post(other_operation)))
        .route(&format!("{FILES}/{{id}}/contents"), get(get_file).merge(post(put_file)))
}

/// The current state of the file that a token is for.
struct WopiFile {
    user: Principal,
    actor: Actor,
    file: StoredFile,
    may_write: bool,
}

#[derive(Deserialize)]
struct Proof {
    #[serde(default)]
    access_token: String,
}

impl FromRequestParts<DriveApi> for WopiFile {
    type Rejection = DriveError;

    async fn from_request_parts(head: &mut Parts, api: &DriveApi) -> Result<Self> {
        let Proof { access_token } = request::query(&head.uri)?;
        let id = Path::<String>::from_request_parts(head, api).await.map(|id| id.0).unwrap_or_default();
        let token = Token::open(api.office_tokens(), &access_token, api.accounts().latest_time());
        let token = token.filter(|token| api.editor().is_some() && token.file_id() == id);
        let token = token.ok_or(AuthError(AccountError::InvalidToken))?;
        let user = api.accounts().principal_for_grant(token.user, token.grant).await.map_err(AuthError)?;
        access::note_user(&user.name);
        ticket::admit(Sender::User(user.user)).await?;
        let actor = match token.shared {
            Some(folder) => api.shares().enter(&user, DEVICE, SharedRoot { owner: token.owner, folder }).await?,
            None => Actor::new(user.clone(), DEVICE.to_owned()),
        };
        let file = api.drive().file(&actor, At::Entry(token.entry), None).await?;
        if file.entry.record.created_ms != token.created_ms {
            return Err(Error::Refused(Refusal::NoSuchEntry).into());
        }
        let may_write = token.may_write && api.drive().may_edit(&actor).await?;
        Ok(Self { user, actor, file, may_write })
    }
}

/// Returns the timestamp by which editors identify a revision. Its microseconds come from the revision number, to
/// distinguish revisions of the same millisecond.
fn timestamp(revision: &RevisionRecord) -> String {
    format!("{}{:03}Z", text_form::time(revision.modified_ms).trim_end_matches('Z'), revision.rev % 1000)
}

async fn check_file_info(WopiFile { user, actor, file, may_write }: WopiFile) -> Response {
    let info = json!({
        "BaseFileName": file.entry.path.rsplit('/').next(),
        "Size": file.revision.bytes,
        "Version": text_form::revision(file.revision.rev),
        "LastModifiedTime": timestamp(&file.revision),
        "OwnerId": actor.principal.user.0.to_string(),
        "UserId": user.user.0.to_string(),
        "UserFriendlyName": user.name,
        "IsAdminUser": user.admin,
        "UserCanWrite": may_write,
        "ReadOnly": !may_write,
        "UserCanNotWriteRelative": true,
        "SupportsUpdate": true,
        "SupportsLocks": false,
    });
    private(Json(info).into_response())
}

async fn get_file(State(api): State<DriveApi>, WopiFile { file, .. }: WopiFile) -> Result<Response> {
    let mut response = download::file_response(api.drive(), &file, &HeaderMap::new()).await?;
    insert(response.headers_mut(), ITEM_VERSION, text_form::revision(file.revision.rev));
    Ok(response)
}

async fn put_file(State(api): State<DriveApi>, opened: WopiFile, headers: HeaderMap, body: Body) -> Result<Response> {
    let WopiFile { user, actor, file, may_write } = opened;
    if !may_write {
        return Err(Error::Refused(Refusal::RoleForbids).into());
    }
    let seen = TIMESTAMPS.into_iter().find_map(|name| request::text(&headers, name));
    // OnlyOffice fills an empty file before it sends any time.
    let was_seen = |revision: &RevisionRecord| seen.map_or(revision.bytes == 0, |seen| seen == timestamp(revision));
    let upload =
        (FileClaims { bytes: request::content_length(&headers), ..FileClaims::default() }, request::pieces(body));
    let saved = match api.drive().save_edit((&user, &actor), &file.entry, was_seen, upload).await {
        Err(Error::Refused(Refusal::StaleRevision { .. })) => {
            let status_codes = json!({ "COOLStatusCode": DOCUMENT_CHANGED, "LOOLStatusCode": DOCUMENT_CHANGED });
            return Ok((StatusCode::CONFLICT, Json(status_codes)).into_response());
        }
        saved => Entry::from(saved?),
    };
    let head = &saved.record.file().ok_or(Error::Refused(Refusal::NotAFile))?.head;
    let mut response = Json(json!({ "LastModifiedTime": timestamp(head) })).into_response();
    insert(response.headers_mut(), ITEM_VERSION, text_form::revision(head.rev));
    Ok(response)
}

async fn other_operation(_: WopiFile) -> DriveError {
    DriveError::new(StatusCode::NOT_IMPLEMENTED, "not_implemented", "editors cannot lock, rename or copy files here")
}
