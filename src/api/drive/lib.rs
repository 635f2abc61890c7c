//! The drive API: files and folders over HTTP, for programs and the web page (docs/files/api.md). This crate defines
//! the formats of requests and responses, including those of the compatible APIs for clients of other drives. The
//! operations themselves are in `services`.

// The futures of requests are nested deeper than the default limit.
#![recursion_limit = "256"]

pub mod annotations;
pub mod compat;
pub mod cursor;
pub mod entry_json;
pub mod error;
pub mod file_bytes;
pub mod file_metadata;
pub mod operations;
pub mod request;
pub mod router;
pub mod text_form;

mod arguments;
mod long_poll;
mod multipart;
mod zip_stream;

pub use router::DriveApi;

#[cfg(test)]
mod crash_test;
