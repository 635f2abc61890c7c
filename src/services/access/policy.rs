//! Evaluates policies: bucket policies, by which an owner gives rights to others (docs/s3/access-control.md), and the
//! policies of limited access keys (docs/reference/accounts.md). The evaluation is a pure function. Each API decides which
//! actions a request needs, and `authorization` decides in whose name they run.
//!
//! Invariant: nothing is allowed without a statement that allows it, and a Deny always wins. Where a value is unknown,
//! a Deny applies and an Allow does not.

mod budget;
mod condition;
mod document;
mod facts;
mod json;
pub mod minio;
mod pattern;
pub mod pins;
pub(crate) mod spelling;
mod translation;

pub use budget::Budget;
pub use condition::{CLAIM, TrustConditions};
pub use document::PolicyFault;
pub use facts::{Facts, NO_FACTS, WRITE_KEY_PREFIXES};
pub use onggi_formats::policy_action::Action;
pub use translation::translate;

use std::borrow::Cow;
use std::net::IpAddr;

use condition::Condition;
use document::BUCKET_ARN;
use minio::{MinioPolicy, Need};
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::names::DRIVE_SUFFIX;
use onggi_cluster::metadata::object::Pairs;
use onggi_cluster::metadata::{limits, named_key};
use onggi_types::format::Level;
use pattern::{Match, Pattern};
use pins::PinnedPolicy;

use super::key_limits::IamIdentity;
use crate::name::{BucketName, ObjectKey};

/// The largest policy document, as in Amazon S3.
const DOCUMENT_BYTES_MAX: usize = limits::BUCKET_POLICY_BYTES;

/// The format level from which a policy can have MinIO's mark.
const MINIO_MARK_LEVEL: Level = Level(4);

/// The budget cost of checking a statement's effect, principals and actions, once for Allow and once for Deny.
const STATEMENT_STEPS: usize = 16;

#[derive(Clone, Debug, PartialEq)]
pub struct Policy {
    statements: Vec<Statement>,
    /// False for a policy that an older release stored. Such a policy treats an IAM user or role as its account.
    knows_identities: bool,
    /// Set for a document with MinIO's mark. `statements` is empty then.
    minio: Option<MinioPolicy>,
}

#[derive(Clone, Debug, PartialEq)]
struct Statement {
    effect: Effect,
    principals: AnyOf<PolicyPrincipal>,
    actions: Vec<Action>,
    /// Whether the statement explicitly names an action that is reserved for the bucket's account. A wildcard that also
    /// matches other actions does not count.
    names_reserved: bool,
    resources: AnyOf<Resource>,
    conditions: Vec<Condition>,
}

/// `Principal` and `Resource`, or `NotPrincipal` and `NotResource`.
#[derive(Clone, Debug, PartialEq)]
struct AnyOf<T> {
    items: Vec<T>,
    /// Whether the list matches everything except the items.
    is_negated: bool,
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
    /// An IAM user or a role.
    Identity {
        account: UserId,
        id: String,
    },
    /// The accounts of a team's members. A team's number is never reused.
    Team(UserId),
    /// The service that writes access logs. It needs no permission, because both buckets have the same owner.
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
    /// Named keys whose name matches the pattern. This variant and the following ones occur only in the policy of an
    /// identity.
    NamedKeys(Pattern),
    /// Everything whose ARN matches the pattern.
    Arn(Pattern),
    Everything,
}

/// The client of a request, as far as policies can distinguish it.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    /// `None` if anonymous.
    pub user: Option<UserId>,
    /// The IAM user or role of that account.
    pub identity: Option<&'a IamIdentity>,
    /// The teams of that account. They are only looked up if the bucket's policy names one.
    pub teams: &'a [UserId],
    pub origin: RequestOrigin,
    /// The condition key values of the sender and the connection.
    pub facts: &'a Facts,
    /// The account that the bucket or role belongs to.
    pub owner: Option<UserId>,
    /// The bucket that the request is for. The bucket's own policy does not need this field.
    pub bucket: &'a str,
    /// Replaces `aws:username` in buckets of other accounts, because an account names its IAM users as it likes.
    pub account_name: Option<&'a str>,
    /// `None` only when no real request is being decided (`Requester::for_user`).
    pub budget: Option<&'a Budget>,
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
    /// Whether the request came through one of `gateway.trusted_proxies`.
    pub is_peer_trusted: bool,
}

