//! Tests that a disk reads only the changed parts of the placement, and still holds what a full read gives.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use onggi_types::format::Level;

use super::group::Group;
use super::placement_changes::PlacementPart;
use super::test_nodes::{ANNA, BERTA, CLARA, Nodes};
use crate::client::placement::Placement;
use crate::error::Result;
use crate::id::{GroupId, NodeId, OwnerKey, RequestId, VolumeId};
use crate::metadata::command::{Change, Command};
use crate::metadata::membership::disk_kind::{DiskKind, DiskKindRecord};
use crate::metadata::membership::partition_map::PartitionMap;
use crate::metadata::membership::{GroupRecord, NodeUpdate};
use crate::metadata::outcome::Outcome;
use crate::metadata::system_change::SystemChange;
use crate::metadata::view::{MetadataView, Visit};
use crate::peer::memory::NetworkOptions;
use crate::placement::mover::PlacementReader;
use crate::store_view::StoreView;
use crate::testing::{new_node, simulate};

const LIMIT: Duration = Duration::from_secs(5);
const VOLUMES: usize = 200;

/// A view that records the keys that are read, and counts the scans that find nothing.
struct RecordingView {
    view: StoreView,
    keys: RefCell<Vec<Vec<u8>>>,
    empty_scans: Cell<usize>,
}

impl RecordingView {
    fn new(system: &Group) -> Self {
        Self { view: system.local_view().expect("is complete"), keys: RefCell::default(), empty_scans: Cell::new(0) }
    }
}

impl MetadataView for RecordingView {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.keys.borrow_mut().push(key.to_vec());
        self.view.get(key)
    }

    fn scan(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
        let before = self.keys.borrow().len();
        self.view.scan(range, &mut |key, value| {
            self.keys.borrow_mut().push(key.to_vec());
            visit(key, value)
        })?;
        if self.keys.borrow().len() == before {
            self.empty_scans.set(self.empty_scans.get() + 1);
        }
        Ok(())
    }

    fn scan_reverse(&self, _range: Range<&[u8]>, _visit: Visit<'_>) -> Result<()> {
        panic!("the placement is read in ascending order")
    }
}

/// Commits a change, and returns its index once the group reports it as applied.
async fn commit(system: &Group, change: SystemChange) -> u64 {
    let command = Command::new(RequestId(rand::random()), 1, Change::System(change));
    let outcome = system.propose(command.encode_at(Level::NEWEST)).await.expect("commits");
    assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    let index = system.read_index().await.expect("leads");
    system.wait_applied(index, LIMIT).await.expect("applies");
    index
}

/// Records two disks, four groups and `VOLUMES` volumes. Returns the last index.
async fn record_cluster(system: &Group) -> u64 {
    commit(system, SystemChange::SetPartitionMap { map: PartitionMap::even(4) }).await;
    commit(system, SystemChange::RegisterFounder { founder: new_node(ANNA) }).await;
    commit(system, SystemChange::AdmitDisk { beside: ANNA, node: new_node(BERTA) }).await;
    let holders = vec![vec![ANNA]; VOLUMES];
    commit(system, SystemChange::CreateVolumes { last: VolumeId(0), data_shards: 0, holders }).await
}

fn move_volume(volume: u32) -> SystemChange {
    SystemChange::SetVolumeTarget { volume: VolumeId(volume), target: vec![BERTA], expected_step: 1 }
}

fn create_user(name: &str) -> SystemChange {
    SystemChange::CreateUser { name: name.to_owned(), admin: false, quota_bytes: None }
}

/// Returns changes that together write every table of the placement.
fn changes_of_every_table() -> Vec<SystemChange> {
    let voters: Vec<NodeId> = vec![ANNA, BERTA];
    vec![
        SystemChange::AdmitDisk { beside: ANNA, node: new_node(CLARA) },
        SystemChange::UpdateNode { node: BERTA, update: NodeUpdate { weight: Some(50), ..NodeUpdate::default() } },
        SystemChange::ReportDiskKind(DiskKindRecord { node: BERTA, kind: DiskKind::Ssd, free_bytes_needed: None }),
        SystemChange::SetTolerance { failures: 2 },
        SystemChange::SetGroup { record: GroupRecord::settled(GroupId(1), voters.clone()), expected_step: 0 },
        SystemChange::BeginSplit { parent: GroupId(1), boundary: OwnerKey(7), epoch: 1 },
        SystemChange::FinishSplit { child: GroupId(5), voters, floor: 1 },
        move_volume(1),
        SystemChange::JoinPlacement { volume: VolumeId(1), node: BERTA, expected_step: 2 },
        SystemChange::CreateVolumes { last: VolumeId(VOLUMES as u32), data_shards: 0, holders: vec![vec![BERTA]] },
    ]
}

