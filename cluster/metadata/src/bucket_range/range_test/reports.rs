//! Tests that moves do not change what a bucket reports: its usage history, and the order of its events.

use super::at;
use super::groups::Groups;
use super::model::TARGET;
use super::requests::notifications;
use crate::bucket_range::{Edge, Goal};
use crate::key::BucketSpace;
use crate::notification::{self, OBJECT_GET, QueueEvent};
use crate::outcome::Outcome;
use crate::owner_change::OwnerChange;
use crate::usage::{self, DAY_MS, DAYS, History};

fn usage_history(groups: &Groups) -> History {
    let of_key = |key| usage::history(groups.view(key), key, groups.now_ms, DAYS).unwrap();
    History::sum(groups.keys().into_iter().map(of_key).collect())
}

fn merge_downwards(groups: &mut Groups, range: BucketSpace) {
    let merge = groups.begin_move(range.bucket, Edge::Lower, Goal::All).unwrap();
    groups.run_move(&merge);
    assert!(groups.bucket(range).is_none());
}

#[test]
fn a_merge_keeps_the_usage_history_of_its_bucket() {
    for is_spread in [false, true] {
        for order in [[0, 1, 2], [2, 1, 0]] {
            let mut groups = Groups::new(is_spread);
            // Some of these ranges have the first key in their group, which takes the histories of the others.
            let ranges = ["x", "p", "h"].map(|boundary| groups.split(Edge::Upper, at(boundary)));
            for (name, bytes) in [("a", 1), ("i", 10), ("q", 100), ("y", 1000)] {
                groups.put_inline(name, bytes);
                groups.now_ms += DAY_MS;
            }
            for index in order {
                let before = usage_history(&groups);
                assert_eq!(before.bytes[..6], [0, 1, 11, 111, 1111, 1111]);
                assert_eq!(before.buckets[0], ("main".to_owned(), before.bytes.clone()));
                merge_downwards(&mut groups, ranges[index]);
                assert_eq!(usage_history(&groups), before);
                groups.now_ms += DAY_MS;
            }
        }
    }
}

#[test]
fn a_merge_keeps_the_usage_history_if_a_clock_that_is_still_in_yesterday_ends_it() {
    let mut groups = Groups::new(false);
    let upper = groups.split(Edge::Upper, at("m"));
    groups.put_inline("x", 10);
    groups.now_ms += 3 * DAY_MS;
    let before = usage_history(&groups);
    let merge = groups.begin_move(upper.bucket, Edge::Lower, Goal::All).unwrap();
    while groups.step(&merge) == (Outcome::MoveStepped { more: true }) {
        groups.deliver_all();
    }
    groups.deliver_all();
    groups.now_ms -= DAY_MS;
    groups.finish_move(&merge);
    groups.now_ms += DAY_MS;
    assert!(groups.bucket(upper).is_none());
    assert_eq!(usage_history(&groups), before);
}

#[test]
fn a_new_bucket_of_the_same_name_does_not_inherit_the_usage_of_merged_ranges() {
    let mut groups = Groups::new(false);
    let home = groups.home;
    let upper = groups.split(Edge::Upper, at("m"));
    groups.put_inline("x", 10);
    groups.now_ms += DAY_MS;
    merge_downwards(&mut groups, upper);
    assert_eq!(groups.commit(home.owner, OwnerChange::DropBucket { bucket: home.bucket }), Outcome::Done);
    groups.commit(home.owner, OwnerChange::create_bucket("main".to_owned(), String::new()));
    let history = usage_history(&groups);
    assert_eq!(history.bytes, [0, 10, 0]);
    assert_eq!(history.buckets[0], ("main".to_owned(), vec![0; 3]));
}

#[test]
fn the_event_of_a_read_during_a_move_stays_behind_that_of_the_put() {
    let mut groups = Groups::new(false);
    let home = groups.home;
    groups.commit(home.owner, notifications(home.bucket, None));
    // More than the first parcel takes.
    (0..600).for_each(|number| groups.put_inline(&format!("n{number:03}"), 1_000));
    let split = groups.begin_move(home.bucket, Edge::Upper, at("m")).unwrap();
    while groups.holder("n599") == Some(home) {
        assert_eq!(groups.step(&split), Outcome::MoveStepped { more: true });
        groups.deliver_all();
    }
    assert_eq!(groups.holder("n000"), Some(home));
    let read = QueueEvent {
        target: TARGET.to_owned(),
        name: OBJECT_GET.to_owned(),
        bucket: "main".to_owned(),
        key: "n000".to_owned(),
        ..QueueEvent::default()
    };
    assert_eq!(groups.commit(home.owner, OwnerChange::QueueEvent(read)), Outcome::Done);
    groups.run_move(&split);

    let target = home.sibling(split.target).owner;
    let events = notification::query::events(groups.view(target), target, TARGET, 1_000).unwrap();
    let of_name = events.iter().map(|(_, event)| event).filter(|event| event.key == "n000");
    let are_reads: Vec<bool> =
        of_name.map(|event| event.minio.as_ref().is_some_and(|minio| minio.name == OBJECT_GET)).collect();
    assert_eq!(are_reads, [false, true]);
}
