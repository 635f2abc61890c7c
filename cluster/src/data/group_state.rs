//! The state of a group, which the sweep needs before it frees anything, and a pass before it reports that nothing is
//! missing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use onggi_storage_engine::env::Clock;
use parking_lot::Mutex;

use crate::error::Result;
use crate::id::{GroupId, VolumeId};
use crate::metadata::view::MetadataView;
use crate::metadata::volume::VolumeRecord;
use crate::store_view::StoreView;

pub enum GroupState {
    /// A view of the group on this node. It includes every change that any node had acknowledged before the request.
    Local(Box<dyn MetadataView + Send>),
    /// According to the current state of the system group, this node is not a replica of the group and is not becoming
    /// one.
    Elsewhere,
}

/// Gives access to the state of groups. `current` returns the up-to-date state, not the state that this node happens to
/// have. An error means that it cannot be determined at the moment.
pub trait GroupStates: Send + Sync + 'static {
    fn current(&self, group: GroupId) -> BoxFuture<'static, Result<GroupState>>;

    /// Returns the last log entry that is applied here; `None` if the group is not open here, or empty.
    fn applied(&self, group: GroupId) -> Option<u64>;

    /// Returns whether the replica here installs a snapshot, or has applied far less than is committed.
    fn is_catching_up(&self, _group: GroupId) -> bool {
        false
    }

    /// Returns a consistent view of what is applied on this node. Returns an error while a snapshot replaces the
    /// records one by one.
    fn local(&self, group: GroupId) -> Result<StoreView>;

    /// Returns the groups whose replica here has failed, or has lost entries.
    fn failed(&self) -> Vec<GroupId> {
        Vec::new()
    }

    /// Returns the current records of these volumes.
    fn volumes(&self, volumes: Vec<VolumeId>) -> BoxFuture<'static, Result<Vec<VolumeRecord>>>;
}

// Tracks since when each group has been absent from this node, as far as this node knows. The sweep asks the
// system group whether that is still the case.

/// The times at which groups left this node. Cheap to clone.
#[derive(Clone)]
pub struct Departed<Id> {
    clock: Arc<dyn Clock>,
    grace: Duration,
    since: Arc<Mutex<BTreeMap<Id, Instant>>>,
}

impl<Id: Copy + Ord> Departed<Id> {
    pub fn new(clock: Arc<dyn Clock>, grace: Duration) -> Self {
        Self { clock, grace, since: Arc::default() }
    }

    /// Updates the list of what is on this node. Returns `true` if something has left since the last call, or was never
    /// here.
    pub fn update(&self, all: impl Iterator<Item = Id>, local: &BTreeSet<Id>) -> bool {
        let now = self.clock.now();
        let mut since = self.since.lock();
        since.retain(|id, _| !local.contains(id));
        let known = since.len();
        all.filter(|id| !local.contains(id)).for_each(|id| {
            since.entry(id).or_insert(now);
        });
        since.len() > known
    }

    /// Returns whether `id` has been absent from this node for a grace period.
    pub fn is_long_gone(&self, id: Id) -> bool {
        let since = self.since.lock();
        since.get(&id).is_some_and(|since| self.clock.now().saturating_duration_since(*since) >= self.grace)
    }
}
