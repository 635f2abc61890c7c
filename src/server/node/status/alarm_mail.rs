//! Collects the alarms of all hosts, for the mail to admins.
//!
//! Only one host does this: the host of the system group's leader or, while nothing can be stored, the first host that
//! answers.

use std::time::Duration;

use onggi_admin::host_message::{HostAnswer, HostQuestion, HostReport};
use onggi_admin::message::hosts::Alarm;
use onggi_admin::router::System;
use onggi_services::mail::alarms::{AlarmSnapshot, AlarmWatch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::disks::host::Host;
use crate::disks::local_node::LocalNode;
use crate::status::alarms::SAFETY_LOW;
use crate::status::system::HostSystem;

const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(15);

pub async fn watch(host: Host, stop: CancellationToken) {
    if host.parts().config.mail.server.is_some() {
        stop.run_until_cancelled(poll_alarms(&host)).await;
    }
}

async fn poll_alarms(host: &Host) {
    let delay = host.parts().config.mail.alarm_delay;
    let mut watch = AlarmWatch::new(delay);
    loop {
        sleep((delay / 4).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        // Each disk is a node, and the node that serves requests need not be the leader.
        let leader = host.roster().in_use().into_iter().find(|node| node.cluster.metadata().leads_system());
        let Some(node) = leader.or_else(|| host.roster().serving()) else { continue };
        let snapshot = gather(&host.parts().system, &node).await;
        if let Err(error) = watch.check(&node.services.mail, snapshot, node.failure().is_none()).await {
            tracing::warn!(%error, "cannot store the mail about alarms; it is tried again");
        }
    }
}

/// Asks all hosts for their alarms. Returns `None` if another host is responsible for that.
async fn gather(system: &HostSystem, node: &LocalNode) -> Option<AlarmSnapshot> {
    let is_leader = node.cluster.metadata().leads_system();
    if !is_leader && !system.is_cut_off() && node.failure().is_none() {
        return None;
    }
    let reports = system.ask_hosts(HostQuestion::Status).await;
    let first = reports.iter().find(|report| report.answer.is_some())?.host;
    (is_leader || node.host().is_some_and(|own_host| own_host.0 == first)).then(|| merge_reports(reports))
}

fn merge_reports(reports: Vec<HostReport>) -> AlarmSnapshot {
    let mut snapshot = AlarmSnapshot::default();
    let first = reports.iter().find(|report| report.answer.is_some()).map(|report| report.host);
    for HostReport { host, web_address, is_up, answer, .. } in reports {
        match answer {
            Some(HostAnswer::Status(status)) => {
                // Every host raises the alarm about the safety of the cluster, and one mail about it is enough.
                for alarm in status.alarms.iter().filter(|alarm| alarm.name != SAFETY_LOW || first == Some(host)) {
                    snapshot.add_firing(host, &alarm_name(alarm), &alarm.text);
                }
            }
            _ => snapshot.add_silent_host(host),
        }
        if !is_up {
            snapshot.add_firing(host, "OnggiNodeDown", &format!("{web_address} does not answer"));
        }
    }
    snapshot
}

/// Returns the name by which the mail tells alarms apart. A disk's alarm includes the disk, so that a second failed
/// disk is reported, too. The text before the colon names the disk; the rest may change.
///
/// The name is stored, and machines of other releases compute it, too. If the text before the colon were reworded, an
/// upgrade would mail that a firing alarm is over.
fn alarm_name(alarm: &Alarm) -> String {
    match alarm.text.split(": ").next() {
        Some(disk) if alarm.name.starts_with("OnggiDrive") => format!("{}, {disk}", alarm.name),
        _ => alarm.name.clone(),
    }
}
