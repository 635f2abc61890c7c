//! A divided bucket is deleted or dropped as a whole, or not at all, and its name can then be used again.

use super::{FIRST, NAME, Nodes, SMALL, TestBucket, large};
use crate::client::Route;
use crate::client::bucket_steps::NewBucket;
use crate::client::user_removal::UserRemovalOutcome;
use crate::id::UserId;
use crate::jobs::range_leftovers::{self, SentMessages};
use crate::metadata::bucket::query::bucket_name;
use crate::metadata::bucket_range::{Edge, Goal, RangeChange, query};
use crate::metadata::command::Change;
use crate::metadata::key::BucketSpace;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::system_change::SystemChange;
use crate::metadata::view::MetadataView;
use crate::testing::{create_user, until};

impl TestBucket {
    /// Creates a bucket with Object Lock, whose upper range has a version of "z" under a legal hold.
    async fn with_locked_version(nodes: &Nodes) -> (Self, BucketSpace) {
        let bucket = Self::create_with(nodes, NewBucket { object_lock: true, ..NewBucket::default() }, false).await;
        for key in ["a", "z"] {
            bucket.put(key, &SMALL).await;
        }
        bucket.set_legal_hold("z", true).await;
        let upper = bucket.split("m").await;
        (bucket, upper)
    }

    async fn set_legal_hold(&self, key: &str, is_on: bool) {
        let version = self.find(key).await.found.unwrap().version;
        let hold = OwnerChange::SetLegalHold { bucket: self.home.bucket, key: key.to_owned(), version, is_on };
        let outcome = self.commit(self.home, hold).await;
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }

    pub(super) async fn delete_bucket(&self) -> Outcome {
        self.cluster.metadata().delete_bucket(UserId::ROOT, NAME.to_owned()).await.unwrap()
    }

    async fn drop_bucket(&self) -> Outcome {
        self.cluster.metadata().drop_bucket(UserId::ROOT, NAME.to_owned()).await.unwrap()
    }

    /// Takes the first steps of a drop, up to closing the bucket, and then kills and restarts the only node.
    async fn close_and_crash(self, nodes: &mut Nodes) -> Self {
        let Self { cluster, home } = self;
        let mark = SystemChange::MarkDropped { user: UserId::ROOT, bucket: home.bucket };
        assert_eq!(cluster.metadata().commit(Change::System(mark)).await.unwrap(), Outcome::Done);
        let close = RangeChange::CloseBucket { home: home.bucket };
        assert_eq!(cluster.metadata().commit_range(home.owner, close).await.unwrap(), Outcome::Done);
        let image = nodes.directories[&FIRST].killed();
        drop(cluster);
        nodes.stop(FIRST).await;
        nodes.directories.insert(FIRST, image);
        nodes.run(FIRST).await;
        Self { cluster: nodes.on(FIRST).clone(), home }
    }

