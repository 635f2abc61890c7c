//! MinIO's users, groups, policies and access keys, as IAM users of the account that owns the imported buckets.
//! Invariant: no key is made before all its policies are there, because a missing one might have denied something.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, anyhow, bail, ensure};
use http::Method;
use onggi_admin::message::{CreateKey, CreatedKey, ExistingKey, Key, Keys, UpdateKey};
use onggi_base::http::timestamp::{parse_iso_8601, unix_seconds};
use onggi_base::percent::segment;
use onggi_client::https::AdminClient;
use onggi_client::store::{Call, Store, has_code};
use onggi_minio_data::Iam;
use onggi_s3::xml::reader::Element;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::Import;
use crate::source::Source;

const FILE_BYTES_MAX: usize = 64 << 20;
/// The description of the keys.
const IMPORTED: &str = "imported from MinIO";

/// Where a request names a version, MinIO asks for the first action, and S3 for the second.
const OF_VERSIONS: [(&str, &str); 5] = [
    ("s3:GetObject", "s3:GetObjectVersion"),
    ("s3:DeleteObject", "s3:DeleteObjectVersion"),
    ("s3:GetObjectTagging", "s3:GetObjectVersionTagging"),
    ("s3:PutObjectTagging", "s3:PutObjectVersionTagging"),
    ("s3:DeleteObjectTagging", "s3:DeleteObjectVersionTagging"),
];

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

/// Names of policies, with commas.
#[derive(Deserialize)]
struct Mapping {
    policy: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ServiceAccount {
    parent: String,
    secret_key: String,
    status: String,
    #[serde(default)]
    session_policy: Value,
    /// 1970 means never.
    expiration: Option<String>,
}

/// What `mc admin cluster iam export` saves.
struct Export {
    policies: BTreeMap<String, Value>,
    users: BTreeMap<String, User>,
    groups: BTreeMap<String, Group>,
    service_accounts: BTreeMap<String, ServiceAccount>,
    of_users: BTreeMap<String, Mapping>,
    of_groups: BTreeMap<String, Mapping>,
}

struct Users<'a> {
    import: &'a Import<'a>,
    admin: &'a AdminClient,
    owner: &'a Owner,
    export: Export,
    /// The name of MinIO's root user.
    root: &'a str,
    /// The keys that the owner has already.
    known: BTreeMap<String, Key>,
}

/// The user who imports.
pub struct Owner {
    name: String,
    /// Of its account, up to the kind of a resource.
    arn: String,
}

impl Owner {
    pub async fn of(store: &Store) -> Result<Self> {
        let answer = store.document(Call::iam("GetUser", &[])).await?;
        let text = |name| found(&answer, ["GetUserResult", "User", name]);
        let (name, (arn, _)) = (text("UserName")?, text("Arn")?.rsplit_once(':').unwrap_or_default());
        Ok(Self { name: name.to_owned(), arn: arn.to_owned() })
    }
}

pub async fn import(import: &Import<'_>, admin: &AdminClient, owner: &Owner) -> Result<()> {
    let (export, root) = match import.from {
        Source::Store(store) => (Export::of_store(store).await?, store.keys.access_key.as_str()),
        Source::Directory(directory) => {
            let data = directory.data.clone();
            let iam = tokio::task::spawn_blocking(move || data.iam()).await??;
            (Export::of_directory(iam), directory.data.secrets().root_user())
        }
    };
    let known: Keys = admin.get(&format!("/users/{}/keys", segment(&owner.name))).await?;
    let users = Users {
        import,
        admin,
        owner,
        export,
        root,
        known: known.keys.into_iter().map(|key| (key.access_key.clone(), key)).collect(),
    };
    import.report.settle("disabled keys", users.disable_keys().await)?;
    let mut complete = BTreeSet::new();
    for (name, user) in &users.export.users {
        let outcome = users.user(name, user).await;
        complete.extend(outcome.is_ok().then_some(name));
        import.report.settle(&format!("user {name}"), outcome)?;
    }
    for (name, account) in &users.export.service_accounts {
        let outcome = users.service_account(name, account, complete.contains(&account.parent)).await;
        import.report.settle(&format!("access key {name}"), outcome)?;
    }
    Ok(())
}

