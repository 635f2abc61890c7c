//! Tests of the real binary from outside the process: first start, signals, crashes, TLS, limits, admin commands.
//! S3 operations have their own target (`tests/s3`).

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking, its helpers too")]

mod accounts;
mod admin;
mod answer;
#[path = "../support/clock.rs"]
mod clock;
mod comes_back;
mod drive;
mod durability;
mod groups;
mod hostile;
#[path = "../support/http.rs"]
mod http;
mod http2;
mod majority;
mod membership;
mod memory;
mod metrics;
#[path = "../support/node.rs"]
mod node;
mod notifications;
mod output;
mod place;
mod proxies;
mod recover;
mod refusals;
mod regions;
#[path = "../support/s3_client.rs"]
mod s3_client;
mod secrets;
mod service_unit;
mod setup;
mod shares;
mod slow_put;
mod spread;
mod start;
mod stop;
mod sync;
mod three_nodes;
mod tls;
mod until;
mod waiting;
mod wind_down;
mod wrong_clocks;
