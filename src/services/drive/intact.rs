//! Checks that the bytes of a revision are still there, before a copy of them is discarded or not asked for. In doubt they
//! count as lost, because storing them again costs less than dropping their last copy.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use onggi_cluster::id::EntryId;
use onggi_cluster::losses::{ContentState, LocalBlobs};
use onggi_cluster::metadata::object::Content;
use onggi_cluster::metadata::tree::{self, RevisionRecord};
use onggi_cluster::metadata::view::MetadataView;
use tokio::time::timeout;

use crate::drive::DriveService;
use crate::drive::actor::{Actor, TreeScope};
use crate::drive::revisions::stored_content;
use crate::error::{BoxError, Error, Result};

/// The longest time for asking the disks, and again for reading. The answer to an upload waits for both.
const CHECK_TIME_MAX: Duration = Duration::from_secs(5);

/// The most revisions of one request that are checked at once.
const CHECKS_MAX: usize = 16;

/// A revision of which a client has a copy.
#[derive(Clone, Copy, Debug)]
pub struct KnownRevision {
    pub entry: EntryId,
    pub rev: u64,
    /// A drive that has lost changes may have given the entry's id and the revision to other contents.
    pub content_hash: Option<[u8; 32]>,
}

impl DriveService {
    /// Returns the state of the contents of each revision, which may belong to a file in the trash. The state is `None` if
    /// there is no such revision. The contents of an older revision count as intact if the current one has them too.
    pub async fn revision_states(
        &self,
        actor: &Actor,
        revisions: Vec<KnownRevision>,
    ) -> Result<Vec<Option<ContentState>>> {
        let checks = revisions.into_iter().map(|known| self.revision_state(actor, known));
        stream::iter(checks).buffered(CHECKS_MAX).try_collect().await
    }

    async fn revision_state(&self, actor: &Actor, known: KnownRevision) -> Result<Option<ContentState>> {
        let find = move |view: &dyn MetadataView, scope: &TreeScope| with_same_head(view, scope, known);
        let copies = self.read_within(actor, find).await?;
        let mut best = None;
        for revision in &copies {
            let state = self.content_state(actor, revision).await;
            best = Some(best.map_or(state, |best| state.min(best)));
        }
        // The bytes are also missing if the revision has just been purged, or has moved to a tier.
        if best == Some(ContentState::Lost) && self.read_within(actor, find).await? != copies {
            return Ok(Some(ContentState::Unreachable));
        }
        Ok(best)
    }

    /// Returns whether the disks confirm that they have the bytes of a revision that the actor has found.
    pub async fn is_intact(&self, actor: &Actor, revision: &RevisionRecord) -> bool {
        self.content_state(actor, revision).await == ContentState::Intact
    }

    /// Asks the disks, which know only the damage that they have discovered.
    async fn content_state(&self, actor: &Actor, revision: &RevisionRecord) -> ContentState {
        if is_in_metadata(revision) {
            return ContentState::Intact;
        }
        let owner = actor.principal.owner_key();
        let content = revision.content.clone();
        let bytes = revision.bytes;
        let ask = async {
            let read = move |view: &dyn MetadataView| LocalBlobs::read(view, owner, &content, bytes);
            let blobs = self.metadata.read_owner(owner, read).await?;
            Ok::<_, Error>(self.losses.states_of(&[&blobs]).await?.pop())
        };
        match timeout(CHECK_TIME_MAX, Box::pin(ask)).await {
            Ok(Ok(Some(state))) => state,
            _ => ContentState::Unreachable,
        }
    }

    /// Like `is_intact`, and it also reads as much of the revision as the time allows, to find damage.
    pub(super) async fn is_readable(&self, actor: &Actor, revision: &RevisionRecord) -> bool {
        if is_in_metadata(revision) {
            return true;
        }
        let owner = actor.principal.owner_key();
        let record = revision.clone();
        let read_all = async {
            let read = move |view: &dyn MetadataView| stored_content(view, owner, &record);
            let stored = self.metadata.read_owner(owner, read).await?;
            let pieces = self.content.read(&stored, 0..stored.bytes).await?.into_pieces();
            pieces.try_for_each(|_| std::future::ready(Ok::<_, BoxError>(()))).await
        };
        self.is_intact(actor, revision).await
            && !matches!(timeout(CHECK_TIME_MAX, Box::pin(read_all)).await, Ok(Err(_)))
    }
}

/// Returns a revision, and also the file's current revision if that is another one with the same contents.
fn with_same_head(
    view: &dyn MetadataView,
    scope: &TreeScope,
    KnownRevision { entry, rev, content_hash }: KnownRevision,
) -> onggi_cluster::Result<Vec<RevisionRecord>> {
    let Some(record) = scope.find_including_trash(view, entry)? else { return Ok(Vec::new()) };
    let Some(revision) = tree::query::revision(view, scope.tree, &record, rev)? else { return Ok(Vec::new()) };
    if revision.content_hash.zip(content_hash).is_some_and(|(stored, known)| stored != known) {
        return Ok(Vec::new());
    }
    let same_head = record
        .file()
        .map(|file| file.head.clone())
        .filter(|head| head.rev != rev && head.content_hash.is_some() && head.content_hash == revision.content_hash);
    Ok([revision].into_iter().chain(same_head).collect())
}

fn is_in_metadata(revision: &RevisionRecord) -> bool {
    matches!(revision.content, Content::Empty | Content::Inline { .. })
}
