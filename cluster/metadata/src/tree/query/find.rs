//! Find: from a path or an id to a live entry and the folders above it.
//! Cost: linear in the depth.
//! Invariant: every live entry reaches the root; all others are in the trash or in a copy in progress.

use crate::error::{Error, ErrorKind, Result};
use crate::id::{BucketId, EntryId, OwnerKey};
use crate::key::{BucketSpace, TreeSpace};
use crate::outcome::Refusal;
use crate::tree::command::At;
use crate::tree::query::list::trash_item;
use crate::tree::{EntryName, EntryRecord, NameRecord, PlaceRecord, TreePath, TreeRecord};
use crate::view::{MetadataView, record};

/// Limit of folders above a new entry, the root included, before format level 3. The limits on paths are lower.
pub const DEPTH_MAX: usize = 128;
/// The longest route that is followed. Anything longer is a cycle. Before format level 3, a moved folder could take its
/// contents deeper than `DEPTH_MAX`.
pub(crate) const ROUTE_MAX: usize = 1 << 16;

pub fn tree(view: &dyn MetadataView, owner: OwnerKey, bucket: BucketId) -> Result<Option<TreeRecord>> {
    record(view, &TreeSpace(BucketSpace::new(owner, bucket)).tree())
}

/// A live entry and its place.
#[derive(Clone, Debug, PartialEq)]
pub struct LocatedEntry {
    /// The folders above the entry. Empty for the root.
    pub route: Route,
    pub name: EntryName,
    pub record: EntryRecord,
}

/// The folders from the root to a place.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Route {
    folders: Vec<RouteFolder>,
}

/// A folder, with the parent and the name under which its record is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteFolder {
    pub id: EntryId,
    pub parent: EntryId,
    pub name: String,
}

impl Route {
    pub fn root() -> Self {
        Self { folders: vec![RouteFolder { id: EntryId::ROOT, parent: EntryId::NONE, name: String::new() }] }
    }

    /// Returns the last folder of the route, which contains the entry.
    pub fn folder(&self) -> EntryId {
        self.folders.last().map_or(EntryId::NONE, |ancestor| ancestor.id)
    }

    pub fn depth(&self) -> usize {
        self.folders.len()
    }

    pub fn contains(&self, entry: EntryId) -> bool {
        self.folders.iter().any(|ancestor| ancestor.id == entry)
    }

    pub fn folders(&self) -> &[RouteFolder] {
        &self.folders
    }

    /// Returns the path of the last folder, with a slash before each name. It is empty for the root.
    pub fn path(&self) -> String {
        self.folders.iter().skip(1).flat_map(|ancestor| ["/", &ancestor.name]).collect()
    }
}

impl LocatedEntry {
    /// Returns the entry's path, such as `/A/b.txt`. It is empty for the root.
    pub fn path(&self) -> String {
        if self.route.folders.is_empty() { String::new() } else { format!("{}/{}", self.route.path(), self.name.name) }
    }

    /// Returns the route that ends in this folder. Refused for a file.
    pub fn into_route(self) -> Result<Route, Refusal> {
        if !self.record.is_folder() {
            return Err(Refusal::NotAFolder);
        }
        let parent = self.route.folder();
        let mut ancestors = self.route.folders;
        ancestors.push(RouteFolder { id: self.record.id, parent, name: self.name.name });
        Ok(Route { folders: ancestors })
    }
}

/// Finds a live entry. Returns `None` if it does not exist or is in the trash.
pub fn find(view: &dyn MetadataView, space: TreeSpace, at: &At) -> Result<Option<LocatedEntry>> {
    match at {
        At::Path(path) => find_path(view, space, path),
        At::Entry(entry) => find_entry(view, space, *entry),
    }
}

fn find_path(view: &dyn MetadataView, space: TreeSpace, path: &[EntryName]) -> Result<Option<LocatedEntry>> {
    let root = root(view, space)?;
    find_below(view, space, root, path)
}

/// Finds the entry at `path` below a live entry. With an empty path, it returns that entry itself.
pub fn find_below(
    view: &dyn MetadataView,
    space: TreeSpace,
    top: LocatedEntry,
    path: &[EntryName],
) -> Result<Option<LocatedEntry>> {
    let mut found = top;
    for name in path {
        let Ok(route) = found.into_route() else {
            return Ok(None);
        };
        match child_by_name(view, space, route.folder(), &name.key)? {
            Some((name, record)) => found = LocatedEntry { route, name, record },
            None => return Ok(None),
        }
    }
    Ok(Some(found))
}

