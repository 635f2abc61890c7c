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
const SCAN_INTERVAL: Duration = Duration::from_secs(10);
/// How long a drive counts as in use after its last change.
const ACTIVE_PERIOD: Duration = Duration::from_secs(60);
/// The most drives that are reconciled at once with each region. The limit is for each region, so that a slow region
/// delays no other.
const DRIVES_AT_ONCE_MAX: usize = 16;
const DRIVES_LOOKED_UP_AT_ONCE: usize = 16;
/// User numbers that one call covers.
const USERS_PER_CALL: u64 = 512;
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
    local_seq: Option<u64>,
    /// Sequence number of the drive there, or 0 if there is none. `None`: the region did not answer.
    remote_seq: Option<u64>,
}

struct ScheduledDrive {
    found: FoundDrive,
    last: Reconciled,
    active_until: Instant,
    backoff_until: Instant,
    retries_at: Instant,
    retry_interval: Duration,
    ended_at: Instant,
    backoff: Duration,
    is_running: bool,
    /// Whether the last scan has found the drive. Otherwise it only stays until its run has ended.
    is_listed: bool,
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
        let mut scheduled = HashMap::<Key, ScheduledDrive>::new();
        let mut next_scan_at = Some(Instant::now());
        let mut may_poll = true;
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                Some(ended) = running.join_next() => match ended {
                    Ok(TaskResult::Listed(found)) => {
                        next_scan_at = Some(Instant::now() + SCAN_INTERVAL);
                        match found {
                            Ok(found) => update(&mut scheduled, found),
                            Err(error) => tracing::debug!(%error, "cannot list the drives in other regions"),
                        }
                    }
                    Ok(TaskResult::Sequences(seqs)) => {
                        may_poll = true;
                        for (key, here) in seqs {
                            if let Some(scheduled) = scheduled.get_mut(&key) {
                                scheduled.found.local_seq = here;
                            }
                        }
                    }
                    Ok(TaskResult::Drive(key, reconciled)) => {
                        if let Some(scheduled) = scheduled.get_mut(&key) {
                            scheduled.end(reconciled);
                        }
                    }
                    // The error does not say which drive the task was for, so all of them start again.
                    Err(error) => {
                        record_failure("drive replication", &format!("a task for one drive failed: {error}"));
                        running.abort_all();
                        scheduled.clear();
                        may_poll = true;
                        next_scan_at = Some(Instant::now() + PAUSE_MAX);
                    }
                },
                _ = interval.tick() => {
                    if next_scan_at.take_if(|at| *at <= Instant::now()).is_some() {
                        let job = self.clone();
                        running.spawn(async move { TaskResult::Listed(job.list_drives().await) });
                    }
                    if std::mem::take(&mut may_poll) {
                        let now = Instant::now();
                        let active = scheduled.values().filter(|scheduled| scheduled.active_until > now && !scheduled.is_running);
                        let active = active.map(|scheduled| (scheduled.found.key.clone(), scheduled.found.user.clone())).collect();
                        let job = self.clone();
                        running.spawn(async move { TaskResult::Sequences(job.local_seqs(active).await) });
                    }
                    self.begin(&mut scheduled, &mut running);
                }
            }
        }
        // Changes that were made but not recorded are recognized by the next run.
        running.shutdown().await;
    }

    /// Returns the drives whose group this node leads, for each region that has a counterpart.
    async fn list_drives(&self) -> Result<Vec<FoundDrive>> {
        let (regions, users) = self.metadata.read_for_job(None, mirrored_regions_and_users).await?;
        let users: Vec<UserRecord> =
            users.into_iter().filter(|user| self.metadata.leads(user.id.owner_key())).collect();
        if regions.is_empty() {
            return Ok(Vec::new());
        }
        let here = stream::iter(users).map(|user| async move {
            // A drive that cannot be read counts as unknown, and the others are still checked.
            let seq = self.local_seq(&user).await.unwrap_or_default();
            (user, seq)
        });
        let here: Vec<(UserRecord, Option<u64>)> = here.buffered(DRIVES_LOOKED_UP_AT_ONCE).collect().await;
        let numbers: Vec<UserId> = here.iter().map(|(user, _)| user.id).collect();
        let mut found = Vec::new();
        for (region, cluster) in regions {
            // If the region does not answer, changes made here still start an attempt.
            let there = remote_sequences(&*self.link, &region, &numbers).await;
            let there =
                there.inspect_err(|error| tracing::debug!(%error, region, "cannot list the drives of a region"));
            found.extend(here.iter().map(|(user, here)| FoundDrive {
                key: (user.id, region.clone()),
                user: user.clone(),
                cluster,
                local_seq: *here,
                remote_seq: there.as_ref().ok().map(|there| there.get(&user.id).copied().unwrap_or(0)),
            }));
        }
        Ok(found)
    }

    async fn local_seq(&self, user: &UserRecord) -> Result<Option<u64>> {
        let owner = user.id.owner_key();
        let user = user.clone();
        let found = self.metadata.read(Route::Owner(owner), move |view| find_drive(view, &user)).await?;
        Ok(found.map(|(_, seq)| seq))
    }

    /// Returns the sequence numbers of these drives in this cluster. It omits drives that cannot be read, for which the
    /// reconciliation reports the cause.
    async fn local_seqs(&self, drives: Vec<(Key, UserRecord)>) -> Vec<(Key, Option<u64>)> {
        let seqs = stream::iter(drives).map(|(key, user)| async move {
            let here = self.local_seq(&user).await;
            here.ok().map(|here| (key, here))
        });
        seqs.buffered(DRIVES_LOOKED_UP_AT_ONCE).filter_map(std::future::ready).collect().await
    }

    fn begin(&self, scheduled: &mut HashMap<Key, ScheduledDrive>, running: &mut JoinSet<TaskResult>) {
        let now = Instant::now();
        let mut running_in = HashMap::<String, usize>::new();
        for scheduled in scheduled.values().filter(|scheduled| scheduled.is_running) {
            *running_in.entry(scheduled.found.key.1.clone()).or_default() += 1;
        }
        let mut due: Vec<&mut ScheduledDrive> =
            scheduled.values_mut().filter(|scheduled| scheduled.is_due(now)).collect();
        // The drives that have waited longest come first.
        due.sort_unstable_by_key(|scheduled| scheduled.ended_at);
        for scheduled in due {
            let running_count = running_in.entry(scheduled.found.key.1.clone()).or_default();
            if *running_count >= DRIVES_AT_ONCE_MAX {
                continue;
            }
            *running_count += 1;
            scheduled.is_running = true;
            let should_retry = scheduled.retries_at <= now;
            if should_retry {
                scheduled.retries_at = now + scheduled.retry_interval;
                scheduled.retry_interval = (scheduled.retry_interval * 2).min(RETRY_INTERVAL_MAX);
            }
            let job = self.clone();
            let key = scheduled.found.key.clone();
            let user = scheduled.found.user.clone();
            let cluster = scheduled.found.cluster;
            running.spawn(async move {
                let reconciled = job.reconcile(user, cluster, &key.1, should_retry).await;
                TaskResult::Drive(key, reconciled)
            });
        }
    }

    async fn reconcile(
        &self,
        user: UserRecord,
        cluster: ClusterId,
        region: &str,
        should_retry: bool,
    ) -> Result<Reconciled> {
        let drive_user = DriveUser { number: user.id, name: user.name.clone() };
        let link = self.link.clone();
        let permits = self.permits.for_region(region);
        let there = RemoteDrive { link, permits, region: region.to_owned(), user: drive_user };
        let partner = Partner { region: region.to_owned(), cluster };
        let here = LocalDrive::open(self.metadata.clone(), self.data.clone(), user, partner, self.names).await?;
        Reconciliation { here: &here, there: &there, cluster, region }.run(should_retry).await
    }
}

