//! A test group keeps one group's records in memory, as a state machine would. It also checks that counters, references
//! and the locations of versions match the records.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use onggi_types::format::{Level, Record};

use crate::apply::{Applier, Write};
use crate::bucket::{ClearBucket, Counters, OwnerRecord};
use crate::command::effects::{Quota, Regions};
use crate::command::{Change, Command};
use crate::contents::ReferencingRecord;
use crate::error::Result;
use crate::id::{BlobId, BucketId, GroupId, NodeId, OwnerKey, RequestId, UploadId, UserId, VersionId};
use crate::key::table::References;
use crate::key::{self, BucketKey, BucketSpace, Key, OwnerTableKey, Referent, ReplicationKey};
use crate::membership::groups::VoterSets;
use crate::object::alias::VersionAlias;
use crate::object::command::NewContent;
use crate::object::{Compression, Content, ReferenceRecord, VersionKind, VersionRecord, saving};
use crate::outcome::Outcome;
use crate::owner_change::OwnerChange;
use crate::region::accounts::concerns_accounts;
use crate::system_change::SystemChange;
use crate::tier::dependents::{TierCount, TierCountsRecord};
use crate::tree::tree_check::TreeRecords;
use crate::upload::{ManifestRecord, PartRecord, UploadRecord};
use crate::view::{MemoryView, MetadataView, Overlay, Visit, record};

pub(super) const GROUP: GroupId = GroupId(1);

pub(super) fn owner() -> OwnerKey {
    UserId::ROOT.owner_key()
}

/// Returns the voters of a group on a single node.
pub(super) fn voters() -> VoterSets {
    VoterSets::new([vec![NodeId(1)]])
}

pub(super) struct TestGroup {
    pub(super) records: MemoryView,
    pub(super) inline: BTreeMap<BlobId, Bytes>,
    pub(super) referenced: Vec<BlobId>,
    pub(super) freed: Vec<BlobId>,
    pub(super) founded: Vec<GroupId>,
    pub(super) time_ms: u64,
    /// Format level at which commands are proposed.
    pub(super) level: Level,
    applier: Applier,
    requests: u64,
}

impl TestGroup {
    pub(super) fn new() -> Self {
        let records = MemoryView::default();
        let applier = Applier::open(&records, GROUP).unwrap();
        Self {
            records,
            inline: BTreeMap::new(),
            referenced: Vec::new(),
            freed: Vec::new(),
            founded: Vec::new(),
            time_ms: 1_000,
            level: Level::FIRST,
            applier,
            requests: 0,
        }
    }

    /// Creates a command with a new request ID, one millisecond after the last one.
    pub(super) fn command(&mut self, change: Change) -> Command {
        self.requests += 1;
        self.time_ms += 1;
        let mut request = [0; 16];
        request[8..].copy_from_slice(&self.requests.to_be_bytes());
        Command::new(RequestId(request), self.time_ms, change)
    }

    pub(super) fn commit(&mut self, change: OwnerChange) -> Outcome {
        let command = self.command(Change::Owner { owner: owner(), change });
        self.apply(&[command]).remove(0)
    }

    pub(super) fn commit_system(&mut self, change: SystemChange) -> Outcome {
        let command = self.command(Change::System(change));
        self.apply(&[command]).remove(0)
    }

    /// Applies a batch: every command sees the writes of those before it, and all are stored together.
    pub(super) fn apply(&mut self, batch: &[Command]) -> Vec<Outcome> {
        let mut overlay = Overlay::new(&self.records);
        let mut outcomes = Vec::new();
        for command in batch {
            let command = Command::decode(&command.encode()).unwrap();
            let applied = if command.change.reads_payloads() {
                let view = WithPayloads { records: &overlay, inline: &self.inline };
                self.applier.apply(&view, &voters(), self.level, &command).unwrap()
            } else {
                self.applier.apply(&overlay, &voters(), self.level, &command).unwrap()
            };
            check_effects(&overlay, &command.change, &applied.writes);
            for write in applied.writes {
                match write {
                    Write::Put { key, value } => overlay.put(key, value),
                    Write::Delete { key } => overlay.delete(key),
                    Write::PutInline { blob, payload } => {
                        assert_eq!(self.inline.insert(blob, payload), None, "payload of {blob:?} is stored twice");
                    }
                    Write::DeleteInline { blob } => {
                        assert!(self.inline.remove(&blob).is_some(), "payload of {blob:?} is deleted twice");
                    }
                    Write::ReferenceBlob { blob, .. } => self.referenced.push(blob),
                    Write::FreeBlob { blob } => self.freed.push(blob),
                    Write::CreateGroup { group } => self.founded.push(group),
                }
            }
            outcomes.push(applied.outcome);
        }
        let changes: Vec<_> = overlay.into_changes().collect();
        for (key, value) in changes {
            match value {
                Some(value) => self.records.put(key, value),
                None => self.records.delete(&key),
            }
        }
        outcomes
    }

