//! Tests bucket policies: what other users may do in a bucket, and what stays forbidden. This includes cases in which
//! other stores had bugs: copies, old versions, headers named like condition keys, and uploads with an unsigned
//! trailer.

use std::sync::Arc;

use aws_sdk_s3::Client;
use aws_sdk_s3::error::SdkError;
use aws_sdk_s3::operation::put_object::PutObjectError;
use aws_sdk_s3::types::{
    BucketVersioningStatus, Delete, ObjectCannedAcl, ObjectIdentifier, ObjectLockLegalHoldStatus, ObjectOwnership,
    OwnershipControls, OwnershipControlsRule, PublicAccessBlockConfiguration, VersioningConfiguration,
};
use onggi_cluster::id::UserId;
use onggi_services::account_id;
use onggi_services::accounts::identity::NewUser;
use serde_json::{Value, json};

use crate::signatures::wire::{Answer, Connection, Wire};
use crate::support::{
    Server, SharedClient, client_with, code, other_client, pattern, server, status, test_bucket, unique,
};

/// The account id of the user behind `other_client`.
pub async fn other_account() -> String {
    account_id(server().await.services.identity.user_by_name("other").await.unwrap().id)
}

pub async fn set_policy(client: &Client, bucket: &str, statements: Value) {
    let policy = json!({"Version": "2012-10-17", "Statement": statements}).to_string();
    client.put_bucket_policy().bucket(bucket).policy(policy).send().await.unwrap();
}

pub fn allow(whom: &str, actions: Value, resources: Value) -> Value {
    json!({"Effect": "Allow", "Principal": {"AWS": whom}, "Action": actions, "Resource": resources})
}

pub fn keys(bucket: &str, pattern: &str) -> Value {
    json!(format!("arn:aws:s3:::{bucket}/{pattern}"))
}

/// Sends an unsigned GET request.
pub async fn get(server: &Server, path: &str, query: &[(&str, &str)]) -> Answer {
    let query = query.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    send(server, Wire { method: "GET".to_owned(), path: path.to_owned(), query, ..Wire::default() }).await
}

pub async fn send(server: &Server, mut wire: Wire) -> Answer {
    wire.set_header("host", server.address.to_string());
    wire.set_header("connection", "close");
    Connection::new(server.address).send(&wire).await
}

async fn put(client: &Client, bucket: &str, key: &str) {
    client.put_object().bucket(bucket).key(key).body(pattern(300, 1).into()).send().await.unwrap();
}

/// Returns a bucket of the root user with objects in `open/` and `closed/`.
async fn bucket_with_objects() -> (SharedClient, String, Arc<Server>) {
    let (client, bucket) = test_bucket().await;
    put(&client, &bucket, "open/a").await;
    put(&client, &bucket, "closed/a").await;
    (client, bucket, server().await)
}

#[tokio::test]
async fn public_objects_are_read_without_credentials() {
    let (client, bucket, server) = bucket_with_objects().await;
    let read = async |key: &str| get(&server, &format!("/{bucket}/{key}"), &[]).await;
    assert_eq!(read("open/a").await.code, "AccessDenied");
    let statements = json!([allow("*", json!("s3:GetObject"), keys(&bucket, "open/*"))]);
    set_policy(&client, &bucket, statements.clone()).await;
    assert_eq!(read("open/a").await.status, 200);
    let status = client.get_bucket_policy_status().bucket(&bucket).send().await.unwrap();
    assert_eq!(status.policy_status().and_then(|status| status.is_public()), Some(true));
    for closed in ["closed/a", "open", "open/../closed/a", "open%2F..%2Fclosed/a", "open/missing"] {
        assert_eq!(read(closed).await.code, "AccessDenied", "{closed}");
    }
    let path = format!("/{bucket}/open/a");
    assert_eq!(get(&server, &path, &[("versionId", "null")]).await.status, 403, "a version needs s3:GetObjectVersion");
    assert_eq!(get(&server, &path, &[("response-content-type", "text/html")]).await.code, "InvalidRequest");
    assert_eq!(get(&server, &format!("/{bucket}"), &[]).await.code, "AccessDenied");

    let listing = allow("*", json!("s3:ListBucket"), json!(format!("arn:aws:s3:::{bucket}")));
    set_policy(&client, &bucket, json!([statements[0], listing])).await;
    assert_eq!(read("open/missing").await.code, "NoSuchKey", "who may list the bucket may know that a key is missing");
    assert_eq!(get(&server, &format!("/{bucket}"), &[]).await.status, 200);

    client.delete_bucket_policy().bucket(&bucket).send().await.unwrap();
    assert_eq!(read("open/a").await.code, "AccessDenied");
    let gone = client.get_bucket_policy().bucket(&bucket).send().await;
    assert_eq!(code(&gone), "NoSuchBucketPolicy");
}

