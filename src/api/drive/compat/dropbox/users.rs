//! `users/…`: the signed-in user and the used storage.

use axum::Json;
use axum::extract::State;
use http::HeaderMap;
use onggi_cluster::metadata::tree::MemberRole;
use onggi_services::accounts::AccountError;
use onggi_services::drive::actor::Actor;
use onggi_web_middleware::auth::account_id;
use onggi_web_middleware::auth::{self, AuthError};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::compat::dropbox::argument::{Argument, OwnDrive};
use crate::compat::dropbox::namespaces::{Namespace, root_info};
use crate::compat::dropbox::route_error::{Result, RouteError, tag};
use crate::error::DriveError;
use crate::router::DriveApi;

/// The reported size of a drive without a quota, because the SDKs require a number.
const UNLIMITED_BYTES: u64 = 1 << 50;

#[derive(Deserialize)]
pub struct Echo {
    #[serde(default)]
    query: String,
}

pub async fn check_user(OwnDrive(_): OwnDrive, Argument(arguments): Argument<Echo>) -> Json<Value> {
    Json(json!({ "result": arguments.query }))
}

pub async fn get_current_account(OwnDrive(actor): OwnDrive) -> Json<Value> {
    let mut account = basic(&actor);
    account["locale"] = json!("en");
    account["referral_link"] = json!("");
    account["is_paired"] = json!(false);
    account["account_type"] = tag("basic");
    account["root_info"] = root_info(actor.principal.user);
    Json(account)
}

#[derive(Deserialize)]
pub struct AccountArgument {
    account_id: String,
}

/// Returns only the caller's own account. Other accounts are not accessible, and whether they exist is not revealed.
pub async fn get_account(
    OwnDrive(actor): OwnDrive,
    Argument(arguments): Argument<AccountArgument>,
) -> Result<Json<Value>> {
    if arguments.account_id != account_id(actor.principal.user) {
        return Err(RouteError::Tagged(tag("no_account")));
    }
    let mut account = basic(&actor);
    account["is_teammate"] = json!(true);
    Ok(Json(account))
}

/// The common fields of a `FullAccount` and a `BasicAccount`.
fn basic(actor: &Actor) -> Value {
    let name = &actor.principal.name;
    json!({
        "account_id": account_id(actor.principal.user),
        "name": {
            "given_name": name, "surname": "", "familiar_name": name, "display_name": name,
            "abbreviated_name": name.chars().take(2).collect::<String>(),
        },
        "email": if name.contains('@') { name.clone() } else { format!("{name}@localhost") },
        "email_verified": true,
        "disabled": false,
    })
}

pub async fn get_space_usage(State(api): State<DriveApi>, Namespace(actor): Namespace) -> Result<Json<Value>> {
    let actor = api.drive().as_owner(actor, MemberRole::Viewer).await?;
    let used = api.drive().usage(&actor).await?.total;
    let allocated = actor.principal.quota_bytes.unwrap_or(UNLIMITED_BYTES);
    Ok(Json(json!({ "used": used, "allocation": { ".tag": "individual", "allocated": allocated } })))
}

/// Revokes the access token, its refresh token, and all tokens issued from them. An app password can only be revoked by
/// its owner.
pub async fn revoke_token(
    State(api): State<DriveApi>,
    OwnDrive(_): OwnDrive,
    headers: HeaderMap,
) -> Result<Json<Value>> {
    let denied = || AuthError(AccountError::Denied("only an access token can revoke its own sign-in".into()));
    let token = auth::bearer(&headers).ok_or_else(denied).map_err(DriveError::from)?;
    api.accounts().revoke_token(token).await.map_err(|error| DriveError::from(AuthError(error)))?;
    Ok(Json(Value::Null))
}
