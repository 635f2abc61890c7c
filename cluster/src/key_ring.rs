//! Key ring: seals the keys of objects under named keys, and opens them (docs/s3/encryption.md). The versions of a
//! named key are wrapped by the master key or an external service, and cached unwrapped for a short time.
//! `metadata::named_key` defines the records, and the callers decide which objects get a named key.
//!
//! Invariant: no key is stored or logged in the clear. Each use reads the record, so a disabled key opens nothing.

pub mod deletion;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use crate::client::{MetadataClient, Route};
use crate::data::DataKey;
use crate::error::{Error, ErrorKind, Result};
use crate::id::UserId;
use crate::metadata::command::Change;
use crate::metadata::named_key::{self, DEFAULT_KEY, KeyChange, NamedKeyRecord, SealedKey};
use crate::metadata::secret_box::SecretBox;
use crate::metadata::system_change::SystemChange;

/// How long an unwrapped version is cached. An external service is asked once in this time, however many objects are
/// read, and a revocation there takes effect here within it.
const UNWRAPPED_CACHE_TTL: Duration = Duration::from_secs(10);

/// How many versions a rotation wraps concurrently.
const WRAPS_AT_ONCE: usize = 8;

type KeyBytes = [u8; 32];

/// A service that holds keys which never leave it, and encrypts other keys with them.
pub trait KeyService: Send + Sync + 'static {
    /// Encrypts `plain` with the key `name`. Fails with `Unavailable` if it is worth trying again, and with `Conflict`
    /// if the service refuses.
    fn wrap<'a>(&'a self, name: &'a str, plain: &'a [u8]) -> BoxFuture<'a, Result<Bytes>>;

    fn unwrap<'a>(&'a self, name: &'a str, wrapped: &'a [u8]) -> BoxFuture<'a, Result<Vec<u8>>>;
}

/// The master key as a key service.
impl KeyService for SecretBox {
    fn wrap<'a>(&'a self, name: &'a str, plain: &'a [u8]) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(ready(self.seal(&format!("named key {name}"), plain)))
    }

    fn unwrap<'a>(&'a self, name: &'a str, wrapped: &'a [u8]) -> BoxFuture<'a, Result<Vec<u8>>> {
        Box::pin(ready(self.open(&format!("named key {name}"), wrapped)))
    }
}

/// Why a named key cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeyFault {
    #[error("there is no encryption key `{0}`")]
    Missing(String),
    #[error("the encryption key `{0}` is disabled")]
    Disabled(String),
    #[error("the encryption key `{name}` cannot be used: {reason}")]
    Refused { name: String, reason: String },
    #[error(transparent)]
    Failed(#[from] Error),
}

impl KeyFault {
    /// Converts the fault to an error. Faults that only an operator can fix get `kind`.
    pub fn into_error(self, kind: ErrorKind) -> Error {
        match self {
            Self::Failed(error) => error,
            fault => Error::new(kind, fault.to_string()),
        }
    }
}

impl From<KeyFault> for Error {
    fn from(fault: KeyFault) -> Self {
        fault.into_error(ErrorKind::Conflict)
    }
}

/// The named key for a new object, and the encryption context.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyChoice {
    pub name: String,
    pub context: String,
}

impl KeyChoice {
    pub fn new(name: &str) -> Self {
        Self { name: name.to_owned(), context: String::new() }
    }

    pub fn from_sealed_key(sealed: &SealedKey) -> Self {
        Self { name: sealed.name.clone(), context: sealed.context.clone() }
    }
}

/// A cache entry: when it was created, and the key version, which the first request that needs it unwraps.
type Unwrapped = (Instant, Arc<OnceCell<Result<KeyBytes, Arc<Error>>>>);

/// Seals and opens the keys of objects. Cheap to clone.
#[derive(Clone)]
pub struct KeyRing {
    metadata: MetadataClient,
    master: Arc<SecretBox>,
    external: Option<Arc<dyn KeyService>>,
    /// The cache of unwrapped versions, keyed by their wrapped bytes.
    cache: Arc<Mutex<HashMap<Bytes, Unwrapped>>>,
}

