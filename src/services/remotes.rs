//! The remote service adds, changes and removes remotes (docs/operate/remotes.md). Only admins may call it.
//! Invariant: a secret key leaves this module only sealed.

mod address;
mod trial;

use std::sync::Arc;

use onggi_cluster::metadata::limits;
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::remote::{
    self, RemoteChange, RemoteId, RemoteRecord, RemoteSettings, RemoteUse, is_region, is_remote_name, seal_name,
};
use onggi_cluster::metadata::secret_box::SecretBox;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::tier::{self, TierRecord};
use onggi_cluster::remote::{RemoteStore, Remotes};
use onggi_outbound::has_certificate;

use crate::Secret;
use crate::error::{Error, Result};
use crate::metadata_access::MetadataAccess;

pub use address::RemoteAddress;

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
    secret_box: Arc<SecretBox>,
}

fn invalid(message: impl Into<String>) -> Error {
    RemoteFault::Invalid(message.into()).into()
}

impl RemoteService {
    pub(crate) fn new(metadata: MetadataAccess, remotes: Remotes, master_key: &MasterKeys) -> Self {
        Self { metadata, remotes, secret_box: Arc::new(SecretBox::new(master_key)) }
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
        let warnings = on_failure.apply(trial::run(&self.remotes, &mut record).await)?;
        Ok(TestedRemote { record: self.store_new(record).await?, warnings })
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
        let mut new = self.updated_record(&old, update)?;
        let with_old_limit = RemoteSettings { bytes_per_second: old.settings.bytes_per_second, ..new.settings.clone() };
        let mut warnings = Vec::new();
        if with_old_limit != old.settings || (old.is_read_only && !new.is_read_only) {
            warnings = on_failure.apply(trial::run(&self.remotes, &mut new).await)?;
        }
        if new.settings.endpoint != old.settings.endpoint
            && !self.uses(old.id).await?.is_empty()
            && let Err(fault) = trial::compare(&self.remotes, &old, &new, &self.tier_directories(old.id).await?).await
        {
            // A source or a tier must never be read from a store that may lack its objects.
            if on_failure == OnFailure::Refuse {
                return Err(fault.into());
            }
            warnings.push(format!("the remote was not changed: {fault}"));
            return Ok(TestedRemote { record: old, warnings });
        }
        if new != old {
            let RemoteRecord { id, revision, settings, is_read_only, .. } = new;
            self.commit(RemoteChange::UpdateRemote { remote: id, revision, settings, is_read_only }).await?;
        }
        Ok(TestedRemote { record: self.by_name(name).await?, warnings })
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
        let warnings = trial::run(&self.remotes, &mut record.clone()).await?;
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
