//! Tests that a save through temporary names preserves a file's identity, that a real rename does not, and that
//! temporary files skip the trash.

use crate::id::LinkId;
use crate::tree::command::{Brake, PathOrigin, Rewind, SaveFile};
use crate::tree::tree_test::*;
use crate::tree::{LinkRecord, LinkRole, MemberRole};

const EDITOR: UserId = UserId(7);

/// A tree with the file `in/a.xlsx`, which has the contents 1 and a link. `EDITOR` is a member of its folder.
struct Desk {
    bed: Bed,
    file: EntryId,
    user: UserId,
    quota_bytes: Option<u64>,
    client: Mirror,
}

impl Desk {
    fn new(user: UserId) -> Self {
        let mut bed = Bed::new();
        bed.group.level = Level::NEWEST;
        bed.put("in/a.xlsx", WriteMode::Add, false, 1);
        bed.change(TreeChange::SetMember { folder: bed.entry("in"), user: EDITOR, role: MemberRole::Editor });
        let file = bed.entry("in/a.xlsx");
        let client = Mirror::for_folder(EntryId::ROOT);
        let mut desk = Self { bed, file, user, quota_bytes: None, client };
        desk.run("link a.xlsx");
        desk
    }

    /// Runs steps like `put a 2; move a b`, with paths relative to `in`. A client follows the feed in small steps.
    fn run(&mut self, steps: &str) {
        for step in steps.split("; ") {
            let outcome = self.step(&step.split(' ').collect::<Vec<_>>());
            assert_eq!(refusal(&outcome), None, "`{step}` of `{steps}`");
            self.bed.check();
            self.client.step(&self.bed.group.records, space(), 2);
        }
        self.client.catch_up(&self.bed.group.records, space());
        assert_eq!(self.client.files(), self.bed.live(), "{steps}");
    }

    fn step(&mut self, words: &[&str]) -> Outcome {
        let user = self.user;
        let bucket = TREE;
        let quota_bytes = self.quota_bytes;
        let folder = self.bed.entry("in");
        let author = Author { user, device: "test".to_owned() };
        let place = |text: &str| if user == EDITOR { path(text) } else { path(&format!("in/{text}")) };
        let entry = words.get(1).map_or(self.file, |text| self.bed.entry(&format!("in/{text}")));
        let save = |to, is_move| SaveFile { from: entry, rev: None, to, mode: WriteMode::Overwrite, is_move };
        let change = match *words {
            ["put", at, letter] => {
                let letter: u8 = letter.parse().unwrap();
                let content = self.bed.content(u64::from(letter) * 40);
                let mode = WriteMode::Overwrite;
                self.bed.stored(&content);
                TreeChange::PutFile(PutFile { path: place(at), mode, rename: None, content, file: file(letter) })
            }
            ["move", _, to] => TreeChange::Move { from: At::Entry(entry), to: place(to), rename: None },
            ["copy", _, to] => TreeChange::Copy { from: At::Entry(entry), rev: None, to: place(to), rename: None },
            ["move-over", _, to] => TreeChange::Save(save(place(to), true)),
            ["copy-over", _, to] => TreeChange::Save(save(place(to), false)),
            ["delete", _] => {
                let brake = Brake { entries: u64::MAX, percent: 100 };
                TreeChange::Delete { at: At::Entry(entry), expected_rev: None, brake }
            }
            ["link", _] => return self.bed.change(TreeChange::CreateLink { link: link(entry, author) }),
            ["wait"] => {
                self.bed.group.time_ms += 2 * 3_600_000;
                return Outcome::Done;
            }
            ["editor"] => {
                self.user = EDITOR;
                return Outcome::Done;
            }
            _ => panic!("{words:?}"),
        };
        self.bed.group.commit(match user {
            EDITOR => OwnerChange::Tree {
                origin: PathOrigin::Shared { team: None, folder },
                bucket,
                author,
                quota_bytes,
                change,
            },
            _ => OwnerChange::Tree { origin: PathOrigin::Root, bucket, author, quota_bytes, change },
        })
    }

    /// The contents of the revisions of `a.xlsx`, newest first.
    fn history(&self) -> Vec<u8> {
        let record = self.bed.find("in/a.xlsx").unwrap().record;
        let earlier = query::revisions(&self.bed.group.records, space(), record.id, None, 100).unwrap();
        [&record.file().unwrap().head].into_iter().chain(&earlier).map(|revision| revision.etag.md5[0]).collect()
    }

    fn trash(&self) -> Vec<String> {
        let items = query::trash(&self.bed.group.records, space(), None, 100).unwrap();
        items.into_iter().map(|item| item.name.name).collect()
    }
}

