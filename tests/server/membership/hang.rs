//! A disk that hangs is named in the status, is marked failed, and returns without a restart.

use std::fs::{self, OpenOptions};

use rustix::fs::{CWD, FileType, Mode, mknodat};
use tempfile::TempDir;

use super::disks::{Place, wait};
use super::users::Users;
use crate::place::{wait_for_copies, wait_until_safe};

/// A node opens `drive.json` every second. Opening a named pipe waits for a writer, as a call to a disk that hangs would.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_hung_is_opened_again_once_its_call_has_ended() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b", "c"]);
    let node = place.start();
    wait_for_copies(&node, 3);
    let users = Users::create(&node).await;
    users.put(&node, "before").await;
    let status_has = |field: &str, text: &str| {
        let said = node.admin(&["status", "--json"]);
        let status = serde_json::from_slice::<serde_json::Value>(&said.stdout).ok()?;
        Some(status[field].to_string().contains(text))
    };

    let identity = place.data_dirs[2].join("drive.json");
    let [pipe, link, kept] = ["pipe", "link", "kept"].map(|name| directory.path().join(name));
    fs::copy(&identity, &kept).unwrap();
    mknodat(CWD, &pipe, FileType::Fifo, Mode::RWXU, 0).unwrap();
    fs::hard_link(&pipe, &link).unwrap();
    fs::rename(&link, &identity).unwrap();
    wait("the disk is named", || status_has("warnings", "is slow or hangs") == Some(true));
    wait("the disk is marked failed", || status_has("failures", "has not ended") == Some(true));
    users.put(&node, "meanwhile").await;
    assert_eq!(status_has("failures", "has not ended"), Some(true), "it stays closed while its call runs");

    fs::rename(&kept, &identity).unwrap();
    wait("the disk is in use again", || {
        drop(OpenOptions::new().read(true).write(true).open(&pipe).unwrap());
        status_has("failures", "the disk") == Some(false)
    });
    wait_until_safe(&node);
    for name in ["before", "meanwhile"] {
        users.verify(&node, name).await;
    }
}
