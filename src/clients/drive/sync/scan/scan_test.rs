//! Tests of the files that a scan reports and of those that it skips.

use std::os::unix::fs::symlink;

use super::{scan, stamp};
use crate::sync::excluded::Excluded;
use crate::sync::tree::{LocalFile, Proof, Stamp, Synced, SyncedItem, Trees};

fn seen(trees: &Trees) -> Vec<&str> {
    trees.local.values().map(|local| local.path.as_str()).collect()
}

#[test]
fn unsyncable_files_are_named_and_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    for path in ["A/b.txt", "a.txt", "Ä.txt", "con.txt", "ends.", ".onggi-sync/state"] {
        let path = dir.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, "1").unwrap();
    }
    // These names differ in Unicode normalization and in case, so they are the same name on the drive.
    std::fs::write(dir.path().join("a\u{308}.txt"), "2").unwrap();
    symlink("A", dir.path().join("link")).unwrap();
    let mut trees = Trees::default();
    assert!(!scan(dir.path(), "", &Excluded::default(), &mut trees).unwrap());
    assert_eq!(seen(&trees), ["A", "a.txt", "A/b.txt", "a\u{308}.txt"]);
    assert_eq!(trees.name_collisions.len(), 1);
    let why: Vec<&str> = trees.unsyncable.values().map(String::as_str).collect();
    expect_test::expect![[r#"
        [
            "con.txt: `con` is the name of a device on Windows, with any extension",
            "ends.: a name must not end in a space or a dot: Windows would drop it",
            "link: is a symbolic link",
        ]
    "#]]
    .assert_debug_eq(&why);
    assert!(scan(&dir.path().join("gone"), "", &Excluded::default(), &mut trees).is_err());
    assert_eq!(trees.local.len(), 4, "a scan that failed has seen nothing");
}

#[test]
fn a_stamp_that_is_too_young_proves_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a");
    std::fs::write(&path, "1").unwrap();
    let now = stamp(&std::fs::metadata(&path).unwrap());
    let hashed = |after_ns: i64| LocalFile { stamp: now, hash: "1".into(), hashed_ns: now.changed_ns + after_ns };
    assert_eq!(hashed(1_000_000).proof(), Proof::Nothing);
    assert_eq!(hashed(3_000_000_000).proof(), Proof::ExceptMmap);
    let whole_seconds = Stamp { changed_ns: 5_000_000_000, ..now };
    let coarse = |hashed_ns: i64| LocalFile { stamp: whole_seconds, hash: "1".into(), hashed_ns };
    assert_eq!(coarse(6_900_000_000).proof(), Proof::Nothing);
    assert_eq!(coarse(7_100_000_000).proof(), Proof::ExceptMmap);
    assert_eq!(coarse(46_000_000_000).proof(), Proof::All);
    // The file is hashed again as soon as its timestamp is old enough to be conclusive.
    let known = |hashed_ns: i64, now_ns: i64| coarse(hashed_ns).is_hash_valid(&whole_seconds, now_ns);
    assert!(known(8_000_000_000, 44_000_000_000) && !known(8_000_000_000, 46_000_000_000));
    assert!(known(46_000_000_000, 99_000_000_000));
}

#[test]
fn a_constantly_written_file_is_not_read_constantly() {
    let dir = tempfile::tempdir().unwrap();
    let file = std::fs::File::create(dir.path().join("machine.img")).unwrap();
    let mut trees = Trees::default();
    let excluded = Excluded::default();
    // The file is so large that it must be unchanged for a minute before it is read, however slow this machine is. It
    // is sparse, so it uses no disk space.
    file.set_len(1 << 40).unwrap();
    assert!(scan(dir.path(), "", &excluded, &mut trees).unwrap());
    assert_eq!((seen(&trees).len(), &*trees.busy), (0, &["machine.img".to_owned()][..]));
    file.set_len(1).unwrap();
    assert!(!scan(dir.path(), "", &excluded, &mut trees).unwrap());
    assert_eq!((seen(&trees), trees.busy.len()), (vec!["machine.img"], 0));
}

#[test]
fn a_file_that_is_being_saved_is_not_missing() {
    let dir = tempfile::tempdir().unwrap();
    let mut trees = Trees::default();
    let excluded = Excluded::new(&[], false).unwrap();
    for name in ["keys.kdbx", "plan.xlsx", "gone.txt"] {
        std::fs::write(dir.path().join(name), "").unwrap();
    }
    scan(dir.path(), "", &excluded, &mut trees).unwrap();
    for (key, local) in &trees.local {
        let item = SyncedItem::File { rev: "1".into(), local: local.file().unwrap().clone() };
        let local_path = key.clone();
        let remote_path = key.clone();
        trees
            .synced
            .insert(key.clone(), Synced { local_path, remote_path, identity: local.identity, id: key.clone(), item });
    }
    std::fs::write(dir.path().join("keys.kdbx.tmp"), "new").unwrap();
    std::fs::rename(dir.path().join("plan.xlsx"), dir.path().join("5D3A9F10.tmp")).unwrap();
    std::fs::remove_file(dir.path().join("keys.kdbx")).unwrap();
    std::fs::remove_file(dir.path().join("gone.txt")).unwrap();
    scan(dir.path(), "", &excluded, &mut trees).unwrap();
    let held = ["keys.kdbx", "plan.xlsx", "gone.txt"].map(|name| trees.unsyncable.contains_key(name));
    assert_eq!(held, [true, trees.synced["plan.xlsx"].identity.is_some(), false]);
}
