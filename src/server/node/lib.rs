//! The composition root of the server process. It starts the disks with their engines and clusters, then the services,
//! the APIs and the gateway, and stops them in reverse order. No other module connects components.

// The futures of requests are nested deeper than the default limit.
#![recursion_limit = "256"]

mod disks;
mod recovery;
mod resources;
mod startup;
mod status;

pub use recovery::survivor::request::{SurvivorAnswer, SurvivorRequest};
pub use recovery::survivor::{RestartNeeded, update_fence_after_recovery};
pub use startup::directories::is_former_disk;
pub use startup::first_start::VARIABLE as MASTER_KEY_VARIABLE;
pub use startup::identity::load_identity;
pub use status::warnings::layout_warnings;

use std::io::{IsTerminal, Write};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use futures::future::{LocalBoxFuture, join_all};
use onggi_admission::memory::MemoryPlan;
use onggi_admission::proxies::Proxies;
use onggi_admission::{Admission, Shares};
use onggi_cluster::peer::LocalNodes;
use onggi_cluster::{SpreadBuckets, ThisHost};
use onggi_config::Config;
use onggi_config::tls::authority_path;
use onggi_gateway::access_log::Observers;
use onggi_gateway::extension::Extension;
use onggi_gateway::front::Front;
use onggi_gateway::listener::Listener;
use onggi_gateway::tls::{CertificateSource, Certificates, Handshake, LocalAuthority};
use onggi_gateway::web::MonitoringPages;
use onggi_observability::logging;
use onggi_observability::metrics::Metrics;
use onggi_s3_remote::Traffic;
use onggi_services::Secret;
use onggi_tasks::jobs::Jobs;
use onggi_types::error::DiskFault;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::disks::any_node::{S3Port, WebPort};
use crate::disks::closing;
use crate::disks::devices;
use crate::disks::host::{Host, HostParts};
use crate::disks::local_node::StartingNode;
use crate::disks::peers::PeerPort;
use crate::disks::remotes::RemoteMetrics;
use crate::disks::roster::{Roster, idle};
use crate::recovery::damage_log::DamageLog;
use crate::recovery::database;
use crate::recovery::healer;
use crate::recovery::survivor;
use crate::recovery::takeover;
use crate::resources::descriptors::Budget;
use crate::resources::memory_release;
use crate::resources::shares::{ShareMetrics, follow_rate_limits, log_lowered};
use crate::startup::directories::Directories;
use crate::startup::first_start;
use crate::startup::first_start::RootKey;
use crate::startup::import;
use crate::startup::late_disks;
use crate::startup::late_disks::LateDisk;
use crate::startup::member;
use crate::startup::mounts::Mounts;
use crate::startup::options;
use crate::startup::options::{BoundAddresses, SharedMemory};
use crate::startup::setup;
use crate::startup::sftp::SftpPort;
use crate::startup::welcome::Welcome;
use crate::status::alarm_mail;
use crate::status::clock;
use crate::status::engine_metrics::{EngineMetrics, ProcessMetrics, ReplicationMetrics};
use crate::status::job_failures::JobMetrics;
use crate::status::system::{HostSystem, Phase};
use crate::status::tiers::TierMetrics;

/// A server process: a host and its disks, each of which runs as a node.
pub struct Node {
    host: Host,
    system: Arc<HostSystem>,
    peers: Jobs,
    s3: Jobs,
    s3_socket: OwnedFd,
    web: Jobs,
    shares: Arc<Shares>,
    welcome: Welcome,
    stop_grace: Duration,
}

/// How often a process that is shutting down checks whether another host is up that load balancers can use.
const WIND_DOWN_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum time for a stop to transfer the leadership of its groups. This usually takes milliseconds.
const HAND_OVER_MAX: Duration = Duration::from_secs(2);

/// The listeners that answer from the very beginning of startup.
struct EarlyListeners {
    web: Jobs,
    peers: Jobs,
}

/// The components that startup creates after the `EarlyListeners`.
struct Started {
    host: Host,
    system: Arc<HostSystem>,
    s3: Jobs,
    shares: Arc<Shares>,
    welcome: Welcome,
    stop_grace: Duration,
}

