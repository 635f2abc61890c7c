//! The rate limit service stores the operator's limits on requests and bytes per second. `onggi_admission`
//! enforces them.

use onggi_cluster::metadata::account;
use onggi_cluster::metadata::rate_limit::{self, RateLimitRecord, RateSubject};
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::view::MetadataView;

use crate::error::Result;
use crate::metadata_access::MetadataAccess;

#[derive(Clone)]
pub struct RateLimitService {
    metadata: MetadataAccess,
}

impl RateLimitService {
    pub(crate) fn new(metadata: MetadataAccess) -> Self {
        Self { metadata }
    }

    /// Replaces the limit of the subject. A record without rates removes it.
    pub async fn set(&self, limit: RateLimitRecord) -> Result<()> {
        self.metadata.commit_system(SystemChange::SetRateLimit(limit)).await.map(drop)
    }

    /// Returns all limits, each with the name of its subject.
    pub async fn list(&self) -> Result<Vec<(String, RateLimitRecord)>> {
        self.metadata.read_system(with_names).await
    }

    /// Returns the limits in this node's own copy of the records, which needs no other node.
    pub async fn list_from_local_copy(&self) -> Result<Vec<RateLimitRecord>> {
        self.metadata.read_system_local_copy(rate_limit::rate_limits).await
    }
}

fn with_names(view: &dyn MetadataView) -> onggi_cluster::Result<Vec<(String, RateLimitRecord)>> {
    let mut named = Vec::new();
    for limit in rate_limit::rate_limits(view)? {
        let name = match &limit.subject {
            RateSubject::User(user) => account::query::user(view, *user)?.map(|user| user.name).unwrap_or_default(),
            RateSubject::AccessKey(name) | RateSubject::Bucket(name) => name.clone(),
        };
        named.push((name, limit));
    }
    Ok(named)
}
