//! Single sign-on by OpenID Connect (docs/cookbook/single-sign-on.md). This module runs the steps of a sign-in, decides
//! from the claims who is admitted, and periodically checks each person with the provider again. `token` verifies
//! tokens, `provider` makes the calls, and `apply` updates the user from the result.
//!
//! Invariants: a person is identified by issuer and subject, never by name. Failed calls lock nobody out before
//! `unchecked_max` has passed.

mod address;
mod error;
mod provider;
mod token;

use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use futures::{StreamExt, stream};
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::UserRecord;
use onggi_cluster::metadata::account::iam::{GROUP, MANAGED_POLICY};
use onggi_cluster::metadata::account::person::{self, AccessVerdict, PersonChange, PersonRecord};
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_cluster::metadata::names::check_user_name;
use onggi_cluster::metadata::outcome::{Outcome, Refusal};
use onggi_cluster::metadata::secret_box::SecretBox;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_config::oidc::OidcConfig;
use onggi_formats::reason::Reason;
use onggi_outbound::{JsonClient, quoted};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use tokio_util::sync::CancellationToken;

use crate::accounts::group_links::{DENY_ONLY_PREFIX, groups_named};
use crate::accounts::identity::IdentityService;
use crate::accounts::single_sign_on::provider::{Client, IssuedTokens, Provider};
use crate::accounts::single_sign_on::token::Token;
use crate::accounts::teams::{TeamService, matching_groups};
use crate::metadata_access::MetadataAccess;
use crate::{CredentialCheck, Error, KeyPair, Secret, fresh};

pub use error::SignOnError;
pub use token::Claims;

/// The longest time from the click on the sign-in button to the return from the provider.
pub const SIGN_IN_TIME_MAX: Duration = Duration::from_secs(15 * 60);

/// The time between two scans for people who are due for a check. Each scan checks at most `CHECKS_MAX` people.
const SCAN_INTERVAL: Duration = Duration::from_secs(10);
const CHECKS_MAX: usize = 200;
const CONCURRENT_CHECKS: usize = 4;
/// For this long after a start, failed checks lock nobody out: the cluster may have been down, and the provider may
/// still be.
const STARTUP_GRACE: Duration = Duration::from_secs(60 * 60);

/// The name under which a `PendingSignIn` is sealed. It cannot collide with a refresh token's name, which is a subject and
/// contains a space.
const SIGN_IN: &str = "sign-in";

/// The settings and the configured providers. By default, there are no providers.
#[derive(Clone, Default)]
pub struct SingleSignOnOptions {
    config: Arc<OidcConfig>,
    /// The provider at which people sign in.
    main: Option<Arc<Provider>>,
    role_providers: Vec<Arc<Provider>>,
}

impl SingleSignOnOptions {
    pub fn new(config: &OidcConfig) -> anyhow::Result<Self> {
        if config.issuer.is_none() && config.role_issuers.is_empty() {
            return Ok(Self::default());
        }
        let http = JsonClient::new(config.ca.as_deref())?;
        let provider = |issuer: &onggi_config::setting::SafeUrl| {
            Arc::new(Provider::new(issuer.0.clone(), http.clone(), config.token_file_of(&issuer.0)))
        };
        let main = config.issuer.as_ref().map(provider);
        let role_providers = config.role_issuers.iter().map(provider).collect();
        Ok(Self { config: Arc::new(config.clone()), main, role_providers })
    }
}

/// The single sign-on service. It is cheap to clone.
#[derive(Clone)]
pub struct SingleSignOn {
    options: SingleSignOnOptions,
    metadata: MetadataAccess,
    identity: IdentityService,
    secrets: Arc<SecretBox>,
    started: Instant,
}

/// The state of a sign-in while the browser is at the provider. Only the browser holds it, encrypted, so any node can
/// finish the sign-in.
#[derive(Serialize, Deserialize)]
struct PendingSignIn {
    state: String,
    nonce: String,
    verifier: String,
    redirect_uri: String,
    expires_ms: u64,
    next: String,
}

