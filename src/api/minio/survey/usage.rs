//! The sizes of all buckets. Reading them needs every group, but the health of the cluster matters most when a group is
//! unavailable. A survey therefore waits only briefly, and otherwise has the figures of the last reading that succeeded.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt, TryStreamExt, stream};
use onggi_cluster::metadata::bucket::Counters;
use onggi_services::buckets::BucketSummary;
use onggi_services::{CredentialCheck, Principal, Result, Services};
use onggi_tasks::Task;
use tokio::time::timeout_at;

/// Half of the time after which Prometheus gives up a scrape by default.
const WAIT_MAX: Duration = Duration::from_secs(5);
const USERS_AT_ONCE: usize = 8;

pub struct Usage {
    pub started_at: Instant,
    pub buckets: Vec<BucketSummary>,
}

#[derive(Default)]
pub struct UsageCache {
    last: Option<Arc<Usage>>,
    /// It continues when its survey stops waiting, so that a cluster with very many buckets gets its figures too.
    reading: Option<Reading>,
    has_failed: bool,
}

struct Reading {
    task: Task<Result<Usage>>,
    wait_until: tokio::time::Instant,
}

impl Usage {
    pub fn sum(&self, counter: fn(&Counters) -> u64) -> u64 {
        self.buckets.iter().map(|bucket| counter(&bucket.counters)).sum()
    }

    pub async fn read(services: Services) -> Result<Self> {
        let started_at = Instant::now();
        let read_user = |user| {
            let buckets = services.buckets.clone();
            async move { buckets.summaries(&Principal::new(user, CredentialCheck::none())).await }
        };
        let users = services.identity.users().await?;
        let buckets = stream::iter(users).map(read_user).buffered(USERS_AT_ONCE).try_concat().await?;
        Ok(Self { started_at, buckets })
    }
}

impl UsageCache {
    /// Begins `read` unless a reading is in progress. Returns `None` if no reading has succeeded yet.
    pub async fn current(&mut self, read: impl Future<Output = Result<Usage>> + Send + 'static) -> Option<Arc<Usage>> {
        if self.reading.as_ref().is_some_and(|reading| reading.task.is_finished()) {
            self.wait_for_reading().await;
        }
        if self.reading.is_none() {
            let wait_until = tokio::time::Instant::now() + WAIT_MAX;
            self.reading = Some(Reading { task: onggi_tasks::spawn(read), wait_until });
        }
        self.wait_for_reading().await;
        self.last.clone()
    }

    async fn wait_for_reading(&mut self) {
        let Some(Reading { task, wait_until }) = &mut self.reading else { return };
        let Ok(joined) = timeout_at(*wait_until, task).await else { return };
        self.reading = None;
        let had_failed = std::mem::replace(&mut self.has_failed, !matches!(joined, Ok(Ok(_))));
        match joined {
            Ok(Ok(usage)) => self.last = Some(Arc::new(usage)),
            Ok(Err(error)) if !had_failed => {
                tracing::warn!(%error, "cannot read the sizes of all buckets, so MinIO's metrics keep the last ones");
            }
            // A panic is logged where it happens.
            Ok(Err(_)) | Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use onggi_services::Error;
    use tokio::time::sleep;

    use super::*;

    /// Readings are told apart by the time at which they claim to have started.
    async fn survey(cache: &mut UsageCache, time: Duration, started_at: Option<Instant>) -> Option<Instant> {
        let read = async move {
            sleep(time).await;
            Ok(Usage { started_at: started_at.ok_or(Error::AccessDenied)?, buckets: Vec::new() })
        };
        let asked_at = tokio::time::Instant::now();
        let usage = cache.current(read).await;
        assert!(asked_at.elapsed() <= WAIT_MAX);
        usage.map(|usage| usage.started_at)
    }

    #[tokio::test(start_paused = true)]
    async fn a_survey_has_the_last_figures_while_a_reading_fails_or_is_slow() {
        let [first, slow, unused, last] = [0, 1, 2, 3].map(|hours| Some(Instant::now() + Duration::from_hours(hours)));
        let cache = &mut UsageCache::default();
        assert_eq!(survey(cache, Duration::ZERO, None).await, None);
        assert_eq!(survey(cache, WAIT_MAX / 2, first).await, first);
        assert_eq!(survey(cache, Duration::ZERO, None).await, first);

        assert_eq!(survey(cache, 3 * WAIT_MAX, slow).await, first);
        assert_eq!(survey(cache, Duration::ZERO, unused).await, first, "one reading runs at a time");
        sleep(3 * WAIT_MAX).await;
        assert_eq!(survey(cache, 3 * WAIT_MAX, unused).await, slow);
        sleep(3 * WAIT_MAX).await;
        assert_eq!(survey(cache, Duration::ZERO, last).await, last);
    }
}
