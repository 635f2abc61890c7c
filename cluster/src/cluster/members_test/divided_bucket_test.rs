//! Tests the metadata client on buckets that are divided into key ranges (docs/internals/key-ranges.md). This file has
//! the bucket that the tests use. The simulation covers the same code under faults.

mod forwards;
mod full_disk;
mod listings;
mod lost_group;
mod partial_backup;
mod recovery;
mod removal;
mod requests;
mod stored_bytes;

use bytes::Bytes;
use futures::TryStreamExt;

use super::{Cluster, FIRST, Nodes};
use crate::client::Route;
use crate::client::bucket_steps::NewBucket;
use crate::client::ranges::{BucketRef, InRange};
use crate::data::testing::test_nodes;
use crate::error::Result;
use crate::id::{BlobId, GroupId, NodeId, OwnerKey, UserId};
use crate::metadata::bucket::{BucketRecord, BucketSetting};
use crate::metadata::bucket_range::{Edge, Goal, RangeMove};
use crate::metadata::command::Change;
use crate::metadata::key::{BucketSpace, OwnerSpace, Referent};
use crate::metadata::object::command::{
    CopyObject, DeleteObject, NewContent, PutObject, VersionSelector, WriteCondition,
};
use crate::metadata::object::lock::ObjectLock;
use crate::metadata::object::query::{ListObjects, ObjectPage};
use crate::metadata::object::{self, Content, ObjectRecord, ReferenceRecord, VersionKind, VersionRecord};
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::system_change::SystemChange;
use crate::metadata::upload;
use crate::metadata::view::{self, MetadataView};
use crate::testing::{put_object, until};

const NAME: &str = "divided";
const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
static SMALL: Bytes = Bytes::from_static(b"small");

/// Returns a body that is stored in a chunked blob.
fn large() -> Bytes {
    test_nodes::body(100_000, 1)
}

async fn three_nodes() -> Nodes {
    let mut nodes = Nodes::bootstrap().await;
    nodes.grow_to_three().await;
    nodes
}

/// Gives the keys from `boundary` on to a new group, and returns that.
async fn split_group(nodes: &Nodes, boundary: OwnerKey) -> GroupId {
    let map = nodes.on(FIRST).placement().map.clone();
    let begin = SystemChange::BeginSplit { parent: map.group_of(boundary), boundary, epoch: map.epoch() };
    let begun = nodes.on(FIRST).metadata().commit(Change::System(begin)).await.unwrap();
    let Outcome::SplitBegun { child } = begun else { panic!("{begun:?}") };
    let has_child = |node: &NodeId| {
        let cluster = nodes.on(*node);
        cluster.placement().group_of(boundary) == child && cluster.groups().find(child).is_some()
    };
    nodes.wait("every node has the new group", || ALL.iter().all(has_child)).await;
    child
}

/// The bucket `NAME` of the root user, as one node serves it.
struct TestBucket {
    cluster: Cluster,
    home: BucketSpace,
}

impl TestBucket {
    async fn create(nodes: &Nodes) -> Self {
        Self::create_with(nodes, NewBucket::default(), false).await
    }

    async fn create_with(nodes: &Nodes, new: NewBucket, is_spread: bool) -> Self {
        let cluster = nodes.on(FIRST).clone();
        let metadata = cluster.metadata();
        nodes.wait("the cluster supports key ranges", || metadata.level() >= OwnerChange::KEY_RANGES_LEVEL).await;
        let created = metadata.create_bucket_steps(UserId::ROOT, NAME.to_owned(), new, is_spread).await.unwrap();
        let Outcome::BucketCreated { bucket } = created else { panic!("{created:?}") };
        assert_eq!(bucket.is_spread(), is_spread);
        Self { cluster, home: BucketSpace::for_user(UserId::ROOT, bucket) }
    }

    fn through(&self, cluster: &Cluster) -> Self {
        Self { cluster: cluster.clone(), home: self.home }
    }

