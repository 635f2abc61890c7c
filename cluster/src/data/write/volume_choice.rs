//! Chooses the volume of a new blob. The code is pure, and the caller supplies the random numbers.
//!
//! Invariant: a volume is chosen only if a write quorum of its holders is up, and enough of these have space for the
//! failures to tolerate. A volume whose holders can all take the blob is preferred.

use std::cmp::Reverse;
use std::sync::Arc;

use onggi_types::layout::Code;

use crate::data::disks::free_space::DiskSpace;
use crate::data::replica_map::{ReplicaMap, ReplicaSet};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{NodeId, VolumeId};
use crate::metadata::tier::{TierId, TierLocation};

/// How many volumes are sampled at random before all of them are examined.
const RANDOM_SAMPLES: usize = 8;

/// Returns whether a disk is up, and its last known free space.
pub type DiskStatusFn<'a> = &'a dyn Fn(NodeId) -> (bool, Option<DiskSpace>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fitness {
    /// Too many holders are down.
    Down,
    /// Too many disks are full.
    Full,
    /// Only one host of a mirror would have the blob, until the other one has joined the placement.
    SingleCopy { free_bytes: u64 },
    /// So many holders are down that the blob would survive fewer losses than it should, until it is repaired.
    Degraded { free_bytes: u64 },
    /// The blob gets its full protection, but some holders cannot take it now, or the volume is moving.
    Partial { free_bytes: u64 },
    /// All holders can take the blob. `free_bytes` is that of the fullest disk.
    Healthy { free_bytes: u64 },
}

/// Returns the volume for a new blob, with at most `shards_max` data shards. It takes the best code in which the blob
/// gets its full protection, otherwise the best code that can be written at all, and otherwise copies. `code` is the
/// operator's setting, and `random` must return independent random numbers.
pub fn choose(
    map: &ReplicaMap,
    code: Code,
    shards_max: u64,
    disk_status: DiskStatusFn<'_>,
    mut random: impl FnMut() -> u64,
) -> Result<Arc<ReplicaSet>> {
    let mut codes: Vec<_> =
        map.new_volumes().iter().filter(|((data, _), _)| (1..=shards_max).contains(&u64::from(*data))).collect();
    codes.sort_by_key(|(shards, _)| rank(code, **shards));
    let mut degraded = None;
    let mut error = no_volume();
    for (_, volumes) in codes {
        match choose_among(map, volumes, disk_status, &mut random) {
            Ok((Fitness::Degraded { .. }, set)) => degraded = degraded.or(Some(set)),
            Ok((_, set)) => return Ok(set),
            Err(refusal) => error = refusal,
        }
    }
    match (degraded, map.new_volumes().get(&(0, 0))) {
        (Some(set), _) => Ok(set),
        (None, Some(copies)) => choose_among(map, copies, disk_status, &mut random).map(|(_, set)| set),
        (None, None) => Err(error),
    }
}

/// Returns a volume of a local tier. A blob that is large enough for the tier's code gets no copies instead, because it
/// would keep them.
pub fn choose_in_tier(
    map: &ReplicaMap,
    tier: TierId,
    shards_max: u64,
    disk_status: DiskStatusFn<'_>,
    mut random: impl FnMut() -> u64,
) -> Result<Arc<ReplicaSet>> {
    let Some(TierLocation::Local { data_shards, .. }) = map.tiers().by_id(tier).map(|tier| tier.location) else {
        return Err(no_volume());
    };
    let has_shards = data_shards > 0 && u64::from(data_shards) <= shards_max;
    let fits = |volume: &VolumeId| map.set_for_volume(*volume).is_ok_and(|set| (set.data_shards > 0) == has_shards);
    let volumes: Vec<VolumeId> = map.new_volumes_of_tier(tier).filter(fits).collect();
    choose_among(map, &volumes, disk_status, &mut random).map(|(_, set)| set)
}

/// Returns a key that sorts erasure codes, the best first: the operator's code, then codes with at least its parity,
/// then the cheapest, and then the widest. `data` must not be 0.
fn rank(code: Code, (data, parity): (u8, usize)) -> (bool, bool, usize, Reverse<u8>) {
    let (wanted_data, wanted_parity) = match code {
        Code::Shards { data, parity } => (Some(data), usize::from(parity)),
        Code::Parity(parity) => (None, usize::from(parity)),
        Code::Auto | Code::Copies => (None, 0),
    };
    let is_wanted = wanted_data == Some(data) && wanted_parity == parity;
    let overhead_per_mille = 1000 * parity / usize::from(data);
    (!is_wanted, parity < wanted_parity, overhead_per_mille, Reverse(data))
}

/// Returns the volume for a body that could also be stored inline in its owner's group, or `None` if inline is better.
/// `group` has the members of that group. The body goes to a volume if a disk of the group is more than half full, and
/// a disk of the volume has more than twice as much free space. So most bodies need only one sync, and one user can
/// still fill all disks.
pub fn choose_for_small(
    map: &ReplicaMap,
    group: &ReplicaSet,
    disk_status: DiskStatusFn<'_>,
    mut random: impl FnMut() -> u64,
) -> Option<Arc<ReplicaSet>> {
    let space = |node: &NodeId| match disk_status(*node) {
        (true, space) => space,
        (false, _) => None,
    };
    let limiting = group.holders.iter().filter(|node| !keeps_small_bodies(map, **node, disk_status));
    let fullest = limiting.filter_map(space).min_by_key(|space| space.free_bytes)?;
    if fullest.free_bytes > fullest.total_bytes / 2 {
        return None;
    }
    let volumes = map.new_volumes().get(&(0, 0)).filter(|volumes| !volumes.is_empty())?;
    let is_better = |set: &Arc<ReplicaSet>| {
        set.holders.iter().filter_map(space).any(|space| space.free_bytes > fullest.free_bytes.saturating_mul(2))
            && matches!(fitness(map, set, disk_status), Fitness::Healthy { .. })
    };
    let draws = (0..RANDOM_SAMPLES).map(|_| volumes[(random() % volumes.len() as u64) as usize]);
    let drawn = draws.filter_map(|volume| map.set_for_volume(volume).ok()).find(is_better);
    match drawn {
        // The group may refuse the body, so any volume will do.
        None if !fullest.takes_objects => choose_among(map, volumes, disk_status, &mut random).ok().map(|(_, set)| set),
        drawn => drawn,
    }
}

/// Returns whether `node` is a metadata disk that still stores small bodies. They are what such a disk is for, so it
/// takes them until only a quarter of it is left for other metadata.
pub fn keeps_small_bodies(map: &ReplicaMap, node: NodeId, disk_status: DiskStatusFn<'_>) -> bool {
    map.metadata_disks().contains(&node)
        && disk_status(node).1.is_some_and(|space| space.free_bytes > space.total_bytes / 4)
}

fn no_volume() -> Error {
    Error::new(ErrorKind::Unavailable, "no volume takes data")
}

fn choose_among(
    map: &ReplicaMap,
    volumes: &[VolumeId],
    disk_status: DiskStatusFn<'_>,
    random: &mut impl FnMut() -> u64,
) -> Result<(Fitness, Arc<ReplicaSet>)> {
    if volumes.is_empty() {
        return Err(no_volume());
    }
    let mut draw = |volumes: &[VolumeId]| volumes[(random() % volumes.len() as u64) as usize];
    // The better of two random ones keeps the disks evenly full, without all writers going to the emptiest.
    let mut found: Vec<(Fitness, Arc<ReplicaSet>)> = Vec::with_capacity(2);
    for _ in 0..RANDOM_SAMPLES {
        let set = map.set_for_volume(draw(volumes))?;
        let fitness = fitness(map, &set, disk_status);
        if matches!(fitness, Fitness::Healthy { .. }) {
            found.push((fitness, set));
        }
        if found.len() == 2 {
            break;
        }
    }
    if let Some(better) = found.into_iter().max_by_key(|(fitness, _)| *fitness) {
        return Ok(better);
    }
    let all = volumes.iter().filter_map(|volume| map.set_for_volume(*volume).ok());
    let best = all.map(|set| (fitness(map, &set, disk_status), set)).max_by_key(|(fitness, _)| *fitness);
    match best {
        Some((Fitness::Full, _)) => Err(Error::new(ErrorKind::Full, "all disks are full")),
        Some((Fitness::Down, _)) | None => {
            Err(Error::new(ErrorKind::Unavailable, "too many disks are down: no volume can take data"))
        }
        Some(best) => Ok(best),
    }
}

fn fitness(map: &ReplicaMap, set: &ReplicaSet, disk_status: DiskStatusFn<'_>) -> Fitness {
    let holders: Vec<(bool, Option<DiskSpace>)> = set.holders.iter().map(|node| disk_status(*node)).collect();
    let needed = set.write_quorum();
    let up = holders.iter().filter(|(is_up, _)| *is_up);
    // A node that was not asked yet probably has space.
    let free = |space: &Option<DiskSpace>| match space {
        Some(space) if !space.takes_objects => None,
        Some(space) => Some(space.free_bytes),
        None => Some(0),
    };
    let writable: Vec<u64> = up.clone().filter_map(|(_, space)| free(space)).collect();
    let preferred_quorum = map.preferred_write_quorum(set);
    // A disk that is down is one of the failures that the cluster tolerates. A full one is not.
    let degraded_quorum = preferred_quorum.min(up.clone().count()).max(needed);
    let free_bytes = writable.iter().copied().min().unwrap_or(0);
    if !writable.is_empty() && map.domains().is_single_copy(set) {
        // A host that is up but full is no reason for a single copy.
        let is_full = |node: &NodeId| matches!(disk_status(*node), (true, Some(space)) if !space.takes_objects);
        return if set.target.iter().any(is_full) { Fitness::Full } else { Fitness::SingleCopy { free_bytes } };
    }
    match writable.len() {
        writable if writable == holders.len() && set.newcomers().next().is_none() => Fitness::Healthy { free_bytes },
        writable if writable >= preferred_quorum => Fitness::Partial { free_bytes },
        writable if writable >= degraded_quorum => Fitness::Degraded { free_bytes },
        _ if up.count() >= needed => Fitness::Full,
        _ => Fitness::Down,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::replica_map::{FailureDomains, ReplicaSetId};
    use crate::metadata::membership::partition_map::PartitionMap;
    use crate::metadata::volume::VolumeRecord;
    use crate::metadata::volume::tolerance::FailureTolerance;

    /// The free GiB of each node. 0 means that it is full, and -1 that it is down.
    const DISKS: [i64; 6] = [9, 5, 7, 0, -1, 3];

    fn disk_status(node: NodeId) -> (bool, Option<DiskSpace>) {
        let free = DISKS[node.0 as usize - 1];
        let space = DiskSpace {
            free_bytes: free.max(0) as u64,
            used_bytes: 0,
            total_bytes: 100,
            takes_objects: free > 0,
            incoming: Default::default(),
        };
        (free >= 0, Some(space))
    }

    /// Builds a replica map, in which volumes on four disks have two data shards.
    fn map_of(volumes: &[&[u64]]) -> ReplicaMap {
        let record = |(number, holders): (u32, &&[u64])| {
            let holders: Vec<NodeId> = holders.iter().copied().map(NodeId).collect();
            let data_shards = if holders.len() == 4 { 2 } else { 0 };
            VolumeRecord::settled(VolumeId(number), holders, data_shards)
        };
        let records: Vec<VolumeRecord> = (1..).zip(volumes).map(record).collect();
        ReplicaMap::new(PartitionMap::even(1), [], Vec::new()).with_volumes(&records)
    }

    /// Returns the volumes that are chosen, each once.
    fn chosen(volumes: &[&[u64]]) -> Result<Vec<u32>, ErrorKind> {
        chosen_with(volumes, 0)
    }

    fn chosen_with(volumes: &[&[u64]], shards_max: u64) -> Result<Vec<u32>, ErrorKind> {
        let map = map_of(volumes);
        let mut all = std::collections::BTreeSet::new();
        let mut state = 7;
        for _ in 0..200 {
            let random = || {
                state = onggi_types::id::mix64(state);
                state
            };
            let set = choose(&map, Code::Auto, shards_max, &disk_status, random).map_err(|error| error.kind())?;
            all.insert(set.volume().expect("is a volume").0);
        }
        Ok(all.into_iter().collect())
    }

    #[test]
    fn whole_volumes_with_space_come_first() {
        assert_eq!(chosen(&[&[1, 2], &[2, 3], &[3, 4], &[1, 5]]), Ok(vec![1, 2]));
        assert_eq!(chosen(&[&[1, 2, 5], &[1, 4, 5], &[4, 5]]), Ok(vec![1]), "two of three is enough");
        assert_eq!(chosen(&[&[1], &[4]]), Ok(vec![1]));
    }

    #[test]
    fn large_blobs_get_shards_where_enough_disks_are_up() {
        assert_eq!(chosen_with(&[&[1, 2], &[1, 2, 3, 6]], 1), Ok(vec![1]));
        assert_eq!(chosen_with(&[&[1, 2], &[1, 2, 3, 6]], 2), Ok(vec![2]));
        assert_eq!(chosen_with(&[&[1, 2], &[1, 2, 3, 5]], 2), Ok(vec![2]), "one may be missing");
        assert_eq!(chosen_with(&[&[1, 2], &[1, 2, 4, 5]], 2), Ok(vec![1]));
    }

    #[test]
    fn a_disk_that_is_down_may_be_left_out_and_a_full_one_may_not_where_two_failures_are_tolerated() {
        let is_chosen = |holders: &[u64]| {
            let domains = FailureDomains::new(FailureTolerance::from_failures(2, false), &[]);
            choose(&map_of(&[holders]).with_failure_domains(domains), Code::Auto, 2, &disk_status, || 0).is_ok()
        };
        assert_eq!([is_chosen(&[1, 2, 5]), is_chosen(&[1, 2, 3, 5])], [true; 2]);
        assert_eq!([is_chosen(&[1, 2, 4]), is_chosen(&[1, 2, 3, 4])], [false; 2]);
    }

    /// Returns the data shards and the width of the volume that is chosen on four hosts with three disks each.
    fn chosen_code(code: Code, volumes: &[(u16, &[u64])], down: &[u64]) -> (u8, usize) {
        let record = |(number, (data_shards, holders)): (u32, &(u16, &[u64]))| {
            VolumeRecord::settled(VolumeId(number), holders.iter().copied().map(NodeId).collect(), *data_shards)
        };
        let records: Vec<VolumeRecord> = (1..).zip(volumes).map(record).collect();
        let domains = FailureDomains::uniform(FailureTolerance { disks: 2, hosts: 1, zones: 0 }, 3, &[""; 4]);
        let map = ReplicaMap::new(PartitionMap::even(1), [], Vec::new()).with_failure_domains(domains);
        let map = map.with_volumes(&records);
        let disk_status = |node: NodeId| (!down.contains(&node.0), None::<DiskSpace>);
        let set = choose(&map, code, code.data_shards_max().into(), &disk_status, || 0).expect("is chosen");
        (set.data_shards, set.holders.len())
    }

    const COPIES: (u16, &[u64]) = (0, &[1, 4, 7]);
    const FOUR_AND_TWO: (u16, &[u64]) = (4, &[1, 2, 4, 5, 7, 8]);
    const SIX_AND_TWO: (u16, &[u64]) = (6, &[1, 2, 4, 5, 7, 8, 10, 11]);
    const EIGHT_AND_FOUR: (u16, &[u64]) = (8, &[1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]);

    #[test]
    fn full_protection_comes_before_a_wider_code() {
        let chosen = |down: &[u64]| chosen_code(Code::Auto, &[COPIES, FOUR_AND_TWO, SIX_AND_TWO], down);
        assert_eq!([chosen(&[]), chosen(&[10]), chosen(&[10, 11, 12])], [(6, 8), (4, 6), (4, 6)]);
        assert_eq!(chosen(&[2]), (6, 8), "both codes lack a disk");
        assert_eq!(chosen(&[1, 2, 3]), (0, 3), "no code would have a shard to spare");
    }

    #[test]
    fn the_code_of_the_operator_comes_before_the_cheapest_one() {
        let all = [COPIES, FOUR_AND_TWO, SIX_AND_TWO, EIGHT_AND_FOUR];
        let eight_and_four = Code::Shards { data: 8, parity: 4 };
        let codes = [Code::Auto, eight_and_four, Code::Parity(4), Code::Shards { data: 4, parity: 2 }, Code::Copies];
        assert_eq!(codes.map(|code| chosen_code(code, &all, &[])), [(6, 8), (8, 12), (8, 12), (4, 6), (0, 3)]);
        assert_eq!(chosen_code(eight_and_four, &all, &[12]), (8, 12), "eleven shards survive any host");
        assert_eq!(chosen_code(eight_and_four, &all, &[10, 11, 12]), (4, 6));
    }

    #[test]
    fn a_single_copy_is_only_for_a_mirror_whose_other_host_is_down() {
        let chosen = |other: u64| {
            let both = [1, other].map(NodeId).to_vec();
            let single =
                VolumeRecord { holders: vec![NodeId(1)], ..VolumeRecord::settled(VolumeId(2), both.clone(), 0) };
            let map = ReplicaMap::new(PartitionMap::even(1), [], Vec::new())
                .with_failure_domains(FailureDomains::new(FailureTolerance::from_failures(1, true), &[]))
                .with_volumes(&[VolumeRecord::settled(VolumeId(1), both, 0), single]);
            choose(&map, Code::Auto, 0, &disk_status, || 1).map(|set| set.holders.len()).map_err(|error| error.kind())
        };
        assert_eq!([chosen(2), chosen(5), chosen(4)], [Ok(2), Ok(1), Err(ErrorKind::Full)]);
    }

    #[test]
    fn volumes_that_take_no_new_blobs_are_passed_over() {
        let chosen = |taking: &[u32]| {
            let map = map_of(&[&[1, 2], &[1, 2, 3, 6]]).with_new_blobs_in(|volume| taking.contains(&volume.0));
            let chosen = choose(&map, Code::Auto, 2, &disk_status, || 0).map_err(|error| error.kind())?;
            Ok(chosen.id)
        };
        let volume = |number| Ok(ReplicaSetId::Volume(VolumeId(number)));
        assert_eq!((chosen(&[1, 2]), chosen(&[1])), (volume(2), volume(1)));
        assert_eq!(chosen(&[]), Err(ErrorKind::Unavailable), "the group of the owner has no part in it");
    }

    #[test]
    fn small_bodies_leave_a_group_whose_disks_are_fuller_than_others() {
        let all: &[&[u64]] = &[&[1, 2], &[1, 3], &[3, 4], &[5, 6]];
        // `disks` has the free and total GiB of each node. Volume 4 has a disk that is down.
        let chosen = |group: [u64; 2], disks: [(u64, u64); 5]| {
            let disk_status = |node: NodeId| {
                let (free_bytes, total_bytes) = disks.get(node.0 as usize - 1).copied().unwrap_or((99, 99));
                (
                    node.0 < 6,
                    Some(DiskSpace {
                        free_bytes,
                        used_bytes: 0,
                        total_bytes,
                        takes_objects: free_bytes > 0,
                        incoming: Default::default(),
                    }),
                )
            };
            let set = ReplicaSet {
                id: ReplicaSetId::Group(crate::id::GroupId(1)),
                holders: group.map(NodeId).into(),
                target: group.map(NodeId).into(),
                data_shards: 0,
                recoding: Default::default(),
                step: 0,
            };
            let map = map_of(all);
            let mut state = 7;
            let mut found = std::collections::BTreeSet::new();
            for _ in 0..200 {
                let random = || {
                    state = onggi_types::id::mix64(state);
                    state
                };
                found.insert(choose_for_small(&map, &set, &disk_status, random).map_or(0, |set| match set.id {
                    ReplicaSetId::Volume(volume) => volume.0,
                    ReplicaSetId::Group(_) => panic!("{set:?}"),
                }));
            }
            found.into_iter().collect::<Vec<u32>>()
        };
        let even = (40, 100);
        assert_eq!(chosen([1, 2], [even; 5]), [0], "no disk is better");
        assert_eq!(chosen([1, 2], [even, even, (81, 100), even, even]), [2, 3]);
        assert_eq!(chosen([1, 2], [even, even, (80, 100), even, even]), [0]);
        assert_eq!(chosen([1, 2], [(60, 100), (51, 100), (900, 900), even, even]), [0], "the group has space");
        assert_eq!(chosen([1, 2], [even, (0, 100), (10, 100), (1, 100), even]), [2, 3], "one is full");
        assert_eq!(chosen([1, 2], [(0, 100); 5]), [0], "all are full");
        assert_eq!(chosen([1, 5], [(0, 100), (0, 100), (1, 100), (1, 100), (0, 100)]), [3]);
    }

    #[test]
    fn a_metadata_disk_keeps_small_bodies_until_a_quarter_is_left() {
        let leaves = |free_bytes: u64| {
            let disk_status = |node: NodeId| {
                let (free_bytes, total_bytes) = if node.0 == 3 { (free_bytes, 100) } else { (900, 1000) };
                let incoming = Default::default();
                (true, Some(DiskSpace { free_bytes, used_bytes: 0, total_bytes, takes_objects: true, incoming }))
            };
            let record =
                crate::metadata::membership::GroupRecord::settled(crate::id::GroupId(1), [1, 3].map(NodeId).into());
            let map = map_of(&[&[1, 2]]).with_metadata_disks(vec![NodeId(3)]);
            choose_for_small(&map, &ReplicaSet::from(&record), &disk_status, || 0).is_some()
        };
        assert_eq!([leaves(26), leaves(25)], [false, true]);
    }

    #[test]
    fn what_nobody_can_take_says_why() {
        assert_eq!(chosen(&[&[1, 4], &[4]]), Err(ErrorKind::Full));
        assert_eq!(chosen(&[&[1, 5], &[5]]), Err(ErrorKind::Unavailable));
    }

    #[test]
    fn without_volumes_nothing_is_chosen() {
        let map = ReplicaMap::new(PartitionMap::even(1), [], Vec::new());
        assert_eq!(
            choose(&map, Code::Auto, 9, &disk_status, || 1).map_err(|error| error.kind()),
            Err(ErrorKind::Unavailable)
        );
    }

    #[test]
    fn a_small_body_stays_inline_while_no_volume_with_copies_takes_blobs() {
        let map = map_of(&[&[1, 2]]).with_new_blobs_in(|_| false);
        let record = crate::metadata::membership::GroupRecord::settled(crate::id::GroupId(1), vec![NodeId(1)]);
        assert_eq!(choose_for_small(&map, &ReplicaSet::from(&record), &disk_status, || 0), None);
    }
}
