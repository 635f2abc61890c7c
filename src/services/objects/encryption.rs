//! Encryption of objects: with the cluster's key, under a named key, or with a key that the client sends with each
//! request and that is stored nowhere (docs/s3/encryption.md). This module decides which encryption a new object gets
//! and which buckets accept it, and manages the operators' named keys. The cryptography is in the cluster's `data` and
//! `key_ring`, and each API decides who may use a named key.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use onggi_cluster::DataKey;
use onggi_cluster::id::{OwnerKey, UserId};
use onggi_cluster::key_ring::deletion::KeyDeletion;
use onggi_cluster::key_ring::{KeyChoice, KeyRing};
use onggi_cluster::metadata::bucket::{BucketRecord, DefaultKey};
use onggi_cluster::metadata::limits::check_text;
use onggi_cluster::metadata::named_key::{self, KeyChange, NamedKeyRecord, SealedKey};
use onggi_cluster::metadata::object::{CustomerKeyCheck, CustomerKeyRecord, VersionOptions};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::replication;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::upload::UploadRecord;
use onggi_minio_data::{Sealed, Unsealed};
use onggi_observability::access;

use crate::error::{Error, Result};
use crate::fresh;
use crate::metadata_access::MetadataAccess;
use crate::objects::bucket_view;

/// How an object is encrypted, or how a request wants it to be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Encryption {
    /// No encryption. In a request, it means the default of the bucket or the node.
    #[default]
    None,
    Cluster,
    Named(KeyChoice),
    Customer(CustomerKey),
}

impl Encryption {
    /// Returns the encryption of stored data. `is_encrypted` says whether the stored bytes are encrypted. `customer_key` is the
    /// client's verified key, if one is needed.
    pub(crate) fn from_stored(
        is_encrypted: bool,
        sealed: Option<&SealedKey>,
        customer_key: Option<&CustomerKey>,
    ) -> Self {
        match (sealed, customer_key) {
            (Some(sealed), _) => Self::Named(KeyChoice::from_sealed_key(sealed)),
            (None, Some(customer_key)) => Self::Customer(customer_key.clone()),
            (None, None) if is_encrypted => Self::Cluster,
            (None, None) => Self::None,
        }
    }

    /// Returns the encryption of an upload. A customer key is not reported.
    pub fn from_upload(upload: &UploadRecord) -> Self {
        Self::from_stored(upload.is_encrypted, upload.options.sealed_key.as_ref(), None)
    }

    /// Returns the encryption that this request gets in a bucket, after applying the bucket's default.
    pub(crate) fn or_bucket_default(self, bucket: &BucketRecord) -> Self {
        match (self, &bucket.encryption.default_key) {
            (Self::None, DefaultKey::Cluster) => Self::Cluster,
            (Self::None, DefaultKey::Named(id)) => Self::Named(KeyChoice::new(named_key::name_from_key_id(id))),
            (requested, _) => requested,
        }
    }

    pub fn named_key(&self) -> Option<&str> {
        match self {
            Self::Named(choice) => Some(&choice.name),
            Self::None | Self::Cluster | Self::Customer(_) => None,
        }
    }
}

#[derive(Clone, PartialEq, Eq)]
pub struct CustomerKey {
    key: DataKey,
    /// The key as the client has sent it, which opens MinIO's seals.
    sent: Box<[u8; 32]>,
    /// MD5 of the key in Base64, by which the client recognizes it in replies.
    pub md5: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CustomerKeyFault {
    #[error("the object is encrypted with a key of the client, which the request does not contain")]
    Missing,
    #[error("the object is not encrypted with a key of the client")]
    NotNeeded,
    #[error("the object is encrypted with another key")]
    Wrong,
    #[error("the bucket does not allow encryption with customer keys")]
    Blocked,
    #[error("Encryption with customer keys or named keys in the bucket of a drive")]
    InDrive,
    #[error("Encryption with customer keys in a bucket with replication rules")]
    Replicated,
}

impl fmt::Debug for CustomerKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("CustomerKey").field("md5", &self.md5).finish_non_exhaustive()
    }
}

