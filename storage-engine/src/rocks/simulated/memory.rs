//! An in-memory database that replaces RocksDB in simulations. It has no threads and no files, and the simulation
//! chooses when it crashes and what the crash leaves.
//!
//! It gives the guarantees that the stores rely on. After a crash, logged writes come back in their order, including
//! all that were synced. What was not logged comes back as of the last flush, in all column families at the same
//! moment. RocksDB may flush at any time, but this database never does so by itself. A simulation calls `flush`, or
//! takes the state after a flush (`after_flush`).

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::env::simulated_disk::{Crash, StepListener};
use crate::rocks::{ColumnFamily, KeyRange};

/// Cheap to clone; all clones are the same database.
#[derive(Clone, Default)]
pub struct MemoryDatabase {
    state: Arc<Mutex<State>>,
    pub listener: StepListener,
}

#[derive(Default)]
struct State {
    current: Families,
    /// The state that survives any crash.
    durable: Families,
    /// Logged batches after the last sync, oldest first.
    unsynced: Vec<Vec<Change>>,
    sync_time: Duration,
}

type Records = BTreeMap<Bytes, Bytes>;

/// The records at one moment. A clone is cheap, and does not change with the original.
#[derive(Clone, Default, Hash)]
pub struct Families([Arc<Records>; ColumnFamily::ALL.len()]);

#[derive(Clone)]
pub enum Change {
    Put { cf: ColumnFamily, key: Bytes, value: Bytes },
    Delete { cf: ColumnFamily, key: Bytes },
    DeleteRange { cf: ColumnFamily, from: Bytes, to: Bytes },
}

impl MemoryDatabase {
    /// Returns a copy of the database as the next process would find it after `crash`. `self` is not changed.
    pub fn after_crash(&self, crash: Crash, random: &mut dyn FnMut() -> u64) -> Self {
        let state = self.state.lock();
        let kept = match crash {
            Crash::Kill | Crash::KeepAll => state.unsynced.len(),
            Crash::LoseAll => 0,
            // A log is replayed up to the first damage.
            Crash::SomeWrites | Crash::SomeSectors => (random() % (state.unsynced.len() as u64 + 1)) as usize,
        };
        let mut families = state.durable.clone();
        state.unsynced[..kept].iter().flatten().for_each(|change| families.apply(change));
        let sync_time = state.sync_time;
        drop(state);
        // Replayed changes are flushed when the database is opened.
        Self::from_families(families, sync_time)
    }

    /// Like `after_crash`, but as if the database had flushed everything by itself right before.
    pub fn after_flush(&self) -> Self {
        Self::from_families(self.families(), self.sync_time())
    }

    fn from_families(families: Families, sync_time: Duration) -> Self {
        let state = State { current: families.clone(), durable: families, unsynced: Vec::new(), sync_time };
        Self { state: Arc::new(Mutex::new(state)), listener: StepListener::default() }
    }

    /// Returns a hash of all current records.
    pub fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.families().hash(&mut hasher);
        hasher.finish()
    }

    /// Sets how long a sync of the log takes.
    pub fn set_sync_time(&self, time: Duration) {
        self.state.lock().sync_time = time;
    }

    pub(super) fn sync_time(&self) -> Duration {
        self.state.lock().sync_time
    }

    pub(super) fn write(&self, changes: Vec<Change>) {
        // All changes of a batch are logged, or none is (`WriteBatch`).
        let is_logged = changes.first().is_some_and(|change| change.family().is_logged());
        self.listener.notify(if is_logged { "write to the log" } else { "write beside the log" });
        let mut state = self.state.lock();
        changes.iter().for_each(|change| state.current.apply(change));
        if is_logged {
            state.unsynced.push(changes);
        }
    }

    pub(super) fn sync(&self) {
        self.listener.notify("sync the log");
        let state = &mut *self.state.lock();
        state.unsynced.drain(..).flatten().for_each(|change| state.durable.apply(&change));
    }

    pub(super) fn flush(&self) {
        self.listener.notify("flush");
        let mut state = self.state.lock();
        state.unsynced.clear();
        state.durable = state.current.clone();
    }

    pub(super) fn families(&self) -> Families {
        self.state.lock().current.clone()
    }

    pub(super) fn get_durable(&self, cf: ColumnFamily, key: &[u8]) -> Option<Bytes> {
        self.state.lock().durable.get(cf, key)
    }

    pub(super) fn bytes(&self, cf: ColumnFamily) -> u64 {
        self.families().0[cf as usize].iter().map(|(key, value)| (key.len() + value.len()) as u64).sum()
    }
}

