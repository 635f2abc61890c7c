//! Discards the last entries of one group, at every point of a history, and reconciles the groups as the metadata client
//! does.

use std::collections::{BTreeMap, BTreeSet};

use super::client::versions_of;
use super::groups::Groups;
use super::model::Dice;
use super::rows::Rows;
use super::{BUSY, at, forward, names, rename};
use crate::apply::Applier;
use crate::bucket::{self, BucketSetting, OwnerRecord, Versioning};
use crate::bucket_range::cargo::ReturnedLoan;
use crate::bucket_range::map::MapChange;
use crate::bucket_range::message::{Message, MessageRecord};
use crate::bucket_range::recovery::bounds::FoundRanges;
use crate::bucket_range::recovery::loans::Recount;
use crate::bucket_range::recovery::{RecoveryChange, Repair, Stage};
use crate::bucket_range::{BucketRange, Edge, Goal, RangeChange, SettingsCopy, query};
use crate::error::ErrorKind;
use crate::field::Record;
use crate::id::{BlobId, BucketId, OwnerKey, VersionId};
use crate::key::{BucketSpace, OwnerSpace};
use crate::lifecycle::ExpireVersions;
use crate::object::VersionKind;
use crate::object::command::{CopyObject, DeleteObject, NewContent, VersionSelector, WriteCondition};
use crate::object::lock::ObjectLock;
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::test_group::{GROUP, voters};
use crate::testing::put_object;
use crate::tier::{TierId, usage};

const NAMES: [&str; 8] = ["a", "b", "g", "h", "n", "o", "x", "y"];
const ROUND: u64 = 2;

impl Groups {
    fn put_blob(&mut self, name: &str) {
        let written = self.try_put(name, |blob| NewContent::in_volume(blob, 100, 10));
        assert!(matches!(written, Outcome::ObjectWritten(_)), "{written:?}");
    }

    /// Copies an object to a name in another range.
    fn copy(&mut self, source_name: &str, name: &str) {
        let source = self.holder(source_name).unwrap();
        let target = self.holder(name).unwrap();
        let copy = CopyObject {
            source_bucket: source.bucket,
            source_key: source_name.to_owned(),
            source_version: versions_of(self.view(source.owner), source, source_name)[0].record.version,
            bucket: target.bucket,
            key: name.to_owned(),
            condition: WriteCondition::None,
            headers: None,
            tags: None,
            checksum: None,
            lock: ObjectLock::NONE,
            random: 1,
            quota_bytes: None,
        };
        forward(self, source, target, &OwnerChange::copy_object(copy));
        self.deliver_all();
    }

    fn delete(&mut self, space: BucketSpace, name: &str, version: VersionSelector) {
        let delete = DeleteObject { key: name.to_owned(), version, condition: WriteCondition::None, random: 1 };
        let delete =
            OwnerChange::DeleteObjects { bucket: space.bucket, deletes: vec![delete], bypass_governance: false };
        let deleted = self.commit(space.owner, delete);
        assert!(matches!(&deleted, Outcome::ObjectsDeleted(results) if results[0].is_ok()), "{deleted:?}");
    }

    fn found_ranges(&self, keys: &[OwnerKey]) -> BTreeMap<BucketId, BucketRange> {
        let records = keys.iter().filter_map(|key| bucket::query::bucket(self.view(*key), *key, "main").unwrap());
        records.map(|record| (record.id, record.range.map_or(BucketRange::whole(record.id), |range| *range))).collect()
    }

    /// Returns the versions that any range has, whether or not it holds their names.
    fn stored_versions(&self, keys: &[OwnerKey]) -> BTreeSet<(&'static str, VersionId)> {
        let mut versions = BTreeSet::new();
        for space in self.found_ranges(keys).into_keys().map(|id| self.home.sibling(id)) {
            for name in NAMES {
                let listed = versions_of(self.view(space.owner), space, name);
                versions.extend(listed.into_iter().map(|listed| (name, listed.record.version)));
            }
        }
        versions
    }

    fn repair(&mut self, key: OwnerKey, repair: &Repair) {
        loop {
            let outcome = self.commit_range(key, RangeChange::Repair { round: ROUND, repair: repair.clone() });
            self.deliver_all();
            match outcome {
                Outcome::MoveStepped { more: true } => {}
                Outcome::MoveStepped { more: false } | Outcome::Done => return,
                other => panic!("{other:?} for {repair:?}"),
            }
        }
    }