impl Export {
    async fn of_store(store: &Store) -> Result<Self> {
        let zip = store.bytes(Call::new(Method::GET, "/minio/admin/v3/export-iam")).await;
        let zip = zip.context("only MinIO and Ceph tell their users, and only to an admin")?;
        Ok(Self {
            policies: read(&zip, "policies")?,
            users: read(&zip, "users")?,
            groups: read(&zip, "groups")?,
            service_accounts: read(&zip, "svcaccts")?,
            of_users: read(&zip, "user_mappings")?,
            of_groups: read(&zip, "group_mappings")?,
        })
    }

    fn of_directory(iam: Iam) -> Self {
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
            of_users: each(iam.policies_of_users, |policy| Mapping { policy }),
            of_groups: each(iam.policies_of_groups, |policy| Mapping { policy }),
        }
    }
}

fn read<T: DeserializeOwned + Default>(zip: &[u8], name: &str) -> Result<T> {
    let (archive, path) = (rawzip::ZipArchive::from_slice(zip)?, format!("iam-assets/{name}.json"));
    let mut entries = archive.entries();
    while let Some(entry) = entries.next_entry()? {
        if entry.file_path().as_ref() == path.as_bytes() {
            let packed = archive.get_entry(entry.wayfinder())?.data();
            let text = miniz_oxide::inflate::decompress_to_vec_with_limit(packed, FILE_BYTES_MAX);
            let text = text.map_err(|error| anyhow!("cannot unpack {path}: {error}"))?;
            // The error could quote a secret.
            return serde_json::from_slice(&text).map_err(|_| anyhow!("{path} has an unknown form"));
        }
    }
    Ok(T::default())
}

impl Users<'_> {
    fn is_enabled(&self, access_key: &str) -> bool {
        let account = self.export.service_accounts.get(access_key);
        let user = self.export.users.get(account.map_or(access_key, |account| &account.parent));
        account.is_none_or(|account| account.status != "off") && user.is_none_or(|user| user.status == "enabled")
    }

    /// Disables what an earlier run has made, and MinIO has disabled or deleted since.
    async fn disable_keys(&self) -> Result<()> {
        for key in self.known.values().filter(|key| key.enabled && key.description == IMPORTED) {
            let name = &key.access_key;
            let exists = self.export.users.contains_key(name) || self.export.service_accounts.contains_key(name);
            if !(exists && self.is_enabled(name)) {
                self.admin.patch::<Key>(&format!("/keys/{}", segment(name)), &UpdateKey { enabled: false }).await?;
                self.import.report.note(name, "the key is disabled here, too");
            }
        }
        Ok(())
    }

    /// Returns its ARN. Fails if another policy has the name.
    async fn policy(&self, name: &str, document: &str) -> Result<String> {
        let (to, arn) = (&self.import.to, format!("{}:policy/{name}", self.owner.arn));
        self.iam("CreatePolicy", &[("PolicyName", name), ("PolicyDocument", document)]).await?;
        let versions = to.document(Call::iam("GetPolicy", &[("PolicyArn", &arn)])).await?;
        let id = found(&versions, ["GetPolicyResult", "Policy", "DefaultVersionId"])?;
        let stored = to.document(Call::iam("GetPolicyVersion", &[("PolicyArn", &arn), ("VersionId", id)])).await?;
        let stored = found(&stored, ["GetPolicyVersionResult", "PolicyVersion", "Document"])?;
        ensure!(percent_decode_str(stored).decode_utf8()? == document, "it says something else here");
        Ok(arn)
    }

    async fn user(&self, name: &str, user: &User) -> Result<()> {
        let is_member =
            |group: &Group| group.status == "enabled" && group.members.iter().flatten().any(|member| member == name);
        self.identity("User", name, self.export.of_users.get(name)).await?;
        for (group, _) in self.export.groups.iter().filter(|(_, group)| is_member(group)) {
            self.identity("Group", group, self.export.of_groups.get(group))
                .await
                .with_context(|| format!("group {group}"))?;
            self.iam("AddUserToGroup", &[("UserName", name), ("GroupName", group)]).await?;
        }
        let key = CreateKey { iam_user: Some(name.to_owned()), ..CreateKey::default() };
        self.key(name, &user.secret_key, key).await
    }

    /// Makes a `User` or a `Group` with its policies.
    async fn identity(&self, kind: &str, name: &str, policies: Option<&Mapping>) -> Result<()> {
        let named = (&*format!("{kind}Name"), name);
        self.iam(&format!("Create{kind}"), &[named]).await?;
        for policy in policies.iter().flat_map(|mapping| mapping.policy.split(',')) {
            // MinIO ignores a name without a policy, too.
            let Some(document) = self.export.policies.get(policy).and_then(for_s3) else { continue };
            let arn = self.policy(policy, &document).await.with_context(|| format!("policy {policy}"))?;
            self.iam(&format!("Attach{kind}Policy"), &[named, ("PolicyArn", &arn)]).await?;
        }
        Ok(())
    }

    /// What exists is left as it is.
    async fn iam(&self, action: &str, fields: &[(&str, &str)]) -> Result<()> {
        match self.import.to.bytes(Call::iam(action, fields)).await {
            Err(error) if !has_code(&error, "EntityAlreadyExists") => Err(error),
            _ => Ok(()),
        }
    }

    async fn service_account(&self, name: &str, account: &ServiceAccount, has_parent: bool) -> Result<()> {
        let expires_s = account.expiration.as_deref().and_then(parse_iso_8601).filter(|expires_s| *expires_s > 0);
        if expires_s.is_some_and(|expires_s| expires_s <= unix_seconds(std::time::SystemTime::now())) {
            return Ok(());
        }
        let mut key = CreateKey { expires_ms: expires_s.map(|expires_s| expires_s * 1000), ..CreateKey::default() };
        let has_policy =
            account.session_policy["Statement"].as_array().is_some_and(|statements| !statements.is_empty());
        let parent = self.export.users.get(&account.parent);
        match parent {
            Some(_) if !has_parent => bail!("its user {} was not imported", account.parent),
            Some(_) if has_policy => {
                bail!("a key cannot have both its own policy and its user's: make it with `key create --existing`")
            }
            Some(_) => key.iam_user = Some(account.parent.clone()),
            None if account.parent != self.root => {
                bail!(
                    "it belongs to {}, who is neither a user of MinIO's own nor its root user {}",
                    account.parent,
                    self.root
                )
            }
            // As root's, it has what its policy allows.
            None => {
                let all = json!({ "Statement": [{ "Effect": "Allow", "Action": ["s3:*"], "Resource": ["*"] }] });
                let policy = for_s3(if has_policy { &account.session_policy } else { &all });
                key.policy = Some(policy.context("its policy allows nothing in S3")?);
            }
        }
        self.key(name, &account.secret_key, key).await
    }

    async fn key(&self, access_key: &str, secret_key: &str, key: CreateKey) -> Result<()> {
        let report = &self.import.report;
        if !self.is_enabled(access_key) {
            report.note(access_key, "the key is disabled, and is left out");
        } else if self.known.contains_key(access_key) {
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

fn found<'a>(answer: &'a Element, path: [&str; 3]) -> Result<&'a str> {
    let element = path.iter().try_fold(answer, |element, name| element.child(name));
    element.map(|element| element.text.trim()).with_context(|| format!("the answer has no {}", path.join("/")))
}

