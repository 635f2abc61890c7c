//! Group keys: the key ranges of the metadata store that hold the state of one group. A snapshot contains these ranges,
//! an install replaces them, and a retirement deletes them.
//!
//! Invariant: the ranges follow the state at its applied position, not the current partition map, because a replica
//! that lags still has its old range. A group that was split, or created by a split, has a `RangeRecord`. Any other
//! state has the range that the group was founded with.

use onggi_storage_engine::metadata_store::{MetadataBatch, MetadataSnapshot};
use onggi_storage_engine::rocks;
use onggi_types::error::Result;
use onggi_types::format::Record;
use onggi_types::id::BlobId;

use crate::id::GroupId;
use crate::metadata::key::{GroupSpace, OwnerSpace, SystemSpace};
use crate::metadata::membership::RangeRecord;
use crate::metadata::membership::partition_map::PartitionMap;
use crate::metadata::view::KeyRange;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupKeys {
    group: GroupId,
    owners: OwnersRange,
}

/// The owners of a group, as known when it is opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnersRange {
    /// The range that the group was founded with. It applies to a state without a `RangeRecord`.
    pub initial: Option<RangeRecord>,
    /// The range in the partition map. A group without state cannot get more than this if it begins after `floor`.
    pub mapped: Option<RangeRecord>,
    /// A replica without state accepts neither entries up to this log position nor older snapshots
    /// (docs/internals/consensus.md).
    pub floor: u64,
}

/// The key ranges of a group's state.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct StateKeys {
    /// Ranges of records. Those about the group itself come first.
    pub records: Vec<KeyRange>,
    /// Inline payloads, by blob id.
    pub payloads: Vec<KeyRange>,
}

impl StateKeys {
    /// Returns the ranges that have a key in `view`. Blocks.
    pub fn without_empty_ranges(self, view: &MetadataSnapshot) -> Result<Self> {
        let bounds = |range: &KeyRange| rocks::KeyRange::new(range.from.clone(), range.to.clone());
        let mut used = Self::default();
        for range in self.records {
            if view.scan_past_cache(&bounds(&range)).next_entry()?.is_some() {
                used.records.push(range);
            }
        }
        for range in self.payloads {
            if view.scan_inline(&bounds(&range)).next_entry()?.is_some() {
                used.payloads.push(range);
            }
        }
        Ok(used)
    }

    pub fn delete(&self, batch: &mut MetadataBatch) {
        for range in &self.records {
            batch.delete_range(&range.from, &range.to);
        }
        for range in &self.payloads {
            batch.delete_inline_range(&range.from, &range.to);
        }
    }
}

impl GroupKeys {
    pub fn system() -> Self {
        Self { group: GroupId::SYSTEM, owners: OwnersRange::default() }
    }

    /// Returns the keys of a group that was never split.
    pub fn for_owner_group(group: GroupId, map: &PartitionMap) -> Self {
        let range = map.range_of(group);
        Self::new(group, OwnersRange { initial: range, mapped: range, floor: 0 })
    }

    pub fn new(group: GroupId, owners: OwnersRange) -> Self {
        Self { group, owners }
    }

    pub fn group(&self) -> GroupId {
        self.group
    }

    pub fn initial_range(&self) -> Option<RangeRecord> {
        self.owners.initial
    }

    pub fn mapped_range(&self) -> Option<RangeRecord> {
        self.owners.mapped
    }

    pub fn floor(&self) -> u64 {
        self.owners.floor
    }

    /// Returns the key of the applied position.
    pub fn applied(&self) -> Vec<u8> {
        GroupSpace(self.group).applied()
    }

    /// Returns the range of owners of the state in `view`, if it has any.
    pub fn owner_range(&self, view: &MetadataSnapshot) -> Result<Option<RangeRecord>> {
        match view.get(&GroupSpace(self.group).range())? {
            Some(range) => Ok(Some(RangeRecord::from_bytes(&range)?)),
            None if view.get(&self.applied())?.is_some() => Ok(self.owners.initial),
            None => Ok(None),
        }
    }

    /// Returns the key ranges of the state in `view`.
    pub fn state_keys(&self, view: &MetadataSnapshot) -> Result<StateKeys> {
        Ok(self.keys_for_range(self.owner_range(view)?))
    }

    /// Returns the key ranges of a state whose `RangeRecord` is `range`.
    pub fn keys_for_recorded_range(&self, range: Option<RangeRecord>) -> StateKeys {
        self.keys_for_range(range.or(self.owners.initial))
    }

    fn keys_for_range(&self, range: Option<RangeRecord>) -> StateKeys {
        let mut keys = StateKeys { records: vec![GroupSpace(self.group).all()], payloads: Vec::new() };
        if self.group == GroupId::SYSTEM {
            keys.records.push(SystemSpace.all());
        }
        if let Some(RangeRecord { first, last }) = range {
            keys.records.push(OwnerSpace::owners_between(first, last));
            let blobs_from = first.to_bytes().to_vec();
            // After the last possible owner, the range ends with FF bytes, one more than a blob id has.
            let blobs_to =
                last.0.checked_add(1).map_or(vec![0xFF; BlobId::BYTES + 1], |after| after.to_be_bytes().to_vec());
            keys.payloads.push(KeyRange { from: blobs_from, to: blobs_to });
        }
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{OwnerKey, UserId};

    #[test]
    fn the_groups_share_the_key_space_without_gap_or_overlap() {
        let map = PartitionMap::even(16).split(GroupId(3), OwnerKey((2 << 60) + 5), GroupId(17)).unwrap();
        let numbers = map.partitions().iter().map(|partition| partition.group);
        let keys_of = |group| (group, GroupKeys::for_owner_group(group, &map).keys_for_recorded_range(None));
        let mut groups: Vec<(GroupId, StateKeys)> = numbers.map(keys_of).collect();
        groups.push((GroupId::SYSTEM, GroupKeys::system().keys_for_recorded_range(None)));
        let holders = |ranges: fn(&StateKeys) -> &[KeyRange], key: &[u8]| -> Vec<GroupId> {
            let holds =
                |(_, keys): &&(GroupId, StateKeys)| ranges(keys).iter().any(|range| range.bounds().contains(&key));
            groups.iter().filter(holds).map(|(group, _)| *group).collect()
        };
        let owners = (1..500).map(|user| UserId(user).owner_key());
        for owner in owners.chain([0, u64::MAX, (2 << 60) + 4, (2 << 60) + 5].map(OwnerKey)) {
            let expected = vec![map.group_of(owner)];
            assert_eq!(holders(|keys| &keys.records, &OwnerSpace(owner).owner()), expected, "{owner:?}");
            let blob = BlobId::new(owner, u64::MAX, u64::MAX);
            assert_eq!(holders(|keys| &keys.payloads, blob.as_bytes()), expected, "{owner:?}");
        }
        assert_eq!(holders(|keys| &keys.records, &SystemSpace.bucket_name("a")), vec![GroupId::SYSTEM]);
    }
}
