//! Writes and counts the records of the large bucket directly, in the store of a stopped node.
//! Owns: the records, and proving that `apply` makes the same ones.
//!
//! All objects reference the blob of `SOURCE`, as copies do. They can be read, take no space beside their records, and
//! no background job finds anything missing. Only their ETags are not those of the bytes.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use onggi_cluster::id::{GroupId, RequestId, UserId, VersionId};
use onggi_cluster::metadata::apply::{Applier, Write};
use onggi_cluster::metadata::bucket::{Counters, OwnerRecord, query};
use onggi_cluster::metadata::command::{Change, Command};
use onggi_cluster::metadata::key::{BucketSpace, OwnerSpace, Referent};
use onggi_cluster::metadata::membership::groups::VoterSets;
use onggi_cluster::metadata::object::command::{NewContent, PutObject, WriteCondition};
use onggi_cluster::metadata::object::{Content, ETag, ReferenceRecord, VersionKind, VersionRecord};
use onggi_cluster::metadata::outcome::Outcome;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::view::{self, MetadataView, Overlay};
use onggi_cluster::store_view::StoreView;
use onggi_storage_engine::env::Environment;
use onggi_storage_engine::metadata_store::MetadataStore;
use onggi_storage_engine::rocks::KeyRange;
use onggi_storage_engine::{EngineOptions, StorageEngine};
use onggi_types::format::{Level, Record};
use tokio::task::block_in_place;

use super::objects::{self, BUCKET, SOURCE};

/// This many objects share each millisecond. All are dated before `SOURCE`, so that the group's clock is ahead of them.
const OBJECTS_PER_MS: u64 = 1000;
/// Objects whose records are compared with those of `apply`.
const COMPARED: u64 = 2500;
const BATCH_BYTES: usize = 1 << 20;
const PROGRESS_OBJECTS: u64 = 10_000_000;

type Rows = BTreeMap<Vec<u8>, Bytes>;

/// The number of objects of the bucket in a store.
pub struct Counted {
    /// Records of objects that `fill` wrote.
    pub filled: u64,
    pub all: u64,
    /// The objects according to the bucket's counters.
    pub counter: u64,
}

/// Adds objects to the bucket, which must have `SOURCE`.
pub async fn fill(data_dir: &Path, count: u64) -> anyhow::Result<()> {
    with_store(data_dir, |store| write_all(store, count)).await
}

pub async fn count(data_dir: &Path) -> anyhow::Result<Counted> {
    with_store(data_dir, count_all).await
}

async fn with_store<T>(data_dir: &Path, work: impl FnOnce(&MetadataStore) -> anyhow::Result<T>) -> anyhow::Result<T> {
    let engine = StorageEngine::open(EngineOptions::new(data_dir.to_owned()), Environment::real()).await?;
    let result = block_in_place(|| work(engine.metadata_store()));
    engine.close().await?;
    result
}

fn write_all(store: &MetadataStore, count: u64) -> anyhow::Result<()> {
    let state = StoreView::new(store.snapshot());
    let mut template = Template::read(&state, count)?;
    template.compare_with_apply(&state, count.min(COMPARED))?;
    let totals = template.totals(&state, count)?;
    drop(state);
    let mut batch = store.batch();
    for number in 0..count {
        let (key, value) = template.row(number);
        batch.put(&key, &value);
        if batch.bytes() >= BATCH_BYTES {
            store.apply_bulk(std::mem::replace(&mut batch, store.batch()))?;
        }
        if (number + 1).is_multiple_of(PROGRESS_OBJECTS) {
            eprintln!("{} objects are written", number + 1);
        }
    }
    for (key, value) in &totals {
        batch.put(key, value);
    }
    Ok(store.apply(batch)?)
}

fn count_all(store: &MetadataStore) -> anyhow::Result<Counted> {
    let state = StoreView::new(store.snapshot());
    let space = find_bucket(&state)?;
    let counters: Counters = required(&state, &space.counters())?;
    let range = space.objects("");
    let filled_bytes = space.object(&objects::key(0)).len();
    let snapshot = store.snapshot();
    let mut scan = snapshot.scan_past_cache(&KeyRange::new(range.from, range.to));
    let mut counted = Counted { filled: 0, all: 0, counter: counters.objects };
    while let Some((key, _)) = scan.next_entry()? {
        counted.all += 1;
        counted.filled += u64::from(key.len() == filled_bytes);
    }
    Ok(counted)
}

fn find_bucket(state: &dyn MetadataView) -> anyhow::Result<BucketSpace> {
    let owner = UserId::ROOT.owner_key();
    let bucket = query::bucket(state, owner, BUCKET)?.context("this node does not have the bucket")?;
    Ok(BucketSpace::new(owner, bucket.id))
}

fn required<R: Record>(state: &dyn MetadataView, key: &[u8]) -> anyhow::Result<R> {
    view::record::<R>(state, key)?.with_context(|| format!("the {} of the bucket is missing", R::NAME))
}

