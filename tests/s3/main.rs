//! The S3 API of one node, tested with the official Rust SDK, and with bytes on a socket where the SDK cannot send a
//! request. Each family of operations has a file. All tests share one node, and each has its own buckets.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod acls;
mod buckets;
mod checksums;
mod compression;
mod conditional_writes;
mod copy;
mod divided;
mod drive_bucket;
mod encryption;
mod errors;
mod forms;
mod habits;
mod imported_ids;
mod lifecycle;
mod listing;
mod logging;
mod minio_requests;
mod multipart;
mod object_lock;
mod objects;
mod policies;
mod raw;
mod replication;
mod request_fields;
mod signatures;
mod storage_classes;
mod support;
mod tagging;
mod versioning;
mod websites;

use onggi_harness::{s3_client, search};
