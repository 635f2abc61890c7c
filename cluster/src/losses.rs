//! Losses: finds the objects and files whose bytes cannot be read, and gives up what only lost disks had
//! (docs/internals/losses.md). `recovery` handles groups without a majority, and `placement` the moves that follow a
//! declaration.
//!
//! Invariants: no record of a user changes. A volume gets a new disk without its bytes only if the disks that were not
//! declared lost could restore none of them. Every step can be repeated.

mod intact;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use futures::TryStreamExt;
use onggi_types::format::{Level, Record};

use crate::client::placement::Placement;
use crate::client::ranges::InRange;
use crate::client::{MetadataClient, Route};
use crate::data::{BlobAvailability, BlobLayout, DataClient};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, BucketId, EntryId, NodeId, OwnerKey, UserId, VersionId};
use crate::metadata::bucket::BucketRecord;
use crate::metadata::bucket_range::NameRange;
use crate::metadata::command::Change;
use crate::metadata::contents::ReferencingRecord;
use crate::metadata::key::{self, BucketKey, BucketSpace, Key, OwnerSpace, OwnerTableKey, TreeKey, TreeSpace};
use crate::metadata::membership::{NodeRecord, NodeState, RangeRecord};
use crate::metadata::object::{Compression, Content};
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::system_change::SystemChange;
use crate::metadata::tier::TierId;
use crate::metadata::tree::{PlaceRecord, query as tree};
use crate::metadata::view::{KeyRange, MetadataView};
use crate::metadata::volume::VolumeRecord;
use crate::metadata::{bucket, spread, upload};

pub use intact::{ContentState, LocalBlobs};

/// The format level from which all nodes can report what they store.
const LEVEL: Level = Level(3);

/// A page ends after this many records, or after the record with which it has this many blobs.
const PAGE_RECORDS: usize = 2000;
const PAGE_BLOBS: usize = 4096;

/// The most rounds over all volumes. In each, a volume gets one new disk, or conflicts with a change by the leader.
const ROUNDS_MAX: usize = 64;

/// An object, a file or a key range that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostContent {
    pub bucket: String,
    /// The key of an object, the path of a file, or the first name of a key range.
    pub name: String,
    pub kind: LostKind,
    pub bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LostKind {
    Object,
    /// An older version of an object, with the version id that clients see.
    OlderVersion(String),
    File,
    OlderRevision,
    InTrash,
    /// The records of all names before `to`, or of all further names. Their number and size are unknown.
    KeyRange {
        to: Option<String>,
    },
}

/// Where a declaration of lost disks continues: at this disk, after this blob.
pub type Position = (NodeId, Option<BlobId>);

/// A record, and the blobs of its bytes.
struct Row {
    key: Vec<u8>,
    value: Vec<u8>,
    pieces: Vec<Piece>,
}

/// A blob, the size of its body after compression, and the size of its chunks.
type SizedBlob = (BlobId, u64, u32);

/// The blob of an object or of one of its parts.
#[derive(Clone, Copy)]
struct Piece {
    blob: SizedBlob,
    /// The same bytes on the tier of a restored object.
    fallback: Option<SizedBlob>,
}

/// Rows of the group of `owner`, and the key at which the next page begins.
struct Page {
    owner: OwnerKey,
    /// The name of the bucket, if the rows were read by name. Their range may have ended since.
    bucket: Option<String>,
    rows: Vec<Row>,
    /// The names that a page without rows has skipped, because no available range holds them.
    gap: Option<LostContent>,
    next: Option<Vec<u8>>,
}

impl Page {
    fn without_rows(owner: OwnerKey, next: Vec<u8>) -> Self {
        Self { owner, bucket: None, rows: Vec::new(), gap: None, next: Some(next) }
    }
}

/// A position among the objects of a bucket, or among its other versions. Between two pages, it is the key that the row
/// would have in the bucket's home.
#[derive(Clone)]
struct NamePosition {
    home: BucketSpace,
    name: String,
    /// `None` among the objects.
    version: Option<VersionId>,
}

