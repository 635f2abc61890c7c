//! What lists add to their files: the names of the authors, and the numbers of comments. Each takes at most one
//! read for a whole page.

use std::collections::{BTreeMap, BTreeSet};

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::tree::EntryRecord;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::feed::{Item, Page};
use onggi_services::drive::shares::PlacedEntry;
use serde::Serialize;
use utoipa::ToSchema;

use crate::entry_json::EntryJson;
use crate::error::Result;
use crate::request;
use crate::router::DriveApi;

/// The names of some users. Deleted users have none.
pub struct Authors(BTreeMap<UserId, String>);

/// The authors and the comment counts of a page of entries from one drive.
pub struct Annotations {
    authors: Authors,
    comments: BTreeMap<EntryId, u64>,
}

/// An entry of a list that spans your drive, your spaces and what is shared with you.
#[derive(Serialize, ToSchema)]
pub struct PlacedEntryJson {
    /// The `root` parameter for other operations. `null` for your own drive.
    root: Option<String>,
    /// The title of the space, or the name of the shared folder or file. `null` for your own drive.
    place: Option<String>,
    entry: EntryJson,
}

/// Returns who wrote the current revision, if the entry is a file.
pub fn author_of(record: &EntryRecord) -> Option<UserId> {
    record.file().map(|file| file.head.author.user)
}

impl Authors {
    /// Reads nothing if the actor and the owner of the drive are the only users.
    pub async fn read(api: &DriveApi, actor: &Actor, users: BTreeSet<UserId>) -> Result<Self> {
        let known: BTreeMap<UserId, String> =
            users.iter().filter_map(|user| Some((*user, actor.name_of(*user)?.to_owned()))).collect();
        if known.len() == users.len() {
            return Ok(Self(known));
        }
        Ok(Self(api.shares().names(users).await?))
    }

    pub fn name(&self, user: UserId) -> Option<&str> {
        self.0.get(&user).map(String::as_str)
    }

    /// Returns an entry with the name of its author, who must be among these users.
    pub fn entry_json(&self, actor: &Actor, entry: &Entry, comments: u64) -> EntryJson {
        let mut json = EntryJson::new(actor, entry);
        if let (EntryJson::File(file), Some(author)) = (&mut json, author_of(&entry.record)) {
            match self.name(author) {
                Some(name) => name.clone_into(&mut file.author),
                None => file.author_deleted = Some(true),
            }
            file.comments = (comments > 0).then_some(comments);
        }
        json
    }

    pub fn placed_json(&self, placed: PlacedEntry) -> PlacedEntryJson {
        let entry = self.entry_json(&placed.actor, &placed.entry, placed.comments);
        PlacedEntryJson { root: request::root_of(&placed.actor), place: placed.place, entry }
    }
}

impl Annotations {
    pub async fn read(api: &DriveApi, actor: &Actor, entries: Vec<&Entry>) -> Result<Self> {
        let mut users = BTreeSet::new();
        let mut files = BTreeSet::new();
        for entry in entries {
            if let Some(author) = author_of(&entry.record) {
                users.insert(author);
                files.insert(entry.record.id);
            }
        }
        let authors = Authors::read(api, actor, users).await?;
        let comments = api.services().comments().counts(actor, files).await?;
        Ok(Self { authors, comments })
    }

    pub fn entry_json(&self, actor: &Actor, entry: &Entry) -> EntryJson {
        self.authors.entry_json(actor, entry, self.comments.get(&entry.record.id).copied().unwrap_or(0))
    }
}

/// Returns entries with their authors and comment counts.
pub async fn annotate_entries(api: &DriveApi, actor: &Actor, entries: &[Entry]) -> Result<Vec<EntryJson>> {
    let all: Vec<&Entry> = entries.iter().collect();
    let annotations = Annotations::read(api, actor, all).await?;
    Ok(entries.iter().map(|entry| annotations.entry_json(actor, entry)).collect())
}

/// Like `annotate_entries`, for a page of the feed, which comes with its comment counts.
pub async fn annotate_page(api: &DriveApi, actor: &Actor, page: &Page) -> Result<Vec<EntryJson>> {
    let mut users = BTreeSet::new();
    for item in &page.items {
        if let Item::Entry(entry) = item {
            users.extend(author_of(&entry.record));
        }
    }
    let annotations = Annotations { authors: Authors::read(api, actor, users).await?, comments: page.comments.clone() };
    let json = |item: &Item| match item {
        Item::Entry(entry) => annotations.entry_json(actor, entry),
        Item::Removed { .. } => EntryJson::from_item(actor, item),
    };
    Ok(page.items.iter().map(json).collect())
}
