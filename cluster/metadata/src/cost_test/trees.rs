//! The commands of a drive.

use super::*;
use crate::id::{BlobId, EntryId, LinkId, UploadId};
use crate::key::{BucketSpace, TreeSpace};
use crate::object::command::NewContent;
use crate::outcome::EntryChanged;
use crate::tree::command::{
    AppendSession, At, Below, Brake, CompleteFile, CreateSession, CreateUpload, FinishSession, LinkUpdate, NewFile,
    NoteTwins, PathOrigin, PutFile, Rewind, RewindCursor, RewindStage, SaveFile, WriteMode,
};
use crate::tree::comments::CommentChange;
use crate::tree::dav::DavRecord;
use crate::tree::twins::{SideEntry, TwinRecord, UnsettledRecord};
use crate::tree::{EntryName, LinkRecord, MemberRole, SessionKind, TreePath, query};
use crate::upload::NewPart;

/// The session with many pieces.
pub(super) const SESSION: UploadId = UploadId([0; 16]);

pub(super) fn space() -> TreeSpace {
    TreeSpace(BucketSpace::new(owner(), TREE))
}

pub(super) fn path(text: &str) -> TreePath {
    text.split('/').map(|name| EntryName { name: name.to_owned(), key: name.to_owned() }).collect()
}

pub(super) fn at(text: &str) -> At {
    At::Path(path(text))
}

pub(super) fn entry(bed: &Bed, text: &str) -> EntryId {
    query::find(&bed.disk, space(), &at(text)).unwrap().unwrap().record.id
}

fn file() -> NewFile {
    NewFile { content_hash: None, ..any() }
}

fn put(text: &str) -> TreeChange {
    let mode = WriteMode::Overwrite;
    let content = NewContent::empty();
    TreeChange::PutFile(PutFile { path: path(text), mode, rename: None, content, file: file() })
}

fn trash(text: &str) -> TreeChange {
    TreeChange::Trash { at: at(text), expected_rev: None }
}

fn changed(outcome: Outcome) -> EntryChanged {
    let Outcome::EntryChanged(changed) = outcome else { panic!("{outcome:?}") };
    changed
}

/// Returns the revisions that these writes make, oldest first.
fn revise(bed: &mut Bed, text: &str) -> Vec<u64> {
    (0..bed.size).map(|_| changed(bed.commit(put(text))).entry.file().unwrap().head.rev).collect()
}

fn create_session(number: usize) -> TreeChange {
    let session = UploadId(id(number));
    let kind = SessionKind::Sequential;
    TreeChange::CreateSession(CreateSession { session, kind, bytes: None, ..any() })
}

pub(super) fn one_byte(number: usize) -> NewContent {
    NewContent::inline(BlobId::new(owner(), 1_000, number as u64), Bytes::from_static(b"x"))
}

fn append(offset: usize) -> TreeChange {
    let part = NewPart { content: one_byte(offset), ..any() };
    TreeChange::AppendSession(AppendSession { session: SESSION, offset: offset as u64, part, close: false, ..any() })
}

fn create_link(number: usize, entry: EntryId) -> TreeChange {
    let link = LinkRecord { link: LinkId(id(number)), entry, expires_ms: None, downloads_max: None, ..any() };
    TreeChange::CreateLink { link }
}

fn post_comment(file: EntryId) -> TreeChange {
    TreeChange::Comment { file, change: CommentChange::PostComment { token: id(1), text: "a".to_owned() } }
}

fn note_twin(step: usize, entry: EntryId) -> TreeChange {
    let twins = vec![(entry, Some(TwinRecord { there: entry, ..any() }))];
    let comparisons = vec![(SideEntry::here(entry), any())];
    let unsettled = vec![(SideEntry::here(entry), Some(UnsettledRecord::Begun))];
    TreeChange::NoteTwins(NoteTwins { step: step as u64, twins, comparisons, unsettled, ..any() })
}

