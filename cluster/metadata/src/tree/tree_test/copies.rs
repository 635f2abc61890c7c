//! Tests copies that take several steps. Whatever happens between the steps, a linked copy shows the folder at one
//! point in time, and a dropped copy leaves no records.

use crate::bucket::query::owner_totals;
use crate::outcome::EntryChanged;
use crate::tree::query::{self, DEPTH_MAX};
use crate::tree::tree_test::*;
use crate::view::MemoryView;

/// The client's state of a copy in progress.
pub(crate) struct Copying {
    pub(crate) copy: EntryId,
    original: EntryId,
    to: String,
    rename: bool,
    /// The snapshot from which the copy is made.
    moment: MemoryView,
    after: Option<String>,
    pub(crate) is_full: bool,
    /// The names on the path to the last entry.
    at: Vec<String>,
    /// The expected contents.
    inside: BTreeMap<String, Option<u8>>,
}

impl Bed {
    pub(crate) fn begin(&mut self, from: &str, to: &str, rename: bool) -> Result<Copying, Refusal> {
        let original = self.entry(from);
        let moment = self.group.records.clone();
        let other = rename.then(|| other_name(to));
        match self.change(TreeChange::BeginCopy { from: original, to: path(to), rename: other }) {
            Outcome::CopyBegun { copy } => Ok(Copying {
                copy,
                original,
                to: to.to_owned(),
                rename,
                moment,
                after: None,
                is_full: false,
                at: Vec::new(),
                inside: BTreeMap::new(),
            }),
            Outcome::Refused(refusal) => Err(refusal),
            other => panic!("{other:?}"),
        }
    }

    /// Copies one page.
    fn fill(&mut self, copying: &mut Copying, limit: usize) -> Outcome {
        let after = copying.after.take();
        let page = query::originals(&copying.moment, space(), copying.original, after, limit).unwrap();
        for entry in &page.entries {
            copying.at.truncate(entry.depth as usize);
            copying.at.push(entry.name.name.clone());
            let Some(rev) = entry.rev else { continue };
            // Files that have been permanently deleted in the meantime are left out.
            let path = copying.at.join("/");
            match query::find_anywhere(&self.group.records, space(), entry.original).unwrap() {
                None => drop(copying.inside.remove(&path)),
                Some((record, _)) => {
                    let stored = query::revision(&self.group.records, space(), &record, rev).unwrap();
                    if stored.is_none() {
                        copying.inside.insert(path, Some(record.file().unwrap().head.etag.md5[0]));
                    }
                }
            }
        }
        copying.is_full = page.next.is_none();
        copying.after = page.next;
        self.change(TreeChange::FillCopy { copy: copying.copy, entries: page.entries })
    }

    pub(crate) fn fill_all(&mut self, copying: &mut Copying) {
        while !copying.is_full {
            assert_eq!(self.fill(copying, 1), Outcome::Done);
            self.check();
        }
    }

    pub(crate) fn link(&mut self, copying: &Copying) -> Result<EntryChanged, Refusal> {
        match self.change(TreeChange::LinkCopy { copy: copying.copy }) {
            Outcome::EntryChanged(changed) => Ok(changed),
            Outcome::Refused(refusal) => Err(refusal),
            other => panic!("{other:?}"),
        }
    }

    fn drop_step(&mut self, copying: &Copying, limit: u32) -> bool {
        match self.change(TreeChange::DropCopy { copy: copying.copy, limit }) {
            Outcome::Purged { more } => more,
            other => panic!("{other:?}"),
        }
    }

    fn seq(&self) -> u64 {
        query::tree(&self.group.records, owner(), TREE).unwrap().unwrap().seq
    }

    fn reserved(&self) -> u64 {
        query::tree(&self.group.records, owner(), TREE).unwrap().unwrap().reserved_bytes
    }

    fn copies(&self) -> usize {
        query::copies(&self.group.records, space(), None, 100).unwrap().len()
    }

    fn bytes(&self) -> u64 {
        owner_totals(&self.group.records, owner()).unwrap().bytes
    }
}

impl Run {
    pub(crate) fn begin_copy(&mut self, from: &str, to: &str, rename: bool) {
        let inside = self.model.inside(from);
        let expected = inside.is_some() && self.model.clone().copy(from, to, rename);
        let begun = self.bed.begin(from, to, rename);
        assert_eq!(begun.is_ok(), expected, "copy of {from} to {to}: {:?}", begun.err());
        if let (Ok(copying), Some(inside)) = (begun, inside) {
            self.copies.push(Copying { inside, ..copying });
        }
    }

    pub(crate) fn continue_copy(&mut self, pick: usize, limit: usize) {
        let Some(copying) = self.copies.get_mut(pick) else { return };
        if !copying.is_full {
            assert_eq!(self.bed.fill(copying, limit), Outcome::Done);
            return;
        }
        let expected = self.model.add_folder(&copying.to, copying.rename, &copying.inside);
        let linked = self.bed.link(copying);
        assert_eq!(linked.is_ok(), expected, "{linked:?}");
        if expected {
            self.copies.remove(pick);
        }
    }

