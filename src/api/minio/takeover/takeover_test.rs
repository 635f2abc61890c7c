use std::fs;
use std::path::{Path, PathBuf};

use onggi_cluster::placement::Safety;
use onggi_minio_data::{Secrets, Version};
use tempfile::TempDir;

use crate::setup::NewBucket;
use crate::takeover::config::Config;
use crate::takeover::copier::Share;
use crate::takeover::locator::Locator;
use crate::takeover::record::{Bodies, Record, TakeoverCounts, Trace, Unnamed};
use crate::takeover::removal::{RemoveArguments, remove};
use crate::takeover::{SYSTEM, SYSTEM_REMOVED, Takeover, capacity, check_own_start, note_lost_commits};

pub(super) const ERASURE: &str = r#"{"format":"xl-single","id":"one","xl":{"this":"a","sets":[["a"]]}}"#;
const PLAIN: &str = r#"{"format":"fs","id":"one"}"#;
pub(super) const PART: &str = "jars/k/bcca9406-36db-4708-b88d-835715fe5434/part.1";

pub(super) struct Disk(TempDir);

impl Disk {
    pub(super) fn new(format: &str, files: &[&str]) -> Self {
        let disk = Self(tempfile::tempdir().unwrap());
        disk.write(".minio.sys/format.json", format);
        files.iter().chain(&[".onggi/drive.json"]).for_each(|file| disk.write(file, "x"));
        disk
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    pub(super) fn keep(&self, record: Record) {
        let all = [self.path("")];
        Record { trace: Trace::read(&all), ..record }.write(&all).unwrap();
    }

    pub(super) fn find(&self) -> Result<Takeover, String> {
        let found = Takeover::find(&[self.path("")], Secrets::default());
        found.map(Option::unwrap).map_err(|error| format!("{error:#}"))
    }

    pub(super) fn remove(&self, force: bool) -> String {
        let arguments = RemoveArguments {
            directories: vec![self.path("").display().to_string()],
            force,
            as_copied: false,
            unverified: false,
            after_recovery: false,
            yes: false,
        };
        remove(&arguments).unwrap_or_else(|error| format!("{error:#}"))
    }

    fn run_minio(&self) {
        fs::create_dir(self.path(".minio.sys/tmp")).unwrap();
    }
}

pub(super) fn complete() -> Record {
    let buckets = ["jars".to_owned(), "empty".to_owned()].into();
    Record { is_complete: true, began_ns: u64::MAX, buckets, ..Record::default() }
}

fn names_in(folder: &Path) -> Vec<String> {
    let names = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<String> = names.collect();
    names.sort();
    names
}

#[test]
fn half_a_takeover_is_neither_served_nor_mixed_with_a_later_run() {
    let disk = Disk::new(ERASURE, &[]);
    disk.keep(Record::default());
    assert!(disk.find().unwrap().progress().is_some());
    disk.run_minio();
    assert!(disk.find().err().unwrap().contains("since the takeover began"));
    fs::remove_dir_all(disk.path(SYSTEM)).unwrap();
    assert!(disk.find().err().unwrap().contains("only a part"));
}

#[test]
fn only_folders_that_minio_did_not_make_become_buckets() {
    let disk = Disk::new(ERASURE, &[PART]);
    ["empty", "new"].iter().for_each(|name| fs::create_dir(disk.path(name)).unwrap());
    let buckets = || -> Vec<String> {
        let folders = ["jars", "empty", "new"].map(|name| NewBucket::parse(name).unwrap());
        disk.find().unwrap().exclude_minio_folders(folders.into()).iter().map(NewBucket::name).collect()
    };
    assert!(buckets().is_empty());
    disk.keep(complete());
    assert_eq!(buckets(), ["new"]);
}

#[test]
fn files_that_were_not_taken_over_are_removed_only_by_force() {
    let disk = Disk::new(ERASURE, &["jars/k/xl.meta", PART]);
    disk.keep(Record::default());
    assert!(disk.remove(true).contains("no readable record"));
    disk.keep(Record { done: TakeoverCounts { failed: 2, ..TakeoverCounts::default() }, ..complete() });
    assert!(disk.remove(false).contains("2 items could not be taken over"));
    disk.keep(complete());
    disk.run_minio();
    assert!(disk.remove(false).contains("MinIO has run"));
    let takeover = disk.find().unwrap();
    assert_eq!((takeover.warnings().len(), names_in(disk.0.path()).len()), (1, 3));
    assert_eq!(disk.remove(true), "removed 2 B of MinIO's files");
    assert_eq!(names_in(disk.0.path()), [".onggi"]);
    assert!(takeover.warnings().is_empty());
}

#[test]
fn the_files_of_unverified_copies_are_removed_only_with_their_own_flag() {
    let disk = Disk::new(ERASURE, &["jars/k/xl.meta", PART]);
    let mut record = complete();
    assert!(record.unverified.add("jars", "k") && !record.unverified.add("jars", "k"));
    disk.keep(record);
    assert!(disk.find().unwrap().warnings()[0].contains("--unverified"));
    assert!([false, true].into_iter().all(|force| disk.remove(force).contains("files of 1 key are kept")));
    assert!(disk.path(PART).exists() && disk.path(SYSTEM).is_dir());
    let directories = vec![disk.path("").display().to_string()];
    remove(&RemoveArguments {
        directories,
        force: false,
        as_copied: false,
        unverified: true,
        after_recovery: false,
        yes: false,
    })
    .unwrap();
    assert_eq!(names_in(disk.0.path()), [".onggi"]);
}

#[test]
fn a_removal_resumes_after_a_kill_and_keeps_unrelated_files() {
    let disk = Disk::new(ERASURE, &[PART, "jars/old/xl.json", "jars/old/part.1", "jars/part.2", "other/xl.meta"]);
    std::os::unix::fs::symlink(disk.path("other"), disk.path("jars/link")).unwrap();
    disk.keep(complete());
    fs::rename(disk.path(SYSTEM), disk.path(SYSTEM_REMOVED)).unwrap();
    assert!(disk.remove(false).contains("kept 2 files"));
    assert_eq!(names_in(disk.0.path()), [".onggi", "jars", "other"]);
    assert_eq!(names_in(&disk.path("jars")), ["link", "part.2"]);
    assert!(disk.path("other/xl.meta").exists());
}

#[test]
fn a_plain_file_is_removed_only_if_it_is_older_than_the_takeover() {
    for (began_ns, stays) in [(0, true), (u64::MAX, false)] {
        let disk = Disk::new(PLAIN, &["jars/a/b"]);
        disk.keep(Record { began_ns, ..complete() });
        disk.remove(true);
        assert_eq!(disk.path("jars").exists(), stays);
    }
}

#[test]
fn nothing_is_removed_while_it_may_be_the_only_copy() {
    let disk = Disk::new(ERASURE, &["jars/k/xl.meta", PART]);
    disk.keep(Record { began_ns: 0, ..complete() });
    assert!(disk.remove(false).contains("has changed since the takeover began"));
    disk.keep(Record { inherited: vec!["MINIO_SITE_REGION".to_owned()], ..complete() });
    assert!(disk.remove(false).contains("restart the server with MINIO_SITE_REGION"));
    disk.keep(Record { disks: 1, ..complete() });
    assert!(disk.remove(false).contains("the store is on 0 of these"));
    assert!(disk.path(PART).exists() && disk.path(SYSTEM).exists());
    disk.write(".onggi/rocks/CURRENT", "x");
    disk.write(".minio.sys/multipart/key/upload/part.1", "x");
    assert!(disk.remove(false).ends_with("with its unfinished uploads"));
}

#[test]
fn a_wrong_password_stops_the_start_before_the_takeover() {
    let disk = Disk::new(PLAIN, &[".minio.sys/config/config.json"]);
    assert!(disk.find().err().unwrap().contains("MINIO_ROOT_PASSWORD do not open it"));
}

#[test]
fn a_minio_that_runs_beside_the_node_is_warned_of() {
    let disk = Disk::new(ERASURE, &[]);
    disk.keep(complete());
    let takeover = disk.find().unwrap();
    assert!(takeover.warnings().is_empty());
    disk.run_minio();
    assert!(takeover.warnings()[0].contains("MinIO has run"));
}

#[test]
fn minios_settings_become_variables_or_are_named() {
    let pair = |key: &str, value: &str| serde_json::json!([{ "key": key, "value": value }]);
    let config = Config::from_json(&serde_json::json!({
        "api": { "_": pair("cors_allow_origin", "*") },
        "heal": { "_": null },
        "notify_redis": { "_": pair("enable", "off"), "two": pair("enable", "on") },
        "notify_webhook": { "_": pair("enable", "off"), "one": pair("endpoint", "url") },
    }));
    let variables: Vec<String> = config.variables.iter().map(|(name, value)| format!("{name}={value}")).collect();
    assert_eq!(variables, ["MINIO_NOTIFY_WEBHOOK_ENABLE_one=on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_one=url"]);
    assert_eq!(config.ignored, ["`notify_redis:two` of `mc admin config` is not taken over"]);
}

#[test]
fn minios_stored_compression_counts_only_if_it_is_on() {
    let stored = |enable: &str| {
        Config::from_json(&serde_json::json!({ "compression": { "_": [
            { "key": "enable", "value": enable },
            { "key": "allow_encryption", "value": "on" },
            { "key": "extensions", "value": ".log" },
        ] } }))
    };
    let off = stored("off");
    assert!(off.variables.is_empty() && off.ignored.is_empty());
    let on = stored("on");
    let variables: Vec<String> = on.variables.iter().map(|(name, value)| format!("{name}={value}")).collect();
    assert_eq!(variables, ["MINIO_COMPRESSION_ENABLE=on", "MINIO_COMPRESSION_ALLOW_ENCRYPTION=on"]);
    assert!(on.ignored[0].contains("whatever their name or type"), "{:?}", on.ignored);
}

#[test]
fn small_versions_need_the_space_of_their_copies() {
    let mut safety = Safety { disks_to_tolerate: 2, ..Safety::default() };
    (safety.layout.data, safety.layout.width) = (2, 4);
    // Three copies of 100 bytes take as much as 150 bytes with this erasure code.
    assert_eq!([100, 128 << 10].map(|bytes| capacity::needed_bytes(bytes, &safety)), [150, 128 << 10]);
}

#[test]
fn the_copier_leaves_space_for_clients() {
    let usable = |available_bytes, stored_bytes| {
        capacity::usable_bytes(&Safety { available_bytes, ..Safety::default() }, stored_bytes) >> 20
    };
    assert_eq!([usable(60 << 20, 0), usable(100 << 20, 0), usable(1000 << 20, 9000 << 20)], [0, 36, 800]);
}

#[test]
fn files_stay_while_bodies_wait_also_for_an_earlier_release() {
    let disk = Disk::new(ERASURE, &["jars/k/xl.meta", PART]);
    let is_complete_in_file = || {
        let text = fs::read(disk.path(".onggi/minio-takeover.json")).unwrap();
        serde_json::from_slice::<serde_json::Value>(&text).unwrap()["is_complete"] == true
    };
    let own_start = || check_own_start(&[disk.path(".onggi")]).map_err(|error| error.to_string());
    disk.keep(Record { bodies: Some(Bodies { waiting: 1, ..Bodies::default() }), ..complete() });
    assert!(!is_complete_in_file() && disk.find().unwrap().progress().is_none());
    assert!(disk.remove(true).contains("start the server"));
    assert!(own_start().unwrap_err().contains("minio server"));
    fs::rename(disk.path(SYSTEM), disk.path("away")).unwrap();
    assert!(own_start().unwrap().is_some());
    assert!(disk.find().unwrap().warnings()[0].contains("only in MinIO's files"));
    fs::rename(disk.path("away"), disk.path(SYSTEM)).unwrap();
    disk.keep(Record { bodies: Some(Bodies { left_out: 1, ..Bodies::default() }), ..complete() });
    assert!(!is_complete_in_file() && disk.remove(false).contains("1 item could not be taken over"));
    disk.keep(Record { bodies: Some(Bodies::default()), ..complete() });
    assert!(is_complete_in_file() && own_start() == Ok(None));
}

#[test]
fn the_record_of_b2f29ef3_is_fully_copied() {
    let disk = Disk::new(ERASURE, &[]);
    let record = r#"{"began_ns":1,"trace":{"deployments":["one"],"ran_ns":0},"versions":2,"bytes":3,"last_bucket":"jars",
        "done":{"versions":2,"bytes":3,"failed":0},"report":"log","is_complete":true,"buckets":["jars"],"disks":0,
        "inherited":[]}"#;
    disk.write(".onggi/minio-takeover.json", record);
    assert!(disk.find().unwrap().warnings().is_empty());
    assert!(disk.remove(false).starts_with("removed"));
}