#[tokio::test]
async fn a_public_access_block_denies_the_public_but_not_named_users() {
    let (client, bucket, server) = bucket_with_objects().await;
    let existing = || client.get_public_access_block().bucket(&bucket).send();
    assert_eq!(code(&existing().await), "NoSuchPublicAccessBlockConfiguration");
    set_policy(&client, &bucket, json!([allow("*", json!("s3:GetObject"), keys(&bucket, "open/*"))])).await;
    let read = async || get(&server, &format!("/{bucket}/open/a"), &[]).await.status;
    assert_eq!(read().await, 200);

    let all = PublicAccessBlockConfiguration::builder().block_public_acls(true).ignore_public_acls(true);
    let all = all.block_public_policy(true).restrict_public_buckets(true).build();
    let put = client.put_public_access_block().bucket(&bucket).public_access_block_configuration(all.clone());
    put.send().await.unwrap();
    assert_eq!(existing().await.unwrap().public_access_block_configuration(), Some(&all));
    assert_eq!(read().await, 403);
    let policy = client.get_bucket_policy().bucket(&bucket).send().await.unwrap().policy.unwrap();
    let again = client.put_bucket_policy().bucket(&bucket).policy(policy).send().await;
    assert_eq!((status(&again), code(&again)), (403, "AccessDenied".to_owned()));

    set_policy(&client, &bucket, json!([allow(&other_account().await, json!("s3:GetObject"), keys(&bucket, "*"))]))
        .await;
    other_client().await.get_object().bucket(&bucket).key("open/a").send().await.unwrap();
    client.delete_public_access_block().bucket(&bucket).send().await.unwrap();
    assert_eq!(code(&existing().await), "NoSuchPublicAccessBlockConfiguration");
}

/// Terraform sets and removes ownership controls.
#[tokio::test]
async fn ownership_controls_are_set_and_deleted() {
    let (client, bucket) = test_bucket().await;
    let put = |ownership| {
        let rule = OwnershipControlsRule::builder().object_ownership(ownership).build().unwrap();
        let controls = OwnershipControls::builder().rules(rule).build().unwrap();
        client.put_bucket_ownership_controls().bucket(&bucket).ownership_controls(controls).send()
    };
    let existing = || client.get_bucket_ownership_controls().bucket(&bucket).send();
    assert_eq!(code(&existing().await), "OwnershipControlsNotFoundError");
    use ObjectOwnership::{BucketOwnerEnforced, BucketOwnerPreferred, ObjectWriter};
    for ownership in [ObjectWriter, BucketOwnerPreferred, BucketOwnerEnforced] {
        put(ownership.clone()).await.unwrap();
        let rules = existing().await.unwrap().ownership_controls.unwrap().rules;
        assert_eq!(rules[0].object_ownership(), &ownership);
    }
    client.delete_bucket_ownership_controls().bucket(&bucket).send().await.unwrap();
    assert_eq!(code(&existing().await), "OwnershipControlsNotFoundError");
}

