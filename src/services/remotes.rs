//! The remote service adds, changes and removes remotes (docs/operate/remotes.md). Only admins may call it.
//! Invariant: a secret key leaves this module only sealed.

mod address;
mod comparison;
mod places;
mod trial;

use std::sync::Arc;

use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::limits;
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::remote::{
    self, RemoteChange, RemoteId, RemoteRecord, RemoteSettings, RemoteUse, is_region, is_remote_name, seal_name,
};
use onggi_cluster::metadata::replication::{self, RefillOutbox};
use onggi_cluster::metadata::secret_box::SecretBox;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::tier::{self, TierRecord};
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::remote::{RemoteStore, Remotes};
use onggi_outbound::has_certificate;
use parking_lot::Mutex;

use crate::error::{Error, Result};
use crate::metadata_access::MetadataAccess;
use crate::{CredentialCheck, Secret};
use places::conflict;

pub use address::RemoteAddress;
pub(crate) use places::{Places, Role, RouteProbe};

/// The region of a remote that asks for no other.
const DEFAULT_REGION: &str = "us-east-1";
const BYTES_PER_SECOND_MIN: u64 = 64 << 10;
/// The most uses of a remote that are shown.
const USES_MAX: usize = 100;

#[derive(Debug, thiserror::Error)]
pub enum RemoteFault {
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    TestFailed(String),
}

#[derive(Clone, Debug)]
pub struct NewRemote {
    /// `https://HOST/BUCKET`, optionally followed by `/PREFIX`.
    pub url: String,
    pub access_key: String,
    pub secret_key: Secret,
    /// With `None`, the remote is asked.
    pub region: Option<String>,
    /// Certificate authorities in PEM.
    pub authority: Option<String>,
    pub bytes_per_second: Option<u64>,
    pub is_read_only: bool,
}

/// A field that is `None` stays unchanged.
#[derive(Clone, Debug, Default)]
pub struct RemoteUpdate {
    pub url: Option<String>,
    pub key: Option<(String, Secret)>,
    pub region: Option<String>,
    pub authority: Option<Option<String>>,
    pub bytes_per_second: Option<Option<u64>>,
    pub is_read_only: Option<bool>,
    /// Whether a new address is taken without comparing it with the old one.
    pub skips_comparison: bool,
}

/// A remote, with what its test has found besides.
#[derive(Clone, Debug)]
pub struct TestedRemote {
    pub record: RemoteRecord,
    pub warnings: Vec<String>,
}

/// What a failed test of the remote means for a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnFailure {
    Refuse,
    /// The failure becomes a warning. It is for the start of a server, which must not depend on a remote.
    Warn,
}

#[derive(Clone)]
pub struct RemoteService {
    metadata: MetadataAccess,
    remotes: Remotes,
    places: Places,
    secret_box: Arc<SecretBox>,
    comparison: Arc<Mutex<Option<comparison::Unfinished>>>,
}

fn invalid(message: impl Into<String>) -> Error {
    RemoteFault::Invalid(message.into()).into()
}

impl RemoteService {
    pub(crate) fn new(metadata: MetadataAccess, remotes: Remotes, places: Places, master_key: &MasterKeys) -> Self {
        Self { metadata, remotes, places, secret_box: Arc::new(SecretBox::new(master_key)), comparison: Arc::default() }
    }

    /// Returns all remotes, ordered by name.
    pub async fn list(&self) -> Result<Vec<RemoteRecord>> {
        self.metadata.read_system(remote::remotes).await
    }

    pub async fn by_name(&self, name: &str) -> Result<RemoteRecord> {
        let name = name.to_owned();
        let found = self.metadata.read_system(move |view| remote::remote_by_name(view, &name)).await?;
        found.ok_or(Error::Refused(Refusal::NoSuchRemote))
    }

    /// Returns the client of a remote, without calling it.
    pub async fn open(&self, name: &str) -> Result<Arc<dyn RemoteStore>> {
        let id = self.by_name(name).await?.id;
        Ok(self.remotes.open(id).await.map_err(onggi_cluster::Error::from)?)
    }

    /// Returns the first sources and tiers that depend on a remote.
    pub async fn uses(&self, id: RemoteId) -> Result<Vec<RemoteUse>> {
        self.metadata.read_system(move |view| remote::uses(view, id, USES_MAX)).await
    }

    /// Tests a remote, and stores it.
    pub async fn add(&self, name: &str, new: NewRemote, on_failure: OnFailure) -> Result<TestedRemote> {
        let mut record = self.new_record(name, new)?;
        self.metadata.require_level(SystemChange::REMOTES_LEVEL).await?;
        if self.list().await?.iter().any(|other| other.name == name) {
            return Err(Error::Refused(Refusal::RemoteExists));
        }
        let warnings = on_failure.apply(self.test(&mut record).await)?;
        Ok(TestedRemote { record: self.store_new(record).await?, warnings })
    }

