//! Restricts the addresses of regions, remotes and notification targets. They are set by operators or by other clusters, and
//! must not make the server call itself or services that trust its local network.
//! Invariant: a name is resolved once per connection, and the checked address is the one that is connected to.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use futures::future::BoxFuture;
use http::Uri;
use ipnet::IpNet;
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_outbound::client::AddressGuard;
use onggi_regions::host_port_of;
use onggi_services::BoxError;
use tokio::net::lookup_host;

/// Metadata services, from which cloud machines get their credentials. The most common address, 169.254.169.254, is
/// link-local and needs no entry (docs/internals/regions.md).
const METADATA: [IpAddr; 5] = [
    // Amazon, Google, Alibaba, Azure, Oracle.
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
    IpAddr::V4(Ipv4Addr::new(192, 0, 0, 192)),
];

/// Resolves names, and filters their addresses by the allowed networks. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Endpoints {
    /// Allowed networks. If empty, all addresses are allowed except those that `forbidden_kind` reports.
    allowed: Arc<[IpNet]>,
    /// Configuration key of `allowed`, for error messages.
    setting: &'static str,
}

impl Endpoints {
    /// Creates the filter. `allowed` is the value of `setting`. If it is empty, all addresses are allowed that a region
    /// could have.
    pub fn new(allowed: &[IpNet], setting: &'static str) -> Self {
        Self { allowed: allowed.into(), setting }
    }

    /// Resolves `https://HOST:PORT` to its allowed addresses, of which there is at least one.
    pub async fn resolve_url(&self, url: &str) -> Result<Vec<SocketAddr>> {
        let host_port = host_port_of(url).map_err(|problem| Error::new(ErrorKind::Conflict, problem))?;
        self.resolve_host_port(url, host_port).await
    }

    /// Resolves `HOST:PORT` to its allowed addresses. `url` is only used in errors.
    pub async fn resolve_host_port(&self, url: &str, host_port: &str) -> Result<Vec<SocketAddr>> {
        let found = lookup_host(host_port)
            .await
            .map_err(|cause| Error::caused_by(ErrorKind::Unavailable, format!("cannot resolve {url}"), cause))?;
        let mut allowed = Vec::new();
        let mut fault = None;
        for address in found {
            match self.rejection_reason(address.ip()) {
                None => allowed.push(address),
                refused => fault = refused,
            }
        }
        match fault {
            _ if !allowed.is_empty() => Ok(allowed),
            Some(fault) => Err(Error::new(ErrorKind::Conflict, format!("{url} is not allowed: {fault}"))),
            None => Err(Error::new(ErrorKind::Unavailable, format!("{url} has no address"))),
        }
    }

    /// Returns why an address is not allowed, or `None` if it is.
    fn rejection_reason(&self, ip: IpAddr) -> Option<String> {
        let ip = unwrap_embedded_ipv4(ip);
        if self.allowed.is_empty() {
            let kind = forbidden_kind(ip)?;
            return Some(format!("{ip} is {kind}: to allow it, list its network in `{}`", self.setting));
        }
        let is_allowed = self.allowed.iter().any(|network| network.contains(&ip));
        (!is_allowed).then(|| format!("{ip} is not in a network of `{}`", self.setting))
    }

    /// Checks an address that a region reports for itself. A name that cannot be resolved here is accepted, because it
    /// may be meant for other clients.
    pub async fn check(&self, url: &str) -> Result<()> {
        match self.resolve_url(url).await {
            Err(error) if error.kind() == ErrorKind::Conflict => Err(error),
            _ => Ok(()),
        }
    }
}

impl AddressGuard for Endpoints {
    fn resolve<'a>(&'a self, uri: &'a Uri) -> BoxFuture<'a, Result<Vec<SocketAddr>, BoxError>> {
        Box::pin(async move {
            let host = uri.host().ok_or_else(|| Error::new(ErrorKind::Conflict, format!("`{uri}` has no host")))?;
            let default_port = if uri.scheme_str() == Some("https") { 443 } else { 80 };
            let host_port = format!("{host}:{}", uri.port_u16().unwrap_or(default_port));
            Ok(self.resolve_host_port(&host_port, &host_port).await?)
        })
    }
}

