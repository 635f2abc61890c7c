//! What the audit log shows of the body of an admin request (docs/operate/monitor.md).
//!
//! Invariant: no secret is logged because somebody forgot it. The server parses only requests that are [`Audited`], and
//! `audited!` does not compile until it names every field of the request as shown or as secret. A field with fields of
//! its own cannot be shown, because it could gain a secret later.

use http::Uri;
use serde::Serialize;
use serde_json::{Value, json};

const REDACTED: &str = "(redacted)";

/// The names and values for the `details` of an entry in the audit log.
pub type Details = Vec<(&'static str, Value)>;

/// The body of a request.
pub trait Audited {
    fn audit_details(&self) -> Details;
}

/// Implements [`Audited`] for a request. The log has the value of each `shown` field, and says of a `secret` field only
/// whether it was set.
macro_rules! audited {
    ($request:ident { shown: [$($shown:ident),* $(,)?] $(, secret: [$($secret:ident),+ $(,)?])? $(,)? }) => {
        impl $crate::audit::Audited for $request {
            fn audit_details(&self) -> $crate::audit::Details {
                let Self { $($shown,)* $($($secret,)+)? } = self;
                vec![
                    $((stringify!($shown), $crate::audit::shown($shown)),)*
                    $($((stringify!($secret), $crate::audit::redacted($secret)),)+)?
                ]
            }
        }
    };
}
pub(crate) use audited;

/// A type without fields, whose values the log may show.
pub(crate) trait Showable: Serialize {}

impl Showable for bool {}
impl Showable for u32 {}
impl Showable for u64 {}
impl Showable for String {}
impl<T: Showable> Showable for Option<T> {}
impl<T: Showable> Showable for Vec<T> {}

pub(crate) fn shown(value: &impl Showable) -> Value {
    json!(value)
}

pub(crate) fn redacted(secret: &impl Serialize) -> Value {
    if json!(secret).is_null() { Value::Null } else { REDACTED.into() }
}

/// Returns the host of a URL. The other parts may hold a password or a token.
pub(crate) fn url_host(url: &str) -> Option<String> {
    Some(url.parse::<Uri>().ok()?.host()?.to_owned())
}

/// A restore asks which of these blobs are missing, which changes nothing.
impl Audited for Vec<String> {
    fn audit_details(&self) -> Details {
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    use super::Audited;
    use crate::message::{AddNotificationTarget, UpdateUser};

    fn details<T: Audited + DeserializeOwned>(body: Value) -> Value {
        let request: T = serde_json::from_value(body).unwrap();
        request.audit_details().into_iter().collect()
    }

    #[test]
    fn the_log_says_only_whether_a_secret_was_set() {
        assert_eq!(
            details::<UpdateUser>(json!({"enabled": true, "password": "a secret"})),
            json!({"enabled": true, "quota_bytes": null, "remove_quota": false, "password": "(redacted)"})
        );
        assert_eq!(details::<UpdateUser>(json!({}))["password"], Value::Null);
    }

    #[test]
    fn the_log_has_only_the_host_of_a_url() {
        let body = json!({"name": "hook", "url": "https://ana:secret@example.org/secret", "token": "secret"});
        assert_eq!(
            details::<AddNotificationTarget>(body),
            json!({"name": "hook", "host": "example.org", "token": "(redacted)"})
        );
    }
}
