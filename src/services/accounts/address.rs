//! Finds people by their mail addresses, in any letter case and with the domain in Unicode or in punycode
//! (docs/internals/mail.md).
//!
//! Invariants: a text that is one user's name and another user's address finds both, and an address that waits for its
//! confirmation finds nobody.

use std::time::Instant;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::{self, UserRecord};
use onggi_cluster::metadata::mail;
use onggi_cluster::metadata::view::MetadataView;
use onggi_formats::reason::{Message, Reason};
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

/// The people for whom a typed name or address may stand.
pub(crate) struct Candidates {
    pub named: Option<UserRecord>,
    /// The other people who have the text as their address.
    pub holders: Vec<UserRecord>,
}

impl Candidates {
    pub fn read(view: &dyn MetadataView, typed: &str) -> onggi_cluster::Result<Self> {
        let named = user_name::find(view, typed)?;
        let mut holders = holders(view, typed)?;
        if let Some(named) = &named {
            // A user who has both the name and the address is meant, because the name tells its holders apart.
            if holders.iter().any(|holder| holder.id == named.id) {
                holders.clear();
            }
            holders.retain(|holder| holder.enabled);
        }
        Ok(Self { named, holders })
    }

    /// Returns all candidates, beginning with the one who has the name.
    pub fn all(&self) -> impl Iterator<Item = &UserRecord> {
        self.named.iter().chain(&self.holders)
    }

    /// Returns the person who is meant, if there is any. Fails if that could be more than one person.
    pub fn only(mut self) -> std::result::Result<Option<UserRecord>, Message> {
        if self.holders.is_empty() {
            return Ok(self.named);
        }
        if self.named.is_some_and(|named| named.enabled) {
            return Err(Reason::NameIsAnotherAddress.message(
                "this is the name of one user and the mail address of another: use the address of the first, or the \
                 name of the second",
            ));
        }
        if self.holders.len() > 1 {
            return Err(
                Reason::AmbiguousMailAddress.message("several users have this mail address: use the user's name")
            );
        }
        Ok(self.holders.pop())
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
