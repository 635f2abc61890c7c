//! Asks all machines for their status or their recent requests, or to clear a cache (`HOST_REPORT`), and answers for this
//! machine. Questions and answers use the JSON of the admin API, so different releases are as compatible with each other
//! as they are with its clients.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::future::{BoxFuture, join_all, ready};
use onggi_admin::host_message::{HostAnswer, HostQuestion, HostReport};
use onggi_admin::router::System;
use onggi_cluster::metadata::membership::{NodeRecord, NodeState};
use onggi_cluster::peer::{Caller, Handler, Method, Payload};
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_observability::recent::unix_ms;
use onggi_services::settings_cache::Machines;

use crate::disks::local_node::LocalNode;
use crate::status::system::HostSystem;

const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

pub async fn ask_all(system: &HostSystem, local: Option<Arc<LocalNode>>, question: HostQuestion) -> Vec<HostReport> {
    let Some(local) = local else { return Vec::new() };
    let placement = local.cluster.placement();
    let mut hosts: BTreeMap<_, Vec<&NodeRecord>> = BTreeMap::new();
    for record in placement.nodes.values().filter(|record| record.state != NodeState::Removed) {
        hosts.entry(record.host).or_default().push(record);
    }
    let local = &local;
    let question = &question;
    let reports = hosts.into_iter().map(|(host, nodes)| async move {
        let up = nodes.iter().find(|record| local.cluster.is_up(record.node));
        let answer = match up {
            _ if local.host() == Some(host) => Some(answer(system, host.0, question)),
            Some(record) => ask(local, record, question).await,
            None => None,
        };
        HostReport {
            host: host.0,
            nodes: nodes.iter().map(|record| record.node.0).collect(),
            web_address: up.or(nodes.first()).map(|record| record.web_address.clone()).unwrap_or_default(),
            is_up: up.is_some(),
            answer,
        }
    });
    join_all(reports.collect::<Vec<_>>()).await
}

async fn ask(local: &LocalNode, record: &NodeRecord, question: &HostQuestion) -> Option<HostAnswer> {
    let request = serde_json::to_vec(&(record.host.0, question)).ok()?;
    let answer = local.peers.call(record.node, Method::HOST_REPORT, vec![request.into()], ANSWER_TIME_MAX).await;
    serde_json::from_slice(&answer.ok()?).ok()
}

fn answer(system: &HostSystem, host: u64, question: &HostQuestion) -> HostAnswer {
    match question {
        HostQuestion::Status => HostAnswer::Status(Box::new(system.status())),
        HostQuestion::Events(watch, from) => {
            let from = from.iter().find(|(cursor_host, _)| *cursor_host == host).map(|(_, from)| *from);
            HostAnswer::Events(system.live_events().page(watch, from))
        }
        HostQuestion::Notable => HostAnswer::Notable(system.recent().notable()),
        HostQuestion::Traffic => HostAnswer::Traffic(system.recent().traffic.last_day(unix_ms(SystemTime::now()))),
        HostQuestion::Live(after) => {
            let after = after.iter().find(|(cursor_host, _)| *cursor_host == host).map(|(_, after)| *after);
            HostAnswer::Live(system.recent().live(after))
        }
        HostQuestion::ClearSettingsCache => {
            system.settings_cache().clear();
            HostAnswer::SettingsCacheCleared
        }
    }
}

impl Machines for HostSystem {
    fn clear_settings_caches(&self) -> BoxFuture<'_, bool> {
        Box::pin(async {
            let reports = self.ask_hosts(HostQuestion::ClearSettingsCache).await;
            let has_confirmed = |report: &HostReport| matches!(report.answer, Some(HostAnswer::SettingsCacheCleared));
            !reports.is_empty() && reports.iter().all(has_confirmed)
        })
    }
}

/// Returns the handler for `HOST_REPORT`. The reference is weak to avoid a cycle: the system holds the nodes, which
/// hold this handler.
pub fn handler(system: Weak<HostSystem>) -> impl Handler {
    move |_from: Caller, request: Bytes| -> BoxFuture<'static, Result<Payload>> {
        let answered = system.upgrade().and_then(|system| {
            let (host, question) = serde_json::from_slice(&request).ok()?;
            serde_json::to_vec(&answer(&system, host, &question)).ok()
        });
        let unknown = || Error::new(ErrorKind::NotFound, "this release does not know the question");
        Box::pin(ready(answered.map(|answer| vec![answer.into()]).ok_or_else(unknown)))
    }
}
