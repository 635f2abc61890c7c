//! The job that copies the bodies of a takeover from MinIO's files into the store, and keeps the record up to date.
//!
//! Invariants: the job has no state of its own, so it can be interrupted anywhere. The record says that no body waits
//! only after the store has said so, and that none is left only if the cluster was reconciled before the count.

use std::fs::{File, OpenOptions, TryLockError};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::future::join_all;
use onggi_cli_support::output;
use onggi_gateway::extension::CopyContext;
use onggi_services::external::{BucketSpace, CopyResult, ExternalTotals, ListedBody};
use onggi_services::{CredentialCheck, Principal, Services};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{sleep, timeout};

use crate::hosts::channel::{Answer, Question};
use crate::takeover::record::{Bodies, Record, own_folders};
use crate::takeover::{LOG_INTERVAL, Report, Takeover, capacity};

/// The file in each data directory that is locked while bodies wait and this job runs.
const LOCK_FILE: &str = "minio-copier.lock";
const START_POLL: Duration = Duration::from_millis(50);
const RECORD_INTERVAL: Duration = Duration::from_secs(2);
/// The pause between two walks. It is as long as a walk that has copied nothing, within these limits.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
const BATCH_BODIES_MAX: usize = 256;
/// A batch takes no further body once it has this size.
const BATCH_BYTES_MAX: u64 = 256 << 20;
/// Up to 32 small bodies are copied at once, so that they share their commits, or 4 large ones.
const PERMITS: usize = 32;
const LARGE_BODY_PERMITS: u32 = 8;
const LARGE_BODY_BYTES: u64 = 1 << 20;
/// The most walks that try the bodies that are left out, while their source does not answer.
const RETRIES_MAX: u32 = 10;
/// The pause before those bodies are tried again, because a disk's error may pass. It doubles within these limits.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(30);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(6 * 60 * 60);

const PAUSED: &str = "the copy is paused, because `storage.import_bytes_per_second` is 0";

struct Copier<'a> {
    takeover: &'a Takeover,
    node: &'a CopyContext<'a>,
    /// The number of hosts in the list, or 1.
    hosts: usize,
    /// What the last walk could not get past.
    obstacle: Mutex<Option<String>>,
    walk_ended: Notify,
    report: Mutex<Option<Report>>,
}

/// One walk over the external bodies of all buckets.
struct Walk {
    services: Services,
    share: Share,
    tries_left_out: bool,
    /// Whether this pass takes the bodies whose class lies on a remote, or the others.
    takes_remote_bodies: bool,
    copied: u64,
    obstacle: Option<String>,
    /// Whether a body that is left out could not be tried.
    has_untried: bool,
    /// Whether a body was skipped because it does not fit.
    has_skipped: bool,
}

fn retry_message(error: &impl std::fmt::Display) -> String {
    format!("the copy is tried again, because it has failed: {error:#}")
}

impl Walk {
    fn record_failure(&mut self, error: &anyhow::Error) {
        self.has_untried = true;
        self.obstacle = Some(retry_message(error));
    }
}

/// Which keys this host copies.
pub(super) struct Share {
    pub own_index: usize,
    /// Whether each host of the list answers, including this one.
    pub is_present: Vec<bool>,
}

/// Returns whether a server copies bodies from these directories.
pub fn is_running(directories: &[PathBuf]) -> bool {
    let is_locked = |file: File| matches!(file.try_lock(), Err(TryLockError::WouldBlock));
    own_folders(directories).filter_map(|folder| File::open(folder.join(LOCK_FILE)).ok()).any(is_locked)
}

/// Locks the file in each directory that works. Without a lock, `remove-minio-files` fails instead of waiting.
fn lock(directories: &[PathBuf]) -> Vec<File> {
    let lock = |folder: PathBuf| {
        let file = OpenOptions::new().create(true).append(true).read(true).open(folder.join(LOCK_FILE)).ok()?;
        file.lock_shared().ok()?;
        Some(file)
    };
    own_folders(directories).filter_map(lock).collect()
}

