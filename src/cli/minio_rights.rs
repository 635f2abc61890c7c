//! `onggi admin adopt-minio-rights`: ends the rights that a store has from an earlier release.

use anyhow::Result;
use clap::Args;

use onggi_admin::message::minio_rights::MinioRights;
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;

const PATH: &str = "/minio-rights";

#[derive(Debug, Args)]
pub struct AdoptArguments {
    /// Change the rights, which cannot be undone. Without this option, the command only shows what changes
    #[arg(long)]
    yes: bool,
}

pub async fn run(client: &AdminClient, arguments: AdoptArguments, json: bool) -> Result<()> {
    let mut rights: MinioRights = client.get(PATH).await?;
    if !json {
        print_changes(&rights);
    }
    if arguments.yes && rights.has_earlier_rights {
        rights = client.post(PATH, &serde_json::json!({})).await?;
    }
    if json {
        return output::print_json(&rights);
    }
    if !rights.has_earlier_rights {
        println!("The store has no rights from an earlier release.");
    } else if arguments.yes {
        println!("The store has MinIO's rights.");
    } else {
        println!("Nothing was changed. To adopt MinIO's rights, repeat the command with --yes.");
    }
    Ok(())
}

fn print_changes(rights: &MinioRights) {
    if !rights.has_earlier_rights {
        return;
    }
    let widened: Vec<String> =
        rights.widened_keys.iter().map(|key| format!("{}: {}", key.access_key, key.reason)).collect();
    for (heading, lines) in [
        ("These keys lose all rights, as in MinIO:", &widened),
        (
            "MinIO's files cannot be read, so these keys keep their rights. Disable each key whose policy had no statements \
             in MinIO, or whose user was in a disabled group:",
            &rights.unchecked_keys,
        ),
        ("These policies get MinIO's meaning, which can allow more:", &rights.rewritten_policies),
    ] {
        if !lines.is_empty() {
            println!("{heading}");
            lines.iter().for_each(|line| println!("  {}", output::line(line)));
        }
    }
    println!(
        "Service accounts and sessions can administer as far as their policies allow, and users can sign in on the web page."
    );
}
