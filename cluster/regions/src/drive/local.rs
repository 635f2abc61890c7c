//! A user's drive in this cluster, as one side of a reconciliation. It finds or creates the drive's bucket, and turns
//! each requested change into a change of the tree.
//! Invariant: a change that was planned for another state of the drive has no effect.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use onggi_cluster::client::{MetadataClient, Route};
use onggi_cluster::data::{ContentStream, DataClient};
use onggi_cluster::metadata::tree::command::PathOrigin;
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::account::UserRecord;
use onggi_metadata::bucket;
use onggi_metadata::command::Change;
use onggi_metadata::id::{BucketId, ClusterId, EntryId, OwnerKey, UploadId};
use onggi_metadata::key::{BucketSpace, TreeSpace};
use onggi_metadata::names::{drive_bucket_names, new_drive_bucket_names};
use onggi_metadata::object::command::NewContent;
use onggi_metadata::outcome::{EntryChanged, Outcome, Refusal};
use onggi_metadata::owner_change::OwnerChange;
use onggi_metadata::replication::source::parts;
use onggi_metadata::tree::command::{
    AppendSession, At, Below, CreateSession, FinishSession, KeptRevision, PutFile, SeenEntry, TreeChange, WriteMode,
};
use onggi_metadata::tree::query::{EntryLocation, LiveEntry, LiveItem, live};
use onggi_metadata::tree::twins::{MarkRecord, other_drive_id};
use onggi_metadata::tree::{self, Author, EntryName, RevisionRecord, SessionKind};
use onggi_metadata::upload::{NewPart, PartRecord};
use onggi_metadata::view::MetadataView;
use onggi_types::format::Record;
use sha2::{Digest, Sha256};

use crate::drive::observed_state::read_snapshot;
use crate::drive::{DriveAccess, NameRules};
use crate::message::{
    DriveChange, DriveChanged, DriveQuery, DriveSnapshot, DriveUpload, Place, ReplacedFile, UploadSource,
};

/// Maximum number of concurrent changes in one call. They share syncs of the log.
const CHANGES_AT_ONCE_MAX: usize = 64;

/// The region on the other side.
#[derive(Clone)]
pub struct Partner {
    /// The region's name in this cluster, under which its changes are recorded.
    pub region: String,
    pub cluster: ClusterId,
}

/// A user's drive in this cluster. Cheap to clone.
#[derive(Clone)]
pub struct LocalDrive {
    pub(crate) metadata: MetadataClient,
    pub(crate) data: DataClient,
    pub(crate) owner: OwnerKey,
    pub(crate) partner: Partner,
    bucket: BucketId,
    author: Author,
    quota_bytes: Option<u64>,
    names: NameRules,
}

/// Why a requested change does not become a change of the tree.
enum DriveChangeError {
    Outdated,
    Refused(String),
    Failed(Error),
}

type Planned<T> = std::result::Result<T, DriveChangeError>;

/// Returns the bucket of a user's drive, and the sequence number of the drive.
pub fn find_drive(view: &dyn MetadataView, user: &UserRecord) -> Result<Option<(BucketId, u64)>> {
    let owner = user.id.owner_key();
    for name in drive_bucket_names(user.id, &user.name) {
        if let Some(bucket) = bucket::query::bucket(view, owner, &name)? {
            return Ok(tree::query::tree(view, owner, bucket.id)?.map(|tree| (bucket.id, tree.seq)));
        }
    }
    Ok(None)
}

impl LocalDrive {
    /// Opens the drive, and creates it if it does not exist.
    pub async fn open(
        metadata: MetadataClient,
        data: DataClient,
        user: UserRecord,
        partner: Partner,
        names: NameRules,
    ) -> Result<Self> {
        let owner = user.id.owner_key();
        let owner_record = user.clone();
        let find = move |view: &dyn MetadataView| find_drive(view, &owner_record);
        let bucket = match metadata.read(Route::Owner(owner), find).await? {
            Some((bucket, _)) => bucket,
            None => make_drive(&metadata, &user).await?,
        };
        let author = Author { user: user.id, device: partner.region.clone() };
        Ok(Self { metadata, data, owner, partner, bucket, author, quota_bytes: user.quota_bytes, names })
    }

