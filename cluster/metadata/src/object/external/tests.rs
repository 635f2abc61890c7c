//! Tests of external bodies against the commands that share, replace and delete versions.

use std::collections::{BTreeMap, BTreeSet};

use md5::{Digest, Md5};
use onggi_types::format::Level;

use super::*;
use crate::backup::{self, StoredRow};
use crate::bucket::{BucketSetting, Versioning};
use crate::contents;
use crate::field::Sample;
use crate::id::BlobId;
use crate::key::{self, BucketKey, Key};
use crate::object::command::{CopyObject, PutObject, VersionSelector, WriteCondition};
use crate::object::import::OriginId;
use crate::object::{Content, VersionOptions};
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::replication::replication_test::rule;
use crate::replication::{self, ReplicationState, SetReplication, SettleOutbox, Settled, Settlement};
use crate::test_group::{TestGroup, owner};
use crate::testing::put_object;
use crate::view::{MemoryView, MetadataView};

const BUCKET: BucketId = BucketId(1);
/// The MD5 of every body and of every part, each of which has one byte.
const MD5: [u8; 16] = [7; 16];

/// Checks that the rows and the totals are exactly those of the external bodies that records refer to.
pub(crate) fn check_rows(records: &MemoryView) {
    let mut expected = BTreeMap::new();
    let mut rows = BTreeMap::new();
    for (key, value) in records.iter() {
        if let Some((Content::External { body }, bytes)) = contents::referenced_by(key, value).unwrap() {
            let row = body.row(bytes);
            assert_eq!(expected.insert(body.id.row_key(owner()), row), None, "an external body is shared");
        }
        if let Key::Bucket(_, BucketKey::ExternalBody { .. }) = key::parse(key).unwrap() {
            rows.insert(key.to_vec(), ExternalBodyRecord::from_bytes(value).unwrap());
        }
    }
    assert_eq!(rows, expected, "the rows of external bodies");
    let totals = rows.values().map(ExternalTotals::from).fold(ExternalTotals::default(), ExternalTotals::plus);
    assert_eq!(query::totals(records, owner()).unwrap(), totals);
}

/// Returns a null version with the given part numbers.
pub(crate) fn version(key: &str, modified_ms: u64, numbers: &[u16]) -> ImportedVersion {
    let content = ExternalContent {
        bytes: numbers.len().max(1) as u64,
        locator: Bytes::from_static(b"there"),
        is_encrypted: false,
        is_etag_md5: true,
        left_out: None,
        upload: UploadId([modified_ms as u8; 16]),
        parts: numbers.iter().map(|&number| ExternalPart { number, bytes: 1, checksum: None }).collect(),
        sealed: None,
    };
    let etag = match numbers.len() {
        0 => ETag { md5: MD5, parts: None },
        count => ETag { md5: Md5::digest(MD5.repeat(count)).into(), parts: Some(count as u32) },
    };
    let object = ImportedObject {
        etag,
        checksum: None,
        headers: ObjectHeaders::default(),
        tags: Vec::new(),
        lock: ObjectLock::NONE,
        storage_class: StorageClass::Standard,
        sealed_key: None,
        content,
    };
    let origin = Origin { version: VersionId::new(modified_ms << 16, 1), modified_ms, id: OriginId::Null };
    ImportedVersion { key: key.to_owned(), origin, object: Some(object) }
}

pub(crate) fn settlement(view: &dyn MetadataView, id: &BodyId, result: BodyResult) -> OwnerChange {
    let found = query::body(view, owner(), id).unwrap().unwrap();
    OwnerChange::SettleBody(SettleBody { body: found.content.external().unwrap().clone(), sealed_key: None, result })
}

fn group_with(versions: Vec<ImportedVersion>) -> TestGroup {
    let mut group = TestGroup::new();
    group.level = Level(4);
    group.commit(OwnerChange::create_bucket("b".to_owned(), String::new()));
    assert!(import(&mut group, versions).iter().all(Result::is_ok));
    group
}

fn import(group: &mut TestGroup, versions: Vec<ImportedVersion>) -> Vec<Result<(), Refusal>> {
    let outcome = group.commit(OwnerChange::ImportVersions { bucket: BUCKET, versions });
    group.check(&BTreeSet::new());
    let Outcome::VersionsImported(results) = outcome else { panic!("{outcome:?}") };
    results
}

fn bodies(group: &TestGroup) -> Vec<BodyId> {
    let page = query::page(&group.records, BucketSpace::new(owner(), BUCKET), None, 100).unwrap();
    page.into_iter().map(|listed| listed.id).collect()
}

fn copied(group: &TestGroup, md5: [u8; 16]) -> BodyResult {
    let content = NewContent::inline(BlobId::new(owner(), group.time_ms, 1), Bytes::from_static(b"x"));
    BodyResult::Copied { content, md5 }
}

