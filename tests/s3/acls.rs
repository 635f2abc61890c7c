//! Tests access control lists: what they grant, what stays private, and which lists are refused. Anonymous requests are
//! sent without credentials.

use aws_sdk_s3::Client;
use aws_sdk_s3::operation::get_bucket_acl::GetBucketAclOutput;
use aws_sdk_s3::types::builders::PublicAccessBlockConfigurationBuilder;
use aws_sdk_s3::types::{
    AccessControlPolicy, BucketCannedAcl, CompletedMultipartUpload, CompletedPart, Grant, Grantee, ObjectCannedAcl,
    ObjectOwnership, OwnershipControls, OwnershipControlsRule, Permission, PublicAccessBlockConfiguration, Type,
};
use onggi_s3::owner::canonical_id;
use serde_json::json;

use crate::policies::{allow, get, keys, other_account, send, set_policy};
use crate::signatures::wire::Wire;
use crate::support::{
    SharedClient, client, code, enable_versioning, other_client, pattern, server, status, test_bucket, unique,
};

const ALL_USERS: &str = "http://acs.amazonaws.com/groups/global/AllUsers";

/// The status of a GET without credentials.
async fn read(bucket: &str, key: &str) -> u16 {
    get(&*server().await, &format!("/{bucket}/{key}"), &[]).await.status
}

async fn put(client: &Client, bucket: &str, key: &str, acl: Option<ObjectCannedAcl>) -> String {
    let put = client.put_object().bucket(bucket).key(key).set_acl(acl).body(pattern(300, 1).into());
    code(&put.send().await)
}

async fn set_ownership(client: &Client, bucket: &str, ownership: ObjectOwnership) -> String {
    let rule = OwnershipControlsRule::builder().object_ownership(ownership).build().unwrap();
    let controls = OwnershipControls::builder().rules(rule).build().unwrap();
    code(&client.put_bucket_ownership_controls().bucket(bucket).ownership_controls(controls).send().await)
}

async fn other_id() -> String {
    canonical_id(server().await.services.identity.user_by_name("other").await.unwrap().id)
}

/// Returns a bucket that everybody may write to, with clients for its owner and for another user.
async fn open_bucket() -> (SharedClient, String, SharedClient) {
    let (client, bucket) = test_bucket().await;
    client.put_bucket_acl().bucket(&bucket).acl(BucketCannedAcl::PublicReadWrite).send().await.unwrap();
    (client, bucket, other_client().await)
}

fn grantees_and_permissions(grants: &[Grant]) -> Vec<(String, String)> {
    let show = |grant: &Grant| {
        let grantee = grant.grantee().unwrap();
        let whom = grantee.uri().or(grantee.id()).unwrap().trim_start_matches('0');
        (whom.to_owned(), grant.permission().unwrap().as_str().to_owned())
    };
    grants.iter().map(show).collect()
}

#[tokio::test]
async fn a_public_bucket_cannot_be_created_again_as_a_private_one() {
    let (client, private) = test_bucket().await;
    let (_, public, _) = open_bucket().await;
    let create = |bucket: &str, acl| client.create_bucket().bucket(bucket).set_acl(acl).send();
    assert_eq!(code(&create(&public, Some(BucketCannedAcl::Private)).await), "BucketAlreadyOwnedByYou");
    create(&public, Some(BucketCannedAcl::PublicReadWrite)).await.expect("it has that ACL");
    create(&public, None).await.expect("no ACL is requested");
    create(&private, Some(BucketCannedAcl::Private)).await.expect("it is private");
}

