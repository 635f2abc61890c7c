//! The background job that reconciles the drives of this cluster's users with their counterparts in other regions. It
//! decides which drives this node checks, when, and how many at once. `reconciliation` reconciles one drive.
//! Invariant: a node works on the drives whose group it leads. If two nodes believe that they lead it, one of them is
//! overtaken and stops.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use onggi_cluster::Result;
use onggi_cluster::client::{MetadataClient, Route};
use onggi_cluster::data::DataClient;
use onggi_metadata::account::UserRecord;
use onggi_metadata::id::{ClusterId, UserId};
use onggi_tasks::jobs::record_failure;
use onggi_types::format::Record;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use crate::drive::NameRules;
use crate::drive::local::{LocalDrive, Partner, find_drive};
use crate::drive::reconciliation::{Reconciled, Reconciliation};
use crate::drive::remote::RemoteDrive;
use crate::drive::status::mirrored_regions_and_users;
use crate::link::{RegionCall, RegionLink, RegionMethod, RegionPermits};
use crate::message::{DriveList, DriveUser, ListDrives};

/// Interval for checking a drive that is in use.
const INTERVAL: Duration = Duration::from_secs(1);
/// Interval for checking all other drives, and for changes in other regions.
const ROSTER_INTERVAL: Duration = Duration::from_secs(10);
/// How long a drive counts as in use after its last change.
const ACTIVE: Duration = Duration::from_secs(60);
/// The most drives that are reconciled at once with each region. The limit is for each region, so that a slow region
/// delays no other.
const DRIVES_AT_ONCE_MAX: usize = 16;
const DRIVES_LOOKED_UP_AT_ONCE: usize = 16;
/// User numbers that one call covers.
const USERS_ASKED: u64 = 512;
/// Time until the next attempt when a region or a drive cannot be reached.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// Time until entries that could not be settled are tried again. It grows, because each attempt sends small files
/// again.
const RETRY_INTERVAL_MIN: Duration = Duration::from_secs(60);
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(15 * 60);

/// The job that reconciles drives with other regions. Cheap to clone.
#[derive(Clone)]
pub struct DriveSyncJob {
    metadata: MetadataClient,
    data: DataClient,
    link: Arc<dyn RegionLink>,
    names: NameRules,
    permits: RegionPermits,
}

/// A user, and the region with the counterpart of the drive.
type Key = (UserId, String);

/// A drive as found by a scan of all drives.
struct FoundDrive {
    key: Key,
    user: UserRecord,
    cluster: ClusterId,
    /// Sequence number of the drive here. `None`: there is no drive yet.
    here: Option<u64>,
    /// Sequence number of the drive there, or 0 if there is none. `None`: the region did not answer.
    there: Option<u64>,
}

struct ScheduledDrive {
    found: FoundDrive,
    last: Reconciled,
    active_until: Instant,
    rests_until: Instant,
    retries_at: Instant,
    retry_interval: Duration,
    ended_at: Instant,
    pause: Duration,
    is_running: bool,
}

enum TaskResult {
    Listed(Result<Vec<FoundDrive>>),
    /// Sequence numbers of the drives that are in use.
    Sequences(Vec<(Key, Option<u64>)>),
    Drive(Key, Result<Reconciled>),
}

impl DriveSyncJob {
    pub fn new(metadata: MetadataClient, data: DataClient, link: Arc<dyn RegionLink>, names: NameRules) -> Self {
        Self { metadata, data, link, names, permits: RegionPermits::default() }
    }

