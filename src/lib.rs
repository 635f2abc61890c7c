//! Onggi: an S3-compatible object store in one binary. The modules are in reading order, from the process to a single
//! operation.

// The futures of requests are nested deeper than the default limit.
#![recursion_limit = "256"]

pub mod cli;
pub mod node;

pub mod admin;
pub mod console;
pub mod files;
pub mod gateway;
pub mod region_api;
pub mod s3;
pub mod services;
pub mod webhooks;

pub mod admission;
pub mod config;
pub mod observability;
pub mod outside;
mod percent;
mod private_file;
mod root_credentials;
