//! Secret links for invitations, forgotten passwords and new addresses. A link's token is the base64url of 32 random
//! bytes and the user's name. `apply` decides how long a link is valid.
//!
//! Invariants: a link signs nobody in. A request for a forgotten password reveals nothing about the user.

use std::net::IpAddr;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::{self, TokenHash};
use onggi_cluster::metadata::mail::query::{self, Recipient};
use onggi_cluster::metadata::mail::{MailChange, MailKind, MailLanguage, MailNote};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_formats::reason::Reason;
use onggi_mail::MailAddress;
use onggi_mail::compose::{LINK_PAGE, Note};
use onggi_observability::access;
use onggi_tasks::spawn;
use sha2::{Digest, Sha256};

use crate::accounts::address::Candidates;
use crate::accounts::factors::SecondStep;
use crate::accounts::identity::NewUser;
use crate::accounts::{AccountError, Caller, Result, check_password, user_name};
use crate::mail::{MailService, commit};
use crate::{Error, Secret, fresh};

const RANDOM_BYTES: usize = 32;
/// The most accounts with one address that get a link for a forgotten password at once.
const ACCOUNTS_PER_ADDRESS_MAX: usize = 5;

pub struct Invitation {
    pub user: NewUser,
    pub address: MailAddress,
    pub language: MailLanguage,
}

pub struct OpenedMailLink {
    pub kind: MailKind,
    pub name: String,
    pub address: String,
    user: UserId,
}

/// Returns a link without the origin, and the hash of its token.
fn new_link(name: &str) -> (String, TokenHash) {
    let mut random = [0; RANDOM_BYTES];
    fresh::fill(&mut random);
    let token = URL_SAFE_NO_PAD.encode([&random[..], name.as_bytes()].concat());
    (format!("{LINK_PAGE}{token}"), hash(&token))
}

fn hash(token: &str) -> TokenHash {
    Sha256::digest(token).into()
}

fn name_in(token: &str) -> Option<String> {
    String::from_utf8(URL_SAFE_NO_PAD.decode(token).ok()?.get(RANDOM_BYTES..)?.to_vec()).ok()
}

fn link_ended() -> AccountError {
    AccountError::Invalid(
        Reason::MailLinkExpired.message("the link has expired, or was used or replaced: ask for a new one"),
    )
}

fn mail_disabled() -> AccountError {
    AccountError::Invalid(Reason::MailDisabled.message("this server sends no mail"))
}

fn map_refusal(error: Error) -> AccountError {
    match error {
        Error::Refused(Refusal::NoSuchMailLink) => link_ended(),
        Error::Refused(Refusal::TooManyMails { wait_ms }) => {
            AccountError::TooManyAttempts { retry_after: Duration::from_millis(wait_ms) }
        }
        error => AccountError::Service(error),
    }
}

impl MailService {
    /// Invites a user. Returns the user's name and, if there is no mail server, the link to pass on. That link is only
    /// a path if `mail.web_origin` is not set either.
    pub async fn invite(&self, invitation: Invitation) -> crate::Result<(String, Option<Secret>)> {
        let Invitation { user: NewUser { name, admin, quota_bytes }, address, language } = invitation;
        let typed = name.clone();
        let existing = self.metadata.read_system(move |view| {
            let is_taken = user_name::is_taken_otherwise(view, &typed)?;
            Ok((user_name::find(view, &typed)?, is_taken))
        });
        let name = match existing.await? {
            (Some(existing), _) => existing.name,
            (None, true) => return Err(Error::Refused(Refusal::UserExists)),
            (None, false) => name,
        };
        let (link, token) = new_link(&name);
        let link_to_pass_on = (!self.has_server()).then(|| Secret::new(format!("{}{link}", self.options.origin)));
        let sealed = self.has_server().then(|| self.seal(&Note::Invitation { link })).transpose()?;
        let address = address.text();
        let change =
            MailChange::InviteUser { name: name.clone(), admin, quota_bytes, address, language, token, sealed };
        commit(&self.metadata, change).await?;
        Ok((name, link_to_pass_on))
    }

    /// Mails a link for setting a new password. It returns before looking up the user, so that neither the response nor
    /// its timing reveals whether the user exists.
    pub fn forgot_password(&self, name: String, client_address: IpAddr) -> Result<()> {
        if !self.has_server() {
            return Err(mail_disabled());
        }
        self.accounts.count_unauthenticated(client_address)?;
        let permit = self.password_reset_permits.clone().try_acquire_owned().map_err(|_| AccountError::Busy)?;
        let service = self.clone();
        spawn(async move {
            if let Err(error) = service.mail_password_links(name, client_address).await {
                tracing::warn!(%error, "cannot store the mail for a forgotten password");
            }
            drop(permit);
        });
        Ok(())
    }

