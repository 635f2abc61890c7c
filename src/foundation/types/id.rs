//! Ids of user data in keys, on disk and in memory: the encoding and order of `OwnerKey`, `BlobId` and `ChunkId`
//! (docs/internals/data-layout.md). `cluster` knows who owns what, and which node stores it.

use std::fmt;

/// The random id that a data directory gets when it is first used.
pub type DiskId = [u8; 16];

/// The random id that all disks of one cluster share.
pub type ClusterId = [u8; 16];

/// A position in the key space, compared and stored as big endian: `mix64(user id)` for a user, and the keys after it for
/// the user's spread buckets (docs/internals/partitions.md).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OwnerKey(pub u64);

impl OwnerKey {
    /// Spreads user numbers evenly over the key space. A bijection, so two users never share a key.
    pub fn for_user(user: u64) -> Self {
        Self(mix64(user))
    }

    /// The inverse of `for_user`.
    pub fn user_number(self) -> u64 {
        let mut z = self.0;
        z = (z ^ (z >> 31) ^ (z >> 62)).wrapping_mul(0x3196_42B2_D24D_8EC3);
        z = (z ^ (z >> 27) ^ (z >> 54)).wrapping_mul(0x96DE_1B17_3F11_9089);
        (z ^ (z >> 30) ^ (z >> 60)).wrapping_sub(0x9E37_79B9_7F4A_7C15)
    }

    pub fn to_bytes(self) -> [u8; 8] {
        self.0.to_be_bytes()
    }
}

/// Returns a number that looks random, but is always the same for the same input: the SplitMix64 finalizer (Steele,
/// Lea, Flood: "Fast Splittable Pseudorandom Number Generators", 2014).
pub fn mix64(number: u64) -> u64 {
    let mut z = number.wrapping_add(0x9E37_79B9_7F4A_7C15);
    z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    z ^ (z >> 31)
}

/// The id of a volume: a set of disks that store the same blobs (docs/internals/volumes.md). Numbers start at 1, have
/// 22 bits and are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VolumeId(pub u32);

impl VolumeId {
    pub const MAX: Self = Self((1 << 22) - 1);
}

/// The stored bytes of one uploaded body: `OwnerKey` (8) ‖ unix ms (6) ‖ random (8). If the blob is in a volume, the
/// first bit of the time is set, and the last 8 bytes are the volume (3) and a unique number (5). The next 4 bits of the
/// time say which shard this is, from 1, and are 0 for a whole blob. The first 2 bits of the volume add 15, 30 or 45 to
/// that number. The bit after the shard's is set if the bytes are encrypted. 42 bits of time last until the year 2109.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BlobId([u8; BlobId::BYTES]);

/// The bit that is set in the first byte of the time if the blob is in a volume.
const IN_VOLUME: u8 = 0x80;
/// The bits of the shard number in the first byte of the time.
const SHARD: u8 = 0x78;
const SHARD_SHIFT: u32 = 3;
/// The bits in the first byte of the volume that add a multiple of 15 to the shard number.
const SHARD_HIGH: u8 = 0xC0;
const SHARD_HIGH_SHIFT: u32 = 6;
const ENCRYPTED: u8 = 0x04;

impl BlobId {
    pub const BYTES: usize = 22;
    /// The most shards that an ID can number.
    pub const SHARDS_MAX: u8 = 60;
    /// The most shards that an ID without a volume can number.
    pub const OLD_SHARDS_MAX: u8 = 15;

    pub fn new(owner: OwnerKey, created_ms: u64, random: u64) -> Self {
        let mut bytes = [0; Self::BYTES];
        bytes[..8].copy_from_slice(&owner.to_bytes());
        bytes[8..14].copy_from_slice(&created_ms.to_be_bytes()[2..]);
        bytes[14..].copy_from_slice(&random.to_be_bytes());
        Self(bytes)
    }