    fn settle_messages(&mut self, keys: &[OwnerKey]) {
        self.change_recovery(keys, RecoveryChange::Begin { round: ROUND });
        assert_eq!(self.change_map(MapChange::KeepKeys { round: ROUND, count: keys.len() as u64 - 1 }), Outcome::Done);
        self.deliver_lost();
        self.deliver_all();
        for &to in keys {
            for (from, link) in query::links(self.view(to), to).unwrap() {
                self.commit_range(from, RangeChange::Acknowledge { to, through: link.received });
            }
        }
        for id in self.found_ranges(keys).into_keys() {
            let space = self.home.sibling(id);
            while let Some((key, forward)) = query::first_lock(self.view(space.owner), space).unwrap() {
                self.commit_range(space.owner, RangeChange::ReleaseLock { bucket: id, key, forward });
            }
        }
    }

    fn reconcile_bucket(&mut self, keys: &[OwnerKey]) {
        let home = self.home;
        let map_epoch = self.map().epoch;
        let mut passes = 0;
        let found = loop {
            let found = FoundRanges { home: home.bucket, ranges: self.found_ranges(keys), map_epoch };
            let repairs = found.next_repairs();
            if repairs.is_empty() {
                break found;
            }
            passes += 1;
            assert!(passes < 20, "the repairs do not end: {repairs:?}");
            repairs.iter().for_each(|(id, repair)| self.repair(home.sibling(*id).owner, repair));
        };
        let (newest, version) = found.newest_settings().unwrap();
        let newest = home.sibling(newest);
        let settings = SettingsCopy::read(self.view(newest.owner), newest).unwrap().unwrap();
        self.commit_range(home.owner, RangeChange::AdoptSettings { bucket: home.bucket, settings });
        let map = found.map();
        for &bucket in found.ranges.keys().filter(|id| map.position(**id).is_none()) {
            let retire = RangeChange::RetireRange { home: home.bucket, bucket };
            assert_eq!(self.commit_range(home.sibling(bucket).owner, retire), Outcome::Done);
        }
        let replace = MapChange::ReplaceMap { round: ROUND, epoch: map.epoch, ranges: map.ranges };
        assert_eq!(self.change_map(replace), Outcome::Done);
        self.commit_range(home.owner, RangeChange::OpenBucket { home: home.bucket, version });
        self.ranges().into_iter().for_each(|(range, _)| self.share_with(range));
    }

    fn recount_loans(&mut self, keys: &[OwnerKey]) {
        self.run_recount(keys, Recount::new(keys.iter().copied()));
    }

    fn run_recount(&mut self, keys: &[OwnerKey], mut recount: Recount) {
        self.change_recovery(keys, RecoveryChange::Advance { round: ROUND, stage: Stage::Loans });
        while let Some(cursor) = recount.next_read() {
            let page = cursor.read(self.view(cursor.owner), 2).unwrap();
            for (key, counts) in recount.add(page) {
                self.repair(key, &Repair::SetLoans(counts));
            }
        }
        self.change_recovery(keys, RecoveryChange::Advance { round: ROUND, stage: Stage::Done });
    }
}

/// Returns groups that have split, merged, copied and renamed, and have kept their earlier states.
fn history(versioning: Versioning) -> Groups {
    let mut groups = Groups::new(true);
    let home = groups.home;
    if versioning != Versioning::Never {
        groups.set(BucketSetting::Versioning(versioning));
    }
    groups.keep_checkpoints();
    ["a", "g", "n", "x", "x"].into_iter().for_each(|name| groups.put_blob(name));
    groups.put_inline("y", 10);
    let upper = groups.split(Edge::Upper, at("m"));
    groups.put_blob("o");
    groups.copy("a", "y");
    let split = groups.begin_move(upper.bucket, Edge::Upper, at("t")).unwrap();
    groups.run_move(&split);
    let last = home.sibling(split.target);
    let lower = groups.split(Edge::Lower, at("c"));
    groups.copy("o", "b");
    groups.copy("b", "h");
    forward(&mut groups, last, upper, &rename(last.bucket, "x", "n"));
    groups.deliver_all();
    groups.set(BucketSetting::Policy("{}".to_owned()));
    [upper, last, lower].into_iter().for_each(|range| groups.share_with(range));
    let merge = groups.begin_move(upper.bucket, Edge::Upper, Goal::All).unwrap();
    groups.run_move(&merge);
    groups.put_blob("o");
    groups
}

