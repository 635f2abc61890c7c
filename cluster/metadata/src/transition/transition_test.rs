//! Tests of transitions and restores in `apply`. Every step is followed by a check of all references, counters and rows
//! of the queue.

use std::collections::BTreeSet;

use onggi_types::format::Level;
use proptest::prelude::*;

use crate::bucket::{self, BucketSetting, Versioning};
use crate::id::{BlobId, BucketId, UploadId, VersionId, VolumeId};
use crate::key::BucketSpace;
use crate::lifecycle::transition::{Transition, TransitionTime};
use crate::lifecycle::{self, DAY_MS, LifecycleFilter, LifecycleRecord, LifecycleRule, SetLifecycle};
use crate::membership::RangeRecord;
use crate::notification::EventKind;
use crate::object::command::{CopyObject, DeleteObject, NewContent, PutObject, VersionSelector, WriteCondition};
use crate::object::lock::ObjectLock;
use crate::object::query::ListVersions;
use crate::object::{self, Content, ObjectHeaders, StorageClass, VersionKind, VersionOptions, VersionRecord};
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::test_group::{TestGroup, owner};
use crate::testing::put_object;
use crate::tier::TierId;
use crate::transition::query::{self, Lane, Piece, VersionToMove, WorkSearch};
use crate::transition::{FinishedMove, MoveStep, QueuedVersion, RestoreObject, RestoreStatus, Tiering};
use crate::upload::{CompleteUpload, NewPart, PartReference};

const BUCKET: BucketId = BucketId(1);
const BYTES: u64 = 5 << 20;
const STANDARD: StorageClass = StorageClass::Standard;
const COLD: StorageClass = StorageClass::GLACIER;
const WARM: StorageClass = StorageClass::STANDARD_IA;

/// Each class lies in a volume of its own.
fn volume(class: StorageClass) -> VolumeId {
    VolumeId(class.coldness().unwrap() as u32 + 1)
}

fn blob_of(piece: &Piece) -> BlobId {
    let Content::Blob { blob, .. } = piece.content else { panic!("{piece:?}") };
    blob
}

fn lies_in(piece: &Piece, class: StorageClass) -> bool {
    blob_of(piece).volume() == Some(volume(class))
}

fn space() -> BucketSpace {
    BucketSpace::new(owner(), BUCKET)
}

fn options(storage_class: StorageClass) -> VersionOptions {
    VersionOptions { storage_class, ..VersionOptions::default() }
}

struct Store {
    group: TestGroup,
    blobs: BTreeSet<BlobId>,
    last_number: u64,
}

impl Store {
    fn new(versioning: Versioning) -> Self {
        let mut group = TestGroup::new();
        group.level = Level(4);
        group.commit(OwnerChange::create_bucket("b".to_owned(), String::new()));
        group.commit(OwnerChange::SetBucketSetting { bucket: BUCKET, setting: BucketSetting::Versioning(versioning) });
        Self { group, blobs: BTreeSet::new(), last_number: 0 }
    }

    fn commit(&mut self, change: OwnerChange) -> Outcome {
        let outcome = self.group.commit(change);
        self.group.check(&self.blobs);
        outcome
    }

    fn step(&mut self, step: MoveStep) -> Outcome {
        self.commit(OwnerChange::MoveVersions { bucket: BUCKET, step })
    }

    fn new_blob(&mut self, class: StorageClass) -> BlobId {
        self.last_number += 1;
        BlobId::in_volume(owner(), 1, volume(class), self.last_number)
    }

    fn body(&mut self, bytes: u64) -> NewContent {
        let blob = self.new_blob(STANDARD);
        self.blobs.insert(blob);
        NewContent::in_volume(blob, bytes, 1 << 20)
    }

    fn put(&mut self, key: &str, class: StorageClass, bytes: u64) {
        let put = PutObject { content: self.body(bytes), ..put_object(BUCKET, key) };
        self.commit(OwnerChange::PutObject { options: options(class), event: EventKind::Put, put });
    }