    /// Drops a bucket with its contents. Each command deletes at most `limit` rows.
    pub(super) fn drop_bucket(&mut self, bucket: BucketId, limit: u32) {
        assert_eq!(self.commit(OwnerChange::DropBucket { bucket }), Outcome::Done);
        let mut from = Bytes::new();
        loop {
            match self.commit(OwnerChange::ClearBucket(ClearBucket { bucket, from, limit })) {
                Outcome::BucketCleared { next: Some(next) } => from = next,
                Outcome::BucketCleared { next: None } => return,
                outcome => panic!("{outcome:?}"),
            }
        }
    }

    /// Checks that every blob that was ever stored has been freed, and that no record of a bucket is left.
    pub(super) fn check_all_is_gone(&self, blobs: &BTreeSet<BlobId>) {
        self.check(blobs);
        assert_eq!(self.freed.iter().copied().collect::<BTreeSet<_>>(), *blobs);
        assert!(self.inline.is_empty());
        let of_bucket = |key: &[u8]| matches!(key::parse(key).unwrap(), Key::Bucket(..));
        assert!(!self.records.iter().any(|(key, _)| of_bucket(key)));
    }

    /// Returns the content of a blob. Two of three bodies are compressed, if the level allows it.
    pub(super) fn blob_content(&self, blob: BlobId, bytes: u64) -> NewContent {
        if self.level >= Level(4) && !self.requests.is_multiple_of(3) {
            let compression = Compression { plain_prefix_bytes: 0, compressed_bytes: bytes / 3 };
            NewContent::in_volume(blob, bytes, 4 << 20).with_compression(Some(compression))
        } else {
            NewContent::blob(blob, bytes, 4 << 20, vec![NodeId(1)])
        }
    }

    /// Simulates a restart: the remembered requests are read from the records again.
    pub(super) fn reopen(&mut self) {
        self.applier = Applier::open(&self.records, GROUP).unwrap();
    }

    /// Checks the counters and references with a full scan. `blobs` contains every blob that was ever stored.
    pub(super) fn check(&self, blobs: &BTreeSet<BlobId>) {
        let found = Found::scan(&self.records);
        found.check_counters(&self.records);
        found.check_places();
        found.check_queue();
        check_saving(&self.records);
        check_tier_counts(&self.records);
        crate::object::external::tests::check_rows(&self.records);

        let freed: BTreeSet<BlobId> = self.freed.iter().copied().collect();
        assert_eq!(freed.len(), self.freed.len(), "a blob is freed twice");
        let referenced: BTreeSet<BlobId> = found.blobs.keys().copied().collect();
        assert!(referenced.is_disjoint(&freed), "a blob was freed that is still referenced");
        let reported: BTreeSet<BlobId> = self.referenced.iter().copied().collect();
        assert_eq!(reported.len(), self.referenced.len(), "a blob got its first reference twice");
        assert_eq!(reported, *blobs, "a blob got a reference without a `NameBlob`");
        assert_eq!(&referenced | &freed, *blobs, "a blob is neither referenced nor freed");

        let payloads: BTreeSet<BlobId> = self.inline.keys().copied().collect();
        let inline: BTreeSet<BlobId> = found.inline.keys().copied().collect();
        assert_eq!(inline, payloads, "payloads, and references to them");

        let of_blobs = found.blobs.iter().map(|(blob, count)| (Referent::Blob(*blob), *count));
        let of_inline = found.inline.iter().map(|(blob, count)| (Referent::Blob(*blob), *count));
        let of_uploads = found.uploads.iter().map(|(upload, count)| (*upload, *count));
        let expected: BTreeMap<Referent, u64> =
            of_blobs.chain(of_inline.filter(|(_, count)| *count > 1)).chain(of_uploads).collect();
        assert_eq!(found.references, expected, "reference counts, and references in the records");
    }
}

