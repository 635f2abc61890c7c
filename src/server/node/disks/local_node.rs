//! A disk of this process that runs as a node of the cluster.
//!
//! This module starts and stops the node's components in order, and tracks whether the node is ready and whether its
//! disk has failed. `host` manages the set of all disks of the process.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use futures::TryFutureExt;
use onggi_accounts::Accounts;
use onggi_admin::AdminApi;
use onggi_admission::memory::MemoryPlan;
use onggi_cluster::id::{HostId, NodeId};
use onggi_cluster::membership::NodeIdentity;
use onggi_cluster::metadata::membership::NodeState;
use onggi_cluster::metadata::membership::disk_kind::DiskKind;
use onggi_cluster::metadata::secret_box::SecretBox;
use onggi_cluster::notification::NotificationSender;
use onggi_cluster::peer::{LocalNodes, Mesh, Peers};
use onggi_cluster::{Cluster, DataKey, ErrorKind, MembershipOptions, OpenMember};
use onggi_console::buckets::BucketApi;
use onggi_drive::DriveApi;
use onggi_gateway::cors::Cors;
use onggi_gateway::web::{MonitoringPages, Web};
use onggi_region_api::{KnownRegions, Peering, RegionApi, RegionClient};
use onggi_regions::{DriveSyncJob, LoopbackRegionLink, MirrorSender, RegionComparison, RegionReceiver, RegionSender};
use onggi_s3::S3Api;
use onggi_s3::webhooks::Webhooks;
use onggi_services::Services;
use onggi_services::access::policy::translate;
use onggi_services::drive::actor::NAME_RULES;
use onggi_services::drive::contents::ContentSearch;
use onggi_storage_engine::StorageEngine;
use onggi_storage_engine::disk::Poison;
use onggi_storage_engine::env::Environment;
use onggi_tasks::jobs::Jobs;
use onggi_types::error::DiskFault;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::disks::devices;
use crate::disks::fingerprint::fingerprint;
use crate::disks::host::HostParts;
use crate::disks::master_key::MasterKeyFollower;
use crate::disks::peers::{self, OpenPeers};
use crate::disks::registration::{Registration, Renewal};
use crate::disks::remotes;
use crate::disks::roster::Roster;
use crate::disks::roster::idle::with_disk_fault;
use crate::recovery::copies;
use crate::startup::identity::{EstablishedIdentity, PeerFiles};
use crate::startup::{member, options};
use crate::status::{host_reports, waiting};

/// How long startup waits before the log says which nodes this node waits for. The message is repeated every
/// `LOG_WAIT_INTERVAL`. If the other nodes are up, startup takes seconds.
const LOG_WAIT_AFTER: Duration = Duration::from_secs(5);
const LOG_WAIT_INTERVAL: Duration = Duration::from_secs(60);

pub struct LocalNode {
    pub identity: NodeIdentity,
    pub data_dir: PathBuf,
    pub kind: DiskKind,
    pub cluster: Cluster,
    pub peers: Peers,
    pub services: Services,
    pub s3: S3Api,
    pub web: Web,
    pub admin: AdminApi,
    pub region_sender: RegionSender,
    pub notification_sender: NotificationSender,
    search: Option<ContentSearch>,
    /// The node's job sets, in the order in which they stop: registration and services first, peer connections last.
    jobs: Mutex<Vec<Jobs>>,
    /// Whether the node knows the placement of all groups, and has opened those that belong here.
    is_ready: AtomicBool,
    /// Why the node was marked failed, while other nodes of the process continue.
    failure: OnceLock<String>,
    /// Whether the node has a new database that is not yet known to hold everything that the previous database held.
    is_catching_up: AtomicBool,
    /// Why a damaged database cannot be replaced and stays in use.
    replacement_obstacle: Mutex<Option<String>>,
    /// Cancelled when the node stops.
    stopped: CancellationToken,
}

/// An open disk. Other nodes do not know of it yet.
pub struct OpenDisk {
    pub data_dir: PathBuf,
    pub engine: StorageEngine,
}

impl OpenDisk {
    pub async fn open(parts: &HostParts, data_dir: &Path) -> Result<Self> {
        copies::check_not_marked(data_dir)?;
        let options = parts.engine_options(data_dir);
        let engine = StorageEngine::open(options, Environment::real())
            .await
            .with_context(|| format!("open the data directory {}", data_dir.display()))?;
        Ok(Self { data_dir: data_dir.to_path_buf(), engine })
    }

