//! Describes a version in MinIO's files as the store imports it: its ETag, headers, tags, lock, parts and checksums.
//!
//! Invariant: every version gets a description, however odd it is, so that no older version takes its place.

use std::collections::BTreeSet;

use bytes::Bytes;
use onggi_cluster::key_ring::KeyChoice;
use onggi_cluster::metadata::object::lock::{ObjectLock, Retention, RetentionMode};
use onggi_cluster::metadata::object::{ETag, ObjectHeaders, StorageClass};
use onggi_formats::http::etag;
use onggi_formats::http::timestamp::parse_iso_8601;
use onggi_minio_data::{Encryption, Object, State, Version};
use onggi_s3::dialect::headers::to_stored;
use onggi_services::external::{ExternalPart, ImportEncryption, NewObject};
use onggi_services::objects::sealed::{part_checksum, whole_checksum};
use ring::digest::{SHA256, digest};

use crate::takeover::locator::Locator;

/// The ETag that MinIO gives a plain file that it has not written.
const NO_ETAG: ETag = ETag { md5: [0; 16], parts: Some(1) };
/// Headers that MinIO stores but never returns, because they tell about the plain text of an encrypted object.
const HIDDEN_HEADERS: [&str; 2] =
    ["x-amz-meta-x-amz-unencrypted-content-length", "x-amz-meta-x-amz-unencrypted-content-md5"];

/// What the versions of one bucket have in common.
pub struct Describer {
    pub bucket: String,
    pub has_locks: bool,
    /// The named keys that the store has.
    pub named_keys: BTreeSet<String>,
}

impl Describer {
    /// Returns `None` for a delete marker. `notes` receives what differs from MinIO.
    pub fn describe(&self, key: &str, version: &Version, notes: &mut Vec<&'static str>) -> Option<NewObject> {
        if version.is_marker() {
            return None;
        }
        let left_out = match &version.state {
            State::Object(_) | State::Marker => None,
            State::Unreadable(reason) | State::Leftover(reason) => Some(reason.clone()),
        };
        let locator = Locator::new(&self.bucket, key, version).encode().into();
        let Some(object) = version.listed() else {
            return Some(NewObject { bytes: version.bytes, ..placeholder(left_out.unwrap_or_default()) });
        };
        // A sealed version is taken over without being decrypted, so only its stored bytes must be readable.
        let left_out = if object.sealed.is_some() { object.stored_fault().map(str::to_owned) } else { left_out };
        let parsed_etag = etag::parse(&object.etag);
        let parts = parsed_etag.map(|etag| parts(object, etag)).unwrap_or_default();
        let storage_class = match (&object.tiered, text(object, "x-amz-storage-class").as_deref()) {
            (Some(tiered), _) => StorageClass::parse(&tiered.tier).unwrap_or(StorageClass::Standard),
            (None, Some("REDUCED_REDUNDANCY")) => StorageClass::ReducedRedundancy,
            _ => StorageClass::Standard,
        };
        Some(NewObject {
            bytes: version.bytes,
            etag: parsed_etag.unwrap_or_else(|| substitute_etag(&object.etag, notes)),
            // MinIO stores the ETag that a replica brings, and serves a changed plain file with its old one. So an ETag
            // that differs must not leave the body out. It only makes the copy unverified.
            is_etag_md5: false,
            checksum: object.checksum.as_ref().map(whole_checksum),
            headers: headers(object),
            tags: onggi_import::tags_in_header(&text(object, "x-amz-tagging").unwrap_or_default()),
            lock: if self.has_locks { lock(object, notes) } else { ObjectLock::NONE },
            storage_class,
            encryption: self.encryption(object),
            locator,
            parts,
            left_out,
        })
    }

