//! Sends the same requests with limited access keys. A key for another bucket can do nothing, and a key whose policy
//! allows everything can do all that its user can.

use onggi_cluster::id::UserId;
use onggi_s3::router::Operation;
use onggi_s3::router::operation::Support;
use onggi_services::access::key_limits::AccessKeyScope;
use onggi_services::accounts::identity::KeyTerms;

use super::routes::Fixture;
use super::signer::{Proof, Signer};
use super::wire::Connection;
use super::{World, is_expected};
use crate::support::client_with;

/// Returns a signer with a new key of the world's user.
pub async fn limited(world: &World, policy: String) -> Signer {
    let terms = KeyTerms { policy, expires_ms: None };
    let key = world.server.services.identity.create_limited_key(UserId::ROOT, "", terms).await.unwrap();
    Signer { access_key: key.access_key, secret: key.secret.expose().to_owned(), ..world.signer.clone() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_key_reaches_nothing_outside_its_policy() {
    let world = World::new().await;
    let reach = AccessKeyScope::new(&["bucket-elsewhere".to_owned()], String::new(), false).unwrap();
    let signer = limited(&world, reach.to_policy()).await;
    let before = world.state();
    let mut connection = Connection::new(world.server.address);
    for row in Operation::TABLE {
        let Some(request) = world.fixture.request(row, &world.host) else { continue };
        for proof in [Proof::Header, Proof::Query] {
            let answer = connection.send(&signer.sign(&request, proof).0).await;
            let expected = match row.support {
                Support::NotImplemented => 501,
                _ if row.operation == Operation::ListBuckets => 200,
                // DeleteObjects reports the denial for each key separately.
                _ if row.operation == Operation::DeleteObjects && answer.code == "AccessDenied" => 200,
                _ => 403,
            };
            assert_eq!(answer.status, expected, "{} {proof:?}: {answer:?}", row.operation.name());
        }
    }
    assert_eq!(world.state(), before);
    let client = client_with(&world.server.endpoint(), &signer.access_key, &signer.secret);
    assert!(client.list_buckets().send().await.unwrap().buckets().is_empty(), "it sees no other bucket");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_with_all_rights_by_policy_has_all_of_them() {
    let world = World::new().await;
    let all = r#"{"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}}"#;
    let signer = limited(&world, all.to_owned()).await;
    let owner = client_with(&world.server.endpoint(), &world.server.access_key, &world.server.secret);
    let mut problems = Vec::new();
    for row in Operation::TABLE {
        let fixture = Fixture::prepare(&owner).await;
        let Some(request) = fixture.request(row, &world.host) else { continue };
        let (mut signed, _) = signer.sign(&request, Proof::Header);
        signed.headers.push(("connection".to_owned(), "close".to_owned()));
        let answer = Connection::new(world.server.address).send(&signed).await;
        if !is_expected(row, &answer) {
            problems.push(format!("{}: {answer:?}", row.operation.name()));
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}
