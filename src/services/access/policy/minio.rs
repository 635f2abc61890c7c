//! Evaluates the policies that are marked as MinIO's, as MinIO does (docs/internals/authorization.md).
//!
//! Invariant: a bucket policy concerns only anonymous requests. What MinIO does not have needs the right that would give
//! the same power in MinIO.

mod actions;
mod condition;
mod document;
mod keys;

pub(super) use actions::Need;
pub use document::mark_new;
pub(crate) use keys::DERIVED_KEY;
pub use keys::{CLAIMED_SOURCE, USER_NAME};
pub use onggi_formats::minio_policy::{marked, unmarked};

use condition::Condition;
use onggi_cluster::metadata::names::DRIVE_SUFFIX;

use super::pattern::Match;
use super::{Access, AccessTarget, Action, Effect, Requester, STATEMENT_STEPS};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct MinioPolicy {
    /// In a bucket policy, only the statements whose principals include anonymous callers.
    statements: Vec<Statement>,
    is_bucket_policy: bool,
}

/// A list that the document does not have is empty.
#[derive(Clone, Debug, PartialEq)]
struct Statement {
    effect: Effect,
    actions: Vec<String>,
    excepted_actions: Vec<String>,
    /// Patterns for `BUCKET/KEY`.
    resources: Vec<String>,
    excepted_resources: Vec<String>,
    conditions: Vec<Condition>,
}

/// One action of MinIO's on one resource.
#[derive(Clone, Copy)]
struct Question<'a> {
    action: &'a str,
    /// The key, or the prefix of `AccessTarget::Prefix`. `None` for the bucket itself.
    key: Option<&'a str>,
    is_bucket_policy: bool,
    requester: Requester<'a>,
    access: &'a Access,
}

impl MinioPolicy {
    pub fn allows(&self, requester: Requester<'_>, access: &Access) -> bool {
        if self.is_bucket_policy && (requester.user.is_some() || actions::needs_signature(access.action)) {
            return false;
        }
        // A policy that only denies must not add a right to the policies beside it.
        let Some(action) = actions::needed_for(access) else { return self.has_allow() };
        let is_allowed = |action: &str| {
            !self.has_match(Effect::Deny, action, requester, access)
                && self.has_match(Effect::Allow, action, requester, access)
        };
        match access.action {
            // MinIO has no roles that a policy could open.
            _ if matches!(access.target, AccessTarget::Role(_)) => false,
            // For an identity, `KeyLimits` tries the second action, because all its policies decide together.
            Action::ListBucketVersions if self.is_bucket_policy => is_allowed(&action) || is_allowed("s3:ListBucket"),
            _ => is_allowed(&action) && !self.denies_version(requester, access),
        }
    }

    pub fn denies(&self, requester: Requester<'_>, access: &Access) -> bool {
        if self.is_bucket_policy && requester.user.is_some() {
            return false;
        }
        let Some(action) = actions::needed_for(access) else { return false };
        let is_denied =
            self.has_match(Effect::Deny, &action, requester, access) || self.denies_version(requester, access);
        let has_second_action = self.is_bucket_policy && access.action == Action::ListBucketVersions;
        is_denied && !(has_second_action && self.allows(requester, access))
    }

    /// `s3:DeleteObjectVersion` allows nothing, and only the policy of an identity can deny it.
    fn denies_version(&self, requester: Requester<'_>, access: &Access) -> bool {
        !self.is_bucket_policy
            && access.action == Action::DeleteObjectVersion
            && self.has_match(Effect::Deny, "s3:DeleteObjectVersion", requester, access)
    }

    /// Returns whether a statement with this effect applies. Where that is unknown, a Deny does and an Allow does not.
    fn has_match(&self, effect: Effect, action: &str, requester: Requester<'_>, access: &Access) -> bool {
        let is_deny = effect == Effect::Deny;
        if requester.spend(STATEMENT_STEPS * self.statements.len()).is_none() {
            return is_deny;
        }
        let key = match &access.target {
            _ if actions::is_decided_by_bucket(access.action) => None,
            AccessTarget::Object(key) => Some(key.as_str()),
            AccessTarget::Prefix(prefix) => Some(prefix.as_str()),
            _ => None,
        };
        let question = Question { action, key, is_bucket_policy: self.is_bucket_policy, requester, access };
        self.statements.iter().any(|statement| statement.effect == effect && statement.applies_to(question))
    }

