//! `mc admin group`. A MinIO group is an IAM group.
//!
//! Invariant: a disabled group has a policy that denies everything to its members. A group that was disabled below
//! format level 4 has no policy attached instead, and its tags list the policies that it gets back.

use onggi_cluster::metadata::account::iam::{GROUP, IamChange, IamKind, IamUserRecord, MANAGED_POLICY};
use onggi_formats::http::timestamp::iso_8601;
use onggi_formats::minio_identity::DISABLED;
use onggi_s3::reply::Reply;
use serde::Deserialize;
use serde_json::json;

use crate::admin::policies::policy_names_for;
use crate::admin::{Call, check_name, empty_reply, json_reply, parse};
use crate::fault::{MinioError, Result};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Members {
    group: String,
    members: Option<Vec<String>>,
    #[serde(default)]
    is_remove: bool,
}

/// Returns whether a group was disabled by detaching its policies.
pub fn is_disabled(identity: &IamUserRecord) -> bool {
    identity.kind == IamKind::Group && identity.tags.iter().any(|(name, _)| name == DISABLED)
}

/// Returns the stored names of the policies that a disabled group gets back.
pub fn suspended_policies(group: &IamUserRecord) -> impl Iterator<Item = &String> {
    group.tags.iter().map(|(name, _)| name).filter(|name| is_disabled(group) && name.starts_with(MANAGED_POLICY))
}

pub fn tag(names: impl IntoIterator<Item = String>) -> IamChange {
    IamChange::Tag { set: names.into_iter().map(|name| (name, String::new())).collect(), remove: Vec::new() }
}

impl Call<'_> {
    pub(super) async fn group(&self, name: &str) -> Result<IamUserRecord> {
        let found = self.find(&format!("{GROUP}{}", check_name(name)?)).await?;
        let found = if found.is_some() { found } else { self.mapping(name).await? };
        found.ok_or_else(|| MinioError::missing("XMinioAdminNoSuchGroup", "group"))
    }

    /// Adds or removes members. Adding creates the group if necessary, and removing an empty list of members deletes
    /// it.
    pub(super) async fn update_group(&self) -> Result<Reply> {
        let Members { group, members, is_remove } = parse(&self.body)?;
        self.caller.require(if is_remove { "RemoveUserFromGroup" } else { "AddUserToGroup" })?;
        let mut users = Vec::new();
        for member in members.unwrap_or_default() {
            users.push(self.built_in_user(&member).await?);
        }
        let group = if is_remove {
            self.group(&group).await?
        } else if let Ok(existing) = self.group(&group).await {
            existing
        } else {
            self.ensure(format!("{GROUP}{}", self.check_new_name(&group)?), IamKind::Group, Vec::new()).await?
        };
        for user in users.iter().filter(|user| user.links.contains(&group.name) == is_remove) {
            let name = group.name.clone();
            let change = if is_remove { IamChange::Unlink { from: name } } else { IamChange::Link { to: name } };
            self.change(&user.name, change).await?;
        }
        if is_remove && users.is_empty() {
            if !self.linked(&group.name).await?.is_empty() {
                return Err(MinioError::refused(
                    "XMinioAdminGroupNotEmpty",
                    "The group has members, and cannot be removed",
                ));
            }
            self.remove(group).await?;
        }
        empty_reply()
    }

    pub(super) async fn set_group_status(&self) -> Result<Reply> {
        let is_enabled = Self::is_enabled(self.parameter("status")?)?;
        self.caller.require(if is_enabled { "EnableGroup" } else { "DisableGroup" })?;
        let group = self.group(self.parameter("group")?).await?;
        self.identity.set_group_enabled(self.account, &group, is_enabled).await?;
        empty_reply()
    }

    pub(super) async fn group_info(&self) -> Result<Reply> {
        self.caller.require("GetGroup")?;
        let group = self.group(self.parameter("group")?).await?;
        let members: Vec<String> = self.linked(&group.name).await?.into_iter().map(|user| user.name).collect();
        let is_off = is_disabled(&group) || group.policy(DISABLED).is_some();
        // MinIO shows no policy for a disabled group.
        let policies = if is_off { Vec::new() } else { policy_names_for(&group) };
        Ok(json_reply(&json!({
            "name": group.shown_name(),
            "status": if is_off { "disabled" } else { "enabled" },
            "members": members,
            "policy": policies.join(","),
            "updatedAt": iso_8601(group.created_ms),
        })))
    }

    pub(super) async fn list_groups(&self) -> Result<Reply> {
        self.caller.require("ListGroups")?;
        Ok(json_reply(&self.list_identities(GROUP).await?.iter().map(IamUserRecord::shown_name).collect()))
    }
}