#[test]
fn the_ranges_agree_again_whichever_entries_are_discarded() {
    for versioning in [Versioning::Never, Versioning::Enabled] {
        for checkpoint in 0..history(versioning).checkpoints() {
            println!("{versioning:?}, discarded from command {checkpoint} on");
            let mut groups = history(versioning);
            let keys = groups.keys();
            groups.discard_entries(checkpoint);
            groups.settle_messages(&keys);
            let before = groups.stored_versions(&keys);
            groups.reconcile_bucket(&keys);
            groups.recount_loans(&keys);

            Rows::check(&groups);
            let after = groups.stored_versions(&keys);
            for (name, version) in &before {
                let is_replaced = versioning == Versioning::Never
                    && after.iter().any(|(other, newer)| other == name && newer > version);
                assert!(after.contains(&(*name, *version)) || is_replaced, "a version of {name} is lost");
            }
            let policy = |(range, _): &(BucketSpace, _)| {
                bucket::query::bucket_policy(groups.view(range.owner), range.owner, range.bucket).unwrap()
            };
            assert!(groups.ranges().iter().all(|range| policy(range).is_some()), "the newest settings are lost");

            // The bucket can be divided and emptied again, and no delete frees the blob of another object.
            let source = groups.holder("y").unwrap();
            let split = groups.begin_move(source.bucket, Edge::Upper, at("xx")).unwrap();
            groups.run_move(&split);
            assert_eq!(groups.stored_versions(&groups.keys()), after);
            for (name, version) in after {
                let selector = if versioning == Versioning::Never {
                    VersionSelector::Latest
                } else {
                    VersionSelector::Id(version)
                };
                groups.delete(groups.holder(name).unwrap(), name, selector);
                groups.deliver_all();
                Rows::check(&groups);
            }
            assert!(Rows::check(&groups).referenced_blobs().is_empty());
        }
    }
}

/// Returns groups that have only split and merged since their first checkpoint. `g` and `o` need several parcels.
fn history_of_moves(dice: &mut Dice) -> Groups {
    let mut groups = Groups::new(true);
    groups.set(BucketSetting::Versioning(Versioning::Enabled));
    NAMES.into_iter().for_each(|name| groups.put_blob(name));
    ["g", "o"].repeat(3).into_iter().for_each(|name| groups.put_inline(name, 128 << 10));
    groups.keep_checkpoints();
    for _ in 0..16 {
        let boundary = dice.pick(&["b", "c", "g", "h", "m", "o", "p", "y"]);
        let source = groups.holder(boundary).unwrap().bucket;
        let goal = if dice.one_in(2) { Goal::All } else { at(boundary) };
        if let Ok(range_move) = groups.begin_move(source, dice.pick(&[Edge::Lower, Edge::Upper]), goal) {
            groups.run_move(&range_move);
        }
    }
    groups
}

#[test]
fn no_old_version_is_lost_with_the_entries_of_moves() {
    for seed in 0..500 {
        let mut dice = Dice(seed);
        let mut groups = history_of_moves(&mut dice);
        let keys = groups.keys();
        let versions = groups.stored_versions(&keys);
        let firsts: Vec<usize> = (0..=dice.below(3)).map(|_| dice.below(groups.checkpoints())).collect();
        println!("seed {seed}, discarded from the commands {firsts:?} on");
        groups.discard_entries_of_several(&firsts);
        groups.settle_messages(&keys);
        groups.reconcile_bucket(&keys);
        groups.recount_loans(&keys);
        assert_eq!(groups.stored_versions(&keys), versions);
        assert_eq!(Rows::check(&groups).referenced_blobs().len(), NAMES.len());
    }
}

