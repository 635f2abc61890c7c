//! Sends outbox rows to one destination, and decides the result of each row: delivered, dropped, given up, or left for
//! a later attempt. `delivery` sends the versions themselves.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use onggi_cluster::client::Route;
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::bucket;
use onggi_metadata::bucket_range::query::is_partial;
use onggi_metadata::command::Change;
use onggi_metadata::id::OwnerKey;
use onggi_metadata::key::BucketSpace;
use onggi_metadata::outcome::{Outcome, Refusal};
use onggi_metadata::owner_change::OwnerChange;
use onggi_metadata::replication::marks::SentSettings;
use onggi_metadata::replication::source::Source;
use onggi_metadata::replication::{self, Destination, OutboxRecord, RefillOutbox, SettleOutbox, Settled, Settlement};
use onggi_metadata::view::{MetadataView, record};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::policy::denials;
use crate::ranges::is_divided;
use crate::sender::bucket_list::MirroredBucket;
use crate::sender::bucket_state::{Backlog, BucketState};
use crate::sender::delivery::{Delivery, DeliveryResult, SMALL_BYTES_MAX};
use crate::sender::marker::{DeliveredRow, Marker};
use crate::sender::tiers::{ObjectTiers, TIER_IS_DOWN};
use crate::sender::{Bucket, BucketDestination, RegionSender};

/// Rows that are read together, and settled by one command.
const PAGE: usize = 512;

/// Versions from before the rules that one command processes.
const REFILLED_AT_ONCE: u32 = 500;

pub struct Recipient<'a> {
    pub sender: &'a RegionSender,
    pub destination_key: BucketDestination,
    pub bucket_state: &'a BucketState,
    pub backlog: &'a Backlog,
}

/// The clock of a row, and what to send for it. `None`: the version was permanently deleted.
pub type Row = (u64, Option<Source>);

/// Rows in the order of their clocks.
#[derive(Default)]
pub struct Page {
    /// Clock of the last row. `None`: there are no rows.
    pub last: Option<u64>,
    pub small: Vec<Row>,
    /// Clocks of versions that are sent separately.
    pub large: Vec<u64>,
}

/// What an attempt to deliver rows has achieved.
#[derive(Default)]
struct Attempt {
    settled: Vec<Settled>,
    /// Why the destination accepts nothing, if that is the case.
    refusal: Option<String>,
    /// Why some versions could not be read.
    unreadable: Option<String>,
}

/// Versions wait, because the destination is not known to deny what the policy denies.
struct MissingDenials {
    /// `None` while the settings are being sent.
    refusal: Option<String>,
}

