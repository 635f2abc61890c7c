//! Calls remotes over the S3 protocol (docs/internals/remotes.md). This module makes the client of a remote, and keeps
//! what the clients of one process share: the limits on bandwidth, and the counters.

mod body;
mod calls;
mod client;
mod documents;
mod failure;
mod headers;
#[cfg(test)]
mod remote_test;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use onggi_cluster::metadata::remote::seal_name;
use onggi_cluster::metadata::secret_box::SecretBox;
use onggi_cluster::remote::{RemoteConnector, RemoteError, RemoteErrorKind, RemoteRecord, RemoteResult, RemoteStore};
use onggi_formats::key_pair::{KeyPair, Secret};
use onggi_outbound::client::{AddressGuard, ClientBuilder, Dialer};
use onggi_outbound::throttle::Throttles;
use parking_lot::Mutex;

use crate::body::Bandwidth;
use crate::client::Client;

/// The time limit from the name lookup to the end of the TLS handshake.
const SETUP_TIME_MAX: Duration = Duration::from_secs(10);
/// How long an idle connection is kept. It is shorter than stores keep one, so that no request runs into a connection
/// that is being closed.
const IDLE_MAX: Duration = Duration::from_secs(4);

/// Returns the number of machines of the cluster, which share the limit of each remote.
pub type CountMachines = Arc<dyn Fn() -> usize + Send + Sync>;

/// What this process has exchanged with one remote.
#[derive(Debug, Default)]
pub struct Counters {
    pub requests: AtomicU64,
    /// Requests that failed, except for an answer about the object, such as "not found".
    pub failures: AtomicU64,
    pub throttled: AtomicU64,
    pub sent_bytes: AtomicU64,
    pub received_bytes: AtomicU64,
}

/// The traffic of this process to all remotes. Cheap to clone.
#[derive(Clone, Default)]
pub struct Traffic {
    counters: Arc<Mutex<BTreeMap<String, Arc<Counters>>>>,
    uploads: Throttles,
    downloads: Throttles,
}

impl Traffic {
    /// Returns the counters by the name of their remote.
    pub fn counters(&self) -> BTreeMap<String, Arc<Counters>> {
        self.counters.lock().clone()
    }
}

pub struct S3Connector {
    pub secrets: SecretBox,
    /// Decides which addresses a remote may have.
    pub guard: Arc<dyn AddressGuard>,
    pub traffic: Traffic,
    pub count_machines: CountMachines,
}

impl RemoteConnector for S3Connector {
    fn connect(&self, remote: &RemoteRecord) -> RemoteResult<Arc<dyn RemoteStore>> {
        let RemoteRecord { name, settings, .. } = remote;
        let misconfigured = |message: String| RemoteError::new(RemoteErrorKind::Misconfigured, message);
        let secret = self.secrets.open(&seal_name(name), &settings.sealed_secret).ok();
        let secret = secret.and_then(|secret| String::from_utf8(secret).ok()).ok_or_else(|| {
            misconfigured(format!(
                "the secret key of the remote {name} was sealed with another master key: set it again with `onggi admin \
                 remote update {name} --new-key`"
            ))
        })?;
        let keys = KeyPair { access_key: settings.access_key.clone(), secret: Secret::new(secret) };
        let http = ClientBuilder::new(Dialer::Guarded(self.guard.clone()))
            .trust_pem(settings.authority.as_deref())
            .allow_plain_http()
            .setup_timeout(SETUP_TIME_MAX)
            .idle_timeout(IDLE_MAX)
            .build()
            .map_err(|error| misconfigured(format!("{error:#}")))?;
        let bandwidth = |throttles: &Throttles| Bandwidth {
            remote: name.clone(),
            bytes_per_second: settings.bytes_per_second,
            throttles: throttles.clone(),
            count_machines: self.count_machines.clone(),
        };
        let counters = self.traffic.counters.lock().entry(name.clone()).or_default().clone();
        let up = bandwidth(&self.traffic.uploads);
        let down = bandwidth(&self.traffic.downloads);
        Ok(Arc::new(Client::new(settings.clone(), keys, http, up, down, counters)))
    }
}
