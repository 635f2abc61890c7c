//! What an admin does with a source: sets it, pauses its job, reads its status and ends it.
//! Invariant: the job's record is written before the bucket gets its source, and deleted after the last mark. Every step
//! can be repeated, so the job finishes what a crash interrupts.

use std::collections::HashMap;
use std::time::Duration;

use onggi_cluster::ErrorKind as ClusterErrorKind;
use onggi_cluster::metadata::bucket::{self, BucketRecord, BucketSetting};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::remote;
use onggi_cluster::metadata::source::{
    BucketSource, SetSource, SetSourceJob, SourceAmount, SourceId, SourceJob, SourcePass, SourcePhase, SourceProgress,
    query,
};
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::remote::{ListOptions, ReadOptions, RemoteErrorKind, RemoteId};

use super::lookup::probe_key;
use super::{SourceService, SourcedBucket, unavailable, with_retries};
use crate::error::{Error, Result};
use crate::external::{BucketSpace, ListedBody};
use crate::name::BucketName;
use crate::remotes::OnFailure;
use crate::{CredentialCheck, fresh};

/// How long the request that ends a source looks for objects that were written there since the last pass. The marks get
/// as long again, and the job clears the rest.
const ENDING_STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a change of a job is tried while the job itself writes its progress.
const ATTEMPTS_MAX: usize = 10;
const PAGE_BODIES: usize = 1000;
const OTHER_SOURCE: &str = "the bucket has another source: end that one first";

#[derive(Clone, Debug)]
pub struct NewSource {
    pub remote: String,
    pub is_paused: bool,
    /// Whether to refuse a bucket that is not new, because it has objects or its source has ended.
    pub is_first_only: bool,
    /// With `Warn`, the remote is not tested, and the job reports its failures.
    pub on_failure: OnFailure,
}

#[derive(Clone, Debug)]
pub struct SourceStatus {
    pub bucket: String,
    pub remote: String,
    pub phase: SourcePhase,
    pub is_paused: bool,
    pub total: SourceAmount,
    /// The objects of the source that are here, or were replaced or deleted here.
    pub done: SourceAmount,
    pub failed_objects: u64,
    pub problem: Option<String>,
}

impl SourceStatus {
    fn new(job: SourceJob, remote: String) -> Self {
        let SourceProgress { phase, pass, total, failed, problem } = job.progress;
        let total = if pass.seen.objects > total.objects { pass.seen } else { total };
        let failed_objects = failed.max(pass.failed.objects);
        let handled = match phase {
            SourcePhase::Counting => SourceAmount::default(),
            SourcePhase::Fetching => pass.seen,
            SourcePhase::Checking | SourcePhase::Complete | SourcePhase::Ending => total,
        };
        let done = SourceAmount {
            objects: handled.objects.saturating_sub(failed_objects),
            bytes: handled.bytes.saturating_sub(pass.failed.bytes),
        };
        let problem = (!problem.is_empty()).then_some(problem);
        Self { bucket: job.bucket_name, remote, phase, is_paused: job.is_paused, total, done, failed_objects, problem }
    }
}

impl SourceService {
    /// Returns the status of all sources, ordered by bucket.
    pub async fn list(&self) -> Result<Vec<SourceStatus>> {
        let read = self.metadata.read_system(|view| Ok((query::source_jobs(view)?, remote::remotes(view)?)));
        let (jobs, remotes) = read.await?;
        let names: HashMap<u64, String> = remotes.into_iter().map(|remote| (remote.id.0, remote.name)).collect();
        let status = |job: SourceJob| {
            let remote = names.get(&job.remote.0).cloned().unwrap_or_default();
            SourceStatus::new(job, remote)
        };
        let mut all: Vec<SourceStatus> = jobs.into_iter().map(status).collect();
        all.sort_by(|one, other| one.bucket.cmp(&other.bucket));
        Ok(all)
    }

    pub async fn status(&self, name: &BucketName) -> Result<Option<SourceStatus>> {
        let (home, ..) = self.home_of(name).await?;
        let Some(job) = self.job(home).await? else { return Ok(None) };
        let id = job.remote;
        let remote = self.metadata.read_system(move |view| remote::remote(view, id)).await?;
        Ok(Some(SourceStatus::new(job, remote.map(|remote| remote.name).unwrap_or_default())))
    }

