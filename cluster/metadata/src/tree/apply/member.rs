//! Members: users who have access to a folder or a file of the tree, and what they may change there
//! (docs/internals/file-tree.md).
//! Owns: the checks that a member's change begins and ends in the folder, and deletes nothing for good.
//! Cost: adding a member or a note reads the others, 1,000 at most.
//! Invariant: changes that are not listed here are reserved for the owner.

use onggi_storage_engine::format::Level;

use crate::apply::{Decision, Draft};
use crate::error::Result;
use crate::id::{EntryId, OwnerKey, UserId};
use crate::key::OwnerSpace;
use crate::outcome::{EntryChanged, Outcome, Refusal};
use crate::tree::apply::draft::TreeDraft;
use crate::tree::command::{At, FinishSession, PutFile, SaveFile, TreeChange};
use crate::tree::comments;
use crate::tree::query::{self, SharedFolder, shared_folder};
use crate::tree::{EntryName, MemberRecord, MemberRole, SharedRecord, TreePath};
use crate::view::MetadataView;

/// Members are listed all at once.
const MEMBERS_MAX: usize = 1_000;

/// Adds a member, or changes the role of one.
pub(crate) fn set(tree: &mut TreeDraft<'_, '_>, folder: EntryId, user: UserId, role: MemberRole) -> Decision<Outcome> {
    if !tree.find(&At::Entry(folder))?.record.is_folder() && tree.bucket.draft.level < Level(2) {
        return Err(Refusal::NotAFolder.into());
    }
    let members = query::members(tree.bucket.draft.view(), tree.space, folder)?;
    let standing = members.iter().find(|(member, _)| *member == user);
    if standing.is_none() && members.len() >= MEMBERS_MAX {
        return Err(Refusal::TooManyEntries { limit: MEMBERS_MAX as u64 }.into());
    }
    let since_ms = standing.map_or(tree.time_ms(), |(_, member)| member.since_ms);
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

/// A change that its author, a member of the folder, may make.
pub(crate) struct Admitted {
    /// With paths from the root.
    pub(crate) change: TreeChange,
    /// `None`: the author leaves the folder.
    folder: Option<SharedFolder>,
}

pub(crate) fn admit(
    tree: &TreeDraft<'_, '_>,
    folder: EntryId,
    holder: UserId,
    change: &TreeChange,
) -> Decision<Admitted> {
    let (view, user) = (tree.bucket.draft.view(), tree.author.user);
    // A member may always leave, whatever the role, and also while the folder is in the trash.
    if *change == (TreeChange::RemoveMember { folder, user }) {
        return Ok(Admitted { change: change.clone(), folder: None });
    }
    let folder = SharedFolder::open(view, tree.space, folder, holder)?.ok_or(Refusal::NotAMember)?;
    if let TreeChange::Comment { file, change: comment } = change {
        comments::admit(tree, &folder, *file, comment)?;
        return Ok(Admitted { change: change.clone(), folder: Some(folder) });
    }
    if !folder.is_editor() {
        return Err(Refusal::RoleForbids.into());
    }
    let within = Within { tree, folder: &folder };
    let change = if folder.is_file() { within.on_file(change.clone()) } else { within.placed(change.clone()) }?;
    Ok(Admitted { change, folder: Some(folder) })
}

impl Admitted {
    pub(crate) fn shown(&self, outcome: Outcome) -> Outcome {
        match (outcome, &self.folder) {
            (Outcome::EntryChanged(changed), Some(folder)) => {
                Outcome::EntryChanged(EntryChanged { path: folder.shown(&changed.path), ..changed })
            }
            (outcome, _) => outcome,
        }
    }
}

struct Within<'t, 'd, 'a> {
    tree: &'t TreeDraft<'d, 'a>,
    folder: &'t SharedFolder,
}

