//! The calls of STS, which issue temporary credentials.
//! Owns: their parameters, and who may assume a role. Does not own: the tokens of identity providers
//! (`services::single_sign_on`), what a session may do (`services::identity_service`).

use http::StatusCode;
use onggi_cluster::metadata::account::iam::{IamKind, ROLE};

use crate::observability::access;
use crate::s3::iam::answers::Content;
use crate::s3::iam::calls::Call;
use crate::s3::iam::{Fault, Result};
use crate::services::identity_service::{SESSION_KEY_PREFIX, SessionParent, SessionRole, SessionTerms};
use crate::services::key_limits::KeyLimits;
use crate::services::single_sign_on::{Refused, WebIdentity};
use crate::services::trust::Trust;
use crate::services::{Error, Principal, Services, account_id, iam_arn, parse_account_id};

/// Temporary credentials are valid for an hour, unless the call says less. Those of GetSessionToken can last longer.
pub const SESSION_SECONDS: u64 = 3600;
const SESSION_SECONDS_MIN: u64 = 900;
const SESSION_TOKEN_SECONDS: u64 = 12 * 3600;
const SESSION_TOKEN_SECONDS_MAX: u64 = 36 * 3600;
/// Longer ones would not fit into the headers of requests.
const SESSION_POLICY_BYTES_MAX: usize = 2048;

/// Roles that are on no record: the person's own user, and what their claims name in `oidc.account`.
const OWN_ROLE: &str = "arn:aws:iam:::role/self";
const CLAIMS_ROLE: &str = "arn:aws:iam:::role/claims";

impl Call {
    pub(super) fn session(&self, services: &Services, caller: &Principal) -> Result<Content> {
        let seconds = self.seconds(SESSION_TOKEN_SECONDS, SESSION_TOKEN_SECONDS_MAX)?;
        let terms = SessionTerms { seconds, ..SessionTerms::default() };
        Ok(Content::Session(services.identity.create_session(parent_of(caller)?, terms)?))
    }

    pub(super) async fn assume_role(&self, services: &Services, caller: &Principal) -> Result<Content> {
        let (arn, session) = (self.required("RoleArn")?, self.name("RoleSessionName", 64)?);
        let (terms, parent) = (self.terms()?, parent_of(caller)?);
        let role = trusting_role(services, arn, session, |trust| trust.admits(caller)).await?;
        let role = role.ok_or_else(|| Fault::denied(format!("{} may not assume the role {arn}", caller.arn())))?;
        let (arn, id) = names_of(&role);
        let credentials = services.identity.create_session(parent, SessionTerms { role: Some(role), ..terms })?;
        self.log(caller, &arn);
        Ok(Content::RoleSession { credentials, arn, id, bearer: None })
    }

    /// MinIO's clients name neither a role nor the session.
    pub async fn assume_with_token(&self, services: &Services) -> Result<Content> {
        let (sign_on, terms) = (&services.single_sign_on, self.terms()?);
        let session = if self.required("RoleSessionName").is_ok() { self.name("RoleSessionName", 64)? } else { "web" };
        let usual = if sign_on.has_account() { CLAIMS_ROLE } else { OWN_ROLE };
        let asked = self.required("RoleArn").unwrap_or(usual);
        let bearer = sign_on.web_identity(self.required("WebIdentityToken")?).await?;
        let (parent, role, (arn, id)) = if asked == OWN_ROLE {
            let user = sign_on.user_of(&bearer).await?;
            access::is_asked_by(&user.name);
            (SessionParent::User(user.id.0), None, (iam_arn(user.id, "user", "/", &user.name), account_id(user.id)))
        } else {
            let user = sign_on.known_user_of(&bearer).await?;
            let role = role_of_bearer(services, asked, session, &bearer).await?;
            let names = names_of(&role);
            (user.map_or(SessionParent::Bearer, |user| SessionParent::User(user.0)), Some(role), names)
        };
        let credentials = services.identity.create_session(parent, SessionTerms { role, ..terms })?;
        let (issuer, subject) = (&bearer.issuer, bearer.claims.subject().escape_debug());
        tracing::info!(target: "onggi::audit", issuer, %subject, arn, "temporary credentials were issued for a token");
        Ok(Content::RoleSession { credentials, arn, id, bearer: Some(bearer) })
    }

