//! The notification service manages the targets and rules for events in buckets (docs/s3/notifications.md). It checks
//! that rules refer to existing targets, marks the users whose events must be sent, and stores the tokens of targets.
//! The S3 API parses the rules, and the cluster's `notification` sends the events.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use onggi_brokers::{Broker, Options};
use onggi_cluster::metadata::bucket::BucketSetting;
use onggi_cluster::metadata::dialect::Dialect;
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_cluster::metadata::notification::{
    self, EventCounts, NotificationRecord, NotificationRule, NotificationTargetRecord, OBJECT_GET, OBJECT_HEAD,
    SetNotifications, pattern_matches_event,
};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::secret_box::SecretBox;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_types::format::Level;
use parking_lot::Mutex;

use crate::access::principal::Principal;
use crate::access::principal::Secret;
use crate::error::{BoxError, Error, Result};
use crate::metadata_access::MetadataAccess;
use crate::name::BucketName;
use crate::objects::bucket_view;

/// Fewer waiting events than this are not worth naming as a cause of full disks.
const BACKLOG_MIN: u64 = 1000;
/// How long the answer of `has_backlog` is reused, and how long it may take.
const BACKLOG_AGE_MAX: Duration = Duration::from_secs(10);
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct NotificationService {
    metadata: MetadataAccess,
    secret_box: Arc<SecretBox>,
    backlog: Arc<Mutex<KnownBacklog>>,
}

#[derive(Default)]
struct KnownBacklog {
    asked_at: Option<Instant>,
    exists: bool,
}

impl NotificationService {
    pub(crate) fn new(metadata: MetadataAccess, master_key: &MasterKeys) -> Self {
        Self { metadata, secret_box: Arc::new(SecretBox::new(master_key)), backlog: Arc::default() }
    }

    /// Returns whether events have MinIO's form.
    pub fn has_minio_events(&self) -> bool {
        has_minio_events(self.metadata.dialect())
    }

    /// Returns whether a target's token may be a whole `Authorization` header.
    pub fn has_minio_tokens(&self) -> bool {
        self.metadata.dialect().is_minio()
    }

    /// Fails unless the principal owns this bucket and it is not a drive's bucket. Drives have no events.
    pub async fn require_events(&self, principal: &Principal, bucket: &BucketName) -> Result<()> {
        let in_bucket = self.metadata.read_bucket(principal, bucket, |_, _, _| Ok(())).await?;
        if bucket_view::is_drive(&in_bucket.bucket) { Err(Error::Refused(Refusal::WrongBucketKind)) } else { Ok(()) }
    }

    pub async fn rules(&self, principal: &Principal, bucket: &BucketName) -> Result<Vec<NotificationRule>> {
        let in_bucket = self
            .metadata
            .read_bucket(principal, bucket, |view, owner, bucket| {
                notification::query::notifications(view, owner, bucket.id)
            })
            .await?;
        Ok(in_bucket.found.rules)
    }

    /// Replaces all rules of the bucket.
    pub async fn set_rules(
        &self,
        principal: &Principal,
        name: &BucketName,
        rules: Vec<NotificationRule>,
    ) -> Result<()> {
        self.store_rules(principal, name, rules, self.has_minio_events()).await
    }

    /// Like `set_rules`, but the rules have MinIO's meaning even if the events do not have MinIO's form.
    pub async fn set_minio_rules(
        &self,
        principal: &Principal,
        name: &BucketName,
        rules: Vec<NotificationRule>,
    ) -> Result<()> {
        self.store_rules(principal, name, rules, true).await
    }