impl Started {
    fn into_node(self, early: EarlyListeners, s3_socket: OwnedFd) -> Node {
        let Self { host, system, s3, shares, welcome, stop_grace } = self;
        let EarlyListeners { web, peers } = early;
        web.spawn("clock warnings", host.roster().clone(), clock::watch);
        web.spawn_finite("alarm mail", host.clone(), alarm_mail::watch);
        web.spawn("disk watch", host.clone(), Host::watch);
        // This job must not be restarted, because a second run would add the first disks again.
        let adding = host.clone();
        web.spawn_vital("disk addition", |stop| async move {
            adding.add_disks(stop.clone()).await;
            stop.cancelled().await;
        });
        web.spawn_finite("disk removal", host.clone(), Host::remove_declared_lost);
        web.spawn("witness", host.clone(), Host::maintain_witness);
        web.spawn_finite("extension", system.clone(), |system, stop| async move {
            if let Some(watch) = system.extension().and_then(|extension| extension.watch(&*system)) {
                stop.run_until_cancelled(watch).await;
            }
        });
        web.spawn_finite("external bodies", host.clone(), import::copy_bodies);
        web.spawn_finite("takeover", host.clone(), Host::finish_takeover);
        web.spawn_finite("missed groups", host.clone(), |host, stop| async move {
            stop.run_until_cancelled(host.restart_for_missed_group()).await;
        });
        Node { host, system, peers, s3, s3_socket, web, shares, welcome, stop_grace }
    }
}

