//! The token in the URL of a share link: `onl_` and the base64url of user (8) ‖ link (16) ‖ tag (16). This module
//! derives the key for the tags, and issues the proof that a password was entered.
//!
//! Invariant: the token's text is never logged or stored, only its SHA-256.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac::{Hmac, KeyInit, Mac};
use onggi_cluster::id::{LinkId, UserId};
use onggi_cluster::metadata::expiry::LatestTime;
use onggi_cluster::metadata::master_keys::MasterKeys;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::Secret;
use crate::drive::shares::UNLOCKED_FOR;

const PREFIX: &str = "onl_";
const USER_BYTES: usize = 8;
const IDS_BYTES: usize = USER_BYTES + 16;
/// The length of the tag. Nobody can guess 128 bits.
const TAG_BYTES: usize = 16;

type Tag = [u8; TAG_BYTES];

/// The key for the tags. It is the same in the whole cluster, so that every node accepts the tokens of every other.
#[derive(Clone)]
pub(crate) struct ShareKey(MasterKeys);

/// An authentic token. The record of the link determines whether it is valid.
pub(super) struct LinkToken {
    pub user: UserId,
    pub link: LinkId,
    text: Secret,
}

impl ShareKey {
    pub(crate) fn derive(master_keys: impl Into<MasterKeys>) -> Self {
        Self(master_keys.into().derived("onggi share link v1"))
    }

    /// Returns the token of a new link.
    pub(super) fn token(&self, user: UserId, link: LinkId) -> LinkToken {
        Self::token_under(&self.0.current(), user, link)
    }

    /// Returns the tokens that a link may have, one for each master key. A link keeps the token of the master key under
    /// which it was created.
    pub(super) fn tokens(&self, user: UserId, link: LinkId) -> impl Iterator<Item = LinkToken> {
        self.0.all().into_iter().map(move |key| Self::token_under(&key, user, link))
    }

    fn token_under(key: &[u8; 32], user: UserId, link: LinkId) -> LinkToken {
        let mut bytes = [0; IDS_BYTES + TAG_BYTES];
        bytes[..USER_BYTES].copy_from_slice(&user.0.to_be_bytes());
        bytes[USER_BYTES..IDS_BYTES].copy_from_slice(&link.0);
        let tag = Self::tag(key, b"link", &[&bytes[..IDS_BYTES]]);
        bytes[IDS_BYTES..].copy_from_slice(&tag);
        LinkToken { user, link, text: Secret::new(PREFIX.to_owned() + &URL_SAFE_NO_PAD.encode(bytes)) }
    }

    pub(super) fn parse(&self, text: &str) -> Option<LinkToken> {
        let bytes = URL_SAFE_NO_PAD.decode(text.strip_prefix(PREFIX)?).ok()?;
        let bytes: [u8; IDS_BYTES + TAG_BYTES] = bytes.try_into().ok()?;
        let (user, rest) = bytes.split_first_chunk::<USER_BYTES>()?;
        let mut tokens = self.tokens(UserId(u64::from_be_bytes(*user)), LinkId(*rest.first_chunk()?));
        tokens.find(|token| token.text.expose().as_bytes().ct_eq(text.as_bytes()).into())
    }

    /// Returns a proof that the link's password was entered. It is valid until `expires_ms`, as long as the password
    /// has this hash.
    pub(super) fn unlock_proof(&self, link: LinkId, password_hash: &str, expires_ms: u64) -> String {
        let time = expires_ms.to_be_bytes();
        let tag = Self::tag(&self.0.current(), b"unlock", &[&link.0, &time, password_hash.as_bytes()]);
        URL_SAFE_NO_PAD.encode([&time[..], &tag[..]].concat())
    }

    pub(super) fn is_unlocked(&self, link: LinkId, password_hash: &str, proof: &str, now: LatestTime) -> bool {
        let time = URL_SAFE_NO_PAD.decode(proof).ok().and_then(|bytes| bytes.first_chunk().copied());
        let Some(expires_ms) =
            time.map(u64::from_be_bytes).filter(|expires_ms| now.is_within(*expires_ms, UNLOCKED_FOR))
        else {
            return false;
        };
        self.unlock_proof(link, password_hash, expires_ms).as_bytes().ct_eq(proof.as_bytes()).into()
    }

    fn tag(key: &[u8; 32], purpose: &[u8], parts: &[&[u8]]) -> Tag {
        let mut tag = [0; TAG_BYTES];
        tag.copy_from_slice(&mac(key, &[&[purpose][..], parts].concat())[..TAG_BYTES]);
        tag
    }
}

impl LinkToken {
    pub fn hash(&self) -> [u8; 32] {
        Sha256::digest(self.text.expose()).into()
    }

    pub fn into_text(self) -> Secret {
        self.text
    }
}

/// Returns the HMAC of the concatenated parts. Only the last part may have a variable length.
fn mac(key: &[u8; 32], parts: &[&[u8]]) -> [u8; 32] {
    let mut tag = [0; 32];
    if let Ok(mut mac) = Hmac::<Sha256>::new_from_slice(key) {
        parts.iter().for_each(|part| mac.update(part));
        tag.copy_from_slice(&mac.finalize().into_bytes());
    }
    tag
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINK: LinkId = LinkId([7; 16]);

    #[test]
    fn a_token_names_its_link_and_cannot_be_forged() {
        let key = ShareKey::derive(&[1; 32]);
        let text = key.token(UserId(5), LINK).into_text();
        let text = text.expose();
        let parsed = key.parse(text).unwrap();
        assert_eq!((parsed.user, parsed.link), (UserId(5), LINK));
        assert_eq!(parsed.hash(), key.token(UserId(5), LINK).hash());
        assert!(ShareKey::derive(&[2; 32]).parse(text).is_none(), "of another cluster");
        let at = |place: usize| {
            let mut changed = text.as_bytes().to_vec();
            changed[place] = if changed[place] == b'A' { b'B' } else { b'A' };
            String::from_utf8(changed).unwrap()
        };
        let changed: Vec<String> = (PREFIX.len()..text.len()).map(at).collect();
        for bad in changed.iter().map(String::as_str).chain(["", "onl_", &text[4..], &text[..text.len() - 1]]) {
            assert!(key.parse(bad).is_none(), "{bad}");
        }
    }

    #[test]
    fn a_proof_is_for_one_link_one_password_and_some_time() {
        let key = ShareKey::derive(&[1; 32]);
        let proof = key.unlock_proof(LINK, "hash", 1000);
        assert!(key.is_unlocked(LINK, "hash", &proof, LatestTime { unix_ms: 999 }));
        assert!(!key.is_unlocked(LINK, "hash", &proof, LatestTime { unix_ms: 1000 }), "too late");
        assert!(!key.is_unlocked(LINK, "another", &proof, LatestTime { unix_ms: 999 }), "the password was changed");
        assert!(!key.is_unlocked(LinkId([8; 16]), "hash", &proof, LatestTime { unix_ms: 999 }));
        let later = URL_SAFE_NO_PAD
            .encode([&2000_u64.to_be_bytes()[..], &URL_SAFE_NO_PAD.decode(&proof).unwrap()[8..]].concat());
        assert!(!key.is_unlocked(LINK, "hash", &later, LatestTime { unix_ms: 999 }), "a forged time");
        assert!(
            !key.is_unlocked(LINK, "hash", "", LatestTime { unix_ms: 0 })
                && !key.is_unlocked(LINK, "hash", "AAAA", LatestTime { unix_ms: 0 })
        );
    }
}
