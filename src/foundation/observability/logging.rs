//! Logging: `tracing` events to standard error, as text or JSON lines.

use std::sync::LazyLock;

use onggi_config::observability::{LogFormat, ObservabilityConfig};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, fmt, reload};

use crate::audit::{self, AuditLayer};
use crate::export;
use crate::text_lines::{TextFields, TextLines};

/// The log targets of earlier releases, which operators' directives may still name, and their names today. They are
/// replaced in this order.
const FORMER_TARGETS: &[(&str, &str)] = &[
    ("onggi::admin", "onggi_admin"),
    ("onggi::config", "onggi_config"),
    ("onggi::files::accounts", "onggi_accounts"),
    ("onggi::files::auth", "onggi_web::auth"),
    ("onggi::files", "onggi_drive"),
    ("onggi::gateway", "onggi_gateway"),
    ("onggi::node", "onggi_node"),
    ("onggi::observability", "onggi_observability"),
    ("onggi::region_api", "onggi_region_api"),
    ("onggi::s3", "onggi_s3"),
    ("onggi::services", "onggi_services"),
    ("onggi::webhooks", "onggi_s3::webhooks"),
    ("onggi_cluster::regions", "onggi_regions"),
    ("onggi_base::outside::vault", "onggi_vault"),
    ("onggi_base::observability", "onggi_observability"),
    ("onggi_base", "onggi_observability"),
    ("onggi_web::", "onggi_web_middleware::"),
];

/// The modules of `onggi_node`, by the folder that each is in. Earlier releases had no folders in their log targets.
const NODE_MODULES: &[(&str, &str)] = &[
    ("disks", "any_node closing devices host local_node master_key peers registration roster"),
    ("recovery", "copies damage_log database healer small_files spare_copies takeover witness"),
    ("resources", "descriptors memory_release shares"),
    ("startup", "directories first_start identity import join late_disks member mounts options setup welcome"),
    ("status", "alarm_mail alarms clock engine_metrics host_reports job_failures system waiting"),
];

/// Changes the log filter of the running process.
pub struct LogFilter {
    handle: reload::Handle<EnvFilter, Registry>,
    defaults: &'static str,
}

impl LogFilter {
    /// Applies the current values of `observability.log` and `observability.access_log`.
    pub fn change(&self, config: &ObservabilityConfig) -> Result<(), String> {
        self.handle.reload(filter(config, self.defaults)?).map_err(|error| error.to_string())
    }
}

/// Initializes logging, once per process and before the first event. `defaults` are directives that `observability.log`
/// can override. Returns an error if that setting does not parse.
pub fn init(config: &ObservabilityConfig, defaults: &'static str) -> Result<LogFilter, String> {
    // If standard error fails, reporting that on standard error would panic.
    let lines = fmt::layer().log_internal_errors(false).with_writer(std::io::stderr);
    let lines = match config.log_format {
        LogFormat::Text => lines
            .with_ansi(std::io::IsTerminal::is_terminal(&std::io::stderr()))
            .fmt_fields(TextFields)
            .event_format(TextLines::default())
            .boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    let (filter, handle) = reload::Layer::new(filter(config, defaults)?);
    let installed = match export::audit() {
        None => Registry::default().with(lines.and_then(filter)).try_init(),
        // The audit log does not depend on the log level.
        Some(log) => {
            let events = AuditLayer(log).with_filter(Targets::new().with_target(audit::TARGET, LevelFilter::INFO));
            Registry::default().with(lines.with_filter(filter)).with(events).try_init()
        }
    };
    installed.map_err(|error| format!("cannot initialize logging: {error}"))?;
    Ok(LogFilter { handle, defaults })
}

/// Checks that `observability.log` parses, and returns the reason if it does not.
pub fn check(config: &ObservabilityConfig) -> Result<(), String> {
    filter(config, "").map(drop)
}

/// Returns the host name.
pub fn machine() -> &'static str {
    static NAME: LazyLock<String> = LazyLock::new(|| rustix::system::uname().nodename().to_string_lossy().into_owned());
    &NAME
}

fn filter(config: &ObservabilityConfig, defaults: &str) -> Result<EnvFilter, String> {
    // The operator's directives come last, so they override the defaults.
    let access_log = if config.access_log { "" } else { ",onggi::access=off" };
    let directives = format!("{defaults},{}{access_log}", config.log);
    let directives = with_current_targets(directives);
    EnvFilter::try_new(&directives).map_err(|error| {
        format!(
            "`observability.log`: `{}` does not parse ({error}); write a level like `info`, or `info,onggi=debug`",
            config.log
        )
    })
}

/// Replaces the log targets of earlier releases in an operator's directives.
fn with_current_targets(mut directives: String) -> String {
    for (former, current) in FORMER_TARGETS {
        directives = directives.replace(former, current);
    }
    let mut parts = directives.split("onggi_node::");
    let mut current = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let module = part.split([':', '=', ',', '[']).next().unwrap_or_default();
        match NODE_MODULES.iter().find(|(_, modules)| modules.split(' ').any(|name| name == module)) {
            Some((folder, _)) => current.push_str(&format!("onggi_node::{folder}::{part}")),
            None => current.push_str(&format!("onggi_node::{part}")),
        }
    }
    current
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_targets_of_earlier_releases_keep_working() {
        let current = |directives: &str| with_current_targets(directives.to_owned());
        assert_eq!(current("onggi::node::healer=debug"), "onggi_node::recovery::healer=debug");
        assert_eq!(current("onggi_node::host_reports=off"), "onggi_node::status::host_reports=off");
        assert_eq!(current("onggi_node::host::split_brain"), "onggi_node::disks::host::split_brain");
        assert_eq!(current("onggi_base::observability::export=off"), "onggi_observability::export=off");
        let today = "info,onggi_node::recovery::healer=debug,onggi_web_middleware::auth=off";
        assert_eq!(current(today), today);
    }

    #[test]
    fn directives_are_checked_at_start() {
        let with = |log: &str| ObservabilityConfig { log: log.into(), ..ObservabilityConfig::default() };
        assert!(filter(&with("info"), "").is_ok());
        assert!(filter(&with("warn,onggi::gateway=debug"), "").is_ok());
        let former = filter(&with("warn,onggi::files::auth=debug"), "").unwrap().to_string();
        assert!(former.contains("onggi_web_middleware::auth=debug"), "{former}");
        let problem = filter(&with("info,onggi=lod"), "").unwrap_err();
        assert!(problem.contains("`observability.log`"), "{problem}");
    }
}
