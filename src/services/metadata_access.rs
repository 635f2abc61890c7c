//! The services' access to the metadata client. It resolves a bucket and authorizes the principal in one step, reads
//! consistent snapshots, and commits changes.
//!
//! Invariant: no service reaches an owner's records without passing `authorize` in `bucket_reads`. A commit to those
//! records takes the `CredentialCheck` of whoever asked for it.

mod bucket_reads;
pub(crate) mod early_checks;
mod full_owners;

use std::sync::{Arc, Weak};
use std::time::Instant;

use bytes::Bytes;
use futures::future::BoxFuture;
use onggi_cluster::client::bucket_steps::NewBucket;
use onggi_cluster::client::ranges::InRange;
use onggi_cluster::client::recent_reads::Recent;
use onggi_cluster::client::user_keys::ListBuckets;
use onggi_cluster::client::user_removal::UserRemovalOutcome;
use onggi_cluster::id::{GroupId, OwnerKey, UserId};
use onggi_cluster::metadata::acl::Acl;
use onggi_cluster::metadata::bucket::{self, BucketNameRecord, BucketRecord};
use onggi_cluster::metadata::command::Change;
use onggi_cluster::metadata::dialect::Dialect;
use onggi_cluster::metadata::expiry::LatestTime;
use onggi_cluster::metadata::field::Field;
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::limits::{check_text, check_texts};
use onggi_cluster::metadata::notification::EventRequest;
use onggi_cluster::metadata::object::VersionOptions;
use onggi_cluster::metadata::outcome::{Outcome, Refusal};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::{BlobWriter, DataClient, DataKey, HeldView, MetadataClient, Route};
use onggi_types::format::Level;

use crate::access::credential_check::CredentialCheck;
use crate::access::principal::Principal;
use crate::dialect::DialectState;
use crate::error::{Error, Result};
use crate::metadata_access::full_owners::FullOwners;
use crate::name::BucketName;
use crate::settings_cache::{self, Machines, SettingsCache};
use crate::short_cache::ShortCache;
use onggi_admission::ticket;
use onggi_observability::access;

/// The memory that a body needs besides its chunks: five batches that wait for their hash, and a piece that is being
/// encrypted.
const HASHING_BYTES: u64 = 3 << 20;

#[derive(Clone)]
pub(super) struct MetadataAccess {
    client: MetadataClient,
    /// A cache of each bucket's user and the owner key of its home. A stale entry cannot lead to another bucket, because
    /// owner keys are never reused.
    owner_key_cache: Arc<ShortCache<String, (UserId, OwnerKey)>>,
    /// A cache of each user's teams. It is kept here so that all `TeamService` values of a node share it.
    pub teams: Arc<ShortCache<UserId, Vec<UserId>>>,
    pub dialect_state: Arc<DialectState>,
    pub full_owners: Arc<FullOwners>,
    pub settings_cache: Arc<SettingsCache>,
    machines: Option<Weak<dyn Machines>>,
}

/// A consistent snapshot of a bucket that the principal may use, or of one of its key ranges, with the result of a query.
pub(super) type InBucket<T> = InRange<T>;

/// The result of `MetadataAccess::look_up`.
pub(super) struct Lookup<T> {
    pub found: T,
    /// The result reflects every change that was acknowledged before this time. Caches count their age from it.
    pub read_at: Instant,
    /// Whether the read was linearizable, so that repeating it would show nothing that the request must see.
    pub is_current: bool,
}

impl MetadataAccess {
    pub fn new(
        client: MetadataClient,
        dialect_state: Arc<DialectState>,
        settings_cache: Arc<SettingsCache>,
        machines: Option<Weak<dyn Machines>>,
    ) -> Self {
        Self {
            client,
            owner_key_cache: Arc::default(),
            teams: Arc::default(),
            dialect_state,
            full_owners: Arc::default(),
            settings_cache,
            machines,
        }
    }

    pub fn dialect(&self) -> Dialect {
        self.dialect_state.current()
    }

    /// Returns the format level that every node of the cluster can read.
    pub fn level(&self) -> Level {
        self.client.level()
    }

    /// Returns whether this node leads the system group, as far as it knows.
    pub fn leads_system(&self) -> bool {
        self.client.leads_system()
    }

