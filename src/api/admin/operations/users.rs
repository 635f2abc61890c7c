//! Users: their creation, settings and deletion, and the handover of their files.

use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use bytes::Bytes;
use http::StatusCode;
use onggi_cluster::metadata::names::check_user_name;
use onggi_formats::reason::{Message, Reason};
use onggi_web_middleware::routes;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{CreateUser, HandOver, Handover, UpdateUser, User, Users};
use crate::operations::{Subject, wire};
use onggi_services::accounts::check_password;
use onggi_services::accounts::handover::HandoverEnd;
use onggi_services::accounts::identity::NewUser;
use onggi_services::{Principal, Secret};

pub fn subject() -> Subject {
    Subject {
        name: "Users",
        description: "A user owns buckets and a drive.",
        routes: vec![routes!(list_users, create_user), routes!(delete_user, update_user), routes!(hand_over)],
    }
}

/// Create a user
#[utoipa::path(post, path = "/users", request_body = CreateUser, responses((status = 200, body = User)))]
pub async fn create_user(State(api): State<AdminApi>, body: Bytes) -> Result<Json<User>> {
    let CreateUser { name, admin, quota_bytes, password } = wire::parse(&body)?;
    let name = name.trim().to_owned();
    check_user_name(&name)?;
    let password = password.map(Secret::new);
    if let Some(password) = &password {
        check_password(&name, password)?;
    }
    let user = api.services.identity.create_user(NewUser { name: name.clone(), admin, quota_bytes }).await?;
    if let Some(password) = password {
        api.services.accounts.set_password(user, &name, password).await?;
    }
    Ok(Json(wire::user(api.services.identity.user_by_name(&name).await?)))
}

/// Change a user
#[utoipa::path(
    patch, path = "/users/{name}", request_body = UpdateUser,
    params(("name" = String, Path, description = "The name of the user.")), responses((status = 200, body = User)),
)]
pub async fn update_user(State(api): State<AdminApi>, Path(name): Path<String>, body: Bytes) -> Result<Json<User>> {
    let UpdateUser { enabled, quota_bytes, remove_quota, password } = wire::parse(&body)?;
    if remove_quota && quota_bytes.is_some() {
        return Err(AdminError::invalid("`quota_bytes` and `remove_quota` exclude each other: send one".into()));
    }
    let identity = &api.services.identity;
    let user = identity.user_by_name(&name).await?.id;
    if let Some(password) = password {
        api.services.accounts.set_password(user, &name, Secret::new(password)).await?;
    }
    if let Some(enabled) = enabled {
        identity.set_user_enabled(user, enabled).await?;
    }
    if remove_quota || quota_bytes.is_some() {
        identity.set_quota(user, quota_bytes).await?;
    }
    Ok(Json(wire::user(identity.user_by_name(&name).await?)))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct Deletion {
    /// Whether to delete the user's files and buckets too.
    #[serde(default)]
    with_files: bool,
}

/// Delete a user
///
/// If the user still has data, the request is refused unless `with_files` is set.
#[utoipa::path(
    delete, path = "/users/{name}", params(("name" = String, Path, description = "The name of the user."), Deletion),
    responses((status = 204)),
)]
pub async fn delete_user(
    State(api): State<AdminApi>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    Query(Deletion { with_files }): Query<Deletion>,
) -> Result<StatusCode> {
    let user = api.services.identity.user_by_exact_name(&name).await?.id;
    if with_files {
        check_not_self(&principal, &name)?;
    }
    api.services.identity.delete_user(user, with_files).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Hand over a user's files and delete the user
///
/// The request starts the handover, or reports its progress. Repeat it until the response has `done` or a `problem`.
#[utoipa::path(
    post, path = "/users/{name}/handover", request_body = HandOver,
    params(("name" = String, Path, description = "The name of the user.")), responses((status = 200, body = Handover)),
)]
pub async fn hand_over(
    State(api): State<AdminApi>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<Handover>> {
    let HandOver { to } = wire::parse(&body)?;
    check_not_self(&principal, &name)?;
    let progress = api.services.handovers.hand_over(&name, &to).await?;
    let (done, problem_detail) = match progress.outcome {
        None => (false, None),
        Some(HandoverEnd::Done) => (true, None),
        Some(HandoverEnd::Failed { reason }) => (false, Some(reason)),
    };
    let problem = problem_detail.as_ref().map(Message::to_string);
    let files = progress.files;
    let files_done = progress.files_done;
    let bytes = progress.bytes;
    let bytes_done = progress.bytes_done;
    Ok(Json(Handover { folder: progress.folder, files, files_done, bytes, bytes_done, done, problem, problem_detail }))
}

/// Prevents admins from deleting the account that they are signed in with.
fn check_not_self(principal: &Principal, name: &str) -> Result<()> {
    if principal.name == name {
        Err(AdminError::conflict("you are signed in as this user: another admin can delete it with its files")
            .because(Reason::SignedInAsUser))
    } else {
        Ok(())
    }
}

/// List users
#[utoipa::path(get, path = "/users", responses((status = 200, body = Users)))]
pub async fn list_users(State(api): State<AdminApi>) -> Result<Json<Users>> {
    let records = api.services.identity.people().await?;
    Ok(Json(Users { users: records.into_iter().map(wire::user).collect() }))
}
