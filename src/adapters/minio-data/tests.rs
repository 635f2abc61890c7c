//! Tests with disks that two releases of MinIO have written (`fixtures/make.py`), compared with what those releases
//! served.

use std::fs;
use std::path::Path;

use md5::{Digest, Md5};
use tempfile::TempDir;

use super::*;

pub(crate) const RELEASES: [&[u8]; 2] = [include_bytes!("fixtures/2025.zip"), include_bytes!("fixtures/2023.zip")];
pub(crate) const ALL: [&str; 4] = ["d1", "d2", "d3", "d4"];

pub(crate) struct Disks(TempDir);

impl Disks {
    pub(crate) fn from_zip(zip: &[u8]) -> Self {
        let disks = Self(TempDir::new().unwrap());
        let archive = rawzip::ZipArchive::from_slice(zip).unwrap();
        let mut entries = archive.entries();
        while let Some(entry) = entries.next_entry().unwrap() {
            let name = String::from_utf8(entry.file_path().as_ref().to_vec()).unwrap();
            if name.ends_with('/') {
                fs::create_dir_all(disks.path(&name)).unwrap();
            } else {
                let packed = archive.get_entry(entry.wayfinder()).unwrap().data();
                disks.write(&name, miniz_oxide::inflate::decompress_to_vec(packed).unwrap());
            }
        }
        disks
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        // ext4 flushes a file that is overwritten, which is slow.
        let _ = fs::remove_file(self.path(name));
        fs::write(self.path(name), bytes).unwrap();
    }

    fn paths(&self, names: &[&str]) -> Vec<PathBuf> {
        names.iter().map(|name| self.path(name)).collect()
    }

    pub(crate) fn open(&self, names: &[&str]) -> MinioData {
        let key = format!("kiln:{}=", "A".repeat(43));
        MinioData::open(&self.paths(names), Secrets::new("minio", "minio-secret", Some(&key)).unwrap()).unwrap()
    }

    pub(crate) fn served(&self) -> String {
        fs::read_to_string(self.path("served")).unwrap()
    }

    /// The file with the first part of `jars/blocks`.
    pub(crate) fn shard(&self, disk: &str) -> PathBuf {
        let entries = fs::read_dir(self.path(disk).join("jars/blocks")).unwrap();
        entries.map(|entry| entry.unwrap().path().join("part.1")).find(|path| path.exists()).unwrap()
    }
}

pub(crate) fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[at] ^= 1;
    fs::write(path, bytes).unwrap();
}

pub(crate) fn latest(data: &MinioData, key: &str) -> Version {
    data.versions("jars", key).unwrap().pop().unwrap()
}

pub(crate) fn bytes_of(version: &Version) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    version.object()?.read(0..version.bytes).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn read_error(data: &MinioData, key: &str) -> String {
    format!("{:#}", bytes_of(&latest(data, key)).unwrap_err())
}

/// Returns all contents in the format of the file `served`.
pub(crate) fn contents(data: &MinioData) -> String {
    let mut text = String::new();
    for bucket in data.buckets() {
        for Key { name, versions } in data.keys(bucket).map(Result::unwrap) {
            for version in versions.unwrap() {
                let what = match &version.state {
                    State::Object(object) => {
                        format!("{} {}", object.etag, hex::encode(Md5::digest(bytes_of(&version).unwrap())))
                    }
                    State::Marker => "marker".into(),
                    State::Unreadable(_) => "unreadable".into(),
                    State::Leftover(_) => continue,
                };
                text += &format!("{bucket}/{name} {} {} {what}\n", version.id, version.modified_ns / 1_000_000);
            }
        }
    }
    text
}

#[test]
fn objects_that_minio_served_are_read_from_half_of_the_disks() {
    for disks in RELEASES.map(Disks::from_zip) {
        assert_eq!(contents(&disks.open(&["d4", "lost", "d1"])), disks.served());
    }
}

#[test]
fn the_layout_from_before_2020_is_read() {
    let disks = Disks::from_zip(include_bytes!("fixtures/legacy.zip"));
    fs::rename(disks.path("d1/jars/streaming/xl.json"), disks.path("d1/jars/streaming/xl.meta")).unwrap();
    // Some releases move the parts when they migrate a version.
    fs::create_dir(disks.path("d1/jars/under-large/legacy")).unwrap();
    fs::rename(disks.path("d1/jars/under-large/part.1"), disks.path("d1/jars/under-large/legacy/part.1")).unwrap();
    for half in ALL.chunks(2) {
        assert_eq!(contents(&disks.open(half)), disks.served());
    }
    assert_eq!(disks.open(&ALL).keys("jars").count(), 6, "no part is taken for a stray file");
    for key in ["blake2b", "highway", "sha256", "streaming"] {
        flip(&disks.path(&format!("d1/jars/{key}/part.1")), 100);
        assert!(read_error(&disks.open(&ALL[..2]), key).contains("part 1 is damaged"), "{key}");
    }
    assert_eq!(contents(&disks.open(&ALL[..3])), disks.served());
}

