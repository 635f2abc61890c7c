//! Tests of what serving clients needs: ranges, checksums, SSE-C (`fixtures/make_ranges.py`), absent machines, and
//! freeing the files of single keys.

use std::fs;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};

use crate::scan::Page;
use crate::tests::{ALL, Disks, RELEASES, bytes_of, contents, flip, latest};
use crate::{
    DiskPath, Entry, FileKind, MinioData, NO_ANSWER, Object, Position, ReadError, Remote, Scans, Sealed, Secrets,
    StoredPart, files_of_key,
};

const RANGES: &[u8] = include_bytes!("fixtures/ranges.zip");
const CLIENT_KEY: [u8; 32] = [b'k'; 32];
const MIB: u64 = 1 << 20;

/// The bytes of `pattern` in `make_ranges.py`, which `noisy` also has after the first 8 KiB of each MiB.
fn pattern(range: Range<u64>) -> Vec<u8> {
    range.map(|at| (at % 251) as u8).collect()
}

fn read(mut stream: impl Read) -> Result<Vec<u8>, ReadError> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn secrets() -> Secrets {
    Secrets::new("minio", "minio-secret", Some(&format!("kiln:{}=", "A".repeat(43)))).unwrap()
}

#[test]
fn sizes_etags_and_checksums_are_those_that_minio_served() {
    let disks = Disks::from_zip(RANGES);
    let mut lines = String::new();
    for key in disks.open(&["d1"]).keys("jars").map(Result::unwrap) {
        let version = key.versions.unwrap().pop().unwrap();
        let object = version.listed().unwrap();
        let unsealed = object.sealed.clone().map(|sealed| sealed.unseal(&CLIENT_KEY).unwrap());
        lines += &format!("{} {} {} ", key.name, version.bytes, object.etag);
        match unsealed.map_or(object.checksum.clone(), |unsealed| unsealed.checksum()) {
            Some(checksum) => {
                lines += &STANDARD.encode(&checksum.value);
                lines += if checksum.is_composite { "-2" } else { "" };
                checksum.parts.iter().for_each(|part| lines += &format!(" {}", STANDARD.encode(part)));
            }
            None => lines += "-",
        }
        lines += "\n";
        let is_md5 = bytes_of(&version).is_ok_and(|bytes| hex::encode(Md5::digest(bytes)) == object.etag);
        assert_eq!(object.is_etag_md5, is_md5, "{}", key.name);
    }
    assert_eq!(lines, disks.served());
}

#[test]
fn a_range_gives_the_same_bytes_at_every_border() {
    let disks = Disks::from_zip(RANGES);
    let data = disks.open(&["d1"]);
    for (key, border) in [("packages", 1 << 16), ("indexed.log", 7 * MIB), ("indexed-s3.log", 8 * MIB)] {
        let version = latest(&data, key);
        let all = bytes_of(&version).unwrap();
        for range in [0..1, border - 1..border, border - 1..border + 1, border..border, border..version.bytes] {
            let part = read(version.object().unwrap().read(range.clone())).unwrap();
            assert!(part == all[range.start as usize..range.end as usize], "{key} {range:?}");
        }
        assert!(read(version.object().unwrap().read(border..version.bytes + 1)).is_err());
    }
    assert_eq!(latest(&data, "sum-parts.log").object().unwrap().part_numbers().collect::<Vec<_>>(), [1, 3]);
}

/// Decodes a range of the first part from pieces of 1000 bytes, and returns it with the stored range.
fn open_sealed(object: &Object, range: Range<u64>) -> (Vec<u8>, Range<u64>) {
    let sealed = Sealed::from_bytes(&object.sealed.as_ref().unwrap().to_bytes()).unwrap();
    assert!(sealed.clone().unseal(&[b'x'; 32]).is_none());
    let mut decoder = sealed.unseal(&CLIENT_KEY).unwrap().decoder(0, range).unwrap();
    let mut opened = Vec::new();
    for piece in read(object.read_stored(decoder.stored_range())).unwrap().chunks(1000) {
        decoder.push(piece);
        while let Some(bytes) = decoder.pull().unwrap() {
            opened.extend(bytes);
        }
    }
    assert!(decoder.is_done());
    (opened, decoder.stored_range())
}

#[test]
fn a_clients_key_opens_a_range_from_the_packages_that_hold_it() {
    let disks = Disks::from_zip(RANGES);
    let data = disks.open(&["d1"]);
    let late = 9 * MIB + 10_000..9 * MIB + 10_100;
    for (key, range, stored) in [
        ("client", 10..20, 0..65_568),
        ("client", 65_535..65_537, 0..70_064),
        ("client", 65_536..70_000, 65_568..70_064),
        ("client-empty", 0..0, 0..0),
        ("client-indexed.log", 10_000..10_100, 0..65_568),
        ("client-indexed.log", late, 65_568..89_920),
    ] {
        let version = latest(&data, key);
        assert!(read(version.listed().unwrap().read(range.clone())).is_err());
        assert_eq!(open_sealed(version.listed().unwrap(), range.clone()), (pattern(range), stored), "{key}");
    }
    let version = latest(&data, "client");
    let object = version.listed().unwrap();
    let mut decoder = object.sealed.clone().unwrap().unseal(&CLIENT_KEY).unwrap().decoder(0, 0..1).unwrap();
    let mut stored = read(object.read_stored(decoder.stored_range())).unwrap();
    stored[5000] ^= 1;
    decoder.push(&stored);
    assert!(matches!(decoder.pull(), Err(ReadError::Unreadable(_))));
}

