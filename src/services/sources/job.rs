//! The job that fetches everything from the sources of buckets. It runs on the leader of the system group, and keeps its
//! position there.
//! Invariant: a source is complete only after a whole pass through its listing has found nothing to fetch, and no body of
//! the bucket is still at the source.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use futures::future::{AbortHandle, abortable, try_join_all};
use futures::stream::{FuturesOrdered, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use onggi_cluster::ErrorKind as ClusterErrorKind;
use onggi_cluster::id::OwnerKey;
use onggi_cluster::metadata::backup;
use onggi_cluster::metadata::bucket::BucketRecord;
use onggi_cluster::metadata::limits::FOREIGN_PROBLEM_BYTES;
use onggi_cluster::metadata::object::external;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::source::{
    BucketSource, SetSource, SourceId, SourceJob, SourcePass, SourcePhase, SourceProgress, query,
};
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::remote::{ListOptions, ListedObject, ObjectPage};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::ending::LastPage;
use super::lookup::lacks_null_version;
use super::{SourceService, SourcedBucket, unavailable};
use crate::CredentialCheck;
use crate::error::{Error, Result};
use crate::external::BucketSpace;
use crate::remotes::Role;

/// How often the leader looks for jobs that are new or have changed.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// How often a job without work checks whether its bucket still exists.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failure doubles between these bounds.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// After a pass with failures, the pause grows further, because each pass lists the whole source.
const PASS_PAUSE_MAX: Duration = Duration::from_secs(10 * 60);
/// A younger job whose bucket has no source may be about to get it.
const BEGINNING_MS_MAX: u64 = 60_000;
const BUCKETS_AT_ONCE: usize = 4;
const LOOKUPS_AT_ONCE: usize = 16;
/// The most objects of a bucket that are adopted, but not copied yet.
const OBJECTS_AT_ONCE: usize = 64;
/// After this many failures, the rest of a page waits, because the source is probably down.
const PAGE_FAILURES_MAX: u64 = 32;
/// The most empty pages in a row. A store may return some while it skips deleted keys.
const EMPTY_PAGES_MAX: usize = 10_000;

/// What a job does after a step.
enum Next {
    Continue,
    PauseAfterFailures,
    PauseAfterFailedPass,
    Idle,
}

impl SourceService {
    /// Runs the jobs of all sources while this node leads the system group, until `stop`.
    pub async fn run_jobs(self, stop: CancellationToken) {
        let turns = Semaphore::new(BUCKETS_AT_ONCE);
        let mut followers = FuturesUnordered::new();
        // A follower is started again when its job gains or loses its work, so that a pause ends the copies at once.
        let mut running: BTreeMap<(SourceId, bool), AbortHandle> = BTreeMap::new();
        loop {
            let look = async {
                tokio::time::sleep(WATCH_INTERVAL).await;
                if !self.metadata.leads_system() {
                    return Ok(Vec::new());
                }
                self.metadata.read_system_local_copy(query::source_jobs).await
            };
            let follow_all = async {
                while followers.next().await.is_some() {}
                std::future::pending::<()>().await;
            };
            let jobs = tokio::select! {
                () = stop.cancelled() => return,
                () = follow_all => return,
                jobs = look => jobs,
            };
            let Ok(jobs) = jobs else { continue };
            let wanted: BTreeMap<_, _> = jobs.into_iter().map(|job| ((job.source, has_work(&job)), job)).collect();
            running.retain(|id, follower| {
                if !wanted.contains_key(id) {
                    follower.abort();
                }
                !follower.is_aborted()
            });
            for (id, job) in wanted {
                running.entry(id).or_insert_with(|| {
                    let home = BucketSpace::for_user(job.user, job.bucket);
                    let (follower, handle) = abortable(self.follow(home, &turns).boxed());
                    followers.push(follower);
                    handle
                });
            }
        }
    }

    /// Carries out the job of one bucket, until the future is dropped.
    async fn follow(&self, home: BucketSpace, turns: &Semaphore) {
        let mut failure_pause = PAUSE_MIN;
        let mut pass_pause = PAUSE_MIN;
        loop {
            let next = self.step(home, turns).await.unwrap_or_else(|error| {
                tracing::debug!(%error, "a step of the job of a source has failed");
                Next::PauseAfterFailures
            });
            let double = |pause: &mut Duration, max: Duration| std::mem::replace(pause, (*pause * 2).min(max));
            let pause = match next {
                Next::Continue => {
                    failure_pause = PAUSE_MIN;
                    continue;
                }
                Next::PauseAfterFailures => double(&mut failure_pause, PAUSE_MAX),
                Next::PauseAfterFailedPass => double(&mut pass_pause, PASS_PAUSE_MAX),
                Next::Idle => IDLE_INTERVAL,
            };
            tokio::time::sleep(pause).await;
        }
    }

    async fn step(&self, home: BucketSpace, turns: &Semaphore) -> Result<Next> {
        let Some(job) = self.job(home).await? else { return Ok(Next::Idle) };
        let record = self.home_record(home).await?;
        let bucket = record.as_ref().and_then(|record| SourcedBucket::new(home.owner, record));
        let bucket =
            bucket.filter(|bucket| bucket.source.id == job.source && job.progress.phase != SourcePhase::Ending);
        let Some(bucket) = bucket else {
            let is_beginning = record.is_some()
                && job.progress.phase != SourcePhase::Ending
                && self.metadata.earliest_ms() < job.created_ms + BEGINNING_MS_MAX;
            // A restore brings the jobs before the buckets.
            let is_restoring = self.metadata.read_system(backup::restore).await?.is_some();
            if !is_beginning && !is_restoring {
                self.finish_ending(&job).await?;
            }
            return Ok(Next::PauseAfterFailures);
        };
        if !has_work(&job) {
            return Ok(Next::Idle);
        }
        self.set_complete(&bucket, job.progress.phase == SourcePhase::LastPass).await?;
        // The semaphore is never closed.
        let _turn = turns.acquire().await;
        let mut run = Run { service: self, bucket: &bucket, progress: job.progress.clone(), stored: job };
        let next = match run.next_page().await {
            Ok(next) => next,
            // An admin has changed the job.
            Err(Error::Refused(Refusal::PreconditionFailed)) => return Ok(Next::Continue),
            Err(error) => {
                run.progress.problem = shortened(&error.to_string());
                Next::PauseAfterFailures
            }
        };
        run.save().await?;
        Ok(next)
    }

    async fn set_complete(&self, bucket: &SourcedBucket, is_complete: bool) -> Result<()> {
        if bucket.source.is_complete == is_complete {
            return Ok(());
        }
        let set =
            SetSource { expected: Some(bucket.source.id), source: Some(BucketSource { is_complete, ..bucket.source }) };
        self.set_source(&CredentialCheck::none(), bucket.home, set).await
    }

    /// Returns the next objects of the source in its own order, or `None` after the last one.
    pub(super) async fn next_objects(
        &self,
        bucket: &SourcedBucket,
        after: Option<String>,
    ) -> Result<Option<ObjectPage>> {
        let mut options = ListOptions { start_after: after, ..ListOptions::default() };
        for _ in 0..EMPTY_PAGES_MAX {
            let mut page = self.list_page(bucket, &options).await?;
            // The empty key is the folder of the remote's prefix.
            page.objects.retain(|object| !object.key.is_empty() && Some(&object.key) != options.start_after.as_ref());
            if !page.objects.is_empty() {
                return Ok(Some(page));
            }
            if page.next.is_none() {
                return Ok(None);
            }
            options.token = page.next;
        }
        Err(unavailable("the source of the bucket returns only empty pages"))
    }

    /// Returns the keys whose objects are not adopted or not copied yet.
    pub(super) async fn missing_keys(&self, bucket: &SourcedBucket, page: &[ListedObject]) -> Result<HashSet<String>> {
        let mut keys: Vec<String> = page.iter().map(|object| object.real_key().to_owned()).collect();
        keys.sort_unstable();
        self.select_names(bucket.home, keys, is_missing).await
    }

    /// Returns the missing objects whose keys are folders on this page, with their sizes. SeaweedFS lists only some of them.
    pub(super) async fn missing_folders(
        &self,
        bucket: &SourcedBucket,
        page: &ObjectPage,
    ) -> Result<Vec<(String, u64)>> {
        if !page.is_by_folder {
            return Ok(Vec::new());
        }
        let mut folders = BTreeSet::new();
        for object in &page.objects {
            let key = object.real_key().trim_end_matches('/');
            folders.extend(key.match_indices('/').map(|(at, _)| &key[..at]));
        }
        let folders: Vec<String> = folders.into_iter().filter(|name| !name.is_empty()).map(str::to_owned).collect();
        let doubtful: Vec<String> = self.select_names(bucket.home, folders, is_missing).await?.into_iter().collect();
        let mut missing = Vec::new();
        for keys in doubtful.chunks(LOOKUPS_AT_ONCE) {
            let heads: Vec<_> = keys.iter().map(|key| self.head(bucket, key).boxed()).collect();
            let heads = try_join_all(heads).await?;
            missing.extend(keys.iter().zip(heads).filter_map(|(key, head)| Some((key.clone(), head?.bytes))));
        }
        Ok(missing)
    }
}

fn is_missing(
    view: &dyn MetadataView,
    owner: OwnerKey,
    range: &BucketRecord,
    key: &str,
) -> onggi_cluster::Result<bool> {
    // A key range that has not got the setting yet would miss no key, and the job would be complete too early.
    if range.source.is_none() {
        return Err(onggi_cluster::Error::new(ClusterErrorKind::Conflict, "a key range does not have the source yet"));
    }
    Ok(lacks_null_version(view, owner, range, key)?
        || external::query::has_bodies_at_source(view, BucketSpace::new(owner, range.id), key)?)
}

fn has_work(job: &SourceJob) -> bool {
    match job.progress.phase {
        SourcePhase::Complete => false,
        SourcePhase::Ending => true,
        SourcePhase::Counting | SourcePhase::Fetching | SourcePhase::Checking | SourcePhase::LastPass => !job.is_paused,
    }
}

fn shortened(problem: &str) -> String {
    problem.chars().take(FOREIGN_PROBLEM_BYTES / 4).collect()
}

/// One step of a job.
struct Run<'a> {
    service: &'a SourceService,
    bucket: &'a SourcedBucket,
    stored: SourceJob,
    progress: SourceProgress,
}