#[test]
fn any_two_shards_give_the_object_and_its_ranges() {
    let disks = Disks::from_zip(RELEASES[0]);
    let expected: Vec<u8> = (1_048_000..1_049_000_u32).map(|at| (at % 251) as u8).collect();
    for (at, first) in ALL.iter().enumerate() {
        for second in &ALL[..at] {
            let version = latest(&disks.open(&[first, second]), "blocks");
            let mut read = Vec::new();
            version.object().unwrap().read(1_048_000..1_049_000).read_to_end(&mut read).unwrap();
            assert_eq!(read, expected, "{first} {second}");
        }
    }
    let version = latest(&disks.open(&ALL), "sse-s3.log");
    let mut read = Vec::new();
    assert_eq!(version.object().unwrap().parts().collect::<Vec<_>>(), [0..5 << 20, 5 << 20..(5 << 20) + 5000]);
    version.object().unwrap().read((5 << 20) + 7..(5 << 20) + 9).read_to_end(&mut read).unwrap();
    assert_eq!(read, [7, 8]);
}

#[test]
fn a_disk_that_missed_changes_is_outvoted() {
    let disks = Disks::from_zip(RELEASES[0]);
    let data = disks.open(&["stale", "d2", "d3", "d4"]);
    assert_eq!(contents(&data), disks.served());
    assert_eq!(data.buckets(), ["history", "jars"]);
    assert!(data.warnings()[0].starts_with("the folder gone is left out"));
    assert_eq!(latest(&data, "tagged").object().unwrap().headers["x-amz-tagging"], b"a=new");
    assert!(matches!(latest(&data, "deleted").state, State::Leftover(_)));
    // The newer write may have been acknowledged, so the older one must not be returned as the object.
    assert_eq!(read_error(&disks.open(&["stale", "d2"]), "replaced"), "only 1 disks have it, and it needs 2");
}

#[test]
fn damage_is_repaired_block_by_block_or_else_named() {
    let disks = Disks::from_zip(RELEASES[0]);
    let data = disks.open(&ALL);
    let second_block = (1 << 19) + 100;
    let intact = bytes_of(&latest(&data, "blocks")).unwrap();
    for (disk, at) in ALL.into_iter().zip([100, 100, second_block, second_block]) {
        flip(&disks.shard(disk), at);
    }
    assert!(bytes_of(&latest(&data, "blocks")).unwrap() == intact);
    flip(&disks.shard("d1"), second_block);
    assert_eq!(read_error(&data, "blocks"), "part 1 is damaged at byte 1048576: 1 of 2 needed shards are intact");

    ALL[..2].iter().for_each(|disk| flip(&disks.path(disk).join("jars/dir0/xl.meta"), 60));
    assert_eq!(bytes_of(&latest(&data, "dir0")).unwrap(), b"dir0");
    flip(&disks.path("d3/jars/dir0/xl.meta"), 60);
    let key = data.keys("jars").flatten().find(|key| key.name == "dir0").unwrap();
    assert_eq!(format!("{:#}", key.versions.unwrap_err()), "its xl.meta cannot be read: its checksum is wrong");
}

#[test]
fn metadata_that_is_wrong_despite_its_checksum_does_not_panic() {
    let disks = Disks::from_zip(RELEASES[0]);
    let data = disks.open(&ALL[..2]);
    let intact = fs::read(disks.path("d1/jars/sse-kms <&>é/xl.meta")).unwrap();
    let end = 13 + u32::from_be_bytes(intact[9..13].try_into().unwrap()) as usize;
    for (at, byte) in (0..intact.len()).flat_map(|at| [(at, 0), (at, 0xdd)]) {
        let mut changed = intact.clone();
        changed[at] = byte;
        let checksum = xxhash_rust::xxh64::xxh64(&changed[13..end], 0) as u32;
        changed[end + 1..end + 5].copy_from_slice(&checksum.to_be_bytes());
        ALL[..2].iter().for_each(|disk| disks.write(&format!("{disk}/jars/sse-kms <&>é/xl.meta"), &changed));
        data.versions("jars", "sse-kms <&>é").iter().flatten().for_each(|version| drop(bytes_of(version)));
    }
}

