//! Plants faults in the code of tiers, and checks that the simulation notices each of them.

use std::cell::Cell;
use std::panic::catch_unwind;

use super::faults::AllowedFaults;
use super::{BRIEF_FAULT_TIME, Scenario, run, tiers};
use crate::testing::own_process::in_own_process;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The scan takes referenced blobs for orphans.
    IgnoresReferences,
    /// Nothing is ever deleted from a remote.
    NeverDeletes,
    /// A move ends without copying.
    SkipsCopies,
}

thread_local! {
    /// A simulation has a thread of its own, so other tests are not affected.
    static PLANTED: Cell<Option<Fault>> = const { Cell::new(None) };
}

pub(super) fn plant(fault: Option<Fault>) {
    PLANTED.set(fault);
}

impl Fault {
    pub fn is_planted(self) -> bool {
        PLANTED.get() == Some(self)
    }
}

/// Checks that a calm run with a tier fails with one of these messages.
fn check_noticed(fault: Fault, messages: &[&str]) {
    // All nodes of this seed begin with the newest release. Without a crash, an older one would never be upgraded.
    const SEED: u64 = 12;
    let allowed = AllowedFaults { ranges: true, ..AllowedFaults::NOTHING };
    let scenario = Scenario {
        allowed,
        fault_time: BRIEF_FAULT_TIME,
        groups: 1,
        planted: Some(fault),
        ..Scenario::from_seed(SEED)
    };
    assert!(tiers::has_tier(SEED, scenario));
    in_own_process(|| {
        let Err(panic) = catch_unwind(|| run(SEED, scenario)) else {
            panic!("the simulation has not noticed the fault")
        };
        let failure = panic.downcast_ref::<String>().cloned().unwrap_or_default();
        assert!(messages.iter().any(|message| failure.contains(message)), "{failure}");
    });
}

#[test]
fn a_scan_that_deletes_referenced_blobs_is_noticed() {
    check_noticed(Fault::IgnoresReferences, &["the remote lacks", "is missing in its remote tier"]);
}

#[test]
fn orphans_that_stay_on_the_remote_are_noticed() {
    check_noticed(Fault::NeverDeletes, &["nothing references", "the remote is empty"]);
}

#[test]
fn a_move_that_copies_nothing_is_noticed() {
    check_noticed(Fault::SkipsCopies, &["has not reached its place"]);
}