/// Records together with the inline payloads, as the state machine shows them to a command that reads payloads.
struct WithPayloads<'a> {
    records: &'a dyn MetadataView,
    inline: &'a BTreeMap<BlobId, Bytes>,
}

impl MetadataView for WithPayloads<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        match key::payload_of(key) {
            Some(blob) => Ok(self.inline.get(&blob).cloned()),
            None => self.records.get(key),
        }
    }

    fn scan(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
        self.records.scan(range, visit)
    }

    fn scan_reverse(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
        self.records.scan_reverse(range, visit)
    }
}

fn check_saving(records: &MemoryView) {
    let mut by_blob = BTreeMap::new();
    for (key, value) in records.iter() {
        let Some(mut referencing) = ReferencingRecord::read(key, value).unwrap() else { continue };
        for (content, bytes) in referencing.contents() {
            if let Content::Blob { blob, compression: Some(compression), .. } = *content {
                by_blob.insert(blob, compression.saved_bytes(bytes));
            }
        }
    }
    assert_eq!(saving::saved_bytes(records, &[owner()]).unwrap(), by_blob.values().sum::<u64>(), "the saving");
}

fn check_tier_counts(records: &MemoryView) {
    let mut kept = BTreeMap::<BucketSpace, TierCountsRecord>::new();
    let mut counted = BTreeMap::<BucketSpace, TierCountsRecord>::new();
    for (key, value) in records.iter() {
        let Key::Bucket(space, table) = key::parse(key).unwrap() else { continue };
        if table == BucketKey::TierCounts {
            kept.insert(space, TierCountsRecord::from_bytes(value).unwrap());
        } else if let Some(ReferencingRecord::Version(version)) = ReferencingRecord::read(key, value).unwrap()
            && let (Some(tier), VersionKind::Object(object)) = (version.tier(), &version.kind)
        {
            counted.entry(space).or_default().add_count(TierCount { tier, versions: 1, bytes: object.bytes });
        }
    }
    assert_eq!(kept, counted, "the versions in tiers");
}

/// Checks that the effects which a command declares match its writes. `view` is the state before the command.
fn check_effects(view: &dyn MetadataView, change: &Change, writes: &[Write]) {
    let effects = match change {
        Change::System(change) => change.effects(),
        Change::Owner { change, .. } => change.effects(),
        Change::Group { .. } => return,
    };
    for write in writes {
        let (Write::Put { key, .. } | Write::Delete { key }) = write else { continue };
        assert!(effects.regions != Regions::Local || !concerns_accounts(key), "{change:?} changes an account");
        let Write::Put { value, .. } = write else { continue };
        match key::parse(key).unwrap() {
            Key::Bucket(_, BucketKey::Replication(ReplicationKey::Outbox { .. })) => {
                assert_eq!(effects.regions, Regions::Sent, "{change:?} writes to an outbox");
            }
            Key::Owner(_, OwnerTableKey::Owner) if effects.quota == Quota::Free => {
                let before: OwnerRecord = record(view, key).unwrap().unwrap_or_default();
                let after = OwnerRecord::from_bytes(value).unwrap();
                assert!(after.totals.bytes <= before.totals.bytes, "{change:?} adds bytes");
            }
            _ => {}
        }
    }
}