impl Recipient<'_> {
    /// Returns whether this range has no settings to send. Only the home sends them.
    pub fn has_settings(&self) -> bool {
        let Some(mirrored) = self.mirrored_by_home() else { return true };
        self.sender.settings.is_confirmed(&mirrored) && self.unrecorded_settings(&mirrored).is_none()
    }

    pub async fn match_settings(&self) {
        let Some(mirrored) = self.mirrored_by_home() else { return };
        if self.unrecorded_settings(&mirrored).is_some_and(|sent| sent.refusal.is_none()) {
            // Another node may have removed the record, because it has noticed a rollback.
            self.sender.settings.forget(self.destination_key.0);
        }
        let is_stored = self.sender.settings.send(&*self.sender.link, &mirrored).await;
        if is_stored {
            // The missing bucket may have been the reason for earlier refusals.
            self.sender.backoff.reset(self.destination_key);
        }
        let Some(marker) = self.marker() else { return };
        if let Some(sent) = self.unrecorded_settings(&mirrored)
            && let Err(error) = marker.note_settings(sent).await
        {
            tracing::debug!(%error, "cannot record the settings of a destination");
        }
        // Without a new mark, a rollback to the earlier settings would not be noticed.
        if is_stored && marker.cover(Vec::new()).await.is_err() {
            self.sender.settings.forget(self.destination_key.0);
        }
    }

    /// Returns the result of sending the settings, if other key ranges need it and the home has not recorded it.
    fn unrecorded_settings(&self, mirrored: &MirroredBucket<'_>) -> Option<SentSettings> {
        let recorded = self.bucket_state.marks.as_ref()?.sent_to(mirrored.destination).settings;
        self.sender.settings.sent(mirrored).filter(|sent| recorded.as_ref() != Some(sent))
    }

    async fn missing_denials(&self) -> Result<Option<MissingDenials>> {
        let Some(mirrored) = self.mirrored() else { return Ok(None) };
        if self.bucket_state.bucket.is_home() {
            let missing = || MissingDenials { refusal: self.sender.settings.refusal(self.destination_key) };
            return Ok(self.sender.settings.lacks_denials(&mirrored).then(missing));
        }
        if denials(&mirrored.settings.policy).is_none() {
            return Ok(None);
        }
        let recorded = match self.marker() {
            Some(marker) => marker.marks().await?.settings,
            None => None,
        };
        if recorded == Some(mirrored.sent(None)) {
            return Ok(None);
        }
        Ok(Some(MissingDenials { refusal: recorded.and_then(|sent| sent.refusal) }))
    }

    /// Returns `None` unless the destination is in another region.
    pub fn marker(&self) -> Option<Marker> {
        Marker::new(self.sender, self.destination_key.0.0, self.bucket_state, self.backlog.destination.as_ref()?)
    }

    fn mirrored_by_home(&self) -> Option<MirroredBucket<'_>> {
        if self.bucket_state.bucket.is_home() { self.mirrored() } else { None }
    }

    fn mirrored(&self) -> Option<MirroredBucket<'_>> {
        let destination = self.backlog.destination.as_ref()?;
        let agreement = *self.bucket_state.owner.mirror_regions.get(&destination.region)?;
        let BucketState { owner, bucket, settings, .. } = self.bucket_state;
        (!self.bucket_state.is_paused(self.backlog)).then_some(MirroredBucket {
            destination_key: self.destination_key,
            owner_name: &owner.name,
            location: &bucket.location,
            settings,
            destination,
            agreement,
        })
    }

    /// Returns whether to attempt a delivery now: the region is not paused, it answers, and the backoff has expired.
    pub async fn is_due(&self) -> Result<bool> {
        if self.bucket_state.is_paused(self.backlog) {
            // Replication continues as soon as the operator resumes the region.
            self.sender.backoff.reset(self.destination_key);
            self.settle(Vec::new(), format!("the region `{}` is paused", self.backlog.region())).await?;
            return Ok(false);
        }
        if let Some(missing) = self.missing_denials().await? {
            if let Some(refusal) = missing.refusal {
                self.settle(Vec::new(), format!("versions wait until the region has the policy's Deny: {refusal}"))
                    .await?;
            }
            return Ok(false);
        }
        let backoff = &self.sender.backoff;
        if backoff.needs_probe(self.destination_key)
            && let Some(destination) = self.backlog.destination.as_ref().filter(|known| !known.region.is_empty())
        {
            let is_reachable = self.delivery(destination).probe().await;
            backoff.record_probe(self.destination_key, is_reachable);
            if !is_reachable {
                return Ok(false);
            }
        }
        Ok(backoff.is_due(self.destination_key))
    }

    /// Reads the rows after clock `after`. It leaves out those whose bytes are in a tier that is down.
    pub async fn page(&self, after: Option<u64>) -> Result<Page> {
        let owner = self.owner();
        let bucket = self.destination_key.0.1;
        let destination = self.destination_key.1;
        // A copy within the cluster refers to the same bytes.
        let are_bytes_sent = !self.backlog.region().is_empty();
        let down = self.sender.tasks.awaited_tiers(self.destination_key.0);
        let read = move |view: &dyn MetadataView| {
            let mut page = Page::default();
            for (clock, row) in
                replication::query::outbox(view, BucketSpace::new(owner, bucket), destination, after, PAGE)?
            {
                page.last = Some(clock);
                if are_bytes_sent
                    && !down.is_empty()
                    && let Some(Source::Version(version)) = Source::read(view, owner, bucket, &row)?
                    && ObjectTiers::from_version(&version).needs_any(&down)
                {
                    continue;
                }
                if are_bytes_sent && row.tags.is_none() && row.bytes > SMALL_BYTES_MAX {
                    page.large.push(clock)
                } else {
                    page.small.push((clock, Source::read(view, owner, bucket, &row)?))
                }
            }
            Ok(page)
        };
        self.sender.metadata.read(Route::Owner(owner), read).await
    }

    /// Reads one row, if it still exists.
    pub async fn row(&self, clock: u64) -> Result<Vec<Row>> {
        let owner = self.owner();
        let bucket = self.destination_key.0.1;
        let destination = self.destination_key.1;
        let read = move |view: &dyn MetadataView| {
            let row: Option<OutboxRecord> =
                onggi_metadata::view::record(view, &BucketSpace::new(owner, bucket).outbox_row(destination, clock))?;
            row.map(|row| Ok((clock, Source::read(view, owner, bucket, &row)?))).transpose()
        };
        Ok(self.sender.metadata.read(Route::Owner(owner), read).await?.into_iter().collect())
    }

    /// Sends rows and settles them. Returns `false` if the destination accepts nothing at the moment.
    pub async fn send_and_settle(&self, rows: Vec<Row>) -> Result<bool> {
        let Attempt { settled, refusal, unreadable } = match &self.backlog.destination {
            Some(destination) => self.deliver(&self.delivery(destination), rows).await,
            None => {
                let settled = rows.iter().map(|(clock, _)| self.settled(*clock, Settlement::Dropped)).collect();
                Attempt { settled, ..Attempt::default() }
            }
        };
        if !settled.is_empty() {
            self.sender.backoff.reset(self.destination_key);
            self.sender.backoff.forget(self.destination_key, settled.iter().map(|settled| settled.clock));
        }
        let is_accepted = refusal.is_none();
        if !is_accepted {
            self.sender.backoff.pause(self.destination_key);
        }
        let reason = match refusal {
            Some(refusal) => self.with_settings_refusal(refusal),
            None if !self.sender.tasks.awaited_tiers(self.destination_key.0).is_empty() => TIER_IS_DOWN.to_owned(),
            None => unreadable.unwrap_or_default(),
        };
        self.settle(settled, reason).await?;
        Ok(is_accepted)
    }

    fn delivery<'a>(&'a self, destination: &'a Destination) -> Delivery<'a> {
        Delivery {
            sender: self.sender,
            owner: self.owner(),
            owner_name: &self.bucket_state.owner.name,
            source: self.destination_key.0.1,
            is_divided: is_divided(&self.bucket_state.bucket),
            destination,
        }
    }

    async fn deliver(&self, delivery: &Delivery<'_>, rows: Vec<Row>) -> Attempt {
        let mut done = Vec::new();
        let mut sources = Vec::new();
        for (clock, source) in rows {
            match source {
                Some(source) => sources.push((clock, source)),
                None => done.push(self.settled(clock, Settlement::Dropped)),
            }
        }
        let mut sent = HashMap::new();
        for (clock, source) in &sources {
            sent.insert(*clock, DeliveredRow::new(self.settled(*clock, Settlement::Delivered), source));
        }
        let mut delivered = Vec::new();
        let mut failures = Vec::new();
        let mut refusal = None;
        let mut unreadable = None;
        for (clock, result) in delivery.deliver(sources).await {
            match result {
                DeliveryResult::Delivered => delivered.extend(sent.remove(&clock)),
                DeliveryResult::Failed(reason) => failures.push((clock, reason)),
                DeliveryResult::Refused(error) => refusal = Some(error),
                DeliveryResult::Waiting(reason) => unreadable = Some(reason),
                DeliveryResult::Unfinished => {}
            }
        }
        match self.record_failures(failures).await {
            Ok(given_up) => done.extend(given_up),
            Err(error) => refusal = refusal.or_else(|| Some(error.to_string())),
        }
        match self.marker() {
            Some(marker) if !delivered.is_empty() => match marker.cover(delivered).await {
                Ok(covered) => done.extend(covered),
                Err(error) => refusal = refusal.or_else(|| Some(error.to_string())),
            },
            _ => done.extend(delivered.into_iter().map(|row| row.settled)),
        }
        Attempt { settled: done, refusal, unreadable }
    }

    /// Counts the failed attempts, and returns the rows to give up. A row does not count if its name has moved to another key
    /// range, even in part, because its bytes may have moved with it.
    async fn record_failures(&self, failures: Vec<(u64, String)>) -> Result<Vec<Settled>> {
        if failures.is_empty() {
            return Ok(Vec::new());
        }
        let space = BucketSpace::new(self.owner(), self.destination_key.0.1);
        let destination = self.destination_key.1;
        let read = move |view: &dyn MetadataView| {
            let mut remaining = Vec::new();
            let Some(range) = bucket::query::bucket_by_id(view, space.owner, space.bucket)? else {
                return Ok(remaining);
            };
            for (clock, reason) in &failures {
                let row: Option<OutboxRecord> = record(view, &space.outbox_row(destination, *clock))?;
                if row.is_some_and(|row| !is_partial(&range, &row.key)) {
                    remaining.push((*clock, reason.clone()));
                }
            }
            Ok(remaining)
        };
        let mut given_up = Vec::new();
        for (clock, reason) in self.sender.metadata.read(Route::Owner(space.owner), read).await? {
            tracing::warn!(bucket = self.bucket_state.bucket.name, reason, "a version could not be replicated");
            if self.sender.backoff.record_failure(self.destination_key, clock) {
                given_up.push(self.settled(clock, Settlement::GivenUp { reason }));
            }
        }
        Ok(given_up)
    }

    /// Adds the reason why the bucket could not be created there, which is more informative.
    fn with_settings_refusal(&self, refusal: String) -> String {
        let settings_refusal = self.mirrored().and_then(|_| self.sender.settings.refusal(self.destination_key));
        match settings_refusal {
            Some(more) if more != refusal => format!("{refusal}; {more}"),
            _ => refusal,
        }
    }

    fn settled(&self, clock: u64, result: Settlement) -> Settled {
        Settled { destination: self.destination_key.1, clock, result }
    }

    /// Commits the results of rows. `refusal` says why the destination accepts nothing, and is empty otherwise.
    async fn settle(&self, settled: Vec<Settled>, refusal: String) -> Result<()> {
        // No refusal is recorded for a destination that lacks nothing.
        let has_refusal_changed = refusal != self.backlog.counts.refusal && self.backlog.counts.rows > 0;
        if settled.is_empty() && !has_refusal_changed {
            return Ok(());
        }
        let refusal = has_refusal_changed.then_some((self.destination_key.1, refusal));
        self.commit(OwnerChange::SettleOutbox(SettleOutbox { bucket: self.destination_key.0.1, settled, refusal }))
            .await
            .map(drop)
    }

    /// Adds the next versions from before the rules to the outbox. Returns `false` once all have been added.
    pub async fn refill(&self) -> Result<bool> {
        let refill = RefillOutbox::Step { destination: self.destination_key.1, versions: REFILLED_AT_ONCE };
        let outcome = self.commit(OwnerChange::RefillOutbox { bucket: self.destination_key.0.1, refill }).await?;
        Ok(outcome == Outcome::Refilled { more: true })
    }

    fn owner(&self) -> OwnerKey {
        self.destination_key.0.0.key_of(self.destination_key.0.1)
    }

    async fn commit(&self, change: OwnerChange) -> Result<Outcome> {
        match self.sender.metadata.commit(Change::Owner { owner: self.owner(), change }).await? {
            // The bucket was deleted or the range has ended, which the next check finds out.
            Outcome::Refused(Refusal::NoSuchBucket) => Ok(Outcome::Done),
            Outcome::Refused(refusal) => {
                Err(Error::new(ErrorKind::Internal, format!("cannot settle the outbox: {refusal:?}")))
            }
            outcome => Ok(outcome),
        }
    }
}

