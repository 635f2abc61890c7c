//! Mounts show what others share with the user, at `/Shared with me/OWNER/NAME` (docs/internals/file-tree.md). A whole
//! team space is at `/Shared with me/NAME`. This module defines these names, the virtual folders above the shares, and
//! the ids and permissions that clients see. The drive service checks for each request what a member may do.
//! `OWNER` is the user from whom the member first had the share, so that its path stays when the folder is given away.
//!
//! Invariants: nothing in the user's own drive is hidden, and the ETag of a virtual folder changes with everything
//! below it. No entry is created under a name that the folder of shares can have, even while nothing is shared: a sync
//! client would put there what it still holds of a share that has ended.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::helper_files::{SAVING_FOLDER, is_backup_of, is_draft_of, is_random};
use onggi_cluster::metadata::tree::{
    EntryKind, EntryName, EntryRecord, FolderRecord, MemberRole, Totals, TreePath, shares_folder,
};
use onggi_services::Error;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::feed::Item;
use onggi_services::drive::name;
use onggi_services::drive::shares::{SharedRoot, SharedWithMe};
use sha2::{Digest, Sha256};

use crate::compat::webdav::properties::etag;
use crate::error::{DriveError, Result};
use crate::router::DriveApi;

/// The label of the folder for single shares out of a space that is also mounted whole. No user name has brackets, so
/// it cannot collide.
const BESIDE_SPACE: &str = "shared";
/// The bits of a `fileid` that hold the entry's id. The higher bits say where the entry is: 0 in the user's drive, 1 in
/// a virtual folder, and otherwise in a share.
const ENTRY_BITS: u32 = 40;
const VIRTUAL_FOLDER: u64 = 1;
/// The number of values of those higher bits. Clients store a `fileid` as a signed 64-bit number.
const HOME_NUMBERS: u64 = 1 << (63 - ENTRY_BITS);

/// The most temporary files that are listed beside an owner's shares.
const DRAFTS_LISTED_MAX: usize = 200;

/// A share, and the path at which it is mounted.
pub struct Mount {
    pub shared: SharedWithMe,
    /// Like `/Shared with me/ana/Plans`.
    pub path: String,
    name: EntryName,
    pub kind: MountKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum MountKind {
    Share,
    /// A shared file that this device has deleted or renamed in order to save it. It appears to be missing.
    Hidden,
    /// The user's temporary files beside an owner's shared files. They are in a folder of the user's own drive.
    Drafts,
}

/// Where an entry is, from the user's point of view.
#[derive(Clone)]
pub enum EntryHome {
    Own,
    /// A virtual folder that holds shares.
    Index,
    Shared(Arc<Mount>),
}

/// A virtual folder, which is not stored in any drive.
pub struct VirtualFolder {
    pub entry: Entry,
    pub members: Vec<(Entry, EntryHome)>,
}

/// What one owner shares with the user.
struct Owner {
    id: UserId,
    /// The whole drive, if the user is a member of this team space.
    space: Option<Arc<Mount>>,
    /// The path of the folder that holds `mounts`.
    folder: String,
    mounts: Vec<Arc<Mount>>,
}

/// What a WebDAV path resolves to.
pub enum ResolvedPath {
    Own,
    Index(Box<VirtualFolder>),
    /// A share, with the path as its members see it.
    Shared(Arc<Mount>, TreePath),
    /// A path below a virtual folder, or with a name that is reserved for one, where nothing exists and nothing can be created.
    Missing,
}

#[derive(Clone, Copy)]
pub struct Mounts<'a> {
    pub api: &'a DriveApi,
    /// The user, as an actor in their own drive.
    pub user: &'a Actor,
}

fn hash(text: &str) -> u64 {
    Sha256::digest(text)[..8].iter().fold(0, |hash, byte| hash << 8 | u64::from(*byte))
}

/// Returns the higher bits of the `fileid`s in a share.
fn home_number(root: SharedRoot) -> u64 {
    VIRTUAL_FOLDER + 1 + hash(&format!("{} {}", root.owner.0, root.folder.0)) % (HOME_NUMBERS - VIRTUAL_FOLDER - 1)
}

