//! Sends the same requests to buckets whose policies allow everything to everybody. It checks which operations become
//! public, and that a wrong signature is still refused.

use aws_sdk_s3::Client;
use futures::StreamExt;
use onggi_s3::router::Operation;
use serde_json::json;

use super::routes::{BUCKET, Fixture, OTHER_BUCKET};
use super::wire::{Connection, Wire};
use super::{World, is_refusal};
use crate::support::client_with;

/// All operations that a policy can allow for everybody. This deliberately repeats the list in `s3::authorize`, so that
/// no operation becomes public by mistake. The test checks that all other operations stay closed.
const OPEN: &[Operation] = &[
    Operation::HeadBucket,
    Operation::GetBucketLocation,
    Operation::GetBucketAcl,
    Operation::PutBucketAcl,
    Operation::ListObjects,
    Operation::ListObjectsV2,
    Operation::ListObjectVersions,
    Operation::ListMultipartUploads,
    Operation::ListParts,
    Operation::GetObject,
    Operation::HeadObject,
    Operation::GetObjectAttributes,
    Operation::GetObjectAcl,
    Operation::PutObjectAcl,
    Operation::GetObjectTagging,
    Operation::PutObjectTagging,
    Operation::DeleteObjectTagging,
    Operation::PutObject,
    Operation::CopyObject,
    Operation::CreateMultipartUpload,
    Operation::UploadPartCopy,
    Operation::UploadPart,
    Operation::CompleteMultipartUpload,
    Operation::AbortMultipartUpload,
    Operation::DeleteObject,
    Operation::DeleteObjects,
    Operation::RestoreObject,
];

async fn open_to_all(client: &Client) {
    for bucket in [BUCKET, OTHER_BUCKET] {
        let resources = [format!("arn:aws:s3:::{bucket}"), format!("arn:aws:s3:::{bucket}/*")];
        let all = json!({"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": resources});
        let policy = json!({"Version": "2012-10-17", "Statement": [all]}).to_string();
        client.put_bucket_policy().bucket(bucket).policy(policy).send().await.unwrap();
    }
}

fn client_of(world: &World) -> Client {
    client_with(&world.server.endpoint(), &world.server.access_key, &world.server.secret)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_opens_a_closed_list_of_operations() {
    let world = World::new().await;
    let client = client_of(&world);
    open_to_all(&client).await;
    let mut connection = Connection::new(world.server.address);
    let before = world.state();
    for row in Operation::TABLE.iter().filter(|row| !OPEN.contains(&row.operation)) {
        let Some(request) = world.fixture.request(row, &world.host) else { continue };
        let status = connection.send(&request).await.status;
        assert_eq!(status, 403, "{} is open: add it to `OPEN` if it should be", row.operation.name());
    }
    assert_eq!(world.state(), before);
    for operation in OPEN {
        // Many operations delete what the next one needs.
        let fixture = Fixture::prepare(&client).await;
        open_to_all(&client).await;
        let row = Operation::TABLE.iter().find(|row| row.operation == *operation).unwrap();
        let mut request = fixture.request(row, &world.host).unwrap();
        request.set_header("connection", "close");
        let answer = Connection::new(world.server.address).send(&request).await;
        assert!((200..300).contains(&answer.status), "{}: {answer:?}", operation.name());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_signature_is_refused_even_where_none_is_needed() {
    let world = World::new().await;
    open_to_all(&client_of(&world)).await;
    let rows = world.signed_rows();
    let rows = rows.into_iter().filter(|(row, _)| {
        matches!(row.operation, Operation::GetObject | Operation::ListObjectsV2 | Operation::PutObject)
    });
    let requests: Vec<(String, Wire)> = rows.flat_map(|(row, proof)| world.modified_requests(row, proof)).collect();
    let (claiming, nameless): (Vec<_>, Vec<_>) = requests.into_iter().partition(|(_, wire)| claims_identity(wire));
    assert!(claiming.len() > 400 && !nameless.is_empty(), "{} and {}", claiming.len(), nameless.len());
    let before = world.state();
    let address = world.server.address;
    let accepted: Vec<String> = futures::stream::iter(claiming)
        .map(|(name, wire)| async move {
            let answer = Connection::new(address).send(&wire).await;
            (!is_refusal(&wire, &answer)).then(|| format!("{name}: {answer:?} to {wire:?}"))
        })
        .buffer_unordered(super::AT_ONCE)
        .filter_map(std::future::ready)
        .collect()
        .await;
    assert!(accepted.is_empty(), "{}", accepted.join("\n"));
    assert_eq!(world.state(), before);
}

/// Whether the request has any credentials.
fn claims_identity(wire: &Wire) -> bool {
    let is_of_proof = |name: &str| {
        let name = name.to_ascii_lowercase();
        name.starts_with("x-amz-") || ["signature", "awsaccesskeyid", "expires"].contains(&name.as_str())
    };
    wire.header("authorization").is_some()
        || wire.header("x-amz-security-token").is_some()
        || wire.query.iter().any(|(name, _)| is_of_proof(name))
}
