//! Encryption of bodies: AES-256-GCM over segments (docs/s3/encryption.md). Each blob has its own key, which is derived
//! from the blob's id and from the cluster's master key, the object's key or the client's key. For a chunked blob, only
//! the part of the id that a restore does not change is used (`BlobId::without_volume`). The caller and `EncryptionOptions`
//! decide which bodies are encrypted.
//!
//! Invariant: the key of a blob is used for one body only, because no other body ever gets the id. No byte is returned
//! unless the tag of its segment matched.

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use bytes::Bytes;
use futures::future::ready;
use futures::{TryStreamExt, stream};
use hmac::{Hmac, KeyInit, Mac};
use onggi_storage_engine::env::Buffer;
use onggi_types::format::Level;
use sha2::Sha256;

use crate::data::read::{ContentStream, Piece, PieceStream};
use crate::error::{Error, ErrorKind, Result};
use crate::format_level::FormatLevel;
use crate::id::BlobId;
use crate::metadata::master_keys::MasterKeys;
use crate::metadata::object::CustomerKeyCheck;
use crate::metadata::segments::{SEGMENT_BYTES, TAG_BYTES, sealed_bytes};

/// The format level that encryption needs. Older releases would mistake the id of an encrypted blob for that of a plain
/// one from the future.
const LEVEL: Level = Level(2);

/// How many segments are encrypted into one pooled buffer.
const SEGMENTS_PER_BUFFER: usize = 16;

/// Returns the nonce of a segment. It includes the number and whether it is the last, so segments cannot be reordered,
/// and a body cannot be truncated unnoticed.
fn nonce(segment: u64, is_last: bool) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[..8].copy_from_slice(&segment.to_be_bytes());
    nonce[8] = is_last.into();
    Nonce::assume_unique_for_key(nonce)
}

#[derive(Clone, Debug)]
pub struct EncryptionOptions {
    pub key: DataKey,
    /// Encrypts every new body, not only those whose writer asks for it.
    pub encrypts_all: bool,
}

/// The key from which the keys of blobs are derived. It is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct DataKey(MasterKeys);

impl DataKey {
    pub fn derive(master_keys: impl Into<MasterKeys>) -> Self {
        Self(master_keys.into().derived("onggi object data v1"))
    }

    pub(super) fn has_earlier(&self) -> bool {
        self.0.all().len() > 1
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.0.is_suspect()
    }

    /// Returns the key for bodies that the client encrypts with a key of its own (SSE-C).
    pub fn from_customer_key(key: &[u8; 32]) -> Self {
        Self((&mac(key, b"onggi customer data v1")).into())
    }

    /// Wraps the random key of an object, which is stored encrypted under a named key (SSE-KMS).
    pub(crate) fn from_object_key(key: &[u8; 32]) -> Self {
        Self(key.into())
    }

    /// Returns the check value that is stored to recognize the key. Its MAC cannot equal the key of a blob, because
    /// blob ids are shorter than this message.
    pub fn check_with(&self, salt: [u8; 16]) -> CustomerKeyCheck {
        CustomerKeyCheck { salt, mac: mac(&self.0.current(), &[&b"onggi key check"[..], &salt].concat()) }
    }

    pub fn matches(&self, check: &CustomerKeyCheck) -> bool {
        self.check_with(check.salt) == *check
    }
}

#[expect(clippy::expect_used, reason = "the only error is a key of another length")]
fn derive_blob_key(key: &[u8; 32], blob: BlobId) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &mac(key, blob.whole().as_bytes())).expect("SHA-256 gives 32 bytes"))
}

impl fmt::Debug for DataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DataKey(…)")
    }
}

#[expect(clippy::expect_used, reason = "HMAC takes keys of any length: RFC 2104 §2")]
fn mac(key: &[u8; 32], message: &[u8]) -> [u8; 32] {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.update(message);
    mac.finalize().into_bytes().into()
}

/// The encryption settings of a node's data path.
#[derive(Clone, Debug)]
pub struct Encryption {
    pub options: EncryptionOptions,
    pub level: FormatLevel,
}

impl Encryption {
    /// Returns whether a new body is encrypted.
    pub fn applies(&self, is_requested: bool) -> bool {
        (is_requested || self.options.encrypts_all) && self.level.current() >= LEVEL
    }
}

/// Encrypts one body. Its bytes are buffered here until several segments are complete, and the id of the blob is final.
pub struct BodyEncryptor {
    key: DataKey,
    blob_key: Option<LessSafeKey>,
    buffered: VecDeque<Bytes>,
    buffered_bytes: usize,
    segment: u64,
}

impl BodyEncryptor {
    pub fn new(key: DataKey) -> Self {
        Self { key, blob_key: None, buffered: VecDeque::new(), buffered_bytes: 0, segment: 0 }
    }

