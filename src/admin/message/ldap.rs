//! Messages about the LDAP directory.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ldap {
    /// Empty if there is no directory.
    pub servers: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CheckLdap {
    /// A name as it is typed to sign in.
    #[serde(default)]
    pub user: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LinkLdap {
    /// The user here.
    pub user: String,
    /// The person's name in the directory, if it is not the user's.
    #[serde(default)]
    pub name: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckedLdap {
    pub servers: Vec<LdapServer>,
    /// `None` if nobody was asked for or found.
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
    /// Their user here, from the first sign-in on.
    pub user: Option<String>,
}

/// What the directory gives a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LdapAccess {
    User,
    Admin,
    /// Disabled or expired.
    Locked,
    /// In no allowed group.
    NotAllowed,
}
