//! The body of error responses.

use onggi_formats::reason::{Message, Reason};
use serde::Serialize;
use serde_json::{Map, Value};
use utoipa::ToSchema;

/// The body of every error response. 429 and 503 have a `Retry-After` header. A failure of the server is never reported
/// as `not_found`.
#[derive(Serialize, ToSchema)]
pub struct ErrorJson {
    error: ErrorBody,
}

/// Some codes have further fields for programs: `stale_revision` has `head_rev`, `incorrect_offset` has
/// `expected_offset`, `name_invalid` has `rule`, `exists` has `what`, `incomplete` has `missing_at`, `too_many_entries`
/// has `limit`, and `too_far_back` has `earliest`. An error may also have a `reason`, which is a more specific code, with
/// its values in `arguments`. For example, the reason is `digest_mismatch` if the bytes do not match the `content_hash`.
#[derive(Serialize, ToSchema)]
struct ErrorBody {
    /// The kind of error, for programs.
    #[schema(example = "not_found")]
    code: &'static str,
    /// A message for people.
    message: String,
    #[serde(flatten)]
    fields: Map<String, Value>,
}

impl ErrorJson {
    pub fn new(code: &'static str, message: String, fields: Map<String, Value>) -> Self {
        Self { error: ErrorBody { code, message, fields } }
    }
}

/// Returns the message for a failure whose details are only logged.
pub fn internal_error() -> Message {
    Reason::InternalError.message("an internal error occurred: see the server's log")
}
