//! Held view: one state of a group that does not change while it is read page by page. If its disk hangs, the view
//! fails over to another replica. Other replicas have only their current state, so it does that only if its reader
//! cannot notice: nothing was read yet, or the reader's version of the records is the same.
//!
//! Invariant: data that is deleted meanwhile stays on the disk until the view is dropped. A view on another node may be
//! closed there after half a minute without reads.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::client::Route;
use crate::client::reader::{CurrentView, Reader};
use crate::error::{Error, ErrorKind, Result};
use crate::metadata::view::MetadataView;

/// How long a read waits for a disk that is known to be slow. Giving up may cost the reader all earlier pages.
const SLOW_DISK_TIMEOUT: Duration = Duration::from_secs(3);

/// The most times that one read fails over to another replica.
const FAILOVERS_MAX: u32 = 2;

type Version = Arc<dyn Fn(&dyn MetadataView) -> Result<u64> + Send + Sync>;

pub struct HeldView {
    reader: Reader,
    route: Route,
    source: Source,
    version: Option<Version>,
    /// The version that earlier reads have seen: 0 without a version function, and `None` before the first read.
    seen_version: Option<u64>,
}

struct Source {
    view: Arc<Mutex<Box<dyn MetadataView + Send>>>,
    is_local: bool,
}

impl Source {
    fn new(view: CurrentView) -> Self {
        let is_local = view.is_local();
        Self { view: Arc::new(Mutex::new(view.into_boxed())), is_local }
    }
}

impl HeldView {
    pub(crate) async fn open(reader: Reader, route: Route) -> Result<Self> {
        let source = Source::new(reader.view(route).await?);
        Ok(Self { reader, route, source, version: None, seen_version: None })
    }

    /// Allows the view to fail over between two reads. The result of `version` must change whenever anything that they
    /// read changes. Call this before the first read.
    #[must_use]
    pub fn with_version(self, version: impl Fn(&dyn MetadataView) -> Result<u64> + Send + Sync + 'static) -> Self {
        let version: Version = Arc::new(version);
        Self { version: Some(version), ..self }
    }

    /// Runs `query` on the held state. Fails with `Unavailable` if that state cannot be reached. The caller may then
    /// begin again with a new view.
    pub async fn read<T, Q>(&mut self, query: Q) -> Result<T>
    where
        T: Send + 'static,
        Q: FnOnce(&dyn MetadataView) -> Result<T> + Clone + Send + 'static,
    {
        let mut failovers_left = if self.seen_version.is_none() || self.version.is_some() { FAILOVERS_MAX } else { 0 };
        loop {
            let attempt = query.clone();
            let outcome = self.read_once(attempt).await;
            match outcome {
                Ok((version, answer)) => {
                    self.seen_version = Some(version);
                    return Ok(answer);
                }
                Err(error) if error.kind() == ErrorKind::Unavailable && failovers_left > 0 => failovers_left -= 1,
                Err(error) => return Err(error),
            }
            let current = self.reader.view(self.route).await?;
            self.source = Source::new(current);
        }
    }

    async fn read_once<T, Q>(&self, query: Q) -> Result<(u64, T)>
    where
        T: Send + 'static,
        Q: FnOnce(&dyn MetadataView) -> Result<T> + Send + 'static,
    {
        let view = self.source.view.clone();
        let version = self.version.clone();
        let seen_version = self.seen_version;
        let work = move || -> Result<(u64, T)> {
            let locked = view.lock();
            let view: &dyn MetadataView = &**locked;
            let current = match version {
                Some(version) => version(view)?,
                None => 0,
            };
            if seen_version.is_some_and(|seen_version| seen_version != current) {
                let context = "a disk stopped answering, and the records have changed on the others";
                return Err(Error::new(ErrorKind::Unavailable, context));
            }
            let answer = query(view)?;
            Ok((current, answer))
        };
        tokio::select! {
            biased;
            outcome = self.reader.on_thread(self.source.is_local, work) => outcome,
            _ = join(sleep(SLOW_DISK_TIMEOUT), self.reader.wait_until_replica_is_avoided(self.route)), if self.source.is_local => {
                Err(Error::new(ErrorKind::Unavailable, "read metadata: the disk is slow or hangs"))
            }
        }
    }
}
