//! The text of files, and an index of its words (docs/internals/file-tree.md).
//! Does not own: which files are indexed, the sandbox, and who may find what (`onggi-services`).

pub mod index;
pub mod office;
pub mod plain;
pub mod words;

mod directory;

/// Only this much of a file's text is searched.
pub const TEXT_BYTES_MAX: usize = 2 << 20;