    pub fn space(&self) -> TreeSpace {
        TreeSpace(BucketSpace::new(self.owner, self.bucket))
    }

    pub async fn read_state<T, Q>(&self, query: Q) -> Result<T>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, TreeSpace) -> Result<T> + Send + Sync + 'static,
    {
        let space = self.space();
        self.metadata.read(Route::Owner(self.owner), move |view| query(view, space)).await
    }

    pub async fn commit(&self, below: Option<Below>, change: TreeChange) -> Result<Outcome> {
        let bucket = self.bucket;
        let author = self.author.clone();
        let quota_bytes = self.quota_bytes;
        let origin = below.map_or(PathOrigin::Root, PathOrigin::Below);
        let change = OwnerChange::Tree { origin, bucket, author, quota_bytes, change };
        self.metadata.commit(Change::Owner { owner: self.owner, change }).await
    }

    async fn change_one(&self, change: DriveChange) -> Result<DriveChanged> {
        match self.try_to_change(change).await {
            Ok(changed) => Ok(changed),
            Err(DriveChangeError::Outdated) => Ok(DriveChanged::Outdated),
            Err(DriveChangeError::Refused(reason)) => Ok(DriveChanged::Refused(reason)),
            // The error concerns only this change, and others may succeed.
            Err(DriveChangeError::Failed(error)) if is_file_specific(&error) => {
                Ok(DriveChanged::Refused(error.to_string()))
            }
            Err(DriveChangeError::Failed(error)) => Err(error),
        }
    }

    async fn try_to_change(&self, change: DriveChange) -> Planned<DriveChanged> {
        let (below, change) = self.tree_change(change).await?;
        let parent = below.folder;
        match self.commit(Some(below), change).await? {
            Outcome::EntryChanged(changed) => self.done(parent, changed),
            Outcome::Refused(refusal) => Ok(refused(&refusal)),
            outcome => Err(unexpected(&outcome).into()),
        }
    }

    /// Returns the entry as the change left it, so that any later change counts as new.
    fn done(&self, parent: EntryId, changed: EntryChanged) -> Planned<DriveChanged> {
        let entry = changed.entry.id;
        let entry_location = match changed.trashed {
            Some(seq) => EntryLocation::Trashed { seq },
            None => {
                let name = changed.path.rsplit('/').next().and_then(self.names.parse);
                EntryLocation::Live(live(parent, name.ok_or(DriveChangeError::Outdated)?, changed.entry))
            }
        };
        Ok(DriveChanged::Done { entry, entry_location })
    }

    async fn tree_change(&self, change: DriveChange) -> Planned<(Below, TreeChange)> {
        let below = |folder, seen| Below { folder, seen, kept: None };
        Ok(match change {
            DriveChange::MakeFolder { at } => {
                let path = vec![self.name(&at.name)?];
                (below(at.folder, None), TreeChange::CreateFolder { path, rename: None })
            }
            DriveChange::PutFile { at, over, file, payload } => {
                let (below, name, mode) = self.target(at, over)?;
                let content = self.store(stream::iter([Ok(payload)]).boxed()).await?;
                (below, TreeChange::PutFile(PutFile { path: vec![name], mode, rename: None, content, file }))
            }
            DriveChange::FinishFile { at, over, file, bytes, upload } => {
                let (below, name, mode) = self.target(at, over)?;
                let session = upload;
                let path = vec![name];
                (below, TreeChange::FinishSession(FinishSession { session, path, mode, rename: None, bytes, file }))
            }
            DriveChange::Move { seen, to } => {
                let from = At::Entry(seen.entry);
                let path = vec![self.name(&to.name)?];
                (below(to.folder, Some(seen)), TreeChange::Move { from, to: path, rename: None })
            }
            DriveChange::StepAside { seen, conflict_region } => {
                let LiveEntry { parent, name, item, .. } = self.current_entry(seen).await?;
                let is_folder = matches!(item, LiveItem::Folder { .. });
                let rename = (self.names.rename)(&name, is_folder, conflict_region.as_deref());
                let from = At::Entry(seen.entry);
                let to = vec![rename.name(1)];
                (below(parent, Some(seen)), TreeChange::Move { from, to, rename: Some(rename) })
            }
            DriveChange::Remove { seen, version } => {
                let trash = TreeChange::Trash { at: At::Entry(seen.entry), expected_rev: Some(version) };
                (below(EntryId::ROOT, Some(seen)), trash)
            }
            DriveChange::Revive { trashed, at } => {
                let to = Some(vec![self.name(&at.name)?]);
                (below(at.folder, None), TreeChange::Untrash { trashed, to, rename: None })
            }
        })
    }

    /// Returns where a file goes, and which file it replaces.
    fn target(&self, at: Place, replaced: Option<ReplacedFile>) -> Planned<(Below, EntryName, WriteMode)> {
        let name = self.name(&at.name)?;
        let Some(ReplacedFile { seen, rev, conflict_region }) = replaced else {
            return Ok((Below { folder: at.folder, seen: None, kept: None }, name, WriteMode::Add));
        };
        let kept = conflict_region.map(|conflict_region| KeptRevision {
            entry: seen.entry,
            rev,
            rename: (self.names.rename)(&name, false, Some(&conflict_region)),
        });
        Ok((Below { folder: at.folder, seen: Some(seen), kept }, name, WriteMode::Update { rev }))
    }

    /// Folds a name by the rules of this region, which decide whether two names are equal here.
    fn name(&self, name: &EntryName) -> Planned<EntryName> {
        let refused = || DriveChangeError::Refused(format!("the name `{}` is not allowed there", name.name));
        (self.names.parse)(&name.name).ok_or_else(refused)
    }

    async fn current_entry(&self, seen: SeenEntry) -> Planned<LiveEntry> {
        match self.read_state(move |view, space| tree::query::entry_location(view, space, seen.entry)).await? {
            EntryLocation::Live(live) => Ok(live),
            _ => Err(DriveChangeError::Outdated),
        }
    }

    async fn set_mark(&self, home_created_ms: u64, mark: u64) -> Result<MarkRecord> {
        let by = other_drive_id(&self.partner.cluster, home_created_ms);
        let read = move |view: &dyn MetadataView, space| tree::query::region_mark(view, space, &by);
        let known = self.read_state(read).await?.unwrap_or_default();
        if known.matches_expected(mark) {
            let outcome = self.commit(None, TreeChange::LeaveMark { by, mark: mark + 1 }).await?;
            if outcome != Outcome::Done {
                return Err(unexpected(&outcome));
            }
        }
        Ok(known)
    }

    pub(crate) async fn store(&self, mut pieces: ContentStream) -> Result<NewContent> {
        let mut writer = self.data.replica_writer(self.owner)?;
        while let Some(piece) = pieces.try_next().await? {
            writer.push(piece).await?;
        }
        writer.finish().await
    }
}