    fn upload(&mut self, key: &str, class: StorageClass, count: u16) {
        let bucket = BUCKET;
        let key = || key.to_owned();
        let upload = UploadId(u128::from(self.last_number).to_be_bytes());
        self.commit(OwnerChange::CreateUpload {
            options: options(class),
            is_encrypted: false,
            initiator: None,
            bucket,
            upload,
            key: key(),
            headers: ObjectHeaders::default(),
            tags: Vec::new(),
            checksum: None,
            lock: ObjectLock::NONE,
        });
        for number in 1..=count {
            let part = NewPart { number, content: self.body(BYTES), md5: [0; 16], checksum: None };
            let put = OwnerChange::PutPart { sealed_key: None, bucket, key: key(), upload, part, quota_bytes: None };
            self.group.commit(put);
        }
        let completed = self.commit(OwnerChange::CompleteUpload(CompleteUpload {
            bucket,
            key: key(),
            upload,
            condition: WriteCondition::None,
            parts: (1..=count).map(|number| PartReference { number, md5: [0; 16], checksum: None }).collect(),
            checksum: None,
            checksum_type: None,
            expected_bytes: None,
            random: 1,
        }));
        assert!(matches!(completed, Outcome::ObjectWritten(_)), "{completed:?}");
    }

    fn copy(&mut self, source: &str, key: &str, class: StorageClass) {
        let copy = CopyObject {
            source_bucket: BUCKET,
            source_key: source.to_owned(),
            source_version: self.latest(source).version,
            bucket: BUCKET,
            key: key.to_owned(),
            condition: WriteCondition::None,
            headers: None,
            tags: None,
            checksum: None,
            lock: ObjectLock::NONE,
            random: 1,
            quota_bytes: None,
        };
        self.commit(OwnerChange::CopyObject { options: options(class), copy });
    }

    fn rename(&mut self, source: &str, target: &str) {
        self.commit(OwnerChange::RenameObject {
            token: None,
            bucket: BUCKET,
            source: source.to_owned(),
            target: target.to_owned(),
            source_condition: WriteCondition::None,
            target_condition: WriteCondition::None,
            random: 1,
        });
    }

    fn delete(&mut self, key: &str, version: VersionSelector) {
        let deletes = vec![DeleteObject { key: key.to_owned(), version, condition: WriteCondition::None, random: 1 }];
        self.commit(OwnerChange::DeleteObjects { bucket: BUCKET, deletes, bypass_governance: false });
    }

    fn restore(&mut self, key: &str, days: Option<u32>) -> Outcome {
        let version = self.latest(key).version;
        let key = key.to_owned();
        self.commit(OwnerChange::RestoreObject(RestoreObject { bucket: BUCKET, key, version, days, day_ms: DAY_MS }))
    }

    fn find(&self, key: &str) -> Option<VersionRecord> {
        let found = object::query::version(&self.group.records, owner(), BUCKET, key, VersionSelector::Latest);
        found.unwrap().map(|(record, _)| record)
    }

    fn latest(&self, key: &str) -> VersionRecord {
        self.find(key).unwrap()
    }

    fn read(&self, key: &str, version: VersionId) -> VersionToMove {
        query::version_to_move(&self.group.records, space(), key, version).unwrap().unwrap()
    }

    fn pieces(&self, key: &str) -> Vec<Piece> {
        self.read(key, self.latest(key).version).pieces
    }

    fn all_lie_in(&self, key: &str, class: StorageClass) -> bool {
        self.pieces(key).iter().all(|piece| lies_in(piece, class))
    }

    fn queued(&self, key: &str) -> QueuedVersion {
        let record = self.latest(key);
        QueuedVersion { key: key.to_owned(), version: record.version, ticket: record.ticket().unwrap() }
    }

    fn replace(&mut self, queued: &QueuedVersion, piece: &Piece, class: StorageClass) -> Outcome {
        let copy = self.new_blob(class);
        let new = NewContent::in_volume(copy, piece.bytes, 1 << 20);
        let step = MoveStep::ReplaceBlob { queued: queued.clone(), part: piece.part, old: blob_of(piece), new };
        let outcome = self.group.commit(OwnerChange::MoveVersions { bucket: BUCKET, step });
        if outcome == Outcome::Done {
            self.blobs.insert(copy);
        }
        self.group.check(&self.blobs);
        outcome
    }

