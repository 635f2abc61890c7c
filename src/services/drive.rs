//! The drive service manages a user's tree of files and folders, with one method per operation for all protocols. It
//! finds or creates the user's tree, and orders the steps of every operation. The cluster's `apply` changes the tree,
//! and the drive API implements the protocols.
//!
//! Invariant: nobody reaches another user's tree, because the caller's identity determines the tree, not the request.
//! Members of a shared folder have access only through `read_within` and `change`, which check their membership, their
//! team and the folder. The WebDAV records are the exception (`dav`).

pub mod activity;
pub mod actor;
pub mod attributes;
pub mod chunks;
pub mod comments;
pub mod concatenation;
pub mod content_hash;
pub mod contents;
pub mod copy;
pub mod dav;
pub(crate) mod departure;
pub(crate) mod drive_bucket;
mod edits;
pub mod entries;
pub mod feed;
pub mod intact;
pub mod links;
pub mod new_file;
pub mod parts_upload;
pub mod revisions;
pub mod rewind;
mod sandbox;
pub mod saving;
pub mod search;
pub mod session;
pub mod session_details;
pub mod shares;
pub mod slots;
pub(crate) mod spaces;
pub mod thumbnails;
pub mod transfer;
pub mod whole_folder;

pub use onggi_formats::drive_name as name;

use std::sync::Arc;

use actor::Actor;
use onggi_cluster::DataClient;
use onggi_cluster::id::{BucketId, EntryId, OwnerKey};
use onggi_cluster::losses::Losses;
use onggi_cluster::metadata::bucket;
use onggi_cluster::metadata::key::{BucketSpace, TreeSpace};
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_cluster::metadata::names::{drive_bucket_names, new_drive_bucket_names};
use onggi_cluster::metadata::outcome::{EntryChanged, Outcome, Refusal};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::secret_box::SecretBox;
use onggi_cluster::metadata::tree::command::{At, Below, PathOrigin, TreeChange};
use onggi_cluster::metadata::view::MetadataView;
use whole_folder::FolderPermits;

use super::error::{Error, Result};
use super::metadata_access::MetadataAccess;
use crate::access::principal::Principal;
use crate::accounts::teams::TeamService;
use crate::drive::actor::{Member, TreeScope};
use crate::drive::content_hash::LateHashes;
use crate::drive::feed::ChangeNotifier;
use crate::lost_parts::LostParts;
use crate::objects::content_reader::ContentReader;

/// The service for a user's files and folders. It is cheap to clone.
#[derive(Clone)]
pub struct DriveService {
    metadata: MetadataAccess,
    data: DataClient,
    content: ContentReader,
    losses: Losses,
    lost_parts: LostParts,
    notifier: ChangeNotifier,
    late_hashes: LateHashes,
    folder_permits: FolderPermits,
    thumbnail_box: Arc<SecretBox>,
}

impl DriveService {
    pub(super) fn new(metadata: MetadataAccess, data: DataClient, losses: Losses, master_key: &MasterKeys) -> Self {
        let content = ContentReader::new(metadata.clone(), data.clone());
        let lost_parts = LostParts::new(losses.clone());
        let notifier = ChangeNotifier::default();
        let late_hashes = LateHashes::default();
        let folder_permits = FolderPermits::default();
        let thumbnail_box = Arc::new(SecretBox::new(master_key.derived("onggi thumbnails v1")));
        Self { metadata, data, content, losses, lost_parts, notifier, late_hashes, folder_permits, thumbnail_box }
    }

