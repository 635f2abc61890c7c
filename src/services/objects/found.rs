//! A resolved version of a key (`FoundObject`).

use std::ops::Range;
use std::sync::Arc;

use onggi_cluster::id::{OwnerKey, VersionId};
use onggi_cluster::metadata::acl::Acl;
use onggi_cluster::metadata::bucket::BucketRecord;
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::named_key::SealedKey;
use onggi_cluster::metadata::object::alias::{self, VersionAlias};
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::lock::ObjectLock;
use onggi_cluster::metadata::object::{Content, CustomerKeyRecord, ObjectRecord, StorageClass};
use onggi_cluster::metadata::replication::ReplicationState;
use onggi_cluster::metadata::transition::RestoreStatus;
use onggi_cluster::metadata::upload::ManifestRecord;
use onggi_minio_data::Unsealed;

use crate::access::principal::Principal;
use crate::buckets::lifecycle::Expiry;
use crate::name::ObjectKey;
use crate::objects::content_reader::StoredContent;
use crate::objects::encryption::{CustomerKey, CustomerKeyFault, Encryption};
use crate::objects::sealed;

/// The most attempts to resolve an object that is replaced, or moved to another key range, between being found and
/// being opened or copied (`Error::Vanished`). After that, the caller is asked to try again. Each failed attempt means
/// that another write or a move succeeded.
pub const RESOLVE_ATTEMPTS_MAX: usize = 8;

/// An object that a principal may read.
#[derive(Clone, Debug)]
pub struct FoundObject {
    pub(crate) owner: OwnerKey,
    /// The record of the key range that held the object. `BucketRecord::home_id` identifies the bucket.
    pub bucket: BucketRecord,
    pub key: ObjectKey,
    pub version: VersionId,
    pub is_null: bool,
    pub alias: Option<VersionAlias>,
    pub is_latest: bool,
    pub modified_ms: u64,
    pub replication: ReplicationState,
    pub lock: ObjectLock,
    /// `None` means that the object is private and belongs to the bucket's owner.
    pub acl: Option<Acl>,
    /// Only set if the latest version was requested.
    pub expiry: Option<Expiry>,
    /// Whether the stored bytes are encrypted, with whichever key.
    pub(crate) is_encrypted: bool,
    pub(crate) sealed_key: Option<SealedKey>,
    pub customer_key_check: CustomerKeyRecord,
    /// The client's key, once `unlock` has verified it.
    pub(crate) customer_key: Option<CustomerKey>,
    /// The seal of an object that MinIO has encrypted, once `unlock` has opened it.
    pub(crate) unsealed: Option<Arc<Unsealed>>,
    pub storage_class: StorageClass,
    pub restore: Option<RestoreStatus>,
    pub object: ObjectRecord,
    /// Only set for content in parts.
    pub(crate) manifest: Option<ManifestRecord>,
    /// See `StoredContent::fallback`.
    pub(crate) fallback: Option<Box<Content>>,
}

impl FoundObject {
    /// Returns the id that clients see.
    pub fn id_text(&self) -> String {
        alias::id_text(self.version, self.is_null, self.alias)
    }

    /// Returns a selector that finds this very version again.
    pub fn selector(&self) -> VersionSelector {
        self.alias.map_or(VersionSelector::Id(self.version), VersionSelector::Alias)
    }

    pub(crate) fn home(&self) -> BucketSpace {
        BucketSpace::new(self.owner, self.bucket.id).sibling(self.bucket.home_id())
    }

    /// Returns whether the object is in a bucket of this user.
    pub fn is_owned_by(&self, principal: &Principal) -> bool {
        self.owner == principal.user.key_of(self.bucket.id)
    }

    /// Verifies the client's encryption key. This is required before the bytes are read, and before anything about them
    /// is revealed.
    pub fn unlock(&mut self, customer_key: Option<CustomerKey>) -> Result<(), CustomerKeyFault> {
        // A placeholder does not know whether its version needs a key. A read must get its reason in either case.
        if !self.customer_key_check.is_needed() && self.object.content.left_out().is_some() {
            return Ok(());
        }
        if let Some(unsealed) = CustomerKey::open(customer_key.as_ref(), &self.customer_key_check)? {
            if let Some(stored) = unsealed.checksum() {
                self.object.checksum = Some(sealed::whole_checksum(&stored));
            }
            self.unsealed = Some(Arc::new(unsealed));
        }
        self.customer_key = customer_key;
        Ok(())
    }

    /// Returns the object's encryption. Call `unlock` first.
    pub fn encryption(&self) -> Encryption {
        Encryption::from_stored(self.is_encrypted, self.sealed_key.as_ref(), self.customer_key.as_ref())
    }

    pub(crate) fn stored(&self) -> StoredContent {
        StoredContent {
            owner: self.owner,
            content: self.object.content.clone(),
            bytes: self.object.bytes,
            manifest: self.manifest.clone(),
            fallback: self.fallback.clone(),
        }
    }