/// Returns the sequence numbers of the drives that these users have in the region, and maybe those of others.
pub async fn remote_sequences(link: &dyn RegionLink, region: &str, users: &[UserId]) -> Result<HashMap<UserId, u64>> {
    let pages: BTreeSet<u64> = users.iter().map(|user| user.0 / USERS_PER_CALL).collect();
    let mut sequences = HashMap::new();
    for page in pages {
        let list = ListDrives { first: page * USERS_PER_CALL, last: (page + 1) * USERS_PER_CALL - 1 };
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
            backoff_until: now,
            retries_at: now + RETRY_INTERVAL_MIN,
            retry_interval: RETRY_INTERVAL_MIN,
            ended_at: now,
            backoff: PAUSE_MIN,
            is_running: false,
            is_listed: true,
        }
    }

    fn is_due(&self, now: Instant) -> bool {
        let FoundDrive { local_seq, remote_seq, .. } = self.found;
        let is_new = |now: Option<u64>, previous: u64| now.is_some_and(|now| now != previous);
        let is_behind = is_new(local_seq, self.last.here) || is_new(remote_seq, self.last.there) || self.last.has_more;
        let should_retry = !self.last.problems.is_empty() && self.retries_at <= now;
        self.is_listed && !self.is_running && self.backoff_until <= now && (is_behind || should_retry)
    }

    fn end(&mut self, reconciled: Result<Reconciled>) {
        let now = Instant::now();
        (self.is_running, self.ended_at) = (false, now);
        match reconciled {
            Ok(reconciled) => {
                self.backoff = PAUSE_MIN;
                self.active_until = now + ACTIVE_PERIOD;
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
                    (self.found.local_seq, self.found.remote_seq) = (Some(reconciled.here), Some(reconciled.there));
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
                self.backoff_until = now + self.backoff;
                self.backoff = (self.backoff * 2).min(PAUSE_MAX);
            }
        }
    }
}

