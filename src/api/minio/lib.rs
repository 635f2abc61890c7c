//! Lets Onggi replace MinIO, by translating MinIO's command line, its environment and its endpoints below `/minio/`
//! (docs/cookbook/from-minio.md).
//!
//! Everything that uses MinIO's names is in this crate. The node sees only settings and an `Extension`.
//!
//! Invariant: none of this is active in a node that was started with Onggi's own command line.

// The futures of requests are nested deeper than the default limit.
#![recursion_limit = "256"]

mod admin;
mod endpoints;
mod fault;
mod hosts;
mod metrics;
mod operator;
mod policy;
mod sealed;
mod setup;
mod start;
mod survey;
mod takeover;
mod tier;
mod watch;

pub use endpoints::Endpoints;
pub use operator::banner::version;
pub use operator::{Operator, ServiceAction};
pub use start::{Start, secrets};
pub use takeover::removal::{RemoveArguments, remove_files};
pub use takeover::{check_own_start, note_lost_commits};
