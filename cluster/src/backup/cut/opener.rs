//! Opens a view of each of a user's groups, once for each attempt at a cut. It decides which groups a partial cut leaves out.

use futures::future::{join_all, try_join_all};

use crate::backup::cut::{Conflict, Extent, Facts, GroupView};
use crate::client::MetadataClient;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{OwnerKey, UserId};
use crate::metadata::membership::RangeRecord;

pub(super) struct Opener<'a> {
    metadata: &'a MetadataClient,
    user: UserId,
    extent: Extent,
    /// The keys that a partial cut leaves out. Only the first attempt waits for their groups.
    unreadable: Vec<RangeRecord>,
}

impl<'a> Opener<'a> {
    pub(super) fn new(metadata: &'a MetadataClient, user: UserId, extent: Extent) -> Self {
        Self { metadata, user, extent, unreadable: Vec::new() }
    }

    /// Returns `None` if the user has got a key or lost a divided bucket meanwhile.
    pub(super) async fn open_views(&mut self) -> Result<Option<(Vec<GroupView>, Facts)>> {
        let metadata = self.metadata;
        let keys = metadata.keys_of(self.user).await?;
        let mut views = self.open_groups(keys).await?;
        let reads: Vec<_> = views.iter_mut().map(GroupView::facts).collect();
        let mut facts = Facts::default();
        for in_group in try_join_all(reads).await? {
            facts.extend(in_group);
        }
        if metadata.keys_of(self.user).await? != keys {
            return Ok(None);
        }
        // A key is assigned before the first message to it. So a recovery has lost this one, and no view has its range.
        if self.extent == Extent::Whole && facts.links.keys().any(|(_, peer)| !keys.contains(*peer)) {
            return Err(metadata.report_contradiction().await);
        }
        // Ranges are dropped after their home, and without a message. So no view lacks a range of a home that still
        // exists.
        for home in facts.divided_homes() {
            if metadata.bucket_record(home).await?.is_none() {
                return Ok(None);
            }
        }
        Ok(Some((views, facts)))
    }

    async fn open_groups(&mut self, keys: RangeRecord) -> Result<Vec<GroupView>> {
        let mut parts = self.metadata.parts(keys);
        parts.retain(|part| !self.is_unreadable(part.first));
        let openings: Vec<_> = parts.iter().map(|part| GroupView::open(self.metadata, *part)).collect();
        if self.extent == Extent::Whole {
            return try_join_all(openings).await;
        }
        let opened = join_all(openings).await;
        let mut views = Vec::new();
        for (part, view) in parts.into_iter().zip(opened) {
            match view {
                Ok(view) => views.push(view),
                Err(error) => {
                    tracing::warn!(user = self.user.0, %error, "a partial backup leaves out a group");
                    self.unreadable.push(part);
                }
            }
        }
        if views.is_empty() {
            // Another kind would make the client wait and try again, which it has done already.
            return Err(Error::new(ErrorKind::Conflict, "no group of the user can be read"));
        }
        Ok(views)
    }

    fn is_unreadable(&self, key: OwnerKey) -> bool {
        self.unreadable.iter().any(|part| part.contains(key))
    }

    pub(super) fn lacks_a_side_of(&self, conflict: &Conflict) -> bool {
        match *conflict {
            Conflict::Messages { direction: (from, to), .. } | Conflict::LostParcels { direction: (from, to), .. } => {
                self.is_unreadable(from) || self.is_unreadable(to)
            }
            Conflict::Settings { .. } => false,
        }
    }
}
