//! Ensures that nothing which is created, moved, copied or restored leaves a path beyond the limits
//! (docs/internals/file-tree.md). It keeps an upper bound of the paths in each folder, and measures a folder whose
//! bound is missing or too high.
//! Cost: linear in the depth. Measuring reads `MEASURED_MAX` entries in one command, and its result is stored.
//! Invariant: no path in a folder exceeds its bound. An entry can always take a path that is no longer than the one
//! that it has, so paths that exceeded the limits before format level 3 can be moved up.

use onggi_types::format::{Level, Record};

use crate::apply::{Decision, Stop};
use crate::error::Result;
use crate::id::EntryId;
use crate::key::TreeSpace;
use crate::limits::{ENTRY_NAME_BYTES, ENTRY_PATH_BYTES, ENTRY_PATH_NAMES};
use crate::outcome::Refusal;
use crate::tree::apply::draft::{Route, TreeDraft};
use crate::tree::query::list::entry_at;
use crate::tree::{EntryName, EntryRecord, PathBoundRecord, PathSize};
use crate::view::{Cursor, MetadataView, record};

/// The most entries that one command measures, which takes some ten milliseconds. It is more than one command copies,
/// and more than the names of a path within the byte limit, so that every command gets further than the one before.
pub(super) const MEASURED_MAX: usize = 5_000;

/// The longest path. The limit on bytes does not count the first slash.
const PATH_MAX: PathSize = PathSize { names: ENTRY_PATH_NAMES as u64, bytes: ENTRY_PATH_BYTES as u64 + 1 };

impl PathSize {
    /// When passed as the former path, this size lets an entry go anywhere.
    pub(super) const ANY: Self = Self { names: u64::MAX, bytes: u64::MAX };

    pub(super) fn from_path(path: &str) -> Self {
        Self { names: path.matches('/').count() as u64, bytes: path.len() as u64 }
    }

    /// Returns the size of the path of an entry with this name in the last folder of `route`.
    pub(super) fn at(route: &Route, name: &EntryName) -> Self {
        let above = route.folders().iter().skip(1);
        above.fold(Self::default().below(&name.name), |size, ancestor| size.below(&ancestor.name))
    }

    /// Returns the size of the same path with one more name in front.
    fn below(self, name: &str) -> Self {
        let bytes = 1 + name.trim_end_matches('/').len() as u64;
        Self { names: self.names.saturating_add(1), bytes: self.bytes.saturating_add(bytes) }
    }

    fn fits(self, limit: Self) -> bool {
        self.names <= limit.names && self.bytes <= limit.bytes
    }

    fn at_least(self, other: Self) -> Self {
        Self { names: self.names.max(other.names), bytes: self.bytes.max(other.bytes) }
    }

    /// Returns what is left of this limit after `used`.
    fn less(self, used: Self) -> Result<Self, Refusal> {
        let names = self.names.checked_sub(used.names).ok_or(Refusal::PathTooDeep)?;
        Ok(Self { names, bytes: self.bytes.checked_sub(used.bytes).ok_or(Refusal::PathTooLong)? })
    }
}

impl TreeDraft<'_, '_> {
    /// Refuses the new `path` if the entry, or one below it, would exceed a limit. Only the limits that `path` comes
    /// closer to than `former` are checked.
    pub(super) fn check_paths(&mut self, entry: &EntryRecord, former: PathSize, path: PathSize) -> Decision<()> {
        let level = self.bucket.draft.level;
        if level < Level(3) {
            return Ok(());
        }
        let limit = PathSize {
            names: if path.names > former.names { PATH_MAX.names } else { u64::MAX },
            bytes: if path.bytes > former.bytes { PATH_MAX.bytes } else { u64::MAX },
        };
        let view = self.bucket.draft.view();
        let space = self.space;
        let bounds = measure(view, space, entry, limit.less(path)?, &mut self.measure_budget)?;
        let is_finished = bounds.last().is_none_or(|(_, bound)| bound.unmeasured_from.is_none());
        let rows = bounds.into_iter().map(|(folder, bound)| (space.path_bound(folder), bound.to_bytes_at(level)));
        if !is_finished {
            return Err(Stop::Unfinished(rows.collect()));
        }
        rows.for_each(|(key, value)| self.bucket.draft.put_stored(key, value));
        Ok(())
    }