/// One thing that an operation does. Most operations make one access, some several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    pub action: Action,
    pub target: AccessTarget,
    /// The condition key values of the operation, taken from the parameters that it runs with.
    pub facts: Facts,
    /// Prefixes of condition keys whose conditions are deferred to another decision about the same operation.
    pub deferred_key_prefixes: &'static [&'static str],
    knows_tags: bool,
    minio_need: Need,
}

impl Access {
    pub fn new(action: Action, target: AccessTarget) -> Self {
        let mut facts = Facts::default();
        if matches!(target, AccessTarget::Prefix(_)) {
            ["s3:versionid", "s3:requestobjecttag", "s3:object-lock-", "s3:objectcreationoperation"]
                .into_iter()
                .for_each(|key| facts.add_unknown(key));
        }
        // Only objects have tags.
        let knows_tags = !matches!(target, AccessTarget::Object(_) | AccessTarget::Prefix(_));
        Self { action, target, facts, deferred_key_prefixes: &[], knows_tags, minio_need: Need::Usual }
    }

    /// Returns another access of the same operation to the same target.
    pub fn with_action(&self, action: Action) -> Self {
        Self { action, minio_need: Need::Usual, ..self.clone() }
    }

    /// Names the action that MinIO's policies must allow for this access. Other policies are not affected.
    pub fn with_minio_action(self, action: impl Into<Cow<'static, str>>) -> Self {
        Self { minio_need: Need::Action(action.into()), ..self }
    }

    /// Marks an access for which MinIO's policies are not asked, because another access of the operation includes it.
    pub fn implied_in_minio(self) -> Self {
        Self { minio_need: Need::Nothing, ..self }
    }

    /// Lets conditions compare the tags that the object has. Without this, they are unknown.
    pub fn with_existing_tags(mut self, tags: &Pairs) -> Self {
        self.facts.add_tags("s3:existingobjecttag/", tags);
        Self { knows_tags: true, ..self }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessTarget {
    /// The filters of a listing, as sent by the client.
    Bucket {
        prefix: Option<String>,
        delimiter: Option<String>,
    },
    Object(ObjectKey),
    /// All objects with this key prefix. An Allow must cover all of them, and a Deny applies if it covers any.
    Prefix(String),
    NamedKey(String),
    /// The ARN of a role or of a federated user.
    Role(String),
}

impl AccessTarget {
    pub const BUCKET: Self = Self::Bucket { prefix: None, delimiter: None };
}

impl Requester<'static> {
    /// Returns a requester of which only the user is known.
    pub fn for_user(user: Option<UserId>) -> Self {
        Self {
            user,
            identity: None,
            teams: &[],
            owner: None,
            origin: RequestOrigin { over_tls: true, tls_version: None, source: None, is_peer_trusted: false },
            facts: &NO_FACTS,
            bucket: "",
            account_name: None,
            budget: None,
        }
    }
}

impl<T> AnyOf<T> {
    fn matches_by(&self, is_match: impl Fn(&T) -> bool) -> bool {
        self.items.iter().any(is_match) != self.is_negated
    }
}

impl Policy {
    /// Parses a policy of `bucket` in its stored form (`pins`). `level` is the format level at which the policy was
    /// set.
    pub fn parse_stored(stored: &str, bucket: &BucketName, level: Level) -> Result<Self, PolicyFault> {
        check_size(stored)?;
        if level >= MINIO_MARK_LEVEL
            && let Some(document) = minio::unmarked(stored)
        {
            return MinioPolicy::parse(document, true, &Budget::default()).map(Self::from_minio);
        }
        document::parse(&PinnedPolicy::from_stored(stored), Some(bucket), level, &Budget::default())
    }

