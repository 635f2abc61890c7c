//! Compares user names as people type them, ignoring case, the Unicode form of accents, and surrounding spaces. Earlier
//! versions may have created users whose names differ only in these respects. Each such user is found by the exact
//! name.

use crate::drive_name::folded;
use crate::text;

/// Returns the normalized form that all spellings of a name share.
pub fn key(typed: &str) -> String {
    if typed.is_ascii() { typed.trim().to_ascii_lowercase() } else { folded(text::plain(typed).trim()) }
}

pub fn is_same(one: &str, other: &str) -> bool {
    one == other || key(one) == key(other)
}

/// Returns the item with exactly this name, or else the only one with another spelling of it.
pub fn find_by_name<T>(items: Vec<T>, typed: &str, name_of: fn(&T) -> &str) -> Option<T> {
    let wanted = key(typed);
    let mut matching: Vec<T> = items.into_iter().filter(|item| key(name_of(item)) == wanted).collect();
    if matching.len() > 1 {
        matching.retain(|item| name_of(item) == typed.trim());
    }
    matching.pop()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exact_name_wins_and_an_ambiguous_one_finds_nobody() {
        let found = |typed: &str| find_by_name(vec!["ana", "Ana", "Ben", "zoë"], typed, |name| *name);
        assert_eq!(["ana", " Ana ", "ANA"].map(found), [Some("ana"), Some("Ana"), None]);
        assert_eq!(["ben\u{a0}", "ZOE\u{308}", "zoe"].map(found), [Some("Ben"), Some("zoë"), None]);
    }
}
