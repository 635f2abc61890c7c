//! Turns planned steps into changes of a drive, with the bytes that they need from the other side. It decides what is
//! sent together, and how much of it is in memory.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use onggi_cluster::{ErrorKind, Result};
use onggi_metadata::id::UploadId;
use onggi_metadata::object::ETag;
use onggi_metadata::tree::query::{LiveEntry, LiveItem};
use onggi_metadata::tree::twins::{Side, UnsettledRecord};
use tokio::time::Instant;

use crate::drive::DriveAccess;
use crate::drive::local::is_file_specific;
use crate::drive::observed_state::Pair;
use crate::drive::plan::PlannedChange;
use crate::message::{DriveChange, DriveChanged, Place, ReplacedFile, UploadSource};

/// Larger files are sent separately, in pieces that are not sent again after an interruption.
const SMALL_BYTES_MAX: u64 = 1 << 20;
const BATCH_BYTES_MAX: u64 = 2 << 20;
const BATCH_CHANGES_MAX: usize = 64;
const BATCHES_AT_ONCE_MAX: usize = 4;
/// Small files of one batch that are read at once.
const READS_AT_ONCE_MAX: usize = 16;
/// The size of a piece, which is the most that has to be sent again after an interruption. Pieces of huge files are
/// larger, since an upload has a limited number of pieces.
const PIECE_BYTES: u64 = 16 << 20;
const PIECES_WANTED_MAX: u64 = 4096;

pub struct Transfer<'a> {
    pub here: &'a dyn DriveAccess,
    pub there: &'a dyn DriveAccess,
    pub region: &'a str,
    pub turn: &'a Turn,
}

/// The time for one drive before others have their turn.
pub struct Turn {
    until: Instant,
    has_sent: AtomicBool,
}

impl Turn {
    pub fn new(length: Duration) -> Self {
        Self { until: Instant::now() + length, has_sent: AtomicBool::new(false) }
    }

    pub fn is_over(&self) -> bool {
        Instant::now() >= self.until
    }

    /// Returns whether another piece of a large file may be sent. Each turn sends at least one, so that the transfer
    /// ends at some point.
    fn may_send_piece(&self) -> bool {
        !self.is_over() || !self.has_sent.load(Ordering::Relaxed)
    }
}

/// A step and its result: the answer of the side that was changed, or the reason why the change was not sent.
pub type StepResult = (Pair, PlannedChange, std::result::Result<DriveChanged, UnsettledRecord>);

#[expect(clippy::large_enum_variant, reason = "almost every step is a change")]
enum Prepared {
    Change(DriveChange),
    /// The file has changed since it was looked at.
    Outdated,
    Unsettled(UnsettledRecord),
}

