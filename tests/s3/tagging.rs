//! Tags of objects and buckets.

use aws_sdk_s3::types::{Tag, Tagging};

use crate::signatures::signer::{Proof, Signer};
use crate::signatures::wire::{Connection, Wire};
use crate::support::{code, server, test_bucket};

fn tagging(pairs: &[(&str, &str)]) -> Tagging {
    let tags = pairs.iter().map(|(key, value)| Tag::builder().key(*key).value(*value).build().unwrap());
    Tagging::builder().set_tag_set(Some(tags.collect())).build().unwrap()
}

#[tokio::test]
async fn tags_of_objects() {
    let (client, bucket) = test_bucket().await;
    client.put_object().bucket(&bucket).key("k").tagging("a=1&b=x%3Dy").send().await.unwrap();
    let get = || client.get_object_tagging().bucket(&bucket).key("k").send();
    let tags: Vec<_> =
        get().await.unwrap().tag_set().iter().map(|t| (t.key().to_owned(), t.value().to_owned())).collect();
    assert_eq!(tags, [("a".to_owned(), "1".to_owned()), ("b".to_owned(), "x=y".to_owned())]);
    let put = |tags: Tagging| client.put_object_tagging().bucket(&bucket).key("k").tagging(tags).send();
    put(tagging(&[("c", "3")])).await.unwrap();
    assert_eq!(get().await.unwrap().tag_set().len(), 1);
    assert_eq!(code(&put(tagging(&[("c", "1"), ("c", "2")])).await), "InvalidTag");
    let eleven: Vec<_> = (0..11).map(|n| n.to_string()).collect();
    let eleven: Vec<_> = eleven.iter().map(|n| (n.as_str(), "")).collect();
    assert!(put(tagging(&eleven)).await.is_err());
    client.delete_object_tagging().bucket(&bucket).key("k").send().await.unwrap();
    assert!(get().await.unwrap().tag_set().is_empty());
    assert_eq!(code(&client.get_object_tagging().bucket(&bucket).key("none").send().await), "NoSuchKey");
}

#[tokio::test]
async fn tags_of_buckets() {
    let (client, bucket) = test_bucket().await;
    client.put_bucket_tagging().bucket(&bucket).tagging(tagging(&[("a", "1"), ("b", "")])).send().await.unwrap();
    assert_eq!(client.get_bucket_tagging().bucket(&bucket).send().await.unwrap().tag_set().len(), 2);
    client.delete_bucket_tagging().bucket(&bucket).send().await.unwrap();
    assert_eq!(code(&client.get_bucket_tagging().bucket(&bucket).send().await), "NoSuchTagSet");
}

/// Terraform sends these requests, but no S3 SDK does.
#[tokio::test]
async fn tags_of_buckets_by_arn() {
    let (client, bucket) = test_bucket().await;
    let server = server().await;
    let signer = Signer::new(&server.access_key, &server.secret);
    let send = async |method: &str, bucket: &str, names: &[&str], tags: &[(&str, &str)]| {
        let tag = |(key, value): &(&str, &str)| format!("<Tag><Key>{key}</Key><Value>{value}</Value></Tag>");
        let tags: String = tags.iter().map(tag).collect();
        let wire = Wire {
            method: method.to_owned(),
            path: format!("/v20180820/tags/arn%3Aaws%3As3%3A%3A%3A{bucket}"),
            query: names.iter().map(|name| ("tagKeys".to_owned(), (*name).to_owned())).collect(),
            headers: vec![
                ("host".to_owned(), format!("000000000000.{}", server.address)),
                ("x-amz-account-id".to_owned(), "000000000000".to_owned()),
            ],
            body: if method == "POST" {
                format!("<TagResourceRequest><Tags>{tags}</Tags></TagResourceRequest>")
            } else {
                String::new()
            }
            .into(),
        };
        Connection::new(server.address).send(&signer.sign(&wire, Proof::Header).0).await
    };
    let existing = async || {
        let tags = client.get_bucket_tagging().bucket(&bucket).send().await.unwrap().tag_set;
        tags.iter().map(|tag| format!("{}={}", tag.key(), tag.value())).collect::<Vec<_>>()
    };
    assert_eq!(send("GET", &bucket, &[], &[]).await.status, 200, "no tags are no error");
    assert_eq!(send("POST", &bucket, &[], &[("a", "1"), ("b", "2")]).await.status, 204);
    assert_eq!(send("POST", &bucket, &[], &[("b", "3"), ("c", "4")]).await.status, 204);
    assert_eq!(existing().await, ["a=1", "b=3", "c=4"]);
    assert_eq!(send("DELETE", &bucket, &["a", "c", "none"], &[]).await.status, 204);
    assert_eq!(existing().await, ["b=3"]);
    let names: Vec<_> = (0..50).map(|number| format!("k{number}")).collect();
    let fifty: Vec<_> = names.iter().map(|name| (name.as_str(), "")).collect();
    assert_eq!(send("POST", &bucket, &[], &fifty).await.code, "BadRequest", "one too many");
    assert_eq!(send("POST", &bucket, &[], &[("aws:x", "")]).await.code, "InvalidTag");
    assert_eq!(send("GET", "no-such-bucket", &[], &[]).await.code, "NoSuchBucket");
}