impl NamePosition {
    fn parse(position: &[u8]) -> Option<Self> {
        let Ok(Key::Bucket(home, table)) = key::parse(position) else { return None };
        match table {
            BucketKey::Object { key } => Some(Self { home, name: key, version: None }),
            BucketKey::Version { key, version } => Some(Self { home, name: key, version: Some(version) }),
            // The bucket may have been divided since its record was read.
            _ if position > home.bucket().as_slice() && position < home.object("").as_slice() => {
                Some(Self { home, name: String::new(), version: None })
            }
            _ => None,
        }
    }

    /// Returns the rows from here to the name `end`. Beyond its end, a range may have some rows of a partial name.
    fn rest_of_table(&self, range: BucketSpace, end: Option<String>) -> KeyRange {
        let [objects, versions, ..] = range.named_rows(&NameRange { from: self.name.clone(), to: end });
        match self.version {
            None => objects,
            Some(version) => versions.starting_at(range.version(&self.name, version)),
        }
    }

    /// Returns the key before the rows of `name` in this table or, without a name, the key after the table.
    fn continued_at(&self, name: Option<&str>) -> Vec<u8> {
        match (self.version, name) {
            (None, Some(name)) => self.home.object(name),
            (Some(_), None) => after_versions(self.home),
            // The greatest id comes first.
            (None, None) | (Some(_), Some(_)) => {
                self.home.version(name.unwrap_or(""), VersionId::new(u64::MAX, u64::MAX))
            }
        }
    }
}

fn after_versions(space: BucketSpace) -> Vec<u8> {
    space.versions("").to
}

/// Finds and gives up lost data. Cheap to clone.
#[derive(Clone)]
pub struct Losses {
    metadata: MetadataClient,
    data: DataClient,
}

impl Losses {
    pub fn new(metadata: MetadataClient, data: DataClient) -> Self {
        Self { metadata, data }
    }

    /// Returns what cannot be read among the next records of a user, and the key at which the next page begins.
    pub async fn page(&self, user: UserId, from: Option<Vec<u8>>) -> Result<(Vec<LostContent>, Option<Vec<u8>>)> {
        self.check_level().await?;
        let keys = self.metadata.keys_of(user).await?;
        let from = from.unwrap_or_default();
        let page = match NamePosition::parse(&from).filter(|position| keys.contains(position.home.owner)) {
            Some(position) => self.rows_by_name(position).await?,
            None => self.rows_by_key(user, keys, from).await?,
        };
        let Page { owner, bucket, mut rows, gap, next } = page;
        let pieces = rows.iter().flat_map(|row| &row.pieces);
        let unreadable = self.unreadable(pieces.clone().map(|piece| piece.blob).collect()).await?;
        let needed = pieces.filter(|piece| unreadable.contains(&piece.blob.0)).filter_map(|piece| piece.fallback);
        let unreadable_fallbacks = self.unreadable(needed.collect()).await?;
        // Skip what was deleted meanwhile, which is gone from the disks too.
        let lost_blobs = self.still_referenced(unreadable).await?;
        let is_lost = |piece: &Piece| {
            lost_blobs.contains(&piece.blob.0)
                && piece.fallback.is_none_or(|(fallback, ..)| unreadable_fallbacks.contains(&fallback))
        };
        rows.retain(|row| row.pieces.iter().any(is_lost));
        if rows.is_empty() {
            return Ok((gap.into_iter().collect(), next));
        }
        let describe_rows = move |view: &dyn MetadataView| {
            let mut lost = Vec::new();
            for row in &rows {
                lost.extend(describe(view, row, bucket.as_deref())?);
            }
            Ok(lost)
        };
        Ok((self.metadata.read(Route::Owner(owner), describe_rows).await?, next))
    }

