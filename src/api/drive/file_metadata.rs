//! File metadata: the properties that a client gives an uploaded file, in the query, in JSON or in a form.

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

use crate::error::{DriveError, Result};
use crate::{request, text_form};
use onggi_services::drive::attributes::Attributes;
use onggi_services::drive::name;
use onggi_services::drive::name::MEDIA_TYPE;
use onggi_services::drive::new_file::FileTarget;
use onggi_services::drive::session_details::{SessionDetails, SessionMode};

#[derive(Clone, Debug, Default, Deserialize, Serialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
pub struct FileMetadata {
    pub path: Option<String>,
    /// `add` (the default), `overwrite`, or `update`, which needs `rev`.
    pub mode: Option<String>,
    pub rev: Option<String>,
    /// If the name is taken, store the file under another name instead of failing.
    #[serde(default, deserialize_with = "flag")]
    pub autorename: bool,
    /// RFC 3339, or seconds or milliseconds since 1970.
    #[serde(default, deserialize_with = "time_text")]
    pub client_modified: Option<String>,
    #[serde(alias = "mimeType")]
    pub mime_type: Option<String>,
    /// Dropbox's content hash, in hex. Other contents are refused.
    pub content_hash: Option<String>,
    /// Whether the file may be run as a program. With this, an `update` without `autorename` also makes a revision if only
    /// this or `client_modified` differs.
    pub executable: Option<bool>,
    /// Whether only its owner may read the file on a client's disk. It does not limit sharing. If missing, it stays as it is.
    pub private: Option<bool>,
}

impl FileMetadata {
    /// Takes missing fields from `other`.
    pub fn or(self, other: Self) -> Self {
        Self {
            path: self.path.or(other.path),
            mode: self.mode.or(other.mode),
            rev: self.rev.or(other.rev),
            autorename: self.autorename || other.autorename,
            client_modified: self.client_modified.or(other.client_modified),
            mime_type: self.mime_type.or(other.mime_type),
            content_hash: self.content_hash.or(other.content_hash),
            executable: self.executable.or(other.executable),
            private: self.private.or(other.private),
        }
    }

    /// Validates the metadata and converts it to session details. `media_type` is the type of the bytes, which is used
    /// if the metadata has none.
    pub fn details(&self, media_type: Option<&str>) -> Result<SessionDetails> {
        if let Some(path) = &self.path {
            file_path(path)?;
        }
        let client_modified_ms = match &self.client_modified {
            None => None,
            Some(text) => Some(
                text_form::parse_time(text)
                    .ok_or_else(|| DriveError::invalid("`client_modified` must be a time like 2026-11-22T20:00:00Z"))?,
            ),
        };
        Ok(SessionDetails {
            path: self.path.clone(),
            mode: self.mode()?,
            autorename: self.autorename,
            client_modified_ms,
            media_type: self.mime_type.as_deref().or(media_type).map(str::to_owned),
            content_hash: self.content_hash()?,
            attributes: Attributes {
                executable: self.executable,
                private: self.private,
                before_1970_seconds: self.client_modified.as_deref().and_then(text_form::seconds_before_1970),
            },
            ..SessionDetails::default()
        })
    }

    pub fn target(&self, media_type: Option<&str>) -> Result<FileTarget> {
        target(&self.details(media_type)?)
    }

    pub fn mode(&self) -> Result<SessionMode> {
        match (self.mode.as_deref(), &self.rev) {
            (None | Some("add"), None) => Ok(SessionMode::Add),
            (Some("overwrite"), None) => Ok(SessionMode::Overwrite),
            (None | Some("update"), Some(rev)) => Ok(SessionMode::Update { rev: request::revision(rev)? }),
            _ => Err(DriveError::invalid("`mode` must be `add`, `overwrite`, or `update` with a `rev`")),
        }
    }

    pub fn content_hash(&self) -> Result<Option<[u8; 32]>> {
        self.content_hash.as_deref().map(content_hash).transpose()
    }
}

pub fn target(details: &SessionDetails) -> Result<FileTarget> {
    details.target()?.ok_or_else(|| DriveError::invalid("`path` is required: where to store the file"))
}

pub fn content_hash(text: &str) -> Result<[u8; 32]> {
    let mut hash = [0; 32];
    let decoded = hex::decode_to_slice(text, &mut hash);
    decoded.map_err(|_| DriveError::invalid("`content_hash` must be 64 hex digits"))?;
    Ok(hash)
}

