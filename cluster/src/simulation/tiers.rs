//! Gives a storage class a tier on a remote that loses, delays and repeats requests, and that is sometimes down or full.
//! An operator drains the tier and sets it again, and a client writes, restores, reads and deletes versions of its own.
//! The other clients write half of their objects into the class too.
//!
//! This checks that every acknowledged version can be read, wherever it lies, and that a move changes neither its id nor
//! its date. `invariants::tiered_bytes` checks that the remote has no orphan in the end.

use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt as _;
use tokio_util::sync::CancellationToken;

use super::key_ranges::pause;
use super::lasting_objects::SIZES;
use super::node::{CLUSTER, GRACE, Up};
use super::world::{World, root_change};
use super::{Scenario, bodies, failing_disks, invariants};
use crate::client::Route;
use crate::error::{ErrorKind, Result};
use crate::id::{BucketId, UserId, VersionId};
use crate::metadata::command::Change;
use crate::metadata::lifecycle::transition::{Transition, TransitionTime};
use crate::metadata::lifecycle::{LifecycleFilter, LifecycleRecord, LifecycleRule, SetLifecycle};
use crate::metadata::notification::EventKind;
use crate::metadata::object::command::{DeleteObject, PutObject, VersionSelector, WriteCondition};
use crate::metadata::object::{VersionKind, VersionOptions, query};
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::remote::remote_by_name;
use crate::metadata::storage_class::StorageClass;
use crate::metadata::system_change::SystemChange;
use crate::metadata::tier::{TierChange, TierLocation};
use crate::metadata::transition::{RestoreObject, RestoreStatus};
use crate::remote::memory::{Faults, MemoryRemote};
use crate::testing::put_object;

const READ_FROM_TIER: &str = "a version was read from the tier";
const RESTORED_COPY_READ: &str = "a restored copy was read";
const READ_AFTER_RETURN: &str = "a version was read after it had come back from the tier";
/// The default seeds together must have each of these events. Otherwise they would pass without testing tiers.
pub const MILESTONES: [&str; 3] = [READ_FROM_TIER, RESTORED_COPY_READ, READ_AFTER_RETURN];

const CLASS: StorageClass = StorageClass::GLACIER_IR;
const REMOTE_NAME: &str = "cold";
/// A lifecycle rule moves the keys with this prefix. The other keys get the class from their PUT.
const AGING: &str = "aging/";
const VERSIONS_MIN: usize = 4;
const VERSIONS_MAX: usize = 12;
/// The length of the day for which a copy is restored.
const DAY_MS: u64 = 4000;
/// A scan that takes a blob for an orphan deletes it within this time: one grace period until the blob is old enough, one
/// until the scan trusts its finding, and the pauses between the scans.
const SCANNED_WITHIN: Duration = GRACE.saturating_mul(3);
const UNRELIABLE: Faults = Faults {
    drop_before: 0.05,
    drop_after: 0.05,
    late: 0.05,
    repeat: 0.05,
    throttle: 0.05,
    cut_body: 0.05,
    delay_max: Duration::from_millis(100),
    // This is longer than the grace period of the sweep, so a blob can appear after it was deleted as an orphan.
    late_max: Duration::from_secs(25),
    part_interval: Duration::ZERO,
    is_down: false,
    is_full: false,
    ignores_conditions: false,
    ignores_expiry: false,
    refuses_expiry: false,
};

/// Returns whether the run of this seed has a tier. Runs that measure space or count disks have none.
pub fn has_tier(seed: u64, scenario: Scenario) -> bool {
    let is_plain = scenario.accident.is_none() && scenario.topology.is_none() && scenario.machines.is_none();
    is_plain && scenario.allowed.ranges && seed % 7 >= 4
}

/// Returns the options with which the other clients write their object of this number.
pub fn options_for(up: &Up, number: u64) -> VersionOptions {
    let is_cold = number % 16 < 8 && up.cluster.data().tiers().by_class(CLASS).is_some();
    let storage_class = if is_cold { CLASS } else { StorageClass::Standard };
    VersionOptions { storage_class, ..VersionOptions::default() }
}

struct Version {
    key: String,
    id: VersionId,
    modified_ms: u64,
    body: Bytes,
    was_on_tier: bool,
}

pub struct TieredVersions {
    world: World,
    bucket: BucketId,
    /// Set once the remote, the tier and the lifecycle rule exist.
    location: Option<TierLocation>,
    acknowledged: Vec<Version>,
    /// Each attempt has its own key, because an attempt that failed may still be committed.
    attempts: u64,
}

