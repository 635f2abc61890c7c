//! Tests that a drive can be rewound, step by step, to its state at any time, and then moved forward again.

use crate::outcome::RewindCounts;
use crate::tree::command::{Rewind, RewindCursor, RewindStage};
use crate::tree::tree_test::*;
use crate::tree::{MomentRecord, query};

/// The number of passes after which a rewind must find nothing to do.
const PASSES_MAX: usize = 4;

impl Bed {
    /// Runs all steps of one pass.
    fn rewind_once(&mut self, folder: EntryId, to_ms: u64, limit: u32) -> RewindCounts {
        let mut counts = RewindCounts::default();
        let mut cursor = None;
        loop {
            let rewind = Rewind { folder, to_ms, cursor, limit };
            match self.change(TreeChange::Rewind(rewind)) {
                Outcome::Rewound(step) => {
                    counts.add(step.counts);
                    cursor = step.next;
                }
                Outcome::RewoundPartly { step, overlong } => {
                    counts.add(RewindCounts { lost: step.counts.lost + overlong, ..step.counts });
                    cursor = step.next;
                }
                other => panic!("{other:?}"),
            }
            self.check();
            if cursor.is_none() {
                return counts;
            }
        }
    }

    pub(super) fn rewind(&mut self, folder: EntryId, to_ms: u64, limit: u32) -> RewindCounts {
        let mut counts = RewindCounts::default();
        for _ in 0..PASSES_MAX {
            let pass = self.rewind_once(folder, to_ms, limit);
            if pass.changes() == 0 {
                return RewindCounts { lost: pass.lost, ..counts };
            }
            counts.add(RewindCounts { lost: 0, ..pass });
        }
        panic!("a rewind that does not come to an end: {counts:?}");
    }

    fn preview(&self, folder: EntryId, to_ms: u64) -> RewindCounts {
        let mut counts = RewindCounts::default();
        let mut leaving = 0;
        let mut cursor = None;
        loop {
            let rewind = Rewind { folder, to_ms, cursor, limit: 3 };
            let step = query::preview(&self.group.records, space(), &rewind).unwrap().unwrap();
            counts.add(step.counts);
            leaving += step.leaving;
            cursor = step.next;
            if cursor.is_none() {
                return RewindCounts { removed: counts.removed - leaving, ..counts };
            }
        }
    }

    pub(super) fn trash(&mut self, at: &str) -> u64 {
        match self.change(TreeChange::Trash { at: At::Path(path(at)), expected_rev: None }) {
            Outcome::EntryChanged(changed) => changed.trashed.unwrap(),
            other => panic!("{other:?}"),
        }
    }

    fn move_to(&mut self, from: &str, to: &str) {
        let outcome = self.change(TreeChange::Move { from: At::Path(path(from)), to: path(to), rename: None });
        assert_eq!(refusal(&outcome), None);
    }

    pub(super) fn folder(&mut self, at: &str) {
        assert_eq!(refusal(&self.change(TreeChange::CreateFolder { path: path(at), rename: None })), None);
    }

    /// Formats the tree with one entry per line, such as `a/b.txt 3`. Folders end with a slash.
    fn format_entries(&self) -> String {
        let line = |(path, letter): (String, Option<u8>)| match letter {
            Some(letter) => format!("{path} {letter}"),
            None => format!("{path}/"),
        };
        self.live().into_iter().map(line).collect::<Vec<_>>().join(", ")
    }
}