/// Returns groups in which `n` has moved twice, each time to another group, and has then got a legal hold and a tag. The
/// last command is another one of that group.
fn history_of_a_hold(edge: Edge) -> Groups {
    let mut groups = Groups::new(true);
    groups.set(BucketSetting::Versioning(Versioning::Enabled));
    groups.set(BucketSetting::ObjectLock(None));
    groups.put_blob("n");
    groups.keep_checkpoints();
    let (first, unused, second) = if edge == Edge::Upper { ("g", "b", "m") } else { ("t", "y", "o") };
    let middle = groups.split(edge, at(first));
    groups.split(edge, at(unused));
    let split = groups.begin_move(middle.bucket, edge, at(second)).unwrap();
    groups.run_move(&split);
    let holder = groups.holder("n").unwrap();
    let version = versions_of(groups.view(holder.owner), holder, "n")[0].record.version;
    let hold = OwnerChange::SetLegalHold { bucket: holder.bucket, key: "n".to_owned(), version, is_on: true };
    groups.commit(holder.owner, hold);
    let tags = vec![("state".to_owned(), "later".to_owned())];
    let version = VersionSelector::Id(version);
    groups
        .commit(holder.owner, OwnerChange::SetObjectTags { bucket: holder.bucket, key: "n".to_owned(), version, tags });
    groups.commit_range(holder.owner, RangeChange::CheckSpace);
    groups
}

#[test]
fn an_outdated_record_of_a_version_does_not_undo_its_legal_hold_or_its_tags() {
    for edge in [Edge::Lower, Edge::Upper] {
        let last = history_of_a_hold(edge).checkpoints() - 1;
        // If both commands are of one group, the last one counts, so the hold itself is never discarded.
        for first in 0..last {
            println!("{edge:?}, discarded from command {first} on");
            let mut groups = history_of_a_hold(edge);
            let keys = groups.keys();
            groups.discard_entries_of_several(&[first, last]);
            groups.settle_messages(&keys);
            groups.reconcile_bucket(&keys);
            groups.recount_loans(&keys);

            assert_eq!(Rows::check(&groups).referenced_blobs().len(), 1);
            let holder = groups.holder("n").unwrap();
            let versions = versions_of(groups.view(holder.owner), holder, "n");
            let [listed] = &versions[..] else { panic!("{versions:?}") };
            let VersionKind::Object(object) = &listed.record.kind else { panic!("{listed:?}") };
            assert_eq!((listed.record.lock.legal_hold, object.tags.len()), (Some(true), 1));
        }
    }
}

#[test]
fn a_kept_parcel_does_not_enter_another_bucket_that_has_got_the_id_of_its_home() {
    let mut groups = Groups::with_checkpoints(false);
    let home = groups.home;
    groups.put_blob("x");
    // The first key after the user's own is in the same group.
    groups.split(Edge::Upper, at("y"));
    let upper = groups.split(Edge::Upper, at("m"));
    let merge = groups.begin_move(upper.bucket, Edge::Lower, Goal::All).unwrap();
    groups.run_move(&merge);
    groups.discard_entries(0);
    let created = groups.commit(home.owner, OwnerChange::create_bucket("other".to_owned(), String::new()));
    assert_eq!(created, Outcome::BucketCreated { bucket: home.bucket });

    groups.deliver_lost();
    assert!(versions_of(groups.view(home.owner), home, "x").is_empty());
}

#[test]
fn the_other_ranges_keep_their_objects_and_settings_if_the_creation_of_the_home_is_discarded() {
    for (is_spread, is_first_range_merged) in [(false, false), (true, false), (true, true)] {
        let mut groups = Groups::with_checkpoints(is_spread);
        let home = groups.home;
        groups.set(BucketSetting::Policy("{}".to_owned()));
        ["a", "n", "x"].into_iter().for_each(|name| groups.put_blob(name));
        if !is_spread {
            // The first key after the user's own is in the same group.
            groups.split(Edge::Upper, at("z"));
        }
        let last = groups.split(Edge::Upper, at("t"));
        let middle = groups.split(Edge::Upper, at("m"));
        if is_first_range_merged {
            let merge = groups.begin_move(middle.bucket, Edge::Lower, Goal::All).unwrap();
            groups.run_move(&merge);
        }
        let keys = groups.keys();
        groups.discard_entries(0);
        assert_eq!(groups.bucket(home), None);
        if !is_spread {
            // The cluster of a restore may have had, and deleted, more buckets than the backup.
            let owner = OwnerRecord { last_bucket: home.bucket.0 + 1, ..OwnerRecord::default() };
            groups.overwrite(home.owner, OwnerSpace(home.owner).owner(), &owner);
        }

        let settings = SettingsCopy::read(groups.view(last.owner), last).unwrap().unwrap();
        let repair = Repair::CreateHome { home: home.bucket, settings };
        assert_eq!(groups.commit_range(home.owner, RangeChange::Repair { round: 1, repair }), Outcome::Done);
        groups.settle_messages(&keys);
        groups.reconcile_bucket(&keys);
        groups.recount_loans(&keys);

        let names: Vec<&str> = groups.stored_versions(&keys).into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["n", "x"]);
        assert_eq!(Rows::check(&groups).referenced_blobs().len(), 2);
        assert_eq!(groups.holder("a"), Some(home));
        assert!(bucket::query::bucket_policy(groups.view(home.owner), home.owner, home.bucket).unwrap().is_some());
        let created = groups.commit(keys[0], OwnerChange::create_bucket("other".to_owned(), String::new()));
        assert!(matches!(created, Outcome::BucketCreated { bucket } if bucket != home.bucket), "{created:?}");
    }
}

