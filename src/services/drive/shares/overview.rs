//! Lists that span a person's own drive, their spaces and what is shared with them: recent files, stars and mentions
//! (docs/files/sharing.md).
//!
//! Invariant: an entry is returned only if the person can see it in the snapshot from which it is read.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::key::TreeSpace;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::comments::{self, CommentRecord, Mention};
use onggi_cluster::metadata::tree::query::{Activity, TreeEvent};
use onggi_cluster::metadata::tree::{dav, query};
use onggi_cluster::metadata::view::MetadataView;

use super::{Result, ShareService};
use crate::Error;
use crate::accounts::user_name;
use crate::drive::activity::has_star_of;
use crate::drive::actor::{Actor, Member, TreeScope};
use crate::drive::comments::mention_text;
use crate::drive::entries::Entry;

/// The most drives that are read concurrently, and for one page of stars.
const READS_MAX: usize = 32;
const PAGE_STARS: usize = 200;
/// The most pages of a drive's feed that are searched for the recent files of one place.
const RECENT_PAGES_MAX: usize = 5;

/// An entry, with the place in which a person sees it.
pub struct PlacedEntry {
    /// The person in that place.
    pub actor: Actor,
    /// The title of the space, or the name of the shared folder or file. `None` for the person's own drive.
    pub place: Option<String>,
    pub entry: Entry,
    pub comments: u64,
}

/// The entry at which a list of stars continues.
#[derive(Clone, Copy, Debug)]
pub struct StarPosition {
    pub owner: UserId,
    pub entry: EntryId,
}

/// The mention after which a list continues.
#[derive(Clone, Copy, Debug)]
pub struct MentionPosition {
    pub owner: UserId,
    pub mention: Mention,
}

pub struct FoundMention {
    pub file: PlacedEntry,
    pub comment: CommentRecord,
}

/// A person's own drive, a space, or a shared folder or file.
struct Place {
    actor: Actor,
    name: Option<String>,
}

/// The places that one owner's drive has for a person. There is at least one, and a whole space comes first.
struct Places(Vec<Place>);

/// An entry as it is seen from the place with this index.
struct Located {
    place: usize,
    entry: Entry,
    comments: u64,
}

impl ShareService {
    /// Returns the files that have changed last, newest first, each with the time of its change.
    pub async fn recent_files(&self, caller: &Actor, limit: usize) -> Result<Vec<(u64, PlacedEntry)>> {
        let places: Vec<Place> = self.places(caller).await?.into_values().flat_map(|places| places.0).collect();
        let mut recent = Vec::new();
        for batch in places.chunks(READS_MAX) {
            let mut reads = Vec::with_capacity(batch.len());
            for place in batch {
                reads.push(self.recent_in(place, limit));
            }
            let pages = try_join_all(reads).await?;
            recent.extend(pages.into_iter().flatten());
            recent.sort_by_key(|(time_ms, _)| Reverse(*time_ms));
            // Shares may lie inside each other.
            let mut seen = BTreeSet::new();
            recent.retain(|(_, file)| seen.insert((file.actor.principal.user, file.entry.record.id)));
            recent.truncate(limit);
        }
        Ok(recent)
    }

    async fn recent_in(&self, place: &Place, limit: usize) -> crate::Result<Vec<(u64, PlacedEntry)>> {
        let top = place.actor.member.as_ref().map_or(EntryId::ROOT, |member| member.folder);
        let read = self.drive.read_within(&place.actor, move |view, scope| {
            let files = recent_below(view, scope, top, limit)?;
            let ids: BTreeSet<EntryId> = files.iter().map(|(_, file)| file.record.id).collect();
            Ok((files, comments::counts(view, scope.tree, &ids)?))
        });
        let (files, counts) = match read.await {
            // The share has just ended.
            Err(Error::Refused(Refusal::NotAMember)) => return Ok(Vec::new()),
            read => read?,
        };
        let placed = |(time_ms, entry): (u64, Entry)| {
            let comments = counts.get(&entry.record.id).copied().unwrap_or(0);
            (time_ms, place.with_entry(entry, comments))
        };
        Ok(files.into_iter().map(placed).collect())
    }

