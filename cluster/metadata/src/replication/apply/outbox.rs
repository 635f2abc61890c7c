//! Outbox: a row for each version that a destination lacks, and the replication state of the versions.
//! Cost: each write of a version is linear in its destinations.

use crate::bucket::draft::BucketDraft;
use crate::error::Result;
use crate::object::{Pairs, VersionKind, VersionRecord};
use crate::replication::{DestinationId, OutboxCounts, OutboxRecord, ReplicaTags, ReplicationState, Settlement};

/// A new row of the outbox. No other change of the group has the same `clock`.
pub(crate) struct NewOutboxRow {
    pub clock: u64,
    pub tags: Option<ReplicaTags>,
}

impl NewOutboxRow {
    pub fn for_version(clock: u64) -> Self {
        Self { clock, tags: None }
    }
}

impl BucketDraft<'_, '_> {
    /// Enqueues a version that was just written here for all destinations that the rules name.
    pub(crate) fn enqueue_new_version(&mut self, key: &str, record: &mut VersionRecord) -> Result<()> {
        let Some(rules) = &self.rules else {
            return Ok(());
        };
        // Only a key that is excluded from versioning gets a null version here.
        // As in Amazon S3, delete markers that lifecycle makes are not replicated.
        if record.is_null || self.is_expiry {
            return Ok(());
        }
        let wanted = rules.destinations_for(key, &record.kind);
        // Use the version's own clock, so that a bucket's rows are in the order of its writes.
        self.enqueue(key, record, &wanted, NewOutboxRow::for_version(record.version.clock()))
    }

    /// Enqueues tags that changed here. Of two changes, the later one wins in all regions.
    pub(crate) fn enqueue_tags(
        &mut self,
        key: &str,
        record: &mut VersionRecord,
        old: &Pairs,
        new: &Pairs,
    ) -> Result<()> {
        let clock = self.draft.next_clock();
        record.replication.tags_clock = clock;
        let rules = self.rules.as_ref();
        let wanted = rules.map(|rules| rules.destinations_for_tags(key, old, new, record.replication.state));
        self.enqueue(
            key,
            record,
            &wanted.unwrap_or_default(),
            NewOutboxRow { clock, tags: Some(ReplicaTags { clock, tags: new.clone() }) },
        )
    }

    /// Adds one outbox row for each destination, unless the version is encrypted with a customer key (SSE-C). A mirror
    /// gets a row for such a version too, so that its status shows what it lacks.
    pub(crate) fn enqueue(
        &mut self,
        key: &str,
        record: &mut VersionRecord,
        destinations: &[DestinationId],
        NewOutboxRow { clock, tags }: NewOutboxRow,
    ) -> Result<()> {
        // The bytes of this version cannot be read without the client's key.
        if record.options.customer_key.is_needed() && !destinations.iter().any(|id| self.is_mirror(*id)) {
            return Ok(());
        }
        let bytes = match &record.kind {
            VersionKind::Object(object) if tags.is_none() => object.bytes,
            VersionKind::Object(_) | VersionKind::DeleteMarker => 0,
        };
        let key = key.to_owned();
        let version = record.version;
        let since_ms = self.draft.time_ms;
        let row = OutboxRecord { key, version, tags, bytes, since_ms };
        for destination in destinations {
            self.draft.put(self.space.outbox_row(*destination, clock), &row);
            self.update_outbox_counts(*destination, |counts| {
                counts.rows += 1;
                counts.bytes += bytes;
            })?;
        }
        record.replication.state.add_rows(destinations.len());
        Ok(())
    }

    /// Returns whether the stored rules have this destination.
    pub(crate) fn has_destination(&self, destination: DestinationId) -> bool {
        self.rules.iter().any(|rules| rules.destinations.iter().any(|known| known.id == destination))
    }

    /// Deletes the row and returns it, if it still exists.
    pub(crate) fn take_row(&mut self, destination: DestinationId, clock: u64) -> Result<Option<OutboxRecord>> {
        let row_key = self.space.outbox_row(destination, clock);
        let Some(row) = self.draft.get::<OutboxRecord>(&row_key)? else {
            return Ok(None);
        };
        self.draft.delete(row_key);
        if self.record.has_mirror {
            self.forget_mirror_key(destination, &row.key, clock)?;
        }
        self.update_outbox_counts(destination, |counts| {
            counts.rows = counts.rows.saturating_sub(1);
            counts.bytes = counts.bytes.saturating_sub(row.bytes);
        })?;
        Ok(Some(row))
    }

    pub(crate) fn update_outbox_counts(
        &mut self,
        destination: DestinationId,
        change: impl FnOnce(&mut OutboxCounts),
    ) -> Result<()> {
        let counts_key = self.space.outbox_counts(destination);
        let mut counts: OutboxCounts = self.draft.get(&counts_key)?.unwrap_or_default();
        change(&mut counts);
        if counts.rows == 0 {
            // Nothing is waiting for the destination.
            counts.refusal.clear();
            counts.rows_max = 0;
        }
        counts.rows_max = counts.rows_max.max(counts.rows);
        if counts == OutboxCounts::default() {
            self.draft.delete(counts_key)
        } else {
            self.draft.put(counts_key, &counts)
        }
        Ok(())
    }
}

impl ReplicationState {
    /// Counts rows that were added for the version. A replica stays a replica, whatever is sent of it.
    pub(super) fn add_rows(&mut self, more: usize) {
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
        self.reset_if_unsent();
    }

    /// Returns whether a destination still lacks the version or its tags.
    pub(crate) fn is_undelivered(self) -> bool {
        matches!(self, Self::Sent { rows: 1.., .. }) || self.has_dead_letters()
    }

    pub(crate) fn has_dead_letters(self) -> bool {
        matches!(self, Self::Sent { dead_letters: 1.., .. })
    }

    /// Decrements the count of dead letters.
    pub(crate) fn remove_dead_letter(&mut self) {
        if let Self::Sent { dead_letters, .. } = self {
            *dead_letters = dead_letters.saturating_sub(1);
        }
        self.reset_if_unsent();
    }

    fn reset_if_unsent(&mut self) {
        if matches!(self, Self::Sent { rows: 0, dead_letters: 0, has_arrived: false }) {
            *self = Self::None;
        }
    }
}