    /// Reads the user's records in the order of their keys, up to the next divided bucket.
    async fn rows_by_key(&self, user: UserId, keys: RangeRecord, from: Vec<u8>) -> Result<Page> {
        let owner = OwnerSpace::owner_of(&from).unwrap_or(keys.first).clamp(keys.first, keys.last);
        let part = self.metadata.first_part(RangeRecord { first: owner, ..keys });
        let range = OwnerSpace::owners_between(part.first, part.last).starting_at(from);
        let (rows, next) = match self.metadata.read(Route::Owner(owner), move |view| rows(view, &range)).await {
            // The walk by names lists the ranges that are unavailable.
            Err(error) if self.is_unavailable(owner, &error) && self.has_only_ranges(user, part).await? => {
                (Vec::new(), None)
            }
            read => read?,
        };
        let next = next.or_else(|| keys.after(part.last).map(|rest| OwnerSpace(rest.first).all().from));
        Ok(Page { owner, bucket: None, rows, gap: None, next })
    }

    /// Returns whether a read has failed because the key's group has no majority.
    fn is_unavailable(&self, key: OwnerKey, error: &Error) -> bool {
        error.kind() == ErrorKind::Unavailable && !self.metadata.reaches_owner(key)
    }

    /// Returns whether these keys have neither the user's drive nor the home of any bucket.
    async fn has_only_ranges(&self, user: UserId, keys: RangeRecord) -> Result<bool> {
        let spread_ids = self.metadata.read(Route::System, move |view| spread::buckets(view, user, "", None)).await?;
        let mut homes = spread_ids.into_iter().map(|id| user.key_of(id)).chain([user.owner_key()]);
        Ok(!homes.any(|home| keys.contains(home)))
    }

    /// Reads objects or versions in the range that holds their names, so that each is read once even if it moves.
    async fn rows_by_name(&self, position: NamePosition) -> Result<Page> {
        let home = position.home;
        let start = position.clone();
        let read = self.metadata.read_name(home.into(), position.name.clone(), move |view, owner, range| {
            let end = range.range.as_ref().and_then(|state| state.names.as_ref()?.to.clone());
            rows(view, &start.rest_of_table(BucketSpace::new(owner, range.id), end))
        });
        let in_range = match read.await {
            Ok(Some(in_range)) => *in_range,
            Ok(None) => return Ok(Page::without_rows(home.owner, after_versions(home))),
            Err(error) => {
                if let Some(page) = self.skip_unavailable_range(&position, &error).await? {
                    return Ok(page);
                }
                return self.skip_lost_names(&position).await?.ok_or(error);
            }
        };
        let end = in_range.names().and_then(|names| names.to);
        let InRange { owner, bucket, found: (rows, next) } = in_range;
        let next = next.map_or_else(|| position.continued_at(end.as_deref()), |key| home.same_row(&key));
        Ok(Page { owner, bucket: Some(bucket.name), rows, gap: None, next: Some(next) })
    }

    /// Returns a page that lists the rest of the name's range as one item, if its group has no majority.
    async fn skip_unavailable_range(&self, position: &NamePosition, error: &Error) -> Result<Option<Page>> {
        let home = position.home;
        let Some(map) = self.metadata.range_map(home).await? else { return Ok(None) };
        let is_lost = |id: &BucketId| self.is_unavailable(home.sibling(*id).owner, error);
        let lost = map.candidates(&position.name).next().filter(is_lost);
        let Some(end) = lost.and_then(|id| map.position(id)).map(|at| map.names(at).to) else { return Ok(None) };
        let Some(record) = self.metadata.bucket_record(home).await? else { return Ok(None) };
        let mut page = Page::without_rows(home.owner, position.continued_at(end.as_deref()));
        let kind = LostKind::KeyRange { to: end };
        page.gap = Some(LostContent { bucket: record.name, name: position.name.clone(), kind, bytes: 0 });
        Ok(Some(page))
    }