impl Node {
    /// Starts the process, and returns when it accepts requests or only `import` is left to do. Health, metrics and
    /// status are served earlier, whatever startup waits for. `replaced` lists the data directories whose disk is lost.
    #[inline(never)]
    pub fn start(
        config: Config,
        join_token: Option<Secret>,
        replaced: &[PathBuf],
        extension: Option<Arc<dyn Extension>>,
    ) -> LocalBoxFuture<'_, Result<Self>> {
        Box::pin(Self::start_or_heal(config, join_token, replaced, extension))
    }

    async fn start_or_heal(
        config: Config,
        join_token: Option<Secret>,
        replaced: &[PathBuf],
        extension: Option<Arc<dyn Extension>>,
    ) -> Result<Self> {
        let damage = Arc::new(DamageLog::default());
        let attempt = || {
            Box::pin(Self::start_once(config.clone(), join_token.clone(), replaced, damage.clone(), extension.clone()))
        };
        match attempt().await {
            // The disk has filled up during the start. The next attempt opens its database read-only.
            Err(error) if idle::fault_of(&error) == Some(DiskFault::NoSpace) => {
                join_all(config.data_dirs().iter().map(|data_dir| database::wait_until_released(data_dir))).await;
                attempt().await
            }
            // With several disks, the other disks start, and `healer` replaces the damaged database.
            Err(error) if config.data_dirs().len() == 1 => {
                let data_dir = &config.node.data_dir;
                let memory = SharedMemory::new(&config, &MemoryPlan::from_config(&config));
                database::replace_at_start(options::engine(&config, data_dir, &memory), error).await?;
                damage.record_replacement(&data_dir.join("rocks"));
                attempt().await
            }
            started => started,
        }
    }

    async fn start_once(
        config: Config,
        join_token: Option<Secret>,
        replaced: &[PathBuf],
        damage: Arc<DamageLog>,
        extension: Option<Arc<dyn Extension>>,
    ) -> Result<Self> {
        // The setup document is read first, so that an error in it ends startup before any disk is touched.
        setup::read(&config)?;
        let descriptors = Budget::for_process(config.data_dirs().len(), config.gateway.connections_max)?;
        // Bind before any disk is touched: an address that is in use is the most common mistake.
        let s3 = bind("s3", config.s3.listen, config.s3.proxy_protocol, &config).await?;
        let web = bind("web", config.web.listen, config.web.proxy_protocol, &config).await?;
        let s3 = s3.with_connections_max(descriptors.s3_connections);
        let web = web.with_connections_max(descriptors.web_connections);
        let plan = MemoryPlan::from_config(&config);
        let s3 = s3.with_connections_max(plan.s3_connections).with_memory(&plan);
        let web = web.with_connections_max(plan.web_connections).with_memory(&plan);
        let sftp = SftpPort::bind(&config, &plan, descriptors).await?;
        log_lowered(&config, &plan);
        let shares = Shares::new(&plan);
        let s3_socket = s3.share().context("keep the socket of the S3 listener")?;
        let peer_port = PeerPort::bind(config.cluster.peer_listen).await?;
        let bound = BoundAddresses { peer: peer_port.address()?, web: web.address()?, s3: s3.address()? };
        let (mut directories, late) = late_disks::classify(&config.data_dirs(), replaced, &damage).await?;
        directories.leave_out_unmounted(&Mounts::read(), replaced)?;
        directories.put_hard_disks_first(|path| devices::kind_of(&config, path));
        let source = certificate_source(&config, &directories)?;
        let authority = match &source {
            CertificateSource::LocalAuthority { authority, .. } => Some(authority.files.clone()),
            CertificateSource::Files { .. } => None,
        };
        let certificates = Certificates::load(source)?;

        let nodes = LocalNodes::default();
        let roster = Roster::default();
        let this_host = ThisHost::default();
        this_host.note_fast_disks(directories.fast_disks(|path| devices::kind_of(&config, path)));
        let system = Arc::new(HostSystem::new(
            roster.clone(),
            config.node.data_dir.clone(),
            certificates.clone(),
            damage,
            extension,
        ));
        let remote_traffic = Traffic::default();
        let metrics = Arc::new(Metrics::new(vec![
            Box::new(EngineMetrics::new(roster.clone())),
            Box::new(ReplicationMetrics::new(roster.clone())),
            Box::new(ProcessMetrics { system: system.clone(), certificates: certificates.clone() }),
            Box::new(JobMetrics),
            Box::new(TierMetrics(roster.clone())),
            Box::new(RemoteMetrics(remote_traffic.clone())),
            Box::new(ShareMetrics { shares: shares.clone(), memory_limit_bytes: plan.limit_bytes }),
        ]));
        let handshake = Handshake::new(certificates.server_config()?);
        let s3 = if config.s3.tls { s3.with_tls(handshake.clone()) } else { s3 };
        let known_regions = roster.clone();
        let find_regions = Arc::new(move || known_regions.serving().map(|node| node.web.regions().clone()));
        let web = web.with_tls(handshake.with_regions(find_regions)).with_optional_tls(config.web.plain_http);
        let early = EarlyListeners { web: Jobs::default(), peers: peer_port.listen(nodes.clone()) };
        early.web.spawn("certificates", certificates, |certificates, stop| async move {
            if let Err(error) = certificates.watch(stop).await {
                tracing::error!(%error, "cannot wait for SIGHUP");
            }
        });
        let pages = MonitoringPages { system: system.clone(), metrics: metrics.clone() };
        let web_port = WebPort { roster: roster.clone(), system: system.clone(), pages, is_private: false };
        let observers = Arc::new(Observers { metrics: metrics.clone(), recent: system.recent() });
        let admission = Admission::new(&config.gateway, web.connections_max(), shares.clone());
        let front = Front::new(web_port, &config.gateway, admission, observers, this_host.clone());
        early.web.spawn_vital("web listener", |stop| web.run(front, stop));
        let rate_limit_context = (shares.clone(), roster.clone());
        early.web.spawn("rate limits", rate_limit_context, |(shares, roster), stop| {
            follow_rate_limits(shares, roster, stop)
        });
        memory_release::spawn_job(&early.web, &plan);

        let memory = SharedMemory::new(&config, &plan);
        let drive = options::drive(&config, &plan, shares.clone());
        let master_keys = OnceLock::new();
        let heal_lock = Arc::default();
        let parts = HostParts {
            config,
            bound,
            nodes,
            this_host,
            memory,
            descriptors,
            drive,
            sftp: sftp.as_ref().map(|port| port.endpoint.clone()),
            system,
            metrics,
            remote_traffic,
            roster,
            authority,
            master_keys,
            heal_lock,
        };
        let start_sftp = sftp.map(|port| port.prepare(&parts, shares.clone()));
        match Self::start_host(parts, directories, late, join_token, s3, shares).await {
            Ok(started) => {
                if let Some(start_sftp) = start_sftp {
                    start_sftp(&started.s3);
                }
                Ok(started.into_node(early, s3_socket))
            }
            Err(error) => {
                early.web.stop().await;
                early.peers.stop().await;
                Err(error)
            }
        }
    }

    async fn start_host(
        mut parts: HostParts,
        directories: Directories,
        mut late: Vec<LateDisk>,
        join_token: Option<Secret>,
        s3: Listener,
        shares: Arc<Shares>,
    ) -> Result<Started> {
        let mut config = parts.config.clone();
        let bound = parts.bound;
        let system = parts.system.clone();
        let roster = parts.roster.clone();
        let metrics = parts.metrics.clone();
        let this_host = parts.this_host.clone();
        let s3_port = S3Port { roster, system: system.clone(), metrics: metrics.clone(), is_private: false };
        let observers = Arc::new(Observers { metrics, recent: system.recent() });
        let admission = Admission::new(&config.gateway, s3.connections_max(), shares.clone());
        let front = Front::new(s3_port, &config.gateway, admission, observers, this_host);
        let s3_jobs = Jobs::default();
        let mut unstarted_s3 = Some((s3, front));
        let mut listen = |jobs: &Jobs| {
            if let Some((s3, front)) = unstarted_s3.take() {
                jobs.spawn_vital("s3 listener", |stop| s3.run(front, stop));
            }
        };
        let members = directories.members.len();
        let new = directories.new.len();
        let mut gets_second_disk = config.cluster.join.is_empty() && members <= 1 && members + new > 1;
        if let (true, Some(first)) = (directories.members.is_empty(), directories.new.first()) {
            system.enter(Phase::Joining);
            let mut join_token = join_token;
            if let Some(search) = system.extension().and_then(|extension| extension.find_cluster(first)) {
                gets_second_disk = true;
                listen(&s3_jobs);
                if let Some(invitation) = search.await? {
                    config.cluster.join = vec![invitation.member];
                    join_token = Some(invitation.token);
                }
            }
            member::join_if_requested(&config, first, bound, join_token.as_ref()).await?;
        } else if let (Some(first), Some(token)) = (directories.members.first(), &join_token) {
            member::check_invited_by_own_cluster(&config, first, token)?;
        }
        // Buckets may be created before the other disks and hosts are added, and a bucket's owner key never changes, so
        // they are spread from the start. A cluster that already has several disks keeps `Auto`, which does not wait
        // for the format level during an upgrade.
        if gets_second_disk && config.cluster.spread_buckets == SpreadBuckets::Auto {
            parts.config.cluster.spread_buckets = SpreadBuckets::Always;
        }
        system.enter(Phase::Opening);
        let (host, starting) = Host::open(parts, directories, &mut late).await?;
        system.enter(Phase::AwaitingPlacement);
        // The healer starts this early, because the other disks may need a damaged disk for their majority.
        s3_jobs.spawn("healer", host.clone(), healer::run);
        s3_jobs.spawn_vital("late disks", |stop| late_disks::run(host.clone(), late, stop));
        s3_jobs.spawn("survivor", host.clone(), survivor::watcher::run);
        listen(&s3_jobs);
        let serving = tokio::select! {
            serving = Self::begin_serving(&config, &host, starting, &system) => serving,
            () = system.survivor().accepted.cancelled() => Err(anyhow::Error::new(RestartNeeded)),
            // A group that was split off after a takeover waits for the lost disks. If a setup document names a bucket
            // in such a group, `begin_serving` cannot succeed without a restart.
            () = host.restart_for_missed_group() => Err(anyhow::Error::new(RestartNeeded)),
        };
        match serving {
            Ok(root_key) => {
                let welcome = welcome(&config, &host.primary_data_dir()?, bound, root_key);
                Ok(Started { host, system, s3: s3_jobs, shares, welcome, stop_grace: config.gateway.stop_grace })
            }
            Err(error) => {
                s3_jobs.stop().await;
                host.stop().await;
                Err(error)
            }
        }
    }

    async fn begin_serving(
        config: &Config,
        host: &Host,
        starting: Vec<StartingNode>,
        system: &HostSystem,
    ) -> Result<RootKey> {
        host.wait_until_ready(starting).await?;
        let has_import = system.extension().is_some_and(|extension| extension.import_progress().is_some());
        let (first, root_key) = loop {
            let first = host.roster().serving().context("no disk is in use")?;
            let prepare = async {
                let root_key =
                    first_start::prepare(&first.services, &config.cluster.name, &host.data_dirs()?, system.extension())
                        .await?;
                let name = first.services.identity.cluster_name().await.context("read the cluster's name")?;
                system.set_cluster_name(name);
                if !has_import {
                    setup::apply(config, &first.admin).await?;
                }
                Ok(root_key)
            };
            let prepared = tokio::select! {
                prepared = prepare => prepared,
                () = first.wait_for_stop() => Err(anyhow!("the server was stopped. {}", first.damage().unwrap_or_default())),
            };
            match prepared {
                // The first node's database has turned out to be damaged, and another disk now serves the requests.
                Err(_) if host.roster().serving().is_some_and(|next| !Arc::ptr_eq(&next, &first)) => {}
                Err(error) => return Err(idle::with_disk_fault(error, first.cluster.engine().disk().poison())),
                Ok(root_key) => break (first, root_key),
            }
        };
        if host.has_one_disk_left() {
            takeover::wait_for_volumes(&first, || host.has_one_disk_left()).await;
        }
        Mounts::read().remember(&host.data_dirs()?);
        system.survivor().wait_for_volumes(&first).await;
        system.enter(if has_import { Phase::Importing } else { Phase::Serving });
        system.survivor().answer_requests(&first);
        Ok(root_key)
    }

    /// Runs the extension's import, if it has data to import, which completes startup. Drop the future before calling
    /// `stop`.
    #[inline(never)]
    pub fn import(&self) -> LocalBoxFuture<'static, Result<()>> {
        Box::pin(import::run(self.host.clone(), self.shares.clone()))
    }

    /// Writes to standard output that the process is ready.
    pub fn announce(&self, welcome: bool) {
        let mut output = std::io::stdout();
        let greeting =
            if welcome { Some(self.welcome.text()) } else { self.welcome.first_credentials(output.is_terminal()) };
        // The node keeps running if nobody reads its output.
        for text in greeting.into_iter().chain([self.welcome.ready_line()]) {
            let _ = writeln!(output, "{text}").and_then(|()| output.flush());
        }
    }

    /// Returns the addresses of the S3 listener and of the web listener.
    pub fn addresses(&self) -> (SocketAddr, SocketAddr) {
        (self.welcome.s3, self.welcome.web)
    }

    /// Waits until a job has failed that cannot be started again, and returns the error.
    pub async fn failed(&self) -> anyhow::Error {
        let message = tokio::select! {
            message = self.s3.vital_failure() => message,
            message = self.web.vital_failure() => message,
            message = self.peers.vital_failure() => message,
        };
        anyhow!(message)
    }

    /// Returns a token that is cancelled when the process should restart, for example so that the remaining disks can
    /// take over.
    pub fn restart(&self) -> CancellationToken {
        self.system.restart()
    }

    /// Returns the cluster as a disk that serves requests sees it, if there is such a disk.
    pub fn cluster(&self) -> Option<onggi_cluster::Cluster> {
        self.host.roster().serving().map(|node| node.cluster.clone())
    }

    /// Returns the socket of the S3 listener, to be handed to the process that replaces this one.
    pub fn s3_socket(&self) -> std::io::Result<OwnedFd> {
        self.s3_socket.try_clone()
    }

    /// Makes `/readyz` fail and waits until load balancers had time to switch to other processes. Returns early if no
    /// other process is up.
    pub async fn wind_down(&self) {
        self.system.begin_stop();
        let deadline = Instant::now() + self.stop_grace;
        let others_are_up = || self.host.roster().in_use().iter().any(|node| node.cluster.has_other_hosts_up());
        while others_are_up() && Instant::now() < deadline {
            tokio::time::sleep(WIND_DOWN_POLL_INTERVAL.min(deadline.saturating_duration_since(Instant::now()))).await;
        }
    }

    /// Reports the process as not ready, hands over its groups, ends requests in flight, and then stops the nodes and
    /// finally the peer connections.
    pub async fn stop(self) {
        self.system.begin_stop();
        // Transfer leadership while requests are still accepted, so that clients need not wait for an election.
        join_all(self.host.roster().in_use().iter().map(|node| node.cluster.transfer_leadership(HAND_OVER_MAX))).await;
        drop(self.s3_socket);
        self.s3.stop().await;
        self.web.stop().await;
        closing::deliver_access_logs(&self.host).await;
        self.host.stop().await;
        self.peers.stop().await;
        tracing::info!("stopped");
    }
}

