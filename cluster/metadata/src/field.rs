//! The binary encoding of the fields inside records, commands and outcomes (docs/internals/data-layout.md, "Values").
//! The version byte of a record is written by `onggi_types::format::Record`.
//! Invariant: an encoding never changes. A field that needs a different one becomes a new type, in a new version of the
//! records that contain it.

use bytes::Bytes;
pub use onggi_metadata_derive::{Field, Record};
pub use onggi_types::error::{Error, Result};
pub use onggi_types::format::{Decoder, Encoder, Level, Record};

#[cfg(test)]
pub(crate) use crate::format_test::layout::{Layout, Sample, in_own_tests};
use crate::id::{BlobId, OwnerKey, VolumeId};

/// A part of a record, command or message. It is usually derived.
pub trait Field: Sized {
    fn write(&self, encoder: &mut Encoder);
    fn read(decoder: &mut Decoder<'_>) -> Result<Self>;

    /// Returns the lowest format level at which all nodes can read this value: the highest level of any tag in it.
    fn needed_level(&self) -> Level {
        Level::FIRST
    }

    /// Returns the length of a text, or the total length of a list of texts. Other types return 0.
    fn text_bytes(&self) -> usize {
        0
    }

    /// Calls `visit` for each text in the value, with the name of its field and its length (`limits`). `holder` is the
    /// field that contains this value.
    fn visit_texts(&self, holder: &'static str, visit: &mut dyn FnMut(&'static str, usize)) {
        match self.text_bytes() {
            0 => {}
            bytes => visit(holder, bytes),
        }
    }
}

/// The two halves of an enum's encoding, so that one enum can use the numbers of another (`#[tag(of = …)]`).
pub trait Variants: Sized {
    const TAGS: &'static [u8];

    fn tag(&self) -> u8;
    fn write_fields(&self, encoder: &mut Encoder);
    fn read_fields(tag: u8, decoder: &mut Decoder<'_>) -> Result<Self>;
}

pub const fn are_disjoint(tags: &[u8], others: &[u8]) -> bool {
    let mut pair = 0;
    while pair < tags.len() * others.len() {
        if tags[pair / others.len()] == others[pair % others.len()] {
            return false;
        }
        pair += 1;
    }
    true
}

pub fn unknown_variant(name: &str, tag: u8) -> Error {
    Error::corrupt(format!("{name} {tag} is not known to this release"))
}

/// Drops the samples that the derives make. Only the tests of this crate use them.
#[doc(hidden)]
#[macro_export]
macro_rules! no_samples {
    ($($code:tt)*) => {};
}

#[cfg(not(test))]
pub use no_samples as in_own_tests;

/// Encodes as nothing, for a `Result` without a value.
impl Field for () {
    fn write(&self, _encoder: &mut Encoder) {}

    fn read(_decoder: &mut Decoder<'_>) -> Result<Self> {
        Ok(())
    }
}

impl Field for u64 {
    fn write(&self, encoder: &mut Encoder) {
        encoder.varint(*self);
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        decoder.varint()
    }
}

/// Implements `Field` for integers that are narrower in memory than a varint can be.
macro_rules! narrow_number {
    ($($type:ident)*) => {$(
        impl Field for $type {
            fn write(&self, encoder: &mut Encoder) {
                encoder.varint(u64::from(*self));
            }

            fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
                let number = decoder.varint()?;
                $type::try_from(number).map_err(|_| Error::corrupt(format!("{number} exceeds {}", stringify!($type))))
            }
        }
    )*};
}

narrow_number!(u16 u32);

impl Field for bool {
    fn write(&self, encoder: &mut Encoder) {
        encoder.bool(*self);
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        decoder.bool()
    }
}

impl Field for String {
    fn write(&self, encoder: &mut Encoder) {
        encoder.str(self);
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        decoder.str().map(str::to_owned)
    }

    fn text_bytes(&self) -> usize {
        self.len()
    }
}

impl Field for Bytes {
    fn write(&self, encoder: &mut Encoder) {
        encoder.bytes(self);
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        decoder.shared_bytes()
    }

    fn text_bytes(&self) -> usize {
        self.len()
    }
}

impl Field for Vec<u8> {
    fn write(&self, encoder: &mut Encoder) {
        encoder.bytes(self);
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        decoder.bytes().map(<[u8]>::to_vec)
    }