    /// Raises the bounds of the folders above an entry that has come to its place.
    pub(super) fn raise_path_bounds(&mut self, route: &Route, name: &EntryName, entry: &EntryRecord) -> Result<()> {
        if self.bucket.draft.level < Level(3) {
            return Ok(());
        }
        let (below, _) = known_paths(self.bucket.draft.view(), self.space, entry)?;
        let mut size = below.below(&name.name);
        // The root never moves, and so needs no bound.
        for ancestor in route.folders().iter().skip(1).rev() {
            let key = self.space.path_bound(ancestor.id);
            if let Some(bound) = self.bucket.draft.get::<PathBoundRecord>(&key)?
                && !size.fits(bound.below)
            {
                self.bucket.draft.put(key, &PathBoundRecord { below: bound.below.at_least(size), ..bound });
            }
            size = size.below(&ancestor.name);
        }
        Ok(())
    }

    /// Gives a new, empty folder its bound.
    pub(super) fn begin_path_bound(&mut self, folder: EntryId) {
        if self.bucket.draft.level >= Level(3) {
            self.bucket.draft.put(self.space.path_bound(folder), &PathBoundRecord::default());
        }
    }
}

/// Returns an upper bound of the paths below an entry, and the record of a measurement that is under way.
fn known_paths(
    view: &dyn MetadataView,
    space: TreeSpace,
    entry: &EntryRecord,
) -> Result<(PathSize, Option<PathBoundRecord>)> {
    let Some(folder) = entry.folder() else { return Ok((PathSize::default(), None)) };
    // At worst, each folder is inside another, and every name is as long as it can be.
    let names = folder.totals.folders + folder.totals.files.min(1);
    let bytes = names.saturating_mul(1 + ENTRY_NAME_BYTES as u64);
    Ok(match record::<PathBoundRecord>(view, &space.path_bound(entry.id))? {
        Some(PathBoundRecord { below, unmeasured_from: None }) => {
            (PathSize { names: names.min(below.names), bytes: bytes.min(below.bytes) }, None)
        }
        in_progress => (PathSize { names, bytes }, in_progress),
    })
}

/// A folder whose entries are being measured.
struct Measuring<'v> {
    folder: EntryId,
    /// The limit of the paths from this folder.
    limit: PathSize,
    /// The bound of the entries before `at`.
    below: PathSize,
    /// The name of the entry at the cursor.
    current_name: String,
    cursor: Cursor<'v>,
}

impl<'v> Measuring<'v> {
    /// Begins to measure a folder. It resumes the measurement `in_progress`, unless the bound found so far exceeds
    /// `limit`.
    fn begin(
        view: &'v dyn MetadataView,
        space: TreeSpace,
        folder: EntryId,
        limit: PathSize,
        in_progress: Option<PathBoundRecord>,
    ) -> Self {
        let known = in_progress.filter(|bound| bound.below.fits(limit)).unwrap_or_default();
        let current_name = known.unmeasured_from.unwrap_or_default();
        let cursor = Cursor::new(view, space.entries_of(folder).starting_at(space.entry_named(folder, &current_name)));
        Self { folder, limit, below: known.below, current_name, cursor }
    }

    /// Counts the entry at the cursor, whose own paths have this bound.
    fn pass(&mut self, bound: PathSize) {
        self.below = self.below.at_least(bound.below(&self.current_name));
        self.cursor.advance();
    }
}

/// Reads the folders below `top` whose bound exceeds the limit, and returns their new bounds. The last of these is
/// incomplete if `entries_left` has run out.
fn measure(
    view: &dyn MetadataView,
    space: TreeSpace,
    top: &EntryRecord,
    limit: PathSize,
    entries_left: &mut usize,
) -> Decision<Vec<(EntryId, PathBoundRecord)>> {
    let mut bounds = Vec::new();
    let mut open = Vec::new();
    let (bound, in_progress) = known_paths(view, space, top)?;
    if !bound.fits(limit) {
        open.push(Measuring::begin(view, space, top.id, limit, in_progress));
    }
    while let Some(current) = open.last_mut() {
        let Some((name, entry)) = entry_at(&mut current.cursor)? else {
            let below = current.below;
            bounds.push((current.folder, PathBoundRecord { below, unmeasured_from: None }));
            open.pop();
            if let Some(parent) = open.last_mut() {
                parent.pass(below);
            }
            continue;
        };
        current.current_name = name;
        if *entries_left == 0 {
            break;
        }
        *entries_left -= 1;
        let limit = current.limit.less(PathSize::default().below(&current.current_name))?;
        match known_paths(view, space, &entry)? {
            (bound, _) if bound.fits(limit) => current.pass(bound),
            (_, in_progress) => open.push(Measuring::begin(view, space, entry.id, limit, in_progress)),
        }
    }
    for Measuring { folder, below, current_name, .. } in open {
        bounds.push((folder, PathBoundRecord { below, unmeasured_from: Some(current_name) }));
    }
    Ok(bounds)
}
