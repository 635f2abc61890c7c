//! The policy service admits restricted callers to a bucket, where they act in the name of its owner
//! (docs/s3/access-control.md). It validates new policies and reads the records that apply to a request; `access` makes
//! the decision.
//!
//! Invariant: a caller who acts in the name of another user can do only what that user's bucket allows (`Admission`).
//!
//! For each request of a restricted caller, one linearizable read returns the access settings of the bucket. If only
//! the object's ACL can admit the caller, both are read together. An ACL is in the same log entry as its object, so
//! nobody sees one without the other. A slow write is authorized again before its commit (`CredentialCheck`).

mod restricted;

pub use restricted::RestrictedCaller;

use std::sync::Arc;
use std::time::Instant;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account;
use onggi_cluster::metadata::bucket::{self, BucketPolicyRecord, BucketRecord, DefaultKey, Ownership};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::Author;
use onggi_cluster::metadata::view::MetadataView;
use onggi_types::format::Level;

use crate::access::BucketAccess;
use crate::access::credential_check::CredentialCheck;
use crate::access::key_limits::KeyLimits;
use crate::access::policy::pins::{self, PinnedPolicy};
use crate::access::policy::{Budget, Facts, Policy, PolicyFault, RequestOrigin, Requester, minio};
use crate::access::principal::Principal;
use crate::accounts::teams::TeamService;
use crate::buckets::access_logs::LoggedBucket;
use crate::deferred::Deferred;
use crate::drive::spaces;
use crate::error::{Error, Result};
use crate::metadata_access::{Lookup, MetadataAccess};
use crate::name::BucketName;
use crate::objects::bucket_view;
use crate::short_cache::ShortCache;

#[derive(Clone)]
pub struct PolicyService {
    metadata: MetadataAccess,
    /// A cache of bucket owners by bucket name. A stale entry admits nobody, because the old owner no longer has the
    /// bucket. `admit` then looks the owner up again.
    bucket_owners: Arc<ShortCache<String, Arc<Principal>>>,
}

/// The sender of a request.
#[derive(Clone, Debug)]
pub struct RequestSender {
    /// `None` if anonymous.
    pub principal: Option<Principal>,
    pub origin: RequestOrigin,
    /// The condition key values that are the same for all accesses of the request, excluding the principal's values.
    pub facts: Deferred<Facts>,
}

/// The user in whose name a request is executed.
#[derive(Debug)]
pub struct Admission {
    pub principal: Principal,
    /// The caller, if the request depends on what the bucket or the access key allows: another user, an owner whom the
    /// policy may deny something, or a limited key.
    pub restricted: Option<RestrictedCaller>,
    /// Set if requests for the bucket are logged.
    pub log: Option<Arc<LoggedBucket>>,
}

impl PolicyService {
    pub(crate) fn new(metadata: MetadataAccess) -> Self {
        Self { metadata, bucket_owners: Arc::default() }
    }

    /// Returns the policy document and the other access settings of the bucket.
    pub async fn access(&self, principal: &Principal, bucket: &BucketName) -> Result<BucketPolicyRecord> {
        let in_bucket = self
            .metadata
            .read_bucket(principal, bucket, |view, owner, bucket| bucket::query::bucket_policy(view, owner, bucket.id))
            .await?;
        Ok(in_bucket.found.unwrap_or_default())
    }

    /// Returns the policy document as a client sees it. It is empty if there is none.
    pub async fn document(&self, principal: &Principal, bucket: &BucketName) -> Result<String> {
        let stored = self.access(principal, bucket).await?.document;
        if let Some(document) = minio::unmarked(&stored) {
            Ok(document.to_owned())
        } else if PinnedPolicy::from_stored(&stored).has_pins() {
            self.metadata.read_system(move |view| PinnedPolicy::from_stored(&stored).to_client_document(view)).await
        } else {
            Ok(stored)
        }
    }

    /// Returns the parsed policy, or `None` if the bucket has none.
    pub async fn policy(&self, principal: &Principal, bucket: &BucketName) -> Result<Option<Policy>> {
        parse(&self.access(principal, bucket).await?, bucket)
    }

