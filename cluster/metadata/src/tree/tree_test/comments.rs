//! Tests comments on files: who may change them, their limits, and how they follow their file.

use crate::tree::MemberRole;
use crate::tree::command::PathOrigin;
use crate::tree::comments::{
    self, AUTHOR_MEBIBYTES_MAX, CommentChange, MENTIONS_MAX, PER_AUTHOR_MAX, PER_FILE_MAX, comment,
};
use crate::tree::tree_test::*;

const VIEWER: UserId = UserId(7);

/// A tree with `in/a.txt` and `out.txt`. The users 7 to 11 are viewers of `in`.
fn shared_bed() -> (Bed, EntryId) {
    let mut bed = Bed::new();
    bed.group.level = Level::NEWEST;
    bed.put("in/a.txt", WriteMode::Add, false, 1);
    bed.put("out.txt", WriteMode::Add, false, 2);
    let folder = bed.entry("in");
    let file = bed.entry("in/a.txt");
    for user in (7..=11).map(UserId) {
        bed.change(TreeChange::SetMember { folder, user, role: MemberRole::Viewer });
    }
    (bed, file)
}

fn post(token: usize, text: &str) -> CommentChange {
    CommentChange::PostComment { token: (token as u128).to_be_bytes(), text: text.to_owned() }
}

fn edit(number: u64, text: &str) -> CommentChange {
    CommentChange::EditComment { number, text: text.to_owned() }
}

fn change_as_user(bed: &mut Bed, user: UserId, file: EntryId, change: CommentChange) -> Result<u64, Refusal> {
    let author = Author { user, device: String::new() };
    let change = TreeChange::Comment { file, change };
    let folder = bed.entry("in");
    let outcome = match user {
        UserId::ROOT => bed.change(change),
        _ => bed.group.commit(OwnerChange::Tree {
            origin: PathOrigin::Shared { team: None, folder },
            bucket: TREE,
            author,
            quota_bytes: None,
            change,
        }),
    };
    match outcome {
        Outcome::Commented { number } => Ok(number),
        Outcome::Refused(refusal) => Err(refusal),
        other => panic!("{other:?}"),
    }
}

fn texts(bed: &Bed, file: EntryId) -> Vec<String> {
    bed.check();
    let all = comments::comments(&bed.group.records, space(), file, 0, usize::MAX).unwrap();
    all.into_iter().map(|one| one.text).collect()
}

fn trash(bed: &mut Bed, at: &str) -> u64 {
    match bed.change(TreeChange::Trash { at: At::Path(path(at)), expected_rev: None }) {
        Outcome::EntryChanged(changed) => changed.trashed.unwrap(),
        other => panic!("{other:?}"),
    }
}

fn rename(bed: &mut Bed, from: &str, to: &str) {
    let outcome = bed.change(TreeChange::Move { from: At::Path(path(from)), to: path(to), rename: None });
    assert_eq!(refusal(&outcome), None);
}

#[test]
fn authors_edit_their_own_comments_and_the_owner_deletes_any() {
    let (mut bed, file) = shared_bed();
    let folder = bed.entry("in");
    let outside = bed.entry("out.txt");
    let delete = |number| CommentChange::DeleteComment { number };
    let noted = |users: Vec<UserId>| CommentChange::NoteNotified { number: 1, users };
    for (user, entry, change, expected) in [
        (VIEWER, file, post(1, "first"), Ok(1)),
        (VIEWER, file, post(1, "first"), Ok(1)),
        (UserId::ROOT, file, post(1, "second"), Ok(2)),
        (UserId(99), file, post(2, "stranger"), Err(Refusal::NotAMember)),
        (VIEWER, outside, post(2, "outside"), Err(Refusal::NoSuchEntry)),
        (VIEWER, folder, post(2, "folder"), Err(Refusal::NotAFile)),
        (VIEWER, file, edit(2, "forged"), Err(Refusal::NotYourComment)),
        (UserId::ROOT, file, edit(1, "forged"), Err(Refusal::NotYourComment)),
        (UserId(8), file, noted(vec![UserId(9)]), Err(Refusal::NotYourComment)),
        (VIEWER, file, delete(2), Err(Refusal::NotYourComment)),
        (VIEWER, file, noted((0..99).map(UserId).collect()), Ok(1)),
        (VIEWER, file, edit(1, "edited"), Ok(1)),
        (VIEWER, file, post(3, "third"), Ok(3)),
        (VIEWER, file, delete(3), Ok(3)),
        (VIEWER, file, post(4, "fourth"), Ok(4)),
        (UserId::ROOT, file, delete(4), Ok(4)),
        (UserId::ROOT, file, delete(4), Err(Refusal::NoSuchComment)),
    ] {
        assert_eq!(change_as_user(&mut bed, user, entry, change.clone()), expected, "{change:?} by {user:?}");
    }
    assert_eq!(texts(&bed, file), ["edited", "second"]);
    assert_eq!(comment(&bed.group.records, space(), file, 1).unwrap().unwrap().notified.len(), MENTIONS_MAX);
    bed.change(TreeChange::RemoveMember { folder, user: VIEWER });
    assert_eq!(change_as_user(&mut bed, VIEWER, file, edit(1, "late")), Err(Refusal::NotAMember));
}

