//! The STS calls, which issue temporary credentials.
//!
//! This module checks their parameters and who may assume a role. `services::accounts::single_sign_on` verifies the
//! tokens of identity providers, and `services::accounts::identity` decides what a session may do.

use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;

use http::StatusCode;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::iam::{IamKind, ROLE};
use onggi_cluster::metadata::object::Pairs;
use onggi_observability::access;
use onggi_services::access::authorization::RequestSender;
use onggi_services::access::policy::{Access, AccessTarget, Action, Budget, CLAIM, minio};
use onggi_services::access::trust::Trust;
use onggi_services::accounts::identity::{FederatedUser, SessionClaims, SessionParent, SessionRole, SessionTerms};
use onggi_services::accounts::single_sign_on::{SignOnError, WebIdentity};
use onggi_services::accounts::{AccountError, SignIn};
use onggi_services::{
    Error, Principal, Secret, Services, account_id, federated_user_arn, iam_arn, identity_arn, parse_account_id,
};
use onggi_types::format::Level;

use crate::condition_keys;
use crate::iam::calls::{Call, no_such_policy, stored_policy_name};
use crate::iam::responses::Content;
use crate::iam::{IamFault, Result};

/// The default duration of a role's session. A call may ask for another duration, up to the role's maximum.
pub const SESSION_SECONDS: u32 = 3600;
pub const ROLE_SECONDS: RangeInclusive<u32> = SESSION_SECONDS..=12 * 3600;
const SESSION_SECONDS_MIN: u32 = 900;
/// The default duration for GetSessionToken and GetFederationToken.
const SESSION_TOKEN_SECONDS: u32 = 12 * 3600;
const SESSION_TOKEN_SECONDS_MAX: u32 = 36 * 3600;
/// The longest session in MinIO.
const MINIO_SECONDS_MAX: u32 = 365 * 24 * 3600;
/// The allowed length of `ExternalId`, as in AWS.
const EXTERNAL_ID_BYTES: RangeInclusive<usize> = 2..=1224;
/// The length to which a role's ARN is truncated. No real role has a longer ARN.
const ARN_CHARACTERS_MAX: usize = 1024;
const SESSION_TAGS_BYTES_MAX: usize = 1024;
/// The longest LDAP user name. It is limited because the name in a refused call is written to the audit log.
const LDAP_NAME_BYTES_MAX: usize = 256;
/// The largest session policy. A larger policy would not fit into the headers of a request.
const SESSION_POLICY_BYTES_MAX: usize = 2048;
/// The most managed policies of a session, as in AWS.
const SESSION_POLICY_ARNS_MAX: usize = 10;

/// Two virtual roles that are not stored. `self` acts as the person's own user, and `claims` gets the policies that the
/// person's claims name in `oidc.account`.
const OWN_ROLE: &str = "arn:aws:iam:::role/self";
const CLAIMS_ROLE: &str = "arn:aws:iam:::role/claims";

impl Call {
    pub(super) fn session(&self, services: &Services, caller: &Principal) -> Result<Content> {
        let seconds = self.seconds(SESSION_TOKEN_SECONDS, SESSION_TOKEN_SECONDS_MAX)?;
        let terms = SessionTerms { seconds, ..SessionTerms::default() };
        Ok(Content::Session(services.identity.create_session(session_parent(caller)?, terms)?))
    }

