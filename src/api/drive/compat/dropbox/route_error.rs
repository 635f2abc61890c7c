//! Errors of Dropbox routes: status 409, with an outer tag for where the error occurred and an inner tag for its cause.

use axum::Json;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::RETRY_AFTER;
use onggi_cluster::metadata::tree::RevisionRecord;
use serde_json::{Value, json};

use crate::compat::dropbox::entries;
use crate::compat::spaces::FileId;
use crate::error::DriveError;
use crate::text_form;
use onggi_observability::access;
use onggi_services::Error;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::feed::Item;
use onggi_services::drive::name;

pub type Result<T> = std::result::Result<T, RouteError>;

#[derive(Debug)]
pub enum RouteError {
    /// Answered with 409.
    Tagged(Value),
    /// Answered with 422: the request names a namespace that the caller cannot reach.
    PathRoot(Value),
    /// Not specific to a route: authentication, a malformed request, or a fault of the server.
    Other(DriveError),
}

impl From<DriveError> for RouteError {
    fn from(error: DriveError) -> Self {
        Self::Other(error)
    }
}

impl From<Error> for RouteError {
    fn from(error: Error) -> Self {
        Self::Other(error.into())
    }
}

/// Returns a union member with a value, like `{".tag": "path", "path": inner}`.
pub fn tagged(tag: &str, inner: Value) -> Value {
    json!({ ".tag": tag, tag: inner })
}

pub fn tag(tag: &str) -> Value {
    json!({ ".tag": tag })
}

/// Converts to a `LookupError` in the tag `outer`: an entry does not exist, or is of another kind.
pub fn lookup(outer: &'static str) -> impl Fn(DriveError) -> RouteError {
    move |error| match lookup_error(&error) {
        Some(inner) => RouteError::Tagged(tagged(outer, inner)),
        None => RouteError::Other(error),
    }
}

/// Converts to a `WriteError` in the tag `outer`: an entry cannot be written.
pub fn write(outer: &'static str) -> impl Fn(DriveError) -> RouteError {
    move |error| match write_error(&error) {
        Some(inner) => RouteError::Tagged(tagged(outer, inner)),
        None => RouteError::Other(error),
    }
}

pub fn lookup_error(error: &DriveError) -> Option<Value> {
    Some(tag(match error.code {
        "not_found" => "not_found",
        "not_a_file" => "not_file",
        "not_a_folder" => "not_folder",
        "name_invalid" => "malformed_path",
        _ => return None,
    }))
}

pub fn write_error(error: &DriveError) -> Option<Value> {
    let conflict = |with| Some(tagged("conflict", tag(with)));
    match error.code {
        "exists" if error.fields.get("what").and_then(Value::as_str) == Some("folder") => conflict("folder"),
        "exists" | "stale_revision" | "not_found" => conflict("file"),
        "not_a_folder" => conflict("file_ancestor"),
        "not_a_file" => conflict("folder"),
        "name_invalid" => Some(tag("disallowed_name")),
        // The SDKs know this error, and programs do not retry it.
        "mass_delete_held" | "denied" => Some(tag("no_write_permission")),
        "quota_exceeded" => Some(tag("insufficient_space")),
        _ => None,
    }
}

/// Returns the `error_summary`: all tags, from the outermost to the innermost.
fn summary(error: &Value) -> String {
    let mut summary = String::new();
    let mut current = error;
    while let Some(tag) = current.get(".tag").and_then(Value::as_str) {
        summary += tag;
        summary.push('/');
        current = current.get(tag).or_else(|| current.get("reason")).unwrap_or(&Value::Null);
    }
    summary + ".."
}

