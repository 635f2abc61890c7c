//! The table of all IAM and STS calls, and the implementation of the IAM calls.
//!
//! This module checks their parameters and who may make them. `services::accounts::identity` stores the records.
//!
//! Invariant: only a key with all rights of an account can change its IAM users, so that no key can create a key with
//! more rights than it has itself.

mod reads;
mod sessions;

use sessions::ROLE_SECONDS;
pub use sessions::SESSION_SECONDS;

use http::StatusCode;
use onggi_cluster::metadata::account::iam::{
    BUILT_IN_POLICY, GROUP, IamChange, IamKind, IamPolicy, IamUpdate, KeyRights, MANAGED_POLICY, ROLE, built_in_policy,
};
use onggi_cluster::metadata::limits::BUCKET_TAGS;
use onggi_cluster::metadata::object::Pairs;
use onggi_formats::text::straightened;
use onggi_observability::access;

use crate::iam::responses::{Content, ListedIdentity};
use crate::iam::{IamFault, Result};
use crate::router::Query;
use onggi_cluster::metadata::dialect::Dialect;
use onggi_formats::minio_identity::{ESCAPED_SLASH, is_valid_name};
use onggi_services::access::authorization::RequestSender;
use onggi_services::accounts::identity::{KeyEntry, NewIamUser};
use onggi_services::{Principal, Services, parse_account_id};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    Iam,
    Sts,
}

impl Service {
    pub fn namespace(self) -> &'static str {
        match self {
            Self::Iam => "https://iam.amazonaws.com/doc/2010-05-08/",
            Self::Sts => "https://sts.amazonaws.com/doc/2011-06-15/",
        }
    }
}