/// The bearer of a valid token.
pub struct WebIdentity {
    pub issuer: String,
    pub audience: String,
    pub claims: Claims,
    /// Whether the token is from the provider where people sign in.
    is_from_main_provider: bool,
}

impl SingleSignOn {
    pub(crate) fn new(
        options: SingleSignOnOptions,
        metadata: MetadataAccess,
        identity: IdentityService,
        master_key: &MasterKeys,
    ) -> Self {
        let secrets = Arc::new(SecretBox::new(master_key.derived("onggi single sign-on v1")));
        Self { options, metadata, identity, secrets, started: Instant::now() }
    }

    /// Returns the name of the provider, if people can sign in with one.
    pub fn name(&self) -> Option<&str> {
        let config = &self.options.config;
        (self.options.main.is_some() && config.own_users).then_some(config.name.as_str())
    }

    fn main_provider(&self) -> Result<&Provider, SignOnError> {
        self.options.main.as_deref().ok_or_else(|| {
            SignOnError::NotAdmitted(Reason::NoSingleSignOn.message("this server has no single sign-on"))
        })
    }

    fn client(&self) -> Client<'_> {
        Client { id: &self.options.config.client_id, secret_file: self.options.config.client_secret_file.as_deref() }
    }

    /// Begins a sign-in. Returns the provider's URL to redirect to, and the cookie that the browser must send when it
    /// returns to `path` on `host`. `finish` returns `next`.
    pub async fn begin(&self, host: &str, path: &str, next: String) -> Result<(String, String), SignOnError> {
        let provider_metadata = self.main_provider()?.description().await?;
        let config = &self.options.config;
        let endpoint = provider_metadata.authorization_endpoint.as_ref();
        let endpoint = endpoint.ok_or_else(|| {
            SignOnError::Unreachable(Reason::NoAuthorizationEndpoint.message("it has no page to sign in"))
        })?;
        let origin = config.web_origin.as_ref().map_or_else(|| format!("https://{host}"), |origin| origin.0.clone());
        let random = || KeyPair::generate().secret.expose().to_owned();
        let pending = PendingSignIn {
            state: random(),
            nonce: random(),
            verifier: random() + &random(),
            redirect_uri: origin + path,
            expires_ms: self.metadata.latest_time().after(SIGN_IN_TIME_MAX),
            next,
        };
        let is_offered =
            |scope: &&String| provider_metadata.scopes_supported.as_ref().is_none_or(|all| all.contains(scope));
        let scopes = config.scopes.iter().filter(is_offered).fold("openid".to_owned(), |all, scope| all + " " + scope);
        let query = form_urlencoded::Serializer::new(String::new())
            .append_pair("response_type", "code")
            .append_pair("client_id", &config.client_id)
            .append_pair("redirect_uri", &pending.redirect_uri)
            .append_pair("scope", &scopes)
            .append_pair("state", &pending.state)
            .append_pair("nonce", &pending.nonce)
            .append_pair("code_challenge", &URL_SAFE_NO_PAD.encode(Sha256::digest(&pending.verifier)))
            .append_pair("code_challenge_method", "S256")
            .extend_pairs(config.parameters.iter().filter_map(|pair| pair.split_once('=')))
            .finish();
        let text = serde_json::to_vec(&pending).map_err(|error| Error::Secret(error.into()))?;
        let cookie = URL_SAFE_NO_PAD.encode(self.secrets.seal(SIGN_IN, &text).map_err(Error::from)?);
        Ok((format!("{endpoint}{}{query}", if endpoint.contains('?') { '&' } else { '?' }), cookie))
    }

    /// Finishes a sign-in with the values that the browser brings back. Returns the user, and the `next` that was
    /// passed to `begin`.
    pub async fn finish(&self, cookie: &str, state: &str, code: &str) -> Result<(UserRecord, String), SignOnError> {
        let opened = URL_SAFE_NO_PAD.decode(cookie).ok().and_then(|sealed| self.secrets.open(SIGN_IN, &sealed).ok());
        let is_matching = |pending: &PendingSignIn| {
            bool::from(pending.state.as_bytes().ct_eq(state.as_bytes()))
                && self.metadata.latest_time().is_within(pending.expires_ms, SIGN_IN_TIME_MAX)
        };
        let pending =
            opened.and_then(|text| serde_json::from_slice(&text).ok()).filter(is_matching).ok_or(SignOnError::Ended)?;
        let grant = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &pending.redirect_uri),
            ("code_verifier", &pending.verifier),
        ];
        let issued = self.main_provider()?.exchange(self.client(), &grant).await?;
        let mut claims = self
            .id_claims(&issued)
            .await?
            .ok_or_else(|| SignOnError::Invalid(Reason::NoIdToken.message("the provider sent no ID token")))?;
        if claims.text("nonce") != Some(&pending.nonce) {
            return Err(SignOnError::Invalid(Reason::TokenNonceMismatch.message("it belongs to another sign-in")));
        }
        let config = &self.options.config;
        if self.wants_groups(&claims) || claims.get(&config.user_claim).is_null() {
            claims = self.with_user_info(claims, &issued).await?;
        }
        let verified_ms = self.metadata.latest_time().unix_ms;
        let user = self.commit_person(&claims, self.admit(&claims)?, issued.refresh.clone(), verified_ms).await?;
        self.sync_teams(user.id, &claims).await?;
        self.sync_mail_address(user.id, claims, &issued).await;
        Ok((user, pending.next))
    }

    async fn id_claims(&self, issued: &IssuedTokens) -> Result<Option<Claims>, SignOnError> {
        let Some(token) = &issued.id_token else { return Ok(None) };
        // The token was issued just now, so the wall clock is used. With the latest time, nobody could sign in for a
        // day after a clock is corrected.
        let (claims, _) =
            self.main_provider()?.verify(Token::parse(token)?, &[self.client().id], fresh::unix_ms()).await?;
        // The provider sent the token directly to this client, so additional audiences do no harm.
        if claims.text("azp").is_none_or(|client| client == self.client().id) {
            Ok(Some(claims))
        } else {
            Err(SignOnError::issued_to_other_client())
        }
    }

    /// Adds the claims from the user info endpoint. Some providers give names and groups only there.
    async fn with_user_info(&self, claims: Claims, issued: &IssuedTokens) -> Result<Claims, SignOnError> {
        Ok(match self.main_provider()?.user_info(issued.access.as_ref(), claims.subject()).await? {
            Some(user_info) => user_info.merge(claims),
            None => claims,
        })
    }

    fn lacks_groups(&self, claims: &Claims) -> bool {
        let config = &self.options.config;
        let are_groups_relevant = config.allowed_groups != ["*"] || !config.admin_groups.is_empty();
        are_groups_relevant && claims.get(&config.groups_claim).is_null()
    }

    /// Like `lacks_groups`, but also true if the missing groups are needed only for teams.
    fn wants_groups(&self, claims: &Claims) -> bool {
        let config = &self.options.config;
        self.lacks_groups(claims) || (!config.team_groups.is_empty() && claims.get(&config.groups_claim).is_null())
    }

    /// Updates the user's teams from the groups claim. A missing claim means no groups, because providers omit an empty
    /// claim.
    async fn sync_teams(&self, user: UserId, claims: &Claims) -> Result<(), Error> {
        let config = &self.options.config;
        if config.team_groups.is_empty() {
            return Ok(());
        }
        let groups = matching_groups(&config.team_groups, &claims.texts(&config.groups_claim));
        TeamService::new(self.metadata.clone()).sync_group_teams(&CredentialCheck::none(), user, groups).await
    }

    /// Returns whether the groups admit the person, and whether as an admin.
    fn verdict_for_claims(&self, claims: &Claims) -> AccessVerdict {
        let config = &self.options.config;
        let groups = claims.texts(&config.groups_claim);
        // Keycloak writes the path of a group.
        let is_same = |named: &str, group: &str| named.trim_start_matches('/') == group.trim_start_matches('/');
        let is_in = |named: &[String]| named.iter().any(|named| groups.iter().any(|group| is_same(named, group)));
        if is_in(&config.allowed_groups) || config.allowed_groups.iter().any(|group| group == "*") {
            AccessVerdict::Allowed { admin: (!config.admin_groups.is_empty()).then(|| is_in(&config.admin_groups)) }
        } else {
            AccessVerdict::Denied
        }
    }

    /// Fails unless the claims admit the person. Returns whether the person is an admin, or `None` if the provider does
    /// not decide that.
    fn admit(&self, claims: &Claims) -> Result<Option<bool>, SignOnError> {
        match self.verdict_for_claims(claims) {
            AccessVerdict::Allowed { admin } => Ok(admin),
            AccessVerdict::Denied | AccessVerdict::Unknown => {
                let claim = self.options.config.groups_claim.clone();
                let text = format!("the claim `{claim}` names no group that may use this server");
                Err(SignOnError::NotAdmitted(Reason::NoAllowedGroupInClaim { claim }.message(text)))
            }
        }
    }

    fn subject_of(&self, claims: &Claims) -> Result<String, SignOnError> {
        Ok(format!("{} {}", self.main_provider()?.issuer, claims.subject()))
    }

    async fn person_of(&self, claims: &Claims) -> Result<Option<PersonRecord>, SignOnError> {
        let subject = self.subject_of(claims)?;
        Ok(self.metadata.read_system(move |view| person::person_of(view, &subject)).await?)
    }

    /// Records that the provider has authenticated a person, and returns their user. The user is created at the first
    /// sign-in.
    async fn commit_person(
        &self,
        claims: &Claims,
        admin: Option<bool>,
        refresh: Option<Secret>,
        issued_ms: u64,
    ) -> Result<UserRecord, SignOnError> {
        let config = &self.options.config;
        let subject = self.subject_of(claims)?;
        if !config.own_users {
            return Err(SignOnError::NotAdmitted(
                Reason::NoOwnUsers.message("people have no users of their own here (`oidc.own_users`)"),
            ));
        }
        let name = match self.person_of(claims).await? {
            Some(person) => self.identity.user(person.user).await?.name,
            None => {
                let name = new_name(claims, &config.user_claim)?;
                // To the provider, another spelling may be another person, who must not adopt the user.
                if self.identity.is_name_taken_otherwise(&name).await? {
                    return Err(SignOnError::name_taken(&name));
                }
                name
            }
        };
        let change = PersonChange::SignedIn {
            sealed_token: self.seal_refresh_token(&subject, refresh)?,
            subject,
            name: name.clone(),
            quota_bytes: config.quota.map(|quota| quota.0),
            adopts: config.adopt_users,
            admin,
            issued_ms,
        };
        match self.commit(change).await {
            Ok(Outcome::UserCreated { user }) => self.enabled_user(user).await,
            Ok(outcome) => Err(Error::unexpected(outcome).into()),
            Err(Error::Refused(Refusal::UserExists)) => Err(SignOnError::name_taken(&name)),
            Err(error) => Err(error.into()),
        }
    }

    async fn enabled_user(&self, user: UserId) -> Result<UserRecord, SignOnError> {
        let user = Some(self.identity.user(user).await?).filter(|user| user.enabled);
        user.ok_or_else(|| SignOnError::NotAdmitted(Reason::UserDisabled.message("the user is disabled")))
    }

    fn seal_refresh_token(&self, subject: &str, refresh: Option<Secret>) -> Result<Option<Bytes>, Error> {
        Ok(refresh.map(|token| self.secrets.seal(subject, token.expose().as_bytes())).transpose()?)
    }

    async fn commit(&self, change: PersonChange) -> Result<Outcome, Error> {
        self.identity.commit(SystemChange::ChangePerson(change)).await
    }
}

