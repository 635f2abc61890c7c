//! Queries of the job that moves versions: the buckets that have work, their queues, and the blobs of a version.
//! Cost: `find_work` reads a few rows for each bucket of its page. `version_to_move` is linear in the parts.

use onggi_types::format::Record;

use crate::bucket::{self, Versioning};
use crate::error::Result;
use crate::id::{OwnerKey, VersionId};
use crate::key::{self, BucketKey, BucketSpace, Key, OwnerSpace};
use crate::membership::RangeRecord;
use crate::object::command::VersionSelector;
use crate::object::{self, Content, VersionKind, VersionRecord};
use crate::replication::query::rows;
use crate::replication::source;
use crate::transition::queue::{DUE_MOVE, DUE_RESTORE};
use crate::transition::{MoveRecord, SurveyRecord};
use crate::view::{KeyRange, MetadataView, first_keys, record};

/// The kinds of work in a bucket. The job gives each of them its turn, so that none waits for another to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    Survey,
    Restores,
    Moves,
    Expiries,
}

/// The work that some buckets have.
#[derive(Debug, Default, PartialEq)]
pub struct FoundWork {
    pub lanes: Vec<(BucketSpace, Lane)>,
    /// The earliest time at which a restored copy expires that has not expired yet.
    pub next_expiry_ms: Option<u64>,
    /// The stored key at which the next page begins.
    pub next: Option<Vec<u8>>,
}

/// One page of the search for work.
#[derive(Clone, Debug)]
pub struct WorkSearch {
    pub keys: RangeRecord,
    /// Empty, or `FoundWork::next`.
    pub from: Vec<u8>,
    /// The most buckets and owners that are visited.
    pub limit: usize,
    /// The epoch of the tiers.
    pub epoch: u64,
    pub now_ms: u64,
}

pub fn find_work(view: &dyn MetadataView, search: &WorkSearch) -> Result<FoundWork> {
    let mut rest = OwnerSpace::owners_between(search.keys.first, search.keys.last).starting_at(search.from.clone());
    let mut found = FoundWork::default();
    for _ in 0..search.limit {
        if rest.from >= rest.to {
            return Ok(found);
        }
        let Some(first) = first_keys(view, &rest, 1)?.pop() else { return Ok(found) };
        rest.from = match key::parse(&first)? {
            Key::Bucket(space, table) => {
                // The record of a bucket is its first row. A dropped bucket has none.
                if table == BucketKey::Bucket {
                    add_work_of_bucket(view, space, search, &mut found)?;
                }
                space.all().to
            }
            Key::Owner(owner, _) => OwnerSpace(owner).first_bucket(),
            other => return Err(key::out_of_place(&other)),
        };
    }
    found.next = Some(rest.from);
    Ok(found)
}

fn add_work_of_bucket(
    view: &dyn MetadataView,
    space: BucketSpace,
    search: &WorkSearch,
    found: &mut FoundWork,
) -> Result<()> {
    if survey(view, space)? != (SurveyRecord { epoch: search.epoch, after: None }) {
        let bucket = bucket::query::bucket_by_id(view, space.owner, space.bucket)?;
        if bucket.is_some_and(|bucket| bucket.versioning != Versioning::Revisions) {
            found.lanes.push((space, Lane::Survey));
        }
    }
    let mut rest = space.move_queue();
    while let Some(row) = list(view, &rest, 1)?.pop() {
        let (lane, next_due) = match row.due {
            DUE_RESTORE => (Lane::Restores, DUE_MOVE),
            DUE_MOVE => (Lane::Moves, DUE_MOVE + 1),
            due if due <= search.now_ms => (Lane::Expiries, search.now_ms.saturating_add(1)),
            due => {
                found.next_expiry_ms = Some(found.next_expiry_ms.map_or(due, |known| known.min(due)));
                break;
            }
        };
        found.lanes.push((space, lane));
        rest.from = space.moves_due_at(next_due).from;
    }
    Ok(())
}

pub fn survey(view: &dyn MetadataView, space: BucketSpace) -> Result<SurveyRecord> {
    Ok(record(view, &space.class_survey())?.unwrap_or_default())
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueRow {
    pub due: u64,
    pub key: String,
    pub version: VersionId,
    pub route: MoveRecord,
}

/// Returns the first rows of a lane after `after` that are due.
pub fn queue_page(
    view: &dyn MetadataView,
    (space, lane): (BucketSpace, Lane),
    after: Option<&QueueRow>,
    now_ms: u64,
    limit: usize,
) -> Result<Vec<QueueRow>> {
    let (first, last) = match lane {
        Lane::Survey => return Ok(Vec::new()),
        Lane::Restores => (DUE_RESTORE, DUE_RESTORE),
        Lane::Moves => (DUE_MOVE, DUE_MOVE),
        Lane::Expiries => (DUE_MOVE + 1, now_ms),
    };
    let mut range = KeyRange { from: space.moves_due_at(first).from, to: space.moves_due_at(last).to };
    if let Some(after) = after {
        range = range.after(space.queued_move(after.due, &after.key, after.version));
    }
    if range.from < range.to { list(view, &range, limit) } else { Ok(Vec::new()) }
}

fn list(view: &dyn MetadataView, range: &KeyRange, limit: usize) -> Result<Vec<QueueRow>> {
    rows(view, range, limit, |key, value| match key {
        Key::Bucket(_, BucketKey::QueuedMove { due, key, version }) => {
            Ok(QueueRow { due, key, version, route: MoveRecord::from_bytes(value)? })
        }
        other => Err(key::out_of_place(&other)),
    })
}

/// The content of a version without parts, or of one part.
#[derive(Clone, Debug, PartialEq)]
pub struct Piece {
    pub part: Option<u16>,
    pub content: Content,
    /// The plain size.
    pub bytes: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub struct VersionToMove {
    pub record: VersionRecord,
    pub pieces: Vec<Piece>,
    /// The pieces of the archived content, if the version has one.
    pub archived: Vec<Piece>,
    /// The epoch of the bucket's survey.
    pub epoch: u64,
}

/// Returns `None` if the version is gone.
pub fn version_to_move(
    view: &dyn MetadataView,
    space: BucketSpace,
    key: &str,
    version: VersionId,
) -> Result<Option<VersionToMove>> {
    let found = object::query::version(view, space.owner, space.bucket, key, VersionSelector::Id(version))?;
    let Some((record, _)) = found else { return Ok(None) };
    let VersionKind::Object(object) = &record.kind else { return Ok(None) };
    let pieces = pieces_of(view, space.owner, &object.content, object.bytes)?;
    let archived = match record.archived() {
        Some(archived) => pieces_of(view, space.owner, archived, object.bytes)?,
        None => Vec::new(),
    };
    Ok(Some(VersionToMove { record, pieces, archived, epoch: survey(view, space)?.epoch }))
}

fn pieces_of(view: &dyn MetadataView, owner: OwnerKey, content: &Content, bytes: u64) -> Result<Vec<Piece>> {
    if !matches!(content, Content::Parts { .. }) {
        return Ok(vec![Piece { part: None, content: content.clone(), bytes }]);
    }
    let parts = source::parts(view, owner, content)?.into_iter();
    Ok(parts.map(|part| Piece { part: Some(part.number), content: part.content, bytes: part.bytes }).collect())
}
