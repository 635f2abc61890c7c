//! The client for one identity provider: its endpoints and keys (OpenID Connect Discovery 1.0), and the calls to it.
//!
//! Invariant: whatever tokens arrive, the provider's description is fetched at most once per `FETCH_INTERVAL_MIN`.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Request, StatusCode};
use onggi_config::setting::{SafeUrl, Setting};
use onggi_formats::reason::{Message, Reason};
use onggi_outbound::{JsonClient, quoted, read_secret};
use serde::Deserialize;
use serde_json::Value;

use crate::Secret;
use crate::accounts::single_sign_on::SignOnError;
use crate::accounts::single_sign_on::token::{Claims, Token, TokenRequirements};

const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(5);
/// How long the description is cached. A key may be trusted for this long after the provider has withdrawn it.
const CACHE_LIFETIME: Duration = Duration::from_secs(60 * 60);
/// The most keys that are kept. Each may have to be tried on a token that does not name its key.
const KEYS_MAX: usize = 32;

pub(super) struct Provider {
    pub issuer: String,
    http: JsonClient,
    /// A file with the bearer token for fetching the description and the keys, which Kubernetes requires.
    token_file: Option<PathBuf>,
    cache: parking_lot::Mutex<Option<(Instant, Arc<ProviderMetadata>)>>,
    /// The lock is held during a fetch. It holds the time at which the last fetch ended, and its error.
    last_fetch: tokio::sync::Mutex<Option<(Instant, Option<Message>)>>,
}

#[derive(Deserialize)]
pub(super) struct ProviderMetadata {
    issuer: String,
    jwks_uri: String,
    /// Issuers that serve only programs have none of these three endpoints.
    pub authorization_endpoint: Option<String>,
    token_endpoint: Option<String>,
    userinfo_endpoint: Option<String>,
    pub scopes_supported: Option<Vec<String>>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
    #[serde(skip)]
    keys: Vec<Value>,
}

/// This cluster's client registration at the provider.
#[derive(Clone, Copy)]
pub(super) struct Client<'a> {
    pub id: &'a str,
    pub secret_file: Option<&'a Path>,
}

/// The tokens that the provider issues for a code or a refresh token.
pub(super) struct IssuedTokens {
    pub id_token: Option<String>,
    pub access: Option<Secret>,
    pub refresh: Option<Secret>,
}

impl Provider {
    pub fn new(issuer: String, http: JsonClient, token_file: Option<PathBuf>) -> Self {
        Self { issuer, http, token_file, cache: Default::default(), last_fetch: Default::default() }
    }

    pub async fn description(&self) -> Result<Arc<ProviderMetadata>, SignOnError> {
        match self.cached() {
            Some(description) => Ok(description),
            None => self.fetch_throttled().await,
        }
    }

    fn cached(&self) -> Option<Arc<ProviderMetadata>> {
        self.cache
            .lock()
            .clone()
            .filter(|(since, _)| since.elapsed() < CACHE_LIFETIME)
            .map(|(_, description)| description)
    }

    async fn fetch_throttled(&self) -> Result<Arc<ProviderMetadata>, SignOnError> {
        let mut last = self.last_fetch.lock().await;
        if last.as_ref().is_none_or(|(ended, _)| ended.elapsed() >= FETCH_INTERVAL_MIN) {
            let fetched = self.fetch().await.map(|new| *self.cache.lock() = Some((Instant::now(), Arc::new(new))));
            if let Err(why) = &fetched {
                tracing::warn!(
                    issuer = self.issuer,
                    why = why.text,
                    "cannot read the description of the identity provider"
                );
            }
            *last = Some((Instant::now(), fetched.err()));
        }
        let why = || last.as_ref().and_then(|(_, why)| why.clone()).unwrap_or_default();
        self.cached().ok_or_else(|| SignOnError::Unreachable(why()))
    }

