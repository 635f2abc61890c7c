//! `onggi drive mail`: the user's address, and which mail they get.

use anyhow::Result;
use bytes::Bytes;
use clap::Args;
use http::{HeaderMap, Method};
use onggi_cli_support::language::pick;
use onggi_cli_support::{output, password};
use serde_json::{Value, json};

use super::client::DriveClient;
use super::second_factor::call_with_factor;

const PATH: &str = "/account/mail";
const KINDS: [&str; 4] = ["shares", "uploads", "mentions", "alarms"];

#[derive(Debug, Args)]
pub struct MailArguments {
    /// New mail address, or `none`. The command asks for your password, and a confirmation link is sent to the new
    /// address
    #[arg(long)]
    address: Option<String>,
    /// Read the password from standard input instead of asking for it, and the code of a second factor from the next
    /// line
    #[arg(long, requires = "address")]
    password_stdin: bool,
    /// Language of your mail; until you choose one, it follows the web page
    #[arg(long, value_parser = ["en", "ko"])]
    language: Option<String>,
    /// Receive these kinds of mail. Only admins receive alarms
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = KINDS)]
    on: Vec<String>,
    /// Stop receiving these kinds of mail
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = KINDS)]
    off: Vec<String>,
}

pub async fn run(client: &DriveClient, arguments: MailArguments, json: bool) -> Result<()> {
    let MailArguments { address, password_stdin, language, on, off } = arguments;
    let mut settings: Value = client.json(Method::GET, PATH, HeaderMap::new(), Bytes::new()).await?;
    if language.is_some() || !on.is_empty() || !off.is_empty() {
        let names = |named: &[String], kind: &str| named.iter().any(|name| name == kind);
        let is_off = |kind: &&str| names(&off, kind) || (is_muted(&settings, kind) && !names(&on, kind));
        let muted: Vec<&str> = KINDS.into_iter().filter(is_off).collect();
        settings = client.call(PATH, &json!({ "language": language, "muted": muted })).await?;
    }
    if let Some(address) = address {
        let is_needed = settings["needs_password"] == true;
        let password = is_needed.then(|| password::read_current(password_stdin, client.user())).transpose()?;
        let address = if address == "none" { "" } else { address.as_str() };
        let change = json!({ "address": address, "password": password });
        settings = call_with_factor(client, "/account/mail/address", change, password_stdin).await?;
    }
    if json {
        return output::print_json(&settings);
    }
    if settings["available"] == false {
        println!("{}", pick("this server sends no mail", "이 서버는 메일을 보내지 않습니다"));
    }
    println!(
        "{}",
        say!("address   {}", "주소      {}", shown_address(&settings, "address").unwrap_or(pick("none", "없음")))
    );
    if let Some(pending) = shown_address(&settings, "pending_address") {
        println!(
            "{}",
            say!(
                "pending   {pending}: open the link that was mailed there",
                "확인 전   {pending}: 이 주소로 보낸 링크를 여세요"
            )
        );
    }
    println!("{}", say!("language  {}", "언어      {}", settings["language"].as_str().unwrap_or("")));
    for kind in KINDS {
        println!("{kind:<8}  {}", if is_muted(&settings, kind) { pick("off", "꺼짐") } else { pick("on", "켜짐") });
    }
    Ok(())
}

/// Returns an address with its domain in Unicode. Older servers send only the punycode.
fn shown_address<'s>(settings: &'s Value, field: &str) -> Option<&'s str> {
    settings[format!("display_{field}")].as_str().or_else(|| settings[field].as_str())
}

fn is_muted(settings: &Value, kind: &str) -> bool {
    settings["muted"].as_array().is_some_and(|muted| muted.iter().any(|other| other.as_str() == Some(kind)))
}
