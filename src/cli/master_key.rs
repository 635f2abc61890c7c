//! `onggi admin master-key`: changes the master key of a running cluster (docs/s3/encryption.md).

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Subcommand;
use onggi_admin::message::{ChangeMasterKey, ClusterStatus, MasterKeyState};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_cluster::metadata::secret_box::MASTER_KEY_BYTES;
use onggi_config::private_file;
use onggi_formats::text;

/// How long `finish` waits, so that every node that is up has seen the new key and stored it.
const KEY_PROPAGATION_WAIT: Duration = Duration::from_secs(3);

#[derive(Debug, Subcommand)]
pub enum MasterKeyCommand {
    /// Give all machines a new master key. The new key overwrites the old key on their disks, so keep a copy of the old
    /// key for earlier backups
    Change {
        /// File with the new key, as 64 hex digits. If the file does not exist, it is created with a random key
        file: PathBuf,
    },
    /// Retire the old key: no machine starts with it any more, and everything that was signed with it is refused
    Finish {
        /// Finish even though machines are down. They will start only when they are given the new key
        #[arg(long)]
        force: bool,
    },
    /// Show whether a change of the master key is in progress
    Status,
}

pub async fn run(client: &AdminClient, command: MasterKeyCommand, json: bool) -> Result<()> {
    let state: MasterKeyState = match command {
        MasterKeyCommand::Change { file } => {
            client.post("/master-key", &ChangeMasterKey { key: read_or_create_key(&file)? }).await?
        }
        MasterKeyCommand::Finish { force } => {
            check_all_up(client, force).await?;
            tokio::time::sleep(KEY_PROPAGATION_WAIT).await;
            check_all_up(client, force).await?;
            client.post("/master-key/finish", &serde_json::json!({})).await?
        }
        MasterKeyCommand::Status => client.get("/master-key").await?,
    };
    match state {
        _ if json => return output::print_json(&state),
        MasterKeyState { changing: true, .. } => {
            println!(
                "A change is under way. Keep a copy of the new key elsewhere, and put it wherever ONGGI_MASTER_KEY is set."
            );
            println!("Backups that were made before need the old one. Then run `onggi admin master-key finish`.");
        }
        MasterKeyState { earlier_keys: 0, .. } => println!("The master key was never changed."),
        MasterKeyState { earlier_keys, .. } => {
            println!(
                "No change is under way. Keep the earlier keys ({earlier_keys}) as long as backups from their time."
            );
            println!("A machine whose ONGGI_MASTER_KEY still has an earlier key will not start again.");
        }
    }
    Ok(())
}

/// Reads the new key from a file, which is created if it does not exist. So the key is on the operator's disk before
/// any node has it.
fn read_or_create_key(file: &Path) -> Result<String> {
    if !file.exists() {
        let key: [u8; MASTER_KEY_BYTES] = rand::random();
        private_file::create(file, &format!("{}\n", hex::encode(key)))
            .with_context(|| format!("write {}", file.display()))?;
    }
    let saved = text::read_file(file).with_context(|| format!("read {}", file.display()))?;
    let text: String = text::plain(&saved).split_whitespace().collect();
    let is_key = text.len() == 2 * MASTER_KEY_BYTES && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    ensure!(is_key, "{} must have 64 hex digits, and nothing else (`openssl rand -hex 32` makes them)", file.display());
    Ok(text)
}

async fn check_all_up(client: &AdminClient, force: bool) -> Result<()> {
    let status: ClusterStatus = client.get("/cluster").await?;
    let down: Vec<String> = status
        .nodes
        .iter()
        .filter(|node| !node.up && node.state != "removed")
        .map(|node| node.id.to_string())
        .collect();
    ensure!(
        force || down.is_empty(),
        "disk {} is down, and may not have the new key: start its machine, or use --force and give it the key yourself",
        down.join(", ")
    );
    Ok(())
}
