//! The activity feed of a folder, and stars, which both help people find files again. This module decides who may see
//! past activity, and defines the properties in which stars are stored.

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::limits::DAV_PROPERTIES_BYTES;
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

/// The owner's star is the WebDAV property that Nextcloud's clients call a favourite.
pub const STAR: (&str, &str) = ("http://owncloud.org/ns", "favorite");
/// Lists the numbers of the members who have starred an entry, separated by spaces. Clients can neither read nor set a
/// property in this namespace.
const MEMBER_STARS: (&str, &str) = (STAR.0, "onggi-member-stars");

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

    /// Sets or removes the actor's own star. Members of every role have stars.
    pub async fn star(&self, actor: &Actor, at: At, is_starred: bool) -> Result<()> {
        let entry = self.entry(actor, at).await?.record.id;
        let member = actor.member.as_ref().map(|member| member.user);
        for _ in 0..RESOLVE_ATTEMPTS_MAX {
            let mut record = self.dav(actor, entry).await?;
            if has_star_of(member, &record) == is_starred {
                return Ok(());
            }
            match member {
                None => set_property(&mut record, STAR, if is_starred { "1" } else { "" }),
                Some(user) => set_member_star(&mut record, user, is_starred),
            }
            if self.store_dav(actor, entry, record).await? {
                return Ok(());
            }
        }
        Err(Error::Vanished)
    }

    /// Returns a page of the actor's starred entries that are not in the trash, and the `from` value for the next page.
    pub async fn starred(&self, actor: &Actor, from: EntryId, limit: usize) -> Result<(Vec<Entry>, Option<EntryId>)> {
        let member = actor.member.as_ref().map(|member| member.user);
        self.read_within(actor, move |view, scope| {
            let (starred, next) =
                dav::entries_with(view, scope.tree, from, limit, |record| has_star_of(member, record))?;
            let mut entries = Vec::with_capacity(starred.len());
            for entry in starred {
                entries.extend(scope.find(view, &At::Entry(entry))?);
            }
            Ok((entries, next))
        })
        .await
    }
}

fn property<'r>(record: &'r DavRecord, name: (&str, &str)) -> &'r str {
    let found = record.properties.iter().find(|property| is_named(property, name));
    found.map_or("", |property| property.content.trim())
}

/// Replaces a property. Empty content removes it.
fn set_property(record: &mut DavRecord, name: (&str, &str), content: &str) {
    record.properties.retain(|property| !is_named(property, name));
    if !content.is_empty() {
        let (namespace, name) = name;
        record.properties.push(DavProperty { namespace: namespace.into(), name: name.into(), content: content.into() });
    }
}

fn is_named(property: &DavProperty, (namespace, name): (&str, &str)) -> bool {
    property.namespace == namespace && property.name == name
}

fn set_member_star(record: &mut DavRecord, user: UserId, is_starred: bool) {
    let number = user.0.to_string();
    let mut numbers: Vec<&str> = property(record, MEMBER_STARS).split_whitespace().collect();
    numbers.retain(|other| *other != number);
    if is_starred {
        numbers.push(&number);
    }
    let content = numbers.join(" ");
    set_property(record, MEMBER_STARS, &content);
}

/// Rewrites the properties of an entry that goes to another owner, so that both owners keep their own stars.
pub(super) fn keep_stars_personal(properties: &mut Vec<DavProperty>, old_owner: UserId, new_owner: UserId) {
    if old_owner == new_owner {
        return;
    }
    let mut record = DavRecord { step: 0, properties: std::mem::take(properties), locks: Vec::new() };
    let had_star = has_star_of(None, &record);
    let gets_star = has_star_of(Some(new_owner), &record);
    set_property(&mut record, STAR, if gets_star { "1" } else { "" });
    set_member_star(&mut record, new_owner, false);
    set_member_star(&mut record, old_owner, had_star);
    let size = |property: &DavProperty| property.namespace.len() + property.name.len() + property.content.len();
    if record.properties.iter().map(size).sum::<usize>() > DAV_PROPERTIES_BYTES {
        set_member_star(&mut record, old_owner, false);
    }
    *properties = record.properties;
}

/// Returns whether an entry has the star of this member, or of the owner if `member` is `None`.
pub fn has_star_of(member: Option<UserId>, record: &DavRecord) -> bool {
    match member {
        None => ["1", "true"].contains(&property(record, STAR)),
        Some(user) => {
            property(record, MEMBER_STARS).split_whitespace().any(|number| number.parse::<u64>() == Ok(user.0))
        }
    }
}

/// Returns whether the actor has starred an entry.
pub fn has_star(actor: &Actor, record: &DavRecord) -> bool {
    has_star_of(actor.member.as_ref().map(|member| member.user), record)
}
