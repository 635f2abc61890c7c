//! Says how many disks and hosts may fail at this moment, what is being copied, and how much more users can store. Pure.
//! Does not own: who is up, and how much room a disk has (arguments).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::client::placement::Placement;
use crate::data::{Code, Incoming, Room};
use crate::id::{HostId, NodeId};
use crate::metadata::membership::groups::majority;
use crate::metadata::membership::{HOSTS_MIN, NodeState};
use crate::metadata::volume::{Holds, VolumeRecord, units_missing};
use crate::placement::takes_new_blobs;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Safety {
    /// How many disks may fail at once, whichever they are, so that everything can still be read and changed.
    pub disks_may_fail: u64,
    /// The same for hosts.
    pub hosts_may_fail: u64,
    /// Volumes that are being copied to other disks, and about how many bytes are left.
    pub volumes_moving: u64,
    pub bytes_moving: u64,
    /// About how long the disk with the most to fetch needs, at the rate of repairs.
    pub seconds_left: u64,
    /// How many more disks or hosts must be up, so that shards can leave those that are lost or being emptied.
    pub units_missing: u64,
    /// Volumes of which no disk is up. Their data cannot be read.
    pub volumes_away: u64,
    /// The bytes that users can still store in large bodies.
    pub room_bytes: u64,
    /// How these bodies are stored.
    pub layout: Layout,
    /// The data shards of the operator's code, if bodies do not get it at the moment.
    pub unused_data_shards: Option<u8>,
}

/// `data` of `width` seats have the bytes themselves, the others copies or parity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Layout {
    pub data: u64,
    pub width: u64,
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.data, self.width) {
            (0 | 1, 1) => f.write_str("1 copy"),
            (0 | 1, copies) => write!(f, "{copies} copies"),
            (data, width) => write!(f, "{data}+{} shards", width - data),
        }
    }
}

/// The settings of this node that the estimates depend on.
#[derive(Clone, Copy, Debug)]
pub struct SafetyOptions {
    pub code: Code,
    pub repair_bytes_per_second: u64,
}

impl Safety {
    pub fn of(
        placement: &Placement,
        options: SafetyOptions,
        is_up: impl Fn(NodeId) -> bool,
        room: impl Fn(NodeId) -> Option<Room>,
    ) -> Self {
        let host_of = |node: &NodeId| placement.nodes.get(node).map_or(HostId::begun_by(*node), |record| record.host);
        let up = |nodes: &[NodeId]| nodes.iter().copied().filter(|node| is_up(*node)).collect::<Vec<NodeId>>();
        // One copy of a volume is enough to read it, and a group needs a majority of its voters. Of two voters, which are
        // the disks of one process, the other one takes over.
        let needed = |voters: usize| if voters == 2 { 1 } else { majority(voters) };
        let volumes =
            placement.volumes.values().map(|volume| (up(&volume.seats), usize::from(volume.data_shards).max(1)));
        let groups = placement.groups.values().map(|group| (up(&group.voters), needed(group.voters.len())));
        let (mut disks, mut hosts) = (u64::MAX, u64::MAX);
        for (up, needed) in volumes.chain(groups) {
            disks = disks.min(spare(&up, needed, |node| *node));
            hosts = hosts.min(spare(&up, needed, host_of));
        }
        let rooms = placement.nodes.keys().filter(|node| is_up(**node)).filter_map(|node| Some((*node, room(*node)?)));
        let rooms: BTreeMap<NodeId, Room> = rooms.collect();
        let to_fetch = bytes_to_fetch(placement, &rooms);
        let (layout, room_bytes) = room_for_users(placement, options.code, &is_up, &rooms);
        let is_away = |volume: &&VolumeRecord| up(&volume.seats).len() < usize::from(volume.data_shards).max(1);
        let volumes_away = placement.volumes.values().filter(is_away).count() as u64;
        Self {
            disks_may_fail: if disks == u64::MAX { 0 } else { disks },
            hosts_may_fail: if hosts == u64::MAX { 0 } else { hosts },
            volumes_moving: placement.volumes.values().filter(|volume| !volume.is_settled()).count() as u64,
            bytes_moving: to_fetch.iter().sum(),
            seconds_left: to_fetch
                .iter()
                .max()
                .map_or(0, |bytes| bytes.div_ceil(options.repair_bytes_per_second.max(1))),
            units_missing: units_missing(placement.nodes.values(), placement.volumes.values(), &is_up),
            volumes_away,
            room_bytes,
            layout,
            unused_data_shards: match options.code {
                Code::Shards(data) if layout.data != u64::from(data) => Some(data),
                _ => None,
            },
        }
    }
}

