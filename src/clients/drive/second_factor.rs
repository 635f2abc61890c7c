//! `onggi drive second-factor`: the user's authenticator app, passkeys and recovery codes. Only a browser can add or use
//! a passkey.

use std::path::Path;

use anyhow::Result;
use bytes::Bytes;
use clap::{Args, Subcommand};
use http::{HeaderMap, Method};
use onggi_cli_support::language::pick;
use onggi_cli_support::{output, password};
use serde_json::{Value, json};

use super::account::{UserAtServer, client_without_tokens};
use super::client::{DriveClient, is_refused};

#[derive(Debug, Args)]
pub struct FactorArguments {
    /// Read the password and the codes from standard input, one on each line, instead of asking for them
    #[arg(long, global = true)]
    password_stdin: bool,
    #[command(subcommand)]
    command: FactorCommand,
}

#[derive(Debug, Subcommand)]
enum FactorCommand {
    /// List your second factors
    List,
    /// Add or replace the authenticator app. You do not have to be signed in
    AddApp(UserAtServer),
    /// Remove the authenticator app
    RemoveApp,
    /// Remove a passkey, by the ID that `list` shows
    RemovePasskey { id: String },
    /// Replace the recovery codes
    NewCodes,
}

pub async fn run(home: &Path, arguments: FactorArguments, json: bool) -> Result<()> {
    let FactorArguments { password_stdin: from_stdin, command } = arguments;
    let signed_in = || DriveClient::signed_in(home);
    let (client, mut change) = match command {
        FactorCommand::List => return list(&signed_in()?, json).await,
        FactorCommand::AddApp(target) => {
            (client_without_tokens(home, target)?, json!({ "action": "add_authenticator" }))
        }
        FactorCommand::RemoveApp => (signed_in()?, json!({ "action": "remove_authenticator" })),
        FactorCommand::RemovePasskey { id } => (signed_in()?, json!({ "action": "remove_passkey", "id": id })),
        FactorCommand::NewCodes => (signed_in()?, json!({ "action": "new_recovery_codes" })),
    };
    let typed = password::read_current(from_stdin, client.user())?;
    let proof = json!({ "user": client.user(), "password": typed });
    let ticket = call_with_factor(&client, "/account/second_factor/begin", proof, from_stdin).await?;
    change["ticket"] = ticket["ticket"].clone();
    if change["action"] == "add_authenticator" {
        if ticket["needs_new_password"] == true {
            eprintln!(
                "{}",
                pick(
                    "Your password is also the secret of an access key, which needs no second factor.",
                    "지금의 비밀번호는 2단계 인증 없이 쓸 수 있는 액세스 키의 비밀 키와 같습니다."
                )
            );
            change["new_password"] = password::read_new(from_stdin, client.user())?.into();
        }
        eprintln!(
            "{}",
            say!("Enter this key in the app: {}", "인증 앱에 이 키를 입력하세요: {}", text(&ticket["secret"]))
        );
        change["otp"] = password::first_code(from_stdin)?.into();
    }
    let changed: Value = client.call_once("/account/second_factor/change", &change).await?;
    if json {
        return output::print_json(&changed);
    }
    println!("{}", pick("your second factors were changed", "2단계 인증 수단을 변경했습니다"));
    if let Some(codes) = changed["recovery_codes"].as_array().filter(|codes| !codes.is_empty()) {
        println!(
            "{}",
            pick(
                "save these recovery codes now, because they are not shown again:",
                "이 복구 코드는 다시 표시되지 않으니 지금 보관하세요:"
            )
        );
        for code in codes {
            println!("{}", text(code));
        }
    }
    Ok(())
}

/// Calls an operation whose argument has the password, and asks for a code if the server wants one.
pub async fn call_with_factor(
    client: &DriveClient,
    path: &str,
    mut argument: Value,
    from_stdin: bool,
) -> Result<Value> {
    let first: Result<Value> = client.call_once(path, &argument).await;
    if !first.as_ref().is_err_and(|error| is_refused(error, "second_factor_required")) {
        return first;
    }
    argument["otp"] = password::code(from_stdin)?.into();
    client.call_once(path, &argument).await
}

async fn list(client: &DriveClient, json: bool) -> Result<()> {
    let factors: Value = client.json(Method::GET, "/account/second_factor", HeaderMap::new(), Bytes::new()).await?;
    if json {
        return output::print_json(&factors);
    }
    println!("{}", say!("required        {}", "필수       {}", output::yes_no(factors["required"] == true)));
    println!("{}", say!("app             {}", "인증 앱    {}", output::yes_no(factors["authenticator"] == true)));
    println!("{}", say!("recovery codes  {}", "복구 코드  {}", factors["recovery_codes"]));
    for passkey in factors["passkeys"].as_array().into_iter().flatten() {
        let name = text(&passkey["name"]);
        let origin = text(&passkey["origin"]);
        let id = text(&passkey["id"]);
        println!("{}", say!("passkey         {name} at {origin}, ID {id}", "패스키     {name} ({origin}), ID {id}"));
    }
    Ok(())
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or("")
}
