//! `/oauth2/provider`: takes a browser to the identity provider and back (docs/cookbook/single-sign-on.md).
//!
//! Invariant: a sign-in can be finished only in the browser that began it. It leads to a page of this server or, if the
//! person has consented on our own page, to an OAuth client.

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::header::{LOCATION, REFRESH, SET_COOKIE, USER_AGENT};
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use onggi_formats::http::host_of;
use onggi_formats::language::Language;
use onggi_formats::reason::Reason;
use onggi_outbound::quoted;
use onggi_services::accounts::AccountError;
use onggi_services::accounts::single_sign_on::{SIGN_IN_TIME_MAX, SignOnError};
use onggi_web_middleware::auth::{self, AuthError, PeerAddress};
use serde::Serialize;
use utoipa::ToSchema;

use crate::authorize::{self, page};
use crate::request_body::Form;
use crate::{Accounts, console_session};

const COOKIE_NAME: &str = "__Host-onggi-sign-in";
const CALLBACK: &str = "/oauth2/provider/callback";
/// The longest `next` value. Sealed with the rest of the state, it fits into the 4,096 bytes of a cookie.
const NEXT_BYTES_MAX: usize = 2000;

#[derive(Serialize, ToSchema)]
struct IdentityProvider<'a> {
    /// `null` if there is no single sign-on.
    name: Option<&'a str>,
}

/// Get the name of the identity provider
#[utoipa::path(
    get, path = "/oauth2/provider", tag = "sign-in", operation_id = "show_provider", security(()),
    responses((status = 200, description = "The provider.", body = IdentityProvider<'_>)),
)]
pub async fn show(State(accounts): State<Accounts>) -> Response {
    crate::json(&IdentityProvider { name: accounts.single_sign_on.name() })
}

/// Sign in on the web page with the identity provider
#[utoipa::path(
    get, path = "/oauth2/provider/sign-in", tag = "sign-in", operation_id = "begin_single_sign_on", security(()),
    params(("next" = Option<String>, Query, description = "The path of the page to show afterwards.")),
    responses(
        (status = 303, description = "Redirect to the provider."),
        (status = "default", description = "A page with the error message.", body = String, content_type = "text/html"),
    ),
)]
pub async fn begin(State(accounts): State<Accounts>, request: Request) -> Response {
    let (head, _) = request.into_parts();
    let form = Form::parse(head.uri.query().unwrap_or("").as_bytes());
    let next = form.get("next").ok().flatten().filter(|next| is_own_page(next)).unwrap_or("/");
    send_to_provider(&accounts, &head, next.to_owned(), redirect).await
}

/// Like `begin`, for a person who has consented to the request of an OAuth client. `client_query` has that request's
/// parameters, form-encoded.
pub async fn begin_for_client(accounts: &Accounts, head: &Parts, client_query: &str) -> Response {
    let language = page::language_of(&head.headers);
    if client_query.len() >= NEXT_BYTES_MAX {
        return page::problem(language, "The request of the application is too long for single sign-on.");
    }
    // Use a refresh, because a redirect would be refused by our form's content security policy, which cannot name every
    // host of the provider.
    let refresh_page = |url: &str| {
        let mut response = page::continue_link(language, url);
        response.headers_mut().extend(HeaderValue::try_from(format!("0; url={url}")).map(|to| (REFRESH, to)));
        response
    };
    send_to_provider(accounts, head, format!("?{client_query}"), refresh_page).await
}

async fn send_to_provider(
    accounts: &Accounts,
    head: &Parts,
    next: String,
    respond: impl FnOnce(&str) -> Response,
) -> Response {
    match accounts.single_sign_on.begin(host_of(&head.uri, &head.headers), CALLBACK, next).await {
        Ok((url, cookie)) => with_cookie(respond(&url), &cookie, SIGN_IN_TIME_MAX.as_secs()),
        Err(refusal) => error_page(page::language_of(&head.headers), refusal),
    }
}

