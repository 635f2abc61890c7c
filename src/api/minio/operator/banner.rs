//! What MinIO prints about itself and scripts wait for: its start-up lines on standard error, and its version.

use std::ffi::OsString;
use std::io::{IsTerminal, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::SystemTime;

use onggi_formats::http::timestamp::iso_8601;
use onggi_observability::recent::unix_ms;
use serde_json::json;

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The release of MinIO that Onggi is compared with.
const RELEASE: &str = "RELEASE.2025-01-20T14-49-07Z";

pub struct Banner {
    pub is_quiet: bool,
    pub is_json: bool,
    pub has_tls: bool,
    pub has_web_page: bool,
}

impl Banner {
    pub fn print(&self, s3: SocketAddr, web: SocketAddr) {
        if self.is_quiet {
            return;
        }
        let scheme = if self.has_tls { "https" } else { "http" };
        let mut lines = vec![
            format!("Onggi {VERSION}, in place of MinIO Object Storage Server"),
            format!("Version: {RELEASE} (compatible)"),
            format!("API: {scheme}://{} ", reachable(s3)),
        ];
        if self.has_web_page {
            lines.push(format!("WebUI: {scheme}://{} ", reachable(web)));
        }
        lines.push("Docs: docs/cookbook/from-minio.md".to_owned());
        let time = iso_8601(unix_ms(SystemTime::now()));
        let formatted = |line: String| {
            let line =
                if self.is_json { json!({"level": "INFO", "time": time, "message": line}).to_string() } else { line };
            line + "\n"
        };
        let text: String = lines.into_iter().map(formatted).collect();
        // The node keeps running if nobody reads its output.
        let _ = std::io::stderr().write_all(text.as_bytes());
        // Older releases of MinIO printed this line on standard output, where older Testcontainers modules wait.
        let mut output = std::io::stdout();
        if !output.is_terminal() {
            let _ = output.write_all(formatted(format!("S3-API: {scheme}://{}", reachable(s3))).as_bytes());
        }
    }
}

/// Replaces the address that stands for all interfaces by one that a client can connect to.
pub fn reachable(address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() { SocketAddr::new(Ipv4Addr::LOCALHOST.into(), address.port()) } else { address }
}

/// Returns the output of `minio --version`, if that is what the arguments say.
pub fn version(arguments: &[OsString]) -> Option<String> {
    let ([program, flag] | [_, program, flag]) = arguments else { return None };
    let is_asked = Path::new(program).ends_with("minio") && matches!(flag.to_str()?, "--version" | "-version" | "-v");
    is_asked.then(|| format!("minio version {RELEASE} (compatible; this is Onggi {VERSION})"))
}
