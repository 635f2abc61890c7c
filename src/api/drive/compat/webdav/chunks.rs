//! Nextcloud's chunked uploads: MKCOL creates a transfer, each PUT adds a chunk, and a MOVE of `.file` ends it. A
//! transfer is an upload session, whose chunks the drive service assembles. A client that resumes lists the chunks with
//! PROPFIND, and sends the rest. A transfer that begins without a destination is in the user's own drive, and is copied
//! if it ends in a share.
//!
//! Invariant: every transfer gets a session with a new id, although clients reuse names, because a stored file keeps
//! its parts under the id of its session.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use onggi_cluster::id::UploadId;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::SessionKind;
use onggi_services::Error;
use onggi_services::drive::DriveService;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::chunks::{ChunkName, UNNAMED};
use onggi_services::drive::name::path_text;
use onggi_services::drive::new_file::FileClaims;
use onggi_services::drive::session::{NewSession, Session};
use onggi_services::drive::session_details::SessionDetails;
use onggi_services::drive::shares::ShareError;
use onggi_services::request_scope::in_request_scope;
use onggi_tasks::spawn;
use sha2::{Digest, Sha256};

use crate::compat::webdav::listing::{self, Row};
use crate::compat::webdav::{DavRequest, not_allowed, precondition_failed, upload};
use crate::error::{DriveError, Result};
use crate::{request, text_form};

/// The session that holds the chunks, and the actor in whose drive or share it is.
type OpenTransfer = (Actor, Session);

/// The name of a transfer, stored as the id of an empty session in the user's own drive. That session's `path` holds
/// the id of the session with the chunks and, after a space, the root of the share that it is in.
#[derive(Clone, Copy)]
struct Transfer(UploadId);

impl Transfer {
    fn named(name: &str) -> Self {
        let mut id = UploadId([0; 16]);
        id.0.copy_from_slice(&Sha256::digest(format!("name of the transfer {name}"))[..16]);
        Self(id)
    }

    /// Finds the session with the chunks. A transfer that was begun in a share is not found once the user may no longer
    /// write there.
    async fn find(self, request: &DavRequest<'_>) -> Result<Option<OpenTransfer>> {
        let user = request.mounts.user;
        let name = ignore_missing(request.drive.session(user, self.0).await)?;
        let Some(text) = name.and_then(|name| name.details.path) else { return Ok(None) };
        let (id, root) = text.split_once(' ').unwrap_or((&text, ""));
        let Some(id) = UploadId::parse(id) else { return Ok(None) };
        let actor = match text_form::parse_shared_root(root) {
            None => user.clone(),
            Some(root) => match request.mounts.api.shares().enter(&user.principal, &user.device, root).await {
                Err(ShareError::Service(Error::Refused(Refusal::NotAMember))) => return Ok(None),
                entered => entered?,
            },
        };
        Ok(ignore_missing(request.drive.session(&actor, id).await)?.map(|session| (actor, session)))
    }

    async fn open(self, request: &DavRequest<'_>) -> Result<OpenTransfer> {
        Ok(self.find(request).await?.ok_or(Error::Refused(Refusal::NoSuchSession))?)
    }

    async fn end(self, request: &DavRequest<'_>, open: Option<&OpenTransfer>) -> Result<()> {
        let chunks = open.map(|(actor, session)| (actor, session.record.session));
        for (actor, id) in chunks.into_iter().chain([(request.mounts.user, self.0)]) {
            ignore_missing(request.drive.abort_session(actor, id).await)?;
        }
        Ok(())
    }

    async fn begin(
        self,
        request: &DavRequest<'_>,
        actor: &Actor,
        details: SessionDetails,
        bytes: Option<u64>,
    ) -> Result<()> {
        let id =
            request.drive.create_session(actor, NewSession { details, kind: SessionKind::Sequential, bytes }).await?;
        Ok(self.point_to(request.drive, request.mounts.user, actor, id).await?)
    }

