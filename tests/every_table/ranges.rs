//! Divides buckets into key ranges, and runs the mechanisms on a store in which messages between ranges wait.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use onggi_cluster::id::{BucketId, RequestId, UserId};
use onggi_cluster::metadata::bucket_range::message::{LinkRecord, Message, MessageRecord};
use onggi_cluster::metadata::bucket_range::{Edge, Forward, Goal, ParcelLimit, RangeChange, RangeMove, Replaces};
use onggi_cluster::metadata::key::table::Delete;
use onggi_cluster::metadata::key::{BucketKey, BucketSpace, Key, OwnerSpace, OwnerTableKey, SystemKey};
use onggi_cluster::metadata::object::command::{DeleteObject, VersionSelector, WriteCondition};
use onggi_cluster::metadata::object::query::{ListObjects, list_objects};
use onggi_cluster::metadata::outcome::Outcome;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::spread;
use onggi_cluster::metadata::testing::put_object;
use onggi_types::format::Record;
use tempfile::TempDir;

use crate::buckets::{BOUNDARY, Bucket, REPLICATED};
use crate::records::{Records, Row};
use crate::store::{COMPRESSED, LARGE, SMALL, Store, eventually};
use crate::{check_master_key, check_quota, check_references, check_saving, check_split};

/// The tables that a divided bucket always fills.
pub const AT_REST: [&str; 4] =
    ["OwnerTableKey::RangeHome", "OwnerTableKey::Link", "SystemKey::RangeMap", "SystemKey::RangedUser"];

/// The tables that have records only for a short time. The test in this file fills them.
pub const IN_FLIGHT: [&str; 4] =
    ["OwnerTableKey::Message", "OwnerTableKey::Answer", "BucketKey::NameLock", "BucketKey::NameIndex"];

/// More names than the first parcel of a move takes.
const FILLER_NAMES: usize = 300;

/// Gives each name in the user's buckets a range of its own.
pub async fn divide_all(store: &Store, user: UserId) {
    let records = store.records().await;
    for bucket in [REPLICATED, "plain", BOUNDARY, "locked", "sourced"] {
        let mut source = home_of(store, user, bucket).await;
        let mut names = BTreeSet::new();
        for row in records.rows() {
            if let Key::Bucket(space, table) = &row.key
                && let BucketKey::Object { key } | BucketKey::Version { key, .. } | BucketKey::Upload { key, .. } =
                    table
                && *space == source
            {
                names.insert(key);
            }
        }
        assert!(names.len() > 1, "{bucket}: {names:?}");
        for name in names.into_iter().skip(1) {
            source = split(store, source, name).await;
        }
    }
}

async fn home_of(store: &Store, user: UserId, bucket: &str) -> BucketSpace {
    let (owner, record) = store.cluster.metadata().find_bucket(user, bucket).await.unwrap().unwrap();
    BucketSpace::new(owner, record.id)
}

