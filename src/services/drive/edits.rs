//! Saves from a program that holds a file open for a long time and cannot merge other people's changes, such as an
//! office editor.
//!
//! Invariant: a save replaces only the revision that the program has seen. Every other save is kept as a conflicted
//! copy.

use onggi_cluster::metadata::outcome::{EntryChanged, Refusal};
use onggi_cluster::metadata::tree::command::{At, WriteMode};
use onggi_cluster::metadata::tree::{RevisionRecord, TreePath};

use super::DriveService;
use super::actor::{Actor, RenameReason};
use super::attributes::Attributes;
use super::entries::Entry;
use super::links::Membership;
use super::name;
use super::new_file::{FileClaims, FileTarget};
use super::session::Pieces;
use crate::Principal;
use crate::error::{Error, Result};

/// The number of conflicted copies that are searched for the program's own copy.
const COPIES_MAX: u32 = 20;
/// A revision number that no file has, so an update of this revision never changes an existing file.
const NO_REVISION: u64 = u64::MAX;

impl DriveService {
    pub async fn may_edit(&self, actor: &Actor) -> Result<bool> {
        self.read_within(actor, |_, scope| Ok(scope.can_edit())).await
    }

    /// Stores new contents of `file`, or of the conflicted copy that an earlier save made. `user` is the person who
    /// saves.
    pub async fn save_edit(
        &self,
        (user, actor): (&Principal, &Actor),
        file: &Entry,
        was_seen: impl Fn(&RevisionRecord) -> bool,
        (claims, pieces): (FileClaims, Pieces),
    ) -> Result<EntryChanged> {
        let head = &file.record.file().ok_or(Error::Refused(Refusal::NotAFile))?.head;
        let is_single_file_share = actor.member.is_some()
            && matches!(self.membership(actor).await?, Membership::Active { top, .. } if !top.record.is_folder());
        let path = name::tree_path(&file.path)?;
        let target = |path, rev, autorename| FileTarget {
            path,
            revises: None,
            mode: WriteMode::Update { rev },
            autorename,
            client_modified_ms: None,
            media_type: head.headers.content_type.clone(),
            attributes: Attributes::default(),
        };
        if was_seen(head) {
            return self.put_file(actor, target(path, head.rev, !is_single_file_share), claims, pieces).await;
        }
        // A member of a single shared file cannot create a file beside it, so the copy goes to their own drive.
        let actor = if is_single_file_share { &Actor::new(user.clone(), actor.device.clone()) } else { actor };
        let (path, rev) = self.find_seen_copy(actor, &path, was_seen).await?.unwrap_or((path, NO_REVISION));
        self.put_file(actor, target(path, rev, true), claims, pieces).await
    }

    /// Finds the file whose head revision the program has seen, among `path` and the names that its conflicted copies
    /// get today.
    async fn find_seen_copy(
        &self,
        actor: &Actor,
        path: &TreePath,
        was_seen: impl Fn(&RevisionRecord) -> bool,
    ) -> Result<Option<(TreePath, u64)>> {
        let (Some(rename), Some((own_name, folder))) =
            (actor.auto_rename(path, RenameReason::Conflict, false), path.split_last())
        else {
            return Ok(None);
        };
        let names = [own_name.clone()].into_iter().chain((1..=COPIES_MAX).map(|number| rename.name(number)));
        let paths: Vec<TreePath> = names.map(|name| [folder, &[name]].concat()).collect();
        let found = self.read_within(actor, move |view, scope| {
            let mut heads = Vec::new();
            for path in &paths {
                let entry = scope.find(view, &At::Path(path.clone()))?;
                heads.extend(entry.and_then(|entry| Some((path.clone(), entry.record.file()?.head.clone()))));
            }
            Ok(heads)
        });
        Ok(found.await?.into_iter().find(|(_, head)| was_seen(head)).map(|(path, head)| (path, head.rev)))
    }
}
