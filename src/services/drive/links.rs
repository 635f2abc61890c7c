//! Records of a tree's share links. `shares` handles the access through them.

use std::cmp::Reverse;

use onggi_cluster::id::{EntryId, LinkId, UserId};
use onggi_cluster::metadata::key::TreeSpace;
use onggi_cluster::metadata::outcome::{Outcome, Refusal};
use onggi_cluster::metadata::tree::command::{At, LinkUpdate, TreeChange};
use onggi_cluster::metadata::tree::query::SharedFolder;
use onggi_cluster::metadata::tree::{self, LinkRecord, MemberRecord, MemberRole, TreePath};
use onggi_cluster::metadata::view::MetadataView;

use crate::drive::actor::Actor;
use crate::drive::entries::Entry;
use crate::drive::{DriveService, name};
use crate::error::{Error, Result};

/// The number of links per scan.
const SCAN: usize = 1000;

/// A link, and the entry that it leads to.
#[derive(Clone, Debug)]
pub struct LinkWithEntry {
    pub link: LinkRecord,
    /// `None` if the entry was deleted or is in the trash.
    pub entry: Option<Entry>,
}

pub struct LinkPage {
    pub links: Vec<LinkWithEntry>,
    /// Last link of this page, if there are more pages.
    pub next: Option<LinkId>,
}

impl DriveService {
    pub(crate) async fn create_link(&self, actor: &Actor, link: LinkRecord) -> Result<()> {
        self.change_link(actor, TreeChange::CreateLink { link }).await
    }

    pub(crate) async fn update_link(&self, actor: &Actor, link: LinkId, update: LinkUpdate) -> Result<()> {
        self.change_link(actor, TreeChange::UpdateLink { link, update }).await
    }

    pub(crate) async fn remove_link(&self, actor: &Actor, link: LinkId) -> Result<()> {
        self.change_link(actor, TreeChange::RemoveLink { link }).await
    }

    /// Counts one download through a link. Fails with `LinkExpired` if no downloads are left.
    pub(crate) async fn count_download(&self, actor: &Actor, link: LinkId) -> Result<()> {
        self.change_link(actor, TreeChange::CountDownload { link }).await
    }

    async fn change_link(&self, actor: &Actor, change: TreeChange) -> Result<()> {
        match self.change(actor, change).await? {
            Outcome::Done => Ok(()),
            outcome => Err(Error::unexpected(outcome)),
        }
    }

    pub(crate) async fn link(&self, actor: &Actor, link: LinkId) -> Result<Option<LinkWithEntry>> {
        self.read(actor, move |view, tree| {
            let found = tree::query::link(view, tree, link)?;
            found.map(|link| with_entry(view, tree, link)).transpose()
        })
        .await
    }

    /// Returns a page of links in the order of their ids. If `entry_filter` is set, returns only the links to that entry.
    pub(crate) async fn links(
        &self,
        actor: &Actor,
        entry_filter: Option<EntryId>,
        after: Option<LinkId>,
        limit: usize,
    ) -> Result<LinkPage> {
        self.read(actor, move |view, tree| {
            let mut links = Vec::new();
            let mut after = after;
            loop {
                let scanned = tree::query::links(view, tree, after, SCAN)?;
                let is_last = scanned.len() < SCAN;
                for link in scanned {
                    if links.len() == limit {
                        return Ok(LinkPage { links, next: after });
                    }
                    after = Some(link.link);
                    if entry_filter.is_none_or(|entry| entry == link.entry) {
                        links.push(with_entry(view, tree, link)?);
                    }
                }
                if is_last {
                    return Ok(LinkPage { links, next: None });
                }
            }
        })
        .await
    }

    /// Returns the entry at `path` below `top`, even if `top` was moved.
    pub(crate) async fn entry_below(&self, actor: &Actor, top: EntryId, path: TreePath) -> Result<Entry> {
        let found = self
            .read(actor, move |view, tree| {
                let Some(top) = tree::query::find(view, tree, &At::Entry(top))? else { return Ok(None) };
                tree::query::find_below(view, tree, top, &path)
            })
            .await?;
        found.map(Entry::from).ok_or(Error::Refused(Refusal::NoSuchEntry))
    }

    /// Returns the path from the root for `path` below `top`, whether an entry exists there or not.
    pub(crate) async fn path_below(&self, actor: &Actor, top: EntryId, path: TreePath) -> Result<TreePath> {
        let top = self.entry(actor, At::Entry(top)).await?;
        Ok([name::tree_path(&top.path)?, path].concat())
    }
}