pub(super) fn fill(bed: &mut Bed) {
    bed.flat(OwnerChange::CreateTree { name: "root--drive".to_owned() });
    revise(bed, "revised");
    revise(bed, "purged");
    for file in [entry(bed, "revised"), entry(bed, "purged")] {
        for number in 0..bed.size {
            let author = author(UserId(2 + number as u64));
            let change = post_comment(file);
            bed.commit(OwnerChange::Tree { origin: PathOrigin::Root, bucket: TREE, author, quota_bytes: None, change });
        }
    }
    for number in 0..bed.size {
        bed.commit(put(&format!("nested/{number:03}/file")));
        bed.commit(TreeChange::CreateFolder { path: path(&format!("bare/empty/{number:03}")), rename: None });
    }
    let folder = entry(bed, "nested");
    for number in 0..bed.size {
        bed.commit(put(&format!("gone{number}")));
        bed.commit(trash(&format!("gone{number}")));
        bed.commit(create_session(number));
        bed.commit(append(number));
        bed.commit(TreeChange::SetMember { folder, user: UserId(2 + number as u64), role: MemberRole::Editor });
        bed.commit(OwnerChange::NoteShared { by: ANN, folder: EntryId(number as u64), first: None });
    }
    for number in 0..bed.size {
        let entry = changed(bed.commit(put(&format!("wide/{number:03}")))).entry.id;
        bed.commit(create_link(number, entry));
        bed.commit(TreeChange::SetDav { entry, next: DavRecord { step: 1, ..DavRecord::default() } });
        bed.commit(note_twin(number, entry));
    }
    // The newest rows of the feed are not about files.
    for number in 0..bed.size {
        bed.commit(TreeChange::CreateFolder { path: path(&format!("bare/late/{number:03}")), rename: None });
    }
}

pub(super) fn measure(bed: &mut Bed) {
    // Only the first trim reads the feed rows that are kept.
    bed.linear(TreeChange::TrimFeed { before_ms: 0, limit: PAGE as u32 });
    bed.flat(TreeChange::TrimFeed { before_ms: bed.time_ms, limit: PAGE as u32 });
    uploads(bed);
    sharing(bed);
    comments(bed);
    copies(bed);
    revisions(bed);
    entries(bed);
}

fn entries(bed: &mut Bed) {
    let limit = PAGE as u32;
    bed.flat(put("wide/new"));
    bed.flat(TreeChange::CreateFolder { path: path("wide/folder"), rename: None });
    bed.flat(TreeChange::Move { from: at("nested"), to: path("deeper/nested"), rename: None });
    let brake = Brake { entries: u64::MAX, percent: 100 };
    let trashed = changed(bed.flat(TreeChange::Delete { at: at("deeper"), expected_rev: None, brake })).trashed;
    bed.flat(TreeChange::ReleaseDevice { device: author(ANN).device, allowed_until_ms: 0 });
    bed.flat(TreeChange::Untrash { trashed: trashed.unwrap(), to: Some(path("still/deeper")), rename: None });
    for stage in [RewindStage::Trash, RewindStage::Places, RewindStage::Arrivals, RewindStage::Contents] {
        let cursor = Some(RewindCursor::begin(stage, u64::MAX));
        bed.flat(TreeChange::Rewind(Rewind { folder: EntryId::ROOT, to_ms: bed.time_ms, cursor, limit }));
    }
    for large in ["wide", "still", "purged"] {
        let trashed = changed(bed.flat(trash(large))).trashed.unwrap();
        bed.flat(TreeChange::Purge { trashed, limit });
        bed.linear_in_sum(&format!("purging `{large}`"), |bed| {
            while bed.commit(TreeChange::Purge { trashed, limit: 1_000 }) == (Outcome::Purged { more: true }) {}
        });
    }
}

fn revisions(bed: &mut Bed) {
    let entry = entry(bed, "revised");
    let rev = query::revisions(&bed.disk, space(), entry, None, 1).unwrap()[0].rev;
    bed.flat(put("revised"));
    bed.flat(TreeChange::Restore { entry, rev });
    bed.flat(TreeChange::SetModified { entry, rev, client_modified_ms: 1, may_end_upload: false });
    let from = changed(bed.commit(put("revised.tmp"))).entry.id;
    let mode = WriteMode::Overwrite;
    // A save reads the links, up to a limit.
    bed.linear(TreeChange::Save(SaveFile { from, rev: None, to: path("revised"), mode, is_move: true }));
    bed.flat(TreeChange::MarkRevision { entry, rev, keep: Some(true), label: None });
    bed.flat(TreeChange::RemoveRevision { entry, rev });
    let to_ms = bed.time_ms;
    let revs = revise(bed, "revised");
    let cursor = Some(RewindCursor { stage: RewindStage::Contents, at: revs[bed.size - 1] - 1, until: u64::MAX });
    bed.flat(TreeChange::Rewind(Rewind { folder: EntryId::ROOT, to_ms, cursor, limit: 1 }));
    bed.linear_in_sum("removing revisions, newest first", |bed| {
        for rev in revs.into_iter().rev() {
            bed.commit(TreeChange::RemoveRevision { entry, rev });
        }
    });
}

