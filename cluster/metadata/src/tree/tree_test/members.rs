//! Tests the members of shared folders. A member sees the folder as a separate drive, and can reach nothing outside it.

use crate::tree::MemberRole;
use crate::tree::command::{Brake, LinkUpdate, PathOrigin, Rewind};
use crate::tree::query::{self, ChangesAfter, SharedFolder, TreeEvent};
use crate::tree::tree_test::*;

const MEMBER: UserId = UserId(7);
const NO_BRAKE: Brake = Brake { entries: u64::MAX, percent: 100 };

impl Bed {
    fn add_member(&mut self, folder: EntryId, role: MemberRole) {
        assert_eq!(self.change(TreeChange::SetMember { folder, user: MEMBER, role }), Outcome::Done);
    }

    /// Makes a change as a member of `folder`, or as the owner.
    fn change_by(&mut self, folder: Option<EntryId>, change: TreeChange) -> Outcome {
        let Some(folder) = folder else { return self.change(change) };
        let author = Author { user: MEMBER, device: "test".to_owned() };
        self.group.commit(OwnerChange::Tree {
            origin: PathOrigin::Shared { team: None, folder },
            bucket: TREE,
            author,
            quota_bytes: None,
            change,
        })
    }

    fn put_by(&mut self, folder: Option<EntryId>, at: &str, mode: WriteMode, rename: bool, letter: u8) -> Outcome {
        let content = self.content(u64::from(letter) * 40);
        let rename = rename.then(|| other_name(at));
        let put = PutFile { path: path(at), mode, rename, content: content.clone(), file: file(letter) };
        let outcome = self.change_by(folder, TreeChange::PutFile(put));
        if matches!(&outcome, Outcome::EntryChanged(changed) if !changed.unchanged) {
            self.stored(&content);
        }
        outcome
    }

    /// Returns the entries in `in/` by their relative paths, and all other entries.
    fn parts(&self) -> [BTreeMap<String, Option<u8>>; 2] {
        let (inside, outside): (Vec<_>, Vec<_>) =
            self.live().into_iter().partition(|(path, _)| path.starts_with("in/"));
        let below = |(path, letter): (String, _)| (path["in/".len()..].to_owned(), letter);
        [inside.into_iter().map(below).collect(), outside.into_iter().collect()]
    }
}

#[derive(Clone, Debug)]
enum Attempt {
    Put { at: usize, overwrite: bool, rename: bool, letter: u8 },
    CreateFolder { at: usize, rename: bool },
    Move { from: usize, to: usize, rename: bool, by_id: bool },
    Copy { from: usize, to: usize, rename: bool, by_id: bool },
    Delete { at: usize, by_id: bool },
    Undelete { pick: usize },
    Restore { at: usize },
}

/// The first path is the folder itself.
const BELOW: [&str; 8] = ["", "a", "B", "b", "c.txt", "a/b", "a/c.txt", "b/a/c.txt"];

fn attempts() -> impl Strategy<Value = Attempt> {
    let at = || 0..BELOW.len();
    let any = any::<bool>;
    prop_oneof![
        4 => (at(), any(), any(), 0..5u8)
            .prop_map(|(at, overwrite, rename, letter)| Attempt::Put { at, overwrite, rename, letter }),
        2 => (at(), any()).prop_map(|(at, rename)| Attempt::CreateFolder { at, rename }),
        4 => (at(), at(), any(), any()).prop_map(|(from, to, rename, by_id)| Attempt::Move { from, to, rename, by_id }),
        2 => (at(), at(), any(), any()).prop_map(|(from, to, rename, by_id)| Attempt::Copy { from, to, rename, by_id }),
        3 => (at(), any()).prop_map(|(at, by_id)| Attempt::Delete { at, by_id }),
        2 => (0..4usize).prop_map(|pick| Attempt::Undelete { pick }),
        1 => at().prop_map(|at| Attempt::Restore { at }),
    ]
}

/// A drive that its owner changes, or a folder of another drive that a member changes.
struct Side {
    bed: Bed,
    folder: Option<EntryId>,
    trashed: Vec<u64>,
}