    /// Parses the policy of a limited access key or an IAM user, which names no principal, but may name any bucket. It can
    /// allow everything that the account's owner may do.
    pub fn parse_identity_policy(document: &str) -> Result<Self, PolicyFault> {
        Self::parse_with_budget(document, &Budget::default())
    }

    /// Like `parse_identity_policy`, for one of several policies that share a budget.
    pub fn parse_with_budget(document: &str, budget: &Budget) -> Result<Self, PolicyFault> {
        check_size(document)?;
        match minio::unmarked(document) {
            Some(document) => MinioPolicy::parse(document, false, budget).map(Self::from_minio),
            None => document::parse(&PinnedPolicy::without_pins(document), None, Level::NEWEST, budget),
        }
    }

    fn from_minio(policy: MinioPolicy) -> Self {
        Self { statements: Vec::new(), knows_identities: true, minio: Some(policy) }
    }

    /// Returns whether the policy has MinIO's meaning.
    pub fn is_minio(&self) -> bool {
        self.minio.is_some()
    }

    /// Checks a new policy of an identity, and returns the format level from which all nodes understand it.
    pub fn identity_policy_level(document: &str) -> Result<Level, PolicyFault> {
        Self::parse_identity_policy(document)?;
        let understands = |level: &Level| {
            document::parse(&PinnedPolicy::without_pins(document), None, *level, &Budget::default()).is_ok()
        };
        Ok([Level(2), Level(3)].into_iter().find(understands).unwrap_or(Level(4)))
    }

    pub fn allows(&self, requester: Requester<'_>, access: &Access) -> bool {
        if let Some(policy) = &self.minio {
            return policy.allows(requester, access);
        }
        !self.denies(requester, access) && self.matching_statements(Effect::Allow, requester, access).next().is_some()
    }

    /// Returns whether an Allow is for the IAM user or role itself, and not only for its account.
    pub fn allows_identity(&self, requester: Requester<'_>, access: &Access) -> bool {
        let names_identity =
            |statement: &Statement| statement.principals.matches_by(|principal| principal.matches_identity(requester));
        self.knows_identities
            && requester.identity.is_some()
            && self.matching_statements(Effect::Allow, requester, access).any(names_identity)
    }

    /// Returns whether a Deny applies, which overrides every Allow, or may apply because the budget is spent.
    pub fn denies(&self, requester: Requester<'_>, access: &Access) -> bool {
        if let Some(policy) = &self.minio {
            return policy.denies(requester, access);
        }
        requester.spend(STATEMENT_STEPS * self.statements.len()).is_none()
            || self.matching_statements(Effect::Deny, requester, access).next().is_some()
    }

    /// Returns whether the request comes from a federated user, and a Deny applies to the caller of GetFederationToken.
    /// Callers choose the name and the tags of their sessions, and must not escape a Deny by that.
    pub fn denies_caller(&self, requester: Requester<'_>, access: &Access) -> bool {
        requester.facts.caller().is_some_and(|facts| self.denies(Requester { facts, ..requester }, access))
    }

    /// Returns whether one statement denies every action on every resource, without a condition.
    pub fn denies_everything(&self) -> bool {
        if let Some(policy) = &self.minio {
            return policy.denies_everything();
        }
        self.statements.iter().any(|statement| {
            let is_everywhere =
                !statement.resources.is_negated && statement.resources.items.contains(&Resource::Everything);
            let is_always = statement.conditions.is_empty() && statement.actions.len() == Action::ALL.len();
            statement.effect == Effect::Deny && is_everywhere && is_always
        })
    }

    fn matching_statements(
        &self,
        effect: Effect,
        requester: Requester<'_>,
        access: &Access,
    ) -> impl Iterator<Item = &Statement> {
        self.statements.iter().filter(move |statement| {
            // As on AWS, `NotPrincipal` exempts an IAM user or role only if it names that identity. Naming its account
            // is not enough.
            let needs_name = self.knows_identities && statement.principals.is_negated && requester.identity.is_some();
            let is_named = |principal: &PolicyPrincipal| {
                principal.matches_identity(requester)
                    || (!needs_name && principal.matches_account(requester.user, requester.teams))
            };
            statement.effect == effect
                && statement.principals.matches_by(is_named)
                && statement.applies_to(requester, access)
        })
    }