    /// Returns a page that skips the gap if the name is in no range and in no parcel. A recovery without a majority can
    /// leave such a gap, which must not hide the other losses.
    async fn skip_lost_names(&self, position: &NamePosition) -> Result<Option<Page>> {
        let map = self.metadata.range_map(position.home).await?;
        let Some(all) = self.metadata.read_ranges(position.home, |_, _, _| Ok(())).await? else { return Ok(None) };
        let is_at_rest = map.as_ref().is_some_and(|map| map.moves.is_empty())
            && self.metadata.range_map(position.home).await? == map;
        let held: Vec<NameRange> = all.ranges.iter().filter_map(InRange::names).collect();
        if !is_at_rest || held.iter().any(|names| names.contains(&position.name)) {
            return Ok(None);
        }
        let end = held.into_iter().map(|names| names.from).filter(|from| *from > position.name).min();
        let mut page = Page::without_rows(position.home.owner, position.continued_at(end.as_deref()));
        // The walk meets the same gap again among the versions.
        if position.version.is_none() {
            page.gap = all.ranges.first().map(|home| LostContent {
                bucket: home.bucket.name.clone(),
                name: position.name.clone(),
                kind: LostKind::KeyRange { to: end },
                bytes: 0,
            });
        }
        Ok(Some(page))
    }

    /// Returns those blobs that may be referenced. Only the key in a blob's ID knows that, because it counts its loans.
    async fn still_referenced(&self, blobs: BTreeSet<BlobId>) -> Result<BTreeSet<BlobId>> {
        let mut by_key = BTreeMap::<OwnerKey, Vec<BlobId>>::new();
        for blob in blobs {
            by_key.entry(blob.owner()).or_default().push(blob);
        }
        let mut referenced = BTreeSet::new();
        for (owner, blobs) in by_key {
            if !self.metadata.reaches_owner(owner) {
                referenced.extend(blobs);
                continue;
            }
            let read = move |view: &dyn MetadataView| {
                let mut found = Vec::new();
                for blob in &blobs {
                    if upload::query::blob_is_referenced(view, *blob)? {
                        found.push(*blob);
                    }
                }
                Ok(found)
            };
            referenced.extend(self.metadata.read(Route::Owner(owner), read).await?);
        }
        Ok(referenced)
    }

    async fn unreadable(&self, blobs: BTreeSet<SizedBlob>) -> Result<BTreeSet<BlobId>> {
        let (skipped, stored): (Vec<_>, Vec<_>) =
            blobs.into_iter().partition(|(blob, ..)| intact::is_missing_from_backup(*blob));
        let mut unreadable: BTreeSet<BlobId> = skipped.into_iter().map(|(blob, ..)| blob).collect();
        let layout = |&(blob, bytes, chunk_bytes): &SizedBlob| BlobLayout::for_body(blob, bytes, chunk_bytes).check();
        let (remote, stored): (Vec<_>, Vec<_>) =
            stored.into_iter().partition(|(blob, ..)| TierId::from_remote_blob(*blob).is_some());
        let remote: Vec<BlobLayout> = remote.iter().map(layout).collect::<Result<_>>()?;
        unreadable.extend(self.data.remote_blobs().unreadable(remote).await);
        let layouts: Vec<BlobLayout> = stored.iter().map(layout).collect::<Result<_>>()?;
        let availability = self.data.holdings().availability(&layouts).await?;
        for (sized @ (blob, ..), availability) in stored.into_iter().zip(availability) {
            let is_readable = match availability {
                BlobAvailability::Whole => true,
                BlobAvailability::TooLittle => false,
                BlobAvailability::Scattered => self.read_through(sized).await.is_ok(),
            };
            unreadable.extend((!is_readable).then_some(blob));
        }
        Ok(unreadable)
    }