/// Returns a description of an address that cannot belong to a region, or `None` for all others, including private
/// networks.
fn forbidden_kind(ip: IpAddr) -> Option<&'static str> {
    let is_link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    let is_this_machine = match ip {
        // All of 0.0.0.0/8 means "this host".
        IpAddr::V4(ip) => ip.is_loopback() || ip.octets()[0] == 0,
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unspecified(),
    };
    match ip {
        _ if is_this_machine => Some("an address of this machine"),
        _ if is_link_local => Some("a link-local address"),
        _ if ip.is_multicast() || ip == IpAddr::V4(Ipv4Addr::BROADCAST) => Some("a multicast or broadcast address"),
        _ if METADATA.contains(&ip) => Some("the metadata service of a cloud"),
        _ => None,
    }
}

/// Extracts an IPv4 address from an IPv6 address that is IPv4-mapped or belongs to a translator (RFC 6052 §2.1).
fn unwrap_embedded_ipv4(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V6(v6) => match v6.segments() {
            [0x64, 0xff9b, 0, 0, 0, 0, high, low] => {
                let [[a, b], [c, d]] = [high, low].map(u16::to_be_bytes);
                IpAddr::V4(Ipv4Addr::new(a, b, c, d))
            }
            _ => ip,
        },
        v4 => v4,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoints(allowed: &[&str]) -> Endpoints {
        let allowed: Vec<_> = allowed.iter().map(|network| network.parse().unwrap()).collect();
        Endpoints::new(&allowed, "regions.allowed_networks")
    }

    #[tokio::test]
    async fn loopback_and_link_local_addresses_are_refused_and_private_networks_allowed() {
        let strict = endpoints(&[]);
        let open = endpoints(&["0.0.0.0/0", "::/0"]);
        for near in [
            "127.0.0.1",
            "127.9.9.9",
            "0.0.0.0",
            "0.1.2.3",
            "169.254.169.254",
            "224.0.0.1",
            "255.255.255.255",
            "100.100.100.200",
            "168.63.129.16",
            "192.0.0.192",
            "[::1]",
            "[::]",
            "[fe80::1]",
            "[ff02::1]",
            "[fd00:ec2::254]",
            "[fd20:ce::254]",
            "[::ffff:127.0.0.1]",
            "[::ffff:169.254.169.254]",
            "[64:ff9b::169.254.169.254]",
            "localhost",
        ] {
            let url = format!("https://{near}:9001");
            let error = strict.resolve_url(&url).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Conflict, "{error}");
            assert!(error.to_string().contains("`regions.allowed_networks`"), "{error}");
            assert!(strict.check(&url).await.is_err());
            assert!(open.resolve_url(&url).await.is_ok(), "{near}");
        }
        for far in ["10.0.0.1", "172.16.0.1", "192.168.1.1", "8.8.8.8", "[fd00::1]", "[2001:db8::1]"] {
            let url = format!("https://{far}:9001");
            assert_eq!(strict.resolve_url(&url).await.unwrap().len(), 1, "{far}");
        }
    }

    #[tokio::test]
    async fn configured_networks_are_the_only_ones_allowed() {
        let endpoints = endpoints(&["10.1.0.0/16", "127.0.0.2/32", "2001:db8::/32"]);
        for named in ["10.1.255.1", "127.0.0.2", "[::ffff:10.1.0.1]", "[64:ff9b::10.1.0.1]", "[2001:db8::1]"] {
            assert!(endpoints.resolve_url(&format!("https://{named}:9001")).await.is_ok(), "{named}");
        }
        for other in ["10.2.0.1", "8.8.8.8", "127.0.0.1", "169.254.169.254", "[::ffff:10.2.0.1]", "[2001:db9::1]"] {
            let error = endpoints.resolve_url(&format!("https://{other}:9001")).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Conflict, "{error}");
        }
    }
}
