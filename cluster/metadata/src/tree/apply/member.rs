//! Members are users who have access to a folder or a file of the tree (docs/internals/file-tree.md). This module
//! checks that a member's change begins and ends in the shared folder, and deletes nothing permanently.
//! Cost: adding a member or a note reads the others, 1,000 at most.
//! Invariant: changes that are not listed here are reserved for the owner.

use onggi_types::format::Level;

use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::id::{EntryId, OwnerKey, UserId};
use crate::key::OwnerSpace;
use crate::outcome::{EntryChanged, Outcome, Refusal};
use crate::tree::apply::draft::TreeDraft;
use crate::tree::command::{At, FinishSession, PutFile, SaveFile, TreeChange};
use crate::tree::comments;
use crate::tree::moves::MoveAcrossStep;
use crate::tree::query::{self, SharedFolder, shared_folder};
use crate::tree::{EntryName, FirstShare, MemberRecord, MemberRole, SharedRecord, TreePath};
use crate::view::MetadataView;

/// The most members of one folder. Members are listed all at once.
const MEMBERS_MAX: usize = 1_000;

/// Adds a member, or changes the role of one.
pub(crate) fn set(tree: &mut TreeDraft<'_, '_>, folder: EntryId, user: UserId, role: MemberRole) -> Decision<Outcome> {
    if !tree.find(&At::Entry(folder))?.record.is_folder() && tree.bucket.draft.level < Level(2) {
        return Err(Refusal::NotAFolder.into());
    }
    let members = query::members(tree.bucket.draft.view(), tree.space, folder)?;
    let existing = members.iter().find(|(member, _)| *member == user);
    if existing.is_none() && members.len() >= MEMBERS_MAX {
        return Err(Refusal::TooManyEntries { limit: MEMBERS_MAX as u64 }.into());
    }
    let since_ms = existing.map_or(tree.time_ms(), |(_, member)| member.since_ms);
    tree.bucket.draft.put(tree.space.member(folder, user), &MemberRecord { role, since_ms });
    Ok(Outcome::Done)
}

pub(crate) fn remove(tree: &mut TreeDraft<'_, '_>, folder: EntryId, user: UserId) -> Decision<Outcome> {
    let key = tree.space.member(folder, user);
    if !tree.bucket.draft.exists(&key)? {
        return Err(Refusal::NotAMember.into());
    }
    tree.bucket.draft.delete(key);
    Ok(Outcome::Done)
}

pub(crate) fn step_down(
    tree: &mut TreeDraft<'_, '_>,
    user: UserId,
    role: Option<MemberRole>,
    successor: Option<UserId>,
) -> Decision<Outcome> {
    if is_manager(tree, user)? {
        let successor = successor.ok_or(Refusal::LastManager)?;
        if successor == user || !is_manager(tree, successor)? {
            return Err(Refusal::LastManager.into());
        }
    }
    match role {
        Some(role) => set(tree, EntryId::ROOT, user, role),
        None => remove(tree, EntryId::ROOT, user),
    }
}

fn is_manager(tree: &TreeDraft<'_, '_>, user: UserId) -> Result<bool> {
    let member = query::member(tree.bucket.draft.view(), tree.space, EntryId::ROOT, user)?;
    Ok(member.is_some_and(|member| member.role == MemberRole::Manager))
}

/// A change that its author, a member of the folder, may make.
pub(crate) struct AuthorizedTreeChange {
    /// The change, with paths from the root.
    pub(crate) change: TreeChange,
    /// The shared folder, or `None` if the author is leaving it.
    folder: Option<SharedFolder>,
}

