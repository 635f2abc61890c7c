//! A folder that is open for listing.
//!
//! Invariant: a listing is complete or ends with an error, because clients that sync delete what they do not find.

use std::collections::VecDeque;

use http::Method;
use onggi_admission::SessionCharge;

use crate::client::{Client, Operation};
use crate::failure::{Failure, Result};
use crate::path::Path;
use crate::store::{Cursor, FileInfo};

/// A reply has entries of about this size. Some clients accept no packet over 34,000 bytes.
const REPLY_BYTES: usize = 24 << 10;
/// What an entry takes in a reply, beside two copies of its name.
const ENTRY_BYTES: usize = 100;
/// What an entry takes in memory, beside its name.
const ENTRY_MEMORY_BYTES: usize = 192;
/// The usual maximum of a page in memory: a thousand entries with the longest names.
const PAGE_MEMORY_BYTES: usize = 1000 * (ENTRY_MEMORY_BYTES + 1024);

pub struct Listing {
    pub path: Path,
    entries: VecDeque<(String, FileInfo)>,
    /// The names of the files that the session is writing. They are listed first, as the session sees them.
    pending: Vec<String>,
    rest: Result<Option<Cursor>>,
    /// The memory of the current page.
    memory: Option<SessionCharge>,
}

impl Listing {
    pub async fn open(client: &Client, path: Path, pending: Vec<(String, FileInfo)>) -> Result<Self> {
        let names = pending.iter().map(|(name, _)| name.clone()).collect();
        let mut listing = Self { path, entries: pending.into(), pending: names, rest: Ok(None), memory: None };
        listing.add_page(client, None).await?;
        Ok(listing)
    }

    /// Returns the next entries, and none at the end.
    pub async fn read(&mut self, client: &Client) -> Result<Vec<(String, FileInfo)>> {
        while self.entries.is_empty() {
            self.entries = VecDeque::new();
            self.memory = None;
            let rest = self.rest.as_mut().map_err(|failure| failure.clone())?;
            let Some(cursor) = rest.take() else { break };
            if let Err(failure) = self.add_page(client, Some(cursor)).await {
                self.rest = Err(failure);
            }
        }
        let mut entries = Vec::new();
        let mut bytes = 0;
        while bytes < REPLY_BYTES
            && let Some(entry) = self.entries.pop_front()
        {
            bytes += 2 * entry.0.len() + ENTRY_BYTES;
            entries.push(entry);
        }
        Ok(entries)
    }

    /// Frees the snapshot that the listing of a drive holds.
    pub fn expire(&mut self) {
        if matches!(self.rest, Ok(Some(Cursor::Drive(_)))) {
            self.rest = Err(Failure::conflict("the listing was not read for too long: open the folder again"));
        }
    }

    async fn add_page(&mut self, client: &Client, cursor: Option<Cursor>) -> Result<()> {
        let mut memory = client.memory.take(PAGE_MEMORY_BYTES).await?;
        let operation = Operation("List", Method::GET);
        let page = client.run(operation, &self.path, move |store, path| store.list(path, cursor)).await?;
        self.entries.extend(page.entries.into_iter().filter(|(name, _)| !self.pending.contains(name)));
        self.rest = Ok(page.next);
        memory.resize(self.entries.iter().map(|(name, _)| ENTRY_MEMORY_BYTES + name.len()).sum());
        self.memory = Some(memory);
        Ok(())
    }
}
