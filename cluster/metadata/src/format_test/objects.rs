//! Samples of fields and changes that objects, uploads and buckets got after the first release.

use expect_test::expect;
use onggi_types::format::{Level, Record};

use super::{OWNER, REQUEST, Sample, UPLOAD, checksum, etag, headers, pairs, samples_of, upload, version_id};
use crate::command::{Change, Command};
use crate::id::{BucketId, UserId};
use crate::object::command::WriteCondition;
use crate::object::lock::ObjectLock;
use crate::object::{ChecksumAlgorithm, ChecksumType, RenameRecord, VersionOptions};
use crate::outcome::{ObjectWritten, Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::upload::UploadRecord;

pub(super) fn samples() -> Vec<Sample> {
    let bucket = BucketId(3);
    let key = || "a/ключ".to_owned();
    let written = ObjectWritten {
        version: version_id(),
        is_null: false,
        versioned: true,
        etag: etag(),
        modified_ms: 1_790_000_000_000,
        checksum: Some(checksum()),
        bytes: 300,
    };
    let rename = RenameRecord { renamed_ms: 1_790_000_000_000, asked: [0xCC; 16], written, source: None };
    let changes = [
        OwnerChange::RenameObject {
            token: Some("token".to_owned()),
            bucket,
            source: key(),
            target: "b".to_owned(),
            source_condition: WriteCondition::MustExist,
            target_condition: WriteCondition::None,
            random: 1,
        },
        OwnerChange::ChangeBucketTags { bucket, set: pairs(), remove: vec!["old".to_owned()] },
        OwnerChange::CreateUpload {
            options: VersionOptions::default(),
            is_encrypted: false,
            initiator: Some(UserId(2)),
            bucket,
            upload: UPLOAD,
            key: key(),
            headers: headers(),
            tags: pairs(),
            checksum: Some((ChecksumAlgorithm::Crc32c, ChecksumType::FullObject)),
            lock: ObjectLock::NONE,
        },
    ];
    let command = |change| {
        let change = Change::Owner { owner: OWNER, change };
        Command::new(REQUEST, 1_790_000_000_000, change)
    };
    let refusals = [Refusal::TokenReused, Refusal::TooManyTags { limit: 50 }].map(Outcome::Refused);
    samples_of(vec![Sample::from_record("rename", &rename)], refusals.to_vec(), changes.map(command).to_vec())
}

#[test]
fn an_upload_records_its_initiator_from_level_2_on() {
    let begun = UploadRecord { initiator: Some(UserId(2)), ..upload() };
    let bytes = begun.to_bytes_at(Level(2));
    assert_eq!(UploadRecord::from_bytes(&bytes).unwrap(), begun);
    assert_eq!(UploadRecord::from_bytes(&begun.to_bytes()).unwrap(), upload());
    let end: String = bytes[bytes.len() - 5..].iter().map(|byte| format!("{byte:02x}")).collect();
    expect!["0000000000"].assert_eq(&end);
}
