//! Restores shards of a chunk from those of other nodes, and decides which error to return if there are too few.
//! `erasure` does the arithmetic, and the caller orders the nodes.

use std::time::Duration;

use bytes::Bytes;
use futures::TryFutureExt;
use futures::future::BoxFuture;
use onggi_storage_engine::env::BUFFER_BYTES;

use crate::blocking;
use crate::data::erasure;
use crate::data::read::hedging::{Answers, Attempt, hedged_read};
use crate::data::replica_map::ReplicaSet;
use crate::error::{Error, ErrorKind, Result};
use crate::id::NodeId;

/// The number of a shard, and some of its bytes.
pub type Shard = (u8, Bytes);

/// Reconstructs a range of the shard `wanted` from other shards. `read` gets a node and a shard number, and returns
/// that range of the shard. `nodes` are asked in this order; a node may be listed once for each of its shards. Fails
/// with `NotFound` if no node has anything.
pub async fn restore(
    set: &ReplicaSet,
    wanted: u8,
    nodes: Vec<NodeId>,
    read: impl Fn(NodeId, u8) -> BoxFuture<'static, Result<Bytes>>,
) -> Result<Bytes> {
    Ok(restore_with_others(set, wanted, &[], nodes, read).await?.remove(0))
}

/// Like `restore`, and computes the shards `others` from the same reads. Returns `wanted`, followed by `others`.
pub async fn restore_with_others(
    set: &ReplicaSet,
    wanted: u8,
    others: &[u8],
    nodes: Vec<NodeId>,
    read: impl Fn(NodeId, u8) -> BoxFuture<'static, Result<Bytes>>,
) -> Result<Vec<Bytes>> {
    let mut sources = shard_sources(set, &nodes);
    sources.retain(|(_, shard)| *shard != wanted);
    let answers = hedged_read(attempts(&sources, read), set.data_shards.into(), Duration::MAX, |_| false).await;
    let all_wanted = [&[wanted][..], others].concat();
    reconstruct(require_enough_shards(set, answers)?, set.data_shards, all_wanted).await
}

/// Returns the same range of all data shards, from any `data_shards` shards in `answers`.
pub async fn row(set: &ReplicaSet, answers: Answers<Shard>) -> Result<Vec<Bytes>> {
    let mut shards = require_enough_shards(set, answers)?;
    let is_missing = |wanted: &u8| shards.iter().all(|(shard, _)| shard != wanted);
    let missing: Vec<u8> = (0..set.data_shards).filter(is_missing).collect();
    if !missing.is_empty() {
        let restored = reconstruct(shards.clone(), set.data_shards, missing.clone()).await?;
        shards.extend(missing.into_iter().zip(restored));
    }
    shards.sort_unstable_by_key(|(shard, _)| *shard);
    Ok(shards.into_iter().take(set.data_shards.into()).map(|(_, bytes)| bytes).collect())
}

pub fn attempts(
    sources: &[(NodeId, u8)],
    read: impl Fn(NodeId, u8) -> BoxFuture<'static, Result<Bytes>>,
) -> Vec<Attempt<Shard>> {
    let attempt =
        |(node, shard)| Attempt { node, work: Box::pin(read(node, shard).map_ok(move |bytes| (shard, bytes))) };
    sources.iter().copied().map(attempt).collect()
}

fn require_enough_shards(set: &ReplicaSet, Answers { found, faults }: Answers<Shard>) -> Result<Vec<Shard>> {
    if found.len() == usize::from(set.data_shards) {
        return Ok(found.into_iter().map(|(_, shard)| shard).collect());
    }
    let kind = faults.iter().fold(None, |kind, fault| Some(combine_error_kinds(kind, fault.error.kind())));
    let kind =
        if found.is_empty() { kind } else { kind.map(|kind| combine_error_kinds(Some(kind), ErrorKind::Corrupt)) };
    let context = format!("{} of {} shards can be read", found.len(), set.data_shards);
    Err(Error::new(kind.unwrap_or(ErrorKind::Unavailable), context))
}

