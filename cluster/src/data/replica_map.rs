//! Maps blobs and owners to the nodes that hold their bytes: chunks are in volumes, and inline blobs are with the
//! owner's group. So are the chunks of release 0.1.0 until they are migrated (`pre_volume`). The data path learns of
//! changes through a `watch`. `placement` decides the mapping, and the system group records it.

mod changes;
mod failure_domains;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::watch;

use crate::data::erasure;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, GroupId, NodeId, OwnerKey, VolumeId};
use crate::metadata::membership::disk_kind::DiskKind;
use crate::metadata::membership::groups::majority;
use crate::metadata::membership::partition_map::PartitionMap;
use crate::metadata::membership::{GroupRecord, RangeRecord};
use crate::metadata::tier::{TierId, TiersRecord};
use crate::metadata::volume::recoding::Recoding;
use crate::metadata::volume::{Holds, VolumeRecord, newcomers, old_part, parity_shards};
use crate::shared::{Shared, SharedMap};

pub use failure_domains::{Distance, FailureDomains};

/// The group or volume that a replica set belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaSetId {
    /// The bytes are with the group of their owner, and move with it.
    Group(GroupId),
    Volume(VolumeId),
}

/// A node in a replica set, and which shard it has there. A node with two shards is two members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    pub node: NodeId,
    /// The number under which its shard is stored, or `None` if it has full copies.
    pub shard: Option<u8>,
}

impl Member {
    /// Returns the ID under which the node stores its part of a blob.
    pub fn part_of(&self, blob: BlobId) -> BlobId {
        self.shard.map_or(blob.whole(), |number| blob.shard(number))
    }
}

/// The nodes that store the copies or shards of the same data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaSet {
    pub id: ReplicaSetId,
    /// The nodes that hold the data: the placement of a volume, or the voters of a group. Data must be durable on a quorum
    /// of them.
    pub holders: Vec<NodeId>,
    /// The holders after the move in progress, or the current ones. New members get new data too, but do not count yet.
    pub target: Vec<NodeId>,
    /// The number of data shards, or 0 if each node has a full copy. With shards, each position in the lists of nodes
    /// stands for the shard of that number, and a node may have two positions.
    pub data_shards: u8,
    /// The state of recoding. It is the default unless the volume is being recoded or once was.
    pub recoding: Recoding,
    /// The step of the volume's record, or 0 for a group. It tells a volume that has not changed from one that has changed
    /// and changed back.
    pub step: u64,
}

impl From<&GroupRecord> for ReplicaSet {
    fn from(record: &GroupRecord) -> Self {
        let GroupRecord { group, voters, target, .. } = record.clone();
        Self {
            id: ReplicaSetId::Group(group),
            holders: voters,
            target,
            data_shards: 0,
            recoding: Recoding::default(),
            step: 0,
        }
    }
}

impl From<&VolumeRecord> for ReplicaSet {
    fn from(record: &VolumeRecord) -> Self {
        let VolumeRecord { volume, holders, target, data_shards, recoding, step, .. } = record.clone();
        // No volume has more shards than a byte can count (`placement::volumes`).
        let data_shards = u8::try_from(data_shards).unwrap_or(u8::MAX);
        Self {
            id: ReplicaSetId::Volume(volume),
            holders,
            target,
            data_shards,
            recoding: recoding.unwrap_or_default(),
            step,
        }
    }
}

impl ReplicaSet {
    /// Returns the volume of a set that was chosen for a new blob. Fails for a group, which takes no chunks.
    pub fn volume(&self) -> Result<VolumeId> {
        match self.id {
            ReplicaSetId::Volume(volume) => Ok(volume),
            ReplicaSetId::Group(group) => {
                Err(Error::new(ErrorKind::Internal, format!("group {} was chosen for a new blob", group.0)))
            }
        }
    }

    /// Returns the members that are being added.
    pub fn newcomers(&self) -> impl Iterator<Item = Member> {
        let new = newcomers(&self.holders, &self.target, self.data_shards > 0);
        new.map(|(position, node)| self.member(position, node))
    }

    /// Returns the members of the current code.
    pub fn members(&self) -> impl Iterator<Item = Member> {
        let holders = self.holders.iter().copied().enumerate();
        holders.map(|(position, node)| self.member(position, node)).chain(self.newcomers())
    }

    fn member(&self, position: usize, node: NodeId) -> Member {
        Member { node, shard: (self.data_shards > 0).then(|| self.shard_number(position as u8)) }
    }