#[test]
fn versions_that_b2f29ef3_left_out_are_warned_of_even_without_minios_files() {
    let disk = Disk::new(ERASURE, &[]);
    let report = disk.path(".onggi/log");
    let done = TakeoverCounts { failed: 1, ..TakeoverCounts::default() };
    disk.keep(Record { done, report: report.clone(), ..complete() });
    assert!(disk.remove(true).starts_with("removed"));
    disk.write(".onggi/log", "not taken over: users: a/b\nnote: jars/k: odd\n");
    assert!(disk.find().unwrap().warnings().is_empty());
    disk.write(".onggi/log", "not taken over: jars/k, version 1: it is on a tier\n");
    let takeover = disk.find().unwrap();
    assert!(takeover.warnings()[0].contains("an older version"));
    fs::remove_file(report).unwrap();
    assert!(takeover.warnings().is_empty());
}

#[test]
fn after_a_recovery_the_bodies_are_counted_again_and_the_files_are_kept() {
    let disk = Disk::new(ERASURE, &["jars/k/xl.meta", PART]);
    disk.keep(Record { defers_bodies: true, bodies: Some(Bodies::default()), ..complete() });
    note_lost_commits(&disk.path(".onggi")).unwrap();
    let record = Record::read(&[disk.path("")]).unwrap();
    assert!(record.has_external_bodies() && record.check_history(&[disk.path("")]).is_err());
    disk.keep(Record { bodies: Some(Bodies::default()), ..record });
    assert!(disk.find().unwrap().warnings()[0].contains("onggi recover"));
    assert!(disk.remove(false).contains("onggi recover") && disk.path(PART).exists());
    assert!(disk.remove(true).starts_with("removed"));
}

