//! Formats that clients and people write: the dates, ranges, ETags and XML of HTTP, access keys and ids, the names of
//! files and users, the actions and wildcards of policies, text files as editors save them, and the reasons of refusals
//! with their Korean translations.

pub mod aws_id;
pub mod content_hash;
pub mod drive_name;
pub mod http;
pub mod key_pair;
pub mod language;
pub mod minio_identity;
pub mod minio_policy;
pub mod percent;
pub mod policy_action;
pub mod reason;
pub mod text;
pub mod user_name;

pub use onggi_metadata::bucket::wildcard;
