//! The named keys for SSE-KMS.

use axum::Json;
use axum::extract::{Path, State};
use bytes::Bytes;
use http::StatusCode;
use onggi_admission::ticket;
use onggi_cluster::metadata::named_key::{NamedKeyRecord, is_key_name};
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{CreateEncryptionKey, EncryptionKey, EncryptionKeys, UpdateEncryptionKey};
use crate::operations::{Subject, wire};
use onggi_services::{ErrorKind, account_id};

pub fn subject() -> Subject {
    Subject {
        name: "Encryption keys",
        description: "Buckets use these named keys for SSE-KMS.",
        routes: vec![routes!(list, create), routes!(delete, update), routes!(rotate)],
    }
}

/// Create an encryption key
#[utoipa::path(
    post, path = "/encryption-keys", operation_id = "create_encryption_key", request_body = CreateEncryptionKey,
    responses((status = 200, body = EncryptionKey)),
)]
pub async fn create(State(api): State<AdminApi>, body: Bytes) -> Result<Json<EncryptionKey>> {
    let CreateEncryptionKey { name, user, vault_key } = wire::parse(&body)?;
    if !is_key_name(&name) || !vault_key.as_deref().is_none_or(is_key_name) {
        return Err(AdminError::invalid("the name of a key must be 1 to 128 letters, digits, `-` or `_`".into()));
    }
    let user = match user {
        Some(user) => Some(api.services.identity.user_by_name(&user).await?.id),
        None => None,
    };
    api.services.encryption.create_key(&name, user, vault_key).await?;
    tracing::info!(target: "onggi::audit", name, "an encryption key was created");
    show(&api, &name).await
}

/// List encryption keys
#[utoipa::path(
    get, path = "/encryption-keys", operation_id = "list_encryption_keys",
    responses((status = 200, body = EncryptionKeys)),
)]
pub async fn list(State(api): State<AdminApi>) -> Result<Json<EncryptionKeys>> {
    let mut keys = Vec::new();
    for key in api.services.encryption.keys().await? {
        keys.push(to_message(&api, key).await?);
    }
    Ok(Json(EncryptionKeys { keys }))
}

/// Enable or disable an encryption key
#[utoipa::path(
    patch, path = "/encryption-keys/{name}", operation_id = "update_encryption_key", request_body = UpdateEncryptionKey,
    params(("name" = String, Path, description = "The name of the key.")),
    responses((status = 200, body = EncryptionKey)),
)]
pub async fn update(State(api): State<AdminApi>, Path(name): Path<String>, body: Bytes) -> Result<Json<EncryptionKey>> {
    let UpdateEncryptionKey { enabled } = wire::parse(&body)?;
    api.services.encryption.set_key_enabled(&name, enabled).await?;
    show(&api, &name).await
}

/// Rotate an encryption key
#[utoipa::path(
    post, path = "/encryption-keys/{name}/rotate", operation_id = "rotate_encryption_key",
    params(("name" = String, Path, description = "The name of the key.")),
    responses((status = 200, body = EncryptionKey)),
)]
pub async fn rotate(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<Json<EncryptionKey>> {
    api.services.encryption.rotate_key(&name).await?;
    show(&api, &name).await
}

/// Delete an encryption key
#[utoipa::path(
    delete, path = "/encryption-keys/{name}", operation_id = "delete_encryption_key",
    params(("name" = String, Path, description = "The name of the key.")), responses((status = 204)),
)]
pub async fn delete(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<StatusCode> {
    ticket::keeping_connection(Box::pin(api.services.encryption.delete_key(&name))).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn show(api: &AdminApi, name: &str) -> Result<Json<EncryptionKey>> {
    Ok(Json(to_message(api, api.services.encryption.key(name).await?).await?))
}

async fn to_message(api: &AdminApi, key: NamedKeyRecord) -> Result<EncryptionKey> {
    let user = match key.user {
        None => None,
        Some(user) => Some(match api.services.identity.user(user).await {
            Err(error) if error.kind() == ErrorKind::NotFound => account_id(user),
            found => found?.name,
        }),
    };
    let NamedKeyRecord { name, created_ms, rotated_ms, enabled, outside: vault_key, versions, .. } = key;
    Ok(EncryptionKey { name, enabled, user, vault_key, versions: versions.len(), created_ms, rotated_ms })
}
