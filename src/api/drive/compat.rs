//! APIs that are compatible with other drives, built on the same services as the native API.

pub mod dropbox;
pub mod google;
pub mod spaces;
pub mod tus;
pub mod webdav;
pub mod wopi;