impl TieredVersions {
    pub async fn prepare(world: &World) -> Self {
        let (_, up) = world.up().swap_remove(0);
        let created = up.cluster.metadata().create_bucket(UserId::ROOT, "tiered".to_owned(), String::new()).await;
        let Ok(Outcome::BucketCreated { bucket }) = created else { panic!("{created:?}") };
        Self { world: world.clone(), bucket, location: None, acknowledged: Vec::new(), attempts: 0 }
    }

    /// Works until `stop` is cancelled, and then ends the faults of the remote.
    pub async fn run(mut self, stop: CancellationToken) -> Self {
        let world = self.world.clone();
        while pause(&world, 50..400, &stop).await {
            let has_tiers = |up: &Up| up.cluster.metadata().level() >= SystemChange::TIERS_LEVEL;
            let Some(up) = world.any_node().filter(has_tiers) else { continue };
            if let Some(Err(error)) = up.stopped.run_until_cancelled(self.step(&up)).await {
                assert_ne!(error.kind(), ErrorKind::Corrupt, "{error}");
                world.note(|| format!("a request about the tier has failed: {error}"));
            }
        }
        world.remote().set_faults(Faults::default());
        world.remote().settle().await;
        self
    }

    async fn step(&mut self, up: &Up) -> Result<()> {
        let Some(location) = self.location else { return self.set_up(up).await };
        let count = self.acknowledged.len();
        if count < VERSIONS_MIN {
            return self.put(up).await;
        }
        let index = self.world.random_in(0..count as u64) as usize;
        match self.world.random_in(0..30) {
            0 => self.change_tier(up, TierChange::DrainTier { class: CLASS }).await,
            1..4 => self.change_tier(up, TierChange::SetTier { class: CLASS, location }).await,
            4..8 => {
                self.change_faults();
                Ok(())
            }
            8..14 if count < VERSIONS_MAX => self.put(up).await,
            14..16 => self.delete(up, index).await,
            16..20 => self.restore(up, index).await,
            _ => self.read(up, index).await,
        }
    }

    /// Can be repeated after any failure.
    async fn set_up(&mut self, up: &Up) -> Result<()> {
        let metadata = up.cluster.metadata();
        metadata.commit(Change::System(MemoryRemote::add_change(REMOTE_NAME))).await?;
        let remote = metadata.read(Route::System, |view| remote_by_name(view, REMOTE_NAME)).await?;
        let location = TierLocation::Remote { remote: remote.expect("was added").id, cluster: CLUSTER };
        self.change_tier(up, TierChange::SetTier { class: CLASS, location }).await?;
        let rule = LifecycleRule {
            id: "at once".to_owned(),
            enabled: true,
            filter: LifecycleFilter { prefix: Some(AGING.to_owned()), ..LifecycleFilter::default() },
            expiration: None,
            noncurrent: None,
            upload_days: None,
            transitions: vec![Transition { class: CLASS, time: TransitionTime::Days(0), is_minio: true }],
        };
        let lifecycle = LifecycleRecord { rules: vec![rule], ..LifecycleRecord::default() };
        let set = OwnerChange::SetLifecycle(SetLifecycle { bucket: self.bucket, lifecycle });
        assert_eq!(metadata.commit(root_change(set)).await?, Outcome::Done);
        self.world.remote().set_faults(UNRELIABLE);
        self.location = Some(location);
        Ok(())
    }

    async fn change_tier(&self, up: &Up, change: TierChange) -> Result<()> {
        self.world.note(|| format!("the operator asks for {change:?}"));
        let outcome = up.cluster.metadata().commit(Change::System(SystemChange::ChangeTier(change))).await?;
        assert_eq!(outcome, Outcome::Done);
        Ok(())
    }

    fn change_faults(&self) {
        let choice = self.world.random_in(0..6);
        let faults = Faults { is_down: choice == 0, is_full: choice == 1, ..UNRELIABLE };
        self.world.note(|| format!("the remote is down: {}, and full: {}", faults.is_down, faults.is_full));
        self.world.remote().set_faults(faults);
    }

    async fn put(&mut self, up: &Up) -> Result<()> {
        self.attempts += 1;
        let number = self.attempts;
        let bytes = SIZES[self.world.random_in(0..SIZES.len() as u64) as usize];
        let make_body = if number.is_multiple_of(3) { bodies::compressible } else { bodies::incompressible };
        // The other clients count their seeds from 1.
        let body = Bytes::from(make_body(u64::MAX - number, bytes as usize));
        let (key, storage_class) = if number.is_multiple_of(2) {
            (format!("{AGING}{number}"), StorageClass::Standard)
        } else {
            (number.to_string(), CLASS)
        };
        let is_encrypted = self.world.random_in(0..3) == 0;
        let mut writer = up.cluster.data().blob_writer(UserId::ROOT.owner_key(), is_encrypted);
        writer.push(body.clone()).await?;
        let put = PutObject { content: writer.finish().await?, ..put_object(self.bucket, &key) };
        let options = VersionOptions { storage_class, ..VersionOptions::default() };
        let change = OwnerChange::PutObject { options, event: EventKind::Put, put };
        if let Outcome::ObjectWritten(written) = up.cluster.metadata().commit(root_change(change)).await? {
            self.world.note(|| format!("{key} was written for the tier"));
            let modified_ms = written.modified_ms;
            self.acknowledged.push(Version { key, id: written.version, modified_ms, body, was_on_tier: false });
        }
        Ok(())
    }