/// Refuses the root, which is a folder.
fn file_path(path: &str) -> Result<()> {
    if name::tree_path(path)?.is_empty() {
        return Err(DriveError::conflict("not_a_file", "the root is a folder"));
    }
    Ok(())
}

/// Deserializes a boolean, which is text in a query.
fn flag<'de, D: Deserializer<'de>>(deserializer: D) -> std::result::Result<bool, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::Bool(flag) => Ok(flag),
        Value::Null => Ok(false),
        Value::String(text) => Ok(matches!(text.as_str(), "true" | "1" | "yes")),
        _ => Err(serde::de::Error::custom("`autorename` must be true or false")),
    }
}

/// Deserializes a time as text. In JSON, seconds and milliseconds since 1970 are numbers.
fn time_text<'de, D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Option<String>, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::Null => Ok(None),
        Value::String(text) => Ok(Some(text)),
        Value::Number(number) => Ok(Some(number.to_string())),
        _ => Err(serde::de::Error::custom("`client_modified` must be a time")),
    }
}

/// The media type that clients also send if they do not know the type.
const UNKNOWN_TYPE: &str = "application/octet-stream";

/// Returns the given type, unless it is missing, unknown or too long for a response header. Then the extension decides,
/// because browsers need a type to show a file.
pub fn media_type<'a>(given: Option<&'a str>, name: &str) -> &'a str {
    match given {
        Some(given) if given != UNKNOWN_TYPE && MEDIA_TYPE.check(given).is_ok() => given,
        _ => mime_guess::from_path(name).first_raw().unwrap_or(UNKNOWN_TYPE),
    }
}

#[cfg(test)]
mod tests {
    use crate::file_metadata::*;

    fn details(json: &str) -> std::result::Result<SessionDetails, &'static str> {
        let metadata: FileMetadata = request::parse(json.as_bytes()).map_err(|error| error.code)?;
        metadata.details(Some("text/plain")).map_err(|error| error.code)
    }

    #[test]
    fn modes_and_times() {
        let parsed =
            details(r#"{"path":"/a","mode":"update","rev":"00000000000001f","autorename":true,"client_modified":0}"#);
        let expected = SessionDetails {
            path: Some("/a".into()),
            mode: SessionMode::Update { rev: 31 },
            autorename: true,
            client_modified_ms: Some(0),
            media_type: Some("text/plain".into()),
            ..SessionDetails::default()
        };
        assert_eq!(parsed, Ok(expected));
        assert_eq!(details("").unwrap().mode, SessionMode::Add);
        assert_eq!(details(r#"{"path":"/"}"#), Err("not_a_file"));
        assert_eq!(details(r#"{"path":"/a."}"#), Err("name_invalid"));
        for bad in [
            r#"{"mode":"update"}"#,
            r#"{"mode":"add","rev":"1f"}"#,
            r#"{"mode":"replace"}"#,
            r#"{"client_modified":"yesterday"}"#,
            r#"{"path":1}"#,
            "[",
        ] {
            assert_eq!(details(bad), Err("invalid"), "{bad}");
        }
    }

    #[test]
    fn the_query_string_carries_the_same_metadata() {
        let uri = "/files/upload?path=%2Fa+b&autorename=true&client_modified=2026-11-22T20:00:00Z".parse().unwrap();
        let metadata: FileMetadata = request::query(&uri).unwrap();
        let details = metadata.details(None).unwrap();
        assert_eq!((details.path.as_deref(), details.autorename), (Some("/a b"), true));
        assert_eq!(details.client_modified_ms, Some(1_795_377_600_000));
    }

    #[test]
    fn media_type_is_given_or_by_extension() {
        assert_eq!(media_type(Some("video/mp4"), "a.txt"), "video/mp4");
        assert_eq!(media_type(Some(UNKNOWN_TYPE), "a.TXT"), "text/plain");
        assert_eq!(media_type(None, "photo.jpeg"), "image/jpeg");
        assert_eq!(media_type(None, "Makefile"), UNKNOWN_TYPE);
        assert_eq!(media_type(Some(&"x".repeat(1 << 20)), "a.txt"), "text/plain");
    }
}
