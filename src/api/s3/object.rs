//! Operations on objects, with their XML documents.

pub mod attributes;
pub mod copy;
pub mod delete;
pub mod list;
pub mod list_uploads;
pub mod list_versions;
pub mod multipart;
pub mod new_object;
pub mod origin;
pub mod post;
pub mod read;
pub mod restore;
pub mod tagging;
pub mod write;