/// Result of a scan of the records.
#[derive(Default)]
struct Found {
    references: BTreeMap<Referent, u64>,
    blobs: BTreeMap<BlobId, u64>,
    inline: BTreeMap<BlobId, u64>,
    uploads: BTreeMap<Referent, u64>,
    counters: BTreeMap<(OwnerKey, u64), Counters>,
    objects: BTreeMap<(u64, String), VersionRecord>,
    others: BTreeMap<(u64, String), Vec<VersionRecord>>,
    nulls: BTreeMap<(u64, String), VersionId>,
    latest_markers: BTreeMap<(u64, String), VersionId>,
    queued: BTreeSet<(u64, u64, String, VersionId)>,
    aliases: BTreeMap<(u64, String, VersionAlias), VersionId>,
    parts: BTreeMap<(u64, UploadId, u16), u64>,
    listed_parts: BTreeSet<(u64, UploadId, u16)>,
    trees: BTreeMap<u64, (BucketSpace, TreeRecords)>,
}

impl Found {
    fn scan(records: &MemoryView) -> Self {
        let mut found = Self::default();
        for (key, value) in records.iter() {
            match key::parse(key).unwrap() {
                Key::Owner(_, OwnerTableKey::Reference(referent)) => {
                    found.references.insert(referent, ReferenceRecord::from_bytes(value).unwrap().count);
                }
                Key::Bucket(space, key) => found.bucket_record(space, key, value),
                _ => {}
            }
        }
        found.count_trees();
        for ((bucket, upload, number), bytes) in &found.parts {
            let is_in_manifest = found.listed_parts.contains(&(*bucket, *upload, *number));
            if !is_in_manifest {
                found.counters.entry((owner(), *bucket)).or_default().bytes += bytes;
            }
        }
        for listed in &found.listed_parts {
            assert!(found.parts.contains_key(listed), "a manifest lists a part that is gone: {listed:?}");
        }
        found
    }

    fn bucket_record(&mut self, space: BucketSpace, key: BucketKey, value: &[u8]) {
        let bucket = space.bucket.0;
        match key {
            BucketKey::Object { key } => {
                let record = self.version(space, value);
                self.counters.entry((space.owner, bucket)).or_default().objects += 1;
                self.objects.insert((bucket, key), record);
            }
            BucketKey::Version { key, version } => {
                let record = self.version(space, value);
                assert_eq!(record.version, version);
                self.others.entry((bucket, key)).or_default().push(record);
            }
            BucketKey::NullVersion { key } => {
                self.nulls.insert((bucket, key), VersionId::from_bytes(value).unwrap());
            }
            BucketKey::LatestMarker { key } => {
                self.latest_markers.insert((bucket, key), VersionId::from_bytes(value).unwrap());
            }
            BucketKey::Alias { key, alias } => {
                self.aliases.insert((bucket, key, alias), VersionId::from_bytes(value).unwrap());
            }
            BucketKey::QueuedMove { due, key, version } => {
                self.queued.insert((bucket, due, key, version));
            }
            BucketKey::Upload { key, upload } => {
                let record = UploadRecord::from_bytes(value).unwrap();
                assert_eq!((record.key, record.upload), (key, upload));
                self.counters.entry((space.owner, bucket)).or_default().uploads += 1;
            }
            BucketKey::Part { upload, number } => {
                let record = PartRecord::from_bytes(value).unwrap();
                self.parts.insert((bucket, upload, number), record.bytes);
                self.name(&record.content);
            }
            BucketKey::Manifest { upload } => {
                let parts = ManifestRecord::from_bytes(value).unwrap().parts;
                self.listed_parts.extend(parts.into_iter().map(|(number, _)| (bucket, upload, number)));
            }
            BucketKey::Tree(key) => {
                let (_, tree) = self.trees.entry(bucket).or_insert_with(|| (space, TreeRecords::default()));
                tree.add(key, value);
            }
            other => assert_eq!(other.table().bytes, References::None, "the bytes of {other:?} are not counted"),
        }
    }

    fn count_trees(&mut self) {
        for (bucket, (space, tree)) in std::mem::take(&mut self.trees) {
            tree.check(space);
            tree.contents().for_each(|content| self.name(content));
            let counted = tree.counters();
            let counters = self.counters.entry((space.owner, bucket)).or_default();
            counters.objects += counted.objects;
            counters.versions += counted.versions;
            counters.uploads += counted.uploads;
            counters.bytes += counted.bytes;
        }
    }

