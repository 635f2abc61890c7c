//! Records and commands for users' mail addresses, the links that are mailed to them, and the outbox
//! (docs/internals/mail.md). All belong to the system group and need format level 3. The services write and send the
//! mails.
//! Invariant: a user has at most one link and one queued mail of each kind. Only the hash of a token is readable.

pub(crate) mod apply;
mod outbox;
pub mod query;

use bytes::Bytes;

use crate::account::{PasswordHash, TokenHash};
use crate::field::{Field, Record, Variants};
use crate::id::UserId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Field)]
pub enum MailKind {
    #[tag(0)]
    Invitation,
    /// A forgotten password.
    #[tag(1)]
    Password,
    /// The confirmation of a new address.
    #[tag(2)]
    Address,
    #[tag(3)]
    Shares,
    #[tag(4)]
    Uploads,
    #[tag(5)]
    Mentions,
    #[tag(6)]
    Alarms,
    /// The notice that the password was replaced through a link. It cannot be turned off.
    #[tag(7)]
    PasswordSet,
}

impl MailKind {
    /// The kinds whose mail has a secret link.
    pub const LINKS: [Self; 3] = [Self::Invitation, Self::Password, Self::Address];
    /// The kinds that people can turn off.
    pub const NOTICES: [Self; 4] = [Self::Shares, Self::Uploads, Self::Mentions, Self::Alarms];

    pub fn is_link(self) -> bool {
        Self::LINKS.contains(&self)
    }

    /// Returns the number of this kind in stored keys.
    fn number(self) -> u16 {
        Variants::tag(&self).into()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Field)]
pub enum MailLanguage {
    #[default]
    #[tag(0)]
    English,
    #[tag(1)]
    Korean,
}

#[derive(Clone, Debug, Default, PartialEq, Field, Record)]
#[record("contact record")]
pub struct ContactRecord {
    pub address: Option<String>,
    /// The address is from an identity provider or a directory, so the person cannot change it.
    pub is_managed: bool,
    /// The user was created by an invitation, which can be replaced until there is a password.
    pub is_invited: bool,
    pub language: MailLanguage,
    pub muted: Vec<MailKind>,
    /// Whether the user has chosen a language. Until then, `language` follows the web page.
    pub has_chosen_language: bool,
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("mail link record")]
pub struct MailLinkRecord {
    pub token: TokenHash,
    /// The address to which the link is sent.
    pub address: String,
    /// The link is valid while the password record has this `sign_ins` generation. With `None`, it is valid while there
    /// is no password.
    pub sign_ins: Option<u64>,
    pub expires_ms: u64,
}

/// One event that a mail reports.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct MailNote {
    /// Who caused the event, so that one person cannot crowd out the events of others. Empty for the server itself.
    pub by: String,
    pub sealed: Bytes,
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("queued mail record")]
pub struct QueuedMailRecord {
    pub to: UserId,
    pub kind: MailKind,
    /// Changes whenever notes are taken out, so that a late or repeated `SettleMail` does nothing.
    pub number: u64,
    /// The events that the mail reports, oldest first.
    pub notes: Vec<MailNote>,
    /// Events that did not fit, and are only counted.
    pub more: u64,
    /// When the first attempt was due, and when the next one is.
    pub first_due_ms: u64,
    pub due_ms: u64,
    /// How often the mail server has deferred the mail. `problem` is its last reason.
    pub deferrals: u32,
    pub problem: Option<String>,
}

impl QueuedMailRecord {
    /// Returns whether the mail is given up if the server defers it once more.
    pub fn is_at_last_attempt(&self) -> bool {
        self.deferrals >= outbox::DEFERRALS_MAX
    }
}

/// A token bucket for the mail of one kind to one user.
#[derive(Clone, Debug, Default, PartialEq, Field, Record)]
#[record("mail budget record")]
pub struct MailBudgetRecord {
    pub full_at_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Field, Record)]
