//! Opaque digests, which take the place of the MD5 of a body that was not hashed (docs/internals/data-layout.md).
//! Invariant: an ETag with an opaque digest has a suffix, which tells clients that it is not an MD5.

use onggi_types::format::Level;

use crate::field::Field;
use crate::object::ETag;

/// The first format level at which opaque digests are written.
pub const LEVEL: Level = Level(4);

/// The end of every opaque digest. It is not the start, because some programs abbreviate ETags.
const MARKER: &[u8; 6] = b"opaque";

/// Whether a new body gets its MD5 as its ETag although the client has not sent that MD5.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub enum ETagMode {
    #[default]
    #[tag(0)]
    Md5,
    #[tag(1)]
    Opaque,
}

/// Turns unique bytes into an opaque digest.
pub fn digest(mut unique: [u8; 16]) -> [u8; 16] {
    unique[16 - MARKER.len()..].copy_from_slice(MARKER);
    unique
}

pub fn is_opaque(digest: &[u8; 16]) -> bool {
    digest.ends_with(MARKER)
}

impl ETag {
    /// Returns the ETag of a single PUT or of a part.
    pub fn from_digest(digest: [u8; 16]) -> Self {
        Self { md5: digest, parts: is_opaque(&digest).then_some(1) }
    }

    /// Returns whether the ETag cannot be computed from the bytes, because some of them were stored without an MD5.
    pub fn is_opaque(&self) -> bool {
        self.parts.is_some() && is_opaque(&self.md5)
    }
}
