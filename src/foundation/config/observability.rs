//! Settings of logging, the audit log and traces.

use std::num::NonZeroU32;
use std::path::PathBuf;

use crate::section::section;
use crate::setting::{SafeUrl, Setting};

section! {
    /// Logs, which are written to standard error.
    ObservabilityConfig in "observability" {
        /// Log level (`error`, `warn`, `info`, `debug` or `trace`), or directives such as
        /// `info,onggi_gateway=debug`.
        log: String = String::from("info"), flag "--log";
        /// Log format: `text` for people, `json` for programs.
        log_format: LogFormat = LogFormat::Text, flag "--log-format";
        /// Log each request in one line, at level `info` of `onggi::access`.
        access_log: bool = true;
    }
}

section! {
    /// The [audit log](../operate/monitor.md#audit-log). It is off unless it has a file or a webhook.
    AuditConfig in "audit" {
        /// File to which entries are appended, one line of JSON each.
        file: Option<PathBuf> = None;
        /// URL to which entries are posted, as arrays of JSON.
        webhook: Option<SafeUrl> = None;
        /// File with the webhook's bearer token, or a whole `Authorization` value.
        token_file: Option<PathBuf> = None;
        /// PEM file with a certificate authority to trust besides the system's.
        ca: Option<PathBuf> = None;
        /// Also record requests that only read.
        reads: bool = false;
    }
}

section! {
    /// [Traces](../operate/monitor.md#traces) for OpenTelemetry.
    TracesConfig in "traces" {
        /// Address of a receiver of OTLP over HTTP, like `http://collector.example:4318`.
        url: Option<String> = None;
        /// Trace one in this many of the requests that have no `traceparent`.
        one_in: NonZeroU32 = NonZeroU32::MIN;
        /// File with the receiver's bearer token, or a whole `Authorization` value.
        token_file: Option<PathBuf> = None;
        /// PEM file with a certificate authority to trust besides the system's.
        ca: Option<PathBuf> = None;
    }
    problems: |traces| {
        let is_web = |url: &String| url.parse().is_ok_and(|url: http::Uri| matches!(url.scheme_str(), Some("http" | "https")));
        if traces.url.iter().all(is_web) {
            Vec::new()
        } else {
            vec!["`traces.url` must be a URL like `http://collector.example:4318`".into()]
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    Text,
    Json,
}

impl Setting for LogFormat {
    fn parse(text: &str) -> Result<Self, String> {
        match text {
            "text" => Ok(LogFormat::Text),
            "json" => Ok(LogFormat::Json),
            _ => Err("expected `text` or `json`".into()),
        }
    }

    fn text(&self) -> String {
        match self {
            LogFormat::Text => "text".into(),
            LogFormat::Json => "json".into(),
        }
    }
}
