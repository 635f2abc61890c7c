//! Tests that the path limits apply to every change that gives entries another parent, and that longer paths from
//! earlier releases still work.

use crate::limits::{ENTRY_PATH_BYTES, ENTRY_PATH_NAMES, PAGE_PATH_BYTES};
use crate::object::query::ListObjects;
use crate::tree::command::{Below, PathOrigin, Rewind, RewindCursor, RewindStage};
use crate::tree::tree_test::*;

/// Returns a path that repeats one name.
fn chain(name: &str, names: usize) -> String {
    vec![name; names].join("/")
}

fn walk_of(folder: EntryId, limit: usize) -> Walk {
    Walk { folder, prefix: String::new(), recursive: true, after: None, unchanged_since: None, limit }
}

fn newest() -> Bed {
    let mut bed = Bed::new();
    bed.group.level = Level::NEWEST;
    bed
}

impl Bed {
    fn refusal_of(&mut self, change: TreeChange) -> Option<Refusal> {
        let outcome = self.change(change);
        assert_ne!(outcome, Outcome::Unfinished);
        refusal(&outcome).cloned()
    }

    fn try_move(&mut self, from: &str, to: &str) -> Option<Refusal> {
        self.refusal_of(TreeChange::Move { from: At::Path(path(from)), to: path(to), rename: None })
    }

    fn try_untrash(&mut self, trashed: u64, to: Option<&str>) -> Option<Refusal> {
        self.refusal_of(TreeChange::Untrash { trashed, to: to.map(path), rename: None })
    }
}

#[test]
fn moves_copies_and_restores_stop_at_the_limit_on_names() {
    let mut bed = newest();
    bed.put(&format!("{}/file", chain("a", 59)), WriteMode::Add, false, 1);
    let fits = chain("b", 41);
    let too_deep = chain("c", 42);
    let copy = |to: &str| TreeChange::Copy { from: At::Path(path("a")), rev: None, to: path(to), rename: None };
    assert_eq!(bed.try_move("a", &too_deep), Some(Refusal::PathTooDeep));
    assert_eq!(bed.refusal_of(copy(&too_deep)), Some(Refusal::PathTooDeep));
    let mut copying = bed.begin("a", &too_deep, false).unwrap();
    bed.fill_all(&mut copying);
    assert_eq!(bed.link(&copying).err(), Some(Refusal::PathTooDeep));
    assert_eq!(bed.refusal_of(copy(&chain("d", 41))), None);
    assert_eq!(bed.try_move("d", "e/d"), Some(Refusal::PathTooDeep), "the copy counts in the folders above it");
    let trashed = bed.trash("a");
    assert_eq!(bed.try_untrash(trashed, Some(&too_deep)), Some(Refusal::PathTooDeep));
    assert_eq!(bed.try_untrash(trashed, Some(&fits)), None);
    assert!(bed.find("c").is_none(), "a refused change leaves no parents behind");
    bed.check();
}

#[test]
fn new_entries_stop_at_the_limits_wherever_their_path_begins() {
    let mut bed = newest();
    let author = Author { user: UserId::ROOT, device: "test".to_owned() };
    let long = chain(&"n".repeat(255), 15);
    for (parents, fits, exceeds, expected) in [
        (chain("a", ENTRY_PATH_NAMES - 1), "b".to_owned(), "c/d".to_owned(), Refusal::PathTooDeep),
        (long, format!("b/{}", "b".repeat(254)), format!("c/{}", "c".repeat(255)), Refusal::PathTooLong),
    ] {
        bed.folder(&parents);
        let folder = bed.entry(&parents);
        for (below, expected) in [(fits, None), (exceeds, Some(expected))] {
            let change = TreeChange::CreateFolder { path: path(&below), rename: None };
            let below = Below { folder, seen: None, kept: None };
            let author = author.clone();
            let create =
                OwnerChange::Tree { origin: PathOrigin::Below(below), bucket: TREE, author, quota_bytes: None, change };
            assert_eq!(refusal(&bed.group.commit(create)), expected.as_ref());
        }
    }
    let file = bed.put(&chain("a", ENTRY_PATH_NAMES + 1), WriteMode::Add, false, 1);
    assert_eq!(refusal(&file), Some(&Refusal::PathTooDeep));
    bed.check();
}

