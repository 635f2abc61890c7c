//! Tests of the steps of a transfer. One tree is both the source and the target, which the steps do not notice.

use super::*;
use crate::tree::command::{Brake, PathOrigin};
use crate::tree::comments::CommentChange;
use crate::tree::dav::{DavProperty, DavRecord};
use crate::tree::moves::MoveAcrossStep;
use crate::tree::transfer::attachment::{Attachment, attachments};
use crate::tree::transfer::{ArrivingEntry, TransferRun, TransferStep};
use crate::tree::{LinkRecord, MemberRole, Totals};

fn bed() -> Bed {
    let mut bed = Bed::new();
    bed.group.level = Level(3);
    bed.put("top/given/a", WriteMode::Add, false, 1);
    bed.put("top/given/a", WriteMode::Overwrite, false, 2);
    bed
}

fn step(bed: &mut Bed, number: u64, step: TransferStep) -> Outcome {
    bed.change(TreeChange::Transfer { run: TransferRun { transfer: 7, number }, step })
}

fn place(parent: EntryId, text: &str) -> ArrivingEntry {
    ArrivingEntry { parent, name: name(text), created_ms: 5 }
}

fn comment(file: EntryId, token: u8) -> TreeChange {
    TreeChange::Comment { file, change: CommentChange::PostComment { token: [token; 16], text: "fine".to_owned() } }
}

/// Reads all attachments one by one, so that a page ends in each table.
fn all_attachments(bed: &Bed) -> Vec<(EntryId, Attachment)> {
    let mut all = Vec::new();
    let mut next = Some(Vec::<u8>::new());
    while let Some(from) = next {
        let page = attachments(&bed.group.records, space(), &from, 1).unwrap();
        all.extend(page.attachments);
        next = page.next;
    }
    all
}

#[test]
fn a_seal_refuses_every_change_in_the_folder_and_no_other() {
    let mut bed = bed();
    let folder = bed.entry("top/given");
    let entry = bed.entry("top/given/a");
    let rev = query::revisions(&bed.group.records, space(), entry, None, 1).unwrap()[0].rev;
    let label = TreeChange::MarkRevision { entry, rev, keep: Some(true), label: None };
    let link = LinkRecord { entry, expires_ms: None, ..<LinkRecord as crate::field::Sample>::samples().remove(0) };
    bed.change(TreeChange::CreateLink { link: link.clone() });
    let team = UserId(8);
    bed.change(TreeChange::SetMember { folder, user: team, role: MemberRole::Editor });

    assert_eq!(step(&mut bed, 2, TransferStep::Depart { folder }), Outcome::Done);
    let seen = bed.find("top/given/a").unwrap().record.changed_seq;
    bed.change(label.clone());
    assert!(bed.find("top/given/a").unwrap().record.changed_seq > seen, "the next pass would miss the label");
    assert_eq!(refusal(&step(&mut bed, 1, TransferStep::Seal)), Some(&Refusal::StaleTransfer));
    assert_eq!(step(&mut bed, 2, TransferStep::Seal), Outcome::Done);
    assert_eq!(refusal(&step(&mut bed, 1, TransferStep::Stay)), Some(&Refusal::StaleTransfer));

    let changes = [
        label,
        comment(entry, 1),
        TreeChange::CreateFolder { path: path("top/given/b"), rename: None },
        TreeChange::Move { from: At::Entry(entry), to: path("out"), rename: None },
        TreeChange::Trash { at: At::Path(path("top")), expected_rev: None },
        TreeChange::SetMember { folder, user: UserId(2), role: MemberRole::Viewer },
        TreeChange::CountDownload { link: link.link },
        TreeChange::RemoveLink { link: link.link },
    ];
    for change in changes {
        assert_eq!(refusal(&bed.change(change.clone())), Some(&Refusal::FolderSealed), "{change:?}");
    }
    for change in [comment(entry, 1), TreeChange::CreateFolder { path: path("b"), rename: None }] {
        let author = Author { user: UserId(7), device: String::new() };
        let change = OwnerChange::Tree {
            origin: PathOrigin::Shared { team: Some(team), folder },
            bucket: TREE,
            author,
            quota_bytes: None,
            change,
        };
        assert_eq!(bed.group.commit(change), Outcome::Refused(Refusal::FolderSealed));
    }
    assert_eq!(refusal(&bed.put("top/beside", WriteMode::Add, false, 1)), None);

    assert_eq!(refusal(&step(&mut bed, 3, TransferStep::Leave { links: vec![link.link] })), None);
    assert_eq!(bed.live().into_keys().collect::<Vec<_>>(), ["top", "top/beside"]);
    assert_eq!(query::link(&bed.group.records, space(), link.link).unwrap(), None);
    bed.check();
}

