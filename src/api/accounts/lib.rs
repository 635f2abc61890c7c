//! The accounts API: OAuth 2, the web page's session, app passwords, sign-ins and the password
//! (docs/reference/accounts.md). This crate has the routes and formats; the rules are in `services::accounts`.

mod access_keys;
mod app_passwords;
mod authorize;
mod console_session;
mod login_flow;
mod mail;
mod redirect;
mod request_body;
mod second_factor;
mod sessions;
mod single_sign_on;
mod ssh_keys;
mod token;

pub use ssh_keys::SftpServer;

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use http::header::SET_COOKIE;
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use onggi_cluster::id::GrantId;
use onggi_services::accounts::identity::IdentityService;
use onggi_services::accounts::single_sign_on::SingleSignOn;
use onggi_services::accounts::{AccountError, AccountService, CONSOLE_SESSION_LIFETIME, Caller};
use onggi_services::mail::MailService;
use onggi_services::{Secret, Services};
use onggi_web_middleware::auth::{AuthError, COOKIE_NAME, Result, authenticate};
use onggi_web_middleware::headers::private;
use onggi_web_middleware::routes;
use onggi_web_middleware::routes::router_from_operations;
use serde::Serialize;
use utoipa_axum::router::UtoipaMethodRouter;

use crate::login_flow::WaitingCodes;

// Router of the accounts API. Every route requires an `AuthenticatedCaller`, except `/oauth2/*`, the sign-ins of the
// web page and of apps, and changes of second factors.

/// The state of the accounts API. It is cheap to clone.
#[derive(Clone)]
pub struct Accounts {
    pub(crate) service: AccountService,
    pub(crate) identity: IdentityService,
    pub(crate) mail: MailService,
    pub(crate) single_sign_on: SingleSignOn,
    pub(crate) redirect_uris: Arc<[String]>,
    waiting_codes: WaitingCodes,
    sftp: Option<SftpServer>,
}

impl Accounts {
    /// Creates the API. `redirect_uris` are the allowed redirect URIs, besides loopback addresses.
    pub fn new(services: &Services, redirect_uris: &[String]) -> Self {
        let Services { accounts: service, identity, mail, single_sign_on, .. } = services.clone();
        let redirect_uris = redirect_uris.iter().cloned().chain([login_flow::RETURN_PATH.to_owned()]).collect();
        Self {
            service,
            identity,
            mail,
            single_sign_on,
            redirect_uris,
            waiting_codes: WaitingCodes::default(),
            sftp: None,
        }
    }

    /// Sets what users are told about SFTP, if it is on.
    pub fn with_sftp(self, sftp: Option<SftpServer>) -> Self {
        Self { sftp, ..self }
    }

    pub fn router(self) -> Router {
        Router::from(router_from_operations(operations())).merge(login_flow::router()).with_state(self)
    }
}

/// Both the routes and the API description are made from this table.
pub fn operations() -> Vec<UtoipaMethodRouter<Accounts>> {
    vec![
        routes!(token::token),
        routes!(token::revoke),
        routes!(authorize::show, authorize::submit),
        routes!(single_sign_on::show),
        routes!(single_sign_on::begin),
        routes!(single_sign_on::finish),
        routes!(console_session::show, console_session::open, console_session::close),
        routes!(app_passwords::list, app_passwords::create),
        routes!(app_passwords::revoke),
        routes!(ssh_keys::list, ssh_keys::add),
        routes!(ssh_keys::remove),
        routes!(access_keys::list, access_keys::create),
        routes!(access_keys::delete),
        routes!(mail::server),
        routes!(mail::show, mail::choose),
        routes!(mail::change_address),
        routes!(mail::forgotten),
        routes!(mail::open_link),
        routes!(mail::use_link),
        routes!(sessions::list),
        routes!(sessions::end),
        routes!(request_body::change),
        routes!(second_factor::list),
        routes!(second_factor::begin),
        routes!(second_factor::change),
    ]
}

// Responses of the accounts API: JSON that is not cached, the session cookie, and the authenticated caller.

/// The caller, authenticated before the handler runs and before any of the body is read.
pub struct AuthenticatedCaller(pub Caller);

impl FromRequestParts<Accounts> for AuthenticatedCaller {
    type Rejection = AuthError;

    async fn from_request_parts(head: &mut Parts, accounts: &Accounts) -> Result<Self> {
        authenticate(&accounts.service, head).await.map(Self)
    }
}

pub fn json(body: &impl Serialize) -> Response {
    private(Json(body).into_response())
}

pub fn no_content() -> Response {
    private(StatusCode::NO_CONTENT.into_response())
}

pub fn with_cookie(response: Response, cookie: &Secret) -> Response {
    set_cookie(response, cookie.expose(), CONSOLE_SESSION_LIFETIME.as_secs())
}

pub fn without_cookie(response: Response) -> Response {
    set_cookie(response, "", 0)
}

fn set_cookie(mut response: Response, value: &str, seconds: u64) -> Response {
    let text = format!("{COOKIE_NAME}={value}; Path=/; Secure; HttpOnly; SameSite=Strict; Max-Age={seconds}");
    if let Ok(mut value) = HeaderValue::try_from(text) {
        value.set_sensitive(true);
        response.headers_mut().append(SET_COOKIE, value);
    }
    response
}

pub fn id_text(id: GrantId) -> String {
    format!("{:016x}", id.0)
}

pub fn parse_id(text: &str) -> Result<GrantId> {
    let is_id = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let id = is_id.then(|| u64::from_str_radix(text, 16).ok()).flatten().ok_or(AccountError::NotFound)?;
    Ok(GrantId(id))
}

#[cfg(test)]
mod tests {
    use http::header::{CACHE_CONTROL, SET_COOKIE};
    use onggi_cluster::id::GrantId;

    use crate::{id_text, no_content, parse_id, with_cookie};
    use onggi_services::Secret;

    #[test]
    fn ids() {
        assert_eq!(parse_id(&id_text(GrantId(255))).unwrap(), GrantId(255));
        for bad in ["", "ff", "+0000000000000ff", "00000000000000fg"] {
            assert!(parse_id(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn the_cookie_is_for_this_host_over_https_and_for_no_script() {
        let response = with_cookie(no_content(), &Secret::new("ons_x"));
        let cookie = response.headers()[SET_COOKIE].to_str().unwrap();
        assert_eq!(cookie, "__Host-onggi=ons_x; Path=/; Secure; HttpOnly; SameSite=Strict; Max-Age=1209600");
        assert_eq!(response.headers()[CACHE_CONTROL], "no-store");
    }
}
