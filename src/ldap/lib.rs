//! A client of LDAP and Active Directory (RFC 4511).
//! Owns: connections, searches, and what the attributes of a person mean.
//! Does not own: whom the answers admit (services).
//! Invariant: a search that fails or is cut short is an error, never a shorter answer.

mod absence;
mod connection;
mod dn;
mod entry;
mod filter;
mod hidden_groups;
mod searches;
mod transport;
mod validity;

pub use connection::{Connection, Directory};
pub use entry::Person;
pub use hidden_groups::Memberships;
pub use searches::Group;

pub type Result<T> = std::result::Result<T, Error>;

/// The texts are for operators.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The connection is of no more use.
    #[error("{0}")]
    Unreachable(String),
    /// The server has refused one request, or its answer cannot be used.
    #[error("{0}")]
    Unusable(String),
}
