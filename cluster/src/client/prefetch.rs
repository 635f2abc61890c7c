//! Prefetching: the node that opens a remote view also sends the records that the lookup of an object name usually reads.
//! Most requests then need one call, and no blocking thread on either node.
//!
//! Invariant: the records come from the view that is opened, so a wrong guess costs further calls, and changes no answer.

use std::cell::{Cell, RefCell};
use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::error::{Error, ErrorKind, Result};
use crate::id::{BucketId, OwnerKey};
use crate::metadata::field::Field;
use crate::metadata::key::{BucketSpace, OwnerSpace};
use crate::metadata::object::command::VersionSelector;
use crate::metadata::view::{MetadataView, Visit};
use crate::metadata::{bucket, bucket_range, object};

/// A larger record, such as many lifecycle rules, is only sent if the query asks for it.
const RECORD_BYTES_MAX: usize = 8 << 10;

/// The lookup that a view is opened for.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct Prefetch {
    pub owner: OwnerKey,
    pub bucket: BucketSelector,
    /// The name of the object.
    pub name: String,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum BucketSelector {
    #[tag(0)]
    Id(BucketId),
    #[tag(1)]
    Name(String),
}

/// Makes the `Prefetch` of a read, if it has one. A read of this node's own replica never calls it.
pub(super) type LazyPrefetch<'a> = Option<&'a (dyn Fn() -> Prefetch + Sync)>;

#[derive(Clone, Debug, Default, PartialEq, Field)]
pub struct Prefetched {
    /// Keys with their values. A key without a value has no record.
    rows: Vec<(Vec<u8>, Option<Bytes>)>,
    scans: Vec<ScanStart>,
}

/// The beginning of an ascending scan.
#[derive(Clone, Debug, PartialEq, Field)]
struct ScanStart {
    from: Vec<u8>,
    to: Vec<u8>,
    /// The first key with its value, or `None` if the range is empty.
    first: Option<(Vec<u8>, Bytes)>,
}

impl Prefetch {
    pub(super) fn read(&self, view: &dyn MetadataView) -> Prefetched {
        let recorder = Recorder { view, recorded: RefCell::default() };
        // If the query needs a record that cannot be read, it asks for that record and gets the error.
        let _ = self.look_up(&recorder);
        recorder.recorded.into_inner()
    }

    /// Reads what most PUTs need, and what a GET or HEAD needs to find the latest version, or that there is none.
    fn look_up(&self, view: &dyn MetadataView) -> Result<()> {
        let record = match &self.bucket {
            BucketSelector::Id(id) => bucket::query::bucket_by_id(view, self.owner, *id)?,
            BucketSelector::Name(name) => bucket::query::bucket(view, self.owner, name)?,
        };
        let Some(record) = record else { return Ok(()) };
        if !bucket_range::query::holds(view, self.owner, &record, &self.name)? {
            return Ok(());
        }
        let space = BucketSpace::new(self.owner, record.id);
        // Only the reader knows whether the user has a quota.
        view.get(&OwnerSpace(self.owner).owner())?;
        if record.quota_bytes.is_some() {
            view.get(&space.counters())?;
        }
        if record.has_lifecycle {
            view.get(&space.lifecycle())?;
        }
        object::query::version(view, self.owner, record.id, &self.name, VersionSelector::Latest)?;
        Ok(())
    }
}

impl Prefetched {
    /// Returns what the view has under `key`, or `None` if the key was not prefetched.
    pub(super) fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.rows.iter().find(|(prefetched, _)| prefetched == key).map(|(_, value)| value.clone())
    }

    /// Runs `query` without blocking. Returns `None` if it needs any other record.
    pub(super) fn try_query<T>(&self, query: impl FnOnce(&dyn MetadataView) -> Result<T>) -> Option<Result<T>> {
        if self.rows.is_empty() && self.scans.is_empty() {
            return None;
        }
        let view = PrefetchedView { prefetched: self, has_missed: Cell::new(false) };
        let answer = query(&view);
        if view.has_missed.get() { None } else { Some(answer) }
    }
}

/// Records the results of `get`, and the beginning of each `scan`.
struct Recorder<'a> {
    view: &'a dyn MetadataView,
    recorded: RefCell<Prefetched>,
}

