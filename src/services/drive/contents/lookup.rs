//! Answers a search from the indexes, the trees and the files.
//!
//! Invariant: the hits, their order, the cursor, `partly_searched` and `is_indexing` depend only on files that the person may read now. So
//! there is no relevance score, which would weigh words by other files, and no limit on the candidates that are
//! checked.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all, try_join_all};
use onggi_admission::ticket;
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::query::{Walk, WalkPage};
use onggi_cluster::metadata::tree::{self, EntryRecord};
use onggi_search::index::{Document, Found, PART_BYTES_MAX};
use tokio::time::{Instant, timeout, timeout_at};

use crate::drive::DriveService;
use crate::drive::actor::Actor;
use crate::drive::contents::extractor::{TextSource, name_of};
use crate::drive::contents::progress::Progress;
use crate::drive::contents::reading::READING_BYTES;
use crate::drive::contents::schedule::Lane;
use crate::drive::contents::{ContentSearch, Query, run_blocking};
use crate::drive::entries::Entry;
use crate::drive::shares::{Result as ShareResult, SharedWithMe};
use crate::{BoxError, Error, Result, Services};

const LOOKUP_TIME_MAX: Duration = Duration::from_secs(10);
/// The time limit for reading the context lines of all hits on a page.
const CONTEXT_TIME_MAX: Duration = Duration::from_secs(2);
/// The most files that an answer names as not read to their end.
const PARTLY_SEARCHED_MAX: usize = 5;
/// The buffer memory that is reserved for a lookup, for positions and for a term dictionary that is not in the cache.
const LOOKUP_BYTES: u64 = 16 << 20;
/// Candidates that are checked, and entries that are listed, in one read.
const CHECK_BATCH_SIZE: usize = 200;
const LIST_PAGE_SIZE: usize = 1000;
/// About this many entries are listed in the time that one candidate is checked.
const LISTED_PER_CHECK: usize = 4;
/// The number of drives, and of scopes, that one search processes concurrently. In a cluster, each read of a scope may
/// wait for another node.
const CONCURRENT_DRIVES: usize = 4;
const CONCURRENT_SCOPES: usize = 8;

/// An additional filter on a file's name and record.
pub type EntryFilter = Arc<dyn Fn(&str, &EntryRecord) -> bool + Send + Sync>;

pub struct ContentSearchRequest {
    /// The words to search for. With `None`, nothing is found.
    pub query: Option<Query>,
    /// The folder to search. `None` means everything that the actor can read; in their own drive, that includes what
    /// others share with them.
    pub folder: Option<At>,
    pub filter: EntryFilter,
    pub after: Option<Rank>,
    pub limit: usize,
    /// Whether to start processes to get the context lines of files whose extracted text is not cached.
    pub waits_for_context: bool,
}

#[derive(Default)]
pub struct Hits {
    pub hits: Vec<Hit>,
    pub next: Option<Rank>,
    /// The newest files that are no hits but were not read to their end, with the first page. They have no context.
    pub partly_searched: Vec<Hit>,
    pub is_indexing: bool,
}

pub struct Hit {
    /// The searching user, as an actor in the drive or shared folder that the entry's path is relative to.
    pub actor: Actor,
    pub entry: Entry,
    /// The line that matches. `None` if the file could not be read in time, or the search did not wait for it.
    pub context: Option<String>,
}

/// A position in the order of hits, which is the same on all nodes. The greatest rank comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    modified_ms: u64,
    owner: u64,
    entry: u64,
}

impl Rank {
    fn new(owner: UserId, document: &Document) -> Self {
        Self { modified_ms: document.modified_ms, owner: owner.0, entry: document.entry }
    }

    pub fn text(self) -> String {
        format!("{}-{}-{}", self.modified_ms, self.owner, self.entry)
    }

    pub fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.splitn(3, '-').map(|number| number.parse::<u64>().ok());
        let mut next = || numbers.next().flatten();
        Some(Self { modified_ms: next()?, owner: next()?, entry: next()? })
    }
}

