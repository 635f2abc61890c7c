//! The ids of accounts and IAM identities, in the forms that clients of AWS expect.

use onggi_metadata::id::UserId;

use crate::key_pair::{UPPER, random_text};

/// Returns an account number of 12 digits, like those of Amazon. Every user is an account.
pub fn account_id(user: UserId) -> String {
    format!("{:012}", user.0)
}

pub fn parse_account_id(text: &str) -> Option<UserId> {
    let is_number = text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit());
    if is_number { text.parse().ok().map(UserId) } else { None }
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

/// Returns a random id for an IAM identity, in the form that AWS uses.
pub fn iam_id(prefix: &str) -> String {
    format!("{prefix}{}", random_text(UPPER, 17))
}
