//! Tests clusters of real processes under faults, and checks what their clients saw. This crate has the processes, the
//! network between them, the load, the faults and the histories. Tests of a single node are in `tests/server`.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking, its helpers too")]

mod alarms;
mod disks;
mod faults;
mod files;
mod fleet;
mod growth;
mod load;
mod many_machines;
mod member;
mod network;
mod old_maps;
mod proof;
mod readiness;
mod recorder;
mod regions;
mod splits;
mod sweeps;
mod three_nodes;
mod two_machines;
mod user;
mod volumes;

use onggi_harness::{clock, disk, http, node, s3_client, until};
use onggi_models::checker;
