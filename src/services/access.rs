//! Decides whether a request is allowed, from the bucket's owner, its policy, the access control lists (ACLs) of the
//! bucket and the object, the public access block and the object ownership (docs/s3/access-control.md). It also decides
//! which ACLs a bucket accepts. Both decisions are pure functions. `policy` evaluates policies, and `authorization`
//! reads the records.
//!
//! Invariant: a request is refused unless one of these settings allows it, and a Deny in the policy always wins.

pub mod authorization;
pub mod credential_check;
pub mod key_limits;
pub mod policy;
pub(crate) mod principal;
pub mod trust;

use std::sync::Arc;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::acl::{Acl, GRANTS_MAX, Grant, Grantee, Permission};
use onggi_cluster::metadata::bucket::{BucketPolicyRecord, Ownership, PublicAccessBlock};
use onggi_cluster::metadata::tree::MemberRole;

use crate::access::policy::{Access, Action, Policy, Requester};
use crate::buckets::access_logs::LoggedBucket;

/// A bucket's settings for access by users other than its owner.
#[derive(Clone, Debug)]
pub struct BucketAccess {
    owner: UserId,
    policy: Option<Policy>,
    block: PublicAccessBlock,
    ownership: Ownership,
    /// `None`: the bucket is private.
    acl: Option<Acl>,
    /// In the bucket of a team space, the sender of the request with their role.
    member: Option<(UserId, MemberRole)>,
    /// Set if requests for the bucket are logged.
    pub(super) log: Option<Arc<LoggedBucket>>,
    /// The named encryption key for new objects whose request names no key.
    pub default_key: Option<String>,
    /// Whether the bucket encrypts new objects by default.
    pub encrypts: bool,
    /// Whether the store has MinIO's rights. The ACL headers of an upload have no effect then.
    pub has_minio_rights: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Allowed,
    Refused,
    /// Only the object's ACL can allow the request, so the decision waits until the object has been read.
    IfObjectAllows(ObjectGrant),
}

/// A permission that the ACL of an object must still give.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectGrant {
    /// `None` if anonymous.
    user: Option<UserId>,
    permission: Permission,
    ignores_public: bool,
}

/// Which ACL decides about an action, and the permission that it needs there ("Mapping of ACL permissions and access
/// policy permissions", Amazon S3 User Guide). A policy can allow all actions, ACLs only these.
enum AclRequirement {
    Bucket(Permission),
    Object(Permission),
}

fn acl_requirement(action: Action) -> Option<AclRequirement> {
    Some(match action {
        Action::ListBucket | Action::ListBucketVersions | Action::ListBucketMultipartUploads => {
            AclRequirement::Bucket(Permission::Read)
        }
        Action::PutObject => AclRequirement::Bucket(Permission::Write),
        Action::GetBucketAcl => AclRequirement::Bucket(Permission::ReadAcp),
        Action::PutBucketAcl => AclRequirement::Bucket(Permission::WriteAcp),
        Action::GetObject | Action::GetObjectVersion => AclRequirement::Object(Permission::Read),
        Action::GetObjectAcl | Action::GetObjectVersionAcl => AclRequirement::Object(Permission::ReadAcp),
        Action::PutObjectAcl | Action::PutObjectVersionAcl => AclRequirement::Object(Permission::WriteAcp),
        _ => return None,
    })
}

/// Returns whether a member of a team space with this role may do the action. As in the drive, viewers see only
/// current versions, and only managers delete permanently.
fn is_allowed_for_role(action: Action, role: MemberRole) -> bool {
    match action {
        Action::GetObject
        | Action::GetObjectAttributes
        | Action::GetObjectTagging
        | Action::ListBucket
        | Action::GetBucketLocation => true,
        Action::GetObjectVersion
        | Action::GetObjectVersionAttributes
        | Action::GetObjectVersionTagging
        | Action::ListBucketVersions
        | Action::PutObject
        | Action::PutObjectTagging
        | Action::DeleteObject
        | Action::AbortMultipartUpload
        | Action::ListMultipartUploadParts
        | Action::ListBucketMultipartUploads => role != MemberRole::Viewer,
        Action::DeleteObjectVersion => role == MemberRole::Manager,
        _ => false,
    }
}

impl BucketAccess {
    pub(super) fn new(owner: UserId, policy: Option<Policy>, record: BucketPolicyRecord) -> Self {
        let block = record.public_access_block.unwrap_or_default();
        Self {
            owner,
            policy,
            block,
            ownership: record.ownership,
            acl: record.acl,
            member: None,
            log: None,
            default_key: None,
            encrypts: false,
            has_minio_rights: false,
        }
    }

