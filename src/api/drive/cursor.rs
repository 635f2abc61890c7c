//! Cursors encode a client's position in a listing or in the changes of a tree, as text that only this cluster can
//! create. The tree's queries define what a position means.
//!
//! Invariant: a cursor reveals nothing about a tree that its holder may not read, and cannot be altered.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac::{Hmac, KeyInit, Mac};
use onggi_cluster::id::{BucketId, EntryId, UserId};
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_types::error::{Error, Result};
use onggi_types::format::{Decoder, Encoder, Record};
use sha2::Sha256;
use subtle::ConstantTimeEq;

use onggi_services::drive::feed::{Position, Stage};

/// A position, and the user to whom it was given.
struct Cursor(UserId, Position);

impl Record for Cursor {
    const NAME: &'static str = "cursor";
    const VERSION: u8 = 1;

    fn encode_fields(&self, encoder: &mut Encoder) {
        let Position { tree, folder, recursive, stage } = &self.1;
        encoder.varint(self.0.0).varint(tree.0).varint(folder.0).bool(*recursive);
        match stage {
            Stage::Listing { seq, after } => encoder.u8(0).varint(*seq).str(after),
            Stage::Changes { seq, within } => encoder.u8(1).varint(*seq).option(within.as_ref(), |encoder, within| {
                encoder.str(within);
            }),
        };
    }

    fn decode_fields(_: u8, decoder: &mut Decoder<'_>) -> Result<Self> {
        let user = UserId(decoder.varint()?);
        Ok(Self(
            user,
            Position {
                tree: BucketId(decoder.varint()?),
                folder: EntryId(decoder.varint()?),
                recursive: decoder.bool()?,
                stage: match decoder.u8()? {
                    0 => Stage::Listing { seq: decoder.varint()?, after: decoder.str()?.to_owned() },
                    1 => Stage::Changes {
                        seq: decoder.varint()?,
                        within: decoder.option(|decoder| decoder.str().map(str::to_owned))?,
                    },
                    other => return Err(Error::corrupt(format!("decode: unknown stage {other} of a cursor"))),
                },
            },
        ))
    }
}

/// The key that seals cursors. It is cheap to clone.
#[derive(Clone)]
pub struct CursorKey(SealKey);

impl CursorKey {
    pub fn derive(master_key: impl Into<MasterKeys>) -> Self {
        Self(SealKey::derive(master_key, "onggi drive cursor v1"))
    }

    /// Derives the key for the cursors of shared folders. It is separate, so that these cursors are not valid on routes
    /// that do not authenticate the caller.
    pub fn derive_shared(master_key: impl Into<MasterKeys>) -> Self {
        Self(SealKey::derive(master_key, "onggi shared cursor v1"))
    }

    pub fn seal(&self, user: UserId, position: &Position) -> String {
        self.0.seal(&Cursor(user, position.clone()).to_bytes())
    }

    /// Verifies and decodes a cursor. Returns `None` if this cluster did not issue it, or it was altered.
    pub fn open(&self, text: &str) -> Option<(UserId, Position)> {
        Cursor::from_bytes(&self.0.open(text)?).ok().map(|Cursor(user, position)| (user, position))
    }

    /// Like `open`, but also returns `None` if the cursor was given to another user.
    pub fn open_for(&self, user: UserId, text: &str) -> Option<Position> {
        self.open(text).filter(|(holder, _)| *holder == user).map(|(_, position)| position)
    }
}

// Sealed data: data that clients keep for the server and cannot alter, because it has a tag that only this cluster can
// create.

/// The length of the tag. 128 bits cannot be guessed.
const TAG_BYTES: usize = 16;

/// The longest sealed text, which is enough for the longest path twice.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// The key that seals data. It is the same on all nodes of a cluster, so that each can open what another has sealed. It
/// is cheap to clone.
#[derive(Clone)]
pub struct SealKey(MasterKeys);

