//! Reports the failures of background jobs, as the text of an alarm and as a metric. `onggi_tasks::jobs`
//! counts them.

use std::fmt;
use std::time::Duration;

use onggi_formats::text::counted;
use onggi_tasks::jobs;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

/// How long a failure keeps the alarm firing. The alert rule for Prometheus has the same window.
const ALARM_WINDOW: Duration = Duration::from_secs(60 * 60);

/// Returns the text of the alarm, or `None` if no job has failed recently. The message of a panic may quote user data,
/// so it appears only in the log.
pub fn alarm_text() -> Option<String> {
    let mut failed = Vec::new();
    for (name, failures) in jobs::failures() {
        if failures.last_at.is_some_and(|at| at.elapsed() < ALARM_WINDOW) {
            failed.push(format!("{name} ({} since the start)", counted(failures.count, "failure", "failures")));
        }
    }
    if failed.is_empty() {
        return None;
    }
    Some(format!("background jobs failed in the last hour: {}; the log of this machine says why", failed.join(", ")))
}

#[derive(Debug)]
pub struct JobMetrics;

impl Collector for JobMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Panics and unexpected ends of background jobs";
        let mut family = encoder.encode_descriptor("job_failures", help, None, MetricType::Counter)?;
        for (name, failures) in jobs::failures() {
            // Prometheus sets the label `job` itself.
            ConstCounter::new(failures.count).encode(family.encode_family(&[("name", name)])?)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use onggi_tasks::jobs::Jobs;
    use prometheus_client::encoding::text::encode;
    use prometheus_client::registry::Registry;
    use tokio::sync::mpsc::unbounded_channel;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_job_that_panicked_is_counted_and_named_for_an_hour() {
        let jobs = Jobs::default();
        let (sender, mut restarts) = unbounded_channel();
        jobs.spawn("planted", sender, |sender, stop| async move {
            assert!(jobs::failures()["planted"].count > 0, "injected by the test");
            sender.send(()).unwrap();
            stop.cancelled().await;
        });
        restarts.recv().await;
        assert!(alarm_text().unwrap().contains("planted (1 failure since the start)"));

        tokio::time::sleep(ALARM_WINDOW).await;
        assert!(!alarm_text().unwrap_or_default().contains("planted"));
        let mut registry = Registry::default();
        registry.register_collector(Box::new(JobMetrics));
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        assert!(text.contains("job_failures_total{name=\"planted\"} 1\n"), "{text}");
    }
}