/// Each call with its parameters. A parameter that ends in `.` is a list. All calls of IAM also take the pagination
/// parameters.
const CALLS: &[(&str, Service, &[&str])] = &[
    ("GetCallerIdentity", Service::Sts, &[]),
    ("GetSessionToken", Service::Sts, &["DurationSeconds"]),
    ("GetFederationToken", Service::Sts, &["Name", "DurationSeconds", "Policy", "PolicyArns.", "Tags."]),
    (
        "AssumeRole",
        Service::Sts,
        &["RoleArn", "RoleSessionName", "DurationSeconds", "Policy", "ExternalId", "Tags.", "TransitiveTagKeys."],
    ),
    (WITH_TOKEN, Service::Sts, &["RoleArn", "RoleSessionName", "DurationSeconds", "Policy", "WebIdentityToken"]),
    (WITH_LDAP, Service::Sts, &["DurationSeconds", "Policy", "LDAPUsername", "LDAPPassword"]),
    (
        "CreateRole",
        Service::Iam,
        &["RoleName", "Path", "AssumeRolePolicyDocument", "Description", "MaxSessionDuration", "Tags."],
    ),
    ("GetRole", Service::Iam, &["RoleName"]),
    ("ListRoles", Service::Iam, &["PathPrefix"]),
    ("DeleteRole", Service::Iam, &["RoleName"]),
    ("UpdateRole", Service::Iam, &["RoleName", "Description", "MaxSessionDuration"]),
    ("UpdateRoleDescription", Service::Iam, &["RoleName", "Description"]),
    ("UpdateAssumeRolePolicy", Service::Iam, &["RoleName", "PolicyDocument"]),
    ("TagRole", Service::Iam, &["RoleName", "Tags."]),
    ("UntagRole", Service::Iam, &["RoleName", "TagKeys."]),
    ("ListRoleTags", Service::Iam, &["RoleName"]),
    ("PutRolePolicy", Service::Iam, &["RoleName", "PolicyName", "PolicyDocument"]),
    ("GetRolePolicy", Service::Iam, &["RoleName", "PolicyName"]),
    ("ListRolePolicies", Service::Iam, &["RoleName"]),
    ("DeleteRolePolicy", Service::Iam, &["RoleName", "PolicyName"]),
    ("AttachRolePolicy", Service::Iam, &["RoleName", "PolicyArn"]),
    ("DetachRolePolicy", Service::Iam, &["RoleName", "PolicyArn"]),
    ("ListAttachedRolePolicies", Service::Iam, &["RoleName"]),
    ("ListInstanceProfilesForRole", Service::Iam, &["RoleName"]),
    ("CreateUser", Service::Iam, &["UserName", "Path", "Tags."]),
    ("GetUser", Service::Iam, &["UserName"]),
    ("ListUsers", Service::Iam, &["PathPrefix"]),
    ("DeleteUser", Service::Iam, &["UserName"]),
    ("UpdateUser", Service::Iam, &["UserName", "NewUserName", "NewPath"]),
    // No user has any of these resources, but tools list them before they delete a user.
    ("ListSSHPublicKeys", Service::Iam, &["UserName"]),
    ("ListMFADevices", Service::Iam, &["UserName"]),
    ("ListVirtualMFADevices", Service::Iam, &["AssignmentStatus"]),
    ("ListSigningCertificates", Service::Iam, &["UserName"]),
    ("ListServiceSpecificCredentials", Service::Iam, &["UserName", "ServiceName"]),
    ("GetLoginProfile", Service::Iam, &["UserName"]),
    ("DeleteLoginProfile", Service::Iam, &["UserName"]),
    ("TagUser", Service::Iam, &["UserName", "Tags."]),
    ("UntagUser", Service::Iam, &["UserName", "TagKeys."]),
    ("ListUserTags", Service::Iam, &["UserName"]),
    ("AddUserToGroup", Service::Iam, &["UserName", "GroupName"]),
    ("RemoveUserFromGroup", Service::Iam, &["UserName", "GroupName"]),
    ("ListGroupsForUser", Service::Iam, &["UserName"]),
    ("PutUserPolicy", Service::Iam, &["UserName", "PolicyName", "PolicyDocument"]),
    ("GetUserPolicy", Service::Iam, &["UserName", "PolicyName"]),
    ("ListUserPolicies", Service::Iam, &["UserName"]),
    ("DeleteUserPolicy", Service::Iam, &["UserName", "PolicyName"]),
    ("AttachUserPolicy", Service::Iam, &["UserName", "PolicyArn"]),
    ("DetachUserPolicy", Service::Iam, &["UserName", "PolicyArn"]),
    ("ListAttachedUserPolicies", Service::Iam, &["UserName"]),
    ("CreateGroup", Service::Iam, &["GroupName", "Path"]),
    ("GetGroup", Service::Iam, &["GroupName"]),
    ("ListGroups", Service::Iam, &["PathPrefix"]),
    ("DeleteGroup", Service::Iam, &["GroupName"]),
    ("UpdateGroup", Service::Iam, &["GroupName", "NewGroupName", "NewPath"]),
    ("PutGroupPolicy", Service::Iam, &["GroupName", "PolicyName", "PolicyDocument"]),
    ("GetGroupPolicy", Service::Iam, &["GroupName", "PolicyName"]),
    ("ListGroupPolicies", Service::Iam, &["GroupName"]),
    ("DeleteGroupPolicy", Service::Iam, &["GroupName", "PolicyName"]),
    ("AttachGroupPolicy", Service::Iam, &["GroupName", "PolicyArn"]),
    ("DetachGroupPolicy", Service::Iam, &["GroupName", "PolicyArn"]),
    ("ListAttachedGroupPolicies", Service::Iam, &["GroupName"]),
    ("CreatePolicy", Service::Iam, &["PolicyName", "Path", "PolicyDocument", "Description", "Tags."]),
    ("GetPolicy", Service::Iam, &["PolicyArn"]),
    ("ListPolicies", Service::Iam, &["PathPrefix", "Scope"]),
    ("DeletePolicy", Service::Iam, &["PolicyArn"]),
    ("ListEntitiesForPolicy", Service::Iam, &["PolicyArn", "EntityFilter"]),
    ("TagPolicy", Service::Iam, &["PolicyArn", "Tags."]),
    ("UntagPolicy", Service::Iam, &["PolicyArn", "TagKeys."]),
    ("ListPolicyTags", Service::Iam, &["PolicyArn"]),
    ("CreatePolicyVersion", Service::Iam, &["PolicyArn", "PolicyDocument", "SetAsDefault"]),
    ("GetPolicyVersion", Service::Iam, &["PolicyArn", "VersionId"]),
    ("ListPolicyVersions", Service::Iam, &["PolicyArn"]),
    ("SetDefaultPolicyVersion", Service::Iam, &["PolicyArn", "VersionId"]),
    ("DeletePolicyVersion", Service::Iam, &["PolicyArn", "VersionId"]),
    ("CreateAccessKey", Service::Iam, &["UserName"]),
    ("ListAccessKeys", Service::Iam, &["UserName"]),
    ("UpdateAccessKey", Service::Iam, &["UserName", "AccessKeyId", "Status"]),
    ("DeleteAccessKey", Service::Iam, &["UserName", "AccessKeyId"]),
    ("GetAccessKeyLastUsed", Service::Iam, &["AccessKeyId"]),
];

