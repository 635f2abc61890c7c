//! Keeps the cluster's record of this node up to date. Startup waits for one attempt only, because a node must be able
//! to start while the others are still down.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use onggi_cluster::membership::{Membership, NodeIdentity};
use onggi_cluster::metadata::membership::{AuthorityRecord, NewNode};
use onggi_cluster::peer::Mesh;
use onggi_cluster::peer::authority::PeerCredentials;
use onggi_cluster::{Error, ErrorKind};
use onggi_storage_engine::env::Environment;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::startup::identity::{EstablishedIdentity, NewIdentity, PeerFiles, is_renewal_due};

/// How long a start waits for the first attempt.
const FIRST_ATTEMPT_MAX: Duration = Duration::from_secs(5);

const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Interval between checks, because somebody may have changed the record.
const CHECK_INTERVAL: Duration = Duration::from_secs(60 * 60);

#[derive(Clone)]
pub struct Registration {
    membership: Membership,
    identity: NodeIdentity,
    founding: Option<AuthorityRecord>,
    node: NewNode,
    renewal: Renewal,
}

impl Registration {
    pub fn new(membership: Membership, established: EstablishedIdentity, node: NewNode, renewal: Renewal) -> Self {
        let EstablishedIdentity { identity, founding_authority, .. } = established;
        Self { membership, node, identity, founding: founding_authority, renewal }
    }

    /// Makes the first attempt to register the node. Fails only if the cluster refuses this node, which must then not
    /// start.
    pub async fn first_attempt(&self) -> Result<()> {
        match timeout(FIRST_ATTEMPT_MAX, self.register()).await {
            Ok(Err(error)) if error.kind() == ErrorKind::Conflict => bail!("the cluster refuses this disk: {error}"),
            Ok(Err(error)) => tracing::warn!(%error, "the disk is not registered yet"),
            Err(_) => tracing::warn!("the disk is not registered yet: the system group does not answer"),
            Ok(Ok(())) => {}
        }
        Ok(())
    }

    pub async fn run(self, stop: CancellationToken) {
        let mut pause = RETRY_PAUSE;
        while stop.run_until_cancelled(sleep(pause)).await.is_some() {
            pause = match stop.run_until_cancelled(self.register()).await {
                None => return,
                Some(Ok(())) => {
                    self.renewal.renew_if_due().await;
                    CHECK_INTERVAL
                }
                Some(Err(error)) => {
                    log(&error);
                    RETRY_PAUSE
                }
            };
        }
    }

    async fn register(&self) -> Result<(), Error> {
        if let Some(authority) = &self.founding {
            self.membership.bootstrap(self.node.clone(), authority).await?;
        }
        let NewNode { disk, addresses, release, .. } = &self.node;
        self.membership.report(self.identity.node, *disk, addresses.clone(), release).await
    }
}

fn log(error: &Error) {
    match error.kind() {
        ErrorKind::Conflict => tracing::error!(%error, "the cluster refuses this disk"),
        _ => tracing::warn!(%error, "the disk is not registered yet"),
    }
}

// Renews the certificate of this node long before it expires. Other nodes are not involved, because every member can
// open the authority.

#[derive(Clone)]
pub struct Renewal {
    files: PeerFiles,
    membership: Membership,
    mesh: Mesh,
}

impl Renewal {
    pub fn new(data_dir: &Path, membership: Membership, mesh: Mesh) -> Self {
        Self { files: PeerFiles::new(data_dir), membership, mesh }
    }

    pub async fn renew_if_due(&self) {
        match self.renew().await {
            Ok(false) => {}
            Ok(true) => tracing::info!("the disk's certificate was renewed"),
            Err(error) => tracing::error!(error = format!("{error:#}"), "the disk's certificate could not be renewed"),
        }
    }

    async fn renew(&self) -> Result<bool> {
        let now_ms = Environment::real().clock.unix_ms();
        let Some(stored) = self.files.load()?.filter(|stored| is_renewal_due(stored.issued_ms, now_ms)) else {
            return Ok(false);
        };
        let identity = stored.identity;
        let PeerCredentials { key, authority, .. } = identity.credentials;
        let certificate = self.membership.renew(identity.node, &key).await?;
        let credentials = PeerCredentials { certificate, key, authority };
        let identity = NodeIdentity { credentials: credentials.clone(), ..identity };
        self.files.save(&NewIdentity { identity: &identity, issued_ms: now_ms })?;
        self.mesh.renew(&credentials)?;
        Ok(true)
    }
}
