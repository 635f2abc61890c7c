//! Tests that data which was stored on fewer disks is recoded to the required fault tolerance, and to the erasure code
//! of new bodies.

use std::collections::{BTreeMap, BTreeSet};

use super::{Machines, codes_of_new_blobs};
use crate::id::{NodeId, VolumeId};
use crate::metadata::system_change::SystemChange;
use crate::metadata::volume::VolumeRecord;
use crate::metadata::volume::recoding::NextCode;
use crate::placement::planner::NodeState;
use crate::placement::volumes::{Sizes, advance_recodings, begin_recodings};

type Bytes = BTreeMap<VolumeId, u64>;

impl Machines {
    /// Runs one round of the rebalancer. Returns whether anything changed.
    fn recode_once(&mut self, all: &Bytes, large: &Bytes) -> bool {
        let mut changes = advance_recodings(&self.disks, self.goal(), &self.volumes);
        changes.extend(begin_recodings(&self.disks, self.goal(), &self.volumes, &Sizes { all, large }));
        changes.iter().for_each(|change| self.apply(change));
        !changes.is_empty()
    }

    /// Applies a change of a recoding. The target nodes finish their work immediately.
    pub(super) fn apply(&mut self, change: &SystemChange) {
        use SystemChange::{BeginRecoding, SetRecodingTarget, SwitchCode};
        let (BeginRecoding { volume, .. } | SetRecodingTarget { volume, .. } | SwitchCode { volume, .. }) = change
        else {
            panic!("{change:?}")
        };
        let record = &mut self.volumes[volume.0 as usize - 1];
        let next = match change.clone() {
            BeginRecoding { data_shards, parity_shards, .. } => {
                let first_shard = record.first_unused_shard(data_shards + parity_shards).expect("has numbers left");
                NextCode { data_shards, parity_shards, first_shard, target: vec![], target_step: 0, finished: vec![] }
            }
            SetRecodingTarget { target, .. } => {
                NextCode { finished: target.clone(), target, ..record.next_code().unwrap().clone() }
            }
            _ => {
                let next = record.next_code().unwrap();
                let recoding = record.recoding.as_ref().unwrap();
                let settled = VolumeRecord::settled(*volume, next.target.clone(), next.data_shards);
                *record = VolumeRecord { recoding: recoding.switched(record.data_shards), ..settled };
                return;
            }
        };
        record.recoding.get_or_insert_default().next = Some(next);
    }

    /// Runs all recodings to their end, and returns the erasure codes of the volumes.
    fn recode(&mut self, all: &Bytes, large: &Bytes) -> Vec<(u16, usize)> {
        assert!((0..100).any(|_| self.settle() == 0 && !self.recode_once(all, large)), "the recodings do not end");
        let codes = self.volumes.iter().map(|volume| (volume.data_shards, volume.holders.len()));
        codes.collect::<BTreeSet<_>>().into_iter().collect()
    }

    fn grow_to(&mut self, disks: usize) {
        (self.disks.len()..disks).for_each(|_| self.add_disk(1));
        self.failures = if disks >= 6 { 2 } else { 1 };
        self.settle();
    }
}

#[test]
fn a_machine_grows_and_all_its_volumes_follow() {
    let mut machines = Machines::new(&[4]);
    let none = Bytes::new();
    assert_eq!(machines.recode(&none, &none), [(0, 2), (2, 3)]);
    machines.grow_to(6);
    assert_eq!(codes_of_new_blobs(&machines).into_keys().collect::<Vec<_>>(), [0, 3], "one parity shard is too little");
    assert_eq!(machines.recode(&none, &none), [(0, 3), (3, 5)]);
    machines.grow_to(8);
    assert_eq!(machines.recode(&none, &none), [(0, 3), (5, 7)]);
    machines.grow_to(12);
    assert_eq!(machines.recode(&none, &none), [(0, 3), (8, 10)]);
}

#[test]
fn copies_become_shards_where_most_bytes_are_in_large_bodies_and_there_is_space() {
    let mut machines = Machines::new(&[1]);
    machines.settle();
    machines.grow_to(6);
    let bytes = |bytes: [u64; 3]| (1..).map(VolumeId).zip(bytes).collect::<Bytes>();
    machines.recode(&bytes([30, 30, 150]), &bytes([15, 14, 150]));
    let codes: Vec<u16> = machines.volumes[..4].iter().map(|volume| volume.data_shards).collect();
    assert_eq!(codes, [3, 0, 0, 0]);
    assert!(machines.volumes[2].is_open(), "what cannot be recoded is not closed");
    assert_eq!(codes_of_new_blobs(&machines)[&0], 64, "a new volume has taken the place of the closed one");
}

#[test]
fn shards_that_crowd_a_smaller_cluster_get_a_narrower_code() {
    let mut machines = Machines::new(&[8]);
    let none = Bytes::new();
    machines.settle();
    (0..2).for_each(|_| machines.add_host(2));
    assert_eq!(machines.recode(&none, &none), [(0, 3), (2, 3)], "one of three hosts had three of seven shards");
}

#[test]
fn a_lost_node_of_a_target_is_replaced_and_without_another_one_the_recoding_waits() {
    let mut machines = Machines::new(&[4]);
    let none = Bytes::new();
    machines.settle();
    machines.grow_to(6);
    machines.recode_once(&none, &none);
    machines.recode_once(&none, &none);
    let recoders = |machines: &Machines| -> BTreeSet<NodeId> {
        machines.volumes.iter().flat_map(|volume| volume.recoders().to_vec()).collect()
    };
    assert_eq!(recoders(&machines).len(), 6);
    let tend = |machines: &mut Machines| {
        let changes = advance_recodings(&machines.disks, machines.goal(), &machines.volumes);
        changes.iter().for_each(|change| machines.apply(change));
    };
    machines.disk(6).node.up = false;
    tend(&mut machines);
    assert_eq!(recoders(&machines), (1..=5).map(NodeId).collect());
    machines.disk(5).node.state = NodeState::Draining;
    tend(&mut machines);
    assert_eq!(recoders(&machines), BTreeSet::new());
}