    pub fn add(&mut self, plain: Bytes) {
        self.buffered_bytes += plain.len();
        self.buffered.push_back(plain);
    }

    /// Encrypts and returns the next segments, once it is known whether the last one is among them. `blob` must be the
    /// same in all calls.
    pub fn next(&mut self, blob: BlobId, has_ended: bool) -> Result<Option<Bytes>> {
        let bytes = self.buffered_bytes.min(SEGMENTS_PER_BUFFER * SEGMENT_BYTES as usize);
        if bytes == 0 || bytes == self.buffered_bytes && !has_ended {
            return Ok(None);
        }
        let mut sealed = Buffer::new(sealed_bytes(bytes as u64) as usize);
        let key = self.blob_key.get_or_insert_with(|| derive_blob_key(&self.key.0.current(), blob));
        for segment in sealed.chunks_mut((SEGMENT_BYTES + TAG_BYTES) as usize) {
            let (text, tag) = segment.split_at_mut(segment.len() - TAG_BYTES as usize);
            let mut filled = 0;
            while filled < text.len()
                && let Some(piece) = self.buffered.front_mut()
            {
                let part = piece.split_to(piece.len().min(text.len() - filled));
                text[filled..][..part.len()].copy_from_slice(&part);
                filled += part.len();
                self.buffered.pop_front_if(|piece| piece.is_empty());
            }
            self.buffered_bytes -= text.len();
            let result =
                key.seal_in_place_separate_tag(nonce(self.segment, self.buffered_bytes == 0), Aad::empty(), text);
            tag.copy_from_slice(
                result.map_err(|_| Error::new(ErrorKind::Internal, "cannot encrypt a segment"))?.as_ref(),
            );
            self.segment += 1;
        }
        Ok(Some(Bytes::from_owner(sealed)))
    }
}

/// Decrypts a range of one body from the stored bytes of its segments, however these are divided.
pub struct BodyDecryptor {
    key: LessSafeKey,
    blob: BlobId,
    /// Earlier master keys, which are tried from the end if decryption fails. Nothing records under which master key a
    /// body was written.
    earlier_keys: Vec<[u8; 32]>,
    /// Plain size of the whole body.
    bytes: u64,
    range: Range<u64>,
    segment: u64,
    /// The bytes of the current segment that have arrived so far.
    partial: Vec<u8>,
}

impl BodyDecryptor {
    /// Prepares to decrypt `range`, which must be within `bytes` and not empty.
    pub fn new(key: &DataKey, blob: BlobId, bytes: u64, range: Range<u64>) -> Self {
        let mut earlier_keys = key.0.all();
        earlier_keys.reverse();
        let key = derive_blob_key(&earlier_keys.pop().unwrap_or_default(), blob);
        Self { key, blob, earlier_keys, bytes, segment: range.start / SEGMENT_BYTES, range, partial: Vec::new() }
    }

    /// Returns the range of stored bytes that `decrypt_stream` must get, in order.
    pub fn stored_range(&self) -> Range<u64> {
        let start = self.range.start / SEGMENT_BYTES * SEGMENT_BYTES;
        sealed_bytes(start)..sealed_bytes(self.range.end.next_multiple_of(SEGMENT_BYTES).min(self.bytes))
    }

    /// Decrypts a stream of stored pieces. The result ends after an error. Each plain piece takes over the memory
    /// permit of its stored piece, whose buffer is reused for the next piece while it is still in the processor's
    /// cache. Decrypting on another thread would lose that, and gain nothing.
    pub(super) fn decrypt_stream(self, stored: PieceStream) -> ContentStream {
        let plain = stream::try_unfold((self, stored), async |(mut decryptor, mut stored)| {
            let Some(Piece { bytes, permit }) = stored.try_next().await? else { return Ok(None) };
            Ok(Some((Piece { bytes: decryptor.decrypt_piece(&bytes)?, permit }.into_bytes(), (decryptor, stored))))
        });
        Box::pin(plain.try_filter(|piece| ready(!piece.is_empty())))
    }

