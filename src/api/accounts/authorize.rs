//! `/oauth2/authorize`: a user authorizes a client (RFC 6749 §4.1, with PKCE). This module validates the client's
//! request and redirects back to the client; `page` renders the pages.
//!
//! Invariant: codes and errors are sent only to allowed redirect URIs, and the password only to this node.

pub mod page;

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::header::{CACHE_CONTROL, LOCATION};
use http::{HeaderValue, StatusCode};
use onggi_cluster::metadata::account::UserRecord;
use onggi_formats::language::Language;
use onggi_formats::reason::{Message, Reason};
use onggi_services::Secret;
use onggi_services::accounts::factors::SecondStep;
use onggi_services::accounts::{AccountError, Challenge, CodeRequest, SignIn};
use onggi_web_middleware::auth::{AuthError, PeerAddress};
use onggi_web_middleware::headers::origin;
use utoipa::{IntoParams, ToSchema};

use crate::redirect::RedirectUri;
use crate::request_body::{self, Form};
use crate::{Accounts, single_sign_on};

const CLIENT_CHARS_MAX: usize = 100;
const STATE_BYTES_MAX: usize = 2000;

/// The client's request, validated as far as the redirect depends on it.
#[derive(Clone, Debug)]
pub struct AuthorizeRequest {
    client: String,
    redirect: Option<RedirectUri>,
    state: Option<String>,
    challenge: String,
    /// Dropbox's `token_access_type`.
    access_type: Option<String>,
    /// The browser's language.
    language: Language,
}

/// The parameters with which a client sends a browser here.
#[derive(IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "`Form` reads it field by field, as RFC 6749 §3.1 says")]
struct AuthorizeForm {
    /// Must be `code`.
    response_type: String,
    /// The client's name, shown to the user.
    client_id: String,
    /// A loopback address, or one of `web.redirect_uris`. Without it, the user copies the code from the page.
    redirect_uri: Option<String>,
    state: Option<String>,
    code_challenge: String,
    /// Must be `S256`.
    code_challenge_method: String,
    /// Dropbox's parameter: `offline` for a refresh token that does not change, `online` for none.
    token_access_type: Option<String>,
}

#[derive(ToSchema)]
#[expect(dead_code, reason = "`Form` reads it field by field, as RFC 6749 §3.1 says")]
struct SubmitForm {
    #[serde(flatten)]
    asked: AuthorizeForm,
    username: String,
    password: Option<String>,
    /// In place of `password`, from the page that asks for the second factor.
    sealed_password: Option<String>,
    /// As for signing in on the web page.
    otp: Option<String>,
    /// As for signing in on the web page.
    passkey: Option<String>,
    /// If set, the user signs in with the identity provider, and the fields above may be empty.
    provider: Option<String>,
}

/// Show the sign-in page for a client
///
/// RFC 6749 §4.1, with PKCE.
#[utoipa::path(
    get, path = "/oauth2/authorize", tag = "sign-in", operation_id = "show_authorize", params(AuthorizeForm), security(()),
    responses(
        (status = 200, description = "The sign-in page.", body = String, content_type = "text/html"),
        (status = 303, description = "Redirect to the client, with `error`."),
        (status = "default", description = "A page with the error message.", body = String, content_type = "text/html"),
    ),
)]
pub async fn show(State(accounts): State<Accounts>, request: Request) -> Response {
    let form = Form::parse(request.uri().query().unwrap_or("").as_bytes());
    let language = page::language_of(request.headers());
    match AuthorizeRequest::parse(&form, &accounts.redirect_uris, language) {
        Ok(authorization) => match authorization.code_request(&form) {
            Ok(_) => page::sign_in(&authorization, accounts.single_sign_on.name(), None),
            Err(problem) => authorization.error_response("invalid_request", problem),
        },
        Err(problem) => page::problem(language, problem),
    }
}