    fn by_name(&self) -> BucketRef {
        BucketRef::Name { owner: self.home.owner, name: NAME.to_owned() }
    }

    /// Moves the names from `boundary` to the end of their range into a new range, and returns that.
    async fn split(&self, boundary: &str) -> BucketSpace {
        let source = self.find(boundary).await.space();
        let finished = self.move_names(source, Edge::Upper, Goal::Boundary(boundary.to_owned())).await;
        self.home.sibling(finished.target)
    }

    /// Merges a range into the one before it.
    async fn merge(&self, range: BucketSpace) {
        self.move_names(range, Edge::Lower, Goal::All).await;
        assert_eq!(self.cluster.metadata().bucket_record(range).await.unwrap(), None);
    }

    async fn move_names(&self, source: BucketSpace, edge: Edge, goal: Goal) -> RangeMove {
        let metadata = self.cluster.metadata();
        let mut begun = Err(Refusal::RangeBusy);
        // The groups of a new cluster may not be migrated to volumes yet.
        until("the move begins", async || {
            begun = metadata.begin_move(source, edge, goal.clone()).await.unwrap();
            begun != Err(Refusal::RangeBusy)
        })
        .await;
        let range_move = begun.unwrap();
        metadata.run_move(self.home, &range_move).await.unwrap();
        range_move
    }

    async fn commit(&self, range: BucketSpace, change: OwnerChange) -> Outcome {
        self.cluster.metadata().commit(Change::Owner { owner: range.owner, change }).await.unwrap()
    }

    async fn set(&self, setting: BucketSetting) {
        let change = OwnerChange::SetBucketSetting { bucket: self.home.bucket, setting };
        assert_eq!(self.commit(self.home, change).await, Outcome::Done);
    }

    async fn store(&self, range: BucketSpace, body: &Bytes, is_encrypted: bool) -> NewContent {
        let mut writer = self.cluster.data().blob_writer(range.owner, is_encrypted);
        writer.push(body.clone()).await.unwrap();
        writer.finish().await.unwrap()
    }

    async fn commit_put(&self, range: BucketSpace, key: &str, content: NewContent) -> Outcome {
        self.commit(range, OwnerChange::put_object(PutObject { content, ..put_object(range.bucket, key) })).await
    }

    async fn try_put(&self, key: &str, body: &Bytes) -> Outcome {
        let range = self.find(key).await.space();
        let content = self.store(range, body, false).await;
        self.commit_put(range, key, content).await
    }

    async fn put(&self, key: &str, body: &Bytes) {
        assert_written(&self.try_put(key, body).await);
    }

    async fn copy(&self, source_key: &str, key: &str) -> Outcome {
        self.commit(self.home, self.copy_change(source_key, key).await).await
    }

    async fn copy_change(&self, source_key: &str, key: &str) -> OwnerChange {
        let source = self.find(source_key).await;
        let copy = CopyObject {
            source_bucket: source.bucket.id,
            source_key: source_key.to_owned(),
            source_version: source.found.unwrap().version,
            bucket: self.home.bucket,
            key: key.to_owned(),
            condition: WriteCondition::None,
            headers: None,
            tags: None,
            checksum: None,
            lock: ObjectLock::NONE,
            random: 1,
            quota_bytes: None,
        };
        OwnerChange::copy_object(copy)
    }

    async fn rename(&self, source: &str, target: &str) -> Outcome {
        self.commit(self.home, self.rename_change(source, target)).await
    }

    fn rename_change(&self, source: &str, target: &str) -> OwnerChange {
        OwnerChange::RenameObject {
            token: None,
            bucket: self.home.bucket,
            source: source.to_owned(),
            target: target.to_owned(),
            source_condition: WriteCondition::None,
            target_condition: WriteCondition::None,
            random: 1,
        }
    }

