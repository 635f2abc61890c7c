//! Tests authentication on a running server, for every route of the router's table and every signature method. Each
//! signed request is modified in every known way. No modified request may be accepted, and the node's metadata must not
//! change at all, not even by a refused command in a group's log. The unmodified requests must be accepted.

mod changes;
mod denied;
mod forms;
mod limited;
mod open_to_all;
pub mod routes;
pub mod signer;
pub mod wire;

use std::collections::BTreeSet;
use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash, Hasher};

use changes::changes;
use futures::StreamExt;
use onggi_s3::auth::sigv2::SIGNED_PARAMETERS;
use onggi_s3::router::Operation;
use onggi_s3::router::operation::{Marker, Row, Support};
use onggi_services::KeyPair;
use onggi_services::accounts::identity::NewUser;
use onggi_storage_engine::rocks::{Direction, KeyRange};
use routes::{BUCKET, Fixture};
use signer::{Proof, Signer};
use wire::{Answer, Connection, Wire};

use crate::divided::wait_until_parcels_are_deleted;
use crate::support::{Server, client_with, start_with_fixed_ranges};

/// Error codes of requests that were not authenticated.
const REFUSALS: &[&str] = &[
    "AccessDenied",
    "SignatureDoesNotMatch",
    "InvalidAccessKeyId",
    "RequestTimeTooSkewed",
    "AuthorizationHeaderMalformed",
    "AuthorizationQueryParametersError",
    "XAmzContentSHA256Mismatch",
    // Errors of malformed requests, which are found before authentication.
    "InvalidArgument",
    "InvalidRequest",
    "InvalidBucketName",
    "MethodNotAllowed",
    "MalformedPOSTRequest",
    "RequestIsNotMultiPartContent",
    "MissingContentLength",
    "IncompleteBody",
    "InvalidChunkSizeError",
    "MalformedTrailerError",
];

/// Version 2 is no longer developed, so the number of sub-resources that it signs never falls below this.
const SUB_RESOURCES_OF_V2_MIN: usize = 29;
const CHANGES_MIN: usize = 40;
const AT_ONCE: usize = 8;