impl Mount {
    pub fn may_write(&self) -> bool {
        self.shared.member.role != MemberRole::Viewer
    }

    pub fn is_space(&self) -> bool {
        self.shared.root.folder == EntryId::ROOT
    }

    /// Returns whether it is a team space in which the user may share.
    pub fn is_managed(&self) -> bool {
        self.is_space() && self.shared.member.role == MemberRole::Manager
    }

    /// Returns whether a path for members names the shared folder or file itself.
    pub fn is_top(&self, path: &[EntryName]) -> bool {
        path.len() == usize::from(!self.shared.top.record.is_folder())
    }

    /// Returns whether it is a single file that the user may edit.
    pub fn is_editable_file(&self) -> bool {
        self.may_write() && !self.shared.top.record.is_folder()
    }

    pub fn number(&self) -> u64 {
        home_number(self.shared.root)
    }
}

impl EntryHome {
    /// Converts a path of the drive service to the WebDAV path.
    pub fn dav_path(&self, path: &str) -> String {
        match self {
            Self::Own | Self::Index => path.to_owned(),
            Self::Shared(mount) if mount.kind == MountKind::Drafts => {
                let inside = path.trim_start_matches('/').split_once('/');
                inside.map_or_else(|| mount.path.clone(), |(_, inside)| format!("{}/{inside}", mount.path))
            }
            Self::Shared(mount) if mount.shared.top.record.is_folder() => {
                format!("{}{}", mount.path, path.trim_end_matches('/'))
            }
            Self::Shared(mount) => mount.path.clone(),
        }
    }

    pub fn file_id(&self, entry: &Entry) -> u64 {
        self.qualified(entry.record.id.0)
    }

    /// Makes the id of an entry, or the number of an item in the trash, unique among all that the user sees.
    pub fn qualified(&self, number: u64) -> u64 {
        let home_number = match self {
            Self::Own => 0,
            Self::Index => VIRTUAL_FOLDER,
            Self::Shared(mount) => mount.number(),
        };
        home_number << ENTRY_BITS | number
    }

    /// Returns the entry with this `fileid`, if the id belongs to this home.
    pub fn entry_of(&self, id: u64) -> Option<EntryId> {
        let is_in_home = match self {
            Self::Own => id >> ENTRY_BITS == 0,
            Self::Index => false,
            Self::Shared(mount) => id >> ENTRY_BITS == mount.number(),
        };
        is_in_home.then_some(EntryId(id % (1 << ENTRY_BITS)))
    }

    /// Returns the entry's `oc:id`. It stays the same when the entry is moved, so that clients move their copy too.
    /// A share also keeps it when its folder is given away, which renames the folder if the new owner has that name.
    pub fn id(&self, user: UserId, entry: &Entry) -> String {
        let Self::Shared(mount) = self else { return format!("{:08}og{:x}", self.file_id(entry), user.0) };
        let (root, id) = if entry.record.id == mount.shared.root.folder {
            let first = mount.shared.first_root();
            (first, first.folder)
        } else {
            (mount.shared.root, entry.record.id)
        };
        let file_id = home_number(root) << ENTRY_BITS | id.0;
        format!("{file_id:08}og{:x}s{:x}s{:x}", user.0, root.owner.0, root.folder.0)
    }

    /// Returns Nextcloud's permission letters: may be shared (R) or is shared with the user (S), read (G), delete (D),
    /// rename and move (NV), write (W), and create files and folders inside (CK).
    ///
    /// A share cannot be moved, but still has NV. Without these letters, sync clients would move each entry out of it.
    /// With them, they ask for the whole move, which is refused, and undo it.
    pub fn permissions(&self, entry: &Entry) -> String {
        let inside = if entry.record.is_folder() { "CK" } else { "W" };
        match self {
            Self::Own => format!("RGDNV{inside}"),
            Self::Index => "GNV".to_owned(),
            Self::Shared(mount) if mount.is_managed() => format!("SRGDNV{inside}"),
            Self::Shared(mount) if mount.may_write() => format!("SGDNV{inside}"),
            Self::Shared(mount) if entry.record.id == mount.shared.root.folder => "SGDNV".to_owned(),
            Self::Shared(_) => "SG".to_owned(),
        }
    }
}

