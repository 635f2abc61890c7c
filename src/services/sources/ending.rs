//! Ends the source of a bucket, and removes what is left of it.
//! Invariant: unless an admin says what is given up, a source ends only after a whole pass that has begun after the
//! request, and has found neither a new nor a changed object.

use std::collections::HashMap;
use std::time::Duration;

use onggi_cluster::id::OwnerKey;
use onggi_cluster::metadata::bucket::BucketRecord;
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::{self, ETag, VersionKind};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::source::{SetSource, SourceJob, SourcePass, SourcePhase, SourceProgress, query};
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::remote::ListedObject;
use tokio::time::Instant;

use super::lookup::etag_of;
use super::manage::reopen;
use super::{SourceService, SourcedBucket, conflict};
use crate::CredentialCheck;
use crate::error::{Error, Result};
use crate::external::{BucketSpace, ListedBody};
use crate::name::BucketName;

/// How long the request works on the last pass, and then on the marks. The job does the rest of each. In tests, it takes
/// over after the first page.
const STEP_TIME_MAX: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 10 });
const PAGE_BODIES: usize = 1000;

/// What an admin gives up to end a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    AfterLastPass,
    /// The source must be complete, but need not answer.
    LosingLateWrites,
    LosingUnfetchedObjects,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    Now,
    /// The job continues the last pass, and ends the source unless it finds a late write.
    AfterLastPass,
}

/// What one page of the last pass has shown.
pub(super) enum LastPage {
    More,
    Finished,
    NewObject,
    ChangedObject(String),
}

impl LastPage {
    /// Returns why the source cannot end.
    pub(super) fn objection(&self) -> Option<String> {
        match self {
            Self::More | Self::Finished => None,
            Self::NewObject => Some(
                "the source has got further objects, which are fetched now: stop its writers, and wait until it is complete"
                    .to_owned(),
            ),
            Self::ChangedObject(key) => Some(format!(
                "an object has changed at the source since it was fetched: upload the right one to the bucket, or end with \
                 `--lose-late-writes`. Its key is `{key}`"
            )),
        }
    }
}

impl SourceService {
    pub async fn end(&self, check: &CredentialCheck, name: &BucketName, ending: Ending) -> Result<Ended> {
        let (home, record, _) = self.home_of(name).await?;
        let stored = self.job(home).await?;
        let bucket = SourcedBucket::new(home.owner, &record);
        let without_job = || record.source.map(|source| self.new_job(home, name, source));
        let job = stored.or_else(without_job).ok_or_else(|| conflict("the bucket has no source"))?;
        if let Some(bucket) = &bucket {
            match (ending, job.progress.phase) {
                (Ending::LosingUnfetchedObjects, _) | (_, SourcePhase::Ending) => {}
                (_, SourcePhase::Counting | SourcePhase::Fetching | SourcePhase::Checking) => {
                    return Err(conflict(
                        "not everything is fetched from the source yet: wait until it is complete, or force the end and lose the rest",
                    ));
                }
                (Ending::LosingLateWrites, _) => {}
                (Ending::AfterLastPass, SourcePhase::LastPass) => return Ok(Ended::AfterLastPass),
                (Ending::AfterLastPass, SourcePhase::Complete) => {
                    if self.begin_last_pass(check, bucket).await? == Ended::AfterLastPass {
                        return Ok(Ended::AfterLastPass);
                    }
                }
            }
        }
        check.repeat_if_stale().await?;
        self.update_job(home, |job| {
            job.map(|job| SourceJob { progress: SourceProgress { phase: SourcePhase::Ending, ..job.progress }, ..job })
        })
        .await?;
        self.remove_source(&job).await?;
        tokio::time::timeout(STEP_TIME_MAX, self.finish_ending(&job)).await.unwrap_or(Ok(()))?;
        Ok(Ended::Now)
    }