fn new_name(claims: &Claims, claim: &str) -> Result<String, SignOnError> {
    let is_unverified_email = claim == "email" && claims.has_unverified_email();
    let name = if is_unverified_email { None } else { claims.text(claim) };
    let missing = || {
        let text = format!("the provider sent no (verified) `{claim}` to name the user");
        SignOnError::NotAdmitted(Reason::NoNameInClaim { claim: claim.to_owned() }.message(text))
    };
    let name = name.ok_or_else(missing)?;
    check_user_name(name).map(|()| name.to_owned()).map_err(|error| SignOnError::NotAdmitted(error.into()))
}

// Tokens that programs bring to STS.

impl SingleSignOn {
    pub async fn web_identity(&self, token: &str) -> Result<WebIdentity, SignOnError> {
        let token = Token::parse(token.trim())?;
        let config = &self.options.config;
        let mut providers = self.options.main.iter().chain(&self.options.role_providers);
        let provider = providers.find(|provider| provider.issuer == token.issuer());
        let provider = provider.ok_or_else(|| SignOnError::Invalid("no operator has named its issuer".into()))?;
        let is_from_main_provider = self.main_provider().is_ok_and(|main| main.issuer == provider.issuer);
        let audiences = config.audiences.iter().chain(is_from_main_provider.then_some(&config.client_id));
        let audiences: Vec<&str> = audiences.map(String::as_str).collect();
        let (claims, audience) = provider.verify(token, &audiences, self.metadata.latest_time().unix_ms).await?;
        if is_from_main_provider {
            if !claims.is_issued_to(&audiences) {
                return Err(SignOnError::issued_to_other_client());
            }
            self.admit(&claims)?;
        }
        Ok(WebIdentity { issuer: provider.issuer.clone(), audience, claims, is_from_main_provider })
    }

