//! Walks the names below a folder on all disks, in the order of S3 keys, by merging a scan of each disk. A thread for
//! each disk reads ahead, and ends when the walk is dropped.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use anyhow::{Context, Result, bail};

use crate::disks::Layout;
use crate::error::NO_ANSWER;
use crate::files::DiskPath;
use crate::scan::{BATCH_MAX, Item, Kind, Page, Position, Scan, may_own_parts};

/// The suffix of the folder of a key that ends with a slash.
pub const SLASH: &str = "__XLDIR__";
/// The most names of one folder that the scans of all disks hold in memory together.
const NAMES_MAX: usize = 2_000_000;

/// A name that the walk has found, with its path below the bucket.
pub enum Found {
    Key(String),
    /// A file that belongs to no `xl.meta`.
    Stray(String),
    /// A name that is not read, with the reason.
    Refused(String, &'static str),
}

/// What is known of a key's metadata on one disk.
pub enum Listed {
    Absent,
    Unread,
    /// The `xl.meta` without its inline data.
    Metadata(Vec<u8>),
}

pub struct Walk {
    layout: Arc<Layout>,
    top: String,
    /// One reader for each disk, in the order of the layout. The first step starts them.
    readers: Vec<Reader>,
    has_failed: bool,
    pub batch_max: usize,
}

struct Reader {
    set: usize,
    top: DiskPath,
    pages: Receiver<io::Result<Page>>,
    items: std::vec::IntoIter<Item>,
    is_last_page: bool,
    /// The last folder that this disk could not list.
    failed_folder: Option<String>,
}

/// Returns the folder of a key, below its bucket.
pub fn folder_of(key: &str) -> String {
    key.strip_suffix('/').map_or_else(|| key.to_owned(), |name| format!("{name}{SLASH}"))
}

/// Returns whether MinIO can have such a key. Any other name could lead to the files of something else.
pub fn is_possible(bucket: &str, key: &str) -> bool {
    let is_name = |name: &str| !matches!(name, "" | "." | "..");
    let is_bucket = !bucket.is_empty() && !bucket.starts_with('.') && !bucket.contains('/');
    is_bucket && key.strip_suffix('/').unwrap_or(key).split('/').all(is_name)
}

impl Walk {
    pub fn new(layout: Arc<Layout>, top: &str) -> Self {
        let disks: usize = layout.sets.iter().map(|set| set.disks.len()).sum();
        let batch_max = (NAMES_MAX / disks.max(1)).clamp(BATCH_MAX / 10, BATCH_MAX);
        Self { layout, top: top.to_owned(), readers: Vec::new(), has_failed: false, batch_max }
    }

    /// Returns the next name, and for a key what each disk has listed. After an error, there is nothing more.
    pub fn next_listed(&mut self) -> Option<Result<(Found, Vec<Listed>)>> {
        if self.has_failed {
            return None;
        }
        let step = self.step();
        self.has_failed = step.is_err();
        step.transpose()
    }

    fn step(&mut self) -> Result<Option<(Found, Vec<Listed>)>> {
        if self.readers.is_empty() {
            self.start().context("start a thread")?;
        }
        loop {
            for reader in &mut self.readers {
                reader.fill().with_context(|| format!("cannot list {}", reader.top.display()))?;
            }
            let Some(position) = self.readers.iter().filter_map(Reader::peek).min().cloned() else { return Ok(None) };
            let taken: Vec<_> = self.readers.iter_mut().map(|reader| reader.take(&position)).collect();
            let Position { name, kind } = position;
            let found = match kind {
                Kind::Key => {
                    let listed = self.readers.iter().zip(taken).map(|(reader, bytes)| reader.listed(&name, bytes));
                    let listed = listed.collect();
                    return Ok(Some((Found::Key(name), listed)));
                }
                Kind::Folder => {
                    self.note_failures(&name, taken)?;
                    continue;
                }
                Kind::Part if self.has_metadata_for(&name, &taken) => continue,
                Kind::Part | Kind::Stray => Found::Stray(name),
                Kind::NotUtf8 => Found::Refused(name, "its name is not UTF-8"),
                Kind::Link => Found::Refused(name, "it is a link to a folder, which is not followed"),
            };
            return Ok(Some((found, Vec::new())));
        }
    }

