//! The admin API manages users, buckets, disks and regions, as JSON over HTTPS below `/admin/v1`.
//!
//! This crate has the routes, their description, and the authentication of admins (with signatures as in S3). The
//! services hold the rules for users and keys, and `gateway::web` serves health and metrics.

// The futures of requests are nested deeper than the default limit.
#![recursion_limit = "256"]

mod auth;
pub mod description;
mod error;
pub mod host_message;
mod operations;
pub mod router;
pub mod setup;

pub use onggi_admin_wire::{PATH_PREFIX, SIGNING_SERVICE, message, root_credentials};
pub use router::AdminApi;
