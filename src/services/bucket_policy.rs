//! Policies: the rights that the owner of a bucket gives others (docs/s3/access-control.md), and those of a limited
//! access key (docs/accounts.md).
//! Owns: the decision, which is a pure function.
//! Does not own: which actions a request needs (each API), in whose name they are done (`policy_service`).
//! Invariant: nothing is allowed without a statement that allows it, and a Deny always wins. Elements that would not be
//! enforced are refused when the policy is parsed, never skipped.

mod condition;
mod document;
mod facts;
mod pattern;
mod translation;

pub use condition::ClaimConditions;
pub use document::Action;
pub use document::PolicyFault;
pub use facts::{Facts, NO_FACTS};
pub use translation::translate;

use std::net::IpAddr;

use condition::Condition;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::limits;
use onggi_storage_engine::format::Level;
use pattern::Pattern;

use super::name::{BucketName, ObjectKey};

/// The limit of Amazon S3.
const DOCUMENT_BYTES_MAX: usize = limits::BUCKET_POLICY_BYTES;

#[derive(Clone, Debug, PartialEq)]
pub struct Policy {
    statements: Vec<Statement>,
}

#[derive(Clone, Debug, PartialEq)]
struct Statement {
    effect: Effect,
    whom: AnyOf<PolicyPrincipal>,
    actions: Vec<Action>,
    resources: AnyOf<Resource>,
    conditions: Vec<Condition>,
}

/// `Principal` and `Resource`, or `NotPrincipal` and `NotResource`.
#[derive(Clone, Debug, PartialEq)]
struct AnyOf<T> {
    items: Vec<T>,
    /// Stands for everything but the items.
    is_except: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    Allow,
    Deny,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum PolicyPrincipal {
    /// Includes anonymous requests.
    Everybody,
    User(NamedUser),
    /// Writes access logs. They need no permission, because both buckets have the same owner.
    LogDelivery,
}

/// A user as named in the document. Only the number is compared, because it is never reused, unlike a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedUser {
    pub user: UserId,
    pub name: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
enum Resource {
    Bucket,
    /// Keys that match the pattern.
    Objects(Pattern),
    /// Everything whose name matches the pattern: `BUCKET` or `BUCKET/KEY`. Only in the policy of an identity.
    Named(Pattern),
    /// Named keys whose name matches the pattern. Only in the policy of an identity; so is the next.
    NamedKeys(Pattern),
    Everything,
}

/// The client of a request, as far as policies can distinguish it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Requester<'a> {
    /// `None` if anonymous.
    pub user: Option<UserId>,
    pub origin: RequestOrigin,
    pub facts: &'a Facts,
    /// The bucket that the request is about. Its own policy does not need to know it.
    pub bucket: &'a str,
    /// Replaces `aws:username` in buckets of other accounts, because an account names its IAM users as it likes.
    pub account_name: Option<&'a str>,
}

/// How a request came to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestOrigin {
    /// Whether the connection is encrypted.
    pub over_tls: bool,
    /// `1.2` or `1.3`, if TLS ends at this node.
    pub tls_version: Option<&'static str>,
    /// Address of the client. `None` if only a proxy knows it.
    pub source: Option<IpAddr>,
}

/// An action that a request needs. Most requests need one, some several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyRequest {
    pub action: Action,
    pub target: AskTarget,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AskTarget {
    /// The filters of a listing, as sent by the client.
    Bucket {
        prefix: Option<String>,
        delimiter: Option<String>,
    },
    Object(ObjectKey),
    NamedKey(String),
}

impl Requester<'static> {
    /// Returns a client of whose request nothing else is known.
    pub fn of(user: Option<UserId>) -> Self {
        Self {
            user,
            origin: RequestOrigin { over_tls: true, tls_version: None, source: None },
            facts: &NO_FACTS,
            bucket: "",
            account_name: None,
        }
    }
}

impl<T> AnyOf<T> {
    fn has(&self, is_one: impl Fn(&T) -> bool) -> bool {
        self.items.iter().any(is_one) != self.is_except
    }
}

impl Policy {
    /// Parses a new policy of `bucket`.
    pub fn parse(document: &str, bucket: &BucketName) -> Result<Self, PolicyFault> {
        Self::parse_stored(document, bucket, Level::NEWEST)
    }

    /// Parses a policy that was set at this format level.
    pub fn parse_stored(document: &str, bucket: &BucketName, level: Level) -> Result<Self, PolicyFault> {
        if document.len() > DOCUMENT_BYTES_MAX {
            return Err(PolicyFault::malformed("Policies are limited to 20 KB"));
        }
        document::parse(document, Some(bucket), level)
    }

