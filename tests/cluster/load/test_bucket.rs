//! A bucket with the history of its operations. Each bucket has its own user, and therefore usually its own group.

use aws_sdk_s3::Client;
use aws_sdk_s3::types::{BucketVersioningStatus, VersioningConfiguration};
use tokio::task::block_in_place;

use super::endpoint::Endpoint;
use crate::checker::Keeps;
use crate::fleet::Fleet;
use crate::recorder::Recorder;
use crate::s3_client::{client_with, with_retries};

#[derive(Clone)]
pub struct TestBucket {
    pub name: String,
    pub keeps: Keeps,
    pub recorder: Recorder,
    access_key: String,
    secret_key: String,
}

/// Counters of a bucket, as reported by the cluster or computed from listings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    pub objects: u64,
    pub versions: u64,
    pub delete_markers: u64,
    pub bytes: u64,
}

impl TestBucket {
    pub async fn prepare(fleet: &Fleet, name: &str, keeps: Keeps) -> Self {
        let key = block_in_place(|| {
            fleet.admin(&["user", "create", name]);
            fleet.admin(&["key", "create", name])
        });
        let text = |field: &str| key[field].as_str().unwrap().to_owned();
        let access_key = text("access_key");
        let secret_key = text("secret_key");
        let bucket = Self { name: name.to_owned(), keeps, recorder: Recorder::new(keeps), access_key, secret_key };
        let client = with_retries(&bucket.client(&fleet.members[0].s3));
        client.create_bucket().bucket(name).send().await.unwrap();
        if keeps == Keeps::Versions {
            let enabled = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled).build();
            client.put_bucket_versioning().bucket(name).versioning_configuration(enabled).send().await.unwrap();
        }
        bucket
    }

    pub fn client(&self, address: &str) -> Client {
        client_with(&format!("http://{address}"), &self.access_key, &self.secret_key)
    }

    /// Returns the counters that the cluster reports.
    pub fn counters(&self, fleet: &Fleet) -> Counters {
        let all = block_in_place(|| fleet.admin(&["bucket", "list"]));
        let found = all["buckets"].as_array().unwrap().iter().find(|found| found["name"] == *self.name).unwrap();
        let count = |name: &str| found[name].as_u64().unwrap();
        let objects = count("objects");
        let versions = count("versions");
        let delete_markers = count("delete_markers");
        Counters { objects, versions, delete_markers, bytes: count("bytes") }
    }

    /// Aborts incomplete uploads, because the counters include their parts.
    pub async fn abort_uploads(&self, endpoint: &Endpoint) {
        let client = with_retries(&self.client(&endpoint.address));
        loop {
            let page = client.list_multipart_uploads().bucket(&self.name).send().await.unwrap();
            if page.uploads().is_empty() {
                return;
            }
            for upload in page.uploads() {
                let request = client.abort_multipart_upload().bucket(&self.name).set_key(upload.key.clone());
                request.set_upload_id(upload.upload_id.clone()).send().await.unwrap();
            }
        }
    }

    /// Computes the counters from listings.
    pub async fn recount(&self, endpoint: &Endpoint) -> Counters {
        let mut counters = Counters::default();
        let client = with_retries(&self.client(&endpoint.address));
        let mut pages = client.list_object_versions().bucket(&self.name);
        loop {
            let page = pages.clone().send().await.unwrap();
            for version in page.versions() {
                counters.versions += 1;
                counters.objects += u64::from(version.is_latest() == Some(true));
                counters.bytes += u64::try_from(version.size().unwrap()).unwrap();
            }
            counters.delete_markers += page.delete_markers().len() as u64;
            if page.is_truncated() != Some(true) {
                return counters;
            }
            pages = pages.set_key_marker(page.next_key_marker).set_version_id_marker(page.next_version_id_marker);
        }
    }
}