impl Side {
    fn at(&self, below: usize, by_id: bool) -> At {
        let prefix = if self.folder.is_some() { "in/" } else { "" };
        if by_id {
            At::Entry(self.bed.entry(&format!("{prefix}{}", BELOW[below])))
        } else {
            At::Path(path(BELOW[below]))
        }
    }

    /// Attempts a change. Returns the path in its outcome, or `None` if the change was refused.
    fn attempt(&mut self, attempt: &Attempt) -> Option<String> {
        let other = |rename: bool, to: usize| rename.then(|| other_name(BELOW[to]));
        let change = match *attempt {
            Attempt::Put { at, overwrite, rename, letter } => {
                let mode = if overwrite { WriteMode::Overwrite } else { WriteMode::Add };
                return path_in_outcome(&self.bed.put_by(self.folder, BELOW[at], mode, rename, letter));
            }
            Attempt::CreateFolder { at, rename } => {
                TreeChange::CreateFolder { path: path(BELOW[at]), rename: other(rename, at) }
            }
            Attempt::Move { from, to, rename, by_id } => {
                TreeChange::Move { from: self.at(from, by_id), to: path(BELOW[to]), rename: other(rename, to) }
            }
            // Copying the folder itself fails for everybody, as a copy into itself.
            Attempt::Copy { from, to, rename, by_id } => TreeChange::Copy {
                from: self.at(from, by_id),
                rev: None,
                to: path(BELOW[to]),
                rename: other(rename, to),
            },
            Attempt::Delete { at, by_id } => {
                TreeChange::Delete { at: self.at(at, by_id), expected_rev: None, brake: NO_BRAKE }
            }
            Attempt::Undelete { pick } => {
                let trashed = *self.trashed.get(pick)?;
                TreeChange::Untrash { trashed, to: None, rename: None }
            }
            Attempt::Restore { at } => {
                let At::Entry(entry) = self.at(at, true) else { return None };
                let find = query::find(&self.bed.group.records, space(), &At::Entry(entry)).unwrap();
                let oldest = find.and_then(|found| {
                    let all = query::revisions(&self.bed.group.records, space(), found.record.id, None, 100).unwrap();
                    all.last().map(|revision| revision.rev)
                });
                TreeChange::Restore { entry, rev: oldest? }
            }
        };
        let outcome = self.bed.change_by(self.folder, change);
        if let Outcome::EntryChanged(changed) = &outcome {
            self.trashed.extend(changed.trashed);
        }
        path_in_outcome(&outcome)
    }
}

