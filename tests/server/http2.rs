//! Tests hostile HTTP/2 clients, with handmade frames that no client library would send.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{Pending, pending};
use http::{Method, StatusCode};
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::json;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::drive::client::Client;
use crate::drive::links::share;
use crate::http::{get, s3, signed, tls_config};
use crate::node::{ACCESS_KEY, Node, SECRET_KEY};
use crate::s3_client::pattern;
use crate::until::until;

const GROWTH_MIB_MAX: usize = 64;
const PATIENCE: Duration = Duration::from_secs(60);
/// Flags of a node that does not close idle connections.
const LONG_IDLE_TIMEOUT_FLAGS: [&str; 3] = ["--tls", "--set", "gateway.idle_timeout=1h"];
/// A write that takes longer than this counts as blocked, which means that the server is not reading.
const BLOCKED_AFTER: Duration = Duration::from_secs(2);

pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
pub const RST_STREAM: u8 = 3;
pub const SETTINGS: u8 = 4;
const PING: u8 = 6;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 1;
pub const END_HEADERS: u8 = 4;

/// Encodes a frame (RFC 9113 §4.1).
pub fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let bytes = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&bytes[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Encodes a header as a literal without indexing and without Huffman coding (RFC 7541 §6.2.2).
pub fn field(name: &str, value: &str) -> Vec<u8> {
    let length = |bytes: usize| match bytes.checked_sub(127) {
        None => vec![u8::try_from(bytes).unwrap()],
        Some(rest @ ..128) => vec![127, u8::try_from(rest).unwrap()],
        Some(rest) => vec![127, u8::try_from(rest % 128 + 128).unwrap(), u8::try_from(rest / 128).unwrap()],
    };
    let bytes = |text: &str| [&length(text.len()), text.as_bytes()].concat();
    [vec![0], bytes(name), bytes(value)].concat()
}

/// The headers of a request to the web port.
fn fields(method: &str, path: &str, others: &[(&str, &str)]) -> Vec<u8> {
    let pseudo = [(":method", method), (":scheme", "https"), (":path", path), (":authority", "localhost")];
    pseudo.iter().chain(others).flat_map(|(name, value)| field(name, value)).collect()
}

/// Opens an HTTP/2 connection to the S3 or the web port.
async fn open(node: &Node, url: &str) -> TlsStream<TcpStream> {
    let mut config = tls_config(&[&node.authority()]);
    config.alpn_protocols = vec![b"h2".to_vec()];
    let socket = TcpStream::connect(url.trim_start_matches("https://")).await.unwrap();
    let name = "127.0.0.1".try_into().unwrap();
    let stream = TlsConnector::from(Arc::new(config)).connect(name, socket).await.unwrap();
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(b"h2".as_slice()));
    stream
}

type BodyThatNeverComes = StreamBody<Pending<Result<Frame<Bytes>, !>>>;

pub fn body_that_never_comes() -> BodyThatNeverComes {
    StreamBody::new(pending())
}

/// Returns a hyper client, which answers pings by itself, and the task that runs its connection until it ends.
pub async fn client(node: &Node, url: &str) -> (SendRequest<BodyThatNeverComes>, JoinHandle<hyper::Result<()>>) {
    let stream = TokioIo::new(open(node, url).await);
    let (requests, connection) = handshake(TokioExecutor::new(), stream).await.unwrap();
    (requests, tokio::spawn(connection))
}

async fn connect(node: &Node, url: &str) -> TlsStream<TcpStream> {
    let mut stream = open(node, url).await;
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
    stream.write_all(&frame(SETTINGS, 0, 0, &[])).await.unwrap();
    stream
}

/// Returns whether the node closes the connection. With `LONG_IDLE_TIMEOUT_FLAGS`, it does not close connections for being idle.
async fn is_closed_by_node(stream: &mut TlsStream<TcpStream>) -> bool {
    let to_the_end = async {
        let mut buffer = [0; 4096];
        while let Ok(1..) = stream.read(&mut buffer).await {}
    };
    timeout(PATIENCE, to_the_end).await.is_ok()
}

/// The name of the flood, whether the node must cut it off, and its frames.
type Flood<'a> = (&'static str, bool, &'a dyn Fn(u32) -> Vec<u8>);

#[tokio::test]
async fn streams_that_wait_for_scarce_memory_hold_up_no_other() {
    let node = Node::start(&["--tls", "--set", "memory_bytes=512MiB"]);
    assert_eq!(s3(&node, Method::PUT, "/bucket", b"").await.status(), StatusCode::OK);
    let stream = TokioIo::new(open(&node, &node.s3).await);
    let (mut requests, connection) = handshake(TokioExecutor::new(), stream).await.unwrap();
    let _connection = tokio::spawn(connection);
    // Six of these bodies fit into the node's buffers.
    let url = format!("{}/bucket?lifecycle=", node.s3);
    let no_rules = vec![b' '; 4 << 20];
    let signed: Vec<_> = (0..9).map(|_| signed(Method::PUT, &url, &no_rules, ACCESS_KEY, SECRET_KEY)).collect();
    let sent: Vec<_> = signed.into_iter().map(|request| requests.send_request(request)).collect();
    for response in timeout(PATIENCE, futures::future::join_all(sent)).await.unwrap() {
        assert_eq!(response.unwrap().status(), StatusCode::BAD_REQUEST, "it is read, and not refused with 503");
    }
}

