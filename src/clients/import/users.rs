//! Imports MinIO's users, groups, policies and access keys as IAM users of the account that owns the imported buckets.
//!
//! No key is created before all its policies exist, because a missing policy might have denied something.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, anyhow, bail, ensure};
use http::Method;
use onggi_admin_wire::message::{CreateKey, CreatedKey, ExistingKey, Key, Keys, Status, UpdateKey};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::store::{Call, Store, has_code};
use onggi_formats::http::timestamp::{parse_iso_8601, unix_seconds};
use onggi_formats::http::xml_reader::Element;
use onggi_formats::minio_identity::{
    ALL_RIGHTS, DENY_ALL, DISABLED, ESCAPED_SLASH, EXTERNAL_PATH, GROUP_PATH, IMPORTED, LDAP_NAME_TAG, is_dn,
};
use onggi_formats::percent::segment;
use onggi_minio_data::Iam;
use onggi_minio_data::policy::to_stored;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::source::Source;
use crate::{Import, policies};

const FILE_BYTES_MAX: usize = 64 << 20;
const NEEDS_DIALECT: &str = "only a store that was started with MinIO's command line gives policies to a DN of LDAP";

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
        self.policy.split(',').map(str::trim).filter(|name| !name.is_empty())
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
    groups: Option<Vec<String>>,
    #[serde(default)]
    claims: Value,
}