    async fn test(&self, record: &mut RemoteRecord) -> Result<Vec<String>, RemoteFault> {
        let mut warnings = trial::run(&self.remotes, record).await?;
        if self.places.is_this_cluster(record).await {
            warnings.push("the remote is a bucket of this very cluster, so it is lost together with it".to_owned());
        }
        Ok(warnings)
    }

    /// Returns the record that `new` describes. It has no id yet.
    pub fn new_record(&self, name: &str, new: NewRemote) -> Result<RemoteRecord> {
        if !is_remote_name(name) {
            return Err(invalid("the name of a remote must be 1 to 63 letters, digits, `-` or `_`"));
        }
        let NewRemote { url, access_key, secret_key, region, authority, bytes_per_second, is_read_only } = new;
        let RemoteAddress { endpoint, bucket, prefix } = RemoteAddress::parse(&url)?;
        let settings = RemoteSettings {
            endpoint,
            bucket,
            prefix,
            region: region.unwrap_or_else(|| DEFAULT_REGION.to_owned()),
            access_key,
            sealed_secret: self.seal(name, &secret_key)?,
            authority,
            bytes_per_second,
        };
        self.validate(&settings)?;
        Ok(RemoteRecord { id: RemoteId(0), name: name.to_owned(), created_ms: 0, revision: 0, is_read_only, settings })
    }

    async fn store_new(&self, record: RemoteRecord) -> Result<RemoteRecord> {
        let RemoteRecord { name, settings, is_read_only, .. } = record;
        self.commit(RemoteChange::AddRemote { name: name.clone(), settings, is_read_only }).await?;
        self.by_name(&name).await
    }

    /// Changes a remote. It is tested first, unless only its limit changes or it becomes read-only.
    pub async fn update(&self, name: &str, update: RemoteUpdate, on_failure: OnFailure) -> Result<TestedRemote> {
        let old = self.by_name(name).await?;
        let skips_comparison = update.skips_comparison;
        let mut new = self.updated_record(&old, update)?;
        let with_old_limit = RemoteSettings { bytes_per_second: old.settings.bytes_per_second, ..new.settings.clone() };
        let mut warnings = Vec::new();
        if with_old_limit != old.settings || (old.is_read_only && !new.is_read_only) {
            warnings = on_failure.apply(self.test(&mut new).await)?;
        }
        let refilled = match Box::pin(self.check_change(&old, &new, skips_comparison)).await {
            Ok(refilled) => refilled,
            Err(error) if on_failure == OnFailure::Refuse => return Err(error),
            // A source or a tier must never be read from a store that may lack its objects.
            Err(error) => {
                warnings.push(format!("the remote was not changed: {error}"));
                return Ok(TestedRemote { record: old, warnings });
            }
        };
        if new != old {
            let RemoteRecord { id, revision, settings, is_read_only, .. } = new;
            self.commit(RemoteChange::UpdateRemote { remote: id, revision, settings, is_read_only }).await?;
        }
        if let Some(home) = refilled {
            self.refill_mirror(home, name).await.map_err(|error| {
                conflict(format!(
                    "the address was changed, but run `onggi admin remote resync` for its mirror: {error}"
                ))
            })?;
        }
        Ok(TestedRemote { record: self.by_name(name).await?, warnings })
    }

    /// Checks that the remote can keep its roles. Returns the bucket whose mirror must be filled again.
    async fn check_change(
        &self,
        old: &RemoteRecord,
        new: &RemoteRecord,
        skips_comparison: bool,
    ) -> Result<Option<BucketSpace>> {
        let has_moved = new.settings.endpoint != old.settings.endpoint;
        let becomes_writable = old.is_read_only && !new.is_read_only;
        if !has_moved && !becomes_writable {
            return Ok(None);
        }
        let record = old.clone();
        let roles = self.metadata.read_system(move |view| places::roles(view, &record)).await?;
        let roles: Vec<Role> = roles.into_iter().map(|(role, _)| role).collect();
        let mirrored = roles.iter().find_map(|role| if let Role::Mirror(home) = role { Some(*home) } else { None });
        let has_tier = roles.contains(&Role::Tier);
        let may_probe = has_moved && (mirrored.is_some() || has_tier);
        let is_same_store =
            !has_moved || (may_probe && matches!(self.places.share_place(new, &[old]).await[..], [Ok(true)]));
        if !is_same_store || becomes_writable {
            for role in &roles {
                self.places.check(new, *role).await?;
            }
        }
        if is_same_store {
            return Ok(None);
        }
        if roles.iter().all(|role| matches!(role, Role::Mirror(_))) {
            return Ok(mirrored);
        }
        if skips_comparison {
            self.check_not_empty(new, &self.tier_directories(old.id).await?).await?;
        } else if has_tier && !old.is_read_only {
            return Err(conflict(format!(
                "the new address is another store, or the old one does not answer. Stop the writes of the tier with `onggi \
                 admin remote update {} --read-only`, copy its objects, and repeat this with `--writable`. If the old address \
                 is gone, use `--skip-comparison`",
                old.name
            )));
        } else {
            self.compare(old, new).await?;
        }
        Ok(mirrored)
    }

