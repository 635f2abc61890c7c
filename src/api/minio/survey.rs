//! The state of the whole cluster, for `mc admin info` and the metrics. Collecting it asks every machine and reads
//! every bucket, so the result is cached for a few seconds, because the metrics may be public.

use std::sync::Arc;
use std::time::{Duration, Instant};

use onggi_admin::host_message::{HostAnswer, HostQuestion};
use onggi_admin::message::{LocalDisk, Status};
use onggi_cluster::metadata::bucket::Counters;
use onggi_gateway::extension::ExtensionContext;
use onggi_services::buckets::BucketSummary;
use onggi_services::{CredentialCheck, Principal, Result};
use tokio::sync::Mutex;

const CACHE_TIME: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct SurveyCache(Mutex<Option<Arc<Survey>>>);

pub struct Survey {
    pub started_at: Instant,
    pub collected_at: Instant,
    pub local: Status,
    pub machines: Vec<Machine>,
    pub buckets: Vec<BucketSummary>,
}

pub struct Machine {
    pub address: String,
    pub disks: usize,
    /// The machine's status, or `None` if it does not answer.
    pub status: Option<Status>,
}

impl SurveyCache {
    pub async fn current(&self, context: ExtensionContext<'_>) -> Result<Arc<Survey>> {
        let mut last = self.0.lock().await;
        if let Some(survey) = last.as_ref().filter(|survey| survey.collected_at.elapsed() < CACHE_TIME) {
            return Ok(survey.clone());
        }
        let started_at = Instant::now();
        let mut machines = Vec::new();
        let mut buckets = Vec::new();
        for report in context.system.ask_hosts(HostQuestion::Status).await {
            let status = if let Some(HostAnswer::Status(status)) = report.answer { Some(*status) } else { None };
            machines.push(Machine { address: report.web_address, disks: report.nodes.len(), status });
        }
        for user in context.services.identity.users().await? {
            buckets.extend(context.services.buckets.summaries(&Principal::new(user, CredentialCheck::none())).await?);
        }
        let survey = Arc::new(Survey {
            started_at,
            collected_at: Instant::now(),
            local: context.system.status(),
            machines,
            buckets,
        });
        *last = Some(survey.clone());
        Ok(survey)
    }
}

impl Survey {
    pub fn sum(&self, counter: fn(&Counters) -> u64) -> u64 {
        self.buckets.iter().map(|bucket| counter(&bucket.counters)).sum()
    }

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
