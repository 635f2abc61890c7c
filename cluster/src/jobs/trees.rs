//! The retention job for the file trees of drives. It deletes abandoned uploads and copies, old trash, old revisions
//! and the tail of the feed. Every step is one command, so the job can stop anywhere. `thinning` decides which
//! revisions are kept, and `apply` what a step does.
//!
//! Invariant: the job works on the trees whose group this node leads. If two nodes believe that they lead a group, they
//! propose the same work, which has an effect only once.

use std::time::Duration;

use onggi_types::format::Level;
use tokio_util::sync::CancellationToken;

use crate::client::{MetadataClient, Route};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BucketId, EntryId, UploadId, UserId};
use crate::jobs::trees::thinning::Thinning;
use crate::metadata::bucket;
use crate::metadata::command::Change;
use crate::metadata::key::{BucketSpace, TreeSpace};
use crate::metadata::names::DRIVE_SUFFIX;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::tree::command::{At, PathOrigin, TreeChange};
use crate::metadata::tree::{self, Author};
use crate::metadata::upload::query::{ListUploads, UploadsAfter};
use crate::metadata::upload::{self, UploadRecord};
use crate::metadata::view::MetadataView;

mod thinning;

/// How long trees keep data that is not current.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TreeRetention {
    /// How long deleted entries can be restored from the trash.
    pub trash: Duration,
    /// How long a revision is kept after it was replaced, unless it is marked to be kept or has a label. If `None`, old
    /// revisions are only thinned out.
    pub revisions: Option<Duration>,
    /// Maximum age of a client's cursor in the feed. A client with an older one must start over, so this should be
    /// longer than a laptop stays unused.
    pub feed: Duration,
    /// How long a multipart upload through S3 is kept after its last part. Upload sessions have their own time limit.
    pub uploads: Duration,
    /// How long an unfinished copy is kept after its last step. There are several steps per second, so an older one was
    /// abandoned.
    pub copies: Duration,
}

impl Default for TreeRetention {
    fn default() -> Self {
        Self {
            trash: Duration::from_secs(30 * 86_400),
            revisions: None,
            feed: Duration::from_secs(180 * 86_400),
            uploads: Duration::from_secs(7 * 86_400),
            copies: Duration::from_secs(5 * 60),
        }
    }
}

const INTERVAL: Duration = Duration::from_secs(10 * 60);
/// Number of records in one page, and of rows in one command. Each takes some milliseconds.
const PAGE: usize = 500;
const ROWS: u32 = 1_000;
/// Maximum number of parts of an upload, as in S3.
const PARTS_MAX: usize = 10_000;

/// The format level from which trimming a feed also notes how far it has no vacated places.
const FEED_MARK_LEVEL: Level = Level(3);

pub(crate) async fn run(client: MetadataClient, retention: TreeRetention, stop: CancellationToken) {
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = tokio::time::sleep(INTERVAL) => {}
        }
        if let Err(error) = client.apply_retention_to_trees(retention, &stop).await
            && !stop.is_cancelled()
        {
            tracing::warn!(%error, "could not delete everything that has expired in drives");
        }
    }
}

/// The tree that the job works on.
struct Tree<'a> {
    client: &'a MetadataClient,
    user: UserId,
    bucket: BucketId,
    now_ms: u64,
}

impl MetadataClient {
    /// Does one pass over all trees whose group this node leads. A tree that fails does not end the pass, which returns
    /// the first error.
    pub(crate) async fn apply_retention_to_trees(
        &self,
        retention: TreeRetention,
        stop: &CancellationToken,
    ) -> Result<()> {
        let mut after: Option<String> = None;
        let mut result = Ok(());
        while !stop.is_cancelled() {
            let from = after.take();
            let page =
                self.read_for_job(None, move |view| bucket::query::bucket_names(view, from.as_deref(), PAGE)).await?;
            for (name, record) in &page {
                let is_led_locally =
                    name.ends_with(DRIVE_SUFFIX) && !record.pending && self.leads(record.owner.owner_key());
                if is_led_locally && !stop.is_cancelled() {
                    result = result.and(self.apply_retention_to_tree(name, record.owner, retention).await);
                }
            }
            match page.into_iter().last() {
                Some((last, _)) => after = Some(last),
                None => break,
            }
        }
        result
    }