fn path_in_outcome(outcome: &Outcome) -> Option<String> {
    match outcome {
        Outcome::EntryChanged(changed) => Some(changed.path.clone()),
        Outcome::Refused(_) => None,
        other => panic!("{other:?}"),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    /// An editor can do in the folder what an owner can do in a drive with the same contents, gets the same outcomes,
    /// and changes nothing elsewhere.
    #[test]
    fn a_shared_folder_is_a_drive_of_its_own(attempts in prop::collection::vec(attempts(), 1..40)) {
        let mut shared = Side { bed: Bed::new(), folder: None, trashed: Vec::new() };
        for at in ["in/a/c.txt", "out/a/c.txt", "c.txt", "b"] {
            shared.bed.put(at, WriteMode::Add, false, 3);
        }
        let folder = shared.bed.entry("in");
        shared.bed.add_member(folder, MemberRole::Editor);
        shared.folder = Some(folder);
        let mut alone = Side { bed: Bed::new(), folder: None, trashed: Vec::new() };
        alone.bed.put("a/c.txt", WriteMode::Add, false, 3);

        let [_, outside] = shared.bed.parts();
        for attempt in &attempts {
            prop_assert_eq!(shared.attempt(attempt), alone.attempt(attempt), "{:?}", attempt);
            shared.bed.check();
            prop_assert_eq!(shared.bed.parts(), [alone.bed.live(), outside.clone()], "after {:?}", attempt);
        }
    }
}

fn bed(role: MemberRole) -> (Bed, EntryId) {
    let mut bed = Bed::new();
    for at in ["in/a.txt", "out/b.txt"] {
        bed.put(at, WriteMode::Add, false, 3);
    }
    let folder = bed.entry("in");
    bed.add_member(folder, role);
    (bed, folder)
}

fn create(at: &str) -> TreeChange {
    TreeChange::CreateFolder { path: path(at), rename: None }
}

#[test]
fn an_editor_cannot_use_ids_from_outside_the_shared_folder() {
    let (mut bed, folder) = bed(MemberRole::Editor);
    let outside = bed.entry("out/b.txt");
    let parent = bed.entry("out");
    for entry in [outside, parent, EntryId::ROOT] {
        let at = || At::Entry(entry);
        let changes = [
            TreeChange::Move { from: at(), to: path("mine"), rename: None },
            TreeChange::Copy { from: at(), rev: None, to: path("mine"), rename: None },
            TreeChange::Delete { at: at(), expected_rev: None, brake: NO_BRAKE },
            TreeChange::Restore { entry, rev: 1 },
        ];
        for change in changes {
            assert_eq!(refusal(&bed.change_by(Some(folder), change)), Some(&Refusal::NoSuchEntry));
        }
    }
    let Outcome::EntryChanged(deleted) = bed.change(TreeChange::Trash { at: At::Entry(outside), expected_rev: None })
    else {
        panic!("not deleted");
    };
    let undelete = |to| TreeChange::Untrash { trashed: deleted.trashed.unwrap(), to, rename: None };
    for to in [None, Some(path("mine"))] {
        assert_eq!(refusal(&bed.change_by(Some(folder), undelete(to))), Some(&Refusal::NoSuchTrashItem));
    }
    bed.check();
}

/// An entry must not become a sibling of the shared folder, even when it is renamed because its name is taken.
#[test]
fn a_member_cannot_create_entries_beside_the_shared_folder() {
    let (mut bed, folder) = bed(MemberRole::Editor);
    let before = bed.live();
    let to = TreePath::new();
    let rename = Some(other_name("in"));
    let changes = [
        TreeChange::Move { from: At::Path(path("a.txt")), to: to.clone(), rename: rename.clone() },
        TreeChange::Copy { from: At::Path(path("a.txt")), rev: None, to: to.clone(), rename: rename.clone() },
        TreeChange::CreateFolder { path: to, rename },
        TreeChange::Delete { at: At::Entry(folder), expected_rev: None, brake: NO_BRAKE },
        TreeChange::Move { from: At::Entry(folder), to: path("x"), rename: None },
    ];
    for change in changes {
        assert_eq!(refusal(&bed.change_by(Some(folder), change)), Some(&Refusal::IntoItself));
    }
    assert_eq!(refusal(&bed.put_by(Some(folder), "", WriteMode::Add, true, 1)), Some(&Refusal::IntoItself));
    assert_eq!(bed.live(), before);
}

#[test]
fn viewers_change_nothing_and_editors_delete_nothing_permanently() {
    let (mut bed, folder) = bed(MemberRole::Viewer);
    assert_eq!(refusal(&bed.change_by(Some(folder), create("x"))), Some(&Refusal::RoleForbids));
    bed.add_member(folder, MemberRole::Editor);
    let entry = bed.entry("in/a.txt");
    let Outcome::EntryChanged(deleted) =
        bed.change_by(Some(folder), TreeChange::Delete { at: At::Entry(entry), expected_rev: None, brake: NO_BRAKE })
    else {
        panic!("not deleted");
    };
    let trashed = deleted.trashed.unwrap();
    let owners = [
        TreeChange::Purge { trashed, limit: 10 },
        TreeChange::RemoveRevision { entry, rev: 1 },
        TreeChange::MarkRevision { entry, rev: 1, keep: Some(false), label: None },
        TreeChange::SetMember { folder, user: UserId(8), role: MemberRole::Viewer },
        TreeChange::RemoveMember { folder, user: UserId(8) },
        TreeChange::UpdateLink { link: crate::id::LinkId([1; 16]), update: LinkUpdate::default() },
        TreeChange::ReleaseDevice { device: "test".to_owned(), allowed_until_ms: u64::MAX },
        TreeChange::Rewind(Rewind { folder, to_ms: 0, cursor: None, limit: 10 }),
        TreeChange::BeginCopy { from: folder, to: path("x"), rename: None },
    ];
    for change in owners {
        let outcome = bed.change_by(Some(folder), change.clone());
        assert_eq!(refusal(&outcome), Some(&Refusal::RoleForbids), "{change:?}");
    }
    let back = bed.change_by(Some(folder), TreeChange::Untrash { trashed, to: None, rename: None });
    assert_eq!(path_in_outcome(&back).as_deref(), Some("/a.txt"));
}

#[test]
fn a_former_member_has_no_access_wherever_the_folder_is() {
    let (mut bed, folder) = bed(MemberRole::Editor);
    let leave = || TreeChange::RemoveMember { folder, user: MEMBER };
    bed.change(TreeChange::Move { from: At::Entry(folder), to: path("out/deep/er"), rename: None });
    assert_eq!(
        path_in_outcome(&bed.change_by(Some(folder), create("x"))).as_deref(),
        Some("/x"),
        "the move does not matter"
    );
    let Outcome::EntryChanged(deleted) = bed.change(TreeChange::Trash { at: At::Entry(folder), expected_rev: None })
    else {
        panic!("not deleted");
    };
    assert_eq!(refusal(&bed.change_by(Some(folder), create("y"))), Some(&Refusal::NotAMember));
    assert_eq!(bed.change_by(Some(folder), leave()), Outcome::Done, "while the folder is in the trash");
    bed.change(TreeChange::Untrash { trashed: deleted.trashed.unwrap(), to: None, rename: None });
    assert_eq!(refusal(&bed.change_by(Some(folder), create("y"))), Some(&Refusal::NotAMember));
    assert_eq!(refusal(&bed.change_by(Some(folder), leave())), Some(&Refusal::NotAMember));
    let opened = SharedFolder::open(&bed.group.records, space(), folder, MEMBER).unwrap();
    assert!(opened.is_none());
}

#[test]
fn members_go_with_the_folder() {
    let (mut bed, folder) = bed(MemberRole::Viewer);
    let Outcome::EntryChanged(deleted) = bed.change(TreeChange::Trash { at: At::Entry(folder), expected_rev: None })
    else {
        panic!("not deleted");
    };
    bed.check();
    bed.change(TreeChange::Purge { trashed: deleted.trashed.unwrap(), limit: 100 });
    bed.check();
    assert_eq!(query::members(&bed.group.records, space(), folder).unwrap(), []);
}

#[test]
fn members_go_with_a_shared_file() {
    for by_trash in [true, false] {
        let (mut bed, _) = bed(MemberRole::Viewer);
        let entry = bed.entry("in/a.txt");
        let rev = bed.find("in/a.txt").unwrap().record.file().unwrap().head.rev;
        let too_early = bed.change(TreeChange::SetMember { folder: entry, user: MEMBER, role: MemberRole::Editor });
        assert_eq!(refusal(&too_early), Some(&Refusal::NotAFolder), "release 0.1.0 decides the same");
        bed.group.level = onggi_types::format::Level(2);
        bed.add_member(entry, MemberRole::Editor);
        let change = match by_trash.then(|| bed.change(TreeChange::Trash { at: At::Entry(entry), expected_rev: None }))
        {
            Some(Outcome::EntryChanged(deleted)) => TreeChange::Purge { trashed: deleted.trashed.unwrap(), limit: 100 },
            _ => TreeChange::RemoveRevision { entry, rev },
        };
        bed.change(change);
        bed.check();
        assert_eq!(query::members(&bed.group.records, space(), entry).unwrap(), []);
    }
}

#[test]
fn a_stale_command_does_not_remove_a_share_that_was_recorded_again() {
    let mut bed = Bed::new();
    let rows = |bed: &Bed| crate::tree::query::shared_folder::shared(&bed.group.records, owner()).unwrap();
    let note = || OwnerChange::NoteShared { by: MEMBER, folder: EntryId(9), first: None };
    let forget = |noted_ms| OwnerChange::ForgetShared { by: MEMBER, folder: EntryId(9), noted_ms };
    bed.group.commit(note());
    let first = rows(&bed)[0].noted_ms;
    bed.group.commit(note());
    bed.group.commit(forget(first));
    let notes = rows(&bed);
    let [again] = &notes[..] else { panic!("{notes:?}") };
    assert!(again.noted_ms > first);
    bed.group.commit(forget(again.noted_ms));
    assert_eq!(rows(&bed), []);
}

/// Otherwise a client that follows the folder would learn former names, which may be the reason why the files were
/// deleted.
#[test]
fn the_feed_hides_entries_that_were_deleted_before_their_folder_was_moved_in() {
    let (mut bed, folder) = bed(MemberRole::Viewer);
    let seq = query::tree(&bed.group.records, owner(), TREE).unwrap().unwrap().seq;
    for at in ["in/a.txt", "out/b.txt"] {
        bed.change(TreeChange::Trash { at: At::Path(path(at)), expected_rev: None });
    }
    bed.change(TreeChange::Move { from: At::Path(path("out")), to: path("in/came"), rename: None });
    let after = ChangesAfter { seq, within: None };
    let page = query::changes(&bed.group.records, space(), folder, true, &after, 10).unwrap();
    let path_of = |event: TreeEvent| match event {
        TreeEvent::Changed { path, .. } | TreeEvent::Removed { path, .. } => path,
    };
    let told: Vec<String> = page.events.into_iter().map(path_of).collect();
    assert_eq!(told, ["/in/a.txt", "/in/came"]);
}

#[test]
fn nobody_can_flood_the_list_of_shares_of_another_user() {
    let mut bed = Bed::new();
    let mut note = |by, folder| bed.group.commit(OwnerChange::NoteShared { by, folder: EntryId(folder), first: None });
    for folder in 0..1_000 {
        assert_eq!(note(MEMBER, folder), Outcome::Done);
    }
    assert_eq!(refusal(&note(MEMBER, 1_000)), Some(&Refusal::TooManyEntries { limit: 1_000 }));
    assert_eq!(note(MEMBER, 999), Outcome::Done, "again");
    assert_eq!(note(UserId(8), 1_000), Outcome::Done);
}

#[test]
fn a_team_member_has_the_role_of_the_team_and_cannot_end_its_share() {
    let mut bed = Bed::new();
    bed.change(TreeChange::CreateFolder { path: path("in"), rename: None });
    let folder = bed.entry("in");
    let team = UserId(8);
    let through_team = |change| {
        let author = Author { user: MEMBER, device: "test".to_owned() };
        OwnerChange::Tree {
            origin: PathOrigin::Shared { team: Some(team), folder },
            bucket: TREE,
            author,
            quota_bytes: None,
            change,
        }
    };
    let create = || through_team(TreeChange::CreateFolder { path: path("new"), rename: None });
    bed.add_member(folder, MemberRole::Editor);
    assert_eq!(bed.group.commit(create()), Outcome::Refused(Refusal::NotAMember));
    bed.change(TreeChange::SetMember { folder, user: team, role: MemberRole::Viewer });
    assert_eq!(bed.group.commit(create()), Outcome::Refused(Refusal::RoleForbids));
    bed.change(TreeChange::SetMember { folder, user: team, role: MemberRole::Editor });
    assert!(matches!(bed.group.commit(create()), Outcome::EntryChanged(changed) if changed.path == "/new"));
    let end = through_team(TreeChange::RemoveMember { folder, user: team });
    assert_eq!(bed.group.commit(end), Outcome::Refused(Refusal::RoleForbids));
}

#[test]
fn two_managers_cannot_both_step_down() {
    let mut bed = Bed::new();
    bed.group.level = Level::NEWEST;
    let other = UserId(8);
    for user in [MEMBER, other] {
        bed.change(TreeChange::SetMember { folder: EntryId::ROOT, user, role: MemberRole::Manager });
    }
    assert_eq!(bed.change(TreeChange::StepDown { user: MEMBER, role: None, successor: Some(other) }), Outcome::Done);
    for successor in [Some(MEMBER), Some(other), None] {
        for role in [None, Some(MemberRole::Editor)] {
            let outcome = bed.change(TreeChange::StepDown { user: other, role, successor });
            assert_eq!(refusal(&outcome), Some(&Refusal::LastManager));
        }
    }
}
