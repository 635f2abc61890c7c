//! MinIO's admin API, as far as scripts use it. Its users, groups and policies are the IAM identities of the caller's
//! account, and its service accounts are access keys. This module has the table of calls, and decides who may make
//! them.
//!
//! Invariant: only the accounts of administrators are admitted. A limited key or a session needs the permission of its
//! owner's policies and of its own.

mod config;
mod directory;
mod groups;
mod keys;
mod policies;
mod server;
mod tiers;
mod trace;
mod users;

use std::time::SystemTime;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Request, StatusCode};
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::iam::{IamChange, IamKind, IamPolicy, IamUserRecord};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_formats::minio_identity::{GROUP_PATH, NAME_RULE, is_dn, is_valid_name};
use onggi_gateway::body::RequestBody;
use onggi_gateway::extension::ExtensionContext;
use onggi_observability::access;
use onggi_s3::RequestInfo;
use onggi_s3::auth::{SignedRequest, look_up_secret, session_token};
use onggi_s3::condition_keys;
use onggi_s3::error::{ErrorCode, S3Error};
use onggi_s3::reply::{self, Reply, ReplyBody};
use onggi_s3::request_body::{self, DocumentChecksum};
use onggi_s3::router::{Query, Target};
use onggi_services::accounts::identity::{IdentityService, KeyOrigin, KeyOwner, NewIamUser};
use onggi_services::{Error, KeyPair, Principal, Secret, Services};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::fault::{MinioError, Result};
use crate::operator::subsystems;
use crate::policy::AdminRights;
use crate::{Endpoints, sealed};

pub const PATH_PREFIX: &str = "/minio/admin/";

/// The number of identities or keys that are read at a time.
const PAGE: usize = 1000;

/// One request, from an authenticated caller.
struct Call<'a> {
    endpoints: &'a Endpoints,
    context: ExtensionContext<'a>,
    identity: &'a IdentityService,
    caller: Caller,
    account: UserId,
    secret: Secret,
    query: Query,
    body: Bytes,
}

pub async fn answer(
    endpoints: &Endpoints,
    request: Request<RequestBody>,
    context: ExtensionContext<'_>,
) -> Result<Reply> {
    let (head, body) = request.into_parts();
    let query = Query::parse(head.uri.query().unwrap_or(""))?;
    let method = &head.method;
    let uri = &head.uri;
    let headers = &head.headers;
    let latest = context.services.accounts.latest_time();
    let signed =
        SignedRequest { method, uri, headers, query: &query, target: &Target::Service, now: SystemTime::now(), latest };
    let mut principal = None;
    let mut secret = None;
    let token = session_token(headers, &query);
    let principal_slot = &mut principal;
    let secret_slot = &mut secret;
    let look_up = |access_key| async move {
        *secret_slot = look_up_secret(context.services, access_key, token, principal_slot).await?;
        Ok(secret_slot.clone())
    };
    let authenticated = endpoints.authenticator.authenticate(signed, look_up).await?;
    let (principal, secret) = principal.zip(secret).ok_or_else(MinioError::denied)?;
    access::note_user(&principal.name);
    // Presigned requests are refused, because a presigned URL for an object in a bucket named `minio` can have the path
    // of a call. Other accounts are refused, because only administrators may choose the names of keys, or create keys
    // of an account's owner without the owner's password.
    if authenticated.presigned || !is_operator(&principal) {
        return Err(MinioError::denied());
    }
    let account = principal.user;
    let caller = Caller::from_principal(context.services, context.info, principal, headers).await?;
    let body = request_body::RequestBody::new(body, authenticated.body)
        .into_document(headers, DocumentChecksum::IfSent)
        .await?;
    let call = Call { endpoints, context, identity: &context.services.identity, caller, account, secret, query, body };
    let name = uri.path().strip_prefix("/minio/admin/v3/").unwrap_or(uri.path());
    if method == http::Method::GET && name == "trace" {
        return call.trace(&head).await;
    }
    let reply = call.run(method.as_str(), name).await?;
    if method != http::Method::GET {
        let user = &call.caller.principal.name;
        let access_key = &call.caller.principal.access_key;
        tracing::info!(target: "onggi::audit", %user, %access_key, action = name, query = uri.query(), "IAM changed");
    }
    Ok(reply)
}

