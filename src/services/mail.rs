//! The mail service manages people's addresses and preferences, and queues the notices that they get
//! (docs/cookbook/mail.md). `apply` enforces the limits, and `onggi-mail` has the wording and the SMTP client.
//!
//! Invariants: no request waits for the mail server, except an operator's test. Links begin with `mail.web_origin`.

pub mod alarms;
mod links;
mod sender;

use std::sync::Arc;

use bytes::Bytes;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::limits::USER_NAME_CHARACTERS;
use onggi_cluster::metadata::mail::query::{self, Recipient};
use onggi_cluster::metadata::mail::{AnnounceFullSpace, Fullness, MailChange, MailKind, MailLanguage, MailNote};
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::secret_box::SecretBox;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_config::mail::MailConfig;
use onggi_mail::compose::{Note, sanitize_line};
use onggi_mail::smtp::Smtp;
use onggi_types::format::Level;
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tokio::sync::Semaphore;

use crate::accounts::{self, AccountService, Caller, by_mail};
use crate::metadata_access::MetadataAccess;
use crate::{Error, Result};

pub use links::{Invitation, OpenedMailLink};
pub use onggi_mail::MailAddress;
pub use onggi_mail::problem::diagnose;
pub use sender::{MailGauges, MailStatus};

/// The name under which notes are sealed.
const NOTE: &str = "note";

/// Older releases cannot read the note of an offer, and any machine may have to send it.
const OFFERS_LEVEL: Level = Level(4);

const FILE_CHARS_MAX: usize = 255;
const TEXT_CHARS_MAX: usize = 500;
const LINK_BYTES_MAX: usize = 1000;
const NOT_IN_LINKS: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>');

/// The most requests for a forgotten password that a node processes concurrently.
const PASSWORD_RESETS_MAX: usize = 64;

/// The operator's mail settings. By default, there is no mail server.
#[derive(Clone, Default)]
pub struct MailOptions {
    smtp: Option<Arc<Smtp>>,
    /// The value of `mail.web_origin`. It is empty if that is not set, and then there is no mail server.
    origin: String,
}

impl MailOptions {
    pub fn new(config: &MailConfig) -> anyhow::Result<Self> {
        let smtp = Smtp::new(config).map_err(anyhow::Error::msg)?.map(Arc::new);
        Ok(Self { smtp, origin: config.web_origin.as_ref().map(|origin| origin.0.clone()).unwrap_or_default() })
    }
}

/// An event that a person is notified of. Each `link` is a path on the web port, and begins with `/`.
#[derive(Clone, Debug)]
pub enum Notice {
    Share { by: String, file: String },
    Space { by: String, space: String },
    Upload { folder: String, file: String, link: String },
    Mention { by: String, file: String, text: String, link: String },
    Offer { by: String, folder: String },
    FullSpace { space: String, percent: u64, link: String },
}

/// A person's own mail settings.
pub struct OwnMail {
    pub recipient: Recipient,
    /// An address that waits for its confirmation.
    pub pending: Option<String>,
}

/// The service that queues and sends mail. It is cheap to clone.
#[derive(Clone)]
pub struct MailService {
    options: MailOptions,
    metadata: MetadataAccess,
    accounts: AccountService,
    secrets: Arc<SecretBox>,
    password_reset_permits: Arc<Semaphore>,
    gauges: Arc<Mutex<MailGauges>>,
}

impl MailService {
    pub(crate) fn new(
        options: MailOptions,
        metadata: MetadataAccess,
        accounts: AccountService,
        master_key: &MasterKeys,
    ) -> Self {
        let secrets = Arc::new(SecretBox::new(master_key.derived("onggi mail v1")));
        let password_reset_permits = Arc::new(Semaphore::new(PASSWORD_RESETS_MAX));
        Self { options, metadata, accounts, secrets, password_reset_permits, gauges: Arc::default() }
    }

    pub fn has_server(&self) -> bool {
        self.options.smtp.is_some()
    }

