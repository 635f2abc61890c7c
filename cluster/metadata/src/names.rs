//! Names: rules for the names of users, teams and buckets, which come from operators, clients and other regions.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use crate::id::UserId;
use crate::limits::{
    BUCKET_NAME_BYTES as BUCKET_NAME_BYTES_MAX, TEAM_NAME_CHARACTERS, USER_NAME_CHARACTERS as USER_NAME_CHARS_MAX,
};

const BUCKET_NAME_BYTES: RangeInclusive<usize> = 3..=BUCKET_NAME_BYTES_MAX;

/// Amazon reserves these for its own kinds of buckets. `amzn-s3-demo-` is allowed, because people paste examples from
/// its documentation.
const RESERVED_PREFIXES: [&str; 2] = ["xn--", "sthree-"];

const RESERVED_SUFFIXES: [&str; 5] = ["-s3alias", "--ol-s3", ".mrap", "--x-s3", "--table-s3"];

/// A name that breaks the rules. A long name is cut, so that the message does not repeat it in full.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidName {
    #[error("`{}` is not a valid user name: use 1 to {USER_NAME_CHARS_MAX} letters, digits or - _ . @ +", .0.escape_debug())]
    User(String),
    #[error(
        "`{}` is not a valid team name: use 1 to {TEAM_NAME_CHARACTERS} letters and digits, with spaces or - _ . @ + / & ( ) :",
        .0.escape_debug()
    )]
    Team(String),
}

/// Checks a user name. A valid name is safe in paths, log lines and tables.
pub fn check_user_name(name: &str) -> Result<(), InvalidName> {
    let well_formed = |c: char| c.is_alphanumeric() || "-_.@+".contains(c);
    if (1..=USER_NAME_CHARS_MAX).contains(&name.chars().count()) && name.chars().all(well_formed) {
        return Ok(());
    }
    Err(InvalidName::User(name.chars().take(USER_NAME_CHARS_MAX + 1).collect()))
}

/// Checks a team name. Groups of directories often have spaces, or are paths.
pub fn check_team_name(name: &str) -> Result<(), InvalidName> {
    let well_formed = |c: char| c.is_alphanumeric() || " -_.@+/&():".contains(c);
    let is_trimmed_text = name.trim() == name && name.chars().any(char::is_alphanumeric);
    if is_trimmed_text && name.chars().count() <= TEAM_NAME_CHARACTERS && name.chars().all(well_formed) {
        return Ok(());
    }
    Err(InvalidName::Team(name.chars().take(TEAM_NAME_CHARACTERS + 1).collect()))
}

/// Returns what is wrong with a bucket name.
pub fn check_bucket_name(name: &str) -> Result<(), &'static str> {
    check_bucket_syntax(name)?;
    check_bucket_not_reserved(name)
}

/// Like `check_bucket_name`, but accepts the names that Amazon reserves, as MinIO does.
pub fn check_bucket_syntax(name: &str) -> Result<(), &'static str> {
    let bytes = name.as_bytes();
    let is_letter_or_digit = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    if !BUCKET_NAME_BYTES.contains(&bytes.len()) {
        return Err("it must have 3 to 63 characters");
    }
    if !bytes.iter().all(|&byte| is_letter_or_digit(byte) || byte == b'-' || byte == b'.') {
        return Err("only lower-case letters, digits, hyphens and dots are allowed");
    }
    if !is_letter_or_digit(bytes[0]) || !is_letter_or_digit(bytes[bytes.len() - 1]) {
        return Err("it must begin and end with a letter or digit");
    }
    if name.contains("..") {
        return Err("it must not have two dots in a row");
    }
    if name.parse::<Ipv4Addr>().is_ok() {
        return Err("it looks like an IP address");
    }
    Ok(())
}

/// Refuses the prefixes and suffixes that Amazon reserves.
pub fn check_bucket_not_reserved(name: &str) -> Result<(), &'static str> {
    let reserved = RESERVED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || RESERVED_SUFFIXES.iter().any(|suffix| name.ends_with(suffix));
    if reserved {
        return Err("its prefix or suffix is reserved");
    }
    Ok(())
}

/// Returns the names that the bucket of a user's drive may have: one with the user's name, if this is a valid bucket
/// name, and two with the user's number. The second is for stores in which a user named like a number has the first.
pub fn drive_bucket_names(user: UserId, name: &str) -> Vec<String> {
    let by_name = Some(format!("{name}{DRIVE_SUFFIX}")).filter(|name| check_bucket_name(name).is_ok());
    let by_number = ["", "-2"].map(|tail| format!("u{}{tail}{DRIVE_SUFFIX}", user.0));
    by_name.into_iter().chain(by_number).collect()
}

/// Returns the names for the bucket of a new drive, in order of preference. They never include the numbered name of
/// another user.
pub fn new_drive_bucket_names(user: UserId, name: &str) -> Vec<String> {
    let number = name.strip_prefix('u').map(|rest| rest.strip_suffix("-2").unwrap_or(rest));
    let is_numbered = number.is_some_and(|number| number.parse::<u64>().is_ok());
    drive_bucket_names(user, if is_numbered { "" } else { name })
}

/// The suffix that only the names of drives' buckets have. It shows for which kind of bucket a reservation is.
pub const DRIVE_SUFFIX: &str = "--drive";

#[cfg(test)]
mod tests {
    use crate::id::UserId;
    use crate::names::{check_bucket_name, check_user_name, drive_bucket_names, new_drive_bucket_names};

    #[test]
    fn no_user_takes_the_numbered_drive_of_another() {
        assert_eq!(new_drive_bucket_names(UserId(3), "ana")[0], "ana--drive");
        for name in ["u7", "u7-2", "Ana"] {
            assert_eq!(new_drive_bucket_names(UserId(3), name), ["u3--drive", "u3-2--drive"]);
        }
        assert_eq!(drive_bucket_names(UserId(3), "u7")[0], "u7--drive", "a drive that has such a name is found");
    }

    #[test]
    fn user_names() {
        for good in ["root", "ana@example.com", "김옹기", "a"] {
            assert!(check_user_name(good).is_ok(), "{good}");
        }
        for bad in ["", "a b", "a/b", "a\n", &"x".repeat(65)] {
            assert!(check_user_name(bad).is_err(), "{bad}");
        }
        assert!(
            check_user_name(&"x".repeat(1 << 20)).unwrap_err().to_string().len() < 200,
            "it is not repeated in full"
        );
    }

    #[test]
    fn bucket_names() {
        for good in ["abc", "a-b.c1", "0ab", "1.2.3", "a--b", "amzn-s3-demo-bucket", &"a".repeat(63)] {
            assert!(check_bucket_name(good).is_ok(), "{good}");
        }
        let too_long = "a".repeat(64);
        for bad in [
            "",
            "ab",
            &too_long,
            "Abc",
            "a_b",
            "-ab",
            "ab-",
            ".ab",
            "ab.",
            "a..b",
            "192.168.5.4",
            "xn--abc",
            "sthree-abc",
            "abc-s3alias",
            "abc--ol-s3",
            "abc--x-s3",
            "abc.mrap",
            "a b",
            "äbc",
            "a/b",
            "abc\n",
            "a\0b",
        ] {
            assert!(check_bucket_name(bad).is_err(), "{bad}");
        }
    }
}