    /// Returns the user of the token's bearer, and creates it if necessary.
    pub async fn user_of(&self, bearer: &WebIdentity) -> Result<UserRecord, SignOnError> {
        let issued_ms = bearer.claims.time_ms("iat").unwrap_or(0).min(fresh::unix_ms());
        let claims = bearer.person_claims()?;
        // The groups may be only in the user info, for which there is no access token here.
        let admin = self.admit(claims)?;
        let admin = if self.lacks_groups(claims) { None } else { admin };
        // A token that was issued before the provider's last answer must not bring anybody back into a team.
        let has_team_info = !self.options.config.team_groups.is_empty()
            && !self.wants_groups(claims)
            && self.person_of(claims).await?.is_none_or(|person| issued_ms > person.heard_ms);
        let user = self.commit_person(claims, admin, None, issued_ms).await?;
        if has_team_info {
            self.sync_teams(user.id, claims).await?;
        }
        Ok(user)
    }

    /// Returns the bearer's user, if they have one. Fails if it is disabled.
    pub async fn known_user_of(&self, bearer: &WebIdentity) -> Result<Option<UserId>, SignOnError> {
        let Ok(claims) = bearer.person_claims() else { return Ok(None) };
        match self.person_of(claims).await? {
            Some(person) if !self.options.config.own_users => Ok(Some(self.enabled_user(person.user).await?.id)),
            Some(_) => Ok(Some(self.user_of(bearer).await?.id)),
            None => Ok(None),
        }
    }

