//! The S3 API: converts HTTP requests to service calls, and their results to responses.
//!
//! This crate implements the wire protocol: routing, authentication, headers, XML and error codes. The services
//! implement the semantics of buckets and objects.

// The futures of requests are nested deeper than the default limit.
#![recursion_limit = "256"]

pub mod api;
pub mod auth;
pub mod authorize;
mod brokers;
pub mod bucket;
pub mod checksum;
pub mod condition_keys;
pub mod conditional;
pub mod dialect;
pub mod error;
pub mod event_message;
pub mod headers;
mod iam;
pub mod listing;
pub mod object;
pub mod object_lock;
pub mod owner;
pub mod range;
pub mod reply;
pub mod request;
pub mod request_body;
pub mod request_fields;
pub mod router;
pub mod service_error;
pub mod webhooks;
pub mod xml;

pub use api::{RequestInfo, S3Api, S3Options};