#[record("mail state record")]
pub struct MailStateRecord {
    pub sent: u64,
    pub refused: u64,
    /// The most recent refused mails, oldest first.
    pub refusals: Vec<RefusedMail>,
    /// Why the mail server accepts no mail at all.
    pub problem: Option<String>,
    /// Host and name of the alarms that were announced as raised.
    pub alarms: Vec<(u64, String)>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct RefusedMail {
    pub to: UserId,
    pub time_ms: u64,
    pub problem: String,
}

/// How full a space was when it refused an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct Fullness {
    pub quota_bytes: u64,
    /// If false, the space had room left, and only the upload was too large.
    pub is_nearly_full: bool,
}

/// Tells users that a space has refused an upload. Does nothing unless `query::is_full_space_news` holds.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct AnnounceFullSpace {
    pub space: UserId,
    pub fullness: Fullness,
    pub to: Vec<UserId>,
    pub note: MailNote,
}

/// The last notice that a space has refused an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field, Record)]
#[record("full space record")]
pub struct FullSpaceRecord {
    pub fullness: Fullness,
    pub noticed_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum MailResult {
    #[tag(0, level = 3)]
    Sent,
    /// The user no longer gets this kind of mail, or its link was revoked.
    #[tag(1, level = 3)]
    Obsolete,
    #[tag(2, level = 3)]
    Deferred(String),
    #[tag(3, level = 3)]
    Refused(String),
    /// Like `Deferred`, but never given up, because an operator can mend the cause.
    #[tag(4, level = 4 as HELD_LEVEL)]
    Held(String),
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct AlarmChange {
    pub host: u64,
    pub name: String,
    pub is_raised: bool,
    /// The sealed notice for the admins. `None` if they have been notified already.
    pub sealed: Option<Bytes>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum MailChange {
    /// Sets the user's address. A different address revokes the user's links.
    #[tag(0)]
    SetMailAddress { user: UserId, address: Option<String>, is_managed: bool },
    /// Sets the user's mail preferences. `None` leaves a preference unchanged.
    #[tag(1)]
    ChooseMail { user: UserId, language: Option<MailLanguage>, muted: Option<Vec<MailKind>> },
    /// Creates the user, or replaces an invitation that was not accepted. Without `sealed`, nothing is mailed.
    #[tag(2)]
    InviteUser {
        name: String,
        admin: bool,
        quota_bytes: Option<u64>,
        address: String,
        language: MailLanguage,
        token: TokenHash,
        sealed: Option<Bytes>,
    },
    /// Creates and mails a link for a forgotten password or a new address. Refused unless the password record has
    /// `sign_ins`.
    #[tag(3)]
    SendMailLink {
        user: UserId,
        kind: MailKind,
        address: String,
        sign_ins: Option<u64>,
        token: TokenHash,
        sealed: Bytes,
    },
    /// Sets the password or the address, and invalidates the link.
    #[tag(4)]
    UseMailLink { user: UserId, token: TokenHash, password: Option<PasswordHash> },
    /// Queues a notice. Does nothing if the user does not get this kind of mail.
    #[tag(5)]
    QueueNote { to: UserId, kind: MailKind, note: MailNote },
    /// Records the result of an attempt to send a mail that had this many `notes` and `more`. Events that were added
    /// meanwhile stay queued.
    #[tag(6)]
    SettleMail { to: UserId, kind: MailKind, number: u64, notes: u32, more: u64, result: MailResult },
    #[tag(7)]
    ReportMailProblem { problem: String },
    /// Notifies all admins of the alarm changes that are not on record yet.
    #[tag(8)]
    AnnounceAlarms { news: Vec<AlarmChange> },
    /// The user has opened the web page in this language. Does nothing once the user has chosen one.
    #[tag(9)]
    FollowLanguage { user: UserId, language: MailLanguage },
}

#[cfg(test)]
mod mail_test;
