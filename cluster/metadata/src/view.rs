//! The interface through which `apply` and the queries read records, and the key ranges and cursors for scanning them.
//! The storage engine stores the records.

#[cfg(any(test, feature = "simulation"))]
mod memory;
mod metered;
mod overlay;

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use onggi_types::format::Record;

use crate::error::Result;

#[cfg(any(test, feature = "simulation"))]
pub use memory::MemoryView;
pub(crate) use metered::Metered;
pub use overlay::Overlay;

/// Called for each record of a scan, in order; `Break` ends the scan.
pub type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// A consistent set of records, ordered by the unsigned bytes of their keys. Reads may block on the disk.
pub trait MetadataView {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>>;

    /// Visits the keys of `range` in ascending order until the visitor breaks.
    fn scan(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()>;

    /// Visits the keys of `range` in descending order until the visitor breaks.
    fn scan_reverse(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()>;

    /// Like `scan`, for a visitor that is expected to break at its row number `rows`. A view on another machine then
    /// fetches these rows in one call, and no others.
    fn scan_expecting(&self, range: Range<&[u8]>, _rows: usize, visit: Visit<'_>) -> Result<()> {
        self.scan(range, visit)
    }
}

/// Returns the record under `key`.
pub fn record<R: Record>(view: &dyn MetadataView, key: &[u8]) -> Result<Option<R>> {
    match view.get(key)? {
        Some(value) => Ok(Some(R::from_bytes(&value)?)),
        None => Ok(None),
    }
}

/// Returns the first `limit` keys of `range`; at least one, if there is any.
pub(crate) fn first_keys(view: &dyn MetadataView, range: &KeyRange, limit: usize) -> Result<Vec<Vec<u8>>> {
    let mut keys = Vec::new();
    view.scan_expecting(range.bounds(), limit, &mut |key, _| {
        keys.push(key.to_vec());
        if keys.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(keys)
}

/// Keys `from ≤ key < to`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    pub from: Vec<u8>,
    pub to: Vec<u8>,
}

impl KeyRange {
    /// Returns the range of all keys that begin with `prefix`.
    pub fn from_prefix(prefix: Vec<u8>) -> Self {
        // No key begins with 0xFF (docs/internals/data-layout.md), so every prefix has an upper bound.
        let to = after_prefix(&prefix).unwrap_or_default();
        Self { from: prefix, to }
    }

    /// Returns the part of the range that begins at `from`.
    #[must_use]
    pub fn starting_at(mut self, from: Vec<u8>) -> Self {
        if from > self.from {
            self.from = from;
        }
        self
    }

    /// Returns the part of the range that follows `key`.
    #[must_use]
    pub(crate) fn after(self, mut key: Vec<u8>) -> Self {
        key.push(0);
        self.starting_at(key)
    }

    pub fn bounds(&self) -> Range<&[u8]> {
        &self.from..&self.to
    }
}

/// Returns the least key that is greater than every key with this prefix, or `None` if `prefix` is all `0xFF`.
pub fn after_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let last_below_max = prefix.iter().rposition(|byte| *byte != 0xFF)?;
    let mut after = prefix[..=last_below_max].to_vec();
    after[last_below_max] += 1;
    Some(after)
}

// A cursor walks a range of records and can skip ahead. It reads records in growing batches. A skip is a new scan from
// the target, so a listing that folds a million keys into one common prefix costs one seek, not a million reads.

/// The size of the first batch, and of the first after a skip. It is small, so that little is wasted if the next step
/// is a skip, too.
const RECORDS_FIRST: usize = 4;

const RECORDS_MAX: usize = 1024;

pub(crate) struct Cursor<'a> {
    view: &'a dyn MetadataView,
    /// The range that is not read yet.
    rest: KeyRange,
    buffered: VecDeque<(Vec<u8>, Bytes)>,
    first_batch_size: usize,
    next_batch_size: usize,
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(view: &'a dyn MetadataView, range: KeyRange) -> Self {
        Self::with_first_batch(view, range, RECORDS_FIRST)
    }

    /// Returns a cursor for a page of `limit` items. Without common prefixes to skip, it reads the page in one batch,
    /// together with the record that shows whether another page follows.
    pub(crate) fn for_page(view: &'a dyn MetadataView, range: KeyRange, limit: usize, has_delimiter: bool) -> Self {
        let records = if has_delimiter { RECORDS_FIRST } else { limit.saturating_add(1).min(RECORDS_MAX) };
        Self::with_first_batch(view, range, records)
    }

    fn with_first_batch(view: &'a dyn MetadataView, range: KeyRange, records: usize) -> Self {
        Self { view, rest: range, buffered: VecDeque::new(), first_batch_size: records, next_batch_size: records }
    }

    /// Reads the next `count` records into one batch. If `folder_of` returns a prefix for a key, the further keys with that
    /// prefix are left out.
    pub(crate) fn read_folded(
        &mut self,
        count: usize,
        folder_of: impl Fn(&[u8]) -> Result<Option<Vec<u8>>>,
    ) -> Result<()> {
        let mut batch = VecDeque::new();
        while batch.len() < count
            && self.peek()?.is_some()
            && let Some((key, value)) = self.buffered.pop_front()
        {
            if let Some(prefix) = folder_of(&key)? {
                self.skip_prefix(prefix);
            }
            batch.push_back((key, value));
        }
        batch.append(&mut self.buffered);
        self.buffered = batch;
        Ok(())
    }

    /// Returns the key that lies `records` after the next one, if it is in the same batch.
    pub(crate) fn key_ahead(&mut self, records: usize) -> Result<Option<&[u8]>> {
        self.peek()?;
        Ok(self.buffered.get(records).map(|(key, _)| key.as_slice()))
    }

    /// Lets the cursor read only records before `to` from now on.
    pub(crate) fn end_at(&mut self, to: Vec<u8>) {
        if to < self.rest.to {
            self.rest.to = to;
        }
    }

    pub(crate) fn peek(&mut self) -> Result<Option<(&[u8], &Bytes)>> {
        if self.buffered.is_empty() {
            self.read_more()?;
        }
        Ok(self.buffered.front().map(|(key, value)| (key.as_slice(), value)))
    }

    pub(crate) fn advance(&mut self) {
        self.buffered.pop_front();
    }

    /// Goes forward to the first record at or after `target`; stays if it is there already.
    pub(crate) fn skip_to(&mut self, target: Vec<u8>) {
        while self.buffered.front().is_some_and(|(key, _)| *key < target) {
            self.buffered.pop_front();
        }
        if self.buffered.is_empty() {
            self.rest = KeyRange { from: target.max(std::mem::take(&mut self.rest.from)), to: self.rest.to.clone() };
            self.next_batch_size = self.first_batch_size;
        }
    }

    /// Advances past all keys that begin with `prefix`.
    pub(crate) fn skip_prefix(&mut self, prefix: Vec<u8>) {
        self.skip_to(KeyRange::from_prefix(prefix).to);
    }

    /// Goes forward past `key`.
    pub(crate) fn skip_past(&mut self, mut key: Vec<u8>) {
        key.push(0);
        self.skip_to(key);
    }

    fn read_more(&mut self) -> Result<()> {
        if self.rest.from >= self.rest.to {
            return Ok(());
        }
        let buffered = &mut self.buffered;
        let wanted = self.next_batch_size;
        self.view.scan_expecting(self.rest.bounds(), wanted, &mut |key, value| {
            buffered.push_back((key.to_vec(), Bytes::copy_from_slice(value)));
            if buffered.len() == wanted { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        self.rest.from = match self.buffered.back() {
            Some((last, _)) if self.buffered.len() == wanted => [last.as_slice(), &[0]].concat(),
            _ => self.rest.to.clone(),
        };
        self.next_batch_size = (self.next_batch_size * 4).min(RECORDS_MAX);
        Ok(())
    }
}

#[cfg(test)]
mod tests {

    use crate::view::after_prefix;

    #[test]
    fn after_prefix_is_the_least_upper_bound() {
        assert_eq!(after_prefix(b"ab"), Some(b"ac".to_vec()));
        assert_eq!(after_prefix(&[1, 0xFF, 0xFF]), Some(vec![2]));
        assert_eq!(after_prefix(&[0xFF]), None);
        assert_eq!(after_prefix(b""), None);
    }
}
