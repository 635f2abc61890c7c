//! `/account/second_factor`: shows and changes the user's passkeys, authenticator app and recovery codes.

use axum::extract::{Request, State};
use axum::response::Response;
use http::header::{ORIGIN, USER_AGENT};
use onggi_formats::http::timestamp::iso_8601;
use onggi_services::Secret;
use onggi_services::accounts::factors::{FactorAction, FactorRequest, PasswordSource, SecondStep};
use onggi_services::accounts::{AccountError, SignIn};
use onggi_web_middleware::auth::{PeerAddress, Result};
use onggi_web_middleware::headers::{Origin, text};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Accounts, AuthenticatedCaller, console_session, request_body};

#[derive(Serialize, ToSchema)]
struct SecondFactors {
    /// Whether an admin demands a second factor.
    required: bool,
    authenticator: bool,
    passkeys: Vec<Passkey>,
    /// The number of recovery codes that are left.
    recovery_codes: u64,
    password: Source,
}

/// Where the password is changed: here, in the LDAP directory, or at the provider of single sign-on.
#[derive(Serialize, ToSchema)]
#[schema(as = PasswordSource)]
#[serde(rename_all = "snake_case")]
enum Source {
    Local,
    Directory,
    Provider,
}

#[derive(Serialize, ToSchema)]
struct Passkey {
    id: String,
    name: String,
    /// The only origin at which the passkey works.
    origin: String,
    #[schema(format = DateTime)]
    created: String,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct BeginFactorChange {
    user: String,
    password: String,
    /// As for signing in on the web page.
    otp: Option<String>,
    /// As for signing in on the web page.
    passkey: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct FactorTicket {
    /// Allows one change within ten minutes.
    ticket: String,
    /// For a new authenticator app, in Base32.
    secret: String,
    /// The secret as the text of a QR code.
    uri: String,
    /// For a new passkey: the JSON text of WebAuthn's creation options. `null` at an IP address.
    passkey_options: Option<String>,
    /// The password is the secret of an access key, so the change must have `new_password`.
    needs_new_password: bool,
}

#[derive(Deserialize, ToSchema)]
#[schema(as = FactorAction)]
#[serde(rename_all = "snake_case")]
enum Action {
    AddAuthenticator,
    RemoveAuthenticator,
    AddPasskey,
    RemovePasskey,
    NewRecoveryCodes,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ChangeFactors {
    ticket: String,
    action: Action,
    /// For `add_authenticator`: a code of the new app.
    otp: Option<String>,
    /// For `add_passkey`: the JSON text of the new credential.
    passkey: Option<String>,
    /// For `add_passkey`.
    name: Option<String>,
    /// For `remove_passkey`.
    id: Option<String>,
    new_password: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct ChangedFactors {
    /// Returned only once. Empty if the old ones stay valid.
    recovery_codes: Vec<String>,
}

pub fn second_step(origin: String, otp: Option<String>, passkey: Option<String>) -> SecondStep {
    SecondStep { origin, otp: otp.map(Secret::new), passkey }
}

/// List second factors
#[utoipa::path(
    get, path = "/account/second_factor", tag = "factors", operation_id = "list_factors",
    security(("token" = []), ("console" = [])),
    responses((status = 200, description = "The factors, without their secrets.", body = SecondFactors)),
)]
pub async fn list(
    State(accounts): State<Accounts>,
    AuthenticatedCaller(caller): AuthenticatedCaller,
) -> Result<Response> {
    let factors = accounts.service.own_factors(&caller).await?;
    let password = match accounts.service.password_source(caller.principal.user).await? {
        PasswordSource::Local => Source::Local,
        PasswordSource::Directory => Source::Directory,
        PasswordSource::Provider => Source::Provider,
    };
    let passkeys = factors.record.passkeys.iter().map(|stored| Passkey {
        id: hex::encode(&stored.id),
        name: stored.name.clone(),
        origin: stored.origin.clone(),
        created: iso_8601(stored.created_ms),
    });
    Ok(crate::json(&SecondFactors {
        required: factors.is_required(),
        authenticator: factors.record.authenticator.is_some(),
        passkeys: passkeys.collect(),
        recovery_codes: factors.record.recovery_codes.len() as u64,
        password,
    }))
}

/// Get a ticket for a change of second factors
///
/// This takes the password, and a second factor if the user has one. A sign-in is neither needed nor enough.
#[utoipa::path(
    post, path = "/account/second_factor/begin", tag = "factors", operation_id = "begin_factor_change",
    request_body = BeginFactorChange, security(()),
    responses((status = 200, description = "The ticket.", body = FactorTicket)),
)]
pub async fn begin(
    State(accounts): State<Accounts>,
    address: PeerAddress,
    Origin(origin): Origin,
    request: Request,
) -> Result<Response> {
    request_body::refuse_other_sites(request.headers())?;
    let BeginFactorChange { user, password, otp, passkey } = request_body::json(request).await?;
    let password = Secret::new(password);
    let second_factor = second_step(origin, otp, passkey);
    let sign_in =
        SignIn { user, password, second_factor, device: String::new(), client: String::new(), address: address.ip() };
    let issued = accounts.service.begin_factor_change(sign_in).await?;
    Ok(crate::json(&FactorTicket {
        ticket: issued.ticket,
        secret: issued.secret.expose().to_owned(),
        uri: issued.uri.expose().to_owned(),
        passkey_options: issued.passkey_options,
        needs_new_password: issued.needs_new_password,
    }))
}

/// Change second factors
///
/// A user's first factor comes with recovery codes, and ends all sign-ins. App passwords stay valid.
#[utoipa::path(
    post, path = "/account/second_factor/change", tag = "factors", operation_id = "change_factors",
    request_body = ChangeFactors, security(()),
    responses((
        status = 200, description = "The change was made.", body = ChangedFactors,
        headers(("Set-Cookie" = String, description = "For a browser, after a first factor: a new session.")),
    )),
)]
pub async fn change(State(accounts): State<Accounts>, address: PeerAddress, request: Request) -> Result<Response> {
    request_body::refuse_other_sites(request.headers())?;
    // Browsers send `Origin` with every POST.
    let is_browser = request.headers().contains_key(ORIGIN);
    let browser = is_browser.then(|| console_session::browser_name(text(request.headers(), USER_AGENT.as_str())));
    let ChangeFactors { ticket, action, otp, passkey, name, id, new_password } = request_body::json(request).await?;
    let action = match action {
        Action::AddAuthenticator => FactorAction::AddAuthenticator {
            otp: Secret::new(otp.ok_or_else(|| AccountError::Invalid("otp is missing".into()))?),
        },
        Action::RemoveAuthenticator => FactorAction::RemoveAuthenticator,
        Action::AddPasskey => FactorAction::AddPasskey {
            name: name.unwrap_or_default(),
            credential_json: passkey.ok_or_else(|| AccountError::Invalid("passkey is missing".into()))?,
        },
        Action::RemovePasskey => FactorAction::RemovePasskey {
            id: id
                .and_then(|id| hex::decode(id).ok())
                .ok_or_else(|| AccountError::Invalid("id is missing or not valid".into()))?,
        },
        Action::NewRecoveryCodes => FactorAction::NewRecoveryCodes,
    };
    let new_password = new_password.map(Secret::new);
    let factor_request = FactorRequest { ticket, action, new_password, browser, address: address.ip() };
    let changed = accounts.service.change_factors(factor_request).await?;
    let body = crate::json(&ChangedFactors { recovery_codes: changed.recovery_codes });
    Ok(match changed.session {
        Some(session) => crate::with_cookie(body, &session.cookie),
        None => body,
    })
}