// The backoff decides how long a destination that accepts nothing is left alone, and how often a version is tried. All
// of its state may be lost at any time, and attempts are then made sooner.

const PAUSE_MIN: Duration = Duration::from_secs(1);

/// The longest pause for a destination that answers but accepts nothing. A destination that does not answer is probed
/// continually (`needs_probe`).
const PAUSE_MAX: Duration = Duration::from_secs(15);

/// How often a version that cannot be read, or does not arrive intact, is tried before it is given up.
const ATTEMPTS_MAX: u32 = 10;

/// Failing versions that are remembered. If there are more, the others are given up immediately.
const REMEMBERED_MAX: usize = 10_000;

/// The pauses of destinations, and the failed attempts of versions. Cheap to clone.
#[derive(Clone)]
pub struct Backoff {
    inner: Arc<Mutex<BackoffState>>,
    pause_max: Duration,
}

impl Default for Backoff {
    fn default() -> Self {
        Self { inner: Arc::default(), pause_max: PAUSE_MAX }
    }
}

#[derive(Default)]
struct BackoffState {
    pauses: HashMap<BucketDestination, Pause>,
    attempts: BTreeMap<(BucketDestination, u64), u32>,
}

struct Pause {
    until: Instant,
    length: Duration,
    /// Whether the region has answered since the pause began. `None` if it was not probed yet.
    is_reachable: Option<bool>,
}

