//! What an operator controls while the server runs: the settings of `mc admin config`, restarts and stops. This module
//! carries them to the other hosts of a list (docs/internals/minio-config.md).
//!
//! Invariant: a setting is stored only after a trial translation has shown that the next start accepts it.

pub mod banner;
mod inheritance;
pub mod store;
pub mod subsystems;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Result, anyhow};
use futures::future::join_all;
use onggi_config::Config;
use onggi_services::dialect::CorsOrigins;
use onggi_tasks::spawn_blocking;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, Notify};
use tokio::time::{sleep, timeout};

use crate::hosts::Link;
use crate::hosts::channel::{Answer, Question};
use crate::operator::banner::Banner;
use crate::operator::store::{Entries, Store};
use crate::operator::subsystems::Targets;
use crate::start::trial::Trial;

/// How long a start waits for the settings of other hosts. Hosts that restart together do not answer each other.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(1);
const SYNC_INTERVAL: Duration = Duration::from_secs(30);
const FORMED_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Fails if a node could not start with this configuration.
pub type ConfigCheck = fn(&Config) -> Result<()>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceAction {
    Restart,
    Stop,
}

/// Another host of the list.
pub(crate) struct Peer {
    pub origin: String,
    /// The ID of its process if it has the same settings as this host, or else the reason.
    pub process: Result<u64, String>,
    /// Whether that process has started with other settings.
    needs_restart: bool,
}

pub struct Operator {
    pub(crate) store: Arc<Store>,
    /// The settings in MinIO's files.
    pub(crate) inherited: Targets,
    pub(crate) trial: Trial,
    pub(crate) check: OnceLock<ConfigCheck>,
    /// Held during a change of the settings, so that each is tried together with the previous one.
    pub(crate) changing: Mutex<()>,
    /// The `HOST:PORT` of this machine in metrics.
    pub(crate) server: String,
    /// The targets that had been set in Onggi when this process started.
    started_with: Targets,
    /// Where the S3 API reads changed origins, once the node has started.
    cors_origins: OnceLock<CorsOrigins>,
    link: Option<Arc<Link>>,
    banner: Banner,
    /// A random ID. A request to restart names it, so that a replay cannot restart the next process.
    process: u64,
    action: OnceLock<ServiceAction>,
    has_action: Notify,
}

impl Operator {
    pub(crate) fn new(
        store: Store,
        inherited: Targets,
        trial: Trial,
        link: Option<Arc<Link>>,
        banner: Banner,
        s3: SocketAddr,
    ) -> Self {
        let listed = link.as_ref().map(|link| without_scheme(link.own_origin()).to_owned());
        Self {
            started_with: store.targets(),
            store: Arc::new(store),
            inherited,
            trial,
            check: OnceLock::new(),
            cors_origins: OnceLock::new(),
            changing: Mutex::new(()),
            server: listed.unwrap_or_else(|| banner::reachable(s3).to_string()),
            link,
            banner,
            process: rand::random(),
            action: OnceLock::new(),
            has_action: Notify::new(),
        }
    }

    /// Sets the node's own check, which changed settings must pass too.
    pub fn check_settings_with(&self, check: ConfigCheck) {
        self.check.get_or_init(|| check);
    }

    /// Fetches the settings that changed while this host was down. Returns whether the start must begin again.
    pub async fn catch_up(&self) -> bool {
        let before = self.store.entries();
        let _ = timeout(CATCH_UP_TIME_MAX, self.synchronize()).await;
        self.store.entries() != before
    }

    /// Prints MinIO's start-up lines, as soon as a list of hosts has formed its cluster.
    pub async fn announce(&self, s3: SocketAddr, web: SocketAddr) {
        while self.link.as_ref().is_some_and(|link| !link.is_formed.load(Ordering::SeqCst)) {
            sleep(FORMED_POLL_INTERVAL).await;
        }
        self.banner.print(s3, web);
    }

    /// Waits for `mc admin service restart` or `stop`, or for the restart that applies MinIO's stored settings.
    pub async fn requested_action(&self) -> ServiceAction {
        loop {
            if let Some(action) = self.action.get() {
                return *action;
            }
            self.has_action.notified().await;
        }
    }

    pub(crate) fn request(&self, action: ServiceAction) {
        self.action.get_or_init(|| action);
        self.has_action.notify_one();
    }

    /// Returns the settings in force after the next start: MinIO's, except for the targets that were changed since.
    pub(crate) fn targets(&self) -> Targets {
        let mut targets = self.inherited.clone();
        targets.extend(self.store.targets());
        targets
    }

