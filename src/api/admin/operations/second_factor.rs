//! Second factors, for everybody and for one user.

use axum::Json;
use axum::extract::{Path, State};
use bytes::Bytes;
use http::StatusCode;
use onggi_cluster::metadata::account::factor::FactorsRecord;
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::Result;
use crate::message::second_factor::{RequireFactor, SecondFactors, UserFactors};
use crate::operations::{Subject, wire};

pub fn subject() -> Subject {
    Subject {
        name: "Second factors",
        description: "A second factor is a passkey or an authenticator app, which a user needs besides the password.",
        routes: vec![routes!(list, require_of_all), routes!(show, require, reset)],
    }
}

/// List the second factors of all users
#[utoipa::path(
    get, path = "/second-factor", operation_id = "list_second_factors", responses((status = 200, body = SecondFactors)),
)]
pub async fn list(State(api): State<AdminApi>) -> Result<Json<SecondFactors>> {
    let (required, users) = api.services.accounts.all_factors().await?;
    let users = users.into_iter().map(|(user, record)| to_message(user.name, &record)).collect();
    Ok(Json(SecondFactors { required, users }))
}

/// Require a second factor of everybody
#[utoipa::path(
    patch, path = "/second-factor", operation_id = "require_second_factor_of_all", request_body = RequireFactor,
    responses((status = 200, body = RequireFactor)),
)]
pub async fn require_of_all(State(api): State<AdminApi>, body: Bytes) -> Result<Json<RequireFactor>> {
    let RequireFactor { required } = wire::parse(&body)?;
    api.services.accounts.require_factor_of_all(required).await?;
    Ok(Json(RequireFactor { required }))
}

/// Get a user's second factors
#[utoipa::path(
    get, path = "/users/{name}/second-factor", operation_id = "get_second_factors",
    params(("name" = String, Path, description = "The name of the user.")),
    responses((status = 200, body = UserFactors)),
)]
pub async fn show(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<Json<UserFactors>> {
    let user = api.services.identity.user_by_name(&name).await?;
    let factors = api.services.accounts.factors(user.id).await?;
    Ok(Json(to_message(user.name, &factors.record)))
}

/// Require a second factor of a user
#[utoipa::path(
    patch, path = "/users/{name}/second-factor", operation_id = "require_second_factor", request_body = RequireFactor,
    params(("name" = String, Path, description = "The name of the user.")),
    responses((status = 200, body = RequireFactor)),
)]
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

/// Remove a user's second factors
#[utoipa::path(
    delete, path = "/users/{name}/second-factor", operation_id = "reset_second_factors",
    params(("name" = String, Path, description = "The name of the user.")), responses((status = 204)),
)]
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
