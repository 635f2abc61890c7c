//! The state of some entries on both sides, and of the entries that have the names they need.

use std::collections::{BTreeSet, HashMap};

use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::id::EntryId;
use onggi_metadata::key::TreeSpace;
use onggi_metadata::tree::query::{EntryLocation, LiveEntry};
use onggi_metadata::tree::twins::{OtherDriveId, Side, SideEntry, TwinRecord};
use onggi_metadata::tree::{self, EntryName};
use onggi_metadata::view::MetadataView;

use crate::message::{DriveQuery, DriveSnapshot, FolderPage, Place};

#[derive(Debug, Default)]
pub struct ReconcileState {
    pub entry_location: HashMap<SideEntry, EntryLocation>,
    /// Twins by the number of the entry here.
    pub twins: HashMap<EntryId, TwinRecord>,
    /// Maps the number of an entry there to its number here.
    pub twins_there: HashMap<EntryId, EntryId>,
    /// The entry that has a folded name in a folder.
    pub occupants: HashMap<(SideEntry, String), Option<EntryId>>,
    /// Whether one of the feeds has changes that were not processed yet.
    pub has_unread_changes: bool,
}

/// The numbers of an entry and its twin. At least one of them is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pair {
    pub here: Option<EntryId>,
    pub there: Option<EntryId>,
}

impl Pair {
    pub fn entries(self) -> impl Iterator<Item = SideEntry> {
        self.here.map(SideEntry::here).into_iter().chain(self.there.map(SideEntry::there))
    }
}

/// A request for the state in the home region, which has the records about both sides.
#[derive(Clone, Debug, Default)]
pub struct HomeQuery {
    /// Check whether the feed has changes after this position.
    pub after: Option<u64>,
    pub entries: Vec<EntryId>,
    /// Entries there, of which the twins here are wanted.
    pub twins_of: Vec<EntryId>,
    /// Folders, by their numbers there, and folded names.
    pub places: Vec<(EntryId, String)>,
}

/// These functions collect the state in steps. Each result determines what the next request asks for.
impl ReconcileState {
    pub fn read_home(
        view: &dyn MetadataView,
        space: TreeSpace,
        other: &OtherDriveId,
        query: &HomeQuery,
    ) -> Result<Self> {
        let mut observed = Self::default();
        if let Some(after) = query.after {
            observed.has_unread_changes = !tree::query::feed_events(view, space, after, 1)?.0.is_empty();
        }
        let mut entries: BTreeSet<EntryId> = query.entries.iter().copied().collect();
        for there in &query.twins_of {
            if let Some(entry) = observed.note_twin_of(view, space, other, *there)? {
                entries.insert(entry);
            }
        }
        for (folder, key) in &query.places {
            let Some(folder) = observed.note_twin_of(view, space, other, *folder)? else { continue };
            let occupant = tree::query::occupant(view, space, folder, key)?;
            observed.occupants.insert((SideEntry::here(folder), key.clone()), occupant);
            entries.extend(occupant);
        }
        for entry in entries {
            let entry_location = tree::query::entry_location(view, space, entry)?;
            observed.note_twin(view, space, other, entry)?;
            if let EntryLocation::Live(live) = &entry_location {
                observed.note_twin(view, space, other, live.parent)?;
            }
            observed.entry_location.insert(SideEntry::here(entry), entry_location);
        }
        Ok(observed)
    }

    fn note_twin(
        &mut self,
        view: &dyn MetadataView,
        space: TreeSpace,
        other: &OtherDriveId,
        entry: EntryId,
    ) -> Result<()> {
        if let Some(twin) = tree::query::twin(view, space, other, entry)? {
            self.twins_there.insert(twin.there, entry);
            self.twins.insert(entry, twin);
        }
        Ok(())
    }

    fn note_twin_of(
        &mut self,
        view: &dyn MetadataView,
        space: TreeSpace,
        other: &OtherDriveId,
        there: EntryId,
    ) -> Result<Option<EntryId>> {
        if there == EntryId::ROOT {
            return Ok(Some(there));
        }
        let entry = tree::query::twin_of(view, space, other, there)?;
        if let Some(entry) = entry {
            self.twins_there.insert(there, entry);
        }
        Ok(entry)
    }

    /// Returns a request for `entries`, for the twins of what was seen here, and for entries there that have the names
    /// of live entries here.
    pub fn query_there(&self, entries: impl Iterator<Item = EntryId>, after: Option<u64>) -> DriveQuery {
        let mut wanted: BTreeSet<EntryId> = entries.collect();
        wanted.extend(self.twins.values().map(|twin| twin.there));
        let places: BTreeSet<(EntryId, String)> =
            self.live_on(Side::Here).filter_map(|live| self.place_there(live)).collect();
        DriveQuery {
            after,
            entries: wanted.into_iter().collect(),
            places: places.into_iter().collect(),
            folders: Vec::new(),
        }
    }

    fn place_there(&self, live: &LiveEntry) -> Option<(EntryId, String)> {
        Some((self.counterpart(SideEntry::here(live.parent))?, live.name.key.clone()))
    }

    pub fn add_there(&mut self, query: &DriveQuery, snapshot: DriveSnapshot) {
        self.has_unread_changes |= !snapshot.events.is_empty();
        for ((folder, key), occupant) in query.places.iter().zip(snapshot.at) {
            self.occupants.insert((SideEntry::there(*folder), key.clone()), occupant);
        }
        let entry_location = snapshot.entry_location.into_iter();
        self.entry_location
            .extend(entry_location.map(|(entry, entry_location)| (SideEntry::there(entry), entry_location)));
    }