impl Call<'_> {
    async fn run(&self, method: &str, name: &str) -> Result<Reply> {
        if let Some(tier) = name.strip_prefix("tier/") {
            return self.call_on_tier(method, tier).await;
        }
        match (method, name) {
            ("GET", "info") => self.info().await,
            ("PUT", "set-bucket-quota") => self.set_quota().await,
            ("GET", "get-bucket-quota") => self.quota().await,

            ("PUT", "tier") => self.add_tier().await,
            ("GET", "tier") => self.list_tiers().await,
            ("GET", "tier-stats") => self.tier_stats().await,

            ("GET", "get-config-kv") => self.get_config().await,
            ("GET", "help-config-kv") => self.config_help(),
            ("PUT", "set-config-kv") => self.change_config(subsystems::set).await,
            ("DELETE", "del-config-kv") => self.change_config(subsystems::reset).await,
            ("POST", "service") => self.service().await,

            ("PUT", "add-user") => self.add_user().await,
            ("DELETE", "remove-user") => self.remove_user().await,
            ("PUT", "set-user-status") => self.set_user_status().await,
            ("GET", "user-info") => self.user_info().await,
            ("GET", "list-users") => self.list_users().await,

            ("PUT", "update-group-members") => self.update_group().await,
            ("PUT", "set-group-status") => self.set_group_status().await,
            ("GET", "group") => self.group_info().await,
            ("GET", "groups") => self.list_groups().await,

            ("PUT", "add-canned-policy") => self.add_policy().await,
            ("DELETE", "remove-canned-policy") => self.remove_policy().await,
            ("GET", "info-canned-policy") => self.policy_info().await,
            ("GET", "list-canned-policies") => self.list_policies().await,
            ("PUT", "set-user-or-group-policy") => self.set_policies_of_any().await,
            ("POST", "idp/builtin/policy/attach") => self.attach(true).await,
            ("POST", "idp/builtin/policy/detach") => self.attach(false).await,
            ("GET", "idp/builtin/policy-entities" | "idp/ldap/policy-entities") => self.policy_entities().await,
            ("POST", "idp/ldap/policy/attach") => self.attach_to_dn().await,
            ("POST", "idp/ldap/policy/detach") => self.attach(false).await,

            ("PUT", "add-service-account" | "idp/ldap/add-service-account") => self.add_key().await,
            ("POST", "update-service-account") => self.update_key().await,
            ("DELETE", "delete-service-account") => self.delete_key().await,
            ("GET", "info-service-account" | "info-access-key") => self.key_info().await,
            ("GET", "list-service-accounts") => self.list_keys().await,
            ("GET", "list-access-keys-bulk" | "idp/ldap/list-access-keys-bulk") => self.list_keys_of_users().await,
            _ => Err(MinioError::not_implemented(&format!("The call `{name}` of MinIO's admin API"))),
        }
    }

    fn parameter(&self, name: &str) -> Result<&str> {
        let value = self.query.get(name).filter(|value| !value.is_empty());
        value.ok_or_else(|| MinioError::invalid(format!("The parameter {name} is missing")))
    }

    fn parameters(&self, name: &str) -> Vec<String> {
        self.query.iter().filter(|(given, _)| *given == name).map(|(_, value)| value.to_owned()).collect()
    }

    fn is_enabled(status: &str) -> Result<bool> {
        match status {
            "enabled" | "on" => Ok(true),
            "disabled" | "off" => Ok(false),
            _ => Err(MinioError::invalid("The status must be enabled or disabled")),
        }
    }

    /// Decrypts and parses a body that carries secrets.
    async fn decrypt_body<T: DeserializeOwned>(&self) -> Result<T> {
        let text = sealed::open(&self.secret, &self.body).await;
        let text = text.ok_or_else(|| MinioError::invalid("The body is not encrypted with the caller's secret key"))?;
        // minio-py writes `null` for the fields that it leaves out.
        let given = |fields: Map<String, Value>| fields.into_iter().filter(|(_, value)| !value.is_null()).collect();
        let parsed = serde_json::from_slice(&text).map(given).and_then(serde_json::from_value);
        // The parser's error is dropped, because it could quote a secret.
        parsed.map_err(|_| MinioError::invalid("The body does not have the expected fields"))
    }

    async fn sealed_reply(&self, value: &Value) -> Result<Reply> {
        let sealed = sealed::seal(&self.secret, value.to_string().into_bytes()).await;
        let sealed = sealed.ok_or(S3Error::new(ErrorCode::InternalError))?;
        Ok(reply::with_body(StatusCode::OK, ReplyBody::Whole(sealed.into())))
    }

    /// Returns an identity, if it exists. `name` is the stored name with the prefix of its kind, here and in the
    /// following functions.
    async fn find(&self, name: &str) -> Result<Option<IamUserRecord>> {
        Ok(existing(self.identity.iam_user(self.account, name).await)?)
    }

    async fn change(&self, name: &str, change: IamChange) -> Result<()> {
        Ok(self.identity.change_iam_user(self.account, name, change).await?)
    }

    /// Returns the identity, and creates it first if it does not exist.
    async fn ensure(&self, name: String, kind: IamKind, policies: Vec<IamPolicy>) -> Result<IamUserRecord> {
        if let Some(found) = self.find(&name).await? {
            return Ok(found);
        }
        let is_minio_group =
            kind == IamKind::Group && !is_dn(&name) && self.context.services.dialect().has_minio_rights();
        let new = NewIamUser {
            name: name.clone(),
            path: if is_minio_group { GROUP_PATH } else { "/" }.to_owned(),
            tags: Vec::new(),
            description: String::new(),
            kind,
            policies,
        };
        match self.identity.create_iam_user(self.account, new).await {
            // Another client has created it meanwhile.
            Err(error @ Error::Refused(Refusal::IamUserExists)) => self.find(&name).await?.ok_or(error.into()),
            created => Ok(created?),
        }
    }

    /// Returns all identities whose stored names have this prefix, without their policies.
    async fn list_identities(&self, kind: &'static str) -> Result<Vec<IamUserRecord>> {
        Ok(self.identity.all_identities(self.account, kind).await?)
    }

    /// Returns the members of a group, or the identities that a policy is attached to.
    async fn linked(&self, name: &str) -> Result<Vec<IamUserRecord>> {
        let mut all = Vec::new();
        let mut next = Some(String::new());
        while let Some(after) = next {
            let page = self.identity.list_linked(self.account, name, &after, PAGE).await?;
            all.extend(page.identities);
            next = page.next;
        }
        Ok(all)
    }
}