    /// Returns whether this is the disk of the node whose identity is in the directory. An empty disk in its place is
    /// refused later.
    pub fn belongs_to_member(&self) -> bool {
        let stored = PeerFiles::new(&self.data_dir).load();
        stored
            .is_ok_and(|stored| stored.is_some_and(|stored| stored.identity.disk == self.engine.disk().identity().disk))
    }
}

/// Converts an error of the cluster's start to a message for the operator. A node may learn that it was removed from a
/// connection or from its announcement, and the message is the same in both cases.
fn start_error(error: onggi_cluster::Error, poison: &Poison) -> anyhow::Error {
    match error.kind() {
        ErrorKind::Conflict => anyhow!(member::removal_message(&error.to_string())),
        _ => with_disk_fault(anyhow!(error).context("start the cluster"), poison),
    }
}

/// A node that answers its peers and reports its status, but accepts client requests only after `become_ready`.
pub struct StartingNode {
    pub node: Arc<LocalNode>,
    member: OpenMember,
    mesh: Mesh,
    registration: Registration,
    mirror: MirrorSender,
    drive_sync: DriveSyncJob,
    access_log_options: AccessLogOptions,
    webhooks: Arc<Webhooks>,
    key_follower: MasterKeyFollower,
}

/// How the access logs of buckets are delivered.
#[derive(Clone)]
struct AccessLogOptions {
    region: String,
    delay: Duration,
    roster: Roster,
}

impl StartingNode {
    /// Waits until the node knows the placement and has opened its groups, however long the other nodes take, and then
    /// starts its background jobs. If the other nodes refuse this node, stops it and fails.
    pub async fn become_ready(self, nodes: &LocalNodes) -> Result<()> {
        let Self { node, member, mesh, registration, mirror, drive_sync, access_log_options, webhooks, key_follower } =
            self;
        let poison = node.cluster.engine().disk().poison().clone();
        let stopped = || anyhow!("the disk was stopped. {}", node.damage().unwrap_or_default());
        let started = tokio::select! {
            started = member.finish_start() => started.map(drop).map_err(|error| start_error(error, &poison)),
            reason = mesh.wait_until_removed() => Err(anyhow!(member::removal_message(&reason))),
            () = node.stopped.cancelled() => Err(with_disk_fault(stopped(), &poison)),
            copy = copies::wait_until_detected(&node.cluster, &node.data_dir) => Err(copy),
            never = log_waiting(&node) => match never {},
        };
        let admitted = match started {
            Ok(()) => key_follower.begin().and_then(|()| registration.first_attempt()).await,
            Err(error) => Err(error),
        };
        if let Err(error) = admitted {
            // A node that was already stopped is not stopped again, because its disk may have been reopened by now.
            if !node.stopped.is_cancelled() {
                node.stop(nodes).await;
            }
            return Err(error);
        }
        // The list is empty if the node was stopped in the meantime.
        if let Some(jobs) = node.jobs.lock().first() {
            let services = &node.services;
            jobs.spawn("master key", key_follower, MasterKeyFollower::run);
            jobs.spawn("registration", registration, Registration::run);
            jobs.spawn("region sender", node.region_sender.clone(), RegionSender::run);
            jobs.spawn("notification sender", node.notification_sender.clone(), NotificationSender::run);
            let mail = (services.mail.clone(), node.cluster.metadata());
            jobs.spawn_finite("mail sender", mail, |(mail, metadata), stop| mail.run(metadata, stop));
            jobs.spawn_finite("full spaces", services.shares.clone(), |shares, stop| shares.announce_full_spaces(stop));
            let events = (services.read_events.clone(), webhooks);
            jobs.spawn("read events", events, |(events, webhooks), stop| events.run(webhooks, stop));
            let number = node.number();
            jobs.spawn(
                "access logs",
                (services.access_logs.clone(), access_log_options),
                move |(logs, options), stop| {
                    let AccessLogOptions { region, delay, roster } = options;
                    // A node that has handed the requests to another one gets no further records, and may soon be removed.
                    let is_serving = move || roster.serving().is_some_and(|serving| serving.number() == number);
                    logs.run(region, move || if is_serving() { delay } else { Duration::ZERO }, stop)
                },
            );
            jobs.spawn_finite("oidc check", services.single_sign_on.clone(), |oidc, stop| oidc.run(stop));
            if let Some(ldap) = services.ldap.clone() {
                jobs.spawn("ldap check", ldap, |ldap, stop| ldap.run(stop));
            }
            if let Some(search) = node.search.clone() {
                let search = (search, services.clone(), node.data_dir.clone());
                jobs.spawn("search indexer", search, |(search, services, disk), stop| search.run(services, disk, stop));
            }
            jobs.spawn("account mirror", mirror, MirrorSender::run);
            jobs.spawn("dialect", services.cluster.clone(), |cluster, stop| cluster.follow_dialect(stop));
            jobs.spawn("source fetches", services.sources.clone(), |sources, stop| sources.run_fetches(stop));
            jobs.spawn("source jobs", services.sources.clone(), |sources, stop| sources.run_jobs(stop));
            jobs.spawn_resumable("tier watch", services.tiers.clone(), |tiers| tiers.watch());
            jobs.spawn("folder transfers", services.transfers.clone(), |transfers, stop| transfers.run(stop));
            jobs.spawn("team departures", services.teams.clone(), |teams, stop| teams.finish_departures(stop));
            jobs.spawn("drive replication", drive_sync, DriveSyncJob::run);
        }
        node.is_ready.store(true, Ordering::Release);
        Ok(())
    }
}

