//! The reads of the system group with which the jobs of every disk look for work. In a large cluster, the machine's own
//! copy answers them (docs/internals/nodes.md, "The work of an idle disk").
//!
//! Invariant: an answer contains every change that was acknowledged `AGE_MAX` before the read, so a copy that is
//! stalled hides no work for longer.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::client::reader::{self, Answer, Query};
use crate::client::recent_reads::applied_index;
use crate::client::{MetadataClient, Route};
use crate::error::Result;
use crate::metadata::view::MetadataView;

const AGE_MAX: Duration = Duration::from_secs(30);

/// When a job of this process last asked the leader, and the index that the system group had applied then. Clones are
/// cheap and share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConfirmedIndex(Arc<Mutex<Option<(Instant, u64)>>>);

impl ConfirmedIndex {
    fn get(&self, now: Instant) -> Option<u64> {
        let (asked_at, index) = (*self.0.lock())?;
        (now.saturating_duration_since(asked_at) < AGE_MAX).then_some(index)
    }

    fn set(&self, asked_at: Instant, index: u64) {
        *self.0.lock() = Some((asked_at, index));
    }
}

impl MetadataClient {
    /// Runs `query` on a state of the system group that has applied `index_min`, and is at most `AGE_MAX` behind. In a
    /// small cluster, the read is linearizable.
    pub async fn read_for_job<T, Q>(&self, index_min: Option<u64>, query: Q) -> Result<T>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView) -> Result<T> + Send + Sync + 'static,
    {
        reader::unboxed(self.read_answer_for_job(index_min.unwrap_or(0), reader::boxed(query)).await)
    }

    #[inline(never)]
    fn read_answer_for_job(&self, index_min: u64, query: Query) -> BoxFuture<'_, Result<Answer>> {
        Box::pin(async move {
            if !self.is_large_cluster() {
                return self.inner.reader.read(Route::System, query).await;
            }
            let confirmed = &self.inner.host.confirmed_index;
            if let Some(index) = confirmed.get(Instant::now())
                && let Some(found) = self.read_copy_from(index.max(index_min), query.clone()).await
            {
                return Ok(found);
            }
            let asked_at = Instant::now();
            let with_index = self.read(Route::System, move |view| Ok((applied_index(view)?, query(view)?)));
            let (index, found) = with_index.await?;
            confirmed.set(asked_at, index);
            Ok(found)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disks_of_a_process_share_a_confirmation_until_it_expires() {
        let confirmed = ConfirmedIndex::default();
        let sibling = confirmed.clone();
        let start = Instant::now();
        assert_eq!(sibling.get(start), None);
        confirmed.set(start, 7);
        assert_eq!([sibling.get(start + AGE_MAX / 2), sibling.get(start + AGE_MAX)], [Some(7), None]);
    }
}
