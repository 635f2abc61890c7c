//! Scenarios that the random changes seldom reach: quotas, upload sessions that are out of step, write modes and ids.

use onggi_types::format::Level;

use crate::bucket::BucketSetting;
use crate::id::LinkId;
use crate::object::VersionOptions;
use crate::object::lock::ObjectLock;
use crate::outcome::EntryChanged;
use crate::testing::put_object;
use crate::tree::command::{Below, CompleteFile, LinkUpdate, PathOrigin, SeenEntry};
use crate::tree::query::{self, ChangesAfter, DEPTH_MAX};
use crate::tree::tree_test::*;
use crate::tree::{LinkRecord, LinkRole};
use crate::upload::PartReference;

fn entry(outcome: Outcome) -> EntryChanged {
    match outcome {
        Outcome::EntryChanged(changed) => changed,
        other => panic!("no entry: {other:?}"),
    }
}

fn create(session: u8, kind: SessionKind, bytes: Option<u64>) -> TreeChange {
    let session = UploadId([session; 16]);
    TreeChange::CreateSession(CreateSession { session, kind, bytes, details: Bytes::new(), expires_ms: 9_000 })
}

fn append(bed: &mut Bed, session: u8, offset: u64, bytes: u64, close: bool) -> Outcome {
    let content = bed.content(bytes);
    let part = NewPart { number: 0, content: content.clone(), md5: [0; 16], checksum: None };
    let session = UploadId([session; 16]);
    let change = AppendSession { session, offset, part, state: Bytes::new(), expires_ms: 9_000, close };
    let outcome = bed.change(TreeChange::AppendSession(change));
    if refusal(&outcome).is_none() {
        bed.stored(&content);
    }
    outcome
}

fn finish(session: u8, at: &str, bytes: u64) -> TreeChange {
    let session = UploadId([session; 16]);
    TreeChange::FinishSession(FinishSession {
        session,
        path: path(at),
        mode: WriteMode::Add,
        rename: None,
        bytes,
        file: file(7),
    })
}

#[test]
fn new_contents_follow_a_file_that_has_moved() {
    let mut bed = Bed::new();
    let seen = entry(bed.put("a/x.txt", WriteMode::Add, false, 1)).entry.id;
    bed.change(TreeChange::Move { from: At::Entry(seen), to: path("b/y"), rename: None });
    let other = entry(bed.put("a/x.txt", WriteMode::Add, false, 2)).entry;
    let revise = |bed: &mut Bed, letter| {
        let content = bed.content(10);
        let mode = WriteMode::Overwrite;
        let file = file(letter);
        let put = PutFile { path: TreePath::new(), mode, rename: None, content: content.clone(), file };
        let author = Author { user: UserId::ROOT, device: "test".to_owned() };
        let below = Below { folder: seen, seen: None, kept: None };
        let change = TreeChange::PutFile(put);
        let change =
            OwnerChange::Tree { origin: PathOrigin::Below(below), bucket: TREE, author, quota_bytes: None, change };
        let outcome = bed.group.commit(change);
        if refusal(&outcome).is_none() {
            bed.stored(&content);
        }
        outcome
    };
    let revised = entry(revise(&mut bed, 3));
    assert_eq!((revised.entry.id, revised.path.as_str()), (seen, "/b/y"));
    assert_eq!(bed.find("a/x.txt").map(|found| found.record), Some(other));
    bed.change(TreeChange::Trash { at: At::Entry(seen), expected_rev: None });
    assert_eq!(refusal(&revise(&mut bed, 4)), Some(&Refusal::NoSuchEntry));
    bed.check();
}

