//! `/console/session`: sign-in and sign-out of the web page, and its session.
//! Invariant: scripts cannot read the cookie. The CSRF token that they get only proves that a request comes from our
//! page.

use axum::extract::{FromRequestParts, Request, State};
use axum::response::Response;
use http::HeaderMap;
use http::header::USER_AGENT;
use http::request::Parts;
use onggi_services::Secret;
use onggi_services::accounts::{AccountError, Caller, KeySession, PageSignIn, SignIn};
use onggi_web_middleware::auth::{
    AuthError, PeerAddress, Result, authenticate, authenticate_key_session, session_cookie,
};
use onggi_web_middleware::headers::Origin;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Accounts, mail, request_body, second_factor};

#[derive(Deserialize, ToSchema)]
#[schema(as = OpenConsole)]
#[serde(deny_unknown_fields)]
struct Open {
    user: String,
    password: String,
    /// A code of the authenticator app, or a recovery code.
    otp: Option<String>,
    /// The JSON text of the browser's answer to `passkey_options`.
    passkey: Option<String>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = ConsoleSession)]
struct Session<'a> {
    user: &'a str,
    /// Whether the user may use the admin API.
    admin: bool,
    /// The value for the `X-Onggi-CSRF` header.
    csrf: &'a str,
    /// Whether this is a MinIO user, who can use only buckets and objects. Left out if not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    buckets_only: bool,
}

/// Whose session a request has.
pub enum SessionHolder {
    User(Box<Caller>),
    Key(Box<KeySession>),
}

impl FromRequestParts<Accounts> for SessionHolder {
    type Rejection = AuthError;

    async fn from_request_parts(head: &mut Parts, accounts: &Accounts) -> Result<Self> {
        if let Some(session) = authenticate_key_session(&accounts.service, &accounts.identity, head).await? {
            return Ok(Self::Key(Box::new(session)));
        }
        Ok(Self::User(Box::new(authenticate(&accounts.service, head).await?)))
    }
}

fn key_session_response(name: &str, csrf: &str, cookie: &Secret) -> Response {
    crate::with_cookie(crate::json(&Session { user: name, admin: false, csrf, buckets_only: true }), cookie)
}

/// Sign in on the web page
///
/// If the user has a second factor, repeat the request with `otp` or `passkey`. The errors `second_factor_required` and
/// `wrong_second_factor` have `authenticator`, which says whether the user has an app, and `passkey_options`, the JSON
/// text of WebAuthn's request options or `null`. After `enrolment_required`, add a factor.
#[utoipa::path(
    post, path = "/console/session", tag = "console", operation_id = "open_console", request_body = Open, security(()),
    responses((
        status = 200, description = "The session.", body = Session<'_>,
        headers(("Set-Cookie" = String, description = "The session cookie, which scripts cannot read.")),
    )),
)]
pub async fn open(
    State(accounts): State<Accounts>,
    address: PeerAddress,
    Origin(origin): Origin,
    request: Request,
) -> Result<Response> {
    request_body::refuse_other_sites(request.headers())?;
    let device = browser_name(request.headers().get(USER_AGENT).and_then(|value| value.to_str().ok()));
    let language = mail::language_of_page(request.headers());
    let Open { user, password, otp, passkey } = request_body::json(request).await?;
    let password = Secret::new(password);
    let second_factor = second_factor::second_step(origin, otp, passkey);
    let sign_in = SignIn { user, password, second_factor, device, client: String::new(), address: address.ip() };
    let session = match Box::pin(accounts.service.open_page(&accounts.identity, sign_in)).await? {
        PageSignIn::User(session) => session,
        PageSignIn::Key { name, cookie, csrf } => return Ok(key_session_response(&name, &csrf, &cookie)),
    };
    mail::sync_mail_language(&accounts, session.user.id, language).await;
    let body = crate::json(&Session {
        user: &session.user.name,
        admin: session.user.admin,
        csrf: &session.csrf,
        buckets_only: false,
    });
    Ok(crate::with_cookie(body, &session.cookie))
}

