//! Imports MinIO's users, groups, policies and access keys as IAM users of the account that owns the imported buckets.
//!
//! No key is created before all its policies exist, because a missing policy might have denied something.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, anyhow, bail};
use http::Method;
use onggi_admin_wire::message::{CreateKey, CreatedKey, ExistingKey, Key, Keys, UpdateKey};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::store::{Call, Store, has_code};
use onggi_formats::http::timestamp::{parse_iso_8601, unix_seconds};
use onggi_formats::http::xml_reader::Element;
use onggi_formats::percent::segment;
use onggi_minio_data::Iam;
use onggi_minio_data::policy::to_stored;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::source::Source;
use crate::{Import, policies};

const FILE_BYTES_MAX: usize = 64 << 20;
/// The description that imported keys get.
const IMPORTED: &str = "imported from MinIO";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct User {
    secret_key: String,
    status: String,
}

#[derive(Deserialize)]
struct Group {
    status: String,
    members: Option<Vec<String>>,
}

/// A comma-separated list of policy names.
#[derive(Deserialize)]
struct Mapping {
    policy: String,
}

impl Mapping {
    fn names(&self) -> impl Iterator<Item = &str> {
        self.policy.split(',')
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ServiceAccount {
    parent: String,
    secret_key: String,
    status: String,
    #[serde(default)]
    session_policy: Value,
    /// A date in 1970 means that the key never expires.
    expiration: Option<String>,
}

/// What `mc admin cluster iam export` saves.
struct Export {
    policies: BTreeMap<String, Value>,
    users: BTreeMap<String, User>,
    groups: BTreeMap<String, Group>,
    service_accounts: BTreeMap<String, ServiceAccount>,
    user_mappings: BTreeMap<String, Mapping>,
    group_mappings: BTreeMap<String, Mapping>,
}

/// Maps the name of a policy to its ARN, or to the reason why it was not imported.
type Policies<'a> = BTreeMap<&'a str, Result<String, String>>;

struct Users<'a> {
    import: &'a Import<'a>,
    admin: &'a AdminClient,
    owner: &'a Owner,
    export: Export,
    /// The name of MinIO's root user.
    root: &'a str,
    /// The keys that the owner has already.
    existing_keys: BTreeMap<String, Key>,
}

/// The user who runs the import.
pub struct Owner {
    name: String,
    /// The ARN prefix of the user's account, up to the resource type.
    arn: String,
}

impl Owner {
    pub async fn fetch(store: &Store) -> Result<Self> {
        let response = store.document(Call::iam("GetUser", &[])).await?;
        let text = |name| text_at_path(&response, ["GetUserResult", "User", name]);
        let name = text("UserName")?;
        let (arn, _) = text("Arn")?.rsplit_once(':').unwrap_or_default();
        Ok(Self { name: name.to_owned(), arn: arn.to_owned() })
    }
}

pub async fn import(import: &Import<'_>, admin: &AdminClient, owner: &Owner) -> Result<()> {
    let (export, root) = match import.from {
        Source::Store(store) => (Export::from_store(store).await?, store.keys.access_key.as_str()),
        Source::Directory(directory) => {
            let data = directory.data.clone();
            let iam = tokio::task::spawn_blocking(move || data.iam()).await??;
            (Export::from_directory(iam), directory.data.secrets().root_user())
        }
    };
    let existing_keys: Keys = admin.get(&format!("/users/{}/keys", segment(&owner.name))).await?;
    let users = Users {
        import,
        admin,
        owner,
        export,
        root,
        existing_keys: existing_keys.keys.into_iter().map(|key| (key.access_key.clone(), key)).collect(),
    };
    import.report.record_outcome("disabled keys", users.disable_keys().await)?;
    let policies = users.import_policies().await?;
    let mut complete = BTreeSet::new();
    for (name, user) in &users.export.users {
        let outcome = users.import_user(name, user, &policies).await;
        complete.extend(outcome.is_ok().then_some(name));
        import.report.record_outcome(&format!("user {name}"), outcome)?;
    }
    for (name, group) in &users.export.groups {
        let has_user = group.members.iter().flatten().any(|member| users.export.users.contains_key(member));
        if group.status != "enabled" || !has_user {
            import.report.note(&format!("group {name}"), "it is disabled or has no user, and is left out");
        }
    }
    for (name, account) in &users.export.service_accounts {
        let outcome = users.import_service_account(name, account, complete.contains(&account.parent)).await;
        import.report.record_outcome(&format!("access key {name}"), outcome)?;
    }
    Ok(())
}

impl Export {
    async fn from_store(store: &Store) -> Result<Self> {
        let zip = store.bytes(Call::new(Method::GET, "/minio/admin/v3/export-iam")).await;
        let zip = zip.context("only MinIO and Ceph tell their users, and only to an admin")?;
        Ok(Self {
            policies: read(&zip, "policies")?,
            users: read(&zip, "users")?,
            groups: read(&zip, "groups")?,
            service_accounts: read(&zip, "svcaccts")?,
            user_mappings: read(&zip, "user_mappings")?,
            group_mappings: read(&zip, "group_mappings")?,
        })
    }