    /// Returns a request for the twins of what was seen there and of its folders, and for entries here that have the
    /// same names.
    pub fn query_home_again(&self, after: Option<u64>) -> HomeQuery {
        let live: Vec<&LiveEntry> = self.live_on(Side::There).collect();
        let folders = live.iter().map(|live| live.parent);
        let twins_of: BTreeSet<EntryId> = live.iter().map(|live| live.entry).chain(folders).collect();
        let places = live.iter().map(|live| (live.parent, live.name.key.clone())).collect();
        HomeQuery { after, entries: Vec::new(), twins_of: twins_of.into_iter().collect(), places }
    }

    pub fn extend(&mut self, more: Self) {
        self.entry_location.extend(more.entry_location);
        self.twins.extend(more.twins);
        self.twins_there.extend(more.twins_there);
        self.occupants.extend(more.occupants);
        self.has_unread_changes |= more.has_unread_changes;
    }

    fn live_on(&self, side: Side) -> impl Iterator<Item = &LiveEntry> {
        self.entry_location.iter().filter(move |(entry, _)| entry.side == side).filter_map(|(_, entry_location)| {
            match entry_location {
                EntryLocation::Live(live) => Some(live),
                _ => None,
            }
        })
    }
}

impl ReconcileState {
    pub fn pair(&self, entry: SideEntry) -> Pair {
        let other = self.counterpart(entry);
        match entry.side {
            Side::Here => Pair { here: Some(entry.entry), there: other },
            Side::There => Pair { here: other, there: Some(entry.entry) },
        }
    }

    /// Returns the same entry on the other side, if it was ever there.
    pub fn counterpart(&self, entry: SideEntry) -> Option<EntryId> {
        match entry {
            SideEntry { entry: EntryId::ROOT, .. } => Some(EntryId::ROOT),
            SideEntry { side: Side::Here, entry } => self.twins.get(&entry).map(|twin| twin.there),
            SideEntry { side: Side::There, entry } => self.twins_there.get(&entry).copied(),
        }
    }

    pub fn live(&self, side: Side, entry: Option<EntryId>) -> Option<&LiveEntry> {
        match self.entry_location.get(&SideEntry { side, entry: entry? }) {
            Some(EntryLocation::Live(live)) => Some(live),
            _ => None,
        }
    }

    pub fn is_live(&self, side: Side, entry: EntryId) -> bool {
        entry == EntryId::ROOT || self.live(side, Some(entry)).is_some()
    }

    /// Returns the place of an entry by the folder numbers of the home region, or `None` if the home region does not
    /// have its folder.
    pub fn place_at_home<'s>(&self, side: Side, live: &'s LiveEntry) -> Option<(EntryId, &'s EntryName)> {
        let folder = match side {
            Side::Here => Some(live.parent),
            Side::There => self.counterpart(SideEntry::there(live.parent)),
        };
        folder.map(|folder| (folder, &live.name))
    }

    /// Returns the entry that has the name at this place, if the place was looked at.
    pub fn occupant(&self, side: Side, at: &Place) -> Option<&LiveEntry> {
        let folder = SideEntry { side, entry: at.folder };
        let occupant = self.occupants.get(&(folder, at.name.key.clone())).copied().flatten()?;
        self.live(side, Some(occupant))
    }
}

// Reads the state of one side of a drive for a reconciliation.

/// Maximum number of feed rows, and of entries in folders, in one answer. They fit into it together with the other
/// requested entries.
const PAGE: usize = 200;

/// Reads everything from one snapshot.
pub fn read_snapshot(view: &dyn MetadataView, space: TreeSpace, query: &DriveQuery) -> Result<DriveSnapshot> {
    let tree = tree::query::tree(view, space.0.owner, space.0.bucket)?;
    let tree = tree.ok_or_else(|| Error::new(ErrorKind::NotFound, "the drive no longer exists"))?;
    let (events, cut_at) = match query.after {
        Some(after) => tree::query::feed_events(view, space, after, PAGE)?,
        None => Default::default(),
    };
    let occupants = |(folder, key): &(EntryId, String)| tree::query::occupant(view, space, *folder, key);
    let occupants: Vec<Option<EntryId>> = query.places.iter().map(occupants).collect::<Result<_>>()?;
    let mut limit = PAGE;
    let mut folders = Vec::with_capacity(query.folders.len());
    for (folder, after) in &query.folders {
        let page = read_folder(view, space, *folder, after, limit)?;
        limit -= page.children.len();
        folders.push(page);
    }
    let children = folders.iter().flat_map(|folder| &folder.children).copied();
    let wanted: BTreeSet<EntryId> =
        query.entries.iter().copied().chain(occupants.iter().copied().flatten()).chain(children).collect();
    let entry_location = wanted.into_iter().map(|entry| Ok((entry, tree::query::entry_location(view, space, entry)?)));
    Ok(DriveSnapshot {
        created_ms: tree.created_ms,
        seq: tree.seq,
        feed_floor: tree.feed_floor,
        events,
        events_end: cut_at.unwrap_or(tree.seq),
        entry_location: entry_location.collect::<Result<_>>()?,
        at: occupants,
        folders,
    })
}

fn read_folder(
    view: &dyn MetadataView,
    space: TreeSpace,
    folder: EntryId,
    after: &str,
    limit: usize,
) -> Result<FolderPage> {
    if limit == 0 {
        return Ok(FolderPage { children: Vec::new(), next: Some(after.to_owned()) });
    }
    let start_after = Some(after).filter(|after| !after.is_empty());
    let page = tree::query::list_folder(view, space, folder, start_after, limit)?;
    Ok(FolderPage { children: page.entries.into_iter().map(|(_, child)| child.id).collect(), next: page.next })
}
