//! Moves or copies an entry with its history from one drive or shared folder to another (docs/internals/transfer.md).
//! `Mirror` builds the hidden copy in the name of the two owners. The steps that others can see are the caller's own, so
//! `apply` checks the caller's roles.
//!
//! Invariant: the copy appears only if the caller could read all of it a moment before, and the source of a move goes
//! to the trash only if it equals the copy.

use std::time::Duration;

use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::key::TreeSpace;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::command::{At, TreeChange};
use onggi_cluster::metadata::tree::moves::MoveAcrossStep;
use onggi_cluster::metadata::tree::query::DEPTH_MAX;
use onggi_cluster::metadata::tree::transfer::{TransferRun, TransferStep};
use onggi_cluster::metadata::tree::{self, EntryRecord, PlaceRecord};
use onggi_cluster::metadata::view::MetadataView;

use crate::drive::DriveService;
use crate::drive::actor::{RenameReason, TreeScope};
use crate::drive::copy::Relocation;
use crate::drive::entries::Entry;
use crate::drive::feed::tree_version;
use crate::drive::transfer::mirror::{Mirror, Revisions};
use crate::drive::transfer::side::TransferSide;
use crate::error::{Error, Result};
use crate::fresh;

/// The most passes over a source that keeps changing.
const PASSES_MAX: u32 = 10;
/// How often a running move shows both trees that it was not abandoned.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(30);

/// The source as the caller may read it at one moment.
pub(super) struct Source {
    pub record: EntryRecord,
    /// The number of the item in the trash that is the entry, or holds it.
    pub trashed: Option<u64>,
    /// The seq of the whole tree.
    seq: u64,
    may_read_history: bool,
}

/// One move or copy, with its hidden copy.
struct Attempt<'a> {
    drive: &'a DriveService,
    request: &'a Relocation,
    id: u64,
    is_file: bool,
    mirror: Mirror,
}

impl DriveService {
    pub(super) async fn source(&self, request: &Relocation, at: At) -> Result<Source> {
        let includes_trash = request.includes_trash;
        let found = self.read_within(&request.from, move |view, scope| {
            let (record, trashed) = match (scope.find(view, &at)?, &at) {
                (Some(entry), _) => (entry.record, None),
                (None, At::Entry(entry)) if includes_trash && scope.can_edit() => {
                    let Some((record, trashed)) = find_in_trash(view, scope, *entry)? else { return Ok(None) };
                    (record, Some(trashed))
                }
                (None, _) => return Ok(None),
            };
            let seq = tree_version(view, scope.tree)?;
            Ok(Some(Source { record, trashed, seq, may_read_history: scope.can_edit() }))
        });
        found.await?.ok_or(Error::Refused(Refusal::NoSuchEntry))
    }

    /// Moves or copies the source, and returns the new entry. `expected_rev` is the only head that a file may have.
    pub(super) async fn relocate_with_history(&self, request: &Relocation, expected_rev: Option<u64>) -> Result<Entry> {
        let source = self.source(request, request.source.clone()).await?;
        self.check_relocation(request, &source).await?;
        let id = fresh::random();
        let run = TransferRun { transfer: id, number: 0 };
        let from = TransferSide::for_request(self, &request.from, run).await?;
        let to = TransferSide::for_request(self, &request.to, run).await?;
        let copy = to.begin(TransferStep::BeginArrival { to: Vec::new(), rename: None }).await?;
        let revisions = if source.may_read_history { Revisions::All } else { Revisions::HeadAs(request.to.author()) };
        let mirror = Mirror { from, to, folder: source.record.id, copy, revisions, replaces_changed_files: false };
        let mut attempt = Attempt { drive: self, request, id, is_file: !source.record.is_folder(), mirror };
        let result = Box::pin(attempt.run(expected_rev)).await;
        if result.is_err() {
            attempt.clean_up().await;
        }
        result
    }

