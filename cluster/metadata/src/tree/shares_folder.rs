//! The names of the folder in which WebDAV shows what others share with a user (docs/internals/file-tree.md). The folder
//! is not stored, and its names are reserved at the top of every tree.
//! Invariant: `apply` decides by these names, so changing them needs a new format level.

const NAME: &str = "Shared with me";
const FOLDED_NAME: &str = "shared with me";
/// The highest number that is appended to the name if the user has an own entry of that name.
const NUMBER_MAX: u32 = 100;

/// Returns the names that the folder can have. It takes the first one that is free.
pub fn names() -> impl Iterator<Item = String> {
    (1..=NUMBER_MAX).map(numbered)
}

fn numbered(number: u32) -> String {
    if number == 1 { NAME.to_owned() } else { format!("{NAME} ({number})") }
}

/// Returns whether a folded name is one of [`names`].
pub fn is_reserved(key: &str) -> bool {
    key.starts_with(FOLDED_NAME) && names().any(|name| name.eq_ignore_ascii_case(key))
}
