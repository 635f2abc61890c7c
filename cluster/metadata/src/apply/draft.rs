//! A draft collects the changes that one command makes if it is not refused: records, which the command can read back,
//! the group's clock, and effects on payloads.

use onggi_types::format::{Level, Record};

use super::{Decision, Stop, Write};
use crate::apply::request_ring::DecisionsRecord;
use crate::bucket_range::cargo::ReturnedLoan;
use crate::bucket_range::name_index::IndexedRange;
use crate::bucket_range::recovery::RecoveryState;
use crate::bucket_range::scope::Scope;
use crate::command::{Change, Command};
use crate::error::Result;
use crate::expiry::LatestTime;
use crate::id::{BlobId, OwnerKey, RequestId, VersionId};
use crate::membership::RangeRecord;
use crate::membership::groups::VoterSets;
use crate::notification::EventRequest;
use crate::outcome::Refusal;
use crate::transition::SharedTiering;
use crate::view::{KeyRange, MetadataView, Overlay, first_keys, record};

/// Once a command has changed this many rows, it begins no further item of a list. One item adds at most the rows of
/// its parts.
const CHANGED_ROWS_MAX: usize = 20_000;
/// The batch size: how many records of an unbounded list one command handles, if each of them changes a few rows.
const BATCH_RECORDS: usize = 2_000;

pub(crate) struct Draft<'a> {
    records: Overlay<'a>,
    payloads: Vec<Write>,
    clock: u64,
    /// Format level of the group at the command's place in the log. Rules of `apply` that changed after a release
    /// depend on it, as forms do (docs/internals/data-layout.md).
    pub(crate) level: Level,
    pub(crate) recovery: RecoveryState,
    /// The timestamp that written records get.
    pub(crate) time_ms: u64,
    /// A lower bound of the current time, which decides what is deleted or unlocked (docs/internals/time.md).
    pub(crate) earliest_ms: u64,
    /// The time by which grants are dated and expire.
    pub(crate) latest: LatestTime,
    pub(crate) request: RequestId,
    /// The request that the events of this command name.
    pub(crate) event_request: Option<EventRequest>,
    /// Voters of the group at the command's place in the log.
    pub(crate) voters: &'a VoterSets,
    /// The group's range of owners. `None` if the group was never split.
    pub(crate) range: Option<RangeRecord>,
    /// Which key range of a bucket may decide the command.
    pub(crate) scope: Scope<'a>,
    /// See `Command::other_ranges_bytes`.
    pub(crate) other_ranges_bytes: Option<u64>,
    /// The bytes that another key range frees if this command succeeds, because it is the target of a rename.
    pub(crate) freed_elsewhere_bytes: u64,
    /// Whether the command was forwarded, so that its new content is stored and referenced already.
    pub(crate) is_content_stored: bool,
    /// What the version that the command writes takes over from the version whose bytes it shares.
    pub(crate) shared_tiering: SharedTiering,
    /// The loans that the command has returned, each with its lender. They become messages at its end.
    pub(crate) returned_loans: Vec<(OwnerKey, ReturnedLoan)>,
    /// The sources of moves that the command has opened. The rows that it writes there are indexed at its end.
    pub(crate) indexed_ranges: Vec<IndexedRange>,
}

impl<'a> Draft<'a> {
    pub(crate) fn new(
        view: &'a dyn MetadataView,
        decisions: &DecisionsRecord,
        voters: &'a VoterSets,
        range: Option<RangeRecord>,
        command: &'a Command,
    ) -> Self {
        let scope = match &command.change {
            Change::Owner { change, .. } => change.scope(),
            Change::System(_) | Change::Group { .. } => Scope::Addressee,
        };
        Self {
            records: Overlay::new(view),
            payloads: Vec::new(),
            clock: decisions.clock,
            level: decisions.level,
            recovery: decisions.recovery,
            time_ms: command.date_ms(),
            earliest_ms: command.time_ms,
            latest: command.latest(),
            request: command.request,
            event_request: command.event_request.clone(),
            voters,
            range,
            scope,
            other_ranges_bytes: command.other_ranges_bytes,
            freed_elsewhere_bytes: 0,
            is_content_stored: false,
            shared_tiering: SharedTiering::default(),
            returned_loans: Vec::new(),
            indexed_ranges: Vec::new(),
        }
    }

