//! `mc admin accesskey` and `mc admin user svcacct`. A service account is any access key of an IAM user or of the
//! account's owner, except the key with which they sign in.
//!
//! Invariant: only a key with all rights manages the owner's keys.

use std::time::SystemTime;

use http::StatusCode;
use onggi_cluster::metadata::account::AccessKeyRecord;
use onggi_cluster::metadata::account::iam::KeyRights;
use onggi_cluster::metadata::limits::DESCRIPTION_BYTES;
use onggi_formats::http::timestamp::{iso_8601, parse_iso_8601, unix_seconds};
use onggi_s3::reply::{self, Reply};
use onggi_services::KeyPair;
use onggi_services::accounts::identity::{ALL_RIGHTS, KeyEntry, ROOT_KEY};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::admin::{Call, PAGE, existing, validate_key_pair};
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

    /// Applies the given fields. An entirely empty policy, without even a version, removes the policy, and a date of
    /// 1970 removes the expiry.
    fn with_fields(mut self, fields: &Fields) -> Result<Self> {
        let document = match &fields.policy {
            Value::String(text) if text.is_empty() => Value::Null,
            Value::String(text) => {
                serde_json::from_str(text).map_err(|_| MinioError::invalid("The policy is not JSON"))?
            }
            document => document.clone(),
        };
        if !document.is_null() {
            let is_nothing = |value: &Value| value.is_null() || value.as_str() == Some("") || *value == json!([]);
            let is_empty = document.as_object().is_some_and(|elements| elements.values().all(is_nothing));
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

    fn rights(&self) -> Option<KeyRights> {
        match (self.user.clone(), self.policy.clone()) {
            (Some(name), Some(policy)) => Some(KeyRights::IamUserWithin { name, policy }),
            (Some(name), None) => Some(KeyRights::IamUser(name)),
            (None, Some(policy)) => Some(KeyRights::Policy(policy)),
            (None, None) => self.expires_ms.map(|_| KeyRights::Policy(ALL_RIGHTS.to_owned())),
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

    fn require_for(&self, user: Option<&str>, action: &str) -> Result<()> {
        match user {
            Some(user) => self.caller.require_unless_self(user, action),
            None if self.caller.rights.is_none() => Ok(()),
            None => Err(MinioError::denied()),
        }
    }

    /// Returns the user that a request names, after checking the permission for `action`. An empty name means the
    /// caller.
    async fn target(&self, name: &str, action: &str) -> Result<Option<String>> {
        // An IAM user may have the owner's name, and must not get a key with the owner's rights.
        let is_owner = (name == self.owner() || name == self.caller.principal.name) && self.find(name).await?.is_none();
        let user = match (name.is_empty(), &self.caller.rights) {
            (true, Some(_)) => Some(self.caller.principal.access_key.as_str()),
            (true, None) => None,
            (false, _) if is_owner => None,
            (false, _) => Some(name),
        };
        self.require_for(user, action)?;
        match user {
            Some(user) => Ok(Some(self.user(user).await?.name)),
            None => Ok(None),
        }
    }

    /// Returns the name by which MinIO's clients know the account's owner.
    fn owner(&self) -> &str {
        let is_root = self.account == onggi_cluster::id::UserId::ROOT;
        if is_root { &self.endpoints.setup.root.access_key } else { &self.caller.principal.name }
    }

    async fn service_account(&self, action: &str) -> Result<(AccessKeyRecord, ServiceAccountTerms)> {
        let found = existing(self.identity.access_key(self.parameter("accessKey")?).await)?;
        let found = found
            .filter(|entry| entry.key.user == self.account)
            .map(|entry| (ServiceAccountTerms::from_entry(&entry), entry.key));
        let found = found.filter(|(terms, key)| is_service_account(key, terms.user.as_deref()));
        let (terms, key) =
            found.ok_or_else(|| MinioError::missing("XMinioInvalidIAMCredentials", "service account"))?;
        self.require_for(terms.user.as_deref(), action)?;
        Ok((key, terms))
    }

    async fn store(&self, pair: &KeyPair, terms: &ServiceAccountTerms) -> Result<()> {
        Ok(self.identity.add_key(self.account, pair, &terms.text(), (terms.rights(), terms.expires_ms), None).await?)
    }

    pub(super) async fn add_key(&self) -> Result<Reply> {
        let fields: Fields = self.decrypt_body().await?;
        let user = self.target(&fields.target_user, "CreateServiceAccount").await?;
        let terms = ServiceAccountTerms { user, ..ServiceAccountTerms::default() }.with_fields(&fields)?;
        let generated = KeyPair::generate();
        let or_generated = |given: String, generated: &str| if given.is_empty() { generated.to_owned() } else { given };
        let pair = validate_key_pair(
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
        let terms = current.clone().with_fields(&fields)?;
        if terms != current || !fields.secret_key.is_empty() {
            let secret = Some(fields.secret_key).filter(|secret| !secret.is_empty());
            let secret = secret
                .map(|secret| validate_key_pair(key.access_key.clone(), secret))
                .transpose()?
                .map(|pair| pair.secret);
            let changed = AccessKeyRecord { enabled: is_enabled, description: terms.text(), ..key };
            self.identity.replace_key(changed, secret, (terms.rights(), terms.expires_ms)).await?;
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
        let mut names = self.parameters("users");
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
            limited.with_fields(&Fields { policy, ..Fields::default() }).ok().map(|terms| terms.policy)
        };
        assert_eq!(with(json!({"Version": "", "Statement": null})), Some(None));
        assert_eq!(with(json!({"statement": [{"effect": "Deny"}]})), None);
        assert_eq!(with(json!({"Version": "2012-10-17", "Statement": []})), None);
    }
}
