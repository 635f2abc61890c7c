//! Replicates users with their access keys, and the settings of their buckets, to other regions
//! (docs/internals/regions.md).
//! Owns: what is sent about a user, to whom and how often, and which checks are made on what another region sends.
//! Does not own: which users another region may change (`metadata::apply`).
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
