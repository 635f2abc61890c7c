//! The addresses of peers, and the disk of each. The authoritative data is in the system group, and the task that
//! follows that group replaces the entries here.
//!
//! A node that comes back at another address announces it to its peers (`announce`) before it is on record, because the
//! record needs a majority, and the majority may need that node. The announced address counts until the record changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use onggi_types::id::DiskId;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::id::NodeId;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerEntry {
    /// The address, as "host:port".
    pub address: String,
    /// The node's disk. A node that answers with another disk is not this node, whatever its certificate says.
    pub disk: DiskId,
}

/// The addresses of all peers. Clones are cheap and share their state.
#[derive(Clone)]
pub struct AddressBook {
    entries: Arc<watch::Sender<BTreeMap<NodeId, PeerEntry>>>,
    sources: Arc<Mutex<Sources>>,
}

struct Sources {
    /// The recorded entries, without announcements.
    recorded: BTreeMap<NodeId, PeerEntry>,
    announced: BTreeMap<NodeId, Announced>,
    removed: BTreeSet<NodeId>,
}

struct Announced {
    address: String,
    /// The address that was on record at the time of the announcement.
    recorded_address: String,
    /// Another node has passed it on, and may have missed a later announcement.
    is_second_hand: bool,
}

impl AddressBook {
    pub fn new(entries: BTreeMap<NodeId, PeerEntry>) -> Self {
        let announced = BTreeMap::new();
        let removed = BTreeSet::new();
        let sources = Sources { recorded: entries.clone(), announced, removed };
        Self { entries: Arc::new(watch::Sender::new(entries)), sources: Arc::new(Mutex::new(sources)) }
    }

    /// Replaces the recorded entries. Notifies the waiting tasks only if something has changed.
    pub fn replace(&self, entries: BTreeMap<NodeId, PeerEntry>) {
        let mut sources = self.sources.lock();
        sources.announced.retain(|node, announced| {
            entries.get(node).is_some_and(|entry| entry.address == announced.recorded_address)
        });
        sources.recorded = entries;
        self.publish(&sources);
    }

    /// Like `replace`, but keeps the nodes that `entries` lacks.
    pub fn update(&self, entries: BTreeMap<NodeId, PeerEntry>) {
        let mut sources = self.sources.lock();
        sources.announced.retain(|node, announced| {
            entries.get(node).is_none_or(|entry| entry.address == announced.recorded_address)
        });
        sources.recorded.extend(entries);
        self.publish(&sources);
    }

    /// Sets the address that the node itself has announced. Unknown nodes are ignored.
    pub fn announce(&self, node: NodeId, address: &str) {
        self.add_announcement(node, address, false);
    }

    /// Sets an address that the node has announced to another one, unless it has announced one here.
    pub fn announce_second_hand(&self, node: NodeId, address: &str) {
        self.add_announcement(node, address, true);
    }

    fn add_announcement(&self, node: NodeId, address: &str, is_second_hand: bool) {
        let mut sources = self.sources.lock();
        let Some(entry) = sources.recorded.get(&node) else { return };
        let earlier = sources.announced.get(&node);
        if is_second_hand && earlier.is_some_and(|earlier| !earlier.is_second_hand) {
            return;
        }
        let is_changed = earlier.map_or(&entry.address, |earlier| &earlier.address) != address;
        if entry.address == address {
            sources.announced.remove(&node);
        } else {
            let recorded_address = entry.address.clone();
            sources.announced.insert(node, Announced { address: address.to_owned(), recorded_address, is_second_hand });
        }
        if is_changed {
            self.publish(&sources);
        }
    }

    pub fn forget_second_hand(&self) {
        let mut sources = self.sources.lock();
        if sources.announced.extract_if(.., |_, announced| announced.is_second_hand).count() > 0 {
            self.publish(&sources);
        }
    }

