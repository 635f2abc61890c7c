//! Messages about the LDAP directory.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ldap {
    /// The servers of the directory. The list is empty if no directory is configured.
    pub servers: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CheckLdap {
    /// A user name, as it is typed at sign-in.
    #[serde(default)]
    pub user: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LinkLdap {
    /// The user here.
    pub user: String,
    /// The person's name in the directory, if it differs from the user's name.
    #[serde(default)]
    pub name: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckedLdap {
    pub servers: Vec<LdapServer>,
    /// The person that was found, or `None` if nobody was asked for or found.
    pub person: Option<LdapPerson>,
    /// Why the search for the person failed.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LdapServer {
    pub url: String,
    pub problem: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LdapPerson {
    pub dn: String,
    pub name: String,
    pub mail: Option<String>,
    pub groups: Vec<String>,
    pub teams: Vec<String>,
    pub access: LdapAccess,
    /// The person's Onggi user, which exists from the first sign-in on.
    pub user: Option<String>,
}

/// The access that the directory grants a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LdapAccess {
    User,
    Admin,
    /// The directory account is disabled or expired.
    Locked,
    /// The person is in no allowed group.
    NotAllowed,
}
