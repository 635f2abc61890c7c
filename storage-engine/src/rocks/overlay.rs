//! Overlay: holds the changes to a read-only database in memory (docs/internals/storage.md), and merges them with the
//! database for readers. Changes have versions, so that snapshots and scans see one moment. `journal` makes them
//! durable.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use onggi_types::error::Result;
use parking_lot::RwLock;

use super::{ColumnFamily, Direction, KeyRange, backend};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Put { cf: ColumnFamily, key: Vec<u8>, value: Bytes },
    Delete { cf: ColumnFamily, key: Vec<u8> },
    DeleteRange { cf: ColumnFamily, from: Vec<u8>, to: Vec<u8> },
}

/// A moment in the overlay, as the number of changes up to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version(u64);

/// The result of looking up a key in the overlay.
pub(super) enum Lookup {
    Unchanged,
    Deleted,
    Value(Bytes),
}

#[derive(Default)]
pub(super) struct Overlay {
    state: RwLock<State>,
}

#[derive(Default)]
struct State {
    version: Version,
    families: [Family; ColumnFamily::ALL.len()],
}

/// The values of a key, oldest first. `None` is a delete.
type History = Vec<(Version, Option<Bytes>)>;

#[derive(Default)]
struct Family {
    keys: BTreeMap<Vec<u8>, History>,
    /// The deleted ranges, oldest first.
    deleted_ranges: Vec<(Version, KeyRange)>,
}

impl Overlay {
    /// Applies a batch atomically: readers see all of the changes or none.
    pub fn apply(&self, changes: Vec<Change>) {
        let mut state = self.state.write();
        for change in changes {
            state.version.0 += 1;
            let version = state.version;
            match change {
                Change::Put { cf, key, value } => {
                    state.families[cf as usize].keys.entry(key).or_default().push((version, Some(value)));
                }
                Change::Delete { cf, key } => {
                    state.families[cf as usize].keys.entry(key).or_default().push((version, None));
                }
                Change::DeleteRange { cf, from, to } => {
                    state.families[cf as usize].deleted_ranges.push((version, KeyRange::new(from, to)));
                }
            }
        }
    }

    pub fn version(&self) -> Version {
        self.state.read().version
    }

    pub fn get(&self, cf: ColumnFamily, key: &[u8], at: Version) -> Lookup {
        self.state.read().families[cf as usize].get(key, at)
    }

    pub fn scan(&self, cf: ColumnFamily, range: &KeyRange, direction: Direction, at: Version) -> OverlayScan<'_> {
        OverlayScan { overlay: self, cf, rest: range.clone(), direction, at }
    }
}

impl Family {
    fn get(&self, key: &[u8], at: Version) -> Lookup {
        let written = self.keys.get(key).and_then(|history| history.iter().rfind(|(version, _)| *version <= at));
        let written_at = written.map_or_else(Version::default, |(version, _)| *version);
        let mut later_ranges = self.deleted_ranges.iter().rev().take_while(|(version, _)| *version > written_at);
        if later_ranges.any(|(version, range)| *version <= at && range.contains(key)) {
            return Lookup::Deleted;
        }
        match written {
            Some((_, Some(value))) => Lookup::Value(value.clone()),
            Some((_, None)) => Lookup::Deleted,
            None => Lookup::Unchanged,
        }
    }
}

type Entry = (Vec<u8>, Bytes);

/// The values that the overlay has in a range.
pub(super) struct OverlayScan<'a> {
    overlay: &'a Overlay,
    cf: ColumnFamily,
    /// The keys that were not visited yet.
    rest: KeyRange,
    direction: Direction,
    at: Version,
}

impl OverlayScan<'_> {
    fn next_entry(&mut self) -> Option<Entry> {
        if self.rest.is_empty() {
            return None;
        }
        let state = self.overlay.state.read();
        let family = &state.families[self.cf as usize];
        let end = self.rest.to.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let keys = family.keys.range::<[u8], _>((Bound::Included(self.rest.from.as_slice()), end));
        let mut entries = keys.filter_map(|(key, _)| match family.get(key, self.at) {
            Lookup::Value(value) => Some((key.clone(), value)),
            Lookup::Unchanged | Lookup::Deleted => None,
        });
        let (key, value) = match self.direction {
            Direction::Forward => entries.next()?,
            Direction::Reverse => entries.next_back()?,
        };
        match self.direction {
            Direction::Forward => self.rest.from = [key.as_slice(), &[0]].concat(),
            Direction::Reverse => self.rest.to = Some(key.clone()),
        }
        Some((key, value))
    }
}

/// Merges the values of the overlay with those of the database that it has not changed, so no key is in both.
pub(super) struct MergedScan<'a> {
    overlay: OverlayScan<'a>,
    next_changed: Option<Entry>,
    /// The next entry of the database. `None` if it has not been read yet.
    next_stored: Option<Entry>,
    current: Option<Entry>,
}

impl<'a> MergedScan<'a> {
    pub fn new(mut overlay: OverlayScan<'a>) -> Self {
        let next_changed = overlay.next_entry();
        Self { overlay, next_changed, next_stored: None, current: None }
    }

    pub fn next_entry(&mut self, stored: &mut backend::Scan<'_>) -> Result<Option<(&[u8], &[u8])>> {
        let OverlayScan { overlay, cf, direction, at, .. } = self.overlay;
        while self.next_stored.is_none()
            && let Some((key, value)) = stored.next_entry()?
        {
            if matches!(overlay.get(cf, key, at), Lookup::Unchanged) {
                self.next_stored = Some((key.to_vec(), Bytes::copy_from_slice(value)));
            }
        }
        let is_changed_first = match (&self.next_changed, &self.next_stored) {
            (Some((changed, _)), Some((stored, _))) => (changed < stored) == (direction == Direction::Forward),
            (changed, _) => changed.is_some(),
        };
        self.current = if is_changed_first {
            std::mem::replace(&mut self.next_changed, self.overlay.next_entry())
        } else {
            self.next_stored.take()
        };
        Ok(self.current.as_ref().map(|(key, value)| (key.as_slice(), value.as_ref())))
    }
}
