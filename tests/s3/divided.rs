//! Test support for `ONGGI_TEST_KEY_RANGES=1`: divides each new bucket into key ranges before its creator gets the reply.

use std::fs::OpenOptions;
use std::io::Write;
use std::time::{Duration, Instant};

use http::header::LOCATION;
use onggi_cluster::metadata::key::{self, Key, OwnerTableKey};
use onggi_services::{BucketName, CredentialCheck, ObjectKey, Services};
use onggi_storage_engine::rocks::{Direction, KeyRange};

use crate::support::Server;

/// They lie between the names that tests use together, such as `from` and `to`. The favourite name, `k`, is not in the
/// bucket's home.
const BOUNDARIES: [&str; 5] = ["b", "d", "l", "open/b", "s"];
const SPLIT_WAIT_MAX: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(10);

/// Returns the bucket that a PUT has created. No other reply to a PUT names a location.
pub fn created_bucket<B>(reply_to_put: &http::Response<B>) -> Option<BucketName> {
    let location = reply_to_put.headers().get(LOCATION).filter(|_| reply_to_put.status().is_success())?;
    let name = location.to_str().ok()?.strip_prefix('/')?;
    BucketName::parse(name).ok()
}

pub async fn divide(services: Services, bucket: BucketName) {
    let layout = services.key_ranges.layout(&bucket).await.unwrap();
    // Drives are never divided, and the owner of a bucket may create it again.
    if bucket.is_drive() || layout.ranges.len() > 1 || !layout.moves.is_empty() {
        return;
    }
    let check = CredentialCheck::none();
    for boundary in BOUNDARIES {
        let at = ObjectKey::parse(boundary).unwrap();
        services.key_ranges.split(&check, &bucket, Some(&at)).await.unwrap();
        let deadline = Instant::now() + SPLIT_WAIT_MAX;
        loop {
            tokio::time::sleep(PAUSE).await;
            let moves = services.key_ranges.layout(&bucket).await.unwrap().moves;
            if moves.is_empty() {
                break;
            }
            assert!(Instant::now() < deadline, "the split of {bucket} at {boundary} does not end");
        }
    }
    let divided = services.key_ranges.layout(&bucket).await.unwrap();
    assert!(divided.ranges.len() > BOUNDARIES.len(), "a split of {bucket} has ended early");
    record(&bucket);
}

/// The source of a split keeps its messages for a few seconds after the split has ended.
pub async fn wait_until_parcels_are_deleted(server: &Server) {
    let deadline = Instant::now() + SPLIT_WAIT_MAX;
    while has_messages(server) {
        assert!(Instant::now() < deadline, "the kept parcels are not deleted");
        tokio::time::sleep(PAUSE).await;
    }
}

fn has_messages(server: &Server) -> bool {
    let snapshot = server.cluster.engine().metadata_store().snapshot();
    let mut scan = snapshot.scan(&KeyRange::all(), Direction::Forward);
    while let Some((key, _)) = scan.next_entry().unwrap() {
        if matches!(key::parse(key), Ok(Key::Owner(_, OwnerTableKey::Message { .. }))) {
            return true;
        }
    }
    false
}

/// Adds a line to the list that `make test-key-ranges` counts.
fn record(bucket: &BucketName) {
    if let Some(path) = std::env::var_os("ONGGI_TEST_DIVIDED_BUCKETS") {
        let mut list = OpenOptions::new().create(true).append(true).open(path).unwrap();
        // One write, so that the lines of two tests do not mix.
        let line = format!("{bucket}\n");
        list.write_all(line.as_bytes()).unwrap();
    }
}
