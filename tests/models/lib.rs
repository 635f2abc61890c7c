//! Models against which tests check what their clients saw: a linearizability checker for objects, and a replica of a
//! drive's tree. They use no network, disk or clock, so simulations and tests of real processes share them.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking, its helpers too")]

pub mod checker;
pub mod replica;