#[tokio::test]
async fn a_bucket_is_open_to_a_network() {
    let (client, bucket, server) = bucket_with_objects().await;
    let path = format!("/{bucket}/open/a");
    for (network, expected) in [("127.0.0.0/8", 200), ("192.0.2.0/24", 403)] {
        let mut read = allow("*", json!("s3:GetObject"), keys(&bucket, "*"));
        read["Condition"] = json!({"IpAddress": {"aws:SourceIp": network}});
        set_policy(&client, &bucket, json!([read])).await;
        assert_eq!(get(&server, &path, &[]).await.status, expected, "{network}");
        // An `x-forwarded-for` header gives no access, whatever address it names.
        for address in ["192.0.2.1", "127.0.0.1"] {
            let headers = vec![("x-forwarded-for".to_owned(), address.to_owned())];
            let wire = Wire { method: "GET".to_owned(), path: path.clone(), headers, ..Wire::default() };
            assert_eq!(send(&server, wire).await.status, 403, "{network} {address}");
        }
    }
}

#[tokio::test]
async fn headers_cannot_forge_conditions_or_credentials() {
    let (client, bucket, server) = bucket_with_objects().await;
    let mut read = allow("*", json!("s3:GetObject"), keys(&bucket, "*"));
    read["Condition"] = json!({"Bool": {"aws:SecureTransport": "true"}});
    set_policy(&client, &bucket, json!([read])).await;
    let path = format!("/{bucket}/open/a");
    for name in ["securetransport", "aws-securetransport", "x-amz-securetransport", "x-forwarded-proto"] {
        let headers = vec![(name.to_owned(), if name == "x-forwarded-proto" { "https" } else { "true" }.to_owned())];
        let wire = Wire { method: "GET".to_owned(), path: path.clone(), headers, ..Wire::default() };
        assert_eq!(send(&server, wire).await.code, "AccessDenied", "{name}");
    }
    set_policy(&client, &bucket, json!([allow("*", json!("s3:*"), keys(&bucket, "open/*"))])).await;
    for (key, payload, status) in [
        ("closed/b", "STREAMING-UNSIGNED-PAYLOAD-TRAILER", 403),
        ("open/b", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD", 403),
        ("open/b", "STREAMING-UNSIGNED-PAYLOAD-TRAILER", 200),
    ] {
        let headers = [("x-amz-content-sha256", payload), ("x-amz-decoded-content-length", "5")];
        let headers = headers.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        let body = b"5\r\nhello\r\n0\r\n\r\n".to_vec();
        let wire =
            Wire { method: "PUT".to_owned(), path: format!("/{bucket}/{key}"), headers, body, ..Wire::default() };
        assert_eq!(send(&server, wire).await.status, status, "{key} {payload}");
    }
}

#[tokio::test]
async fn another_user_writes_where_they_may() {
    let (client, bucket, _server) = bucket_with_objects().await;
    let outsider = other_client().await;
    let account = other_account().await;
    let actions = json!(["s3:PutObject", "s3:DeleteObject"]);
    set_policy(&client, &bucket, json!([allow(&account, actions, keys(&bucket, "open/*"))])).await;
    put(&outsider, &bucket, "open/b").await;
    assert_eq!(client.get_object().bucket(&bucket).key("open/b").send().await.unwrap().content_length(), Some(300));
    let refused = outsider.put_object().bucket(&bucket).key("closed/b").send().await;
    assert_eq!(code(&refused), "AccessDenied");
    let refused = outsider.put_object().bucket(&bucket).key("open/c").tagging("a=1").send().await;
    assert_eq!(code(&refused), "AccessDenied", "tags need s3:PutObjectTagging");
    let refused = outsider.put_object().bucket(&bucket).key("open/a").if_match("\"0\"").send().await;
    assert_eq!(code(&refused), "AccessDenied", "the result of a condition would reveal the object");
    assert_eq!(code(&outsider.get_object().bucket(&bucket).key("open/a").send().await), "AccessDenied");
    assert_eq!(
        code(&outsider.get_object().bucket(&bucket).key("open/b").send().await),
        "ok",
        "it is the outsider's own"
    );

    let named = |key: &str| ObjectIdentifier::builder().key(key);
    let asked = [
        named("open/b"),
        named("closed/a"),
        named("open/a").version_id("null"),
        // The outcome of this conditional delete would reveal whether the object's ETag matches.
        named("open/a").e_tag("\"0\""),
    ];
    let asked = asked.map(|object| object.build().unwrap()).to_vec();
    let delete = Delete::builder().set_objects(Some(asked)).build().unwrap();
    let deleted = outsider.delete_objects().bucket(&bucket).delete(delete).send().await.unwrap();
    assert_eq!(deleted.deleted().len(), 1);
    let errors: Vec<_> = deleted.errors().iter().map(|error| (error.key(), error.code())).collect();
    assert_eq!(errors, ["closed/a", "open/a", "open/a"].map(|key| (Some(key), Some("AccessDenied"))));

    let owned_by =
        |owner: &str| outsider.put_object().bucket(&bucket).key("open/d").expected_bucket_owner(owner).send();
    assert_eq!(code(&owned_by(&account).await), "AccessDenied", "the outsider does not own the bucket");
    assert_eq!(code(&owned_by(&account_id(UserId::ROOT)).await), "ok");
}

#[tokio::test]
async fn other_accounts_do_not_see_details_that_are_for_the_owner() {
    let (client, bucket, server) = bucket_with_objects().await;
    let outsider = other_client().await;
    let account = other_account().await;
    let lock = || {
        let locked = outsider.put_object().bucket(&bucket).key("closed/b").body(pattern(1, 1).into());
        locked.object_lock_legal_hold_status(ObjectLockLegalHoldStatus::On).send()
    };
    let message = |error: SdkError<PutObjectError>| error.into_service_error().meta().message().map(str::to_owned);
    let without_policy = message(lock().await.unwrap_err());
    let may_read = allow(&account, json!("s3:GetObject"), keys(&bucket, "open/*"));
    let may_list = json!({"Effect": "Allow", "Principal": "*", "Action": "s3:ListBucket",
        "Resource": format!("arn:aws:s3:::{bucket}"), "Condition": {"StringLike": {"s3:prefix": "*a"}}});
    set_policy(&client, &bucket, json!([may_read, may_list])).await;
    assert_eq!(
        message(lock().await.unwrap_err()),
        without_policy,
        "an error must not reveal whether there is a policy"
    );

    client.put_object().bucket(&bucket).key("open/t").tagging("a=1").body(pattern(1, 1).into()).send().await.unwrap();
    let tags =
        async |client: &Client| client.head_object().bucket(&bucket).key("open/t").send().await.unwrap().tag_count();
    assert_eq!((tags(&client).await, tags(&outsider).await), (Some(1), None));

    let listed = outsider.list_objects().bucket(&bucket).prefix("open/a").send().await.unwrap();
    let owner = listed.contents()[0].owner().unwrap();
    assert_eq!(owner.display_name(), Some(""), "the owner signs in with this name");

    let list = async |prefix: String| get(&server, &format!("/{bucket}"), &[("prefix", &prefix)]).await.status;
    assert_eq!(list("a".repeat(1024)).await, 200);
    assert_eq!(list("a".repeat(1025)).await, 403, "longer than any key, and slow to compare");
}

/// Otherwise a user who may write one key could read every other key by copying it there.
#[tokio::test]
async fn a_copy_reads_its_source_as_the_requester() {
    let (client, bucket, _server) = bucket_with_objects().await;
    let outsider = other_client().await;
    let account = other_account().await;
    let own = unique("own");
    outsider.create_bucket().bucket(&own).send().await.unwrap();
    let both = json!([keys(&bucket, "open/*")]);
    set_policy(&client, &bucket, json!([allow(&account, json!(["s3:GetObject", "s3:PutObject"]), both)])).await;
    let copy = async |from: &str, to: (&str, &str)| {
        outsider.copy_object().copy_source(from).bucket(to.0).key(to.1).send().await
    };
    let closed = format!("{bucket}/closed/a");
    assert_eq!(code(&copy(&closed, (&bucket, "open/stolen")).await), "AccessDenied");
    assert_eq!(code(&copy(&closed, (&own, "stolen")).await), "AccessDenied");
    let upload = outsider.create_multipart_upload().bucket(&bucket).key("open/parts").send().await.unwrap();
    let part = outsider.upload_part_copy().bucket(&bucket).key("open/parts").upload_id(upload.upload_id().unwrap());
    assert_eq!(code(&part.part_number(1).copy_source(&closed).send().await), "AccessDenied");

    client.put_object().bucket(&bucket).key("open/tagged").tagging("a=1").send().await.unwrap();
    let tagged = copy(&format!("{bucket}/open/tagged"), (&own, "tagged")).await;
    assert_eq!(code(&tagged), "AccessDenied", "its tags are copied, too, which needs s3:GetObjectTagging");
    assert_eq!(code(&copy(&format!("{bucket}/open/a"), (&own, "a")).await), "ok");
    assert_eq!(code(&copy(&format!("{own}/a"), (&bucket, "open/back")).await), "ok");
    assert_eq!(code(&copy(&format!("{own}/a"), (&bucket, "closed/back")).await), "AccessDenied");
    let back = client.get_object().bucket(&bucket).key("open/back").send().await.unwrap();
    assert!(back.body.collect().await.unwrap().into_bytes() == pattern(300, 1));
}

#[tokio::test]
async fn old_versions_need_a_permission_of_their_own() {
    let (client, bucket, server) = bucket_with_objects().await;
    let enabled = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled).build();
    client.put_bucket_versioning().bucket(&bucket).versioning_configuration(enabled).send().await.unwrap();
    put(&client, &bucket, "open/a").await;
    let path = format!("/{bucket}/open/a");
    let read_old = async || get(&server, &path, &[("versionId", "null")]).await.status;
    set_policy(&client, &bucket, json!([allow("*", json!("s3:GetObject"), keys(&bucket, "*"))])).await;
    assert_eq!(read_old().await, 403);
    let head = other_client().await.head_object().bucket(&bucket).key("open/a").version_id("null").send().await;
    assert_eq!(status(&head), 403);
    set_policy(&client, &bucket, json!([allow("*", json!("s3:GetObjectVersion"), keys(&bucket, "*"))])).await;
    assert_eq!(read_old().await, 200);
    assert_eq!(get(&server, &path, &[]).await.status, 403);
}

