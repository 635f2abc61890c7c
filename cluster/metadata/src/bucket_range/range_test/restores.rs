//! A restored version takes its archived content along, which may be the only intact one.

use super::client::versions_of;
use super::groups::Groups;
use super::rows::Rows;
use super::{at, forward, rename};
use crate::bucket_range::{Edge, Goal, RangeChange};
use crate::id::{BlobId, UploadId};
use crate::notification::EventKind;
use crate::object::command::{NewContent, PutObject, WriteCondition};
use crate::object::lock::ObjectLock;
use crate::object::{ObjectHeaders, VersionOptions, VersionRecord};
use crate::outcome::Outcome;
use crate::owner_change::OwnerChange;
use crate::storage_class::StorageClass;
use crate::testing::put_object;
use crate::transition::{FinishedMove, MoveStep, QueuedVersion, RestoreObject};
use crate::upload::{CompleteUpload, NewPart, PartReference};
use crate::usage::DAY_MS;

const NAME: &str = "x";
/// The creation times by which the two blobs are told apart.
const ARCHIVED: u64 = 1;
const COPY: u64 = 2;

/// A bucket with one object of a cold class, whose restore has begun.
struct Restore {
    groups: Groups,
    /// The number of the object's only part, if it has one.
    part: Option<u16>,
}

impl Restore {
    fn begin(part: Option<u16>) -> Self {
        let mut restore = Self { groups: Groups::new(false), part };
        let home = restore.groups.home;
        for change in restore.upload() {
            let outcome = restore.groups.commit(home.owner, change);
            assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
        }
        let version = restore.record().version;
        let begin = RestoreObject { bucket: home.bucket, key: NAME.to_owned(), version, days: Some(1), day_ms: DAY_MS };
        restore.groups.commit(home.owner, OwnerChange::RestoreObject(begin));
        restore
    }

    fn upload(&self) -> Vec<OwnerChange> {
        let bucket = self.groups.home.bucket;
        let content = NewContent::in_volume(self.archived_blob(), 100, 10);
        let options = VersionOptions { storage_class: StorageClass::GLACIER, ..VersionOptions::default() };
        let Some(number) = self.part else {
            let put = PutObject { content, ..put_object(bucket, NAME) };
            return vec![OwnerChange::PutObject { options, event: EventKind::Put, put }];
        };
        let key = || NAME.to_owned();
        let upload = UploadId([1; 16]);
        let part = NewPart { number, content, md5: [0; 16], checksum: None };
        vec![
            OwnerChange::CreateUpload {
                options,
                is_encrypted: false,
                initiator: None,
                bucket,
                upload,
                key: key(),
                headers: ObjectHeaders::default(),
                tags: Vec::new(),
                checksum: None,
                lock: ObjectLock::NONE,
            },
            OwnerChange::PutPart { sealed_key: None, bucket, key: key(), upload, part, quota_bytes: None },
            OwnerChange::CompleteUpload(CompleteUpload {
                bucket,
                key: key(),
                upload,
                condition: WriteCondition::None,
                parts: vec![PartReference { number, md5: [0; 16], checksum: None }],
                checksum: None,
                checksum_type: None,
                expected_bytes: None,
                random: 1,
            }),
        ]
    }

    fn archived_blob(&self) -> BlobId {
        BlobId::new(self.groups.home.owner, ARCHIVED, 0)
    }

    fn record(&self) -> VersionRecord {
        let range = self.groups.holder(NAME).unwrap();
        versions_of(self.groups.view(range.owner), range, NAME).remove(0).record
    }

    fn queued(&self) -> QueuedVersion {
        let record = self.record();
        QueuedVersion { key: NAME.to_owned(), version: record.version, ticket: record.ticket().unwrap() }
    }

    fn step(&mut self, step: MoveStep) {
        let range = self.groups.holder(NAME).unwrap();
        let outcome = self.groups.commit(range.owner, OwnerChange::MoveVersions { bucket: range.bucket, step });
        assert_eq!(outcome, Outcome::Done);
        self.groups.deliver_all();
    }

