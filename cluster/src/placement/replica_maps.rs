//! Derives the replica map of the data path from the placement (docs/internals/nodes.md, "Following the placement").
//!
//! Invariant: a map that is updated from an earlier one equals the map that is built from the placement alone.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::client::disk_roles::Tier;
use crate::client::placement::{Placement, PlacementView};
use crate::data::{FailureDomains, ReplicaMap, ReplicaSet};
use crate::id::{GroupId, NodeId};
use crate::metadata::volume::Holds;
use crate::placement::volumes::NewBlobRule;

/// The replica map that a disk of this process has asked for last. Clones are cheap and share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplicaMaps {
    last: Arc<Mutex<Option<Derived>>>,
}

/// A replica map, and what it was derived from.
#[derive(Clone, Debug)]
struct Derived {
    placement: Arc<Placement>,
    rule: NewBlobRule,
    map: Arc<ReplicaMap>,
}

impl ReplicaMaps {
    /// Returns the replica map of `placement`. Other disks wait meanwhile, because they usually need the same one.
    pub fn get(&self, placement: Arc<Placement>) -> Arc<ReplicaMap> {
        let mut last = self.last.lock();
        let derived = match last.take() {
            Some(known) if Arc::ptr_eq(&known.placement, &placement) => known,
            Some(known) if known.placement == placement => Derived { placement, ..known },
            Some(known) => known.updated(&placement).unwrap_or_else(|| Derived::new(placement)),
            None => Derived::new(placement),
        };
        last.insert(derived).map.clone()
    }

    /// Publishes a new replica map to the data path whenever the placement changes.
    pub async fn follow(
        self,
        mut placement: PlacementView,
        replicas: watch::Sender<Arc<ReplicaMap>>,
        stop: CancellationToken,
    ) {
        loop {
            replicas.send_replace(self.get(placement.current()));
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                more = placement.changed() => if !more { return },
            }
        }
    }
}

impl Derived {
    fn new(placement: Arc<Placement>) -> Self {
        Self { rule: NewBlobRule::new(&placement), map: Arc::new(replica_map(&placement)), placement }
    }

    /// Applies the changes of groups and volumes. Returns `None` if something has changed that concerns all volumes, or if
    /// `placement` lacks a record, as that of a disk that lags may.
    fn updated(&self, placement: &Arc<Placement>) -> Option<Self> {
        let before = &self.placement;
        if !placement.has_same_disks_and_tolerance(before) {
            return None;
        }
        let rule = self.rule.if_unchanged(placement)?;
        let mut map = ReplicaMap::clone(&self.map);
        map.set_partitions(placement.map.clone());
        for group in placement.groups.changed_keys(&before.groups) {
            let record = placement.groups.get(&group)?;
            if group != GroupId::SYSTEM {
                map.set_group(group, ReplicaSet::from(record));
            }
        }
        let mut has_new_pre_volume_blobs = false;
        let mut concerns_fast_disk = false;
        for volume in placement.volumes.changed_keys(&before.volumes) {
            let record = placement.volumes.get(&volume)?;
            let earlier = before.volumes.get(&volume);
            map.set_volume(record, rule.takes_any_blobs(placement, record));
            has_new_pre_volume_blobs |= record.holds != earlier.map_or(Holds::New, |earlier| earlier.holds);
            let mut targets = earlier.into_iter().chain([record]).flat_map(|record| &record.target);
            concerns_fast_disk |= targets.any(|node| placement.role(*node).tier == Tier::Fast);
        }
        if has_new_pre_volume_blobs {
            map.index_pre_volume_blobs();
        }
        if concerns_fast_disk {
            map = with_metadata_disks(map, placement);
        }
        Some(Self { placement: placement.clone(), rule, map: Arc::new(map) })
    }
}

/// Builds the replica map from the placement alone.
pub(crate) fn replica_map(placement: &Placement) -> ReplicaMap {
    let owner_groups = placement.groups.values().filter(|record| record.group != GroupId::SYSTEM);
    let nodes: Vec<NodeId> = placement.nodes.keys().copied().collect();
    let rule = NewBlobRule::new(placement);
    let domains = FailureDomains::new(placement.tolerance(), &placement.locations(&nodes));
    let map = ReplicaMap::new(placement.map.clone(), owner_groups.map(ReplicaSet::from), nodes)
        .with_failure_domains(domains)
        .with_tiers(placement.tiers.clone())
        .with_disk_kinds(placement.disk_kinds.values().map(|record| (record.node, record.kind)))
        .with_volumes(placement.volumes.values())
        .with_new_blobs_in(|id| {
            placement.volumes.get(&id).is_some_and(|volume| rule.takes_any_blobs(placement, volume))
        });
    with_metadata_disks(map, placement)
}

