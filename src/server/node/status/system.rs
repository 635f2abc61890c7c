//! This process as seen by the admin API and the health endpoints.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use onggi_admin::host_message::{HostQuestion, HostReport};
use onggi_admin::message::{Chunks, DiskState, Group, LocalDisk, MirrorState, Repair, Safety, Scrub, Status, Sweep};
use onggi_admin::router::System;
use onggi_cluster::clock::ClockStatus;
use onggi_cluster::id::NodeId;
use onggi_cluster::metadata::membership::NodeState;
use onggi_cluster::placement::{Inventory, LoadReporter, Progress};
use onggi_cluster::{ClusterStatus, GroupStatus, ReplicationStatus};
use onggi_gateway::extension::Extension;
use onggi_gateway::tls::Certificates;
use onggi_observability::recent::Recent;
use onggi_services::buckets::live_events::LiveEvents;
use onggi_services::dialect::DialectState;
use onggi_services::settings_cache::SettingsCache;
use onggi_services::sources::SourceCalls;
use onggi_types::error::DiskFault;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::disks::devices;
use crate::disks::local_node::LocalNode;
use crate::disks::roster::Roster;
use crate::recovery::damage_log::DamageLog;
use crate::recovery::survivor::Survivor;
use crate::status::events::EventStatus;
use crate::status::{alarms, clock, host_reports, tiers, waiting, warnings};

/// The longest time that a request waits for startup to finish. It does not wait if startup depends on other nodes.
const START_WAIT_MAX: Duration = Duration::from_secs(10);
const START_POLL: Duration = Duration::from_millis(20);

/// Progress of the start of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Joining,
    /// Disks, and the groups on them, are being opened.
    Opening,
    /// The open nodes wait to learn the placement from the cluster, and open their groups.
    AwaitingPlacement,
    /// Only the extension is served, which imports data.
    Importing,
    /// Requests are accepted.
    Serving,
}

pub struct HostSystem {
    roster: Roster,
    phase: Mutex<Phase>,
    /// The cluster's name, which is known once the first node has started.
    cluster_name: OnceLock<String>,
    data_dir: PathBuf,
    started: Instant,
    stopping: AtomicBool,
    restart: CancellationToken,
    survivor: Survivor,
    certificates: Arc<Certificates>,
    recent: Arc<Recent>,
    live_events: Arc<LiveEvents>,
    dialect: Arc<DialectState>,
    source_calls: Arc<SourceCalls>,
    settings_cache: Arc<SettingsCache>,
    damage: Arc<DamageLog>,
    extension: Option<Arc<dyn Extension>>,
}

impl HostSystem {
    pub fn new(
        roster: Roster,
        data_dir: PathBuf,
        certificates: Arc<Certificates>,
        damage: Arc<DamageLog>,
        extension: Option<Arc<dyn Extension>>,
    ) -> Self {
        let cluster_name = OnceLock::new();
        let phase = Mutex::new(Phase::Opening);
        let started = Instant::now();
        let stopping = AtomicBool::new(false);
        let restart = CancellationToken::new();
        let recent = Arc::default();
        Self {
            roster,
            phase,
            cluster_name,
            data_dir,
            started,
            stopping,
            restart,
            survivor: Survivor::default(),
            certificates,
            recent,
            live_events: Arc::default(),
            dialect: Arc::default(),
            source_calls: Arc::default(),
            settings_cache: Arc::default(),
            damage,
            extension,
        }
    }

    pub fn extension(&self) -> Option<&dyn Extension> {
        self.extension.as_deref()
    }

    pub fn roster(&self) -> &Roster {
        &self.roster
    }

    pub fn source_calls(&self) -> Arc<SourceCalls> {
        self.source_calls.clone()
    }

    pub fn settings_cache(&self) -> Arc<SettingsCache> {
        self.settings_cache.clone()
    }

    pub fn dialect(&self) -> Arc<DialectState> {
        self.dialect.clone()
    }

    pub fn live_events(&self) -> Arc<LiveEvents> {
        self.live_events.clone()
    }

    pub fn survivor(&self) -> &Survivor {
        &self.survivor
    }

    pub fn damage_log(&self) -> Arc<DamageLog> {
        self.damage.clone()
    }

    /// Returns a sentence for each damaged database that is in use.
    pub fn damaged_databases(&self) -> Vec<String> {
        self.roster.in_use().iter().filter_map(|node| node.damage()).collect()
    }

