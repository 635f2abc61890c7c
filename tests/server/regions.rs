//! Tests that two clusters become regions of each other after one command on each side, and refuse everybody else.

mod buckets;
mod drives;
mod mirror;
mod pause;
mod policies;
mod restore;
mod rollback;

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use onggi_cluster::membership::RegionToken;
use onggi_cluster::peer::authority::Authority;
use onggi_regions::RegionTls;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::http::{get, tls_config};
use crate::node::{Node, error_of};
use crate::until::eventually;

const LOCAL: [&str; 2] = ["--set", "regions.allowed_networks=127.0.0.0/8"];

fn cluster(name: &str) -> Node {
    Node::start(&[&["--cluster-name", name], &LOCAL[..]].concat())
}

fn token(node: &Node) -> String {
    node.admin_json(&["region", "token", "create"])["token"].as_str().unwrap().to_owned()
}

fn regions(node: &Node) -> Vec<Value> {
    node.admin_json(&["region", "list"])["regions"].as_array().unwrap().clone()
}

fn assert_refused(node: &Node, command: &[&str], expected: &str) {
    let output = node.admin(command);
    assert!(!output.status.success(), "{command:?}");
    assert!(error_of(&output).contains(expected), "{command:?}: {}", error_of(&output));
}

#[tokio::test(flavor = "multi_thread")]
async fn two_clusters_become_regions_of_each_other_until_one_forgets_the_other() {
    let berlin = cluster("Berlin");
    let paris = cluster("paris");
    let token = token(&berlin);
    assert!(token.starts_with("onggi-region-"));
    let add = ["region", "add", "de", &berlin.web, "--token", &token];
    paris.admin_ok(&add);
    // The command is repeated, as if the response had been lost.
    paris.admin_ok(&add);
    for (node, name, other) in [(&paris, "de", &berlin), (&berlin, "paris", &paris)] {
        let known = regions(node);
        assert_eq!(known.len(), 1);
        assert_eq!((&known[0]["name"], &known[0]["urls"][0]), (&name.into(), &other.web.clone().into()));
        wait_until_reached(node).await;
    }

    assert_eq!(paris.admin_json(&["region", "pause", "de"])["regions"][0]["problem"], "the region `de` is paused");
    paris.admin_ok(&["region", "resume", "de"]);
    wait_until_reached(&paris).await;
    assert_eq!(paris.admin_json(&["region", "limit", "de", "10MiB"])["regions"][0]["bytes_per_second"], 10 << 20);
    assert!(paris.admin_ok(&["region", "list"]).contains("10MiB"));
    assert_eq!(paris.admin_json(&["region", "limit", "de", "none"])["regions"][0]["bytes_per_second"], Value::Null);
    assert_refused(&paris, &["region", "limit", "de", "1KiB"], "at least 64KiB");
    assert_refused(&paris, &["region", "remove", "fr"], "no such region");

    // The removal also applies to open connections.
    assert!(berlin.admin_ok(&["region", "remove", "paris"]).contains("was removed"));
    eventually("a removed region is refused", async || regions(&paris)[0]["reached"] == false).await;
    assert_refused(&paris, &add, "was already used");
}

/// Waits until the only other region is reached.
async fn wait_until_reached(node: &Node) {
    eventually("the other region is reached", async || {
        let region = &regions(node)[0];
        region["reached"] == true && region["problem"] == Value::Null
    })
    .await;
}

#[test]
fn a_token_is_for_one_region_for_a_while() {
    let home = cluster("home");
    let other = cluster("other");
    let third = cluster("third");
    let used = token(&home);
    let add = |node: &Node, token: &str, more: &[&str], expected: &str| {
        assert_refused(node, &[&["region", "add", "h", &home.web, "--token", token], more].concat(), expected);
    };
    other.admin_ok(&["region", "add", "h", &home.web, "--token", &used]);
    add(&third, &used, &[], "was already used");
    add(&third, "nonsense", &[], "does not begin with `onggi-region-`");
    add(&third, &token(&home), &["--as", "home"], "--as");
    add(&third, &token(&home), &["--as", "other"], "another region has this name");
    add(&other, &token(&home), &["--as", "another"], "is already known as the region `other`");
    add(&home, &token(&home), &[], "of this cluster itself");
    add(&third, &token(&other), &[], "belongs to another cluster");
    let short =
        home.admin_json(&["region", "token", "create", "--expires", "1s"])["token"].as_str().unwrap().to_owned();
    std::thread::sleep(Duration::from_millis(2_100));
    add(&third, &short, &[], "refused this cluster");
    assert_eq!((regions(&home).len(), regions(&third).len()), (1, 0));
}

