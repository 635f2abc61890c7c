//! Tests of the real binary from outside the process: first start, signals, crashes, TLS, limits, admin commands.
//! S3 operations have their own target (`tests/s3`).

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking, its helpers too")]

mod accounts;
mod admin;
mod answer;
mod classes;
mod comes_back;
mod compression;
mod drive;
mod durability;
mod etags;
mod groups;
mod hostile;
mod http2;
mod majority;
mod membership;
mod memory;
mod metrics;
mod mirrors;
mod notifications;
mod output;
mod partial_outage;
mod place;
mod proxies;
mod recover;
mod refusals;
mod regions;
mod remotes;
mod secrets;
mod service_unit;
mod setup;
mod shares;
mod slow_put;
mod sources;
mod spread;
mod start;
mod stop;
mod sync;
mod three_nodes;
mod tiers;
mod tls;
mod waiting;
mod wind_down;
mod wrong_clocks;

use onggi_harness::{clock, http, node, s3_client, search, until};
