//! Tests of forwarded writes and renames that the model does not reach: their quota, their locks, and late deliveries.

use super::groups::Groups;
use super::rows::{Name, Rows};
use super::{BUSY, at, forward, rename};
use crate::bucket::{self, BucketSetting, Versioning};
use crate::bucket_range::{Edge, Forward, RangeChange, Replaces, query};
use crate::id::{BlobId, RequestId};
use crate::key::BucketSpace;
use crate::object::Compression;
use crate::object::command::{NewContent, PutObject};
use crate::outcome::Outcome;
use crate::owner_change::OwnerChange;
use crate::testing::put_object;

#[test]
fn a_bucket_over_its_quota_can_rename_unless_it_would_grow() {
    for (versioning, is_allowed) in [(Versioning::Never, true), (Versioning::Enabled, false)] {
        let mut groups = Groups::new(false);
        let home = groups.home;
        groups.set(BucketSetting::Versioning(versioning));
        groups.put_inline("a", 60);
        groups.put_inline("y", 60);
        groups.set(BucketSetting::Quota(Some(50)));
        let upper = groups.split(Edge::Upper, at("m"));
        let id = forward(&mut groups, home, upper, &rename(home.bucket, "a", "x"));
        groups.deliver_all();
        let answer = query::answer(groups.view(upper.owner), upper.owner, id).unwrap().unwrap();
        assert_eq!(matches!(answer, Outcome::ObjectWritten(_)), is_allowed, "{answer:?}");
    }
}

#[test]
fn only_its_own_rename_releases_a_lock() {
    let mut groups = Groups::new(false);
    let home = groups.home;
    groups.put_inline("a", 10);
    let upper = groups.split(Edge::Upper, at("m"));
    let id = forward(&mut groups, home, upper, &rename(home.bucket, "a", "x"));
    for (forward, holder) in [(groups.new_request_id(), None), (id, Some(home))] {
        groups.commit_range(home.owner, RangeChange::ReleaseLock { bucket: home.bucket, key: "a".to_owned(), forward });
        assert_eq!(groups.holder("a"), holder);
    }
    assert!(Rows::check(&groups).by_name.contains_key(&Name::Main("a".to_owned())));
}

#[test]
fn a_blob_that_is_written_while_its_loan_is_on_its_way_counts_once() {
    let mut groups = Groups::new(false);
    let home = groups.home;
    let upper = groups.split(Edge::Upper, at("m"));
    let compression = Compression { plain_prefix_bytes: 0, compressed_bytes: 30 };
    let content = NewContent::in_volume(BlobId::new(home.owner, 1, 0), 100, 10).with_compression(Some(compression));
    let put = OwnerChange::put_object(PutObject { content, ..put_object(home.bucket, "a") });
    // The name is at the home again when the write arrives, so the client repeats the write there.
    forward(&mut groups, home, upper, &put);
    groups.commit_range(upper.owner, groups.delivery(home.owner, upper.owner, 1));
    assert!(matches!(groups.commit(home.owner, put), Outcome::ObjectWritten(_)));
    groups.deliver_all();
    assert_eq!(Rows::check(&groups).referenced_blobs().len(), 1);
}

/// Returns a PUT of `x` in the range `upper`, whose bytes belong to the home.
fn put_with_blob_of_home(groups: &Groups, upper: BucketSpace) -> OwnerChange {
    let content = NewContent::in_volume(BlobId::new(groups.home.owner, 1, 0), 100, 10);
    OwnerChange::put_object(PutObject { content, ..put_object(upper.bucket, "x") })
}

fn assert_is_refused(groups: &Groups, target: BucketSpace, forward: RequestId, target_bytes: u64) {
    let view = groups.view(target.owner);
    assert_eq!(query::answer(view, target.owner, forward).unwrap(), Some(BUSY));
    assert_eq!(bucket::query::counters(view, target.owner, target.bucket).unwrap().bytes, target_bytes);
    assert!(Rows::check(groups).referenced_blobs().is_empty());
}

#[test]
fn an_abandoned_write_is_refused() {
    let mut groups = Groups::new(false);
    let home = groups.home;
    let upper = groups.split(Edge::Upper, at("m"));
    let put = put_with_blob_of_home(&groups, upper);
    let id = forward(&mut groups, home, upper, &put);

    let (link, messages) = query::waiting_messages(groups.view(home.owner), home.owner, upper.owner).unwrap();
    let first = link.acknowledged + 1;
    groups.commit_range(upper.owner, RangeChange::Deliver { from: home.owner, first, messages, are_abandoned: true });
    groups.deliver_all();
    assert_is_refused(&groups, upper, id, 0);
}

#[test]
fn a_forwarded_write_does_not_replace_a_later_write_whoever_delivers_it() {
    for (is_rename, has_object) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut groups = Groups::new(false);
        let home = groups.home;
        groups.put_inline("a", 30);
        let upper = groups.split(Edge::Upper, at("m"));
        if has_object {
            groups.put_inline("x", 20);
        }
        let change = if is_rename { rename(home.bucket, "a", "x") } else { put_with_blob_of_home(&groups, upper) };
        let id = forward(&mut groups, home, upper, &change);
        groups.put_inline("x", 10);
        groups.deliver_all();
        assert_is_refused(&groups, upper, id, 10);
        assert_eq!(groups.holder("a"), Some(home));
        assert!(Rows::check(&groups).by_name.contains_key(&Name::Main("a".to_owned())));
    }
}

#[test]
fn a_forwarded_write_expires_in_time_although_the_clock_of_its_proposer_is_uncertain() {
    let mut groups = Groups::new(false);
    let home = groups.home;
    let upper = groups.split(Edge::Upper, at("m"));
    let id = groups.new_request_id();
    let forward = Forward::new(id, upper, &put_with_blob_of_home(&groups, upper), Replaces::Any);
    let mut command = groups.command(home.owner, OwnerChange::ChangeRange(RangeChange::Forward(forward)));
    command.latest_ms = Some(command.time_ms + 2 * 60 * 60 * 1000);
    assert_eq!(groups.apply(command), Outcome::Done);
    groups.now_ms += 60_000;
    groups.deliver_all();
    assert_is_refused(&groups, upper, id, 0);
}
