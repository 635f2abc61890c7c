//! Finds the ranges in which another node may have chunks that this one lacks, by comparing digests (`VOLUME_DIGESTS`,
//! docs/internals/volumes.md, "Comparing"). The chunk store computes the digests.
//!
//! Invariant: a range is left out only if its list would show nothing that this node lacks. A volume for which one of
//! the nodes has no digests is listed in full.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::future::BoxFuture;
use onggi_storage_engine::chunk_store::VolumeDigests;

use super::{CALL_LIMIT, Listing, Ranges, Selection, VolumeLists, check_known};
use crate::data::replica_map::{Member, ReplicaSet};
use crate::error::{ErrorKind, Result};
use crate::id::{NodeId, VolumeId};
use crate::metadata::field::{Field, Record};
use crate::peer::{Caller, Handler, Method, Payload};

/// The most volumes in one request for the digests of all ranges, which take up to 5 KiB for each volume and shard.
const VOLUMES_BY_RANGE_MAX: usize = 64;

#[derive(Debug, PartialEq, Field, Record)]
#[record("request for digests of volumes")]
struct DigestsRequest {
    volumes: Vec<VolumeId>,
    /// If this is not set, the sum of all ranges is sent as range 0.
    is_by_range: bool,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("digests of volumes")]
struct DigestsAnswer {
    /// A volume without chunks has an empty list. A volume is left out if the node cannot vouch for its digests.
    volumes: Vec<(VolumeId, Vec<RangeDigest>)>,
}

/// The digest of a range that has chunks. Both numbers fit into a byte.
#[derive(Debug, PartialEq, Field)]
struct RangeDigest {
    /// `None` for copies.
    shard: Option<u16>,
    range: u16,
    sum: [u8; 16],
}

impl VolumeLists {
    /// Returns the ranges of these volumes that `source` has to list. Volumes in which nothing differs are left out.
    pub async fn differences(&self, source: NodeId, volumes: &[VolumeId]) -> Result<Selection> {
        // The caller names a volume twice if the source has two of its shards.
        let volumes: BTreeSet<VolumeId> = volumes.iter().copied().collect();
        let request = DigestsRequest { volumes: volumes.into_iter().collect(), is_by_range: false };
        let mut selection = Selection::new();
        let mut unequal = Vec::new();
        for (volume, ranges) in self.compare_digests(source, request).await? {
            // Sums can differ only in range 0, so this volume has no digests.
            if ranges == Ranges::ALL {
                selection.insert(volume, ranges);
            } else {
                unequal.push(volume);
            }
        }
        for volumes in unequal.chunks(VOLUMES_BY_RANGE_MAX) {
            let request = DigestsRequest { volumes: volumes.to_vec(), is_by_range: true };
            selection.extend(self.compare_digests(source, request).await?);
        }
        Ok(selection)
    }

    async fn compare_digests(&self, source: NodeId, request: DigestsRequest) -> Result<Selection> {
        let ours = self.local_digests(&request).await?;
        let answer = self.peers.call(source, Method::VOLUME_DIGESTS, vec![request.to_bytes()], CALL_LIMIT).await;
        let theirs: BTreeMap<VolumeId, Vec<RangeDigest>> = match answer {
            Ok(answer) => DigestsAnswer::from_bytes(&answer)?.volumes.into_iter().collect(),
            // The source runs a release without digests.
            Err(error) if error.kind() == ErrorKind::NotFound => BTreeMap::new(),
            Err(error) => return Err(error),
        };
        let map = self.replicas.borrow().clone();
        let mut selection = Selection::new();
        for volume in request.volumes {
            let set = map.set_for_volume(volume)?;
            let ranges = match (ours.get(&volume), theirs.get(&volume)) {
                (Some(ours), Some(theirs)) => differing_ranges(&set, self.node, ours, theirs),
                _ => Ranges::ALL,
            };
            if ranges != Ranges::NONE {
                selection.insert(volume, ranges);
            }
        }
        Ok(selection)
    }

    pub(super) fn digests_handler(&self) -> impl Handler {
        let lists = self.clone();
        move |_from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let lists = lists.clone();
            Box::pin(async move {
                let request = DigestsRequest::from_bytes(&request)?;
                Ok(vec![lists.answer_digests(request).await?.to_bytes()])
            })
        }
    }

    async fn answer_digests(&self, request: DigestsRequest) -> Result<DigestsAnswer> {
        // Equal digests stand in for a list, so they are refused whenever the list would be.
        let map = self.replicas.borrow().clone();
        let volumes: BTreeSet<VolumeId> = request.volumes.iter().copied().collect();
        check_known(&map, self.node, Listing::Current, &volumes)?;
        let digests = self.local_digests(&request).await?;
        Ok(DigestsAnswer { volumes: digests.into_iter().collect() })
    }

    /// Returns the digests of those volumes for which this node can vouch.
    async fn local_digests(&self, request: &DigestsRequest) -> Result<BTreeMap<VolumeId, Vec<RangeDigest>>> {
        let Some(disk) = self.chunks.digests(request.volumes.clone()).await? else { return Ok(BTreeMap::new()) };
        let map = self.replicas.borrow().clone();
        let mut digests = BTreeMap::new();
        for (volume, sums) in disk.volumes {
            let may_miss_blobs = disk.has_blobs_without_volume && map.holds_pre_volume_blobs(volume);
            if !may_miss_blobs {
                digests.insert(volume, range_digests(if request.is_by_range { sums } else { sum_of_ranges(sums) }));
            }
        }
        Ok(digests)
    }
}

fn sum_of_ranges(sums: VolumeDigests) -> VolumeDigests {
    let mut totals = VolumeDigests::new();
    for ((shard, _), sum) in sums {
        let total = totals.entry((shard, 0)).or_default();
        *total = total.wrapping_add(sum);
    }
    totals
}

fn range_digests(sums: VolumeDigests) -> Vec<RangeDigest> {
    let mut digests = Vec::new();
    for ((shard, range), sum) in sums {
        digests.push(RangeDigest { shard: shard.map(u16::from), range: u16::from(range), sum: sum.to_be_bytes() });
    }
    digests
}

/// Returns the ranges in which a shard or copy that `node` should have differs from one of the current code that the
/// other node has. That includes shards which the other node has left over from an earlier placement.
fn differing_ranges(set: &ReplicaSet, node: NodeId, ours: &[RangeDigest], theirs: &[RangeDigest]) -> Ranges {
    let shard_of = |member: Member| member.shard.map(u16::from);
    let current_shards: BTreeSet<Option<u16>> = set.members().map(shard_of).collect();
    let own_shards: Vec<Option<u16>> = set.members().filter(|member| member.node == node).map(shard_of).collect();
    let own_sums: BTreeMap<_, _> = ours.iter().map(|digest| ((digest.shard, digest.range), digest.sum)).collect();
    let mut ranges = Ranges::NONE;
    for digest in theirs.iter().filter(|digest| current_shards.contains(&digest.shard)) {
        if own_shards.iter().any(|shard| own_sums.get(&(*shard, digest.range)) != Some(&digest.sum)) {
            ranges.insert(digest.range as u8);
        }
    }
    ranges
}

#[cfg(test)]
mod digests_test;
