//! Copies the bodies of adopted versions into the store, for clients and for the job.
//! Invariant: a process has at most one flight for each version.

use std::sync::Arc;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use onggi_cluster::ErrorKind as ClusterErrorKind;
use onggi_cluster::data::{ExternalFault, ReadPurpose};
use onggi_cluster::id::VersionId;
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::{self, Content, VersionKind, external};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::flight::{Flight, FlightWriter};
use super::lookup::PIECE_BYTES;
use super::{QUEUED_FETCHES_MAX, SourceCalls, SourceService, SourcedBucket, unavailable};
use crate::error::{Error, Result};
use crate::external::{BucketSpace, CopyResult, ListedBody, Tap, Verifier};
use crate::objects::found::FoundObject;

/// Objects up to this size have a lane of their own, so that they never wait for a long copy.
const SMALL_BYTES: u64 = 4 << 20;
const SMALL_FETCHES_MAX: usize = 16;
const LARGE_FETCHES_MAX: usize = 4;
/// How often a fetch begins again, because its object has changed at the source.
const ROUNDS_MAX: usize = 3;

/// Limits the fetches that run at once, and thereby their memory.
pub(super) struct Lanes {
    small: Semaphore,
    large: Semaphore,
}

impl Default for Lanes {
    fn default() -> Self {
        Self { small: Semaphore::new(SMALL_FETCHES_MAX), large: Semaphore::new(LARGE_FETCHES_MAX) }
    }
}

impl Lanes {
    fn for_size(&self, bytes: u64) -> &Semaphore {
        if bytes <= SMALL_BYTES { &self.small } else { &self.large }
    }
}

/// A flight that others can join until this value is dropped.
struct OwnFlight {
    calls: Arc<SourceCalls>,
    version: VersionId,
    writer: FlightWriter,
}

impl Drop for OwnFlight {
    fn drop(&mut self) {
        self.calls.flights.lock().remove(&self.version);
    }
}

impl SourceService {
    /// Carries out the fetches that clients have caused, until `stop`.
    pub async fn run_fetches(self, stop: CancellationToken) {
        let mut queued = self.queued.lock().await;
        let mut running = FuturesUnordered::new();
        loop {
            tokio::select! {
                () = stop.cancelled() => break,
                Some(fetch) = queued.recv(), if running.len() < QUEUED_FETCHES_MAX => running.push(fetch),
                Some(()) = running.next() => {}
            }
        }
        // A queued fetch holds the service, and so the queue itself.
        queued.close();
        while queued.try_recv().is_ok() {}
    }

    /// Has the bytes of a version fetched in the background, if they may still be at the source. Returns the flight.
    pub(crate) fn keep(&self, found: &FoundObject) -> Option<Flight> {
        found.bucket.source?;
        let may_be_at_source = match &found.object.content {
            Content::External { body } => body.remote.is_some(),
            Content::Parts { .. } => found.is_null && found.object.bytes > PIECE_BYTES,
            _ => false,
        };
        if !may_be_at_source {
            return None;
        }
        let bucket = SourcedBucket::new(found.owner, &found.bucket)?;
        Some(self.fetch_in_background(bucket, found.key.as_str(), found.version, found.object.bytes))
    }

    /// Waits for the fetch of the key's object from the source, unless that fetch has to wait for its turn.
    pub(crate) async fn await_fetch(&self, bucket: &SourcedBucket, key: &str) -> Result<()> {
        if let Some((version, bytes)) = self.unfetched_version(bucket.home, key).await? {
            let mut flight = self.fetch_in_background(bucket.clone(), key, version, bytes);
            if flight.starts().await {
                flight.ended().await;
            }
        }
        Ok(())
    }

    fn fetch_in_background(&self, bucket: SourcedBucket, key: &str, version: VersionId, bytes: u64) -> Flight {
        let (flight, own) = self.join_flight(version);
        let Some(own) = own else { return flight };
        let service = self.clone();
        let key = key.to_owned();
        let fetch = async move {
            // The semaphore is never closed.
            let _permit = service.calls.for_clients.for_size(bytes).acquire().await;
            if let Err(error) = service.fly(&own, &bucket, &key).await {
                tracing::debug!(bucket = bucket.record.name, %error, "an object was not fetched from the source");
            }
        };
        // If the queue is full, the flight ends at once, and its readers ask the source themselves.
        let _ = self.queue.try_send(fetch.boxed());
        flight
    }

