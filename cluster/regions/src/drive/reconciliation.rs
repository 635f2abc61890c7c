//! Reconciles a drive in this cluster with its counterpart in another region, page by page. It decides which entries
//! are checked, and in which order results are recorded. `plan` resolves differences, `transfer` moves the data, and
//! `sync_job` schedules the runs.
//! Invariant: feed positions are recorded only together with all entries found up to them, settled or not. A node that
//! was overtaken records nothing.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::id::{ClusterId, EntryId};
use onggi_metadata::outcome::{Outcome, Refusal};
use onggi_metadata::tree;
use onggi_metadata::tree::command::{NoteTwins, TreeChange};
use onggi_metadata::tree::query::FeedEvent;
use onggi_metadata::tree::twins::{
    ComparisonRecord, OtherDriveId, RegionDriveRecord, Side, SideEntry, UnsettledRecord, other_drive_id,
};

use crate::drive::DriveAccess;
use crate::drive::local::LocalDrive;
use crate::drive::observed_state::{HomeQuery, ReconcileState};
use crate::drive::plan::Requirements;
use crate::drive::progress::{
    FOLDERS_MAX, Job, ProgressUpdate, ReceivedChanges, State, Unsettled, compare_pages, folder_query,
};
use crate::drive::round::{Round, UnsettledEntries, Wanted};
use crate::drive::transfer::{Transfer, Turn};
use crate::message::{DriveQuery, DriveSnapshot};

/// Rows of unsettled entries that are processed together. While there are more problems than this, no folder is
/// deleted.
const UNSETTLED_MAX: usize = 1_000;
/// Maximum number of entries, and of places, in one request. Their state, and that of the entries at the places, fits
/// into one answer even with the longest headers and tags.
const QUERY_ENTRIES_MAX: usize = 120;
const QUERIES_AT_ONCE_MAX: usize = 8;
/// The most rounds of one job. Each level of nested new folders takes one round.
const ROUNDS_MAX: usize = 300;
/// Maximum time for one drive, before others have their turn.
const TURN: Duration = Duration::from_secs(20);
/// The most twins that one command deletes.
const FORGOTTEN_AT_ONCE: usize = 500;

pub struct Reconciliation<'a> {
    pub here: &'a LocalDrive,
    pub there: &'a dyn DriveAccess,
    pub cluster: ClusterId,
    /// Name of the other region in this cluster.
    pub region: &'a str,
}

/// Result of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reconciled {
    /// Position up to which each feed was read.
    pub here: u64,
    pub there: u64,
    /// Whether there is more to do immediately.
    pub has_more: bool,
    /// Why entries could not be settled.
    pub problems: Vec<String>,
}