    /// Returns the enabled groups of a user.
    fn groups_of(&self, user: &str) -> Vec<&str> {
        let is_member =
            |group: &Group| group.status == "enabled" && group.members.iter().flatten().any(|member| member == user);
        self.groups.iter().filter(|(_, group)| is_member(group)).map(|(name, _)| name.as_str()).collect()
    }

    /// Returns the policies of a user, including those of the user's groups.
    fn policies_of(&self, user: &str) -> Vec<&str> {
        let group_mappings = self.groups_of(user).into_iter().filter_map(|group| self.group_mappings.get(group));
        self.user_mappings.get(user).into_iter().chain(group_mappings).flat_map(Mapping::names).collect()
    }

    fn from_directory(iam: Iam) -> Self {
        fn each<A, B>(named: BTreeMap<String, A>, convert: impl Fn(A) -> B) -> BTreeMap<String, B> {
            named.into_iter().map(|(name, value)| (name, convert(value))).collect()
        }
        let status = |is_enabled: bool| String::from(if is_enabled { "enabled" } else { "off" });
        Self {
            policies: iam.policies,
            users: each(iam.users, |user| User { secret_key: user.secret_key, status: status(user.is_enabled) }),
            groups: each(iam.groups, |group| Group { status: status(group.is_enabled), members: Some(group.members) }),
            service_accounts: each(iam.service_accounts, |account| ServiceAccount {
                parent: account.parent,
                secret_key: account.secret_key,
                status: status(account.is_enabled),
                session_policy: account.policy,
                expiration: account.expiration,
            }),
            user_mappings: each(iam.policies_of_users, |policy| Mapping { policy }),
            group_mappings: each(iam.policies_of_groups, |policy| Mapping { policy }),
        }
    }
}

fn read<T: DeserializeOwned + Default>(zip: &[u8], name: &str) -> Result<T> {
    let archive = rawzip::ZipArchive::from_slice(zip)?;
    let path = format!("iam-assets/{name}.json");
    let mut entries = archive.entries();
    while let Some(entry) = entries.next_entry()? {
        if entry.file_path().as_ref() == path.as_bytes() {
            let packed = archive.get_entry(entry.wayfinder())?.data();
            let text = miniz_oxide::inflate::decompress_to_vec_with_limit(packed, FILE_BYTES_MAX);
            let text = text.map_err(|error| anyhow!("cannot unpack {path}: {error}"))?;
            // The parser's error is dropped, because it could quote a secret.
            return serde_json::from_slice(&text).map_err(|_| anyhow!("{path} has an unknown form"));
        }
    }
    Ok(T::default())
}

impl Users<'_> {
    fn is_enabled(&self, access_key: &str) -> bool {
        let account = self.export.service_accounts.get(access_key);
        let user = self.export.users.get(account.map_or(access_key, |account| &account.parent));
        account.is_none_or(|account| !matches!(account.status.as_str(), "off" | "disabled"))
            && user.is_none_or(|user| user.status == "enabled")
    }

    /// Disables the keys that an earlier run created and that have since been disabled or deleted in MinIO.
    async fn disable_keys(&self) -> Result<()> {
        for key in self.existing_keys.values().filter(|key| key.enabled && key.description == IMPORTED) {
            let name = &key.access_key;
            let exists = self.export.users.contains_key(name) || self.export.service_accounts.contains_key(name);
            if !(exists && self.is_enabled(name)) {
                self.admin.patch::<Key>(&format!("/keys/{}", segment(name)), &UpdateKey { enabled: false }).await?;
                self.import.report.note(name, "the key is disabled here, too");
            }
        }
        Ok(())
    }

