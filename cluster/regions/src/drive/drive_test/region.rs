//! A region with one drive, for tests. Files contain short texts, and each text is used once.

use std::collections::BTreeMap;
use std::ops::Deref;

use bytes::Bytes;
use futures::{StreamExt, stream};
use onggi_cluster::Cluster;
use onggi_cluster::Result;
use onggi_cluster::client::Route;
use onggi_cluster::testing::{TestEngine, initialize, start};
use onggi_metadata::account::{self, UserRecord};
use onggi_metadata::id::{EntryId, UserId};
use onggi_metadata::key::TreeSpace;
use onggi_metadata::object::{ETag, ObjectHeaders};
use onggi_metadata::outcome::{EntryChanged, Outcome};
use onggi_metadata::tree::command::{At, NewFile, PutFile, TreeChange, WriteMode};
use onggi_metadata::tree::query::{EntryLocation, LiveItem, Walk, Walked};
use onggi_metadata::tree::{self, EntryRecord, TreePath};
use onggi_metadata::view::MetadataView;

use crate::drive::DriveAccess;
use crate::drive::local::{LocalDrive, Partner};
use crate::test_rules::NAME_RULES;

const LARGE: usize = (1 << 20) + 1;

/// One region, and the root user's drive in it.
pub struct Region {
    pub files: Files,
    cluster: Cluster,
    pub engine: TestEngine,
}

/// A handle of the drive, with methods for the changes that users make.
#[derive(Clone)]
pub struct Files {
    pub drive: LocalDrive,
}

impl Deref for Region {
    type Target = Files;

    fn deref(&self) -> &Files {
        &self.files
    }
}

pub async fn new_cluster() -> (TestEngine, Cluster) {
    let engine = TestEngine::new();
    let cluster = start(&engine).await;
    initialize(&cluster).await;
    (engine, cluster)
}

pub fn path(text: &str) -> TreePath {
    text.split('/').filter_map(NAME_RULES.parse).collect()
}

impl Region {
    pub async fn new() -> Self {
        let (engine, cluster) = new_cluster().await;
        Self::from_cluster(engine, cluster).await
    }

    pub async fn from_cluster(engine: TestEngine, cluster: Cluster) -> Self {
        Self::with_quota(engine, cluster, None).await
    }

    pub async fn with_quota(engine: TestEngine, cluster: Cluster, quota_bytes: Option<u64>) -> Self {
        let read = |view: &dyn MetadataView| account::query::user(view, UserId::ROOT);
        let user = cluster.metadata().read(Route::System, read).await.unwrap().unwrap();
        let user = UserRecord { quota_bytes, ..user };
        let partner = Partner { region: "test".to_owned(), cluster: [1; 16] };
        let drive = LocalDrive::open(cluster.metadata(), cluster.data(), user, partner, NAME_RULES).await.unwrap();
        Self { files: Files { drive }, cluster, engine }
    }

    pub async fn stop(self) {
        self.cluster.stop().await;
    }
}

impl Files {
    pub async fn change(&self, change: TreeChange) -> Option<EntryChanged> {
        match self.drive.commit(None, change).await.unwrap() {
            Outcome::EntryChanged(changed) => Some(changed),
            Outcome::Refused(_) => None,
            outcome => panic!("{outcome:?}"),
        }
    }

    /// Writes a file that contains `text`. A large file is padded to more than 1 MiB.
    pub async fn put(&self, at: &str, text: &str, is_large: bool) -> bool {
        self.put_as(at, text, is_large, WriteMode::Overwrite).await
    }

