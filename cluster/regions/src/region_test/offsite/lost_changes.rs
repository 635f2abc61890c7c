//! Tests the ways in which a mirror could lose an object or a delete: a restore, lifecycle, a deleted bucket, a
//! request that is still on its way, and a remote that rewrites keys.

use onggi_cluster::remote::memory::Faults;
use onggi_cluster::remote::{PutOptions, RemoteBody, RemoteStore};
use onggi_metadata::id::VersionId;
use onggi_metadata::lifecycle::ExpireVersions;
use onggi_metadata::outcome::Refusal;
use onggi_metadata::replication::RefillOutbox;
use onggi_metadata::replication::mirror::MirrorRecord;

use super::{ID, Mirrored, PLAIN};
use crate::region_test::rollback::until;
use crate::region_test::*;

impl Mirrored {
    /// Gives the remote what a cluster would have sent after the backup from which this one was restored.
    async fn put_newer_at_remote(&self, key: &str) {
        self.put_at_remote(key, VersionId::new(self.versions(key).await[0].clock() + 1, 0)).await;
    }

    async fn put_at_remote(&self, key: &str, stamp: VersionId) {
        let user_metadata = vec![("onggi-version".to_owned(), stamp.to_string())];
        let headers = ObjectHeaders { user_metadata, ..ObjectHeaders::default() };
        let options = PutOptions { headers, ..PutOptions::default() };
        self.remote.put(key, &options, RemoteBody::from_bytes("newer".into())).await.expect("puts");
    }

    async fn resync(&self) {
        let begin = RefillOutbox::Begin { destination: ID, with_replicas: true };
        for refill in [begin, RefillOutbox::Replay { destination: ID, rows: 100 }] {
            self.region.change(OwnerChange::RefillOutbox { bucket: self.bucket, refill }).await;
        }
        self.drained().await;
    }

    async fn requeue(&self, key: &str) {
        let requeue =
            OwnerChange::RequeueMirrorKey { bucket: self.bucket, destination: ID, key: key.to_owned(), foreign: None };
        self.region.change(requeue).await;
    }

    async fn expire(&self, key: &str) {
        let versions = vec![(key.to_owned(), self.versions(key).await[0])];
        self.attempt(OwnerChange::ExpireVersions(ExpireVersions { bucket: self.bucket, versions })).await;
    }

    async fn delete_bucket(&self) -> Outcome {
        let change = OwnerChange::DeleteBucket { bucket: self.bucket };
        self.region.cluster.metadata().commit(Change::Owner { owner: owner(), change }).await.expect("commits")
    }
}