    /// Runs GetFederationToken. The session may do only what both the caller's rights and one of the session's own
    /// policies allow.
    pub(super) async fn federate(
        &self,
        services: &Services,
        sender: &RequestSender,
        caller: &Principal,
    ) -> Result<Content> {
        let parent = session_parent(caller)?;
        let name = self.name("Name", 32)?;
        if name.len() < 2 {
            return Err(IamFault::invalid("Name must have at least 2 characters"));
        }
        let arn = federated_user_arn(caller.user, name);
        let tags = self.session_tags()?;
        require_federation(sender, caller, &arn, &tags)?;
        let mut terms = self.session_terms(services, SESSION_TOKEN_SECONDS_MAX).await?;
        terms.seconds = self.seconds(SESSION_TOKEN_SECONDS, SESSION_TOKEN_SECONDS_MAX)?;
        terms.tags = tags;
        terms.federated =
            Some(FederatedUser { name: name.to_owned(), links: self.session_links(services, caller).await? });
        services.identity.require_level(Level(4)).await?;
        let packed_percent = (100 * terms.policy.as_ref().map_or(0, String::len)).div_ceil(SESSION_POLICY_BYTES_MAX);
        let credentials = services.identity.create_session(parent, terms)?;
        self.log(caller, &arn);
        let id = format!("{}:{name}", account_id(caller.user));
        Ok(Content::FederatedSession { credentials, arn, id, packed_percent })
    }

    /// Returns the stored names of the managed policies in `PolicyArns`.
    async fn session_links(&self, services: &Services, caller: &Principal) -> Result<Vec<String>> {
        let arns = self.list("PolicyArns.member.", ".arn");
        if arns.len() > SESSION_POLICY_ARNS_MAX {
            return Err(IamFault::invalid(format!("A session can have {SESSION_POLICY_ARNS_MAX} managed policies")));
        }
        let links = arns.iter().map(|arn| stored_policy_name(arn, caller)).collect::<Result<Vec<_>>>()?;
        services.identity.managed_policies(caller.user, links.clone()).await?.ok_or_else(no_such_policy)?;
        Ok(links)
    }

    /// Runs AssumeRole. As in MinIO, the session gets the caller's own rights if the call names no role, or a role of
    /// an account that does not exist here. The latter is refused if the caller's account has a role of that name.
    pub(super) async fn assume_role(
        &self,
        services: &Services,
        sender: &RequestSender,
        caller: &Principal,
    ) -> Result<Content> {
        let arn = self.form.get("RoleArn").unwrap_or("");
        let parent = session_parent(caller)?;
        if self.dialect.has_minio_rights() && !names_stored_role(services, caller, arn).await? {
            return self.assume_own_rights(services, sender, caller).await;
        }
        let session = self.session_name("session")?;
        let tags = self.session_tags()?;
        let mut assume = role_access(Action::AssumeRole, arn, session);
        condition_keys::add_request_tags(&mut assume.facts, &tags);
        if let Some(id) = self.form.get("ExternalId") {
            if !EXTERNAL_ID_BYTES.contains(&id.len()) {
                return Err(IamFault::invalid("ExternalId must have 2 to 1224 characters"));
            }
            assume.facts.add("sts:externalid", id);
        }
        let denied = |verb: &str| IamFault::denied(format!("{} may not {verb} the role {arn}", caller.arn()));
        let Some(account) = account_of_role(services, arn).await? else {
            let all_facts = sender.all_facts();
            let budget = Budget::default();
            let requester = sender.requester(&all_facts, &budget, caller.user, "");
            if sender.limits().is_some_and(|limits| limits.deny(requester, &assume)) {
                return Err(denied("assume"));
            }
            // A typo in the account number must not give the session more rights than the role has.
            let name = arn.rsplit('/').next().unwrap_or(arn);
            match services.identity.iam_user(caller.user, &format!("{ROLE}{name}")).await {
                Ok(_) => return Err(denied("assume")),
                Err(Error::Refused(_)) => {}
                Err(error) => return Err(error.into()),
            }
            // Session tags would let the caller choose the values that policy conditions see for it.
            if !tags.is_empty() {
                return Err(IamFault::denied("Only the session of a role on record can have tags"));
            }
            let terms = self.session_terms(services, SESSION_TOKEN_SECONDS_MAX).await?;
            let credentials = services.identity.create_session(parent, terms)?;
            let id = caller.identity().map_or_else(|| account_id(caller.user), |identity| identity.id.clone());
            return Ok(Content::RoleSession { credentials, arn: caller.arn(), id, web_identity: None });
        };
        let role = find_role(services, account, arn, session).await?;
        let role = role.filter(|role| role.trust.admits(sender, account, &assume)).ok_or_else(|| denied("assume"))?;
        if !tags.is_empty() {
            if !role.trust.admits(sender, account, &assume.with_action(Action::TagSession)) {
                return Err(denied("tag a session of"));
            }
            // Older releases would not see the tags.
            services.identity.require_level(Level(3)).await?;
        }
        let terms = self.session_terms(services, role.seconds_max).await?;
        let (arn, id) = session_arn_and_id(&role.session);
        let credentials =
            services.identity.create_session(parent, SessionTerms { role: Some(role.session), tags, ..terms })?;
        self.log(caller, &arn);
        Ok(Content::RoleSession { credentials, arn, id, web_identity: None })
    }