impl Backoff {
    /// Returns a backoff whose pauses do not grow.
    #[cfg(test)]
    pub fn constant() -> Self {
        Self { pause_max: PAUSE_MIN, ..Self::default() }
    }

    pub fn is_due(&self, destination_key: BucketDestination) -> bool {
        self.with(|inner| inner.pauses.get(&destination_key).is_none_or(|pause| pause.until <= Instant::now()))
    }

    /// Starts a pause after a refusal. Pauses grow until the destination accepts something. Several calls that fail
    /// together count once.
    pub fn pause(&self, destination_key: BucketDestination) {
        if !self.is_due(destination_key) {
            return;
        }
        self.with(|inner| {
            let length =
                inner.pauses.get(&destination_key).map_or(PAUSE_MIN, |pause| (pause.length * 2).min(self.pause_max));
            inner.pauses.insert(destination_key, Pause { until: Instant::now() + length, length, is_reachable: None });
        });
    }

    /// Returns whether to probe if the region answers, before any data is read for it. This happens once in each pause,
    /// and continually while the region does not answer.
    pub fn needs_probe(&self, destination_key: BucketDestination) -> bool {
        self.with(|inner| inner.pauses.get(&destination_key).is_some_and(|pause| pause.is_reachable != Some(true)))
    }