    async fn delete(&mut self, up: &Up, index: usize) -> Result<()> {
        let Version { key, .. } = self.acknowledged.swap_remove(index);
        let delete = DeleteObject { key, version: VersionSelector::Latest, condition: WriteCondition::None, random: 0 };
        let change =
            OwnerChange::DeleteObjects { bucket: self.bucket, deletes: vec![delete], bypass_governance: false };
        up.cluster.metadata().commit(root_change(change)).await?;
        Ok(())
    }

    /// The restore is refused if the version has not reached its class, or if another restore is in progress.
    async fn restore(&self, up: &Up, index: usize) -> Result<()> {
        let Version { key, id, .. } = &self.acknowledged[index];
        let days = if self.world.random_in(0..3) == 0 { None } else { Some(1) };
        let restore = RestoreObject { bucket: self.bucket, key: key.clone(), version: *id, days, day_ms: DAY_MS };
        let outcome = up.cluster.metadata().commit(root_change(OwnerChange::RestoreObject(restore))).await?;
        self.world.note(|| format!("{key} is restored for {days:?} days: {outcome:?}"));
        Ok(())
    }

    async fn read(&mut self, up: &Up, index: usize) -> Result<()> {
        let version = &mut self.acknowledged[index];
        let owner = UserId::ROOT.owner_key();
        let bucket = self.bucket;
        let key = version.key.clone();
        let found = up
            .cluster
            .metadata()
            .read(Route::Owner(owner), move |view| query::version(view, owner, bucket, &key, VersionSelector::Latest))
            .await?;
        let Some((record, _)) = found else { panic!("{} is lost", version.key) };
        assert_eq!((record.version, record.modified_ms), (version.id, version.modified_ms), "{}", version.key);
        let VersionKind::Object(object) = &record.kind else { panic!("{} is hidden", version.key) };
        let data = up.cluster.data();
        let is_on_tier = data.is_remote(&object.content);
        let pieces: Vec<Bytes> = data.read(&object.content, object.bytes, 0..object.bytes).try_collect().await?;
        assert!(pieces.concat() == version.body, "{} has other bytes in {:?}", version.key, object.content);
        if is_on_tier {
            version.was_on_tier = true;
            self.world.note(|| format!("{READ_FROM_TIER}: {}", version.key));
        } else if matches!(record.restore_status(), Some(RestoreStatus::Restored { .. })) {
            self.world.note(|| format!("{RESTORED_COPY_READ}: {}", version.key));
        } else if version.was_on_tier {
            self.world.note(|| format!("{READ_AFTER_RETURN}: {}", version.key));
        }
        Ok(())
    }

    /// Fills the tier, lets it be scanned, reads every version through every node, empties the tier, and reads them again
    /// while the remote is down. Call this when the cluster has converged.
    pub async fn check(mut self) {
        let Some(location) = self.location else { return };
        let world = self.world.clone();
        let (_, up) = world.up().swap_remove(0);
        // The operator may have drained the tier last, and then no version has had to reach it.
        self.change_tier(&up, TierChange::SetTier { class: CLASS, location }).await.expect("sets");
        invariants::converge(&world).await;
        tokio::time::sleep(SCANNED_WITHIN).await;
        self.read_all().await;
        self.change_tier(&up, TierChange::DrainTier { class: CLASS }).await.expect("drains");
        failing_disks::until(&world, "the remote is empty", || world.remote().objects_without_marks().is_empty()).await;
        invariants::converge(&world).await;
        world.remote().set_faults(Faults { is_down: true, ..Faults::default() });
        self.read_all().await;
    }

    async fn read_all(&mut self) {
        for (node, up) in self.world.up() {
            for index in 0..self.acknowledged.len() {
                let mut read = self.read(&up, index).await;
                // A restored copy may have expired between the read of its record and that of its bytes.
                if read.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
                    read = self.read(&up, index).await;
                }
                if let Err(error) = read {
                    panic!("all is well, but node {} cannot read {}: {error}", node.0, self.acknowledged[index].key);
                }
            }
        }
    }
}
