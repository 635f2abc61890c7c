//! Team spaces in the APIs of Dropbox and Google: which spaces a user has, how a request enters one, and the IDs of
//! their entries. The handlers then treat the actor alike in any drive.
//!
//! Invariant: an ID from one drive never names an entry of another. Every drive numbers its entries by itself, but the
//! clients of these APIs take an ID for unique, so the ID of an entry in a space also names the space.

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::tree::MemberRecord;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::shares::SharedRoot;

use crate::error::Result;
use crate::router::DriveApi;
use crate::text_form;

/// A space of which the user is a member.
pub struct Space {
    pub id: UserId,
    pub title: String,
    pub member: MemberRecord,
    /// The user as an actor in the space.
    pub actor: Actor,
}

/// Returns the spaces of a user, in the order of their ids. `own` is the user in their own drive.
pub async fn list(api: &DriveApi, own: &Actor) -> Result<Vec<Space>> {
    let mut shares = api.shares().shared_with(own, None).await?;
    shares.retain(|shared| shared.root.folder == EntryId::ROOT);
    shares.sort_by_key(|shared| shared.root.owner);
    let mut titles = api.shares().titles(shares.iter().map(|shared| shared.root.owner).collect()).await?;
    let spaces = shares.into_iter().map(|shared| {
        let id = shared.root.owner;
        Space { id, title: titles.remove(&id).unwrap_or(shared.name), member: shared.member, actor: shared.actor }
    });
    Ok(spaces.collect())
}

/// Returns up to `limit` of the user's spaces after the space `after`, and the last of them if more follow.
pub async fn page(
    api: &DriveApi,
    own: &Actor,
    after: Option<UserId>,
    limit: usize,
) -> Result<(Vec<Space>, Option<UserId>)> {
    let mut spaces = list(api, own).await?;
    spaces.retain(|space| after.is_none_or(|after| space.id > after));
    let has_more = spaces.len() > limit;
    spaces.truncate(limit);
    let next = if has_more { spaces.last().map(|last| last.id) } else { None };
    Ok((spaces, next))
}

/// Returns the user as a member of `space`, or unchanged if it is `None`. A space of others is "not found", like one
/// that does not exist.
pub async fn enter(api: &DriveApi, own: Actor, space: Option<UserId>) -> Result<Actor> {
    let Some(owner) = space else { return Ok(own) };
    Ok(api.shares().enter(&own.principal, &own.device, SharedRoot { owner, folder: EntryId::ROOT }).await?)
}

/// Returns the space in which the actor works, or `None` in their own drive.
pub fn space_of(actor: &Actor) -> Option<UserId> {
    (actor.principal.user != actor.user()).then_some(actor.principal.user)
}

/// The ID of an entry, among all drives of one user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileId {
    /// `None` for the user's own drive.
    pub space: Option<UserId>,
    pub entry: EntryId,
}

impl FileId {
    pub fn new(actor: &Actor, entry: EntryId) -> Self {
        Self { space: space_of(actor), entry }
    }

    pub fn parse(text: &str) -> Option<Self> {
        if let Some(entry) = text_form::parse_entry_id(text) {
            return Some(Self { space: None, entry });
        }
        let SharedRoot { owner, folder } = text_form::parse_shared_root(text.strip_prefix("id:")?)?;
        Some(Self { space: Some(owner), entry: folder })
    }

    /// Formats the ID like `id:00000000000000ff`, or `id:7-00000000000000ff` in a space.
    pub fn text(self) -> String {
        match self.space {
            Some(owner) => format!("id:{}", text_form::shared_root(SharedRoot { owner, folder: self.entry })),
            None => text_form::entry_id(self.entry),
        }
    }

    /// Returns the entry if it is in the actor's drive.
    pub fn entry_in(self, actor: &Actor) -> Option<EntryId> {
        (self.space == space_of(actor)).then_some(self.entry)
    }
}

#[cfg(test)]
mod tests {
    use onggi_cluster::id::{EntryId, UserId};

    use crate::compat::spaces::FileId;

    #[test]
    fn an_id_names_its_space() {
        for (space, text) in [(None, "id:00000000000000ff"), (Some(UserId(7)), "id:7-00000000000000ff")] {
            let id = FileId { space, entry: EntryId(255) };
            assert_eq!((id.text().as_str(), FileId::parse(text)), (text, Some(id)));
        }
        for bad in ["", "id:", "id:7-", "id:7-ff", "7-00000000000000ff", "id:-00000000000000ff"] {
            assert_eq!(FileId::parse(bad), None, "{bad}");
        }
    }
}
