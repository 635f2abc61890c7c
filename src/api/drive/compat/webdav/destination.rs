//! Decides whether the `Destination` header names this server (RFC 4918 §9.8.5), as far as that can be known behind
//! proxies.

use std::net::IpAddr;

use http::uri::Authority;
use http::{HeaderMap, Uri};
use onggi_web_middleware::headers::text;

const PROXY_HEADERS: [&str; 6] =
    ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];

/// Returns whether `destination` is on this server. `host` is the request's host. The headers of proxies need not be
/// trusted, because a client that forges them only fools itself. `assumes_proxy` is for a request that may have passed
/// a proxy which adds no header.
pub fn is_this_server(destination: &Uri, host: &str, headers: &HeaderMap, assumes_proxy: bool) -> bool {
    let Some(authority) = destination.authority() else { return true };
    let is_proxied = assumes_proxy || PROXY_HEADERS.iter().any(|name| headers.contains_key(*name));
    let port = authority.port_u16().unwrap_or(if destination.scheme_str() == Some("http") { 80 } else { 443 });
    // Proxies drop or change the port.
    let is_same_server = |candidate: &Authority| {
        candidate.host().trim_end_matches('.').eq_ignore_ascii_case(authority.host().trim_end_matches('.'))
            && (is_proxied || candidate.port_u16().is_none_or(|own_port| own_port == port))
    };
    let forwarded = forwarded_hosts(headers);
    let Ok(host) = host.parse::<Authority>() else { return true };
    // A proxy that puts its own name for this server in place of the client's leaves nothing to compare.
    let is_internal_name = host.host().parse::<IpAddr>().is_ok() || !host.host().contains('.') || host.port().is_some();
    is_same_server(&host)
        || forwarded.iter().any(is_same_server)
        || is_proxied && forwarded.is_empty() && is_internal_name
}

fn forwarded_hosts(headers: &HeaderMap) -> Vec<Authority> {
    let pairs = text(headers, "forwarded").unwrap_or("").split([',', ';']).filter_map(|pair| pair.split_once('='));
    let standard = pairs.filter(|(name, _)| name.trim().eq_ignore_ascii_case("host")).map(|(_, host)| host);
    let hosts = text(headers, "x-forwarded-host").unwrap_or("").split(',').chain(standard);
    hosts.filter_map(|host| host.trim().trim_matches('"').parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use http::{HeaderName, HeaderValue};

    use super::*;

    #[test]
    fn only_a_destination_on_another_server_is_foreign() {
        let via = Some(("via", "1.1 proxy"));
        for (destination, host, header, expected) in [
            ("/a", "a.example", None, true),
            ("https://A.example:443/a", "a.example", None, true),
            ("https://a.example/a", "a.example:443", None, true),
            ("https://a.example:8443/a", "a.example", None, true),
            ("http://[::1]:9001/a", "[::1]:9001", None, true),
            ("https://a.example/a", "a.example:9001", None, false),
            ("https://b.example/a", "a.example", None, false),
            ("https://b.example/a", "127.0.0.1:9001", None, false),
            ("https://b.example/a", "a.example", via, false),
            ("https://a.example/a", "a.example:9001", via, true),
            ("https://a.example/a", "onggi:9001", via, true),
            ("https://a.example/a", "node1.lan:9001", via, true),
            ("https://a.example/a", "n.example", Some(("forwarded", "for=x;Host=\"a.example:443\"")), true),
            ("https://a.example/a", "n.example", Some(("x-forwarded-host", "a.example, p.example")), true),
            ("https://b.example/a", "onggi:9001", Some(("x-forwarded-host", "a.example")), false),
        ] {
            let header = header.map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
            let headers: HeaderMap = header.into_iter().collect();
            let is_accepted = is_this_server(&Uri::from_static(destination), host, &headers, false);
            assert_eq!(is_accepted, expected, "{destination} at {host}");
        }
        for (host, expected) in [("127.0.0.1:9001", true), ("upstream", true), ("b.example", false)] {
            assert_eq!(
                is_this_server(&Uri::from_static("https://a.example/a"), host, &HeaderMap::new(), true),
                expected
            );
        }
    }
}
