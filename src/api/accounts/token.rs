//! `POST /oauth2/token`: issues an access token for a password, a code or a refresh token (RFC 6749 §5.1).

use axum::Json;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use onggi_formats::reason::Message;
use onggi_observability::access;
use onggi_services::Secret;
use onggi_services::accounts::factors::SecondStep;
use onggi_services::accounts::{ACCESS_TOKEN_LIFETIME, AccountError, RedeemCode, SignIn, Tokens};
use onggi_web_middleware::auth::account_id;
use onggi_web_middleware::auth::{AuthError, PeerAddress};
use serde::Serialize;
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::Accounts;
use crate::request_body::Form;

/// Omit the fields that are for other grant types.
#[derive(ToSchema)]
#[expect(dead_code, reason = "`Form` reads it field by field, as RFC 6749 §3.1 says")]
struct TokenForm {
    /// `password`, `authorization_code` or `refresh_token`.
    grant_type: String,
    /// For `password`.
    username: Option<String>,
    /// For `password`.
    password: Option<String>,
    /// For `password`, after the error `second_factor_required`: a code of the authenticator app, or a recovery code.
    otp: Option<String>,
    /// For `password`: the name of the device, as history shows it. Default: the client's name.
    device: Option<String>,
    client_id: Option<String>,
    /// For `authorization_code`.
    code: Option<String>,
    /// For `authorization_code`: PKCE is required.
    code_verifier: Option<String>,
    /// For `authorization_code`: the same as in the authorization request.
    redirect_uri: Option<String>,
    /// For `refresh_token`.
    refresh_token: Option<String>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = Tokens)]
struct TokenAnswer<'a> {
    access_token: &'a str,
    token_type: &'static str,
    /// In seconds.
    expires_in: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    refresh_token: Option<&'a str>,
    /// Dropbox's clients expect the user's ID in both `account_id` and `uid`.
    account_id: String,
    uid: String,
}

/// Get an access token
///
/// For a password, an authorization code or a refresh token (RFC 6749 §5.1). A refresh token can be used once; the
/// response has the next one.
#[utoipa::path(
    post, path = "/oauth2/token", tag = "sign-in", security(()),
    request_body(content = TokenForm, content_type = "application/x-www-form-urlencoded"),
    responses(
        (status = 200, description = "The tokens.", body = TokenAnswer<'_>),
        (status = "default", description = "The request failed.", body = OauthErrorJson),
    ),
)]
pub async fn token(State(accounts): State<Accounts>, request: Request) -> Result<Response, OauthError> {
    let (head, body) = request.into_parts();
    let address = PeerAddress::from_parts(&head)?.ip();
    let form = Form::read(body).await?;
    let service = &accounts.service;
    let tokens = match form.require("grant_type", "grant_type is missing")? {
        "password" => {
            let client = form.get("client_id")?.unwrap_or("");
            let sign_in = SignIn {
                user: form.require("username", "username is missing")?.to_owned(),
                password: Secret::new(form.require("password", "password is missing")?),
                second_factor: SecondStep { otp: form.get("otp")?.map(Secret::new), ..SecondStep::default() },
                device: form.get("device")?.unwrap_or(client).to_owned(),
                client: client.to_owned(),
                address,
            };
            service.sign_in(sign_in).await?
        }
        "refresh_token" => {
            let token = form.require("refresh_token", "refresh_token is missing")?;
            service.refresh(token, form.get("client_id")?, address).await?
        }
        "authorization_code" => {
            let redeem = RedeemCode {
                code: form.require("code", "code is missing")?,
                verifier: form.require("code_verifier", "code_verifier is missing: PKCE is required")?,
                redirect_uri: form.get("redirect_uri")?,
                client: form.require("client_id", "client_id is missing")?,
            };
            service.redeem_code(redeem, address).await?
        }
        _ => return Err(OauthError::UnsupportedGrantType),
    };
    Ok(token_response(&tokens))
}

fn token_response(tokens: &Tokens) -> Response {
    let body = TokenAnswer {
        access_token: tokens.access.expose(),
        token_type: "bearer",
        expires_in: ACCESS_TOKEN_LIFETIME.as_secs(),
        refresh_token: tokens.refresh.as_ref().map(Secret::expose),
        account_id: account_id(tokens.user),
        uid: tokens.user.0.to_string(),
    };
    crate::json(&body)
}