    /// Returns the addresses that nodes have announced to this one, and that are not on record.
    pub fn unrecorded_addresses(&self) -> Vec<(NodeId, String)> {
        let sources = self.sources.lock();
        let first_hand = sources.announced.iter().filter(|(_, announced)| !announced.is_second_hand);
        first_hand.map(|(node, announced)| (*node, announced.address.clone())).collect()
    }

    /// Sets the nodes that were members and can never be members again.
    pub fn set_removed(&self, removed: BTreeSet<NodeId>) {
        self.sources.lock().removed = removed;
    }

    pub fn is_removed(&self, node: NodeId) -> bool {
        self.sources.lock().removed.contains(&node)
    }

    pub fn get(&self, node: NodeId) -> Option<PeerEntry> {
        self.entries.borrow().get(&node).cloned()
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        self.entries.borrow().keys().copied().collect()
    }

    pub fn subscribe(&self) -> watch::Receiver<BTreeMap<NodeId, PeerEntry>> {
        self.entries.subscribe()
    }

    fn publish(&self, sources: &Sources) {
        let mut entries = sources.recorded.clone();
        for (node, announced) in &sources.announced {
            if let Some(entry) = entries.get_mut(node) {
                entry.address.clone_from(&announced.address);
            }
        }
        self.entries.send_if_modified(|current| {
            let changed = *current != entries;
            *current = entries;
            changed
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(address: &str) -> BTreeMap<NodeId, PeerEntry> {
        BTreeMap::from([(NodeId(2), PeerEntry { address: address.to_owned(), disk: [2; 16] })])
    }

    #[test]
    fn an_announced_address_counts_until_the_record_of_the_node_changes() {
        let book = AddressBook::new(entries("old:1"));
        let address = || book.get(NodeId(2)).expect("is a member").address;
        book.announce(NodeId(2), "new:1");
        assert_eq!(address(), "new:1");
        book.replace(entries("old:1"));
        assert_eq!(address(), "new:1", "the record is behind");
        book.replace(entries("newest:1"));
        assert_eq!(address(), "newest:1");
        book.replace(entries("old:1"));
        assert_eq!(address(), "old:1", "nothing is remembered");
    }

    #[test]
    fn an_update_keeps_other_nodes_and_an_announcement_that_is_newer_than_the_record() {
        let book = AddressBook::new(entries("old:1"));
        let address = || book.get(NodeId(2)).expect("is a member").address;
        book.announce(NodeId(2), "new:1");
        book.update(BTreeMap::from([(NodeId(3), PeerEntry { address: "other:1".to_owned(), disk: [3; 16] })]));
        book.update(entries("old:1"));
        assert_eq!(book.nodes(), [NodeId(2), NodeId(3)]);
        assert_eq!(address(), "new:1");
        book.update(entries("newest:1"));
        assert_eq!(address(), "newest:1");
    }

    #[test]
    fn a_second_hand_address_is_neither_passed_on_nor_kept() {
        let book = AddressBook::new(entries("old:1"));
        let address = || book.get(NodeId(2)).expect("is a member").address;
        book.announce_second_hand(NodeId(2), "heard:1");
        assert_eq!((address().as_str(), book.unrecorded_addresses()), ("heard:1", Vec::new()));
        book.forget_second_hand();
        assert_eq!(address(), "old:1");

        book.announce(NodeId(2), "new:1");
        book.announce_second_hand(NodeId(2), "heard:1");
        book.forget_second_hand();
        assert_eq!(book.unrecorded_addresses(), [(NodeId(2), "new:1".to_owned())]);
        book.announce(NodeId(2), "old:1");
        assert_eq!((address().as_str(), book.unrecorded_addresses()), ("old:1", Vec::new()));
    }

    #[test]
    fn an_unknown_node_is_not_added() {
        let book = AddressBook::new(entries("old:1"));
        book.announce(NodeId(3), "new:1");
        assert_eq!(book.nodes(), [NodeId(2)]);
    }
}
