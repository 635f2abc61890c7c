//! Messages about the second factors of users.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::audited;

/// The requirement of a second factor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RequireFactor {
    /// Whether a second factor is required.
    pub required: bool,
}

audited!(RequireFactor { shown: [required] });

/// The second factors of all users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SecondFactors {
    /// Whether a second factor is required of everybody.
    pub required: bool,
    pub users: Vec<UserFactors>,
}

/// The second factors of one user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserFactors {
    /// The name of the user.
    pub name: String,
    /// Whether a second factor is required of this user, regardless of the setting for everybody.
    pub required: bool,
    /// Whether the user has set up an authenticator app.
    pub authenticator: bool,
    /// The number of the user's passkeys.
    pub passkeys: usize,
    /// The number of recovery codes that are left.
    pub recovery_codes: usize,
}
