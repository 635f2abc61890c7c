//! The handover service copies the files of a user's drive to another user, and then deletes the user
//! (docs/reference/accounts.md, "Deleting a user"). It also reports the progress. The cluster's metadata client deletes
//! the user with everything that is left.
//!
//! Invariant: nothing of the user is deleted before every file is in the other drive. Files that an earlier attempt
//! copied are not copied again.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::account::UserRecord;
use onggi_cluster::metadata::limits::MEDIA_TYPE_BYTES;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::{At, WriteMode};
use onggi_cluster::metadata::tree::{EntryKind, FileRecord};
use onggi_storage_engine::env::spawn;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::access::principal::Principal;
use crate::accounts::identity::IdentityService;
use crate::buckets::BucketService;
use crate::drive::DriveService;
use crate::drive::actor::Actor;
use crate::drive::attributes::Attributes;
use crate::drive::entries::Entry;
use crate::drive::feed::Item;
use crate::drive::name::tree_path;
use crate::drive::new_file::{FileClaims, FileTarget};
use crate::error::{Error, Result};
use crate::name::BucketName;

/// Maximum number of concurrent handovers on a node. Each reads and writes as fast as it can.
const CONCURRENT_HANDOVERS_MAX: usize = 4;
/// The number of files that are copied concurrently, so that small files share a disk sync.
const FILES_AT_ONCE: usize = 16;
const PAGE: usize = 1_000;
/// Name of the device in the history of the files.
const DEVICE: &str = "handover";
/// The most handovers that a node remembers, including finished ones whose result may still be requested.
const KNOWN_MAX: usize = 100;
/// How long a request waits for the end of a handover before it returns the progress.
const PROGRESS_WAIT: Duration = Duration::from_secs(5);

/// The service that hands a user's files over to another user. It is cheap to clone.
#[derive(Clone)]
pub struct HandoverService {
    drive: DriveService,
    buckets: BucketService,
    identity: IdentityService,
    /// The handovers, by the name of the user who is being deleted. The name is the key because the id cannot be looked
    /// up after the deletion.
    running: Arc<Mutex<HashMap<String, Running>>>,
}

struct Running {
    user: UserId,
    progress: watch::Receiver<Handover>,
}

/// Progress of a handover.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Handover {
    /// Destination in the other drive.
    pub folder: String,
    pub files: u64,
    pub files_done: u64,
    pub bytes: u64,
    pub bytes_done: u64,
    pub end: Option<HandoverEnd>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HandoverEnd {
    /// The user was deleted.
    Done,
    /// The user is disabled, but still has all files.
    Failed { why: String },
}

/// Source and destination of a handover.
#[derive(Clone)]
struct HandoverRoute {
    from: Actor,
    to: Actor,
    folder: String,
}

impl HandoverService {
    pub(crate) fn new(drive: DriveService, buckets: BucketService, identity: IdentityService) -> Self {
        Self { drive, buckets, identity, running: Arc::default() }
    }

    /// Begins or continues a handover, and returns its progress after a few seconds at most.
    pub async fn hand_over(&self, name: &str, to: &str) -> Result<Handover> {
        let mut progress = match self.identity.user_by_exact_name(name).await {
            Ok(user) => match self.known_progress(name, Some(user.id)) {
                Some(progress) => progress,
                None => self.begin(user, to).await?,
            },
            Err(error) => self.known_progress(name, None).ok_or(error)?,
        };
        // If the task panicked, the sender is dropped without a result. The last known progress is returned then.
        let ended = progress.wait_for(|progress| progress.end.is_some());
        let _ = tokio::time::timeout(PROGRESS_WAIT, ended).await;
        let now = progress.borrow().clone();
        if matches!(now.end, Some(HandoverEnd::Failed { .. })) {
            self.running.lock().remove(name);
        }
        Ok(now)
    }

    /// Returns the progress of a remembered handover. `user` is the user who has this name now, if any.
    fn known_progress(&self, name: &str, user: Option<UserId>) -> Option<watch::Receiver<Handover>> {
        let running = self.running.lock();
        let known = running.get(name).filter(|known| user.is_none_or(|user| user == known.user))?;
        Some(known.progress.clone())
    }

    async fn begin(&self, user: UserRecord, to: &str) -> Result<watch::Receiver<Handover>> {
        let to = self.identity.owner_by_exact_name(to).await?;
        if user.id == UserId::ROOT {
            return Err(Error::Refused(Refusal::RootUser));
        }
        if to.id == user.id || !to.enabled {
            return Err(Error::NoHeir);
        }
        let way = HandoverRoute {
            // The name of a folder must not end with a dot.
            folder: format!("/Files of {}", user.name.trim_end_matches('.')),
            from: Actor::new(Principal::new(user.clone(), String::new()), DEVICE.to_owned()),
            to: Actor::new(Principal::new(to, String::new()), DEVICE.to_owned()),
        };
        self.check_buckets(&way.from.principal).await?;
        let root = self.drive.entry(&way.from, At::Entry(EntryId::ROOT)).await?.record.totals();
        self.drive.check_space(&way.to, Some(root.bytes)).await?;
        let start =
            Handover { folder: way.folder.clone(), files: root.files, bytes: root.bytes, ..Handover::default() };
        let (sender, progress) = watch::channel(start);
        {
            let mut running = self.running.lock();
            let is_running = |running: &Running| running.progress.borrow().end.is_none();
            if running.values().filter(|running| is_running(running)).count() >= CONCURRENT_HANDOVERS_MAX {
                return Err(Error::Busy("other handovers are running on this node: try again when one is done"));
            }
            if running.len() >= KNOWN_MAX {
                running.retain(|_, running| is_running(running));
            }
            running.insert(user.name.clone(), Running { user: user.id, progress: progress.clone() });
        }
        let service = self.clone();
        spawn(async move {
            let end = match service.run(&user, &way, &sender).await {
                Ok(()) => HandoverEnd::Done,
                Err(error) => {
                    tracing::warn!(%error, user = user.name, "cannot hand over the files of a user");
                    HandoverEnd::Failed { why: error.to_string() }
                }
            };
            sender.send_modify(|progress| progress.end = Some(end));
        });
        Ok(progress)
    }

