//! Imports the placeholder of a version that an importer could not copy, so that no older version is served in its
//! place (docs/internals/external-bodies.md).

use bytes::Bytes;
use onggi_cluster::metadata::object::external::{ExternalContent, ImportedObject, ImportedVersion};
use onggi_cluster::metadata::object::import::Origin;
use onggi_cluster::metadata::object::lock::ObjectLock;
use onggi_cluster::metadata::object::{ObjectHeaders, StorageClass};
use onggi_cluster::metadata::outcome::Outcome;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_formats::http::origin::PLACEHOLDER_ETAG;

use super::ObjectService;
use crate::error::{Error, Result};
use crate::{ObjectTarget, Principal, fresh};

impl ObjectService {
    /// Imports an empty version whose reads fail with `reason`. An import with the same origin replaces it.
    pub async fn import_placeholder(
        &self,
        principal: &Principal,
        target: ObjectTarget,
        origin: Origin,
        reason: String,
    ) -> Result<()> {
        self.metadata.require_level(OwnerChange::EXTERNAL_BODIES_LEVEL).await?;
        let in_bucket = self.metadata.read_object(principal, &target, |_, _, _| Ok(())).await?;
        let content = ExternalContent {
            bytes: 0,
            locator: Bytes::new(),
            is_encrypted: false,
            is_etag_md5: false,
            left_out: Some(reason),
            upload: fresh::upload_id(),
            parts: Vec::new(),
            sealed: None,
        };
        let object = ImportedObject {
            etag: PLACEHOLDER_ETAG,
            checksum: None,
            headers: ObjectHeaders::default(),
            tags: Vec::new(),
            lock: ObjectLock::NONE,
            storage_class: StorageClass::Standard,
            sealed_key: None,
            content,
        };
        let versions = vec![ImportedVersion { key: target.key.into_string(), origin, object: Some(object) }];
        let change = OwnerChange::ImportVersions { bucket: in_bucket.bucket.id, versions };
        match self.metadata.commit(&principal.credential_check, in_bucket.owner, change).await? {
            Outcome::VersionsImported(results) if !results.is_empty() => {
                results.into_iter().try_for_each(|result| result.map_err(Error::Refused))
            }
            outcome => Err(Error::unexpected(outcome)),
        }
    }
}
