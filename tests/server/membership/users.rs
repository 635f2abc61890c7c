//! Users whose objects are spread over all disks of a machine, and are read back after a fault.

use std::collections::BTreeMap;
use std::time::Instant;

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::ByteStream;

use super::disks::WAIT_MAX;
use crate::node::Node;
use crate::s3_client::{client_with, pattern, with_retries};
use crate::until::growing_pause;

/// There are enough users that every disk has the data of some of them.
pub const USERS: usize = 12;
/// Object sizes: inline, and one chunk.
pub const SIZES: [usize; 2] = [3_000, 100_000];

/// Users with a bucket each, in any groups.
pub struct Users {
    keys: Vec<(String, String)>,
}

impl Users {
    pub async fn create(node: &Node) -> Self {
        let mut keys = Vec::new();
        for number in 0..USERS {
            let name = format!("user-{number}");
            node.admin_ok(&["user", "create", &name]);
            let key = node.admin_json(&["key", "create", &name]);
            let text = |field: &str| key[field].as_str().unwrap().to_owned();
            keys.push((text("access_key"), text("secret_key")));
        }
        let users = Self { keys };
        for number in 0..USERS {
            with_retries(&users.client(node, number)).create_bucket().bucket(bucket(number)).send().await.unwrap();
        }
        users
    }

    pub fn client(&self, node: &Node, number: usize) -> Client {
        client_with(&node.s3, &self.keys[number].0, &self.keys[number].1)
    }

    pub async fn put(&self, node: &Node, name: &str) {
        for number in 0..USERS {
            for (at, bytes) in SIZES.into_iter().enumerate() {
                let body = ByteStream::from(pattern(bytes, (number * 10 + at) as u64));
                let put = with_retries(&self.client(node, number))
                    .put_object()
                    .bucket(bucket(number))
                    .key(format!("{name}/{at}"))
                    .body(body);
                put.send().await.unwrap();
            }
        }
    }

    /// Waits until every object is served: groups that have just lost their leader need another one first.
    pub async fn verify(&self, node: &Node, name: &str) {
        let begun = Instant::now();
        loop {
            let lost = self.lost(node, name).await;
            if lost.is_empty() {
                return;
            }
            assert!(begun.elapsed() < WAIT_MAX, "{lost:?}");
            tokio::time::sleep(growing_pause(begun.elapsed())).await;
        }
    }

    /// Returns the users whose objects are not served, with the status of the response. Served objects must have the
    /// right bytes.
    async fn lost(&self, node: &Node, name: &str) -> BTreeMap<usize, u16> {
        let mut lost = BTreeMap::new();
        for number in 0..USERS {
            for (at, bytes) in SIZES.into_iter().enumerate() {
                let get = self.client(node, number).get_object().bucket(bucket(number)).key(format!("{name}/{at}"));
                match get.send().await {
                    Ok(got) => {
                        let body = got.body.collect().await.unwrap().into_bytes();
                        assert!(body == pattern(bytes, (number * 10 + at) as u64)[..], "{number}/{at} has wrong bytes");
                    }
                    Err(error) => {
                        let status = error.raw_response().map_or(0, |response| response.status().as_u16());
                        assert_ne!(status, 404, "{number}/{at} was acknowledged and is missing");
                        lost.insert(number, status);
                    }
                }
            }
        }
        lost
    }
}

pub fn bucket(number: usize) -> String {
    format!("bucket-{number}")
}