    /// Reads a consistent snapshot of what the actor can access, which may be in another user's tree.
    async fn read_within<T, Q>(&self, actor: &Actor, query: Q) -> Result<T>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, &TreeScope) -> onggi_cluster::Result<T> + Clone + Send + Sync + 'static,
    {
        let Some(member) = actor.member.clone() else {
            return self.read(actor, move |view, tree| query(view, &TreeScope::whole_tree(tree))).await;
        };
        self.check_team(&member).await?;
        let found = self
            .read_existing(actor, move |view, tree| {
                let scope = TreeScope::for_member(view, tree, &member)?;
                scope.map(|scope| query(view, &scope)).transpose()
            })
            .await?;
        found.flatten().ok_or(Error::Refused(Refusal::NotAMember))
    }

    /// Checks that a member who has access through a team is still in that team. The tree does not know a team's
    /// members, and a request may run for hours, so each of its reads and changes calls this.
    async fn check_team(&self, member: &Member) -> Result<()> {
        let Some(team) = member.team else { return Ok(()) };
        let teams = TeamService::new(self.metadata.clone());
        if Box::pin(teams.has_member(team, member.user)).await? {
            Ok(())
        } else {
            Err(Error::Refused(Refusal::NotAMember))
        }
    }

    /// Reads a consistent snapshot of the actor's own tree, which is created at its first use.
    async fn read<T, Q>(&self, actor: &Actor, query: Q) -> Result<T>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, TreeSpace) -> onggi_cluster::Result<T> + Clone + Send + Sync + 'static,
    {
        if actor.member.is_some() {
            return Err(Error::Refused(Refusal::RoleForbids));
        }
        if let Some(found) = self.read_existing(actor, query.clone()).await? {
            return Ok(found);
        }
        self.create_tree(actor).await?;
        self.read_existing(actor, query).await?.ok_or(Error::Vanished)
    }

    async fn read_existing<T, Q>(&self, actor: &Actor, query: Q) -> Result<Option<T>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, TreeSpace) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        let owner = actor.principal.owner_key();
        let names = bucket_names(&actor.principal);
        self.metadata
            .read_owner(owner, move |view| {
                for name in &names {
                    if let Some(bucket) = bucket::query::bucket(view, owner, name)? {
                        return query(view, space(owner, bucket.id)).map(Some);
                    }
                }
                Ok(None)
            })
            .await
    }

    async fn create_tree(&self, actor: &Actor) -> Result<()> {
        let user = actor.principal.user;
        for name in new_drive_bucket_names(user, &actor.principal.name) {
            match self.metadata.create_tree(user, name).await {
                // An earlier user of the same name has this bucket.
                Err(Error::Refused(Refusal::BucketNameTaken)) => {}
                // A concurrent request created it.
                Err(Error::Refused(Refusal::BucketOwnedByYou)) => return Ok(()),
                result => return result,
            }
        }
        Err(Error::Refused(Refusal::BucketNameTaken))
    }

    async fn change(&self, actor: &Actor, change: TreeChange) -> Result<Outcome> {
        self.change_from(actor, None, change).await
    }

    /// Commits a change whose paths are relative to the folder `top`, wherever that folder is at the time, or to the
    /// root if `top` is `None`.
    async fn change_from(&self, actor: &Actor, top: Option<EntryId>, change: TreeChange) -> Result<Outcome> {
        let bucket = match &actor.member {
            // Membership is checked with the change, because a member who leaves may have no access to read with.
            Some(_) => self.read_existing(actor, |_, tree| Ok(tree.0.bucket)).await?,
            None => Some(self.read(actor, |_, tree| Ok(tree.0.bucket)).await?),
        };
        let bucket = bucket.ok_or(Error::Refused(Refusal::NotAMember))?;
        if let TreeChange::Move { from: At::Path(path), .. } | TreeChange::Copy { from: At::Path(path), .. } = &change {
            actor.audit_path(&path.iter().fold(String::new(), |text, name| format!("{text}/{}", name.name)));
        }
        let author = actor.author();
        let quota_bytes = actor.principal.quota_bytes;
        let origin = match (&actor.member, top) {
            (Some(_), Some(_)) => return Err(Error::Refused(Refusal::RoleForbids)),
            (Some(member), None) => {
                self.check_team(member).await?;
                PathOrigin::Shared { team: member.team, folder: member.folder }
            }
            (None, Some(top)) => PathOrigin::Below(Below { folder: top, seen: None, kept: None }),
            (None, None) => PathOrigin::Root,
        };
        let change = OwnerChange::Tree { origin, bucket, author, quota_bytes, change };
        let outcome =
            self.metadata.commit(&actor.principal.credential_check, actor.principal.owner_key(), change).await?;
        self.notifier.changed(actor.principal.owner_key());
        if let Outcome::EntryChanged(changed) = &outcome {
            actor.audit_path(&changed.path);
        }
        Ok(outcome)
    }

    async fn change_entry(&self, actor: &Actor, change: TreeChange) -> Result<EntryChanged> {
        expect_entry_changed(self.change(actor, change).await?)
    }
}

fn expect_entry_changed(outcome: Outcome) -> Result<EntryChanged> {
    match outcome {
        Outcome::EntryChanged(changed) => Ok(changed),
        outcome => Err(Error::unexpected(outcome)),
    }
}

impl Principal {
    /// Returns the owner key of the user's drive. The method is private, because a bucket may have a different owner
    /// key.
    fn owner_key(&self) -> OwnerKey {
        self.user.owner_key()
    }
}

fn space(owner: OwnerKey, bucket: BucketId) -> TreeSpace {
    TreeSpace(BucketSpace::new(owner, bucket))
}

pub fn bucket_names(principal: &Principal) -> Vec<String> {
    drive_bucket_names(principal.user, &principal.name)
}
