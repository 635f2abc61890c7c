//! A disk that hangs is named in the status, is marked failed, and returns without a restart.

use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, FileType, Mode, mknodat};
use tempfile::TempDir;

use super::disks::{Place, wait};
use super::users::Users;
use crate::node::Node;
use crate::place::{wait_for_copies, wait_until_safe};

/// A node opens `drive.json` every second. Opening a named pipe waits for a writer, as a call to a disk that hangs would.
struct Hang {
    identity: PathBuf,
    pipe: PathBuf,
    kept: PathBuf,
}

impl Hang {
    fn begin(data_dir: &Path) -> Self {
        let identity = data_dir.join("drive.json");
        let [pipe, link, kept] = ["pipe", "link", "kept"].map(|name| data_dir.with_file_name(name));
        fs::copy(&identity, &kept).unwrap();
        mknodat(CWD, &pipe, FileType::Fifo, Mode::RWXU, 0).unwrap();
        fs::hard_link(&pipe, &link).unwrap();
        fs::rename(&link, &identity).unwrap();
        Self { identity, pipe, kept }
    }

    fn end(self, node: &Node) {
        fs::rename(&self.kept, &self.identity).unwrap();
        wait("the disk is in use again", || {
            drop(OpenOptions::new().read(true).write(true).open(&self.pipe).unwrap());
            status_has(node, "failures", "the disk") == Some(false)
        });
        wait_until_safe(node);
    }
}

fn status_has(node: &Node, field: &str, text: &str) -> Option<bool> {
    let said = node.admin(&["status", "--json"]);
    let status = serde_json::from_slice::<serde_json::Value>(&said.stdout).ok()?;
    Some(status[field].to_string().contains(text))
}

/// Both cases spend most of their time waiting for the same timers, so they run side by side.
#[test]
fn a_disk_that_hangs_is_left_out_until_it_answers() {
    std::thread::scope(|scope| {
        scope.spawn(a_disk_that_hung_is_opened_again_once_its_call_has_ended);
        scope.spawn(the_process_stops_and_starts_while_a_disk_hangs);
    });
}

/// A store of three disks and a store of two disks wait for the same half minute. If the second store had restarted
/// itself, it would block on the pipe and report no status.
#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_hung_is_opened_again_once_its_call_has_ended() {
    let directories = [TempDir::new().unwrap(), TempDir::new().unwrap()];
    let place = Place::new(&directories[0], &["a", "b", "c"]);
    let of_pair = Place::new(&directories[1], &["a", "b"]);
    let node = place.start();
    let pair = of_pair.start();
    wait_for_copies(&node, 3);
    wait_for_copies(&pair, 2);
    let users = Users::create(&node).await;
    users.put(&node, "before").await;

    let hang = Hang::begin(&place.data_dirs[2]);
    let hang_of_pair = Hang::begin(&of_pair.data_dirs[1]);
    wait("the disk is named", || status_has(&node, "warnings", "is slow or hangs") == Some(true));
    wait("one of two is named", || status_has(&pair, "warnings", "has kept a write waiting") == Some(true));
    for store in [&node, &pair] {
        wait("the disk is marked failed", || status_has(store, "failures", "has not ended") == Some(true));
    }
    users.put(&node, "meanwhile").await;
    for store in [&node, &pair] {
        assert_eq!(status_has(store, "failures", "has not ended"), Some(true), "it stays closed while its call runs");
    }

    hang.end(&node);
    hang_of_pair.end(&pair);
    for name in ["before", "meanwhile"] {
        users.verify(&node, name).await;
    }
    pair.admin_ok(&["user", "create", "afterwards"]);
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn the_process_stops_and_starts_while_a_disk_hangs() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b", "c"]);
    let node = place.start();
    wait_for_copies(&node, 3);
    let users = Users::create(&node).await;
    users.put(&node, "before").await;

    let hang = Hang::begin(&place.data_dirs[1]);
    wait("the disk is named", || status_has(&node, "warnings", "is slow or hangs") == Some(true));
    assert_eq!(node.terminate().code(), Some(0));

    let node = place.start();
    let named = format!("{} is not in use: it does not answer", place.data_dirs[1].display());
    assert_eq!(status_has(&node, "failures", &named), Some(true));
    users.verify(&node, "before").await;
    users.put(&node, "meanwhile").await;

    hang.end(&node);
    users.verify(&node, "meanwhile").await;
}
