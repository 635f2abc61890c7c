//! Tests a pass of the tree job over a real group: expired data is deleted, and the rest is kept.

use std::time::Duration;

use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use crate::client::Route;
use crate::cluster::Cluster;
use crate::id::{BucketId, EntryId, UploadId, UserId};
use crate::jobs::trees::{Tree, TreeRetention, idle_uploads};
use crate::metadata::command::Change;
use crate::metadata::key::{BucketSpace, OwnerSpace, TreeSpace};
use crate::metadata::object::command::NewContent;
use crate::metadata::object::lock::ObjectLock;
use crate::metadata::object::{ETag, ObjectHeaders, VersionOptions};
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::tree::command::{
    At, CopiedEntry, CreateSession, NewFile, PathOrigin, PutFile, TreeChange, WriteMode,
};
use crate::metadata::tree::{self, Author, EntryName, SessionKind, TreePath};
use crate::metadata::upload::NewPart;
use crate::metadata::upload::query::{ListUploads, parts};
use crate::metadata::view::MetadataView;
use crate::testing::{TestEngine, create_user, initialize, start, write_unreadable_row};

fn path(text: &str) -> TreePath {
    text.split('/').map(|name| EntryName { name: name.to_owned(), key: name.to_owned() }).collect()
}

async fn change(cluster: &Cluster, bucket: BucketId, change: TreeChange) -> Outcome {
    let author = Author { user: UserId::ROOT, device: String::new() };
    let change = OwnerChange::Tree { origin: PathOrigin::Root, bucket, author, quota_bytes: None, change };
    let owner = UserId::ROOT.owner_key();
    cluster.metadata().commit(Change::Owner { owner, change }).await.expect("commits")
}

async fn session(cluster: &Cluster, bucket: BucketId, id: u8, expires_ms: u64) {
    let create = CreateSession {
        session: UploadId([id; 16]),
        kind: SessionKind::Sequential,
        bytes: None,
        details: Bytes::new(),
        expires_ms,
    };
    change(cluster, bucket, TreeChange::CreateSession(create)).await;
}

/// Returns the numbers of trash items, vacated places and upload sessions.
async fn remaining_counts(cluster: &Cluster, bucket: BucketId) -> (usize, usize, usize) {
    let owner = UserId::ROOT.owner_key();
    let tree = TreeSpace(BucketSpace::new(owner, bucket));
    let client = cluster.metadata();
    let read = client.read(Route::Owner(owner), move |view| {
        let trash = tree::query::trash(view, tree, None, 100)?.len();
        let vacated = tree::query::vacated_places(view, tree, 100, usize::MAX)?.places.len();
        Ok((trash, vacated, tree::query::sessions(view, tree, None, 100)?.len()))
    });
    read.await.expect("reads")
}

