//! Finds people by their mail addresses, in any letter case and with the domain in Unicode or in punycode
//! (docs/internals/mail.md).
//!
//! Invariants: a user's name wins over another user's address, and an address that waits for its confirmation finds
//! nobody.

use std::time::Instant;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::{self, UserRecord};
use onggi_cluster::metadata::mail;
use onggi_cluster::metadata::view::MetadataView;
use onggi_mail::MailAddress;

use crate::accounts::{AccountService, Result, user_name};

/// Returns whether both texts are the same mail address.
pub fn is_same(one: &str, other: &str) -> bool {
    MailAddress::key(one).is_some_and(|key| Some(key) == MailAddress::key(other))
}

/// Returns the people who have this address. Disabled people count only if no enabled person has it, so that a new
/// account can take over the address of an old one. Reads all users if the text is an address.
pub(crate) fn holders(view: &dyn MetadataView, typed: &str) -> onggi_cluster::Result<Vec<UserRecord>> {
    let Some(key) = MailAddress::key(typed) else { return Ok(Vec::new()) };
    let mut found = Vec::new();
    for user in account::query::users(view)? {
        if mail::query::address(view, user.id)?.is_some_and(|address| address.eq_ignore_ascii_case(&key)) {
            found.push(user);
        }
    }
    if found.iter().any(|user| user.enabled) {
        found.retain(|user| user.enabled);
    }
    Ok(found)
}

/// Returns the person who has this address, unless several have it.
pub(crate) fn only_holder(view: &dyn MetadataView, typed: &str) -> onggi_cluster::Result<Option<UserRecord>> {
    let mut found = holders(view, typed)?;
    Ok(if found.len() == 1 { found.pop() } else { None })
}

/// Returns the person with this name, or else the people with this address.
pub(crate) fn people_called(view: &dyn MetadataView, typed: &str) -> onggi_cluster::Result<Vec<UserRecord>> {
    match user_name::find(view, typed)? {
        Some(user) => Ok(vec![user]),
        None => holders(view, typed),
    }
}

impl AccountService {
    /// Returns whether the text is the user's address. Others may have it too.
    pub(super) async fn has_address(&self, user: UserId, typed: &str) -> Result<bool> {
        let now = Instant::now();
        let address = match self.address_cache.get(&user, now) {
            Some(address) => address,
            None => {
                let address = self.metadata.read_system(move |view| mail::query::address(view, user)).await?;
                self.address_cache.put(now, user, address.clone());
                address
            }
        };
        Ok(address.is_some_and(|address| is_same(&address, typed)))
    }
}