/// Returns how many disks or hosts (`unit_of`) may fail, whichever they are, so that `needed` of these seats are left.
/// A disk may have two seats.
fn spare<Unit: Ord>(up: &[NodeId], needed: usize, unit_of: impl Fn(&NodeId) -> Unit) -> u64 {
    let mut by_unit: BTreeMap<Unit, usize> = BTreeMap::new();
    up.iter().for_each(|node| *by_unit.entry(unit_of(node)).or_default() += 1);
    let mut largest_first: Vec<usize> = by_unit.into_values().collect();
    largest_first.sort_unstable_by(|one, other| other.cmp(one));
    let mut left = up.len();
    let is_spare = |seats: &usize| {
        left = left.saturating_sub(*seats);
        left >= needed
    };
    largest_first.into_iter().take_while(is_spare).count() as u64
}

/// Returns what each disk that is getting seats has left to fetch. A seat that it has not counted yet is taken to be of
/// average size.
fn bytes_to_fetch(placement: &Placement, rooms: &BTreeMap<NodeId, Room>) -> Vec<u64> {
    let volumes = || placement.volumes.values();
    let seats = volumes().flat_map(|volume| &volume.seats).filter(|node| rooms.contains_key(node)).count() as u64;
    let average = rooms.values().map(|room| room.used_bytes).sum::<u64>() / seats.max(1);
    let mut new_seats: BTreeMap<NodeId, u64> = BTreeMap::new();
    volumes().flat_map(VolumeRecord::newcomers).for_each(|node| *new_seats.entry(node).or_default() += 1);
    let left = |(node, seats): (NodeId, u64)| {
        let counted: Incoming = rooms.get(&node).map(|room| room.incoming).unwrap_or_default();
        counted.bytes + seats.saturating_sub(counted.seats) * average
    };
    new_seats.into_iter().map(left).collect()
}

/// Returns how a large body is stored at the moment (`volume_choice`), and how many bytes of such bodies fit.
fn room_for_users(
    placement: &Placement,
    code: Code,
    is_up: impl Fn(NodeId) -> bool,
    rooms: &BTreeMap<NodeId, Room>,
) -> (Layout, u64) {
    let takes_blobs = takes_new_blobs(placement);
    let open = || placement.volumes.values().filter(|volume| volume.holds == Holds::New && takes_blobs(volume));
    let layout = |volume: &VolumeRecord| {
        let up = volume.seats.iter().filter(|node| is_up(**node)).count();
        let needed =
            if volume.data_shards > 0 { usize::from(volume.data_shards) + 1 } else { majority(volume.seats.len()) };
        let is_chosen = up >= needed && volume.data_shards <= code.data_shards_max().into();
        is_chosen.then_some(Layout { data: volume.data_shards.max(1).into(), width: up as u64 })
    };
    // Before there are volumes, the bytes lie with the groups.
    let voters = placement.groups.values().map(|group| group.voters.len() as u64).min().unwrap_or(1);
    let layout = open().filter_map(layout).max().unwrap_or(Layout { data: 1, width: voters });
    let seated: BTreeSet<NodeId> = open().flat_map(|volume| volume.target.iter().copied()).collect();
    let members = || placement.nodes.values().filter(|record| record.state != NodeState::Removed);
    let by_host = members().map(|record| record.host).collect::<BTreeSet<HostId>>().len() >= HOSTS_MIN;
    let mut free: BTreeMap<u64, u64> = BTreeMap::new();
    for record in members().filter(|record| record.state == NodeState::Active) {
        let is_used = seated.is_empty() || seated.contains(&record.node);
        let room = rooms.get(&record.node).filter(|room| room.takes_objects && is_used);
        *free.entry(if by_host { record.host.0 } else { record.node.0 }).or_default() +=
            room.map_or(0, |room| room.free_bytes);
    }
    (layout, layout.data * room_of_each_seat(free.into_values().collect(), layout.width))
}

