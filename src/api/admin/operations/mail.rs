//! Mail: the outbox, test mails, invitations and the addresses of users.

use axum::Json;
use axum::extract::{Path, State};
use bytes::Bytes;
use onggi_cluster::metadata::mail::{MailLanguage, RefusedMail};
use onggi_cluster::metadata::names::check_user_name;
use onggi_formats::reason::Reason;
use onggi_services::accounts::identity::NewUser;
use onggi_services::mail::{Invitation, MailAddress, diagnose};
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::mail::{Addressee, Invite, Invited, MailRecipient, MailRefusal, MailStatus};
use crate::operations::{Subject, wire};

pub fn subject() -> Subject {
    Subject {
        name: "Mail",
        description: "Onggi sends invitations and notices through a mail server.",
        routes: vec![routes!(status), routes!(send_test), routes!(invite), routes!(address, set_address)],
    }
}

/// Get the state of outgoing mail
#[utoipa::path(get, path = "/mail", operation_id = "get_mail_status", responses((status = 200, body = MailStatus)))]
pub async fn status(State(api): State<AdminApi>) -> Result<Json<MailStatus>> {
    let status = api.services.mail.status().await?;
    let to_message = |refusal: RefusedMail| MailRefusal {
        time_ms: refusal.time_ms,
        problem_detail: Some(diagnose(&refusal.problem)),
        problem: refusal.problem,
    };
    Ok(Json(MailStatus {
        server: status.server,
        waiting: status.waiting,
        late_seconds: status.late_seconds,
        problem_detail: status.problem.as_deref().map(diagnose),
        problem: status.problem,
        sent: status.state.sent,
        refused: status.state.refused,
        refusals: status.state.refusals.into_iter().rev().map(to_message).collect(),
    }))
}

/// Send a test mail
#[utoipa::path(
    post, path = "/mail/test", operation_id = "send_test_mail", request_body = Addressee,
    responses((status = 200, body = MailRecipient)),
)]
pub async fn send_test(State(api): State<AdminApi>, body: Bytes) -> Result<Json<MailRecipient>> {
    let Addressee { address } = wire::parse(&body)?;
    let address = parse(&address.unwrap_or_default())?;
    let sent = api.services.mail.send_test(&address).await;
    sent.map_err(|cause| {
        AdminError::conflict(&format!("the mail was not sent: {cause}")).because(Reason::MailNotSent { cause })
    })?;
    Ok(Json(recipient(Some(address.text()))))
}

/// Invite a new user
#[utoipa::path(
    post, path = "/mail/invitations", operation_id = "invite_user", request_body = Invite,
    responses((status = 200, body = Invited)),
)]
pub async fn invite(State(api): State<AdminApi>, body: Bytes) -> Result<Json<Invited>> {
    let Invite { address, name, admin, quota_bytes, language } = wire::parse(&body)?;
    let address = parse(&address)?;
    let name = name.map_or_else(|| MailAddress::for_display(&address.text()), |name| name.trim().to_owned());
    check_user_name(&name)?;
    let language = match language.as_deref() {
        None | Some("en") => MailLanguage::English,
        Some("ko") => MailLanguage::Korean,
        Some(_) => {
            return Err(AdminError::invalid("`language` must be `en` or `ko`".into()).because(Reason::UnknownLanguage));
        }
    };
    let invitation = Invitation { user: NewUser { name, admin, quota_bytes }, address, language };
    let (name, link) = api.services.mail.invite(invitation).await?;
    Ok(Json(Invited { name, link: link.map(|link| link.expose().to_owned()) }))
}

/// Get a user's mail address
#[utoipa::path(
    get, path = "/users/{name}/mail", operation_id = "get_mail_address",
    params(("name" = String, Path, description = "The name of the user.")),
    responses((status = 200, body = MailRecipient)),
)]
pub async fn address(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<Json<MailRecipient>> {
    let user = api.services.identity.user_by_name(&name).await?.id;
    Ok(Json(recipient(api.services.mail.address_of(user).await?)))
}

/// Set or remove a user's mail address
#[utoipa::path(
    post, path = "/users/{name}/mail", operation_id = "set_mail_address", request_body = Addressee,
    params(("name" = String, Path, description = "The name of the user.")),
    responses((status = 200, body = MailRecipient)),
)]
pub async fn set_address(
    State(api): State<AdminApi>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<MailRecipient>> {
    let Addressee { address } = wire::parse(&body)?;
    let address = address.as_deref().map(parse).transpose()?;
    let user = api.services.identity.user_by_name(&name).await?.id;
    let text = address.as_ref().map(MailAddress::text);
    api.services.mail.set_address(user, address).await?;
    Ok(Json(recipient(text)))
}

fn recipient(address: Option<String>) -> MailRecipient {
    MailRecipient { display_address: address.as_deref().map(MailAddress::for_display), address }
}

fn parse(text: &str) -> Result<MailAddress> {
    Ok(MailAddress::parse(text)?)
}
