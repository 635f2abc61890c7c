//! Waits until one of the two sides may have changed.
//! Owns: the inotify watches. Each synced folder has its own watch, so that links are not followed and a folder that
//! cannot be watched does not affect the others.

use std::collections::BTreeSet;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::inotify::{CreateFlags, WatchFlags, add_watch, init, remove_watch};
use rustix::io::Errno;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::cli::drive::client::DriveClient;

/// Delay between a change and the next scan, because programs save files in several steps.
const SETTLE: Duration = Duration::from_millis(300);
const SETTLE_MAX: Duration = Duration::from_secs(10);
/// Interval of scans without any reported change, in case the operating system has missed one.
const SCAN_INTERVAL: Duration = Duration::from_secs(300);
/// Interval of scans if not all folders can be watched.
const SCAN_INTERVAL_UNWATCHED: Duration = Duration::from_secs(60);
/// Timeout of one long poll for changes in the drive.
const WAIT_SECONDS: u64 = 60;
/// Delay after a failed request to the drive.
const RETRY: Duration = Duration::from_secs(5);

pub struct Watch {
    dir: PathBuf,
    /// `None` if the system has no inotify instances left.
    events: Option<Arc<OwnedFd>>,
    changed: Arc<Notify>,
    /// Watch descriptors of the folders.
    watched: BTreeSet<i32>,
    is_complete: bool,
}

impl Watch {
    pub fn of(dir: PathBuf) -> Self {
        let (events, changed) = (init(CreateFlags::CLOEXEC).ok().map(Arc::new), Arc::<Notify>::default());
        if let Some(events) = events.clone() {
            let changed = changed.clone();
            // The thread runs as long as the process. It ignores the details of events, because a scan finds the
            // changes.
            std::thread::spawn(move || {
                while rustix::io::read(&events, &mut [0; 4096]).is_ok() {
                    changed.notify_one();
                }
            });
        }
        Self { dir, events, changed, watched: BTreeSet::new(), is_complete: true }
    }

    /// Watches the synced folder and `folders`, which are relative to it. Returns whether some of them were not
    /// watched before, so that a scan must look for earlier changes.
    pub fn cover<'a>(&mut self, folders: impl Iterator<Item = &'a str>) -> bool {
        let flags =
            WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MODIFY | WatchFlags::MOVE | WatchFlags::ATTRIB;
        let Some(events) = &self.events else {
            self.is_complete = false;
            return false;
        };
        let mut watched = BTreeSet::new();
        self.is_complete = true;
        for folder in std::iter::once("").chain(folders) {
            // Adding a watch again returns the same descriptor.
            match add_watch(events, self.dir.join(folder), flags | WatchFlags::ONLYDIR | WatchFlags::DONT_FOLLOW) {
                Ok(descriptor) => _ = watched.insert(descriptor),
                Err(Errno::NOSPC) => self.is_complete = false,
                // The folder was deleted or cannot be read. The next scan reports it.
                Err(_) => {}
            }
        }
        // Watches of deleted folders no longer exist, so errors are ignored.
        for gone in self.watched.difference(&watched) {
            let _ = remove_watch(events, *gone);
        }
        let has_new = watched.difference(&self.watched).next().is_some();
        self.watched = watched;
        has_new
    }

    /// Returns a message for the user if not all folders can be watched.
    pub fn problem(&self) -> Option<&'static str> {
        (!self.is_complete).then_some(
            "the system cannot watch all folders, so some changes are only found after up to a minute: increase \
             fs.inotify.max_user_watches or fs.inotify.max_user_instances",
        )
    }

    /// Waits for the next change. `spent` is the duration of the last pass and the minimum delay, so that constant
    /// changes use at most half of a core. `at_most` limits the wait if there is work left. Returns whether a local
    /// change has ended the wait.
    pub async fn next(
        &self,
        client: &DriveClient,
        cursor: Option<&str>,
        spent: Duration,
        at_most: Option<Duration>,
    ) -> bool {
        let interval = if self.is_complete { SCAN_INTERVAL } else { SCAN_INTERVAL_UNWATCHED };
        tokio::select! {
            () = self.changed.notified() => {
                sleep(spent.clamp(SETTLE, SETTLE_MAX)).await;
                true
            }
            () = drive_changes(client, cursor) => false,
            () = sleep(at_most.unwrap_or(interval)) => false,
        }
    }
}

/// Returns when the drive has changed, or after a failed request.
async fn drive_changes(client: &DriveClient, cursor: Option<&str>) {
    let argument = json!({ "cursor": cursor, "timeout": WAIT_SECONDS });
    loop {
        match client.call::<Value>("/files/wait", &argument).await {
            Ok(answer) if answer["changes"] == false => {}
            Ok(_) => return,
            // The next pass reports the error.
            Err(_) => return sleep(RETRY).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[tokio::test]
    async fn each_folder_is_watched_by_itself() {
        let (dir, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let folders = || ["gone", "link", "a"].into_iter();
        fs::create_dir(dir.path().join("a")).unwrap();
        symlink(outside.path(), dir.path().join("link")).unwrap();
        let mut watch = Watch::of(dir.path().to_owned());
        assert!(watch.cover(folders()) && !watch.cover(folders()));
        assert_eq!((watch.watched.len(), watch.problem()), (2, None));

        fs::write(dir.path().join("a/b"), "1").unwrap();
        watch.changed.notified().await;

        // Another folder under the same name.
        fs::remove_dir_all(dir.path().join("a")).unwrap();
        fs::create_dir(dir.path().join("a")).unwrap();
        assert!(watch.cover(folders()));
        assert_eq!(watch.watched.len(), 2);
    }
}
