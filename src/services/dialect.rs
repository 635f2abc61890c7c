//! The store's dialect, as this process knows it (docs/internals/minio-dialect.md).
//!
//! Invariant: the dialect is read before the first request is served, and a later change arrives within seconds.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use onggi_cluster::metadata::account;
use onggi_cluster::metadata::dialect::{Dialect, stored_dialect};
use onggi_cluster::metadata::system_change::SystemChange;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::Services;
use crate::accounts::earlier_rights::{RightsWarning, WithheldRights};
use crate::cluster::ClusterService;
use crate::error::Result;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// All dialects. Requests read an index into this list, which needs no lock.
const DIALECTS: [Dialect; 5] = [
    Dialect::Onggi,
    Dialect::MINIO,
    Dialect::UPGRADED,
    Dialect::Minio { has_literal_keys: true, has_earlier_rights: false },
    Dialect::Minio { has_literal_keys: false, has_earlier_rights: true },
];

/// The origins that replace `s3.cors_origins`, if `mc admin config` has changed them since the start.
pub type CorsOrigins = Arc<Mutex<Option<Vec<String>>>>;

/// What the nodes of a process share about the dialect, so that a disk that is added later knows it at once.
#[derive(Default)]
pub struct DialectState {
    index: AtomicU8,
    /// Whether the store gets MinIO's dialect as soon as the cluster reaches the format level of the record.
    awaits_upgrade: AtomicBool,
    minio_start: OnceLock<MinioStart>,
    pub rights_warning: RightsWarning,
    pub cors_origins: CorsOrigins,
}

/// What the services need of a start with MinIO's command line.
pub struct MinioStart {
    pub root_access_key: String,
    /// Whether MinIO's LDAP variables are switched on.
    pub has_ldap: bool,
    /// `None` if MinIO's files cannot be read, or the store has MinIO's rights.
    pub withheld: Option<WithheldRights>,
    /// Gives MinIO's meaning to a policy that was stored below format level 4. `None` leaves the policy as it is.
    pub rewrite_policy: fn(&str) -> Option<String>,
    /// Like `rewrite_policy`, for the document and the name of a bucket.
    pub rewrite_bucket_policy: fn(&str, &str) -> Option<String>,
}

impl DialectState {
    /// Returns whether the store gets MinIO's dialect once all machines have this release.
    pub fn awaits_upgrade(&self) -> bool {
        !self.current().is_minio() && self.awaits_upgrade.load(Ordering::Relaxed)
    }

    pub fn minio_start(&self) -> Option<&MinioStart> {
        self.minio_start.get()
    }

    pub fn set_minio_start(&self, start: MinioStart) {
        self.minio_start.get_or_init(|| start);
        self.rights_warning.invalidate();
    }

    /// Returns whether a directory replaces the built-in users and groups, as it does in MinIO.
    pub fn has_only_directory_users(&self) -> bool {
        self.current().has_minio_rights() && self.minio_start().is_some_and(|start| start.has_ldap)
    }

    /// Returns the warning of a store that still has the earlier rights.
    pub fn warning(&self) -> Option<String> {
        if self.current().has_earlier_rights() { self.rights_warning.text() } else { None }
    }

    pub fn current(&self) -> Dialect {
        DIALECTS[usize::from(self.index.load(Ordering::Relaxed))]
    }

    fn set(&self, dialect: Dialect) {
        let index = (0..).zip(DIALECTS).find(|(_, known)| *known == dialect).map_or(0, |(index, _)| index);
        self.index.store(index, Ordering::Relaxed);
    }
}

impl Services {
    pub fn dialect(&self) -> Dialect {
        self.cluster.metadata.dialect()
    }

    pub fn dialect_state(&self) -> &DialectState {
        &self.cluster.metadata.dialect_state
    }
}

impl ClusterService {
    /// Reads the dialect from the system group, and makes it known in this process.
    pub async fn load_dialect(&self) -> Result<Dialect> {
        let dialect = self.metadata.read_system(stored_dialect).await?;
        self.metadata.dialect_state.set(dialect);
        Ok(dialect)
    }

    pub async fn set_dialect(&self, dialect: Dialect) -> Result<()> {
        let expected = self.load_dialect().await?;
        self.change_dialect(expected, dialect).await
    }

    pub(crate) async fn change_dialect(&self, expected: Dialect, dialect: Dialect) -> Result<()> {
        self.metadata.commit_system(SystemChange::SetDialect { dialect, expected }).await?;
        self.load_dialect().await.map(drop)
    }

    /// Gives MinIO's dialect to a store that MinIO's command line has created. It must run before root is created,
    /// because a store that has root and no dialect is taken for one of an earlier release.
    pub async fn start_as_minio(&self) -> Result<()> {
        let read = self.metadata.read_system(|view| Ok((stored_dialect(view)?, account::query::cluster(view)?)));
        let (dialect, cluster) = read.await?;
        self.metadata.dialect_state.set(dialect);
        if dialect.is_minio() {
            return Ok(());
        }
        if cluster.is_none() {
            self.metadata.require_level(SystemChange::DIALECT_LEVEL).await?;
            return self.change_dialect(Dialect::Onggi, Dialect::MINIO).await;
        }
        self.metadata.dialect_state.awaits_upgrade.store(true, Ordering::Relaxed);
        // While a machine has an earlier release, `follow_dialect` waits for it.
        if self.metadata.require_level(SystemChange::DIALECT_LEVEL).await.is_ok() {
            self.change_dialect(Dialect::Onggi, Dialect::UPGRADED).await?;
        }
        Ok(())
    }

    /// Follows the changes that other machines and restores make, and completes an upgrade.
    pub async fn follow_dialect(self, stop: CancellationToken) {
        while stop.run_until_cancelled(tokio::time::sleep(POLL_INTERVAL)).await.is_some() {
            if let Some(Err(error)) = stop.run_until_cancelled(Box::pin(self.refresh_dialect())).await {
                tracing::debug!(%error, "cannot read the dialect; it is tried again");
            }
        }
    }

    /// Computes the warning about the earlier rights again, if the store has them and the warning is due.
    pub async fn refresh_rights_warning(&self) -> Result<()> {
        self.metadata.dialect_state.rights_warning.refresh(&self.metadata).await
    }

    async fn refresh_dialect(&self) -> Result<()> {
        if self.metadata.level() < SystemChange::DIALECT_LEVEL {
            return Ok(());
        }
        // The local copy costs no message, but may be stale, so it only tells when to ask the group.
        if self.metadata.read_system_local_copy(stored_dialect).await? != self.metadata.dialect() {
            self.load_dialect().await?;
        }
        if self.metadata.dialect_state.awaits_upgrade() {
            self.change_dialect(Dialect::Onggi, Dialect::UPGRADED).await?;
        }
        self.refresh_rights_warning().await
    }
}
