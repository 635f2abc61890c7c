//! The user and device that change a tree, and how a renamed entry is named for them.

use onggi_cluster::Result as ClusterResult;
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::key::TreeSpace;
use onggi_cluster::metadata::tree::command::{At, AutoRename};
use onggi_cluster::metadata::tree::query::SharedFolder;
use onggi_cluster::metadata::tree::{self, Author, EntryName, EntryRecord, TrashRecord, TreePath};
use onggi_cluster::metadata::view::MetadataView;
use onggi_observability::access;
use onggi_regions::NameRules;

use crate::drive::entries::Entry;
use crate::drive::feed::Item;
use crate::drive::name;
use crate::{Principal, fresh};

/// Maximum length of a device's name in the name of a conflicted copy.
const DEVICE_CHARS_MAX: usize = 30;

#[derive(Clone, Debug)]
pub struct Actor {
    /// The owner of the tree. Its `credential_check` is that of whoever acts.
    pub principal: Principal,
    /// Name that the device gives itself, like "web" or "laptop", or empty.
    pub device: String,
    /// Another user, who is a member of one folder of the tree.
    pub member: Option<Member>,
    /// A member of a team space who acts as its owner, and is recorded as the author. `member` is then `None`.
    pub acting_as_owner: Option<Box<Member>>,
    /// The name of an admin who acts as the owner of a team space. Only the audit log shows it.
    pub admin: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub user: UserId,
    pub name: String,
    pub folder: EntryId,
    /// The team whose member record admits the user. `None` if the user has a member record of their own.
    pub team: Option<UserId>,
    /// Whether the user was a manager of the space when they opened it. This flag gives no access.
    pub is_manager: bool,
}

impl Member {
    /// Returns the id under which the tree stores the member record: the team's or the user's.
    pub fn grantee(&self) -> UserId {
        self.team.unwrap_or(self.user)
    }
}

/// The reason for renaming an entry whose name is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RenameReason {
    /// `name (1).ext`
    Numbered,
    /// `name (conflicted copy laptop 2026-11-22).ext`
    Conflict,
}

impl Actor {
    /// Returns a user who acts in their own tree.
    pub fn new(principal: Principal, device: String) -> Self {
        Self { principal, device, member: None, acting_as_owner: None, admin: None }
    }

    /// Returns a member who acts in the tree of `owner`. The device gets the member's name, because a device of the
    /// owner may have the same name.
    pub fn for_member(owner: Principal, member: Member, device: &str) -> Self {
        let device = if device.is_empty() { member.name.clone() } else { format!("{}'s {device}", member.name) };
        Self { principal: owner, device, member: Some(member), acting_as_owner: None, admin: None }
    }

    /// Returns the user who acts, in their own tree or another one.
    pub fn user(&self) -> UserId {
        self.acting_member().map_or(self.principal.user, |member| member.user)
    }

    pub fn user_name(&self) -> &str {
        self.acting_member().map_or(self.principal.name.as_str(), |member| member.name.as_str())
    }

    /// Returns whether the actor is the owner, or a member of a whole team space.
    pub fn has_whole_tree(&self) -> bool {
        self.member.as_ref().is_none_or(|member| member.folder == EntryId::ROOT)
    }

    /// Returns whether another actor is in the same drive, or the same share.
    pub fn is_in_same_place(&self, other: &Self) -> bool {
        (self.principal.user, &self.member) == (other.principal.user, &other.member)
    }

    fn acting_member(&self) -> Option<&Member> {
        self.member.as_ref().or(self.acting_as_owner.as_deref())
    }

    /// Records the path that the request concerns, for the audit log.
    pub(super) fn audit_path(&self, path: &str) {
        access::note_object(|| match &self.member {
            None => format!("drive of {}:{path}", self.principal.name),
            Some(member) => format!("shared folder {} of {}:{path}", member.folder.0, self.principal.name),
        });
    }

    pub(super) fn author(&self) -> Author {
        Author { user: self.user(), device: self.device.clone() }
    }

    /// Returns the name of a user if the actor may know it.
    pub fn name_of(&self, user: UserId) -> Option<&str> {
        let member = self.acting_member().filter(|member| member.user == user).map(|member| member.name.as_str());
        member.or_else(|| (user == self.principal.user).then_some(&self.principal.name))
    }

    /// Returns the parts from which a free name is built if the path is taken. Returns `None` for the root, which has
    /// no name.
    pub(super) fn auto_rename(&self, path: &TreePath, reason: RenameReason, is_folder: bool) -> Option<AutoRename> {
        let conflict_source = match reason {
            RenameReason::Numbered => None,
            RenameReason::Conflict => Some(self.device.as_str()),
        };
        Some(renamed(path.last()?, is_folder, conflict_source))
    }
}

