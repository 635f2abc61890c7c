//! The indexer brings the index of a drive up to date, in short turns. It follows the drive's change feed, and runs the
//! sweep, which removes purged files and retries files that could not be read.
//!
//! Invariant: a turn commits its documents together with its progress, so it may end at any point.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::key::TreeSpace;
use onggi_cluster::metadata::names::drive_bucket_names;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::query::{ChangesAfter, TreeEvent};
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::metadata::{account, tree};
use onggi_search::index::{Changes, Document, Index};
use onggi_search::read::{Format, Text};
use tokio::time::{Instant, timeout};

use crate::drive::DriveService;
use crate::drive::contents::extractor::{TextSource, UNREAD};
use crate::drive::contents::progress::{DriveState, Progress};
use crate::drive::contents::{ContentSearch, run_blocking};
use crate::drive::entries::Entry;
use crate::drive::feed::tree_version;
use crate::{BoxError, Result, Services};

/// A turn starts no further file after this time, or once it has `TURN_BYTES` of text.
const TURN_TIME: Duration = Duration::from_secs(1);
const TURN_BYTES: usize = 4 << 20;
/// The memory needed per byte of a plain file, whose text grows while it is decoded.
const TEXT_MEMORY_FACTOR: u64 = 3;
const FILE_TIME_MAX: Duration = Duration::from_secs(60);
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// The shortest pause between two sweeps of a drive. Each sweep looks up all documents of the drive.
const SWEEP_PAUSE: Duration = Duration::from_secs(300);
const SWEEP_PAUSE_MS_PER_FILE: u64 = 10;
/// The number of entries per read.
const PAGE: usize = 200;
/// The number of a drive's latest changes that are indexed before its backlog.
const NEWEST: u64 = 50;

/// When a drive needs its next turn.
enum NextTurn {
    AfterChange,
    Now,
    At(Instant),
}

/// Entries, each with what to index for it. With `None`, its document is removed.
type Work = Vec<(u64, Option<TextSource>)>;

impl ContentSearch {
    pub(super) async fn run_indexer(&self, services: &Services) {
        loop {
            let turn = self.0.schedule.lock().begin_turn();
            let Some((owner, lane)) = turn else {
                self.0.has_work.notified().await;
                continue;
            };
            let next = self.run_turn(services, owner).await.unwrap_or_else(|error| {
                tracing::info!(%error, user = owner.0, "the search index of a drive is updated later");
                NextTurn::At(Instant::now() + RETRY_AFTER)
            });
            let mut schedule = self.0.schedule.lock();
            schedule.end_turn(owner);
            match next {
                NextTurn::AfterChange => {}
                NextTurn::Now => schedule.enqueue(owner, lane),
                NextTurn::At(time) => {
                    schedule.delayed.insert(owner, time);
                }
            }
        }
    }

    async fn run_turn(&self, services: &Services, owner: UserId) -> Result<NextTurn, BoxError> {
        let drive = &services.drive;
        let index = self.index_of(services, owner);
        let state = state_of(drive, owner).await?;
        let stored_index = index.clone();
        let Some(state) = state else {
            run_blocking(move || stored_index.remove()).await??;
            return Ok(NextTurn::AfterChange);
        };
        let (before, progress) = run_blocking(move || resume(&stored_index, &state)).await??;
        let disk = self.0.disks.current();
        // Without `drive.json`, the disk is not mounted, or was replaced by an empty one.
        if !run_blocking(move || disk.data_dir.join("drive.json").exists() && disk.indexes.has_space(0)).await? {
            return Ok(NextTurn::At(Instant::now() + RETRY_AFTER));
        }
        let mut turn = Turn {
            search: self,
            drive,
            tree: state.tree,
            index,
            progress: progress.clone(),
            changes: Changes::new(),
            bytes: 0,
            deadline: Instant::now() + TURN_TIME,
        };
        turn.index_newest(state.seq).await?;
        // The backlog gets its own time and byte budget, so that files which keep changing do not starve it.
        (turn.bytes, turn.deadline) = (0, Instant::now() + TURN_TIME);
        // A sweep sees only what is committed.
        let is_caught_up = turn.follow_feed().await? && turn.changes.is_empty();
        let next = if is_caught_up { turn.sweep_if_due(owner, &state).await? } else { NextTurn::Now };
        if turn.progress == progress && turn.changes.is_empty() {
            return Ok(next);
        }
        let cursor = serde_json::to_string(&turn.progress)?;
        let index = turn.index;
        let changes = turn.changes;
        let memory = self.0.shares.reserve_in_background(self.0.commit_bytes).await;
        let commit = move || {
            let _memory = memory;
            index.commit(before.as_deref(), &changes, &cursor)
        };
        let is_committed = run_blocking(commit).await??;
        // Do not retry at once, because a damaged index that cannot be removed refuses every commit.
        Ok(if is_committed { next } else { NextTurn::At(Instant::now() + RETRY_AFTER) })
    }
}