    /// Returns a time that has certainly been reached, whatever this machine's clock says. Everything that deletes or
    /// unlocks uses it.
    pub fn earliest_ms(&self) -> u64 {
        self.client.now_ms()
    }

    /// Returns the time that is used to date credentials and to decide whether they have expired. It is later than
    /// `earliest_ms` only while a clock is in doubt.
    pub fn latest_time(&self) -> LatestTime {
        self.client.latest_time()
    }

    /// Fails if some node has an older release. Every commit checks the level of its own command, so this is only for
    /// work that must be refused earlier, and for rules that older releases would not enforce.
    pub async fn require_level(&self, level: Level) -> Result<()> {
        Ok(self.client.require_level(level).await?)
    }

    /// Returns a writer for a new body, after waiting until the request has the memory for it. `is_encrypted` asks for
    /// encryption; the node may also be set to encrypt everything. `own_key` comes from `EncryptionService`, and
    /// replaces the cluster's key.
    pub async fn blob_writer(
        &self,
        data: &DataClient,
        owner: OwnerKey,
        is_encrypted: bool,
        own_key: Option<DataKey>,
    ) -> Result<BlobWriter> {
        let is_encrypted = is_encrypted || data.encrypts_all();
        if is_encrypted && own_key.is_none() {
            self.require_encryption(data).await?;
        }
        let writer = match own_key {
            Some(key) => data.blob_writer_with(owner, key),
            None => data.blob_writer(owner, is_encrypted),
        };
        let window = writer.buffer_bytes_max() + HASHING_BYTES;
        ticket::buffer_upload(window).await?;
        Ok(writer)
    }

    /// Fails if a new body cannot be encrypted, so that it is not stored in plain text.
    pub async fn require_encryption(&self, data: &DataClient) -> Result<()> {
        self.require_level(Level(2)).await?;
        if data.has_key() {
            Ok(())
        } else {
            Err(Error::Cluster(onggi_cluster::Error::new(
                onggi_cluster::ErrorKind::Unavailable,
                "the machine does not have the master key of the cluster, which encryption needs",
            )))
        }
    }

    /// Returns the options as the cluster can store them. While some node has an older release, what restricted callers
    /// write belongs to the owner of the bucket, and other options are refused before the body is received.
    pub async fn storable_options(&self, mut options: VersionOptions) -> Result<VersionOptions> {
        if self.level() < OwnerChange::VERSION_OPTIONS_LEVEL {
            options.acl = options.acl.filter(|acl| *acl != Acl::private(acl.owner));
        }
        if options != VersionOptions::default() {
            self.require_level(options.needed_level().max(OwnerChange::VERSION_OPTIONS_LEVEL)).await?;
        }
        Ok(options)
    }

