//! Responses of the tus API: the common headers, and errors with the protocol's statuses.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{CACHE_CONTROL, LOCATION};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use onggi_cluster::id::UploadId;
use onggi_cluster::metadata::object::ChecksumAlgorithm;
use onggi_cluster::metadata::object::checksum::ChecksumHasher;
use onggi_formats::http::timestamp::http_date;
use onggi_services::Error;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::concatenation::PieceChecksum;
use onggi_services::drive::name::{self, UPLOAD_METADATA};
use onggi_services::drive::session::Session;
use onggi_services::drive::session_details::{Concatenation, SessionDetails};

use crate::arguments::Arguments;
use crate::compat::tus::uploads::CONCAT;
use crate::error::{self, DriveError};
use crate::file_metadata::FileMetadata;
use crate::operations::download::insert;
use crate::request;

pub const VERSION: &str = "1.0.0";

/// The size of the largest object that can be stored.
pub const BYTES_MAX: u64 = onggi_cluster::metadata::apply::OBJECT_BYTES_MAX;

pub const OFFSET: HeaderName = HeaderName::from_static("upload-offset");

const RESUMABLE: HeaderName = HeaderName::from_static("tus-resumable");

const LENGTH: HeaderName = HeaderName::from_static("upload-length");

pub const DEFER_LENGTH: HeaderName = HeaderName::from_static("upload-defer-length");

pub const METADATA: HeaderName = HeaderName::from_static("upload-metadata");

const EXPIRES: HeaderName = HeaderName::from_static("upload-expires");

pub type Result<T> = std::result::Result<T, TusError>;

#[derive(Debug)]
pub struct TusError(pub DriveError);

impl From<DriveError> for TusError {
    fn from(error: DriveError) -> Self {
        Self(error)
    }
}

impl From<Error> for TusError {
    fn from(error: Error) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for TusError {
    fn into_response(mut self) -> Response {
        if self.0.status == StatusCode::CONFLICT {
            self.0.status = match self.0.code {
                "incorrect_offset" => StatusCode::CONFLICT,
                "size_mismatch" => StatusCode::PAYLOAD_TOO_LARGE,
                _ => StatusCode::UNPROCESSABLE_ENTITY,
            };
        }
        with_tus_headers(self.0.into_response())
    }
}

static ARGUMENTS: LazyLock<Arguments> = LazyLock::new(|| Arguments::new(include_str!("arguments.toml")));

/// Checks the tus headers. Every request except OPTIONS must name the protocol's version, and may have only the headers
/// that `method` supports.
pub fn check_headers(method: &Method, headers: &HeaderMap) -> Result<()> {
    if request::text(headers, RESUMABLE.as_str()) != Some(VERSION) {
        return Err(DriveError::new(StatusCode::PRECONDITION_FAILED, "invalid", "Tus-Resumable must be 1.0.0").into());
    }
    Ok(ARGUMENTS.check_headers(method.as_str(), &["tus-", "upload-"], headers)?)
}

pub fn with_tus_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(RESUMABLE, HeaderValue::from_static(VERSION));
    headers.insert("tus-version", HeaderValue::from_static(VERSION));
    response
}

pub fn session_response(status: StatusCode, session: &Session) -> Response {
    let mut response = status.into_response();
    let headers = response.headers_mut();
    insert(headers, OFFSET, session.record.received.to_string());
    insert(headers, EXPIRES, http_date(session.record.expires_ms));
    match &session.details.concatenation {
        None => {}
        Some(Concatenation::Partial) => insert(headers, CONCAT, "partial".to_owned()),
        Some(Concatenation::Final { text }) => {
            insert(headers, CONCAT, text.clone());
            // The file is still being concatenated, and the protocol defines no offset for that state.
            if session.record.finished.is_none() {
                headers.remove(OFFSET);
            }
        }
    }
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    with_tus_headers(response)
}

/// Adds the length and the metadata that the client sent at the beginning.
pub fn with_length(mut response: Response, session: &Session) -> Response {
    let headers = response.headers_mut();
    match session.record.bytes {
        Some(bytes) => insert(headers, LENGTH, bytes.to_string()),
        None => insert(headers, DEFER_LENGTH, "1".to_owned()),
    }
    if let Some(metadata) = &session.details.upload_metadata {
        insert(headers, METADATA, metadata.clone());
    }
    response
}

pub fn location(head: &Parts, actor: &Actor, session: UploadId) -> String {
    let root = request::root_of(actor).map_or_else(String::new, |root| format!("?root={root}"));
    format!("{}/files/tus/{session}{root}", request::origin(&head.uri, &head.headers))
}

pub fn with_location(mut response: Response, location: String) -> Response {
    insert(response.headers_mut(), LOCATION, location);
    response
}

