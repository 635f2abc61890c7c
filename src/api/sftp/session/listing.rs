//! A folder that is open for listing.
//!
//! Invariant: a listing is complete or ends with an error, because clients that sync delete what they do not find.

use std::collections::VecDeque;

use http::Method;

use crate::client::{Client, Operation};
use crate::failure::{Failure, Result};
use crate::path::Path;
use crate::store::{Cursor, FileInfo, Page};

/// A reply has entries of about this size. Some clients accept no packet over 34,000 bytes.
const REPLY_BYTES: usize = 24 << 10;
/// What an entry takes in a reply, beside two copies of its name.
const ENTRY_BYTES: usize = 100;

pub struct Listing {
    pub path: Path,
    entries: VecDeque<(String, FileInfo)>,
    /// The names of the files that the session is writing. They are listed first, as the session sees them.
    pending: Vec<String>,
    rest: Result<Option<Cursor>>,
}

impl Listing {
    pub async fn open(client: &Client, path: Path, pending: Vec<(String, FileInfo)>) -> Result<Self> {
        let page = list(client, &path, None).await?;
        let names = pending.iter().map(|(name, _)| name.clone()).collect();
        let mut listing = Self { path, entries: pending.into(), pending: names, rest: Ok(None) };
        listing.add(page);
        Ok(listing)
    }

    /// Returns the next entries, and none at the end.
    pub async fn read(&mut self, client: &Client) -> Result<Vec<(String, FileInfo)>> {
        while self.entries.is_empty() {
            let rest = self.rest.as_mut().map_err(|failure| failure.clone())?;
            let Some(cursor) = rest.take() else { break };
            match list(client, &self.path, Some(cursor)).await {
                Ok(page) => self.add(page),
                Err(failure) => self.rest = Err(failure),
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

    fn add(&mut self, page: Page) {
        self.entries.extend(page.entries.into_iter().filter(|(name, _)| !self.pending.contains(name)));
        self.rest = Ok(page.next);
    }
}

async fn list(client: &Client, path: &Path, cursor: Option<Cursor>) -> Result<Page> {
    client.run(Operation("List", Method::GET), path, move |store, path| store.list(path, cursor)).await
}