/// Return from the identity provider
#[utoipa::path(
    get, path = "/oauth2/provider/callback", tag = "sign-in", operation_id = "finish_single_sign_on", security(()),
    params(("code" = Option<String>, Query), ("state" = Option<String>, Query), ("error" = Option<String>, Query)),
    responses(
        (status = 303, description = "Redirect to the web page, or to the client with `code`."),
        (status = "default", description = "A page with the code to copy, or the error message.", body = String, content_type = "text/html"),
    ),
)]
pub async fn finish(State(accounts): State<Accounts>, address: PeerAddress, request: Request) -> Response {
    let (head, _) = request.into_parts();
    let response = complete_sign_in(&accounts, &head, address).await.unwrap_or_else(|refusal| {
        tracing::warn!(target: "onggi::audit", address = %address.ip(), error = %refusal, "single sign-on refused");
        error_page(page::language_of(&head.headers), refusal)
    });
    with_cookie(response, "", 0)
}

async fn complete_sign_in(accounts: &Accounts, head: &Parts, address: PeerAddress) -> Result<Response, SignOnError> {
    let form = Form::parse(head.uri.query().unwrap_or("").as_bytes());
    let get = |name| form.get(name).ok().flatten().unwrap_or("");
    let cookie = auth::cookie(&head.headers, COOKIE_NAME).ok().flatten().ok_or(SignOnError::Ended)?;
    if !get("error").is_empty() {
        let error = quoted(get("error"));
        let text = format!("the identity provider answered `{error}`");
        return Err(SignOnError::NotAdmitted(Reason::ProviderRefused { error }.message(text)));
    }
    let (user, next) = accounts.single_sign_on.finish(&cookie, get("state"), get("code")).await?;
    let language = page::language_of(&head.headers);
    if let Some(client_query) = next.strip_prefix('?') {
        return Ok(authorize::grant_for_provider_user(
            accounts,
            &Form::parse(client_query.as_bytes()),
            user,
            address,
            language,
        )
        .await);
    }
    let device = console_session::browser_name(head.headers.get(USER_AGENT).and_then(|value| value.to_str().ok()));
    Ok(match accounts.service.open_console_for_provider_user(user, device, address.ip()).await {
        Ok(session) => crate::with_cookie(redirect(&next), &session.cookie),
        Err(error) => page::failure(language, &AuthError(error)),
    })
}

/// Returns whether `path` leads to a page of this server. Browsers read `//host` and `/\host` as other sites, and drop
/// tabs first.
fn is_own_page(path: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'\\';
    path.starts_with('/') && !path.starts_with("//") && path.len() <= NEXT_BYTES_MAX && path.bytes().all(is_plain)
}

fn redirect(to: &str) -> Response {
    let location = HeaderValue::try_from(to).unwrap_or(HeaderValue::from_static("/"));
    crate::private((StatusCode::SEE_OTHER, [(LOCATION, location)]).into_response())
}

/// Sets the cookie of a pending sign-in. It is `Lax`, because the browser returns from another site.
fn with_cookie(mut response: Response, value: &str, seconds: u64) -> Response {
    let text = format!("{COOKIE_NAME}={value}; Path=/; Secure; HttpOnly; SameSite=Lax; Max-Age={seconds}");
    if let Ok(value) = HeaderValue::try_from(text) {
        response.headers_mut().append(SET_COOKIE, value);
    }
    response
}

fn error_page(language: Language, refusal: SignOnError) -> Response {
    let (status, code) = match refusal {
        SignOnError::Service(error) => return page::failure(language, &AuthError(AccountError::Service(error))),
        SignOnError::Unreachable(_) => (StatusCode::BAD_GATEWAY, "unavailable"),
        SignOnError::NotAdmitted(_) => (StatusCode::FORBIDDEN, "denied"),
        SignOnError::Invalid(_) | SignOnError::Expired | SignOnError::Ended => (StatusCode::BAD_REQUEST, "invalid"),
    };
    page::cannot_sign_in(language, status, code, &refusal.message())
}

#[cfg(test)]
mod tests {
    use super::is_own_page;

    #[test]
    fn a_sign_in_leads_to_no_other_site() {
        assert!(is_own_page("/") && is_own_page("/drive/a%20b?view=grid"));
        for other in ["", "?client_id=a", "https://a.example", "//a.example", "/\\a.example", "/\t/a.example"] {
            assert!(!is_own_page(other), "{other}");
        }
    }
}
