//! `onggi drive forgot-password` and `use-link`: mailed links without a browser. Neither needs a sign-in.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use clap::Args;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};
use onggi_cli_support::language::pick;
use onggi_cli_support::{output, password};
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

pub async fn ask_for_link(home: &Path, target: UserAtServer, json: bool) -> Result<()> {
    let client = client_without_tokens(home, target)?;
    post(&client, "/account/mail/forgotten", json!({ "user": client.user() })).await?;
    output::done(
        json,
        pick(
            "if the user can reset the password by mail, a link is on its way: see `onggi drive use-link`",
            "메일로 비밀번호를 재설정할 수 있는 사용자라면 링크가 전송됩니다. `onggi drive use-link`를 참고하세요",
        ),
    )
}

pub async fn use_link(home: &Path, arguments: LinkArguments, json: bool) -> Result<()> {
    let LinkArguments { who: target, password_stdin } = arguments;
    let client = client_without_tokens(home, target)?;
    let typed = password::link(password_stdin)?;
    let (_, token) = typed.trim().split_once('#').context(pick(
        "this is not a mailed link: it has no `#`",
        "메일로 받은 링크가 아닙니다. `#` 문자가 없습니다",
    ))?;
    let link: Value = client.call_once("/account/mail/link", &json!({ "token": token })).await?;
    let user = link["user"].as_str().unwrap_or("");
    ensure!(
        user.to_lowercase() == client.user().to_lowercase(),
        say!("this link is for the user {user}", "{user} 사용자의 링크입니다")
    );
    let needs_password = link["kind"] != "address";
    let password = needs_password.then(|| password::read_new(password_stdin, user)).transpose()?;
    post(&client, "/account/mail/link/use", json!({ "token": token, "password": password })).await?;
    output::done(
        json,
        if needs_password {
            pick("the password is set", "비밀번호를 설정했습니다")
        } else {
            pick("the address is confirmed", "주소를 확인했습니다")
        },
    )
}

/// Calls an operation whose response has no body.
async fn post(client: &DriveClient, path: &str, argument: Value) -> Result<()> {
    let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
    client.send(Method::POST, path, headers, Bytes::from(argument.to_string())).await.map(drop)
}
