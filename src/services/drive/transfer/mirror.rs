//! Makes the hidden copy in the target equal to the folder in the source (docs/internals/transfer.md). It finds the
//! differences and stores the bytes again, because trees of different owners share no data.
//!
//! Invariant: after a pass, only what has changed since the pass began can differ.

use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::account;
use onggi_cluster::metadata::account::team::TeamChange;
use onggi_cluster::metadata::key::{OwnerSpace, SystemSpace, TreeSpace};
use onggi_cluster::metadata::limits::MEDIA_TYPE_BYTES;
use onggi_cluster::metadata::object::Content;
use onggi_cluster::metadata::object::command::NewContent;
use onggi_cluster::metadata::outcome::{Outcome, Refusal};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::tree::query::DEPTH_MAX;
use onggi_cluster::metadata::tree::transfer::attachment::{self, Attachment};
use onggi_cluster::metadata::tree::transfer::{ArrivingEntry, TransferStep};
use onggi_cluster::metadata::tree::{
    self, Author, EntryRecord, FirstShare, LinkRecord, PlaceRecord, RevisionOrigin, RevisionReason, RevisionRecord,
    SharedRecord, comments, dav,
};
use onggi_cluster::metadata::view::{MetadataView, record};

use crate::drive::activity::keep_stars_personal;
use crate::drive::name;
use crate::drive::revisions::stored_content;
use crate::drive::transfer::side::TransferSide;
use crate::error::{Error, Result};

/// The number of entries that are copied concurrently, so that small files share a disk sync.
const CONCURRENT_COPIES: usize = 8;
const PAGE: usize = 500;
/// The most attachments in one command. Each has up to 8 KiB.
const ATTACHMENTS_PER_COMMAND: usize = 100;
/// The most revisions that a file may have, because its history is compared in memory.
const REVISIONS_MAX: u64 = 50_000;
/// The most attempts to read a file whose revisions are removed in the meantime.
const READS_MAX: u32 = 3;

/// The name of a single file in its hidden copy.
const SINGLE_FILE: &str = "file";

pub(in crate::drive) struct Mirror {
    pub from: TransferSide,
    pub to: TransferSide,
    /// The folder in the source, or the single file.
    pub folder: EntryId,
    pub copy: EntryId,
    pub revisions: Revisions,
    /// Whether a file that has changed is copied anew, instead of getting the revisions that it lacks.
    pub replaces_changed_files: bool,
}

/// The revisions of a file that are copied.
pub(in crate::drive) enum Revisions {
    All,
    /// Only the current contents, as a new revision by this author, who may not read the history.
    HeadAs(Author),
}

/// A folder in the source, and its copy.
#[derive(Clone, Copy)]
struct Pair {
    source: EntryId,
    copy: EntryId,
    /// Entries that have not changed after this seq are already equal in the source and the copy.
    since: Option<u64>,
}

/// An entry, with its name and revisions.
struct Stored {
    /// Empty for an item of the trash.
    name: String,
    record: EntryRecord,
    /// Oldest first, with the head.
    revisions: Vec<RevisionRecord>,
}

