//! Begins, queries and cancels uploads.

use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::SessionKind;

use crate::compat::tus::patch::{self, receive};
use crate::compat::tus::reply::{self, ALGORITHMS, BYTES_MAX, DEFER_LENGTH, Result, details};
use crate::error::DriveError;
use crate::file_metadata;
use crate::operations::download::insert;
use crate::operations::resume_upload::open;
use crate::request::{self, OwnOrSharedDrive};
use crate::router::DriveApi;
use onggi_services::Error;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::name::PARTIAL_UPLOADS;
use onggi_services::drive::session::{NewSession, Session};
use onggi_services::drive::session_details::{Concatenation, SessionDetails};

const EXTENSIONS: &str =
    "creation,creation-with-upload,creation-defer-length,expiration,checksum,termination,concatenation";

/// `OPTIONS`: what the server supports. Needs no authentication.
pub async fn capabilities() -> Response {
    let mut response = reply::with_tus_headers(StatusCode::NO_CONTENT.into_response());
    let headers = response.headers_mut();
    headers.insert("tus-extension", HeaderValue::from_static(EXTENSIONS));
    headers.insert("tus-checksum-algorithm", HeaderValue::from_static(ALGORITHMS));
    insert(headers, http::HeaderName::from_static("tus-max-size"), BYTES_MAX.to_string());
    response
}

/// `POST`: begins an upload, with its first bytes if the body has any.
pub async fn create(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    request: Request,
) -> Result<Response> {
    let (head, body) = request.into_parts();
    reply::check_headers(&Method::POST, &head.headers)?;
    let concatenation = match parse_concat_header(&head.headers)? {
        Some(Concatenation::Final { text }) => return concatenate(&api, &actor, &head, text).await,
        concatenation => concatenation,
    };
    let is_partial = concatenation.is_some();
    let bytes = reply::length(&head.headers)?;
    let deferred = request::text(&head.headers, "upload-defer-length") == Some("1");
    if bytes.is_some() == deferred {
        return Err(DriveError::invalid("send either Upload-Length or Upload-Defer-Length: 1").into());
    }
    let details = SessionDetails { concatenation, ..details(&head.headers)? };
    if is_partial && deferred {
        return Err(DriveError::invalid("a partial upload must have Upload-Length").into());
    }
    if details.path.is_none() && !is_partial {
        return Err(DriveError::invalid("Upload-Metadata must have a `path` or a `filename`").into());
    }
    let new = NewSession { details, kind: SessionKind::Sequential, bytes };
    let session = api.drive().create_session(&actor, new).await?;
    let location = reply::location(&head, &actor, session);
    let session = api.drive().session(&actor, session).await?;
    let has_body = request::content_length(&head.headers).is_none_or(|length| length > 0);
    let brings_bytes = has_body && request::content_type(&head.headers) == Some("application/offset+octet-stream");
    let session = if brings_bytes || bytes == Some(0) {
        receive(&api, &actor, session, 0, &head.headers, request::pieces(body)).await?
    } else {
        session
    };
    Ok(reply::with_location(reply::session_response(StatusCode::CREATED, &session), location))
}

/// `HEAD`: returns the progress of an upload. Clients assume that an upload with all its bytes is a stored file. So if
/// the file could not be created when the last bytes arrived, it is created here, or the client gets the reason.
pub async fn progress(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Path(session): Path<String>,
    headers: HeaderMap,
) -> Result<Response> {
    reply::check_headers(&Method::HEAD, &headers)?;
    let session = patch::finish_if_whole(&api, &actor, open(&api, &actor, &session).await?).await?;
    Ok(reply::with_length(reply::session_response(StatusCode::OK, &session), &session))
}

/// `DELETE`: cancels an upload.
pub async fn terminate(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Path(session): Path<String>,
    headers: HeaderMap,
) -> Result<Response> {
    reply::check_headers(&Method::DELETE, &headers)?;
    let session = open(&api, &actor, &session).await?;
    api.drive().abort_session(&actor, session.record.session).await?;
    Ok(reply::with_tus_headers(StatusCode::NO_CONTENT.into_response()))
}

// Upload-Concat: uploads that arrived in parallel become one file (tus 1.0, "Concatenation"). The code below decides
// which uploads a final upload may name; `drive::concatenation` joins their bytes.

pub const CONCAT: HeaderName = HeaderName::from_static("upload-concat");

const COLLECTION: &str = "/files/tus/";

