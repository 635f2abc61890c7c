//! Reads from Ceph's admin API the buckets of all users, and the users with their keys. Each Ceph user becomes an Onggi
//! user who owns the same buckets.
//!
//! Invariant: no bucket, key or right goes to an Onggi user who merely has the same name. The Onggi user that
//! corresponds to a Ceph user has a key whose description says so.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use http::Method;
use onggi_admin_wire::message::{CreateKey, CreateUser, CreatedKey, ExistingKey, Key, Keys, UpdateKey, UpdateUser};
use onggi_admin_wire::message::{User, Users};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::store::{Call, Store, is_retryable};
use onggi_formats::aws_id::account_id;
use onggi_formats::key_pair::{KeyPair, Secret};
use onggi_formats::percent::segment;
use onggi_metadata::id::UserId;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::report::Report;

/// The description of imported keys.
const IMPORTED: &str = "imported from Ceph";

pub struct Ceph<'a> {
    from: &'a Store,
    admin: &'a AdminClient,
    /// The ids of Ceph's users, as `NAME` or `TENANT$NAME`.
    uids: BTreeSet<String>,
    /// Onggi's users by name, each with the Ceph user that it is known to correspond to.
    local_users: Mutex<BTreeMap<String, (User, Option<String>)>>,
}

#[derive(Deserialize)]
struct CephUser {
    suspended: u8,
    /// The allowed operations, like `read, write, delete`.
    op_mask: String,
    keys: Vec<CephKey>,
    subusers: Vec<Subuser>,
    user_quota: Quota,
    #[serde(default)]
    swift_keys: Vec<Value>,
}

#[derive(Deserialize)]
struct CephKey {
    /// The user, or `USER:SUBUSER`.
    user: String,
    access_key: String,
    secret_key: String,
    /// Whether the key is enabled. It is missing in older releases, which cannot disable a key.
    active: Option<bool>,
}

#[derive(Deserialize)]
struct Subuser {
    id: String,
    permissions: String,
}

#[derive(Deserialize)]
struct Quota {
    enabled: bool,
    /// The limit in bytes, or a negative number for none.
    max_size: i64,
}

impl<'a> Ceph<'a> {
    /// Detects Ceph's admin API. Returns `None` if the source is another store, or the key may not use that API.
    pub async fn find(from: &'a Store, admin: &'a AdminClient) -> Result<Option<Self>> {
        let list = Call::new(Method::GET, "/admin/metadata/user");
        match from.headers(list.clone()).await {
            Err(error) if is_retryable(&error) => return Err(error),
            // A response with an ETag is just an object that somebody has put into a bucket named `admin`.
            Ok(head) if !head.contains_key("etag") => {}
            _ => return Ok(None),
        }
        let Ok(uids) = serde_json::from_slice(&from.bytes(list).await?) else { return Ok(None) };
        let users = admin.get::<Users>("/users").await?.users;
        let local_users = Mutex::new(users.into_iter().map(|user| (user.name.clone(), (user, None))).collect());
        Ok(Some(Self { from, admin, uids, local_users }))
    }

    /// Returns the buckets of all users, as `NAME` or `TENANT:NAME`.
    pub async fn buckets(&self) -> Result<Vec<String>> {
        let names: BTreeSet<String> = self.ask(Call::new(Method::GET, "/admin/metadata/bucket")).await?;
        Ok(names.iter().map(|name| name.replacen('/', ":", 1)).collect())
    }

    async fn ask<T: DeserializeOwned>(&self, call: Call) -> Result<T> {
        // The parser's error is dropped, because it could quote a secret.
        serde_json::from_slice(&self.from.bytes(call).await?).map_err(|_| anyhow!("Ceph's answer has an unknown form"))
    }

    pub fn has_user(&self, uid: &str) -> bool {
        self.uids.contains(uid)
    }

