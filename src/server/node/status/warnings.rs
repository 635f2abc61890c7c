//! The warnings in the status about the cluster's layout and about slow or full disks.

use std::sync::Arc;
use std::time::Duration;

use onggi_cluster::Code;
use onggi_cluster::id::NodeId;
use onggi_cluster::placement::{Safety, ZoneObstacle};
use onggi_config::setting::Setting;

use crate::disks::local_node::LocalNode;

/// The status warns about a disk once a write has waited this long, even if the disk cannot be avoided.
const STUCK_AFTER: Duration = Duration::from_secs(5);

/// Returns the warnings that follow from the disks, machines and zones of a cluster, and from its settings.
pub fn layout_warnings(safety: &Safety) -> Vec<String> {
    let warnings = [
        waiting_shards(safety),
        unused_code(safety),
        unmet_tolerance(safety),
        unprotected_zones(safety),
        idle_host(safety),
        unusable_space(safety),
        few_fast_disks(safety),
        few_hard_disks(safety),
    ];
    warnings.into_iter().flatten().collect()
}

fn waiting_shards(safety: &Safety) -> Option<String> {
    let needed = match safety.domains_missing {
        0 => return None,
        1 => "another disk or machine is".to_owned(),
        missing => format!("{missing} more disks or machines are"),
    };
    Some(format!("large objects keep shards on disks that are lost or drained, until {needed} up"))
}

fn unused_code(safety: &Safety) -> Option<String> {
    let code = safety.unused_code?;
    let (data, parity) = match code {
        Code::Auto | Code::Copies => return None,
        Code::Shards { data, parity } => (data, parity),
        Code::Parity(parity) => (*Code::DATA_SHARDS.start(), parity),
    };
    let hosts = safety.hosts_to_tolerate.max(u64::from(safety.mirror.is_some()));
    let spread = match u64::from(parity).checked_div(hosts) {
        None => String::new(),
        Some(shards) => {
            let zone = if safety.zones_to_tolerate > 0 { format!(" and {parity} in each zone") } else { String::new() };
            format!(", counting at most {shards} in each machine{zone}")
        }
    };
    Some(format!(
        "`storage.code` is {}, but new objects get {} until {} disks are up and have space{spread}",
        code.text(),
        safety.layout,
        data + parity
    ))
}

fn unmet_tolerance(safety: &Safety) -> Option<String> {
    let failures = safety.unmet_tolerance?;
    let needs = if failures == 2 {
        "four disks in a single machine, or five"
    } else {
        "seven disks in a single machine, or seven"
    };
    Some(format!("`storage.failures_to_tolerate` is {failures}, but that needs {needs} machines, all of this release"))
}

fn unprotected_zones(safety: &Safety) -> Option<String> {
    let reason = match safety.zone_obstacle? {
        ZoneObstacle::HostWithoutZone(host) => {
            format!("machine {} has no zone. Set it with `onggi admin node set-zone`", host.0)
        }
        ZoneObstacle::TwoZones => {
            "one of two zones always has the majority of a group. Add machines in a third zone".to_owned()
        }
        ZoneObstacle::SmallZone(host) => format!(
            "the smaller zones have too few machines or disks to stand in for the largest. Add a machine to the zone of \
             machine {}",
            host.0
        ),
        ZoneObstacle::FormatLevel => "that needs this release on all machines".to_owned(),
    };
    Some(format!("the cluster is not built to survive the loss of a zone: {reason}"))
}

fn unusable_space(safety: &Safety) -> Option<String> {
    let host = safety.oversized_host?.0;
    if safety.has_idle_host {
        // `idle_host` gives the cause and the remedy.
        return None;
    }
    let gib = safety.unusable_bytes.div_ceil(1 << 30);
    let (cause, place) = match (safety.hosts_to_tolerate, safety.zones_to_tolerate) {
        _ if safety.mirror.is_some() => (format!("machine {host} is larger than its mirror"), "in the other machine"),
        (0, _) => ("the disks differ too much in size".to_owned(), "on further disks"),
        (_, 0) => (format!("machine {host} is larger than the others can protect"), "in other machines"),
        _ => (format!("machine {host} or its zone is larger than the others can protect"), "in other zones"),
    };
    Some(format!(
        "{gib} GiB of free space cannot be used, because {cause}: add about as much space {place}. `onggi admin plan` \
         shows what a change gains"
    ))
}

fn idle_host(safety: &Safety) -> Option<String> {
    if let Some(disks) = safety.disks_needed_for_mirror {
        return Some(format!(
            "of two machines, one stores nothing and protects nothing, because a mirror would survive fewer failed \
             disks than the other machine does alone. They become a mirror once each machine has {disks} data disks, \
             `storage.failures_to_tolerate` is 1, or a tiebreaker joins"
        ));
    }
    let text = "of two machines, one stores nothing and protects nothing yet. They become a mirror once both run this \
                release, both have a data disk, and all disks have been up for `cluster.mirror_after`. Reads and writes \
                then need both machines, unless a third machine joins";
    (safety.has_idle_host && safety.mirror.is_none()).then(|| text.to_owned())
}