    fn text_bytes(&self) -> usize {
        self.len()
    }
}

impl<const N: usize> Field for [u8; N] {
    fn write(&self, encoder: &mut Encoder) {
        encoder.raw(self);
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        decoder.array()
    }
}

impl<T: Field> Field for Option<T> {
    fn write(&self, encoder: &mut Encoder) {
        encoder.option(self.as_ref(), |encoder, value| value.write(encoder));
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        decoder.option(T::read)
    }

    fn needed_level(&self) -> Level {
        self.as_ref().map_or(Level::FIRST, T::needed_level)
    }

    fn text_bytes(&self) -> usize {
        self.as_ref().map_or(0, T::text_bytes)
    }

    fn visit_texts(&self, holder: &'static str, visit: &mut dyn FnMut(&'static str, usize)) {
        if let Some(value) = self {
            value.visit_texts(holder, visit);
        }
    }
}

impl<T: Field> Field for Box<T> {
    fn write(&self, encoder: &mut Encoder) {
        T::write(self, encoder);
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        T::read(decoder).map(Self::new)
    }

    fn needed_level(&self) -> Level {
        T::needed_level(self)
    }

    fn text_bytes(&self) -> usize {
        T::text_bytes(self)
    }

    fn visit_texts(&self, holder: &'static str, visit: &mut dyn FnMut(&'static str, usize)) {
        T::visit_texts(self, holder, visit);
    }
}

impl<T: Field> Field for Vec<T> {
    fn write(&self, encoder: &mut Encoder) {
        encoder.list(self, |encoder, item| item.write(encoder));
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        decoder.list(T::read)
    }

    fn needed_level(&self) -> Level {
        self.iter().map(T::needed_level).max().unwrap_or(Level::FIRST)
    }

    fn text_bytes(&self) -> usize {
        self.iter().map(T::text_bytes).sum()
    }

    /// Visits a list of texts as a whole, and a list of structs item by item.
    fn visit_texts(&self, holder: &'static str, visit: &mut dyn FnMut(&'static str, usize)) {
        match self.text_bytes() {
            0 => self.iter().for_each(|item| item.visit_texts(holder, visit)),
            bytes => visit(holder, bytes),
        }
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn write(&self, encoder: &mut Encoder) {
        self.0.write(encoder);
        self.1.write(encoder);
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        Ok((A::read(decoder)?, B::read(decoder)?))
    }

    fn needed_level(&self) -> Level {
        self.0.needed_level().max(self.1.needed_level())
    }

    fn text_bytes(&self) -> usize {
        self.0.text_bytes() + self.1.text_bytes()
    }

    fn visit_texts(&self, holder: &'static str, visit: &mut dyn FnMut(&'static str, usize)) {
        self.0.visit_texts(holder, visit);
        self.1.visit_texts(holder, visit);
    }
}

impl<A: Field, B: Field> Field for std::result::Result<A, B> {
    fn write(&self, encoder: &mut Encoder) {
        encoder.bool(self.is_ok());
        match self {
            Ok(value) => value.write(encoder),
            Err(error) => error.write(encoder),
        }
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        Ok(if decoder.bool()? { Ok(A::read(decoder)?) } else { Err(B::read(decoder)?) })
    }

    fn needed_level(&self) -> Level {
        self.as_ref().map_or_else(B::needed_level, A::needed_level)
    }
}

impl Field for BlobId {
    fn write(&self, encoder: &mut Encoder) {
        encoder.raw(self.as_bytes());
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        decoder.array().map(BlobId::from_bytes)
    }
}

impl Field for OwnerKey {
    fn write(&self, encoder: &mut Encoder) {
        encoder.raw(&self.to_bytes());
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        decoder.u64().map(OwnerKey)
    }
}

impl Field for VolumeId {
    fn write(&self, encoder: &mut Encoder) {
        self.0.write(encoder);
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        Field::read(decoder).map(VolumeId)
    }
}

impl Field for Level {
    fn write(&self, encoder: &mut Encoder) {
        encoder.u8(self.0);
    }

    fn read(decoder: &mut Decoder<'_>) -> Result<Self> {
        decoder.u8().map(Level)
    }
}