impl Run<'_> {
    async fn next_page(&mut self) -> Result<Next> {
        if self.progress.phase == SourcePhase::LastPass {
            return self.next_last_page().await;
        }
        // A source that was set without a test, or at the same time as another, may lead back to its bucket.
        if self.progress.phase == SourcePhase::Counting && self.progress.pass.after.is_none() {
            let remote =
                self.service.remotes.record(self.bucket.source.remote).await.map_err(onggi_cluster::Error::from)?;
            self.service.places.check_route(&remote, Role::Source(self.bucket.home)).await?;
        }
        let Some(page) = self.service.next_objects(self.bucket, self.progress.pass.after.clone()).await? else {
            return self.end_pass().await;
        };
        self.progress.hides_nested_keys = page.hides_nested_keys;
        let limits = Limits { objects: Semaphore::new(OBJECTS_AT_ONCE), lookups: Semaphore::new(LOOKUPS_AT_ONCE) };
        if self.progress.phase != SourcePhase::Counting {
            for (key, bytes) in self.service.missing_folders(self.bucket, &page).await? {
                match bring(self.service, self.bucket, &limits, &key, true).await {
                    Ok(_) => self.progress.pass.fetched += 1,
                    Err(error) => self.note_failure(&key, bytes, &error),
                }
            }
        }
        let page = page.objects;
        if self.progress.failed + self.progress.pass.failed.objects == 0 {
            self.progress.problem.clear();
        }
        let missing = match self.progress.phase {
            SourcePhase::Counting => HashSet::new(),
            _ => self.service.missing_keys(self.bucket, &page).await?,
        };
        // The results are taken in order, so that the saved position passes no object that is still being copied.
        let mut results = FuturesOrdered::new();
        for object in &page {
            let is_missing = missing.contains(object.real_key());
            results.push_back(bring(self.service, self.bucket, &limits, object.real_key(), is_missing).boxed());
        }
        let mut failures = 0;
        let mut saved_at = Instant::now();
        for object in &page {
            let Some(result) = results.next().await else { break };
            let pass = &mut self.progress.pass;
            pass.seen.add_object(object.bytes);
            pass.after = Some(object.key.clone());
            match result {
                Ok(is_fetched) => pass.fetched += u64::from(is_fetched),
                Err(error) => {
                    failures += 1;
                    self.note_failure(object.real_key(), object.bytes, &error);
                }
            }
            if failures == PAGE_FAILURES_MAX {
                return Ok(Next::PauseAfterFailures);
            }
            if saved_at.elapsed() >= SAVE_INTERVAL {
                self.save().await?;
                saved_at = Instant::now();
            }
        }
        Ok(Next::Continue)
    }

    /// After a failure, the pass continues at the same key.
    async fn next_last_page(&mut self) -> Result<Next> {
        let page = self.service.next_last_page(self.bucket, &mut self.progress.pass).await?;
        self.progress.problem = shortened(&page.objection().unwrap_or_default());
        self.progress.phase = match page {
            LastPage::More => return Ok(Next::Continue),
            LastPage::Finished => SourcePhase::Ending,
            LastPage::NewObject => SourcePhase::Checking,
            LastPage::ChangedObject(_) => SourcePhase::Complete,
        };
        self.progress.pass = SourcePass::default();
        Ok(Next::Continue)
    }

    fn note_failure(&mut self, key: &str, bytes: u64, error: &Error) {
        self.progress.pass.failed.add_object(bytes);
        self.progress.problem = shortened(&format!("`{}`: {error}", key.chars().take(200).collect::<String>()));
    }

    async fn end_pass(&mut self) -> Result<Next> {
        let is_counting = self.progress.phase == SourcePhase::Counting;
        if !is_counting && self.progress.pass.failed.objects == 0 {
            // The source may have deleted an object after it was adopted, so that no listing has it.
            for body in self.service.waiting_bodies(self.bucket.home, None).await? {
                match self.service.fetch(self.bucket, &body.id.key).await {
                    Ok(()) => self.progress.pass.fetched += 1,
                    Err(error) => self.note_failure(&body.id.key, body.bytes, &error),
                }
            }
        }
        let pass = std::mem::take(&mut self.progress.pass);
        self.progress.total = pass.seen;
        self.progress.failed = pass.failed.objects;
        self.progress.phase = if is_counting { SourcePhase::Fetching } else { SourcePhase::Checking };
        if pass.failed.objects > 0 {
            return Ok(Next::PauseAfterFailedPass);
        }
        self.progress.problem.clear();
        if !is_counting && pass.fetched == 0 {
            self.service.set_complete(self.bucket, true).await?;
            self.progress.phase = SourcePhase::Complete;
            tracing::info!(bucket = self.stored.bucket_name, "everything is fetched from the source of a bucket");
        }
        Ok(Next::Continue)
    }

    async fn save(&mut self) -> Result<()> {
        let job = SourceJob { progress: self.progress.clone(), ..self.stored.clone() };
        self.service.replace_job(Some(self.stored.clone()), Some(job.clone())).await?;
        self.stored = job;
        Ok(())
    }
}

