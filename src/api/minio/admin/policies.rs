//! `mc admin policy`. A MinIO policy is a managed IAM policy. A built-in policy is stored when it is first attached.

use std::time::SystemTime;

use onggi_cluster::metadata::account::iam::{
    GROUP, IamChange, IamKind, IamPolicy, IamUserRecord, MANAGED_POLICY, shown_name,
};
use onggi_formats::http::timestamp::{iso_8601, unix_seconds};
use onggi_s3::reply::Reply;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::admin::groups::{is_disabled, suspended_policies, tag};
use crate::admin::{Call, check_name, empty_reply, json_reply, parse};
use crate::fault::{MinioError, Result};
use crate::policy;

#[derive(Deserialize)]
struct Association {
    policies: Vec<String>,
    #[serde(default)]
    user: String,
    #[serde(default)]
    group: String,
}

/// Returns the stored names of the policies of a user or group.
fn stored_names(identity: &IamUserRecord) -> Vec<String> {
    let attached = identity.links.iter().filter(|link| link.starts_with(MANAGED_POLICY));
    let mut names: Vec<String> = attached.chain(suspended_policies(identity)).cloned().collect();
    names.sort();
    names.dedup();
    names
}

pub fn policy_names_for(identity: &IamUserRecord) -> Vec<String> {
    stored_names(identity).iter().map(|name| shown_name(name).to_owned()).collect()
}

fn stored_name(name: &str) -> Result<String> {
    Ok(format!("{MANAGED_POLICY}{}", check_name(name)?))
}

fn document(policy: &IamUserRecord) -> &str {
    let IamKind::ManagedPolicy { version } = &policy.kind else { return "" };
    policy.policy(version).map_or("", |version| &version.document)
}

fn no_such_policy() -> MinioError {
    MinioError::missing("XMinioAdminNoSuchPolicy", "policy")
}