    /// Reads all stored bytes of a blob, and discards them.
    async fn read_through(&self, (blob, bytes, chunk_bytes): SizedBlob) -> Result<()> {
        let layout = BlobLayout::for_body(blob, bytes, chunk_bytes).check()?;
        let pieces = self.data.read_stored(blob, bytes, chunk_bytes, 0..layout.bytes);
        pieces.try_for_each(|_| std::future::ready(Ok(()))).await
    }

    /// Runs one step of giving up the data that only the `lost` nodes had. Returns where the next step begins, or
    /// `None` after the last.
    pub async fn declare(&self, lost: &[NodeId], position: Option<Position>) -> Result<Option<Position>> {
        self.check_level().await?;
        let placement = self.placement(lost).await?;
        let has_no_redundancy = |volume: &&VolumeRecord| {
            volume.data_shards > 0 && surviving_holders(volume, lost) <= volume.data_shards.into()
        };
        let survivors = placement.volumes.values().filter(has_no_redundancy).flat_map(VolumeRecord::nodes);
        let survivors: BTreeSet<NodeId> = survivors.filter(|node| !lost.contains(node)).collect();
        let (first, after) = position.unwrap_or((NodeId(0), None));
        if let Some(node) = survivors.range(first..).next().copied() {
            let after = if node == first { after } else { None };
            let next = self.data.holdings().drop_remnants(node, lost, after).await?;
            return Ok(Some(if next.is_some() { (node, next) } else { (NodeId(node.0 + 1), None) }));
        }
        for _ in 0..ROUNDS_MAX {
            let placement = self.placement(lost).await?;
            let is_up = |node: NodeId| self.data.holdings().is_up(node);
            let changes =
                placement.volumes.values().filter_map(|volume| replace_lost_holder(&placement, volume, lost, is_up));
            let changes: Vec<[SystemChange; 2]> = changes.collect::<Result<_>>()?;
            if changes.is_empty() {
                return Ok(None);
            }
            for [set_target, join_placement] in changes {
                let _is_done = self.commit(set_target).await? && self.commit(join_placement).await?;
            }
        }
        Err(Error::new(ErrorKind::Unavailable, "the volumes keep changing: repeat the command"))
    }

    /// Returns the current placement. Fails if one of the `lost` nodes is unknown or up.
    async fn placement(&self, lost: &[NodeId]) -> Result<Placement> {
        let placement = self.metadata.read(Route::System, |view| Placement::read(view)).await?;
        let placement = placement.ok_or_else(|| Error::new(ErrorKind::Unavailable, "the cluster is being founded"))?;
        for node in lost {
            if !placement.nodes.contains_key(node) {
                return Err(Error::new(ErrorKind::Conflict, format!("there is no disk {}", node.0)));
            }
            if self.data.holdings().is_up(*node) {
                return Err(Error::new(ErrorKind::Conflict, format!("disk {} is up, so it is not lost", node.0)));
            }
        }
        Ok(placement)
    }

    /// Commits a change of a volume. Returns `false` if the volume has changed meanwhile.
    async fn commit(&self, change: SystemChange) -> Result<bool> {
        match self.metadata.commit(Change::System(change)).await? {
            Outcome::Done => Ok(true),
            Outcome::Refused(Refusal::StaleVolume) => Ok(false),
            other => Err(Error::new(ErrorKind::Internal, format!("cannot change a volume: {other:?}"))),
        }
    }

    async fn check_level(&self) -> Result<()> {
        if self.metadata.has_reached_level(LEVEL).await {
            Ok(())
        } else {
            Err(Error::new(ErrorKind::Conflict, "not all machines have run a release that can find lost data"))
        }
    }
}

/// Returns how many copies or shards of a volume are not on lost nodes.
fn surviving_holders(volume: &VolumeRecord, lost: &[NodeId]) -> usize {
    volume.holders.iter().filter(|node| !lost.contains(node)).count()
}

