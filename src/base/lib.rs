//! The foundation of every layer of the server and the command line: settings, logs and metrics, admission of requests,
//! and the safe use of files and outside addresses.

pub mod admission;
pub mod config;
pub mod http;
pub mod language;
pub mod memory;
pub mod observability;
pub mod outside;
pub mod percent;
pub mod private_file;
pub mod proxies;
pub mod text;
