//! The body of error responses.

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
/// has `limit`, `too_far_back` has `earliest`, and `invalid` has `reason` if the bytes do not match the `content_hash`.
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
