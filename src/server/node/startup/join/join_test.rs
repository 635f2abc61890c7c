//! Tests a joining node, while the test plays the role of the cluster.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use onggi_cluster::id::{ClusterId, DiskId, NodeId, TokenId};
use onggi_cluster::membership::{JoinRequest, JoinResponse, JoinToken};
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_cluster::metadata::membership::{NewNode, NodeAddresses};
use onggi_cluster::metadata::secret_box::MasterKey;
use onggi_cluster::peer::authority::Authority;
use onggi_storage_engine::disk::{Disk, Reserve};
use onggi_storage_engine::env::Environment;
use tempfile::TempDir;

use super::*;
use crate::startup::first_start;
use crate::startup::identity::{OpenDisk, establish};
use crate::startup::join::{Invited, is_member, join};

const CLUSTER: ClusterId = [0xC1; 16];
const NOW_MS: u64 = 1_790_000_000_000;
const HOUR_MS: u64 = 3_600_000;

fn token(cluster: ClusterId) -> (Authority, JoinToken) {
    let authority = Authority::create(cluster, NOW_MS).unwrap();
    let token = TokenId([5; 16]);
    let credentials = authority.issue_join(token, NOW_MS, NOW_MS + HOUR_MS).unwrap();
    (authority, JoinToken { cluster, token, credentials })
}

fn describe(disk: DiskId) -> NewNode {
    let addresses = NodeAddresses { peer: "a:1".to_owned(), web: "a:2".to_owned(), s3: "a:3".to_owned() };
    NewNode { disk, addresses, zone: String::new(), weight: 100, release: "1".to_owned() }
}

/// The cluster's response, which always admits node 2.
fn admit(authority: &Authority, request: &Bytes) -> Result<Bytes> {
    let request = JoinRequest::from_bytes(request)?;
    let certificate = authority.issue_node(NodeId(2), &request.public_key, NOW_MS)?;
    let master_key = MasterKey([7; 32]);
    let cluster_name = "jar".to_owned();
    Ok(JoinResponse { node: NodeId(2), cluster_name, certificate, master_key, nodes: Vec::new() }.to_bytes())
}

async fn refused(data_dir: &Path, token: &JoinToken) -> String {
    let called = async |_: DiskId, _: Bytes| -> Result<Bytes> { bail!("the cluster was called") };
    format!("{:#}", join(data_dir, &Invited::from_token(token), describe, called).await.unwrap_err())
}

#[tokio::test]
async fn an_interrupted_join_resumes_as_the_same_node() {
    let directory = TempDir::new().unwrap();
    let data_dir = directory.path().join("data");
    let (authority, token) = token(CLUSTER);
    let mut seen = Vec::new();
    for answered in [false, true] {
        let call = async |_: DiskId, request: Bytes| {
            seen.push(JoinRequest::from_bytes(&request)?);
            ensure!(answered, "the answer was lost");
            admit(&authority, &request)
        };
        let joined = join(&data_dir, &Invited::from_token(&token), describe, call).await;
        assert_eq!(joined.is_ok(), answered);
        assert_eq!(is_member(&data_dir).unwrap(), answered);
    }
    assert_eq!(seen[0], seen[1], "the same disk and the same key");

    // The directory starts as that node.
    assert_eq!(first_start::find_master_key(&data_dir).unwrap().unwrap(), MasterKey([7; 32]));
    let disk = onggi_storage_engine::disk::Identity { disk: seen[0].node.disk, cluster: CLUSTER };
    let recorded = onggi_cluster::membership::MembershipRecords {
        master_keys: None,
        authority: None,
        node: None,
        nodes: Vec::new(),
    };
    let open = OpenDisk { identity: &disk, recorded, master_key: &MasterKeys::from(&[7; 32]), now_ms: NOW_MS };
    let established = establish(&data_dir, &open).unwrap();
    assert_eq!((established.identity.node, established.founding_authority), (NodeId(2), None));
}

#[tokio::test]
async fn a_directory_that_is_not_empty_is_refused() {
    let directory = TempDir::new().unwrap();
    let data_dir = directory.path();
    drop(Disk::open(data_dir, &Environment::real(), Some(CLUSTER), Reserve::default()).unwrap());
    let error = refused(data_dir, &token(CLUSTER).1).await;
    assert!(error.contains("is in use"), "{error}");
    assert!(!data_dir.join("peer").exists(), "nothing was written");
}

#[tokio::test]
async fn a_join_that_was_begun_stays_with_its_cluster() {
    let directory = TempDir::new().unwrap();
    let first = refused(directory.path(), &token(CLUSTER).1).await;
    assert!(first.contains("the cluster was called"), "{first}");
    let other = refused(directory.path(), &token([0xC2; 16]).1).await;
    assert!(other.contains("was begun"), "{other}");
}

#[tokio::test]
async fn another_master_key_is_not_overwritten() {
    let directory = TempDir::new().unwrap();
    first_start::save_master_key(directory.path(), &MasterKey([8; 32])).unwrap();
    let (authority, token) = token(CLUSTER);
    let call = async |_: DiskId, request: Bytes| admit(&authority, &request);
    let error = join(directory.path(), &Invited::from_token(&token), describe, call).await.unwrap_err().to_string();
    assert!(error.contains("is not the cluster's"), "{error}");
    assert!(!is_member(directory.path()).unwrap());
}
