//! `mc idp ldap`. The policies of a DN, whether a person's or a group's, are those of an IAM group with the DN as its
//! name. The service accounts of a person from a directory or an identity provider belong to an IAM user without a key
//! of its own.

use onggi_cluster::metadata::account::iam::{GROUP, IamKind, IamUserRecord};
use onggi_formats::minio_identity::{EXTERNAL_PATH, is_dn};
use onggi_s3::reply::Reply;
use onggi_services::accounts::identity::{DirectoryEntry, KeyOwner};
use onggi_services::accounts::ldap::{LdapService, dn_key};
use serde::Deserialize;

use crate::admin::{Call, check_name};
use crate::fault::{MinioError, Result};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Holder {
    user: String,
    group: String,
}

/// Returns the name of the IAM user who owns the service accounts of an identity provider's subject.
fn provider_user(subject: &str) -> String {
    format!("openid:{subject}")
}

impl Call<'_> {
    /// Returns the directory, if the store has MinIO's policies for DNs.
    pub(super) fn directory(&self) -> Option<&LdapService> {
        let services = self.context.services;
        if services.dialect().is_minio() { services.ldap.as_ref() } else { None }
    }

    /// Returns the group that has the policies of a DN, in any spelling.
    pub(super) async fn mapping(&self, dn: &str) -> Result<Option<IamUserRecord>> {
        if !is_dn(dn) || !self.context.services.dialect().is_minio() {
            return Ok(None);
        }
        let groups = self.list_identities(GROUP).await?;
        match groups.iter().find(|group| dn_key(group.shown_name()) == dn_key(dn)) {
            Some(group) => self.find(&group.name).await,
            None => Ok(None),
        }
    }

    async fn ensure_mapping(&self, dn: &str) -> Result<()> {
        let directory = self.directory().ok_or_else(|| MinioError::invalid("LDAP is not switched on"))?;
        if !is_dn(dn) {
            return Err(MinioError::invalid("Name the user or the group by its DN"));
        }
        if self.mapping(dn).await?.is_none() {
            self.ensure(format!("{GROUP}{}", check_name(dn)?), IamKind::Group, Vec::new()).await?;
            // The periodic check repeats this, so a directory that is down only delays it.
            if let Err(error) = Box::pin(directory.sync_key_owners()).await {
                tracing::warn!(%error, "the service accounts of the directory's people get the policy at the next check");
            }
        }
        Ok(())
    }

    pub(super) async fn attach_to_dn(&self) -> Result<Reply> {
        self.caller.require("UpdatePolicyAssociation")?;
        let Holder { user, group } = self.decrypt_body().await?;
        self.ensure_mapping(if user.is_empty() { &group } else { &user }).await?;
        self.attach(true).await
    }

    pub(super) async fn set_policies_of_any(&self) -> Result<Reply> {
        self.caller.require("AttachUserOrGroupPolicy")?;
        let name = self.parameter("userOrGroup")?;
        if is_dn(name) && self.directory().is_some() {
            self.ensure_mapping(name).await?;
        }
        self.set_policies().await
    }

    /// Returns the name of the IAM user who owns the service accounts of a person, by the person's DN or name.
    pub(super) async fn external_user(&self, name: &str) -> Result<Option<String>> {
        let is_named = |entry: &DirectoryEntry| dn_key(&entry.dn) == dn_key(name) || entry.name == name;
        let users = self.list_identities("").await?;
        Ok(users.iter().filter_map(DirectoryEntry::from_owner).find(is_named).map(|entry| entry.dn))
    }

    /// Returns the name of the IAM user who owns the caller's service accounts, or `None` for the account's owner. That
    /// user need not exist yet.
    pub(super) async fn own_user(&self) -> Result<Option<String>> {
        Ok(match &self.caller.origin.owner {
            KeyOwner::Account => None,
            KeyOwner::IamUser(name) => Some(name.clone()),
            KeyOwner::Directory(entry) => {
                Some(self.external_user(&entry.dn).await?.unwrap_or_else(|| entry.dn.clone()))
            }
            KeyOwner::Provider { subject, .. } => {
                let name = provider_user(subject);
                if self.find(&name).await?.is_some_and(|user| user.path != EXTERNAL_PATH) {
                    return Err(MinioError::denied());
                }
                Some(name)
            }
        })
    }

    /// Returns the name of the IAM user who gets a new service account for `user`. For an external person, it creates
    /// that user or updates its rights.
    pub(super) async fn ensure_key_owner(&self, user: &str) -> Result<String> {
        let is_caller = self.own_user().await?.as_deref() == Some(user);
        let (name, dn) = match &self.caller.origin.owner {
            KeyOwner::Provider { links, .. } if is_caller => {
                self.identity.ensure_external_user(self.account, user, Vec::new(), links).await?;
                return Ok(user.to_owned());
            }
            KeyOwner::Directory(entry) if is_caller => (entry.name.as_str(), Some(entry.dn.as_str())),
            _ if self.find(check_name(user)?).await?.is_some() => return Ok(user.to_owned()),
            _ => (user, None),
        };
        let directory = self.directory().ok_or_else(|| MinioError::missing("XMinioAdminNoSuchUser", "user"))?;
        Ok(Box::pin(directory.ensure_key_owner(self.identity, self.account, name, dn)).await?)
    }
}