    /// Returns the Onggi user that corresponds to a Ceph user, and creates it if there is none.
    pub async fn user(&self, uid: &str) -> Result<User> {
        ensure!(self.has_user(uid), "Ceph has no user {uid}");
        let name = uid.replacen('$', ".", 1);
        let mark = format!("Ceph user {uid}");
        let mut local_users = self.local_users.lock().await;
        let user = match local_users.get(&name) {
            Some((user, Some(known))) if known == uid => return Ok(user.clone()),
            Some((user, _)) => {
                ensure!(
                    self.list_keys(user).await?.iter().any(|key| key.description == mark),
                    "a user {name} is here already. If it is Ceph's, give it a key with the description `{mark}`"
                );
                user.clone()
            }
            None => {
                let new = CreateUser { name: name.clone(), admin: false, quota_bytes: None, password: None };
                let user = self.admin.post("/users", &new).await?;
                let key = self.add_key(&user, CreateKey { description: mark, ..CreateKey::default() }).await?;
                self.disable(&key.access_key).await?;
                user
            }
        };
        local_users.insert(name, (user.clone(), Some(uid.to_owned())));
        Ok(user)
    }

    /// Creates a temporary key with which to write the owner's bucket. Ceph's own keys must not work here before the
    /// switch-over.
    pub async fn borrow_key(&self, owner: &User, bucket: &str) -> Result<KeyPair> {
        let description = format!("for the import of {bucket}");
        for leftover in self.list_keys(owner).await?.iter().filter(|key| key.description == description) {
            self.delete_key(&leftover.access_key).await?;
        }
        let key = self.add_key(owner, CreateKey { description, ..CreateKey::default() }).await?;
        Ok(KeyPair { access_key: key.access_key, secret: Secret::new(key.secret_key) })
    }

    pub async fn delete_key(&self, access_key: &str) -> Result<()> {
        self.admin.delete(&format!("/keys/{}", segment(access_key))).await
    }

    async fn disable(&self, access_key: &str) -> Result<Key> {
        self.admin.patch(&format!("/keys/{}", segment(access_key)), &UpdateKey { enabled: false }).await
    }

    async fn list_keys(&self, user: &User) -> Result<Vec<Key>> {
        Ok(self.admin.get::<Keys>(&format!("/users/{}/keys", segment(&user.name))).await?.keys)
    }

    async fn add_key(&self, user: &User, key: CreateKey) -> Result<CreatedKey> {
        self.admin.post(&format!("/users/{}/keys", segment(&user.name)), &key).await
    }

    /// Rewrites a bucket policy with the names that its users have in Onggi.
    pub async fn policy(&self, document: Bytes) -> Result<Bytes> {
        let mut policy: Value = serde_json::from_slice(&document)?;
        for statement in one_or_many(policy.get_mut("Statement")) {
            for kind in ["Principal", "NotPrincipal"] {
                for principal in one_or_many(statement.get_mut(kind).and_then(|named| named.get_mut("AWS"))) {
                    let Some(arn) = principal.as_str().filter(|arn| *arn != "*") else { continue };
                    // If the ARN were left unchanged, the name of a tenant could be read as the number of an Onggi
                    // account.
                    let user = self.user(&uid_in(arn).with_context(|| format!("{arn} names no single user"))?).await?;
                    *principal = json!(format!("arn:aws:iam::{}:user/{}", account_id(UserId(user.id)), user.name));
                }
            }
        }
        Ok(policy.to_string().into())
    }

    /// Creates all users, with their keys and quotas.
    pub async fn import_users(&self, report: &Report) -> Result<()> {
        for uid in &self.uids {
            report.record_outcome(&format!("user {uid}"), self.import_user(uid, report).await)?;
        }
        Ok(())
    }

