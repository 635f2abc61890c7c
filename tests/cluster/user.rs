//! A user who stores objects of every size, and checks that they are served with the same bytes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart};
use futures::{StreamExt as _, stream};

use crate::checker::Keeps;
use crate::fleet::Fleet;
use crate::load::TestBucket;
use crate::member::Member;
use crate::s3_client::pattern;
use crate::until::until;

/// Larger bodies are uploaded in parts.
const PART_BYTES: usize = 5 << 20;
/// Object sizes: inline, one chunk, two chunks, and two parts.
const SIZES: [usize; 4] = [4 << 10, 200 << 10, PART_BYTES, PART_BYTES + 100_000];
const READS_AT_ONCE: usize = 8;

/// The acknowledged bodies, by key.
pub type Stored = BTreeMap<String, Vec<u8>>;

/// A user with one bucket.
#[derive(Clone)]
pub struct User {
    client: Client,
    bucket: String,
}

impl User {
    pub async fn create(fleet: &Fleet) -> Self {
        let bucket = TestBucket::prepare(fleet, "bucket", Keeps::Latest).await;
        Self { client: bucket.client(&fleet.members[0].s3), bucket: bucket.name }
    }

    /// Returns the same user with a client of another member.
    pub fn through(&self, member: &Member) -> Self {
        let config = self.client.config().to_builder().endpoint_url(format!("http://{}", member.s3));
        Self { client: Client::from_conf(config.build()), bucket: self.bucket.clone() }
    }

    pub async fn store_each_size(&self, round: u64) -> Stored {
        let mut stored = Stored::new();
        for (seed, bytes) in (10 * round..).zip(SIZES) {
            let key = format!("round-{round}/{bytes}");
            let body = pattern(bytes, seed);
            self.store(&key, &body).await;
            stored.insert(key, body);
        }
        stored
    }

    /// Stores an object, and retries like an application, because a group may have to elect a new leader first.
    pub async fn store(&self, key: &str, body: &[u8]) {
        until(&format!("{key} is stored"), async || self.put(key, body).await.is_some()).await;
    }

    /// Writes small objects until it is told to stop, and returns those that were acknowledged.
    pub async fn write(self, writer: u64, stop: Arc<AtomicBool>) -> Stored {
        let mut stored = Stored::new();
        for number in 0.. {
            if stop.load(Ordering::Relaxed) {
                break;
            }
            let bytes = SIZES[number as usize % 2];
            let key = format!("writer-{writer}/{number}");
            let body = pattern(bytes, writer * 1_000_000 + number);
            if self.put(&key, &body).await.is_some() {
                stored.insert(key, body);
            }
        }
        stored
    }

    /// Stores an object. Returns `None` unless it was acknowledged.
    async fn put(&self, key: &str, body: &[u8]) -> Option<()> {
        if body.len() > PART_BYTES {
            return self.upload(key, body).await;
        }
        let put = self.client.put_object().bucket(&self.bucket).key(key).body(ByteStream::from(body.to_vec()));
        put.send().await.ok().map(drop)
    }

    async fn upload(&self, key: &str, body: &[u8]) -> Option<()> {
        let begun = self.client.create_multipart_upload().bucket(&self.bucket).key(key).send().await.ok()?;
        let id = begun.upload_id?;
        let mut parts = Vec::new();
        for (number, part) in (1..).zip(body.chunks(PART_BYTES)) {
            let request = self.client.upload_part().bucket(&self.bucket).key(key).upload_id(&id).part_number(number);
            let sent = request.body(ByteStream::from(part.to_vec())).send().await.ok()?;
            parts.push(CompletedPart::builder().part_number(number).set_e_tag(sent.e_tag).build());
        }
        let parts = CompletedMultipartUpload::builder().set_parts(Some(parts)).build();
        let complete = self.client.complete_multipart_upload().bucket(&self.bucket).key(key).upload_id(&id);
        complete.multipart_upload(parts).send().await.ok().map(drop)
    }

    /// Reads and checks every object, and retries each until it is served.
    pub async fn verify(&self, stored: &Stored) {
        stream::iter(stored).for_each_concurrent(READS_AT_ONCE, |(key, body)| self.verify_object(key, body)).await;
    }

    async fn verify_object(&self, key: &str, body: &[u8]) {
        until(&format!("{key} is served"), async || self.is_served(key, body).await).await;
    }

    /// Returns the HTTP status with which a read is refused, or `None` if it succeeds or gets no response.
    pub async fn refusal_of_read(&self, key: &str) -> Option<u16> {
        let error = self.client.get_object().bucket(&self.bucket).key(key).send().await.err()?;
        error.raw_response().map(|response| response.status().as_u16())
    }

    /// Returns whether the object is served. Panics if it is missing or has wrong bytes.
    async fn is_served(&self, key: &str, body: &[u8]) -> bool {
        match self.client.get_object().bucket(&self.bucket).key(key).send().await {
            Ok(reply) => {
                // The connection is cut if the disk fails in the middle of a body.
                let Ok(read) = reply.body.collect().await else { return false };
                assert!(read.into_bytes() == body[..], "{key} has wrong bytes");
                true
            }
            Err(error) => {
                let status = error.raw_response().map(|response| response.status().as_u16());
                assert_ne!(status, Some(404), "{key} was acknowledged and is missing");
                false
            }
        }
    }
}