#[tokio::test]
async fn the_quota_of_the_owner_counts_and_a_disabled_owner_admits_nobody() {
    let server = server().await;
    let identity = &server.services.identity;
    let user = NewUser { name: unique("small"), admin: false, quota_bytes: Some(1000) };
    let user = identity.create_user(user).await.unwrap();
    let key = identity.create_access_key(user, "").await.unwrap();
    let owner = client_with(&server.endpoint(), &key.access_key, key.secret.expose());
    let outsider = other_client().await;
    let bucket = unique("small-bucket");
    owner.create_bucket().bucket(&bucket).send().await.unwrap();
    set_policy(&owner, &bucket, json!([allow("*", json!(["s3:PutObject", "s3:GetObject"]), keys(&bucket, "*"))])).await;
    let put = async |key: &str, bytes| {
        code(&outsider.put_object().bucket(&bucket).key(key).body(pattern(bytes, 2).into()).send().await)
    };
    assert_eq!(put("a", 900).await, "ok");
    assert_eq!(put("b", 900).await, "QuotaExceeded");
    let path = format!("/{bucket}/a");
    assert_eq!(get(&server, &path, &[]).await.status, 200);
    identity.set_user_enabled(user, false).await.unwrap();
    // A node caches users for at most half a second.
    let shut_out = async {
        while get(&server, &path, &[]).await.status != 403 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(120), shut_out).await.expect("other accounts lose access");
}

