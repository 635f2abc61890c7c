//! Helpers that act as a user's client on the web port of a node.

use bytes::Bytes;
use http::{Method, Request, StatusCode};
use http_body_util::Full;
use serde_json::{Value, json};

use crate::answer::Answer;
use crate::http::send;
use crate::node::Node;

pub const PASSWORD: &str = "canary-password-7f3a";

/// The credentials of a request.
#[derive(Clone, Copy, Debug)]
pub enum Proof<'a> {
    None,
    Bearer(&'a str),
    Basic(&'a str, &'a str),
    /// The cookie and the CSRF header.
    Page(&'a str, Option<&'a str>),
}

pub fn create_user(node: &Node, name: &str) {
    node.admin_with_input(&["user", "create", name, "--password-stdin"], PASSWORD);
}

pub async fn form(node: &Node, path: &str, fields: &[(&str, &str)]) -> Answer {
    let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    let request =
        Request::post(format!("{}{path}", node.web)).header("content-type", "application/x-www-form-urlencoded");
    exchange(node, request, body).await
}

pub async fn call(node: &Node, proof: Proof<'_>, method: Method, path: &str, body: Option<Value>) -> Answer {
    let headers: &[_] = if body.is_some() { &[("content-type", "application/json")] } else { &[] };
    let body = body.map(|body| body.to_string()).unwrap_or_default();
    transmit(node, proof, method, path, headers, body).await
}

/// Sends a request with an arbitrary body. `path` may also be a URL.
pub async fn transmit(
    node: &Node,
    proof: Proof<'_>,
    method: Method,
    path: &str,
    headers: &[(&str, &str)],
    body: impl Into<Bytes>,
) -> Answer {
    let url = if path.starts_with('/') { format!("{}{path}", node.web) } else { path.to_owned() };
    let mut request = Request::builder().method(method).uri(url);
    match proof {
        Proof::None => {}
        Proof::Bearer(token) => request = request.header("authorization", format!("Bearer {token}")),
        Proof::Basic(user, password) => {
            use base64::Engine;
            let encoded = base64::engine::general_purpose::STANDARD.encode(format!("{user}:{password}"));
            request = request.header("authorization", format!("Basic {encoded}"));
        }
        Proof::Page(cookie, csrf) => {
            request = request.header("cookie", format!("a=b; __Host-onggi={cookie}"));
            if let Some(csrf) = csrf {
                request = request.header("x-onggi-csrf", csrf);
            }
        }
    }
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    exchange(node, request, body).await
}

pub async fn get(node: &Node, proof: Proof<'_>, path: &str) -> Answer {
    call(node, proof, Method::GET, path, None).await
}

/// Whether credentials are accepted.
pub async fn is_authenticated(node: &Node, proof: Proof<'_>) -> bool {
    match get(node, proof, "/account/sessions").await.status {
        // 403 means that an app password is valid, but may not use this route.
        StatusCode::OK | StatusCode::FORBIDDEN => true,
        StatusCode::UNAUTHORIZED => false,
        other => panic!("{other}"),
    }
}

pub async fn sign_in(node: &Node, user: &str, password: &str) -> Answer {
    let fields = [("grant_type", "password"), ("username", user), ("password", password), ("device", "laptop")];
    form(node, "/oauth2/token", &fields).await
}

/// A session of the web page.
pub struct Page {
    pub cookie: String,
    csrf: String,
    pub admin: bool,
}

impl Page {
    pub async fn open(node: &Node, user: &str, password: &str) -> Self {
        let credentials = Some(json!({"user": user, "password": password}));
        let opened = call(node, Proof::None, Method::POST, "/console/session", credentials).await;
        assert_eq!(opened.status, StatusCode::OK, "{}", opened.text());
        let admin = opened.json()["admin"].as_bool().unwrap();
        Self { cookie: opened.cookie(), csrf: opened.text_of("csrf"), admin }
    }

    pub fn proof(&self) -> Proof<'_> {
        Proof::Page(&self.cookie, Some(&self.csrf))
    }

    /// The credentials that a page of another site can make a browser send.
    pub fn forged(&self) -> Proof<'_> {
        Proof::Page(&self.cookie, None)
    }
}

pub async fn refresh(node: &Node, token: &str) -> Answer {
    form(node, "/oauth2/token", &[("grant_type", "refresh_token"), ("refresh_token", token)]).await
}

async fn exchange(node: &Node, request: http::request::Builder, body: impl Into<Bytes>) -> Answer {
    let request = request.body(Full::new(body.into())).unwrap();
    send(&[&node.authority()], request).await.unwrap().into()
}
