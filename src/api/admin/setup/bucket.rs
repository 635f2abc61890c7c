//! A bucket in a setup document: parses its short forms, and applies its settings. A short form is converted to an S3
//! document and goes through the parser of the S3 API, which has the rules for the settings.

use anyhow::{Context, Result, anyhow, bail, ensure};
use onggi_cluster::client::bucket_steps::NewBucket;
use onggi_cluster::metadata::bucket::{BucketEncryption, BucketRecord, BucketSetting, Versioning};
use onggi_cluster::metadata::lifecycle::{LifecycleRule, SmallObjects};
use onggi_cluster::metadata::notification::{NotificationRule, is_broker_id, split_target_id, target_arn};
use onggi_cluster::metadata::object::lock::DefaultRetention;
use onggi_cluster::metadata::object::{Pairs, StorageClass};
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_formats::text::straightened;
use onggi_s3::bucket::cors::{self, CorsRule};
use onggi_s3::bucket::{encryption, lifecycle, notification};
use onggi_s3::error::S3Error;
use onggi_s3::object::tagging::check_bucket_tags;
use onggi_s3::object_lock;
use onggi_services::access::policy::Policy;
use onggi_services::buckets::notifications::broker_id;
use onggi_services::remotes::OnFailure;
use onggi_services::sources::NewSource;
use onggi_services::{BucketName, Principal};
use onggi_types::format::Level;
use serde_json::{Value as Json, json};

use crate::message::BucketETag;
use crate::setup::apply::{Run, existing, ignore_already_exists};
use crate::setup::document::{ROOT, quota};
use crate::setup::fields::{Entry, Value};

/// The `Sid` that marks the statement of `public_read` among the other statements of a policy.
const PUBLIC_READ: &str = "SetupPublicRead";

#[derive(Debug)]
pub struct Bucket {
    pub location: String,
    name: BucketName,
    owner: Option<String>,
    versioning: Option<bool>,
    lock: Option<Lock>,
    quota_bytes: Option<Option<u64>>,
    public_read: Option<bool>,
    policy: Option<String>,
    /// The CORS configuration, in its stored form.
    cors: Option<String>,
    lifecycle: Option<Vec<LifecycleRule>>,
    encryption: Option<BucketEncryption>,
    etag: Option<BucketETag>,
    storage_class: Option<StorageClass>,
    tags: Pairs,
    notifications: Option<Vec<NotificationRule>>,
    /// The name of a remote.
    source: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Lock {
    Off,
    /// Object Lock is on, and the bucket keeps whatever default retention it has.
    On,
    WithRetention(Option<DefaultRetention>),
}

impl Bucket {
    pub fn parse(entry: &Entry) -> Result<Self> {
        entry.check_keys(
            "owner versioning object_lock quota public_read policy cors expire_days expire_old_versions_days lifecycle \
             encryption etag storage_class tags notifications source",
        )?;
        let bucket = Self {
            location: entry.location(),
            name: BucketName::parse(&entry.name).with_context(|| entry.location())?,
            owner: entry.read("owner", Value::trimmed_text)?,
            versioning: entry.read("versioning", Value::boolean)?,
            lock: entry.read("object_lock", parse_lock)?,
            quota_bytes: entry.read("quota", quota)?,
            public_read: entry.read("public_read", Value::boolean)?,
            policy: entry.read("policy", Value::trimmed_text)?.map(|policy| straightened(&policy)),
            cors: entry.read("cors", parse_cors)?,
            lifecycle: parse_lifecycle(entry)?,
            encryption: entry.read("encryption", parse_encryption)?,
            etag: entry.read("etag", parse_etag)?,
            storage_class: entry.read("storage_class", parse_class)?,
            tags: entry.read("tags", parse_tags)?.unwrap_or_default(),
            notifications: entry.read("notifications", parse_notifications)?,
            source: entry.read("source", Value::trimmed_text)?,
        };
        bucket.check().map_err(|error| entry.locate_error(error))?;
        Ok(bucket)
    }