impl Families {
    pub fn get(&self, cf: ColumnFamily, key: &[u8]) -> Option<Bytes> {
        self.0[cf as usize].get(key).cloned()
    }

    pub fn entries(&self, cf: ColumnFamily, range: &KeyRange) -> Entries {
        let to = range.to.clone().map_or(Bound::Unbounded, |to| Bound::Excluded(to.into()));
        let bounds = (Bound::Included(range.from.clone().into()), to);
        let is_empty = range.to.as_deref().is_some_and(|to| to <= range.from.as_slice());
        let records = if is_empty { Arc::default() } else { self.0[cf as usize].clone() };
        Entries { records, bounds, current: None }
    }

    fn apply(&mut self, change: &Change) {
        let records = Arc::make_mut(&mut self.0[change.family() as usize]);
        match change {
            Change::Put { key, value, .. } => {
                records.insert(key.clone(), value.clone());
            }
            Change::Delete { key, .. } => {
                records.remove(key);
            }
            Change::DeleteRange { from, to, .. } => {
                let deleted = records.range::<Bytes, _>((Bound::Included(from), Bound::Excluded(to)));
                let deleted: Vec<Bytes> = deleted.map(|(key, _)| key.clone()).collect();
                deleted.iter().for_each(|key| drop(records.remove(key)));
            }
        }
    }
}

impl Change {
    pub fn put(cf: ColumnFamily, key: &[u8], value: &[u8]) -> Self {
        Self::Put { cf, key: Bytes::copy_from_slice(key), value: Bytes::copy_from_slice(value) }
    }

    /// A range that ends before it begins deletes nothing.
    pub fn delete_range(cf: ColumnFamily, from: &[u8], to: &[u8]) -> Self {
        let to = to.max(from);
        Self::DeleteRange { cf, from: Bytes::copy_from_slice(from), to: Bytes::copy_from_slice(to) }
    }

    pub fn bytes(&self) -> usize {
        match self {
            Self::Put { key, value, .. } => key.len() + value.len(),
            Self::Delete { key, .. } => key.len(),
            Self::DeleteRange { from, to, .. } => from.len() + to.len(),
        }
    }

    fn family(&self) -> ColumnFamily {
        match self {
            Self::Put { cf, .. } | Self::Delete { cf, .. } | Self::DeleteRange { cf, .. } => *cf,
        }
    }
}

/// The entries of a key range at one moment. `bounds` has those that were not visited yet.
pub struct Entries {
    records: Arc<Records>,
    bounds: (Bound<Bytes>, Bound<Bytes>),
    current: Option<(Bytes, Bytes)>,
}

impl Entries {
    pub fn forward(&mut self) {
        self.current = self.rest().next().map(|(key, value)| (key.clone(), value.clone()));
        if let Some((key, _)) = &self.current {
            self.bounds.0 = Bound::Excluded(key.clone());
        }
    }

    pub fn backward(&mut self) {
        self.current = self.rest().next_back().map(|(key, value)| (key.clone(), value.clone()));
        if let Some((key, _)) = &self.current {
            self.bounds.1 = Bound::Excluded(key.clone());
        }
    }

    pub fn current(&self) -> Option<(&[u8], &[u8])> {
        self.current.as_ref().map(|(key, value)| (&key[..], &value[..]))
    }

    fn rest(&self) -> std::collections::btree_map::Range<'_, Bytes, Bytes> {
        self.records.range::<Bytes, _>((self.bounds.0.as_ref(), self.bounds.1.as_ref()))
    }
}
