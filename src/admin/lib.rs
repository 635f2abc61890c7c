//! Admin API: manages users, buckets, nodes and regions, as JSON over HTTPS below `/admin/v1`.
//! Owns: the routes, the authentication of admins (signatures as in S3), the audit log.
//! Does not own: the rules for users and keys (services), the health and metrics endpoints (`gateway::web`).

// The futures of requests are nested deeper than the default limit.
#![recursion_limit = "256"]

mod audit;
mod auth;
mod error;
pub mod message;
mod operations;
pub mod root_credentials;
pub mod router;
pub mod setup;

pub use auth::SIGNING_SERVICE;
pub use router::{AdminApi, PATH_PREFIX};
