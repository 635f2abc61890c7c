//! Tokens that an operator copies by hand. A join token goes from a member to a machine that should join. It includes a
//! private key, so whoever has the token can join, once, until it expires.

use std::fmt;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use onggi_types::format::{Decoder, Encoder, Record};

use crate::error::{Error, ErrorKind, Result};
use crate::id::{ClusterId, TokenId};
use crate::membership::Membership;
use crate::membership::join_service::NewToken;
use crate::metadata::system_change::SystemChange;
use crate::peer::authority::{PeerCredentials, PeerKey};

// A region token goes from one region to another, so that the two know each other. It contains the authority of the
// cluster that created it, and a proof that the bearer was invited.

const TEXT: TokenText = TokenText { name: "join token", prefix: "onggi-join-" };

#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    pub cluster: ClusterId,
    pub token: TokenId,
    /// Contains the whole certificate of the authority, so that the new node can verify the member before it sends
    /// anything.
    pub credentials: PeerCredentials,
}

impl Record for JoinToken {
    const NAME: &'static str = "join token";
    const VERSION: u8 = 1;

    fn encode_fields(&self, encoder: &mut Encoder) {
        let PeerCredentials { certificate, key, authority } = &self.credentials;
        encoder.raw(&self.cluster).raw(&self.token.0).bytes(authority).bytes(certificate).bytes(key.der());
    }

    fn decode_fields(_version: u8, decoder: &mut Decoder<'_>) -> onggi_types::error::Result<Self> {
        let cluster = decoder.array()?;
        let token = TokenId(decoder.array()?);
        let mut bytes = || decoder.bytes().map(Bytes::copy_from_slice);
        let authority = bytes()?;
        let certificate = bytes()?;
        let key = bytes()?;
        let key =
            PeerKey::from_der(key).map_err(|cause| onggi_types::error::Error::corrupt("its key").with_source(cause))?;
        Ok(Self { cluster, token, credentials: PeerCredentials { certificate, key, authority } })
    }
}

impl JoinToken {
    /// Returns the token as text, which is a secret.
    pub fn to_text(&self) -> String {
        TEXT.write(self)
    }

    pub fn parse(text: &str) -> Result<Self> {
        TEXT.read(text)
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken({})", self.token)
    }
}

// The text of a token, as an operator copies it from one machine to another. Invariant: a text that was truncated or
// mistyped is distinguished from one that was never a token.

/// The longest accepted text: three times the length of the tokens that Onggi creates.
pub(crate) const TEXT_BYTES_MAX: usize = 8192;

const CHECKSUM_BYTES: usize = 4;

/// The format of one kind of token.
pub(crate) struct TokenText {
    pub name: &'static str,
    pub prefix: &'static str,
}

impl TokenText {
    pub fn write(&self, token: &impl Record) -> String {
        let mut bytes = token.to_bytes().to_vec();
        bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
        format!("{}{}", self.prefix, URL_SAFE_NO_PAD.encode(bytes))
    }

    pub fn read<R: Record>(&self, text: &str) -> Result<R> {
        let Self { name, prefix } = self;
        let invalid = |reason: &str| Error::new(ErrorKind::Conflict, format!("the {name} is not valid: {reason}"));
        let encoded = text.trim().strip_prefix(prefix);
        let encoded = encoded.ok_or_else(|| invalid(&format!("it does not begin with `{prefix}`")))?;
        if encoded.len() > TEXT_BYTES_MAX {
            return Err(invalid("it is too long"));
        }
        let damaged = "it was cut or changed; copy all of it, without line breaks";
        let bytes = URL_SAFE_NO_PAD.decode(encoded).map_err(|_| invalid(damaged))?;
        let (record, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>().ok_or_else(|| invalid(damaged))?;
        if crc32fast::hash(record) != u32::from_be_bytes(*checksum) {
            return Err(invalid(damaged));
        }
        R::from_bytes(record)
            .map_err(|cause| Error::caused_by(ErrorKind::Conflict, format!("the {name} is of another release"), cause))
    }
}

const REGION_TOKEN_TEXT: TokenText = TokenText { name: "region token", prefix: "onggi-region-" };

/// A token that invites another region. It has the contents of a join token, but the name in its certificate permits
/// another call.
#[derive(Clone, PartialEq, Eq)]
pub struct RegionToken(pub JoinToken);

impl Record for RegionToken {
    const NAME: &'static str = "region token";
    const VERSION: u8 = 1;

    fn encode_fields(&self, encoder: &mut Encoder) {
        self.0.encode_fields(encoder);
    }

