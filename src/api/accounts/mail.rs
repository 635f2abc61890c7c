//! `/account/mail`: a person's address and preferences, forgotten passwords, and the links in mail.
//!
//! Invariant: tokens are sent in request bodies, so that no log contains them.

use axum::extract::{Request, State};
use axum::response::Response;
use http::HeaderMap;
use http::header::ACCEPT_LANGUAGE;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::mail::{MailKind, MailLanguage};
use onggi_formats::language::Language;
use onggi_services::Secret;
use onggi_services::accounts::Caller;
use onggi_services::mail::{MailAddress, OwnMail};
use onggi_web_middleware::auth::{PeerAddress, Result};
use onggi_web_middleware::headers::Origin;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::authorize::page::language_of;
use crate::{Accounts, AuthenticatedCaller, request_body, second_factor};

#[derive(Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum LanguageOfMail {
    En,
    Ko,
}

/// Only admins get `alarms`.
#[derive(Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum KindOfMail {
    Shares,
    Uploads,
    Mentions,
    Alarms,
}

impl KindOfMail {
    const ALL: [Self; 4] = [Self::Shares, Self::Uploads, Self::Mentions, Self::Alarms];

    fn stored(self) -> MailKind {
        match self {
            Self::Shares => MailKind::Shares,
            Self::Uploads => MailKind::Uploads,
            Self::Mentions => MailKind::Mentions,
            Self::Alarms => MailKind::Alarms,
        }
    }
}

#[derive(Serialize, ToSchema)]
struct MailServer {
    /// Whether this server sends mail.
    available: bool,
}

#[derive(Serialize, ToSchema)]
struct MailSettings {
    /// Whether this server sends mail.
    available: bool,
    /// An international domain is in punycode.
    address: Option<String>,
    /// The address as people write it, with its domain in Unicode.
    display_address: Option<String>,
    /// A new address that waits for its confirmation.
    pending_address: Option<String>,
    display_pending_address: Option<String>,
    /// The address comes from an identity provider or a directory, and cannot be changed here.
    managed: bool,
    /// Whether a change of the address needs the password.
    needs_password: bool,
    /// Until the user chooses one, the language in which the user last opened the web page.
    language: LanguageOfMail,
    /// The kinds that are turned off.
    muted: Vec<KindOfMail>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ChooseMail {
    language: Option<LanguageOfMail>,
    muted: Option<Vec<KindOfMail>>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ChangeMailAddress {
    /// Empty to remove the address.
    address: String,
    password: Option<String>,
    /// As for signing in on the web page.
    otp: Option<String>,
    /// As for signing in on the web page.
    passkey: Option<String>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ForgottenPassword {
    user: String,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct OpenMailLink {
    /// What follows the `#` of the link.
    token: String,
}

#[derive(Serialize, ToSchema)]
struct MailLink {
    kind: MailLinkKind,
    user: String,
    address: String,
    /// The address as people write it, with its domain in Unicode.
    display_address: String,
}

/// What a mailed link is for.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum MailLinkKind {
    Invitation,
    Password,
    Address,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct UseMailLink {
    token: String,
    /// The new password, unless the link confirms an address.
    password: Option<String>,
}

async fn settings(accounts: &Accounts, caller: &Caller) -> Result<Response> {
    let OwnMail { recipient, pending } = accounts.mail.own_mail(caller).await?;
    let contact = recipient.contact;
    Ok(crate::json(&MailSettings {
        available: accounts.mail.has_server(),
        muted: KindOfMail::ALL.into_iter().filter(|kind| contact.muted.contains(&kind.stored())).collect(),
        display_address: contact.address.as_deref().map(MailAddress::for_display),
        address: contact.address,
        display_pending_address: pending.as_deref().map(MailAddress::for_display),
        pending_address: pending,
        managed: contact.is_managed,
        needs_password: recipient.is_local,
        language: match contact.language {
            MailLanguage::English => LanguageOfMail::En,
            MailLanguage::Korean => LanguageOfMail::Ko,
        },
    }))
}

/// Returns the language of the web page in this browser, or `None` for programs, which send no `Accept-Language`.
pub fn language_of_page(headers: &HeaderMap) -> Option<MailLanguage> {
    headers.contains_key(ACCEPT_LANGUAGE).then(|| match language_of(headers) {
        Language::English => MailLanguage::English,
        Language::Korean => MailLanguage::Korean,
    })
}

/// Sets the user's mail language to that of the web page. A failure must not keep the user from the page, whose next
/// load tries again.
pub async fn sync_mail_language(accounts: &Accounts, user: UserId, language: Option<MailLanguage>) {
    let Some(language) = language else { return };
    if let Err(error) = accounts.mail.sync_language(user, language).await {
        tracing::debug!(%error, "cannot store the language of a user's mail");
    }
}

/// Find out whether the server sends mail
#[utoipa::path(
    get, path = "/account/mail/server", tag = "mail", operation_id = "show_mail_server", security(()),
    responses((status = 200, description = "Whether it does.", body = MailServer)),
)]
pub async fn server(State(accounts): State<Accounts>) -> Response {
    crate::json(&MailServer { available: accounts.mail.has_server() })
}

/// Get the mail address and the choices
#[utoipa::path(
    get, path = "/account/mail", tag = "mail", operation_id = "show_mail", security(("token" = []), ("console" = [])),
    responses((status = 200, description = "The settings.", body = MailSettings)),
)]
pub async fn show(
    State(accounts): State<Accounts>,
    AuthenticatedCaller(caller): AuthenticatedCaller,
) -> Result<Response> {
    settings(&accounts, &caller).await
}