    pub fn recent(&self) -> Arc<Recent> {
        self.recent.clone()
    }

    pub fn enter(&self, phase: Phase) {
        *self.phase.lock() = phase;
    }

    pub fn is_starting(&self) -> bool {
        *self.phase.lock() != Phase::Serving
    }

    pub fn is_importing(&self) -> bool {
        *self.phase.lock() == Phase::Importing
    }

    /// Returns whether requests are accepted. First waits for startup to finish, unless it depends on other nodes, so
    /// that early clients need not retry.
    pub async fn wait_for_startup(&self) -> bool {
        self.roster.wait_for_reopening().await;
        let wait_start = Instant::now();
        while self.is_starting()
            && !self.is_importing()
            && !self.waits_for_others()
            && wait_start.elapsed() < START_WAIT_MAX
        {
            tokio::time::sleep(START_POLL).await;
        }
        !self.is_starting()
    }

    /// Returns what the start waits for, or `None` when it is complete.
    pub fn waits_for(&self) -> Option<String> {
        let phase = *self.phase.lock();
        let waiting_for = match phase {
            Phase::Serving => return None,
            Phase::Joining => "it joins the cluster".to_owned(),
            Phase::Opening => "it opens its disks".to_owned(),
            Phase::Importing => self
                .extension()
                .and_then(|extension| extension.import_progress())
                .unwrap_or_else(|| "it applies its setup".to_owned()),
            Phase::AwaitingPlacement => {
                let not_ready = self.roster.in_use().into_iter().filter(|node| !node.is_ready());
                let sentence = |node: &LocalNode| {
                    waiting::describe_missing_quorum(&node.cluster)
                        .unwrap_or_else(|| waiting::describe_progress(&node.cluster))
                };
                let mut sentences: Vec<String> = not_ready.map(|node| sentence(&node)).collect();
                sentences.dedup();
                if sentences.is_empty() { "it reads the list of users".to_owned() } else { sentences.join("; ") }
            }
        };
        Some(waiting_for)
    }

    pub fn clock(&self) -> ClockStatus {
        clock::status(&self.roster)
    }

    fn waits_for_others(&self) -> bool {
        self.roster.in_use().iter().any(|node| !node.is_ready() && !node.cluster.groups_without_quorum().is_empty())
    }

    pub fn set_cluster_name(&self, name: String) {
        // The name of a cluster does not change.
        let _first = self.cluster_name.set(name);
    }

    pub fn request_restart(&self) {
        self.restart.cancel();
    }

    pub fn restart(&self) -> CancellationToken {
        self.restart.clone()
    }

    /// Makes `/readyz` fail, so that load balancers send requests elsewhere.
    pub fn begin_stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
    }
}

