//! The last step of startup if the extension has data to import. It runs loopback listeners that serve only this
//! import. The setup and readiness wait until the import has ended. The bodies that the import leaves outside of the
//! store are copied by a job afterwards.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use onggi_admission::memory::MemoryPlan;
use onggi_admission::{Admission, Shares};
use onggi_gateway::access_log::Observers;
use onggi_gateway::extension::{CopyContext, ImportContext};
use onggi_gateway::front::{Api, Front};
use onggi_gateway::listener::Listener;
use onggi_gateway::web::MonitoringPages;
use onggi_tasks::jobs::Jobs;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::disks::any_node::{S3Port, WebPort};
use crate::disks::host::{Host, HostParts};
use crate::startup::{first_start, setup};
use crate::status::system::Phase;

/// After this time, the import begins without a disk that cannot be added.
const DISKS_WAIT_MAX: Duration = Duration::from_secs(120);
const DISKS_POLL: Duration = Duration::from_millis(100);

pub async fn run(host: Host, shares: Arc<Shares>) -> Result<()> {
    let HostParts { config, system, metrics, roster, .. } = host.parts();
    let Some(extension) = system.extension() else { return Ok(()) };
    if !system.is_importing() {
        return Ok(());
    }
    // The import waits for the new disks, because otherwise the first disk would get all the data.
    let started = Instant::now();
    while host.is_adding_disks() && started.elapsed() < DISKS_WAIT_MAX {
        sleep(DISKS_POLL).await;
    }

    let listeners = Jobs::default();
    let s3 = S3Port { roster: roster.clone(), system: system.clone(), metrics: metrics.clone(), is_private: true };
    let s3 = listen(s3, host.parts(), &shares, &listeners).await?;
    let pages = MonitoringPages { system: system.clone(), metrics: metrics.clone() };
    let admin = WebPort { roster: roster.clone(), system: system.clone(), pages, is_private: true };
    let admin = listen(admin, host.parts(), &shares, &listeners).await?;
    let services = || roster.serving().map(|node| node.services.clone());
    let context = ImportContext { s3, admin, region: &config.s3.region, system: &**system, services: &services };
    tokio::select! {
        imported = extension.import(context) => imported?,
        failure = listeners.vital_failure() => bail!(failure),
    }
    listeners.stop().await;

    let node = roster.serving().context("no disk is in use")?;
    first_start::prepare(&node.services, &config.cluster.name, &host.data_dirs()?, Some(extension)).await?;
    setup::apply(config, &node.admin).await?;
    system.enter(Phase::Serving);
    Ok(())
}

/// The job that copies the extension's external bodies into the store.
pub async fn copy_bodies(host: Host, stop: CancellationToken) {
    let HostParts { config, system, roster, this_host, .. } = host.parts();
    let Some(extension) = system.extension() else { return };
    let safety = || roster.serving().map(|node| node.cluster.safety()).unwrap_or_default();
    let services = || match system.waits_for() {
        Some(_) => None,
        None => roster.serving().map(|node| node.services.clone()),
    };
    let storage = &config.storage;
    let context = CopyContext { storage, host: this_host, system: &**system, safety: &safety, services: &services };
    stop.run_until_cancelled(extension.copy_external_bodies(context)).await;
}

async fn listen<A: Api>(port: A, parts: &HostParts, shares: &Arc<Shares>, jobs: &Jobs) -> Result<SocketAddr> {
    let gateway = &parts.config.gateway;
    let plan = MemoryPlan::from_config(&parts.config);
    let listener = Listener::bind("import", SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), gateway).await;
    let listener = listener.context("listen on loopback")?.with_connections_max(plan.s3_connections).with_memory(&plan);
    let address = listener.address()?;
    let admission = Admission::new(gateway, listener.connections_max(), shares.clone());
    let observers = Arc::new(Observers { metrics: parts.metrics.clone(), recent: parts.system.recent() });
    let front = Front::new(port, gateway, admission, observers, parts.this_host.clone());
    jobs.spawn_vital("import listener", |stop| listener.run(front, stop));
    Ok(address)
}
