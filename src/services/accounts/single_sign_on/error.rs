//! The errors of single sign-on, and the reasons by which the sign-in page translates them.

use onggi_formats::reason::{Message, Reason};

use crate::Error;

/// Why a sign-in or a token is refused.
#[derive(Debug, thiserror::Error)]
pub enum SignOnError {
    #[error("the token is not valid: {0}")]
    Invalid(Message),
    #[error("the token has expired")]
    Expired,
    #[error("the sign-in has ended, or was begun in another browser: try again")]
    Ended,
    /// The provider knows the person, but the claims do not admit them.
    #[error("{0}")]
    NotAdmitted(Message),
    #[error("the identity provider cannot be asked: {0}")]
    Unreachable(Message),
    #[error(transparent)]
    Service(#[from] Error),
}

impl SignOnError {
    pub fn message(&self) -> Message {
        let reason = match self {
            Self::NotAdmitted(message) => return message.clone(),
            Self::Service(error) => return error.message(),
            Self::Invalid(cause) => Reason::InvalidProviderToken { cause: cause.clone() },
            Self::Expired => Reason::TokenExpired,
            Self::Ended => Reason::SignInEnded,
            Self::Unreachable(cause) => Reason::ProviderUnreachable { cause: cause.clone() },
        };
        reason.message(self.to_string())
    }

    pub(super) fn issued_to_other_client() -> Self {
        let text = "it was issued to another application, which `oidc.audiences` does not name";
        Self::Invalid(Reason::TokenOfOtherClient.message(text))
    }

    pub(super) fn name_taken(name: &str) -> Self {
        let text = format!("somebody else has the name {name} here: ask an operator");
        Self::NotAdmitted(Reason::ProviderNameTaken { name: name.to_owned() }.message(text))
    }
}