    /// Returns the ID of a blob in `volume`. Only the last 40 bits of `unique` count.
    pub fn in_volume(owner: OwnerKey, created_ms: u64, volume: VolumeId, unique: u64) -> Self {
        let Self(mut bytes) = Self::new(owner, created_ms, unique);
        bytes[8] |= IN_VOLUME;
        bytes[14..17].copy_from_slice(&volume.0.to_be_bytes()[1..]);
        Self(bytes)
    }

    /// Returns this ID with the flag set that marks its bytes as encrypted.
    pub fn encrypted(self) -> Self {
        let Self(mut bytes) = self;
        bytes[8] |= ENCRYPTED;
        Self(bytes)
    }

    /// Returns the ID that the blob has when a backup is restored into `volume`.
    pub fn moved_to(self, volume: VolumeId) -> Self {
        let mut unique = [0; 8];
        unique.copy_from_slice(&self.0[14..]);
        let moved = Self::in_volume(self.owner(), self.created_ms(), volume, u64::from_be_bytes(unique));
        if self.is_encrypted() { moved.encrypted() } else { moved }
    }

    /// Returns the ID of a chunked blob without its volume, which is the only part that a restore changes. The result
    /// is as unique as the ID.
    pub fn without_volume(self) -> Self {
        self.moved_to(VolumeId(0))
    }

    pub fn is_encrypted(&self) -> bool {
        self.0[8] & ENCRYPTED != 0
    }

    pub fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        Self(bytes)
    }

    pub fn as_bytes(&self) -> &[u8; Self::BYTES] {
        &self.0
    }

    /// Returns the volume, or `None` if the blob was stored by a release without volumes, or inline in the command that
    /// referenced it.
    pub fn volume(&self) -> Option<VolumeId> {
        let number = u32::from_be_bytes([0, self.0[14] & !SHARD_HIGH, self.0[15], self.0[16]]);
        (self.0[8] & IN_VOLUME != 0).then_some(VolumeId(number))
    }

    /// Returns the ID under which a disk stores this shard of the blob. Shards are numbered from 0.
    pub fn shard(self, number: u8) -> Self {
        let Self(mut bytes) = self.whole();
        bytes[8] |= (number % Self::OLD_SHARDS_MAX + 1) << SHARD_SHIFT;
        bytes[14] |= (number / Self::OLD_SHARDS_MAX) << SHARD_HIGH_SHIFT & self.shard_high_bits();
        Self(bytes)
    }

    /// Returns the ID of the blob to which this shard belongs. The ID of a whole blob is returned unchanged.
    pub fn whole(self) -> Self {
        let Self(mut bytes) = self;
        bytes[8] &= !SHARD;
        bytes[14] &= !self.shard_high_bits();
        Self(bytes)
    }

    /// Returns the number of the shard, or `None` for a whole blob.
    pub fn shard_number(&self) -> Option<u8> {
        let low = ((self.0[8] & SHARD) >> SHARD_SHIFT).checked_sub(1)?;
        Some(low + ((self.0[14] & self.shard_high_bits()) >> SHARD_HIGH_SHIFT) * Self::OLD_SHARDS_MAX)
    }

    /// Returns the mask of the high bits of the shard number. It is 0 without a volume, because those bits are then
    /// random.
    fn shard_high_bits(&self) -> u8 {
        if self.0[8] & IN_VOLUME != 0 { SHARD_HIGH } else { 0 }
    }

    /// Returns a well-mixed hash that differs between the blobs of an owner.
    pub fn spread_hash(&self) -> u64 {
        let mut last = [0; 8];
        last.copy_from_slice(&self.0[14..]);
        mix64(u64::from_be_bytes(last))
    }

    pub fn owner(&self) -> OwnerKey {
        let mut owner = [0; 8];
        owner.copy_from_slice(&self.0[..8]);
        OwnerKey(u64::from_be_bytes(owner))
    }

    /// When the bytes began to arrive, in Unix milliseconds. The grace period of the sweep is counted from here.
    pub fn created_ms(&self) -> u64 {
        let mut ms = [0; 8];
        ms[2..].copy_from_slice(&self.whole().0[8..14]);
        ms[2] &= !(IN_VOLUME | ENCRYPTED);
        u64::from_be_bytes(ms)
    }

    pub fn chunk(&self, number: u32) -> ChunkId {
        let mut bytes = [0; ChunkId::BYTES];
        bytes[..Self::BYTES].copy_from_slice(&self.0);
        bytes[Self::BYTES..].copy_from_slice(&number.to_be_bytes());
        ChunkId(bytes)
    }
}