    /// Returns all members that store something: those of the current code, and of the next one.
    pub fn all_members(&self) -> impl Iterator<Item = Member> {
        let next = self.recoding.next.iter().flat_map(|next| (next.first_shard..).zip(&next.target));
        self.members().chain(next.map(|(number, node)| Member { node: *node, shard: Some(number as u8) }))
    }

    /// Returns the shard numbers of all codes so far, and `None` for copies. They include those of a recoding that
    /// waits, because its earlier target may have computed shards.
    pub fn all_shard_numbers(&self) -> impl Iterator<Item = Option<u8>> {
        let last = match &self.recoding.next {
            Some(next) => Some((next.first_shard + next.width() - 1) as u8),
            None => self.members().filter_map(|member| member.shard).max(),
        };
        let had_copies = self.data_shards == 0 || self.recoding.is_sealed;
        last.into_iter().flat_map(|last| 0..=last).map(Some).chain(had_copies.then_some(None))
    }

    /// Returns the number under which the shard at this position of the code is stored.
    pub fn shard_number(&self, position: u8) -> u8 {
        self.recoding.first_shard as u8 + position
    }

    /// Returns the position of a stored shard in the current code, or `None` if it is not a shard of that code.
    pub fn shard_position(&self, part: BlobId) -> Option<u8> {
        let position = part.shard_number()?.checked_sub(self.recoding.first_shard as u8)?;
        (self.data_shards > 0 && usize::from(position) < self.holders.len()).then_some(position)
    }

    /// Returns whether `part` is a copy or shard of the current code.
    pub fn is_current_code(&self, part: BlobId) -> bool {
        if self.data_shards == 0 { part.shard_number().is_none() } else { self.shard_position(part).is_some() }
    }

    /// Returns the size of each copy or shard of a chunk.
    pub fn part_bytes(&self, chunk_bytes: u32) -> u32 {
        let pad = |bytes: u32, data_shards: &u16| bytes.next_multiple_of((*data_shards).into());
        erasure::shard_bytes(self.recoding.padded_for.iter().fold(chunk_bytes, pad), self.data_shards)
    }

    /// Fails once the volume is being recoded, because a body that is confirmed now might not get its new shards.
    pub fn check_unsealed(&self) -> Result<()> {
        if self.recoding.is_sealed {
            Err(Error::new(ErrorKind::Unavailable, format!("{:?} was sealed for recoding", self.id)))
        } else {
            Ok(())
        }
    }

    pub fn parity_shards(&self) -> usize {
        parity_shards(self.data_shards.into(), &self.holders)
    }

    pub fn contains(&self, node: NodeId) -> bool {
        self.members().any(|member| member.node == node)
    }

    /// Returns whether no other node has these bytes, or is getting them.
    pub fn is_sole_member(&self, node: NodeId) -> bool {
        self.members().map(|member| member.node).eq([node])
    }

    /// Returns on how many holders data must be durable before it is acknowledged: a majority of copies, or one more
    /// shard than is needed to restore it.
    pub fn write_quorum(&self) -> usize {
        match self.data_shards {
            0 => majority(self.holders.len()),
            data => usize::from(data) + 1,
        }
    }

    /// Returns how many holders it takes to read the data.
    pub fn read_quorum(&self) -> usize {
        self.data_shards.max(1).into()
    }

    /// Returns the IDs under which `node` should store its parts of a blob, in the current and the next code.
    pub fn parts_on(&self, node: NodeId, blob: BlobId) -> impl Iterator<Item = BlobId> {
        self.all_members().filter(move |member| member.node == node).map(move |member| member.part_of(blob))
    }

    /// Returns whether `part` is a part of a blob that `node` should have.
    pub fn expects_part_on(&self, node: NodeId, part: BlobId) -> bool {
        self.parts_on(node, part).any(|expected| expected == part)
    }

    /// Like `expects_part_on`, for the current code only.
    pub fn serves(&self, node: NodeId, part: BlobId) -> bool {
        self.is_current_code(part) && self.expects_part_on(node, part)
    }

    /// Returns on how many holders data must be missing to prove that it was deleted. A group's acknowledged data is on
    /// a majority of its voters. The holders of a volume also change after a disk was lost, so all of them are asked.
    pub fn absence_quorum(&self) -> usize {
        match self.id {
            ReplicaSetId::Group(_) => majority(self.holders.len()),
            ReplicaSetId::Volume(_) => self.holders.len(),
        }
    }
}

