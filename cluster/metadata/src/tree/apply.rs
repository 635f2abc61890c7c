//! Dispatches each change of a tree to the module that decides it: files and folders, revisions, the trash, upload
//! sessions and share links (docs/internals/file-tree.md).
//! Cost: a change of an entry is linear in its depth, and a taken name tries up to 1,000 others. The modules state what
//! costs more.
//! Invariant: `entry_named`, `name` and `place` agree one to one, and totals equal a full scan.

pub(crate) mod draft;

use crate::apply::{Decision, Draft};
use crate::bucket::{self, Versioning};
use crate::id::{BucketId, OwnerKey};
use crate::outcome::{Outcome, Refusal};
use crate::tree::apply::draft::TreeDraft;
use crate::tree::command::{PathOrigin, TreeChange};
use crate::tree::dav;
use crate::tree::{Author, comments, twins};

mod below;
mod brake;
mod copy;
mod departure;
mod feed;
mod finish;
mod leftovers;
mod link;
pub(crate) mod member;
mod moves;
mod path_limits;
mod purge;
mod revision;
mod rewind;
mod save;
mod session;
mod target;
mod transfer;
mod trash;

/// A change of one tree, with the parameters that all changes have.
pub(crate) struct Change<'c> {
    pub(crate) bucket: BucketId,
    pub(crate) author: &'c Author,
    pub(crate) quota_bytes: Option<u64>,
    pub(crate) origin: &'c PathOrigin,
    pub(crate) change: &'c TreeChange,
}

pub(crate) fn create(draft: &mut Draft<'_>, owner: OwnerKey, name: &str) -> Decision<Outcome> {
    let existing = bucket::query::bucket(draft.view(), owner, name)?;
    if existing.is_some_and(|bucket| bucket.versioning != Versioning::Revisions) {
        return Err(Refusal::WrongBucketKind.into());
    }
    let created = bucket::apply::create(draft, owner, name, "", Versioning::Revisions)?;
    if let Outcome::BucketCreated { bucket } = created {
        draft::create_tree(draft, owner, bucket)?;
    }
    Ok(created)
}

pub(crate) fn change(draft: &mut Draft<'_>, owner: OwnerKey, change: &Change<'_>) -> Decision<Outcome> {
    let mut tree = TreeDraft::open(draft, owner, change.bucket, change.author)?;
    moves::forget_abandoned(&mut tree);
    let guard = departure::check_before_change(&tree, change.change)?;
    let outcome = match change.origin {
        PathOrigin::Below(below) => {
            below::check(&tree, below)?;
            // The other region has already decided which entry is which, and which names they have.
            tree.detects_saves = false;
            tree.reserves_names = false;
            if let Some(kept) = &below.kept {
                let copy = below::with_root_paths(&tree, below.folder, &below::kept_revision_copy(kept))?;
                decide(&mut tree, &copy)?;
            }
            let rooted = below::with_root_paths(&tree, below.folder, change.change)?;
            decide(&mut tree, &rooted)?
        }
        PathOrigin::Shared { team, folder } => {
            let holder = team.unwrap_or(change.author.user);
            let shared = member::authorize_change(&tree, *folder, holder, change.change)?;
            shared.with_member_paths(decide(&mut tree, &shared.change)?)
        }
        PathOrigin::Root => decide(&mut tree, change.change)?,
    };
    moves::mark_if_outgoing(&mut tree, change.change)?;
    departure::check_after_change(&mut tree, guard)?;
    tree.close(change.quota_bytes)?;
    Ok(outcome)
}

fn decide(tree: &mut TreeDraft<'_, '_>, change: &TreeChange) -> Decision<Outcome> {
    match change {
        TreeChange::PutFile(put) => target::put_file(tree, put),
        TreeChange::CreateFolder { path, rename } => trash::create_folder(tree, path, rename.as_ref()),
        TreeChange::Move { from, to, rename } => trash::relocate(tree, from, to, rename.as_ref()),
        TreeChange::Copy { from, rev, to, rename } => copy::copy(tree, from, *rev, to, rename.as_ref()),
        TreeChange::Save(file) => save::save(tree, file),
        TreeChange::Trash { at, expected_rev } => trash::trash(tree, at, *expected_rev),
        TreeChange::Untrash { trashed, to, rename } => trash::untrash(tree, *trashed, to.as_ref(), rename.as_ref()),
        TreeChange::Purge { trashed, limit } => purge::purge(tree, *trashed, *limit),
        TreeChange::Restore { entry, rev } => revision::restore(tree, *entry, *rev),
        TreeChange::MarkRevision { entry, rev, keep, label } => {
            revision::mark(tree, *entry, *rev, *keep, label.as_deref())
        }
        TreeChange::SetModified { entry, rev, client_modified_ms, may_end_upload } => {
            revision::set_modified(tree, *entry, *rev, *client_modified_ms, *may_end_upload)
        }
        TreeChange::RemoveRevision { entry, rev } => revision::remove(tree, *entry, *rev),
        TreeChange::Comment { file, change } => comments::decide(tree, *file, change),
        TreeChange::CreateSession(create) => session::create(tree, create),
        TreeChange::AppendSession(append) => session::append(tree, append),
        TreeChange::FinishSession(finish) => finish::finish_session(tree, finish),
        TreeChange::AbortSession { session } => session::abort(tree, *session),
        TreeChange::CreateUpload(create) => session::create_upload(tree, create),
        TreeChange::CompleteUpload(complete) => finish::complete_upload(tree, complete),
        TreeChange::CreateLink { link } => link::create(tree, link),
        TreeChange::UpdateLink { link, update } => link::update(tree, *link, update),
        TreeChange::RemoveLink { link } => link::remove(tree, *link),
        TreeChange::CountDownload { link } => link::count_download(tree, *link),
        TreeChange::TrimFeed { before_ms, limit } => feed::trim(tree, *before_ms, *limit),
        TreeChange::Delete { at, expected_rev, brake } => brake::delete(tree, at, *expected_rev, *brake),
        TreeChange::ReleaseDevice { device, allowed_until_ms } => brake::release(tree, device, *allowed_until_ms),
        TreeChange::Rewind(rewind) => rewind::rewind(tree, rewind),
        TreeChange::BeginCopy { from, to, rename } => copy::begin_copy(tree, *from, to, rename.as_ref()),
        TreeChange::FillCopy { copy, entries } => copy::fill_copy(tree, *copy, entries),
        TreeChange::LinkCopy { copy } => copy::link_copy(tree, *copy),
        TreeChange::DropCopy { copy, limit } => copy::drop_copy(tree, *copy, *limit),
        TreeChange::Transfer { run, step } => transfer::step(tree, *run, step),
        TreeChange::MoveAcross { id, step } => moves::step(tree, *id, step),
        TreeChange::NoteTwins(note) => twins::note(tree, note),
        TreeChange::LeaveMark { by, mark } => twins::leave_mark(tree, by, *mark),
        TreeChange::DeclareSession { session, bytes } => session::declare(tree, *session, *bytes),
        TreeChange::SetMember { folder, user, role } => member::set(tree, *folder, *user, *role),
        TreeChange::RemoveMember { folder, user } => member::remove(tree, *folder, *user),
        TreeChange::StepDown { user, role, successor } => member::step_down(tree, *user, *role, *successor),
        TreeChange::SetDav { entry, next } => dav::set(tree, *entry, next),
    }
}
