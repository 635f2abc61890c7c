//! Changes of the master key.

use axum::Json;
use axum::extract::State;
use bytes::Bytes;
use onggi_cluster::metadata::secret_box::{MASTER_KEY_BYTES, MasterKey};

use crate::error::{AdminError, Result};
use crate::message::{ChangeMasterKey, MasterKeyState};
use crate::operations::wire;
use crate::router::AdminApi;

pub async fn state(State(api): State<AdminApi>) -> Result<Json<MasterKeyState>> {
    let state = api.services.cluster.master_key_state().await?;
    Ok(Json(MasterKeyState { earlier_keys: state.earlier, changing: state.is_changing }))
}

pub async fn begin(State(api): State<AdminApi>, body: Bytes) -> Result<Json<MasterKeyState>> {
    let ChangeMasterKey { key: digits } = wire::parse(&body)?;
    let mut key = [0; MASTER_KEY_BYTES];
    hex::decode_to_slice(digits, &mut key)
        .map_err(|_| AdminError::invalid("the key must have 64 hex digits".into()))?;
    api.services.cluster.begin_key_change(&MasterKey(key)).await?;
    state(State(api)).await
}

pub async fn finish(State(api): State<AdminApi>) -> Result<Json<MasterKeyState>> {
    api.services.cluster.finish_key_change().await?;
    state(State(api)).await
}