/// Fails if a file that the configuration names cannot be used. Changes nothing, and touches no data directory.
pub fn check(config: &Config) -> Result<()> {
    if let (Some(certificate), Some(private_key)) = (config.tls.certificate.clone(), config.tls.private_key.clone()) {
        Certificates::load(CertificateSource::Files { certificate, private_key })?;
    }
    let secrets = [
        ("vault.token_file", &config.vault.token_file),
        ("oidc.client_secret_file", &config.oidc.client_secret_file),
        ("ldap.bind_password_file", &config.ldap.bind_password_file),
        ("mail.password_file", &config.mail.password_file),
        ("audit.token_file", &config.audit.token_file),
        ("traces.token_file", &config.traces.token_file),
    ];
    for (setting, path) in secrets.iter().filter_map(|(setting, path)| Some((setting, path.as_ref()?))) {
        onggi_formats::text::read_file(path).with_context(|| format!("`{setting}`: cannot read {}", path.display()))?;
    }
    onggi_sftp::SshServer::new(&config.sftp)?;
    setup::read(config)?;
    options::services(config, Arc::default()).map(drop)
}

async fn bind(
    name: &'static str,
    address: SocketAddr,
    expects_proxy_header: bool,
    config: &Config,
) -> Result<Listener> {
    let listener = Listener::bind(name, address, &config.gateway).await.with_context(|| {
        format!("cannot listen on {address}: if another process uses it, choose another address with --{name}-listen")
    })?;
    Ok(if expects_proxy_header { listener.with_proxy_protocol(Proxies::new(&config.gateway)) } else { listener })
}

