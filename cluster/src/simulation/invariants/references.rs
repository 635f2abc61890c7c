//! In the end, each reference count is exactly the number of records and loans that reference the bytes, and no inline
//! payload, manifest or part is leaked. `referenced_bytes` checks the chunks.

use std::collections::{BTreeMap, BTreeSet};

use onggi_types::format::Record;

use super::stored_records::StoredRecords;
use crate::id::{BlobId, OwnerKey};
use crate::metadata::contents::ReferencingRecord;
use crate::metadata::key::{BucketKey, Key, OwnerSpace, OwnerTableKey, Referent};
use crate::metadata::object::{Content, ReferenceRecord};

type Counts = BTreeMap<(OwnerKey, Referent), u64>;

pub fn check(stored: &StoredRecords) {
    let (mut expected, inline) = count_records(stored);
    assert_eq!(stored.inline_payloads, inline, "the stored inline payloads are not the referenced ones");
    let own = expected.clone();
    let mut counted = Counts::new();
    for (key, value) in stored.parsed() {
        let Key::Owner(owner, OwnerTableKey::Reference(referent)) = key else { continue };
        let ReferenceRecord { count, lender, lent } = ReferenceRecord::from_bytes(value).expect("decodes");
        counted.insert((owner, referent), count);
        assert_eq!(count - lent, own.get(&(owner, referent)).copied().unwrap_or(0), "the loans of {referent:?}");
        let is_borrowed = matches!(referent, Referent::Blob(blob) if blob.owner() != owner);
        assert_eq!(lender.is_some(), is_borrowed, "{owner:?} has {referent:?} from {lender:?}");
        if let Some(lender) = lender {
            *expected.entry((lender, referent)).or_default() += 1;
        }
    }
    // Inline payloads are counted only from their second reference on.
    expected.retain(|(_, referent), count| {
        *count > 1 || !matches!(referent, Referent::Blob(blob) if inline.contains(blob))
    });
    for reference in expected.keys().chain(counted.keys()) {
        assert_eq!(counted.get(reference), expected.get(reference), "the count of {reference:?} is wrong");
        // Loans that form a circle would have exact counts, but the sweep would free their blob.
        if let (_, Referent::Blob(blob)) = *reference {
            assert!(
                counted.contains_key(&(blob.owner(), Referent::Blob(blob))),
                "the key of {blob:?} has no reference"
            );
        }
    }
    check_parts(stored, &counted);
}

/// Returns how many records under each key reference each blob and manifest, and which of the blobs are inline.
fn count_records(stored: &StoredRecords) -> (Counts, BTreeSet<BlobId>) {
    let mut counts = Counts::new();
    let mut inline = BTreeSet::new();
    for (key, value) in stored.view.iter() {
        let Some(mut record) = ReferencingRecord::read(key, value).expect("decodes") else { continue };
        let owner = OwnerSpace::owner_of(key).expect("has an owner");
        for (content, _) in record.contents() {
            let referent = match *content {
                Content::Inline { blob, .. } => {
                    assert_eq!(blob.owner(), owner, "an inline payload has not moved with its record");
                    inline.insert(blob);
                    Referent::Blob(blob)
                }
                Content::Blob { blob, .. } => Referent::Blob(blob),
                Content::Parts { upload, .. } => Referent::Upload(upload),
                Content::Empty | Content::External { .. } => continue,
            };
            *counts.entry((owner, referent)).or_default() += 1;
        }
    }
    (counts, inline)
}

/// Checks that each manifest is referenced, and that each part belongs to a manifest or to an upload in progress.
fn check_parts(stored: &StoredRecords, counted: &Counts) {
    let mut uploads = BTreeSet::new();
    let mut parts = BTreeSet::new();
    for (key, _) in stored.parsed() {
        match key {
            Key::Bucket(space, BucketKey::Manifest { upload }) => {
                assert!(counted.contains_key(&(space.owner, Referent::Upload(upload))), "{key:?} is leaked");
                uploads.insert((space, upload));
            }
            Key::Bucket(space, BucketKey::Upload { upload, .. }) => {
                uploads.insert((space, upload));
            }
            Key::Bucket(space, BucketKey::Part { upload, .. }) => {
                parts.insert((space, upload));
            }
            _ => {}
        }
    }
    assert_eq!(parts.difference(&uploads).next(), None, "a part is leaked");
}
