//! The drive as programs use it: a node over HTTPS, users with tokens, files and folders.

mod changed_node;
pub mod client;
mod copies;
mod copy_range;
mod cors;
mod cut_short;
mod description;
mod feed;
mod files;
mod finding;
mod folders;
mod limited_proxy;
mod limits;
pub mod links;
mod mass_delete;
mod members;
mod mounts;
mod office;
mod parallel;
mod presigned;
mod resumable;
mod rewind;
mod strangers;
mod terminal;
mod thumbnails;
pub mod transfers;
mod zip;