fn welcome(config: &Config, primary_dir: &Path, bound: BoundAddresses, root_key: RootKey) -> Welcome {
    let absolute = |path: PathBuf| std::path::absolute(&path).unwrap_or(path);
    let local_authority = config.tls.certificate.is_none().then(|| authority_path(primary_dir));
    Welcome {
        s3: bound.s3,
        s3_tls: config.s3.tls,
        web: bound.web,
        data_dir: absolute(primary_dir.to_path_buf()),
        program: std::env::current_exe().unwrap_or_else(|_| "onggi".into()),
        authority: local_authority.map(absolute),
        credentials: root_key.credentials,
        first_start: root_key.created,
    }
}

/// Returns the source of the TLS certificate: the operator's files, or else the local certificate authority.
fn certificate_source(config: &Config, directories: &Directories) -> Result<CertificateSource> {
    if let (Some(certificate), Some(private_key)) = (&config.tls.certificate, &config.tls.private_key) {
        return Ok(CertificateSource::Files { certificate: certificate.clone(), private_key: private_key.clone() });
    }
    let mut names = vec!["localhost".to_string(), "127.0.0.1".into(), "::1".into()];
    names.extend(host_name());
    let listening = [config.s3.listen.ip(), config.web.listen.ip()];
    names.extend(listening.iter().filter(|ip| !ip.is_unspecified()).map(ToString::to_string));
    // The advertised host name is included, because the node's recorded web address uses it.
    let advertised = config.cluster.peer_advertise.iter();
    names.extend(advertised.map(|address| address.host().trim_matches(['[', ']']).to_string()));
    names.extend(config.s3.domains.iter().flat_map(|domain| [domain.clone(), format!("*.{domain}")]));
    names.extend(config.tls.names.iter().cloned());
    names.sort();
    names.dedup();
    let data_dirs = if directories.members.is_empty() { &directories.new } else { &directories.members };
    Ok(CertificateSource::LocalAuthority { authority: Box::new(LocalAuthority::open_or_create(data_dirs)?), names })
}

fn host_name() -> Option<String> {
    let name = logging::machine().to_owned();
    let well_formed = |c: char| c.is_ascii_alphanumeric() || "-.".contains(c);
    (!name.is_empty() && name.chars().all(well_formed)).then_some(name)
}
