//! The state database of a synced folder, which contains the synced tree and the chunks of large files. Opening it
//! checks that it belongs to this folder of the drive. Commits are durable.

use std::path::Path;

use anyhow::{Context, Result, bail};
use onggi_cli_support::language::pick;
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::delta::Chunks;
use super::handover::Address;
use super::tree::{Synced, Tree};
use crate::client::{DriveClient, Timeline};

/// The name of the database in the hidden directory.
pub const FILE: &str = "state.redb";

const ABOUT: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("about");
const SYNCED: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("synced");
const CHUNKS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("chunks");

/// The drive and the folder that a local folder is synced with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pair {
    pub endpoint: String,
    pub user: String,
    /// ID of the folder in the drive.
    pub folder: String,
    /// The root ID of another user's shared folder, if `folder` is in one. It is needed because IDs are unique only
    /// within one drive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root: Option<String>,
}

impl Pair {
    pub fn new(client: &DriveClient, folder: String) -> Self {
        let root = client.root().map(str::to_owned);
        Self { endpoint: client.endpoint().to_owned(), user: client.user().to_owned(), folder, root }
    }
}

pub struct State {
    database: Database,
}

/// A write to the state database failed. The database must be opened again before further writes.
#[derive(Debug, thiserror::Error)]
#[error("{}", pick("cannot write the state of the sync", "동기화 상태를 저장할 수 없습니다"))]
pub struct StateNotWritten;

/// A change to the state database.
#[derive(Debug)]
pub enum Change {
    Put(String, Box<Synced>),
    Remove(String),
    Relocate { from: String, to: String, synced: Box<Synced> },
    PutChunks(String, Chunks),
    SetTimeline(Option<Timeline>),
}

impl State {
    pub fn open(file: &Path, pair: &Pair) -> Result<Self> {
        if !file.exists() {
            // The database is created under another name, so that an interruption does not leave an incomplete file.
            let new = file.with_extension("new");
            if new.exists() {
                std::fs::remove_file(&new)?;
            }
            drop(Self::open_or_create(&new, pair)?);
            std::fs::rename(&new, file)?;
        }
        Self::open_or_create(file, pair)
    }

    /// Opens the database if there is one, whatever folder it belongs to, and returns that folder too.
    pub fn open_existing(file: &Path) -> Result<Option<(Self, Pair)>> {
        if !file.exists() {
            return Ok(None);
        }
        let state = Self::open_unbound(file)?;
        // `open` reports a database that cannot be read.
        Ok(state.about("pair").ok().flatten().map(|pair| (state, pair)))
    }

    fn open_or_create(file: &Path, pair: &Pair) -> Result<Self> {
        let state = Self::open_unbound(file)?;
        state.bind_to(pair)?;
        Ok(state)
    }

    fn open_unbound(file: &Path) -> Result<Self> {
        let database = Database::create(file).map_err(|error| match error {
            redb::DatabaseError::DatabaseAlreadyOpen => {
                anyhow::anyhow!(pick("this folder is already being synced", "이 폴더는 이미 동기화 중입니다"))
            }
            redb::DatabaseError::Storage(redb::StorageError::Io(error)) => {
                anyhow::anyhow!(error).context(StateNotWritten)
            }
            error => anyhow::anyhow!(error).context(format!("cannot open {}", file.display())),
        })?;
        Ok(Self { database })
    }