#[test]
fn the_operator_accepts_each_loss_by_itself() {
    let disk = Disk::new(ERASURE, &["jars/k/xl.meta", PART]);
    let all = [disk.path("")];
    disk.keep(Record { bodies: Some(Bodies { waiting: 1, ..Bodies::default() }), ..complete() });
    let is_held = || Record::read(&all).unwrap().check_history(&all).is_err();
    let go_on = |after_recovery| {
        let directories = vec![disk.path("").display().to_string()];
        let arguments =
            RemoveArguments { directories, force: true, as_copied: true, unverified: false, after_recovery, yes: true };
        remove(&arguments).unwrap();
        !is_held()
    };
    assert!(go_on(true));
    disk.write(".onggi/peer/lost-commits", "");
    assert!(!go_on(false) && go_on(true));
    note_lost_commits(&disk.path(".onggi")).unwrap();
    assert!(is_held() && go_on(true));
    for is_new in [true, false] {
        let mut record = Record::read(&all).unwrap();
        record.note_removed_disks(1);
        disk.keep(record);
        assert_eq!(is_held(), is_new);
        assert!(go_on(true));
    }
}

#[test]
fn a_tier_is_needed_while_bodies_are_left_out_even_if_the_operator_has_added_it() {
    let disk = Disk::new(ERASURE, &[]);
    let needed = |bodies: Bodies| {
        disk.keep(Record { bodies: Some(bodies), tiers: ["COLD".to_owned()].into(), ..complete() });
        let takeover = disk.find().unwrap();
        ["COLD", "ADDED"].map(|tier| takeover.needs_tier(tier))
    };
    assert_eq!(needed(Bodies { waiting: 1, ..Bodies::default() }), [true, false]);
    assert_eq!(needed(Bodies { left_out: 1, ..Bodies::default() }), [true, true]);
    assert_eq!(needed(Bodies::default()), [false, false]);
}