async fn state_of(drive: &DriveService, owner: UserId) -> Result<Option<DriveState>> {
    let user = drive.metadata.read_system(move |view| account::query::user(view, owner)).await?;
    let Some(user) = user else { return Ok(None) };
    let key = owner.owner_key();
    let names = drive_bucket_names(owner, &user.name);
    drive.metadata.read_owner(key, move |view| DriveState::read(view, key, &names)).await
}

/// Returns the stored cursor and the progress that it encodes. An index that belongs to another history of the drive is
/// removed.
fn resume(index: &Index, state: &DriveState) -> std::io::Result<(Option<String>, Progress)> {
    let Some(cursor) = index.cursor() else { return Ok((None, Progress::new(state))) };
    match Progress::parse(&cursor).filter(|progress| progress.belongs_to(state)) {
        Some(progress) => Ok((Some(cursor), progress)),
        None => index.remove().map(|()| (None, Progress::new(state))),
    }
}

struct Turn<'a> {
    search: &'a ContentSearch,
    drive: &'a DriveService,
    tree: TreeSpace,
    index: Index,
    progress: Progress,
    changes: Changes,
    bytes: usize,
    deadline: Instant,
}

impl Turn<'_> {
    fn is_over(&self) -> bool {
        self.bytes >= TURN_BYTES || Instant::now() >= self.deadline
    }

    /// Indexes the files of the latest changes, newest first. The cursor does not move, and the feed later skips these
    /// files.
    async fn index_newest(&mut self, last_seq: u64) -> Result<()> {
        let tree = self.tree;
        let first_seq = self.progress.seq.max(last_seq.saturating_sub(NEWEST));
        if first_seq >= last_seq {
            return Ok(());
        }
        let work = self.drive.metadata.read_owner(tree.0.owner, move |view| {
            let mut work = Work::new();
            // One by one, because a single change may bring a folder of any size.
            for seq in (first_seq..last_seq).rev() {
                work.extend(feed_page(view, tree, &ChangesAfter { seq, within: None }, 1)?.0);
            }
            Ok(work)
        });
        let work = work.await?;
        self.index_changed(work).await?;
        Ok(())
    }

    /// Indexes changes from the feed, and returns whether it has reached the end. If the turn ends within a page, the
    /// next turn reads that page again and skips the files that are already indexed.
    async fn follow_feed(&mut self) -> Result<bool> {
        let tree = self.tree;
        loop {
            let after = ChangesAfter { seq: self.progress.seq, within: self.progress.within.clone() };
            let page = self.drive.metadata.read_owner(tree.0.owner, move |view| feed_page(view, tree, &after, PAGE));
            let (work, next, has_more) = page.await?;
            if !self.index_changed(work).await? {
                return Ok(false);
            }
            (self.progress.seq, self.progress.within) = (next.seq, next.within);
            if !has_more || self.is_over() {
                return Ok(!has_more);
            }
        }
    }

    /// Indexes the files in `work`, except those that the index already has. Returns `false` if the turn ended before
    /// the last file.
    async fn index_changed(&mut self, work: Work) -> Result<bool> {
        let index = self.index.clone();
        let entries = Vec::from_iter(work.iter().map(|(entry, _)| *entry));
        let known = if entries.is_empty() {
            Vec::new()
        } else {
            run_blocking(move || index.documents_for_entries(&entries)).await?
        };
        let known: HashMap<u64, Document> = known.iter().map(|document| (document.entry, *document)).collect();
        for (entry, source) in work {
            let indexed = match self.changes.get(&entry) {
                Some(change) => change.as_ref().map(|(document, _)| *document),
                None => known.get(&entry).copied(),
            };
            let indexed = indexed.map(|document| Document { stamp: document.stamp & !UNREAD, ..document });
            if indexed == source.as_ref().map(TextSource::document) {
                continue;
            }
            if self.is_over() && !self.changes.is_empty() {
                return Ok(false);
            }
            self.index_file(entry, source).await?;
        }
        Ok(true)
    }

    /// Indexes one file. A file that cannot be read gets a document without text, so that it does not hold up the
    /// others.
    async fn index_file(&mut self, entry: u64, source: Option<TextSource>) -> Result<()> {
        let Some(source) = source else {
            self.changes.insert(entry, None);
            return Ok(());
        };
        let mut document = source.document();
        let text = self.text_of(&source).await.unwrap_or_else(|error| {
            tracing::debug!(%error, entry, "a file is indexed later");
            document.stamp |= UNREAD;
            self.progress.swept = None;
            Arc::new(Text { text: String::new(), is_cut: true })
        });
        self.bytes += text.text.len();
        self.changes.insert(entry, Some((document, text)));
        Ok(())
    }

    async fn text_of(&self, source: &TextSource) -> Result<Arc<Text>, BoxError> {
        let shared = &self.search.0;
        let Some(head) = timeout(FILE_TIME_MAX, source.head(self.drive)).await?? else { return Ok(Arc::default()) };
        if head.format == Format::Plain {
            let bytes_max = shared.extractor.text_bytes_max;
            let memory_bytes = TEXT_MEMORY_FACTOR * source.file.revision.bytes.min(bytes_max as u64);
            let _memory = shared.shares.reserve_in_background(memory_bytes).await;
            let (mut text, _) = timeout(FILE_TIME_MAX, source.decode(self.drive, head, 0..bytes_max)).await??;
            text.text.shrink_to_fit();
            return Ok(Arc::new(text));
        }
        // Memory is reserved before the slot, as for a thumbnail, so that no holder of a slot waits for memory.
        let _memory = shared.shares.reserve_in_background(shared.slots.charged_bytes()).await;
        let _slot = shared.slots.for_indexing().await;
        timeout(FILE_TIME_MAX, shared.extractor.extract(self.drive, source, head.format)).await?
    }

    async fn sweep_if_due(&mut self, owner: UserId, state: &DriveState) -> Result<NextTurn> {
        if self.progress.sweeping.is_none() {
            if self.progress.swept == Some(state.purged) {
                return Ok(NextTurn::AfterChange);
            }
            let mut schedule = self.search.0.schedule.lock();
            if let Some(until) = schedule.sweep_pauses.get(&owner) {
                return Ok(NextTurn::At(*until));
            }
            let pause = SWEEP_PAUSE + Duration::from_millis(state.files.saturating_mul(SWEEP_PAUSE_MS_PER_FILE));
            schedule.sweep_pauses.insert(owner, Instant::now() + pause);
            (self.progress.swept, self.progress.sweeping) = (Some(state.purged), Some(0));
        }
        self.sweep().await?;
        Ok(NextTurn::Now)
    }

    async fn sweep(&mut self) -> Result<()> {
        let tree = self.tree;
        let index = self.index.clone();
        let after = self.progress.sweeping.unwrap_or(0);
        let documents = run_blocking(move || {
            let mut documents = index.all();
            documents.retain(|document| document.entry > after);
            documents.sort_unstable_by_key(|document| document.entry);
            documents
        });
        let documents = documents.await?;
        for page in documents.chunks(PAGE) {
            let last = page.last().map(|document| document.entry);
            let page = page.to_vec();
            let work =
                self.drive.metadata.read_owner(tree.0.owner, move |view| stale_documents(view, tree, &page)).await?;
            for (entry, source) in work {
                self.index_file(entry, source).await?;
                self.progress.sweeping = Some(entry);
                if self.is_over() {
                    return Ok(());
                }
            }
            self.progress.sweeping = last;
            if self.is_over() {
                return Ok(());
            }
        }
        self.progress.sweeping = None;
        Ok(())
    }
}