    fn lanes(&self, epoch: u64) -> Vec<Lane> {
        let keys = RangeRecord { first: owner(), last: owner() };
        let search = WorkSearch { keys, from: Vec::new(), limit: 10, epoch, now_ms: self.group.time_ms };
        query::find_work(&self.group.records, &search).unwrap().lanes.into_iter().map(|(_, lane)| lane).collect()
    }

    /// Does what the job does, until no work is left.
    fn settle(&mut self) {
        while let Some(lane) = self.lanes(0).pop() {
            for row in query::queue_page(&self.group.records, (space(), lane), None, self.group.time_ms, 9).unwrap() {
                let VersionToMove { record, pieces, archived, .. } = self.read(&row.key, row.version);
                let Some(ticket) = record.ticket() else {
                    let verified = record.archived().cloned();
                    self.step(MoveStep::ExpireRestore { key: row.key, version: row.version, verified });
                    continue;
                };
                let queued = QueuedVersion { key: row.key, version: row.version, ticket };
                for piece in pieces.iter().filter(|piece| !lies_in(piece, row.route.target)) {
                    assert_eq!(self.replace(&queued, piece, row.route.target), Outcome::Done);
                }
                let keeps_archived = archived.iter().all(|piece| lies_in(piece, row.route.class));
                let tier = (row.route.target != STANDARD).then(|| TierId(volume(row.route.target).0));
                self.step(MoveStep::FinishMoves { versions: vec![FinishedMove { queued, keeps_archived, tier }] });
            }
        }
    }

    fn set_rule(&mut self, filter: LifecycleFilter, transitions: Vec<Transition>) {
        let id = "r".to_owned();
        let rule = LifecycleRule {
            id,
            enabled: true,
            filter,
            expiration: None,
            noncurrent: None,
            upload_days: None,
            transitions,
        };
        let lifecycle = LifecycleRecord { rules: vec![rule], ..LifecycleRecord::default() };
        self.commit(OwnerChange::SetLifecycle(SetLifecycle { bucket: BUCKET, lifecycle }));
    }

    /// Lets days pass, applies the lifecycle rules, and returns the classes of all versions.
    fn classes_after(&mut self, days: u64) -> Vec<StorageClass> {
        self.group.time_ms += days * DAY_MS;
        let all = ListVersions { limit: usize::MAX, ..ListVersions::default() };
        let page = lifecycle::query::expired_versions(&self.group.records, space(), &all, self.group.time_ms).unwrap();
        self.step(MoveStep::BeginTransitions { versions: page.transitions });
        self.settle();
        let page = object::query::list_versions(&self.group.records, owner(), BUCKET, &all).unwrap();
        page.versions.iter().map(|listed| listed.record.options.storage_class).collect()
    }
}

fn after_days(days: u32, class: StorageClass) -> Transition {
    Transition { class, time: TransitionTime::Days(days), is_minio: false }
}

#[test]
fn a_transition_changes_only_the_class_and_only_when_the_bytes_have_arrived() {
    let mut store = Store::new(Versioning::Enabled);
    store.put("k", STANDARD, BYTES);
    assert_eq!(store.lanes(0), []);
    let mut expected = store.latest("k");
    let counters = bucket::query::counters(&store.group.records, owner(), BUCKET).unwrap();
    store.set_rule(LifecycleFilter::default(), vec![after_days(1, COLD)]);
    let begin = MoveStep::BeginTransitions { versions: vec![("k".to_owned(), expected.version)] };
    store.step(begin.clone());
    assert_eq!(store.latest("k"), expected, "a job whose clock is ahead moves nothing");

    store.group.time_ms += 2 * DAY_MS;
    store.step(begin);
    assert_eq!(store.latest("k").options.storage_class, STANDARD);
    store.settle();
    assert!(store.all_lie_in("k", COLD));
    expected.options.storage_class = COLD;
    expected.tiering = Some(Box::new(Tiering { tier: Some(TierId(volume(COLD).0)), ..Tiering::default() }));
    if let VersionKind::Object(object) = &mut expected.kind {
        object.content = store.pieces("k").remove(0).content;
    }
    assert_eq!(store.latest("k"), expected);
    assert_eq!(bucket::query::counters(&store.group.records, owner(), BUCKET).unwrap(), counters);
}

