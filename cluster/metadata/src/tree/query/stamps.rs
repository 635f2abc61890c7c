//! Queries of the stamps, which distinguish the changes of a tree from lost changes that had the same seq
//! (docs/internals/file-tree.md).
//! Cost: `expired_stamps` is linear in its limit, and the others are constant.

use crate::error::{Error, ErrorKind, Result};
use crate::key::{TreeKey, TreeSpace};
use crate::tree::query::list::page;
use crate::tree::{FeedTrimRecord, StampRecord};
use crate::view::{MetadataView, record};

/// Returns the stamp of the command that brought the tree to `seq`, unless that command is too old to have one.
pub fn stamp(view: &dyn MetadataView, space: TreeSpace, seq: u64) -> Result<Option<u64>> {
    Ok(record::<StampRecord>(view, &space.stamp(seq))?.map(|record| record.stamp))
}

/// Returns whether the tree has been at `seq` with this stamp. Returns `true` if the stamp of that seq has expired.
pub fn has_been_at(view: &dyn MetadataView, space: TreeSpace, seq: u64, seen: u64) -> Result<bool> {
    Ok(stamp(view, space, seq)? == Some(seen) || seq <= stamp_floor(view, space)?)
}

/// Returns the seqs of the oldest stamps whose next stamp is older than `before_ms`.
pub fn expired_stamps(view: &dyn MetadataView, space: TreeSpace, before_ms: u64, limit: usize) -> Result<Vec<u64>> {
    let kept = space.stamps().after(space.stamp(stamp_floor(view, space)?));
    let oldest = page::<StampRecord>(view, &kept, limit + 1)?;
    let expired = oldest.array_windows().take_while(|[_, (_, next)]| next.time_ms < before_ms);
    let seq_of = |key: &TreeKey| match key {
        TreeKey::Stamp { seq } => Ok(*seq),
        other => Err(Error::new(ErrorKind::Corrupt, format!("unexpected key among stamps: {other:?}"))),
    };
    expired.map(|[(key, _), _]| seq_of(key)).collect()
}

fn stamp_floor(view: &dyn MetadataView, space: TreeSpace) -> Result<u64> {
    Ok(record::<FeedTrimRecord>(view, &space.feed_trim())?.unwrap_or_default().stamp_floor)
}
