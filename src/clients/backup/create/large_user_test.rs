//! Tests the backup of a user with more blobs than fit into a batch, and with records that take long.

use std::ops::Range;
use std::sync::Arc;

use onggi_admin_wire::message::backup::{PACK_HEAD_BYTES, blob_text};
use onggi_metadata::backup::{ReferencedBlob, StoredRow};
use onggi_metadata::id::{BlobId, BucketId, UploadId, UserId};
use onggi_metadata::key::BucketSpace;
use onggi_metadata::object::Content;
use onggi_metadata::upload::PartRecord;
use onggi_types::format::Record;
use parking_lot::Mutex;

use super::create_test::{KEEP_ONE, Mock, mocked_job, new_folder, pack_frame};
use super::{Options, PROGRESS_PACKS_MIN};
use crate::repository::blob_name;
use crate::{Report, check};

const PACKS_OF_ANA: &str = "/backup/packs?user=1";
const END: [u8; PACK_HEAD_BYTES] = [0; PACK_HEAD_BYTES];

fn layout(number: u8) -> ReferencedBlob {
    let blob = BlobId::new(UserId(1).owner_key(), 1, number.into());
    ReferencedBlob { blob, bytes: 4, plain_bytes: 4, chunk_bytes: 4 }
}

/// Returns a whole response with a pack for each number. It has the blob of that number, and blob 0.
fn packs(numbers: Range<u8>) -> Vec<u8> {
    let part = |pack: u8, number: u8| {
        let content = Content::Blob { blob: layout(number).blob, chunk_bytes: 4, compression: None, written_as: None };
        let record =
            PartRecord { number: number.into(), bytes: 4, md5: [0; 16], modified_ms: 1, content, checksum: None };
        let key = BucketSpace::for_user(UserId(1), BucketId(1)).part(UploadId([pack; 16]), record.number);
        StoredRow { key: key.into(), value: record.to_bytes() }
    };
    numbers.flat_map(|number| pack_frame(number, vec![part(number, 0), part(number, number)])).chain(END).collect()
}

/// Returns the frame of a pack that the caller has.
fn known_pack(name: u8) -> [u8; PACK_HEAD_BYTES] {
    let mut frame = END;
    frame[..32].fill(name);
    frame
}

fn is_read_of(path: &str, number: u8) -> bool {
    path.starts_with(&format!("/backup/blobs/{}", blob_text(layout(number).blob)))
}

#[tokio::test(flavor = "multi_thread")]
async fn all_batches_are_copied_once_and_only_a_lost_blob_is_asked_for_again() {
    let folder = new_folder();
    let report = Report::default();
    let paths = Arc::<Mutex<Vec<String>>>::default();
    let seen = paths.clone();
    let job = mocked_job(&folder, &report, move |method, path, earlier| {
        seen.lock().push(path.to_owned());
        match path {
            // The object of blob 10 is deleted during the first pass, and another one is written.
            PACKS_OF_ANA => match earlier.iter().filter(|earlier| *earlier == path).count() {
                0 => (200, packs(10..40)),
                1 => (200, (11..40).flat_map(known_pack).chain(packs(40..41)).collect()),
                _ => (200, packs(11..41)),
            },
            _ if is_read_of(path, 10) || is_read_of(path, 25) => {
                (404, br#"{"error": {"code": "NotFound", "message": "it is gone"}}"#.to_vec())
            }
            _ if path.starts_with("/backup/blobs/") => (200, b"clay".to_vec()),
            _ => Mock::Healthy.respond(method, path, earlier),
        }
    });
    let name = job.create(Options { full: true, ..KEEP_ONE }).await.unwrap();

    let snapshot = job.repository.snapshot(&name).await.unwrap();
    assert_eq!(snapshot.users[0].lost, [blob_name(&layout(25))].into());
    for number in (11..41).chain([0]) {
        let reads = paths.lock().iter().filter(|path| is_read_of(path, number)).count();
        assert_eq!(reads, if number == 25 { 2 } else { 1 }, "blob {number}");
    }
    // The next backup gets all packs again, because a blob is lost, and finds one of their files damaged.
    std::fs::write(folder.join("records/0b").join("0b".repeat(32)), b"damaged").unwrap();
    job.create(KEEP_ONE).await.unwrap();
    let checked = Report::default();
    check(&job.repository, &snapshot, &checked).await.unwrap();
    let problems = checked.counts.into_inner().problems;
    assert!(problems.len() == 1 && problems[0].contains("lost before"), "{problems:?}");
    std::fs::remove_dir_all(&folder).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_gets_further_each_time_is_continued_and_keeps_its_lease() {
    let folder = new_folder();
    let report = Report::default();
    let job = mocked_job(&folder, &report, |method, path, earlier| {
        if path != PACKS_OF_ANA {
            return Mock::Healthy.respond(method, path, earlier);
        }
        let attempts = earlier.iter().filter(|earlier| *earlier == path).count();
        if attempts == 4 {
            let has_lease = earlier.iter().any(|path| path == "/backup/lease?user=1");
            return (if has_lease { 200 } else { 500 }, END.to_vec());
        }
        // This response lacks its end.
        (200, known_pack(1).repeat(2 * PROGRESS_PACKS_MIN * (attempts + 1)))
    });
    let name = job.create(KEEP_ONE).await.unwrap();
    assert_eq!(job.repository.snapshot(&name).await.unwrap().users[0].failure, None);
    std::fs::remove_dir_all(&folder).unwrap();
}