#[test]
fn rules_move_objects_only_into_colder_classes_and_leave_small_ones() {
    let mut store = Store::new(Versioning::Never);
    store.put("a", STANDARD, BYTES);
    store.put("b", StorageClass::DEEP_ARCHIVE, BYTES);
    store.put("c", STANDARD, (128 << 10) - 1);
    let transitions = vec![after_days(1, WARM), after_days(5, COLD)];
    store.set_rule(LifecycleFilter::default(), transitions.clone());
    assert_eq!(store.classes_after(1), [STANDARD, StorageClass::DEEP_ARCHIVE, STANDARD]);
    assert_eq!(store.classes_after(1), [WARM, StorageClass::DEEP_ARCHIVE, STANDARD]);
    assert_eq!(store.classes_after(4), [COLD, StorageClass::DEEP_ARCHIVE, STANDARD]);
    store.set_rule(LifecycleFilter { larger_than_bytes: Some(0), ..LifecycleFilter::default() }, transitions);
    assert_eq!(store.classes_after(0), [COLD, StorageClass::DEEP_ARCHIVE, COLD]);
}

#[test]
fn the_newest_noncurrent_versions_stay() {
    let mut store = Store::new(Versioning::Enabled);
    (0..4).for_each(|_| store.put("k", STANDARD, BYTES));
    let time = TransitionTime::Noncurrent { days: 1, kept: Some(1) };
    store.set_rule(LifecycleFilter::default(), vec![Transition { class: COLD, time, is_minio: false }]);
    assert_eq!(store.classes_after(1), [STANDARD; 4]);
    assert_eq!(store.classes_after(1), [STANDARD, STANDARD, COLD, COLD]);
}

#[test]
fn day_0_in_minios_dialect_acts_with_the_write() {
    for (time, is_latest_moved) in
        [(TransitionTime::Days(0), true), (TransitionTime::Noncurrent { days: 0, kept: None }, false)]
    {
        let mut store = Store::new(Versioning::Enabled);
        store.set_rule(LifecycleFilter::default(), vec![Transition { class: COLD, time, is_minio: true }]);
        store.put("k", STANDARD, 100);
        let first = store.latest("k").version;
        store.put("k", STANDARD, 100);
        store.settle();
        assert_eq!(store.read("k", first).record.options.storage_class, COLD);
        assert_eq!(store.all_lie_in("k", COLD), is_latest_moved);
    }
}

#[test]
fn a_move_that_rests_on_an_earlier_state_changes_nothing() {
    let changes: [fn(&mut Store); 5] = [
        |store| store.put("k", COLD, BYTES),
        |store| store.delete("k", VersionSelector::Latest),
        |store| assert_eq!(store.step(MoveStep::Survey { epoch: 1 }), Outcome::Done),
        |store| assert_eq!(store.restore("k", Some(1)), Outcome::RestoreAccepted { was_restored: false }),
        Store::settle,
    ];
    for change in changes {
        let mut store = Store::new(Versioning::Never);
        store.put("k", COLD, BYTES);
        let queued = store.queued("k");
        let piece = store.pieces("k").remove(0);
        change(&mut store);
        let before = store.find("k");
        assert_eq!(store.replace(&queued, &piece, COLD), Outcome::Refused(Refusal::NoSuchVersion));
        store
            .step(MoveStep::FinishMoves { versions: vec![FinishedMove { queued, keeps_archived: false, tier: None }] });
        assert_eq!(store.find("k"), before);
    }
}

#[test]
fn of_two_movers_with_one_ticket_only_the_first_replaces_a_blob() {
    let mut store = Store::new(Versioning::Never);
    store.upload("k", COLD, 2);
    let queued = store.queued("k");
    let piece = store.pieces("k").remove(1);
    assert_eq!(store.replace(&queued, &piece, COLD), Outcome::Done);
    assert_eq!(store.replace(&queued, &piece, COLD), Outcome::Refused(Refusal::NoSuchVersion));
}

