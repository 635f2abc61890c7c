//! Finds the blobs that the records of some owners reference, page by page, from one snapshot. Its calls block.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use crate::data::blob_changes::BlobLayout;
use crate::error::Result;
use crate::id::OwnerKey;
use crate::metadata::contents;
use crate::metadata::key::OwnerSpace;
use crate::metadata::object::{Compression, Content};
use crate::metadata::view::{KeyRange, MetadataView};

/// The most records on one page, which take some milliseconds to read.
const PAGE_RECORDS: usize = 2000;

pub struct Walk<V> {
    view: V,
    ranges: VecDeque<KeyRange>,
}

impl<V: MetadataView> Walk<V> {
    /// Starts a walk. `owners` has the first and last key of each range.
    pub fn new(view: V, owners: &[(OwnerKey, OwnerKey)]) -> Self {
        let range = |(first, last): &(OwnerKey, OwnerKey)| KeyRange {
            from: OwnerSpace(*first).all().from,
            to: OwnerSpace(*last).all().to,
        };
        Self { view, ranges: owners.iter().map(range).collect() }
    }

    /// Returns the blobs that the next records reference, or `None` after the last record. A blob is returned once for
    /// each reference.
    pub fn next_page(&mut self) -> Result<Option<Vec<BlobLayout>>> {
        let Some(range) = self.ranges.front_mut() else { return Ok(None) };
        let mut blobs = Vec::new();
        let mut records = 0;
        let mut last = None;
        let mut damage = Ok(());
        self.view.scan(range.bounds(), &mut |key, value| {
            match referenced_by(key, value) {
                Ok(referenced) => blobs.extend(referenced),
                Err(error) => {
                    damage = Err(error);
                    return ControlFlow::Break(());
                }
            }
            records += 1;
            if records < PAGE_RECORDS {
                return ControlFlow::Continue(());
            }
            last = Some(key.to_vec());
            ControlFlow::Break(())
        })?;
        damage?;
        match last {
            // This is the smallest key after the last one.
            Some(mut last) => {
                last.push(0);
                range.from = last;
            }
            None => drop(self.ranges.pop_front()),
        }
        Ok(Some(blobs))
    }
}

fn referenced_by(key: &[u8], value: &[u8]) -> Result<Option<BlobLayout>> {
    match contents::referenced_by(key, value)? {
        Some((Content::Blob { blob, chunk_bytes, compression, .. }, bytes)) => {
            Ok(Some(BlobLayout::for_body(blob, Compression::body_bytes(compression, bytes), chunk_bytes).check()?))
        }
        // Parts have records of their own.
        Some((Content::Empty | Content::Inline { .. } | Content::Parts { .. } | Content::External { .. }, _))
        | None => Ok(None),
    }
}
