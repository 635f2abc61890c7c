//! Adds up the bytes that compression saves in all groups. A survey reads a row of every owner, so the status gets the
//! last sum, and a job surveys the groups again only when somebody has asked for it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::stream::{self, StreamExt, TryStreamExt};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{LoadReporter, SAVING_LEVEL, SURVEYS_MAX};
use crate::error::Result;
use crate::id::GroupId;

/// The job pauses this many times as long as it has worked, however often the status is polled.
const PAUSE_FACTOR: u32 = 10;
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The age from which reading the sum starts a survey. Metrics and health checks read it all the time.
const STALE_AFTER: Duration = Duration::from_secs(60);

/// The longest wait for a new sum. The status must also answer while groups do not.
const WAIT_MAX: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct Saving {
    bytes: AtomicU64,
    /// Whether a survey would begin at once, and the last one took less than `WAIT_MAX`.
    is_worth_waiting: AtomicBool,
    was_read: Notify,
    requested: Notify,
    surveyed: Notify,
}

impl Saving {
    fn read(&self) -> u64 {
        self.was_read.notify_one();
        self.bytes.load(Ordering::Relaxed)
    }

    async fn refresh(&self) {
        let surveyed = self.surveyed.notified();
        let is_worth_waiting = self.is_worth_waiting.load(Ordering::Relaxed);
        self.requested.notify_one();
        if is_worth_waiting {
            let _elapsed = tokio::time::timeout(WAIT_MAX, surveyed).await;
        }
    }

    async fn run<F: Future<Output = Result<u64>>>(&self, survey: impl Fn() -> F) {
        let mut stale_at = Instant::now();
        let mut duration = Duration::ZERO;
        loop {
            self.is_worth_waiting.store(duration < WAIT_MAX, Ordering::Relaxed);
            let stale_and_read = async move {
                tokio::time::sleep_until(stale_at).await;
                self.was_read.notified().await;
            };
            tokio::select! {
                biased;
                () = self.requested.notified() => {}
                () = stale_and_read => {}
            }
            self.is_worth_waiting.store(false, Ordering::Relaxed);
            let start = Instant::now();
            match survey().await {
                Ok(bytes) => self.bytes.store(bytes, Ordering::Relaxed),
                Err(error) => tracing::debug!(%error, "cannot add up what compression saves"),
            }
            self.surveyed.notify_waiters();
            duration = start.elapsed();
            stale_at = Instant::now() + STALE_AFTER;
            tokio::time::sleep((duration * PAUSE_FACTOR).min(PAUSE_MAX)).await;
        }
    }
}

impl LoadReporter {
    /// Returns the bytes that compression saved in the cluster at the last survey. Another survey follows once that one
    /// is a minute old.
    pub fn compression_saved_bytes(&self) -> u64 {
        self.saving.read()
    }

    /// Requests a survey of the saving. Waits a moment for it, unless surveys are slow or it cannot begin at once.
    pub async fn refresh_saving(&self) {
        self.saving.refresh().await;
    }

    /// Runs until dropped.
    pub(crate) async fn run_saving_surveys(self) {
        let reporter = &self;
        reporter.saving.run(move || reporter.survey_saving()).await;
    }

    async fn survey_saving(&self) -> Result<u64> {
        if self.parts.metadata.level() < SAVING_LEVEL {
            return Ok(0);
        }
        let placement = self.parts.placement.current();
        let groups: Vec<GroupId> = placement.map.partitions().iter().map(|partition| partition.group).collect();
        let surveys: Vec<_> = groups.into_iter().map(|group| self.survey(group)).collect();
        let surveys: Vec<_> = stream::iter(surveys).buffer_unordered(SURVEYS_MAX).try_collect().await?;
        Ok(surveys.iter().map(|survey| survey.compression_saved_bytes).sum())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures::FutureExt;
    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Starts a job whose surveys take `duration`, and whose sum is the number of surveys.
    async fn start(duration: Duration) -> Arc<Saving> {
        let saving = Arc::new(Saving::default());
        let job = saving.clone();
        tokio::spawn(async move {
            let survey = || {
                let count = job.bytes.load(Ordering::Relaxed) + 1;
                sleep(duration).map(move |()| Ok(count))
            };
            job.run(survey).await;
        });
        sleep(SECOND).await;
        saving
    }

    #[tokio::test(start_paused = true)]
    async fn reading_starts_one_survey_a_minute_and_a_refresh_starts_one_at_once() {
        let saving = start(Duration::from_millis(10)).await;
        sleep(10 * STALE_AFTER).await;
        assert_eq!(saving.read(), 0);
        for _ in 0..30 {
            sleep(SECOND).await;
            assert_eq!(saving.read(), 1);
        }
        saving.refresh().await;
        assert_eq!(saving.read(), 2);
        sleep(10 * STALE_AFTER).await;
        assert_eq!(saving.read(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_first_refresh_waits_while_surveys_are_slow() {
        let saving = start(20 * SECOND).await;
        saving.refresh().await;
        for pause in [SECOND, 30 * SECOND, 10 * PAUSE_MAX] {
            sleep(pause).await;
            assert_eq!(saving.refresh().now_or_never(), Some(()));
        }
        assert_eq!(saving.read(), 2);
    }
}
