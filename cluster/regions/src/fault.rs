//! Faults: the failures of calls between regions that a caller must tell apart from others of the same `ErrorKind`.
//! Invariant: a code is sent, and never changes its meaning.

use std::error::Error as StdError;
use std::fmt;

use onggi_cluster::{Error, ErrorKind};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegionFault {
    /// The region runs an older release, at least on some of its nodes.
    UnknownMethod,
    /// The region has heard a later revision of the caller's accounts.
    StaleAccounts,
    /// The bucket has the other settings, and a policy that denies at least what the caller's policy denies.
    PolicyReplaced,
}

/// The source of an error that has a fault.
#[derive(Debug)]
struct FaultError {
    fault: RegionFault,
    text: String,
}

impl RegionFault {
    const ALL: [Self; 3] = [Self::UnknownMethod, Self::StaleAccounts, Self::PolicyReplaced];

    pub fn code(self) -> &'static str {
        match self {
            Self::UnknownMethod => "unknown-method",
            Self::StaleAccounts => "stale-accounts",
            Self::PolicyReplaced => "policy-replaced",
        }
    }

    /// Returns the fault with this code, or `None` for a code of a newer release.
    pub fn from_code(code: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|fault| fault.code() == code)
    }

    /// Recognizes a fault by its text, because releases up to format level 3 send no code.
    pub(crate) fn from_text_of_older_release(kind: ErrorKind, text: &str) -> Option<Self> {
        match (kind, text) {
            (ErrorKind::Unavailable, _) if text.ends_with("no such call") => Some(Self::UnknownMethod),
            (ErrorKind::Conflict, "the region has already sent newer data about its users") => {
                Some(Self::StaleAccounts)
            }
            _ => None,
        }
    }

    pub fn find(error: &Error) -> Option<Self> {
        Some(error.source()?.downcast_ref::<FaultError>()?.fault)
    }

    pub fn is_cause_of(self, error: &Error) -> bool {
        Self::find(error) == Some(self)
    }

    pub fn into_error(self, text: impl Into<String>) -> Error {
        let kind = match self {
            Self::UnknownMethod => ErrorKind::Unavailable,
            Self::StaleAccounts | Self::PolicyReplaced => ErrorKind::Conflict,
        };
        Error::from_source(kind, FaultError { fault: self, text: text.into() })
    }
}

impl fmt::Display for FaultError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

impl StdError for FaultError {}