    /// Runs AssumeRole as MinIO does, which has no roles, and ignores all parameters but the policy and the duration.
    async fn assume_own_rights(
        &self,
        services: &Services,
        sender: &RequestSender,
        caller: &Principal,
    ) -> Result<Content> {
        if !services.identity.origin(caller).await?.is_some_and(|origin| origin.is_own_key) {
            return Err(IamFault::denied("A service account can only assume a role on record"));
        }
        let facts = sender.all_facts();
        let budget = Budget::default();
        let requester = sender.requester(&facts, &budget, caller.user, "");
        let assume = role_access(Action::AssumeRole, self.form.get("RoleArn").unwrap_or(""), "session");
        if sender.limits().is_some_and(|limits| limits.deny(requester, &assume)) {
            return Err(IamFault::denied(format!("{} may not request temporary credentials", caller.arn())));
        }
        let terms = self.minio_session_terms(services).await?;
        let credentials = services.identity.create_session(session_parent(caller)?, terms)?;
        let id = caller.identity().map_or_else(|| account_id(caller.user), |identity| identity.id.clone());
        Ok(Content::RoleSession { credentials, arn: caller.arn(), id, web_identity: None })
    }

    /// Like `session_terms`, for a session that MinIO has too. Its policy gets MinIO's meaning.
    async fn minio_session_terms(&self, services: &Services) -> Result<SessionTerms> {
        let mut policy = None;
        if let Some(text) = self.form.get("Policy").filter(|text| !text.is_empty()) {
            if text.len() > SESSION_POLICY_BYTES_MAX {
                return Err(too_large(format!("The policy of a session can have {SESSION_POLICY_BYTES_MAX} bytes")));
            }
            let document: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
            if document["Version"].as_str().is_none_or(str::is_empty) {
                let message = "The policy of a session must be a JSON object with a Version";
                return Err(IamFault::new(StatusCode::BAD_REQUEST, "InvalidParameterValue", message));
            }
            let marked = minio::mark_new(text, None).map_err(Error::from)?;
            services.identity.check_policy(&marked).await?;
            policy = Some(marked);
        }
        Ok(SessionTerms {
            policy,
            seconds: self.seconds(SESSION_SECONDS, MINIO_SECONDS_MAX)?,
            ..SessionTerms::default()
        })
    }