    /// Refuses what would plainly fail later, before any bytes are copied.
    async fn check_relocation(&self, request: &Relocation, source: &Source) -> Result<()> {
        let top = request.from.member.as_ref().map_or(EntryId::ROOT, |member| member.folder);
        if request.is_move && (!source.may_read_history || source.record.id == top) {
            return Err(Error::Refused(Refusal::RoleForbids));
        }
        let totals = source.record.totals();
        let history_bytes = if source.may_read_history { totals.revision_bytes } else { 0 };
        self.check_space(&request.to, Some(totals.bytes + history_bytes)).await?;
        let path = request.path.clone();
        let is_taken_refused = !request.autorename || path.is_empty();
        let refusal = self.read_within(&request.to, move |view, scope| {
            if scope.is_single_file() {
                return Ok(Some(Refusal::RoleForbids));
            }
            Ok(match scope.find(view, &At::Path(path.clone()))? {
                Some(Entry { record, .. }) if is_taken_refused => {
                    Some(Refusal::EntryExists { entry: record.id, is_folder: record.is_folder() })
                }
                _ => None,
            })
        });
        refusal.await?.map_or(Ok(()), |refusal| Err(Error::Refused(refusal)))
    }
}

impl Attempt<'_> {
    async fn run(&mut self, expected_rev: Option<u64>) -> Result<Entry> {
        let Relocation { to, path, autorename, is_move, .. } = self.request;
        if *is_move {
            self.mirror.from.change(self.change(MoveAcrossStep::BeginMove { entry: self.mirror.folder })).await?;
        }
        let source = self.copy_until_equal().await?;
        if let (Some(file), Some(expected)) = (source.record.file(), expected_rev)
            && file.head.rev != expected
        {
            return Err(Error::Refused(Refusal::StaleRevision { head: file.head.rev }));
        }
        let contents = source.record.folder().map_or(source.record.totals(), |folder| folder.totals);
        let place = MoveAcrossStep::PlaceCopy {
            copy: self.mirror.copy,
            is_file: self.is_file,
            // Only a move notices every revision that is removed in the meantime.
            totals: is_move.then_some(contents),
            to: path.clone(),
            rename: if *autorename { to.auto_rename(path, RenameReason::Numbered, !self.is_file) } else { None },
        };
        let placed = Entry::from(self.drive.change_entry(to, self.change(place)).await?);
        if *is_move {
            self.trash_source(&source, &placed).await?;
        }
        Ok(placed)
    }

    fn change(&self, step: MoveAcrossStep) -> TreeChange {
        TreeChange::MoveAcross { id: self.id, step }
    }

    async fn current_source(&self) -> Result<Source> {
        let source = self.drive.source(self.request, At::Entry(self.mirror.folder)).await?;
        if matches!(self.mirror.revisions, Revisions::All) && !source.may_read_history {
            return Err(Error::Refused(Refusal::RoleForbids));
        }
        Ok(source)
    }

    /// Repeats passes until the source has not changed during one. Returns the source in that state.
    async fn copy_until_equal(&mut self) -> Result<Source> {
        let mut before = self.current_source().await?;
        let mut since = None;
        for _ in 0..PASSES_MAX {
            self.while_renewing(self.pass(since)).await?;
            since = Some(before.seq);
            let mut after = self.current_source().await?;
            if self.request.is_move && after.record.last_change() == before.record.last_change() {
                // No step removes a comment from the copy, so a file that changes from now on is copied anew.
                self.mirror.replaces_changed_files = true;
                let copied = self.while_renewing(self.copy_attachments()).await;
                after = self.current_source().await?;
                // A change of the source can make an attachment miss its entry. The next pass mends that.
                if after.record.last_change() == before.record.last_change() {
                    copied?;
                }
            }
            if after.record.last_change() == before.record.last_change() {
                return Ok(after);
            }
            before = after;
        }
        Err(Error::Refused(Refusal::StaleRevision { head: before.record.last_change() }))
    }

    async fn pass(&self, since: Option<u64>) -> Result<()> {
        if self.is_file { self.mirror.copy_single_file().await } else { self.mirror.pass(since).await }
    }

    async fn copy_attachments(&self) -> Result<()> {
        if self.is_file {
            self.mirror.copy_attachments_of_single_file().await
        } else {
            self.mirror.copy_attachments(false).await
        }
    }

    /// Runs `work`, and stops it if the caller loses access to either side.
    async fn while_renewing(&self, work: impl Future<Output = Result<()>>) -> Result<()> {
        let refused = async {
            loop {
                tokio::time::sleep(RENEWAL_INTERVAL).await;
                if let Err(error @ Error::Refused(_)) = self.renew().await {
                    return error;
                }
            }
        };
        tokio::select! {
            biased;
            done = Box::pin(work) => done,
            error = Box::pin(refused) => Err(error),
        }
    }

    async fn renew(&self) -> Result<()> {
        self.current_source().await?;
        if !self.drive.may_edit(&self.request.to).await? {
            return Err(Error::Refused(Refusal::RoleForbids));
        }
        if self.request.is_move {
            self.mirror.from.change(self.change(MoveAcrossStep::RenewMove)).await?;
        }
        self.mirror.to.step(TransferStep::Claim { copy: self.mirror.copy }).await.map(drop)
    }

    /// Ends a move whose copy has been placed. If the source must stay, the copy is taken back.
    async fn trash_source(&mut self, source: &Source, placed: &Entry) -> Result<()> {
        let step = MoveAcrossStep::TrashSource { entry: source.record.id, seq: source.record.last_change() };
        match self.drive.change_entry(&self.request.from, self.change(step)).await {
            Ok(_) => Ok(()),
            // The source is in the trash already, perhaps through a retry by the same client.
            Err(Error::Refused(Refusal::NoSuchEntry)) => {
                self.clean_up().await;
                Ok(())
            }
            Err(error @ (Error::Refused(_) | Error::AccessDenied)) => {
                let unchanged = placed.record.file().map_or(placed.record.last_change(), |file| file.head.rev);
                Err(self.drive.roll_back_copy(&self.request.to, placed.record.id, Some(unchanged), error).await)
            }
            // After other errors the source may be in the trash, so the copy is kept.
            Err(error) => Err(error),
        }
    }

    /// Removes the hidden copy, if it is still there, and ends the move. What this leaves behind expires.
    async fn clean_up(&mut self) {
        self.mirror.from.stop_checking_credentials();
        self.mirror.to.stop_checking_credentials();
        if self.request.is_move
            && let Err(error) = self.mirror.from.change(self.change(MoveAcrossStep::CancelMove)).await
        {
            tracing::debug!(%error, "a move to another drive is left to expire");
        }
        if let Err(error) = self.mirror.to.drop_copy(self.mirror.copy).await {
            tracing::info!(%error, "an incomplete copy from another drive is removed later");
        }
    }
}

/// Returns an entry that is in the trash, by itself or in a folder, and the number of that item.
fn find_in_trash(
    view: &dyn MetadataView,
    scope: &TreeScope,
    entry: EntryId,
) -> onggi_cluster::Result<Option<(EntryRecord, u64)>> {
    let Some(seq) = trash_number_around(view, scope.tree, entry)? else { return Ok(None) };
    if scope.trash_item(view, seq)?.is_none_or(|item| item.purging) {
        return Ok(None);
    }
    Ok(tree::query::find_anywhere(view, scope.tree, entry)?.map(|(record, _)| (record, seq)))
}

fn trash_number_around(
    view: &dyn MetadataView,
    space: TreeSpace,
    mut entry: EntryId,
) -> onggi_cluster::Result<Option<u64>> {
    for _ in 0..=DEPTH_MAX {
        match tree::query::find_anywhere(view, space, entry)? {
            Some((_, PlaceRecord::Live { parent, .. })) => entry = parent,
            Some((_, PlaceRecord::Trashed { seq })) => return Ok(Some(seq)),
            None => break,
        }
    }
    Ok(None)
}