    /// Gives a bucket a source. If the bucket has this source already, its job is paused or resumed, and a job that is
    /// complete looks through the source again.
    pub async fn set(&self, check: &CredentialCheck, name: &BucketName, new: NewSource) -> Result<()> {
        self.metadata.require_level(OwnerChange::SOURCES_LEVEL).await?;
        let remote_name = new.remote.clone();
        let remote = self.metadata.read_system(move |view| remote::remote_by_name(view, &remote_name)).await?;
        let remote = remote.ok_or(Error::Refused(Refusal::NoSuchRemote))?.id;
        let (home, record, is_empty) = self.home_of(name).await?;
        let source = match record.source {
            Some(source) if source.remote == remote => source,
            Some(_) => return Err(conflict(OTHER_SOURCE)),
            None if name.is_drive() => return Err(Error::Refused(Refusal::WrongBucketKind)),
            None if record.has_had_source && new.is_first_only => {
                return Err(conflict("the source of the bucket has ended; a new one would bring back deleted objects"));
            }
            // After an earlier import, the job would skip every object that has changed since, and still be complete.
            None if !is_empty && new.is_first_only => {
                return Err(conflict(
                    "the bucket is not new, and its objects would hide newer ones of the source: import it without a \
                     source, or accept that with `onggi admin remote source`",
                ));
            }
            None => self.begin(check, home, name, remote, new.on_failure).await?,
        };
        check.repeat_if_stale().await?;
        self.update_job(home, |job| {
            let mut job = job.filter(|job| job.source == source.id).unwrap_or_else(|| self.new_job(home, name, source));
            job.is_paused = new.is_paused;
            if !new.is_paused {
                reopen(&mut job);
            }
            Some(job)
        })
        .await
    }

    async fn begin(
        &self,
        check: &CredentialCheck,
        home: BucketSpace,
        name: &BucketName,
        remote: RemoteId,
        on_failure: OnFailure,
    ) -> Result<BucketSource> {
        let is_tested = on_failure == OnFailure::Refuse;
        let proposed = BucketSource { id: SourceId(fresh::random()), remote, is_complete: false };
        if is_tested {
            let first_page = ListOptions { limit: Some(1), ..ListOptions::default() };
            let listed = self.list_source(remote, &first_page).await;
            listed.map_err(|error| conflict(format!("cannot list the remote: {error}")))?;
            if self.denies_probe(proposed).await {
                return Err(conflict("the key of the remote may not read objects"));
            }
        }
        if let Some(earlier) = self.job(home).await?.filter(|job| job.progress.phase == SourcePhase::Ending) {
            self.finish_ending(&earlier).await?;
        }
        // Machines that apply the same setup at once agree on the job of the first.
        self.update_job(home, |stored| stored.or_else(|| Some(self.new_job(home, name, proposed)))).await?;
        let job = self.job(home).await?.filter(|job| job.remote == remote && job.progress.phase != SourcePhase::Ending);
        let job = job.ok_or_else(|| conflict("another source is being set or ended; try again in a minute"))?;
        let source = BucketSource { id: job.source, ..proposed };
        match self.set_source(check, home, SetSource { expected: None, source: Some(source) }).await {
            Err(Error::Refused(Refusal::PreconditionFailed)) => {
                let current = self.home_record(home).await?.and_then(|record| record.source);
                return current.filter(|current| current.id == source.id).ok_or_else(|| conflict(OTHER_SOURCE));
            }
            set => set?,
        }
        // Only the bucket itself has begun to refuse the probe. Each of its misses would ask it again.
        if is_tested && self.denies_probe(source).await {
            self.finish_ending(&job).await?;
            return Err(conflict("the remote is this very bucket"));
        }
        Ok(source)
    }

    async fn denies_probe(&self, source: BucketSource) -> bool {
        let Ok(store) = self.remotes.open(source.remote).await else { return false };
        let key = probe_key(source.id);
        let options = ReadOptions::default();
        with_retries(|| store.head(&key, &options)).await.is_err_and(|error| error.kind == RemoteErrorKind::Denied)
    }

    fn new_job(&self, home: BucketSpace, name: &BucketName, source: BucketSource) -> SourceJob {
        SourceJob {
            user: home.bucket.user(home.owner),
            bucket: home.bucket,
            bucket_name: name.to_string(),
            source: source.id,
            remote: source.remote,
            created_ms: self.metadata.earliest_ms(),
            is_paused: true,
            progress: SourceProgress::default(),
        }
    }