impl DriveAccess for LocalDrive {
    fn query(&self, query: DriveQuery) -> BoxFuture<'_, Result<DriveSnapshot>> {
        Box::pin(self.read_state(move |view, space| read_snapshot(view, space, &query)))
    }

    fn leave_mark(&self, home_created_ms: u64, mark: u64) -> BoxFuture<'_, Result<MarkRecord>> {
        Box::pin(self.set_mark(home_created_ms, mark))
    }

    fn change(&self, changes: Vec<DriveChange>) -> BoxFuture<'_, Result<Vec<DriveChanged>>> {
        let changed = stream::iter(changes).map(|change| self.change_one(change)).buffered(CHANGES_AT_ONCE_MAX);
        Box::pin(changed.try_collect())
    }

    fn open_upload(&self, source: UploadSource) -> BoxFuture<'_, Result<DriveUpload>> {
        Box::pin(self.begin_or_resume(source))
    }

    fn put_piece(&self, upload: DriveUpload, bytes: u64, pieces: ContentStream) -> BoxFuture<'_, Result<DriveUpload>> {
        Box::pin(self.append(upload, bytes, pieces))
    }

    fn read(&self, entry: EntryId, rev: u64, range: std::ops::Range<u64>) -> BoxFuture<'_, Result<ContentStream>> {
        Box::pin(self.content(entry, rev, range))
    }
}