    async fn fetch(&self) -> Result<ProviderMetadata, Message> {
        let url = format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'));
        let token = match &self.token_file {
            Some(path) => Some(Secret::new(read_secret(path).await?)),
            None => None,
        };
        let document = self.get(&url, token.as_ref()).await?;
        let mut description: ProviderMetadata = serde_json::from_value(document).map_err(|error| {
            let cause = quoted(&error.to_string());
            let text = format!("{url} is no description of a provider: {cause}");
            Reason::InvalidProviderMetadata { url, cause }.message(text)
        })?;
        if description.issuer != self.issuer {
            let issuer = quoted(&description.issuer);
            let text = format!("it calls itself `{issuer}`, which the setting must be exactly");
            return Err(Reason::ProviderIssuerMismatch { issuer }.message(text));
        }
        let ProviderMetadata { authorization_endpoint, token_endpoint, userinfo_endpoint, jwks_uri, .. } = &description;
        for url in [authorization_endpoint, token_endpoint, userinfo_endpoint].into_iter().flatten().chain([jwks_uri]) {
            SafeUrl::parse(url).map_err(|cause| {
                let url = quoted(url);
                let text = format!("it names `{url}`: {cause}");
                Reason::UnsafeProviderUrl { url, cause }.message(text)
            })?;
        }
        let keys = self.get(jwks_uri, token.as_ref()).await?;
        description.keys = keys["keys"].as_array().into_iter().flatten().take(KEYS_MAX).cloned().collect();
        Ok(description)
    }

    async fn get(&self, url: &str, bearer: Option<&Secret>) -> Result<Value, Message> {
        let mut head = Request::get(url);
        if let Some(bearer) = bearer {
            head = head.header(AUTHORIZATION, format!("Bearer {}", bearer.expose()));
        }
        match self.http.call(head, String::new()).await? {
            (StatusCode::OK, document) => Ok(document),
            (status, _) => Err(format!("{} responded with {status}", quoted(url)).into()),
        }
    }

    /// Returns the claims of a token, and which of the audiences it names.
    pub async fn verify(
        &self,
        token: Token<'_>,
        audiences: &[&str],
        now_ms: u64,
    ) -> Result<(Claims, String), SignOnError> {
        let mut description = self.description().await?;
        if !token.is_signed_by(&description.keys) {
            // The provider may have a new key.
            description = self.fetch_throttled().await?;
        }
        token.into_claims(&description.keys, &TokenRequirements { issuer: &self.issuer, audiences, now_ms })
    }

    /// Returns the person's claims from the user info endpoint, or `None` if there is no such endpoint or no access
    /// token.
    pub async fn user_info(&self, access: Option<&Secret>, subject: &str) -> Result<Option<Claims>, SignOnError> {
        let description = self.description().await?;
        let (Some(url), Some(_)) = (&description.userinfo_endpoint, access) else { return Ok(None) };
        let claims = Claims(self.get(url, access).await.map_err(SignOnError::Unreachable)?);
        if claims.subject() == subject {
            Ok(Some(claims))
        } else {
            Err(SignOnError::Invalid(
                Reason::UserInfoMismatch.message("the provider describes another person than the token"),
            ))
        }
    }

    /// Exchanges a code or a refresh token (RFC 6749 §4.1.3, §6).
    pub async fn exchange(&self, client: Client<'_>, grant: &[(&str, &str)]) -> Result<IssuedTokens, SignOnError> {
        let description = self.description().await?;
        let url = description
            .token_endpoint
            .as_ref()
            .ok_or_else(|| SignOnError::Unreachable(Reason::NoTokenEndpoint.message("it issues no tokens")))?;
        let mut head = Request::post(url).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let secret = match client.secret_file {
            Some(path) => Some(read_secret(path).await.map_err(SignOnError::Unreachable)?),
            None => None,
        };
        let methods = description.token_endpoint_auth_methods_supported.as_deref();
        let accepts_basic_auth =
            methods.is_none_or(|methods| methods.iter().any(|method| method == "client_secret_basic"));
        let mut fields = grant.to_vec();
        match &secret {
            Some(secret) if accepts_basic_auth => {
                let [id, secret] = [client.id, secret]
                    .map(|text| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>());
                head = head.header(AUTHORIZATION, format!("Basic {}", STANDARD.encode(format!("{id}:{secret}"))));
            }
            Some(secret) => fields.extend([("client_id", client.id), ("client_secret", secret)]),
            None => fields.push(("client_id", client.id)),
        }
        let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        let (status, answer) = self.http.call(head, form).await.map_err(|why| SignOnError::Unreachable(why.into()))?;
        let text = |name: &str| answer[name].as_str();
        match text("error") {
            None if status == StatusCode::OK => Ok(IssuedTokens {
                id_token: text("id_token").map(str::to_owned),
                access: text("access_token").map(Secret::new),
                refresh: text("refresh_token").map(Secret::new),
            }),
            // Other errors are about this cluster or the provider, and must not lock everybody out.
            Some("invalid_grant") => Err(SignOnError::Ended),
            error => {
                let response = format!("{status} {}", quoted(error.unwrap_or("")));
                let text = format!("it responded with {response}");
                Err(SignOnError::Unreachable(Reason::TokenEndpointFailed { response }.message(text)))
            }
        }
    }
}
