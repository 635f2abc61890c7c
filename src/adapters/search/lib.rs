//! Extracts the text of files, and indexes its words (docs/internals/file-tree.md). `onggi-services` decides which
//! files are indexed and who may find them, and provides the sandbox.

pub mod index;
pub mod office;
pub mod plain;
pub mod words;

mod directory;

/// Only this much of a file's text is searched.
pub const TEXT_BYTES_MAX: usize = 2 << 20;
