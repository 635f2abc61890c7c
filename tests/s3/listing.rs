//! ListObjects and ListObjectsV2 over HTTP: the fields of their pages. What a page holds is tested in `onggi-cluster`.

use aws_sdk_s3::types::EncodingType;

use crate::support::{code, test_bucket};

#[tokio::test]
async fn each_page_says_where_the_next_one_begins() {
    let (client, bucket) = test_bucket().await;
    for key in ["a", "b/1", "b/2", "c c", "é/1", "옹기"] {
        client.put_object().bucket(&bucket).key(key).send().await.unwrap();
    }
    let expected = ["a", "b/", "c c", "é/", "옹기"];
    let mut listed = Vec::new();
    let mut token = None;
    loop {
        let page = client.list_objects_v2().bucket(&bucket).delimiter("/").max_keys(2).set_continuation_token(token);
        let page = page.send().await.unwrap();
        let before = listed.len();
        listed.extend(page.contents().iter().filter_map(|object| object.key().map(str::to_owned)));
        listed.extend(page.common_prefixes().iter().filter_map(|prefix| prefix.prefix().map(str::to_owned)));
        assert_eq!(page.key_count(), Some((listed.len() - before) as i32));
        token = page.next_continuation_token().map(str::to_owned);
        assert_eq!(page.is_truncated(), Some(token.is_some()));
        if token.is_none() {
            break;
        }
    }
    assert_eq!(listed, expected);

    let mut listed = Vec::new();
    let mut marker = None;
    loop {
        let page = client.list_objects().bucket(&bucket).delimiter("/").max_keys(2).set_marker(marker);
        let page = page.send().await.unwrap();
        listed.extend(page.contents().iter().filter_map(|object| object.key().map(str::to_owned)));
        listed.extend(page.common_prefixes().iter().filter_map(|prefix| prefix.prefix().map(str::to_owned)));
        marker = page.next_marker().map(str::to_owned);
        assert_eq!(page.is_truncated(), Some(marker.is_some()));
        if marker.is_none() {
            break;
        }
    }
    assert_eq!(listed, expected);
}

#[tokio::test]
async fn a_listing_begins_and_encodes_as_it_is_asked_to() {
    let (client, bucket) = test_bucket().await;
    for key in ["a/1", "a/2", "b\u{1}"] {
        client.put_object().bucket(&bucket).key(key).send().await.unwrap();
    }
    let after = client.list_objects_v2().bucket(&bucket).prefix("a/").start_after("a/1").fetch_owner(true);
    let after = after.send().await.unwrap();
    let [object] = after.contents() else { panic!("{after:?}") };
    assert_eq!((object.key(), object.owner().is_some(), after.start_after()), (Some("a/2"), true, Some("a/1")));
    let encoded = client.list_objects_v2().bucket(&bucket).prefix("b").encoding_type(EncodingType::Url);
    let encoded = encoded.send().await.unwrap();
    assert_eq!(encoded.contents()[0].key(), Some("b%01"), "XML cannot represent this character");
    let none = client.list_objects_v2().bucket(&bucket).max_keys(0).send().await.unwrap();
    assert_eq!((none.key_count(), none.is_truncated()), (Some(0), Some(false)));
    assert_eq!(code(&client.list_objects_v2().bucket("no-such-bucket").send().await), "NoSuchBucket");
}
