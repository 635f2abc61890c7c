//! `/account/access_keys`: lists, creates and deletes the user's own S3 access keys.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use onggi_cluster::metadata::account::iam::KeyRights;
use onggi_formats::http::timestamp::{iso_8601, parse_iso_8601};
use onggi_formats::reason::Reason;
use onggi_services::access::key_limits::AccessKeyScope;
use onggi_services::accounts::AccountError;
use onggi_services::accounts::identity::{KeyEntry, KeyTerms};
use onggi_web_middleware::auth::Result;
use onggi_web_middleware::error_json::ErrorJson;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Accounts, AuthenticatedCaller, request_body};

#[derive(Serialize, ToSchema)]
#[schema(as = AccessKeys)]
struct List {
    access_keys: Vec<AccessKey>,
}

#[derive(Serialize, ToSchema)]
struct AccessKey {
    access_key: String,
    name: String,
    /// `false` if an operator disabled the key.
    enabled: bool,
    #[schema(format = DateTime)]
    created: String,
    /// The policy of a limited key. Without one, and without `iam_user`, the key has all rights of its user.
    #[serde(skip_serializing_if = "Option::is_none")]
    policy: Option<String>,
    /// The IAM user that the key belongs to.
    #[serde(skip_serializing_if = "Option::is_none")]
    iam_user: Option<String>,
    #[schema(format = DateTime)]
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<String>,
    /// The admin who made the key, and so has seen its secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    made_by: Option<String>,
}

#[derive(Deserialize, ToSchema)]
#[schema(as = CreateAccessKey)]
#[serde(deny_unknown_fields)]
struct Create {
    /// The purpose of the key.
    name: String,
    /// Limits the key to these buckets.
    #[serde(default)]
    buckets: Vec<String>,
    /// Limits the key to object keys that begin with this prefix.
    #[serde(default)]
    prefix: String,
    /// Limits the key to reading.
    #[serde(default)]
    read_only: bool,
    #[schema(format = DateTime)]
    #[serde(default)]
    expires: Option<String>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = CreatedAccessKey)]
struct Created<'a> {
    access_key: &'a str,
    /// Returned only once.
    secret_key: &'a str,
}

/// List S3 access keys
///
/// Access keys are managed on the web page: tokens and app passwords are not accepted here.
#[utoipa::path(
    get, path = "/account/access_keys", tag = "account", operation_id = "list_access_keys", security(("console" = [])),
    responses((status = 200, description = "All access keys, without their secrets.", body = List)),
)]
pub async fn list(
    State(accounts): State<Accounts>,
    AuthenticatedCaller(caller): AuthenticatedCaller,
) -> Result<Response> {
    let access_keys = accounts.identity.own_access_keys(&caller).await?.into_iter().map(|entry| {
        let KeyEntry { key, rights, expires_ms, created_by } = entry;
        let policy = rights.as_ref().and_then(KeyRights::policy).map(str::to_owned);
        let iam_user = rights.as_ref().and_then(KeyRights::iam_user).map(str::to_owned);
        AccessKey {
            access_key: key.access_key,
            name: key.description,
            enabled: key.enabled,
            created: iso_8601(key.created_ms),
            policy,
            iam_user,
            expires: expires_ms.map(iso_8601),
            made_by: created_by,
        }
    });
    Ok(crate::json(&List { access_keys: access_keys.collect() }))
}

/// Create an S3 access key
///
/// Without limits, the key gives access to all buckets of the user, including the drive's, until it is deleted. A new
/// password does not revoke it.
#[utoipa::path(
    post, path = "/account/access_keys", tag = "account", operation_id = "create_access_key", request_body = Create,
    security(("console" = [], "csrf" = [])),
    responses(
        (status = 200, description = "The access key. The secret is returned only once.", body = Created<'_>),
        (status = 409, description = "`too_many`: delete another key first.", body = ErrorJson),
    ),
)]
pub async fn create(
    State(accounts): State<Accounts>,
    AuthenticatedCaller(caller): AuthenticatedCaller,
    request: Request,
) -> Result<Response> {
    let Create { name, buckets, prefix, read_only, expires } = request_body::json(request).await?;
    let invalid = AccountError::Invalid(
        Reason::InvalidExpiry { example: "2030-01-31T00:00:00Z" }
            .message("`expires` must be a time like 2030-01-31T00:00:00Z"),
    );
    let expires_ms = match expires.as_deref().map(parse_iso_8601) {
        None => None,
        Some(expires) => Some(expires.ok_or(invalid)?.saturating_mul(1000)),
    };
    let scope = AccessKeyScope::new(&buckets, prefix, read_only).map_err(AccountError::Service)?;
    let terms = KeyTerms::choose(&scope, None, expires_ms).map_err(|problem| AccountError::Invalid(problem.into()))?;
    let key_pair = accounts.identity.create_own_access_key(&caller, &name, terms).await?;
    Ok(crate::json(&Created { access_key: &key_pair.access_key, secret_key: key_pair.secret.expose() }))
}

/// Delete an access key
#[utoipa::path(
    delete, path = "/account/access_keys/{access_key}", tag = "account", operation_id = "delete_access_key",
    params(("access_key" = String, Path)), security(("console" = [], "csrf" = [])),
    responses((status = 204, description = "The access key was deleted.")),
)]
pub async fn delete(
    State(accounts): State<Accounts>,
    AuthenticatedCaller(caller): AuthenticatedCaller,
    Path(access_key): Path<String>,
) -> Result<Response> {
    accounts.identity.delete_own_access_key(&caller, &access_key).await?;
    Ok(crate::no_content())
}
