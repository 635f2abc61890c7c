//! Requests of the drive API: authentication, query and body. Limits apply before anything is kept in memory.

use std::time::Duration;

use axum::body::{Body, HttpBody, to_bytes};
use axum::extract::{FromRequest, FromRequestParts, Query, Request};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderMap, StatusCode, Uri};
use onggi_admission::ticket;
use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::MemberRole;
use onggi_cluster::metadata::tree::command::At;
use onggi_services::accounts::{AccountError, Caller};
use onggi_services::drive::actor::Actor;
use onggi_services::drive::name;
use onggi_services::drive::session::Pieces;
use onggi_services::drive::shares::SharedRoot;
use onggi_services::{BoxError, Error, Principal};
use onggi_web_middleware::auth::{self, AuthError};
pub use onggi_web_middleware::headers::{Origin, origin, text};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;
use utoipa::{IntoParams, ToSchema};

use crate::error::{DriveError, Result};
use crate::router::DriveApi;
use crate::text_form;

/// Limit for a JSON document of the API, which has at most a thousand names and numbers.
const DOCUMENT_BYTES_MAX: usize = 1 << 20;
/// The time limit for reading a document, because a request in progress counts against the limit on concurrent
/// requests.
const DOCUMENT_TIME_MAX: Duration = Duration::from_secs(30);
const NO_APP_PASSWORD: &str = "an app password is not sufficient for this: sign in";

/// The caller, in their own drive. Authenticated before the handler runs and before any of the body is read.
pub struct OwnDrive(pub Actor);

impl FromRequestParts<DriveApi> for OwnDrive {
    type Rejection = AuthError;

    async fn from_request_parts(parts: &mut Parts, api: &DriveApi) -> std::result::Result<Self, AuthError> {
        let caller = auth::authenticate(api.accounts(), parts).await?;
        refuse_root(&parts.uri)?;
        Ok(Self(Actor::new(caller.principal, caller.device)))
    }
}

/// Refuses the parameter `root`. Ignoring it would change an entry of the same path in the wrong drive.
fn refuse_root(uri: &Uri) -> std::result::Result<(), AuthError> {
    match Query::<Root>::try_from_uri(uri) {
        Ok(Query(Root { root: None })) => Ok(()),
        _ => Err(AccountError::Invalid("this is only possible in your own drive: leave out `root`".into()).into()),
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Root {
    /// A folder that another user shares, as in `/shared/list`. All paths are relative to it. Default: your own drive.
    root: Option<String>,
}

/// The caller, in their own drive or, as a member, in the shared folder that `root` names.
pub struct OwnOrSharedDrive(pub Actor);

impl FromRequestParts<DriveApi> for OwnOrSharedDrive {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, api: &DriveApi) -> std::result::Result<Self, Response> {
        let caller = auth::authenticate(api.accounts(), parts).await.map_err(AuthError::into_response)?;
        enter(api, caller, &parts.uri).await.map(Self).map_err(DriveError::into_response)
    }
}

/// The caller as in `OwnOrSharedDrive`, and in their own drive, from which they can enter a second shared folder.
pub struct DriveAndOwn(pub Actor, pub Actor);

impl FromRequestParts<DriveApi> for DriveAndOwn {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, api: &DriveApi) -> std::result::Result<Self, Response> {
        let caller = auth::authenticate(api.accounts(), parts).await.map_err(AuthError::into_response)?;
        let own = Actor::new(caller.principal.clone(), caller.device.clone());
        Ok(Self(enter(api, caller, &parts.uri).await.map_err(DriveError::into_response)?, own))
    }
}

/// Returns the caller in the drive that the query names.
pub async fn enter(api: &DriveApi, caller: Caller, uri: &Uri) -> Result<Actor> {
    Ok(match query(uri)? {
        Root { root: Some(root) } => api.shares().enter(&caller.principal, &caller.device, shared_root(&root)?).await?,
        Root { root: None } => Actor::new(caller.principal, caller.device),
    })
}