impl Call<'_> {
    async fn ensure_policy(&self, name: &str, document: String) -> Result<IamUserRecord> {
        let first = IamPolicy { name: "v1".to_owned(), document };
        self.ensure(stored_name(name)?, IamKind::ManagedPolicy { version: first.name.clone() }, vec![first]).await
    }

    /// Deletes all versions of a policy except the default version.
    async fn prune(&self, policy: &IamUserRecord) -> Result<()> {
        let IamKind::ManagedPolicy { version } = &policy.kind else { return Ok(()) };
        for old in policy.policies.iter().filter(|old| old.name != *version) {
            self.change(&policy.name, IamChange::DeletePolicy { policy: old.name.clone() }).await?;
        }
        Ok(())
    }

    pub(super) async fn add_policy(&self) -> Result<Reply> {
        self.caller.require("CreatePolicy")?;
        if self.parameter("name")?.contains(',') {
            return Err(MinioError::refused("PolicyInvalidName", "The name of a policy cannot have a comma"));
        }
        let new = policy::stored(&parse(&self.body)?)?;
        let checked = policy::to_original(&new);
        if checked["Version"] == "" {
            return Err(MinioError::refused("MalformedPolicy", "The policy must contain a valid version string"));
        }
        if checked["Statement"] == json!([]) {
            return Err(MinioError::invalid("The policy has no statement"));
        }
        let current = self.ensure_policy(self.parameter("name")?, new.clone()).await?;
        if document(&current) != new {
            self.prune(&current).await?;
            self.change(&current.name, IamChange::AddVersion { document: new, is_default: true }).await?;
        }
        empty_reply()
    }

    pub(super) async fn remove_policy(&self) -> Result<Reply> {
        self.caller.require("DeletePolicy")?;
        let name = self.parameter("name")?;
        if policy::built_in(name).is_some() {
            return Err(MinioError::invalid("A built-in policy cannot be removed"));
        }
        let Some(policy) = self.find(&stored_name(name)?).await? else { return empty_reply() };
        let is_remembered =
            self.list_identities(GROUP).await?.iter().any(|group| stored_names(group).contains(&policy.name));
        if is_remembered || !self.linked(&policy.name).await?.is_empty() {
            return Err(MinioError::refused("XMinioIAMPolicyInUse", "The policy is in use, and cannot be removed"));
        }
        self.prune(&policy).await?;
        self.change(&policy.name, IamChange::Delete).await?;
        empty_reply()
    }

    /// Returns the policy's document in MinIO's form, and its creation time.
    async fn shown_policy(&self, name: &str) -> Result<(Value, u64)> {
        match self.find(&stored_name(name)?).await? {
            Some(found) => Ok((policy::to_original(document(&found)), found.created_ms)),
            None => Ok((policy::built_in(name).ok_or_else(no_such_policy)?, 0)),
        }
    }

    pub(super) async fn policy_info(&self) -> Result<Reply> {
        self.caller.require("GetPolicy")?;
        let name = self.parameter("name")?;
        let (document, created_ms) = self.shown_policy(name).await?;
        Ok(json_reply(&match self.query.get("v") {
            Some("2") => json!({"PolicyName": name, "Policy": document, "CreateDate": iso_8601(created_ms)}),
            _ => document,
        }))
    }

    async fn policy_names(&self) -> Result<Vec<String>> {
        let stored = self.list_identities(MANAGED_POLICY).await?;
        Ok(stored.iter().map(IamUserRecord::shown_name).chain(policy::BUILT_IN).map(str::to_owned).collect())
    }

    pub(super) async fn list_policies(&self) -> Result<Reply> {
        self.caller.require("ListUserPolicies")?;
        let mut policies = Map::new();
        for name in self.policy_names().await? {
            policies.insert(name.clone(), self.shown_policy(&name).await?.0);
        }
        Ok(json_reply(&policies.into()))
    }

    /// Returns the stored names of the policies, and stores built-in policies if necessary. Fails unless all of them
    /// exist.
    async fn attachable(&self, names: &[String]) -> Result<Vec<String>> {
        let mut stored = Vec::new();
        for name in names {
            let found = match policy::built_in(name) {
                Some(built_in) => self.ensure_policy(name, policy::stored(&built_in)?).await?,
                None => self.find(&stored_name(name)?).await?.ok_or_else(no_such_policy)?,
            };
            stored.push(found.name);
        }
        Ok(stored)
    }

    async fn link(&self, identity: &IamUserRecord, policy: &str, is_attached: bool) -> Result<()> {
        let policy = policy.to_owned();
        let change = match (is_attached, identity.links.contains(&policy)) {
            (true, _) if is_disabled(identity) => tag([policy]),
            (true, _) => IamChange::Link { to: policy },
            (false, true) => IamChange::Unlink { from: policy },
            (false, false) => IamChange::Tag { set: Vec::new(), remove: vec![policy] },
        };
        self.change(&identity.name, change).await
    }

    pub(super) async fn attach(&self, is_attached: bool) -> Result<Reply> {
        self.caller.require("UpdatePolicyAssociation")?;
        let Association { policies, user, group } = self.decrypt_body().await?;
        let identity = match (user.is_empty(), group.is_empty()) {
            (false, true) => self.user(&user).await?,
            (true, false) => self.group(&group).await?,
            _ => return Err(MinioError::invalid("Name either a user or a group")),
        };
        let current = stored_names(&identity);
        let mut changed = Vec::new();
        for (name, stored) in policies.iter().zip(self.attachable(&policies).await?) {
            if current.contains(&stored) != is_attached && !changed.contains(&name) {
                self.link(&identity, &stored, is_attached).await?;
                changed.push(name);
            }
        }
        if changed.is_empty() {
            let message = "The specified policy change is already in effect";
            return Err(MinioError::refused("XMinioAdminPolicyChangeAlreadyApplied", message));
        }
        let field = if is_attached { "policiesAttached" } else { "policiesDetached" };
        self.sealed_reply(&json!({field: changed, "updatedAt": now()})).await
    }

    /// Replaces all policies of a user or group. The new policies are attached first, because one of them may deny
    /// something.
    pub(super) async fn set_policies(&self) -> Result<Reply> {
        self.caller.require("AttachUserOrGroupPolicy")?;
        let name = self.parameter("userOrGroup")?;
        let is_group = self.query.get("isGroup") == Some("true");
        let identity = if is_group { self.group(name).await? } else { self.user(name).await? };
        let names =
            self.query.get("policyName").unwrap_or("").split(',').map(str::trim).filter(|name| !name.is_empty());
        let wanted = self.attachable(&names.map(str::to_owned).collect::<Vec<_>>()).await?;
        for policy in &wanted {
            self.link(&identity, policy, true).await?;
        }
        for policy in stored_names(&identity).iter().filter(|policy| !wanted.contains(policy)) {
            self.link(&identity, policy, false).await?;
        }
        empty_reply()
    }

    pub(super) async fn policy_entities(&self) -> Result<Reply> {
        self.caller.require("ListUserPolicies")?;
        let users = self.list_identities("").await?;
        let groups = self.list_identities(GROUP).await?;
        let [user_names, group_names, mut requested_policies] =
            ["user", "group", "policy"].map(|name| self.parameters(name));
        if user_names.is_empty() && group_names.is_empty() && requested_policies.is_empty() {
            requested_policies = users.iter().chain(&groups).flat_map(policy_names_for).collect();
            requested_policies.sort();
            requested_policies.dedup();
        }
        let mappings = |field: &str, all: &[IamUserRecord], wanted: &[String]| -> Vec<Value> {
            let named = all.iter().filter(|identity| wanted.iter().any(|name| name == identity.shown_name()));
            named
                .map(|identity| json!({field: identity.shown_name(), "policies": policy_names_for(identity)}))
                .collect()
        };
        let having = |all: &[IamUserRecord], policy: &String| -> Value {
            all.iter()
                .filter(|identity| policy_names_for(identity).contains(policy))
                .map(IamUserRecord::shown_name)
                .collect()
        };
        let policy_mapping =
            |name| json!({"policy": name, "users": having(&users, name), "groups": having(&groups, name)});
        let entities = json!({
            "timestamp": now(),
            "userMappings": mappings("user", &users, &user_names),
            "groupMappings": mappings("group", &groups, &group_names),
            "policyMappings": requested_policies.iter().map(policy_mapping).collect::<Value>(),
        });
        self.sealed_reply(&entities).await
    }
}

fn now() -> String {
    iso_8601(unix_seconds(SystemTime::now()) * 1000)
}
