//! Exchanges an authorization code or a refresh token for an access token, and checks the parameters that must
//! accompany them. `apply` enforces the single use of codes, and handles a refresh token that is used twice.

use std::net::IpAddr;
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::{AccessToken, CodeTerms, GrantKind, GrantRecord, RenewGrant};
use onggi_cluster::metadata::expiry::LatestTime;
use onggi_cluster::metadata::outcome::Outcome;
use onggi_cluster::metadata::owner_change::OwnerChange;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::Secret;
use crate::accounts::token::{Token, TokenKind};
use crate::accounts::{ACCESS_TOKEN_LIFETIME, AccountError, AccountService, REFRESH_TOKEN_LIFETIME, Result};

/// Newly issued tokens. They cannot be shown again.
#[derive(Clone, Debug)]
pub struct Tokens {
    pub user: UserId,
    pub access: Secret,
    /// `None` if the presented token stays valid, or if no refresh token was requested.
    pub refresh: Option<Secret>,
}

pub struct RedeemCode<'a> {
    pub code: &'a str,
    pub verifier: &'a str,
    /// Must be the same as in the request for the code.
    pub redirect_uri: Option<&'a str>,
    pub client: &'a str,
}

/// The terms of the tokens that a grant is exchanged for.
struct Terms {
    refresh: Option<Token>,
    expires_ms: u64,
    returns_refresh_token: bool,
}

impl AccountService {
    pub async fn redeem_code(&self, redeem: RedeemCode<'_>, address: IpAddr) -> Result<Tokens> {
        let redeemed = async {
            let code = Token::parse(redeem.code).filter(|code| code.kind == TokenKind::Code);
            let code = code.ok_or(AccountError::InvalidToken)?;
            let grant = self.valid_grant(&code).await?;
            let GrantKind::Code(terms) = &grant.kind else {
                // The code already became a sign-in. `apply` detects the second use and ends the sign-in.
                return self.exchange(&code, Terms::for_refresh(&code, true, self.latest_time())).await;
            };
            let CodeTerms { challenge, redirect_uri, offline, .. } = terms;
            let is_verifier_valid = Challenge(*challenge).is_met_by(redeem.verifier);
            if !is_verifier_valid || redirect_uri.as_deref() != redeem.redirect_uri || grant.client != redeem.client {
                return Err(AccountError::InvalidToken);
            }
            self.exchange(&code, Terms::for_code(&code, *offline, self.latest_time())).await
        };
        self.count_invalid_token(redeemed.await, address)
    }

    /// Exchanges a refresh token for new tokens. `client`, if the request names one, must be the client that the token
    /// was issued to.
    pub async fn refresh(&self, token: &str, client: Option<&str>, address: IpAddr) -> Result<Tokens> {
        let refreshed = async {
            let token = Token::parse(token).filter(|token| token.kind == TokenKind::Refresh);
            let token = token.ok_or(AccountError::InvalidToken)?;
            let grant = self.valid_grant(&token).await?;
            let GrantKind::SignIn { rotates } = grant.kind else { return Err(AccountError::InvalidToken) };
            if client.is_some_and(|client| client != grant.client) {
                return Err(AccountError::InvalidToken);
            }
            self.exchange(&token, Terms::for_refresh(&token, rotates, self.latest_time())).await
        };
        self.count_invalid_token(refreshed.await, address)
    }

    /// Returns the grant of a code or refresh token, if the grant and its user are still valid. `apply` decides whether
    /// the token belongs to the grant.
    async fn valid_grant(&self, token: &Token) -> Result<GrantRecord> {
        let (grant, account) = futures::try_join!(self.grant(token.user, token.grant), self.account(token.user))?;
        let (grant, account) = grant.zip(account).ok_or(AccountError::InvalidToken)?;
        if account.is_grant_valid(&grant, self.latest_time()) { Ok(grant) } else { Err(AccountError::InvalidToken) }
    }

