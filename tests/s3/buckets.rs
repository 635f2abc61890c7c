//! Buckets: creation and deletion, names, listings, locations, and settings that Onggi does not have.

use aws_sdk_s3::types::{
    AccelerateConfiguration, BucketAccelerateStatus, BucketLocationConstraint, CreateBucketConfiguration, Event,
    NotificationConfiguration, ObjectOwnership, Payer, QueueConfiguration, RequestPaymentConfiguration, Tag,
};

use crate::support::{client, code, enable_versioning, other_client, status, test_bucket, unique};

#[tokio::test]
async fn life_of_a_bucket() {
    let client = client().await;
    let name = unique("life");
    assert_eq!(status(&client.head_bucket().bucket(&name).send().await), 404);
    let created = client.create_bucket().bucket(&name).send().await.unwrap();
    assert_eq!(created.location(), Some(format!("/{name}").as_str()));
    client.head_bucket().bucket(&name).send().await.unwrap();
    client.create_bucket().bucket(&name).send().await.expect("in us-east-1, the owner may create it again");
    let locked = client.create_bucket().bucket(&name).object_lock_enabled_for_bucket(true).send().await;
    assert_eq!(
        (status(&locked), code(&locked)),
        (409, "BucketAlreadyOwnedByYou".to_owned()),
        "the existing bucket has no Object Lock"
    );

    client.put_object().bucket(&name).key("k").send().await.unwrap();
    let full = client.delete_bucket().bucket(&name).send().await;
    assert_eq!((status(&full), code(&full)), (409, "BucketNotEmpty".to_owned()));
    client.delete_object().bucket(&name).key("k").send().await.unwrap();
    client.delete_bucket().bucket(&name).send().await.unwrap();
    assert_eq!(code(&client.delete_bucket().bucket(&name).send().await), "NoSuchBucket");
    assert_eq!(code(&client.list_objects_v2().bucket(&name).send().await), "NoSuchBucket");

    client.create_bucket().bucket(&name).send().await.unwrap();
    let listed = client.list_objects_v2().bucket(&name).send().await.unwrap();
    assert_eq!(listed.key_count(), Some(0), "a new bucket has no objects of an old one with the same name");
}

#[tokio::test]
async fn nobody_reaches_another_users_bucket() {
    let (client, bucket) = test_bucket().await;
    client.put_object().bucket(&bucket).key("k").send().await.unwrap();
    let other = other_client().await;
    let taken = other.create_bucket().bucket(&bucket).send().await;
    assert_eq!((status(&taken), code(&taken)), (409, "BucketAlreadyExists".to_owned()));
    let denied = other.get_object().bucket(&bucket).key("k").send().await;
    assert_eq!((status(&denied), code(&denied)), (403, "AccessDenied".to_owned()));
    assert_eq!(code(&other.put_object().bucket(&bucket).key("k").send().await), "AccessDenied");
    assert_eq!(code(&other.delete_object().bucket(&bucket).key("k").send().await), "AccessDenied");
    assert_eq!(code(&other.list_objects_v2().bucket(&bucket).send().await), "AccessDenied");
    assert_eq!(code(&other.delete_bucket().bucket(&bucket).send().await), "AccessDenied");
    assert_eq!(status(&other.head_bucket().bucket(&bucket).send().await), 403);
    let own = unique("other");
    other.create_bucket().bucket(&own).send().await.unwrap();
    let copied = other.copy_object().bucket(&own).key("k").copy_source(format!("{bucket}/k")).send().await;
    assert_eq!(code(&copied), "AccessDenied");
    let names: Vec<_> = other.list_buckets().send().await.unwrap().buckets.unwrap_or_default();
    assert!(names.iter().all(|listed| listed.name() != Some(bucket.as_str())));
}

#[tokio::test]
async fn names_are_checked() {
    let client = client().await;
    for name in ["Ab", "a_b_c", "192.168.1.1", "abc-s3alias"] {
        assert_eq!(code(&client.create_bucket().bucket(name).send().await), "InvalidBucketName", "{name}");
    }
}

