//! Moves the blobs of one version, and ends the restore of a version whose copy has expired.
//!
//! Invariant: a blob is released only by the command that references its verified copy, and an archived content only
//! after the restored copy was read. Each copy is committed as soon as it is verified, so an object with many parts keeps
//! what it has moved.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryFutureExt};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::client::{MetadataClient, Route};
use crate::data::DataClient;
use crate::error::{Error, ErrorKind, Result};
use crate::metadata::command::Change;
use crate::metadata::key::BucketSpace;
use crate::metadata::object::command::VersionSelector;
use crate::metadata::object::{self, Content, VersionKind, VersionRecord};
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::storage_class::StorageClass;
use crate::metadata::tier::TierId;
use crate::metadata::transition::query::{self, Lane, Piece, QueueRow, VersionToMove};
use crate::metadata::transition::{FinishedMove, MoveStep, QueuedVersion, TieringGoal};
use crate::metadata::view::MetadataView;

/// After this time a version begins no further part, so that other versions get their turn.
const TURN: Duration = Duration::from_secs(60);
const PARTS_AT_ONCE: usize = 4;
/// The memory of all copies together, and the most that one copy is counted with.
const BUFFER_MIB: usize = 64;
const COPY_MIB_MAX: u64 = 16;

/// One row of a queue.
pub(super) struct Task {
    pub(super) space: BucketSpace,
    pub(super) lane: Lane,
    pub(super) row: QueueRow,
}

#[derive(Clone)]
pub(super) struct Mover {
    client: MetadataClient,
    data: DataClient,
    buffers: Arc<Semaphore>,
}

impl Mover {
    pub(super) fn new(client: MetadataClient, data: DataClient) -> Self {
        Self { client, data, buffers: Arc::new(Semaphore::new(BUFFER_MIB)) }
    }

    /// Takes the versions out of the queue that need no copy and have no parts, with one command. Returns the others.
    pub(super) async fn finish_those_in_place(&self, space: BucketSpace, tasks: Vec<Task>) -> Result<Vec<Task>> {
        let rows: Vec<QueueRow> = tasks.iter().map(|task| task.row.clone()).collect();
        let read = move |view: &dyn MetadataView| {
            let mut records = Vec::with_capacity(rows.len());
            for row in &rows {
                let selector = VersionSelector::Id(row.version);
                let found = object::query::version(view, space.owner, space.bucket, &row.key, selector)?;
                records.push(found.map(|(record, _)| record));
            }
            Ok((query::survey(view, space)?.epoch, records))
        };
        let (epoch, records) = self.client.read(Route::Owner(space.owner), read).await?;
        if epoch != self.data.tiers().epoch {
            return Ok(Vec::new());
        }
        let mut versions = Vec::new();
        let mut others = Vec::new();
        for (task, record) in tasks.into_iter().zip(records) {
            let Some(record) = record else { continue };
            match record.ticket() {
                Some(ticket) if self.is_plainly_in_place(&record) => {
                    let queued = QueuedVersion { key: task.row.key, version: record.version, ticket };
                    let has_blob = matches!(&record.kind, VersionKind::Object(object) if is_blob(&object.content));
                    let tier = if has_blob { self.tier_of(record.target_class()) } else { None };
                    versions.push(FinishedMove { queued, keeps_archived: false, tier });
                }
                _ => others.push(task),
            }
        }
        if !versions.is_empty() {
            self.commit(space, MoveStep::FinishMoves { versions }).await?;
        }
        Ok(others)
    }

    fn tier_of(&self, class: StorageClass) -> Option<TierId> {
        self.data.tiers().destination(class).map(|tier| tier.id)
    }

    fn is_plainly_in_place(&self, record: &VersionRecord) -> bool {
        let VersionKind::Object(object) = &record.kind else { return true };
        !matches!(object.content, Content::Parts { .. })
            && record.archived().is_none()
            && self.data.is_in_place(&object.content, record.target_class())
    }

    /// Succeeds also if the version has changed, or its turn has ended. The queue has what is left to do.
    pub(super) async fn run(&self, task: &Task) -> Result<()> {
        let space = task.space;
        let row = task.row.clone();
        let read = move |view: &dyn MetadataView| query::version_to_move(view, space, &row.key, row.version);
        let Some(found) = self.client.read(Route::Owner(space.owner), read).await? else { return Ok(()) };
        // With other tiers than those of the survey, the version could leave the queue while it lies in the wrong place.
        if found.epoch != self.data.tiers().epoch {
            return Ok(());
        }
        match found.record.ticket() {
            Some(ticket) => {
                let queued = QueuedVersion { key: task.row.key.clone(), version: task.row.version, ticket };
                self.move_version(space, queued, found).await
            }
            None if task.lane == Lane::Expiries => self.expire(task, found).await,
            None => Ok(()),
        }
    }