/// This action and `WITH_LDAP` are the only calls that need no signature.
pub const WITH_TOKEN: &str = "AssumeRoleWithWebIdentity";
pub const WITH_LDAP: &str = "AssumeRoleWithLDAPIdentity";

const PAGINATION_PARAMETERS: [&str; 2] = ["Marker", "MaxItems"];

/// The kind of resource that a call acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    User,
    Role,
    Group,
    Policy,
}

impl Subject {
    /// Returns the subject of an action, and the action's name with `User` in place of the subject. All subjects have
    /// nearly the same calls, so they share one implementation.
    fn from_action(action: &str) -> (Self, String) {
        if action.contains("Role") {
            (Self::Role, action.replace("Role", "User"))
        } else if action.contains("Group") && !action.contains("User") {
            (Self::Group, action.replace("Group", "User"))
        } else if action.contains("Polic") && !action.contains("User") {
            (Self::Policy, action.replace("Policies", "Users").replace("Policy", "User"))
        } else {
            (Self::User, action.to_owned())
        }
    }

    pub fn from_kind(kind: &IamKind) -> Self {
        match kind {
            IamKind::User => Self::User,
            IamKind::Role { .. } => Self::Role,
            IamKind::Group => Self::Group,
            IamKind::ManagedPolicy { .. } => Self::Policy,
        }
    }
}

pub struct Call {
    action: &'static str,
    subject: Subject,
    /// The action with `User` in place of its subject.
    generic_action: String,
    service: Service,
    form: Query,
    dialect: Dialect,
}

/// Parameters whose values stay out of the audit log.
const SECRET_PARAMETERS: [&str; 3] = ["ExternalId", "LDAPPassword", "WebIdentityToken"];

