//! One side of a transfer: the source's or the target's tree, as one attempt reads and changes it.
//!
//! Invariant: it never creates a tree, which would keep a user from being deleted.

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::account::UserRecord;
use onggi_cluster::metadata::key::TreeSpace;
use onggi_cluster::metadata::outcome::{Outcome, Refusal};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::transfer::{self, TransferChange};
use onggi_cluster::metadata::tree::command::{At, PathOrigin, TreeChange};
use onggi_cluster::metadata::tree::transfer::{TransferRun, TransferStep, names_below};
use onggi_cluster::metadata::tree::{self, LinkRecord, Totals};
use onggi_cluster::metadata::view::MetadataView;

use crate::CredentialCheck;
use crate::drive::DriveService;
use crate::drive::actor::Actor;
use crate::drive::copy::drop_hidden_copy;
use crate::drive::feed::tree_version;
use crate::drive::transfer::actor_of;
use crate::error::{Error, Result};

/// The number of links per read.
const PAGE: usize = 1_000;
/// The most links that a folder may have, because they are all transferred in one command.
const LINKS_MAX: usize = 5_000;

pub(in crate::drive) struct TransferSide {
    pub drive: DriveService,
    pub actor: Actor,
    pub is_enabled: bool,
    pub tree: TreeSpace,
    /// When the drive was created.
    pub created_ms: u64,
    run: TransferRun,
}

impl TransferSide {
    /// Opens a user's tree. Returns `None` if the user or the drive was deleted.
    pub async fn open(drive: &DriveService, user: Option<UserRecord>, run: TransferRun) -> Result<Option<Self>> {
        let Some(user) = user else { return Ok(None) };
        let is_enabled = user.enabled;
        Self::open_as(drive, actor_of(user), is_enabled, run).await
    }

    async fn open_as(drive: &DriveService, actor: Actor, is_enabled: bool, run: TransferRun) -> Result<Option<Self>> {
        let found = drive.read_existing(&actor, |view, tree| {
            Ok(tree::query::tree(view, tree.0.owner, tree.0.bucket)?.map(|record| (tree, record.created_ms)))
        });
        let found = found.await?.flatten();
        Ok(found.map(|(tree, created_ms)| Self { drive: drive.clone(), actor, is_enabled, tree, created_ms, run }))
    }

    /// Opens the tree of an actor whose role the caller has checked. The steps are made in the owner's name, while the
    /// actor's credentials are valid.
    pub async fn for_request(drive: &DriveService, actor: &Actor, run: TransferRun) -> Result<Self> {
        let actor = Actor::new(actor.principal.clone(), actor.device.clone());
        let side = Self::open_as(drive, actor, true, run).await?;
        side.ok_or(Error::Refused(Refusal::NoSuchEntry))
    }

    /// Lets the side clean up after a request whose credentials were revoked.
    pub fn stop_checking_credentials(&mut self) {
        self.actor.principal.credential_check = CredentialCheck::none();
    }

    pub fn user(&self) -> UserId {
        self.actor.principal.user
    }

    pub async fn read<T, Q>(&self, query: Q) -> Result<T>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, TreeSpace) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        let tree = self.tree;
        self.drive.metadata.read_owner(tree.0.owner, move |view| query(view, tree)).await
    }

    pub async fn step(&self, step: TransferStep) -> Result<Outcome> {
        let is_visible = matches!(step, TransferStep::Arrive { .. } | TransferStep::Leave { .. });
        let outcome = self.change(TreeChange::Transfer { run: self.run, step }).await?;
        if is_visible {
            self.drive.notifier.changed(self.tree.0.owner);
        }
        Ok(outcome)
    }

    /// Commits a step that begins a hidden copy, and returns the copy's id.
    pub async fn begin(&self, step: TransferStep) -> Result<EntryId> {
        match self.step(step).await? {
            Outcome::CopyBegun { copy } => Ok(copy),
            outcome => Err(Error::unexpected(outcome)),
        }
    }

    pub async fn change(&self, change: TreeChange) -> Result<Outcome> {
        let bucket = self.tree.0.bucket;
        let author = self.actor.author();
        let quota_bytes = self.actor.principal.quota_bytes;
        let change = OwnerChange::Tree { origin: PathOrigin::Root, bucket, author, quota_bytes, change };
        self.drive.metadata.commit(&self.actor.principal.credential_check, self.tree.0.owner, change).await
    }

    pub async fn drop_copy(&self, copy: EntryId) -> Result<()> {
        drop_hidden_copy(copy, |step| self.change(step)).await
    }

    /// Returns the seq of the tree, and the contents of a folder at that moment.
    pub async fn contents(&self, folder: EntryId) -> Result<(u64, Totals)> {
        let found = self.read(move |view, tree| {
            let found = tree::query::find(view, tree, &At::Entry(folder))?;
            Ok((tree_version(view, tree)?, found.and_then(|found| found.record.folder().map(|folder| folder.totals))))
        });
        let (seq, totals) = found.await?;
        Ok((seq, totals.ok_or(Error::Refused(Refusal::NoSuchEntry))?))
    }

    /// Returns whether this transfer has sealed a folder here.
    pub async fn is_sealed(&self) -> Result<bool> {
        let record = self.read(|view, tree| tree::query::tree(view, tree.0.owner, tree.0.bucket)).await?;
        let departure = record.ok_or(Error::Refused(Refusal::NoSuchBucket))?.departure;
        Ok(departure.is_some_and(|departure| departure.is_sealed && departure.run.transfer == self.run.transfer))
    }

    /// Returns whether a copy was linked into this tree. Linking is the only way in which a copy gets a place record.
    pub async fn has_linked(&self, copy: EntryId) -> Result<bool> {
        Ok(self.read(move |view, tree| tree::query::find_anywhere(view, tree, copy)).await?.is_some())
    }

    /// Forwards to this drive those of its links whose tokens still resolve to the deleted drive of `deleted_user`.
    pub async fn inherit_links(&self, deleted_user: UserId) -> Result<()> {
        let metadata = &self.drive.metadata;
        let mut after = None;
        loop {
            let page = self.read(move |view, tree| tree::query::links(view, tree, after, PAGE)).await?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.link);
            let links = metadata.read_system(move |view| {
                let mut links = Vec::new();
                for link in &page {
                    if transfer::link_holder(view, link.link)?.unwrap_or(link.created_by.user) == deleted_user {
                        links.push(link.link);
                    }
                }
                Ok(links)
            });
            let links = links.await?;
            if !links.is_empty() {
                let forward = TransferChange::ForwardLinks { from: deleted_user, to: self.user(), links };
                metadata.commit_system(SystemChange::Transfer(forward)).await?;
            }
        }
    }

    /// Returns the links to a folder and to what is in it, each with the names that lead to its entry.
    pub async fn links(&self, folder: EntryId) -> Result<Vec<(Vec<String>, LinkRecord)>> {
        let mut links = Vec::new();
        let mut after = None;
        loop {
            let page = self.read(move |view, tree| {
                let mut inside = Vec::new();
                let mut last = None;
                for link in tree::query::links(view, tree, after, PAGE)? {
                    last = Some(link.link);
                    inside.extend(names_below(view, tree, folder, link.entry)?.map(|names| (names, link)));
                }
                Ok((inside, last))
            });
            let (inside, last) = page.await?;
            links.extend(inside);
            if links.len() > LINKS_MAX {
                return Err(Error::Refused(Refusal::TooManyEntries { limit: LINKS_MAX as u64 }));
            }
            if last.is_none() {
                return Ok(links);
            }
            after = last;
        }
    }
}
