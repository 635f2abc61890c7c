//! Static websites (docs/s3/access-control.md), as a browser sees them.

use aws_sdk_s3::types::{
    Condition, ErrorDocument, IndexDocument, ObjectCannedAcl, Redirect, RedirectAllRequestsTo, RoutingRule,
    WebsiteConfiguration,
};
use tokio::io::AsyncWriteExt;

use crate::raw::{connect, rest};
use crate::support::{client, code, test_bucket};

/// Returns the status, the `Location` and the body.
async fn visit(host: &str, path: &str) -> (u16, String, String) {
    visit_with(host, path, "Accept: */*").await
}

async fn visit_with(host: &str, path: &str, header: &str) -> (u16, String, String) {
    let mut stream = connect().await;
    // The signature is ignored, because all requests to a website are anonymous.
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: {host}\r\nAuthorization: nonsense\r\n{header}\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let answer = rest(&mut stream).await;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let location = head.lines().find_map(|line| line.strip_prefix("Location: ")).unwrap_or("");
    (head[9..12].parse().unwrap(), location.to_owned(), body.to_owned())
}

fn found(body: &str) -> (u16, String, String) {
    (200, String::new(), body.to_owned())
}

fn moved(status: u16, location: &str) -> (u16, String, String) {
    (status, location.to_owned(), String::new())
}

#[tokio::test]
async fn a_bucket_is_a_website() {
    let (client, bucket) = test_bucket().await;
    let host = format!("{bucket}.site.test:9000");
    assert_eq!(visit(&host, "/").await.0, 404, "without a configuration");
    let rule = |condition: Condition, redirect: Redirect| {
        RoutingRule::builder().condition(condition).redirect(redirect).build()
    };
    let old = rule(
        Condition::builder().key_prefix_equals("old/").build(),
        Redirect::builder().replace_key_prefix_with("new/").build(),
    );
    let lost = rule(
        Condition::builder().key_prefix_equals("lost").http_error_code_returned_equals("403").build(),
        Redirect::builder().host_name("b.example").protocol("https".into()).http_redirect_code("302").build(),
    );
    let configuration = WebsiteConfiguration::builder()
        .index_document(IndexDocument::builder().suffix("index.html").build().unwrap())
        .error_document(ErrorDocument::builder().key("error.html").build().unwrap())
        .routing_rules(old)
        .routing_rules(lost)
        .build();
    client.put_bucket_website().bucket(&bucket).website_configuration(configuration).send().await.unwrap();
    for key in ["index.html", "a b/index.html", "page.html", "error.html"] {
        let put = client.put_object().bucket(&bucket).key(key).acl(ObjectCannedAcl::PublicRead);
        put.body(format!("<{key}>").into_bytes().into()).send().await.unwrap();
    }
    client.put_object().bucket(&bucket).key("private.html").send().await.unwrap();
    let put = client.put_object().bucket(&bucket).key("moved").acl(ObjectCannedAcl::PublicRead);
    put.website_redirect_location("https://c.example/").send().await.unwrap();

    assert_eq!(visit(&host, "/").await, found("<index.html>"));
    assert_eq!(visit(&host, "/a%20b/?x=1").await, found("<a b/index.html>"));
    assert_eq!(visit(&host, "/page.html").await, found("<page.html>"));
    assert_eq!(visit(&host, "/a%20b").await, moved(302, "/a%20b/"));
    assert_eq!(visit(&host, "/old/x%20y").await, moved(301, "/new/x%20y"));
    assert_eq!(visit(&host, "/moved").await, moved(301, "https://c.example/"));
    assert_eq!(visit(&host, "/private.html").await, (403, String::new(), "<error.html>".to_owned()));
    assert_eq!(visit(&host, "/lost").await, moved(302, "https://b.example/lost"));
    // A caller who may list the bucket may also learn that a key is missing.
    client.put_bucket_acl().bucket(&bucket).acl("public-read".into()).send().await.unwrap();
    assert_eq!(visit(&host, "/none").await, (404, String::new(), "<error.html>".to_owned()));
    for header in ["Range: bytes=2-3", "Range: bytes=1000-", "If-None-Match: *", "If-Match: \"other\""] {
        let lost = (404, String::new(), "<error.html>".to_owned());
        assert_eq!(visit_with(&host, "/none", header).await, lost, "{header}");
        assert_eq!(visit_with(&host, "/a%20b", header).await, moved(302, "/a%20b/"), "{header}");
    }
    assert_eq!(visit_with(&host, "/page.html", "Range: bytes=1-4").await, (206, String::new(), "page".to_owned()));
    client.delete_object().bucket(&bucket).key("error.html").send().await.unwrap();
    let (status, _, page) = visit(&host, "/none").await;
    assert!(status == 404 && page.contains("<li>Code: NoSuchKey</li>"), "{status} {page}");

    client.delete_bucket_website().bucket(&bucket).send().await.unwrap();
    let gone = client.get_bucket_website().bucket(&bucket).send().await;
    assert_eq!(code(&gone), "NoSuchWebsiteConfiguration");
    assert_eq!(visit(&host, "/").await.0, 404);
}

#[tokio::test]
async fn a_website_can_redirect_to_another_host() {
    let client = client().await;
    client.create_bucket().bucket("www.site.test").send().await.unwrap();
    let all = RedirectAllRequestsTo::builder().host_name("site.example").build().unwrap();
    let configuration = WebsiteConfiguration::builder().redirect_all_requests_to(all).build();
    client.put_bucket_website().bucket("www.site.test").website_configuration(configuration).send().await.unwrap();
    assert_eq!(visit("www.site.test", "/a/b?c=d").await, moved(301, "http://site.example/a/b?c=d"));
    assert_eq!(visit("none.site.test", "/").await.0, 404);
}
