//! Tests on which node a machine reads a group of which it has no replica, and with how many calls.

use super::{FIRST, Nodes};
use crate::client::Route;
use crate::id::{GroupId, NodeId, UserId};
use crate::metadata::command::Change;
use crate::metadata::object::query::{ListObjects, list_objects};
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::view::MetadataView;
use crate::peer::Method;
use crate::testing::{put_object, until};

const ALL: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];
const READS: u64 = 20;

/// A group that is not led by its first voter, which a node asks if it knows no leader.
struct RemoteGroup {
    id: GroupId,
    route: Route,
    leader: NodeId,
    /// The node without a replica.
    outsider: NodeId,
}

impl RemoteGroup {
    fn find(nodes: &Nodes) -> Option<Self> {
        let placement = nodes.on(FIRST).placement();
        placement.groups.values().find_map(|record| {
            let leader = nodes.leader_of(record.group).filter(|leader| record.voters.first() != Some(leader))?;
            let outsider = ALL.into_iter().find(|node| nodes.on(*node).groups().find(record.group).is_none())?;
            let owners = placement.map.range_of(record.group)?;
            Some(Self { id: record.group, route: Route::Owner(owners.first), leader, outsider })
        })
    }

    async fn read(&self, nodes: &Nodes) {
        for _ in 0..READS {
            nodes.on(self.outsider).metadata().read(self.route, |view| view.get(b"any key")).await.unwrap();
        }
    }

    fn operations_of_leader(&self, nodes: &Nodes) -> Option<u64> {
        Some(nodes.on(self.leader).groups().find(self.id)?.work()?.operations)
    }

    fn views_asked_of_leader(&self, nodes: &Nodes) -> u64 {
        let calls = nodes.network.calls();
        calls.get(&(self.outsider, self.leader, Method::VIEW_OPEN.0)).map_or(0, |(count, _)| *count)
    }
}

async fn four_nodes() -> Nodes {
    let mut nodes = Nodes::bootstrap().await;
    for node in &ALL[1..] {
        nodes.admit(*node).await;
        nodes.run(*node).await;
    }
    let is_settled = || {
        let placement = nodes.on(FIRST).placement();
        !placement.has_moves() && placement.groups.values().any(|record| record.voters.contains(&ALL[3]))
    };
    nodes.wait("the groups are spread over four nodes", is_settled).await;
    nodes
}

// Each step is repeated until it succeeds, because groups and their leaders may still be moving.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_only_reads_finds_the_leader_and_avoids_it_while_it_is_unreachable() {
    let mut nodes = four_nodes().await;
    until("the leader counts the reads", async || {
        let Some(group) = RemoteGroup::find(&nodes) else { return false };
        let before = group.operations_of_leader(&nodes);
        group.read(&nodes).await;
        before.zip(group.operations_of_leader(&nodes)).is_some_and(|(before, after)| after >= before + READS)
    })
    .await;

    until("a follower answers without a call to the leader", async || {
        let Some(group) = RemoteGroup::find(&nodes) else { return false };
        group.read(&nodes).await;
        nodes.network.isolate(group.outsider, [group.leader]);
        let before = group.views_asked_of_leader(&nodes);
        group.read(&nodes).await;
        let was_avoided = group.views_asked_of_leader(&nodes) == before;
        nodes.network.heal_all();
        was_avoided && nodes.leader_of(group.id) == Some(group.leader)
    })
    .await;

    for node in ALL {
        nodes.stop(node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_of_a_listing_is_fetched_in_one_call() {
    const LIMIT: usize = 30;
    let mut nodes = four_nodes().await;
    let owner = UserId::ROOT.owner_key();
    let metadata = nodes.on(FIRST).metadata().clone();
    let created = metadata.create_bucket(UserId::ROOT, "listed".to_owned(), String::new()).await.unwrap();
    let Outcome::BucketCreated { bucket } = created else { panic!("{created:?}") };
    for number in 0..=LIMIT {
        let change = OwnerChange::put_object(put_object(bucket, &number.to_string()));
        metadata.commit(Change::Owner { owner, change }).await.unwrap();
    }
    let list = move |view: &dyn MetadataView| {
        list_objects(view, owner, bucket, &ListObjects { limit: LIMIT, ..ListObjects::default() })
    };
    let scans_by = |node: NodeId| -> u64 {
        let calls = nodes.network.calls().into_iter();
        let scans = calls.filter(|((from, _, method), _)| *from == node && *method == Method::VIEW_SCAN.0);
        scans.map(|(_, (count, _))| count).sum()
    };
    // The jobs of the node scan too, so the listing is repeated until it is alone.
    until("a listing takes one scan", async || {
        let group = metadata.group_of(owner);
        let outsider = ALL.into_iter().find(|node| nodes.on(*node).groups().find(group).is_none());
        let Some(outsider) = outsider else { return false };
        let before = scans_by(outsider);
        let page = nodes.on(outsider).metadata().read(Route::Owner(owner), list).await.unwrap();
        assert_eq!(page.objects.len(), LIMIT);
        assert!(page.next.is_some());
        scans_by(outsider) == before + 1
    })
    .await;

    drop(metadata);
    for node in ALL {
        nodes.stop(node).await;
    }
}