impl CustomerKey {
    pub fn new(key: &[u8; 32]) -> Self {
        Self { key: DataKey::from_customer_key(key), sent: Box::new(*key), md5: STANDARD.encode(Md5::digest(key)) }
    }

    fn new_check(&self) -> CustomerKeyCheck {
        let mut salt = [0; 16];
        fresh::fill(&mut salt);
        self.key.check_with(salt)
    }

    /// Checks that the request contains the key that was sent when the object or upload was created.
    pub fn check(customer_key: Option<&Self>, stored: &CustomerKeyRecord) -> Result<(), CustomerKeyFault> {
        Self::open(customer_key, stored).map(drop)
    }

    /// Like `check`. Returns the opened seal, if the object has one.
    pub(crate) fn open(
        customer_key: Option<&Self>,
        stored: &CustomerKeyRecord,
    ) -> Result<Option<Unsealed>, CustomerKeyFault> {
        let Some(customer_key) = customer_key else {
            return if stored.is_needed() { Err(CustomerKeyFault::Missing) } else { Ok(None) };
        };
        match stored {
            CustomerKeyRecord::None => Err(CustomerKeyFault::NotNeeded),
            CustomerKeyRecord::Check(check) if customer_key.key.matches(check) => Ok(None),
            CustomerKeyRecord::Check(_) => Err(CustomerKeyFault::Wrong),
            CustomerKeyRecord::MinioSeal { seal } => {
                let unsealed = Sealed::from_bytes(seal).and_then(|sealed| sealed.unseal(&customer_key.sent));
                unsealed.map(Some).ok_or(CustomerKeyFault::Wrong)
            }
        }
    }
}

#[derive(Clone)]
pub struct EncryptionService {
    metadata: MetadataAccess,
    pub(super) keys: KeyRing,
}

/// The bucket that gets a new object, and its user.
#[derive(Clone, Copy)]
pub(crate) struct TargetBucket<'a> {
    pub user: UserId,
    pub bucket: &'a BucketRecord,
}

impl EncryptionService {
    pub(crate) fn new(metadata: MetadataAccess, keys: KeyRing) -> Self {
        Self { metadata, keys }
    }

    pub fn key_ring(&self) -> KeyRing {
        self.keys.clone()
    }

    /// Returns the data key for a new object, or `None` if it needs no key of its own, and records the key in
    /// `options`.
    pub(crate) async fn key_for_new_object(
        &self,
        encryption: &Encryption,
        target_bucket: TargetBucket<'_>,
        options: &mut VersionOptions,
    ) -> Result<Option<DataKey>> {
        self.check_bucket_accepts(encryption, target_bucket).await?;
        Ok(match encryption {
            Encryption::None | Encryption::Cluster => None,
            Encryption::Customer(key) => {
                options.customer_key = CustomerKeyRecord::Check(key.new_check());
                Some(key.key.clone())
            }
            Encryption::Named(choice) => {
                let (key, sealed) = Box::pin(self.keys.generate(target_bucket.user, choice.clone())).await?;
                options.sealed_key = Some(sealed);
                Some(key)
            }
        })
    }

    /// Like `key_for_new_object`, for a copy that shares the bytes of a source which is encrypted in the same way.
    pub(crate) async fn key_for_shared_copy(
        &self,
        encryption: &Encryption,
        source: Option<&SealedKey>,
        target_bucket: TargetBucket<'_>,
        options: &mut VersionOptions,
    ) -> Result<()> {
        let (Encryption::Named(choice), Some(source)) = (encryption, source) else {
            return self.key_for_new_object(encryption, target_bucket, options).await.map(drop);
        };
        options.sealed_key = Some(self.keys.reseal(source, target_bucket.user, choice.clone()).await?);
        Ok(())
    }

