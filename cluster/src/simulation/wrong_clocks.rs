//! Sets the clock of one host after another far ahead or behind. Meanwhile a client writes versions that are locked and
//! expire after 30 days, and tries to delete them.
//!
//! This checks that no version is deleted or hidden, and that none gets a timestamp so early that it would be deleted
//! or hidden too soon.

use std::time::Duration;

use tokio::time::sleep;

use super::Scenario;
use super::node::Up;
use super::world::{World, root_change};
use crate::client::Route;
use crate::client::bucket_steps::NewBucket;
use crate::clock::FAR_OFF_MS;
use crate::id::{BucketId, UserId, VersionId};
use crate::metadata::bucket::BucketSetting;
use crate::metadata::command::Change;
use crate::metadata::lifecycle::{DAY_MS, Expiration, LifecycleFilter, LifecycleRecord, LifecycleRule, SetLifecycle};
use crate::metadata::object::command::{DeleteObject, VersionSelector, WriteCondition};
use crate::metadata::object::lock::{DefaultRetention, RetentionMode, RetentionPeriod};
use crate::metadata::object::query;
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::system_change::SystemChange;
use crate::testing::put_object;

const DAYS: u32 = 30;
/// How long all clocks are correct between two faults. It is longer than a node takes to ask all hosts for the time, so
/// that a node never sees two wrong clocks at once.
const RIGHT_FOR: Duration = Duration::from_secs(2);

pub struct LockedVersions {
    world: World,
    bucket: BucketId,
    written: Vec<(String, VersionId)>,
}

impl LockedVersions {
    pub async fn prepare(world: &World) -> Self {
        let (_, up) = world.up().swap_remove(0);
        let client = up.cluster.metadata();
        let new = NewBucket { object_lock: true, ..NewBucket::default() };
        let created = client.create_bucket_with(UserId::ROOT, "locked".to_owned(), new).await;
        let Ok(Outcome::BucketCreated { bucket }) = created else { panic!("{created:?}") };
        let default = DefaultRetention { mode: RetentionMode::Compliance, period: RetentionPeriod::Days(DAYS) };
        let rule = LifecycleRule {
            id: "month".to_owned(),
            enabled: true,
            filter: LifecycleFilter::default(),
            expiration: Some(Expiration::Days(DAYS)),
            noncurrent: None,
            upload_days: None,
            transitions: Vec::new(),
        };
        let lifecycle = LifecycleRecord { rules: vec![rule], ..LifecycleRecord::default() };
        for change in [
            root_change(OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::ObjectLock(Some(default)) }),
            root_change(OwnerChange::SetLifecycle(SetLifecycle { bucket, lifecycle })),
            Change::System(SystemChange::MarkLifecycle { user: UserId::ROOT, bucket, has_changed: true }),
        ] {
            assert_eq!(client.commit(change).await.expect("commits"), Outcome::Done);
        }
        Self { world: world.clone(), bucket, written: Vec::new() }
    }

    /// Sets wrong clocks, and writes and deletes versions, until the future is dropped.
    pub async fn run(&mut self, scenario: Scenario) {
        let world = self.world.clone();
        tokio::join!(biased; set_clocks(&world, scenario), self.keep_using());
    }

    async fn keep_using(&mut self) {
        for number in 0..=u32::MAX {
            sleep(Duration::from_millis(200)).await;
            let mut up = self.world.up();
            if !up.is_empty() {
                let (_, up) = up.swap_remove(self.world.random_in(0..up.len() as u64) as usize);
                up.stopped.run_until_cancelled(self.write_and_delete(&up, number.to_string())).await;
            }
        }
    }

    async fn write_and_delete(&mut self, up: &Up, key: String) {
        let client = up.cluster.metadata();
        let bucket = self.bucket;
        let started_ms = self.world.true_ms();
        let put = client.commit(root_change(OwnerChange::put_object(put_object(bucket, &key)))).await;
        if let Ok(Outcome::ObjectWritten(written)) = put {
            assert!(written.modified_ms + FAR_OFF_MS >= started_ms, "{key} is dated early: {written:?}");
            let id_ms = written.version.clock() >> 16;
            assert!(id_ms <= self.world.true_ms() + FAR_OFF_MS, "the id of {key} is from the future: {written:?}");
            self.written.push((key, written.version));
        }
        let Some((key, version)) = self.written.first().cloned() else { return };
        let delete =
            DeleteObject { key, version: VersionSelector::Id(version), condition: WriteCondition::None, random: 0 };
        let delete = OwnerChange::DeleteObjects { bucket, deletes: vec![delete], bypass_governance: false };
        if let Ok(Outcome::ObjectsDeleted(deleted)) = client.commit(root_change(delete)).await {
            assert!(deleted.iter().all(Result::is_err), "a locked version was deleted: {deleted:?}");
        }
    }

    /// Checks that no version has expired early. Call this when the cluster has converged.
    pub async fn check(self) {
        let (_, up) = self.world.up().swap_remove(0);
        let owner = UserId::ROOT.owner_key();
        let bucket = self.bucket;
        for (key, version) in self.written {
            let client = up.cluster.metadata();
            let lookup_key = key.clone();
            let latest = client.read(Route::Owner(owner), move |view| {
                query::version(view, owner, bucket, &lookup_key, VersionSelector::Latest)
            });
            let latest = latest.await.expect("reads").map(|(record, _)| record.version);
            assert_eq!(latest, Some(version), "{key} expired early");
        }
    }
}

/// Sets wrong clocks in an endless loop. Only the initial nodes get wrong clocks: a real disk that is added learns the
/// time from its process, but simulated nodes share no process.
async fn set_clocks(world: &World, scenario: Scenario) {
    loop {
        sleep(RIGHT_FOR).await;
        let node_number = world.random_in(1..scenario.nodes + 1);
        let wrong = if scenario.is_one_host { 1..=scenario.nodes } else { node_number..=node_number };
        let set = |days: i64| {
            world.note(|| format!("the clocks of nodes {wrong:?} are wrong by {days} days"));
            let nodes = world.nodes();
            let nodes = nodes.iter().filter(|(id, _)| wrong.contains(&id.0));
            nodes.for_each(|(_, node)| node.clock.jump(days * DAY_MS as i64));
        };
        set([60, -60, 300, -3_000][world.random_in(0..4) as usize]);
        sleep(Duration::from_millis(world.random_in(1_000..6_000))).await;
        set(0);
    }
}
