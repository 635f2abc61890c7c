//! Checks the stored blobs after all faults have ended. Every node must have, complete and durable, the referenced
//! blobs of the volumes that it holds, and the blobs that are stored with a group of which it has a replica. After the
//! grace period it must have nothing else.

use std::collections::BTreeMap;

use super::stored_records::records_of;
use crate::cluster::replica_map;
use crate::data::{BlobLayout, ReplicaSet, Walk};
use crate::id::{BlobId, GroupId, NodeId};
use crate::metadata::contents::ReferencingRecord;
use crate::metadata::object::{Compression, Content};
use crate::metadata::tier::TierId;
use crate::simulation::node::Up;
use crate::simulation::world::World;

type Blobs = BTreeMap<BlobId, BlobLayout>;

/// Returns the blobs on disks that this node's records of a group reference. Returns `None` if the records cannot be
/// read at the moment, or do not match the map.
pub fn referenced_in(up: &Up, group: GroupId) -> Option<Blobs> {
    let view = up.cluster.groups().find(group)?.local_view().ok()?;
    let owners: Vec<_> = up.cluster.placement().map.ranges_of(group).collect();
    let mut walk = Walk::new(view, &owners);
    let mut referenced = BTreeMap::new();
    while let Some(page) = walk.next_page().ok()? {
        referenced
            .extend(page.into_iter().filter(|layout| is_on_disks(layout.blob)).map(|layout| (layout.blob, layout)));
    }
    Some(referenced)
}

/// `tiered_bytes` checks the other blobs.
fn is_on_disks(blob: BlobId) -> bool {
    TierId::from_remote_blob(blob).is_none()
}

/// Returns the blobs on disks that the messages between key ranges reference, in this node's records of a group.
pub fn carried_in(up: &Up, group: GroupId) -> Option<Blobs> {
    let records = records_of(up, group)?;
    let mut carried = BTreeMap::new();
    for (key, value) in records.iter() {
        let mut record = ReferencingRecord::read(key, value).expect("decodes");
        let Some(message @ ReferencingRecord::Message(_)) = &mut record else { continue };
        for (content, bytes) in message.contents() {
            if let Content::Blob { blob, chunk_bytes, compression, .. } = *content
                && is_on_disks(blob)
            {
                let body_bytes = Compression::body_bytes(compression, bytes);
                carried.insert(blob, BlobLayout::for_body(blob, body_bytes, chunk_bytes));
            }
        }
    }
    Some(carried)
}

/// Returns the layout of the copy or shard of a blob that a member of `set` stores under the ID `part`.
pub fn part_of(set: &ReplicaSet, layout: BlobLayout, part: BlobId) -> BlobLayout {
    let last = layout.chunks() - 1;
    let chunk_bytes = set.part_bytes(layout.chunk_bytes);
    let last_bytes = set.part_bytes(layout.bytes_of_chunk(last));
    BlobLayout { blob: part, bytes: u64::from(last) * u64::from(chunk_bytes) + u64::from(last_bytes), chunk_bytes }
}

/// Returns a description of a blob that is missing or should have been removed, or `None` if all blobs are where they
/// belong or no node is up.
pub async fn unsettled(world: &World) -> Option<String> {
    let up = world.up();
    let (_, first) = up.first()?;
    let placement = first.cluster.placement();
    if let Some(moving) = placement.volumes.values().find(|volume| !volume.is_settled()) {
        return Some(format!("a volume is moving: {moving:?}"));
    }
    let map = replica_map(&placement);
    let mut expected: BTreeMap<NodeId, Blobs> = BTreeMap::new();
    for (_, up) in &up {
        for group in up.cluster.groups().all() {
            let Some(group_blobs) = referenced_in(up, group.id()) else {
                return Some("a snapshot is being installed, or a group is being split".into());
            };
            for (blob, layout) in group_blobs {
                let parts: Vec<(NodeId, BlobLayout)> = match map.volume_of(blob) {
                    Some(_) => {
                        let set = map.set_for_blob(blob).expect("is known");
                        set.members().map(|member| (member.node, part_of(&set, layout, member.part_of(blob)))).collect()
                    }
                    None => {
                        let voters = placement.voters(placement.group_of(blob.owner()));
                        voters.iter().map(|voter| (*voter, layout)).collect()
                    }
                };
                for (node, part) in parts {
                    expected.entry(node).or_default().insert(part.blob, part);
                }
            }
        }
    }
    for (id, up) in &up {
        let referenced = expected.remove(id).unwrap_or_default();
        let chunks = up.cluster.engine().chunk_store();
        for layout in referenced.values() {
            let stored = chunks.chunks_of(vec![layout.blob]).await.expect("looks").remove(0);
            if !layout.missing(&stored).is_empty() {
                return Some(format!("node {} lacks chunks of {layout:?}", id.0));
            }
        }
        let stored = chunks.blobs(None, usize::MAX).await.expect("looks");
        if let Some((orphan, _)) = stored.iter().find(|(blob, _)| !referenced.contains_key(blob)) {
            return Some(format!("nothing references {orphan:?} on node {}, or it belongs elsewhere", id.0));
        }
    }
    None
}
