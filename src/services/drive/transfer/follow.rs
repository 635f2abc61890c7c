//! Finds where an entry went when its folder was given away, so that a sync client can continue there
//! (docs/internals/transfer.md).
//!
//! Invariant: the result gives no access. The caller must check that the user may see the entry at its new place.

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::account;
use onggi_cluster::metadata::key::TreeSpace;
use onggi_cluster::metadata::transfer::{self, TransferEnd, TransferRecord, TransferState};
use onggi_cluster::metadata::tree::query::DEPTH_MAX;
use onggi_cluster::metadata::tree::{self, PlaceRecord, VacatedRecord};
use onggi_cluster::metadata::view::{MetadataView, record};

use crate::drive::name;
use crate::drive::transfer::{DEVICE, TransferService, actor_of};
use crate::error::Result;

/// The most transfers in a row that are followed.
const HOPS_MAX: usize = 8;

/// An entry on the way from the folder that was given away down to the entry that is followed.
struct Original {
    /// The folded name.
    key: String,
    created_ms: u64,
}

impl TransferService {
    /// Returns the present owner and id of an entry that has left the drive of `owner` by a transfer.
    pub async fn follow(&self, mut owner: UserId, mut entry: EntryId) -> Result<Option<(UserId, EntryId)>> {
        let mut jobs = self.drive.metadata.read_system(transfer::transfers).await?;
        // A transfer ends a moment after its source has gone to the trash.
        jobs.retain(|job| matches!(job.state, TransferState::Switching | TransferState::Ended(TransferEnd::Done)));
        let mut followed = None;
        for _ in 0..HOPS_MAX {
            let mut next = None;
            for job in jobs.iter().rev() {
                if job.from == owner && next.is_none() {
                    next = self.copy_of(job, entry).await?.map(|copy| (job.to, copy));
                }
            }
            let Some(next) = next else { break };
            (owner, entry) = next;
            followed = Some(next);
        }
        Ok(followed)
    }

    /// Returns whether an entry is not even in the trash any more, or its drive was deleted.
    pub async fn is_purged(&self, owner: UserId, entry: EntryId) -> Result<bool> {
        let found = self.read_drive_of(owner, move |view, tree| tree::query::find_anywhere(view, tree, entry)).await?;
        Ok(found.flatten().is_none())
    }

    /// Returns the copy of an entry that has left with this transfer, and has not been restored since.
    async fn copy_of(&self, job: &TransferRecord, entry: EntryId) -> Result<Option<EntryId>> {
        let Some(copy) = job.copy else { return Ok(None) };
        let folder = job.folder;
        let path = self.read_drive_of(job.from, move |view, tree| {
            if is_restored(view, tree, folder)? { Ok(None) } else { originals_below(view, tree, folder, entry) }
        });
        // After the giver was deleted, only the folder itself is known.
        let Some(path) = path.await?.unwrap_or_else(|| (entry == folder).then(Vec::new)) else { return Ok(None) };
        let found = self.read_drive_of(job.to, move |view, tree| {
            let mut entry = copy;
            for original in &path {
                let Some(child) = arrived_in(view, tree, entry, original)? else { return Ok(None) };
                entry = child;
            }
            Ok(Some(entry))
        });
        // The recipient may have passed the folder on, and been deleted.
        Ok(found.await?.unwrap_or_else(|| (entry == folder).then_some(copy)))
    }

    /// Reads a user's drive. Returns `None` if the user or the drive was deleted.
    async fn read_drive_of<T, Q>(&self, user: UserId, query: Q) -> Result<Option<T>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, TreeSpace) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        let found = self.drive.metadata.read_system(move |view| account::query::user(view, user)).await?;
        let Some(found) = found else { return Ok(None) };
        self.drive.read_existing(&actor_of(found), query).await
    }
}

/// Returns the entries that lead from a folder to an entry in it. The folder may be in the trash.
fn originals_below(
    view: &dyn MetadataView,
    space: TreeSpace,
    folder: EntryId,
    mut entry: EntryId,
) -> onggi_cluster::Result<Option<Vec<Original>>> {
    let mut path = Vec::new();
    while entry != folder {
        match tree::query::find_anywhere(view, space, entry)? {
            Some((found, PlaceRecord::Live { parent, name: stored })) if path.len() <= DEPTH_MAX => {
                path.push(Original { key: name::folded(&stored.name), created_ms: found.created_ms });
                entry = parent;
            }
            _ => return Ok(None),
        }
    }
    path.reverse();
    Ok(Some(path))
}

/// Returns the copy of an entry that arrived in `folder`. The new owner may have moved it since, and given its name to
/// another entry. A copy has the time of creation of its original.
fn arrived_in(
    view: &dyn MetadataView,
    space: TreeSpace,
    folder: EntryId,
    original: &Original,
) -> onggi_cluster::Result<Option<EntryId>> {
    let occupant = tree::query::occupant(view, space, folder, &original.key)?;
    let Some(vacated) = record::<VacatedRecord>(view, &space.vacated(folder, &original.key))? else {
        return Ok(occupant);
    };
    for entry in [vacated.entry].into_iter().chain(occupant) {
        let found = tree::query::find_anywhere(view, space, entry)?;
        if found.is_some_and(|(found, _)| found.created_ms == original.created_ms) {
            return Ok(Some(entry));
        }
    }
    Ok(None)
}

/// Returns whether the original of a transfer has left the trash since, even if it was deleted again. The original and
/// its copy are two different folders from then on.
fn is_restored(view: &dyn MetadataView, space: TreeSpace, folder: EntryId) -> onggi_cluster::Result<bool> {
    Ok(match tree::query::find_anywhere(view, space, folder)? {
        Some((_, PlaceRecord::Trashed { seq })) => {
            tree::query::trash_item(view, space, seq)?.is_some_and(|item| item.by.device != DEVICE)
        }
        Some((_, PlaceRecord::Live { .. })) => true,
        None => false,
    })
}
