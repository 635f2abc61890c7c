//! Tests of key ranges at the level of `apply`. `model` compares a divided bucket with a whole one under random
//! requests. The tests here cover what it does not reach: limits, large moves, and refused steps.

use bytes::Bytes;

use groups::Groups;
use requests::{notifications, replication_rule};
use rows::{Name, Rows};

use crate::bucket::{self, BucketSetting, Versioning};
use crate::bucket_range::map::{MOVES_MAX, MapChange, RANGES_MAX};
use crate::bucket_range::scope::Scope;
use crate::bucket_range::{
    Edge, Forward, Goal, Heirs, NameRange, ParcelLimit, Phase, RangeChange, RangeMove, Replaces, query,
};
use crate::id::{BlobId, BucketId, RequestId, UserId};
use crate::key::BucketSpace;
use crate::notification;
use crate::object::command::{NewContent, PutObject, WriteCondition};
use crate::object::external::{self, BodyResult};
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::replication::{self, DestinationId, RefillOutbox, SetReplication, SettleOutbox, Settled, Settlement};
use crate::testing::put_object;

mod background;
mod client;
mod forwards;
mod groups;
mod large_names;
mod listings;
mod model;
mod nameless;
mod recoveries;
mod reports;
mod requests;
mod restores;
mod rows;

const BUSY: Outcome = Outcome::Refused(Refusal::RangeBusy);

fn names(from: &str, to: Option<&str>) -> NameRange {
    NameRange { from: from.to_owned(), to: to.map(str::to_owned) }
}

fn at(boundary: &str) -> Goal {
    Goal::Boundary(boundary.to_owned())
}

impl Groups {
    fn try_put(&mut self, name: &str, content: impl FnOnce(BlobId) -> NewContent) -> Outcome {
        let space = self.holder(name).unwrap();
        let content = content(BlobId::new(space.owner, self.now_ms, 0));
        self.commit(space.owner, OwnerChange::put_object(PutObject { content, ..put_object(space.bucket, name) }))
    }

    fn put_inline(&mut self, name: &str, bytes: usize) {
        let written = self.try_put(name, |blob| NewContent::inline(blob, Bytes::from(vec![7; bytes])));
        assert!(matches!(written, Outcome::ObjectWritten(_)), "{written:?}");
    }

    /// Changes a setting at the home only.
    fn set(&mut self, setting: BucketSetting) {
        let set = OwnerChange::SetBucketSetting { bucket: self.home.bucket, setting };
        assert_eq!(self.commit(self.home.owner, set), Outcome::Done);
    }

    fn share_with(&mut self, range: BucketSpace) {
        let (_, settings) = self.unshared_settings().unwrap();
        self.commit_range(range.owner, RangeChange::AdoptSettings { bucket: range.bucket, settings });
    }

    /// Splits the home, and returns the new range.
    fn split(&mut self, edge: Edge, goal: Goal) -> BucketSpace {
        let split = self.begin_move(self.home.bucket, edge, goal).unwrap();
        self.run_move(&split);
        self.home.sibling(split.target)
    }

    fn boundaries(&self) -> Vec<String> {
        Rows::check(self);
        self.map().ranges.into_iter().map(|range| range.from).collect()
    }
}

#[test]
fn name_ranges_split_join_and_cover() {
    let middle = names("b", Some("d"));
    assert!(middle.contains("b") && middle.contains("c\u{10FFFF}") && !middle.contains("d") && !middle.contains("a"));
    assert_eq!(middle.split_at("b"), (None, Some(middle.clone())));
    assert_eq!(middle.split_at("c"), (Some(names("b", Some("c"))), Some(names("c", Some("d")))));
    assert_eq!(middle.split_at("d"), (Some(middle.clone()), None));
    assert_eq!(middle.joined(&names("d", None)), names("b", None));
    assert_eq!(middle.joined(&names("", Some("b"))), names("", Some("d")));

    let lower = names("", Some("b"));
    assert!(NameRange::cover_all([&names("d", None), &lower, &middle]));
    assert!(!NameRange::cover_all([&lower, &middle]), "no end");
    assert!(!NameRange::cover_all([&lower, &names("d", None)]), "a gap");
    assert!(!NameRange::cover_all([&lower, &middle, &names("c", None)]), "an overlap");
}

