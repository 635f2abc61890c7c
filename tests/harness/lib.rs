//! Harness for tests that use Onggi from outside: it starts the binary, sends requests to it, and gives it wrong clocks
//! and disks that fail. It depends on no other crate of Onggi.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking, its helpers too")]

pub mod clock;
pub mod disk;
pub mod http;
pub mod node;
pub mod s3_client;
pub mod search;
pub mod until;