    /// Returns the data key for stored bytes, or `None` if they have no key of their own. `customer_key` must have been
    /// checked.
    pub(crate) async fn key_for_stored(
        &self,
        sealed: Option<&SealedKey>,
        customer_key: Option<&CustomerKey>,
    ) -> Result<Option<DataKey>> {
        match sealed {
            Some(sealed) => Ok(Some(Box::pin(self.keys.open(sealed)).await?)),
            None => Ok(customer_key.map(|customer_key| customer_key.key.clone())),
        }
    }

    /// Checks that the bucket accepts this encryption. Drives cannot store an object's own key. Buckets with
    /// replication refuse customer keys, because replication reads objects without a request from the client.
    async fn check_bucket_accepts(
        &self,
        encryption: &Encryption,
        TargetBucket { user, bucket }: TargetBucket<'_>,
    ) -> Result<()> {
        if matches!(encryption, Encryption::None | Encryption::Cluster) {
            return Ok(());
        }
        if bucket_view::is_drive(bucket) {
            return Err(CustomerKeyFault::InDrive.into());
        }
        self.metadata.require_level(OwnerChange::VERSION_OPTIONS_LEVEL).await?;
        match encryption {
            Encryption::Customer(_) if bucket.encryption.blocks_customer_keys => Err(CustomerKeyFault::Blocked.into()),
            Encryption::Customer(_) if self.is_replicated(user.key_of(bucket.id), bucket).await? => {
                Err(CustomerKeyFault::Replicated.into())
            }
            _ => Ok(()),
        }
    }

    async fn is_replicated(&self, owner: OwnerKey, bucket: &BucketRecord) -> Result<bool> {
        // Boxed, because this future would enlarge that of every write.
        let rules = Box::pin(self.metadata.read_setting(owner, bucket, replication::query::replication));
        Ok(rules.await?.is_some_and(|rules| !rules.rules.is_empty()))
    }

    /// Fails unless the buckets of this user can use the key now.
    pub async fn require_key(&self, user: UserId, name: &str) -> Result<()> {
        self.metadata.require_level(SystemChange::NAMED_KEYS_LEVEL).await?;
        Ok(self.keys.usable_key(user, name).await.map(drop)?)
    }

    pub async fn keys(&self) -> Result<Vec<NamedKeyRecord>> {
        self.metadata.read_system(named_key::named_keys).await
    }

    pub async fn key(&self, name: &str) -> Result<NamedKeyRecord> {
        let name = name.to_owned();
        let key = self.metadata.read_system(move |view| named_key::named_key(view, &name)).await?;
        key.ok_or(Error::Refused(Refusal::NoSuchNamedKey))
    }

    /// Creates a named key. If `user` is set, only that user's buckets may use it. `external_key` is the key in the external
    /// key service that wraps it.
    pub async fn create_key(&self, name: &str, user: Option<UserId>, external_key: Option<String>) -> Result<()> {
        self.change_key(name, self.keys.prepare_creation(name, user, external_key).await?).await
    }

    pub async fn rotate_key(&self, name: &str) -> Result<()> {
        self.change_key(name, self.keys.prepare_rotation(&self.key(name).await?).await?).await
    }

    pub async fn set_key_enabled(&self, name: &str, is_enabled: bool) -> Result<()> {
        self.change_key(name, KeyChange::EnableKey(is_enabled)).await
    }

    /// Deletes a named key. This is refused while the key is enabled, or while a locked version needs it.
    pub async fn delete_key(&self, name: &str) -> Result<()> {
        self.metadata.require_level(KeyChange::DELETION_LEVEL).await?;
        check_text("ChangeNamedKey.name", name.len())?;
        let _step = access::commit_step();
        match Box::pin(self.keys.delete(name)).await? {
            KeyDeletion::Done => Ok(()),
            KeyDeletion::Refused(refusal) => Err(Error::Refused(refusal)),
            KeyDeletion::Needed(locked) => Err(Error::KeyInUseByLockedVersion(Box::new(locked))),
        }
    }

    async fn change_key(&self, name: &str, change: KeyChange) -> Result<()> {
        self.metadata.commit_system(SystemChange::ChangeNamedKey { name: name.to_owned(), change }).await.map(drop)
    }
}