/// Returns the operator's choices when a mirror without a tiebreaker has lost its majority.
pub(super) fn stopped_mirror(safety: &Safety, groups_without_majority: usize) -> Option<String> {
    let needs_both = safety.mirror.is_some_and(|mirror| !mirror.has_tiebreaker);
    let text = "the mirror has stopped, because it has no tiebreaker and needs both machines: bring the missing machine \
                or disks back. If the other machine is lost, `onggi recover survivor` lets this one continue alone";
    (needs_both && groups_without_majority > 0).then(|| text.to_owned())
}

fn few_fast_disks(safety: &Safety) -> Option<String> {
    let more = match safety.fast_disks_missing {
        0 => return None,
        1 => "one more SSD".to_owned(),
        missing => format!("{missing} more SSDs"),
    };
    let otherwise = match (safety.fast_disks_missing, safety.disks_to_tolerate) {
        (1, 2) => ". `storage.failures_to_tolerate = 1` does the same, but survives only one failure",
        _ => "",
    };
    Some(format!(
        "small writes wait for a hard disk, because each needs a majority of the replicas: with {more} \
         (in a cluster, on machines without one) they would wait for none{otherwise}"
    ))
}

fn few_hard_disks(safety: &Safety) -> Option<String> {
    let more = match safety.hard_disks_missing {
        0 => return None,
        1 => "one more hard disk".to_owned(),
        missing => format!("{missing} more hard disks"),
    };
    Some(format!(
        "only one disk may fail, so that two SSDs are enough for small writes. With {more}, or with \
         `storage.failures_to_tolerate = 2`, two may fail, and fast small writes need three SSDs. Setting it to 1 ends \
         this warning"
    ))
}

/// Returns a warning if groups avoid a fast disk, or if a move waits for space on an ordinary one.
pub(super) fn no_space_for_groups(node: &LocalNode) -> Option<String> {
    let placement = node.cluster.placement();
    let number = node.number();
    let needed_bytes = placement.disk_kinds.get(&number)?.free_bytes_needed?;
    let needed_mib = needed_bytes.div_ceil(1 << 20);
    let disk = node.data_dir.display();
    if !placement.lacks_space(number) {
        return Some(format!(
            "the fast disk of {disk} has filled up: groups avoid it until {needed_mib} MiB are free for objects"
        ));
    }
    let is_awaited = placement.groups.values().any(|record| record.is_moving_to(number));
    // The disk raises its recorded figure only when the need has doubled.
    let is_short = node.cluster.engine().disk().health().status().available_bytes / 2 < needed_bytes;
    let enough_mib = 2 * needed_mib;
    (is_awaited && is_short).then(|| {
        format!("a group waits for space on the disk of {disk}: it needs up to {enough_mib} MiB free for objects")
    })
}

/// Returns a warning for each slow disk of the cluster, as `observer` sees it. `local_nodes` are the nodes of this
/// process.
pub(super) fn slow_disks(observer: &LocalNode, local_nodes: &[Arc<LocalNode>]) -> Vec<String> {
    let placement = observer.cluster.placement();
    let slow = placement.nodes.keys().filter(|node| observer.cluster.is_slow(**node));
    let sentence = |slow: &NodeId| {
        let disk = match local_nodes.iter().find(|node| node.number() == *slow) {
            Some(node) => format!("{} (number {})", node.data_dir.display(), slow.0),
            None => format!("with number {}", slow.0),
        };
        format!("the disk {disk} is slow or hangs, and is avoided until it recovers: check the disk and its cable")
    };
    slow.map(sentence).collect()
}

/// Returns a warning for a disk that keeps a write waiting but is not marked slow. That happens because a disk is never
/// marked slow if it is one of only two, or if most disks are slow.
pub(super) fn stuck_disk(node: &LocalNode) -> Option<String> {
    let waited = node.cluster.engine().disk().poison().write_wait();
    let disk = node.data_dir.display();
    let number = node.number().0;
    let seconds = waited.as_secs();
    (waited >= STUCK_AFTER && !node.is_slow() && node.failure().is_none()).then(|| {
        format!(
            "the disk {disk} (number {number}) has kept a write waiting for {seconds} s: check the disk and its cable"
        )
    })
}

/// Returns a warning for a disk that other programs have filled. The store's own data never fills a disk this far.
pub(super) fn filled_by_other_programs(node: &LocalNode) -> Option<String> {
    let health = node.cluster.engine().disk().health().status();
    let effect = match (health.failure.is_some(), health.accepts_entries, health.lacks_inodes) {
        (false, false, _) => "has used up its reserve, so its replicas do not count",
        (false, true, true) => "has hardly any free inodes, so it takes no objects",
        _ => return None,
    };
    Some(format!("the disk of {} {effect}: remove files of other programs there", node.data_dir.display()))
}