    pub async fn run(self, stop: CancellationToken) {
        let mut interval = tokio::time::interval(INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut running = JoinSet::new();
        let mut kept = HashMap::<Key, ScheduledDrive>::new();
        let mut roster_at = Some(Instant::now());
        let mut may_look = true;
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                Some(ended) = running.join_next() => match ended {
                    Ok(TaskResult::Listed(found)) => {
                        roster_at = Some(Instant::now() + ROSTER_INTERVAL);
                        match found {
                            Ok(found) => update(&mut kept, found),
                            Err(error) => tracing::debug!(%error, "cannot list the drives in other regions"),
                        }
                    }
                    Ok(TaskResult::Sequences(seqs)) => {
                        may_look = true;
                        for (key, here) in seqs {
                            if let Some(kept) = kept.get_mut(&key) {
                                kept.found.here = here;
                            }
                        }
                    }
                    Ok(TaskResult::Drive(key, reconciled)) => {
                        if let Some(kept) = kept.get_mut(&key) {
                            kept.end(reconciled);
                        }
                    }
                    // The error does not say which drive the task was for, so all of them start again.
                    Err(error) => {
                        record_failure("drive replication", &format!("a task for one drive failed: {error}"));
                        running.abort_all();
                        kept.clear();
                        may_look = true;
                        roster_at = Some(Instant::now() + PAUSE_MAX);
                    }
                },
                _ = interval.tick() => {
                    if roster_at.take_if(|at| *at <= Instant::now()).is_some() {
                        let job = self.clone();
                        running.spawn(async move { TaskResult::Listed(job.list_drives().await) });
                    }
                    if std::mem::take(&mut may_look) {
                        let now = Instant::now();
                        let active = kept.values().filter(|kept| kept.active_until > now && !kept.is_running);
                        let active = active.map(|kept| (kept.found.key.clone(), kept.found.user.clone())).collect();
                        let job = self.clone();
                        running.spawn(async move { TaskResult::Sequences(job.seqs_here(active).await) });
                    }
                    self.begin(&mut kept, &mut running);
                }
            }
        }
        // Changes that were made but not recorded are recognized by the next run.
        running.shutdown().await;
    }

    /// Returns the drives whose group this node leads, for each region that has a counterpart.
    async fn list_drives(&self) -> Result<Vec<FoundDrive>> {
        let (regions, users) = self.metadata.read(Route::System, mirrored_regions_and_users).await?;
        let users: Vec<UserRecord> =
            users.into_iter().filter(|user| self.metadata.leads(user.id.owner_key())).collect();
        if regions.is_empty() {
            return Ok(Vec::new());
        }
        let here = stream::iter(users).map(|user| async move {
            // A drive that cannot be read counts as unknown, and the others are still checked.
            let seq = self.seq_here(&user).await.unwrap_or_default();
            (user, seq)
        });
        let here: Vec<(UserRecord, Option<u64>)> = here.buffered(DRIVES_LOOKED_UP_AT_ONCE).collect().await;
        let numbers: Vec<UserId> = here.iter().map(|(user, _)| user.id).collect();
        let mut found = Vec::new();
        for (region, cluster) in regions {
            // If the region does not answer, changes made here still start an attempt.
            let there = sequences_there(&*self.link, &region, &numbers).await;
            let there =
                there.inspect_err(|error| tracing::debug!(%error, region, "cannot list the drives of a region"));
            found.extend(here.iter().map(|(user, here)| FoundDrive {
                key: (user.id, region.clone()),
                user: user.clone(),
                cluster,
                here: *here,
                there: there.as_ref().ok().map(|there| there.get(&user.id).copied().unwrap_or(0)),
            }));
        }
        Ok(found)
    }

    async fn seq_here(&self, user: &UserRecord) -> Result<Option<u64>> {
        let owner = user.id.owner_key();
        let user = user.clone();
        let found = self.metadata.read(Route::Owner(owner), move |view| find_drive(view, &user)).await?;
        Ok(found.map(|(_, seq)| seq))
    }

    /// Returns the sequence numbers of these drives in this cluster. It omits drives that cannot be read, for which the
    /// reconciliation reports the cause.
    async fn seqs_here(&self, drives: Vec<(Key, UserRecord)>) -> Vec<(Key, Option<u64>)> {
        let seqs = stream::iter(drives).map(|(key, user)| async move {
            let here = self.seq_here(&user).await;
            here.ok().map(|here| (key, here))
        });
        seqs.buffered(DRIVES_LOOKED_UP_AT_ONCE).filter_map(std::future::ready).collect().await
    }

    fn begin(&self, kept: &mut HashMap<Key, ScheduledDrive>, running: &mut JoinSet<TaskResult>) {
        let now = Instant::now();
        let mut running_in = HashMap::<String, usize>::new();
        for kept in kept.values().filter(|kept| kept.is_running) {
            *running_in.entry(kept.found.key.1.clone()).or_default() += 1;
        }
        let mut due: Vec<&mut ScheduledDrive> = kept.values_mut().filter(|kept| kept.is_due(now)).collect();
        // The drives that have waited longest come first.
        due.sort_unstable_by_key(|kept| kept.ended_at);
        for kept in due {
            let places = running_in.entry(kept.found.key.1.clone()).or_default();
            if *places >= DRIVES_AT_ONCE_MAX {
                continue;
            }
            *places += 1;
            kept.is_running = true;
            let retries = kept.retries_at <= now;
            if retries {
                kept.retries_at = now + kept.retry_interval;
                kept.retry_interval = (kept.retry_interval * 2).min(RETRY_INTERVAL_MAX);
            }
            let job = self.clone();
            let key = kept.found.key.clone();
            let user = kept.found.user.clone();
            let cluster = kept.found.cluster;
            running.spawn(async move {
                let reconciled = job.reconcile(user, cluster, &key.1, retries).await;
                TaskResult::Drive(key, reconciled)
            });
        }
    }

    async fn reconcile(&self, user: UserRecord, cluster: ClusterId, region: &str, retries: bool) -> Result<Reconciled> {
        let called = DriveUser { number: user.id, name: user.name.clone() };
        let link = self.link.clone();
        let permits = self.permits.for_region(region);
        let there = RemoteDrive { link, permits, region: region.to_owned(), user: called };
        let partner = Partner { region: region.to_owned(), cluster };
        let here = LocalDrive::open(self.metadata.clone(), self.data.clone(), user, partner, self.names).await?;
        Reconciliation { here: &here, there: &there, cluster, region }.run(retries).await
    }
}

