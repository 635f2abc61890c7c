//! Converts the names of files and folders to the form that the tree stores, for all protocols. This module decides
//! which names are allowed, and when two names are the same.
//!
//! Invariant: names that differ only in case or in the composition of accents have the same key. Names are stored as
//! given, in NFC.

use std::fmt;

use icu_casemap::CaseMapper;
use icu_normalizer::{ComposingNormalizer, DecomposingNormalizer};
use onggi_metadata::limits;
use onggi_metadata::tree::{EntryName, TreePath};

use crate::reason::{Message, Reason};

const NAME_BYTES_MAX: usize = NAME.max;

const PATH_BYTES_MAX: usize = PATH.max;

const DEPTH_MAX: usize = limits::ENTRY_PATH_NAMES;

/// Space for the text that `autorename` inserts between stem and extension.
const LABEL_BYTES_MAX: usize = 100;

/// A longer text after the last dot is not an extension, but part of a sentence.
const EXTENSION_BYTES_MAX: usize = 16;

/// Names that Windows refuses, with or without an extension (Microsoft, "Naming Files, Paths, and Namespaces").
const RESERVED: [&str; 4] = ["con", "prn", "aux", "nul"];

const RESERVED_PORTS: [&str; 2] = ["com", "lpt"];

/// Reason why a name is refused: a stable code for programs, and a sentence for people.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameRule {
    #[error("a name must not be empty")]
    Empty,
    #[error("`.` and `..` are not allowed as names")]
    Dots,
    #[error("a name has at most {NAME_BYTES_MAX} bytes in UTF-8, this one has {0}")]
    TooLong(usize),
    #[error("a name must not contain control characters (U+{0:04X})")]
    Control(u32),
    #[error("a name must not contain `/`")]
    Slash,
    #[error("`{0}` is not allowed in a name, because Windows does not support it (nor any of \\ * ? \" < > |)")]
    Character(char),
    #[error("a name must not begin with a letter and a colon: Windows would take it for a disk")]
    Disk,
    #[error("a name must not end in a space or a dot: Windows would drop it")]
    Ending,
    #[error("`{0}` is the name of a device on Windows, with any extension")]
    Device(String),
    /// Only the tree checks this rule, because a folder from an earlier release may have such a name.
    #[error("at the top of a drive, this name is reserved for what others share with you")]
    Reserved,
    #[error("a path has at most {PATH_BYTES_MAX} bytes")]
    PathTooLong,
    #[error("a path has at most {DEPTH_MAX} names")]
    TooDeep,
    #[error("a path begins with `/`")]
    NotAbsolute,
}

impl NameRule {
    pub fn code(&self) -> &'static str {
        match self {
            Self::Empty => "empty",
            Self::Dots => "dots",
            Self::TooLong(_) => "too_long",
            Self::Control(_) => "control_character",
            Self::Slash => "slash",
            Self::Character(_) | Self::Disk => "character",
            Self::Ending => "ending",
            Self::Device(_) => "device_name",
            Self::Reserved => "reserved",
            Self::PathTooLong => "path_too_long",
            Self::TooDeep => "too_deep",
            Self::NotAbsolute => "not_absolute",
        }
    }

    pub fn message(&self) -> Message {
        let reason = match self {
            Self::Empty => Reason::NameEmpty,
            Self::Dots => Reason::NameIsDots,
            Self::TooLong(_) => Reason::NameTooLong { max: NAME_BYTES_MAX },
            Self::Control(_) => Reason::NameHasControlCharacter,
            Self::Slash => Reason::NameHasSlash,
            Self::Character(_) | Self::Disk => Reason::NameInvalidOnWindows,
            Self::Ending => Reason::NameEndsBadly,
            Self::Device(_) => Reason::NameIsDevice,
            Self::Reserved => Reason::NameReserved,
            Self::PathTooLong => Reason::PathTooLong,
            Self::TooDeep => Reason::PathTooDeep,
            Self::NotAbsolute => Reason::PathNotAbsolute,
        };
        reason.message(self.to_string())
    }
}

/// Checks one name of a path.
pub fn entry_name(text: &str) -> Result<EntryName, NameRule> {
    let name = normalize_part(text);
    validate_name(&name.name)?;
    Ok(name)
}

/// Normalizes a name or a part of one, without validating it. Names with equal keys are the same. The key is NFC(full
/// case folding(NFD(text))).
pub fn normalize_part(text: &str) -> EntryName {
    let composing = ComposingNormalizer::new_nfc();
    let decomposing = DecomposingNormalizer::new_nfd();
    let decomposed = decomposing.normalize(text);
    let folded = CaseMapper::new().fold_string(&decomposed);
    // Folding can change the order of marks (U+0345). The second NFD corrects it.
    let key = composing.normalize(&decomposing.normalize(&folded)).into_owned();
    EntryName { name: composing.normalize(text).into_owned(), key }
}

