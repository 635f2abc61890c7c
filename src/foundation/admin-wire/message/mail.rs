//! Messages about mail: the outbox, invitations and addresses.

use onggi_formats::reason::Message;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::audited;

/// The state of outgoing mail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MailStatus {
    /// The mail server, or null if the responding machine has none configured.
    #[schema(required)]
    pub server: Option<String>,
    /// The number of mails that wait to be sent.
    pub waiting: u64,
    /// How long ago the oldest mail should have been sent.
    pub late_seconds: u64,
    /// Why mail is waiting, or null.
    #[schema(required)]
    pub problem: Option<String>,
    /// The `problem` with its reason, by which clients translate it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem_detail: Option<Message>,
    /// The number of mails that were sent.
    pub sent: u64,
    /// The number of mails that the mail server refused.
    pub refused: u64,
    /// The latest refusals, newest first.
    pub refusals: Vec<MailRefusal>,
}

/// A mail that the mail server refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MailRefusal {
    pub time_ms: u64,
    /// The recipient's address, and the mail server's response.
    pub problem: String,
    /// The `problem` with its reason, by which clients translate it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem_detail: Option<Message>,
}

/// The mail address to use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Addressee {
    /// The mail address. A test mail requires it. For a user, null removes the address.
    pub address: Option<String>,
}

audited!(Addressee { shown: [address] });

/// The mail address of a user, or the recipient of a test mail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MailRecipient {
    /// The mail address, or null if the user has none. An international domain is in punycode.
    #[schema(required)]
    pub address: Option<String>,
    /// The address as people write it, with its domain in Unicode.
    #[schema(required)]
    pub display_address: Option<String>,
}

/// An invitation for a new user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Invite {
    /// The mail address that receives the invitation.
    pub address: String,
    /// The name of the new user. Default: the mail address.
    pub name: Option<String>,
    /// Whether the user may use the admin API. Default: false.
    #[serde(default)]
    pub admin: bool,
    /// The most bytes that the user may store. Default: no limit.
    pub quota_bytes: Option<u64>,
    /// The language of the mail: `en` or `ko`. Default: `en`.
    pub language: Option<String>,
}

audited!(Invite { shown: [address, name, admin, quota_bytes, language] });

/// The result of an invitation.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Invited {
    /// The name of the new user.
    pub name: String,
    /// The invitation link to pass on, if there is no mail server. It is a path on the web port unless
    /// `mail.web_origin` is set.
    #[schema(required)]
    pub link: Option<String>,
}