    fn decode_fields(_version: u8, decoder: &mut Decoder<'_>) -> onggi_types::error::Result<Self> {
        JoinToken::decode_fields(1, decoder).map(Self)
    }
}

impl RegionToken {
    /// Returns the token as text, which is a secret.
    pub fn to_text(&self) -> String {
        REGION_TOKEN_TEXT.write(self)
    }

    pub fn parse(text: &str) -> Result<Self> {
        REGION_TOKEN_TEXT.read(text)
    }
}

impl fmt::Debug for RegionToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RegionToken({})", self.0.token)
    }
}

// A token for one other region, and the credentials of this region at other ones.

#[derive(Debug)]
pub struct RegionInvitation {
    pub token: RegionToken,
    pub expires_ms: u64,
}

impl Membership {
    pub async fn invite_region(&self, lifetime: Duration) -> Result<RegionInvitation> {
        let NewToken { token, now_ms, expires_ms } = self.new_token(lifetime);
        let credentials = self.authority().await?.issue_region_token(token, now_ms, expires_ms)?;
        self.commit(SystemChange::CreateRegionToken { token, expires_ms }).await?;
        let token = RegionToken(JoinToken { cluster: self.inner.cluster, token, credentials });
        Ok(RegionInvitation { token, expires_ms })
    }

    /// Returns new credentials that a node of this cluster presents to other regions. They expire after
    /// `REGION_CERTIFICATE_DAYS`.
    pub async fn region_credentials(&self) -> Result<PeerCredentials> {
        self.authority().await?.issue_region(self.now_ms())
    }

    pub fn cluster_id(&self) -> ClusterId {
        self.inner.cluster
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;
    use onggi_types::format::Record;
    use proptest::prelude::*;

    use crate::id::TokenId;
    use crate::membership::token::{JoinToken, TEXT, TEXT_BYTES_MAX};
    use crate::peer::authority::Authority;

    const PREFIX: &str = TEXT.prefix;

    fn token() -> JoinToken {
        let authority = Authority::create([1; 16], 1_790_000_000_000).unwrap();
        let token = TokenId([5; 16]);
        let credentials = authority.issue_join(token, 1_790_000_000_000, 1_790_003_600_000).unwrap();
        JoinToken { cluster: [1; 16], token, credentials }
    }

    #[test]
    fn a_token_round_trips() {
        let token = token();
        let text = token.to_text();
        assert!(text.len() < TEXT_BYTES_MAX / 3, "{} bytes", text.len());
        assert_eq!(JoinToken::parse(&text).unwrap(), token);
        assert_eq!(JoinToken::parse(&format!(" {text}\n")).unwrap(), token, "as a shell or a file gives it");
        assert_eq!(format!("{token:?}"), format!("JoinToken({})", "05".repeat(16)));
    }

    #[test]
    fn the_error_says_what_is_wrong_and_does_not_repeat_the_token() {
        let text = token().to_text();
        let secret = text[PREFIX.len()..].to_owned();
        for (bad, reason) in [
            (String::new(), "does not begin"),
            ("onggi-join".to_owned(), "does not begin"),
            (secret.clone(), "does not begin"),
            (PREFIX.to_owned(), "cut or changed"),
            (text[..text.len() - 1].to_owned(), "cut or changed"),
            (text[..100].to_owned(), "cut or changed"),
            (format!("{text}A"), "cut or changed"),
            (format!("{}\n{}", &text[..80], &text[80..]), "cut or changed"),
            (format!("{PREFIX}{}", "A".repeat(TEXT_BYTES_MAX + 1)), "too long"),
        ] {
            let error = JoinToken::parse(&bad).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
            assert!(!error.contains(&secret[..16]), "{error}");
        }
    }

    #[test]
    fn a_later_version_is_named() {
        let mut bytes = token().to_bytes().to_vec();
        bytes[0] = 2;
        bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
        let error = JoinToken::parse(&format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))).unwrap_err();
        assert!(error.to_string().contains("another release"), "{error}");
    }

    proptest! {
        #[test]
        fn damage_is_noticed_and_never_panics(place in any::<prop::sample::Index>(), byte in any::<u8>(), text in ".*") {
            let good = token().to_text();
            let mut bytes = good.clone().into_bytes();
            *place.get_mut(&mut bytes) = byte;
            if let Ok(changed) = String::from_utf8(bytes) && changed.trim() != good {
                prop_assert!(JoinToken::parse(&changed).is_err());
            }
            let _ = JoinToken::parse(&text);
            let _ = JoinToken::parse(&format!("{PREFIX}{text}"));
        }
    }
}