/// Returns the commands that put an empty disk in the place of a lost one, if too few are left for the planner to move the
/// volume. The planner then replaces the others, and spreads the volume over the failure domains.
fn replace_lost_holder(
    placement: &Placement,
    volume: &VolumeRecord,
    lost: &[NodeId],
    is_up: impl Fn(NodeId) -> bool,
) -> Option<Result<[SystemChange; 2]>> {
    let position = volume.holders.iter().position(|node| lost.contains(node))?;
    if surviving_holders(volume, lost) >= usize::from(volume.data_shards.max(1)) {
        return None;
    }
    let is_usable = |record: &&NodeRecord| {
        record.state == NodeState::Active && is_up(record.node) && !volume.holders.contains(&record.node)
    };
    let survivors: Vec<NodeId> = volume.holders.iter().copied().filter(|node| !lost.contains(node)).collect();
    let survivors = placement.locations(&survivors);
    let holders_nearby = |record: &NodeRecord| {
        let in_zone = survivors.iter().filter(|holder| holder.zone == record.zone).count();
        (in_zone, survivors.iter().filter(|holder| holder.host == record.host).count())
    };
    // A disk that was the target for this position may have some of its blobs.
    let was_target = |node: NodeId| match volume.data_shards {
        0 => volume.target.contains(&node),
        _ => volume.target.get(position) == Some(&node),
    };
    let tie_breaker = |node: NodeId| onggi_types::id::mix64(node.0 << 32 | u64::from(volume.volume.0));
    let usable = placement.nodes.values().filter(is_usable);
    let best = usable.min_by_key(|record| (!was_target(record.node), holders_nearby(record), tie_breaker(record.node)));
    let Some(node) = best.map(|record| record.node) else {
        return Some(Err(Error::new(ErrorKind::Conflict, "too few disks are left: add one, and repeat the command")));
    };
    let mut target = volume.holders.clone();
    target[position] = node;
    let target = if volume.data_shards == 0 { vec![node] } else { target };
    let step = volume.step;
    Some(Ok([
        SystemChange::SetVolumeTarget { volume: volume.volume, target, expected_step: step },
        SystemChange::JoinPlacement { volume: volume.volume, node, expected_step: step + 1 },
    ]))
}

