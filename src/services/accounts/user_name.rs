//! Compares user names as people type them, ignoring case, the Unicode form of accents, and surrounding spaces. Earlier
//! versions may have created users whose names differ only in these respects. Each such user is found by the exact
//! name.

use onggi_cluster::metadata::account::{UserRecord, query, space};
use onggi_cluster::metadata::view::MetadataView;

use crate::drive::name::folded;

/// Returns the normalized form that all spellings of a name share.
pub(super) fn key(typed: &str) -> String {
    if typed.is_ascii() { typed.trim().to_ascii_lowercase() } else { folded(onggi_formats::text::plain(typed).trim()) }
}

pub fn is_same(one: &str, other: &str) -> bool {
    one == other || key(one) == key(other)
}

/// Returns the item with exactly this name, or else the only one with another spelling of it.
pub fn find_by_name<T>(items: Vec<T>, typed: &str, name_of: fn(&T) -> &str) -> Option<T> {
    let wanted = key(typed);
    let mut alike: Vec<T> = items.into_iter().filter(|item| key(name_of(item)) == wanted).collect();
    if alike.len() > 1 {
        alike.retain(|item| name_of(item) == typed.trim());
    }
    alike.pop()
}

/// Finds a person, and never a team space. Reads all users, unless the name is exact.
pub(crate) fn find(view: &dyn MetadataView, typed: &str) -> onggi_cluster::Result<Option<UserRecord>> {
    match query::user_by_name(view, typed)? {
        Some(user) if space::is_space(view, user.id)? => Ok(None),
        Some(user) => Ok(Some(user)),
        None => Ok(find_by_name(space::people(view)?, typed, |user| user.name.as_str())),
    }
}

/// Finds a team space by any spelling of its name. This reads all users.
pub(crate) fn find_space(view: &dyn MetadataView, typed: &str) -> onggi_cluster::Result<Option<UserRecord>> {
    Ok(find_by_name(space::spaces(view)?, typed, |user| user.name.as_str()))
}

/// Returns whether a new user of this name would differ from another one only in spelling.
pub(crate) fn exists_in_other_spelling(view: &dyn MetadataView, name: &str) -> onggi_cluster::Result<bool> {
    let wanted = key(name);
    Ok(query::user_by_name(view, name)?.is_none() && query::users(view)?.iter().any(|user| key(&user.name) == wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exact_name_wins_and_a_doubtful_one_finds_nobody() {
        let found = |typed: &str| find_by_name(vec!["ana", "Ana", "Ben", "zoë"], typed, |name| *name);
        assert_eq!(["ana", " Ana ", "ANA"].map(found), [Some("ana"), Some("Ana"), None]);
        assert_eq!(["ben\u{a0}", "ZOE\u{308}", "zoe"].map(found), [Some("Ben"), Some("zoë"), None]);
    }
}