fn link(entry: EntryId, created_by: Author) -> LinkRecord {
    LinkRecord {
        link: LinkId([entry.0 as u8; 16]),
        secret_hash: [0; 32],
        entry,
        role: LinkRole::View,
        created_ms: 0,
        created_by,
        expires_ms: None,
        password: None,
        downloads_max: None,
        downloads: 0,
    }
}

#[test]
fn every_way_of_saving_keeps_the_file_and_leaves_nothing_behind() {
    let ways = [
        "put next N; move-over next a.xlsx",
        "put next.tmp N; copy-over next.tmp a.xlsx; delete next.tmp",
        "put a.xlsx.tmp N; delete a.xlsx; move a.xlsx.tmp a.xlsx",
        "put a.xlsx.tmp N; delete a.xlsx; copy a.xlsx.tmp a.xlsx; delete a.xlsx.tmp",
        "delete a.xlsx; put a.xlsx N",
        // Excel on Windows, Vim, TextEdit, and a rename in S3.
        "put A1B20000 0; put A1B20000 N; move a.xlsx 34429E5E.tmp; move A1B20000 a.xlsx; delete 34429E5E.tmp",
        "put 4913 0; delete 4913; move a.xlsx a.xlsx~; put a.xlsx N; delete a.xlsx~",
        "put a.sb-1f-Ab/a.xlsx N; move a.xlsx a.sb-1f-Ab/old; move a.sb-1f-Ab/a.xlsx a.xlsx; delete a.sb-1f-Ab",
        "put next.tmp N; put a.xlsx N; delete next.tmp",
        "put next.tmp N; move a.xlsx old.tmp; delete old.tmp; move next.tmp a.xlsx",
    ];
    for (way, user) in ways.into_iter().flat_map(|way| [(way, UserId::ROOT), (way, EDITOR)]) {
        let mut desk = Desk::new(user);
        let before_ms = desk.bed.group.time_ms;
        ["2", "3", "4"].into_iter().for_each(|letter| desk.run(&way.replace('N', letter)));
        assert_eq!((desk.bed.entry("in/a.xlsx"), desk.history()), (desk.file, vec![4, 3, 2, 1]), "{way}");
        assert_eq!((desk.bed.live().len(), desk.trash()), (2, Vec::new()), "{way}");

        let mut rewind = Rewind { folder: EntryId::ROOT, to_ms: before_ms, cursor: None, limit: 100 };
        while let Outcome::Rewound(step) = desk.bed.change(TreeChange::Rewind(rewind))
            && step.next.is_some()
        {
            assert_eq!(step.counts.lost, 0, "{way}");
            rewind.cursor = step.next;
        }
        assert_eq!((desk.bed.entry("in/a.xlsx"), desk.history()[0]), (desk.file, 1), "{way}");
        desk.bed.group.drop_bucket(TREE, 3);
        desk.bed.group.check_all_is_gone(&desk.bed.blobs);
    }
}

#[test]
fn a_save_through_any_names_keeps_the_file_private() {
    for way in [
        "put next 2; move-over next a.xlsx",
        "put qzkxwp 2; delete a.xlsx; move qzkxwp a.xlsx",
        "put 9f3c1e77.xlsx 2; delete a.xlsx; move 9f3c1e77.xlsx a.xlsx",
        "put a.xlsx-0b9f3c1e 2; move a.xlsx wpxkzq; move a.xlsx-0b9f3c1e a.xlsx; delete wpxkzq",
        "move a.xlsx x7Qp2k; put a.xlsx 2; delete x7Qp2k",
    ] {
        let mut desk = Desk::new(UserId::ROOT);
        let mut file = file(5);
        let private = ("private".to_owned(), "true".to_owned());
        file.headers.user_metadata.push(private.clone());
        let content = desk.bed.content(40);
        let mode = WriteMode::Overwrite;
        desk.bed.stored(&content);
        desk.bed.change(TreeChange::PutFile(PutFile { path: path("in/a.xlsx"), mode, rename: None, content, file }));
        desk.run(way);
        let saved = desk.bed.find("in/a.xlsx").unwrap().record;
        assert_eq!((saved.id, desk.history()), (desk.file, vec![2, 5, 1]), "{way}");
        assert!(saved.file().unwrap().head.headers.user_metadata.contains(&private), "{way}");
    }
}

#[test]
fn a_rotated_file_keeps_its_identity() {
    let mut desk = Desk::new(UserId::ROOT);
    desk.run("put log.1 2; put log 3");
    let log = desk.bed.entry("in/log");
    desk.run("delete log.1; move log log.1; put log 4");
    assert_eq!(desk.bed.entry("in/log.1"), log);
}

#[test]
fn an_old_file_beside_a_shared_one_goes_to_the_trash() {
    let mut desk = Desk::new(UserId::ROOT);
    desk.bed.put(".onggi-saving-7/a.xlsx.pdf", WriteMode::Add, false, 2);
    desk.run("wait");
    let at = At::Path(path(".onggi-saving-7/a.xlsx.pdf"));
    let brake = Brake { entries: u64::MAX, percent: 100 };
    desk.bed.change(TreeChange::Delete { at, expected_rev: None, brake });
    assert_eq!(desk.trash(), ["a.xlsx.pdf"]);
}

