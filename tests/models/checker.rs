//! Checks whether the results that clients saw are linearizable: whether a store that runs one operation at a time
//! could have returned them. A history is checked key by key. This is sufficient, because a history is linearizable if
//! its part for each key is. This module does not record histories, and depends neither on S3 nor on real time.
//!
//! A listing counts as a read of each key that it covers, within the time of the request. A missing or extra key is
//! therefore found in the same way as a stale read.

mod history;
mod model;
mod search;
mod settle;

use std::collections::BTreeMap;
use std::fmt;

pub use history::{Action, Condition, History, Keeps, Listed, Listing, Operation, Reply, Value};
use search::Search;

/// The most configurations that the search visits for one key. Real histories need a few for each operation. Only those
/// with dozens of concurrent unknown outcomes come near the limit.
const CONFIGURATIONS_MAX: usize = 500_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    pub keys: usize,
    /// The number of operations, including the reads of a key by listings.
    pub operations: usize,
    pub unknown: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Violation {
    /// No order of the operations explains the results for the key.
    NotLinearizable { key: String, why: String },
    /// A listing contains a key that nobody wrote.
    Phantom { key: String },
    /// The search reached its limit without a result. The test must be made smaller.
    Undecided { key: String },
}

pub fn check(history: &History) -> Result<Checked, Violation> {
    let keys: BTreeMap<String, Vec<Operation>> = history.by_key().map_err(|key| Violation::Phantom { key })?;
    let mut checked = Checked { keys: keys.len(), ..Checked::default() };
    for (key, operations) in keys {
        checked.operations += operations.len();
        checked.unknown += operations.iter().filter(|operation| !operation.is_answered()).count();
        Search::new(history.keeps, operations).run(CONFIGURATIONS_MAX).map_err(|found| match found {
            search::Found::Stuck(why) => Violation::NotLinearizable { key: key.clone(), why },
            search::Found::GaveUp => Violation::Undecided { key: key.clone() },
        })?;
    }
    Ok(checked)
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLinearizable { key, why } => write!(f, "{key}: not linearizable\n{why}"),
            Self::Phantom { key } => write!(f, "{key}: listed, but never written"),
            Self::Undecided { key } => write!(f, "{key}: undecided, too many possible orders of operations"),
        }
    }
}

#[cfg(test)]
mod planted_test;
#[cfg(test)]
mod random_test;
