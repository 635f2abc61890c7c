//! The admin API manages users, buckets, nodes and regions, as JSON over HTTPS below `/admin/v1`.
//!
//! This crate has the routes, the authentication of admins (with signatures as in S3) and the audit log. The services
//! hold the rules for users and keys, and `gateway::web` serves health and metrics.

// The futures of requests are nested deeper than the default limit.
#![recursion_limit = "256"]

mod audit;
mod auth;
mod error;
pub mod host_message;
mod operations;
pub mod router;
pub mod setup;

pub use onggi_admin_wire::{PATH_PREFIX, SIGNING_SERVICE, message, root_credentials};
pub use router::AdminApi;