    async fn run(&self, user: &UserRecord, way: &HandoverRoute, progress: &watch::Sender<Handover>) -> Result<()> {
        self.identity.set_user_enabled(user.id, false).await?;
        // A request that had begun earlier may have created a bucket.
        self.check_buckets(&way.from.principal).await?;
        self.copy(way, progress).await?;
        self.identity.delete_user(user.id, true).await
    }

    /// Fails if the user has buckets other than the drive. Buckets have settings, versions and names that a folder
    /// cannot keep.
    async fn check_buckets(&self, user: &Principal) -> Result<()> {
        let mut after = None;
        loop {
            let page = self.buckets.list(user, "", after.take(), PAGE).await?;
            for bucket in &page.buckets {
                if !BucketName::parse(&bucket.name)?.is_drive() {
                    return Err(Error::BucketInTheWay(bucket.name.clone()));
                }
            }
            match page.buckets.into_iter().last() {
                Some(last) if page.is_truncated => after = Some(last.name),
                _ => return Ok(()),
            }
        }
    }

    async fn copy(&self, way: &HandoverRoute, progress: &watch::Sender<Handover>) -> Result<()> {
        self.make_folder(way, "").await?;
        let root = At::Entry(EntryId::ROOT);
        let mut page = self.drive.list(&way.from, root, true, PAGE).await?;
        loop {
            let mut files = Vec::new();
            // A folder precedes its content.
            for item in page.items {
                let Item::Entry(entry) = item else { continue };
                match &entry.record.kind {
                    EntryKind::Folder(_) => self.make_folder(way, &entry.path).await?,
                    EntryKind::File(file) => files.push((entry.path.clone(), file.clone(), entry)),
                }
            }
            let copies = stream::iter(files).map(|(path, file, entry)| async move {
                self.copy_file(way, &path, &file, entry).await?;
                progress.send_modify(|progress| {
                    progress.files_done += 1;
                    progress.bytes_done += file.head.bytes;
                });
                Ok::<_, Error>(())
            });
            copies.buffer_unordered(FILES_AT_ONCE).try_collect::<()>().await?;
            if !page.has_more {
                return Ok(());
            }
            page = self.drive.next_page(&way.from, page.next, PAGE).await?;
        }
    }

    async fn make_folder(&self, way: &HandoverRoute, path: &str) -> Result<()> {
        let path = tree_path(&format!("{}{path}", way.folder))?;
        match self.drive.create_folder(&way.to, path, false).await {
            Ok(_) | Err(Error::Refused(Refusal::EntryExists { is_folder: true, .. })) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn copy_file(&self, way: &HandoverRoute, path: &str, file: &FileRecord, entry: Entry) -> Result<()> {
        let head = &file.head;
        let path = tree_path(&format!("{}{path}", way.folder))?;
        if self.is_copied(way, At::Path(path.clone()), file).await? {
            return Ok(());
        }
        let source = self.drive.file(&way.from, At::Entry(entry.record.id), Some(head.rev)).await?;
        let pieces = self.drive.read_file(&source, 0..head.bytes).await?.into_pieces();
        let target = FileTarget {
            path,
            revises: None,
            mode: WriteMode::Add,
            // Somebody may have put another file there.
            autorename: true,
            client_modified_ms: Some(head.client_modified_ms.unwrap_or(head.modified_ms)),
            // An older release accepted longer media types.
            media_type: head.headers.content_type.clone().filter(|text| text.len() <= MEDIA_TYPE_BYTES),
            attributes: Attributes::from_revision(head),
        };
        let claims = FileClaims { bytes: Some(head.bytes), content_hash: head.content_hash, md5: None };
        self.drive.put_file(&way.to, target, claims, pieces).await.map(drop)
    }

    /// Returns whether an earlier attempt copied the file.
    async fn is_copied(&self, way: &HandoverRoute, at: At, file: &FileRecord) -> Result<bool> {
        match self.drive.entry(&way.to, at).await {
            Ok(there) => Ok(there.record.file().is_some_and(|there| {
                there.head.bytes == file.head.bytes
                    && there.head.content_hash.is_some()
                    && there.head.content_hash == file.head.content_hash
            })),
            Err(Error::Refused(Refusal::NoSuchEntry)) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
