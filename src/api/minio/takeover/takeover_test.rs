use std::fs;
use std::path::{Path, PathBuf};

use onggi_cluster::placement::Safety;
use onggi_minio_data::{Secrets, Size};
use tempfile::TempDir;

use crate::setup::NewBucket;
use crate::takeover::config::Config;
use crate::takeover::record::{Record, TakeoverCounts, Trace};
use crate::takeover::removal::{RemoveArguments, remove};
use crate::takeover::{SYSTEM, SYSTEM_REMOVED, Takeover, capacity};

const ERASURE: &str = r#"{"format":"xl-single","id":"one","xl":{"this":"a","sets":[["a"]]}}"#;
const PLAIN: &str = r#"{"format":"fs","id":"one"}"#;
const PART: &str = "jars/k/bcca9406-36db-4708-b88d-835715fe5434/part.1";

struct Disk(TempDir);

impl Disk {
    fn new(format: &str, files: &[&str]) -> Self {
        let disk = Self(tempfile::tempdir().unwrap());
        disk.write(".minio.sys/format.json", format);
        files.iter().chain(&[".onggi/drive.json"]).for_each(|file| disk.write(file, "x"));
        disk
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    fn keep(&self, record: Record) {
        let all = [self.path("")];
        Record { trace: Trace::read(&all), ..record }.write(&all).unwrap();
    }

    fn find(&self) -> Result<Takeover, String> {
        let found = Takeover::find(&[self.path("")], Secrets::default());
        found.map(Option::unwrap).map_err(|error| format!("{error:#}"))
    }

    fn remove(&self, force: bool) -> String {
        let arguments = RemoveArguments { directories: vec![self.path("").display().to_string()], force };
        remove(&arguments).unwrap_or_else(|error| format!("{error:#}"))
    }

    fn run_minio(&self) {
        fs::create_dir(self.path(".minio.sys/tmp")).unwrap();
    }
}

fn complete() -> Record {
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
    let size = Size { bytes: 1110, small_bytes: [4, 6, 100, 0, 0, 0, 0, 0, 0, 0, 0, 0], ..Size::default() };
    assert_eq!(size.small_bytes.len(), usize::from(*onggi_cluster::Code::DATA_SHARDS.end()));
    assert_eq!(capacity::needed_bytes(&size, &safety, 4), 2 * 1100 + 3 * 10);
}