/// Moves the names from `boundary` on into a new range, and returns it.
async fn split(store: &Store, source: BucketSpace, boundary: &str) -> BucketSpace {
    let metadata = store.cluster.metadata();
    let home = source.sibling(metadata.bucket_record(source).await.unwrap().unwrap().home_id());
    let begun = metadata.begin_move(source, Edge::Upper, Goal::Boundary(boundary.to_owned())).await.unwrap().unwrap();
    metadata.run_move(home, &begun).await.unwrap();
    let target = home.sibling(begun.target);
    let range = metadata.bucket_record(target).await.unwrap().and_then(|record| record.range);
    assert_eq!(range.and_then(|range| range.names).map(|names| names.from).as_deref(), Some(boundary));
    target
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_has_the_parcels_loans_and_renames_that_are_on_their_way() {
    let place = TempDir::new().unwrap();
    let store = Store::start("home", None).await;
    store.admin(&["user", "create", "dora"]);
    let dora = store.user("dora").await.unwrap();
    let shelf = Bucket::create(&store, dora, "shelf", false).await;
    Bucket::create(&store, dora, BOUNDARY, false).await;
    for (name, bytes) in [("draft", LARGE), ("b", LARGE), ("c", SMALL), ("x", COMPRESSED), ("x small", SMALL)] {
        shelf.put(name, bytes).await;
    }
    for name in ["y", "z", "zz"] {
        shelf.put(name, LARGE).await;
    }
    let home = shelf.space();
    for number in 0..FILLER_NAMES {
        shelf.commit(OwnerChange::put_object(put_object(home.bucket, &format!("m{number:03}")))).await;
    }
    // The record of the token is not stored by name, so a move indexes it.
    shelf.commit(rename(home, "draft", "a", Some("once"))).await;
    let mut expected = store.records().await.objects();
    let ranges = leave_in_flight(&store, home).await;
    expected.remove("y");
    let renamed = expected.remove("b").unwrap();
    expected.insert("yb".to_owned(), renamed);

    check_in_flight(&store.records().await);
    check_quota(&store.records().await);
    check_saving(&store).await;
    check_master_key(&store, place.path()).await;
    check_split(&store).await;
    let group_of = |range: BucketSpace| store.cluster.metadata().group_of(range.owner);
    assert!(ranges.into_iter().all(|range| group_of(range) != group_of(home)));
    let backup = place.path().join("backup");
    store.admin(&["backup", "create", backup.to_str().unwrap()]);
    store.admin(&["backup", "check", backup.to_str().unwrap()]);
    check_in_flight(&store.records().await);
    let master_key = store.master_key();
    store.stop().await;

    check_restore(&master_key, &backup, home, expected).await;
    check_losses(&master_key, &backup).await;
}

/// Divides a bucket by commands of its ranges alone. The system group knows of no move, so no job delivers the messages.
/// Returns the two new ranges.
async fn leave_in_flight(store: &Store, home: BucketSpace) -> [BucketSpace; 2] {
    let metadata = store.cluster.metadata();
    let upper = unused_key(store, home.user()).await;
    let middle = unused_key(store, home.user()).await;
    assert_eq!(step(store, home, 1, upper.bucket, "y").await, Outcome::MoveStepped { more: false });
    metadata.deliver_messages(home.owner, upper.owner).await.unwrap();

    // The target of this rename is written, and its source does not know that yet.
    forward(store, home, upper, rename(home, "b", "yb", None)).await;
    metadata.deliver_messages(home.owner, upper.owner).await.unwrap();
    // This rename is not decided yet.
    forward(store, upper, home, rename(upper, "z", "d", None)).await;
    let delete = DeleteObject {
        key: "y".to_owned(),
        version: VersionSelector::Latest,
        condition: WriteCondition::None,
        random: 1,
    };
    let delete = OwnerChange::DeleteObjects { bucket: upper.bucket, deletes: vec![delete], bypass_governance: false };
    store.commit(upper.owner, delete).await;
    assert_eq!(step(store, home, 2, middle.bucket, "m").await, Outcome::MoveStepped { more: true });
    [upper, middle]
}

/// Returns a key of the user that is assigned, but has no bucket.
async fn unused_key(store: &Store, user: UserId) -> BucketSpace {
    let space = Bucket::create(store, user, "spare", false).await.space();
    assert_eq!(store.cluster.metadata().delete_bucket(user, "spare".to_owned()).await.unwrap(), Outcome::Done);
    space
}

async fn step(store: &Store, home: BucketSpace, epoch: u64, target: BucketId, boundary: &str) -> Outcome {
    let goal = Goal::Boundary(boundary.to_owned());
    let range_move = RangeMove { epoch, source: home.bucket, target, edge: Edge::Upper, goal };
    store
        .commit(
            home.owner,
            OwnerChange::ChangeRange(RangeChange::StepMove {
                home: home.bucket,
                range_move,
                delivered: None,
                limit: ParcelLimit::FIRST,
            }),
        )
        .await
}

async fn forward(store: &Store, source: BucketSpace, target: BucketSpace, change: OwnerChange) {
    let mut id: [u8; 16] = rand::random();
    id[..6].copy_from_slice(&store.now_ms().to_be_bytes()[2..]);
    let forward = Forward::new(RequestId(id), target, &change, Replaces::Any);
    store.commit(source.owner, OwnerChange::ChangeRange(RangeChange::Forward(forward))).await;
}

fn rename(range: BucketSpace, source: &str, target: &str, token: Option<&str>) -> OwnerChange {
    OwnerChange::RenameObject {
        token: token.map(str::to_owned),
        bucket: range.bucket,
        source: source.to_owned(),
        target: target.to_owned(),
        source_condition: WriteCondition::None,
        target_condition: WriteCondition::None,
        random: 1,
    }
}

/// A message of a move also has a row for some time after its acknowledgement.
fn is_waiting_message(records: &Records, row: &Row) -> bool {
    let Key::Owner(space, OwnerTableKey::Message { to, number }) = row.key else { return false };
    let link = records.rows().find(|row| row.key == Key::Owner(space, OwnerTableKey::Link(to))).unwrap();
    number > LinkRecord::from_bytes(&link.value).unwrap().acknowledged
}

/// Checks that the tables of `IN_FLIGHT` are filled, and that a message of each kind waits.
fn check_in_flight(records: &Records) {
    for table in IN_FLIGHT {
        assert!(records.tables().any(|filled| filled == table), "{table} has no record");
    }
    let mut kinds = BTreeSet::new();
    for row in records.rows().filter(|row| is_waiting_message(records, row)) {
        kinds.insert(match MessageRecord::from_bytes(&row.value).unwrap().message {
            Message::Settings { .. } => "settings",
            Message::Parcel(_) => {
                assert!(row.savings().next().is_some(), "the parcel has no compressed blob");
                "parcel"
            }
            Message::Loans(_) => "loans",
            Message::Write(_) => "write",
            Message::Renamed(_) => "renamed",
            Message::Nameless { .. } => panic!("only an earlier release stores rows without their names"),
        });
    }
    assert_eq!(kinds, BTreeSet::from(["settings", "parcel", "loans", "write", "renamed"]));
}

/// Waits until the kept messages are deleted. They name blobs without referencing them.
pub async fn records_without_messages(store: &Store) -> Records {
    eventually("the kept messages are deleted", async || {
        let records = store.records().await;
        records.tables().filter(|table| *table == "OwnerTableKey::Message").map(str::to_owned).collect()
    })
    .await;
    store.records().await
}

async fn check_restore(master_key: &str, backup: &Path, home: BucketSpace, mut expected: BTreeMap<String, String>) {
    let restored = Store::start("restored", Some(master_key)).await;
    restored.admin(&["backup", "restore", backup.to_str().unwrap()]);
    let records = restored.records().await;
    let objects = records.objects();
    // The undecided rename is refused if it has waited too long.
    if objects.contains_key("d") {
        let renamed = expected.remove("z").unwrap();
        expected.insert("d".to_owned(), renamed);
    }
    assert_eq!(objects, expected);
    assert!(!records.rows().any(|row| is_waiting_message(&records, row)), "a message still waits");
    for table in ["BucketKey::NameLock", "BucketKey::NameIndex"] {
        assert!(records.tables().all(|filled| filled != table), "{table} still has records");
    }
    let records = records_without_messages(&restored).await;
    check_references(&records);
    check_quota(&records);
    check_saving(&restored).await;

    assert_eq!(home_of(&restored, home.user(), "shelf").await, home);
    split(&restored, home, "c").await;
    let metadata = restored.cluster.metadata();
    let list = ListObjects { prefix: String::new(), delimiter: None, after: None, limit: 1_000 };
    let page =
        metadata.list_ranges(home.into(), list, |view, owner, range, list| list_objects(view, owner, range.id, list));
    let listed: Vec<String> = page.await.unwrap().unwrap().objects.into_iter().map(|(name, _)| name).collect();
    assert_eq!(listed, expected.into_keys().collect::<Vec<_>>());

    restored.admin(&["user", "delete", "dora", "--with-files"]);
    let keys = spread::window(home.user().owner_key());
    eventually("nothing is left of the user", async || {
        let mut left = Vec::new();
        for (key, row) in restored.records().await.entries() {
            let is_hers = OwnerSpace::owner_of(key).is_some_and(|owner| keys.contains(owner))
                || matches!(row.key, Key::System(SystemKey::RangeMap { .. } | SystemKey::DroppedBucket { .. }));
            if is_hers && row.table().delete == Delete::Deleted {
                left.push(format!("{:?}", row.key));
            }
        }
        left
    })
    .await;
    restored.stop().await;
}

/// Restores the backup without its large files. Each large object is then listed once, whichever key has lent its blob.
async fn check_losses(master_key: &str, backup: &Path) {
    std::fs::remove_dir_all(backup.join("large")).unwrap();
    let restored = Store::start("damaged", Some(master_key)).await;
    assert!(!restored.try_admin(&["backup", "restore", backup.to_str().unwrap(), "--skip-damaged"]).status.success());
    let list = restored.admin(&["lost", "list"]);
    let mut listed: Vec<u64> =
        list["lost"].as_array().unwrap().iter().map(|item| item["bytes"].as_u64().unwrap()).collect();
    listed.sort_unstable();
    assert_eq!(listed, [LARGE, LARGE, LARGE, LARGE, COMPRESSED].map(|bytes| bytes as u64), "{list:#}");
    check_references(&records_without_messages(&restored).await);
    restored.stop().await;
}