/// Logs what the node waits for, until the future is dropped.
async fn log_waiting(node: &LocalNode) -> ! {
    tokio::time::sleep(LOG_WAIT_AFTER).await;
    loop {
        let what = waiting::describe_missing_quorum(&node.cluster)
            .unwrap_or_else(|| waiting::describe_progress(&node.cluster));
        tracing::warn!(node = node.number().0, what, "the disk waits for its place in the cluster");
        tokio::time::sleep(LOG_WAIT_INTERVAL).await;
    }
}

impl LocalNode {
    /// Opens the node on a disk, without waiting for other nodes.
    pub async fn open(parts: &HostParts, disk: OpenDisk) -> Result<StartingNode> {
        let OpenDisk { data_dir, engine } = disk;
        let master_key = parts.master_key()?;
        let mut service_options = options::services(&parts.config, parts.system.live_events())?;
        service_options.dialect = parts.system.dialect();
        service_options.source_calls = parts.system.source_calls();
        service_options.settings_cache = parts.system.settings_cache();
        service_options.machines = Some(Arc::downgrade(&parts.system) as _);
        let established = member::establish(&data_dir, &engine, master_key)?;
        let EstablishedIdentity { identity, .. } = &established;
        let identity = identity.clone();
        parts.nodes.announce(identity.node);
        let description = member::describe(&parts.config, parts.bound, identity.disk);
        let membership = MembershipOptions {
            cluster: identity.cluster,
            master_key: master_key.clone(),
            founder: identity.node == NodeId::FOUNDER,
            announcement: Some(member::announcement(&description)),
        };
        let plan = MemoryPlan::from_config(&parts.config);
        let reports = host_reports::handler(Arc::downgrade(&parts.system));
        let addresses =
            peers::address_book(&established, &description.addresses.peer, &parts.config.cluster.new_addresses);
        let OpenPeers { network, mesh, jobs: peers } =
            peers::open(&data_dir, &identity, addresses, parts, reports, &plan)?;
        let peer_client = network.peers.clone();
        if !established.has_cluster_key {
            master_key.mark_suspect();
        }
        let data_key = DataKey::derive(master_key);
        let mut options = options::cluster(&parts.config, &identity, parts.this_host.clone(), data_key);
        options.background_bodies_max = plan.for_peers(options.background_bodies_max);
        options.device = parts.config.storage.detect_devices.then(|| devices::device_of(&data_dir)).flatten();
        let kind = devices::kind_of(&parts.config, &data_dir);
        options.disk_kind = kind;
        options.tiers.delete_delay = parts.config.storage.tier_delete_delay;
        options.tiers.fingerprint = Some(fingerprint(&data_dir));
        if let Some(source) = parts.system.extension().and_then(|extension| extension.external_source()) {
            options.external_source.set(source);
        }
        remotes::connect(parts, master_key);
        parts.this_host.note_kind(identity.disk, kind);
        let poison = engine.disk().poison().clone();
        let member = match Cluster::open_member(options, engine, network, membership).await {
            Ok(member) => member,
            Err(error) => {
                parts.nodes.close(identity.node);
                peers.stop().await;
                return Err(start_error(error, &poison));
            }
        };
        let cluster = member.cluster().clone();
        let membership = cluster.membership().context("the disk is not a member of a cluster")?.clone();
        let services =
            Services::new(cluster.metadata(), cluster.data(), master_key, membership.clone(), service_options);
        let keys = services.encryption.key_ring();
        let s3 = S3Api::new(services.clone(), options::s3(&parts.config));
        let known_regions = KnownRegions::new(services.regions.clone());
        let endpoints = options::endpoints(&parts.config);
        let peering = Peering::new(known_regions.clone(), endpoints.clone());
        let region_client = RegionClient::new(known_regions.clone(), endpoints);
        let secrets = Arc::new(SecretBox::new(master_key));
        let receiver = RegionReceiver::new(
            cluster.metadata(),
            cluster.data(),
            keys.clone(),
            secrets.clone(),
            NAME_RULES,
            translate,
        );
        let receiver = Arc::new(receiver);
        let regions = RegionApi::new(known_regions, peering.clone(), receiver.clone(), &|bound| plan.for_peers(bound))?;
        let comparison = RegionComparison::new(cluster.metadata(), Arc::new(region_client.clone()));
        let region = options::s3(&parts.config).region;
        let access_log_options = AccessLogOptions {
            region: region.clone(),
            delay: parts.config.s3.access_log_delay,
            roster: parts.roster.clone(),
        };
        let webhooks = Webhooks::new(
            options::target_endpoints(&parts.config),
            parts.config.notifications.ca.as_deref(),
            services.notifications.clone(),
            region,
        )?;
        let callers = region_client.clone();
        let system = parts.system.clone();
        let ownership = options::s3(&parts.config).ownership;
        let admin = AdminApi::new(services.clone(), system, peering, callers, comparison, webhooks.clone(), ownership);
        let sftp = parts.sftp.as_ref().map(|sftp| sftp.describe(&services.master_keys));
        let accounts = Accounts::new(&services, &parts.config.web.redirect_uris).with_sftp(sftp);
        let presigner = options::presigner(&parts.config, parts.bound);
        let drive_api = DriveApi::new(services.clone(), presigner, master_key).with_options(parts.drive.clone());
        let cors = Cors::new(&parts.config.web.origins);
        let pages = MonitoringPages { system: parts.system.clone(), metrics: parts.metrics.clone() };
        let web =
            Web::new(admin.clone(), accounts, BucketApi { s3: s3.clone(), drive: drive_api }, regions, pages, cors);

        let renewal = Renewal::new(&data_dir, membership.clone(), mesh.clone());
        let registration = Registration::new(membership, established, description, renewal);
        let link = Arc::new(region_client);
        let loopback_link = Arc::new(LoopbackRegionLink { others: link.clone(), home: receiver });
        let region_sender = RegionSender::new(cluster.metadata(), cluster.data(), keys, loopback_link)
            .with_write_expiry(parts.config.remotes.write_expiry);
        let webhooks = Arc::new(webhooks);
        let notification_sender = NotificationSender::new(cluster.metadata(), webhooks.clone());
        let mirror = MirrorSender::new(cluster.metadata(), secrets, link.clone());
        let drive_sync = DriveSyncJob::new(cluster.metadata(), cluster.data(), link, NAME_RULES);
        let is_catching_up = cluster.was_database_replaced();
        let node = Arc::new(Self {
            identity,
            data_dir,
            kind,
            cluster,
            peers: peer_client,
            services,
            s3,
            web,
            admin,
            region_sender,
            notification_sender,
            search: parts.drive.contents.clone(),
            jobs: Mutex::new(vec![Jobs::default(), peers]),
            is_ready: AtomicBool::new(false),
            failure: OnceLock::new(),
            is_catching_up: AtomicBool::new(is_catching_up),
            replacement_obstacle: Mutex::default(),
            stopped: CancellationToken::new(),
        });
        let key_follower =
            MasterKeyFollower { node: node.clone(), keys: master_key.clone(), system: parts.system.clone() };
        Ok(StartingNode {
            node,
            member,
            mesh,
            registration,
            mirror,
            drive_sync,
            access_log_options,
            webhooks,
            key_follower,
        })
    }