/// There is no fixture from a release of 2021, so a newer file is rewritten to the older format: one list of versions,
/// without summaries.
#[test]
fn the_older_form_of_xl_meta_is_read() {
    let disks = Disks::from_zip(RELEASES[0]);
    for name in ALL.map(|disk| format!("{disk}/history/k/xl.meta")) {
        let file = fs::read(disks.path(&name)).unwrap();
        let end = 13 + u32::from_be_bytes(file[9..13].try_into().unwrap()) as usize;
        let mut rest = &file[16..end];
        let mut list = b"\x81\xa8Versions\x93".to_vec();
        for _ in 0..3 {
            xl_meta::value(&mut rest).unwrap();
            list.extend(xl_meta::value(&mut rest).unwrap().as_slice().unwrap());
        }
        let [length, checksum] = [list.len() as u32, xxhash_rust::xxh64::xxh64(&list, 0) as u32].map(u32::to_be_bytes);
        disks
            .write(&name, [b"XL2 \x01\0\x02\0\xc6", &length[..], &list, b"\xce", &checksum, &file[end + 5..]].concat());
    }
    let of_history = |text: String| text.lines().take(3).map(str::to_owned).collect::<Vec<_>>();
    assert_eq!(of_history(contents(&disks.open(&ALL))), of_history(disks.served()));
}

#[test]
fn unreadable_objects_are_named() {
    let disks = Disks::from_zip(RELEASES[0]);
    let data = MinioData::open(&disks.paths(&ALL), Secrets::default()).unwrap();
    for (key, why) in [("sse-c", "SSE-C"), ("tiered", "tier COLD"), ("sse-s3.log", "KMS key `kiln`")] {
        assert!(read_error(&data, key).contains(why), "{key}");
    }
    assert!(format!("{:#}", data.iam().err().unwrap()).contains("MINIO_KMS_SECRET_KEY"));
    ALL.iter().for_each(|disk| disks.write(&format!("{disk}/jars/old/xl.json"), "{}"));
    assert!(data.keys("jars").flatten().any(|key| key.name == "old" && key.versions.is_err()));

    let refusal = |paths: &[PathBuf]| MinioData::open(paths, Secrets::default()).err().unwrap().to_string();
    assert!(refusal(&disks.paths(&["d1"])).contains("lacks 3 of its 4 disks"));
    assert!(refusal(&disks.paths(&["d1", "stale"])).contains("the same disk"));
    let other = Disks::from_zip(RELEASES[1]);
    assert!(refusal(&[disks.paths(&ALL), other.paths(&ALL)].concat()).contains("different MinIOs"));
}

#[test]
fn files_without_metadata_are_named() {
    let disks = Disks::from_zip(RELEASES[0]);
    let left_out = || {
        let is_left_out = |key: &Key| matches!(key.versions.as_ref().unwrap()[0].state, State::Leftover(_));
        disks.open(&ALL).keys("jars").map(Result::unwrap).filter(is_left_out).map(|key| key.name).collect::<Vec<_>>()
    };
    fs::remove_file(disks.path("d1/jars/blocks/xl.meta")).unwrap();
    assert_eq!(left_out(), Vec::<String>::new());
    ALL[1..].iter().for_each(|disk| fs::remove_file(disks.path(disk).join("jars/blocks/xl.meta")).unwrap());
    disks.write("d2/jars/by/hand", "a");
    let part = disks.shard("d1").strip_prefix(disks.path("d1/jars")).unwrap().display().to_string();
    assert_eq!(left_out(), [part.as_str(), "by/hand"]);
}