#[test]
fn a_host_keeps_its_folders_that_the_first_host_did_not_import() {
    let disk = Disk::new(ERASURE, &[PART, "stray/k/xl.meta"]);
    let mut record = complete();
    record.share_buckets();
    record.buckets.insert("stray".to_owned());
    disk.keep(record);
    assert!(disk.remove(true).starts_with("removed"));
    assert_eq!(names_in(disk.0.path()), [".onggi", "stray"]);
}

#[test]
fn unnamed_keys_are_bounded_and_never_forgotten() {
    let name = |number: u32| format!("{number:01000}");
    let mut unnamed = Unnamed::default();
    unnamed.add_key("few", "k");
    (0..40).for_each(|number| unnamed.add_key("many", &name(number)));
    assert!(unnamed.contains("few", "k") && !unnamed.contains("few", "other") && unnamed.contains("many", "other"));
    (0..40).for_each(|number| unnamed.add_bucket(&name(number)));
    assert!(unnamed.contains("few", "k") && serde_json::to_vec(&unnamed).unwrap().len() < 100);
}

#[test]
fn a_locator_does_not_find_the_version_that_has_replaced_its_own() {
    let version = |modified_ns| {
        let mut version = Version::unreadable(String::new());
        version.modified_ns = modified_ns;
        version
    };
    let locator = Locator::new("jars", "a//옹기/", &version(1));
    assert_eq!(Locator::decode(&locator.encode()).as_ref(), Some(&locator));
    assert!(locator.find(&[version(1)]).is_some() && locator.find(&[version(2)]).is_none());
}

#[test]
fn each_key_is_copied_by_one_host_that_is_present() {
    let owners = |is_present: [bool; 3], key: &str| -> Vec<usize> {
        let owns = |host: &usize| Share { own_index: *host, is_present: is_present.to_vec() }.contains(key);
        (0..3).filter(owns).collect()
    };
    for key in (0..30).map(|number| number.to_string()) {
        let with_all = owners([true; 3], &key);
        let without_one = owners([true, false, true], &key);
        assert!(with_all.len() == 1 && without_one.len() == 1 && without_one != [1]);
        assert!(with_all == without_one || with_all == [1]);
    }
}