    fn seconds(&self, default: u64, max: u64) -> Result<u64> {
        match self.form.get("DurationSeconds").map(str::parse) {
            None => Ok(default),
            Some(Ok(seconds)) if (SESSION_SECONDS_MIN..=max).contains(&seconds) => Ok(seconds),
            Some(_) => Err(Fault::invalid(format!("DurationSeconds must be from {SESSION_SECONDS_MIN} to {max}"))),
        }
    }

    /// Returns the policy and the time of the session of a role.
    fn terms(&self) -> Result<SessionTerms> {
        let policy = self.form.get("Policy").filter(|policy| !policy.is_empty()).map(str::to_owned);
        if policy.as_ref().is_some_and(|policy| policy.len() > SESSION_POLICY_BYTES_MAX) {
            let message = format!("The policy of a session can have {SESSION_POLICY_BYTES_MAX} bytes");
            return Err(Fault::new(StatusCode::BAD_REQUEST, "PackedPolicyTooLarge", message));
        }
        if let Some(policy) = &policy {
            KeyLimits::of_key(policy).map_err(Error::Policy)?;
        }
        Ok(SessionTerms { role: None, policy, seconds: self.seconds(SESSION_SECONDS, SESSION_SECONDS)? })
    }
}

/// Temporary credentials cannot extend themselves.
fn parent_of(caller: &Principal) -> Result<SessionParent> {
    match caller.access_key.starts_with(SESSION_KEY_PREFIX) {
        true => Err(Fault::denied("Temporary credentials cannot request others")),
        false => Ok(SessionParent::AccessKey(caller.access_key.clone())),
    }
}

async fn role_of_bearer(services: &Services, arn: &str, session: &str, bearer: &WebIdentity) -> Result<SessionRole> {
    if arn == CLAIMS_ROLE {
        let (account, links) = services.single_sign_on.links_of(bearer).await?;
        let (name, id, session) = ("claims".to_owned(), "AROACLAIMS".to_owned(), session.to_owned());
        return Ok(SessionRole { account: account.0, name, id, session, links: Some(links) });
    }
    // Of several audiences, a condition sees the one that was accepted.
    let mut claims = bearer.claims.pairs();
    claims.retain(|(name, value)| name != "aud" || *value == bearer.audience);
    let role = trusting_role(services, arn, session, |trust| trust.admits_bearer(&bearer.issuer, &claims)).await?;
    role.ok_or_else(|| Fault::denied("Not authorized to perform sts:AssumeRoleWithWebIdentity"))
}

/// Returns `None` both for a role that does not exist and for one that does not trust the caller.
async fn trusting_role(
    services: &Services,
    arn: &str,
    session: &str,
    admits: impl FnOnce(Trust) -> bool,
) -> Result<Option<SessionRole>> {
    let named = arn.strip_prefix("arn:aws:iam::").and_then(|rest| rest.split_once(":role/"));
    let (account, name) = named.ok_or_else(|| Fault::invalid("RoleArn is not the ARN of a role"))?;
    let Some(account) = parse_account_id(account) else { return Ok(None) };
    let name = name.rsplit('/').next().unwrap_or(name).to_owned();
    let role = match services.identity.iam_user(account, &format!("{ROLE}{name}")).await {
        Err(Error::Refused(_)) => return Ok(None),
        role => role?,
    };
    let IamKind::Role { trust } = &role.kind else { return Ok(None) };
    let is_trusted = iam_arn(account, "role", &role.path, &name) == arn && Trust::parse(trust).is_ok_and(admits);
    Ok(is_trusted.then(|| SessionRole { account: account.0, name, id: role.id, session: session.into(), links: None }))
}

/// Returns the ARN and the id of a session.
fn names_of(SessionRole { account, name, id, session, .. }: &SessionRole) -> (String, String) {
    (format!("arn:aws:sts::{account:012}:assumed-role/{name}/{session}"), format!("{id}:{session}"))
}

impl From<Refused> for Fault {
    fn from(refused: Refused) -> Self {
        let (status, code) = match refused {
            Refused::Service(error) => return error.into(),
            Refused::Invalid(_) | Refused::Ended => (StatusCode::BAD_REQUEST, "InvalidIdentityToken"),
            Refused::Expired => (StatusCode::BAD_REQUEST, "ExpiredTokenException"),
            Refused::NotAdmitted(_) => (StatusCode::FORBIDDEN, "IDPRejectedClaim"),
            Refused::Unreachable(_) => (StatusCode::BAD_REQUEST, "IDPCommunicationError"),
        };
        Self::new(status, code, refused.to_string())
    }
}