    fn check(&self) -> Result<()> {
        ensure!(!self.name.is_drive(), "the name is reserved for a drive");
        ensure!(!self.is_locked() || self.versioning != Some(false), "Object Lock needs versioning");
        if let Some(policy) = &self.policy {
            Policy::parse_stored(policy, &self.name, Level::NEWEST).context("`policy`")?;
        }
        self.policy_after("").map(drop)
    }

    fn is_locked(&self) -> bool {
        self.lock.is_some_and(|lock| lock != Lock::Off)
    }

    /// Returns the policy that the bucket must have, given its `current` policy. `public_read` leaves the other
    /// statements unchanged.
    pub fn policy_after(&self, current: &str) -> Result<String> {
        let base = self.policy.as_deref().unwrap_or(current);
        let Some(is_public) = self.public_read else { return Ok(base.to_owned()) };
        let mut policy: Json =
            if base.is_empty() { json!({"Version": "2012-10-17"}) } else { serde_json::from_str(base)? };
        let before = match policy.get("Statement") {
            Some(Json::Array(statements)) => statements.clone(),
            single => single.cloned().into_iter().collect(),
        };
        let mut after: Vec<Json> = before.iter().filter(|statement| statement["Sid"] != PUBLIC_READ).cloned().collect();
        if is_public {
            let objects = format!("arn:aws:s3:::{}/*", self.name);
            after.push(
                json!({"Sid": PUBLIC_READ, "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": objects}),
            );
        }
        if after.is_empty() {
            return Ok(String::new());
        }
        let is_same = after == before;
        policy["Statement"] = Json::Array(after);
        let policy = if is_same { base.to_owned() } else { policy.to_string() };
        let is_private = !Policy::parse_stored(&policy, &self.name, Level::NEWEST)?.is_public();
        ensure!(is_public || is_private, "`public_read` is false, but the policy is public: declare another `policy`");
        Ok(policy)
    }

    pub async fn apply(&self, run: &mut Run<'_>) -> Result<()> {
        let api = run.api;
        let name = &self.name;
        let buckets = &api.services.buckets;
        let current_owner = existing(buckets.owner(name).await)?;
        let owner = match (&self.owner, current_owner) {
            (None, Some(owner)) => {
                Some(Principal::new(api.services.identity.user(owner).await?, run.credential_check()))
            }
            (owner, _) => run.owner(owner.as_deref().unwrap_or(ROOT)).await?,
        };
        let has_same_owner = current_owner.is_none() || current_owner == owner.as_ref().map(|owner| owner.user);
        ensure!(has_same_owner, "the bucket belongs to another user");
        self.check_named(run, owner.as_ref()).await?;
        let Some(owner) = owner else {
            run.record_change(format!("create bucket {name}"));
            return Ok(());
        };
        if current_owner.is_none() || existing(buckets.get(&owner, name).await)?.is_none() {
            if !run.record_change(format!("create bucket {name}")) {
                return Ok(());
            }
            let new = NewBucket { object_lock: self.is_locked(), ownership: api.ownership, ..NewBucket::default() };
            ignore_already_exists(buckets.create(&owner, name, new).await)?;
        }
        let record = buckets.get(&owner, name).await?;
        // An earlier run may have failed after its change had reached the home. Completing it changes no setting, so a dry run
        // does that too. Startup must not depend on every range.
        if !run.is_at_startup() {
            buckets
                .share_settings(&owner, &record)
                .await
                .context("an earlier change has not reached every key range")?;
        }
        let mut settings = self.changed_settings(&record)?;
        let current_policy = api.services.policies.document(&owner, name).await?;
        let policy = self.policy_after(&current_policy)?;
        if policy != current_policy {
            settings.push(("policy", BucketSetting::Policy(policy)));
        }
        for (setting_name, setting) in settings {
            if run.record_change(format!("set the {setting_name} of bucket {name}")) {
                buckets.set_bucket_setting(&owner, name, setting).await.context(setting_name)?;
            }
        }
        self.apply_rules(run, &owner).await?;
        Box::pin(self.apply_source(run, &record)).await.context("`source`")
    }