/// Returns one range for each of `wanted`, in that order.
async fn reconstruct(found: Vec<Shard>, data_shards: u8, wanted: Vec<u8>) -> Result<Vec<Bytes>> {
    // The first parity is a plain sum, which takes no longer than a copy, so it runs here. The other parity shards take up
    // to a millisecond, for which small requests must not wait, and so does new memory for a shard that fits no pooled
    // buffer.
    let is_sum = found.iter().map(|(shard, _)| shard).chain(&wanted).all(|shard| *shard <= data_shards);
    let is_quick = is_sum && found.iter().all(|(_, bytes)| bytes.len() <= BUFFER_BYTES);
    let restore = move || Ok(erasure::restore_many(&found, data_shards, &wanted));
    let restored = if is_quick { restore() } else { blocking::run("restore a shard", restore).await }?;
    restored.ok_or_else(|| Error::new(ErrorKind::Corrupt, "the shards of a chunk do not match"))
}

/// Returns the shards in the order of their nodes.
fn shard_sources(set: &ReplicaSet, nodes: &[NodeId]) -> Vec<(NodeId, u8)> {
    let rank = |node: &NodeId| nodes.iter().position(|other| other == node);
    let ranked = (0..).zip(&set.holders).filter_map(|(shard, node)| Some((rank(node)?, *node, shard)));
    let mut places: Vec<_> = ranked.collect();
    places.sort_unstable();
    places.into_iter().map(|(_, node, shard)| (node, shard)).collect()
}

/// Combines the errors of two shard reads. The result is `Unavailable` if a node did not answer, because it may have
/// the shard.
fn combine_error_kinds(previous: Option<ErrorKind>, kind: ErrorKind) -> ErrorKind {
    match (previous, kind) {
        (None | Some(ErrorKind::NotFound), ErrorKind::NotFound) => ErrorKind::NotFound,
        (None | Some(ErrorKind::NotFound | ErrorKind::Corrupt), ErrorKind::NotFound | ErrorKind::Corrupt) => {
            ErrorKind::Corrupt
        }
        _ => ErrorKind::Unavailable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::replica_map::ReplicaSetId;
    use crate::id::VolumeId;

    /// Returns a volume with two data shards.
    fn volume_on(holders: Vec<NodeId>) -> ReplicaSet {
        let id = ReplicaSetId::Volume(VolumeId(1));
        ReplicaSet { id, target: holders.clone(), holders, data_shards: 2, recoding: Default::default(), step: 0 }
    }

    /// Requests shard 0 of a 2 + 2 code. `answers` are the responses of nodes 2, 3 and 4.
    async fn ask(answers: [std::result::Result<(), ErrorKind>; 3]) -> std::result::Result<Bytes, ErrorKind> {
        let holders: Vec<NodeId> = (1..=4).map(NodeId).collect();
        let set = volume_on(holders.clone());
        let shards = erasure::encode(&[Bytes::from_static(b"abcd")], 2, 2);
        let read = |node: NodeId, shard: u8| -> BoxFuture<'static, Result<Bytes>> {
            let answer = answers[node.0 as usize - 2].map(|()| shards[usize::from(shard)].concat().into());
            Box::pin(async move { answer.map_err(|kind| Error::new(kind, "no")) })
        };
        restore(&set, 0, holders, read).await.map_err(|error| error.kind())
    }

    #[tokio::test]
    async fn two_of_three_others_are_enough() {
        use ErrorKind::{Corrupt, NotFound, Unavailable};
        for answers in [[Ok(()), Ok(()), Ok(())], [Err(Unavailable), Ok(()), Ok(())], [Ok(()), Ok(()), Err(Corrupt)]] {
            assert_eq!(ask(answers).await.as_deref(), Ok(&b"ab"[..]), "{answers:?}");
        }
        assert_eq!(ask([Err(NotFound); 3]).await, Err(NotFound), "it was deleted");
        assert_eq!(ask([Ok(()), Err(NotFound), Err(NotFound)]).await, Err(Corrupt));
        assert_eq!(ask([Err(NotFound), Err(NotFound), Err(Unavailable)]).await, Err(Unavailable));
    }

    #[tokio::test]
    async fn any_two_of_six_shards_in_any_order_give_the_row() {
        let set = volume_on((1..=6).map(NodeId).collect());
        let shards = erasure::encode(&[Bytes::from_static(b"abcd")], 2, 4);
        let answer = |shard: u8| {
            let position = usize::from(shard);
            (set.holders[position], (shard, Bytes::from(shards[position].concat())))
        };
        for first in 0..6 {
            for second in (0..6).filter(|second| *second != first) {
                let answers = Answers { found: vec![answer(first), answer(second)], faults: Vec::new() };
                let data = row(&set, answers).await.expect("two shards are enough");
                assert_eq!(data, [&b"ab"[..], &b"cd"[..]], "from shards {first} and {second}");
            }
        }
    }
}
