//! What only WebDAV asks of a tree: a move with a condition, the chunks of an upload, what is shared of it.

use std::collections::HashSet;
use std::ops::ControlFlow;

use onggi_cluster::id::{EntryId, UploadId, UserId};
use onggi_cluster::metadata::key::{self, BucketKey, Key, TreeKey};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::tree::command::{At, Below, SeenEntry, TreeChange};
use onggi_cluster::metadata::tree::{self, TreePath};
use onggi_cluster::metadata::upload;
use onggi_cluster::metadata::view::KeyRange;

use super::actor::Actor;
use super::entries::Entry;
use super::{DriveService, changed};
use crate::services::error::Result;

/// Of a drive with more links or members, not all entries are marked.
const LINKS_MAX: usize = 10_000;
/// Records of parts hold small contents themselves, so not all are read at once.
const PARTS_PAGE: usize = 256;

impl DriveService {
    /// Returns `StaleRevision` if the entry itself has changed since it was `seen`. Changes below a folder do not count.
    pub async fn move_unchanged(&self, actor: &Actor, seen: &Entry, to: TreePath) -> Result<Entry> {
        let bucket = self.read(actor, |_, tree| Ok(tree.0.bucket)).await?;
        let (entry, changed_seq) = (seen.record.id, seen.record.changed_seq);
        let change = OwnerChange::TreeBelow {
            below: Below { folder: EntryId::ROOT, seen: Some(SeenEntry { entry, changed_seq }), kept: None },
            bucket,
            author: actor.author(),
            quota_bytes: actor.principal.quota_bytes,
            change: TreeChange::Move { from: At::Entry(entry), to, rename: None },
        };
        let moved = changed(self.metadata.commit(actor.principal.owner_key(), change).await?)?;
        self.notifier.changed(actor.principal.owner_key());
        actor.notes(&moved.path);
        Ok(moved.into())
    }

    /// Returns the sizes of the parts that a session has stored, in order.
    pub async fn part_sizes(&self, actor: &Actor, session: UploadId) -> Result<Vec<u64>> {
        self.read(actor, move |view, tree| {
            let (mut sizes, mut after) = (Vec::new(), 0);
            loop {
                let parts = upload::query::parts(view, tree.0.owner, tree.0.bucket, session, after, PARTS_PAGE)?;
                let Some(last) = parts.last() else { return Ok(sizes) };
                after = last.number;
                sizes.extend(parts.iter().map(|part| part.bytes));
            }
        })
        .await
    }

    /// Returns the first members of all folders and files, also of those in the trash.
    pub async fn all_members(&self, actor: &Actor) -> Result<Vec<(EntryId, UserId)>> {
        self.read(actor, |view, tree| {
            let range = KeyRange { from: tree.members_of(EntryId(0)).from, to: tree.members_of(EntryId(u64::MAX)).to };
            let mut members = Vec::new();
            view.scan(range.bounds(), &mut |key, _| {
                if let Ok(Key::Bucket(_, BucketKey::Tree(TreeKey::Member { folder, user }))) = key::parse(key) {
                    members.push((folder, user));
                }
                if members.len() < LINKS_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            Ok(members)
        })
        .await
    }

    pub async fn entries_with_links(&self, actor: &Actor) -> Result<HashSet<EntryId>> {
        let links = self.read(actor, |view, tree| tree::query::links(view, tree, None, LINKS_MAX)).await?;
        Ok(links.into_iter().map(|link| link.entry).collect())
    }
}
