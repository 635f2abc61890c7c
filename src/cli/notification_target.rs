//! `onggi admin notification-target`: manages the webhooks that receive bucket notifications.

use anyhow::Result;
use clap::Subcommand;

use onggi_admin::message::{AddNotificationTarget, NotificationTarget, NotificationTargets};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_formats::percent::segment;

#[derive(Debug, Subcommand)]
pub enum NotificationTargetCommand {
    /// Add a webhook for bucket notifications, or change the URL or token of an existing one
    Add {
        /// Name of the target in notification rules
        name: String,
        /// URL that events are sent to (http or https)
        url: String,
        /// Bearer token that is sent with each event, so that the target can authenticate the cluster
        #[arg(long, env = "ONGGI_NOTIFICATION_TOKEN", hide_env_values = true)]
        token: Option<String>,
    },
    /// List targets with their number of undelivered events
    List,
    /// Remove a target and discard its undelivered events
    Remove { name: String },
}

pub async fn run(client: &AdminClient, command: NotificationTargetCommand, json: bool) -> Result<()> {
    match command {
        NotificationTargetCommand::Add { name, url, token } => {
            let request = AddNotificationTarget { name, url, token };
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
            println!("\n{}: {problem}", target.name);
        }
    }
    Ok(())
}
