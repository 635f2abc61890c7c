//! A client of the drive API, which uses a random node for each request and signs in with an app password. After a 503
//! or a missing response, it is unknown whether a file exists. Any other unexpected response causes a panic, in
//! particular a 404.

use std::io::Write as _;
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use rand::RngExt as _;
use rand::rngs::StdRng;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::task::block_in_place;
use tokio::time::timeout;

use super::replica::Replica;
use crate::fleet::{Fleet, WAIT_MAX};
use crate::http::tls_config;
use crate::load::{Endpoint, any_endpoint};

const PASSWORD: &str = "a password under faults";
/// The timeout for a request to a node that is paused or cut off.
const REPLY_MAX: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(50);
/// The page size is small, so that listings and changes need many requests.
const PAGE_ENTRIES: usize = 20;
const BLOCK_BYTES: usize = 4 << 20;

/// A client of the drive API. It is cheap to clone.
#[derive(Clone)]
pub struct Client {
    http: legacy::Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    endpoints: Vec<Arc<Endpoint>>,
    proof: String,
}

#[derive(Clone)]
pub struct ApiRequest {
    pub method: Method,
    pub path: String,
    pub headers: Vec<(&'static str, String)>,
    pub body: Bytes,
}

impl ApiRequest {
    pub fn call(operation: &str, document: &Value) -> Self {
        let path = format!("/files/{operation}");
        Self { method: Method::POST, path, headers: Vec::new(), body: document.to_string().into() }
    }
}

impl Client {
    pub async fn sign_up(fleet: &Fleet, name: &str) -> Self {
        let first = &fleet.members[0];
        block_in_place(|| {
            let mut create = first.admin_command(&["user", "create", name, "--password-stdin"]);
            let mut create = create.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
            create.stdin.take().unwrap().write_all(PASSWORD.as_bytes()).unwrap();
            assert!(create.wait().unwrap().success());
        });
        Self::sign_in(fleet, name).await
    }

    /// Signs in as a user who was created in this cluster or replicated from another region.
    pub async fn sign_in(fleet: &Fleet, name: &str) -> Self {
        let authorities: Vec<_> = fleet.members.iter().map(|member| member.authority()).collect();
        let tls = tls_config(&authorities.iter().map(|path| path.as_path()).collect::<Vec<_>>());
        let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_only().enable_http1().build();
        let http = legacy::Client::builder(TokioExecutor::new()).build(connector);
        let endpoints =
            fleet.members.iter().map(|member| Arc::new(Endpoint::new(member.number, member.web.clone()))).collect();
        let mut client = Self { http, endpoints, proof: String::new() };
        let form = format!("grant_type=password&username={name}&password={}&device=tests", PASSWORD.replace(' ', "+"));
        let headers = vec![("content-type", "application/x-www-form-urlencoded".to_owned())];
        let sign_in = ApiRequest { method: Method::POST, path: "/oauth2/token".into(), headers, body: form.into() };
        client.proof = format!("Bearer {}", client.json_response(&sign_in).await["access_token"].as_str().unwrap());
        // An app password does not expire during a long run.
        let headers = vec![("content-type", "application/json".to_owned())];
        let body = json!({ "name": "faults" }).to_string().into();
        let create = ApiRequest { method: Method::POST, path: "/account/app_passwords".into(), headers, body };
        let made = client.json_response(&create).await;
        client.proof = format!("Basic {}", STANDARD.encode(format!("{name}:{}", made["password"].as_str().unwrap())));
        client
    }

    pub fn endpoints(&self) -> &[Arc<Endpoint>] {
        &self.endpoints
    }

    /// Returns a client that uses only this node.
    pub fn at(&self, endpoint: &Arc<Endpoint>) -> Self {
        Self { endpoints: vec![endpoint.clone()], ..self.clone() }
    }

    /// Sends a request once, through any node. Returns `None` if it is not known whether it took effect.
    pub async fn send_once(&self, asked: &ApiRequest) -> Option<Response<Bytes>> {
        let endpoint = self.open_endpoint().await;
        let mut request = Request::builder()
            .method(&asked.method)
            .uri(format!("https://{}{}", endpoint.address, asked.path))
            .header("content-length", asked.body.len());
        if !self.proof.is_empty() {
            request = request.header("authorization", &self.proof);
        }
        for (name, value) in &asked.headers {
            request = request.header(*name, value);
        }
        let request = request.body(Full::new(asked.body.clone())).unwrap();
        let exchange = async {
            let (head, body) = self.http.request(request).await.ok()?.into_parts();
            Some(Response::from_parts(head, body.collect().await.ok()?.to_bytes()))
        };
        let answer = timeout(REPLY_MAX, exchange).await.ok().flatten();
        if answer.is_none() {
            endpoint.mark_unresponsive();
        }
        answer.filter(|answer| answer.status() != 503)
    }

