//! Runs every mechanism that walks the store on a store with a record in every table. Each step checks what the tables
//! declare about that mechanism (`onggi_metadata::key::table`). A new table needs a record in `accounts`, `buckets`,
//! `drives` or `ranges`, or the test fails.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking, its helpers too")]

mod accounts;
mod buckets;
mod drives;
mod ranges;
mod records;
mod store;
mod tiers;

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use onggi_cluster::id::{BlobId, OwnerKey};
use onggi_cluster::metadata::key::table::{Backup, Delete, MasterKey, Quota, References, Regions, Split, Table};
use onggi_cluster::metadata::key::{self, BucketKey, Key, OwnerSpace, OwnerTableKey, Referent, TreeKey};
use onggi_cluster::metadata::object::ReferenceRecord;
use onggi_cluster::metadata::tree::{CopyRecord, SessionRecord, TreeRecord, UploadReserveRecord};
use onggi_cluster::metadata::{account, bucket};
use onggi_types::format::Record;
use tempfile::TempDir;

use crate::accounts::Owners;
use crate::records::{Records, Row, assert_same, differences};
use crate::store::{Store, eventually};

/// The tables of work that the test prevents background jobs from doing. A restored cluster finds this work and does
/// it.
const UNFINISHED_WORK: [&str; 3] = ["BucketKey::Dropped", "SystemKey::DroppedBucket", "ReplicationKey::Resync"];