    /// Returns whether some request of this user can be allowed. `None` stands for anonymous requests.
    pub fn may_allow(&self, user: Option<UserId>, teams: &[UserId], actions: &[Action]) -> bool {
        if let Some(policy) = &self.minio {
            return user.is_none() && policy.has_allow();
        }
        let is_named = |statement: &Statement| statement.actions.iter().any(|action| actions.contains(action));
        self.statements.iter().any(|statement| {
            statement.effect == Effect::Allow && is_named(statement) && statement.may_apply_to(user, Some(teams))
        })
    }

    /// Returns whether the policy is public by the definition of Amazon S3: it admits everybody, or everybody with an
    /// account.
    pub fn is_public(&self) -> bool {
        if let Some(policy) = &self.minio {
            return policy.has_allow();
        }
        let names_everybody = |statement: &Statement| {
            statement.names_everybody() && !statement.conditions.iter().any(Condition::restricts_requesters)
        };
        self.statements.iter().any(|statement| statement.effect == Effect::Allow && names_everybody(statement))
    }

    /// Returns whether a Deny may apply to some request of this user.
    pub fn may_deny(&self, user: UserId) -> bool {
        self.statements
            .iter()
            .any(|statement| statement.effect == Effect::Deny && statement.may_apply_to(Some(user), None))
    }

    /// Returns whether an Allow names a reserved action for an identity of another account. Such a grant would have no
    /// effect.
    pub fn grants_reserved_to_others(&self, owner: UserId) -> bool {
        let is_other = |principal: &PolicyPrincipal| !matches!(principal, PolicyPrincipal::Identity { account, .. } if *account == owner);
        let mut allows =
            self.statements.iter().filter(|statement| statement.effect == Effect::Allow && statement.names_reserved);
        allows.any(|statement| statement.principals.items.iter().any(is_other))
    }

    /// Returns whether a condition compares the tags that an object has.
    pub fn needs_object_tags(&self) -> bool {
        if let Some(policy) = &self.minio {
            return policy.needs_object_tags();
        }
        let condition_keys =
            self.statements.iter().flat_map(|statement| &statement.conditions).flat_map(Condition::keys);
        let variable_keys = self.statements.iter().flat_map(Statement::patterns).flat_map(Pattern::variables);
        condition_keys.chain(variable_keys).any(|key| key.is_existing_tag_key())
    }

    pub fn names_teams(&self) -> bool {
        self.statements
            .iter()
            .flat_map(|statement| &statement.principals.items)
            .any(|principal| matches!(principal, PolicyPrincipal::Team(_)))
    }

    /// Returns the users that the policy names.
    pub fn named_users(&self) -> impl Iterator<Item = &NamedUser> {
        self.statements.iter().flat_map(|statement| &statement.principals.items).filter_map(|principal| match principal
        {
            PolicyPrincipal::User(named) => Some(named),
            _ => None,
        })
    }
}

fn check_size(document: &str) -> Result<(), PolicyFault> {
    if document.len() > DOCUMENT_BYTES_MAX {
        Err(PolicyFault::malformed("Policies are limited to 20 KB"))
    } else {
        Ok(())
    }
}

impl PolicyPrincipal {
    fn matches_identity(&self, requester: Requester<'_>) -> bool {
        match self {
            Self::Everybody => true,
            Self::Identity { account, id } => {
                requester.user == Some(*account) && requester.identity.is_some_and(|identity| identity.id == *id)
            }
            Self::User(_) | Self::Team(_) | Self::LogDelivery => false,
        }
    }

    fn matches_account(&self, user: Option<UserId>, teams: &[UserId]) -> bool {
        match self {
            Self::User(named) => Some(named.user) == user,
            Self::Team(team) => teams.contains(team),
            Self::Everybody | Self::Identity { .. } | Self::LogDelivery => false,
        }
    }
}

impl Statement {
    fn applies_to(&self, requester: Requester<'_>, access: &Access) -> bool {
        // An unknown value never grants access. A deferred condition does not refuse it.
        let is_deny = self.effect == Effect::Deny;
        let must_cover_all = is_deny == self.resources.is_negated;
        let is_met = |condition: &Condition| {
            if condition.is_deferred(access) { !is_deny } else { condition.holds(requester, access).unwrap_or(is_deny) }
        };
        self.actions.contains(&access.action)
            && self.resources.matches_by(|resource| resource.covers(requester, access, must_cover_all))
            && self.conditions.iter().all(is_met)
    }