impl KeyRing {
    pub fn new(metadata: MetadataClient, master: Arc<SecretBox>, external: Option<Arc<dyn KeyService>>) -> Self {
        Self { metadata, master, external, cache: Arc::default() }
    }

    /// Returns a random key for an object in a bucket of `owner`, and what to store of it. All nodes must have format
    /// level 2.
    pub async fn generate(&self, owner: UserId, choice: KeyChoice) -> Result<(DataKey, SealedKey), KeyFault> {
        let plain: KeyBytes = rand::random();
        Ok((DataKey::from_object_key(&plain), self.seal(owner, choice, &plain).await?))
    }

    pub async fn open(&self, sealed: &SealedKey) -> Result<DataKey, KeyFault> {
        Ok(DataKey::from_object_key(&self.unseal(sealed).await?))
    }

    /// Returns the same key under the latest version of a named key, for a copy that shares the bytes.
    pub async fn reseal(&self, sealed: &SealedKey, owner: UserId, choice: KeyChoice) -> Result<SealedKey, KeyFault> {
        self.seal(owner, choice, &self.unseal(sealed).await?).await
    }

    /// Returns the change that creates a key. `external_key` names the key of the external service that wraps it.
    pub async fn prepare_creation(
        &self,
        name: &str,
        user: Option<UserId>,
        external_key: Option<String>,
    ) -> Result<KeyChange, KeyFault> {
        let wrapped = self.wrap(name, external_key.as_deref(), &rand::random()).await?;
        // Test decryption too, because a service that may only encrypt would accept objects that nobody can read.
        self.unwrap(name, external_key.as_deref(), &wrapped).await?;
        Ok(KeyChange::CreateKey { user, outside: external_key, wrapped })
    }

    /// Returns the change that adds a version. The existing versions are wrapped again, so that the external service
    /// can retire the old versions of its own key.
    pub async fn prepare_rotation(&self, key: &NamedKeyRecord) -> Result<KeyChange, KeyFault> {
        let name = key.name.as_str();
        let external_key = key.outside.as_deref();
        let rewrap = |wrapped: Bytes| async move {
            let plain = self.unwrap(name, external_key, &wrapped).await?;
            self.wrap(name, external_key, &plain).await
        };
        let mut versions: Vec<Bytes> =
            stream::iter(key.versions.clone()).map(rewrap).buffered(WRAPS_AT_ONCE).try_collect().await?;
        versions.push(self.wrap(name, external_key, &rand::random()).await?);
        Ok(KeyChange::RotateKey { first: key.versions.first().cloned().unwrap_or_default(), versions })
    }

    /// Returns the named key if new objects in the buckets of `owner` may use it. Creates the default key on first use.
    pub async fn usable_key(&self, owner: UserId, name: &str) -> Result<NamedKeyRecord, KeyFault> {
        let key = match self.enabled_key(name).await {
            Err(KeyFault::Missing(_)) if name == DEFAULT_KEY => {
                let change = self.prepare_creation(name, None, None).await?;
                // The creation is refused if another request was faster, which is fine.
                self.metadata
                    .commit(Change::System(SystemChange::ChangeNamedKey { name: name.into(), change }))
                    .await?;
                self.enabled_key(name).await?
            }
            key => key?,
        };
        if key.user.is_none_or(|user| user == owner) { Ok(key) } else { Err(KeyFault::Missing(key.name)) }
    }

    async fn enabled_key(&self, name: &str) -> Result<NamedKeyRecord, KeyFault> {
        let key_name = name.to_owned();
        match self.metadata.read(Route::System, move |view| named_key::named_key(view, &key_name)).await? {
            Some(key) if key.enabled => Ok(key),
            Some(key) => Err(KeyFault::Disabled(key.name)),
            None => Err(KeyFault::Missing(name.to_owned())),
        }
    }

