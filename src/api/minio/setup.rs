//! What MinIO's environment declares and each start applies: root's key, buckets, notification targets and the named key.
//!
//! Invariant: every step can be repeated, so the next start completes an interrupted start.

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, bail, ensure};
use onggi_brokers::Broker;
use onggi_cluster::client::{NeedsUpgrade, bucket_steps};
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::iam::{IamKind, IamPolicy, MANAGED_POLICY};
use onggi_cluster::metadata::bucket::BucketSetting;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_minio_data::{Iam, MinioData, Secrets};
use onggi_services::accounts::earlier_rights::{DisabledGroup, WithheldRights};
use onggi_services::accounts::identity::{NewIamUser, ROOT_KEY};
use onggi_services::buckets::notifications::broker_id;
use onggi_services::dialect::MinioStart;
use onggi_services::{BucketName, CredentialCheck, Error, KeyPair, Principal, Secret, Services};
use serde_json::json;

use crate::admin::existing;
use crate::hosts::Hosts;
use crate::policy;
use crate::takeover::Takeover;

/// MinIO's default for both the user and the password.
pub const DEFAULT_CREDENTIAL: &str = "minioadmin";

pub struct Setup {
    pub root: KeyPair,
    pub buckets: Vec<NewBucket>,
    pub webhooks: Vec<Webhook>,
    pub brokers: Vec<NamedBroker>,
    pub named_key: Option<String>,
    pub has_public_metrics: bool,
    /// Whether other machines can connect without TLS.
    pub allows_plain_http: bool,
    /// The certificate authorities of `--certs-dir` in PEM, which the remotes of tiers trust.
    pub authority: Option<String>,
    pub hosts: Option<Hosts>,
    pub takeover: Option<Takeover>,
    /// Whether an identity provider or a directory is configured, whose users may get policies.
    pub has_provider: bool,
    /// Whether MinIO's LDAP variables are switched on, even if they cannot be translated.
    pub has_ldap: bool,
    /// Whether the store was created with Onggi's own command line, and so keeps its dialect.
    pub keeps_dialect: bool,
    /// The directories that hold MinIO's files, and the secrets for them.
    pub minio_files: Option<(Vec<PathBuf>, Secrets)>,
}

pub struct Webhook {
    pub name: String,
    pub url: String,
    pub token: Option<Secret>,
}

#[derive(PartialEq)]
pub struct NamedBroker {
    pub name: String,
    pub broker: Broker,
}

impl NamedBroker {
    pub fn id(&self) -> String {
        broker_id(&self.name, &self.broker)
    }

    async fn add(&self, services: &Services) -> Result<()> {
        if services.notifications.has_broker(&self.name, &self.broker).await? {
            return Ok(());
        }
        match services.notifications.set_broker(&self.name, &self.broker).await {
            // An upgrade of one machine at a time could not go on if this start waited for its end.
            Err(Error::Cluster(cause)) if NeedsUpgrade::is_cause_of(&cause) => {
                tracing::warn!(
                    id = self.id(),
                    "this broker is added by the next start after all machines are upgraded"
                );
                Ok(())
            }
            added => Ok(added?),
        }
    }
}

pub struct NewBucket {
    name: BucketName,
    /// The actions that anonymous clients may perform.
    public_actions: Vec<&'static str>,
}

const DOWNLOAD: [&str; 3] = ["s3:GetBucketLocation", "s3:ListBucket", "s3:GetObject"];
const UPLOAD: [&str; 5] = [
    "s3:GetBucketLocation",
    "s3:PutObject",
    "s3:DeleteObject",
    "s3:AbortMultipartUpload",
    "s3:ListMultipartUploadParts",
];

impl NewBucket {
    /// Parses `NAME` or `NAME:ACCESS`, with the words of `mc anonymous set`.
    pub fn parse(text: &str) -> Result<Self> {
        let (name, access) = text.split_once(':').unwrap_or((text, "none"));
        let public_actions = match access {
            "none" | "private" => Vec::new(),
            "download" => DOWNLOAD.to_vec(),
            "upload" => UPLOAD.to_vec(),
            "public" => [&DOWNLOAD[1..], &UPLOAD[..]].concat(),
            _ => bail!("{text}: the access must be none, download, upload or public"),
        };
        let name = BucketName::parse(name).context(name.to_owned())?;
        ensure!(!name.is_drive(), "{name}: the name is reserved for a drive");
        Ok(Self { name, public_actions })
    }