    /// Mails a link for each account that has this name or address. Each link goes to the address of its own account.
    async fn mail_password_links(&self, typed: String, client_address: IpAddr) -> crate::Result<()> {
        let found = self.metadata.read_system(move |view| {
            let mut recipients: Vec<Recipient> = Vec::new();
            for user in Candidates::read(view, &typed)?.all() {
                recipients.extend(query::recipient(view, user.id)?.filter(|to| to.may_have_link(MailKind::Password)));
            }
            recipients.truncate(ACCOUNTS_PER_ADDRESS_MAX);
            Ok(recipients)
        });
        for to in found.await? {
            let Some(address) = to.contact.address.clone() else { continue };
            match self.mail_link(&to, MailKind::Password, address).await {
                Ok(()) => audit(&to.user.name, client_address, "ask for a link to set the password"),
                Err(Error::Refused(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn mail_link(&self, to: &Recipient, kind: MailKind, address: String) -> crate::Result<()> {
        let (link, token) = new_link(&to.user.name);
        let note = if kind == MailKind::Address { Note::Address { link } } else { Note::Password { link } };
        let user = to.user.id;
        let sign_ins = to.sign_ins;
        let sealed = self.seal(&note)?;
        commit(&self.metadata, MailChange::SendMailLink { user, kind, address, sign_ins, token, sealed }).await
    }

    /// Mails a confirmation link to the new address, or removes the current address. If the address can be used to
    /// reset the password, this needs the password and the second factor, if any. Otherwise a stolen session would be
    /// enough to take over the account.
    pub async fn change_own_address(
        &self,
        caller: &Caller,
        address: Option<&str>,
        password: Secret,
        second_factor: SecondStep,
        client_address: IpAddr,
    ) -> Result<()> {
        let own = self.own_mail(caller).await?.recipient;
        let address = address.map(MailAddress::parse).transpose().map_err(AccountError::Invalid)?;
        if own.contact.is_managed {
            return Err(AccountError::Denied(
                Reason::MailAddressManaged.message("your address comes from the identity provider or the directory"),
            ));
        }
        if address.is_some() && !self.has_server() {
            return Err(mail_disabled());
        }
        if own.is_local {
            self.accounts.check_own_password(caller, password, second_factor, client_address).await?;
        }
        let Some(address) = address else {
            self.set_address(own.user.id, None).await?;
            audit(&own.user.name, client_address, "remove the mail address");
            return Ok(());
        };
        access::add_detail("address", address.text());
        self.mail_link(&own, MailKind::Address, address.text()).await.map_err(map_refusal)
    }

    /// Validates a link without using it up, because mail scanners open links too.
    pub async fn open_link(&self, token: &Secret, client_address: IpAddr) -> Result<OpenedMailLink> {
        let name = name_in(token.expose()).unwrap_or_default();
        let token = hash(token.expose());
        let now = self.metadata.latest_time();
        let opened = self.metadata.read_system(move |view| {
            let Some(user) = account::query::user_by_name(view, &name)? else { return Ok(None) };
            let Some(recipient) = query::recipient(view, user.id)? else { return Ok(None) };
            let Some((kind, link)) = query::usable_link(view, &recipient, &token, now)? else { return Ok(None) };
            Ok(Some(OpenedMailLink { kind, name: user.name, address: link.address, user: user.id }))
        });
        match opened.await? {
            Some(opened) => Ok(opened),
            None => self.accounts.count_unauthenticated(client_address).and(Err(link_ended())),
        }
    }

    /// Uses a link to set the password or to confirm the address. `password` is not needed for an address.
    pub async fn use_link(&self, token: &Secret, password: Secret, client_address: IpAddr) -> Result<()> {
        let OpenedMailLink { kind, name, user, address } = self.open_link(token, client_address).await?;
        access::add_detail("address", address);
        let (password, action) = match kind {
            MailKind::Address => (None, "confirm the mail address"),
            _ => {
                check_password(&name, &password)?;
                (Some(self.accounts.hash_password(password).await?), "set the password by a link")
            }
        };
        let used =
            commit(&self.metadata, MailChange::UseMailLink { user, token: hash(token.expose()), password }).await;
        self.accounts.clear_caller_cache();
        used.map_err(map_refusal)?;
        audit(&name, client_address, action);
        if kind == MailKind::Password
            && let Err(error) = self.notify_of_new_password(user).await
        {
            tracing::warn!(%error, "cannot store the mail about a new password");
        }
        Ok(())
    }

    async fn notify_of_new_password(&self, to: UserId) -> crate::Result<()> {
        let note = MailNote { by: String::new(), sealed: self.seal(&Note::PasswordSet)? };
        commit(&self.metadata, MailChange::QueueNote { to, kind: MailKind::PasswordSet, note }).await
    }
}

fn audit(user: &str, address: IpAddr, action: &'static str) {
    tracing::info!(target: "onggi::audit", %user, %address, action, "account changed");
}
