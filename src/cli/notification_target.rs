//! `onggi admin notification-target`: manages the webhooks and brokers that receive bucket notifications.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Subcommand;

use onggi_admin::message::{AddNotificationTarget, NotificationTarget, NotificationTargets};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_formats::percent::segment;
use onggi_formats::text;

#[derive(Debug, Subcommand)]
pub enum NotificationTargetCommand {
    /// Add a webhook or a broker for bucket notifications, or replace the one of the same name and kind
    Add {
        /// Name of the target in notification rules
        name: String,
        /// URL that events are sent to (http, https, amqp, amqps, kafka, kafka+tls, mqtt, mqtts, nats, nats+tls, redis or rediss)
        url: String,
        /// Bearer token that is sent with each event, so that the target can authenticate the cluster; or the token for NATS
        #[arg(long, env = "ONGGI_NOTIFICATION_TOKEN", hide_env_values = true)]
        token: Option<String>,
        /// Option of a broker, like topic=events or username=onggi; can be repeated
        #[arg(long = "option", value_name = "NAME=VALUE", value_parser = parse_option)]
        options: Vec<(String, String)>,
        /// Password for a broker
        #[arg(long, env = "ONGGI_NOTIFICATION_PASSWORD", hide_env_values = true)]
        password: Option<String>,
        /// PEM file with the certificate authority of a broker
        #[arg(long, value_name = "FILE")]
        broker_ca: Option<PathBuf>,
        /// PEM file with the certificate that the cluster shows to a broker
        #[arg(long, value_name = "FILE", requires = "client_key")]
        client_cert: Option<PathBuf>,
        /// PEM file with the private key of that certificate
        #[arg(long, value_name = "FILE", requires = "client_cert")]
        client_key: Option<PathBuf>,
    },
    /// List targets with their number of undelivered events
    List,
    /// Remove a target and discard its undelivered events
    Remove {
        /// Name of a webhook, or NAME:KIND for a broker, like orders:kafka
        name: String,
    },
}

fn parse_option(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

pub async fn run(client: &AdminClient, command: NotificationTargetCommand, json: bool) -> Result<()> {
    match command {
        NotificationTargetCommand::Add { name, url, token, options, password, broker_ca, client_cert, client_key } => {
            let mut options = BTreeMap::from_iter(options);
            options.extend(password.map(|password| ("password".to_owned(), password)));
            for (option, path) in [("ca", broker_ca), ("client_cert", client_cert), ("client_key", client_key)] {
                let Some(path) = path else { continue };
                let pem = text::read_pem_file(&path).with_context(|| format!("cannot read {}", path.display()))?;
                options.insert(option.to_owned(), pem);
            }
            let request = AddNotificationTarget { name, url, token, options };
            let NotificationTargets { targets } = client.post("/notification-targets", &request).await?;
            print_targets(targets, json)
        }
        NotificationTargetCommand::List => {
            let NotificationTargets { targets } = client.get("/notification-targets").await?;
            print_targets(targets, json)
        }
        NotificationTargetCommand::Remove { name } => {
            client.delete(&format!("/notification-targets/{}", segment(&name))).await?;
            output::done(
                json,
                &format!("target {name} was removed; notification rules that refer to it have no effect"),
            )
        }
    }
}

fn print_targets(targets: Vec<NotificationTarget>, json: bool) -> Result<()> {
    if json {
        return output::print_json(&NotificationTargets { targets });
    }
    let row = |target: &NotificationTarget| {
        vec![target.arn.clone(), target.waiting.to_string(), target.dropped.to_string(), target.url.clone()]
    };
    let rows: Vec<_> = targets.iter().map(row).collect();
    print!("{}", output::table(&["ARN", "WAITING", "DROPPED", "ADDRESS"], &rows));
    for target in &targets {
        if let Some(problem) = &target.problem {
            // An older server sends no id.
            println!("\n{}: {problem}", if target.id.is_empty() { &target.name } else { &target.id });
        }
    }
    Ok(())
}