impl Call {
    /// Returns the name of the call in a form, if there is such a call.
    pub fn action_in(form: &Query) -> Option<&'static str> {
        let action = form.get("Action")?;
        CALLS.iter().map(|(name, ..)| *name).find(|name| *name == action)
    }

    pub fn parse(form: Query, dialect: Dialect) -> Result<Self> {
        let action = form.get("Action").ok_or_else(|| IamFault::invalid("The form has no Action"))?;
        let Some((action, service, parameters)) = CALLS.iter().copied().find(|(name, ..)| *name == action) else {
            let message = format!("The call {action} is not implemented");
            return Err(IamFault::new(StatusCode::NOT_IMPLEMENTED, "NotImplemented", message));
        };
        let is_known = |name: &str| {
            // An empty list is sent as its bare name.
            let matches_name = |parameter: &&str| {
                parameter.trim_end_matches('.') == name || (parameter.ends_with('.') && name.starts_with(parameter))
            };
            matches!(name, "Action" | "Version")
                || PAGINATION_PARAMETERS.contains(&name)
                || parameters.iter().any(matches_name)
        };
        // SDKs send empty lists and strings, which have no effect and are ignored.
        if let Some((unknown, _)) = form.iter().find(|(name, value)| !is_known(name) && !value.is_empty()) {
            let message = format!("The parameter {unknown} of {action} is not implemented");
            return Err(IamFault::new(StatusCode::NOT_IMPLEMENTED, "NotImplemented", message));
        }
        let (subject, generic_action) = Subject::from_action(action);
        Ok(Self { action, subject, generic_action, service, form, dialect })
    }

    pub fn action(&self) -> &'static str {
        self.action
    }

    pub fn service(&self) -> Service {
        self.service
    }

    /// Runs a signed call of STS.
    pub async fn run_sts(&self, services: &Services, sender: &RequestSender) -> Result<Content> {
        let caller = sender.principal.as_ref().ok_or_else(|| IamFault::denied("Calls of STS must be signed"))?;
        self.add_audit_details();
        match self.action {
            "GetSessionToken" => self.session(services, caller),
            "GetFederationToken" => self.federate(services, sender, caller).await,
            "AssumeRole" => self.assume_role(services, sender, caller).await,
            _ => Ok(Content::CallerIdentity(caller.clone())),
        }
    }

    /// Runs a call of IAM.
    pub async fn run(&self, services: &Services, caller: &Principal) -> Result<Option<Content>> {
        self.add_audit_details();
        let reads_own_user =
            self.action == "GetUser" && self.form.get("UserName").is_none() && caller.federated_user().is_none();
        if caller.limits.is_some() && !reads_own_user {
            return Err(IamFault::denied("A limited access key cannot manage IAM users"));
        }
        let identity = &services.identity;
        let account = caller.user;
        let change = match self.generic_action.as_str() {
            "CreateUser" => return self.create(services, caller).await.map(Some),
            "UpdateUser" | "UpdateUserDescription" => IamChange::Update(self.update()?),
            "UpdateAssumeUserPolicy" => IamChange::SetTrust { trust: straightened(self.required("PolicyDocument")?) },
            "DeleteUser" => IamChange::Delete,
            "TagUser" => IamChange::Tag { set: self.tags()?, remove: Vec::new() },
            "UntagUser" => IamChange::Tag { set: Pairs::new(), remove: self.list("TagKeys.member.", "") },
            "PutUserPolicy" => {
                let document = straightened(self.required("PolicyDocument")?);
                IamChange::PutPolicy(IamPolicy { name: self.name("PolicyName", 128)?.to_owned(), document })
            }
            "DeleteUserPolicy" => IamChange::DeletePolicy { policy: self.name("PolicyName", 128)?.to_owned() },
            "AttachUserPolicy" => IamChange::Link { to: self.managed_policy(caller)? },
            "DetachUserPolicy" => IamChange::Unlink { from: self.managed_policy(caller)? },
            "AddUserToGroup" => IamChange::Link { to: format!("{GROUP}{}", self.name("GroupName", 128)?) },
            "RemoveUserFromGroup" => IamChange::Unlink { from: format!("{GROUP}{}", self.name("GroupName", 128)?) },
            "CreateUserVersion" => {
                let is_default = self.form.get("SetAsDefault") == Some("true");
                IamChange::AddVersion { document: straightened(self.required("PolicyDocument")?), is_default }
            }
            "SetDefaultUserVersion" => IamChange::SetDefaultVersion { version: self.required("VersionId")?.to_owned() },
            "DeleteUserVersion" => IamChange::DeletePolicy { policy: self.required("VersionId")?.to_owned() },
            "CreateAccessKey" | "UpdateAccessKey" | "DeleteAccessKey" => {
                return self.change_key(services, caller).await;
            }
            _ => return self.read(services, caller).await.map(Some),
        };
        let name = self.subject(caller)?;
        identity.change_iam_user(account, &name, change).await?;
        self.log(caller, &name);
        if self.action == "CreatePolicyVersion" {
            let policy = identity.iam_user(account, &name).await?;
            let version = policy.policies.last().map(|version| version.name.clone());
            return Ok(version.map(|version| Content::PolicyVersion(policy, version)));
        }
        Ok(match self.action {
            "UpdateRole" => Some(Content::Empty),
            "UpdateRoleDescription" => Some(self.describe(services, caller, &name).await?),
            _ => None,
        })
    }

    async fn create(&self, services: &Services, caller: &Principal) -> Result<Content> {
        let identity = &services.identity;
        let new = self.new_user(caller)?;
        let session_s = self.session_s()?.filter(|seconds| *seconds != SESSION_SECONDS);
        if session_s.is_some() {
            identity.require_level(IamChange::UPDATE_LEVEL).await?;
        }
        let name = identity.create_iam_user(caller.user, new).await?.name;
        if session_s.is_some() {
            identity
                .change_iam_user(caller.user, &name, IamChange::Update(IamUpdate { session_s, ..IamUpdate::default() }))
                .await?;
        }
        self.log(caller, &name);
        self.describe(services, caller, &name).await
    }

    async fn describe(&self, services: &Services, caller: &Principal, name: &str) -> Result<Content> {
        let user =
            services.identity.with_client_trust_policy(services.identity.iam_user(caller.user, name).await?).await?;
        Ok(Content::User(caller.clone(), ListedIdentity { user, attachments: 0 }))
    }

    fn update(&self) -> Result<IamUpdate> {
        let (parameter, prefix, length_max) = match self.subject {
            Subject::Group => ("NewGroupName", GROUP, 128),
            _ => ("NewUserName", "", 64),
        };
        let name = self.form.get(parameter).map(|_| self.name(parameter, length_max)).transpose()?;
        Ok(IamUpdate {
            name: name.map(|name| format!("{prefix}{name}")),
            path: self.path("NewPath")?.map(str::to_owned),
            description: self.form.get("Description").map(str::to_owned),
            session_s: self.session_s()?,
        })
    }

    fn session_s(&self) -> Result<Option<u32>> {
        let parse = |text: &str| text.parse().ok().filter(|seconds| ROLE_SECONDS.contains(seconds));
        let invalid = || IamFault::invalid("MaxSessionDuration must be from 3600 to 43200");
        self.form.get("MaxSessionDuration").map(|text| parse(text).ok_or_else(invalid)).transpose()
    }

    /// Returns the name under which the subject of the call is stored.
    fn subject(&self, caller: &Principal) -> Result<String> {
        match self.subject {
            Subject::User => self.name("UserName", 64).map(str::to_owned),
            Subject::Role => self.name("RoleName", 64).map(|name| format!("{ROLE}{name}")),
            Subject::Group => self.name("GroupName", 128).map(|name| format!("{GROUP}{name}")),
            Subject::Policy if self.action == "CreatePolicy" => {
                self.name("PolicyName", 110).map(|name| format!("{MANAGED_POLICY}{name}"))
            }
            Subject::Policy => self.managed_policy(caller),
        }
    }

    fn managed_policy(&self, caller: &Principal) -> Result<String> {
        stored_policy_name(self.required("PolicyArn")?, caller)
    }

    fn new_user(&self, caller: &Principal) -> Result<NewIamUser> {
        let mut policies = Vec::new();
        let kind = match self.subject {
            Subject::User => IamKind::User,
            Subject::Role => IamKind::Role { trust: straightened(self.required("AssumeRolePolicyDocument")?) },
            Subject::Group => IamKind::Group,
            Subject::Policy => {
                let version = "v1".to_owned();
                policies.push(IamPolicy {
                    name: version.clone(),
                    document: straightened(self.required("PolicyDocument")?),
                });
                IamKind::ManagedPolicy { version }
            }
        };
        Ok(NewIamUser {
            name: self.subject(caller)?,
            path: self.path("Path")?.unwrap_or("/").to_owned(),
            tags: self.tags()?,
            description: self.form.get("Description").unwrap_or("").to_owned(),
            kind,
            policies,
        })
    }

    /// Creates, updates or deletes an access key of an IAM user. Keys of the account's owner can only be managed on the
    /// web page.
    async fn change_key(&self, services: &Services, caller: &Principal) -> Result<Option<Content>> {
        let identity = &services.identity;
        if self.action == "CreateAccessKey" {
            let name = self.form.get("UserName").unwrap_or(&caller.name);
            if name == caller.name {
                return Err(IamFault::denied("Access keys of the account's owner are created on the web page"));
            }
            let pair = identity.create_iam_key(caller.user, name).await?;
            self.log(caller, name);
            let created_ms = identity.access_key(&pair.access_key).await?.key.created_ms;
            let user = name.to_owned();
            let access_key = pair.access_key;
            let secret = pair.secret;
            return Ok(Some(Content::NewKey { user, access_key, secret, created_ms }));
        }
        let user = self.owner_of_key(services, caller).await?;
        let access_key = self.required("AccessKeyId")?;
        if user == caller.name {
            return Err(IamFault::denied("Access keys of the account's owner are managed on the web page"));
        }
        if self.form.get("UserName").is_some_and(|named| named != user) {
            return Err(no_such_key());
        }
        if self.action == "DeleteAccessKey" {
            identity.delete_access_key(access_key, None).await?;
        } else {
            let is_enabled = match self.required("Status")? {
                "Active" => true,
                "Inactive" => false,
                _ => return Err(IamFault::invalid("Status must be Active or Inactive")),
            };
            identity.set_access_key_enabled(access_key, is_enabled, None).await?;
        }
        self.log(caller, &user);
        Ok(None)
    }

    /// Returns the name of the user that the key `AccessKeyId` belongs to. Fails if the key is not in the caller's
    /// account.
    async fn owner_of_key(&self, services: &Services, caller: &Principal) -> Result<String> {
        let entry = services.identity.access_key(self.required("AccessKeyId")?).await?;
        if entry.key.user == caller.user { Ok(user_of(&entry, caller).to_owned()) } else { Err(no_such_key()) }
    }

    fn required(&self, parameter: &str) -> Result<&str> {
        let value = self.form.get(parameter).filter(|value| !value.is_empty());
        value.ok_or_else(|| IamFault::invalid(format!("The parameter {parameter} is missing")))
    }

    /// Returns the name in `parameter`, after checking its length and that it has only the characters that AWS allows.
    fn name(&self, parameter: &str, length_max: usize) -> Result<&str> {
        let name = self.required(parameter)?;
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"+=,.@_-".contains(&byte);
        let is_minio_name = self.dialect.is_minio()
            && (matches!(parameter, "UserName" | "GroupName") || self.action == "CreatePolicy")
            && is_valid_name(name);
        if is_minio_name || (name.len() <= length_max && name.bytes().all(is_allowed)) {
            Ok(name)
        } else {
            Err(IamFault::invalid(format!(
                "{parameter} must have at most {length_max} letters, digits and characters of +=,.@_-"
            )))
        }
    }

    fn path(&self, parameter: &str) -> Result<Option<&str>> {
        let Some(path) = self.form.get(parameter) else { return Ok(None) };
        let is_valid = path.starts_with('/')
            && path.ends_with('/')
            && path.len() <= 512
            && path.bytes().all(|byte| byte.is_ascii_graphic());
        if is_valid { Ok(Some(path)) } else { Err(IamFault::invalid("Path must begin and end with a slash")) }
    }

    /// Returns the values of `NAME.1…`, `NAME.2…` and so on.
    fn list(&self, name: &str, suffix: &str) -> Vec<String> {
        let value = |index: usize| self.form.get(&format!("{name}{index}{suffix}")).map(str::to_owned);
        (1..).map_while(value).collect()
    }

    fn tags(&self) -> Result<Pairs> {
        let keys = self.list("Tags.member.", ".Key");
        let values = self.list("Tags.member.", ".Value");
        let is_valid = |key: &String| {
            !key.is_empty() && keys.iter().filter(|other| other.to_lowercase() == key.to_lowercase()).count() == 1
        };
        if keys.len() == values.len() && keys.len() <= BUCKET_TAGS && keys.iter().all(is_valid) {
            Ok(keys.into_iter().zip(values).collect())
        } else {
            Err(IamFault::invalid("There can be 50 tags, and each needs a key of its own and a value"))
        }
    }

    /// Adds the call's parameters to the audit log. Call it only after authentication, so that anonymous clients cannot
    /// fill the log with their forms.
    fn add_audit_details(&self) {
        for (name, value) in self.form.iter() {
            if !value.is_empty() && name != "Version" && !SECRET_PARAMETERS.contains(&name) {
                access::add_detail(name, value);
            }
        }
    }

    fn log(&self, caller: &Principal, iam_user: &str) {
        let user = &caller.name;
        let action = self.action;
        tracing::info!(target: "onggi::audit", %user, action, iam_user, "IAM changed");
    }
}