impl SealKey {
    /// Derives the key for one purpose. Data that is sealed for one `purpose` is not valid for another.
    pub fn derive(master_key: impl Into<MasterKeys>, purpose: &'static str) -> Self {
        Self(master_key.into().derived(purpose).without_earlier())
    }

    /// Like `derive`, for data that gives no rights by itself. It stays valid when the master key is changed.
    pub fn derive_lasting(master_key: &MasterKeys, purpose: &'static str) -> Self {
        Self(master_key.derived(purpose))
    }

    pub fn seal(&self, bytes: &[u8]) -> String {
        URL_SAFE_NO_PAD.encode([&Self::tag(&self.0.current(), bytes)[..], bytes].concat())
    }

    /// Verifies sealed data and returns it. Returns `None` if this cluster did not seal it, or it was altered.
    pub fn open(&self, text: &str) -> Option<Vec<u8>> {
        if text.len() > TEXT_BYTES_MAX {
            return None;
        }
        let sealed = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (tag, bytes) = sealed.split_first_chunk::<TAG_BYTES>()?;
        let is_authentic = self.0.all().iter().any(|key| Self::tag(key, bytes)[..].ct_eq(&tag[..]).into());
        is_authentic.then(|| bytes.to_vec())
    }

    fn tag(key: &[u8], bytes: &[u8]) -> [u8; TAG_BYTES] {
        let mut tag = [0; TAG_BYTES];
        if let Ok(mut mac) = Hmac::<Sha256>::new_from_slice(key) {
            mac.update(bytes);
            tag.copy_from_slice(&mac.finalize().into_bytes()[..TAG_BYTES]);
        }
        tag
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;
    use expect_test::expect;

    use onggi_cluster::id::{BucketId, EntryId, UserId};

    use crate::cursor::{CursorKey, SealKey, TEXT_BYTES_MAX};
    use onggi_services::drive::feed::{Position, Stage};

    fn cursor() -> Position {
        let stage = Stage::Listing { seq: 90_000, after: "A/b.txt".into() };
        Position { tree: BucketId(3), folder: EntryId(700), recursive: true, stage }
    }

    #[test]
    fn a_cursor_round_trips() {
        let key = CursorKey::derive(&[7; 32]);
        let changes = |within| Position { stage: Stage::Changes { seq: 7, within }, ..cursor() };
        for position in [cursor(), changes(None), changes(Some("A/".into()))] {
            let sealed = key.seal(UserId(5), &position);
            assert_eq!(key.open(&sealed), Some((UserId(5), position.clone())));
            assert_eq!(key.open_for(UserId(5), &sealed), Some(position));
            assert_eq!(key.open_for(UserId(6), &sealed), None);
        }
    }

    /// Clients keep cursors for months.
    #[test]
    fn old_cursors_stay_readable() {
        expect!["Z_VNmruAAA5nxgno1Dq-gwEFA7wFAQCQvwUHQS9iLnR4dA"]
            .assert_eq(&CursorKey::derive(&[7; 32]).seal(UserId(5), &cursor()));
    }

    #[test]
    fn a_cursor_cannot_be_forged_or_changed() {
        let key = SealKey::derive(&[7; 32], "test");
        let text = key.seal(b"what it says");
        assert_eq!(key.open(&text).as_deref(), Some(&b"what it says"[..]));
        let sealed = URL_SAFE_NO_PAD.decode(&text).unwrap();
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert_eq!(key.open(&URL_SAFE_NO_PAD.encode(changed)), None);
            assert_eq!(key.open(&URL_SAFE_NO_PAD.encode(&sealed[..at])), None);
        }
        assert_eq!(SealKey::derive(&[8; 32], "test").open(&text), None, "of another cluster");
        assert_eq!(SealKey::derive(&[7; 32], "another").open(&text), None, "for something else");
        for bad in ["", "not base64!", &"A".repeat(TEXT_BYTES_MAX + 1)] {
            assert_eq!(key.open(bad), None);
        }
    }
}