/// Folds the case of a name, a part of one, or a path. Two texts are the same if their results are equal.
pub fn folded(text: &str) -> String {
    normalize_part(text).key
}

/// Splits a name into stem and extension, so that a label can be inserted between them: `report (1).pdf`. The stem is
/// cut if the name would get too long. A folder has no extension.
pub fn split_extension(name: &EntryName, is_folder: bool) -> (EntryName, EntryName) {
    let name = name.name.as_str();
    let is_extension = |extension: &str| {
        let text = &extension[1..];
        (1..=EXTENSION_BYTES_MAX).contains(&text.len()) && !text.contains(' ')
    };
    let dot = name.rfind('.').filter(|&at| at > 0 && !is_folder && is_extension(&name[at..]));
    let (stem, extension) = name.split_at(dot.unwrap_or(name.len()));
    let stem_bytes_max = NAME_BYTES_MAX - LABEL_BYTES_MAX - extension.len();
    let cut = (0..=stem.len().min(stem_bytes_max)).rev().find(|&end| stem.is_char_boundary(end)).unwrap_or(0);
    (normalize_part(stem[..cut].trim_end()), normalize_part(extension))
}

/// Returns `report (label).pdf`. The label must be short, and valid in a name.
pub fn labelled(name: &EntryName, is_folder: bool, label: &str) -> EntryName {
    let (stem, extension) = split_extension(name, is_folder);
    normalize_part(&format!("{} ({label}){}", stem.name, extension.name))
}

/// Validates a name. Every operating system must support the name, because otherwise it could not sync the file. Colons
/// are the exception: programs that were written for Dropbox put times into names, and cannot be configured otherwise.
/// Sync clients on Windows skip such a file, and report it.
fn validate_name(name: &str) -> Result<(), NameRule> {
    if name.is_empty() {
        return Err(NameRule::Empty);
    }
    if name == "." || name == ".." {
        return Err(NameRule::Dots);
    }
    if name.len() > NAME_BYTES_MAX {
        return Err(NameRule::TooLong(name.len()));
    }
    for c in name.chars() {
        match c {
            '/' => return Err(NameRule::Slash),
            c if c.is_control() => return Err(NameRule::Control(u32::from(c))),
            '\\' | '*' | '?' | '"' | '<' | '>' | '|' => return Err(NameRule::Character(c)),
            _ => {}
        }
    }
    if matches!(name.as_bytes(), [letter, b':', ..] if letter.is_ascii_alphabetic()) {
        return Err(NameRule::Disk);
    }
    if name.ends_with([' ', '.']) {
        return Err(NameRule::Ending);
    }
    let stem = name.split(['.', ':']).next().unwrap_or(name).trim_end();
    if is_device(stem) { Err(NameRule::Device(stem.to_owned())) } else { Ok(()) }
}

fn is_device(stem: &str) -> bool {
    let lower = stem.to_ascii_lowercase();
    if RESERVED.contains(&lower.as_str()) {
        return true;
    }
    // Windows treats superscripts as digits.
    let is_port = |rest: &str| matches!(rest, "¹" | "²" | "³") || matches!(rest.as_bytes(), [b'0'..=b'9']);
    RESERVED_PORTS.iter().any(|port| lower.strip_prefix(port).is_some_and(is_port))
}

/// Parses a path like `/A/b.txt`. The root is `/` or an empty text. One slash at the end is accepted, because people
/// write folders like that.
pub fn tree_path(text: &str) -> Result<TreePath, NameRule> {
    let rest = match text {
        "" | "/" => return Ok(TreePath::new()),
        text => text.strip_prefix('/').ok_or(NameRule::NotAbsolute)?,
    };
    relative_path(rest.strip_suffix('/').unwrap_or(rest))
}

/// Parses a path below a folder, without a leading slash.
pub fn relative_path(text: &str) -> Result<TreePath, NameRule> {
    if text.len() > PATH_BYTES_MAX {
        return Err(NameRule::PathTooLong);
    }
    if text.split('/').count() > DEPTH_MAX {
        return Err(NameRule::TooDeep);
    }
    text.split('/').map(entry_name).collect()
}

/// Formats a path like `/A/b.txt`, or `/` for the root.
pub fn path_text(path: &[EntryName]) -> String {
    if path.is_empty() {
        return "/".to_owned();
    }
    path.iter().flat_map(|name| ["/", &name.name]).collect()
}

// The maximum lengths of the texts that clients send to the drive: one table for all protocols, which docs/files/api.md
// repeats. The limits of all stored texts are in `metadata::limits`.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TextLimit {
    /// Name in messages, with its article.
    subject: &'static str,
    pub max: usize,
    unit: Unit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unit {
    /// In UTF-8.
    Bytes,
    Characters,
    Words,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} has at most {} {}", .0.subject, .0.max, .0.unit)]
