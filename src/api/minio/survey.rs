//! The state of the whole cluster, for `mc admin info` and the metrics. Collecting it asks every machine and reads
//! every bucket, so the result is cached for a few seconds, because the metrics may be public.

mod usage;

use std::sync::Arc;
use std::time::{Duration, Instant};

use onggi_admin::host_message::{HostAnswer, HostQuestion};
use onggi_admin::message::{LocalDisk, Status};
use onggi_gateway::extension::ExtensionContext;
use tokio::sync::Mutex;

pub use usage::Usage;
use usage::UsageCache;

const CACHE_TIME: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct SurveyCache(Mutex<Cached>);

#[derive(Default)]
struct Cached {
    last: Option<Arc<Survey>>,
    usage: UsageCache,
}

pub struct Survey {
    collected_at: Instant,
    pub local: Status,
    pub machines: Vec<Machine>,
    /// `None` if the buckets have never been read completely since the process started.
    pub usage: Option<Arc<Usage>>,
}

pub struct Machine {
    pub address: String,
    pub disks: usize,
    /// The machine's status, or `None` if it does not answer.
    pub status: Option<Status>,
}

impl SurveyCache {
    pub async fn current(&self, context: ExtensionContext<'_>) -> Arc<Survey> {
        let mut cached = self.0.lock().await;
        if let Some(survey) = cached.last.as_ref().filter(|survey| survey.collected_at.elapsed() < CACHE_TIME) {
            return survey.clone();
        }
        let usage = cached.usage.current(Usage::read(context.services.clone()));
        let (reports, usage) = futures::join!(context.system.ask_hosts(HostQuestion::Status), usage);
        let mut machines = Vec::new();
        for report in reports {
            let status = if let Some(HostAnswer::Status(status)) = report.answer { Some(*status) } else { None };
            machines.push(Machine { address: report.web_address, disks: report.nodes.len(), status });
        }
        let survey = Arc::new(Survey { collected_at: Instant::now(), local: context.system.status(), machines, usage });
        cached.last = Some(survey.clone());
        survey
    }
}

impl Survey {
    pub fn statuses(&self) -> impl Iterator<Item = &Status> {
        self.machines.iter().filter_map(|machine| machine.status.as_ref())
    }

    /// Returns how many disks are in service, and how many are not.
    pub fn disks(&self) -> (usize, usize) {
        let online = self.statuses().flat_map(|status| &status.drives).filter(|disk| disk.failure.is_none()).count();
        (online, self.machines.iter().map(|machine| machine.disks).sum::<usize>().saturating_sub(online))
    }
}

/// Returns the bytes of objects on the disk, including those that wait to be freed.
pub fn used_bytes(disk: &LocalDisk) -> u64 {
    disk.chunks.live_bytes + disk.chunks.dead_bytes
}
