//! The JSON for the storage history of a user's buckets, which both users and admins get.

use onggi_cluster::metadata::usage::{DAY_MS, History};
use onggi_formats::http::timestamp::iso_8601;
use serde::Serialize;
use utoipa::ToSchema;

/// Stored bytes at the end of each day (UTC), oldest first. The last values are the current ones.
#[derive(Serialize, ToSchema)]
#[schema(as = Usage)]
pub struct UsageJson {
    /// Up to 90 days; fewer if there is no data for the earliest days.
    days: Vec<String>,
    /// The total of all buckets, including those that were deleted since.
    bytes: Vec<u64>,
    buckets: Vec<BucketUsage>,
}

#[derive(Serialize, ToSchema)]
struct BucketUsage {
    name: String,
    bytes: Vec<u64>,
}

impl From<History> for UsageJson {
    fn from(History { first_day, bytes, buckets }: History) -> Self {
        let date = |day: u64| iso_8601(day * DAY_MS).chars().take("2000-01-01".len()).collect();
        let buckets = buckets.into_iter().map(|(name, bytes)| BucketUsage { name, bytes }).collect();
        Self { days: (first_day..).take(bytes.len()).map(date).collect(), bytes, buckets }
    }
}
