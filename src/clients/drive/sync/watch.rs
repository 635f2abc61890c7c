//! Waits until one of the two sides may have changed, using inotify for the local folder.
//!
//! Each synced folder has its own watch, so that links are not followed and a folder that cannot be watched does not
//! affect the others. When the user's inotify watches run out, half of those held here are released, because other
//! programs need some too.

use std::collections::BTreeSet;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use onggi_cli_support::language::pick;
use rustix::fs::inotify::{CreateFlags, WatchFlags, add_watch, init, remove_watch};
use rustix::io::Errno;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::client::DriveClient;

/// Delay between a change and the next scan, because programs save files in several steps.
const SETTLE: Duration = Duration::from_millis(300);
const SETTLE_MAX: Duration = Duration::from_secs(10);
/// Interval of scans without any reported change, in case the operating system has missed one.
const SCAN_INTERVAL: Duration = Duration::from_secs(300);
/// If not all folders can be watched, the pause between two scans is this multiple of the last pass's duration, within
/// the limits below.
const UNWATCHED_PAUSE_FACTOR: u32 = 20;
const UNWATCHED_PAUSE_MIN: Duration = Duration::from_secs(3);
const UNWATCHED_PAUSE_MAX: Duration = Duration::from_secs(60);
/// This file has the same value as `fs.inotify.max_user_watches`, except in a container that has a limit of its own.
const WATCH_LIMIT: &str = "/proc/sys/user/max_inotify_watches";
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
    shortage: Option<Shortage>,
}

/// Records that the inotify watches have run out. Adding more is tried again when the limit has changed, or after a
/// while, since other programs may have ended.
struct Shortage {
    watches_max: usize,
    limit: Option<String>,
    since: Instant,
}

fn watch_limit() -> Option<String> {
    std::fs::read_to_string(WATCH_LIMIT).ok()
}

impl Watch {
    pub fn new(dir: PathBuf) -> Self {
        Self { dir, events: None, changed: Arc::default(), watched: BTreeSet::new(), is_complete: true, shortage: None }
    }

    fn listen(&self) -> Option<Arc<OwnedFd>> {
        let events = Arc::new(init(CreateFlags::CLOEXEC).ok()?);
        let source = events.clone();
        let changed = self.changed.clone();
        // The thread runs as long as the process. It ignores the details of events, because a scan finds the changes.
        std::thread::spawn(move || {
            while rustix::io::read(&source, &mut [0; 4096]).is_ok() {
                changed.notify_one();
            }
        });
        Some(events)
    }

    /// Watches the synced folder and `folders`, which are relative to it. Returns whether some of them were not
    /// watched before, so that a scan must look for earlier changes.
    pub fn watch_folders<'a>(&mut self, folders: impl Iterator<Item = &'a str>) -> bool {
        let flags =
            WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MODIFY | WatchFlags::MOVE | WatchFlags::ATTRIB;
        self.events = self.events.take().or_else(|| self.listen());
        self.is_complete = self.events.is_some();
        let Some(events) = &self.events else { return false };
        self.shortage.take_if(|shortage| shortage.since.elapsed() > SCAN_INTERVAL || shortage.limit != watch_limit());
        let mut added = Vec::new();
        for folder in std::iter::once("").chain(folders) {
            if self.shortage.as_ref().is_some_and(|shortage| added.len() >= shortage.watches_max) {
                self.is_complete = false;
                break;
            }
            // Adding a watch again returns the same descriptor.
            match add_watch(events, self.dir.join(folder), flags | WatchFlags::ONLYDIR | WatchFlags::DONT_FOLLOW) {
                Ok(descriptor) => added.push(descriptor),
                Err(Errno::NOSPC) => {
                    let held = self.watched.iter().chain(&added).collect::<BTreeSet<_>>().len();
                    self.shortage =
                        Some(Shortage { watches_max: held / 2, limit: watch_limit(), since: Instant::now() });
                    self.is_complete = false;
                    break;
                }
                // The folder was deleted or cannot be read. The next scan reports it.
                Err(_) => {}
            }
        }
        let kept = self.shortage.as_ref().map_or(added.len(), |shortage| shortage.watches_max);
        let watched: BTreeSet<i32> = added.iter().copied().take(kept).collect();
        // Watches of deleted folders no longer exist, so errors are ignored.
        for gone in self.watched.iter().chain(&added).filter(|descriptor| !watched.contains(descriptor)) {
            let _ = remove_watch(events, *gone);
        }
        let has_new = watched.difference(&self.watched).next().is_some();
        self.watched = watched;
        has_new
    }

    /// Returns a message for the user if not all folders can be watched.
    pub fn problem(&self) -> Option<&'static str> {
        (!self.is_complete).then_some(match self.events {
            Some(_) => pick(
                "the system cannot watch all folders, so some changes are only found after up to a minute: increase \
                 fs.inotify.max_user_watches",
                "시스템이 모든 폴더를 감시하지 못해 일부 변경은 최대 1분 뒤에 발견됩니다. \
                 fs.inotify.max_user_watches 값을 늘리세요",
            ),
            None => pick(
                "the system cannot watch any folder, so changes are only found after up to a minute: increase \
                 fs.inotify.max_user_instances",
                "시스템이 폴더를 감시하지 못해 변경은 최대 1분 뒤에 발견됩니다. \
                 fs.inotify.max_user_instances 값을 늘리세요",
            ),
        })
    }

    /// Waits for the next change. `last_pass` is the duration of the last pass, which is also the minimum delay, so
    /// that constant changes use at most half of a core. `wait_max` limits the wait if there is work left. Returns
    /// whether a local change ended the wait.
    pub async fn wait_for_change(
        &self,
        client: &DriveClient,
        cursor: Option<&str>,
        last_pass: Duration,
        wait_max: Option<Duration>,
    ) -> bool {
        let interval = if self.is_complete {
            SCAN_INTERVAL
        } else {
            (last_pass * UNWATCHED_PAUSE_FACTOR).clamp(UNWATCHED_PAUSE_MIN, UNWATCHED_PAUSE_MAX)
        };
        tokio::select! {
            () = self.changed.notified() => {
                sleep(last_pass.clamp(SETTLE, SETTLE_MAX)).await;
                true
            }
            () = drive_changes(client, cursor) => false,
            () = sleep(wait_max.map_or(interval, |wait_max| wait_max.min(interval))) => false,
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
        let dir = tempfile::tempdir().unwrap();
        let outside = tempfile::tempdir().unwrap();
        let folders = || ["gone", "link", "a"].into_iter();
        fs::create_dir(dir.path().join("a")).unwrap();
        symlink(outside.path(), dir.path().join("link")).unwrap();
        let mut watch = Watch::new(dir.path().to_owned());
        assert!(watch.watch_folders(folders()) && !watch.watch_folders(folders()));
        assert_eq!((watch.watched.len(), watch.problem()), (2, None));

        fs::write(dir.path().join("a/b"), "1").unwrap();
        watch.changed.notified().await;

        // Replace the folder with a new one of the same name.
        fs::remove_dir_all(dir.path().join("a")).unwrap();
        fs::create_dir(dir.path().join("a")).unwrap();
        assert!(watch.watch_folders(folders()));
        assert_eq!(watch.watched.len(), 2);
    }
}