    pub fn is_ready(&self) -> bool {
        self.is_ready.load(Ordering::Acquire)
    }

    /// Returns whether every replica on the disk is open. Check this before inspecting the replicas.
    pub fn has_all_groups(&self) -> bool {
        self.is_ready() && !self.cluster.has_late_groups()
    }

    pub fn number(&self) -> NodeId {
        self.identity.node
    }

    /// Returns the host that the cluster has on record, if this node already knows it.
    pub fn host(&self) -> Option<HostId> {
        self.cluster.placement().nodes.get(&self.number()).map(|record| record.host)
    }

    /// Returns whether the operator is draining the node.
    pub fn is_draining(&self) -> bool {
        let placement = self.cluster.placement();
        placement.nodes.get(&self.number()).is_some_and(|record| record.state == NodeState::Draining)
    }

    /// Returns whether the node is being drained, or has been removed.
    pub fn is_leaving(&self) -> bool {
        self.cluster.placement().nodes.get(&self.number()).is_some_and(|record| record.state != NodeState::Active)
    }

    /// Returns `false` once the node was marked failed.
    pub fn is_in_use(&self) -> bool {
        self.failure.get().is_none()
    }

    /// Returns why the disk accepts no writes, or `None` if it works.
    pub fn failure(&self) -> Option<String> {
        self.failure.get().cloned().or_else(|| self.cluster.engine().disk().health().status().failure)
    }