impl Reconciliation<'_> {
    /// Reconciles the drive until nothing is left to do or its turn is over. With `should_retry`, it also tries again what
    /// could not be settled before.
    pub async fn run(&self, mut should_retry: bool) -> Result<Reconciled> {
        let created_ms = self.there.query(DriveQuery::default()).await?.created_ms;
        let turn = Turn::new(TURN);
        let other = other_drive_id(&self.cluster, created_ms);
        let mut retried = None;
        let mut has_done_something = false;
        while !turn.is_over() {
            let state = self.state(other, retried.clone(), &turn).await?;
            let Some(record) = state.record else {
                self.begin(&state, RegionDriveRecord::default(), true).await?;
                continue;
            };
            let received = self.read_changes(&record).await?;
            state.mark.store(record.mark + 1, Ordering::Relaxed);
            if received.shows_rollback(&record) || received.is_feed_trimmed_past(&record) {
                self.begin(&state, record, received.shows_rollback(&record)).await?;
            } else if record.is_set_back {
                // Until everything was compared, the recorded twins do not show what has changed, and the feeds would
                // be misinterpreted.
                if state.comparisons.is_empty() {
                    self.record_progress(
                        &state,
                        ProgressUpdate { is_rolled_back: Some(false), ..ProgressUpdate::default() },
                    )
                    .await?
                } else {
                    self.compare_folders(&state).await?
                }
            } else if received.here.events_end > record.here || received.there.events_end > record.there {
                self.process_changes(&state, &received).await?;
            } else if !state.comparisons.is_empty() {
                self.compare_folders(&state).await?;
            } else if state.unsettled.iter().any(|(_, row)| *row == UnsettledRecord::Begun) {
                self.continue_transfers(&state).await?;
            } else if !state.unsettled.is_empty() && (should_retry || state.has_only_last()) {
                // If there are more rows than these, a folder may contain entries that are not known here.
                let has_all_rows =
                    retried.is_none() && (state.has_only_last() || state.unsettled.len() < UNSETTLED_MAX);
                self.retry_unsettled(&state, &record, has_all_rows).await?;
                should_retry &= state.unsettled.len() == UNSETTLED_MAX;
                retried = if should_retry { state.unsettled.last().cloned() } else { None };
            } else if retried.take().is_some() {
                should_retry = false;
            } else {
                if has_done_something {
                    // This records the last mark, so that a later restore from a backup is recognized.
                    self.record_progress(&state, ProgressUpdate::default()).await?;
                }
                let problems = state.unsettled.into_iter().filter_map(|(_, row)| row.problem()).collect();
                return Ok(Reconciled { here: record.here, there: record.there, has_more: false, problems });
            }
            has_done_something = true;
        }
        Ok(Reconciled { has_more: true, ..Reconciled::default() })
    }

    /// Reads the recorded state. `retried` is the last unsettled row that was already tried again.
    async fn state<'t>(
        &self,
        other: OtherDriveId,
        retried: Option<(SideEntry, UnsettledRecord)>,
        turn: &'t Turn,
    ) -> Result<State<'t>> {
        let read = move |view: &dyn onggi_metadata::view::MetadataView, space| {
            Ok((
                tree::query::region_drive(view, space, &other)?,
                tree::query::comparisons(view, space, &other, FOLDERS_MAX)?,
                tree::query::unsettled(view, space, &other, retried.as_ref(), UNSETTLED_MAX)?,
            ))
        };
        let (record, comparisons, unsettled) = self.here.read_state(read).await?;
        let step = AtomicU64::new(record.map_or(0, |record| record.step));
        let mark = AtomicU64::new(record.map_or(0, |record| record.mark));
        Ok(State { other, record, step, mark, comparisons, unsettled, turn })
    }

    async fn read_changes(&self, record: &RegionDriveRecord) -> Result<ReceivedChanges> {
        let after = |seq| DriveQuery { after: Some(seq), ..DriveQuery::default() };
        let here = self.here.query(after(record.here)).await?;
        let mark = self.there.leave_mark(here.created_ms, record.mark);
        let (there, mark) = futures::try_join!(self.there.query(after(record.there)), mark)?;
        Ok(ReceivedChanges { here, there, mark })
    }

    /// Starts to compare everything from the root down. Later changes are found in the feeds.
    async fn begin(&self, state: &State<'_>, known: RegionDriveRecord, keeps_missing: bool) -> Result<()> {
        let (here, there) =
            futures::try_join!(self.here.query(DriveQuery::default()), self.there.query(DriveQuery::default()))?;
        let mark = self.there.leave_mark(here.created_ms, known.mark).await?;
        if keeps_missing {
            // The known mark is kept at first, so that an interrupted run starts from here again.
            state.mark.store(known.mark, Ordering::Relaxed);
            self.forget_twins_beyond(state, mark.last_entry).await?;
        }
        state.mark.store(mark.mark, Ordering::Relaxed);
        let root = |side| (SideEntry { side, entry: EntryId::ROOT }, Some(ComparisonRecord::all(true, keeps_missing)));
        let reached = Some((here.seq, there.seq));
        let comparisons = [Side::Here, Side::There].map(root).into();
        let is_rolled_back = Some(keeps_missing && state.record.is_some());
        self.record_progress(
            state,
            ProgressUpdate { reached, is_rolled_back, comparisons, ..ProgressUpdate::default() },
        )
        .await
    }

    /// Deletes the twins whose numbers in the other region are above `last_entry`, because a region that was restored
    /// from a backup reuses the numbers of lost entries.
    async fn forget_twins_beyond(&self, state: &State<'_>, last_entry: u64) -> Result<()> {
        let other = state.other;
        loop {
            let read = move |view: &dyn onggi_metadata::view::MetadataView, space| {
                tree::query::twins_beyond(view, space, &other, last_entry, FORGOTTEN_AT_ONCE)
            };
            let twins: Vec<_> = self.here.read_state(read).await?.into_iter().map(|entry| (entry, None)).collect();
            if twins.is_empty() {
                return Ok(());
            }
            self.record_progress(state, ProgressUpdate { twins, ..ProgressUpdate::default() }).await?;
        }
    }

    async fn process_changes(&self, state: &State<'_>, received: &ReceivedChanges) -> Result<()> {
        let ReceivedChanges { here, there, .. } = received;
        let mut wanted = Wanted::new();
        for (side, snapshot) in [(Side::Here, here), (Side::There, there)] {
            for event in &snapshot.events {
                let (FeedEvent::Changed(entry) | FeedEvent::Left { entry, .. }) = *event;
                wanted.insert(SideEntry { side, entry }, Requirements::default());
            }
        }
        for entry in self.twins_at_left_places(state, here, there).await? {
            wanted.entry(entry).or_default();
        }
        // Folders that were restored before their deletion reached the other side.
        let other = state.other;
        let entries = wanted.keys().copied().collect::<Vec<_>>();
        let read = move |view: &dyn onggi_metadata::view::MetadataView, space| {
            tree::query::waiting_last(view, space, &other, &entries)
        };
        let restored = self.here.read_state(read).await?.into_iter();
        let restored = restored.map(|entry| (entry, Some(ComparisonRecord::all(true, false)))).collect();
        let reached = Some((here.events_end, there.events_end));
        self.settle(state, Job { wanted, comparisons: restored, quiet_since: None, reached }).await
    }

    /// Returns the entries on the other side at the places that entries have left. If several entries left a place one
    /// after the other, the feed knows only the last one, so the entry on the other side may be the twin of an earlier
    /// one.
    async fn twins_at_left_places(
        &self,
        state: &State<'_>,
        here: &DriveSnapshot,
        there: &DriveSnapshot,
    ) -> Result<Vec<SideEntry>> {
        let left_here = left_places(here);
        let left_there = left_places(there);
        if left_here.is_empty() && left_there.is_empty() {
            return Ok(Vec::new());
        }
        let folders = HomeQuery {
            entries: left_here.iter().map(|(folder, _)| *folder).collect(),
            twins_of: left_there.iter().map(|(folder, _)| *folder).collect(),
            ..HomeQuery::default()
        };
        let observed = self.read_home(state, folders).await?;
        let remote_query = counterpart_query(&observed, Side::Here, left_here);
        let local_query = counterpart_query(&observed, Side::There, left_there);
        let (there, here) = futures::try_join!(self.there.query(remote_query), self.here.query(local_query))?;
        let there = there.at.into_iter().flatten().map(SideEntry::there);
        Ok(there.chain(here.at.into_iter().flatten().map(SideEntry::here)).collect())
    }

    async fn compare_folders(&self, state: &State<'_>) -> Result<()> {
        let folders = &state.comparisons;
        let (here, there) = futures::try_join!(
            self.here.query(folder_query(folders, Side::Here)),
            self.there.query(folder_query(folders, Side::There))
        )?;
        let (wanted, comparisons) = compare_pages(folders, &here, &there)?;
        self.settle(state, Job { wanted, comparisons, ..Job::default() }).await
    }

    /// Continues with large files that had to wait for other entries.
    async fn continue_transfers(&self, state: &State<'_>) -> Result<()> {
        let begun = state.unsettled.iter().filter(|(_, row)| *row == UnsettledRecord::Begun);
        let wanted = begun.map(|(entry, _)| (*entry, Requirements::default())).collect();
        self.settle(state, Job { wanted, ..Job::default() }).await
    }

    /// Tries the unsettled entries again, when nothing else is left to do. Folders are deleted in this step, if they
    /// have not changed.
    async fn retry_unsettled(&self, state: &State<'_>, record: &RegionDriveRecord, has_all_rows: bool) -> Result<()> {
        let wanted = state.unsettled.iter().map(|(entry, _)| (*entry, Requirements::default())).collect();
        let quiet_since = has_all_rows.then_some(*record);
        self.settle(state, Job { wanted, quiet_since, ..Job::default() }).await
    }

    /// Works in rounds until no entry needs a change, and then records that the job is done.
    async fn settle(&self, state: &State<'_>, job: Job) -> Result<()> {
        let Job { mut wanted, mut comparisons, quiet_since, reached } = job;
        let requested: BTreeSet<SideEntry> = wanted.keys().copied().collect();
        let mut still_unsettled = UnsettledEntries::new();
        for _ in 0..ROUNDS_MAX {
            still_unsettled.retain(|entry, _| !wanted.contains_key(entry));
            if wanted.is_empty() {
                break;
            }
            let observed = self.read_both(state, &wanted, quiet_since.as_ref()).await?;
            let mut round = Round::plan(&observed, &wanted, quiet_since.is_some());
            let transfer = Transfer { here: self.here, there: self.there, region: self.region, turn: state.turn };
            for done in transfer.carry_out(std::mem::take(&mut round.actions)).await? {
                round.record_result(&observed, done);
            }
            round.end(&still_unsettled);
            let Round { next, unsettled: round_unsettled, twins, comparisons: found, .. } = round;
            if !twins.is_empty() || !found.is_empty() {
                // A folder that was found again is compared from its start, and at least as far as planned before.
                let joined = found.into_iter().map(|(folder, found)| {
                    let known = comparisons.remove(&folder).flatten();
                    (folder, found.map(|found| found.merged_with(known.as_ref())))
                });
                let comparisons = joined.collect();
                self.record_progress(state, ProgressUpdate { twins, comparisons, ..ProgressUpdate::default() }).await?;
            }
            still_unsettled.extend(round_unsettled);
            wanted = next;
        }
        let problem = "it keeps changing".to_owned();
        still_unsettled
            .extend(wanted.into_keys().map(|entry| (entry, UnsettledRecord::Refused { problem: problem.clone() })));
        let known = state.unsettled.iter().map(|(entry, _)| *entry).filter(|entry| requested.contains(entry));
        let mut unsettled: Unsettled = known.map(|entry| (entry, None)).collect();
        unsettled.extend(still_unsettled.into_iter().map(|(entry, reason)| (entry, Some(reason))));
        self.record_progress(state, ProgressUpdate { reached, comparisons, unsettled, ..ProgressUpdate::default() })
            .await
    }

    async fn read_both(
        &self,
        state: &State<'_>,
        wanted: &Wanted,
        quiet: Option<&RegionDriveRecord>,
    ) -> Result<ReconcileState> {
        let on_side = |side: Side| wanted.keys().filter(move |entry| entry.side == side).map(|entry| entry.entry);
        let first = HomeQuery {
            after: quiet.map(|record| record.here),
            entries: on_side(Side::Here).collect(),
            twins_of: on_side(Side::There).collect(),
            ..HomeQuery::default()
        };
        let mut observed = self.read_home(state, first).await?;
        let query = observed.query_there(on_side(Side::There), quiet.map(|record| record.there));
        for (query, snapshot) in self.read_there(query).await? {
            observed.add_there(&query, snapshot);
        }
        let second = observed.query_home_again(quiet.map(|record| record.here));
        let more = self.read_home(state, second).await?;
        observed.extend(more);
        Ok(observed)
    }

    async fn read_home(&self, state: &State<'_>, query: HomeQuery) -> Result<ReconcileState> {
        let other = state.other;
        self.here.read_state(move |view, space| ReconcileState::read_home(view, space, &other, &query)).await
    }

    /// Splits the request into as many calls as necessary.
    async fn read_there(&self, query: DriveQuery) -> Result<Vec<(DriveQuery, DriveSnapshot)>> {
        let mut entries = query.entries.chunks(QUERY_ENTRIES_MAX);
        let mut places = query.places.chunks(QUERY_ENTRIES_MAX);
        let mut queries = Vec::new();
        loop {
            let entries = entries.next();
            let places = places.next();
            if entries.is_none() && places.is_none() && !queries.is_empty() {
                break;
            }
            let entries = entries.unwrap_or_default().to_vec();
            let places = places.unwrap_or_default().to_vec();
            queries.push(DriveQuery { after: query.after, entries, places, folders: Vec::new() });
        }
        let snapshots: Vec<BoxFuture<'_, Result<(DriveQuery, DriveSnapshot)>>> =
            queries.into_iter().map(|query| self.read_page_there(query).boxed()).collect();
        stream::iter(snapshots).buffered(QUERIES_AT_ONCE_MAX).try_collect().await
    }

    async fn read_page_there(&self, query: DriveQuery) -> Result<(DriveQuery, DriveSnapshot)> {
        let snapshot = self.there.query(query.clone()).await?;
        Ok((query, snapshot))
    }

    async fn record_progress(&self, state: &State<'_>, update: ProgressUpdate) -> Result<()> {
        let step = state.step.load(Ordering::Relaxed);
        let ProgressUpdate { reached, is_rolled_back, twins, comparisons, unsettled } = update;
        let comparisons = comparisons.into_iter().collect();
        let unsettled = unsettled.into_iter().collect();
        let mark = state.mark.load(Ordering::Relaxed);
        let note = NoteTwins {
            other: state.other,
            step,
            reached,
            mark,
            is_set_back: is_rolled_back,
            twins,
            comparisons,
            unsettled,
        };
        match self.here.commit(None, TreeChange::NoteTwins(note)).await? {
            Outcome::Done => {
                state.step.store(step + 1, Ordering::Relaxed);
                Ok(())
            }
            Outcome::Refused(Refusal::StaleTwins) => {
                Err(Error::new(ErrorKind::Unavailable, "another disk is reconciling this drive"))
            }
            outcome => Err(Error::new(ErrorKind::Internal, format!("unexpected outcome: {outcome:?}"))),
        }
    }
}

/// Returns the places that entries have left.
fn left_places(snapshot: &DriveSnapshot) -> Vec<(EntryId, String)> {
    let left = snapshot.events.iter().filter_map(|event| match event {
        FeedEvent::Left { parent, key, .. } => Some((*parent, key.clone())),
        FeedEvent::Changed(_) => None,
    });
    left.collect()
}

/// Returns the request for the entries that the other side has at these places of `side`.
fn counterpart_query(observed: &ReconcileState, side: Side, places: Vec<(EntryId, String)>) -> DriveQuery {
    let place = |(entry, key)| Some((observed.counterpart(SideEntry { side, entry })?, key));
    DriveQuery { places: places.into_iter().filter_map(place).collect(), ..DriveQuery::default() }
}