#[test]
fn a_rewind_undoes_deletes_overwrites_moves_and_new_files() {
    let mut bed = Bed::new();
    for (at, letter) in [("d/kept", 1), ("d/changed", 1), ("d/moved", 1), ("d/gone", 1), ("x/deep/gone", 1)] {
        bed.put(at, WriteMode::Add, false, letter);
    }
    let then = bed.group.time_ms;
    let before = bed.format_entries();
    bed.put("d/changed", WriteMode::Overwrite, false, 2);
    bed.put("d/gone", WriteMode::Overwrite, false, 2);
    bed.trash("d/gone");
    bed.move_to("d/moved", "elsewhere/Moved");
    bed.trash("x");
    bed.put("new/a", WriteMode::Add, false, 3);
    bed.put("d/new", WriteMode::Add, false, 3);
    let after = bed.group.time_ms;
    let counts = RewindCounts { restored: 4, moved: 1, removed: 4, reset: 2, lost: 0 };
    assert_eq!(bed.preview(EntryId::ROOT, then), counts, "entries that leave a folder are not removed with it");
    let later = bed.format_entries();
    assert_eq!(bed.rewind(EntryId::ROOT, then, 500), counts);
    assert_eq!(bed.format_entries(), before);
    let seq = query::tree(&bed.group.records, owner(), TREE).unwrap().unwrap().seq;
    assert_eq!(bed.rewind(EntryId::ROOT, then, 500), RewindCounts::default(), "repeating it changes nothing");
    assert_eq!(query::tree(&bed.group.records, owner(), TREE).unwrap().unwrap().seq, seq);
    bed.rewind(EntryId::ROOT, after, 500);
    assert_eq!(bed.format_entries(), later, "a rewind can be rewound");
}

#[test]
fn a_single_folder_can_be_rewound() {
    let mut bed = Bed::new();
    for at in ["in/a", "in/b", "in/sub/c", "out/a", "out/b"] {
        bed.put(at, WriteMode::Add, false, 1);
    }
    let then = bed.group.time_ms;
    bed.put("out/a", WriteMode::Overwrite, false, 2);
    bed.put("in/a", WriteMode::Overwrite, false, 2);
    bed.trash("in/b");
    bed.move_to("in/sub", "out/sub");
    bed.move_to("out/b", "in/visitor");
    bed.put("out/b", WriteMode::Add, false, 3);
    bed.move_to("in", "renamed");
    let folder = bed.entry("renamed");
    bed.rewind(folder, then, 2);
    assert_eq!(
        bed.format_entries(),
        "out/, out/a 2, out/b 3, out/b (1) 1, renamed/, renamed/a 1, renamed/b 1, renamed/sub/, renamed/sub/c 1",
        "what is outside, and the folder's own name, stay as they are"
    );
}

#[test]
fn a_rewind_undoes_swapped_names_and_swapped_folders() {
    let mut bed = Bed::new();
    for (at, letter) in [("one", 1), ("two", 2), ("a/b/c", 3), ("docs/x.txt", 4), ("docs/y.txt", 5)] {
        bed.put(at, WriteMode::Add, false, letter);
    }
    let then = bed.group.time_ms;
    let before = bed.format_entries();
    bed.move_to("one", "three");
    bed.move_to("two", "one");
    bed.move_to("three", "two");
    bed.move_to("a/b", "b");
    bed.move_to("a", "b/a");
    bed.move_to("docs", "docs old");
    bed.folder("docs");
    bed.move_to("docs old/x.txt", "docs/X.txt");
    bed.trash("docs old");
    bed.rewind(EntryId::ROOT, then, 1);
    assert_eq!(bed.format_entries(), before);
}

#[test]
fn old_files_are_restored_from_a_new_folder_that_was_trashed() {
    let mut bed = Bed::new();
    for at in ["a", "b"] {
        bed.put(at, WriteMode::Add, false, 1);
    }
    let then = bed.group.time_ms;
    let before = bed.format_entries();
    bed.folder("new/below");
    bed.move_to("a", "new/below/a");
    bed.move_to("b", "new/b");
    bed.trash("new");
    assert_eq!(bed.preview(EntryId::ROOT, then).restored, 2);
    assert_eq!(bed.rewind(EntryId::ROOT, then, 500).restored, 2);
    assert_eq!(bed.format_entries(), before);
}

