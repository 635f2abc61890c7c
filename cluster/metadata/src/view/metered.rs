//! A view that counts the bytes read, so that a query whose items vary in cost knows when it has read enough for one
//! page. It must not be used in `apply`, whose outcome must not depend on how a release reads.

use std::cell::Cell;
use std::ops::Range;

use bytes::Bytes;

use super::{MetadataView, Visit};
use crate::error::Result;

const BYTES_MAX: usize = 32 << 20;
/// The cost that is added for each row, so that a page reads about 100,000 small rows.
const ROW_BYTES: usize = 256;

pub(crate) struct Metered<'a> {
    view: &'a dyn MetadataView,
    bytes: Cell<usize>,
}

impl<'a> Metered<'a> {
    pub(crate) fn new(view: &'a dyn MetadataView) -> Self {
        Self { view, bytes: Cell::new(0) }
    }

    pub(crate) fn is_over_budget(&self) -> bool {
        self.bytes.get() >= BYTES_MAX
    }

    fn count(&self, value: &[u8]) {
        self.bytes.set(self.bytes.get() + ROW_BYTES + value.len());
    }
}

impl MetadataView for Metered<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let value = self.view.get(key)?;
        self.count(value.as_deref().unwrap_or_default());
        Ok(value)
    }

    fn scan(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
        self.view.scan(range, &mut |key, value| {
            self.count(value);
            visit(key, value)
        })
    }

    fn scan_reverse(&self, range: Range<&[u8]>, visit: Visit<'_>) -> Result<()> {
        self.view.scan_reverse(range, &mut |key, value| {
            self.count(value);
            visit(key, value)
        })
    }
}
