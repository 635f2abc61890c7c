//! Logging: `tracing` events to standard error, as text or JSON lines.

use std::sync::LazyLock;

use onggi_cluster::LOG_DIRECTIVES;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, fmt, reload};

use crate::config::observability::{LogFormat, ObservabilityConfig};
use crate::observability::audit::{self, AuditLayer};
use crate::observability::export;
use crate::observability::text_lines::TextLines;

/// Maps the log targets of release 0.2.0, in which these parts were modules of one crate, to their present names.
/// Operators' directives still use the former ones.
const FORMER_TARGETS: [(&str, &str); 13] = [
    ("onggi::admin", "onggi_admin"),
    ("onggi::config", "onggi_base::config"),
    ("onggi::files::accounts", "onggi_accounts"),
    ("onggi::files::auth", "onggi_web::auth"),
    ("onggi::files", "onggi_drive"),
    ("onggi::gateway", "onggi_gateway"),
    ("onggi::node", "onggi_node"),
    ("onggi::observability", "onggi_base::observability"),
    ("onggi::region_api", "onggi_region_api"),
    ("onggi::s3", "onggi_s3"),
    ("onggi::services", "onggi_services"),
    ("onggi::webhooks", "onggi_s3::webhooks"),
    ("onggi_cluster::regions", "onggi_regions"),
];

/// Changes the log filter of the running process.
pub struct LogFilter(reload::Handle<EnvFilter, Registry>);

impl LogFilter {
    /// Applies the current values of `observability.log` and `observability.access_log`.
    pub fn change(&self, config: &ObservabilityConfig) -> Result<(), String> {
        self.0.reload(filter(config)?).map_err(|error| error.to_string())
    }
}

/// Initializes logging, once per process and before the first event. Returns an error if `observability.log` does not
/// parse.
pub fn init(config: &ObservabilityConfig) -> Result<LogFilter, String> {
    // If standard error fails, reporting that on standard error would panic.
    let lines = fmt::layer().log_internal_errors(false).with_writer(std::io::stderr);
    let lines = match config.log_format {
        LogFormat::Text => lines
            .with_ansi(std::io::IsTerminal::is_terminal(&std::io::stderr()))
            .event_format(TextLines::default())
            .boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    let (filter, handle) = reload::Layer::new(filter(config)?);
    let installed = match export::audit() {
        None => Registry::default().with(lines.and_then(filter)).try_init(),
        // The audit log does not depend on the log level.
        Some(log) => {
            let events = AuditLayer(log).with_filter(Targets::new().with_target(audit::TARGET, LevelFilter::INFO));
            Registry::default().with(lines.with_filter(filter)).with(events).try_init()
        }
    };
    installed.map_err(|error| format!("cannot initialize logging: {error}"))?;
    Ok(LogFilter(handle))
}

/// Checks that `observability.log` parses, and returns the reason if it does not.
pub fn check(config: &ObservabilityConfig) -> Result<(), String> {
    filter(config).map(drop)
}

/// Returns the host name.
pub fn machine() -> &'static str {
    static NAME: LazyLock<String> = LazyLock::new(|| rustix::system::uname().nodename().to_string_lossy().into_owned());
    &NAME
}

fn filter(config: &ObservabilityConfig) -> Result<EnvFilter, String> {
    // The operator's directives come last, so they override the default for consensus.
    let access_log = if config.access_log { "" } else { ",onggi::access=off" };
    let directives = format!("{LOG_DIRECTIVES},{}{access_log}", config.log);
    let directives = FORMER_TARGETS.iter().fold(directives, |text, (former, now)| text.replace(former, now));
    EnvFilter::try_new(&directives).map_err(|error| {
        format!(
            "`observability.log`: `{}` does not parse ({error}); write a level like `info`, or `info,onggi=debug`",
            config.log
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directives_are_checked_at_start() {
        let with = |log: &str| ObservabilityConfig { log: log.into(), ..ObservabilityConfig::default() };
        assert!(filter(&with("info")).is_ok());
        assert!(filter(&with("warn,onggi::gateway=debug")).is_ok());
        let former = filter(&with("warn,onggi::files::auth=debug")).unwrap().to_string();
        assert!(former.contains("onggi_web::auth=debug"), "{former}");
        let problem = filter(&with("info,onggi=lod")).unwrap_err();
        assert!(problem.contains("`observability.log`"), "{problem}");
    }
}