    /// Runs AssumeRoleWithWebIdentity. The role and the session name are optional, because MinIO's clients send
    /// neither.
    pub async fn assume_with_token(&self, services: &Services, sender: &RequestSender) -> Result<Content> {
        let sign_on = &services.single_sign_on;
        let session = self.session_name("web")?;
        let default_role = if sign_on.has_account() { CLAIMS_ROLE } else { OWN_ROLE };
        let role_arn = self.required("RoleArn").unwrap_or(default_role);
        let role_arn = if sign_on.is_claims_role(role_arn) { CLAIMS_ROLE } else { role_arn };
        let is_as_minio = self.dialect.has_minio_rights() && role_arn == CLAIMS_ROLE;
        let mut terms = if is_as_minio {
            self.minio_session_terms(services).await?
        } else {
            self.session_terms(services, *ROLE_SECONDS.end()).await?
        };
        let web_identity = sign_on.web_identity(self.required("WebIdentityToken")?).await?;
        let (parent, (arn, id)) = if role_arn == OWN_ROLE {
            let user = sign_on.user_of(&web_identity).await?;
            access::note_user(&user.name);
            (SessionParent::User(user.id.0), (iam_arn(user.id, "user", "/", &user.name), account_id(user.id)))
        } else {
            let user = sign_on.known_user_of(&web_identity).await?;
            let (role, seconds_max) =
                role_for_web_identity(services, sender, (role_arn, session), &web_identity).await?;
            self.seconds(SESSION_SECONDS, if is_as_minio { MINIO_SECONDS_MAX } else { seconds_max })?;
            let names = session_arn_and_id(terms.role.insert(role));
            (user.map_or(SessionParent::Bearer, |user| SessionParent::User(user.0)), names)
        };
        terms.claims = Some(web_identity.claims.for_session());
        let credentials = services.identity.create_session(parent, terms)?;
        let issuer = &web_identity.issuer;
        let subject = web_identity.claims.subject().escape_debug();
        tracing::info!(target: "onggi::audit", issuer, %subject, arn, "temporary credentials were issued for a token");
        Ok(Content::RoleSession { credentials, arn, id, web_identity: Some(web_identity) })
    }

    /// Runs AssumeRoleWithLDAPIdentity, an extension of MinIO. The session ends when the person's user is disabled,
    /// even if the session acts in another account.
    pub async fn assume_with_ldap(&self, services: &Services, source: Option<IpAddr>) -> Result<Content> {
        let mut terms = if self.dialect.has_minio_rights() {
            self.minio_session_terms(services).await?
        } else {
            self.session_terms(services, SESSION_TOKEN_SECONDS_MAX).await?
        };
        let sign_in = SignIn {
            user: self.ldap_username()?.to_owned(),
            password: Secret::new(self.required("LDAPPassword")?),
            device: String::new(),
            client: String::new(),
            second_factor: Default::default(),
            // All clients whose address is known only to a proxy share one budget of sign-in attempts.
            address: source.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
        };
        let person =
            services.accounts.ldap_identity(&services.identity, &sign_in).await.map_err(account_error_to_fault)?;
        let user = person.user;
        access::note_user(&user.name);
        terms.directory_entry = self.dialect.is_minio().then_some(person.entry);
        terms.role = person.links.map(|(account, links)| SessionRole {
            account: account.0,
            name: "ldap".to_owned(),
            id: "AROALDAP".to_owned(),
            session: user.name.clone(),
            links: Some(links),
        });
        // The claims are set to empty, because otherwise conditions would treat token claims as unknown instead of
        // absent.
        terms.claims = Some(SessionClaims::default());
        let credentials = services.identity.create_session(SessionParent::Password(user.id.0), terms)?;
        let user = user.name;
        let address = sign_in.address;
        tracing::info!(target: "onggi::audit", %user, %address, "temporary credentials were issued for a password");
        Ok(Content::Session(credentials))
    }

    fn ldap_username(&self) -> Result<&str> {
        match self.required("LDAPUsername")? {
            name if name.len() > LDAP_NAME_BYTES_MAX => {
                Err(IamFault::invalid(format!("LDAPUsername can have {LDAP_NAME_BYTES_MAX} bytes")))
            }
            name => Ok(name),
        }
    }

    fn session_name(&self, default: &'static str) -> Result<&str> {
        if self.required("RoleSessionName").is_ok() { self.name("RoleSessionName", 64) } else { Ok(default) }
    }

    fn session_tags(&self) -> Result<Pairs> {
        let tags = self.tags()?;
        if tags.iter().map(|(key, value)| key.len() + value.len() + 8).sum::<usize>() > SESSION_TAGS_BYTES_MAX {
            Err(too_large(format!("The tags of a session can have {SESSION_TAGS_BYTES_MAX} bytes")))
        } else {
            Ok(tags)
        }
    }

