//! The activity feed of a folder, and stars, which both help people find files again. This module decides who may see
//! past activity, and defines the property in which a star is stored.

use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::dav::{self, DavProperty, DavRecord};
use onggi_cluster::metadata::tree::query::{Action, Activity, ActivityEvent, TreeEvent};

use crate::drive::DriveService;
use crate::drive::actor::Actor;
use crate::drive::entries::Entry;
use crate::drive::feed::Item;
use crate::{Error, RESOLVE_ATTEMPTS_MAX, Result};

/// A star is the WebDAV property that Nextcloud's clients call a favourite.
pub const STAR: (&str, &str) = ("http://owncloud.org/ns", "favorite");

/// The latest event of an entry.
pub struct ActivityItem {
    pub action: Action,
    pub time_ms: u64,
    pub author: Option<tree::Author>,
    pub item: Item,
}

pub struct ActivityPage {
    /// The position that the previous page returned. `None` begins with the newest event.
    pub before: Option<u64>,
    pub files_only: bool,
    pub limit: usize,
}

impl DriveService {
    /// Returns a page of a folder's activity, newest first, and the `before` value for the next page. As with
    /// revisions, viewers have no access.
    pub async fn activity(
        &self,
        actor: &Actor,
        at: At,
        page: ActivityPage,
    ) -> Result<(Vec<ActivityItem>, Option<u64>)> {
        let ActivityPage { before, files_only, limit } = page;
        let found = self.read_within(actor, move |view, scope| {
            if !scope.can_edit() {
                return Ok(Err(Refusal::RoleForbids));
            }
            let Some(top) = scope.find(view, &at)? else { return Ok(Err(Refusal::NoSuchEntry)) };
            let Some(folder) = top.record.folder() else { return Ok(Err(Refusal::NotAFolder)) };
            let before = before.unwrap_or(folder.subtree_seq + 1);
            let activity_query = Activity { folder: top.record.id, before, files_only, limit };
            let (found, next) = tree::query::activity(view, scope.tree, activity_query)?;
            let to_item = |ActivityEvent { action, time_ms, by: author, event }| {
                let item = match event {
                    TreeEvent::Changed { path, entry } => Item::Entry(Entry { path, record: entry }),
                    TreeEvent::Removed { path, entry, was_folder, .. } => Item::Removed { path, entry, was_folder },
                };
                ActivityItem { action, time_ms, author, item: scope.visible_item(item) }
            };
            Ok(Ok((found.into_iter().map(to_item).collect(), next)))
        });
        found.await?.map_err(Error::Refused)
    }

    pub async fn star(&self, actor: &Actor, at: At, is_starred: bool) -> Result<()> {
        if actor.member.is_some() {
            return Err(Error::Refused(Refusal::RoleForbids));
        }
        let entry = self.entry(actor, at).await?.record.id;
        for _ in 0..RESOLVE_ATTEMPTS_MAX {
            let mut record = self.dav(actor, entry).await?;
            if has_star(&record) == is_starred {
                return Ok(());
            }
            let namespace = STAR.0.to_owned();
            let name = STAR.1.to_owned();
            record.properties.retain(|property| !is_star(property));
            record.properties.extend(is_starred.then(|| DavProperty { namespace, name, content: "1".to_owned() }));
            if self.set_dav(actor, entry, record).await? {
                return Ok(());
            }
        }
        Err(Error::Vanished)
    }

    /// Returns a page of the starred entries that are not in the trash, and the `from` value for the next page.
    pub async fn starred(&self, actor: &Actor, from: EntryId, limit: usize) -> Result<(Vec<Entry>, Option<EntryId>)> {
        self.read(actor, move |view, space| {
            let (starred, next) = dav::entries_with(view, space, from, limit, has_star)?;
            let mut entries = Vec::with_capacity(starred.len());
            for entry in starred {
                entries.extend(tree::query::find(view, space, &At::Entry(entry))?.map(Entry::from));
            }
            Ok((entries, next))
        })
        .await
    }
}

fn is_star(property: &DavProperty) -> bool {
    (property.namespace.as_str(), property.name.as_str()) == STAR
}

pub fn has_star(record: &DavRecord) -> bool {
    record.properties.iter().any(|property| is_star(property) && ["1", "true"].contains(&property.content.trim()))
}