// OAuth errors (RFC 6749 §5.2) for `/oauth2/token` and `/oauth2/revoke`.

#[derive(Debug)]
pub enum OauthError {
    UnsupportedGrantType,
    Account(AuthError),
}

/// An error as in RFC 6749 §5.2.
#[derive(Serialize, ToSchema)]
pub struct OauthErrorJson {
    error: &'static str,
    error_description: String,
    /// The fields `reason` and `arguments`, as in the other errors.
    #[serde(flatten)]
    fields: Map<String, Value>,
}

impl<E: Into<AuthError>> From<E> for OauthError {
    fn from(error: E) -> Self {
        Self::Account(error.into())
    }
}

impl OauthError {
    /// Returns the status and the OAuth error code: 400 if the request is wrong, and 429 or 5xx if that could not be
    /// determined.
    fn status_and_code(&self) -> (StatusCode, &'static str) {
        let Self::Account(error) = self else { return (StatusCode::BAD_REQUEST, "unsupported_grant_type") };
        match (&error.0, error.status_and_code().0) {
            (AccountError::Invalid(_), _) => (StatusCode::BAD_REQUEST, "invalid_request"),
            (AccountError::FactorNeeded(_), _) => (StatusCode::BAD_REQUEST, "second_factor_required"),
            (_, status @ (StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE)) => {
                (status, "temporarily_unavailable")
            }
            (_, status) if status.is_server_error() => (status, "server_error"),
            _ => (StatusCode::BAD_REQUEST, "invalid_grant"),
        }
    }

    fn description(&self) -> Message {
        match self {
            Self::UnsupportedGrantType => "grant_type must be password, authorization_code or refresh_token".into(),
            Self::Account(error) => error.message(),
        }
    }
}

impl IntoResponse for OauthError {
    fn into_response(self) -> Response {
        let (status, code) = self.status_and_code();
        access::note_error_code(code);
        let description = self.description();
        let fields = description.fields();
        let body = OauthErrorJson { error: code, error_description: description.text, fields };
        let mut response = crate::private((status, Json(body)).into_response());
        if let Self::Account(error) = &self {
            error.log();
            error.add_common_headers(&mut response);
        }
        response
    }
}

// `POST /oauth2/revoke` (RFC 7009): revokes a token and ends its sign-in.

#[derive(ToSchema)]
#[expect(dead_code, reason = "`Form` reads it field by field, as RFC 6749 §3.1 says")]
struct RevokeForm {
    token: String,
}

/// Revoke a token and end its sign-in
///
/// RFC 7009. Having the token is sufficient.
#[utoipa::path(
    post, path = "/oauth2/revoke", tag = "sign-in", operation_id = "revoke_token", security(()),
    request_body(content = RevokeForm, content_type = "application/x-www-form-urlencoded"),
    responses(
        (status = 200, description = "The token was revoked, or was not valid."),
        (status = "default", description = "The request failed.", body = OauthErrorJson),
    ),
)]
pub async fn revoke(State(accounts): State<Accounts>, request: Request) -> Result<Response, OauthError> {
    let form = Form::read(request.into_body()).await?;
    accounts.service.revoke_token(form.require("token", "token is missing")?).await?;
    Ok(crate::private(StatusCode::OK.into_response()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http::StatusCode;

    use crate::token::OauthError;
    use onggi_services::Error;
    use onggi_services::accounts::AccountError;

    #[test]
    fn errors_map_to_oauth_codes() {
        let answer = |error: AccountError| OauthError::from(error).status_and_code();
        assert_eq!(answer(AccountError::WrongPassword), (StatusCode::BAD_REQUEST, "invalid_grant"));
        assert_eq!(answer(AccountError::Disabled), (StatusCode::BAD_REQUEST, "invalid_grant"));
        assert_eq!(answer(AccountError::Invalid("x".into())), (StatusCode::BAD_REQUEST, "invalid_request"));
        let too_many = AccountError::TooManyAttempts { retry_after: Duration::from_secs(1) };
        assert_eq!(answer(too_many), (StatusCode::TOO_MANY_REQUESTS, "temporarily_unavailable"));
        let gone = AccountError::Service(Error::Vanished);
        assert_eq!(answer(gone), (StatusCode::SERVICE_UNAVAILABLE, "temporarily_unavailable"));
    }
}