#[tokio::test]
async fn the_initiator_of_an_upload_may_list_and_abort_it() {
    let (client, bucket, _server) = bucket_with_objects().await;
    let outsider = other_client().await;
    let write = allow(&other_account().await, json!("s3:PutObject"), keys(&bucket, "*"));
    set_policy(&client, &bucket, json!([write])).await;
    let begin = async |client: &Client| {
        client.create_multipart_upload().bucket(&bucket).key("k").send().await.unwrap().upload_id.unwrap()
    };
    let list_parts =
        async |upload: &str| code(&outsider.list_parts().bucket(&bucket).key("k").upload_id(upload).send().await);
    let abort = async |upload: &str| {
        code(&outsider.abort_multipart_upload().bucket(&bucket).key("k").upload_id(upload).send().await)
    };
    let own = begin(&outsider).await;
    let of_owner = begin(&client).await;
    assert_eq!(
        (list_parts(&of_owner).await, abort(&of_owner).await),
        ("AccessDenied".to_owned(), "AccessDenied".to_owned())
    );
    assert_eq!(list_parts(&own).await, "ok");

    let mut forbid = allow("*", json!("s3:AbortMultipartUpload"), keys(&bucket, "*"));
    forbid["Effect"] = json!("Deny");
    forbid["Condition"] = json!({"StringNotEquals": {"aws:PrincipalAccount": account_id(UserId::ROOT)}});
    set_policy(&client, &bucket, json!([write, forbid])).await;
    assert_eq!((list_parts(&own).await, abort(&own).await), ("ok".to_owned(), "AccessDenied".to_owned()));
    set_policy(&client, &bucket, json!([write])).await;
    assert_eq!((abort(&own).await, abort(&own).await), ("ok".to_owned(), "AccessDenied".to_owned()));
    client
        .list_parts()
        .bucket(&bucket)
        .key("k")
        .upload_id(&of_owner)
        .send()
        .await
        .expect("the owner's upload still exists");
}