async fn find(cluster: &Cluster, bucket: BucketId, at: &str) -> EntryId {
    let owner = UserId::ROOT.owner_key();
    let at = At::Path(path(at));
    let tree = TreeSpace(BucketSpace::new(owner, bucket));
    let found = cluster.metadata().read(Route::Owner(owner), move |view| tree::query::find(view, tree, &at)).await;
    found.expect("reads").expect("is there").record.id
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_items_are_removed() {
    let engine = TestEngine::new();
    let cluster = start(&engine).await;
    initialize(&cluster).await;
    let name = "root--drive".to_owned();
    let created = cluster.metadata().create_bucket(UserId::ROOT, name, String::new()).await.expect("answers");
    let Outcome::BucketCreated { bucket } = created else { panic!("{created:?}") };
    for at in ["a/b/c", "d"] {
        change(&cluster, bucket, TreeChange::CreateFolder { path: path(at), rename: None }).await;
    }
    change(&cluster, bucket, TreeChange::Trash { at: At::Path(path("a")), expected_rev: None }).await;
    let entry = find(&cluster, bucket, "d").await;
    let begun = change(&cluster, bucket, TreeChange::BeginCopy { from: entry, to: path("e"), rename: None }).await;
    let Outcome::CopyBegun { copy } = begun else { panic!("{begun:?}") };
    let entries = vec![CopiedEntry { depth: 0, name: path("x").remove(0), original: entry, rev: None }];
    let fill = || TreeChange::FillCopy { copy, entries: entries.clone() };
    session(&cluster, bucket, 1, 1).await;
    session(&cluster, bucket, 2, u64::MAX).await;

    let keep = |retention| {
        let client = cluster.metadata();
        let stop = CancellationToken::new();
        async move { client.apply_retention_to_trees(retention, &stop).await.expect("keeps") }
    };
    keep(TreeRetention::default()).await;
    assert_eq!(remaining_counts(&cluster, bucket).await, (1, 1, 1), "only the session has expired");
    assert_eq!(change(&cluster, bucket, fill()).await, Outcome::Done, "the copy may still be continued");

    tokio::time::sleep(Duration::from_millis(20)).await;
    let short = Duration::from_millis(10);
    keep(TreeRetention { trash: short, revisions: None, feed: short, uploads: short, copies: short }).await;
    assert_eq!(remaining_counts(&cluster, bucket).await, (0, 0, 1));
    assert_eq!(change(&cluster, bucket, fill()).await, Outcome::Refused(Refusal::NoSuchCopy));
    let at = At::Path(path("a"));
    let again = change(&cluster, bucket, TreeChange::Trash { at, expected_rev: None }).await;
    assert_eq!(again, Outcome::Refused(Refusal::NoSuchEntry));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_multipart_upload_lives_as_long_as_parts_arrive() {
    let engine = TestEngine::new();
    let cluster = start(&engine).await;
    initialize(&cluster).await;
    let created = cluster.metadata().create_bucket(UserId::ROOT, "root--drive".to_owned(), String::new()).await;
    let Ok(Outcome::BucketCreated { bucket }) = created else { panic!("{created:?}") };
    let owner = UserId::ROOT.owner_key();
    let upload = UploadId([1; 16]);
    let key = "a".to_owned();
    let commit = async |change| cluster.metadata().commit(Change::Owner { owner, change }).await.expect("commits");
    let create = OwnerChange::CreateUpload {
        options: VersionOptions::default(),
        is_encrypted: false,
        initiator: None,
        bucket,
        upload,
        key: key.clone(),
        headers: ObjectHeaders::default(),
        tags: Vec::new(),
        checksum: None,
        lock: ObjectLock::NONE,
    };
    commit(create).await;
    tokio::time::sleep(Duration::from_millis(20)).await;
    let part = NewPart { number: 1, content: NewContent::empty(), md5: [0; 16], checksum: None };
    commit(OwnerChange::PutPart { sealed_key: None, bucket, key, upload, part, quota_bytes: None }).await;

    let tree = TreeSpace(BucketSpace::new(owner, bucket));
    let idle_at = async |before_ms: u64| {
        let list = ListUploads { limit: 10, ..ListUploads::default() };
        let read = move |view: &dyn MetadataView| idle_uploads(view, tree, &list, before_ms);
        cluster.metadata().read(Route::Owner(owner), read).await.expect("reads").0
    };
    let uploads = idle_at(u64::MAX).await;
    assert_eq!(uploads.len(), 1);
    assert_eq!(idle_at(uploads[0].initiated_ms).await, [], "a part has come since");

    let stop = CancellationToken::new();
    cluster.metadata().apply_retention_to_trees(TreeRetention::default(), &stop).await.expect("keeps");
    assert_eq!(idle_at(u64::MAX).await.len(), 1);
    tokio::time::sleep(Duration::from_millis(20)).await;
    let short = TreeRetention { uploads: Duration::from_millis(10), ..TreeRetention::default() };
    cluster.metadata().apply_retention_to_trees(short, &stop).await.expect("keeps");
    assert_eq!(idle_at(u64::MAX).await, []);
    let read = move |view: &dyn MetadataView| parts(view, owner, bucket, upload, 0, 10);
    let parts = cluster.metadata().read(Route::Owner(owner), read).await.expect("reads");
    assert_eq!(parts, [], "and its parts are gone");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_revision_is_removed_when_it_was_replaced_long_ago() {
    let engine = TestEngine::new();
    let cluster = start(&engine).await;
    initialize(&cluster).await;
    let created = cluster.metadata().create_bucket(UserId::ROOT, "root--drive".to_owned(), String::new()).await;
    let Ok(Outcome::BucketCreated { bucket }) = created else { panic!("{created:?}") };
    let put = async |name: &str, letter: u8| {
        let file = NewFile {
            etag: ETag { md5: [letter; 16], parts: None },
            checksum: None,
            content_hash: Some([letter; 32]),
            headers: ObjectHeaders::default(),
            tags: Vec::new(),
            client_modified_ms: None,
        };
        let mode = WriteMode::Overwrite;
        let content = NewContent::empty();
        change(&cluster, bucket, TreeChange::PutFile(PutFile { path: path(name), mode, rename: None, content, file }))
            .await;
        // Gives each revision a millisecond of its own.
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    for (name, letter) in [("f", 1), ("g", 1), ("f", 2), ("f", 3), ("g", 2)] {
        put(name, letter).await;
    }

    let entry = find(&cluster, bucket, "f").await;
    let other = find(&cluster, bucket, "g").await;
    let owner = UserId::ROOT.owner_key();
    let client = cluster.metadata();
    let space = TreeSpace(BucketSpace::new(owner, bucket));
    let old = async |entry: EntryId| {
        let read = move |view: &dyn MetadataView| tree::query::revisions(view, space, entry, None, 10);
        client.read(Route::Owner(owner), read).await.expect("reads")
    };
    let letters = async || old(entry).await.iter().map(|revision| revision.etag.md5[0]).collect::<Vec<_>>();
    let second = old(entry).await.remove(0);
    let tree = Tree { client: &client, user: UserId::ROOT, bucket, now_ms: second.modified_ms + 1_000 };
    tree.thin_revisions(None).await.expect("thins");
    assert_eq!(letters().await, [2, 1]);
    tree.thin_revisions(Some(Duration::from_secs(1))).await.expect("thins");
    assert_eq!(letters().await, [2], "the second is as old, but was replaced later");
    assert_eq!(old(other).await.len(), 1, "and so was that of another file");

    let much_later = Tree { now_ms: second.modified_ms + 10_000, ..tree };
    for (label, left) in [("good", vec![2]), ("", vec![])] {
        let keep = None;
        let label = Some(label.to_owned());
        change(&cluster, bucket, TreeChange::MarkRevision { entry, rev: second.rev, keep, label }).await;
        much_later.thin_revisions(Some(Duration::from_secs(1))).await.expect("thins");
        assert_eq!(letters().await, left);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drive_that_fails_does_not_keep_the_job_from_later_drives() {
    let engine = TestEngine::new();
    let cluster = start(&engine).await;
    initialize(&cluster).await;
    let metadata = cluster.metadata();
    let Outcome::UserCreated { user } = create_user(&cluster, "anna").await else { panic!("no user") };
    metadata.create_bucket(user, "anna--drive".to_owned(), String::new()).await.expect("answers");
    write_unreadable_row(&cluster, &OwnerSpace(user.owner_key()).bucket_name("anna--drive"));
    let created = metadata.create_bucket(UserId::ROOT, "root--drive".to_owned(), String::new()).await;
    let Ok(Outcome::BucketCreated { bucket }) = created else { panic!("{created:?}") };
    session(&cluster, bucket, 1, 1).await;

    assert!(metadata.apply_retention_to_trees(TreeRetention::default(), &CancellationToken::new()).await.is_err());
    assert_eq!(remaining_counts(&cluster, bucket).await, (0, 0, 0));
}
