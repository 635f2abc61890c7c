//! Finds users and team spaces by any spelling of their names.

use onggi_cluster::metadata::account::{UserRecord, query, space};
use onggi_cluster::metadata::view::MetadataView;

pub(crate) use onggi_formats::user_name::key;
pub use onggi_formats::user_name::{find_by_name, is_same};

/// Finds a person, and never a team space. Reads all users, unless the name is exact.
pub(crate) fn find(view: &dyn MetadataView, typed: &str) -> onggi_cluster::Result<Option<UserRecord>> {
    match query::user_by_name(view, typed)? {
        Some(user) if space::is_space(view, user.id)? => Ok(None),
        Some(user) => Ok(Some(user)),
        None => Ok(find_by_name(space::people(view)?, typed, |user| user.name.as_str())),
    }
}

/// Finds a team space by any spelling of its name, or else of its title. This reads all users.
pub(crate) fn find_space(view: &dyn MetadataView, typed: &str) -> onggi_cluster::Result<Option<UserRecord>> {
    let spaces = space::spaces(view)?;
    if let Some(named) = find_by_name(spaces.clone(), typed, |user| user.name.as_str()) {
        return Ok(Some(named));
    }
    let wanted = key(typed);
    for candidate in spaces {
        if space::title(view, candidate.id)?.is_some_and(|title| key(&title.text) == wanted) {
            return Ok(Some(candidate));
        }
    }
    Ok(None)
}

/// Returns whether a name is taken in a way that the command which creates a user or a space cannot see: in another
/// spelling, or as the title of a space.
pub(crate) fn is_taken_otherwise(view: &dyn MetadataView, name: &str) -> onggi_cluster::Result<bool> {
    // The command itself decides about a person of exactly this name, whom a sign-in may adopt.
    if let Some(user) = query::user_by_name(view, name)? {
        return space::is_space(view, user.id);
    }
    let wanted = key(name);
    Ok(query::users(view)?.iter().any(|user| key(&user.name) == wanted) || find_space(view, name)?.is_some())
}