/// Another client moved the file after it was read.
#[test]
fn a_change_planned_on_a_stale_state_changes_nothing() {
    let mut bed = Bed::new();
    let seen = entry(bed.put("a/x.txt", WriteMode::Add, false, 1)).entry;
    let moved = entry(bed.change(TreeChange::Move { from: At::Entry(seen.id), to: path("safe"), rename: None })).entry;
    let trash = |bed: &mut Bed, changed_seq| {
        let seen = SeenEntry { entry: seen.id, changed_seq };
        let below = Below { folder: EntryId::ROOT, seen: Some(seen), kept: None };
        let author = Author { user: UserId::ROOT, device: "test".to_owned() };
        let change = TreeChange::Trash { at: At::Entry(seen.entry), expected_rev: None };
        bed.group.commit(OwnerChange::Tree {
            origin: PathOrigin::Below(below),
            bucket: TREE,
            author,
            quota_bytes: None,
            change,
        })
    };
    let stale = Refusal::StaleRevision { head: moved.changed_seq };
    assert_eq!(refusal(&trash(&mut bed, seen.changed_seq)), Some(&stale));
    assert_eq!(refusal(&trash(&mut bed, moved.changed_seq)), None);
    bed.check();
}

#[test]
fn ids_survive_moves_and_revisions_name_their_seq() {
    let mut bed = Bed::new();
    let first = entry(bed.put("a/x.txt", WriteMode::Add, false, 1));
    let second = entry(bed.put("a/X.TXT", WriteMode::Overwrite, false, 2));
    assert_eq!(first.entry.id, second.entry.id);
    assert_eq!(second.path, "/a/x.txt", "the first spelling stays");
    let moved = bed.change(TreeChange::Move { from: At::Entry(first.entry.id), to: path("b/y"), rename: None });
    let moved = entry(moved);
    assert_eq!((moved.entry.id, moved.path.as_str()), (first.entry.id, "/b/y"));
    let head = &moved.entry.file().unwrap().head;
    assert_eq!(head.rev, second.entry.changed_seq, "a move makes no revision");
    let old = query::revisions(&bed.group.records, space(), first.entry.id, None, 10).unwrap();
    assert_eq!(old.iter().map(|revision| revision.rev).collect::<Vec<_>>(), [first.entry.changed_seq]);
    bed.check();
}

#[test]
fn a_stale_update_is_refused_or_stored_as_a_conflicted_copy() {
    let mut bed = Bed::new();
    let first = entry(bed.put("n.txt", WriteMode::Add, false, 1));
    let rev = first.entry.file().unwrap().head.rev;
    let second = entry(bed.put("n.txt", WriteMode::Update { rev }, false, 2));
    let head = second.entry.file().unwrap().head.rev;
    let stale = bed.put("n.txt", WriteMode::Update { rev }, false, 3);
    assert_eq!(refusal(&stale), Some(&Refusal::StaleRevision { head }));
    assert!(
        entry(bed.put("n.txt", WriteMode::Update { rev }, false, 2)).unchanged,
        "the same contents are no conflict"
    );

    let label = name("conflicted copy laptop 2026-11-22");
    let rename = AutoRename { stem: name("n"), label, extension: name(".txt") };
    for expected in ["/n (conflicted copy laptop 2026-11-22).txt", "/n (conflicted copy laptop 2026-11-22 2).txt"] {
        let content = bed.content(40);
        let mode = WriteMode::Update { rev };
        let put = PutFile { path: path("n.txt"), mode, rename: Some(rename.clone()), content, file: file(9) };
        assert_eq!(entry(bed.change(TreeChange::PutFile(put))).path, expected);
    }
    bed.check();
}

#[test]
fn a_session_resumes_at_its_offset_and_its_finish_can_be_repeated() {
    let mut bed = Bed::new();
    bed.change(create(1, SessionKind::Sequential, Some(500)));
    assert_eq!(append(&mut bed, 1, 0, 200, false), Outcome::SessionAppended { received: 200 });
    assert_eq!(refusal(&append(&mut bed, 1, 0, 200, false)), Some(&Refusal::IncorrectOffset { expected: 200 }));
    assert_eq!(refusal(&append(&mut bed, 1, 300, 200, false)), Some(&Refusal::IncorrectOffset { expected: 200 }));
    let early = bed.change(finish(1, "f", 200));
    assert_eq!(refusal(&early), Some(&Refusal::SizeMismatch));
    assert_eq!(append(&mut bed, 1, 200, 300, true), Outcome::SessionAppended { received: 500 });
    assert_eq!(refusal(&append(&mut bed, 1, 500, 1, false)), Some(&Refusal::SessionClosed));
    let done = entry(bed.change(finish(1, "f", 500)));
    bed.put("f", WriteMode::Overwrite, false, 3);
    let again = entry(bed.change(finish(1, "f", 500)));
    assert_eq!((again.path, again.entry), (done.path, done.entry), "a repeated finish gives the first answer");
    bed.check();
    bed.change(TreeChange::AbortSession { session: UploadId([1; 16]) });
    assert!(bed.find("f").is_some(), "forgetting a finished session leaves the file");
    bed.check();
}