#[tokio::test(flavor = "multi_thread")]
async fn no_changed_request_is_accepted() {
    let world = World::new().await;
    let before = world.state();
    let sent = futures::stream::iter(world.signed_rows())
        .map(|(row, proof)| world.send_modified(row, proof))
        .buffer_unordered(AT_ONCE)
        .fold((0, Vec::new()), async |(sent, mut accepted), (more, mut bad)| {
            accepted.append(&mut bad);
            (sent + more, accepted)
        });
    let (sent, accepted) = sent.await;
    assert!(accepted.is_empty(), "{} of {sent} accepted:\n{}", accepted.len(), accepted.join("\n"));
    assert_eq!(world.state(), before, "refused requests must change nothing");
    println!("{sent} changed requests refused");

    let mut problems = Vec::new();
    let client = client_with(&world.server.endpoint(), &world.server.access_key, &world.server.secret);
    let mut fixture = Fixture::prepare(&client).await;
    for (row, proof) in world.signed_rows() {
        let mut answer = world.send_as_signed(&fixture, row, proof).await;
        if !is_expected(row, &answer) {
            // An earlier request may have deleted what this one names.
            fixture = Fixture::prepare(&client).await;
            answer = world.send_as_signed(&fixture, row, proof).await;
        }
        if !is_expected(row, &answer) {
            problems.push(format!("{} {proof:?}: {answer:?}", row.operation.name()));
        }
    }
    assert!(
        problems.is_empty(),
        "not accepted as signed:\n{}\nA new operation may need a body (`body`), a header or parameter \
         (`Fixture::request`) or a setting of the bucket (`Fixture::prepare`) in tests/s3/signatures/routes.rs.",
        problems.join("\n")
    );
    assert_ne!(world.state(), before, "accepted requests must have an effect");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_refuses_anonymous_requests_and_other_users() {
    let world = World::new().await;
    let before = world.state();
    let mut connection = Connection::new(world.server.address);
    let stranger = Signer {
        access_key: world.server.other.access_key.clone(),
        secret: world.server.other.secret.expose().to_owned(),
        ..world.signer.clone()
    };
    for row in Operation::TABLE {
        let Some(request) = world.fixture.request(row, &world.host) else { continue };
        let name = row.operation.name();
        let mut answer = connection.send(&request).await;
        answer.code = if request.method == "HEAD" { "AccessDenied".to_owned() } else { answer.code };
        assert_eq!((answer.status, answer.code.as_str()), (403, "AccessDenied"), "{name} without a signature");
        // Every user may list their own buckets and create one.
        let is_open = matches!(row.operation, Operation::ListBuckets | Operation::CreateBucket);
        if row.support == Support::Enforced && !is_open {
            let answer = connection.send(&stranger.sign(&request, Proof::Header).0).await;
            assert_eq!(answer.status, 403, "{name} in a bucket of another user: {answer:?}");
        }
    }
    assert_eq!(world.state(), before);
}

/// Anyone with the URL could change the parts of a request that Version 2 does not sign.
#[tokio::test(flavor = "multi_thread")]
async fn version_2_is_refused_for_what_it_does_not_sign() {
    let world = World::new().await;
    let before = world.state();
    let mut connection = Connection::new(world.server.address);
    let mut signed = BTreeSet::new();
    for row in Operation::TABLE {
        let Some(request) = world.fixture.request(row, &world.host) else { continue };
        if is_signed_by_v2(row) {
            signed.extend(row.marker.sub_resource());
            continue;
        }
        let (wire, _) = world.signer.sign(&request, Proof::QueryV2);
        let answer = connection.send(&wire).await;
        assert!(is_refusal(&wire, &answer), "{}: {answer:?}", row.operation.name());
    }
    assert!(signed.len() >= SUB_RESOURCES_OF_V2_MIN, "one is missing: {signed:?}");
    assert_eq!(world.state(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_changed_form_is_accepted() {
    let world = World::new().await;
    let before = world.state();
    let mut connection = Connection::new(world.server.address);
    let mut sent = 0;
    for version in [forms::Version::V2, forms::Version::V4] {
        let form = forms::Form::signed(&world.signer, version);
        let mut accepted = Vec::new();
        for (name, wire) in form.changed(&world.signer, &world.host) {
            sent += 1;
            let answer = connection.send(&wire).await;
            if !(400..500).contains(&answer.status) {
                accepted.push(format!("{version:?} {name}: {answer:?}"));
            }
        }
        assert!(accepted.is_empty(), "{}", accepted.join("\n"));
        assert!(sent >= CHANGES_MIN, "{sent}");
    }
    assert_eq!(world.state(), before);
    for version in [forms::Version::V2, forms::Version::V4] {
        let form = forms::Form::signed(&world.signer, version);
        let answer = connection.send(&form.request(&world.host)).await;
        assert_eq!(answer.status, 204, "{version:?}: {answer:?}");
    }
    println!("{sent} changed forms refused");
}

/// SDKs send only ASCII, but other clients send tags unencoded.
#[tokio::test(flavor = "multi_thread")]
async fn text_of_any_alphabet_in_a_header_is_read() {
    let world = World::new().await;
    let put = Wire {
        method: "PUT".to_owned(),
        path: format!("/{BUCKET}/tagged"),
        headers: vec![("host".to_owned(), world.host.clone()), ("x-amz-tagging".to_owned(), "name=Grüße".to_owned())],
        ..Wire::default()
    };
    let answer = Connection::new(world.server.address).send(&world.signer.sign(&put, Proof::Header).0).await;
    assert_eq!(answer.status, 200, "{answer:?}");
    let client = client_with(&world.server.endpoint(), &world.server.access_key, &world.server.secret);
    let tags = client.get_object_tagging().bucket(BUCKET).key("tagged").send().await.unwrap();
    assert_eq!(tags.tag_set().iter().map(|tag| tag.value()).collect::<Vec<_>>(), ["Grüße"]);
}

/// Some clients, such as minio-js, send no checksum with most documents.
#[tokio::test(flavor = "multi_thread")]
async fn only_these_documents_need_a_checksum() {
    let world = World::new().await;
    let mut connection = Connection::new(world.server.address);
    let mut refused = Vec::new();
    for row in Operation::TABLE {
        let Some(mut request) = world.fixture.request(row, &world.host) else { continue };
        if request.header("content-md5").is_none() {
            continue;
        }
        request.remove_header("content-md5");
        let answer = connection.send(&world.signer.sign(&request, Proof::Header).0).await;
        match (answer.status, answer.code.as_str()) {
            (200 | 204, _) => {}
            (400, "InvalidRequest") => refused.push(row.operation.name()),
            _ => panic!("{}: {answer:?}", row.operation.name()),
        }
    }
    let of_buckets = ["PutBucketTagging", "PutBucketCors", "PutBucketLifecycleConfiguration", "PutBucketReplication"];
    let of_locks = ["PutObjectLockConfiguration", "PutObjectRetention", "PutObjectLegalHold"];
    let expected = [&["DeleteObjects"][..], &of_buckets, &of_locks].concat();
    assert_eq!(refused, expected, "only what Amazon S3 refuses without a checksum belongs in this list");
}

/// A node, its users, and a signer, which signs all requests for the time when the test began.
pub struct World {
    pub server: Server,
    pub host: String,
    pub signer: Signer,
    pub fixture: Fixture,
    /// Keys with correct secrets that must nevertheless be refused.
    shut_out: Vec<(&'static str, KeyPair)>,
}

impl World {
    pub async fn new() -> Self {
        let server = start_with_fixed_ranges().await;
        let shut_out = revoked_keys(&server).await;
        let client = client_with(&server.endpoint(), &server.access_key, &server.secret);
        let fixture = Fixture::prepare(&client).await;
        // The splits of new buckets would otherwise still change the state.
        wait_until_parcels_are_deleted(&server).await;
        let signer = Signer::new(&server.access_key, &server.secret);
        Self { host: server.address.to_string(), server, signer, fixture, shut_out }
    }

    fn signed_rows(&self) -> Vec<(&'static Row, Proof)> {
        let mut rows = Vec::new();
        for row in Operation::TABLE {
            let Some(request) = self.fixture.request(row, &self.host) else { continue };
            rows.extend([(row, Proof::Header), (row, Proof::Query)]);
            if is_signed_by_v2(row) {
                rows.push((row, Proof::QueryV2));
            }
            if !request.body.is_empty() {
                rows.extend([(row, Proof::Chunks), (row, Proof::ChunksAndTrailer)]);
            }
        }
        rows
    }

    /// Sends all modified requests of a row. Returns their number, and the requests that were not refused.
    async fn send_modified(&self, row: &Row, proof: Proof) -> (usize, Vec<String>) {
        let all = self.modified_requests(row, proof);
        let mut connection = Connection::new(self.server.address);
        let mut accepted = Vec::new();
        for (name, wire) in &all {
            let answer = connection.send(wire).await;
            if !is_refusal(wire, &answer) {
                accepted.push(format!("{} {proof:?} {name}: {answer:?}", row.operation.name()));
            }
        }
        (all.len(), accepted)
    }

    /// Returns one copy of the signed request for each change that invalidates its signature.
    fn modified_requests(&self, row: &Row, proof: Proof) -> Vec<(String, Wire)> {
        let request = self.fixture.request(row, &self.host).unwrap();
        let (signed, framed) = self.signer.sign(&request, proof);
        let mut all = changes(&signed, framed.as_ref(), proof, &self.server.other.access_key);
        let forged = self.forgers(proof).into_iter().map(|(name, signer)| (name, signer.sign(&request, proof).0));
        all.extend(forged);
        assert!(all.len() >= CHANGES_MIN, "{} {proof:?}: {}", row.operation.name(), all.len());
        all
    }

    /// Returns signers whose signatures are well-formed but invalid: with another user's key, for another time, or for
    /// another service.
    fn forgers(&self, proof: Proof) -> Vec<(String, Signer)> {
        let mut forgers = Vec::new();
        let mut add = |name: &str, change: &dyn Fn(&mut Signer)| {
            let mut signer = self.signer.clone();
            change(&mut signer);
            forgers.push((name.to_owned(), signer));
        };
        add("wrong secret", &|signer| signer.secret.push('x'));
        add("empty secret", &|signer| signer.secret.clear());
        add("unknown key", &|signer| signer.access_key = "OGNOBODYKNOWSTHISKEY".to_owned());
        for (name, pair) in &self.shut_out {
            add(name, &|signer| {
                signer.access_key = pair.access_key.clone();
                signer.secret = pair.secret.expose().to_owned();
            });
        }
        match proof {
            Proof::QueryV2 => add("expired", &|signer| signer.expires = -1),
            Proof::Query => {
                add("expired", &|signer| signer.at -= 3601);
                add("older than a week", &|signer| (signer.at, signer.expires) = (signer.at - 604_801, 604_800));
            }
            _ => add("signed too long ago", &|signer| signer.at -= 15 * 60 + 60),
        }
        if proof != Proof::QueryV2 {
            add("signed in the future", &|signer| signer.at += 60 * 60);
            add("scope of yesterday", &|signer| signer.scope_at -= 86_400);
            add("for another service", &|signer| signer.service = "onggi-admin".to_owned());
        }
        forgers
    }

    async fn send_as_signed(&self, fixture: &Fixture, row: &Row, proof: Proof) -> Answer {
        let request = fixture.request(row, &self.host).unwrap();
        let (mut signed, _) = self.signer.sign(&request, proof);
        // This header is not signed. Without it, the test could not detect the end of a long response of unknown
        // length.
        signed.headers.push(("connection".to_owned(), "close".to_owned()));
        Connection::new(self.server.address).send(&signed).await
    }

    /// A hash of all keys and values in the metadata of all groups, including the positions of their logs.
    pub fn state(&self) -> u64 {
        let snapshot = self.server.cluster.engine().metadata_store().snapshot();
        let mut scan = snapshot.scan(&KeyRange::all(), Direction::Forward);
        let mut hasher = DefaultHasher::new();
        while let Some(entry) = scan.next_entry().unwrap() {
            entry.hash(&mut hasher);
        }
        hasher.finish()
    }
}

/// Returns whether Version 2 signs everything that selects the operation.
fn is_signed_by_v2(row: &Row) -> bool {
    let is_signed = |name| SIGNED_PARAMETERS.contains(&name);
    row.marker != Marker::TagsByArn && row.marker.sub_resource().is_none_or(is_signed)
}

/// Returns whether the response is the one that an accepted request gets.
fn is_expected(row: &Row, answer: &Answer) -> bool {
    match row.support {
        Support::Enforced => (200..300).contains(&answer.status),
        Support::AlwaysEmpty(_) => answer.status == 200,
        Support::NotImplemented => answer.status == 501,
    }
}

fn is_refusal(wire: &Wire, answer: &Answer) -> bool {
    let status = matches!(answer.status, 400 | 403 | 405 | 411);
    // Hyper refuses some requests by itself, without an error document.
    let silent = wire.method == "HEAD" || (answer.status == 400 && answer.code.is_empty());
    // Without `x-amz-account-id`, the request is for the S3 API, which has no such parameter.
    let is_of_control = answer.status == 501 && wire.parameter("tagKeys").is_some();
    is_of_control || (status && (silent || REFUSALS.contains(&answer.code.as_str())))
}

/// Returns keys with correct secrets, where either the key or its user was disabled or deleted.
async fn revoked_keys(server: &Server) -> Vec<(&'static str, KeyPair)> {
    let identity = &server.services.identity;
    let user = async |name: &str| {
        let user = NewUser { name: name.to_owned(), admin: true, quota_bytes: None };
        identity.create_user(user).await.unwrap()
    };
    let enabled = user("enabled").await;
    let disabled = user("disabled").await;
    let deleted = user("deleted").await;
    let key = async |user| identity.create_access_key(user, "").await.unwrap();
    let keys = [
        ("disabled key", key(enabled).await),
        ("deleted key", key(enabled).await),
        ("key of a disabled user", key(disabled).await),
        ("key of a deleted user", key(deleted).await),
    ];
    identity.set_access_key_enabled(&keys[0].1.access_key, false, None).await.unwrap();
    identity.delete_access_key(&keys[1].1.access_key, None).await.unwrap();
    identity.set_user_enabled(disabled, false).await.unwrap();
    identity.delete_user(deleted, false).await.unwrap();
    keys.into()
}
