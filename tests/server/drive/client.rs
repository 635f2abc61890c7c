//! A client of one user on the web port of a node.

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy;
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::place;
use crate::answer::Answer;
use crate::http::{send, tls_config};
use crate::node::Node;

pub const PASSWORD: &str = "a password of the drive's tests";

pub struct Client<'n> {
    pub node: &'n Node,
    /// The access token. It is empty if the client is not signed in.
    pub token: String,
}

impl<'n> Client<'n> {
    /// Creates a user and signs in.
    pub async fn for_user(node: &'n Node, user: &str) -> Self {
        node.admin_with_input(&["user", "create", user, "--password-stdin"], PASSWORD);
        place::create_space(node, user);
        Self::sign_in(node, user).await
    }

    pub async fn sign_in(node: &'n Node, user: &str) -> Self {
        let mut client = Self { node, token: String::new() };
        let form = format!("grant_type=password&username={user}&password={}&device=laptop", PASSWORD.replace(' ', "+"));
        let headers = [("content-type", "application/x-www-form-urlencoded")];
        let answer = client.send(Method::POST, "/oauth2/token", &headers, form.into()).await;
        client.token = answer.ok()["access_token"].as_str().unwrap().to_owned();
        place::enter_space(&client, user).await;
        client
    }

    pub async fn send(&self, method: Method, path: &str, headers: &[(&str, &str)], body: Bytes) -> Answer {
        let path = place::address(&self.token, path);
        let path_root = place::dropbox_header(&self.token, &path);
        let url = if path.starts_with('/') { format!("{}{path}", self.node.web) } else { path };
        let mut request = Request::builder().method(method).uri(url);
        if let Some((name, value)) = path_root {
            request = request.header(name, value);
        }
        if !self.token.is_empty() {
            request = request.header("authorization", format!("Bearer {}", self.token));
        }
        for (name, value) in headers {
            request = request.header(*name, place::address(&self.token, value));
        }
        // Hyper omits this header for an empty body.
        request = request.header("content-length", body.len());
        send(&[&self.node.authority()], request.body(Full::new(body)).unwrap()).await.unwrap().into()
    }

    /// A connection for requests that no client library would send.
    pub async fn socket(&self, protocol: &[u8]) -> TlsStream<TcpStream> {
        let mut config = tls_config(&[&self.node.authority()]);
        config.alpn_protocols = vec![protocol.to_vec()];
        let socket = TcpStream::connect(self.node.web.strip_prefix("https://").unwrap()).await.unwrap();
        let name = "127.0.0.1".try_into().unwrap();
        TlsConnector::from(Arc::new(config)).connect(name, socket).await.unwrap()
    }

    /// Returns the body of the response, to be read piece by piece.
    pub async fn begin_download(&self, path: &str) -> Incoming {
        let tls = tls_config(&[&self.node.authority()]);
        let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_only().enable_http1().build();
        let request = Request::get(format!("{}{}", self.node.web, place::address(&self.token, path)))
            .header("authorization", format!("Bearer {}", self.token))
            .body(Full::<Bytes>::default())
            .unwrap();
        let response = legacy::Client::builder(TokioExecutor::new()).build(connector).request(request).await.unwrap();
        assert_eq!(response.status(), 200);
        response.into_body()
    }

    pub async fn call(&self, path: &str, document: Value) -> Answer {
        self.send(Method::POST, path, &[], document.to_string().into()).await
    }

    /// Uploads a file. `more` is appended to the query, for example `&mode=overwrite`.
    pub async fn put(&self, path: &str, more: &str, body: &[u8]) -> Answer {
        let url = format!("/files/upload?uploadType=media&path={path}{more}");
        self.send(Method::POST, &url, &[], Bytes::copy_from_slice(body)).await
    }

    /// Begins an upload and returns the URL for its pieces. `kind` is `resumable` or `parallel`; `argument` has the
    /// path.
    pub async fn begin_upload(&self, kind: &str, bytes: usize, argument: Value) -> String {
        let headers = [("x-upload-content-length", &*bytes.to_string())];
        let url = format!("/files/upload?uploadType={kind}");
        let begun = self.send(Method::POST, &url, &headers, argument.to_string().into()).await;
        assert_eq!((begun.status.as_u16(), begun.body.len()), (200, 0));
        begun.header("location").to_owned()
    }

    /// Sends the bytes from `first` to `end` of an upload whose whole contents are `bytes`.
    pub async fn put_piece(&self, session: &str, bytes: &[u8], first: usize, end: usize) -> Answer {
        let range = format!("bytes {first}-{}/{}", end - 1, bytes.len());
        self.send(Method::PUT, session, &[("content-range", &range)], Bytes::copy_from_slice(&bytes[first..end])).await
    }

    pub async fn get(&self, path: &str) -> Answer {
        self.call("/files/download", json!({ "path": path })).await
    }

    /// The paths of all entries below a folder, with a slash after those of folders. They must fit on one page.
    pub async fn paths(&self, folder: &str) -> Vec<String> {
        let page = self.call("/files/list", json!({ "path": folder, "recursive": true })).await.ok();
        assert_eq!(page["has_more"], false);
        page["entries"].as_array().unwrap().iter().map(path_of).collect()
    }
}

pub fn path_of(entry: &Value) -> String {
    let slash = if entry["type"] == "folder" { "/" } else { "" };
    format!("{}{slash}", entry["path"].as_str().unwrap())
}

/// Extracts the path of an upload session from the URL that a node returned. The path is valid on every node.
pub fn session_path(session: &str) -> String {
    format!("/files/upload/{}", session.rsplit_once('/').unwrap().1)
}
