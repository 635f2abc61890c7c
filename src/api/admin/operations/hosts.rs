//! Queries of all machines at once: their state, and their recent requests.

use axum::Json;
use axum::extract::{Query, State};
use onggi_web_middleware::routes;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::host_message::{HostAnswer, HostQuestion, HostReport};
use crate::message::hosts::{Alarm, Host, Hosts, Requests, Severity};
use crate::operations::Subject;
use onggi_observability::recent::Finished;

pub fn subject() -> Subject {
    Subject {
        name: "All machines",
        description: "The responding machine collects these answers from every machine of the cluster.",
        routes: vec![routes!(list_hosts), routes!(list_requests)],
    }
}

/// List machines, with their state and alarms
#[utoipa::path(get, path = "/hosts", responses((status = 200, body = Hosts)))]
pub async fn list_hosts(State(api): State<AdminApi>) -> Json<Hosts> {
    let to_message = |HostReport { host, nodes, web_address, is_up, answer }| {
        let status = if let Some(HostAnswer::Status(status)) = answer { Some(*status) } else { None };
        let mut alarms = status.as_ref().map(|status| status.alarms.clone()).unwrap_or_default();
        let text = format!("{web_address} does not answer");
        alarms.extend((!is_up).then(|| Alarm { name: "OnggiNodeDown".into(), severity: Severity::Ticket, text }));
        Host { host, nodes, web_address, status, alarms }
    };
    Json(Hosts { hosts: api.system.ask_hosts(HostQuestion::Status).await.into_iter().map(to_message).collect() })
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct RequestsQuery {
    /// Whether to list the recent slow and failed requests instead of a live trace.
    #[serde(default)]
    notable: bool,
    /// Where a live trace continues: `HOST.NUMBER` for each host, joined with `-`.
    #[serde(default)]
    after: String,
}

/// List recent requests
///
/// For a live trace, repeat the request, and pass the `next` of each response as `after`.
#[utoipa::path(get, path = "/requests", params(RequestsQuery), responses((status = 200, body = Requests)))]
pub async fn list_requests(State(api): State<AdminApi>, Query(query): Query<RequestsQuery>) -> Result<Json<Requests>> {
    let parse = |part: &str| {
        part.split_once('.').and_then(|(host, position)| Some((host.parse().ok()?, position.parse().ok()?)))
    };
    let after: Option<Vec<(u64, u64)>> = query.after.split('-').filter(|part| !part.is_empty()).map(parse).collect();
    let after = after.ok_or_else(|| AdminError::invalid("`after` must be the `next` of the last answer".into()))?;
    let question = if query.notable { HostQuestion::Notable } else { HostQuestion::Live(after.clone()) };
    let mut all = Requests::default();
    let mut next = Vec::new();
    for HostReport { host, answer, .. } in api.system.ask_hosts(question).await {
        let (requests, position) = match answer {
            Some(HostAnswer::Notable(requests)) => (requests, None),
            Some(HostAnswer::Live(page)) => {
                all.missed += page.missed;
                (page.requests, Some(page.next))
            }
            Some(_) | None => {
                (Vec::new(), after.iter().find(|(cursor_host, _)| *cursor_host == host).map(|(_, position)| *position))
            }
        };
        next.extend(position.map(|position| format!("{host}.{position}")));
        all.requests.extend(requests.into_iter().map(|request| Finished { host: Some(host), ..request }));
    }
    all.requests.sort_by_key(|request| request.time_ms + request.ms);
    Ok(Json(Requests { next: next.join("-"), ..all }))
}