#[test]
fn the_map_refuses_moves_that_make_no_sense() {
    let mut groups = Groups::new(false);
    let home = groups.home.bucket;
    let upper = groups.split(Edge::Upper, at("m")).bucket;
    for (source, edge, goal) in [
        (BucketId::spread(9), Edge::Upper, at("x")),
        (home, Edge::Upper, Goal::All),
        (upper, Edge::Upper, Goal::All),
        (home, Edge::Upper, Goal::Entries(0)),
        (home, Edge::Lower, at("")),
        (home, Edge::Upper, at("m")),
        (upper, Edge::Lower, at("m")),
        (upper, Edge::Upper, at("a")),
    ] {
        assert_eq!(groups.begin_move(source, edge, goal.clone()), Err(Refusal::InvalidMove), "{source:?} {goal:?}");
    }
    assert_eq!(groups.boundaries(), ["", "m"]);
}

#[test]
fn a_range_takes_part_in_one_move_and_a_bucket_in_a_few() {
    let mut groups = Groups::new(false);
    let home = groups.home.bucket;
    let uppers = ["y", "w", "u", "s", "q", "o"].map(|boundary| groups.split(Edge::Upper, at(boundary)).bucket);
    let merge = groups.begin_move(uppers[0], Edge::Lower, Goal::All).unwrap();
    assert_eq!(merge.target, uppers[1]);
    assert_eq!(groups.map().candidates("z").collect::<Vec<_>>(), [uppers[0], uppers[1]]);
    assert_eq!(groups.map().candidates("x").collect::<Vec<_>>(), [uppers[1]]);
    for (source, goal) in [(uppers[0], Goal::Entries(1)), (uppers[1], Goal::Entries(1)), (uppers[2], Goal::All)] {
        assert_eq!(groups.begin_move(source, Edge::Upper, goal), Err(Refusal::RangeBusy));
    }
    for source in &uppers[2..][..MOVES_MAX - 1] {
        groups.begin_move(*source, Edge::Upper, Goal::Entries(1)).unwrap();
    }
    assert_eq!(groups.begin_move(home, Edge::Upper, at("b")), Err(Refusal::RangeBusy));
    groups.run_move(&merge);
    groups.split(Edge::Lower, at("b"));
    assert_eq!(groups.boundaries(), ["", "b", "o", "q", "s", "u", "w"]);
}

#[test]
fn a_bucket_has_a_limited_number_of_ranges() {
    let mut groups = Groups::new(false);
    let home = groups.home.bucket;
    for number in (1..RANGES_MAX).rev() {
        let boundary = format!("{number:04}");
        let epoch = groups.begin_move(home, Edge::Upper, at(&boundary)).unwrap().epoch;
        groups.change_map(MapChange::FinishMove { epoch, kept: Some(names("", Some(&boundary))) });
    }
    let too_many = Refusal::TooManyRanges { max: RANGES_MAX as u64 };
    assert_eq!(groups.begin_move(home, Edge::Upper, at("0")), Err(too_many));
    assert!(groups.begin_move(BucketId::spread(1), Edge::Lower, Goal::All).is_ok());
}

#[test]
fn late_changes_of_the_map_do_nothing() {
    let mut groups = Groups::new(false);
    let first = groups.begin_move(groups.home.bucket, Edge::Upper, at("m")).unwrap();
    groups.run_move(&first);
    let map = groups.map();
    groups.change_map(MapChange::FinishMove { epoch: first.epoch, kept: None });
    groups.change_map(MapChange::RemoveMap { epoch: first.epoch });
    assert_eq!(groups.map(), map);

    groups.change_map(MapChange::RemoveMap { epoch: map.epoch });
    groups.change_map(MapChange::FinishMove { epoch: first.epoch, kept: None });
    assert_eq!(query::map(groups.system_view(), UserId::ROOT, groups.home.bucket).unwrap(), None);
}

