//! The tree of entries in the drive, which is updated from the change feed. This module keeps the cursor of the feed,
//! and checks that the synced folder still exists at its path.
//!
//! After a successful `refresh` the tree is one consistent state of the drive. If it fails, no plan may be based on the
//! tree.

use std::path::Path;

use anyhow::{Context, Result, bail};
use http::StatusCode;
use serde_json::json;

use super::disk::HIDDEN;
use super::saving::RECHECK_DELAY;
use super::timeline;
use super::tree::{Remote, RemoteFile, RemoteItem, Tree, is_below, key, remove_below};
use crate::client::{DriveClient, Entry, File, Folder, Page, Refused, Timeline, is_refused};
use crate::entries::PAGE_ENTRIES;
use crate::sync::excluded::Excluded;

pub struct RemoteTree {
    /// ID of the synced folder. Its `path` is empty for the root.
    pub id: String,
    pub path: String,
    excluded: Excluded,
    cursor: Option<String>,
    /// Whether the cursor is in the later pages of a listing, which omit the entries that have changed since the first.
    is_in_later_pages: bool,
    /// The timeline of the last page, or the saved one before the first page. Each page must continue it. A server of an
    /// earlier release sends none.
    timeline: Option<Timeline>,
    has_gone_back: bool,
}

impl RemoteTree {
    /// Opens the folder, and creates it if it does not exist.
    pub async fn open(client: &DriveClient, path: &str, excluded: Excluded) -> Result<Self> {
        let path = path.trim_end_matches('/');
        let argument = json!({ "path": path });
        let find = || client.call::<Entry>("/files/metadata", &argument);
        // The folder is looked up first, because the server would refuse a read-only member's request to create it even
        // if it exists.
        let found = match find().await {
            Err(error) if !path.is_empty() && is_refused(&error, "not_found") => {
                match client.call::<Entry>("/files/create_folder", &argument).await {
                    Err(error) if !is_refused(&error, "exists") => return Err(error.context(path.to_owned())),
                    _ => find().await?,
                }
            }
            found => found?,
        };
        let Entry::Folder(folder) = found else {
            bail!(say!(
                "{path} is a file in the drive, not a folder",
                "드라이브의 {path} 항목은 폴더가 아니라 파일입니다"
            ))
        };
        let path = folder.path.trim_end_matches('/').to_owned();
        Ok(Self {
            id: folder.id,
            path,
            excluded,
            cursor: None,
            timeline: None,
            is_in_later_pages: false,
            has_gone_back: false,
        })
    }

    /// Sets the timeline that an earlier run has seen last.
    pub fn continue_from(&mut self, saved: Option<Timeline>) {
        self.timeline = saved;
    }

    /// Updates `entries` to the current state of the drive.
    pub async fn refresh(&mut self, client: &DriveClient, entries: &mut Tree<Remote>) -> Result<()> {
        self.check(client).await?;
        loop {
            let is_first = self.cursor.is_none();
            let page = match &self.cursor {
                None => {
                    let argument = json!({ "path": self.id, "recursive": true, "limit": PAGE_ENTRIES });
                    entries.clear();
                    client.call("/files/list", &argument).await
                }
                Some(cursor) => {
                    let argument = json!({ "cursor": cursor, "limit": PAGE_ENTRIES });
                    client.call("/files/list/continue", &argument).await
                }
            };
            let page: Page = match page {
                Err(error) if !is_first && is_gone(&error) => {
                    self.cursor = None;
                    continue;
                }
                page => page?,
            };
            if let Some(earlier) = &self.timeline
                && !timeline::continues(client, earlier, page.timeline.as_ref()).await?
            {
                // The drive may have accepted an old cursor, which now stands for other changes.
                self.cursor = None;
                self.timeline = None;
                self.has_gone_back = true;
                continue;
            }
            self.timeline = page.timeline;
            for entry in page.entries {
                self.apply_entry(entries, entry)?;
            }
            self.cursor = Some(page.cursor);
            if is_first {
                self.is_in_later_pages = page.has_more;
            }
            // What a listing has omitted comes with the changes after it, and would look deleted until then.
            if !page.has_more && !std::mem::take(&mut self.is_in_later_pages) {
                return Ok(());
            }
        }
    }