    async fn move_version(&self, space: BucketSpace, queued: QueuedVersion, found: VersionToMove) -> Result<()> {
        let VersionToMove { record, pieces, archived, .. } = found;
        let target = record.target_class();
        let class = record.options.storage_class;
        let is_for_days = matches!(record.goal(), TieringGoal::Restoring { .. } | TieringGoal::Restored { .. });
        // An archived content that lies like `STANDARD` saves nothing.
        let keeps_archived =
            is_for_days && self.are_in_place(&archived, class) && !self.are_in_place(&archived, target);
        let has_blobs = pieces.iter().any(|piece| is_blob(&piece.content));
        let tier = if has_blobs { self.tier_of(if keeps_archived { class } else { target }) } else { None };
        let (in_place, pieces): (Vec<Piece>, Vec<Piece>) =
            pieces.into_iter().partition(|piece| self.data.is_in_place(&piece.content, target));
        #[cfg(test)]
        let pieces = if crate::simulation::planted::Fault::SkipsCopies.is_planted() { Vec::new() } else { pieces };
        let turn_ends = Instant::now() + TURN;
        let mut waiting = pieces.into_iter();
        let mut copies = FuturesUnordered::new();
        // Copies that have begun are awaited after a failure too, so that none loses its pin during its commit.
        let mut is_current = Ok(true);
        loop {
            let may_begin =
                matches!(is_current, Ok(true)) && Instant::now() < turn_ends && self.client.leads(space.owner);
            if may_begin
                && copies.len() < PARTS_AT_ONCE
                && let Some(piece) = waiting.next()
            {
                let moved = self.move_piece(space, queued.clone(), piece.clone(), target);
                copies.push(moved.map_err(move |error| (piece, error)));
                continue;
            }
            let Some(result) = copies.next().await else { break };
            if matches!(is_current, Ok(true)) {
                is_current = result;
            }
        }
        match is_current {
            Ok(true) if waiting.next().is_none() => {}
            Ok(_) => return Ok(()),
            Err((piece, error)) if error.kind().is_loss() && has_other_blob(&archived, &piece) => {
                return self.revert(space, queued.clone(), &archived, error).await;
            }
            Err((_, error)) => return Err(error),
        }
        // The pieces that were copied just now have been read back already.
        if !keeps_archived
            && !archived.is_empty()
            && let Some(error) = self.find_loss(&in_place).await?
        {
            return self.revert(space, queued.clone(), &archived, error).await;
        }
        let versions = vec![FinishedMove { queued: queued.clone(), keeps_archived, tier }];
        self.commit(space, MoveStep::FinishMoves { versions }).await.map(drop)
    }

    /// Reads the pieces, and returns the error of the first that is missing or damaged. Fails if that cannot be known,
    /// because a tier or a disk that is down still has its blobs.
    async fn find_loss(&self, pieces: &[Piece]) -> Result<Option<Error>> {
        for piece in pieces {
            let _buffer = self.buffers.acquire_many(buffer_mib(piece)).await;
            match self.data.verify(&piece.content, piece.bytes).await {
                Err(error) if error.kind().is_loss() => return Ok(Some(error)),
                verified => verified?,
            }
        }
        Ok(None)
    }

    /// Gives up a restored copy that is damaged, so that it is made again. If the archived content is damaged too, the
    /// version keeps both.
    async fn revert(&self, space: BucketSpace, queued: QueuedVersion, archived: &[Piece], error: Error) -> Result<()> {
        if self.find_loss(archived).await?.is_some() {
            return Err(error);
        }
        tracing::warn!(%error, version = %queued.version, "a restored copy is fetched from its tier again");
        self.commit(space, MoveStep::RevertToArchived { queued }).await.map(drop)
    }

    fn are_in_place(&self, pieces: &[Piece], class: StorageClass) -> bool {
        pieces.iter().all(|piece| self.data.is_in_place(&piece.content, class))
    }

    /// Returns `false` if the version was deleted, replaced or queued again.
    async fn move_piece(
        &self,
        space: BucketSpace,
        queued: QueuedVersion,
        piece: Piece,
        target: StorageClass,
    ) -> Result<bool> {
        let Content::Blob { blob: old, .. } = piece.content else { return Ok(true) };
        // The semaphore is never closed.
        let _buffer = self.buffers.acquire_many(buffer_mib(&piece)).await;
        let copy = self.data.copy_to_class(space.owner, &piece.content, piece.bytes, target).await?;
        let step = MoveStep::ReplaceBlob { queued, part: piece.part, old, new: copy.content.clone() };
        if self.commit(space, step).await? {
            return Ok(true);
        }
        self.data.discard_copy(copy);
        Ok(false)
    }

    /// Goes back to the archived content once all of it was read. If it is lost, the restored copy is moved again.
    async fn expire(&self, task: &Task, found: VersionToMove) -> Result<()> {
        let mut verified = found.record.archived().cloned();
        if let Some(error) = self.find_loss(&found.archived).await? {
            if let Some(error) = self.find_loss(&found.pieces).await? {
                return Err(error);
            }
            tracing::warn!(%error, version = %task.row.version, "a restored version is stored in its class again");
            verified = None;
        }
        let step = MoveStep::ExpireRestore { key: task.row.key.clone(), version: task.row.version, verified };
        self.commit(task.space, step).await.map(drop)
    }

    /// Returns `false` if the step was refused because its version or bucket has changed.
    pub(super) async fn commit(&self, space: BucketSpace, step: MoveStep) -> Result<bool> {
        let change = OwnerChange::MoveVersions { bucket: space.bucket, step };
        match self.client.commit(Change::Owner { owner: space.owner, change }).await? {
            Outcome::Refused(Refusal::NoSuchVersion | Refusal::NoSuchBucket | Refusal::PreconditionFailed) => Ok(false),
            Outcome::Refused(refusal) => Err(Error::new(ErrorKind::Conflict, format!("a move was refused: {refusal}"))),
            _ => Ok(true),
        }
    }
}

/// Returns whether the archived content has another blob for this part. If not, reading it again would gain nothing.
fn has_other_blob(archived: &[Piece], piece: &Piece) -> bool {
    archived.iter().any(|other| other.part == piece.part && other.content != piece.content)
}

fn is_blob(content: &Content) -> bool {
    matches!(content, Content::Blob { .. })
}

fn buffer_mib(piece: &Piece) -> u32 {
    piece.bytes.div_ceil(1 << 20).clamp(1, COPY_MIB_MAX) as u32
}