impl Transfer<'_> {
    /// Carries out the steps in any order.
    pub async fn carry_out(&self, actions: Vec<(Pair, PlannedChange)>) -> Result<Vec<StepResult>> {
        let batches = stream::iter(batches(actions)).map(|batch| self.carry_out_batch(batch));
        let results: Vec<Vec<StepResult>> = batches.buffer_unordered(BATCHES_AT_ONCE_MAX).try_collect().await?;
        Ok(results.into_iter().flatten().collect())
    }

    /// Carries out a batch of steps, which must all be for the same side.
    async fn carry_out_batch(&self, actions: Vec<(Pair, PlannedChange)>) -> Result<Vec<StepResult>> {
        let Some(on) = actions.first().map(|(_, planned)| planned.on()) else { return Ok(Vec::new()) };
        let preparing: Vec<BoxFuture<'_, _>> =
            actions.iter().map(|(_, planned)| self.prepare(planned).boxed()).collect();
        let prepared: Vec<Prepared> = stream::iter(preparing).buffered(READS_AT_ONCE_MAX).try_collect().await?;
        let mut changes = Vec::new();
        let mut results = Vec::new();
        for ((pair, planned), prepared) in actions.into_iter().zip(prepared) {
            match prepared {
                Prepared::Change(change) => changes.push(((pair, planned), change)),
                Prepared::Outdated => results.push((pair, planned, Ok(DriveChanged::Outdated))),
                Prepared::Unsettled(reason) => results.push((pair, planned, Err(reason))),
            }
        }
        if !changes.is_empty() {
            let (actions, changes): (Vec<_>, Vec<_>) = changes.into_iter().unzip();
            let mut changed = self.side(on).change(changes).await?.into_iter();
            let with_results = |(pair, planned)| (pair, planned, Ok(changed.next().unwrap_or(DriveChanged::Outdated)));
            results.extend(actions.into_iter().map(with_results));
        }
        Ok(results)
    }

    async fn prepare(&self, planned: &PlannedChange) -> Result<Prepared> {
        Ok(Prepared::Change(match planned.clone() {
            PlannedChange::Create { at, from, .. } if from.is_folder() => DriveChange::MakeFolder { at },
            PlannedChange::Create { on, at, from } => return self.prepare_file(on, at, None, from).await,
            PlannedChange::Write { on, replaced, from, has_conflict } => {
                let conflict_region = has_conflict.then(|| self.region.to_owned());
                let at = Place { folder: replaced.parent, name: replaced.name.clone() };
                let replaced = ReplacedFile { seen: replaced.seen(), rev: replaced.rev(), conflict_region };
                return self.prepare_file(on, at, Some(replaced), from).await;
            }
            PlannedChange::Move { entry, to, .. } => DriveChange::Move { seen: entry.seen(), to },
            PlannedChange::Untrash { trashed, at, .. } => DriveChange::Revive { trashed, at },
            PlannedChange::FreeName { entry, is_leaving, .. } => DriveChange::StepAside {
                seen: entry.seen(),
                conflict_region: (!is_leaving).then(|| self.region.to_owned()),
            },
            PlannedChange::Remove { entry, .. } => {
                let version = match entry.item {
                    LiveItem::Folder { subtree_seq } => subtree_seq,
                    LiveItem::File { rev, .. } => rev,
                };
                DriveChange::Remove { seen: entry.seen(), version }
            }
        }))
    }

    async fn prepare_file(
        &self,
        on: Side,
        at: Place,
        replaced: Option<ReplacedFile>,
        from: LiveEntry,
    ) -> Result<Prepared> {
        let LiveItem::File { bytes, file, .. } = from.item.clone() else { return Ok(Prepared::Outdated) };
        let sent = if bytes <= SMALL_BYTES_MAX {
            let payload = self.read_whole(on, &from, bytes).await;
            payload.map(|payload| Some(DriveChange::PutFile { at, over: replaced, file, payload }))
        } else {
            let upload = self.send_pieces(on, &from, bytes, file.etag).await;
            upload
                .map(|upload| upload.map(|upload| DriveChange::FinishFile { at, over: replaced, file, bytes, upload }))
        };
        match sent {
            Ok(Some(change)) => Ok(Prepared::Change(change)),
            Ok(None) => Ok(Prepared::Unsettled(UnsettledRecord::Begun)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Prepared::Outdated),
            Err(error) if is_file_specific(&error) => {
                Ok(Prepared::Unsettled(UnsettledRecord::Refused { problem: error.to_string() }))
            }
            Err(error) => Err(error),
        }
    }

    async fn read_whole(&self, on: Side, from: &LiveEntry, bytes: u64) -> Result<Bytes> {
        let pieces = self.side(on.other()).read(from.entry, from.rev(), 0..bytes).await?;
        let whole: BytesMut = pieces.try_collect().await?;
        Ok(whole.freeze())
    }

    /// Uploads a large file piece by piece. Returns `None` if the transfer continues in the next turn.
    async fn send_pieces(&self, on: Side, from: &LiveEntry, bytes: u64, etag: ETag) -> Result<Option<UploadId>> {
        let source = self.side(on.other());
        let target = self.side(on);
        if !self.turn.may_send_piece() {
            return Ok(None);
        }
        let mut upload = target.open_upload(UploadSource { entry: from.entry, rev: from.rev(), bytes, etag }).await?;
        let piece_bytes = PIECE_BYTES.max(bytes / PIECES_WANTED_MAX);
        while upload.received < bytes {
            if !self.turn.may_send_piece() {
                return Ok(None);
            }
            self.turn.has_sent.store(true, Ordering::Relaxed);
            let end = bytes.min(upload.received + piece_bytes);
            let pieces = source.read(from.entry, from.rev(), upload.received..end).await?;
            upload = target.put_piece(upload, end - upload.received, pieces).await?;
        }
        Ok(Some(upload.upload))
    }

    fn side(&self, side: Side) -> &dyn DriveAccess {
        match side {
            Side::Here => self.here,
            Side::There => self.there,
        }
    }
}

/// Splits the steps into calls. Each call is for one side and has a limited size. Large files get a call of their own.
fn batches(actions: Vec<(Pair, PlannedChange)>) -> Vec<Vec<(Pair, PlannedChange)>> {
    let mut here = Batcher::default();
    let mut there = Batcher::default();
    for (pair, planned) in actions {
        let bytes = match &planned {
            PlannedChange::Create { from: LiveEntry { item: LiveItem::File { bytes, .. }, .. }, .. }
            | PlannedChange::Write { from: LiveEntry { item: LiveItem::File { bytes, .. }, .. }, .. } => *bytes,
            _ => 0,
        };
        match planned.on() {
            Side::Here => here.add(pair, planned, bytes),
            Side::There => there.add(pair, planned, bytes),
        }
    }
    here.batches.into_iter().chain(there.batches).collect()
}

#[derive(Default)]
struct Batcher {
    batches: Vec<Vec<(Pair, PlannedChange)>>,
    bytes: u64,
}

impl Batcher {
    fn add(&mut self, pair: Pair, planned: PlannedChange, bytes: u64) {
        let fits = |batch: &&mut Vec<_>| batch.len() < BATCH_CHANGES_MAX && self.bytes + bytes <= BATCH_BYTES_MAX;
        match self.batches.last_mut().filter(fits) {
            Some(batch) => {
                batch.push((pair, planned));
                self.bytes += bytes;
            }
            None => {
                self.batches.push(vec![(pair, planned)]);
                self.bytes = bytes;
            }
        }
    }
}