/// The replica sets of all groups and volumes as this node knows them, which may be out of date. Code that needs the
/// current state asks the groups. A clone shares the sets and indexes until they change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaMap {
    partitions: PartitionMap,
    groups: SharedMap<GroupId, Arc<ReplicaSet>>,
    volumes: SharedMap<VolumeId, VolumeEntry>,
    /// The groups and volumes in which each node is a member, of the current code or the next one.
    groups_by_node: SharedMap<NodeId, BTreeSet<GroupId>>,
    volumes_by_node: SharedMap<NodeId, BTreeSet<VolumeId>>,
    /// The volumes that accept new blobs in ascending order, keyed by their numbers of data and parity shards. There
    /// may be none.
    writable_volumes: Shared<BTreeMap<(u8, usize), Vec<VolumeId>>>,
    /// How many volumes each of these codes has, including those that accept no more blobs.
    volumes_of_code: BTreeMap<(u8, usize), usize>,
    /// The volumes of local tiers that accept new blobs. The two fields above leave out all volumes of tiers.
    writable_tier_volumes: Shared<BTreeSet<(TierId, VolumeId)>>,
    tiers: Arc<TiersRecord>,
    code_switches: usize,
    /// The volumes with blobs from before volumes existed, sorted by their owners.
    pre_volume_blobs: Shared<Vec<PreVolumeBlobs>>,
    /// Every node of the cluster, whether or not it has replicas.
    nodes: Shared<Vec<NodeId>>,
    /// The disks that the operator has set aside for groups, unless they have filled up.
    metadata_disks: Vec<NodeId>,
    /// The recorded kind of each disk.
    kinds: Shared<BTreeMap<NodeId, DiskKind>>,
    domains: FailureDomains,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct VolumeEntry {
    set: Arc<ReplicaSet>,
    holds: Holds,
    tier: Option<TierId>,
    /// Stored so that no write has to compute it.
    preferred_write_quorum: usize,
}

/// The volumes of the blobs that some owners had before there were volumes.
#[derive(Clone, Debug, PartialEq, Eq)]
struct PreVolumeBlobs {
    owners: RangeRecord,
    /// The volumes, indexed by their part number.
    volumes: Vec<VolumeId>,
}

pub type ReplicaMapWatch = watch::Receiver<Arc<ReplicaMap>>;

impl ReplicaMap {
    pub fn new(partitions: PartitionMap, groups: impl IntoIterator<Item = ReplicaSet>, nodes: Vec<NodeId>) -> Self {
        let mut map = Self {
            partitions,
            groups: SharedMap::default(),
            volumes: SharedMap::default(),
            groups_by_node: SharedMap::default(),
            volumes_by_node: SharedMap::default(),
            writable_volumes: Shared::default(),
            volumes_of_code: BTreeMap::new(),
            writable_tier_volumes: Shared::default(),
            tiers: Arc::default(),
            code_switches: 0,
            pre_volume_blobs: Shared::default(),
            nodes: nodes.into(),
            metadata_disks: Vec::new(),
            kinds: Shared::default(),
            domains: FailureDomains::default(),
        };
        for set in groups {
            if let ReplicaSetId::Group(group) = set.id {
                map.set_group(group, set);
            }
        }
        map
    }

    pub fn with_disk_kinds(self, kinds: impl Iterator<Item = (NodeId, DiskKind)>) -> Self {
        Self { kinds: kinds.collect(), ..self }
    }

    pub fn is_ssd(&self, node: NodeId) -> bool {
        matches!(self.kinds.get(&node), Some(DiskKind::Ssd | DiskKind::Metadata))
    }

    /// Returns how many hard disks a read of a whole blob needs. Hard disks are recorded only once there is an SSD, so
    /// until then disks without a record are assumed to be of this node's kind.
    pub fn seeks_to_read(&self, set: &ReplicaSet, is_local_rotational: bool) -> usize {
        let others_rotate = is_local_rotational && !self.kinds.values().any(|kind| *kind == DiskKind::Ssd);
        let is_rotational = |node: NodeId| self.kinds.get(&node).map_or(others_rotate, |kind| *kind == DiskKind::Hdd);
        set.holders.iter().take(set.read_quorum()).filter(|node| is_rotational(**node)).count()
    }