    /// Returns the translated settings that this process runs with.
    pub(crate) fn running_settings(&self) -> Vec<(String, String)> {
        self.trial.run(&self.inherited, &self.started_with, None).unwrap_or_default().settings
    }

    pub(crate) async fn merge(&self, entries: Entries) -> Result<()> {
        let store = self.store.clone();
        let merged = spawn_blocking(move || store.merge(entries)).await;
        if merged.map_err(|_| anyhow!("the settings could not be written"))?? {
            self.apply_cors_origins();
        }
        Ok(())
    }

    /// Lets changes of `api cors_allow_origin` reach the S3 API of this process.
    pub(crate) fn share_cors_origins(&self, origins: &CorsOrigins) {
        self.cors_origins.get_or_init(|| origins.clone());
        if self.store.targets() != self.started_with {
            self.apply_cors_origins();
        }
    }

    fn apply_cors_origins(&self) {
        let Some(origins) = self.cors_origins.get() else { return };
        // The lock comes first, so that of two changes the later one is applied last.
        let mut origins = origins.lock();
        match self.trial.run(&self.inherited, &self.store.targets(), None) {
            Ok(outcome) => *origins = Some(outcome.cors_origins),
            Err(error) => tracing::warn!(error = format!("{error:#}"), "`mc admin config` conflicts with this machine"),
        }
    }

    /// Keeps the settings the same as on hosts that could not be reached when they changed.
    pub(crate) async fn follow(&self) {
        loop {
            sleep(SYNC_INTERVAL).await;
            self.synchronize().await;
        }
    }

    /// Exchanges settings with every other host of the list.
    pub(crate) async fn synchronize(&self) -> Vec<Peer> {
        let Some(link) = &self.link else { return Vec::new() };
        let mut exchanges = Vec::new();
        for origin in link.others() {
            exchanges.push(async move {
                let outcome = self.exchange(link, &origin).await;
                let needs_restart = matches!(outcome, Ok((_, true)));
                Peer { origin, process: outcome.map(|(process, _)| process), needs_restart }
            });
        }
        join_all(exchanges).await
    }

    /// Returns the ID of the host's process, and whether it needs a restart.
    async fn exchange(&self, link: &Link, origin: &str) -> Result<(u64, bool), String> {
        let (entries, mut state) = offer(link, origin, Entries::new()).await?;
        self.merge(entries.clone()).await.map_err(|error| format!("{error:#}"))?;
        // A request travels in a header, which has space for one entry.
        for (name, entry) in self.store.entries() {
            if entries.get(&name) != Some(&entry) {
                state = offer(link, origin, BTreeMap::from([(name, entry)])).await?.1;
            }
        }
        Ok(state)
    }

    pub(crate) async fn request_of(&self, peer: &Peer, action: ServiceAction) -> Result<(), String> {
        let process = peer.process.clone()?;
        let Some(link) = &self.link else { return Ok(()) };
        ask(link, &peer.origin, Question::Service { action, process }).await.map(drop)
    }

    /// Stores the entries of another host, and answers with those of this host.
    pub(crate) async fn answer_settings(&self, entries: Entries) -> Result<Answer> {
        self.merge(entries).await?;
        // The entries are read first, so that `needs_restart` covers all of them.
        let entries = self.store.entries();
        Ok(Answer::Settings { entries, process: self.process, needs_restart: self.needs_restart() })
    }

    pub(crate) fn answer_service(&self, action: ServiceAction, process: u64) -> Option<Answer> {
        if process != self.process {
            return None;
        }
        self.request(action);
        Some(Answer::Member)
    }
}

/// Sends entries to a host. Returns all of its entries, the ID of its process, and whether that needs a restart.
async fn offer(link: &Link, origin: &str, entries: Entries) -> Result<(Entries, (u64, bool)), String> {
    match ask(link, origin, Question::Settings(entries)).await? {
        Answer::Settings { entries, process, needs_restart } => Ok((entries, (process, needs_restart))),
        _ => Err(format!("{origin} has not joined")),
    }
}

async fn ask(link: &Link, origin: &str, question: Question) -> Result<Answer, String> {
    let client = link.client().map_err(|error| format!("{error:#}"))?;
    link.channel.ask(&client, origin, question).await
}

pub(crate) fn without_scheme(origin: &str) -> &str {
    origin.split_once("://").map_or(origin, |(_, rest)| rest)
}