/// The record of `SOURCE`, from which those of all objects are made.
struct Template {
    space: BucketSpace,
    /// Each row changes its version, time and ETag.
    record: VersionRecord,
    content: NewContent,
    reference: Vec<u8>,
    first_ms: u64,
}

impl Template {
    fn read(state: &dyn MetadataView, count: u64) -> anyhow::Result<Self> {
        let space = find_bucket(state)?;
        let record: VersionRecord = required(state, &space.object(SOURCE))?;
        let VersionKind::Object(object) = &record.kind else { bail!("{SOURCE} is no object") };
        let Content::Blob { blob, chunk_bytes, compression, .. } = object.content else {
            bail!("{SOURCE} is not stored in chunks")
        };
        let content = NewContent::in_volume(blob, object.bytes, chunk_bytes).with_compression(compression);
        let reference = OwnerSpace(space.owner).reference(&Referent::Blob(blob));
        let first_ms = record.modified_ms - count.div_ceil(OBJECTS_PER_MS);
        Ok(Self { space, record, content, reference, first_ms })
    }

    fn row(&mut self, number: u64) -> (Vec<u8>, Bytes) {
        let time_ms = self.time_ms(number);
        let clock = (time_ms << 16) + number % OBJECTS_PER_MS;
        self.record.version = VersionId::new(clock, objects::version_random(number));
        self.record.modified_ms = time_ms;
        if let VersionKind::Object(object) = &mut self.record.kind {
            object.etag = ETag { md5: objects::etag(number), parts: None };
        }
        (self.space.object(&objects::key(number)), self.record.to_bytes_at(Level::NEWEST))
    }

    fn time_ms(&self, number: u64) -> u64 {
        self.first_ms + number / OBJECTS_PER_MS
    }

    /// Returns the counters of the bucket and its owner, and the references to the blob, after `count` more objects.
    fn totals(&self, state: &dyn MetadataView, count: u64) -> anyhow::Result<Rows> {
        let add = |counters: Counters| Counters {
            objects: counters.objects + count,
            versions: counters.versions + count,
            bytes: counters.bytes + count * self.content.bytes,
            ..counters
        };
        let bucket_key = self.space.counters();
        let owner_record_key = OwnerSpace(self.space.owner).owner();
        let counters = add(required(state, &bucket_key)?);
        let mut owner: OwnerRecord = required(state, &owner_record_key)?;
        owner.totals = add(owner.totals);
        let mut reference: ReferenceRecord = required(state, &self.reference)?;
        reference.count += count;
        Ok(Rows::from([
            (bucket_key, counters.to_bytes_at(Level::NEWEST)),
            (owner_record_key, owner.to_bytes_at(Level::NEWEST)),
            (self.reference.clone(), reference.to_bytes_at(Level::NEWEST)),
        ]))
    }

    /// Fails unless PUTs of the first objects would give the owner exactly the rows that are made here.
    fn compare_with_apply(&mut self, state: &dyn MetadataView, count: u64) -> anyhow::Result<()> {
        // A group without records, whose clock begins with the first command.
        let mut applier = Applier::open(state, GroupId(u32::MAX))?;
        let mut overlay = Overlay::new(state);
        let mut applied_rows = Rows::new();
        let mut rows = self.totals(state, count)?;
        for number in 0..count {
            let (key, value) = self.row(number);
            rows.insert(key, value);
            let applied = applier.apply(&overlay, &VoterSets::default(), Level::NEWEST, &self.command(number)?)?;
            ensure!(matches!(applied.outcome, Outcome::ObjectWritten(_)), "a PUT ends as {:?}", applied.outcome);
            for write in applied.writes {
                match write {
                    Write::Put { key, value } => {
                        if OwnerSpace::owner_of(&key).is_some() {
                            applied_rows.insert(key.clone(), value.clone());
                        }
                        overlay.put(key, value);
                    }
                    Write::ReferenceBlob { .. } => {}
                    other => bail!("a PUT also makes {other:?}"),
                }
            }
        }
        let other = applied_rows.iter().find(|(key, value)| rows.get(*key) != Some(*value));
        ensure!(rows == applied_rows, "`apply` writes other rows than the fill, such as {other:02x?}");
        Ok(())
    }

    fn command(&self, number: u64) -> anyhow::Result<Command> {
        let VersionKind::Object(object) = &self.record.kind else { bail!("{SOURCE} is no object") };
        let put = PutObject {
            bucket: self.space.bucket,
            key: objects::key(number),
            condition: WriteCondition::None,
            content: self.content.clone(),
            etag: ETag { md5: objects::etag(number), parts: None },
            checksum: object.checksum.clone(),
            headers: object.headers.clone(),
            tags: object.tags.clone(),
            lock: self.record.lock,
            random: objects::version_random(number),
            quota_bytes: None,
        };
        let change = Change::Owner { owner: self.space.owner, change: OwnerChange::put_object(put) };
        let request = RequestId(u128::from(number).to_be_bytes());
        Ok(Command::new(request, self.time_ms(number), change))
    }
}