    /// Chooses a node that is up.
    async fn open_endpoint(&self) -> Arc<Endpoint> {
        let begun = Instant::now();
        loop {
            let endpoint = any_endpoint(&self.endpoints, &mut rand::rng());
            if endpoint.is_open().await {
                return endpoint;
            }
            assert!(begun.elapsed() < WAIT_MAX, "no node is up");
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Repeats a request until it gets a response. The request must be safe to repeat.
    pub async fn until_answered(&self, asked: &ApiRequest) -> Response<Bytes> {
        let begun = Instant::now();
        loop {
            if let Some(answer) = self.send_once(asked).await {
                return answer;
            }
            assert!(begun.elapsed() < WAIT_MAX, "no answer to {}", asked.path);
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Returns the JSON answer of a request that must succeed.
    async fn json_response(&self, asked: &ApiRequest) -> Value {
        ok(asked, &self.until_answered(asked).await)
    }

    /// Uploads a file in pieces, and repeats each piece until it gets a response, so the file is either created once or
    /// refused. Returns the last request and its response.
    pub async fn store_in_pieces(
        &self,
        metadata: &Value,
        body: &Bytes,
        random: &mut StdRng,
    ) -> (ApiRequest, Response<Bytes>) {
        let begin = ApiRequest::call("upload?uploadType=resumable", metadata);
        let begun = self.until_answered(&begin).await;
        assert_eq!(begun.status(), 200, "{:?}", begun.body());
        let location = begun.headers()["location"].to_str().unwrap();
        let session = location[location.find("/files/").unwrap()..].to_owned();
        let mut at = 0;
        let started = Instant::now();
        loop {
            let end = (at + random.random_range(200_000..1_500_000)).min(body.len());
            let range = if at == body.len() {
                format!("bytes */{at}")
            } else {
                format!("bytes {at}-{}/{}", end - 1, body.len())
            };
            let headers = vec![("content-range", range)];
            let piece = ApiRequest { method: Method::PUT, path: session.clone(), headers, body: body.slice(at..end) };
            let answer = self.until_answered(&piece).await;
            at = match (answer.status().as_u16(), expected_offset(&answer)) {
                (308, _) => {
                    let stored =
                        answer.headers().get("range").and_then(|range| range.to_str().unwrap().rsplit_once('-'));
                    stored.map_or(0, |(_, last)| last.parse::<usize>().unwrap() + 1)
                }
                // An earlier attempt arrived late.
                (409, Some(expected)) => expected,
                _ => return (piece, answer),
            };
            assert!(started.elapsed() < WAIT_MAX, "{metadata} is incomplete: {at} of {} bytes", body.len());
        }
    }

    /// Returns a cursor that is positioned after all current entries.
    pub async fn latest_cursor(&self) -> String {
        let answer = self.json_response(&ApiRequest::call("list/latest_cursor", &json!({ "recursive": true }))).await;
        answer["cursor"].as_str().unwrap().to_owned()
    }

    pub async fn list(&self, folder: &str) -> Replica {
        let first = json!({ "path": folder, "recursive": true, "limit": PAGE_ENTRIES });
        let page = self.json_response(&ApiRequest::call("list", &first)).await;
        let mut replica = Replica::default();
        page["entries"].as_array().unwrap().iter().for_each(|entry| replica.apply(entry));
        self.catch_up(page["cursor"].as_str().unwrap(), &mut replica).await;
        replica
    }

    /// Applies all changes after the cursor and returns the new cursor.
    pub async fn catch_up(&self, cursor: &str, replica: &mut Replica) -> String {
        let mut cursor = cursor.to_owned();
        loop {
            let next = json!({ "cursor": cursor, "limit": PAGE_ENTRIES });
            let page = self.json_response(&ApiRequest::call("list/continue", &next)).await;
            page["entries"].as_array().unwrap().iter().for_each(|entry| replica.apply(entry));
            cursor = page["cursor"].as_str().unwrap().to_owned();
            if page["has_more"] == false {
                return cursor;
            }
        }
    }

    /// Returns the content hash of the file at a path.
    pub async fn read(&self, path: &str) -> String {
        let asked = ApiRequest::call("download", &json!({ "path": path }));
        let answer = self.until_answered(&asked).await;
        assert_eq!(answer.status(), 200, "{path} exists, but cannot be read: {:?}", answer.body());
        content_hash(answer.body())
    }
}

pub fn ok(asked: &ApiRequest, answer: &Response<Bytes>) -> Value {
    let said = String::from_utf8_lossy(&asked.body[..asked.body.len().min(300)]);
    assert!(answer.status().is_success(), "{} {said}: {} {:?}", asked.path, answer.status(), answer.body());
    serde_json::from_slice(answer.body()).unwrap()
}

/// Returns the offset at which an upload continues, taken from the error response to a wrong offset.
fn expected_offset(answer: &Response<Bytes>) -> Option<usize> {
    let refused: Value = serde_json::from_slice(answer.body()).ok()?;
    refused["error"]["expected_offset"].as_u64().map(|offset| offset as usize)
}

/// Dropbox's content hash: SHA-256 over the SHA-256 of each block of 4 MiB.
pub fn content_hash(bytes: &[u8]) -> String {
    let blocks = bytes.chunks(BLOCK_BYTES).flat_map(Sha256::digest).collect::<Vec<u8>>();
    hex::encode(Sha256::digest(blocks))
}
