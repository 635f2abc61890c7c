//! The job that frees MinIO's files as their copies are verified (docs/internals/minio-data.md, "Freeing in place"), and
//! the job that notes removed disks, after which no file may go.
//!
//! Invariants: no file goes before MinIO is locked out of all disks of all hosts. A version's files go only after the
//! store that imported it has said that it does not need them, and only while that store is as safe as it is meant to be.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use futures::future::try_join_all;
use onggi_cli_support::output;
use onggi_cluster::metadata::membership::NodeState;
use onggi_cluster::placement::Safety;
use onggi_formats::text::counted;
use onggi_gateway::extension::CopyContext;
use onggi_minio_data::keys_on_disk;
use onggi_services::Services;
use onggi_services::cluster::Layout;
use onggi_services::external::BucketSpace;
use onggi_tasks::spawn_blocking;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::takeover::consent::{self, Consent};
use crate::takeover::inventory::Inventory;
use crate::takeover::key_removal::{self, Links, Outcome, SCRATCH};
use crate::takeover::locator::Locator;
use crate::takeover::record::{Bodies, Record, Trace};
use crate::takeover::source::has_plain_files;
use crate::takeover::unverified::Unverified;
use crate::takeover::{SYSTEM, SYSTEM_REMOVED, Takeover, capacity, copier, has_files, removal};

/// The pause between two rounds. It is as long as the last round, within these limits.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(60);
const DISKS_INTERVAL: Duration = Duration::from_secs(2);
/// The most keys about which the store is asked at once.
const BATCH_KEYS: usize = 256;
/// A key with more versions that wait keeps all its files for the time being.
const VERSIONS_MAX: usize = 10_000;

/// What the job shares with the copier, the status and the other hosts.
#[derive(Default)]
pub struct Freeing {
    is_wanted: bool,
    /// The space of MinIO's files on this host. It is set while this host has no objection to the freeing.
    offered_bytes: Option<u64>,
    /// It is set once MinIO is locked out everywhere, and lets files be freed.
    permit: Option<Arc<Permit>>,
    obstacle: Option<String>,
    /// The number of keys that the last sweep has kept on one disk, because they have changed.
    changed_keys: u64,
}

struct Permit {
    record: Record,
    /// The canonical path of the directory and its links, in the plain-file layout.
    plain: Option<(PathBuf, Links)>,
    /// Keeps the sweep and the copier from removing the same key at once.
    removing: Mutex<()>,
}

/// What a host tells the other hosts. The default is that of a host which does not agree.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct HostStage {
    /// The space of MinIO's files, if the host agrees that the freeing begins.
    pub offered_bytes: Option<u64>,
    pub has_begun: bool,
    pub is_locked_out: bool,
}

/// What the job remembers between its rounds.
#[derive(Default)]
struct Memory {
    minio_bytes: Option<u64>,
    /// The numbers of bodies that waited and were left out before the last complete sweep, and whether unverified
    /// keys were to be freed.
    swept_at: Option<(u64, u64, bool)>,
}

impl Freeing {
    pub fn is_wanted(&self) -> bool {
        self.is_wanted
    }

    pub fn warnings(&self) -> Vec<String> {
        let obstacle = self.obstacle.iter().map(|obstacle| format!("MinIO's files are not being freed: {obstacle}"));
        let changed = (self.changed_keys > 0).then(|| {
            format!(
                "MinIO's files of {} are not freed, because they were moved, or their contents, owner or mode have \
                 changed, since the takeover began",
                counted(self.changed_keys, "key", "keys")
            )
        });
        obstacle.chain(changed).collect()
    }
}

impl Takeover {
    pub(super) fn stage(&self) -> HostStage {
        let has_any = self.directories.iter().any(|directory| has_files(directory));
        HostStage {
            offered_bytes: if has_any { self.freeing.lock().offered_bytes } else { Some(0) },
            has_begun: self.has_begun_freeing(),
            is_locked_out: self.directories.iter().all(|directory| removal::is_locked_out(directory)),
        }
    }

