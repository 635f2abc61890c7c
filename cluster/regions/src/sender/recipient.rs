//! Sends outbox rows to one destination, and decides the result of each row: delivered, dropped, given up, or left for
//! a later attempt. `delivery` sends the versions themselves.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use onggi_cluster::client::Route;
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::command::Change;
use onggi_metadata::id::OwnerKey;
use onggi_metadata::key::BucketSpace;
use onggi_metadata::outcome::{Outcome, Refusal};
use onggi_metadata::owner_change::OwnerChange;
use onggi_metadata::replication::source::Source;
use onggi_metadata::replication::{self, Destination, OutboxRecord, RefillOutbox, SettleOutbox, Settled, Settlement};
use onggi_metadata::view::MetadataView;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::sender::bucket_list::MirroredBucket;
use crate::sender::bucket_state::{Backlog, BucketState};
use crate::sender::delivery::{Delivery, DeliveryResult, SMALL_BYTES_MAX};
use crate::sender::marker::{DeliveredRow, Marker};
use crate::sender::{BucketDestination, RegionSender};

/// Rows that are read together, and settled by one command.
const PAGE: usize = 512;

/// Versions from before the rules that one command processes.
const REFILLED_AT_ONCE: u32 = 500;

pub struct Recipient<'a> {
    pub sender: &'a RegionSender,
    pub place: BucketDestination,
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