/// Rules for names, which also apply to drives that are replicated to other regions.
pub const NAME_RULES: NameRules = NameRules { parse: |text| name::entry_name(text).ok(), rename: renamed };

/// Returns the parts of an automatic name. `conflict_source` is the device or region that made a conflicted copy. If it is
/// `None`, the name gets a number.
fn renamed(name: &EntryName, is_folder: bool, conflict_source: Option<&str>) -> AutoRename {
    let (stem, extension) = name::split_extension(name, is_folder);
    AutoRename { stem, label: conflict_source.map_or_else(|| name::normalize_part(""), conflict_label), extension }
}

fn conflict_label(device: &str) -> EntryName {
    let date = fresh::date();
    let device: String = device.chars().take(DEVICE_CHARS_MAX).collect();
    let full = format!("conflicted copy {} {date}", device.trim());
    match name::entry_name(&full) {
        Ok(label) if !device.trim().is_empty() => label,
        // The name of a device may contain what is not allowed in a file name.
        _ => name::normalize_part(&format!("conflicted copy {date}")),
    }
}

// The part of a tree that an actor can access, in one snapshot: the whole tree, or the shared folder that they are a
// member of, presented as the root (docs/files/sharing.md). Invariant: nothing outside that part is found, and no path
// reveals where a shared folder is.

pub struct TreeScope {
    pub tree: TreeSpace,
    /// `None` if it is the actor's own tree.
    shared: Option<SharedFolder>,
}

impl TreeScope {
    pub fn whole_tree(tree: TreeSpace) -> Self {
        Self { tree, shared: None }
    }

    /// Returns `None` if the user is not a member, or the folder is in the trash.
    pub fn for_member(view: &dyn MetadataView, tree: TreeSpace, member: &Member) -> ClusterResult<Option<Self>> {
        let shared = SharedFolder::open(view, tree, member.folder, member.grantee())?;
        Ok(shared.map(|shared| Self { tree, shared: Some(shared) }))
    }

    /// Returns whether the actor may make changes. Actors who may not can see only the current state, not earlier ones.
    pub fn can_edit(&self) -> bool {
        self.shared.as_ref().is_none_or(SharedFolder::is_editor)
    }

    pub fn is_single_file(&self) -> bool {
        self.shared.as_ref().is_some_and(SharedFolder::is_file)
    }

    pub fn find(&self, view: &dyn MetadataView, at: &At) -> ClusterResult<Option<Entry>> {
        let Some(shared) = &self.shared else {
            return Ok(tree::query::find(view, self.tree, at)?.map(Entry::from));
        };
        let found = shared.find(view, at)?.map(Entry::from);
        Ok(found.map(|entry| Entry { path: shared.member_path(&entry.path), ..entry }))
    }

    /// Finds an entry also if it is in the trash. A member finds only what was deleted from the shared folder.
    pub fn find_including_trash(&self, view: &dyn MetadataView, entry: EntryId) -> ClusterResult<Option<EntryRecord>> {
        if let Some(shared) = &self.shared
            && !shared.holds_or_held(view, entry)?
        {
            return Ok(None);
        }
        Ok(tree::query::find_anywhere(view, self.tree, entry)?.map(|(record, _)| record))
    }

    /// Returns whether the actor may ask about `entry`. In their own tree, this includes deleted entries.
    pub fn contains(&self, view: &dyn MetadataView, entry: EntryId) -> ClusterResult<bool> {
        Ok(self.shared.is_none() || self.find(view, &At::Entry(entry))?.is_some())
    }

    pub fn trash_item(&self, view: &dyn MetadataView, trashed: u64) -> ClusterResult<Option<TrashRecord>> {
        let Some(item) = tree::query::trash_item(view, self.tree, trashed)? else { return Ok(None) };
        let is_in_scope = self.shared.as_ref().map_or(Ok(true), |shared| shared.held_trashed(view, &item))?;
        Ok(is_in_scope.then_some(item))
    }

    /// Converts a path as the actor sees it to a path from the root of the tree.
    pub fn tree_path(&self, path: &[EntryName]) -> TreePath {
        self.shared.as_ref().map_or_else(|| path.to_vec(), |shared| shared.rooted(path))
    }

    /// Converts a path from the root of the tree to the path that the actor sees.
    pub fn visible_path(&self, path: String) -> String {
        match &self.shared {
            Some(shared) => shared.member_path(&path),
            None => path,
        }
    }

    pub fn visible_item(&self, item: Item) -> Item {
        match item {
            Item::Entry(entry) => Item::Entry(Entry { path: self.visible_path(entry.path), ..entry }),
            Item::Removed { path, entry, was_folder } => {
                Item::Removed { path: self.visible_path(path), entry, was_folder }
            }
        }
    }
}