pub(crate) fn authorize_change(
    tree: &TreeDraft<'_, '_>,
    folder: EntryId,
    holder: UserId,
    change: &TreeChange,
) -> Decision<AuthorizedTreeChange> {
    let view = tree.bucket.draft.view();
    let user = tree.author.user;
    // A member may always leave, whatever the role, and also while the folder is in the trash.
    if *change == (TreeChange::RemoveMember { folder, user }) {
        return Ok(AuthorizedTreeChange { change: change.clone(), folder: None });
    }
    let folder = SharedFolder::open(view, tree.space, folder, holder)?.ok_or(Refusal::NotAMember)?;
    if let TreeChange::Comment { file, change: comment } = change {
        comments::authorize_member(tree, &folder, *file, comment)?;
        return Ok(AuthorizedTreeChange { change: change.clone(), folder: Some(folder) });
    }
    if !folder.is_editor() {
        return Err(Refusal::RoleForbids.into());
    }
    let scope = SharedScope { tree, folder: &folder };
    let change =
        if folder.is_file() { scope.file_change(change.clone()) } else { scope.folder_change(change.clone()) }?;
    Ok(AuthorizedTreeChange { change, folder: Some(folder) })
}

impl AuthorizedTreeChange {
    pub(crate) fn with_member_paths(&self, outcome: Outcome) -> Outcome {
        match (outcome, &self.folder) {
            (Outcome::EntryChanged(changed), Some(folder)) => {
                Outcome::EntryChanged(EntryChanged { path: folder.member_path(&changed.path), ..changed })
            }
            (outcome, _) => outcome,
        }
    }
}

struct SharedScope<'t, 'd, 'a> {
    tree: &'t TreeDraft<'d, 'a>,
    folder: &'t SharedFolder,
}

impl SharedScope<'_, '_, '_> {
    /// Returns the same change with paths from the root. Refused unless all entries that it names are in the folder.
    fn folder_change(&self, change: TreeChange) -> Decision<TreeChange> {
        Ok(match change {
            TreeChange::PutFile(put) => TreeChange::PutFile(PutFile { path: self.path_from_root(&put.path)?, ..put }),
            TreeChange::CreateFolder { path, rename } => {
                TreeChange::CreateFolder { path: self.path_from_root(&path)?, rename }
            }
            TreeChange::Move { from, to, rename } => {
                TreeChange::Move { from: self.resolve_inside(&from)?, to: self.path_from_root(&to)?, rename }
            }
            TreeChange::Copy { from, rev, to, rename } => {
                TreeChange::Copy { from: self.resolve_inside(&from)?, rev, to: self.path_from_root(&to)?, rename }
            }
            TreeChange::Delete { at, expected_rev, brake } => {
                TreeChange::Delete { at: self.resolve_inside(&at)?, expected_rev, brake }
            }
            TreeChange::Untrash { trashed, to, rename } => {
                let item = self.tree.trash_item(trashed)?.ok_or(Refusal::NoSuchTrashItem)?;
                let is_inside = if self.tree.bucket.draft.level >= Level(4) {
                    self.folder.held_trashed(self.view(), &item)?
                } else {
                    self.folder.holds_trashed(self.view(), &item)?
                };
                if !is_inside {
                    return Err(Refusal::NoSuchTrashItem.into());
                }
                TreeChange::Untrash { trashed, to: to.map(|to| self.path_from_root(&to)).transpose()?, rename }
            }
            TreeChange::MoveAcross { step: MoveAcrossStep::TrashSource { entry, .. }, .. } => {
                self.resolve_inside(&At::Entry(entry))?;
                change
            }
            TreeChange::MoveAcross { id, step: MoveAcrossStep::PlaceCopy { copy, is_file, totals, to, rename } } => {
                let to = self.path_from_root(&to)?;
                TreeChange::MoveAcross { id, step: MoveAcrossStep::PlaceCopy { copy, is_file, totals, to, rename } }
            }
            TreeChange::Save(save) => {
                self.resolve_inside(&At::Entry(save.from))?;
                TreeChange::Save(SaveFile { to: self.path_from_root(&save.to)?, ..save })
            }
            TreeChange::Restore { entry, .. } | TreeChange::SetModified { entry, .. } => {
                self.resolve_inside(&At::Entry(entry))?;
                change
            }
            TreeChange::FinishSession(finish) => {
                TreeChange::FinishSession(FinishSession { path: self.path_from_root(&finish.path)?, ..finish })
            }
            // The service checks who owns the session, which never changes.
            TreeChange::CreateSession(_)
            | TreeChange::AppendSession(_)
            | TreeChange::DeclareSession { .. }
            | TreeChange::AbortSession { .. } => change,
            _ => return Err(Refusal::RoleForbids.into()),
        })
    }

    /// Returns the change of a shared file with its path from the root. The file can only get revisions, because a
    /// renamed copy would lie among entries that are not shared.
    fn file_change(&self, change: TreeChange) -> Decision<TreeChange> {
        let shared = self.folder;
        let path = self.folder.rooted(&[]);
        match change {
            TreeChange::PutFile(put) if shared.is_file_at(&put.path) => {
                Ok(TreeChange::PutFile(PutFile { path, rename: None, ..put }))
            }
            TreeChange::FinishSession(finish) if shared.is_file_at(&finish.path) => {
                Ok(TreeChange::FinishSession(FinishSession { path, rename: None, ..finish }))
            }
            TreeChange::Restore { entry, .. } | TreeChange::SetModified { entry, .. } => {
                shared.find(self.view(), &At::Entry(entry))?.ok_or(Refusal::NoSuchEntry)?;
                Ok(change)
            }
            TreeChange::CreateSession(_)
            | TreeChange::AppendSession(_)
            | TreeChange::DeclareSession { .. }
            | TreeChange::AbortSession { .. } => Ok(change),
            _ => Err(Refusal::RoleForbids.into()),
        }
    }

    /// Returns a member's path as a path from the root. It refuses the shared folder itself, which is among entries
    /// that are not shared, where an automatic rename would put the new entry too.
    fn path_from_root(&self, path: &[EntryName]) -> Decision<TreePath> {
        if path.is_empty() {
            return Err(Refusal::IntoItself.into());
        }
        Ok(self.folder.rooted(path))
    }

    fn resolve_inside(&self, at: &At) -> Decision<At> {
        let found = self.folder.find(self.view(), at)?.ok_or(Refusal::NoSuchEntry)?;
        if self.folder.is(&found) {
            return Err(Refusal::IntoItself.into());
        }
        Ok(At::Entry(found.record.id))
    }

    fn view(&self) -> &dyn MetadataView {
        self.tree.bucket.draft.view()
    }
}

