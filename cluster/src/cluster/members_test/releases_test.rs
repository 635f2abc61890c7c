//! Two releases in one cluster. The older one knows the formats of the first level, the newer one also those of the
//! second.

use std::time::Duration;

use bytes::Bytes;
use onggi_types::format::Level;
use tokio::time::Instant;

use super::{FIRST, Nodes, WAIT_MAX, commit_object, get, make_bucket, put};
use crate::client::Route;
use crate::error::ErrorKind;
use crate::format_level;
use crate::id::{BucketId, GroupId, NodeId, UserId};
use crate::metadata::key::GroupSpace;
use crate::metadata::membership;
use crate::metadata::object::Content;
use crate::metadata::object::command::NewContent;
use crate::metadata::outcome::Outcome;
use crate::metadata::view::MetadataView;
use crate::peer::Method;

const OLD: Level = Level(1);
const NEW: Level = Level(2);
const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const LAST: NodeId = ALL[2];

impl Nodes {
    /// Returns three nodes of the older release that have every group, and a bucket.
    async fn three_old() -> (Self, BucketId) {
        let mut nodes = Self::found_at(OLD).await;
        nodes.grow_to_three().await;
        let bucket = make_bucket(nodes.on(FIRST)).await;
        (nodes, bucket)
    }

    async fn install(&mut self, node: NodeId, release: Level) {
        self.stop(node).await;
        self.run_release(node, release).await;
    }

    async fn run_release(&mut self, node: NodeId, release: Level) {
        self.newest_level = release;
        self.run(node).await;
    }

    /// Returns why the node does not start. Its disk is left as after a kill.
    async fn start_error(&mut self, node: NodeId, release: Level) -> String {
        self.newest_level = release;
        let engine = self.open(node).await;
        let refused = self.start(node, engine).await.err().expect("does not start").to_string();
        self.network.stop(node);
        let image = self.directories[&node].killed();
        self.directories.insert(node, image);
        refused
    }

    fn group(&self) -> GroupId {
        self.on(FIRST).placement().group_of(UserId::ROOT.owner_key())
    }

    /// Makes each node the leader in turn. Under each leader, every node stores an object and reads the objects of all
    /// other nodes.
    async fn each_leads_and_serves(&self, bucket: BucketId, round: &str) {
        for leader in ALL {
            self.lead(leader).await;
            let body = Bytes::from(vec![leader.0 as u8; 100_000]);
            let key = |node: NodeId| format!("{round}, {} leads, through {}", leader.0, node.0);
            for node in ALL {
                if self.level().await == OLD {
                    self.put_like_first_release(node, bucket, &key(node), &body).await;
                } else {
                    put(self.on(node), bucket, &key(node), &body).await.unwrap();
                }
            }
            for (reader, writer) in ALL.into_iter().flat_map(|reader| ALL.map(|writer| (reader, writer))) {
                assert_eq!(get(self.on(reader), bucket, &key(writer)).await.unwrap(), body, "on {reader:?}");
            }
        }
    }

    async fn put_like_first_release(&self, node: NodeId, bucket: BucketId, key: &str, body: &Bytes) -> NewContent {
        let data = self.on(node).data();
        let content = data.write_like_first_release(UserId::ROOT.owner_key(), body.clone()).await.unwrap();
        let outcome = commit_object(self.on(node), bucket, key, content.clone()).await.unwrap();
        assert!(matches!(outcome, Outcome::ObjectWritten(_)), "{outcome:?}");
        content
    }