/// Asks the store for its external bodies. A count of zero is in doubt unless the cluster is reconciled. That is no
/// error, because a reconciliation may never end, and `--force` needs a record in which no body waits.
pub async fn count_bodies(services: &Services) -> Result<Bodies> {
    let bodies = sum_totals(services).await?;
    if bodies != Bodies::default() {
        return Ok(bodies);
    }
    if services.external.check_reconciled().await.is_err() {
        return Ok(Bodies { is_in_doubt: true, ..bodies });
    }
    // A reconciliation may have ended after the first count.
    sum_totals(services).await
}

/// A bucket may have been handed over to any user.
async fn sum_totals(services: &Services) -> Result<Bodies> {
    let mut totals = ExternalTotals::default();
    for user in services.identity.users().await? {
        totals = totals.plus(services.external.totals(user.id).await?);
    }
    let ExternalTotals { waiting, waiting_bytes, left_out } = totals;
    Ok(Bodies { waiting, waiting_bytes, left_out, ..Bodies::default() })
}

/// Leaves out of `bodies` those whose class lies on a remote, because they need no space on the disks.
pub async fn without_remote_bodies(services: &Services, record: &Record, mut bodies: Bodies) -> Result<Bodies> {
    if !services.external.has_remote_classes() {
        return Ok(bodies);
    }
    let buckets: Vec<&String> = record.imported_buckets().collect();
    for bucket in buckets {
        let Some(space) = services.external.bucket(bucket).await? else { continue };
        let mut page = services.external.page(space, None, BATCH_BODIES_MAX).await?;
        while let Some(last) = page.last().map(|last| last.id.clone()) {
            let are_remote = services.external.are_of_remote_class(space, &page).await?;
            for (body, is_remote) in page.iter().zip(are_remote) {
                if is_remote && body.left_out.is_none() {
                    bodies.waiting = bodies.waiting.saturating_sub(1);
                    bodies.waiting_bytes = bodies.waiting_bytes.saturating_sub(body.bytes);
                }
            }
            page = services.external.page(space, Some(last), BATCH_BODIES_MAX).await?;
        }
    }
    Ok(bodies)
}

impl Takeover {
    /// Copies the bodies once the node serves. Returns when the store needs none of MinIO's files.
    pub async fn copy_bodies(&self, node: &CopyContext<'_>) {
        if self.progress().is_none() && !self.has_external_bodies() {
            return;
        }
        let locks = lock(&self.directories);
        while (node.services)().is_none() {
            sleep(START_POLL).await;
        }
        if !self.has_external_bodies() {
            return;
        }
        let copier = Copier {
            takeover: self,
            node,
            hosts: self.host_list.as_ref().map_or(1, |host_list| host_list.link.others().len() + 1),
            obstacle: Mutex::default(),
            walk_ended: Notify::new(),
            report: Mutex::default(),
        };
        tokio::select! {
            () = copier.keep_record(locks) => {}
            never = copier.copy() => match never {},
            never = self.source.tiers().serve(node) => match never {},
        }
    }

    fn has_external_bodies(&self) -> bool {
        self.state.lock().record.as_ref().is_some_and(Record::has_external_bodies)
    }

    fn has_left_out_bodies(&self) -> bool {
        let state = self.state.lock();
        state.record.as_ref().and_then(|record| record.bodies.as_ref()).is_some_and(|bodies| bodies.left_out > 0)
    }

    fn is_count_in_doubt(&self) -> bool {
        self.state.lock().record.as_ref().is_some_and(|record| record.check_count().is_err())
    }

    fn has_waiting_bodies(&self) -> bool {
        self.state.lock().record.as_ref().is_some_and(|record| record.waiting().is_some())
    }
}

