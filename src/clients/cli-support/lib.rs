//! What the commands share: the connection to a node or to another S3 store, passwords, language, output and progress.

// Declared first, because the other modules use their macros.
#[macro_use]
pub mod language;
#[macro_use]
pub mod output;

pub mod connection;
pub mod https;
pub mod password;
pub mod progress;
pub mod spool;
pub mod store;
