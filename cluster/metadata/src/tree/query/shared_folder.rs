//! A shared folder as one of its members sees it: as the root of all paths, in one state of the tree
//! (docs/internals/file-tree.md). A shared file is the only entry below such a root. `apply` decides what a role may
//! change.
//! Cost: linear in the depth, and `shared` is linear in what it returns.

use std::ops::ControlFlow;

use onggi_types::format::Record;

use crate::error::Result;
use crate::id::{EntryId, OwnerKey, UserId};
use crate::key::{self, Key, OwnerSpace, OwnerTableKey, TreeSpace};
use crate::tree::command::At;
use crate::tree::query::ROUTE_MAX;
use crate::tree::query::find::{LocatedEntry, find, path_to, route_of};
use crate::tree::query::list::member;
use crate::tree::{EntryName, FirstShare, MemberRecord, MemberRole, PlaceRecord, SharedRecord, TrashRecord, TreePath};
use crate::view::{KeyRange, MetadataView, record};

#[derive(Clone, Debug)]
pub struct SharedFolder {
    space: TreeSpace,
    folder: EntryId,
    member: MemberRecord,
    /// The names from the root to the folder.
    names: TreePath,
    /// The same path as text, with a slash before each name.
    path: String,
    is_file: bool,
}

impl SharedFolder {
    /// Opens a folder for a member. Returns `None` if the user is not a member, or the folder is in the trash.
    pub fn open(view: &dyn MetadataView, space: TreeSpace, folder: EntryId, user: UserId) -> Result<Option<Self>> {
        let Some(member) = member(view, space, folder, user)? else { return Ok(None) };
        let Some(names) = path_to(view, space, folder)? else { return Ok(None) };
        let path = names.iter().flat_map(|name| ["/", &name.name]).collect();
        let is_file = find(view, space, &At::Entry(folder))?.is_some_and(|found| !found.record.is_folder());
        Ok(Some(Self { space, folder, member, names, path, is_file }))
    }

    pub fn is_file(&self) -> bool {
        self.is_file
    }

    /// Returns whether a single file is shared, and `path` is its path for members.
    pub fn is_file_at(&self, path: &[EntryName]) -> bool {
        self.is_file && matches!((path, self.names.last()), ([asked], Some(own)) if asked.key == own.key)
    }

    /// Returns whether the member is an editor or a manager, who may also see the history.
    pub fn is_editor(&self) -> bool {
        self.member.role != MemberRole::Viewer
    }

    pub fn member(&self) -> MemberRecord {
        self.member
    }

    /// Returns the name that the owner gave the folder. It is empty for the root.
    pub fn name(&self) -> &str {
        self.names.last().map_or("", |name| &name.name)
    }

    /// Returns a member's path as a path from the root of the tree. For a shared file, any other name leads below the
    /// file, where nothing is.
    pub fn rooted(&self, path: &[EntryName]) -> TreePath {
        if self.is_file_at(path) { self.names.clone() } else { [&self.names[..], path].concat() }
    }

    pub fn is(&self, found: &LocatedEntry) -> bool {
        found.record.id == self.folder
    }

    /// Finds the folder itself, or an entry in it.
    pub fn find(&self, view: &dyn MetadataView, at: &At) -> Result<Option<LocatedEntry>> {
        let found = match at {
            At::Path(path) => find(view, self.space, &At::Path(self.rooted(path)))?,
            At::Entry(_) => find(view, self.space, at)?,
        };
        Ok(found.filter(|found| self.is(found) || found.route.contains(self.folder)))
    }

    /// Returns whether the item was deleted from the folder, or from one below it.
    pub fn holds_trashed(&self, view: &dyn MetadataView, item: &TrashRecord) -> Result<bool> {
        Ok(route_of(view, self.space, item.parent)?.is_some_and(|route| route.contains(self.folder)))
    }

    /// Like `holds_trashed`, but also if the folder that the item was deleted from has gone to the trash since.
    pub fn held_trashed(&self, view: &dyn MetadataView, item: &TrashRecord) -> Result<bool> {
        self.holds_or_held(view, item.parent)
    }

    /// Returns whether an entry is the folder or lies below it, or did so when it went to the trash.
    pub fn holds_or_held(&self, view: &dyn MetadataView, mut entry: EntryId) -> Result<bool> {
        for _ in 0..ROUTE_MAX {
            if entry == self.folder {
                return Ok(true);
            }
            let parent = match record::<PlaceRecord>(view, &self.space.place(entry))? {
                Some(PlaceRecord::Live { parent, .. }) => Some(parent),
                Some(PlaceRecord::Trashed { seq }) => {
                    record::<TrashRecord>(view, &self.space.trash(seq))?.map(|above| above.parent)
                }
                None => None,
            };
            let Some(parent) = parent else { break };
            entry = parent;
        }
        Ok(false)
    }

    /// Turns a path from the root into one for members, which does not reveal where the folder is.
    pub fn member_path(&self, path: &str) -> String {
        match path.strip_prefix(&self.path) {
            _ if self.is_file => format!("/{}", self.name()),
            Some("") => "/".to_owned(),
            Some(below) if below.starts_with('/') => below.to_owned(),
            // The path is from before the folder was moved.
            _ => format!("/{}", path.rsplit('/').next().unwrap_or_default()),
        }
    }
}

// Folders of others that a user may have access to.

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shared {
    pub by: UserId,
    pub folder: EntryId,
    pub noted_ms: u64,
    pub first: Option<FirstShare>,
}

/// Returns all folders of others that have a share note for this owner.
pub fn shared(view: &dyn MetadataView, owner: OwnerKey) -> Result<Vec<Shared>> {
    noted(view, &OwnerSpace(owner).all_shared())
}

pub(crate) fn shared_by(view: &dyn MetadataView, owner: OwnerKey, by: UserId) -> Result<Vec<Shared>> {
    noted(view, &OwnerSpace(owner).shared_by(by))
}

fn noted(view: &dyn MetadataView, range: &KeyRange) -> Result<Vec<Shared>> {
    let mut rows = Vec::new();
    view.scan(range.bounds(), &mut |key, value| {
        rows.push((key.to_vec(), SharedRecord::from_bytes(value)));
        ControlFlow::Continue(())
    })?;
    let row = |(key, record): (Vec<u8>, onggi_types::error::Result<SharedRecord>)| match key::parse(&key)? {
        Key::Owner(_, OwnerTableKey::Shared { by, folder }) => {
            let SharedRecord { noted_ms, first } = record?;
            Ok(Shared { by, folder, noted_ms, first })
        }
        other => Err(key::out_of_place(&other)),
    };
    rows.into_iter().map(row).collect()
}
