//! The adoption of MinIO's rights.

use axum::Json;
use axum::extract::State;
use onggi_services::accounts::earlier_rights::Adoption;
use onggi_web_middleware::routes;

use crate::error::{AdminError, Result};
use crate::message::minio_rights::{MinioRights, WidenedKey};
use crate::operations::Subject;
use crate::router::AdminApi;

pub fn subject() -> Subject {
    Subject {
        name: "MinIO's rights",
        description: "A store that an earlier release ran in MinIO's place keeps that release's rights until they are ended.",
        routes: vec![routes!(show, adopt)],
    }
}

/// Show what MinIO's rights change
#[utoipa::path(get, path = "/minio-rights", operation_id = "show_minio_rights", responses((status = 200, body = MinioRights)))]
pub async fn show(State(api): State<AdminApi>) -> Result<Json<MinioRights>> {
    run(&api, false).await
}

/// Adopt MinIO's rights
///
/// This cannot be undone. If the request is interrupted, repeat it.
#[utoipa::path(post, path = "/minio-rights", operation_id = "adopt_minio_rights", responses((status = 200, body = MinioRights)))]
pub async fn adopt(State(api): State<AdminApi>) -> Result<Json<MinioRights>> {
    run(&api, true).await
}

async fn run(api: &AdminApi, is_confirmed: bool) -> Result<Json<MinioRights>> {
    let services = &api.services;
    let dialect = services.cluster.load_dialect().await?;
    if services.dialect_state().awaits_upgrade() {
        return Err(AdminError::invalid("MinIO's rights need the new release on all machines of the cluster".into()));
    }
    if !dialect.has_earlier_rights() {
        return Ok(Json(MinioRights::default()));
    }
    let start = services.dialect_state().minio_start();
    let start =
        start.ok_or_else(|| AdminError::invalid("ask a machine that was started with MinIO's command line".into()))?;
    let adoption = Adoption { services, start, is_confirmed };
    let (keys, rewritten_policies) = Box::pin(adoption.run()).await?;
    let widened_keys = keys.certain.into_iter().map(|(access_key, reason)| WidenedKey { access_key, reason }).collect();
    Ok(Json(MinioRights { has_earlier_rights: true, widened_keys, unchecked_keys: keys.possible, rewritten_policies }))
}