impl Within<'_, '_, '_> {
    /// The same change with paths from the root. Refused unless all entries that it names are in the folder.
    fn placed(&self, change: TreeChange) -> Decision<TreeChange> {
        Ok(match change {
            TreeChange::PutFile(put) => TreeChange::PutFile(PutFile { path: self.below(&put.path)?, ..put }),
            TreeChange::CreateFolder { path, rename } => TreeChange::CreateFolder { path: self.below(&path)?, rename },
            TreeChange::Move { from, to, rename } => {
                TreeChange::Move { from: self.inside(&from)?, to: self.below(&to)?, rename }
            }
            TreeChange::Copy { from, rev, to, rename } => {
                TreeChange::Copy { from: self.inside(&from)?, rev, to: self.below(&to)?, rename }
            }
            TreeChange::Delete { at, expected_rev, brake } => {
                TreeChange::Delete { at: self.inside(&at)?, expected_rev, brake }
            }
            TreeChange::Untrash { trashed, to, rename } => {
                let item = self.tree.trash_item(trashed)?.ok_or(Refusal::NoSuchTrashItem)?;
                if !self.folder.holds_trashed(self.view(), &item)? {
                    return Err(Refusal::NoSuchTrashItem.into());
                }
                TreeChange::Untrash { trashed, to: to.map(|to| self.below(&to)).transpose()?, rename }
            }
            TreeChange::Save(save) => {
                self.inside(&At::Entry(save.from))?;
                TreeChange::Save(SaveFile { to: self.below(&save.to)?, ..save })
            }
            TreeChange::Restore { entry, .. } | TreeChange::SetModified { entry, .. } => {
                self.inside(&At::Entry(entry))?;
                change
            }
            TreeChange::FinishSession(finish) => {
                TreeChange::FinishSession(FinishSession { path: self.below(&finish.path)?, ..finish })
            }
            // The service checks whose session it is; that never changes.
            TreeChange::CreateSession(_)
            | TreeChange::AppendSession(_)
            | TreeChange::DeclareSession { .. }
            | TreeChange::AbortSession { .. } => change,
            _ => return Err(Refusal::RoleForbids.into()),
        })
    }

    /// A shared file only gets revisions. A renamed copy would lie among entries that are not shared.
    fn on_file(&self, change: TreeChange) -> Decision<TreeChange> {
        let (shared, path) = (self.folder, self.folder.rooted(&[]));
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

    /// Refuses the shared folder itself: it is among entries that are not shared, and an automatic rename would put the
    /// new entry there, too.
    fn below(&self, path: &[EntryName]) -> Decision<TreePath> {
        if path.is_empty() {
            return Err(Refusal::IntoItself.into());
        }
        Ok(self.folder.rooted(path))
    }

    fn inside(&self, at: &At) -> Decision<At> {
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
    /// Called for an entry that is deleted for good.
    pub(crate) fn forget_members(&mut self, folder: EntryId) -> Result<()> {
        for (user, _) in query::members(self.bucket.draft.view(), self.space, folder)? {
            self.bucket.draft.delete(self.space.member(folder, user));
        }
        Ok(())
    }
}

// Shared: where a user finds folders of others (docs/internals/file-tree.md). Access is decided by the folder owner's
// records.

/// Limit for each user who shares, so that nobody can fill the list of somebody else.
const SHARED_BY_ONE_MAX: usize = 1_000;

pub(crate) fn note_shared(draft: &mut Draft<'_>, owner: OwnerKey, by: UserId, folder: EntryId) -> Decision<Outcome> {
    let key = OwnerSpace(owner).shared(by, folder);
    if !draft.exists(&key)? && shared_folder::shared_by(draft.view(), owner, by)?.len() >= SHARED_BY_ONE_MAX {
        return Err(Refusal::TooManyEntries { limit: SHARED_BY_ONE_MAX as u64 }.into());
    }
    draft.put(key, &SharedRecord { noted_ms: draft.time_ms });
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
    let standing: Option<SharedRecord> = draft.get(&key)?;
    if standing == Some(SharedRecord { noted_ms }) {
        draft.delete(key);
    }
    Ok(Outcome::Done)
}
