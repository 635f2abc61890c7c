//! Creates, parses and hashes bearer tokens. A token is `<prefix>_` and the base64url of user (8) ‖ grant (8) ‖ lineage
//! (16) ‖ random (16). The user id determines which group to ask, and the grant id which record to read. The lineage is
//! also random, and is shared by a code and the refresh tokens that follow it.
//!
//! Invariant: the token's text is never logged or stored, only its SHA-256.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use onggi_cluster::id::{GrantId, UserId};
use onggi_cluster::metadata::account::TokenHash;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::{Secret, fresh};

const IDS_BYTES: usize = 8 + 8;
const LINEAGE_BYTES: usize = 16;
const BYTES: usize = IDS_BYTES + LINEAGE_BYTES + 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TokenKind {
    Access,
    Refresh,
    AppPassword,
    Code,
    Console,
    /// The cookie of an IAM user. No `Proof` has this kind, so it never yields a `Caller`.
    KeyConsole,
}

impl TokenKind {
    const ALL: [Self; 6] =
        [Self::Access, Self::Refresh, Self::AppPassword, Self::Code, Self::Console, Self::KeyConsole];

    /// Returns the token's prefix, which helps people who find a token in a file, and programs that scan for leaked
    /// tokens.
    fn prefix(self) -> &'static str {
        match self {
            Self::Access => "ona_",
            Self::Refresh => "onr_",
            Self::AppPassword => "onp_",
            Self::Code => "onc_",
            Self::Console => "ons_",
            Self::KeyConsole => "onk_",
        }
    }
}

/// A well-formed token. Its grant determines whether it is valid.
#[derive(Clone, Debug)]
pub(super) struct Token {
    pub kind: TokenKind,
    pub user: UserId,
    pub grant: GrantId,
    text: Secret,
    lineage: Lineage,
}

/// The random bytes that a code shares with its refresh tokens. `Debug` does not print them.
#[derive(Clone)]
struct Lineage([u8; LINEAGE_BYTES]);

impl fmt::Debug for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Lineage(…)")
    }
}

impl Token {
    pub fn generate(kind: TokenKind, user: UserId, grant: GrantId) -> Self {
        let mut lineage = [0; LINEAGE_BYTES];
        fresh::fill(&mut lineage);
        Self::with_lineage(kind, user, grant, &lineage)
    }

    /// Returns the refresh token that follows this one, or follows this code.
    pub fn successor(&self) -> Self {
        Self::with_lineage(TokenKind::Refresh, self.user, self.grant, &self.lineage.0)
    }

    fn with_lineage(kind: TokenKind, user: UserId, grant: GrantId, lineage: &[u8; LINEAGE_BYTES]) -> Self {
        let mut bytes = [0; BYTES];
        bytes[..8].copy_from_slice(&user.0.to_be_bytes());
        bytes[8..IDS_BYTES].copy_from_slice(&grant.0.to_be_bytes());
        bytes[IDS_BYTES..IDS_BYTES + LINEAGE_BYTES].copy_from_slice(lineage);
        fresh::fill(&mut bytes[IDS_BYTES + LINEAGE_BYTES..]);
        let text = Secret::new(kind.prefix().to_owned() + &URL_SAFE_NO_PAD.encode(bytes));
        Self { kind, user, grant, text, lineage: Lineage(*lineage) }
    }

    pub fn parse(text: &str) -> Option<Self> {
        let kind = TokenKind::ALL.into_iter().find(|kind| text.starts_with(kind.prefix()))?;
        let bytes: [u8; BYTES] = URL_SAFE_NO_PAD.decode(&text[kind.prefix().len()..]).ok()?.try_into().ok()?;
        let (user, rest) = bytes.split_first_chunk::<8>()?;
        let (grant, rest) = rest.split_first_chunk::<8>()?;
        let lineage = Lineage(*rest.first_chunk()?);
        let user = UserId(u64::from_be_bytes(*user));
        let grant = GrantId(u64::from_be_bytes(*grant));
        Some(Self { kind, user, grant, text: Secret::new(text), lineage })
    }

