//! The bodies of requests and responses, on their way between a connection and an API.
//!
//! A request's body is wrapped in a `ReceivedBody`, and a response's body in a `SentBody`. Both use a `Throttle`.
//! `UnreadBody` deals with the part of a request's body that the API has not read.

mod received;
mod sent;
mod throttle;
mod unread;

use bytes::Bytes;
use http_body_util::combinators::BoxBody;
use hyper::body::SizeHint;

use crate::connection::BoxError;

pub(crate) use received::{ReceivedBody, Receiving};
pub(crate) use sent::Sending;
pub use sent::{OnEnd, SentBody};
pub(crate) use unread::{Linger, UnreadBody};

/// A request's body, as APIs receive it.
pub type RequestBody = BoxBody<Bytes, BoxError>;

/// Adds the bytes that a wrapper has taken from a body and not passed on yet.
fn with_held(rest: &SizeHint, held: usize) -> SizeHint {
    let mut all = SizeHint::new();
    all.set_lower(rest.lower().saturating_add(held as u64));
    if let Some(upper) = rest.upper() {
        all.set_upper(upper.saturating_add(held as u64));
    }
    all
}