fn settle_first(group: &mut TestGroup, result: BodyResult) -> Outcome {
    let change = settlement(&group.records, &bodies(group)[0], result);
    let outcome = group.commit(change);
    group.check(&BTreeSet::new());
    outcome
}

fn copy_first(group: &mut TestGroup, md5: [u8; 16]) -> Outcome {
    let result = copied(group, md5);
    settle_first(group, result)
}

#[test]
fn each_version_of_a_batch_is_decided_alone() {
    let mut group = group_with(vec![version("a", 1, &[])]);
    let marker = ImportedVersion { object: None, ..version("m", 2, &[]) };
    let batch = vec![version("a", 1, &[]), version("b", 3, &[2, 1]), marker.clone(), version("c", 4, &[1, 5])];
    let refusals = [Refusal::PreconditionFailed, Refusal::InvalidPartOrder, Refusal::NotVersioned];
    assert_eq!(import(&mut group, batch), refusals.into_iter().map(Err).chain([Ok(())]).collect::<Vec<_>>());
    assert_eq!(bodies(&group).iter().map(|id| id.part).collect::<Vec<_>>(), [0, 1, 5]);

    group.commit(OwnerChange::SetBucketSetting {
        bucket: BUCKET,
        setting: BucketSetting::Versioning(Versioning::Enabled),
    });
    assert_eq!(import(&mut group, vec![marker]), [Ok(())]);
    group.drop_bucket(BUCKET, 1);
    group.check_all_is_gone(&BTreeSet::new());
}

#[test]
fn a_version_is_shared_only_when_all_its_bodies_are_copied_and_match_the_etag() {
    for numbers in [&[][..], &[1, 5]] {
        let imported = version("a", 1, numbers);
        let copy = OwnerChange::copy_object(CopyObject {
            source_bucket: BUCKET,
            source_key: "a".to_owned(),
            source_version: imported.origin.version,
            bucket: BUCKET,
            condition: WriteCondition::None,
            lock: ObjectLock::NONE,
            quota_bytes: None,
            ..CopyObject::samples().remove(0)
        });
        let rename = OwnerChange::RenameObject {
            token: None,
            bucket: BUCKET,
            source: "a".to_owned(),
            target: "b".to_owned(),
            source_condition: WriteCondition::None,
            target_condition: WriteCondition::None,
            random: 1,
        };
        let mut group = group_with(vec![imported]);
        if !numbers.is_empty() {
            assert_eq!(copy_first(&mut group, MD5), Outcome::Done);
        }
        assert_eq!(copy_first(&mut group, [8; 16]), Outcome::Refused(Refusal::ChecksumMismatch));
        for change in [&copy, &rename] {
            assert_eq!(group.commit(change.clone()), Outcome::Refused(Refusal::ExternalBody));
        }
        assert_eq!(copy_first(&mut group, MD5), Outcome::Done);
        for change in [copy, rename] {
            assert!(matches!(group.commit(change), Outcome::ObjectWritten(_)));
        }
        group.check(&BTreeSet::new());
    }
}

#[test]
fn the_copy_of_a_version_that_was_overwritten_is_refused() {
    let mut group = group_with(vec![version("a", 1, &[1, 2])]);
    let late = settlement(&group.records, &bodies(&group)[0], copied(&group, MD5));
    group.commit(OwnerChange::put_object(put_object(BUCKET, "a")));
    assert_eq!(group.commit(late), Outcome::Refused(Refusal::NoSuchVersion));
    assert!(bodies(&group).is_empty());
    group.check(&BTreeSet::new());
}

#[test]
fn an_import_replaces_only_a_version_that_is_left_out() {
    let imported = version("a", 1, &[1, 2]);
    let options = VersionOptions { origin: Some(imported.origin), ..VersionOptions::default() };
    let put: PutObject = put_object(BUCKET, "a");
    let ordinary = OwnerChange::PutObject { options, event: Default::default(), put };
    let left_out = || BodyResult::LeftOut { reason: "it is damaged".to_owned() };
    let mut group = group_with(vec![imported.clone()]);
    assert_eq!(group.commit(ordinary.clone()), Outcome::Refused(Refusal::PreconditionFailed));

    assert_eq!(settle_first(&mut group, left_out()), Outcome::Done);
    assert_eq!(import(&mut group, vec![imported]), [Ok(())]);
    assert_eq!(query::totals(&group.records, owner()).unwrap().left_out, 0);

    assert_eq!(settle_first(&mut group, left_out()), Outcome::Done);
    assert!(matches!(group.commit(ordinary), Outcome::ObjectWritten(written) if written.modified_ms == 1));
    assert!(bodies(&group).is_empty());
    group.check(&BTreeSet::new());
}

fn replicate(group: &mut TestGroup) {
    let set = SetReplication { bucket: BUCKET, role: String::new(), rules: vec![rule("there")] };
    assert_eq!(group.commit(OwnerChange::SetReplication(set)), Outcome::Done);
}

