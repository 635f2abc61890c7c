//! Tests that unsupported headers, parameters and elements are refused in every operation and at every depth of a
//! document, and that the request then changes nothing. A header that requests no effect is ignored.

use std::collections::HashSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use onggi_s3::request_fields::{DocumentElement, HEADERS, PARAMETERS, Treatment};
use onggi_s3::router::Operation;
use onggi_s3::router::operation::Support;

use crate::signatures::World;
use crate::signatures::routes::Fixture;
use crate::signatures::signer::Proof;
use crate::signatures::wire::{Answer, Connection, Wire};
use crate::support::client_with;

/// Returns the headers of the table whose treatment in this operation satisfies `is_wanted`. Only the first row of a
/// header counts.
fn headers_with(operation: Operation, is_wanted: fn(&Treatment) -> bool) -> Vec<String> {
    let mut seen = HashSet::new();
    let of_operation =
        HEADERS.iter().filter(|(operations, ..)| operations.is_empty() || operations.contains(&operation));
    let rows = of_operation.flat_map(|(_, names, treatment)| names.split(' ').map(move |name| (name, treatment)));
    let wanted = rows.filter(|(name, treatment)| seen.insert(name.to_ascii_lowercase()) && is_wanted(treatment));
    wanted.map(|(name, _)| name.to_ascii_lowercase()).collect()
}

/// Returns the headers that the table refuses, and some made-up headers that it does not know.
fn refused_headers(operation: Operation) -> Vec<String> {
    let mut names = headers_with(operation, |treatment| matches!(treatment, Treatment::Refused | Treatment::Only(_)));
    names.extend(["x-amz-object-new", "x-minio-new"].map(String::from));
    names
}

/// Wraps `inner` in this element and in all its parents.
fn nested(elements: &[DocumentElement], element: &str, inner: &str) -> String {
    let document = format!("<{element}>{inner}</{element}>");
    let holds = |(_, taken, _): &&DocumentElement| taken.split(' ').any(|name| name.trim_end_matches('*') == element);
    match elements.iter().find(holds) {
        Some((parent, ..)) => nested(elements, parent, &document),
        None => document,
    }
}

/// Documents that each have one unsupported element.
fn refused_documents(operation: Operation) -> Vec<String> {
    let elements = operation.row().document.unwrap_or_default();
    let mut documents = Vec::new();
    for (element, _, refused) in elements {
        let names = refused.split(' ').filter(|name| !name.is_empty()).chain(["New"]);
        documents.extend(names.map(|name| nested(elements, element, &format!("<{name}>1</{name}>"))));
    }
    documents
}

fn is_refusal(request: &Wire, answer: &Answer) -> bool {
    match answer.code.as_str() {
        "NotImplemented" => answer.status == 501,
        "InvalidStorageClass" | "BadDigest" => answer.status == 400,
        code => code.is_empty() && request.method == "HEAD" && matches!(answer.status, 400 | 501),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unsupported_request_fields_are_refused() {
    let world = World::new().await;
    let before = world.state();
    let mut requests = Vec::new();
    for row in Operation::TABLE.iter().filter(|row| row.support == Support::Enforced) {
        let Some(request) = world.fixture.request(row, &world.host) else { continue };
        for name in refused_headers(row.operation) {
            let mut request = request.clone();
            request.set_header(&name, "other");
            requests.push((format!("{}: {name}", row.operation.name()), request));
        }
        for document in refused_documents(row.operation) {
            let mut request = request.clone();
            request.set_header("content-md5", STANDARD.encode(Md5::digest(&document)));
            request.body = document.clone().into_bytes();
            requests.push((format!("{}: {document}", row.operation.name()), request));
        }
        if matches!(request.body.first(), Some(b'<' | b'{')) {
            let mut request = request.clone();
            request.set_header("content-md5", STANDARD.encode(Md5::digest("another document")));
            requests.push((format!("{}: content-md5", row.operation.name()), request));
        }
        let refused = PARAMETERS.iter().filter(|(operations, _, treatment)| {
            *treatment == Treatment::Refused && operations.contains(&row.operation)
        });
        for name in refused.flat_map(|(_, names, _)| names.split(' ')) {
            let mut request = request.clone();
            request.set_parameter(name, "1");
            requests.push((format!("{}: ?{name}", row.operation.name()), request));
        }
    }
    assert!(requests.len() > 400, "{}", requests.len());

    let mut connection = Connection::new(world.server.address);
    let mut taken = Vec::new();
    for (name, request) in requests {
        let answer = connection.send(&world.signer.sign(&request, Proof::Header).0).await;
        if !is_refusal(&request, &answer) {
            taken.push(format!("{name}: {answer:?}"));
        }
    }
    assert!(taken.is_empty(), "{}", taken.join("\n"));
    assert_eq!(world.state(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_header_without_effect_changes_the_status_of_no_read() {
    let world = World::new().await;
    let mut connection = Connection::new(world.server.address);
    let mut sent = 0;
    let mut changed = Vec::new();
    for row in Operation::TABLE.iter().filter(|row| row.support == Support::Enforced) {
        let Some(request) = world.fixture.request(row, &world.host) else { continue };
        if request.method != "GET" && request.method != "HEAD" {
            continue;
        }
        let plain = connection.send(&world.signer.sign(&request, Proof::Header).0).await;
        for name in headers_with(row.operation, |treatment| matches!(treatment, Treatment::Ignored(_))) {
            let mut request = request.clone();
            request.set_header(&name, "other");
            let answer = connection.send(&world.signer.sign(&request, Proof::Header).0).await;
            sent += 1;
            if (answer.status, &answer.code) != (plain.status, &plain.code) {
                changed.push(format!("{}: {name}: {answer:?}", row.operation.name()));
            }
        }
    }
    assert!(changed.is_empty(), "{}", changed.join("\n"));
    assert!(sent > 600, "{sent}");
}

/// A write cannot be repeated like a read, so one request carries all these headers.
#[tokio::test(flavor = "multi_thread")]
async fn headers_without_effect_make_no_write_fail() {
    let mut world = World::new().await;
    let client = client_with(&world.server.endpoint(), &world.server.access_key, &world.server.secret);
    let mut connection = Connection::new(world.server.address);
    let mut sent = 0;
    let mut failed = Vec::new();
    for row in Operation::TABLE.iter().filter(|row| row.support == Support::Enforced) {
        let names = headers_with(row.operation, |treatment| matches!(treatment, Treatment::Ignored(_)));
        let mut send = async |world: &World| {
            let mut request = world.fixture.request(row, &world.host)?;
            if request.method == "GET" || request.method == "HEAD" {
                return None;
            }
            for name in &names {
                request.set_header(name, "other");
            }
            Some(connection.send(&world.signer.sign(&request, Proof::Header).0).await)
        };
        let Some(mut answer) = send(&world).await else { continue };
        if !(200..300).contains(&answer.status) {
            // An earlier request may have changed what this one needs.
            world.fixture = Fixture::prepare(&client).await;
            answer = send(&world).await.unwrap();
        }
        sent += names.len();
        if !(200..300).contains(&answer.status) {
            failed.push(format!("{}: {answer:?}", row.operation.name()));
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    assert!(sent > 600, "{sent}");
}