    /// Returns whether `oidc.account` is set, so that claims map to the IAM groups and policies of that account.
    pub fn has_account(&self) -> bool {
        !self.options.config.account.is_empty()
    }

    /// Returns whether the ARN has the name in `oidc.claims_role`.
    pub fn is_claims_role(&self, arn: &str) -> bool {
        arn.split_once(":role/").is_some_and(|(_, name)| !name.is_empty() && name == self.options.config.claims_role)
    }

    /// Returns the account of `oidc.account`, and the stored names of the groups and policies that the bearer gets in
    /// it.
    pub async fn links_of(&self, bearer: &WebIdentity) -> Result<(UserId, Vec<String>), SignOnError> {
        let claims = bearer.person_claims()?;
        let config = &self.options.config;
        let account = match self.identity.user_by_name(&config.account).await {
            Err(Error::Refused(_)) => return Err(SignOnError::NotAdmitted("`oidc.account` names no user".into())),
            account => account?.id,
        };
        // Keycloak writes the path of a group.
        let names: Vec<String> =
            claims.texts(&config.groups_claim).iter().map(|group| group.trim_start_matches('/').to_owned()).collect();
        let mut links: Vec<String> = names.iter().map(|name| format!("{GROUP}{name}")).collect();
        // To a provider, another spelling may be another group, so it gets the Deny statements but no rights.
        let mut respelled = self.metadata.read_system(move |view| groups_named(view, account, &names)).await?;
        respelled.retain(|group| !links.contains(group));
        links.extend(respelled.iter().map(|group| format!("{DENY_ONLY_PREFIX}{group}")));
        let policies = [claims.texts(&config.policy_claim).join(","), config.policies.join(",")].join(",");
        // With a slash, it would name a built-in policy.
        let policies = policies
            .split(',')
            .filter(|policy| !policy.is_empty() && !policy.contains('/'))
            .map(|policy| format!("{MANAGED_POLICY}{}", policy.trim()));
        links.extend(policies);
        let links = self.identity.links_with_policies(account, links).await?;
        if links.iter().all(|link| link.starts_with(DENY_ONLY_PREFIX)) {
            return Err(SignOnError::NotAdmitted("the claims name no IAM group or policy".into()));
        }
        Ok((account, links))
    }
}