/// Each byte needs room on `width` disks or hosts, so what one of them has beyond the others cannot all be used.
fn room_of_each_seat(mut free: Vec<u64>, width: u64) -> u64 {
    free.sort_unstable_by(|one, other| other.cmp(one));
    let without = |largest: u64| free.iter().skip(largest as usize).sum::<u64>() / (width - largest);
    (0..width).map(without).min().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{GroupId, VolumeId};
    use crate::metadata::membership::partition_map::PartitionMap;
    use crate::metadata::membership::{GroupRecord, NodeRecord};
    use crate::metadata::volume::Holds;

    const OPTIONS: SafetyOptions = SafetyOptions { code: Code::Auto, repair_bytes_per_second: 10 };

    /// Returns four disks. The first two are on one host, and the others on hosts of their own.
    fn placement(volumes: &[&[u64]], voters: &[u64]) -> Placement {
        let nodes = |numbers: &[u64]| numbers.iter().copied().map(NodeId).collect::<Vec<_>>();
        let mut placement = Placement::alone(PartitionMap::even(1), NodeId(1));
        placement.groups = [(GroupId(1), GroupRecord::settled(GroupId(1), nodes(voters)))].into();
        for (number, seats) in (1..).zip(volumes) {
            let (volume, seats) = (VolumeId(number), nodes(seats));
            placement.volumes.insert(
                volume,
                VolumeRecord { volume, target: seats.clone(), seats, step: 1, holds: Holds::New, data_shards: 0 },
            );
        }
        for node in 1..=4 {
            let record = NodeRecord {
                host: HostId(if node < 3 { 1 } else { node }),
                ..crate::testing::node_record(NodeId(node))
            };
            placement.nodes.insert(NodeId(node), record);
        }
        placement
    }

    fn room(free_bytes: u64, used_bytes: u64, (seats, bytes): (u64, u64)) -> Option<Room> {
        Some(Room {
            free_bytes,
            used_bytes,
            total_bytes: 1000,
            takes_objects: true,
            incoming: Incoming { seats, bytes },
        })
    }

    fn safety(volumes: &[&[u64]], voters: &[u64], down: &[u64]) -> Safety {
        Safety::of(&placement(volumes, voters), OPTIONS, |node| !down.contains(&node.0), |_| room(10, 0, (0, 0)))
    }

    #[test]
    fn the_weakest_volume_or_group_decides() {
        let may_fail = |safety: Safety| (safety.disks_may_fail, safety.hosts_may_fail, safety.volumes_away);
        assert_eq!(may_fail(safety(&[&[1, 3], &[3, 4]], &[1, 3, 4], &[])), (1, 1, 0));
        assert_eq!(may_fail(safety(&[&[1, 2], &[3, 4]], &[1, 3, 4], &[])), (1, 0, 0), "disks of one host");
        assert_eq!(may_fail(safety(&[&[1, 3], &[3, 4]], &[1], &[])), (0, 0, 0), "the names have one copy");
        assert_eq!(may_fail(safety(&[&[1, 2]], &[1, 2], &[])), (1, 0, 0), "two disks of one host");
        assert_eq!(may_fail(safety(&[&[1, 3], &[3, 4]], &[1, 3, 4], &[4])), (0, 0, 0), "one has failed");
        assert_eq!(may_fail(safety(&[&[1], &[4]], &[1, 2, 3], &[4])), (0, 0, 1));
    }

    #[test]
    fn a_disk_with_two_shards_counts_for_both() {
        let node = |node: &u64| NodeId(*node);
        let may_fail = |seats: &[u64], needed| {
            let seats: Vec<NodeId> = seats.iter().map(node).collect();
            let host_of = |node: &NodeId| node.0 / 10;
            (spare(&seats, needed, |node| *node), spare(&seats, needed, host_of))
        };
        assert_eq!(may_fail(&[10, 20, 30, 40, 50, 60, 70], 5), (2, 2));
        assert_eq!(may_fail(&[10, 10, 20, 20, 30, 30, 40], 5), (1, 1));
        assert_eq!(may_fail(&[10, 11, 20, 21, 30, 31, 40], 5), (2, 1), "two disks of each host");
        assert_eq!(may_fail(&[10, 10, 20, 20, 30], 5), (0, 0), "two are lost");
    }

    #[test]
    fn a_disk_that_is_larger_than_the_others_cannot_be_filled() {
        let room = |free: &[u64], width| room_of_each_seat(free.to_vec(), width);
        assert_eq!((room(&[10, 10, 10, 10], 2), room(&[10, 10, 100], 2), room(&[10, 20], 1)), (20, 20, 30));
        assert_eq!((room(&[10, 10, 10], 3), room(&[10, 10, 10, 100], 3), room(&[10], 2), room(&[], 2)), (10, 15, 0, 0));
    }

    #[test]
    fn room_is_counted_in_the_code_of_large_bodies() {
        let mut placement = placement(&[&[1, 2], &[3, 4], &[1, 2, 3, 4]], &[1, 2, 3]);
        placement.nodes.values_mut().for_each(|record| record.host = HostId(1));
        placement.volumes.get_mut(&VolumeId(3)).unwrap().data_shards = 2;
        let of = |code, down: &[u64]| {
            let is_up = |node: NodeId| !down.contains(&node.0);
            let safety = Safety::of(&placement, SafetyOptions { code, ..OPTIONS }, is_up, |_| room(90, 0, (0, 0)));
            (safety.layout.data, safety.layout.width, safety.room_bytes)
        };
        assert_eq!(of(Code::Auto, &[]), (2, 4, 180));
        assert_eq!(of(Code::Auto, &[4]), (2, 3, 180), "three shards are enough for a write");
        assert_eq!(of(Code::Copies, &[4]), (1, 2, 135));
    }

    #[test]
    fn the_disks_of_a_host_are_one_place_and_a_disk_without_seats_is_none() {
        let of = |volumes: &[&[u64]]| safety(volumes, &[1, 3, 4], &[]).room_bytes;
        assert_eq!((of(&[&[1, 3, 4], &[2, 3, 4]]), of(&[&[1, 3], &[2, 4]]), of(&[&[1, 3]])), (10, 20, 10));
    }

    #[test]
    fn a_rebuild_takes_as_long_as_its_busiest_disk() {
        // Disk 4 is lost. The others have 100 bytes each; disk 1 gets two more seats, and disk 2 one.
        let mut placement = placement(&[&[1, 4], &[2, 4], &[3, 4]], &[1, 2, 3]);
        for (volume, newcomer) in placement.volumes.values_mut().zip([2, 1, 1]) {
            volume.target[1] = NodeId(newcomer);
        }
        let left = |counted: [(u64, u64); 3]| {
            let room = |node: NodeId| counted.get(node.0 as usize - 1).and_then(|counted| room(0, 100, *counted));
            let safety = Safety::of(&placement, OPTIONS, |node| node.0 < 4, room);
            (safety.bytes_moving, safety.seconds_left)
        };
        assert_eq!(left([(0, 0); 3]), (300, 20), "nothing is counted yet");
        assert_eq!(left([(1, 900), (1, 20), (0, 0)]), (1020, 100), "a volume is far larger than the average");
        assert_eq!(left([(2, 0), (1, 0), (0, 0)]), (0, 0));
    }
}
