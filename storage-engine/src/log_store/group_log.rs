//! Group log: one group's log as its callers see it. It changes in memory before it does on disk.
//!
//! Invariant: entries are `first..next` without a hole. `tail` ends at `next`, and starts at or after `first`.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use onggi_types::error::{Error, ErrorKind, Result};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogState {
    /// Indexes of the first and the last entry, if there are any.
    pub first: Option<u64>,
    pub last: Option<u64>,
    pub purged: Option<Bytes>,
    pub vote: Option<Bytes>,
    pub committed: Option<Bytes>,
    /// The value that was passed to `LogStore::forget`, which tells the caller what the log contained before it was
    /// reset.
    pub promised: Option<Bytes>,
}

#[derive(Default)]
pub(super) struct GroupLog {
    pub first: u64,
    pub tail: Tail,
    pub purged: Option<Bytes>,
    pub vote: Option<Bytes>,
    pub committed: Option<Bytes>,
    pub promised: Option<Bytes>,
    /// Sequence number of the last request, and of the last one that is in the database.
    sequence: u64,
    written: u64,
    /// Counts how often entries were deleted, so that a reader of the database notices it.
    pub deletions: u64,
}

impl GroupLog {
    pub fn recovered(entries: Range<u64>) -> Self {
        Self { first: entries.start, tail: Tail::starting_at(entries.end), ..Self::default() }
    }

    pub fn state(&self) -> LogState {
        let has_entries = self.first < self.next();
        LogState {
            first: has_entries.then_some(self.first),
            last: has_entries.then(|| self.next() - 1),
            purged: self.purged.clone(),
            vote: self.vote.clone(),
            committed: self.committed.clone(),
            promised: self.promised.clone(),
        }
    }

    /// Returns the index of the next entry.
    pub fn next(&self) -> u64 {
        self.tail.end()
    }

    pub fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    pub fn append(&mut self, entries: &[(u64, Bytes)], sequence: u64) -> Result<()> {
        let Some((start, _)) = entries.first() else { return Ok(()) };
        // A log that never had an entry may begin anywhere.
        let is_new = self.first == self.next() && self.purged.is_none();
        let expected = if is_new { *start } else { self.next() };
        let mut indexes = entries.iter().map(|(index, _)| *index).zip(expected..);
        if let Some((index, expected)) = indexes.find(|(index, expected)| index != expected) {
            let context = format!("append to log: expected entry {expected}, but got {index}");
            return Err(Error::new(ErrorKind::Internal, context));
        }
        if is_new {
            self.first = *start;
            self.tail = Tail::starting_at(*start);
        }
        for (_, entry) in entries {
            self.tail.push(sequence, entry.clone());
        }
        Ok(())
    }

    /// Removes the entries after `last`, and returns their indexes, if there were any.
    pub fn truncate_after(&mut self, last: Option<u64>) -> Option<Range<u64>> {
        let from = last.map_or(0, |last| last.saturating_add(1)).max(self.first);
        let removed = from..self.next();
        if removed.is_empty() {
            return None;
        }
        self.tail.truncate_from(from);
        self.deletions += 1;
        Some(removed)
    }

    /// Removes the entries up to and including `through`. Returns the removed indexes, which may be more than there
    /// were entries, or `None` if they were purged before. A log that begins at 2 and is purged through 1 loses
    /// nothing, but gets a marker.
    pub fn purge_through(&mut self, through: u64, marker: Bytes) -> Option<Range<u64>> {
        let removed = self.first..through.saturating_add(1);
        let marks_the_start = removed.end == self.first && self.purged.is_none();
        if removed.is_empty() && !marks_the_start {
            return None;
        }
        self.first = removed.end;
        self.tail.purge_before(removed.end);
        self.purged = Some(marker);
        self.deletions += 1;
        Some(removed)
    }

    /// Resets the log except for the vote. Returns the removed indexes, which may be none.
    pub fn forget(&mut self, promised: Option<Bytes>) -> Range<u64> {
        let removed = self.first..self.next();
        self.first = 0;
        self.tail = Tail::default();
        self.purged = None;
        self.committed = None;
        self.promised = promised;
        self.deletions += 1;
        removed
    }