impl System for HostSystem {
    /// Returns the reasons why the process is not ready. A failed disk is not among them while another disk handles the
    /// requests.
    fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if self.stopping.load(Ordering::Relaxed) {
            problems.push("the machine is stopping".to_string());
        }
        if let Some(waiting_for) = self.waits_for() {
            problems.push(format!("the machine is starting: {waiting_for}"));
        }
        problems.extend(Some(self.clock()).filter(|clock| clock.is_far_off()).and_then(clock::warning));
        let in_use = self.roster.in_use();
        if !in_use.is_empty() && in_use.iter().all(|node| node.is_draining()) {
            problems.push("the machine is being drained: send requests to other machines".to_string());
        }
        let working: Vec<_> = in_use.iter().filter(|node| node.failure().is_none()).collect();
        if !self.is_starting() && !in_use.iter().any(|node| node.is_ready() && !node.is_catching_up()) {
            problems.push("the machine is opening its disks again, or fetching their records".to_string());
        }
        if working.is_empty() {
            let failed = |node: &LocalNode| {
                let failure = node.failure()?;
                let until = match node.cluster.engine().disk().poison().fault() {
                    Some(DiskFault::NoSpace) => "it has free space",
                    _ if node.has_only_hung() => "it answers again",
                    _ => "a restart",
                };
                Some(format!("the disk failed and takes no writes until {until}: {failure}"))
            };
            problems.extend(in_use.iter().filter_map(|node| failed(node)));
        }
        // Groups without a leader are not reported, because they do not answer through other nodes either.
        if !self.is_starting()
            && let Some(node) = working.first()
            && !working.iter().any(|node| node.cluster.reaches_majority())
        {
            let detail = waiting::describe_missing_quorum(&node.cluster)
                .map(|description| format!(": {description}"))
                .unwrap_or_default();
            problems.push(format!(
                "the machine is cut off: it does not reach a majority of the system group's voters{detail}"
            ));
        }
        // The replicas of a completely full machine fall behind, so it cannot even serve reads, while other machines
        // can.
        let is_full = |node: &&Arc<LocalNode>| !node.cluster.engine().disk().health().status().accepts_entries;
        let has_other_host = |node: &&Arc<LocalNode>| {
            node.cluster
                .placement()
                .nodes
                .values()
                .any(|other| Some(other.host) != node.host() && other.state == NodeState::Active)
        };
        if working.iter().all(is_full) && working.iter().any(has_other_host) {
            problems.push("the disks have used up their reserves: remove files of other programs".to_string());
        }
        problems.extend(working.iter().filter_map(|node| node.cluster.lost_log_reason()));
        // A damaged database is not reported if another is intact: requests avoid it, and its groups continue with
        // their other voters.
        let has_intact_database = working.iter().any(|node| node.has_complete_database());
        let groups = in_use.iter().filter(|node| working.is_empty() || node.failure().is_none());
        let groups = groups.filter(|node| !has_intact_database || node.damage().is_none());
        let groups = groups.flat_map(|node| node.cluster.status().groups);
        problems.extend(groups.filter_map(|group| group_problem(&group)));
        problems.sort();
        problems.dedup();
        problems
    }

    fn failures(&self) -> Vec<String> {
        self.roster.failures()
    }

    fn is_cut_off(&self) -> bool {
        let nodes = self.roster.in_use();
        !nodes.iter().any(|node| node.is_ready() && node.cluster.reaches_majority())
    }

    fn status(&self) -> Status {
        let problems = self.problems();
        let nodes = self.roster.all();
        let groups = self.roster.serving().map(|node| node.cluster.status().groups).unwrap_or_default();
        let disks: Vec<LocalDisk> = nodes.iter().map(|node| local_disk(node)).collect();
        let clusters: Vec<_> = nodes.iter().map(|node| node.cluster.status()).collect();
        let cluster_safety = self.roster.serving().map(|node| node.cluster.safety()).unwrap_or_default();
        let sum = |count: fn(&Chunks) -> u64| disks.iter().map(|disk| count(&disk.chunks)).sum();
        let clock_warning = if self.clock().is_far_off() { None } else { clock::warning(self.clock()) };
        let groups_without_majority =
            nodes.iter().map(|node| node.cluster.groups_without_quorum().len()).max().unwrap_or(0);
        let continues_alone = self.survivor.fence.state().own.is_some();
        let stopped_mirror =
            if continues_alone { None } else { warnings::stopped_mirror(&cluster_safety, groups_without_majority) };
        let events = EventStatus::from_nodes(&self.roster.in_use());
        let mut status = Status {
            version: env!("CARGO_PKG_VERSION").into(),
            cluster: self.cluster_name.get().cloned().unwrap_or_default(),
            dialect: if self.dialect.current().is_minio() { "minio" } else { "onggi" }.to_owned(),
            node: self.node().0,
            uptime_seconds: self.started.elapsed().as_secs(),
            ready: problems.is_empty(),
            problems,
            warnings: clock_warning
                .into_iter()
                .chain(self.extension.iter().flat_map(|extension| extension.warnings()))
                .chain(self.dialect.warning())
                .chain(stopped_mirror)
                .chain(self.survivor.warning())
                .chain(warnings::layout_warnings(&cluster_safety))
                .chain(nodes.iter().filter_map(|node| warnings::no_space_for_groups(node)))
                .chain(self.roster.serving().into_iter().flat_map(|serving| warnings::slow_disks(&serving, &nodes)))
                .chain(nodes.iter().filter_map(|node| warnings::stuck_disk(node)))
                .chain(nodes.iter().filter_map(|node| warnings::filled_by_other_programs(node)))
                .chain(events.warnings())
                .chain(devices::warnings(nodes.iter().map(|node| (node.data_dir.as_path(), node.cluster.device()))))
                .collect(),
            failures: self.failures(),
            data_dir: self.data_dir.display().to_string(),
            drive: DiskState {
                free_bytes: free_bytes(&nodes, &disks),
                takes_objects: disks.iter().any(|disk| disk.drive.takes_objects),
                takes_deletes: disks.iter().any(|disk| disk.drive.takes_deletes),
            },
            groups: groups.into_iter().map(group).collect(),
            chunks: Chunks {
                extents: sum(|chunks| chunks.extents),
                chunks: sum(|chunks| chunks.chunks),
                live_bytes: sum(|chunks| chunks.live_bytes),
                dead_bytes: sum(|chunks| chunks.dead_bytes),
                damaged_chunks: sum(|chunks| chunks.damaged_chunks),
            },
            compression_saved_bytes: self.roster.serving().map_or(0, |node| node.cluster.compression_saved_bytes()),
            repair: repair(&clusters),
            scrub: self.scrub(),
            sweep: sweep(&clusters),
            repair_is_held: clusters.iter().any(|cluster| cluster.is_repair_suspended),
            safety: safety(cluster_safety, continues_alone),
            drives: disks,
            alarms: Vec::new(),
            tiers: Vec::new(),
        };
        let inputs = alarms::AlarmInputs {
            clock: self.clock(),
            certificate_expiry_seconds: self.certificates.expiry_seconds(),
            groups_without_majority,
            has_two_histories: self.survivor.has_two_histories(),
            has_too_few_devices: cluster_safety.has_too_few_devices,
            notable: self.recent.notable(),
            tiers: tiers::gauges(&self.roster),
            damaged_databases: self.damaged_databases(),
            replaced_files: self.damage.recent(),
            events,
            mail_late_seconds: self.roster.in_use().iter().map(|node| node.services.mail.gauges().late_seconds).sum(),
            hidden_ldap_groups: self
                .roster
                .in_use()
                .iter()
                .filter_map(|node| node.services.ldap.as_ref())
                .flat_map(|ldap| ldap.hidden_groups())
                .collect(),
        };
        status.alarms = alarms::firing(&status, &inputs);
        status
    }

    fn ask_hosts(&self, question: HostQuestion) -> BoxFuture<'_, Vec<HostReport>> {
        Box::pin(host_reports::ask_all(self, self.roster.serving(), question))
    }

    fn scrub(&self) -> Scrub {
        let per_disk = self.roster.in_use().into_iter().map(|node| node.cluster.engine().chunk_store().status().scrub);
        let mut total = Scrub::default();
        for scrub in per_disk {
            total.running |= scrub.running;
            total.started_ms = total.started_ms.max(scrub.started_ms);
            total.finished_ms = total.finished_ms.max(scrub.finished_ms);
            total.extents_done += scrub.extents_done;
            total.extents_total += scrub.extents_total;
            total.bytes += scrub.bytes;
            total.errors += scrub.errors;
        }
        total
    }

    fn start_scrub(&self) {
        self.roster.in_use().iter().for_each(|node| node.cluster.engine().chunk_store().scrub_now());
    }

    fn load_reporter(&self) -> Option<LoadReporter> {
        self.roster.serving().map(|serving| serving.cluster.load_reporter().clone())
    }

    fn inventory(&self) -> Option<Inventory> {
        self.roster.serving().map(|serving| serving.cluster.inventory())
    }

    fn is_up(&self, node: NodeId) -> bool {
        self.roster.serving().is_some_and(|serving| serving.cluster.is_up(node))
    }

    fn clock_ahead_ms(&self, node: NodeId) -> Option<i64> {
        self.roster.serving()?.cluster.clock_ahead_ms(node)
    }

    fn confirm_clock(&self) -> Result<u64, String> {
        let node = self.roster.serving().filter(|node| node.is_ready()).ok_or("the machine is starting")?;
        if let status @ ClockStatus::Known { .. } = self.clock() {
            // There is nothing to confirm: the clock is trusted, or the other machines overrule it.
            clock::warning(status).map_or(Ok(()), Err)?;
        } else {
            node.cluster.clock().confirm();
        }
        Ok(node.cluster.clock().range().earliest_ms)
    }

    fn node(&self) -> NodeId {
        self.roster.serving().map_or(NodeId::FOUNDER, |node| node.number())
    }

    fn progress(&self) -> BoxFuture<'_, onggi_cluster::Result<Progress>> {
        let serving = self.roster.serving();
        Box::pin(async move {
            match serving {
                Some(node) => node.cluster.progress().await,
                None => Ok(Progress::default()),
            }
        })
    }
}