#[test]
fn attachments_are_stored_once_and_go_with_a_dropped_copy() {
    let mut bed = bed();
    let folder = bed.entry("top/given");
    let file = bed.entry("top/given/a");
    let property = DavProperty { namespace: "n".to_owned(), name: "colour".to_owned(), content: "red".to_owned() };
    let next = DavRecord { step: 1, properties: vec![property], locks: Vec::new() };
    bed.change(TreeChange::SetMember { folder, user: UserId(2), role: MemberRole::Viewer });
    bed.change(TreeChange::SetDav { entry: folder, next });
    bed.change(comment(file, 1));
    bed.change(comment(file, 2));
    let originals = all_attachments(&bed);
    assert_eq!(originals.len(), 4);

    let begun = step(&mut bed, 1, TransferStep::BeginArrival { to: path("new"), rename: None });
    let Outcome::CopyBegun { copy } = begun else { panic!("{begun:?}") };
    let revision = bed.find("top/given/a").unwrap().record.file().unwrap().head.clone();
    let content = bed.content(revision.bytes);
    step(&mut bed, 1, TransferStep::AddRevision { copy, place: place(copy, "a"), content, revision });
    let twin = query::occupant(&bed.group.records, space(), copy, "a").unwrap().unwrap();
    let mut carried = originals.clone();
    for (entry, _) in &mut carried {
        *entry = if *entry == folder { copy } else { twin };
    }
    for number in [1, 2] {
        let attach = TransferStep::Attach { copy, attachments: carried.clone() };
        assert_eq!(step(&mut bed, number, attach), Outcome::Done);
    }
    let mut stored = all_attachments(&bed);
    stored.retain(|one| !originals.contains(one));
    assert_eq!(stored, carried);
    bed.check();

    assert_eq!(bed.change(TreeChange::DropCopy { copy, limit: 10 }), Outcome::Purged { more: false });
    assert_eq!(all_attachments(&bed), originals);
    bed.check();
}

#[test]
fn a_copy_arrives_whole_with_its_history_and_only_from_the_latest_attempt() {
    let mut bed = bed();
    let original = bed.find("top/given/a").unwrap().record.file().unwrap().head.clone();
    let begun = step(&mut bed, 1, TransferStep::BeginArrival { to: path("new"), rename: None });
    let Outcome::CopyBegun { copy } = begun else { panic!("{begun:?}") };
    let made = step(&mut bed, 1, TransferStep::AddFolder { copy, place: place(copy, "sub") });
    let Outcome::EntryChanged(made) = made else { panic!("{made:?}") };
    let sub = made.entry.id;
    let outside = bed.entry("top");
    let mut add = |number, place| {
        let content = bed.content(original.bytes);
        step(&mut bed, number, TransferStep::AddRevision { copy, place, content, revision: original.clone() })
    };
    for text in ["a", "a", "a", "gone"] {
        assert_eq!(add(2, place(sub, text)), Outcome::Done);
    }
    assert_eq!(refusal(&add(1, place(sub, "late"))), Some(&Refusal::StaleTransfer));
    assert_eq!(refusal(&add(2, place(outside, "b"))), Some(&Refusal::NoSuchEntry));

    let entry = query::occupant(&bed.group.records, space(), sub, "gone").unwrap().unwrap();
    let discarded = step(&mut bed, 2, TransferStep::Discard { copy, entry });
    let Outcome::CopyBegun { copy: waste } = discarded else { panic!("{discarded:?}") };
    bed.check();
    assert_eq!(bed.change(TreeChange::DropCopy { copy: waste, limit: 10 }), Outcome::Purged { more: false });

    let arrive = |totals| TransferStep::Arrive { copy, totals, links: Vec::new() };
    assert_eq!(refusal(&step(&mut bed, 2, arrive(Totals::default()))), Some(&Refusal::SizeMismatch));
    assert!(bed.find("new").is_none());
    let totals = Totals { files: 1, folders: 1, bytes: 80, revisions: 2, revision_bytes: 160 };
    assert_eq!(refusal(&step(&mut bed, 2, arrive(totals))), None);
    assert_eq!(bed.find("new/sub/a").unwrap().record.file().unwrap().head.modified_ms, original.modified_ms);
    // The check would detect a new head revision whose number is not the greatest.
    bed.put("new/sub/a", WriteMode::Overwrite, false, 1);
    bed.check();
}

fn move_step(bed: &mut Bed, step: MoveAcrossStep) -> Outcome {
    bed.change(TreeChange::MoveAcross { id: 7, step })
}

