//! Code that the APIs on the web port share: authentication, the format of errors, routing, and server-rendered pages.

pub mod auth;
pub mod error_json;
pub mod headers;
pub mod html;
pub mod routes;
pub mod usage_json;
