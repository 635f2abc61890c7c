//! Imports versions with external bodies. It gives them their keys, and divides them into commands.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use onggi_cluster::key_ring::KeyChoice;
use onggi_cluster::metadata::field::{Encoder, Field, Level};
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::limits::check_texts;
use onggi_cluster::metadata::named_key::SealedKey;
use onggi_cluster::metadata::object::external::{
    ExternalContent, ExternalPart, ImportedObject, ImportedVersion, SealedContent,
};
use onggi_cluster::metadata::object::import::Origin;
use onggi_cluster::metadata::object::lock::ObjectLock;
use onggi_cluster::metadata::object::{Checksum, ETag, ObjectHeaders, Pairs, StorageClass};
use onggi_cluster::metadata::outcome::{Outcome, Refusal};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_minio_data::Sealed;

use crate::error::{Error, ErrorKind, Result};
use crate::external::ExternalService;
use crate::external::copy::shortened;
use crate::{CredentialCheck, fresh};

/// The most versions of one command. They change about 2,000 rows.
const COMMAND_VERSIONS_MAX: usize = 500;
/// A command takes no further version once it has this size.
const COMMAND_BYTES_MAX: usize = 256 << 10;
/// A larger seal loses the indexes of its compressed parts, because every read of the record decodes it.
const INDEXED_SEAL_BYTES_MAX: usize = 256 << 10;
/// The most versions that wait for their key or for their body at once.
const PREPARATIONS_MAX: usize = 16;

#[derive(Clone, Debug)]
pub struct NewVersion {
    pub key: String,
    /// The clock of `Origin::version` must not be more than an hour ahead. The date may be any.
    pub origin: Origin,
    /// `None` for a delete marker.
    pub object: Option<NewObject>,
}

#[derive(Clone, Debug)]
pub struct NewObject {
    pub bytes: u64,
    pub etag: ETag,
    /// Whether the ETag is the MD5 of the bytes, or that of the MD5s of the parts. Only then is it compared.
    pub is_etag_md5: bool,
    pub checksum: Option<Checksum>,
    pub headers: ObjectHeaders,
    pub tags: Pairs,
    pub lock: ObjectLock,
    pub storage_class: StorageClass,
    pub encryption: ImportEncryption,
    /// Names the whole version for the source. A body that is left out and has no locator is never tried again.
    pub locator: Bytes,
    /// Empty unless the version is a multipart object.
    pub parts: Vec<ExternalPart>,
    /// Why the body cannot be read, if that is known already.
    pub left_out: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ImportEncryption {
    /// The bucket's default does not apply, but a node that encrypts everything encrypts this version, too.
    #[default]
    None,
    Cluster,
    Named(KeyChoice),
    /// MinIO has encrypted the version with a key of the client. The source returns its stored bytes.
    Sealed(Box<Sealed>),
}

#[derive(Debug)]
pub enum ImportResult {
    Imported,
    /// The version, or a later null version, exists already.
    Exists,
    /// This version cannot be imported as it is.
    Refused(Error),
}

impl ExternalService {
    /// Imports versions in any order, and returns a result for each. No quota stops it. After an error, some versions
    /// may have been imported, and the call can be repeated.
    pub async fn import(&self, bucket: BucketSpace, versions: Vec<NewVersion>) -> Result<Vec<ImportResult>> {
        self.metadata.require_level(OwnerChange::EXTERNAL_BODIES_LEVEL).await?;
        let preparations: Vec<_> = versions.into_iter().map(|version| self.prepare(bucket, version).boxed()).collect();
        let prepared: Vec<Result<ImportedVersion>> =
            stream::iter(preparations).buffered(PREPARATIONS_MAX).collect().await;
        let mut results = Vec::with_capacity(prepared.len());
        let mut waiting = VecDeque::new();
        for (index, version) in prepared.into_iter().enumerate() {
            results.push(match version {
                Ok(version) => {
                    waiting.push_back((index, version));
                    ImportResult::Imported
                }
                Err(error) if matches!(error.kind(), ErrorKind::Invalid | ErrorKind::Conflict) => {
                    ImportResult::Refused(error)
                }
                Err(error) => return Err(error),
            });
        }
        while !waiting.is_empty() {
            let decided = self.commit_batch(bucket, next_batch(&waiting)).await?;
            for ((index, _), result) in waiting.drain(..decided.len()).zip(decided) {
                match result {
                    Ok(()) => {}
                    Err(Refusal::PreconditionFailed) => results[index] = ImportResult::Exists,
                    Err(refusal) => results[index] = ImportResult::Refused(Error::Refused(refusal)),
                }
            }
        }
        Ok(results)
    }

