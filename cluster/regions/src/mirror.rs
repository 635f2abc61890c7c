//! Replicates users with their access keys, and the settings of their buckets, to other regions
//! (docs/internals/regions.md). It decides what is sent about a user, to whom and how often, and validates what another
//! region sends. `metadata::apply` decides which users another region may change.
//! Invariant: a plain secret exists only in memory and in the call.

pub(crate) mod account;
mod check;
mod receiver;
mod sender;

pub use account::{SentPolicy, TranslatePolicy, TranslatedPolicy};
pub use receiver::MirrorReceiver;
pub use sender::MirrorSender;

#[cfg(test)]
mod mirror_test;
