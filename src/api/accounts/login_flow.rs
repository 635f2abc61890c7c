//! Nextcloud's login flow v2, by which its apps get an app password: the app opens a page in the browser, and polls.
//! The page is the OAuth sign-in page, and the token that the app polls with is the PKCE verifier. So the code that
//! waits here is useless to anybody else.
//!
//! Invariant: only the node to which the browser returned has the code. Behind a load balancer, the app polls until it
//! reaches that node.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::header::USER_AGENT;
use http::{HeaderMap, StatusCode};
use onggi_formats::reason::Reason;
use onggi_services::accounts::{Proof, RedeemCode};
use onggi_web_middleware::auth::{PeerAddress, Result};
use onggi_web_middleware::headers::{Origin, origin};
use onggi_web_middleware::routes::{get, post};
use quick_cache::sync::Cache;
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::Accounts;
use crate::authorize::page;
use crate::request_body::Form;

/// The path to which the browser returns after the sign-in.
pub const RETURN_PATH: &str = "/index.php/login/v2/done";
const POLL_PATH: &str = "/index.php/login/v2/poll";
const WAITING_MAX: usize = 1000;
const CLIENT_CHARS_MAX: usize = 60;
const QUERY_BYTES_MAX: usize = 1024;

/// The codes that wait to be polled, each with the client's name, by PKCE challenge. It is cheap to clone.
#[derive(Clone)]
pub struct WaitingCodes(Arc<Cache<String, (String, String)>>);

impl Default for WaitingCodes {
    fn default() -> Self {
        Self(Arc::new(Cache::new(WAITING_MAX)))
    }
}

pub fn router() -> Router<Accounts> {
    Router::new().route("/index.php/login/v2", post(begin)).route(RETURN_PATH, get(done)).route(POLL_PATH, post(poll))
}

fn challenge(token: &str) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(token))
}

async fn begin(Origin(origin): Origin, headers: HeaderMap) -> Response {
    let token = hex::encode(rand::random::<[u8; 32]>());
    let agent = String::from_utf8_lossy(headers.get(USER_AGENT).map_or(&[], |agent| agent.as_bytes()));
    let client: String = agent.chars().filter(|c| !c.is_control()).take(CLIENT_CHARS_MAX).collect();
    let client = Some(client.trim()).filter(|name| !name.is_empty()).unwrap_or("An app");
    let challenge = challenge(&token);
    let query = form_urlencoded::Serializer::new(String::new())
        .extend_pairs([("response_type", "code"), ("client_id", client), ("redirect_uri", RETURN_PATH)])
        .extend_pairs([("code_challenge", challenge.as_str()), ("code_challenge_method", "S256")])
        .extend_pairs([("token_access_type", "online"), ("state", &format!("{challenge} {client}"))])
        .finish();
    let poll = json!({ "token": token, "endpoint": format!("{origin}{POLL_PATH}") });
    crate::json(&json!({ "poll": poll, "login": format!("{origin}/oauth2/authorize?{query}") }))
}

async fn done(State(accounts): State<Accounts>, request: Request) -> Response {
    let form =
        Form::parse(request.uri().query().filter(|query| query.len() <= QUERY_BYTES_MAX).unwrap_or("").as_bytes());
    let language = page::language_of(request.headers());
    let text = |name| form.get(name).ok().flatten();
    let (Some(code), Some((challenge, client))) = (text("code"), text("state").and_then(|state| state.split_once(' ')))
    else {
        return page::problem(language, Reason::AppNotAuthorized.message("The app has not got access."));
    };
    accounts.waiting_codes.0.insert(challenge.to_owned(), (code.to_owned(), client.to_owned()));
    page::back_to_the_app(language)
}

/// Returns a new app password once the user has signed in. Until then it responds with 404, which tells the app to poll
/// again.
async fn poll(State(accounts): State<Accounts>, address: PeerAddress, request: Request) -> Result<Response> {
    let server = origin(request.uri(), request.headers());
    let query = request.uri().query().map(str::to_owned);
    let form = match query {
        Some(query) => Form::parse(query.as_bytes()),
        None => Form::read(request.into_body()).await?,
    };
    let verifier = form.get("token").ok().flatten().unwrap_or("");
    let Some((_, (code, client))) = accounts.waiting_codes.0.remove(&challenge(verifier)) else {
        return Ok(StatusCode::NOT_FOUND.into_response());
    };
    let service = &accounts.service;
    let redeem = RedeemCode { code: &code, verifier, redirect_uri: Some(RETURN_PATH), client: &client };
    let tokens = service.redeem_code(redeem, address.ip()).await?;
    let caller = service.caller(Proof::Bearer(tokens.access.expose()), address.ip()).await?;
    let created = service.create_app_password(&caller, &client).await;
    service.sign_out(&caller).await?;
    let login =
        json!({ "server": server, "loginName": caller.principal.name, "appPassword": created?.password.expose() });
    Ok(crate::json(&login))
}
