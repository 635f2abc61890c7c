//! Tests that the volumes of tiers stay on their kind of disks and keep their code, unless safety needs otherwise.

use onggi_types::layout::Tolerance;

use super::model::Cluster;
use super::*;
use crate::client::disk_roles::{DiskRole, Tier};
use crate::metadata::membership::disk_kind::{DiskKind, DiskKindRecord};
use crate::metadata::storage_class::StorageClass;
use crate::metadata::tier::{TierChange, TierDisks, TierId, TierLocation, TierRecord, TiersRecord, VolumeTier};
use crate::placement::volumes::{new_tier_volumes, tier_code};

/// Returns a settled cluster in which the disks with these numbers are SSDs.
fn with_ssds(hosts: &[u64], ssds: &[u64]) -> Cluster {
    let mut cluster = Cluster::new(hosts, Tolerance::Auto, Code::Auto);
    for node in ssds {
        cluster.machines.disk(*node).node.role = DiskRole { tier: Tier::Fast, is_metadata_only: false };
    }
    cluster.settle();
    cluster
}

fn code_on(cluster: &Cluster, disks: TierDisks, asked: Option<(u16, u16)>) -> Result<(u16, u16), String> {
    let mut placement = cluster.machines.placement();
    placement.roles = cluster.machines.disks.iter().map(|disk| (disk.node.node, disk.node.role)).collect();
    tier_code(&placement, disks, asked)
}

/// Creates the volumes of a tier, and checks that this ends.
fn add_tier(cluster: &mut Cluster, disks: TierDisks, asked: Option<(u16, u16)>) {
    let (data_shards, parity_shards) = code_on(cluster, disks, asked).unwrap();
    let id = TierId(1);
    let location = TierLocation::Local { disks, data_shards, parity_shards };
    let tier = TierRecord { id, class: StorageClass::GLACIER, location, draining_since_ms: None, created_ms: 0 };
    let tiers = TiersRecord { epoch: 1, last_id: id, tiers: vec![tier] };
    let machines = &mut cluster.machines;
    for _ in 0..3 {
        let change = new_tier_volumes(&machines.disks, machines.goal(), &machines.volumes, &tiers);
        let Some(TierChange::CreateTierVolumes { data_shards, holders, .. }) = change else { return };
        for holders in holders {
            let record = VolumeRecord::settled(VolumeId(machines.volumes.len() as u32 + 1), holders, data_shards);
            cluster.bytes.insert(record.volume, 1 << 30);
            machines.volumes.push(VolumeRecord { tier: Some(VolumeTier { id, disks }), ..record });
        }
    }
    panic!("the tier gets more and more volumes");
}

fn tier_volumes(cluster: &Cluster) -> impl Iterator<Item = &VolumeRecord> {
    cluster.machines.volumes.iter().filter(|volume| volume.tier.is_some())
}

fn disks_of_tier(cluster: &Cluster) -> Vec<u64> {
    let nodes: BTreeSet<u64> = tier_volumes(cluster).flat_map(VolumeRecord::nodes).map(|node| node.0).collect();
    nodes.into_iter().collect()
}

fn balance_fully(cluster: &mut Cluster) {
    let machines = &mut cluster.machines;
    let sizes: BTreeMap<VolumeId, u64> = machines.volumes.iter().map(|volume| (volume.volume, 1 << 30)).collect();
    for _ in 0..1000 {
        let moves = balance(&machines.disks, machines.goal(), &machines.volumes, &sizes);
        if moves.is_empty() {
            return;
        }
        for step in moves {
            let VolumeStep::SetTarget { volume, target, .. } = step else { panic!("{step:?}") };
            let record = &mut machines.volumes[volume.0 as usize - 1];
            record.holders.clone_from(&target);
            record.target = target;
        }
    }
    panic!("balancing does not end");
}

