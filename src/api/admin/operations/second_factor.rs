//! Second factors: `/second-factor` for everybody, and `/users/{name}/second-factor` for one user.

use axum::Json;
use axum::extract::{Path, State};
use bytes::Bytes;
use http::StatusCode;
use onggi_cluster::metadata::account::factor::FactorsRecord;

use crate::AdminApi;
use crate::error::Result;
use crate::message::second_factor::{RequireFactor, SecondFactors, UserFactors};
use crate::operations::wire;

pub async fn list(State(api): State<AdminApi>) -> Result<Json<SecondFactors>> {
    let (required, users) = api.services.accounts.all_factors().await?;
    let users = users.into_iter().map(|(user, record)| to_message(user.name, &record)).collect();
    Ok(Json(SecondFactors { required, users }))
}

pub async fn require_of_all(State(api): State<AdminApi>, body: Bytes) -> Result<Json<RequireFactor>> {
    let RequireFactor { required } = wire::parse(&body)?;
    api.services.accounts.require_factor_of_all(required).await?;
    Ok(Json(RequireFactor { required }))
}

pub async fn show(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<Json<UserFactors>> {
    let user = api.services.identity.user_by_name(&name).await?;
    let factors = api.services.accounts.factors(user.id).await?;
    Ok(Json(to_message(user.name, &factors.record)))
}

pub async fn require(
    State(api): State<AdminApi>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<RequireFactor>> {
    let RequireFactor { required } = wire::parse(&body)?;
    let user = api.services.identity.user_by_name(&name).await?;
    api.services.accounts.require_factor(user.id, required).await?;
    Ok(Json(RequireFactor { required }))
}

pub async fn reset(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<StatusCode> {
    let user = api.services.identity.user_by_name(&name).await?;
    api.services.accounts.reset_factors(user.id).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn to_message(name: String, record: &FactorsRecord) -> UserFactors {
    UserFactors {
        name,
        required: record.is_required,
        authenticator: record.authenticator.is_some(),
        passkeys: record.passkeys.len(),
        recovery_codes: record.recovery_codes.len(),
    }
}
