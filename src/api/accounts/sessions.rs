//! `/account/sessions`: lists and ends the user's sign-ins.

use axum::extract::{Path, State};
use axum::response::Response;
use onggi_formats::http::timestamp::iso_8601;
use onggi_web_middleware::auth::Result;
use serde::Serialize;
use utoipa::ToSchema;

use crate::{Accounts, AuthenticatedCaller};

#[derive(Serialize, ToSchema)]
#[schema(as = SignIns)]
struct List {
    sessions: Vec<Session>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = SignIn)]
struct Session {
    id: String,
    device: String,
    /// The OAuth client; empty for first-party clients.
    client: String,
    browser: bool,
    /// Whether the request comes from this sign-in.
    current: bool,
    #[schema(format = DateTime)]
    created: String,
    /// Accurate to an hour.
    #[schema(format = DateTime)]
    last_used: String,
    #[schema(format = DateTime)]
    expires: Option<String>,
}

/// List sign-ins
#[utoipa::path(
    get, path = "/account/sessions", tag = "account", operation_id = "list_sign_ins",
    security(("token" = []), ("console" = [])),
    responses((status = 200, description = "All sign-ins.", body = List)),
)]
pub async fn list(
    State(accounts): State<Accounts>,
    AuthenticatedCaller(caller): AuthenticatedCaller,
) -> Result<Response> {
    let sessions = accounts.service.sign_ins(&caller).await?.into_iter().map(|found| Session {
        id: crate::id_text(found.id),
        device: found.device,
        client: found.client,
        browser: found.is_browser,
        current: found.is_current,
        created: iso_8601(found.created_ms),
        last_used: iso_8601(found.used_ms),
        expires: found.expires_ms.map(iso_8601),
    });
    Ok(crate::json(&List { sessions: sessions.collect() }))
}

/// End a sign-in
#[utoipa::path(
    delete, path = "/account/sessions/{id}", tag = "account", operation_id = "end_sign_in", params(("id" = String, Path)),
    security(("token" = []), ("console" = [], "csrf" = [])),
    responses((status = 204, description = "The sign-in was ended.")),
)]
pub async fn end(
    State(accounts): State<Accounts>,
    AuthenticatedCaller(caller): AuthenticatedCaller,
    Path(id): Path<String>,
) -> Result<Response> {
    accounts.service.end_sign_in(&caller, crate::parse_id(&id)?).await?;
    Ok(crate::no_content())
}