/// Returns the stored name of the policy with the ARN. The path does not matter, because names are unique.
fn stored_policy_name(arn: &str, caller: &Principal) -> Result<String> {
    let named = arn.strip_prefix("arn:aws:iam::").and_then(|rest| rest.split_once(":policy/"));
    let (account, path) = named.ok_or_else(|| IamFault::invalid("PolicyArn is not the ARN of a policy"))?;
    let name = path.rsplit('/').next().unwrap_or(path);
    match account {
        "aws" if built_in_policy(name).is_some() => Ok(format!("{BUILT_IN_POLICY}{name}")),
        account if parse_account_id(account) == Some(caller.user) => {
            Ok(format!("{MANAGED_POLICY}{}", name.replace(ESCAPED_SLASH, "/")))
        }
        _ => Err(no_such_policy()),
    }
}

fn no_such_policy() -> IamFault {
    IamFault::new(StatusCode::NOT_FOUND, "NoSuchEntity", "There is no such policy")
}

fn no_such_key() -> IamFault {
    IamFault::new(StatusCode::NOT_FOUND, "NoSuchEntity", "There is no such access key")
}

/// Returns the name of the IAM user that a key belongs to, or else the name of the account's owner.
fn user_of<'a>(entry: &'a KeyEntry, caller: &'a Principal) -> &'a str {
    entry.rights.as_ref().and_then(KeyRights::iam_user).unwrap_or(&caller.name)
}
