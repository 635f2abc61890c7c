//! Copies a folder that has more entries than one command can copy, in steps. The original is read from one snapshot,
//! and a copy that cannot be finished is removed. The cluster's `apply` performs each step, and the tree job removes the
//! copy if this node crashes.

use onggi_cluster::HeldView;
use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::key::TreeSpace;
use onggi_cluster::metadata::outcome::{Outcome, Refusal};
use onggi_cluster::metadata::tree::command::{At, AutoRename, TreeChange};
use onggi_cluster::metadata::tree::query::OriginalsPage;
use onggi_cluster::metadata::tree::{self, CopyRecord, TreePath};
use onggi_cluster::metadata::view::MetadataView;

use crate::drive::DriveService;
use crate::drive::actor::Actor;
use crate::drive::entries::Entry;
use crate::drive::feed::tree_version;
use crate::error::{Error, Result};

/// The number of entries that one command copies; `STEP_ROWS` is the number of rows that one command removes. Each
/// command takes some ten milliseconds, so that other commands can run in between.
const STEP_ENTRIES: usize = 1000;

const STEP_ROWS: u32 = 1000;

/// The most copies that are read to report their progress.
const COPIES_MAX: usize = 1000;

/// A copy that has made no step for this long counts as abandoned.
const STEP_MS_MAX: u64 = 60_000;

/// The folder that is copied, in a snapshot.
struct Original {
    moment: HeldView,
    tree: TreeSpace,
    folder: EntryId,
}

impl DriveService {
    /// Returns the copies of large folders that any node is making.
    pub async fn copies_in_progress(&self, actor: &Actor) -> Result<Vec<CopyRecord>> {
        let mut copies = self.read(actor, |view, tree| tree::query::copies(view, tree, None, COPIES_MAX)).await?;
        let since_ms = self.metadata.earliest_ms().saturating_sub(STEP_MS_MAX);
        copies.retain(|copy| copy.arrival.is_none() && !copy.purging && copy.changed_ms >= since_ms);
        Ok(copies)
    }

    pub(super) async fn copy_in_steps(
        &self,
        actor: &Actor,
        from: At,
        to: TreePath,
        rename: Option<AutoRename>,
    ) -> Result<Entry> {
        let tree = self.read(actor, |_, tree| Ok(tree)).await?;
        let moment = self.metadata.snapshot(actor.principal.owner_key()).await?;
        let mut moment = moment.with_version(move |view| tree_version(view, tree));
        let found = moment.read(move |view| tree::query::find(view, tree, &from)).await?;
        let folder = found.ok_or(Error::Refused(Refusal::NoSuchEntry))?.record.id;
        let mut original = Original { moment, tree, folder };
        let copy = match self.change(actor, TreeChange::BeginCopy { from: folder, to, rename }).await? {
            Outcome::CopyBegun { copy } => copy,
            outcome => return Err(Error::unexpected(outcome)),
        };
        let copied = self.fill_and_link(actor, &mut original, copy).await;
        if copied.is_err()
            && let Err(error) = drop_hidden_copy(copy, |step| self.change(actor, step)).await
        {
            tracing::info!(%error, copy = copy.0, "an incomplete copy of a folder is removed later");
        }
        copied
    }

    async fn fill_and_link(&self, actor: &Actor, original: &mut Original, copy: EntryId) -> Result<Entry> {
        let tree = original.tree;
        let folder = original.folder;
        let mut after = None;
        loop {
            let read = move |view: &dyn MetadataView| tree::query::originals(view, tree, folder, after, STEP_ENTRIES);
            let OriginalsPage { entries, next } = original.moment.read(read).await?;
            self.change(actor, TreeChange::FillCopy { copy, entries }).await?;
            after = next;
            if after.is_none() {
                return self.change_entry(actor, TreeChange::LinkCopy { copy }).await.map(Entry::from);
            }
        }
    }
}

/// Removes a copy that was never linked, in steps. `commit` commits one step to the copy's tree.
pub(crate) async fn drop_hidden_copy<F>(copy: EntryId, commit: impl Fn(TreeChange) -> F) -> Result<()>
where
    F: Future<Output = Result<Outcome>>,
{
    loop {
        match commit(TreeChange::DropCopy { copy, limit: STEP_ROWS }).await {
            Ok(Outcome::Purged { more: true }) => {}
            // `NoSuchCopy` may mean that the copy was linked and only the response was lost.
            Ok(Outcome::Purged { more: false }) | Err(Error::Refused(Refusal::NoSuchCopy)) => return Ok(()),
            Ok(outcome) => return Err(Error::unexpected(outcome)),
            Err(error) => return Err(error),
        }
    }
}
