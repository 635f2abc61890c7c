//! Format: Onggi's binary encoding, for disks and between nodes. It covers numbers, bytes, options and lists, and the
//! version byte in front of every record, which the format level determines. The fields of each record are defined in
//! the record's own module.
//!
//! Invariant: decoding never panics, and never allocates more than the input justifies, whatever the bytes are.

use bytes::Bytes;

use crate::error::{Error, Result};

/// Most records fit into this many bytes, so that their buffer need not grow.
const RECORD_CAPACITY_BYTES: usize = 128;

#[derive(Default)]
pub struct Encoder {
    buffer: Vec<u8>,
    level: Level,
}

impl Encoder {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn with_capacity(bytes: usize) -> Self {
        Self { buffer: Vec::with_capacity(bytes), ..Self::default() }
    }

    /// Creates an encoder that writes records, including nested ones, in the format of `level`.
    pub fn at(level: Level) -> Self {
        Self { buffer: Vec::with_capacity(RECORD_CAPACITY_BYTES), level }
    }

    /// Returns the format level, for fields that were added later: `if encoder.level() >= Level(2)`.
    pub fn level(&self) -> Level {
        self.level
    }

    pub fn u8(&mut self, value: u8) -> &mut Self {
        self.buffer.push(value);
        self
    }

    pub fn bool(&mut self, value: bool) -> &mut Self {
        self.u8(u8::from(value))
    }

    /// Fixed width, big endian. Bytes sort like the numbers, so this is suitable for keys.
    pub fn u16(&mut self, value: u16) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    /// Fixed width, big endian.
    pub fn u32(&mut self, value: u32) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    /// Fixed width, big endian.
    pub fn u64(&mut self, value: u64) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    /// LEB128: 7 bits per byte, low bits first, so that small numbers are short.
    pub fn varint(&mut self, value: u64) -> &mut Self {
        let mut rest = value;
        while rest >= 0x80 {
            self.buffer.push((rest as u8) | 0x80);
            rest >>= 7;
        }
        self.u8(rest as u8)
    }

    /// Writes bytes without a length, for ids and checksums, whose length the reader knows.
    pub fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.buffer.extend_from_slice(bytes);
        self
    }

    /// Writes bytes with their length in front.
    pub fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.varint(bytes.len() as u64).raw(bytes)
    }

    pub fn str(&mut self, text: &str) -> &mut Self {
        self.bytes(text.as_bytes())
    }

    pub fn option<T>(&mut self, value: Option<T>, encode: impl FnOnce(&mut Self, T)) -> &mut Self {
        self.bool(value.is_some());
        if let Some(value) = value {
            encode(self, value);
        }
        self
    }

    /// Writes the count and then the items. Every item must take at least one byte, because the decoder bounds the
    /// count by the bytes that are left.
    pub fn list<T>(&mut self, items: &[T], mut encode: impl FnMut(&mut Self, &T)) -> &mut Self {
        self.varint(items.len() as u64);
        for item in items {
            let before = self.buffer.len();
            encode(self, item);
            debug_assert!(self.buffer.len() > before, "an item of a list takes no byte");
        }
        self
    }

    pub fn len(&self) -> usize {
        self.buffer.len()
    }

    pub fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    pub fn finish(self) -> Bytes {
        self.buffer.into()
    }

    pub fn into_vec(self) -> Vec<u8> {
        self.buffer
    }
}

// Decoder: reads fields back; anything unexpected is `Corrupt`, never a panic.

pub struct Decoder<'a> {
    rest: &'a [u8],
    /// The whole input, if it is shared. Payloads are then returned without a copy.
    shared: Option<&'a Bytes>,
}

impl<'a> Decoder<'a> {
    pub fn new(input: &'a [u8]) -> Self {
        Self { rest: input, shared: None }
    }

    /// Like `new`, but `shared_bytes` then refers to the input instead of copying.
    pub fn shared(input: &'a Bytes) -> Self {
        Self { rest: input, shared: Some(input) }
    }

