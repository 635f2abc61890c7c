//! Tests how data directories are classified: new, known, lost or mixed up.

use std::path::PathBuf;

use anyhow::Result;
use onggi_cluster::id::{HostId, NodeId};
use onggi_cluster::membership::NodeIdentity;
use onggi_cluster::metadata::membership::disk_kind::DiskKind;
use onggi_cluster::peer::authority::{Authority, PeerCredentials, PeerKey};
use tempfile::TempDir;

use crate::startup::directories::{Directories, HostFile, KnownDisk, classify};
use crate::startup::identity::{NewIdentity, PeerFiles};

const NOW_MS: u64 = 1_790_000_000_000;

struct Fixture {
    directory: TempDir,
    authority: Authority,
}

impl Fixture {
    fn new() -> Self {
        Self { directory: TempDir::new().unwrap(), authority: Authority::create([0xC1; 16], NOW_MS).unwrap() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn paths(&self, names: &[&str]) -> Vec<PathBuf> {
        names.iter().map(|name| self.path(name)).collect()
    }

    /// Creates the directory of a node, with a host file if `host` is given.
    fn create_member(&self, name: &str, node: u64, cluster: u8, host: Option<(u64, &[(u64, &str)])>) {
        let key = PeerKey::generate().unwrap();
        let certificate = self.authority.issue_node(NodeId(node), &key.public_key().unwrap(), NOW_MS).unwrap();
        let credentials = PeerCredentials { certificate, key, authority: self.authority.certificate().clone() };
        let files = PeerFiles::new(&self.path(name));
        files.load_or_create_key().unwrap();
        let disk = [node as u8; 16];
        let identity = NodeIdentity { node: NodeId(node), cluster: [cluster; 16], disk, credentials };
        files.save(&NewIdentity { identity: &identity, issued_ms: NOW_MS }).unwrap();
        if let Some((host, disks)) = host {
            let known = |(node, name): &(u64, &str)| KnownDisk::new(NodeId(*node), [*node as u8; 16], &self.path(name));
            let disks = disks.iter().map(known).collect();
            HostFile::new(HostId(host), disks, std::iter::empty()).save(&self.path(name)).unwrap();
        }
    }

    fn sort(&self, names: &[&str]) -> Result<(Vec<PathBuf>, Vec<PathBuf>), String> {
        self.classify_replacing(names, &[])
    }

    fn classify_replacing(&self, names: &[&str], replaced: &[&str]) -> Result<(Vec<PathBuf>, Vec<PathBuf>), String> {
        let found = classify(&self.paths(names), &self.paths(replaced)).map_err(|error| format!("{error:#}"))?;
        Ok((found.members, found.new))
    }

    /// Checks that the directory of the lost disk is not used, and that the other directories are.
    fn assert_lost_disk_unused(&self, names: &[&str], why: &str) {
        let found = classify(&self.paths(names), &[]).unwrap();
        assert_eq!((found.members.len(), found.new.len()), (names.len() - 1, 0));
        assert!(found.failed[0].1.message.contains(why), "{:?}", found.failed);
    }

    fn assert_refused(&self, names: &[&str], why: &str) {
        let error = self.sort(names).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn new_directories_are_added_to_the_members() {
    let fixture = Fixture::new();
    assert_eq!(fixture.sort(&["a", "b"]), Ok((vec![], fixture.paths(&["a", "b"]))), "the first one creates a cluster");
    fixture.create_member("a", 1, 1, None);
    assert_eq!(fixture.sort(&["a", "b"]), Ok((fixture.paths(&["a"]), fixture.paths(&["b"]))));
    fixture.create_member("b", 2, 1, Some((1, &[(1, "a"), (2, "b")])));
    assert_eq!(fixture.sort(&["a", "b", "c"]), Ok((fixture.paths(&["a", "b"]), fixture.paths(&["c"]))));
    let found = classify(&fixture.paths(&["a", "b"]), &[]).unwrap();
    assert_eq!((found.host, found.disks.len()), (Some(HostId(1)), 2));
}

#[test]
fn a_disk_that_is_not_mounted_is_not_taken_for_a_new_one() {
    let fixture = Fixture::new();
    let disks: &[(u64, &str)] = &[(1, "a"), (2, "b")];
    fixture.create_member("a", 1, 1, Some((1, disks)));
    fixture.assert_lost_disk_unused(&["a", "b"], "was disk 2 and is empty: is the disk mounted?");
    std::fs::create_dir(fixture.path("b")).unwrap();
    fixture.assert_lost_disk_unused(&["a", "b"], "is the disk mounted?");
    assert_eq!(fixture.classify_replacing(&["a", "b"], &["b"]), Ok((fixture.paths(&["a"]), fixture.paths(&["b"]))));
    // The first directory is checked, too, with the host files of the others.
    std::fs::remove_dir_all(fixture.path("a")).unwrap();
    fixture.create_member("b", 2, 1, Some((1, disks)));
    fixture.assert_lost_disk_unused(&["a", "b"], "was disk 1");
    // A join that was begun after a permitted replacement only continues if the replacement is permitted again.
    PeerFiles::new(&fixture.path("a")).begin_join(&[1; 16]).unwrap();
    fixture.assert_lost_disk_unused(&["a", "b"], "was disk 1");
    assert_eq!(fixture.classify_replacing(&["a", "b"], &["a"]), Ok((fixture.paths(&["b"]), fixture.paths(&["a"]))));
}

#[test]
fn the_node_of_a_disk_that_was_declared_lost_is_remembered() {
    let fixture = Fixture::new();
    let disks: &[(u64, &str)] = &[(1, "a"), (2, "b")];
    fixture.create_member("a", 1, 1, Some((1, disks)));
    let declared_lost = |names: &[&str], replaced: &[&str]| {
        classify(&fixture.paths(names), &fixture.paths(replaced)).unwrap().declared_lost.into_iter().collect::<Vec<_>>()
    };
    assert_eq!((declared_lost(&["a", "b"], &[]), declared_lost(&["a", "b"], &["b"])), (vec![], vec![NodeId(2)]));
    // The new disk has joined, but the operator has not removed the flag.
    fixture.create_member("b", 3, 1, Some((1, &[(1, "a"), (3, "b")])));
    assert_eq!(declared_lost(&["a", "b"], &["b"]), []);
    let known = HostFile::load(&fixture.path("a")).unwrap().unwrap();
    HostFile::new(known.host(), known.disks, [NodeId(2)].into_iter()).save(&fixture.path("a")).unwrap();
    assert_eq!(declared_lost(&["a", "b"], &[]), [NodeId(2)]);
}

#[test]
fn disks_of_other_clusters_and_cloned_disks_are_refused() {
    let fixture = Fixture::new();
    fixture.create_member("a", 1, 1, None);
    fixture.create_member("copy", 1, 1, None);
    fixture.assert_refused(&["a", "copy"], "are both disk 1: one is a copy");
    fixture.create_member("foreign", 2, 9, None);
    fixture.assert_refused(&["a", "foreign"], "belongs to another cluster");
    fixture.create_member("b", 2, 1, Some((1, &[(1, "a"), (2, "b")])));
    fixture.assert_refused(&["foreign", "a", "b"], "foreign belongs to another cluster");
    fixture.create_member("other", 4, 1, Some((3, &[(3, "x"), (4, "other")])));
    fixture.assert_refused(&["a", "other"], "of machine 3 and");
    std::fs::create_dir_all(fixture.path("store/rocks")).unwrap();
    fixture.assert_refused(&["a", "store"], "the data of another store");
    assert!(fixture.sort(&["store"]).is_ok(), "alone, it is the first disk of a host");
    PeerFiles::new(&fixture.path("begun")).begin_join(&[9; 16]).unwrap();
    fixture.assert_refused(&["a", "begun"], "a join to another cluster was begun");
    assert!(fixture.sort(&["begun"]).is_ok());
}

#[test]
fn a_directory_that_is_given_twice_or_nested_is_refused() {
    let fixture = Fixture::new();
    std::fs::create_dir_all(fixture.path("a/in")).unwrap();
    fixture.assert_refused(&["a", "a"], "are the same, or one is in the other");
    fixture.assert_refused(&["a/in", "a"], "are the same, or one is in the other");
    std::os::unix::fs::symlink(fixture.path("a"), fixture.path("link")).unwrap();
    fixture.assert_refused(&["link", "a"], "are the same, or one is in the other");
}

#[test]
fn a_directory_that_cannot_be_read_stops_no_other() {
    let fixture = Fixture::new();
    fixture.create_member("a", 1, 1, None);
    std::fs::create_dir_all(fixture.path("b/peer")).unwrap();
    onggi_config::private_file::replace(&fixture.path("b/peer/node.json"), "{").unwrap();
    let found = classify(&fixture.paths(&["a", "b"]), &[]).unwrap();
    assert_eq!((found.members, found.new), (fixture.paths(&["a"]), vec![]));
    assert!(found.failed[0].1.message.contains("is damaged"), "{:?}", found.failed);
    fixture.assert_refused(&["b"], "is damaged");
}

#[test]
fn after_paths_have_shifted_the_disk_that_is_missing_is_named() {
    let fixture = Fixture::new();
    let disks: &[(u64, &str)] = &[(1, "a"), (2, "b"), (3, "c")];
    fixture.create_member("a", 1, 1, Some((1, disks)));
    fixture.create_member("b", 3, 1, Some((1, disks)));
    fixture.assert_lost_disk_unused(&["a", "b", "c"], "was disk 2");
    let found = classify(&fixture.paths(&["a", "b", "c"]), &fixture.paths(&["c"])).unwrap();
    assert_eq!(found.declared_lost.into_iter().collect::<Vec<_>>(), [NodeId(2)]);
    assert_eq!(found.disks.iter().map(|disk| disk.node).collect::<Vec<_>>(), [1, 3, 2]);
}

#[test]
fn after_a_move_to_other_directories_the_lost_disk_can_be_declared_lost() {
    let fixture = Fixture::new();
    let disks: &[(u64, &str)] = &[(1, "a"), (2, "b"), (3, "c")];
    fixture.create_member("x", 3, 1, Some((1, disks)));
    fixture.create_member("y", 2, 1, Some((1, disks)));
    let replace = |names: &[&str], replaced: &str| {
        let found = classify(&fixture.paths(names), &fixture.paths(&[replaced])).unwrap();
        (found.declared_lost.into_iter().collect::<Vec<_>>(), found.new)
    };
    fixture.assert_lost_disk_unused(&["x", "y", "z"], "was disk 1");
    assert_eq!(replace(&["x", "y", "z"], "z"), (vec![NodeId(1)], fixture.paths(&["z"])));
    assert_eq!(replace(&["x", "y", "more", "z"], "z"), (vec![NodeId(1)], fixture.paths(&["more", "z"])));
    assert_eq!(replace(&["x", "y", "z"], "a"), (vec![NodeId(1)], fixture.paths(&["z"])), "by its last directory");
    assert_eq!(replace(&["x", "y"], "b"), (vec![], vec![]), "that disk is there");
}

#[test]
fn after_a_move_nobody_guesses_which_of_two_missing_disks_is_lost() {
    let fixture = Fixture::new();
    fixture.create_member("x", 3, 1, Some((1, &[(1, "a"), (2, "b"), (3, "c")])));
    let replace = |replaced: &[&str]| classify(&fixture.paths(&["x", "y", "z"]), &fixture.paths(replaced));
    let refusal = replace(&["z"]).unwrap_err().to_string();
    assert!(refusal.contains("unclear which one"), "{refusal}");
    assert_eq!(replace(&["b"]).unwrap().declared_lost, [NodeId(2)].into());
    assert_eq!(replace(&["y", "z"]).unwrap().declared_lost, [NodeId(1), NodeId(2)].into());
}

#[test]
fn a_new_directory_takes_the_place_of_a_missing_disk_only_on_request() {
    let fixture = Fixture::new();
    fixture.create_member("a", 1, 1, Some((1, &[(1, "a"), (2, "b")])));
    for (replaced, lost) in [(vec![], vec![]), (fixture.paths(&["c"]), vec![NodeId(2)])] {
        let found = classify(&fixture.paths(&["a", "c"]), &replaced).unwrap();
        assert_eq!((found.new, found.disks.len()), (fixture.paths(&["c"]), 2));
        assert_eq!(found.declared_lost.into_iter().collect::<Vec<_>>(), lost);
    }
}

#[test]
fn a_missing_disk_is_not_forgotten_when_another_one_has_its_directory() {
    let fixture = Fixture::new();
    fixture.create_member("a", 2, 1, Some((1, &[(1, "a"), (2, "b")])));
    let found = classify(&fixture.paths(&["a"]), &[]).unwrap();
    assert_eq!(found.disks.iter().map(|disk| disk.node).collect::<Vec<_>>(), [2, 1]);
}

#[test]
fn hard_disks_are_added_before_ssds_whatever_the_order_given() {
    let paths = |names: &[&str]| -> Vec<PathBuf> { names.iter().map(PathBuf::from).collect() };
    let order = |members: &[&str]| {
        let new = paths(&["ssd/2", "ssd/1", "hdd/2", "ssd/3", "hdd/1"]);
        let mut directories = Directories { members: paths(members), new, ..Directories::default() };
        directories.put_hard_disks_first(|path| if path.starts_with("hdd") { DiskKind::Hdd } else { DiskKind::Ssd });
        directories.new
    };
    assert_eq!(order(&[]), paths(&["ssd/2", "hdd/2", "hdd/1", "ssd/1", "ssd/3"]));
    assert_eq!(order(&["hdd/0"]), paths(&["hdd/2", "hdd/1", "ssd/2", "ssd/1", "ssd/3"]));
}
