//! `onggi admin limits`, and `limit` of `user`, `key` and `bucket`: limits on requests and bytes per second.

use anyhow::Result;
use clap::Args;
use onggi_admin::message::{RateLimit, RateLimitKind, RateLimits, SetRateLimit, Users};
use onggi_cli_support::https::AdminClient;
use onggi_cli_support::language::{self, pick};
use onggi_cli_support::output;
use onggi_services::accounts::user_name;

use crate::cli::user::{Quota, parse_quota};

const PATH: &str = "/rate-limits";

// An option that is left out keeps its rate.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub struct Rates {
    /// Maximum number of requests per second on each machine, or `none`
    #[arg(long, value_name = "COUNT", value_parser = parse_count)]
    requests: Option<Rate>,
    /// Maximum bytes per second on each machine for uploads and downloads together, like `50MiB`, or `none`
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    bytes: Option<Rate>,
}

/// A rate per second, where `None` means no limit.
#[derive(Clone, Copy, Debug)]
struct Rate(Option<u64>);

fn parse_count(text: &str) -> Result<Rate, String> {
    match text {
        "none" => Ok(Rate(None)),
        _ => text.parse().map(|count| Rate(Some(count))).map_err(|_| "expected a whole number, or `none`".to_owned()),
    }
}

fn parse_size(text: &str) -> Result<Rate, String> {
    Ok(Rate(if let Quota::Bytes(bytes) = parse_quota(text)? { Some(bytes) } else { None }))
}

pub async fn set(client: &AdminClient, kind: RateLimitKind, mut name: String, rates: Rates, json: bool) -> Result<()> {
    if kind == RateLimitKind::User {
        // A rate that is not given is kept. The list has it under the user's exact name, so that name is looked up
        // first.
        let all: Users = client.get("/users").await?;
        name = user_name::find_by_name(all.users, &name, |user| user.name.as_str()).map_or(name, |user| user.name);
    }
    let RateLimits { limits } = client.get(PATH).await?;
    let before = limits.iter().find(|limit| limit.kind == kind && limit.name == name);
    let requests_per_second = rates.requests.map_or(before.and_then(|limit| limit.requests_per_second), |rate| rate.0);
    let bytes_per_second = rates.bytes.map_or(before.and_then(|limit| limit.bytes_per_second), |rate| rate.0);
    let request = SetRateLimit { kind, name, requests_per_second, bytes_per_second };
    print_limits(vec![client.post(PATH, &request).await?], json)
}

pub async fn list(client: &AdminClient, json: bool) -> Result<()> {
    let RateLimits { limits } = client.get(PATH).await?;
    print_limits(limits, json)
}

fn print_limits(limits: Vec<RateLimit>, json: bool) -> Result<()> {
    if json {
        return output::print_json(&RateLimits { limits });
    }
    let row = |limit: &RateLimit| {
        let kind = match limit.kind {
            RateLimitKind::User => "user",
            RateLimitKind::Key => "key",
            RateLimitKind::Bucket => "bucket",
        };
        let requests = limit.requests_per_second.map_or_else(|| output::quota(None), |count| count.to_string());
        vec![language::kind(kind), limit.name.clone(), requests, output::quota(limit.bytes_per_second)]
    };
    let rows: Vec<_> = limits.iter().map(row).collect();
    let headings = pick(["KIND", "NAME", "REQUESTS/S", "BYTES/S"], ["종류", "이름", "요청/초", "바이트/초"]);
    print!("{}", output::table(&headings, &rows));
    Ok(())
}