    /// Returns all settings that decide access to the bucket. `bucket_owner` is the bucket's owner. `key` is the
    /// object that the request is about, if any. The settings are read in its key range, so that the load spreads.
    pub async fn bucket_access(
        &self,
        bucket_owner: &Principal,
        bucket: &BucketName,
        key: Option<&str>,
    ) -> Result<BucketAccess> {
        let in_bucket = self
            .metadata
            .read_range_for_acl(bucket_owner, bucket, key, |view, owner, bucket| {
                bucket::query::bucket_policy(view, owner, bucket.id)
            })
            .await?;
        if bucket_view::is_drive(&in_bucket.bucket) {
            return Ok(BucketAccess::for_drive(bucket_owner.user));
        }
        let record = in_bucket.found.unwrap_or_default();
        let mut access = BucketAccess::new(bucket_owner.user, parse(&record, bucket)?, record);
        let BucketRecord { name, location, log_target, encryption, .. } = in_bucket.bucket;
        access.default_key = encryption.named_key().map(str::to_owned);
        access.encrypts = encryption.default_key != DefaultKey::None;
        access.has_minio_rights = self.metadata.dialect().has_minio_rights();
        access.log =
            log_target.map(|target| Arc::new(LoggedBucket { owner: bucket_owner.user, name, location, target }));
        Ok(access)
    }

    /// Returns whether all users exist.
    pub async fn all_users_exist(&self, users: Vec<UserId>) -> Result<bool> {
        self.metadata
            .read_system(move |view| {
                for user in &users {
                    if account::query::user(view, *user)?.is_none() {
                        return Ok(false);
                    }
                }
                Ok(true)
            })
            .await
    }

    /// Checks a policy before it is set, and returns its stored form. An empty document removes the policy, which is always
    /// allowed.
    pub(crate) async fn validate_new_policy(
        &self,
        principal: &Principal,
        name: &BucketName,
        document: String,
    ) -> Result<String> {
        if document.is_empty() {
            return Ok(document);
        }
        let access = self.access(principal, name).await?;
        let stored = self.metadata.read_system(move |view| pins::pin(view, &document)).await??;
        let policy = Policy::parse_stored(&stored, name, Level::NEWEST)?;
        if policy.grants_reserved_to_others(principal.user) {
            return Err(PolicyFault::not_enforced("An action of the owner for an identity of another account").into());
        }
        if Policy::parse_stored(&stored, name, Level(3)).is_err() {
            self.metadata.require_level(Level(4)).await?;
        } else if PinnedPolicy::from_stored(&stored).has_pins()
            || Policy::parse_stored(&stored, name, Level(2)).is_err()
        {
            self.metadata.require_level(Level(3)).await?;
        } else if policy.may_deny(principal.user) {
            // The first release does not evaluate the policy for the bucket's owner.
            self.metadata.require_level(Level(2)).await?;
        }
        if access.public_access_block.is_some_and(|block| block.block_public_policy) && policy.is_public() {
            return Err(PolicyFault::Public.into());
        }
        self.check_users(&policy).await?;
        Ok(stored)
    }

    /// Fails if a named user does not exist or has another name. Such a policy would admit nobody, or the wrong user.
    async fn check_users(&self, policy: &Policy) -> Result<()> {
        for named in policy.named_users() {
            let user = named.user;
            let existing = self.metadata.read_system(move |view| account::query::user(view, user)).await?;
            let is_same_user = existing.is_some_and(|user| named.name.as_ref().is_none_or(|name| *name == user.name));
            if !is_same_user {
                return Err(PolicyFault::malformed("Invalid principal in policy").into());
            }
        }
        Ok(())
    }

    /// Decides in whose name a request is executed. Users act in their own name in their own buckets and in buckets
    /// that do not exist. Elsewhere they are restricted callers, who may do what `RestrictedCaller::verdict` allows.
    /// `key` is the same as for `bucket_access`.
    pub async fn admit(&self, sender: RequestSender, bucket: &BucketName, key: Option<&str>) -> Result<Admission> {
        let mut bucket_owner = self.bucket_owner(bucket).await?;
        let mut may_be_stale = true;
        // The rare futures are boxed, because they are large and would enlarge that of every request.
        while let Some(owner) = bucket_owner {
            let error = if sender.principal.as_ref().is_some_and(|asks| asks.user == owner.user) {
                match self.access_of_owner(&owner, bucket, key).await {
                    Ok(access) => return self.admit_owner(sender, bucket, access).await,
                    Err(error) => error,
                }
            } else {
                match Box::pin(self.bucket_access(&owner, bucket, key)).await {
                    Ok(access) => return Box::pin(self.admit_non_owner(sender, bucket, &owner, access)).await,
                    Err(error) => error,
                }
            };
            match error {
                // The name belongs to another user by now.
                Error::AccessDenied if may_be_stale => may_be_stale = false,
                Error::Refused(Refusal::NoSuchBucket) if self.shows_missing_buckets(&sender) => return Err(error),
                // A policy that an older release accepted but this one does not enforce admits nobody. It is older than
                // the policies that restrict owners.
                Error::Refused(Refusal::NoSuchBucket) | Error::AccessDenied | Error::Policy(_) => {
                    return sender.admit_as_self(bucket.as_str());
                }
                error => return Err(error),
            }
            bucket_owner = Box::pin(self.look_up_bucket_owner(bucket, may_be_stale)).await?;
        }
        if self.shows_missing_buckets(&sender) && !Box::pin(self.bucket_name_exists(bucket)).await? {
            return Err(Error::Refused(Refusal::NoSuchBucket));
        }
        sender.admit_as_self(bucket.as_str())
    }

