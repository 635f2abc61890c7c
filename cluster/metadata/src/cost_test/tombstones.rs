//! Listings and moves in a bucket whose tombstones no compaction has removed yet.

use super::ranges::{home, upper};
use super::*;
use crate::bucket::{self, BucketSetting, Versioning};
use crate::bucket_range::{Edge, Goal, ParcelLimit, RangeMove, RangeView, query};
use crate::id::UploadId;
use crate::object::VersionOptions;
use crate::object::command::{DeleteObject, VersionSelector, WriteCondition};
use crate::object::lock::ObjectLock;
use crate::object::query::{ListObjects, ListVersions, ListedVersion, list_objects, list_versions};
use crate::testing::put_object;
use crate::upload::query::{ListUploads, list_uploads};

/// Asserts how much the rows that `measure` reads grow with the size. `prepare` gets an empty bucket with versioning.
#[track_caller]
fn assert_growth(growth_max: usize, prepare: impl Fn(&mut Bed), measure: impl Fn(&mut Bed)) {
    let [small, large] = [2 * SMALL, 20 * SMALL].map(|size| {
        let mut bed = Bed::new(size);
        bed.keeps_tombstones = true;
        let spread = Some(home().bucket);
        bed.commit((
            home(),
            OwnerChange::CreateBucket { spread, name: any(), location: any(), object_lock: false, settings: None },
        ));
        let setting = BucketSetting::Versioning(Versioning::Enabled);
        bed.commit((home(), OwnerChange::SetBucketSetting { bucket: home().bucket, setting }));
        prepare(&mut bed);
        bed.disk.read.set(0);
        measure(&mut bed);
        bed.disk.read.get()
    });
    assert!(large <= growth_max * small, "{small} -> {large} rows");
}

fn names(bed: &Bed, prefix: &str) -> Vec<String> {
    (0..bed.size).map(|number| format!("{prefix}/{number:03}")).collect()
}

fn put(bed: &mut Bed, name: &str) {
    bed.commit((home(), OwnerChange::put_object(put_object(home().bucket, name))));
}

fn delete(bed: &mut Bed, name: &str, version: VersionSelector) {
    let deletes = vec![DeleteObject { key: name.to_owned(), version, condition: WriteCondition::None, random: 1 }];
    bed.commit((home(), OwnerChange::DeleteObjects { bucket: home().bucket, deletes, bypass_governance: false }));
}

fn create_upload(bed: &mut Bed, name: &str) -> UploadId {
    let upload = UploadId(id(bed.requests));
    let create = OwnerChange::CreateUpload {
        options: VersionOptions::default(),
        is_encrypted: false,
        initiator: None,
        bucket: home().bucket,
        upload,
        key: name.to_owned(),
        headers: any(),
        tags: any(),
        checksum: None,
        lock: ObjectLock::NONE,
    };
    bed.commit((home(), create));
    upload
}

/// Moves the names beyond `boundary` out of the home, in parcels of a few names. Only the source takes its steps.
fn give_up(bed: &mut Bed, edge: Edge, boundary: &str) {
    let goal = Goal::Boundary(boundary.to_owned());
    let range_move =
        RangeMove { epoch: bed.requests as u64, source: home().bucket, target: upper().bucket, edge, goal };
    loop {
        let link = query::link(&bed.disk, home().owner, upper().owner).unwrap();
        let step = RangeChange::StepMove {
            home: home().bucket,
            range_move: range_move.clone(),
            delivered: Some(link.sent),
            limit: ParcelLimit::with_bytes(2 << 10),
        };
        if bed.commit((home(), step)) == (Outcome::MoveStepped { more: false }) {
            break;
        }
    }
}

/// Returns the versions and the common prefixes of all pages.
fn list_all(bed: &Bed, delimiter: Option<&str>) -> (Vec<ListedVersion>, Vec<String>) {
    let mut list = ListVersions { delimiter: delimiter.map(str::to_owned), limit: PAGE, ..ListVersions::default() };
    let mut versions = Vec::new();
    let mut common_prefixes = Vec::new();
    loop {
        let page = list_versions(&bed.disk, home().owner, home().bucket, &list).unwrap();
        versions.extend(page.versions);
        common_prefixes.extend(page.common_prefixes);
        let Some(next) = page.next else { return (versions, common_prefixes) };
        list.after = Some(next);
    }
}

