//! A drive client that retries until it succeeds. It makes every request in such a way that it can repeat the request
//! if no response arrives.

use std::net::Ipv4Addr;

use axum::body::{Body, to_bytes};
use bytes::Bytes;
use http::{Method, Request, Response};
use onggi_web_middleware::auth::PeerAddress;
use serde_json::{Value, json};
use tower_service::Service as _;

use super::replica::Replica;
use crate::crash_test::node::{Account, Node};

#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// The first request creates the drive.
    Open,
    Store {
        path: &'static str,
        bytes: usize,
    },
    /// Begins the upload of a file in pieces.
    Begin {
        path: &'static str,
        bytes: usize,
    },
    /// Sends the next piece, up to this offset.
    Send {
        to: usize,
    },
    Move {
        from: &'static str,
        to: &'static str,
    },
    Copy {
        from: &'static str,
        to: &'static str,
    },
    Delete(&'static str),
    /// Restores the last deleted entry to its path.
    Undelete(&'static str),
    /// Empties the trash.
    Purge,
}

/// The state of the client, which outlives a crash of the node.
#[derive(Clone, Debug, Default)]
pub struct ClientState {
    /// The cursor from before all changes.
    begin: String,
    /// The address of the upload, and the size of the file.
    upload: (String, usize),
}

pub struct Person<'n> {
    node: &'n Node,
    proof: String,
    pub notes: ClientState,
}

impl<'n> Person<'n> {
    pub fn new(node: &'n Node, account: &Account, notes: ClientState) -> Self {
        Self { node, proof: format!("Bearer {}", account.token.expose()), notes }
    }

    pub async fn run_step(&mut self, step: Step) {
        match step {
            Step::Open => {
                let page = self.call("list/latest_cursor", json!({ "recursive": true })).await;
                self.notes.begin = page["cursor"].as_str().unwrap().to_owned();
            }
            Step::Store { path, bytes } => {
                let target = format!("/files/upload?mode=overwrite&path={path}");
                ok(&self.request(Method::POST, &target, "", body(bytes)).await);
            }
            Step::Begin { path, bytes } => {
                let asked = json!({ "path": path }).to_string().into();
                let begun = self.request(Method::POST, "/files/upload?uploadType=resumable", "", asked).await;
                let headers = begun.headers();
                let location = headers["location"].to_str().unwrap();
                self.notes.upload = (location[location.find("/files/").unwrap()..].to_owned(), bytes);
            }
            Step::Send { to } => self.send(to).await,
            Step::Move { from, to } if !self.has(to).await => {
                self.call("move", json!({ "from": from, "to": to })).await;
            }
            Step::Copy { from, to } if !self.has(to).await => {
                self.call("copy", json!({ "from": from, "to": to })).await;
            }
            Step::Delete(path) if self.has(path).await => {
                self.call("delete", json!({ "path": path })).await;
            }
            Step::Undelete(path) if !self.has(path).await => {
                let trash = self.call("list_trash", json!({})).await;
                self.call("undelete", json!({ "trashed": trash["items"][0]["trashed"] })).await;
            }
            Step::Purge => {
                self.call("purge", json!({ "all": true })).await;
            }
            Step::Move { .. } | Step::Copy { .. } | Step::Delete(_) | Step::Undelete(_) => {}
        }
    }

    /// Sends a piece of the upload, beginning at the offset that the node reports.
    async fn send(&self, to: usize) {
        let (session, bytes) = &self.notes.upload;
        let progress = self.request(Method::PUT, session, &format!("bytes */{bytes}"), Bytes::new()).await;
        let stored = match progress.status().as_u16() {
            200 => *bytes,
            308 => progress.headers().get("range").map_or(0, |range| {
                let (_, last) = range.to_str().unwrap().rsplit_once('-').unwrap();
                last.parse::<usize>().unwrap() + 1
            }),
            _ => panic!("{progress:?}"),
        };
        if stored < to {
            let range = format!("bytes {stored}-{}/{bytes}", to - 1);
            let piece = body(*bytes).slice(stored..to);
            let sent = self.request(Method::PUT, session, &range, piece).await;
            assert_eq!(sent.status().as_u16(), if to == *bytes { 200 } else { 308 }, "{sent:?}");
        }
    }

    async fn has(&self, path: &str) -> bool {
        let answer =
            self.request(Method::POST, "/files/metadata", "", json!({ "path": path }).to_string().into()).await;
        assert!(matches!(answer.status().as_u16(), 200 | 404), "{answer:?}");
        answer.status().is_success()
    }

    /// Returns all entries. Asserts that replaying the changes since the beginning gives the same tree, and that every
    /// file can be read.
    pub async fn tree(&self) -> Replica {
        let mut listed = Replica::default();
        let mut followed = Replica::default();
        let page = self.call("list", json!({ "path": "", "recursive": true })).await;
        page["entries"].as_array().unwrap().iter().for_each(|entry| listed.apply(entry));
        let changes = self.call("list/continue", json!({ "cursor": self.notes.begin })).await;
        changes["entries"].as_array().unwrap().iter().for_each(|entry| followed.apply(entry));
        assert_eq!((&page["has_more"], &changes["has_more"]), (&json!(false), &json!(false)));
        followed.assert_is(&listed, "the changes since the beginning");
        for entry in page["entries"].as_array().unwrap().iter().filter(|entry| entry["type"] == "file") {
            let asked = json!({ "path": entry["path"] }).to_string().into();
            let read = self.request(Method::POST, "/files/download", "", asked).await;
            assert_eq!(*read.body(), body(entry["size"].as_u64().unwrap() as usize), "{entry}");
        }
        listed
    }

    async fn call(&self, operation: &str, document: Value) -> Value {
        ok(&self.request(Method::POST, &format!("/files/{operation}"), "", document.to_string().into()).await)
    }

    /// Sends a request. `range` is the Content-Range of `body`, or empty for none.
    async fn request(&self, method: Method, path: &str, range: &str, body: Bytes) -> Response<Bytes> {
        let mut request = Request::builder().method(method).uri(path).header("authorization", &self.proof);
        request = request.header("content-length", body.len());
        if !range.is_empty() {
            request = request.header("content-range", range);
        }
        let address = PeerAddress(Ipv4Addr::LOCALHOST.into());
        let request = request.extension(address).body(Body::from(body)).unwrap();
        let (head, body) = self.node.api().call(request).await.unwrap().into_parts();
        Response::from_parts(head, to_bytes(body, usize::MAX).await.unwrap())
    }
}

fn ok(answer: &Response<Bytes>) -> Value {
    assert_eq!(answer.status(), 200, "{answer:?}");
    serde_json::from_slice(answer.body()).unwrap()
}

/// The contents of a file, which depend only on its size. They do not shrink, so that a large file has several chunks.
fn body(bytes: usize) -> Bytes {
    let mut state = (bytes as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    let mut body = Vec::with_capacity(bytes + 8);
    while body.len() < bytes {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        body.extend_from_slice(&state.to_le_bytes());
    }
    body.truncate(bytes);
    body.into()
}