#[test]
fn copies_that_share_10000_parts_move_separately() {
    let mut store = Store::new(Versioning::Never);
    store.upload("hot", STANDARD, 10_000);
    let shared = store.pieces("hot");
    store.copy("hot", "cold", COLD);
    let queued = store.queued("cold");
    assert_eq!(store.replace(&queued, &shared[9_999], COLD), Outcome::Done);
    assert_eq!(store.pieces("hot"), shared);
    assert_eq!(store.pieces("cold")[..9_999], shared[..9_999]);
    assert!(store.group.freed.is_empty());
    store.delete("hot", VersionSelector::Latest);
    assert_eq!(store.group.freed, [blob_of(&shared[9_999])]);
}

#[test]
fn a_standard_copy_of_a_tiered_object_comes_back() {
    let mut store = Store::new(Versioning::Never);
    store.upload("cold", COLD, 2);
    store.settle();
    store.copy("cold", "copy", STANDARD);
    store.copy("copy", "copy of the copy", STANDARD);
    store.settle();
    assert!(store.all_lie_in("cold", COLD));
    assert!(store.all_lie_in("copy", STANDARD) && store.all_lie_in("copy of the copy", STANDARD));
    assert_eq!(store.latest("copy").tiering, None);
}

#[test]
fn a_restored_copy_expires_and_the_tier_keeps_its_blobs() {
    let mut store = Store::new(Versioning::Never);
    store.upload("k", COLD, 2);
    store.settle();
    let archived = store.pieces("k");
    assert_eq!(store.restore("k", Some(1)), Outcome::RestoreAccepted { was_restored: false });
    assert_eq!(store.restore("k", Some(1)), Outcome::Refused(Refusal::RestoreInProgress));
    assert_eq!(store.lanes(0), [Lane::Restores]);
    store.settle();
    assert!(store.all_lie_in("k", STANDARD));
    assert_eq!(store.latest("k").restore_status(), Some(RestoreStatus::Restored { expires_ms: 2 * DAY_MS }));
    assert_eq!(store.restore("k", Some(3)), Outcome::RestoreAccepted { was_restored: true });

    store.group.time_ms += 3 * DAY_MS;
    let early = MoveStep::ExpireRestore { key: "k".to_owned(), version: store.latest("k").version, verified: None };
    assert_eq!(store.step(early), Outcome::Refused(Refusal::PreconditionFailed));
    assert_eq!(store.lanes(0), []);
    store.group.time_ms += DAY_MS;
    store.settle();
    assert_eq!(store.pieces("k"), archived);
    assert_eq!((store.latest("k").restore_status(), store.latest("k").archived()), (None, None));
}

#[test]
fn a_damaged_restored_copy_is_made_again_from_the_archived_one() {
    let mut store = Store::new(Versioning::Never);
    store.upload("k", COLD, 2);
    store.settle();
    let archived = store.pieces("k");
    store.restore("k", Some(1));
    store.settle();
    let damaged = store.pieces("k");
    store.restore("k", None);
    let queued = store.queued("k");
    assert_eq!(store.step(MoveStep::RevertToArchived { queued: queued.clone() }), Outcome::Done);
    assert_eq!(store.pieces("k"), archived);
    store.step(MoveStep::FinishMoves { versions: vec![FinishedMove { queued, keeps_archived: false, tier: None }] });
    assert!(store.latest("k").is_queued(), "a mover that saw the damaged copy has finished the move");
    store.settle();
    assert!(store.all_lie_in("k", STANDARD) && store.pieces("k") != damaged);
}

#[test]
fn a_copy_of_a_restored_version_keeps_the_archived_content_until_it_leaves_the_queue() {
    let replacements: [fn(&mut Store) -> &'static str; 3] = [
        |store| {
            store.rename("k", "renamed");
            "renamed"
        },
        |store| {
            store.copy("k", "k", STANDARD);
            "k"
        },
        |store| {
            store.copy("k", "copy", WARM);
            store.delete("k", VersionSelector::Latest);
            store.restore("copy", Some(1));
            "copy"
        },
    ];
    for replace in replacements {
        for is_damaged in [false, true] {
            let mut store = Store::new(Versioning::Never);
            store.upload("k", COLD, 2);
            store.settle();
            let archived = store.pieces("k");
            store.restore("k", Some(1));
            store.settle();
            let key = replace(&mut store);
            assert_eq!(store.read(key, store.latest(key).version).archived, archived);
            if is_damaged {
                assert_eq!(store.step(MoveStep::RevertToArchived { queued: store.queued(key) }), Outcome::Done);
                assert_eq!(store.pieces(key), archived);
            }
            store.settle();
            assert_eq!(store.latest(key).archived(), None);
        }
    }
}