    /// Returns a page of the caller's stars in spaces and shares, and where the next page begins.
    pub async fn starred_in_shares(
        &self,
        caller: &Actor,
        from: Option<StarPosition>,
    ) -> Result<(Vec<PlacedEntry>, Option<StarPosition>)> {
        let user = caller.principal.user;
        let from = from.unwrap_or(StarPosition { owner: UserId(0), entry: EntryId::ROOT });
        let mut drives = self.places(caller).await?.split_off(&from.owner);
        drives.remove(&user);
        let mut starred = Vec::new();
        for (index, (owner, places)) in drives.into_iter().enumerate() {
            let first = if owner == from.owner { from.entry } else { EntryId::ROOT };
            if index == READS_MAX || starred.len() >= PAGE_STARS {
                return Ok((starred, Some(StarPosition { owner, entry: first })));
            }
            let members = places.members();
            let read = self.drive.read_existing(places.any_actor(), move |view, tree| {
                let (ids, next) =
                    dav::entries_with(view, tree, first, PAGE_STARS, |record| has_star_of(Some(user), record))?;
                let mut found = Vec::new();
                for id in ids {
                    found.extend(locate(view, tree, &members, id)?);
                }
                Ok((found, next))
            });
            let (found, next): (Vec<Located>, Option<EntryId>) = read.await?.unwrap_or_default();
            starred.extend(found.into_iter().map(|located| places.placed(located)));
            if let Some(entry) = next {
                return Ok((starred, Some(StarPosition { owner, entry })));
            }
        }
        Ok((starred, None))
    }

    /// Returns a page of the comments that mention the caller and that the caller may read, newest first, and the
    /// position for the next page.
    pub async fn mentions(
        &self,
        caller: &Actor,
        after: Option<MentionPosition>,
        limit: usize,
    ) -> Result<(Vec<FoundMention>, Option<MentionPosition>)> {
        let drives: Vec<Places> = self.places(caller).await?.into_values().collect();
        // Hidden mentions keep their place until the page is cut, because each drive is read only up to a limit.
        let mut rows = Vec::new();
        for batch in drives.chunks(READS_MAX) {
            let mut reads = Vec::with_capacity(batch.len());
            for places in batch {
                reads.push(self.mentions_in(places, after, limit + 1));
            }
            let pages = try_join_all(reads).await?;
            rows.extend(pages.into_iter().flatten());
            rows.sort_by_key(|(at, _)| (Reverse(at.mention.time_ms), at.owner, at.mention.file, at.mention.number));
            rows.truncate(limit + 1);
        }
        let has_more = rows.len() > limit;
        rows.truncate(limit);
        let next = if has_more { rows.last().map(|(at, _)| *at) } else { None };
        Ok((rows.into_iter().filter_map(|(_, found)| found).collect(), next))
    }

    async fn mentions_in(
        &self,
        places: &Places,
        after: Option<MentionPosition>,
        limit: usize,
    ) -> crate::Result<Vec<(MentionPosition, Option<FoundMention>)>> {
        let owner = places.any_actor().principal.user;
        let user = places.any_actor().user();
        let after = after.map(|position| position.in_drive_of(owner));
        let members = places.members();
        let read = self.drive.read_existing(places.any_actor(), move |view, tree| {
            let mut rows = Vec::new();
            for mention in comments::mentions(view, tree, user, after, limit)? {
                let file = locate(view, tree, &members, mention.file)?;
                rows.push((mention, file.zip(comments::comment(view, tree, mention.file, mention.number)?)));
            }
            Ok(rows)
        });
        let name = places.any_actor().user_name();
        let mut rows = Vec::new();
        for (mention, visible) in read.await?.unwrap_or_default() {
            let visible = visible.filter(|(_, comment)| still_mentions(comment, name));
            let found = visible.map(|(file, comment)| FoundMention { file: places.placed(file), comment });
            rows.push((MentionPosition { owner, mention }, found));
        }
        Ok(rows)
    }

