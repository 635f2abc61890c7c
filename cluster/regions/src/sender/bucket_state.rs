//! A replicated bucket or one of its key ranges at one moment, with its owner and what each destination lacks.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use onggi_cluster::Result;
use onggi_cluster::client::Route;
use onggi_metadata::bucket::{self, BucketRecord};
use onggi_metadata::command::Change;
use onggi_metadata::id::{BucketId, UserId};
use onggi_metadata::key::BucketSpace;
use onggi_metadata::lifecycle;
use onggi_metadata::region::MirroredSettings;
use onggi_metadata::replication::marks::MarksRecord;
use onggi_metadata::replication::{self, Destination, DestinationId, OutboxCounts, ReplicationRecord, mirror};
use onggi_metadata::system_change::SystemChange;
use onggi_metadata::view::{MetadataView, record};
use parking_lot::Mutex;

use crate::policy::sent_policy;
use crate::sender::bucket_list::{BucketList, Owner};
use crate::sender::offsite::Offsite;
use crate::sender::recipient::Recipient;
use crate::sender::rows::Rows;
use crate::sender::tasks::SenderTask;
use crate::sender::{Bucket, RegionSender};

pub struct BucketState {
    pub bucket: BucketRecord,
    pub settings: MirroredSettings,
    pub owner: Arc<Owner>,
    pub destinations: BTreeMap<DestinationId, Backlog>,
    /// The marks, if this is the home of a bucket that is or was divided.
    pub marks: Option<MarksRecord>,
    bucket_list: Arc<BucketList>,
}

/// A destination, and the changes that it lacks.
pub struct Backlog {
    /// The destination, or `None` if no rule has it any more.
    pub destination: Option<Destination>,
    pub counts: OutboxCounts,
    oldest_ms: Option<u64>,
    pub is_refilling: bool,
    /// Whether the destination is or was a remote, and has checks or open uploads.
    has_mirror_records: bool,
    first_check_ms: Option<u64>,
}

impl BucketState {
    /// Returns `None` if the bucket was deleted, or if the range does not exist yet or any more.
    pub async fn read(sender: &RegionSender, (user, bucket): Bucket) -> Result<Option<Self>> {
        let owner = user.key_of(bucket);
        let bucket_list = sender.bucket_list();
        let read = move |view: &dyn MetadataView| {
            let Some(record) = bucket::query::bucket_by_id(view, owner, bucket)? else {
                return Ok(None);
            };
            let settings = MirroredSettings {
                tags: record.tags.clone(),
                cors: record.cors.clone(),
                policy: bucket::query::bucket_policy(view, owner, bucket)?.map_or_else(String::new, sent_policy),
                lifecycle: lifecycle::query::lifecycle(view, owner, bucket)?.unwrap_or_default(),
            };
            let space = BucketSpace::new(owner, bucket);
            let has_ranges = record.range.is_some() && record.is_home();
            let marks = if has_ranges { Some(replication::query::marks(view, space)?) } else { None };
            let destinations = destinations(view, space, record.has_mirror)?;
            Ok(Some((record, settings, destinations, marks)))
        };
        let found = sender.metadata.read(Route::Owner(owner), read).await?;
        let owner = bucket_list.owners.get(&user).cloned().unwrap_or_default();
        Ok(found.map(|(bucket, settings, destinations, marks)| Self {
            bucket,
            settings,
            owner,
            destinations,
            marks,
            bucket_list,
        }))
    }

    pub fn lags(&self, user: UserId, now_ms: u64) -> Vec<Lag> {
        let bucket = self.bucket.home_id();
        let lag = |(destination_id, backlog): (&DestinationId, &Backlog)| {
            // A destination without a rule has no lag.
            let region = backlog.destination.as_ref()?.region.clone();
            let lag_ms = backlog.oldest_ms.map_or(0, |oldest_ms| now_ms.saturating_sub(oldest_ms));
            Some(Lag { user, bucket, destination: *destination_id, region, counts: backlog.counts.clone(), lag_ms })
        };
        self.destinations.iter().filter_map(lag).collect()
    }

    /// Returns whether an operator has paused the region.
    pub fn is_paused(&self, backlog: &Backlog) -> bool {
        self.bucket_list.paused_regions.contains(backlog.region())
    }
}

impl Backlog {
    /// Returns the name of the region. It is empty for this cluster, or if no rule has this destination.
    pub fn region(&self) -> &str {
        self.destination.as_ref().map_or("", |destination| &destination.region)
    }

    pub fn has_work(&self) -> bool {
        self.counts.rows > 0 || self.is_refilling
    }
}

/// Returns all destinations that have a rule, or still have rows.
fn destinations(
    view: &dyn MetadataView,
    space: BucketSpace,
    has_mirror: bool,
) -> Result<BTreeMap<DestinationId, Backlog>> {
    let rules: ReplicationRecord = record(view, &space.replication())?.unwrap_or_default();
    let mut counts: BTreeMap<_, _> = replication::query::outbox_counts(view, space)?.into_iter().collect();
    let mirrors = if has_mirror { mirror::destinations_with_records(view, space)? } else { Vec::new() };
    for id in rules.destinations.iter().map(|known| &known.id).chain(&mirrors) {
        counts.entry(*id).or_default();
    }
    let backlog = |(destination_id, counts): (DestinationId, OutboxCounts)| {
        let named = rules.destinations.iter().find(|known| known.id == destination_id);
        let first = replication::query::outbox(view, space, destination_id, None, 1)?;
        let has_mirror_records = mirrors.contains(&destination_id);
        let checks =
            if has_mirror_records { mirror::checks(view, space, destination_id, None, 1)? } else { Vec::new() };
        let backlog = Backlog {
            has_mirror_records,
            first_check_ms: checks.first().map(|(due, _)| mirror::due_ms(*due)),
            destination: named.map(|known| known.destination.clone()),
            counts,
            oldest_ms: first.first().map(|(_, row)| row.since_ms),
            is_refilling: replication::query::resync(view, space, destination_id)?.is_some(),
        };
        Ok((destination_id, backlog))
    };
    counts.into_iter().map(backlog).collect()
}