    /// Stores the notice for later sending. Does nothing without a server, without an address, or if the person has
    /// turned the kind off.
    pub async fn notify(&self, to: UserId, notice: Notice) -> Result<()> {
        if !self.has_server() || (matches!(notice, Notice::Offer { .. }) && self.metadata.level() < OFFERS_LEVEL) {
            return Ok(());
        }
        let (kind, by, note) = notice.into_note();
        if read_recipient(&self.metadata, to).await?.is_none_or(|to| to.address_for(kind).is_none()) {
            return Ok(());
        }
        let note = MailNote { by: sanitize_line(&by, USER_NAME_CHARACTERS), sealed: self.seal(&note)? };
        commit(&self.metadata, MailChange::QueueNote { to, kind, note }).await
    }

    /// Stores the notice for all these users, unless another request has just done so.
    pub(crate) async fn notify_of_full_space(
        &self,
        space: UserId,
        fullness: Fullness,
        to: Vec<UserId>,
        notice: Notice,
    ) -> Result<()> {
        let (_, by, note) = notice.into_note();
        let note = MailNote { by, sealed: self.seal(&note)? };
        let change = SystemChange::AnnounceFullSpace(AnnounceFullSpace { space, fullness, to, note });
        self.metadata.commit_system(change).await.map(drop)
    }

    pub async fn address_of(&self, user: UserId) -> Result<Option<String>> {
        Ok(read_recipient(&self.metadata, user).await?.and_then(|recipient| recipient.contact.address))
    }

    /// Sets a user's address on behalf of an operator, without a confirmation mail.
    pub async fn set_address(&self, user: UserId, address: Option<MailAddress>) -> Result<()> {
        let address = address.as_ref().map(MailAddress::text);
        commit(&self.metadata, MailChange::SetMailAddress { user, address, is_managed: false }).await
    }

    pub async fn own_mail(&self, caller: &Caller) -> accounts::Result<OwnMail> {
        let user = by_mail::managing_user(caller)?;
        let now = self.metadata.latest_time();
        let own = self.metadata.read_system(move |view| {
            let Some(recipient) = query::recipient(view, user)? else { return Ok(None) };
            let link = query::mail_link(view, &recipient, MailKind::Address)?;
            let pending = link.filter(|link| !now.has_reached(link.expires_ms)).map(|link| link.address);
            Ok(Some(OwnMail { recipient, pending }))
        });
        Ok(own.await?.ok_or(Error::Refused(Refusal::NoSuchUser))?)
    }

    /// Sets the caller's mail language and muted kinds of mail. `None` leaves a preference unchanged.
    pub async fn set_preferences(
        &self,
        caller: &Caller,
        language: Option<MailLanguage>,
        muted: Option<Vec<MailKind>>,
    ) -> accounts::Result<()> {
        let user = by_mail::managing_user(caller)?;
        Ok(commit(&self.metadata, MailChange::ChooseMail { user, language, muted }).await?)
    }

    /// Sets the user's mail language to the language of the web page, unless the user has chosen one. Writes nothing if
    /// the language is unchanged, if there is no mail server, or while some node has an older release.
    pub async fn sync_language(&self, user: UserId, language: MailLanguage) -> Result<()> {
        if !self.has_server() {
            return Ok(());
        }
        let recipient = read_recipient(&self.metadata, user).await?;
        let has_changed =
            recipient.is_some_and(|to| !to.contact.has_chosen_language && to.contact.language != language);
        if !has_changed || self.metadata.require_level(SystemChange::MAIL_LEVEL).await.is_err() {
            return Ok(());
        }
        commit(&self.metadata, MailChange::FollowLanguage { user, language }).await
    }

    fn seal(&self, note: &Note) -> Result<Bytes> {
        let text = serde_json::to_vec(note).map_err(|error| Error::Secret(error.into()))?;
        Ok(self.secrets.seal(NOTE, &text)?)
    }

    fn unseal(&self, sealed: &[u8]) -> Option<Note> {
        serde_json::from_slice(&self.secrets.open(NOTE, sealed).ok()?).ok()
    }
}

