//! Messages about mail: the outbox, invitations and addresses.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MailStatus {
    /// Null: the node that answers has none.
    pub server: Option<String>,
    pub waiting: u64,
    /// How long ago the oldest mail should have been sent.
    pub late_seconds: u64,
    /// Why mail waits.
    pub problem: Option<String>,
    pub sent: u64,
    pub refused: u64,
    /// The latest ones, newest first.
    pub refusals: Vec<MailRefusal>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MailRefusal {
    pub time_ms: u64,
    /// The address, and what the server said.
    pub problem: String,
}

/// Of a user, or of a test. Null: a user has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Addressee {
    pub address: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Invite {
    pub address: String,
    /// By default, the address.
    pub name: Option<String>,
    #[serde(default)]
    pub admin: bool,
    pub quota_bytes: Option<u64>,
    /// `en`, the default, or `ko`.
    pub language: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invited {
    pub name: String,
    /// Without a mail server: the link to pass on. It is a path on the web port unless `mail.web_origin` is set.
    pub link: Option<String>,
}
