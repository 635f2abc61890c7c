//! Answers queries from memory, directly on an async thread, where that is possible. Most requests look up a few
//! recently used records, and switching to a blocking thread and back costs more than all these lookups.
//!
//! The view gives up at the first record that is not in memory, or after more records than a lookup needs. Whatever it
//! read until then is discarded, and the caller runs the query again with a view that may block.

use std::cell::Cell;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use super::StoreView;
use crate::error::{Error, ErrorKind, Result};
use crate::metadata::view::{MetadataView, Visit};

/// The maximum number of records that a query may scan on an async thread, which takes about 20 µs. A page of a listing
/// is longer, and is read on a blocking thread.
const VISITS_MAX: u32 = 32;

struct InMemoryView<'a> {
    view: &'a StoreView,
    visits_left: Cell<u32>,
    has_given_up: Cell<bool>,
}

impl StoreView {
    /// Runs `query` without blocking. Returns `None` if the view had to give up. The caller then repeats the query on a
    /// thread that may block.
    pub fn try_in_memory<T>(&mut self, query: impl FnOnce(&dyn MetadataView) -> T) -> Option<T> {
        self.snapshot.only_in_memory(true);
        let view = InMemoryView { view: self, visits_left: Cell::new(VISITS_MAX), has_given_up: Cell::new(false) };
        let answer = query(&view);
        let has_given_up = view.has_given_up.get();
        self.snapshot.only_in_memory(false);
        if has_given_up { None } else { Some(answer) }
    }
}

impl InMemoryView<'_> {
    /// Gives up if `read` failed. That includes real errors: the blocking read runs into them again and reports them.
    fn or_give_up<T>(&self, read: Result<T>) -> Result<T> {
        self.has_given_up.set(self.has_given_up.get() || read.is_err());
        read
    }

    fn visit_some(&self, visit: Visit<'_>, scan: impl FnOnce(Visit<'_>) -> Result<()>) -> Result<()> {
        let scanned = scan(&mut |key, value| {
            let Some(left) = self.visits_left.get().checked_sub(1) else {
                self.has_given_up.set(true);
                return ControlFlow::Break(());
            };
            self.visits_left.set(left);
            visit(key, value)
        });
        self.or_give_up(scanned)?;
        if self.has_given_up.get() {
            return Err(Error::new(ErrorKind::Internal, "the scan is too long for an async thread"));
        }
        Ok(())
    }
}

impl MetadataView for InMemoryView<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.or_give_up(self.view.get(key))
    }

    fn scan(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
        self.visit_some(visit, |visit| self.view.scan(range, visit))
    }

    fn scan_reverse(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
        self.visit_some(visit, |visit| self.view.scan_reverse(range, visit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::OwnerKey;
    use crate::metadata::key::OwnerSpace;
    use crate::testing::TestEngine;

    const OWNERS: u64 = 40;

    fn first(view: &dyn MetadataView) -> Result<Option<Bytes>> {
        view.get(&OwnerSpace(OwnerKey(0)).owner())
    }

    fn count(view: &dyn MetadataView, owners: u64) -> Result<u64> {
        let mut visited = 0;
        view.scan(OwnerSpace::owners_between(OwnerKey(0), OwnerKey(owners - 1)).bounds(), &mut |_, _| {
            visited += 1;
            ControlFlow::Continue(())
        })?;
        Ok(visited)
    }

    #[tokio::test]
    async fn an_in_memory_view_gives_up_on_long_scans_and_uncached_records() {
        let directory = TestEngine::new();
        {
            let engine = directory.open().await;
            let mut batch = engine.metadata_store().batch();
            (0..OWNERS).for_each(|owner| batch.put(&OwnerSpace(OwnerKey(owner)).owner(), b"x"));
            engine.metadata_store().apply(batch).unwrap();
            let mut view = StoreView::new(engine.metadata_store().snapshot());
            assert_eq!(view.try_in_memory(first).unwrap().unwrap(), Some("x".into()));
            let short = u64::from(VISITS_MAX);
            assert_eq!(view.try_in_memory(|view| count(view, short)).unwrap().unwrap(), short);
            // It also gives up if the query ignores the error.
            assert_eq!(view.try_in_memory(|view| count(view, OWNERS).unwrap_or(0)), None);
            assert_eq!(count(&view, OWNERS).unwrap(), OWNERS);
            engine.close().await.unwrap();
        }
        let engine = directory.open().await;
        let mut view = StoreView::new(engine.metadata_store().snapshot());
        assert!(view.try_in_memory(first).is_none(), "no block is in memory yet");
        assert_eq!(first(&view).unwrap(), Some("x".into()));
    }
}
