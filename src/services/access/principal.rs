//! Principal: the authenticated user of a request.

use std::sync::Arc;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::UserRecord;
use onggi_cluster::metadata::account::iam::{IamKind, IamUserRecord};
use onggi_cluster::metadata::notification::EventRequest;
use onggi_cluster::metadata::object::Pairs;
use onggi_cluster::metadata::tree::Author;

use super::key_limits::{IamIdentity, KeyLimits};
use crate::access::ObjectGrant;
use crate::access::credential_check::CredentialCheck;
use crate::access::policy::{Facts, minio};
use crate::deferred::Deferred;

pub use onggi_formats::aws_id::{account_id, parse_account_id};
pub use onggi_formats::key_pair::Secret;

#[derive(Clone, Debug)]
pub struct Principal {
    pub user: UserId,
    pub name: String,
    /// Whether the user may use the admin API. It does not give access to other users' data (see
    /// `access::authorization`).
    pub admin: bool,
    pub access_key: String,
    /// Maximum size of the user's buckets in bytes. `None` is unlimited.
    pub quota_bytes: Option<u64>,
    /// Set if the request may use only an object whose ACL grants this permission to the sender. Services then refuse
    /// everything else.
    pub required_grant: Option<ObjectGrant>,
    /// Set if a policy decision depended on these tags of the object. Services then treat an object with other tags as
    /// not found.
    pub tags_seen: Option<Arc<Pairs>>,
    /// Set if the access key may do less than its user. Services refuse such a principal, until `PolicyService::admit` has
    /// checked the limits.
    pub limits: Option<Arc<KeyLimits>>,
    /// Set if a member of a team space uses its bucket in the name of the space.
    pub author: Option<Arc<Author>>,
    /// The request that event notifications describe. Its sender need not be this user.
    pub request: Option<Deferred<EventRequest>>,
    /// The checks that are repeated before each commit. They concern the sender of the request, who need not be this
    /// user.
    pub credential_check: CredentialCheck,
}

/// Returns the ARN of an IAM user, or of the owner of an account, whose path is `/`.
fn user_arn(account: UserId, path: &str, name: &str) -> String {
    iam_arn(account, "user", path, name)
}

/// `kind` is `user`, `group`, `role` or `policy`.
pub fn iam_arn(account: UserId, kind: &str, path: &str, name: &str) -> String {
    format!("arn:aws:iam::{}:{kind}{path}{name}", account_id(account))
}

/// Returns the ARN of an IAM user, group, role or managed policy.
pub fn identity_arn(account: UserId, identity: &IamUserRecord) -> String {
    let kind = match identity.kind {
        IamKind::User => "user",
        IamKind::Role { .. } => "role",
        IamKind::Group => "group",
        IamKind::ManagedPolicy { .. } => "policy",
    };
    iam_arn(account, kind, &identity.path, identity.shown_name())
}

/// Returns the ARN of a session that GetFederationToken issued.
pub fn federated_user_arn(account: UserId, name: &str) -> String {
    format!("arn:aws:sts::{}:federated-user/{name}", account_id(account))
}

/// The key of the fact that holds a federated user's name. No policy can refer to this key.
pub(crate) const FEDERATED_USER: &str = "federated user";

impl Principal {
    /// Creates a principal with all rights of the user, and without an access key. To act in the user's name for a
    /// caller, pass a clone of the caller's `credential_check`.
    pub fn new(user: UserRecord, credential_check: CredentialCheck) -> Self {
        Self {
            user: user.id,
            name: user.name,
            admin: user.admin,
            access_key: String::new(),
            quota_bytes: user.quota_bytes,
            required_grant: None,
            tags_seen: None,
            limits: None,
            author: None,
            request: None,
            credential_check,
        }
    }

    /// Returns the user if they authenticated with a password, or with a session or token obtained by a password.
    /// Returns `None` for an access key.
    pub fn signed_in_user(&self) -> Option<UserId> {
        self.access_key.is_empty().then_some(self.user)
    }

    /// Returns the IAM user that the access key belongs to, or `None` if it belongs to the account's owner or to a
    /// role.
    pub fn iam_user(&self) -> Option<&IamIdentity> {
        self.identity().filter(|identity| identity.session.is_none())
    }

    /// Returns the IAM user or role that the access key belongs to.
    pub fn identity(&self) -> Option<&IamIdentity> {
        self.limits.as_ref()?.identity.as_ref()
    }

    /// Returns the name of the session, if GetFederationToken issued the session.
    pub fn federated_user(&self) -> Option<&str> {
        self.limits.as_ref()?.federated_user.as_deref()
    }

    /// Returns the ARN of the request's sender.
    pub fn arn(&self) -> String {
        if let Some(name) = self.federated_user() {
            return federated_user_arn(self.user, name);
        }
        match self.identity() {
            Some(IamIdentity { name, session: Some(session), .. }) => {
                format!("arn:aws:sts::{}:assumed-role/{name}/{session}", account_id(self.user))
            }
            Some(user) => user_arn(self.user, &user.path, &user.name),
            None => user_arn(self.user, "/", &self.name),
        }
    }

    /// Returns the unique id of the request's sender, as in `aws:userid`.
    pub fn unique_id(&self) -> String {
        if let Some(name) = self.federated_user() {
            return format!("{}:{name}", account_id(self.user));
        }
        match self.identity() {
            Some(IamIdentity { id, session: Some(session), .. }) => format!("{id}:{session}"),
            Some(user) => user.id.clone(),
            None => account_id(self.user),
        }
    }

    /// Returns the condition key values that describe the sender ("Principal key values", IAM User Guide).
    pub fn facts(&self) -> Facts {
        let mut facts = self.limits.as_ref().map(|limits| limits.facts.clone()).unwrap_or_default();
        facts.add("aws:userid", self.unique_id());
        if self.limits.as_deref().is_some_and(KeyLimits::has_minio_policy)
            && self.iam_user().is_none_or(|user| user.name != self.access_key)
        {
            facts.add(minio::DERIVED_KEY, "");
        }
        match (self.federated_user(), self.identity()) {
            (Some(name), _) => {
                facts.add("aws:principalarn", self.arn());
                facts.add(FEDERATED_USER, name);
            }
            (None, Some(IamIdentity { name, path, session: Some(_), .. })) => {
                facts.add("aws:principalarn", iam_arn(self.user, "role", path, name));
            }
            (None, user) => {
                facts.add("aws:principalarn", self.arn());
                facts.add("aws:username", user.map_or(self.name.as_str(), |user| user.name.as_str()));
            }
        }
        facts
    }
}
