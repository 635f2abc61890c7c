//! The LDAP directory, as the responding machine reaches it.

use axum::extract::State;
use axum::{Extension, Json};
use bytes::Bytes;
use onggi_formats::reason::{Message, Reason};
use onggi_services::Principal;
use onggi_services::accounts::ldap::{LdapService, Profile, Verdict};
use onggi_web_middleware::routes;

use crate::error::{AdminError, Result};
use crate::message::ldap::{CheckLdap, CheckedLdap, Ldap, LdapAccess, LdapPerson, LdapServer, LinkLdap};
use crate::operations::{Subject, wire};
use crate::router::AdminApi;

pub fn subject() -> Subject {
    Subject {
        name: "LDAP",
        description: "These routes use the LDAP directory as the responding machine reaches it.",
        routes: vec![routes!(show), routes!(check), routes!(link)],
    }
}

/// List the servers of the directory
#[utoipa::path(get, path = "/ldap", operation_id = "get_ldap", responses((status = 200, body = Ldap)))]
pub async fn show(State(api): State<AdminApi>) -> Json<Ldap> {
    Json(Ldap { servers: api.services.ldap.as_ref().map(urls).unwrap_or_default() })
}

/// Test the directory, and look up a person
#[utoipa::path(
    post, path = "/ldap/check", operation_id = "check_ldap", request_body = CheckLdap,
    responses((status = 200, body = CheckedLdap)),
)]
pub async fn check(State(api): State<AdminApi>, body: Bytes) -> Result<Json<CheckedLdap>> {
    let CheckLdap { user } = wire::parse(&body)?;
    let ldap = directory(&api)?;
    let problems = ldap.try_servers().await;
    let server = |(url, problem_detail): (String, Option<Message>)| LdapServer {
        url,
        problem: problem_detail.as_ref().map(Message::to_string),
        problem_detail,
    };
    let servers = urls(ldap).into_iter().zip(problems).map(server).collect();
    let mut checked = CheckedLdap { servers, person: None, problem: None, problem_detail: None };
    if let Some(name) = user {
        match ldap.look_up(&name).await {
            Ok(Some(profile)) => checked.person = Some(person(&api, ldap, profile).await?),
            Ok(None) => {}
            Err(error) => {
                checked.problem = Some(error.to_string());
                checked.problem_detail = Some(error.into());
            }
        }
    }
    Ok(Json(checked))
}

/// Link a user to a person in the directory
#[utoipa::path(
    post, path = "/ldap/link", operation_id = "link_ldap_user", request_body = LinkLdap,
    responses((status = 200, body = LdapPerson)),
)]
pub async fn link(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    body: Bytes,
) -> Result<Json<LdapPerson>> {
    let LinkLdap { user, name } = wire::parse(&body)?;
    let ldap = directory(&api)?;
    let user = api.services.identity.user_by_name(&user).await?;
    let name = name.as_ref().unwrap_or(&user.name);
    let profile = api.services.accounts.link_to_directory(&admin.credential_check, ldap, &user, name).await?;
    Ok(Json(person(&api, ldap, profile).await?))
}

fn directory(api: &AdminApi) -> Result<&LdapService> {
    let missing = || {
        AdminError::conflict("this server has no directory: set `ldap.servers` (docs/ldap.md)")
            .because(Reason::NoDirectory)
    };
    api.services.ldap.as_ref().ok_or_else(missing)
}

fn urls(ldap: &LdapService) -> Vec<String> {
    ldap.config().servers.iter().map(|url| url.0.clone()).collect()
}

async fn person(api: &AdminApi, ldap: &LdapService, profile: Profile) -> Result<LdapPerson> {
    let user = match ldap.user_of(&profile).await? {
        Some(user) => Some(api.services.identity.user(user).await?.name),
        None => None,
    };
    let access = match profile.verdict {
        Verdict::Admitted { admin: Some(true) } => LdapAccess::Admin,
        Verdict::Admitted { .. } => LdapAccess::User,
        Verdict::Locked => LdapAccess::Locked,
        Verdict::NotAllowed => LdapAccess::NotAllowed,
    };
    let Profile { person, groups, teams, .. } = profile;
    let mail = person.mail_addresses.into_iter().next();
    Ok(LdapPerson { dn: person.dn, name: person.name, mail, groups, teams, access, user })
}