    pub fn with_metadata_disks(self, metadata_disks: Vec<NodeId>) -> Self {
        Self { metadata_disks, ..self }
    }

    pub fn metadata_disks(&self) -> &[NodeId] {
        &self.metadata_disks
    }

    pub fn with_failure_domains(mut self, domains: FailureDomains) -> Self {
        for entry in self.volumes.values_mut() {
            entry.preferred_write_quorum = domains.preferred_write_quorum(&entry.set);
        }
        Self { domains, ..self }
    }

    pub fn domains(&self) -> &FailureDomains {
        &self.domains
    }

    /// Returns on how many holders data should be durable before it is acknowledged, as long as they are healthy. It
    /// then survives every loss that the cluster tolerates.
    pub fn preferred_write_quorum(&self, set: &ReplicaSet) -> usize {
        let own = match set.id {
            ReplicaSetId::Volume(volume) => self.volumes.get(&volume).filter(|own| std::ptr::eq(&*own.set, set)),
            ReplicaSetId::Group(_) => None,
        };
        own.map_or_else(|| self.domains.preferred_write_quorum(set), |own| own.preferred_write_quorum)
    }

    /// Adds or replaces the volumes.
    pub fn with_volumes<'a>(mut self, volumes: impl IntoIterator<Item = &'a VolumeRecord>) -> Self {
        for record in volumes {
            self.set_volume(record, true);
        }
        self.index_pre_volume_blobs();
        self
    }

    /// Removes all volumes. Unlike in a new cluster, uploads do not wait for volumes with copies afterwards.
    #[cfg(test)]
    pub fn without_volumes(self) -> Self {
        Self {
            volumes: SharedMap::default(),
            volumes_by_node: SharedMap::default(),
            writable_volumes: BTreeMap::from([((0, 0), Vec::new())]).into(),
            volumes_of_code: BTreeMap::new(),
            code_switches: 0,
            pre_volume_blobs: Shared::default(),
            ..self
        }
    }

    /// Returns `false` until the cluster has created its first volumes with copies. Those with shards may come earlier,
    /// but do not take blobs of every size.
    pub fn has_first_volumes(&self) -> bool {
        self.writable_volumes.contains_key(&(0, 0))
    }

    /// Restricts new blobs to the volumes for which `accepts_new_blobs` is true.
    pub fn with_new_blobs_in(mut self, accepts_new_blobs: impl Fn(VolumeId) -> bool) -> Self {
        self.writable_volumes.values_mut().for_each(|volumes| volumes.retain(|volume| accepts_new_blobs(*volume)));
        self.writable_tier_volumes.retain(|(_, volume)| accepts_new_blobs(*volume));
        self
    }

    pub fn group_of(&self, owner: OwnerKey) -> GroupId {
        self.partitions.group_of(owner)
    }

    /// Returns the volume of a blob, or `None` if its bytes are with the group of its owner.
    pub fn volume_of(&self, blob: BlobId) -> Option<VolumeId> {
        blob.volume().or_else(|| {
            let old = self.pre_volume_blobs_of(blob.owner())?;
            old.volumes.get(usize::from(old_part(blob.spread_hash(), old.volumes.len() as u16))).copied()
        })
    }

    /// Returns whether `volume_of` may return this volume for a blob whose ID does not name it.
    pub fn holds_pre_volume_blobs(&self, volume: VolumeId) -> bool {
        self.volumes.get(&volume).is_some_and(|entry| entry.holds != Holds::New)
    }

    fn pre_volume_blobs_of(&self, owner: OwnerKey) -> Option<&PreVolumeBlobs> {
        let after = self.pre_volume_blobs.partition_point(|old| old.owners.first <= owner);
        self.pre_volume_blobs.get(after.checked_sub(1)?).filter(|old| old.owners.contains(owner))
    }

    /// Returns whether all bytes of the group's owners are in volumes, except small ones in its records.
    pub fn is_in_volumes(&self, group: GroupId) -> bool {
        let range = self.partitions.range_of(group);
        range.is_some_and(|range| self.pre_volume_blobs_of(range.first).is_some())
    }

    /// Returns the nodes that have the chunks of a blob.
    pub fn set_for_blob(&self, blob: BlobId) -> Result<Arc<ReplicaSet>> {
        match self.volume_of(blob) {
            Some(volume) => self.set_for_volume(volume),
            None => self.set_for_owner(blob.owner()),
        }
    }

    pub fn set_for_owner(&self, owner: OwnerKey) -> Result<Arc<ReplicaSet>> {
        self.set_for_group(self.group_of(owner))
    }

    pub fn set_for_group(&self, group: GroupId) -> Result<Arc<ReplicaSet>> {
        self.set_by_id(ReplicaSetId::Group(group))
    }

    pub fn set_for_volume(&self, volume: VolumeId) -> Result<Arc<ReplicaSet>> {
        self.set_by_id(ReplicaSetId::Volume(volume))
    }

    pub fn set_by_id(&self, id: ReplicaSetId) -> Result<Arc<ReplicaSet>> {
        let set = match id {
            ReplicaSetId::Group(group) => self.groups.get(&group),
            ReplicaSetId::Volume(volume) => self.volumes.get(&volume).map(|entry| &entry.set),
        };
        let unknown = || Error::new(ErrorKind::Unavailable, format!("the replicas of {id:?} are not known"));
        set.cloned().ok_or_else(unknown)
    }

    /// Returns the owners of a group, as the first and last key of each range.
    pub fn owners_of(&self, group: GroupId) -> Vec<(OwnerKey, OwnerKey)> {
        self.partitions.ranges_of(group).collect()
    }

    pub fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.groups.keys().copied()
    }

    /// Returns the groups of which `node` is a replica.
    pub fn groups_on(&self, node: NodeId) -> Vec<GroupId> {
        self.groups_by_node.get(&node).into_iter().flatten().copied().collect()
    }

    pub fn volumes(&self) -> impl Iterator<Item = (VolumeId, &Arc<ReplicaSet>)> {
        self.volumes.iter().map(|(volume, entry)| (*volume, &entry.set))
    }

    /// Returns the volumes in which `node` is a member, of the current code or the next one.
    pub fn volumes_on(&self, node: NodeId) -> impl Iterator<Item = (VolumeId, &Arc<ReplicaSet>)> {
        let own = self.volumes_by_node.get(&node).into_iter().flatten();
        own.filter_map(|volume| Some((*volume, &self.volumes.get(volume)?.set)))
    }

    pub fn last_volume(&self) -> Option<VolumeId> {
        self.volumes.last_key()
    }

    /// Returns a number that rises whenever a volume switches its code.
    pub fn code_switch_count(&self) -> usize {
        self.code_switches
    }

    /// Returns the volumes that take new blobs, by their numbers of data and parity shards. Both are 0 for copies.
    pub fn new_volumes(&self) -> &BTreeMap<(u8, usize), Vec<VolumeId>> {
        &self.writable_volumes
    }

    pub fn with_tiers(self, tiers: Arc<TiersRecord>) -> Self {
        Self { tiers, ..self }
    }

    pub fn tiers(&self) -> &Arc<TiersRecord> {
        &self.tiers
    }

    /// Returns the tier in which a blob lies, or `None` if its volume is an ordinary one or is not known.
    pub fn tier_of(&self, blob: BlobId) -> Option<TierId> {
        TierId::from_remote_blob(blob).or_else(|| self.volumes.get(&blob.volume()?)?.tier)
    }

    /// Returns the volumes of a local tier that take new blobs.
    pub fn new_volumes_of_tier(&self, tier: TierId) -> impl Iterator<Item = VolumeId> {
        self.writable_tier_volumes.range((tier, VolumeId(0))..=(tier, VolumeId::MAX)).map(|(_, volume)| *volume)
    }

    pub fn nodes(&self) -> &[NodeId] {
        &self.nodes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::volume::recoding::NextCode;

    fn record(volume: u32, holders: &[u64], holds: Holds) -> VolumeRecord {
        let holders: Vec<NodeId> = holders.iter().copied().map(NodeId).collect();
        VolumeRecord { holds, ..VolumeRecord::settled(VolumeId(volume), holders, 0) }
    }

    #[test]
    fn each_holder_has_the_shard_of_its_place() {
        let record = VolumeRecord { data_shards: 2, ..record(1, &[5, 6, 7, 8], Holds::New) };
        let set = ReplicaSet::from(&VolumeRecord { target: [5, 9, 7, 8].map(NodeId).into(), ..record });
        let blob = BlobId::in_volume(OwnerKey(5), 1, VolumeId(1), 5);
        let parts = |set: &ReplicaSet, node| set.parts_on(NodeId(node), blob.shard(3)).collect::<Vec<_>>();
        let of_nodes = [5, 6, 7, 8, 9, 1].map(|node| parts(&set, node));
        let shard = |number| vec![blob.shard(number)];
        assert_eq!((of_nodes, set.write_quorum()), ([shard(0), shard(1), shard(2), shard(3), shard(1), vec![]], 3));
        // Node 5 has one shard, and is getting another one.
        let set = ReplicaSet { target: [5, 6, 5, 8].map(NodeId).into(), ..set };
        assert_eq!((parts(&set, 5), parts(&set, 7)), (vec![blob.shard(0), blob.shard(2)], shard(2)));
        assert!(set.newcomers().eq([Member { node: NodeId(5), shard: Some(2) }]));
        assert!(set.expects_part_on(NodeId(5), blob.shard(2)) && !set.expects_part_on(NodeId(5), blob.shard(1)));
    }

    /// The sweep frees only shards whose numbers it knows.
    #[test]
    fn the_shards_of_a_recoding_that_has_lost_its_target_are_known() {
        let (target, finished) = Default::default();
        let next = NextCode { data_shards: 2, parity_shards: 1, first_shard: 4, target, target_step: 0, finished };
        let recoding = Some(Recoding { next: Some(next), ..Recoding::default() });
        let set = ReplicaSet::from(&VolumeRecord { data_shards: 3, recoding, ..record(1, &[1, 2, 3, 4], Holds::New) });
        assert!(set.all_shard_numbers().eq((0..7).map(Some)));
    }

    #[test]
    fn this_disk_stands_for_those_without_a_record_until_an_ssd_has_one() {
        use DiskKind::{Hdd, Metadata, Ssd};
        let set = ReplicaSet::from(&VolumeRecord { data_shards: 2, ..record(1, &[1, 2, 3], Holds::New) });
        let seeks = |kinds: &[(u64, DiskKind)]| {
            let kinds = kinds.iter().map(|(node, kind)| (NodeId(*node), *kind));
            let map = ReplicaMap::new(PartitionMap::even(1), [], Vec::new()).with_disk_kinds(kinds);
            [false, true].map(|is_local_rotational| map.seeks_to_read(&set, is_local_rotational))
        };
        assert_eq!([seeks(&[]), seeks(&[(4, Metadata)]), seeks(&[(4, Ssd)])], [[0, 2], [0, 2], [0, 0]]);
        assert_eq!(seeks(&[(1, Hdd), (2, Ssd), (3, Hdd)]), [1, 1], "parity is not read");
    }

    #[test]
    fn new_blobs_name_their_volume_and_old_ones_are_found_by_owner_and_part() {
        let owners = |first, last| RangeRecord { first: OwnerKey(first), last: OwnerKey(last) };
        let half = 1 << 63;
        let upper = owners(half, u64::MAX);
        let of_group = |group| ReplicaSet {
            id: ReplicaSetId::Group(GroupId(group)),
            holders: vec![NodeId(9)],
            target: vec![NodeId(9)],
            data_shards: 0,
            recoding: Recoding::default(),
            step: 0,
        };
        let map = ReplicaMap::new(PartitionMap::even(2), [of_group(1), of_group(2)], Vec::new()).with_volumes(&[
            record(1, &[1, 2], Holds::New),
            record(2, &[3], Holds::Old { owners: upper, part: 0, parts: 2 }),
            record(3, &[4], Holds::Old { owners: upper, part: 1, parts: 2 }),
        ]);
        let nodes =
            |blob| map.set_for_blob(blob).expect("is known").holders.iter().map(|node| node.0).collect::<Vec<_>>();
        assert_eq!(nodes(BlobId::in_volume(OwnerKey(half), 1, VolumeId(1), 5)), [1, 2]);
        assert_eq!(nodes(BlobId::new(OwnerKey(5), 1, 5)), [9], "with the group still");
        let old: std::collections::BTreeSet<Vec<u64>> =
            (0..50).map(|random| nodes(BlobId::new(OwnerKey(half + 7), 1, random))).collect();
        assert_eq!(old.into_iter().collect::<Vec<_>>(), [[3], [4]]);
        assert_eq!([1, 2].map(|group| map.is_in_volumes(GroupId(group))), [false, true]);
        assert!(map.set_for_blob(BlobId::in_volume(OwnerKey(1), 1, VolumeId(7), 5)).is_err(), "not heard of yet");
    }
}
