//! Announces the address of a starting member, before it waits for any other node, and accepts the announcements of
//! other nodes.
//!
//! If the address of a node changes while it is down, the others keep calling the old one, and the node needs them to
//! record the new one. So it calls them at their known addresses until one has recorded it. That may be after its start,
//! because a node that lacks no entry can read although nobody can call it.
//!
//! Invariant: a node can only change the address of the node that its certificate names.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};

use crate::client::Route;
use crate::error::{Error, ErrorKind, Result};
use crate::id::{DiskId, NodeId};
use crate::membership::Membership;
use crate::metadata::field::{Field, Record};
use crate::metadata::membership::text::{check_addresses, check_release};
use crate::metadata::membership::{self, NodeAddresses, NodeState, NodeUpdate};
use crate::metadata::system_change::SystemChange;
use crate::peer::authority::PeerKey;
use crate::peer::{AddressBook, Caller, Handler, Method, Payload, Peers};

/// The timeout of a call. It is enough to read and change the system group, with an election before it.
const CALL_TIME_MAX: Duration = Duration::from_secs(10);

const PAUSE: Duration = Duration::from_millis(500);

/// Repeats the announcement until another node has recorded it, if there is one. Fails only if this node is not a member of
/// the cluster.
pub(crate) async fn announce(
    peers: &Peers,
    book: &AddressBook,
    node: NodeId,
    announcement: &Announcement,
) -> Result<()> {
    loop {
        let others: Vec<NodeId> = book.nodes().into_iter().filter(|other| *other != node).collect();
        if others.is_empty() || announce_to(peers, &others, announcement).await? {
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Makes one attempt with each of `nodes`, and returns whether one of them has recorded the announcement.
pub(crate) async fn announce_to(peers: &Peers, nodes: &[NodeId], announcement: &Announcement) -> Result<bool> {
    let payload = announcement.to_bytes();
    let calls = nodes.iter().map(|node| peers.call(*node, Method::ANNOUNCE, vec![payload.clone()], CALL_TIME_MAX));
    let answers = join_all(calls).await;
    if answers.iter().any(Result::is_ok) {
        return Ok(true);
    }
    for error in answers.into_iter().filter_map(Result::err) {
        if error.kind() == ErrorKind::Conflict {
            return Err(error);
        }
        tracing::debug!(%error, "this disk's address is not on record yet");
    }
    Ok(false)
}

/// Handler of `Method::ANNOUNCE`, on any member.
#[derive(Clone)]
pub(crate) struct AnnouncementService {
    membership: Membership,
    book: AddressBook,
}

impl AnnouncementService {
    pub fn new(membership: Membership, book: AddressBook) -> Self {
        Self { membership, book }
    }

    async fn accept(self, node: NodeId, announcement: Announcement) -> Result<()> {
        let Announcement { disk, addresses, release } = announcement;
        check_addresses(&addresses)
            .and_then(|()| check_release(&release))
            .map_err(|problem| Error::new(ErrorKind::Conflict, problem))?;
        // This comes first, because recording the address may need the node itself.
        self.book.announce(node, &addresses.peer);
        self.membership.report(node, disk, addresses, &release).await
    }
}

impl Handler for AnnouncementService {
    fn handle(&self, from: Caller, payload: Bytes) -> BoxFuture<'static, Result<Payload>> {
        let service = self.clone();
        Box::pin(async move {
            let Caller::Node(node) = from else {
                return Err(Error::new(ErrorKind::Conflict, "an invited disk has no address on record"));
            };
            service.accept(node, Announcement::from_bytes(&payload)?).await?;
            Ok(Payload::new())
        })
    }
}

// The announcement of a starting member, which is the request of `Method::ANNOUNCE`.

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("announcement")]
pub struct Announcement {
    pub disk: DiskId,
    pub addresses: NodeAddresses,
    pub release: String,
}

// At each start, a member records its addresses and its release, and renews its certificate in time.

impl Membership {
    /// Records a node's addresses and release, if they have changed. Fails with `Conflict` if the node was removed, or
    /// belongs to another disk.
    pub async fn report(&self, node: NodeId, disk: DiskId, addresses: NodeAddresses, release: &str) -> Result<()> {
        let record = self.inner.metadata.read(Route::System, move |view| membership::query::node(view, node)).await?;
        let refused = |reason: &str| Err(Error::new(ErrorKind::Conflict, format!("disk {} {reason}", node.0)));
        let record = match record {
            None => return refused("is not on record in the cluster"),
            Some(record) if record.state == NodeState::Removed => return refused("was removed from the cluster"),
            Some(record) if record.disk != disk => return refused("is on record with another data directory"),
            Some(record) => record,
        };
        let known = NodeAddresses { peer: record.peer_address, web: record.web_address, s3: record.s3_address };
        let update = NodeUpdate {
            addresses: (known != addresses).then_some(addresses),
            release: (record.release != release).then(|| release.to_owned()),
            ..NodeUpdate::default()
        };
        if update == NodeUpdate::default() {
            return Ok(());
        }
        self.commit(SystemChange::UpdateNode { node, update }).await.map(drop)
    }

    /// Returns a new certificate for the node's key. This needs no other node, because every member can decrypt the
    /// authority.
    pub async fn renew(&self, node: NodeId, key: &PeerKey) -> Result<Bytes> {
        self.authority().await?.issue_node(node, &key.public_key()?, self.now_ms())
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use onggi_types::format::Record;

    use crate::membership::announce::Announcement;

    use crate::metadata::membership::NodeAddresses;

    #[test]
    fn bytes_of_version_1() {
        let addresses = NodeAddresses { peer: "a:1".to_owned(), web: "b:2".to_owned(), s3: "c:3".to_owned() };
        let announcement = Announcement { disk: [7; 16], addresses, release: "1".to_owned() };
        let bytes = announcement.to_bytes();
        assert_eq!(Announcement::from_bytes(&bytes).expect("reads"), announcement);
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        expect!["010707070707070707070707070707070703613a3103623a3203633a330131"].assert_eq(&hex);
    }
}