    /// Waits until the name and the map are gone, and checks that the home and the other ranges are gone too.
    pub(super) async fn until_removed(&self, other_ranges: &[BucketSpace]) {
        let metadata = self.cluster.metadata();
        until("the name and the map are removed", async || {
            metadata.read(Route::System, |view| bucket_name(view, NAME)).await.unwrap().is_none()
                && metadata.range_map(self.home).await.unwrap().is_none()
        })
        .await;
        for range in other_ranges.iter().copied().chain([self.home]) {
            assert_eq!(metadata.bucket_record(range).await.unwrap(), None);
            assert!(self.find_in(range.into(), "z").await.is_none(), "{range:?} still answers");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_divided_bucket_is_deleted_only_if_all_its_ranges_are_empty() {
    let nodes = Nodes::bootstrap().await;
    for is_spread in [false, true] {
        let bucket = TestBucket::create_with(&nodes, NewBucket::default(), is_spread).await;
        let ranges = [bucket.split("m").await, bucket.split("t").await];
        bucket.put("z", &SMALL).await;
        assert_eq!(bucket.delete_bucket().await, Outcome::Refused(Refusal::BucketNotEmpty));
        assert_eq!(bucket.get("z").await, SMALL);

        bucket.delete("z").await;
        assert_eq!(bucket.delete_bucket().await, Outcome::Done);
        bucket.until_removed(&ranges).await;
    }
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_bucket_with_many_ranges_on_both_sides_of_its_home_is_deleted() {
    let nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    let mut ranges = Vec::new();
    for boundary in ["b", "c", "d"] {
        let finished = bucket.move_names(bucket.home, Edge::Lower, Goal::Boundary(boundary.to_owned())).await;
        ranges.push(bucket.home.sibling(finished.target));
    }
    for boundary in ["m", "n", "o", "p", "q", "r", "s"] {
        ranges.push(bucket.split(boundary).await);
    }
    assert_eq!(bucket.delete_bucket().await, Outcome::Done);
    bucket.until_removed(&ranges).await;
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_bucket_frees_the_own_and_the_borrowed_chunks_of_its_ranges() {
    let nodes = Nodes::bootstrap().await;
    for is_spread in [false, true] {
        let bucket = TestBucket::create_with(&nodes, NewBucket::default(), is_spread).await;
        for key in ["a", "y"] {
            bucket.put(key, &large()).await;
        }
        let upper = bucket.split("m").await;
        bucket.put("z", &large()).await;
        let blobs = [bucket.blob_of("a").await, bucket.blob_of("y").await, bucket.blob_of("z").await];
        for blob in blobs {
            assert!(bucket.has_chunks(blob).await);
        }

        assert_eq!(bucket.drop_bucket().await, Outcome::Done);
        bucket.until_removed(&[upper]).await;
        for blob in blobs {
            until("the chunks are freed", async || !bucket.has_chunks(blob).await).await;
        }
    }
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_version_in_any_range_keeps_the_bucket() {
    let nodes = Nodes::bootstrap().await;
    let (bucket, upper) = TestBucket::with_locked_version(&nodes).await;
    assert_eq!(bucket.drop_bucket().await, Outcome::Refused(Refusal::VersionLocked));
    bucket.put("n", &SMALL).await;
    assert_eq!(bucket.list("").await.unwrap(), ["a", "n", "z"]);

    bucket.set_legal_hold("z", false).await;
    assert_eq!(bucket.drop_bucket().await, Outcome::Done);
    bucket.until_removed(&[upper]).await;
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_job_drops_a_bucket_that_was_closed_before_a_crash() {
    let mut nodes = Nodes::bootstrap().await;
    let bucket = TestBucket::create(&nodes).await;
    bucket.put("z", &large()).await;
    let blob = bucket.blob_of("z").await;
    let upper = bucket.split("m").await;

    let bucket = bucket.close_and_crash(&mut nodes).await;
    bucket.until_removed(&[upper]).await;
    until("the chunks are freed", async || !bucket.has_chunks(blob).await).await;
    nodes.stop_all().await;
}

/// The version stands for one that was locked between the first check and the closing.
#[tokio::test(flavor = "multi_thread")]
async fn the_job_opens_a_closed_bucket_again_if_it_has_a_locked_version() {
    let mut nodes = Nodes::bootstrap().await;
    let (bucket, upper) = TestBucket::with_locked_version(&nodes).await;

    let bucket = bucket.close_and_crash(&mut nodes).await;
    for range in [bucket.home, upper] {
        until("the range is open", async || {
            let record = bucket.cluster.metadata().bucket_record(range).await.unwrap().expect("is not dropped");
            !record.range.unwrap().shared.is_closed
        })
        .await;
    }
    bucket.put("n", &SMALL).await;
    assert_eq!(bucket.list("").await.unwrap(), ["a", "n", "z"]);
    nodes.stop_all().await;
}

/// A bucket that is not spread has the same key as the old one, so the node looks it up with the old bucket's map.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_bucket_of_the_same_name_has_nothing_of_the_old_one() {
    let nodes = Nodes::bootstrap().await;
    for (is_spread, is_dropped) in [(false, false), (false, true), (true, false), (true, true)] {
        let old = TestBucket::create_with(&nodes, NewBucket::default(), is_spread).await;
        let old_upper = old.split("m").await;
        old.put("z", &SMALL).await;
        if is_dropped {
            assert_eq!(old.drop_bucket().await, Outcome::Done);
        } else {
            old.delete("z").await;
            assert_eq!(old.delete_bucket().await, Outcome::Done);
        }

        let new = TestBucket::create_with(&nodes, NewBucket::default(), is_spread).await;
        let found = new.find("z").await;
        assert_eq!((found.space(), found.found), (new.home, None));
        new.put("y", &SMALL).await;
        let new_upper = new.split("m").await;
        assert_ne!(new_upper, old_upper);
        for range in [old.home, old_upper] {
            let late = old.store(range, &SMALL, false).await;
            assert_eq!(old.commit_put(range, "z", late).await, Outcome::Refused(Refusal::NoSuchBucket));
        }
        assert_eq!(new.find("y").await.space(), new_upper);
        assert_eq!(new.list("").await.unwrap(), ["y"]);
        assert_eq!(new.drop_bucket().await, Outcome::Done);
    }
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_links_of_a_removed_user_are_deleted_in_the_second_pass() {
    let nodes = Nodes::bootstrap().await;
    let of_root = TestBucket::create(&nodes).await;
    of_root.split("m").await;
    let metadata = of_root.cluster.metadata();
    let anna = UserId(2);
    create_user(&of_root.cluster, "anna").await;
    let created = metadata.create_bucket(anna, "hers".to_owned(), String::new()).await.unwrap();
    let Outcome::BucketCreated { bucket } = created else { panic!("{created:?}") };
    let hers = TestBucket { cluster: of_root.cluster.clone(), home: BucketSpace::for_user(anna, bucket) };
    let split = hers.move_names(hers.home, Edge::Upper, Goal::Boundary("m".to_owned())).await;
    let upper = hers.home.sibling(split.target);
    assert_eq!(metadata.remove_user(anna, true).await.unwrap(), UserRemovalOutcome::Done);

    let mut sent = SentMessages::new();
    until("the user's keys are at rest", async || {
        range_leftovers::pass(&metadata, &mut sent).await.unwrap();
        !sent.is_empty()
    })
    .await;
    let has_rows = async |range: BucketSpace| {
        let read = move |view: &dyn MetadataView| {
            Ok(!query::links(view, range.owner)?.is_empty() || query::home_of(view, range.owner)?.is_some())
        };
        metadata.read(Route::Owner(range.owner), read).await.unwrap()
    };
    assert!(has_rows(hers.home).await && has_rows(upper).await);

    range_leftovers::pass(&metadata, &mut sent).await.unwrap();
    assert!(!has_rows(hers.home).await && !has_rows(upper).await);
    assert!(has_rows(of_root.home).await);
    assert_eq!(metadata.read(Route::System, query::ranged_users).await.unwrap(), [UserId::ROOT]);
    assert_eq!(metadata.keys_of(anna).await.unwrap().last, anna.owner_key());
    nodes.stop_all().await;
}