    /// Returns the access settings of a drive, which has neither a policy nor ACLs.
    pub(super) fn for_drive(owner: UserId) -> Self {
        let record = BucketPolicyRecord { ownership: Ownership::BucketOwnerEnforced, ..BucketPolicyRecord::default() };
        Self::new(owner, None, record)
    }

    /// Decides about a request, in the order of Amazon S3.
    pub fn decide(&self, requester: Requester<'_>, access: &Access) -> Verdict {
        let is_owner = requester.user == Some(self.owner);
        // The owner can always manage the policy. Otherwise owners could lock themselves out permanently.
        let is_policy_action =
            matches!(access.action, Action::GetBucketPolicy | Action::PutBucketPolicy | Action::DeleteBucketPolicy);
        if self.denies(requester, access) && !(is_owner && is_policy_action) {
            return Verdict::Refused;
        }
        if is_owner {
            return Verdict::Allowed;
        }
        let is_reserved = access.action.is_reserved() && !(requester.user.is_none() && self.opens_reserved_actions());
        if self.is_restricted() || is_reserved {
            return Verdict::Refused;
        }
        if self.role_allows(requester.user, access.action)
            || self.policy.as_ref().is_some_and(|policy| policy.allows(requester, access))
        {
            return Verdict::Allowed;
        }
        if !self.has_acls() {
            return Verdict::Refused;
        }
        match acl_requirement(access.action) {
            Some(AclRequirement::Object(permission)) => {
                Verdict::IfObjectAllows(self.required_grant(requester.user, permission))
            }
            Some(AclRequirement::Bucket(permission)) if self.acl_grants(requester.user, permission) => Verdict::Allowed,
            Some(AclRequirement::Bucket(_)) | None => Verdict::Refused,
        }
    }

    fn role_allows(&self, user: Option<UserId>, action: Action) -> bool {
        self.member.is_some_and(|(member, role)| user == Some(member) && is_allowed_for_role(action, role))
    }

    fn required_grant(&self, user: Option<UserId>, permission: Permission) -> ObjectGrant {
        ObjectGrant { user, permission, ignores_public: self.block.ignore_public_acls }
    }

    /// Returns whether the ACL of the bucket gives a permission.
    fn acl_grants(&self, user: Option<UserId>, permission: Permission) -> bool {
        self.has_acls() && self.required_grant(user, permission).is_granted_by(self.acl.as_ref())
    }

    /// Returns whether the policy denies the request explicitly.
    pub fn denies(&self, requester: Requester<'_>, access: &Access) -> bool {
        self.policy
            .as_ref()
            .is_some_and(|policy| policy.denies(requester, access) || policy.denies_caller(requester, access))
    }

    /// Returns whether the policy allows the access to an IAM user or role of the bucket's own account.
    pub fn allows_own_identity(&self, requester: Requester<'_>, access: &Access) -> bool {
        requester.user == Some(self.owner)
            && self.policy.as_ref().is_some_and(|policy| policy.allows_identity(requester, access))
    }

    pub fn needs_object_tags(&self) -> bool {
        self.policy.as_ref().is_some_and(Policy::needs_object_tags)
    }

    pub fn has_minio_policy(&self) -> bool {
        self.policy.as_ref().is_some_and(Policy::is_minio)
    }

    /// Returns whether the policy can give the owner's actions and named keys to anonymous callers, as in MinIO. In other
    /// stores, the mark must not let the author of a policy grant more than without it.
    fn opens_reserved_actions(&self) -> bool {
        self.has_minio_rights && self.has_minio_policy()
    }

    pub fn names_teams(&self) -> bool {
        self.policy.as_ref().is_some_and(Policy::names_teams)
    }

    /// Returns whether the policy may deny something to the owner.
    pub fn restricts_owner(&self) -> bool {
        self.policy.as_ref().is_some_and(|policy| policy.may_deny(self.owner))
    }

    /// Returns whether the policy may allow one of these actions for some key. `decide` is asked for each key later.
    pub fn may_allow(&self, user: Option<UserId>, teams: &[UserId], actions: &[Action]) -> bool {
        let may_allow = |policy: &Policy| policy.may_allow(user, teams, actions);
        user == Some(self.owner)
            || actions.iter().any(|action| self.role_allows(user, *action))
            || (!self.is_restricted() && self.policy.as_ref().is_some_and(may_allow))
    }