    /// Records whether the region answers. If it does so again after a silence, the pause ends, and it gets what it
    /// missed.
    pub fn record_probe(&self, destination_key: BucketDestination, is_reachable: bool) {
        self.with(|inner| {
            let Some(pause) = inner.pauses.get_mut(&destination_key) else { return };
            let was_unreachable = pause.is_reachable.replace(is_reachable) == Some(false);
            if was_unreachable && is_reachable {
                inner.pauses.remove(&destination_key);
            }
        });
    }

    pub fn reset(&self, destination_key: BucketDestination) {
        self.with(|inner| inner.pauses.remove(&destination_key));
    }

    /// Records a failure whose cause is the version itself. Returns `true` if this was the last attempt.
    pub fn record_failure(&self, destination_key: BucketDestination, clock: u64) -> bool {
        self.with(|inner| {
            if inner.attempts.len() >= REMEMBERED_MAX && !inner.attempts.contains_key(&(destination_key, clock)) {
                return true;
            }
            let attempts = inner.attempts.entry((destination_key, clock)).or_default();
            *attempts += 1;
            let was_last = *attempts >= ATTEMPTS_MAX;
            if was_last {
                inner.attempts.remove(&(destination_key, clock));
            }
            was_last
        })
    }

    /// Forgets the attempts for rows that are settled.
    pub fn forget(&self, destination_key: BucketDestination, clocks: impl Iterator<Item = u64>) {
        self.with(|inner| {
            if !inner.attempts.is_empty() {
                clocks.for_each(|clock| _ = inner.attempts.remove(&(destination_key, clock)));
            }
        });
    }

