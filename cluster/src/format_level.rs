//! Format level: the version of the formats in which this node writes data for other nodes
//! (docs/internals/data-layout.md). This module holds the newest level of this release, and the cluster's level as far
//! as this node knows it. The system group decides the cluster's level (`metadata::apply`). A node that does not know
//! the current level yet writes older formats, which every release can read.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use onggi_storage_engine::metadata_store::MetadataStore;
use onggi_types::format::{Level, Record};
use tokio::sync::watch;

use crate::error::{Error, ErrorKind, Result};
use crate::metadata::key::SystemSpace;
use crate::metadata::membership::LevelsRecord;

/// How long a node may take after its start to learn the cluster's level from the system group.
const LEVEL_WAIT_MAX: Duration = Duration::from_secs(5);

/// The format level as this node knows it. Clones are cheap and share the same state.
#[derive(Clone, Debug)]
pub struct FormatLevel {
    newest: Level,
    cluster: Arc<watch::Sender<Level>>,
}

/// The default is the newest level of this release.
impl Default for FormatLevel {
    fn default() -> Self {
        Self::new(Level::NEWEST)
    }
}

impl FormatLevel {
    /// Creates the state for a node that can write up to `newest`.
    pub fn new(newest: Level) -> Self {
        Self { newest, cluster: Arc::new(watch::Sender::new(Level::FIRST)) }
    }

    pub fn newest(&self) -> Level {
        self.newest
    }

    /// Returns the newest level that this node can write and every member can read. It never decreases.
    pub fn current(&self) -> Level {
        self.newest.min(*self.cluster.borrow())
    }

    /// Whether every member can read `level`. Waits a few seconds, because a node that has just started may not know
    /// the cluster's level yet.
    pub async fn has_reached(&self, level: Level) -> bool {
        let mut cluster = self.cluster.subscribe();
        let reached = cluster.wait_for(|cluster| *cluster >= level);
        level <= self.newest && tokio::time::timeout(LEVEL_WAIT_MAX, reached).await.is_ok_and(|reached| reached.is_ok())
    }

    /// Waits until every member can read `level`. Never returns if this release does not support it.
    pub async fn wait_until_reached(&self, level: Level) {
        let mut cluster = self.cluster.subscribe();
        if level > self.newest || cluster.wait_for(|cluster| *cluster >= level).await.is_err() {
            pending::<()>().await;
        }
    }

    /// Records that the cluster is at `level`, according to a record or a proposed command. Fails if this release does
    /// not support it.
    pub fn observe(&self, level: Level) -> Result<()> {
        // This runs for each applied command, but the level changes only during an upgrade.
        if level > *self.cluster.borrow() {
            self.cluster.send_modify(|cluster| *cluster = level.max(*cluster));
            tracing::info!(level = level.0, "the cluster is at this format level");
        }
        check(self.newest, level)
    }

    /// Reads the level from this disk's replica of the system group.
    pub async fn read(&self, store: &MetadataStore) -> Result<()> {
        let stored = store.get(&SystemSpace.levels()).await?;
        let levels = stored.map(|bytes| LevelsRecord::from_bytes(&bytes)).transpose()?;
        self.observe(levels.unwrap_or_default().cluster)
    }

    /// Waits until the cluster's level is above what this release can write, and returns the error that says so.
    pub async fn wait_until_unsupported(&self) -> Error {
        let mut cluster = self.cluster.subscribe();
        loop {
            let level = *cluster.borrow_and_update();
            if let Err(error) = check(self.newest, level) {
                return error;
            }
            if cluster.changed().await.is_err() {
                // Unreachable, because `self` keeps the sender alive.
                pending::<()>().await;
            }
        }
    }
}

/// Fails if a release that writes up to `newest` cannot take part in a cluster at `level`.
pub fn check(newest: Level, level: Level) -> Result<()> {
    if level <= newest {
        return Ok(());
    }
    let context = format!(
        "the cluster writes format level {}, and this release knows levels up to {}: install the release that the other \
         machines run (`onggi admin node list` shows it), and start again",
        level.0, newest.0
    );
    Err(Error::new(ErrorKind::Corrupt, context))
}