    /// Makes the last pass, or hands it to the job if it takes long.
    async fn begin_last_pass(&self, check: &CredentialCheck, bucket: &SourcedBucket) -> Result<Ended> {
        let deadline = Instant::now() + STEP_TIME_MAX;
        let mut pass = SourcePass::default();
        loop {
            let page = self.next_last_page(bucket, &mut pass).await.map_err(|error| {
                conflict(format!(
                    "cannot look for late writes: {error}. Try again, or end with `--lose-late-writes` if the source is gone"
                ))
            })?;
            match page {
                LastPage::More if Instant::now() < deadline => continue,
                LastPage::More => break,
                LastPage::Finished => return Ok(Ended::Now),
                LastPage::NewObject => self.reopen_job(bucket.home).await?,
                LastPage::ChangedObject(_) => {}
            }
            return Err(conflict(page.objection().unwrap_or_default()));
        }
        check.repeat_if_stale().await?;
        self.update_job(bucket.home, |mut job| {
            if let Some(job) = job.as_mut().filter(|job| job.progress.phase == SourcePhase::Complete) {
                job.is_paused = false;
                job.progress.phase = SourcePhase::LastPass;
                job.progress.pass = pass.clone();
                job.progress.problem.clear();
            }
            job
        })
        .await?;
        Ok(Ended::AfterLastPass)
    }

    pub(super) async fn reopen_job(&self, home: BucketSpace) -> Result<()> {
        self.update_job(home, |mut job| {
            job.iter_mut().for_each(reopen);
            job
        })
        .await
    }

    /// Compares the next page of the source with the bucket. `pass` moves on only if they agree.
    pub(super) async fn next_last_page(&self, bucket: &SourcedBucket, pass: &mut SourcePass) -> Result<LastPage> {
        let Some(page) = self.next_objects(bucket, pass.after.clone()).await? else {
            let has_bodies = !self.waiting_bodies(bucket.home, None).await?.is_empty();
            return Ok(if has_bodies { LastPage::NewObject } else { LastPage::Finished });
        };
        if !self.missing_keys(bucket, &page.objects).await?.is_empty()
            || !self.missing_folders(bucket, &page).await?.is_empty()
        {
            return Ok(LastPage::NewObject);
        }
        if let Some(key) = self.changed_key(bucket, &page.objects).await? {
            return Ok(LastPage::ChangedObject(key));
        }
        pass.after = page.objects.last().map(|object| object.key.clone());
        Ok(LastPage::More)
    }

    /// Returns a key whose fetched object has another ETag at the source by now.
    async fn changed_key(&self, bucket: &SourcedBucket, page: &[ListedObject]) -> Result<Option<String>> {
        let listed: HashMap<String, ETag> =
            page.iter().map(|object| (object.real_key().to_owned(), etag_of(&object.etag))).collect();
        let mut keys: Vec<String> = listed.keys().cloned().collect();
        keys.sort_unstable();
        for (key, fetched) in self.read_names(bucket.home, keys, fetched_etag).await? {
            let Some(fetched) = fetched.filter(|fetched| listed.get(&key) != Some(fetched)) else { continue };
            // Some stores list another ETag than they return.
            if self.head(bucket, &key).await?.is_some_and(|head| etag_of(&head.etag) != fetched) {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }

    /// Removes the job's source from its bucket, and then everything that is left of it.
    pub(crate) async fn finish_ending(&self, job: &SourceJob) -> Result<()> {
        let home = BucketSpace::for_user(job.user, job.bucket);
        self.remove_source(job).await?;
        if self.home_record(home).await?.is_some_and(|record| record.source.is_none()) {
            // An earlier attempt may have ended the source only at the home, and other ranges would keep their versions.
            self.metadata.share_settings(home).await?;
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
            match self.metadata.commit(&CredentialCheck::none(), in_range.owner, clear).await {
                // If the range was merged away, the next read finds its marks in another one.
                Ok(_) | Err(Error::Refused(Refusal::NoSuchBucket)) => position = first,
                Err(error) => return Err(error),
            }
        }
    }
}

/// Returns the ETag of the key's latest version, unless a client has written that version here. All others are older than
/// the bucket (`origin_of`).
fn fetched_etag(
    view: &dyn MetadataView,
    owner: OwnerKey,
    range: &BucketRecord,
    key: &str,
) -> onggi_cluster::Result<Option<ETag>> {
    let Some((record, _)) = object::query::version(view, owner, range.id, key, VersionSelector::Latest)? else {
        return Ok(None);
    };
    let is_fetched = record.is_null && record.version.clock() >> 16 < range.created_ms;
    Ok(match record.kind {
        VersionKind::Object(object) if is_fetched => Some(object.etag),
        _ => None,
    })
}