#[tokio::test]
async fn buckets_are_listed_in_pages() {
    let client = client().await;
    let prefix = unique("page");
    let mut names: Vec<_> = (0..5).map(|number| format!("{prefix}-{number}")).collect();
    for name in &names {
        client.create_bucket().bucket(name).send().await.unwrap();
    }
    let mut listed = Vec::new();
    let mut token = None;
    loop {
        let page =
            client.list_buckets().prefix(&prefix).max_buckets(2).set_continuation_token(token).send().await.unwrap();
        assert!(page.buckets().len() <= 2);
        listed.extend(page.buckets().iter().filter_map(|bucket| bucket.name().map(str::to_owned)));
        token = page.continuation_token().map(str::to_owned);
        if token.is_none() {
            break;
        }
    }
    names.sort();
    assert_eq!(listed, names);
}

#[tokio::test]
async fn the_location_constraint_is_returned() {
    let client = client().await;
    let here = unique("here");
    let there = unique("there");
    client.create_bucket().bucket(&here).send().await.unwrap();
    let configuration =
        CreateBucketConfiguration::builder().location_constraint(BucketLocationConstraint::EuNorth1).build();
    client.create_bucket().bucket(&there).create_bucket_configuration(configuration).send().await.unwrap();
    let again = client.create_bucket().bucket(&there).send().await;
    assert_eq!(code(&again), "BucketAlreadyOwnedByYou", "only allowed in us-east-1");
    let location = |name: String| client.get_bucket_location().bucket(name).send();
    assert_eq!(location(here).await.unwrap().location_constraint().map(|l| l.as_str()).unwrap_or(""), "");
    assert_eq!(location(there.clone()).await.unwrap().location_constraint().unwrap().as_str(), "eu-north-1");
    let head = client.head_bucket().bucket(&there).send().await.unwrap();
    assert_eq!(head.bucket_region(), Some("eu-north-1"));
}

#[tokio::test]
async fn unsupported_settings_are_reported_as_absent() {
    let (client, bucket) = test_bucket().await;
    assert_eq!(code(&client.get_bucket_policy().bucket(&bucket).send().await), "NoSuchBucketPolicy");
    assert_eq!(code(&client.get_bucket_cors().bucket(&bucket).send().await), "NoSuchCORSConfiguration");
    assert_eq!(code(&client.get_bucket_tagging().bucket(&bucket).send().await), "NoSuchTagSet");
    assert_eq!(
        code(&client.get_bucket_encryption().bucket(&bucket).send().await),
        "ServerSideEncryptionConfigurationNotFoundError"
    );
    assert_eq!(
        code(&client.get_object_lock_configuration().bucket(&bucket).send().await),
        "ObjectLockConfigurationNotFoundError"
    );
    assert_eq!(code(&client.get_bucket_policy().bucket(unique("none")).send().await), "NoSuchBucket");

    assert!(client.get_bucket_logging().bucket(&bucket).send().await.unwrap().logging_enabled().is_none());
    let notification = client.get_bucket_notification_configuration().bucket(&bucket).send().await.unwrap();
    assert!(notification.topic_configurations().is_empty());
    let to_nobody =
        QueueConfiguration::builder().queue_arn("arn:minio:sqs::nobody:webhook").events(Event::S3ObjectCreated);
    let to_nobody = NotificationConfiguration::builder().queue_configurations(to_nobody.build().unwrap()).build();
    let refused = client.put_bucket_notification_configuration().bucket(&bucket).notification_configuration(to_nobody);
    assert_eq!(code(&refused.send().await), "InvalidArgument", "there is no target with this name");
    let accelerate = |bucket: &str, status| {
        let configuration = AccelerateConfiguration::builder().status(status).build();
        client.put_bucket_accelerate_configuration().bucket(bucket).accelerate_configuration(configuration).send()
    };
    accelerate(&bucket, BucketAccelerateStatus::Suspended).await.unwrap();
    assert_eq!(code(&accelerate(&bucket, BucketAccelerateStatus::Enabled).await), "NotImplemented");
    assert_eq!(code(&accelerate(&unique("none"), BucketAccelerateStatus::Suspended).await), "NoSuchBucket");
    let set_payer = |payer| {
        let configuration = RequestPaymentConfiguration::builder().payer(payer).build().unwrap();
        client.put_bucket_request_payment().bucket(&bucket).request_payment_configuration(configuration).send()
    };
    set_payer(Payer::BucketOwner).await.unwrap();
    assert_eq!(code(&set_payer(Payer::Requester).await), "NotImplemented");
    assert_eq!(code(&set_payer(Payer::from("Nobody")).await), "MalformedXML");
    assert!(client.get_bucket_accelerate_configuration().bucket(&bucket).send().await.unwrap().status().is_none());
    let payer = client.get_bucket_request_payment().bucket(&bucket).send().await.unwrap();
    assert_eq!(payer.payer(), Some(&Payer::BucketOwner));
    assert_eq!(code(&client.get_bucket_logging().bucket(unique("none")).send().await), "NoSuchBucket");

    client.delete_bucket_policy().bucket(&bucket).send().await.unwrap();
    client.delete_public_access_block().bucket(&bucket).send().await.unwrap();
    assert_eq!(code(&client.delete_bucket_policy().bucket(unique("none")).send().await), "NoSuchBucket");
}