/// Returns the files of a page, the position after it, and whether more follow. Rows of live entries never expire, so
/// the feed from 0 on has all files.
fn feed_page(
    view: &dyn MetadataView,
    tree: TreeSpace,
    after: &ChangesAfter,
    limit: usize,
) -> onggi_cluster::Result<(Work, ChangesAfter, bool)> {
    let page = tree::query::changes(view, tree, EntryId::ROOT, true, after, limit)?;
    let mut work = Work::new();
    for event in page.events {
        if let TreeEvent::Changed { path, entry } = event
            && !entry.is_folder()
        {
            work.push((entry.id.0, TextSource::from_entry(view, tree, Entry { path, record: entry })?));
        }
    }
    let next = if page.has_more { page.next } else { ChangesAfter { seq: tree_version(view, tree)?, within: None } };
    Ok((work, next, page.has_more))
}

/// Returns the work for documents whose file was purged or could not be read. Files in the trash keep their documents,
/// because they may be restored. The feed then reports them, including unread ones.
fn stale_documents(view: &dyn MetadataView, tree: TreeSpace, documents: &[Document]) -> onggi_cluster::Result<Work> {
    let mut work = Work::new();
    for document in documents {
        let entry = EntryId(document.entry);
        if document.stamp & UNREAD != 0 {
            let found = tree::query::find(view, tree, &At::Entry(entry))?;
            work.push((entry.0, found.map_or(Ok(None), |found| TextSource::from_entry(view, tree, found.into()))?));
        } else if tree::query::find_anywhere(view, tree, entry)?.is_none() {
            work.push((entry.0, None));
        }
    }
    Ok(work)
}
