//! What the admin API and its clients share: the JSON messages, the path and signature of requests, and the file with
//! root's credentials.

pub mod audit;
pub mod message;
pub mod root_credentials;

pub const PATH_PREFIX: &str = "/admin/v1";

/// The service in the credential scope. A request signed for S3 is not valid here, and vice versa.
pub const SIGNING_SERVICE: &str = "onggi-admin";