    async fn store_rules(
        &self,
        principal: &Principal,
        name: &BucketName,
        rules: Vec<NotificationRule>,
        is_minio: bool,
    ) -> Result<()> {
        let in_bucket = self.metadata.read_bucket(principal, name, |_, _, _| Ok(())).await?;
        if rules.iter().any(asks_for_reads) {
            // Older releases would not report the reads that they serve.
            self.metadata.require_level(Level(3)).await?;
        }
        if !rules.is_empty() {
            let targets = self.targets().await?;
            let is_known =
                |rule: &NotificationRule| targets.iter().any(|known| Some(known.name.as_str()) == rule.target());
            if !rules.iter().all(is_known) {
                return Err(Error::Refused(Refusal::NoSuchNotificationTarget));
            }
            // The mark comes first, so that no event is left unsent.
            self.metadata.commit_system(SystemChange::MarkNotified { user: principal.user }).await?;
        }
        let bucket = in_bucket.bucket.id;
        let notifications = NotificationRecord { rules };
        let change = if is_minio {
            OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::MinioNotifications(notifications) }
        } else {
            OwnerChange::SetNotifications(SetNotifications { bucket, notifications })
        };
        self.metadata.commit(&principal.credential_check, in_bucket.owner, change).await.map(drop)
    }

    /// Returns the targets by name.
    pub async fn targets(&self) -> Result<Vec<NotificationTargetRecord>> {
        self.metadata.read_system(notification::query::notification_targets).await
    }

    pub async fn target_names(&self) -> Result<Vec<String>> {
        Ok(self.targets().await?.into_iter().map(|target| target.name).collect())
    }

    /// Returns the counts of events for each target. It needs every group of every user who has had a rule.
    pub async fn event_counts(&self) -> Result<BTreeMap<String, EventCounts>> {
        let users = self.metadata.read_system(notification::query::notified_users).await?;
        let mut all: BTreeMap<String, EventCounts> = BTreeMap::new();
        for user in users {
            let counts_per_key = self.metadata.read_keys(user, notification::query::event_counts).await?;
            for (target, counts) in counts_per_key.into_iter().flatten() {
                let sum = all.entry(target).or_default();
                sum.waiting += counts.waiting;
                sum.dropped += counts.dropped;
                if sum.problem.is_empty() && counts.waiting > 0 {
                    sum.problem = counts.problem;
                }
            }
        }
        Ok(all)
    }

    /// Returns whether many events wait for a target, anywhere in the cluster. The answer may be some seconds old.
    pub async fn has_backlog(&self) -> bool {
        {
            let mut known = self.backlog.lock();
            if known.asked_at.is_some_and(|time| time.elapsed() < BACKLOG_AGE_MAX) {
                return known.exists;
            }
            known.asked_at = Some(Instant::now());
        }
        let read = async { Ok::<_, Error>((self.target_names().await?, self.event_counts().await?)) };
        let read = tokio::time::timeout(BACKLOG_TIMEOUT, read).await;
        let mut known = self.backlog.lock();
        if let Ok(Ok((names, counts))) = read {
            known.exists = names.iter().filter_map(|name| counts.get(name)).any(|counts| counts.waiting >= BACKLOG_MIN);
        }
        known.exists
    }

    /// Adds a target, or replaces the URL and the token of an existing one.
    pub async fn set_target(&self, name: String, url: String, token: Option<&Secret>) -> Result<()> {
        // Even an empty token is encrypted. This always changes the record, so that a target that responded with 410
        // Gone is tried again.
        let token = token.map_or(&b""[..], |token| token.expose().as_bytes());
        let sealed_token = self.secret_box.seal(&sealed_name(&name), token)?;
        let target = NotificationTargetRecord { name, url, sealed_token };
        self.metadata.commit_system(SystemChange::SetNotificationTarget { target }).await.map(drop)
    }

    /// Adds a broker, or replaces the one of the same name and kind. Needs format level 4.
    pub async fn set_broker(&self, name: &str, broker: &Broker) -> Result<()> {
        let id = broker_id(name, broker);
        let options = serde_json::json!(broker.options()).to_string();
        let sealed_options = self.secret_box.seal(&sealed_name(&id), options.as_bytes())?;
        let change = SystemChange::SetBrokerTarget { id, url: broker.url().to_owned(), sealed_options };
        self.metadata.commit_system(change).await.map(drop)
    }

    /// Returns whether `set_broker` would change nothing.
    pub async fn has_broker(&self, name: &str, broker: &Broker) -> Result<bool> {
        let id = broker_id(name, broker);
        let target = self.metadata.read_system(move |view| notification::query::notification_target(view, &id)).await?;
        Ok(target.is_some_and(|target| self.broker(&target).is_ok_and(|known| known == *broker)))
    }

    /// Returns the configuration of a target that is a broker.
    pub fn broker(&self, target: &NotificationTargetRecord) -> std::result::Result<Broker, BoxError> {
        let text = self.token(target)?.ok_or("they were not restored without the master key: add the target again")?;
        let options: Options = serde_json::from_slice(&text)?;
        Ok(Broker::new(&target.url, options)?)
    }

    pub async fn remove_target(&self, name: String) -> Result<()> {
        self.metadata.commit_system(SystemChange::RemoveNotificationTarget { name }).await.map(drop)
    }

    /// Returns the token by which the target recognizes the cluster.
    pub fn token(&self, target: &NotificationTargetRecord) -> Result<Option<Vec<u8>>> {
        let sealed = Some(&target.sealed_token).filter(|sealed| !sealed.is_empty());
        let token = sealed.map(|sealed| self.secret_box.open(&sealed_name(&target.name), sealed)).transpose()?;
        Ok(token.filter(|token| !token.is_empty()))
    }
}

/// Returns the id of a broker's target, which is the end of its ARN.
pub fn broker_id(name: &str, broker: &Broker) -> String {
    format!("{name}:{}", broker.kind().name())
}

/// A store with literal keys has already sent events in Amazon's form, and its receivers may rely on that form.
pub(crate) fn has_minio_events(dialect: Dialect) -> bool {
    dialect.is_minio() && !dialect.has_literal_keys()
}

fn asks_for_reads(rule: &NotificationRule) -> bool {
    rule.events
        .iter()
        .any(|pattern| pattern_matches_event(pattern, OBJECT_GET) || pattern_matches_event(pattern, OBJECT_HEAD))
}

/// Returns the name that a target's encrypted token is bound to. It contains spaces, so it cannot collide with an
/// access key.
fn sealed_name(target: &str) -> String {
    format!("notification target {target}")
}