/// Returns the next objects and files that have bytes in chunks, and the key after them. It ends at the record of a key
/// range: the objects of all ranges are read by name, where the home has its objects.
fn rows(view: &dyn MetadataView, range: &KeyRange) -> Result<(Vec<Row>, Option<Vec<u8>>)> {
    let mut records = Vec::new();
    view.scan(range.bounds(), &mut |key, value| {
        records.push((key.to_vec(), value.to_vec()));
        let is_message = matches!(key::parse(key), Ok(Key::Owner(_, OwnerTableKey::Message { .. })));
        if records.len() <= PAGE_RECORDS && !is_message { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    let mut rows = Vec::new();
    let mut count = 0;
    for (at, (key, value)) in records.into_iter().enumerate() {
        if at == PAGE_RECORDS || count >= PAGE_BLOBS {
            return Ok((rows, Some(key)));
        }
        let (space, table) = match key::parse(&key)? {
            Key::Bucket(space, table) => (space, table),
            // A key may keep gigabytes of parcels.
            Key::Owner(owner, OwnerTableKey::Message { .. }) => {
                return Ok((rows, Some(OwnerSpace(owner).first_bucket())));
            }
            _ => continue,
        };
        if table == BucketKey::Bucket
            && let Some(range) = BucketRecord::from_bytes(&value)?.range
        {
            let next = if range.home == space.bucket { space.object("") } else { after_versions(space) };
            return Ok((rows, Some(next)));
        }
        // Parts count with the object that they belong to.
        let mut referencing = ReferencingRecord::read(&key, &value)?
            .filter(|referencing| !matches!(referencing, ReferencingRecord::Part(_)));
        let fallback = match &referencing {
            Some(ReferencingRecord::Version(version)) => version.fallback().cloned(),
            _ => None,
        };
        let Some((content, bytes)) = referencing.as_mut().and_then(ReferencingRecord::content) else { continue };
        let fallbacks = fallback.map(|content| blobs_of(view, space.owner, &content, bytes)).transpose()?;
        let fallbacks = fallbacks.into_iter().flatten().chain(std::iter::repeat(None));
        let blobs = blobs_of(view, space.owner, content, bytes)?.into_iter().zip(fallbacks);
        let pieces: Vec<Piece> = blobs.filter_map(|(blob, fallback)| Some(Piece { blob: blob?, fallback })).collect();
        count += pieces.len();
        rows.push(Row { key, value, pieces });
    }
    Ok((rows, None))
}

/// Returns the blob of a content, or that of each of its parts. It is `None` if the bytes are not in chunks.
fn blobs_of(view: &dyn MetadataView, owner: OwnerKey, content: &Content, bytes: u64) -> Result<Vec<Option<SizedBlob>>> {
    let &Content::Parts { bucket, upload } = content else { return Ok(vec![in_chunks(content, bytes)]) };
    let parts = upload::query::parts(view, owner, bucket, upload, 0, usize::MAX)?;
    Ok(parts.iter().map(|part| in_chunks(&part.content, part.bytes)).collect())
}

fn in_chunks(content: &Content, bytes: u64) -> Option<SizedBlob> {
    let &Content::Blob { blob, chunk_bytes, compression, .. } = content else { return None };
    Some((blob, Compression::body_bytes(compression, bytes), chunk_bytes))
}

/// Returns the bucket, name and kind of a lost record, or `None` if its bucket was dropped.
fn describe(view: &dyn MetadataView, row: &Row, known_bucket: Option<&str>) -> Result<Option<LostContent>> {
    let (Key::Bucket(space, key), Some(mut referencing)) =
        (key::parse(&row.key)?, ReferencingRecord::read(&row.key, &row.value)?)
    else {
        return Ok(None);
    };
    let bucket = match known_bucket {
        Some(name) => Some(name.to_owned()),
        None => bucket::query::bucket_by_id(view, space.owner, space.bucket)?.map(|bucket| bucket.name),
    };
    let Some(bucket) = bucket else { return Ok(None) };
    let bytes = referencing.content().map_or(0, |(_, bytes)| bytes);
    // Below a folder in the trash, only the name is known.
    let in_folder = |parent: EntryId, name: String, kind| -> Result<(String, LostKind)> {
        let route = tree::route_of(view, TreeSpace(space), parent)?;
        Ok(route.map_or((name.clone(), LostKind::InTrash), |route| (format!("{}/{name}", route.path()), kind)))
    };
    let (name, kind) = match (key, referencing) {
        (BucketKey::Object { key }, _) => (key, LostKind::Object),
        (BucketKey::Version { key, .. }, ReferencingRecord::Version(record)) => {
            (key, LostKind::OlderVersion(record.id_text()))
        }
        (_, ReferencingRecord::Trash(item)) => (item.path, LostKind::InTrash),
        (BucketKey::Tree(TreeKey::Entry { parent, name }), _) => in_folder(parent, name, LostKind::File)?,
        (BucketKey::Tree(TreeKey::Revision { entry, .. }), _) => {
            match tree::find_anywhere(view, TreeSpace(space), entry)? {
                Some((_, PlaceRecord::Live { parent, name })) => in_folder(parent, name.name, LostKind::OlderRevision)?,
                Some((_, PlaceRecord::Trashed { seq })) => {
                    let item = tree::trash_item(view, TreeSpace(space), seq)?;
                    (item.map(|item| item.path).unwrap_or_default(), LostKind::InTrash)
                }
                None => return Ok(None),
            }
        }
        _ => return Ok(None),
    };
    Ok(Some(LostContent { bucket, name, kind, bytes }))
}