    /// Runs one step of dropping a copy, which may remove only a part of it. `drop_all_copies` removes the rest.
    pub(crate) fn drop_copy(&mut self, pick: usize, limit: u32) {
        if pick < self.copies.len() {
            let dropped = self.copies.remove(pick);
            self.bed.drop_step(&dropped, limit);
        }
    }

    /// Drops all copies, as the tree job does with abandoned ones.
    pub(crate) fn drop_all_copies(&mut self) {
        for copy in query::copies(&self.bed.group.records, space(), None, 100).unwrap() {
            let drop_copy = TreeChange::DropCopy { copy: copy.folder.id, limit: 2 };
            while self.bed.change(drop_copy.clone()) == (Outcome::Purged { more: true }) {
                self.bed.check();
            }
        }
        self.bed.check();
        assert_eq!((self.bed.copies(), self.bed.reserved()), (0, 0));
    }
}

fn bed_with(files: &[&str]) -> Bed {
    let mut bed = Bed::new();
    for at in files {
        bed.put(at, WriteMode::Add, false, 1);
    }
    bed
}

#[test]
fn a_copy_shows_one_moment_whatever_is_done_between_its_steps() {
    let mut bed = bed_with(&["d/1", "d/2", "d/a/1", "d/a/b/1", "d/m/1", "d/m/2", "d/z"]);
    let mut copying = bed.begin("d", "new/copy", false).unwrap();
    bed.fill(&mut copying, 2);
    bed.put("d/z", WriteMode::Overwrite, false, 2);
    for (from, to) in [("d/m/1", "d/0"), ("d/a", "elsewhere"), ("d/m", "d/0m")] {
        let moved = bed.change(TreeChange::Move { from: At::Path(path(from)), to: path(to), rename: None });
        assert_eq!(refusal(&moved), None);
    }
    bed.put("d/new", WriteMode::Add, false, 3);
    bed.change(TreeChange::Trash { at: At::Path(path("d/2")), expected_rev: None });
    bed.change(TreeChange::Trash { at: At::Path(path("d")), expected_rev: None });
    bed.fill_all(&mut copying);
    bed.link(&copying).unwrap();
    bed.check();
    let there = bed.live().into_iter().filter(|(path, _)| path.starts_with("new/copy/"));
    let there: Vec<_> = there.filter_map(|(path, letter)| letter.map(|letter| format!("{path} {letter}"))).collect();
    let expected = ["1 1", "2 1", "a/1 1", "a/b/1 1", "m/1 1", "m/2 1", "z 1"].map(|file| format!("new/copy/{file}"));
    assert_eq!(there, expected);
}

#[test]
fn nothing_reaches_a_copy_before_it_is_linked() {
    let mut bed = bed_with(&["d/a/1", "d/2"]);
    let live = bed.live();
    let seq = bed.seq();
    let bytes = bed.bytes();
    let last = query::tree(&bed.group.records, owner(), TREE).unwrap().unwrap().last_entry;
    let mut copying = bed.begin("d", "e", false).unwrap();
    assert_eq!(bed.reserved(), bytes, "all its bytes are reserved");
    bed.fill_all(&mut copying);
    assert_eq!((bed.live(), bed.seq()), (live, seq), "no path leads there, and the feed has no row");
    assert_eq!((bed.bytes(), bed.reserved()), (2 * bytes, 0), "its contents are counted");
    for entry in last + 1..=last + 4 {
        let found = query::find(&bed.group.records, space(), &At::Entry(EntryId(entry))).unwrap();
        assert_eq!(found, None, "nor does an id lead there");
        let trash = TreeChange::Trash { at: At::Entry(EntryId(entry)), expected_rev: None };
        assert_eq!(refusal(&bed.change(trash)), Some(&Refusal::NoSuchEntry));
    }
    let linked = bed.link(&copying).unwrap();
    assert_eq!((linked.path.as_str(), bed.seq()), ("/e", seq + 1), "one change");
    let totals = linked.entry.totals();
    assert_eq!((totals.files, totals.folders, totals.bytes), (2, 2, bytes));
    assert_eq!(bed.link(&copying), Err(Refusal::NoSuchCopy), "it is linked once");
    bed.check();
}

