//! Keeps a remote tier that is down from holding up the versions whose bytes lie elsewhere. A tier counts as down from a
//! call that it has not answered until a task in the background gets an answer.
//! Invariant: a tier that counts as down is read only for a restored copy that has failed, so no other batch or job waits for
//! its time limits.

use std::collections::BTreeSet;
use std::time::Duration;

use onggi_cluster::remote::{ListOptions, RemoteResult};
use onggi_metadata::object::Content;
use onggi_metadata::replication::source::{Fallbacks, SourceVersion};
use onggi_metadata::tier::TierId;
use onggi_metadata::upload::PartRecord;
use tokio::time::{sleep, timeout};

use crate::sender::tasks::SenderTask;
use crate::sender::{Bucket, RegionSender};

pub const TIER_IS_DOWN: &str = "some versions wait, because their bytes are in a tier that does not answer";

/// The pause before each question to a tier. While a transfer goes on, it doubles up to `PAUSE_MAX`.
const PAUSE: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(60);

const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

/// The remote tiers that have bytes of an object.
#[derive(Default)]
pub struct ObjectTiers {
    needed: BTreeSet<TierId>,
    /// Read only where a restored copy fails.
    fallbacks: BTreeSet<TierId>,
}

impl ObjectTiers {
    pub fn new(content: &Content, parts: &[PartRecord], fallbacks: &Fallbacks) -> Self {
        let tier_of = |content: &Content| match content {
            Content::Blob { blob, .. } => TierId::from_remote_blob(*blob),
            _ => None,
        };
        Self {
            needed: parts.iter().map(|part| &part.content).chain([content]).filter_map(tier_of).collect(),
            fallbacks: fallbacks.values().filter_map(tier_of).collect(),
        }
    }

    pub fn from_version(version: &SourceVersion) -> Self {
        Self::new(&version.content, &version.parts, &version.fallbacks)
    }

    pub fn needs_any(&self, tiers: &[TierId]) -> bool {
        tiers.iter().any(|tier| self.needed.contains(tier))
    }
}

impl RegionSender {
    pub(super) fn is_any_tier_down(&self, bucket: Bucket, tiers: &ObjectTiers) -> bool {
        !tiers.needed.is_empty() && tiers.needs_any(&self.tasks.awaited_tiers(bucket))
    }

    /// Runs `work`, which reads from these tiers. Returns `None` if a needed one is down, or goes down meanwhile, or if the
    /// work fails while a fallback is down.
    pub(super) async fn unless_tier_is_down<T, E>(
        &self,
        bucket: Bucket,
        tiers: &ObjectTiers,
        work: impl Future<Output = Result<T, E>>,
    ) -> Option<Result<T, E>> {
        if self.is_any_tier_down(bucket, tiers) {
            return None;
        }
        let result = tokio::select! {
            biased;
            result = work => result,
            tier = self.first_silent_tier(&tiers.needed), if !tiers.needed.is_empty() => {
                self.await_tier(bucket, tier);
                return None;
            }
        };
        if result.is_err() {
            for tier in tiers.needed.union(&tiers.fallbacks) {
                if !self.answers(*tier).await {
                    self.await_tier(bucket, *tier);
                    return None;
                }
            }
        }
        Some(result)
    }

    /// Returns only when a tier does not even answer with an error.
    async fn first_silent_tier(&self, tiers: &BTreeSet<TierId>) -> TierId {
        let mut pause = PAUSE;
        loop {
            sleep(pause).await;
            for tier in tiers {
                if timeout(ANSWER_TIME_MAX, self.ask(*tier)).await.is_err() {
                    return *tier;
                }
            }
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    fn await_tier(&self, bucket: Bucket, tier: TierId) {
        let sender = self.clone();
        let wait = async move {
            sleep(PAUSE).await;
            while !sender.answers(tier).await {
                sleep(PAUSE).await;
            }
        };
        self.tasks.begin(SenderTask::Tier(bucket, tier), wait);
    }

    async fn answers(&self, tier: TierId) -> bool {
        matches!(timeout(ANSWER_TIME_MAX, self.ask(tier)).await, Ok(Ok(())))
    }

    /// Succeeds for a tier that was removed, so that reading tells what has become of the bytes.
    async fn ask(&self, tier: TierId) -> RemoteResult<()> {
        let remote = self.data.tiers().tiers.iter().find(|known| known.id == tier).and_then(|known| known.remote());
        let Some(remote) = remote else { return Ok(()) };
        let store = self.metadata.remotes().open(remote).await?;
        store.list(&ListOptions { limit: Some(1), ..ListOptions::default() }).await.map(drop)
    }
}