    /// Returns whether the disk has failed only because it hung, so that `healer` may reopen it.
    pub fn has_only_hung(&self) -> bool {
        self.cluster.engine().disk().poison().has_only_hung()
    }

    /// Returns whether `healer` is about to bring the disk back: it has failed only for lack of resources or space, or
    /// is about to get a new database.
    pub fn is_recovering(&self) -> bool {
        let disk = self.cluster.engine().disk();
        let can_return = match disk.poison().fault() {
            Some(DiskFault::Shortage) => true,
            // Without a journal, the other disks would have to wait until somebody frees space.
            Some(DiskFault::NoSpace) => disk.health().has_journal(),
            _ => self.replacement_obstacle.lock().is_none(),
        };
        can_return && disk.poison().is_recoverable()
    }

    pub fn has_complete_database(&self) -> bool {
        !self.is_catching_up() && self.cluster.engine().disk().poison().damage().is_none()
    }

    pub fn is_catching_up(&self) -> bool {
        self.is_catching_up.load(Ordering::Acquire)
    }

    pub fn set_catching_up(&self, is_catching_up: bool) {
        self.is_catching_up.store(is_catching_up, Ordering::Release);
    }

    pub fn set_replacement_obstacle(&self, reason: String) {
        *self.replacement_obstacle.lock() = Some(reason);
    }

    /// Returns a sentence for the operator if the database is damaged.
    pub fn damage(&self) -> Option<String> {
        let damage = self.cluster.engine().disk().poison().damage()?;
        let obstacle = self
            .replacement_obstacle
            .lock()
            .as_ref()
            .map(|obstacle| format!("; it cannot be replaced now: {obstacle}"));
        Some(format!(
            "{} (disk {}): {damage}{}",
            self.data_dir.display(),
            self.number().0,
            obstacle.unwrap_or_default()
        ))
    }

    pub async fn wait_for_stop(&self) {
        self.stopped.cancelled().await;
    }

    /// Waits until the disk has failed.
    pub async fn wait_for_failure(&self) {
        self.cluster.engine().disk().poison().wait().await;
    }

    pub fn is_slow(&self) -> bool {
        self.cluster.is_slow(self.number())
    }

    pub fn takes_objects(&self) -> bool {
        self.cluster.engine().disk().health().status().accepts_objects
    }

    /// Stops using the node: other nodes of the process handle its requests, and nodes of other processes see it as
    /// down.
    pub fn mark_failed(&self, nodes: &LocalNodes, reason: String) {
        nodes.close(self.number());
        self.cluster.this_host().note_failed(self.number());
        if self.failure.set(reason).is_ok() {
            for jobs in self.jobs.lock().iter() {
                jobs.stop_token().cancel();
            }
        }
    }

    /// Stops the node's jobs, its cluster and its connections. A second call does nothing.
    pub async fn stop(&self, nodes: &LocalNodes) {
        self.stopped.cancel();
        let mut jobs = std::mem::take(&mut *self.jobs.lock()).into_iter();
        if let Some(service_jobs) = jobs.next() {
            service_jobs.stop().await;
        }
        self.cluster.stop().await;
        for peer_jobs in jobs {
            peer_jobs.stop().await;
        }
        nodes.close(self.number());
    }
}
