//! Storage classes: the names by which clients say where the bytes of an object should lie
//! (docs/internals/transitions.md).

use std::fmt;

use crate::field::{Decoder, Encoder, Error, Field, Result};

/// The storage class of a version, an upload or a lifecycle transition.
///
/// Invariant: each name has one value, so `Named` never holds the name of another variant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Field)]
pub enum StorageClass {
    #[default]
    #[tag(0, level = 1)]
    Standard,
    #[tag(1, level = 1)]
    ReducedRedundancy,
    /// Another class of Amazon S3, or a name that an admin has chosen.
    #[tag(2, level = 4 as NAMED_LEVEL)]
    Named(ClassName),
}

impl StorageClass {
    pub const STANDARD_IA: Self = Self::Named(ClassName::constant("STANDARD_IA"));
    pub const INTELLIGENT_TIERING: Self = Self::Named(ClassName::constant("INTELLIGENT_TIERING"));
    pub const ONEZONE_IA: Self = Self::Named(ClassName::constant("ONEZONE_IA"));
    pub const GLACIER_IR: Self = Self::Named(ClassName::constant("GLACIER_IR"));
    pub const GLACIER: Self = Self::Named(ClassName::constant("GLACIER"));
    pub const DEEP_ARCHIVE: Self = Self::Named(ClassName::constant("DEEP_ARCHIVE"));

    /// The classes that need no configuration, from the warmest to the coldest.
    pub const AMAZON: [Self; 8] = [
        Self::Standard,
        Self::ReducedRedundancy,
        Self::STANDARD_IA,
        Self::INTELLIGENT_TIERING,
        Self::ONEZONE_IA,
        Self::GLACIER_IR,
        Self::GLACIER,
        Self::DEEP_ARCHIVE,
    ];

    /// Parses a name of at most `ClassName::MAX_BYTES` capital letters, digits, `_`, `-` and `.`.
    pub fn parse(name: &str) -> Option<Self> {
        match name {
            "STANDARD" => Some(Self::Standard),
            "REDUCED_REDUNDANCY" => Some(Self::ReducedRedundancy),
            _ => ClassName::is_valid(name).then(|| Self::Named(ClassName::constant(name))),
        }
    }

    pub fn as_str(&self) -> &str {
        match self {
            Self::Standard => "STANDARD",
            Self::ReducedRedundancy => "REDUCED_REDUNDANCY",
            Self::Named(name) => name.as_str(),
        }
    }

    /// Returns whether Amazon S3 has this class. Any other class exists only while it is configured.
    pub fn is_amazon(self) -> bool {
        self.coldness().is_some()
    }

    /// Returns the position in `AMAZON`.
    pub fn coldness(self) -> Option<usize> {
        Self::AMAZON.iter().position(|class| *class == self)
    }
}

impl fmt::Display for StorageClass {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.as_str())
    }
}

/// The name of a class, padded with zeros so that a class is `Copy`. `StorageClass::parse` makes it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClassName([u8; Self::MAX_BYTES]);

impl ClassName {
    pub const MAX_BYTES: usize = 32;

    fn is_valid(name: &str) -> bool {
        let is_allowed = |byte: u8| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'-' | b'.');
        (1..=Self::MAX_BYTES).contains(&name.len()) && name.bytes().all(is_allowed)
    }

    /// `name` must be valid.
    const fn constant(name: &str) -> Self {
        let mut bytes = [0; Self::MAX_BYTES];
        bytes.split_at_mut(name.len()).0.copy_from_slice(name.as_bytes());
        Self(bytes)
    }

    pub fn as_str(&self) -> &str {
        let length = self.0.iter().position(|byte| *byte == 0).unwrap_or(Self::MAX_BYTES);
        str::from_utf8(&self.0[..length]).unwrap_or_default()
    }
}

impl fmt::Debug for ClassName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

impl Field for ClassName {
    fn write(&self, encoder: &mut Encoder) {
        encoder.str(self.as_str());
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        match StorageClass::parse(decoder.str()?) {
            Some(StorageClass::Named(name)) => Ok(name),
            _ => Err(Error::corrupt("the name of a storage class is not valid")),
        }
    }
}

#[cfg(test)]
impl crate::field::Sample for ClassName {
    fn samples() -> Vec<Self> {
        vec![Self::constant("COLD")]
    }
}