/// Terraform reads the ACL of every bucket, and many clients set the default one.
#[tokio::test]
async fn everything_is_private_to_its_owner_by_default() {
    let (client, bucket) = test_bucket().await;
    assert_eq!(put(&client, &bucket, "k", None).await, "ok");
    let of_bucket = client.get_bucket_acl().bucket(&bucket).send().await.unwrap();
    let of_object = client.get_object_acl().bucket(&bucket).key("k").send().await.unwrap();
    assert_eq!((of_bucket.owner(), of_bucket.grants()), (of_object.owner(), of_object.grants()));
    let [grant] = of_bucket.grants() else { panic!("{:?}", of_bucket.grants()) };
    assert_eq!(grant.permission(), Some(&Permission::FullControl));
    assert_eq!(grant.grantee().unwrap().r#type(), &Type::CanonicalUser);
    assert_eq!(grant.grantee().unwrap().id(), of_bucket.owner().unwrap().id());
    assert_eq!(code(&client.get_object_acl().bucket(&bucket).key("none").send().await), "NoSuchKey");

    let put = || client.put_bucket_acl().bucket(&bucket);
    put().acl(BucketCannedAcl::Private).send().await.unwrap();
    let same = AccessControlPolicy::builder().set_owner(of_bucket.owner().cloned()).grants(grant.clone());
    put().access_control_policy(same.build()).send().await.unwrap();
    client.put_object_acl().bucket(&bucket).key("k").acl(ObjectCannedAcl::Private).send().await.unwrap();
    assert_eq!(code(&put().send().await), "MissingSecurityHeader");
    assert_eq!((read(&bucket, "k").await, read(&bucket, "").await), (403, 403));
    let other = other_client().await;
    assert_eq!(code(&other.get_object().bucket(&bucket).key("k").send().await), "AccessDenied");
    assert_eq!(code(&other.get_object_acl().bucket(&bucket).key("k").send().await), "AccessDenied");
    assert_eq!(code(&other.get_bucket_acl().bucket(&bucket).send().await), "AccessDenied");
    let publish = other.put_object_acl().bucket(&bucket).key("k").acl(ObjectCannedAcl::PublicRead);
    assert_eq!(code(&publish.send().await), "AccessDenied");
}

/// Mastodon, and plugins of WordPress and Laravel, send `x-amz-acl: public-read` with each upload.
#[tokio::test]
async fn a_public_read_object_is_readable_by_everybody() {
    let (client, bucket) = test_bucket().await;
    assert_eq!(put(&client, &bucket, "public", Some(ObjectCannedAcl::PublicRead)).await, "ok");
    assert_eq!(put(&client, &bucket, "private", Some(ObjectCannedAcl::Private)).await, "ok");
    assert_eq!(read(&bucket, "public").await, 200);
    assert_eq!((read(&bucket, "private").await, read(&bucket, "missing").await), (403, 403));
    assert_eq!(read(&bucket, "").await, 403, "an object opens no bucket");
    for query in ["acl", "tagging", "attributes", "uploads", "retention"] {
        let answer = get(&*server().await, &format!("/{bucket}/public"), &[(query, "")]).await;
        assert_ne!(answer.status, 200, "{query}");
    }
    for method in ["PUT", "DELETE", "POST"] {
        let wire = Wire { method: method.to_owned(), path: format!("/{bucket}/public"), ..Wire::default() };
        let status = send(&*server().await, wire).await.status;
        assert!((400..500).contains(&status), "{method}: {status}");
    }

    let upload = client.create_multipart_upload().bucket(&bucket).key("parts").acl(ObjectCannedAcl::PublicRead);
    let upload = upload.send().await.unwrap().upload_id.unwrap();
    let part = client.upload_part().bucket(&bucket).key("parts").upload_id(&upload).part_number(1);
    let part = part.body(pattern(300, 1).into()).send().await.unwrap();
    let part = CompletedPart::builder().part_number(1).set_e_tag(part.e_tag).build();
    let complete = client.complete_multipart_upload().bucket(&bucket).key("parts").upload_id(&upload);
    complete.multipart_upload(CompletedMultipartUpload::builder().parts(part).build()).send().await.unwrap();
    assert_eq!(read(&bucket, "parts").await, 200);

    let copy = |key: &str, acl| {
        client.copy_object().copy_source(format!("{bucket}/public")).bucket(&bucket).key(key).set_acl(acl).send()
    };
    copy("copy", None).await.unwrap();
    copy("public-copy", Some(ObjectCannedAcl::PublicRead)).await.unwrap();
    assert_eq!((read(&bucket, "copy").await, read(&bucket, "public-copy").await), (403, 200));

    // Mastodon does this when it suspends an account.
    client.put_object_acl().bucket(&bucket).key("public").acl(ObjectCannedAcl::Private).send().await.unwrap();
    assert_eq!(read(&bucket, "public").await, 403);
    client.put_object_acl().bucket(&bucket).key("public").acl(ObjectCannedAcl::PublicRead).send().await.unwrap();
    assert_eq!(read(&bucket, "public").await, 200);
    assert_eq!(put(&client, &bucket, "public", None).await, "ok");
    assert_eq!(read(&bucket, "public").await, 403, "a new object is private, whatever was there before");
}

#[tokio::test]
async fn each_version_has_its_own_acl() {
    let (client, bucket) = test_bucket().await;
    enable_versioning(&client, &bucket).await;
    let put = async |acl| {
        let put = client.put_object().bucket(&bucket).key("k").acl(acl).body(pattern(300, 1).into());
        put.send().await.unwrap().version_id.unwrap()
    };
    let public = put(ObjectCannedAcl::PublicRead).await;
    let private = put(ObjectCannedAcl::Private).await;
    let path = format!("/{bucket}/k");
    let read = async |version: &str| get(&*server().await, &path, &[("versionId", version)]).await.status;
    assert_eq!((read(&public).await, read(&private).await), (200, 403));
    assert_eq!(get(&*server().await, &path, &[]).await.status, 403);
    let open = client.put_object_acl().bucket(&bucket).key("k").version_id(&private).acl(ObjectCannedAcl::PublicRead);
    open.send().await.unwrap();
    let close = client.put_object_acl().bucket(&bucket).key("k").version_id(&public).acl(ObjectCannedAcl::Private);
    close.send().await.unwrap();
    assert_eq!((read(&public).await, read(&private).await), (403, 200));
    let marker = client.delete_object().bucket(&bucket).key("k").send().await.unwrap().version_id.unwrap();
    assert_eq!((read(&marker).await, get(&*server().await, &path, &[]).await.status), (403, 403));
}

#[tokio::test]
async fn grants_name_users_and_groups() {
    let (client, bucket) = test_bucket().await;
    let other = other_client().await;
    let id = other_id().await;
    let put = client.put_object().bucket(&bucket).key("k").body(pattern(300, 1).into());
    put.grant_read(format!("id=\"{id}\"")).grant_read_acp(format!("uri=\"{ALL_USERS}\"")).send().await.unwrap();
    assert_eq!(code(&other.get_object().bucket(&bucket).key("k").send().await), "ok");
    assert_eq!(read(&bucket, "k").await, 403);
    let acl = get(&*server().await, &format!("/{bucket}/k"), &[("acl", "")]).await;
    assert_eq!(acl.status, 200);
    let copy = other.copy_object().copy_source(format!("{bucket}/k")).bucket(&bucket).key("copy").send().await;
    assert_eq!(code(&copy), "AccessDenied", "reading is not writing");

    let seen = client.get_object_acl().bucket(&bucket).key("k").send().await.unwrap();
    let id = id.trim_start_matches('0').to_owned();
    let expected = [(id.clone(), "READ".to_owned()), (ALL_USERS.to_owned(), "READ_ACP".to_owned())];
    assert_eq!(grantees_and_permissions(seen.grants()), expected, "the owner is not added");
    assert_eq!(code(&client.get_object().bucket(&bucket).key("k").send().await), "ok", "and has access anyway");

    // Read the list, change it and write it back, as tools do.
    let mut grants = seen.grants.unwrap();
    grants.remove(0);
    let policy = AccessControlPolicy::builder().set_owner(seen.owner).set_grants(Some(grants)).build();
    client.put_object_acl().bucket(&bucket).key("k").access_control_policy(policy).send().await.unwrap();
    assert_eq!(code(&other.get_object().bucket(&bucket).key("k").send().await), "AccessDenied");
}

#[tokio::test]
async fn another_account_with_full_control_of_a_bucket_gets_only_what_acls_grant() {
    let (client, bucket) = test_bucket().await;
    let other = other_client().await;
    let id = other_id().await;
    assert_eq!(put(&client, &bucket, "k", None).await, "ok");
    let grant = client.put_bucket_acl().bucket(&bucket).grant_full_control(format!("id={id}"));
    grant.send().await.unwrap();
    assert_eq!(code(&other.list_objects_v2().bucket(&bucket).send().await), "ok");
    assert_eq!(code(&other.head_bucket().bucket(&bucket).send().await), "ok");
    let acl: GetBucketAclOutput = other.get_bucket_acl().bucket(&bucket).send().await.unwrap();
    assert_eq!(grantees_and_permissions(acl.grants()).len(), 1);
    assert_eq!(code(&other.get_object().bucket(&bucket).key("k").send().await), "AccessDenied");
    assert_eq!(code(&other.get_object().bucket(&bucket).key("none").send().await), "NoSuchKey");
    assert_eq!(code(&other.delete_object().bucket(&bucket).key("k").send().await), "AccessDenied");
    assert_eq!(code(&other.get_bucket_policy().bucket(&bucket).send().await), "AccessDenied");
    assert_eq!(code(&other.put_bucket_acl().bucket(&bucket).acl(BucketCannedAcl::Private).send().await), "ok");
    assert_eq!(code(&other.list_objects_v2().bucket(&bucket).send().await), "AccessDenied");
    assert_eq!(code(&client.list_objects_v2().bucket(&bucket).send().await), "ok");
}

#[tokio::test]
async fn the_writer_owns_an_object_unless_ownership_is_handed_over() {
    let (client, bucket, other) = open_bucket().await;
    let owner = async |key: &str| {
        let acl = client.get_object_acl().bucket(&bucket).key(key).send().await.unwrap();
        acl.owner.unwrap().id.unwrap()
    };
    assert_eq!(put(&other, &bucket, "own", None).await, "ok");
    assert_eq!(put(&other, &bucket, "given", Some(ObjectCannedAcl::BucketOwnerFullControl)).await, "ok");
    let root = client.get_bucket_acl().bucket(&bucket).send().await.unwrap().owner.unwrap().id.unwrap();
    assert_eq!((owner("own").await, owner("given").await), (other_id().await, root.clone()));
    let reads = async |client: &Client, key: &str| code(&client.get_object().bucket(&bucket).key(key).send().await);
    assert_eq!(
        (reads(&other, "own").await, reads(&other, "given").await),
        ("ok".to_owned(), "AccessDenied".to_owned())
    );
    assert_eq!((reads(&client, "own").await, reads(&client, "given").await), ("ok".to_owned(), "ok".to_owned()));

    assert_eq!(set_ownership(&client, &bucket, ObjectOwnership::ObjectWriter).await, "ok");
    assert_eq!(put(&other, &bucket, "given", Some(ObjectCannedAcl::BucketOwnerFullControl)).await, "ok");
    assert_eq!((owner("given").await, reads(&other, "given").await), (other_id().await, "ok".to_owned()));
    let publish = other.put_object_acl().bucket(&bucket).key("given").acl(ObjectCannedAcl::PublicRead);
    assert_eq!(code(&publish.send().await), "ok");
    assert_eq!(read(&bucket, "given").await, 200);

    client.put_bucket_acl().bucket(&bucket).acl(BucketCannedAcl::Private).send().await.unwrap();
    assert_eq!(set_ownership(&client, &bucket, ObjectOwnership::BucketOwnerEnforced).await, "ok");
    assert_eq!((owner("given").await, reads(&other, "given").await), (root, "AccessDenied".to_owned()));
    assert_eq!(read(&bucket, "given").await, 403);
}

/// Buckets with such policies already exist, and their owners never agreed to objects being published.
#[tokio::test]
async fn a_policy_that_lets_others_write_does_not_let_them_publish() {
    let (client, bucket) = test_bucket().await;
    let other = other_client().await;
    let account = other_account().await;
    set_policy(&client, &bucket, json!([allow(&account, json!("s3:PutObject"), keys(&bucket, "*"))])).await;
    let publish = || other.put_object_acl().bucket(&bucket).key("k").acl(ObjectCannedAcl::PublicRead).send();
    for closed in [ObjectCannedAcl::Private, ObjectCannedAcl::BucketOwnerRead, ObjectCannedAcl::BucketOwnerFullControl]
    {
        assert_eq!(put(&other, &bucket, "k", Some(closed)).await, "ok");
    }
    assert_eq!(put(&other, &bucket, "k", None).await, "ok");
    assert_eq!(put(&other, &bucket, "k", Some(ObjectCannedAcl::PublicRead)).await, "AccessDenied");
    assert_eq!(code(&publish().await), "AccessDenied");
    let actions = json!(["s3:PutObject", "s3:PutObjectAcl"]);
    set_policy(&client, &bucket, json!([allow(&account, actions, keys(&bucket, "*"))])).await;
    assert_eq!(code(&publish().await), "ok");
    assert_eq!(put(&other, &bucket, "k", Some(ObjectCannedAcl::PublicRead)).await, "ok");
    assert_eq!(read(&bucket, "k").await, 200);
}

#[tokio::test]
async fn the_public_access_block_overrides_public_acls() {
    let (client, bucket) = test_bucket().await;
    let block = |builder: PublicAccessBlockConfigurationBuilder| {
        client.put_public_access_block().bucket(&bucket).public_access_block_configuration(builder.build()).send()
    };
    assert_eq!(put(&client, &bucket, "k", Some(ObjectCannedAcl::PublicRead)).await, "ok");
    block(PublicAccessBlockConfiguration::builder().ignore_public_acls(true)).await.unwrap();
    assert_eq!(read(&bucket, "k").await, 403);
    let acl = client.get_object_acl().bucket(&bucket).key("k").send().await.unwrap();
    assert_eq!(acl.grants().len(), 1, "shows what counts");
    assert_eq!(put(&client, &bucket, "other", Some(ObjectCannedAcl::PublicRead)).await, "ok");

    block(PublicAccessBlockConfiguration::builder().block_public_acls(true)).await.unwrap();
    assert_eq!(read(&bucket, "k").await, 200);
    for acl in [ObjectCannedAcl::PublicRead, ObjectCannedAcl::AuthenticatedRead] {
        assert_eq!(put(&client, &bucket, "new", Some(acl.clone())).await, "AccessDenied");
        let put = client.put_object_acl().bucket(&bucket).key("k").acl(acl.clone()).send().await;
        assert_eq!(code(&put), "AccessDenied");
    }
    let of_bucket = client.put_bucket_acl().bucket(&bucket).acl(BucketCannedAcl::PublicRead).send().await;
    assert_eq!((status(&of_bucket), code(&of_bucket)), (403, "AccessDenied".to_owned()));
    assert_eq!(status(&client.head_object().bucket(&bucket).key("new").send().await), 404, "nothing was stored");
}

#[tokio::test]
async fn acls_are_refused_when_the_bucket_owner_is_enforced() {
    let (client, bucket) = test_bucket().await;
    client.put_bucket_acl().bucket(&bucket).acl(BucketCannedAcl::PublicRead).send().await.unwrap();
    let enforced = async || set_ownership(&client, &bucket, ObjectOwnership::BucketOwnerEnforced).await;
    assert_eq!(enforced().await, "InvalidBucketAclWithObjectOwnership");
    client.put_bucket_acl().bucket(&bucket).acl(BucketCannedAcl::Private).send().await.unwrap();
    assert_eq!(put(&client, &bucket, "k", Some(ObjectCannedAcl::PublicRead)).await, "ok");
    assert_eq!((enforced().await, read(&bucket, "k").await), ("ok".to_owned(), 403));
    assert_eq!(put(&client, &bucket, "k2", Some(ObjectCannedAcl::PublicRead)).await, "AccessControlListNotSupported");
    // Nextcloud sends the `private` ACL with each upload.
    assert_eq!(put(&client, &bucket, "k2", Some(ObjectCannedAcl::Private)).await, "ok");
    client.delete_bucket_ownership_controls().bucket(&bucket).send().await.unwrap();
    assert_eq!(read(&bucket, "k").await, 200, "its list was kept");

    let create = |acl, ownership| {
        let create = client.create_bucket().bucket(unique("made")).acl(acl);
        create.object_ownership(ownership).send()
    };
    let both = create(BucketCannedAcl::PublicRead, ObjectOwnership::BucketOwnerEnforced).await;
    assert_eq!(code(&both), "InvalidBucketAclWithObjectOwnership");
    // Terraform always sends the `private` ACL.
    create(BucketCannedAcl::Private, ObjectOwnership::BucketOwnerEnforced).await.unwrap();
    create(BucketCannedAcl::PublicRead, ObjectOwnership::ObjectWriter).await.unwrap();
}

#[tokio::test]
async fn a_bucket_can_be_created_with_an_open_acl() {
    let client = client().await;
    let bucket = unique("open");
    let create = || client.create_bucket().bucket(&bucket).acl(BucketCannedAcl::PublicRead).send();
    create().await.unwrap();
    create().await.expect("repeating the same request is no error");
    assert_eq!(put(&client, &bucket, "k", None).await, "ok");
    assert_eq!((read(&bucket, "").await, read(&bucket, "k").await), (200, 403));
    assert_eq!(read(&bucket, "missing").await, 404, "who may list the bucket may know that a key is missing");
}

#[tokio::test]
async fn invalid_acls_are_refused() {
    let (client, bucket) = test_bucket().await;
    assert_eq!(put(&client, &bucket, "k", None).await, "ok");
    assert_eq!(put(&client, &bucket, "k", Some(ObjectCannedAcl::from("public"))).await, "InvalidArgument");
    let put = || client.put_object_acl().bucket(&bucket).key("k");
    let both = put().acl(ObjectCannedAcl::Private).grant_read(format!("uri={ALL_USERS}"));
    assert_eq!(code(&both.send().await), "InvalidRequest");
    let nobody = format!("id={}", canonical_id(onggi_cluster::id::UserId(999_999)));
    assert_eq!(code(&put().grant_read(nobody).send().await), "InvalidArgument");
    let of_body = |whom: Grantee| {
        let grant = Grant::builder().grantee(whom).permission(Permission::Read).build();
        let owner = aws_sdk_s3::types::Owner::builder().id(canonical_id(onggi_cluster::id::UserId::ROOT)).build();
        AccessControlPolicy::builder().owner(owner).grants(grant).build()
    };
    let email = Grantee::builder().r#type(Type::AmazonCustomerByEmail).email_address("a@example.com").build().unwrap();
    let email = put().access_control_policy(of_body(email)).send().await;
    assert_eq!((status(&email), code(&email)), (405, "MethodNotAllowed".to_owned()));
    let everybody = || of_body(Grantee::builder().r#type(Type::Group).uri(ALL_USERS).build().unwrap());
    let body_and_header = put().access_control_policy(everybody()).acl(ObjectCannedAcl::Private).send().await;
    assert_eq!(code(&body_and_header), "UnexpectedContent");
    assert_eq!(read(&bucket, "k").await, 403, "nothing was changed");
    assert_eq!(code(&put().access_control_policy(everybody()).send().await), "ok");
    assert_eq!(read(&bucket, "k").await, 200);
}

/// Files of a drive are shared by links only.
#[tokio::test]
async fn a_drive_has_no_acls() {
    let client = client().await;
    let drive = "root--drive";
    // Other tests create the drive too, so an error is ignored.
    let _ = client.create_bucket().bucket(drive).send().await;
    let key = unique("acl");
    assert_eq!(put(&client, drive, &key, Some(ObjectCannedAcl::PublicRead)).await, "AccessControlListNotSupported");
    assert_eq!(put(&client, drive, &key, Some(ObjectCannedAcl::Private)).await, "ok");
    let publish = client.put_object_acl().bucket(drive).key(&key).acl(ObjectCannedAcl::PublicRead).send().await;
    assert_eq!(code(&publish), "AccessControlListNotSupported");
    let open = client.put_bucket_acl().bucket(drive).acl(BucketCannedAcl::PublicRead).send().await;
    assert_eq!(code(&open), "AccessControlListNotSupported");
    assert_eq!(read(drive, &key).await, 403);
}
