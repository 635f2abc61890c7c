//! Placement changes: the parts of the placement that recent entries of the system group have written, so that a disk
//! need not read the other parts again (docs/internals/nodes.md). They are kept only in memory.
//!
//! Invariant: a change is noted before it is written. So the notes that are taken after a view cover all of its changes.

use std::collections::{BTreeSet, VecDeque};

use parking_lot::Mutex;

use crate::id::{GroupId, VolumeId};
use crate::metadata::key::{self, Key, SystemKey};

/// The most notes that are kept. A reader that is further behind reads the whole placement.
const NOTES_MAX: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PlacementPart {
    Volume(VolumeId),
    Group(GroupId),
    /// All other records of the placement.
    Rest,
}

impl PlacementPart {
    /// Returns the part that has this key, or `None` if `Placement::read` does not read the key.
    pub fn from_key(key: &[u8]) -> Option<Self> {
        let Ok(Key::System(key)) = key::parse(key) else { return None };
        match key {
            SystemKey::Volume(volume) => Some(Self::Volume(volume)),
            SystemKey::GroupNodes(group) => Some(Self::Group(group)),
            SystemKey::PartitionMap
            | SystemKey::Node(_)
            | SystemKey::Split(_)
            | SystemKey::Tolerance
            | SystemKey::Tiers
            | SystemKey::DiskKind(_) => Some(Self::Rest),
            _ => None,
        }
    }
}

#[derive(Default)]
pub struct PlacementChanges {
    notes: Mutex<Notes>,
}

#[derive(Default)]
struct Notes {
    /// Each changed part with the last log index of its batch, oldest first.
    parts: VecDeque<(u64, PlacementPart)>,
    /// `parts` has the changes of all entries after this index, since the group was opened.
    complete_after: u64,
}

impl PlacementChanges {
    /// Notes that the batch which ends with the entry at `index` is about to write or delete `key`.
    pub fn note(&self, index: u64, key: &[u8]) {
        let Some(part) = PlacementPart::from_key(key) else { return };
        let mut notes = self.notes.lock();
        if notes.parts.len() == NOTES_MAX
            && let Some((dropped, _)) = notes.parts.pop_front()
        {
            notes.complete_after = notes.complete_after.max(dropped);
        }
        notes.parts.push_back((index, part));
    }

    /// Notes that a snapshot is about to replace the state in which the entry at `applied` was the last one.
    pub fn note_install(&self, applied: u64) {
        let mut notes = self.notes.lock();
        notes.parts.clear();
        notes.complete_after = notes.complete_after.max(applied + 1);
    }

    /// Returns the parts that may have changed after the entry at `index`, or `None` if that is not known. `index` must
    /// be an applied index that the group has reported since it was opened.
    pub fn after(&self, index: u64) -> Option<BTreeSet<PlacementPart>> {
        let notes = self.notes.lock();
        if index < notes.complete_after {
            return None;
        }
        let later = notes.parts.iter().rev().take_while(|(noted, _)| *noted > index);
        Some(later.map(|(_, part)| *part).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::id::VolumeId;
    use crate::metadata::key::SystemSpace;
    use crate::raft::placement_changes::{NOTES_MAX, PlacementChanges, PlacementPart};

    #[test]
    fn a_reader_that_has_missed_a_dropped_note_or_a_snapshot_gets_no_changes() {
        let changes = PlacementChanges::default();
        for volume in 0..NOTES_MAX {
            changes.note(5, &SystemSpace.volume(VolumeId(volume as u32 + 1)));
        }
        changes.note(6, &SystemSpace.bucket_name("photos"));
        assert_eq!(changes.after(4).map(|parts| parts.len()), Some(NOTES_MAX));
        changes.note(7, &SystemSpace.tolerance());
        assert_eq!(changes.after(4), None);
        assert_eq!(changes.after(5), Some(BTreeSet::from([PlacementPart::Rest])));
        assert_eq!(changes.after(7), Some(BTreeSet::new()));
        changes.note_install(7);
        assert_eq!(changes.after(7), None);
        assert_eq!(changes.after(8), Some(BTreeSet::new()));
    }
}
