//! The history of the whole cluster: its traffic and its stored bytes.

use std::time::SystemTime;

use axum::Json;
use axum::extract::State;
use onggi_cluster::metadata::usage::{DAY_MS, DAYS};
use onggi_observability::recent::unix_ms;
use onggi_observability::traffic::{INTERVAL_MS, Intervals};
use onggi_services::{CredentialCheck, Principal};
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::Result;
use crate::host_message::{HostAnswer, HostQuestion, HostReport};
use crate::message::history::{CountingHost, TotalTraffic, TotalUsage};
use crate::operations::Subject;

pub fn subject() -> Subject {
    Subject {
        name: "History",
        description: "The history covers the traffic and the stored bytes of the whole cluster.",
        routes: vec![routes!(traffic), routes!(usage)],
    }
}

/// Get the traffic of the last day
#[utoipa::path(get, path = "/traffic", operation_id = "get_traffic", responses((status = 200, body = TotalTraffic)))]
pub async fn traffic(State(api): State<AdminApi>) -> Json<TotalTraffic> {
    let reports = api.system.ask_hosts(HostQuestion::Traffic).await;
    Json(total_traffic(reports, unix_ms(SystemTime::now())))
}

/// Get the stored bytes of each day
#[utoipa::path(get, path = "/usage", operation_id = "get_usage", responses((status = 200, body = TotalUsage)))]
pub async fn usage(State(api): State<AdminApi>) -> Result<Json<TotalUsage>> {
    let mut histories = Vec::new();
    for user in api.services.identity.users().await? {
        let owner = Principal::new(user, CredentialCheck::none());
        let history = api.services.buckets.usage(&owner, DAYS).await?;
        histories.push((history.first_day, history.bytes));
    }
    Ok(Json(total_usage(&histories)))
}

fn total_traffic(reports: Vec<HostReport>, now_ms: u64) -> TotalTraffic {
    let mut hosts = Vec::new();
    let mut sum = Intervals::default();
    for HostReport { host, answer, .. } in reports {
        let day = if let Some(HostAnswer::Traffic(day)) = answer { Some(day) } else { None };
        hosts.push(CountingHost { host, since_ms: day.as_ref().map(|day| day.since_ms) });
        for interval in day.into_iter().flat_map(|day| day.intervals) {
            sum.add(interval);
        }
    }
    TotalTraffic { now_ms, interval_ms: INTERVAL_MS, hosts, intervals: sum.to_vec() }
}

/// Sums the histories of all users, each given as its first day and its bytes per day. A history begins before the
/// user's first change, so its first value also applies to the days before.
fn total_usage(histories: &[(u64, Vec<u64>)]) -> TotalUsage {
    let first_day = histories.iter().map(|(first, _)| *first).min().unwrap_or(0);
    let end_day = histories.iter().map(|(first, bytes)| first + bytes.len() as u64).max().unwrap_or(0);
    let total_on = |day: u64| -> u64 {
        let per_user = histories.iter().filter_map(|(first, bytes)| {
            let index = day.saturating_sub(*first) as usize;
            bytes.get(index).or(bytes.last())
        });
        per_user.sum()
    };
    TotalUsage { first_day_ms: first_day * DAY_MS, bytes: (first_day..end_day).map(total_on).collect() }
}

#[cfg(test)]
mod tests {
    use onggi_observability::traffic::{Interval, LastDay};

    use super::*;

    fn interval(number: u64, requests: u64) -> Interval {
        Interval { start_ms: number * INTERVAL_MS, requests, bytes_sent: 10 * requests, ..Interval::default() }
    }

    #[test]
    fn traffic_is_summed_and_a_silent_machine_is_named() {
        let report = |host: u64, day: Option<LastDay>| HostReport {
            host,
            nodes: vec![host],
            web_address: String::new(),
            is_up: day.is_some(),
            answer: day.map(HostAnswer::Traffic),
        };
        let reports = vec![
            report(1, Some(LastDay { since_ms: 5, intervals: vec![interval(2, 1), interval(3, 2)] })),
            report(2, None),
            report(3, Some(LastDay { since_ms: 7, intervals: vec![interval(1, 4), interval(3, 8)] })),
        ];
        let total = total_traffic(reports, 0);
        assert_eq!(total.intervals, [interval(1, 4), interval(2, 1), interval(3, 10)]);
        let since: Vec<_> = total.hosts.iter().map(|host| (host.host, host.since_ms)).collect();
        assert_eq!(since, [(1, Some(5)), (2, None), (3, Some(7))]);
    }

    #[test]
    fn a_user_without_changes_counts_on_every_day() {
        let total = total_usage(&[(10, vec![0, 1, 2, 3]), (13, vec![100]), (11, vec![0, 10])]);
        assert_eq!(total, TotalUsage { first_day_ms: 10 * DAY_MS, bytes: vec![100, 101, 112, 113] });
    }
}