    pub(crate) async fn prepare(&self, bucket: BucketSpace, version: NewVersion) -> Result<ImportedVersion> {
        let NewVersion { key, origin, object } = version;
        if key.is_empty() {
            return Err(Error::KeyEmpty);
        }
        let object = match object {
            Some(object) => Some(self.prepare_object(bucket, object).await?),
            None => None,
        };
        let imported = ImportedVersion { key, origin, object };
        check_texts(&imported, self.metadata.dialect())?;
        Ok(imported)
    }

    async fn prepare_object(&self, bucket: BucketSpace, mut object: NewObject) -> Result<ImportedObject> {
        let sealed = match &object.encryption {
            ImportEncryption::Sealed(sealed) => Some(sealed_content(Sealed::clone(sealed), !object.parts.is_empty())),
            ImportEncryption::None | ImportEncryption::Cluster | ImportEncryption::Named(_) => None,
        };
        let is_encrypted =
            sealed.is_none() && (object.encryption != ImportEncryption::None || self.data.encrypts_all());
        let sealed_key = match std::mem::take(&mut object.encryption) {
            ImportEncryption::Named(choice) => {
                let (_, sealed) = self.keys.generate(bucket.bucket.user(bucket.owner), choice).await?;
                Some(sealed)
            }
            ImportEncryption::None | ImportEncryption::Cluster | ImportEncryption::Sealed(_) => None,
        };
        let content = ExternalContent {
            bytes: object.bytes,
            locator: object.locator,
            is_encrypted,
            is_etag_md5: object.is_etag_md5,
            left_out: object.left_out.map(shortened),
            upload: fresh::upload_id(),
            parts: object.parts,
            sealed,
        };
        let NewObject { etag, checksum, headers, tags, lock, storage_class, .. } = object;
        Ok(ImportedObject { etag, checksum, headers, tags, lock, storage_class, sealed_key, content })
    }

    /// Returns the results of the first versions, of which there is at least one.
    async fn commit_batch(
        &self,
        bucket: BucketSpace,
        versions: Vec<ImportedVersion>,
    ) -> Result<Vec<Result<(), Refusal>>> {
        // As in `KeyRing::commit_under`, the named keys are claimed twice, so that none is deleted under a lock.
        let sealed_keys: BTreeMap<String, SealedKey> = versions
            .iter()
            .filter_map(|version| version.object.as_ref()?.sealed_key.clone())
            .map(|sealed| (sealed.name.clone(), sealed))
            .collect();
        let sealed_keys: Vec<SealedKey> = sealed_keys.into_values().collect();
        self.claim_all(&sealed_keys).await?;
        let change = OwnerChange::ImportVersions { bucket: bucket.bucket, versions };
        let outcome = self.metadata.commit(&CredentialCheck::none(), bucket.owner, change).await?;
        self.claim_all(&sealed_keys).await?;
        match outcome {
            Outcome::VersionsImported(results) if !results.is_empty() => Ok(results),
            outcome => Err(Error::unexpected(outcome)),
        }
    }

    async fn claim_all(&self, sealed_keys: &[SealedKey]) -> Result<()> {
        for sealed in sealed_keys {
            self.keys.claim(sealed).await?;
        }
        Ok(())
    }
}

fn sealed_content(mut sealed: Sealed, has_parts: bool) -> SealedContent {
    let sizes = sealed.parts.iter().map(|part| part.stored_bytes);
    let stored_bytes = if has_parts { sizes.collect() } else { vec![sizes.fold(0, u64::saturating_add)] };
    let mut seal = sealed.to_bytes();
    if seal.len() > INDEXED_SEAL_BYTES_MAX {
        sealed.parts.iter_mut().for_each(|part| part.index.clear());
        seal = sealed.to_bytes();
    }
    SealedContent { seal: seal.into(), stored_bytes }
}

/// Returns the first versions that fit into one command.
fn next_batch(waiting: &VecDeque<(usize, ImportedVersion)>) -> Vec<ImportedVersion> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    for (_, version) in waiting.iter().take(COMMAND_VERSIONS_MAX) {
        let mut encoder = Encoder::at(Level::NEWEST);
        version.write(&mut encoder);
        bytes += encoder.finish().len();
        batch.push(version.clone());
        if bytes >= COMMAND_BYTES_MAX {
            break;
        }
    }
    batch
}