    /// Returns the refusal of each delete, or `None` if it has succeeded.
    async fn delete_objects(&self, range: BucketSpace, deletes: Vec<DeleteObject>) -> Vec<Option<Refusal>> {
        let change = OwnerChange::DeleteObjects { bucket: range.bucket, deletes, bypass_governance: false };
        match self.commit(range, change).await {
            Outcome::ObjectsDeleted(results) => results.into_iter().map(|result| result.err()).collect(),
            other => panic!("{other:?}"),
        }
    }

    async fn delete(&self, key: &str) {
        assert_eq!(self.delete_objects(self.home, vec![delete_of(key)]).await, [None]);
    }

    /// Returns the range that holds the key, with its latest version. Returns `None` if there is no such bucket.
    async fn find_in(&self, bucket: BucketRef, key: &str) -> Option<InRange<Option<VersionRecord>>> {
        let wanted = key.to_owned();
        let query = move |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord| {
            let found = object::query::version(view, owner, range.id, &wanted, VersionSelector::Latest);
            found.map(|found| found.map(|(version, _)| version))
        };
        self.cluster.metadata().read_name(bucket, key.to_owned(), query).await.unwrap().map(|found| *found)
    }

    async fn find(&self, key: &str) -> InRange<Option<VersionRecord>> {
        self.find_in(self.by_name(), key).await.expect("the bucket exists")
    }

    async fn object(&self, key: &str) -> ObjectRecord {
        match self.find(key).await.found.map(|version| version.kind) {
            Some(VersionKind::Object(object)) => object,
            other => panic!("{key} is {other:?}"),
        }
    }

    /// Returns the body of an object with at most one part.
    async fn get(&self, key: &str) -> Bytes {
        let ObjectRecord { mut content, bytes, .. } = self.object(key).await;
        if let Content::Parts { bucket, upload } = content {
            let owner = UserId::ROOT.key_of(bucket);
            let read = move |view: &dyn MetadataView| upload::query::parts(view, owner, bucket, upload, 0, 1);
            content = self.cluster.metadata().read(Route::Owner(owner), read).await.unwrap().remove(0).content;
        }
        let pieces: Vec<Bytes> = self.cluster.data().read(&content, bytes, 0..bytes).try_collect().await.unwrap();
        pieces.concat().into()
    }

    /// Returns the keys that begin with `prefix`.
    async fn list(&self, prefix: &str) -> Result<Vec<String>> {
        let list = ListObjects { prefix: prefix.to_owned(), limit: 1000, ..ListObjects::default() };
        let page = self.cluster.metadata().list_ranges(self.by_name(), list, list_range).await?;
        Ok(page.expect("the bucket exists").objects.into_iter().map(|(key, _)| key).collect())
    }

    async fn blob_of(&self, key: &str) -> BlobId {
        match self.object(key).await.content {
            Content::Blob { blob, .. } => blob,
            other => panic!("{key} has {other:?}"),
        }
    }

    async fn reference(&self, range: BucketSpace, blob: BlobId) -> Option<ReferenceRecord> {
        let key = OwnerSpace(range.owner).reference(&Referent::Blob(blob));
        let read = move |records: &dyn MetadataView| view::record::<ReferenceRecord>(records, &key);
        self.cluster.metadata().read(Route::Owner(range.owner), read).await.unwrap()
    }

    async fn has_chunks(&self, blob: BlobId) -> bool {
        !self.cluster.engine().chunk_store().chunks_of(vec![blob]).await.unwrap().remove(0).is_empty()
    }
}

fn list_range(
    view: &dyn MetadataView,
    owner: OwnerKey,
    range: &BucketRecord,
    list: &ListObjects,
) -> Result<ObjectPage> {
    object::query::list_objects(view, owner, range.id, list)
}

fn delete_of(key: &str) -> DeleteObject {
    DeleteObject { key: key.to_owned(), version: VersionSelector::Latest, condition: WriteCondition::None, random: 1 }
}

#[track_caller]
fn assert_written(outcome: &Outcome) {
    assert!(matches!(outcome, Outcome::ObjectWritten(_)), "{outcome:?}");
}