    pub(super) fn has_begun_freeing(&self) -> bool {
        self.directories.iter().any(|directory| directory.join(SYSTEM_REMOVED).exists())
    }

    /// Frees MinIO's files once the operator has consented. Returns when no more can be freed, or when the store needs
    /// none of them and there is no consent.
    pub async fn free_as_copied(&self, node: &CopyContext<'_>) {
        let by_setting = node.storage.free_minio_files_as_copied.then_some(Consent::Given);
        let mut memory = Memory::default();
        while self.directories.iter().any(|directory| has_files(directory)) {
            let started = Instant::now();
            // The record is read before the consent, and the command does the opposite, so one of the two acts.
            let record = self.state.lock().record.clone().filter(|record| record.is_complete);
            let consent = Consent::read(&self.directories).or(by_setting);
            let was_wanted = std::mem::replace(&mut self.freeing.lock().is_wanted, consent.is_some());
            if consent.is_some() && !was_wanted {
                tracing::warn!("MinIO's files are to be freed as they are copied. {}", consent::WARNING);
            }
            match (consent, record, (node.services)()) {
                (Some(consent), Some(record), Some(services)) => {
                    let outcome = self.round(node, &services, record, consent, &mut memory).await;
                    self.set_obstacle(outcome.as_ref().err().map(|error| format!("{error:#}")));
                    if matches!(outcome, Ok(true)) {
                        return;
                    }
                }
                (None, Some(record), _) if !record.has_external_bodies() => return,
                (None, ..) => *self.freeing.lock() = Freeing::default(),
                _ => {}
            }
            sleep(started.elapsed().clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
        *self.freeing.lock() = Freeing::default();
    }

    /// Notes removed disks as long as MinIO's files exist, because `remove-minio-files` reads only the record.
    pub async fn watch_removed_disks(&self, services: &(dyn Fn() -> Option<Services> + Sync)) {
        while self.directories.iter().any(|directory| has_files(directory)) {
            if let Some(services) = services()
                && let Err(error) = self.note_removed_disks(&services).await
            {
                tracing::debug!(error = format!("{error:#}"), "the takeover cannot look for removed disks");
            }
            sleep(DISKS_INTERVAL).await;
        }
    }

    /// Records a loss if a further disk was removed from the cluster. Returns the layout that it has read.
    async fn note_removed_disks(&self, services: &Services) -> Result<Layout> {
        let layout = services.cluster.layout().await?;
        // Each machine sees a removed disk, whichever of them has run `onggi admin lost declare`.
        let removed = layout.nodes.iter().filter(|disk| disk.state == NodeState::Removed).count();
        let is_new = self.state.lock().record.as_ref().is_some_and(|record| removed > record.removed_disks);
        if is_new {
            let recorder = self.recorder.clone();
            spawn_blocking(move || recorder.update(|record| record.note_removed_disks(removed))).await??;
        }
        Ok(layout)
    }

    fn set_obstacle(&self, obstacle: Option<String>) {
        let earlier = std::mem::replace(&mut self.freeing.lock().obstacle, obstacle.clone());
        if let (None, Some(obstacle)) = (earlier, obstacle) {
            tracing::warn!("MinIO's files are not being freed: {obstacle}");
        }
    }

    /// Takes the next steps that are due. Returns whether the job has ended.
    async fn round(
        &self,
        node: &CopyContext<'_>,
        services: &Services,
        record: Record,
        consent: Consent,
        memory: &mut Memory,
    ) -> Result<bool> {
        let bodies = record.bodies.clone().unwrap_or_default();
        let is_permitted = self.freeing.lock().permit.is_some();
        if record.defers_bodies && !is_permitted {
            let offer = self.offer(node, services, &record, consent, memory).await;
            self.freeing.lock().offered_bytes = offer.as_ref().ok().copied();
            offer?;
            self.begin_freeing(node, services, &record, consent).await?;
        }
        let with_unverified = consent::covers_unverified(&self.directories);
        let counts = Some((bodies.waiting, bodies.left_out, with_unverified));
        if record.defers_bodies && memory.swept_at != counts {
            self.sweep(node, services, &record).await?;
            memory.swept_at = counts;
        }
        if record.has_external_bodies() {
            return Ok(false);
        }
        // What has failed or is unverified is removed only by the operator, whom the takeover's warnings tell about it.
        if record.failed() == 0 && (with_unverified || record.unverified.count == 0) {
            self.check_store(node, services).await?;
            let directories = self.directories.clone();
            match spawn_blocking(move || removal::remove_from(&directories, false, false)).await? {
                Ok(sentence) => tracing::info!("the freeing of MinIO's files has ended; its last step {sentence}"),
                Err(error) => return Err(error.context("`onggi admin remove-minio-files` must remove the rest")),
            }
        }
        Ok(true)
    }

    /// Checks this host's conditions for the freeing, and returns the space of its files.
    async fn offer(
        &self,
        node: &CopyContext<'_>,
        services: &Services,
        record: &Record,
        consent: Consent,
        memory: &mut Memory,
    ) -> Result<u64> {
        if consent != Consent::Forced {
            ensure!(
                !Trace::read(&self.directories).is_after(&record.trace),
                "MinIO has run after the takeover: stop it, import its changes, and run `onggi admin remove-minio-files \
                 --as-copied --force`"
            );
            ensure!(
                self.inherited.is_empty(),
                "settings of `mc admin config` would be lost: restart the server with {}",
                self.inherited.join(", ")
            );
        }
        self.check_store(node, services).await?;
        if let Some(bytes) = memory.minio_bytes {
            return Ok(bytes);
        }
        if consent != Consent::Forced && !self.has_begun_freeing() {
            let directories = self.directories.clone();
            let record = record.clone();
            spawn_blocking(move || check_unchanged(&directories, &record)).await??;
        }
        // The space matters only for the decision to begin.
        if self.has_begun_freeing() || record.waiting().is_none() {
            return Ok(0);
        }
        let mut folders = Vec::new();
        for directory in &self.directories {
            folders.extend(record.imported_buckets().map(|bucket| directory.join(bucket)));
            folders.extend(SCRATCH.map(|folder| directory.join(SYSTEM).join(folder)));
        }
        let measure = move || folders.iter().map(|path| key_removal::used_bytes(path)).sum::<std::io::Result<u64>>();
        let bytes = spawn_blocking(measure).await?.context("measure MinIO's files")?;
        memory.minio_bytes = Some(bytes);
        Ok(bytes)
    }

    /// Locks MinIO out once all hosts agree, and permits the freeing once all hosts have locked it out.
    async fn begin_freeing(
        &self,
        node: &CopyContext<'_>,
        services: &Services,
        record: &Record,
        consent: Consent,
    ) -> Result<()> {
        let others = match &self.host_list {
            Some(host_list) => host_list.stages().await?,
            None => Vec::new(),
        };
        let own = self.stage();
        let minio_bytes = agreed_bytes(own, &others)?;
        let has_begun = own.has_begun || others.iter().any(|(_, other)| other.has_begun);
        if let Some(bodies) = record.waiting().filter(|_| !has_begun && consent != Consent::Forced) {
            let safety = (node.safety)();
            let stored_bytes = node.system.status().chunks.live_bytes.saturating_mul(others.len() as u64 + 1);
            let usable_bytes = capacity::usable_bytes(&safety, stored_bytes);
            ensure!(
                safety.available_bytes > 0 && (usable_bytes > 0 || bodies.waiting_bytes < record.bytes),
                "no copy fits, because each disk keeps {} free (`storage.reserve_bytes`), and the copy leaves clients \
                 at least 64 MiB: make some space first ({})",
                output::bytes(node.storage.reserve_bytes.0),
                capacity::free_space(node.system)
            );
            let local_bodies = copier::without_remote_bodies(services, record, bodies.clone()).await?;
            check_fit(&local_bodies, &safety, usable_bytes, minio_bytes)?;
        }
        let directories = self.directories.clone();
        let imported = record.clone();
        let begin =
            move || take_inventories(&directories, &imported, consent).and_then(|()| lock_out(&directories, consent));
        spawn_blocking(begin).await??;
        if let Some((origin, _)) = others.iter().find(|(_, other)| !other.is_locked_out) {
            bail!("{origin} has not locked MinIO out yet, and its status says why");
        }
        let directories = self.directories.clone();
        let record = record.clone();
        let permit = spawn_blocking(move || Permit::new(&directories, record)).await??;
        self.freeing.lock().permit = Some(Arc::new(permit));
        Ok(())
    }

    /// Frees what the store does not need of all keys on this host's disks.
    async fn sweep(&self, node: &CopyContext<'_>, services: &Services, record: &Record) -> Result<()> {
        let mut changed_keys = 0;
        let mut failure = None;
        let buckets: Vec<&String> = record.imported_buckets().collect();
        for bucket in buckets {
            let mut changed_on_one_disk = 0;
            for directory in &self.directories {
                // A bucket or a disk that fails must not hold up the others.
                match self.sweep_disk(node, services, directory, bucket).await {
                    Ok(changed) => changed_on_one_disk = changed_on_one_disk.max(changed),
                    Err(error) => failure = Some(error),
                }
            }
            changed_keys += changed_on_one_disk;
        }
        self.freeing.lock().changed_keys = changed_keys;
        failure.map_or(Ok(()), Err)
    }

    async fn sweep_disk(
        &self,
        node: &CopyContext<'_>,
        services: &Services,
        directory: &Path,
        bucket: &str,
    ) -> Result<u64> {
        let mut changed_keys = 0;
        let mut failure = None;
        let directories = [directory.to_owned()];
        let mut keys = keys_on_disk(directory, bucket, has_plain_files(&self.directories));
        loop {
            let next = move || (keys.by_ref().take(BATCH_KEYS).collect::<Vec<String>>(), keys);
            let (batch, rest) = spawn_blocking(next).await?;
            keys = rest;
            if batch.is_empty() {
                return failure.map_or(Ok(changed_keys), Err);
            }
            let (changed, error) = self.free_keys(node, services, &directories, bucket, batch).await?;
            changed_keys += changed;
            failure = failure.or(error);
        }
    }

    /// Frees the keys that the copier has just handled, so that it need not wait for a sweep. The sweep repeats and
    /// reports what fails here.
    pub(super) async fn free_copied(
        &self,
        node: &CopyContext<'_>,
        services: &Services,
        bucket: &str,
        keys: Vec<String>,
    ) {
        let _ = self.free_keys(node, services, &self.directories, bucket, keys).await;
    }

    /// Frees what the store does not need of these keys. Returns how many have changed, and the last error of a disk.
    async fn free_keys(
        &self,
        node: &CopyContext<'_>,
        services: &Services,
        directories: &[PathBuf],
        bucket: &str,
        keys: Vec<String>,
    ) -> Result<(u64, Option<anyhow::Error>)> {
        let permit = self.freeing.lock().permit.clone();
        let Some(permit) = permit.filter(|_| !keys.is_empty()) else { return Ok((0, None)) };
        // External bodies stay in their bucket. If the name is gone or means a newer bucket, they were deleted with it.
        let space = services.external.bucket(bucket).await?;
        let mut questions = Vec::new();
        for key in &keys {
            questions.push(permit.needed_versions(services, space, bucket, key));
        }
        let answers = try_join_all(questions).await?;
        self.check_store(node, services).await?;
        // The record is read after the answers, because a key is in it before the store says that it is copied.
        let unverified = self.state.lock().record.as_ref().map(|record| record.unverified.clone());
        let kept = unverified.filter(|_| !consent::covers_unverified(&self.directories)).unwrap_or_default();
        let directories = directories.to_vec();
        let bucket = bucket.to_owned();
        let remove = move || {
            let _held = permit.removing.lock();
            let mut changed_keys = 0;
            let mut failure = None;
            for (key, needed) in keys.iter().zip(answers) {
                let Some(needed) = needed.filter(|_| !permit.serves_any(&kept, &bucket, key)) else { continue };
                for directory in &directories {
                    match key_removal::remove_key(directory, &permit.record, (&bucket, key), &needed) {
                        Ok(outcome) => changed_keys += u64::from(outcome == Outcome::Changed && !key.ends_with('/')),
                        Err(error) => failure = Some(error.context(format!("free a key in {}", directory.display()))),
                    }
                }
            }
            (changed_keys, failure)
        };
        Ok(spawn_blocking(remove).await?)
    }

    /// Fails unless this is the store that took the data over, with all its disks, no missing copies, and no loss.
    async fn check_store(&self, node: &CopyContext<'_>, services: &Services) -> Result<()> {
        let record = self.state.lock().record.clone().context("the takeover has not begun")?;
        record.check_cluster(services.regions.cluster_id())?;
        let layout = self.note_removed_disks(services).await?;
        let absent = layout.nodes.iter().find(|disk| disk.state != NodeState::Removed && !node.system.is_up(disk.node));
        if let Some(absent) = absent {
            bail!("disk {} of the store is down: bring it back, or remove it from the cluster", absent.node.0);
        }
        self.state.lock().record.as_ref().map_or(Ok(()), |record| record.check_history(&self.directories))?;
        let status = node.system.status();
        let is_repaired =
            status.failures.is_empty() && status.chunks.damaged_chunks == 0 && status.repair.blobs_left == 0;
        ensure!(
            is_repaired && is_safe(&(node.safety)()),
            "the store is less safe than it is meant to be, until its disks work and its repairs have ended"
        );
        Ok(())
    }
}

impl Permit {
    /// Removes MinIO's scratch folders, and finds the links. This function blocks.
    fn new(directories: &[PathBuf], record: Record) -> Result<Self> {
        for directory in directories {
            for folder in SCRATCH.map(|folder| directory.join(SYSTEM_REMOVED).join(folder)) {
                removal::unless_gone(std::fs::remove_dir_all(&folder))
                    .with_context(|| format!("remove {}", folder.display()))?;
            }
        }
        let mut plain = None;
        if has_plain_files(directories) {
            let directory = directories[0].canonicalize()?;
            let links = Links::find(&directory, &record).context("look for links among MinIO's files")?;
            plain = Some((directory, links));
        }
        Ok(Self { record, plain, removing: Mutex::new(()) })
    }

    /// Returns whether one of the `kept` keys is read from the files of this key.
    fn serves_any(&self, kept: &Unverified, bucket: &str, key: &str) -> bool {
        let readers =
            self.plain.as_ref().and_then(|(directory, links)| links.readers_of(&directory.join(bucket).join(key)));
        kept.contains(bucket, key) || readers.unwrap_or_default().iter().any(|(bucket, key)| kept.contains(bucket, key))
    }

    /// Returns MinIO's ids of the versions whose files the store needs, or `None` if all files of the key must stay.
    async fn needed_versions(
        &self,
        services: &Services,
        space: Option<BucketSpace>,
        bucket: &str,
        key: &str,
    ) -> Result<Option<BTreeSet<String>>> {
        if let Some((directory, links)) = &self.plain {
            let Some(readers) = links.readers_of(&directory.join(bucket).join(key)) else { return Ok(None) };
            for (bucket, key) in readers {
                let is_needed = match services.external.bucket(bucket).await? {
                    Some(space) => services.external.has_bodies(space, key).await?,
                    None => false,
                };
                if is_needed || self.record.unnamed.contains(bucket, key) {
                    return Ok(None);
                }
            }
        }
        let Some(space) = space else { return Ok(Some(BTreeSet::new())) };
        let Some(locators) = services.external.locators(space, key, VERSIONS_MAX).await? else { return Ok(None) };
        Ok(locators.iter().map(|locator| Locator::decode(locator).map(Locator::into_id)).collect())
    }
}

/// Fails if a bucket's files have changed since the takeover began. Only the times of folders reveal a folder that was
/// moved in, whose keys would pass for deleted ones, and the freeing itself changes those times.
pub(super) fn check_unchanged(directories: &[PathBuf], record: &Record) -> Result<()> {
    for directory in directories {
        for bucket in record.imported_buckets().filter(|bucket| !record.unnamed.has_bucket(bucket)) {
            if let Some(path) = removal::first_changed(&directory.join(bucket), record, None)? {
                bail!(
                    "{} has changed since the takeover began: copy what is new, and run `onggi admin remove-minio-files \
                     --as-copied --force`",
                    path.display()
                );
            }
        }
    }
    Ok(())
}

/// Takes the inventory of each directory that MinIO is not yet locked out of. The check follows it, and so shows that
/// nothing in it was moved in, however long ago this host has made its offer.
pub(super) fn take_inventories(directories: &[PathBuf], record: &Record, consent: Consent) -> Result<()> {
    for directory in directories.iter().filter(|directory| Inventory::can_be_taken(directory)) {
        Inventory::take(directory, record).with_context(|| format!("list the files in {}", directory.display()))?;
        if consent != Consent::Forced {
            check_unchanged(std::slice::from_ref(directory), record)?;
        }
    }
    Ok(())
}

/// Locks MinIO out of all directories. The consent is written first, so that the freeing goes on without the setting.
pub(super) fn lock_out(directories: &[PathBuf], consent: Consent) -> Result<()> {
    for directory in directories {
        let system = directory.join(SYSTEM);
        ensure!(
            !(system.is_dir() && directory.join(SYSTEM_REMOVED).exists()),
            "MinIO was started on half-freed data: stop it, and remove {}, but not {SYSTEM_REMOVED}",
            system.display()
        );
    }
    for directory in directories.iter().filter(|directory| has_files(directory)) {
        let locked = consent.write(directory).and_then(|()| removal::lock_out(directory));
        locked.with_context(|| format!("rename {}", directory.join(SYSTEM).display()))?;
    }
    Ok(())
}

/// Returns the space of MinIO's files on all hosts. Fails unless all hosts agree that the freeing begins.
pub(super) fn agreed_bytes(own: HostStage, others: &[(String, HostStage)]) -> Result<u64> {
    let mut bytes = own.offered_bytes.unwrap_or(0);
    for (origin, other) in others {
        bytes += other.offered_bytes.with_context(|| {
            format!(
                "{origin} is not ready for it: run `onggi admin remove-minio-files --as-copied` on each machine, and \
                 see its status"
            )
        })?;
    }
    Ok(bytes)
}

/// Fails if the waiting bodies would not fit even after all of MinIO's files, which take `minio_bytes`, are freed.
pub(super) fn check_fit(bodies: &Bodies, safety: &Safety, usable_bytes: u64, minio_bytes: u64) -> Result<()> {
    let average_bytes = bodies.waiting_bytes / bodies.waiting.max(1);
    let needed_bytes = capacity::needed_bytes(average_bytes, safety).saturating_mul(bodies.waiting);
    let gained_bytes = minio_bytes / safety.layout.width.max(1) * safety.layout.data.max(1);
    let room_bytes = usable_bytes.saturating_add(gained_bytes);
    ensure!(
        needed_bytes <= room_bytes,
        "the copies need {}, and as {} only {} would fit even without MinIO's files, so the way back is kept: add space, \
         or run `onggi admin remove-minio-files --as-copied --force` if the objects shrink enough by compression",
        output::bytes(needed_bytes),
        safety.layout,
        output::bytes(room_bytes)
    );
    Ok(())
}

/// Returns whether the store survives as many failures as it is meant to.
pub(super) fn is_safe(safety: &Safety) -> bool {
    let meets_tolerance =
        safety.disks_may_fail >= safety.disks_to_tolerate && safety.hosts_may_fail >= safety.hosts_to_tolerate;
    (meets_tolerance || safety.has_too_few_devices)
        && safety.volumes_unavailable == 0
        && safety.domains_missing == 0
        && safety.mirror.is_none_or(|mirror| mirror.is_complete)
}
