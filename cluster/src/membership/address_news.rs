//! Passes on what a disk's address book may lack: disks that have joined since, and addresses that were announced to
//! another disk (docs/internals/nodes.md). Unlike a read of the records, this needs no leader, whose election may depend on
//! these disks.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, ready};

use crate::error::Result;
use crate::id::{DiskId, NodeId};
use crate::metadata::field::{Field, Record};
use crate::peer::{AddressBook, Caller, Handler, Method, Payload, PeerEntry, Peers};

const CALL_TIME_MAX: Duration = Duration::from_secs(1);

/// The request of `Method::ADDRESS_NEWS`.
#[derive(Field, Record)]
#[record("request for address news")]
struct NewsRequest {
    /// The highest number in the caller's book. A lower one that the book lacks was removed.
    highest: NodeId,
}

#[derive(Field, Record)]
#[record("address news")]
struct AddressNews {
    joined: Vec<JoinedDisk>,
    announced: Vec<(NodeId, String)>,
}

#[derive(Field)]
struct JoinedDisk {
    node: NodeId,
    disk: DiskId,
    address: String,
}

/// Asks `other` for news, and adds them to `book`. A disk that is up keeps its address. Earlier releases answer with an
/// error.
pub(crate) async fn fetch_address_news(
    peers: &Peers,
    book: &AddressBook,
    other: NodeId,
    was_removed: impl Fn(NodeId) -> bool,
) -> Result<()> {
    let Some(highest) = book.nodes().into_iter().max() else { return Ok(()) };
    let request = vec![NewsRequest { highest }.to_bytes()];
    let news = AddressNews::from_bytes(&peers.call(other, Method::ADDRESS_NEWS, request, CALL_TIME_MAX).await?)?;
    let joined = news.joined.into_iter().filter(|joined| book.get(joined.node).is_none() && !was_removed(joined.node));
    book.update(joined.map(|JoinedDisk { node, disk, address }| (node, PeerEntry { address, disk })).collect());
    for (node, address) in news.announced.iter().filter(|(node, _)| !peers.is_up(*node)) {
        book.announce_second_hand(*node, address);
    }
    Ok(())
}

/// Returns the handler of `Method::ADDRESS_NEWS`.
pub(crate) fn address_news_handler(book: AddressBook) -> impl Handler {
    move |_from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
        Box::pin(ready(answer(&book, &request)))
    }
}

fn answer(book: &AddressBook, request: &Bytes) -> Result<Payload> {
    let NewsRequest { highest } = NewsRequest::from_bytes(request)?;
    let describe = |node| book.get(node).map(|PeerEntry { address, disk }| JoinedDisk { node, disk, address });
    let joined = book.nodes().into_iter().filter(|node| *node > highest).filter_map(describe).collect();
    Ok(vec![AddressNews { joined, announced: book.unrecorded_addresses() }.to_bytes()])
}
