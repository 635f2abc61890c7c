//! Tests of names that exceed a parcel: their limits, and what the model does not reach.

use bytes::Bytes;

use super::client::versions_of;
use super::groups::Groups;
use super::model::TARGET;
use super::requests::notifications;
use super::rows::Rows;
use super::{BUSY, at};
use crate::bucket::{BucketSetting, Versioning};
use crate::bucket_range::recovery::{RecoveryChange, Stage};
use crate::bucket_range::{Edge, Goal, RangeChange, RangeMove};
use crate::id::BlobId;
use crate::key::BucketSpace;
use crate::notification::{self, EventKind, EventRequest};
use crate::object::VersionOptions;
use crate::object::command::{DeleteObject, NewContent, VersionSelector, WriteCondition};
use crate::object::external::{self, BodyResult};
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::source::source_test::{SOURCE, adoption, set_source};
use crate::storage_class::StorageClass;
use crate::testing::put_object;
use crate::transition::{FinishedMove, MoveStep, QueuedVersion, RestoreObject};
use crate::usage::DAY_MS;

/// Returns a bucket in which `m` has this many versions of 128 KiB, between two small names.
fn with_large_name(versions: usize) -> Groups {
    let mut groups = Groups::new(false);
    groups.set(BucketSetting::Versioning(Versioning::Enabled));
    groups.put_inline("a", 10);
    (0..versions).for_each(|_| groups.put_inline("m", 128 << 10));
    groups.put_inline("z", 10);
    groups
}

/// Gives `m` more events than fit into the last parcel.
fn add_too_many_events(groups: &mut Groups) {
    let space = groups.holder("m").unwrap();
    let delete = DeleteObject {
        key: "m".to_owned(),
        version: VersionSelector::Latest,
        condition: WriteCondition::None,
        random: 1,
    };
    for _ in 0..7 {
        let change = OwnerChange::DeleteObjects {
            bucket: space.bucket,
            deletes: vec![delete.clone(); 100],
            bypass_governance: false,
        };
        let mut command = groups.command(space.owner, change);
        command.event_request = Some(EventRequest { request_id: "r".repeat(10_000), ..EventRequest::default() });
        groups.apply(command);
    }
}

/// Begins a split at `b`, and stops when the first rows of `m` have arrived.
fn begin_large_name(groups: &mut Groups) -> RangeMove {
    let home = groups.home;
    begin_until_partial(groups, home, Edge::Upper, at("b"))
}

fn begin_until_partial(groups: &mut Groups, source: BucketSpace, edge: Edge, goal: Goal) -> RangeMove {
    let split = groups.begin_move(source.bucket, edge, goal).unwrap();
    while groups.partial_moves().is_empty() {
        assert_eq!(groups.step(&split), Outcome::MoveStepped { more: true });
        groups.deliver_all();
    }
    split
}

#[test]
fn a_large_name_moves_in_several_parcels() {
    for (edge, boundary) in [(Edge::Upper, "b"), (Edge::Lower, "y")] {
        let mut groups = with_large_name(60);
        let before = Rows::check(&groups).by_name;
        let split = groups.begin_move(groups.home.bucket, edge, at(boundary)).unwrap();
        assert!(groups.run_move(&split) > 8);
        assert_eq!(groups.boundaries(), ["", boundary]);
        assert!(Rows::check(&groups).by_name == before);
    }
}

#[test]
fn only_the_large_name_is_unavailable_while_it_moves() {
    for (edge, boundary) in [(Edge::Upper, "b"), (Edge::Lower, "y")] {
        let mut groups = with_large_name(20);
        let home = groups.home;
        let split = begin_until_partial(&mut groups, home, edge, at(boundary));
        let target = home.sibling(split.target);
        let (below, above) = if edge == Edge::Upper { (home, target) } else { (target, home) };
        assert_eq!(["lz", "m", "m\0"].map(|name| groups.holder(name)), [Some(below), None, Some(above)]);
    }
}

#[test]
fn a_stopped_move_finishes_its_name() {
    let mut groups = with_large_name(20);
    groups.put_inline("c", 10);
    let before = Rows::check(&groups).by_name;
    let split = begin_large_name(&mut groups);
    let home = groups.home;
    assert_eq!(groups.holder("m"), None);
    groups
        .commit_range(home.owner, RangeChange::StopMove { home: home.bucket, source: home.bucket, epoch: split.epoch });
    groups.run_move(&split);
    assert_eq!(groups.boundaries(), ["", "m"]);
    assert!(Rows::check(&groups).by_name == before);
}

#[test]
fn a_range_with_only_a_partial_name_is_not_retired() {
    let mut groups = with_large_name(20);
    let source = groups.split(Edge::Upper, at("m"));
    let split = begin_until_partial(&mut groups, source, Edge::Lower, at("n"));
    assert_eq!(groups.range(groups.home.sibling(split.target)).unwrap().names, None);
    let (key, retire) = groups.retirement(&split);
    assert_eq!(groups.commit_range(key, retire), BUSY);
}

