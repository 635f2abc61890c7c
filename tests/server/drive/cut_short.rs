//! Tests uploads whose bodies end early, in every protocol. None of them may become a file.

use bytes::Bytes;
use http::Method;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::client::Client;
use super::links::share;
use crate::drive::place::{self, also_in_a_space};
use crate::http2::{DATA, END_HEADERS, HEADERS, RST_STREAM, SETTINGS, field, frame};
use crate::node::Node;

const GOOD: &[u8] = b"a good file that must stay as it is";
const HALF: &[u8] = b"half of another";

/// How an incomplete body ends.
#[derive(Clone, Copy, Debug)]
enum Truncation {
    /// The body ends after fewer bytes than Content-Length announced.
    Length,
    /// The body ends without the last chunk.
    Chunks,
    /// The body ends with RST_STREAM and NO_ERROR, as Envoy sends when its client disconnects.
    Reset,
}

/// A request that would replace a good file.
struct Upload {
    method: &'static str,
    path: String,
    headers: Vec<(&'static str, String)>,
    /// The beginning of the body, before the file's bytes.
    before: String,
}

/// Returns one upload for each protocol, and stores in `folder` the intact files that they would replace.
async fn uploads(ana: &Client<'_>, folder: &str) -> Vec<Upload> {
    let mut ids = Vec::new();
    for name in ["media", "parts", "session", "google", "google-parts", "dropbox", "finish", "tus", "shared"] {
        ids.push(ana.put(&format!("/{folder}/{name}"), "", GOOD).await.ok()["id"].as_str().unwrap().to_owned());
    }
    let at = |name: &str| format!("/{folder}/{name}");
    let upload = |method, path: String| Upload { method, path, headers: Vec::new(), before: String::new() };
    let parts = |document: String| format!("--b\r\n\r\n{document}\r\n--b\r\n\r\n");
    let related = || vec![("content-type", "multipart/related; boundary=b".to_owned())];
    let session = json!({ "path": at("session"), "mode": "overwrite" }).to_string();
    let begun = ana.send(Method::POST, "/files/upload?uploadType=resumable", &[], session.into()).await;
    let session = begun.header("location").strip_prefix(&ana.node.web).unwrap().to_owned();
    let begun = ana.send(Method::POST, "/2/files/upload_session/start", &[], Bytes::new()).await.ok();
    let cursor = json!({ "session_id": begun["session_id"], "offset": 0 });
    let commit = |name| json!({ "path": at(name), "mode": "overwrite" });
    let finish = json!({ "cursor": cursor, "commit": commit("finish") });
    // `b3ZlcndyaXRl` is `overwrite` in Base64.
    let metadata = format!("path {},mode b3ZlcndyaXRl", base64(&at("tus")));
    let link = share(ana, json!({ "path": at("shared"), "role": "edit" })).await;
    let link = link["url"].as_str().unwrap().strip_prefix(&ana.node.web).unwrap().to_owned();
    let argument = |argument: serde_json::Value| vec![("dropbox-api-arg", argument.to_string())];
    vec![
        upload("POST", format!("/files/upload?path={}&mode=overwrite", at("media"))),
        Upload {
            headers: related(),
            before: parts(commit("parts").to_string()),
            ..upload("POST", "/files/upload?uploadType=multipart".into())
        },
        upload("PUT", session),
        upload("PATCH", format!("/upload/drive/v3/files/{}?uploadType=media", ids[3])),
        Upload {
            headers: related(),
            before: parts("{}".into()),
            ..upload("PATCH", format!("/upload/drive/v3/files/{}?uploadType=multipart", ids[4]))
        },
        Upload { headers: argument(commit("dropbox")), ..upload("POST", "/2/files/upload".into()) },
        Upload { headers: argument(finish), ..upload("POST", "/2/files/upload_session/finish".into()) },
        Upload {
            headers: vec![
                ("tus-resumable", "1.0.0".into()),
                ("upload-length", (HALF.len() * 2).to_string()),
                ("upload-metadata", metadata),
                ("content-type", "application/offset+octet-stream".into()),
            ],
            ..upload("POST", "/files/tus/".into())
        },
        upload("POST", format!("{link}/upload")),
    ]
}

fn base64(text: &str) -> String {
    use ::base64::Engine as _;
    ::base64::engine::general_purpose::STANDARD.encode(text)
}

impl Upload {
    /// Sends a part of the body and ends it; then reads the response.
    async fn send_truncated(&self, ana: &Client<'_>, how: Truncation) {
        let part = [self.before.as_bytes(), HALF].concat();
        if let Truncation::Reset = how {
            return self.reset(ana, &part).await;
        }
        let mut socket = ana.socket(b"http/1.1").await;
        let mut head =
            format!("{} {} HTTP/1.1\r\nhost: localhost\r\n", self.method, place::address(&ana.token, &self.path));
        for (name, value) in self.all_headers(ana) {
            head += &format!("{name}: {value}\r\n");
        }
        let body = match how {
            Truncation::Chunks => {
                head += "transfer-encoding: chunked\r\n\r\n";
                [format!("{:x}\r\n", part.len()).as_bytes(), &part, b"\r\n"].concat()
            }
            Truncation::Length | Truncation::Reset => {
                head += &format!("content-length: {}\r\n\r\n", part.len() + HALF.len());
                part
            }
        };
        socket.write_all(&[head.as_bytes(), &body].concat()).await.unwrap();
        socket.shutdown().await.unwrap();
        // The node may close first.
        let _ = socket.read_to_end(&mut Vec::new()).await;
    }

