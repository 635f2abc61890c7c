//! `mc admin accesskey` and `mc admin user svcacct`. A service account is any access key of an IAM user or of the
//! account's owner, except the key with which they sign in.
//!
//! Invariant: only a key without limits creates or changes a key without limits, which also opens Onggi's admin API. A
//! key or a session with a policy of its own manages neither its owner's keys nor those of the account's owner, because
//! it would escape that policy.

use std::time::SystemTime;

use http::StatusCode;
use onggi_cluster::metadata::account::AccessKeyRecord;
use onggi_cluster::metadata::account::iam::KeyRights;
use onggi_cluster::metadata::limits::DESCRIPTION_BYTES;
use onggi_formats::http::timestamp::{iso_8601, parse_iso_8601, unix_seconds};
use onggi_minio_data::Iam;
use onggi_s3::reply::{self, Reply};
use onggi_services::KeyPair;
use onggi_services::accounts::identity::{ALL_RIGHTS, KeyEntry, ROOT_KEY};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::admin::{Call, PAGE, check_name, existing};
use crate::fault::{MinioError, Result};
use crate::policy;

/// Separates the name from the description, which are stored as one string.
const SEPARATOR: &str = ": ";

/// The fields of a new key, or the fields of an existing key that change.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Fields {
    target_user: String,
    access_key: String,
    #[serde(alias = "newSecretKey")]
    secret_key: String,
    #[serde(alias = "newPolicy")]
    policy: Value,
    #[serde(alias = "newName")]
    name: String,
    #[serde(alias = "newDescription", alias = "comment")]
    description: String,
    #[serde(alias = "newExpiration")]
    expiration: Option<String>,
    #[serde(rename = "newStatus")]
    status: String,
}

/// The properties of a service account, without its secret.
#[derive(Clone, Default, PartialEq)]
struct ServiceAccountTerms {
    /// The IAM user that the key belongs to, or `None` for the account's owner.
    user: Option<String>,
    policy: Option<String>,
    name: String,
    description: String,
    expires_ms: Option<u64>,
}

impl ServiceAccountTerms {
    fn from_entry(entry: &KeyEntry) -> Self {
        let text = &entry.key.description;
        let (name, description) = text.split_once(SEPARATOR).unwrap_or((text, ""));
        Self {
            user: entry.rights.as_ref().and_then(KeyRights::iam_user).map(str::to_owned),
            policy: entry
                .rights
                .as_ref()
                .and_then(KeyRights::policy)
                .filter(|own_policy| *own_policy != ALL_RIGHTS)
                .map(str::to_owned),
            name: name.to_owned(),
            description: description.to_owned(),
            expires_ms: entry.expires_ms,
        }
    }

    /// Applies the given fields. A date of 1970 removes the expiry. A policy without statements allows nothing, unless
    /// MinIO takes it for no policy: for a new key if it is entirely blank, and in an update if it has no version.
    fn with_fields(mut self, fields: &Fields, is_update: bool) -> Result<Self> {
        let document = match &fields.policy {
            Value::String(text) if text.is_empty() => Value::Null,
            Value::String(text) => {
                serde_json::from_str(text).map_err(|_| MinioError::invalid("The policy is not JSON"))?
            }
            document => document.clone(),
        };
        if !document.is_null() {
            let is_known = |name: &String| ["Version", "ID", "Id", "Statement"].contains(&name.as_str());
            let is_understood = document.as_object().is_some_and(|elements| elements.keys().all(is_known));
            let has_no_statements = document["Statement"].is_null() || document["Statement"] == json!([]);
            if has_no_statements && !is_understood {
                return Err(MinioError::refused("XMinioMalformedIAMPolicy", "The policy has no Statement"));
            }
            let has_no_version = document["Version"].as_str().is_none_or(str::is_empty);
            let is_empty = Iam::is_no_policy(&document) || (is_update && has_no_statements && has_no_version);
            self.policy = (!is_empty).then(|| policy::stored(&document)).transpose()?;
        }
        if let Some(date) = fields.expiration.as_deref().filter(|date| !date.starts_with("0001-")) {
            let seconds = parse_iso_8601(date).filter(|at| *at == 0 || *at > unix_seconds(SystemTime::now()));
            let seconds = seconds.ok_or_else(|| MinioError::invalid("The expiration must be a date in the future"))?;
            self.expires_ms = (seconds > 0).then_some(seconds * 1000);
        }
        for (field, new) in [(&mut self.name, &fields.name), (&mut self.description, &fields.description)] {
            if !new.is_empty() {
                field.clone_from(new);
            }
        }
        let text = self.text();
        if text.len() > DESCRIPTION_BYTES || text.chars().any(char::is_control) {
            return Err(MinioError::invalid(
                "The name and the description must be plain text of at most 254 bytes together",
            ));
        }
        Ok(self)
    }

