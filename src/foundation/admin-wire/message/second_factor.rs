//! Messages about the second factors of users.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RequireFactor {
    pub required: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecondFactors {
    /// Whether a second factor is required of everybody.
    pub required: bool,
    pub users: Vec<UserFactors>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserFactors {
    pub name: String,
    /// Whether a second factor is required of this user, regardless of the setting for everybody.
    pub required: bool,
    pub authenticator: bool,
    pub passkeys: usize,
    /// The number of recovery codes that are left.
    pub recovery_codes: usize,
}
