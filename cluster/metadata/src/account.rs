//! Accounts: a user's password, and the grants that authenticate the user without it (docs/reference/accounts.md).
//! Invariant: nothing stored here gives access by itself, because only hashes are kept.

pub(crate) mod apply;
pub mod departure;
pub mod factor;
pub mod iam;
pub mod person;
pub mod query;
pub mod space;
pub mod team;

use std::fmt;

use bytes::Bytes;

use crate::field::{Field, Record};
use crate::id::{GrantId, UserId};

// ---- records of the system group ----

// The cluster, its users, their access keys, and the owners of bucket names.

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("cluster record")]
pub struct ClusterRecord {
    pub name: String,
    pub created_ms: u64,
    /// The last user number that was assigned.
    pub last_user: u64,
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("user record")]
pub struct UserRecord {
    pub id: UserId,
    pub name: String,
    pub created_ms: u64,
    pub enabled: bool,
    /// May use the admin API.
    pub admin: bool,
    /// Maximum size of all buckets of the user, in bytes. `None` for no limit.
    pub quota_bytes: Option<u64>,
}

#[derive(Clone, PartialEq, Field, Record)]
#[record("access key record")]
pub struct AccessKeyRecord {
    pub access_key: String,
    pub user: UserId,
    pub created_ms: u64,
    pub enabled: bool,
    pub description: String,
    /// The secret, sealed with the cluster's master key (`secret_box`).
    pub sealed_secret: Bytes,
}

/// The admin who made an access key for another user.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("key maker record")]
pub struct KeyMakerRecord {
    pub admin: String,
}

impl std::fmt::Debug for AccessKeyRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AccessKeyRecord")
            .field("access_key", &self.access_key)
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

/// SHA-256 of a token's whole text. A token has 256 random bits, so a slow hash would add nothing.
pub type TokenHash = [u8; 32];

// Passwords, and grants that let users in without them.

/// Stored in the system group, apart from the user's record, which is read for every request and should stay small.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("password record")]
pub struct PasswordRecord {
    pub hash: PasswordHash,
    pub changed_ms: u64,
    /// The generation of sign-ins. Every password change increments it, which revokes the sign-ins of other
    /// generations.
    pub sign_ins: u64,
    /// The generation of app passwords. It is incremented when an operator sets the password.
    pub app_passwords: u64,
}

/// Argon2id with its salt and parameters, as a PHC string.
#[derive(Clone, PartialEq, Field)]
pub struct PasswordHash {
    pub phc: String,
}

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordHash(…)")
    }
}

/// A credential that authenticates its owner without a password, until it expires or is revoked.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("grant record")]
pub struct GrantRecord {
    pub grant: GrantId,
    pub kind: GrantKind,
    /// The label that its owner sees: the name of an app password, or the device of a sign-in.
    pub name: String,
    /// The OAuth client that it was made for; empty for first-party clients.
    pub client: String,
    pub created_ms: u64,
    /// The time of its last use, to within an hour.
    pub used_ms: u64,
    /// `None`: valid until it is revoked.
    pub expires_ms: Option<u64>,
    /// The generation in the password record (`sign_ins` or `app_passwords`) in which the grant is valid.
    pub under: u64,
    /// Hash of the refresh token, the code, the cookie or the app password.
    pub token: TokenHash,
    /// Hash of the part that all refresh tokens of the grant, and the code before them, have in common. A caller who
    /// does not know that part never had a token of this grant.
    pub lineage: TokenHash,
    /// The previous refresh token, accepted for a moment more, because the answer with the new one may have been lost.
    pub replaced: Option<ReplacedToken>,
    /// The access tokens that were issued for it, the oldest first.
    pub access: Vec<AccessToken>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum GrantKind {
    /// A refresh token, and the access tokens issued for it.
    #[tag(0, level = 1)]
    SignIn {
        /// Each use of the refresh token replaces it.
        rotates: bool,
    },
    /// The cookie of a browser.
    #[tag(1, level = 1)]
    Console,
    #[tag(2, level = 1)]
    AppPassword,
    /// Can be exchanged for a sign-in, once.
    #[tag(3, level = 1)]
    Code(CodeTerms),
    /// The cookie of a browser in which an IAM user has signed in with an access key. `client` is the access key, and
    /// `lineage` ties the grant to the key's secret. It never authenticates the account that stores it.
    #[tag(4, level = 4)]
    KeyConsole,
    /// A public key for SFTP. `token` is its SHA-256 fingerprint, and `client` is the name of its algorithm.
    #[tag(5, level = 4)]
    SshKey,
}

/// The challenge that the client must meet with a code (RFC 7636), and the sign-in that it gets.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct CodeTerms {
    /// SHA-256 of the code verifier.
    pub challenge: [u8; 32],
    /// `None`: the code was shown to the user.
    pub redirect_uri: Option<String>,
    /// The client asked for a refresh token.
    pub offline: bool,
    pub rotates: bool,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct ReplacedToken {
    pub token: TokenHash,
    pub until_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct AccessToken {
    pub token: TokenHash,
    pub expires_ms: u64,
}

/// Sets a user's password and revokes all of the user's sign-ins.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct SetPassword {
    pub user: UserId,
    pub hash: PasswordHash,
    /// Ends the user's app passwords, too.
    pub ends_app_passwords: bool,
    /// If set, the change is refused unless the password record still has this `sign_ins` generation, against which the
    /// old password was checked.
    pub expected: Option<u64>,
}

/// Exchanges a refresh token or a code for an access token. If the presented token has already been replaced, two
/// parties have used it, and the grant is revoked.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct RenewGrant {
    pub grant: GrantId,
    pub presented: TokenHash,
    /// The lineage of the presented token. If it differs from the grant's, the token was forged, and the grant is not
    /// revoked.
    pub lineage: TokenHash,
    /// The new refresh token; `None`: the presented one stays valid.
    pub token: Option<TokenHash>,
    pub access: AccessToken,
    pub expires_ms: u64,
}

/// Records that a grant was used. `None` leaves a value as it is.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct TouchGrant {
    pub grant: GrantId,
    pub expires_ms: Option<u64>,
    /// The grant's new generation, so that the grant with which its owner changed the password stays valid.
    pub under: Option<u64>,
}

#[cfg(test)]
pub(crate) mod account_test;
