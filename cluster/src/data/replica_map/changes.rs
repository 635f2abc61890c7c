//! Changes single groups and volumes of a replica map, and keeps its indexes in step.
//!
//! Invariant: the result does not depend on the order of the changes, so it equals a map that is built at once.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::data::replica_map::{PreVolumeBlobs, ReplicaMap, ReplicaSet, VolumeEntry};
use crate::id::{GroupId, NodeId, VolumeId};
use crate::metadata::membership::partition_map::PartitionMap;
use crate::metadata::volume::{Holds, VolumeRecord};
use crate::shared::SharedMap;

impl ReplicaMap {
    pub fn set_partitions(&mut self, partitions: PartitionMap) {
        self.partitions = partitions;
    }

    /// Adds or replaces a group.
    pub fn set_group(&mut self, group: GroupId, set: ReplicaSet) {
        let before = self.groups.get(&group).map(|before| nodes_of(before)).unwrap_or_default();
        reindex(&mut self.groups_by_node, group, &before, &nodes_of(&set));
        self.groups.insert(group, Arc::new(set));
    }

    /// Adds or replaces a volume. If it is a new one with blobs from before volumes existed, `index_pre_volume_blobs`
    /// must follow.
    pub fn set_volume(&mut self, record: &VolumeRecord, takes_new_blobs: bool) {
        let volume = record.volume;
        let set = Arc::new(ReplicaSet::from(record));
        let before = self.volumes.get(&volume).cloned();
        let nodes_before = before.as_ref().map(|before| nodes_of(&before.set)).unwrap_or_default();
        reindex(&mut self.volumes_by_node, volume, &nodes_before, &nodes_of(&set));
        if let Some(before) = before {
            self.uncount(volume, &before);
        }
        self.code_switches += code_switches(&set);
        let tier = record.tier.map(|tier| tier.id);
        if let Some(tier) = tier {
            if takes_new_blobs {
                self.writable_tier_volumes.insert((tier, volume));
            }
        } else if record.holds == Holds::New {
            *self.volumes_of_code.entry(code_of(&set)).or_default() += 1;
            let writable = self.writable_volumes.entry(code_of(&set)).or_default();
            if takes_new_blobs && let Err(position) = writable.binary_search(&volume) {
                writable.insert(position, volume);
            }
        }
        let preferred_write_quorum = self.domains.preferred_write_quorum(&set);
        self.volumes.insert(volume, VolumeEntry { set, holds: record.holds, tier, preferred_write_quorum });
    }

    fn uncount(&mut self, volume: VolumeId, entry: &VolumeEntry) {
        self.code_switches -= code_switches(&entry.set);
        if let Some(tier) = entry.tier {
            self.writable_tier_volumes.remove(&(tier, volume));
            return;
        }
        if entry.holds != Holds::New {
            return;
        }
        let code = code_of(&entry.set);
        let count = self.volumes_of_code.entry(code).or_insert(1);
        *count -= 1;
        if *count == 0 {
            self.volumes_of_code.remove(&code);
            self.writable_volumes.remove(&code);
        } else if let Some(writable) = self.writable_volumes.get_mut(&code)
            && let Ok(position) = writable.binary_search(&volume)
        {
            writable.remove(position);
        }
    }

    /// Finds the volumes with blobs from before volumes existed. It visits all volumes.
    pub fn index_pre_volume_blobs(&mut self) {
        let mut found: Vec<PreVolumeBlobs> = Vec::new();
        for (volume, entry) in &self.volumes {
            match entry.holds {
                Holds::New => {}
                // The parts of the same owners were created together, in this order.
                Holds::Old { owners, part: 0, .. } => found.push(PreVolumeBlobs { owners, volumes: vec![*volume] }),
                Holds::Old { .. } => {
                    if let Some(first) = found.last_mut() {
                        first.volumes.push(*volume);
                    }
                }
            }
        }
        found.sort_unstable_by_key(|old| old.owners.first);
        self.pre_volume_blobs = found.into();
    }

    /// Returns the volumes that differ from those of `before`, or all of them.
    pub fn changed_volumes(&self, before: Option<&Self>) -> BTreeSet<VolumeId> {
        match before {
            Some(before) => self.volumes.changed_keys(&before.volumes),
            None => self.volumes.keys().copied().collect(),
        }
    }
}

fn nodes_of(set: &ReplicaSet) -> BTreeSet<NodeId> {
    set.all_members().map(|member| member.node).collect()
}

fn code_of(set: &ReplicaSet) -> (u8, usize) {
    (set.data_shards, set.parity_shards())
}

/// Returns a number that rises whenever the volume switches its code.
fn code_switches(set: &ReplicaSet) -> usize {
    if set.recoding.is_sealed && set.data_shards > 0 { 1 + usize::from(set.recoding.first_shard) } else { 0 }
}

/// Moves `id` from the nodes that had it to those that have it now.
fn reindex<Id: Copy + Ord>(
    index: &mut SharedMap<NodeId, BTreeSet<Id>>,
    id: Id,
    before: &BTreeSet<NodeId>,
    now: &BTreeSet<NodeId>,
) {
    for node in before.difference(now) {
        let Some(ids) = index.get_mut(node) else { continue };
        ids.remove(&id);
        if ids.is_empty() {
            index.remove(node);
        }
    }
    for node in now.difference(before) {
        if let Some(ids) = index.get_mut(node) {
            ids.insert(id);
        } else {
            index.insert(*node, BTreeSet::from([id]));
        }
    }
}