    pub fn hash(&self) -> TokenHash {
        Sha256::digest(self.text.expose()).into()
    }

    pub fn lineage(&self) -> TokenHash {
        Sha256::new().chain_update("onggi lineage ").chain_update(self.lineage.0).finalize().into()
    }

    /// Returns a hash of the texts that only the holder of this token can compute.
    pub fn keyed_hash(&self, texts: &[&str]) -> TokenHash {
        let mut hash = Sha256::new().chain_update("onggi keyed ").chain_update(self.text.expose());
        for text in texts {
            hash.update((text.len() as u64).to_be_bytes());
            hash.update(text);
        }
        hash.finalize().into()
    }

    pub fn into_text(self) -> Secret {
        self.text
    }

    /// Returns the CSRF token. Pages of the console can read it, pages of other sites cannot. It does not reveal the
    /// token.
    pub fn csrf(&self) -> String {
        let digest = Sha256::new().chain_update("onggi csrf ").chain_update(self.text.expose()).finalize();
        URL_SAFE_NO_PAD.encode(digest)
    }
}

pub(super) fn hashes_equal(one: &TokenHash, other: &TokenHash) -> bool {
    one.ct_eq(other).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_names_its_user() {
        for kind in TokenKind::ALL {
            let token = Token::generate(kind, UserId(7), GrantId(u64::MAX));
            let text = token.clone().into_text();
            let parsed = Token::parse(text.expose()).unwrap();
            assert_eq!((parsed.kind, parsed.user, parsed.grant), (kind, UserId(7), GrantId(u64::MAX)));
            assert!(hashes_equal(&parsed.hash(), &token.hash()));
            assert_eq!(text.expose().len(), 68);
            assert!(!format!("{token:?}").contains(&text.expose()[4..]), "the token is printed");
        }
        let other = Token::generate(TokenKind::Access, UserId(7), GrantId(u64::MAX));
        assert!(!hashes_equal(&other.hash(), &Token::generate(TokenKind::Access, UserId(7), GrantId(u64::MAX)).hash()));
    }

    #[test]
    fn a_successor_is_of_the_same_lineage_and_another_token() {
        let code = Token::generate(TokenKind::Code, UserId(7), GrantId(1));
        let first = code.successor();
        let second = Token::parse(first.clone().into_text().expose()).unwrap().successor();
        assert_eq!([first.kind, second.kind], [TokenKind::Refresh; 2]);
        assert!(code.lineage() == first.lineage() && first.lineage() == second.lineage());
        assert!(!hashes_equal(&first.hash(), &second.hash()));
        assert_ne!(Token::generate(TokenKind::Refresh, UserId(7), GrantId(1)).lineage(), first.lineage());
    }

    #[test]
    fn the_kind_is_part_of_what_is_hashed() {
        let access = Token::generate(TokenKind::Access, UserId(7), GrantId(1)).into_text();
        let disguised = format!("onr_{}", &access.expose()[4..]);
        let access = Token::parse(access.expose()).unwrap();
        let disguised = Token::parse(&disguised).unwrap();
        assert!(!hashes_equal(&access.hash(), &disguised.hash()));
        assert_ne!(access.csrf(), disguised.csrf());
    }

    #[test]
    fn malformed_tokens_are_refused() {
        let text = Token::generate(TokenKind::Code, UserId(1), GrantId(1)).into_text();
        let text = text.expose();
        let with_padding = format!("{text}=");
        for bad in
            ["", "onc_", "ona", "onx_AAAA", &text[..67], &text[4..], &with_padding, &text.replace("onc_", "ONC_")]
        {
            assert!(Token::parse(bad).is_none(), "{bad}");
        }
        let not_canonical = format!("{text}A");
        assert!(Token::parse(&not_canonical).is_none());
    }
}