pub struct Caller {
    principal: Principal,
    origin: KeyOrigin,
    /// The caller's `admin:` rights, or `None` if the caller has all rights of its account.
    rights: Option<AdminRights>,
}

impl Caller {
    pub async fn from_principal(
        services: &Services,
        info: &RequestInfo,
        principal: Principal,
        headers: &HeaderMap,
    ) -> Result<Self> {
        if principal.limits.is_none() {
            let origin = KeyOrigin { owner: KeyOwner::Account, is_own_key: true, inherited: None, limits: Vec::new() };
            return Ok(Self { principal, origin, rights: None });
        }
        let origin = services.identity.origin(&principal).await?;
        let origin = origin.filter(|origin| origin.is_own_key || services.dialect().has_minio_rights());
        let origin = origin.ok_or_else(MinioError::denied)?;
        let own_layers = origin.limits.iter().map(|policy| vec![policy.clone()]);
        let layers: Vec<Vec<String>> = origin.inherited.iter().cloned().chain(own_layers).collect();
        let now = services.accounts.latest_time();
        let sender =
            condition_keys::sender(services.dialect(), Some(principal.clone()), info.origin(), None, headers, now);
        let rights = (!layers.is_empty()).then(|| AdminRights::from_layers(layers).for_sender(sender));
        Ok(Self { principal, origin, rights })
    }

