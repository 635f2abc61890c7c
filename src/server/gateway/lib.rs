//! The gateway is in front of every API: sockets, TLS, limits and request IDs. It admits connections and requests, and
//! decides how they end. The APIs (`s3`, `admin`) interpret the requests.

// The futures of requests are nested deeper than the default limit.
#![recursion_limit = "256"]

pub mod access_log;
mod activity;
pub mod body;
pub mod connection;
pub mod cors;
pub mod extension;
pub mod front;
pub mod listener;
mod plain_http;
pub mod s3;
pub mod sftp;
pub mod tls;
pub mod web;