    fn seconds(&self, default: u32, max: u32) -> Result<u64> {
        match self.form.get("DurationSeconds").map(str::parse) {
            None => Ok(default.into()),
            Some(Ok(seconds)) if (SESSION_SECONDS_MIN..=max).contains(&seconds) => Ok(u64::from(seconds)),
            Some(_) => Err(IamFault::invalid(format!(
                "DurationSeconds must be from {SESSION_SECONDS_MIN} to {max}; for a role, its MaxSessionDuration is the limit"
            ))),
        }
    }

    /// Parses the policy and the duration of a session.
    async fn session_terms(&self, services: &Services, seconds_max: u32) -> Result<SessionTerms> {
        let policy = self.form.get("Policy").filter(|policy| !policy.is_empty()).map(onggi_formats::text::straightened);
        if let Some(policy) = &policy {
            if policy.len() > SESSION_POLICY_BYTES_MAX {
                return Err(too_large(format!("The policy of a session can have {SESSION_POLICY_BYTES_MAX} bytes")));
            }
            services.identity.check_policy(policy).await?;
        }
        Ok(SessionTerms { policy, seconds: self.seconds(SESSION_SECONDS, seconds_max)?, ..SessionTerms::default() })
    }
}

fn account_error_to_fault(error: AccountError) -> IamFault {
    let (status, code) = match error {
        AccountError::Service(error) => return error.into(),
        AccountError::TooManyAttempts { .. } => (StatusCode::TOO_MANY_REQUESTS, "Throttling"),
        AccountError::Busy => (StatusCode::SERVICE_UNAVAILABLE, "SlowDown"),
        _ => (StatusCode::FORBIDDEN, "AccessDenied"),
    };
    IamFault::new(status, code, error.to_string())
}

fn too_large(message: String) -> IamFault {
    IamFault::new(StatusCode::BAD_REQUEST, "PackedPolicyTooLarge", message)
}

fn role_access(action: Action, role: &str, session: &str) -> Access {
    let mut access = Access::new(action, AccessTarget::Role(role.chars().take(ARN_CHARACTERS_MAX).collect()));
    access.facts.add("sts:rolesessionname", session);
    access
}

/// Checks that the caller may get a federation token. A limited key needs an explicit Allow, because the caller chooses
/// the session's name and tags, which policy conditions compare.
fn require_federation(sender: &RequestSender, caller: &Principal, arn: &str, tags: &Pairs) -> Result<()> {
    let Some(limits) = sender.limits() else { return Ok(()) };
    let mut access = Access::new(Action::GetFederationToken, AccessTarget::Role(arn.to_owned()));
    condition_keys::add_request_tags(&mut access.facts, tags);
    let facts = sender.all_facts();
    let budget = Budget::default();
    let requester = sender.requester(&facts, &budget, caller.user, "");
    let needed: &[Action] =
        if tags.is_empty() { &[Action::GetFederationToken] } else { &[Action::GetFederationToken, Action::TagSession] };
    match needed.iter().find(|action| !limits.allow(requester, &access.with_action(**action))) {
        Some(action) => Err(IamFault::denied(format!("{} needs sts:{} on {arn}", caller.arn(), action.name()))),
        None => Ok(()),
    }
}

/// Returns the access key from which a new session derives. Temporary credentials are refused, so that they cannot
/// extend their own lifetime.
fn session_parent(caller: &Principal) -> Result<SessionParent> {
    if caller.limits.as_ref().is_some_and(|limits| limits.session_token.is_some()) {
        Err(IamFault::denied("Temporary credentials cannot request others"))
    } else {
        Ok(SessionParent::AccessKey(caller.access_key.clone()))
    }
}