    async fn point_to(
        self,
        drive: &DriveService,
        user: &Actor,
        actor: &Actor,
        id: UploadId,
    ) -> onggi_services::Result<()> {
        let path = request::root_of(actor).map_or_else(|| id.to_string(), |root| format!("{id} {root}"));
        let details = SessionDetails { path: Some(path), ..SessionDetails::default() };
        let name = NewSession { details, kind: SessionKind::Sequential, bytes: Some(0) };
        drive.create_session_with_id(user, self.0, name).await.map(drop)
    }
}

fn ignore_missing<T>(outcome: onggi_services::Result<T>) -> Result<Option<T>> {
    match outcome {
        Err(Error::Refused(Refusal::NoSuchSession | Refusal::RoleForbids)) => Ok(None),
        outcome => Ok(Some(outcome?)),
    }
}

pub async fn handle(request: &DavRequest<'_>, transfer: &str, file: Option<&str>, body: Body) -> Result<Response> {
    let transfer = Transfer::named(transfer);
    match (request.head.method.as_str(), file) {
        ("MKCOL", None) => create_transfer(request, transfer).await,
        ("PROPFIND", None) => {
            let chunks = chunks(request, &transfer.open(request).await?).await?;
            listing::propfind_response(request, body, Row::folder(String::new()), listing::row_stream(chunks)).await
        }
        ("DELETE", None) => {
            transfer.end(request, Some(&transfer.open(request).await?)).await?;
            Ok(StatusCode::NO_CONTENT.into_response())
        }
        ("PUT", Some(name)) => put(request, transfer, name, body).await,
        ("DELETE", Some(name)) => delete(request, transfer, name).await,
        ("MOVE", Some(".file")) => finish(request, transfer).await,
        _ => Err(not_allowed("a transfer takes MKCOL, PROPFIND, PUT and DELETE of chunks, MOVE of .file, and DELETE")),
    }
}

fn total_bytes(request: &DavRequest<'_>) -> Result<Option<u64>> {
    let total = request.header("oc-total-length").map(str::parse).transpose();
    total.map_err(|_| DriveError::invalid("OC-Total-Length must be a number"))
}

/// Creates a transfer. Phone apps send MKCOL again before they continue a transfer, so one that has chunks is kept.
async fn create_transfer(request: &DavRequest<'_>, transfer: Transfer) -> Result<Response> {
    let earlier = transfer.find(request).await?;
    if earlier.as_ref().is_some_and(|(_, session)| session.record.parts > 0 && session.finished().is_none()) {
        return Err(not_allowed("this transfer exists: continue it, or delete it first"));
    }
    let (actor, path) = match request.header("destination") {
        Some(_) => {
            request.destination().await.map(|(destination, path)| (destination.actor, Some(path_text(&path))))?
        }
        None => (request.actor.clone(), None),
    };
    transfer.end(request, earlier.as_ref()).await?;
    transfer
        .begin(request, &actor, SessionDetails { path, ..SessionDetails::default() }, total_bytes(request)?)
        .await?;
    Ok(StatusCode::CREATED.into_response())
}

/// Lists the chunks of a transfer. A finished transfer has all its bytes as one chunk.
async fn chunks(request: &DavRequest<'_>, (actor, session): &OpenTransfer) -> Result<Vec<Row>> {
    if session.finished().is_some() {
        let name = if session.details.path.is_none() { UNNAMED } else { "00001" };
        return Ok(vec![Row::file(name.to_owned(), session.record.received)]);
    }
    let chunks = request.drive.chunks(actor, session).await?;
    Ok(chunks.into_iter().map(|chunk| Row::file(chunk.name.text(), chunk.range.end - chunk.range.start)).collect())
}