/// Get the session of the web page
///
/// The page also requests this when it loads, which renews the cookie, so that it lasts as long as the session.
#[utoipa::path(
    get, path = "/console/session", tag = "console", operation_id = "show_console", security(("console" = [])),
    responses((status = 200, description = "The session.", body = Session<'_>)),
)]
pub async fn show(State(accounts): State<Accounts>, holder: SessionHolder, headers: HeaderMap) -> Result<Response> {
    let cookie = session_cookie(&headers)?
        .ok_or_else(|| AccountError::Invalid("this request requires the session cookie of the web page".into()))?;
    let csrf = accounts.service.csrf_token(&cookie)?;
    let principal = match &holder {
        SessionHolder::User(caller) => &caller.principal,
        SessionHolder::Key(session) => {
            return Ok(key_session_response(&session.key.access_key, &csrf, &Secret::new(cookie)));
        }
    };
    mail::sync_mail_language(&accounts, principal.user, mail::language_of_page(&headers)).await;
    let body =
        crate::json(&Session { user: &principal.name, admin: principal.admin, csrf: &csrf, buckets_only: false });
    Ok(crate::with_cookie(body, &Secret::new(cookie)))
}

/// Sign out
#[utoipa::path(
    delete, path = "/console/session", tag = "console", operation_id = "close_console",
    security(("token" = []), ("console" = [], "csrf" = [])),
    responses((status = 204, description = "The session was ended.")),
)]
pub async fn close(State(accounts): State<Accounts>, holder: SessionHolder) -> Result<Response> {
    match holder {
        SessionHolder::User(caller) => accounts.service.sign_out(&caller).await?,
        SessionHolder::Key(session) => accounts.service.end_key_session(&session).await?,
    }
    Ok(crate::without_cookie(crate::no_content()))
}

// Browser: the name of a browser in the list of sign-ins, from its `User-Agent`. For display only.

/// Markers in the `User-Agent`, and browser names. The first match wins, because most browsers also claim to be others.
const BROWSERS: [(&str, &str); 5] =
    [("Edg/", "Edge"), ("OPR/", "Opera"), ("Firefox/", "Firefox"), ("Chrome/", "Chrome"), ("Safari/", "Safari")];

const SYSTEMS: [(&str, &str); 6] = [
    ("iPhone", "iPhone"),
    ("iPad", "iPad"),
    ("Android", "Android"),
    ("Windows", "Windows"),
    ("Mac OS X", "macOS"),
    ("Linux", "Linux"),
];

pub fn browser_name(user_agent: Option<&str>) -> String {
    let agent = user_agent.unwrap_or("");
    let find =
        |known: &[(&str, &'static str)]| known.iter().find(|(marker, _)| agent.contains(marker)).map(|(_, name)| *name);
    match (find(&BROWSERS), find(&SYSTEMS)) {
        (Some(browser), Some(system)) => format!("{browser} on {system}"),
        (Some(only), None) | (None, Some(only)) => only.to_owned(),
        (None, None) => "web".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use crate::console_session::browser_name;

    #[test]
    fn browser_names_are_derived_from_the_user_agent() {
        let of = |agent| browser_name(Some(agent));
        assert_eq!(of("Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0"), "Firefox on Linux");
        let edge =
            "Mozilla/5.0 (Windows NT 10.0) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/126.0 Safari/537.36 Edg/126.0";
        assert_eq!(of(edge), "Edge on Windows");
        assert_eq!(
            of("Mozilla/5.0 (Linux; Android 14) AppleWebKit/537.36 Chrome/126.0 Mobile Safari/537.36"),
            "Chrome on Android"
        );
        assert_eq!(of("curl/8.0"), "web");
        assert_eq!(browser_name(None), "web");
    }
}