#[test]
fn a_move_raises_the_epochs_of_both_ranges_and_its_source_names_its_heir() {
    let mut groups = Groups::new(false);
    let home = groups.home;
    let upper = groups.split(Edge::Upper, at("p"));
    let lower = groups.split(Edge::Lower, at("g"));
    let epochs = |groups: &Groups| [lower, home, upper].map(|range| groups.range(range).unwrap().bounds_epoch);
    assert_eq!(epochs(&groups), [1, 2, 1]);
    assert_eq!(groups.range(home).unwrap().heirs, Heirs { lower: Some(lower.bucket), upper: Some(upper.bucket) });

    let merge = groups.begin_move(upper.bucket, Edge::Lower, Goal::All).unwrap();
    groups.step(&merge);
    groups.deliver_all();
    assert_eq!(epochs(&groups), [1, 3, 2]);
    assert_eq!(groups.range(home).unwrap().heirs, Heirs { lower: Some(lower.bucket), upper: None });
    assert_eq!(groups.range(upper).unwrap().heirs, Heirs { lower: Some(home.bucket), upper: Some(home.bucket) });
}

#[test]
fn a_split_at_the_last_name_is_one_step_of_its_source() {
    let mut groups = Groups::new(false);
    let home = groups.home;
    (0..4_500).for_each(|number| groups.put_inline(&format!("{number:04}"), 10));
    let split = groups.begin_move(home.bucket, Edge::Upper, Goal::Entries(1)).unwrap();
    assert_eq!(groups.step(&split), Outcome::MoveStepped { more: false });
    groups.run_move(&split);
    assert_eq!(groups.boundaries(), ["", "4499"]);
}

#[test]
fn a_split_that_moves_nothing_leaves_no_range() {
    let mut groups = Groups::new(false);
    let target = groups.split(Edge::Upper, Goal::Entries(5));
    assert_eq!(groups.boundaries(), [""]);
    groups.set(BucketSetting::Policy("{}".to_owned()));
    groups.share_with(target);
    assert_eq!(groups.bucket(target), None);
    let delete = OwnerChange::DeleteBucket { bucket: groups.home.bucket };
    assert_eq!(groups.commit(groups.home.owner, delete), Outcome::Done);
}

#[test]
fn a_divided_bucket_is_deleted_only_after_its_merge() {
    let mut groups = Groups::new(true);
    let home = groups.home;
    let upper = groups.split(Edge::Upper, at("m"));
    for space in [home, upper] {
        let bucket = space.bucket;
        for change in [OwnerChange::DeleteBucket { bucket }, OwnerChange::DropBucket { bucket }] {
            assert_eq!(groups.commit(space.owner, change), Outcome::Refused(Refusal::BucketDivided));
        }
    }
    let merge = groups.begin_move(upper.bucket, Edge::Lower, Goal::All).unwrap();
    groups.run_move(&merge);
    assert_eq!(groups.commit(home.owner, OwnerChange::DeleteBucket { bucket: home.bucket }), Outcome::Done);
}

#[test]
fn an_event_keeps_its_first_clock_through_all_moves() {
    let mut groups = Groups::new(false);
    let home = groups.home;
    groups.commit(home.owner, notifications(home.bucket, None));
    groups.put_inline("x", 10);
    let event_in = |groups: &Groups, range: BucketSpace| {
        notification::query::events(groups.view(range.owner), range.owner, model::TARGET, 1).unwrap().remove(0)
    };
    let (first_clock, _) = event_in(&groups, home);
    let upper = groups.split(Edge::Upper, at("m"));
    assert_eq!(event_in(&groups, upper).1.first_clock, Some(first_clock));
    let merge = groups.begin_move(upper.bucket, Edge::Lower, Goal::All).unwrap();
    groups.run_move(&merge);
    assert_eq!(event_in(&groups, home).1.first_clock, Some(first_clock));
}

#[test]
fn a_large_move_indexes_sends_and_cleans_up_in_several_steps() {
    let mut groups = Groups::new(false);
    let home = groups.home;
    groups.commit(home.owner, notifications(home.bucket, None));
    let name = |number: usize| format!("{number:04}");
    (0..4_500).for_each(|number| groups.put_inline(&name(number), 10));
    let split = groups.begin_move(home.bucket, Edge::Upper, Goal::Entries(2_250)).unwrap();
    let mut phases = Vec::new();
    while groups.step(&split) == (Outcome::MoveStepped { more: true }) {
        phases.push(match groups.range(home).unwrap().moving.unwrap().phase {
            Phase::Indexing { .. } => "indexing",
            Phase::Sending => "sending",
            Phase::Clearing { .. } => "clearing",
        });
        groups.deliver_all();
        groups.put_inline(&name(2_250), 10);
    }
    groups.deliver_all();
    groups.finish_move(&split);
    let steps = phases.len();
    assert!(steps > phases.iter().filter(|phase| **phase != "sending").count() + 1, "{phases:?}");
    phases.dedup();
    assert_eq!(phases, ["indexing", "sending", "clearing"]);
    assert_eq!(groups.boundaries(), ["", "2250"]);
    let rows = Rows::check(&groups);
    assert_eq!((rows.by_name.len(), rows.events.len()), (4_500, 4_500));
    assert_eq!(rows.events[&Name::Main(name(2_250))].len(), 1 + steps);
}