    async fn apply_retention_to_tree(&self, name: &str, user: UserId, retention: TreeRetention) -> Result<()> {
        let owner = user.owner_key();
        let name = name.to_owned();
        let bucket = self.read(Route::Owner(owner), move |view| bucket::query::bucket(view, owner, &name)).await?;
        let Some(bucket) = bucket else {
            return Ok(());
        };
        let tree = Tree { client: self, user, bucket: bucket.id, now_ms: self.now_ms() };
        tree.end_sessions().await?;
        tree.end_uploads(retention.uploads).await?;
        tree.drop_copies(retention.copies).await?;
        tree.empty_trash(retention.trash).await?;
        tree.thin_revisions(retention.revisions).await?;
        tree.trim_feed(retention.feed).await
    }
}

impl Tree<'_> {
    async fn end_sessions(&self) -> Result<()> {
        let mut after: Option<UploadId> = None;
        loop {
            let sessions = self.read(move |view, tree| tree::query::sessions(view, tree, after, PAGE)).await?;
            let Some(last) = sessions.last() else {
                return Ok(());
            };
            after = Some(last.session);
            for session in sessions.iter().filter(|session| session.expires_ms <= self.now_ms) {
                self.change(TreeChange::AbortSession { session: session.session }).await?;
            }
        }
    }

    async fn end_uploads(&self, retention: Duration) -> Result<()> {
        let before_ms = self.cutoff_ms(retention);
        let mut list = ListUploads { limit: PAGE, ..ListUploads::default() };
        loop {
            let page = list.clone();
            let (idle, next) = self.read(move |view, tree| idle_uploads(view, tree, &page, before_ms)).await?;
            for UploadRecord { key, upload, .. } in idle {
                self.commit(OwnerChange::AbortUpload { bucket: self.bucket, key, upload }).await?;
            }
            if next.is_none() {
                return Ok(());
            }
            list.after = next;
        }
    }

    async fn drop_copies(&self, retention: Duration) -> Result<()> {
        let before_ms = self.cutoff_ms(retention);
        let mut after: Option<EntryId> = None;
        loop {
            let copies = self.read(move |view, tree| tree::query::copies(view, tree, after, PAGE)).await?;
            let Some(last) = copies.last() else {
                return Ok(());
            };
            after = Some(last.folder.id);
            for copy in copies.iter().filter(|copy| copy.changed_ms <= before_ms) {
                let drop_copy = TreeChange::DropCopy { copy: copy.folder.id, limit: ROWS };
                while self.change(drop_copy.clone()).await? == (Outcome::Purged { more: true }) {}
            }
        }
    }

    async fn empty_trash(&self, retention: Duration) -> Result<()> {
        let before_ms = self.cutoff_ms(retention);
        let mut before_seq = None;
        loop {
            let items = self.read(move |view, tree| tree::query::trash(view, tree, before_seq, PAGE)).await?;
            let Some(last) = items.last() else {
                return Ok(());
            };
            before_seq = Some(last.seq);
            // Also continue a purge that somebody else began and did not finish.
            for item in items.iter().filter(|item| item.purging || item.trashed_ms <= before_ms) {
                let purge = TreeChange::Purge { trashed: item.seq, limit: ROWS };
                while self.change(purge.clone()).await? == (Outcome::Purged { more: true }) {}
            }
        }
    }

    async fn thin_revisions(&self, retention: Option<Duration>) -> Result<()> {
        let before_ms = retention.map_or(0, |retention| self.cutoff_ms(retention));
        let mut thinning = Thinning::new(self.now_ms);
        let mut after: Option<(EntryId, u64)> = None;
        // The file and time of the previous revision in the list. If it belongs to the same file, it is the one that
        // replaced the revision at hand.
        let mut newer: Option<(EntryId, u64)> = None;
        loop {
            let revisions = self.read(move |view, tree| tree::query::all_revisions(view, tree, after, PAGE)).await?;
            let Some((entry, revision)) = revisions.last() else {
                return Ok(());
            };
            after = Some((*entry, revision.rev));
            for (entry, revision) in revisions {
                let replaced = newer.replace((entry, revision.modified_ms)).filter(|(file, _)| *file == entry);
                let is_thinned_out = !thinning.keeps(entry, &revision);
                let may_be_expired = revision.modified_ms <= before_ms && !thinning::is_marked(&revision);
                if !is_thinned_out && !may_be_expired {
                    continue;
                }
                // A file in the trash is deleted or restored as a whole.
                let Some(head_ms) = self.head_modified_ms(entry).await? else {
                    continue;
                };
                if is_thinned_out || replaced.map_or(head_ms, |(_, replaced_ms)| replaced_ms) <= before_ms {
                    self.change(TreeChange::RemoveRevision { entry, rev: revision.rev }).await?;
                }
            }
        }
    }

    /// Returns when the current contents of a file were written, or `None` if the file is not in a folder.
    async fn head_modified_ms(&self, entry: EntryId) -> Result<Option<u64>> {
        let found = self.read(move |view, tree| tree::query::find(view, tree, &At::Entry(entry))).await?;
        Ok(found.and_then(|found| found.record.file().map(|file| file.head.modified_ms)))
    }

    async fn trim_feed(&self, retention: Duration) -> Result<()> {
        let before_ms = self.cutoff_ms(retention);
        let trim = TreeChange::TrimFeed { before_ms, limit: ROWS };
        // Usually nothing is due, which this read shows without a command. From format level 3 on, the command also
        // notes how far the feed has no vacated places, so that no later read passes those rows again.
        let rows_max = if self.client.level() >= FEED_MARK_LEVEL { ROWS as usize } else { usize::MAX };
        let is_due = self.read(move |view, tree| {
            let oldest = tree::query::vacated_places(view, tree, 1, rows_max)?;
            Ok(oldest.is_truncated
                || oldest.places.first().is_some_and(|(_, _, first)| first.time_ms < before_ms)
                || !tree::query::expired_stamps(view, tree, before_ms, 1)?.is_empty())
        });
        let is_due = is_due.await?;
        while is_due && self.change(trim.clone()).await? == (Outcome::Purged { more: true }) {}
        Ok(())
    }

    fn cutoff_ms(&self, ago: Duration) -> u64 {
        self.now_ms.saturating_sub(u64::try_from(ago.as_millis()).unwrap_or(u64::MAX))
    }

    async fn read<T, Q>(&self, query: Q) -> Result<T>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, TreeSpace) -> Result<T> + Send + Sync + 'static,
    {
        let owner = self.user.owner_key();
        let tree = TreeSpace(BucketSpace::new(owner, self.bucket));
        self.client.read(Route::Owner(owner), move |view| query(view, tree)).await
    }

    async fn change(&self, change: TreeChange) -> Result<Outcome> {
        let author = Author { user: self.user, device: "retention".to_owned() };
        self.commit(OwnerChange::Tree {
            origin: PathOrigin::Root,
            bucket: self.bucket,
            author,
            quota_bytes: None,
            change,
        })
        .await
    }

    /// Commits a change. It does not matter if the item was deleted, moved to the trash or changed by its owner in the
    /// meantime.
    async fn commit(&self, change: OwnerChange) -> Result<Outcome> {
        match self.client.commit(Change::Owner { owner: self.user.owner_key(), change }).await? {
            Outcome::Refused(
                Refusal::NoSuchSession
                | Refusal::NoSuchUpload
                | Refusal::NoSuchTrashItem
                | Refusal::NoSuchCopy
                | Refusal::FolderSealed
                | Refusal::NoSuchEntry
                | Refusal::NoSuchRevision
                | Refusal::NoSuchBucket,
            ) => Ok(Outcome::Done),
            Outcome::Refused(refusal) => {
                Err(Error::new(ErrorKind::Internal, format!("a retention step was refused: {refusal:?}")))
            }
            outcome => Ok(outcome),
        }
    }
}

/// Returns the uploads of a page that have received nothing since `before_ms`, and where the next page begins.
fn idle_uploads(
    view: &dyn MetadataView,
    TreeSpace(space): TreeSpace,
    list: &ListUploads,
    before_ms: u64,
) -> Result<(Vec<UploadRecord>, Option<UploadsAfter>)> {
    let page = upload::query::list_uploads(view, space.owner, space.bucket, list)?;
    let mut idle = Vec::new();
    for upload in page.uploads.into_iter().filter(|upload| upload.initiated_ms <= before_ms) {
        let parts = upload::query::parts(view, space.owner, space.bucket, upload.upload, 0, PARTS_MAX)?;
        if parts.iter().all(|part| part.modified_ms <= before_ms) {
            idle.push(upload);
        }
    }
    Ok((idle, page.next))
}

#[cfg(test)]
mod tree_job_test;