#[test]
fn permanently_deleted_entries_are_reported() {
    let mut bed = Bed::new();
    for at in ["purged", "d/inside", "removed"] {
        bed.put(at, WriteMode::Add, false, 1);
    }
    let entry = bed.entry("removed");
    let rev = bed.find("removed").unwrap().record.file().unwrap().head.rev;
    bed.group.time_ms += 2 * MomentRecord::SPAN_MS;
    let then = bed.group.time_ms;
    bed.put("removed", WriteMode::Overwrite, false, 2);
    bed.change(TreeChange::RemoveRevision { entry, rev });
    for at in ["purged", "d"] {
        let trashed = bed.trash(at);
        bed.change(TreeChange::Purge { trashed, limit: 100 });
    }
    bed.put("new", WriteMode::Add, false, 3);
    let trashed = bed.trash("new");
    bed.change(TreeChange::Purge { trashed, limit: 100 });
    let expected = RewindCounts { lost: 3, ..RewindCounts::default() };
    assert_eq!(bed.preview(EntryId::ROOT, then), expected);
    assert_eq!(bed.rewind(EntryId::ROOT, then, 500), expected);
    assert_eq!(bed.format_entries(), "removed 2", "a file whose old contents are gone stays as it is");
}

#[test]
fn entries_that_are_being_purged_count_as_lost() {
    let mut bed = Bed::new();
    for number in 0..3 {
        bed.put(&format!("d/{number}"), WriteMode::Add, false, 1);
    }
    let then = bed.group.time_ms;
    let trashed = bed.trash("d");
    assert_eq!(bed.change(TreeChange::Purge { trashed, limit: 1 }), Outcome::Purged { more: true });
    let expected = RewindCounts { lost: 1, ..RewindCounts::default() };
    assert_eq!(bed.preview(EntryId::ROOT, then), expected);
    assert_eq!(bed.rewind(EntryId::ROOT, then, 500), expected);
    assert_eq!(bed.format_entries(), "");
}

#[test]
fn an_unfinished_copy_is_invisible_to_a_rewind() {
    let mut bed = Bed::new();
    for at in ["d/1", "d/a/2"] {
        bed.put(at, WriteMode::Add, false, 1);
    }
    let mut copying = bed.begin("d", "copy", false).unwrap();
    bed.fill_all(&mut copying);
    let then = bed.group.time_ms;
    let before = bed.format_entries();
    bed.link(&copying).unwrap();
    bed.put("copy/1", WriteMode::Overwrite, false, 2);
    bed.move_to("copy/a", "a");
    let after = bed.group.time_ms;
    let later = bed.format_entries();
    bed.rewind(EntryId::ROOT, then, 500);
    assert_eq!(bed.format_entries(), before);
    bed.rewind(EntryId::ROOT, after, 500);
    assert_eq!(bed.format_entries(), later);
}

#[test]
fn a_rewind_handles_an_entry_that_was_moved_very_often() {
    let mut bed = Bed::new();
    bed.put("0", WriteMode::Add, false, 1);
    let times: Vec<u64> = (1..=70)
        .map(|number: u64| {
            bed.move_to(&(number - 1).to_string(), &number.to_string());
            bed.group.time_ms
        })
        .collect();
    bed.rewind(EntryId::ROOT, times[65], 500);
    assert_eq!(bed.format_entries(), "66 1", "only the latest places are remembered");
}

#[test]
fn each_of_many_revisions_is_found() {
    let mut bed = Bed::new();
    bed.group.level = Level::NEWEST;
    let write = |letter: u8| {
        bed.put("other", WriteMode::Overwrite, false, letter / 3);
        bed.put("file", WriteMode::Overwrite, false, letter);
        (bed.group.time_ms, bed.live())
    };
    let states: Vec<_> = (1..=40).map(write).collect();
    for (to_ms, then) in states {
        bed.rewind(EntryId::ROOT, to_ms, 500);
        assert_eq!(bed.live(), then);
    }
}