    /// Fetches the bytes of the key's object for the job, unless they are here already.
    pub(super) async fn fetch(&self, bucket: &SourcedBucket, key: &str) -> Result<()> {
        for _ in 0..ROUNDS_MAX {
            let Some((version, bytes)) = self.unfetched_version(bucket.home, key).await? else { return Ok(()) };
            let _permit = self.calls.for_jobs.for_size(bytes).acquire().await;
            match self.join_flight(version) {
                (_, Some(own)) => self.fly(&own, bucket, key).await?,
                (mut flight, None) => flight.ended().await,
            }
        }
        Err(unavailable("it keeps changing at the source"))
    }

    /// Returns the flight of a version. If it is new, the caller has to carry it out.
    fn join_flight(&self, version: VersionId) -> (Flight, Option<OwnFlight>) {
        let mut flights = self.calls.flights.lock();
        if let Some(flight) = flights.get(&version) {
            return (flight.clone(), None);
        }
        let (writer, flight) = FlightWriter::new();
        flights.insert(version, flight.clone());
        (flight, Some(OwnFlight { calls: self.calls.clone(), version, writer }))
    }

    /// Copies the bodies of a version in order. If its object has changed, the version is replaced or removed instead.
    async fn fly(&self, own: &OwnFlight, bucket: &SourcedBucket, key: &str) -> Result<()> {
        own.writer.start();
        for _ in 0..ROUNDS_MAX {
            let bodies = self.bodies_at_source(bucket.home, key, own.version).await?;
            if bodies.is_empty() {
                own.writer.copied_to(u64::MAX);
                return Ok(());
            }
            let mut verifier = None;
            for body in bodies {
                match self.copy_body(own, bucket.home, &body, &mut verifier).await {
                    Err(error) if error.is_changed_at_source() => {
                        self.refresh(bucket, key, own.version).await?;
                        break;
                    }
                    // The damage may be in a piece that is here already, or the version was adopted while ETags counted.
                    Err(error)
                        if error.external_fault() == Some(&ExternalFault::Damaged)
                            && (body.id.part > 0 || bucket.source.ignores_etags) =>
                    {
                        self.refresh(bucket, key, own.version).await?;
                        return Err(error);
                    }
                    copied => copied?,
                }
            }
        }
        Err(unavailable("the source does not return the object that it describes"))
    }

    async fn copy_body(
        &self,
        own: &OwnFlight,
        home: BucketSpace,
        body: &ListedBody,
        verifier: &mut Option<Verifier>,
    ) -> Result<()> {
        let mut end = 0;
        let tap: Tap<'_> = Box::new(|range, pieces| {
            end = range.end;
            own.writer.tap(range, pieces)
        });
        let copied = Box::pin(self.external.copy_body(home, &body.id, ReadPurpose::Serve, Some(tap), verifier)).await;
        if let Some(fault) = copied.as_ref().err().and_then(Error::external_fault)
            && *fault != ExternalFault::Changed
        {
            own.writer.fail(fault.clone());
        }
        let fault = match copied? {
            CopyResult::Copied => {
                own.writer.copied_to(end);
                return Ok(());
            }
            CopyResult::Gone => return Ok(()),
            CopyResult::StoreFull => {
                return Err(Error::Cluster(onggi_cluster::Error::new(ClusterErrorKind::Full, "the store is full")));
            }
            CopyResult::LeftOut(reason) => ExternalFault::Unreadable(reason),
            CopyResult::SourceUnavailable(reason) => ExternalFault::Unavailable(reason),
        };
        own.writer.fail(fault.clone());
        Err(Error::from_read(fault.into()))
    }

    /// Returns the id and the size of the key's null version, if some of its bytes are still at the source.
    async fn unfetched_version(&self, home: BucketSpace, key: &str) -> Result<Option<(VersionId, u64)>> {
        let wanted = key.to_owned();
        let read = self.metadata.read_name(home.into(), key, move |view, owner, range| {
            let found = object::query::version(view, owner, range.id, &wanted, VersionSelector::Null)?;
            let Some((record, _)) = found else { return Ok(None) };
            let VersionKind::Object(object) = &record.kind else { return Ok(None) };
            let bodies =
                external::query::of_version(view, BucketSpace::new(owner, range.id), &wanted, record.version, 1)?;
            Ok(bodies.iter().any(|body| body.is_at_source).then_some((record.version, object.bytes)))
        });
        Ok(read.await?.and_then(|in_range| in_range.found))
    }

    pub(super) async fn bodies_at_source(
        &self,
        home: BucketSpace,
        key: &str,
        version: VersionId,
    ) -> Result<Vec<ListedBody>> {
        let wanted = key.to_owned();
        let read = self.metadata.read_name(home.into(), key, move |view, owner, range| {
            external::query::of_version(view, BucketSpace::new(owner, range.id), &wanted, version, usize::MAX)
        });
        let mut bodies = read.await?.map(|in_range| in_range.found).unwrap_or_default();
        bodies.retain(|body| body.is_at_source);
        Ok(bodies)
    }
}