    pub fn raw(&mut self, bytes: usize) -> Result<&'a [u8]> {
        let Some((taken, rest)) = self.rest.split_at_checked(bytes) else {
            return Err(Error::corrupt(format!("decode: {bytes} bytes expected, {} left", self.rest.len())));
        };
        self.rest = rest;
        Ok(taken)
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut array = [0; N];
        array.copy_from_slice(self.raw(N)?);
        Ok(array)
    }

    pub fn u8(&mut self) -> Result<u8> {
        Ok(u8::from_be_bytes(self.array()?))
    }

    pub fn bool(&mut self) -> Result<bool> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            other => Err(Error::corrupt(format!("decode: {other} is not a bool"))),
        }
    }

    pub fn u16(&mut self) -> Result<u16> {
        Ok(u16::from_be_bytes(self.array()?))
    }

    pub fn u32(&mut self) -> Result<u32> {
        Ok(u32::from_be_bytes(self.array()?))
    }

    pub fn u64(&mut self) -> Result<u64> {
        Ok(u64::from_be_bytes(self.array()?))
    }

    /// Accepts only the shortest form of a number, so that equal values have equal bytes.
    pub fn varint(&mut self) -> Result<u64> {
        let mut value = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.u8()?;
            let bits = u64::from(byte & 0x7f);
            if (bits << shift) >> shift != bits {
                return Err(Error::corrupt("decode: number above 64 bits"));
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                let overlong = byte == 0 && shift > 0;
                return if overlong { Err(Error::corrupt("decode: overlong number")) } else { Ok(value) };
            }
        }
        Err(Error::corrupt("decode: number above 64 bits"))
    }

    pub fn bytes(&mut self) -> Result<&'a [u8]> {
        let bytes = self.length()?;
        self.raw(bytes)
    }

    /// Like `bytes`, but owned. Copies nothing if the decoder was created with `shared`.
    pub fn shared_bytes(&mut self) -> Result<Bytes> {
        let bytes = self.bytes()?;
        Ok(match self.shared {
            Some(shared) => shared.slice_ref(bytes),
            None => Bytes::copy_from_slice(bytes),
        })
    }

    pub fn str(&mut self) -> Result<&'a str> {
        std::str::from_utf8(self.bytes()?).map_err(|source| Error::corrupt("decode text").with_source(source))
    }

    pub fn option<T>(&mut self, decode: impl FnOnce(&mut Self) -> Result<T>) -> Result<Option<T>> {
        if self.bool()? { decode(self).map(Some) } else { Ok(None) }
    }

    pub fn list<T>(&mut self, mut decode: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        // An item takes at least one byte, so `length` limits the loop. The first allocation has a limit of its own,
        // because an item may be far larger in memory than in the input.
        const ITEMS_AT_FIRST_MAX: usize = 256;
        let count = self.length()?;
        let mut items = Vec::with_capacity(count.min(ITEMS_AT_FIRST_MAX));
        for _ in 0..count {
            items.push(decode(self)?);
        }
        Ok(items)
    }

    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// Fails if input is left.
    pub fn finish(self) -> Result<()> {
        if self.rest.is_empty() {
            return Ok(());
        }
        Err(Error::corrupt(format!("decode: {} bytes are left", self.rest.len())))
    }

    /// Reads a count or length, which must not exceed the bytes that are left.
    fn length(&mut self) -> Result<usize> {
        let length = self.varint()?;
        match usize::try_from(length) {
            Ok(length) if length <= self.rest.len() => Ok(length),
            _ => Err(Error::corrupt(format!("decode: length {length}, {} bytes left", self.rest.len()))),
        }
    }
}

// Level: one number for all formats together, by which nodes of different releases agree on what they write
// (docs/internals/data-layout.md). The current level of a cluster is stored in the system group.

/// A format level. A release reads the formats of every level up to its newest, and can write each of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(pub u8);

impl Level {
    /// Used where no level is given, because every release reads it.
    pub const FIRST: Level = Level(1);
    /// The newest level of this release. The first change of a format after a release raises it: commit 0d1ef5e wrote
    /// level 1, dd256ca level 2, and b2f29ef3 level 3.
    pub const NEWEST: Level = Level(4);
}

impl Default for Level {
    fn default() -> Self {
        Self::FIRST
    }
}

// Record: a value with a version byte in front. A release reads every released version up to its own, for ever.

pub trait Record: Sized {
    /// Name in error messages, like "bucket record".
    const NAME: &'static str;
    /// The newest version. A change of the fields needs a new version, and the released ones stay readable.
    const VERSION: u8;
    /// The oldest version that a release has written. Lower ones only existed before the first release.
    const OLDEST: u8 = 1;

    /// Returns the version to write at `level`. A record that other nodes read must implement this once it has changed
    /// since a release: `if level < Level(2) { 1 } else { 2 }` (docs/internals/data-layout.md).
    fn version_at(_level: Level) -> u8 {
        Self::VERSION
    }

    fn encode_fields(&self, encoder: &mut Encoder);

    /// Decodes the fields, and migrates those of an older version. `version` is between `OLDEST` and `VERSION`.
    fn decode_fields(version: u8, decoder: &mut Decoder<'_>) -> Result<Self>;

    /// Encodes the record in the format that every release reads.
    fn to_bytes(&self) -> Bytes {
        self.to_bytes_at(Level::FIRST)
    }

    fn to_bytes_at(&self, level: Level) -> Bytes {
        let mut encoder = Encoder::at(level);
        self.encode(&mut encoder);
        encoder.finish()
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self> {
        let mut decoder = Decoder::new(bytes);
        let record = Self::decode(&mut decoder)?;
        decoder.finish().map_err(unreadable::<Self>)?;
        Ok(record)
    }

    /// Writes version and fields, for a record inside another one.
    fn encode(&self, encoder: &mut Encoder) {
        encoder.u8(Self::version_at(encoder.level()));
        self.encode_fields(encoder);
    }

    fn decode(decoder: &mut Decoder<'_>) -> Result<Self> {
        let version = decoder.u8().map_err(unreadable::<Self>)?;
        if !(Self::OLDEST..=Self::VERSION).contains(&version) {
            return Err(Error::corrupt(format!(
                "read {}: version {version} is not known to this release ({} to {} are)",
                Self::NAME,
                Self::OLDEST,
                Self::VERSION
            )));
        }
        Self::decode_fields(version, decoder).map_err(unreadable::<Self>)
    }
}

fn unreadable<R: Record>(cause: Error) -> Error {
    Error::new(cause.kind, format!("read {}", R::NAME)).with_source(cause)
}

#[cfg(test)]
mod format_test;