#[test]
fn loopback_regions_need_an_allowed_network() {
    let open = cluster("open");
    let strict = Node::start(&["--cluster-name", "strict"]);
    let key = "`regions.allowed_networks`";
    assert_refused(&strict, &["region", "add", "o", &open.web, "--token", &token(&open)], key);
    // `strict` would have to call the address that `open` names.
    let token = token(&strict);
    let add = ["region", "add", "s", &strict.web, "--token", &token];
    assert_refused(&open, &add, key);
    assert_refused(&open, &[&add[..], &["--reachable-at", "https://169.254.169.254:80"]].concat(), key);
    assert_refused(&open, &[&add[..], &["--reachable-at", "http://a:80"]].concat(), "use https://HOST:PORT");
    open.admin_ok(&[&add[..], &["--reachable-at", "https://10.255.255.1:9001"]].concat());
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_peers_get_nothing_and_browsers_get_the_console() {
    let home = cluster("home");
    let RegionToken(token) = RegionToken::parse(&token(&home)).unwrap();
    let cluster = token.cluster;
    let authority = token.credentials.authority.clone();
    let name = RegionTls::server_name(cluster).unwrap();

    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from(authority.to_vec())).unwrap();
    let mut config = tls_config(&[]);
    config = ClientConfig::builder_with_provider(config.crypto_provider().clone())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let error = send_raw(&home, &name, Arc::new(config), "").await.unwrap_err();
    assert!(error.contains("CertificateRequired"), "{error}");
    let foreign = Authority::create(cluster, now_ms()).unwrap().issue_region(now_ms()).unwrap();
    let foreign = RegionTls::new(cluster, foreign).client(&authority).unwrap();
    let error = send_raw(&home, &name, foreign, "").await.unwrap_err();
    assert!(error.contains("received fatal alert"), "{error}");
    // With a token, a client may introduce a region and nothing else.
    let invited = RegionTls::new(cluster, token.credentials).client(&authority).unwrap();
    let answer = send_raw(&home, &name, invited, CHECK).await.unwrap();
    assert!(answer.starts_with("onggi region 1\nHTTP/1.1 409"), "{answer}");

    // Without the server name of a region, a client gets the web page and not the API for regions.
    let page = || Arc::new(tls_config(&[&home.authority()]));
    for name in ["localhost", "127.0.0.1"] {
        let answer = send_raw(&home, &ServerName::try_from(name).unwrap(), page(), CHECK).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 404") || answer.starts_with("HTTP/1.1 405"), "{name}: {answer}");
    }
    let elsewhere = RegionTls::server_name([0; 16]).unwrap();
    let error = send_raw(&home, &elsewhere, page(), CHECK).await.unwrap_err();
    assert!(error.contains("not valid for name") && error.contains("localhost"), "the page's certificate: {error}");
    assert_eq!(get(&home, &format!("{}/healthz", home.web)).await.unwrap().status(), 200);
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

const CHECK: &str =
    "POST /region/v1/check HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: 4\r\n\r\n\0\0\0\0";

/// Sends `request` and returns everything that is received.
async fn send_raw(
    node: &Node,
    name: &ServerName<'static>,
    config: Arc<ClientConfig>,
    request: &str,
) -> Result<String, String> {
    let exchange = async {
        let stream = TcpStream::connect(node.web.strip_prefix("https://").unwrap()).await?;
        let mut stream = TlsConnector::from(config).connect(name.clone(), stream).await?;
        stream.write_all(request.as_bytes()).await?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await?;
        Ok::<_, std::io::Error>(String::from_utf8_lossy(&answer).into_owned())
    };
    exchange.await.map_err(|error| error.to_string())
}
