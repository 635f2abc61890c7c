//! Lists the names below a folder of one disk in the order of S3 keys, page by page, each key with its metadata. The
//! machine that has the disk does this, so that a page costs one call.

use std::collections::{BTreeSet, VecDeque};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rmpv::Value;
use serde::{Deserialize, Serialize};

use crate::disks::unless_absent;
use crate::error::NO_ANSWER;
use crate::files::{DiskPath, Entry, FileKind};
use crate::walk::{SLASH, folder_of};
use crate::xl_meta;

/// The most names of one folder that are held in memory. A folder with more names is read several times.
pub const BATCH_MAX: usize = 200_000;
/// A page ends when it has this many bytes or has taken this long, so that a slow disk answers in time.
const PAGE_BYTES: usize = 512 << 10;
const PAGE_TIME: Duration = Duration::from_secs(1);
/// The most scans that wait for the request for their next page.
const PAUSED_MAX: usize = 64;

/// The kind of a name. The variants are ordered so that the key `a/` comes before the contents of the folder `a/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    Key,
    /// A file that belongs to no metadata.
    Stray,
    /// A part for which this disk has no metadata.
    Part,
    NotUtf8,
    /// A link to a folder, which may be anywhere, even above the link.
    Link,
    /// In a page, a folder that cannot be listed.
    Folder,
}

/// The kinds by their numbers in a page, which other machines read.
const KINDS: [Kind; 6] = [Kind::Key, Kind::Stray, Kind::Part, Kind::NotUtf8, Kind::Link, Kind::Folder];

/// A name's place in the order of a scan.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    pub(crate) name: String,
    pub(crate) kind: Kind,
}

pub struct Item {
    pub position: Position,
    /// For a key, the start of its `xl.meta`, or nothing if the file must be read by itself. For a folder, the error.
    pub bytes: Vec<u8>,
}

pub struct Page {
    pub items: Vec<Item>,
    pub is_last: bool,
}

pub struct Scan {
    top: DiskPath,
    is_plain: bool,
    batch_max: usize,
    /// The names up to this one are skipped.
    after: Option<Position>,
    /// The open folders, from the top to the current one. The system's longest path limits their number.
    folders: Vec<Folder>,
}

#[derive(Default)]
struct Folder {
    /// The folder's path, which is empty or ends with a slash.
    prefix: String,
    batch: BTreeSet<Position>,
    /// The last name that was taken from the batch.
    last_taken: Option<Position>,
    /// Whether the batch holds the last names of the folder.
    is_last_batch: bool,
}

/// Serves pages to other machines. It keeps each scan until its next page is asked for, so that a large folder is not
/// read again for each page.
#[derive(Default)]
pub struct Scans(Mutex<VecDeque<Paused>>);

struct Paused {
    top: PathBuf,
    /// The scan, with the position of the last name that it has returned.
    next: Option<(Position, Scan)>,
    /// The last page and the position before it, if the page took so long that it may be asked for again.
    slow_page: Option<(Option<Position>, Vec<u8>)>,
}

