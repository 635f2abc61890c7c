//! The format of the header with which an import gives a version the time and the position in the key's history that it
//! had in another store.

use onggi_metadata::id::VersionId;
use onggi_metadata::object::alias::VersionAlias;
use onggi_metadata::object::import::{Origin, OriginId};

/// The header's name. Because it begins with `x-amz-`, it must be signed, so the holder of a presigned URL cannot add
/// it.
pub const HEADER: &str = "x-amz-onggi-origin";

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
