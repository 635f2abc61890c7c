//! What an operator asks of tiers: their state, whether the cluster can give a location, and whether a tier is empty
//! (docs/internals/tiers.md). The services commit the changes, and `data` moves the bytes.

mod watch;

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::client::placement::Placement;
use crate::client::{MetadataClient, Route};
use crate::data::{DataClient, TierScan};
use crate::error::{Error, ErrorKind, Result};
use crate::id::OwnerKey;
use crate::metadata::membership::RangeRecord;
use crate::metadata::spread;
use crate::metadata::tier::dependents::{DependentBucket, Dependents};
use crate::metadata::tier::usage;
use crate::metadata::tier::{self, TierDisks, TierId, TierLocation, TierRecord, TiersRecord};
use crate::metadata::view::MetadataView;
use crate::metadata::volume::VolumeRecord;
use crate::placement::{replica_map, volumes};

pub use watch::TierGauges;

/// How long the status of the cluster waits for a figure, and how long the list of tiers does.
const STATUS_WAIT: Duration = Duration::from_secs(3);
const LIST_WAIT: Duration = Duration::from_secs(20);

/// The status keeps its figures for this many times as long as it took to get them.
const KEEP_FACTOR: u32 = 10;
const KEEP_MIN: Duration = Duration::from_secs(1);

/// How long after its drain a tier may be removed without a look at its remote. The last copies are committed by then.
const FORCE_WAIT_MS: u64 = 2 * 60_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierStatus {
    pub tier: TierRecord,
    /// The name of the remote.
    pub remote: Option<String>,
    /// The directory in the bucket of the remote.
    pub prefix: Option<String>,
    /// `None` for a local tier, and if a group does not answer.
    pub blobs: Option<u64>,
    /// The stored bytes, without copies and parity. `None` if they are not known at the moment.
    pub bytes: Option<u64>,
    /// The versions whose bytes lie in the tier, and their plain size. `None` if a group does not answer.
    pub objects: Option<u64>,
    pub object_bytes: Option<u64>,
    /// The buckets with the most bytes in the tier, the largest first.
    pub buckets: Vec<DependentBucket>,
    /// The versions that wait to move into the tier or out of it. Each group counts only up to a limit.
    pub waiting: Option<u64>,
    /// Whether nothing is deleted because this cluster is a copy, or a copy has used the tier.
    pub needs_claim: bool,
    /// Whether the remote answers. For a local tier, whether it has volumes that take blobs.
    pub is_reachable: bool,
    pub problem: Option<String>,
}

impl TierStatus {
    fn set_dependents(&mut self, all: &Dependents) {
        let TierRecord { id, class, .. } = self.tier;
        let total = all.totals.get(id);
        self.objects = Some(total.versions);
        self.object_bytes = Some(total.bytes);
        self.buckets = all.buckets.iter().filter(|bucket| bucket.count.tier == id).cloned().collect();
        let waiting = all.waiting.iter().filter(|moves| moves.route.class == class || moves.route.target == class);
        self.waiting = Some(waiting.map(|moves| moves.versions).sum());
    }
}

/// The figures that the status got last.
struct Kept {
    epoch: u64,
    until: Instant,
    statuses: Vec<TierStatus>,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct Tiers {
    metadata: MetadataClient,
    data: DataClient,
    kept: Arc<Mutex<Option<Kept>>>,
    gauges: Arc<Mutex<Vec<TierGauges>>>,
}

impl Tiers {
    pub fn new(metadata: MetadataClient, data: DataClient) -> Self {
        Self { metadata, data, kept: Arc::default(), gauges: Arc::default() }
    }

    pub async fn current(&self) -> Result<TiersRecord> {
        self.metadata.read(Route::System, |view| tier::tiers(view)).await
    }

    /// Measures all tiers.
    pub fn list(&self) -> BoxFuture<'_, Result<Vec<TierStatus>>> {
        Box::pin(async move { Ok(self.measure(&self.current().await?, LIST_WAIT).await) })
    }

