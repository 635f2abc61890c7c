//! Reads all rows of all groups, and checks what must hold after every command: the invariants of
//! docs/internals/key-ranges.md, and that counters, queue counts and reference counts are exact.
//! It returns the rows of each name in a form that does not depend on the range that has them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use onggi_types::format::Record;

use super::groups::{Groups, SIBLING, START_MS};
use crate::bucket::{self, Counters};
use crate::bucket_range::message::{Message, MessageRecord};
use crate::bucket_range::{NameRange, query};
use crate::contents::ReferencingRecord;
use crate::id::{BlobId, BucketId, OwnerKey, UploadId, VersionId};
use crate::key::{self, BucketKey, BucketSpace, Key, OwnerSpace, OwnerTableKey, Referent, ReplicationKey};
use crate::membership::RangeRecord;
use crate::notification::{EventCounts, EventRecord};
use crate::object::alias::VersionAlias;
use crate::object::external::{self, ExternalBodyRecord, ExternalTotals};
use crate::object::{Content, Pairs, ReferenceRecord, RenameRecord, VersionKind, VersionRecord, saving};
use crate::outcome::ObjectWritten;
use crate::replication::{
    Absence, AbsentVersionRecord, DeadLetterRecord, DestinationId, OutboxCounts, OutboxRecord, ReplicaTags,
    Replication, ReplicationState,
};
use crate::test_group::owner;
use crate::upload::{self, CompletedUploadRecord, PartRecord, UploadRecord};
use crate::view::MetadataView;

/// An object name in one of the two buckets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Name {
    Main(String),
    Sibling(String),
}

impl Name {
    fn new(is_sibling: bool, name: String) -> Self {
        if is_sibling { Self::Sibling(name) } else { Self::Main(name) }
    }

    pub(super) fn from_event(event: &EventRecord) -> Self {
        Self::new(event.bucket == "sibling", event.key.clone())
    }
}

/// What a client would read. The tests give each blob its own creation time, which identifies it under any key.
#[derive(Debug, PartialEq)]
pub(super) enum Body {
    Inline { payload: Bytes, encrypted_as: Option<u64> },
    Parts(Vec<(PartRecord, Body)>),
    Other(Content),
}

#[derive(Debug, PartialEq)]
pub(super) enum Row {
    Object(VersionRecord, Option<Body>),
    Version(VersionRecord, Option<Body>),
    NullVersion(VersionId),
    LatestMarker(VersionId),
    Alias(VersionAlias, VersionId),
    Upload(UploadRecord, Body),
    CompletedUpload(UploadId, CompletedUploadRecord),
    Rename(String, RenameRecord),
    Absent(VersionId, Absence),
}

/// A version, or its changed tags, that a destination lacks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Unsent {
    pub(super) destination: DestinationId,
    pub(super) name: String,
    pub(super) version: VersionId,
    pub(super) tags: Option<Pairs>,
}

impl Unsent {
    pub(super) fn new(destination: DestinationId, row: OutboxRecord) -> Self {
        Self { destination, name: row.key, version: plain_id(row.version), tags: row.tags.map(|tags| tags.tags) }
    }
}

/// Removes the clock, which differs between groups. The tests give each version of a name its own random number.
pub(super) fn plain_id(version: VersionId) -> VersionId {
    VersionId::new(0, version.random())
}

pub(super) fn plain_written(written: ObjectWritten) -> ObjectWritten {
    ObjectWritten { version: plain_id(written.version), modified_ms: 0, ..written }
}

pub(super) fn plain_event(event: EventRecord) -> EventRecord {
    EventRecord { time_ms: 0, first_clock: None, version: event.version.map(plain_id), ..event }
}

