//! Recent reads of the system group: in a large cluster, a machine answers the lookups of requests from its own copy,
//! and asks the leader only a few times a second whether that copy is up to date (docs/internals/consensus.md).
//!
//! Invariant: an answer contains every change that was acknowledged `Recent::age` before the read, which is less than
//! `AGE_MAX`, and every change that this client has acknowledged. The leader grants nothing, so consensus does not
//! depend on a clock.

use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::client::placement::LARGE_CLUSTER_HOSTS;
use crate::client::reader::{self, Answer, Query};
use crate::client::{MetadataClient, Route};
use crate::error::Result;
use crate::metadata::view::MetadataView;
use crate::raft::system_index;

/// After this time, one reader asks the leader again, while the others continue to use the copy.
const RENEW_AFTER: Duration = Duration::from_millis(250);

/// It is less than the half second for which the services cache what they have read.
pub(crate) const AGE_MAX: Duration = Duration::from_millis(400);

/// The result of a query on a state that may be slightly behind.
#[derive(Debug)]
pub struct Recent<T> {
    pub found: T,
    /// The state has every change that was acknowledged this long before the read. `None` if the read was linearizable.
    pub age: Option<Duration>,
}

/// What the last linearizable read has shown about the system group.
#[derive(Default)]
pub(super) struct SystemProgress(Mutex<State>);

#[derive(Default)]
struct State {
    confirmed: Option<Confirmed>,
    /// The number of this client's proposals to the system group that have ended.
    proposals: u64,
}

/// A copy that has applied `index` contains every change that was acknowledged before `asked_at`.
#[derive(Clone, Copy)]
struct Confirmed {
    asked_at: Instant,
    index: u64,
    is_being_renewed: bool,
}

impl SystemProgress {
    /// Returns `None` if the caller must make a linearizable read.
    fn confirmed(&self, now: Instant) -> Option<Confirmed> {
        let mut state = self.0.lock();
        let confirmed = state.confirmed.as_mut()?;
        let age = now.saturating_duration_since(confirmed.asked_at);
        if age >= RENEW_AFTER && !confirmed.is_being_renewed {
            confirmed.is_being_renewed = true;
            return None;
        }
        (age < AGE_MAX).then_some(*confirmed)
    }

    fn proposals(&self) -> u64 {
        self.0.lock().proposals
    }

    /// Records a linearizable read that began at `asked_at`, when `proposals` had ended.
    fn confirm(&self, proposals: u64, asked_at: Instant, index: u64) {
        let mut state = self.0.lock();
        if state.proposals == proposals && state.confirmed.is_none_or(|last| last.asked_at <= asked_at) {
            state.confirmed = Some(Confirmed { asked_at, index, is_being_renewed: false });
        }
    }

    /// Makes the next read linearizable, because this machine's copy may not have applied the proposal yet.
    pub fn note_proposal(&self) {
        let mut state = self.0.lock();
        state.confirmed = None;
        state.proposals += 1;
    }
}

type Accept<'a> = &'a (dyn Fn(&Answer) -> bool + Sync);