struct Limits {
    objects: Semaphore,
    lookups: Semaphore,
}

/// Adopts and copies an object that the source has listed, if it is missing. Returns whether it was.
async fn bring(
    service: &SourceService,
    bucket: &SourcedBucket,
    limits: &Limits,
    key: &str,
    is_missing: bool,
) -> Result<bool> {
    if !is_missing {
        return Ok(false);
    }
    let _object = limits.objects.acquire().await;
    let lookup = limits.lookups.acquire().await;
    if !service.look_up(bucket, key).await? {
        return Err(unavailable("the source lists the object, but does not return it"));
    }
    drop(lookup);
    service.fetch(bucket, key).await.map(|()| true)
}

#[cfg(test)]
mod tests {
    use onggi_cluster::id::{BucketId, UserId};
    use onggi_cluster::metadata::view::MemoryView;
    use onggi_cluster::remote::RemoteId;

    use super::*;

    #[test]
    fn a_key_range_that_lacks_the_source_stops_the_job() {
        let owner = UserId::ROOT.key_of(BucketId(1));
        let view = MemoryView::default();
        let mut range = BucketRecord::new(BucketId(1), "b".to_owned(), 0);
        assert!(is_missing(&view, owner, &range, "k").is_err());
        range.source =
            Some(BucketSource { id: SourceId(1), remote: RemoteId(1), is_complete: false, ignores_etags: false });
        assert!(is_missing(&view, owner, &range, "k").unwrap());
    }
}