/// A folder or a single file that is searched.
struct Scope {
    actor: Actor,
    top: Entry,
}

/// The best hits so far: at most one page and one more hit.
type BestHits = BTreeMap<Rank, (Actor, TextSource)>;

/// Which candidates to keep. One more than `limit` is kept, which tells whether there are more.
#[derive(Clone, Copy)]
struct Wanted<'a> {
    filter: &'a EntryFilter,
    limit: usize,
}

impl ContentSearch {
    pub fn search<'a>(
        &'a self,
        services: &'a Services,
        actor: &'a Actor,
        request: ContentSearchRequest,
    ) -> BoxFuture<'a, ShareResult<Hits>> {
        Box::pin(async move {
            let _searching = self.0.search_limiter.begin(actor.user())?;
            let drives = Vec::from_iter(scopes(services, actor, request.folder.clone()).await?);
            let Some(query) = &request.query else { return Ok(Hits::default()) };
            let mut best = BestHits::new();
            let mut partly_searched = BestHits::new();
            let mut offsets = HashMap::new();
            let mut is_indexing = false;
            for drives in drives.chunks(CONCURRENT_DRIVES) {
                let mut lookups = Vec::new();
                for (owner, _) in drives {
                    lookups.push(self.candidates(services, *owner, query, request.after));
                }
                let memory = ticket::reserve(LOOKUP_BYTES).await.map_err(Error::from)?;
                let found = try_join_all(lookups).await?;
                drop(memory);
                let mut searched = Vec::new();
                let mut cut = Vec::new();
                for ((owner, scopes), found) in drives.iter().zip(&found) {
                    let done_seq =
                        found.cursor.as_deref().and_then(Progress::parse).map_or(0, |progress| progress.done_seq());
                    for scope in scopes {
                        if scope.seq() > done_seq {
                            is_indexing = true;
                            self.enqueue(*owner, Lane::Searched);
                        }
                        searched.push((scope, found.documents.as_slice()));
                        if request.after.is_none() && !found.cut.is_empty() {
                            cut.push((scope, found.cut.as_slice()));
                        }
                    }
                    offsets.extend(found.offsets.iter().map(|(entry, offset)| ((*owner, *entry), *offset)));
                }
                let wanted = Wanted { filter: &request.filter, limit: request.limit };
                for batch in searched.chunks(CONCURRENT_SCOPES) {
                    keep_best(&services.drive, batch, wanted, &mut best).await?;
                }
                let wanted = Wanted { limit: PARTLY_SEARCHED_MAX - 1, ..wanted };
                for batch in cut.chunks(CONCURRENT_SCOPES) {
                    keep_best(&services.drive, batch, wanted, &mut partly_searched).await?;
                }
            }
            let mut next = None;
            if best.len() > request.limit {
                best.pop_first();
                next = best.keys().next().copied();
            }
            let page: Vec<(Actor, TextSource)> = best.into_values().rev().collect();
            let hits = self.with_context(&services.drive, query, page, &offsets, request.waits_for_context).await?;
            let without_context =
                |(actor, source): (Actor, TextSource)| Hit { actor, entry: source.file.entry, context: None };
            let partly_searched = partly_searched.into_values().rev().map(without_context).collect();
            Ok(Hits { hits, next, partly_searched, is_indexing })
        })
    }

    /// Returns the documents of a drive that match, in the order of hits.
    async fn candidates(
        &self,
        services: &Services,
        owner: UserId,
        query: &Query,
        after: Option<Rank>,
    ) -> Result<Found> {
        let index = self.index_of(services, owner);
        let query = query.clone();
        let deadline = std::time::Instant::now() + LOOKUP_TIME_MAX;
        let lookup = async {
            let permit = self.0.disks.current().lookups.clone().acquire_owned().await;
            let find = move || {
                let _permit = permit;
                let mut found = index.find(&query, deadline)?;
                found.documents.retain(|document| after.is_none_or(|after| Rank::new(owner, document) < after));
                found.documents.sort_unstable_by_key(|document| Reverse(Rank::new(owner, document)));
                found.cut.sort_unstable_by_key(|document| Reverse(Rank::new(owner, document)));
                Some(found)
            };
            run_blocking(find).await
        };
        let found = timeout(LOOKUP_TIME_MAX, lookup).await.map_err(|_| Error::SearchIndexBusy)??;
        found.ok_or(Error::SearchIndexBusy)
    }

    /// Adds the context line to each hit. `offsets` has the parts of long texts that match, by owner and entry.
    async fn with_context(
        &self,
        drive: &DriveService,
        query: &Query,
        found: Vec<(Actor, TextSource)>,
        offsets: &HashMap<(UserId, u64), usize>,
        waits_for_context: bool,
    ) -> Result<Vec<Hit>> {
        if found.is_empty() {
            return Ok(Vec::new());
        }
        let _memory = ticket::reserve(READING_BYTES).await?;
        let deadline = Instant::now() + CONTEXT_TIME_MAX;
        let mut reading = Vec::new();
        for (actor, source) in &found {
            let offset = offsets.get(&(actor.principal.user, source.document().entry)).copied().unwrap_or(0);
            reading.push(timeout_at(deadline, self.context_line(drive, query, source, offset, waits_for_context)));
        }
        let lines = join_all(reading).await;
        let mut hits = Vec::new();
        for ((actor, source), line) in found.into_iter().zip(lines) {
            hits.push(Hit {
                actor,
                entry: source.file.entry,
                context: line.ok().and_then(std::result::Result::ok).flatten(),
            });
        }
        Ok(hits)
    }

    async fn context_line(
        &self,
        drive: &DriveService,
        query: &Query,
        source: &TextSource,
        offset: usize,
        waits_for_context: bool,
    ) -> Result<Option<String>, BoxError> {
        let part = self.excerpt(drive, source, offset..offset + PART_BYTES_MAX, waits_for_context).await?;
        let Some(part) = part else { return Ok(None) };
        let query = query.clone();
        let _permit = self.0.hit_lines.acquire().await?;
        Ok(run_blocking(move || query.line_in(&part.text.text)).await?)
    }
}

