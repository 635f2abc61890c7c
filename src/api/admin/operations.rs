//! Operations of the admin API, by subject. Each reads the request, calls one service and writes the answer.

pub mod backup;
pub(crate) mod buckets;
pub(crate) mod encryption_keys;
pub(crate) mod groups;
pub(crate) mod history;
pub mod hosts;
pub(crate) mod keys;
pub(crate) mod ldap;
pub mod lost;
pub(crate) mod mail;
pub(crate) mod master_key;
pub(crate) mod nodes;
pub(crate) mod notification_targets;
pub(crate) mod outboxes;
pub(crate) mod rate_limits;
pub(crate) mod regions;
pub(crate) mod second_factor;
pub(crate) mod spaces;
pub(crate) mod storage;
pub(crate) mod teams;
pub(crate) mod users;
pub(crate) mod wire;