    /// Queues all objects of a bucket for its mirror. Those that the mirror has are not sent.
    async fn refill_mirror(&self, home: BucketSpace, name: &str) -> Result<()> {
        let read = move |view: &dyn MetadataView| replication::query::replication(view, home.owner, home.bucket);
        let rules = self.metadata.read_owner(home.owner, read).await?.unwrap_or_default();
        let Some(known) = rules.destinations.iter().find(|known| known.destination.remote() == Some(name)) else {
            return Ok(());
        };
        let refill = RefillOutbox::Begin { destination: known.id, with_replicas: true };
        let change = OwnerChange::RefillOutbox { bucket: home.bucket, refill };
        self.metadata.commit(&CredentialCheck::none(), home.owner, change).await.map(drop)
    }

    async fn tier_directories(&self, id: RemoteId) -> Result<Vec<String>> {
        let tiers = self.metadata.read_system(tier::tiers).await?.tiers;
        Ok(tiers.iter().filter(|tier| tier.remote() == Some(id)).filter_map(TierRecord::directory).collect())
    }

    /// Returns the record after an update. It equals `old` if the update changes nothing.
    pub fn updated_record(&self, old: &RemoteRecord, update: RemoteUpdate) -> Result<RemoteRecord> {
        let mut settings = old.settings.clone();
        if let Some(url) = update.url {
            let address = RemoteAddress::parse(&url)?;
            if address.bucket != settings.bucket || address.prefix != settings.prefix {
                return Err(Error::Refused(Refusal::RemotePlaceFixed));
            }
            settings.endpoint = address.endpoint;
        }
        if let Some((access_key, secret)) = update.key {
            settings.access_key = access_key;
            let stored = self.secret_box.open(&seal_name(&old.name), &settings.sealed_secret).ok();
            if stored.as_deref() != Some(secret.expose().as_bytes()) {
                settings.sealed_secret = self.seal(&old.name, &secret)?;
            }
        }
        settings.region = update.region.unwrap_or(settings.region);
        settings.authority = update.authority.unwrap_or(settings.authority);
        settings.bytes_per_second = update.bytes_per_second.unwrap_or(settings.bytes_per_second);
        self.validate(&settings)?;
        Ok(RemoteRecord { settings, is_read_only: update.is_read_only.unwrap_or(old.is_read_only), ..old.clone() })
    }

    /// Tests a remote from this machine.
    pub async fn check(&self, name: &str) -> Result<TestedRemote> {
        let record = self.by_name(name).await?;
        let warnings = self.test(&mut record.clone()).await?;
        Ok(TestedRemote { record, warnings })
    }

    /// Removes a remote, and leaves its objects where they are. Refused while a source or a tier depends on it.
    pub async fn remove(&self, name: &str) -> Result<()> {
        let id = self.by_name(name).await?.id;
        self.commit(RemoteChange::RemoveRemote { remote: id }).await
    }

    async fn commit(&self, change: RemoteChange) -> Result<()> {
        self.metadata.commit_system(SystemChange::ChangeRemote(change)).await.map(drop)
    }

    fn seal(&self, name: &str, secret: &Secret) -> Result<bytes::Bytes> {
        if !is_key_text(secret.expose()) {
            return Err(invalid("the secret key is empty, has control characters, or begins or ends with a space"));
        }
        Ok(self.secret_box.seal(&seal_name(name), secret.expose().as_bytes())?)
    }

    fn validate(&self, settings: &RemoteSettings) -> Result<()> {
        limits::check_texts(settings, self.metadata.dialect())?;
        if !is_key_text(&settings.access_key) {
            Err(invalid("the access key is empty, has control characters, or begins or ends with a space"))
        } else if !is_region(&settings.region) {
            Err(invalid("a region must consist of letters, digits, `-`, `_` or `.`"))
        } else if settings.bytes_per_second.is_some_and(|limit| limit < BYTES_PER_SECOND_MIN) {
            Err(invalid("the limit on bandwidth must be at least 64 KiB per second"))
        } else if settings.authority.as_deref().is_some_and(|pem| !has_certificate(pem) || pem.contains("PRIVATE KEY"))
        {
            Err(invalid("the certificate authority must be certificates in PEM, without a private key"))
        } else {
            Ok(())
        }
    }
}

fn is_key_text(text: &str) -> bool {
    !text.is_empty() && text.trim() == text && !text.contains(char::is_control)
}

impl OnFailure {
    /// Returns the warnings of a test.
    fn apply(self, tested: Result<Vec<String>, RemoteFault>) -> Result<Vec<String>, RemoteFault> {
        match (tested, self) {
            (Err(fault), Self::Warn) => Ok(vec![fault.to_string()]),
            (tested, _) => tested,
        }
    }
}
