//! `PATCH`: receives the next bytes of an upload.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use http::{HeaderMap, Method, StatusCode};
use onggi_cluster::metadata::outcome::Refusal;

use crate::compat::tus::reply::{self, OFFSET, Result, TusError};
use crate::error::DriveError;
use crate::file_metadata;
use crate::operations::resume_upload::open;
use crate::request::{self, OwnOrSharedDrive};
use crate::router::DriveApi;
use onggi_services::Error;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::concatenation::PieceMismatch;
use onggi_services::drive::new_file::FileClaims;
use onggi_services::drive::session::{Piece, Pieces, Session};
use onggi_services::drive::session_details::Concatenation;

/// The status for a wrong checksum, which only tus defines.
const CHECKSUM_MISMATCH: u16 = 460;

pub async fn patch(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Path(session): Path<String>,
    request: Request,
) -> Result<Response> {
    let (head, body) = request.into_parts();
    reply::check_headers(&Method::PATCH, &head.headers)?;
    if request::content_type(&head.headers) != Some("application/offset+octet-stream") {
        let message = "the Content-Type must be application/offset+octet-stream";
        return Err(DriveError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "invalid", message).into());
    }
    let offset = request::text(&head.headers, OFFSET.as_str()).and_then(|text| text.parse().ok());
    let offset = offset.ok_or_else(|| DriveError::invalid("Upload-Offset must be a number of bytes"))?;
    let session = open(&api, &actor, &session).await?;
    if matches!(session.details.concatenation, Some(Concatenation::Final { .. })) {
        let message = "a final upload consists of partial ones, and accepts no bytes";
        return Err(DriveError::new(StatusCode::FORBIDDEN, "denied", message).into());
    }
    if offset != session.record.received {
        return Err(Error::Refused(Refusal::IncorrectOffset { expected: session.record.received }).into());
    }
    let session = receive(&api, &actor, session, offset, &head.headers, request::pieces(body)).await?;
    Ok(reply::session_response(StatusCode::NO_CONTENT, &session))
}

/// `POST` with X-HTTP-Method-Override, for proxies that block other methods.
pub async fn overridden(
    api: State<DriveApi>,
    drive: OwnOrSharedDrive,
    session: Path<String>,
    request: Request,
) -> Result<Response> {
    match request::text(request.headers(), "x-http-method-override") {
        Some("PATCH") => patch(api, drive, session, request).await,
        Some("HEAD") => crate::compat::tus::uploads::progress(api, drive, session, request.headers().clone()).await,
        Some("DELETE") => crate::compat::tus::uploads::terminate(api, drive, session, request.headers().clone()).await,
        _ => Err(DriveError::new(StatusCode::METHOD_NOT_ALLOWED, "invalid", "continue an upload with PATCH").into()),
    }
}

/// Stores bytes, and creates the file once it has all of them.
pub async fn receive(
    api: &DriveApi,
    actor: &Actor,
    mut session: Session,
    offset: u64,
    headers: &HeaderMap,
    pieces: Pieces,
) -> Result<Session> {
    let drive = api.drive();
    if let (None, Some(bytes)) = (session.record.bytes, reply::length(headers)?) {
        // The length is declared once, with any of the pieces.
        drive.declare_length(actor, &mut session, bytes).await?;
    }
    let bytes = request::content_length(headers);
    let piece = match request::text(headers, "upload-checksum") {
        None => Piece::new(offset, bytes, pieces),
        Some(checksum) => {
            let claim = reply::parse_checksum(checksum);
            let claim = claim.ok_or_else(|| DriveError::invalid("Upload-Checksum is not valid or not supported"))?;
            Piece { is_atomic: true, ..Piece::new(offset, bytes, claim.check(pieces)) }
        }
    };
    if let Some(error) = drive.append(actor, &session, piece).await?.body_error {
        return Err(broken_body_error(error));
    }
    finish_if_whole(api, actor, drive.session(actor, session.record.session).await?).await
}

/// Creates the file once it has all its bytes.
pub async fn finish_if_whole(api: &DriveApi, actor: &Actor, session: Session) -> Result<Session> {
    let becomes_a_file = session.details.concatenation.is_none() && session.record.finished.is_none();
    if !becomes_a_file || session.record.bytes != Some(session.record.received) {
        return Ok(session);
    }
    let target = file_metadata::target(&session.details)?;
    api.drive().finish_session(actor, &session, &target, &FileClaims::default()).await?;
    Ok(api.drive().session(actor, session.record.session).await?)
}

fn broken_body_error(error: Error) -> TusError {
    if let Error::Body(source) = &error
        && source.is::<PieceMismatch>()
    {
        let status = StatusCode::from_u16(CHECKSUM_MISMATCH).unwrap_or(StatusCode::BAD_REQUEST);
        return DriveError::new(status, "digest_mismatch", source.to_string()).into();
    }
    error.into()
}