    /// Decides a part of the command in a draft of its own, and keeps its changes only if it is not refused.
    pub(crate) fn attempt<T>(
        &mut self,
        scope: Scope<'_>,
        decide: impl FnOnce(&mut Draft<'_>) -> Decision<T>,
    ) -> Decision<Result<T, Refusal>> {
        let mut part = Draft {
            records: Overlay::new(&self.records),
            payloads: Vec::new(),
            event_request: self.event_request.clone(),
            scope,
            shared_tiering: SharedTiering::default(),
            returned_loans: Vec::new(),
            indexed_ranges: Vec::new(),
            ..*self
        };
        let decided = match decide(&mut part) {
            Ok(decided) => decided,
            Err(Stop::Refused(refusal)) => return Ok(Err(refusal)),
            Err(stop) => return Err(stop),
        };
        let Draft { records, payloads, clock, returned_loans, indexed_ranges, .. } = part;
        let changes: Vec<_> = records.into_changes().collect();
        for (key, value) in changes {
            match value {
                Some(value) => self.records.put(key, value),
                None => self.records.delete(key),
            }
        }
        self.payloads.extend(payloads);
        self.clock = clock;
        self.returned_loans.extend(returned_loans);
        indexed_ranges.into_iter().for_each(|range| self.index_written_rows(range));
        Ok(Ok(decided))
    }

    pub(crate) fn index_written_rows(&mut self, range: IndexedRange) {
        if !self.indexed_ranges.contains(&range) {
            self.indexed_ranges.push(range);
        }
    }

    /// The state including this command's changes so far.
    pub(crate) fn view(&self) -> &dyn MetadataView {
        &self.records
    }

    /// The keys of the records that this command has written or deleted so far.
    pub(crate) fn changed_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.records.changed_keys()
    }

    /// Returns whether the command has changed so many rows that it must leave the rest to another command. Counting
    /// items is not enough, because an object may have thousands of parts.
    pub(crate) fn is_full(&self) -> bool {
        self.level >= Level(3) && self.records.changed_rows() >= CHANGED_ROWS_MAX
    }

    /// Returns how many records of a long list one command handles. The rest is left to another command.
    pub(crate) fn batch_size(&self) -> usize {
        if self.level >= Level(3) { BATCH_RECORDS } else { usize::MAX }
    }

    /// Returns whether a token that was issued for this period is valid now.
    pub(crate) fn is_between(&self, issued_ms: u64, expires_ms: u64) -> bool {
        if self.level >= Level(4) {
            self.latest.is_between(issued_ms, expires_ms)
        } else {
            !self.latest.has_reached(expires_ms)
        }
    }

    /// Deletes one batch of the rows in a range. Returns true if none is left.
    pub(crate) fn delete_batch(&mut self, range: &KeyRange) -> Result<bool> {
        let keys = first_keys(self.view(), range, self.batch_size())?;
        let is_complete = keys.len() < self.batch_size();
        keys.into_iter().for_each(|key| self.delete(key));
        Ok(is_complete)
    }

    pub(crate) fn get<R: Record>(&self, key: &[u8]) -> Result<Option<R>> {
        record(&self.records, key)
    }

    pub(crate) fn exists(&self, key: &[u8]) -> Result<bool> {
        Ok(self.records.get(key)?.is_some())
    }

    pub(crate) fn put<R: Record>(&mut self, key: Vec<u8>, record: &R) {
        self.records.put(key, record.to_bytes_at(self.level));
    }

    /// Writes a record that is encoded already.
    pub(crate) fn put_stored(&mut self, key: Vec<u8>, value: bytes::Bytes) {
        self.records.put(key, value);
    }

    /// Writes an index entry: all information is in the key.
    pub(crate) fn put_mark(&mut self, key: Vec<u8>) {
        self.records.put(key, bytes::Bytes::new());
    }

    pub(crate) fn delete(&mut self, key: Vec<u8>) {
        self.records.delete(key);
    }

    /// Deletes a row that is usually absent, without leaving a tombstone then.
    pub(crate) fn delete_if_present(&mut self, key: Vec<u8>) -> Result<()> {
        if self.exists(&key)? {
            self.delete(key);
        }
        Ok(())
    }

    pub(crate) fn put_inline(&mut self, blob: BlobId, payload: bytes::Bytes) {
        self.payloads.push(Write::PutInline { blob, payload });
    }

    pub(crate) fn delete_inline(&mut self, blob: BlobId) {
        self.payloads.push(Write::DeleteInline { blob });
    }

    pub(crate) fn reference_blob(&mut self, blob: BlobId, bytes: u64, chunk_bytes: u32) {
        self.payloads.push(Write::ReferenceBlob { blob, bytes, chunk_bytes });
    }

    pub(crate) fn free_blob(&mut self, blob: BlobId) {
        self.payloads.push(Write::FreeBlob { blob });
    }

    /// Returns a version ID that is greater than all earlier ones of this group, whatever the proposers' clocks say.
    pub(crate) fn next_version(&mut self, random: u64) -> VersionId {
        VersionId::new(self.next_clock(), random)
    }

    /// Advances the group's hybrid logical clock and returns it. It never returns the same value twice.
    pub(crate) fn next_clock(&mut self) -> u64 {
        // 48 bits of milliseconds, and 16 bits to count within one of them.
        self.clock = (self.earliest_ms << 16).max(self.clock + 1);
        self.clock
    }

    /// Raises the clock to a value from another region, so that later writes here are ordered after what was written
    /// there.
    pub(crate) fn observe_clock(&mut self, clock: u64) {
        self.clock = self.clock.max(clock);
    }

    pub(crate) fn finish(self) -> (Vec<Write>, u64) {
        let records = self.records.into_changes().map(|(key, value)| match value {
            Some(value) => Write::Put { key, value },
            None => Write::Delete { key },
        });
        (records.chain(self.payloads).collect(), self.clock)
    }
}
