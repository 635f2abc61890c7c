//! Jobs: background tasks that remove what has expired or was dropped, and that move bytes between storage classes.

pub(crate) mod dropped_buckets;
pub(crate) mod key_ranges;
pub(crate) mod lifecycle;
pub(crate) mod range_leftovers;
pub(crate) mod reconciliation;
pub(crate) mod transitions;
pub mod trees;