    async fn import_user(&self, uid: &str, report: &Report) -> Result<()> {
        let ceph_user: CephUser = self.ask(Call::new(Method::GET, "/admin/user").query("uid", uid)).await?;
        let user = self.user(uid).await?;
        let named = format!("user {uid}");
        let known = self.list_keys(&user).await?;
        let is_enabled = |key: &CephKey| ceph_user.suspended == 0 && key.active != Some(false);
        for key in known.iter().filter(|key| key.enabled && key.description == IMPORTED) {
            if !ceph_user.keys.iter().any(|other| other.access_key == key.access_key && is_enabled(other)) {
                self.disable(&key.access_key).await?;
                report.note(&key.access_key, "the key is disabled here, too");
            }
        }
        for key in &ceph_user.keys {
            if !is_enabled(key) {
                report.note(&key.access_key, "the key is disabled, and is left out");
            } else if known.iter().any(|known| known.access_key == key.access_key) {
                report.note(
                    &key.access_key,
                    "the key is here already, and keeps its secret and the rights that it has here",
                );
            } else {
                let made = async { self.add_key(&user, ceph_user.key_request(key)?).await };
                let made = made.await.map(|_| report.count(|counts| counts.access_keys += 1));
                report.record_outcome(&format!("access key {}", key.access_key), made)?;
            }
        }
        if !ceph_user.swift_keys.is_empty() {
            report.note(&named, "its keys for Swift are left out");
        }
        let quota_bytes =
            if ceph_user.user_quota.enabled { u64::try_from(ceph_user.user_quota.max_size).ok() } else { None };
        if quota_bytes.is_some() && user.quota_bytes.is_none() {
            let update = UpdateUser { quota_bytes, ..UpdateUser::default() };
            self.admin.patch::<User>(&format!("/users/{}", segment(&user.name)), &update).await?;
        }
        Ok(())
    }
}

impl CephUser {
    /// Builds the request that imports a key with the same restrictions. Fails if Onggi has no equivalent restriction.
    fn key_request(&self, key: &CephKey) -> Result<CreateKey> {
        let subuser = self.subusers.iter().find(|subuser| subuser.id == key.user);
        let default_permissions = if key.user.contains(':') { "<none>" } else { "full-control" };
        let permissions = subuser.map_or(default_permissions, |subuser| &subuser.permissions);
        let existing = Some(ExistingKey { access_key: key.access_key.clone(), secret_key: key.secret_key.clone() });
        let all = CreateKey { description: IMPORTED.to_owned(), existing, ..CreateKey::default() };
        Ok(match (&*self.op_mask, permissions) {
            ("read, write, delete", "full-control") => all,
            ("read, write, delete", "read-write") => {
                let reads = ["s3:Get*", "s3:List*", "kms:Decrypt"];
                let writes = ["s3:PutObject", "s3:PutObjectTagging", "s3:DeleteObject*", "s3:AbortMultipartUpload"];
                let actions = [&reads[..], &writes, &["kms:GenerateDataKey"]].concat();
                let policy = json!({ "Statement": [{ "Effect": "Allow", "Action": actions, "Resource": "*" }] });
                CreateKey { policy: Some(policy.to_string()), ..all }
            }
            ("read, write, delete", "read") | ("read", "full-control" | "read-write" | "read") => {
                CreateKey { read_only: true, ..all }
            }
            (mask, _) => {
                bail!("no limit here means `{mask}` with `{permissions}`: make it with `key create --existing`")
            }
        })
    }
}

fn one_or_many(value: Option<&mut Value>) -> &mut [Value] {
    match value {
        Some(Value::Array(items)) => items,
        Some(one) => std::slice::from_mut(one),
        None => &mut [],
    }
}

/// Returns the user in `arn:aws:iam::TENANT:user/NAME`, whose tenant may be empty.
fn uid_in(arn: &str) -> Option<String> {
    let (tenant, name) = arn.strip_prefix("arn:aws:iam::")?.split_once(":user/")?;
    Some(if tenant.is_empty() { name.to_owned() } else { format!("{tenant}${name}") })
}
