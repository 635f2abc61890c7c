//! Remotes: buckets of other S3 stores.

use axum::Json;
use axum::extract::{Path, State};
use bytes::Bytes;
use http::StatusCode;
use onggi_services::Secret;
use onggi_services::remotes::{NewRemote, OnFailure, RemoteUpdate, TestedRemote};
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{AddRemote, Remote, RemoteList, UpdateRemote};
use crate::operations::{Subject, wire};

pub fn subject() -> Subject {
    Subject {
        name: "Remotes",
        description: "A remote is a bucket of another S3 store that serves as a mirror, a source or a tier.",
        routes: vec![
            routes!(list_remotes, add_remote),
            routes!(get_remote, update_remote, remove_remote),
            routes!(check_remote),
        ],
    }
}

/// Add a remote
///
/// The remote is stored only if it passes the test of "Check a remote".
#[utoipa::path(post, path = "/remotes", request_body = AddRemote, responses((status = 200, body = Remote)))]
pub async fn add_remote(State(api): State<AdminApi>, body: Bytes) -> Result<Json<Remote>> {
    let AddRemote { name, url, access_key, secret_key, region, ca, bytes_per_second, read_only } = wire::parse(&body)?;
    let secret_key = Secret::new(secret_key);
    let new =
        NewRemote { url, access_key, secret_key, region, authority: ca, bytes_per_second, is_read_only: read_only };
    let added = api.services.remotes.add(&name, new, OnFailure::Refuse).await?;
    Ok(Json(to_message(&api, added).await?))
}

/// List remotes
#[utoipa::path(get, path = "/remotes", responses((status = 200, body = RemoteList)))]
pub async fn list_remotes(State(api): State<AdminApi>) -> Result<Json<RemoteList>> {
    let mut remotes = Vec::new();
    for record in api.services.remotes.list().await? {
        remotes.push(to_message(&api, TestedRemote { record, warnings: Vec::new() }).await?);
    }
    Ok(Json(RemoteList { remotes }))
}

/// Show a remote
#[utoipa::path(
    get, path = "/remotes/{name}",
    params(("name" = String, Path, description = "The name of the remote.")), responses((status = 200, body = Remote)),
)]
pub async fn get_remote(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<Json<Remote>> {
    let record = api.services.remotes.by_name(&name).await?;
    Ok(Json(to_message(&api, TestedRemote { record, warnings: Vec::new() }).await?))
}

/// Change a remote
///
/// The changed remote is tested first, unless only its limit changes or it becomes read-only. The new address of a
/// source or a tier is compared with the old one. While objects are left to compare, the status is 503, and the same
/// request continues the comparison.
#[utoipa::path(
    patch, path = "/remotes/{name}", request_body = UpdateRemote,
    params(("name" = String, Path, description = "The name of the remote.")), responses((status = 200, body = Remote)),
)]
pub async fn update_remote(State(api): State<AdminApi>, Path(name): Path<String>, body: Bytes) -> Result<Json<Remote>> {
    let UpdateRemote {
        url,
        access_key,
        secret_key,
        region,
        ca,
        bytes_per_second,
        remove_limit,
        read_only,
        skip_comparison,
    } = wire::parse(&body)?;
    if access_key.is_some() != secret_key.is_some() {
        return Err(AdminError::invalid("`access_key` and `secret_key` must be given together".into()));
    }
    if remove_limit && bytes_per_second.is_some() {
        return Err(AdminError::invalid("`bytes_per_second` and `remove_limit` exclude each other".into()));
    }
    let update = RemoteUpdate {
        url,
        key: access_key.zip(secret_key.map(Secret::new)),
        region,
        authority: ca.map(|pem| if pem.is_empty() { None } else { Some(pem) }),
        bytes_per_second: if remove_limit { Some(None) } else { bytes_per_second.map(Some) },
        is_read_only: read_only,
        skips_comparison: skip_comparison,
    };
    let updated = api.services.remotes.update(&name, update, OnFailure::Refuse).await?;
    Ok(Json(to_message(&api, updated).await?))
}

/// Remove a remote
///
/// It is refused while the remote is a source or a tier. The objects of the remote stay where they are.
#[utoipa::path(
    delete, path = "/remotes/{name}",
    params(("name" = String, Path, description = "The name of the remote.")), responses((status = 204)),
)]
pub async fn remove_remote(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<StatusCode> {
    api.services.remotes.remove(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Check a remote
///
/// Lists the remote, and writes, reads and deletes a small object. A read-only remote is only listed and read. A
/// failure has the status 400, and its message says which step has failed.
#[utoipa::path(
    post, path = "/remotes/{name}/check",
    params(("name" = String, Path, description = "The name of the remote.")), responses((status = 200, body = Remote)),
)]
pub async fn check_remote(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<Json<Remote>> {
    let checked = api.services.remotes.check(&name).await?;
    Ok(Json(to_message(&api, checked).await?))
}

async fn to_message(api: &AdminApi, TestedRemote { record, warnings }: TestedRemote) -> Result<Remote> {
    let uses = api.services.remotes.uses(record.id).await?;
    let settings = record.settings;
    Ok(Remote {
        name: record.name,
        url: settings.url(),
        region: settings.region,
        access_key: settings.access_key,
        has_ca: settings.authority.is_some(),
        bytes_per_second: settings.bytes_per_second,
        read_only: record.is_read_only,
        created_ms: record.created_ms,
        used_by: uses.iter().map(ToString::to_string).collect(),
        warnings,
    })
}