    async fn seal(&self, owner: UserId, choice: KeyChoice, plain: &KeyBytes) -> Result<SealedKey, KeyFault> {
        let key = self.usable_key(owner, &choice.name).await?;
        let version = key.versions.len().saturating_sub(1) as u32;
        let sealed = self.version(&key, version).await?.seal(&choice.context, plain)?;
        Ok(SealedKey { name: choice.name, version, context: choice.context, sealed })
    }

    async fn unseal(&self, sealed: &SealedKey) -> Result<KeyBytes, KeyFault> {
        let key = self.enabled_key(&sealed.name).await?;
        let opened = self.version(&key, sealed.version).await?.open(&sealed.context, &sealed.sealed);
        // If this fails, the object's key was deleted, and this is a later key of the same name.
        opened.ok().and_then(|plain| plain.try_into().ok()).ok_or(KeyFault::Missing(key.name))
    }

    async fn version(&self, key: &NamedKeyRecord, version: u32) -> Result<SecretBox, KeyFault> {
        let wrapped = key.versions.get(version as usize).ok_or_else(|| KeyFault::Missing(key.name.clone()))?;
        let cell = {
            let mut unwrapped = self.cache.lock();
            let now = Instant::now();
            let is_fresh = |(since, _): &Unwrapped| now < *since + UNWRAPPED_CACHE_TTL;
            if !unwrapped.get(wrapped).is_some_and(is_fresh) {
                unwrapped.retain(|_, known| is_fresh(known));
            }
            unwrapped.entry(wrapped.clone()).or_insert_with(|| (now, Arc::default())).1.clone()
        };
        let name = &key.name;
        let external_key = key.outside.as_deref();
        let service = self.service(name, external_key)?;
        // Waiting requests share a failure too. Otherwise each would wait for the timeouts of all before it.
        let attempt = || async {
            let plain = unwrap(service, external_key.unwrap_or(name), wrapped).await;
            plain.inspect_err(|_| drop(self.cache.lock().remove(wrapped))).map_err(Arc::new)
        };
        match cell.get_or_init(attempt).await {
            Ok(plain) => Ok(SecretBox::new(plain)),
            Err(error) => Err(service_error_to_fault(name, Error::new(error.kind(), error.to_string()))),
        }
    }

    async fn wrap(&self, name: &str, external_key: Option<&str>, plain: &KeyBytes) -> Result<Bytes, KeyFault> {
        let wrapped = self.service(name, external_key)?.wrap(external_key.unwrap_or(name), plain).await;
        wrapped.map_err(|error| service_error_to_fault(name, error))
    }

    async fn unwrap(&self, name: &str, external_key: Option<&str>, wrapped: &[u8]) -> Result<KeyBytes, KeyFault> {
        unwrap(self.service(name, external_key)?, external_key.unwrap_or(name), wrapped)
            .await
            .map_err(|error| service_error_to_fault(name, error))
    }

    fn service(&self, name: &str, external_key: Option<&str>) -> Result<&dyn KeyService, KeyFault> {
        match (external_key, &self.external) {
            (None, _) => Ok(&*self.master),
            (Some(_), Some(service)) => Ok(&**service),
            (Some(_), None) => {
                Err(KeyFault::Refused { name: name.to_owned(), reason: "this machine has no `vault.url`".to_owned() })
            }
        }
    }
}

async fn unwrap(service: &dyn KeyService, name: &str, wrapped: &[u8]) -> Result<KeyBytes> {
    let plain = service.unwrap(name, wrapped).await?;
    plain.try_into().map_err(|_| Error::new(ErrorKind::Corrupt, "a key does not have 256 bits"))
}

fn service_error_to_fault(name: &str, error: Error) -> KeyFault {
    match error.kind() {
        ErrorKind::Conflict => KeyFault::Refused { name: name.to_owned(), reason: error.to_string() },
        _ => KeyFault::Failed(error),
    }
}