#[test]
fn links_lead_neither_outside_nor_in_circles() {
    let disks = Disks(TempDir::new().unwrap());
    disks.write("d/.minio.sys/format.json", r#"{"format":"fs"}"#);
    disks.write("d/jars/a", "a");
    disks.write("private", "b");
    for (link, target) in [("again", "."), ("inside", "a"), ("outside", "../../private")] {
        std::os::unix::fs::symlink(target, disks.path("d/jars").join(link)).unwrap();
    }
    let keys = disks.open(&["d"]).keys("jars").map(Result::unwrap);
    let keys: Vec<_> = keys.map(|key| format!("{} {}", key.name, key.versions.is_ok())).collect();
    assert_eq!(keys, ["a true", "again false", "inside true", "outside false"]);
}

#[test]
fn sizes_are_counted_as_clients_read_them() {
    let disks = Disks::from_zip(RELEASES[0]);
    let versions = disks.open(&ALL).keys("jars").flat_map(|key| key.unwrap().versions.unwrap());
    assert_eq!(versions.map(|version| version.bytes).sum::<u64>() >> 20, 6);
}

#[test]
fn a_large_folder_is_read_in_batches() {
    let disks = Disks::from_zip(RELEASES[0]);
    let names = |batch_max| {
        let mut walk = Walk::new(disks.open(&ALL).layout, "jars");
        walk.batch_max = batch_max;
        let name = |(walk::Found::Key(name) | walk::Found::Stray(name) | walk::Found::Refused(name, _))| name;
        walk.map(Result::unwrap).map(name).collect::<Vec<_>>()
    };
    assert_eq!(names(2), names(1000));
    assert!(names(2).is_sorted());
}

#[test]
fn settings_and_users_are_read() {
    for disks in RELEASES.map(Disks::from_zip) {
        let data = disks.open(&ALL);
        let jars = data.settings("jars").unwrap();
        let history = data.settings("history").unwrap();
        assert_eq!((jars.quota_bytes, history.quota_bytes), (Some(1 << 30), None));
        assert!(jars.documents["lifecycle"].ends_with("</Rule></LifecycleConfiguration>"));
        assert_eq!(history.documents.into_keys().collect::<Vec<_>>(), ["object-lock", "versioning"]);
        let iam = data.iam().unwrap();
        let users: Vec<_> =
            iam.users.iter().map(|(name, user)| (&**name, &*user.secret_key, user.is_enabled)).collect();
        assert_eq!(users, [("ann", "ann-secret", true), ("ben", "ben-secret", false)]);
        assert_eq!(iam.groups["potters"].members, ["ann"]);
        assert_eq!([&iam.policies_of_users["ann"], &iam.policies_of_groups["potters"]], ["home", "readonly"]);
        let account = &iam.service_accounts["of-root"];
        assert_eq!((&*account.parent, &account.policy), ("minio", &iam.policies["home"]));
    }
}

#[test]
fn plain_files_are_read_with_users_that_the_root_credentials_encrypted() {
    let disks = Disks(TempDir::new().unwrap());
    disks.write("d/.minio.sys/format.json", r#"{"version":"1","format":"fs","fs":{"version":"2"}}"#);
    disks.write("d/jars/a/parts", "abcde");
    let notes = r#"{"meta":{"etag":"e-2","X-Amz-Meta-A":"b"},"parts":[{"number":1,"size":3},{"number":2,"size":2}]}"#;
    disks.write("d/.minio.sys/buckets/jars/a/parts/fs.json", notes);
    disks.write("d/jars/a.html", "by hand");
    disks.write("d/.minio.sys/buckets/jars/policy.json", "{}");
    fs::create_dir(disks.path("d/jars/empty")).unwrap();
    // These bytes were produced by the `encrypt` function of minio-py.
    let sealed = "bb518db0d8fe779c59349a07d1afe9382ee2d56060082060b31b5b0e94b3f9c900b43b75925f5e60a8759cdd855215fd\
        fc98e98f75fcd6a8706e644a5fc0f7bf854aa6191f773f92caa73387b3f253666b0e95af510a099a977150a206e1456b\
        4bdbd6d59a1f7635576e934fcf50b858aa80aa47a4053c2f";
    disks.write("d/.minio.sys/config/iam/users/ann/identity.json", hex::decode(sealed).unwrap());

    let data = disks.open(&["d"]);
    assert_eq!(data.keys("jars").map(|key| key.unwrap().name).collect::<Vec<_>>(), ["a.html", "a/parts", "empty/"]);
    let parts = latest(&data, "a/parts");
    let by_hand = latest(&data, "a.html");
    let object = parts.object().unwrap();
    assert_eq!((&*object.etag, object.parts().collect::<Vec<_>>()), ("e-2", vec![0..3, 3..5]));
    assert_eq!((bytes_of(&parts).unwrap(), &*object.headers["x-amz-meta-a"]), (b"abcde".to_vec(), &b"b"[..]));
    assert_eq!(by_hand.object().unwrap().headers["content-type"], b"text/html");
    assert_eq!(data.settings("jars").unwrap().documents["policy"], "{}");
    assert_eq!(data.iam().unwrap().users["ann"].secret_key, "ann-secret");
}
