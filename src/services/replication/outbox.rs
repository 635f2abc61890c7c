//! The outbox service reports which changes of buckets and drives have not reached their destinations yet, and queues
//! them again. It defines how far a destination lags. `replication` manages the rules, and the cluster's `region` does
//! the sending.

use std::collections::HashSet;

use onggi_cluster::client::ranges::{AllRanges, InRange};
use onggi_cluster::id::{BucketId, OwnerKey, UserId};
use onggi_cluster::metadata::account;
use onggi_cluster::metadata::bucket::{self, BucketRecord};
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::object::alias::VersionAlias;
use onggi_cluster::metadata::outcome::{Outcome, Refusal};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::replication::{
    self, DeadLetterRecord, Destination, DestinationId, OutboxCounts, RefillOutbox, ResyncRecord, RuleDestination,
};
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::{ErrorKind, MetadataClient};
use onggi_regions::{Compared, DriveInRegion, drive_in_regions, mirrored_regions_and_users};

use crate::access::credential_check::CredentialCheck;
use crate::error::{Error, Result};
use crate::fresh;
use crate::metadata_access::MetadataAccess;
use crate::name::BucketName;
use crate::objects::bucket_view;

/// The most dead letters that are shown for a destination. `DEAD_LETTERS_PER_COMMAND` is the number that one command queues
/// again.
const DEAD_LETTERS_SHOWN_MAX: usize = 100;
const DEAD_LETTERS_PER_COMMAND: u32 = 1_000;

/// How often a replay goes through the key ranges of a bucket while dead letters move between them.
const REPLAY_PASSES_MAX: usize = 8;

#[derive(Clone)]
pub struct OutboxService {
    metadata: MetadataAccess,
    /// Reads all key ranges of a bucket.
    client: MetadataClient,
}

/// Status of one rule of a bucket, in all of its key ranges.
#[derive(Clone, Debug)]
pub struct OutboxStatus {
    pub owner: String,
    pub bucket: String,
    pub rule: String,
    /// Numbers of the owner, the bucket and the rule, as used by metrics.
    pub ids: (UserId, BucketId, DestinationId),
    pub destination: Destination,
    pub counts: OutboxCounts,
    /// Age of the oldest change that the destination does not have, or 0 if it has all.
    pub lag_ms: u64,
    /// Set while versions from before the rules are sent, too. Rules with the same destination share this, and the
    /// first one shows it.
    pub resync: Option<ResyncRecord>,
    /// Versions and delete markers in the bucket, which a resync examines.
    pub versions: u64,
    /// The oldest dead letters, with the aliases of their versions.
    pub dead_letters: Vec<(DeadLetterRecord, Option<VersionAlias>)>,
    /// Whether this is all that the destination lacks. It is not while names move between key ranges, or while a resync
    /// has not reached every range.
    pub is_complete: bool,
}

impl OutboxStatus {
    /// Adds the status of the same rule in another key range.
    fn include(&mut self, other: Self) {
        let versions_seen = self.versions_seen() + other.versions_seen();
        // A full resync in any range outweighs a repair, and then the earliest one counts.
        let resyncs = self.resync.take().into_iter().chain(other.resync);
        let resync = resyncs.min_by_key(|resync| (resync.repair.is_some(), resync.begun_ms));
        self.resync = resync.map(|resync| ResyncRecord { versions: versions_seen, ..resync });
        self.counts.include(other.counts);
        self.lag_ms = self.lag_ms.max(other.lag_ms);
        self.versions += other.versions;
        self.dead_letters.extend(other.dead_letters);
        self.dead_letters.sort_by_key(|(letter, _)| letter.row.since_ms);
        self.dead_letters.truncate(DEAD_LETTERS_SHOWN_MAX);
    }

    /// Returns how far a resync has come. A range without one has finished it.
    fn versions_seen(&self) -> u64 {
        self.resync.as_ref().map_or(self.versions, |resync| resync.versions)
    }
}

/// The status of a rule in one key range.
struct RangeStatus {
    status: OutboxStatus,
    /// A rule that was removed is shown only while it has something left to send.
    has_rule: bool,
}

/// A bucket with rules.
struct Replicated {
    owner: OwnerKey,
    owner_name: String,
    bucket: BucketId,
    destinations: Vec<RuleDestination>,
}

impl Replicated {
    fn home(&self) -> BucketSpace {
        BucketSpace::new(self.owner, self.bucket)
    }
}

impl OutboxService {
    pub(crate) fn new(metadata: MetadataAccess, client: MetadataClient) -> Self {
        Self { metadata, client }
    }

    /// Returns the status of all buckets that have rules, by owner and name.
    pub async fn status(&self) -> Result<Vec<OutboxStatus>> {
        let mut all = Vec::new();
        for (user, bucket) in self.metadata.read_system(replication::query::replicated_buckets).await? {
            all.extend(self.status_of(user, bucket).await?);
        }
        let sort_key = |status: &OutboxStatus| {
            let Destination { region, bucket } = status.destination.clone();
            (status.owner.clone(), status.bucket.clone(), region, bucket, status.rule.clone())
        };
        all.sort_by_key(sort_key);
        Ok(all)
    }