    /// Ends the source of a bucket. Unless it is forced, everything must have been fetched.
    pub async fn end(&self, check: &CredentialCheck, name: &BucketName, is_forced: bool) -> Result<()> {
        let (home, record, _) = self.home_of(name).await?;
        let stored = self.job(home).await?;
        let bucket = SourcedBucket::new(home.owner, &record);
        let without_job = || record.source.map(|source| self.new_job(home, name, source));
        let job = stored.or_else(without_job).ok_or_else(|| conflict("the bucket has no source"))?;
        if let Some(bucket) = &bucket
            && !is_forced
            && job.progress.phase != SourcePhase::Ending
        {
            self.check_complete(bucket, &job).await?;
        }
        check.repeat_if_stale().await?;
        self.update_job(home, |job| {
            job.map(|job| SourceJob { progress: SourceProgress { phase: SourcePhase::Ending, ..job.progress }, ..job })
        })
        .await?;
        self.remove_source(&job).await?;
        tokio::time::timeout(ENDING_STEP_TIMEOUT, self.finish_ending(&job)).await.unwrap_or(Ok(()))
    }

    async fn check_complete(&self, bucket: &SourcedBucket, job: &SourceJob) -> Result<()> {
        if job.progress.phase != SourcePhase::Complete {
            return Err(conflict(
                "not everything is fetched from the source yet: wait until it is complete, or force the end and lose the rest",
            ));
        }
        let has_bodies = !self.waiting_bodies(bucket.home, None).await?.is_empty();
        // A source that was complete may be switched off already.
        if has_bodies || tokio::time::timeout(ENDING_STEP_TIMEOUT, self.has_news(bucket)).await.unwrap_or(false) {
            self.update_job(bucket.home, |mut job| {
                job.iter_mut().for_each(reopen);
                job
            })
            .await?;
            return Err(conflict(
                "the source has got further objects, which are fetched now: stop its writers, and wait until it is complete",
            ));
        }
        Ok(())
    }

    /// Returns whether the source lists an object that is not here.
    async fn has_news(&self, bucket: &SourcedBucket) -> bool {
        let mut after = None;
        while let Ok(Some(page)) = self.next_objects(bucket, after).await {
            if self.missing_keys(bucket, &page).await.is_ok_and(|missing| !missing.is_empty()) {
                return true;
            }
            after = page.last().map(|object| object.key.clone());
        }
        false
    }

    /// Removes the job's source from its bucket, and then everything that is left of it.
    pub(crate) async fn finish_ending(&self, job: &SourceJob) -> Result<()> {
        let home = BucketSpace::for_user(job.user, job.bucket);
        self.remove_source(job).await?;
        if self.home_record(home).await?.is_some_and(|record| record.source.is_none()) {
            self.forget_unfetched(home).await?;
            self.clear_marks(home).await?;
        }
        self.update_job(home, |stored| stored.filter(|stored| stored.source != job.source)).await
    }

    /// Deletes the job of a bucket that was just deleted, so that its remote can be removed at once.
    pub(crate) async fn release(&self, bucket: &SourcedBucket) {
        if let Err(error) = self.update_job(bucket.home, |_| None).await {
            tracing::debug!(%error, "the job of a deleted bucket's source is deleted later");
        }
    }

    async fn remove_source(&self, job: &SourceJob) -> Result<()> {
        let home = BucketSpace::for_user(job.user, job.bucket);
        let end = SetSource { expected: Some(job.source), source: None };
        match self.set_source(&CredentialCheck::none(), home, end).await {
            Err(Error::Refused(Refusal::PreconditionFailed | Refusal::NoSuchBucket)) => Ok(()),
            ended => ended,
        }
    }

    async fn forget_unfetched(&self, home: BucketSpace) -> Result<()> {
        let mut after = None;
        loop {
            let mut bodies = self.waiting_bodies(home, after).await?;
            after = bodies.last().cloned();
            if after.is_none() {
                return Ok(());
            }
            bodies.dedup_by_key(|body| body.id.version);
            for body in bodies {
                self.forget(home, None, &body.id.key, body.id.version).await?;
            }
        }
    }

