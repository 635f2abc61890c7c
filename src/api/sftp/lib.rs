//! SFTP for drives and buckets (docs/internals/sftp.md). This crate speaks SSH and SFTP, and turns open files into whole
//! uploads and downloads. WebDAV's paths and S3's operations do the rest, so their rules apply unchanged.

// The futures of requests are nested deeper than the default limit.
#![recursion_limit = "256"]

pub mod call;

mod client;
mod failure;
mod path;
mod queues;
mod reader;
mod server;
mod session;
mod ssh;
mod store;
mod wire;
mod writer;

pub use server::SshServer;
