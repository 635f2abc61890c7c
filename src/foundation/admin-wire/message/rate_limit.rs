//! Messages about limits on requests and bytes per second.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RateLimitKind {
    User,
    Key,
    Bucket,
}

/// A rate limit, which applies on each machine separately. A rate that is not set is unlimited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateLimit {
    pub kind: RateLimitKind,
    /// The name of the user or bucket, or the access key.
    pub name: String,
    pub requests_per_second: Option<u64>,
    pub bytes_per_second: Option<u64>,
}

/// Replaces both rates of a limit. If neither is set, the limit is removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetRateLimit {
    pub kind: RateLimitKind,
    pub name: String,
    #[serde(default)]
    pub requests_per_second: Option<u64>,
    #[serde(default)]
    pub bytes_per_second: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateLimits {
    pub limits: Vec<RateLimit>,
}
