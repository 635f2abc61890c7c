use expect_test::{Expect, expect};
use icu_normalizer::DecomposingNormalizer;
use onggi_metadata::tree::EntryName;
use proptest::prelude::*;

use crate::drive_name::{entry_name, normalize_part, path_text, split_extension, tree_path};

fn check_names(names: &[&str], expected: Expect) {
    let shown = names.iter().map(|text| match entry_name(text) {
        Ok(EntryName { name, key }) => format!("{text:?}: {name} = {key}\n"),
        Err(rule) => format!("{text:?}: {}: {rule}\n", rule.code()),
    });
    expected.assert_eq(&shown.collect::<String>());
}

#[test]
fn equivalent_names_compare_equal() {
    check_names(
        &[
            "Straße",
            "STRASSE",
            "e\u{301}te\u{301}",
            "ÉTÉ",
            "ΣΊΣΥΦΟΣ",
            "σίσυφος",
            "Å",
            "ﬁle",
            "i̇",
            "İ",
            "ᾳ",
            "ΑΙ",
            "사과",
            "ANGSTROM\u{212b}",
        ],
        expect![[r#"
            "Straße": Straße = strasse
            "STRASSE": STRASSE = strasse
            "e\u{301}te\u{301}": été = été
            "ÉTÉ": ÉTÉ = été
            "ΣΊΣΥΦΟΣ": ΣΊΣΥΦΟΣ = σίσυφοσ
            "σίσυφος": σίσυφος = σίσυφοσ
            "Å": Å = å
            "ﬁle": ﬁle = file
            "i\u{307}": i̇ = i̇
            "İ": İ = i̇
            "ᾳ": ᾳ = αι
            "ΑΙ": ΑΙ = αι
            "사과": 사과 = 사과
            "ANGSTROMÅ": ANGSTROMÅ = angstromå
        "#]],
    );
}

#[test]
fn names_that_are_invalid_on_all_or_some_systems() {
    let long = "é".repeat(128);
    check_names(
        &[
            "",
            ".",
            "..",
            "...",
            "a/b",
            "a\0b",
            "a\nb",
            "a\u{85}b",
            "a\\b",
            "a:b",
            "at 10:30",
            "nul:1",
            "a*",
            "what?",
            "\"",
            "a<b",
            "a|b",
            "a ",
            "a.",
            " a",
            ".hidden",
            "CON",
            "con.txt",
            "Con .txt",
            "COM1",
            "com¹.log",
            "com10",
            "lpt0",
            "lpts",
            "nulls",
            "aux.tar.gz",
            "a.con",
            &long,
        ],
        expect![[r#"
            "": empty: a name must not be empty
            ".": dots: `.` and `..` are not allowed as names
            "..": dots: `.` and `..` are not allowed as names
            "...": ending: a name must not end in a space or a dot: Windows would drop it
            "a/b": slash: a name must not contain `/`
            "a\0b": control_character: a name must not contain control characters (U+0000)
            "a\nb": control_character: a name must not contain control characters (U+000A)
            "a\u{85}b": control_character: a name must not contain control characters (U+0085)
            "a\\b": character: `\` is not allowed in a name, because Windows does not support it (nor any of \ * ? " < > |)
            "a:b": character: a name must not begin with a letter and a colon: Windows would take it for a disk
            "at 10:30": at 10:30 = at 10:30
            "nul:1": device_name: `nul` is the name of a device on Windows, with any extension
            "a*": character: `*` is not allowed in a name, because Windows does not support it (nor any of \ * ? " < > |)
            "what?": character: `?` is not allowed in a name, because Windows does not support it (nor any of \ * ? " < > |)
            "\"": character: `"` is not allowed in a name, because Windows does not support it (nor any of \ * ? " < > |)
            "a<b": character: `<` is not allowed in a name, because Windows does not support it (nor any of \ * ? " < > |)
            "a|b": character: `|` is not allowed in a name, because Windows does not support it (nor any of \ * ? " < > |)
            "a ": ending: a name must not end in a space or a dot: Windows would drop it
            "a.": ending: a name must not end in a space or a dot: Windows would drop it
            " a":  a =  a
            ".hidden": .hidden = .hidden
            "CON": device_name: `CON` is the name of a device on Windows, with any extension
            "con.txt": device_name: `con` is the name of a device on Windows, with any extension
            "Con .txt": device_name: `Con` is the name of a device on Windows, with any extension
            "COM1": device_name: `COM1` is the name of a device on Windows, with any extension
            "com¹.log": device_name: `com¹` is the name of a device on Windows, with any extension
            "com10": com10 = com10
            "lpt0": device_name: `lpt0` is the name of a device on Windows, with any extension
            "lpts": lpts = lpts
            "nulls": nulls = nulls
            "aux.tar.gz": device_name: `aux` is the name of a device on Windows, with any extension
            "a.con": a.con = a.con
            "éééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééééé": too_long: a name has at most 255 bytes in UTF-8, this one has 256
        "#]],
    );
}

#[test]
fn stems_and_extensions() {
    let parts = |text: &str| {
        let (stem, extension) = split_extension(&entry_name(text).unwrap(), false);
        format!("{}|{}", stem.name, extension.name)
    };
    assert_eq!(parts("report.PDF"), "report|.PDF");
    assert_eq!(parts("archive.tar.gz"), "archive.tar|.gz");
    assert_eq!(parts(".bashrc"), ".bashrc|");
    assert_eq!(parts("Makefile"), "Makefile|");
    assert_eq!(parts("See p. 4 of it"), "See p. 4 of it|");
    let long = format!("{}.txt", "ü".repeat(125));
    let (stem, extension) = split_extension(&entry_name(&long).unwrap(), false);
    assert_eq!((stem.name.len(), extension.name.as_str()), (150, ".txt"));
    assert_eq!(split_extension(&entry_name("Version 1.2").unwrap(), true).0.name, "Version 1.2");
}

#[test]
fn paths() {
    let parsed = |text: &str| match tree_path(text) {
        Ok(path) => path_text(&path),
        Err(rule) => rule.code().to_owned(),
    };
    assert_eq!(parsed(""), "/");
    assert_eq!(parsed("/"), "/");
    assert_eq!(parsed("/A/b.txt"), "/A/b.txt");
    assert_eq!(parsed("/A/"), "/A");
    assert_eq!(parsed("A"), "not_absolute");
    assert_eq!(parsed("//"), "empty");
    assert_eq!(parsed("/a//b"), "empty");
    assert_eq!(parsed("/a/../b"), "dots");
    assert_eq!(parsed(&"/a".repeat(100)), "/a".repeat(100));
    assert_eq!(parsed(&"/a".repeat(101)), "too_deep");
    assert_eq!(parsed(&format!("/{}", "a".repeat(200)).repeat(21)), "path_too_long");
}

proptest! {
    #[test]
    fn names_are_equal_across_normalization_and_case(text in "\\PC{1,40}") {
        let name = normalize_part(&text);
        let decomposed = DecomposingNormalizer::new_nfd().normalize(&text).into_owned();
        prop_assert_eq!(&normalize_part(&decomposed).key, &name.key);
        prop_assert_eq!(&normalize_part(&name.name), &name);
        prop_assert_eq!(&normalize_part(&name.key).key, &name.key);
    }

    /// An accepted path is accepted again in the form in which it is shown, and has the same meaning.
    #[test]
    fn a_displayed_name_can_be_parsed_again(text in "(/[\\PC--[/]]{1,20}){1,5}") {
        if let Ok(path) = tree_path(&text) {
            prop_assert_eq!(&tree_path(&path_text(&path)).unwrap(), &path);
        }
    }

    /// A label between stem and extension gives an allowed name, whose key consists of the keys of its parts.
    #[test]
    fn a_label_fits(text in "\\PC{1,120}", number in 1..1000u32) {
        if let Ok(name) = entry_name(&text) {
            let (stem, extension) = split_extension(&name, false);
            let labelled = entry_name(&format!("{} ({number}){}", stem.name, extension.name)).unwrap();
            prop_assert_eq!(labelled.key, format!("{} ({number}){}", stem.key, extension.key));
        }
    }
}
