//! Tests of the rows that a release below format level 4 has stored without their names.

use std::ops::Range;

use super::groups::Groups;
use super::{BUSY, at, rename};
use crate::bucket::{BucketSetting, Versioning};
use crate::bucket_range::{Edge, Goal, ParcelLimit, query};
use crate::id::VersionId;
use crate::key::BucketSpace;
use crate::object::RenameRecord;
use crate::outcome::Outcome;
use crate::owner_change::OwnerChange;
use crate::replication::{Absence, AbsentVersionRecord, PutReplica, Replica, ReplicaContent, ReplicaTags};
use crate::view::{first_keys, record};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

fn version(number: u64) -> VersionId {
    VersionId::new(number, number)
}

fn versioned() -> Groups {
    let mut groups = Groups::new(false);
    groups.set(BucketSetting::Versioning(Versioning::Enabled));
    groups.put_inline("a", 10);
    groups
}

fn note_without_name(groups: &mut Groups, numbers: Range<u64>, why: &Absence) {
    let home = groups.home;
    for number in numbers {
        let note = AbsentVersionRecord { since_ms: groups.now_ms, why: why.clone(), key: None };
        groups.overwrite(home.owner, home.absent_version(version(number)), &note);
    }
}

fn notes_in(groups: &Groups, range: BucketSpace) -> usize {
    first_keys(groups.view(range.owner), &range.absent_versions(), usize::MAX).unwrap().len()
}

/// Sends a delete marker as a replica, and returns whether the range has stored it.
fn is_taken(groups: &mut Groups, name: &str, number: u64) -> bool {
    let range = groups.holder(name).unwrap();
    let replica =
        Replica { key: name.to_owned(), version: version(number), modified_ms: 1, tags_clock: 0, object: None };
    let put = PutReplica { bucket: range.bucket, replica, content: ReplicaContent::None, quota_bytes: None };
    let markers = |groups: &Groups| {
        crate::bucket::query::counters(groups.view(range.owner), range.owner, range.bucket).unwrap().delete_markers
    };
    let before = markers(groups);
    assert_eq!(groups.commit(range.owner, OwnerChange::PutReplica(put)), Outcome::ReplicaStands);
    markers(groups) > before
}

#[test]
fn a_deleted_replica_stays_deleted_through_two_splits() {
    let mut groups = versioned();
    note_without_name(&mut groups, 1..4, &Absence::Removed);
    let second = groups.split(Edge::Upper, at("m"));
    let split = groups.begin_move(second.bucket, Edge::Upper, at("t")).unwrap();
    groups.run_move(&split);
    for (number, name) in [(1, "b"), (2, "n"), (3, "u")] {
        assert!(!is_taken(&mut groups, name, number), "{name} is back");
        assert!(is_taken(&mut groups, name, number + 10));
    }
}

#[test]
fn a_repeated_rename_gets_its_first_answer_after_a_split() {
    let mut groups = versioned();
    let home = groups.home;
    groups.put_inline("x", 10);
    let rename_in = |range: BucketSpace| {
        let mut change = rename(range.bucket, "x", "y");
        if let OwnerChange::RenameObject { token, .. } = &mut change {
            *token = Some("token".to_owned());
        }
        change
    };
    let first = groups.commit(home.owner, rename_in(home));
    let stored: RenameRecord = record(groups.view(home.owner), &home.rename("token")).unwrap().unwrap();
    groups.overwrite(home.owner, home.rename("token"), &RenameRecord { source: None, ..stored });
    let range = groups.split(Edge::Upper, at("m"));
    assert_eq!(groups.commit(range.owner, rename_in(range)), first);
}

#[test]
fn expired_rows_are_not_copied() {
    let mut groups = versioned();
    note_without_name(&mut groups, 1..3, &Absence::Removed);
    groups.now_ms += 2 * DAY_MS;
    note_without_name(&mut groups, 3..6, &Absence::Removed);
    groups.now_ms += 6 * DAY_MS;
    let range = groups.split(Edge::Upper, at("m"));
    assert_eq!(notes_in(&groups, range), 3);
}

#[test]
fn a_copy_does_not_replace_a_later_note() {
    let mut groups = versioned();
    let home = groups.home;
    note_without_name(&mut groups, 1..2, &Absence::TagsFirst(ReplicaTags { clock: 1, tags: Vec::new() }));
    let range = groups.split(Edge::Upper, at("m"));
    let removed = AbsentVersionRecord { since_ms: groups.now_ms, why: Absence::Removed, key: Some("b".to_owned()) };
    groups.overwrite(home.owner, home.absent_version(version(1)), &removed);
    let merge = groups.begin_move(range.bucket, Edge::Lower, Goal::All).unwrap();
    groups.run_move(&merge);
    assert!(groups.bucket(range).is_none() && notes_in(&groups, range) == 0);
    assert!(!is_taken(&mut groups, "b", 1));
}

#[test]
fn copies_travel_one_limited_message_at_a_time_and_before_any_name() {
    let mut groups = versioned();
    let home = groups.home;
    let tags = ReplicaTags { clock: 1, tags: vec![("tag".to_owned(), "v".repeat(4_000))] };
    note_without_name(&mut groups, 1..201, &Absence::TagsFirst(tags));
    let split = groups.begin_move(home.bucket, Edge::Upper, at("m")).unwrap();
    let target = home.sibling(split.target);
    while notes_in(&groups, target) < 200 {
        assert_eq!(groups.step(&split), Outcome::MoveStepped { more: true });
        assert_eq!(groups.step(&split), BUSY);
        assert_eq!(groups.holder("n"), Some(home));
        let (_, messages) = query::waiting_messages(groups.view(home.owner), home.owner, target.owner).unwrap();
        let sent: usize = messages.iter().map(bytes::Bytes::len).sum();
        assert!(sent < ParcelLimit::FIRST.bytes as usize + 8_000, "{sent}");
        groups.deliver_all();
    }
    groups.run_move(&split);
    assert_eq!(groups.holder("n"), Some(target));
}