/// Removes all that depends on clocks, on the sender of replicas, and on where the bytes are.
pub(super) fn plain_version(mut version: VersionRecord) -> VersionRecord {
    if let VersionKind::Object(object) = &mut version.kind {
        object.content = Content::Empty;
    }
    if let Some(retention) = &mut version.lock.retention {
        retention.until_s = retention.until_s.saturating_sub(START_MS / 1000) / 3600;
    }
    if let Some(origin) = &mut version.options.origin {
        origin.modified_ms = 0;
    }
    let state = match version.replication.state {
        ReplicationState::Replica { .. } => ReplicationState::Replica { arrived_ms: 0 },
        ReplicationState::None | ReplicationState::Sent { .. } => ReplicationState::None,
    };
    let replication = Replication { state, tags_clock: 0 };
    VersionRecord { version: plain_id(version.version), modified_ms: 0, replication, ..version }
}

#[derive(Default)]
pub(super) struct Rows {
    pub(super) by_name: BTreeMap<Name, Vec<Row>>,
    /// The waiting events of each name, oldest first.
    pub(super) events: BTreeMap<Name, Vec<EventRecord>>,
    /// The outbox rows and dead letters.
    pub(super) unsent: BTreeSet<Unsent>,
    /// The names whose last parcel is on its way.
    parcels: Vec<NameRange>,
    references: BTreeMap<(OwnerKey, BlobId), ReferenceRecord>,
    /// How many records, borrowers and returned loans the count of each key must include.
    holders: BTreeMap<(OwnerKey, BlobId), u64>,
    /// How many of the holders are records of the key itself.
    own_records: BTreeMap<(OwnerKey, BlobId), u64>,
    /// How often each blob is on its way, lent by any key.
    in_transit: BTreeMap<BlobId, u64>,
    /// The bytes that compression saves in each blob.
    savings: BTreeMap<BlobId, u64>,
}

/// What the rows of one key add up to.
#[derive(Default)]
struct Sums {
    counters: BTreeMap<BucketId, Counters>,
    events: BTreeMap<String, u64>,
    outboxes: BTreeMap<(BucketId, DestinationId), OutboxCounts>,
    /// The outbox rows and the dead letters of each version.
    queued: BTreeMap<(String, VersionId), (u32, u32)>,
    locks: u32,
    payloads: BTreeMap<BlobId, u64>,
    manifests: BTreeMap<UploadId, u64>,
    external_rows: BTreeMap<Vec<u8>, ExternalBodyRecord>,
}

/// What one key has stored about its rows.
#[derive(Default)]
struct Stored {
    references: BTreeMap<Referent, u64>,
    events: BTreeMap<String, u64>,
    outboxes: BTreeMap<(BucketId, DestinationId), OutboxCounts>,
    queued: BTreeMap<(String, VersionId), (u32, u32)>,
    manifests: BTreeSet<UploadId>,
    uploads: BTreeSet<UploadId>,
    uploads_with_parts: BTreeSet<UploadId>,
    external_rows: BTreeMap<Vec<u8>, ExternalBodyRecord>,
}

/// The scan of one owner key.
struct KeyScan<'a> {
    groups: &'a Groups,
    key: OwnerKey,
    rows: &'a mut Rows,
    /// The names of each bucket or range that exists.
    buckets: BTreeMap<BucketId, Option<NameRange>>,
    sums: Sums,
    stored: Stored,
}

impl Rows {
    pub(super) fn check(groups: &Groups) -> Self {
        let mut rows = Self::default();
        let mut payloads = BTreeSet::new();
        for key in groups.keys() {
            let view = groups.view(key);
            let records = bucket::query::buckets(view, key, "", None, usize::MAX).unwrap().into_iter();
            let buckets = records.map(|each| (each.id, each.range.map_or(Some(NameRange::ALL), |range| range.names)));
            let buckets = buckets.collect();
            let mut scan =
                KeyScan { groups, key, rows: &mut rows, buckets, sums: Sums::default(), stored: Stored::default() };
            let mut visit = |row_key: &[u8], value: &[u8]| {
                scan.add(row_key, value);
                ControlFlow::Continue(())
            };
            view.scan(OwnerSpace(key).all().bounds(), &mut visit).unwrap();
            scan.check_counts();
            scan.check_contents();
            payloads.extend(scan.sums.payloads.into_keys());
        }
        let stored_payloads: BTreeSet<BlobId> = groups.all().flat_map(|group| group.inline.keys().copied()).collect();
        assert_eq!(stored_payloads, payloads, "inline payloads, and references to them");
        rows.check_loans(groups);
        check_totals(groups);
        if groups.bucket(groups.home).is_some() {
            rows.check_names(groups);
        }
        rows
    }