impl From<Error> for DriveChangeError {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// Returns whether the error concerns only this file and would occur again. Other files are not affected.
pub fn is_file_specific(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Conflict | ErrorKind::Corrupt | ErrorKind::Full)
}

async fn make_drive(metadata: &MetadataClient, user: &UserRecord) -> Result<BucketId> {
    for name in new_drive_bucket_names(user.id, &user.name) {
        match metadata.create_bucket(user.id, name, String::new()).await? {
            Outcome::BucketCreated { bucket } => return Ok(bucket),
            // The name belongs to an earlier user with the same name.
            Outcome::Refused(Refusal::BucketNameTaken) => {}
            // The bucket may have been created concurrently. The next attempt finds it.
            outcome => return Err(Error::new(ErrorKind::Unavailable, format!("cannot create a drive: {outcome:?}"))),
        }
    }
    Err(Error::new(ErrorKind::Conflict, "the bucket names for the drive are already taken"))
}

pub(crate) fn refused(refusal: &Refusal) -> DriveChanged {
    match refusal {
        Refusal::QuotaExceeded => DriveChanged::Refused("the quota is used up".to_owned()),
        Refusal::PathTooDeep => DriveChanged::Refused("the folders are nested too deeply".to_owned()),
        Refusal::PathTooLong => DriveChanged::Refused("the path is too long".to_owned()),
        Refusal::TooManyParts | Refusal::ObjectTooLarge => DriveChanged::Refused("the file is too large".to_owned()),
        Refusal::IntoItself => DriveChanged::Circle,
        // Any other refusal means that the drive has changed since it was read.
        _ => DriveChanged::Outdated,
    }
}

pub(crate) fn unexpected(outcome: &Outcome) -> Error {
    Error::new(ErrorKind::Internal, format!("unexpected outcome: {outcome:?}"))
}

// Transfers large files to and from a drive in this cluster, piece by piece.

/// Lifetime of an unfinished upload, the same as for uploads by users.
const UPLOAD_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

impl LocalDrive {
    /// Begins an upload, or resumes an interrupted one. An entry of the other side has at most one upload here, so an
    /// interrupted upload is found again, and one of older contents is aborted.
    pub(crate) async fn begin_or_resume(&self, source: UploadSource) -> Result<DriveUpload> {
        let session = self.session_id_for(source.entry);
        let known = self.read_state(move |view, space| tree::query::session(view, space, session)).await?;
        if let Some(known) = known {
            let is_same_upload = known.details == source.to_bytes() && known.finished.is_none();
            if is_same_upload && known.expires_ms > self.metadata.now_ms() {
                return Ok(DriveUpload::new(session, known.received));
            }
            self.commit(None, TreeChange::AbortSession { session }).await?;
        }
        self.begin(session, source).await
    }

    fn session_id_for(&self, entry: EntryId) -> UploadId {
        let hash = Sha256::new().chain_update(self.partner.cluster).chain_update(entry.0.to_be_bytes());
        let hash: [u8; 32] = hash.finalize().into();
        let mut id = [0; 16];
        id.copy_from_slice(&hash[..16]);
        UploadId(id)
    }