    fn encryption(&self, object: &Object) -> ImportEncryption {
        if let Some(sealed) = &object.sealed {
            return ImportEncryption::Sealed(Box::new(sealed.clone()));
        }
        let name = match &object.encryption {
            None => return ImportEncryption::None,
            Some(Encryption::S3) => return ImportEncryption::Cluster,
            Some(Encryption::Kms(name)) => name.trim_start_matches("arn:aws:kms:"),
        };
        // A version whose key is missing is left out, so nothing is stored under another key than its own.
        if self.named_keys.contains(name) {
            ImportEncryption::Named(KeyChoice::new(name))
        } else {
            ImportEncryption::Cluster
        }
    }
}

/// Returns a left-out object of which nothing else is known. The copier never tries it.
pub fn placeholder(reason: String) -> NewObject {
    NewObject {
        bytes: 0,
        etag: NO_ETAG,
        is_etag_md5: false,
        checksum: None,
        headers: ObjectHeaders::default(),
        tags: Vec::new(),
        lock: ObjectLock::NONE,
        storage_class: StorageClass::Standard,
        encryption: ImportEncryption::None,
        locator: Bytes::new(),
        parts: Vec::new(),
        left_out: Some(reason),
    }
}

fn substitute_etag(stored: &str, notes: &mut Vec<&'static str>) -> ETag {
    if stored.is_empty() {
        return NO_ETAG;
    }
    notes.push("its ETag is not hexadecimal, and changes");
    let md5 = digest(&SHA256, stored.as_bytes()).as_ref().first_chunk::<16>().copied().unwrap_or_default();
    // The suffix tells clients that the ETag is not the MD5 of the bytes.
    ETag { md5, ..NO_ETAG }
}

/// Returns the parts of a multipart object, or nothing if they do not match its ETag.
fn parts(object: &Object, etag: ETag) -> Vec<ExternalPart> {
    if etag.parts.map(|count| count as usize) != Some(object.parts().len()) {
        return Vec::new();
    }
    let mut parts: Vec<ExternalPart> = Vec::new();
    for (index, (number, range)) in object.part_numbers().zip(object.parts()).enumerate() {
        let previous = parts.last().map_or(0, |part| part.number);
        let Some(number) = u16::try_from(number).ok().filter(|number| *number > previous) else { return Vec::new() };
        let checksum = object.checksum.as_ref().and_then(|stored| part_checksum(stored, index));
        parts.push(ExternalPart { number, bytes: range.end - range.start, checksum });
    }
    parts
}

fn headers(object: &Object) -> ObjectHeaders {
    let fields = object.headers.iter().map(|(name, value)| (name.as_str(), value.as_slice()));
    to_stored(fields.filter(|(name, _)| !HIDDEN_HEADERS.contains(name)))
}

fn lock(object: &Object, notes: &mut Vec<&'static str>) -> ObjectLock {
    let legal_hold = text(object, "x-amz-object-lock-legal-hold").map(|hold| hold.eq_ignore_ascii_case("ON"));
    // MinIO clears a retention by emptying its mode.
    let Some(mode) = text(object, "x-amz-object-lock-mode") else { return ObjectLock { retention: None, legal_hold } };
    let mode = match mode.to_ascii_uppercase().as_str() {
        "GOVERNANCE" => Some(RetentionMode::Governance),
        "COMPLIANCE" => Some(RetentionMode::Compliance),
        _ => None,
    };
    let until_s = text(object, "x-amz-object-lock-retain-until-date").and_then(|until| parse_iso_8601(&until));
    let Some((mode, until_s)) = mode.zip(until_s) else {
        notes.push("its retention cannot be read, so it gets a legal hold");
        return ObjectLock { retention: None, legal_hold: Some(true) };
    };
    ObjectLock { retention: Some(Retention { mode, until_s }), legal_hold }
}

/// Returns a header, unless it is empty.
fn text(object: &Object, name: &str) -> Option<String> {
    object.headers.get(name).filter(|value| !value.is_empty()).map(|value| String::from_utf8_lossy(value).into_owned())
}
