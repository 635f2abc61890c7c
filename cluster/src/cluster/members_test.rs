//! A cluster that grows from one node to three, in one process, with real stores and a network in memory.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use futures::future::join_all;
use onggi_storage_engine::StorageEngine;
use onggi_storage_engine::env::Environment;
use onggi_types::format::Level;
use tokio::time::Instant;

use super::{Cluster, ClusterNetwork, ClusterOptions, MembershipOptions};
use crate::SpreadBuckets;
use crate::client::Route;
use crate::data::testing::faulty_disk::{Faults, FaultyDisk};
use crate::data::testing::test_nodes;
use crate::data::{DataKey, EncryptionOptions};
use crate::error::ErrorKind;
use crate::id::{BucketId, ClusterId, GroupId, NodeId, TokenId, UserId};
use crate::metadata::command::Change;
use crate::metadata::key::OwnerSpace;
use crate::metadata::membership::AuthorityRecord;
use crate::metadata::object::command::{NewContent, PutObject, VersionSelector};
use crate::metadata::object::{self, VersionKind};
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::secret_box::{MasterKey, SecretBox};
use crate::metadata::system_change::SystemChange;
use crate::metadata::view::MetadataView;
use crate::peer::authority::Authority;
use crate::peer::memory::{Network, NetworkOptions};
use crate::peer::{AddressBook, Method};
use crate::placement::planner;
use crate::raft::RaftOptions;
use crate::testing::{TestEngine, initialize, new_node, put_object};

mod canary_test;
mod divided_bucket_test;
mod events_test;
mod full_disks_test;
mod held_view_test;
mod jobs_test;
mod recent_reads_test;
mod releases_test;
mod remote_reads_test;
mod split_test;
mod system_feed_test;
mod tiers_test;

const CLUSTER: ClusterId = [0xC1; 16];
const KEY: MasterKey = MasterKey([7; 32]);
const FIRST: NodeId = NodeId(1);
const WAIT_MAX: Duration = Duration::from_secs(60);

struct Nodes {
    network: Network,
    directories: BTreeMap<NodeId, TestEngine>,
    running: BTreeMap<NodeId, Cluster>,
    /// Faults of each node's disk.
    faults: BTreeMap<NodeId, Arc<Faults>>,
    authority: AuthorityRecord,
    gone_after: Duration,
    /// The newest format level that the nodes which are started next support.
    newest_level: Level,
    raft: RaftOptions,
    spread_buckets: SpreadBuckets,
    range_entries_max: u64,
}

impl Nodes {
    /// Founds a cluster with one node.
    async fn bootstrap() -> Self {
        Self::found_at(Level::NEWEST).await
    }

    /// Founds a cluster with a release that writes up to `level`.
    async fn found_at(level: Level) -> Self {
        Self::bootstrap_with(level, ClusterOptions::default().gone_after).await
    }

    async fn bootstrap_with(newest_level: Level, gone_after: Duration) -> Self {
        let authority = Authority::create(CLUSTER, 1_790_000_000_000).unwrap().seal(&SecretBox::new(&KEY.0)).unwrap();
        let network = Network::new(NetworkOptions::default());
        let directories = BTreeMap::new();
        let running = BTreeMap::new();
        let faults = BTreeMap::new();
        let raft = RaftOptions { start_timeout: WAIT_MAX, ..RaftOptions::default() };
        let mut nodes = Self {
            network,
            directories,
            running,
            faults,
            authority,
            gone_after,
            newest_level,
            raft,
            // Most tests write under the keys of users, and choose the key ranges themselves.
            spread_buckets: SpreadBuckets::Never,
            range_entries_max: 0,
        };
        nodes.run(FIRST).await;
        initialize(nodes.on(FIRST)).await;
        let membership = nodes.on(FIRST).membership().expect("is a member");
        membership.bootstrap(new_node(FIRST), &nodes.authority).await.unwrap();
        nodes
    }

    fn on(&self, node: NodeId) -> &Cluster {
        &self.running[&node]
    }

    async fn run(&mut self, node: NodeId) {
        let engine = self.open(node).await;
        let cluster = self.start(node, engine).await.unwrap();
        self.running.insert(node, cluster);
    }

    /// Starts the nodes at the same time, because each of them waits for the others.
    async fn run_all(&mut self, nodes: &[NodeId]) {
        let mut engines = Vec::new();
        for node in nodes {
            engines.push((*node, self.open(*node).await));
        }
        let start = async |(node, engine)| (node, self.start(node, engine).await.unwrap());
        let started = join_all(engines.into_iter().map(start)).await;
        self.running.extend(started);
    }