    async fn lead(&self, leader: NodeId) {
        let deadline = Instant::now() + WAIT_MAX;
        let on = |node: NodeId| self.on(node).groups().find(self.group()).expect("is here");
        while !on(leader).is_leader() {
            assert!(Instant::now() < deadline, "{leader:?} does not come to lead");
            if let Some(led) = ALL.into_iter().map(on).find(|group| group.is_leader()) {
                // The next check shows the result.
                let _ = led.transfer_leader(leader, Duration::from_secs(2)).await;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn level(&self) -> Level {
        self.on(FIRST).metadata().read(Route::System, membership::query::levels).await.unwrap().cluster
    }

    async fn wait_for_level_raise(&self) {
        let deadline = Instant::now() + WAIT_MAX;
        while self.level().await != NEW {
            assert!(Instant::now() < deadline, "the level is not raised");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Returns the format of the record in which each replica keeps its decisions. It has a newer format since the
    /// second level.
    fn record_formats(&self) -> Vec<u8> {
        let form = |node: &NodeId| {
            let view = self.on(*node).groups().find(self.group()).expect("is here").local_view().unwrap();
            view.get(&GroupSpace(self.group()).decisions()).unwrap().expect("is there")[0]
        };
        ALL.iter().map(form).collect()
    }

    /// Returns how many snapshots other nodes have begun to send to the node.
    fn snapshots_to(&self, node: NodeId) -> u64 {
        let calls = self.network.calls();
        let of_snapshots =
            calls.iter().filter(|((_, to, method), _)| *to == node && *method == Method::RAFT_SNAPSHOT_BEGIN.0);
        of_snapshots.map(|(_, (calls, _))| calls).sum()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_are_upgraded_one_at_a_time_and_newer_formats_start_after_the_last() {
    let (mut nodes, bucket) = Nodes::three_old().await;
    for node in [FIRST, ALL[1]] {
        nodes.install(node, NEW).await;
        nodes.each_leads_and_serves(bucket, &format!("{} is new", node.0)).await;
        assert_eq!((nodes.level().await, nodes.record_formats()), (OLD, vec![1; 3]));
    }

    // The old node falls behind the log, so that a new one sends it a snapshot.
    nodes.stop(LAST).await;
    let body = Bytes::from_static(b"while the old one was away");
    put(nodes.on(FIRST), bucket, "away", &body).await.unwrap();
    // The status of a replica can lag behind its last reply, but not behind the reply before that.
    put(nodes.on(FIRST), bucket, "still away", &body).await.unwrap();
    // Either of the two may lead later, so the follower must purge as far as the leader, even if it has applied less.
    let replica = |node: NodeId| nodes.on(node).groups().find(nodes.group()).unwrap();
    let applied = replica(FIRST).status().applied_index.max(replica(ALL[1]).status().applied_index).unwrap();
    for node in [FIRST, ALL[1]] {
        replica(node).purge_through(applied, WAIT_MAX).await.unwrap();
    }
    let before = nodes.snapshots_to(LAST);
    nodes.run_release(LAST, OLD).await;
    nodes.each_leads_and_serves(bucket, "after a snapshot").await;
    assert_eq!(get(nodes.on(LAST), bucket, "away").await.unwrap(), body);
    assert!(nodes.snapshots_to(LAST) > before, "it came by the log");
    assert_eq!((nodes.level().await, nodes.record_formats()), (OLD, vec![1; 3]));

    nodes.install(LAST, NEW).await;
    nodes.wait_for_level_raise().await;
    // Each node soon learns the new level. The first command from a node that knows it is enough.
    let deadline = Instant::now() + WAIT_MAX;
    while nodes.record_formats() != [2; 3] {
        assert!(Instant::now() < deadline, "newer forms are not written: {:?}", nodes.record_formats());
        put(nodes.on(FIRST), bucket, "newer", &body).await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    nodes.each_leads_and_serves(bucket, "all are new").await;
    assert_eq!(nodes.record_formats(), [2; 3]);
    for node in ALL {
        nodes.stop(node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_release_that_comes_back_too_late_does_not_start_and_says_why() {
    let (mut nodes, bucket) = Nodes::three_old().await;
    for node in [ALL[1], LAST] {
        nodes.install(node, NEW).await;
    }
    // The node has reported the level that it can write, and is down when the last node reports its level.
    let deadline = Instant::now() + WAIT_MAX;
    while nodes.on(FIRST).metadata().read(Route::System, membership::query::levels).await.unwrap().newest_level(LAST)
        != NEW
    {
        assert!(Instant::now() < deadline, "what the node can write is not on record");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    nodes.stop(LAST).await;
    nodes.install(FIRST, NEW).await;
    nodes.wait_for_level_raise().await;
    let body = Bytes::from_static(b"in a newer form");
    put(nodes.on(FIRST), bucket, "newer", &body).await.unwrap();

    let why = format_level::check(OLD, NEW).unwrap_err().to_string();
    assert_eq!(nodes.start_error(LAST, OLD).await, why);
    nodes.run_release(LAST, NEW).await;
    assert_eq!(get(nodes.on(LAST), bucket, "newer").await.unwrap(), body);
    nodes.on(LAST).engine().metadata_store().flush().await.unwrap();
    nodes.stop(LAST).await;
    // At this point the newer formats are on its own disk.
    assert_eq!(nodes.start_error(LAST, OLD).await, why);
    nodes.run_release(LAST, NEW).await;
    for node in ALL {
        nodes.stop(node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn blobs_of_the_first_release_move_with_their_group_until_they_are_migrated() {
    let mut nodes = Nodes::found_at(OLD).await;
    let bucket = make_bucket(nodes.on(FIRST)).await;
    let body = Bytes::from(vec![7; 300_000]);
    let written = nodes.put_like_first_release(FIRST, bucket, "old", &body).await;
    let Content::Blob { blob, .. } = written.content else { panic!("{written:?}") };
    for node in [ALL[1], LAST] {
        nodes.admit(node).await;
        nodes.run_release(node, Level::NEWEST).await;
    }
    nodes.placed_on(&[1, 2, 3]).await;
    for node in ALL {
        let stored = nodes.on(node).engine().chunk_store().chunks_of(vec![blob]).await.unwrap();
        assert_eq!(stored, [[(0, 300_000)]], "{node:?} has a vote");
    }

    let refused = put(nodes.on(LAST), bucket, "new", &body).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Unavailable);
    assert!(refused.to_string().contains("release 0.1.0"), "{refused}");
    put(nodes.on(LAST), bucket, "small", &Bytes::from_static(b"small")).await.unwrap();

    nodes.install(FIRST, Level::NEWEST).await;
    nodes.wait_for_three_holders().await;
    put(nodes.on(LAST), bucket, "new", &body).await.unwrap();
    for node in ALL {
        for key in ["old", "new"] {
            assert_eq!(get(nodes.on(node), bucket, key).await.unwrap(), body, "{key} on {node:?}");
        }
    }
    for node in ALL {
        nodes.stop(node).await;
    }
}
