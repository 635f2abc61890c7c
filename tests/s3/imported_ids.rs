//! Versions that were imported with the ids that they had in MinIO.

use aws_sdk_s3::Client;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart, Delete, ObjectCannedAcl, ObjectIdentifier};

use crate::support::{SharedClient, code, enable_versioning, other_client, test_bucket, unique};

const OLD: &str = "ffffffff-0000-4000-8000-000000000001";
const NEW: &str = "eeeeeeee-0000-4000-8000-000000000002";
const MARKER: &str = "dddddddd-0000-4000-8000-000000000003";

fn inner_id(ms: u128) -> String {
    format!("{:032x}", ms << 80)
}

async fn import(client: &Client, bucket: &str, ms: u128, id: &str) -> String {
    let origin = format!("{ms} {} {id}", inner_id(ms));
    if id == MARKER {
        let delete = client.delete_object().bucket(bucket).key("k").customize().mutate_request(move |request| {
            request.headers_mut().insert("x-amz-onggi-origin", origin.clone());
        });
        return code(&delete.send().await);
    }
    let put = client.put_object().bucket(bucket).key("k").customize().mutate_request(move |request| {
        request.headers_mut().insert("x-amz-onggi-origin", origin.clone());
    });
    let put = put.send().await;
    assert!(put.iter().all(|put| put.version_id() == Some(id)));
    code(&put)
}

async fn imported() -> (SharedClient, String) {
    let (client, bucket) = test_bucket().await;
    enable_versioning(&client, &bucket).await;
    for (ms, id) in [(1000, OLD), (2000, NEW), (3000, MARKER)] {
        assert_eq!(import(&client, &bucket, ms, id).await, "ok");
    }
    (client, bucket)
}

/// Returns the ids of the delete markers, followed by those of the objects.
async fn ids(client: &Client, bucket: &str, after: Option<&str>) -> Vec<String> {
    let list = client.list_object_versions().bucket(bucket).set_key_marker(after.map(|_| "k".to_owned()));
    let listed = list.set_version_id_marker(after.map(str::to_owned)).send().await.unwrap();
    let markers = listed.delete_markers().iter().map(|marker| marker.version_id());
    markers.chain(listed.versions().iter().map(|version| version.version_id())).flatten().map(str::to_owned).collect()
}

#[tokio::test]
async fn an_imported_id_is_the_only_id_of_its_version() {
    let (client, bucket) = imported().await;
    assert_eq!(import(&client, &bucket, 4000, OLD).await, "PreconditionFailed");
    let get = |id: &str| client.get_object().bucket(&bucket).key("k").version_id(id).send();
    let delete = |id: &str| client.delete_object().bucket(&bucket).key("k").version_id(id).send();
    assert_eq!(get(OLD).await.unwrap().version_id(), Some(OLD));
    assert_eq!(code(&get(MARKER).await), "MethodNotAllowed");
    let untagged = client.delete_object_tagging().bucket(&bucket).key("k").version_id(OLD).send().await;
    assert_eq!(untagged.unwrap().version_id(), Some(OLD));
    let acl = client.put_object_acl().bucket(&bucket).key("k").version_id(OLD).acl(ObjectCannedAcl::Private);
    assert_eq!(code(&acl.send().await), "ok");

    // Otherwise a policy that denies one of the two ids could be bypassed with the other id.
    assert_eq!(code(&get(&inner_id(1000)).await), "NoSuchVersion");
    delete(&inner_id(1000)).await.unwrap();
    assert_eq!(ids(&client, &bucket, None).await, [MARKER, NEW, OLD]);
    assert_eq!(ids(&client, &bucket, Some(NEW)).await, [OLD]);

    let page = client.list_object_versions().bucket(&bucket).max_keys(2).send().await.unwrap();
    assert_eq!(delete(NEW).await.unwrap().version_id(), Some(NEW));
    assert_eq!(ids(&client, &bucket, page.next_version_id_marker()).await, [OLD]);
    assert_eq!(ids(&client, &bucket, Some(NEW)).await, [MARKER, OLD], "nothing is skipped");
    let marker = ObjectIdentifier::builder().key("k").version_id(MARKER).build().unwrap();
    let many = client.delete_objects().bucket(&bucket).delete(Delete::builder().objects(marker).build().unwrap());
    assert_eq!(many.send().await.unwrap().deleted()[0].delete_marker_version_id(), Some(MARKER));

    let copy = client.copy_object().bucket(&bucket).key("copy").copy_source(format!("{bucket}/k?versionId={OLD}"));
    let copy = copy.send().await.unwrap();
    assert_eq!((copy.copy_source_version_id(), copy.version_id().unwrap().len()), (Some(OLD), 32));
}

#[tokio::test]
async fn a_repeated_completion_answers_with_the_imported_id() {
    let (client, bucket) = test_bucket().await;
    enable_versioning(&client, &bucket).await;
    let create = client.create_multipart_upload().bucket(&bucket).key("k").customize().mutate_request(|request| {
        request.headers_mut().insert("x-amz-onggi-origin", format!("1000 {} {OLD}", inner_id(1000)));
    });
    let upload = create.send().await.unwrap().upload_id.unwrap();
    let part = client.upload_part().bucket(&bucket).key("k").upload_id(&upload).part_number(1).body(vec![1_u8].into());
    let part = CompletedPart::builder().part_number(1).set_e_tag(part.send().await.unwrap().e_tag).build();
    let complete = client.complete_multipart_upload().bucket(&bucket).key("k").upload_id(&upload);
    let complete = complete.multipart_upload(CompletedMultipartUpload::builder().parts(part).build());
    for _ in 0..2 {
        assert_eq!(complete.clone().send().await.unwrap().version_id(), Some(OLD));
    }
}

#[tokio::test]
async fn only_an_administrator_sets_an_id() {
    let client = other_client().await;
    let bucket = unique("bucket");
    client.create_bucket().bucket(&bucket).send().await.unwrap();
    enable_versioning(&client, &bucket).await;
    for id in [OLD, MARKER] {
        assert_eq!(import(&client, &bucket, 1000, id).await, "AccessDenied");
    }
}