    fn copy_back(&mut self) {
        let new = NewContent::in_volume(BlobId::new(self.groups.holder(NAME).unwrap().owner, COPY, 0), 100, 10);
        self.step(MoveStep::ReplaceBlob { queued: self.queued(), part: self.part, old: self.archived_blob(), new });
    }

    fn finish_and_expire(&mut self) {
        let finished = FinishedMove { queued: self.queued(), keeps_archived: true, tier: None };
        self.step(MoveStep::FinishMoves { versions: vec![finished] });
        assert_eq!(self.blobs(), [ARCHIVED, COPY]);
        self.groups.now_ms += 3 * DAY_MS;
        let record = self.record();
        let verified = record.archived().cloned();
        self.step(MoveStep::ExpireRestore { key: NAME.to_owned(), version: record.version, verified });
    }

    fn blobs(&self) -> Vec<u64> {
        Rows::check(&self.groups).referenced_blobs().into_iter().collect()
    }
}

#[test]
fn a_restored_version_returns_to_its_archived_content_after_a_split_and_a_merge() {
    for part in [None, Some(1)] {
        for is_merged in [false, true] {
            let mut restore = Restore::begin(part);
            restore.copy_back();
            let upper = restore.groups.split(Edge::Upper, at("m"));
            if is_merged {
                let merge = restore.groups.begin_move(upper.bucket, Edge::Lower, Goal::All).unwrap();
                restore.groups.run_move(&merge);
            }
            restore.finish_and_expire();
            assert_eq!(restore.blobs(), [ARCHIVED]);
        }
    }
}

#[test]
fn a_version_that_moves_before_its_copy_is_made_keeps_its_archived_content() {
    for part in [None, Some(1)] {
        let mut restore = Restore::begin(part);
        restore.groups.split(Edge::Upper, at("m"));
        assert_eq!(restore.blobs(), [ARCHIVED]);
        restore.copy_back();
        restore.finish_and_expire();
        assert_eq!(restore.blobs(), [ARCHIVED]);
    }
}

#[test]
fn a_rename_into_another_range_takes_the_archived_content_along() {
    for part in [None, Some(1)] {
        for is_refused in [false, true] {
            let mut restore = Restore::begin(part);
            restore.copy_back();
            let groups = &mut restore.groups;
            let home = groups.home;
            let upper = groups.split(Edge::Upper, at("m"));
            forward(groups, upper, home, &rename(upper.bucket, NAME, "a"));
            if is_refused {
                groups.put_inline("a", 10);
            }
            groups.deliver_all();
            let (range, name) = if is_refused { (upper, NAME) } else { (home, "a") };
            let record = versions_of(groups.view(range.owner), range, name).remove(0).record;
            assert!(record.is_queued() && record.fallback().is_some(), "{record:?}");
            assert_eq!(restore.blobs(), [ARCHIVED, COPY]);
        }
    }
}

#[test]
fn a_dropped_target_returns_the_archived_content_too() {
    let mut restore = Restore::begin(Some(1));
    restore.copy_back();
    let groups = &mut restore.groups;
    let home = groups.home;
    let split = groups.begin_move(home.bucket, Edge::Upper, at("m")).unwrap();
    groups.step(&split);
    assert_eq!(Rows::check(groups).referenced_blobs().len(), 2);
    groups.commit_range(home.owner, RangeChange::CloseBucket { home: home.bucket });
    let version = groups.range(home).unwrap().shared.version;
    assert_eq!(groups.commit_range(home.owner, RangeChange::DropHome { home: home.bucket, version }), Outcome::Done);
    let drop_target = RangeChange::DropRange { home: home.bucket, bucket: split.target };
    groups.commit_range(home.sibling(split.target).owner, drop_target);
    groups.deliver_all();
    assert_eq!(groups.group(home.owner).freed.len(), 2);
}