#[test]
fn a_target_ignores_rows_that_a_recovered_source_sends_again() {
    let mut groups = with_large_name(20);
    let before = Rows::check(&groups).by_name;
    let split = begin_large_name(&mut groups);
    let source = groups.home.owner;
    let target = groups.home.sibling(split.target).owner;
    groups.step(&split);
    let RangeChange::Deliver { from, first, messages, .. } = groups.delivery(source, target, usize::MAX) else {
        panic!()
    };
    let count = messages.len() as u64;
    let twice = [messages.clone(), messages].concat();
    // A recovered source sends nothing before the reconciliation has begun in all groups.
    groups.change_recovery(&[source, target], RecoveryChange::Begin { round: 1 });
    let delivered =
        groups.commit_range(target, RangeChange::Deliver { from, first, messages: twice, are_abandoned: false });
    let through = first + 2 * count - 1;
    assert_eq!(delivered, Outcome::Delivered { through });
    groups.commit_range(source, RangeChange::Acknowledge { to: target, through });
    groups.change_recovery(&[source, target], RecoveryChange::Advance { round: 1, stage: Stage::Done });
    groups.run_move(&split);
    assert!(Rows::check(&groups).by_name == before);
}

#[test]
fn a_large_name_does_not_begin_to_move_while_an_external_body_waits() {
    let mut groups = with_large_name(0);
    let home = groups.home;
    let versions = vec![external::tests::version("zz", 1, &[])];
    groups.commit(home.owner, OwnerChange::ImportVersions { bucket: home.bucket, versions });
    (0..20).for_each(|_| groups.put_inline("zz", 128 << 10));
    let split = groups.begin_move(home.bucket, Edge::Upper, at("b")).unwrap();
    assert_eq!(groups.step(&split), BUSY);
    assert_eq!(groups.holder("zz"), Some(home));
}

#[test]
fn the_body_of_a_partial_name_is_not_settled() {
    let mut groups = with_large_name(0);
    let home = groups.home;
    groups.commit(home.owner, set_source(home.bucket, None, Some(SOURCE)));
    assert_eq!(groups.commit(home.owner, adoption(home.bucket, "m", 1, None)), Outcome::Done);
    (0..20).for_each(|_| groups.put_inline("m", 128 << 10));
    let split = begin_large_name(&mut groups);

    let view = groups.view(home.owner);
    let listed = external::query::page(view, home, None, 1).unwrap().remove(0);
    let content = NewContent::inline(BlobId::new(home.owner, groups.now_ms, 1), Bytes::from_static(b"x"));
    let settle = external::tests::settlement(view, &listed.id, BodyResult::Copied { content, md5: [7; 16] });
    assert_eq!(groups.commit(home.owner, settle), Outcome::Refused(Refusal::NoSuchVersion));

    groups.run_move(&split);
    let target = groups.holder("m").unwrap();
    assert_eq!(external::query::page(groups.view(target.owner), target, None, 9).unwrap().len(), 1);
}

#[test]
fn the_restore_of_a_partial_name_ends_after_its_earlier_events_have_arrived() {
    let mut groups = with_large_name(20);
    let home = groups.home;
    let OwnerChange::SetNotifications(mut set) = notifications(home.bucket, None) else { panic!() };
    set.notifications.rules[0].events = vec!["s3:ObjectRestore:*".to_owned()];
    groups.commit(home.owner, OwnerChange::SetNotifications(set));
    let options = VersionOptions { storage_class: StorageClass::GLACIER, ..VersionOptions::default() };
    let put = OwnerChange::PutObject { options, event: EventKind::Put, put: put_object(home.bucket, "m") };
    groups.commit(home.owner, put);
    let latest =
        |groups: &Groups, range: BucketSpace| versions_of(groups.view(range.owner), range, "m").remove(0).record;
    let version = latest(&groups, home).version;
    let restore = RestoreObject { bucket: home.bucket, key: "m".to_owned(), version, days: None, day_ms: DAY_MS };
    groups.commit(home.owner, OwnerChange::RestoreObject(restore));

    let split = begin_large_name(&mut groups);
    let target = home.sibling(split.target);
    let ticket = latest(&groups, target).ticket().unwrap();
    let queued = QueuedVersion { key: "m".to_owned(), version, ticket };
    let step = MoveStep::FinishMoves { versions: vec![FinishedMove { queued, keeps_archived: false, tier: None }] };
    let finish = OwnerChange::MoveVersions { bucket: target.bucket, step };
    groups.commit(target.owner, finish.clone());
    groups.run_move(&split);
    groups.commit(target.owner, finish);

    let events = notification::query::events(groups.view(target.owner), target.owner, TARGET, 9).unwrap();
    let kinds: Vec<EventKind> = events.iter().map(|(_, event)| event.kind).collect();
    assert_eq!(kinds, [EventKind::RestoreBegun, EventKind::RestoreCompleted]);
}

#[test]
fn a_move_ends_at_a_name_that_is_too_large() {
    for (edge, boundary, reached) in [(Edge::Upper, "b", "z"), (Edge::Lower, "y", "a\0")] {
        let mut groups = with_large_name(1);
        groups.commit(groups.home.owner, notifications(groups.home.bucket, None));
        add_too_many_events(&mut groups);
        let before = Rows::check(&groups).by_name;
        groups.split(edge, at(boundary));
        assert_eq!(groups.boundaries(), ["", reached]);
        assert_eq!(groups.holder("m"), Some(groups.home));
        assert!(Rows::check(&groups).by_name == before);
    }
}

#[test]
fn a_merge_keeps_the_range_of_a_name_that_is_too_large() {
    let mut groups = with_large_name(1);
    groups.commit(groups.home.owner, notifications(groups.home.bucket, None));
    let upper = groups.split(Edge::Upper, at("a"));
    add_too_many_events(&mut groups);
    let merge = groups.begin_move(upper.bucket, Edge::Lower, Goal::All).unwrap();
    groups.run_move(&merge);
    assert_eq!(groups.boundaries(), ["", "a\0"]);
    assert_eq!((groups.holder("a"), groups.holder("m")), (Some(groups.home), Some(upper)));
}