    /// Sets the source only once, because setting it again after its end would bring back deleted objects.
    async fn apply_source(&self, run: &mut Run<'_>, record: &BucketRecord) -> Result<()> {
        let Some(remote) = &self.source else { return Ok(()) };
        let name = &self.name;
        let api = run.api;
        let sources = &api.services.sources;
        if record.has_had_source {
            let current = sources.status(name).await?;
            ensure!(current.is_none_or(|current| current.remote == *remote), "the bucket has another source");
        } else if run.record_change(format!("make remote {remote} the source of bucket {name}")) {
            let on_failure = if run.is_at_startup() { OnFailure::Warn } else { OnFailure::Refuse };
            let new = NewSource {
                remote: remote.clone(),
                is_paused: false,
                is_first_only: true,
                ignores_etags: None,
                on_failure,
            };
            sources.set(&run.credential_check(), name, new).await?;
        }
        Ok(())
    }

    /// Checks that the encryption key, the source and the targets that the bucket names exist. `owner` is `None` if the owner does
    /// not exist yet.
    async fn check_named(&self, run: &Run<'_>, owner: Option<&Principal>) -> Result<()> {
        let services = &run.api.services;
        if let Some(key) = self.encryption.as_ref().and_then(BucketEncryption::named_key) {
            match owner {
                Some(owner) => services.encryption.require_key(owner.user, key).await.context("`encryption`")?,
                None => services.encryption.key(key).await.map(drop).context("`encryption`")?,
            }
        }
        if let Some(source) = &self.source
            && !run.document.remotes.iter().any(|remote| remote.name == *source)
            && existing(services.buckets.owner(&self.name).await)?.is_none()
        {
            services.remotes.by_name(source).await.context("`source`")?;
        }
        for rule in self.notifications.as_deref().unwrap_or_default() {
            let target = rule.target().unwrap_or_default();
            let is_known = run.document.webhooks.iter().any(|webhook| webhook.name == target)
                || run.document.brokers.iter().any(|declared| broker_id(&declared.name, &declared.broker) == target)
                || services.notifications.targets().await?.iter().any(|known| known.name == target);
            let (name, kind) = split_target_id(target);
            ensure!(
                is_known || !is_broker_id(target),
                "there is no {kind} broker {name}: declare it in [brokers.{name}]"
            );
            ensure!(is_known, "there is no webhook {target}: declare it in [webhooks.{target}]");
        }
        Ok(())
    }