    /// Returns buckets of a user by name, each with what `query` finds in it.
    pub async fn read_buckets<T, Q>(&self, user: UserId, list: ListBuckets, query: Q) -> Result<Vec<(BucketRecord, T)>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, OwnerKey, &BucketRecord) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        let _step = access::step("read metadata");
        Ok(self.client.read_buckets(user, list, query).await?)
    }

    /// Runs `query` for each owner key of a user.
    pub async fn read_keys<T, Q>(&self, user: UserId, query: Q) -> Result<Vec<T>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView, OwnerKey) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        let _step = access::step("read metadata");
        Ok(self.client.read_keys(user, query).await?)
    }

    /// Returns the bytes that the principal's user stores under all owner keys except `owner`.
    pub fn bytes_under_other_keys(&self, principal: &Principal, owner: OwnerKey) -> BoxFuture<'_, Result<u64>> {
        let user_key = principal.user.owner_key();
        let quota_bytes = principal.quota_bytes.unwrap_or(0);
        Box::pin(async move { Ok(self.client.bytes_under_other_keys(user_key, owner, quota_bytes).await?) })
    }

    /// Returns the record of a name, unless the name is only reserved for a bucket that does not exist yet.
    pub async fn bucket_name(&self, name: &BucketName) -> Result<Option<BucketNameRecord>> {
        let name = name.as_str().to_owned();
        let existing = self.read_system(move |view| bucket::query::bucket_name(view, &name)).await?;
        Ok(existing.filter(|record| !record.pending))
    }

    pub async fn create_bucket(&self, owner: &Principal, name: &BucketName, settings: NewBucket) -> Result<()> {
        check_text("CreateBucket.location", settings.location.len())?;
        owner.credential_check.repeat_if_stale().await?;
        let _step = access::commit_step();
        refusal_to_error(self.client.create_bucket_with(owner.user, name.as_str().to_owned(), settings).await?)
            .map(drop)
    }

    /// Creates the bucket of a drive. Its name determines that it is one.
    pub async fn create_tree(&self, owner: UserId, name: String) -> Result<()> {
        refusal_to_error(self.client.create_bucket(owner, name, String::new()).await?).map(drop)
    }

    pub async fn delete_bucket(&self, owner: UserId, name: &BucketName) -> Result<()> {
        let _step = access::commit_step();
        refusal_to_error(self.client.delete_bucket(owner, name.as_str().to_owned()).await?)?;
        self.expire_cached_settings().await;
        Ok(())
    }

    /// Deletes a bucket with all its content.
    pub async fn drop_bucket(&self, owner: UserId, name: &BucketName) -> Result<()> {
        let _step = access::commit_step();
        match self.client.drop_bucket(owner, name.as_str().to_owned()).await? {
            Outcome::Refused(refusal @ (Refusal::VersionLocked | Refusal::TooManyToCheck { .. })) => {
                return Err(Error::BucketNotDeletable { bucket: name.to_string(), refusal });
            }
            outcome => refusal_to_error(outcome)?,
        };
        self.expire_cached_settings().await;
        Ok(())
    }

    /// Completes a change of the settings that has not reached every key range. A request that finds its change already
    /// made in the bucket's home must call this, because it may be the retry of such a change.
    pub async fn share_settings(&self, home: BucketSpace) -> Result<()> {
        Ok(self.client.share_settings(home).await?)
    }

    /// Fails until the key ranges are reconciled after a recovery, and while any group is unreadable.
    pub async fn check_reconciled(&self) -> Result<()> {
        Ok(self.client.check_reconciled().await?)
    }

    /// Returns when no machine has cached settings from before the call. Boxed, because few commits need it.
    fn expire_cached_settings(&self) -> BoxFuture<'_, ()> {
        let other_machines = if self.client.has_other_machines() { self.machines.as_ref() } else { None };
        Box::pin(self.settings_cache.expire_everywhere(other_machines))
    }

    /// Deletes a user. With `with_files`, also deletes the user's buckets and their content.
    pub async fn remove_user(&self, user: UserId, with_files: bool) -> Result<()> {
        let _step = access::commit_step();
        match self.client.remove_user(user, with_files).await? {
            UserRemovalOutcome::Done => Ok(()),
            UserRemovalOutcome::Refused { bucket: None, refusal } => Err(Error::Refused(refusal)),
            UserRemovalOutcome::Refused { bucket: Some(bucket), refusal } => {
                Err(Error::BucketNotDeletable { bucket, refusal })
            }
        }
    }

    pub async fn read_owner<T, Q>(&self, owner: OwnerKey, query: Q) -> Result<T>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        let _step = access::step("read metadata");
        Ok(self.client.read(Route::Owner(owner), query).await?)
    }

    pub fn group_of(&self, owner: OwnerKey) -> GroupId {
        self.client.group_of(owner)
    }

    /// Returns a value that changes with every change in the route's group.
    pub async fn log_position(&self, route: Route) -> Result<Option<Bytes>> {
        Ok(self.client.log_position(route).await?)
    }

    /// Returns a consistent snapshot of the owner's records, which can be read page by page.
    pub async fn snapshot(&self, owner: OwnerKey) -> Result<HeldView> {
        Ok(self.client.hold_view(Route::Owner(owner)).await?)
    }

    pub async fn read_system<T, Q>(&self, query: Q) -> Result<T>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        let _step = access::step("read accounts");
        Ok(self.client.read(Route::System, query).await?)
    }

    /// Like `read_system`, for what every request reads. In a large cluster, the result may be as stale as an entry of a
    /// `ShortCache`, but only if `accept` returns true for it. Accept nothing for which the request would be refused.
    pub async fn look_up<T, Q>(&self, query: Q, accept: impl Fn(&T) -> bool + Send + Sync) -> Result<Lookup<T>>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        let _step = access::step("read accounts");
        let now = Instant::now();
        let Recent { found, age } = self.client.read_recent(query, accept).await?;
        let read_at = age.and_then(|age| now.checked_sub(age)).unwrap_or(now);
        Ok(Lookup { found, read_at, is_current: age.is_none() })
    }

    /// Like `read_system`, for a job that looks for work on every disk. In a large cluster, the result may be half a
    /// minute behind.
    pub async fn read_system_for_job<T, Q>(&self, query: Q) -> Result<T>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        Ok(self.client.read_for_job(None, query).await?)
    }

    /// Reads this node's own copy, which may be stale.
    pub async fn read_system_local_copy<T, Q>(&self, query: Q) -> Result<T>
    where
        T: Send + 'static,
        Q: Fn(&dyn MetadataView) -> onggi_cluster::Result<T> + Send + Sync + 'static,
    {
        Ok(self.client.read_own_copy(query).await?)
    }

    /// Commits a change of an owner's records, if `check` still passes.
    pub fn commit<'a>(
        &'a self,
        check: &'a CredentialCheck,
        owner: OwnerKey,
        change: OwnerChange,
    ) -> BoxFuture<'a, Result<Outcome>> {
        self.propose(Change::Owner { owner, change }, None, Some(check))
    }

    /// Commits a change of an object. Its events describe the request, which is left out of the log entry if the bucket
    /// has no notification rules.
    pub fn commit_in_bucket<'a>(
        &'a self,
        principal: &'a Principal,
        (owner, bucket): (OwnerKey, &BucketRecord),
        change: OwnerChange,
    ) -> BoxFuture<'a, Result<Outcome>> {
        let request = if bucket.has_notifications { principal.request.as_deref() } else { None };
        self.propose(Change::Owner { owner, change }, request, Some(&principal.credential_check))
    }

    /// Commits a change of a sign-in. It skips the recheck of the credentials, because the change may end the very
    /// sign-in that requests it.
    pub fn commit_grant(&self, owner: OwnerKey, change: OwnerChange) -> BoxFuture<'_, Result<Outcome>> {
        self.propose(Change::Owner { owner, change }, None, None)
    }

    /// Commits a change of the system group. The credentials are not rechecked.
    pub fn commit_system(&self, change: SystemChange) -> BoxFuture<'_, Result<Outcome>> {
        self.propose(Change::System(change), None, None)
    }

    /// Commits a change after checking the length of its texts, whichever API they came through. Boxed, because a change
    /// is large, and the future of each caller would hold it several times.
    fn propose<'a>(
        &'a self,
        change: Change,
        request: Option<&'a EventRequest>,
        check: Option<&'a CredentialCheck>,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            if let Some(check) = check {
                check.repeat_if_stale().await?;
            }
            let _step = access::commit_step();
            check_texts(&change, self.dialect())?;
            let owner = if let Change::Owner { owner, .. } = &change { Some(*owner) } else { None };
            let outdates_cache =
                matches!(&change, Change::Owner { change, .. } if settings_cache::is_outdated_by(change));
            let outcome = self.client.commit_for(request, change).await?;
            if outdates_cache && !matches!(outcome, Outcome::Refused(_)) {
                self.expire_cached_settings().await;
            }
            match (outcome, owner) {
                (Outcome::Refused(refusal @ Refusal::QuotaExceeded), Some(owner)) => {
                    Err(self.full_owners.note_refusal(UserId(owner.user_number()), refusal))
                }
                (outcome, _) => refusal_to_error(outcome),
            }
        })
    }
}

/// Converts refusals to errors.
fn refusal_to_error(outcome: Outcome) -> Result<Outcome> {
    match outcome {
        Outcome::Refused(Refusal::CopySourceGone) => Err(Error::Vanished),
        Outcome::Refused(refusal) => Err(Error::Refused(refusal)),
        Outcome::DeviceHeld => Err(Error::Refused(Refusal::DeviceHeld)),
        outcome => Ok(outcome),
    }
}