impl TreeDraft<'_, '_> {
    /// Deletes the member records of an entry that is deleted permanently.
    pub(crate) fn forget_members(&mut self, folder: EntryId) -> Result<()> {
        for (user, _) in query::members(self.bucket.draft.view(), self.space, folder)? {
            self.bucket.draft.delete(self.space.member(folder, user));
        }
        Ok(())
    }
}

// Share notes let a user find the folders of others (docs/internals/file-tree.md). The records of the folder's owner
// decide about access.

/// The most entries that one user may share with another, so that nobody can flood somebody else's list.
const SHARES_PER_USER_MAX: usize = 1_000;

pub(crate) fn note_shared(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    by: UserId,
    folder: EntryId,
    first: Option<&FirstShare>,
) -> Decision<Outcome> {
    let key = OwnerSpace(owner).shared(by, folder);
    let existing: Option<SharedRecord> = draft.get(&key)?;
    if existing.is_none() && shared_folder::shared_by(draft.view(), owner, by)?.len() >= SHARES_PER_USER_MAX {
        return Err(Refusal::TooManyEntries { limit: SHARES_PER_USER_MAX as u64 }.into());
    }
    let note = SharedRecord::renewed(existing, draft.time_ms, first);
    draft.put(key, &note);
    Ok(Outcome::Done)
}

pub(crate) fn forget_shared(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    by: UserId,
    folder: EntryId,
    noted_ms: u64,
) -> Decision<Outcome> {
    let key = OwnerSpace(owner).shared(by, folder);
    let existing: Option<SharedRecord> = draft.get(&key)?;
    if existing.is_some_and(|existing| existing.noted_ms == noted_ms) {
        draft.delete(key);
    }
    Ok(Outcome::Done)
}