    async fn status_of(&self, user: UserId, bucket: BucketId) -> Result<Vec<OutboxStatus>> {
        let name = self.metadata.read_system(move |view| account::query::user(view, user)).await?.map(|user| user.name);
        let name = name.unwrap_or_default();
        let read = move |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord| {
            range_statuses(view, owner, range, &name)
        };
        let all = self.client.read_ranges(BucketSpace::for_user(user, bucket), read).await?;
        Ok(all.map(join_statuses).unwrap_or_default())
    }

    /// Returns the drives that are replicated to other regions, once for each region, with the names of their users.
    pub async fn drives(&self) -> Result<Vec<(String, DriveInRegion)>> {
        let (regions, users) = self.metadata.read_system(mirrored_regions_and_users).await?;
        let mut drives = Vec::new();
        for user in users {
            let name = user.name.clone();
            let owner = user.id.owner_key();
            let regions = regions.clone();
            let read = move |view: &dyn MetadataView| drive_in_regions(view, &user, &regions);
            drives.extend(self.metadata.read_owner(owner, read).await?.into_iter().map(|drive| (name.clone(), drive)));
        }
        Ok(drives)
    }

    /// Sends all versions again that match the rules. Versions that the destination already has are not sent twice.
    /// With `region`, only sends to this region. Returns the number of destinations.
    pub async fn resync(&self, check: &CredentialCheck, name: &BucketName, region: Option<&str>) -> Result<usize> {
        let replicated = self.replicated(name, region).await?;
        for rule_destination in &replicated.destinations {
            // The commit passes the resync on to all key ranges.
            let refill = RefillOutbox::Begin { destination: rule_destination.id, with_replicas: true };
            self.refill(check, replicated.home(), refill).await?;
        }
        self.replay_to(check, &replicated).await
    }

    /// Sends all dead letters again. Returns the number of destinations.
    pub async fn replay(&self, check: &CredentialCheck, name: &BucketName, region: Option<&str>) -> Result<usize> {
        self.replay_to(check, &self.replicated(name, region).await?).await
    }

    async fn replay_to(&self, check: &CredentialCheck, replicated: &Replicated) -> Result<usize> {
        for rule_destination in &replicated.destinations {
            self.replay_in_ranges(check, replicated.home(), rule_destination.id).await?;
        }
        let destinations: HashSet<_> =
            replicated.destinations.iter().map(|rule_destination| &rule_destination.destination).collect();
        Ok(destinations.len())
    }

    /// Replays the dead letters of each key range, and begins again if names have moved meanwhile.
    async fn replay_in_ranges(&self, check: &CredentialCheck, home: BucketSpace, id: DestinationId) -> Result<()> {
        let has_dead_letters = move |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord| {
            let first = replication::query::dead_letters(view, BucketSpace::new(owner, range.id), id, 1);
            first.map(|letters| !letters.is_empty())
        };
        let mut replayed_layout = None;
        for _ in 0..REPLAY_PASSES_MAX {
            let all = self.client.read_ranges(home, has_dead_letters).await?;
            let all = all.ok_or(Error::Refused(Refusal::NoSuchBucket))?;
            let layout: Vec<_> = all.ranges.iter().map(|range| (range.bucket.id, range.names())).collect();
            let waiting: Vec<BucketSpace> = all.ranges.iter().filter(|range| range.found).map(InRange::space).collect();
            if all.is_whole && (waiting.is_empty() || replayed_layout.as_ref() == Some(&layout)) {
                return Ok(());
            }
            for range in waiting {
                self.replay_in_range(check, range, id).await?;
            }
            replayed_layout = Some(layout);
        }
        let problem = "some dead letters were moving between key ranges; repeat the command";
        Err(Error::Cluster(onggi_cluster::Error::new(ErrorKind::Unavailable, problem)))
    }