/// The `root` for the query of the next request.
pub fn root_of(actor: &Actor) -> Option<String> {
    let member = actor.member.as_ref()?;
    Some(text_form::shared_root(SharedRoot { owner: actor.principal.user, folder: member.folder }))
}

pub fn shared_root(text: &str) -> Result<SharedRoot> {
    text_form::parse_shared_root(text).ok_or_else(|| Error::Refused(Refusal::NotAMember).into())
}

/// The caller, in their own drive, unless authenticated by an app password: those are for programs that run unattended.
pub struct OwnDriveNoAppPassword(pub Actor);

impl FromRequestParts<DriveApi> for OwnDriveNoAppPassword {
    type Rejection = AuthError;

    async fn from_request_parts(parts: &mut Parts, api: &DriveApi) -> std::result::Result<Self, AuthError> {
        let caller = auth::authenticate(api.accounts(), parts).await?;
        refuse_root(&parts.uri)?;
        if !caller.may_manage_account() {
            return Err(AccountError::Denied(NO_APP_PASSWORD.into()).into());
        }
        Ok(Self(Actor::new(caller.principal, caller.device)))
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct SpaceRoot {
    /// A team space, as in `/shared/list`. Default: your own drive.
    root: Option<String>,
}

/// The caller, in their own drive or, as a member of any role, in the team space that `root` names.
pub struct OwnDriveOrSpace(pub Actor);

impl FromRequestParts<DriveApi> for OwnDriveOrSpace {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, api: &DriveApi) -> std::result::Result<Self, Response> {
        let caller = auth::authenticate(api.accounts(), parts).await.map_err(AuthError::into_response)?;
        enter_space(api, caller, &parts.uri).await.map(Self).map_err(DriveError::into_response)
    }
}

/// The caller, in their own drive or as the owner of the team space that `root` names and they manage.
pub struct ManagedDrive(pub Actor);

impl FromRequestParts<DriveApi> for ManagedDrive {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, api: &DriveApi) -> std::result::Result<Self, Response> {
        let caller = auth::authenticate(api.accounts(), parts).await.map_err(AuthError::into_response)?;
        manage(api, caller, &parts.uri).await.map(Self).map_err(DriveError::into_response)
    }
}

/// Like `ManagedDrive`, unless authenticated by an app password. The principal is the caller's own.
pub struct ManagedDriveNoAppPassword(pub Actor, pub Principal);

impl FromRequestParts<DriveApi> for ManagedDriveNoAppPassword {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, api: &DriveApi) -> std::result::Result<Self, Response> {
        let caller = auth::authenticate(api.accounts(), parts).await.map_err(AuthError::into_response)?;
        if !caller.may_manage_account() {
            return Err(AuthError(AccountError::Denied(NO_APP_PASSWORD.into())).into_response());
        }
        let principal = caller.principal.clone();
        Ok(Self(manage(api, caller, &parts.uri).await.map_err(DriveError::into_response)?, principal))
    }
}

async fn manage(api: &DriveApi, caller: Caller, uri: &Uri) -> Result<Actor> {
    let actor = enter_space(api, caller, uri).await?;
    Ok(api.drive().as_owner(actor, MemberRole::Manager).await?)
}

async fn enter_space(api: &DriveApi, caller: Caller, uri: &Uri) -> Result<Actor> {
    let arguments: SpaceRoot = query(uri)?;
    let Some(text) = arguments.root else { return Ok(Actor::new(caller.principal, caller.device)) };
    let Some(root) = text_form::parse_shared_root(&text).filter(|root| root.folder == EntryId::ROOT) else {
        return Err(DriveError::invalid("this is only possible in your own drive or a team space: leave out `root`"));
    };
    Ok(api.shares().enter(&caller.principal, &caller.device, root).await?)
}

/// A JSON document in the body; an empty body is an empty document.
pub struct Document<T>(pub T);