/// Parses `Upload-Length`. A length that cannot be stored is refused.
pub fn length(headers: &HeaderMap) -> Result<Option<u64>> {
    let Some(text) = request::text(headers, LENGTH.as_str()) else { return Ok(None) };
    let bytes: u64 = text.parse().map_err(|_| DriveError::invalid("Upload-Length must be a number of bytes"))?;
    if bytes > BYTES_MAX {
        return Err(too_large());
    }
    Ok(Some(bytes))
}

pub fn too_large() -> TusError {
    let message = format!("a file can have at most {BYTES_MAX} bytes");
    DriveError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message).into()
}

// Upload-Checksum: a piece is stored only if its checksum is right.

/// The algorithms that `OPTIONS` announces.
pub const ALGORITHMS: &str = "sha1,sha256,crc32";

/// Parses `sha1 <base64>`; `None` if it is not valid or not supported.
pub fn parse_checksum(header: &str) -> Option<PieceChecksum> {
    let (name, value) = header.split_once(' ')?;
    let algorithm = match name {
        "sha1" => ChecksumAlgorithm::Sha1,
        "sha256" => ChecksumAlgorithm::Sha256,
        "crc32" => ChecksumAlgorithm::Crc32,
        _ => return None,
    };
    let hasher = Box::new(ChecksumHasher::new(algorithm));
    Some(PieceChecksum::Checksum { hasher, value: STANDARD.decode(value.trim()).ok()? })
}

// Upload-Metadata: keys and values in base64, separated by commas (tus 1.0, "Creation").

pub fn details(headers: &HeaderMap) -> error::Result<SessionDetails> {
    let header = request::text(headers, METADATA.as_str());
    UPLOAD_METADATA.check(header.unwrap_or("")).map_err(Error::from)?;
    let details = file_metadata(header.unwrap_or(""))?.details(None)?;
    Ok(SessionDetails { upload_metadata: header.map(str::to_owned), ..details })
}

/// Converts `Upload-Metadata`. Its key `path` is the path of the file or, if it ends in a slash, the folder for
/// `filename`. Without `path`, that folder is the root.
fn file_metadata(header: &str) -> error::Result<FileMetadata> {
    let mut pairs = parse_metadata(header)?;
    let mut take = |names: &[&str]| names.iter().find_map(|name| pairs.remove(*name)).filter(|value| !value.is_empty());
    let path = take(&["path"]);
    let name = take(&["filename", "name"]);
    if let Some(name) = &name {
        name::entry_name(name)?;
    }
    let path = match (path, name) {
        (Some(folder), Some(name)) if folder.ends_with('/') => Some(format!("{folder}{name}")),
        (None, Some(name)) => Some(format!("/{name}")),
        (path, _) => path,
    };
    Ok(FileMetadata {
        path,
        mode: take(&["mode"]),
        rev: take(&["rev"]),
        autorename: take(&["autorename"]).is_some_and(|value| value == "true"),
        client_modified: take(&["client_modified", "mtime"]),
        mime_type: take(&["filetype", "mime_type", "type"]),
        content_hash: None,
        executable: None,
        private: None,
    })
}

fn parse_metadata(header: &str) -> error::Result<BTreeMap<String, String>> {
    let malformed = || DriveError::invalid("Upload-Metadata must be a list of keys with values in base64");
    let mut pairs = BTreeMap::new();
    for pair in header.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
        let (key, value) = pair.split_once(' ').unwrap_or((pair, ""));
        let value = STANDARD.decode(value.trim()).map_err(|_| malformed())?;
        pairs.insert(key.to_owned(), String::from_utf8(value).map_err(|_| malformed())?);
    }
    Ok(pairs)
}

#[cfg(test)]
mod tests {
    use crate::compat::tus::reply::{file_metadata, parse_checksum};

    #[test]
    fn checksum_headers_are_parsed() {
        assert!(parse_checksum("sha1 98O8HYCOBHMq32eZZczDTKeuNEE=").is_some());
        for bad in ["md4 AAAA", "sha1 !", "sha1", ""] {
            assert!(parse_checksum(bad).is_none(), "{bad}");
        }
    }

    fn path(header: &str) -> Option<String> {
        file_metadata(header).unwrap().path
    }

    #[test]
    fn the_metadata_gives_the_target_path() {
        // The base64 values are "a.txt", "/A/" and "/A/b.txt".
        assert_eq!(path("filename YS50eHQ=").as_deref(), Some("/a.txt"));
        assert_eq!(path("filename YS50eHQ=,path L0Ev").as_deref(), Some("/A/a.txt"));
        assert_eq!(path("path L0EvYi50eHQ=,filename YS50eHQ=,is_new").as_deref(), Some("/A/b.txt"));
        assert_eq!(path(""), None);
        // The base64 value is "3/4.txt".
        assert_eq!(file_metadata("filename My80LnR4dA==").unwrap_err().code, "name_invalid");
        assert!(file_metadata("filename !").is_err());
        assert!(file_metadata("filename /w==").is_err());
    }
}