fn versioned_group() -> TestGroup {
    let mut group = group_with(Vec::new());
    let setting = BucketSetting::Versioning(Versioning::Enabled);
    group.commit(OwnerChange::SetBucketSetting { bucket: BUCKET, setting });
    group
}

fn with_own_id(mut version: ImportedVersion) -> ImportedVersion {
    version.origin.id = OriginId::Own;
    version
}

fn replication_state(group: &TestGroup, key: &str) -> ReplicationState {
    let found = crate::object::query::version(&group.records, owner(), BUCKET, key, VersionSelector::Latest);
    found.unwrap().unwrap().0.replication.state
}

#[test]
fn a_version_that_is_filled_in_is_replicated_again() {
    let space = BucketSpace::new(owner(), BUCKET);
    let failed = ReplicationState::Sent { rows: 0, dead_letters: 1, has_arrived: false };
    let pending = ReplicationState::Sent { rows: 1, dead_letters: 0, has_arrived: false };
    for (numbers, is_imported_again) in [(&[][..], true), (&[][..], false), (&[1, 2][..], false)] {
        let mut group = versioned_group();
        replicate(&mut group);
        let imported = with_own_id(version("a", 1, numbers));
        assert_eq!(import(&mut group, vec![imported.clone(), with_own_id(version("b", 2, &[]))]), [Ok(()), Ok(())]);
        assert_eq!(settle_first(&mut group, BodyResult::LeftOut { reason: "it is damaged".to_owned() }), Outcome::Done);
        let destination = replication::query::outbox_counts(&group.records, space).unwrap()[0].0;
        let outbox =
            |group: &TestGroup| replication::query::outbox(&group.records, space, destination, None, 9).unwrap();
        let result = Settlement::GivenUp { reason: "it is damaged".to_owned() };
        let settled = outbox(&group)
            .into_iter()
            .map(|(clock, _)| Settled { destination, clock, result: result.clone() })
            .collect();
        group.commit(OwnerChange::SettleOutbox(SettleOutbox { bucket: BUCKET, settled, refusal: None }));

        if is_imported_again {
            assert_eq!(import(&mut group, vec![imported]), [Ok(())]);
        } else {
            for _ in 0..numbers.len().max(1) {
                assert_eq!(replication_state(&group, "a"), failed, "a body is still missing");
                assert_eq!(copy_first(&mut group, MD5), Outcome::Done);
            }
        }
        assert_eq!([replication_state(&group, "a"), replication_state(&group, "b")], [pending, failed]);
        assert_eq!(outbox(&group).into_iter().map(|(_, row)| row.key).collect::<Vec<_>>(), ["a"]);
        let (_, counts) = replication::query::outbox_counts(&group.records, space).unwrap().remove(0);
        assert_eq!((counts.rows, counts.dead_letters), (1, 1));
        assert_eq!(replication::query::dead_letters(&group.records, space, destination, 9).unwrap().len(), 1);
    }
}

#[test]
fn a_copy_keeps_its_origin_only_if_its_etag_is_not_its_md5() {
    for md5 in [MD5, [8; 16]] {
        let mut imported = version("a", 1, &[]);
        imported.object.as_mut().unwrap().content.is_etag_md5 = false;
        let expected = (md5 != MD5).then_some(imported.origin);
        let mut group = group_with(vec![imported]);
        assert_eq!(copy_first(&mut group, md5), Outcome::Done);
        let found = crate::object::query::version(&group.records, owner(), BUCKET, "a", VersionSelector::Latest);
        assert_eq!(found.unwrap().unwrap().0.options.origin, expected);
    }
}

#[test]
fn a_copy_does_not_replicate_a_version_from_before_the_rule() {
    let mut group = versioned_group();
    assert_eq!(import(&mut group, vec![with_own_id(version("a", 1, &[]))]), [Ok(())]);
    assert_eq!(settle_first(&mut group, BodyResult::LeftOut { reason: "it is damaged".to_owned() }), Outcome::Done);
    replicate(&mut group);
    assert_eq!(copy_first(&mut group, MD5), Outcome::Done);
    assert_eq!(replication_state(&group, "a"), ReplicationState::None);
}

#[test]
fn a_restore_leaves_out_the_bodies_that_waited() {
    let group = group_with(vec![version("a", 1, &[]), version("b", 2, &[1, 2])]);
    let mut rows = Vec::new();
    for (key, value) in group.records.iter() {
        if key::OwnerSpace::owner_of(key).is_some() {
            rows.push(StoredRow { key: Bytes::copy_from_slice(key), value: Bytes::copy_from_slice(value) });
        }
    }
    let mut restored = MemoryView::default();
    backup::translate(&restored, owner(), &mut rows, Level(4)).unwrap();
    for row in rows {
        restored.put(row.key.to_vec(), row.value);
    }
    check_rows(&restored);
    assert_eq!(query::totals(&restored, owner()).unwrap(), ExternalTotals { left_out: 3, ..ExternalTotals::default() });
}