#[test]
fn a_home_that_was_created_again_gets_names_although_no_gap_is_left() {
    let home = BucketId(1);
    let range = |names| BucketRange { names, move_epoch: 1, ..BucketRange::whole(home) };
    let ranges = BTreeMap::from([(home, range(None)), (BucketId(2), range(Some(names("", None))))]);
    let extend = Repair::Extend { home, bucket: home, epoch: 1, names: Some(names("", Some("\0"))) };
    assert_eq!(FoundRanges { home, ranges, map_epoch: 0 }.next_repairs(), [(home, extend)]);
}

#[test]
fn a_lender_that_has_lost_a_copy_frees_nothing_before_the_loans_are_counted() {
    let mut groups = Groups::new(true);
    let home = groups.home;
    let upper = groups.split(Edge::Upper, at("m"));
    groups.put_blob("a");
    groups.keep_checkpoints();
    groups.copy("a", "x");
    groups.discard_entries(0);

    let put = OwnerChange::put_object(put_object(home.bucket, "b"));
    assert_eq!(groups.commit(home.owner, put), Outcome::Refused(Refusal::OtherRange { home: home.bucket }));
    let split = groups.begin_move(home.bucket, Edge::Upper, at("c")).unwrap();
    assert_eq!(groups.step(&split), BUSY);

    let keys = groups.keys();
    groups.settle_messages(&keys);
    groups.reconcile_bucket(&keys);
    groups.change_recovery(&keys, RecoveryChange::Advance { round: ROUND, stage: Stage::Loans });
    groups.delete(home, "a", VersionSelector::Latest);
    let stale = RangeChange::Repair { round: ROUND - 1, repair: Repair::SetLoans(Vec::new()) };
    assert_eq!(groups.commit_range(home.owner, stale), Outcome::Refused(Refusal::InvalidMove));
    groups.recount_loans(&keys);
    assert_eq!(Rows::check(&groups).referenced_blobs().len(), 1);
    assert!(groups.group(home.owner).freed.is_empty());

    groups.delete(upper, "x", VersionSelector::Latest);
    groups.deliver_all();
    assert_eq!(groups.group(home.owner).freed.len(), 1);
}

#[test]
fn a_recount_without_some_keys_adds_lost_loans_and_removes_none() {
    let mut groups = Groups::new(true);
    let home = groups.home;
    let unreadable = groups.split(Edge::Upper, at("t"));
    groups.split(Edge::Upper, at("m"));
    groups.put_blob("a");
    groups.put_blob("b");
    groups.copy("b", "x");
    groups.keep_checkpoints();
    groups.copy("a", "n");
    groups.discard_entries(0);

    let keys = groups.keys();
    groups.settle_messages(&keys);
    groups.run_recount(&keys, Recount::from_remaining(keys.iter().copied().filter(|key| *key != unreadable.owner)));
    groups.delete(home, "a", VersionSelector::Latest);
    groups.delete(home, "b", VersionSelector::Latest);
    assert!(groups.group(home.owner).freed.is_empty());
    assert_eq!(Rows::check(&groups).referenced_blobs().len(), 2);
}

#[test]
fn a_recount_without_a_key_keeps_what_that_key_has_borrowed_from_a_borrower() {
    let mut groups = Groups::new(true);
    let home = groups.home;
    let unreadable = groups.split(Edge::Upper, at("t"));
    let middle = groups.split(Edge::Upper, at("m"));
    groups.put_blob("a");
    groups.copy("a", "n");
    groups.copy("n", "x");
    groups.delete(home, "a", VersionSelector::Latest);

    let keys = groups.keys();
    groups.settle_messages(&keys);
    groups.run_recount(&keys, Recount::from_remaining(keys.iter().copied().filter(|key| *key != unreadable.owner)));
    groups.delete(middle, "n", VersionSelector::Latest);
    groups.deliver_all();
    assert!(groups.group(home.owner).freed.is_empty());

    groups.delete(unreadable, "x", VersionSelector::Latest);
    groups.deliver_all();
    assert_eq!(groups.group(home.owner).freed.len(), 1);
}