#[test]
fn pieces_of_a_concurrent_session_come_in_any_order() {
    let mut bed = Bed::new();
    let step = 4 << 20;
    bed.change(create(2, SessionKind::Concurrent, None));
    append(&mut bed, 2, 2 * step, 10, false);
    append(&mut bed, 2, 0, step, false);
    assert!(matches!(refusal(&append(&mut bed, 2, 5, 10, false)), Some(Refusal::IncorrectOffset { .. })));
    assert_eq!(refusal(&bed.change(finish(2, "f", 2 * step + 10))), Some(&Refusal::SessionNotClosed));
    append(&mut bed, 2, 0, 0, true);
    let gap = bed.change(finish(2, "f", step + 10));
    assert_eq!(refusal(&gap), Some(&Refusal::SessionIncomplete { missing_at: step }));
    bed.check();

    bed.change(create(3, SessionKind::Concurrent, None));
    append(&mut bed, 3, step, 10, false);
    append(&mut bed, 3, 0, step, true);
    assert_eq!(entry(bed.change(finish(3, "f", step + 10))).path, "/f");
    bed.check();
}

#[test]
fn the_declared_size_of_a_session_is_reserved() {
    let mut bed = Bed::new();
    let quota = Some(1_000);
    let reserved = bed.change_within(quota, create(1, SessionKind::Sequential, Some(900)));
    assert_eq!(refusal(&reserved), None);
    let second = bed.change_within(quota, create(2, SessionKind::Sequential, Some(200)));
    assert_eq!(refusal(&second), Some(&Refusal::QuotaExceeded));
    let content = bed.content(200);
    let put = PutFile { path: path("p"), mode: WriteMode::Add, rename: None, content, file: file(1) };
    let put = bed.change_within(quota, TreeChange::PutFile(put));
    assert_eq!(refusal(&put), Some(&Refusal::QuotaExceeded));
    append(&mut bed, 1, 0, 500, false);
    bed.check();
    bed.change(TreeChange::AbortSession { session: UploadId([1; 16]) });
    bed.check();
    let freed = bed.change_within(quota, create(3, SessionKind::Sequential, Some(1_000)));
    assert_eq!(refusal(&freed), None);
}

#[test]
fn a_length_that_is_declared_late_is_reserved_from_then_on() {
    let mut bed = Bed::new();
    let quota = Some(1_000);
    let declare = |bytes| TreeChange::DeclareSession { session: UploadId([1; 16]), bytes };
    bed.change(create(1, SessionKind::Sequential, None));
    append(&mut bed, 1, 0, 500, false);
    assert_eq!(refusal(&bed.change_within(quota, declare(1_001))), Some(&Refusal::QuotaExceeded));
    assert_eq!(refusal(&bed.change_within(quota, declare(499))), Some(&Refusal::SizeMismatch));
    for _ in 0..2 {
        assert_eq!(bed.change_within(quota, declare(900)), Outcome::SessionAppended { received: 500 });
    }
    assert_eq!(refusal(&bed.change(declare(901))), Some(&Refusal::SizeMismatch));
    let second = bed.change_within(quota, create(2, SessionKind::Sequential, Some(200)));
    assert_eq!(refusal(&second), Some(&Refusal::QuotaExceeded), "the rest of the first is reserved");
    assert_eq!(refusal(&bed.change(finish(1, "f", 500))), Some(&Refusal::SizeMismatch));
    append(&mut bed, 1, 500, 400, false);
    assert_eq!(entry(bed.change(finish(1, "f", 900))).path, "/f");
    bed.check();
}