#[tokio::test]
async fn a_bucket_has_its_creation_settings_from_the_start() {
    let client = client().await;
    let name = unique("made");
    let tag = |value: &str| Tag::builder().key("team").value(value).build().unwrap();
    let create = |value: &str| {
        let configuration = CreateBucketConfiguration::builder().tags(tag(value)).build();
        let create = client.create_bucket().bucket(&name).create_bucket_configuration(configuration);
        create.object_ownership(ObjectOwnership::BucketOwnerEnforced).send()
    };
    create("red").await.unwrap();
    create("red").await.expect("repeating the same request is no error");
    assert_eq!(code(&create("blue").await), "BucketAlreadyOwnedByYou", "the bucket has other tags");
    let tags = client.get_bucket_tagging().bucket(&name).send().await.unwrap();
    assert_eq!(tags.tag_set(), [tag("red")]);
    let controls = client.get_bucket_ownership_controls().bucket(&name).send().await.unwrap();
    let rules = controls.ownership_controls.unwrap().rules;
    assert_eq!(rules[0].object_ownership(), &ObjectOwnership::BucketOwnerEnforced);
}

/// `mc rb --force` deletes the objects itself; other MinIO clients leave that to the server.
#[tokio::test]
async fn minio_clients_delete_a_bucket_with_all_that_is_in_it() {
    let (client, bucket) = test_bucket().await;
    enable_versioning(&client, &bucket).await;
    for key in ["a", "a", "b/c"] {
        client.put_object().bucket(&bucket).key(key).send().await.unwrap();
    }
    client.delete_object().bucket(&bucket).key("a").send().await.unwrap();
    let forced = |value: &'static str| {
        let delete = client.delete_bucket().bucket(&bucket).customize();
        delete.mutate_request(move |request| {
            request.headers_mut().insert("x-minio-force-delete", value);
        })
    };
    assert_eq!(code(&forced("perhaps").send().await), "InvalidArgument");
    assert_eq!(code(&forced("false").send().await), "BucketNotEmpty");
    let below = client.delete_object().bucket(&bucket).key("b").customize().mutate_request(|request| {
        request.headers_mut().insert("x-minio-force-delete", "true");
    });
    assert_eq!(code(&below.send().await), "NotImplemented", "MinIO would delete all keys that begin with b");
    forced("true").send().await.unwrap();
    assert_eq!(status(&client.head_bucket().bucket(&bucket).send().await), 404);

    let locked = unique("locked");
    client.create_bucket().bucket(&locked).object_lock_enabled_for_bucket(true).send().await.unwrap();
    let forced = client.delete_bucket().bucket(&locked).customize().mutate_request(|request| {
        request.headers_mut().insert("x-minio-force-delete", "true");
    });
    assert_eq!(code(&forced.send().await), "MethodNotAllowed");
}