impl Recipient<'_> {
    /// Returns whether the destination has the bucket's settings, if it receives any.
    pub fn has_settings(&self) -> bool {
        self.mirrored().is_none_or(|mirrored| self.sender.settings.is_confirmed(&mirrored))
    }

    pub async fn match_settings(&self) {
        let Some(mirrored) = self.mirrored() else { return };
        if self.sender.settings.send(&*self.sender.link, mirrored).await {
            // The missing bucket may have been the reason for earlier refusals.
            self.sender.backoff.reset(self.place);
            // Without a new mark, a rollback to the earlier settings would not be noticed.
            if let Some(marker) = self.marker()
                && marker.cover(Vec::new()).await.is_err()
            {
                self.sender.settings.forget(self.place.0);
            }
        }
    }

    /// Returns `None` unless the destination is in another region.
    pub fn marker(&self) -> Option<Marker> {
        Marker::new(self.sender, self.place.0, self.bucket_state, self.backlog.destination.as_ref()?)
    }

    fn mirrored(&self) -> Option<MirroredBucket<'_>> {
        let destination = self.backlog.destination.as_ref()?;
        let agreement = *self.bucket_state.owner.settings_to.get(&destination.region)?;
        let BucketState { owner, bucket, settings, .. } = self.bucket_state;
        (!self.bucket_state.is_paused(self.backlog)).then_some(MirroredBucket {
            place: self.place,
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
            self.sender.backoff.reset(self.place);
            self.settle(Vec::new(), format!("the region `{}` is paused", self.backlog.region())).await?;
            return Ok(false);
        }
        if self.mirrored().is_some_and(|mirrored| self.sender.settings.lacks_denials(&mirrored)) {
            if let Some(refusal) = self.sender.settings.refusal(self.place) {
                self.settle(Vec::new(), format!("versions wait until the region has the policy's Deny: {refusal}"))
                    .await?;
            }
            return Ok(false);
        }
        let backoff = &self.sender.backoff;
        if backoff.needs_probe(self.place)
            && let Some(destination) = self.backlog.destination.as_ref().filter(|known| !known.region.is_empty())
        {
            let answers = self.delivery(destination).probe().await;
            backoff.record_probe(self.place, answers);
            if !answers {
                return Ok(false);
            }
        }
        Ok(backoff.is_due(self.place))
    }

    /// Reads the rows after clock `after`.
    pub async fn page(&self, after: Option<u64>) -> Result<Page> {
        let owner = self.owner();
        let bucket = self.place.0.1;
        let destination = self.place.1;
        // A copy within the cluster refers to the same bytes.
        let are_bytes_sent = !self.backlog.region().is_empty();
        let read = move |view: &dyn MetadataView| {
            let mut page = Page::default();
            for (clock, row) in
                replication::query::outbox(view, BucketSpace::new(owner, bucket), destination, after, PAGE)?
            {
                page.last = Some(clock);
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
        let bucket = self.place.0.1;
        let destination = self.place.1;
        let read = move |view: &dyn MetadataView| {
            let row: Option<OutboxRecord> =
                onggi_metadata::view::record(view, &BucketSpace::new(owner, bucket).outbox_row(destination, clock))?;
            row.map(|row| Ok((clock, Source::read(view, owner, bucket, &row)?))).transpose()
        };
        Ok(self.sender.metadata.read(Route::Owner(owner), read).await?.into_iter().collect())
    }

    /// Sends rows and settles them. Returns `false` if the destination accepts nothing at the moment.
    pub async fn send_and_settle(&self, rows: Vec<Row>) -> Result<bool> {
        let (settled, refusal) = match &self.backlog.destination {
            Some(destination) => self.deliver(&self.delivery(destination), rows).await,
            None => (rows.iter().map(|(clock, _)| self.settled(*clock, Settlement::Dropped)).collect(), None),
        };
        if !settled.is_empty() {
            self.sender.backoff.reset(self.place);
            self.sender.backoff.forget(self.place, settled.iter().map(|settled| settled.clock));
        }
        let is_taken = refusal.is_none();
        if !is_taken {
            self.sender.backoff.pause(self.place);
        }
        self.settle(settled, refusal.map(|refusal| self.with_settings_refusal(refusal)).unwrap_or_default()).await?;
        Ok(is_taken)
    }

    fn delivery<'a>(&'a self, destination: &'a Destination) -> Delivery<'a> {
        Delivery {
            sender: self.sender,
            owner: self.owner(),
            owner_name: &self.bucket_state.owner.name,
            source: self.place.0.1,
            source_name: &self.bucket_state.bucket.name,
            destination,
        }
    }

    /// Returns what to settle, and why the destination accepts nothing, if that is the case.
    async fn deliver(&self, delivery: &Delivery<'_>, rows: Vec<Row>) -> (Vec<Settled>, Option<String>) {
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
        let mut refusal = None;
        for (clock, fate) in delivery.deliver(sources).await {
            match fate {
                DeliveryResult::Delivered => delivered.extend(sent.remove(&clock)),
                DeliveryResult::Failed(reason) => {
                    tracing::warn!(bucket = delivery.source_name, reason, "a version could not be replicated");
                    if self.sender.backoff.record_failure(self.place, clock) {
                        done.push(self.settled(clock, Settlement::GivenUp { reason }));
                    }
                }
                DeliveryResult::Refused(error) => refusal = Some(error),
                DeliveryResult::Unfinished => {}
            }
        }
        match self.marker() {
            Some(marker) if !delivered.is_empty() => match marker.cover(delivered).await {
                Ok(covered) => done.extend(covered),
                Err(error) => refusal = refusal.or_else(|| Some(error.to_string())),
            },
            _ => done.extend(delivered.into_iter().map(|row| row.settled)),
        }
        (done, refusal)
    }

    /// Adds the reason why the bucket could not be created there, which is more informative.
    fn with_settings_refusal(&self, refusal: String) -> String {
        let of_settings = self.mirrored().and_then(|_| self.sender.settings.refusal(self.place));
        match of_settings {
            Some(more) if more != refusal => format!("{refusal}; {more}"),
            _ => refusal,
        }
    }

    fn settled(&self, clock: u64, result: Settlement) -> Settled {
        Settled { destination: self.place.1, clock, result }
    }

    /// Commits the results of rows. `refusal` says why the destination accepts nothing, and is empty otherwise.
    async fn settle(&self, settled: Vec<Settled>, refusal: String) -> Result<()> {
        // No refusal is recorded for a destination that lacks nothing.
        let is_news = refusal != self.backlog.counts.refusal && self.backlog.counts.rows > 0;
        if settled.is_empty() && !is_news {
            return Ok(());
        }
        let refusal = is_news.then_some((self.place.1, refusal));
        self.commit(OwnerChange::SettleOutbox(SettleOutbox { bucket: self.place.0.1, settled, refusal }))
            .await
            .map(drop)
    }

    /// Adds the next versions from before the rules to the outbox. Returns `false` once all have been added.
    pub async fn refill(&self) -> Result<bool> {
        let refill = RefillOutbox::Step { destination: self.place.1, versions: REFILLED_AT_ONCE };
        let outcome = self.commit(OwnerChange::RefillOutbox { bucket: self.place.0.1, refill }).await?;
        Ok(outcome == Outcome::Refilled { more: true })
    }

    fn owner(&self) -> OwnerKey {
        self.place.0.0.key_of(self.place.0.1)
    }

    async fn commit(&self, change: OwnerChange) -> Result<Outcome> {
        match self.sender.metadata.commit(Change::Owner { owner: self.owner(), change }).await? {
            // The bucket was deleted, which the next check finds out.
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
#[derive(Clone, Default)]
pub struct Backoff {
    inner: Arc<Mutex<BackoffState>>,
}

#[derive(Default)]
struct BackoffState {
    pauses: HashMap<BucketDestination, Pause>,
    attempts: HashMap<(BucketDestination, u64), u32>,
}

struct Pause {
    until: Instant,
    length: Duration,
    /// Whether the region has answered since the pause began. `None` if it was not probed yet.
    answers: Option<bool>,
}

impl Backoff {
    pub fn is_due(&self, place: BucketDestination) -> bool {
        self.with(|inner| inner.pauses.get(&place).is_none_or(|pause| pause.until <= Instant::now()))
    }

    /// Starts a pause after a refusal. Pauses grow until the destination accepts something. Several calls that fail
    /// together count once.
    pub fn pause(&self, place: BucketDestination) {
        if !self.is_due(place) {
            return;
        }
        self.with(|inner| {
            let length = inner.pauses.get(&place).map_or(PAUSE_MIN, |pause| (pause.length * 2).min(PAUSE_MAX));
            inner.pauses.insert(place, Pause { until: Instant::now() + length, length, answers: None });
        });
    }

    /// Returns whether to probe if the region answers, before any data is read for it. This happens once in each pause,
    /// and continually while the region does not answer.
    pub fn needs_probe(&self, place: BucketDestination) -> bool {
        self.with(|inner| inner.pauses.get(&place).is_some_and(|pause| pause.answers != Some(true)))
    }

    /// Records whether the region answers. If it does so again after a silence, the pause ends, and it gets what it
    /// missed.
    pub fn record_probe(&self, place: BucketDestination, answers: bool) {
        self.with(|inner| {
            let Some(pause) = inner.pauses.get_mut(&place) else { return };
            let was_silent = pause.answers.replace(answers) == Some(false);
            if was_silent && answers {
                inner.pauses.remove(&place);
            }
        });
    }

    pub fn reset(&self, place: BucketDestination) {
        self.with(|inner| inner.pauses.remove(&place));
    }

    /// Records a failure whose cause is the version itself. Returns `true` if this was the last attempt.
    pub fn record_failure(&self, place: BucketDestination, clock: u64) -> bool {
        self.with(|inner| {
            if inner.attempts.len() >= REMEMBERED_MAX && !inner.attempts.contains_key(&(place, clock)) {
                return true;
            }
            let attempts = inner.attempts.entry((place, clock)).or_default();
            *attempts += 1;
            let was_last = *attempts >= ATTEMPTS_MAX;
            if was_last {
                inner.attempts.remove(&(place, clock));
            }
            was_last
        })
    }

    /// Forgets the attempts for rows that are settled.
    pub fn forget(&self, place: BucketDestination, clocks: impl Iterator<Item = u64>) {
        self.with(|inner| {
            if !inner.attempts.is_empty() {
                clocks.for_each(|clock| _ = inner.attempts.remove(&(place, clock)));
            }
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
    async fn pauses_grow_to_their_limit_and_end_with_a_success() {
        let backoff = Backoff::default();
        let place = ((UserId(1), BucketId(1)), DestinationId(1));
        let mut lengths = Vec::new();
        for _ in 0..6 {
            backoff.pause(place);
            backoff.pause(place);
            let begun = Instant::now();
            while !backoff.is_due(place) {
                tokio::time::advance(Duration::from_secs(1)).await;
            }
            lengths.push(begun.elapsed().as_secs());
        }
        assert_eq!(lengths, [1, 2, 4, 8, 15, 15]);
        backoff.pause(place);
        backoff.reset(place);
        assert!(backoff.is_due(place));
    }

    #[tokio::test(start_paused = true)]
    async fn a_region_that_is_back_is_not_left_alone_any_longer() {
        let backoff = Backoff::default();
        let place = ((UserId(1), BucketId(1)), DestinationId(1));
        assert!(!backoff.needs_probe(place));
        backoff.pause(place);
        backoff.record_probe(place, true);
        assert!(!backoff.needs_probe(place) && !backoff.is_due(place), "it answers, but accepts nothing");
        tokio::time::advance(PAUSE_MIN).await;
        backoff.pause(place);
        for _ in 0..3 {
            assert!(backoff.needs_probe(place));
            backoff.record_probe(place, false);
        }
        assert!(!backoff.is_due(place));
        backoff.record_probe(place, true);
        assert!(backoff.is_due(place));
    }

    #[test]
    fn a_version_is_given_up_after_its_last_attempt_and_another_one_is_not() {
        let backoff = Backoff::default();
        let place = ((UserId(1), BucketId(1)), DestinationId(1));
        let given_up: Vec<bool> = (0..ATTEMPTS_MAX).map(|_| backoff.record_failure(place, 7)).collect();
        assert_eq!(given_up.iter().position(|given_up| *given_up), Some(ATTEMPTS_MAX as usize - 1));
        assert!(!backoff.record_failure(place, 8));
    }
}