    fn start(&mut self) -> io::Result<()> {
        let is_plain = self.layout.is_plain;
        let batch_max = self.batch_max;
        for (number, set) in self.layout.sets.iter().enumerate() {
            for disk in &set.disks {
                let top = disk.root.join(&self.top);
                let (sender, pages) = sync_channel(1);
                let scanned = top.clone();
                let thread = std::thread::Builder::new().name("minio scan".to_owned());
                thread.spawn(move || send_pages(&scanned, is_plain, batch_max, &sender))?;
                let items = Vec::new().into_iter();
                self.readers.push(Reader { set: number, top, pages, items, is_last_page: false, failed_folder: None });
            }
        }
        Ok(())
    }

    /// Notes the disks that cannot list a folder. Fails if the other disks of a set may not know all of its keys.
    fn note_failures(&mut self, folder: &str, errors: Vec<Option<Vec<u8>>>) -> Result<()> {
        for (at, error) in errors.into_iter().enumerate() {
            let Some(error) = error else { continue };
            self.readers[at].failed_folder = Some(folder.to_owned());
            let Reader { set, top, .. } = &self.readers[at];
            let failed = self.readers.iter().filter(|other| other.set == *set && other.cannot_list(folder)).count();
            if !self.layout.sets[*set].tolerates(failed) {
                bail!("cannot list {}: {}", top.join(folder).display(), String::from_utf8_lossy(&error));
            }
        }
        Ok(())
    }

    /// Returns whether a disk that has not reported this part has metadata that may name it.
    fn has_metadata_for(&self, part: &str, reported: &[Option<Vec<u8>>]) -> bool {
        let folder = part.rsplit_once('/').map_or("", |(folder, _)| folder);
        let mut readers = self.readers.iter().zip(reported);
        readers.any(|(reader, reported)| reported.is_none() && may_own_parts(&reader.top.join(folder)))
    }
}

/// Sends the pages of one disk, until the last page, an error, or the end of the walk.
fn send_pages(top: &DiskPath, is_plain: bool, batch_max: usize, sender: &SyncSender<io::Result<Page>>) {
    let mut own_scan: Option<Scan> = None;
    let mut after = None;
    loop {
        // The disk's machine scans it if it can. A local disk, and that of an earlier release, is scanned from here.
        let served = if own_scan.is_none() { top.scan_remotely(after.as_ref()).transpose() } else { None };
        let page = match served {
            Some(page) => page.and_then(|bytes| Page::decode(&bytes)),
            None => own_scan.get_or_insert_with(|| Scan::new(top.clone(), is_plain, batch_max, after)).next_page(),
        };
        after = page.as_ref().ok().and_then(Page::next_position);
        if sender.send(page).is_err() || after.is_none() {
            return;
        }
    }
}

impl Reader {
    /// Waits for the disk's next name, unless it has none.
    fn fill(&mut self) -> io::Result<()> {
        while self.items.as_slice().is_empty() && !self.is_last_page {
            let page = match self.pages.recv().map_err(io::Error::other)? {
                Ok(page) => page,
                Err(error) if error.kind() == NO_ANSWER => return Err(error),
                Err(error) => {
                    let position = Position { name: String::new(), kind: Kind::Folder };
                    Page { items: vec![Item { position, bytes: error.to_string().into_bytes() }], is_last: true }
                }
            };
            self.is_last_page = page.is_last;
            self.items = page.items.into_iter();
        }
        Ok(())
    }

    fn peek(&self) -> Option<&Position> {
        self.items.as_slice().first().map(|item| &item.position)
    }

    fn take(&mut self, position: &Position) -> Option<Vec<u8>> {
        if self.peek() == Some(position) { self.items.next().map(|item| item.bytes) } else { None }
    }

    fn cannot_list(&self, name: &str) -> bool {
        self.failed_folder.as_deref().is_some_and(|folder| name.starts_with(folder))
    }

    fn listed(&self, key: &str, bytes: Option<Vec<u8>>) -> Listed {
        match bytes {
            Some(bytes) if !bytes.is_empty() => Listed::Metadata(bytes),
            None if !self.cannot_list(key) => Listed::Absent,
            _ => Listed::Unread,
        }
    }
}

impl Iterator for Walk {
    type Item = Result<Found>;

    fn next(&mut self) -> Option<Result<Found>> {
        Some(self.next_listed()?.map(|(found, _)| found))
    }
}