impl IntoResponse for RouteError {
    fn into_response(self) -> Response {
        match self {
            Self::Tagged(error) => {
                access::note_error_code(summary(&error));
                (StatusCode::CONFLICT, Json(json!({ "error_summary": summary(&error), "error": error })))
                    .into_response()
            }
            Self::PathRoot(error) => {
                let body = Json(json!({ "error_summary": summary(&error), "error": error }));
                (StatusCode::UNPROCESSABLE_ENTITY, body).into_response()
            }
            Self::Other(error) if error.status == StatusCode::UNAUTHORIZED => {
                access::note_error_code(error.code);
                // Both make an SDK use its refresh token, if it has one.
                let tag = tag(if error.is_expired_token { "expired_access_token" } else { "invalid_access_token" });
                let body = Json(json!({ "error_summary": summary(&tag), "error": tag }));
                (StatusCode::UNAUTHORIZED, body).into_response()
            }
            Self::Other(error) if error.status == StatusCode::TOO_MANY_REQUESTS => {
                // `RateLimitError`: the SDKs wait for this time and retry.
                let tag = tag("too_many_requests");
                access::note_error_code(error.code);
                let seconds = error.retry_after.map_or(1, |wait| wait.as_millis().div_ceil(1000) as u64);
                let body = json!({
                    "error_summary": summary(&tag),
                    "error": { "reason": tag, "retry_after": seconds },
                });
                (StatusCode::TOO_MANY_REQUESTS, [(RETRY_AFTER, seconds.to_string())], Json(body)).into_response()
            }
            Self::Other(error) if error.status.is_client_error() || error.status == StatusCode::NOT_IMPLEMENTED => {
                access::note_error_code(error.code);
                // The SDKs show the text as it is, and do not retry.
                (StatusCode::BAD_REQUEST, error.message).into_response()
            }
            Self::Other(error) => error.into_response(),
        }
    }
}

// Metadata as Dropbox's SDKs require it: times without fractions, revisions of at least nine digits.

/// Returns an entry's metadata with a `.tag`, as a member of the union `Metadata`.
pub fn entry_metadata(actor: &Actor, entry: &Entry) -> Value {
    match entry.record.file() {
        Some(file) => revision_metadata(actor, entry, &file.head),
        None => {
            let mut folder = name_fields(&entry.path);
            folder[".tag"] = json!("folder");
            folder["id"] = json!(FileId::new(actor, entry.record.id).text());
            folder
        }
    }
}

pub fn revision_metadata(actor: &Actor, entry: &Entry, revision: &RevisionRecord) -> Value {
    let mut file = name_fields(&entry.path);
    file[".tag"] = json!("file");
    file["id"] = json!(FileId::new(actor, entry.record.id).text());
    file["rev"] = json!(entries::format_rev(entry.record.id, revision.rev));
    file["size"] = json!(revision.bytes);
    file["is_downloadable"] = json!(true);
    file["server_modified"] = json!(text_form::time_in_seconds(revision.modified_ms));
    let client_modified = revision.client_modified_ms.unwrap_or(revision.modified_ms);
    file["client_modified"] = json!(text_form::time_in_seconds(client_modified));
    if let Some(hash) = revision.content_hash {
        file["content_hash"] = json!(hex::encode(hash));
    }
    file
}

pub fn item_metadata(actor: &Actor, item: &Item) -> Value {
    match item {
        Item::Entry(entry) => entry_metadata(actor, entry),
        Item::Removed { path, .. } => deleted_metadata(path),
    }
}

pub fn deleted_metadata(path: &str) -> Value {
    let mut removed = name_fields(path);
    removed[".tag"] = json!("deleted");
    removed
}

fn name_fields(path: &str) -> Value {
    let last = path.rsplit('/').next().unwrap_or_default();
    json!({ "name": last, "path_lower": name::folded(path), "path_display": path })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::compat::dropbox::route_error::{summary, tag, tagged};

    #[test]
    fn summaries() {
        assert_eq!(summary(&tagged("path", tag("not_found"))), "path/not_found/..");
        let conflict = json!({ ".tag": "path", "reason": tagged("conflict", tag("file")), "upload_session_id": "x" });
        assert_eq!(summary(&conflict), "path/conflict/file/..");
    }
}
