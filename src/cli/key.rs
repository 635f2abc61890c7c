//! `onggi admin key`: manages the access keys of users.

use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Subcommand;
use onggi_admin::message::{CreateKey, CreatedKey, ExistingKey, Key, Keys, RateLimitKind, UpdateKey};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::output;
use onggi_formats::percent::segment;
use onggi_formats::text;
use time::macros::format_description;
use time::{Date, Duration, OffsetDateTime};

use crate::cli::limit;

const SECRET_LINE_BYTES_MAX: u64 = 4096;

#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// Create an access key; its secret key is shown only once
    Create {
        user: String,
        /// Description of what the key is used for
        #[arg(long, default_value = "")]
        description: String,
        /// Limit the key to this bucket; may be repeated
        #[arg(long = "bucket", value_name = "NAME")]
        buckets: Vec<String>,
        /// Limit the key to object keys that begin with this text
        #[arg(long, default_value = "")]
        prefix: String,
        /// Limit the key to reading
        #[arg(long)]
        read_only: bool,
        /// File with a policy that decides what the key may do. Use `-` for standard input
        #[arg(long, value_name = "FILE", conflicts_with_all = ["buckets", "prefix", "read_only"])]
        policy: Option<PathBuf>,
        /// When the key expires: a time from now (`12h`, `90d`) or a date (`2030-01-31`: the end of that day in UTC)
        #[arg(long, value_name = "WHEN", value_parser = parse_expiry)]
        expires: Option<u64>,
        /// Import a key that programs already use; its secret key is read from standard input
        #[arg(long, value_name = "ACCESS_KEY")]
        existing: Option<String>,
    },
    /// List the access keys of a user, without their secret keys
    List { user: String },
    /// Enable an access key
    Enable { access_key: String },
    /// Disable an access key
    Disable { access_key: String },
    /// Limit the requests and bytes per second of an access key; an option that is left out keeps its limit
    Limit {
        access_key: String,
        #[command(flatten)]
        rates: limit::Rates,
    },
    /// Delete an access key
    Delete { access_key: String },
}

pub async fn run(client: &AdminClient, command: KeyCommand, json: bool) -> Result<()> {
    match command {
        KeyCommand::Create { user, description, buckets, prefix, read_only, policy, expires: expires_ms, existing } => {
            let path = format!("/users/{}/keys", segment(&user));
            let existing = existing.map(read_secret).transpose()?;
            let is_new = existing.is_none();
            let policy = policy.map(|file| read_policy(&file)).transpose()?;
            let key = CreateKey {
                description,
                buckets,
                prefix,
                read_only,
                policy,
                expires_ms,
                iam_user: None,
                existing,
                disabled: false,
            };
            let created: CreatedKey = client.post(&path, &key).await?;
            if json {
                return output::print_json(&created);
            }
            if !is_new {
                return output::done(json, &format!("{user} now has the access key {}.", created.access_key));
            }
            print!("access key  {}\nsecret key  {}\n\n", created.access_key, created.secret_key);
            println!("Save the secret key now. It cannot be shown again.");
            Ok(())
        }
        KeyCommand::List { user } => {
            let keys: Keys = client.get(&format!("/users/{}/keys", segment(&user))).await?;
            if json {
                return output::print_json(&keys);
            }
            let row = |key: &Key| {
                let enabled = output::yes_no(key.enabled);
                let rights = match (&key.policy, &key.iam_user) {
                    (None, Some(name)) => format!("IAM user {name}"),
                    (Some(_), Some(name)) => format!("IAM user {name}, limited"),
                    (Some(_), None) => "limited".to_owned(),
                    (None, None) => "all".to_owned(),
                };
                let expires = key.expires_ms.map_or_else(|| "never".to_owned(), output::time);
                let created = output::time(key.created_ms);
                vec![key.access_key.clone(), enabled, created, key.description.clone(), rights, expires]
            };
            let rows: Vec<_> = keys.keys.iter().map(row).collect();
            let columns = ["ACCESS KEY", "ENABLED", "CREATED", "DESCRIPTION", "RIGHTS", "EXPIRES"];
            print!("{}", output::table(&columns, &rows));
            Ok(())
        }
        KeyCommand::Enable { access_key } => set_enabled(client, &access_key, true, json).await,
        KeyCommand::Disable { access_key } => set_enabled(client, &access_key, false, json).await,
        KeyCommand::Limit { access_key, rates } => {
            limit::set(client, RateLimitKind::Key, access_key, rates, json).await
        }
        KeyCommand::Delete { access_key } => {
            client.delete(&format!("/keys/{}", segment(&access_key))).await?;
            output::done(json, &format!("access key {access_key} was deleted"))
        }
    }
}

fn read_secret(access_key: String) -> Result<ExistingKey> {
    let line = text::first_line(std::io::stdin().lock(), SECRET_LINE_BYTES_MAX);
    let line = line.context("cannot read the secret key from standard input")?;
    Ok(ExistingKey { access_key, secret_key: line.trim().to_owned() })
}

fn read_policy(file: &Path) -> Result<String> {
    if file.as_os_str() != "-" {
        return text::read_file(file).with_context(|| format!("cannot read {}", file.display()));
    }
    let mut bytes = Vec::new();
    std::io::stdin().read_to_end(&mut bytes).context("cannot read the policy from standard input")?;
    text::read(&bytes).context("cannot read the policy from standard input")
}

/// Parses a time from now or a date, and returns it in milliseconds since 1970.
fn parse_expiry(text: &str) -> Result<u64, String> {
    let problem = || "expected a time from now like 12h or 90d, or a date like 2030-01-31".to_owned();
    let text = text.trim();
    let end = match text.strip_suffix(['h', 'd']) {
        Some(number) => {
            let number: u32 = number.trim().parse().map_err(|_| problem())?;
            let unit = if text.ends_with('h') { Duration::HOUR } else { Duration::DAY };
            OffsetDateTime::now_utc().checked_add(unit * number)
        }
        None => {
            let date = Date::parse(text, format_description!("[year]-[month]-[day]")).map_err(|_| problem())?;
            date.next_day().map(|next| next.midnight().assume_utc())
        }
    };
    let milliseconds = end.map(|end| end.unix_timestamp_nanos() / 1_000_000);
    milliseconds.and_then(|milliseconds| u64::try_from(milliseconds).ok()).ok_or_else(problem)
}

async fn set_enabled(client: &AdminClient, access_key: &str, enabled: bool, json: bool) -> Result<()> {
    let _: Key = client.patch(&format!("/keys/{}", segment(access_key)), &UpdateKey { enabled }).await?;
    let state = if enabled { "enabled" } else { "disabled" };
    output::done(json, &format!("access key {access_key} was {state}"))
}

#[cfg(test)]
mod tests {
    use time::OffsetDateTime;

    use super::parse_expiry;

    #[test]
    fn key_expiry_arguments_are_parsed() {
        assert_eq!(parse_expiry("2030-01-31"), Ok(1_896_134_400_000));
        let now = OffsetDateTime::now_utc().unix_timestamp() as u64 * 1000;
        let in_a_day = parse_expiry(" 24h ").unwrap();
        assert!((now + 86_400_000..now + 86_460_000).contains(&in_a_day), "{in_a_day}");
        assert!(parse_expiry("1d").unwrap() >= in_a_day);
        for bad in ["", "d", "90", "90w", "31.01.2030", "2030-02-30", "-1d", "99999999999d"] {
            assert!(parse_expiry(bad).is_err(), "{bad}");
        }
    }
}