    /// Decrypts the segments that end in this piece, and returns their bytes within the range, which may be none.
    fn decrypt_piece(&mut self, mut piece: &[u8]) -> Result<Bytes> {
        let first = self.segment * SEGMENT_BYTES;
        let mut plain = Buffer::new(self.partial.len() + piece.len());
        let mut decrypted_bytes = 0;
        while !piece.is_empty() {
            let left = self.bytes.saturating_sub(self.segment * SEGMENT_BYTES);
            let bytes = left.min(SEGMENT_BYTES) as usize;
            let sealed_bytes = bytes + TAG_BYTES as usize;
            let mut sealed;
            (sealed, piece) = piece.split_at(piece.len().min(sealed_bytes - self.partial.len()));
            if sealed.len() < sealed_bytes {
                self.partial.extend_from_slice(sealed);
                sealed = &self.partial;
            }
            if sealed.len() == sealed_bytes {
                let (text, tag) = sealed.split_at(bytes);
                let plain = &mut plain[decrypted_bytes..][..bytes];
                let nonce = || nonce(self.segment, left <= SEGMENT_BYTES);
                while self.key.open_separate_gather(nonce(), Aad::empty(), text, tag, plain).is_err() {
                    self.key = derive_blob_key(
                        &self.earlier_keys.pop().ok_or_else(|| decryption_error(self.segment))?,
                        self.blob,
                    );
                }
                self.earlier_keys.clear();
                // Free the buffer, because a slow reader would keep this memory while it waits.
                self.partial = Vec::new();
                (decrypted_bytes, self.segment) = (decrypted_bytes + bytes, self.segment + 1);
            }
        }
        let at = |offset: u64| offset.saturating_sub(first).min(decrypted_bytes as u64) as usize;
        Ok(Bytes::from_owner(plain).slice(at(self.range.start)..at(self.range.end)))
    }
}

