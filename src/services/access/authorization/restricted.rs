//! Decides the accesses of a restricted caller one by one, from the bucket's settings and the limits of the caller's key.

use std::sync::Arc;
use std::time::Instant;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::named_key::DEFAULT_KEY;

use crate::Services;
use crate::access::authorization::{Admission, RequestSender};
use crate::access::key_limits::KeyLimits;
use crate::access::policy::{Access, AccessTarget, Action, Budget, Facts, Requester};
use crate::access::principal::Principal;
use crate::access::{BucketAccess, ObjectGrant, Verdict};
use crate::error::Error;
use crate::name::BucketName;

/// A caller whose accesses are decided one by one: another account, an anonymous caller, a limited key, or an owner
/// whom the policy may deny something.
#[derive(Debug)]
pub struct RestrictedCaller {
    pub sender: RequestSender,
    pub access: Arc<BucketAccess>,
    /// Empty for operations without a bucket.
    pub bucket: String,
    /// The accesses by which the operation was admitted.
    pub admitted: Vec<Access>,
    /// The condition key values of the request and of its principal.
    facts: Facts,
    /// The principal's teams. They are looked up only if the bucket's policy names a team.
    teams: Vec<UserId>,
    budget: Budget,
    admitted_at: Instant,
}

impl RestrictedCaller {
    pub(super) fn new(sender: RequestSender, access: Arc<BucketAccess>, teams: Vec<UserId>, bucket: &str) -> Self {
        Self {
            facts: sender.all_facts(),
            teams,
            budget: Budget::default(),
            sender,
            access,
            bucket: bucket.to_owned(),
            admitted: Vec::new(),
            admitted_at: Instant::now(),
        }
    }

    /// Adds a check to `bucket_owner`, the principal of the admission, so that it can commit only while the accesses in
    /// `decided` are still allowed. `needed` is the permission that the object's ACL granted.
    pub fn recheck_before_commit(
        &self,
        services: &Services,
        bucket_owner: &mut Principal,
        decided: Vec<Access>,
        needed: Option<ObjectGrant>,
    ) {
        let policies = services.policies.clone();
        let identity = services.identity.clone();
        let admitted = Arc::new((policies, identity, self.sender.clone(), self.bucket.clone(), decided));
        let owner = self.access.owner();
        bucket_owner.credential_check.recheck_before_commit_since(self.admitted_at, move || {
            let admitted = admitted.clone();
            async move {
                let (policies, identity, sender, bucket, decided) = &*admitted;
                let mut sender = sender.clone();
                if let Some(principal) =
                    sender.principal.as_mut().filter(|principal| principal.signed_in_user().is_none())
                {
                    let token = principal.limits.as_ref().and_then(|limits| limits.session_token.clone());
                    *principal = identity.current_principal(&principal.access_key, token.as_ref()).await?;
                }
                let key = decided.first().and_then(object_key);
                let Admission { principal, restricted, .. } =
                    policies.admit(sender, &BucketName::parse(bucket)?, key).await?;
                let is_still_allowed = |restricted: Self| {
                    decided.iter().all(|access| match restricted.verdict(access) {
                        Verdict::IfObjectAllows(grant) => Some(grant) == needed,
                        verdict => verdict == Verdict::Allowed,
                    })
                };
                if principal.user == owner && restricted.is_none_or(is_still_allowed) {
                    Ok(())
                } else {
                    Err(Error::AccessDenied)
                }
            }
        });
    }

    /// Decides one access. Every API that reaches a bucket calls this function.
    pub fn verdict(&self, access: &Access) -> Verdict {
        // Only a key with all rights may change a policy that denies it.
        let is_denied = self.sender.is_limited() && self.access.denies(self.requester(), access);
        if !is_denied && self.key_allows_in_bucket(access) {
            self.access.decide(self.requester(), access)
        } else {
            Verdict::Refused
        }
    }