#[test]
fn comments_are_limited_per_file_and_per_author() {
    let (mut bed, file) = shared_bed();
    for user in (7..=10).map(UserId) {
        for token in 0..PER_AUTHOR_MAX {
            change_as_user(&mut bed, user, file, post(token, "a")).unwrap();
        }
        let refused = match user {
            UserId(10) => Refusal::TooManyComments { max: PER_FILE_MAX },
            _ => Refusal::TooManyOwnComments { max: PER_AUTHOR_MAX as u64 },
        };
        assert_eq!(change_as_user(&mut bed, user, file, post(PER_AUTHOR_MAX, "a")), Err(refused));
    }
    assert_eq!(change_as_user(&mut bed, VIEWER, file, post(0, "a")), Ok(1), "a retry is no new comment");
}

#[test]
fn an_author_stores_limited_bytes_in_a_tree() {
    let (mut bed, file) = shared_bed();
    bed.put("in/b.txt", WriteMode::Add, false, 3);
    let other = bed.entry("in/b.txt");
    let full = Err(Refusal::CommentsTooLarge { mebibytes: AUTHOR_MEBIBYTES_MAX });
    // Only the services check the length of a text.
    let nearly_all = "a".repeat((AUTHOR_MEBIBYTES_MAX << 20) as usize - 1_000);
    let more = "b".repeat(1_000);
    assert_eq!(change_as_user(&mut bed, VIEWER, file, post(1, &nearly_all)), Ok(1));
    assert_eq!(change_as_user(&mut bed, VIEWER, other, post(1, "short")), Ok(1));
    assert_eq!(change_as_user(&mut bed, VIEWER, other, post(2, &more)), full);
    assert_eq!(change_as_user(&mut bed, VIEWER, other, edit(1, &more)), full);
    assert_eq!(change_as_user(&mut bed, UserId(8), other, post(2, &more)), Ok(2));
    assert_eq!(change_as_user(&mut bed, VIEWER, file, edit(1, "shorter")), Ok(1));
    assert_eq!(change_as_user(&mut bed, VIEWER, other, edit(1, &more)), Ok(1));
    bed.check();
}

#[test]
fn comments_follow_their_file_until_it_is_purged_in_steps() {
    let (mut bed, file) = shared_bed();
    for token in 0..5 {
        change_as_user(&mut bed, VIEWER, file, post(token, "a")).unwrap();
    }
    bed.put("in/a.txt.tmp", WriteMode::Add, false, 3);
    rename(&mut bed, "in/a.txt", "in/a.txt~");
    rename(&mut bed, "in/a.txt.tmp", "in/a.txt");
    rename(&mut bed, "in/a.txt", "in/b.txt");
    let trashed = trash(&mut bed, "in/b.txt");
    assert_eq!(change_as_user(&mut bed, UserId::ROOT, file, post(9, "in the trash")), Err(Refusal::NoSuchEntry));
    bed.change(TreeChange::Untrash { trashed, to: None, rename: None });
    bed.change(TreeChange::Copy { from: At::Entry(file), rev: None, to: path("copy.txt"), rename: None });
    let count = |at: &str| texts(&bed, bed.find(at).unwrap().record.id).len();
    assert_eq!(["in/b.txt", "in/a.txt~", "copy.txt"].map(count), [5, 0, 0]);

    let trashed = trash(&mut bed, "in");
    let mut left = vec![5];
    while bed.change(TreeChange::Purge { trashed, limit: 2 }) == (Outcome::Purged { more: true }) {
        left.push(texts(&bed, file).len());
    }
    assert!(left.windows(2).all(|pair| pair[0] - pair[1] <= 2) && left.contains(&0), "{left:?}");
    assert!(texts(&bed, file).is_empty());
}

#[test]
fn commented_files_go_to_the_trash_and_comments_end_with_the_last_revision() {
    let (mut bed, file) = shared_bed();
    bed.put("in/.DS_Store", WriteMode::Add, false, 1);
    let helper = bed.entry("in/.DS_Store");
    let outside = bed.entry("out.txt");
    for entry in [file, helper, outside] {
        change_as_user(&mut bed, UserId::ROOT, entry, post(1, "a")).unwrap();
    }
    let brake = crate::tree::command::Brake { entries: u64::MAX, percent: 100 };
    bed.change(TreeChange::Delete { at: At::Entry(helper), expected_rev: None, brake });
    assert_eq!(texts(&bed, helper), ["a"]);

    trash(&mut bed, "in/a.txt");
    bed.group.time_ms += 3_600_000;
    bed.put("in/a.txt", WriteMode::Add, false, 4);
    assert_ne!(bed.entry("in/a.txt"), file);

    let rev = bed.find("out.txt").unwrap().record.file().unwrap().head.rev;
    bed.change(TreeChange::RemoveRevision { entry: outside, rev });
    assert!(texts(&bed, outside).is_empty());
}