#[test]
fn a_longer_name_stops_at_the_limit_on_bytes_until_the_long_path_is_gone() {
    let mut bed = newest();
    let deepest = format!("a/{}", chain(&"n".repeat(249), 16));
    bed.folder(&deepest);
    let longest = "b".repeat(ENTRY_PATH_BYTES - deepest.len() + 1);
    assert_eq!(bed.try_move("a", &format!("{longest}b")), Some(Refusal::PathTooLong));
    assert_eq!(bed.try_move("a", &longest), None);
    bed.trash(&deepest.replacen('a', &longest, 1));
    assert_eq!(bed.try_move(&longest, &format!("{longest}b")), None);
    bed.check();
}

#[test]
fn a_rewind_leaves_what_would_be_too_deep_at_its_former_place() {
    let mut bed = newest();
    let former = format!("{}/moved", chain("a", 60));
    bed.folder(&former);
    bed.folder("f");
    let to_ms = bed.group.time_ms;
    assert_eq!(bed.try_move(&former, "f/moved"), None);
    bed.folder(&format!("f/moved/{}", chain("b", 60)));
    let cursor = Some(RewindCursor::begin(RewindStage::Places, u64::MAX));
    let first = bed.change(TreeChange::Rewind(Rewind { folder: bed.entry("f"), to_ms, cursor, limit: 500 }));
    assert!(matches!(&first, Outcome::RewoundPartly { step, overlong: 1 } if step.counts.lost == 0), "{first:?}");
    let counts = bed.rewind(bed.entry("f"), to_ms, 100);
    assert!(counts.removed > 0 && counts.moved == 1, "it moves back once the new folders are gone: {counts:?}");
    assert!(bed.live().keys().all(|path| path.split('/').count() <= ENTRY_PATH_NAMES));
}

#[test]
fn paths_that_are_already_too_deep_can_be_restored_and_moved_up() {
    let mut bed = Bed::new();
    bed.put(&format!("{}/file", chain("a", 90)), WriteMode::Add, false, 1);
    assert_eq!(bed.try_move("a", &chain("b", 90)), None);
    assert_eq!(bed.try_move("b", "x/y/b"), None);
    bed.group.level = Level::NEWEST;
    assert_eq!(bed.try_move("x", "deeper/x"), Some(Refusal::PathTooDeep));
    assert_eq!(bed.try_move("x", "longer"), None, "the limit on bytes is far away");
    let trashed = bed.trash("longer/y");
    assert_eq!(bed.try_untrash(trashed, None), None);
    assert_eq!(bed.try_move("longer/y/b", "b"), None, "up, although not far enough");
    assert_eq!(bed.try_move(&chain("b", 90), "a"), None);
    assert!(bed.find(&format!("{}/file", chain("a", 90))).is_some());
    bed.check();
}

#[test]
fn a_large_folder_of_an_earlier_release_is_measured_in_steps_and_once() {
    let mut bed = Bed::new();
    (0..30).for_each(|number| bed.folder(&format!("top/0/0/{number}")));
    let mut copy = |from: &str, to: String| {
        let copy = TreeChange::Copy { from: At::Path(path(from)), rev: None, to: path(&to), rename: None };
        assert_eq!(bed.refusal_of(copy), None);
    };
    (1..30).for_each(|number| copy("top/0/0", format!("top/0/{number}")));
    (1..6).for_each(|number| copy("top/0", format!("top/{number}")));
    bed.folder(&format!("top/z/{}", chain("a", 90)));
    bed.group.level = Level::NEWEST;
    let to = format!("{}/top", chain("b", 9));
    let too_deep = TreeChange::Move { from: At::Path(path("top")), to: path(&to), rename: None };
    assert_eq!(bed.change(too_deep.clone()), Outcome::Unfinished);
    assert!(bed.find("top").is_some() && bed.find("b").is_none());
    // The new entries are added to a folder that has already been measured.
    bed.folder(&format!("top/0/0/{}", chain("c", 50)));
    bed.check();
    assert_eq!(bed.refusal_of(too_deep), Some(Refusal::PathTooDeep));
    assert_eq!(bed.try_move("top", &chain("b", 9)), None);
    assert_eq!(bed.try_move(&chain("b", 9), "top"), None);
    assert_eq!(bed.try_move("top", "d/top"), None);
    bed.check();
}

