//! Tests on which node a machine reads a group of which it has no replica, and with how many calls.

use std::future::ready;

use futures::{StreamExt, stream};

use super::{FIRST, Nodes};
use crate::client::Route;
use crate::client::ranges::BucketRef;
use crate::id::{GroupId, NodeId, OwnerKey, UserId};
use crate::metadata::bucket::BucketRecord;
use crate::metadata::command::Change;
use crate::metadata::key::BucketSpace;
use crate::metadata::object::command::VersionSelector;
use crate::metadata::object::query::{ListObjects, list_objects, version};
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::view::MetadataView;
use crate::peer::Method;
use crate::testing::{put_object, until};

const ALL: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];
const BUCKET: &str = "remote";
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

/// Creates a bucket with objects that are named "0", "1" and so on.
async fn numbered_objects(nodes: &Nodes, count: usize) -> BucketSpace {
    let owner = UserId::ROOT.owner_key();
    let metadata = nodes.on(FIRST).metadata();
    let created = metadata.create_bucket(UserId::ROOT, BUCKET.to_owned(), String::new()).await.unwrap();
    let Outcome::BucketCreated { bucket } = created else { panic!("{created:?}") };
    for number in 0..count {
        let change = OwnerChange::put_object(put_object(bucket, &number.to_string()));
        metadata.commit(Change::Owner { owner, change }).await.unwrap();
    }
    BucketSpace::new(owner, bucket)
}

/// Returns a node without a replica of the owner's group.
fn outsider_of(nodes: &Nodes, owner: OwnerKey) -> Option<NodeId> {
    let group = nodes.on(FIRST).metadata().group_of(owner);
    ALL.into_iter().find(|node| nodes.on(*node).groups().find(group).is_none())
}

fn calls_by(nodes: &Nodes, node: NodeId, methods: &[Method]) -> u64 {
    let calls = nodes.network.calls().into_iter();
    let counted = calls.filter(|((from, _, method), _)| *from == node && methods.contains(&Method(*method)));
    counted.map(|(_, (count, _))| count).sum()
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
    let BucketSpace { owner, bucket } = numbered_objects(&nodes, LIMIT + 1).await;
    let list = move |view: &dyn MetadataView| {
        list_objects(view, owner, bucket, &ListObjects { limit: LIMIT, ..ListObjects::default() })
    };
    // The jobs of the node scan too, so the listing is repeated until it is alone.
    until("a listing takes one scan", async || {
        let Some(outsider) = outsider_of(&nodes, owner) else { return false };
        let before = calls_by(&nodes, outsider, &[Method::VIEW_SCAN]);
        let page = nodes.on(outsider).metadata().read(Route::Owner(owner), list).await.unwrap();
        assert_eq!(page.objects.len(), LIMIT);
        assert!(page.next.is_some());
        calls_by(&nodes, outsider, &[Method::VIEW_SCAN]) == before + 1
    })
    .await;

    for node in ALL {
        nodes.stop(node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lookup_of_an_object_takes_one_call_and_leaves_no_view_open() {
    const METHODS: &[Method] = &[Method::VIEW_OPEN, Method::VIEW_GET, Method::VIEW_SCAN, Method::VIEW_CLOSE];
    /// Far more than the views that a node keeps open. A lookup that it refuses takes another call.
    const MANY_LOOKUPS: u64 = 7000;
    let mut nodes = four_nodes().await;
    let space = numbered_objects(&nodes, 2).await;
    // Looks up a name, with a query that may read another name instead.
    let exists = async |node: NodeId, bucket: BucketRef, name: &str, read: &'static str| {
        let query = move |view: &dyn MetadataView, owner: OwnerKey, range: &BucketRecord| {
            version(view, owner, range.id, read, VersionSelector::Latest)
        };
        nodes.on(node).metadata().read_name(bucket, name.to_owned(), query).await.unwrap().unwrap().found.is_some()
    };
    let mut reader = FIRST;
    for bucket in [space.into(), BucketRef::Name { owner: space.owner, name: BUCKET.to_owned() }] {
        until("each lookup takes one call", async || {
            let Some(outsider) = outsider_of(&nodes, space.owner) else { return false };
            reader = outsider;
            let before = calls_by(&nodes, reader, METHODS);
            for _ in 0..3 {
                assert!(exists(reader, bucket.clone(), "0", "0").await);
                assert!(!exists(reader, bucket.clone(), "missing", "missing").await);
            }
            calls_by(&nodes, reader, METHODS) == before + 6
        })
        .await;
    }
    assert!(exists(reader, space.into(), "0", "1").await, "a record that was not prefetched");
    assert!(!exists(reader, space.into(), "0", "2").await);
    let before = calls_by(&nodes, reader, &[Method::VIEW_OPEN]);
    let lookups = stream::iter(0..MANY_LOOKUPS).map(|_| exists(reader, space.into(), "0", "0"));
    assert!(lookups.buffer_unordered(8).all(ready).await);
    // The node's jobs and the changes of leaders add a few calls.
    let calls = calls_by(&nodes, reader, &[Method::VIEW_OPEN]) - before;
    assert!(calls < MANY_LOOKUPS + 800, "{calls}");

    for node in ALL {
        nodes.stop(node).await;
    }
}
