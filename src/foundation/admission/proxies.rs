//! Finds the address of the client behind a load balancer. Only trusted proxies may state it, in a request header or by
//! the PROXY protocol.
//! Invariant: the headers of any other peer are ignored.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use http::{HeaderMap, HeaderName};
use ipnet::IpNet;
use onggi_config::gateway::{ForwardedHeader, GatewayConfig};
use ppp::{HeaderResult, v1, v2};
use tokio::io::{AsyncRead, AsyncReadExt};

const FORWARDED: &str = "forwarded";
const FORWARDED_FOR: &str = "x-forwarded-for";
const FORWARDED_PROTO: &str = "x-forwarded-proto";
/// Headers that proxies add, including proxies that are not in the configuration.
const PROXY_HEADERS: [&str; 4] = [FORWARDED, "via", FORWARDED_FOR, "x-real-ip"];

/// The shortest PROXY header: `PROXY UNKNOWN` and its line end. The shortest of version 2 is one byte longer.
const SHORTEST_BYTES: usize = 15;
/// Longest header of version 1 (§2.1).
const LINE_BYTES_MAX: usize = 107;
/// Limit for version 2, after the first 16 bytes: addresses, and the fields that cloud providers add.
const DETAILS_BYTES_MAX: usize = 4096;

/// The trusted proxies, and the header in which they report clients. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Proxies {
    trusted: Arc<[IpNet]>,
    header: ForwardedHeader,
}

/// The client that a request comes from, as far as it is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Client {
    /// The client's address, or else that of the last known proxy.
    pub address: IpAddr,
    pub is_known: bool,
    /// Whether the client used TLS, according to the proxy that terminates it.
    pub over_tls: bool,
}

impl Client {
    pub fn known(self) -> Option<IpAddr> {
        self.is_known.then_some(self.address)
    }
}

impl Proxies {
    pub fn new(config: &GatewayConfig) -> Self {
        Self { trusted: config.trusted_proxies.clone().into(), header: config.forwarded_header }
    }

    pub fn is_trusted(&self, address: IpAddr) -> bool {
        self.trusted.iter().any(|network| network.contains(&address.to_canonical()))
    }

    /// Determines the client of a request. The optional address is the client's, from the PROXY protocol header of a
    /// trusted peer.
    pub fn client(&self, peer: IpAddr, proxy_reported: Option<IpAddr>, headers: &HeaderMap) -> Client {
        let client_at =
            |address: IpAddr, is_known| Client { address: address.to_canonical(), is_known, over_tls: false };
        if !self.is_trusted(peer) {
            // No proxies are configured: a peer that sends a proxy's headers may be one, and so not the client.
            let may_be_proxy =
                self.trusted.is_empty() && headers.keys().any(|name| PROXY_HEADERS.contains(&name.as_str()));
            return client_at(peer, !may_be_proxy);
        }
        if let Some(proxy_reported) = proxy_reported.filter(|proxy_reported| !self.is_trusted(*proxy_reported)) {
            return client_at(proxy_reported, true);
        }
        let (hops, over_tls) = match self.header {
            ForwardedHeader::XForwardedFor => parse_x_forwarded_for(headers),
            ForwardedHeader::Forwarded => parse_forwarded(headers),
        };
        // Start at the nearest hop: entries further left come from outside and may be forged.
        let mut last = client_at(proxy_reported.unwrap_or(peer), proxy_reported.is_some());
        for hop in hops.into_iter().rev() {
            last = match hop {
                Some(address) => client_at(address, true),
                None => Client { is_known: false, ..last },
            };
            if !last.is_known || !self.is_trusted(last.address) {
                break;
            }
        }
        Client { over_tls, ..last }
    }
}

/// The addresses that the hops reported (`None`: not an address), and whether the last hop was reached over TLS.
type Hops = (Vec<Option<IpAddr>>, bool);

fn parse_x_forwarded_for(headers: &HeaderMap) -> Hops {
    let address = |text: &str| {
        // Some proxies add the port.
        let with_port = || text.parse::<SocketAddr>().ok().map(|address| address.ip());
        text.trim_matches(['[', ']']).parse().ok().or_else(with_port)
    };
    let hops = items(headers, FORWARDED_FOR).map(address).collect();
    (hops, items(headers, FORWARDED_PROTO).last().is_some_and(|scheme| scheme.eq_ignore_ascii_case("https")))
}

fn parse_forwarded(headers: &HeaderMap) -> Hops {
    let elements: Vec<_> = items(headers, FORWARDED).map(|item| rfc7239::parse(item).next()?.ok()).collect();
    let scheme = elements.last().and_then(|element| element.as_ref()?.protocol).map(|scheme| scheme.trim_matches('"'));
    let over_tls = scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case("https"));
    (elements.iter().map(|element| element.as_ref()?.forwarded_for.as_ref()?.ip().copied()).collect(), over_tls)
}