    /// Checks that the synced folder still exists at its path.
    pub async fn check(&self, client: &DriveClient) -> Result<()> {
        let argument = json!({ "id": self.id });
        let found: Entry = client.call("/files/metadata", &argument).await.map_err(|error| {
            let is_missing =
                error.downcast_ref::<Refused>().is_some_and(|refused| refused.status == StatusCode::NOT_FOUND);
            let gone = || {
                say!(
                    "{} no longer exists in the drive; the local folder was not changed",
                    "드라이브에 {} 폴더가 더 이상 없습니다. 로컬 폴더는 바꾸지 않았습니다",
                    [client.root_name(), &self.path].concat()
                )
            };
            if is_missing { error.context(Stopped(gone())) } else { error }
        })?;
        match found {
            Entry::Folder(folder) if folder.path.trim_end_matches('/') == self.path => Ok(()),
            current => {
                let moved = say!(
                    "{} was moved to {}: restart the sync with the new path",
                    "{} 폴더가 {} 위치로 이동했습니다. 새 경로로 동기화를 다시 시작하세요",
                    self.path,
                    current.path()
                );
                Err(Stopped(moved).into())
            }
        }
    }

    /// Applies an entry of a listing or of the feed to the tree.
    pub fn apply_entry(&self, entries: &mut Tree<Remote>, entry: Entry) -> Result<()> {
        let Some(path) = self.relative_path(entry.path())? else { return Ok(()) };
        let key = key(&path);
        if key == HIDDEN || is_below(&key, HIDDEN) || self.excluded.contains(&path) {
            return Ok(());
        }
        let was_folder = entries.get(&key).is_some_and(Remote::is_folder);
        let (id, item) = match entry {
            Entry::Removed { .. } => {
                remove_below(entries, &key);
                entries.remove(&key);
                return Ok(());
            }
            Entry::Folder(Folder { id, .. }) => (id, RemoteItem::Folder),
            Entry::File(file) => (file.id.clone(), RemoteItem::File(remote_file(&file))),
        };
        if was_folder && item != RemoteItem::Folder {
            remove_below(entries, &key);
        }
        entries.insert(key, Remote { path, id, item });
        Ok(())
    }

    /// Reads the ignore files. If the patterns have changed, the next `refresh` lists everything again.
    pub async fn read_ignore_file(&mut self, dir: &Path) -> Result<()> {
        if self.excluded.read_ignore_files(dir)? && self.cursor.take().is_some() {
            // While an editor saves the file, it is missing or empty for a moment.
            tokio::time::sleep(RECHECK_DELAY).await;
            self.excluded.read_ignore_files(dir)?;
        }
        Ok(())
    }

    /// Registers subfolders that have an ignore file. `read_ignore_file` must be called before the next scan.
    pub fn follow_ignore_files(&mut self, folders: Vec<String>) {
        for folder in folders {
            self.excluded.follow(folder);
        }
    }

    pub fn excluded(&self) -> &Excluded {
        &self.excluded
    }

    /// Converts a path to one relative to the synced folder. Returns `None` for the folder itself.
    pub fn relative_path(&self, path: &str) -> Result<Option<String>> {
        // The prefix is cut by length, because its case may differ from the path of the folder.
        let rest = path.get(self.path.len()..).context("the server returned a path outside of the synced folder")?;
        Ok(Some(rest.trim_start_matches('/').to_owned()).filter(|rest| !rest.is_empty()))
    }

    pub fn absolute(&self, path: &str) -> String {
        format!("{}/{path}", self.path)
    }

    /// Returns the timeline of the state that was read last.
    pub fn timeline(&self) -> Option<&Timeline> {
        self.timeline.as_ref()
    }

    /// Returns whether the drive has gone back to an earlier state since the last call.
    pub fn take_gone_back(&mut self) -> bool {
        std::mem::take(&mut self.has_gone_back)
    }

    /// Returns the position up to which the feed was read.
    pub fn cursor(&self) -> Option<&str> {
        self.cursor.as_deref()
    }
}

/// An error that the user has to resolve before the sync can continue.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Stopped(pub String);

fn is_gone(error: &anyhow::Error) -> bool {
    error.downcast_ref::<Refused>().is_some_and(|refused| refused.status == StatusCode::GONE)
}

pub fn remote_file(file: &File) -> RemoteFile {
    RemoteFile {
        rev: file.rev.clone(),
        bytes: file.size,
        hash: file.content_hash.clone(),
        date: file.date(),
        executable: file.executable,
        private: file.private,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_ignore_file_that_is_being_saved_still_counts() {
        let dir = tempfile::tempdir().unwrap();
        let save = |lines: &str| std::fs::write(dir.path().join(".onggiignore"), lines).unwrap();
        let mut remote = RemoteTree {
            id: String::new(),
            path: String::new(),
            excluded: Excluded::default(),
            cursor: None,
            timeline: None,
            is_in_later_pages: false,
            has_gone_back: false,
        };
        save("secret");
        remote.read_ignore_file(dir.path()).await.unwrap();
        remote.cursor = Some("listed".to_owned());
        save("");
        let (read, ()) = futures::join!(remote.read_ignore_file(dir.path()), async { save("secret") });
        read.unwrap();
        assert!(remote.excluded().contains("secret"));
    }
}