impl MetadataView for Recorder<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let value = self.view.get(key)?;
        if value.as_ref().is_none_or(|value| value.len() <= RECORD_BYTES_MAX) {
            self.recorded.borrow_mut().rows.push((key.to_vec(), value.clone()));
        }
        Ok(value)
    }

    fn scan(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
        let mut first = None;
        self.view.scan(range.clone(), &mut |key, value| {
            first.get_or_insert_with(|| (key.to_vec(), Bytes::copy_from_slice(value)));
            visit(key, value)
        })?;
        if first.as_ref().is_none_or(|(_, value)| value.len() <= RECORD_BYTES_MAX) {
            let start = ScanStart { from: range.start.to_vec(), to: range.end.to_vec(), first };
            self.recorded.borrow_mut().scans.push(start);
        }
        Ok(())
    }

    fn scan_reverse(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
        self.view.scan_reverse(range, visit)
    }
}

struct PrefetchedView<'a> {
    prefetched: &'a Prefetched,
    has_missed: Cell<bool>,
}

impl PrefetchedView<'_> {
    fn miss(&self) -> Error {
        self.has_missed.set(true);
        Error::new(ErrorKind::Internal, "the record was not prefetched")
    }
}

impl MetadataView for PrefetchedView<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.prefetched.get(key).ok_or_else(|| self.miss())
    }

    fn scan(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
        let start = self.prefetched.scans.iter().find(|start| start.from == range.start && start.to == range.end);
        let Some((key, value)) = &start.ok_or_else(|| self.miss())?.first else { return Ok(()) };
        match visit(key, value) {
            ControlFlow::Break(()) => Ok(()),
            ControlFlow::Continue(()) => Err(self.miss()),
        }
    }

    fn scan_reverse(&self, _: Range<&[u8]>, _: Visit<'_>) -> Result<()> {
        Err(self.miss())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::view::MemoryView;

    /// Returns at most `limit` keys from `from` up to `to`.
    fn keys(view: &dyn MetadataView, from: &str, to: &str, limit: usize) -> Result<String> {
        let mut keys = String::new();
        view.scan(from.as_bytes()..to.as_bytes(), &mut |key, _| {
            keys.push(key[0].into());
            if keys.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(keys)
    }

    #[test]
    fn a_scan_is_answered_only_for_the_same_range_and_as_far_as_it_was_prefetched() {
        let mut view = MemoryView::default();
        view.put(b"b".to_vec(), Bytes::new());
        view.put(b"c".to_vec(), Bytes::new());
        view.put(b"x".to_vec(), vec![1; RECORD_BYTES_MAX + 1].into());
        let recorder = Recorder { view: &view, recorded: RefCell::default() };
        for (from, to) in [("a", "d"), ("m", "n"), ("w", "y")] {
            keys(&recorder, from, to, 1).unwrap();
        }
        let prefetched = recorder.recorded.into_inner();
        let answer = |from, to, limit| prefetched.try_query(|view| keys(view, from, to, limit)).map(Result::unwrap);
        assert_eq!(answer("a", "d", 1).as_deref(), Some("b"));
        assert_eq!(answer("m", "n", 2).as_deref(), Some(""));
        assert_eq!(answer("a", "d", 2), None);
        assert_eq!(answer("m", "z", 1), None);
        assert_eq!(answer("a", "n", 1), None);
        assert_eq!(answer("w", "y", 1), None, "the record is too large");
    }

    #[test]
    fn a_query_that_needs_another_record_has_no_answer_even_if_it_ignores_the_error() {
        let rows = vec![(b"a".to_vec(), Some(Bytes::from("x"))), (b"b".to_vec(), None)];
        let prefetched = Prefetched { rows, scans: Vec::new() };
        let get = |key: &[u8]| prefetched.try_query(|view| Ok(view.get(key).unwrap_or(None))).map(Result::unwrap);
        assert_eq!(get(b"a"), Some(Some(Bytes::from("x"))));
        assert_eq!(get(b"b"), Some(None));
        assert_eq!(get(b"c"), None);
        let range = || &b"a"[..]..&b"b"[..];
        let mut visit = |_: &[u8], _: &[u8]| ControlFlow::Continue(());
        assert!(prefetched.try_query(|view| Ok(view.scan(range(), &mut visit).is_ok())).is_none());
        assert!(prefetched.try_query(|view| Ok(view.scan_reverse(range(), &mut visit).is_ok())).is_none());
    }
}
