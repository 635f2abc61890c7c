//! `onggi admin mail`: the outbox, a test, invitations and the addresses of users.

use anyhow::Result;
use clap::Subcommand;
use onggi_admin::message::mail::{Addressee, Invite, Invited, MailStatus};
use onggi_base::config::setting::{ByteSize, Setting};
use onggi_base::percent::segment;
use onggi_client::https::AdminClient;
use onggi_client::output;

#[derive(Debug, Subcommand)]
pub enum MailCommand {
    /// Show what waits in the outbox, and what the mail server has refused
    Status,
    /// Send a mail at once, and show why if it fails
    Test { address: String },
    /// Create a user, and mail a link that sets the password; without a mail server, print the link
    Invite {
        address: String,
        /// Name of the user; repeat the command with it to replace an open invitation [default: the address]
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
    /// Show or set the address of a user
    Address {
        name: String,
        /// The new address, or `none`
        address: Option<String>,
    },
}

/// `endpoint`: where the node was asked.
pub async fn run(client: &AdminClient, endpoint: &str, command: MailCommand, json: bool) -> Result<()> {
    match command {
        MailCommand::Status => print_status(&client.get::<MailStatus>("/mail").await?, json),
        MailCommand::Test { address } => {
            let _: Addressee = client.post("/mail/test", &Addressee { address: Some(address.clone()) }).await?;
            output::done(json, &format!("the mail server has taken a mail for {address}"))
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
                Some(link) => println!("user {name} is invited; there is no mail server, so pass this link on: {link}"),
                None => println!("user {name} is invited; the link is being mailed to {}", request.address),
            }
            Ok(())
        }
        MailCommand::Address { name, address } => {
            let path = format!("/users/{}/mail", segment(&name));
            let now: Addressee = match address {
                Some(address) => {
                    client.post(&path, &Addressee { address: (address != "none").then_some(address) }).await?
                }
                None => client.get(&path).await?,
            };
            if json {
                return output::print_json(&now);
            }
            println!("{}", now.address.as_deref().unwrap_or("none"));
            Ok(())
        }
    }
}

fn print_status(status: &MailStatus, json: bool) -> Result<()> {
    if json {
        return output::print_json(status);
    }
    println!("server    {}", status.server.as_deref().unwrap_or("none: set `mail.server`"));
    println!("sent      {}", status.sent);
    match status.late_seconds {
        0 => println!("waiting   {}", status.waiting),
        late => println!("waiting   {}, the oldest for {late} s", status.waiting),
    }
    if let Some(problem) = &status.problem {
        println!("problem   {problem}");
    }
    println!("refused   {}", status.refused);
    for refusal in &status.refusals {
        println!("          {} {}", output::time(refusal.time_ms), refusal.problem);
    }
    Ok(())
}
