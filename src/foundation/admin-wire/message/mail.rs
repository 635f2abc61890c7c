//! Messages about mail: the outbox, invitations and addresses.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MailStatus {
    /// The mail server. Null: the responding machine has none configured.
    pub server: Option<String>,
    pub waiting: u64,
    /// How long ago the oldest mail should have been sent.
    pub late_seconds: u64,
    /// Why mail is waiting.
    pub problem: Option<String>,
    pub sent: u64,
    pub refused: u64,
    /// The latest refusals, newest first.
    pub refusals: Vec<MailRefusal>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MailRefusal {
    pub time_ms: u64,
    /// The recipient's address, and the mail server's response.
    pub problem: String,
}

/// The mail address of a user, or the recipient of a test mail. Null: the user has no address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Addressee {
    pub address: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Invite {
    pub address: String,
    /// The new user's name. By default, it is the address.
    pub name: Option<String>,
    #[serde(default)]
    pub admin: bool,
    pub quota_bytes: Option<u64>,
    /// The language of the mail: `en`, the default, or `ko`.
    pub language: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invited {
    pub name: String,
    /// The invitation link to pass on, if there is no mail server. It is a path on the web port unless
    /// `mail.web_origin` is set.
    pub link: Option<String>,
}
