//! A backup saves the other groups of a user while one is lost, and its restore makes a whole bucket of them.

use std::collections::HashSet;

use onggi_types::format::Record;

use super::lost_group::strand_on_drained_disks;
use super::recovery::lose_parcel;
use super::{FIRST, NAME, Nodes, SMALL, TestBucket, assert_written, large, split_group, three_nodes};
use crate::backup::{Backups, MissingNames, Packs};
use crate::client::Route;
use crate::client::bucket_steps::NewBucket;
use crate::id::{BucketId, GroupId, OwnerKey, UserId};
use crate::metadata::backup::{Pack, PackPayloads, ReferencedBlob};
use crate::metadata::bucket::{BucketSetting, Versioning};
use crate::metadata::bucket_range::recovery::RecoveryChange;
use crate::metadata::bucket_range::{Edge, Goal, NameRange, ParcelLimit, RangeChange, RangeMove, query};
use crate::metadata::command::{Change, GroupChange};
use crate::metadata::key::BucketSpace;
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::replication::Destination;
use crate::metadata::replication::marks::{Mark, MarkChange, MarkSource};
use crate::testing::until;

const BACKUP_MS: u64 = 1;

fn backups_of(nodes: &Nodes) -> Backups {
    Backups::new(nodes.on(FIRST).metadata(), nodes.on(FIRST).data())
}

async fn read_all(mut packs: Packs) -> Vec<(Pack, PackPayloads)> {
    let mut all = Vec::new();
    while let Some(next) = packs.next(&HashSet::new()).await.unwrap() {
        let (records, payloads) = next.files.unwrap();
        all.push((Pack::from_bytes(&records).unwrap(), PackPayloads::from_bytes(&payloads).unwrap()));
    }
    all
}

/// Takes the steps of the command line for root. Returns the new cluster, and the names that the backup lacks.
async fn back_up_and_restore(nodes: &Nodes) -> (Nodes, Vec<MissingNames>) {
    let user = UserId::ROOT;
    let original = backups_of(nodes);
    assert!(original.packs(Some(user)).await.is_err());
    let packs = original.partial_packs(user).await.unwrap();
    let missing = packs.missing_names().to_vec();
    let packs = read_all(packs).await;

    let new_nodes = Nodes::bootstrap().await;
    let metadata = new_nodes.on(FIRST).metadata();
    new_nodes.wait("the cluster supports key ranges", || metadata.level() >= OwnerChange::KEY_RANGES_LEVEL).await;
    let restored = backups_of(&new_nodes);
    restored.begin(BACKUP_MS).await.unwrap();
    for row in packs.iter().flat_map(|(pack, _)| &pack.rows) {
        for blob in ReferencedBlob::all_in(row).unwrap() {
            restored.put_blob(BACKUP_MS, blob, original.read_blob(blob, 0..blob.stored_bytes())).await.unwrap();
        }
    }
    for (pack, payloads) in packs {
        restored.put_records(BACKUP_MS, user, pack, payloads).await.unwrap();
    }
    for (pack, _) in read_all(original.packs(None).await.unwrap()).await {
        restored.put_accounts(BACKUP_MS, pack, true).await.unwrap();
    }
    restored.begin_reconciliation(BACKUP_MS).await.unwrap();
    until("the round ends", async || !restored.is_reconciling().await.unwrap()).await;
    assert!(restored.restore_bucket_names(BACKUP_MS, user).await.unwrap().is_empty());
    assert!(restored.missing_names().await.unwrap().is_empty());
    restored.finish(BACKUP_MS).await.unwrap();
    (new_nodes, missing)
}

/// Divides the bucket at `m` and `t`. Each of `a`, `n` and `x` shares its bytes with a copy in the next range.
async fn divide_and_fill(bucket: &TestBucket) -> [BucketSpace; 3] {
    let ranges = [bucket.home, bucket.split("m").await, bucket.split("t").await];
    for (source, target) in [("a", "o"), ("n", "y"), ("x", "b")] {
        bucket.put(source, &large()).await;
        assert_written(&bucket.copy(source, target).await);
    }
    let metadata = bucket.cluster.metadata();
    until("no parcel is kept", async || {
        let links = metadata.read_keys(UserId::ROOT, query::links).await.unwrap().concat();
        links.iter().all(|(_, link)| link.kept.is_none())
    })
    .await;
    ranges
}

/// Loses the group that has only this key of the user.
async fn lose_key(nodes: &mut Nodes, key: OwnerKey) {
    split_group(nodes, OwnerKey(key.0 + 1)).await;
    let group = if key == UserId::ROOT.owner_key() {
        nodes.on(FIRST).placement().group_of(key)
    } else {
        split_group(nodes, key).await
    };
    strand_on_drained_disks(nodes, group).await;
}

fn missing(from: &str, to: &str) -> Vec<MissingNames> {
    vec![MissingNames { bucket: NAME.to_owned(), names: NameRange { from: from.to_owned(), to: Some(to.to_owned()) } }]
}