/// MinIO writes lists in another order each time.
fn sort_lists(value: &mut Value) {
    match value {
        Value::Array(items) => {
            items.iter_mut().for_each(sort_lists);
            items.sort_by_cached_key(Value::to_string);
        }
        Value::Object(fields) => fields.values_mut().for_each(sort_lists),
        _ => {}
    }
}

/// Returns the statements of a policy that are not about MinIO's administration, or `None` if there are none.
fn for_s3(policy: &Value) -> Option<String> {
    let is_of_minio = |action: &Value| {
        ["admin:", "kms:", "sts:"].iter().any(|kind| action.as_str().is_some_and(|action| action.starts_with(kind)))
    };
    let is_for_s3 = |statement: &&Value| {
        !statement["Action"].as_array().is_some_and(|actions| !actions.is_empty() && actions.iter().all(is_of_minio))
    };
    let mut statements: Vec<_> = policy["Statement"].as_array()?.iter().filter(is_for_s3).cloned().collect();
    if statements.is_empty() {
        return None;
    }
    let denials = statements.iter_mut().filter(|statement| statement["Effect"] == "Deny");
    for actions in denials.filter_map(|statement| statement.get_mut("Action")?.as_array_mut()) {
        let more = OF_VERSIONS.iter().filter(|(action, _)| actions.contains(&json!(action)));
        actions.extend(more.map(|(_, of_version)| json!(of_version)).collect::<Vec<_>>());
    }
    // MinIO asks for no permission to use a named key.
    statements.push(json!({ "Effect": "Allow", "Action": ["kms:Decrypt", "kms:GenerateDataKey"], "Resource": "*" }));
    let mut document = json!({ "Version": "2012-10-17", "Statement": statements });
    sort_lists(&mut document);
    Some(document.to_string())
}