// The changes that the destinations of rules lack, as last seen by the sender. This is for metrics, and the outbox is
// authoritative.

/// The lag of one rule. It contains no names, because metrics are public.
#[derive(Clone, Debug, PartialEq)]
pub struct Lag {
    pub user: UserId,
    pub bucket: BucketId,
    pub destination: DestinationId,
    /// Empty for this cluster.
    pub region: String,
    pub counts: OutboxCounts,
    /// Age of the first change that the destination lacks; 0 if it has all changes.
    pub lag_ms: u64,
}

impl Lag {
    /// Joins the lags of the key ranges of a bucket, so that each rule has one.
    pub fn join_ranges(lags: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut by_rule = BTreeMap::<_, Self>::new();
        for lag in lags {
            match by_rule.entry((lag.user, lag.bucket, lag.destination)) {
                Entry::Vacant(entry) => _ = entry.insert(lag),
                Entry::Occupied(entry) => {
                    let joined = entry.into_mut();
                    joined.lag_ms = joined.lag_ms.max(lag.lag_ms);
                    joined.counts.include(lag.counts);
                }
            }
        }
        by_rule.into_values().collect()
    }
}

/// The last observed lags of all buckets and key ranges. Cheap to clone.
#[derive(Clone, Default)]
pub struct Lags(Arc<Mutex<BTreeMap<Bucket, Vec<Lag>>>>);

impl Lags {
    pub fn all(&self) -> Vec<Lag> {
        self.with(|lags| Lag::join_ranges(lags.values().flatten().cloned()))
    }

    pub fn observe(&self, bucket: Bucket, observed: Vec<Lag>) {
        self.with(|lags| lags.insert(bucket, observed));
    }

    pub fn keep_only(&self, buckets: &HashSet<Bucket>) {
        self.with(|lags| lags.retain(|bucket, _| buckets.contains(bucket)));
    }

    fn with<T>(&self, change: impl FnOnce(&mut BTreeMap<Bucket, Vec<Lag>>) -> T) -> T {
        change(&mut self.0.lock())
    }
}

// Checks the outbox of a bucket once a second, and starts a task for each destination that lacks something. The
// destinations are independent of each other.

pub struct Outbox {
    pub sender: RegionSender,
    pub bucket: Bucket,
}

impl Outbox {
    pub async fn check(self) {
        // The semaphore is never closed.
        let _permit = self.sender.check_permits.acquire().await;
        if let Err(error) = self.try_to_check().await {
            tracing::warn!(%error, user = self.bucket.0.0, bucket = self.bucket.1.0, "cannot check an outbox");
        }
    }

    async fn try_to_check(&self) -> Result<()> {
        let Some(bucket_state) = BucketState::read(&self.sender, self.bucket).await? else {
            self.sender.lags.observe(self.bucket, Vec::new());
            if !self.sender.bucket_list().homes.contains(&self.bucket) {
                // Only the home exists as long as its bucket does.
                return Ok(());
            }
            // The bucket was deleted, and its number is never reused.
            let (user, bucket) = self.bucket;
            let unmark = Change::System(SystemChange::UnmarkReplicated { user, bucket });
            return self.sender.metadata.commit(unmark).await.map(drop);
        };
        self.sender.lags.observe(self.bucket, bucket_state.lags(self.bucket.0, self.sender.metadata.now_ms()));
        for (destination_id, backlog) in &bucket_state.destinations {
            let destination_key = (self.bucket, *destination_id);
            if backlog.destination.is_none() || bucket_state.is_paused(backlog) {
                self.sender
                    .tasks
                    .cancel_where(|task| matches!(task, SenderTask::Large(of, _) if *of == destination_key));
            }
            if backlog.counts.rows == 0 {
                // Rows that have moved to another key range were never settled here.
                self.sender.backoff.forget_all(destination_key);
            }
            let offsite = || Offsite { sender: self.sender.clone(), destination_key };
            if let Some(remote) = backlog.destination.as_ref().and_then(Destination::remote) {
                let has_due_check =
                    backlog.first_check_ms.is_some_and(|due_ms| due_ms <= self.sender.metadata.now_ms());
                if backlog.has_work() || has_due_check {
                    let send = offsite().send(remote.to_owned(), bucket_state.bucket.home_id());
                    self.sender.tasks.begin(SenderTask::Offsite(destination_key), send);
                }
                continue;
            }
            if backlog.has_mirror_records {
                self.sender.tasks.begin(SenderTask::Offsite(destination_key), offsite().clean_up());
            }
            let recipient = Recipient { sender: &self.sender, destination_key, bucket_state: &bucket_state, backlog };
            if backlog.has_work() || !recipient.has_settings() {
                let rows = Rows { sender: self.sender.clone(), destination_key, region: backlog.region().to_owned() };
                self.sender.tasks.begin(SenderTask::Rows(destination_key), rows.send());
            }
            if bucket_state.bucket.is_home()
                && let Some(marker) = recipient.marker()
                && !bucket_state.is_paused(backlog)
                && marker.take_due_check()
            {
                self.sender.tasks.begin(SenderTask::Marks(destination_key), marker.check(backlog.has_work()));
            }
        }
        Ok(())
    }
}
