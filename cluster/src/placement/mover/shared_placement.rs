//! Shared placement: while a cluster uses the feed, a process reads each change of the placement once, and all its disks
//! hold the same value (docs/internals/system-group.md). The disk that notices a change first reads it.
//!
//! Invariant: the placement never goes back, whichever replica it is read from.

use std::fmt;
use std::sync::{Arc, Weak};

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::{PlacementReader, STALLED_INTERVAL};
use crate::blocking;
use crate::client::placement::Placement;
use crate::client::{MetadataClient, Route};
use crate::error::Result;
use crate::metadata::view::MetadataView;
use crate::raft::{Group, system_index};

/// Cheap to clone; all disks of a process share it.
#[derive(Clone, Default)]
pub(crate) struct SharedPlacement(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    placement: Option<Arc<Placement>>,
    /// `placement` has every change up to the entry at this index.
    complete_index: Option<u64>,
    /// `placement` has no change that came after the entry at this index.
    newest_index: Option<u64>,
    source: Option<Source>,
    linearizable_read_at: Option<Instant>,
}

/// The replica from which the placement was last read.
struct Source {
    replica: Weak<Group>,
    reader: PlacementReader,
}

impl fmt::Debug for SharedPlacement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedPlacement").finish_non_exhaustive()
    }
}

impl SharedPlacement {
    /// Returns a placement with every change that was acknowledged before the call.
    pub async fn read_linearizable(&self, metadata: &MetadataClient) -> Result<Option<Arc<Placement>>> {
        // This read needs no lock, so the disks do not wait for each other's attempts while there is no majority.
        let needed = metadata.read(Route::System, system_index).await?;
        let mut state = self.0.lock().await;
        if state.complete_index < needed {
            state.read_linearizable(metadata).await?;
        }
        Ok(state.placement.clone())
    }

    /// Returns the placement according to the holder's replica. While that is not up to date, it reads on another
    /// machine, at most once in `STALLED_INTERVAL`.
    pub async fn refresh(&self, metadata: &MetadataClient) -> Result<Option<Arc<Placement>>> {
        let mut state = self.0.lock().await;
        match metadata.system_replica().holder().filter(|holder| holder.is_up_to_date()) {
            Some(holder) => tokio::select! {
                biased;
                read = state.read_from(&holder) => read?,
                // A disk that hangs must not keep the others from the placement.
                () = wait_until_unusable(&holder) => {}
            },
            None if state.linearizable_read_at.is_some_and(|read_at| read_at.elapsed() < STALLED_INTERVAL) => {}
            None => state.read_linearizable(metadata).await?,
        }
        Ok(state.placement.clone())
    }
}

async fn wait_until_unusable(replica: &Group) {
    sleep(STALLED_INTERVAL).await;
    let _reading = replica.track_read();
    while replica.takes_entries() {
        sleep(STALLED_INTERVAL).await;
    }
}

impl State {
    async fn read_linearizable(&mut self, metadata: &MetadataClient) -> Result<()> {
        let complete = self.complete_index;
        let read_if_newer = move |view: &dyn MetadataView| {
            let index = system_index(view)?;
            Ok(if index > complete { Some((index, Placement::read(view)?)) } else { None })
        };
        let read = metadata.read(Route::System, read_if_newer).await;
        self.linearizable_read_at = Some(Instant::now());
        if let Some((index, placement)) = read? {
            metadata.system_replica().note_seen(index);
            self.placement = placement.map(Arc::new);
            self.complete_index = index;
            self.newest_index = index;
            self.source = None;
        }
        Ok(())
    }

    async fn read_from(&mut self, replica: &Arc<Group>) -> Result<()> {
        let Some(applied) = replica.applied_index() else { return Ok(()) };
        let is_same_source = self.source.as_ref().is_some_and(|source| source.replica.as_ptr() == Arc::as_ptr(replica));
        if Some(applied) <= self.complete_index || !is_same_source && Some(applied) < self.newest_index {
            return Ok(());
        }
        // If this call fails or is dropped, the next one reads everything.
        let mut reader = match self.source.take() {
            Some(source) if is_same_source => source.reader,
            _ => PlacementReader::default(),
        };
        if let Some(placement) = reader.read_if_changed(replica, applied).await? {
            // This view is at least as new as the one that was read.
            let view = replica.local_view()?;
            self.newest_index = blocking::run("read placement", move || system_index(&view)).await?;
            self.placement = Some(placement);
        }
        self.complete_index = Some(applied);
        self.source = Some(Source { replica: Arc::downgrade(replica), reader });
        Ok(())
    }
}