/// Choose the language and the kinds of mail
///
/// A field that is left out keeps its value.
#[utoipa::path(
    post, path = "/account/mail", tag = "mail", operation_id = "choose_mail", request_body = ChooseMail,
    security(("token" = []), ("console" = [], "csrf" = [])),
    responses((status = 200, description = "The settings.", body = MailSettings)),
)]
pub async fn choose(
    State(accounts): State<Accounts>,
    AuthenticatedCaller(caller): AuthenticatedCaller,
    request: Request,
) -> Result<Response> {
    let ChooseMail { language, muted } = request_body::json(request).await?;
    let language = language.map(|language| match language {
        LanguageOfMail::En => MailLanguage::English,
        LanguageOfMail::Ko => MailLanguage::Korean,
    });
    let muted: Option<Vec<MailKind>> = muted.map(|kinds| kinds.into_iter().map(KindOfMail::stored).collect());
    accounts.mail.set_preferences(&caller, language, muted).await?;
    settings(&accounts, &caller).await
}

/// Change or remove the mail address
///
/// A new address gets a link, and counts once that is used.
#[utoipa::path(
    post, path = "/account/mail/address", tag = "mail", operation_id = "change_mail_address",
    request_body = ChangeMailAddress, security(("token" = []), ("console" = [], "csrf" = [])),
    responses((status = 200, description = "The settings.", body = MailSettings)),
)]
pub async fn change_address(
    State(accounts): State<Accounts>,
    AuthenticatedCaller(caller): AuthenticatedCaller,
    client_address: PeerAddress,
    Origin(origin): Origin,
    request: Request,
) -> Result<Response> {
    let ChangeMailAddress { address, password, otp, passkey } = request_body::json(request).await?;
    let address = if address.is_empty() { None } else { Some(address.as_str()) };
    let password = Secret::new(password.unwrap_or_default());
    let second_factor = second_factor::second_step(origin, otp, passkey);
    accounts.mail.change_own_address(&caller, address, password, second_factor, client_address.ip()).await?;
    settings(&accounts, &caller).await
}

/// Ask for a link that sets a new password
#[utoipa::path(
    post, path = "/account/mail/forgotten", tag = "mail", operation_id = "forget_password",
    request_body = ForgottenPassword, security(()),
    responses((status = 204, description = "The answer is the same whether or not the user exists and is mailed.")),
)]
pub async fn forgotten(
    State(accounts): State<Accounts>,
    client_address: PeerAddress,
    request: Request,
) -> Result<Response> {
    let ForgottenPassword { user } = request_body::json(request).await?;
    accounts.mail.forgot_password(user, client_address.ip())?;
    Ok(crate::no_content())
}

/// Find out what a mailed link is for
#[utoipa::path(
    post, path = "/account/mail/link", tag = "mail", operation_id = "open_mail_link", request_body = OpenMailLink,
    security(()), responses((status = 200, description = "The link, which stays valid.", body = MailLink)),
)]
pub async fn open_link(
    State(accounts): State<Accounts>,
    client_address: PeerAddress,
    request: Request,
) -> Result<Response> {
    let OpenMailLink { token } = request_body::json(request).await?;
    let link = accounts.mail.open_link(&Secret::new(token), client_address.ip()).await?;
    let kind = match link.kind {
        MailKind::Invitation => MailLinkKind::Invitation,
        MailKind::Address => MailLinkKind::Address,
        _ => MailLinkKind::Password,
    };
    let display_address = MailAddress::for_display(&link.address);
    Ok(crate::json(&MailLink { kind, user: link.name, address: link.address, display_address }))
}

/// Set the password or confirm the address with a mailed link
///
/// It signs nobody in. A new password ends all sign-ins and app passwords.
#[utoipa::path(
    post, path = "/account/mail/link/use", tag = "mail", operation_id = "use_mail_link", request_body = UseMailLink,
    security(()), responses((status = 204, description = "The link was used.")),
)]
pub async fn use_link(
    State(accounts): State<Accounts>,
    client_address: PeerAddress,
    request: Request,
) -> Result<Response> {
    let UseMailLink { token, password } = request_body::json(request).await?;
    accounts.mail.use_link(&Secret::new(token), Secret::new(password.unwrap_or_default()), client_address.ip()).await?;
    Ok(crate::no_content())
}
