//! Messages about the LDAP directory.

use onggi_formats::reason::Message;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::audited;

/// The configuration of the LDAP directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Ldap {
    /// The URLs of the directory's servers. The list is empty if no directory is configured.
    pub servers: Vec<String>,
}

/// A request to test the directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CheckLdap {
    /// The name of a person to look up, as it is typed at sign-in.
    #[serde(default)]
    pub user: Option<String>,
}

audited!(CheckLdap { shown: [user] });

/// A request to link a user to a person in the directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LinkLdap {
    /// The name of the Onggi user.
    pub user: String,
    /// The person's name in the directory, if it differs from the user's name.
    #[serde(default)]
    pub name: Option<String>,
}

audited!(LinkLdap { shown: [user, name] });

/// The result of testing the directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CheckedLdap {
    pub servers: Vec<LdapServer>,
    /// The person who was found, or null if nobody was asked for or found.
    #[schema(required)]
    pub person: Option<LdapPerson>,
    /// Why the search for the person failed, or null.
    #[schema(required)]
    pub problem: Option<String>,
    /// The `problem` with its reason, by which clients translate it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem_detail: Option<Message>,
}

/// One server of the directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LdapServer {
    pub url: String,
    /// Why the server cannot be used, or null if it works.
    #[schema(required)]
    pub problem: Option<String>,
    /// The `problem` with its reason, by which clients translate it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem_detail: Option<Message>,
}

/// A person in the directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LdapPerson {
    /// The distinguished name of the person's entry.
    pub dn: String,
    pub name: String,
    /// The person's mail address.
    #[schema(required)]
    pub mail: Option<String>,
    /// The person's groups in the directory.
    pub groups: Vec<String>,
    /// The teams that follow from these groups.
    pub teams: Vec<String>,
    pub access: LdapAccess,
    /// The name of the person's Onggi user, or null before the first sign-in.
    #[schema(required)]
    pub user: Option<String>,
}

/// The access that the directory grants a person. `locked` means that the directory account is disabled or expired, and
/// `not_allowed` means that the person is in no allowed group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LdapAccess {
    User,
    Admin,
    /// The directory account is disabled or expired.
    Locked,
    /// The person is in no allowed group.
    NotAllowed,
}
