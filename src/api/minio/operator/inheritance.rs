//! Gives a list of hosts the settings in MinIO's files. Those can be read only when the hosts already run without them,
//! so the first host stores them on all hosts, and restarts the hosts.
//!
//! Invariant: every step can be repeated. A stored target is not replaced, and a process restarts only if it has started
//! without a stored setting.

use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::time::sleep;

use crate::operator::subsystems::{self, Targets};
use crate::operator::{Operator, ServiceAction};
use crate::start::with_override_advice;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

impl Operator {
    /// Returns those of MinIO's targets that are yet to be stored. Fails if a start would fail with them.
    pub(crate) fn check_inheritance(&self, minios: &Targets) -> Result<Targets> {
        let mut own = self.store.targets();
        for warning in subsystems::inherited_config(minios, &own).ignored {
            tracing::warn!("{warning}");
        }
        let mut new = subsystems::inheritable(minios);
        new.retain(|name, _| !own.contains_key(name));
        if new.is_empty() {
            return Ok(new);
        }
        own.extend(new.clone());
        if let Err(error) = self.trial.run(&self.inherited, &own, self.check.get().copied()) {
            let names: Vec<String> = subsystems::own_variables(&new).into_iter().map(|(name, _)| name).collect();
            return Err(with_override_advice(error, &names).context(
                "the settings that MinIO has stored cannot be used; variables on each machine take precedence over them",
            ));
        }
        Ok(new)
    }

    /// Stores `new` on all hosts, and returns once all run with the stored settings. Never returns if this process has
    /// to restart for that.
    pub(crate) async fn inherit(&self, new: Targets) -> Result<()> {
        self.merge(self.store.new_entries(new)).await?;
        if self.store.entries().is_empty() {
            return Ok(());
        }
        let mut last_logged = Instant::now();
        loop {
            let peers = self.synchronize().await;
            let mut obstacles: Vec<String> = peers.iter().filter_map(|peer| peer.process.clone().err()).collect();
            if obstacles.is_empty() {
                for peer in peers.iter().filter(|peer| peer.needs_restart) {
                    let failure = self.request_of(peer, ServiceAction::Restart).await.err();
                    obstacles.push(failure.unwrap_or_else(|| format!("{} restarts", peer.origin)));
                }
                if self.needs_restart() {
                    tracing::info!("the machines restart with the settings that MinIO has stored");
                    self.request(ServiceAction::Restart);
                    return std::future::pending().await;
                }
            }
            if obstacles.is_empty() {
                return Ok(());
            }
            if last_logged.elapsed() >= LOG_INTERVAL {
                last_logged = Instant::now();
                let why = obstacles.join("; ");
                tracing::warn!(why, "the takeover waits until all machines run with MinIO's stored settings");
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns whether the next start would translate other variables than this one did.
    pub(super) fn needs_restart(&self) -> bool {
        self.trial.variables_with(&self.store.targets()) != self.trial.variables_with(&self.started_with)
    }
}