#[test]
fn a_restored_copy_stays_if_the_archived_one_was_not_verified() {
    let mut store = Store::new(Versioning::Never);
    store.put("k", COLD, BYTES);
    store.settle();
    store.restore("k", Some(1));
    store.settle();
    let copy = store.pieces("k");
    store.group.time_ms += 2 * DAY_MS;
    store.step(MoveStep::ExpireRestore { key: "k".to_owned(), version: store.latest("k").version, verified: None });
    assert_eq!(store.pieces("k"), copy);
    assert_eq!(store.lanes(0), [Lane::Moves]);
}

#[test]
fn no_rule_undoes_a_restore_for_good() {
    let mut store = Store::new(Versioning::Never);
    store.put("k", STANDARD, BYTES);
    assert_eq!(store.restore("k", None), Outcome::Refused(Refusal::NotArchived));
    store.set_rule(LifecycleFilter::default(), vec![after_days(0, COLD)]);
    assert_eq!(store.classes_after(1), [COLD]);
    store.restore("k", None);
    assert_eq!(store.classes_after(1), [STANDARD]);
    assert_eq!(store.classes_after(1), [STANDARD]);
    assert!(store.all_lie_in("k", STANDARD));
}

#[test]
fn a_survey_finds_the_classes_that_an_earlier_release_has_stored() {
    let mut group = TestGroup::new();
    group.level = Level(3);
    group.commit(OwnerChange::create_bucket("b".to_owned(), String::new()));
    let mut store = Store { group, blobs: BTreeSet::new(), last_number: 0 };
    (0..1_000).for_each(|at| drop(store.group.commit(OwnerChange::put_object(put_object(BUCKET, &at.to_string())))));
    store.put("k", StorageClass::ReducedRedundancy, BYTES);
    store.group.level = Level(4);
    assert_eq!(store.lanes(0), []);
    for expected in [Lane::Survey, Lane::Moves] {
        store.step(MoveStep::Survey { epoch: 1 });
        assert_eq!(store.lanes(1), [expected]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn every_version_ends_where_it_belongs_and_every_blob_is_freed(
        is_versioned: bool,
        steps in prop::collection::vec((0..10_u8, 0..3_usize, 0..3_usize), 0..40),
    ) {
        let mut store = Store::new(if is_versioned { Versioning::Enabled } else { Versioning::Never });
        let keys = ["a", "b", "c"];
        for (action, first, second) in steps {
            let key = keys[first];
            let class = [STANDARD, WARM, COLD][second];
            let object = store.find(key).filter(|record| record.kind != VersionKind::DeleteMarker);
            match (action, object) {
                (0, _) => store.put(key, class, BYTES),
                (1, _) => store.upload(key, class, 2),
                (2, Some(_)) => store.copy(key, keys[(first + second) % 3], class),
                (3, Some(record)) => store.delete(key, VersionSelector::Id(record.version)),
                (4, Some(_)) => drop(store.restore(key, (second > 0).then_some(1))),
                (5, Some(record)) if record.is_queued() => {
                    let queued = store.queued(key);
                    let piece = store.pieces(key).remove(0);
                    store.replace(&queued, &piece, record.target_class());
                }
                (6, _) => store.group.time_ms += DAY_MS,
                (7, _) => store.settle(),
                (8, Some(_)) => store.rename(key, keys[second]),
                _ => {}
            }
        }
        store.settle();
        let all = ListVersions { limit: usize::MAX, ..ListVersions::default() };
        for listed in object::query::list_versions(&store.group.records, owner(), BUCKET, &all).unwrap().versions {
            if listed.record.kind == VersionKind::DeleteMarker {
                continue;
            }
            prop_assert!(listed.record.archived().is_none() || listed.record.restore_status().is_some());
            let pieces = store.read(&listed.key, listed.record.version).pieces;
            prop_assert!(pieces.iter().all(|piece| lies_in(piece, listed.record.target_class())));
        }
        store.group.drop_bucket(BUCKET, 3);
        store.group.check_all_is_gone(&store.blobs);
    }
}
