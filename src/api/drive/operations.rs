//! Operations of the drive API, one module for each kind.

pub mod account;
pub mod activity;
pub mod comments;
pub mod download;
pub mod entries;
pub mod links;
pub mod listing;
pub mod members;
pub mod presigned_upload;
pub mod resume_upload;
pub mod revisions;
pub mod rewind;
pub mod search;
pub mod share;
pub mod thumbnail;
pub mod transfers;
pub mod upload;