fn with_metadata_disks(map: ReplicaMap, placement: &Placement) -> ReplicaMap {
    let disks = placement.metadata_disks(|node| map.volumes_on(node).any(|(_, set)| set.target.contains(&node)));
    map.with_metadata_disks(disks)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::client::disk_roles::DiskRole;
    use crate::id::{OwnerKey, VolumeId};
    use crate::metadata::membership::partition_map::PartitionMap;
    use crate::metadata::membership::{GroupRecord, RangeRecord};
    use crate::metadata::volume::VolumeRecord;
    use crate::metadata::volume::recoding::Recoding;
    use crate::metadata::volume::tolerance::FailureTolerance;
    use crate::testing::node_record;

    const NODES: u64 = 6;

    /// Returns six hosts with one disk each, of which the last is an SSD.
    fn cluster() -> Placement {
        let mut placement = Placement::single_node(PartitionMap::even(4), NodeId(1));
        placement.nodes = (1..=NODES).map(NodeId).map(|node| (node, node_record(node))).collect();
        placement.roles.insert(NodeId(NODES), DiskRole { tier: Tier::Fast, is_metadata_only: false });
        placement.domain_tolerance = Some(FailureTolerance::from_failures(1, true));
        placement
    }

    fn nodes(first: u64, count: u64) -> Vec<NodeId> {
        (first..first + count).map(|number| NodeId(number % NODES + 1)).collect()
    }

    fn change(placement: &mut Placement, (kind, number, first, count): (u8, u32, u64, u64)) {
        let volume = VolumeId(number);
        let copies = VolumeRecord::settled(volume, nodes(first, count), 0);
        let shards = VolumeRecord::settled(volume, nodes(first, count + 2), 2);
        let owners = RangeRecord { first: OwnerKey(number.into()), last: OwnerKey(number.into()) };
        let sealed = Some(Recoding { is_sealed: true, ..Recoding::default() });
        let record = match kind {
            0 | 1 => copies,
            2 => shards,
            3 => VolumeRecord { target: nodes(first + 1, count + 2), ..shards },
            4 => VolumeRecord { recoding: sealed, ..shards },
            5 => VolumeRecord { holds: Holds::Old { owners, part: 0, parts: 1 }, ..copies },
            6 | 7 => {
                let group = GroupId(number % 5);
                return placement.groups.insert(group, GroupRecord::settled(group, nodes(first, count)));
            }
            8 => return placement.volumes.remove(&volume),
            _ => {
                placement.domain_tolerance = Some(FailureTolerance::from_failures(1 + first as u16 % 2, true));
                return;
            }
        };
        placement.volumes.insert(volume, record);
    }

    proptest! {
        #[test]
        fn an_updated_map_equals_a_new_one(changes in prop::collection::vec((0..10u8, 1..7u32, 0..NODES, 1..4u64), 0..40)) {
            let maps = ReplicaMaps::default();
            let mut placement = cluster();
            for next in changes {
                change(&mut placement, next);
                let map = maps.get(Arc::new(placement.clone()));
                prop_assert_eq!(&*map, &replica_map(&placement));
                for node in nodes(0, NODES) {
                    let own = placement.volumes.values().filter(|volume| volume.nodes().any(|other| other == node));
                    prop_assert!(map.volumes_on(node).map(|(volume, _)| volume).eq(own.map(|record| record.volume)));
                }
            }
        }
    }

    #[test]
    fn disks_share_one_map_and_a_change_keeps_the_other_sets() {
        let mut placement = cluster();
        for number in 1..=300 {
            change(&mut placement, (0, number, number.into(), 3));
        }
        let maps = ReplicaMaps::default();
        let before = maps.get(Arc::new(placement.clone()));
        assert!(Arc::ptr_eq(&before, &maps.clone().get(Arc::new(placement.clone()))));
        change(&mut placement, (3, 7, 0, 1));
        change(&mut placement, (6, 2, 0, 3));
        let after = maps.get(Arc::new(placement));
        let rebuilt = after.volumes().zip(before.volumes()).filter(|((_, new), (_, old))| !Arc::ptr_eq(new, old));
        assert!(rebuilt.map(|((volume, _), _)| volume).eq([VolumeId(7)]));
        let is_kept = |group| Arc::ptr_eq(&after.set_for_group(group).unwrap(), &before.set_for_group(group).unwrap());
        assert_eq!([is_kept(GroupId(1)), is_kept(GroupId(2))], [true, false]);
    }
}