/// Submit the sign-in page of a client
#[utoipa::path(
    post, path = "/oauth2/authorize", tag = "sign-in", operation_id = "submit_authorize", security(()),
    request_body(content = SubmitForm, content_type = "application/x-www-form-urlencoded"),
    responses(
        (status = 200, description = "A page with the code to copy.", body = String, content_type = "text/html"),
        (status = 303, description = "Redirect to the client, with `code` or `error`."),
        (status = "default", description = "A page with the error message.", body = String, content_type = "text/html"),
    ),
)]
pub async fn submit(State(accounts): State<Accounts>, address: PeerAddress, request: Request) -> Response {
    if let Err(error) = request_body::refuse_other_sites(request.headers()) {
        return error.into_response();
    }
    let (head, body) = request.into_parts();
    let form = match Form::read(body).await {
        Ok(form) => form,
        Err(error) => return error.into_response(),
    };
    let language = page::language_of(&head.headers);
    let authorization = match AuthorizeRequest::parse(&form, &accounts.redirect_uris, language) {
        Ok(authorization) => authorization,
        Err(problem) => return page::problem(language, problem),
    };
    let code_request = match authorization.code_request(&form) {
        Ok(code_request) => code_request,
        Err(problem) => return authorization.error_response("invalid_request", problem),
    };
    if form.get("provider").is_ok_and(|chosen| chosen.is_some()) {
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(authorization.parameters()).finish();
        return single_sign_on::begin_for_client(&accounts, &head, &query).await;
    }
    match sign_in(&accounts, &authorization, &form, code_request, address, origin(&head.uri, &head.headers)).await {
        Ok(response) => response,
        Err(error) => page::sign_in(&authorization, accounts.single_sign_on.name(), Some(&error)),
    }
}

/// Completes an authorization request after the user has signed in at the identity provider, to which `submit` sent
/// them.
pub async fn grant_for_provider_user(
    accounts: &Accounts,
    form: &Form,
    user: UserRecord,
    address: PeerAddress,
    language: Language,
) -> Response {
    let parsed = AuthorizeRequest::parse(form, &accounts.redirect_uris, language)
        .and_then(|authorization| Ok((authorization.code_request(form)?, authorization)));
    let (code_request, authorization) = match parsed {
        Ok(parsed) => parsed,
        Err(problem) => return page::problem(language, problem),
    };
    match accounts
        .service
        .authorize_client_for_provider_user(user, &authorization.client, address.ip(), code_request)
        .await
    {
        Ok(code) => authorization.grant_response(&code),
        Err(error) => page::failure(language, &AuthError(error)),
    }
}

/// Grants the request, or asks for the second factor.
async fn sign_in(
    accounts: &Accounts,
    authorization: &AuthorizeRequest,
    form: &Form,
    code_request: CodeRequest,
    address: PeerAddress,
    origin: String,
) -> Result<Response, AuthError> {
    let user = form.get("username")?.unwrap_or("").trim();
    let sealed = form.get("sealed_password")?;
    let password = match sealed {
        Some(sealed) => accounts.service.open_password(sealed)?,
        None => Secret::new(form.get("password")?.unwrap_or("")),
    };
    let otp = form.get("otp")?.map(Secret::new);
    let passkey = form.get("passkey")?.map(str::to_owned);
    let sign_in = SignIn {
        user: user.to_owned(),
        password: password.clone(),
        second_factor: SecondStep { origin, otp, passkey },
        device: authorization.client.clone(),
        client: authorization.client.clone(),
        address: address.ip(),
    };
    match accounts.service.authorize_client(sign_in, code_request).await {
        Ok(code) => Ok(authorization.grant_response(&code)),
        Err(error) if error.offer().is_some() => {
            // Reuse the sealed password, because sealing it again would extend its lifetime.
            let sealed = match sealed {
                Some(sealed) => sealed.to_owned(),
                None => accounts.service.seal_password(&password)?,
            };
            Ok(page::second_step::ask_for_factor(authorization, user, &sealed, &AuthError(error)))
        }
        Err(error) => Err(error.into()),
    }
}