    /// Returns the settings that differ from `record`, in the order in which they can be set.
    fn changed_settings(&self, record: &BucketRecord) -> Result<Vec<(&'static str, BucketSetting)>> {
        let mut settings = Vec::new();
        let turns_off = self.lock == Some(Lock::Off) || self.versioning == Some(false);
        ensure!(record.object_lock.is_none() || !turns_off, "Object Lock and its versioning cannot be turned off");
        let is_versioned = record.versioning == Versioning::Enabled;
        if !is_versioned && (self.versioning == Some(true) || self.is_locked()) {
            settings.push(("versioning", BucketSetting::Versioning(Versioning::Enabled)));
        } else if is_versioned && self.versioning == Some(false) {
            settings.push(("versioning", BucketSetting::Versioning(Versioning::Suspended)));
        }
        match (self.lock, record.object_lock.map(|lock| lock.default_retention)) {
            (Some(Lock::On), None) => settings.push(("Object Lock", BucketSetting::ObjectLock(None))),
            (Some(Lock::WithRetention(retention)), current) if current != Some(retention) => {
                settings.push(("Object Lock", BucketSetting::ObjectLock(retention)));
            }
            _ => {}
        }
        if let Some(bytes) = self.quota_bytes.filter(|bytes| *bytes != record.quota_bytes) {
            settings.push(("quota", BucketSetting::Quota(bytes)));
        }
        if let Some(encryption) = self.encryption.clone().filter(|encryption| *encryption != record.encryption) {
            settings.push(("encryption", BucketSetting::Encryption(encryption)));
        }
        if let Some(mode) = self.etag.map(BucketETag::mode).filter(|mode| *mode != record.etag_mode) {
            settings.push(("ETags", BucketSetting::ETagMode(mode)));
        }
        if let Some(class) = self.storage_class.filter(|class| *class != record.default_class) {
            settings.push(("storage class", BucketSetting::DefaultClass(class)));
        }
        if let Some(cors) = self.cors.clone().filter(|cors| *cors.as_bytes() != *record.cors) {
            settings.push(("CORS rules", BucketSetting::Cors(cors.into())));
        }
        if !self.tags.iter().all(|tag| record.tags.contains(tag)) {
            let mut tags = record.tags.clone();
            tags.retain(|(name, _)| self.tags.iter().all(|(declared, _)| declared != name));
            tags.extend(self.tags.clone());
            check_bucket_tags(&tags).map_err(from_s3_error)?;
            settings.push(("tags", BucketSetting::Tags(tags)));
        }
        Ok(settings)
    }