    /// Returns whether the access key's limits allow the access, regardless of its user's rights.
    pub fn key_allows(&self, bucket: &str, access: &Access) -> bool {
        self.sender.limits().is_none_or(|limits| limits.allow(self.requester_in_own_account(bucket), access))
    }

    /// Returns whether the access key's limits allow the access in this bucket. Within one account, an Allow in either
    /// the identity's policy or the bucket's policy suffices.
    fn key_allows_in_bucket(&self, access: &Access) -> bool {
        let limits_allow = |limits: &KeyLimits| {
            limits.allow_given_resource_policy(self.requester_in_own_account(&self.bucket), access)
        };
        self.key_allows(&self.bucket, access)
            || (self.access.allows_own_identity(self.requester(), access)
                && self.sender.limits().is_some_and(limits_allow))
    }

    /// Returns the sender as the policies of its own account see it.
    fn requester_in_own_account<'a>(&'a self, bucket: &'a str) -> Requester<'a> {
        Requester { bucket, account_name: None, ..self.requester() }
    }

    /// Returns whether the sender may read or write under a named key, where the bucket admits them. As on AWS, the default
    /// key needs no permission, and anonymous requests get none, except by a policy of MinIO's.
    pub fn may_use_key(&self, action: Action, name: &str) -> bool {
        let access = Access::new(action, AccessTarget::NamedKey(name.to_owned()));
        (self.user().is_some() || self.access.opens_reserved_actions())
            && (name == DEFAULT_KEY || self.key_allows(&self.bucket, &access))
    }

    /// Returns whether a policy of MinIO's decides about the caller in this bucket.
    pub fn follows_minio(&self) -> bool {
        match self.user() {
            None => self.access.has_minio_policy(),
            Some(_) => self.is_owner() && self.sender.limits().is_some_and(KeyLimits::has_minio_policy),
        }
    }

    /// Returns whether the decision depends on the tags that an object has.
    pub fn needs_object_tags(&self) -> bool {
        self.access.needs_object_tags() || self.sender.limits().is_some_and(KeyLimits::needs_object_tags)
    }

    /// Returns whether the sender may give others access to the object that they write.
    pub fn may_set_acl_on_write(&self, write: &Access) -> bool {
        self.key_allows_in_bucket(&write.with_action(Action::PutObjectAcl))
            && self.access.may_set_acl_on_write(self.requester(), write)
    }

    /// Returns whether a Deny applies, of the bucket or of the access key.
    pub fn has_deny(&self, access: &Access) -> bool {
        let key_denies = |limits: &KeyLimits| limits.deny(self.requester_in_own_account(&self.bucket), access);
        self.sender.limits().is_some_and(key_denies) || self.access.denies(self.requester(), access)
    }

    /// Returns whether a Deny applies, or the access key does not allow the access.
    pub fn is_denied(&self, access: &Access) -> bool {
        !self.key_allows_in_bucket(access) || self.access.denies(self.requester(), access)
    }

    /// Checks a request before its target is known. `verdict` decides later.
    pub fn may_be_allowed(&self, actions: &[Action]) -> bool {
        self.access.may_allow(self.user(), &self.teams, actions)
    }

    fn requester(&self) -> Requester<'_> {
        let requester = self.sender.requester(&self.facts, &self.budget, self.access.owner(), &self.bucket);
        Requester { teams: &self.teams, ..requester }
    }

    /// Returns whether the request has used up its budget for policy evaluation. Every further access is then refused.
    pub fn has_spent_budget(&self) -> bool {
        self.budget.is_spent()
    }

    /// Returns whether the sender owns the bucket.
    pub fn is_owner(&self) -> bool {
        self.user() == Some(self.access.owner())
    }

    /// Returns the sender's user, or `None` if the request is anonymous.
    pub fn user(&self) -> Option<UserId> {
        self.sender.principal.as_ref().map(|principal| principal.user)
    }
}

fn object_key(access: &Access) -> Option<&str> {
    if let AccessTarget::Object(key) = &access.target { Some(key.as_str()) } else { None }
}