#[test]
fn the_source_of_a_move_stays_if_anything_in_it_has_changed() {
    let mut bed = bed();
    bed.group.level = Level(4);
    let file = bed.entry("top/given/a");
    let rev = query::revisions(&bed.group.records, space(), file, None, 1).unwrap()[0].rev;
    let entry = bed.entry("top/given");
    let trash_source =
        |bed: &Bed| MoveAcrossStep::TrashSource { entry, seq: bed.find("top/given").unwrap().record.last_change() };
    let too_early = trash_source(&bed);
    assert_eq!(refusal(&move_step(&mut bed, too_early)), Some(&Refusal::StaleTransfer));
    assert_eq!(move_step(&mut bed, MoveAcrossStep::BeginMove { entry }), Outcome::Done);
    for change in [
        comment(file, 1),
        TreeChange::MarkRevision { entry: file, rev, keep: Some(true), label: None },
        TreeChange::SetDav { entry, next: DavRecord { step: 1, ..DavRecord::default() } },
        TreeChange::CreateFolder { path: path("top/given/b"), rename: None },
    ] {
        let outdated = trash_source(&bed);
        assert_eq!(refusal(&bed.change(change.clone())), None);
        assert!(matches!(refusal(&move_step(&mut bed, outdated)), Some(Refusal::StaleRevision { .. })), "{change:?}");
    }
    let current = trash_source(&bed);
    bed.put("top/beside", WriteMode::Add, false, 1);
    assert_eq!(refusal(&move_step(&mut bed, current)), None);
    assert_eq!(bed.live().into_keys().collect::<Vec<_>>(), ["top", "top/beside"]);
    assert_eq!(refusal(&move_step(&mut bed, MoveAcrossStep::RenewMove)), Some(&Refusal::StaleTransfer));
    bed.check();
}

#[test]
fn the_brake_counts_no_move_but_a_blocked_device_cannot_move() {
    let mut bed = bed();
    bed.group.level = Level(4);
    for at in ["a", "b", "c", "d", "e"] {
        bed.put(at, WriteMode::Add, false, 1);
    }
    let move_out = |bed: &mut Bed, at: &str| {
        let record = bed.find(at).unwrap().record;
        move_step(bed, MoveAcrossStep::BeginMove { entry: record.id });
        move_step(bed, MoveAcrossStep::TrashSource { entry: record.id, seq: record.last_change() })
    };
    let brake = Brake { entries: 0, percent: 0 };
    let delete = |at: &str| TreeChange::Delete { at: At::Path(path(at)), expected_rev: None, brake };
    for at in ["a", "b"] {
        assert_eq!(refusal(&move_out(&mut bed, at)), None);
    }
    assert!(matches!(bed.change(delete("c")), Outcome::EntryChanged(_)));
    assert_eq!(bed.change(delete("d")), Outcome::DeviceHeld);
    assert_eq!(refusal(&move_out(&mut bed, "e")), Some(&Refusal::DeviceHeld));
}

#[test]
fn a_single_file_arrives_with_its_history_and_only_from_an_editor() {
    let mut bed = bed();
    bed.group.level = Level(4);
    let revision = bed.find("top/given/a").unwrap().record.file().unwrap().head.clone();
    let begun = step(&mut bed, 0, TransferStep::BeginArrival { to: path("b"), rename: None });
    let Outcome::CopyBegun { copy } = begun else { panic!("{begun:?}") };
    for _ in 0..3 {
        let content = bed.content(revision.bytes);
        let revision = revision.clone();
        step(&mut bed, 0, TransferStep::AddRevision { copy, place: place(copy, "hidden"), content, revision });
    }
    let folder = bed.entry("top/given");
    let user = UserId(2);
    let mut place_as = |role, name| {
        bed.change(TreeChange::SetMember { folder, user, role });
        let step = MoveAcrossStep::PlaceCopy { copy, is_file: true, totals: None, to: path(name), rename: None };
        bed.group.commit(OwnerChange::Tree {
            origin: PathOrigin::Shared { team: None, folder },
            bucket: TREE,
            author: Author { user, device: String::new() },
            quota_bytes: None,
            change: TreeChange::MoveAcross { id: 7, step },
        })
    };
    assert_eq!(refusal(&place_as(MemberRole::Viewer, "b")), Some(&Refusal::RoleForbids));
    assert!(matches!(refusal(&place_as(MemberRole::Editor, "a")), Some(Refusal::EntryExists { .. })));
    assert_eq!(refusal(&place_as(MemberRole::Editor, "b")), None);
    assert_eq!(bed.find("top/given/b").unwrap().record.file().unwrap().revisions, 2);
    bed.put("top/given/b", WriteMode::Overwrite, false, 1);
    bed.check();
}