#[test]
fn object_commands_cannot_bypass_the_tree() {
    let mut bed = Bed::new();
    let put = put_object(TREE, "key");
    let outcome = bed.group.commit(OwnerChange::put_object(put));
    assert_eq!(refusal(&outcome), Some(&Refusal::WrongBucketKind));
    let versioning = crate::bucket::Versioning::Suspended;
    let outcome = bed
        .group
        .commit(OwnerChange::SetBucketSetting { bucket: TREE, setting: BucketSetting::Versioning(versioning) });
    assert_eq!(refusal(&outcome), Some(&Refusal::WrongBucketKind));
}

#[test]
fn path_depth_is_limited() {
    let mut bed = Bed::new();
    let deep = vec!["d"; DEPTH_MAX].join("/");
    assert_eq!(refusal(&bed.change(TreeChange::CreateFolder { path: path(&deep), rename: None })), None);
    let deeper = format!("{deep}/d");
    let outcome = bed.change(TreeChange::CreateFolder { path: path(&deeper), rename: None });
    assert_eq!(refusal(&outcome), Some(&Refusal::PathTooDeep));
}

#[test]
fn the_feed_forgets_places_that_were_left_long_ago() {
    let mut bed = Bed::new();
    for at in ["a", "b", "c"] {
        bed.put(at, WriteMode::Add, false, 1);
        bed.change(TreeChange::Trash { at: At::Path(path(at)), expected_rev: None });
    }
    let before_ms = bed.group.time_ms;
    let removed = |bed: &Bed| {
        let after = ChangesAfter::default();
        let page = query::changes(&bed.group.records, space(), EntryId::ROOT, true, &after, 10).unwrap();
        page.events.len()
    };
    assert_eq!(removed(&bed), 3);
    let trim = |bed: &mut Bed, limit| bed.change(TreeChange::TrimFeed { before_ms, limit });
    assert_eq!(trim(&mut bed, 1), Outcome::Purged { more: true });
    assert_eq!(removed(&bed), 2);
    bed.check();
    assert_eq!(trim(&mut bed, 100), Outcome::Purged { more: false });
    assert_eq!(removed(&bed), 1, "the last one is not older than the time given");
    let tree = query::tree(&bed.group.records, owner(), TREE).unwrap().unwrap();
    assert_eq!(tree.feed_floor, 4, "older cursors must start over");
    bed.check();
}

#[test]
fn a_stamp_tells_a_state_from_another_history_until_it_expires() {
    let put = |bed: &mut Bed, at| {
        bed.put(at, WriteMode::Add, false, 1);
        let seq = query::tree(&bed.group.records, owner(), TREE).unwrap().unwrap().seq;
        (seq, query::stamp(&bed.group.records, space(), seq).unwrap().unwrap())
    };
    let has_been_at = |bed: &Bed, (seq, stamp)| query::has_been_at(&bed.group.records, space(), seq, stamp).unwrap();
    let mut bed = Bed::new();
    bed.group.level = Level(3);
    bed.put("early", WriteMode::Add, false, 1);
    bed.group.level = Level(4);
    let first = put(&mut bed, "a");
    assert!(!has_been_at(&bed, (first.0 - 1, first.1)), "the change with this seq had no stamp");
    let second = put(&mut bed, "folder/b");
    assert!(has_been_at(&bed, first) && has_been_at(&bed, second));
    assert!(!has_been_at(&bed, (first.0, second.1)), "another command has reached this seq");
    assert!(!has_been_at(&bed, (second.0 - 1, second.1)), "no command has ended at this seq");
    assert!(!has_been_at(&bed, (second.0 + 1, second.1)), "the tree has not got so far");

    let before_ms = bed.group.time_ms + 1;
    let third = put(&mut bed, "c");
    assert_eq!(bed.change(TreeChange::TrimFeed { before_ms, limit: 1 }), Outcome::Purged { more: true });
    assert_eq!(bed.change(TreeChange::TrimFeed { before_ms, limit: 1 }), Outcome::Purged { more: false });
    assert_eq!(query::stamp(&bed.group.records, space(), first.0).unwrap(), None);
    assert!(has_been_at(&bed, first), "nothing contradicts it");
    assert!(!has_been_at(&bed, (second.0, third.1)), "a client may have seen this seq until the third change");
}

