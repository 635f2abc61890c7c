//! The access keys of users.

use axum::extract::{Path, State};
use axum::{Extension, Json};
use bytes::Bytes;
use http::StatusCode;
use onggi_cluster::metadata::account::iam::KeyRights;
use onggi_cluster::metadata::limits;
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{CreateKey, CreatedKey, Key, Keys, UpdateKey};
use crate::operations::{Subject, wire};
use onggi_services::access::key_limits::AccessKeyScope;
use onggi_services::accounts::identity::KeyTerms;
use onggi_services::{KeyPair, Principal};

const DESCRIPTION_BYTES_MAX: usize = limits::DESCRIPTION_BYTES;

pub fn subject() -> Subject {
    Subject {
        name: "Access keys",
        description: "An access key signs the requests of a user.",
        routes: vec![routes!(list_keys, create_key), routes!(delete_key, update_key)],
    }
}

/// Create an access key
#[utoipa::path(
    post, path = "/users/{name}/keys", request_body = CreateKey,
    params(("name" = String, Path, description = "The name of the user.")),
    responses((status = 200, body = CreatedKey)),
)]
pub async fn create_key(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<CreatedKey>> {
    let CreateKey { description, buckets, prefix, read_only, policy, expires_ms, iam_user, existing, disabled } =
        wire::parse(&body)?;
    if description.len() > DESCRIPTION_BYTES_MAX || description.chars().any(char::is_control) {
        let message = format!("the description must be at most {DESCRIPTION_BYTES_MAX} bytes of plain text");
        return Err(AdminError::invalid(message));
    }
    let user = api.services.identity.user_by_name(&name).await?.id;
    let scope = AccessKeyScope::new(&buckets, prefix, read_only)?;
    let has_limits = policy.is_some() || scope != AccessKeyScope::default();
    let terms =
        KeyTerms::choose(&scope, policy, expires_ms).map_err(|problem| AdminError::invalid(problem.to_owned()))?;
    let rights = match (iam_user, terms.map(|terms| terms.policy)) {
        (Some(name), Some(policy)) if has_limits => Some(KeyRights::IamUserWithin { name, policy }),
        (Some(name), _) => Some(KeyRights::IamUser(name)),
        (None, policy) => policy.map(KeyRights::Policy),
    };
    let names = ["the access key", "the secret key"];
    let pair = match existing {
        None => Ok(KeyPair::generate()),
        Some(key) if api.services.dialect().is_minio() => {
            KeyPair::validated_as_minio(key.access_key, key.secret_key, names)
        }
        Some(key) => {
            KeyPair::validated(key.access_key, key.secret_key).map_err(|part| part.problem(names[0], names[1]))
        }
    };
    let pair = pair.map_err(AdminError::invalid)?;
    let identity = &api.services.identity;
    if disabled {
        identity.add_disabled_key(user, &pair, &description, (rights, expires_ms), Some(&admin)).await?;
    } else {
        identity.add_key(user, &pair, &description, (rights, expires_ms), Some(&admin)).await?;
    }
    Ok(Json(CreatedKey { user: name, access_key: pair.access_key, secret_key: pair.secret.expose().to_string() }))
}

/// Enable or disable an access key
///
/// The key that signs the request cannot be disabled.
#[utoipa::path(
    patch, path = "/keys/{access_key}", request_body = UpdateKey,
    params(("access_key" = String, Path, description = "The access key.")), responses((status = 200, body = Key)),
)]
pub async fn update_key(
    State(api): State<AdminApi>,
    Extension(principal): Extension<Principal>,
    Path(access_key): Path<String>,
    body: Bytes,
) -> Result<Json<Key>> {
    let UpdateKey { enabled } = wire::parse(&body)?;
    if !enabled && access_key == principal.access_key {
        return Err(AdminError::invalid("this key signs the request: use another admin's key to disable it".into()));
    }
    api.services.identity.set_access_key_enabled(&access_key, enabled, principal.signed_in_user()).await?;
    Ok(Json(wire::key(api.services.identity.access_key(&access_key).await?)))
}

/// Delete an access key
///
/// The key that signs the request cannot be deleted.
#[utoipa::path(
    delete, path = "/keys/{access_key}", params(("access_key" = String, Path, description = "The access key.")),
    responses((status = 204)),
)]
pub async fn delete_key(
    State(api): State<AdminApi>,
    Extension(principal): Extension<Principal>,
    Path(access_key): Path<String>,
) -> Result<StatusCode> {
    if access_key == principal.access_key {
        return Err(AdminError::invalid("this key signs the request: use another admin's key to delete it".into()));
    }
    api.services.identity.delete_access_key(&access_key, principal.signed_in_user()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// List a user's access keys
#[utoipa::path(
    get, path = "/users/{name}/keys", params(("name" = String, Path, description = "The name of the user.")),
    responses((status = 200, body = Keys)),
)]
pub async fn list_keys(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<Json<Keys>> {
    let user = api.services.identity.user_by_name(&name).await?.id;
    let records = api.services.identity.access_keys(user).await?;
    Ok(Json(Keys { user: name, keys: records.into_iter().map(wire::key).collect() }))
}