#[test]
fn parcels_fill_most_of_their_limit_and_never_exceed_it() {
    let mut groups = Groups::new(false);
    (0..600).for_each(|number| groups.put_inline(&format!("{number:03}"), 4 << 10));
    let source = groups.home.owner;
    let split = groups.begin_move(groups.home.bucket, Edge::Upper, at("001")).unwrap();
    let target = groups.home.sibling(split.target).owner;
    groups.step(&split);
    for bytes in [256 << 10, 1 << 20, 128 << 10] {
        groups.deliver_all();
        let (key, step) = groups.step_of(&split, ParcelLimit::with_bytes(bytes));
        groups.commit_range(key, step);
        let (_, messages) = query::waiting_messages(groups.view(source), source, target).unwrap();
        let sent = messages.iter().map(Bytes::len).sum::<usize>() as u32;
        assert!((bytes / 3 * 2..=bytes).contains(&sent), "{sent} of {bytes}");
    }
}

#[test]
fn a_step_acknowledges_the_last_parcel_only_if_it_was_delivered() {
    let mut groups = Groups::new(false);
    (0..200).for_each(|number| groups.put_inline(&format!("{number:03}"), 4 << 10));
    let before = Rows::check(&groups).by_name;
    let source = groups.home.owner;
    let split = groups.begin_move(groups.home.bucket, Edge::Upper, at("001")).unwrap();
    let target = groups.home.sibling(split.target).owner;
    let link = |groups: &Groups| query::link(groups.view(source), source, target).unwrap();
    groups.step(&split);
    let first = link(&groups);
    assert_eq!((groups.step(&split), link(&groups)), (BUSY, first));

    groups.commit_range(target, groups.delivery(source, target, usize::MAX));
    let (key, step) = groups.step_of(&split, ParcelLimit::FIRST);
    assert_eq!(groups.commit_range(key, step.clone()), Outcome::MoveStepped { more: true });
    let second = link(&groups);
    assert!(second.acknowledged == first.sent && second.has_waiting());
    // A second driver repeats the step, which must not drop the parcel that is on its way.
    assert_eq!((groups.commit_range(key, step), link(&groups)), (BUSY, second));
    groups.deliver_all();
    groups.run_move(&split);
    assert!(Rows::check(&groups).by_name == before);
}

#[test]
fn a_move_waits_for_an_external_body() {
    let mut groups = Groups::new(false);
    let home = groups.home;
    let versions = vec![external::tests::version("x", 1, &[])];
    groups.commit(home.owner, OwnerChange::ImportVersions { bucket: home.bucket, versions });
    let split = groups.begin_move(home.bucket, Edge::Upper, at("m")).unwrap();
    assert_eq!(groups.step(&split), BUSY);

    let view = groups.view(home.owner);
    let listed = external::query::page(view, home, None, 1).unwrap().remove(0);
    let settle = external::tests::settlement(view, &listed.id, BodyResult::LeftOut { reason: "damaged".to_owned() });
    assert_eq!(groups.commit(home.owner, settle), Outcome::Done);
    groups.run_move(&split);
    assert_eq!(groups.boundaries(), ["", "m"]);
}

/// Sends the first parcel of a split, with a chunked blob under the name `x`.
fn with_parcel_on_its_way() -> (Groups, RangeMove) {
    let mut groups = Groups::new(false);
    groups.try_put("x", |blob| NewContent::in_volume(blob, 100, 10));
    groups.put_inline("y", 10);
    let split = groups.begin_move(groups.home.bucket, Edge::Upper, at("m")).unwrap();
    groups.step(&split);
    (groups, split)
}