    /// Like `list`, but needs no quorum, and may return figures that are some seconds old.
    pub fn status(&self) -> BoxFuture<'_, Vec<TierStatus>> {
        Box::pin(async move {
            let tiers = self.data.tiers();
            let started_at = Instant::now();
            if let Some(statuses) = self.kept_statuses(tiers.epoch, started_at) {
                return statuses;
            }
            let statuses = self.measure(&tiers, STATUS_WAIT).await;
            let until = Instant::now() + KEEP_MIN.max(started_at.elapsed() * KEEP_FACTOR);
            *self.kept.lock() = Some(Kept { epoch: tiers.epoch, until, statuses: statuses.clone() });
            statuses
        })
    }

    fn kept_statuses(&self, epoch: u64, now: Instant) -> Option<Vec<TierStatus>> {
        let kept = self.kept.lock();
        kept.as_ref().filter(|kept| kept.epoch == epoch && now < kept.until).map(|kept| kept.statuses.clone())
    }

    async fn measure(&self, tiers: &TiersRecord, wait: Duration) -> Vec<TierStatus> {
        if tiers.tiers.is_empty() {
            return Vec::new();
        }
        let blobs = self.data.remote_blobs();
        let has_remotes = tiers.tiers.iter().any(|tier| tier.remote().is_some());
        let usage = async { if has_remotes { timeout(wait, blobs.context().usage()).await.ok()?.ok() } else { None } };
        let each: Vec<_> = tiers.tiers.iter().map(|tier| self.measure_tier(tier, wait)).collect();
        let dependents = timeout(wait, blobs.context().dependents());
        let (usage, dependents, damaged, mut statuses) =
            futures::join!(usage, dependents, timeout(wait, blobs.damaged_counts()), join_all(each));
        if let Ok(Ok(dependents)) = dependents {
            statuses.iter_mut().for_each(|status| status.set_dependents(&dependents));
        }
        let damaged = damaged.unwrap_or_default();
        for status in statuses.iter_mut().filter(|status| status.tier.remote().is_some()) {
            let usage = usage.as_ref().map(|usage| usage.get(status.tier.id));
            status.blobs = usage.map(|usage| usage.blobs);
            status.bytes = usage.map(|usage| usage.bytes);
            if let Some(count) = damaged.get(&status.tier.id) {
                let problem = format!(
                    "blobs are missing or damaged ({count} so far); `onggi admin lost list` names their objects"
                );
                status.problem.get_or_insert(problem);
            }
        }
        statuses
    }

    async fn measure_tier(&self, tier: &TierRecord, wait: Duration) -> TierStatus {
        let mut status = TierStatus {
            tier: tier.clone(),
            remote: None,
            prefix: None,
            blobs: None,
            bytes: None,
            objects: None,
            object_bytes: None,
            buckets: Vec::new(),
            waiting: None,
            needs_claim: false,
            is_reachable: false,
            problem: None,
        };
        let measure = async {
            match tier.location {
                TierLocation::Remote { .. } => self.measure_remote(&mut status).await,
                TierLocation::Local { data_shards, .. } => self.measure_local(&mut status, data_shards).await,
            }
        };
        let measured = timeout(wait, measure).await;
        match measured {
            Ok(Ok(())) => {}
            Ok(Err(error)) => status.problem = Some(error.to_string()),
            Err(_) => status.problem = Some(format!("no answer within {} seconds", wait.as_secs())),
        }
        status
    }

    async fn measure_remote(&self, status: &mut TierStatus) -> Result<()> {
        let (Some(remote), Some(directory)) = (status.tier.remote(), status.tier.directory()) else { return Ok(()) };
        let remote = self.metadata.remotes().record(remote).await?;
        status.prefix = Some(format!("{}{directory}", remote.settings.prefix));
        status.remote = Some(remote.name);
        self.data.remote_blobs().probe(&status.tier).await?;
        status.is_reachable = true;
        if remote.is_read_only {
            status.problem = Some("the remote is read-only, so no blob is written or deleted there".to_owned());
        }
        let checked = self.data.remote_blobs().check_sole_user(&status.tier).await;
        status.needs_claim = checked.as_ref().is_err_and(|error| error.kind() == ErrorKind::Conflict);
        checked.map(drop)
    }

    async fn measure_local(&self, status: &mut TierStatus, data_shards: u16) -> Result<()> {
        let placement = self.metadata.read_own_copy(|view| Placement::read(view)).await?.ok_or_else(being_founded)?;
        let id = status.tier.id;
        let map = replica_map(&placement);
        let has_volumes = |has_shards: bool| {
            let mut writable = map.new_volumes_of_tier(id).filter_map(|volume| placement.volumes.get(&volume));
            writable.any(|volume| (volume.data_shards > 0) == has_shards)
        };
        status.is_reachable = has_volumes(false) && has_volumes(data_shards > 0);
        if !status.is_reachable && !status.tier.is_draining() {
            let problem = "it has no volumes that meet the cluster's tolerance, so its blobs wait on ordinary volumes";
            status.problem = Some(problem.to_owned());
        }
        let is_own = |volume: &&VolumeRecord| volume.tier.is_some_and(|tier| tier.id == id);
        let own: Vec<VolumeRecord> = placement.volumes.values().filter(is_own).cloned().collect();
        if let Some(sizes) = self.data.volume_sizes().fetch(&own).await {
            let bytes = |volume: &VolumeRecord| {
                sizes.get(&volume.volume).copied().unwrap_or(0) * u64::from(volume.data_shards.max(1))
            };
            status.bytes = Some(own.iter().map(bytes).sum());
        }
        Ok(())
    }

    /// Returns the location on these disks with this code, or else with the cheapest one. Fails with `Conflict` if it
    /// would survive less than the cluster tolerates.
    pub async fn local_location(&self, disks: TierDisks, code: Option<(u16, u16)>) -> Result<TierLocation> {
        let placement = self.metadata.read(Route::System, |view| Placement::read(view)).await?;
        let code = volumes::tier_code(&placement.ok_or_else(being_founded)?, disks, code);
        let (data_shards, parity_shards) = code.map_err(|reason| Error::new(ErrorKind::Conflict, reason))?;
        Ok(TierLocation::Local { disks, data_shards, parity_shards })
    }

    /// Deletes the orphans of a remote tier.
    pub fn scan<'a>(&'a self, tier: &'a TierRecord) -> BoxFuture<'a, Result<TierScan>> {
        Box::pin(self.data.tier_sweeper().scan(tier))
    }

    /// Declares that no other copy of this cluster will run, so that it deletes from a remote tier without delay.
    pub fn claim<'a>(&'a self, tier: &'a TierRecord) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.data.remote_blobs().claim(tier))
    }

    pub async fn marks(&self, tier: TierId) -> Result<Vec<u64>> {
        Ok(self.data.remote_blobs().context().marks(tier).await?.marks)
    }

    /// Tries to delete the marks of a remote tier that was removed. They are empty objects, so a failure is only logged.
    pub fn delete_marks<'a>(&'a self, tier: &'a TierRecord, marks: &'a [u64]) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let deleted = timeout(LIST_WAIT, self.data.remote_blobs().delete_marks(tier, marks)).await;
            if !matches!(deleted, Ok(Ok(()))) {
                tracing::info!(class = %tier.class, "the mark of a removed tier stays on its remote");
            }
        })
    }

    /// Fails with `Conflict` unless a remote tier is drained, and no blob is or will be referenced in it. With
    /// `skips_remote`, the remote is not asked, and may keep orphans.
    pub fn check_empty<'a>(&'a self, tier: &'a TierRecord, skips_remote: bool) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let conflict = |reason: String| Err(Error::new(ErrorKind::Conflict, reason));
            let class = tier.class;
            let Some(draining_since_ms) = tier.draining_since_ms else {
                return conflict(format!("the tier still takes blobs: run `onggi admin tier drain {class}` first"));
            };
            let is_settled = self.metadata.now_ms() >= draining_since_ms.saturating_add(FORCE_WAIT_MS);
            self.metadata.check_reconciled().await?;
            let blobs = self.referenced_blobs(tier.id).await?;
            if blobs > 0 {
                return conflict(format!("objects still have blobs in the tier ({blobs}): wait until it is drained"));
            }
            if skips_remote && is_settled {
                return Ok(());
            }
            // A copy that may still be committed has its object on the remote.
            match self.scan(tier).await {
                Ok(scan) if scan.blobs == 0 => Ok(()),
                Ok(scan) if scan.delayed > 0 => conflict(format!(
                    "blobs stay on the remote for `storage.tier_delete_delay` after a start ({}): wait, or, if no other \
                     copy of this store will ever run again, run `onggi admin tier claim {class}`",
                    scan.delayed
                )),
                Ok(scan) => {
                    conflict(format!("blobs are not deleted from the remote yet ({}): try again later", scan.blobs))
                }
                Err(_) if skips_remote => {
                    conflict("copies may still be under way: try again in two minutes".to_owned())
                }
                Err(error) => Err(error),
            }
        })
    }

    /// Counts the blobs of a remote tier with linearizable reads.
    async fn referenced_blobs(&self, tier: TierId) -> Result<u64> {
        let read = move |view: &dyn MetadataView, part: RangeRecord| {
            Ok(vec![usage::usage(view, &spread::keys_in(view, part)?)?.get(tier).blobs])
        };
        let all_owners = RangeRecord { first: OwnerKey(0), last: OwnerKey(u64::MAX) };
        Ok(self.metadata.read_parts(all_owners, read).await?.into_iter().sum())
    }
}

fn being_founded() -> Error {
    Error::new(ErrorKind::Unavailable, "the cluster is being founded")
}
