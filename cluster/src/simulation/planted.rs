//! Plants faults in the code of tiers, and checks that the simulation notices each of them.

use std::cell::Cell;
use std::panic::catch_unwind;

use super::faults::AllowedFaults;
use super::{BRIEF_FAULT_TIME, Scenario, run, tiers};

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

/// Returns the message with which a calm run with a tier fails.
fn failure_with(fault: Fault) -> String {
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
    let panic = catch_unwind(|| run(SEED, scenario)).expect_err("the simulation has not noticed the fault");
    panic.downcast_ref::<String>().cloned().unwrap_or_default()
}

#[test]
fn a_scan_that_deletes_referenced_blobs_is_noticed() {
    let failure = failure_with(Fault::IgnoresReferences);
    assert!(failure.contains("the remote lacks") || failure.contains("is missing in its remote tier"), "{failure}");
}

#[test]
fn orphans_that_stay_on_the_remote_are_noticed() {
    let failure = failure_with(Fault::NeverDeletes);
    assert!(failure.contains("nothing references") || failure.contains("the remote is empty"), "{failure}");
}

#[test]
fn a_move_that_copies_nothing_is_noticed() {
    let failure = failure_with(Fault::SkipsCopies);
    assert!(failure.contains("has not reached its place"), "{failure}");
}
