//! Reads the text of files, and indexes its words (docs/internals/search.md). `onggi-services` decides which files are
//! indexed and who may find them, and provides the sandbox.

pub mod index;
pub mod read;
pub mod words;

mod directory;
