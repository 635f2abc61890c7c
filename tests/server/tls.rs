//! TLS: the local authority, certificates of an operator, and their reload.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::{Method, StatusCode};
use rcgen::{CertificateParams, KeyPair};
use rustix::process::Signal;
use rustls::pki_types::ServerName;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::http::{s3, send, signed, tls_config};
use crate::node::{ACCESS_KEY, Node, SECRET_KEY};
use crate::until::until;

#[tokio::test]
async fn the_local_authority_is_trusted_by_its_file_alone() {
    let node = Node::start(&["--tls", "--set", "cluster.peer_advertise=n1.example:9002"]);
    assert!(node.s3.starts_with("https://"));
    assert_eq!(s3(&node, Method::PUT, "/bucket", b"").await.status(), StatusCode::OK);
    let by_name = node.s3.replace("127.0.0.1", "localhost");
    let request = signed(Method::HEAD, &format!("{by_name}/bucket"), b"", ACCESS_KEY, SECRET_KEY);
    assert_eq!(send(&[&node.authority()], request).await.unwrap().status(), StatusCode::OK);

    // Connect with the advertised host name, by which operators call the node from other machines.
    let connection = TcpStream::connect(node.web.trim_start_matches("https://")).await.unwrap();
    let trusting = TlsConnector::from(Arc::new(tls_config(&[&node.authority()])));
    trusting.connect(ServerName::try_from("n1.example").unwrap(), connection).await.unwrap();

    let request = signed(Method::HEAD, &format!("{}/bucket", node.s3), b"", ACCESS_KEY, SECRET_KEY);
    let error = send(&[], request).await.unwrap_err();
    assert!(error.contains("UnknownIssuer"), "{error}");
}

#[tokio::test]
async fn clients_at_the_wrong_port_get_a_hint() {
    let node = Node::start(&["--tls"]);
    // On the web port, the path that lists buckets is the path of the web page.
    let request = signed(Method::GET, &format!("{}/", node.web), b"", ACCESS_KEY, SECRET_KEY);
    let answer = send(&[&node.authority()], request).await.unwrap();
    let told = String::from_utf8_lossy(answer.body());
    assert_eq!(answer.status(), StatusCode::BAD_REQUEST);
    assert!(told.contains("<Code>InvalidRequest</Code>") && told.contains(&node.s3), "{told}");

    for url in [&node.s3, &node.web] {
        let plain = url.replace("https://", "http://");
        // The body is larger than the buffers of the connection, which must not cause the response to be lost.
        let body = vec![0; 8 << 20];
        let request = signed(Method::PUT, &format!("{plain}/bucket/key"), &body, ACCESS_KEY, SECRET_KEY);
        let answer = send(&[], request).await.unwrap();
        assert_eq!(answer.status(), StatusCode::BAD_REQUEST);
        assert!(String::from_utf8_lossy(answer.body()).contains("https://"), "{answer:?}");
    }
}

#[tokio::test]
async fn a_certificate_of_the_operator_is_shown_and_reloaded_on_sighup() {
    let directory = TempDir::new().unwrap();
    let certificate = directory.path().join("cert.pem");
    let key = directory.path().join("key.pem");
    write_certificate(&certificate, &key);
    let node = Node::start(&[
        "--set",
        &format!("tls.certificate={}", certificate.display()),
        "--set",
        &format!("tls.private_key={}", key.display()),
    ]);
    let url = format!("{}/healthz", node.web);
    let ask = async || send(&[&certificate], http::Request::get(&url).body(Default::default()).unwrap()).await;
    assert_eq!(ask().await.unwrap().status(), StatusCode::OK);

    write_certificate(&certificate, &key);
    assert!(ask().await.is_err(), "the old certificate is still used");
    node.signal(Signal::HUP);
    until("the new certificate is used", async || ask().await.is_ok()).await;

    // A broken certificate is not loaded.
    std::fs::write(&certificate, "no certificate").unwrap();
    node.signal(Signal::HUP);
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(get_untrusted(&node).await.contains("UnknownIssuer"), "the node still answers with a certificate");
}

async fn get_untrusted(node: &Node) -> String {
    send(&[], http::Request::get(format!("{}/healthz", node.web)).body(Default::default()).unwrap()).await.unwrap_err()
}

#[tokio::test]
async fn a_certificate_that_cannot_be_read_stops_the_start_with_its_key() {
    let directory = TempDir::new().unwrap();
    let output = crate::node::server(&directory.path().join("data"))
        .args(["--set", "tls.certificate=/nonexistent.pem", "--set", "tls.private_key=/nonexistent.key"])
        .output()
        .unwrap();
    assert!(!output.status.success());
    let error = crate::node::error_of(&output);
    assert!(error.contains("`tls.certificate`") && error.contains("/nonexistent.pem"), "{error}");
}

/// Writes a new certificate and key. The files always get the same modification time, so that the node's periodic check
/// finds no change.
fn write_certificate(certificate: &Path, key: &Path) {
    let pair = KeyPair::generate().unwrap();
    let params = CertificateParams::new(["127.0.0.1".to_string()]).unwrap();
    for (path, text) in [(key, pair.serialize_pem()), (certificate, params.self_signed(&pair).unwrap().pem())] {
        let new = path.with_extension("new");
        std::fs::write(&new, text).unwrap();
        File::options().write(true).open(&new).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        std::fs::rename(new, path).unwrap();
    }
}