impl WebIdentity {
    fn person_claims(&self) -> Result<&Claims, SignOnError> {
        let refused =
            || SignOnError::NotAdmitted("tokens of this issuer can only assume a role that trusts them".into());
        self.is_from_main_provider.then_some(&self.claims).ok_or_else(refused)
    }
}

// Periodic checks. Every node scans for people who are due, and the node whose `BeginCheck` is committed first asks the
// provider.

impl SingleSignOn {
    /// Runs the periodic checks until `stop`. Checks that have begun are finished first, because a refresh token may be
    /// valid only once.
    pub async fn run(self, stop: CancellationToken) {
        let interval = self.options.config.check_interval;
        while self.options.main.is_some() {
            if stop.run_until_cancelled(tokio::time::sleep(SCAN_INTERVAL.min(interval))).await.is_none() {
                return;
            }
            let since_ms = self.metadata.earliest_ms().saturating_sub(interval.as_millis() as u64);
            let due = self.metadata.read_system_for_job(move |view| person::unchecked(view, since_ms, CHECKS_MAX));
            let due = stop.run_until_cancelled(due).await.and_then(Result::ok).unwrap_or_default();
            let check = |person: PersonRecord| async {
                let user = person.user.0;
                match self.check(person).await {
                    Ok(()) | Err(Error::Refused(Refusal::StalePerson)) => {}
                    Err(error) => tracing::warn!(user, %error, "cannot check a person; it is tried again"),
                }
            };
            stream::iter(due).take_until(stop.cancelled()).for_each_concurrent(CONCURRENT_CHECKS, check).await;
        }
    }

    async fn check(&self, person: PersonRecord) -> Result<(), Error> {
        let PersonRecord { user, step, .. } = person;
        self.commit(PersonChange::BeginCheck { user, step }).await?;
        let (verdict, refresh) = self.query_provider(&person).await;
        let sealed_token = self.seal_refresh_token(&person.subject, refresh)?;
        self.commit(PersonChange::EndCheck { user, step: step + 1, sealed_token, verdict }).await?;
        if verdict == AccessVerdict::Denied {
            tracing::info!(target: "onggi::audit", user = user.0, "the identity provider no longer vouches for the user");
        }
        Ok(())
    }