fn with_entry(view: &dyn MetadataView, tree: TreeSpace, link: LinkRecord) -> onggi_cluster::Result<LinkWithEntry> {
    let entry = tree::query::find(view, tree, &At::Entry(link.entry))?.map(Entry::from);
    Ok(LinkWithEntry { link, entry })
}

// Records of the members of shared folders. `shares` handles how they find the folders.

/// The state of a user's membership in a shared folder that they were notified of.
pub(crate) enum Membership {
    /// The user is not a member.
    NotAMember,
    /// The folder is in the trash, and may be restored.
    Trashed,
    Active {
        name: String,
        member: MemberRecord,
        /// The team that holds the member record. `None` if the user holds it.
        team: Option<UserId>,
        /// The shared folder or file, with its path for members.
        top: Box<Entry>,
    },
}

impl DriveService {
    pub(crate) async fn set_member(
        &self,
        actor: &Actor,
        folder: EntryId,
        user: UserId,
        role: MemberRole,
    ) -> Result<()> {
        self.change_member(actor, TreeChange::SetMember { folder, user, role }).await
    }

    pub(crate) async fn remove_member(&self, actor: &Actor, folder: EntryId, user: UserId) -> Result<()> {
        self.change_member(actor, TreeChange::RemoveMember { folder, user }).await
    }

    async fn change_member(&self, actor: &Actor, change: TreeChange) -> Result<()> {
        match self.change(actor, change).await? {
            Outcome::Done => Ok(()),
            outcome => Err(Error::unexpected(outcome)),
        }
    }

    pub(crate) async fn members(&self, actor: &Actor, folder: EntryId) -> Result<Vec<(UserId, MemberRecord)>> {
        self.read(actor, move |view, tree| tree::query::members(view, tree, folder)).await
    }

    /// Returns the members of each entry, in one read. A missing entry has none.
    pub(crate) async fn members_of_each(&self, actor: &Actor, entries: Vec<At>) -> Result<Vec<Vec<UserId>>> {
        self.read(actor, move |view, tree| {
            let mut members_per_entry = Vec::with_capacity(entries.len());
            for at in &entries {
                let members = match tree::query::find(view, tree, at)? {
                    Some(found) => tree::query::members(view, tree, found.record.id)?,
                    None => Vec::new(),
                };
                members_per_entry.push(members.into_iter().map(|(user, _)| user).collect::<Vec<UserId>>());
            }
            Ok(members_per_entry)
        })
        .await
    }

    /// Returns the membership of the actor in the folder that they access.
    pub(crate) async fn membership(&self, actor: &Actor) -> Result<Membership> {
        self.best_membership(actor, actor.member.iter().filter_map(|member| member.team).collect()).await
    }

    /// Returns the membership with the highest role among the actor's own record and the records of `teams`. Among
    /// equal roles, the first wins.
    pub(crate) async fn best_membership(&self, actor: &Actor, teams: Vec<UserId>) -> Result<Membership> {
        let member = actor.member.clone().ok_or(Error::Refused(Refusal::NotAMember))?;
        let found = self
            .read_existing(actor, move |view, tree| {
                let mut roles: Vec<(UserId, MemberRole)> = Vec::new();
                for grantee in std::iter::once(&member.user).chain(&teams) {
                    let record = tree::query::member(view, tree, member.folder, *grantee)?;
                    roles.extend(record.map(|record| (*grantee, record.role)));
                }
                let Some((grantee, _)) = roles.into_iter().min_by_key(|(_, role)| Reverse(role_rank(*role))) else {
                    return Ok(Membership::NotAMember);
                };
                let team = (grantee != member.user).then_some(grantee);
                let Some(folder) = SharedFolder::open(view, tree, member.folder, grantee)? else {
                    return Ok(Membership::Trashed);
                };
                let Some(top) = folder.find(view, &At::Entry(member.folder))? else { return Ok(Membership::Trashed) };
                let top = Box::new(Entry { path: folder.member_path(&top.path()), record: top.record });
                Ok(Membership::Active { name: folder.name().to_owned(), member: folder.member(), team, top })
            })
            .await?;
        Ok(found.unwrap_or(Membership::NotAMember))
    }
}

/// Returns a role's rank. A role may do everything that a role with a lower rank may.
pub(super) fn role_rank(role: MemberRole) -> u8 {
    match role {
        MemberRole::Viewer => 0,
        MemberRole::Editor => 1,
        MemberRole::Manager => 2,
    }
}