#[tokio::test(flavor = "multi_thread")]
async fn every_mechanism_does_with_every_table_what_the_table_states() {
    check_every_table(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_mechanism_does_the_same_with_a_key_range_for_every_name() {
    check_every_table(true).await;
}

async fn check_every_table(is_divided: bool) {
    // The webhook never responds, so events stay queued.
    let webhook = TcpListener::bind("127.0.0.1:0").unwrap();
    let place = TempDir::new().unwrap();
    let home = Store::start("home", None).await;
    let other = Store::start("other", None).await;
    let unused = home.records().await;

    let owners = accounts::fill(&home, &other, webhook.local_addr().unwrap()).await;
    let buckets = buckets::fill(&home, owners.ann).await;
    let tier = tiers::fill(&home, owners.ann).await;
    if is_divided {
        ranges::divide_all(&home, owners.ann).await;
    }
    drives::fill(&home, &owners).await;
    check_regions(&home, &other).await;
    accounts::demand_second_factors(&home).await;
    check_regions(&home, &other).await;
    check_saving(&other).await;
    home.admin(&["region", "pause", "other"]);
    other.stop().await;
    wait_until_idle(&home).await;

    check_quota(&home.records().await);
    check_references(&ranges::records_without_messages(&home).await);
    check_compressed_blobs(&home.records().await);
    check_saving(&home).await;
    check_master_key(&home, place.path()).await;
    check_split(&home).await;
    tiers::check_blobs(&home, &tier, 3).await;
    check_saving(&home).await;
    let backup = place.path().join("backup");
    check_backup(&home, &backup).await;
    let while_restoring = check_losses(&home, &backup).await;

    let mut filled: BTreeSet<&str> = home.records().await.tables().chain(while_restoring.tables()).collect();
    filled.extend(ranges::IN_FLIGHT);
    if !is_divided {
        filled.extend(ranges::AT_REST);
    }
    let empty: Vec<&str> = key::tables().map(|table| table.name).filter(|name| !filled.contains(name)).collect();
    assert!(empty.is_empty(), "these tables have no record: {empty:?}");

    buckets.allow_deletion(&home).await;
    check_deletion(&home, &owners, &unused).await;
    assert_eq!(home.admin(&["tier", "list"])["tiers"][0]["blobs"], 0);
    check_saving(&home).await;
    home.stop().await;
}

async fn check_regions(home: &Store, other: &Store) {
    eventually("the other region has everything that is sent", async || {
        let sent = home.sent_to_regions().await;
        let arrived = other.sent_to_regions().await;
        for table in key::tables().filter(|table| matches!(table.regions, Regions::Account | Regions::Sent)) {
            assert!(sent.iter().any(|fact| fact.starts_with(table.name)), "nothing of {} is compared", table.name);
        }
        sent.symmetric_difference(&arrived).cloned().collect()
    })
    .await;
}

/// Waits for the last steps of the jobs that were sending to the other region.
async fn wait_until_idle(home: &Store) {
    eventually("no record changes", async || {
        let before = home.records().await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        differences(&before, &home.records().await, |table| table.backup != Backup::Omitted)
    })
    .await;
}

/// Checks that the sums which are compared with quotas cover exactly the tables that are declared to count.
fn check_quota(records: &Records) {
    let mut counted = 0;
    let mut reserved = 0;
    let mut sum_of_counted = 0;
    let mut sum_of_reserved = 0;
    for row in records.rows() {
        match (row.table().quota, &row.key) {
            // The parts of a completed upload count as its object.
            (Quota::Counted, Key::Bucket(space, BucketKey::Part { upload, .. }))
                if records.has(&space.manifest(*upload)) => {}
            (Quota::Counted, _) => counted += row.bytes,
            (Quota::Reserves, Key::Bucket(_, BucketKey::Tree(key))) => {
                reserved += match key {
                    TreeKey::Session(_) => SessionRecord::from_bytes(&row.value).unwrap().reserved,
                    TreeKey::Copy(_) => CopyRecord::from_bytes(&row.value).unwrap().reserved,
                    TreeKey::UploadReserve(_) => UploadReserveRecord::from_bytes(&row.value).unwrap().reserved(),
                    _ => panic!("how much does {key:?} reserve?"),
                };
            }
            (Quota::Reserves, key) => panic!("how much does {key:?} reserve?"),
            (Quota::Sum, Key::Owner(_, OwnerTableKey::Owner)) => {
                sum_of_counted += bucket::OwnerRecord::from_bytes(&row.value).unwrap().totals.bytes;
            }
            (Quota::Sum, Key::Bucket(_, BucketKey::Tree(TreeKey::Tree))) => {
                sum_of_reserved += TreeRecord::from_bytes(&row.value).unwrap().reserved_bytes;
            }
            (Quota::Sum | Quota::InTransit | Quota::Free, _) => {}
        }
    }
    assert_eq!(counted, sum_of_counted);
    assert_eq!(reserved, sum_of_reserved);
}

/// Checks that each key counts a blob once for each of its records, and once for each key that has borrowed
/// the blob from it. It needs a store in which no message waits.
fn check_references(records: &Records) {
    let mut expected = BTreeMap::<(OwnerKey, BlobId), u64>::new();
    let mut counted = BTreeMap::new();
    for (key, row) in records.entries() {
        let Some(owner) = OwnerSpace::owner_of(key) else { continue };
        for (blob, _) in &row.blobs {
            *expected.entry((owner, *blob)).or_default() += 1;
        }
        if let Key::Owner(_, OwnerTableKey::Reference(Referent::Blob(blob))) = row.key {
            let reference = ReferenceRecord::from_bytes(&row.value).unwrap();
            counted.insert((owner, blob), reference.count);
            if let Some(lender) = reference.lender {
                *expected.entry((lender, blob)).or_default() += 1;
            }
        }
    }
    // The other counts are those of inline payloads.
    counted.retain(|reference, _| expected.contains_key(reference));
    assert_eq!(counted, expected);
}

/// Returns the tables that reference bytes while no message between key ranges waits.
fn tables_with_bytes() -> impl Iterator<Item = &'static Table> {
    key::tables().filter(|table| !matches!(table.bytes, References::None | References::Message))
}

/// Checks that the later steps meet a compressed blob in every table that can have one.
fn check_compressed_blobs(records: &Records) {
    for table in tables_with_bytes() {
        let has_one = records.rows().any(|row| row.table() == table && row.savings().next().is_some());
        assert!(has_one, "no record of {} has a compressed blob", table.name);
    }
}

/// Checks that the cluster reports the saving of exactly the blobs that its records reference.
async fn check_saving(store: &Store) {
    eventually("the saving is that of the referenced blobs", async || {
        let by_blob: BTreeMap<_, _> = store.records().await.rows().flat_map(Row::savings).collect();
        let expected: u64 = by_blob.values().sum();
        store.cluster.load_reporter().refresh_saving().await;
        let reported = store.cluster.compression_saved_bytes();
        if reported == expected { Vec::new() } else { vec![format!("{reported} instead of {expected}")] }
    })
    .await;
}

async fn check_master_key(home: &Store, folder: &Path) {
    let before = home.records().await;
    let new_key = folder.join("new-key");
    home.admin(&["master-key", "change", new_key.to_str().unwrap()]);
    home.admin(&["master-key", "finish"]);
    assert_eq!(home.master_key(), std::fs::read_to_string(new_key).unwrap());
    let after = home.records().await;
    assert_same(&before, &after, |table| table.master_key != MasterKey::Rewritten && table.backup != Backup::Omitted);
    assert!(!differences(&before, &after, |table| table.master_key == MasterKey::Rewritten).is_empty());
}

/// Checks a split whose boundary lies between two buckets of one user, which is the hardest case.
async fn check_split(home: &Store) {
    let before = home.records().await;
    home.admin(&["group", "split", "1", "--at-bucket", buckets::BOUNDARY]);
    let after = home.records().await;
    assert_same(&before, &after, |table| match table.split {
        Split::Moves => true,
        // The system group records the split in its own tables, which are not backed up.
        Split::Stays => table.backup != Backup::Omitted,
        Split::Copied | Split::Recreated => false,
    });
    for table in key::tables().filter(|table| matches!(table.split, Split::Copied | Split::Recreated)) {
        let groups: BTreeSet<u32> = after.rows().filter(|row| row.table() == table).map(|row| row.group.0).collect();
        assert!(groups.contains(&1) && groups.contains(&2), "{} is only in the groups {groups:?}", table.name);
    }
    check_quota(&after);
}

async fn check_backup(home: &Store, backup: &Path) {
    let backup = backup.to_str().unwrap();
    home.admin(&["backup", "create", backup]);
    home.admin(&["backup", "check", backup]);
    let mut original = home.records().await;
    original.retain(|key| !tiers::is_use_by_tier(&key::parse(key).unwrap()));

    let restored = Store::start("restored", Some(&home.master_key())).await;
    let founded = restored.records().await;
    restored.admin(&["backup", "restore", backup]);
    eventually("the restored cluster has all records and bytes", async || {
        let mut copy = restored.records().await;
        // The access key that ran the restore is kept.
        copy.retain(|key| original.has(key) || !founded.has(key));
        let mut found = differences(&original, &copy, |table| {
            let is_copied = matches!(table.backup, Backup::Copied | Backup::WithKey);
            // The new cluster keeps its own name and creation date.
            is_copied && table.name != "SystemKey::Cluster" && !UNFINISHED_WORK.contains(&table.name)
        });
        for (key, row) in original.entries() {
            let table = row.table();
            if UNFINISHED_WORK.contains(&table.name) {
                found.extend(copy.has(key).then(|| format!("not finished: {:?}", row.key)));
            } else if table.backup == Backup::Rebuilt {
                found.extend((!copy.has(key)).then(|| format!("not rebuilt: {:?}", row.key)));
            }
        }
        found
    })
    .await;
    assert_eq!(restored.read_system(account::query::cluster).await.unwrap().last_user, home.last_user().await);
    check_saving(&restored).await;
    restored.stop().await;
}

/// Restores the backup without its large files, so that every blob is lost. Returns the records of the cluster in the
/// middle of the restore.
async fn check_losses(home: &Store, backup: &Path) -> Records {
    std::fs::remove_dir_all(backup.join("large")).unwrap();
    let backup = backup.to_str().unwrap();
    let restored = Store::start("damaged", Some(&home.master_key())).await;
    assert!(!restored.try_admin(&["backup", "restore", backup]).status.success());
    let while_restoring = restored.records().await;
    assert!(!restored.try_admin(&["backup", "restore", backup, "--skip-damaged"]).status.success());

    let records = home.records().await;
    let in_blobs: Vec<_> = records.rows().filter(|row| row.is_in_blobs).collect();
    for table in tables_with_bytes() {
        assert!(in_blobs.iter().any(|row| row.table() == table), "no record of {} has a blob", table.name);
    }
    let mut expected: Vec<u64> =
        in_blobs.iter().filter(|row| row.table().bytes != References::Part).map(|row| row.bytes).collect();
    let list = restored.admin(&["lost", "list"]);
    let mut listed: Vec<u64> =
        list["lost"].as_array().unwrap().iter().map(|item| item["bytes"].as_u64().unwrap()).collect();
    expected.sort_unstable();
    listed.sort_unstable();
    assert_eq!(listed, expected, "{list:#}");
    restored.stop().await;
    while_restoring
}

/// Checks that deleting the owners leaves no record. `unused` has the records of the cluster before anybody used it.
async fn check_deletion(home: &Store, owners: &Owners, unused: &Records) {
    owners.delete(home);
    eventually("nothing is left of the owners", async || {
        let mut left = home.records().await;
        left.retain(|key| !unused.has(key));
        left.rows().filter(|row| row.table().delete == Delete::Deleted).map(|row| format!("{:?}", row.key)).collect()
    })
    .await;
}