#[tokio::test]
async fn floods_of_frames_are_cut_off() {
    let node = Node::start(&LONG_IDLE_TIMEOUT_FLAGS);
    assert_eq!(s3(&node, Method::PUT, "/bucket", b"").await.status(), StatusCode::OK);
    let get = fields("GET", "/bucket", &[]);
    let reset = |at: u32| {
        let stream = 2 * at + 1;
        let code = 8_u32.to_be_bytes();
        [frame(HEADERS, END_STREAM | END_HEADERS, stream, &get), frame(RST_STREAM, 0, stream, &code)].concat()
    };
    let continued = |at: u32| match at {
        0 => frame(HEADERS, 0, 1, &get),
        at => frame(CONTINUATION, 0, 1, &field(&format!("x-{at}"), &"v".repeat(100))),
    };
    let empty = |at: u32| if at == 0 { frame(HEADERS, 0, 1, &get) } else { frame(CONTINUATION, 0, 1, &[]) };
    let pings = |_| frame(PING, 0, 0, &[1; 8]);
    let settings = |_| frame(SETTINGS, 0, 0, &[]);
    // The node may answer each ping and settings frame, as long as its memory stays bounded.
    let floods: [Flood<'_>; 5] = [
        ("requests that are reset at once", true, &reset),
        ("headers without end", true, &continued),
        ("empty continuations", true, &empty),
        ("pings without reading the replies", false, &pings),
        ("settings without reading the replies", false, &settings),
    ];
    for (name, must_end, make) in floods {
        let before = node.resident_mib();
        node.reset_peak();
        let mut stream = connect(&node, &node.s3).await;
        let write_max = if must_end { PATIENCE } else { BLOCKED_AFTER };
        for round in 0..200_u32 {
            let frames: Vec<u8> = (round * 100..(round + 1) * 100).flat_map(make).collect();
            if !matches!(timeout(write_max, stream.write_all(&frames)).await, Ok(Ok(()))) {
                break;
            }
        }
        // All frames may have been sent before the node closed the connection.
        assert!(!must_end || is_closed_by_node(&mut stream).await, "{name}: the connection was not closed");
        drop(stream);
        let growth = node.peak_mib().saturating_sub(before);
        assert!(growth < GROWTH_MIB_MAX, "{name}: {growth} MiB");
        assert_eq!(s3(&node, Method::GET, "/bucket", b"").await.status(), StatusCode::OK, "after {name}");
    }
}

#[tokio::test]
async fn a_header_list_has_a_bound() {
    let node = Node::start(&["--tls", "--set", "gateway.header_bytes_max=8KiB"]);
    let mut stream = connect(&node, &node.s3).await;
    let mut list = fields("GET", "/", &[]);
    (0..100).for_each(|at| list.extend(field(&format!("x-{at}"), &"v".repeat(100))));
    stream.write_all(&frame(HEADERS, END_STREAM | END_HEADERS, 1, &list)).await.unwrap();
    // Expect `:status 431` in HPACK, or the end of the stream or connection, but never a response of the S3 API.
    let mut received = Vec::new();
    let mut buffer = [0; 4096];
    while let Ok(Ok(read @ 1..)) = timeout(Duration::from_secs(2), stream.read(&mut buffer)).await {
        received.extend_from_slice(&buffer[..read]);
    }
    let text = String::from_utf8_lossy(&received);
    assert!(!text.contains("<Code>"), "{text}");
    let _ = timeout(PATIENCE, stream.shutdown()).await;
    assert_eq!(s3(&node, Method::GET, "/", b"").await.status(), StatusCode::OK);
}

#[tokio::test]
async fn answers_to_pings_keep_no_connection_open() {
    let node = Node::start(&["--tls", "--set", "gateway.idle_timeout=1s"]);
    let (_requests, connection) = client(&node, &node.s3).await;
    let _ = timeout(PATIENCE, connection).await.expect("the node closes the connection");
}