/// One stored piece of a blob: `BlobId` ‖ number (u32, from 0).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChunkId([u8; ChunkId::BYTES]);

impl ChunkId {
    pub const BYTES: usize = BlobId::BYTES + 4;

    pub fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        Self(bytes)
    }

    pub fn as_bytes(&self) -> &[u8; Self::BYTES] {
        &self.0
    }

    pub fn blob(&self) -> BlobId {
        let mut blob = [0; BlobId::BYTES];
        blob.copy_from_slice(&self.0[..BlobId::BYTES]);
        BlobId(blob)
    }

    pub fn number(&self) -> u32 {
        let mut number = [0; 4];
        number.copy_from_slice(&self.0[BlobId::BYTES..]);
        u32::from_be_bytes(number)
    }
}

impl fmt::Debug for OwnerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for BlobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for ChunkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}/{}", self.blob(), self.number())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_of_an_id_round_trip() {
        let owner = OwnerKey::for_user(7);
        let blob = BlobId::new(owner, 1_790_000_000_123, 42);
        assert_eq!((blob.owner(), blob.created_ms()), (owner, 1_790_000_000_123));
        let chunk = blob.chunk(9);
        assert_eq!((chunk.blob(), chunk.number()), (blob, 9));
    }

    #[test]
    fn a_blob_knows_its_volume() {
        let owner = OwnerKey::for_user(7);
        for volume in [VolumeId(1), VolumeId(70_000), VolumeId::MAX] {
            let blob = BlobId::in_volume(owner, 1_790_000_000_123, volume, u64::MAX);
            assert_eq!((blob.owner(), blob.created_ms(), blob.volume()), (owner, 1_790_000_000_123, Some(volume)));
            assert_ne!(blob, BlobId::in_volume(owner, 1_790_000_000_123, volume, 0));
        }
        assert_eq!(BlobId::new(owner, 1_790_000_000_123, u64::MAX).volume(), None);
        let blob = BlobId::in_volume(owner, 1_790_000_000_123, VolumeId(7), 5);
        for number in 0..BlobId::SHARDS_MAX {
            let shard = blob.shard(number);
            assert_eq!((shard.whole(), shard.shard_number(), shard.shard(3)), (blob, Some(number), blob.shard(3)));
            assert_eq!((shard.created_ms(), shard.volume()), (1_790_000_000_123, Some(VolumeId(7))));
        }
        assert_eq!((blob.shard_number(), blob.whole()), (None, blob));
        let old = BlobId::new(owner, 1_790_000_000_123, u64::MAX);
        assert_eq!((old.shard(4).whole(), old.shard(4).shard_number(), old.shard(4).volume()), (old, Some(4), None));
        let encrypted = blob.encrypted();
        assert!(encrypted.is_encrypted() && encrypted.shard(2).is_encrypted() && !blob.is_encrypted());
        assert_eq!((encrypted.created_ms(), encrypted.volume()), (1_790_000_000_123, Some(VolumeId(7))));
    }

    #[test]
    fn chunks_of_a_blob_are_neighbours_in_order() {
        let blob = BlobId::new(OwnerKey(5), 1, 1);
        assert!(blob.chunk(0) < blob.chunk(1) && blob.chunk(255) < blob.chunk(256));
    }
}
