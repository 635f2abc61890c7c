//! Outbox: a row for each version that a destination lacks, and the replication state of the versions.
//! Cost: each write of a version is linear in its destinations.

use crate::bucket::draft::BucketDraft;
use crate::error::Result;
use crate::object::{Pairs, VersionKind, VersionRecord};
use crate::replication::{DestinationId, OutboxCounts, OutboxRecord, ReplicaTags, ReplicationState, Settlement};

/// A new row of the outbox. No other change of the group has the same `clock`.
pub(crate) struct Row {
    pub clock: u64,
    pub tags: Option<ReplicaTags>,
}

impl Row {
    pub fn of_version(clock: u64) -> Self {
        Self { clock, tags: None }
    }
}

impl BucketDraft<'_, '_> {
    /// Enqueues a version that was just written here for all destinations that the rules name.
    pub(crate) fn send_new(&mut self, key: &str, record: &mut VersionRecord) -> Result<()> {
        let Some(rules) = &self.rules else {
            return Ok(());
        };
        let wanted = rules.wanted_at(key, &record.kind);
        // Use the version's own clock, so that a bucket's rows are in the order of its writes.
        self.enqueue(key, record, &wanted, Row::of_version(record.version.clock()))
    }

    /// Enqueues tags that changed here. Of two changes, the later one wins in all regions.
    pub(crate) fn send_tags(&mut self, key: &str, record: &mut VersionRecord, old: &Pairs, new: &Pairs) -> Result<()> {
        let clock = self.draft.next_clock();
        record.replication.tags_clock = clock;
        let rules = self.rules.as_ref();
        let wanted = rules.map(|rules| rules.tags_wanted_at(key, old, new, record.replication.state));
        self.enqueue(
            key,
            record,
            &wanted.unwrap_or_default(),
            Row { clock, tags: Some(ReplicaTags { clock, tags: new.clone() }) },
        )
    }

    /// Adds one outbox row for each destination, unless the version is encrypted with a customer key (SSE-C).
    pub(crate) fn enqueue(
        &mut self,
        key: &str,
        record: &mut VersionRecord,
        destinations: &[DestinationId],
        Row { clock, tags }: Row,
    ) -> Result<()> {
        // The bytes of this version cannot be read without the client's key.
        if record.options.customer_key.is_some() {
            return Ok(());
        }
        let bytes = match &record.kind {
            VersionKind::Object(object) if tags.is_none() => object.bytes,
            VersionKind::Object(_) | VersionKind::DeleteMarker => 0,
        };
        let (key, version, since_ms) = (key.to_owned(), record.version, self.draft.time_ms);
        let row = OutboxRecord { key, version, tags, bytes, since_ms };
        for destination in destinations {
            self.draft.put(self.space.outbox_row(*destination, clock), &row);
            self.count_rows(*destination, |counts| {
                counts.rows += 1;
                counts.bytes += bytes;
            })?;
        }
        record.replication.state.expect(destinations.len());
        Ok(())
    }

    /// Returns whether the stored rules have this destination.
    pub(crate) fn names(&self, destination: DestinationId) -> bool {
        self.rules.iter().any(|rules| rules.destinations.iter().any(|known| known.id == destination))
    }

    /// Deletes the row and returns it, if it still exists.
    pub(crate) fn take_row(&mut self, destination: DestinationId, clock: u64) -> Result<Option<OutboxRecord>> {
        let place = self.space.outbox_row(destination, clock);
        let Some(row) = self.draft.get::<OutboxRecord>(&place)? else {
            return Ok(None);
        };
        self.draft.delete(place);
        self.count_rows(destination, |counts| {
            counts.rows = counts.rows.saturating_sub(1);
            counts.bytes = counts.bytes.saturating_sub(row.bytes);
        })?;
        Ok(Some(row))
    }

    pub(crate) fn count_rows(
        &mut self,
        destination: DestinationId,
        change: impl FnOnce(&mut OutboxCounts),
    ) -> Result<()> {
        let place = self.space.outbox_counts(destination);
        let mut counts: OutboxCounts = self.draft.get(&place)?.unwrap_or_default();
        change(&mut counts);
        if counts.rows == 0 {
            // Nothing is waiting for the destination.
            counts.refusal.clear();
            counts.rows_max = 0;
        }
        counts.rows_max = counts.rows_max.max(counts.rows);
        match counts == OutboxCounts::default() {
            true => self.draft.delete(place),
            false => self.draft.put(place, &counts),
        }
        Ok(())
    }
}

impl ReplicationState {
    /// Counts rows that were added for the version. A replica stays a replica, whatever is sent of it.
    fn expect(&mut self, more: usize) {
        let more = u32::try_from(more).unwrap_or(u32::MAX);
        match self {
            Self::Sent { rows, .. } => *rows = rows.saturating_add(more),
            Self::None if more > 0 => *self = Self::Sent { rows: more, dead_letters: 0, has_arrived: false },
            Self::None | Self::Replica { .. } => {}
        }
    }

    /// Decrements the count of rows, and records the result.
    pub(crate) fn settle(&mut self, result: &Settlement) {
        if let Self::Sent { rows, dead_letters, has_arrived } = self {
            *rows = rows.saturating_sub(1);
            match result {
                Settlement::Delivered => *has_arrived = true,
                Settlement::GivenUp { .. } => *dead_letters = dead_letters.saturating_add(1),
                Settlement::Dropped => {}
            }
        }
        self.forget_if_nowhere();
    }

    /// Decrements the count of dead letters.
    pub(crate) fn take_letter(&mut self) {
        if let Self::Sent { dead_letters, .. } = self {
            *dead_letters = dead_letters.saturating_sub(1);
        }
        self.forget_if_nowhere();
    }

    fn forget_if_nowhere(&mut self) {
        if matches!(self, Self::Sent { rows: 0, dead_letters: 0, has_arrived: false }) {
            *self = Self::None;
        }
    }
}
