//! The types that every other crate may use: ids of stored data, the binary encoding of records, the errors of disks
//! and decoding, and the operator's settings for the layout of data.
//! Invariant: this crate depends on no other crate of Onggi, and does no I/O.

pub mod error;
pub mod format;
pub mod id;
pub mod layout;
