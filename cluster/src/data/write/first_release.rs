//! For tests: writes a body as release 0.1.0 did, to the replicas of its owner's group and without a volume.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;

use crate::data::DataClient;
use crate::data::blob_changes::BlobLayout;
use crate::data::write::replica::{Chunk, Replica};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, NodeId, OwnerKey};
use crate::metadata::object::command::NewContent;

/// A replica that takes longer for one chunk, or for the sync, is left out.
const STEP_TIME_MAX: Duration = Duration::from_secs(5);

impl DataClient {
    pub(crate) async fn write_like_first_release(&self, owner: OwnerKey, body: Bytes) -> Result<NewContent> {
        let inner = &self.inner;
        let blob = BlobId::new(owner, inner.environment.clock.unix_ms(), inner.environment.random.next_u64());
        if body.len() <= inner.options.inline_bytes_max as usize {
            return Ok(NewContent::inline(blob, body));
        }
        let _protection = inner.open_blobs.register(blob);
        let layout = BlobLayout::for_body(blob, body.len() as u64, inner.options.chunk_bytes);
        let set = inner.destination.replicas.borrow().set_for_blob(blob)?;
        let nodes: Vec<NodeId> = set.members().map(|member| member.node).collect();
        let writes = nodes.iter().map(|node| write_copy(inner.destination.replica(*node), layout, body.clone()));
        let results = join_all(writes).await;
        let synced_on: Vec<NodeId> =
            nodes.into_iter().zip(results).filter_map(|(node, done)| done.map(|()| node)).collect();
        if set.holders.iter().filter(|node| synced_on.contains(node)).count() < set.write_quorum() {
            return Err(Error::new(ErrorKind::Unavailable, "too few replicas have stored the body"));
        }
        Ok(NewContent::blob(blob, layout.bytes, layout.chunk_bytes, synced_on))
    }
}

/// Returns `None` if the replica has not stored the body durably.
async fn write_copy(replica: Replica, layout: BlobLayout, mut body: Bytes) -> Option<()> {
    if !replica.is_up() {
        return None;
    }
    let mut appended = Vec::new();
    for number in 0..layout.chunks() {
        let payload = body.split_to(layout.bytes_of_chunk(number) as usize);
        let append = replica.clone().append(Chunk::new(layout.blob.chunk(number), vec![payload]));
        appended.extend(tokio::time::timeout(STEP_TIME_MAX, append).await.ok()?.ok()?);
    }
    tokio::time::timeout(STEP_TIME_MAX, replica.sync(layout, appended)).await.ok()?.ok()
}