fn all_versions(bed: &Bed) -> Vec<ListedVersion> {
    list_all(bed, None).0
}

#[test]
fn a_listing_does_not_scan_the_names_that_its_range_has_given_up() {
    let split_at_both_edges = |bed: &mut Bed| {
        for name in [names(bed, "a"), vec!["m/kept".to_owned()], names(bed, "z")].concat() {
            put(bed, &name);
            put(bed, &name);
            create_upload(bed, &name);
        }
        give_up(bed, Edge::Lower, "m");
        give_up(bed, Edge::Upper, "n");
    };
    assert_growth(FLAT, split_at_both_edges, |bed| {
        let owner = home().owner;
        let record = bucket::query::bucket_by_id(&bed.disk, owner, home().bucket).unwrap().unwrap();
        let view = RangeView::new(&bed.disk, owner, &record);
        for delimiter in [None, Some("/".to_owned())] {
            let list = ListObjects { delimiter: delimiter.clone(), limit: PAGE, ..ListObjects::default() };
            let objects = list_objects(&view, owner, record.id, &list).unwrap();
            assert_eq!(objects.objects.len() + objects.common_prefixes.len(), 1);
            let list = ListVersions { delimiter: delimiter.clone(), limit: PAGE, ..ListVersions::default() };
            let versions = list_versions(&view, owner, record.id, &list).unwrap();
            assert_eq!(versions.versions.len() + 2 * versions.common_prefixes.len(), 2);
            let list = ListUploads { delimiter, limit: PAGE, ..ListUploads::default() };
            let uploads = list_uploads(&view, owner, record.id, &list).unwrap();
            assert_eq!(uploads.uploads.len() + uploads.common_prefixes.len(), 1);
        }
    });
}

#[test]
fn the_pages_of_deleted_keys_do_not_each_scan_all_their_objects() {
    let delete_all = |bed: &mut Bed| {
        for name in names(bed, "a").into_iter().map(|name| name + "+file") {
            put(bed, &name);
            delete(bed, &name, VersionSelector::Latest);
        }
    };
    assert_growth(LINEAR, delete_all, |bed| assert_eq!(all_versions(bed).len(), 2 * bed.size));
    assert_growth(LINEAR, delete_all, |bed| assert_eq!(list_all(bed, Some("-")).0.len(), 2 * bed.size));
    assert_growth(LINEAR, delete_all, |bed| assert_eq!(list_all(bed, Some("+")).1.len(), bed.size));
}

#[test]
fn the_pages_of_objects_do_not_each_scan_all_their_removed_versions() {
    let remove_old_versions = |bed: &mut Bed| {
        for name in names(bed, "a").into_iter().map(|name| name + "+file") {
            put(bed, &name);
            put(bed, &name);
        }
        for old in all_versions(bed).into_iter().filter(|listed| !listed.is_latest) {
            delete(bed, &old.key, VersionSelector::Id(old.record.version));
        }
    };
    assert_growth(LINEAR, remove_old_versions, |bed| assert_eq!(all_versions(bed).len(), bed.size));
    assert_growth(LINEAR, remove_old_versions, |bed| assert_eq!(list_all(bed, Some("-")).0.len(), bed.size));
    assert_growth(LINEAR, remove_old_versions, |bed| assert_eq!(list_all(bed, Some("+")).1.len(), bed.size));
}

#[test]
fn the_parcels_of_a_move_do_not_each_scan_all_ended_uploads() {
    let end_uploads = |bed: &mut Bed| {
        for name in names(bed, "m") {
            let upload = create_upload(bed, &name);
            bed.commit((home(), OwnerChange::AbortUpload { bucket: home().bucket, key: name.clone(), upload }));
            put(bed, &name);
        }
    };
    assert_growth(LINEAR, end_uploads, |bed| give_up(bed, Edge::Lower, "z"));
    assert_growth(LINEAR, end_uploads, |bed| give_up(bed, Edge::Upper, "a"));
}
