//! Tests the bucket of a drive: keys are paths, and deleting the key of a folder does not delete its contents.

use aws_sdk_s3::Client;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart, Delete, ObjectIdentifier};

use crate::support::{client, other_client, status, unique};

const BUCKET: &str = "other--drive";

async fn keys(client: &Client) -> Vec<String> {
    let listed = client.list_objects_v2().bucket(BUCKET).send().await.unwrap();
    listed.contents().iter().filter_map(|object| object.key().map(str::to_owned)).collect()
}

#[tokio::test]
async fn to_delete_the_name_of_a_folder_deletes_nothing() {
    let client = other_client().await;
    client.create_bucket().bucket(BUCKET).send().await.unwrap();
    for key in ["photos/2024/a", "photos/b"] {
        client.put_object().bucket(BUCKET).key(key).send().await.unwrap();
    }
    let delete = async |key: &str| client.delete_object().bucket(BUCKET).key(key).send().await.unwrap();
    for key in ["photos", "photos/", "photos/2024", "photos/2024/"] {
        assert_eq!(delete(key).await.delete_marker(), None, "{key}");
    }
    let named = ObjectIdentifier::builder().key("photos").build().unwrap();
    let named = Delete::builder().objects(named).build().unwrap();
    client.delete_objects().bucket(BUCKET).delete(named).send().await.unwrap();
    assert_eq!(keys(&client).await, ["photos/2024/a", "photos/b"]);

    assert_eq!(delete("photos/2024/a").await.delete_marker(), Some(true));
    assert_eq!(keys(&client).await, ["photos/b"]);
    let folder = async || status(&client.head_object().bucket(BUCKET).key("photos/2024/").send().await);
    delete("photos/2024").await;
    assert_eq!(folder().await, 200, "an empty folder is an object that nobody lists");
    delete("photos/2024/").await;
    assert_eq!(folder().await, 404);
}

#[tokio::test]
async fn a_private_file_stays_private_until_the_metadata_says_otherwise() {
    let client = client().await;
    let drive = "root--drive";
    let key = unique("private");
    // Another test may have created the drive already.
    let _ = client.create_bucket().bucket(drive).send().await;
    let put = || client.put_object().bucket(drive).key(&key);
    let is_private = async || {
        let head = client.head_object().bucket(drive).key(&key).send().await.unwrap();
        head.metadata().and_then(|pairs| pairs.get("private")).is_some_and(|value| value == "true")
    };
    put().metadata("private", "true").send().await.unwrap();
    put().send().await.unwrap();
    assert!(is_private().await);

    let upload = client.create_multipart_upload().bucket(drive).key(&key).send().await.unwrap().upload_id.unwrap();
    let part =
        client.upload_part().bucket(drive).key(&key).upload_id(&upload).part_number(1).body(b"part".to_vec().into());
    let part = CompletedPart::builder().part_number(1).set_e_tag(part.send().await.unwrap().e_tag).build();
    let parts = CompletedMultipartUpload::builder().parts(part).build();
    client
        .complete_multipart_upload()
        .bucket(drive)
        .key(&key)
        .upload_id(&upload)
        .multipart_upload(parts)
        .send()
        .await
        .unwrap();
    assert!(is_private().await);

    put().metadata("private", "false").send().await.unwrap();
    assert!(!is_private().await);
}