fn decryption_error(segment: u64) -> Error {
    let context = format!("cannot decrypt segment {segment} of a body: it was changed, or written with another key");
    Error::new(ErrorKind::Corrupt, context)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures::StreamExt;
    use proptest::prelude::*;
    use tokio::sync::Semaphore;

    use super::*;
    use crate::id::{OwnerKey, VolumeId};
    use crate::metadata::segments::stored_bytes;

    const SEGMENT: usize = SEGMENT_BYTES as usize;
    const BLOCK: usize = 64 << 10;

    fn key() -> DataKey {
        DataKey::derive(&[7; 32])
    }

    fn blob(random: u64) -> BlobId {
        BlobId::new(OwnerKey(1), 1, random).encrypted()
    }

    fn body(bytes: usize) -> Vec<u8> {
        (0..bytes).map(|at| (at * 31 + at / 251) as u8).collect()
    }

    fn seal(key: DataKey, blob: BlobId, plain: &[u8], piece_bytes: usize) -> Vec<u8> {
        let mut sealer = BodyEncryptor::new(key);
        let mut sealed = Vec::new();
        for piece in plain.chunks(piece_bytes).chain([&[][..]]) {
            sealer.add(Bytes::copy_from_slice(piece));
            while let Some(segment) = sealer.next(blob, piece.is_empty()).expect("seals") {
                sealed.extend_from_slice(&segment);
            }
        }
        sealed
    }

    fn open(mut decryptor: BodyDecryptor, sealed: &[u8], piece_bytes: usize) -> Result<Vec<u8>> {
        let stored = decryptor.stored_range();
        let pieces = sealed[stored.start as usize..stored.end as usize].chunks(piece_bytes);
        Ok(pieces.map(|piece| decryptor.decrypt_piece(piece)).collect::<Result<Vec<_>>>()?.concat())
    }

    /// Generates an offset, either near the end of a segment or anywhere.
    fn offset() -> impl Strategy<Value = usize> {
        prop_oneof![(0_usize..4, 0_usize..3).prop_map(|(n, by)| (n * SEGMENT + by).saturating_sub(1)), 0..3 * SEGMENT]
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 100, ..Default::default() })]
        #[test]
        fn any_range_is_decrypted_alone(
            mut offsets in [offset(), offset(), offset()],
            written_by in 500..3 * BLOCK,
            read_by in 500..3 * BLOCK,
        ) {
            offsets.sort_unstable();
            let [start, end, bytes] = offsets;
            prop_assume!(start < end);
            let plain = body(bytes);
            let sealed = seal(key(), blob(5), &plain, written_by);
            prop_assert_eq!(sealed.len() as u64, stored_bytes(blob(5), bytes as u64));
            let opener = BodyDecryptor::new(&key(), blob(5), bytes as u64, start as u64..end as u64);
            prop_assert!(open(opener, &sealed, read_by).expect("opens") == plain[start..end]);
        }
    }

    #[test]
    fn bodies_that_end_near_the_end_of_a_buffer_are_decrypted() {
        for bytes in [0, 1, 2, SEGMENT + 1].map(|more| 2 * SEGMENTS_PER_BUFFER * SEGMENT - 1 + more) {
            let plain = body(bytes);
            let decryptor = BodyDecryptor::new(&key(), blob(5), bytes as u64, 0..bytes as u64);
            assert!(
                open(decryptor, &seal(key(), blob(5), &plain, SEGMENT), 1 << 20).expect("opens") == plain,
                "{bytes}"
            );
        }
    }

    #[test]
    fn a_body_that_was_changed_or_has_another_key_is_refused() {
        let sealed = seal(key(), blob(5), &body(3 * SEGMENT), BLOCK);
        let whole = |key, blob, sealed: &[u8]| {
            let bytes = (sealed.len() / BLOCK * SEGMENT) as u64;
            open(BodyDecryptor::new(&key, blob, bytes, 0..bytes), sealed, BLOCK).map(drop).map_err(|error| error.kind())
        };
        assert_eq!(whole(key(), blob(5), &sealed), Ok(()));
        let mut flipped = sealed.clone();
        flipped[BLOCK + 9] ^= 1;
        let swapped = [&sealed[BLOCK..2 * BLOCK], &sealed[..BLOCK], &sealed[2 * BLOCK..]].concat();
        for changed in [&flipped[..], &swapped, &sealed[..2 * BLOCK]] {
            assert_eq!(whole(key(), blob(5), changed), Err(ErrorKind::Corrupt));
        }
        assert_eq!(whole(key(), blob(6), &sealed), Err(ErrorKind::Corrupt));
        assert_eq!(whole(DataKey::derive(&[8; 32]), blob(5), &sealed), Err(ErrorKind::Corrupt));
    }

    /// Reads a body of three segments after `change` has modified its stored pieces. No segment ends in the first
    /// piece.
    async fn read_changed(permits: &Arc<Semaphore>, change: fn(&mut [Result<Bytes>])) -> Vec<Result<Bytes>> {
        let mut sealed = Bytes::from(seal(key(), blob(5), &body(3 * SEGMENT), BLOCK));
        let bytes = 3 * SEGMENT_BYTES;
        let mut pieces = [100, BLOCK - 100, BLOCK, BLOCK].map(|bytes| Ok(sealed.split_to(bytes)));
        change(&mut pieces);
        let pieces = pieces.map(|bytes| Ok(Piece { bytes: bytes?, permit: permits.clone().try_acquire_owned().ok() }));
        BodyDecryptor::new(&key(), blob(5), bytes, 0..bytes)
            .decrypt_stream(Box::pin(stream::iter(pieces)))
            .collect()
            .await
    }

    #[tokio::test]
    async fn plain_pieces_have_the_permits_of_the_stored_ones() {
        let permits = Arc::new(Semaphore::new(4));
        let read: Vec<Bytes> = read_changed(&permits, |_| {}).await.into_iter().flatten().collect();
        assert!(read.iter().eq(body(3 * SEGMENT).chunks(SEGMENT)));
        assert_eq!(permits.available_permits(), 1);
        drop(read);
        assert_eq!(permits.available_permits(), 4);
    }

    #[tokio::test]
    async fn an_error_comes_after_the_pieces_before_it_and_ends_the_stream() {
        let permits = Arc::new(Semaphore::new(0));
        let forged = read_changed(&permits, |pieces| pieces[2] = Ok(vec![0; BLOCK].into())).await;
        let failed = read_changed(&permits, |pieces| pieces[2] = Err(Error::new(ErrorKind::Unavailable, "no"))).await;
        for (read, kind) in [(forged, ErrorKind::Corrupt), (failed, ErrorKind::Unavailable)] {
            let read: Vec<_> = read.into_iter().map(|piece| piece.map_err(|error| error.kind())).collect();
            assert!(read == [Ok(Bytes::from(body(SEGMENT))), Err(kind)], "{kind:?}");
        }
    }

    /// These bytes must not change, because stored objects depend on them. They were computed with Python's
    /// `cryptography`.
    #[test]
    fn a_known_body() {
        let hex = |key| hex::encode(seal(key, blob(5), b"kimchi jar", 10));
        assert_eq!(hex(key()), "e6f920be07878387f2cdfda459120aa00447bb290235039a3d6b");
        let customer = DataKey::from_customer_key(&[7; 32]);
        assert_eq!(hex(customer.clone()), "f8832025585c420f37a3575fb3d4f64e6930c501e2c0d5e05d87");
        let long = seal(key(), blob(5), &[0; SEGMENT + 1], BLOCK);
        assert_eq!(hex::encode(&long[SEGMENT..]), "0b12631717d2a8fcac584ca3a9606aed322c2230be6c7d818192fbd6b6f2708a11");
        let check = customer.check_with([1; 16]);
        assert_eq!(hex::encode(check.mac), "cf082c6d1aeac8a977231026e6b864ec44e0b035c74bbd72617d6d710ac15498");
        assert!(customer.matches(&check) && !DataKey::from_customer_key(&[8; 32]).matches(&check));
    }

    #[test]
    fn a_shard_has_the_key_of_its_blob() {
        let blob = BlobId::in_volume(OwnerKey(1), 1, VolumeId(3), 9).encrypted();
        assert_eq!(seal(key(), blob, b"kimchi", 6), seal(key(), blob.shard(3), b"kimchi", 6));
        assert!(blob.shard(3).is_encrypted() && blob.created_ms() == 1);
    }
}