    /// Returns the creation times of the chunked blobs that have a reference.
    pub(super) fn referenced_blobs(&self) -> BTreeSet<u64> {
        self.references.keys().map(|(_, blob)| blob.created_ms()).collect()
    }

    pub(super) fn has_loan_chain(&self) -> bool {
        let is_lent_on = |((_, blob), reference): (&(OwnerKey, BlobId), &ReferenceRecord)| {
            reference.lender.is_some_and(|lender| lender != blob.owner())
        };
        self.references.iter().any(is_lent_on)
    }

    fn check_names(&self, groups: &Groups) {
        let ranges = groups.ranges();
        let held = ranges.iter().filter_map(|(_, names)| names.as_ref());
        let partial: Vec<NameRange> = groups.partial_moves().into_iter().map(|(_, names)| names).collect();
        let all = held.chain(&self.parcels).chain(&partial);
        assert!(NameRange::cover_all(all), "{ranges:?}, {partial:?} and the parcels {:?}", self.parcels);
        let map = groups.map();
        for (position, mapped) in map.ranges.iter().enumerate().filter(|(_, mapped)| !map.is_moving(mapped.id)) {
            let space = groups.home.sibling(mapped.id);
            assert!(ranges.contains(&(space, Some(map.names(position)))), "{map:?} differs from {ranges:?}");
            assert_eq!(groups.range(space).and_then(|range| range.moving), None);
            assert_eq!(groups.range(space).and_then(|range| range.partial), None);
        }
        for key in groups.keys().into_iter().filter(|key| ranges.iter().all(|(space, _)| space.owner != *key)) {
            let unmapped = bucket::query::bucket(groups.view(key), key, "main").unwrap();
            assert_eq!(unmapped, None, "a range is missing in the map");
        }
    }

    fn check_loans(&self, groups: &Groups) {
        let mut unexplained = BTreeMap::<BlobId, u64>::new();
        for (at @ (key, blob), reference) in &self.references {
            assert_eq!(reference.lender.is_none(), *key == blob.owner(), "the lender of {at:?}");
            let own_records = self.own_records.get(at).copied().unwrap_or(0);
            assert_eq!(reference.count, own_records + reference.lent, "the loans of {at:?}");
            let holders = self.holders.get(at).copied().unwrap_or(0);
            assert!(reference.count >= holders.max(1), "{at:?} has {holders} holders, but {reference:?}");
            if reference.count > holders {
                *unexplained.entry(*blob).or_default() += reference.count - holders;
            }
        }
        assert_eq!(unexplained, self.in_transit, "references without a holder, and blobs in messages");
        for at in self.holders.keys() {
            assert!(self.references.contains_key(at), "{at:?} has holders, but no count");
        }
        let freed: Vec<BlobId> = groups.all().flat_map(|group| group.freed.iter().copied()).collect();
        let distinct: BTreeSet<BlobId> = freed.iter().copied().collect();
        assert_eq!(distinct.len(), freed.len(), "a blob is freed twice");
        for (_, blob) in self.references.keys() {
            assert!(!distinct.contains(blob), "{blob:?} is freed, but still referenced");
            let is_kept = upload::query::blob_is_referenced(groups.view(blob.owner()), *blob).unwrap();
            assert!(is_kept, "the sweep would free {blob:?}");
        }
        for key in groups.keys() {
            let own = self.savings.iter().filter(|(blob, _)| blob.owner() == key);
            let saved_bytes = saving::saved_bytes(groups.view(key), &[key]).unwrap();
            assert_eq!(saved_bytes, own.map(|(_, bytes)| bytes).sum::<u64>(), "the saving of {key:?}");
        }
    }

