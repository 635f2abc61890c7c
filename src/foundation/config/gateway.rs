//! Limits on connections and requests, which apply to both the S3 and the web listener.

use std::num::NonZeroUsize;
use std::time::Duration;

use ipnet::IpNet;

use crate::section::section;
use crate::setting::{ByteSize, Setting};

section! {
    /// Limits on the connections and requests of each listener.
    GatewayConfig in "gateway" {
        /// Maximum number of open connections. Further ones wait to be accepted. One user gets seven eighths of them.
        connections_max: NonZeroUsize = at_least_one(4096);
        /// Maximum number of concurrent requests. Further ones are answered with 503 `SlowDown`. One user gets seven
        /// eighths of them. With less than 1.5GiB of memory, fewer requests fit, for example 320 at 512MiB.
        requests_max: NonZeroUsize = at_least_one(1024);
        /// Maximum number of requests that wait for changes in a drive (long polls and event streams), in addition to
        /// `requests_max`. Further ones are answered with 503. Each may occupy a connection.
        waiting_max: NonZeroUsize = at_least_one(2048);
        /// Maximum number of such waiting requests of one user. Further ones are answered with 429.
        waiting_per_user_max: NonZeroUsize = at_least_one(128);
        /// Maximum total size of a request's first line and headers.
        header_bytes_max: ByteSize = ByteSize::kib(32);
        /// How long a client may take to complete the TLS handshake, and to send the headers of a request.
        header_timeout: Duration = Duration::from_secs(20);
        /// How long a connection may stay open without a request. This should be longer than load balancers keep idle
        /// connections.
        idle_timeout: Duration = Duration::from_secs(75);
        /// How long a request may last without any data being transferred, unless it waits for changes.
        stall_timeout: Duration = Duration::from_secs(300);
        /// Addresses or networks of load balancers, like `10.0.0.5` or `10.1.0.0/16`. Only they can report the
        /// client's address, which the access log, the limit on failed sign-ins and `aws:SourceIp` use.
        trusted_proxies: Vec<IpNet> = Vec::new();
        /// Header in which the load balancers report the client's address: `x-forwarded-for` (with
        /// `x-forwarded-proto`) or `forwarded` (RFC 7239). The load balancers must set this header, because they pass
        /// on other headers as the client sent them.
        forwarded_header: ForwardedHeader = ForwardedHeader::XForwardedFor;
        /// How long a machine continues to serve requests after SIGTERM while `/readyz` reports that it is not ready,
        /// so that load balancers switch to other machines. A second signal ends the wait. The only machine of a
        /// cluster does not wait.
        stop_grace: Duration = Duration::from_secs(5);
        /// How long requests in progress may take to finish after `stop_grace`.
        shutdown_timeout: Duration = Duration::from_secs(30);
    }
    problems: |gateway| {
        let mut problems = Vec::new();
        // hyper refuses a smaller read buffer.
        if !(ByteSize::kib(8)..=ByteSize::mib(1)).contains(&gateway.header_bytes_max) {
            problems.push("`gateway.header_bytes_max` must be between 8KiB and 1MiB".into());
        }
        for (name, value) in [
            ("header_timeout", gateway.header_timeout),
            ("idle_timeout", gateway.idle_timeout),
            ("stall_timeout", gateway.stall_timeout),
        ] {
            if value.is_zero() {
                problems.push(format!("`gateway.{name}` must not be zero, because a client could keep a connection forever"));
            }
        }
        problems
    }
}

/// The header in which load balancers report the client's address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ForwardedHeader {
    #[default]
    XForwardedFor,
    Forwarded,
}

impl Setting for ForwardedHeader {
    fn parse(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "x-forwarded-for" => Ok(Self::XForwardedFor),
            "forwarded" => Ok(Self::Forwarded),
            _ => Err("expected `x-forwarded-for` or `forwarded`".into()),
        }
    }

    fn text(&self) -> String {
        match self {
            Self::XForwardedFor => "x-forwarded-for".into(),
            Self::Forwarded => "forwarded".into(),
        }
    }
}

pub(crate) const fn at_least_one(count: usize) -> NonZeroUsize {
    match NonZeroUsize::new(count) {
        Some(count) => count,
        None => NonZeroUsize::MIN,
    }
}
