//! Checks that requests are handled as the table says, and that docs/s3/requests.md is up to date.

use std::fmt::Write;

use expect_test::expect_file;
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::error::ErrorCode;
use crate::request_fields::{
    ACCEPTED_IF_OFF, Document, DocumentElement, HEADERS, Off, PARAMETERS, Row, Treatment, check_headers,
};
use crate::router::Operation;
use crate::xml::reader::parse;

fn answer(operation: Operation, name: &str, value: &'static str) -> &'static str {
    let name = HeaderName::from_bytes(name.as_bytes()).unwrap();
    let headers = HeaderMap::from_iter([(name, HeaderValue::from_static(value))]);
    check_headers(operation, &headers).map_or_else(|error| error.code.as_str(), |()| "accepted")
}

#[test]
fn headers_that_request_unsupported_features() {
    let put = |name, value| answer(Operation::PutObject, name, value);
    assert_eq!(put("x-amz-server-side-encryption", "AES256"), "accepted");
    assert_eq!(put("x-amz-server-side-encryption", "aws:kms:dsse"), "NotImplemented");
    assert_eq!(answer(Operation::RenameObject, "x-amz-acl", "public-read"), "NotImplemented");
    assert_eq!(answer(Operation::RenameObject, "x-amz-grant-read", "id=1"), "NotImplemented");
    assert_eq!(answer(Operation::RenameObject, "x-amz-storage-class", "GLACIER"), "InvalidStorageClass");
    assert_eq!(put("x-amz-object-lock-event-hold", "ON"), "NotImplemented");
    assert_eq!(put("x-amz-object-lock-of-next-year", "ON"), "NotImplemented");
    assert_eq!(put("x-minio-source-mtime", "2026-01-01T00:00:00Z"), "NotImplemented");
    assert_eq!(put("x-amz-meta-snowball-auto-extract", "true"), "NotImplemented");
}

#[test]
fn headers_that_request_the_default_behaviour_are_accepted() {
    let put = |name, value| answer(Operation::PutObject, name, value);
    assert_eq!(answer(Operation::UploadPart, "x-amz-acl", "bucket-owner-full-control"), "accepted");
    assert_eq!(put("x-amz-storage-class", "STANDARD"), "accepted");
    assert_eq!(put("x-amz-meta-acl", "public-read"), "accepted");
    assert_eq!(put("x-amz-api-version", "2006-03-01"), "accepted", "the C++ SDK sends it with each request");
    assert_eq!(put("x-amz-user-agent", "aws-sdk-js/3"), "accepted");
}

#[test]
fn upload_headers_are_ignored_where_nothing_is_stored() {
    use Operation::{AbortMultipartUpload, DeleteObject, DeleteObjects, GetObjectTagging, HeadBucket, ListObjectsV2};
    for (name, value) in [
        ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
        ("x-amz-server-side-encryption", "aws:kms"),
        ("x-amz-storage-class", "REDUCED_REDUNDANCY"),
        ("x-amz-acl", "public-read"),
        ("x-amz-object-lock-legal-hold", "ON"),
    ] {
        for operation in
            [ListObjectsV2, HeadBucket, GetObjectTagging, DeleteObject, DeleteObjects, AbortMultipartUpload]
        {
            assert_eq!(answer(operation, name, value), "accepted", "{name} in {operation:?}");
        }
    }
    assert_eq!(answer(Operation::RenameObject, "x-amz-object-lock-legal-hold", "ON"), "NotImplemented");
    assert_eq!(answer(Operation::GetObject, "x-amz-server-side-encryption", "AES256"), "InvalidArgument");
}

#[test]
fn a_root_may_have_another_name_but_not_that_of_another_document() {
    let answer = |document: &str, root| parse(document.as_bytes(), root).map(drop).map_err(|error| error.code);
    for name in ["CompletedMultipartUpload", "MultipartUpload"] {
        assert_eq!(answer(&format!("<{name}><Part/></{name}>"), "CompleteMultipartUpload"), Ok(()));
    }
    assert_eq!(answer("<ObjectLockLegalHold><Status/></ObjectLockLegalHold>", "LegalHold"), Ok(()));
    let unknown = "<BucketLifecycleConfiguration><Rule><Compression/></Rule></BucketLifecycleConfiguration>";
    assert_eq!(answer(unknown, "LifecycleConfiguration"), Err(ErrorCode::NotImplemented));
    assert_eq!(answer("<Tagging/>", "NotificationConfiguration"), Err(ErrorCode::MalformedXML));
    assert_eq!(answer("<Rule><ID/></Rule>", "LifecycleConfiguration"), Err(ErrorCode::MalformedXML));
}

#[test]
fn an_element_that_disables_a_feature_is_accepted() {
    let with = |more: &str| format!("<VersioningConfiguration><Status/>{more}</VersioningConfiguration>");
    let answer = |more| parse(with(more).as_bytes(), "VersioningConfiguration").map_err(|error| error.code);
    assert_eq!(answer("<ExcludeFolders>false</ExcludeFolders><ExcludedPrefixes/>"), answer(""));
    assert_eq!(answer("<ExcludeFolders>true</ExcludeFolders>"), Err(ErrorCode::NotImplemented));
    assert_eq!(answer("<ExcludedPrefixes><Prefix>a</Prefix></ExcludedPrefixes>"), Err(ErrorCode::NotImplemented));
}

/// Returns each document with the operations that accept it.
fn documents() -> Vec<(Vec<Operation>, Document)> {
    let mut documents: Vec<(Vec<Operation>, Document)> = Vec::new();
    for row in Operation::TABLE {
        let Some(document) = row.document else { continue };
        match documents.iter_mut().find(|(_, known)| *known == document) {
            Some((operations, _)) => operations.push(row.operation),
            None => documents.push((vec![row.operation], document)),
        }
    }
    documents
}

/// Returns a document that contains `inner` within the given element.
fn document(elements: &[DocumentElement], element: &str, inner: &str) -> String {
    let nested = format!("<{element}>{inner}</{element}>");
    let holds = |(_, taken, _): &&DocumentElement| taken.split(' ').any(|name| name.trim_end_matches('*') == element);
    match elements.iter().find(holds) {
        Some((parent, ..)) => document(elements, parent, &nested),
        None => nested,
    }
}

#[test]
fn no_element_is_silently_ignored_at_any_depth() {
    for (_, elements) in documents() {
        let root = elements[0].0;
        for (element, taken, refused) in elements {
            let answer = |inner: &str| {
                let document = document(elements, element, inner);
                assert!(document.starts_with(&format!("<{root}>")), "{root} does not contain {element}");
                parse(document.as_bytes(), root).map_err(|error| error.code)
            };
            for name in taken.split(' ') {
                let is_list = name.ends_with('*');
                let name = name.trim_end_matches('*');
                answer(&format!("<{name}/>")).unwrap();
                assert_eq!(answer(&format!("<{name}/><{name}/>")).is_ok(), is_list, "{name} in {element} of {root}");
                assert_eq!(answer(&format!("<{name}><New/></{name}>")).unwrap_err(), ErrorCode::NotImplemented);
            }
            for name in refused.split(' ').filter(|name| !name.is_empty()).chain(["New"]) {
                assert_eq!(
                    answer(&format!("<{name}>1</{name}>")).unwrap_err(),
                    ErrorCode::NotImplemented,
                    "{name} in {element}"
                );
            }
        }
    }
}

fn quoted(names: &str) -> String {
    let names: Vec<_> = names.split(' ').filter(|name| !name.is_empty()).map(|name| format!("`{name}`")).collect();
    names.join(" ")
}

fn named(operations: &[Operation]) -> String {
    match operations {
        [] => "all".to_owned(),
        operations => operations.iter().map(|operation| operation.name()).collect::<Vec<_>>().join(" "),
    }
}

fn write_rows(page: &mut String, what: &str, rows: &[Row]) {
    write!(page, "\n## {what}\n\n| of | names | |\n| --- | --- | --- |\n").unwrap();
    for (operations, names, treatment) in rows {
        let treatment = match treatment {
            Treatment::Supported => "done".to_owned(),
            Treatment::Refused => "501".to_owned(),
            Treatment::Invalid => "400".to_owned(),
            Treatment::Only(values) => format!("501, but for {}", quoted(&values.join(" "))),
            Treatment::Ignored(reason) => format!("accepted: {reason}"),
        };
        writeln!(page, "| {} | {} | {treatment} |", named(operations), quoted(names)).unwrap();
    }
}

#[test]
fn page_is_made_from_the_table() {
    let mut page = String::from(
        "# What S3 requests can say\n\n\
         All headers, parameters and XML elements that Amazon S3 has for the [enforced operations](compatibility.md), and what Onggi does\n\
         with them. A value that would have an effect on Amazon S3 has it here, or is refused.\n\n\
         This page is generated from the tables that requests are checked against (`src/api/s3/request_fields.rs`). A test compares them with\n\
         the model from which Amazon's SDKs are made.\n",
    );
    write_rows(&mut page, "Headers", HEADERS);
    page.push_str(
        "\nThe first row that has the operation and the header counts.\n\
         Other headers that would change what is stored, kept or deleted answer 501, too, MinIO's `x-minio-…` among them.\n",
    );
    write_rows(&mut page, "Parameters", PARAMETERS);
    page.push_str(
        "\nApplications may add parameters of their own, such as `customer_id=17`. One without a value answers 501 if it could be an\n\
         unknown sub-resource, except when an object is read. So does a write with a misspelled `versionId`, `uploadId` or `partNumber`.\n",
    );
    page.push_str(
        "\n## Documents\n\nWhat has a `*` may stand there more than once. Elements that are not listed answer 501. The root may have\n\
         any name, except that of another document.\n\n\
         | of | element | taken | 501 |\n| --- | --- | --- | --- |\n",
    );
    for (operations, elements) in documents() {
        for (element, taken, refused) in elements {
            writeln!(page, "| {} | `{element}` | {} | {} |", named(&operations), quoted(taken), quoted(refused))
                .unwrap();
        }
    }
    page.push_str(
        "\n## Features that are off\n\nThese elements are accepted, but not stored, if they ask for nothing.\n\n",
    );
    page.push_str("| in | element | content |\n| --- | --- | --- |\n");
    for (parent, name, off) in ACCEPTED_IF_OFF {
        let content = match off {
            Off::Text("") => "none".to_owned(),
            Off::Text(text) => format!("`{text}`"),
            Off::Disabled => "`Status` is `Disabled`".to_owned(),
        };
        writeln!(page, "| `{parent}` | `{name}` | {content} |").unwrap();
    }
    page.push_str(
        "\n## Dates\n\nConditions, retention, lifecycle rules and signatures take the dates of HTTP and of ISO 8601, also with a day of one\n\
         digit, a numeric zone, or no zone, which means UTC. As RFC 9110 requires, a condition with an unreadable date is ignored.\n",
    );
    expect_file!["../../../../docs/s3/requests.md"].assert_eq(&page);
}