#[tokio::test]
async fn a_body_that_never_comes_is_not_waited_for() {
    let directory = TempDir::new().unwrap();
    let node = Node::start_in(directory.path(), &["--tls"]);
    assert_eq!(s3(&node, Method::PUT, "/bucket", b"").await.status(), StatusCode::OK);
    assert!(node.terminate().success());

    let node = Node::start_in(directory.path(), &["--tls", "--set", "gateway.stall_timeout=3s"]);
    let (mut requests, _connection) = client(&node, &node.s3).await;
    let put = signed(Method::PUT, &format!("{}/bucket/key", node.s3), b"hello", ACCESS_KEY, SECRET_KEY);
    let answer = requests.send_request(put.map(|_| body_that_never_comes()));
    let answer = timeout(PATIENCE, answer).await.expect("a response, or a closed connection");
    assert!(answer.is_err() || answer.is_ok_and(|answer| answer.status().is_client_error()));
}

/// The client resets its streams like Envoy: without an error code.
#[tokio::test]
async fn an_upload_whose_client_leaves_changes_nothing() {
    let node = Node::start(&["--tls"]);
    let ana = Client::for_user(&node, "ana").await;
    ana.call("/files/create_folder", json!({ "path": "/inbox" })).await.ok();
    let link = share(&ana, json!({ "path": "/inbox", "role": "edit" })).await;
    let to_link = format!("/s/{}/upload?path=/new", link["url"].as_str().unwrap().rsplit_once('/').unwrap().1);
    ana.put("/good", "", &[b'a'; 50_000]).await.ok();
    let bearer = format!("Bearer {}", ana.token);
    let proof = ("authorization", bearer.as_str());
    let argument = ("dropbox-api-arg", r#"{"path":"/good","mode":"overwrite"}"#);
    let uploads = [
        ("/files/upload?path=/good&mode=overwrite", vec![proof]),
        ("/files/upload?path=/new", vec![proof]),
        ("/2/files/upload", vec![proof, argument, ("content-type", "application/octet-stream")]),
        ("/upload/drive/v3/files?uploadType=media", vec![proof, ("content-type", "text/plain")]),
        (&to_link, vec![]),
    ];
    let mut stream = connect(&node, &node.web).await;
    for (at, (path, headers)) in (0..).zip(&uploads) {
        let stream_id = 2 * at + 1;
        stream.write_all(&frame(HEADERS, END_HEADERS, stream_id, &fields("POST", path, headers))).await.unwrap();
        stream.write_all(&frame(DATA, 0, stream_id, &[b'b'; 10_000])).await.unwrap();
        until("the upload is in progress", async || in_flight(&node).await == 2).await;
        stream.write_all(&frame(RST_STREAM, 0, stream_id, &[0; 4])).await.unwrap();
        until("the upload has ended", async || in_flight(&node).await == 1).await;
    }
    assert_eq!(ana.paths("").await, ["/good", "/inbox/"]);
    assert_eq!(ana.get("/good").await.body, vec![b'a'; 50_000]);
}

/// Returns the number of requests in flight, including the request that fetches this metric.
async fn in_flight(node: &Node) -> u32 {
    let page = get(node, &format!("{}/metrics", node.web)).await.unwrap();
    let text = String::from_utf8_lossy(page.body()).into_owned();
    let line = text.lines().find_map(|line| line.strip_prefix(r#"onggi_requests_in_flight{api="web"} "#));
    line.unwrap().parse().unwrap()
}

#[tokio::test]
async fn downloads_that_nobody_reads_cost_little() {
    assert_unread_downloads_cost_little(&pattern(8 << 20, 1)).await;
}

/// A few stored bytes expand to the whole file.
#[tokio::test]
async fn compressed_downloads_that_nobody_reads_cost_little() {
    assert_unread_downloads_cost_little(&vec![7; 8 << 20]).await;
}

async fn assert_unread_downloads_cost_little(file: &[u8]) {
    let node = Node::start(&LONG_IDLE_TIMEOUT_FLAGS);
    let ana = Client::for_user(&node, "ana").await;
    ana.put("/large", "", file).await.ok();
    ana.get("/large").await;
    let proof = format!("Bearer {}", ana.token);
    let get = fields("GET", "/files/download?path=/large", &[("authorization", &proof)]);
    let window = 0x7fff_0000_u32.to_be_bytes();
    let before = node.resident_mib();
    let mut streams = Vec::new();
    for _ in 0..6 {
        let mut stream = connect(&node, &node.web).await;
        // SETTINGS_INITIAL_WINDOW_SIZE.
        stream.write_all(&frame(SETTINGS, 0, 0, &[&[0, 4], &window[..]].concat())).await.unwrap();
        stream.write_all(&frame(WINDOW_UPDATE, 0, 0, &window)).await.unwrap();
        for at in 0..100 {
            stream.write_all(&frame(HEADERS, END_STREAM | END_HEADERS, 2 * at + 1, &get)).await.unwrap();
        }
        streams.push(stream);
    }
    until("all downloads are in progress", async || in_flight(&node).await == 601).await;
    let growth = node.resident_mib().saturating_sub(before);
    assert!(growth < 160, "{growth} MiB for 600 downloads");
}
