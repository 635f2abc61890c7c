//! IDs of users, buckets, versions, uploads, groups and nodes, with their binary form in keys and their text form on
//! the wire (docs/internals/data-layout.md). They are newtypes, so that they cannot be confused.

use std::fmt;

use crate::field::{Field, Record};

pub use onggi_types::id::{BlobId, ChunkId, OwnerKey, VolumeId};
pub use onggi_types::id::{ClusterId, DiskId};

/// A user's number, assigned by the system group. Numbers start at 1 and are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Field, Record)]
#[record("user id")]
pub struct UserId(pub u64);

impl UserId {
    pub const ROOT: UserId = UserId(1);

    /// Returns the key of the user's drive and sign-ins. For a bucket, use `key_of`.
    pub fn owner_key(self) -> OwnerKey {
        OwnerKey::for_user(self.0)
    }
}

/// The number of a bucket among those of its user. It also determines the bucket's owner key (`spread`). Numbers start
/// at 1 and are never reused. In a key, 0 stands for the owner as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Field, Record)]
#[record("bucket id")]
pub struct BucketId(pub u64);

/// A Raft group. 0 is the system group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Field)]
pub struct GroupId(pub u32);

impl GroupId {
    pub const SYSTEM: GroupId = GroupId(0);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Field, Record)]
#[record("node id")]
pub struct NodeId(pub u64);

impl NodeId {
    /// The node that created the cluster.
    pub const FOUNDER: NodeId = NodeId(1);
}

/// A host: the nodes of one process, each with a disk of its own, which fail together. Its ID is the number of its
/// first node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Field)]
pub struct HostId(pub u64);

impl HostId {
    /// Returns the host of a node that joined by itself, and so is the first one on its host.
    pub fn from_first_node(node: NodeId) -> Self {
        Self(node.0)
    }
}

/// Number of a file or folder within its tree. Numbers start at 1 and are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Field, Record)]
#[record("entry id")]
pub struct EntryId(pub u64);

impl EntryId {
    /// The root folder, at which every path begins.
    pub const ROOT: EntryId = EntryId(1);
    /// Stands for the missing parent of the root folder.
    pub const NONE: EntryId = EntryId(0);
}

/// ID of a user's sign-in, app password or authorization code. It is random and not secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Field)]
pub struct GrantId(pub u64);

macro_rules! opaque_id {
    ($(#[$doc:meta])* $name:ident) => {
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Field)]
        $(#[$doc])*
        pub struct $name(pub [u8; 16]);

        impl $name {
            /// Parses 32 lower-case hex digits.
            pub fn parse(text: &str) -> Option<Self> {
                let text = text.as_bytes();
                if text.len() != 32 {
                    return None;
                }
                let mut bytes = [0; 16];
                for (byte, pair) in bytes.iter_mut().zip(text.chunks_exact(2)) {
                    *byte = hex_digit(pair[0])? << 4 | hex_digit(pair[1])?;
                }
                Some(Self(bytes))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:032x}", u128::from_be_bytes(self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    };
}

opaque_id!(
    /// Hybrid logical clock (8 bytes) ‖ random (8 bytes). A later write of a key has a greater ID.
    #[derive(Record)]
    #[record("version id")]
    VersionId
);
opaque_id!(
    /// Unix time in ms (6 bytes) ‖ random (10 bytes). Identifies a multipart upload, and later the manifest of its
    /// object.
    UploadId
);
opaque_id!(
    /// Unix time in ms (6 bytes) ‖ random (10 bytes). Commands with the same ID are applied once.
    RequestId
);
opaque_id!(
    /// Random ID of a join or region token. It is not secret, unlike the token's key, and appears in records and
    /// certificates.
    TokenId
);

opaque_id!(
    /// Random ID of a share link, which identifies its record. It is not secret, unlike the rest of the link's address.
    LinkId
);

impl VersionId {
    pub fn new(clock: u64, random: u64) -> Self {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&clock.to_be_bytes());
        bytes[8..].copy_from_slice(&random.to_be_bytes());
        Self(bytes)
    }

    /// Returns the time of the write, on the hybrid logical clock of the group that decided it.
    pub fn clock(self) -> u64 {
        (u128::from_be_bytes(self.0) >> 64) as u64
    }

    pub fn random(self) -> u64 {
        u128::from_be_bytes(self.0) as u64
    }

    /// Returns the version ID of a file's revision: S3 clients see revisions as versions.
    pub fn from_revision(rev: u64, entry: EntryId) -> Self {
        Self::new(rev, entry.0)
    }

    /// Returns the revision and the entry of a version ID that `from_revision` made.
    pub fn revision(self) -> (u64, EntryId) {
        let number = u128::from_be_bytes(self.0);
        ((number >> 64) as u64, EntryId(number as u64))
    }
}

fn hex_digit(digit: u8) -> Option<u8> {
    match digit {
        b'0'..=b'9' => Some(digit - b'0'),
        b'a'..=b'f' => Some(digit - b'a' + 10),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_form_round_trips_and_nothing_else_parses() {
        let id = VersionId::new(0x0123_4567_89ab_cdef, 7);
        assert_eq!(VersionId::parse(&id.to_string()), Some(id));
        for bad in ["", "null", "0123", &"g".repeat(32), &"A".repeat(32), &"0".repeat(33)] {
            assert_eq!(VersionId::parse(bad), None, "{bad}");
        }
    }
}
