//! The format of the header with which an import gives a version the time and the position in the key's history that it
//! had in another store.

use onggi_metadata::id::VersionId;
use onggi_metadata::object::ETag;
use onggi_metadata::object::alias::VersionAlias;
use onggi_metadata::object::import::{Origin, OriginId};
use percent_encoding::percent_decode_str;

use crate::percent::segment;

/// The header's name. Because it begins with `x-amz-`, it must be signed, so the holder of a presigned URL cannot add
/// it.
pub const HEADER: &str = "x-amz-onggi-origin";

/// The ETag by which an importer recognizes its placeholders in a listing.
pub const PLACEHOLDER_ETAG: ETag = ETag { md5: [0xFF; 16], parts: Some(1) };

/// Begins the header of a placeholder. It is no header of its own, because a release that ignored it would store an
/// empty object.
const LEFT_OUT: &str = "left-out ";
const REASON_CHARACTERS_MAX: usize = 300;

/// Returns the header for the placeholder of a version that is left out. A long reason is cut.
pub fn placeholder_text(origin: Origin, reason: &str) -> String {
    let reason: String = reason.chars().take(REASON_CHARACTERS_MAX).collect();
    format!("{LEFT_OUT}{} {}", segment(&reason), to_text(origin))
}

/// Returns the reason and the text of the origin, if this is the header of a placeholder.
pub fn split_placeholder(text: &str) -> Option<(String, &str)> {
    let (reason, origin) = text.strip_prefix(LEFT_OUT)?.split_once(' ')?;
    Some((percent_decode_str(reason).decode_utf8_lossy().into_owned(), origin))
}

pub fn to_text(origin: Origin) -> String {
    let Origin { version, modified_ms, id } = origin;
    match id {
        OriginId::Own => format!("{modified_ms} {version}"),
        OriginId::Null => format!("{modified_ms} {version} null"),
        OriginId::Alias(alias) => format!("{modified_ms} {version} {alias}"),
    }
}

pub fn parse(text: &str) -> Option<Origin> {
    let (modified_ms, rest) = text.split_once(' ')?;
    let (version, id) = match rest.split_once(' ') {
        None => (rest, OriginId::Own),
        Some((version, "null")) => (version, OriginId::Null),
        Some((version, alias)) => (version, OriginId::Alias(VersionAlias::parse(alias)?)),
    };
    Some(Origin { version: VersionId::parse(version)?, modified_ms: modified_ms.parse().ok()?, id })
}