    async fn reset(&self, ana: &Client<'_>, part: &[u8]) {
        let mut socket = ana.socket(b"h2").await;
        let path = place::address(&ana.token, &self.path);
        let pseudo = [(":method", self.method), (":scheme", "https"), (":path", &path), (":authority", "localhost")];
        let mut list: Vec<u8> = pseudo.iter().flat_map(|(name, value)| field(name, value)).collect();
        list.extend(self.all_headers(ana).iter().flat_map(|(name, value)| field(name, value)));
        let begin = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, 0, &[])].concat();
        let request = [frame(HEADERS, END_HEADERS, 1, &list), frame(DATA, 0, 1, part)].concat();
        socket.write_all(&[begin, request].concat()).await.unwrap();
        // The upload is being received once the node has answered a later request.
        let get = [(":method", "GET"), (":scheme", "https"), (":path", "/healthz"), (":authority", "localhost")];
        let get: Vec<u8> = get.iter().flat_map(|(name, value)| field(name, value)).collect();
        socket.write_all(&frame(HEADERS, END_HEADERS | 1, 3, &get)).await.unwrap();
        let mut answer = [0; 9];
        loop {
            socket.read_exact(&mut answer).await.unwrap();
            let [a, b, c, kind, _, stream @ ..] = answer;
            let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
            socket.read_exact(&mut payload).await.unwrap();
            if kind == HEADERS && stream == 3_u32.to_be_bytes() {
                break;
            }
        }
        socket.write_all(&frame(RST_STREAM, 0, 1, &0_u32.to_be_bytes())).await.unwrap();
        socket.shutdown().await.unwrap();
        let _ = socket.read_to_end(&mut Vec::new()).await;
    }

    fn all_headers(&self, ana: &Client<'_>) -> Vec<(&'static str, String)> {
        let token = ("authorization", format!("Bearer {}", ana.token));
        self.headers.iter().cloned().chain([token]).chain(place::dropbox_header(&ana.token, &self.path)).collect()
    }
}

#[tokio::test]
async fn a_truncated_upload_replaces_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let data_dir = directory.path().join("data");
    let node = Node::start_in(&data_dir, &[]);
    let ana = Client::for_user(&node, "ana").await;
    let truncations = [("length", Truncation::Length), ("chunks", Truncation::Chunks), ("reset", Truncation::Reset)];
    for (folder, how) in truncations {
        for upload in uploads(&ana, folder).await {
            upload.send_truncated(&ana, how).await;
        }
    }
    let before = ana.paths("").await;
    let token = ana.token.clone();
    // The node finishes the requests in progress before it stops.
    assert!(node.terminate().success());
    let node = Node::start_in(&data_dir, &[]);
    let ana = Client { node: &node, token };
    assert_eq!(ana.paths("").await, before);
    for path in before.iter().filter(|path| !path.ends_with('/')) {
        assert_eq!(ana.get(path).await.body, GOOD, "{path}");
    }
    assert_eq!(before.len(), truncations.len() * (1 + 9));
}

#[tokio::test]
async fn a_form_without_its_last_boundary_is_no_file() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    ana.put("/a.txt", "", GOOD).await.ok();
    let headers = [("content-type", "multipart/form-data; boundary=b")];
    let document = json!({ "path": "/a.txt", "mode": "overwrite" });
    let whole = format!("--b\r\n\r\n{document}\r\n--b\r\n\r\nnew\r\n--b--\r\n");
    for end in [whole.len() - 4, whole.len() - 5, whole.len() - 10] {
        let cut = Bytes::copy_from_slice(&whole.as_bytes()[..end]);
        let answer = ana.send(Method::POST, "/files/upload?uploadType=multipart", &headers, cut).await;
        assert_eq!(answer.error(), (400, "invalid".into()));
        assert_eq!(ana.get("/a.txt").await.body, GOOD);
    }
    ana.send(Method::POST, "/files/upload?uploadType=multipart", &headers, whole.into()).await.ok();
    assert_eq!(ana.get("/a.txt").await.body, "new");
}

#[tokio::test]
async fn a_part_that_breaks_off_never_becomes_a_file() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    ana.put("/a.txt", "", GOOD).await.ok();
    let asked = json!({ "path": "/a.txt", "mode": "overwrite", "size": HALF.len() * 2 });
    let begun = ana.call("/files/upload?uploadType=presigned", asked).await.ok();
    let (host, path) =
        begun["missing"][0]["url"].as_str().unwrap().split_once("://").unwrap().1.split_once('/').unwrap();
    for length in ["transfer-encoding: chunked", &format!("content-length: {}", HALF.len() * 2)] {
        let mut socket = TcpStream::connect(host).await.unwrap();
        let head = format!("PUT /{path} HTTP/1.1\r\nhost: {host}\r\n{length}\r\n\r\n");
        socket.write_all(&[head.as_bytes(), HALF].concat()).await.unwrap();
        socket.shutdown().await.unwrap();
        let _ = socket.read_to_end(&mut Vec::new()).await;
    }
    let complete = format!("/files/upload/presigned/{}/complete", begun["upload"].as_str().unwrap());
    assert!(ana.call(&complete, json!({})).await.status.is_client_error());
    assert_eq!(ana.get("/a.txt").await.body, GOOD);
}

also_in_a_space!(
    a_truncated_upload_replaces_nothing,
    a_form_without_its_last_boundary_is_no_file,
    a_part_that_breaks_off_never_becomes_a_file,
);
