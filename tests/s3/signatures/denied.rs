//! Sends each operation of the router's table, in every way of authenticating, under a Deny for each action that it
//! needs. The request must be refused and change nothing. `limited` shows that the same requests succeed without the
//! Deny.

use onggi_s3::router::Operation;
use onggi_s3::router::operation::{Row, Support};
use onggi_services::access::policy::Action;
use serde_json::{Value, json};

use super::forms::{Form, Version};
use super::limited::limited;
use super::signer::{Proof, Signer};
use super::wire::{Connection, Wire};
use super::{World, is_signed_by_v2};

/// Returns signers for two keys that may do everything except this action. One Deny is unconditional. The other has a
/// condition on what is written, which an operation must not leave unevaluated. No request in this test has its own
/// encryption key.
async fn denied(world: &World, action: Action) -> [Signer; 2] {
    let with = async |condition: Value| {
        let deny = json!({"Effect": "Deny", "Action": format!("s3:{}", action.name()), "Resource": "*", "Condition": condition});
        let allow = json!({"Effect": "Allow", "Action": "*", "Resource": "*"});
        limited(world, json!({"Statement": [allow, deny]}).to_string()).await
    };
    [with(json!({})).await, with(json!({"Null": {"s3:x-amz-server-side-encryption-customer-algorithm": "true"}})).await]
}

/// Returns requests of the row, each with one of the actions that it needs.
fn accesses(row: &Row, plain: &Wire, version: &str) -> Vec<(Wire, Action)> {
    let with = |headers: &[(&str, &str)], action| {
        let mut request = plain.clone();
        headers.iter().for_each(|(name, value)| request.set_header(name, *value));
        (request, action)
    };
    let mut all = Vec::new();
    for (actions, version) in row.policy.iter().zip([None, Some(version)]) {
        let mut request = plain.clone();
        version.inspect(|version| request.set_parameter("versionId", *version));
        all.extend(actions.iter().map(|action| (request.clone(), *action)));
    }
    if matches!(row.operation, Operation::PutObject | Operation::CopyObject | Operation::CreateMultipartUpload) {
        let retention =
            [("x-amz-object-lock-mode", "GOVERNANCE"), ("x-amz-object-lock-retain-until-date", "2100-01-01T00:00:00Z")];
        all.extend([
            with(
                &[("x-amz-tagging", "b=2"), ("x-amz-tagging-directive", "REPLACE")]
                    [..if row.operation == Operation::CopyObject { 2 } else { 1 }],
                Action::PutObjectTagging,
            ),
            with(&[("x-amz-acl", "private")], Action::PutObjectAcl),
            with(&retention, Action::PutObjectRetention),
            with(&[("x-amz-object-lock-legal-hold", "ON")], Action::PutObjectLegalHold),
        ]);
    }
    let any = [("if-match", "*")];
    let bypass = [("x-amz-bypass-governance-retention", "true")];
    all.extend(match row.operation {
        Operation::ListBuckets => vec![with(&[], Action::ListAllMyBuckets)],
        Operation::CreateBucket => vec![
            with(&[], Action::CreateBucket),
            with(&[("x-amz-acl", "public-read")], Action::PutBucketAcl),
            with(&[("x-amz-object-ownership", "ObjectWriter")], Action::PutBucketOwnershipControls),
            with(&[("x-amz-bucket-object-lock-enabled", "true")], Action::PutBucketObjectLockConfiguration),
            with(&[("x-amz-bucket-object-lock-enabled", "true")], Action::PutBucketVersioning),
        ],
        // The source has tags.
        Operation::CopyObject => [Action::GetObject, Action::GetObjectTagging, Action::PutObjectTagging]
            .map(|action| with(&[], action))
            .into(),
        Operation::UploadPartCopy | Operation::RenameObject => vec![with(&[], Action::GetObject)],
        Operation::PutObject | Operation::CompleteMultipartUpload => vec![with(&any, Action::GetObject)],
        Operation::DeleteObject => {
            vec![with(&any, Action::GetObject), with(&bypass, Action::BypassGovernanceRetention)]
        }
        Operation::DeleteObjects => {
            vec![with(&[], Action::DeleteObject), with(&bypass, Action::BypassGovernanceRetention)]
        }
        Operation::ListTagsForResource => vec![with(&[], Action::ListTagsForResource)],
        Operation::TagResource => vec![with(&[], Action::TagResource)],
        Operation::UntagResource => vec![with(&[], Action::UntagResource)],
        Operation::PutObjectRetention => vec![with(&bypass, Action::BypassGovernanceRetention)],
        Operation::PutBucketReplication => {
            let actions = [
                Action::GetObject,
                Action::GetObjectVersion,
                Action::PutObject,
                Action::DeleteObject,
                Action::ReplicateObject,
            ];
            actions.map(|action| with(&[], action)).into()
        }
        _ => Vec::new(),
    });
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deny_holds_for_every_operation_and_every_way_to_sign() {
    let world = World::new().await;
    let mut keys = Vec::new();
    for action in Action::ALL {
        keys.push(denied(&world, *action).await);
    }
    let keys_without = |action: Action| &keys[action as usize];
    let mut requests = Vec::new();
    for row in Operation::TABLE.iter().filter(|row| row.support != Support::NotImplemented) {
        let Some(plain) = world.fixture.request(row, &world.host) else { continue };
        let all = accesses(row, &plain, &world.fixture.version);
        assert!(!all.is_empty(), "{} makes no access", row.operation.name());
        let proofs = [Proof::Header, Proof::Query].into_iter().chain(is_signed_by_v2(row).then_some(Proof::QueryV2));
        for ((request, action), proof) in all.iter().flat_map(|access| proofs.clone().map(move |proof| (access, proof)))
        {
            let what = format!("{} {proof:?} without {action:?}", row.operation.name());
            requests.extend(keys_without(*action).iter().map(|key| (what.clone(), key.sign(request, proof).0)));
        }
    }
    for (key, version) in
        keys_without(Action::PutObject).iter().flat_map(|key| [(key, Version::V2), (key, Version::V4)])
    {
        requests.push((format!("form {version:?}"), Form::signed(key, version).request(&world.host)));
    }

    let before = world.state();
    let mut connection = Connection::new(world.server.address);
    let mut passed = Vec::new();
    for (what, request) in &requests {
        let answer = connection.send(request).await;
        // DeleteObjects reports the denial for each key separately.
        if answer.status != 403 && answer.code != "AccessDenied" || answer.code == "SignatureDoesNotMatch" {
            passed.push(format!("{what}: {answer:?}"));
        }
    }
    assert!(passed.is_empty(), "{}", passed.join("\n"));
    assert_eq!(world.state(), before);
}
