//! Metadata: records, the commands that change them, the pure function that decides commands, and queries.
//! Cost: a command or query reads a constant number of rows, or one page, unless the first lines of its file say
//! otherwise. `cost_test` counts them.
//! Invariant: nothing here waits, reads a clock or uses the network, so replicas that apply one log have the same records.

#![expect(clippy::duplicated_attributes, reason = "a variant has one `tag` for each of its encodings")]

// The derive macros refer to this crate by name, so the name must also resolve inside it.
extern crate self as onggi_metadata;

pub mod account;
pub mod acl;
pub mod apply;
pub mod backup;
pub mod bucket;
pub mod bucket_range;
pub mod command;
pub mod contents;
pub mod dialect;
pub mod error;
pub mod expiry;
pub mod field;
pub mod id;
pub mod key;
pub mod lifecycle;
pub mod limits;
pub mod mail;
pub mod master_keys;
pub mod membership;
pub mod named_key;
pub mod names;
pub mod notification;
pub mod object;
pub mod outcome;
pub mod owner_change;
pub mod rate_limit;
mod refusal;
pub mod region;
pub mod remote;
pub mod replication;
pub mod secret_box;
pub mod segments;
pub mod source;
pub mod spread;
pub mod storage_class;
pub mod system_change;
#[cfg(any(test, feature = "simulation"))]
pub mod testing;
pub mod tier;
pub mod transfer;
pub mod transition;
pub mod tree;
pub mod upload;
pub mod usage;
pub mod view;
pub mod volume;

#[cfg(test)]
mod cost_test;
#[cfg(test)]
mod format_test;
#[cfg(test)]
mod model_test;
#[cfg(test)]
mod scenario_test;
#[cfg(test)]
mod script;
#[cfg(test)]
mod system_test;
#[cfg(test)]
mod test_group;