    async fn replay_in_range(&self, check: &CredentialCheck, range: BucketSpace, id: DestinationId) -> Result<()> {
        let replay = RefillOutbox::Replay { destination: id, rows: DEAD_LETTERS_PER_COMMAND };
        loop {
            match self.refill(check, range, replay.clone()).await {
                Ok(Outcome::Refilled { more: true }) => {}
                // A range that has ended has passed its dead letters on.
                Ok(_) | Err(Error::Refused(Refusal::NoSuchBucket)) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the bucket and the destination to compare with each other.
    pub async fn comparison_target(&self, name: &BucketName, destination: &Destination) -> Result<Compared> {
        let replicated = self.replicated(name, Some(&destination.region)).await?;
        let named =
            replicated.destinations.into_iter().find(|rule_destination| rule_destination.destination == *destination);
        let named = named.map(|rule_destination| (rule_destination.id, rule_destination.destination));
        Ok(Compared {
            owner: replicated.owner,
            owner_name: replicated.owner_name,
            bucket: replicated.bucket,
            destination: named.ok_or(Error::Refused(Refusal::NoSuchDestination))?,
        })
    }

    async fn replicated(&self, name: &BucketName, region: Option<&str>) -> Result<Replicated> {
        let existing = self.metadata.bucket_name(name).await?.ok_or(Error::Refused(Refusal::NoSuchBucket))?;
        let read = |view: &dyn MetadataView, owner, bucket: &BucketRecord| {
            replication::query::replication(view, owner, bucket.id)
        };
        let found = self.metadata.read_bucket_of(existing.owner, name, read).await?;
        let mut destinations = found.found.map(|rules| rules.destinations).unwrap_or_default();
        destinations
            .retain(|rule_destination| region.is_none_or(|region| rule_destination.destination.region == region));
        if destinations.is_empty() {
            return Err(Error::Refused(Refusal::NoSuchDestination));
        }
        let user = self.metadata.read_system(move |view| account::query::user(view, existing.owner)).await?;
        let owner_name = user.map(|user| user.name).unwrap_or_default();
        Ok(Replicated { owner: found.owner, owner_name, bucket: found.bucket.id, destinations })
    }

    async fn refill(&self, check: &CredentialCheck, range: BucketSpace, refill: RefillOutbox) -> Result<Outcome> {
        self.metadata.commit(check, range.owner, OwnerChange::RefillOutbox { bucket: range.bucket, refill }).await
    }
}

/// Returns one status for each rule that the home has.
fn join_statuses(AllRanges { ranges, is_whole }: AllRanges<Vec<RangeStatus>>) -> Vec<OutboxStatus> {
    let mut ranges = ranges.into_iter();
    let Some(InRange { bucket: home, found: mut joined, .. }) = ranges.next() else { return Vec::new() };
    for other in ranges.flat_map(|range| range.found) {
        if let Some(known) = joined.iter_mut().find(|known| known.status.ids == other.status.ids) {
            known.status.include(other.status);
        }
    }
    // The other ranges had the settings that the home has confirmed, so they had begun the resyncs in them.
    let is_shared = home.range.is_none_or(|range| range.confirmed_version >= range.shared.version);
    let is_visible = |RangeStatus { status, has_rule }: &RangeStatus| {
        *has_rule || status.resync.is_some() || status.counts != OutboxCounts::default()
    };
    let visible = joined.into_iter().filter(is_visible);
    visible.map(|rule| OutboxStatus { is_complete: is_whole && is_shared, ..rule.status }).collect()
}

fn range_statuses(
    view: &dyn MetadataView,
    owner: OwnerKey,
    record: &BucketRecord,
    owner_name: &str,
) -> onggi_cluster::Result<Vec<RangeStatus>> {
    let bucket = record.id;
    let Some(rules) = replication::query::replication(view, owner, bucket)? else {
        return Ok(Vec::new());
    };
    let space = BucketSpace::new(owner, bucket);
    let counts = replication::query::outbox_counts(view, space)?;
    let counters = bucket::query::counters(view, owner, bucket)?;
    let with_alias = |(_, letter): (u64, DeadLetterRecord)| {
        let alias = bucket_view::alias_of(view, owner, bucket, &letter.row.key, letter.row.version);
        alias.map(|alias| (letter, alias))
    };
    let status = |rule_destination: &RuleDestination| -> onggi_cluster::Result<_> {
        let destination_id = rule_destination.id;
        let counts = counts
            .iter()
            .find(|(rule_destination, _)| *rule_destination == destination_id)
            .map(|(_, counts)| counts.clone());
        let letters = replication::query::dead_letters(view, space, destination_id, DEAD_LETTERS_SHOWN_MAX)?;
        let oldest = replication::query::outbox(view, space, destination_id, None, 1)?;
        Ok(OutboxStatus {
            owner: owner_name.to_owned(),
            bucket: record.name.clone(),
            rule: rule_destination.rule.clone(),
            ids: (space.user(), record.home_id(), destination_id),
            destination: rule_destination.destination.clone(),
            counts: counts.unwrap_or_default(),
            lag_ms: oldest.first().map_or(0, |(_, row)| fresh::unix_ms().saturating_sub(row.since_ms)),
            resync: replication::query::resync(view, space, destination_id)?,
            versions: counters.versions + counters.delete_markers,
            dead_letters: letters.into_iter().map(with_alias).collect::<onggi_cluster::Result<_>>()?,
            is_complete: false,
        })
    };
    let mut statuses = Vec::new();
    for rule_destination in &rules.destinations {
        statuses.push(RangeStatus { status: status(rule_destination)?, has_rule: rules.has_rule(rule_destination) });
    }
    Ok(statuses)
}