impl VirtualFolder {
    fn new(path: String, number: u64, members: Vec<(Entry, EntryHome)>) -> Self {
        let mut state = String::new();
        let mut totals = Totals::default();
        let mut created_ms = u64::MAX;
        for (entry, home) in &members {
            let path = home.dav_path(&entry.path);
            let id = home.file_id(entry);
            state += &format!("{path}\n{id} {} {}\n", home.permissions(entry), etag(entry));
            totals.bytes += entry.record.totals().bytes;
            created_ms = created_ms.min(match home {
                EntryHome::Shared(mount) => mount.shared.member.since_ms,
                EntryHome::Own | EntryHome::Index => entry.record.created_ms,
            });
        }
        let kind = EntryKind::Folder(FolderRecord { subtree_seq: hash(&state), arrived_whole: false, totals });
        let record = EntryRecord { id: EntryId(number), created_ms, changed_seq: 0, kind };
        Self { entry: Entry { path, record }, members }
    }

    fn for_owner(path: String, owner: UserId, mounts: Vec<Arc<Mount>>) -> Self {
        let members = mounts.into_iter().map(|mount| (mount.shared.top.clone(), EntryHome::Shared(mount)));
        Self::new(path, owner.0, members.collect())
    }

    /// Makes the ETag of the drive's root change with this folder.
    pub fn add_to(&self, root: &mut Entry) {
        if let EntryKind::Folder(folder) = &mut root.record.kind {
            folder.subtree_seq = hash(&format!("{} {} {}", folder.subtree_seq, self.entry.path, etag(&self.entry)));
        }
    }
}

/// Mounts shares in `folder`. If several have the same name, the oldest keeps it, and the others get the id of their
/// entry appended. A share that was given away comes before its original, which the giver may have restored.
fn mount_shares(folder: &str, mut shares: Vec<(SharedWithMe, MountKind)>) -> Result<Vec<Arc<Mount>>> {
    shares.sort_by_key(|(shared, _)| (shared.member.since_ms, shared.first_root().folder, shared.first.is_none()));
    let mut taken = HashSet::new();
    let mut mounts = Vec::new();
    for (shared, kind) in shares {
        let own = EntryName { name: shared.name.clone(), key: name::folded(&shared.name) };
        let id = shared.first_root().folder.0;
        let labelled =
            |more: usize| name::labelled(&own, shared.top.record.is_folder(), &(id + more as u64).to_string());
        let mut names = [own.clone()].into_iter().chain((0..=mounts.len()).map(labelled));
        let name = names.find(|name| taken.insert(name.key.clone())).ok_or(Error::Vanished)?;
        mounts.push(Arc::new(Mount { path: format!("{folder}/{}", name.name), name, shared, kind }));
    }
    Ok(mounts)
}

/// Takes a whole space out of an owner's shares and mounts it under the owner's name. Also returns the name of the
/// folder for the other shares, which may give a better role than the space does.
fn take_space(top: &EntryName, name: EntryName, shares: &mut Vec<SharedWithMe>) -> (Option<Arc<Mount>>, EntryName) {
    let Some(at) = shares.iter().position(|shared| shared.root.folder == EntryId::ROOT) else { return (None, name) };
    let path = name::path_text(&[top.clone(), name.clone()]);
    let beside = name::labelled(&name, true, BESIDE_SPACE);
    (Some(Arc::new(Mount { shared: shares.remove(at), path, name, kind: MountKind::Share })), beside)
}