    /// Forgets the attempts for all rows of a destination.
    pub fn forget_all(&self, destination_key: BucketDestination) {
        let rows = (destination_key, 0)..=(destination_key, u64::MAX);
        self.with(|inner| {
            while let Some(row) = inner.attempts.range(rows.clone()).next().map(|(row, _)| *row) {
                inner.attempts.remove(&row);
            }
        });
    }

    pub fn keep_only(&self, buckets: &HashSet<Bucket>) {
        self.with(|inner| {
            inner.pauses.retain(|(bucket, _), _| buckets.contains(bucket));
            inner.attempts.retain(|((bucket, _), _), _| buckets.contains(bucket));
        });
    }

    fn with<T>(&self, change: impl FnOnce(&mut BackoffState) -> T) -> T {
        change(&mut self.inner.lock())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use crate::sender::recipient::{ATTEMPTS_MAX, Backoff, PAUSE_MIN};
    use onggi_metadata::id::{BucketId, UserId};
    use onggi_metadata::replication::DestinationId;

    #[tokio::test(start_paused = true)]
    async fn the_backoff_grows_to_its_limit_and_ends_with_a_success() {
        let backoff = Backoff::default();
        let destination_key = ((UserId(1), BucketId(1)), DestinationId(1));
        let mut lengths = Vec::new();
        for _ in 0..6 {
            backoff.pause(destination_key);
            backoff.pause(destination_key);
            let begun = Instant::now();
            while !backoff.is_due(destination_key) {
                tokio::time::advance(Duration::from_secs(1)).await;
            }
            lengths.push(begun.elapsed().as_secs());
        }
        assert_eq!(lengths, [1, 2, 4, 8, 15, 15]);
        backoff.pause(destination_key);
        backoff.reset(destination_key);
        assert!(backoff.is_due(destination_key));
    }

    #[tokio::test(start_paused = true)]
    async fn the_backoff_ends_when_a_region_is_back() {
        let backoff = Backoff::default();
        let destination_key = ((UserId(1), BucketId(1)), DestinationId(1));
        assert!(!backoff.needs_probe(destination_key));
        backoff.pause(destination_key);
        backoff.record_probe(destination_key, true);
        assert!(
            !backoff.needs_probe(destination_key) && !backoff.is_due(destination_key),
            "it answers, but accepts nothing"
        );
        tokio::time::advance(PAUSE_MIN).await;
        backoff.pause(destination_key);
        for _ in 0..3 {
            assert!(backoff.needs_probe(destination_key));
            backoff.record_probe(destination_key, false);
        }
        assert!(!backoff.is_due(destination_key));
        backoff.record_probe(destination_key, true);
        assert!(backoff.is_due(destination_key));
    }

    #[test]
    fn a_version_is_given_up_after_its_last_attempt_and_another_one_is_not() {
        let backoff = Backoff::default();
        let destination_key = ((UserId(1), BucketId(1)), DestinationId(1));
        let given_up: Vec<bool> = (0..ATTEMPTS_MAX).map(|_| backoff.record_failure(destination_key, 7)).collect();
        assert_eq!(given_up.iter().position(|given_up| *given_up), Some(ATTEMPTS_MAX as usize - 1));
        assert!(!backoff.record_failure(destination_key, 8));
    }
}