    /// Returns the parts of a completed multipart upload. A replica of a single PUT may be stored in pieces, but these
    /// are not parts.
    fn uploaded_parts(&self) -> Option<&ManifestRecord> {
        let etag = &self.object.etag;
        let count = etag.parts? as usize;
        // The opaque ETag of a single PUT counts one part, however many pieces its replica has.
        self.manifest.as_ref().filter(|manifest| !etag.is_opaque() || manifest.parts.len() == count)
    }

    /// Returns the number of uploaded parts, or `None` for a single PUT.
    pub fn part_count(&self) -> Option<usize> {
        self.uploaded_parts().map(|manifest| manifest.parts.len())
    }

    /// Returns the range of the `number`th part, counted from 1 without gaps. An object of a single PUT is its own part
    /// 1.
    pub fn part_range(&self, number: u16) -> Option<Range<u64>> {
        let index = usize::from(number).checked_sub(1)?;
        match self.uploaded_parts() {
            Some(manifest) => range_of_part(manifest, index),
            None => (index == 0).then_some(0..self.object.bytes),
        }
    }

    /// Returns the part number under which the `number`th part was uploaded.
    pub fn uploaded_number(&self, number: u16) -> Option<u16> {
        let index = usize::from(number).checked_sub(1)?;
        self.uploaded_parts()?.parts.get(index).map(|&(number, _)| number)
    }
}

/// Returns the range of the whole object that the `index`th part of the manifest has.
pub(crate) fn range_of_part(manifest: &ManifestRecord, index: usize) -> Option<Range<u64>> {
    let &(_, bytes) = manifest.parts.get(index)?;
    let start = manifest.parts.iter().take(index).map(|&(_, bytes)| bytes).sum();
    Some(start..start + bytes)
}

#[cfg(test)]
mod tests {
    use onggi_cluster::id::{BucketId, UploadId, UserId, VersionId};
    use onggi_cluster::metadata::bucket::{BucketRecord, Versioning};
    use onggi_cluster::metadata::object::lock::ObjectLock;
    use onggi_cluster::metadata::object::{
        Content, CustomerKeyRecord, ETag, ObjectHeaders, ObjectRecord, Pairs, StorageClass,
    };
    use onggi_cluster::metadata::replication::ReplicationState;
    use onggi_cluster::metadata::upload::ManifestRecord;

    use crate::name::ObjectKey;
    use crate::objects::found::{FoundObject, range_of_part};

    /// Returns an object that is stored in two pieces of 10 and 5 bytes.
    fn found(etag_parts: Option<u32>) -> FoundObject {
        let bucket =
            BucketRecord { versioning: Versioning::Enabled, ..BucketRecord::new(BucketId(1), "b".to_owned(), 0) };
        let object = ObjectRecord {
            bytes: 15,
            etag: ETag { md5: [0; 16], parts: etag_parts },
            content: Content::Parts { bucket: BucketId(1), upload: UploadId([0; 16]) },
            checksum: None,
            headers: ObjectHeaders::default(),
            tags: Pairs::new(),
        };
        FoundObject {
            owner: UserId(1).owner_key(),
            bucket,
            key: ObjectKey::parse("k").unwrap(),
            version: VersionId::new(1, 1),
            is_null: false,
            alias: None,
            is_latest: true,
            modified_ms: 0,
            replication: ReplicationState::None,
            lock: ObjectLock::NONE,
            acl: None,
            expiry: None,
            is_encrypted: false,
            sealed_key: None,
            customer_key_check: CustomerKeyRecord::None,
            customer_key: None,
            unsealed: None,
            storage_class: StorageClass::Standard,
            restore: None,
            object,
            manifest: Some(ManifestRecord { parts: vec![(1, 10), (4, 5)] }),
            fallback: None,
        }
    }

    #[test]
    fn parts_of_a_multipart_upload_are_visible() {
        let upload = found(Some(2));
        assert_eq!(upload.part_count(), Some(2));
        assert_eq!([1, 2, 3].map(|part| upload.part_range(part)), [Some(0..10), Some(10..15), None]);
        assert_eq!([1, 2, 3].map(|part| upload.uploaded_number(part)), [Some(1), Some(4), None]);
    }

    #[test]
    fn pieces_of_a_single_put_are_not_visible_as_parts() {
        let replica = found(None);
        assert_eq!(replica.part_count(), None);
        assert_eq!([1, 2].map(|part| replica.part_range(part)), [Some(0..15), None]);
        assert_eq!(replica.uploaded_number(1), None);
    }

    #[test]
    fn a_part_knows_its_offset_in_the_object() {
        let manifest = ManifestRecord { parts: vec![(1, 10), (4, 5)] };
        assert_eq!(range_of_part(&manifest, 0), Some(0..10));
        assert_eq!(range_of_part(&manifest, 1), Some(10..15));
        assert_eq!(range_of_part(&manifest, 2), None);
    }
}