    async fn exchange(&self, presented: &Token, terms: Terms) -> Result<Tokens> {
        let user = presented.user;
        let access = Token::generate(TokenKind::Access, user, presented.grant);
        let expires_ms = self.latest_time().after(ACCESS_TOKEN_LIFETIME);
        let change = RenewGrant {
            grant: presented.grant,
            presented: presented.hash(),
            lineage: presented.lineage(),
            token: terms.refresh.as_ref().map(Token::hash),
            access: AccessToken { token: access.hash(), expires_ms },
            expires_ms: terms.expires_ms,
        };
        match self.commit(user, OwnerChange::RenewGrant(change)).await {
            Ok(Outcome::GrantReused) => {
                tracing::warn!(
                    target: "onggi::audit",
                    user = user.0,
                    "a token was used twice: its sign-in was ended"
                );
                Err(AccountError::InvalidToken)
            }
            Ok(_) => {
                let refresh = if terms.returns_refresh_token { terms.refresh.map(Token::into_text) } else { None };
                Ok(Tokens { user, access: access.into_text(), refresh })
            }
            Err(AccountError::NotFound | AccountError::ExpiredToken) => Err(AccountError::InvalidToken),
            Err(error) => Err(error),
        }
    }

    /// Counts an invalid token as a failure of its address.
    pub(super) fn count_invalid_token<T>(&self, result: Result<T>, address: IpAddr) -> Result<T> {
        if matches!(result, Err(AccountError::InvalidToken)) {
            self.failures
                .token_failed(address, Instant::now())
                .map_err(|retry_after| AccountError::TooManyAttempts { retry_after })?;
        }
        result
    }
}

impl Terms {
    fn for_refresh(token: &Token, rotates: bool, now: LatestTime) -> Self {
        let refresh = rotates.then(|| token.successor());
        Self { refresh, expires_ms: now.after(REFRESH_TOKEN_LIFETIME), returns_refresh_token: true }
    }

    /// Returns the terms for redeeming a code. Without `offline`, the client gets no refresh token and the sign-in ends
    /// with its access token.
    fn for_code(code: &Token, offline: bool, now: LatestTime) -> Self {
        let refresh = Some(code.successor());
        let lifetime = if offline { REFRESH_TOKEN_LIFETIME } else { ACCESS_TOKEN_LIFETIME };
        Self { refresh, expires_ms: now.after(lifetime), returns_refresh_token: offline }
    }
}

// PKCE (RFC 7636), which proves that the client that redeems a code also requested it. Supports S256 only.

/// SHA-256 of a verifier, as sent with the request for a code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Challenge(pub(crate) [u8; 32]);

impl Challenge {
    pub fn parse(text: &str) -> Option<Self> {
        URL_SAFE_NO_PAD.decode(text).ok()?.try_into().ok().map(Self)
    }

    /// Returns whether the verifier hashes to this challenge. It must have 43 to 128 unreserved characters (RFC 7636
    /// §4.1).
    pub(crate) fn is_met_by(&self, verifier: &str) -> bool {
        let is_unreserved = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
        let is_well_formed = (43..=128).contains(&verifier.len()) && verifier.bytes().all(is_unreserved);
        is_well_formed && Sha256::digest(verifier).as_slice().ct_eq(&self.0).into()
    }
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    use crate::accounts::exchange::Challenge;

    /// The example from RFC 7636, appendix B.
    const VERIFIER: &str = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";

    const CHALLENGE: &str = "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM";

    #[test]
    fn only_the_verifier_meets_the_challenge() {
        let challenge = Challenge::parse(CHALLENGE).unwrap();
        assert!(challenge.is_met_by(VERIFIER));
        for bad in ["", &VERIFIER[1..], &VERIFIER.replace('d', "e"), &format!("{VERIFIER}a"), CHALLENGE] {
            assert!(!challenge.is_met_by(bad), "{bad}");
        }
        let short = "short";
        let of_short = Challenge(Sha256::digest(short).into());
        assert!(!of_short.is_met_by(short), "a verifier that could be guessed");
    }

    #[test]
    fn challenges() {
        for bad in ["", "E9Mel", &format!("{CHALLENGE}="), VERIFIER.trim_end_matches('k'), "not base64 at all!"] {
            assert!(Challenge::parse(bad).is_none(), "{bad}");
        }
    }
}
