//! Divides the rows of one large name into several parcels, and decides beforehand whether the name can move at all.
//! Cost: `can_move` reads the records of the name up to `NAME_MAX`, but no payload. A parcel is linear in its rows.
//! Invariant: no limit refuses a parcel of a name that has begun to move. Its events all go into the last parcel, so
//! that they are sent in order.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::bucket_range::NameRange;
use crate::bucket_range::cargo;
use crate::bucket_range::handover::UNDIVIDED_MAX;
use crate::bucket_range::parcel::{self, MovedRow, Size};
use crate::contents::ReferencingRecord;
use crate::error::Result;
use crate::key::{self, BucketKey, BucketSpace, Key, OwnerSpace};
use crate::object::Content;
use crate::view::KeyRange;

/// The limit of one name. Requests for it wait until all of it has moved.
const NAME_MAX: Size = Size { rows: 250_000, bytes: 512 << 20 };
/// How many rows are read at once.
const PAGE_ROWS: usize = 256;

type Row = (Vec<u8>, Bytes);

/// Returns whether the only name with rows among `names` is within the limits. Refused with `RangeBusy` if one of its
/// external bodies still waits.
pub(super) fn can_move(bucket: &BucketDraft<'_, '_>, names: &NameRange) -> Decision<bool> {
    let mut total = Size::default();
    let mut events = Size::default();
    for mut table in bucket.space.named_rows(names) {
        while let page = read_page(bucket.draft, &mut table)?
            && !page.is_empty()
        {
            for row in page {
                let size = measure(bucket, &row)?;
                total = total.plus(size);
                if is_event(bucket.space, &row)? {
                    events = events.plus(size);
                }
                if !size.fits(UNDIVIDED_MAX) || !events.fits(UNDIVIDED_MAX) || !total.fits(NAME_MAX) {
                    return Ok(false);
                }
            }
        }
    }
    Ok(true)
}

/// Removes the next rows of the name from the stored key `from` on, and returns them with the key at which the next
/// parcel begins. The rows exceed `limit` only if they are a single version or upload, or the events.
///
/// The index is the last table. So when it is reached, no version is left for which a resync could add an entry.
pub(super) fn pack(
    bucket: &mut BucketDraft<'_, '_>,
    names: &NameRange,
    from: &[u8],
    limit: Size,
) -> Decision<(Vec<MovedRow>, Option<Bytes>)> {
    let mut tables = bucket.space.named_rows(names).to_vec();
    let index = tables[tables.len() - 1].clone();
    if let Some(position) = tables.iter().position(|table| table.bounds().contains(&from)) {
        tables.drain(..position);
        tables[0].from = from.to_vec();
    }
    let mut size = Size::default();
    let mut packed = Vec::new();
    for mut table in tables {
        while let page = read_page(bucket.draft, &mut table)?
            && !page.is_empty()
        {
            for row in page {
                if is_event(bucket.space, &row)? {
                    continue;
                }
                let is_first = size.rows == 0;
                size = size.plus(measure(bucket, &row)?);
                if !is_first && !size.fits(limit) {
                    return Ok((packed, Some(row.0.into())));
                }
                packed.extend(parcel::take_row(bucket, row.0, row.1)?);
            }
        }
    }
    // Only the entries of events are left.
    let mut events = Vec::new();
    let mut table = index.clone();
    while let page = read_page(bucket.draft, &mut table)?
        && !page.is_empty()
    {
        events.extend(page);
    }
    if size.rows > 0 {
        for row in &events {
            size = size.plus(measure(bucket, row)?);
            if !size.fits(limit) {
                return Ok((packed, Some(index.from.into())));
            }
        }
    }
    for (key, value) in events {
        packed.extend(parcel::take_row(bucket, key, value)?);
    }
    Ok((packed, None))
}

/// Returns the first rows of `table`, and lets it begin after them.
fn read_page(draft: &Draft<'_>, table: &mut KeyRange) -> Result<Vec<Row>> {
    let mut rows: Vec<Row> = Vec::new();
    draft.view().scan(table.bounds(), &mut |key, value| {
        rows.push((key.to_vec(), Bytes::copy_from_slice(value)));
        if rows.len() < PAGE_ROWS { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    if let Some((last, _)) = rows.last() {
        table.from = [last.as_slice(), &[0]].concat();
    }
    Ok(rows)
}

/// Returns whether the row is the entry of an event in the index.
fn is_event(space: BucketSpace, (row_key, _): &Row) -> Result<bool> {
    let Key::Bucket(_, BucketKey::NameIndex { row, .. }) = key::parse(row_key)? else { return Ok(false) };
    Ok(OwnerSpace(space.owner).all_events().bounds().contains(&row.as_slice()))
}

/// Returns about what a row adds to a parcel, with its parts and payloads.
fn measure(bucket: &BucketDraft<'_, '_>, (row_key, value): &Row) -> Decision<Size> {
    let mut size = Size { rows: 1, bytes: row_key.len() + value.len() };
    match key::parse(row_key)? {
        Key::Bucket(_, BucketKey::NameIndex { row, .. }) => {
            size.add(0, bucket.draft.view().get(&row)?.map_or(0, |indexed| indexed.len()));
        }
        Key::Bucket(space, BucketKey::Upload { upload, .. }) => {
            let parts = Content::Parts { bucket: space.bucket, upload };
            size = size.plus(cargo::measure(bucket.draft, space.owner, &parts, 0)?);
        }
        _ => {
            for (content, bytes) in
                ReferencingRecord::read(row_key, value)?.iter_mut().flat_map(ReferencingRecord::contents)
            {
                size = size.plus(cargo::measure(bucket.draft, bucket.space.owner, content, bytes)?);
            }
        }
    }
    Ok(size)
}