    fn note_saving(&mut self, content: &Content, bytes: u64) {
        if let Content::Blob { blob, compression: Some(compression), .. } = content {
            self.savings.insert(*blob, compression.saved_bytes(bytes));
        }
    }
}

/// Checks the bytes that each group counts against the user's quota.
fn check_totals(groups: &Groups) {
    for keys in groups.keys().chunks(2) {
        let view = groups.view(keys[0]);
        let sum: u64 = keys.iter().map(|key| bucket::query::owner_totals(view, *key).unwrap().bytes).sum();
        let range = RangeRecord { first: keys[0], last: OwnerKey(keys[0].0 + 1) };
        assert_eq!(bucket::quota::bytes_in(view, owner(), range).unwrap(), sum, "the total from {:?} on", keys[0]);
    }
}

impl KeyScan<'_> {
    fn add(&mut self, row_key: &[u8], value: &[u8]) {
        match key::parse(row_key).unwrap() {
            Key::Owner(_, OwnerTableKey::Reference(referent)) => {
                self.add_reference(referent, ReferenceRecord::from_bytes(value).unwrap());
            }
            Key::Owner(_, OwnerTableKey::Message { to, number })
                if number > query::link(self.groups.view(to), to, self.key).unwrap().received =>
            {
                self.add_message(to, MessageRecord::from_bytes(value).unwrap());
            }
            Key::Owner(_, OwnerTableKey::Event { target, .. }) => {
                *self.sums.events.entry(target).or_default() += 1;
                let event = EventRecord::from_bytes(value).unwrap();
                if event.bucket == "main" && self.groups.bucket(self.groups.home).is_some() {
                    let range = self.buckets.keys().find(|id| **id != SIBLING);
                    self.check_held(*range.expect("an event is outside of all ranges"), &event.key);
                }
                self.rows.events.entry(Name::from_event(&event)).or_default().push(plain_event(event));
            }
            Key::Owner(_, OwnerTableKey::EventCounts { target }) => {
                let counts = EventCounts::from_bytes(value).unwrap();
                assert_eq!(counts.dropped, 0);
                self.stored.events.insert(target, counts.waiting);
            }
            Key::Bucket(space, table) => {
                self.add_bytes(&table, row_key, value);
                if self.buckets.contains_key(&space.bucket) {
                    self.add_to_bucket(space, table, value);
                } else {
                    let is_dropped = self.groups.view(self.key).get(&space.dropped()).unwrap().is_some();
                    let may_be_shared = matches!(table, BucketKey::Part { .. } | BucketKey::Manifest { .. });
                    assert!(is_dropped || may_be_shared, "{space:?} is gone, but has {table:?}");
                }
            }
            _ => {}
        }
    }

    fn add_reference(&mut self, referent: Referent, reference: ReferenceRecord) {
        match referent {
            Referent::Blob(blob) if !self.groups.group(self.key).inline.contains_key(&blob) => {
                if let Some(lender) = reference.lender {
                    *self.rows.holders.entry((lender, blob)).or_default() += 1;
                }
                self.rows.references.insert((self.key, blob), reference);
            }
            _ => drop(self.stored.references.insert(referent, reference.count)),
        }
    }

    fn add_message(&mut self, to: OwnerKey, mut record: MessageRecord) {
        let is_returned = matches!(record.message, Message::Loans(_));
        if let Message::Parcel(parcel) = &record.message
            && !parcel.has_more
        {
            self.rows.parcels.push(parcel.names.clone());
        }
        for (content, bytes) in record.blobs_mut() {
            let Content::Blob { blob, .. } = *content else { panic!("{content:?}") };
            self.rows.note_saving(content, bytes);
            if is_returned {
                *self.rows.holders.entry((to, blob)).or_default() += 1;
            } else {
                *self.rows.in_transit.entry(blob).or_default() += 1;
            }
        }
    }

    /// Notes the bytes that a row references, also in a bucket that was dropped.
    fn add_bytes(&mut self, table: &BucketKey, row_key: &[u8], value: &[u8]) {
        match table {
            BucketKey::Manifest { upload } => drop(self.stored.manifests.insert(*upload)),
            BucketKey::Upload { upload, .. } => drop(self.stored.uploads.insert(*upload)),
            BucketKey::Part { upload, .. } => drop(self.stored.uploads_with_parts.insert(*upload)),
            BucketKey::ExternalBody { .. } => {
                self.stored.external_rows.insert(row_key.to_vec(), ExternalBodyRecord::from_bytes(value).unwrap());
            }
            _ => {}
        }
        let Some(mut record) = ReferencingRecord::read(row_key, value).unwrap() else { return };
        for (content, bytes) in record.contents() {
            self.add_content(content.clone(), bytes);
        }
    }

    fn add_content(&mut self, content: Content, bytes: u64) {
        self.rows.note_saving(&content, bytes);
        match content {
            Content::Empty => {}
            Content::Inline { blob, .. } => {
                assert_eq!(blob.owner(), self.key, "a payload would not move with its key");
                *self.sums.payloads.entry(blob).or_default() += 1;
            }
            Content::Blob { blob, .. } => {
                *self.rows.holders.entry((self.key, blob)).or_default() += 1;
                *self.rows.own_records.entry((self.key, blob)).or_default() += 1;
            }
            Content::Parts { upload, .. } => *self.sums.manifests.entry(upload).or_default() += 1,
            Content::External { body } => {
                let row = body.row(bytes);
                self.sums.external_rows.insert(body.id.row_key(self.key), row);
            }
        }
    }

    fn add_to_bucket(&mut self, space: BucketSpace, table: BucketKey, value: &[u8]) {
        let id = || plain_id(VersionId::from_bytes(value).unwrap());
        let (name, row) = match table {
            BucketKey::Object { key } => {
                self.sums.counters.entry(space.bucket).or_default().objects += 1;
                let (version, body) = self.read_version(space, &key, value);
                (key, Row::Object(version, body))
            }
            BucketKey::Version { key, .. } => {
                let (version, body) = self.read_version(space, &key, value);
                (key, Row::Version(version, body))
            }
            BucketKey::NullVersion { key } => (key, Row::NullVersion(id())),
            BucketKey::LatestMarker { key } => (key, Row::LatestMarker(id())),
            BucketKey::Alias { key, alias } => (key, Row::Alias(alias, id())),
            BucketKey::Upload { key, upload } => {
                let parts = self.read_parts(space.bucket, upload);
                let counters = self.sums.counters.entry(space.bucket).or_default();
                counters.uploads += 1;
                counters.bytes += parts.iter().map(|(part, _)| part.bytes).sum::<u64>();
                let record = UploadRecord { initiated_ms: 0, ..UploadRecord::from_bytes(value).unwrap() };
                (key, Row::Upload(record, Body::Parts(parts)))
            }
            BucketKey::CompletedUpload { upload } => {
                let record = CompletedUploadRecord::from_bytes(value).unwrap();
                let record = CompletedUploadRecord { completed_ms: 0, version: plain_id(record.version), ..record };
                (record.key.clone(), Row::CompletedUpload(upload, record))
            }
            BucketKey::Rename { token } => {
                let record = RenameRecord::from_bytes(value).unwrap();
                let record = RenameRecord { renamed_ms: 0, written: plain_written(record.written), ..record };
                (record.source.clone().unwrap(), Row::Rename(token, record))
            }
            BucketKey::Replication(ReplicationKey::AbsentVersion(version)) => {
                let record = AbsentVersionRecord::from_bytes(value).unwrap();
                let why = match record.why {
                    Absence::TagsFirst(tags) => Absence::TagsFirst(ReplicaTags { clock: 0, ..tags }),
                    Absence::Removed => Absence::Removed,
                };
                (record.key.unwrap(), Row::Absent(version, why))
            }
            BucketKey::Replication(table) => return self.add_to_outbox(space.bucket, &table, value),
            BucketKey::NameLock { key } => {
                self.sums.locks += 1;
                return self.check_held(space.bucket, &key);
            }
            BucketKey::NameIndex { .. } => {
                return assert!(self.groups.range(space).unwrap().moving.is_some(), "an index outlives its move");
            }
            _ => return,
        };
        self.check_held(space.bucket, &name);
        self.rows.by_name.entry(Name::new(space.bucket == SIBLING, name)).or_default().push(row);
    }

    fn add_to_outbox(&mut self, bucket: BucketId, table: &ReplicationKey, value: &[u8]) {
        let (destination, row, is_dead) = match *table {
            ReplicationKey::Outbox { destination, .. } => {
                (destination, OutboxRecord::from_bytes(value).unwrap(), false)
            }
            ReplicationKey::DeadLetter { destination, .. } => {
                (destination, DeadLetterRecord::from_bytes(value).unwrap().row, true)
            }
            ReplicationKey::Counts(destination) => {
                let counts = OutboxCounts { rows_max: 0, ..OutboxCounts::from_bytes(value).unwrap() };
                self.stored.outboxes.insert((bucket, destination), counts);
                return;
            }
            _ => return,
        };
        self.check_held(bucket, &row.key);
        let counts = self.sums.outboxes.entry((bucket, destination)).or_default();
        let (rows, dead_letters) = self.sums.queued.entry((row.key.clone(), row.version)).or_default();
        if is_dead {
            counts.dead_letters += 1;
            *dead_letters += 1;
        } else {
            counts.rows += 1;
            counts.bytes += row.bytes;
            *rows += 1;
        }
        self.rows.unsent.insert(Unsent::new(destination, row));
    }

    fn check_held(&self, bucket: BucketId, name: &str) {
        let names = &self.buckets[&bucket];
        let is_held = names.as_ref().is_some_and(|names| names.contains(name));
        assert!(is_held || self.is_partial(bucket, name), "{bucket:?} {names:?} has a row of {name:?}");
    }

    fn is_partial(&self, bucket: BucketId, name: &str) -> bool {
        query::is_partial(&self.groups.bucket(BucketSpace::new(self.key, bucket)).unwrap(), name)
    }

    fn read_version(&mut self, space: BucketSpace, name: &str, value: &[u8]) -> (VersionRecord, Option<Body>) {
        let version = VersionRecord::from_bytes(value).unwrap();
        let queued = match version.replication.state {
            ReplicationState::Sent { rows, dead_letters, .. } => Some((rows, dead_letters)),
            ReplicationState::None => Some((0, 0)),
            ReplicationState::Replica { .. } => None,
        };
        // The queued rows of a partial name may be in the other range.
        if let Some(queued) = queued
            && !self.is_partial(space.bucket, name)
        {
            self.stored.queued.insert((name.to_owned(), version.version), queued);
        }
        let counters = self.sums.counters.entry(space.bucket).or_default();
        let body = match &version.kind {
            VersionKind::DeleteMarker => {
                counters.delete_markers += 1;
                None
            }
            VersionKind::Object(object) => {
                counters.versions += 1;
                counters.bytes += object.bytes;
                Some(self.read_body(object.content.clone()))
            }
        };
        (plain_version(version), body)
    }

    fn read_body(&self, mut content: Content) -> Body {
        match &mut content {
            Content::Empty => {}
            Content::Inline { blob, written_as } => {
                let payload = self.groups.group(self.key).inline[&*blob].clone();
                let encrypted_as = blob.is_encrypted().then(|| written_as.unwrap_or(*blob).created_ms());
                return Body::Inline { payload, encrypted_as };
            }
            Content::Blob { blob, .. } => *blob = BlobId::new(owner(), blob.created_ms(), 0),
            Content::Parts { bucket, upload } => {
                let parts = self.read_parts(*bucket, *upload);
                let manifest = upload::query::manifest(self.groups.view(self.key), self.key, *bucket, *upload);
                let sizes: Vec<(u16, u64)> = parts.iter().map(|(part, _)| (part.number, part.bytes)).collect();
                assert_eq!(manifest.unwrap().unwrap().parts, sizes);
                return Body::Parts(parts);
            }
            Content::External { body } => body.id.bucket = BucketId(0),
        }
        Body::Other(content)
    }

    fn read_parts(&self, bucket: BucketId, upload: UploadId) -> Vec<(PartRecord, Body)> {
        let parts = upload::query::parts(self.groups.view(self.key), self.key, bucket, upload, 0, usize::MAX).unwrap();
        let with_body = |part: PartRecord| {
            let body = self.read_body(part.content.clone());
            (PartRecord { modified_ms: 0, content: Content::Empty, ..part }, body)
        };
        parts.into_iter().map(with_body).collect()
    }

    fn check_counts(&self) {
        let Self { groups, key, sums, stored, .. } = self;
        let view = groups.view(*key);
        let mut totals = Counters::default();
        let mut locked_names = 0;
        for bucket in self.buckets.keys() {
            let counters = bucket::query::counters(view, *key, *bucket).unwrap();
            assert_eq!(counters, sums.counters.get(bucket).copied().unwrap_or_default(), "counters of {bucket:?}");
            totals.objects += counters.objects;
            totals.versions += counters.versions;
            totals.delete_markers += counters.delete_markers;
            totals.uploads += counters.uploads;
            totals.bytes += counters.bytes;
            locked_names += groups.range(BucketSpace::new(*key, *bucket)).map_or(0, |range| range.locked_names);
        }
        assert_eq!(bucket::query::owner_totals(view, *key).unwrap(), totals, "totals of {key:?}");
        assert_eq!(locked_names, sums.locks, "locked names of {key:?}");
        assert_eq!(stored.events, sums.events, "event counts of {key:?}");
        assert_eq!(stored.outboxes, sums.outboxes, "outbox counts of {key:?}");
        for (version, queued) in &stored.queued {
            assert_eq!(*queued, sums.queued.get(version).copied().unwrap_or_default(), "queued rows of {version:?}");
        }
    }

    fn check_contents(&self) {
        let Self { groups, key, sums, stored, .. } = self;
        let shared_payloads = sums.payloads.iter().filter(|(_, count)| **count > 1);
        let mut references: BTreeMap<Referent, u64> =
            shared_payloads.map(|(blob, count)| (Referent::Blob(*blob), *count)).collect();
        references.extend(sums.manifests.iter().map(|(upload, count)| (Referent::Upload(*upload), *count)));
        assert_eq!(stored.references, references, "reference counts of payloads and manifests of {key:?}");
        assert_eq!(stored.manifests, sums.manifests.keys().copied().collect(), "manifests of {key:?}");
        assert!(stored.uploads_with_parts.is_subset(&(&stored.manifests | &stored.uploads)), "parts of {key:?}");
        assert_eq!(stored.external_rows, sums.external_rows, "external bodies of {key:?}");
        let totals = sums.external_rows.values().map(ExternalTotals::from);
        let totals = totals.fold(ExternalTotals::default(), ExternalTotals::plus);
        assert_eq!(external::query::totals(groups.view(*key), *key).unwrap(), totals);
    }
}