/// Returns the sequence numbers of the drives that these users have in the region, and maybe those of others.
pub async fn sequences_there(link: &dyn RegionLink, region: &str, users: &[UserId]) -> Result<HashMap<UserId, u64>> {
    let pages: BTreeSet<u64> = users.iter().map(|user| user.0 / USERS_ASKED).collect();
    let mut sequences = HashMap::new();
    for page in pages {
        let list = ListDrives { first: page * USERS_ASKED, last: (page + 1) * USERS_ASKED - 1 };
        let call = RegionCall { method: RegionMethod::ListDrives, head: list.to_bytes(), body: None };
        sequences.extend(DriveList::from_bytes(&link.call(region, call).await?)?.drives);
    }
    Ok(sequences)
}

impl ScheduledDrive {
    fn new(found: FoundDrive) -> Self {
        let now = Instant::now();
        Self {
            found,
            last: Reconciled::default(),
            active_until: now,
            rests_until: now,
            retries_at: now + RETRY_INTERVAL_MIN,
            retry_interval: RETRY_INTERVAL_MIN,
            ended_at: now,
            pause: PAUSE_MIN,
            is_running: false,
        }
    }

    fn is_due(&self, now: Instant) -> bool {
        let FoundDrive { here, there, .. } = self.found;
        let is_new = |now: Option<u64>, then: u64| now.is_some_and(|now| now != then);
        let is_behind = is_new(here, self.last.here) || is_new(there, self.last.there) || self.last.has_more;
        let retries = !self.last.problems.is_empty() && self.retries_at <= now;
        !self.is_running && self.rests_until <= now && (is_behind || retries)
    }

    fn end(&mut self, reconciled: Result<Reconciled>) {
        let now = Instant::now();
        (self.is_running, self.ended_at) = (false, now);
        match reconciled {
            Ok(reconciled) => {
                self.pause = PAUSE_MIN;
                self.active_until = now + ACTIVE;
                if reconciled.problems != self.last.problems {
                    self.retry_interval = RETRY_INTERVAL_MIN;
                }
                if reconciled.problems != self.last.problems
                    && let Some(problem) = reconciled.problems.first()
                {
                    let user = self.found.user.id.0;
                    let region = &self.found.key.1;
                    let entries = reconciled.problems.len();
                    tracing::warn!(
                        user,
                        region,
                        entries,
                        problem,
                        "some entries of a drive cannot be reconciled with another region"
                    );
                }
                if !reconciled.has_more {
                    (self.found.here, self.found.there) = (Some(reconciled.here), Some(reconciled.there));
                }
                self.last = reconciled;
            }
            Err(error) => {
                tracing::debug!(
                    %error,
                    user = self.found.user.id.0,
                    region = self.found.key.1,
                    "cannot reconcile a drive yet"
                );
                self.rests_until = now + self.pause;
                self.pause = (self.pause * 2).min(PAUSE_MAX);
            }
        }
    }
}

fn update(kept: &mut HashMap<Key, ScheduledDrive>, found: Vec<FoundDrive>) {
    let mut before = std::mem::take(kept);
    for found in found {
        let key = found.key.clone();
        let now = match before.remove(&key) {
            // A region that was away may have been rolled back, and have reached the same sequence number again. Only
            // the mark shows that.
            Some(known) if known.found.there.is_none() && found.there.is_some() => ScheduledDrive {
                found,
                last: Reconciled { has_more: known.last.has_more || known.last.there > 0, ..known.last },
                ..known
            },
            // The scan may be older than the last run. Then the drive is checked once more, and nothing changes.
            Some(known) => ScheduledDrive { found, ..known },
            None => ScheduledDrive::new(found),
        };
        kept.insert(key, now);
    }
}
