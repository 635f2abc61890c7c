//! `onggi drive ssh-key`: the public keys with which the user signs in to SFTP.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use clap::{Args, Subcommand};
use http::{HeaderMap, Method};
use onggi_cli_support::language::pick;
use onggi_cli_support::output;
use onggi_formats::percent::segment;
use serde_json::{Value, json};

use super::client::DriveClient;

const ROUTE: &str = "/account/ssh_keys";

#[derive(Debug, Args)]
pub struct SshKeyArguments {
    #[command(subcommand)]
    command: SshKeyCommand,
}

#[derive(Debug, Subcommand)]
enum SshKeyCommand {
    /// List your public keys, and the port and the keys of the server
    List,
    /// Add a public key
    Add {
        /// File with the public key, like ~/.ssh/id_ed25519.pub
        file: PathBuf,
        /// Name for the key, instead of its comment
        #[arg(long)]
        name: Option<String>,
    },
    /// Remove a public key, by the ID that `list` shows
    Remove { id: String },
}

pub async fn run(home: &Path, arguments: SshKeyArguments, json: bool) -> Result<()> {
    let client = DriveClient::signed_in(home)?;
    match arguments.command {
        SshKeyCommand::List => list(&client, json).await,
        SshKeyCommand::Add { file, name } => {
            let key = onggi_formats::text::read_file(&file).with_context(|| file.display().to_string())?;
            ensure!(
                !key.contains("PRIVATE KEY") && !key.starts_with("PuTTY-User-Key-File"),
                pick(
                    "this is a private key, so it was not sent: give the file that ends in .pub",
                    "개인 키이므로 보내지 않았습니다. 이름이 .pub로 끝나는 파일을 지정하세요"
                )
            );
            let added: Value = client.call_once(ROUTE, &json!({ "key": key, "name": name })).await?;
            if json {
                return output::print_json(&added);
            }
            println!("{}", say!("added the key {}", "키를 추가했습니다: {}", text(&added["fingerprint"])));
            Ok(())
        }
        SshKeyCommand::Remove { id } => {
            client.send(Method::DELETE, &format!("{ROUTE}/{}", segment(&id)), HeaderMap::new(), Bytes::new()).await?;
            output::done(json, pick("removed the key", "키를 제거했습니다"))
        }
    }
}

async fn list(client: &DriveClient, json: bool) -> Result<()> {
    let listed: Value = client.json(Method::GET, ROUTE, HeaderMap::new(), Bytes::new()).await?;
    if json {
        return output::print_json(&listed);
    }
    let keys = listed["ssh_keys"].as_array().into_iter().flatten();
    let row =
        |key: &Value| ["id", "name", "fingerprint", "last_used"].map(|field| text(&key[field]).to_owned()).to_vec();
    let header = ["ID", pick("NAME", "이름"), pick("FINGERPRINT", "지문"), pick("LAST USED", "마지막 사용")];
    println!("{}", output::table(&header, &keys.map(row).collect::<Vec<_>>()).trim_end());
    let server = &listed["sftp"];
    if server.is_null() {
        println!("\n{}", pick("SFTP is off on this server", "이 서버에서는 SFTP가 꺼져 있습니다"));
        return Ok(());
    }
    println!("\n{}", say!("SFTP port   {}", "SFTP 포트  {}", server["port"]));
    for key in server["host_keys"].as_array().into_iter().flatten() {
        println!("{}", say!("server key  {}", "서버 키    {}", text(key)));
    }
    Ok(())
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
