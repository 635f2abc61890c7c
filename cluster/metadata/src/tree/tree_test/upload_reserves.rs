//! Tests that the announced size of a multipart upload counts against the quota until its parts have arrived or it is
//! aborted.

use crate::tree::command::{CompleteFile, CreateUpload};
use crate::tree::query;
use crate::tree::tree_test::*;
use crate::upload::PartReference;

const QUOTA: Option<u64> = Some(1_000);
const KEY: &str = "d/f";

fn create(upload: u8, bytes: u64) -> TreeChange {
    let upload = UploadId([upload; 16]);
    let key = KEY.to_owned();
    TreeChange::CreateUpload(CreateUpload { upload, key, headers: ObjectHeaders::default(), bytes })
}

/// The MD5 of a part is its number.
fn put_part(bed: &mut Bed, upload: u8, number: u16, bytes: u64) -> Outcome {
    let content = bed.content(bytes);
    let part = NewPart { number, content: content.clone(), md5: [number as u8; 16], checksum: None };
    let upload = UploadId([upload; 16]);
    let key = KEY.to_owned();
    let outcome = bed.group.commit(OwnerChange::PutPart {
        sealed_key: None,
        bucket: TREE,
        key,
        upload,
        part,
        quota_bytes: QUOTA,
    });
    if refusal(&outcome).is_none() {
        bed.stored(&content);
    }
    bed.check();
    outcome
}

fn complete(upload: u8, bytes: u64) -> TreeChange {
    TreeChange::CompleteUpload(CompleteFile {
        path: path(KEY),
        key: KEY.to_owned(),
        upload: UploadId([upload; 16]),
        mode: WriteMode::Add,
        rename: None,
        parts: vec![PartReference { number: 1, md5: [1; 16], checksum: None }],
        checksum: None,
        checksum_type: None,
        expected_bytes: Some(bytes),
        client_modified_ms: None,
    })
}

fn abort(bed: &mut Bed, upload: u8) -> Outcome {
    let upload = UploadId([upload; 16]);
    let key = KEY.to_owned();
    bed.group.commit(OwnerChange::AbortUpload { bucket: TREE, key, upload })
}

fn reserved(bed: &Bed) -> u64 {
    query::tree(&bed.group.records, owner(), TREE).unwrap().unwrap().reserved_bytes
}

#[test]
fn a_multipart_upload_keeps_its_reservation_until_it_is_a_file() {
    let mut bed = Bed::new();
    for _ in 0..2 {
        let begun = bed.change_within(QUOTA, create(1, 900));
        assert_eq!((begun, reserved(&bed)), (Outcome::UploadCreated { upload: UploadId([1; 16]) }, 900));
    }
    assert_eq!(refusal(&bed.change_within(QUOTA, create(2, 101))), Some(&Refusal::QuotaExceeded));
    bed.check();
    for (bytes, still) in [(500, 400), (300, 600), (900, 0)] {
        assert_eq!((put_part(&mut bed, 1, 1, bytes), reserved(&bed)), (Outcome::Done, still), "{bytes}");
    }
    assert_eq!(refusal(&bed.change_within(QUOTA, complete(1, 901))), Some(&Refusal::SizeMismatch));
    assert!(matches!(bed.change_within(QUOTA, complete(1, 900)), Outcome::ObjectWritten(_)));
    bed.check();
    assert_eq!(
        refusal(&bed.change_within(QUOTA, create(3, 101))),
        Some(&Refusal::QuotaExceeded),
        "the file's bytes count"
    );
    assert_eq!(refusal(&bed.change_within(QUOTA, create(3, 100))), None);
}

#[test]
fn bytes_beyond_the_declared_size_must_fit_beside_other_reservations() {
    let mut bed = Bed::new();
    bed.change_within(QUOTA, create(1, 100));
    bed.change_within(QUOTA, create(2, 600));
    assert_eq!(refusal(&put_part(&mut bed, 1, 1, 401)), Some(&Refusal::QuotaExceeded));
    assert_eq!((put_part(&mut bed, 1, 1, 400), reserved(&bed)), (Outcome::Done, 600));
    assert_eq!(refusal(&put_part(&mut bed, 1, 2, 1)), Some(&Refusal::QuotaExceeded));
    assert_eq!(put_part(&mut bed, 2, 1, 600), Outcome::Done, "the announced bytes are reserved");
}

#[test]
fn an_aborted_upload_releases_its_reservation() {
    let mut bed = Bed::new();
    bed.change_within(QUOTA, create(1, 1_000));
    put_part(&mut bed, 1, 1, 300);
    assert_eq!((abort(&mut bed, 1), reserved(&bed)), (Outcome::Done, 0));
    bed.check();
    assert_eq!(refusal(&bed.change_within(QUOTA, create(2, 1_000))), None);
    // A completion may leave out parts, so the file can be smaller than announced.
    put_part(&mut bed, 2, 1, 300);
    assert!(matches!(bed.change(complete(2, 300)), Outcome::ObjectWritten(_)));
    assert_eq!(reserved(&bed), 0);
    bed.check();
}