#[test]
fn a_tree_of_a_thousand_levels_is_listed_searched_and_purged() {
    let mut bed = Bed::new();
    let folders = chain(&"n".repeat(255), 19);
    bed.put(&format!("0/{folders}/file"), WriteMode::Add, false, 1);
    for number in 1..50 {
        assert_eq!(bed.try_move(&(number - 1).to_string(), &format!("{number}/{folders}/m")), None);
    }
    bed.group.level = Level::NEWEST;
    let view = &bed.group.records;
    let all = walk_of(EntryId::ROOT, 2_000);
    let page = query::walk(view, space(), &all).unwrap();
    let path_bytes: usize = page.entries.iter().map(|walked| walked.path.len()).sum();
    assert!(page.next.is_some() && path_bytes < 2 * PAGE_PATH_BYTES, "{path_bytes}");
    let matches = query::walk_where(view, space(), &all, &|name, _| name == "file").unwrap();
    assert_eq!((matches.entries.len(), matches.next), (1, None));
    let keys = query::as_bucket::list_objects(view, space(), &ListObjects { limit: 5, ..ListObjects::default() });
    assert_eq!(keys.unwrap().objects[0].0, matches.entries[0].path);
    let trashed = bed.trash("49");
    while bed.change(TreeChange::Purge { trashed, limit: 600 }) == (Outcome::Purged { more: true }) {}
    bed.check();
    assert_eq!(query::tree(&bed.group.records, owner(), TREE).unwrap().unwrap().trash.folders, 0);
}

#[test]
fn a_page_that_ends_with_a_folder_continues_beside_it_unless_the_walk_is_recursive() {
    let mut bed = Bed::new();
    ["a/inside", "b"].into_iter().for_each(|at| bed.folder(at));
    let first = Walk { recursive: false, ..walk_of(EntryId::ROOT, 1) };
    let after = query::walk(&bed.group.records, space(), &first).unwrap().next;
    let second = query::walk(&bed.group.records, space(), &Walk { after, ..first }).unwrap();
    assert_eq!(second.entries[0].path, "b");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, ..ProptestConfig::default() })]

    /// Some folders were written by an earlier release, and the recorded bounds become stale.
    #[test]
    fn a_move_is_refused_exactly_if_a_path_would_exceed_a_limit(
        old_chains in 0usize..5,
        moves in prop::collection::vec((any::<prop::sample::Index>(), any::<prop::sample::Index>(), 0usize..250), 12),
    ) {
        let mut bed = Bed::new();
        for (number, name_bytes) in [1, 1, 1, 70].into_iter().enumerate() {
            bed.group.level = if number < old_chains { Level::FIRST } else { Level::NEWEST };
            bed.folder(&format!("{number}/{}", chain(&"n".repeat(name_bytes), 55)));
        }
        bed.group.level = Level::NEWEST;
        for (number, (from, into, name_bytes)) in moves.into_iter().enumerate() {
            let all = query::walk(&bed.group.records, space(), &walk_of(EntryId::ROOT, 1_000)).unwrap().entries;
            let from = &from.get(&all).path;
            let into = &into.get(&all).path;
            let to = format!("{into}/m{number}{}", "m".repeat(name_bytes));
            let inside = format!("{from}/");
            let below = all.iter().filter_map(|walked| walked.path.strip_prefix(&inside));
            let mut paths = below.map(|below| format!("{to}/{below}")).chain([to.clone()]);
            let exceeds = paths.any(|path| path.len() > ENTRY_PATH_BYTES || path.split('/').count() > ENTRY_PATH_NAMES);
            assert_eq!(bed.try_move(from, &to).is_some(), exceeds || to.starts_with(&inside));
        }
        bed.check();
    }
}
