//! Imports the versions of a bucket without their bodies, in one parallel pass over MinIO's metadata.
//!
//! Invariant: each version that MinIO has is imported, perhaps as left out, or its key is recorded as unnamed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result};
use futures::future::LocalBoxFuture;
use futures::{TryStreamExt, stream};
use http::Method;
use onggi_cli_support::store::{Call, Store};
use onggi_cluster::metadata::object::import::{Origin, OriginId};
use onggi_import::{NameImport, NewBucket, Observer, Report};
use onggi_minio_data::{Key, MinioData, State, UnparsedKey, Version};
use onggi_services::external::{BucketSpace, ImportEncryption, ImportResult, NewObject, NewVersion};
use onggi_services::{ErrorKind, Services};
use onggi_tasks::spawn_blocking;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::takeover::description::{Describer, placeholder};
use crate::takeover::{Run, unverified};

const BATCH_KEYS: usize = 128;
/// The most batches that are read or committed at once. Each has a thread while it is read.
const BATCHES_MAX: usize = 16;
/// A batch is committed in steps of about this many versions, which limits the memory for keys with many versions.
const STEP_VERSIONS: usize = 1000;
/// The most folders on tiers that the report names for one bucket. MinIO uses one on each tier.
const TIER_FOLDERS_MAX: usize = 100;
const SUSPENDED: &str = "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>";

pub(super) struct Names<'a> {
    pub services: &'a Services,
    pub store: &'a Store,
    pub data: &'a MinioData,
    pub run: &'a Run,
    pub began_ms: u64,
}

/// The import of one bucket.
struct Pass<'a> {
    names: &'a Names<'a>,
    report: &'a Report,
    bucket: NewBucket<'a>,
    space: BucketSpace,
    describer: Arc<Describer>,
    suspension: OnceCell<()>,
    has_all_versions: AtomicBool,
    /// The tiers and folders that the report has named.
    tier_folders: Mutex<BTreeSet<(String, String)>>,
}

/// The versions of some keys, and what the report must say about them.
#[derive(Default)]
struct Step {
    versions: Vec<NewVersion>,
    notes: Vec<(String, String)>,
    /// The keys of which a version is not known well enough.
    unnamed: Vec<String>,
    tier_folders: BTreeSet<(String, String)>,
}

impl NameImport for Names<'_> {
    fn import<'a>(&'a self, bucket: NewBucket<'a>, report: &'a Report) -> LocalBoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let space = self.services.external.bucket(bucket.name).await?.context("its bucket is gone")?;
            let named_keys = self.services.encryption.keys().await?.into_iter().map(|key| key.name).collect();
            let describer = Describer { bucket: bucket.name.to_owned(), has_locks: bucket.has_locks, named_keys };
            let pass = Pass {
                names: self,
                report,
                bucket,
                space,
                describer: Arc::new(describer),
                suspension: OnceCell::new(),
                has_all_versions: AtomicBool::new(true),
                tier_folders: Mutex::default(),
            };
            pass.run().await?;
            *self.run.walked_bucket.lock() = bucket.name.to_owned();
            Ok(pass.has_all_versions.into_inner())
        })
    }
}