    /// Imports the policies, including those that no user has, because an OpenID claim may name them.
    async fn import_policies(&self) -> Result<Policies<'_>> {
        let used: BTreeSet<&str> = self.export.users.keys().flat_map(|user| self.export.policies_of(user)).collect();
        let mut imported = Policies::new();
        for (name, policy) in &self.export.policies {
            let name = name.as_str();
            let is_used = used.contains(name);
            let Some(document) = to_stored(policy) else { continue };
            if !is_used && !policies::is_custom(name, &document)? {
                continue;
            }
            let arn = format!("{}:policy/{name}", self.owner.arn);
            let outcome = policies::import(self.import.to, name, &arn, &document).await;
            if is_used {
                imported.insert(name, outcome.map(|()| arn).map_err(|error| format!("{error:#}")));
            } else {
                self.import.report.record_outcome(&format!("policy {name}"), outcome)?;
            }
        }
        Ok(imported)
    }

    async fn import_user(&self, name: &str, user: &User, policies: &Policies<'_>) -> Result<()> {
        // All policies are checked before any is attached, because the user may have a key from an earlier run.
        for policy in self.export.policies_of(name) {
            if let Some(Err(reason)) = policies.get(policy) {
                bail!("policy {policy}: {reason}");
            }
        }
        self.create_identity("User", name, self.export.user_mappings.get(name), policies).await?;
        for group in self.export.groups_of(name) {
            self.create_identity("Group", group, self.export.group_mappings.get(group), policies)
                .await
                .with_context(|| format!("group {group}"))?;
            self.iam("AddUserToGroup", &[("UserName", name), ("GroupName", group)]).await?;
        }
        let key = CreateKey { iam_user: Some(name.to_owned()), ..CreateKey::default() };
        self.import_key(name, &user.secret_key, key).await
    }

    /// Creates a `User` or a `Group` and attaches its policies.
    async fn create_identity(
        &self,
        kind: &str,
        name: &str,
        mapping: Option<&Mapping>,
        policies: &Policies<'_>,
    ) -> Result<()> {
        let named = (&*format!("{kind}Name"), name);
        self.iam(&format!("Create{kind}"), &[named]).await?;
        for policy in mapping.into_iter().flat_map(Mapping::names) {
            // MinIO also ignores a name for which there is no policy.
            let Some(Ok(arn)) = policies.get(policy) else { continue };
            self.iam(&format!("Attach{kind}Policy"), &[named, ("PolicyArn", arn.as_str())]).await?;
        }
        Ok(())
    }

    /// Sends an IAM request. An entity that already exists is left as it is.
    async fn iam(&self, action: &str, fields: &[(&str, &str)]) -> Result<()> {
        match self.import.to.bytes(Call::iam(action, fields)).await {
            Err(error) if !has_code(&error, "EntityAlreadyExists") => Err(error),
            _ => Ok(()),
        }
    }

    async fn import_service_account(&self, name: &str, account: &ServiceAccount, has_parent: bool) -> Result<()> {
        let expires_s = account.expiration.as_deref().and_then(parse_iso_8601).filter(|expires_s| *expires_s > 0);
        if expires_s.is_some_and(|expires_s| expires_s <= unix_seconds(std::time::SystemTime::now())) {
            self.import.report.note(name, "the key has expired, and is left out");
            return Ok(());
        }
        let policy = to_stored(&account.session_policy);
        let expires_ms = expires_s.map(|expires_s| expires_s * 1000);
        let mut key = CreateKey { policy, expires_ms, ..CreateKey::default() };
        let parent = self.export.users.get(&account.parent);
        match parent {
            Some(_) if !has_parent => bail!("its user {} was not imported", account.parent),
            Some(_) => key.iam_user = Some(account.parent.clone()),
            None if account.parent != self.root => {
                bail!(
                    "it belongs to {}, who is neither a user of MinIO's own nor its root user {}",
                    account.parent,
                    self.root
                )
            }
            // A service account of the root user may do whatever its own policy allows.
            None => {
                let all = json!({ "Statement": [{ "Effect": "Allow", "Action": ["s3:*"], "Resource": ["*"] }] });
                key.policy = key.policy.take().or_else(|| to_stored(&all));
            }
        }
        self.import_key(name, &account.secret_key, key).await
    }

    async fn import_key(&self, access_key: &str, secret_key: &str, key: CreateKey) -> Result<()> {
        let report = &self.import.report;
        if !self.is_enabled(access_key) {
            report.note(access_key, "the key is disabled, and is left out");
        } else if self.existing_keys.contains_key(access_key) {
            report.note(access_key, "the key is here already, and keeps its secret and the rights that it has here");
        } else {
            let existing = Some(ExistingKey { access_key: access_key.to_owned(), secret_key: secret_key.to_owned() });
            let key = CreateKey { description: IMPORTED.to_owned(), existing, ..key };
            self.admin.post::<CreatedKey>(&format!("/users/{}/keys", segment(&self.owner.name)), &key).await?;
            report.count(|counts| counts.access_keys += 1);
        }
        Ok(())
    }
}

pub fn text_at_path<'a>(response: &'a Element, path: [&str; 3]) -> Result<&'a str> {
    let element = path.iter().try_fold(response, |element, name| element.child(name));
    element.map(|element| element.text.trim()).with_context(|| format!("the answer has no {}", path.join("/")))
}