impl AuthorizeRequest {
    fn parse(form: &Form, registered: &[String], language: Language) -> Result<Self, Message> {
        let get = |name| form.get(name).map_err(|_| "A parameter occurs twice.");
        let client = get("client_id")?.ok_or("The application did not send its name (client_id).")?;
        let is_displayable = client.chars().count() <= CLIENT_CHARS_MAX && !client.chars().any(char::is_control);
        if !is_displayable {
            return Err("The name of the application (client_id) is too long or has control characters.".into());
        }
        let redirect = match get("redirect_uri")? {
            Some(uri) => Some(RedirectUri::parse(uri, registered).ok_or_else(|| {
                Reason::RedirectUriNotAllowed.message(
                    "The application's redirect_uri is not allowed. An operator can add it to web.redirect_uris.",
                )
            })?),
            None => None,
        };
        let state = get("state")?.map(str::to_owned);
        if state.as_ref().is_some_and(|state| state.len() > STATE_BYTES_MAX) {
            return Err("The state that the application sent is too long.".into());
        }
        let challenge = get("code_challenge")?.unwrap_or("").to_owned();
        Ok(Self {
            client: client.to_owned(),
            redirect,
            state,
            challenge,
            access_type: get("token_access_type")?.map(str::to_owned),
            language,
        })
    }

    /// Returns the request's parameters, in the form that `parse` and `code_request` read.
    fn parameters(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let all = [
            ("response_type", Some("code")),
            ("client_id", Some(self.client.as_str())),
            ("redirect_uri", self.redirect.as_ref().map(|uri| uri.as_str())),
            ("state", self.state.as_deref()),
            ("code_challenge", Some(self.challenge.as_str())),
            ("code_challenge_method", Some("S256")),
            ("token_access_type", self.access_type.as_deref()),
        ];
        all.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }

    /// Validates the rest of the request. Unlike the errors of `parse`, these errors are reported to the client.
    fn code_request(&self, form: &Form) -> Result<CodeRequest, &'static str> {
        let get = |name| form.get(name).map_err(|_| "a parameter occurs twice");
        if get("response_type")? != Some("code") {
            return Err("response_type must be code");
        }
        if get("code_challenge_method")? != Some("S256") {
            return Err("PKCE is required: code_challenge_method must be S256");
        }
        let challenge =
            Challenge::parse(&self.challenge).ok_or("code_challenge must be a SHA-256 hash in base64url")?;
        let (offline, rotates) = match self.access_type.as_deref() {
            None => (true, true),
            // Dropbox's SDKs keep the first refresh token that they get.
            Some("offline") => (true, false),
            Some("online") => (false, true),
            Some(_) => return Err("token_access_type must be online or offline"),
        };
        let redirect_uri = self.redirect.as_ref().map(|uri| uri.as_str().to_owned());
        Ok(CodeRequest { challenge, redirect_uri, offline, rotates })
    }

    fn grant_response(&self, code: &Secret) -> Response {
        match &self.redirect {
            Some(uri) => self.redirect_response(uri, &[("code", code.expose())]),
            None => page::code(self, code),
        }
    }

    fn error_response(&self, error: &'static str, problem: &'static str) -> Response {
        match &self.redirect {
            Some(uri) => self.redirect_response(uri, &[("error", error), ("error_description", problem)]),
            None => page::problem(self.language, problem),
        }
    }

    fn redirect_response(&self, uri: &RedirectUri, parameters: &[(&str, &str)]) -> Response {
        let mut parameters = parameters.to_vec();
        parameters.extend(self.state.as_deref().map(|state| ("state", state)));
        let Ok(location) = HeaderValue::try_from(uri.with_query(&parameters)) else {
            return AuthError(AccountError::Invalid("the redirect URI is not valid".into())).into_response();
        };
        let mut response = (StatusCode::SEE_OTHER, [(LOCATION, location)]).into_response();
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }

    /// Returns the target of the "Cancel" link.
    fn cancel_url(&self) -> Option<String> {
        let uri = self.redirect.as_ref()?;
        let mut parameters = vec![("error", "access_denied")];
        parameters.extend(self.state.as_deref().map(|state| ("state", state)));
        Some(uri.with_query(&parameters))
    }
}
