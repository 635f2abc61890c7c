//! Sends outbox rows to one destination, and decides the result of each row: delivered, dropped, given up, or left for
//! a later attempt. `delivery` sends the versions themselves.

use std::collections::HashMap;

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

use crate::policy::denials;
use crate::ranges::is_divided;
use crate::sender::bucket_list::MirroredBucket;
use crate::sender::bucket_state::{Backlog, BucketState};
use crate::sender::delivery::{Delivery, DeliveryResult, SMALL_BYTES_MAX};
use crate::sender::marker::{DeliveredRow, Marker};
use crate::sender::tiers::{ObjectTiers, TIER_IS_DOWN};
use crate::sender::{BucketDestination, RegionSender};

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
    /// Whether pieces of an unfinished version have arrived.
    has_advanced: bool,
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
        let Attempt { settled, has_advanced, refusal, unreadable } = match &self.backlog.destination {
            Some(destination) => self.deliver(&self.delivery(destination), rows).await,
            None => {
                let settled = rows.iter().map(|(clock, _)| self.settled(*clock, Settlement::Dropped)).collect();
                Attempt { settled, ..Attempt::default() }
            }
        };
        if has_advanced || !settled.is_empty() {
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
        let mut has_advanced = false;
        let mut refusal = None;
        let mut unreadable = None;
        for (clock, result) in delivery.deliver(sources).await {
            match result {
                DeliveryResult::Delivered => delivered.extend(sent.remove(&clock)),
                DeliveryResult::Failed(reason) => failures.push((clock, reason)),
                DeliveryResult::Refused(error) => refusal = Some(error),
                DeliveryResult::Interrupted(error) => {
                    has_advanced = true;
                    refusal = Some(error);
                }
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
        Attempt { settled: done, has_advanced, refusal, unreadable }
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
