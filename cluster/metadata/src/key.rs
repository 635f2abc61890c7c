//! Encodes and parses the key of every metadata record (docs/internals/data-layout.md). Each kind of key is one row in
//! `key/owner_tables.rs` or `key/system_tables.rs`.
//! Invariant: the byte order of keys is the order of their parts. Numbers are big endian, and text is its UTF-8 bytes.

mod owner_tables;
mod part;
mod ranges;
mod system_tables;
pub mod table;

use part::Part;
use table::Table;

use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, BucketId, GroupId, OwnerKey, UserId};

pub use owner_tables::{BucketKey, GroupKey, OwnerTableKey, ReplicationKey, TreeKey};
pub use part::Referent;
pub use system_tables::SystemKey;

#[cfg(test)]
mod key_test;

/// The first byte of a key. It is never 0xFF, so that every prefix has an upper bound.
mod space {
    pub(super) const GROUP: u8 = 0x01;
    pub(super) const OWNER: u8 = 0x02;
    pub(super) const SYSTEM: u8 = 0x03;
    /// A virtual space in which no record is stored. See `inline_payload`.
    pub(super) const PAYLOAD: u8 = 0x04;
}

/// Records that a group keeps about itself: `0x01 ‖ group (4) ‖ table ‖ …`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupSpace(pub GroupId);

/// Records about an owner as a whole: `0x02 ‖ owner (8) ‖ 0 (8) ‖ table ‖ …`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnerSpace(pub OwnerKey);

/// Records of one bucket: `0x02 ‖ owner (8) ‖ bucket (8) ‖ table ‖ …`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BucketSpace {
    pub owner: OwnerKey,
    pub bucket: BucketId,
}

/// Records of a bucket that is a tree: further tables of the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TreeSpace(pub BucketSpace);

/// Records of the system group: `0x03 ‖ table ‖ …`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SystemSpace;

impl GroupSpace {
    fn start(self) -> Vec<u8> {
        start(&[&[space::GROUP], &self.0.0.to_be_bytes()])
    }
}

impl OwnerSpace {
    /// Returns the owner of the record under `key`, or `None` if it belongs to no owner.
    pub fn owner_of(key: &[u8]) -> Option<OwnerKey> {
        OwnerKey::read(&mut key.strip_prefix(&[space::OWNER])?)
    }

    fn start(self) -> Vec<u8> {
        BucketSpace::new(self.0, BucketId(0)).start()
    }
}

impl BucketSpace {
    pub fn new(owner: OwnerKey, bucket: BucketId) -> Self {
        Self { owner, bucket }
    }

    pub fn for_user(user: UserId, bucket: BucketId) -> Self {
        Self::new(user.key_of(bucket), bucket)
    }

    pub fn user(self) -> UserId {
        self.bucket.user(self.owner)
    }

    /// Returns another bucket or key range of the same user.
    #[must_use]
    pub fn sibling(self, bucket: BucketId) -> Self {
        Self::for_user(self.user(), bucket)
    }

    fn start(self) -> Vec<u8> {
        start(&[&[space::OWNER], &self.owner.to_bytes(), &self.bucket.0.to_be_bytes()])
    }
}

impl TreeSpace {
    fn start(self) -> Vec<u8> {
        self.0.start()
    }
}

impl SystemSpace {
    fn start(self) -> Vec<u8> {
        start(&[&[space::SYSTEM]])
    }
}

/// Returns the virtual key under which a view of a disk exposes an inline payload, so that the payload is read from the
/// same snapshot as the records.
pub fn inline_payload(blob: BlobId) -> Vec<u8> {
    start(&[&[space::PAYLOAD], blob.as_bytes()])
}

/// Returns the blob of a key that `inline_payload` made.
pub fn payload_of(key: &[u8]) -> Option<BlobId> {
    key.strip_prefix(&[space::PAYLOAD])?.try_into().ok().map(BlobId::from_bytes)
}

/// Begins a key, with room for the parts of most kinds.
#[inline]
fn start(parts: &[&[u8]]) -> Vec<u8> {
    let mut key = Vec::with_capacity(64);
    for part in parts {
        key.extend_from_slice(part);
    }
    key
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Key {
    Group(GroupId, GroupKey),
    Owner(OwnerKey, OwnerTableKey),
    Bucket(BucketSpace, BucketKey),
    System(SystemKey),
}

impl Key {
    pub fn table(&self) -> &'static Table {
        match self {
            Self::Group(_, key) => key.table(),
            Self::Owner(_, key) => key.table(),
            Self::Bucket(_, key) => key.table(),
            Self::System(key) => key.table(),
        }
    }
}

/// Returns every table.
pub fn tables() -> impl Iterator<Item = &'static Table> {
    let bucket_tables = [BucketKey::TABLES, ReplicationKey::TABLES, TreeKey::TABLES];
    [GroupKey::TABLES, OwnerTableKey::TABLES, SystemKey::TABLES].into_iter().chain(bucket_tables).flatten()
}

pub fn parse(key: &[u8]) -> Result<Key> {
    read(key).ok_or_else(|| Error::new(ErrorKind::Corrupt, format!("unknown metadata key {key:02x?}")))
}

fn read(key: &[u8]) -> Option<Key> {
    let (space, mut rest) = key.split_first()?;
    match *space {
        space::GROUP => Some(Key::Group(GroupId::read(&mut rest)?, GroupKey::read(rest)?)),
        space::OWNER => {
            let space = BucketSpace::new(OwnerKey::read(&mut rest)?, BucketId::read(&mut rest)?);
            match space.bucket {
                BucketId(0) => Some(Key::Owner(space.owner, OwnerTableKey::read(rest)?)),
                _ => Some(Key::Bucket(space, BucketKey::read(rest)?)),
            }
        }
        space::SYSTEM => Some(Key::System(SystemKey::read(rest)?)),
        _ => None,
    }
}

/// Returns the error for a key that was found in a table where it does not belong.
pub fn out_of_place(key: &Key) -> Error {
    Error::new(ErrorKind::Corrupt, format!("metadata key {key:?} is out of place"))
}