#[test]
fn an_impossible_copy_is_refused_at_the_start() {
    let mut bed = bed_with(&["d/a/1", "file"]);
    let exists = |bed: &Bed, at| Refusal::EntryExists { entry: bed.entry(at), is_folder: at != "file" };
    let deep = vec!["x"; DEPTH_MAX + 1].join("/");
    for (from, to, expected) in [
        ("d", "d/copy", Refusal::IntoItself),
        ("d", "d/a/new/copy", Refusal::IntoItself),
        ("d", "d", exists(&bed, "d")),
        ("d", "FILE", exists(&bed, "file")),
        ("d", "file/copy", Refusal::NotAFolder),
        ("d", &deep, Refusal::PathTooDeep),
        ("file", "copy", Refusal::NotAFolder),
        ("nothing", "copy", Refusal::NoSuchEntry),
    ] {
        assert_eq!(bed.begin(from, to, false).err(), Some(expected), "{from} to {to}");
    }
    assert_eq!(bed.begin("d", "", false).err(), Some(Refusal::EntryExists { entry: EntryId::ROOT, is_folder: true }));
    let begin = TreeChange::BeginCopy { from: bed.entry("d"), to: path("copy"), rename: None };
    let over_quota = bed.change_within(Some(bed.bytes() + 39), begin);
    assert_eq!(refusal(&over_quota), Some(&Refusal::QuotaExceeded));
    assert_eq!((bed.copies(), bed.live().len()), (0, 4), "refused copies leave nothing");
    bed.check();
}

#[test]
fn the_name_of_a_copy_is_chosen_when_it_is_linked() {
    let mut bed = bed_with(&["d/1"]);
    let mut refused = bed.begin("d", "copy", false).unwrap();
    let mut renamed = bed.begin("d", "copy", true).unwrap();
    bed.fill_all(&mut refused);
    bed.fill_all(&mut renamed);
    bed.put("copy", WriteMode::Add, false, 1);
    assert_eq!(bed.link(&refused), Err(Refusal::EntryExists { entry: bed.entry("copy"), is_folder: false }));
    assert_eq!(bed.link(&renamed).unwrap().path, "/copy (1)");
    bed.check();
}

#[test]
fn permanently_deleted_entries_are_left_out_of_a_copy() {
    let mut bed = bed_with(&["d/1", "d/2/a", "d/3"]);
    let three = bed.entry("d/3");
    let rev = bed.find("d/3").unwrap().record.file().unwrap().head.rev;
    let mut copying = bed.begin("d", "copy", false).unwrap();
    bed.put("d/3", WriteMode::Overwrite, false, 2);
    bed.change(TreeChange::RemoveRevision { entry: three, rev });
    match bed.change(TreeChange::Trash { at: At::Path(path("d/2")), expected_rev: None }) {
        Outcome::EntryChanged(changed) => {
            bed.change(TreeChange::Purge { trashed: changed.trashed.unwrap(), limit: 100 });
        }
        other => panic!("{other:?}"),
    }
    bed.fill_all(&mut copying);
    bed.link(&copying).unwrap();
    let copied: Vec<_> = bed.live().into_iter().filter(|(path, _)| path.starts_with("copy/")).collect();
    let expected = [("copy/1", Some(1)), ("copy/2", None), ("copy/3", Some(2))];
    assert_eq!(copied, expected.map(|(path, letter)| (path.to_owned(), letter)));
    assert_eq!(bed.reserved(), 0, "nothing is reserved for them");
    bed.check();
}

#[test]
fn an_abandoned_copy_is_removed_in_steps() {
    let mut bed = bed_with(&["d/1", "d/2", "d/a/1", "d/a/2", "d/b"]);
    let bytes = bed.bytes();
    let mut copying = bed.begin("d", "copy", false).unwrap();
    bed.fill(&mut copying, 4);
    assert!(bed.bytes() > bytes && bed.reserved() > 0);
    assert!(bed.drop_step(&copying, 1));
    bed.check();
    assert_eq!(bed.reserved(), 0);
    assert_eq!(refusal(&bed.fill(&mut copying, 10)), Some(&Refusal::NoSuchCopy), "a dropped copy takes no entries");
    assert_eq!(bed.link(&copying), Err(Refusal::NoSuchCopy));
    while bed.drop_step(&copying, 1) {
        bed.check();
    }
    assert_eq!((bed.bytes(), bed.copies()), (bytes, 0));
    bed.check();
}

#[test]
fn entries_per_command_and_path_depth_are_limited() {
    let mut bed = Bed::new();
    for number in 0..=1_000 {
        bed.change(TreeChange::CreateFolder { path: path(&format!("d/{number}")), rename: None });
    }
    let copy = TreeChange::Copy { from: At::Path(path("d")), rev: None, to: path("copy"), rename: None };
    let too_many = Some(&Refusal::TooManyEntries { limit: 1_000 });
    assert_eq!(refusal(&bed.change(copy)), too_many);
    let mut copying = bed.begin("d", "copy", false).unwrap();
    assert_eq!(refusal(&bed.fill(&mut copying, 1_001)), too_many);

    let deep = vec!["x"; DEPTH_MAX].join("/");
    bed.change(TreeChange::CreateFolder { path: path(&deep), rename: None });
    let mut copying = bed.begin("x", "y/x", false).unwrap();
    assert_eq!(refusal(&bed.fill(&mut copying, 1_000)), Some(&Refusal::PathTooDeep));
    let mut copying = bed.begin("x", "z", false).unwrap();
    assert_eq!(bed.fill(&mut copying, 1_000), Outcome::Done);
    bed.link(&copying).unwrap();
}