impl MetadataClient {
    /// Runs `query` on a state of the system group that may be up to `AGE_MAX` behind. If `accept` refuses a result of
    /// such a state, the read is repeated as a linearizable one. Refuse whatever would fail a request, such as a missing
    /// record, because the record may just have been written through another machine.
    pub async fn read_recent<T, Q>(&self, query: Q, accept: impl Fn(&T) -> bool + Send + Sync) -> Result<Recent<T>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView) -> Result<T> + Send + Sync + 'static,
    {
        let query = reader::boxed(query);
        let accept = move |answer: &Answer| (**answer).downcast_ref::<T>().is_some_and(&accept);
        let Recent { found, age } = self.read_recent_answer(query, &accept).await?;
        Ok(Recent { found: *reader::downcast(found), age })
    }

    #[inline(never)]
    fn read_recent_answer<'a>(&'a self, query: Query, accept: Accept<'a>) -> BoxFuture<'a, Result<Recent<Answer>>> {
        Box::pin(async move {
            let progress = &self.inner.system_progress;
            let now = Instant::now();
            if let Some(confirmed) = progress.confirmed(now)
                && let Some(found) = self.read_copy_from(confirmed.index, query.clone()).await
                && accept(&found)
            {
                return Ok(Recent { found, age: Some(now.saturating_duration_since(confirmed.asked_at)) });
            }
            if !self.is_large_cluster() {
                return Ok(Recent { found: self.inner.reader.read(Route::System, query).await?, age: None });
            }
            let proposals = progress.proposals();
            let asked_at = Instant::now();
            let with_index = self.read(Route::System, move |view| Ok((applied_index(view)?, query(view)?)));
            let (index, found) = with_index.await?;
            progress.confirm(proposals, asked_at, index);
            Ok(Recent { found, age: None })
        })
    }

    /// Runs `query` on this machine's copy. Returns `None` if the copy has not applied `index`, or cannot be read.
    pub(super) async fn read_copy_from(&self, index: u64, query: Query) -> Option<Answer> {
        let if_applied = move |view: &dyn MetadataView| -> Result<Option<Answer>> {
            if applied_index(view)? >= index { query(view).map(Some) } else { Ok(None) }
        };
        tokio::select! {
            biased;
            answer = self.read_own_copy(if_applied) => answer.ok().flatten(),
            () = self.inner.reader.wait_until_replica_is_avoided(Route::System) => None,
        }
    }

    pub(super) fn is_large_cluster(&self) -> bool {
        self.inner.proposer.placement().has_hosts(LARGE_CLUSTER_HOSTS)
    }
}

pub(super) fn applied_index(view: &dyn MetadataView) -> Result<u64> {
    Ok(system_index(view)?.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestEngine, initialize, start};

    fn index_at(progress: &SystemProgress, now: Instant) -> Option<u64> {
        progress.confirmed(now).map(|confirmed| confirmed.index)
    }

    #[test]
    fn one_reader_renews_a_confirmation_and_the_others_use_it_until_it_expires() {
        let progress = SystemProgress::default();
        let start = Instant::now();
        assert_eq!(index_at(&progress, start), None);
        progress.confirm(0, start, 7);
        assert_eq!(index_at(&progress, start), Some(7));
        assert_eq!(index_at(&progress, start + RENEW_AFTER), None);
        assert_eq!(index_at(&progress, start + RENEW_AFTER), Some(7));
        assert_eq!(index_at(&progress, start + AGE_MAX), None);

        progress.confirm(0, start + RENEW_AFTER, 9);
        progress.confirm(0, start, 7);
        assert_eq!(index_at(&progress, start + AGE_MAX), Some(9), "a late answer replaces no newer one");
    }

    #[test]
    fn a_read_that_began_before_an_own_proposal_ended_confirms_nothing() {
        let progress = SystemProgress::default();
        let now = Instant::now();
        let before = progress.proposals();
        progress.confirm(before, now, 7);
        progress.note_proposal();
        assert_eq!(index_at(&progress, now), None);
        progress.confirm(before, now, 7);
        assert_eq!(index_at(&progress, now), None);
        progress.confirm(progress.proposals(), now, 8);
        assert_eq!(index_at(&progress, now), Some(8));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_copy_that_is_behind_the_confirmed_index_does_not_answer() {
        let engine = TestEngine::new();
        let cluster = start(&engine).await;
        initialize(&cluster).await;
        let metadata = cluster.metadata();
        let applied = metadata.read(Route::System, applied_index).await.unwrap();
        assert!(applied > 0);
        let query = reader::boxed(|_| Ok(()));
        assert!(metadata.read_copy_from(applied, query.clone()).await.is_some());
        assert!(metadata.read_copy_from(applied + 1_000_000, query).await.is_none());
    }
}
