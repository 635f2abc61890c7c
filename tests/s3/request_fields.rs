//! Headers, parameters and elements that Onggi does not support are refused in every operation and at every depth of a
//! document, and the request changes nothing.

use std::collections::HashSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use onggi_s3::request_fields::{DocumentElement, HEADERS, PARAMETERS, Treatment};
use onggi_s3::router::Operation;
use onggi_s3::router::operation::Support;

use crate::signatures::World;
use crate::signatures::signer::Proof;
use crate::signatures::wire::{Answer, Connection, Wire};

/// Headers that the table refuses, and future ones that it does not know. The first row of a header counts.
fn refused_headers(operation: Operation) -> Vec<String> {
    let mut seen = HashSet::new();
    let of_operation =
        HEADERS.iter().filter(|(operations, ..)| operations.is_empty() || operations.contains(&operation));
    let rows = of_operation.flat_map(|(_, names, treatment)| names.split(' ').map(move |name| (name, treatment)));
    let refused = rows.filter(|(name, treatment)| {
        seen.insert(name.to_ascii_lowercase()) && matches!(treatment, Treatment::Refused | Treatment::Only(_))
    });
    let names = refused.map(|(name, _)| name).chain(["x-amz-object-new", "x-minio-new"]);
    names.map(str::to_ascii_lowercase).collect()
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
async fn what_is_not_done_is_refused() {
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