#[test]
fn a_location_that_would_survive_less_than_the_cluster_is_refused() {
    let cluster = with_ssds(&[4, 4, 4], &[4, 8, 12]);
    assert_eq!(cluster.tolerance(), FailureTolerance { disks: 2, hosts: 1, zones: 0 });
    assert_eq!(code_on(&cluster, TierDisks::Ssd, None), Ok((0, 0)));
    assert_eq!(code_on(&cluster, TierDisks::Hdd, None), Ok((4, 2)));
    assert_eq!(code_on(&cluster, TierDisks::Any, Some((8, 4))), Ok((8, 4)));
    for (disks, code) in [(TierDisks::Ssd, (2, 1)), (TierDisks::Hdd, (8, 4)), (TierDisks::Any, (5, 2))] {
        assert!(code_on(&cluster, disks, Some(code)).unwrap_err().contains("would not survive"), "{code:?}");
    }
    assert!(code_on(&with_ssds(&[6, 3, 3], &[1, 2, 3]), TierDisks::Ssd, None).is_err(), "they are on one machine");
    assert!(code_on(&with_ssds(&[4], &[4]), TierDisks::Ssd, None).is_err());
    assert!(code_on(&with_ssds(&[1], &[]), TierDisks::Hdd, None).is_err());

    let mut only_ssds = Cluster::settled(&[4]).machines.placement();
    let ssd = |node| (node, DiskKindRecord { node, kind: DiskKind::Ssd, free_bytes_needed: None });
    only_ssds.disk_kinds = (1..=4).map(NodeId).map(ssd).collect();
    assert!(tier_code(&only_ssds, TierDisks::Hdd, None).unwrap_err().contains("are SSDs"));
}

#[test]
fn a_tier_keeps_its_code_and_changes_nothing_for_ordinary_blobs() {
    for (hosts, code) in [(&[4, 4, 4][..], (8, 4)), (&[4, 4, 4], (2, 2)), (&[14], (12, 2))] {
        let mut cluster = Cluster::settled(hosts);
        let codes = cluster.writable_codes();
        add_tier(&mut cluster, TierDisks::Any, Some(code));
        let volumes = cluster.machines.volumes.clone();
        cluster.settle();
        assert!(cluster.machines.volumes == volumes, "{code:?}");
        assert_eq!(cluster.writable_codes(), codes);
        assert!(tier_volumes(&cluster).any(|volume| volume.data_shards == code.0));
        cluster.assert_volumes_are_in_place();
    }
}

#[test]
fn a_lost_ssd_is_rebuilt_on_an_ssd_if_possible_and_its_volumes_come_back() {
    let mut cluster = with_ssds(&[3, 3, 3, 3], &[3, 6, 9, 12]);
    add_tier(&mut cluster, TierDisks::Ssd, None);
    balance_fully(&mut cluster);
    assert_eq!(disks_of_tier(&cluster), [3, 6, 9, 12]);
    let mut set_up = |node: u64, is_up: bool| {
        let disk = cluster.machines.disk(node);
        disk.node.up = is_up;
        disk.is_away = !is_up;
        cluster.settle();
        if is_up {
            balance_fully(&mut cluster);
        }
        cluster.assert_volumes_are_in_place();
        let copies = tier_volumes(&cluster).filter(|volume| volume.data_shards == 0);
        let with_copies: BTreeSet<u64> = copies.flat_map(VolumeRecord::nodes).map(|node| node.0).collect();
        (Vec::from_iter(with_copies), disks_of_tier(&cluster))
    };
    let (with_copies, all) = set_up(12, false);
    assert_eq!(with_copies, [3, 6, 9]);
    assert!(all.len() > 3 && !all.contains(&12), "the fourth shard needs a hard disk: {all:?}");
    assert_eq!(set_up(12, true).1, [3, 6, 9, 12]);
}

#[test]
fn a_machine_can_be_drained_although_the_code_of_a_tier_needs_it() {
    let mut cluster = with_ssds(&[3, 3, 3, 3], &[3, 6, 9, 12]);
    add_tier(&mut cluster, TierDisks::Hdd, Some((6, 2)));
    cluster.remove(HostId(10));
    assert!(tier_volumes(&cluster).all(|volume| volume.data_shards < 6));
    assert_eq!(disks_of_tier(&cluster), [1, 2, 4, 5, 7, 8]);
}
