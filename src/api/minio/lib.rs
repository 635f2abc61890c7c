//! Takes MinIO's place: translates its command line, its environment and its endpoints below `/minio/`
//! (docs/cookbook/from-minio.md).
//! Owns: everything that is spelled as MinIO spells it. The node only sees settings and an `Extension`.
//! Invariant: a node that was started with Onggi's own command line has none of this.

// The futures of requests are nested deeper than the default limit.
#![recursion_limit = "256"]

mod admin;
mod endpoints;
mod fault;
mod hosts;
mod metrics;
mod policy;
mod sealed;
mod setup;
mod start;
mod survey;
mod takeover;
mod watch;

pub use endpoints::Endpoints;
pub use start::{Start, secrets};
pub use takeover::removal::{RemoveArguments, remove_files};