impl Scans {
    /// Returns the encoded page of the names after `after` below a local folder, for `Remote::scan`.
    pub fn page(&self, top: &Path, after: Option<Position>) -> io::Result<Vec<u8>> {
        let began = Instant::now();
        let mut paused = self.lock();
        let mut slow_pages = paused.iter().filter(|one| one.top == top).filter_map(|one| one.slow_page.as_ref());
        if let Some((_, page)) = slow_pages.find(|(before, _)| *before == after) {
            return Ok(page.clone());
        }
        let is_next =
            |one: &Paused| one.top == top && one.next.as_ref().is_some_and(|(last, _)| Some(last) == after.as_ref());
        let resumed = paused.iter().position(is_next).and_then(|at| paused.remove(at)?.next);
        drop(paused);
        let new = || Scan::new(DiskPath::local(top), false, BATCH_MAX, after.clone());
        let mut scan = resumed.map_or_else(new, |(_, scan)| scan);
        let page = scan.next_page()?;
        let next = page.next_position().map(|last| (last, scan));
        let encoded = page.encode();
        let slow_page = (began.elapsed() > 3 * PAGE_TIME).then(|| (after, encoded.clone()));
        if next.is_some() || slow_page.is_some() {
            let mut paused = self.lock();
            paused.truncate(PAUSED_MAX - 1);
            paused.push_front(Paused { top: top.to_owned(), next, slow_page });
        }
        Ok(encoded)
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Paused>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Page {
    /// Returns the position after which the next page begins, if there is one.
    pub fn next_position(&self) -> Option<Position> {
        if self.is_last { None } else { self.items.last().map(|item| item.position.clone()) }
    }

    /// Encodes the page in MessagePack, as `[is_last, [[name, kind, bytes], …]]`.
    fn encode(self) -> Vec<u8> {
        let item = |Item { position, bytes }: Item| {
            Value::Array(vec![position.name.into(), (position.kind as u8).into(), Value::Binary(bytes)])
        };
        let items = Value::Array(self.items.into_iter().map(item).collect());
        xl_meta::encode(&Value::Array(vec![self.is_last.into(), items]))
    }

    pub fn decode(mut bytes: &[u8]) -> io::Result<Self> {
        let item = |item: &Value| {
            let kind = *KINDS.get(usize::try_from(item[1].as_u64()?).ok()?)?;
            let position = Position { name: item[0].as_str()?.to_owned(), kind };
            Some(Item { position, bytes: item[2].as_slice()?.to_vec() })
        };
        let page = |page: Value| {
            let items = page[1].as_array()?.iter().map(item).collect::<Option<_>>()?;
            Some(Self { items, is_last: page[0].as_bool()? })
        };
        xl_meta::value(&mut bytes).ok().and_then(page).ok_or_else(|| ErrorKind::InvalidData.into())
    }
}

impl Scan {
    pub fn new(top: DiskPath, is_plain: bool, batch_max: usize, after: Option<Position>) -> Self {
        Self { top, is_plain, batch_max, after, folders: vec![Folder::default()] }
    }

    /// Returns the next names. It fails only if the disk's machine does not answer.
    pub fn next_page(&mut self) -> io::Result<Page> {
        let began = Instant::now();
        let mut items = Vec::new();
        let mut bytes = 0;
        while let Some(item) = self.step()? {
            bytes += size_of::<Item>() + item.position.name.len() + item.bytes.len();
            // A folder may fail after some of its names, so the next page cannot begin at its position.
            let may_end = item.position.kind != Kind::Folder;
            items.push(item);
            if may_end && (bytes >= PAGE_BYTES || began.elapsed() >= PAGE_TIME) {
                return Ok(Page { items, is_last: false });
            }
        }
        Ok(Page { items, is_last: true })
    }

    fn step(&mut self) -> io::Result<Option<Item>> {
        let item = |name, kind, bytes| Ok(Some(Item { position: Position { name, kind }, bytes }));
        while let Some(mut folder) = self.folders.pop() {
            if folder.batch.is_empty() && !folder.is_last_batch {
                match self.read(&mut folder) {
                    Ok(()) => {}
                    Err(error) if error.kind() == NO_ANSWER => return Err(error),
                    Err(error) => return item(folder.prefix, Kind::Folder, error.to_string().into_bytes()),
                }
            }
            let Some(taken) = folder.batch.pop_first() else {
                // In the plain-file layout, an empty folder is an object.
                if self.is_plain && folder.last_taken.is_none() && !folder.prefix.is_empty() {
                    return item(folder.prefix, Kind::Key, Vec::new());
                }
                continue;
            };
            let path = format!("{}{}", folder.prefix, taken.name);
            let kind = taken.kind;
            folder.last_taken = Some(taken);
            self.folders.push(folder);
            match kind {
                Kind::Folder => self.folders.push(Folder { prefix: path, ..Folder::default() }),
                Kind::Key if !self.is_plain => {
                    if let Some(metadata) = xl_meta::read_for_listing(&self.top.join(folder_of(&path))) {
                        return item(path, kind, metadata);
                    }
                }
                _ => return item(path, kind, Vec::new()),
            }
        }
        Ok(None)
    }

    /// Reads the next batch of a folder's names.
    fn read(&self, folder: &mut Folder) -> io::Result<()> {
        folder.is_last_batch = true;
        let path = self.top.join(&folder.prefix);
        let after = self.after.as_ref().and_then(|after| Some((after.name.strip_prefix(&folder.prefix)?, after.kind)));
        let is_due = |Position { name, kind }: &Position| {
            after.is_none_or(|after| {
                (name.as_str(), *kind) > after || (*kind == Kind::Folder && after.0.starts_with(name.as_str()))
            })
        };
        let mut has_metadata = None;
        for entry in unless_absent(path.entries())?.into_iter().flatten() {
            let Entry { name, is_text, kind } = entry?;
            let is_folder = kind == FileKind::Folder;
            let names = match name {
                name if !is_text => vec![(name, Kind::NotUtf8)],
                name if kind == FileKind::LinkToFolder => vec![(name, Kind::Link)],
                name if self.is_plain && is_folder => vec![(name + "/", Kind::Folder)],
                name if self.is_plain => vec![(name, Kind::Key)],
                name if is_folder => match name.strip_suffix(SLASH) {
                    Some(stem) => vec![(format!("{stem}/"), Kind::Key), (format!("{name}/"), Kind::Folder)],
                    None => vec![(format!("{name}/"), Kind::Folder), (name, Kind::Key)],
                },
                name if name.starts_with("xl.meta") || name == "xl.json" => continue,
                name if !name.starts_with("part.") => vec![(name, Kind::Stray)],
                _ if *has_metadata.get_or_insert_with(|| may_own_parts(&path)) => continue,
                name => vec![(name, Kind::Part)],
            };
            let names = names.into_iter().map(|(name, kind)| Position { name, kind });
            folder.batch.extend(names.filter(|name| Some(name) > folder.last_taken.as_ref() && is_due(name)));
            while folder.batch.len() > self.batch_max {
                folder.batch.pop_last();
                folder.is_last_batch = false;
            }
        }
        Ok(())
    }
}

/// Returns whether the disk has metadata that may name parts in this folder.
pub fn may_own_parts(folder: &DiskPath) -> bool {
    [folder.with_file_name("xl.meta"), folder.join("xl.json"), folder.join("xl.meta")].iter().any(DiskPath::is_file)
}