#[test]
fn the_description_of_a_sealed_object_keeps_its_encoding() {
    let sealed = Sealed {
        path: "b/k".into(),
        iv: vec![1],
        sealed_key: vec![2],
        has_part_keys: true,
        is_compressed: false,
        parts: vec![StoredPart { number: 3, stored_bytes: 37, bytes: 5, index: vec![4] }],
        checksum: Vec::new(),
        etag: "e".into(),
    };
    let bytes = hex::decode("9901a3622f6bc40101c40102c3c29194032505c40104c400a165").unwrap();
    assert_eq!(sealed.to_bytes(), bytes);
    assert_eq!(Sealed::from_bytes(&bytes), Some(sealed));
    assert!((0..bytes.len()).all(|kept| Sealed::from_bytes(&bytes[..kept]).is_none()));
}

#[test]
fn a_version_that_cannot_be_read_can_be_listed() {
    let disks = Disks::from_zip(RELEASES[0]);
    let without_key = MinioData::open(&ALL.map(|disk| disks.path(disk)), Secrets::default()).unwrap();
    let outvoted = disks.open(&["stale", "d2"]);
    for (data, key) in [(&without_key, "tiered"), (&without_key, "sse-kms <&>é"), (&outvoted, "replaced")] {
        let version = latest(data, key);
        let object = version.listed().unwrap();
        assert!(version.object().is_err() && object.headers.contains_key("content-type"), "{key}");
        assert_eq!((version.bytes, &object.etag), (3, &latest(&disks.open(&ALL), key).listed().unwrap().etag));
    }
}

#[test]
fn the_inline_shard_of_a_replaced_version_is_not_read() {
    let disks = Disks::from_zip(RELEASES[0]);
    for disk in ALL {
        let small = fs::read(disks.path(&format!("{disk}/jars/dir0/xl.meta"))).unwrap();
        let inline_offset = 13 + u32::from_be_bytes(small[9..13].try_into().unwrap()) as usize + 5;
        let name = format!("{disk}/jars/blocks/xl.meta");
        let large = fs::read(disks.path(&name)).unwrap();
        disks.write(&name, [large.as_slice(), &small[inline_offset..]].concat());
    }
    assert_eq!(contents(&disks.open(&ALL)), disks.served());
}

/// Another machine, whose disks are local folders.
#[derive(Default)]
struct Machine {
    is_away: AtomicBool,
    cannot_scan: bool,
    calls: AtomicUsize,
    scans: Scans,
}

impl Machine {
    fn call(&self) -> io::Result<()> {
        self.calls.fetch_add(1, Ordering::SeqCst);
        if self.is_away.load(Ordering::SeqCst) { Err(NO_ANSWER.into()) } else { Ok(()) }
    }
}

impl Remote for Machine {
    fn name(&self) -> &str {
        "other:"
    }

    fn kind(&self, path: &Path) -> io::Result<FileKind> {
        self.call()?;
        DiskPath::local(path).kind()
    }

    fn read(&self, path: &Path, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        self.call()?;
        let mut file = fs::File::open(path)?;
        file.seek(SeekFrom::Start(offset))?;
        Ok(read(file.take(bytes as u64))?)
    }

    fn list(&self, path: &Path, _: usize) -> io::Result<(Vec<Entry>, bool)> {
        self.call()?;
        Ok((DiskPath::local(path).entries()?.collect::<io::Result<_>>()?, false))
    }

    fn scan(&self, path: &Path, after: Option<&Position>) -> io::Result<Option<Vec<u8>>> {
        self.call()?;
        if self.cannot_scan { Ok(None) } else { self.scans.page(path, after.cloned()).map(Some) }
    }
}

/// Returns the four disks, of which the last two are on `machine`.
fn half_on(machine: &Arc<Machine>, disks: &Disks) -> Vec<DiskPath> {
    let local = ALL[..2].iter().map(|disk| DiskPath::local(disks.path(disk)));
    local.chain(ALL[2..].iter().map(|disk| DiskPath::remote(machine.clone(), disks.path(disk)))).collect()
}

#[test]
fn another_machine_lists_a_disk_in_one_call_or_else_file_by_file() {
    let disks = Disks::from_zip(RELEASES[0]);
    for cannot_scan in [false, true] {
        let machine = Arc::new(Machine { cannot_scan, ..Machine::default() });
        let data = MinioData::from_disks(&half_on(&machine, &disks), secrets()).unwrap();
        machine.calls.store(0, Ordering::SeqCst);
        let keys = data.keys("jars").count();
        assert_eq!(machine.calls.load(Ordering::SeqCst) < keys, !cannot_scan);
        assert_eq!(contents(&data), disks.served());
    }
}