impl Copier<'_> {
    /// Keeps the record and the log up to date, until the store has no external body. Clients may delete the last ones.
    async fn keep_record(&self, mut locks: Vec<File>) {
        let mut logged_at: Option<Instant> = None;
        while self.takeover.has_external_bodies() {
            let was_waiting = self.takeover.has_waiting_bodies();
            let updated = self.update_record().await;
            let is_waiting = self.takeover.has_waiting_bodies();
            if was_waiting && (!is_waiting || logged_at.is_none_or(|logged_at| logged_at.elapsed() >= LOG_INTERVAL)) {
                logged_at = Some(Instant::now());
                self.log(updated);
            }
            if !is_waiting && !self.takeover.is_count_in_doubt() {
                locks.clear();
            }
            let interval = if is_waiting { RECORD_INTERVAL } else { LOG_INTERVAL };
            let _ = timeout(interval, self.walk_ended.notified()).await;
        }
    }

    fn log(&self, updated: Result<Bodies>) {
        match updated {
            Ok(bodies) if bodies.waiting > 0 => tracing::info!("{}", bodies.progress()),
            Ok(_) => {
                tracing::info!(
                    "the copy from MinIO's files has ended; `onggi admin remove-minio-files` frees their space"
                );
                self.takeover.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
            }
            Err(error) => tracing::warn!(error = format!("{error:#}"), "cannot update the record of the takeover"),
        }
    }

    async fn update_record(&self) -> Result<Bodies> {
        let services = (self.node.services)().context("no disk is in use")?;
        // Each disk has its own services, and clients make them copy bodies, too.
        services.external.observe_mismatches(self.takeover.recorder.clone());
        let record = self.takeover.state.lock().record.clone().context("the takeover has not begun")?;
        record.check_cluster(services.regions.cluster_id())?;
        let mut bodies = count_bodies(&services).await?;
        if bodies.waiting > 0 {
            let obstacle = self.obstacle.lock().clone();
            // The bodies of a remote class need no space here, and only a walk tells them from the others.
            let is_forecast = !self.is_freeing() && !services.external.has_remote_classes();
            let lacks_space = is_forecast && bodies.waiting_bytes > self.usable_bytes();
            bodies.obstacle = obstacle.or_else(|| lacks_space.then(|| self.no_space()));
        }
        if record.bodies.as_ref() != Some(&bodies) {
            let recorder = self.takeover.recorder.clone();
            let counted = bodies.clone();
            onggi_tasks::spawn_blocking(move || recorder.update(|record| record.bodies = Some(counted))).await??;
        }
        Ok(bodies)
    }

    fn usable_bytes(&self) -> u64 {
        let stored_bytes = self.node.system.status().chunks.live_bytes.saturating_mul(self.hosts as u64);
        capacity::usable_bytes(&(self.node.safety)(), stored_bytes)
    }

    fn is_freeing(&self) -> bool {
        self.takeover.freeing.lock().is_wanted()
    }

    fn no_space(&self) -> String {
        if self.is_freeing() {
            return format!(
                "the copy waits for MinIO's files to be freed, because only {} fit ({}). A version is freed only when \
                 all of it is copied, so add space if this lasts and no other warning names a cause",
                output::bytes(self.usable_bytes()),
                capacity::free_space(self.node.system)
            );
        }
        let directories: Vec<String> =
            self.takeover.directories.iter().map(|path| path.display().to_string()).collect();
        format!(
            "there is too little space for their copies, of which {} fit ({}): add space, or run `onggi admin \
             remove-minio-files --as-copied {}`, which frees MinIO's files as they are copied and ends the way back",
            output::bytes(self.usable_bytes()),
            capacity::free_space(self.node.system),
            directories.join(" ")
        )
    }

    async fn copy(&self) -> ! {
        let rate = self.node.storage.import_bytes_per_second.0;
        if rate == 0 {
            *self.obstacle.lock() = Some(PAUSED.to_owned());
            std::future::pending::<!>().await;
        }
        let busy_rate = rate.min(self.node.storage.repair_bytes_per_second.0);
        self.takeover.source.limit_copies(self.node.host.clone(), rate, busy_rate);
        capacity::wait_for_redundancy(self.node, self.hosts).await;
        let mut retries_left = RETRIES_MAX;
        let mut retry_pause = RETRY_PAUSE_MIN;
        let mut retried_at = Instant::now();
        loop {
            if !self.takeover.has_left_out_bodies() {
                retried_at = Instant::now();
            } else if retries_left == 0 && retried_at.elapsed() >= retry_pause {
                retries_left = 1;
                retry_pause = (retry_pause * 2).min(RETRY_PAUSE_MAX);
            }
            if retries_left == 0 && !self.takeover.has_waiting_bodies() {
                sleep(PAUSE_MIN).await;
                continue;
            }
            let started = Instant::now();
            let (obstacle, has_copied, has_untried) = match self.walk(retries_left > 0).await {
                Ok(walk) => (walk.obstacle, walk.copied > 0, walk.has_untried),
                Err(error) => (Some(retry_message(&error)), false, true),
            };
            *self.obstacle.lock() = obstacle;
            if retries_left > 0 {
                retried_at = Instant::now();
            }
            retries_left = if has_untried { retries_left.saturating_sub(1) } else { 0 };
            self.walk_ended.notify_one();
            sleep(if has_copied { PAUSE_MIN } else { started.elapsed().clamp(PAUSE_MIN, PAUSE_MAX) }).await;
        }
    }

    async fn walk(&self, tries_left_out: bool) -> Result<Walk> {
        let services = (self.node.services)().context("no disk is in use")?;
        let users = services.identity.users().await?;
        let share = self.share().await?;
        let mut walk = Walk {
            services,
            share,
            tries_left_out,
            takes_remote_bodies: false,
            copied: 0,
            obstacle: None,
            has_untried: false,
            has_skipped: false,
        };
        let mut buckets = Vec::new();
        for user in users {
            // A user whose group does not answer must not hold up the others.
            match walk.services.buckets.names(&Principal::new(user, CredentialCheck::none())).await {
                Ok(names) => buckets.extend(names),
                Err(error) => walk.record_failure(&error.into()),
            }
        }
        self.walk_buckets(&mut walk, &buckets).await;
        // A tier may be slow or down, so its bodies come last.
        if walk.services.external.has_remote_classes() {
            walk.takes_remote_bodies = true;
            walk.has_skipped = false;
            self.walk_buckets(&mut walk, &buckets).await;
        }
        Ok(walk)
    }

    async fn walk_buckets(&self, walk: &mut Walk, buckets: &[String]) {
        for bucket in buckets {
            // A bucket whose group does not answer must not hold up the others.
            if let Err(error) = self.walk_bucket(walk, bucket).await {
                walk.record_failure(&error);
            }
        }
    }

    async fn walk_bucket(&self, walk: &mut Walk, bucket: &str) -> Result<()> {
        let Some(space) = walk.services.external.bucket(bucket).await? else { return Ok(()) };
        let mut after = None;
        loop {
            let mut batch = walk.services.external.page(space, after.take(), BATCH_BODIES_MAX).await?;
            let are_remote = walk.services.external.are_of_remote_class(space, &batch).await?;
            let chosen = self.choose(walk, &mut batch, &are_remote);
            let Some(last) = batch.last() else { return Ok(()) };
            after = Some(last.id.clone());
            self.copy_batch(walk, bucket, space, &chosen).await;
            let mut keys: Vec<String> = chosen.into_iter().map(|body| body.id.key).collect();
            keys.dedup();
            self.takeover.free_copied(self.node, &walk.services, bucket, keys).await;
            if let Some(obstacle) = &walk.obstacle {
                *self.obstacle.lock() = Some(obstacle.clone());
            }
        }
    }

    async fn copy_batch(&self, walk: &mut Walk, bucket: &str, space: BucketSpace, chosen: &[ListedBody]) {
        let permits = Semaphore::new(PERMITS);
        let mut copies = Vec::new();
        for body in chosen {
            copies.push(copy_body(&walk.services, space, body, &permits));
        }
        let results = join_all(copies).await;
        let mut has_only_failures = !chosen.is_empty();
        for (body, result) in chosen.iter().zip(results) {
            let obstacle = match result {
                Ok(CopyResult::Copied | CopyResult::Gone) => {
                    walk.copied += 1;
                    None
                }
                Ok(CopyResult::LeftOut(reason)) => {
                    self.report_left_out(bucket, body, &reason);
                    None
                }
                Ok(CopyResult::SourceUnavailable(reason)) => Some(format!("they cannot be read at present: {reason}")),
                Ok(CopyResult::StoreFull) => Some(self.no_space()),
                Err(error) => Some(retry_message(&error)),
            };
            has_only_failures &= obstacle.is_some();
            if body.left_out.is_some() {
                walk.has_untried |= obstacle.is_some();
            } else if obstacle.is_some() {
                walk.obstacle = obstacle;
            }
        }
        if has_only_failures {
            sleep(PAUSE_MIN).await;
        }
    }

    /// Returns the first bodies of `batch` that are this host's and that fit. Removes from `batch` the bodies that are
    /// left for the next batch.
    fn choose(&self, walk: &mut Walk, batch: &mut Vec<ListedBody>, are_remote: &[bool]) -> Vec<ListedBody> {
        if batch.is_empty() {
            return Vec::new();
        }
        let safety = (self.node.safety)();
        let usable_bytes = self.usable_bytes();
        let mut chosen = Vec::new();
        let mut bytes = 0_u64;
        let mut seen = 0;
        let mut lacks_space = false;
        for (body, is_remote) in batch.iter().zip(are_remote) {
            let with_body = bytes.saturating_add(capacity::needed_bytes(body.bytes, &safety));
            let is_wanted = (body.left_out.is_none() || walk.tries_left_out) && walk.share.contains(&body.id.key);
            let is_wanted = is_wanted && *is_remote == walk.takes_remote_bodies;
            // Small parts of many versions would use up the space, and none of those versions could be freed.
            let is_wanted = is_wanted && !(walk.has_skipped && body.id.part > 0);
            // A body that fits only alone begins the next batch, for which the space is measured again.
            if bytes >= BATCH_BYTES_MAX || (is_wanted && with_body > usable_bytes && !chosen.is_empty()) {
                break;
            }
            seen += 1;
            if is_wanted && with_body <= usable_bytes {
                bytes = with_body;
                chosen.push(body.clone());
            } else if is_wanted {
                walk.has_untried |= body.left_out.is_some();
                lacks_space |= body.left_out.is_none();
                walk.has_skipped |= lacks_space;
            }
        }
        batch.truncate(seen);
        if lacks_space {
            walk.obstacle = Some(self.no_space());
        }
        chosen
    }

    fn report_left_out(&self, bucket: &str, body: &ListedBody, reason: &str) {
        if body.left_out.as_deref() == Some(reason) {
            return;
        }
        let line = format!("{bucket}/{}: {reason}", body.id.key);
        let mut report = self.report.lock();
        if report.is_none() {
            *report = Report::open(&self.takeover.report_file()).ok();
        }
        match report.as_mut() {
            Some(report) => report.add(&line, true),
            None => tracing::warn!("not taken over: {}", output::line(&line)),
        }
    }

    async fn share(&self) -> Result<Share> {
        let Some(host_list) = &self.takeover.host_list else {
            return Ok(Share { own_index: 0, is_present: vec![true] });
        };
        let link = &host_list.link;
        let client = link.client()?;
        let others = link.others();
        let mut questions = Vec::new();
        for origin in &others {
            questions.push(link.channel.ask(&client, origin, Question::Takeover));
        }
        let answers = join_all(questions).await;
        let mut is_present: Vec<bool> =
            answers.iter().map(|answer| matches!(answer, Ok(Answer::Takeover(_)))).collect();
        is_present.insert(link.own_index(), true);
        Ok(Share { own_index: link.own_index(), is_present })
    }
}

async fn copy_body(
    services: &Services,
    space: BucketSpace,
    body: &ListedBody,
    permits: &Semaphore,
) -> onggi_services::Result<CopyResult> {
    let _held = permits.acquire_many(if body.bytes >= LARGE_BODY_BYTES { LARGE_BODY_PERMITS } else { 1 }).await;
    services.external.copy(space, &body.id).await
}

impl Share {
    /// Each key belongs to the host with the highest hash of key and host, among those that are present (rendezvous
    /// hashing). So a host that leaves or returns moves only its own keys.
    pub fn contains(&self, key: &str) -> bool {
        let weight = |host: &usize| digest(&SHA256, format!("{host}/{key}").as_bytes()).as_ref().to_vec();
        let present = (0..self.is_present.len()).filter(|host| self.is_present[*host]);
        present.max_by_key(weight) == Some(self.own_index)
    }
}