    /// Parses the policy of a limited access key or an IAM user, which names no principal, but may name any bucket. It can
    /// allow everything that the account's owner may do.
    pub fn parse_of_identity(document: &str) -> Result<Self, PolicyFault> {
        if document.len() > DOCUMENT_BYTES_MAX {
            return Err(PolicyFault::malformed("Policies are limited to 20 KB"));
        }
        document::parse(document, None, Level::NEWEST)
    }

    pub fn allows(&self, asker: Requester<'_>, ask: &PolicyRequest) -> bool {
        !self.denies(asker, ask) && self.says(Effect::Allow, asker, ask)
    }

    /// Returns whether a Deny applies, which overrides every Allow.
    pub fn denies(&self, asker: Requester<'_>, ask: &PolicyRequest) -> bool {
        self.says(Effect::Deny, asker, ask)
    }

    fn says(&self, effect: Effect, asker: Requester<'_>, ask: &PolicyRequest) -> bool {
        self.statements.iter().any(|said| said.effect == effect && said.is_about(asker, ask))
    }

    /// Returns whether some request of this user can be allowed. `None` stands for anonymous requests.
    pub fn may_allow(&self, user: Option<UserId>, actions: &[Action]) -> bool {
        let is_named = |said: &Statement| said.actions.iter().any(|action| actions.contains(action));
        self.statements.iter().any(|said| said.effect == Effect::Allow && is_named(said) && said.may_hold_for(user))
    }

    /// Returns whether the policy is public by the definition of Amazon S3: it admits everybody, or everybody with an
    /// account.
    pub fn is_public(&self) -> bool {
        let names_everybody =
            |said: &Statement| said.names_everybody() && !said.conditions.iter().any(Condition::names_askers);
        self.statements.iter().any(|said| said.effect == Effect::Allow && names_everybody(said))
    }

    /// Returns whether a Deny may apply to some request of this user.
    pub fn may_deny(&self, user: UserId) -> bool {
        self.statements.iter().any(|said| said.effect == Effect::Deny && said.may_hold_for(Some(user)))
    }

    /// Returns whether a condition compares the tags that an object has.
    pub fn asks_for_tags(&self) -> bool {
        self.statements.iter().flat_map(|said| &said.conditions).any(|condition| condition.key().is_of_existing_tags())
    }

    /// Returns the users that the policy names.
    pub fn named_users(&self) -> impl Iterator<Item = &NamedUser> {
        self.statements.iter().flat_map(|statement| &statement.whom.items).filter_map(|whom| match whom {
            PolicyPrincipal::Everybody | PolicyPrincipal::LogDelivery => None,
            PolicyPrincipal::User(named) => Some(named),
        })
    }
}

impl Statement {
    fn is_about(&self, asker: Requester<'_>, ask: &PolicyRequest) -> bool {
        self.names(asker.user)
            && self.actions.contains(&ask.action)
            && self.resources.has(|resource| resource.covers(asker, &ask.target))
            && self.conditions.iter().all(|condition| {
                // An unknown value never grants access.
                condition.holds(asker, &ask.target).unwrap_or(self.effect == Effect::Deny)
            })
    }

    fn names(&self, user: Option<UserId>) -> bool {
        self.whom.has(|whom| match whom {
            PolicyPrincipal::Everybody => true,
            PolicyPrincipal::LogDelivery => false,
            PolicyPrincipal::User(named) => Some(named.user) == user,
        })
    }

    fn names_everybody(&self) -> bool {
        self.whom.has(|whom| *whom == PolicyPrincipal::Everybody)
    }

    /// Returns all patterns that are compared with strings of requests.
    fn patterns(&self) -> impl Iterator<Item = &Pattern> {
        let of_keys = self.resources.items.iter().filter_map(|resource| match resource {
            Resource::Bucket | Resource::Everything => None,
            Resource::Objects(pattern) | Resource::Named(pattern) | Resource::NamedKeys(pattern) => Some(pattern),
        });
        of_keys.chain(self.conditions.iter().flat_map(Condition::patterns))
    }

    /// Returns whether the statement can apply to some request of this user.
    fn may_hold_for(&self, user: Option<UserId>) -> bool {
        self.names(user) && self.conditions.iter().all(|condition| condition.may_hold_for(user))
    }
}

impl Resource {
    fn covers(&self, asker: Requester<'_>, target: &AskTarget) -> bool {
        match (self, target) {
            (Self::Bucket, AskTarget::Bucket { .. }) | (Self::Everything, _) => true,
            (Self::NamedKeys(pattern), AskTarget::NamedKey(name)) => pattern.matches(name, asker, target),
            (Self::Objects(pattern), AskTarget::Object(key)) => pattern.matches(key.as_str(), asker, target),
            (Self::Named(pattern), AskTarget::Bucket { .. }) => pattern.matches(asker.bucket, asker, target),
            (Self::Named(pattern), AskTarget::Object(key)) => {
                pattern.matches(&format!("{}/{key}", asker.bucket), asker, target)
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests;