    /// Returns the next bodies of the bucket that are at a source. Only the last page is empty.
    pub(super) async fn waiting_bodies(&self, home: BucketSpace, after: Option<ListedBody>) -> Result<Vec<ListedBody>> {
        let mut after = after.map(|body| body.id);
        loop {
            let mut bodies = self.external.page(home, after, PAGE_BODIES).await?;
            after = bodies.last().map(|body| body.id.clone());
            bodies.retain(|body| body.is_at_source);
            if after.is_none() || !bodies.is_empty() {
                return Ok(bodies);
            }
        }
    }

    /// Walks the names instead of the key ranges, so that it misses no mark that moves.
    async fn clear_marks(&self, home: BucketSpace) -> Result<()> {
        let mut position = String::new();
        loop {
            let from = position.clone();
            let read = self.metadata.read_name(home.into(), &position, move |view, owner, range| {
                query::first_marked_key(view, BucketSpace::new(owner, range.id), &from)
            });
            let Some(in_range) = read.await? else { return Ok(()) };
            let end = in_range.names().and_then(|names| names.to);
            let Some(first) = in_range.found.filter(|first| end.as_ref().is_none_or(|end| first < end)) else {
                let Some(end) = end else { return Ok(()) };
                position = end;
                continue;
            };
            let clear = OwnerChange::ClearSourceMarks { bucket: in_range.bucket.id, from: first.clone() };
            self.metadata.commit(&CredentialCheck::none(), in_range.owner, clear).await?;
            position = first;
        }
    }

    pub(super) async fn set_source(&self, check: &CredentialCheck, home: BucketSpace, set: SetSource) -> Result<()> {
        let change = OwnerChange::SetBucketSetting { bucket: home.bucket, setting: BucketSetting::Source(set) };
        self.metadata.commit(check, home.owner, change).await.map(drop)
    }

    /// Returns the home of a bucket, its record, and whether the bucket is undivided and has no version of an object.
    async fn home_of(&self, name: &BucketName) -> Result<(BucketSpace, BucketRecord, bool)> {
        let named = self.metadata.bucket_name(name).await?.ok_or(Error::Refused(Refusal::NoSuchBucket))?;
        let read = self.metadata.read_bucket_of(named.owner, name, |view, owner, home| {
            let is_whole = home.range.as_ref().is_none_or(|range| range.is_whole());
            Ok(is_whole && bucket::query::counters(view, owner, home.id)?.versions == 0)
        });
        let in_bucket = read.await?;
        let is_empty = in_bucket.found;
        Ok((in_bucket.space(), in_bucket.bucket, is_empty))
    }

    pub(super) async fn home_record(&self, home: BucketSpace) -> Result<Option<BucketRecord>> {
        self.metadata
            .read_owner(home.owner, move |view| bucket::query::bucket_by_id(view, home.owner, home.bucket))
            .await
    }

    pub(super) async fn job(&self, home: BucketSpace) -> Result<Option<SourceJob>> {
        let user = home.bucket.user(home.owner);
        self.metadata.read_system(move |view| query::source_job(view, user, home.bucket)).await
    }

    /// Refused with `PreconditionFailed` unless the stored job equals `expected`.
    pub(super) async fn replace_job(&self, expected: Option<SourceJob>, job: Option<SourceJob>) -> Result<()> {
        if expected == job {
            return Ok(());
        }
        let change = SystemChange::SetSourceJob(Box::new(SetSourceJob { expected, job }));
        self.metadata.commit_system(change).await.map(drop)
    }

    async fn update_job(
        &self,
        home: BucketSpace,
        change: impl Fn(Option<SourceJob>) -> Option<SourceJob>,
    ) -> Result<()> {
        for _ in 0..ATTEMPTS_MAX {
            let stored = self.job(home).await?;
            let changed = change(stored.clone());
            match self.replace_job(stored, changed).await {
                Err(Error::Refused(Refusal::PreconditionFailed)) => {}
                updated => return updated,
            }
        }
        Err(unavailable("the job of the source was changed in the meantime; try again"))
    }
}

/// Lets a job that is complete look through the source again.
fn reopen(job: &mut SourceJob) {
    if job.progress.phase == SourcePhase::Complete {
        job.progress.phase = SourcePhase::Checking;
        job.progress.pass = SourcePass::default();
    }
}

fn conflict(text: impl Into<String>) -> Error {
    Error::Cluster(onggi_cluster::Error::new(ClusterErrorKind::Conflict, text))
}