    fn text(&self) -> String {
        // The description `ROOT_KEY` without a separator is reserved for the key with which root signs in.
        if self.description.is_empty() && self.name != ROOT_KEY {
            self.name.clone()
        } else {
            [&self.name, SEPARATOR, &self.description].concat()
        }
    }

    /// `may_be_unlimited` says whether a key of the account's owner may have no limits at all.
    fn rights(&self, may_be_unlimited: bool) -> Option<KeyRights> {
        match (self.user.clone(), self.policy.clone()) {
            (Some(name), Some(policy)) => Some(KeyRights::IamUserWithin { name, policy }),
            (Some(name), None) => Some(KeyRights::IamUser(name)),
            (None, Some(policy)) => Some(KeyRights::Policy(policy)),
            (None, None) => {
                (self.expires_ms.is_some() || !may_be_unlimited).then(|| KeyRights::Policy(ALL_RIGHTS.to_owned()))
            }
        }
    }
}

fn is_service_account(key: &AccessKeyRecord, user: Option<&str>) -> bool {
    user.map_or(key.description != ROOT_KEY, |user| user != key.access_key)
}

impl Call<'_> {
    /// Returns all keys of a user. `user` is `None` for the account's owner, here and in the following functions.
    pub(super) async fn keys_of(&self, user: Option<&str>) -> Result<Vec<AccessKeyRecord>> {
        let mut keys: Vec<AccessKeyRecord> = Vec::new();
        loop {
            let after = keys.last().map_or("", |last| &last.access_key);
            let page = self.identity.keys_of(self.account, user, after, PAGE).await?;
            let is_last = page.len() < PAGE;
            keys.extend(page);
            if is_last {
                return Ok(keys);
            }
        }
    }

    /// Checks the permission for a call about the keys of `user`. For its owner's keys, a caller needs no Allow.
    async fn require_for(&self, user: Option<&str>, action: &str) -> Result<()> {
        let is_own = self.own_user().await?.as_deref() == user;
        let is_listing = action == "ListServiceAccounts";
        if !self.caller.origin.limits.is_empty() && (is_own || user.is_none()) && !is_listing {
            Err(MinioError::denied())
        } else if is_own && action == "UpdateServiceAccount" && !self.caller.origin.is_own_key {
            // Otherwise a service account could enable another that an administrator has disabled.
            self.caller.require(action)
        } else if is_own {
            self.caller.require_no_deny(action)
        } else if user.is_some() || self.context.services.dialect().has_minio_rights() {
            self.caller.require(action)
        } else {
            Err(MinioError::denied())
        }
    }

    /// Returns the user that a request names, after checking the permission for `action`. An empty name means the
    /// caller's owner. The user need not exist.
    async fn target(&self, name: &str, action: &str) -> Result<Option<String>> {
        let user = if name.is_empty() {
            self.own_user().await?
        } else if self.find(name).await?.is_some() {
            // An IAM user may have the owner's name, and must not get a key with the owner's rights.
            Some(name.to_owned())
        } else if name == self.owner() || name == self.caller.principal.name {
            None
        } else {
            Some(self.external_user(name).await?.unwrap_or_else(|| name.to_owned()))
        };
        self.require_for(user.as_deref(), action).await?;
        if let Some(user) = user.as_deref().filter(|_| !name.is_empty() && self.directory().is_none()) {
            self.find(check_name(user)?).await?.ok_or_else(|| MinioError::missing("XMinioAdminNoSuchUser", "user"))?;
        }
        Ok(user)
    }

    /// Returns the name by which MinIO's clients know the account's owner.
    fn owner(&self) -> &str {
        let is_root = self.account == onggi_cluster::id::UserId::ROOT;
        if is_root { &self.endpoints.setup.root.access_key } else { &self.caller.principal.name }
    }

    async fn service_account(&self, action: &str) -> Result<(AccessKeyRecord, ServiceAccountTerms)> {
        let found = existing(self.identity.access_key(self.parameter("accessKey")?).await)?;
        let is_unlimited = found.as_ref().is_some_and(|entry| entry.rights.is_none());
        let found = found
            .filter(|entry| entry.key.user == self.account)
            .map(|entry| (ServiceAccountTerms::from_entry(&entry), entry.key));
        let found = found.filter(|(terms, key)| is_service_account(key, terms.user.as_deref()));
        let (terms, key) =
            found.ok_or_else(|| MinioError::missing("XMinioInvalidIAMCredentials", "service account"))?;
        self.require_for(terms.user.as_deref(), action).await?;
        if is_unlimited && self.caller.principal.limits.is_some() && action != "ListServiceAccounts" {
            return Err(MinioError::denied());
        }
        Ok((key, terms))
    }

    async fn store(&self, pair: &KeyPair, terms: &ServiceAccountTerms) -> Result<()> {
        Ok(self
            .identity
            .add_key(
                self.account,
                pair,
                &terms.text(),
                (terms.rights(self.caller.principal.limits.is_none()), terms.expires_ms),
                None,
            )
            .await?)
    }

    pub(super) async fn add_key(&self) -> Result<Reply> {
        let fields: Fields = self.decrypt_body().await?;
        let user = match self.target(&fields.target_user, "CreateServiceAccount").await? {
            Some(user) => Some(self.ensure_key_owner(&user).await?),
            None => None,
        };
        let terms = ServiceAccountTerms { user, ..ServiceAccountTerms::default() }.with_fields(&fields, false)?;
        let generated = KeyPair::generate();
        let or_generated = |given: String, generated: &str| if given.is_empty() { generated.to_owned() } else { given };
        let pair = self.validate_key_pair(
            or_generated(fields.access_key, &generated.access_key),
            or_generated(fields.secret_key, generated.secret.expose()),
        )?;
        // A key with the name of a user would be mistaken for that user's own key.
        let is_taken = existing(self.identity.access_key(&pair.access_key).await)?.is_some();
        if is_taken || self.find(&pair.access_key).await?.is_some() {
            return Err(MinioError::refused("XMinioIAMServiceAccountNotAllowed", "The access key is in use"));
        }
        self.store(&pair, &terms).await?;
        let expiration = iso_8601(terms.expires_ms.unwrap_or(0));
        let credentials =
            json!({"accessKey": pair.access_key, "secretKey": pair.secret.expose(), "expiration": expiration});
        self.sealed_reply(&json!({"credentials": credentials})).await
    }

    pub(super) async fn update_key(&self) -> Result<Reply> {
        let (key, current) = self.service_account("UpdateServiceAccount").await?;
        let fields: Fields = self.decrypt_body().await?;
        let is_enabled = if fields.status.is_empty() { key.enabled } else { Self::is_enabled(&fields.status)? };
        let terms = current.clone().with_fields(&fields, true)?;
        if terms != current || !fields.secret_key.is_empty() {
            let secret = Some(fields.secret_key).filter(|secret| !secret.is_empty());
            let secret = secret
                .map(|secret| self.validate_key_pair(key.access_key.clone(), secret))
                .transpose()?
                .map(|pair| pair.secret);
            let changed = AccessKeyRecord { enabled: is_enabled, description: terms.text(), ..key };
            self.identity
                .replace_key(changed, secret, (terms.rights(self.caller.principal.limits.is_none()), terms.expires_ms))
                .await?;
        } else {
            self.identity.set_access_key_enabled(&key.access_key, is_enabled, None).await?;
        }
        Ok(reply::empty(StatusCode::NO_CONTENT))
    }

    pub(super) async fn delete_key(&self) -> Result<Reply> {
        let (key, _) = self.service_account("RemoveServiceAccount").await?;
        self.identity.delete_access_key(&key.access_key, None).await?;
        Ok(reply::empty(StatusCode::NO_CONTENT))
    }

    fn describe_key(&self, key: &AccessKeyRecord, terms: &ServiceAccountTerms) -> Value {
        json!({
            "accessKey": key.access_key,
            "parentUser": terms.user.as_deref().unwrap_or(self.owner()),
            "accountStatus": if key.enabled { "on" } else { "off" },
            "impliedPolicy": terms.policy.is_none(),
            "name": terms.name,
            "description": terms.description,
            "expiration": iso_8601(terms.expires_ms.unwrap_or(0)),
        })
    }

    pub(super) async fn key_info(&self) -> Result<Reply> {
        let (key, terms) = self.service_account("ListServiceAccounts").await?;
        let documents = match (&terms.policy, &terms.user) {
            (Some(own_policy), _) => vec![own_policy.clone()],
            (None, Some(user)) => {
                let policies = self.identity.iam_identity(self.account, user).await?.policies;
                policies.into_iter().map(|policy| policy.document).collect()
            }
            (None, None) => vec![ALL_RIGHTS.to_owned()],
        };
        let statements =
            documents.iter().filter_map(|document| policy::to_original(document)["Statement"].as_array().cloned());
        let mut described = self.describe_key(&key, &terms);
        described["policy"] =
            json!({"Version": "2012-10-17", "Statement": statements.flatten().collect::<Value>()}).to_string().into();
        described["userType"] = "Service Account".into();
        described["userProvider"] = "builtin".into();
        self.sealed_reply(&described).await
    }

    async fn service_accounts(&self, user: Option<&str>) -> Result<Vec<Value>> {
        let mut described = Vec::new();
        for key in self.keys_of(user).await?.iter().filter(|key| is_service_account(key, user)) {
            let entry = existing(self.identity.access_key(&key.access_key).await)?;
            described.extend(entry.map(|entry| self.describe_key(key, &ServiceAccountTerms::from_entry(&entry))));
        }
        Ok(described)
    }

    pub(super) async fn list_keys(&self) -> Result<Reply> {
        let user = self.target(self.query.get("user").unwrap_or(""), "ListServiceAccounts").await?;
        self.sealed_reply(&json!({"accounts": self.service_accounts(user.as_deref()).await?})).await
    }

    /// Lists the service accounts of several users. Temporary credentials are not stored, so they cannot be listed.
    pub(super) async fn list_keys_of_users(&self) -> Result<Reply> {
        if self.query.get("listType") == Some("sts-only") {
            return Err(MinioError::not_implemented("Listing temporary credentials"));
        }
        let mut names = [self.parameters("users"), self.parameters("userDNs")].concat();
        if self.query.get("all") == Some("true") {
            self.caller.require("ListUsers")?;
            names.extend(self.list_identities("").await?.into_iter().map(|user| user.name));
        }
        if names.is_empty() || self.query.get("all") == Some("true") {
            names.push(String::new());
        }
        let mut users = Map::new();
        for name in names {
            let user = self.target(&name, "ListServiceAccounts").await?;
            let is_wanted = self.query.get("listType") != Some("users-only");
            let keys = if is_wanted { self.service_accounts(user.as_deref()).await? } else { Vec::new() };
            users.insert(user.unwrap_or_else(|| self.owner().to_owned()), json!({"serviceAccounts": keys}));
        }
        self.sealed_reply(&users.into()).await
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{Fields, ServiceAccountTerms};

    #[test]
    fn a_policy_that_is_not_understood_does_not_remove_the_limit() {
        let with = |policy: Value| {
            let limited = ServiceAccountTerms { policy: Some("{}".to_owned()), ..ServiceAccountTerms::default() };
            limited.with_fields(&Fields { policy, ..Fields::default() }, true).ok().map(|terms| terms.policy.is_some())
        };
        assert_eq!(with(json!({"Version": "", "Statement": null})), Some(false));
        assert_eq!(with(json!({"Statement": []})), Some(false));
        assert_eq!(with(json!({"statement": [{"effect": "Deny"}]})), None);
        assert_eq!(with(json!({"Version": "2012-10-17", "Statement": []})), Some(true));
    }

    #[test]
    fn a_new_key_inherits_only_with_a_blank_policy() {
        let is_limited = |policy: Value| {
            let fields = Fields { policy, ..Fields::default() };
            ServiceAccountTerms::default().with_fields(&fields, false).unwrap().policy.is_some()
        };
        assert!(!is_limited(json!({})) && !is_limited(json!({"Version": "", "Statement": null})));
        for policy in [json!({"Version": "2012-10-17"}), json!({"Statement": []}), json!({"ID": "x"})] {
            assert!(is_limited(policy.clone()), "{policy}");
        }
    }
}