/// Returns the repair counters, summed over all disks.
fn repair(clusters: &[ClusterStatus]) -> Repair {
    let mut total = Repair::default();
    for ReplicationStatus { repair, dropped_replicas, bad_local_reads, .. } in
        clusters.iter().map(|cluster| &cluster.replication)
    {
        total.queued += repair.queued;
        total.blobs_left += repair.blobs_left;
        total.bytes_left += repair.bytes_left;
        total.bytes_per_second += repair.repaired_bytes_per_second;
        total.repaired_chunks += repair.repaired_chunks;
        total.repaired_bytes += repair.repaired_bytes;
        total.passes += repair.passes;
        total.given_up += repair.given_up;
        total.unrepairable += repair.unrepairable;
        total.dropped_replicas += dropped_replicas;
        total.bad_local_reads += bad_local_reads;
    }
    total
}

fn safety(safety: onggi_cluster::placement::Safety, continues_alone: bool) -> Safety {
    Safety {
        disks_may_fail: safety.disks_may_fail,
        hosts_may_fail: safety.hosts_may_fail,
        zones_may_fail: safety.zones_may_fail,
        disks_to_tolerate: safety.disks_to_tolerate,
        hosts_to_tolerate: safety.hosts_to_tolerate,
        zones_to_tolerate: safety.zones_to_tolerate,
        failures_to_tolerate: safety.failures_to_tolerate,
        volumes_moving: safety.volumes_moving,
        bytes_moving: safety.bytes_moving,
        seconds_left: safety.seconds_left,
        volumes_away: safety.volumes_unavailable,
        room_bytes: safety.available_bytes,
        unusable_bytes: safety.unusable_bytes,
        code: safety.layout.to_string(),
        disks_needed_for_mirror: safety.disks_needed_for_mirror,
        mirror: safety.mirror.map(|mirror| MirrorState {
            has_tiebreaker: mirror.has_tiebreaker,
            is_complete: mirror.is_complete,
            continues_alone,
        }),
    }
}