    /// Returns the caller's own drive and all that is shared with them, by owner.
    async fn places(&self, caller: &Actor) -> Result<BTreeMap<UserId, Places>> {
        let shares = self.shared_with(caller, None).await?;
        let owners: BTreeSet<UserId> = shares.iter().map(|shared| shared.root.owner).collect();
        let titles = self.titles(owners).await?;
        let own = Place { actor: caller.clone(), name: None };
        let mut drives = BTreeMap::from([(caller.principal.user, Places(vec![own]))]);
        for shared in shares {
            let title = if shared.root.folder == EntryId::ROOT { titles.get(&shared.root.owner) } else { None };
            let place = Place { actor: shared.actor, name: Some(title.cloned().unwrap_or(shared.name)) };
            drives.entry(shared.root.owner).or_insert_with(|| Places(Vec::new())).0.push(place);
        }
        Ok(drives)
    }
}

impl Place {
    fn with_entry(&self, entry: Entry, comments: u64) -> PlacedEntry {
        PlacedEntry { actor: self.actor.clone(), place: self.name.clone(), entry, comments }
    }
}

impl Places {
    fn any_actor(&self) -> &Actor {
        &self.0[0].actor
    }

    fn members(&self) -> Vec<Option<Member>> {
        self.0.iter().map(|place| place.actor.member.clone()).collect()
    }

    fn placed(&self, located: Located) -> PlacedEntry {
        self.0[located.place].with_entry(located.entry, located.comments)
    }
}

impl MentionPosition {
    /// Returns the same position among the mentions of one drive. Mentions of the same time are ordered by owner.
    fn in_drive_of(self, owner: UserId) -> Mention {
        if owner == self.owner {
            return self.mention;
        }
        let bound = if owner < self.owner { u64::MAX } else { 0 };
        Mention { time_ms: self.mention.time_ms, file: EntryId(bound), number: bound }
    }
}

/// Returns false if an edit has removed the mention of which the user was notified.
fn still_mentions(comment: &CommentRecord, user: &str) -> bool {
    comment.edited_ms.is_none()
        || mention_text::mentions(&comment.text, |name| user_name::is_same(name, user))
            .iter()
            .any(|mention| mention.name.is_some())
}

/// Finds an entry through the first of the memberships that shows it. `None` stands for the owner.
fn locate(
    view: &dyn MetadataView,
    tree: TreeSpace,
    members: &[Option<Member>],
    id: EntryId,
) -> onggi_cluster::Result<Option<Located>> {
    let at = At::Entry(id);
    let Some(found) = query::find(view, tree, &at)? else { return Ok(None) };
    for (place, member) in members.iter().enumerate() {
        let scope = match member {
            None => Some(TreeScope::whole_tree(tree)),
            Some(member) if member.folder == id || found.route.contains(member.folder) => {
                TreeScope::for_member(view, tree, member)?
            }
            Some(_) => None,
        };
        if let Some(scope) = scope
            && let Some(entry) = scope.find(view, &at)?
        {
            let comments = comments::counts(view, tree, &BTreeSet::from([id]))?.remove(&id).unwrap_or(0);
            return Ok(Some(Located { place, entry, comments }));
        }
    }
    Ok(None)
}

/// Returns the files in `top` that have changed last, or `top` itself if it is a file.
fn recent_below(
    view: &dyn MetadataView,
    scope: &TreeScope,
    top: EntryId,
    limit: usize,
) -> onggi_cluster::Result<Vec<(u64, Entry)>> {
    let Some(found) = scope.find(view, &At::Entry(top))? else { return Ok(Vec::new()) };
    if let Some(modified_ms) = found.record.file().map(|file| file.head.modified_ms) {
        return Ok(vec![(modified_ms, found)]);
    }
    let mut files = Vec::new();
    let mut next = found.record.folder().map(|folder| folder.subtree_seq + 1);
    for _ in 0..RECENT_PAGES_MAX {
        let Some(before) = next else { break };
        let (events, after) =
            query::activity(view, scope.tree, Activity { folder: top, before, files_only: true, limit })?;
        for change in events {
            if let TreeEvent::Changed { path, entry } = change.event {
                files.push((change.time_ms, Entry { path: scope.visible_path(path), record: entry }));
            }
        }
        next = if files.len() < limit { after } else { None };
    }
    Ok(files)
}
