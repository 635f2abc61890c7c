//! Messages about limits on requests and bytes per second.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::{Showable, audited};

/// What a rate limit applies to: a user, an access key or a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RateLimitKind {
    User,
    Key,
    Bucket,
}

impl Showable for RateLimitKind {}

/// A rate limit, which applies on each machine separately.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RateLimit {
    pub kind: RateLimitKind,
    /// The name of the user or bucket, or the access key.
    pub name: String,
    /// The most requests per second, or null if there is no limit.
    #[schema(required)]
    pub requests_per_second: Option<u64>,
    /// The most bytes per second, or null if there is no limit.
    #[schema(required)]
    pub bytes_per_second: Option<u64>,
}

/// The new rates of a limit, which replace both old rates. If neither rate is set, the limit is removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetRateLimit {
    pub kind: RateLimitKind,
    /// The name of the user or bucket, or the access key.
    pub name: String,
    /// The most requests per second, at least 1. Default: no limit.
    #[serde(default)]
    pub requests_per_second: Option<u64>,
    /// The most bytes per second, at least 1000. Default: no limit.
    #[serde(default)]
    pub bytes_per_second: Option<u64>,
}

audited!(SetRateLimit { shown: [kind, name, requests_per_second, bytes_per_second] });

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RateLimits {
    pub limits: Vec<RateLimit>,
}