impl Mirror {
    /// Runs one pass over the folder. `since` is the seq at which the last complete pass began. Without it, everything
    /// is compared.
    pub async fn pass(&self, since: Option<u64>) -> Result<()> {
        let mut pending = vec![Pair { source: self.folder, copy: self.copy, since }];
        while let Some(pair) = pending.pop() {
            self.prune(pair).await?;
            let mut after: Option<String> = None;
            loop {
                let page = self
                    .from
                    .read(move |view, tree| tree::query::list_folder(view, tree, pair.source, after.as_deref(), PAGE));
                let mut page = page.await?;
                page.entries.retain(|(_, record)| pair.since.is_none_or(|since| record.last_change() > since));
                let copies = stream::iter(page.entries).map(|(name, record)| self.copy_entry(pair, name, record));
                let subfolders: Vec<Option<Pair>> = copies.buffer_unordered(CONCURRENT_COPIES).try_collect().await?;
                pending.extend(subfolders.into_iter().flatten());
                after = page.next;
                if after.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Removes from the copy of a folder what the source does not have.
    async fn prune(&self, pair: Pair) -> Result<()> {
        let mut after: Option<String> = None;
        loop {
            let page =
                self.to.read(move |view, tree| tree::query::list_folder(view, tree, pair.copy, after.as_deref(), PAGE));
            let page = page.await?;
            let entries = page.entries;
            if entries.is_empty() {
                return Ok(());
            }
            let extra = self.from.read(move |view, tree| {
                let mut extra = Vec::new();
                for (name, record) in &entries {
                    if view.get(&tree.entry(pair.source, name, record.is_folder()))?.is_none() {
                        extra.push(record.id);
                    }
                }
                Ok(extra)
            });
            for entry in extra.await? {
                self.discard(entry).await?;
            }
            after = page.next;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    /// Copies one entry. For a folder, it creates only the folder itself, and returns the pair whose contents are still
    /// to be copied.
    async fn copy_entry(&self, pair: Pair, stored_name: String, record: EntryRecord) -> Result<Option<Pair>> {
        let destination = ArrivingEntry {
            parent: pair.copy,
            name: name::normalize_part(&stored_name),
            created_ms: record.created_ms,
        };
        if record.is_folder() {
            // A folder that was moved here may have taken the name of another one.
            let since = pair.since.filter(|since| record.changed_seq <= *since);
            return Box::pin(self.copy_subfolder(destination, record.id, since)).await.map(Some);
        }
        self.copy_file_with_retries(&destination, record.id).await.map(|()| None)
    }

    /// Runs one pass over a source that is a single file. The file becomes the only entry of the copy.
    pub async fn copy_single_file(&self) -> Result<()> {
        let file = self.folder;
        let found = self.from.read(move |view, tree| tree::query::find_anywhere(view, tree, file)).await?;
        let (source, _) = found.ok_or(Error::Refused(Refusal::NoSuchEntry))?;
        let name = name::normalize_part(SINGLE_FILE);
        self.copy_file_with_retries(&ArrivingEntry { parent: self.copy, name, created_ms: source.created_ms }, file)
            .await
    }

    async fn copy_file_with_retries(&self, destination: &ArrivingEntry, entry: EntryId) -> Result<()> {
        let mut reads = 1;
        loop {
            match Box::pin(self.copy_file(destination, entry)).await {
                Err(Error::Vanished) if reads < READS_MAX => reads += 1,
                copied => return copied,
            }
        }
    }

    async fn copy_subfolder(&self, destination: ArrivingEntry, source: EntryId, since: Option<u64>) -> Result<Pair> {
        if let Some(existing) = self.occupant(&destination).await? {
            if existing.record.is_folder() && existing.name == destination.name.name {
                return Ok(Pair { source, copy: existing.record.id, since });
            }
            self.discard(existing.record.id).await?;
        }
        match self.to.step(TransferStep::AddFolder { copy: self.copy, place: destination }).await? {
            Outcome::EntryChanged(created) => Ok(Pair { source, copy: created.entry.id, since: None }),
            outcome => Err(Error::unexpected(outcome)),
        }
    }

    /// Adds the revisions that the copy lacks. If an earlier revision has changed, the file is copied again.
    async fn copy_file(&self, destination: &ArrivingEntry, entry: EntryId) -> Result<()> {
        let Some(mut source) = self.from.read(move |view, tree| read_stored_entry(view, tree, entry)).await? else {
            return Ok(());
        };
        if let Revisions::HeadAs(author) = &self.revisions {
            let modified_ms = self.to.drive.metadata.latest_time().unix_ms;
            let head = source.revisions.pop().map(|head| RevisionRecord {
                modified_ms,
                client_modified_ms: head.client_modified_ms.or(Some(head.modified_ms)),
                author: author.clone(),
                origin: RevisionReason::Copy.into(),
                keep: false,
                label: String::new(),
                ..head
            });
            source.revisions = Vec::from_iter(head);
        } else if source.record.totals().revisions > REVISIONS_MAX {
            return Err(Error::Refused(Refusal::TooManyEntries { limit: REVISIONS_MAX }));
        } else if self.to.drive.metadata.level() >= RevisionOrigin::OTHER_TREE_LEVEL {
            for revision in &mut source.revisions {
                let (entry, rev) = revision.first_numbers(entry);
                revision.origin = RevisionOrigin::OtherTree { reason: revision.origin.reason(), entry, rev };
            }
        }
        let mut copied = 0;
        if let Some(existing) = self.occupant(destination).await? {
            if !self.replaces_changed_files
                && existing.name == destination.name.name
                && starts_with_revisions(&source.revisions, &existing.revisions)
            {
                copied = existing.revisions.len();
            } else {
                self.discard(existing.record.id).await?;
            }
        }
        for revision in source.revisions.into_iter().skip(copied) {
            let content = self.copy_content(entry, revision.rev).await?;
            let copy = self.copy;
            let destination = destination.clone();
            let revision = portable(&revision);
            self.to.step(TransferStep::AddRevision { copy, place: destination, content, revision }).await?;
        }
        Ok(())
    }

    /// Copies the bytes of a revision to the target. Fails with `Vanished` if the revision was removed.
    async fn copy_content(&self, entry: EntryId, rev: u64) -> Result<NewContent> {
        let found = self.from.read(move |view, tree| {
            let Some((record, _)) = tree::query::find_anywhere(view, tree, entry)? else { return Ok(None) };
            let revision = tree::query::revision(view, tree, &record, rev)?;
            revision.map(|revision| stored_content(view, tree.0.owner, &revision)).transpose()
        });
        let source = found.await?.ok_or(Error::Vanished)?;
        let drive = &self.to.drive;
        let is_encrypted = source.content.is_encrypted();
        let mut writer = drive.metadata.blob_writer(&drive.data, self.to.tree.0.owner, is_encrypted, None).await?;
        let mut pieces = drive.content.read(&source, 0..source.bytes).await?.into_pieces();
        while let Some(piece) = pieces.next().await {
            let piece = piece.map_err(|error| Error::Body(error).into_source_error())?;
            writer.push(piece).await?;
        }
        Ok(writer.finish().await?)
    }

    async fn occupant(&self, destination: &ArrivingEntry) -> Result<Option<Stored>> {
        let parent = destination.parent;
        let key = destination.name.key.clone();
        let found = self.to.read(move |view, tree| match tree::query::occupant(view, tree, parent, &key)? {
            Some(entry) => read_stored_entry(view, tree, entry),
            None => Ok(None),
        });
        found.await
    }

    async fn discard(&self, entry: EntryId) -> Result<()> {
        let discarded = self.to.begin(TransferStep::Discard { copy: self.copy, entry }).await?;
        self.to.drop_copy(discarded).await
    }

    /// Copies the attachments of all entries. The copy must be equal to the source.
    pub async fn copy_attachments(&self, with_members: bool) -> Result<()> {
        let folder = self.folder;
        let mut from = Vec::<u8>::new();
        loop {
            let page = self.from.read(move |view, tree| {
                let page = attachment::attachments(view, tree, &from, ATTACHMENTS_PER_COMMAND)?;
                let mut inside = Vec::new();
                for (entry, attached) in page.attachments {
                    inside.extend(names_below(view, tree, folder, entry)?.map(|names| (names, (entry, attached))));
                }
                Ok((inside, page.next))
            });
            let (inside, next) = page.await?;
            let mut attachments = Vec::new();
            let mut notes = Vec::new();
            for (copy, (original, attached)) in self.locate(inside).await? {
                if let Attachment::Member { user, .. } = &attached {
                    // An owner is no member of their own folder.
                    if !with_members || *user == self.to.user() {
                        continue;
                    }
                    notes.push(self.write_share_note(*user, original, copy));
                }
                attachments.push((copy, attached));
            }
            try_join_all(notes).await?;
            if !attachments.is_empty() {
                self.attach(attachments).await?;
            }
            let Some(next) = next else { return Ok(()) };
            from = next;
        }
    }

    /// Copies the properties and comments of a source that is a single file.
    pub async fn copy_attachments_of_single_file(&self) -> Result<()> {
        let file = self.folder;
        let read = self.from.read(move |view, tree| {
            let properties = dav::dav(view, tree, file)?.properties;
            let mut attachments =
                Vec::from_iter((!properties.is_empty()).then_some(Attachment::Properties(properties)));
            attachments
                .extend(comments::comments(view, tree, file, 0, usize::MAX)?.into_iter().map(Attachment::Comment));
            Ok(attachments)
        });
        for attachments in read.await?.chunks(ATTACHMENTS_PER_COMMAND) {
            let named = attachments.iter().map(|attached| (vec![SINGLE_FILE.to_owned()], attached.clone())).collect();
            let attachments = self.locate(named).await?;
            self.attach(attachments).await?;
        }
        Ok(())
    }

    async fn attach(&self, mut attachments: Vec<(EntryId, Attachment)>) -> Result<()> {
        for (_, attached) in &mut attachments {
            if let Attachment::Properties(properties) = attached {
                keep_stars_personal(properties, self.from.user(), self.to.user());
            }
        }
        self.to.step(TransferStep::Attach { copy: self.copy, attachments }).await.map(drop)
    }

    /// Stores the note by which a member, a user or a team, will find the entry in the target. A deleted member gets no
    /// note.
    async fn write_share_note(&self, member: UserId, original: EntryId, folder: EntryId) -> Result<()> {
        let metadata = &self.to.drive.metadata;
        let from = self.from.user();
        let by = self.to.user();
        let user = metadata.read_system(move |view| account::query::user(view, member)).await?;
        let noted = if user.is_some() {
            let key = OwnerSpace(member.owner_key()).shared(from, original);
            let old = metadata.read_owner(member.owner_key(), move |view| record::<SharedRecord>(view, &key)).await?;
            let note = OwnerChange::NoteShared { by, folder, first: self.first_share(original, old) };
            metadata.commit(&self.to.actor.principal.credential_check, member.owner_key(), note)
        } else {
            let key = SystemSpace.team_share(member, from, original);
            let old = metadata.read_system(move |view| record::<SharedRecord>(view, &key)).await?;
            let note = TeamChange::NoteShare { team: member, by, folder, first: self.first_share(original, old) };
            metadata.commit_system(SystemChange::ChangeTeam(note))
        };
        match noted.await {
            Ok(_) | Err(Error::Refused(Refusal::NoSuchTeam)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns where a member first had the share of `original`, given the member's note of it.
    fn first_share(&self, original: EntryId, note: Option<SharedRecord>) -> Option<FirstShare> {
        if self.to.drive.metadata.level() < OwnerChange::FIRST_SHARE_LEVEL {
            return None;
        }
        let giver = &self.from.actor.principal;
        let source = FirstShare { owner: giver.user, owner_name: giver.name.clone(), folder: original };
        Some(note.and_then(|note| note.first).unwrap_or(source))
    }

    /// Returns the links of the sealed source as the target will have them.
    pub async fn links(&self) -> Result<Vec<LinkRecord>> {
        let links = self.from.links(self.folder).await?;
        let links = self.locate(links).await?;
        Ok(links.into_iter().map(|(entry, link)| LinkRecord { entry, ..link }).collect())
    }

    /// Replaces the names that lead to each entry with its id in the copy.
    async fn locate<T>(&self, items: Vec<(Vec<String>, T)>) -> Result<Vec<(EntryId, T)>> {
        let (paths, items): (Vec<Vec<String>>, Vec<T>) = items.into_iter().unzip();
        let copy = self.copy;
        let entries = self.to.read(move |view, tree| {
            let mut entries = Vec::with_capacity(paths.len());
            for path in &paths {
                let mut entry = copy;
                for stored_name in path {
                    match tree::query::occupant(view, tree, entry, &name::folded(stored_name))? {
                        Some(child) => entry = child,
                        None => return Ok(None),
                    }
                }
                entries.push(entry);
            }
            Ok(Some(entries))
        });
        let entries = entries.await?.ok_or(Error::Vanished)?;
        Ok(entries.into_iter().zip(items).collect())
    }
}

/// Returns the names that lead from a folder to an entry in it. The folder may be in the trash.
fn names_below(
    view: &dyn MetadataView,
    tree: TreeSpace,
    folder: EntryId,
    mut entry: EntryId,
) -> onggi_cluster::Result<Option<Vec<String>>> {
    let mut names = Vec::new();
    while entry != folder {
        match record::<PlaceRecord>(view, &tree.place(entry))? {
            Some(PlaceRecord::Live { parent, name }) if names.len() <= DEPTH_MAX => {
                names.push(name.name);
                entry = parent;
            }
            _ => return Ok(None),
        }
    }
    names.reverse();
    Ok(Some(names))
}

fn read_stored_entry(
    view: &dyn MetadataView,
    tree: TreeSpace,
    entry: EntryId,
) -> onggi_cluster::Result<Option<Stored>> {
    let Some((record, place)) = tree::query::find_anywhere(view, tree, entry)? else { return Ok(None) };
    let name = match place {
        PlaceRecord::Live { name, .. } => name.name,
        PlaceRecord::Trashed { .. } => String::new(),
    };
    let mut revisions = Vec::new();
    if let Some(file) = record.file() {
        revisions = tree::query::revisions(view, tree, entry, None, file.revisions.min(REVISIONS_MAX) as usize)?;
        revisions.reverse();
        revisions.push(file.head.clone());
    }
    Ok(Some(Stored { name, record, revisions }))
}

/// Returns a revision without the fields that are specific to its tree.
fn portable(revision: &RevisionRecord) -> RevisionRecord {
    let mut portable = RevisionRecord { rev: 0, content: Content::Empty, ..revision.clone() };
    // An older release accepted longer media types.
    portable.headers.content_type.take_if(|text| text.len() > MEDIA_TYPE_BYTES);
    portable
}

/// Returns whether `history` starts with the revisions of `prefix`. It is false for a folder, which has no
/// revisions.
fn starts_with_revisions(history: &[RevisionRecord], prefix: &[RevisionRecord]) -> bool {
    (1..=history.len()).contains(&prefix.len())
        && history.iter().zip(prefix).all(|(one, other)| portable(one) == portable(other))
}