/// Terraform and CDK modules deny plain HTTP to everybody, and this test's server uses plain HTTP.
#[tokio::test]
async fn a_deny_for_everybody_applies_to_the_owner() {
    let (client, bucket, _server) = bucket_with_objects().await;
    let everywhere = json!([format!("arn:aws:s3:::{bucket}"), format!("arn:aws:s3:::{bucket}/*")]);
    let deny = |condition: Value| json!([{"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": everywhere, "Condition": condition}]);
    let encrypted = json!({"Bool": {"aws:SecureTransport": "true"}});
    set_policy(&client, &bucket, deny(encrypted)).await;
    put(&client, &bucket, "open/b").await;
    assert_eq!(client.head_object().bucket(&bucket).key("open/b").send().await.unwrap().tag_count(), None);

    set_policy(&client, &bucket, deny(json!({"Bool": {"aws:SecureTransport": "false"}}))).await;
    assert_eq!(code(&client.get_object().bucket(&bucket).key("open/a").send().await), "AccessDenied");
    assert_eq!(code(&client.put_object().bucket(&bucket).key("open/a").send().await), "AccessDenied");
    assert_eq!(code(&client.list_objects_v2().bucket(&bucket).send().await), "AccessDenied");
    assert_eq!(code(&client.get_bucket_versioning().bucket(&bucket).send().await), "AccessDenied");
    assert_eq!(code(&client.delete_bucket().bucket(&bucket).send().await), "AccessDenied");
    assert_eq!(code(&client.get_bucket_policy().bucket(&bucket).send().await), "ok");
    client.delete_bucket_policy().bucket(&bucket).send().await.unwrap();
    assert_eq!(code(&client.get_object().bucket(&bucket).key("open/a").send().await), "ok");
}

/// The owner keeps every right that no statement denies, including metadata that other accounts do not see, locks and
/// conditions.
#[tokio::test]
async fn an_owner_with_a_denied_prefix_is_still_the_owner() {
    let (client, bucket, _server) = bucket_with_objects().await;
    client.put_object().bucket(&bucket).key("open/t").tagging("a=1").send().await.unwrap();
    let deny = json!({"Effect": "Deny", "Principal": "*", "Action": ["s3:DeleteObject", "s3:PutObjectTagging"],
        "Resource": format!("arn:aws:s3:::{bucket}/closed/*")});
    set_policy(&client, &bucket, json!([deny])).await;
    assert_eq!(client.head_object().bucket(&bucket).key("open/t").send().await.unwrap().tag_count(), Some(1));
    assert_eq!(code(&client.get_object().bucket(&bucket).key("none").send().await), "NoSuchKey");
    let tagged = client.put_object().bucket(&bucket).key("closed/a").tagging("a=1").send().await;
    assert_eq!(code(&tagged), "AccessDenied");
    let named = ["open/a", "closed/a"].map(|key| ObjectIdentifier::builder().key(key).build().unwrap());
    let delete = Delete::builder().set_objects(Some(named.to_vec())).build().unwrap();
    let deleted = client.delete_objects().bucket(&bucket).delete(delete).send().await.unwrap();
    assert_eq!((deleted.deleted()[0].key(), deleted.errors()[0].key()), (Some("open/a"), Some("closed/a")));
    let buckets = client.list_objects().bucket(&bucket).send().await.unwrap();
    assert_ne!(buckets.contents()[0].owner().unwrap().display_name(), Some(""));
}