pub struct TextTooLong(TextLimit);

/// The limit for a name, which is that of the file systems that people sync to.
pub const NAME: TextLimit = TextLimit::new("a name", limits::ENTRY_NAME_BYTES, Unit::Bytes);

/// The limit for a path, which is Linux's PATH_MAX.
pub const PATH: TextLimit = TextLimit::new("a path", limits::ENTRY_PATH_BYTES, Unit::Bytes);

/// The limit for a media type, which is sent as a header of every download. RFC 6838 allows 127 bytes for each half.
pub const MEDIA_TYPE: TextLimit = TextLimit::new("a media type", 255, Unit::Bytes);

pub const REVISION_LABEL: TextLimit =
    TextLimit::new("the label of a revision", limits::REVISION_LABEL_CHARACTERS, Unit::Characters);

pub const COMMENT: TextLimit = TextLimit::new("a comment", limits::COMMENT_CHARACTERS, Unit::Characters);

/// The limit for a device's name, which is shown with each revision. A longer name is truncated.
pub const DEVICE: TextLimit = TextLimit::new("the name of a device", limits::CLIENT_NAME_CHARACTERS, Unit::Characters);

/// The limit for a link's password, which is hashed at every visit.
pub const LINK_PASSWORD: TextLimit = TextLimit::new("the password of a link", 1024, Unit::Bytes);

/// The limit for a list of partial uploads. By default, the gateway does not accept a longer one.
pub const PARTIAL_UPLOADS: TextLimit = TextLimit::new("a list of partial uploads", 32 << 10, Unit::Bytes);

/// The limit for an upload's metadata, which is stored with the upload and returned to the client.
pub const UPLOAD_METADATA: TextLimit = TextLimit::new("the metadata of an upload", 16 << 10, Unit::Bytes);

/// The limit for a search, as in Dropbox. Cursors contain the search.
pub const QUERY: TextLimit = TextLimit::new("a search", 1000, Unit::Characters);

/// The limit for the words of a search, because every name is searched for each word.
pub const QUERY_WORDS: TextLimit = TextLimit::new("a search", 32, Unit::Words);

impl TextLimit {
    const fn new(subject: &'static str, max: usize, unit: Unit) -> Self {
        Self { subject, max, unit }
    }

    pub fn check(self, text: &str) -> Result<(), TextTooLong> {
        let length = match self.unit {
            Unit::Bytes => text.len(),
            Unit::Characters => text.chars().count(),
            Unit::Words => text.split_whitespace().count(),
        };
        if length > self.max { Err(TextTooLong(self)) } else { Ok(()) }
    }
}

impl TextTooLong {
    /// Returns the reason, if the text is of a kind that people type.
    pub fn reason(self) -> Option<Reason> {
        match self.0 {
            COMMENT => Some(Reason::CommentTooLong { max: COMMENT.max }),
            QUERY | QUERY_WORDS => Some(Reason::QueryTooLong),
            _ => None,
        }
    }
}

impl fmt::Display for Unit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Bytes => "bytes",
            Self::Characters => "characters",
            Self::Words => "words",
        })
    }
}

#[cfg(test)]
mod name_test;

#[cfg(test)]
mod tests {
    use crate::drive_name::{
        COMMENT, DEVICE, LINK_PASSWORD, MEDIA_TYPE, NAME, PARTIAL_UPLOADS, PATH, QUERY, QUERY_WORDS, REVISION_LABEL,
        TextLimit, UPLOAD_METADATA,
    };

    const ALL: [TextLimit; 11] = [
        NAME,
        PATH,
        MEDIA_TYPE,
        REVISION_LABEL,
        COMMENT,
        DEVICE,
        LINK_PASSWORD,
        PARTIAL_UPLOADS,
        UPLOAD_METADATA,
        QUERY,
        QUERY_WORDS,
    ];

    #[test]
    fn the_page_has_the_same_table() {
        let page = include_str!("../../../docs/files/api.md");
        for TextLimit { subject, max, unit } in ALL {
            let row = format!("| {subject} | {max} {unit} |");
            assert!(page.contains(&row), "docs/files/api.md lacks the row: {row}");
        }
    }

    #[test]
    fn lengths_are_counted_in_their_unit() {
        assert!(NAME.check(&"ä".repeat(127)).is_ok());
        assert_eq!(NAME.check(&"ä".repeat(128)).unwrap_err().to_string(), "a name has at most 255 bytes");
        assert!(REVISION_LABEL.check(&"ä".repeat(200)).is_ok());
        assert!(REVISION_LABEL.check(&"ä".repeat(201)).is_err());
        assert!(QUERY_WORDS.check(&" a\n".repeat(32)).is_ok());
        assert!(QUERY_WORDS.check(&" a\n".repeat(33)).is_err());
    }
}
