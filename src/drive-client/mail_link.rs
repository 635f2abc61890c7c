//! `onggi drive forgot-password` and `use-link`: mailed links without a browser. Neither needs a sign-in.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use clap::Args;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};
use onggi_client::{output, password};
use serde_json::{Value, json};

use super::account::{UserAtServer, client_without_tokens};
use super::client::DriveClient;

#[derive(Debug, Args)]
pub struct LinkArguments {
    #[command(flatten)]
    who: UserAtServer,
    /// Read the link from standard input instead of asking for it, and a new password from the next line
    #[arg(long)]
    password_stdin: bool,
}

pub async fn ask_for_link(home: &Path, who: UserAtServer, json: bool) -> Result<()> {
    let client = client_without_tokens(home, who)?;
    post(&client, "/account/mail/forgotten", json!({ "user": client.user() })).await?;
    output::done(json, "if the user can reset the password by mail, a link is on its way: see `onggi drive use-link`")
}

pub async fn use_link(home: &Path, arguments: LinkArguments, json: bool) -> Result<()> {
    let LinkArguments { who, password_stdin } = arguments;
    let client = client_without_tokens(home, who)?;
    let typed = password::link(password_stdin)?;
    let (_, token) = typed.trim().split_once('#').context("this is not a mailed link: it has no `#`")?;
    let link: Value = client.call_once("/account/mail/link", &json!({ "token": token })).await?;
    let user = link["user"].as_str().unwrap_or("");
    ensure!(user.to_lowercase() == client.user().to_lowercase(), "this link is for the user {user}");
    let needs_password = link["kind"] != "address";
    let password = needs_password.then(|| password::new(password_stdin, user)).transpose()?;
    post(&client, "/account/mail/link/use", json!({ "token": token, "password": password })).await?;
    output::done(json, if needs_password { "the password is set" } else { "the address is confirmed" })
}

/// Calls an operation whose response has no body.
async fn post(client: &DriveClient, path: &str, argument: Value) -> Result<()> {
    let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
    client.send(Method::POST, path, headers, Bytes::from(argument.to_string())).await.map(drop)
}
