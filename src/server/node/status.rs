//! What the process reports about itself: its status for the admin API and the health checks, its alarms and its metrics.

pub(crate) mod alarm_mail;
pub(crate) mod alarms;
pub(crate) mod clock;
pub(crate) mod engine_metrics;
pub(crate) mod events;
pub(crate) mod host_reports;
pub(crate) mod job_failures;
pub(crate) mod system;
pub(crate) mod tiers;
pub(crate) mod waiting;
pub mod warnings;
