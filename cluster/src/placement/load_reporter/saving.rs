//! Adds up the bytes that compression saves in all groups. A survey reads a row of every owner, so the status gets the
//! last sum, and a job surveys the groups again only when somebody has asked for it.

use std::sync::atomic::{AtomicU64, Ordering};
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

/// The longest wait for a new sum. The status must also answer while groups do not.
const WAIT_MAX: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Saving {
    bytes: AtomicU64,
    requested: Notify,
    surveyed: Notify,
}

impl LoadReporter {
    /// Returns the bytes that compression saved in the cluster at the last survey, and requests another survey.
    pub fn compression_saved_bytes(&self) -> u64 {
        self.saving.requested.notify_one();
        self.saving.bytes.load(Ordering::Relaxed)
    }

    /// Requests a survey of the saving, and waits a moment for it.
    pub async fn refresh_saving(&self) {
        let surveyed = self.saving.surveyed.notified();
        self.saving.requested.notify_one();
        let _elapsed = tokio::time::timeout(WAIT_MAX, surveyed).await;
    }

    /// Runs until dropped.
    pub(crate) async fn run_saving_surveys(self) {
        loop {
            self.saving.requested.notified().await;
            let start = Instant::now();
            match self.survey_saving().await {
                Ok(bytes) => self.saving.bytes.store(bytes, Ordering::Relaxed),
                Err(error) => tracing::debug!(%error, "cannot add up what compression saves"),
            }
            self.saving.surveyed.notify_waiters();
            tokio::time::sleep((start.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX)).await;
        }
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
