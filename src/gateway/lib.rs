//! Gateway: sockets, TLS, limits and request IDs, in front of every API.
//! Owns: admission of connections and requests, and how they end.
//! Does not own: the meaning of a request (`s3`, `admin`).

// The futures of requests are nested deeper than the default limit.
#![recursion_limit = "256"]

pub mod access_log;
mod activity;
mod awaited_body;
pub mod connection;
pub mod cors;
pub mod extension;
pub mod front;
mod gathered_body;
pub mod listener;
mod metered_body;
mod noted_body;
mod plain_http;
pub mod s3;
pub mod tls;
mod tracked_body;
pub mod unread_body;
pub mod web;