    pub async fn put_as(&self, at: &str, text: &str, is_large: bool, mode: WriteMode) -> bool {
        let mut bytes = text.as_bytes().to_vec();
        if is_large {
            bytes.resize(LARGE, b'.');
        }
        let content = self.drive.store(stream::iter([Ok(Bytes::from(bytes))]).boxed()).await.unwrap();
        let mut md5 = [0; 16];
        md5[..text.len()].copy_from_slice(text.as_bytes());
        let mut hash = [0; 32];
        hash[..text.len()].copy_from_slice(text.as_bytes());
        let file = NewFile {
            etag: ETag { md5, parts: None },
            checksum: None,
            // Some files have no content hash, like those that were uploaded in parts through S3.
            content_hash: (!text.ends_with('3')).then_some(hash),
            headers: ObjectHeaders::default(),
            tags: Vec::new(),
            client_modified_ms: None,
        };
        let put = PutFile { path: path(at), mode, rename: None, content, file };
        self.change(TreeChange::PutFile(put)).await.is_some()
    }

    pub async fn make_folder(&self, at: &str) {
        self.change(TreeChange::CreateFolder { path: path(at), rename: None }).await;
    }

    pub async fn relocate(&self, from: &str, to: &str) -> bool {
        self.change(TreeChange::Move { from: At::Path(path(from)), to: path(to), rename: None }).await.is_some()
    }

    pub async fn trash(&self, at: &str) -> Option<u64> {
        self.change(TreeChange::Trash { at: At::Path(path(at)), expected_rev: None }).await?.trashed
    }

    /// Deletes an entry permanently, so that it is not in the trash either.
    pub async fn delete_permanently(&self, at: &str) {
        let trashed = self.trash(at).await.unwrap();
        self.drive.commit(None, TreeChange::Purge { trashed, limit: 1_000 }).await.unwrap();
    }

    /// Returns the contents by path; `None` for a folder.
    pub async fn tree(&self) -> BTreeMap<String, Option<String>> {
        let read = |view: &dyn MetadataView, space| all_below(view, space, EntryId::ROOT);
        let walked = self.drive.read_state(read).await.unwrap();
        walked.into_iter().map(|walked| (walked.path, text_of(&walked.record))).collect()
    }

    /// Returns the version of the entry at a path, and the texts in it.
    pub async fn texts_at(&self, at: &str) -> Option<(u64, Vec<String>)> {
        let sought = At::Path(path(at));
        let read = move |view: &dyn MetadataView, space| {
            let Some(found) = tree::query::find(view, space, &sought)? else { return Ok(None) };
            let EntryLocation::Live(live) = tree::query::entry_location(view, space, found.record.id)? else {
                return Ok(None);
            };
            Ok(Some(match live.item {
                LiveItem::File { rev, .. } => (rev, text_of(&found.record).into_iter().collect()),
                LiveItem::Folder { subtree_seq } => {
                    let below = all_below(view, space, live.entry)?;
                    (subtree_seq, below.iter().filter_map(|walked| text_of(&walked.record)).collect())
                }
            }))
        };
        self.drive.read_state(read).await.unwrap()
    }

    /// Checks that every file can be read and has the recorded contents.
    pub async fn check_contents(&self) {
        for (at, text) in self.tree().await {
            let Some(text) = text else { continue };
            let sought = At::Path(path(&at));
            let read = move |view: &dyn MetadataView, space| tree::query::find(view, space, &sought);
            let found = self.drive.read_state(read).await.unwrap().unwrap();
            let head = &found.record.file().unwrap().head;
            let bytes = self.drive.read(found.record.id, head.rev, 0..head.bytes).await.unwrap();
            let bytes: Vec<Result<Bytes>> = bytes.collect().await;
            let whole = bytes.into_iter().map(|piece| piece.unwrap()).collect::<Vec<_>>().concat();
            assert!(whole.starts_with(text.as_bytes()) && whole.len() as u64 == head.bytes, "{at}");
        }
    }
}

fn all_below(view: &dyn MetadataView, space: TreeSpace, folder: EntryId) -> Result<Vec<Walked>> {
    let prefix = String::new();
    let limit = 10_000;
    let all = Walk { folder, prefix, recursive: true, after: None, unchanged_since: None, limit };
    Ok(tree::query::walk(view, space, &all)?.entries)
}

fn text_of(entry: &EntryRecord) -> Option<String> {
    let head = &entry.file()?.head;
    Some(String::from_utf8_lossy(&head.etag.md5).trim_end_matches('\0').to_owned())
}