#[tokio::test]
async fn conditions_restrict_home_prefixes_and_uploads() {
    let (client, bucket, _server) = bucket_with_objects().await;
    let outsider = other_client().await;
    let mut home = allow(&other_account().await, json!("s3:PutObject"), keys(&bucket, "home/${aws:username}/*"));
    home["Condition"] = json!({"StringEquals": {"s3:x-amz-acl": "bucket-owner-full-control"}});
    set_policy(&client, &bucket, json!([home])).await;
    let put = async |key: &str, acl: Option<ObjectCannedAcl>| {
        code(&outsider.put_object().bucket(&bucket).key(key).set_acl(acl).send().await)
    };
    let given = || Some(ObjectCannedAcl::BucketOwnerFullControl);
    assert_eq!(put("home/other/a", given()).await, "ok");
    assert_eq!(put("home/other/a", None).await, "AccessDenied");
    assert_eq!(put("home/root/a", given()).await, "AccessDenied");
}

#[tokio::test]
async fn invalid_policies_are_refused() {
    let (client, bucket, _server) = bucket_with_objects().await;
    let set = async |bucket: &str, policy: String| {
        let outcome = client.put_bucket_policy().bucket(bucket).policy(policy).send().await;
        (status(&outcome), code(&outcome))
    };
    let one =
        |whom: &str, action: &str| json!({"Statement": [allow(whom, json!(action), keys(&bucket, "*"))]}).to_string();
    let refused = |status, code: &str| (status, code.to_owned());
    assert_eq!(set(&bucket, "{".to_owned()).await, refused(400, "MalformedPolicy"));
    assert_eq!(set(&bucket, String::new()).await, refused(400, "MalformedPolicy"), "only a deletion removes a policy");
    assert_eq!(set(&bucket, one("*", "s3:PutBucketPolicy")).await, refused(501, "NotImplemented"));
    let pasted = format!("\u{feff}\u{a0}{}", one("*", "s3:PutBucketPolicy").replace('"', "”"));
    assert_eq!(set(&bucket, pasted).await, refused(501, "NotImplemented"), "a pasted policy is understood");
    assert_eq!(set(&bucket, one("000000999999", "s3:GetObject")).await, refused(400, "MalformedPolicy"));
    let renamed = format!("arn:aws:iam::{}:user/nobody", other_account().await);
    assert_eq!(set(&bucket, one(&renamed, "s3:GetObject")).await, refused(400, "MalformedPolicy"));
    let of_nothing = "1B2M2Y8AsgTpgAmY7PhCfg==";
    let changed = client.put_bucket_policy().bucket(&bucket).policy(one("*", "s3:GetObject")).content_md5(of_nothing);
    assert_eq!(code(&changed.send().await), "BadDigest");
    assert_eq!(code(&client.get_bucket_policy().bucket(&bucket).send().await), "NoSuchBucketPolicy");

    let drive = "root--drive";
    // Other tests create the drive too, so an error is ignored.
    let _ = client.create_bucket().bucket(drive).send().await;
    let of_drive = json!({"Statement": [allow("*", json!("s3:GetObject"), keys(drive, "*"))]}).to_string();
    assert_eq!(set(drive, of_drive).await, refused(501, "NotImplemented"), "files of a drive are shared by links");
}