    /// Returns whether somebody who writes an object may also open it to others. A policy that only allows
    /// `s3:PutObject` does not let restricted callers publish anything.
    pub fn may_set_acl_on_write(&self, requester: Requester<'_>, write: &Access) -> bool {
        match self.decide(requester, &write.with_action(Action::PutObjectAcl)) {
            Verdict::Allowed => true,
            Verdict::Refused => false,
            Verdict::IfObjectAllows(_) => self.acl_grants(requester.user, Permission::Write),
        }
    }

    /// Returns whether only the owner has access, because `RestrictPublicBuckets` is set and the policy is public.
    fn is_restricted(&self) -> bool {
        self.block.restrict_public_buckets && self.policy.as_ref().is_some_and(Policy::is_public)
    }

    /// Returns whether the bucket allows some action to everybody, or to everybody with an account. Single objects can
    /// be public even if the bucket is not.
    pub fn is_public(&self) -> bool {
        let by_policy = self.policy.as_ref().is_some_and(Policy::is_public);
        !self.is_restricted() && (by_policy || self.effective_bucket_acl().is_public())
    }

    /// Returns whether ACLs have an effect.
    pub fn has_acls(&self) -> bool {
        self.ownership != Ownership::BucketOwnerEnforced
    }
}

impl ObjectGrant {
    /// Returns whether `acl` grants the permission. `None` means the private ACL of the bucket's owner.
    pub(super) fn is_granted_by(self, acl: Option<&Acl>) -> bool {
        let Some(acl) = acl else { return false };
        let is_acl_permission = matches!(self.permission, Permission::ReadAcp | Permission::WriteAcp);
        let is_granted = |grant: &Grant| {
            let is_enough = grant.permission == Permission::FullControl || grant.permission == self.permission;
            is_enough
                && match grant.grantee {
                    Grantee::User(named) => self.user == Some(named),
                    Grantee::AllUsers => !self.ignores_public,
                    Grantee::AuthenticatedUsers => !self.ignores_public && self.user.is_some(),
                    Grantee::LogDelivery => false,
                }
        };
        (is_acl_permission && self.user == Some(acl.owner)) || acl.grants.iter().any(is_granted)
    }
}

// New ACLs: what a request asks for, and what is stored.

/// The ACLs that have a name ("Canned ACL", Amazon S3 User Guide).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CannedAcl {
    Private,
    PublicRead,
    PublicReadWrite,
    AuthenticatedRead,
    BucketOwnerRead,
    BucketOwnerFullControl,
    /// For buckets only.
    LogDeliveryWrite,
}

/// An ACL as a request describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestedAcl {
    Canned(CannedAcl),
    /// The whole list. The owner is not added.
    Grants(Vec<Grant>),
}

/// Why an ACL is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AclFault {
    #[error("the bucket does not allow access control lists (its object ownership is BucketOwnerEnforced)")]
    Disabled,
    #[error("public access control lists are prevented by the BlockPublicAcls setting of the bucket")]
    Public,
    #[error("an access control list has at most {GRANTS_MAX} grants")]
    TooLong,
}

const CANNED_ACLS: [(CannedAcl, &str); 7] = [
    (CannedAcl::Private, "private"),
    (CannedAcl::PublicRead, "public-read"),
    (CannedAcl::PublicReadWrite, "public-read-write"),
    (CannedAcl::AuthenticatedRead, "authenticated-read"),
    (CannedAcl::BucketOwnerRead, "bucket-owner-read"),
    (CannedAcl::BucketOwnerFullControl, "bucket-owner-full-control"),
    (CannedAcl::LogDeliveryWrite, "log-delivery-write"),
];

impl CannedAcl {
    pub fn parse(name: &str) -> Option<Self> {
        CANNED_ACLS.iter().find(|(_, known)| *known == name).map(|(canned, _)| *canned)
    }