async fn keeps_newer_objects(bucket: BucketId) {
    let mirrored = Mirrored::new(bucket, 0).await;
    let kept = ["expired", "resynced", "tagged"];
    for key in kept.into_iter().chain(["written"]) {
        mirrored.put(key, 10).await;
        mirrored.put_newer_at_remote(key).await;
    }
    mirrored.set_rule_for_new_objects().await;
    mirrored.expire_everything().await;
    mirrored.expire("expired").await;
    let version = VersionSelector::Latest;
    mirrored.attempt(OwnerChange::SetObjectTags { bucket, key: "tagged".to_owned(), version, tags: Vec::new() }).await;
    mirrored.put("written", 20).await;
    mirrored.region.begin_to_send(Arc::new(NoRegions));
    mirrored.drained().await;
    mirrored.resync().await;
    let objects = mirrored.remote.objects();
    assert_eq!(kept.map(|key| objects[key].body.clone()), ["newer"; 3]);
    assert_eq!(objects["written"].body.len(), 20);
    assert_eq!(mirrored.counts().await.0.dead_letters, 3);
    let [_, extra, _, newer] = mirrored.verify().await;
    assert_eq!([extra, newer], [vec!["expired"], vec!["resynced", "tagged"]]);

    let metadata = mirrored.region.cluster.metadata();
    let replaces_before_ms = metadata.latest_time().unix_ms + 1;
    let mirror = Some(MirrorRecord { user: UserId::ROOT, bucket, name: "b".to_owned(), replaces_before_ms });
    let allow = SystemChange::AssignMirror { remote: mirrored.remote_id, mirror };
    metadata.commit(Change::System(allow)).await.expect("commits");
    mirrored.resync().await;
    mirrored.assert_equal().await;
    assert_eq!(mirrored.counts().await.0.dead_letters, 0);
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_bucket_replaces_newer_objects_only_at_an_admins_word() {
    futures::future::join_all([PLAIN, BUCKET].map(keeps_newer_objects)).await;
}

/// Lifecycle does the same to a key that has expired. The marker is newer than the object at the remote.
#[tokio::test(flavor = "multi_thread")]
async fn removing_a_delete_marker_does_not_give_up_a_newer_object() {
    let mirrored = Mirrored::new(BUCKET, 0).await;
    let keys = ["emptied", "undeleted"];
    for key in keys {
        mirrored.put(key, 10).await;
        mirrored.put_newer_at_remote(key).await;
    }
    mirrored.set_rule_for_new_objects().await;
    for key in keys {
        mirrored.delete(key, VersionSelector::Latest).await;
        let versions = mirrored.versions(key).await;
        if key == "emptied" {
            mirrored.delete(key, VersionSelector::Id(versions[1])).await;
        }
        mirrored.delete(key, VersionSelector::Id(versions[0])).await;
    }
    mirrored.region.begin_to_send(Arc::new(NoRegions));
    mirrored.drained().await;
    let bodies: Vec<_> = mirrored.remote.objects().into_values().map(|copy| copy.body).collect();
    assert_eq!(bodies, ["newer"; 2]);
    assert_eq!(mirrored.counts().await.0.dead_letters, 2);
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_does_not_expire_before_the_first_walk_has_reached_it() {
    let mirrored = Mirrored::new(PLAIN, 0).await;
    for key in ["a", "b"] {
        mirrored.put(key, 1).await;
    }
    mirrored.set_rule(false).await;
    mirrored.expire_everything().await;
    mirrored.expire("a").await;
    let refill = RefillOutbox::Step { destination: ID, versions: 1 };
    mirrored.region.change(OwnerChange::RefillOutbox { bucket: PLAIN, refill }).await;
    mirrored.expire("b").await;
    mirrored.region.begin_to_send(Arc::new(NoRegions));
    mirrored.drained().await;
    for key in ["a", "b"] {
        mirrored.expire(key).await;
    }
    assert_eq!((mirrored.local().await.len(), mirrored.at_remote().len()), (0, 2));
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_is_deleted_only_after_its_deletes_were_sent() {
    let mirrored = Mirrored::started(PLAIN, true).await;
    mirrored.put("k", 1).await;
    mirrored.drained().await;
    mirrored.remote.set_faults(Faults { is_down: true, ..Faults::default() });
    mirrored.delete("k", VersionSelector::Latest).await;
    assert_eq!(mirrored.delete_bucket().await, Outcome::Refused(Refusal::MirrorBehind));
    mirrored.remote.set_faults(Faults::default());
    until("the bucket stays", async || mirrored.delete_bucket().await == Outcome::Done).await;
    assert!(mirrored.remote.objects().is_empty());
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_changes_while_it_waits_counts_once() {
    let mirrored = Mirrored::new(BUCKET, 0).await;
    mirrored.set_rule_for_new_objects().await;
    for bytes in [100, 200, 30] {
        mirrored.put("k", bytes).await;
    }
    mirrored.put("deleted", 1_000).await;
    mirrored.delete("deleted", VersionSelector::Latest).await;
    let counts = mirrored.counts().await.0;
    assert_eq!((counts.rows, counts.bytes), (2, 30));
    let versions = mirrored.region.versions(BUCKET).await;
    assert!(
        versions.iter().all(|listed| listed.is_latest != (listed.record.replication.state == ReplicationState::None))
    );
    mirrored.region.begin_to_send(Arc::new(NoRegions));
    mirrored.assert_equal().await;
    mirrored.region.stop().await;
}

/// The remote ignores conditions, and the bytes of the newer object are gone when the older one would arrive.
#[tokio::test(flavor = "multi_thread")]
async fn a_late_write_does_not_replace_an_object_that_was_deleted_here_since() {
    let mirrored = Mirrored::started(PLAIN, false).await;
    let faults = Faults { ignores_conditions: true, late_max: 3 * WRITE_EXPIRY, ..Faults::default() };
    mirrored.remote.set_versioned(true);
    mirrored.remote.set_faults(Faults { late: 1.0, ..faults });
    let keys: Vec<String> = (0..12).map(|number| number.to_string()).collect();
    for key in &keys {
        mirrored.put(key, 1).await;
    }
    until("nothing is sent", async || mirrored.remote.calls("put") >= 12).await;
    mirrored.remote.set_faults(faults);
    for key in &keys {
        mirrored.put(key, 2).await;
    }
    mirrored.drained().await;
    for key in &keys {
        mirrored.delete(key, VersionSelector::Latest).await;
    }
    mirrored.remote.settle().await;
    for key in &keys {
        let sizes: Vec<usize> = mirrored.remote.versions(key).iter().flatten().map(|copy| copy.body.len()).collect();
        assert!(sizes == [1, 2] || sizes == [2], "{key}: {sizes:?}");
    }
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_remote_that_takes_no_short_signatures_gets_ordinary_ones() {
    let mirrored = Mirrored::started(PLAIN, true).await;
    mirrored.remote.set_faults(Faults { refuses_expiry: true, ..Faults::default() });
    for round in 0..2 {
        let puts_before = mirrored.remote.calls("put");
        for number in 0..20 {
            mirrored.put(&format!("{round}/{number}"), 1).await;
        }
        mirrored.assert_equal().await;
        assert!(round == 0 || mirrored.remote.calls("put") - puts_before <= 21, "each object is still sent twice");
    }
    mirrored.delete("0/0", VersionSelector::Latest).await;
    mirrored.assert_equal().await;
    mirrored.region.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_that_a_rewritten_key_may_have_replaced_is_sent_again_from_any_range() {
    let mirrored = Mirrored::new(PLAIN, 0).await;
    mirrored.split("m").await;
    mirrored.set_rule(true).await;
    mirrored.region.begin_to_send(Arc::new(NoRegions));
    let rewritten = ["/a//b", "/z", "c\\d", "/y"];
    for key in ["a/b", "y", "z"].iter().chain(&rewritten) {
        mirrored.put(key, 10).await;
    }
    mirrored.drained().await;
    mirrored.remote.insert("a/b", "other".into());
    mirrored.remote.insert("c/d", "other".into());
    mirrored.put_at_remote("z", mirrored.versions("/z").await[0]).await;
    mirrored.put_newer_at_remote("y").await;
    // This remote rewrites no key, so they fail for another reason.
    for key in rewritten {
        mirrored.put_newer_at_remote(key).await;
        mirrored.requeue(key).await;
    }
    until("they and y are not given up", async || mirrored.counts().await.0.dead_letters >= 5).await;
    mirrored.drained().await;
    let local = mirrored.local().await;
    let at_remote = mirrored.at_remote();
    assert_eq!(at_remote["a/b"], local["a/b"]);
    assert_eq!(at_remote["z"], local["z"], "its stamp was newer, but that of the other key");
    assert_ne!(at_remote["y"], local["y"], "its stamp is from a lost history");
    assert!(at_remote.contains_key("c/d"), "the bucket has never had this key");
    mirrored.region.stop().await;
}
