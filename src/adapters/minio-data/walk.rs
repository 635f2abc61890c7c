//! Walks the names below a folder on all disks, in the order of S3 keys. Only its metadata reveals whether a name
//! really is a key.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow};

use crate::disks::{Layout, unless_absent};
use crate::files::{DiskPath, Entry, FileKind};

/// The suffix of the folder of a key that ends with a slash.
pub const SLASH: &str = "__XLDIR__";
/// The most names of one folder that are held in memory. A folder with more names is read several times.
const BATCH_MAX: usize = 200_000;

/// A name that the walk has found, with its path below the bucket.
pub enum Found {
    Key(String),
    /// A file that belongs to no `xl.meta`.
    Stray(String),
    /// A name that is not read, with the reason.
    Refused(String, &'static str),
}

/// The kind of a name. The variants are ordered so that the key `a/` comes before the contents of the folder `a/`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Key,
    Stray,
    NotUtf8,
    /// A link to a folder, which may be anywhere, even above the link.
    Link,
    Folder,
}

type Name = (String, Kind);

pub struct Walk {
    layout: Arc<Layout>,
    top: String,
    /// The open folders, from the top to the current one. The system's longest path limits their number.
    folders: Vec<Folder>,
    pub batch_max: usize,
}

#[derive(Default)]
struct Folder {
    /// The folder's path, which is empty or ends with a slash.
    prefix: String,
    batch: BTreeSet<Name>,
    /// The last name that was taken from the batch.
    last_taken: Option<Name>,
    /// Whether the batch holds the last names of the folder.
    is_last_batch: bool,
}

impl Walk {
    pub fn new(layout: Arc<Layout>, top: &str) -> Self {
        Self { layout, top: top.to_owned(), folders: vec![Folder::default()], batch_max: BATCH_MAX }
    }

    fn step(&mut self) -> Result<Option<Found>> {
        while let Some(mut folder) = self.folders.pop() {
            if folder.batch.is_empty() && !folder.is_last_batch {
                self.read(&mut folder).with_context(|| format!("cannot list {}/{}", self.top, folder.prefix))?;
            }
            let Some((name, kind)) = folder.batch.pop_first() else {
                // In the plain-file layout, an empty folder is an object.
                if self.layout.is_plain && folder.last_taken.is_none() && !folder.prefix.is_empty() {
                    return Ok(Some(Found::Key(folder.prefix)));
                }
                continue;
            };
            let path = format!("{}{name}", folder.prefix);
            folder.last_taken = Some((name, kind));
            self.folders.push(folder);
            match kind {
                Kind::Key => return Ok(Some(Found::Key(path))),
                Kind::Stray => return Ok(Some(Found::Stray(path))),
                Kind::NotUtf8 => return Ok(Some(Found::Refused(path, "its name is not UTF-8"))),
                Kind::Link => return Ok(Some(Found::Refused(path, "it is a link to a folder, which is not followed"))),
                Kind::Folder => self.folders.push(Folder { prefix: path, ..Folder::default() }),
            }
        }
        Ok(None)
    }

    fn read(&self, folder: &mut Folder) -> Result<()> {
        folder.is_last_batch = true;
        for set in &self.layout.sets {
            let mut failed = 0;
            for disk in &set.disks {
                if let Err(error) = self.add(&disk.root.join(&self.top).join(&folder.prefix), folder) {
                    failed += 1;
                    if !set.tolerates(failed) {
                        return Err(anyhow!("{}: {error}", disk.root.display()));
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns whether a disk has metadata that may name parts in this folder.
    fn has_parts(&self, prefix: &str) -> bool {
        self.layout.sets.iter().flat_map(|set| &set.disks).any(|disk| {
            let folder = disk.root.join(&self.top).join(prefix);
            [folder.with_file_name("xl.meta"), folder.join("xl.json"), folder.join("xl.meta")]
                .iter()
                .any(DiskPath::is_file)
        })
    }

    fn add(&self, path: &DiskPath, folder: &mut Folder) -> io::Result<()> {
        let mut has_parts = None;
        for entry in unless_absent(path.entries())?.into_iter().flatten() {
            let Entry { name, is_text, kind } = entry?;
            let is_folder = kind == FileKind::Folder;
            let is_link = kind == FileKind::LinkToFolder;
            if !is_folder && !is_link && !self.layout.is_plain {
                let is_part =
                    name.starts_with("part.") && *has_parts.get_or_insert_with(|| self.has_parts(&folder.prefix));
                if is_part || name.starts_with("xl.meta") || name == "xl.json" {
                    continue;
                }
            }
            let names = match name {
                name if !is_text => vec![(name, Kind::NotUtf8)],
                name if is_link => vec![(name, Kind::Link)],
                name if !is_folder => vec![(name, if self.layout.is_plain { Kind::Key } else { Kind::Stray })],
                name if self.layout.is_plain => vec![(name + "/", Kind::Folder)],
                name => match name.strip_suffix(SLASH) {
                    Some(stem) => vec![(format!("{stem}/"), Kind::Key), (format!("{name}/"), Kind::Folder)],
                    None => vec![(format!("{name}/"), Kind::Folder), (name, Kind::Key)],
                },
            };
            folder.batch.extend(names.into_iter().filter(|name| Some(name) > folder.last_taken.as_ref()));
            while folder.batch.len() > self.batch_max {
                folder.batch.pop_last();
                folder.is_last_batch = false;
            }
        }
        Ok(())
    }
}

impl Iterator for Walk {
    type Item = Result<Found>;

    fn next(&mut self) -> Option<Result<Found>> {
        self.step().transpose()
    }
}
