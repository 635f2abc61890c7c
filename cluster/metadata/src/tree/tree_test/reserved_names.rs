//! Tests of the names that are reserved for the folder of shares.

use super::*;

const RESERVED: &str = "Shared with me";

#[test]
fn no_change_gives_an_entry_a_reserved_name() {
    let mut bed = Bed::new();
    bed.group.level = Level(4);
    bed.put("folder/a", WriteMode::Add, false, 1);
    let folder = At::Path(path("folder"));
    for change in [
        TreeChange::CreateFolder { path: path(RESERVED), rename: None },
        TreeChange::CreateFolder { path: path("SHARED with me (100)/below"), rename: None },
        TreeChange::Move { from: folder.clone(), to: path(RESERVED), rename: None },
        TreeChange::Copy { from: folder, rev: None, to: path(RESERVED), rename: None },
    ] {
        assert_eq!(refusal(&bed.change(change.clone())), Some(&Refusal::NameReserved), "{change:?}");
    }
    assert_eq!(refusal(&bed.put(RESERVED, WriteMode::Add, false, 1)), Some(&Refusal::NameReserved));
    for free in ["folder/Shared with me", "Shared with me (1)", "Shared with me (02)", "Shared with me too"] {
        assert_eq!(refusal(&bed.put(free, WriteMode::Add, false, 1)), None, "{free}");
    }
    bed.check();
}

#[test]
fn a_folder_of_an_earlier_release_stays_and_is_restored_under_another_name() {
    let mut bed = Bed::new();
    bed.group.level = Level(3);
    bed.put("Shared with me/old", WriteMode::Add, false, 1);
    bed.group.level = Level(4);
    assert_eq!(refusal(&bed.put("Shared with me/sub/new", WriteMode::Add, false, 1)), None);
    let deleted = bed.change(TreeChange::Trash { at: At::Path(path(RESERVED)), expected_rev: None });
    let Outcome::EntryChanged(deleted) = deleted else { panic!("{deleted:?}") };
    let trashed = deleted.trashed.unwrap();
    let rename = AutoRename { stem: name(RESERVED), label: name(""), extension: name("") };
    assert_eq!(refusal(&bed.change(TreeChange::Untrash { trashed, to: None, rename: Some(rename) })), None);
    assert!(bed.find("Shared with me (1)/old").is_some());
    bed.check();
}
