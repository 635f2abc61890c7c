//! Encrypts the secrets of authenticator apps, and the state that a client carries from one step of a sign-in to the
//! next.
//!
//! Invariant: every node can decrypt the carried state, but only under the name that it was issued with, and only for
//! ten minutes.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use onggi_cluster::metadata::expiry::LatestTime;
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_cluster::metadata::secret_box::SecretBox;

use super::CLOCK_SKEW_MAX_MS;
use crate::accounts::{AccountError, AccountService, Result};
use crate::metadata_access::MetadataAccess;
use crate::{Error, Secret};

const CLIENT_STATE_LIFETIME_MS: u64 = 10 * 60 * 1000;
const PASSWORD: &str = "password";

pub(in crate::accounts) struct Seals {
    stored_secrets: SecretBox,
    /// Encrypts the state that clients carry. It excludes earlier master keys, because one of them would be enough to
    /// forge a ticket.
    client_state: SecretBox,
    metadata: MetadataAccess,
}

impl Seals {
    pub fn new(master_key: &MasterKeys, metadata: MetadataAccess) -> Self {
        let client_state = SecretBox::new(master_key.derived("onggi second factor v1").without_earlier());
        Self { stored_secrets: SecretBox::new(master_key), client_state, metadata }
    }

    pub fn seal_secret(&self, name: &str, secret: &[u8]) -> Result<Bytes> {
        Ok(self.stored_secrets.seal(name, secret).map_err(|error| Error::Secret(error.into()))?)
    }

    pub fn open_secret(&self, name: &str, sealed: &[u8]) -> Result<Vec<u8>> {
        Ok(self.stored_secrets.open(name, sealed).map_err(|error| Error::Secret(error.into()))?)
    }

    /// Encrypts `content` with an expiry time, for a client to carry. The result contains 192 random bits, so it also
    /// serves as a challenge.
    pub fn issue(&self, name: &str, content: &[u8]) -> Result<Bytes> {
        let mut with_expiry = (self.metadata.latest_time().unix_ms + CLIENT_STATE_LIFETIME_MS).to_be_bytes().to_vec();
        with_expiry.extend_from_slice(content);
        Ok(self.client_state.seal(name, &with_expiry).map_err(|error| Error::Secret(error.into()))?)
    }

    pub fn redeem(&self, name: &str, issued: &[u8]) -> Option<Vec<u8>> {
        let with_expiry = self.client_state.open(name, issued).ok()?;
        let (expires_ms, content) = with_expiry.split_first_chunk::<8>()?;
        is_live(u64::from_be_bytes(*expires_ms), self.metadata.latest_time()).then(|| content.to_vec())
    }

    pub fn issue_text(&self, name: &str, content: &[u8]) -> Result<String> {
        Ok(URL_SAFE_NO_PAD.encode(self.issue(name, content)?))
    }

    pub fn redeem_text(&self, name: &str, issued: &str) -> Result<Vec<u8>> {
        URL_SAFE_NO_PAD.decode(issued).ok().and_then(|issued| self.redeem(name, &issued)).ok_or(AccountError::Stale)
    }
}

/// Returns whether carried state is still valid. An expiry time too far in the future is refused, because a clock that
/// was ahead must have set it.
fn is_live(expires_ms: u64, now: LatestTime) -> bool {
    (1..=CLIENT_STATE_LIFETIME_MS + CLOCK_SKEW_MAX_MS).contains(&expires_ms.saturating_sub(now.unix_ms))
}

impl AccountService {
    /// Encrypts a password for a form that must send it again with the second factor, but must not contain it in plain
    /// text.
    pub fn seal_password(&self, password: &Secret) -> Result<String> {
        self.seals.issue_text(PASSWORD, password.expose().as_bytes())
    }

    pub fn open_password(&self, sealed: &str) -> Result<Secret> {
        String::from_utf8(self.seals.redeem_text(PASSWORD, sealed)?).map(Secret::new).map_err(|_| AccountError::Stale)
    }
}

#[cfg(test)]
mod tests {
    use super::{LatestTime, is_live};

    #[test]
    fn a_ticket_lives_for_minutes_whichever_clock_has_dated_it() {
        let live =
            [99, 100, 110, 125, 160].map(|minute: u64| is_live(minute * 60_000, LatestTime { unix_ms: 100 * 60_000 }));
        assert_eq!(live, [false, false, true, true, false]);
    }
}