/// Returns the role that the holder of a web identity token assumes, and the longest duration of its sessions in
/// seconds.
async fn role_for_web_identity(
    services: &Services,
    sender: &RequestSender,
    (arn, session): (&str, &str),
    web_identity: &WebIdentity,
) -> Result<(SessionRole, u32)> {
    if arn == CLAIMS_ROLE {
        let (account, links) = services.single_sign_on.links_of(web_identity).await?;
        let name = "claims".to_owned();
        let id = "AROACLAIMS".to_owned();
        let session = session.to_owned();
        return Ok((SessionRole { account: account.0, name, id, session, links: Some(links) }, *ROLE_SECONDS.end()));
    }
    let denied = || IamFault::denied("Not authorized to perform sts:AssumeRoleWithWebIdentity");
    let account = account_of_role(services, arn).await?.ok_or_else(denied)?;
    let role = find_role(services, account, arn, session).await?.ok_or_else(denied)?;
    // If the token has several audiences, conditions see only the audience that was accepted.
    let mut claims = web_identity.claims.pairs();
    claims.retain(|(name, value)| name != "aud" || *value == web_identity.audience);
    let mut assume = role_access(Action::AssumeRoleWithWebIdentity, arn, session);
    assume.facts.add_named(CLAIM, &claims);
    let budget = Budget::default();
    if role.trust.admits_bearer(&web_identity.issuer, sender.requester(&sender.facts, &budget, account, ""), &assume) {
        Ok((role.session, role.seconds_max))
    } else {
        Err(denied())
    }
}

/// Returns the account that the ARN of a role names, if there is such an account.
async fn account_of_role(services: &Services, arn: &str) -> Result<Option<UserId>> {
    let account_in_arn = arn.strip_prefix("arn:aws:iam::").and_then(|rest| parse_account_id(rest.split(':').next()?));
    match account_in_arn {
        Some(account) if services.policies.all_users_exist(vec![account]).await? => Ok(Some(account)),
        _ => Ok(None),
    }
}

/// Returns whether a role of this name is on record, in the account of the ARN or in the caller's.
async fn names_stored_role(services: &Services, caller: &Principal, arn: &str) -> Result<bool> {
    let name = format!("{ROLE}{}", arn.rsplit('/').next().unwrap_or(arn));
    for account in account_of_role(services, arn).await?.into_iter().chain([caller.user]) {
        if !services.identity.identities_named(account, vec![name.clone()]).await?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

struct Role {
    session: SessionRole,
    trust: Trust,
    seconds_max: u32,
}

async fn find_role(services: &Services, account: UserId, arn: &str, session: &str) -> Result<Option<Role>> {
    let name = arn.rsplit('/').next().unwrap_or(arn).to_owned();
    let role = match services.identity.iam_user(account, &format!("{ROLE}{name}")).await {
        Ok(role) if identity_arn(account, &role) == arn => role,
        Ok(_) | Err(Error::Refused(_)) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let IamKind::Role { trust } = &role.kind else { return Ok(None) };
    let session = SessionRole { account: account.0, name, id: role.id, session: session.to_owned(), links: None };
    let seconds_max = role.session_s.unwrap_or(SESSION_SECONDS);
    Ok(Trust::parse(trust).ok().map(|trust| Role { session, trust, seconds_max }))
}

/// Returns the ARN and the id of a session.
fn session_arn_and_id(SessionRole { account, name, id, session, .. }: &SessionRole) -> (String, String) {
    (format!("arn:aws:sts::{account:012}:assumed-role/{name}/{session}"), format!("{id}:{session}"))
}

impl From<SignOnError> for IamFault {
    fn from(refused: SignOnError) -> Self {
        let (status, code) = match refused {
            SignOnError::Service(error) => return error.into(),
            SignOnError::Invalid(_) | SignOnError::Ended => (StatusCode::BAD_REQUEST, "InvalidIdentityToken"),
            SignOnError::Expired => (StatusCode::BAD_REQUEST, "ExpiredTokenException"),
            SignOnError::NotAdmitted(_) => (StatusCode::FORBIDDEN, "IDPRejectedClaim"),
            SignOnError::Unreachable(_) => (StatusCode::BAD_REQUEST, "IDPCommunicationError"),
        };
        Self::new(status, code, refused.to_string())
    }
}
