//! Checks that the request of each row in the table selects its operation, and that no other request does.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt::Write;

use expect_test::expect_file;
use http::{HeaderMap, HeaderValue, Method, Uri};
use onggi_cluster::metadata::object::{ChecksumAlgorithm, ChecksumType};

use crate::checksum;
use crate::router::operation::{Marker, OLD_NAMES, Scope};
use crate::router::{Operation, Support, route, verb_name};

fn routed(method: &str, path_and_query: &str, headers: &[(&'static str, &str)]) -> String {
    let mut map = HeaderMap::new();
    map.insert("host", HeaderValue::from_static("127.0.0.1:9000"));
    for (name, value) in headers {
        map.insert(*name, HeaderValue::from_str(value).unwrap());
    }
    let method = Method::from_bytes(method.as_bytes()).unwrap();
    match route(&method, &path_and_query.parse::<Uri>().unwrap(), &map, &[]) {
        Ok(route) => route.operation.name().to_owned(),
        Err(error) => error.code.as_str().to_owned(),
    }
}

#[test]
fn every_row_is_reached_by_its_request() {
    for row in Operation::TABLE {
        let path = match row.scope {
            Scope::Service => "/",
            Scope::Bucket => "/bucket",
            Scope::Object => "/bucket/key",
        };
        let copy_source = ("x-amz-copy-source", "b/k");
        let (query, headers) = match row.marker {
            Marker::Plain => (String::new(), vec![]),
            Marker::Query(name) => (format!("?{name}"), vec![]),
            Marker::QueryWith(name, second) => (format!("?{name}&{second}=1"), vec![]),
            Marker::ListType2 => ("?list-type=2".to_owned(), vec![]),
            Marker::CopySource(name) => {
                (name.map_or(String::new(), |name| format!("?{name}=1&partNumber=1")), vec![copy_source])
            }
            Marker::Form => (String::new(), vec![("content-type", "multipart/form-data; boundary=x")]),
            // These have their own tests.
            Marker::TagsByArn | Marker::OtherEndpoint => continue,
        };
        let method = verb_name(row.verb);
        assert_eq!(routed(method, &format!("{path}{query}"), &headers), row.operation.name(), "{method} {path}{query}");
        let telemetry = if query.is_empty() { "?x-id=Any&X-Amz-Foo" } else { "&x-id=Any&X-Amz-Foo" };
        assert_eq!(routed(method, &format!("{path}{query}{telemetry}"), &headers), row.operation.name());
    }
    assert_eq!(routed("POST", "/WriteGetObjectResponse", &[]), "WriteGetObjectResponse");
}

#[test]
fn rows_are_distinct() {
    let mut requests = HashSet::new();
    for row in Operation::TABLE {
        let request = format!("{:?} {:?} {:?}", row.verb, row.scope, row.marker);
        assert!(requests.insert(request) || row.marker == Marker::OtherEndpoint, "{:?}", row.operation);
    }
}

#[test]
fn unknown_sub_resources_never_fall_through() {
    for (method, path) in [
        ("GET", "/bucket?foo"),
        ("GET", "/bucket?foo="),
        ("GET", "/?foo"),
        ("PUT", "/bucket/key?foo"),
        ("PUT", "/bucket/key?foo=&id=1"),
        ("PUT", "/bucket/key?append=true&position=5"),
        ("PUT", "/bucket/key?uploadid=1&partnumber=1"),
        ("DELETE", "/bucket/key?VersionId=null"),
        ("DELETE", "/bucket?foo"),
        ("PUT", "/bucket?foo"),
        ("POST", "/bucket/key?foo"),
    ] {
        assert_eq!(routed(method, path, &[]), "NotImplemented", "{method} {path}");
    }
}

#[test]
fn harmless_parameters_that_clients_add_are_ignored() {
    assert_eq!(routed("GET", "/bucket?list-type=2&x-id=ListObjectsV2&allow-unordered=true", &[]), "ListObjectsV2");
    assert_eq!(routed("GET", "/bucket/key?x-id=GetObject&X-Amz-Signature=1&response-expires=x", &[]), "GetObject");
    for version in ["v=1628838452", "1628838452,0.5186,0.1988", "1628838452", "v2", "iefix"] {
        assert_eq!(routed("GET", &format!("/bucket/site.css?{version}"), &[]), "GetObject");
        assert_eq!(routed("HEAD", &format!("/bucket/site.css?{version}"), &[]), "HeadObject");
        assert_eq!(routed("GET", &format!("/bucket/site.css?{version}&torrent"), &[]), "GetObjectTorrent");
    }
    assert_eq!(routed("PUT", "/bucket/key?AWSAccessKeyId=a&Signature=b&Expires=1", &[]), "PutObject");
    assert_eq!(routed("HEAD", "/bucket?list-type=2", &[]), "HeadBucket");
    assert_eq!(routed("GET", "/bucket/key?versionId=null&partNumber=1", &[]), "GetObject");
}

#[test]
fn applications_add_parameters_of_their_own() {
    for own in ["customer_id=17", "customer_id=", "ContentType=image%2Fpng&ACL=private", "location=seoul", "1628838452"]
    {
        assert_eq!(routed("PUT", &format!("/bucket/key?{own}"), &[]), "PutObject", "{own}");
        assert_eq!(routed("GET", &format!("/bucket/key?{own}"), &[]), "GetObject", "{own}");
        assert_eq!(routed("DELETE", &format!("/bucket/key?{own}"), &[]), "DeleteObject", "{own}");
        assert_eq!(routed("PUT", &format!("/bucket/key?uploadId=1&partNumber=1&{own}"), &[]), "UploadPart", "{own}");
    }
}

#[test]
fn presigned_requests_have_their_headers_in_the_query() {
    assert_eq!(routed("PUT", "/bucket/key?x-amz-copy-source=b/k&Signature=s", &[]), "CopyObject");
    assert_eq!(routed("PUT", "/bucket/key?uploadId=1&partNumber=1&X-Amz-Copy-Source=b/k", &[]), "UploadPartCopy");
    assert_eq!(routed("PUT", "/bucket/key?content-type=text/plain&content-md5=m&Signature=s", &[]), "PutObject");
    for header in ["If-None-Match=%2A", "if-match=%2A", "Content-Type=text/plain", "Cache-Control=no-store"] {
        assert_eq!(routed("PUT", &format!("/bucket/key?{header}&X-Amz-Signature=s"), &[]), "PutObject", "{header}");
    }
    assert_eq!(
        routed("PUT", "/bucket/key?If-None-Match=%2A", &[]),
        "NotImplemented",
        "only presigned requests have headers in the query"
    );
}

#[test]
fn an_empty_copy_source_is_none() {
    assert_eq!(routed("PUT", "/bucket/key", &[("x-amz-copy-source", "")]), "PutObject");
    assert_eq!(routed("PUT", "/bucket/key?x-amz-copy-source=&X-Amz-Signature=s", &[]), "PutObject");
}

#[test]
fn odd_requests() {
    assert_eq!(routed("PUT", "/bucket/key?partNumber=1", &[]), "InvalidArgument");
    assert_eq!(routed("PUT", "/bucket/key?versionId=null", &[]), "InvalidArgument");
    assert_eq!(routed("PUT", "/bucket/key?tagging&versionId=null", &[]), "PutObjectTagging");
    assert_eq!(routed("GET", "/bucket?acl&policy", &[]), "InvalidArgument");
    assert_eq!(routed("GET", "/bucket?list-type=3", &[]), "InvalidArgument");
    assert_eq!(routed("GET", "/bucket?delete", &[]), "MethodNotAllowed");
    assert_eq!(routed("PUT", "/bucket?location", &[]), "MethodNotAllowed");
    assert_eq!(routed("PATCH", "/bucket/key", &[]), "MethodNotAllowed");
    assert_eq!(routed("POST", "/bucket/key", &[]), "MethodNotAllowed");
    assert_eq!(routed("PUT", "/", &[]), "MethodNotAllowed");
    assert_eq!(routed("POST", "/bucket", &[]), "RequestIsNotMultiPartContent");
    assert_eq!(routed("OPTIONS", "/bucket", &[]), "Preflight");
    assert_eq!(routed("GET", "/bucket/key?a=%zz", &[]), "InvalidURI");
    assert_eq!(routed("GET", "/bucket?prefix=a&prefix=b", &[]), "InvalidArgument");
    assert_eq!(routed("GET", "/bucket?prefix=a&prefix=a&x-a=1&x-a=2", &[]), "ListObjects");
    assert_eq!(routed("GET", "http://127.0.0.1:9000/bucket", &[]), "ListObjects");
    assert_eq!(routed("GET", "http://elsewhere/bucket", &[]), "InvalidRequest");
}

#[test]
fn a_request_names_one_host() {
    let mut headers = HeaderMap::new();
    headers.append("host", HeaderValue::from_static("127.0.0.1:9000"));
    headers.append("host", HeaderValue::from_static("127.0.0.1:9000"));
    let refused = route(&Method::GET, &Uri::from_static("/bucket"), &headers, &[]).unwrap_err();
    assert_eq!(refused.code.as_str(), "InvalidRequest");
}

#[test]
fn compatibility_page_is_made_from_the_table() {
    let rows = Operation::TABLE
        .iter()
        .map(|row| {
            let answer = match row.support {
                Support::Enforced => "enforced".to_owned(),
                Support::AlwaysEmpty(_) => "200, empty: it cannot be set".to_owned(),
                Support::NotImplemented => "501".to_owned(),
            };
            (answer, row.operation.name())
        })
        .chain(OLD_NAMES.iter().map(|(name, new)| (format!("as {}", new.name()), *name)));
    let mut by_answer: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for (answer, name) in rows {
        by_answer.entry(answer).or_default().insert(name);
    }

    let mut page = String::from(
        "# S3 compatibility\n\n\
         Each operation of Amazon S3, and how Onggi answers it. *Enforced*: it does what AWS documents. *501*: it is refused with\n\
         `NotImplemented`; nothing is accepted and then ignored. Sub-resources that are not listed answer\n\
         501, except when an object is read:\n\
         `site.css?1628838452` is `site.css`.\n\n\
         This page is generated from the table of the router (`src/api/s3/router/operation.rs`).\n\n\
         | answer | operations |\n| --- | --- |\n",
    );
    for (answer, names) in by_answer {
        writeln!(page, "| {answer} | {} |", Vec::from_iter(names).join(", ")).unwrap();
    }
    page.push_str(
        "\n`PostObject` is the upload by a browser form, `Preflight` the CORS preflight. `ListTagsForResource`, `TagResource` and\n\
         `UntagResource` belong to S3 Control, with which Terraform reads and writes the tags of buckets; Onggi has nothing else of that API.\n\n\
         [Requests](requests.md) lists each header, parameter and element.\n\n\
         Requests to the web port (9001) answer 400 `InvalidRequest`, which names the S3 port. Over HTTP/1.1, header names are spelled as\n\
         on AWS (`ETag`, `x-amz-request-id`), because some clients search the text of a reply.\n\n\
         **A copy is answered when it is complete**, with its true status and all headers; Amazon S3 may send 200 and white space before.\n\
         A copy that cannot share the bytes of its source takes as long as an upload. If that exceeds the read timeout of a client or\n\
         proxy (60 seconds in boto3), raise the timeout, or copy in parts as `aws s3 cp` does.\n\n\
         **A conditional write is decided in the region that receives it.** If two clients write to two regions at once, both may\n\
         succeed, and the later write becomes the latest version ([guarantees](../operate/regions.md#guarantees)).\n",
    );
    page.push_str(
        "\n## Checksums\n\n\
         Onggi takes every algorithm of S3, in a header or a trailer. It verifies the checksum before the object exists, stores it, and\n\
         returns it where S3 does. An object that was uploaded in parts has a checksum of one of these types:\n\n\
         | algorithm | header | type of a multipart object |\n| --- | --- | --- |\n",
    );
    for algorithm in ChecksumAlgorithm::ALL {
        let types = [ChecksumType::Composite, ChecksumType::FullObject].into_iter();
        let types: Vec<_> = types.filter(|kind| algorithm.has_type(*kind)).map(checksum::type_name).collect();
        let name = checksum::algorithm_name(algorithm);
        let header = checksum::header_name(algorithm);
        writeln!(page, "| {name} | `{header}` | {} |", types.join(" or ")).unwrap();
    }
    page.push_str(
        "\n`Content-MD5` is verified, but not stored. Without a checksum, Onggi computes CRC64NVME. Values of the xxHash family are big\n\
         endian, as AWS's own library writes them.\n",
    );
    expect_file!["../../../../docs/s3/compatibility.md"].assert_eq(&page);
}