    /// Returns whether the policy allows anything. A bucket policy is public then.
    pub fn has_allow(&self) -> bool {
        self.statements.iter().any(|statement| statement.effect == Effect::Allow)
    }

    pub fn denies_everything(&self) -> bool {
        self.statements.iter().any(|statement| {
            let has_no_exception = statement.excepted_actions.is_empty() && statement.conditions.is_empty();
            statement.effect == Effect::Deny && statement.is_global(self.is_bucket_policy) && has_no_exception
        })
    }

    pub fn needs_object_tags(&self) -> bool {
        self.statements.iter().flat_map(|statement| &statement.conditions).any(Condition::needs_object_tags)
    }
}

impl Statement {
    /// Returns whether the statement applies to every resource. MinIO ignores the resources of an identity's statement
    /// with the action `*`. An Allow keeps those that it names, because it would otherwise make an administrator.
    fn is_global(&self, is_bucket_policy: bool) -> bool {
        let has_no_resource = self.resources.is_empty() && self.excepted_resources.is_empty();
        !is_bucket_policy
            && (self.effect == Effect::Deny || has_no_resource)
            && self.actions.iter().any(|action| action == "*")
    }

    fn applies_to(&self, question: Question<'_>) -> bool {
        let is_deny = self.effect == Effect::Deny;
        let is_met = |condition: &Condition| {
            if condition.is_deferred(question.access) {
                !is_deny
            } else {
                condition.holds(question.requester, question.access).unwrap_or(is_deny)
            }
        };
        self.has_action(question).unwrap_or(is_deny)
            && self.has_resource(question)
            && self.conditions.iter().all(is_met)
    }

    fn has_action(&self, question: Question<'_>) -> Option<bool> {
        let is_in = |patterns: &[String]| {
            for pattern in patterns {
                let is_implied = pattern == "s3:GetObjectVersion" && question.action == "s3:GetObject";
                if is_implied || Match::Like.compare(pattern, question.action, false, question.requester)? {
                    return Some(true);
                }
            }
            Some(false)
        };
        Some((self.actions.is_empty() || is_in(&self.actions)?) && !is_in(&self.excepted_actions)?)
    }

    fn has_resource(&self, question: Question<'_>) -> bool {
        let is_deny = self.effect == Effect::Deny;
        let service = actions::service(question.action);
        if service != "s3" && self.actions.iter().any(|action| actions::service(action) == service) {
            return true;
        }
        // MinIO had no drives, so a wildcard must not open one.
        let bucket = question.requester.bucket;
        if self.is_global(question.is_bucket_policy) {
            return is_deny || !bucket.ends_with(DRIVE_SUFFIX);
        }
        let may_open = |pattern: &&String| {
            is_deny || !bucket.ends_with(DRIVE_SUFFIX) || pattern.split(['/', '*']).next() == Some(bucket)
        };
        let is_included = if self.resources.is_empty() {
            is_deny || (!self.excepted_resources.is_empty() && !bucket.ends_with(DRIVE_SUFFIX))
        } else {
            self.resources.iter().filter(may_open).any(|pattern| question.is_covered_by(pattern, !is_deny))
        };
        is_included && !self.excepted_resources.iter().any(|pattern| question.is_covered_by(pattern, is_deny))
    }
}

impl Question<'_> {
    /// With `must_cover_all`, the pattern must match everything that the access may touch; otherwise any overlap suffices.
    fn is_covered_by(self, pattern: &str, must_cover_all: bool) -> bool {
        let Some(pattern) = keys::substitute(pattern, self.requester, self.access) else { return !must_cover_all };
        let bucket = self.requester.bucket;
        let match_kind = match self.access.target {
            AccessTarget::Prefix(_) if must_cover_all => Match::AllWithPrefix,
            AccessTarget::Prefix(_) => Match::SomeWithPrefix,
            _ => Match::Like,
        };
        // For an identity, the bucket is called `BUCKET/`, which `BUCKET/*` matches too.
        let name = match self.key {
            None if self.is_bucket_policy => bucket.to_owned(),
            key => format!("{bucket}/{}", key.unwrap_or("")),
        };
        // A pattern without wildcards also matches a name with one more slash at its end.
        let is_exact = match_kind == Match::Like && name.strip_suffix('/') == Some(&*pattern);
        let ignores_case = self.key.is_some() && bucket.ends_with(DRIVE_SUFFIX);
        is_exact || match_kind.compare(&pattern, &name, ignores_case, self.requester).unwrap_or(!must_cover_all)
    }
}

#[cfg(test)]
mod tests;
