//! Test support: the commands and records that most tests begin with.

use bytes::Bytes;

use crate::account::AccessKeyRecord;
use crate::id::{BucketId, NodeId, UserId};
use crate::membership::{NewNode, NodeAddresses};
use crate::object::command::{NewContent, PutObject, WriteCondition};
use crate::object::lock::ObjectLock;
use crate::object::{ETag, ObjectHeaders};
use crate::system_change::SystemChange;

pub fn access_key(access_key: &str, user: UserId) -> AccessKeyRecord {
    AccessKeyRecord {
        access_key: access_key.to_owned(),
        user,
        created_ms: 1,
        enabled: true,
        description: String::new(),
        sealed_secret: Bytes::from_static(b"sealed"),
    }
}

pub fn initialization() -> SystemChange {
    let root_key = access_key("ROOT", UserId::ROOT);
    SystemChange::InitializeCluster { cluster_name: "test".to_owned(), root_key }
}

/// Returns 16 bytes that no other node has, for the id of its disk or its join token. Up to node 255, each byte is the
/// number of the node.
pub fn unique_bytes(node: NodeId) -> [u8; 16] {
    (u128::from_be_bytes([node.0 as u8; 16]) ^ u128::from(node.0 >> 8)).to_be_bytes()
}

pub fn new_node(node: NodeId) -> NewNode {
    let address = |port: u16| format!("node{}.example:{port}", node.0);
    NewNode {
        disk: unique_bytes(node),
        addresses: NodeAddresses { peer: address(9002), web: address(9001), s3: address(9000) },
        zone: String::new(),
        weight: 100,
        release: "0.1.0".to_owned(),
    }
}

/// Returns a command that creates an empty object.
pub fn put_object(bucket: BucketId, key: &str) -> PutObject {
    PutObject {
        bucket,
        key: key.to_owned(),
        condition: WriteCondition::None,
        content: NewContent::empty(),
        etag: ETag { md5: [0; 16], parts: None },
        checksum: None,
        headers: ObjectHeaders::default(),
        tags: Vec::new(),
        lock: ObjectLock::NONE,
        random: 1,
        quota_bytes: None,
    }
}