/// Checks that the bucket has these large objects, takes a write for each range that it had, and frees every blob with its
/// last object and not earlier.
async fn assert_usable(bucket: &TestBucket, keys: &[&str]) {
    assert_eq!(bucket.list("").await.unwrap(), keys);
    for key in ["c", "p", "z"] {
        bucket.put(key, &SMALL).await;
    }
    let mut blobs = Vec::new();
    for (position, key) in keys.iter().enumerate() {
        for left in &keys[position..] {
            assert_eq!(bucket.get(left).await, large(), "{left}");
        }
        blobs.push(bucket.blob_of(key).await);
        bucket.delete(key).await;
    }
    for blob in blobs {
        until("the chunks are freed", async || !bucket.has_chunks(blob).await).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_other_ranges_are_restored_with_what_they_have_borrowed_from_a_lost_one() {
    let mut nodes = three_nodes().await;
    nodes.wait_for_three_holders().await;
    let bucket = TestBucket::create(&nodes).await;
    let [home, middle, _] = divide_and_fill(&bucket).await;
    let name = Destination { region: "there".to_owned(), bucket: "b".to_owned() };
    let source = MarkSource { name, user: UserId::ROOT, bucket: BucketId(1) };
    let mark = Mark { sequence: 7, complete_before: 5 };
    let change = MarkChange::ReceiveMark { source, expected: 0, mark, lost_since: None };
    assert_eq!(bucket.commit(home, OwnerChange::ChangeMarks { bucket: home.bucket, change }).await, Outcome::Done);
    bucket.put("w", &large()).await;
    assert_written(&bucket.copy("n", "d").await);
    assert_written(&bucket.copy("n", "v").await);
    lose_key(&mut nodes, middle.owner).await;
    // This range waits to return its loan, which the restored lender has never counted.
    bucket.delete("d").await;

    let (restored, lacking) = back_up_and_restore(&nodes).await;
    drop(bucket);
    nodes.stop_all().await;
    assert_eq!(lacking, missing("m", "t"));
    let bucket = TestBucket { cluster: restored.on(FIRST).clone(), home };
    let marks = bucket.cluster.metadata().read(Route::Owner(home.owner), move |view| view.get(&home.marks())).await;
    assert_eq!(marks.unwrap(), None, "the other region would not send the lost versions again");
    assert_usable(&bucket, &["a", "b", "v", "w", "x", "y"]).await;
    read_all(backups_of(&restored).packs(Some(UserId::ROOT)).await.unwrap()).await;
    drop(bucket);
    restored.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_is_restored_with_its_settings_although_its_home_is_lost() {
    for is_spread in [false, true] {
        let mut nodes = three_nodes().await;
        nodes.wait_for_three_holders().await;
        let bucket = TestBucket::create_with(&nodes, NewBucket::default(), is_spread).await;
        bucket.set(BucketSetting::Quota(Some(1 << 30))).await;
        let [home, ..] = divide_and_fill(&bucket).await;
        let created = bucket.find("a").await.bucket;
        lose_key(&mut nodes, home.owner).await;

        let (restored, lacking) = back_up_and_restore(&nodes).await;
        drop(bucket);
        nodes.stop_all().await;
        assert_eq!(lacking, missing("", "m"));
        let bucket = TestBucket { cluster: restored.on(FIRST).clone(), home };
        let (_, record) = bucket.cluster.metadata().find_bucket(UserId::ROOT, NAME).await.unwrap().unwrap();
        assert_eq!((record.id, record.created_ms, record.quota_bytes), (created.id, created.created_ms, Some(1 << 30)));
        assert_usable(&bucket, &["n", "o", "x", "y"]).await;
        drop(bucket);
        restored.stop_all().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_parcels_that_were_kept_for_a_lost_range_are_restored_although_a_reconciliation_waits() {
    let mut nodes = three_nodes().await;
    nodes.wait_for_three_holders().await;
    let bucket = TestBucket::create(&nodes).await;
    let home = bucket.home;
    bucket.set(BucketSetting::Versioning(Versioning::Enabled)).await;
    bucket.put("x", &large()).await;
    bucket.put("y", &SMALL).await;
    let target = home.sibling(BucketId::spread(1));
    let group = split_group(&nodes, target.owner).await;
    strand_on_drained_disks(&mut nodes, group).await;
    assert_eq!(lose_parcel(&bucket).await, target);
    let metadata = bucket.cluster.metadata();
    let change = GroupChange::Recovery(RecoveryChange::EntriesDiscarded);
    metadata.commit(Change::Group { group: GroupId::SYSTEM, change }).await.unwrap();

    let (restored, _) = back_up_and_restore(&nodes).await;
    drop((bucket, metadata));
    nodes.stop_all().await;
    let bucket = TestBucket { cluster: restored.on(FIRST).clone(), home };
    assert_eq!([bucket.get("x").await, bucket.get("y").await], [large(), SMALL.clone()]);
    drop(bucket);
    restored.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_is_restored_from_a_parcel_that_was_on_its_way_to_the_lost_home() {
    let mut nodes = three_nodes().await;
    nodes.wait_for_three_holders().await;
    let bucket = TestBucket::create_with(&nodes, NewBucket::default(), true).await;
    let home = bucket.home;
    let upper = bucket.split("m").await;
    bucket.put("x", &large()).await;
    lose_key(&mut nodes, home.owner).await;
    let metadata = bucket.cluster.metadata();
    let epoch = metadata.range_map(home).await.unwrap().unwrap().epoch + 1;
    let range_move = RangeMove { epoch, source: upper.bucket, target: home.bucket, edge: Edge::Lower, goal: Goal::All };
    let step = RangeChange::StepMove { home: home.bucket, range_move, delivered: None, limit: ParcelLimit::FIRST };
    assert_eq!(metadata.commit_range(upper.owner, step).await.unwrap(), Outcome::MoveStepped { more: false });

    let (restored, _) = back_up_and_restore(&nodes).await;
    drop((bucket, metadata));
    nodes.stop_all().await;
    let bucket = TestBucket { cluster: restored.on(FIRST).clone(), home };
    assert_usable(&bucket, &["x"]).await;
    drop(bucket);
    restored.stop_all().await;
}