/// Returns the items of a list that may be spread over several headers (RFC 9110 §5.3).
fn items<'h>(headers: &'h HeaderMap, name: &'static str) -> impl Iterator<Item = &'h str> {
    let values = headers.get_all(HeaderName::from_static(name)).into_iter();
    values.flat_map(|value| value.to_str().unwrap_or("").split(',')).map(str::trim)
}

/// Reads the PROXY protocol header, version 1 or 2, and not a byte more. Returns `None` if it names no client, as for
/// the proxy's own health checks.
pub async fn read_proxy_header<S: AsyncRead + Unpin>(stream: &mut S) -> io::Result<Option<IpAddr>> {
    let invalid = |reason: String| io::Error::new(io::ErrorKind::InvalidData, format!("PROXY protocol: {reason}"));
    let mut header = vec![0; SHORTEST_BYTES];
    stream.read_exact(&mut header).await?;
    if header.starts_with(v2::PROTOCOL_PREFIX) {
        header.push(stream.read_u8().await?);
        let details = usize::from(u16::from_be_bytes([header[14], header[15]]));
        if details > DETAILS_BYTES_MAX {
            return Err(invalid(format!("{details} bytes after the fixed part, the limit is {DETAILS_BYTES_MAX}")));
        }
        let start = header.len();
        header.resize(start + details, 0);
        stream.read_exact(&mut header[start..]).await?;
    } else if header.starts_with(v1::PROTOCOL_PREFIX.as_bytes()) {
        while !header.ends_with(b"\r\n") && header.len() < LINE_BYTES_MAX {
            header.push(stream.read_u8().await?);
        }
    }
    match HeaderResult::parse(&header) {
        HeaderResult::V1(Ok(header)) => Ok(match header.addresses {
            v1::Addresses::Tcp4(addresses) => Some(addresses.source_address.into()),
            v1::Addresses::Tcp6(addresses) => Some(addresses.source_address.into()),
            v1::Addresses::Unknown => None,
        }),
        HeaderResult::V2(Ok(header)) => Ok(match header.addresses {
            _ if header.command == v2::Command::Local => None,
            v2::Addresses::IPv4(addresses) => Some(addresses.source_address.into()),
            v2::Addresses::IPv6(addresses) => Some(addresses.source_address.into()),
            v2::Addresses::Unix(_) | v2::Addresses::Unspecified => None,
        }),
        HeaderResult::V1(Err(error)) => Err(invalid(error.to_string())),
        HeaderResult::V2(Err(error)) => Err(invalid(error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    const BALANCER: &str = "10.0.0.5";

    fn proxies(trusted: &[&str], header: ForwardedHeader) -> Proxies {
        Proxies { trusted: trusted.iter().map(|network| network.parse().unwrap()).collect(), header }
    }

    fn headers(all: &[(&'static str, &str)]) -> HeaderMap {
        let header = |(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), HeaderValue::from_str(value).unwrap())
        };
        all.iter().map(header).collect()
    }

    /// Formats a client; `?` marks an address that may not be the client's.
    fn shown(client: Client) -> String {
        let known = if client.is_known { "" } else { "?" };
        let tls = if client.over_tls { " tls" } else { "" };
        format!("{}{known}{tls}", client.address)
    }

    #[test]
    fn the_first_address_that_is_no_proxy_is_the_client() {
        let proxies = proxies(&["10.0.0.0/24", "2001:db8:1::/48"], ForwardedHeader::XForwardedFor);
        let client = |peer: &str, all: &[(&'static str, &str)]| {
            shown(proxies.client(peer.parse().unwrap(), None, &headers(all)))
        };
        for (given, is) in [
            ("192.0.2.1", "192.0.2.1"),
            ("1.1.1.1, 192.0.2.1", "192.0.2.1"),
            ("1.1.1.1, 192.0.2.1, 10.0.0.7,10.0.0.6", "192.0.2.1"),
            ("2001:db8::1", "2001:db8::1"),
            ("[2001:db8::1]:443", "2001:db8::1"),
            ("192.0.2.1:5000, 2001:db8:1::5", "192.0.2.1"),
            ("::ffff:192.0.2.1", "192.0.2.1"),
            ("10.0.0.9", "10.0.0.9"),
            ("1.1.1.1, unknown", "10.0.0.5?"),
            ("1.1.1.1, , 10.0.0.6", "10.0.0.6?"),
            ("", "10.0.0.5?"),
        ] {
            assert_eq!(client(BALANCER, &[("x-forwarded-for", given)]), is, "{given}");
        }
        assert_eq!(client(BALANCER, &[("x-forwarded-for", "1.1.1.1"), ("x-forwarded-for", "192.0.2.1")]), "192.0.2.1");
        assert_eq!(client("::ffff:10.0.0.5", &[("x-forwarded-for", "192.0.2.1")]), "192.0.2.1");
        assert_eq!(
            client(BALANCER, &[("x-forwarded-for", "192.0.2.1"), ("x-forwarded-proto", "https")]),
            "192.0.2.1 tls"
        );
        assert_eq!(client(BALANCER, &[]), "10.0.0.5?");
    }

    #[test]
    fn headers_from_untrusted_peers_are_ignored() {
        let given = [("x-forwarded-for", "1.1.1.1"), ("forwarded", "for=1.1.1.2"), ("x-forwarded-proto", "https")];
        let stranger = "192.0.2.9".parse().unwrap();
        let named = proxies(&["10.0.0.0/24"], ForwardedHeader::XForwardedFor);
        assert_eq!(shown(named.client(stranger, None, &headers(&given))), "192.0.2.9");
        // The proxy sets the other header, and passes this one on as the client sent it.
        assert_eq!(shown(named.client(BALANCER.parse().unwrap(), None, &headers(&given[1..2]))), "10.0.0.5?");
        let none = Proxies::default();
        assert_eq!(shown(none.client(stranger, None, &headers(&given))), "192.0.2.9?");
        assert_eq!(shown(none.client(stranger, None, &headers(&[]))), "192.0.2.9");
    }

    #[test]
    fn the_standard_forwarded_header_is_parsed() {
        let proxies = proxies(&["10.0.0.0/24"], ForwardedHeader::Forwarded);
        for (given, is) in [
            ("for=192.0.2.1;proto=https;by=10.0.0.5", "192.0.2.1 tls"),
            (r#"for=1.1.1.1, For="[2001:db8::1]:4711""#, "2001:db8::1"),
            ("for=192.0.2.1, for=10.0.0.7;proto=http", "192.0.2.1"),
            ("for=1.1.1.1, for=_hidden", "10.0.0.5?"),
            ("for=1.1.1.1, nonsense", "10.0.0.5?"),
        ] {
            let found = proxies.client(BALANCER.parse().unwrap(), None, &headers(&[("forwarded", given)]));
            assert_eq!(shown(found), is, "{given}");
        }
    }

    #[test]
    fn a_tcp_balancer_may_be_in_front_of_an_http_proxy() {
        let proxies = proxies(&["10.0.0.0/24"], ForwardedHeader::XForwardedFor);
        let client = |proxy_reported: &str| {
            let headers = headers(&[("x-forwarded-for", "1.1.1.1")]);
            shown(proxies.client(BALANCER.parse().unwrap(), Some(proxy_reported.parse().unwrap()), &headers))
        };
        assert_eq!(client("192.0.2.1"), "192.0.2.1", "the client sent the header itself");
        assert_eq!(client("10.0.0.8"), "1.1.1.1");
    }

    #[tokio::test]
    async fn headers_of_the_proxy_protocol() {
        let version_2 = |command: u8, family: u8, details: &[u8]| {
            let length = u16::try_from(details.len()).unwrap().to_be_bytes();
            [v2::PROTOCOL_PREFIX, &[0x20 | command, family], &length, details].concat()
        };
        let ipv4 = [[192, 0, 2, 1], [10, 0, 0, 1], [0, 80, 1, 187]].concat();
        let with_more = [&ipv4[..], &[0xea, 0, 3, 1, 2, 3]].concat();
        let ipv6 = ["2001:db8::1", "::1"].map(|text| text.parse::<std::net::Ipv6Addr>().unwrap().octets()).concat();
        let ipv6 = [&ipv6[..], &[0, 80, 1, 187]].concat();
        let cases: [(Vec<u8>, Option<&str>); 8] = [
            (b"PROXY TCP4 192.0.2.1 10.0.0.1 56324 443\r\n".to_vec(), Some("192.0.2.1")),
            (b"PROXY TCP6 2001:db8::1 ::1 56324 443\r\n".to_vec(), Some("2001:db8::1")),
            (b"PROXY UNKNOWN\r\n".to_vec(), None),
            (b"PROXY UNKNOWN ffff::1 ffff::2 1 2\r\n".to_vec(), None),
            (version_2(1, 0x11, &ipv4), Some("192.0.2.1")),
            (version_2(1, 0x11, &with_more), Some("192.0.2.1")),
            (version_2(1, 0x21, &ipv6), Some("2001:db8::1")),
            (version_2(0, 0, &[]), None),
        ];
        for (header, expected) in cases {
            let all = [&header[..], b"GET / HTTP/1.1"].concat();
            let mut stream = &all[..];
            let proxy_reported = read_proxy_header(&mut stream).await.unwrap();
            assert_eq!(proxy_reported, expected.map(|address| address.parse().unwrap()), "{}", header.escape_ascii());
            assert_eq!(stream, b"GET / HTTP/1.1");
        }
        for wrong in [
            b"GET / HTTP/1.1\r\n\r\n".to_vec(),
            b"PROXY TCP4 192.0.2.300 10.0.0.1 56324 443\r\n".to_vec(),
            [&b"PROXY TCP4 "[..], &[b'1'; 200]].concat(),
            version_2(1, 0x11, &[0; 5]),
            version_2(1, 0x11, &[0; DETAILS_BYTES_MAX + 1]),
            b"PROXY".to_vec(),
        ] {
            assert!(read_proxy_header(&mut &wrong[..]).await.is_err(), "{}", wrong.escape_ascii());
        }
    }
}