fn update(scheduled: &mut HashMap<Key, ScheduledDrive>, found: Vec<FoundDrive>) {
    let mut before = std::mem::take(scheduled);
    for found in found {
        let key = found.key.clone();
        let drive = match before.remove(&key) {
            // A region that was away may have been rolled back, and have reached the same sequence number again. Only
            // the mark shows that.
            Some(known) if known.found.remote_seq.is_none() && found.remote_seq.is_some() => ScheduledDrive {
                found,
                last: Reconciled { has_more: known.last.has_more || known.last.there > 0, ..known.last },
                ..known
            },
            // The scan may be older than the last run. Then the drive is checked once more, and nothing changes.
            Some(known) => ScheduledDrive { found, ..known },
            None => ScheduledDrive::new(found),
        };
        scheduled.insert(key, ScheduledDrive { is_listed: true, ..drive });
    }
    // The next scan may find such a drive again, and must not begin a second run beside the first.
    for (key, drive) in before.into_iter().filter(|(_, drive)| drive.is_running) {
        scheduled.insert(key, ScheduledDrive { is_listed: false, ..drive });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found() -> FoundDrive {
        let name = "ana".to_owned();
        let user = UserRecord { id: UserId(2), name, enabled: true, quota_bytes: None, created_ms: 0, admin: false };
        let key = (user.id, "there".to_owned());
        FoundDrive { key, user, cluster: [1; 16], local_seq: Some(1), remote_seq: Some(0) }
    }

    #[test]
    fn a_drive_that_a_scan_misses_ends_its_run_and_begins_no_other() {
        let key = found().key;
        let mut scheduled = HashMap::new();
        update(&mut scheduled, vec![found()]);
        scheduled.get_mut(&key).unwrap().is_running = true;
        update(&mut scheduled, Vec::new());
        update(&mut scheduled, vec![found()]);
        assert!(!scheduled[&key].is_due(Instant::now()), "the first run has not ended");

        update(&mut scheduled, Vec::new());
        scheduled.get_mut(&key).unwrap().end(Ok(Reconciled { has_more: true, ..Reconciled::default() }));
        assert!(!scheduled[&key].is_due(Instant::now()), "another machine leads the drive");
        update(&mut scheduled, vec![found()]);
        assert!(scheduled[&key].is_due(Instant::now()));
    }
}