fn sweep(clusters: &[ClusterStatus]) -> Sweep {
    let mut total = Sweep::default();
    for sweep in clusters.iter().map(|cluster| &cluster.sweep) {
        total.freed += sweep.freed;
        total.orphans += sweep.orphans;
        total.undecided += sweep.undecided;
        total.passes += sweep.passes;
        total.waiting += sweep.waiting;
    }
    total
}

/// Sums the free space. Failed disks count only if no other disk is left, and each file system counts once. `disks` has
/// one entry for each of `nodes`.
fn free_bytes(nodes: &[Arc<LocalNode>], disks: &[LocalDisk]) -> u64 {
    let all_failed = disks.iter().all(|disk| disk.failure.is_some());
    let mut counted = BTreeSet::new();
    let counts = |(node, disk): &(&Arc<LocalNode>, &LocalDisk)| {
        (all_failed || disk.failure.is_none())
            && node.cluster.device().is_none_or(|device| counted.insert(device.file_system))
    };
    nodes.iter().zip(disks).filter(counts).map(|(_, disk)| disk.drive.free_bytes).sum()
}

fn local_disk(node: &LocalNode) -> LocalDisk {
    let health = node.cluster.engine().disk().health().status();
    let chunks = node.cluster.engine().chunk_store().status();
    let groups = node.cluster.status().groups;
    let failure = node.failure();
    // A failed disk does not learn of the new leaders.
    let led = groups.iter().filter(|group| failure.is_none() && group.leader == Some(node.number())).count();
    LocalDisk {
        node: node.number().0,
        data_dir: node.data_dir.display().to_string(),
        kind: node.kind.name().to_owned(),
        drive: DiskState {
            free_bytes: health.free_bytes,
            takes_objects: health.accepts_objects && failure.is_none(),
            takes_deletes: health.accepts_changes && failure.is_none(),
        },
        failure,
        groups: groups.len() as u64,
        groups_led: led as u64,
        chunks: Chunks {
            extents: chunks.extents,
            chunks: chunks.chunks,
            live_bytes: chunks.live_bytes,
            dead_bytes: chunks.dead_bytes,
            damaged_chunks: chunks.damaged.len() as u64,
        },
    }
}

fn group_problem(group: &GroupStatus) -> Option<String> {
    let failure = group.failure.as_ref()?;
    Some(format!("group {} takes no writes: {failure}", group.group.0))
}

fn group(status: GroupStatus) -> Group {
    Group {
        id: status.group.0,
        leader: status.leader.map(|leader| leader.0),
        term: status.term,
        applied_index: status.applied_index,
        last_log_index: status.last_log_index,
        failure: status.failure,
    }
}