    /// Returns whether the admission tells the sender that a bucket is missing. Users learn it from the operation.
    fn shows_missing_buckets(&self, sender: &RequestSender) -> bool {
        sender.principal.is_none() && !self.metadata.dialect().has_minio_rights()
    }

    async fn admit_owner(
        &self,
        sender: RequestSender,
        bucket: &BucketName,
        access: Arc<BucketAccess>,
    ) -> Result<Admission> {
        let log = access.log.clone();
        let admission = if sender.is_limited() || access.restricts_owner() {
            let teams = self.teams_of(&sender, &access).await?;
            sender.admit_as_restricted_owner(access, teams, bucket.as_str())?
        } else {
            sender.admit_as_self(bucket.as_str())?
        };
        Ok(Admission { log, ..admission })
    }

    async fn admit_non_owner(
        &self,
        sender: RequestSender,
        bucket: &BucketName,
        bucket_owner: &Principal,
        mut access: BucketAccess,
    ) -> Result<Admission> {
        let teams = self.teams_of(&sender, &access).await?;
        let mut principal = Principal { credential_check: sender.credential_check(), ..bucket_owner.clone() };
        if let Some(caller) = sender.principal.as_ref()
            && bucket.is_drive()
        {
            let drive = (bucket_owner.user, vec![bucket.as_str().to_owned()]);
            let role = Box::pin(spaces::role_in(&self.metadata, drive, caller.user)).await?;
            access.member = role.map(|role| (caller.user, role));
            principal.author = Some(Arc::new(Author { user: caller.user, device: format!("{}'s S3", caller.name) }));
        }
        let log = access.log.clone();
        let restricted = RestrictedCaller::new(sender, Arc::new(access), teams, bucket.as_str());
        Ok(Admission { principal, log, restricted: Some(restricted) })
    }

    /// Returns the teams of the sender, if they can matter in the bucket.
    async fn teams_of(&self, sender: &RequestSender, access: &BucketAccess) -> Result<Vec<UserId>> {
        let Some(principal) = sender.principal.as_ref() else { return Ok(Vec::new()) };
        if !access.names_teams() {
            return Ok(Vec::new());
        }
        let teams = TeamService::new(self.metadata.clone());
        Box::pin(teams.cached_teams_of_user(principal.user)).await
    }

    /// Returns the settings of the bucket for a request of its owner.
    async fn access_of_owner(
        &self,
        owner: &Principal,
        bucket: &BucketName,
        key: Option<&str>,
    ) -> Result<Arc<BucketAccess>> {
        let now = Instant::now();
        let cache = &self.metadata.settings_cache.owner_access;
        // The entry may be that of an earlier bucket of this name.
        if let Some(cached) = cache.get(bucket.as_str(), now)
            && cached.owner() == owner.user
        {
            return Ok(cached);
        }
        let access = Arc::new(Box::pin(self.bucket_access(owner, bucket, key)).await?);
        cache.put(now, bucket.as_str().to_owned(), access.clone());
        Ok(access)
    }

    async fn bucket_name_exists(&self, bucket: &BucketName) -> Result<bool> {
        let name = bucket.as_str().to_owned();
        let existing = self.metadata.read_system(move |view| bucket::query::bucket_name(view, &name)).await?;
        Ok(existing.is_some())
    }

    /// Returns the owner of the bucket, which may be stale, or `None` if there is no owner or the owner is disabled.
    async fn bucket_owner(&self, bucket: &BucketName) -> Result<Option<Arc<Principal>>> {
        if let Some(bucket_owner) = self.bucket_owners.get(bucket.as_str(), Instant::now()) {
            return Ok(Some(bucket_owner));
        }
        Box::pin(self.look_up_bucket_owner(bucket, true)).await
    }

    async fn look_up_bucket_owner(&self, bucket: &BucketName, may_be_stale: bool) -> Result<Option<Arc<Principal>>> {
        let name = bucket.as_str().to_owned();
        let query = move |view: &dyn MetadataView| match bucket::query::bucket_name(view, &name)? {
            Some(existing) if !existing.pending => {
                let owner = account::query::user(view, existing.owner)?.filter(|owner| owner.enabled);
                Ok(owner.map(|owner| (owner, existing.key())))
            }
            _ => Ok(None),
        };
        let Lookup { found, read_at, .. } =
            self.metadata.look_up(query, move |owner| may_be_stale && owner.is_some()).await?;
        let Some((owner, key)) = found else { return Ok(None) };
        self.metadata.cache_owner_key(read_at, bucket.as_str().to_owned(), owner.id, key);
        let bucket_owner = Arc::new(Principal {
            // Hidden, because restricted callers would see it in listings, and the owner signs in with it.
            name: String::new(),
            admin: false,
            // The principal is cached, so `admit` adds the sender's checks for each request.
            ..Principal::new(owner, CredentialCheck::none())
        });
        self.bucket_owners.put(read_at, bucket.as_str().to_owned(), bucket_owner.clone());
        Ok(Some(bucket_owner))
    }
}

