//! `mc admin user`. A MinIO user is an IAM user with an access key of the same name.
//!
//! Invariant: a disabled user has a policy that denies everything, which also stops its other keys and its sessions.

use onggi_cluster::metadata::account::iam::{GROUP, IamChange, IamKind, IamPolicy, IamUserRecord, KeyRights};
use onggi_formats::http::timestamp::iso_8601;
use onggi_formats::minio_identity::{DENY_ALL, DISABLED, EXTERNAL_PATH};
use onggi_s3::reply::Reply;
use onggi_services::accounts::identity::KeyEntry;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::admin::policies::policy_names_for;
use crate::admin::{Call, check_name, empty_reply, existing, json_reply};
use crate::fault::{MinioError, Result};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewUser {
    secret_key: String,
    status: Option<String>,
}

impl Call<'_> {
    /// Returns the identity that has the policies of a user, who may be a DN.
    pub(super) async fn user(&self, name: &str) -> Result<IamUserRecord> {
        match self.mapping(name).await? {
            Some(mapping) => Ok(mapping),
            None => self.built_in_user(name).await,
        }
    }

    pub(super) async fn built_in_user(&self, name: &str) -> Result<IamUserRecord> {
        let found = self.find(check_name(name)?).await?;
        found
            .filter(|user| user.path != EXTERNAL_PATH)
            .ok_or_else(|| MinioError::missing("XMinioAdminNoSuchUser", "user"))
    }

    /// Returns the access key that has the user's name. Fails if that key belongs to somebody else.
    async fn own_key(&self, user: &str) -> Result<Option<KeyEntry>> {
        let rights = Some(KeyRights::IamUser(user.to_owned()));
        match existing(self.identity.access_key(user).await)? {
            Some(entry) if entry.key.user != self.account || entry.rights != rights => {
                Err(MinioError::forbidden("XMinioInvalidIAMCredentials", format!("The access key {user} is in use")))
            }
            found => Ok(found),
        }
    }

    /// Creates a user, or changes the secret of an existing user.
    pub(super) async fn add_user(&self) -> Result<Reply> {
        let name = check_name(self.parameter("accessKey")?)?;
        self.caller.require_unless_self(name, "CreateUser")?;
        if self.built_in_user(name).await.is_err() {
            self.check_new_name(name)?;
        }
        let NewUser { secret_key, status } = self.decrypt_body().await?;
        let is_enabled = status.as_deref().filter(|status| !status.is_empty()).map_or(Ok(true), Self::is_enabled)?;
        let pair = self.validate_key_pair(name.to_owned(), secret_key)?;
        let current = self.own_key(name).await?;
        let user = self.ensure(name.to_owned(), IamKind::User, Vec::new()).await?;
        if user.path == EXTERNAL_PATH {
            return Err(MinioError::invalid(format!("The name {name} is in use")));
        }
        let rights = (Some(KeyRights::IamUser(name.to_owned())), None);
        match current {
            None => self.identity.add_key(self.account, &pair, "", rights, None).await?,
            Some(current) => self.identity.replace_key(current.key, Some(pair.secret), rights).await?,
        }
        self.enable_user(&user, is_enabled).await?;
        empty_reply()
    }

    pub(super) async fn set_user_status(&self) -> Result<Reply> {
        let is_enabled = Self::is_enabled(self.parameter("status")?)?;
        self.caller.require(if is_enabled { "EnableUser" } else { "DisableUser" })?;
        self.enable_user(&self.built_in_user(self.parameter("accessKey")?).await?, is_enabled).await?;
        empty_reply()
    }

    async fn enable_user(&self, user: &IamUserRecord, is_enabled: bool) -> Result<()> {
        let name = &user.name;
        match (is_enabled, user.policy(DISABLED).is_some()) {
            (true, true) => self.change(name, IamChange::DeletePolicy { policy: DISABLED.to_owned() }).await?,
            (false, false) => {
                let policy = IamPolicy { name: DISABLED.to_owned(), document: DENY_ALL.to_owned() };
                self.change(name, IamChange::PutPolicy(policy)).await?;
            }
            _ => {}
        }
        if self.own_key(name).await.ok().flatten().is_some_and(|entry| entry.key.enabled != is_enabled) {
            self.identity.set_access_key_enabled(name, is_enabled, None).await?;
        }
        Ok(())
    }

    /// Deletes a user. The keys are deleted first, so that an interruption cannot leave a key without a policy that
    /// denied it something.
    pub(super) async fn remove_user(&self) -> Result<Reply> {
        self.caller.require("DeleteUser")?;
        let user = self.built_in_user(self.parameter("accessKey")?).await?;
        for key in self.keys_of(Some(&user.name)).await? {
            self.identity.delete_access_key(&key.access_key, None).await?;
        }
        self.remove(user).await?;
        empty_reply()
    }

    /// Deletes a user without keys, or a group without members.
    pub(super) async fn remove(&self, identity: IamUserRecord) -> Result<()> {
        for from in identity.links {
            self.change(&identity.name, IamChange::Unlink { from }).await?;
        }
        for policy in identity.policies {
            self.change(&identity.name, IamChange::DeletePolicy { policy: policy.name }).await?;
        }
        self.change(&identity.name, IamChange::Delete).await
    }

    pub(super) async fn user_info(&self) -> Result<Reply> {
        let name = self.parameter("accessKey")?;
        self.caller.require_unless_self(name, "GetUser")?;
        Ok(json_reply(&describe_user(&self.user(name).await?)))
    }

    pub(super) async fn list_users(&self) -> Result<Reply> {
        self.caller.require("ListUsers")?;
        let mut users = Map::new();
        for listed in self.list_identities("").await?.into_iter().filter(|user| user.path != EXTERNAL_PATH) {
            // Each user is read again, because listings leave out the policies.
            users.extend(self.find(&listed.name).await?.map(|user| (listed.name, describe_user(&user))));
        }
        self.sealed_reply(&users.into()).await
    }
}

fn describe_user(user: &IamUserRecord) -> Value {
    let groups: Vec<&str> = user.links.iter().filter_map(|link| link.strip_prefix(GROUP)).collect();
    json!({
        "status": if user.policy(DISABLED).is_some() { "disabled" } else { "enabled" },
        "policyName": policy_names_for(user).join(","),
        "memberOf": groups,
        "updatedAt": iso_8601(user.created_ms),
    })
}