fn full_read(system: &Group) -> Arc<Placement> {
    let view = system.local_view().expect("is complete");
    Arc::new(Placement::read(&view).expect("reads").expect("has a map"))
}

async fn assert_follows(reader: &mut PlacementReader, system: &Group, applied: u64) {
    assert_eq!(reader.read_if_changed(system, applied).await.expect("reads"), Some(full_read(system)));
}

#[test]
fn the_reader_follows_every_table_of_the_placement_and_no_other() {
    simulate(1, async || {
        let nodes = Nodes::start(NetworkOptions::default()).await;
        let system = nodes.system(ANNA);
        let mut reader = PlacementReader::default();
        assert_follows(&mut reader, system, record_cluster(system).await).await;
        for (number, change) in changes_of_every_table().into_iter().enumerate() {
            assert_follows(&mut reader, system, commit(system, change).await).await;
            let applied = commit(system, create_user(&format!("user-{number}"))).await;
            assert_eq!(reader.read_if_changed(system, applied).await.expect("reads"), None);
        }

        let view = RecordingView::new(system);
        Placement::read(&view).expect("reads");
        assert_eq!(view.empty_scans.get(), 0, "`changes_of_every_table` lacks a table");
        for key in view.keys.take() {
            assert!(PlacementPart::from_key(&key).is_some(), "a change of {key:02x?} would be missed");
        }
    });
}

#[test]
fn only_the_changed_volumes_and_groups_are_read() {
    simulate(1, async || {
        let nodes = Nodes::start(NetworkOptions::default()).await;
        let system = nodes.system(ANNA);
        let mut index = record_cluster(system).await;
        // Without the volumes, the placement has the map, two disks, the tolerance and the tiers.
        let record = GroupRecord::settled(GroupId(1), vec![ANNA]);
        for (change, rows) in [
            (create_user("anna"), 0),
            (move_volume(7), 1),
            (SystemChange::SetTolerance { failures: 2 }, 5),
            (SystemChange::SetGroup { record, expected_step: 0 }, 1),
        ] {
            let held = full_read(system);
            let applied = commit(system, change).await;
            let view = RecordingView::new(system);
            let changed = system.placement_changes_after(index).expect("is known");
            assert_eq!(held.read_changed(&view, &changed).expect("reads").map(Arc::new), Some(full_read(system)));
            assert_eq!(view.keys.take().len(), rows, "{changed:?}");
            index = applied;
        }
    });
}

#[test]
fn a_view_that_is_newer_than_the_reported_index_is_read_completely() {
    simulate(1, async || {
        let nodes = Nodes::start(NetworkOptions::default()).await;
        let system = nodes.system(ANNA);
        let mut reader = PlacementReader::default();
        assert_follows(&mut reader, system, record_cluster(system).await).await;
        let reported = commit(system, move_volume(7)).await;
        commit(system, SystemChange::SetTolerance { failures: 2 }).await;
        commit(system, move_volume(8)).await;
        assert_follows(&mut reader, system, reported).await;
    });
}

#[test]
fn the_reader_holds_the_placement_of_an_installed_snapshot() {
    simulate(1, async || {
        let nodes = Nodes::start(NetworkOptions::default()).await;
        let leader = nodes.system(ANNA);
        let learner = nodes.system(BERTA);
        leader.add_learner(BERTA).await.expect("adds");
        let before = record_cluster(leader).await;
        learner.wait_applied(before, LIMIT).await.expect("catches up");
        let mut reader = PlacementReader::default();
        assert_follows(&mut reader, learner, before).await;

        nodes.network.isolate(BERTA, [ANNA]);
        leader.remove_learner(BERTA).await.expect("removes");
        let mut missed = before;
        for change in changes_of_every_table() {
            missed = commit(leader, change).await;
        }
        leader.purge_through(missed, LIMIT).await.expect("purges");
        nodes.network.heal_all();
        leader.add_learner(BERTA).await.expect("adds");
        nodes.until("Berta has the snapshot", |_| learner.status().applied_index >= Some(missed)).await;
        assert_follows(&mut reader, learner, missed).await;
        assert_eq!(full_read(learner), full_read(leader));
        assert_eq!(learner.placement_changes_after(before), None, "Berta got entries instead of a snapshot");

        let after = commit(leader, move_volume(7)).await;
        learner.wait_applied(after, LIMIT).await.expect("catches up");
        let changed = BTreeSet::from([PlacementPart::Volume(VolumeId(7))]);
        assert_eq!(learner.placement_changes_after(missed), Some(changed));
        assert_follows(&mut reader, learner, after).await;
    });
}
