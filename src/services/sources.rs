//! The service for buckets with a source (docs/internals/source.md). This module has what its parts share. It authorizes
//! nobody: callers have found the bucket for their principal, or act for an admin.

mod ending;
mod fetch;
mod flight;
mod job;
mod listing;
mod lookup;
mod manage;
mod names;
#[cfg(test)]
mod source_test;

pub use ending::{Ended, Ending};
pub(crate) use flight::Flight;
pub(crate) use listing::SourceQuery;
pub use manage::{FoundKeys, NewSource, SourceStatus};
pub use onggi_cluster::metadata::source::SourcePhase;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, WeakShared};
use onggi_cluster::data::ExternalFault;
use onggi_cluster::id::{OwnerKey, VersionId};
use onggi_cluster::metadata::bucket::BucketRecord;
use onggi_cluster::metadata::bucket_range::query::holds;
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::source::{BucketSource, SourceId};
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::remote::{ListOptions, ObjectPage, RemoteError, RemoteErrorKind, RemoteId, RemoteResult, Remotes};
use onggi_cluster::{DataClient, ErrorKind as ClusterErrorKind};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::error::{Error, Result};
use crate::external::ExternalService;
use crate::metadata_access::MetadataAccess;
use crate::remotes::Places;

/// How long a call to the source may take, with its retries. It is shorter than the timeouts of clients.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
const RETRIES_MAX: u32 = 2;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The most fetches for clients that wait or run. Further objects are served without being kept, and left to the job.
const QUEUED_FETCHES_MAX: usize = 1000;

#[derive(Clone)]
pub struct SourceService {
    metadata: MetadataAccess,
    data: DataClient,
    remotes: Remotes,
    pub(crate) places: Places,
    external: ExternalService,
    calls: Arc<SourceCalls>,
    /// The fetches that clients have caused. `run_fetches` carries them out, so that they outlive their requests.
    queue: mpsc::Sender<BoxFuture<'static, ()>>,
    queued: Arc<tokio::sync::Mutex<mpsc::Receiver<BoxFuture<'static, ()>>>>,
}

/// The calls to sources that are in progress, which concurrent requests share. A process has one for all its nodes.
#[derive(Default)]
pub struct SourceCalls {
    lookups: Mutex<HashMap<(SourceId, String), WeakShared<lookup::Lookup>>>,
    flights: Mutex<HashMap<VersionId, Flight>>,
    for_clients: fetch::Lanes,
    for_jobs: fetch::Lanes,
}

/// A bucket that has a source.
#[derive(Clone)]
pub(crate) struct SourcedBucket {
    home: BucketSpace,
    source: BucketSource,
    /// The record of any of its key ranges, for the settings.
    record: Arc<BucketRecord>,
}

impl SourcedBucket {
    /// Returns `None` if the bucket has no source.
    pub(crate) fn new(owner: OwnerKey, record: &BucketRecord) -> Option<Self> {
        let source = record.source?;
        let home = BucketSpace::new(owner, record.id).sibling(record.home_id());
        Some(Self { home, source, record: Arc::new(record.clone()) })
    }
}

impl SourceService {
    pub(crate) fn new(
        metadata: MetadataAccess,
        data: DataClient,
        remotes: Remotes,
        places: Places,
        external: ExternalService,
        calls: Arc<SourceCalls>,
    ) -> Self {
        let (queue, queued) = mpsc::channel(QUEUED_FETCHES_MAX);
        Self {
            metadata,
            data,
            remotes,
            places,
            external,
            calls,
            queue,
            queued: Arc::new(tokio::sync::Mutex::new(queued)),
        }
    }

    async fn list_source(&self, remote: RemoteId, options: &ListOptions) -> RemoteResult<ObjectPage> {
        let store = self.remotes.open(remote).await?;
        with_retries(|| store.list(options)).await
    }

    /// Like `list_source`, with the error that a client gets.
    async fn list_page(&self, bucket: &SourcedBucket, options: &ListOptions) -> Result<ObjectPage> {
        self.or_unavailable(bucket, self.list_source(bucket.source.remote, options).await).await
    }

    /// Converts any failure of a source to `Unavailable`, so that no client takes it for a missing object.
    async fn or_unavailable<T>(&self, bucket: &SourcedBucket, result: RemoteResult<T>) -> Result<T> {
        let error = match result {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        Err(Error::Cluster(ExternalFault::from_remote(&self.remotes, bucket.source.remote, error).await.into()))
    }

    /// Returns the names for which `test` holds, each tested in its key range. `names` must be sorted.
    async fn select_names<F>(&self, home: BucketSpace, names: Vec<String>, test: F) -> Result<HashSet<String>>
    where
        F: Fn(&dyn MetadataView, OwnerKey, &BucketRecord, &str) -> onggi_cluster::Result<bool>,
        F: Copy + Send + Sync + 'static,
    {
        let results = self.read_names(home, names, test).await?;
        Ok(results.into_iter().filter(|(_, has_passed)| *has_passed).map(|(name, _)| name).collect())
    }

    /// Returns the result of `query` for each name, read in its key range. `names` must be sorted.
    async fn read_names<T, F>(&self, home: BucketSpace, names: Vec<String>, query: F) -> Result<Vec<(String, T)>>
    where
        T: Send + 'static,
        F: Fn(&dyn MetadataView, OwnerKey, &BucketRecord, &str) -> onggi_cluster::Result<T>,
        F: Copy + Send + Sync + 'static,
    {
        let names = Arc::new(names);
        let mut found = Vec::new();
        while let Some(first) = names.get(found.len()) {
            let all = names.clone();
            let start = found.len();
            let read = self.metadata.read_name(home.into(), first, move |view, owner, range| {
                let mut results = Vec::new();
                for name in &all[start..] {
                    if !results.is_empty() && !holds(view, owner, range, name)? {
                        break;
                    }
                    results.push(query(view, owner, range, name)?);
                }
                Ok(results)
            });
            let Some(in_range) = read.await? else { break };
            found.extend(names[start..].iter().cloned().zip(in_range.found));
        }
        Ok(found)
    }
}

/// Makes a call that only reads, and repeats it after a failure that may pass at once.
pub(crate) async fn with_retries<T, F>(call: impl Fn() -> F) -> RemoteResult<T>
where
    F: Future<Output = RemoteResult<T>>,
{
    let deadline = tokio::time::Instant::now() + CALL_TIMEOUT;
    let mut retries = 0;
    loop {
        let late = |_| RemoteError::new(RemoteErrorKind::Unreachable, "it does not answer in time");
        let error = match tokio::time::timeout_at(deadline, call()).await.map_err(late)? {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        if retries == RETRIES_MAX || !matches!(error.kind, RemoteErrorKind::Unavailable | RemoteErrorKind::Throttled) {
            return Err(error);
        }
        retries += 1;
        tokio::time::sleep(RETRY_PAUSE * retries).await;
    }
}

fn conflict(text: impl Into<String>) -> Error {
    Error::Cluster(onggi_cluster::Error::new(ClusterErrorKind::Conflict, text))
}

fn unavailable(text: impl Into<String>) -> Error {
    Error::Cluster(onggi_cluster::Error::new(ClusterErrorKind::Unavailable, text))
}
