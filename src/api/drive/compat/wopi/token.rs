//! The tokens with which an editor acts for one user on one file.
//!
//! Invariant: only this cluster can create a token, and it is stored nowhere.

use std::time::Duration;

use onggi_cluster::id::{EntryId, GrantId, UserId};
use onggi_cluster::metadata::expiry::LatestTime;
use serde::{Deserialize, Serialize};

use crate::compat::wopi::page::TOKEN_LIFETIME_MS;
use crate::cursor::SealKey;

#[derive(Debug, PartialEq)]
pub struct Token {
    pub user: UserId,
    /// The sign-in that the token depends on. The token ends with it.
    pub grant: GrantId,
    pub owner: UserId,
    /// The folder or file of which the user is a member, unless they are the owner.
    pub shared: Option<EntryId>,
    pub entry: EntryId,
    /// When the entry was created. It is needed because a drive that is deleted and created again reuses its numbers.
    pub created_ms: u64,
    pub may_write: bool,
    pub expires_ms: u64,
}

/// The fields of a token, in their order.
#[derive(Deserialize, Serialize)]
struct Fields(u64, u64, u64, Option<u64>, u64, u64, bool, u64);

impl Token {
    pub fn seal(&self, key: &SealKey) -> String {
        let Self { user, grant, owner, shared, entry, created_ms, may_write, expires_ms } = *self;
        let shared = shared.map(|shared| shared.0);
        let fields = Fields(user.0, grant.0, owner.0, shared, entry.0, created_ms, may_write, expires_ms);
        key.seal(&serde_json::to_vec(&fields).unwrap_or_default())
    }

    /// Verifies and decodes a token. Returns `None` if this cluster did not issue it, or it has expired.
    pub fn open(key: &SealKey, text: &str, now: LatestTime) -> Option<Self> {
        let Fields(user, grant, owner, shared, entry, created_ms, may_write, expires_ms) =
            serde_json::from_slice(&key.open(text)?).ok()?;
        let user = UserId(user);
        let grant = GrantId(grant);
        let owner = UserId(owner);
        let shared = shared.map(EntryId);
        let entry = EntryId(entry);
        let is_valid = now.is_within(expires_ms, Duration::from_millis(TOKEN_LIFETIME_MS));
        is_valid.then_some(Self { user, grant, owner, shared, entry, created_ms, may_write, expires_ms })
    }

    /// Returns the WOPI file id. Editors put users whose files have the same id into one editing session.
    pub fn file_id(&self) -> String {
        format!("{}-{}-{}", self.owner.0, self.entry.0, self.created_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_expires() {
        let key = SealKey::derive(&[1; 32], "test");
        let token = Token {
            user: UserId(2),
            grant: GrantId(u64::MAX),
            owner: UserId(3),
            shared: Some(EntryId(4)),
            entry: EntryId(5),
            created_ms: 6,
            may_write: true,
            expires_ms: 100,
        };
        let text = token.seal(&key);
        assert_eq!(Token::open(&key, &text, LatestTime { unix_ms: 100 }), None);
        assert_eq!(Token::open(&SealKey::derive(&[2; 32], "test"), &text, LatestTime { unix_ms: 99 }), None);
        assert_eq!(Token::open(&key, &text, LatestTime { unix_ms: 99 }), Some(token));
    }
}