fn find_entry(view: &dyn MetadataView, space: TreeSpace, entry: EntryId) -> Result<Option<LocatedEntry>> {
    if entry == EntryId::ROOT {
        return root(view, space).map(Some);
    }
    let Some(PlaceRecord::Live { parent, name }) = record(view, &space.place(entry))? else {
        return Ok(None);
    };
    let Some(route) = route_of(view, space, parent)? else {
        return Ok(None);
    };
    let found =
        child_by_name(view, space, parent, &name.key)?.map(|(name, record)| LocatedEntry { route, name, record });
    found.filter(|found| found.record.id == entry).map(Some).ok_or_else(|| misplaced(entry))
}

/// Returns an entry and its place, also if it is in the trash, or `None` if it was permanently deleted.
pub fn find_anywhere(
    view: &dyn MetadataView,
    space: TreeSpace,
    entry: EntryId,
) -> Result<Option<(EntryRecord, PlaceRecord)>> {
    let Some(place) = record::<PlaceRecord>(view, &space.place(entry))? else {
        return Ok(None);
    };
    let found = match &place {
        PlaceRecord::Live { parent, name } => {
            let existing: Option<NameRecord> = record(view, &space.name(*parent, &name.key))?;
            let is_folder = existing.is_none_or(|existing| existing.is_folder);
            record(view, &space.entry(*parent, &name.name, is_folder))?
        }
        PlaceRecord::Trashed { seq } => trash_item(view, space, *seq)?.map(|item| item.entry),
    };
    found.map(|record| Some((record, place))).ok_or_else(|| misplaced(entry))
}

fn root(view: &dyn MetadataView, space: TreeSpace) -> Result<LocatedEntry> {
    let record: EntryRecord =
        record(view, &space.entry(EntryId::NONE, "", true))?.ok_or_else(|| misplaced(EntryId::ROOT))?;
    let name = EntryName { name: String::new(), key: String::new() };
    Ok(LocatedEntry { route: Route::default(), name, record })
}

/// Returns the route from the root to a folder, or `None` if the folder or one above it is in the trash.
pub fn route_of(view: &dyn MetadataView, space: TreeSpace, folder: EntryId) -> Result<Option<Route>> {
    let mut ancestors = Vec::new();
    let mut at = folder;
    while at != EntryId::ROOT {
        if ancestors.len() > ROUTE_MAX {
            return Err(Error::new(ErrorKind::Corrupt, format!("entry {} is too deep, or in a cycle", folder.0)));
        }
        let Some(PlaceRecord::Live { parent, name }) = record(view, &space.place(at))? else {
            return Ok(None);
        };
        ancestors.push(RouteFolder { id: at, parent, name: name.name });
        at = parent;
    }
    let mut route = Route::root();
    route.folders.extend(ancestors.into_iter().rev());
    Ok(Some(route))
}

/// Returns the names from the root to a live folder, as given and folded.
pub(crate) fn path_to(view: &dyn MetadataView, space: TreeSpace, folder: EntryId) -> Result<Option<TreePath>> {
    let Some(route) = route_of(view, space, folder)? else {
        return Ok(None);
    };
    let mut path = TreePath::new();
    for ancestor in route.folders().iter().skip(1) {
        let Some(PlaceRecord::Live { name, .. }) = record(view, &space.place(ancestor.id))? else {
            return Err(misplaced(ancestor.id));
        };
        path.push(name);
    }
    Ok(Some(path))
}

/// Returns the entry with the folded name in the last folder of `route`.
pub(crate) fn child(
    view: &dyn MetadataView,
    space: TreeSpace,
    route: &Route,
    folded: &str,
) -> Result<Option<LocatedEntry>> {
    Ok(child_by_name(view, space, route.folder(), folded)?.map(|(name, record)| LocatedEntry {
        route: route.clone(),
        name,
        record,
    }))
}

/// Like `child`, without a copy of the route.
pub(crate) fn child_by_name(
    view: &dyn MetadataView,
    space: TreeSpace,
    parent: EntryId,
    folded: &str,
) -> Result<Option<(EntryName, EntryRecord)>> {
    let Some(NameRecord { name, is_folder }) = record(view, &space.name(parent, folded))? else {
        return Ok(None);
    };
    let entry: EntryRecord = record(view, &space.entry(parent, &name, is_folder))?.ok_or_else(|| misplaced(parent))?;
    Ok(Some((EntryName { name, key: folded.to_owned() }, entry)))
}

fn misplaced(entry: EntryId) -> Error {
    Error::new(ErrorKind::Corrupt, format!("entry {} is not at its recorded place", entry.0))
}
