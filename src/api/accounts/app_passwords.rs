//! `/account/app_passwords`: lists, creates and revokes app passwords.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use onggi_formats::http::timestamp::iso_8601;
use onggi_web_middleware::auth::Result;
use onggi_web_middleware::error_json::ErrorJson;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Accounts, AuthenticatedCaller, request_body};

#[derive(Serialize, ToSchema)]
#[schema(as = AppPasswords)]
struct List {
    app_passwords: Vec<AppPassword>,
}

#[derive(Serialize, ToSchema)]
struct AppPassword {
    id: String,
    name: String,
    #[schema(format = DateTime)]
    created: String,
    /// Accurate to an hour.
    #[schema(format = DateTime)]
    last_used: String,
}

#[derive(Deserialize, ToSchema)]
#[schema(as = CreateAppPassword)]
#[serde(deny_unknown_fields)]
struct Create {
    name: String,
}

#[derive(Serialize, ToSchema)]
#[schema(as = CreatedAppPassword)]
struct Created<'a> {
    id: String,
    name: &'a str,
    /// Returned only once.
    password: &'a str,
}

/// List app passwords
#[utoipa::path(
    get, path = "/account/app_passwords", tag = "account", operation_id = "list_app_passwords",
    security(("token" = []), ("console" = [])),
    responses((status = 200, description = "All app passwords, without their secrets.", body = List)),
)]
pub async fn list(
    State(accounts): State<Accounts>,
    AuthenticatedCaller(caller): AuthenticatedCaller,
) -> Result<Response> {
    let app_passwords = accounts.service.app_passwords(&caller).await?.into_iter().map(|found| AppPassword {
        id: crate::id_text(found.id),
        name: found.name,
        created: iso_8601(found.created_ms),
        last_used: iso_8601(found.used_ms),
    });
    Ok(crate::json(&List { app_passwords: app_passwords.collect() }))
}

/// Create an app password
#[utoipa::path(
    post, path = "/account/app_passwords", tag = "account", operation_id = "create_app_password", request_body = Create,
    security(("token" = []), ("console" = [], "csrf" = [])),
    responses(
        (status = 200, description = "The app password. It is returned only once.", body = Created<'_>),
        (status = 409, description = "`too_many`: revoke another one first.", body = ErrorJson),
    ),
)]
pub async fn create(
    State(accounts): State<Accounts>,
    AuthenticatedCaller(caller): AuthenticatedCaller,
    request: Request,
) -> Result<Response> {
    let Create { name } = request_body::json(request).await?;
    let created = accounts.service.create_app_password(&caller, &name).await?;
    let password = created.password.expose();
    Ok(crate::json(&Created { id: crate::id_text(created.id), name: &created.name, password }))
}

/// Revoke an app password
#[utoipa::path(
    delete, path = "/account/app_passwords/{id}", tag = "account", operation_id = "revoke_app_password",
    params(("id" = String, Path)), security(("token" = []), ("console" = [], "csrf" = [])),
    responses((status = 204, description = "The app password was revoked.")),
)]
pub async fn revoke(
    State(accounts): State<Accounts>,
    AuthenticatedCaller(caller): AuthenticatedCaller,
    Path(id): Path<String>,
) -> Result<Response> {
    accounts.service.revoke_app_password(&caller, crate::parse_id(&id)?).await?;
    Ok(crate::no_content())
}