    pub fn name(&self) -> String {
        self.name.to_string()
    }

    /// Creates the bucket. An existing bucket is left unchanged, because somebody may have made it private since.
    async fn create(&self, services: &Services, root: &Principal) -> Result<()> {
        if existing(services.buckets.owner(&self.name).await)?.is_some() {
            return Ok(());
        }
        if let Err(error) = services.buckets.create(root, &self.name, bucket_steps::NewBucket::default()).await {
            // Another host of the list may have created it first.
            existing(services.buckets.owner(&self.name).await)?.ok_or(error)?;
        }
        if !self.public_actions.is_empty() {
            let resources = [format!("arn:aws:s3:::{}", self.name), format!("arn:aws:s3:::{}/*", self.name)];
            let statement = json!({"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": self.public_actions, "Resource": resources});
            let mut policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
            if services.dialect().has_minio_rights() {
                policy = onggi_minio_data::bucket_policy::translated(policy.as_bytes()).unwrap_or(policy);
            }
            services.buckets.set_bucket_setting(root, &self.name, BucketSetting::Policy(policy)).await?;
        }
        Ok(())
    }
}

async fn has_key(services: &Services, name: &str) -> Result<bool> {
    Ok(services.encryption.keys().await?.iter().any(|key| key.name == name))
}

