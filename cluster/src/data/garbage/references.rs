//! Finds out which blobs are referenced by the record of a version, part or file. Only the owner's group knows that. A
//! node that has a blob may have no replica of the group, and then asks another node (`BLOB_REFERENCES`).
//!
//! Invariant: a blob is reported as unreferenced only if the *current* state of its owner's group has no reference to
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;

use crate::blocking;
use crate::data::group_state::{GroupState, GroupStates};
use crate::data::replica_map::ReplicaMapWatch;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, GroupId, NodeId};
use crate::metadata::bucket_range::recovery::RecoveryState;
use crate::metadata::field::{Field, Record};
use crate::metadata::key::GroupSpace;
use crate::metadata::membership::RangeRecord;
use crate::metadata::upload;
use crate::metadata::view::{self, MetadataView};
use crate::peer::{Caller, Handler, Method, Payload, Peers};

const CALL_LIMIT: Duration = Duration::from_secs(10);

/// Looks up which blobs are referenced. Cheap to clone.
#[derive(Clone)]
pub struct BlobReferences {
    node: NodeId,
    peers: Peers,
    replicas: ReplicaMapWatch,
    states: Arc<dyn GroupStates>,
}

/// What the groups of some blobs have answered. The blobs that are in neither set are referenced.
#[derive(Default)]
pub struct ReferenceLookup {
    pub unreferenced: BTreeSet<BlobId>,
    /// The blobs of the groups that did not answer.
    pub unknown: BTreeSet<BlobId>,
    /// The error of one of these groups.
    pub failure: Option<Error>,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("question for references to blobs")]
struct BlobReferencesRequest {
    group: GroupId,
    blobs: Vec<BlobId>,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("unreferenced blobs")]
struct BlobReferencesResponse {
    unreferenced: Vec<BlobId>,
}

impl BlobReferences {
    pub fn new(node: NodeId, peers: Peers, replicas: ReplicaMapWatch, states: Arc<dyn GroupStates>) -> Self {
        Self { node, peers, replicas, states }
    }

    /// Divides blobs by the group of their owner.
    pub fn by_group(&self, blobs: impl IntoIterator<Item = BlobId>) -> BTreeMap<GroupId, Vec<BlobId>> {
        let map = self.replicas.borrow();
        let mut groups: BTreeMap<GroupId, Vec<BlobId>> = BTreeMap::new();
        blobs.into_iter().for_each(|blob| groups.entry(map.group_of(blob.owner())).or_default().push(blob));
        groups
    }

    pub async fn is_referenced(&self, blob: BlobId) -> Result<bool> {
        let group = self.replicas.borrow().group_of(blob.owner());
        Ok(self.unreferenced(group, vec![blob]).await?.is_empty())
    }

    /// Like `unreferenced`, for blobs of any groups. A group that does not answer may be lost for good, so it must not
    /// hold up the work on the blobs of the others.
    pub async fn look_up(&self, blobs: Vec<BlobId>) -> ReferenceLookup {
        let mut lookup = ReferenceLookup::default();
        for (group, blobs) in self.by_group(blobs) {
            match self.unreferenced(group, blobs.clone()).await {
                Ok(unreferenced) => lookup.unreferenced.extend(unreferenced),
                Err(error) => {
                    tracing::debug!(group = group.0, %error, "cannot tell whether the blobs of a group are referenced");
                    lookup.unknown.extend(blobs);
                    lookup.failure = Some(error);
                }
            }
        }
        lookup
    }

    /// Like `look_up`, but the blobs of a group that does not answer count as referenced. Key ranges may have borrowed them.
    pub async fn known_unreferenced(&self, blobs: Vec<BlobId>) -> BTreeSet<BlobId> {
        self.look_up(blobs).await.unreferenced
    }

