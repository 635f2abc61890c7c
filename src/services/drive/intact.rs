//! Checks that the bytes of a revision are still there, before a copy of them is discarded or not asked for. In doubt they
//! count as lost, because storing them again costs less than dropping their last copy.

use std::time::Duration;

use futures::TryStreamExt;
use onggi_cluster::losses::{ContentState, LocalBlobs};
use onggi_cluster::metadata::object::Content;
use onggi_cluster::metadata::tree::RevisionRecord;
use onggi_cluster::metadata::view::MetadataView;
use tokio::time::timeout;

use crate::drive::DriveService;
use crate::drive::actor::Actor;
use crate::drive::revisions::stored_content;
use crate::error::{BoxError, Error};

/// The longest time for asking the disks, and again for reading. The answer to an upload waits for both.
const CHECK_TIME_MAX: Duration = Duration::from_secs(5);

impl DriveService {
    /// Returns whether the disks confirm that they have the bytes of a revision that the actor has found. They only know of
    /// damage that was discovered since their start.
    pub async fn is_intact(&self, actor: &Actor, revision: &RevisionRecord) -> bool {
        if is_in_metadata(revision) {
            return true;
        }
        let owner = actor.principal.owner_key();
        let content = revision.content.clone();
        let bytes = revision.bytes;
        let ask = async {
            let read = move |view: &dyn MetadataView| LocalBlobs::read(view, owner, &content, bytes);
            let blobs = self.metadata.read_owner(owner, read).await?;
            Ok::<_, Error>(self.losses.states_of(&[&blobs]).await? == [ContentState::Intact])
        };
        matches!(timeout(CHECK_TIME_MAX, Box::pin(ask)).await, Ok(Ok(true)))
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

fn is_in_metadata(revision: &RevisionRecord) -> bool {
    matches!(revision.content, Content::Empty | Content::Inline { .. })
}