    pub fn name(self) -> &'static str {
        CANNED_ACLS.iter().find(|(canned, _)| *canned == self).map_or("", |(_, name)| name)
    }

    /// Returns whether the ACL grants access only to the owners of the object and the bucket.
    pub fn is_owners_only(self) -> bool {
        matches!(self, Self::Private | Self::BucketOwnerRead | Self::BucketOwnerFullControl)
    }

    /// Returns the grants for everybody except `owner`.
    fn grants(self, owner: UserId, bucket_owner: UserId) -> Vec<Grant> {
        let mut grants = match self {
            Self::Private => vec![],
            Self::PublicRead => vec![(Grantee::AllUsers, Permission::Read)],
            Self::PublicReadWrite => {
                vec![(Grantee::AllUsers, Permission::Read), (Grantee::AllUsers, Permission::Write)]
            }
            Self::AuthenticatedRead => vec![(Grantee::AuthenticatedUsers, Permission::Read)],
            Self::BucketOwnerRead => vec![(Grantee::User(bucket_owner), Permission::Read)],
            Self::BucketOwnerFullControl => vec![(Grantee::User(bucket_owner), Permission::FullControl)],
            Self::LogDeliveryWrite => {
                vec![(Grantee::LogDelivery, Permission::Write), (Grantee::LogDelivery, Permission::ReadAcp)]
            }
        };
        grants.retain(|(grantee, _)| *grantee != Grantee::User(owner));
        grants.into_iter().map(|(grantee, permission)| Grant { grantee, permission }).collect()
    }
}

impl BucketAccess {
    /// Returns the access settings of a bucket that is about to be created.
    pub fn for_new_bucket(owner: UserId, ownership: Ownership) -> Self {
        Self::new(owner, None, BucketPolicyRecord { ownership, ..BucketPolicyRecord::default() })
    }

    pub fn owner(&self) -> UserId {
        self.owner
    }

    /// Validates a requested bucket ACL and returns the ACL to store. `None` means private.
    pub fn acl_of_bucket(&self, requested: &RequestedAcl) -> Result<Option<Acl>, AclFault> {
        self.validate_acl(self.owner, requested)
    }

    /// Returns the ACL to store for a new object. `writer` is `None` if the request is anonymous; the object then
    /// belongs to the owner of the bucket.
    pub fn acl_of_new_object(&self, writer: Option<UserId>, requested: &RequestedAcl) -> Result<Option<Acl>, AclFault> {
        let belongs_to_bucket_owner = match self.ownership {
            Ownership::BucketOwnerEnforced => true,
            Ownership::ObjectWriter => false,
            Ownership::Unset | Ownership::BucketOwnerPreferred => {
                *requested == RequestedAcl::Canned(CannedAcl::BucketOwnerFullControl)
            }
        };
        let acl_owner = if belongs_to_bucket_owner { self.owner } else { writer.unwrap_or(self.owner) };
        self.validate_acl(acl_owner, requested)
    }

    /// Returns the new ACL to store for an existing object. The object's owner stays the same.
    pub fn acl_of_object(&self, existing: Option<&Acl>, requested: &RequestedAcl) -> Result<Option<Acl>, AclFault> {
        self.validate_acl(existing.map_or(self.owner, |acl| acl.owner), requested)
    }

    fn validate_acl(&self, owner: UserId, requested: &RequestedAcl) -> Result<Option<Acl>, AclFault> {
        let private = Acl::private(owner);
        let acl = match requested {
            RequestedAcl::Canned(canned) => {
                let grants = private.grants.iter().copied().chain(canned.grants(owner, self.owner));
                Acl { owner, grants: grants.collect() }
            }
            RequestedAcl::Grants(grants) => Acl { owner, grants: grants.clone() },
        };
        let is_private = match requested {
            RequestedAcl::Canned(canned) => canned.is_owners_only(),
            RequestedAcl::Grants(_) => acl == private,
        };
        if !self.has_acls() && !is_private {
            return Err(AclFault::Disabled);
        }
        if acl.grants.len() > GRANTS_MAX {
            return Err(AclFault::TooLong);
        }
        if self.block.block_public_acls && acl.is_public() {
            return Err(AclFault::Public);
        }
        Ok(Some(acl).filter(|acl| *acl != Acl::private(self.owner)))
    }

    /// Returns the bucket's ACL without the grants that have no effect.
    pub fn effective_bucket_acl(&self) -> Acl {
        self.effective_acl(self.acl.as_ref())
    }

    /// Returns an ACL of the bucket or of one of its objects, without the grants that have no effect.
    pub fn effective_acl(&self, acl: Option<&Acl>) -> Acl {
        let mut acl = match acl {
            Some(acl) if self.has_acls() => acl.clone(),
            _ => Acl::private(self.owner),
        };
        acl.grants.retain(|grant| !(self.block.ignore_public_acls && grant.grantee.is_public()));
        acl
    }
}

#[cfg(test)]
mod tests;
