//! The handover service copies the files of a user's drive to another user, and then deletes the user
//! (docs/reference/accounts.md, "Deleting a user"). It also reports the progress. The cluster's metadata client deletes
//! the user with everything that is left.
//!
//! Invariant: nothing of the user is deleted before every file is in the other drive. Files that an earlier attempt
//! copied are not copied again.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use onggi_cluster::client::user_removal::REVOCATION_TIME;
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::account::UserRecord;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::At;
use onggi_formats::reason::{Message, Reason};
use onggi_tasks::spawn;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::access::credential_check::CredentialCheck;
use crate::access::principal::Principal;
use crate::accounts::identity::IdentityService;
use crate::buckets::BucketService;
use crate::drive::DriveService;
use crate::drive::actor::Actor;
use crate::drive::copy::{Copier, CopyPolicy};
use crate::error::{Error, Result};
use crate::name::BucketName;

/// Maximum number of concurrent handovers on a node. Each reads and writes as fast as it can.
const CONCURRENT_HANDOVERS_MAX: usize = 4;
const CONCURRENT_COPIES: usize = 16;
/// Name of the device in the history of the files.
const DEVICE: &str = "handover";
/// The most handovers that a node remembers, including finished ones whose result may still be requested.
const REMEMBERED_MAX: usize = 100;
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
    handovers: Arc<Mutex<HashMap<String, Running>>>,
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
    pub outcome: Option<HandoverEnd>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HandoverEnd {
    /// The user was deleted.
    Done,
    /// The user is disabled, but still has all files.
    Failed { reason: Message },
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
        Self { drive, buckets, identity, handovers: Arc::default() }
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
        let ended = progress.wait_for(|progress| progress.outcome.is_some());
        let _ = tokio::time::timeout(PROGRESS_WAIT, ended).await;
        let current = progress.borrow().clone();
        if matches!(current.outcome, Some(HandoverEnd::Failed { .. })) {
            self.handovers.lock().remove(name);
        }
        Ok(current)
    }

    /// Returns the progress of a remembered handover. `user` is the user who has this name now, if any.
    fn known_progress(&self, name: &str, user: Option<UserId>) -> Option<watch::Receiver<Handover>> {
        let running = self.handovers.lock();
        let known = running.get(name).filter(|known| user.is_none_or(|user| user == known.user))?;
        Some(known.progress.clone())
    }

    async fn begin(&self, user: UserRecord, to: &str) -> Result<watch::Receiver<Handover>> {
        let to = self.identity.owner_by_exact_name(to).await?;
        if user.id == UserId::ROOT {
            return Err(Error::Refused(Refusal::RootUser));
        }
        if to.id == user.id || !to.enabled {
            return Err(Error::InvalidHandoverTarget);
        }
        // The handover outlives the admin's request, and so it does not depend on the admin's credential.
        let route = HandoverRoute {
            // The name of a folder must not end with a dot.
            folder: format!("/Files of {}", user.name.trim_end_matches('.')),
            from: Actor::new(Principal::new(user.clone(), CredentialCheck::none()), DEVICE.to_owned()),
            to: Actor::new(Principal::new(to, CredentialCheck::none()), DEVICE.to_owned()),
        };
        self.check_buckets(&route.from.principal).await?;
        let root = self.drive.entry(&route.from, At::Entry(EntryId::ROOT)).await?.record.totals();
        self.drive.check_space(&route.to, Some(root.bytes)).await?;
        let start =
            Handover { folder: route.folder.clone(), files: root.files, bytes: root.bytes, ..Handover::default() };
        let (sender, progress) = watch::channel(start);
        {
            let mut running = self.handovers.lock();
            let is_running = |running: &Running| running.progress.borrow().outcome.is_none();
            if running.values().filter(|running| is_running(running)).count() >= CONCURRENT_HANDOVERS_MAX {
                return Err(Error::Busy(
                    Reason::TooManyHandovers
                        .message("other handovers are running on this machine: try again when one is done"),
                ));
            }
            if running.len() >= REMEMBERED_MAX {
                running.retain(|_, running| is_running(running));
            }
            running.insert(user.name.clone(), Running { user: user.id, progress: progress.clone() });
        }
        let service = self.clone();
        spawn(async move {
            let outcome = match service.run(&user, &route, &sender).await {
                Ok(()) => HandoverEnd::Done,
                Err(error) => {
                    tracing::warn!(%error, user = user.name, "cannot hand over the files of a user");
                    HandoverEnd::Failed { reason: error.message() }
                }
            };
            sender.send_modify(|progress| progress.outcome = Some(outcome));
        });
        Ok(progress)
    }

    async fn run(&self, user: &UserRecord, route: &HandoverRoute, progress: &watch::Sender<Handover>) -> Result<()> {
        self.identity.set_user_enabled(user.id, false).await?;
        tokio::time::sleep(REVOCATION_TIME).await;
        // A request that had begun earlier may have created a bucket.
        self.check_buckets(&route.from.principal).await?;
        self.copy(route, progress).await?;
        self.identity.delete_user(user.id, true).await
    }

    /// Fails if the user has buckets other than the drive. Buckets have settings, versions and names that a folder
    /// cannot keep.
    async fn check_buckets(&self, user: &Principal) -> Result<()> {
        for name in self.buckets.names(user).await? {
            if !BucketName::parse(&name)?.is_drive() {
                return Err(Error::BucketBlocksHandover(name));
            }
        }
        Ok(())
    }

    async fn copy(&self, route: &HandoverRoute, progress: &watch::Sender<Handover>) -> Result<()> {
        let totals = self.drive.entry(&route.from, At::Entry(EntryId::ROOT)).await?.record.totals();
        progress.send_modify(|progress| (progress.files, progress.bytes) = (totals.files, totals.bytes));
        let copier = Copier {
            drive: &self.drive,
            from: &route.from,
            to: &route.to,
            policy: CopyPolicy::Resume,
            concurrency: CONCURRENT_COPIES,
        };
        let count_file = |bytes: u64| {
            progress.send_modify(|progress| {
                progress.files_done += 1;
                progress.bytes_done += bytes;
            });
        };
        copier.copy_drive(&route.folder, &count_file).await
    }
}
