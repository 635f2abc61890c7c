//! `onggi admin mail`: shows the outbox, sends a test mail, invites users and sets their addresses.

use anyhow::Result;
use clap::Subcommand;
use onggi_admin::message::mail::{Addressee, Invite, Invited, MailRecipient, MailStatus};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::language::{self, pick};
use onggi_cli_support::output;
use onggi_config::setting::{ByteSize, Setting};
use onggi_formats::percent::segment;

#[derive(Debug, Subcommand)]
pub enum MailCommand {
    /// Show the messages that wait in the outbox, and those that the mail server has refused
    Status,
    /// Send a test message immediately, and show the reason if it fails
    Test { address: String },
    /// Create a user, and mail them a link to set their password. If no mail server is configured, the link is printed
    Invite {
        address: String,
        /// Name of the user. To replace an open invitation, repeat the command with the same name [default: the
        /// address]
        #[arg(long)]
        name: Option<String>,
        /// Allow the user to use the admin API
        #[arg(long)]
        admin: bool,
        /// Maximum total size of the user's buckets, like 50GiB
        #[arg(long, value_name = "SIZE", value_parser = ByteSize::parse)]
        quota: Option<ByteSize>,
        /// Language of the user's mail, until the user opens the web page
        #[arg(long, value_parser = ["en", "ko"])]
        language: Option<String>,
    },
    /// Show or set the mail address of a user
    Address {
        name: String,
        /// The new address, or `none`
        address: Option<String>,
    },
}

/// Runs a mail command. `endpoint` is the node's web address, which completes an invitation link that is only a path.
pub async fn run(client: &AdminClient, endpoint: &str, command: MailCommand, json: bool) -> Result<()> {
    match command {
        MailCommand::Status => print_status(&client.get::<MailStatus>("/mail").await?, json),
        MailCommand::Test { address } => {
            let _: MailRecipient = client.post("/mail/test", &Addressee { address: Some(address.clone()) }).await?;
            output::done(
                json,
                &say!(
                    "the mail server has taken a mail for {address}",
                    "메일 서버가 {address} 앞으로 보낸 메일을 받았습니다"
                ),
            )
        }
        MailCommand::Invite { address, name, admin, quota, language } => {
            let request = Invite { address, name, admin, quota_bytes: quota.map(|quota| quota.0), language };
            let Invited { name, link } = client.post("/mail/invitations", &request).await?;
            let origin = endpoint.trim_end_matches('/');
            let link = link.map(|link| if link.starts_with('/') { format!("{origin}{link}") } else { link });
            if json {
                return output::print_json(&Invited { name, link });
            }
            match link {
                Some(link) => println!(
                    "{}",
                    say!(
                        "user {name} is invited; there is no mail server, so pass this link on: {link}",
                        "{name} 님을 초대했습니다. 메일 서버가 없으니 이 링크를 전달하세요: {link}"
                    )
                ),
                None => println!(
                    "{}",
                    say!(
                        "user {name} is invited; the link is being mailed to {}",
                        "{name} 님을 초대했습니다. {} 주소로 링크를 보냅니다",
                        request.address
                    )
                ),
            }
            Ok(())
        }
        MailCommand::Address { name, address } => {
            let path = format!("/users/{}/mail", segment(&name));
            let addressee: MailRecipient = match address {
                Some(address) => {
                    client.post(&path, &Addressee { address: (address != "none").then_some(address) }).await?
                }
                None => client.get(&path).await?,
            };
            if json {
                return output::print_json(&addressee);
            }
            // Older servers send only `address`.
            let shown = addressee.display_address.or(addressee.address);
            println!("{}", shown.as_deref().unwrap_or(pick("none", "없음")));
            Ok(())
        }
    }
}

fn print_status(status: &MailStatus, json: bool) -> Result<()> {
    if json {
        return output::print_json(status);
    }
    println!(
        "{}",
        say!(
            "server    {}",
            "서버      {}",
            status.server.as_deref().unwrap_or(pick("none: set `mail.server`", "없음: `mail.server`를 설정하세요"))
        )
    );
    println!("{}", say!("sent      {}", "전송      {}", status.sent));
    match status.late_seconds {
        0 => println!("{}", say!("waiting   {}", "대기      {}", status.waiting)),
        late => println!(
            "{}",
            say!(
                "waiting   {}, the oldest for {late} s",
                "대기      {}, 가장 오래된 메일은 {late}초째",
                status.waiting
            )
        ),
    }
    if let Some(problem) = &status.problem {
        let problem = language::diagnosis(problem, status.problem_detail.as_ref());
        println!("{}", say!("problem   {problem}", "문제      {problem}"));
    }
    println!("{}", say!("refused   {}", "거부      {}", status.refused));
    for refusal in &status.refusals {
        let problem = language::diagnosis(&refusal.problem, refusal.problem_detail.as_ref());
        println!("          {} {problem}", output::time(refusal.time_ms));
    }
    Ok(())
}
