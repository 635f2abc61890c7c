//! `onggi admin encryption-key`: manages the named keys of SSE-KMS.

use anyhow::Result;
use clap::Subcommand;

use onggi_admin::message::{CreateEncryptionKey, EncryptionKey, EncryptionKeys, UpdateEncryptionKey};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_formats::percent::segment;

#[derive(Debug, Subcommand)]
pub enum EncryptionKeyCommand {
    /// Create a key. Requests and buckets use its name as their KMS key ID
    Create {
        name: String,
        /// Let only the buckets of this user use the key
        #[arg(long)]
        user: Option<String>,
        /// Protect the key with this key of Vault's transit engine, instead of the master key
        #[arg(long, value_name = "NAME")]
        vault_key: Option<String>,
    },
    /// List the keys
    List,
    /// Add a new version of a key, which encrypts new objects. Older objects stay readable
    Rotate { name: String },
    /// Refuse reads and writes of the objects that are encrypted with a key
    Disable { name: String },
    /// Allow reads and writes of the objects that are encrypted with a disabled key again
    Enable { name: String },
    /// Delete a disabled key that no locked object version needs. Objects that are encrypted with the key can never be
    /// read again
    Delete { name: String },
}

pub async fn run(client: &AdminClient, command: EncryptionKeyCommand, json: bool) -> Result<()> {
    let path = |name: &str| format!("/encryption-keys/{}", segment(name));
    let set_enabled = async |name: &str, enabled| client.patch(&path(name), &UpdateEncryptionKey { enabled }).await;
    let key: EncryptionKey = match command {
        EncryptionKeyCommand::Create { name, user, vault_key } => {
            client.post("/encryption-keys", &CreateEncryptionKey { name, user, vault_key }).await?
        }
        EncryptionKeyCommand::Rotate { name } => client.post(&format!("{}/rotate", path(&name)), &()).await?,
        EncryptionKeyCommand::Disable { name } => set_enabled(&name, false).await?,
        EncryptionKeyCommand::Enable { name } => set_enabled(&name, true).await?,
        EncryptionKeyCommand::Delete { name } => {
            client.without_timeout().delete(&path(&name)).await?;
            return output::done(json, &format!("encryption key {name} was deleted"));
        }
        EncryptionKeyCommand::List => {
            let all: EncryptionKeys = client.get("/encryption-keys").await?;
            return if json { output::print_json(&all) } else { print_keys(&all.keys) };
        }
    };
    if json { output::print_json(&key) } else { print_keys(&[key]) }
}

fn print_keys(keys: &[EncryptionKey]) -> Result<()> {
    let row = |key: &EncryptionKey| {
        vec![
            key.name.clone(),
            output::yes_no(key.enabled),
            key.user.clone().unwrap_or_else(|| "all".to_owned()),
            key.vault_key.as_ref().map_or_else(|| "master key".to_owned(), |name| format!("Vault: {name}")),
            key.versions.to_string(),
            output::time(key.rotated_ms),
        ]
    };
    let rows: Vec<_> = keys.iter().map(row).collect();
    print!("{}", output::table(&["NAME", "ENABLED", "USER", "PROTECTED BY", "VERSIONS", "LATEST"], &rows));
    Ok(())
}
