//! Owners: the representation of users in documents and headers.

use http::{HeaderMap, HeaderValue};
use onggi_cluster::id::UserId;

use crate::error::{ErrorCode, Result};
use crate::xml::Owner;
use onggi_services::Principal;

pub use onggi_services::account_id;

/// Returns the principal as the `Owner` element of documents. The owner of a bucket also owns all objects in it.
pub fn from_principal(principal: &Principal) -> Owner {
    Owner { id: canonical_id(principal.user), display_name: principal.name.clone() }
}

/// Returns 64 hex digits, like the canonical user IDs of Amazon.
pub fn canonical_id(user: UserId) -> String {
    format!("{:064x}", user.0)
}

/// Parses the result of `canonical_id`.
pub fn parse_canonical_id(id: &str) -> Option<UserId> {
    let number = id.strip_prefix(&"0".repeat(48)).filter(|digits| digits.len() == 16)?;
    let user = UserId(u64::from_str_radix(number, 16).ok()?);
    (canonical_id(user) == id).then_some(user)
}

/// Checks the owner that the client expects. The principal is always the owner of the bucket, because all operations
/// run in the owner's name.
pub fn check_expected(headers: &HeaderMap, name: &str, principal: &Principal) -> Result<()> {
    let is_other = |expected: &HeaderValue| {
        expected != canonical_id(principal.user).as_str() && expected != account_id(principal.user).as_str()
    };
    if headers.get(name).is_some_and(is_other) { Err(ErrorCode::AccessDenied.into()) } else { Ok(()) }
}