#[test]
fn a_dropped_target_discards_the_parcel_and_returns_its_loans() {
    let (mut groups, split) = with_parcel_on_its_way();
    let home = groups.home;
    let target = home.sibling(split.target);
    let drop_home = |version| RangeChange::DropHome { home: home.bucket, version };
    assert_eq!(groups.commit_range(home.owner, drop_home(1)), BUSY, "it is open");
    groups.commit_range(home.owner, RangeChange::CloseBucket { home: home.bucket });
    assert_eq!(groups.commit_range(home.owner, drop_home(1)), BUSY, "it was closed at another version");
    assert_eq!(groups.commit_range(home.owner, drop_home(2)), Outcome::Done);
    groups.commit_range(target.owner, RangeChange::DropRange { home: home.bucket, bucket: target.bucket });
    groups.deliver_all();
    assert_eq!(groups.bucket(target), None);
    assert!(Rows::check(&groups).referenced_blobs().is_empty());
    assert_eq!(groups.group(home.owner).freed.len(), 1);
}

#[test]
fn a_range_keeps_its_newer_settings() {
    let (mut groups, split) = with_parcel_on_its_way();
    let target = groups.home.sibling(split.target);
    groups.set(BucketSetting::Policy("{}".to_owned()));
    let (_, older) = groups.unshared_settings().unwrap();
    groups.set(BucketSetting::Policy(String::new()));
    groups.set(BucketSetting::Versioning(Versioning::Enabled));
    groups.share_with(target);
    groups.commit_range(target.owner, RangeChange::AdoptSettings { bucket: target.bucket, settings: older });
    groups.run_move(&split);
    assert_eq!(groups.holder("x"), Some(target));
    assert_eq!(groups.bucket(target).unwrap().versioning, Versioning::Enabled);
    assert_eq!(bucket::query::bucket_policy(groups.view(target.owner), target.owner, target.bucket).unwrap(), None);
}

#[test]
fn names_take_their_settings_along() {
    let mut groups = Groups::new(false);
    let lower = groups.split(Edge::Lower, at("c"));
    let middle = groups.split(Edge::Lower, at("m"));
    groups.set(BucketSetting::Versioning(Versioning::Enabled));
    groups.share_with(middle);
    let merge = groups.begin_move(middle.bucket, Edge::Lower, Goal::All).unwrap();
    groups.run_move(&merge);
    assert_eq!(groups.bucket(lower).unwrap().versioning, Versioning::Enabled);
}

#[test]
fn a_resync_reaches_the_names_that_were_on_their_way() {
    let mut groups = Groups::new(false);
    let home = groups.home;
    groups.set(BucketSetting::Versioning(Versioning::Enabled));
    groups.put_inline("x", 10);
    let rules = vec![replication_rule("", false)];
    let set = SetReplication { bucket: home.bucket, role: String::new(), rules };
    groups.commit(home.owner, OwnerChange::SetReplication(set));
    let split = groups.begin_move(home.bucket, Edge::Upper, at("m")).unwrap();
    groups.step(&split);

    let destination = DestinationId(1);
    for _ in 0..10 {
        let refill = RefillOutbox::Begin { destination, with_replicas: false };
        groups.commit(home.owner, OwnerChange::RefillOutbox { bucket: home.bucket, refill });
    }
    assert!(groups.range(home).unwrap().shared.refills.len() < 10, "old resyncs are merged");
    let target = home.sibling(split.target);
    groups.share_with(target);
    groups.run_move(&split);
    let rows = replication::query::outbox(groups.view(target.owner), target, destination, None, 1).unwrap();
    assert_eq!(rows[0].1.key, "x");
    Rows::check(&groups);
}