    /// Refreshes the person's token at the provider. Returns the result of the check, and the next refresh token.
    async fn query_provider(&self, person: &PersonRecord) -> (AccessVerdict, Option<Secret>) {
        let opened = person.sealed_token.as_ref().and_then(|sealed| self.secrets.open(&person.subject, sealed).ok());
        let token = opened.and_then(|token| String::from_utf8(token).ok());
        // The token of an earlier provider is not shown to this one.
        let provider_and_subject = self
            .main_provider()
            .ok()
            .and_then(|main| Some((main, person.subject.strip_prefix(&main.issuer)?.strip_prefix(' ')?)));
        let (Some(token), Some((provider, subject))) = (token, provider_and_subject) else {
            return (if self.is_overdue(person) { AccessVerdict::Denied } else { AccessVerdict::Unknown }, None);
        };
        let grant = [("grant_type", "refresh_token"), ("refresh_token", &token)];
        let (verdict, refresh) = match provider.exchange(self.client(), &grant).await {
            Ok(issued) => (self.verdict_for_refresh(&issued, subject, person.user).await, issued.refresh),
            Err(SignOnError::Ended) => (Ok(AccessVerdict::Denied), None),
            Err(why) => (Err(why), None),
        };
        let unknown = |why: SignOnError| {
            let is_past_startup_grace = self.started.elapsed() >= STARTUP_GRACE.min(self.options.config.unchecked_max);
            let user = person.user.0;
            let why = quoted(&why.to_string());
            if is_past_startup_grace && self.is_overdue(person) {
                tracing::warn!(
                    user,
                    why,
                    "cannot check a person for longer than `oidc.unchecked_max`, who is disabled"
                );
                return AccessVerdict::Denied;
            }
            tracing::warn!(user, why, "cannot check a person, who stays in");
            AccessVerdict::Unknown
        };
        (verdict.unwrap_or_else(unknown), refresh)
    }

    fn is_overdue(&self, person: &PersonRecord) -> bool {
        let max_age = self.options.config.unchecked_max;
        !self.metadata.latest_time().is_within(person.heard_ms.saturating_add(max_age.as_millis() as u64), max_age)
    }

    async fn verdict_for_refresh(
        &self,
        issued: &IssuedTokens,
        subject: &str,
        user: UserId,
    ) -> Result<AccessVerdict, SignOnError> {
        let (verdict, claims) = match self.id_claims(issued).await? {
            Some(claims) if claims.subject() != subject => {
                return Err(SignOnError::Invalid("it is of another person".into()));
            }
            Some(claims) => {
                let claims =
                    if self.wants_groups(&claims) { self.with_user_info(claims, issued).await? } else { claims };
                (self.verdict_for_claims(&claims), claims)
            }
            None => {
                let claims = self.main_provider()?.user_info(issued.access.as_ref(), subject).await?;
                let claims = claims.unwrap_or(Claims(serde_json::Value::Null));
                let needs_groups = self.options.config.allowed_groups != ["*"] || self.identity.user(user).await?.admin;
                if !self.lacks_groups(&claims) {
                    (self.verdict_for_claims(&claims), claims)
                } else if !needs_groups {
                    // The groups may be only in the ID token.
                    (AccessVerdict::Allowed { admin: None }, claims)
                } else {
                    return Err(SignOnError::Invalid("the refresh brought neither an ID token nor groups".into()));
                }
            }
        };
        // Without an ID token, a missing claim proves nothing, because the groups may be only in that token.
        let has_team_info = issued.id_token.is_some() || !self.wants_groups(&claims);
        if verdict != AccessVerdict::Denied
            && has_team_info
            && let Err(error) = self.sync_teams(user, &claims).await
        {
            tracing::warn!(user = user.0, %error, "cannot change the teams of a person; the next check tries again");
        }
        Ok(verdict)
    }
}
