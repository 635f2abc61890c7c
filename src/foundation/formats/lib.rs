//! Formats that clients and people write: the dates, ranges, ETags and XML of HTTP, text files as editors save them, and
//! the Korean translations of refusals.

pub mod http;
pub mod language;
pub mod percent;
pub mod text;
