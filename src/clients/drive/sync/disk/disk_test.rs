//! Tests that a file which the scan did not see is neither replaced nor removed.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use super::{Changed, Disk};
use crate::sync::scan::{identity, stamp};
use crate::sync::tree::{LocalFile, Stamp, Synced, SyncedItem, Tree};

struct Fixture {
    dir: tempfile::TempDir,
    disk: Disk,
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::open(dir.path(), "lap/top").unwrap();
        Self { dir, disk }
    }

    fn write(&self, path: &str, contents: &str) -> Stamp {
        let path = self.dir.path().join(path);
        fs::write(&path, contents).unwrap();
        stamp(&path.symlink_metadata().unwrap())
    }

    /// Returns the names and contents of the files in the folder.
    fn files(&self) -> Vec<(String, String)> {
        let entries = fs::read_dir(self.dir.path()).unwrap().map(Result::unwrap);
        let mut files: Vec<_> = entries
            .filter(|entry| entry.file_type().unwrap().is_file())
            .map(|entry| {
                let name = entry.file_name().into_string().unwrap();
                (
                    name.replace(&time::OffsetDateTime::now_utc().date().to_string(), "DATE"),
                    fs::read_to_string(entry.path()).unwrap(),
                )
            })
            .collect();
        files.sort();
        files
    }
}

fn pairs(files: &[(String, String)]) -> Vec<(&str, &str)> {
    files.iter().map(|(name, contents)| (name.as_str(), contents.as_str())).collect()
}

#[test]
fn a_file_replaces_only_the_version_that_was_seen() {
    let fixture = Fixture::new();
    let seen = fixture.write("a.sh", "old");
    fs::set_permissions(fixture.dir.path().join("a.sh"), fs::Permissions::from_mode(0o755)).unwrap();
    let new = fixture.disk.hidden("down-1");
    fs::write(&new, "new").unwrap();
    // Even a change of permissions alone counts as a change.
    assert!(fixture.disk.place(&new, "a.sh", Some(&seen), None, false).unwrap_err().is::<Changed>());
    let seen = stamp(&fixture.dir.path().join("a.sh").symlink_metadata().unwrap());
    let (placed, _) = fixture.disk.place(&new, "a.sh", Some(&seen), None, false).unwrap();
    assert_eq!(pairs(&fixture.files()), [("a.sh", "new")]);
    let now = fixture.dir.path().join("a.sh").symlink_metadata().unwrap();
    assert_eq!((stamp(&now), now.permissions().mode() & 0o777), (placed, 0o755));
    assert!(!new.exists());
    // If the scan saw no file at the path, an existing file must not be replaced.
    fs::write(&new, "newer").unwrap();
    assert!(fixture.disk.place(&new, "a.sh", None, None, false).unwrap_err().is::<Changed>());
    assert_eq!(pairs(&fixture.files()), [("a.sh", "new")]);
}

#[test]
fn a_write_just_before_the_exchange_is_kept_as_a_conflicted_copy() {
    let fixture = Fixture::new();
    let seen = fixture.write("a.txt", "old");
    let new = fixture.disk.hidden("down-1");
    fs::write(&new, "new").unwrap();
    // The file is written after it was checked, and before the exchange.
    fixture.write("a.txt", "of the last moment");
    fixture.disk.exchange(&new, &fixture.dir.path().join("a.txt"), "a.txt", &seen).unwrap();
    let expected = [("a (conflicted copy lap top DATE).txt", "of the last moment"), ("a.txt", "new")];
    assert_eq!(pairs(&fixture.files()), expected);

    let seen = stamp(&fixture.dir.path().join("a.txt").symlink_metadata().unwrap());
    fixture.write("a.txt", "edited");
    assert!(fixture.disk.remove_file("a.txt", &seen).unwrap_err().is::<Changed>());
    assert_eq!(fixture.files()[1].1, "edited");
    fixture.disk.set_aside("a.txt").unwrap();
    assert_eq!(fixture.files()[0].0, "a (conflicted copy lap top DATE 2).txt");
}

#[test]
fn the_longest_names_can_be_set_aside() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::open(dir.path(), &"laptop ".repeat(30)).unwrap();
    for name in ["가".repeat(83) + ".txt", "x".repeat(255), format!("a.{}", "y".repeat(253))] {
        fs::write(dir.path().join(&name), "1").unwrap();
        disk.set_aside(&name).unwrap();
        assert!(!dir.path().join(&name).exists());
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 4);
}

#[test]
fn a_run_that_was_killed_while_it_removed_something() {
    let fixture = Fixture::new();
    let seen = fixture.write("a.txt", "seen");
    let edited = fixture.write("b.txt", "edited in the last moment");
    let local = LocalFile { stamp: seen, hash: String::new(), hashed_ns: 0 };
    let metadata = fixture.dir.path().join("a.txt").symlink_metadata().unwrap();
    let synced = Synced {
        local_path: "a.txt".into(),
        remote_path: "a.txt".into(),
        identity: identity(&metadata),
        id: "id:1".into(),
        item: SyncedItem::File { rev: "1".into(), local },
    };
    for (name, inode) in [("a.txt", seen.inode), ("b.txt", edited.inode)] {
        fs::rename(fixture.dir.path().join(name), fixture.disk.hidden(&format!("gone-{inode}"))).unwrap();
    }
    fixture.disk.recover(&Tree::from([("a.txt".to_owned(), synced)])).unwrap();
    let expected = [("recovered (conflicted copy lap top DATE)", "edited in the last moment")];
    assert_eq!(pairs(&fixture.files()), expected);
}

#[test]
fn nothing_is_reached_through_a_symlink() {
    let fixture = Fixture::new();
    let outside = tempfile::tempdir().unwrap();
    symlink(outside.path(), fixture.dir.path().join("out")).unwrap();
    fs::write(outside.path().join("a.txt"), "private").unwrap();
    let seen = stamp(&outside.path().join("a.txt").symlink_metadata().unwrap());
    let new = fixture.disk.hidden("down-1");
    fs::write(&new, "new").unwrap();
    assert!(fixture.disk.place(&new, "out/a.txt", Some(&seen), None, false).is_err());
    assert!(fixture.disk.place(&new, "out/b.txt", None, None, false).is_err());
    assert!(fixture.disk.remove_file("out/a.txt", &seen).is_err());
    assert!(fixture.disk.make_folder("out/folder").is_err());
    assert!(fixture.disk.open_file("out/a.txt", &seen).is_err());
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 1);
}
