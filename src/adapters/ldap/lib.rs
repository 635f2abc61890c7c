//! A client for LDAP and Active Directory (RFC 4511). It handles connections and searches, and interprets a person's
//! attributes. The services decide who is admitted.
//!
//! Invariant: a search that fails or is cut short is an error, never a shorter result.

mod absence;
mod connection;
mod dn;
mod entry;
mod filter;
mod hidden_groups;
mod searches;
mod transport;
mod validity;

use onggi_formats::reason::Message;

pub use connection::{Connection, Directory};
pub use dn::portable_key as dn_key;
pub use entry::Person;
pub use hidden_groups::Memberships;
pub use searches::Group;

pub type Result<T> = std::result::Result<T, Error>;

/// An error of the directory. The messages are meant for operators.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The connection failed and cannot be used any more.
    #[error("{0}")]
    Unreachable(Message),
    /// The server has refused one request, or its answer cannot be used.
    #[error("{0}")]
    Unusable(Message),
}

impl From<Error> for Message {
    fn from(error: Error) -> Self {
        let (Error::Unreachable(message) | Error::Unusable(message)) = error;
        message
    }
}