    async fn open(&mut self, node: NodeId) -> StorageEngine {
        let directory = self.directories.entry(node).or_default();
        let faults = self.faults.entry(node).or_default().clone();
        directory.open_in(Environment { fs: Arc::new(FaultyDisk { faults }), ..Environment::real() }).await
    }

    async fn start(&self, node: NodeId, engine: StorageEngine) -> crate::error::Result<Cluster> {
        let options = ClusterOptions {
            node,
            newest_level: self.newest_level,
            groups: 4,
            spread_buckets: self.spread_buckets,
            range_entries_max: self.range_entries_max,
            range_check_interval: Duration::from_millis(100),
            gone_after: self.gone_after,
            // Some tests need a second node that holds nothing, however slowly they run.
            mirror_after: Duration::from_secs(60 * 60),
            raft: self.raft.clone(),
            encryption: Some(EncryptionOptions { key: DataKey::derive(&KEY.0), encrypts_all: false }),
            ..ClusterOptions::default()
        };
        let network = self.network.clone();
        let membership =
            MembershipOptions { cluster: CLUSTER, master_key: KEY.into(), founder: node == FIRST, announcement: None };
        let network = ClusterNetwork {
            peers: network.peers(node),
            addresses: AddressBook::new(BTreeMap::new()),
            serve: Box::new(move |handlers| {
                network.serve(node, handlers);
                Ok(())
            }),
        };
        Cluster::start_member(options, engine, network, membership).await
    }

    fn set_full(&self, node: NodeId, full: bool) {
        self.faults[&node].full.store(full, Ordering::Relaxed);
        self.on(node).engine().disk().health().refresh().unwrap();
    }

    /// Waits until every running node knows whether this disk is full. They learn that only every second.
    async fn wait_until_known_as_full(&self, node: NodeId, full: bool) {
        let knows =
            |cluster: &Cluster| cluster.inner.data.spaces().get(node).is_some_and(|space| space.takes_objects != full);
        self.wait("every node knows the free space", || self.running.values().all(knows)).await;
    }

    async fn stop(&mut self, node: NodeId) {
        self.network.stop(node);
        self.running.remove(&node).unwrap().stop().await;
    }

    async fn stop_all(mut self) {
        while let Some(node) = self.running.keys().next().copied() {
            self.stop(node).await;
        }
    }

    async fn admit(&self, node: NodeId) {
        let token = TokenId([node.0 as u8; 16]);
        let metadata = self.on(FIRST).metadata();
        let create = SystemChange::CreateJoinToken { token, expires_ms: u64::MAX, zone: None };
        assert_eq!(metadata.commit(Change::System(create)).await.unwrap(), Outcome::Done);
        let admit = SystemChange::AdmitNode { token, node: new_node(node) };
        assert_eq!(metadata.commit(Change::System(admit)).await.unwrap(), Outcome::NodeAdmitted { node });
    }

    /// Adds two nodes to the first one, and waits until every group is on all three.
    async fn grow_to_three(&mut self) {
        for node in [NodeId(2), NodeId(3)] {
            self.admit(node).await;
            self.run(node).await;
        }
        self.placed_on(&[1, 2, 3]).await;
    }

    /// Waits until every group is on these nodes.
    async fn placed_on(&self, expected: &[u64]) {
        let expected: Vec<NodeId> = expected.iter().copied().map(NodeId).collect();
        let on = self.on(expected[0]);
        self.wait("every group is in place", || {
            on.placement().groups.values().all(|record| record.voters == expected && record.target == expected)
        })
        .await;
    }

    /// Waits until every running node knows that all groups are migrated, and that each volume is on three disks.
    async fn wait_for_three_holders(&self) {
        let is_done = |cluster: &Cluster| {
            let placement = cluster.placement();
            placement.groups_in_volumes().len() == placement.groups.len()
                && placement.volumes.values().all(|volume| volume.is_settled() && volume.holders.len() == 3)
        };
        self.wait("every volume is on three disks", || self.running.values().all(is_done)).await;
    }