#[test]
fn a_home_that_has_lost_its_first_move_is_not_deleted_and_expires_nothing() {
    let mut groups = Groups::new(true);
    let home = groups.home;
    groups.change_recovery(&[home.owner], RecoveryChange::EntriesDiscarded);
    let bucket = home.bucket;
    let expire = OwnerChange::ExpireVersions(ExpireVersions { bucket, versions: Vec::new() });
    for change in [expire, OwnerChange::DeleteBucket { bucket }, OwnerChange::DropBucket { bucket }] {
        assert_eq!(groups.commit(home.owner, change), BUSY);
    }
}

#[test]
fn the_return_of_an_unknown_loan_stops_a_group_unless_entries_were_discarded() {
    let mut groups = Groups::new(true);
    let home = groups.home;
    let upper = groups.split(Edge::Upper, at("m"));
    let blob = BlobId::new(home.owner, groups.now_ms, 0);
    groups.put_blob("a");
    let loan = ReturnedLoan { content: NewContent::in_volume(blob, 100, 10).content, bytes: 100, is_kept: false };
    let level = groups.group(home.owner).level;
    let messages = vec![MessageRecord { clock: 0, message: Message::Loans(vec![loan]) }.to_bytes_at(level)];
    let deliver = RangeChange::Deliver { from: upper.owner, first: 1, messages, are_abandoned: false };

    let command = groups.command(home.owner, OwnerChange::ChangeRange(deliver.clone()));
    let view = groups.view(home.owner);
    let error = Applier::open(view, GROUP).unwrap().apply(view, &voters(), level, &command).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Corrupt);

    groups.change_recovery(&[home.owner], RecoveryChange::EntriesDiscarded);
    assert_eq!(groups.commit_range(home.owner, deliver), Outcome::Delivered { through: 1 });
    assert_eq!(Rows::check(&groups).referenced_blobs(), BTreeSet::from([blob.created_ms()]));
}

#[test]
fn a_tier_counts_the_blobs_that_the_recount_of_loans_adds_or_removes() {
    let tier = TierId(1);
    let lent_and_deleted = || {
        let mut groups = Groups::new(true);
        let home = groups.home;
        groups.split(Edge::Upper, at("m"));
        groups.keep_checkpoints();
        groups.try_put("a", |blob| NewContent::in_volume(blob.moved_to(tier.remote_volume()), 100, 10));
        groups.copy("a", "x");
        groups.delete(home, "a", VersionSelector::Latest);
        groups
    };
    let mut seen = BTreeSet::new();
    for checkpoint in 0..lent_and_deleted().checkpoints() {
        let mut groups = lent_and_deleted();
        let keys = groups.keys();
        groups.discard_entries(checkpoint);
        groups.settle_messages(&keys);
        groups.reconcile_bucket(&keys);
        groups.recount_loans(&keys);

        let referenced = Rows::check(&groups).referenced_blobs().len() as u64;
        let count = |key: &OwnerKey| usage::usage(groups.view(*key), &[*key]).unwrap().get(tier).blobs;
        assert_eq!(keys.iter().map(count).sum::<u64>(), referenced, "discarded from command {checkpoint} on");
        seen.insert(referenced);
    }
    assert_eq!(seen, BTreeSet::from([0, 1]));
}

#[test]
fn the_names_that_no_range_holds_are_reported_as_lost() {
    let lost = |held: &[(&str, Option<&str>)]| {
        let home = BucketId(1);
        let range =
            |&(from, to)| BucketRange { names: Some(names(from, to)), move_epoch: 1, ..BucketRange::whole(home) };
        let ranges = (1..).map(BucketId).zip(held.iter().map(range)).collect();
        FoundRanges { home, ranges, map_epoch: 0 }.lost_names()
    };
    assert_eq!(lost(&[("", Some("m")), ("m", None)]), []);
    assert_eq!(lost(&[("", Some("m")), ("t", None)]), [names("m", Some("t"))]);
    assert_eq!(lost(&[("b", Some("m"))]), [names("", Some("b")), names("m", None)]);
    assert_eq!(lost(&[("", None), ("b", Some("m"))]), [], "an overlap is repaired first");
}