/// Returns whether a bucket allows some action to everybody. A policy that an older release accepted but this one does
/// not enforce admits nobody.
pub(crate) fn is_public(owner: UserId, bucket: &BucketRecord, record: BucketPolicyRecord) -> bool {
    let policy = BucketName::parse(&bucket.name).and_then(|name| parse(&record, &name));
    let access = policy.map(|policy| BucketAccess::new(owner, policy, record));
    !bucket_view::is_drive(bucket) && access.is_ok_and(|access| access.is_public())
}

fn parse(access: &BucketPolicyRecord, bucket: &BucketName) -> Result<Option<Policy>> {
    match access.document.as_str() {
        "" => Ok(None),
        document => Ok(Some(Policy::parse_stored(document, bucket, access.policy_level)?)),
    }
}

impl RequestSender {
    /// Admits a request that no bucket policy decides, in the sender's own name. Services then allow access only to the
    /// sender's own buckets. `bucket` is empty if the request names no bucket.
    pub fn admit_as_self(self, bucket: &str) -> Result<Admission> {
        match self.principal {
            None => Err(Error::AccessDenied),
            Some(principal) if principal.limits.is_none() => Ok(Admission { principal, restricted: None, log: None }),
            Some(ref principal) => {
                let access = BucketAccess::for_new_bucket(principal.user, Ownership::Unset);
                self.admit_as_restricted_owner(Arc::new(access), Vec::new(), bucket)
            }
        }
    }

    /// Admits the bucket's owner as a restricted caller, so that `RestrictedCaller::verdict` decides each access.
    fn admit_as_restricted_owner(
        self,
        access: Arc<BucketAccess>,
        teams: Vec<UserId>,
        bucket: &str,
    ) -> Result<Admission> {
        let principal = self.principal.clone().ok_or(Error::AccessDenied)?;
        let restricted = RestrictedCaller::new(self, access, teams, bucket);
        Ok(Admission { principal: Principal { limits: None, ..principal }, restricted: Some(restricted), log: None })
    }

    /// Returns the checks of the sender's credential. An anonymous sender has none.
    fn credential_check(&self) -> CredentialCheck {
        match &self.principal {
            Some(principal) => principal.credential_check.clone(),
            None => CredentialCheck::none(),
        }
    }

    fn is_limited(&self) -> bool {
        self.limits().is_some()
    }

    pub fn limits(&self) -> Option<&KeyLimits> {
        self.principal.as_ref()?.limits.as_deref()
    }

    /// Returns the facts of the request and of its principal.
    pub fn all_facts(&self) -> Facts {
        let mut facts = self.principal.as_ref().map(Principal::facts).unwrap_or_default();
        facts.overlay(&self.facts);
        facts
    }

    /// Returns the sender as policies see it. `facts` must be the result of `all_facts`. `owner` is the account that
    /// owns the bucket or role.
    pub fn requester<'a>(
        &'a self,
        facts: &'a Facts,
        budget: &'a Budget,
        owner: UserId,
        bucket: &'a str,
    ) -> Requester<'a> {
        let principal = self.principal.as_ref();
        let identity = principal.and_then(Principal::identity);
        let account_name = principal.filter(|principal| principal.user != owner);
        Requester {
            user: principal.map(|principal| principal.user),
            identity,
            origin: self.origin,
            teams: &[],
            facts,
            owner: Some(owner),
            bucket,
            account_name: account_name.map(|principal| principal.name.as_str()),
            budget: Some(budget),
        }
    }
}

// Authorization: every operation of every API is checked by this function. Users may do everything in their own
// buckets, and nothing in those of others. Admins are no exception: they manage users, but do not read their data.
// Services cannot be called without a principal. A caller whom the owner admits, by a bucket's policy or ACLs
// (`access`) or by a share link (`shares`), acts in the owner's name.

pub fn authorize(principal: &Principal, bucket_owner: UserId) -> Result<()> {
    if principal.user == bucket_owner && principal.required_grant.is_none() && principal.limits.is_none() {
        Ok(())
    } else {
        Err(Error::AccessDenied)
    }
}

#[cfg(test)]
mod tests;
