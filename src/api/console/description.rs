//! The API description: an OpenAPI document that is built from the same tables as the routers
//! (docs/files/openapi.json).
//!
//! This module describes what applies to every operation: errors and authentication. The arguments and responses of an
//! operation are described at its handler.

mod page;

use std::sync::LazyLock;

use axum::Router;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use onggi_drive::operations::share;
use onggi_web_middleware::auth::{COOKIE_NAME, CSRF_HEADER};
use onggi_web_middleware::error_json::ErrorJson;
use onggi_web_middleware::html::Page;
use onggi_web_middleware::routes::get;
use onggi_web_middleware::routes::router_from_operations;
use utoipa::openapi::security::{ApiKey, ApiKeyValue, HttpAuthScheme, HttpBuilder, SecurityScheme};
use utoipa::openapi::{ContentBuilder, OpenApi, PathItem, Ref, ResponseBuilder};

use crate::buckets;
use crate::description::page::STYLE;

const ERROR: &str = "Error";

#[derive(utoipa::OpenApi)]
#[openapi(
    info(title = "Onggi drive API", description = include_str!("description/introduction.md")),
    components(schemas(ErrorJson)),
    security(("token" = []), ("app_password" = []), ("console" = [], "csrf" = [])),
    tags(
        (name = "sign-in", description = "Tokens for programs."),
        (name = "account", description = "The signed-in user, with sign-ins, app passwords and access keys."),
        (name = "factors", description = "The second factor: passkeys, an authenticator app and recovery codes."),
        (name = "mail", description = "The user's mail address and choices, a forgotten password, and mailed links."),
        (name = "uploads", description = "Uploads: in one request, in resumable pieces, or in parts that go to S3."),
        (name = "entries", description = "Files and folders."),
        (name = "listing", description = "The contents of folders, and their changes."),
        (name = "revisions", description = "Current and earlier contents of files."),
        (name = "comments", description = "Comments on files, for their owners and members."),
        (name = "trash", description = "Deleted files and folders, until they are purged."),
        (name = "transfers", description = "Folders that are given to another owner."),
        (name = "links", description = "Links for people without an account, as their creator manages them."),
        (name = "shared", description = "Operations for visitors of a share link."),
        (name = "members", description = "Folders that users share. Many operations take their `root` in the query."),
        (name = "buckets", description = "S3 buckets of the signed-in user, for the web page. Programs use S3."),
        (name = "console", description = "The session of the web page. Programs use tokens instead."),
    ),
)]
struct Onggi;

pub fn document() -> OpenApi {
    let mut document = <Onggi as utoipa::OpenApi>::openapi();
    document.merge(router_from_operations(onggi_drive::router::operations()).into_openapi());
    document.merge(router_from_operations(buckets::operations()).into_openapi());
    document.merge(router_from_operations(onggi_accounts::operations()).into_openapi());
    let components = document.components.get_or_insert_default();
    components.security_schemes.extend(security_schemes().map(|(name, scheme)| (name.to_owned(), scheme.into())));
    let error = ContentBuilder::new().schema(Some(Ref::from_schema_name("ErrorJson"))).build();
    let error = ResponseBuilder::new().description("The request failed.").content("application/json", error).build();
    components.responses.insert(ERROR.to_owned(), error.into());
    // Operations that do not describe their errors get the common description.
    for item in document.paths.paths.values_mut() {
        let PathItem { get, put, post, patch, delete, .. } = item;
        for operation in [get, put, post, patch, delete].into_iter().flatten() {
            let responses = &mut operation.responses.responses;
            responses.entry("default".to_owned()).or_insert_with(|| Ref::from_response_name(ERROR).into());
        }
    }
    document
}

fn security_schemes() -> [(&'static str, SecurityScheme); 5] {
    let http = |scheme, description| HttpBuilder::new().scheme(scheme).description(Some(description)).build();
    let cookie = |name, description| ApiKey::Cookie(ApiKeyValue::with_description(name, description));
    let csrf = ApiKeyValue::with_description(
        CSRF_HEADER.as_str(),
        "Required with the cookie, unless the method is GET: the `csrf` of `/console/session`.",
    );
    [
        ("token", SecurityScheme::Http(http(HttpAuthScheme::Bearer, "An access token from `/oauth2/token`."))),
        ("app_password", SecurityScheme::Http(http(HttpAuthScheme::Basic, "The user name and an app password."))),
        ("console", SecurityScheme::ApiKey(cookie(COOKIE_NAME, "The session of the web page."))),
        ("csrf", SecurityScheme::ApiKey(ApiKey::Header(csrf))),
        ("link", SecurityScheme::ApiKey(cookie(share::COOKIE_NAME, "Proof that the password of a link was entered."))),
    ]
}

/// Returns the routes of `/docs`. They need no authentication, because they reveal nothing about users.
pub fn router() -> Router {
    Router::new().route("/docs", get(docs)).route("/docs/openapi.json", get(openapi_json))
}

async fn docs() -> Response {
    let page = |described: &RenderedDescription| {
        Page { title: "Onggi drive API", style: STYLE, form_action: "'none'", body: &described.body }
            .response(StatusCode::OK)
    };
    with_description(page)
}

async fn openapi_json() -> Response {
    let headers = [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-cache")];
    with_description(|described| (headers, described.json.as_str()).into_response())
}

/// The document as JSON and as HTML, generated once.
struct RenderedDescription {
    json: String,
    body: String,
}

fn with_description(respond: impl FnOnce(&'static RenderedDescription) -> Response) -> Response {
    static DESCRIBED: LazyLock<serde_json::Result<RenderedDescription>> = LazyLock::new(|| {
        let document = document();
        Ok(RenderedDescription {
            json: document.to_pretty_json()?,
            body: page::body(&serde_json::to_value(&document)?),
        })
    });
    match &*DESCRIBED {
        Ok(described) => respond(described),
        Err(error) => {
            tracing::error!(%error, "cannot convert the API description to JSON");
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    }
}

#[cfg(test)]
mod description_test;