    /// Checks the permission for a call about the caller's account. `action` has no `admin:` prefix.
    fn require(&self, action: &str) -> Result<()> {
        if self.rights.as_ref().is_none_or(|rights| rights.allow(action)) { Ok(()) } else { Err(MinioError::denied()) }
    }

    /// Checks the permission for a call about the whole cluster.
    pub fn require_operator(&self, action: &str) -> Result<()> {
        if is_operator(&self.principal) { self.require(action) } else { Err(MinioError::denied()) }
    }

    /// Checks the permission for a call about `user`. That user's own key needs no Allow for it, but a Deny applies.
    fn require_unless_self(&self, user: &str, action: &str) -> Result<()> {
        if self.origin.is_own_key && user == self.principal.access_key {
            self.require_no_deny(action)
        } else {
            self.require(action)
        }
    }

    fn require_no_deny(&self, action: &str) -> Result<()> {
        if self.rights.as_ref().is_some_and(|rights| rights.deny(action)) { Err(MinioError::denied()) } else { Ok(()) }
    }
}

fn is_operator(principal: &Principal) -> bool {
    principal.admin || principal.user == UserId::ROOT
}

/// Converts the error for a missing IAM user, access key or bucket to `None`.
pub fn existing<T>(found: Result<T, Error>) -> Result<Option<T>, Error> {
    match found {
        Err(Error::Refused(Refusal::NoSuchIamUser | Refusal::NoSuchAccessKey | Refusal::NoSuchBucket)) => Ok(None),
        found => found.map(Some),
    }
}

impl Call<'_> {
    fn validate_key_pair(&self, access_key: String, secret: String) -> Result<KeyPair> {
        let names = ["The access key", "The secret key"];
        KeyPair::validated_as_minio(access_key.clone(), "x".repeat(8), names)
            .map_err(|problem| MinioError::refused("XMinioAdminInvalidAccessKey", problem))?;
        let pair = KeyPair::validated_as_minio(access_key, secret, names)
            .map_err(|problem| MinioError::refused("XMinioAdminInvalidSecretKey", problem))?;
        if !self.context.services.dialect().is_minio() {
            let checked = KeyPair::validated(pair.access_key.clone(), "x".repeat(8));
            checked.map_err(|part| MinioError::invalid(part.problem(names[0], names[1])))?;
        }
        Ok(pair)
    }

    /// Checks the name of a user or group that may be new.
    fn check_new_name<'n>(&self, name: &'n str) -> Result<&'n str> {
        let services = self.context.services;
        if self.account == UserId::ROOT && services.dialect_state().has_only_directory_users() {
            let message = "Built-in users and groups cannot be added while LDAP is switched on";
            return Err(MinioError::refused("XMinioIAMActionNotAllowed", message));
        }
        let is_plain =
            name.len() <= 110 && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+=.@_-".contains(&byte));
        if !services.dialect().is_minio() && !is_plain {
            return Err(MinioError::invalid("A name must have 1 to 110 letters, digits and characters of +=.@_-"));
        }
        if name.contains(',') || (is_dn(name) && services.dialect().has_minio_rights()) {
            return Err(MinioError::invalid("The name of a user or group cannot have = or a comma"));
        }
        check_name(name)
    }
}

/// Checks the name of a user, group or policy.
fn check_name(name: &str) -> Result<&str> {
    if is_valid_name(name) { Ok(name) } else { Err(MinioError::invalid(format!("A name {NAME_RULE}"))) }
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    let text = onggi_formats::text::read(body)
        .map_err(|cause| MinioError::refused("XMinioMalformedJSON", cause.to_string()))?;
    serde_json::from_str(&text).map_err(|error| MinioError::refused("XMinioMalformedJSON", error.to_string()))
}

fn empty_reply() -> Result<Reply> {
    Ok(reply::empty(StatusCode::OK))
}

pub fn json_reply(value: &Value) -> Reply {
    let mut reply = reply::with_body(StatusCode::OK, ReplyBody::Whole(value.to_string().into()));
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    reply
}
