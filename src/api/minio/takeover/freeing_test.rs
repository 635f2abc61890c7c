use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use onggi_cluster::placement::Safety;
use onggi_minio_data::{Secrets, keys_on_disk};
use tempfile::TempDir;

use crate::takeover::consent::Consent;
use crate::takeover::freeing::{
    HostStage, agreed_bytes, check_fit, check_unchanged, is_safe, lock_out, take_inventories,
};
use crate::takeover::inventory::Inventory;
use crate::takeover::key_removal::{Links, Outcome, remove_key};
use crate::takeover::record::{Bodies, Record};
use crate::takeover::{SYSTEM, SYSTEM_REMOVED, Takeover, removal};

const ERASURE: &str = r#"{"format":"xl-single","id":"one","xl":{"this":"a","sets":[["a"]]}}"#;
const PLAIN: &str = r#"{"format":"fs","id":"one"}"#;
const PART: &str = "jars/a/k/bcca9406-36db-4708-b88d-835715fe5434/part.1";

fn disk(format: &str, files: &[&str]) -> TempDir {
    let disk = tempfile::tempdir().unwrap();
    for (name, text) in files.iter().map(|name| (*name, "x")).chain([(".minio.sys/format.json", format)]) {
        let path = disk.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    disk
}

fn record() -> Record {
    Record { is_complete: true, began_ns: u64::MAX, buckets: ["jars".to_owned()].into(), ..Record::default() }
}

fn begin(directory: &Path, record: &Record) {
    let directories = [directory.to_owned()];
    take_inventories(&directories, record, Consent::Forced).unwrap();
    lock_out(&directories, Consent::Forced).unwrap();
}

fn free(directory: &Path, record: &Record, key: &str) -> Outcome {
    remove_key(directory, record, ("jars", key), &BTreeSet::new()).unwrap()
}

#[test]
fn a_key_is_freed_without_the_keys_below_it_and_without_foreign_files() {
    let disk = disk(ERASURE, &["jars/a/k/xl.meta", PART, "jars/a/k/below/xl.meta", "jars/notes.txt"]);
    assert_eq!(free(disk.path(), &record(), "a/k"), Outcome::Changed);
    begin(disk.path(), &record());
    let mut unnamed = record();
    unnamed.unnamed.add_key("jars", "a/k");
    assert_eq!(free(disk.path(), &unnamed, "a/k"), Outcome::Unnamed);
    assert_eq!(free(disk.path(), &Record { began_ns: 0, ..record() }, "a/k"), Outcome::Changed);
    assert_eq!(free(disk.path(), &record(), "a/k"), Outcome::Freed(2));
    assert_eq!(free(disk.path(), &record(), "a/k"), Outcome::Freed(0));
    assert_eq!(free(disk.path(), &record(), "notes.txt"), Outcome::Freed(0));
    assert_eq!(free(disk.path(), &record(), "a/k/below"), Outcome::Freed(1));
    assert!(!disk.path().join("jars/a").exists() && disk.path().join("jars/notes.txt").exists());
}

#[test]
fn a_plain_file_is_known_by_all_keys_that_lead_to_it() {
    let disk = disk(PLAIN, &["jars/file", "jars/alone", "jars/folder/inner", "jars/twin"]);
    let directory = disk.path().canonicalize().unwrap();
    let path = |key: &str| directory.join("jars").join(key);
    symlink("file", path("link")).unwrap();
    symlink("link", path("second")).unwrap();
    symlink("folder", path("other")).unwrap();
    fs::hard_link(path("twin"), path("twin2")).unwrap();
    begin(&directory, &record());
    let links = Links::find(&directory, &record()).unwrap();
    let readers = |key: &str| links.readers_of(&path(key)).map(<[_]>::len);
    assert_eq!(["file", "alone", "folder/inner"].map(readers), [Some(2), Some(0), None]);
    assert_eq!(["link", "twin"].map(|key| free(&directory, &record(), key)), [Outcome::Freed(0), Outcome::Freed(0)]);
    let needed = BTreeSet::from(["null".to_owned()]);
    assert_eq!(remove_key(&directory, &record(), ("jars", "alone"), &needed).unwrap(), Outcome::Freed(0));
    assert_eq!(free(&directory, &record(), "alone"), Outcome::Freed(1));
    let keys: Vec<String> = keys_on_disk(&directory, "jars", true).collect();
    assert_eq!(keys, ["file", "folder/inner", "link", "second", "twin", "twin2"]);
}

#[test]
fn half_freed_directories_serve_neither_minio_nor_a_new_store() {
    let disk = disk(ERASURE, &[PART]);
    let directories = [disk.path().to_owned()];
    assert_eq!(Consent::read(&directories), None);
    // A kill between the rename and the lock.
    fs::rename(disk.path().join(SYSTEM), disk.path().join(SYSTEM_REMOVED)).unwrap();
    assert!(!removal::is_locked_out(disk.path()));
    lock_out(&directories, Consent::Given).unwrap();
    lock_out(&directories, Consent::Given).unwrap();
    assert!(removal::is_locked_out(disk.path()) && disk.path().join(SYSTEM).is_file());
    assert_eq!(Consent::read(&directories), Some(Consent::Given));
    let refusal = Takeover::find(&directories, Secrets::default()).err().unwrap();
    assert!(refusal.to_string().contains("partly freed"));

    fs::remove_file(disk.path().join(SYSTEM)).unwrap();
    fs::create_dir(disk.path().join(SYSTEM)).unwrap();
    assert!(lock_out(&directories, Consent::Forced).is_err());
    assert!(disk.path().join(SYSTEM_REMOVED).join("format.json").exists());
}

#[test]
fn a_folder_that_is_newer_than_the_takeover_keeps_the_freeing_from_beginning() {
    let disk = disk(PLAIN, &[]);
    fs::create_dir_all(disk.path().join("jars/moved")).unwrap();
    let directories = [disk.path().to_owned()];
    assert!(check_unchanged(&directories, &record()).is_ok());
    assert!(check_unchanged(&directories, &Record { began_ns: 0, ..record() }).is_err());
}

#[test]
fn a_folder_that_is_moved_in_during_the_freeing_is_kept() {
    for (format, file) in [(ERASURE, "k/xl.meta"), (PLAIN, "k")] {
        let files = ["jars/a", "jars/b", "outside", "other folder"].map(|folder| format!("{folder}/{file}"));
        let disk = disk(format, &files.each_ref().map(String::as_str));
        let path = |name: &str| disk.path().join(name);
        fs::write(path(&files[3]), "longer").unwrap();
        begin(disk.path(), &record());
        let inventory = Inventory::open(disk.path()).unwrap().unwrap();
        let first_changed = || removal::first_changed(&path("jars"), &record(), Some(&inventory)).unwrap();
        assert_eq!(free(disk.path(), &record(), "a/k"), Outcome::Freed(1));
        assert_eq!(first_changed(), None);
        fs::rename(path("outside"), path("jars/new")).unwrap();
        fs::rename(path("other folder"), path("jars/a")).unwrap();
        // A restart must not list them.
        begin(disk.path(), &record());
        let outcomes = ["new/k", "a/k", "b/k"].map(|key| free(disk.path(), &record(), key));
        assert_eq!(outcomes, [Outcome::Changed, Outcome::Changed, Outcome::Freed(1)]);
        assert!(first_changed().is_some());
    }
}

#[test]
fn only_the_store_that_took_the_data_over_is_believed() {
    let record = Record { cluster: Some([1; 16]), ..record() };
    assert!(record.check_cluster([1; 16]).is_ok() && record.check_cluster([2; 16]).is_err());
}

#[test]
fn the_freeing_begins_only_if_all_hosts_agree_and_the_copies_fit() {
    let ready = HostStage { offered_bytes: Some(3 << 30), ..HostStage::default() };
    assert_eq!(agreed_bytes(ready, &[("b".to_owned(), ready)]).unwrap(), 6 << 30);
    assert!(agreed_bytes(ready, &[("b".to_owned(), HostStage::default())]).is_err());

    let fits = |data, width| {
        let mut safety = Safety::default();
        safety.layout.data = data;
        safety.layout.width = width;
        let bodies = Bodies { waiting: 4, waiting_bytes: 4 << 30, ..Bodies::default() };
        check_fit(&bodies, &safety, 1 << 20, 6 << 30).is_ok()
    };
    assert!(fits(4, 6) && !fits(3, 6));
}

#[test]
fn a_degraded_store_frees_nothing() {
    let whole = Safety { disks_may_fail: 2, disks_to_tolerate: 2, ..Safety::default() };
    assert!(is_safe(&whole) && is_safe(&Safety::default()));
    assert!(!is_safe(&Safety { disks_may_fail: 1, ..whole }));
    assert!(!is_safe(&Safety { hosts_to_tolerate: 1, ..whole }));
    assert!(!is_safe(&Safety { volumes_unavailable: 1, ..whole }));
}