#[test]
fn a_backup_stays_and_a_full_quota_does_not_break_a_save() {
    let mut desk = Desk::new(UserId::ROOT);
    desk.quota_bytes = Some(40 + 80 + 120);
    desk.run("put next.tmp 2; put next.tmp 3; move a.xlsx a.bak; move next.tmp a.xlsx");
    assert_eq!((desk.bed.entry("in/a.xlsx"), desk.history()), (desk.file, vec![3, 2, 1]));
    assert_eq!(desk.bed.live()["in/a.bak"], Some(1));
}

#[test]
fn another_file_that_takes_the_name_gets_no_link() {
    for steps in [
        "move a.xlsx 2025.xlsx; put a.xlsx 2",
        "put next.tmp 2; move a.xlsx 2025.xlsx; move next.tmp a.xlsx",
        "put b.xlsx 2; delete a.xlsx; move b.xlsx a.xlsx",
        "put b.xlsx 2; move a.xlsx swap.tmp; move b.xlsx a.xlsx; move swap.tmp b.xlsx",
        "put next.tmp 2; link next.tmp; delete a.xlsx; move next.tmp a.xlsx",
        "put next.tmp 2; wait; delete a.xlsx; move next.tmp a.xlsx",
        "delete a.xlsx; wait; put a.xlsx 2",
        "move a.xlsx a.bak; wait; put a.xlsx 2",
        "move a.xlsx a.bak; move a.bak b.bak; put a.xlsx 2",
        "delete a.xlsx; editor; put a.xlsx 2",
        "move a.xlsx a.bak; editor; put next.tmp 2; move next.tmp a.xlsx",
    ] {
        let mut desk = Desk::new(UserId::ROOT);
        desk.run(steps);
        assert_ne!(desk.bed.entry("in/a.xlsx"), desk.file, "{steps}");
        assert_eq!(desk.history(), [2], "{steps}");
        assert!(query::find_anywhere(&desk.bed.group.records, space(), desk.file).unwrap().is_some(), "{steps}");
    }
}

#[test]
fn a_file_with_its_own_history_is_not_merged_into_the_one_that_it_replaces() {
    for (steps, to) in [
        ("put b 2; put b 3", "a.xlsx"),
        ("put b 2; link b", "a.xlsx"),
        ("put b 2; wait", "a.xlsx"),
        ("put b 2; editor", "a.xlsx"),
        ("put b~ 2; put b 3", "b~"),
    ] {
        let mut desk = Desk::new(UserId::ROOT);
        desk.run(steps);
        assert_eq!(refusal(&desk.step(&["move-over", "b", to])), Some(&Refusal::PreconditionFailed), "{steps}");
    }
}

#[test]
fn only_helper_files_skip_the_trash() {
    let mut desk = Desk::new(EDITOR);
    desk.run("put ._a 2; put ._a 3; move ._a ._b; delete ._b; put .DS_Store 2; delete .DS_Store");
    desk.run("put notes.tmp 5; delete notes.tmp; put x.sb-1-A/text 6; delete x.sb-1-A");
    desk.run("move a.xlsx ._a; move ._a ._b; delete ._b");
    assert_eq!(desk.trash(), ["._b", "x.sb-1-A", "notes.tmp"]);
    desk.run("put x.sb-2-B/._a 2; delete x.sb-2-B");
    assert_eq!(desk.trash().len(), 3);
}

#[test]
fn older_levels_do_not_detect_saves() {
    let mut bed = Bed::new();
    bed.group.level = Level(2);
    bed.put("a", WriteMode::Add, false, 1);
    let first = bed.entry("a");
    bed.change(TreeChange::Move { from: At::Entry(first), to: path("a~"), rename: None });
    bed.put("a", WriteMode::Add, false, 2);
    assert_eq!(bed.entry("a~"), first);
}

#[test]
fn a_date_that_is_set_later_makes_no_revision_and_is_in_the_feed() {
    let mut desk = Desk::new(UserId::ROOT);
    desk.run("wait");
    let before = desk.bed.find("in/a.xlsx").unwrap().record;
    desk.bed.change(TreeChange::SetModified {
        entry: before.id,
        rev: before.file().unwrap().head.rev,
        client_modified_ms: 7,
        may_end_upload: true,
    });
    desk.bed.check();
    let after = desk.bed.find("in/a.xlsx").unwrap().record;
    assert_eq!((after.file().unwrap().head.client_modified_ms, desk.history()), (Some(7), vec![1]));
    assert!(after.file().unwrap().head.rev > before.file().unwrap().head.rev);
}