impl Pass<'_> {
    async fn run(&self) -> Result<()> {
        let keys = self.names.data.keys(self.bucket.name).unparsed();
        let batches = stream::try_unfold(keys, |mut keys| async move {
            let walk = move || {
                let batch: Vec<_> = keys.by_ref().take(BATCH_KEYS).collect();
                (!batch.is_empty()).then_some((batch, keys))
            };
            anyhow::Ok(spawn_blocking(walk).await?)
        });
        batches.try_for_each_concurrent(BATCHES_MAX, |batch| self.import_batch(batch)).await
    }

    async fn import_batch(&self, batch: Vec<Result<UnparsedKey>>) -> Result<()> {
        let mut keys = Vec::new();
        for key in batch {
            match key {
                Ok(key) => keys.push(key),
                Err(error) => {
                    self.names.run.unnamed.lock().add_bucket(self.bucket.name);
                    self.has_all_versions.store(false, Ordering::Relaxed);
                    self.report.record_outcome(self.bucket.name, Err(error))?;
                }
            }
        }
        let mut keys = keys.into_iter();
        while !keys.as_slice().is_empty() {
            let describer = self.describer.clone();
            let began_ms = self.names.began_ms;
            let read = move || {
                let mut step = Step::default();
                while step.versions.len() < STEP_VERSIONS
                    && let Some(key) = keys.next()
                {
                    step.add(key.parse(), &describer, began_ms);
                }
                (step, keys)
            };
            let (step, rest) = spawn_blocking(read).await?;
            keys = rest;
            self.commit(step).await?;
        }
        Ok(())
    }

    async fn commit(&self, step: Step) -> Result<()> {
        let Step { versions, notes, unnamed, tier_folders } = step;
        tier_folders.iter().for_each(|place| self.name_tier_folder(place));
        notes.iter().for_each(|(subject, note)| self.report.note(subject, note));
        unnamed.iter().for_each(|key| self.mark_unnamed(key));
        let needs_versioning = |version: &NewVersion| version.origin.id != OriginId::Null || version.object.is_none();
        if !self.bucket.has_versions && versions.iter().any(needs_versioning) {
            self.suspension.get_or_try_init(|| self.suspend_versioning()).await?;
        }
        let mut stand_ins = Vec::new();
        let results = self.insert(versions.clone()).await?;
        for (version, result) in versions.into_iter().zip(results) {
            let ImportResult::Refused(refusal) = result else {
                self.count(&version);
                continue;
            };
            self.mark_unnamed(&version.key);
            let stand_in = |object: NewObject| NewObject {
                bytes: object.bytes,
                etag: object.etag,
                lock: object.lock,
                ..placeholder(format!("it cannot be stored as MinIO has it: {refusal}"))
            };
            stand_ins.push(NewVersion { object: version.object.map(stand_in), ..version });
        }
        let results = self.insert(stand_ins.clone()).await?;
        for (version, result) in stand_ins.into_iter().zip(results) {
            match result {
                ImportResult::Refused(refusal) => {
                    let subject = subject(self.bucket.name, &version.key, version.origin);
                    self.report.record_outcome(&subject, Err(anyhow::Error::msg(refusal.to_string())))?;
                }
                ImportResult::Imported | ImportResult::Exists => self.count(&version),
            }
        }
        Ok(())
    }

    async fn insert(&self, versions: Vec<NewVersion>) -> Result<Vec<ImportResult>> {
        if versions.is_empty() {
            return Ok(Vec::new());
        }
        Ok(self.names.services.external.import(self.space, versions).await?)
    }

    /// Counts an imported version. One that is left out is named, and the store counts it.
    fn count(&self, version: &NewVersion) {
        if version.object.as_ref().is_some_and(|object| matches!(object.encryption, ImportEncryption::Sealed(_))) {
            self.names.run.unverified.lock().add(self.bucket.name, &version.key);
            self.report.note(&subject(self.bucket.name, &version.key, version.origin), unverified::SEALED);
        }
        if let Some(reason) = version.object.as_ref().and_then(|object| object.left_out.as_ref()) {
            let subject = subject(self.bucket.name, &version.key, version.origin);
            self.names.run.on_message(&format!("{subject}: {reason}"), true);
        }
        self.report.count(|counts| {
            counts.copied += 1;
            counts.copied_bytes += version.object.as_ref().map_or(0, |object| object.bytes);
        });
    }

    fn name_tier_folder(&self, place: &(String, String)) {
        let mut named = self.tier_folders.lock();
        if named.len() < TIER_FOLDERS_MAX && named.insert(place.clone()) {
            let (tier, folder) = place;
            let note = format!(
                "MinIO's objects on the tier {tier} are in the folder {folder}/ below its prefix. Onggi copies them and \
                 never deletes them: delete that folder only after `onggi admin remove-minio-files` has removed all files"
            );
            self.report.note(self.bucket.name, &note);
        }
    }

    /// Records that the store lacks the date, the tags or the lock of a version, on which lifecycle rules rely.
    fn mark_unnamed(&self, key: &str) {
        self.names.run.unnamed.lock().add_key(self.bucket.name, key);
        self.has_all_versions.store(false, Ordering::Relaxed);
    }

    /// Lets a bucket without a versioning setting hold versions. New writes still replace the null version.
    async fn suspend_versioning(&self) -> Result<()> {
        let put = Call::bucket(Method::PUT, self.bucket.name).query("versioning", "").body(SUSPENDED);
        self.names.store.bytes(put).await?;
        self.report.note(self.bucket.name, "it has versions but no versioning setting, so its versioning is suspended");
        Ok(())
    }
}

impl Step {
    fn add(&mut self, key: Key, describer: &Describer, began_ms: u64) {
        let Key { name, versions } = key;
        // The stand-in is from 1970, so that it is older than the real versions, if they are imported later.
        let mut versions = versions.unwrap_or_else(|error| vec![Version::unreadable(format!("{error:#}"))]);
        versions.retain(|version| {
            let State::Leftover(reason) = &version.state else { return true };
            self.notes.push((format!("{}/{name}", describer.bucket), format!("it is left out: {reason}")));
            false
        });
        for (version, origin) in versions.iter().zip(onggi_import::origins(&versions, began_ms)) {
            let mut notes = Vec::new();
            let object = describer.describe(&name, version, &mut notes);
            if let Some(tiered) = version.object().ok().and_then(|object| object.tiered.as_ref())
                && let Some(folder) = tiered.folder()
            {
                self.tier_folders.insert((tiered.tier.clone(), folder.to_owned()));
            }
            let is_doubtful_marker = version.is_marker() && !matches!(version.state, State::Marker);
            if is_doubtful_marker {
                notes.push("this delete marker is on too few disks to be certain");
            }
            if is_doubtful_marker || object.as_ref().is_some_and(|object| object.locator.is_empty()) {
                self.unnamed.push(name.clone());
            }
            let with_subject = |note: &str| (subject(&describer.bucket, &name, origin), note.to_owned());
            self.notes.extend(notes.into_iter().map(with_subject));
            self.versions.push(NewVersion { key: name.clone(), origin, object });
        }
    }
}

fn subject(bucket: &str, key: &str, origin: Origin) -> String {
    match origin.alias() {
        Some(id) => format!("{bucket}/{key}, version {id}"),
        None => format!("{bucket}/{key}"),
    }
}

/// Returns whether the store was busy, so that another attempt may succeed.
pub fn is_transient(error: &anyhow::Error) -> bool {
    let kind = error.downcast_ref::<onggi_services::Error>().map(onggi_services::Error::kind);
    matches!(kind, Some(ErrorKind::Unavailable | ErrorKind::Overloaded | ErrorKind::OutcomeUnknown))
}