    async fn begin(&self, session: UploadId, source: UploadSource) -> Result<DriveUpload> {
        let create = CreateSession {
            session,
            kind: SessionKind::Sequential,
            bytes: Some(source.bytes),
            details: source.to_bytes(),
            expires_ms: self.expires_ms(),
        };
        match self.commit(None, TreeChange::CreateSession(create)).await? {
            Outcome::UploadCreated { upload } => Ok(DriveUpload::new(upload, 0)),
            Outcome::Refused(refusal) => Err(match refused(&refusal) {
                DriveChanged::Refused(reason) => Error::new(ErrorKind::Conflict, reason),
                _ => Error::new(ErrorKind::Unavailable, format!("cannot start the upload: {refusal:?}")),
            }),
            outcome => Err(unexpected(&outcome)),
        }
    }

    pub(crate) async fn append(&self, upload: DriveUpload, bytes: u64, pieces: ContentStream) -> Result<DriveUpload> {
        let content = self.store(pieces).await?;
        if content.bytes != bytes {
            return Err(Error::new(ErrorKind::Unavailable, "a piece of a file is incomplete"));
        }
        let append = AppendSession {
            session: upload.upload,
            offset: upload.received,
            part: NewPart { number: 0, content, md5: [0; 16], checksum: None },
            state: Bytes::new(),
            expires_ms: self.expires_ms(),
            close: false,
        };
        match self.commit(None, TreeChange::AppendSession(append)).await? {
            Outcome::SessionAppended { received } => Ok(DriveUpload::new(upload.upload, received)),
            Outcome::Refused(refusal) => {
                Err(Error::new(ErrorKind::Unavailable, format!("the state of the upload has changed: {refusal:?}")))
            }
            outcome => Err(unexpected(&outcome)),
        }
    }

    fn expires_ms(&self) -> u64 {
        self.metadata.clock().range().latest_ms + UPLOAD_LIFETIME.as_millis() as u64
    }

    pub(crate) async fn content(&self, entry: EntryId, rev: u64, range: Range<u64>) -> Result<ContentStream> {
        let read = move |view: &dyn MetadataView, space: onggi_metadata::key::TreeSpace| {
            let Some((found, _)) = tree::query::find_anywhere(view, space, entry)? else { return Ok(None) };
            let Some(revision) = tree::query::revision(view, space, &found, rev)? else { return Ok(None) };
            let parts = parts(view, space.0.owner, &revision.content)?;
            Ok(Some((revision, parts)))
        };
        let found = self.read_state(read).await?;
        let (revision, parts) =
            found.ok_or_else(|| Error::new(ErrorKind::NotFound, "the revision no longer exists"))?;
        if range.start > range.end || range.end > revision.bytes {
            return Err(Error::new(ErrorKind::Conflict, "the range is outside of the revision"));
        }
        Ok(self.stream(&revision, parts, range).map_err(not_found_as_corrupt).boxed())
    }

    fn stream(&self, revision: &RevisionRecord, parts: Vec<PartRecord>, range: Range<u64>) -> ContentStream {
        if parts.is_empty() {
            return self.data.read(&revision.content, revision.bytes, range);
        }
        let data = self.data.clone();
        let mut begin = 0;
        let mut sections = Vec::new();
        for part in parts {
            let end = begin + part.bytes;
            let first = range.start.max(begin);
            let last = range.end.min(end);
            if first < last {
                sections.push((part.content, part.bytes, first - begin..last - begin));
            }
            begin = end;
        }
        let pin = data.pin(sections.iter().map(|(content, ..)| content));
        pin.attach_to(
            stream::iter(sections).flat_map(move |(content, bytes, range)| data.read(&content, bytes, range)).boxed(),
        )
    }
}

/// Reports the missing bytes of an existing revision as `Corrupt`, because `NotFound` would mean that the drive has
/// changed.
fn not_found_as_corrupt(error: Error) -> Error {
    match error.kind() {
        ErrorKind::NotFound => Error::caused_by(ErrorKind::Corrupt, "bytes of the file are lost", error),
        _ => error,
    }
}
