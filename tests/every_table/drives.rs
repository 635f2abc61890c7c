//! Fills the tables of drives.

use bytes::Bytes;
use onggi_cluster::id::{BucketId, EntryId, LinkId, UploadId, UserId};
use onggi_cluster::metadata::object::ObjectHeaders;
use onggi_cluster::metadata::outcome::Outcome;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::tree::command::{
    AppendSession, At, Brake, CreateSession, CreateUpload, NewFile, NoteTwins, PathOrigin, PutFile, TreeChange,
    WriteMode,
};
use onggi_cluster::metadata::tree::comments::CommentChange;
use onggi_cluster::metadata::tree::dav::{DavProperty, DavRecord};
use onggi_cluster::metadata::tree::twins::{ComparisonRecord, SideEntry, UnsettledRecord};
use onggi_cluster::metadata::tree::{Author, EntryName, LinkRecord, LinkRole, SessionKind, TreePath};
use onggi_cluster::metadata::upload::NewPart;

use crate::accounts::Owners;
use crate::store::{COMPRESSED, LARGE, SMALL, Store};

const DAY_MS: u64 = 86_400_000;

pub fn entry_name(name: &str) -> EntryName {
    EntryName { name: name.to_owned(), key: name.to_owned() }
}

fn path(text: &str) -> TreePath {
    text.split('/').map(entry_name).collect()
}

pub async fn fill(store: &Store, owners: &Owners) {
    // This drive is replicated to the other region.
    let own = Drive::open(store, owners.ann, "ann--drive", owners.ann).await;
    own.put("photos/jar.jpg", LARGE + 2).await;
    own.put("firings.log", COMPRESSED).await;
    own.put("notes.txt", SMALL).await;

    let space = Drive::open(store, owners.market, "market--drive", owners.ann).await;
    space.put("plans/budget.txt", LARGE + 3).await;
    let file = space.put("plans/budget.txt", LARGE + 4).await;
    fill_history(&space).await;
    fill_attachments(&space, file).await;
    fill_uploads(&space).await;
    fill_regions(&space, file).await;
}

async fn fill_history(drive: &Drive<'_>) {
    drive.put("old.txt", LARGE + 5).await;
    drive.change(TreeChange::Move { from: At::Path(path("old.txt")), to: path("older.txt"), rename: None }).await;
    let brake = Brake { entries: 1_000, percent: 50 };
    drive.change(TreeChange::Delete { at: At::Path(path("older.txt")), expected_rev: None, brake }).await;
    drive.change(TreeChange::TrimFeed { before_ms: 0, limit: 10 }).await;
}

async fn fill_attachments(drive: &Drive<'_>, file: EntryId) {
    let link = LinkRecord {
        link: LinkId([7; 16]),
        secret_hash: [8; 32],
        entry: file,
        role: LinkRole::View,
        created_ms: drive.store.now_ms(),
        created_by: drive.author.clone(),
        expires_ms: None,
        password: None,
        downloads_max: None,
        downloads: 0,
    };
    drive.change(TreeChange::CreateLink { link }).await;
    let change = CommentChange::PostComment { token: [9; 16], text: "Is it enough?".to_owned() };
    drive.change(TreeChange::Comment { file, change }).await;
    let change = CommentChange::NoteNotified { number: 1, users: vec![UserId::ROOT] };
    drive.change(TreeChange::Comment { file, change }).await;
    let property =
        DavProperty { namespace: "urn:test".to_owned(), name: "colour".to_owned(), content: "red".to_owned() };
    let next = DavRecord { step: 1, properties: vec![property], locks: Vec::new() };
    drive.change(TreeChange::SetDav { entry: file, next }).await;
}

/// Begins two uploads and the copy of a folder, and finishes none of them.
async fn fill_uploads(drive: &Drive<'_>) {
    let session = UploadId([10; 16]);
    let expires_ms = drive.store.now_ms() + DAY_MS;
    let kind = SessionKind::Concurrent;
    let create = CreateSession { session, kind, bytes: Some(5 << 20), details: Bytes::new(), expires_ms };
    drive.change(TreeChange::CreateSession(create)).await;
    let (content, etag) = drive.store.body(drive.owner.owner_key(), LARGE).await;
    let part = NewPart { number: 0, content, md5: etag.md5, checksum: None };
    let append = AppendSession { session, offset: 4 << 20, part, state: Bytes::new(), expires_ms, close: false };
    drive.change(TreeChange::AppendSession(append)).await;

    let headers = ObjectHeaders::default();
    let upload = CreateUpload { upload: UploadId([11; 16]), key: "film.mp4".to_owned(), headers, bytes: 1 << 20 };
    drive.change(TreeChange::CreateUpload(upload)).await;

    let folder = drive.entry(TreeChange::CreateFolder { path: path("samples"), rename: None }).await;
    drive.put("samples/clay.txt", SMALL).await;
    drive.change(TreeChange::BeginCopy { from: folder, to: path("copy"), rename: None }).await;
}

/// Records unfinished work for a drive in a region that the cluster does not know.
async fn fill_regions(drive: &Drive<'_>, file: EntryId) {
    let other = [12; 24];
    let comparison = ComparisonRecord { after: String::new(), deep: true, keeps: false };
    let note = NoteTwins {
        other,
        step: 0,
        reached: Some((1, 1)),
        mark: 1,
        is_set_back: None,
        twins: Vec::new(),
        comparisons: vec![(SideEntry::here(EntryId::ROOT), Some(comparison))],
        unsettled: vec![(SideEntry::here(file), Some(UnsettledRecord::Begun))],
    };
    drive.change(TreeChange::NoteTwins(note)).await;
    drive.change(TreeChange::LeaveMark { by: other, mark: 1 }).await;
}

struct Drive<'s> {
    store: &'s Store,
    owner: UserId,
    bucket: BucketId,
    author: Author,
}

impl<'s> Drive<'s> {
    async fn open(store: &'s Store, owner: UserId, name: &str, author: UserId) -> Self {
        let metadata = store.cluster.metadata();
        // The bucket may exist already.
        metadata.create_bucket(owner, name.to_owned(), String::new()).await.unwrap();
        let (_, bucket) = metadata.find_bucket(owner, name).await.unwrap().unwrap();
        Self { store, owner, bucket: bucket.id, author: Author { user: author, device: "laptop".to_owned() } }
    }

    async fn change(&self, change: TreeChange) -> Outcome {
        let author = self.author.clone();
        let change = OwnerChange::Tree {
            origin: PathOrigin::Root,
            bucket: self.bucket,
            author,
            quota_bytes: Some(1 << 30),
            change,
        };
        self.store.commit(self.owner.owner_key(), change).await
    }

    async fn entry(&self, change: TreeChange) -> EntryId {
        match self.change(change).await {
            Outcome::EntryChanged(changed) => changed.entry.id,
            outcome => panic!("{outcome:?}"),
        }
    }

    async fn put(&self, at: &str, bytes: usize) -> EntryId {
        let (content, etag) = self.store.body(self.owner.owner_key(), bytes).await;
        let file = NewFile {
            etag,
            checksum: None,
            content_hash: None,
            headers: ObjectHeaders::default(),
            tags: Vec::new(),
            client_modified_ms: None,
        };
        let put = PutFile { path: path(at), mode: WriteMode::Overwrite, rename: None, content, file };
        self.entry(TreeChange::PutFile(put)).await
    }
}