impl<T: DeserializeOwned, S: Sync> FromRequest<S> for Document<T> {
    type Rejection = DriveError;

    async fn from_request(request: Request, _: &S) -> Result<Self> {
        parse(&document(request.into_body()).await?).map(Self)
    }
}

pub async fn document(body: Body) -> Result<Bytes> {
    let bytes_max = body.size_hint().upper().unwrap_or(u64::MAX).min(DOCUMENT_BYTES_MAX as u64);
    ticket::buffer_document(bytes_max).await?;
    match timeout(DOCUMENT_TIME_MAX, to_bytes(body, DOCUMENT_BYTES_MAX)).await {
        Ok(Ok(bytes)) => Ok(bytes),
        Ok(Err(_)) | Err(_) => Err(DriveError::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "too_large",
            format!("the body could not be read, arrived too slowly, or is larger than {DOCUMENT_BYTES_MAX} bytes"),
        )),
    }
}

pub fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let bytes = if bytes.trim_ascii().is_empty() { b"{}" } else { bytes };
    serde_json::from_slice(bytes).map_err(|error| DriveError::invalid(format!("the JSON is not as expected: {error}")))
}

pub fn query<T: DeserializeOwned>(uri: &Uri) -> Result<T> {
    let query = Query::try_from_uri(uri).map_err(|error| DriveError::invalid(error.body_text()))?;
    Ok(query.0)
}

/// The contents of a file, as they arrive.
pub fn pieces(body: Body) -> Pieces {
    ticket::expect_upload(body.size_hint().upper());
    body.into_data_stream().map(|piece| piece.map_err(BoxError::from)).boxed()
}

/// Reads and discards the body of a request whose response is already known, because a client that is still sending
/// would not read the response.
pub async fn discard(body: Body) {
    let mut pieces = pieces(body);
    while let Some(Ok(_)) = pieces.next().await {}
}

/// Reads a body up to its first byte, and returns whether it has one.
pub async fn has_bytes(body: Body) -> std::result::Result<bool, BoxError> {
    pieces(body).try_any(|bytes| std::future::ready(!bytes.is_empty())).await
}

pub fn content_length(headers: &HeaderMap) -> Option<u64> {
    text(headers, CONTENT_LENGTH.as_str())?.parse().ok()
}

pub fn content_type(headers: &HeaderMap) -> Option<&str> {
    text(headers, CONTENT_TYPE.as_str()).filter(|value| !value.is_empty())
}

/// An entry, by either `path` or `id`.
#[derive(Debug, Default, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
pub struct EntryReference {
    pub path: Option<String>,
    pub id: Option<String>,
}

impl EntryReference {
    pub fn at(&self) -> Result<At> {
        match (&self.path, &self.id) {
            (Some(path), None) => at(path),
            (None, Some(id)) => entry_id(id).map(At::Entry),
            _ => Err(DriveError::invalid("set either `path` or `id`")),
        }
    }
}

/// Parses a path, or an ID in place of one.
pub fn at(path: &str) -> Result<At> {
    match text_form::parse_entry_id(path) {
        Some(id) => Ok(At::Entry(id)),
        None => Ok(At::Path(name::tree_path(path)?)),
    }
}

pub fn entry_id(text: &str) -> Result<EntryId> {
    text_form::parse_entry_id(text).ok_or_else(|| DriveError::invalid("`id` must be `id:` and 16 hex digits"))
}

pub fn revision(text: &str) -> Result<u64> {
    text_form::parse_revision(text)
        .ok_or_else(|| DriveError::invalid(format!("`{}` is not a revision", text.escape_debug())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_broken_body_does_not_count_as_empty() {
        let broken = futures::stream::repeat_with(|| Err::<Vec<u8>, _>(std::io::Error::other("the stream was reset")));
        assert!(has_bytes(Body::from_stream(broken.take(3))).await.is_err());
        assert!(has_bytes(Body::from("x")).await.unwrap());
        assert!(!has_bytes(Body::empty()).await.unwrap());
    }
}
