//! Browser forms (POST Object), sent as bytes on a socket, because no SDK supports them.

use aws_sdk_s3::types::{LifecycleExpiration, ObjectLockLegalHoldStatus};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use serde_json::json;
use sha1::Sha1;
use tokio::io::AsyncWriteExt;

use crate::lifecycle;
use crate::raw::{connect, rest};
use crate::support::{Server, client, server, test_bucket, unique};

const FILE: (&str, &str) = ("n o&te.txt", "hello");

async fn post(host: &str, path: &str, fields: &[(&str, &str)], (name, content): (&str, &str)) -> String {
    let mut form = String::new();
    for (name, value) in fields {
        form += &format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
    }
    form += &format!(
        "--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"{name}\"\r\n\r\n{content}\r\n--b--\r\n"
    );
    let mut stream = connect().await;
    let request = format!(
        "POST {path} HTTP/1.1\r\nHost: {host}\r\nContent-Type: multipart/form-data; boundary=b\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n{form}",
        form.len()
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    rest(&mut stream).await
}

fn code(answer: &str) -> &str {
    answer.split("<Code>").nth(1).and_then(|rest| rest.split("</Code>").next()).unwrap_or(answer)
}

/// Returns the encoded policy and its Version 2 signature, which is boto3's default.
fn signed(server: &Server, policy: &serde_json::Value) -> (String, String) {
    let policy = STANDARD.encode(policy.to_string());
    let mut mac = Hmac::<Sha1>::new_from_slice(server.secret.as_bytes()).unwrap();
    mac.update(policy.as_bytes());
    (policy, STANDARD.encode(mac.finalize().into_bytes()))
}

#[tokio::test]
async fn a_signed_form_uploads_what_its_policy_allows() {
    let (client, bucket) = test_bucket().await;
    let goes = lifecycle::rule("in/", LifecycleExpiration::builder().days(i32::MAX).build());
    lifecycle::set(&client, &bucket, vec![goes]).await;
    let server = server().await;
    let conditions = json!([
        {"bucket": bucket},
        ["starts-with", "$key", "in/"],
        {"success_action_status": "201"},
        ["content-length-range", 2, 5],
    ]);
    let (policy, signature) = signed(&server, &json!({"expiration": "2099-01-01T00:00:00Z", "conditions": conditions}));
    let post_to = async |host: &str, path: &str, key: &str, content: &str| {
        let fields = [
            ("key", key),
            ("AWSAccessKeyId", &server.access_key),
            ("policy", &policy),
            ("signature", &signature),
            ("success_action_status", "201"),
        ];
        post(host, path, &fields, ("n.txt", content)).await
    };
    let path = format!("/{bucket}");
    let host = server.address.to_string();
    let created = post_to(&host, &path, "in/${filename}", "hello").await;
    assert!(created.starts_with("HTTP/1.1 201") && created.contains("<Key>in/n.txt</Key>"), "{created}");
    assert!(created.contains(&format!("<Location>http://{host}/{bucket}/in/n.txt</Location>")), "{created}");
    assert!(created.contains("x-amz-expiration: expiry-date=\"Fri, 31 Dec 9999 23:59:59 GMT\""), "{created}");
    let by_host = post_to(&format!("{bucket}.s3.test"), "/", "in/${filename}", "hello").await;
    assert!(by_host.contains(&format!("<Location>http://{bucket}.s3.test/in/n.txt</Location>")), "{by_host}");
    let got = client.get_object().bucket(&bucket).key("in/n.txt").send().await.unwrap();
    assert_eq!(got.body.collect().await.unwrap().into_bytes(), "hello");
    for (key, content, expected) in [
        ("out/n.txt", "hello", "AccessDenied"),
        ("in/long", "hello!", "EntityTooLarge"),
        ("in/short", "h", "EntityTooSmall"),
    ] {
        assert_eq!(code(&post_to(&host, &path, key, content).await), expected, "{key}");
    }
    assert_eq!(client.list_objects_v2().bucket(&bucket).send().await.unwrap().key_count(), Some(1));
}

#[tokio::test]
async fn the_filename_variable_works_in_every_field() {
    let (client, bucket) = test_bucket().await;
    let server = server().await;
    let any = ["key", "x-amz-meta-name", "success_action_redirect"]
        .map(|field| json!(["starts-with", format!("${field}"), ""]));
    let conditions = [&any[..], &[json!({"bucket": bucket})]].concat();
    let (policy, signature) = signed(&server, &json!({"expiration": "2099-01-01T00:00:00Z", "conditions": conditions}));
    let fields = [
        ("key", "${filename}"),
        ("x-amz-meta-name", "<${filename}>"),
        ("success_action_redirect", "http://site.example/done?file=${filename}"),
        ("AWSAccessKeyId", &server.access_key),
        ("policy", &policy),
        ("signature", &signature),
    ];
    let answer = post(&server.address.to_string(), &format!("/{bucket}"), &fields, FILE).await;
    assert!(answer.starts_with("HTTP/1.1 303"), "{answer}");
    assert!(answer.contains("Location: http://site.example/done?file=n%20o%26te.txt&bucket="), "{answer}");
    let head = client.head_object().bucket(&bucket).key(FILE.0).send().await.unwrap();
    assert_eq!(head.metadata().unwrap()["name"], format!("<{}>", FILE.0));
}

#[tokio::test]
async fn a_form_without_a_policy_has_anonymous_rights() {
    let (client, bucket) = test_bucket().await;
    let server = server().await;
    let host = server.address.to_string();
    let path = format!("/{bucket}");
    assert_eq!(code(&post(&host, &path, &[("key", "in/a")], FILE).await), "AccessDenied");
    let resource = format!("arn:aws:s3:::{bucket}/in/*");
    let open = json!({"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": resource});
    let policy = json!({"Version": "2012-10-17", "Statement": [open]}).to_string();
    client.put_bucket_policy().bucket(&bucket).policy(policy).send().await.unwrap();
    let taken = post(&host, &path, &[("key", "in/a")], FILE).await;
    assert!(taken.starts_with("HTTP/1.1 204"), "{taken}");
    assert_eq!(code(&post(&host, &path, &[("key", "out/a")], FILE).await), "AccessDenied");
    for claim in [("AWSAccessKeyId", server.access_key.as_str()), ("x-amz-signature", "0"), ("policy", "e30=")] {
        let refused = post(&host, &path, &[("key", "in/b"), claim], FILE).await;
        assert!(refused.starts_with("HTTP/1.1 400"), "{claim:?}: {refused}");
    }
    let listed = client.list_objects_v2().bucket(&bucket).send().await.unwrap();
    assert_eq!(listed.key_count(), Some(1));
}

/// Locking a version requires a checksum of its body, in a form as in a PUT.
#[tokio::test]
async fn a_form_locks_what_it_uploads() {
    let server = server().await;
    let client = client().await;
    let bucket = unique("locked");
    client.create_bucket().bucket(&bucket).object_lock_enabled_for_bucket(true).send().await.unwrap();
    let checksum = ("x-amz-checksum-sha256", "LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ=");
    let hold = ("x-amz-object-lock-legal-hold", "ON");
    for (fields, expected) in [(vec![hold], "400"), (vec![hold, checksum], "204")] {
        let mut conditions: Vec<_> = fields.iter().map(|(name, value)| json!({ *name: value })).collect();
        conditions.extend([json!({"bucket": bucket}), json!({"key": "k"})]);
        let (policy, signature) =
            signed(&server, &json!({"expiration": "2099-01-01T00:00:00Z", "conditions": conditions}));
        let mut sent = fields;
        sent.extend([("key", "k"), ("AWSAccessKeyId", &server.access_key)]);
        sent.extend([("policy", policy.as_str()), ("signature", signature.as_str())]);
        let answer = post(&server.address.to_string(), &format!("/{bucket}"), &sent, FILE).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {expected}")), "{answer}");
    }
    let head = client.head_object().bucket(&bucket).key("k").send().await.unwrap();
    assert_eq!(head.object_lock_legal_hold_status(), Some(&ObjectLockLegalHoldStatus::On));
}

/// A file name that is inserted into many fields could make a small form large.
#[tokio::test]
async fn the_size_of_a_form_is_limited() {
    let (_client, bucket) = test_bucket().await;
    let server = server().await;
    let value = "${filename}".repeat(1000);
    let name = "n".repeat(10_000);
    let fields = [("key", "k"), ("x-amz-meta-a", value.as_str())];
    let refused = post(&server.address.to_string(), &format!("/{bucket}"), &fields, (&name, "")).await;
    assert_eq!(code(&refused), "MaxPostPreDataLengthExceededError");
}
