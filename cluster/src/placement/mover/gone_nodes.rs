//! The nodes that count as gone, so that their replicas are created elsewhere. `rebalancer` decides that, and this list
//! serves it for progress reports (`Method::GONE_NODES`).

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::error::Result;
use crate::id::NodeId;
use crate::metadata::field::{Field, Record};
use crate::peer::{Caller, Handlers, Method, Payload, Peers};
use crate::placement::planner::{GroupView, NodeState, NodeView};

const CALL_LIMIT: Duration = Duration::from_secs(2);

/// The list of gone nodes. It is empty on a node that does not lead the system group. Clones are cheap and share their
/// state.
#[derive(Clone, Default)]
pub struct GoneNodes {
    nodes: Arc<Mutex<Vec<NodeId>>>,
}

#[derive(Debug, PartialEq, Field, Record)]
#[record("gone nodes")]
struct GoneAnswer {
    nodes: Vec<NodeId>,
}

impl GoneNodes {
    pub fn current(&self) -> Vec<NodeId> {
        self.nodes.lock().clone()
    }

    /// Asks the node that leads the system group.
    pub async fn ask(peers: &Peers, rebalancer: NodeId) -> Result<Vec<NodeId>> {
        let answer = peers.call(rebalancer, Method::GONE_NODES, Payload::new(), CALL_LIMIT).await?;
        Ok(GoneAnswer::from_bytes(&answer)?.nodes)
    }

    pub fn handlers(&self, handlers: Handlers) -> Handlers {
        let gone = self.clone();
        let answer = move |_from: Caller, _request: Bytes| -> BoxFuture<'static, Result<Payload>> {
            Box::pin(ready(Ok(vec![GoneAnswer { nodes: gone.current() }.to_bytes()])))
        };
        handlers.with(Method::GONE_NODES, answer)
    }

    pub(super) fn set(&self, nodes: Vec<NodeId>) {
        *self.nodes.lock() = nodes;
    }
}

// Decides whether so many nodes look gone at once that copying their data would do more harm than good. Pure. When a
// switch or a power line fails, many nodes disappear and return unchanged. Copying all of their data would fill the
// disks and the network of the other nodes for nothing. An operator who knows better drains the dead nodes, which then
// do not count.

/// If more than one node in this many looks gone, a shared cause such as a switch is assumed.
const GONE_ONE_IN: usize = 3;

/// Returns why nothing should be moved at the moment, if that is so. In `nodes`, a node is up unless it counts as gone.
pub fn suspension_reason(nodes: &[NodeView], groups: &[GroupView]) -> Option<String> {
    let has_replicas = |node: &NodeView| {
        groups.iter().any(|group| group.voters.contains(&node.node) || group.target.contains(&node.node))
    };
    // A node that was emptied has nothing to copy.
    let is_gone = |node: &NodeView| !node.up && has_replicas(node);
    let active: Vec<&NodeView> = nodes.iter().filter(|node| node.state == NodeState::Active).collect();
    let gone: Vec<&NodeView> = active.iter().copied().filter(|node| is_gone(node)).collect();
    // A host fails as a whole, however many disks it has.
    if gone.len() * GONE_ONE_IN > active.len() && hosts(&gone) > 1 {
        return Some(format!("{} of {} active disks look gone", gone.len(), active.len()));
    }
    let mut zones: BTreeMap<&str, (Vec<&NodeView>, usize)> = BTreeMap::new();
    for node in active {
        let (all, lost) = zones.entry(&node.zone).or_default();
        all.push(node);
        *lost += usize::from(is_gone(node));
    }
    // A zone with one host fails like a host.
    let zone = zones.iter().find(|(_, (all, lost))| all.len() == *lost && hosts(all) > 1);
    zone.map(|(zone, (all, _))| format!("all {} disks of zone {zone:?} look gone", all.len()))
}

fn hosts(nodes: &[&NodeView]) -> usize {
    nodes.iter().map(|node| node.host).collect::<BTreeSet<_>>().len()
}

#[cfg(test)]
mod tests {
    use onggi_types::format::Record;

    use crate::id::{GroupId, HostId, NodeId};

    use crate::placement::mover::gone_nodes::{GoneAnswer, suspension_reason};
    use crate::placement::planner::{GroupView, NodeState, NodeView};

    #[test]
    fn bytes_of_version_1() {
        let answer = GoneAnswer { nodes: vec![NodeId(3), NodeId(300)] };
        assert_eq!(answer.to_bytes().as_ref(), [1, 2, 3, 0xAC, 2]);
        assert_eq!(GoneAnswer::from_bytes(&answer.to_bytes()).expect("reads"), answer);
    }

    /// Each letter of `text` is a node, named for its zone. A capital letter is a node that is gone. The prefix `-`
    /// marks a draining node, `.` a node without replicas, and `+` a node on the same host as the node before it.
    fn check(text: &str, expected: Option<&str>) {
        let mut nodes = Vec::new();
        let mut groups = Vec::new();
        let mut host = 0;
        for (number, word) in (1..).zip(text.split_whitespace()) {
            let (state, letter) = match word.strip_prefix('-') {
                Some(rest) => (NodeState::Draining, rest),
                None => (NodeState::Active, word),
            };
            host += u64::from(!letter.starts_with('+'));
            let letter = letter.trim_start_matches('+');
            let empty = letter.starts_with('.');
            let letter = letter.trim_start_matches('.');
            let node = NodeId(number);
            let up = letter != letter.to_uppercase();
            nodes.push(NodeView {
                node,
                host: HostId(host),
                zone: letter.to_lowercase(),
                weight: 100,
                state,
                up,
                role: Default::default(),
                lacks_space: false,
            });
            if !empty {
                let voters = vec![node];
                groups.push(GroupView {
                    group: GroupId(1),
                    voters: voters.clone(),
                    target: voters,
                    leader: None,
                    bytes: 0,
                    is_new: false,
                });
            }
        }
        assert_eq!(suspension_reason(&nodes, &groups).as_deref(), expected, "{text}");
    }

    #[test]
    fn one_node_is_repaired_and_many_are_waited_for() {
        check("a b c d", None);
        check("a b c D", None);
        check("a b C", None);
        check("a b C D", Some("2 of 4 active disks look gone"));
        check("a b c d e F G", None);
        check("a b c d E F G", Some("3 of 7 active disks look gone"));
    }

    #[test]
    fn a_zone_that_goes_as_a_whole_comes_back_as_a_whole() {
        check("a a b b c c D D", Some("all 2 disks of zone \"d\" look gone"));
        check("a a b b c c d D", None);
    }

    #[test]
    fn a_machine_with_many_disks_is_one_machine() {
        check("a b C +C +C", None);
        check("a b C +C D", Some("3 of 5 active disks look gone"));
    }

    #[test]
    fn who_was_drained_or_emptied_does_not_count() {
        check("a b -C -D", None);
        check("a b .C D e", None);
    }
}