/// Parses the `Upload-Concat` header of a request.
pub fn parse_concat_header(headers: &HeaderMap) -> Result<Option<Concatenation>> {
    let Some(text) = request::text(headers, CONCAT.as_str()) else { return Ok(None) };
    match text.trim() {
        "partial" => Ok(Some(Concatenation::Partial)),
        text if text.starts_with("final;") => match PARTIAL_UPLOADS.check(text) {
            Ok(()) => Ok(Some(Concatenation::Final { text: text.to_owned() })),
            Err(rule) => Err(DriveError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", rule.to_string()).into()),
        },
        _ => {
            Err(DriveError::invalid("Upload-Concat must be `partial` or `final;` and addresses of partial uploads")
                .into())
        }
    }
}

/// `POST` of a final upload. The response is sent when the file is stored.
pub async fn concatenate(api: &DriveApi, actor: &Actor, head: &Parts, text: String) -> Result<Response> {
    if reply::length(&head.headers)?.is_some() || head.headers.contains_key(DEFER_LENGTH) {
        return Err(DriveError::invalid("a final upload must not have Upload-Length or Upload-Defer-Length").into());
    }
    let requested = details(&head.headers)?;
    let partials = partials(api, actor, &text).await?;
    let bytes = partials.iter().try_fold(0, |sum: u64, partial| sum.checked_add(partial.record.received));
    if bytes.is_none_or(|bytes| bytes > BYTES_MAX) {
        return Err(reply::too_large());
    }
    let details = SessionDetails { concatenation: Some(Concatenation::Final { text }), ..requested };
    let target = file_metadata::target(&details)?;
    let combined = api.drive().concatenate(actor, partials, details, target).await?;
    let location = reply::location(head, actor, combined.record.session);
    Ok(reply::with_location(reply::session_response(StatusCode::CREATED, &combined), location))
}

/// Returns the partial uploads in their order. An upload may occur several times.
async fn partials(api: &DriveApi, actor: &Actor, text: &str) -> Result<Vec<Session>> {
    let mut partials = Vec::new();
    for address in text.strip_prefix("final;").unwrap_or("").split_whitespace() {
        let session = open(api, actor, session_of(address)?).await?;
        if session.details.concatenation != Some(Concatenation::Partial) {
            return Err(DriveError::invalid(format!("{} is not a partial upload", address.escape_debug())).into());
        }
        let received = session.record.received;
        if session.record.bytes != Some(received) {
            return Err(Error::Refused(Refusal::SessionIncomplete { missing_at: received }).into());
        }
        partials.push(session);
    }
    if partials.is_empty() {
        return Err(DriveError::invalid("a final upload must name its partial uploads").into());
    }
    Ok(partials)
}

/// Returns the session id in an upload's address, with or without a host. Clients know the address from our `Location`.
fn session_of(address: &str) -> Result<&str> {
    let no_upload = || DriveError::invalid(format!("{} is not the address of an upload", address.escape_debug()));
    let (_, session) = address.rsplit_once(COLLECTION).ok_or_else(no_upload)?;
    Ok(session.split_once('?').map_or(session, |(session, _root)| session))
}

#[cfg(test)]
mod tests {
    use http::HeaderMap;

    use crate::compat::tus::uploads::{CONCAT, parse_concat_header, session_of};

    use onggi_services::drive::name::PARTIAL_UPLOADS;
    use onggi_services::drive::session_details::Concatenation;

    fn said(text: &'static str) -> Option<Concatenation> {
        parse_concat_header(&HeaderMap::from_iter([(CONCAT, http::HeaderValue::from_static(text))])).unwrap()
    }

    #[test]
    fn concat_headers_are_parsed() {
        assert_eq!(parse_concat_header(&HeaderMap::new()).unwrap(), None);
        assert_eq!(said("partial"), Some(Concatenation::Partial));
        let text = "final;/files/tus/a https://host/files/tus/b";
        assert_eq!(said(text), Some(Concatenation::Final { text: text.to_owned() }));
        let long = format!("final;{}", "/files/tus/a ".repeat(PARTIAL_UPLOADS.max / 10));
        for bad in ["", "whole", "final", &long] {
            let header = HeaderMap::from_iter([(CONCAT, http::HeaderValue::from_str(bad).unwrap())]);
            assert!(parse_concat_header(&header).is_err(), "{bad}");
        }
        assert_eq!(session_of("https://host:1/files/tus/0a").unwrap(), "0a");
        assert_eq!(session_of("/files/tus/0a").unwrap(), "0a");
        assert_eq!(session_of("/files/tus/0a?root=7-1").unwrap(), "0a");
        assert!(session_of("/files/upload/0a").is_err());
    }
}