/// Checks the candidates of several scopes concurrently, and adds them to `best`. Candidates that rank after a full
/// page are skipped, so additional shares cost little.
async fn keep_best(
    drive: &DriveService,
    scopes: &[(&Scope, &[Document])],
    wanted: Wanted<'_>,
    best: &mut BestHits,
) -> Result<()> {
    let last = if best.len() > wanted.limit { best.keys().next().copied() } else { None };
    let mut checks = Vec::new();
    for &(scope, candidates) in scopes {
        let ahead = candidates.partition_point(|document| Some(scope.rank_of(document)) > last);
        checks.push(scope.first_hits(drive, &candidates[..ahead], wanted));
    }
    let checked = join_all(checks).await;
    for (&(scope, _), sources) in scopes.iter().zip(checked) {
        let sources = match sources {
            // The share has just ended.
            Err(Error::Refused(Refusal::NotAMember)) => continue,
            sources => sources?,
        };
        for source in sources {
            // A file may be in several shares.
            best.entry(scope.rank_of(&source.document())).or_insert((scope.actor.clone(), source));
            if best.len() > wanted.limit + 1 {
                best.pop_first();
            }
        }
    }
    Ok(())
}

/// Returns the scopes to search, grouped by the owner of their drive.
async fn scopes(services: &Services, actor: &Actor, folder: Option<At>) -> ShareResult<BTreeMap<UserId, Vec<Scope>>> {
    let is_everywhere = folder.is_none() && actor.member.is_none();
    let top = services.drive.entry(actor, folder.unwrap_or(At::Path(Vec::new()))).await?;
    let mut scopes = BTreeMap::from([(actor.principal.user, vec![Scope { actor: actor.clone(), top }])]);
    if is_everywhere {
        for SharedWithMe { actor, top, .. } in services.shares.shared_with(actor, None).await? {
            scopes.entry(actor.principal.user).or_default().push(Scope { actor, top });
        }
    }
    Ok(scopes)
}