/// Stores the address that an identity provider or a directory has for a person, who then cannot change it. Writes
/// nothing if the address is unchanged or invalid, or while some node has an older release.
pub(crate) async fn sync_address(metadata: &MetadataAccess, user: UserId, address: &str) -> Result<()> {
    let Ok(address) = MailAddress::parse(address) else { return Ok(()) };
    let address = Some(address.text());
    let recipient = read_recipient(metadata, user).await?;
    let has_changed =
        recipient.is_some_and(|recipient| !recipient.contact.is_managed || recipient.contact.address != address);
    if !has_changed || metadata.require_level(SystemChange::MAIL_LEVEL).await.is_err() {
        return Ok(());
    }
    commit(metadata, MailChange::SetMailAddress { user, address, is_managed: true }).await
}

/// Like `sync_address`, for all addresses that a directory has. The current address is kept as long as it is among
/// them.
pub(crate) async fn sync_addresses(metadata: &MetadataAccess, user: UserId, addresses: &[String]) -> Result<()> {
    let valid: Vec<String> =
        addresses.iter().filter_map(|address| Some(MailAddress::parse(address).ok()?.text())).collect();
    let Some(first) = valid.first() else { return remove_synced_address(metadata, user).await };
    let current = read_recipient(metadata, user).await?.and_then(|recipient| recipient.contact.address);
    let kept = valid.iter().find(|address| current.as_ref() == Some(*address));
    sync_address(metadata, user, kept.unwrap_or(first)).await
}

/// Removes the address of a person for whom the directory no longer has one. An address that was set in Onggi stays.
async fn remove_synced_address(metadata: &MetadataAccess, user: UserId) -> Result<()> {
    if !read_recipient(metadata, user).await?.is_some_and(|recipient| recipient.contact.is_managed) {
        return Ok(());
    }
    commit(metadata, MailChange::SetMailAddress { user, address: None, is_managed: false }).await
}

async fn read_recipient(metadata: &MetadataAccess, user: UserId) -> Result<Option<Recipient>> {
    metadata.read_system(move |view| query::recipient(view, user)).await
}

async fn commit(metadata: &MetadataAccess, change: MailChange) -> Result<()> {
    metadata.commit_system(SystemChange::ChangeMail(change)).await.map(drop)
}

impl Notice {
    /// Returns the notice's kind, who caused it, and a note that is truncated to fit the outbox.
    fn into_note(self) -> (MailKind, String, Note) {
        let name = |name: &str| sanitize_line(name, FILE_CHARS_MAX);
        match self {
            Self::Share { by, file } => {
                let note = Note::Share { by: name(&by), file: name(&file) };
                (MailKind::Shares, by, note)
            }
            Self::Space { by, space } => (MailKind::Shares, by, Note::Space { name: name(&space) }),
            // Visitors have no names, so all uploads to one folder count together.
            Self::Upload { folder, file, link } => {
                let note = Note::Upload { folder: name(&folder), file: name(&file), link: sanitize_link(&link) };
                (MailKind::Uploads, folder, note)
            }
            Self::Mention { by, file, text, link } => {
                let text = sanitize_line(&text, TEXT_CHARS_MAX);
                let link = sanitize_link(&link);
                let note = Note::Mention { by: name(&by), file: name(&file), text, link };
                (MailKind::Mentions, by, note)
            }
            Self::Offer { by, folder } => {
                let note = Note::Offer { by: name(&by), folder: name(&folder) };
                (MailKind::Shares, by, note)
            }
            Self::FullSpace { space, percent, link } => {
                let note = Note::FullSpace { space: name(&space), percent, link: sanitize_link(&link) };
                (MailKind::Uploads, String::new(), note)
            }
        }
    }
}

/// Returns the link as an encoded path, or `/` if it is too long or lacks its leading slash. Without the slash, a path
/// would extend the host name.
fn sanitize_link(link: &str) -> String {
    let link = utf8_percent_encode(link, NOT_IN_LINKS).to_string();
    if link.starts_with('/') && link.len() <= LINK_BYTES_MAX { link } else { "/".to_owned() }
}

#[cfg(test)]
mod tests {
    use crate::mail::sanitize_link;

    #[test]
    fn a_link_stays_on_this_server() {
        assert_eq!(sanitize_link("/drive/a b%20é?preview=/x"), "/drive/a%20b%20%C3%A9?preview=/x");
        assert_eq!([".other.example/", "@other.example", &"/a".repeat(501)].map(sanitize_link), ["/"; 3]);
    }
}