async fn put(request: &DavRequest<'_>, transfer: Transfer, name: &str, body: Body) -> Result<Response> {
    let invalid_name =
        || DriveError::invalid("a chunk is named by a number, by FIRST-LAST, or by up to 15 bytes of text");
    let name = ChunkName::parse(name).ok_or_else(invalid_name)?;
    let bytes = request::content_length(&request.head.headers);
    let bytes =
        bytes.ok_or_else(|| DriveError::new(StatusCode::LENGTH_REQUIRED, "invalid", "a chunk needs a length"))?;
    let (mut actor, mut session) = transfer.open(request).await?;
    // A client may end with an empty chunk. It adds nothing, but replaces a chunk of the same name.
    if bytes == 0 {
        request.drive.delete_chunk(&actor, &session, name).await?;
        return Ok(StatusCode::CREATED.into_response());
    }
    if session.record.bytes.is_some_and(|total| bytes > total) {
        return Err(Error::Refused(Refusal::SizeMismatch).into());
    }
    // A desktop client that cannot use the names of the stored chunks begins again, without MKCOL.
    if request.header("oc-chunk-offset") == Some("0")
        && session.record.finished.is_none()
        && request.drive.chunks(&actor, &session).await?.first().is_some_and(|first| first.name.is_before(name))
    {
        transfer.end(request, Some(&(actor.clone(), session.clone()))).await?;
        transfer.begin(request, &actor, session.details, session.record.bytes).await?;
        (actor, session) = transfer.open(request).await?;
    }
    request.drive.put_chunk(&actor, &session, name, request::pieces(body)).await?;
    Ok(StatusCode::CREATED.into_response())
}

/// Deletes a chunk. Desktop clients delete the chunks after a gap before they resume, and send those bytes again in
/// chunks of other sizes.
async fn delete(request: &DavRequest<'_>, transfer: Transfer, name: &str) -> Result<Response> {
    let missing = || DriveError::not_found("there is no such chunk");
    let (actor, session) = transfer.open(request).await?;
    let name = ChunkName::parse(name).ok_or_else(missing)?;
    if request.drive.delete_chunk(&actor, &session, name).await? {
        Ok(StatusCode::NO_CONTENT.into_response())
    } else {
        Err(missing())
    }
}

async fn finish(request: &DavRequest<'_>, transfer: Transfer) -> Result<Response> {
    let (destination, path) = request.destination().await?;
    let (actor, session) = transfer.open(request).await?;
    let request = &destination;
    let is_cross_tree = !destination.is_same_scope(&actor);
    match session.finished() {
        Some(_) if is_cross_tree => return Err(Error::Refused(Refusal::SessionClosed).into()),
        Some(finished) => return upload::upload_response(request, Ok(finished), true),
        None => {}
    }
    let replaced = request.entry(&path).await?;
    // The conditions are about the destination.
    request.check_preconditions(replaced.as_ref())?;
    request.check_locks(&path, &[(&path, upload::change_kind(replaced.as_ref()))]).await?;
    let must_be_new = request.header("overwrite").is_some_and(|overwrite| overwrite.eq_ignore_ascii_case("F"));
    if must_be_new && replaced.is_some() {
        return Err(precondition_failed("the destination exists"));
    }
    let target = upload::target(request, path, replaced.as_ref(), (request.is_conditional(), must_be_new)).await?;
    let bytes = total_bytes(request)?.or(session.record.bytes);
    let claims = FileClaims { bytes, md5: upload::checksum(request, "MD5")?, content_hash: None };
    let drive = request.drive.clone();
    let user = request.mounts.user.clone();
    let to = request.actor.clone();
    // A copy continues if the connection breaks. The transfer's name then points to the copy, for a client that asks
    // again.
    let storing = async move {
        let (stored, finished) = drive.finish_chunks((&actor, &session), (&to, &target), &claims).await?;
        if finished != session.record.session {
            // The file is stored. A session that cannot be deleted now is deleted when it expires.
            let _ = drive.abort_session(&actor, session.record.session).await;
            let _ = drive.abort_session(&user, transfer.0).await;
            let _ = transfer.point_to(&drive, &user, &to, finished).await;
        }
        Ok::<_, Error>(stored)
    };
    let stored = spawn(in_request_scope(storing)).await.unwrap_or(Err(Error::Hashing));
    upload::upload_response(request, stored, replaced.is_none())
}