/// What `mc admin cluster iam export` saves.
struct Export {
    policies: BTreeMap<String, Value>,
    users: BTreeMap<String, User>,
    groups: BTreeMap<String, Group>,
    service_accounts: BTreeMap<String, ServiceAccount>,
    user_mappings: BTreeMap<String, Mapping>,
    group_mappings: BTreeMap<String, Mapping>,
    /// The policies of people from a directory or an identity provider.
    external_mappings: BTreeMap<String, Mapping>,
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
    has_minio_dialect: bool,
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
    let status: Status = admin.get("/status").await?;
    let users = Users {
        import,
        admin,
        owner,
        export,
        root,
        existing_keys: existing_keys.keys.into_iter().map(|key| (key.access_key.clone(), key)).collect(),
        has_minio_dialect: status.dialect == "minio",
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
        if !group.members.iter().flatten().any(|member| users.export.users.contains_key(member)) {
            import.report.record_outcome(&format!("group {name}"), users.import_group(name, &policies).await)?;
        }
    }
    for (dn, mapping) in users.export.directory_mappings() {
        import
            .report
            .record_outcome(&format!("policies of {dn}"), users.import_mapping(dn, mapping, &policies).await)?;
    }
    for (name, account) in &users.export.service_accounts {
        let outcome = users.import_service_account(name, account, complete.contains(&account.parent), &policies).await;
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
            external_mappings: read(&zip, "stsuser_mappings")?,
        })
    }

    /// Returns the policies of the directory's people and groups, by their DNs.
    fn directory_mappings(&self) -> Vec<(&str, &Mapping)> {
        let groups = self.group_mappings.iter().filter(|(name, _)| !self.groups.contains_key(*name));
        let all = self.external_mappings.iter().chain(groups).map(|(name, mapping)| (name.as_str(), mapping));
        // An old spelling of a DN may remain beside the one in use, whose attributes are in lower case and so sort last.
        let by_dn: BTreeMap<String, (&str, &Mapping)> =
            all.filter(|(name, _)| is_dn(name)).map(|entry| (entry.0.to_ascii_lowercase(), entry)).collect();
        by_dn.into_values().collect()
    }

    /// Returns the policies that an identity provider gave to the parent of a service account.
    fn provider_policies<'a>(&'a self, account: &'a ServiceAccount) -> Vec<&'a str> {
        // With a role, MinIO ignores both the mapping and the token's claim.
        if account.claims["roleArn"].as_str().is_some_and(|arn| !arn.is_empty()) {
            return Vec::new();
        }
        match self.external_mappings.get(&account.parent) {
            Some(mapping) => mapping.names().collect(),
            None => account.claims["policy"]
                .as_str()
                .into_iter()
                .flat_map(|names| names.split(','))
                .map(str::trim)
                .collect(),
        }
    }

    /// Returns the names of the policies that somebody has.
    fn used_policies(&self) -> BTreeSet<&str> {
        let of_users = self.users.keys().filter_map(|user| self.user_mappings.get(user));
        let of_people = self.directory_mappings().into_iter().map(|(_, mapping)| mapping);
        let mappings = of_users.chain(self.group_mappings.values()).chain(of_people);
        let of_parents = self.service_accounts.values().flat_map(|account| self.provider_policies(account));
        mappings.flat_map(Mapping::names).chain(of_parents).collect()
    }

    fn groups_of(&self, user: &str) -> Vec<&str> {
        let is_member = |group: &Group| group.members.iter().flatten().any(|member| member == user);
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
                groups: Some(account.groups),
                claims: account.claims,
            }),
            user_mappings: each(iam.policies_of_users, |policy| Mapping { policy }),
            external_mappings: each(iam.policies_of_external_users, |policy| Mapping { policy }),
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
    /// Returns the status of the key itself. The policy of a disabled user stops the user's service accounts.
    fn is_enabled(&self, access_key: &str) -> bool {
        match self.export.service_accounts.get(access_key) {
            Some(account) => !matches!(account.status.as_str(), "off" | "disabled"),
            None => self.export.users.get(access_key).is_none_or(|user| user.status == "enabled"),
        }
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
        let used = self.export.used_policies();
        let mut imported = Policies::new();
        for (name, policy) in &self.export.policies {
            let name = name.as_str();
            let is_used = used.contains(name);
            let Some(document) = to_stored(policy) else { continue };
            if !is_used && !policies::is_custom(name, &document)? {
                continue;
            }
            let arn = format!("{}:policy/{}", self.owner.arn, name.replace('/', ESCAPED_SLASH));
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
        // What an earlier run has created is disabled first, because a later step may fail.
        if user.status != "enabled" {
            self.disable_if_present("User", name).await?;
        }
        for group in self.export.groups_of(name).into_iter().filter(|group| !self.is_group_enabled(group)) {
            self.create_group(group).await.with_context(|| format!("group {group}"))?;
            match self.iam("AddUserToGroup", &[("UserName", name), ("GroupName", group)]).await {
                Err(error) if !has_code(&error, "NoSuchEntity") => return Err(error),
                _ => {}
            }
        }
        // All policies are checked before any is attached, because the user may have a key from an earlier run.
        require_imported(self.export.policies_of(name), policies)?;
        self.iam("CreateUser", &[("UserName", name)]).await?;
        if user.status != "enabled" {
            self.disable_if_present("User", name).await?;
        }
        self.attach("User", name, policy_names(self.export.user_mappings.get(name)), policies).await?;
        for group in self.export.groups_of(name) {
            self.import_group(group, policies).await.with_context(|| format!("group {group}"))?;
            self.iam("AddUserToGroup", &[("UserName", name), ("GroupName", group)]).await?;
        }
        let key = CreateKey { iam_user: Some(name.to_owned()), ..CreateKey::default() };
        self.import_key(name, &user.secret_key, key).await
    }

    fn is_group_enabled(&self, name: &str) -> bool {
        self.export.groups.get(name).is_none_or(|group| group.status == "enabled")
    }

    /// Gives a `User` or a `Group` the policy that `mc admin user enable` or `mc admin group enable` removes.
    async fn disable_if_present(&self, kind: &str, name: &str) -> Result<()> {
        let parameter = format!("{kind}Name");
        let fields = [(parameter.as_str(), name), ("PolicyName", DISABLED), ("PolicyDocument", DENY_ALL)];
        match self.iam(&format!("Put{kind}Policy"), &fields).await {
            Err(error) if !has_code(&error, "NoSuchEntity") => Err(error),
            _ => Ok(()),
        }
    }

    async fn create_group(&self, name: &str) -> Result<()> {
        let path = if self.has_minio_dialect { GROUP_PATH } else { "/" };
        self.iam("CreateGroup", &[("GroupName", name), ("Path", path)]).await?;
        if self.is_group_enabled(name) { Ok(()) } else { self.disable_if_present("Group", name).await }
    }

    async fn import_group(&self, name: &str, policies: &Policies<'_>) -> Result<()> {
        let names = policy_names(self.export.group_mappings.get(name));
        require_imported(names.clone(), policies)?;
        self.create_group(name).await?;
        self.attach("Group", name, names, policies).await
    }

    /// Imports the policies of a DN as an IAM group of that name.
    async fn import_mapping(&self, dn: &str, mapping: &Mapping, policies: &Policies<'_>) -> Result<()> {
        ensure!(self.has_minio_dialect, NEEDS_DIALECT);
        let names = policy_names(Some(mapping));
        require_imported(names.clone(), policies)?;
        self.iam("CreateGroup", &[("GroupName", dn)]).await?;
        self.attach("Group", dn, names, policies).await
    }

    /// Creates the IAM user who owns the service accounts of a person from a directory or an identity provider.
    async fn import_external_user(&self, account: &ServiceAccount, policies: &Policies<'_>) -> Result<()> {
        let parent = account.parent.as_str();
        let mut fields = vec![("UserName", parent), ("Path", EXTERNAL_PATH)];
        if let Some(name) = account.claims["ldapUsername"].as_str() {
            ensure!(self.has_minio_dialect, NEEDS_DIALECT);
            let mut mappings = self.export.directory_mappings();
            let is_held = |dn: &str| {
                dn.eq_ignore_ascii_case(parent)
                    || account.groups.iter().flatten().any(|group| dn.eq_ignore_ascii_case(group))
            };
            mappings.retain(|(dn, _)| is_held(dn));
            for (dn, mapping) in &mappings {
                self.import_mapping(dn, mapping, policies).await?;
            }
            fields.extend([("Tags.member.1.Key", LDAP_NAME_TAG), ("Tags.member.1.Value", name)]);
            self.iam("CreateUser", &fields).await?;
            for (dn, _) in mappings {
                self.iam("AddUserToGroup", &[("UserName", parent), ("GroupName", dn)]).await?;
            }
            return Ok(());
        }
        let names = self.export.provider_policies(account);
        ensure!(
            !account.claims["sub"].is_null() && !is_dn(parent) && !names.is_empty(),
            "it belongs to {parent}, who is neither a user of MinIO's own, nor its root user {}, nor an external person \
             with policies on record",
            self.root
        );
        require_imported(names.clone(), policies)?;
        self.iam("CreateUser", &fields).await?;
        self.attach("User", parent, names, policies).await
    }

    /// Attaches policies to a `User` or a `Group`.
    async fn attach(&self, kind: &str, name: &str, names: Vec<&str>, policies: &Policies<'_>) -> Result<()> {
        let parameter = format!("{kind}Name");
        for policy in names {
            // MinIO also ignores a name for which there is no policy.
            let Some(Ok(arn)) = policies.get(policy) else { continue };
            self.iam(&format!("Attach{kind}Policy"), &[(parameter.as_str(), name), ("PolicyArn", arn.as_str())])
                .await?;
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

    async fn import_service_account(
        &self,
        name: &str,
        account: &ServiceAccount,
        has_parent: bool,
        policies: &Policies<'_>,
    ) -> Result<()> {
        let expires_s = account.expiration.as_deref().and_then(parse_iso_8601).filter(|expires_s| *expires_s > 0);
        if expires_s.is_some_and(|expires_s| expires_s <= unix_seconds(std::time::SystemTime::now())) {
            self.import.report.note(name, "the key has expired, and is left out");
            return Ok(());
        }
        let policy = if Iam::is_no_policy(&account.session_policy) {
            None
        } else {
            Some(to_stored(&account.session_policy).context("its policy has an unknown form")?)
        };
        let expires_ms = expires_s.map(|expires_s| expires_s * 1000);
        let mut key = CreateKey { policy, expires_ms, ..CreateKey::default() };
        let parent = self.export.users.get(&account.parent);
        match parent {
            Some(_) if !has_parent => bail!("its user {} was not imported", account.parent),
            Some(_) => key.iam_user = Some(account.parent.clone()),
            None if account.parent != self.root => {
                self.import_external_user(account, policies).await?;
                key.iam_user = Some(account.parent.clone());
            }
            // A service account of the root user may do whatever its own policy allows.
            None if self.has_minio_dialect => key.policy = key.policy.take().or_else(|| Some(ALL_RIGHTS.to_owned())),
            None => {
                let all = json!({ "Statement": [{ "Effect": "Allow", "Action": ["s3:*"], "Resource": ["*"] }] });
                key.policy = key.policy.take().or_else(|| to_stored(&all));
            }
        }
        self.import_key(name, &account.secret_key, key).await
    }

    async fn import_key(&self, access_key: &str, secret_key: &str, key: CreateKey) -> Result<()> {
        let report = &self.import.report;
        if self.existing_keys.contains_key(access_key) {
            report.note(access_key, "the key is here already, and keeps its secret and the rights that it has here");
        } else {
            let existing = Some(ExistingKey { access_key: access_key.to_owned(), secret_key: secret_key.to_owned() });
            let key =
                CreateKey { description: IMPORTED.to_owned(), existing, disabled: !self.is_enabled(access_key), ..key };
            self.admin.post::<CreatedKey>(&format!("/users/{}/keys", segment(&self.owner.name)), &key).await?;
            report.count(|counts| counts.access_keys += 1);
        }
        Ok(())
    }
}

fn policy_names(mapping: Option<&Mapping>) -> Vec<&str> {
    mapping.into_iter().flat_map(Mapping::names).collect()
}

/// Fails if one of the policies could not be imported, because it might have denied something.
fn require_imported(names: Vec<&str>, policies: &Policies<'_>) -> Result<()> {
    for name in names {
        if let Some(Err(reason)) = policies.get(name) {
            bail!("policy {name}: {reason}");
        }
    }
    Ok(())
}

pub fn text_at_path<'a>(response: &'a Element, path: [&str; 3]) -> Result<&'a str> {
    let element = path.iter().try_fold(response, |element, name| element.child(name));
    element.map(|element| element.text.trim()).with_context(|| format!("the answer has no {}", path.join("/")))
}

#[cfg(test)]
mod tests {
    use onggi_minio_data::Iam;
    use serde_json::json;

    use super::{Export, ServiceAccount};

    #[test]
    fn policies_that_minio_ignores_are_not_given() {
        let mappings = [("CN=Staff,DC=a", "consoleAdmin"), ("cn=Staff,dc=a", "readonly")];
        let policies_of_groups = mappings.map(|(dn, policy)| (dn.to_owned(), policy.to_owned())).into();
        let export = Export::from_directory(Iam { policies_of_groups, ..Iam::default() });
        let kept: Vec<&str> =
            export.directory_mappings().into_iter().flat_map(|(_, mapping)| mapping.names()).collect();
        assert_eq!(kept, ["readonly"]);

        for (role, expected) in [("", vec!["consoleAdmin"]), ("arn:minio:iam:::role/x", Vec::new())] {
            let claims = json!({"policy": "consoleAdmin", "roleArn": role});
            let account = json!({"parent": "p", "secretKey": "s", "status": "on", "claims": claims});
            let account: ServiceAccount = serde_json::from_value(account).unwrap();
            assert_eq!(export.provider_policies(&account), expected);
        }
    }
}
