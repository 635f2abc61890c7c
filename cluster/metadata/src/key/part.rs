//! Encodes and parses the typed parts of keys.
//! Invariant: the order of a part's bytes is the order of its values. `String`, `StoredKey` and `Referent` are read up to
//! the end of the key, so they can only be its last part.

use std::marker::PhantomData;
use std::mem;
use std::ops::Not;

use crate::id::{
    BlobId, BucketId, EntryId, GrantId, GroupId, LinkId, NodeId, OwnerKey, TokenId, UploadId, UserId, VersionId,
    VolumeId,
};
use crate::object::alias::VersionAlias;
use crate::remote::RemoteId;
use crate::replication::DestinationId;
use crate::tree::twins::{Side, SideEntry};

pub trait Part {
    /// The argument of the function that writes the key.
    type Given<'a>;
    /// The result of parsing.
    type Parsed;

    fn write(given: Self::Given<'_>, key: &mut Vec<u8>);

    /// Takes the part off the beginning of `rest`.
    fn read(rest: &mut &[u8]) -> Option<Self::Parsed>;
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (bytes, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*bytes)
}

/// Implements `Part` for types of a fixed length. Each row has the type, the conversion to an array of bytes, and the
/// conversion back.
macro_rules! fixed_length {
    ($($Type:ident: $value:ident => $written:expr, $bytes:ident => $read:expr;)+) => {$(
        impl Part for $Type {
            type Given<'a> = Self;
            type Parsed = Self;

            fn write($value: Self, key: &mut Vec<u8>) {
                key.extend_from_slice(&$written);
            }

            fn read(rest: &mut &[u8]) -> Option<Self> {
                let $bytes = take(rest)?;
                Some($read)
            }
        }
    )+};
}

fixed_length! {
    u16: number => number.to_be_bytes(), bytes => u16::from_be_bytes(bytes);
    u32: number => number.to_be_bytes(), bytes => u32::from_be_bytes(bytes);
    u64: number => number.to_be_bytes(), bytes => u64::from_be_bytes(bytes);
    bool: flag => [u8::from(flag)], bytes => match u8::from_be_bytes(bytes) { 0 => false, 1 => true, _ => return None };
    VolumeId: id => id.0.to_be_bytes(), bytes => VolumeId(u32::from_be_bytes(bytes));
    GroupId: id => id.0.to_be_bytes(), bytes => GroupId(u32::from_be_bytes(bytes));
    DestinationId: id => id.0.to_be_bytes(), bytes => DestinationId(u32::from_be_bytes(bytes));
    OwnerKey: owner => owner.to_bytes(), bytes => OwnerKey(u64::from_be_bytes(bytes));
    UserId: id => id.0.to_be_bytes(), bytes => UserId(u64::from_be_bytes(bytes));
    BucketId: id => id.0.to_be_bytes(), bytes => BucketId(u64::from_be_bytes(bytes));
    NodeId: id => id.0.to_be_bytes(), bytes => NodeId(u64::from_be_bytes(bytes));
    RemoteId: id => id.0.to_be_bytes(), bytes => RemoteId(u64::from_be_bytes(bytes));
    EntryId: id => id.0.to_be_bytes(), bytes => EntryId(u64::from_be_bytes(bytes));
    GrantId: id => id.0.to_be_bytes(), bytes => GrantId(u64::from_be_bytes(bytes));
    VersionId: id => id.0, bytes => VersionId(bytes);
    VersionAlias: alias => alias.0, bytes => VersionAlias(bytes);
    UploadId: id => id.0, bytes => UploadId(bytes);
    TokenId: id => id.0, bytes => TokenId(bytes);
    LinkId: id => id.0, bytes => LinkId(bytes);
}

/// Ids that are plain arrays, such as `ClusterId`.
impl<const N: usize> Part for [u8; N] {
    type Given<'a> = &'a Self;
    type Parsed = Self;

    fn write(bytes: &Self, key: &mut Vec<u8>) {
        key.extend_from_slice(bytes);
    }