    fn version(&mut self, space: BucketSpace, value: &[u8]) -> VersionRecord {
        let record = VersionRecord::from_bytes(value).unwrap();
        let counters = self.counters.entry((space.owner, space.bucket.0)).or_default();
        match &record.kind {
            VersionKind::DeleteMarker => counters.delete_markers += 1,
            VersionKind::Object(object) => {
                counters.versions += 1;
                counters.bytes += object.bytes;
                self.name(&object.content);
                if let Some(archived) = record.archived() {
                    self.name(archived);
                }
            }
        }
        record
    }

    fn name(&mut self, content: &Content) {
        match content {
            Content::Empty | Content::External { .. } => {}
            Content::Inline { blob, .. } => *self.inline.entry(*blob).or_default() += 1,
            Content::Blob { blob, .. } => *self.blobs.entry(*blob).or_default() += 1,
            Content::Parts { upload, .. } => *self.uploads.entry(Referent::Upload(*upload)).or_default() += 1,
        }
    }

    fn check_counters(&self, records: &MemoryView) {
        let mut totals = Counters::default();
        for (key, value) in records.iter() {
            if let Key::Bucket(space, BucketKey::Counters) = key::parse(key).unwrap() {
                let kept = Counters::from_bytes(value).unwrap();
                let counted = self.counters.get(&(space.owner, space.bucket.0)).copied().unwrap_or_default();
                assert_eq!(kept, counted, "counters of bucket {}", space.bucket.0);
                totals.objects += kept.objects;
                totals.versions += kept.versions;
                totals.delete_markers += kept.delete_markers;
                totals.uploads += kept.uploads;
                totals.bytes += kept.bytes;
            }
        }
        let owner_key = key::OwnerSpace(owner()).owner();
        let kept = records.get(&owner_key).unwrap().map(|value| OwnerRecord::from_bytes(&value).unwrap().totals);
        assert_eq!(kept.unwrap_or_default(), totals, "totals of the owner");
    }

    fn check_queue(&self) {
        let others = self.others.iter().flat_map(|(key, others)| others.iter().map(move |other| (key, other)));
        let expected = others.chain(&self.objects).filter_map(|((bucket, key), record)| {
            Some((*bucket, crate::transition::queue::due(record)?, key.clone(), record.version))
        });
        assert_eq!(self.queued, expected.collect::<BTreeSet<_>>(), "the queue of moves");
    }

    /// Checks that the latest version is under `object` unless it is a delete marker, and that null versions are where
    /// their index says.
    fn check_places(&self) {
        for (key, marker) in &self.latest_markers {
            assert!(!self.objects.contains_key(key), "{key:?}: an object is newer than the latest marker");
            assert_eq!(self.others[key][0].version, *marker, "{key:?}: the latest marker");
        }
        let mut nulls = BTreeMap::new();
        for (key, others) in &self.others {
            // The scan gives them in key order: newest first.
            assert!(others.windows(2).all(|pair| pair[0].version > pair[1].version), "{key:?}: newest first");
            match self.objects.get(key) {
                Some(object) => assert!(object.version > others[0].version, "{key:?}: the object is the latest"),
                None => assert_eq!(others[0].kind, VersionKind::DeleteMarker, "{key:?}: an object is not in its place"),
            }
            for null in others.iter().filter(|other| other.is_null) {
                assert_eq!(nulls.insert(key.clone(), null.version), None, "{key:?}: two null versions");
                assert!(self.objects.get(key).is_none_or(|object| !object.is_null), "{key:?}: two null versions");
            }
        }
        for (key, object) in &self.objects {
            assert_ne!(object.kind, VersionKind::DeleteMarker, "{key:?}: a delete marker stands as object");
        }
        assert_eq!(self.nulls, nulls, "where null versions stand");
        let others = self.others.iter().flat_map(|(key, others)| others.iter().map(move |other| (key, other)));
        let aliases: BTreeMap<_, _> = others
            .chain(&self.objects)
            .filter_map(|((bucket, key), record)| {
                Some(((*bucket, key.clone(), record.options.alias()?), record.version))
            })
            .collect();
        assert_eq!(self.aliases, aliases, "the rows of aliases");
    }
}