    async fn wait(&self, what: &str, done: impl Fn() -> bool) {
        let deadline = Instant::now() + WAIT_MAX;
        while !done() {
            assert!(Instant::now() < deadline, "not within {WAIT_MAX:?}: {what}; {:#?}", self.status());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    fn leader_of(&self, group: GroupId) -> Option<NodeId> {
        let leads = |cluster: &Cluster| cluster.groups().find(group).is_some_and(|group| group.is_leader());
        self.running.iter().find(|(_, cluster)| leads(cluster)).map(|(node, _)| *node)
    }

    async fn wait_for_leader(&self, group: GroupId) -> NodeId {
        loop {
            self.wait("the group has a leader", || self.leader_of(group).is_some()).await;
            // It may have lost its leadership in the meantime.
            if let Some(leader) = self.leader_of(group) {
                return leader;
            }
        }
    }

    /// Waits until no leadership is due to be transferred in the background.
    async fn wait_for_planned_leaders(&self) {
        let is_as_planned = |cluster: &Cluster| {
            let placement = cluster.placement();
            let planned = planner::planned_leaders(&placement);
            !placement.has_moves() && planned.into_iter().all(|(group, node)| self.leader_of(group) == Some(node))
        };
        self.wait("every group has its planned leader", || self.running.values().all(is_as_planned)).await;
    }

    fn status(&self) -> Vec<super::ClusterStatus> {
        self.running.values().map(Cluster::status).collect()
    }
}

async fn put(cluster: &Cluster, bucket: BucketId, key: &str, body: &Bytes) -> crate::error::Result<Outcome> {
    let owner = UserId::ROOT.owner_key();
    let mut writer = cluster.data().blob_writer(owner, false);
    writer.push(body.clone()).await?;
    commit_object(cluster, bucket, key, writer.finish().await?).await
}

async fn commit_object(
    cluster: &Cluster,
    bucket: BucketId,
    key: &str,
    content: NewContent,
) -> crate::error::Result<Outcome> {
    let owner = UserId::ROOT.owner_key();
    let put = PutObject { content, ..put_object(bucket, key) };
    cluster.metadata().commit(Change::Owner { owner, change: OwnerChange::put_object(put) }).await
}

async fn get(cluster: &Cluster, bucket: BucketId, key: &str) -> crate::error::Result<Bytes> {
    let owner = UserId::ROOT.owner_key();
    let key = key.to_owned();
    let find =
        move |view: &dyn MetadataView| object::query::version(view, owner, bucket, &key, VersionSelector::Latest);
    let (found, _latest) = cluster.metadata().read(Route::Owner(owner), find).await?.expect("is there");
    let VersionKind::Object(object) = found.kind else { panic!("a delete marker") };
    let bytes = object.bytes;
    let pieces: Vec<Bytes> = cluster.data().read(&object.content, bytes, 0..bytes).try_collect().await?;
    Ok(pieces.concat().into())
}

/// Returns root's records in ascending order, then in descending order.
async fn all_records(cluster: &Cluster) -> Vec<(Vec<u8>, Vec<u8>)> {
    let owner = UserId::ROOT.owner_key();
    let walk = move |view: &dyn MetadataView| {
        let mut records = Vec::new();
        let mut take = |key: &[u8], value: &[u8]| {
            records.push((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        };
        let range = OwnerSpace(owner).all();
        view.scan(range.bounds(), &mut take)?;
        view.scan_reverse(range.bounds(), &mut take)?;
        Ok(records)
    };
    cluster.metadata().read(Route::Owner(owner), walk).await.unwrap()
}

async fn make_bucket(cluster: &Cluster) -> BucketId {
    match cluster.metadata().create_bucket(UserId::ROOT, "bucket".to_owned(), String::new()).await.unwrap() {
        Outcome::BucketCreated { bucket } => bucket,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_with_data_becomes_three_and_any_of_them_serves() {
    let mut nodes = Nodes::bootstrap().await;
    let bucket = make_bucket(nodes.on(FIRST)).await;
    let small = Bytes::from_static(b"small");
    let large = test_nodes::body(9_000_000, 1);
    put(nodes.on(FIRST), bucket, "small", &small).await.unwrap();
    put(nodes.on(FIRST), bucket, "large", &large).await.unwrap();
    nodes.grow_to_three().await;
    for node in [1, 2, 3].map(NodeId) {
        assert_eq!(get(nodes.on(node), bucket, "small").await.unwrap(), small, "{node:?}");
        assert_eq!(get(nodes.on(node), bucket, "large").await.unwrap(), large, "{node:?}");
    }
    for (number, writer) in [1, 2, 3].map(NodeId).into_iter().enumerate() {
        let key = format!("by {number}");
        let body = Bytes::from(vec![number as u8; 100_000]);
        put(nodes.on(writer), bucket, &key, &body).await.unwrap();
        for reader in [1, 2, 3].map(NodeId) {
            assert_eq!(get(nodes.on(reader), bucket, &key).await.unwrap(), body, "{writer:?} {reader:?}");
        }
    }

    // Any one of them may stop.
    nodes.stop(FIRST).await;
    let body = Bytes::from_static(b"without the founder");
    put(nodes.on(NodeId(2)), bucket, "later", &body).await.unwrap();
    assert_eq!(get(nodes.on(NodeId(3)), bucket, "later").await.unwrap(), body);
    nodes.run(FIRST).await;
    assert_eq!(get(nodes.on(FIRST), bucket, "later").await.unwrap(), body);
    nodes.stop(NodeId(2)).await;
    nodes.stop(FIRST).await;
    let error = put(nodes.on(NodeId(3)), bucket, "alone", &body).await.unwrap_err();
    assert!(
        matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::NotLeader | ErrorKind::OutcomeUnknown),
        "{error}"
    );
    assert!(get(nodes.on(NodeId(3)), bucket, "later").await.is_err(), "a minority answers nothing");
    nodes.stop(NodeId(3)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partitioned_node_detects_it_whichever_node_led() {
    let mut nodes = Nodes::bootstrap().await;
    let all = [1, 2, 3].map(NodeId);
    nodes.grow_to_three().await;
    nodes
        .wait("all know the voters", || {
            let mut systems = nodes.running.values().map(|cluster| cluster.groups().system());
            systems.all(|system| system.members_are_settled() && system.voters().len() == 3)
        })
        .await;
    for node in all {
        nodes.network.isolate(node, all.into_iter().filter(|other| *other != node));
        for other in all {
            assert_eq!(nodes.on(other).reaches_majority(), other != node, "{other:?}, {node:?} is cut off");
        }
        nodes.network.heal_all();
        assert!(nodes.on(node).reaches_majority());
    }
    for node in all {
        nodes.stop(node).await;
    }
}

/// The node that counts what is left to copy may be another one than the node that runs the rebalancer.
#[tokio::test(flavor = "multi_thread")]
async fn every_node_learns_from_the_rebalancer_which_nodes_are_gone() {
    let mut nodes = Nodes::bootstrap_with(Level::NEWEST, Duration::from_secs(1)).await;
    nodes.grow_to_three().await;
    assert_eq!(nodes.on(NodeId(2)).gone_nodes().await, []);
    nodes.stop(NodeId(3)).await;
    let deadline = Instant::now() + WAIT_MAX;
    for node in [FIRST, NodeId(2)] {
        while nodes.on(node).gone_nodes().await != [NodeId(3)] {
            assert!(Instant::now() < deadline, "{node:?} does not hear of it");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    nodes.stop(NodeId(2)).await;
    nodes.stop(FIRST).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_replica_serves_the_group_remotely() {
    let mut nodes = Nodes::bootstrap().await;
    let bucket = make_bucket(nodes.on(FIRST)).await;
    nodes.admit(NodeId(2)).await;
    nodes.run(NodeId(2)).await;
    let outsider = NodeId(2);
    assert!(nodes.on(outsider).groups().find(GroupId(1)).is_none());
    let body = Bytes::from(vec![9; 200_000]);
    put(nodes.on(outsider), bucket, "from afar", &body).await.unwrap();
    assert_eq!(get(nodes.on(outsider), bucket, "from afar").await.unwrap(), body);
    let inline = Bytes::from_static(b"inline");
    put(nodes.on(FIRST), bucket, "inline", &inline).await.unwrap();
    assert_eq!(get(nodes.on(outsider), bucket, "inline").await.unwrap(), inline);
    // There are more records than a page holds. Read in pages from either end, they are the same as on the node that
    // has them.
    for number in 0..100 {
        put(nodes.on(FIRST), bucket, &format!("many/{number:03}"), &inline).await.unwrap();
    }
    let at_home = all_records(nodes.on(FIRST)).await;
    assert!(at_home.len() > 200, "{}", at_home.len());
    assert_eq!(all_records(nodes.on(outsider)).await, at_home);
    nodes.stop(outsider).await;
    nodes.stop(FIRST).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_replica_is_overdue_reads_on_the_leader() {
    let mut nodes = Nodes::bootstrap().await;
    let bucket = make_bucket(nodes.on(FIRST)).await;
    nodes.grow_to_three().await;
    let group = nodes.on(FIRST).placement().group_of(UserId::ROOT.owner_key());
    for cluster in nodes.running.values() {
        cluster.groups().find(group).unwrap().record_overdue(u64::MAX);
    }
    let remote_reads = || -> u64 {
        let calls = nodes.network.calls().into_iter();
        calls.filter(|((.., method), _)| *method == Method::VIEW_OPEN.0).map(|(_, (count, _))| count).sum()
    };
    let before = remote_reads();
    for (node, cluster) in &nodes.running {
        let body = Bytes::from(node.0.to_string());
        put(cluster, bucket, "key", &body).await.unwrap();
        assert_eq!(get(cluster, bucket, "key").await.unwrap(), body);
    }
    assert!(remote_reads() > before);
    for node in [1, 2, 3].map(NodeId) {
        nodes.stop(node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_hands_over_a_group_whose_followers_lack_the_last_entry() {
    let mut nodes = Nodes::bootstrap().await;
    let bucket = make_bucket(nodes.on(FIRST)).await;
    let all = [1, 2, 3].map(NodeId);
    nodes.grow_to_three().await;
    let group = nodes.on(FIRST).placement().group_of(UserId::ROOT.owner_key());
    // The network delays an entry for long enough that the leadership transfer can begin while it is in flight.
    nodes.network.set_delay(Duration::from_millis(50)..=Duration::from_millis(50));
    // An attempt does not count unless the entry was seen in flight.
    for attempt in 0.. {
        assert!(attempt < 20, "the followers were never behind");
        let cluster = nodes.on(nodes.wait_for_leader(group).await);
        let replica = cluster.groups().find(group).unwrap();
        let leader = cluster.status().node;
        let is_behind = |node: &NodeId| *node == leader || replica.entries_behind(*node).is_some_and(|lag| lag > 0);
        let hand_over = async {
            let end = Instant::now() + Duration::from_secs(1);
            while !all.iter().all(is_behind) {
                if Instant::now() > end {
                    return None;
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            cluster.transfer_leadership(Duration::from_secs(10)).await;
            Some(replica.is_leader())
        };
        let body = Bytes::from_static(b"small");
        if let (_, Some(still_leads)) = tokio::join!(put(cluster, bucket, "key", &body), hand_over) {
            assert!(!still_leads);
            return;
        }
    }
}

/// Whichever node takes the request, only the leader's disk matters.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_refuses_where_it_leads_and_nowhere_else() {
    let mut nodes = Nodes::bootstrap().await;
    let bucket = make_bucket(nodes.on(FIRST)).await;
    let all = [1, 2, 3].map(NodeId);
    nodes.grow_to_three().await;
    nodes.wait_for_three_holders().await;
    let group = nodes.on(FIRST).placement().group_of(UserId::ROOT.owner_key());
    let small = Bytes::from_static(b"small");
    let large = test_nodes::body(300_000, 1);

    let replica = |node: NodeId| nodes.on(node).groups().find(group).unwrap();
    let term_led_by = |node: NodeId| replica(node).is_leader().then(|| replica(node).status().term);
    // Leaders are rebalanced from time to time, so an attempt during a leadership transfer does not count.
    for attempt in 0.. {
        assert!(attempt < 10, "the leader changed again and again");
        let leader = nodes.wait_for_leader(group).await;
        let term = term_led_by(leader);
        nodes.set_full(leader, true);
        let mut outcomes = Vec::new();
        for node in all {
            outcomes.push(put(nodes.on(node), bucket, "refused", &small).await);
        }
        let led_throughout = term.is_some() && term_led_by(leader) == term;
        // Without the first wait, the second could end before the news of the full disk arrives.
        nodes.wait_until_known_as_full(leader, true).await;
        nodes.set_full(leader, false);
        nodes.wait_until_known_as_full(leader, false).await;
        if led_throughout {
            let kinds: Vec<_> = outcomes.iter().map(|outcome| outcome.as_ref().unwrap_err().kind()).collect();
            assert_eq!(kinds, [ErrorKind::Full; 3], "{outcomes:?}");
            break;
        }
    }

    nodes.wait_for_planned_leaders().await;
    let follower = all.into_iter().find(|node| !replica(*node).is_leader()).unwrap();
    nodes.set_full(follower, true);
    for node in all {
        for (name, body) in [("small", &small), ("large", &large)] {
            let key = format!("{name} through {}", node.0);
            put(nodes.on(node), bucket, &key, body).await.unwrap();
            // The node with the full disk accepts no log entries, so it has to forward reads to another node.
            for reader in all {
                assert_eq!(get(nodes.on(reader), bucket, &key).await.unwrap(), *body, "{key}, read on {reader:?}");
            }
        }
    }
    nodes.admit(NodeId(4)).await;
    let knows_newcomer = || nodes.on(follower).placement().nodes.contains_key(&NodeId(4));
    nodes.wait("the node with the full disk knows the current placement", knows_newcomer).await;
    for node in all {
        nodes.stop(node).await;
    }
}
