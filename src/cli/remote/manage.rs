//! The commands that add, list, check, update and remove remotes.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use onggi_admin::message::{AddRemote, Remote, RemoteList, UpdateRemote};
use onggi_cli_support::https::{AdminClient, Refused};
use onggi_cli_support::output;
use onggi_formats::percent::segment;
use onggi_formats::text;
use serde_json::json;

use crate::cli::user::{Quota, parse_quota};

#[derive(Debug, Subcommand)]
pub enum ManageCommand {
    /// Test a bucket of another S3 store, and add it as a remote. Its key is read from the variables
    /// REMOTE_ACCESS_KEY and REMOTE_SECRET_KEY
    Add {
        /// Name of the remote in other commands and in replication rules
        name: String,
        /// Address like https://HOST/BUCKET or https://HOST/BUCKET/PREFIX
        url: String,
        #[command(flatten)]
        options: RemoteOptions,
    },
    /// List remotes with the sources and tiers that depend on them
    List,
    /// Test that a remote can be listed, written, read and deleted from
    Check { name: String },
    /// Change the key, the address or the limit of a remote, or allow writes to a restored one
    Update {
        name: String,
        /// New address of the same bucket and prefix
        #[arg(long)]
        url: Option<String>,
        /// Read a new key from the variables REMOTE_ACCESS_KEY and REMOTE_SECRET_KEY
        #[arg(long)]
        new_key: bool,
        /// Trust only the certificate authorities of the system again
        #[arg(long, conflicts_with = "remote_ca")]
        no_remote_ca: bool,
        /// Allow writes and deletes. After a restore, first make sure that the original store no longer runs
        #[arg(long, conflicts_with = "read_only")]
        writable: bool,
        /// Do not compare the new address with the old one, which may be gone. What it lacks can no longer be read
        #[arg(long, requires = "url")]
        skip_comparison: bool,
        #[command(flatten)]
        options: RemoteOptions,
    },
    /// Remove a remote that is neither a source nor a tier. Its objects stay where they are
    Remove { name: String },
}

#[derive(Debug, Args)]
pub struct RemoteOptions {
    /// Region for which requests are signed. By default, the remote is asked for it
    #[arg(long)]
    region: Option<String>,
    /// PEM file with the certificate authority of the remote, if the system does not trust it
    #[arg(long, value_name = "FILE")]
    remote_ca: Option<PathBuf>,
    /// Bytes per second that all machines together send, and that they receive, like 10MiB, or `none`
    #[arg(long, value_name = "SIZE", value_parser = parse_quota)]
    bandwidth: Option<Quota>,
    /// Never write to or delete from the remote. A source needs no more
    #[arg(long)]
    read_only: bool,
}

impl RemoteOptions {
    fn bytes_per_second(&self) -> Option<u64> {
        if let Some(Quota::Bytes(bytes)) = self.bandwidth { Some(bytes) } else { None }
    }

    fn authority(&self) -> Result<Option<String>> {
        let read = |file: &Path| text::read_pem_file(file).with_context(|| format!("cannot read {}", file.display()));
        let pem = self.remote_ca.as_deref().map(read).transpose()?;
        ensure!(pem.as_ref().is_none_or(|pem| !pem.is_empty()), "the file of `--remote-ca` is empty");
        Ok(pem)
    }
}

pub async fn run(client: &AdminClient, command: ManageCommand, json: bool) -> Result<()> {
    let path = |name: &str| format!("/remotes/{}", segment(name));
    match command {
        ManageCommand::Add { name, url, options } => {
            let (access_key, secret_key) = key_from_variables()?;
            let request = AddRemote {
                name,
                url,
                access_key,
                secret_key,
                ca: options.authority()?,
                bytes_per_second: options.bytes_per_second(),
                region: options.region,
                read_only: options.read_only,
            };
            print_remote(&client.post("/remotes", &request).await?, "was added", json)
        }
        ManageCommand::List => print_remotes(&client.get("/remotes").await?, json),
        ManageCommand::Check { name } => {
            print_remote(&client.post(&format!("{}/check", path(&name)), &json!({})).await?, "works", json)
        }
        ManageCommand::Update { name, url, new_key, no_remote_ca, writable, skip_comparison, options } => {
            let (access_key, secret_key) = new_key.then(key_from_variables).transpose()?.unzip();
            let request = UpdateRemote {
                url,
                access_key,
                secret_key,
                ca: if no_remote_ca { Some(String::new()) } else { options.authority()? },
                bytes_per_second: options.bytes_per_second(),
                remove_limit: matches!(options.bandwidth, Some(Quota::None)),
                region: options.region,
                read_only: (options.read_only || writable).then_some(options.read_only),
                skip_comparison,
            };
            ensure!(request != UpdateRemote::default(), "say what to change, for example with `--new-key`");
            print_remote(&update(client, &path(&name), &request).await?, "was changed", json)
        }
        ManageCommand::Remove { name } => {
            client.delete(&path(&name)).await?;
            output::done(json, &format!("remote {name} was removed; its objects stay where they are"))
        }
    }
}

/// Repeats the request for as long as its comparison of the two addresses advances.
async fn update(client: &AdminClient, path: &str, request: &UpdateRemote) -> Result<Remote> {
    let mut progress = String::new();
    loop {
        let error = match client.patch(path, request).await {
            Ok(remote) => return Ok(remote),
            Err(error) => error,
        };
        match error.downcast_ref::<Refused>() {
            Some(refused) if request.url.is_some() && refused.status.as_u16() == 503 && refused.message != progress => {
                progress.clone_from(&refused.message);
                eprintln!("{progress}");
            }
            _ => return Err(error),
        }
    }
}

fn key_from_variables() -> Result<(String, String)> {
    let variable = |name: &str| {
        let value = std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty());
        value.with_context(|| format!("{name} is not set: the key of a remote is read from the environment"))
    };
    Ok((variable("REMOTE_ACCESS_KEY")?, variable("REMOTE_SECRET_KEY")?))
}

fn print_remote(remote: &Remote, outcome: &str, json: bool) -> Result<()> {
    if json {
        return output::print_json(remote);
    }
    println!("Remote {} {outcome}.\n", remote.name);
    print_table(std::slice::from_ref(remote));
    Ok(())
}

fn print_remotes(list: &RemoteList, json: bool) -> Result<()> {
    if json {
        return output::print_json(list);
    }
    print_table(&list.remotes);
    Ok(())
}

fn print_table(remotes: &[Remote]) {
    let row = |remote: &Remote| {
        let access = if remote.read_only { "read-only" } else { "writable" };
        let limit = output::quota(remote.bytes_per_second);
        vec![remote.name.clone(), access.into(), limit, remote.region.clone(), remote.url.clone()]
    };
    let rows: Vec<_> = remotes.iter().map(row).collect();
    print!("{}", output::table(&["NAME", "ACCESS", "LIMIT", "REGION", "ADDRESS"], &rows));
    for remote in remotes {
        if !remote.used_by.is_empty() {
            println!("\n{} is {}.", remote.name, remote.used_by.join(", "));
        }
        for warning in &remote.warnings {
            println!("\nWarning: {warning}");
        }
    }
}