    /// Records that request `sequence`, and all before it, are in the database, so that their entries may leave memory.
    pub fn mark_written(&mut self, sequence: u64, tail_bytes_max: usize) {
        self.written = self.written.max(sequence);
        self.tail.shrink(tail_bytes_max, self.written);
    }
}

// Tail: the last entries of one log, in memory. Entries before it are in the database, and those in it may not be there
// yet. Invariant: an entry is removed only when the request that appended it was written, or when the entry is deleted.

#[derive(Default)]
pub(crate) struct Tail {
    /// Index of the first entry, or of the next one if there is none.
    start: u64,
    entries: VecDeque<Entry>,
    bytes: usize,
}

struct Entry {
    /// Sequence number of the request that appended the entry.
    sequence: u64,
    bytes: Bytes,
}

/// Memory that an entry uses besides its bytes.
const ENTRY_OVERHEAD_BYTES: usize = 64;

impl Tail {
    pub fn starting_at(start: u64) -> Self {
        Self { start, ..Self::default() }
    }

    pub fn start(&self) -> u64 {
        self.start
    }

    pub fn end(&self) -> u64 {
        self.start + self.entries.len() as u64
    }

    pub fn push(&mut self, sequence: u64, bytes: Bytes) {
        self.bytes += bytes.len() + ENTRY_OVERHEAD_BYTES;
        self.entries.push_back(Entry { sequence, bytes });
    }

    pub fn get(&self, index: u64) -> Option<&Bytes> {
        let offset = usize::try_from(index.checked_sub(self.start)?).ok()?;
        self.entries.get(offset).map(|entry| &entry.bytes)
    }

    /// Deletes the entries from `index` on. The next entry gets that index.
    pub fn truncate_from(&mut self, index: u64) {
        while self.end() > index {
            let Some(entry) = self.entries.pop_back() else { break };
            self.bytes -= entry.bytes.len() + ENTRY_OVERHEAD_BYTES;
        }
        self.start = self.start.min(index);
    }

    /// Deletes entries before `index`.
    pub fn purge_before(&mut self, index: u64) {
        while self.start < index && self.pop_front() {}
        self.start = self.start.max(index);
    }

    /// Drops the oldest entries until the tail is small enough, but none that came after request `written`.
    pub fn shrink(&mut self, bytes_max: usize, written: u64) {
        while self.bytes > bytes_max && self.entries.front().is_some_and(|entry| entry.sequence <= written) {
            self.pop_front();
        }
    }

    fn pop_front(&mut self) -> bool {
        let Some(entry) = self.entries.pop_front() else { return false };
        self.bytes -= entry.bytes.len() + ENTRY_OVERHEAD_BYTES;
        self.start += 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use crate::log_store::group_log::Tail;

    #[test]
    fn only_written_entries_are_evicted() {
        let mut tail = Tail::starting_at(5);
        for sequence in 1..=4 {
            tail.push(sequence, Bytes::from_static(b"entry"));
        }
        tail.shrink(0, 2);
        assert_eq!((tail.start(), tail.end()), (7, 9));
        assert!(tail.get(6).is_none() && tail.get(7).is_some());
    }

    #[test]
    fn a_rewritten_index_waits_for_its_own_request() {
        let mut tail = Tail::starting_at(1);
        tail.push(1, Bytes::from_static(b"old"));
        tail.truncate_from(1);
        tail.push(3, Bytes::from_static(b"new"));
        tail.shrink(0, 1);
        assert_eq!(tail.get(1).map(|bytes| &bytes[..]), Some(&b"new"[..]));
        tail.shrink(0, 3);
        assert_eq!((tail.start(), tail.bytes), (2, 0));
    }

    #[test]
    fn purging_past_the_end_moves_the_start() {
        let mut tail = Tail::starting_at(1);
        tail.push(1, Bytes::from_static(b"entry"));
        tail.purge_before(10);
        assert_eq!((tail.start(), tail.end(), tail.bytes), (10, 10, 0));
    }
}
