//! `onggi admin token`: manages the tokens that let new nodes join the cluster.

use std::time::Duration;

use anyhow::Result;
use clap::Subcommand;
use onggi_admin::message::{CreateToken, CreatedToken, Token, Tokens};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_config::setting::Setting;
use onggi_formats::percent::segment;

#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a token that lets one new machine join; it is shown only once
    Create {
        /// How long the token is valid, like 30m or 24h
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = Duration::parse)]
        expires: Duration,
        /// Zone (failure domain) of the machine that joins with this token
        #[arg(long, value_name = "NAME")]
        zone: Option<String>,
    },
    /// List tokens, without their secrets
    List,
    /// Revoke an unused token
    Revoke {
        /// ID of the token, as shown by `onggi admin token list`
        id: String,
    },
}

pub async fn run(client: &AdminClient, command: TokenCommand, json: bool) -> Result<()> {
    match command {
        TokenCommand::Create { expires, zone } => {
            let request = CreateToken { lifetime_seconds: Some(expires.as_secs()), zone };
            let created: CreatedToken = client.post("/tokens", &request).await?;
            if json {
                return output::print_json(&created);
            }
            print!("id       {}\nexpires  {}\n\n", created.id, output::time(created.expires_ms));
            println!("Run this on the new machine, with an empty data directory:\n");
            println!("  export ONGGI_JOIN_TOKEN={}", created.token);
            println!("  onggi server --join {}", created.join);
            Ok(())
        }
        TokenCommand::List => {
            let Tokens { tokens } = client.get("/tokens").await?;
            print_tokens(tokens, json)
        }
        TokenCommand::Revoke { id } => {
            client.delete(&format!("/tokens/{}", segment(&id))).await?;
            output::done(json, &format!("token {id} was revoked"))
        }
    }
}

fn print_tokens(tokens: Vec<Token>, json: bool) -> Result<()> {
    if json {
        return output::print_json(&Tokens { tokens });
    }
    let row = |token: &Token| {
        vec![
            token.id.clone(),
            token.state.clone(),
            token.used_by.map_or("-".into(), |node| node.to_string()),
            token.zone.clone().unwrap_or_else(|| "-".into()),
            output::time(token.created_ms),
            output::time(token.expires_ms),
        ]
    };
    let rows: Vec<_> = tokens.iter().map(row).collect();
    print!("{}", output::table(&["ID", "STATE", "DISK", "ZONE", "CREATED", "EXPIRES"], &rows));
    Ok(())
}