    fn names_everybody(&self) -> bool {
        self.principals.matches_by(|principal| *principal == PolicyPrincipal::Everybody)
    }

    /// Returns all patterns that are compared with strings of requests.
    fn patterns(&self) -> impl Iterator<Item = &Pattern> {
        let resource_patterns = self.resources.items.iter().filter_map(Resource::pattern);
        resource_patterns.chain(self.conditions.iter().flat_map(Condition::patterns))
    }

    /// Returns whether the statement can apply to some request of this user. `teams` is `None` if they are unknown.
    fn may_apply_to(&self, user: Option<UserId>, teams: Option<&[UserId]>) -> bool {
        let may_be_named = |principal: &PolicyPrincipal| match principal {
            PolicyPrincipal::Identity { account, .. } => !self.principals.is_negated && Some(*account) == user,
            PolicyPrincipal::Team(_) if teams.is_none() => !self.principals.is_negated,
            principal => {
                *principal == PolicyPrincipal::Everybody || principal.matches_account(user, teams.unwrap_or_default())
            }
        };
        self.principals.matches_by(may_be_named) && self.conditions.iter().all(|condition| condition.may_hold_for(user))
    }
}

impl Resource {
    fn pattern(&self) -> Option<&Pattern> {
        match self {
            Self::Bucket | Self::Everything => None,
            Self::Objects(pattern) | Self::Named(pattern) | Self::NamedKeys(pattern) | Self::Arn(pattern) => {
                Some(pattern)
            }
        }
    }

    /// Returns whether the resource matches the target of the access. With `must_cover_all`, it must match everything
    /// that the access may touch; otherwise any overlap suffices.
    fn covers(&self, requester: Requester<'_>, access: &Access, must_cover_all: bool) -> bool {
        let bucket = requester.bucket;
        let (match_kind, key) = match &access.target {
            AccessTarget::Object(key) => (Match::Like, Some(key.as_str())),
            AccessTarget::Prefix(prefix) if must_cover_all => (Match::AllWithPrefix, Some(prefix.as_str())),
            AccessTarget::Prefix(prefix) => (Match::SomeWithPrefix, Some(prefix.as_str())),
            _ => (Match::Like, None),
        };
        let name = match (self, &access.target, key) {
            (Self::Bucket, AccessTarget::Bucket { .. }, _) | (Self::Everything, ..) => return true,
            (Self::Objects(_), _, Some(key)) => key.to_owned(),
            (Self::Named(_), _, Some(key)) => format!("{bucket}/{key}"),
            (Self::Arn(_), _, Some(key)) => format!("{BUCKET_ARN}{bucket}/{key}"),
            (Self::Named(_), AccessTarget::Bucket { .. }, _) => bucket.to_owned(),
            (Self::Arn(_), AccessTarget::Bucket { .. }, _) => format!("{BUCKET_ARN}{bucket}"),
            (Self::NamedKeys(_), AccessTarget::NamedKey(name), _) | (Self::Arn(_), AccessTarget::Role(name), _) => {
                name.clone()
            }
            (Self::Arn(_), AccessTarget::NamedKey(name), _) => named_key::arn_of(name),
            _ => return false,
        };
        let ignores_case = key.is_some() && bucket.ends_with(DRIVE_SUFFIX);
        self.pattern().is_some_and(|pattern| {
            if pattern.variables().any(|key| key.is_deferred(access)) {
                must_cover_all
            } else {
                pattern.compare(match_kind, &name, ignores_case, requester, access).unwrap_or(!must_cover_all)
            }
        })
    }
}

#[cfg(test)]
mod team_test;
#[cfg(test)]
mod tests;
