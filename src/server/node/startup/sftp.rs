//! Binds the SFTP port, and serves it with any node that works.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;

use anyhow::{Context, Result};
use onggi_accounts::SftpServer;
use onggi_admission::memory::MemoryPlan;
use onggi_admission::proxies::Proxies;
use onggi_admission::{Admission, Shares};
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_config::Config;
use onggi_config::gateway::GatewayConfig;
use onggi_gateway::access_log::Observers;
use onggi_gateway::front::Front;
use onggi_gateway::listener::Listener;
use onggi_gateway::sftp::{self, SftpApi};
use onggi_sftp::SshServer;
use onggi_tasks::jobs::Jobs;

use crate::disks::host::HostParts;
use crate::resources::descriptors::Budget;

/// The part of the memory limit that allows one connection.
const BYTES_PER_CONNECTION: u64 = 16 << 20;

/// The bound address and the keys of the SFTP server.
#[derive(Clone)]
pub struct SftpEndpoint {
    address: SocketAddr,
    server: Arc<SshServer>,
}

impl SftpEndpoint {
    pub fn describe(&self, master_keys: &MasterKeys) -> SftpServer {
        SftpServer { port: self.address.port(), host_keys: self.server.fingerprints(master_keys) }
    }
}

pub struct SftpPort {
    listener: Listener,
    pub endpoint: SftpEndpoint,
}

impl SftpPort {
    /// Returns `None` if SFTP is off.
    pub async fn bind(config: &Config, plan: &MemoryPlan, descriptors: Budget) -> Result<Option<Self>> {
        let Some(address) = config.sftp.listen else { return Ok(None) };
        let server = Arc::new(SshServer::new(&config.sftp)?);
        let mut listener = Listener::bind("sftp", address, &config.gateway).await.with_context(|| {
            format!("cannot listen on {address}: if another process uses it, choose another address for `sftp.listen`")
        })?;
        let by_memory =
            NonZeroUsize::new((plan.limit_bytes / BYTES_PER_CONNECTION) as usize).unwrap_or(NonZeroUsize::MIN);
        for limit in [config.sftp.connections_max, by_memory, descriptors.web_connections] {
            listener = listener.with_connections_max(limit);
        }
        if config.sftp.proxy_protocol {
            listener = listener.with_proxy_protocol(Proxies::new(&config.gateway));
        }
        let endpoint = SftpEndpoint { address: listener.address()?, server };
        Ok(Some(Self { listener, endpoint }))
    }

    /// Returns the function that starts the listener. Call it once the nodes serve requests.
    pub fn prepare(self, parts: &HostParts, shares: Arc<Shares>) -> impl FnOnce(&Jobs) + use<> {
        let Self { listener, endpoint } = self;
        let system = parts.system.clone();
        let roster = parts.roster.clone();
        let observers = Arc::new(Observers { metrics: parts.metrics.clone(), recent: system.recent() });
        let find_apis = Arc::new(move || {
            if system.is_starting() || system.clock().is_far_off() {
                return None;
            }
            roster.serving().filter(|node| node.is_ready()).map(|node| node.web.sftp_apis())
        });
        // Admission shares the connections of this listener, which are fewer than those of the others.
        let limits = GatewayConfig { connections_max: listener.connections_max(), ..parts.config.gateway.clone() };
        let admission = Admission::new(&limits, listener.connections_max(), shares);
        let front = Front::new(SftpApi { find_apis }, &limits, admission, observers, parts.this_host.clone());
        let roster = parts.roster.clone();
        move |jobs: &Jobs| {
            let keys = roster.serving().map(|node| endpoint.server.fingerprints(&node.services.master_keys));
            let host_keys = keys.unwrap_or_default().join(" ");
            tracing::info!(address = %endpoint.address, host_keys, "SFTP is listening");
            jobs.spawn_vital("sftp listener", |stop| sftp::run(listener, endpoint.server, front, stop));
        }
    }
}
