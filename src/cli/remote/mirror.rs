//! The commands that mirror a bucket to a remote, and that show and repair mirrors.

use anyhow::Result;
use clap::Subcommand;
use onggi_admin::message::{SendAgain, SetMirror};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_formats::percent::segment;

use crate::cli::outbox;

#[derive(Debug, Subcommand)]
pub enum MirrorCommand {
    /// Keep a copy of the latest objects of a bucket on a remote
    Mirror {
        bucket: String,
        /// Name of the remote, which can be the mirror of one bucket
        name: String,
        /// Also delete objects at the remote when they are deleted here
        #[arg(long)]
        deletes: bool,
        /// Send only the keys that begin with this text
        #[arg(long)]
        prefix: Option<String>,
        /// End the mirror. The remote keeps its objects
        #[arg(long, conflicts_with_all = ["deletes", "prefix"])]
        stop: bool,
    },
    /// Show how far mirrors and other replicas are behind
    Status,
    /// Compare a bucket with its replicas, without changing anything
    Verify { bucket: String },
    /// Send what the mirrors and other replicas of a bucket have lost
    Resync {
        bucket: String,
        /// Also replace or delete the objects that are newer at a mirror, as after the restore of a backup
        #[arg(long)]
        replace_newer: bool,
    },
    /// Retry versions of a bucket that could not be replicated
    Replay { bucket: String },
}

pub async fn run(client: &AdminClient, command: MirrorCommand, json: bool) -> Result<()> {
    match command {
        MirrorCommand::Mirror { bucket, name, stop: true, .. } => {
            client.delete(&format!("/remotes/{}/mirror?bucket={}", segment(&name), segment(&bucket))).await?;
            output::done(json, &format!("{bucket} is no longer mirrored to {name}, which keeps its objects"))
        }
        MirrorCommand::Mirror { bucket, name, deletes, prefix, .. } => {
            let with = if deletes { "with" } else { "without" };
            let text = format!(
                "{bucket} is mirrored to {name}, {with} deletes; run `onggi admin remote status` to see the progress"
            );
            let request = SetMirror { bucket, prefix: prefix.unwrap_or_default(), deletes };
            client.set(&format!("/remotes/{}/mirror", segment(&name)), &request).await?;
            output::done(json, &text)
        }
        MirrorCommand::Status => outbox::print_status(client, json).await,
        MirrorCommand::Verify { bucket } => outbox::verify(client, &bucket, None, json).await,
        MirrorCommand::Resync { bucket, replace_newer } => {
            outbox::resync(client, &bucket, &SendAgain { region: None, replace_newer }, json).await
        }
        MirrorCommand::Replay { bucket } => outbox::replay(client, &bucket, None, json).await,
    }
}