#[test]
fn a_step_below_folders_that_were_often_moved_ends_early() {
    let mut bed = Bed::new();
    bed.group.level = Level::NEWEST;
    bed.folder("a");
    for _ in 0..5 {
        for _ in 0..32 {
            bed.move_to("a", "b");
            bed.move_to("b", "a");
        }
        bed.move_to("a", "b/a");
        bed.move_to("b", "a");
    }
    let write = |bed: &mut Bed, letter| {
        for number in 0..70 {
            bed.put(&format!("a/a/a/a/a/a/{number}"), WriteMode::Overwrite, false, letter);
        }
    };
    write(&mut bed, 1);
    let to_ms = bed.group.time_ms;
    let then = bed.live();
    write(&mut bed, 2);
    let cursor = Some(RewindCursor::begin(RewindStage::Contents, u64::MAX));
    let rewind = Rewind { folder: EntryId::ROOT, to_ms, cursor, limit: 500 };
    let preview = query::preview(&bed.group.records, space(), &rewind).unwrap().unwrap();
    let Outcome::Rewound(step) = bed.change(TreeChange::Rewind(rewind)) else { panic!("no step") };
    assert!(step.next.is_some() && (1..70).contains(&step.counts.reset), "{step:?}");
    assert_eq!((preview.counts, preview.next), (step.counts, step.next));
    assert_eq!(bed.rewind(EntryId::ROOT, to_ms, 500).reset, 70 - step.counts.reset);
    assert_eq!(bed.live(), then);
}

#[test]
fn a_rewind_reaches_back_only_as_far_as_the_history() {
    let mut bed = Bed::new();
    let rewind = |to_ms, folder| TreeChange::Rewind(Rewind { folder, to_ms, cursor: None, limit: 10 });
    bed.group.time_ms = 5 * MomentRecord::SPAN_MS;
    for at in ["a", "b"] {
        bed.put(at, WriteMode::Add, false, 1);
        bed.trash(at);
        bed.group.time_ms += 5 * MomentRecord::SPAN_MS;
    }
    let before_ms = bed.group.time_ms;
    bed.put("c", WriteMode::Add, false, 1);
    let earliest_ms = || query::earliest(&bed.group.records, space()).unwrap();
    assert_eq!(earliest_ms(), Some(0));
    assert_eq!(bed.change(TreeChange::TrimFeed { before_ms, limit: 100 }), Outcome::Purged { more: false });
    let earliest_ms = query::earliest(&bed.group.records, space()).unwrap().unwrap();
    assert!(earliest_ms > 10 * MomentRecord::SPAN_MS && earliest_ms <= before_ms, "{earliest_ms}");
    let refused = bed.change(rewind(earliest_ms - 1, EntryId::ROOT));
    assert_eq!(refusal(&refused), Some(&Refusal::TooFarBack { earliest_ms }));
    assert!(matches!(bed.change(rewind(earliest_ms, EntryId::ROOT)), Outcome::Rewound(_)));
    let file = bed.entry("c");
    assert_eq!(refusal(&bed.change(rewind(before_ms, file))), Some(&Refusal::NotAFolder));
    assert_eq!(refusal(&bed.change(rewind(before_ms, EntryId(99)))), Some(&Refusal::NoSuchEntry));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    /// States at any time can be restored, one after another in any order; clients that follow the feed end with the
    /// same files.
    #[test]
    fn any_earlier_state_can_be_restored(
        steps in prop::collection::vec((steps(), 0..3u64), 1..40),
        picks in prop::collection::vec((any::<prop::sample::Index>(), 1..5u32), 1..4),
    ) {
        let mut run = Run::new();
        let mut states = vec![(run.bed.group.time_ms, run.bed.live())];
        for (step, spans) in &steps {
            // Permanently deleted contents cannot be restored.
            if !matches!(step, Step::Purge { .. } | Step::RemoveRevision { .. }) {
                run.step(step);
                states.push((run.bed.group.time_ms, run.bed.live()));
                run.bed.group.time_ms += spans * MomentRecord::SPAN_MS * 3 / 4;
            }
        }
        for (pick, limit) in &picks {
            let (to_ms, then) = pick.get(&states).clone();
            run.bed.rewind(EntryId::ROOT, to_ms, *limit);
            assert_eq!(run.bed.live(), then, "at {to_ms}");
            states.push((run.bed.group.time_ms, then));
        }
        for mut client in run.clients {
            client.catch_up(&run.bed.group.records, space());
            assert_eq!(client.files(), run.bed.live(), "a client that followed the feed");
        }
    }
}