impl Scope {
    fn rank_of(&self, document: &Document) -> Rank {
        Rank::new(self.actor.principal.user, document)
    }

    /// Returns the sequence number of the last change in the scope.
    fn seq(&self) -> u64 {
        self.top.record.folder().map_or(self.top.record.changed_seq, |folder| folder.subtree_seq)
    }

    /// Returns the first candidates that are in the scope, up to one page and one more. Once checking them has cost as
    /// much as listing the scope, a listing filters the rest, so a small folder in a huge drive is cheap to search.
    async fn first_hits(
        &self,
        drive: &DriveService,
        candidates: &[Document],
        wanted: Wanted<'_>,
    ) -> Result<Vec<TextSource>> {
        let totals = self.top.record.totals();
        let listing_cost = (totals.files + totals.folders) as usize / LISTED_PER_CHECK;
        let before_listing = listing_cost / CHECK_BATCH_SIZE * CHECK_BATCH_SIZE;
        let (first, rest) = candidates.split_at(before_listing.min(candidates.len()));
        let mut sources = Vec::new();
        let mut narrowed = Vec::new();
        self.check(drive, first, wanted, &mut sources).await?;
        if sources.len() > wanted.limit {
            return Ok(sources);
        }
        if rest.len() > listing_cost {
            let inside = self.files(drive).await?;
            narrowed.extend(rest.iter().filter(|document| inside.contains(&document.entry)).copied());
        } else {
            narrowed.extend_from_slice(rest);
        }
        self.check(drive, &narrowed, wanted, &mut sources).await?;
        Ok(sources)
    }

    /// Adds the candidates that the actor can reach, and whose newest revision is the indexed one.
    async fn check(
        &self,
        drive: &DriveService,
        candidates: &[Document],
        wanted: Wanted<'_>,
        sources: &mut Vec<TextSource>,
    ) -> Result<()> {
        let top = self.top.record.id;
        for batch in candidates.chunks(CHECK_BATCH_SIZE) {
            let batch = batch.to_vec();
            let filter = wanted.filter.clone();
            let missing = wanted.limit + 1 - sources.len();
            if missing == 0 {
                break;
            }
            let checked = drive.read_within(&self.actor, move |view, scope| {
                let mut checked = Vec::new();
                let Some(top) = scope.find(view, &At::Entry(top))? else { return Ok(checked) };
                let below = format!("{}/", top.path.trim_end_matches('/'));
                for document in &batch {
                    let entry = scope.find(view, &At::Entry(EntryId(document.entry)))?;
                    let entry = entry.filter(|entry| entry.path == top.path || entry.path.starts_with(&below));
                    let Some(entry) = entry.filter(|entry| filter(name_of(entry), &entry.record)) else { continue };
                    checked.extend(
                        TextSource::from_entry(view, scope.tree, entry)?
                            .filter(|source| source.document() == *document),
                    );
                    if checked.len() == missing {
                        break;
                    }
                }
                Ok(checked)
            });
            sources.extend(checked.await?);
        }
        Ok(())
    }

    async fn files(&self, drive: &DriveService) -> Result<HashSet<u64>> {
        let folder = self.top.record.id;
        let limit = LIST_PAGE_SIZE;
        let mut files = HashSet::from([folder.0]);
        let mut after = None;
        if !self.top.record.is_folder() {
            return Ok(files);
        }
        loop {
            let walk = Walk { folder, prefix: String::new(), recursive: true, after, unchanged_since: None, limit };
            let page = drive.read_within(&self.actor, move |view, scope| {
                if scope.contains(view, folder)? {
                    tree::query::walk(view, scope.tree, &walk)
                } else {
                    Ok(WalkPage::default())
                }
            });
            let page = page.await?;
            files.extend(page.entries.iter().map(|walked| walked.record.id.0));
            after = page.next;
            if after.is_none() {
                return Ok(files);
            }
        }
    }
}