#[test]
fn a_dead_letter_is_dropped_if_its_rule_was_removed_while_it_moved() {
    let mut groups = Groups::new(false);
    let home = groups.home;
    groups.set(BucketSetting::Versioning(Versioning::Enabled));
    let set_rules =
        |rules| OwnerChange::SetReplication(SetReplication { bucket: home.bucket, role: String::new(), rules });
    groups.commit(home.owner, set_rules(vec![replication_rule("", false)]));
    groups.put_inline("x", 10);
    let destination = DestinationId(1);
    let clock = replication::query::outbox(groups.view(home.owner), home, destination, None, 1).unwrap()[0].0;
    let settled = vec![Settled { destination, clock, result: Settlement::GivenUp { reason: "refused".to_owned() } }];
    groups.commit(home.owner, OwnerChange::SettleOutbox(SettleOutbox { bucket: home.bucket, settled, refusal: None }));

    let split = groups.begin_move(home.bucket, Edge::Upper, at("m")).unwrap();
    groups.step(&split);
    groups.commit(home.owner, set_rules(Vec::new()));
    let target = home.sibling(split.target);
    groups.share_with(target);
    groups.run_move(&split);
    assert_eq!(groups.holder("x"), Some(target));
    assert_eq!(replication::query::dead_letters(groups.view(target.owner), target, destination, 1).unwrap(), []);
    Rows::check(&groups);
}

#[test]
fn a_closed_bucket_refuses_names_settings_and_parcels_until_it_is_opened() {
    let mut groups = Groups::new(false);
    let home = groups.home;
    groups.split(Edge::Upper, at("m"));
    let close = RangeChange::CloseBucket { home: home.bucket };
    groups.commit_range(home.owner, close.clone());
    let policy = OwnerChange::SetBucketSetting { bucket: home.bucket, setting: BucketSetting::Policy("{}".to_owned()) };
    for change in [OwnerChange::put_object(put_object(home.bucket, "a")), policy] {
        assert_eq!(groups.commit(home.owner, change), Outcome::Refused(Refusal::OtherRange { home: home.bucket }));
    }
    let split = groups.begin_move(home.bucket, Edge::Upper, at("c")).unwrap();
    assert_eq!(groups.step(&split), BUSY);

    let open = RangeChange::OpenBucket { home: home.bucket, version: groups.range(home).unwrap().shared.version };
    groups.commit_range(home.owner, open.clone());
    groups.put_inline("a", 10);
    groups.run_move(&split);
    groups.commit_range(home.owner, close);
    groups.commit_range(home.owner, open);
    assert_eq!(groups.holder("a"), None, "a late command has opened the bucket");
}

/// Forwards a change from `sender` to `target`, without delivering it.
fn forward(groups: &mut Groups, sender: BucketSpace, target: BucketSpace, change: &OwnerChange) -> RequestId {
    let id = groups.new_request_id();
    let (Scope::Name { name, .. } | Scope::Rename { target: name, .. }) = change.scope() else { panic!("{change:?}") };
    let replaces = Replaces::read(groups.view(target.owner), target, name).unwrap();
    let forward = OwnerChange::ChangeRange(RangeChange::Forward(Forward::new(id, target, change, replaces)));
    let mut command = groups.command(sender.owner, forward);
    let counters = bucket::query::counters(groups.view(sender.owner), sender.owner, sender.bucket).unwrap();
    command.other_ranges_bytes = Some(counters.bytes);
    assert_eq!(groups.apply(command), Outcome::Done);
    id
}

fn rename(bucket: BucketId, source: &str, target: &str) -> OwnerChange {
    OwnerChange::RenameObject {
        token: None,
        bucket,
        source: source.to_owned(),
        target: target.to_owned(),
        source_condition: WriteCondition::None,
        target_condition: WriteCondition::None,
        random: 1,
    }
}

#[test]
fn a_write_under_a_quota_must_state_the_bytes_of_the_other_ranges() {
    let mut groups = Groups::new(false);
    let home = groups.home;
    groups.set(BucketSetting::Quota(Some(100)));
    groups.split(Edge::Upper, at("m"));
    let mut put = |other_ranges_bytes| {
        let content = NewContent::in_volume(BlobId::new(home.owner, 1, 0), 60, 10);
        let put = OwnerChange::put_object(PutObject { content, ..put_object(home.bucket, "a") });
        let mut command = groups.command(home.owner, put);
        command.other_ranges_bytes = other_ranges_bytes;
        groups.apply(command)
    };
    assert_eq!(put(None), Outcome::Refused(Refusal::OtherRange { home: home.bucket }));
    assert_eq!(put(Some(41)), Outcome::Refused(Refusal::QuotaExceeded));
    assert!(matches!(put(Some(40)), Outcome::ObjectWritten(_)));
}