fn comments(bed: &mut Bed) {
    let file = entry(bed, "revised");
    let number = bed.size as u64 + 1;
    bed.flat(post_comment(file));
    bed.flat(TreeChange::Comment { file, change: CommentChange::EditComment { number, text: "b".to_owned() } });
    bed.flat(TreeChange::Comment { file, change: CommentChange::NoteNotified { number, users: vec![ANN] } });
    bed.flat(TreeChange::Comment { file, change: CommentChange::DeleteComment { number } });
}

fn copies(bed: &mut Bed) {
    bed.flat(TreeChange::Copy { from: at("revised"), rev: None, to: path("copy1"), rename: None });
    bed.linear(TreeChange::Copy { from: at("nested"), rev: None, to: path("copy2"), rename: None });
    let from = entry(bed, "nested");
    let entries = query::originals(&bed.disk, space(), from, None, PAGE).unwrap().entries;
    for is_linked in [false, true] {
        let begun = bed.flat(TreeChange::BeginCopy { from, to: path("copy3"), rename: None });
        let Outcome::CopyBegun { copy } = begun else { panic!("{begun:?}") };
        bed.flat(TreeChange::FillCopy { copy, entries: entries.clone() });
        bed.flat(if is_linked { TreeChange::LinkCopy { copy } } else { TreeChange::DropCopy { copy, limit: 100 } });
    }
}

fn uploads(bed: &mut Bed) {
    let mode = WriteMode::Overwrite;
    let bytes = bed.size as u64 + 1;
    let upload = UploadId(id(bed.size + 1));
    bed.flat(create_session(bed.size));
    bed.flat(TreeChange::AbortSession { session: UploadId(id(bed.size)) });
    bed.flat(append(bed.size));
    bed.flat(TreeChange::DeclareSession { session: SESSION, bytes });
    let finish = FinishSession { session: SESSION, path: path("sent"), mode, rename: None, bytes, file: file() };
    bed.linear(TreeChange::FinishSession(finish));
    bed.flat(TreeChange::CreateUpload(CreateUpload { upload, key: objects::key(), bytes: 0, ..any() }));
    bed.commit(objects::put_part(TREE, upload, 1));
    bed.flat(TreeChange::CompleteUpload(CompleteFile {
        path: path("completed"),
        key: objects::key(),
        upload,
        mode: WriteMode::Overwrite,
        rename: None,
        parts: objects::first_part(),
        checksum: None,
        checksum_type: None,
        expected_bytes: None,
        client_modified_ms: None,
    }));
}

fn sharing(bed: &mut Bed) {
    let folder = entry(bed, "nested");
    let link = LinkId(id(bed.size));
    let bucket = TREE;
    bed.flat(create_link(bed.size, folder));
    bed.flat(TreeChange::UpdateLink { link, update: LinkUpdate::default() });
    bed.flat(TreeChange::CountDownload { link });
    bed.flat(TreeChange::RemoveLink { link });
    bed.flat(OwnerChange::Tree {
        origin: PathOrigin::Shared { team: None, folder },
        bucket,
        author: author(ANN),
        quota_bytes: None,
        change: put("z"),
    });
    let team = UserId(3);
    let author_in_team = author(UserId(u64::MAX));
    let change = put("z");
    bed.flat(OwnerChange::Tree {
        origin: PathOrigin::Shared { team: Some(team), folder },
        bucket,
        author: author_in_team,
        quota_bytes: None,
        change,
    });
    let below = Below { folder, seen: None, kept: None };
    bed.flat(OwnerChange::Tree {
        origin: PathOrigin::Below(below),
        bucket,
        author: author(ANN),
        quota_bytes: None,
        change: put("z"),
    });
    bed.flat(TreeChange::RemoveMember { folder, user: ANN });
    bed.linear(TreeChange::SetMember { folder, user: ANN, role: MemberRole::Viewer });
    bed.flat(TreeChange::StepDown { user: ANN, role: Some(MemberRole::Viewer), successor: None });
    bed.linear(OwnerChange::NoteShared { by: ANN, folder: EntryId(u64::MAX), first: None });
    bed.linear(OwnerChange::NoteShared { by: ANN, folder: EntryId(u64::MAX), first: any() });
    bed.flat(OwnerChange::ForgetShared { by: ANN, folder: EntryId(u64::MAX), noted_ms: bed.time_ms });
    bed.flat(TreeChange::SetDav { entry: folder, next: DavRecord { step: 1, ..DavRecord::default() } });
    bed.flat(note_twin(bed.size, folder));
    bed.flat(TreeChange::LeaveMark { by: any(), mark: 1 });
}
