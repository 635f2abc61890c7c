//! Onggi's cluster: replicated metadata, which the pure crate `onggi-metadata` decides, and the replicated bytes of objects.

pub mod backup;
mod blocking;
pub mod client;
pub mod clock;
mod cluster;
pub mod data;
mod format_level;
mod gossip;
mod hosts;
pub mod jobs;
pub mod key_ring;
pub mod losses;
pub mod membership;
pub mod notification;
pub mod peer;
pub mod placement;
mod raft;
pub mod recovery;
pub mod remote;
pub mod shared;
#[cfg(test)]
mod simulation;
pub mod store_view;
#[cfg(any(test, feature = "simulation"))]
#[allow(clippy::expect_used, reason = "only tests use it")]
pub mod testing;
pub mod tiers;

use onggi_metadata::error;
pub use onggi_metadata::{self as metadata, id};
pub use onggi_types::layout::{Code, SpreadBuckets, Tolerance};

pub use client::{HeldView, MetadataClient, Route};
pub use cluster::{
    Cluster, ClusterNetwork, ClusterOptions, ClusterStatus, GroupWithoutQuorum, MembershipOptions, OpenMember, Serve,
};
pub use data::{
    BlobWriter, ContentStream, DataClient, DataKey, Device, EncryptionOptions, RepairOptions, ReplicationStatus,
    SweepStatus,
};
pub use error::{Error, ErrorKind, Result};
pub use gossip::Gossip;
pub use hosts::ThisHost;
pub use raft::{GroupStatus, LOG_DIRECTIVES, RaftOptions};