async fn store_built_in_policies(services: &Services) -> Result<()> {
    for name in policy::BUILT_IN {
        let document = policy::stored(&policy::built_in(name).unwrap_or_default());
        let first = IamPolicy { name: "v1".to_owned(), document: document.map_err(|fault| anyhow!("{fault:?}"))? };
        let new = NewIamUser {
            name: format!("{MANAGED_POLICY}{name}"),
            path: "/".to_owned(),
            tags: Vec::new(),
            description: String::new(),
            kind: IamKind::ManagedPolicy { version: first.name.clone() },
            policies: vec![first],
        };
        match services.identity.create_iam_user(UserId::ROOT, new).await {
            Ok(_) | Err(Error::Refused(Refusal::IamUserExists)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

impl Setup {
    pub fn is_formed(&self) -> bool {
        self.hosts.as_ref().is_none_or(Hosts::is_formed)
    }

    pub async fn apply(&self, services: &Services, cluster_name: &str) -> Result<()> {
        if !self.keeps_dialect {
            services.cluster.start_as_minio().await.context("record the dialect")?;
        }
        if services.dialect_state().minio_start().is_none() {
            let may_have_earlier_rights = !self.keeps_dialect && !services.dialect().has_minio_rights();
            services.dialect_state().set_minio_start(MinioStart {
                root_access_key: self.root.access_key.clone(),
                has_ldap: self.has_ldap,
                withheld: if may_have_earlier_rights { self.withheld_rights().await } else { None },
                rewrite_policy: policy::rewritten,
                rewrite_bucket_policy: policy::rewritten_bucket_policy,
            });
        }
        services.cluster.refresh_rights_warning().await.context("check the rights of the keys")?;
        services.identity.initialize(cluster_name, &self.root).await.context("create user root")?;
        if !self.hosts.as_ref().is_some_and(Hosts::has_same_root) {
            self.set_root_key(services).await.context("apply MINIO_ROOT_USER and MINIO_ROOT_PASSWORD")?;
        } else if !services
            .identity
            .credentials(&self.root.access_key)
            .await
            .is_ok_and(|known| known.secret == self.root.secret)
        {
            tracing::warn!(
                "MINIO_ROOT_PASSWORD is not applied: it is that of this machine's last start, and another may be newer"
            );
        }
        self.hosts.iter().try_for_each(Hosts::note_start)?;
        // Targets are set before the takeover, because the notification rules of its buckets name them.
        for Webhook { name, url, token } in &self.webhooks {
            let set = services.notifications.set_target(name.clone(), url.clone(), token.as_ref());
            set.await.with_context(|| format!("add webhook {name}"))?;
        }
        for broker in &self.brokers {
            broker.add(services).await.with_context(|| format!("add broker {}", broker.id()))?;
        }
        if let Some(takeover) = &self.takeover {
            // MinIO's buckets are imported first. If a bucket that is declared here were created earlier, it would lack
            // its lock, or be public.
            if takeover.progress().is_some() {
                return Ok(());
            }
            takeover.copy_record();
        }
        // Below this level, a built-in policy is stored when it is first attached.
        if self.has_provider && services.identity.require_level(SystemChange::DIALECT_LEVEL).await.is_ok() {
            store_built_in_policies(services).await.context("store the built-in policies")?;
        }
        let root = Principal::new(services.identity.user(UserId::ROOT).await?, CredentialCheck::none());
        for bucket in &self.buckets {
            bucket.create(services, &root).await.with_context(|| format!("create bucket {}", bucket.name))?;
        }
        if let Some(name) = &self.named_key
            && !has_key(services, name).await?
            && let Err(error) = services.encryption.create_key(name, None, None).await
            // Another host of the list may have created it first.
            && !has_key(services, name).await?
        {
            return Err(error).with_context(|| format!("create key {name}"));
        }
        Ok(())
    }

    /// Reads from MinIO's files which rights it withheld. Returns `None` if the files cannot tell.
    async fn withheld_rights(&self) -> Option<WithheldRights> {
        let (directories, secrets) = self.minio_files.clone()?;
        let read = tokio::task::spawn_blocking(move || MinioData::open(&directories, secrets)?.iam());
        let iam = read.await.ok()?.inspect_err(|error| tracing::debug!(%error, "cannot read MinIO's users")).ok()?;
        let mut withheld = WithheldRights::default();
        for (name, account) in &iam.service_accounts {
            let has_statements = account.policy["Statement"].as_array().is_some_and(|all| !all.is_empty());
            if !has_statements && !Iam::is_no_policy(&account.policy) {
                withheld.empty_keys.insert(name.clone(), onggi_minio_data::policy::to_stored(&account.policy)?);
            }
        }
        for (name, group) in iam.groups.into_iter().filter(|(_, group)| !group.is_enabled) {
            let policies = iam.policies_of_groups.get(&name).into_iter().flat_map(|names| names.split(','));
            let policies = policies.map(str::to_owned).collect();
            withheld.disabled_groups.insert(name, DisabledGroup { members: group.members, policies });
        }
        Some(withheld)
    }

    /// Replaces root's key from the last start, if it differs. The new key is added last, so that its presence marks
    /// the change as complete.
    async fn set_root_key(&self, services: &Services) -> Result<()> {
        let identity = &services.identity;
        let KeyPair { access_key, secret } = &self.root;
        if let Some(current) = existing(identity.access_key(access_key).await)? {
            let belongs_to_root = current.key.user == UserId::ROOT && current.rights.is_none();
            ensure!(belongs_to_root, "the access key {access_key} belongs to another user");
            match identity.credentials(access_key).await {
                Ok(known) if known.secret == *secret => {
                    return Ok(services.accounts.set_first_password(UserId::ROOT, secret.clone()).await?);
                }
                Ok(_) | Err(Error::Disabled | Error::Refused(Refusal::NoSuchAccessKey)) => {}
                Err(error) => return Err(error).context("is MINIO_KMS_SECRET_KEY that of the first start?"),
            }
        }
        for entry in identity.access_keys(UserId::ROOT).await? {
            if (entry.rights.is_none() && entry.key.description == ROOT_KEY) || entry.key.access_key == *access_key {
                // Other hosts of the list may be doing the same.
                existing(identity.delete_access_key(&entry.key.access_key, None).await)?;
            }
        }
        services.accounts.set_password(UserId::ROOT, "root", secret.clone()).await?;
        match identity.add_key(UserId::ROOT, &self.root, ROOT_KEY, (None, None), None).await {
            Ok(()) | Err(Error::Refused(Refusal::AccessKeyExists)) => {}
            Err(error) => return Err(error.into()),
        }
        tracing::warn!(access_key, "root has a new access key and password; the old ones are not valid any more");
        Ok(())
    }

    pub fn warnings(&self) -> Vec<String> {
        let warnings = [
            (self.root.secret.expose() == DEFAULT_CREDENTIAL, "root has the default password: set MINIO_ROOT_PASSWORD"),
            (
                self.allows_plain_http,
                "S3 and the web page accept plain HTTP, which others can read: give --certs-dir a certificate",
            ),
        ];
        let warnings = warnings.into_iter().filter(|(holds, _)| *holds).map(|(_, warning)| warning.to_owned());
        warnings.chain(self.takeover.iter().flat_map(Takeover::warnings)).collect()
    }
}