    async fn apply_rules(&self, run: &mut Run<'_>, owner: &Principal) -> Result<()> {
        let api = run.api;
        let name = &self.name;
        let services = &api.services;
        if let Some(rules) = &self.lifecycle
            && services.lifecycle.rules(owner, name).await?.is_none_or(|current| current.rules != *rules)
            && run.record_change(format!("set the lifecycle rules of bucket {name}"))
        {
            services.lifecycle.set_rules(owner, name, rules.clone(), SmallObjects::default()).await?;
        }
        if let Some(rules) = &self.notifications
            && services.notifications.rules(owner, name).await? != *rules
            && run.record_change(format!("set the notifications of bucket {name}"))
        {
            services.notifications.set_rules(owner, name, rules.clone()).await?;
        }
        Ok(())
    }
}

fn from_s3_error(error: S3Error) -> anyhow::Error {
    anyhow!("{}", error.message)
}

/// Parses `true`, `false`, a default retention like `governance 30d`, or XML.
fn parse_lock(value: &Value) -> Result<Lock> {
    if let Value::Bool(is_on) = value {
        return Ok(if *is_on { Lock::On } else { Lock::Off });
    }
    let mut text = value.trimmed_text()?;
    if !text.starts_with('<') {
        let expected = "expected true, a default retention like \"governance 30d\" or \"compliance 7y\", or XML";
        let upper = text.to_ascii_uppercase();
        let (mode, period) = upper.split_once(' ').context(expected)?;
        object_lock::parse_mode(mode).context(expected)?;
        let count: u32 =
            period.strip_suffix(['D', 'Y']).and_then(|count| count.trim().parse().ok()).context(expected)?;
        let unit = if period.ends_with('D') { "Days" } else { "Years" };
        text = format!(
            "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
             <Mode>{mode}</Mode><{unit}>{count}</{unit}></DefaultRetention></Rule></ObjectLockConfiguration>"
        );
    }
    object_lock::parse_configuration(text.as_bytes()).map(Lock::WithRetention).map_err(from_s3_error)
}

/// Parses a list of origins that may send any request, or XML.
fn parse_cors(value: &Value) -> Result<String> {
    let text = match value {
        Value::Text(text) if text.trim_start().starts_with('<') => value.trimmed_text()?,
        _ => cors::to_xml(&[CorsRule {
            allowed_origins: value.list()?,
            allowed_methods: ["GET", "HEAD", "PUT", "POST", "DELETE"].map(str::to_owned).to_vec(),
            allowed_headers: vec!["*".to_owned()],
            // Browsers need the ETag to complete a multipart upload.
            expose_headers: vec!["ETag".to_owned()],
            ..CorsRule::default()
        }]),
    };
    Ok(cors::to_xml(&cors::parse_request(text.as_bytes()).map_err(from_s3_error)?))
}

fn parse_lifecycle(entry: &Entry) -> Result<Option<Vec<LifecycleRule>>> {
    let mut actions = String::new();
    for (key, action, unit) in [
        ("expire_days", "Expiration", "Days"),
        ("expire_old_versions_days", "NoncurrentVersionExpiration", "NoncurrentDays"),
    ] {
        if let Some(days) = entry.read(key, parse_days)? {
            actions.push_str(&format!("<{action}><{unit}>{days}</{unit}></{action}>"));
        }
    }
    let text = match (entry.read("lifecycle", Value::trimmed_text)?, actions.is_empty()) {
        (None, true) => return Ok(None),
        (Some(text), true) => text,
        (None, false) => format!(
            "<LifecycleConfiguration><Rule><ID>setup</ID><Status>Enabled</Status><Filter/>{actions}</Rule>\
             </LifecycleConfiguration>"
        ),
        (Some(_), false) => bail!("{}: choose either `lifecycle` or days", entry.location()),
    };
    let located_at = entry.get("lifecycle").unwrap_or(entry);
    lifecycle::parse_configuration(text.as_bytes())
        .map(Some)
        .map_err(|error| located_at.locate_error(from_s3_error(error)))
}

fn parse_days(value: &Value) -> Result<u32> {
    value.trimmed_text().ok().and_then(|days| days.parse::<u32>().ok()).context("expected a number of days")
}

/// Parses `true` (the cluster's key), `false`, the name of a key, or XML.
fn parse_encryption(value: &Value) -> Result<BucketEncryption> {
    let key = match value {
        Value::Bool(false) => return Ok(BucketEncryption::default()),
        Value::Bool(true) => None,
        _ => Some(value.trimmed_text()?),
    };
    let text = match key {
        Some(text) if text.starts_with('<') => text,
        key => XmlWriter::root("ServerSideEncryptionConfiguration", |xml| {
            xml.nest("Rule", |xml| {
                xml.nest("ApplyServerSideEncryptionByDefault", |xml| {
                    xml.text("SSEAlgorithm", if key.is_some() { "aws:kms" } else { "AES256" });
                    xml.text_if("KMSMasterKeyID", key.as_deref());
                });
            });
        }),
    };
    encryption::parse_configuration(text.as_bytes()).map_err(from_s3_error)
}

fn parse_etag(value: &Value) -> Result<BucketETag> {
    serde_json::from_value(Json::String(value.trimmed_text()?)).ok().context("expected md5, opaque or default")
}

fn parse_class(value: &Value) -> Result<StorageClass> {
    StorageClass::parse(&value.trimmed_text()?).context("expected the name of a storage class, in capital letters")
}

fn parse_tags(value: &Value) -> Result<Pairs> {
    let mut tags = Pairs::new();
    for tag in value.table()? {
        let Value::Text(text) = &tag.value else { bail!("the value of each tag must be a text in quotes") };
        tags.push((tag.name.clone(), text.clone()));
    }
    check_bucket_tags(&tags).map_err(from_s3_error)?;
    Ok(tags)
}

/// Parses the name of a webhook or the `NAME:KIND` of a broker that is notified of all created and removed objects, or XML.
fn parse_notifications(value: &Value) -> Result<Vec<NotificationRule>> {
    let mut text = value.trimmed_text()?;
    if !text.starts_with('<') {
        text = notification::to_xml(&[NotificationRule {
            id: "setup".to_owned(),
            arn: target_arn(&text),
            events: vec!["s3:ObjectCreated:*".to_owned(), "s3:ObjectRemoved:*".to_owned()],
            prefix: None,
            suffix: None,
        }]);
    }
    notification::parse_configuration(text.as_bytes()).map_err(from_s3_error)
}