#[test]
fn a_scan_continues_after_any_name() {
    let disks = Disks::from_zip(RELEASES[0]);
    let after = |position: Option<&Position>| {
        let page = Scans::default().page(&disks.path("d1/jars"), position.cloned()).unwrap();
        Page::decode(&page).unwrap().items.into_iter().next().map(|item| item.position)
    };
    let names: Vec<_> = std::iter::successors(after(None), |last| after(Some(last))).map(|at| at.name).collect();
    assert_eq!(names, disks.open(&ALL).keys("jars").map(|key| key.unwrap().name).collect::<Vec<_>>());
}

#[test]
fn an_absent_machine_is_replaced_by_parity_and_never_taken_for_damage() {
    let disks = Disks::from_zip(RELEASES[0]);
    let machine = Arc::new(Machine::default());
    let open = || MinioData::open_for_reads(&half_on(&machine, &disks), secrets(), false).unwrap();
    let start = |data: &MinioData| read(data.key("jars", "blocks")?[0].object()?.read(0..9));
    let opened_before = open();
    let found_before = latest(&opened_before, "blocks");
    machine.is_away.store(true, Ordering::SeqCst);
    let both = [opened_before, open()];
    assert!(both.iter().all(|data| start(data) == Ok(pattern(0..9))));
    assert!(both.iter().all(|data| matches!(data.key_with("jars", "blocks", |_| false), Err(ReadError::NoAnswer(_)))));
    assert!(matches!(ReadError::from(std::io::Error::from_raw_os_error(24)), ReadError::NoAnswer(_)));
    flip(&disks.shard("d1"), 100);
    assert!(matches!(read(found_before.object().unwrap().read(0..9)), Err(ReadError::NoAnswer(_))));
    assert!(both.iter().all(|data| matches!(start(data), Err(ReadError::NoAnswer(_)))));
    fs::remove_file(disks.path("d1/jars/blocks/xl.meta")).unwrap();
    assert!(both.iter().all(|data| matches!(start(data), Err(ReadError::NoAnswer(_)))));
    machine.is_away.store(false, Ordering::SeqCst);
    assert_eq!(start(&both[0]), Ok(pattern(0..9)));
}

#[test]
fn keys_are_freed_one_by_one_while_the_others_are_read() {
    for zip in [RELEASES[0], include_bytes!("fixtures/legacy.zip").as_slice()] {
        let disks = Disks::from_zip(zip);
        let directories = ALL.map(|disk| disks.path(disk));
        let keys: Vec<_> = disks.open(&ALL).keys("jars").map(|key| key.unwrap().name).collect();
        for directory in &directories {
            fs::rename(directory.join(".minio.sys"), directory.join(".minio.sys.removed")).unwrap();
        }
        assert!(MinioData::open(&directories, secrets()).is_err(), "an import would miss what was freed");
        let data = MinioData::open_for_reads(&directories.clone().map(DiskPath::local), secrets(), false).unwrap();
        let start = |key: &str| read(latest(&data, key).listed().unwrap().read_stored(0..1));
        let starts: Vec<_> = keys.iter().map(|key| start(key)).collect();
        for (at, key) in keys.iter().enumerate() {
            assert_eq!(start(key), starts[at], "{key}");
            for directory in &directories {
                let found = files_of_key(directory, "jars", key).unwrap();
                found.files.iter().for_each(|file| fs::remove_file(file).unwrap());
                found.folders.iter().for_each(|folder| fs::remove_dir(folder).unwrap());
            }
            assert_eq!(data.key("jars", key), Ok(Vec::new()));
        }
        assert_eq!(files_below(&disks.path("d1/jars")), Vec::<PathBuf>::new());
    }
}

fn files_below(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| files_below(&entry.unwrap().path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

#[test]
fn the_files_of_a_key_are_not_those_of_a_key_that_is_named_like_its_data() {
    let disks = Disks::from_zip(RELEASES[0]);
    let part = disks.shard("d1");
    let data_folder = part.parent().unwrap();
    let below = format!("blocks/{}", "a".repeat(36));
    disks.write(&format!("d1/jars/{below}/xl.json"), "{}");
    disks.write(&format!("d1/jars/{below}/part.1"), "");
    let of = |key: &str| files_of_key(&disks.path("d1"), "jars", key).unwrap();
    assert_eq!(of("blocks").files, [part.clone(), disks.path("d1/jars/blocks/xl.meta")]);
    assert_eq!(of("blocks").folders, [data_folder]);
    assert_eq!(of(&below).files.len(), 2);
    let data_as_key = data_folder.strip_prefix(disks.path("d1/jars")).unwrap().to_str().unwrap();
    for key in [data_as_key, "../history/k", "dir", ""] {
        assert_eq!(of(key), Default::default(), "{key}");
    }
}
