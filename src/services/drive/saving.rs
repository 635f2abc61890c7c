//! Supports programs that save through a temporary name: moves and copies over a file, modification times that are set
//! afterwards, and the steps that the editor of a single shared file takes (docs/internals/file-tree.md). The cluster's
//! `apply` decides what counts as a save.

use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::field::Field;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::EntryName;
use onggi_cluster::metadata::tree::command::{At, SaveFile, TreeChange};
use onggi_cluster::metadata::tree::dav::DavProperty;
use onggi_cluster::metadata::tree::helper_files::{SAVING_FOLDER, is_draft_of, is_helper, is_random};

use crate::drive::DriveService;
use crate::drive::activity::{ActivityItem, ActivityPage};
use crate::drive::actor::Actor;
use crate::drive::entries::Entry;
use crate::drive::feed::Item;
use crate::drive::shares::SharedWithMe;
use crate::error::{Error, Result};
use crate::fresh;

/// The longest pause between two steps of a save.
const PAUSE_MS_MAX: u64 = 60_000;
/// The number of recent changes that are searched for a temporary file.
const RECENT: usize = 8;
/// The name of the property, on the editor's root folder, that marks a shared file as hidden. Clients can neither set
/// nor see it.
const HIDDEN: (&str, &str) = ("DAV:", "hidden-share");
const HIDDEN_MAX: usize = 8;
const ATTEMPTS_MAX: usize = 20;

impl DriveService {
    /// Tries to commit a move or copy as a save. Returns `None` if it does not count as one; nothing has changed then.
    pub async fn save_file(&self, actor: &Actor, save: SaveFile) -> Result<Option<Entry>> {
        let change = TreeChange::Save(save);
        if self.metadata.level() < change.needed_level() {
            return Ok(None);
        }
        match self.change_entry(actor, change).await {
            Err(Error::Refused(Refusal::PreconditionFailed)) => Ok(None),
            saved => Ok(Some(saved?.into())),
        }
    }

    /// Returns whether all nodes run a release that can set a file's modification time.
    pub fn can_set_modified(&self) -> bool {
        self.metadata.level() >= TreeChange::SET_MODIFIED_LEVEL
    }

    /// Sets the date of the revision that was seen, even if the file has a newer one by now.
    pub async fn set_modified(
        &self,
        actor: &Actor,
        seen: &Entry,
        client_modified_ms: u64,
        may_end_upload: bool,
    ) -> Result<()> {
        let rev = seen.record.file().ok_or(Error::Refused(Refusal::NotAFile))?.head.rev;
        let change = TreeChange::SetModified { entry: seen.record.id, rev, client_modified_ms, may_end_upload };
        match self.change_entry(actor, change).await {
            // Another request has set the date meanwhile, and counts as the later one.
            Err(Error::Refused(Refusal::NoSuchRevision)) => Ok(()),
            set => set.map(drop),
        }
    }

    /// Returns whether the device has just written a temporary file with the next contents of `file` to the user's own
    /// drive.
    pub async fn has_draft_of(&self, user: &Actor, file: &str) -> Result<bool> {
        let page = ActivityPage { before: None, files_only: true, limit: RECENT };
        let (recent, _) = self.activity(user, At::Entry(EntryId::ROOT), page).await?;
        let is_draft = |event: &ActivityItem| {
            let Item::Entry(entry) = &event.item else { return false };
            let mut names = entry.path.rsplit('/');
            let name = names.next().unwrap_or("");
            let folder = names.next().unwrap_or("");
            // These files exist beside a file whenever it is open, so they are not drafts.
            let is_companion_file = ["._", ".DS_Store", "~$", ".~lock."].iter().any(|prefix| name.starts_with(prefix));
            let is_in_helper = is_helper(folder) && !folder.starts_with(SAVING_FOLDER);
            (is_draft_of(name, file) || is_in_helper || folder.starts_with(SAVING_FOLDER) && is_random(name, file))
                && !is_companion_file
                && event.author == Some(user.author())
                && event.time_ms + PAUSE_MS_MAX >= fresh::unix_ms()
        };
        Ok(recent.iter().any(is_draft))
    }

    /// Hides a shared file from the device until it gets a new revision, or the save has paused for too long.
    pub async fn hide_share(&self, user: &Actor, shared: &SharedWithMe) -> Result<()> {
        let content = format!("{} {}", fresh::unix_ms() + PAUSE_MS_MAX, share_state(user, shared));
        for _ in 0..ATTEMPTS_MAX {
            let mut record = self.dav(user, EntryId::ROOT).await?;
            let (marks, others): (Vec<_>, Vec<_>) = record.properties.into_iter().partition(is_hidden_mark);
            record.properties = others;
            let new = DavProperty { namespace: HIDDEN.0.into(), name: HIDDEN.1.into(), content: content.clone() };
            let unexpired = marks.into_iter().filter(|mark| hidden_state(mark).is_some());
            record.properties.extend([new].into_iter().chain(unexpired).take(HIDDEN_MAX));
            if self.set_dav(user, EntryId::ROOT, record).await? {
                return Ok(());
            }
        }
        Err(Error::Vanished)
    }

    /// Returns for each share whether it is hidden from the device.
    pub async fn hidden_shares(&self, user: &Actor, shares: &[SharedWithMe]) -> Result<Vec<bool>> {
        if shares.iter().all(|shared| shared.top.record.is_folder()) {
            return Ok(vec![false; shares.len()]);
        }
        let record = self.dav(user, EntryId::ROOT).await?;
        let hidden: Vec<&str> =
            record.properties.iter().filter(|property| is_hidden_mark(property)).filter_map(hidden_state).collect();
        Ok(shares.iter().map(|shared| hidden.contains(&share_state(user, shared).as_str())).collect())
    }

    /// Deletes a folder of temporary files if it is empty. If it is not, or if the deletion fails, the next save
    /// deletes it.
    pub async fn remove_empty_draft_folder(&self, user: &Actor, folder: &EntryName) {
        let Ok(entry) = self.entry(user, At::Path(vec![folder.clone()])).await else { return };
        if let Some(empty) = entry.record.folder().filter(|folder| folder.totals.files + folder.totals.folders == 0)
            && let Err(error) = self.trash_entry(user, At::Entry(entry.record.id), Some(empty.subtree_seq)).await
        {
            tracing::debug!(%error, "an empty folder of temporary files stays");
        }
    }
}

fn share_state(user: &Actor, shared: &SharedWithMe) -> String {
    let rev = shared.top.record.file().map_or(0, |file| file.head.rev);
    format!("{} {} {rev} {}", shared.root.owner.0, shared.root.folder.0, user.device)
}

fn is_hidden_mark(property: &DavProperty) -> bool {
    (property.namespace.as_str(), property.name.as_str()) == HIDDEN
}

/// Returns the state in which a file is hidden, unless the mark has expired.
fn hidden_state(mark: &DavProperty) -> Option<&str> {
    let (until_ms, state) = mark.content.split_once(' ')?;
    (until_ms.parse::<u64>().ok()? > fresh::unix_ms()).then_some(state)
}