    fn read(rest: &mut &[u8]) -> Option<Self> {
        take(rest)
    }
}

impl Part for SideEntry {
    type Given<'a> = Self;
    type Parsed = Self;

    fn write(entry: Self, key: &mut Vec<u8>) {
        bool::write(entry.side == Side::There, key);
        EntryId::write(entry.entry, key);
    }

    fn read(rest: &mut &[u8]) -> Option<Self> {
        let side = if bool::read(rest)? { Side::There } else { Side::Here };
        Some(Self { side, entry: EntryId::read(rest)? })
    }
}

/// A value with all bits inverted, so that greater values come first.
pub struct Inverted<T>(PhantomData<T>);

impl<T> Part for Inverted<T>
where
    T: Not<Output = T> + for<'a> Part<Given<'a> = T, Parsed = T>,
{
    type Given<'a> = T;
    type Parsed = T;

    fn write(value: T, key: &mut Vec<u8>) {
        T::write(!value, key);
    }

    fn read(rest: &mut &[u8]) -> Option<T> {
        T::read(rest).map(T::not)
    }
}

impl Not for VersionId {
    type Output = Self;

    fn not(self) -> Self {
        Self(self.0.map(u8::not))
    }
}

/// Text up to the end of the key.
impl Part for String {
    type Given<'a> = &'a str;
    type Parsed = Self;

    fn write(text: &str, key: &mut Vec<u8>) {
        key.extend_from_slice(text.as_bytes());
    }

    fn read(rest: &mut &[u8]) -> Option<Self> {
        Self::from_utf8(mem::take(rest).to_vec()).ok()
    }
}

/// The whole key of another record, up to the end of this key.
pub struct StoredKey;

impl Part for StoredKey {
    type Given<'a> = &'a [u8];
    type Parsed = Vec<u8>;

    fn write(stored: &[u8], key: &mut Vec<u8>) {
        key.extend_from_slice(stored);
    }

    fn read(rest: &mut &[u8]) -> Option<Vec<u8>> {
        Some(mem::take(rest).to_vec())
    }
}

/// Text that other parts follow. A byte `00` becomes `00 FF`; the end is `00 00`, which is less than anything that may
/// follow in a longer text.
pub struct Escaped;

impl Escaped {
    pub const END: [u8; 2] = [0, 0];
}

impl Part for Escaped {
    type Given<'a> = &'a str;
    type Parsed = String;

    fn write(text: &str, key: &mut Vec<u8>) {
        key.reserve(text.len() + Self::END.len());
        for byte in text.bytes() {
            key.push(byte);
            if byte == 0 {
                key.push(0xFF);
            }
        }
        key.extend_from_slice(&Self::END);
    }

    fn read(rest: &mut &[u8]) -> Option<String> {
        let mut text = Vec::new();
        loop {
            let (byte, after) = rest.split_first()?;
            *rest = after;
            if *byte == 0 {
                match take(rest)? {
                    [0] => return String::from_utf8(text).ok(),
                    [0xFF] => {}
                    _ => return None,
                }
            }
            text.push(*byte);
        }
    }
}

/// The subject of a reference count. The two kinds are told apart by their length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Referent {
    Blob(BlobId),
    /// The manifest of a completed upload, and the parts in it.
    Upload(UploadId),
}

impl Part for Referent {
    type Given<'a> = &'a Self;
    type Parsed = Self;

    fn write(referent: &Self, key: &mut Vec<u8>) {
        match referent {
            Self::Blob(blob) => key.extend_from_slice(blob.as_bytes()),
            Self::Upload(upload) => key.extend_from_slice(&upload.0),
        }
    }

    fn read(rest: &mut &[u8]) -> Option<Self> {
        if rest.len() == BlobId::BYTES {
            take(rest).map(|blob| Self::Blob(BlobId::from_bytes(blob)))
        } else {
            UploadId::read(rest).map(Self::Upload)
        }
    }
}