    fn about<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let table = self.database.begin_read()?.open_table(ABOUT)?;
        let found = table.get(name)?;
        Ok(found.map(|bytes| serde_json::from_slice(bytes.value())).transpose()?)
    }

    /// Returns how the command line named the folder when it was last given to another owner.
    pub fn former_address(&self) -> Result<Option<Address>> {
        self.about("former address")
    }

    /// Returns the latest state of the drive that the sync has seen.
    pub fn timeline(&self) -> Result<Option<Timeline>> {
        Ok(self.about::<Option<Timeline>>("timeline")?.flatten())
    }

    /// Binds the database to the same folder in another drive, and replaces the synced entries, all at once.
    pub fn rebind(&self, pair: &Pair, address: &Address, entries: &Tree<Synced>) -> Result<()> {
        // The other drive counts its own versions.
        let timeline = self.timeline()?.map(|timeline| Timeline { version: 0, stamp: None, ..timeline });
        let write = self.database.begin_write()?;
        {
            let mut about = write.open_table(ABOUT)?;
            about.insert("pair", serde_json::to_vec(pair)?.as_slice())?;
            about.insert("former address", serde_json::to_vec(address)?.as_slice())?;
            if let Some(timeline) = timeline {
                about.insert("timeline", serde_json::to_vec(&timeline)?.as_slice())?;
            }
            let mut synced = write.open_table(SYNCED)?;
            for (key, entry) in entries {
                synced.insert(key.as_str(), serde_json::to_vec(entry)?.as_slice())?;
            }
        }
        Ok(write.commit()?)
    }

    fn bind_to(&self, pair: &Pair) -> Result<()> {
        let write = self.database.begin_write()?;
        {
            let mut about = write.open_table(ABOUT)?;
            let known = about.get("pair")?.map(|bytes| serde_json::from_slice::<Pair>(bytes.value())).transpose();
            match known.context("cannot read the state of the sync; was it written by another version of onggi?")? {
                Some(known) if known != *pair => bail!(say!(
                    "this folder is already synced with another folder of {} at {}. To sync it with this one, delete .onggi-sync in \
                     the local folder; both folders are then merged, and nothing is deleted",
                    "이 폴더는 이미 {} 님({})의 다른 폴더와 동기화되어 있습니다. 지금 지정한 폴더와 동기화하려면 \
                     로컬 폴더의 .onggi-sync를 삭제하세요. 그러면 두 폴더가 합쳐지며 아무것도 삭제되지 않습니다",
                    known.user,
                    known.endpoint
                )),
                Some(_) => {}
                None => {
                    about.insert("pair", serde_json::to_vec(pair)?.as_slice())?;
                }
            }
            write.open_table(SYNCED)?;
            write.open_table(CHUNKS)?;
        }
        Ok(write.commit()?)
    }

    pub fn synced(&self) -> Result<Tree<Synced>> {
        let table = self.database.begin_read()?.open_table(SYNCED)?;
        let mut synced = Tree::new();
        for row in table.iter()? {
            let (key, value) = row?;
            synced.insert(key.value().to_owned(), serde_json::from_slice(value.value())?);
        }
        Ok(synced)
    }

    /// Returns the chunks of the file that was last synced at this key.
    pub fn chunks(&self, key: &str) -> Result<Option<Chunks>> {
        let table = self.database.begin_read()?.open_table(CHUNKS)?;
        let found = table.get(key)?;
        Ok(found.map(|bytes| serde_json::from_slice(bytes.value())).transpose()?)
    }

    /// Writes all changes atomically. They are synced to disk when this returns.
    pub fn commit(&self, changes: &[Change]) -> Result<()> {
        let write = self.database.begin_write()?;
        {
            let mut synced = write.open_table(SYNCED)?;
            let mut chunks = write.open_table(CHUNKS)?;
            for change in changes {
                match change {
                    Change::Put(key, value) => {
                        synced.insert(key.as_str(), serde_json::to_vec(value)?.as_slice())?;
                    }
                    Change::Remove(key) => {
                        synced.remove(key.as_str())?;
                        chunks.remove(key.as_str())?;
                    }
                    Change::Relocate { from, to, synced: value } => {
                        synced.remove(from.as_str())?;
                        synced.insert(to.as_str(), serde_json::to_vec(value)?.as_slice())?;
                        let moved = chunks.remove(from.as_str())?.map(|bytes| bytes.value().to_vec());
                        if let Some(bytes) = moved {
                            chunks.insert(to.as_str(), bytes.as_slice())?;
                        }
                    }
                    Change::PutChunks(key, value) => {
                        chunks.insert(key.as_str(), serde_json::to_vec(value)?.as_slice())?;
                    }
                    Change::SetTimeline(timeline) => {
                        write.open_table(ABOUT)?.insert("timeline", serde_json::to_vec(timeline)?.as_slice())?;
                    }
                }
            }
        }
        Ok(write.commit()?)
    }
}
