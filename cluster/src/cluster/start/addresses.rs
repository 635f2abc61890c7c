//! Repairs an outdated address book (docs/internals/nodes.md). `PlacementUpdater` needs the leader of the system group
//! for that, which may have joined or moved while this disk was down or cut off. If this disk has moved, it is the books of
//! the others that are outdated.
//!
//! Invariant: no disk is removed from the book here, and a disk that is up keeps its address.

use std::time::Duration;

use crate::blocking;
use crate::error::Result;
use crate::id::NodeId;
use crate::membership::{Announcement, announce_to, fetch_address_news};
use crate::metadata::membership::{self, NodeRecord, NodeState};
use crate::peer::{AddressBook, PeerEntry};
use crate::placement::NodeComponents;

/// The pause before each attempt. Most starts end before the first one.
const INTERVAL: Duration = Duration::from_secs(1);

const ANNOUNCEMENT_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Runs until dropped.
pub(super) async fn refresh_during_start(parts: &NodeComponents, book: &AddressBook) -> ! {
    refresh_while(parts, book, || true).await
}

/// Runs until dropped. With the feed, a running disk learns new addresses from any feeder, but a voter may need them to
/// elect the leader.
pub(super) async fn refresh_without_leader(parts: &NodeComponents, book: &AddressBook) -> ! {
    let system = parts.groups.system();
    refresh_while(parts, book, || (!system.uses_feed() || system.is_voter()) && system.misses_leader()).await
}

/// Announces this disk's address again whenever the others may have another one. That is so if the start has ended before its
/// announcement was recorded, or if a late announcement of an earlier start has replaced it. Returns if it is refused.
pub(super) async fn keep_announced(parts: NodeComponents, book: AddressBook, announcement: Announcement) {
    let system = parts.groups.system();
    let is_outdated = |record: &NodeRecord| record.peer_address != announcement.addresses.peer;
    for round in 0.. {
        let may_be_unreachable = !system.uses_feed() && system.misses_leader();
        if (may_be_unreachable || parts.placement.current().nodes.get(&parts.node).is_some_and(is_outdated))
            // Not to all disks, because all of them do this while there is no leader.
            && let Err(error) = announce_to(&parts.peers, &disks_to_ask(&parts, &book, round), &announcement).await
        {
            return tracing::warn!(%error, "the cluster refuses this disk's address");
        }
        tokio::time::sleep(ANNOUNCEMENT_CHECK_INTERVAL).await;
    }
}

async fn refresh_while(parts: &NodeComponents, book: &AddressBook, is_needed: impl Fn() -> bool) -> ! {
    let mut round = 0;
    loop {
        tokio::time::sleep(INTERVAL).await;
        if !is_needed() {
            book.forget_second_hand();
            continue;
        }
        match read_own_record_of_leader(parts).await {
            Ok(leader) => update_book(parts, book, leader.as_slice()),
            Err(error) => tracing::debug!(%error, "cannot read the address of the system group's leader"),
        }
        // A leader that the book lacks is not admitted, so the replica on this disk never learns of it.
        for node in disks_to_ask(parts, book, round) {
            match parts.metadata.read_system_on(node, |view| membership::query::nodes(view)).await {
                Ok(records) => {
                    update_book(parts, book, &records);
                    break;
                }
                Err(error) => tracing::debug!(%error, "cannot read the addresses on another disk"),
            }
            let placement = parts.placement.current();
            let was_removed =
                |node| placement.nodes.get(&node).is_some_and(|record| record.state == NodeState::Removed);
            if let Err(error) = fetch_address_news(&parts.peers, book, node, was_removed).await {
                tracing::debug!(%error, "cannot ask another disk for the addresses that it knows");
            }
        }
        round += 1;
    }
}

/// Returns the leader's record if this disk's replica has caught up with that leader. There is no other source if all
/// other machines have moved.
async fn read_own_record_of_leader(parts: &NodeComponents) -> Result<Option<NodeRecord>> {
    let system = parts.groups.system();
    let Some(leader) = system.leader_if_caught_up().filter(|leader| !parts.peers.is_up(*leader)) else {
        return Ok(None);
    };
    let view = system.local_view()?;
    blocking::run("read the leader's address", move || membership::query::node(&view, leader)).await
}

/// Returns the voters that are up, and then another disk for each round, because all voters may have been replaced.
fn disks_to_ask(parts: &NodeComponents, book: &AddressBook, round: usize) -> Vec<NodeId> {
    let voters = parts.metadata.system_replica().replica().voters();
    let up = book.nodes().into_iter().filter(|node| *node != parts.node && parts.peers.is_up(*node));
    let (mut asked, others): (Vec<NodeId>, Vec<NodeId>) = up.partition(|node| voters.contains(node));
    asked.extend(round.checked_rem(others.len()).map(|position| others[position]));
    asked
}

fn update_book(parts: &NodeComponents, book: &AddressBook, records: &[NodeRecord]) {
    let members = records.iter().filter(|record| record.state != NodeState::Removed);
    let unreached = members.filter(|record| book.get(record.node).is_none() || !parts.peers.is_up(record.node));
    let entry = |record: &NodeRecord| PeerEntry { address: record.peer_address.clone(), disk: record.disk };
    book.update(unreached.map(|record| (record.node, entry(record))).collect());
}