    /// Returns those of a group's blobs that nothing references. An error means that it cannot be known at the moment.
    pub async fn unreferenced(&self, group: GroupId, blobs: Vec<BlobId>) -> Result<Vec<BlobId>> {
        let set = self.replicas.borrow().set_for_group(group)?;
        let mut failure = Error::new(ErrorKind::Unavailable, format!("no replica of group {} is up", group.0));
        if set.contains(self.node) {
            match unreferenced_in_local_group(&*self.states, group, blobs.clone()).await {
                Ok(unreferenced) => return Ok(unreferenced),
                Err(error) => failure = error,
            }
        }
        let request = BlobReferencesRequest { group, blobs }.to_bytes();
        for voter in set.holders.iter().filter(|voter| **voter != self.node && self.peers.is_up(**voter)) {
            match self.peers.call(*voter, Method::BLOB_REFERENCES, vec![request.clone()], CALL_LIMIT).await {
                Ok(answer) => return Ok(BlobReferencesResponse::from_bytes(&answer)?.unreferenced),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Returns the handler for `BLOB_REFERENCES`.
    pub fn handler(&self) -> impl Handler {
        let states = self.states.clone();
        move |_from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let states = states.clone();
            Box::pin(async move {
                let BlobReferencesRequest { group, blobs } = BlobReferencesRequest::from_bytes(&request)?;
                Ok(vec![
                    BlobReferencesResponse { unreferenced: unreferenced_in_local_group(&*states, group, blobs).await? }
                        .to_bytes(),
                ])
            })
        }
    }
}

async fn unreferenced_in_local_group(
    states: &dyn GroupStates,
    group: GroupId,
    blobs: Vec<BlobId>,
) -> Result<Vec<BlobId>> {
    match states.current(group).await? {
        GroupState::Local(view) => without_reference(view, group, blobs).await,
        GroupState::Elsewhere => {
            Err(Error::new(ErrorKind::Unavailable, format!("group {} is on other disks", group.0)))
        }
    }
}

/// Returns the blobs that nothing in this state of their group references. Fails if an owner has moved to another
/// group.
pub async fn without_reference(
    view: Box<dyn MetadataView + Send>,
    group: GroupId,
    mut blobs: Vec<BlobId>,
) -> Result<Vec<BlobId>> {
    let look_up = move || {
        let range: Option<RangeRecord> = view::record(&*view, &GroupSpace(group).range())?;
        // Until the loans are counted after a recovery, another group may have borrowed any blob.
        let is_reconciling = RecoveryState::read(&*view, group)?.is_reconciling();
        let mut unreferenced = Vec::new();
        for blob in blobs.drain(..) {
            if range.is_some_and(|range| !range.contains(blob.owner())) {
                let context = format!("the owner of {blob:?} is not in group {} any more", group.0);
                return Err(Error::new(ErrorKind::Unavailable, context));
            }
            if !is_reconciling && !upload::query::blob_is_referenced(&*view, blob.whole())? {
                unreferenced.push(blob);
            }
        }
        Ok(unreferenced)
    };
    blocking::run_on_view("cannot look up references", look_up).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::OwnerKey;

    /// Different releases in one cluster must understand each other.
    #[test]
    fn bytes_of_version_1() {
        let blob = BlobId::new(OwnerKey(1), 2, 3);
        let request = BlobReferencesRequest { group: GroupId(5), blobs: vec![blob] };
        assert_eq!(request.to_bytes()[..3], [1, 5, 1]);
        assert_eq!((request.to_bytes().len(), &request.to_bytes()[3..]), (25, &blob.as_bytes()[..]));
        assert_eq!(BlobReferencesRequest::from_bytes(&request.to_bytes()).expect("reads"), request);
        let answer = BlobReferencesResponse { unreferenced: vec![blob, blob] };
        assert_eq!((answer.to_bytes()[..2].to_vec(), answer.to_bytes().len()), (vec![1, 2], 46));
        assert_eq!(BlobReferencesResponse::from_bytes(&answer.to_bytes()).expect("reads"), answer);
    }
}
