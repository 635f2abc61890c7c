//! The API for calls between regions, on the web port but with a separate TLS server name (docs/internals/regions.md).
//! This crate has the connections to and from other regions, the encoding of calls, and the peering of two clusters.
//! `RegionCallHandler` executes the calls, the users of `RegionLink` decide what is sent and when, and the services keep
//! the list of regions.

mod client;
mod connector;
mod endpoints;
mod known_regions;
mod peering;
mod route;
mod server;
mod wire;

pub use client::RegionClient;
pub use endpoints::Endpoints;
pub use known_regions::KnownRegions;
pub use peering::{Introduction, Peering};
pub use server::RegionApi;

use onggi_cluster::{Error, ErrorKind};

/// Converts a service error for the other region. A refusal becomes a text that helps the operator there.
fn to_region_error(error: onggi_services::Error) -> Error {
    match error {
        onggi_services::Error::Cluster(error) => error,
        onggi_services::Error::Refused(refusal) => Error::new(ErrorKind::Conflict, refusal.to_string()),
        error => Error::caused_by(ErrorKind::Internal, "cannot query the cluster", error),
    }
}
