//! What an admin does with a source: sets it, pauses its job, names keys to fetch, and reads its status.
//! Invariant: the job's record is written before the bucket gets its source, and deleted after the last mark. Every step
//! can be repeated, so the job finishes what a crash interrupts.

use std::collections::HashMap;

use onggi_cluster::metadata::bucket::{self, BucketRecord, BucketSetting};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::remote::{self, RemoteRecord};
use onggi_cluster::metadata::source::{
    BucketSource, SetSource, SetSourceJob, SourceAmount, SourceId, SourceJob, SourcePass, SourcePhase, SourceProgress,
    query,
};
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::remote::{ListOptions, ReadOptions, RemoteErrorKind};

use super::{SourceService, SourcedBucket, conflict, unavailable, with_retries};
use crate::error::{Error, Result};
use crate::external::BucketSpace;
use crate::name::BucketName;
use crate::remotes::{OnFailure, Role};
use crate::{CredentialCheck, fresh};

/// How often a change of a job is tried while the job itself writes its progress.
const ATTEMPTS_MAX: usize = 10;
const OTHER_SOURCE: &str = "the bucket has another source: end that one first";

#[derive(Clone, Debug)]
pub struct NewSource {
    pub remote: String,
    pub is_paused: bool,
    /// Whether to refuse a bucket that is not new, because it has objects or its source has ended.
    pub is_first_only: bool,
    /// `None` leaves it unchanged.
    pub ignores_etags: Option<bool>,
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
    pub hides_nested_keys: bool,
}

/// The keys that were named, and for which the bucket had nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundKeys {
    pub found: u64,
    pub missing: u64,
}

impl SourceStatus {
    fn new(job: SourceJob, remote: String) -> Self {
        let SourceProgress { phase, pass, total, failed, problem, hides_nested_keys } = job.progress;
        let total = if pass.seen.objects > total.objects { pass.seen } else { total };
        let failed_objects = failed.max(pass.failed.objects);
        let handled = match phase {
            SourcePhase::Counting => SourceAmount::default(),
            SourcePhase::Fetching => pass.seen,
            SourcePhase::Checking | SourcePhase::Complete | SourcePhase::LastPass | SourcePhase::Ending => total,
        };
        let done = SourceAmount {
            objects: handled.objects.saturating_sub(failed_objects),
            bytes: handled.bytes.saturating_sub(pass.failed.bytes),
        };
        let problem = (!problem.is_empty()).then_some(problem);
        Self {
            bucket: job.bucket_name,
            remote,
            phase,
            is_paused: job.is_paused,
            total,
            done,
            failed_objects,
            problem,
            hides_nested_keys,
        }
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
        let remote = remote.ok_or(Error::Refused(Refusal::NoSuchRemote))?;
        let (home, record, is_empty) = self.home_of(name).await?;
        let source = match record.source {
            Some(source) if source.remote == remote.id => source,
            Some(_) => return Err(conflict(OTHER_SOURCE)),
            None if name.is_drive() => return Err(Error::Refused(Refusal::WrongBucketKind)),
            None if record.has_had_source && new.is_first_only => {
                return Err(conflict("the source of the bucket has ended; a new one would bring back deleted objects"));
            }
            // After an earlier import, the job would skip every object that has changed since, and still be complete.
            None if !is_empty && new.is_first_only => {
                return Err(conflict(
                    "the bucket is not new: it has objects, which would hide newer ones of the source, or key ranges. \
                     Import it without a source, or accept that with `onggi admin remote source`",
                ));
            }
            None => self.begin(check, home, name, &remote, new.on_failure).await?,
        };
        if let Some(ignores_etags) = new.ignores_etags.filter(|ignores| *ignores != source.ignores_etags) {
            let changed = Some(BucketSource { ignores_etags, ..source });
            self.set_source(check, home, SetSource { expected: Some(source.id), source: changed }).await?;
        }
        check.repeat_if_stale().await?;
        self.update_job(home, |job| {
            let mut job = job.filter(|job| job.source == source.id).unwrap_or_else(|| self.new_job(home, name, source));
            job.is_paused = new.is_paused;
            if !new.is_paused || job.progress.phase == SourcePhase::LastPass {
                reopen(&mut job);
            }
            Some(job)
        })
        .await?;
        self.metadata.share_settings(home).await
    }

    async fn begin(
        &self,
        check: &CredentialCheck,
        home: BucketSpace,
        name: &BucketName,
        remote: &RemoteRecord,
        on_failure: OnFailure,
    ) -> Result<BucketSource> {
        if on_failure == OnFailure::Refuse {
            self.places.check_route(remote, Role::Source(home)).await?;
            self.test_reading(remote).await?;
        }
        self.places.check_overlap(remote, Role::Source(home), on_failure).await?;
        let remote = remote.id;
        let proposed = BucketSource { id: SourceId(fresh::random()), remote, is_complete: false, ignores_etags: false };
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
                current.filter(|current| current.id == source.id).ok_or_else(|| conflict(OTHER_SOURCE))
            }
            set => set.map(|()| source),
        }
    }

    async fn test_reading(&self, remote: &RemoteRecord) -> Result<()> {
        let first_page = ListOptions { limit: Some(1), ..ListOptions::default() };
        let listed = self.list_source(remote.id, &first_page).await;
        listed.map_err(|error| conflict(format!("cannot list the remote: {error}")))?;
        let store = self.remotes.open(remote.id).await.map_err(onggi_cluster::Error::from)?;
        let key = format!(".onggi-check-{:016x}", fresh::random());
        let options = ReadOptions::default();
        if with_retries(|| store.head(&key, &options)).await.is_err_and(|error| error.kind == RemoteErrorKind::Denied) {
            return Err(conflict("the key of the remote may not read objects"));
        }
        Ok(())
    }

    /// Adopts objects that the source may not list, and has the job fetch their bytes.
    pub async fn fetch_keys(&self, name: &BucketName, keys: Vec<String>) -> Result<FoundKeys> {
        let (home, record, _) = self.home_of(name).await?;
        let bucket = SourcedBucket::new(home.owner, &record).ok_or_else(|| conflict("the bucket has no source"))?;
        let looked_up = self.look_up_all(&bucket, keys).await;
        // A failure may have come after some objects were adopted.
        if !looked_up.as_ref().is_ok_and(|found| !found.contains(&true)) {
            self.reopen_job(home).await?;
        }
        let looked_up = looked_up?;
        let found = looked_up.iter().filter(|is_found| **is_found).count() as u64;
        Ok(FoundKeys { found, missing: looked_up.len() as u64 - found })
    }

    pub(super) fn new_job(&self, home: BucketSpace, name: &BucketName, source: BucketSource) -> SourceJob {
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

    pub(super) async fn set_source(&self, check: &CredentialCheck, home: BucketSpace, set: SetSource) -> Result<()> {
        let change = OwnerChange::SetBucketSetting { bucket: home.bucket, setting: BucketSetting::Source(set) };
        self.metadata.commit(check, home.owner, change).await.map(drop)
    }

    /// Returns the home of a bucket, its record, and whether the bucket is undivided and has no version of an object.
    pub(super) async fn home_of(&self, name: &BucketName) -> Result<(BucketSpace, BucketRecord, bool)> {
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

    pub(super) async fn update_job(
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

/// Lets a job that is complete look through the source again, and calls off an end that waits for its last pass.
pub(super) fn reopen(job: &mut SourceJob) {
    if matches!(job.progress.phase, SourcePhase::Complete | SourcePhase::LastPass) {
        job.progress.phase = SourcePhase::Checking;
        job.progress.pass = SourcePass::default();
    }
}