impl Mounts<'_> {
    pub async fn resolve(self, path: &[EntryName]) -> Result<ResolvedPath> {
        let Some(first) = path.first().filter(|first| shares_folder::is_reserved(&first.key)) else {
            return Ok(ResolvedPath::Own);
        };
        let Some(top) = self.top_name().await?.filter(|top| top.key == first.key) else {
            return Ok(if self.has_own_entry(first).await? { ResolvedPath::Own } else { ResolvedPath::Missing });
        };
        let Some(second) = path.get(1) else {
            return Ok(self.index().await?.map_or(ResolvedPath::Missing, |index| ResolvedPath::Index(index.into())));
        };
        let owners = self.owners().await?;
        let is_named =
            |name: &EntryName| name.key == second.key || name::labelled(name, true, BESIDE_SPACE).key == second.key;
        let Some((owner, name)) = owners.into_iter().find(|(_, name)| is_named(name)) else {
            return Ok(ResolvedPath::Missing);
        };
        let mut shares = self.api.shares().first_shared_by(self.user, owner).await?;
        let (space, name) = take_space(&top, name, &mut shares);
        if let Some(space) = space.filter(|space| space.name.key == second.key) {
            return Ok(ResolvedPath::Shared(space, path[2..].to_vec()));
        }
        if name.key != second.key {
            return Ok(ResolvedPath::Missing);
        }
        let folder = name::path_text(&[top, name]);
        let hidden = self.api.drive().hidden_shares(self.user, &shares).await?;
        let kinds = hidden.into_iter().map(|is_hidden| if is_hidden { MountKind::Hidden } else { MountKind::Share });
        let mounts = mount_shares(&folder, shares.into_iter().zip(kinds).collect())?;
        let Some(share) = path.get(2) else {
            return if mounts.is_empty() {
                Ok(ResolvedPath::Missing)
            } else {
                Ok(ResolvedPath::Index(self.owner_index(folder, owner, mounts).await?.into()))
            };
        };
        if let Some(mount) = mounts.iter().find(|mount| mount.name.key == share.key) {
            let inside = [name::tree_path(&mount.shared.top.path)?, path[3..].to_vec()].concat();
            return Ok(ResolvedPath::Shared(mount.clone(), inside));
        }
        let belongs_to_file = |file: &str| {
            is_draft_of(&share.name, file) || is_backup_of(&share.name, file) || is_random(&share.name, file)
        };
        let Some(file) = mounts.iter().find(|mount| mount.is_editable_file() && belongs_to_file(&mount.name.name))
        else {
            return Ok(ResolvedPath::Missing);
        };
        let drafts = self.drafts(&folder, &file.shared)?;
        let inside = [drafts.name.clone()].into_iter().chain(path[2..].iter().cloned()).collect();
        Ok(ResolvedPath::Shared(drafts, inside))
    }

    /// Returns the mount for temporary files in `folder`, which contains the shared file. The folder that stores them
    /// may not exist yet.
    fn drafts(self, folder: &str, file: &SharedWithMe) -> Result<Arc<Mount>> {
        let name = name::entry_name(&format!("{SAVING_FOLDER}{}", file.first_root().owner.0))?;
        let shared = SharedWithMe {
            root: SharedRoot { owner: file.root.owner, folder: EntryId::NONE },
            name: name.name.clone(),
            owner: self.user.principal.name.clone(),
            member: file.member,
            actor: self.user.clone(),
            top: VirtualFolder::new(format!("/{}", name.name), 0, Vec::new()).entry,
            first: None,
        };
        Ok(Arc::new(Mount { shared, path: folder.to_owned(), name, kind: MountKind::Drafts }))
    }

    /// Returns an owner's folder as a program sees it in the middle of a save.
    async fn owner_index(self, folder: String, owner: UserId, mounts: Vec<Arc<Mount>>) -> Result<VirtualFolder> {
        let visible = mounts.iter().filter(|mount| mount.kind == MountKind::Share);
        let mut members: Vec<_> =
            visible.map(|mount| (mount.shared.top.clone(), EntryHome::Shared(mount.clone()))).collect();
        if let Some(file) = mounts.iter().find(|mount| mount.is_editable_file()) {
            let drafts = self.drafts(&folder, &file.shared)?;
            let at = At::Path(vec![drafts.name.clone()]);
            let items = match self.api.drive().list(self.user, at, false, DRAFTS_LISTED_MAX).await {
                Err(Error::Refused(Refusal::NoSuchEntry | Refusal::NotAFolder)) => Vec::new(),
                page => page?.items,
            };
            for item in items {
                if let Item::Entry(entry) = item {
                    members.push((entry, EntryHome::Shared(drafts.clone())));
                }
            }
        }
        Ok(VirtualFolder::new(folder, owner.0, members))
    }

    /// Returns the folder that holds all shares, unless there are none.
    pub async fn index(self) -> Result<Option<VirtualFolder>> {
        let owners = self.by_owner().await?;
        let Some((top, _)) = owners.first().and_then(|owner| owner.folder.rsplit_once('/')) else { return Ok(None) };
        let top = top.to_owned();
        let mut members: Vec<(Entry, EntryHome)> = Vec::new();
        for Owner { id, space, folder, mounts } in owners {
            members.extend(space.map(|space| (space.shared.top.clone(), EntryHome::Shared(space))));
            if !mounts.is_empty() {
                members.push((VirtualFolder::for_owner(folder, id, mounts).entry, EntryHome::Index));
            }
        }
        Ok(Some(VirtualFolder::new(top, 0, members)))
    }

    pub async fn all(self) -> Result<Vec<Arc<Mount>>> {
        Ok(self.by_owner().await?.into_iter().flat_map(|owner| owner.space.into_iter().chain(owner.mounts)).collect())
    }

    /// Returns the share that has the entry with this `fileid`, if it is in one, and the entry's id there.
    pub async fn resolve_file_id(self, id: u64) -> Result<(Option<Arc<Mount>>, EntryId)> {
        let home_number = id >> ENTRY_BITS;
        let entry = EntryId(id % (1 << ENTRY_BITS));
        if home_number == 0 {
            return Ok((None, entry));
        }
        let mut mounts = self.all().await?;
        mounts.retain(|mount| mount.number() == home_number);
        match &mounts[..] {
            [] => Err(Error::Refused(Refusal::NoSuchEntry).into()),
            [mount] => Ok((Some(mount.clone()), entry)),
            _ => Err(DriveError::conflict("conflict", "two shares have this number: use the web page")),
        }
    }

    /// Returns each owner who shares something.
    async fn by_owner(self) -> Result<Vec<Owner>> {
        let mut shares = BTreeMap::<UserId, Vec<SharedWithMe>>::new();
        for shared in self.api.shares().shared_with(self.user, None).await? {
            shares.entry(shared.first_root().owner).or_default().push(shared);
        }
        let top = if shares.is_empty() { None } else { self.top_name().await? };
        let Some(top) = top else { return Ok(Vec::new()) };
        let mut owners = Vec::new();
        for (owner, name) in self.owners().await? {
            let Some(mut shares) = shares.remove(&owner) else { continue };
            let (space, name) = take_space(&top, name, &mut shares);
            let folder = name::path_text(&[top.clone(), name]);
            let mounts = mount_shares(&folder, shares.into_iter().map(|shared| (shared, MountKind::Share)).collect())?;
            owners.push(Owner { id: owner, space, folder, mounts });
        }
        Ok(owners)
    }

    /// Returns the users who share something, with their folder names. A user whose name is not valid for a folder, or
    /// equals an older user's in any letter case, is named by id.
    async fn owners(self) -> Result<Vec<(UserId, EntryName)>> {
        let mut taken = HashSet::new();
        let mut owners = Vec::new();
        for (owner, user_name) in self.api.shares().first_owners(self.user).await? {
            let own = name::entry_name(&user_name).ok().filter(|name| taken.insert(name.key.clone()));
            owners.push((owner, own.map_or_else(|| name::entry_name(&format!("user {}", owner.0)), Ok)?));
        }
        Ok(owners)
    }

    async fn top_name(self) -> Result<Option<EntryName>> {
        for text in shares_folder::names() {
            let name = name::entry_name(&text)?;
            if !self.has_own_entry(&name).await? {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    async fn has_own_entry(self, name: &EntryName) -> Result<bool> {
        match self.api.drive().entry(self.user, At::Path(vec![name.clone()])).await {
            Err(Error::Refused(Refusal::NoSuchEntry)) => Ok(false),
            found => Ok(found.map(|_| true)?),
        }
    }
}