fn link(downloads_max: Option<u64>, expires_ms: Option<u64>, entry: EntryId) -> LinkRecord {
    LinkRecord {
        link: LinkId([5; 16]),
        secret_hash: [6; 32],
        entry,
        role: LinkRole::View,
        created_ms: 0,
        created_by: Author { user: UserId(9), device: String::new() },
        expires_ms,
        password: None,
        downloads_max,
        downloads: 7,
    }
}

#[test]
fn a_link_counts_its_downloads_and_expires() {
    let mut bed = Bed::new();
    let entry = entry(bed.put("a", WriteMode::Add, false, 1)).entry.id;
    let nowhere = bed.change(TreeChange::CreateLink { link: link(None, None, EntryId(99)) });
    assert_eq!(refusal(&nowhere), Some(&Refusal::NoSuchEntry));
    assert_eq!(bed.change(TreeChange::CreateLink { link: link(Some(1), None, entry) }), Outcome::Done);
    let stored = query::link(&bed.group.records, space(), LinkId([5; 16])).unwrap().unwrap();
    assert_eq!(
        (stored.downloads, stored.created_by.user),
        (0, UserId::ROOT),
        "what only `apply` knows is not the caller's to say"
    );

    let count = || TreeChange::CountDownload { link: LinkId([5; 16]) };
    assert_eq!(bed.change(count()), Outcome::Done);
    assert_eq!(refusal(&bed.change(count())), Some(&Refusal::LinkExpired), "the last one was given out");
    let more = LinkUpdate { downloads_max: Some(None), expires_ms: Some(Some(bed.group.time_ms + 3)), password: None };
    assert_eq!(bed.change(TreeChange::UpdateLink { link: LinkId([5; 16]), update: more }), Outcome::Done);
    assert_eq!(bed.change(count()), Outcome::Done);
    assert_eq!(refusal(&bed.change(count())), Some(&Refusal::LinkExpired), "it has expired");
    assert_eq!(bed.change(TreeChange::RemoveLink { link: LinkId([5; 16]) }), Outcome::Done);
    assert_eq!(refusal(&bed.change(count())), Some(&Refusal::NoSuchLink));
}

#[test]
fn an_s3_upload_becomes_a_revision_and_its_completion_can_be_repeated() {
    let mut bed = Bed::new();
    bed.put("d/f", WriteMode::Add, false, 1);
    let upload = UploadId([8; 16]);
    let key = "d/f".to_owned();
    let create = OwnerChange::CreateUpload {
        options: VersionOptions::default(),
        is_encrypted: false,
        initiator: None,
        bucket: TREE,
        upload,
        key: key.clone(),
        headers: ObjectHeaders::default(),
        tags: Vec::new(),
        checksum: None,
        lock: ObjectLock::NONE,
    };
    bed.group.commit(create);
    let content = bed.content(300);
    bed.stored(&content);
    let part = NewPart { number: 1, content, md5: [3; 16], checksum: None };
    bed.group.commit(OwnerChange::PutPart {
        sealed_key: None,
        bucket: TREE,
        key: key.clone(),
        upload,
        part,
        quota_bytes: None,
    });
    let complete = |condition| {
        TreeChange::CompleteUpload(CompleteFile {
            path: path("d/f"),
            key: key.clone(),
            upload,
            mode: WriteMode::Replace(condition),
            rename: None,
            parts: vec![PartReference { number: 1, md5: [3; 16], checksum: None }],
            checksum: None,
            checksum_type: None,
            expected_bytes: Some(300),
            client_modified_ms: None,
        })
    };
    let refused = bed.change(complete(WriteCondition::MustNotExist));
    assert_eq!(refusal(&refused), Some(&Refusal::PreconditionFailed));
    bed.check();
    let Outcome::ObjectWritten(written) = bed.change(complete(WriteCondition::None)) else { panic!("not written") };
    let found = bed.find("d/f").unwrap();
    let file = found.record.file().unwrap();
    assert_eq!((written.bytes, file.head.bytes, file.revisions), (300, 300, 1));
    assert_eq!(written.version.revision(), (file.head.rev, found.record.id));
    bed.check();
    assert_eq!(bed.change(complete(WriteCondition::None)), Outcome::ObjectWritten(written), "the first answer");
    bed.check();
}
