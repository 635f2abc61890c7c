//! Changes of the master key.

use axum::Json;
use axum::extract::State;
use bytes::Bytes;
use onggi_cluster::metadata::secret_box::{MASTER_KEY_BYTES, MasterKey};
use onggi_web_middleware::routes;

use crate::error::{AdminError, Result};
use crate::message::{ChangeMasterKey, MasterKeyState};
use crate::operations::{Subject, wire};
use crate::router::AdminApi;

pub fn subject() -> Subject {
    Subject {
        name: "Master key",
        description: "The master key encrypts the secrets that the cluster stores.",
        routes: vec![routes!(state, begin), routes!(finish)],
    }
}

/// Get the state of the master key
#[utoipa::path(
    get, path = "/master-key", operation_id = "get_master_key_state", responses((status = 200, body = MasterKeyState)),
)]
pub async fn state(State(api): State<AdminApi>) -> Result<Json<MasterKeyState>> {
    let state = api.services.cluster.master_key_state().await?;
    Ok(Json(MasterKeyState { earlier_keys: state.earlier, changing: state.is_changing }))
}

/// Begin a change of the master key
#[utoipa::path(
    post, path = "/master-key", operation_id = "begin_master_key_change", request_body = ChangeMasterKey,
    responses((status = 200, body = MasterKeyState)),
)]
pub async fn begin(State(api): State<AdminApi>, body: Bytes) -> Result<Json<MasterKeyState>> {
    let ChangeMasterKey { key: digits } = wire::parse(&body)?;
    let mut key = [0; MASTER_KEY_BYTES];
    hex::decode_to_slice(digits, &mut key)
        .map_err(|_| AdminError::invalid("the key must have 64 hex digits".into()))?;
    api.services.cluster.begin_key_change(&MasterKey(key)).await?;
    state(State(api)).await
}

/// Finish a change of the master key
#[utoipa::path(
    post, path = "/master-key/finish", operation_id = "finish_master_key_change",
    responses((status = 200, body = MasterKeyState)),
)]
pub async fn finish(State(api): State<AdminApi>) -> Result<Json<MasterKeyState>> {
    api.services.cluster.finish_key_change().await?;
    state(State(api)).await
}
